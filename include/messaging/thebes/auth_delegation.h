/* SPDX-License-Identifier: Apache-2.0 */
/* auth_delegation — requests that JetStream checks against its sender's session, not only by their subject. Behind a link
 * (an import, a leaf connection, a gateway), that is the session of the link. So a request leaves its account or server only
 * if its user passes the rule in the request's row (thebes/operation_links.h). Part of the auth module. */
#ifndef THEBES_AUTH_DELEGATION_H
#define THEBES_AUTH_DELEGATION_H

#include "thebes/auth.h"
#include "thebes/operation_links.h"

/* Returns what follows `$JS.API.` or `$JS.DOMAIN.API.`; empty for other subjects. */
struct slice subject_api_request(struct slice subject);
/* Returns the rule of a request to any JetStream; LINKS_SUBJECT for other subjects. */
enum links_rule subject_links_rule(struct slice subject);
/* Returns true for the subjects under `$JS.API.` and under the domain of the session's server. */
bool auth_is_own_api(const struct auth_session *s, struct slice subject);
/* Returns true if the session, which may be NULL, must not name another domain as the origin of a mirror or source. */
bool auth_stays_in_domain(const struct auth_session *s);
struct slice auth_domain(const struct auth *a); /* of this server's JetStream; empty: none */

/* A stream that a mirror or source reads through the API of another domain or account. Everything is borrowed. */
struct auth_origin {
	struct slice api; /* without a final dot; empty: the stream is in the same account and domain */
	struct slice stream;
	struct slice filter;   /* empty: none, or several */
	struct slice consumer; /* empty: the server creates one */
};
/* Returns true if the session, which may be NULL, has a deny entry for publishing. */
bool auth_has_publish_denials(const struct auth_session *s);
/* Returns true if a deny entry refuses the request with which the server would read the origin for this user. */
bool auth_denies_origin(const struct auth_session *s, const struct auth_origin *o);

/* Returns true if a request that the sender has published to `subject` may be served as `target` with the rights of a link. */
bool auth_may_delegate(struct sink_origin sender, struct slice subject, struct slice target, struct slice body);

enum { DELEGATION_ERROR_CODE = 15601 }; /* JS_STATION_DENIED */
/* Answers a request that must not get the rights of a link, where it would be served as `target`. */
void delegation_refuse(struct account *account, const struct msg *request, struct slice target);
bool delegation_refuses_body(const struct permissions *p, const struct msg *m);
/* Returns true, and has answered, for a request to the API of another domain or account whose body exceeds the permissions.
 * auth_can_publish has checked the subject. */
static inline bool auth_refuses_body(const struct auth_session *s, const struct msg *m)
{
	return s->permissions && m->reply.n && delegation_refuses_body(s->permissions, m);
}

/* Returns true if a user who may only look up the keys of a bucket could learn others by this request to its own API. */
bool auth_would_list_keys(const struct auth_session *s, struct slice subject, struct slice body);

#endif
