/* SPDX-License-Identifier: Apache-2.0 */
/* resolver — gives auth the JWTs of accounts, and the grants of users (auth_jwt.h).
 *
 *   resolver_preload, files in resolver.dir ─────────────────────────┐
 *   nsc push ──$SYS.REQ.CLAIMS──> every node ──leader──> catalogue ──┴──the newest──> auth_accounts_refresh
 *
 * The resolvers URL and cache have no catalogue, and look each account up elsewhere when it is first needed.
 *
 * Loop thread only. */
#ifndef THEBES_RESOLVER_H
#define THEBES_RESOLVER_H

#include "thebes/auth_jwt.h"
#include "thebes/conf.h"
#include "thebes/diag.h"
#include "thebes/local.h"
#include "thebes/objects.h"

enum { RESOLVER_CHANGES_MAX = 4096, ACCOUNT_GRANTS_MAX = 65536, RESOLVER_UNKNOWN_MAX = 256 };

struct cluster;
struct net;
struct resolver;
struct tls_context;

/* All are borrowed. */
struct resolver_parts {
	const struct conf *conf;
	struct diag *diag;
	struct local_clients *locals;
	struct net *net;
	struct catalogue *catalogue;   /* NULL without JetStream */
	const struct cluster *cluster; /* NULL on a single node */
	const char *server_id, *server_name;
};
/* Sets auth.resolver. Blocking, because it reads the directory: call it before the loop runs. */
struct resolver *resolver_new(const struct resolver_parts *parts);
/* is_current: this node's catalogue has all that the cluster has stored. */
void resolver_turn_end(struct resolver *r, bool is_current);
void resolver_set_tls(struct resolver *r, struct tls_context *t); /* for URL; takes a reference; may be NULL */
void resolver_reload(struct resolver *r);
void resolver_close(struct resolver *r); /* NULL allowed, also a second time */
void resolver_free(struct resolver *r);  /* after the catalogue; NULL allowed */

/* Returns the keys of all accounts, sorted, and borrowed for this turn. The caller frees the array. */
struct slice *resolver_accounts(struct resolver *r, size_t *count);

object_check_fn account_jwt_check, grant_check;

#endif
