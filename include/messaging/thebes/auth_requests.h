/* SPDX-License-Identifier: Apache-2.0 */
/* auth_requests — permissions for what a JetStream request means, beyond its subject (docs/operate/permissions.md). Part of the
 * auth module. A request is confined if only rights on stations allow it: it must not make the server read or write
 * outside the user's stations. Names of streams and consumers are tokens of a subject. Loop thread only. */
#ifndef THEBES_AUTH_REQUESTS_H
#define THEBES_AUTH_REQUESTS_H

#include "thebes/auth.h"

/* ---- a request, on the node of its client ---- */

/* Returns `$KV.…` for `$JS.DOMAIN.API.$KV.…`, under which clients of a domain write to buckets; else the subject. */
struct slice auth_subject_meant(const struct auth_session *s, struct slice subject);
struct slice auth_domain_prefix(const struct auth_session *s); /* `$JS.DOMAIN.API.` of this cluster, or nothing */
/* Returns true if the user has rights on stations, and its `publish` list does not allow the subject. */
bool auth_is_confined(const struct auth_session *s, struct slice subject);
/* Returns true if the stream is a bucket, and the request is allowed only by the right to look up its keys. */
bool auth_only_looks_up(const struct auth_session *s, struct slice subject, struct slice stream);
/* Returns true for a subject or pattern that rights on the stream's station cover. */
bool subject_is_of_stream(struct slice pattern, struct slice stream);
/* Returns true if a confined user may make the stream store the messages of a pattern: these are the stream's own, or
 * the user's `subscribe` list allows all of them. */
bool auth_may_record(const struct auth_session *s, struct slice stream, struct slice pattern);
/* Returns true if a confined user may have messages delivered to the subject: it is an inbox, or the user may publish
 * there. */
bool auth_may_deliver_to(const struct auth_session *s, struct slice subject);
bool auth_has_station_rights(const struct auth_session *s);
/* For the subjects that a schedule names: the user may publish there; may read the last message there. */
bool auth_may_write(const struct auth_session *s, struct slice subject);
bool auth_may_get_last(const struct auth_session *s, struct slice stream, struct slice subject);
bool auth_may_cancel(const struct auth_session *s, struct slice stream); /* its jobs, as with THEBES.JOB.CANCEL */
/* Returns true if a deny entry matches `$JS.API.REQUEST.FIRST.SECOND`. */
bool auth_denies_request(const struct auth_session *s, const char *request, struct slice first, struct slice second);
/* Returns true, and appends the denied subject, if a deny entry refuses the gets of the whole stream in another form than
 * `subject`. An allow entry that names the form of `subject` takes precedence: forms are how subjects are enforced. */
bool auth_denies_gets(const struct auth_session *s, struct slice subject, struct slice stream, struct buf *denied);
/* Returns true if a deny entry refuses the direct get of one of the subjects, which is not empty and may be a pattern. */
bool auth_hides_messages(const struct auth_session *s, struct slice stream, struct slice subjects);
/* Returns false only if the user may publish to no subject that matches the pattern. */
bool auth_may_publish_some(const struct auth_session *s, struct slice pattern);

struct auth_consumer {
	struct slice stream, name; /* name: empty if the server chooses it */
	struct slice filter;       /* empty: none, or several */
	struct slice deliver_subject;
	bool is_durable;
};
struct json_t;
/* `names` follows CREATE in the subject. Borrows from both; `config` may be NULL or invalid. */
struct auth_consumer auth_consumer_of_request(struct slice names, const struct json_t *config);
/* Returns true, and appends the denied subject, if a deny entry matches another subject that creates the same consumer.
 * An allow entry that names the form of `subject` takes precedence: forms are how filters are enforced. */
bool auth_denies_consumer(
	const struct auth_session *s, struct slice subject, const struct auth_consumer *c, struct buf *denied);

/* Returns true if the user has a right on the station of this stream. */
bool auth_has_station(const struct auth_session *s, struct slice stream);
/* Appends the right that a user with rights on stations lacks for a refused publish, such as "read station orders".
 * Returns false if the subject explains the refusal better. */
bool auth_missing_right(const struct auth_session *s, struct slice subject, struct buf *to);
/* Returns false for a consumer's delivery to an inbox, if the receiver has only rights on stations, and may not read
 * that stream. Such a user can subscribe to any inbox whose name it has learned. A viewer receives only answers. */
bool auth_can_receive(const struct auth_session *s, const struct msg *delivery);

/* Returns true if the user may list the consumers of the stream, as everybody may who can read its station. */
bool auth_may_list_groups(const struct auth_session *s, struct slice stream);
bool auth_may_see_stream(const struct auth_session *s, struct slice stream); /* may request its information */
/* action: "publish" or "subscribe"; verdict: "allow" or "deny". */
typedef void auth_permission_fn(void *arg, const char *action, const char *verdict, struct slice subject);
void auth_permissions_each(const struct auth_session *s, auth_permission_fn *each, void *arg);

/* Returns true if an allow list for publishing, or else for subscribing, names everything that the session may do. */
bool auth_has_complete_allow_list(const struct auth_session *s, bool is_publish);

/* ---- the checks of each message, for connections and local clients alike ---- */

enum auth_publish_verdict { AUTH_PUBLISH_ALLOWED, AUTH_PUBLISH_SUBJECT_DENIED, AUTH_PUBLISH_REPLY_DENIED };

static inline enum auth_publish_verdict auth_check_reply(const struct auth_session *s, struct slice reply)
{
	bool is_denied = reply.n && (!auth_can_reply(reply) || account_is_sdk_subject(s->account, reply));
	return is_denied ? AUTH_PUBLISH_REPLY_DENIED : AUTH_PUBLISH_ALLOWED;
}

/* Replaces *subject, which is not empty, with the subject to publish. */
static inline enum auth_publish_verdict auth_check_publish(
	struct auth_session *s, struct slice *subject, struct slice reply, uint64_t now_ns)
{
	if (subject->p[0] == '$') *subject = auth_subject_meant(s, *subject);
	return auth_can_publish(s, *subject, now_ns) ? auth_check_reply(s, reply) : AUTH_PUBLISH_SUBJECT_DENIED;
}

/* The server's own requests and their answers travel under `_GR_.`. No subscription of a user gets them. */
static inline bool auth_is_for_server(const struct msg *m)
{
	return slice_has_prefix(m->to.n ? m->to : m->subject, SLICE("_GR_."));
}

/* Returns true if the session may receive the message by a subscription with this queue. is_filtered: see
 * auth_can_subscribe. A consumer delivers a message of one subject to an inbox with another: both must be allowed. */
static inline bool auth_accepts(struct auth_session *s, const struct msg *m, struct slice queue, bool is_filtered)
{
	if (m->audience == MSG_FOR_NOBODY) return false;
	if (s->permissions && !auth_can_receive(s, m)) return false;
	return !is_filtered ||
	       (auth_can_deliver(s, m->subject, queue) && (m->to.n == 0 || auth_can_deliver(s, m->to, queue)));
}

/* ---- work that outlives its request, on the node that does it ---- */

/* Makes a session like auth_session_copy, with the current rights of a user; an empty name is a login without a user.
 * Returns false if the account has no such user or login. */
must_check bool auth_session_of_user(struct auth_session *s, struct account *account, struct slice name);
/* The same without a user and with all permissions: for a leaf connection that the configuration gives the account. */
void auth_session_of_account(struct auth_session *s, struct account *account);
/* Lets such a connection lead to the authorization service, if its user in leafnodes.authorization is one of auth_users, or
 * if the account exists only for the service. `user` may be empty. */
void auth_session_bind_callout(struct auth_session *s, struct slice user);
/* Like auth_session_of_account, for the requests that another account sends through its imports. The subjects must be valid. A copy of this
 * session is never renewed. */
void auth_session_of_importer(struct auth_session *s, struct account *account, struct slice importer,
	const struct auth_permissions_conf *permissions);
/* Returns a value that is the same on two nodes if both give the session the same rights. */
uint64_t auth_session_digest(const struct auth_session *s);
/* auth_session_renew for a copy, which has no credentials. */
bool auth_session_renew_copy(struct auth_session *copy);

/* These look the user up by name, and return false if the account has no such user any more. */
bool auth_user_may_pull(
	struct account *a, struct slice user, struct slice stream, struct slice consumer, struct slice reply);
bool auth_user_may_get(struct account *a, struct slice user, struct slice stream, struct slice subject);
bool auth_user_may_create(struct account *a, struct slice user, const struct auth_consumer *c);
bool auth_user_may_back_up(struct account *a, struct slice user, struct slice stream);
bool auth_user_is_management(struct account *a, struct slice user);

#endif
