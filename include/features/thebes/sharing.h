/* SPDX-License-Identifier: Apache-2.0 */
/* sharing — applies the exports, imports and mappings of accounts (thebes/share.h) to messages. Each granted import is a
 * private sub in one account's router that publishes in the other's, on the node of the publisher:
 *
 *   stream:   exporter ──message──> [link] ──> importer
 *   service:  importer ──request──> [link] ──reply `_R_.…`──> exporter ──response──> [pending response] ──> importer
 *
 * An account without rules has no state here. Loop thread only. See docs/internals/sharing.md. */
#ifndef THEBES_SHARING_H
#define THEBES_SHARING_H

#include "thebes/auth.h"
#include "thebes/conf.h"
#include "thebes/diag.h"

struct sharing;

/* Everything is borrowed until sharing_free. */
struct sharing_parts {
	const struct conf *conf;
	struct auth *auth;
	struct diag *diag;
	const char *server_name;
};

/* Applies the rules of the file, and from then on those of each account JWT. */
struct sharing *sharing_new(const struct sharing_parts *parts);
/* Follows the new content of parts.conf. Requests that are in flight keep their responses if their import stays. */
void sharing_reload(struct sharing *s);
void sharing_free(struct sharing *s); /* NULL is allowed */

#endif
