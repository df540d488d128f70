/* SPDX-License-Identifier: Apache-2.0 */
/* The server behind a link has only the session of the link, not that of the user who has sent a request. So the
 * request carries a mark with the user's name and class of rights (auth_sender.h). This file writes and reads these
 * marks. */
#include "auth_internal.h"

#include "thebes/auth_manage.h"
#include "thebes/auth_sender.h"

static const uint8_t mark_letters[] = {
	[AUTH_REMOTE_MANAGEMENT] = 'm', [AUTH_REMOTE_ALL_SUBJECTS] = 'e', [AUTH_REMOTE_UNKNOWN] = 'r'
};

struct sink_origin auth_session_origin(const struct auth_session *s)
{
	const enum sender_kind kind = s->remote == AUTH_LOCAL    ? SENDER_USER
				      : auth_acts_for_unknown(s) ? SENDER_LINK
								 : SENDER_CONFIRMED;
	return (struct sink_origin) { kind, auth_session_principal(s), s, lineage_slice(&s->actor) };
}

bool sender_is_management(struct sink_origin sender)
{
	return sender.session ? auth_session_is_management(sender.session) : sender.kind == SENDER_SERVER;
}

enum auth_remote sender_rights_behind_link(struct sink_origin sender)
{
	const struct auth_session *s = sender.session;
	if (sender_is_management(sender)) return AUTH_REMOTE_MANAGEMENT;
	if (!s || auth_acts_for_unknown(s)) return AUTH_REMOTE_UNKNOWN;
	return !s->permissions || permissions_allow_publish_all(s->permissions, SLICE(">")) ? AUTH_REMOTE_ALL_SUBJECTS
											    : AUTH_REMOTE_UNKNOWN;
}

/* ---- marks ---- */

void sender_mark_print(struct buf *to, struct sink_origin sender)
{
	buf_append_slice(to, SENDER_MARK_PREFIX);
	buf_append_byte(to, mark_letters[sender_rights_behind_link(sender)]);
	hex_encode(to, lineage_decode(sender.actor).user);
}

bool sender_mark_name(struct slice mark, struct buf *to)
{
	const struct slice digits = slice_from(mark, SENDER_MARK_PREFIX.n + 1);
	return sender_is_mark(mark) && digits.n && digits.n <= 2 * (size_t)LINEAGE_USER_BYTES_MAX &&
	       hex_decode(to, digits);
}

/* A letter of a later version gives the least rights. */
void auth_session_take_mark(struct auth_session *s, struct slice mark, struct slice place)
{
	s->remote = AUTH_REMOTE_UNKNOWN;
	if (!sender_is_mark(mark) || mark.n == SENDER_MARK_PREFIX.n) return;
	for (enum auth_remote r = AUTH_REMOTE_MANAGEMENT; r < AUTH_REMOTE_UNKNOWN; r++)
		if (mark.p[SENDER_MARK_PREFIX.n] == mark_letters[r]) s->remote = (uint8_t)r;
	struct buf decoded = { 0 }, user = { 0 };
	if (sender_mark_name(mark, &decoded)) {
		const struct lineage_bytes of_link = s->actor;
		const struct lineage link = lineage_decode(lineage_slice(&of_link));
		buf_append_clean(&user, buf_slice(&decoded));
		buf_printf(&user, "@%.*s", SLICE_FMT(place));
		(void)lineage_encode_client(&s->actor, buf_slice(&user), link.client, link.address);
	}
	buf_deinit(&decoded);
	buf_deinit(&user);
}

/* ---- schedules and rollups ---- */

static bool header_needs_check(struct slice header)
{
	return memmem(header.p, header.n, "Nats-Schedule", strlen("Nats-Schedule")) ||
	       memmem(header.p, header.n, "Nats-Rollup", strlen("Nats-Rollup"));
}

/* As for a stream of the own cluster, only users with rights on stations are checked. The first token of such a user's
 * subject is the stream. Asking for the sender is cheaper than the search, except behind a gateway. */
bool msg_schedule_may_cross(const struct msg *m)
{
	static const char *const written[] = { "Nats-Schedule-Target", "Nats-Scheduler" };
	if (m->to.n || (m->flags & MSG_FROM_GATEWAY && !header_needs_check(m->header))) return true;
	const struct auth_session *s = sink_origin(m->from).session;
	if (!s || !auth_has_station_rights(s) || !header_needs_check(m->header)) return true;
	for (size_t i = 0; i < COUNT_OF(written); i++) {
		const struct slice subject = header_get(m->header, slice_of_str(written[i]));
		if (subject.n && !(subject_is_valid(subject) && auth_may_write(s, subject))) return false;
	}
	const struct slice source = header_get(m->header, SLICE("Nats-Schedule-Source"));
	struct slice stream = SLICE_NULL;
	(void)subject_next(m->subject, &(size_t) { 0 }, &stream);
	if (auth_denies_rollup(s, m, stream)) return false;
	return source.n == 0 || (subject_is_valid(source) && auth_may_get_last(s, stream, source));
}

/* ---- requests ---- */

/* A reset needs the permission to delete the consumer. */
bool msg_request_may_cross(const struct msg *m)
{
	if (m->to.n || !slice_has_prefix(m->subject, API_PREFIX)) return true;
	const struct auth_session *s = sink_origin(m->from).session;
	if (!s || !auth_has_station_rights(s)) return true;

	const struct link_request q = link_request_of(s->permissions, m->subject, m->subject);
	struct buf removal = { 0 };
	if (q.rule == LINKS_RESET || q.rule == LINKS_REWIND)
		buf_printf(&removal, "$JS.API.CONSUMER.DELETE.%.*s", SLICE_FMT(q.names));
	const bool is_limited = permissions_limit(s->permissions, removal.n ? buf_slice(&removal) : m->subject);
	buf_deinit(&removal);
	return !is_limited;
}

/* ---- the order on links ---- */

/* The server's other publishers have no ids, so those of one kind count as one connection. Everything that a consumer of
 * this node sends is the server's, whichever sink it names. */
struct msg_source msg_source(const struct msg *m)
{
	if (m->crossed_from.account) return m->crossed_from;
	struct msg_source source = { .account = m->account };
	if (!m->from) return source;

	const struct sink_ops *ops = m->from->ops;
	const bool is_of_consumer = (m->to.n || m->flags & MSG_RECEIPT) && !ops->leaf;
	if (is_of_consumer) return source;
	source.connection = ops->client_id ? ops->client_id(m->from) : sink_leaf(m->from, NULL).id;
	if (source.connection == 0) source.connection = (uintptr_t)ops;
	return source;
}

/* A stored message leaves the server as a delivery, or with headers as a republished message or the answer to a get. */
struct lane_label msg_lane(const struct msg *m, bool is_for_stream)
{
	const struct msg_source source = msg_source(m);
	struct lane_label label = { .owner = source.account ? &source.account->lanes : NULL,
		.after = source.account != m->account ? &m->account->lanes : NULL,
		.sender = source.connection,
		.kind = LANE_CORE };
	if (slice_eq(m->payload, SENDER_PULLS_REVOKED)) return label; /* it follows the pulls, whoever has sent them */

	if (source.connection == 0 && !is_for_stream && (m->to.n || (m->header.n && m->payload.n)))
		label.kind = LANE_STORED;
	else if (source.connection == 0 || is_for_stream || m->to.n || slice_has_prefix(m->subject, SLICE("$JS.")))
		label.kind = LANE_STREAM;
	return label;
}
