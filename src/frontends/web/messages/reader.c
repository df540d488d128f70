/* SPDX-License-Identifier: Apache-2.0 */
/* Each partition has the rest of its last scan, and at most one scan in progress. A message is taken when no other
 * partition can still have an earlier one. */
#include "messages/reader.h"

#include <stdio.h>

#include "thebes/expr.h"
#include "thebes/station_requests.h"

enum {
	PAGE_SCANS_MAX = 16, /* beyond the first one of each partition */
	PAGE_BYTES = 2 * 1024 * 1024,
	WHOLE_PAYLOADS_BYTES = 32 * 1024 * 1024, /* of one message of each partition, for a schema */
	FOLLOW_WAIT_S = 2,
	FOLLOW_RETRY_MS = 250,
	ELECTION_WAIT_S = 4,
};

static struct reader *reader_of(struct web_call *c) { return c->state; }

void reader_deinit(struct reader *r)
{
	for (unsigned i = 0; i < r->part_count; i++) json_decref(r->parts[i].messages);
	mem_free(r->parts);
	json_decref(r->filter);
	web_messages_deinit(&r->page);
	web_decoder_close(&r->decoder);
	partitions_deinit(&r->station);
}

/* ---- positions ---- */

static uint64_t positions_distance(uint64_t a, uint64_t b) { return a > b ? a - b : b - a; }

static void cursor_print(const struct reader *r, bool of_start, struct buf *to)
{
	if (r->is_single) buf_printf(to, "p%u-", r->parts[0].index + 1);
	for (unsigned i = 0; i < r->part_count; i++) {
		const struct partition_scan *p = &r->parts[i];
		const uint64_t position = of_start ? p->start : partition_scan_position(p, r->is_backward);
		const uint64_t stamp = partition_scan_stamp(p, position);
		if (i) buf_append_byte(to, '-');
		buf_append_u64(to, position);
		if (!stamp) continue;
		buf_append_byte(to, '.');
		buf_append_u64(to, stamp);
	}
}

void reader_cursor_print(const struct reader *r, struct buf *to) { cursor_print(r, false, to); }

static bool cursor_parse_number(struct slice digits, uint64_t *number)
{
	return slice_to_u64(digits, number) == OK && *number <= INT64_MAX;
}

/* `stamp` is NULL where the number may have none. */
static bool cursor_take_number(struct slice *rest, uint64_t *number, uint64_t *stamp)
{
	const ptrdiff_t dash = slice_find(*rest, '-');
	const struct slice part = slice_first(*rest, dash < 0 ? rest->n : (size_t)dash);
	const ptrdiff_t dot = stamp ? slice_find(part, '.') : -1;
	*rest = slice_from(*rest, part.n + 1);
	if (dot < 0) return cursor_parse_number(part, number);
	return cursor_parse_number(slice_first(part, (size_t)dot), number) &&
	       cursor_parse_number(slice_from(part, (size_t)dot + 1), stamp);
}

/* Partitions that were added later begin at their first message. */
static bool cursor_parse(struct reader *r, struct slice cursor)
{
	uint64_t number;
	if (r->is_single) {
		if (cursor.p[0] != 'p') return false;
		cursor = slice_from(cursor, 1);
		if (!cursor_take_number(&cursor, &number, NULL) || number != r->parts[0].index + 1 || cursor.n == 0)
			return false;
	}
	for (unsigned i = 0; i < r->part_count; i++) {
		r->parts[i].next = 1;
		if (cursor.n && !cursor_take_number(&cursor, &r->parts[i].next, &r->parts[i].stamp)) return false;
	}
	return cursor.n == 0;
}

uint64_t reader_remaining(const struct reader *r)
{
	uint64_t count = 0;
	for (const struct partition_scan *p = r->parts; p < r->parts + r->part_count; p++)
		if (!p->is_unavailable)
			count += p->remaining + positions_distance(partition_scan_position(p, r->is_backward), p->next);
	return count;
}

bool reader_is_partial(const struct reader *r)
{
	for (unsigned i = 0; i < r->part_count; i++)
		if (r->parts[i].is_unavailable) return true;
	return false;
}

json_t *reader_lack_new(struct reader *r)
{
	json_t *lack = json_object();
	for (const struct partition_scan *p = r->parts; p < r->parts + r->part_count; p++)
		if (p->is_unavailable) partial_mark(lack, partitions_stream(&r->station, p->index));
	return lack;
}

static uint64_t reader_examined(const struct reader *r)
{
	uint64_t examined = 0;
	for (const struct partition_scan *p = r->parts; p < r->parts + r->part_count; p++)
		examined += positions_distance(p->start, partition_scan_position(p, r->is_backward));
	return examined;
}

void reader_progress_print(const struct reader *r, struct buf *to)
{
	for (int of_start = 0; of_start < 2; of_start++) {
		json_key(to, of_start ? "previous" : "next");
		buf_append_byte(to, '"');
		cursor_print(r, of_start, to);
		buf_append_byte(to, '"');
	}
	json_put_bool(to, "is_end", reader_remaining(r) == 0 && !reader_is_partial(r));
	json_put_u64(to, "examined", reader_examined(r));
	json_put_u64(to, "remaining", reader_remaining(r));
	if (r->unevaluated_count == 0) return;
	json_put_u64(to, "unevaluated", r->unevaluated_count);
	json_put_str(to, "unevaluated_reason", r->unevaluated_reason);
}

/* ---- scans ---- */

static void reader_advance(struct reader *r);

static void reader_rested(struct web_call *c)
{
	reader_of(c)->is_resting = false;
	reader_advance(reader_of(c));
}

/* A scan that has waited for a message may have outlasted the user's right. */
static bool part_is_still_readable(struct reader *r, const struct partition_scan *p)
{
	struct buf subject = { 0 };
	buf_printf(&subject, "$JS.API.STREAM.MSG.GET.%s", partitions_stream(&r->station, p->index));
	bool is_readable = local_may_publish(&r->call->client, buf_slice(&subject));
	if (!is_readable) web_fail_local(r->call, ERR_DENIED, buf_slice(&subject));
	buf_deinit(&subject);
	return is_readable;
}

static bool reader_has_other_part(const struct reader *r, const struct partition_scan *but)
{
	for (const struct partition_scan *p = r->parts; p < r->parts + r->part_count; p++)
		if (p != but && !p->is_missing && !p->is_unavailable) return true;
	return false;
}

/* The partition keeps its position. If a follower was to begin at the end, which only a leader knows, it begins at the time
 * of the request. A cursor cannot hold a time, so it has the first position meanwhile: that repeats messages, and skips none. */
static void part_leave_out(struct reader *r, struct partition_scan *p)
{
	r->has_other_lack |= !p->is_unavailable;
	p->is_unavailable = true;
	if (!p->has_started) p->start = p->next;
	if (!r->follows || p->has_started || p->next != INT64_MAX) return;
	p->since_ns = r->start.has_time ? r->start.time_ns : r->opened_ns;
	p->next = 1;
}

static void part_scanned(struct web_call *c, json_t *answer, size_t tag)
{
	struct reader *r = reader_of(c);
	struct partition_scan *p = &r->parts[tag];
	long long status = json_get_number(answer, "error.code");
	p->is_pending = false;
	r->pending_count--;
	const bool is_outage = status == 503 || status == 504;
	const bool lacks_leader = is_outage && partitions_lack_leader(&r->station, c, p->index);
	if (r->follows && r->has_started && is_outage) {
		if (lacks_leader) part_leave_out(r, p);
		r->is_resting = true;
		web_after(c, MILLIS(FOLLOW_RETRY_MS), reader_rested);
	} else if (lacks_leader && reader_has_other_part(r, p)) {
		part_leave_out(r, p);
		reader_advance(r);
	} else if (!web_fail_answer(c, answer) && part_is_still_readable(r, p)) {
		r->has_other_lack |= p->is_unavailable;
		if (r->unevaluated_count == 0)
			(void)snprintf(r->unevaluated_reason, sizeof r->unevaluated_reason, "%s",
				json_get_text(answer, "unevaluated_reason"));
		r->unevaluated_count += json_get_count(answer, "unevaluated");
		partition_scan_add_answer(p, answer);
		reader_advance(r);
	}
}

/* Returns for how long a scan is repeated. The other partitions wait for an election, but not for the only replica's node. */
static uint64_t part_timeout_ns(struct reader *r, const struct partition_scan *p)
{
	if (r->has_started && r->follows) return 0;
	if (r->part_count == 1 || !partitions_lack_leader(&r->station, r->call, p->index)) return WEB_TIMEOUT_NS;
	const struct station *s = partitions_station(&r->station, r->call, p->index);
	return s && station_listed_config(s)->num_replicas > 1 ? SECONDS(ELECTION_WAIT_S) : 0;
}

static void part_scan(struct reader *r, struct partition_scan *p)
{
	json_t *scan = r->filter ? json_copy(r->filter) : json_object();
	uint64_t share = partition_scan_limit(p, r->part_count, r->msgs_max - r->page.count);
	uint64_t whole_bytes = r->decoder.work ? WHOLE_PAYLOADS_BYTES / r->part_count : 0;
	if (p->since_ns || (!p->has_started && r->start.has_time)) {
		struct buf time = { 0 };
		time_print(&time, p->since_ns ? p->since_ns : r->start.time_ns);
		json_field_set(scan, "time", json_string(buf_str(&time)));
		buf_deinit(&time);
	}
	partition_scan_set_from(p, scan);
	json_field_set(scan, "backward", json_boolean(r->is_backward));
	json_field_set(scan, "limit", json_integer((json_int_t)share));
	json_field_set(scan, "max_bytes", json_integer(2 * PAGE_BYTES / r->part_count));
	json_field_set(scan, "payload_bytes",
		json_integer((json_int_t)u64_max(r->payload_bytes_max + UTF8_BYTES_MAX, whole_bytes)));
	if (partition_scan_is_at_end(p)) json_field_set(scan, "wait", json_integer((json_int_t)SECONDS(FOLLOW_WAIT_S)));
	p->is_pending = true;
	r->pending_count++;
	r->scan_count++;
	r->call->timeout_ns = SECONDS(FOLLOW_WAIT_S + 3);
	r->call->repeat_for_ns = part_timeout_ns(r, p);
	web_scan(r->call, part_scanned, (size_t)(p - r->parts), scan, partitions_stream(&r->station, p->index));
}

/* ---- merging ---- */

static bool reader_page_is_full(const struct reader *r)
{
	return r->page.count >= r->msgs_max || r->page_bytes >= PAGE_BYTES;
}

/* Adds the next message to the page. Returns false if it is not known yet, or if there is none. */
static bool reader_take(struct reader *r)
{
	struct partition_scan *first = partition_scans_first(r->parts, r->part_count, r->is_backward);
	for (unsigned i = 0; first && i < r->part_count; i++)
		if (partition_scan_may_precede(&r->parts[i], first, r->is_backward)) return false;
	if (!first) return false;
	struct web_message *m = array_add(&r->page);
	m->partition = partitions_number(&r->station, first->index);
	web_message_copy(m, &first->head);
	partition_scan_drop_head(first);
	if (r->marks_places) reader_cursor_print(r, &m->place);
	r->page_bytes += m->subject.n + m->header.n + m->payload.n + m->place.n;
	return true;
}

static void reader_add_part(struct reader *r, unsigned index, uint64_t position)
{
	r->parts = mem_realloc(r->parts, (r->part_count + 1) * sizeof *r->parts);
	r->parts[r->part_count++] = (struct partition_scan) { .index = index, .next = position, .start = position };
}

static void reader_notice_growth(struct reader *r)
{
	if (r->is_single || r->station.is_plain) return;
	while (partitions_station(&r->station, r->call, r->part_count) && r->part_count < PARTITIONS_MERGED_MAX) {
		reader_add_part(r, r->part_count, 1);
		r->parts[r->part_count - 1].has_started = true;
	}
}

static void reader_scan_more(struct reader *r)
{
	if (r->follows) reader_notice_growth(r);
	const struct partition_scan *first = partition_scans_first(r->parts, r->part_count, r->is_backward);
	for (struct partition_scan *p = r->parts; p < r->parts + r->part_count; p++) {
		bool waits = r->follows && r->has_started && (partition_scan_is_at_end(p) || p->is_unavailable) &&
			     !p->is_missing;
		if (!p->is_pending && (r->has_started || !r->follows || !p->has_started) &&
			(waits || partition_scan_may_precede(p, first, r->is_backward)))
			part_scan(r, p);
	}
}

static bool reader_page_is_complete(const struct reader *r)
{
	if (reader_page_is_full(r)) return true;
	if (r->follows && r->has_started && r->has_other_lack) return true;
	if (r->follows) return r->page.count > 0 || (!r->has_started && r->pending_count == 0 && r->scan_count > 0);
	return r->pending_count == 0 && r->scan_count > 0 &&
	       (reader_remaining(r) == 0 || r->scan_count >= r->part_count + PAGE_SCANS_MAX);
}

/* The schema may change while a page is awaited. */
static void reader_find_schema(struct reader *r)
{
	if (r->decodes) (void)web_decoder_open(&r->decoder, r->call, partitions_stream(&r->station, r->parts[0].index));
}

static void reader_advance(struct reader *r)
{
	if (!r->is_collecting) return;
	while (!reader_page_is_full(r) && (r->has_started || !r->follows) && reader_take(r)) continue;
	if (!reader_page_is_complete(r)) {
		if (!r->is_resting) reader_scan_more(r);
		return;
	}
	/* A client that continues until the end must not repeat an empty page for as long as the outage lasts. */
	if (!r->follows && r->has_cursor && reader_is_partial(r) && reader_examined(r) == 0 &&
		reader_remaining(r) == 0) {
		json_t *lack = reader_lack_new(r);
		partitions_fail_lack(r->call, lack);
		json_decref(lack);
		return;
	}
	r->is_collecting = r->has_other_lack = false;
	r->has_started = true;
	reader_find_schema(r);
	web_decoder_add_all(&r->decoder, &r->page);
	web_decoder_run(&r->decoder, r->call, r->payload_bytes_max, r->on_page);
}

void reader_next_page(struct reader *r)
{
	web_messages_deinit(&r->page);
	r->page_bytes = 0;
	r->is_collecting = true;
	reader_find_schema(r);
	reader_advance(r);
}

/* ---- the start ---- */

static void filter_set(struct reader *r, const char *member, struct slice text)
{
	if (text.n) json_field_set(r->filter, member, json_stringn((const char *)text.p, text.n));
}

/* Ends the call if the expression is invalid. */
static bool where_check(struct web_call *c, struct slice where)
{
	struct expr_error error;
	struct expr *x = expr_compile(where, EXPR_CONDITION, &error);
	if (!x) web_fail(c, 400, "where: column %u: %s", error.column, error.reason);
	expr_free(x);
	return !web_has_ended(c);
}

bool reader_read_params(struct reader *r, struct web_call *c, struct reader_start *start)
{
	struct slice subject = slice_of_str(web_text(c, "subject")), header = slice_of_str(web_text(c, "header"));
	ptrdiff_t colon = slice_find(header, ':');
	struct slice header_text = colon < 0 ? SLICE_NULL : slice_from(header, (size_t)colon + 1);
	while (header_text.n && header_text.p[0] == ' ') header_text = slice_from(header_text, 1);
	struct slice where = slice_of_str(web_text(c, "where"));
	if (where.n && !where_check(c, where)) return false;
	r->filter = json_object();
	filter_set(r, "where", where);
	filter_set(r, "subject", subject);
	filter_set(r, "text", slice_of_str(web_text(c, "text")));
	filter_set(r, "key", slice_of_str(web_text(c, "key")));
	filter_set(r, "header", colon < 0 ? header : slice_first(header, (size_t)colon));
	filter_set(r, "header_text", header_text);
	r->decodes = strcmp(web_text(c, "decode"), "true") == 0;
	r->payload_bytes_max = web_number(c, "payload_bytes");
	*start = (struct reader_start) { slice_of_str(web_text(c, "cursor")), web_number(c, "seq"), web_has(c, "time"),
		web_time_ns(c, "time") };
	if (subject.n && !subject_is_valid(subject))
		web_fail(c, 400, "the parameter subject is not a subject or a pattern");
	else if (colon == 0)
		web_fail(c, 400, "the parameter header must be NAME or NAME:TEXT");
	else if ((start->cursor.n > 0) + (start->seq > 0) + start->has_time > 1)
		web_fail(c, 400, "cursor, seq and time each give the start: use one of them");
	return !web_has_ended(c);
}

bool reader_open(
	struct reader *r, struct web_call *c, const char *station, uint64_t partition, struct reader_start start)
{
	unsigned first, count;
	ASSERT(c->state == r);
	r->call = c;
	if (!partitions_find(&r->station, c, station, PARTITION_USE_READ) ||
		!partitions_select(&r->station, c, partition, &first, &count))
		return false;
	if (start.seq && count > 1) {
		web_fail(c, 400, "each partition has its own sequences, so seq needs the parameter partition");
		return false;
	}
	/* Backwards, the message at the start is included too. */
	uint64_t position = start.seq                      ? u64_min(start.seq + r->is_backward, INT64_MAX)
			    : r->is_backward || r->follows ? INT64_MAX
							   : 1;
	r->is_single = partition != 0;
	r->has_cursor = start.cursor.n > 0;
	r->opened_ns = io_wall_ns(c->parts->io);
	r->start = (struct reader_start) { .has_time = start.has_time,
		.time_ns = start.time_ns + (r->is_backward && start.time_ns < INT64_MAX) };
	for (unsigned i = 0; i < count; i++) reader_add_part(r, first + i, position);
	if (start.cursor.n && !cursor_parse(r, start.cursor)) {
		web_fail(c, 400, "the cursor is not one of this station and partition");
		return false;
	}
	for (struct partition_scan *p = r->parts; p < r->parts + count && count > 1; p++)
		if (!partitions_station(&r->station, c, p->index))
			*p = (struct partition_scan) {
				.index = p->index, .start = 1, .next = 1, .has_started = true, .is_missing = true
			};
	return true;
}
