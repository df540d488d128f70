/* SPDX-License-Identifier: Apache-2.0 */
/* Receives the archive of a stream (STREAM.SNAPSHOT), and divides it into files.
 *
 *   chunks ─> frames ─> entries ─┬─ a new message ─────> message files, and its sequence ─┐
 *                                ├─ messages that the backup before has: their sequences ─┼─> index files
 *                                └─ state, groups, dead letters ──────────────────────────┘ */
#include "backup.h"

#include "thebes/backup_control.h"
#include "thebes/s2.h"

#define FILE_BYTES (8 * MIB)
#define SILENCE_NS SECONDS(15)
#define STEP_NS SECONDS(1) /* the server needs signs of life while a chunk is on its way */

struct saving {
	struct transfer *transfer; /* borrowed */
	json_t *saved;             /* owned: the stream's part of the manifest */
	struct stream_job *job;    /* borrowed */
	struct buf frames, raw;    /* received, and not used yet */
	struct buf acks;           /* the subjects of those that are owed, each followed by a NUL */
	uint64_t arrivals, chunk_count;
	bool is_received, has_end, has_failed;
	struct archive archive;
	struct saved_check check;         /* for --quick, which does not read the entries again */
	struct buf index, messages;       /* the content of the next files */
	uint64_t file_first, file_last;   /* the sequences in `messages` */
	uint64_t range_first, range_last; /* the sequences that `index` still lacks; range_first 0: none */
	struct backup_cursor base;        /* the message files of the backup before */
	size_t base_at;                   /* the first of them that is neither taken over nor passed */
	uint64_t saved_through;
};

static bool saving_fail_location(struct saving *s)
{
	return transfer_fail(s->transfer, "%s", buf_str(&s->transfer->location.why));
}

static uint64_t file_seq(const json_t *file, const char *key)
{
	uint64_t seq = 0;
	return slice_to_u64(slice_of_str(json_string_value(json_object_get(file, key))), &seq) == OK ? seq : 0;
}

uint64_t stream_saved_through(json_t *saved)
{
	json_t *files = json_object_get(saved, "messages");
	return file_seq(json_array_get(files, json_array_size(files) - 1), "last");
}

/* ---- files ---- */

static bool saving_store(struct saving *s, struct buf *content, const char *list)
{
	if (content->n == 0) return true;
	json_t *file = data_store(&s->transfer->location, buf_slice(content));
	if (!file) return saving_fail_location(s);
	if (content == &s->messages) {
		json_field_set(file, "first", json_sprintf("%llu", (unsigned long long)s->file_first));
		json_field_set(file, "last", json_sprintf("%llu", (unsigned long long)s->file_last));
	}
	s->transfer->written_bytes += (uint64_t)json_get_number(file, "bytes");
	(void)json_array_append_new(json_object_get(s->saved, list), file);
	buf_clear(content);
	return true;
}

static void saving_end_range(struct saving *s)
{
	if (s->range_first) archive_kept_append(&s->index, s->range_first, s->range_last);
	s->range_first = 0;
}

/* Also takes over the earlier files that have these messages. */
static bool saving_add_range(struct saving *s, uint64_t first, uint64_t last)
{
	if (first <= s->range_last) return transfer_fail(s->transfer, "the server has sent sequences out of order");
	for (json_t *file; (file = json_array_get(s->base.files, s->base_at)) != NULL; s->base_at++) {
		if (file_seq(file, "first") > last) break;
		if (file_seq(file, "last") >= first)
			(void)json_array_append(json_object_get(s->saved, "messages"), file);
	}
	if (first != s->range_last + 1) saving_end_range(s);
	if (!s->range_first) s->range_first = first;
	s->range_last = last;
	progress_add(&s->transfer->progress, last - first + 1);
	return true;
}

/* After a recovery or a restore, the stream may have other messages under the saved sequences. */
static bool saving_compare(struct saving *s, uint64_t seq, struct slice bytes)
{
	struct backup_entry old;
	enum err e = backup_cursor_find(&s->base, seq, &old);
	if (e == OK && slice_eq(old.bytes, bytes)) return true;
	if (e == ERR_IO)
		(void)saving_fail_location(s);
	else
		(void)transfer_fail(s->transfer, "its message %llu is not the saved one", (unsigned long long)seq);
	s->transfer->failure.code = SAVE_BASE_UNUSABLE;
	return false;
}

static bool saving_take_entry(struct saving *s, const struct archive_item *item, struct slice bytes)
{
	uint64_t seq = item->msg.seq;
	if (!saved_check_item(&s->check, &s->transfer->location, item)) return saving_fail_location(s);
	if (item->kind == ARCHIVE_KEPT) return saving_add_range(s, item->first, item->last);
	if (item->kind == ARCHIVE_CONSUMER_PARTS) json_field_set(s->saved, BACKUP_PARTS_KEY, json_true());
	if (item->kind != ARCHIVE_MSG) {
		saving_end_range(s);
		buf_append_slice(&s->index, bytes);
		s->has_end = item->kind == ARCHIVE_END;
		return true;
	}
	if (!saving_add_range(s, seq, seq)) return false;
	if (seq <= s->saved_through) return saving_compare(s, seq, bytes);
	if (s->messages.n == 0) s->file_first = seq;
	s->file_last = seq;
	buf_append_slice(&s->messages, bytes);
	return s->messages.n < FILE_BYTES || saving_store(s, &s->messages, "messages");
}

/* Further chunks may arrive while a file is stored, so the frames are decoded first. */
static bool saving_use_input(struct saving *s)
{
	struct slice frames = buf_slice(&s->frames);
	enum err e = OK;
	while (e == OK) e = s2_next(&frames, &s->raw);
	buf_consume(&s->frames, s->frames.n - frames.n);
	struct slice raw = buf_slice(&s->raw);
	if (e != ERR_CORRUPT) e = OK;
	while (e == OK && !s->has_end) {
		struct archive_item item;
		struct slice before = s->archive.format == ARCHIVE_IS_NEW ? slice_from(raw, strlen("NATSARC1")) : raw;
		e = archive_next(&s->archive, &raw, &item);
		if (s->archive.format == ARCHIVE_IS_TAR) e = ERR_CORRUPT;
		if (e == OK && !saving_take_entry(s, &item, slice_first(before, before.n - raw.n))) return false;
		if (s->index.n >= FILE_BYTES && !saving_store(s, &s->index, "index")) return false;
	}
	buf_consume(&s->raw, s->raw.n - raw.n);
	if (e == ERR_TOO_LARGE)
		return transfer_fail(s->transfer, "a restore would refuse it: the state of a consumer is too large");
	return e == OK || e == ERR_AGAIN || transfer_fail(s->transfer, "the server's archive cannot be read");
}

/* ---- chunks ---- */

/* Another attempt may succeed. */
static void saving_interrupt(struct saving *s, const char *what, struct slice detail)
{
	s->has_failed = !transfer_fail(s->transfer, "%s%.*s", what, SLICE_FMT(detail));
	s->transfer->failure.code = API_UNAVAILABLE;
}

/* A route or a leaf connection may drop a chunk. The last token of its reply subject is its number. */
static void saving_take_chunk(struct saving *s, const struct wire_op *op)
{
	char end[24];
	int n = snprintf(end, sizeof end, ".%llu", (unsigned long long)++s->chunk_count);
	if (op->reply.n < (size_t)n || !slice_eq_str(slice_from(op->reply, op->reply.n - (size_t)n), end)) {
		saving_interrupt(s, "a part of its data was lost on the way", SLICE(""));
		return;
	}
	buf_append_slice(&s->frames, op->payload);
	buf_printf(&s->acks, "%.*s%c", SLICE_FMT(op->reply), '\0');
}

/* Returns true if a message has arrived. */
static bool saving_receive(struct saving *s, uint64_t timeout_ns)
{
	struct transfer *t = s->transfer;
	struct wire_op op;
	struct slice description = SLICE_NULL;
	enum nats_next next = nats_conn_next(t->conn, timeout_ns, &op);
	if (next == NATS_BROKEN) s->has_failed = !transfer_fail(t, "%s", t->conn->why);
	if (next != NATS_MSG || !slice_eq_str(op.subject, s->job->deliver)) return next == NATS_MSG;
	unsigned status = op.header.n ? header_status(op.header, &description) : 0;
	s->arrivals++;
	s->is_received |= status == 204;
	if (status == 0)
		saving_take_chunk(s, &op);
	else if (status != 204)
		saving_interrupt(s, "the server has ended the transfer: ", description);
	else if (slice_to_u64(header_get(op.header, SLICE(BACKUP_ERASED_KEY)), &s->job->erased_count) != OK)
		s->job->erased_count = 0;
	return true;
}

static void saving_acknowledge_one(struct saving *s)
{
	struct slice subject = slice_of_str((const char *)s->acks.p);
	nats_conn_publish(s->transfer->conn, subject, SLICE_NULL, SLICE_NULL, SLICE_NULL);
	buf_consume(&s->acks, subject.n + 1);
}

/* The server closes a connection that does not read. */
static void saving_on_wait(void *arg)
{
	struct saving *s = arg;
	while (!s->has_failed && saving_receive(s, MILLIS(1))) continue;
	transfer_keep_alive(s->transfer);
	(void)nats_conn_write(s->transfer->conn); /* the next wait reports a failure */
}

/* Returns false if neither a message nor a failure has come in time. */
static bool saving_await(struct saving *s)
{
	struct transfer *t = s->transfer;
	const uint64_t since_ns = clock_ns();
	while (!saving_receive(s, STEP_NS) && !s->has_failed) {
		if (nats_conn_waited_ns(t->conn, since_ns) >= u64_max(t->options->timeout_ns, SILENCE_NS)) return false;
		transfer_keep_alive(t);
	}
	return true;
}

static bool saving_run(struct saving *s)
{
	struct transfer *t = s->transfer;
	while (!s->has_failed) {
		uint64_t arrivals = s->arrivals;
		if (!saving_use_input(s)) return false;
		while (s->acks.n) saving_acknowledge_one(s);
		transfer_keep_alive(t);
		if (s->has_failed || s->arrivals != arrivals) continue;
		if (s->is_received) break;
		if (!saving_await(s)) saving_interrupt(s, "its leader has stopped to send", SLICE(""));
	}
	if (!s->has_failed && !s->has_end) saving_interrupt(s, "the end of its data was lost on the way", SLICE(""));
	if (s->has_failed) return false;
	return saving_store(s, &s->messages, "messages") && saving_store(s, &s->index, "index");
}

bool stream_save(struct transfer *t, struct stream_job *j)
{
	const char *name = stream_job_name(j), *control = json_get_text(j->snapshot, BACKUP_CONTROL_KEY);
	struct saving s = { .transfer = t,
		.job = j,
		.archive = { .stream = name, .entry_bytes_max = BACKUP_FILE_BYTES_MAX },
		.base = { .load = data_load, .arg = &t->location, .files = json_object_get(j->base, "messages") },
		.saved_through = stream_saved_through(j->base) };
	s.saved = json_pack("{s:s,s:s,s:O?,s:O?,s:[],s:[]}", "name", name, "created", json_get_text(j->info, "created"),
		"config", json_object_get(j->snapshot, "config"), "state", json_object_get(j->snapshot, "state"),
		"index", "messages");
	uint64_t sid = nats_conn_subscribe(t->conn, slice_of_str(j->deliver), SLICE_NULL);
	if (*control) control_send(t, control, BACKUP_SEND);
	t->location.on_wait = saving_on_wait;
	t->location.wait_arg = &s;
	t->progress.verb = "saving";
	progress_begin(&t->progress, s.saved);
	bool is_saved = saved_check_init(&s.check, &t->location, s.saved) ? saving_run(&s) : saving_fail_location(&s);
	saved_check_deinit(&s.check);
	progress_end(&t->progress);
	t->location.on_wait = transfer_on_wait;
	t->location.wait_arg = t;
	nats_conn_unsubscribe(t->conn, sid);
	struct buf *owned[] = { &s.frames, &s.raw, &s.acks, &s.index, &s.messages };
	for (size_t i = 0; i < COUNT_OF(owned); i++) buf_deinit(owned[i]);
	backup_cursor_deinit(&s.base);
	if (is_saved)
		j->saved = s.saved;
	else
		json_decref(s.saved);
	return is_saved;
}
