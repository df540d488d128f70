/* SPDX-License-Identifier: Apache-2.0 */
/* A consumer cannot show messages without changing something: it is stored, needs more rights, and takes messages from a
 * work queue. So `thebes tail` uses scans, which leave no state on the server. It keeps the positions itself, so that it
 * can repeat a scan on any leader and any connection.
 *
 *   COLLECT   reads backward from the end, and holds the newest messages in memory. Of older ones it notes the positions
 *   REREAD    prints those older ones, reading forward, and then the ones in memory
 *   FOLLOW    reads forward from where COLLECT began, and polls at the end
 *
 * The first two phases leave out a partition without a leader. FOLLOW takes it up when it answers. */
#include "stations/stations.h"

#include <poll.h>
#include <signal.h>

#include "thebes/backoff.h"
#include "thebes/partition_scan.h"
#include "thebes/station.h"

enum {
	TAIL_COUNT_DEFAULT = 10,
	TAIL_HELD_BYTES = 16 * 1024 * 1024,
	TAIL_SCANS_BYTES = 16 * 1024 * 1024, /* of the answers of all partitions */
	TAIL_SCAN_MSGS = 1000,
	TAIL_OUTPUT_BYTES = 64 * 1024,
	TAIL_POLL_MS = 100,
	TAIL_RETRY_MS = 250,
	TAIL_PAUSE_MS_MAX = 2000,
};
#define TAIL_FIRST_TRY_NS SECONDS(5) /* while following; a leader that crashes never answers */
#define TAIL_GROWTH_CHECK_NS SECONDS(2)

enum tail_phase { TAIL_COLLECT, TAIL_REREAD, TAIL_FOLLOW };

struct tail_partition {
	char *stream;         /* owned */
	uint64_t held_from;   /* position: COLLECT holds the messages from here on */
	uint64_t scan_number; /* of its last answered scan, counted over all partitions */
	uint64_t failed_ns;   /* since when its scans fail; 0: the last one was answered */
	uint64_t retry_ns;    /* FOLLOW skips it until then */
	int64_t newest_ns;    /* when the newest message that a scan has seen was stored */
	bool seeks_by_time;   /* its sequences have gone back, so the next scan starts after newest_ns */
	bool may_have_gap;    /* its position is an estimate, so the next scan may start later */
};

static uint64_t tail_count_of(const struct options *o)
{
	return option_is_given(o, "count") ? option_number(o, "count") : TAIL_COUNT_DEFAULT;
}

struct tail {
	struct nats_conn *conn;  /* borrowed */
	const struct options *o; /* borrowed */
	struct station_found station;
	struct partition_scan *scans;      /* owned */
	struct tail_partition *partitions; /* owned, one for each of `scans` */
	unsigned count;
	enum tail_phase phase;
	uint64_t wanted;  /* messages that COLLECT still needs */
	int64_t began_ns; /* by the clock of a leader */
	uint64_t scan_count, shown_count;
	struct buf held; /* formatted messages, the newest first; each is followed by its length in 4 bytes */
	struct buf out;
	bool has_warned_of_gap;
	int code; /* the run ends when this is not EXIT_DONE */
};

static void tail_add_partition(struct tail *t, const char *stream, struct partition_scan scan)
{
	t->scans = mem_realloc(t->scans, (t->count + 1) * sizeof *t->scans);
	t->partitions = mem_realloc(t->partitions, (t->count + 1) * sizeof *t->partitions);
	scan.index = t->count++;
	t->scans[scan.index] = scan;
	t->partitions[scan.index] = (struct tail_partition) { .stream = mem_strdup(stream) };
}

static void tail_deinit(struct tail *t)
{
	for (unsigned i = 0; i < t->count; i++) {
		json_decref(t->scans[i].messages);
		mem_free(t->partitions[i].stream);
	}
	mem_free(t->scans);
	mem_free(t->partitions);
	buf_deinit(&t->held);
	buf_deinit(&t->out);
	station_found_deinit(&t->station);
}

/* ---- output ---- */

static void tail_flush(struct tail *t)
{
	if (t->code == EXIT_DONE && t->out.n) t->code = output_write(t->o, buf_slice(&t->out));
	if (t->code == EXIT_DONE && stop_signal()) t->code = EXIT_SIGNAL + stop_signal();
	buf_clear(&t->out);
}

/* Appends the partition's next message in the format of `thebes consume`. */
static void tail_format_head(const struct tail *t, const struct partition_scan *p, struct buf *to)
{
	const struct wire_op op = { .subject = p->head.subject, .header = p->head.header, .payload = p->head.payload };
	const struct delivery place = {
		.stream = slice_of_str(t->partitions[p->index].stream), .seq = p->head.seq, .time_ns = p->head.time_ns
	};
	output_message(to, t->o, &op, false, &place);
}

/* Ends early after a signal, or if the reader has closed the pipe. */
static void tail_pause(struct tail *t, uint64_t ms)
{
	const uint64_t until_ns = clock_ns() + MILLIS(ms);
	tail_flush(t);
	while (t->code == EXIT_DONE && clock_ns() < until_ns) {
		(void)poll(NULL, 0, (int)u64_min(ms, TAIL_POLL_MS));
		if (output_is_unread()) t->code = EXIT_SIGNAL + SIGPIPE;
		if (stop_signal()) t->code = EXIT_SIGNAL + stop_signal();
	}
}

/* ---- failed scans ---- */

static void tail_reconnect(struct tail *t, const char *reason)
{
	const char *label = t->station.label;
	cli_warn(t->o, "%s: %s; reconnecting until Ctrl-C", label, reason);
	for (uint64_t ms = TAIL_POLL_MS; t->code == EXIT_DONE; ms = backoff_next(ms, TAIL_POLL_MS, TAIL_PAUSE_MS_MAX)) {
		t->conn->is_broken = true; /* nothing more is sent on it */
		nats_conn_close(t->conn);
		const bool is_open = nats_conn_open(t->conn, t->o);
		if (is_open) {
			cli_warn(t->o, "%s: reconnected", label);
			return;
		}
		if (t->conn->is_denied) t->code = cli_fail(t->o, "%s: cannot reconnect: %s", label, t->conn->why);
		tail_pause(t, ms);
	}
}

/* Returns false if it is the last partition that can be read. */
static bool tail_leave_out(struct tail *t, struct tail_partition *part)
{
	struct partition_scan *p = &t->scans[part - t->partitions];
	bool has_other = false;
	for (unsigned i = 0; i < t->count; i++) has_other |= i != p->index && !t->scans[i].is_unavailable;
	if (!has_other) return false;

	p->is_unavailable = true;
	if (!p->has_started) p->since_ns = t->began_ns;
	if (!part->failed_ns) part->failed_ns = clock_ns();
	partial_mark(t->station.lack, part->stream);
	return true;
}

/* A request to a partition without a leader is answered only after seconds, in which the others would wait. */
static bool tail_may_have_leader(struct tail *t, struct tail_partition *part)
{
	struct api_failure f;
	if (!part->failed_ns || t->count == 1) return true;
	json_decref(api_try(t->conn, t->o, json_pack("{s:b}", JS_NO_WAIT, true), &f, "STREAM.INFO.%s", part->stream));
	if (f.code != js_error_code(JS_STREAM_NO_LEADER)) return true;
	part->retry_ns = clock_ns() + MILLIS(TAIL_PAUSE_MS_MAX);
	return false;
}

/* Handles a scan that may succeed later, on another leader or another connection. */
static void tail_on_outage(struct tail *t, struct tail_partition *part, const struct api_failure *f, uint64_t sent_ns)
{
	const struct options *o = t->o;
	const bool is_connected = f->code != API_NO_REPLY || nats_conn_flush(t->conn);
	if (!is_connected && option_flag(o, "follow") && !option_flag(o, "no-reconnect")) {
		tail_reconnect(t, f->text);
		return;
	}

	const bool is_new = part->failed_ns == 0;
	if (is_new) part->failed_ns = sent_ns;
	const bool is_overdue = t->phase != TAIL_FOLLOW && clock_ns() - part->failed_ns >= o->timeout_ns;
	if (is_connected && is_overdue && !tail_may_have_leader(t, part) && tail_leave_out(t, part)) return;
	if (!is_connected || (!option_flag(o, "follow") && is_overdue)) {
		t->code = cli_fail(o, "%s: %s", t->station.label, f->text);
		return;
	}

	if (is_new && option_flag(o, "follow"))
		cli_warn(o, "stream %s: %s; retrying until Ctrl-C", part->stream, f->text);
	if (t->phase == TAIL_FOLLOW)
		part->retry_ns = clock_ns() + MILLIS(TAIL_RETRY_MS); /* the other partitions continue */
	else
		tail_pause(t, TAIL_RETRY_MS);
}

static void tail_on_failure(struct tail *t, struct tail_partition *part, const struct api_failure *f, uint64_t sent_ns)
{
	const struct station_found *s = &t->station;
	if (f->code == API_NO_REPLY || f->code == API_UNAVAILABLE)
		tail_on_outage(t, part, f, sent_ns);
	else if (f->code == API_STREAM_NOT_FOUND)
		t->code = cli_fail(t->o, "%s was removed (`thebes station ls` lists the others)", s->label);
	else if (api_failure_is_lack_of_scans(f))
		t->code = cli_fail(t->o,
			"the server of %s is not Thebes, and cannot serve tail: use `thebes consume "
			"--since 1h %s`",
			s->label, s->word);
	else
		t->code = cli_fail(t->o, "%s: %s", s->label, f->text);
}

/* ---- scans ---- */

static json_t *tail_scan_request(const struct tail *t, const struct partition_scan *p)
{
	const struct tail_partition *part = &t->partitions[p->index];
	json_t *scan = json_pack("{s:i}", "max_bytes", TAIL_SCANS_BYTES / t->count);
	partition_scan_set_from(p, scan);
	if (part->seeks_by_time) json_field_set(scan, "time", json_time_new(part->newest_ns + 1));
	if (p->since_ns) {
		json_field_set(scan, "time", json_time_new(p->since_ns));
		json_field_set(scan, "to", json_integer(0)); /* only finds the position */
	}
	if (t->phase == TAIL_REREAD) json_field_set(scan, "to", json_integer((json_int_t)part->held_from));
	if (t->phase == TAIL_COLLECT) {
		const uint64_t wanted = u64_max(u64_min(t->wanted, TAIL_SCAN_MSGS), 1);
		const bool needs_payloads = t->wanted > 0 && t->held.n < TAIL_HELD_BYTES;
		json_field_set(scan, "backward", json_true());
		json_field_set(scan, "limit", json_integer((json_int_t)partition_scan_limit(p, t->count, wanted)));
		if (!needs_payloads) json_field_set(scan, "payload_bytes", json_integer(0));
	}
	return json_pack("{s:o}", "thebes_scan", scan);
}

/* A stream that is restored or created again has new messages under the sequences that were shown. */
static void tail_on_sequences_gone_back(struct tail *t, struct partition_scan *p)
{
	struct tail_partition *part = &t->partitions[p->index];
	cli_warn(
		t->o, "stream %s has gone back to earlier sequences; continuing with its newer messages", part->stream);
	part->seeks_by_time = true;
	p->remaining = 1;
}

/* The partition had no leader at the start, when its end was at `start`. Any of the messages that were asked for may be there. */
static void tail_take_up(struct tail *t, struct partition_scan *p, uint64_t start)
{
	const uint64_t from = start - u64_min(tail_count_of(t->o), start - (start > 0));
	*p = (struct partition_scan) { .index = p->index, .next = from, .remaining = 1, .has_started = true };
	t->partitions[p->index].may_have_gap = true;
}

static void tail_on_answer(struct tail *t, struct partition_scan *p, json_t *answer)
{
	struct tail_partition *part = &t->partitions[p->index];
	const uint64_t start = json_get_count(answer, "start");
	const bool continues = t->phase != TAIL_COLLECT && !part->seeks_by_time;
	if (part->failed_ns && option_flag(t->o, "follow") && t->count > 1)
		cli_warn(t->o, "stream %s answers again", part->stream);
	part->failed_ns = 0;
	part->scan_number = ++t->scan_count;
	part->seeks_by_time = false;

	if (p->since_ns) {
		tail_take_up(t, p, start);
		return;
	}
	if (continues && start < p->next && t->phase == TAIL_FOLLOW) {
		tail_on_sequences_gone_back(t, p);
		return;
	}
	if (continues && start > p->next && !t->has_warned_of_gap && !part->may_have_gap) {
		cli_warn(t->o, "some messages of %s were removed before they could be shown", t->station.label);
		t->has_warned_of_gap = true;
	}

	part->may_have_gap = false;
	partition_scan_add_answer(p, answer);
	if (t->phase == TAIL_REREAD && p->next >= part->held_from) p->remaining = 0;
	if (p->messages && p->head.time_ns > part->newest_ns) part->newest_ns = p->head.time_ns;
	if (p->has_reached && p->reached_ns > part->newest_ns) part->newest_ns = p->reached_ns;
}

static void tail_scan(struct tail *t, struct partition_scan *p)
{
	struct tail_partition *part = &t->partitions[p->index];
	struct options hasty = *t->o;
	struct api_failure f;
	tail_flush(t);
	if (t->code != EXIT_DONE) return;

	const uint64_t sent_ns = clock_ns();
	if (t->phase == TAIL_FOLLOW && !part->failed_ns)
		hasty.timeout_ns = u64_min(hasty.timeout_ns, TAIL_FIRST_TRY_NS);
	json_t *answer = api_try(t->conn, &hasty, tail_scan_request(t, p), &f, "STREAM.MSG.GET.%s", part->stream);
	if (answer)
		tail_on_answer(t, p, answer);
	else
		tail_on_failure(t, part, &f, sent_ns);
	json_decref(answer);
}

/* While following, a partition that was at its end may have received an earlier message before `first` was scanned. */
static bool tail_needs_scan(const struct tail *t, const struct partition_scan *p, const struct partition_scan *first)
{
	const struct tail_partition *part = &t->partitions[p->index];
	if (p->messages || (t->phase == TAIL_FOLLOW && part->failed_ns)) return false; /* tail_follow retries it */
	if (partition_scan_may_precede(p, first, t->phase == TAIL_COLLECT)) return true;
	return t->phase == TAIL_FOLLOW && first && part->scan_number < t->partitions[first->index].scan_number;
}

/* Returns the partition whose head is the next message; NULL at the end of all partitions, or when the run has ended. */
static struct partition_scan *tail_next(struct tail *t)
{
	while (t->code == EXIT_DONE) {
		struct partition_scan *first = partition_scans_first(t->scans, t->count, t->phase == TAIL_COLLECT);
		bool has_scanned = false;
		for (struct partition_scan *p = t->scans; p < t->scans + t->count; p++) {
			if (!tail_needs_scan(t, p, first)) continue;
			tail_scan(t, p);
			has_scanned = true;
		}
		if (!has_scanned) return first;
	}
	return NULL;
}

/* ---- the phases ---- */

static void tail_hold_head(struct tail *t, struct partition_scan *p)
{
	const size_t at = t->held.n;
	tail_format_head(t, p, &t->held);
	buf_append_le32(&t->held, (uint32_t)(t->held.n - at));
}

static void tail_collect(struct tail *t)
{
	struct partition_scan *p = tail_next(t); /* finds the end of each partition, also for -n 0 */
	for (; p && t->wanted && t->held.n < TAIL_HELD_BYTES; p = t->wanted ? tail_next(t) : NULL) {
		tail_hold_head(t, p);
		partition_scan_drop_head(p);
		t->wanted--;
	}
	for (unsigned i = 0; i < t->count; i++)
		t->partitions[i].held_from = partition_scan_position(&t->scans[i], true);

	for (; p && t->wanted; p = t->wanted ? tail_next(t) : NULL) {
		partition_scan_drop_head(p);
		t->wanted--;
	}
}

/* Starts a phase that reads forward. The first position of each partition stays in `start`. */
static void tail_turn_forward(struct tail *t, enum tail_phase phase)
{
	ASSERT(phase == t->phase + 1);
	t->phase = phase;
	for (struct partition_scan *p = t->scans; p < t->scans + t->count; p++) {
		if (p->is_unavailable) { /* FOLLOW continues at its end, or at since_ns */
			p->next = p->start;
			continue;
		}
		const uint64_t from = phase == TAIL_REREAD ? partition_scan_position(p, true) : p->start;
		json_decref(p->messages);
		*p = (struct partition_scan) { .index = p->index,
			.start = p->start,
			.next = from,
			.stamp = partition_scan_stamp(p, from),
			.epochs = p->epochs,
			.has_started = true };
		if (phase == TAIL_REREAD) p->remaining = from < t->partitions[p->index].held_from;
	}
}

/* A busy station has no end, so the caller gives a deadline if it has other work. */
static void tail_print_available(struct tail *t, uint64_t until_ns)
{
	for (struct partition_scan *p = tail_next(t); p; p = clock_ns() < until_ns ? tail_next(t) : NULL) {
		tail_format_head(t, p, &t->out);
		partition_scan_drop_head(p);
		t->shown_count++;
	}
}

static void tail_print_held(struct tail *t)
{
	for (size_t end = t->held.n; end > 0 && t->code == EXIT_DONE; t->shown_count++) {
		const size_t bytes = le32_get(t->held.p + end - 4);
		end -= bytes + 4;
		buf_append(&t->out, t->held.p + end, bytes);
		if (t->out.n >= TAIL_OUTPUT_BYTES) tail_flush(t);
	}
	tail_flush(t);
	buf_deinit(&t->held);
}

/* Returns true if the station has got one more partition. Asks for names, because a missing stream would count as an error
 * of the API. */
static bool tail_add_next_partition(struct tail *t, struct api_failure *f)
{
	struct buf stream = { 0 };
	station_name_internal(&stream, slice_of_str(t->station.name),
		stream_partition_number(t->partitions[t->count - 1].stream) + 1);
	json_t *reply =
		api_try(t->conn, t->o, json_pack("{s:s+}", "subject", buf_str(&stream), ".>"), f, "STREAM.NAMES");

	json_t *names = json_object_get(reply, "streams");
	bool exists = false;
	for (size_t i = 0; i < json_array_size(names); i++)
		exists |= slice_eq(json_slice(json_array_get(names, i)), buf_slice(&stream));
	if (exists) tail_add_partition(t, buf_str(&stream), (struct partition_scan) { .next = 1, .has_started = true });
	json_decref(reply);
	buf_deinit(&stream);
	return exists;
}

static void tail_follow(struct tail *t)
{
	uint64_t growth_check_ns = t->station.is_station ? clock_ns() + TAIL_GROWTH_CHECK_NS : UINT64_MAX;
	while (t->code == EXIT_DONE) {
		struct api_failure f = { 0 };
		for (bool has_grown = clock_ns() >= growth_check_ns; has_grown;) {
			has_grown = tail_add_next_partition(t, &f);
			growth_check_ns = f.code == API_DENIED ? UINT64_MAX : clock_ns() + TAIL_GROWTH_CHECK_NS;
		}

		const uint64_t shown_before = t->shown_count;
		for (struct partition_scan *p = t->scans; p < t->scans + t->count; p++)
			if (!p->messages && clock_ns() >= t->partitions[p->index].retry_ns &&
				tail_may_have_leader(t, &t->partitions[p->index]))
				tail_scan(t, p);
		tail_print_available(t, clock_ns() + TAIL_GROWTH_CHECK_NS);

		/* An idle station gets at most about 1,000 scans a second, however many partitions it has. */
		if (t->shown_count == shown_before) tail_pause(t, u64_max(TAIL_POLL_MS, t->count));
	}
}

static void tail_run(struct tail *t)
{
	const struct options *o = t->o;
	const struct station_found *s = &t->station;
	for (unsigned i = 0; i < s->count; i++)
		tail_add_partition(t, s->streams[i], (struct partition_scan) { .next = INT64_MAX });
	t->began_ns = reply_now_ns(infos_first_led(s->infos));
	for (unsigned i = 0; i < s->count; i++)
		if (json_get_flag(json_array_get(s->infos, i), "no_leader")) (void)tail_leave_out(t, &t->partitions[i]);
	stop_catch_signals();

	tail_collect(t);
	tail_turn_forward(t, TAIL_REREAD);
	tail_print_available(t, UINT64_MAX);
	tail_print_held(t);
	const int code = t->code == EXIT_DONE ? cli_warn_partial(o, s->lack) : EXIT_DONE;
	if (option_flag(o, "follow")) {
		tail_turn_forward(t, TAIL_FOLLOW);
		tail_follow(t);
	}
	if (t->code != EXIT_DONE) return;

	if (s->missing)
		t->code = cli_fail(o, "%s was read without its missing partition %u", s->label, s->missing);
	else if (code != EXIT_DONE)
		t->code = code;
	else if (!t->shown_count && t->wanted && !o->json)
		cli_warn(o, "%s has no messages (-f waits for new ones)", s->label);
}

int cli_tail(struct nats_conn *conn, const struct options *o)
{
	struct tail t = { .conn = conn, .o = o };
	t.wanted = tail_count_of(o);
	t.code = station_find(&t.station, conn, o, STATION_FIND_TO_READ_PART) ? EXIT_DONE : EXIT_FAILED;
	if (t.code == EXIT_DONE) tail_run(&t);

	const int code = t.code;
	tail_deinit(&t);
	return code;
}
