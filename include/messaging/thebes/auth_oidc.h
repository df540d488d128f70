/* SPDX-License-Identifier: Apache-2.0 */
/* auth_oidc — sessions of users whom an identity provider has vouched for. Part of the auth module. Loop thread only.
 *
 * Such a session is AUTH_BY_JWT, ends at `ends_s`, and has a grant (auth_jwt.h) with the role, not the token. Its user is
 * named PROVIDER:NAME. */
#ifndef THEBES_AUTH_OIDC_H
#define THEBES_AUTH_OIDC_H

#include "thebes/auth.h"

enum {
	OIDC_TOKEN_BYTES_MAX = 32 * 1024,
	OIDC_NAME_BYTES_MAX = 200, /* without the provider */
	OIDC_KEY_TAG_BITS = 24,
};

struct auth_role_conf {
	struct slice provider, name, account;
	const struct auth_permissions_conf *permissions; /* NULL: management */
	uint64_t selection_hash; /* of the settings that decide which tokens get the role; equal on all nodes */
};

struct oidc_identity {
	struct slice provider, role, name; /* borrowed */
	int64_t expires_s;
	uint32_t key_tag; /* a digest of the key that has signed the token; 0: not known */
};

enum oidc_verdict {
	OIDC_ACCEPTED,
	OIDC_REFUSED,
	OIDC_FOREIGN,     /* it is no token of a configured issuer */
	OIDC_UNAVAILABLE, /* the key is unknown, and the provider does not answer */
	OIDC_FETCHING,    /* auth_oidc_keys_arrived follows */
};

/* Embedded in its owner, which sets auth.oidc. */
/* A key that this node lacks is in doubt until the next fetch. */
enum oidc_key_state { OIDC_KEY_PUBLISHED, OIDC_KEY_UNCONFIRMED, OIDC_KEY_WITHDRAWN };

struct auth_oidc {
	/* *who has what is known so far. It and *why are borrowed until the next call. */
	enum oidc_verdict (*judge)(
		struct auth_oidc *o, struct slice token, bool may_fetch, struct oidc_identity *who, const char **why);
	/* May start a fetch. */
	enum oidc_key_state (*key_state)(struct auth_oidc *o, struct slice provider, uint32_t key_tag);
};
void auth_oidc_keys_arrived(struct auth *a, struct slice provider); /* also after a failure */

bool auth_has_oidc(const struct auth *a);
/* Returns true if there are providers, and the secret has the form of their tokens. */
bool auth_is_oidc_token(const struct auth *a, struct slice secret);
/* Makes a session like auth_session_copy, without any proof. Returns NULL, or the static reason for a refusal. */
must_check const char *auth_session_of_identity(
	struct auth *a, const struct oidc_identity *who, struct auth_session *copy);
bool auth_session_is_oidc(const struct auth_session *s);
/* Returns the state of the key that signed the session's token; OIDC_KEY_PUBLISHED for a session without one. */
enum oidc_key_state auth_session_key_state(const struct auth_session *s);
/* Returns true if the name begins with that of a provider and a colon. */
bool auth_is_oidc_user(const struct auth *a, struct slice name);
/* Like auth_report_denial, but prefers the person in the login's token. */
void auth_report_login_denial(
	struct auth *a, const struct auth_login *l, struct slice user, const struct io_addr *peer);

#endif
