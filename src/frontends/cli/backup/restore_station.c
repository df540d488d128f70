/* SPDX-License-Identifier: Apache-2.0 */
/* Sends the archives of a station's partitions (STREAM.RESTORE). The server hides a stream until its last, empty chunk, and
 * deletes it when no chunk arrives for five seconds. So the last chunks of all partitions are held back and sent together;
 * padding keeps the others alive meanwhile. On a slow link, neither a chunk nor the chunks in front of the padding
 * may take that long, so the window follows the time in which chunks are answered.
 *
 *   for each partition: request ─> chunks … ─> all answer to padding ─> last chunks ─> all are shown */
#include "backup.h"

#include "restore_flows.h"
#include "thebes/base/command_words.h"
#include "thebes/flow_restore.h"
#include "thebes/mqtt_store_name.h"
#include "thebes/s2.h"

#define RESTORE_KEEP_ALIVE_NS SECONDS(1)
#define ANSWER_NS SECONDS(600)
#define NAME_WAIT_NS SECONDS(30) /* until the rest of an interrupted restore is deleted */
#define PADDING SLICE("\xfe\x01\0\0\0")
#define FIRST_FRAME SLICE("\xff\x06\0\0S2sTwO")
#define SHORT_QUEUE_NS MILLIS(600) /* doubles the window; twice as long halves it */
enum { CHUNK_BYTES_MIN = 1024, CHUNK_BYTES_MAX = 256 * 1024, FRAME_HEAD_BYTES = 8, CHUNKS_IN_FLIGHT_MAX = 16 };

struct restored_partition {
	json_t *stream;     /* borrowed: its part of the manifest */
	struct buf subject; /* for its chunks; empty: it is not being restored */
	bool is_present, is_shown;
};

struct sending {
	struct transfer *transfer;             /* borrowed */
	json_t *streams;                       /* borrowed: those of the partitions */
	struct restored_partition *partitions; /* owned */
	size_t count;
	struct buf replies; /* the prefix of their subjects, which end with the partition's index and `c` or `k` */
	size_t awaited;     /* answers to chunks; padding that keeps a partition alive is not counted */
	uint64_t kept_alive_ns;
	size_t chunk_bytes; /* the window is CHUNKS_IN_FLIGHT_MAX of them */
	size_t timed_left;  /* answers up to that of the chunk that is timed; 0: none is */
	uint64_t timed_ns, fastest_ns;
	unsigned untimed_count;  /* chunks since the last answer that was timed */
	int64_t first_expiry_ns; /* of the data that is sent, by the server's clock */
	bool has_failed, has_reason;
	bool has_counted_loss;
	struct buf loss; /* removal_loss_print */
	struct buf raw, frame;
};

/* ---- chunks and their answers ---- */

static void sending_publish(struct sending *s, size_t index, struct slice chunk, bool is_awaited)
{
	char reply[INBOX_SUBJECT_BYTES];
	(void)snprintf(reply, sizeof reply, "%s%zu%c", buf_str(&s->replies), index, is_awaited ? 'c' : 'k');
	nats_conn_publish(
		s->transfer->conn, buf_slice(&s->partitions[index].subject), slice_of_str(reply), SLICE_NULL, chunk);
	s->awaited += is_awaited;
}

static void sending_keep_alive(struct sending *s)
{
	if (s->has_failed || clock_ns() - s->kept_alive_ns < RESTORE_KEEP_ALIVE_NS / 2) return;
	s->kept_alive_ns = clock_ns();
	for (size_t i = 0; i < s->count; i++)
		if (s->partitions[i].subject.n && !s->partitions[i].is_shown) sending_publish(s, i, PADDING, false);
	(void)nats_conn_write(s->transfer->conn); /* the next wait reports a failure */
}

static void sending_count_answer(struct sending *s)
{
	s->awaited--;
	if (s->timed_left == 0 || --s->timed_left > 0) return;
	const uint64_t took_ns = clock_ns() - s->timed_ns;
	if (!s->fastest_ns || took_ns < s->fastest_ns) s->fastest_ns = took_ns;
	const uint64_t queued_ns = took_ns - s->fastest_ns; /* a smaller window would not speed up a slow disk */
	if (queued_ns < SHORT_QUEUE_NS) s->chunk_bytes = size_min(2 * s->chunk_bytes, CHUNK_BYTES_MAX);
	if (queued_ns > 2 * SHORT_QUEUE_NS) s->chunk_bytes = size_max(s->chunk_bytes / 2, CHUNK_BYTES_MIN);
}

static void sending_take_answer(struct sending *s, const struct wire_op *op)
{
	struct slice rest = slice_from(op->subject, s->replies.n);
	uint64_t index;
	if (!slice_has_prefix(op->subject, buf_slice(&s->replies)) || rest.n < 2 ||
		slice_to_u64(slice_first(rest, rest.n - 1), &index) != OK || index >= s->count)
		return;
	struct restored_partition *p = &s->partitions[index];
	json_t *answer = op->payload.n ? js_json_load_reply(op->payload) : NULL;
	if (rest.p[rest.n - 1] == 'c' && s->awaited) sending_count_answer(s);
	if (json_get_field(answer, "error") && !s->has_reason) {
		api_failure_of(&s->transfer->failure, json_get_field(answer, "error"));
		s->has_failed = s->has_reason = true;
	} else if (op->header.n && header_status(op->header, NULL) == 503 && !p->is_shown && !s->has_failed) {
		s->has_failed = !transfer_fail(s->transfer, "the server has given up; its log has the reason");
	}
	if (!p->is_shown && json_get_flag(answer, "thebes_keys_changed"))
		cli_warn(s->transfer->options,
			"the messages of stream %s get new keys against repeats, because a server of version 0.2 has "
			"saved them: a connector may store again those that a flow wrote after the backup",
			json_get_text(p->stream, "name"));
	p->is_shown |= json_get_field(answer, "config") != NULL;
	json_decref(answer);
}

/* The server closes a connection that does not answer its PINGs. */
static void sending_on_wait(void *arg)
{
	struct sending *s = arg;
	struct nats_conn *conn = s->transfer->conn;
	struct wire_op op;
	while (!conn->is_broken && nats_conn_next(conn, MILLIS(1), &op) == NATS_MSG) sending_take_answer(s, &op);
	sending_keep_alive(s);
}

/* Waits until at most so many answers are outstanding. After a failure the others get a second: one may have the reason. */
static bool sending_wait(struct sending *s, size_t awaited_max)
{
	struct transfer *t = s->transfer;
	uint64_t until_ns = clock_ns() + ANSWER_NS;
	while (s->awaited > (s->has_failed ? 0 : awaited_max)) {
		struct wire_op op;
		sending_keep_alive(s);
		enum nats_next next = nats_conn_next(t->conn, RESTORE_KEEP_ALIVE_NS, &op);
		const size_t awaited_before = s->awaited;
		if (next == NATS_MSG) sending_take_answer(s, &op);
		if (s->awaited < awaited_before) until_ns = clock_ns() + ANSWER_NS;
		if (next == NATS_BROKEN) s->has_failed = !transfer_fail(t, "%s", t->conn->why);
		if (!s->has_failed && clock_ns() > until_ns)
			s->has_failed = !transfer_fail(t, "the server does not answer");
		if (s->has_failed && next != NATS_MSG) break;
	}
	return !s->has_failed;
}

static size_t sending_part_bytes(const struct sending *s)
{
	const size_t most = (size_t)u64_min(s->chunk_bytes, (uint64_t)s->transfer->conn->info.max_payload);
	return size_max(most, FRAME_HEAD_BYTES + 1) - FRAME_HEAD_BYTES;
}

/* Only the last chunk of a full window shows how long the window takes. */
static void sending_time_chunk(struct sending *s)
{
	if (s->timed_left || ++s->untimed_count <= CHUNKS_IN_FLIGHT_MAX) return;
	s->untimed_count = 0;
	s->timed_left = s->awaited;
	s->timed_ns = clock_ns();
}

/* Each chunk is one frame, so padding may come between any two. */
static bool sending_flush(struct sending *s, size_t index, bool is_last)
{
	struct slice rest = buf_slice(&s->raw);
	while ((rest.n >= sending_part_bytes(s) || (is_last && rest.n)) && sending_wait(s, CHUNKS_IN_FLIGHT_MAX)) {
		struct slice part = slice_first(rest, sending_part_bytes(s));
		buf_clear(&s->frame);
		s2_frame_append(&s->frame, part, false);
		sending_publish(s, index, buf_slice(&s->frame), true);
		sending_time_chunk(s);
		sending_keep_alive(s);
		rest = slice_from(rest, part.n);
	}
	if (rest.n < s->raw.n) buf_consume(&s->raw, s->raw.n - rest.n);
	return !s->has_failed;
}

static bool sending_send_archive(struct sending *s, size_t index)
{
	struct transfer *t = s->transfer;
	struct backup_walk walk;
	struct backup_entry entry = { 0 };
	struct renaming renaming;
	struct expiry_scan scan;
	enum err e = OK;
	expiry_scan_init(&scan, s->partitions[index].stream, transfer_server_now_ns(t));
	renaming_init(&renaming, s->partitions[index].stream);
	backup_walk_init(&walk, s->partitions[index].stream, data_load, &t->location);
	progress_begin(&t->progress, s->partitions[index].stream);
	const uint64_t timeout_ns = t->conn->timeout_ns;
	t->conn->timeout_ns = u64_max(timeout_ns, ANSWER_NS); /* a quota may hold a write back */
	sending_publish(s, index, FIRST_FRAME, true);
	buf_append_str(&s->raw, "NATSARC1");
	while (entry.item.kind != ARCHIVE_END && !s->has_failed && (e = backup_walk_next(&walk, &entry)) == OK) {
		if (renaming.is_on || !saved_group_append(t, s->partitions[index].stream, &entry, &s->raw))
			renaming_append(&renaming, &s->raw, &entry);
		expiry_scan_item(&scan, &entry.item);
		progress_add(&t->progress, entry.item.kind == ARCHIVE_MSG);
		(void)sending_flush(s, index, entry.item.kind == ARCHIVE_END);
	}
	if (e != OK) {
		walk_explain(&t->location, &walk, e);
		s->has_failed = s->has_reason = !transfer_fail(t, "%s", buf_str(&t->location.why));
	}
	if (scan.first_expiry_ns < s->first_expiry_ns) s->first_expiry_ns = scan.first_expiry_ns;
	backup_walk_deinit(&walk);
	renaming_deinit(&renaming);
	bool is_sent = sending_wait(s, 0);
	t->conn->timeout_ns = timeout_ns;
	progress_end(&t->progress);
	return is_sent;
}

/* ---- streams that exist ---- */

static bool stream_delete(struct transfer *t, const char *name)
{
	json_t *answer = transfer_request(t, NULL, "STREAM.DELETE.%s", name);
	bool is_deleted = answer != NULL;
	json_decref(answer);
	return is_deleted;
}

/* The server makes the inbox of a flow as soon as the flow exists. A flow waits if that is not restored with its other
 * streams, so an empty one is replaced too. */
static bool stream_is_new_inbox(json_t *info, json_t *saved)
{
	return slice_has_prefix(slice_of_str(json_get_text(saved, "name")), SLICE("flow~")) &&
	       json_get_number(info, "state.last_seq") == 0 &&
	       (json_get_number(saved, "state.last_seq") > 0 || json_get_flag(saved, NEW_FLOW_KEY));
}

/* Returns the end of the advice to remove the station. */
static const char *sending_removal_loss(struct sending *s)
{
	if (!s->has_counted_loss) removal_loss_print(&s->loss, s->transfer, s->streams);
	s->has_counted_loss = true;
	return buf_str(&s->loss);
}

static void stream_warn_of_removals(struct sending *s, json_t *info, json_t *saved)
{
	bool lacks_messages = json_get_number(saved, "state.messages") > 0 &&
			      json_get_number(info, "state.first_seq") > json_get_number(saved, "state.first_seq");
	if (lacks_messages ||
		json_get_number(info, "state.consumer_count") < json_get_number(saved, "state.consumer_count"))
		cli_warn(s->transfer->options,
			"stream %s stays as it is, although the backup has more %s: to get them back, remove it and "
			"run the command again%s",
			json_get_text(saved, "name"), lacks_messages ? "old messages" : "groups",
			sending_removal_loss(s));
}

static bool partition_is_of_mqtt(const struct restored_partition *p)
{
	return stream_name_is_of_mqtt(json_get_slice(p->stream, "name"));
}

/* Compaction removes old messages all the time, so these cause no warning. */
static bool partition_look_up_mqtt(struct transfer *t, struct restored_partition *p, json_t *info)
{
	const bool is_saved_one =
		json_field_is(info, "created", json_get_text(p->stream, "created")) &&
		json_get_number(info, "state.last_seq") >= json_get_number(p->stream, "state.last_seq");
	p->is_present =
		!option_flag(t->options, "replace-mqtt") && (is_saved_one || mqtt_store_is_copy_of(info, p->stream));
	return p->is_present || (mqtt_store_may_replace(t, info, p->stream) && stream_delete(t, MQTT_STORE_NAME));
}

/* Its node may only be down, and have later messages than the backup. So only the operator may delete it. */
static bool stream_fail_leaderless(struct transfer *t, const char *name)
{
	struct buf words = { 0 };
	words_append_name(&words, name);
	(void)transfer_fail(t,
		"the server has a stream %s without a leader, which stays as it is. It may hold messages that are "
		"newer than the backup, and removing it deletes them. Start its nodes; if it is lost for "
		"good, remove it first: `thebes station rm --exact %s`",
		name, buf_str(&words));
	buf_deinit(&words);
	return false;
}

/* Returns true if the lookup has failed because the stream exists, and has no leader. */
static bool stream_lacks_leader(struct transfer *t, const char *name)
{
	struct api_failure failure;
	if (t->failure.code != API_UNAVAILABLE) return false;
	json_decref(
		api_try(t->conn, t->options, json_pack("{s:b}", JS_NO_WAIT, true), &failure, "STREAM.INFO.%s", name));
	return failure.code == js_error_code(JS_STREAM_NO_LEADER);
}

static bool partition_look_up(struct sending *s, struct restored_partition *p)
{
	struct transfer *t = s->transfer;
	const char *name = json_get_text(p->stream, "name");
	json_t *info = transfer_request(t, NULL, "STREAM.INFO.%s", name);
	const bool is_copy = *option_text(t->options, "as");
	if (!info && stream_lacks_leader(t, name))
		return is_copy ? copy_fail_taken(t) : stream_fail_leaderless(t, name);
	if (!info) return t->failure.code == API_STREAM_NOT_FOUND;
	if (is_copy) {
		p->is_present = stream_is_copy_of(info, p->stream);
		json_decref(info);
		return p->is_present || copy_fail_taken(t);
	}
	if (partition_is_of_mqtt(p)) {
		const bool may_continue = partition_look_up_mqtt(t, p, info);
		json_decref(info);
		return may_continue;
	}

	bool is_new_inbox = stream_is_new_inbox(info, p->stream);
	p->is_present = !is_new_inbox && stream_continues_backup(t, info, p->stream);
	if (p->is_present) stream_warn_of_removals(s, info, p->stream);
	json_decref(info);
	if (is_new_inbox) return stream_delete(t, name);
	return p->is_present ||
	       transfer_fail(t,
		       "the server has a stream %s with other messages, which stays as it is: remove it first%s", name,
		       sending_removal_loss(s));
}

/* ---- the station ---- */

static bool sending_begin(struct sending *s, size_t index)
{
	struct transfer *t = s->transfer;
	struct restored_partition *p = &s->partitions[index];
	json_t *body = json_pack("{s:O,s:O,s:b,s:O*,s:O*}", "config", json_object_get(p->stream, "config"), "state",
		json_object_get(p->stream, "state"), "thebes_resume_flows", !*option_text(t->options, "as"),
		"thebes_created", json_object_get(p->stream, "created"), "thebes_last_seq",
		json_object_get(p->stream, "mirrored_seq"));
	json_field_set(body, FLOW_BACKUP_KEY, json_integer(manifest_id(t->manifest)));
	if (t->skip_count) json_field_set(body, "thebes_skip_sequences", json_integer(t->skip_count));
	json_t *answer = NULL;
	bool may_begin = true;
	for (uint64_t until_ns = clock_ns() + NAME_WAIT_NS; may_begin && !p->is_present;) {
		sending_keep_alive(s);
		answer = transfer_request(t, json_incref(body), "STREAM.RESTORE.%s", json_get_text(p->stream, "name"));
		if (answer) break;
		may_begin = transfer_has_failed_with(t, JS_STREAM_NAME_EXISTS_RESTORE) && clock_ns() < until_ns;
		if (may_begin) cluster_pause(t->conn);
		may_begin = may_begin && partition_look_up(s, p);
	}
	struct slice subject = slice_of_str(json_get_text(answer, "deliver_subject"));
	if (answer && !subject_is_literal(subject)) may_begin = transfer_fail(t, "the server's answer is invalid");
	if (answer && t->skip_count && !json_get_flag(answer, "thebes_skips"))
		may_begin = transfer_fail(t, "the server is too old to skip sequences: give --skip-sequences 0");
	if (may_begin) buf_append_slice(&p->subject, subject);
	json_decref(answer);
	json_decref(body);
	return may_begin;
}

static bool sending_send_to_all(struct sending *s, struct slice chunk)
{
	for (size_t i = s->count; i-- > 0;)
		if (s->partitions[i].subject.n) sending_publish(s, i, chunk, true);
	return sending_wait(s, 0);
}

/* Removes the partitions that were shown although another one has failed. */
static void sending_take_back(struct sending *s)
{
	const struct api_failure failure = s->transfer->failure;
	for (size_t i = 0; i < s->count; i++)
		if (s->partitions[i].is_shown)
			(void)stream_delete(s->transfer, json_get_text(s->partitions[i].stream, "name"));
	s->transfer->failure = failure;
}

/* A restore may take hours, in which data expires that its first check has not counted. */
static bool sending_check_expiry(struct sending *s)
{
	struct transfer *t = s->transfer;
	const bool is_confirmed =
		option_flag(t->options, "yes") || json_get_flag(s->partitions[0].stream, EXPIRY_CONFIRMED_KEY);
	return is_confirmed || s->first_expiry_ns > transfer_server_now_ns(t) ||
	       transfer_fail(t, "some of its data has expired during the restore: run the command again, with a "
				"longer --max-age to keep that data, or with -y to give it up");
}

static enum outcome sending_run(struct sending *s)
{
	struct transfer *t = s->transfer;
	size_t number = t->progress.stream_number;
	bool has_any = false;
	for (size_t i = 0; i < s->count; i++)
		if (!partition_look_up(s, &s->partitions[i])) return OUTCOME_FAILED;
	for (size_t i = 0; i < s->count; i++) {
		t->progress.stream_number = number + i + 1;
		if (!sending_begin(s, i)) return OUTCOME_FAILED;
		if (s->partitions[i].is_present) continue;
		if (!sending_send_archive(s, i)) return OUTCOME_FAILED;
		has_any = true;
	}
	if (!has_any) return OUTCOME_PRESENT;
	if (!sending_check_expiry(s)) return OUTCOME_FAILED;
	if (sending_send_to_all(s, PADDING) && sending_send_to_all(s, SLICE_NULL)) return OUTCOME_RESTORED;
	sending_take_back(s);
	return OUTCOME_FAILED;
}

enum outcome station_restore(struct transfer *t, json_t *streams)
{
	struct sending s = { .transfer = t,
		.streams = streams,
		.count = json_array_size(streams),
		.kept_alive_ns = clock_ns(),
		.first_expiry_ns = INT64_MAX,
		.chunk_bytes = CHUNK_BYTES_MIN };
	struct buf pattern = { 0 };
	size_t last_number = t->progress.stream_number + s.count;
	ASSERT(s.count > 0);
	s.partitions = mem_zalloc(s.count * sizeof *s.partitions);
	for (size_t i = 0; i < s.count; i++) s.partitions[i].stream = json_array_get(streams, i);
	if (partition_is_of_mqtt(&s.partitions[0])) mqtt_store_describe(s.partitions[0].stream);
	buf_printf(&s.replies, "%s.restore.%llu.", t->conn->inbox, (unsigned long long)++t->subject_count);
	buf_printf(&pattern, "%s*", buf_str(&s.replies));
	uint64_t sid = nats_conn_subscribe(t->conn, buf_slice(&pattern), SLICE_NULL);
	t->location.on_wait = sending_on_wait;
	t->location.wait_arg = &s;
	enum outcome outcome = sending_run(&s);
	t->location.on_wait = transfer_on_wait;
	t->location.wait_arg = t;
	t->progress.stream_number = last_number;
	nats_conn_unsubscribe(t->conn, sid);
	for (size_t i = 0; i < s.count; i++) buf_deinit(&s.partitions[i].subject);
	struct buf *owned[] = { &s.replies, &s.loss, &s.raw, &s.frame, &pattern };
	for (size_t i = 0; i < COUNT_OF(owned); i++) buf_deinit(owned[i]);
	mem_free(s.partitions);
	return outcome;
}
