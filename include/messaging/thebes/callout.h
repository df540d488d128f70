/* SPDX-License-Identifier: Apache-2.0 */
/* callout — sends logins to the authorization service, and brings its answers to auth, which checks them (auth_jwt.h).
 * ADR-26. Loop thread only. */
#ifndef THEBES_CALLOUT_H
#define THEBES_CALLOUT_H

#include "thebes/auth_jwt.h"
#include "thebes/conf.h"
#include "thebes/diag.h"
#include "thebes/local.h"

struct callout;

/* All are borrowed. */
struct callout_parts {
	const struct conf *conf;
	struct diag *diag;
	struct local_clients *locals;
	const struct nkey_pair *server_key, *server_xkey;
	const char *server_name;
	struct slice version; /* as in INFO */
};
/* Sets auth.callout. */
struct callout *callout_new(const struct callout_parts *parts);
/* No login may wait any more. NULL allowed. */
void callout_free(struct callout *c);

#endif
