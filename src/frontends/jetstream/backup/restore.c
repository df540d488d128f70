/* SPDX-License-Identifier: Apache-2.0 */
/* STREAM.RESTORE creates a stream from a backup. The client sends the archive in chunks, and each chunk is acknowledged
 * when its content is proposed.
 *
 *   request ─> [create] ─> answer (deliver subject) ─> chunk ─> frames ─> items ─> records … last chunk (empty)
 *           ─> [sources] ─> [remove] removed messages ─> [consumers] ─> [skip] ─> [show] the stream ─> answer
 *
 * Until the last step the catalogue marks the stream as being restored. Clients do not see it, and a start deletes it
 * (api_delete_unfinished_restores), so a part of a stream never looks like the whole one. Any error deletes it, too. */
#include "thebes/advisory.h"
#include "thebes/archive.h"
#include "backup/restore.h"
#include "thebes/flow_restore.h"
#include "thebes/internal_streams.h"
#include "thebes/js_reply.h"
#include "thebes/mirror_backup.h"
#include "thebes/old_keys.h"
#include "thebes/quota.h"
#include "thebes/s2.h"
#include "thebes/station_acks.h"

#include <jansson.h>

enum { IDLE_MAX_S = 5, SLOWED_IDLE_MAX_S = 600, LEADER_MAX_S = 5, STEP_MS = 2 };
enum { STEP_ITEMS = 4096 };

/* ---- answers ---- */

struct chunk_ack { /* the answer that a chunk waits for */
	struct list link;
	enum msg_audience audience;
	char reply[];
};

static void restore_reply(struct restore *w, const struct chunk_ack *to, struct slice payload)
{
	struct msg m = {
		.subject = slice_of_str(to->reply), .payload = payload, .account = w->account, .audience = to->audience
	};
	if (!w->api->closing) (void)router_publish(&w->account->router, &m);
}

/* Answers all chunks that wait. `payload` is empty for an acknowledgement. */
static void restore_reply_all(struct restore *w, struct slice payload)
{
	struct list acks;
	list_init(&acks);
	list_splice_back(&acks, &w->acks);
	for (struct list *node; (node = list_pop_front(&acks)) != NULL;) {
		struct chunk_ack *ack = CONTAINER_OF(node, struct chunk_ack, link);
		restore_reply(w, ack, payload);
		mem_free(ack);
	}
}

static void restore_advise_begin(struct restore *w)
{
	struct advisory a;
	w->start_wall_ns = io_wall_ns(w->api->io);
	if (!advisory_begin(&a, w->api->io, w->account, "advisory.v1.restore_create",
		    "ADVISORY.STREAM.RESTORE_CREATE.%s", w->stream))
		return;
	advisory_text(&a, "stream", slice_of_str(w->stream));
	advisory_client(&a, buf_slice(&w->client));
	advisory_send(&a);
}

/* As in nats-server, a restore that has failed is complete too. `error` is NULL after a success. */
static void restore_advise_end(const struct restore *w, const char *error)
{
	struct advisory a;
	if (!w->start_wall_ns || w->api->closing ||
		!advisory_begin(&a, w->api->io, w->account, "advisory.v1.restore_complete",
			"ADVISORY.STREAM.RESTORE_COMPLETE.%s", w->stream))
		return;
	advisory_text(&a, "stream", slice_of_str(w->stream));
	json_put_time(&a.body, "start", w->start_wall_ns);
	json_put_time(&a.body, "end", io_wall_ns(w->api->io));
	advisory_number(&a, "bytes", w->received_bytes);
	advisory_client(&a, buf_slice(&w->client));
	if (error) advisory_text(&a, "error", slice_of_str(error));
	advisory_send(&a);
}

/* ---- the end ---- */

static void restore_free(struct restore *w)
{
	io_timer_stop(w->api->io, &w->step_timer);
	io_timer_stop(w->api->io, &w->idle_timer);
	if (sub_is_active(&w->chunks)) router_unsubscribe(&w->chunks);
	for (struct list *node; (node = list_pop_front(&w->acks)) != NULL;)
		mem_free(CONTAINER_OF(node, struct chunk_ack, link));
	for (struct list *node; (node = list_pop_front(&w->consumers)) != NULL;) {
		struct consumer_backup *b = CONTAINER_OF(node, struct consumer_backup, link);
		consumer_backup_deinit(b);
		mem_free(b);
	}
	list_remove(&w->link);
	stream_config_deinit(&w->config);
	removals_deinit(&w->removals);
	buf_deinit(&w->dead.waiting);
	buf_deinit(&w->client);
	buf_deinit(&w->last_reply);
	buf_deinit(&w->in);
	buf_deinit(&w->raw);
	buf_deinit(&w->header);
	buf_deinit(&w->owners.sender);
	buf_deinit(&w->owners.creator);
	json_decref(w->state);
	mem_free(w->stream);
	mem_free(w);
}

void api_restores_free(struct api *a)
{
	struct list *restores = &jetstream_work_of_api(a)->restores;
	while (!list_is_empty(restores)) restore_free(CONTAINER_OF(restores->next, struct restore, link));
}

/* The next start deletes the stream if this process ends before. */
void api_restores_end(struct api *a, const struct account *account)
{
	LIST_EACH_SAFE (node, &jetstream_work_of_api(a)->restores) {
		struct restore *w = CONTAINER_OF(node, struct restore, link);
		if (w->account != account) continue;
		w->has_lost_account = true;
		if (w->stage == RESTORE_DELETES && !w->in_progress && !w->request)
			restore_free(w);
		else
			restore_fail(w, JS_UNAVAILABLE, NULL);
	}
}

static void restore_answer_error(struct restore *w)
{
	struct buf b = { 0 };
	if (w->request) {
		w->request->error = w->error;
		api_fail(w->request);
		w->request = NULL;
		return;
	}
	json_begin(&b);
	json_put_str(&b, "type", "io.nats.jetstream.api.v1.stream_create_response");
	json_begin_object(&b, "error");
	json_put_u64(&b, "code", js_error_http(w->error.id));
	json_put_u64(&b, "err_code", js_error_code(w->error.id));
	json_put_str(&b, "description", w->error.text);
	buf_append_str(&b, "}}");
	restore_reply_all(w, buf_slice(&b));
	buf_deinit(&b);
}

static void restore_deleted(struct catalogue_req *r)
{
	struct restore *w = CONTAINER_OF(r, struct restore, catalogue_req);
	if (r->result == ERR_FULL && !w->api->closing) { /* the name would stay taken until the next start */
		w->in_progress = false;
		io_timer_start(w->api->io, &w->step_timer, MILLIS(STEP_MS));
		return;
	}
	if (r->result == ERR_NO_SPACE && !w->api->closing && !w->has_lost_account) { /* that may take long */
		restore_answer_error(w);
		w->in_progress = false;
		io_timer_start(w->api->io, &w->step_timer, SECONDS(1));
		return;
	}
	if (r->result != OK && r->result != ERR_NOT_FOUND)
		diag_line(w->api->diag, DIAG_WARN,
			"the unfinished stream %s cannot be deleted (%s): the next start deletes it", w->stream,
			err_text(r->result));
	restore_answer_error(w);
	restore_free(w);
}

/* Deletes what is restored, and answers when it is gone. Waits for the request in progress. */
static void restore_delete(struct restore *w)
{
	w->stage = RESTORE_DELETES;
	if (w->in_progress) return;
	w->in_progress = true;
	w->catalogue_req = (struct catalogue_req) { .done = restore_deleted };
	catalogue_stream_delete(w->api->catalogue, w->account->name, slice_of_str(w->stream), &w->catalogue_req);
}

void restore_fail(struct restore *w, enum js_error_id id, const char *text)
{
	if (w->stage == RESTORE_DELETES) return;
	(void)(text ? js_error_set(&w->error, id, "%s", text) : js_error_set(&w->error, id, NULL));
	io_timer_stop(w->api->io, &w->step_timer);
	io_timer_stop(w->api->io, &w->idle_timer);
	if (sub_is_active(&w->chunks)) router_unsubscribe(&w->chunks);
	diag_line(w->api->diag, DIAG_WARN, "restore of stream %s failed, nothing of it remains: %s", w->stream,
		w->error.text);
	restore_advise_end(w, w->error.text);
	restore_delete(w);
}

static void restore_fail_err(struct restore *w, enum err e)
{
	restore_fail(w, JS_STREAM_RESTORE,
		e == ERR_NO_SPACE    ? "the disk is almost full"
		: e == ERR_INVALID   ? "the archive is damaged: a message has an invalid sequence or time"
		: e == ERR_TOO_LARGE ? "a message or a consumer is too large"
		: e == ERR_CORRUPT   ? "the archive is damaged"
				     : err_text(e));
}

/* Returns false if the restore has failed meanwhile: then nothing must follow the request that ended. */
static bool restore_continues(struct restore *w)
{
	w->in_progress = false;
	if (w->stage != RESTORE_DELETES) return true;
	restore_delete(w);
	return false;
}

static void restore_step_soon(struct restore *w, uint64_t delay_ns)
{
	io_timer_start(w->api->io, &w->step_timer, delay_ns);
}

static struct station *restore_station(const struct restore *w)
{
	struct station *s = stations_find_any(w->api->stations, w->account->name, slice_of_str(w->stream));
	return s && stream_is_leader(station_stream(s)) ? s : NULL;
}

/* ---- the archive ---- */

/* Decodes the next frame. ERR_AGAIN: it has not arrived completely. */
static enum err decode_more(struct restore *w)
{
	struct slice in = slice_from(buf_slice(&w->in), w->in_at);
	buf_consume(&w->raw, w->raw_at);
	w->raw_at = 0;
	enum err e = s2_next(&in, &w->raw);
	w->in_at = w->in.n - in.n;
	if (e == ERR_EOF) {
		buf_clear(&w->in);
		w->in_at = 0;
	}
	return e == ERR_EOF ? ERR_AGAIN : e;
}

static void restore_input_used(struct restore *w);

/* Proposes records for the next part of the input. */
static void restore_take_input(struct restore *w, struct station *s)
{
	enum err e = restore_check_tier_backlog(w, station_stream(s));
	w->step_bytes = 0;
	for (int i = 0; e == OK && i < STEP_ITEMS && !w->in_progress && !w->has_end; i++) {
		struct archive_item item;
		struct slice raw = slice_from(buf_slice(&w->raw), w->raw_at);
		const bool was_new = w->archive.format == ARCHIVE_IS_NEW;
		e = archive_next(&w->archive, &raw, &item);
		/* The magic is read only once, even if the first item is incomplete or has to be taken again. */
		if (was_new && w->archive.format == ARCHIVE_HAS_ENTRIES) w->raw_at += strlen("NATSARC1");
		if (e == ERR_AGAIN) {
			e = decode_more(w);
			if (e == ERR_AGAIN) break;
			w->step_bytes += w->raw.n / 4; /* decoding takes time */
			if (w->step_bytes >= RESTORE_STEP_BYTES) break;
			continue;
		}
		if (e == OK) e = restore_take_item(w, s, &item);
		if (e == OK) w->raw_at = w->raw.n - raw.n;
	}
	station_mark_dirty(s);
	if (w->stage == RESTORE_DELETES) return;
	if (w->has_end || e == ERR_AGAIN)
		restore_input_used(w);
	else if (e != OK && e != ERR_FULL)
		restore_fail_err(w, e);
	else if (!w->in_progress)
		restore_step_soon(w, e == ERR_FULL ? MILLIS(STEP_MS) : 0);
}

static void restore_records_applied(struct stream_req *r)
{
	struct restore *w = CONTAINER_OF(r, struct restore, stream_req);
	if (!restore_continues(w)) return;
	if (r->result != OK)
		restore_fail_err(w, r->result);
	else
		restore_step_soon(w, 0);
}

/* ---- after the messages ---- */

static void restore_next_stage(struct restore *w)
{
	w->stage++;
	restore_step_soon(w, 0);
}

/* The client has waited for this, so its pause begins only now, however long this turn has taken. */
static void restore_acknowledge_chunks(struct restore *w)
{
	struct io *io = w->api->io;
	if (list_is_empty(&w->acks)) return;
	const uint64_t spent_ns = io_now_precise_ns(io) - io_now_ns(io);
	io_timer_start(io, &w->idle_timer, spent_ns + SECONDS(IDLE_MAX_S));
	restore_reply_all(w, SLICE_NULL);
}

/* Everything that has arrived is used. */
static void restore_input_used(struct restore *w)
{
	if (w->has_end && w->has_whole_input) {
		io_timer_stop(w->api->io, &w->idle_timer);
		restore_next_stage(w);
	} else if (w->has_whole_input) {
		restore_fail(w, JS_STREAM_RESTORE, "the archive is cut off");
	} else {
		if (w->has_end) w->in.n = w->in_at = 0; /* bytes behind the end */
		restore_acknowledge_chunks(w);
	}
}

static void restore_stage_done(struct stream_req *r)
{
	struct restore *w = CONTAINER_OF(r, struct restore, stream_req);
	if (!restore_continues(w)) return;
	if (r->result != OK)
		restore_fail_err(w, r->result);
	else
		restore_next_stage(w);
}

/* A backup of version 0.2 lacks the id that its old keys have, so its messages get new keys. Any guess could be the id of
 * another stream that the flow has read, and the target would drop the messages as repeats. */
static enum err restore_old_keys(struct restore *w, struct station *s)
{
	struct old_keys keys;
	enum err e = old_keys_parse(&keys, w->state);
	if (e == ERR_CORRUPT) return e;
	w->changes_keys = e == ERR_NOT_FOUND && w->has_sink && w->last_seq > 0;
	return old_keys_restore(w->api->upgrade->log, w->api->catalogue, s, &keys);
}

static void restore_sources(struct restore *w, struct station *s)
{
	struct epochs epochs;
	enum err e = epochs_get(w->state, EPOCHS_STATE_KEY, &epochs) ? OK : ERR_CORRUPT;
	if (e == OK) e = stream_restore_epochs(station_stream(s), &epochs, u64_max(w->last_seq, w->end_seq));
	if (e == OK) e = stream_restore_skips(station_stream(s), w->state);
	if (e == OK) e = mirror_backup_restore(w->api->stations, s, w->state, w->created_ns);
	if (e == OK) e = restore_old_keys(w, s);
	restore_set_source_owners(w);
	restore_set_stream_creator(w);
	w->config.is_early_by_default = json_is_true(json_object_get(w->state, EARLY_DEFAULT_KEY)) &&
					stations_may_mark_early(w->api->stations, &w->config);
	if (e == ERR_FULL) {
		restore_step_soon(w, MILLIS(STEP_MS));
	} else if (e != OK) {
		restore_fail_err(w, e == ERR_AGAIN ? ERR_NO_SPACE : e);
	} else {
		/* In the same turn: the request shares the outcome of the last batch. */
		w->in_progress = true;
		w->stream_req = (struct stream_req) { .done = restore_stage_done };
		stream_sync(station_stream(s), &w->stream_req);
	}
}

/* Assigns the sequences behind the last message, and waits until everything is applied. */
static void restore_finish_messages(struct restore *w, struct station *s)
{
	struct stream *stream = station_stream(s);
	enum err e = OK;
	if (w->end_seq > w->last_seq) e = stream_restore_skip(stream, &w->last_seq, w->end_seq, NULL);
	if (e == ERR_FULL) {
		restore_step_soon(w, MILLIS(STEP_MS));
		return;
	}
	if (e == OK && stream_inflight_last_seq(stream) != w->last_seq) e = ERR_CLOSED;
	if (e != OK) {
		restore_fail_err(w, e);
		return;
	}
	w->in_progress = true;
	w->stream_req = (struct stream_req) { .done = restore_stage_done };
	stream_sync(stream, &w->stream_req);
}

static void restore_remove(struct restore *w, struct station *s)
{
	size_t count;
	const struct stream_removed *ranges = removals_finish(&w->removals, &count);
	if (!restore_has_dead_letters_applied(w, station_stream(s))) {
		restore_fail_err(w, ERR_CORRUPT);
		return;
	}
	if (count == 0) {
		restore_next_stage(w);
		return;
	}
	w->in_progress = true;
	w->stream_req = (struct stream_req) { .done = restore_stage_done };
	stream_restore_remove(station_stream(s), ranges, count, &w->stream_req);
}

static void restore_consumer(struct restore *w, struct station *s)
{
	struct list *node = list_pop_front(&w->consumers);
	if (!node) {
		restore_next_stage(w);
		return;
	}
	struct consumer_backup *b = CONTAINER_OF(node, struct consumer_backup, link);
	w->stream_req = (struct stream_req) { .done = restore_records_applied };
	if (b->config) restore_set_consumer_owner(w, b);
	const bool is_valid = b->config && (b->id || !b->has_parts);
	enum err e = is_valid ? consumers_restore_backup(station_consumers(s), b, &w->stream_req) : ERR_CORRUPT;
	consumer_backup_deinit(b);
	mem_free(b);
	w->in_progress = e == OK;
	if (e != OK) restore_fail_err(w, e);
}

static void restore_skip(struct restore *w, struct station *s)
{
	const bool is_internal = stream_is_internal(slice_of_str(w->stream), slice_of_str(w->config.description));
	if (w->skip_count == 0 || is_internal || !stream_config_can_skip(&w->config)) {
		restore_next_stage(w);
		return;
	}
	const int64_t last_ns = json_get_time_ns(w->state, "last_ts");
	w->in_progress = true;
	w->stream_req = (struct stream_req) { .done = restore_stage_done };
	enum err e = stream_restore_skip_ahead(
		station_stream(s), w->skip_count, last_ns > 0 ? last_ns : w->created_ns, &w->stream_req);
	if (e == OK) return;
	w->in_progress = false;
	restore_fail_err(w, e);
}

static void restore_shown(struct catalogue_req *r)
{
	struct restore *w = CONTAINER_OF(r, struct restore, catalogue_req);
	if (!restore_continues(w)) return;
	if (r->result == ERR_FULL) /* other restores have filled the journal for a moment */
		restore_step_soon(w, MILLIS(STEP_MS));
	else if (r->result != OK)
		restore_fail_err(w, r->result);
	else
		restore_next_stage(w);
}

/* The index is that of the change which follows, or lower. */
static void restore_note_index(struct restore *w)
{
	if (w->config.restored.backup) w->config.restored.index = catalogue_index(w->api->catalogue) + 1;
}

static void restore_show(struct restore *w)
{
	struct membership *cluster = w->api->membership;
	const struct place_request q = {
		.account = w->account->name, .config = &w->config, .placed = api_own_member(w->api)
	};
	struct js_error why;
	uint16_t members = cluster ? membership_place(cluster, &q, &why) : 0;
	if (cluster && !members) {
		restore_fail(w, why.id, NULL);
		return;
	}
	w->in_progress = true;
	w->catalogue_req = (struct catalogue_req) { .done = restore_shown, .members = members };
	restore_note_index(w);
	catalogue_stream_update(w->api->catalogue, w->account->name, &w->config, &w->catalogue_req);
}

static void restore_answer(struct stream_req *r)
{
	struct restore *w = CONTAINER_OF(r, struct restore, stream_req);
	struct station *s = stations_find(w->api->stations, w->account->name, slice_of_str(w->stream));
	struct buf b = { 0 };
	struct stream_state st;
	if (s) {
		stream_state(station_stream(s), &st);
		json_begin(&b);
		json_put_str(&b, "type", "io.nats.jetstream.api.v1.stream_create_response");
		api_stream_info_print(&b, s, w->api->stations);
		if (w->changes_keys) json_put_bool(&b, "thebes_keys_changed", true);
		json_end_object(&b);
		restore_reply_all(w, buf_slice(&b));
		buf_deinit(&b);
		diag_line(w->api->diag, DIAG_INFO, "stream %s is restored: %llu messages", w->stream,
			(unsigned long long)st.msgs);
	}
	restore_advise_end(w, s ? NULL : "the stream was deleted");
	restore_free(w);
}

/* The stream exists. Waits until its own configuration, with its limits, is applied. */
static void restore_wait_for_limits(struct restore *w, struct station *s)
{
	if (!stream_config_is_applied(station_stream(s))) {
		restore_step_soon(w, MILLIS(STEP_MS));
		return;
	}
	w->in_progress = true;
	w->stream_req = (struct stream_req) { .done = restore_answer };
	stream_sync(station_stream(s), &w->stream_req);
	station_mark_dirty(s);
}

/* ---- chunks ---- */

static void restore_await_chunk(struct restore *w, struct slice reply)
{
	buf_clear(&w->last_reply);
	buf_append_slice(&w->last_reply, reply);
	w->last_chunk_ns = io_now_ns(w->api->io);
	io_timer_start(w->api->io, &w->idle_timer, SECONDS(IDLE_MAX_S));
}

static bool restore_chunk(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct restore *w = CONTAINER_OF(sink, struct restore, sink);
	(void)sub;
	if (!m->from || m->audience != MSG_FOR_ALL || w->stage != RESTORE_RECEIVES || w->has_whole_input) return true;
	if (m->reply.n == 0) {
		restore_fail(w, JS_STREAM_RESTORE, "a chunk has no reply subject");
		return true;
	}
	struct chunk_ack *ack = mem_zalloc(sizeof *ack + m->reply.n + 1);
	memcpy(ack->reply, m->reply.p, m->reply.n);
	ack->audience = sink_audience(m->from, m->reply);
	list_push_back(&w->acks, &ack->link);
	restore_await_chunk(w, m->reply);
	w->has_whole_input = m->payload.n == 0;
	if (w->has_whole_input) io_timer_stop(w->api->io, &w->idle_timer);
	buf_consume(&w->in, w->in_at);
	w->in_at = 0;
	buf_append_slice(&w->in, m->payload);
	w->received_bytes += m->payload.n;
	if (w->in.n > RESTORE_INPUT_BYTES_MAX) {
		restore_fail(
			w, JS_STREAM_RESTORE, "too many chunks were sent without waiting for their acknowledgement");
	} else if (!w->in_progress && !io_timer_is_armed(&w->step_timer)) {
		restore_step_soon(w, 0);
	}
	return true;
}

static const struct sink_ops chunk_ops = { .deliver = restore_chunk };

/* The client may be connected to another node, so its pause is not visible here. */
static bool restore_may_be_slowed(const struct restore *w)
{
	const struct quotas *all = w->account->auth->quotas;
	return all && quotas_find(all, w->account->name, SLICE_NULL) && w->last_reply.n &&
	       io_now_ns(w->api->io) - w->last_chunk_ns < SECONDS(SLOWED_IDLE_MAX_S) &&
	       router_has_interest(&w->account->router, buf_slice(&w->last_reply), SLICE_NULL);
}

static void restore_idle(struct io_timer *t)
{
	struct restore *w = CONTAINER_OF(t, struct restore, idle_timer);
	if (!list_is_empty(&w->acks) || restore_may_be_slowed(w)) /* the client waits for the server */
		io_timer_start(w->api->io, t, SECONDS(IDLE_MAX_S));
	else
		restore_fail(w, JS_STREAM_RESTORE, "no chunk arrived for 5 seconds");
}

/* ---- the request ---- */

/* The stream has a leader: the client can begin. */
static void restore_begin(struct restore *w)
{
	struct buf subject = { 0 }, fields = { 0 };
	buf_printf(
		&subject, "$JS.SNAPSHOT.RESTORE.%s.%016llX", w->stream, (unsigned long long)io_random_u64(w->api->io));
	w->sink = (struct sink) { &chunk_ops };
	w->chunks.sink = &w->sink;
	enum err e = router_subscribe(&w->account->router, &w->chunks, buf_slice(&subject), SLICE_NULL);
	ASSERT(e == OK); /* a stream name is a valid token */
	json_put_text(&fields, "deliver_subject", buf_slice(&subject));
	if (w->skip_count) json_put_bool(&fields, "thebes_skips", true);
	buf_deinit(&subject);
	w->stage = RESTORE_RECEIVES;
	w->stream_req = (struct stream_req) { .done = restore_records_applied };
	restore_await_chunk(w, slice_of_str(w->request->reply));
	diag_line(w->api->diag, DIAG_INFO, "restore of stream %s begins", w->stream);
	restore_advise_begin(w);
	struct api_request *r = w->request;
	w->request = NULL;
	api_answer(r, &fields);
}

static void restore_marked(struct stream_req *r)
{
	struct restore *w = CONTAINER_OF(r, struct restore, stream_req);
	if (!restore_continues(w)) return;
	w->is_marked = r->result == OK;
	if (r->result == OK || r->result == ERR_FULL)
		restore_step_soon(w, w->is_marked ? 0 : MILLIS(STEP_MS));
	else
		restore_fail_err(w, r->result);
}

/* Logs the restoring configuration in the stream, as it does in a cluster before it leads. Otherwise a start would take
 * it from the row, and a stream could go into service with no record of its own that the restore has ended. */
static void restore_mark(struct restore *w, struct stream *stream)
{
	w->in_progress = true;
	w->stream_req = (struct stream_req) { .done = restore_marked };
	enum err e = stream_propose_config(stream, stream_catalogue_config(stream), &w->stream_req);
	if (e == OK) return;
	w->in_progress = false;
	restore_fail_err(w, e);
}

static void restore_step(struct io_timer *t)
{
	struct restore *w = CONTAINER_OF(t, struct restore, step_timer);
	struct station *s = restore_station(w);
	if (w->stage == RESTORE_DELETES) {
		restore_delete(w);
		return;
	}
	if (!s && w->stage == RESTORE_CREATES && io_now_ns(w->api->io) < w->leader_until_ns) {
		restore_step_soon(w, MILLIS(STEP_MS));
		return;
	}
	if (!s) {
		restore_fail(w, JS_UNAVAILABLE, NULL);
		return;
	}
	switch (w->stage) {
	case RESTORE_CREATES:
		if (w->is_marked || w->api->membership)
			restore_begin(w);
		else
			restore_mark(w, station_stream(s));
		break;
	case RESTORE_RECEIVES:
		w->stream_req = (struct stream_req) { .done = restore_records_applied };
		restore_take_input(w, s);
		break;
	case RESTORE_ADDS_SOURCES: restore_sources(w, s); break;
	case RESTORE_SYNCS: restore_finish_messages(w, s); break;
	case RESTORE_REMOVES: restore_remove(w, s); break;
	case RESTORE_ADDS_CONSUMERS: restore_consumer(w, s); break;
	case RESTORE_SKIPS: restore_skip(w, s); break;
	case RESTORE_SHOWS: restore_show(w); break;
	case RESTORE_ANSWERS: restore_wait_for_limits(w, s); break;
	case RESTORE_DELETES: break;
	}
	station_mark_dirty(s);
}

static void restore_created(struct catalogue_req *r)
{
	struct restore *w = CONTAINER_OF(r, struct restore, catalogue_req);
	w->request->in_catalogue = false;
	if (r->result == OK) {
		w->leader_until_ns = io_now_ns(w->api->io) + SECONDS(LEADER_MAX_S);
		if (restore_continues(w)) restore_step_soon(w, 0);
		return;
	}
	struct api_request *request = w->request;
	if (r->result == ERR_EXISTS)
		api_refuse(request, JS_STREAM_NAME_EXISTS_RESTORE, NULL);
	else
		api_refuse_err(request, r->result);
	restore_free(w); /* nothing was created */
}

static void config_describe_inbox(const struct api_request *r, json_t *config)
{
	struct buf description = { 0 };
	flow_restored_inbox_describe(&description, r->api->catalogue, r->account->name, slice_of_str(r->stream),
		slice_of_str(json_string_value(json_object_get(config, "description"))));
	if (description.n) (void)json_object_set_new(config, "description", json_string(buf_str(&description)));
	buf_deinit(&description);
}

struct restore_options {
	uint64_t bytes;
	uint64_t last_seq; /* the stream's last sequence is at least this */
	int64_t created_ns, skip_count;
	uint64_t backup;
	enum restore_flows flows;
};

/* Returns 0 for a restore that no flow has to wait for. */
static uint64_t restore_backup_id(const struct api *a, const struct restore_options *o)
{
	if (o->flows == RESTORE_FLOWS_NONE || log_format_level_refusal(a->upgrade->log, FLOW_RESTORE_FORMAT_LEVEL))
		return 0;
	if (o->backup) return o->backup;
	/* Until level 11, `thebes restore` does not name its backup. That of a single stream fits no other. */
	return o->flows == RESTORE_FLOWS_ALL ? 1 : io_random_u64(a->io) >> 11 | 2;
}

/* Replaces the body of the request by the configuration in it. */
static bool take_config(struct api_request *r, struct restore_options *o)
{
	json_t *root, *config;
	if (js_json_is_empty_request(buf_slice(&r->body))) {
		api_refuse(r, JS_BAD_REQUEST, NULL);
		return false;
	}
	const struct js_param options[] = { { "thebes_last_seq", JS_U64, &o->last_seq },
		{ "thebes_created", JS_TIME, &o->created_ns }, { FLOW_BACKUP_KEY, JS_U64, &o->backup } };
	if (!api_body(r, options, COUNT_OF(options), &root)) return false;
	const struct js_param params[] = { { "bytes", JS_U64, &o->bytes }, { "last_seq", JS_U64, &(uint64_t) { 0 } } };
	config = js_json_get(root, "config");
	const json_t *resumes_flows = json_object_get(root, "thebes_resume_flows");
	if (resumes_flows) o->flows = json_is_true(resumes_flows) ? RESTORE_FLOWS_ALL : RESTORE_FLOWS_NONE;
	if (o->flows != RESTORE_FLOWS_NONE) config_describe_inbox(r, config);
	bool good = js_json_params(js_json_get(root, "state"), params, COUNT_OF(params), &r->error) &&
		    api_skip_count(r, js_json_get(root, "thebes_skip_sequences"), &o->skip_count);
	char *text = json_is_object(config) ? json_dumps(config, JSON_COMPACT) : NULL;
	json_decref(root);
	if (!good) {
		api_fail(r);
	} else if (!text) {
		api_refuse(r, JS_STREAM_NAME_MISMATCH, NULL);
	} else {
		buf_clear(&r->body);
		buf_append_str(&r->body, text);
	}
	free(text);
	return good && text;
}

bool api_may_restore(const struct api_account *a, struct slice body, struct sink *from)
{
	struct js_error e;
	json_t *root = js_json_load(body, &e), *config = js_json_get(root, "config");
	char *text = config ? json_dumps(config, JSON_COMPACT) : NULL;
	bool may = text && api_may_republish(a, slice_of_str(text), from);
	free(text);
	json_decref(root);
	return may;
}

void api_stream_restore(struct api_request *r)
{
	struct restore_options o = { 0 };
	if (!take_config(r, &o) || !api_check_new_stream(r)) return;
	if (stream_config_is_tiered(&r->config)) o.bytes = 0; /* what stays on the disks is checked as it arrives */
	if (!stations_can_store(r->api->stations, r->account, &r->config, o.bytes, &r->error)) {
		api_fail(r);
		return;
	}
	if (!api_place(r)) return;
	api_choose_stream_creator(r);
	struct restore *w = NEW(struct restore);
	*w = (struct restore) { .api = r->api,
		.account = r->account,
		.request = r,
		.stream = mem_strdup(r->stream),
		.flows = o.flows,
		.created_ns = o.created_ns,
		.skip_count = o.skip_count,
		.end_seq = o.last_seq,
		.in_progress = true,
		.step_timer = { .fire = restore_step },
		.idle_timer = { .fire = restore_idle },
		/* It is filled on this node, and gets its other replicas when it is complete. */
		.catalogue_req = { .done = restore_created, .members = api_own_member(r->api) } };
	w->archive.stream = w->stream;
	w->archive.entry_bytes_max = log_entry_bytes_max(r->api->stations->groups->log);
	w->check = (struct archive_check) { .archive = &w->archive, .config = &w->config };
	restore_owners_init(&w->owners, r);
	buf_append_slice(&w->client, buf_slice(&r->client));
	list_init(&w->acks);
	list_init(&w->consumers);
	list_push_back(&jetstream_work_of_api(r->api)->restores, &w->link);
	stream_config_copy(&w->config, &r->config);
	w->config.restored.backup = restore_backup_id(r->api, &o);
	restore_note_index(w);
	struct stream_config config;
	stream_config_for_restore(&config, &w->config);
	if (diag_fault(r->api->diag, FAULT_bug_restore_served_early)) config.is_restoring = false;
	r->in_catalogue = true;
	catalogue_stream_create(r->api->catalogue, r->account->name, &config, &w->catalogue_req);
	stream_config_deinit(&config);
}
