/* SPDX-License-Identifier: Apache-2.0 */
/* guard — the rules by which one type of connection logs in. Each `p` here is the policy of a file. */
#ifndef THEBES_AUTH_GUARD_H
#define THEBES_AUTH_GUARD_H

#include "auth_internal.h"

enum { GUARD_COUNT = AUTH_CONNECTION_MQTT_WS + 1 };

enum certificate_use {
	CERTIFICATE_IGNORED, /* a port that only verifies may trust another authority, so the names prove nothing */
	CERTIFICATE_PROVES,  /* the client gives a name, or else the certificate does */
	CERTIFICATE_SELECTS, /* a name that the client gives is ignored */
};

/* Everything is borrowed from the policy's arena. */
struct guard {
	struct auth_user *own_user;           /* of the port's `authorization`; not in policy.users. May be NULL */
	const struct auth_user *no_auth_user; /* may be NULL */
	struct slice token;
	enum certificate_use certificates;
	bool admits_file_users, admits_stored_users, admits_providers;
	bool is_open;           /* no login is required, and credentials are ignored */
	bool is_open_to_global; /* by the file alone: see guard_is_open_to_global */
};

/* The user that credentials name, and the secret to check. */
struct claim {
	enum auth_how how;
	struct auth_policy *policy;   /* borrowed: that of a stored user; NULL: that of the file */
	const struct auth_user *user; /* NULL with AUTH_BY_NAME: unknown user */
	struct slice given, expected;
	bool is_proven;         /* no check is needed */
	bool lacks_certificate; /* the credentials name a user who needs one; `user` is NULL */
};

/* Sets p->guards, when the policy has everything else. Returns false with the reason in `why`. */
must_check bool guards_make(struct auth_policy *p, const struct auth_conf *c, struct buf *why);
static inline const struct guard *policy_guard(const struct auth_policy *p, enum auth_connection_type type)
{
	ASSERT(p->guards && (int)type < GUARD_COUNT);
	return &p->guards[type];
}
/* Returns the user of that name if the guard admits it; else NULL. */
const struct auth_user *guard_user(const struct auth_policy *p, const struct guard *g, struct slice name);
/* Returns the user whom the key, the certificate or the name selects, or NULL. It checks no secret. */
const struct auth_user *guard_select(const struct auth_policy *p, const struct auth_credentials *c);
/* Returns true if connections without credentials join $G although the file has users. A stored account ends that. */
bool guard_is_open_to_global(const struct auth *a, const struct guard *g);
struct claim guard_claim(const struct auth *a, const struct auth_credentials *c);
/* Returns a static text for the log line of a refused claim, or NULL if only the secret was wrong. */
const char *guard_refusal(const struct auth_policy *p, const struct claim *claim, const struct auth_credentials *c);

/* Returns true if the user, who may be NULL, has no secret, and no certificate that counts at the port names it. */
bool user_is_unproven(const struct auth_policy *p, const struct auth_user *user, const struct auth_credentials *c);
/* Returns true if the name of the user, who may be NULL, is not enough to log in. */
bool user_needs_certificate(const struct auth_policy *p, const struct guard *g, const struct auth_user *user);
/* Returns true if both hold. */
bool user_lacks_certificate(
	const struct auth_policy *p, const struct auth_user *user, const struct auth_credentials *c);

#endif
