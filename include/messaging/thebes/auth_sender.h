/* SPDX-License-Identifier: Apache-2.0 */
/* auth_sender — who has sent a message (struct sink_origin), and the mark with which that crosses to another server. Part
 * of the auth module. Loop thread only.
 *
 * The mark of a request is a word before its queues: SENDER_MARK_PREFIX, a letter for the rights, and the user's name in
 * hexadecimal. A server that marks requests marks all of them, so no queue of a client can be taken for one. */
#ifndef THEBES_AUTH_SENDER_H
#define THEBES_AUTH_SENDER_H

#include "thebes/auth_delegation.h"

#define SENDER_MARK_PREFIX SLICE("_sys_.")
#define SENDER_MARK_OF_EARLIER_VERSION SLICE("_sys_.m") /* such a server lets the login of a link count */

/* For sink_ops.origin of a sink that has a session. */
struct sink_origin auth_session_origin(const struct auth_session *s);
/* Returns true for the server itself, and for a management user of this cluster or of one that has confirmed it. */
bool sender_is_management(struct sink_origin sender);
/* Like auth_session_is_management, but for a link it is about the link's own login. */
bool auth_login_is_management(const struct auth_session *s);
/* Returns true if the session is a link, and its remote user has unknown or limited rights. */
static inline bool auth_acts_for_unknown(const struct auth_session *s) { return s->remote == AUTH_REMOTE_UNKNOWN; }
/* Returns what a link that the message takes next may assume about the sender; never AUTH_LOCAL. */
enum auth_remote sender_rights_behind_link(struct sink_origin sender);

struct msg_source msg_source(const struct msg *m); /* also after it has crossed into another account */
/* Returns the place of the message in the backlog of a route or gateway. `is_for_stream`: a stream or the API gets it. */
struct lane_label msg_lane(const struct msg *m, bool is_for_stream);

/* Returns true for a message to the API of any JetStream, which gets a mark. */
static inline bool msg_needs_sender_mark(const struct msg *m)
{
	const struct slice subject = m->to.n ? m->to : m->subject;
	return subject.n && subject.p[0] == '$' && subject_api_request(subject).n;
}
void sender_mark_print(struct buf *to, struct sink_origin sender);
static inline bool sender_is_mark(struct slice word) { return slice_has_prefix(word, SENDER_MARK_PREFIX); }
/* Appends the user's name. Returns false if the word is no mark, or has no valid name. */
must_check bool sender_mark_name(struct slice mark, struct buf *to);
/* Sets s->remote, and names the user in s->actor as USER@PLACE if the mark has one. */
void auth_session_take_mark(struct auth_session *s, struct slice mark, struct slice place);

/* The body of a pull request whose sender has lost the right to pull: its waiting pulls end. Other servers refuse it. */
#define SENDER_PULLS_REVOKED SLICE("-REVOKED")

/* Returns false for a schedule or a rollup beyond its sender's rights. A stream behind a link cannot check that. */
bool msg_schedule_may_cross(const struct msg *m);
/* Returns false for a request that only a leader which knows its sender can check (auth_is_limited). */
bool msg_request_may_cross(const struct msg *m);
/* With an empty default domain, requests to the own API go over a leaf connection. */
static inline bool msg_may_cross_leaf(const struct msg *m)
{
	return (!m->header.n || msg_schedule_may_cross(m)) &&
	       (m->subject.n == 0 || m->subject.p[0] != '$' || msg_request_may_cross(m));
}

#endif
