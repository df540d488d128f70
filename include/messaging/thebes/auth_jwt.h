/* SPDX-License-Identifier: Apache-2.0 */
/* auth_jwt — what logins by JWT need from the modules resolver and callout. Part of the auth module. Loop thread only.
 *
 * A grant is the text of such a login: its account and the user's claims, without a signature. It is no credential. Work
 * that knows its user only by a principal (auth_principal.h), on any node, finds the rights in the stored grant. */
#ifndef THEBES_AUTH_JWT_H
#define THEBES_AUTH_JWT_H

#include "thebes/auth_accounts.h"
#include "thebes/jwt.h"

/* ---- the resolver ---- */

enum auth_resolver_state {
	AUTH_RESOLVER_STARTING, /* it may have outdated JWTs: all logins wait briefly */
	AUTH_RESOLVER_LAGGING,  /* another node may know a new account first: its logins wait briefly */
	AUTH_RESOLVER_COMPLETE,
};

/* Embedded in its owner, which sets auth.resolver. Texts are empty if there is none, and borrowed for this turn. */
struct auth_resolver {
	struct slice (*find_account)(struct auth_resolver *r, struct slice account);
	struct slice (*find_grant)(struct auth_resolver *r, struct slice account, struct slice key);
	void (*store_grant)(struct auth_resolver *r, struct slice account, struct slice key, struct slice grant);
	/* Is called for each login. Returns true if the account's JWT is too old to admit one. May be NULL. */
	bool (*is_outdated)(struct auth_resolver *r, const struct account *account);
	enum auth_resolver_state state;
	bool stores_principals; /* false on a node without JetStream */
};
/* Asks the resolver again for an account that is in use; for all of them if the name is empty. Continues the logins that
 * wait for it. */
void auth_accounts_refresh(struct auth *a, struct slice name);
/* Returns true for the key of a trusted operator that has not expired, and for its signing keys. */
bool auth_trusts_key(struct auth *a, struct slice key);

/* ---- grants ---- */

/* Returns the grant of a login by JWT or callout; else it is empty. Borrowed from the session. */
struct slice auth_session_grant(const struct auth_session *s);
/* Stores the session's grant, unless it has none or that is stored already. Call it before the principal is passed on. */
void auth_session_store_grant(const struct auth_session *s);
/* Makes a session like auth_session_copy, without any proof. Returns false if the grant has expired or is revoked. */
must_check bool auth_session_of_grant(struct auth *a, struct slice grant, struct auth_session *copy);
/* Returns false if the source networks of the session's JWT exclude the address. */
bool auth_session_allows_peer(const struct auth_session *s, const struct io_addr *peer);
/* Returns true if the grant can never be valid again, because its time is over or it cannot be read. */
bool auth_grant_is_over(struct slice grant, int64_t now_s);
/* Makes the watches renew their sessions, because a stored grant has changed. */
void auth_grants_changed(struct auth *a);

/* ---- the callout ---- */

#define AUTH_CALLOUT_INBOX SLICE("$SYS._INBOX.")

/* A login that waits for the authorization service. Borrowed from `ask` until `forget`. */
struct auth_question {
	struct account *account;            /* in which the service listens */
	struct slice issuer;                /* the key or the account that must answer */
	const struct auth_credentials *who; /* with the default sentinel, if that was used */
	const struct jwt *sentinel;         /* the JWT that was presented; zeroed without an operator */
	char user_key[NKEY_TEXT_BYTES + 1]; /* random: the subject of the answer */
	uint64_t timeout_ns;
	void *call; /* for the owner of struct auth_callout */
};
/* Embedded in its owner, which sets auth.callout. */
struct auth_callout {
	void (*ask)(struct auth_callout *c, struct auth_question *q);
	void (*forget)(struct auth_callout *c, struct auth_question *q); /* once for each `ask` */
	struct slice server_key;                                         /* signs the requests */
};
/* Hands over the service's answer, which is checked later. Only the first one counts. */
void auth_question_answer(struct auth_question *q, struct slice answer);
bool auth_has_callout(const struct auth *a); /* in the configuration file */
bool auth_has_default_sentinel(const struct auth *a);

#endif
