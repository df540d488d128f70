/* SPDX-License-Identifier: Apache-2.0 */
/* Reads a stream behind the position that Thebes has stored. It has no consumer group, so Redis keeps nothing for it. */
#include "redis.h"

#define INSPECT_NS SECONDS(1)
enum { READ_COUNT = 5 * FLOW_SOURCE_MSGS_MAX };

/* ---- entries ---- */

struct redis_entry {
	struct slice id;
	struct redis_id number; /* the same */
	struct slice fields;    /* names and values, as RESP */
};

static bool redis_take_entry(struct redis *r, struct redis_entry *out)
{
	struct resp_value pair, id, fields, word;
	if (!redis_take(r, RESP_ARRAY, &pair) || pair.count != 2 || !redis_take(r, RESP_TEXT, &id) ||
		!redis_id_parse(id.text, &out->number) || !redis_take(r, RESP_ARRAY, &fields) || fields.count % 2)
		return false;
	out->id = id.text;
	out->fields = r->unread;
	for (size_t i = 0; i < fields.count; i++)
		if (!redis_take(r, RESP_TEXT, &word)) return false;
	out->fields.n -= r->unread.n;
	return true;
}

static bool entry_next_field(struct slice *fields, struct resp_value *name, struct resp_value *value)
{
	return resp_take(fields, name) == OK && resp_take(fields, value) == OK;
}

/* With the payload's field, the others are headers. Without it, the payload is a JSON object of all fields. */
static enum link_emitted redis_emit_entry(struct link *l, const struct redis_entry *entry)
{
	const char *field = connector_option(&l->definition, "field");
	struct buf header = { 0 }, json = { 0 };
	struct slice payload = SLICE_NULL, left = entry->fields;
	struct resp_value name, value;
	while (!payload.p && entry_next_field(&left, &name, &value))
		if (slice_eq_str(name.text, field)) payload = value.text;
	connector_header_add(&header, SLICE("Redis-Stream"), slice_of_str(l->definition.resource));
	connector_header_add(&header, SLICE("Redis-Id"), entry->id);
	for (left = entry->fields;
		header.n + json.n <= l->batch.msg_bytes_max && entry_next_field(&left, &name, &value);) {
		if (payload.p) {
			if (value.text.p != payload.p) connector_header_add(&header, name.text, value.text);
			continue;
		}
		buf_append_byte(&json, json.n ? ',' : '{');
		flow_bytes_print_json(&json, name.text);
		buf_append_byte(&json, ':');
		flow_bytes_print_json(&json, value.text);
	}
	buf_append_str(&json, json.n ? "}" : "{}");
	enum link_emitted emitted = link_emit(l, buf_slice(&header), payload.p ? payload : buf_slice(&json));
	buf_deinit(&header);
	buf_deinit(&json);
	return emitted;
}

static uint32_t entry_checksum(const struct redis_entry *entry) { return crc32c(0, entry->fields.p, entry->fields.n); }

/* ---- batches ---- */

/* Returns true if there was a gap. */
static bool source_report_gap(struct redis *r, struct redis_gap *gap /* taken */)
{
	const bool has_gap = gap->text.n > 0;
	if (has_gap)
		link_missed(
			r->link, gap->count, "the stream %s: %s", r->link->definition.resource, buf_str(&gap->text));
	buf_deinit(&gap->text);
	return has_gap;
}

static void source_report_lag(struct redis *r)
{
	if (r->has_info)
		link_set_lag(r->link, (struct source_lag) { redis_position_lag(&r->position, &r->info), -1, -1 });
}

static void source_end_batch(struct redis *r)
{
	struct buf text = { 0 };
	source_report_lag(r);
	redis_position_print(&text, &r->position);
	link_batch_done(r->link, buf_slice(&text));
	buf_deinit(&text);
}

static void source_emit_entries(struct redis *r)
{
	for (; r->entry_count; r->entry_count--) {
		struct slice before = r->unread;
		struct redis_entry entry;
		struct redis_gap gap = { 0 };
		if (!redis_take_entry(r, &entry)) {
			redis_refuse_reply(r);
			return;
		}
		enum link_emitted emitted = redis_emit_entry(r->link, &entry);
		if (emitted == LINK_FAILED) return;
		if (emitted == LINK_FULL) {
			r->unread = before;
			break;
		}
		redis_position_advance(&r->position, entry.number, entry_checksum(&entry), &gap);
		(void)source_report_gap(r, &gap);
	}
	source_end_batch(r);
}

/* Returns true if the stream has another entry at the position than the one that was read. */
static bool source_is_replaced(struct redis *r)
{
	const struct slice replies = r->unread;
	struct resp_value entries;
	struct redis_entry entry;
	struct slice ignored;
	const bool is_replaced = r->compares_checksum && resp_take_whole(&r->unread, &ignored) &&
				 redis_take(r, RESP_ARRAY, &entries) && entries.count == 1 &&
				 redis_take_entry(r, &entry) && entry_checksum(&entry) != r->position.checksum;
	r->unread = replies;
	return is_replaced;
}

static void source_read_done(struct redis *r)
{
	enum { SMALL_REPLY_BYTES = 256 * 1024 };
	struct resp_value streams, pair, key, entries;
	struct redis_gap gap = { 0 };
	struct link *l = r->link;
	if (l->failed_count && r->unread.n < SMALL_REPLY_BYTES) l->failed_count--;
	if (source_is_replaced(r)) {
		redis_position_rewind(&r->position, &gap);
		(void)source_report_gap(r, &gap);
		r->has_info = false;
		r->inspect_at_ns = 0;
		source_end_batch(r);
		return;
	}
	bool has_entries = redis_take(r, RESP_ARRAY, &streams);
	if (!has_entries && streams.type == RESP_NULL) {
		if (!link_note_recovery(l)) redis_read(l);
	} else if (!has_entries && streams.type == RESP_ERROR) {
		redis_fail_with_answer(r, streams.text);
	} else if (has_entries && streams.count == 1 && redis_take(r, RESP_ARRAY, &pair) && pair.count == 2 &&
		   redis_take(r, RESP_TEXT, &key) && redis_take(r, RESP_ARRAY, &entries)) {
		r->entry_count = entries.count;
		source_emit_entries(r);
	} else {
		redis_refuse_reply(r);
	}
}

/* Each reply that was too large divides the count by eight. */
static void source_ask_for_entries(struct redis *r)
{
	struct link *l = r->link;
	const char *key = l->definition.resource;
	char count[U64_TEXT_MAX + 1] = "", block[U64_TEXT_MAX + 1] = "";
	struct buf text = { 0 };
	redis_id_print(&text, r->position.id);
	const char *id = buf_str(&text);
	l->failed_count = size_min(l->failed_count, 3);
	(void)u64_text(count, u64_max(1, (uint64_t)READ_COUNT >> 3 * l->failed_count));
	(void)u64_text(block, l->failure.n ? 1 : REDIS_BLOCK_MS);
	redis_put_command(&r->commands,
		(const char *const[]) { "XREAD", "COUNT", count, "BLOCK", block, "STREAMS", key, id, NULL });
	r->compares_checksum = r->accepts_error = r->position.has_checksum && l->failed_count < 3;
	if (r->compares_checksum)
		redis_put_command(&r->commands, (const char *const[]) { "XRANGE", key, id, id, NULL });
	buf_deinit(&text);
	redis_send(r, 1 + (size_t)r->compares_checksum, source_read_done);
}

/* ---- inspections ---- */

static void source_put_inspection(struct redis *r)
{
	redis_put_command(
		&r->commands, (const char *const[]) { "XINFO", "STREAM", r->link->definition.resource, NULL });
	r->accepts_error = true;
}

/* Takes the reply to XINFO. Returns true if the position must be stored. */
static bool source_take_inspection(struct redis *r)
{
	struct redis_gap gap = { 0 };
	const bool had_count = r->position.has_count;
	r->inspect_at_ns = io_now_ns(r->link->io) + INSPECT_NS;
	r->has_info = redis_stream_info_parse(r->unread, &r->info);
	if (r->has_info) {
		redis_position_check(&r->position, &r->info, &gap);
	} else if (slice_has_prefix(r->unread, SLICE("-NOPERM")) && !r->has_logged_no_info) {
		link_log(r->link, "the user may not run XINFO STREAM, so the flow knows neither its lag nor its gaps");
		r->has_logged_no_info = true;
	}
	return source_report_gap(r, &gap) || r->position.has_count != had_count;
}

/* A corrected position is stored at once, so that a restart neither forgets nor repeats the gap. */
static void source_inspect_done(struct redis *r)
{
	if (source_take_inspection(r)) {
		source_end_batch(r);
		return;
	}
	source_report_lag(r);
	source_ask_for_entries(r);
}

bool redis_starts_at_end(const struct connector_definition *d)
{
	return strcmp(connector_option(d, "start"), "new") == 0;
}

/* The end becomes the position at once, so that a restart misses nothing that is added later. With its count, so that even
 * a flow which is added as paused notices a gap. */
static void source_find_end_done(struct redis *r)
{
	struct resp_value entries;
	struct redis_entry last = { 0 };
	struct redis_gap none = { 0 };
	if (!redis_take(r, RESP_ARRAY, &entries) && entries.type == RESP_ERROR) {
		redis_fail_with_answer(r, entries.text);
		return;
	}
	if (entries.type != RESP_ARRAY || entries.count > 1 || (entries.count && !redis_take_entry(r, &last))) {
		redis_refuse_reply(r);
		return;
	}
	r->position = (struct redis_position) { 0 };
	if (entries.count) redis_position_advance(&r->position, last.number, entry_checksum(&last), &none);
	if (r->unread.n) (void)source_take_inspection(r);
	source_end_batch(r);
}

void redis_read(struct link *l)
{
	struct redis *r = l->state;
	const bool may_inspect = l->failed_count == 0; /* the reply has two entries */
	if (!r->has_position) r->has_position = redis_position_parse(buf_slice(&l->position), &r->position);
	if (r->entry_count) {
		source_emit_entries(r);
	} else if (!r->has_position) {
		link_fail(l, "the flow's position is of another kind of connector: remove the flow, and add it again");
	} else if (l->position.n == 0 && redis_starts_at_end(&l->definition)) {
		redis_put_command(&r->commands,
			(const char *const[]) { "XREVRANGE", l->definition.resource, "+", "-", "COUNT", "1", NULL });
		if (may_inspect) source_put_inspection(r);
		redis_send(r, 1 + (size_t)may_inspect, source_find_end_done);
	} else if (may_inspect && io_now_ns(l->io) >= r->inspect_at_ns) {
		source_put_inspection(r);
		redis_send(r, 1, source_inspect_done);
	} else {
		source_ask_for_entries(r);
	}
}

static void source_measure_done(struct redis *r)
{
	struct link *l = r->link;
	struct redis_gap ignored = { 0 };
	if (!redis_position_parse(buf_slice(&l->position), &r->position) ||
		!redis_stream_info_parse(r->unread, &r->info)) {
		link_fail(l, "the stream cannot be compared with the position");
		return;
	}
	redis_position_check(&r->position, &r->info, &ignored);
	buf_deinit(&ignored.text);
	const bool is_at_end = l->position.n == 0 && redis_starts_at_end(&l->definition);
	link_set_lag(l, (struct source_lag) { is_at_end ? 0 : redis_position_lag(&r->position, &r->info), -1, -1 });
	link_passed(l);
}

void redis_measure(struct link *l)
{
	source_put_inspection(l->state);
	redis_send(l->state, 1, source_measure_done);
}
