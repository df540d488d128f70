/* SPDX-License-Identifier: Apache-2.0 */
/* auth_delegation — requests that JetStream checks against its sender's session, not only by their subject. Behind an
 * import or a leaf connection, that is the session of the import or the connection. Such a request may therefore leave
 * its account or server only if its user has all the permissions that it can use. Part of the auth module. */
#ifndef THEBES_AUTH_DELEGATION_H
#define THEBES_AUTH_DELEGATION_H

#include "thebes/auth.h"

/* Returns what follows `$JS.API.` or `$JS.DOMAIN.API.`; empty for other subjects. */
struct slice subject_api_request(struct slice subject);
/* Returns true for the subjects under `$JS.API.` and under the domain of the session's server. */
bool auth_is_own_api(const struct auth_session *s, struct slice subject);
/* Returns true if the session, which may be NULL, must not name another domain as the origin of a mirror or source. */
bool auth_stays_in_domain(const struct auth_session *s);
/* Returns true if a message that the session has published to `subject` may be served as `target` with the rights of
 * another session. `s` may be NULL. */
bool auth_may_delegate(const struct auth_session *s, struct slice subject, struct slice target);

#endif
