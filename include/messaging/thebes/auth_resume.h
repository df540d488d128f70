/* SPDX-License-Identifier: Apache-2.0 */
/* auth_resume — logins that outlast their connection: the caller signs the user's name with auth_session_secret, and
 * later checks that signature in the place of a password. Part of the auth module. Loop thread only. */
#ifndef THEBES_AUTH_RESUME_H
#define THEBES_AUTH_RESUME_H

#include "thebes/auth.h"

/* Returns the password or token of the login as the server keeps it, plain or hashed. Never for an answer or a log line. */
struct slice auth_session_secret(const struct auth_session *s);
/* Makes a session like auth_session_copy for a login that was made in this way, without any proof. Returns AUTH_PASS,
 * AUTH_DENIED if there is no such login any more or its user needs a certificate, or AUTH_UNAVAILABLE while the stored
 * users are not known. */
enum auth_verdict auth_session_resume(struct auth *a, enum auth_how how, struct slice name, struct auth_session *copy);
/* Returns true if clients log in with the server's token, not as users. */
bool auth_has_token(const struct auth *a);
bool auth_has_users(const struct auth *a);

#endif
