/* SPDX-License-Identifier: Apache-2.0 */
/* DLS.COPY stores the message of a dead letter in another stream. The dead letter then records where its copy is, so a
 * request with `once` stores no second one, however late it is repeated. Only a crash between the two steps leaves that
 * to the duplicate window of the other stream.
 *
 *   publish ─PubAck─> record the copy ─applied─> answer with the PubAck */
#include <jansson.h>

#include "inbox.h"

#define PUBACK_WAIT_NS SECONDS(30)

struct copying {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct dead_letter letter;      /* only id, time and copy */
	uint64_t source_group;
	struct api_inbox inbox;
	struct buf puback;     /* empty: none has arrived */
	struct io_timer timer; /* ends the wait for the PubAck, or leaves the call that delivered it */
};

static void copying_free(struct api_extension *x)
{
	struct copying *c = CONTAINER_OF(x, struct copying, extension);
	api_inbox_close(&c->inbox);
	io_timer_stop(c->request->api->io, &c->timer);
	buf_deinit(&c->puback);
	mem_free(c);
}

static void copy_answer(struct api_request *r, struct slice puback)
{
	const struct msg m = {
		.subject = api_reply(r), .payload = puback, .account = r->account, .audience = r->audience
	};
	if (!r->api->closing && m.subject.n) (void)router_publish(&r->account->router, &m);
	api_drop(r);
}

/* The copy is stored, so the client gets its PubAck even if the record was refused. */
static void copying_recorded(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	copy_answer(r, buf_slice(&CONTAINER_OF(r->extension, struct copying, extension)->puback));
}

/* Returns the sequence in a PubAck; 0 if it has an error. */
static uint64_t puback_seq(struct slice puback)
{
	uint64_t seq = 0;
	json_t *root = js_json_load(puback, &(struct js_error) { 0 });
	if (js_json_get(root, "error") || !js_json_u64(js_json_get(root, "seq"), &seq)) seq = 0;
	json_decref(root);
	return seq;
}

static void copying_continue(struct io_timer *t)
{
	struct copying *c = CONTAINER_OF(t, struct copying, timer);
	struct api_request *r = c->request;
	if (r->api->closing || !map_get(&r->api->by_account, r->account->name)) {
		api_drop(r);
		return;
	}
	if (c->puback.n == 0) {
		api_refuse(r, JS_UNAVAILABLE, NULL);
		return;
	}
	struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	c->letter.copy.seq = puback_seq(buf_slice(&c->puback));
	r->stream_req = (struct stream_req) { .done = copying_recorded };
	bool records = s && station_group(s) == c->source_group && c->letter.copy.seq &&
		       !log_format_level_refusal(r->api->stations->groups->log, DEAD_COPY_LEVEL);
	if (records && dead_letters_propose_copy(station_stream(s), &c->letter, &r->stream_req) == OK)
		station_mark_dirty(s);
	else
		copy_answer(r, buf_slice(&c->puback));
}

static void copying_on_puback(struct api_inbox *inbox, uint64_t number, struct slice body)
{
	struct copying *c = CONTAINER_OF(inbox, struct copying, inbox);
	(void)number;
	if (c->puback.n) return;
	buf_append_slice(&c->puback, body);
	io_timer_start(c->request->api->io, &c->timer, 0);
}

static struct copying *copying_new(struct api_request *r)
{
	struct copying *c = NEW(struct copying);
	*c = (struct copying) { .extension.free = copying_free, .request = r, .timer.fire = copying_continue };
	r->extension = &c->extension;
	api_inbox_open(&c->inbox, r->api, r->account, copying_on_puback);
	io_timer_start(r->api->io, &c->timer, PUBACK_WAIT_NS);
	return c;
}

static void dls_header_append(struct buf *header, const char *key, struct slice value)
{
	struct buf clean = { 0 };
	buf_append_clean(&clean, value);
	if (value.n) (void)header_append(header, slice_of_str(key), buf_slice(&clean));
	buf_deinit(&clean);
}

/* The message id makes it safe to repeat a copy whose answer was lost. */
static void dls_copy_header(struct buf *header, const struct station *s, const struct dead_letter *l)
{
	struct buf text = { 0 };
	buf_append_u64(&text, l->id);
	dls_header_append(header, "Thebes-Dead-Letter-Id", buf_slice(&text));
	dls_header_append(header, "Thebes-Dead-Letter-Stream", station_stream_name(s));
	dls_header_append(header, "Thebes-Dead-Letter-Subject", l->subject);
	dls_header_append(header, "Thebes-Dead-Letter-Cause", slice_of_str(dead_cause_name(l->cause)));
	dls_header_append(header, "Thebes-Dead-Letter-Group", l->group);
	dls_header_append(header, "Thebes-Dead-Letter-Reason", l->reason);
	buf_printf(&text, ":%lld:%.*s", (long long)l->time_ns, SLICE_FMT(station_stream_name(s)));
	dls_header_append(header, "Nats-Msg-Id", buf_slice(&text));
	buf_deinit(&text);
}

static void copy_answer_duplicate(struct api_request *r, const struct station *target, uint64_t seq)
{
	struct buf puback = { 0 };
	buf_append_str(&puback, "{\"stream\":");
	json_string_print(&puback, station_stream_name(target));
	buf_printf(&puback, ",\"seq\":%llu,\"duplicate\":true}", (unsigned long long)seq);
	copy_answer(r, buf_slice(&puback));
	buf_deinit(&puback);
}

void api_dls_copy_message(
	struct api_request *r, const struct station *s, const struct dead_letter *l, const struct stream_msg *m)
{
	const struct stations *stations = r->api->stations;
	struct slice subject = slice_of_str(r->tail);
	const char *name = stations_overlap(stations, r->account->name, subject, SLICE_NULL);
	struct station *target = name ? stations_find(stations, r->account->name, slice_of_str(name)) : NULL;
	if (!target || target == s) {
		api_refuse(r, JS_DEAD_LETTER_REQUEST, "no other stream stores this subject");
		return;
	}
	if (r->dls.is_once && l->copy.group == station_group(target)) {
		copy_answer_duplicate(r, target, l->copy.seq);
		return;
	}
	struct buf header = { 0 }, reply = { 0 };
	struct copying *c = copying_new(r);
	c->letter = (struct dead_letter) { .id = l->id, .time_ns = l->time_ns, .copy.group = station_group(target) };
	c->source_group = station_group(s);
	dls_copy_header(&header, s, l);
	dead_letter_header(&header, m->header);
	api_inbox_subject(&c->inbox, 0, &reply);
	const struct msg copy = {
		.subject = subject, .header = buf_slice(&header), .payload = m->payload, .account = r->account
	};
	station_publish(target, &copy, (struct reply_to) { buf_slice(&reply), MSG_FOR_CLIENTS });
	buf_deinit(&header);
	buf_deinit(&reply);
}
