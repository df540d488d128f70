/* SPDX-License-Identifier: Apache-2.0 */
/* STREAM.MSG.GET with the member `thebes_scan` returns the matching messages of a part of a stream (docs/reference/api.md). It
 * needs the rights of a get, and changes nothing. A position is the place before the message with that sequence.
 *
 *   forward    reads from the position until the answer is full or the work is used up
 *   backward   reads a window that ends at the position, and keeps its last matches
 *   query      reads forward, and returns rows in the place of the messages (thebes/query.h) */
#include "scan_views.h"

#include <jansson.h>

#include "text_search.h"
#include "thebes/query.h"
#include "thebes/scanned_msg.h"
#include "thebes/station_input.h"
#include "thebes/station_messages.h"
#include "thebes/stream/dialect.h"
#include "thebes/stream/epochs.h"
#include "thebes/stream/read_end.h"
#include "thebes/stream/sources.h"

enum {
	SCAN_MSGS_MAX = 1000,
	SCAN_ANSWER_BYTES_MAX = 512 * 1024, /* of payloads and headers; one message may be larger */
	SCAN_EXAMINED_MAX = 4096,
	SCAN_EXAMINED_BYTES = 2 * 1024 * 1024,
	SCAN_MASKS_MAX = 32768, /* of 64 sequences each, in the search for the start of a window */
	SCAN_READ_MSGS = 256,
	SCAN_READ_BYTES = 512 * 1024,
	SCAN_WAIT_STEP_MS = 40,
	SCAN_WAIT_S_MAX = 5,
	SCAN_SCHEMA_WAIT_MS = 2000,
	SCAN_WORK_MAX = 50 * 1000 * 1000, /* of the expressions of a request, in about nanoseconds */
};

struct scan {
	struct api_extension extension;
	struct api_request *request; /* borrowed; it owns the scan */
	json_t *body;                /* owned; the texts below point into it */
	struct slice subject, header_name, header_text, key, text;
	struct expr *where;       /* owned; may be NULL */
	struct expr_input *input; /* owned, with `where` or `query` */
	struct query_part *query; /* owned; may be NULL */
	const char *failure;      /* static: of `where`, for the message failed_seq; NULL: none */
	uint64_t failed_seq;
	const char *warning; /* static: why `where` could not be evaluated for a message that does not match */
	uint64_t unevaluated_count;
	bool takes_view;          /* the sender of a query can name one in its next scan */
	uint64_t view_id;         /* 0: it reads the stream as it is */
	uint64_t view_stop;       /* replaces `stop` in a view, which may be later than the start of the query */
	uint64_t work, rest_from; /* rest_from: the position at which reading continues after the timer */
	bool is_backward, is_binary;
	unsigned schema_wait_count;
	uint64_t msgs_max, bytes_max, payload_bytes_max, wait_until_ns;
	struct io_timer timer;
	uint64_t start, stop, window_start, window_end; /* positions */
	uint64_t read_end;                              /* the position at which the read in progress ends */
	uint64_t stamp;                                 /* of the position that the request names */
	uint64_t examined_count, examined_bytes;
	int64_t reached_ns;    /* the time of the examined message that is farthest from the start */
	struct buf matches;    /* records (thebes/scanned_msg.h), by rising sequence */
	size_t first_match_at; /* those before it are dropped */
	uint64_t match_count, match_bytes;
	struct text_search in_header, in_payload;
};

static struct scan *scan_of(const struct api_request *r) { return CONTAINER_OF(r->extension, struct scan, extension); }

static struct slice scan_matches_of(const struct scan *t)
{
	return slice_from(buf_slice(&t->matches), t->first_match_at);
}

static struct scanned_msg scan_match_take(struct slice *records)
{
	struct scanned_msg m;
	const bool is_whole = scanned_msg_take(records, &m);
	ASSERT(is_whole);
	return m;
}

static uint64_t scan_match_bytes(const struct scanned_msg *m) { return m->subject.n + m->header.n + m->payload.n; }

/* Moves the start of the window to the second match. */
static void scan_drop_first_match(struct scan *t)
{
	struct slice rest = scan_matches_of(t);
	const struct scanned_msg first = scan_match_take(&rest);
	t->first_match_at = t->matches.n - rest.n;
	t->match_count--;
	t->match_bytes -= scan_match_bytes(&first);

	const struct scanned_msg second = scan_match_take(&rest);
	t->window_start = second.seq;
	t->reached_ns = second.time_ns;
	if (t->first_match_at < t->matches.n / 2) return;
	buf_consume(&t->matches, t->first_match_at);
	t->first_match_at = 0;
}

static void scan_free(struct api_extension *x)
{
	struct scan *t = CONTAINER_OF(x, struct scan, extension);
	if (io_timer_is_armed(&t->timer)) io_timer_stop(t->request->api->io, &t->timer);
	buf_deinit(&t->matches);
	json_decref(t->body);
	expr_free(t->where);
	query_part_free(t->query);
	expr_input_free(t->input);
	text_search_deinit(&t->in_header);
	text_search_deinit(&t->in_payload);
	mem_free(t);
}

/* ---- filters ---- */

static bool scan_header_matches(struct scan *t, struct slice block)
{
	struct slice name, value;
	for (size_t at = 0; block.n && header_next(block, &at, &name, &value);)
		if (slice_eq_nocase(name, t->header_name) && text_search_finds(&t->in_header, value, &t->work))
			return true;
	return false;
}

static bool scan_where_matches(struct scan *t, const struct stream_msg *m)
{
	expr_input_set(t->input, m->subject, m->header, m->payload);
	expr_input_set_time(t->input, m->time_ns);
	enum expr_truth truth;
	t->failure = expr_test(t->where, t->input, &truth);
	t->failed_seq = m->seq;
	t->work += expr_input_work(t->input);
	if (truth != EXPR_TRUE && expr_input_warning(t->input) && t->unevaluated_count++ == 0)
		t->warning = expr_input_warning(t->input);
	return truth == EXPR_TRUE;
}

static bool scan_matches(struct scan *t, const struct stream_msg *m)
{
	return (t->subject.n == 0 || subject_match(t->subject, m->subject)) &&
	       (t->key.n == 0 || (m->header.n && slice_eq(header_get(m->header, SLICE(KEY_HEADER)), t->key))) &&
	       (t->header_name.n == 0 || scan_header_matches(t, m->header)) &&
	       text_search_finds_in_payload(&t->in_payload, m->payload, &t->work) &&
	       api_may_get(t->request, m->subject) && (!t->where || scan_where_matches(t, m));
}

static bool scan_has_filter(const struct scan *t)
{
	return t->subject.n || t->key.n || t->header_name.n || t->text.n || t->where || t->query ||
	       t->request->sender.n;
}

/* ---- reading ---- */

static void scan_keep(struct scan *t, const struct stream_msg *m)
{
	const struct scanned_msg match = { .seq = m->seq,
		.time_ns = m->time_ns,
		.size = m->payload.n,
		.subject = m->subject,
		.header = m->header,
		.payload = slice_first(m->payload, t->payload_bytes_max) };
	scanned_msg_append(&t->matches, &match);
	t->match_count++;
	t->match_bytes += scan_match_bytes(&match);
}

static void scan_examine(struct scan *t, const struct stream_msg *m)
{
	if (!t->is_backward || t->examined_count == 0) t->reached_ns = m->time_ns;
	t->examined_count++;
	t->examined_bytes += m->header.n + m->payload.n;
	if (!scan_matches(t, m)) return;
	if (t->query)
		t->work += query_part_add(t->query, t->input, m);
	else
		scan_keep(t, m);
	while (t->is_backward && t->match_count > 1 && (t->match_count > t->msgs_max || t->match_bytes > t->bytes_max))
		scan_drop_first_match(t);
}

/* A window is always read to its end. */
static bool scan_is_full(const struct scan *t)
{
	if (t->query && query_part_is_full(t->query)) return true;
	return !t->is_backward && (t->match_count >= t->msgs_max || t->match_bytes >= t->bytes_max ||
					  t->examined_count >= SCAN_EXAMINED_MAX ||
					  t->examined_bytes >= SCAN_EXAMINED_BYTES || t->work >= SCAN_WORK_MAX);
}

/* Closes the view after the last scan that needs it. */
static void scan_finish_view(struct scan *t, const struct stream *s, uint64_t next, struct buf *answer)
{
	json_put_u64(answer, "view", t->view_id);
	json_put_u64(answer, "view_end", t->window_end);
	if (next >= t->window_end || query_part_is_last(t->query)) scan_view_close(t->request->api, s, t->view_id);
}

static void scan_answer_lost_view(struct scan *t)
{
	struct buf b = { 0 };
	json_put_bool(&b, "view_lost", true);
	api_answer_message(t->request, &b);
}

static void scan_print_epochs(struct buf *answer, const struct stream *s)
{
	struct epochs epochs;
	stream_epochs(s, &epochs);
	if (epochs.count) epochs_put(answer, "epochs", &epochs);
}

static void scan_reverse_matches(struct scan *t)
{
	struct slice rest = scan_matches_of(t);
	struct buf reversed = { 0 };
	if (rest.n == 0) return;
	uint8_t *to = buf_reserve(&reversed, rest.n);
	reversed.n = rest.n;
	while (rest.n) {
		const struct slice from = rest;
		(void)scan_match_take(&rest);
		memcpy(to + rest.n, from.p, from.n - rest.n);
	}
	buf_deinit(&t->matches);
	t->matches = reversed;
	t->first_match_at = 0;
}

static void scan_print_matches(struct buf *answer, const struct scan *t)
{
	json_begin_array(answer, "messages");
	for (struct slice rest = scan_matches_of(t); rest.n;) {
		const struct scanned_msg m = scan_match_take(&rest);
		scanned_msg_print(answer, &m);
	}
	json_end_array(answer);
}

static void scan_answer(struct scan *t, const struct stream *s, uint64_t reached)
{
	struct stream_state state;
	stream_state(s, &state);
	uint64_t next = t->is_backward ? t->window_start : reached;
	uint64_t first = u64_max(state.first_seq, 1), end = state.last_seq + 1;
	uint64_t remaining = t->is_backward ? next - u64_min(next, first) : end - u64_min(u64_max(next, first), end);
	struct buf b = { 0 };
	if (t->is_backward) scan_reverse_matches(t);
	if (!t->is_binary) scan_print_matches(&b, t);
	json_put_u64(&b, "start", t->start);
	json_put_u64(&b, "next", next);
	if (t->examined_count) json_put_time(&b, "reached", t->reached_ns);
	json_put_u64(&b, "remaining", u64_min(remaining, state.msgs));
	if (t->warning) {
		json_put_u64(&b, "unevaluated", t->unevaluated_count);
		json_put_str(&b, "unevaluated_reason", t->warning);
	}
	if (!t->query) scan_print_epochs(&b, s);
	if (t->query) query_part_finish(t->query, t->request->api->diag, &b);
	if (t->view_id) scan_finish_view(t, s, next, &b);
	if (t->is_binary)
		api_answer_with_bytes(t->request, &b, scan_matches_of(t));
	else
		api_answer_message(t->request, &b);
}

/* Returns true if the request is answered. */
static bool scan_has_failed(struct api_request *r, enum err result)
{
	if (result == OK || result == ERR_NOT_FOUND) return false;
	if (result == ERR_CLOSED)
		api_refuse_closed(r);
	else
		api_refuse(r, JS_STORE_FAILED, "a message cannot be read: see thebes doctor");
	return true;
}

static void scan_read(struct scan *t, uint64_t from);

static uint64_t scan_window_start(const struct stream *s, uint64_t first_seq, uint64_t end, uint64_t count);

/* Starts again with a smaller window, because a costly expression has not reached the end of this one. */
static void scan_narrow_window(struct scan *t, const struct station *s)
{
	t->window_start =
		scan_window_start(station_stream(s), t->window_start, t->window_end, t->examined_count / 2 + 1);
	t->rest_from = t->window_start;
	t->work = t->examined_count = t->examined_bytes = 0;
	t->match_count = t->match_bytes = t->first_match_at = 0;
	buf_clear(&t->matches);
}

static void scan_on_rested(struct io_timer *timer)
{
	struct scan *t = CONTAINER_OF(timer, struct scan, timer);
	if (t->request->api->closing) {
		api_drop(t->request);
		return;
	}
	const struct station *s = api_station(t->request);
	if (!s) return;
	if (t->is_backward && t->work >= SCAN_WORK_MAX && t->rest_from < t->window_end) scan_narrow_window(t, s);
	scan_read(t, t->rest_from);
}

static enum expr_dialect scan_dialect(const struct scan *t, const struct station *s)
{
	if (stream_expr_checks_refusal(station_stream(s))) return t->query ? EXPR_DIALECT_STRICT : EXPR_DIALECT_LENIENT;
	return t->query ? EXPR_DIALECT_CHECKED : EXPR_DIALECT_SEARCH;
}

/* Returns false if the station's schema is not ready. The read is then released, and repeated or refused. */
static bool scan_bind_input(struct scan *t, struct stream_read *q)
{
	struct api_request *r = t->request;
	struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	if (s) expr_input_set_dialect(t->input, scan_dialect(t, s));
	const char *problem = s ? station_bind_input(s, t->input) : "the station is gone";
	if (!problem) return true;
	t->rest_from = u64_min(q->from, t->window_end);
	stream_read_release(q);
	t->timer.fire = scan_on_rested;
	if (++t->schema_wait_count * SCAN_WAIT_STEP_MS > SCAN_SCHEMA_WAIT_MS)
		api_refuse(r, JS_STORE_FAILED, problem);
	else
		io_timer_start(r->api->io, &t->timer, MILLIS(SCAN_WAIT_STEP_MS));
	return false;
}

/* Returns the first sequence from `from` on that was live in the view and can be read; else the end of the scan. */
static uint64_t scan_next_in_view(const struct scan *t, const struct stream_view *view, uint64_t from)
{
	uint64_t seq = stream_view_next(view, from);
	while (seq && (!stream_view_is_live(view, seq) || stream_view_is_erased(view, seq)))
		seq = stream_view_next(view, seq + 1);
	return seq ? u64_min(seq, t->window_end) : t->window_end;
}

/* Returns false if the read has passed over a message of the view, as after another leader has deleted it in the tier. */
static bool scan_read_covers_view(const struct scan *t, const struct stream_view *view, const struct stream_read *q)
{
	uint64_t wanted = scan_next_in_view(t, view, q->from);
	if (q->result != OK) return q->result != ERR_NOT_FOUND || wanted == t->window_end;
	for (uint32_t i = 0; i < q->count && wanted < t->window_end; i++)
		if (q->msgs[i].seq == wanted) wanted = scan_next_in_view(t, view, wanted + 1);
	return wanted >= u64_min(q->next, t->window_end);
}

/* Sets *view if the scan has one. Returns false if that is lost; the read is then released, and the request answered. */
static bool scan_check_view(struct scan *t, struct stream_read *q, const struct stream_view **view)
{
	struct api_request *r = t->request;
	if (!t->view_id || q->result == ERR_CLOSED) return true;
	const struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	*view = s ? scan_view_use(r->api, station_stream(s), t->view_id, NULL) : NULL;
	if (*view && scan_read_covers_view(t, *view, q)) return true;

	stream_read_release(q);
	if (s) scan_view_close(r->api, station_stream(s), t->view_id);
	scan_answer_lost_view(t);
	return false;
}

static void scan_read_done(struct stream_read *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, read);
	struct scan *t = scan_of(r);
	const struct stream_view *view = NULL;
	enum err result = q->result;
	if (!scan_check_view(t, q, &view)) return;
	if (result == OK && q->count && t->input && !scan_bind_input(t, q)) return;

	uint64_t next = result == OK ? q->next : t->read_end;
	uint64_t step_end = (t->work / FAIR_STEP_WORK + 1) * FAIR_STEP_WORK;
	for (uint32_t i = 0; result == OK && i < q->count && !t->failure; i++) {
		if (q->msgs[i].seq >= t->window_end || scan_is_full(t) || t->work >= step_end) {
			next = q->msgs[i].seq;
			break;
		}
		if (!view || scan_next_in_view(t, view, q->msgs[i].seq) == q->msgs[i].seq) scan_examine(t, &q->msgs[i]);
	}
	stream_read_release(q);
	if (scan_has_failed(r, result)) return;
	if (t->failure) {
		(void)js_error_set(&r->error, JS_STATION_REQUEST, "where cannot be computed for message %llu: %s",
			(unsigned long long)t->failed_seq, t->failure);
		api_fail(r);
		return;
	}
	t->rest_from = u64_min(next, t->window_end);
	if (t->work < step_end) {
		scan_read(t, t->rest_from);
		return;
	}
	t->timer.fire = scan_on_rested;
	io_timer_start(r->api->io, &t->timer, 0);
}

/* The index of the stream skips other subjects. But its search has no end, and might go far beyond a position. */
static bool scan_uses_index(const struct scan *t)
{
	return t->subject.n && !t->is_backward && !t->query && t->stop == UINT64_MAX;
}

/* Returns the position behind the messages that a small page without a filter lacks. For other scans it returns the end
 * of the window: they are worth reading ahead. */
static uint64_t scan_read_end(const struct scan *t, const struct stream *s, uint64_t from)
{
	if (t->is_backward || scan_has_filter(t) || t->msgs_max >= SCAN_READ_MSGS) return t->window_end;
	for (uint64_t count = t->match_count; count < t->msgs_max; count++) {
		const uint64_t seq = stream_next_stored(s, from);
		if (seq == 0) return t->window_end;
		from = seq + 1;
	}
	return u64_min(from, t->window_end);
}

static void scan_read(struct scan *t, uint64_t from)
{
	struct api_request *r = t->request;
	const struct station *s = api_station(r);
	if (!s) return;
	if (from >= t->window_end || scan_is_full(t)) {
		scan_answer(t, station_stream(s), from);
		return;
	}
	uint64_t wanted = scan_has_filter(t) || t->is_backward ? t->window_end - from : t->msgs_max - t->match_count;
	r->read = (struct stream_read) { .done = scan_read_done,
		.from = from,
		.with_dead = t->view_id != 0,
		.filters = &t->subject,
		.filter_count = scan_uses_index(t),
		.max_msgs = (uint32_t)u64_min(wanted, SCAN_READ_MSGS),
		.max_bytes = SCAN_READ_BYTES };
	t->read_end = scan_read_end(t, station_stream(s), from);
	if (!t->view_id) stream_read_end_at(station_stream(s), &r->read, t->read_end);
	(t->view_id ? stream_read_retained_start : stream_read_start)(station_stream(s), &r->read);
}

/* ---- the start ---- */

/* Returns the position before the last `count` messages below `end`, or a later one if they are far apart. */
static uint64_t scan_window_start(const struct stream *s, uint64_t first_seq, uint64_t end, uint64_t count)
{
	for (unsigned masks = 0; end > first_seq && masks < SCAN_MASKS_MAX; masks++) {
		uint64_t base = (end - 1) & ~(uint64_t)63;
		uint64_t live = stream_live_mask(s, base) & UINT64_MAX >> (64 - (end - base));
		while (live) {
			unsigned top = 63 - (unsigned)__builtin_clzll(live);
			if (--count == 0) return base + top;
			live &= ~((uint64_t)1 << top);
		}
		end = u64_max(base % STREAM_BLOCK_SEQS ? base : stream_skip_gap_before(s, base), first_seq);
	}
	return end;
}

static void scan_set_window(struct scan *t, const struct stream *s, const struct stream_state *state)
{
	uint64_t average_bytes = state->msgs ? state->bytes / state->msgs + 1 : 1;
	uint64_t count = scan_has_filter(t) ? SCAN_EXAMINED_MAX : t->msgs_max;
	t->window_start = t->start;
	t->window_end = t->is_backward ? t->start : u64_min(state->last_seq + 1, t->stop);
	if (t->is_backward && state->msgs)
		t->window_start = scan_window_start(
			s, state->first_seq, t->start, u64_min(count, SCAN_EXAMINED_BYTES / average_bytes + 1));
}

/* The view is kept from `position` on, so that a scan whose answer is lost can be repeated. */
static void scan_begin_in_view(struct scan *t, struct stream *s, uint64_t position)
{
	struct api_request *r = t->request;
	uint64_t end;
	if (!t->view_id) t->view_id = scan_view_open(r, s);
	if (!t->view_id) {
		api_refuse(r, JS_UNAVAILABLE, "the partition has too many queries, or the node lacks memory");
		return;
	}
	struct stream_view *view = scan_view_use(r->api, s, t->view_id, &end);
	if (!view) {
		scan_answer_lost_view(t);
		return;
	}

	t->window_end = u64_min(end, t->view_stop);
	t->start = t->window_start = scan_next_in_view(t, view, u64_max(position, 1));
	stream_view_advance(view, position);
	scan_read(t, t->start);
}

static void scan_begin(struct scan *t, uint64_t position)
{
	struct api_request *r = t->request;
	const struct station *s = api_station(r);
	struct stream_state state;
	if (!s) return;
	if (t->view_id || (t->takes_view && stream_replaces_messages(station_stream(s)))) {
		scan_begin_in_view(t, station_stream(s), position);
		return;
	}

	stream_state(station_stream(s), &state);
	t->start = u64_min(u64_max(position, u64_max(state.first_seq, 1)), state.last_seq + 1);
	if (position == state.last_seq + 1 && !t->is_backward && io_now_ns(r->api->io) < t->wait_until_ns) {
		io_timer_start(r->api->io, &t->timer, MILLIS(SCAN_WAIT_STEP_MS));
		return;
	}
	scan_set_window(t, station_stream(s), &state);
	scan_read(t, t->window_start);
}

/* A reader whose messages the stream has lost continues with those that have taken their sequences. */
static void scan_begin_checked(struct scan *t, uint64_t position)
{
	const struct station *s = api_station(t->request);
	struct epochs epochs;
	if (!s) return;
	stream_epochs(station_stream(s), &epochs);
	const uint64_t checked = epochs_check_position(&epochs, position, t->stamp);
	if (checked < position) t->wait_until_ns = 0; /* the reader gets its new position at once */
	scan_begin(t, checked);
}

static void scan_on_timer(struct io_timer *timer)
{
	struct scan *t = CONTAINER_OF(timer, struct scan, timer);
	if (t->request->api->closing)
		api_drop(t->request);
	else
		scan_begin(t, t->start);
}

static void scan_time_found(struct stream_time_search *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, get.time_search);
	if (!scan_has_failed(r, q->result)) scan_begin(scan_of(r), q->seq);
}

static void scan_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct stream_time_search *search = &r->get.time_search;
	if (q->result != OK) {
		api_refuse_err(r, q->result);
	} else if (!r->get.has_start_time) {
		scan_begin_checked(scan_of(r), r->seq);
	} else {
		const struct station *s = api_station(r);
		search->done = scan_time_found;
		if (s && stream_time_search_start(station_stream(s), search)) scan_time_found(search);
	}
}

/* Returns false if the request is answered. */
static bool scan_compile(struct scan *t, struct slice where)
{
	struct expr_error error;
	t->where = expr_compile(where, EXPR_CONDITION, &error);
	if (t->where) {
		t->input = expr_input_new();
		return true;
	}
	(void)js_error_set(&t->request->error, JS_INVALID_JSON, "where: column %u: %s", error.column, error.reason);
	api_fail(t->request);
	return false;
}

static bool scan_compile_query(struct scan *t, const struct station *s, json_t *fields)
{
	struct api_request *r = t->request;
	t->query = query_part_new(fields, stream_config(station_stream(s)), io_random_u64(r->api->io), &r->error);
	if (!t->query) {
		api_fail(r);
		return false;
	}
	if (!t->input) t->input = expr_input_new();
	t->takes_view = json_get_field(fields, "view") != NULL;
	t->view_id = json_get_count(fields, "view");
	t->view_stop = json_get_field(fields, "view_to") ? json_get_count(fields, "view_to") : UINT64_MAX;
	return true;
}

void api_scan(struct api_request *r, struct station *s, json_t *body)
{
	struct scan *t = NEW(struct scan);
	json_t *query = js_json_get(body, "query");
	uint64_t wait_ns = 0;
	struct slice where = SLICE_NULL;
	*t = (struct scan) { .extension.free = scan_free,
		.request = r,
		.body = json_incref(body),
		.stop = UINT64_MAX,
		.msgs_max = SCAN_MSGS_MAX,
		.bytes_max = SCAN_ANSWER_BYTES_MAX,
		.payload_bytes_max = UINT64_MAX,
		.timer.fire = scan_on_timer };
	r->extension = &t->extension;
	const struct js_param params[] = { { "from", JS_U64, &r->seq }, { "stamp", JS_U64, &t->stamp },
		{ "to", JS_U64, &t->stop }, { "time", JS_TIME, &r->get.time_search.time_ns },
		{ "backward", JS_BOOL, &t->is_backward }, { "limit", JS_U64, &t->msgs_max },
		{ "max_bytes", JS_U64, &t->bytes_max }, { "payload_bytes", JS_U64, &t->payload_bytes_max },
		{ "wait", JS_U64, &wait_ns }, { "subject", JS_TEXT, &t->subject }, { "key", JS_TEXT, &t->key },
		{ "header", JS_TEXT, &t->header_name }, { "header_text", JS_TEXT, &t->header_text },
		{ "text", JS_TEXT, &t->text }, { "where", JS_TEXT, &where }, { "binary", JS_BOOL, &t->is_binary } };
	if (!json_is_object(body) || !js_json_params(body, params, COUNT_OF(params), &r->error) || t->msgs_max == 0 ||
		t->bytes_max == 0 || (query && t->is_backward) || (t->subject.n && !subject_is_valid(t->subject))) {
		api_refuse(r, JS_BAD_REQUEST, NULL);
		return;
	}
	text_search_init(&t->in_header, t->header_text);
	text_search_init(&t->in_payload, t->text);
	if (where.n && !scan_compile(t, where)) return;
	if (query && !scan_compile_query(t, s, query)) return;
	r->get.has_start_time = js_json_get(body, "time") != NULL;
	t->msgs_max = u64_min(t->msgs_max, SCAN_MSGS_MAX);
	t->bytes_max = u64_min(t->bytes_max, SCAN_ANSWER_BYTES_MAX);
	t->wait_until_ns = io_now_ns(r->api->io) + u64_min(wait_ns, SECONDS(SCAN_WAIT_S_MAX));
	api_read_after_sync(r, s, scan_synced);
}
