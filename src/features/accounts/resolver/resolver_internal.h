/* SPDX-License-Identifier: Apache-2.0 */
/* resolver_internal — declarations shared by the files of this module.
 *
 * An account is the object `account_jwt` named `claims` in that account: {"jwt":…}, or {"deleted":SECONDS}, which keeps an
 * older JWT in a file from bringing it back. A grant is the object `grant`: {"grant":BASE64URL}. */
#ifndef THEBES_RESOLVER_INTERNAL_H
#define THEBES_RESOLVER_INTERNAL_H

#include "thebes/json_writer.h"
#include "thebes/resolver.h"

#define ACCOUNT_KIND "account_jwt"
#define ACCOUNT_OBJECT SLICE("claims")
#define GRANT_KIND "grant"

enum { RESOLVER_ENDPOINTS = 7 };

/* A JWT in memory: from resolver.dir, from a lookup, or pushed to a resolver without a catalogue. */
struct kept_jwt {
	char account[NKEY_TEXT_BYTES];
	size_t bytes;
	uint8_t text[];
};

struct resolver_endpoint {
	struct local_sub sub;
	struct resolver *resolver; /* borrowed */
};

struct resolver {
	struct auth_resolver public;
	struct resolver_parts parts;
	struct auth *auth; /* borrowed */
	struct io *io;     /* borrowed */
	bool is_full, is_closed;
	struct map kept;  /* account -> struct kept_jwt (owned) */
	size_t import_at; /* in `kept`: those before it are in the catalogue */
	size_t stored_count;
	struct object_watch account_watch, grant_watch;
	struct buf changed; /* keys of the accounts that auth has to read again */
	struct io_timer timer;
	struct local_client system; /* in the system account */
	struct resolver_endpoint endpoints[RESOLVER_ENDPOINTS];
	/* changes.c */
	struct list changes; /* of struct resolver_change.link, oldest first */
	size_t change_count, proposed_count;
	/* grants.c */
	struct {
		struct local_client nodes; /* in the account of the nodes */
		struct sink sink;
		struct sub sub;
		struct buf found;
		struct io_timer sweep_timer;
	} grants;
	/* lookups.c */
	struct {
		struct map by_account;   /* of struct lookup (owned) */
		size_t unknown_count;    /* those for accounts that nothing but a login has named */
		struct tls_context *tls; /* shared (ref) */
		struct buf url, headers; /* for URL: up to the account; with the credentials */
		struct buf inbox;        /* for cache: up to the account */
		struct local_sub answers;
		uint64_t logged_ns;
	} lookups;
	/* exchange.c */
	struct {
		struct sink sink;
		struct sub jwts, questions;
	} exchange;
};

/* ---- resolver.c ---- */

/* Returns the newest JWT of the account; empty if there is none. */
struct slice resolver_find_account(struct resolver *r, struct slice account);
/* Returns the newest one in memory, also of a deleted account. */
struct slice resolver_find_local(const struct resolver *r, struct slice account);
void resolver_keep(struct resolver *r, struct slice account, struct slice jwt);
/* Returns 0 for a text that is no JWT. */
int64_t jwt_issue_time_s(struct slice text);
/* Returns the text of the only member of a JSON object, which has no escapes; empty if the member has another name. */
struct slice object_member_text(struct slice json, const char *name);
void resolver_wake(struct resolver *r);

/* ---- changes.c: objects that every node wants stored, and the leader stores ---- */

/* error: NULL when this node has applied the change. */
typedef void resolver_change_fn(void *arg, const char *error);
struct resolver_change {
	struct list link;
	struct resolver *resolver;   /* borrowed */
	struct object_change change; /* into text; without `json` it deletes */
	uint64_t until_ns;           /* 0: it waits for ever, unless a newer change needs its place */
	uint64_t added_ns;
	resolver_change_fn *done; /* may be NULL */
	void *arg;
	struct object_req req;
	bool is_proposed, is_applied, is_refused, is_dropped;
	uint8_t text[];
};
/* Copies the change. Returns false if too many wait. */
bool changes_add(
	struct resolver *r, const struct object_change *change, uint64_t until_ns, resolver_change_fn *done, void *arg);
/* Returns the newest change of the object, or NULL. */
struct resolver_change *changes_find(const struct resolver *r, struct slice account, struct slice name);
void changes_note_applied(struct resolver *r, const struct object *object);
void changes_step(struct resolver *r);
void changes_free(struct resolver *r);

/* ---- lookups.c: the resolvers URL and cache ---- */

static inline bool resolver_looks_up(const struct resolver *r)
{
	return r->parts.conf->trust.resolver == CONF_RESOLVER_URL ||
	       r->parts.conf->trust.resolver == CONF_RESOLVER_CACHE;
}
void lookups_open(struct resolver *r);
void lookups_close(struct resolver *r);
/* Keeps the account's JWT current from now on, and asks for it soon if there is none. */
void lookups_follow(struct resolver *r, struct slice account);
/* Returns true if the account was deleted. Its JWT is kept, so that no older one is accepted later. */
bool lookups_hide(const struct resolver *r, struct slice account);
void lookups_on_push(struct resolver *r, struct slice account);
void lookups_on_delete(struct resolver *r, struct slice account);
/* Takes a JWT from another node, if it is valid and newer than this node's. */
void lookups_on_copy(struct resolver *r, struct slice text);

/* ---- exchange.c: JWTs between the nodes that have these resolvers ---- */

void exchange_open(struct resolver *r);
void exchange_close(struct resolver *r);
void exchange_send(struct resolver *r, struct slice account); /* its JWT, if there is one, to all nodes */
void exchange_ask(struct resolver *r, struct slice account);

/* ---- the other files ---- */

/* Returns the reason why a decoded JWT must not become that of the account `named`, or NULL. `named` may be empty. */
const char *update_refusal(struct resolver *r, const struct jwt *j, struct slice text, struct slice named);
extern const char update_is_older[]; /* the reason for a JWT that has no other fault */

void requests_open(struct resolver *r);
void grants_open(struct resolver *r);
void grants_close(struct resolver *r);

#endif
