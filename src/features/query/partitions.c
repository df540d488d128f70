/* SPDX-License-Identifier: Apache-2.0 */
/* The messages of a query are on the leaders of its partitions, and one answer holds only a part of them. So a query
 * finds the partitions and their ranges, and scans them one after the other, in calls of limited size. */
#include "query_internal.h"

#include <inttypes.h>

#define QUERY_REPEAT_NS MILLIS(250)
#define QUERY_STALL_TIMEOUT_NS SECONDS(20) /* for a partition without a leader */
enum { QUERY_RESTARTS_MAX = 3 };

/* ---- finding ---- */

static void query_add_partition(struct query *q, json_t *info)
{
	const char *stream = json_get_text(info, "config.name");
	uint64_t end = json_get_count(info, "state.last_seq") + 1, stored = json_get_count(info, "state.messages");
	uint64_t first = stored ? u64_min(json_get_count(info, "state.first_seq"), end) : end;
	bool ends_early = aggregate_is_plain(q->plan.aggregate) && q->rows.order_count == 0;
	array_push(&q->partitions, (struct query_partition) { .stream = mem_strdup(stream),
					   .source = (uint32_t)q->at,
					   .number = stream_partition_number(stream),
					   .next = first,
					   .end = end,
					   .stored = stored,
					   .holes = end - first - u64_min(stored, end - first),
					   .wanted = ends_early ? q->rows.limit + 1 : UINT64_MAX,
					   .lacks_since = q->plan.since_ns > 0,
					   .lacks_until = q->plan.until_ns != INT64_MAX });
}

/* A scan cannot tell which value of a key was the current one at the moment of its view. */
static void query_check_history(struct query *q, json_t *info)
{
	const char *stream = json_get_text(info, "config.name");
	if (q->plan.is_log || !query_stream_is_bucket(stream) || json_get_flag(info, "no_leader")) return;
	if (json_get_number(info, "config.max_msgs_per_subject") != 1)
		query_fail(q, 400,
			"%s keeps earlier values of its keys, so a key could count several times: use as_log "
			"(--as-log) "
			"to query all stored changes, or a bucket with a history of 1",
			stream);
}

static void query_add_station(struct query *q, json_t *found)
{
	json_t *infos = json_get_field(found, "partitions");
	const char *name = json_get_text(found, "station");
	if (json_get_field(found, "error")) query_fail_with(q, json_incref(found));
	if (json_get_field(found, "missing_partition"))
		query_fail(q, 409, "partition %lld of %s is missing; name the streams of the others to read them",
			json_get_number(found, "missing_partition"), name);
	for (size_t i = 0; i < q->partitions.count; i++) {
		size_t same = json_array_size(infos) > 1 ? (size_t)q->partitions.items[i].number - 1 : 0;
		if (json_field_is(json_array_get(infos, same), "config.name", q->partitions.items[i].stream))
			query_fail(q, 400, "%s is named twice", name);
	}
	if (json_array_size(infos)) query_check_history(q, json_array_get(infos, 0));
	if (q->error) return;
	for (size_t i = 0; i < json_array_size(infos); i++)
		if (!json_get_flag(json_array_get(infos, i), "no_leader"))
			query_add_partition(q, json_array_get(infos, i));
	partial_copy(q->lack, found);
}

void query_find_step(struct query *q)
{
	json_t *name = json_array_get(json_get_field(q->request, "from"), q->at);
	if (!name) {
		query_advance(q);
		return;
	}
	if (!q->finder)
		q->finder = station_operation_new(
			REQUEST_STATION_INFO, json_pack("{s:O,s:b,s:b}", "station", name, "exact",
						      json_get_flag(q->request, "exact"), "partial", true));
	q->call = operation_next(q->finder);
	if (q->call) return;
	query_add_station(q, operation_result(q->finder));
	operation_free(q->finder);
	q->finder = NULL;
	q->at++;
}

/* ---- scans ---- */

static json_t *query_count_new(uint64_t count) { return json_integer((json_int_t)u64_min(count, INT64_MAX)); }

static void query_call_scan(struct query *q, json_t *scan /* taken */)
{
	buf_clear(&q->scan.subject);
	buf_printf(&q->scan.subject, "STREAM.MSG.GET.%s", q->partitions.items[q->at].stream);
	json_decref(q->scan.body);
	q->scan.body = json_pack("{s:o}", "thebes_scan", scan);
	q->scan.delay_ns = q->give_up_ns ? QUERY_REPEAT_NS : 0;
	q->call = &q->scan;
}

static void query_check_work(struct query *q, uint64_t messages)
{
	if (messages > q->messages_max)
		query_fail(q, 422,
			"the query has to read more than %" PRIu64 " messages (up to %" PRIu64
			"), so it has no result: "
			"narrow it with since and until, or raise max_messages (--max-messages)",
			q->messages_max, q->progress.total);
}

static void query_estimate_work(struct query *q)
{
	uint64_t least = 0;
	ARRAY_EACH (p, &q->partitions) {
		uint64_t span = p->end - p->next;
		q->progress.total += u64_min(span, p->stored);
		least += u64_min(span - u64_min(p->holes, span), p->wanted);
	}
	query_check_work(q, least);
}

void query_locate_step(struct query *q)
{
	for (; q->at < q->partitions.count; q->at++) {
		const struct query_partition *p = &q->partitions.items[q->at];
		if (!p->lacks_since && !p->lacks_until) continue;
		json_t *time = json_get_field(q->fields, p->lacks_since ? "since" : "until");
		query_call_scan(q, json_pack("{s:O,s:i}", "time", time, "to", 0));
		return;
	}
	query_advance(q);
	query_estimate_work(q);
}

static void query_take_position(struct query_partition *p, json_t *answer)
{
	uint64_t position = u64_min(u64_max(json_get_count(answer, "start"), p->next), p->end);
	if (p->lacks_since) {
		p->next = position;
		p->lacks_since = false;
	} else {
		p->is_cut = position < p->end;
		p->end = position;
		p->lacks_until = false;
	}
}

/* An empty partition is scanned too, so that a missing right is always an error. */
void query_scan_step(struct query *q)
{
	if (q->partitions.items[q->at].is_read && ++q->at == q->partitions.count) {
		q->progress.total = q->progress.examined;
		query_advance(q);
		return;
	}
	const struct query_partition *p = &q->partitions.items[q->at];
	json_t *fields = json_copy(q->fields);
	json_field_set(fields, "source", json_integer(p->source));
	json_field_set(fields, "partition", json_integer(p->number));
	json_field_set(fields, "max_messages", query_count_new(q->messages_max - q->progress.examined + 1));
	json_field_set(fields, "max_matches", query_count_new(p->wanted));
	if (!p->has_begun || p->view) json_field_set(fields, "view", query_count_new(p->view));
	if (p->is_cut) json_field_set(fields, "view_to", query_count_new(p->end));
	query_call_scan(q, json_pack("{s:o,s:o,s:o}", "from", query_count_new(p->next), "to", query_count_new(p->end),
				   "query", fields));
}

static const char *query_print_problem(const struct query *q, json_t *problem, struct buf *to)
{
	const struct query_partition *p = &q->partitions.items[q->at];
	buf_clear(to);
	buf_append_str(to, "message ");
	if (p->number) buf_printf(to, "%u:", p->number);
	buf_printf(to, "%lld of %s: %s", json_get_number(problem, "seq"),
		json_string_value(json_array_get(json_get_field(q->request, "from"), p->source)),
		json_get_text(problem, "reason"));
	return buf_str(to);
}

static void query_take_rows(struct query *q, struct query_partition *p, json_t *answer)
{
	json_t *part = json_get_field(answer, "query");
	uint64_t next = json_get_count(answer, "next");
	if (json_get_field(answer, "view")) {
		p->view = json_get_count(answer, "view");
		p->end = u64_max(p->end, json_get_count(answer, "view_end"));
	}
	p->has_begun = true;

	buf_clear(&q->received);
	if (!part)
		query_fail(q, 503, "the leader of %s cannot run queries, because it is not Thebes", p->stream);
	else if (json_get_field(part, "failure"))
		query_fail(q, 422, "%s; leave such messages out with where",
			query_print_problem(q, json_get_field(part, "failure"), &q->result));
	else if (next <= p->next && p->next < p->end)
		query_fail(q, 409, "%s was replaced while the query ran: run it again", p->stream);
	else if (!base64_decode(&q->received, json_get_slice(part, "rows")))
		query_fail(q, 503, "the leader of %s has sent an invalid answer", p->stream);
	q->unfolded = buf_slice(&q->received);
	q->progress.examined += json_get_count(part, "examined");
	q->progress.matched += json_get_count(part, "matched");
	p->wanted -= u64_min(json_get_count(part, "matched"), p->wanted);
	p->next = next;
	p->is_read = next >= p->end || p->wanted == 0;
	query_check_work(q, q->progress.examined);
}

static void query_on_lost_view(struct query *q)
{
	if (q->restart_count < QUERY_RESTARTS_MAX)
		query_restart(q);
	else
		query_fail(q, 503,
			"%s could not be read as of one moment, because its leader keeps changing: run the query again",
			q->partitions.items[q->at].stream);
}

/* Some rows of the partition may be in the table already. So the query starts again, and the lookup leaves it out. */
static void query_on_failed_scan(struct query *q, json_t *answer, uint64_t now_ns)
{
	if (!q->give_up_ns) q->give_up_ns = now_ns + QUERY_STALL_TIMEOUT_NS;
	if (answer_is_outage(answer) && now_ns < q->give_up_ns) return;
	if (!answer_is_outage(answer) || q->partitions.count == 1 || q->has_restarted_for_outage) {
		query_fail_with(q, json_incref(answer));
		return;
	}
	q->has_restarted_for_outage = true;
	q->give_up_ns = 0;
	query_restart(q);
}

void query_take_answer(struct query *q, json_t *answer, uint64_t now_ns)
{
	struct operation_call *call = q->call;
	ASSERT(call && q->phase <= QUERY_SCAN);
	q->call = NULL;
	if (q->phase == QUERY_FIND) {
		operation_answer(q->finder, call, answer, now_ns);
		return;
	}
	if (json_get_field(answer, "error") && !reply_is_error(answer, JS_BAD_REQUEST)) { /* that one: nats-server */
		query_on_failed_scan(q, answer, now_ns);
	} else if (q->phase == QUERY_LOCATE && json_get_field(answer, "start")) {
		q->give_up_ns = 0;
		query_take_position(&q->partitions.items[q->at], answer);
	} else if (json_get_flag(answer, "view_lost")) {
		q->give_up_ns = 0;
		query_on_lost_view(q);
	} else {
		q->give_up_ns = 0;
		query_take_rows(q, &q->partitions.items[q->at], answer);
	}
	json_decref(answer);
}
