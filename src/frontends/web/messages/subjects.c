/* SPDX-License-Identifier: Apache-2.0 */
/* Publish, request and subscribe on subjects, and on the channels of groups. Nothing here is stored or confirmed. */
#include "expiry.h"
#include "messages/message.h"
#include "thebes/js_reply.h"

/* ---- publish and request ---- */

/* Returns false if it has ended the call with an error. */
static bool subject_send(struct web_call *c, const char *subject, struct slice reply, bool needs_responder)
{
	struct buf header = { 0 };
	if (message_headers_of_request(c, &header) && message_check_trace(c, buf_slice(&header)) &&
		message_fits(c, header.n + c->body.n) &&
		web_admit_messages(c, 1, strlen(subject) + header.n + c->body.n)) {
		const struct local_msg m = { slice_of_str(subject), reply, buf_slice(&header), c->body, 0 };
		enum err e = m.subject.n + reply.n > WEB_SUBJECT_BYTES_MAX
				     ? ERR_INVALID
				     : local_publish_to_responders(&c->client, &m);
		if (e == ERR_INVALID)
			web_fail(c, 400,
				"subject and reply have no wildcard, space or empty token, and at most %d bytes",
				WEB_SUBJECT_BYTES_MAX);
		else if (e == ERR_NOT_FOUND && needs_responder)
			web_fail(c, 404, "no responders: nobody subscribes to %s", subject);
		else if (e != OK && e != ERR_NOT_FOUND)
			web_fail_local(c, e, m.subject);
	}
	buf_deinit(&header);
	return !web_has_ended(c);
}

void rest_subject_publish(struct web_call *c)
{
	if (subject_send(c, web_text(c, "subject"), slice_of_str(web_text(c, "reply")), false))
		web_reply_text(c, 202, SLICE("{\"success\":true}"));
}

struct subject_listener {
	struct local_sub sub;
	struct web_call *call; /* borrowed; it owns this */
	struct buf subject;
};

static void listener_on_end(struct local_sub *sub, enum err why)
{
	struct subject_listener *l = CONTAINER_OF(sub, struct subject_listener, sub);
	if (why == ERR_DENIED)
		web_fail(l->call, 403, "the user is not allowed to subscribe to %s", buf_str(&l->subject));
	else if (why == ERR_INVALID)
		web_fail(l->call, 400, "%s is not a subject or a pattern of at most %d bytes", buf_str(&l->subject),
			WEB_SUBJECT_BYTES_MAX);
	else
		web_fail(l->call, 503, "the server lacks the memory for this subscription");
}

/* Returns false if it has ended the call. */
static bool listener_start(struct subject_listener *l, struct web_call *c, const char *queue)
{
	l->call = c;
	l->sub.on_end = listener_on_end;
	enum err e = l->subject.n + strlen(queue) > WEB_SUBJECT_BYTES_MAX
			     ? ERR_INVALID
			     : local_subscribe(&c->client, &l->sub, buf_slice(&l->subject), slice_of_str(queue));
	if (e != OK) listener_on_end(&l->sub, e);
	return e == OK;
}

static void request_deinit(void *state) { buf_deinit(&((struct subject_listener *)state)->subject); }

static void request_on_reply(struct local_sub *sub, const struct local_msg *m)
{
	struct buf answer = { 0 };
	json_begin(&answer);
	if (m->status) json_put_u64(&answer, "status", m->status);
	web_headers_print(&answer, m->header);
	web_payload_print(&answer, m->payload, SIZE_MAX);
	json_end_object(&answer);
	web_reply_text(CONTAINER_OF(sub, struct subject_listener, sub)->call, 200, buf_slice(&answer));
	buf_deinit(&answer);
}

static void request_on_timeout(struct web_call *c)
{
	if (!web_fail_expired(c)) web_fail_local(c, ERR_TIMEOUT, slice_of_str(web_text(c, "subject")));
}

void rest_subject_request(struct web_call *c)
{
	struct subject_listener *l = web_state(c, sizeof *l, request_deinit);
	buf_append_str(&l->subject, web_has(c, "inbox_prefix") ? web_text(c, "inbox_prefix") : "_INBOX");
	buf_append_byte(&l->subject, '.');
	for (int i = 0; i < 2; i++) buf_printf(&l->subject, "%016llx", (unsigned long long)io_random_u64(c->parts->io));
	l->sub.on_msg = request_on_reply;
	if (listener_start(l, c, "") && subject_send(c, web_text(c, "subject"), buf_slice(&l->subject), true))
		web_after(c, web_wait_within_login(c, web_number(c, "timeout")), request_on_timeout);
}

/* ---- subscribe ---- */

enum { BACKLOG_BYTES = 2 * 1024 * 1024 }; /* of events for a slow client; then messages are dropped and counted */

struct subscription {
	struct subject_listener listener;
	struct buf backlog; /* the data of events, a line each */
	size_t sent_bytes;  /* of the backlog */
	uint64_t dropped_count;
	bool is_waiting; /* for room */
};

static void subscription_deinit(void *state)
{
	struct subscription *s = state;
	buf_deinit(&s->listener.subject);
	buf_deinit(&s->backlog);
}

/* Returns false if the client has to read first. */
static bool subscription_write(struct subscription *s)
{
	while (s->sent_bytes < s->backlog.n) {
		struct slice rest = slice_from(buf_slice(&s->backlog), s->sent_bytes);
		struct slice data = slice_first(rest, (size_t)slice_find(rest, '\n'));
		if (!web_event(s->listener.call, "message", SLICE_NULL, data)) return false;
		s->sent_bytes += data.n + 1;
	}
	s->backlog.n = s->sent_bytes = 0;
	if (s->dropped_count == 0) return true;
	struct buf data = { 0 };
	buf_printf(&data, "{\"count\":%llu}", (unsigned long long)s->dropped_count);
	if (web_event(s->listener.call, "dropped", SLICE_NULL, buf_slice(&data))) s->dropped_count = 0;
	buf_deinit(&data);
	return s->dropped_count == 0;
}

static void subscription_flush(struct web_call *c)
{
	struct subscription *s = c->state;
	s->is_waiting = !subscription_write(s);
	if (s->is_waiting && !web_has_ended(c)) web_when_room(c, subscription_flush);
}

static void subscription_on_msg(struct local_sub *sub, const struct local_msg *m)
{
	struct subscription *s = CONTAINER_OF(sub, struct subscription, listener.sub);
	if (s->dropped_count || s->backlog.n >= BACKLOG_BYTES) {
		s->dropped_count++;
		return;
	}
	json_begin(&s->backlog);
	json_put_text(&s->backlog, "subject", m->subject);
	if (m->reply.n) json_put_text(&s->backlog, "reply", m->reply);
	web_headers_print(&s->backlog, m->header);
	web_payload_print(&s->backlog, m->payload, web_number(s->listener.call, "payload_bytes"));
	buf_append_str(&s->backlog, "}\n");
	if (!s->is_waiting) subscription_flush(s->listener.call);
}

static void subscription_start(struct web_call *c, const char *subject, const char *queue)
{
	struct subscription *s = web_state(c, sizeof *s, subscription_deinit);
	s->listener.sub.on_msg = subscription_on_msg;
	buf_append_str(&s->listener.subject, subject);
	if (!listener_start(&s->listener, c, queue)) return;
	web_events_begin(c);
	if (!web_event(c, "ready", SLICE_NULL, SLICE("{}"))) web_stream_end(c);
}

void rest_subject_subscribe(struct web_call *c) { subscription_start(c, web_text(c, "subject"), web_text(c, "queue")); }

/* ---- the channel of a group ---- */

static void channel_find(struct web_call *c, web_answer_fn *then)
{
	web_api(c, then, json_pack("{s:s,s:s}", "station", web_text(c, "station"), "group", web_text(c, "group")),
		"THEBES.GROUP.INFO");
}

static void channel_send(struct web_call *c, json_t *answer)
{
	if (subject_send(c, json_get_text(answer, "group.channel"), SLICE_NULL, false))
		web_reply_text(c, 202, SLICE("{\"success\":true}"));
}

static void channel_listen(struct web_call *c, json_t *answer)
{
	subscription_start(c, json_get_text(answer, "group.channel"), "");
}

void rest_group_send(struct web_call *c) { channel_find(c, channel_send); }
void rest_group_listen(struct web_call *c) { channel_find(c, channel_listen); }
