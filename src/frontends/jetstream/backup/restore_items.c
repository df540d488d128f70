/* SPDX-License-Identifier: Apache-2.0 */
/* restore_items — an archive mixes messages with consumers and removals, which can be restored only after the last
 * message. So a message is proposed at once, and the other items are collected for the later stages (restore.c). */
#include "backup/restore.h"
#include "thebes/flow_restore.h"
#include "thebes/stream/finished.h"
#include "thebes/stream/job_ids.h"
#include "thebes/stream/memory.h"

#include <jansson.h>

enum { TIER_STALL_TIMEOUT_S = 60, TIER_BACKLOG_BYTES_MAX = 64 * 1024 * 1024 };

static struct consumer_backup *consumer_of(struct restore *w, struct slice name)
{
	/* The files of a consumer follow each other. */
	if (!list_is_empty(&w->consumers) && slice_eq_str(name, w->consumer_name))
		return CONTAINER_OF(w->consumers.prev, struct consumer_backup, link);
	if (name.n == 0 || name.n >= sizeof w->consumer_name) return NULL;

	struct consumer_backup *b = NEW(struct consumer_backup);
	b->created_ns = io_wall_ns(w->api->io);
	list_push_back(&w->consumers, &b->link);
	memcpy(w->consumer_name, name.p, name.n);
	w->consumer_name[name.n] = '\0';
	return b;
}

static void restore_give_to_flow(struct restore *w, struct consumer_backup *b, const struct archive_item *item)
{
	struct buf annotation = { 0 };
	const struct restored_group group = {
		.account = w->account->name, .stream = slice_of_str(w->stream), .name = item->name, .saved = item->text
	};
	if (w->flows == RESTORE_FLOWS_OF_STREAM && !flow_reads_restored_group(w->api->catalogue, &group)) return;

	flow_restored_annotation_print(&annotation, w->api->catalogue, w->api->upgrade->log, &group);
	if (annotation.n) consumer_backup_set_annotation(b, buf_str(&annotation));
	w->has_sink |= flow_restored_has_sink(w->api->catalogue, w->account->name, item->name);
	buf_deinit(&annotation);
}

/* Reads the last sequence of a StreamState, which removed messages may have. The state of the sources is used later. */
static enum err take_state(struct restore *w, struct slice text)
{
	struct js_error e;
	uint64_t last = 0;
	const struct js_param params[] = { { "last_seq", JS_U64, &last } };
	json_t *root = js_json_load(text, &e);
	bool good = root && js_json_params(root, params, COUNT_OF(params), &e);
	json_decref(w->state);
	w->state = root;
	w->end_seq = u64_max(w->end_seq, last);
	return good ? OK : ERR_CORRUPT;
}

/* A stream with a tier may be larger than the disk, so the restore waits for the uploads, unless they stand still. */
static bool restore_waits_for_tier(struct restore *w, const struct stream *stream)
{
	struct tier_state tier;
	uint64_t now_ns = io_now_ns(w->api->io);
	if (!stream_config_is_tiered(&w->config)) return false;
	stream_tier_state(stream, &tier);
	if (w->tier_moved_ns == 0 || w->tier_progress != tier.uploaded_to + tier.released_to) w->tier_moved_ns = now_ns;
	w->tier_progress = tier.uploaded_to + tier.released_to;
	return now_ns - w->tier_moved_ns < SECONDS(TIER_STALL_TIMEOUT_S);
}

static bool restore_is_ahead_of_tier(const struct restore *w, const struct stream *stream)
{
	struct tier_state tier;
	uint64_t bytes;
	stream_tier_state(stream, &tier);
	if (!stream_config_is_tiered(&w->config) || tier.problem) return false;
	(void)stream_live_in(stream, tier.uploaded_to + 1, w->last_seq, &bytes);
	return bytes > TIER_BACKLOG_BYTES_MAX;
}

enum err restore_check_tier_backlog(struct restore *w, const struct stream *stream)
{
	if (!restore_is_ahead_of_tier(w, stream)) return OK;
	return restore_waits_for_tier(w, stream) ? ERR_FULL : OK;
}

/* A header block is delivered with its length, so any bytes are safe, except a status: clients would take it for the
 * server's. It is removed as from a published message. */
static void restore_strip_status(struct restore *w, struct stream_msg *m)
{
	if (!header_has_status(m->header)) return;
	buf_clear(&w->header);
	uint8_t *to = buf_reserve(&w->header, m->header.n + 2);
	m->header = slice_of(to, header_strip(to, m->header, HEADER_EDGE_STORE));
}

/* Finished jobs are left out if the memory does not allow them. */
static enum err take_finished(struct restore *w, struct stream *stream, const struct stream_msg *m)
{
	const bool is_allowed = stream_may_grow(stream, NULL);
	w->step_bytes += finished_job_bytes_max(0, m->header.n, m->payload.n);
	struct stream_req *req = is_allowed && w->step_bytes >= RESTORE_STEP_BYTES ? &w->stream_req : NULL;
	const enum err e = is_allowed ? stream_restore_finished(stream, &w->last_seq, m, req) : OK;
	if (e == OK) w->is_next_finished = false;
	w->in_progress = e == OK && req;
	return e;
}

static enum err take_msg(struct restore *w, struct station *s, const struct archive_item *item)
{
	struct stream_msg checked = item->msg, *m = &checked;
	struct stream *stream = station_stream(s);
	enum js_error_id full;
	restore_strip_status(w, m);
	/* the older servers keep records of messages that they have replaced */
	if (w->archive.format == ARCHIVE_IS_TAR && m->seq <= w->last_seq) return OK;
	if (w->is_next_finished) return take_finished(w, stream, m);
	uint64_t bytes = stream_msg_bytes(&w->config, m->subject.n, m->header.n, m->payload.n);
	if (!station_can_store(s, bytes, &full)) {
		if (restore_waits_for_tier(w, stream)) return ERR_FULL;
		restore_fail(w, full, NULL);
		return ERR_CLOSED;
	}
	struct js_error why;
	if (!stream_may_grow(stream, &why) || !stream_may_restore_job_id(stream, m->header, &why)) {
		restore_fail(w, JS_STREAM_RESTORE, why.text);
		return ERR_CLOSED;
	}
	enum err e = w->dead.seq ? restore_propose_dead_letters(w, stream, m) : OK;
	if (e != OK) return e;
	w->step_bytes += bytes;
	struct stream_req *req = w->step_bytes >= RESTORE_STEP_BYTES ? &w->stream_req : NULL;
	e = w->is_next_delayed                        ? stream_restore_delayed(stream, &w->last_seq, m, req)
	    : w->dead.seq && !w->dead.is_message_live ? dead_letters_restore_message(stream, &w->last_seq, m, req)
						      : stream_restore_msg(stream, &w->last_seq, m, req);
	if (e == OK) w->dead.seq = w->is_next_delayed = 0;
	w->in_progress = e == OK && req;
	return e;
}

/* Also reads the item of a consumer. */
static bool restore_check_item(struct restore *w, const struct archive_item *item)
{
	struct consumer_backup *b = archive_item_is_of_consumer(item) ? consumer_of(w, item->name) : NULL;
	if (!archive_check_item(&w->check, item, b)) {
		restore_fail(w, JS_STREAM_RESTORE, w->check.refusal);
		return false;
	}
	if (item->kind == ARCHIVE_CONSUMER && w->flows != RESTORE_FLOWS_NONE) restore_give_to_flow(w, b, item);
	return true;
}

static enum err restore_take_checked(struct restore *w, struct station *s, const struct archive_item *item)
{
	switch (item->kind) {
	case ARCHIVE_NOTHING:
	case ARCHIVE_CONSUMER:
	case ARCHIVE_CONSUMER_CONFIG:
	case ARCHIVE_CONSUMER_STATE: return OK;
	case ARCHIVE_CONSUMER_PARTS: return restore_take_parts(w, s, item);
	case ARCHIVE_STATE: return take_state(w, item->text);
	case ARCHIVE_MSG: return take_msg(w, s, item);
	case ARCHIVE_DELAYED: w->is_next_delayed = true; return OK;
	case ARCHIVE_FINISHED: w->is_next_finished = true; return OK;
	case ARCHIVE_KEPT: return ERR_CORRUPT; /* its messages are missing */
	case ARCHIVE_DEAD_COUNTERS: return restore_take_dead_counters(station_stream(s), item->text);
	case ARCHIVE_DEAD_LETTER: return restore_take_dead_letter(w, item->text);
	case ARCHIVE_REMOVED: w->end_seq = u64_max(w->end_seq, item->last); /* fall through */
	case ARCHIVE_REMOVED_BEFORE: return removals_add(&w->removals, item->first, u64_min(item->last, w->last_seq));
	case ARCHIVE_REMOVED_AHEAD:
		w->end_seq = u64_max(w->end_seq, item->last);
		return removals_add(&w->removals, item->first, item->last);
	case ARCHIVE_REMOVED_BITS: return removals_add_bits(&w->removals, item->first, item->text, w->last_seq);
	case ARCHIVE_END: w->has_end = true; return OK;
	case ARCHIVE_ERROR: break; /* the check refuses it */
	}
	UNREACHABLE();
}

enum err restore_take_item(struct restore *w, struct station *s, const struct archive_item *item)
{
	if (!w->is_item_checked && !restore_check_item(w, item)) return ERR_CLOSED;
	const enum err e = restore_take_checked(w, s, item);
	w->is_item_checked = e != OK;
	return e;
}
