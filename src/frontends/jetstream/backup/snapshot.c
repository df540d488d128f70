/* SPDX-License-Identifier: Apache-2.0 */
/* STREAM.SNAPSHOT sends a backup of a stream and its consumers, an archive that nats-server restores from version
 * 2.15 on. It is sent in chunks to a subject of the client's choice. The client acknowledges each chunk, which
 * limits the chunks in flight to a window.
 *
 *   request ─> answer (config, state) ─> [deliver subject has a subscriber] ─> read ─> archive ─> frames ─> chunk ─> … 204
 *                                                                               ^──────── ack ────────────┘
 *
 * The archive has the state of the moment of the answer: small consumers are printed then, and views keep the rest.
 * With `thebes_deferred` nothing is sent before the client asks for it, so it can fix the state of several streams first. */
#include "backup/snapshot.h"

#include "backup/hold.h"
#include "thebes/advisory.h"
#include "thebes/backup_control.h"
#include "thebes/consumer_owned.h"

#include <jansson.h>

#include "thebes/auth_requests.h"
#include "thebes/station_schema.h"

enum { CHUNK_BYTES = 128 * 1024, CHUNK_BYTES_MIN = 1024, CHUNK_BYTES_MAX = 1024 * 1024 };
enum { WINDOW_BYTES = 8 * 1024 * 1024, WINDOW_BYTES_MAX = 32 * 1024 * 1024 };
enum { READ_MSGS = 256 };
enum { REMOVED_BYTES_MIN = 1024 * 1024, SPACE_MARGIN_BYTES = 64 * 1024 * 1024 };
enum { SUBSCRIBER_MAX_MS = 2000, SUBSCRIBER_STEP_MS = 5, ACK_MAX_S = 10, DEFERRED_MAX_S = 60 };

static void snapshot_free(struct snapshot *w)
{
	if (w->reading) stream_read_cancel(&w->read);
	stream_view_close(w->view);
	snapshot_free_large_consumers(w);
	io_timer_stop(w->api->io, &w->resume_timer);
	io_timer_stop(w->api->io, &w->ack_timer);
	io_timer_stop(w->api->io, &w->space_timer);
	router_unsubscribe(&w->acks);
	list_remove(&w->link);
	mem_free(w->stream);
	mem_free(w->deliver);
	mem_free(w->owner);
	buf_deinit(&w->client);
	buf_deinit(&w->ack_prefix);
	buf_deinit(&w->raw);
	buf_deinit(&w->frames);
	mem_free(w);
}

void api_snapshots_end(struct api *a, const struct account *account)
{
	LIST_EACH_SAFE (node, &jetstream_work_of_api(a)->snapshots) {
		struct snapshot *w = CONTAINER_OF(node, struct snapshot, link);
		if (w->account == account) snapshot_free(w);
	}
	api_holds_end(a, account);
}

/* Returns false if the message has no receiver. */
static bool snapshot_send(struct snapshot *w, struct slice header, struct slice payload, struct slice reply)
{
	struct msg m = { .subject = slice_of_str(w->deliver),
		.header = header,
		.payload = payload,
		.reply = reply,
		.account = w->account,
		.audience = MSG_FOR_CLIENTS };
	return router_publish(&w->account->router, &m) > 0;
}

static void snapshot_advise_begin(const struct snapshot *w, struct slice state)
{
	struct advisory a;
	if (!advisory_begin(&a, w->api->io, w->account, "advisory.v1.snapshot_create",
		    "ADVISORY.STREAM.SNAPSHOT_CREATE.%s", w->stream))
		return;
	advisory_text(&a, "stream", slice_of_str(w->stream));
	json_put_raw(&a.body, "state", state);
	advisory_client(&a, buf_slice(&w->client));
	advisory_send(&a);
}

/* `error` is NULL if the client has the whole archive. */
static void snapshot_advise_end(const struct snapshot *w, const char *error)
{
	struct advisory a;
	if (!advisory_begin(&a, w->api->io, w->account, "advisory.v1.snapshot_complete",
		    "ADVISORY.STREAM.SNAPSHOT_COMPLETE.%s", w->stream))
		return;
	advisory_text(&a, "stream", slice_of_str(w->stream));
	json_put_time(&a.body, "start", w->start_wall_ns);
	json_put_time(&a.body, "end", io_wall_ns(w->api->io));
	advisory_client(&a, buf_slice(&w->client));
	if (error) advisory_text(&a, "error", slice_of_str(error));
	advisory_send(&a);
}

static void snapshot_end(struct snapshot *w, const char *status)
{
	struct buf header = { 0 };
	bool is_good = strncmp(status, "204", 3) == 0;
	buf_printf(&header, "NATS/1.0 %s\r\n", status);
	if (w->erased_count) buf_printf(&header, BACKUP_ERASED_KEY ": %llu\r\n", (unsigned long long)w->erased_count);
	buf_append_str(&header, "\r\n");
	(void)snapshot_send(w, buf_slice(&header), SLICE_NULL, SLICE_NULL);
	buf_deinit(&header);
	diag_line(w->api->diag, is_good ? DIAG_INFO : DIAG_WARN, "backup of stream %s %s%s", w->stream,
		is_good ? "is complete" : "failed: ", is_good ? "" : status + 4);
	snapshot_advise_end(w, is_good ? NULL : status + 4);
	snapshot_free(w);
}

void api_snapshots_check_owners(struct api *a)
{
	LIST_EACH_SAFE (node, &jetstream_work_of_api(a)->snapshots) {
		struct snapshot *w = CONTAINER_OF(node, struct snapshot, link);
		if (*w->owner && !auth_user_may_back_up(w->account, slice_of_str(w->owner), slice_of_str(w->stream)))
			snapshot_end(w, "409 Permission Revoked");
	}
}

/* ---- removed messages that a snapshot keeps on the disk ---- */

static bool account_pins_too_much(const struct snapshot *w)
{
	int64_t limit = stations_limits(w->api->stations, w->account)->max_store;
	uint64_t bytes = 0;
	if (limit < 0) return false;
	LIST_EACH (node, &jetstream_work_of_api(w->api)->snapshots) {
		const struct snapshot *other = CONTAINER_OF(node, struct snapshot, link);
		if (other->account == w->account) bytes += other->removed_bytes;
	}
	return bytes > (uint64_t)limit;
}

/* Publishers get the disk before a backup does. One that keeps nothing back also works on a full disk. */
static void snapshot_check_space(struct io_timer *t)
{
	struct snapshot *w = CONTAINER_OF(t, struct snapshot, space_timer);
	w->removed_bytes = stream_view_removed_bytes(w->view);
	bool keeps_any = w->removed_bytes >= REMOVED_BYTES_MIN;
	if (keeps_any && !log_has_space(w->api->stations->groups->log, u64_min(w->removed_bytes, SPACE_MARGIN_BYTES)))
		snapshot_end(w, "500 the disk has no room for the messages that were removed since the backup began");
	else if (keeps_any && account_pins_too_much(w))
		snapshot_end(w, "500 the account's backups keep more removed messages than its storage limit");
	else
		io_timer_start(w->api->io, t, SECONDS(1));
}

/* ---- reading and sending ---- */

static void snapshot_step(struct snapshot *w);

static void snapshot_read_done(struct stream_read *r)
{
	struct snapshot *w = CONTAINER_OF(r, struct snapshot, read);
	enum err e = r->result == ERR_NOT_FOUND ? OK : r->result;
	if (e == OK && (!stream_view_stream(w->view) || !snapshot_append_read(w, r))) e = ERR_CORRUPT;
	w->reading = NULL;
	stream_read_release(r);
	if (e != OK) {
		snapshot_end(w, e == ERR_CLOSED ? "500 the stream was deleted"
						: "500 a message can not be read; see thebes doctor");
		return;
	}
	snapshot_step(w);
}

static void snapshot_read(struct snapshot *w)
{
	struct station *s = stations_find(w->api->stations, w->account->name, slice_of_str(w->stream));
	if (!s || stream_created_ns(station_stream(s)) != w->created_ns) {
		snapshot_end(w, "500 the stream was deleted");
		return;
	}
	struct group *g = stream_group(station_stream(s));
	if (!g || raft_is_vacant(group_log(g)) || !stream_view_stream(w->view)) {
		snapshot_end(w, "500 the stream has moved to other nodes");
		return;
	}
	if (w->has_all_messages) {
		if (snapshot_append_rest(w))
			io_timer_start(w->api->io, &w->resume_timer, 0);
		else
			snapshot_end(w, "500 a large consumer was purged or deleted meanwhile; repeat the backup");
		return;
	}
	if (w->saved_through) {
		snapshot_append_kept(w);
		io_timer_start(w->api->io, &w->resume_timer, 0);
		return;
	}
	w->read = (struct stream_read) { .done = snapshot_read_done,
		.from = w->next,
		.with_dead = true,
		.max_msgs = READ_MSGS,
		.max_bytes = SNAPSHOT_READ_BYTES };
	w->reading = station_stream(s);
	stream_read_retained_start(w->reading, &w->read);
}

/* Returns false if the chunk is dropped, as by a leaf connection that is down or has a lower max_payload. */
static bool send_chunk(struct snapshot *w, size_t n)
{
	struct buf reply = { 0 };
	w->chunks++;
	w->in_flight++;
	buf_append_slice(&reply, buf_slice(&w->ack_prefix));
	buf_printf(&reply, ".%zu.%llu", n, (unsigned long long)w->chunks);
	bool is_sent = snapshot_send(w, SLICE_NULL, slice_of(w->frames.p + w->at, n), buf_slice(&reply));
	w->at += n;
	buf_deinit(&reply);
	return is_sent;
}

/* Sends the chunks that the window allows. An ack or a read continues. */
static void snapshot_step(struct snapshot *w)
{
	while (w->in_flight < w->in_flight_max) {
		size_t there = w->frames.n - w->at;
		if (there < w->chunk_bytes && !w->is_complete) {
			if (!w->reading) snapshot_read(w);
			return;
		}
		/* A link that breaks loses chunks, so a client that acknowledges must do so for all of them. */
		if (there == 0 && w->in_flight > 0 && w->in_flight < w->chunks) break;
		if (there == 0 || !send_chunk(w, size_min(there, w->chunk_bytes))) {
			snapshot_end(w, there ? "408 a chunk has not reached the client" : "204");
			return;
		}
	}
	io_timer_start(w->api->io, &w->ack_timer, SECONDS(ACK_MAX_S));
}

static void ack_timer_fire(struct io_timer *t)
{
	snapshot_end(CONTAINER_OF(t, struct snapshot, ack_timer), "408 No Flow Response");
}

/* Returns true if the client has subscribed to the deliver subject. It does so after it has read the answer. Before
 * that the subject may match the client's subscription for all answers, where a chunk would be lost. */
static bool is_subscribed(struct snapshot *w)
{
	struct slice deliver = slice_of_str(w->deliver);
	w->has_subscriber |=
		router_has_topic(&w->account->router, deliver) || io_now_ns(w->api->io) > w->waits_until_ns;
	return w->has_subscriber && router_has_interest(&w->account->router, deliver, SLICE_NULL);
}

static void snapshot_resume(struct io_timer *t)
{
	struct snapshot *w = CONTAINER_OF(t, struct snapshot, resume_timer);
	if (w->is_released) {
		snapshot_advise_end(w, "the client has cancelled the backup");
		snapshot_free(w);
	} else if (is_subscribed(w)) {
		snapshot_step(w);
	} else if (w->has_subscriber) {
		snapshot_end(w, "408 No Interest");
	} else {
		io_timer_start(w->api->io, &w->resume_timer, MILLIS(SUBSCRIBER_STEP_MS));
	}
}

/* Returns false if the message is an ack. */
static bool snapshot_take_control(struct snapshot *w, struct slice verb)
{
	struct io *io = w->api->io;
	if (slice_eq(verb, SLICE(BACKUP_KEEP))) {
		if (io_timer_is_armed(&w->ack_timer))
			io_timer_start(io, &w->ack_timer, SECONDS(w->is_deferred ? DEFERRED_MAX_S : ACK_MAX_S));
	} else if (slice_eq(verb, SLICE(BACKUP_SEND)) && w->is_deferred) {
		w->is_deferred = false;
		w->waits_until_ns = io_now_ns(io) + MILLIS(SUBSCRIBER_MAX_MS);
		io_timer_stop(io, &w->ack_timer);
		io_timer_start(io, &w->resume_timer, 0);
	} else if (slice_eq(verb, SLICE(BACKUP_RELEASE))) {
		w->is_released = true; /* it is not freed inside the router */
		io_timer_start(io, &w->resume_timer, 0);
	} else {
		return false;
	}
	return true;
}

static bool chunk_acked(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct snapshot *w = CONTAINER_OF(sink, struct snapshot, sink);
	(void)sub;
	if (!m->from || m->audience != MSG_FOR_ALL) return true;
	if (snapshot_take_control(w, slice_from(m->subject, w->ack_prefix.n + 1)) || w->in_flight == 0) return true;
	w->in_flight--;
	io_timer_stop(w->api->io, &w->ack_timer);
	if (!w->reading) io_timer_start(w->api->io, &w->resume_timer, 0);
	return true;
}

static const struct sink_ops ack_ops = { .deliver = chunk_acked };

/* ---- the request ---- */

static uint64_t clamp_u64(uint64_t v, uint64_t least, uint64_t most) { return u64_min(u64_max(v, least), most); }

/* Refuses subjects that begin with $, because the server publishes with its own rights. */
static bool may_deliver_to(struct slice subject)
{
	return subject.n <= SUBJECT_BYTES_MAX && subject_is_literal(subject) && subject.p[0] != '$';
}

struct snapshot_options {
	struct slice deliver;
	uint64_t chunk_bytes, window_bytes, saved_through;
	bool no_consumers, is_deferred, is_hold;
};

static struct snapshot *snapshot_new(struct api_request *r, struct stream_view *view, const struct snapshot_options *o)
{
	const struct stream *stream = stream_view_stream(view);
	struct stream_state st;
	stream_state(stream, &st);
	bool keeps_unsaved = o->saved_through && diag_fault(r->api->diag, FAULT_bug_backup_keeps_unsaved);
	struct snapshot *w = NEW(struct snapshot);
	*w = (struct snapshot) { .api = r->api,
		.account = r->account,
		.stream = mem_strdup(r->stream),
		.deliver = api_text(o->deliver),
		.owner = api_text(buf_slice(&r->sender)),
		.start_wall_ns = io_wall_ns(r->api->io),
		.created_ns = stream_created_ns(stream),
		.sink = { &ack_ops },
		.acks.sink = &w->sink,
		.view = view,
		.next = 1,
		.saved_through = keeps_unsaved ? st.last_seq : u64_min(o->saved_through, st.last_seq),
		.chunk_bytes =
			clamp_u64(o->chunk_bytes ? o->chunk_bytes : CHUNK_BYTES, CHUNK_BYTES_MIN, CHUNK_BYTES_MAX),
		.waits_until_ns = io_now_ns(r->api->io) + MILLIS(SUBSCRIBER_MAX_MS),
		.resume_timer = { .fire = snapshot_resume },
		.ack_timer = { .fire = ack_timer_fire },
		.space_timer = { .fire = snapshot_check_space },
		.is_deferred = o->is_deferred };
	uint64_t window = clamp_u64(o->window_bytes ? o->window_bytes : WINDOW_BYTES, w->chunk_bytes, WINDOW_BYTES_MAX);
	w->in_flight_max = window / w->chunk_bytes;
	buf_append_slice(&w->client, buf_slice(&r->client));
	list_init(&w->large_consumers);
	list_push_back(&jetstream_work_of_api(w->api)->snapshots, &w->link);
	io_timer_start(w->api->io, &w->space_timer, SECONDS(1));
	api_backup_subscribe(r, &w->acks, &w->ack_prefix);
	diag_line(w->api->diag, DIAG_INFO, "backup of stream %s begins: %llu messages", w->stream,
		(unsigned long long)st.msgs);
	if (w->is_deferred)
		io_timer_start(w->api->io, &w->ack_timer, SECONDS(DEFERRED_MAX_S));
	else
		io_timer_start(w->api->io, &w->resume_timer, 0);
	return w;
}

static void snapshot_begin(struct api_request *r, struct station *s, const struct snapshot_options *o)
{
	struct stream_view *view = stream_view_open(station_stream(s));
	if (!view) {
		api_refuse(r, JS_INSUFFICIENT_RESOURCES, NULL);
		return;
	}
	struct snapshot *w = snapshot_new(r, view, o);
	struct buf state = { 0 }, fields = { 0 };
	api_state_print(&state, station_stream(s), !o->no_consumers);
	if (!snapshot_append_begin(w, s, buf_slice(&state), !o->no_consumers)) {
		buf_deinit(&state);
		snapshot_free(w);
		api_refuse(r, JS_INSUFFICIENT_RESOURCES, NULL);
		return;
	}

	struct stream_config config;
	station_config_export(&config, s, stream_config(station_stream(s)));
	json_key(&fields, "config");
	stream_config_print(&fields, &config);
	stream_config_deinit(&config);

	json_put_raw(&fields, "state", buf_slice(&state));
	if (w->is_deferred) json_put_text(&fields, BACKUP_CONTROL_KEY, buf_slice(&w->ack_prefix));
	if (w->is_deferred && r->api->conf && r->api->conf->jetstream.key.text)
		json_put_bool(&fields, "thebes_store_encrypted", true);
	snapshot_advise_begin(w, buf_slice(&state));
	buf_deinit(&state);
	api_answer(r, &fields);
}

static void snapshot_on_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	if (q->result != OK) {
		api_refuse_err(r, q->result);
		return;
	}
	struct station *s = api_station(r);
	struct snapshot_options o = { 0 };
	const struct js_param params[] = { { "deliver_subject", JS_TEXT, &o.deliver },
		{ "no_consumers", JS_BOOL, &o.no_consumers }, { "chunk_size", JS_OFFSET, &o.chunk_bytes },
		{ "window_size", JS_OFFSET, &o.window_bytes }, { "thebes_saved_through", JS_U64, &o.saved_through },
		{ "thebes_deferred", JS_BOOL, &o.is_deferred }, { "thebes_hold", JS_BOOL, &o.is_hold } };
	json_t *root;
	if (!s || !api_body(r, params, COUNT_OF(params), &root)) return;
	if (o.is_hold)
		api_hold_begin(r, s);
	else if (may_deliver_to(o.deliver))
		snapshot_begin(r, s, &o);
	else
		api_refuse(r, JS_SNAPSHOT_DELIVER_SUBJECT, NULL);
	json_decref(root);
}

void api_stream_snapshot(struct api_request *r)
{
	struct station *s = api_station(r);
	if (!s) return;
	if (js_json_is_empty_request(buf_slice(&r->body))) {
		api_refuse(r, JS_BAD_REQUEST, NULL);
		return;
	}
	consumers_log_now(station_consumers(s)); /* the archive has only their applied state */
	api_after_sync(r, s, snapshot_on_synced);
}
