/* SPDX-License-Identifier: Apache-2.0 */
/* DLS.COPY stores the message of a dead letter in another stream. The dead letter then records where its copy is, so a
 * request with `once` stores no second one, however late it is repeated. Only a crash between the two steps leaves that
 * to the duplicate window of the other stream.
 *
 *   publish ─PubAck─> record the copy ─applied─> answer with the PubAck */
#include <jansson.h>

#include "thebes/local.h"
#include "thebes/requests/stations.h"
#include "thebes/station_partitions.h"

#define PUBACK_WAIT_NS SECONDS(30)

struct copying {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct dead_letter letter;      /* only id, time and copy */
	uint64_t source_group;
	struct local_client client;
	struct local_call call;
	struct buf puback;
};

static void copying_free(struct api_extension *x)
{
	struct copying *c = CONTAINER_OF(x, struct copying, extension);
	local_close(&c->client);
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

static void copying_done(struct local_call *q, enum err result, const struct local_msg *answer)
{
	struct copying *c = CONTAINER_OF(q, struct copying, call);
	struct api_request *r = c->request;
	if (r->api->closing || !map_get(&r->api->by_account, r->account->name)) {
		api_drop(r);
		return;
	}
	if (result != OK || answer->payload.n == 0) {
		api_refuse(r, JS_UNAVAILABLE, NULL);
		return;
	}
	buf_append_slice(&c->puback, answer->payload);
	struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	c->letter.copy.seq = puback_seq(buf_slice(&c->puback));
	if (c->letter.copy.seq) api_change_record(r, SLICE_NULL, false);
	r->stream_req = (struct stream_req) { .done = copying_recorded };
	bool records = s && station_group(s) == c->source_group && c->letter.copy.seq;
	if (records && dead_letters_propose_copy(station_stream(s), &c->letter, &r->stream_req) == OK)
		station_mark_dirty(s);
	else
		copy_answer(r, buf_slice(&c->puback));
}

static struct copying *copying_new(struct api_request *r)
{
	struct copying *c = NEW(struct copying);
	*c = (struct copying) { .extension.free = copying_free,
		.request = r,
		.call = { .done = copying_done, .timeout_ns = PUBACK_WAIT_NS } };
	r->extension = &c->extension;
	local_open_as_server(&c->client, r->api->stations->locals, r->account);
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
	json_begin(&puback);
	json_put_text(&puback, "stream", station_stream_name(target));
	json_put_u64(&puback, "seq", seq);
	json_put_bool(&puback, "duplicate", true);
	json_end_object(&puback);
	copy_answer(r, buf_slice(&puback));
	buf_deinit(&puback);
}

static void copy_send(struct api_request *r, const struct station *s, const struct dead_letter *l,
	const struct stream_msg *m, struct station *target, struct slice subject)
{
	struct buf header = { 0 };
	struct copying *c = copying_new(r);
	c->letter = (struct dead_letter) { .id = l->id, .time_ns = l->time_ns, .copy.group = station_group(target) };
	c->source_group = station_group(s);
	dls_copy_header(&header, s, l);
	dead_letter_header(&header, m->header);
	struct lineage_bytes bytes;
	const struct slice lineage = station_lineage(s, LINEAGE_DLS_COPY, m->seq, &bytes);
	const struct msg copy = { .subject = subject,
		.header = buf_slice(&header),
		.payload = m->payload,
		.account = r->account,
		.lineage = &lineage };
	station_publish(target, &copy, local_expect(&c->client, &c->call));
	buf_deinit(&header);
}

void api_dls_copy_message(
	struct api_request *r, const struct station *s, const struct dead_letter *l, const struct stream_msg *m)
{
	const struct stations *stations = r->api->stations;
	struct slice subject = slice_of_str(r->tail);
	const char *name = stations_overlap(stations, r->account->name, subject, SLICE_NULL);
	struct station *named = name ? stations_find(stations, r->account->name, slice_of_str(name)) : NULL;
	struct station *target = named;
	struct buf chosen = { 0 };
	if (named && r->dls.follows_key) {
		target = station_choose_for_copy(named, subject, m->header, m->payload, &chosen);
		subject = buf_slice(&chosen);
	}
	if (!named || named == s || target == s)
		api_refuse(r, JS_DEAD_LETTER_REQUEST, "no other stream stores this subject");
	else if (target != named && !(r->rights & RELAY_MAY_PUBLISH_TO_STATION))
		api_refuse(r, JS_DEAD_LETTER_DENIED, "all partitions of the station, among which the key chooses");
	else if (r->dls.is_once && (r->dls.follows_key ? station_has_partition_group(target, l->copy.group)
						       : l->copy.group == station_group(target)))
		copy_answer_duplicate(r,
			l->copy.group == station_group(target) ? target : stations_find_group(stations, l->copy.group),
			l->copy.seq);
	else
		copy_send(r, s, l, m, target, subject);
	buf_deinit(&chosen);
}
