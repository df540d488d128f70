/* SPDX-License-Identifier: Apache-2.0 */
/* auth_accounts — accounts that the configuration file does not have, and logins that can end by themselves. Part of the
 * auth module. Loop thread only.
 *
 *   auth_account_define ──────────────────┐                  ┌──at once──> on_account
 *   auth_account_load ──> resolver ──JWT──┴──> the account ──┴──timer────> on_sessions ──> auth_session_renew */
#ifndef THEBES_AUTH_ACCOUNTS_H
#define THEBES_AUTH_ACCOUNTS_H

#include "thebes/auth.h"
#include "thebes/wire.h"

struct jwt;

/* The meaning of each limit is that in struct station_limits; -1 is none. */
struct account_storage {
	bool is_enabled;
	int64_t max_memory, max_store, max_streams, max_consumers, max_ack_pending;
	int64_t memory_max_stream_bytes, store_max_stream_bytes;
	bool max_bytes_required;
	bool counts_replicas;
	unsigned refused_replicas; /* bit n: no stream may have n replicas */
};
struct account_settings {
	int64_t max_connections, max_leaf_nodes, max_subscriptions, max_payload; /* negative: no limit */
	struct account_storage storage;
};

/* Makes or changes an account. Returns NULL if the configuration file has it. */
struct account *auth_account_define(struct auth *a, struct slice name, const struct account_settings *settings);
/* Ends the logins of an account that auth_account_define made, and disables its streams. */
void auth_account_remove(struct account *account);
/* Returns true for an account that auth_account_define has made, until it is removed. Its stored users may log in. */
static inline bool account_is_stored(const struct account *a) { return a->settings && !a->trust && a->is_configured; }
size_t auth_stored_account_count(const struct auth *a);
/* Returns true if clients without credentials join $G only because there is no stored account yet. */
bool auth_stored_account_would_close_global(const struct auth *a);
bool auth_stored_account_removal_would_open_global(const struct auth *a); /* it is the last one */
/* Like auth_account, but asks the resolver for an account that has no JWT yet. */
struct account *auth_account_load(struct auth *a, struct slice name);
/* Returns NULL unless the account has a JWT that is trusted and current. Borrowed until the next `on_account`. */
const struct jwt *account_claims(const struct account *account);
/* Returns true for the key of an account with a valid JWT, and for its signing keys. */
bool account_has_issuer(const struct account *account, struct slice key);
/* Returns true if that JWT has exports, imports, mappings or a subject for traces (thebes/share.h). */
bool account_has_share_rules(const struct account *account);
/* Returns true if users and accounts are those of JWTs. */
bool auth_has_operator(const struct auth *a);

/* The caller's memory until auth_watch_remove. Each function may be NULL. A reload of the file calls neither. */
struct auth_watch {
	/* The account was defined, loaded, changed or removed, or has expired. */
	void (*on_account)(struct auth_watch *w, struct account *account);
	/* Sessions may have other rights or limits, or have ended: renew them. */
	void (*on_sessions)(struct auth_watch *w);
	/* The account has a limit of connections or of leaf nodes, and the number of these has changed. */
	void (*on_count)(struct auth_watch *w, struct account *account);
	struct list link; /* private */
};
void auth_watch_add(struct auth *a, struct auth_watch *w);
void auth_watch_remove(struct auth_watch *w); /* also for one that was not added */

/* Returns true if `on_sessions` can concern the session. */
bool auth_session_is_dynamic(const struct auth_session *s);
/* Returns the error for a session that auth_session_renew has refused. */
enum wire_error auth_session_error(const struct auth_session *s);
/* Returns the name in the JWT of a user who has logged in with it; else empty. */
struct slice auth_session_title(const struct auth_session *s);
/* Returns true if the session has allow_responses, and then sets its limits; negative: none. */
bool auth_session_responses(const struct auth_session *s, int64_t *count_max, int64_t *expires_ns);
/* Return the lower limit of user and account; negative: none. */
int64_t auth_session_max_payload(const struct auth_session *s);
int64_t auth_session_max_subscriptions(const struct auth_session *s);

#endif
