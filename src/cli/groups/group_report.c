/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes group ls` and `info`. A report is the JSON object that --json prints: the state of a group, added up over its
 * partitions. The text is printed from the same object. */
#include "groups/consumer_group.h"

#include "thebes/station.h"

/* ---- the oldest message ---- */

static json_t *message_find(struct nats_conn *conn, const struct options *o, const char *stream, const char *filter,
	uint64_t seq, struct api_failure *f)
{
	json_t *body = json_pack("{s:I,s:s}", "seq", (json_int_t)seq, "next_by_subj", filter && *filter ? filter : ">");
	json_t *reply = api_try(conn, o, body, f, "STREAM.MSG.GET.%s", stream);
	if (f->code == API_NO_MESSAGE) f->code = 0;
	if (!reply) return NULL;
	json_t *found = json_pack("{s:I,s:s}", "seq", (json_int_t)reply_number(reply, "message.seq"), "time",
		reply_text(reply, "message.time"));
	json_decref(reply);
	return found;
}

json_t *consumer_group_next_message(struct nats_conn *conn, const struct options *o, const char *stream, json_t *config,
	uint64_t seq, struct api_failure *f)
{
	json_t *filters = json_object_get(config, "filter_subjects"), *first = NULL;
	size_t count = json_array_size(filters);
	if (count == 0) return message_find(conn, o, stream, reply_text(config, "filter_subject"), seq, f);
	for (size_t i = 0; i < count; i++) {
		json_t *found = message_find(conn, o, stream, json_string_value(json_array_get(filters, i)), seq, f);
		bool is_earlier = found && (!first || reply_number(found, "seq") < reply_number(first, "seq"));
		json_decref(is_earlier || f->code ? first : found);
		if (f->code) return NULL;
		if (is_earlier) first = found;
	}
	return first;
}

/* Returns the oldest message that the consumer has not acknowledged, delivered or not; JSON's null if there is none. Time
 * and age are missing if the message cannot be read, for instance without the permission. */
static json_t *report_oldest(struct nats_conn *conn, const struct options *o, json_t *info, unsigned partition)
{
	struct api_failure f;
	bool is_delivered = reply_number(info, "num_ack_pending") > 0;
	if (!is_delivered && reply_number(info, "num_pending") == 0) return json_null();
	/* an ordered group has moved past the messages that it holds back */
	bool is_ordered = config_metadata(json_object_get(info, "config"), ORDERED_BY_KEY) != NULL;
	long long seq =
		reply_number(info, is_delivered || is_ordered ? "ack_floor.stream_seq" : "delivered.stream_seq") + 1;
	json_t *oldest = consumer_group_next_message(
		conn, o, reply_text(info, "stream_name"), json_object_get(info, "config"), (uint64_t)seq, &f);
	if (!oldest && !f.code) return json_null();
	if (oldest) {
		int64_t age_ns = reply_now_ns(info) - reply_time_ns(oldest, "time");
		reply_set(oldest, "age", json_integer(age_ns > 0 ? age_ns : 0));
	} else {
		oldest = json_pack("{s:I}", "seq", (json_int_t)seq);
	}
	reply_set(oldest, "partition", json_integer(partition));
	reply_set(oldest, "delivered", json_boolean(is_delivered));
	return oldest;
}

/* ---- reports ---- */

static const struct {
	const char *key, *source;
} report_counters[] = { { "lag", "num_pending" }, { "unacknowledged", "num_ack_pending" },
	{ "deliveries", "delivered.consumer_seq" }, { "redelivered", "num_redelivered" },
	{ "dead_letters", "num_dead_letters" } };

static json_t *report_new(const char *station, struct slice consumer, unsigned partition_count)
{
	struct buf name = { 0 };
	consumer_group_print_name(&name, consumer);
	json_t *report = json_pack("{s:s,s:s}", "station", station, "group", buf_str(&name));
	for (size_t i = 0; i < COUNT_OF(report_counters); i++)
		reply_set(report, report_counters[i].key, json_integer(0));
	reply_set(report, "members", json_integer(0));
	reply_set(report, "oldest_unacknowledged", json_null());
	reply_set(report, "missing_partitions", json_integer(partition_count));
	reply_set(report, "partitions", json_array());
	buf_deinit(&name);
	return report;
}

static void report_add_settings(json_t *report, json_t *info)
{
	json_t *backoff = reply_field(info, "config.backoff");
	long long deliveries = reply_number(info, "config.max_deliver");
	reply_set(report, "ack_wait", json_integer(reply_number(info, "config.ack_wait")));
	reply_set(report, "max_deliveries", json_integer(deliveries > 0 ? deliveries : 0));
	reply_set(report, "backoff", backoff ? json_incref(backoff) : json_array());
	const char *ordered_by = config_metadata(json_object_get(info, "config"), ORDERED_BY_KEY);
	if (ordered_by) reply_set(report, "ordered_by", json_string(ordered_by));
	if (!reply_field(info, "config.durable_name")) reply_set(report, "temporary", json_true());
	if (json_is_true(json_object_get(info, "paused"))) reply_set(report, "paused", json_true());
}

static void report_add_partition(json_t *report, struct nats_conn *conn, const struct options *o, json_t *info)
{
	const char *stream = reply_text(info, "stream_name");
	unsigned partition = stream_partition_number(stream);
	json_t *row = json_pack("{s:i,s:s}", "partition", (int)partition, "stream", stream);
	for (size_t i = 0; i < COUNT_OF(report_counters); i++) {
		const char *key = report_counters[i].key;
		long long count = reply_number(info, report_counters[i].source);
		reply_set(row, key, json_integer(count));
		reply_set(report, key, json_integer(reply_number(report, key) + count));
	}
	/* a member waits on every partition, so members are not added up */
	long long members = reply_number(info, "num_waiting") + json_is_true(json_object_get(info, "push_bound"));
	reply_set(row, "members", json_integer(members));
	if (members > reply_number(report, "members")) reply_set(report, "members", json_integer(members));
	reply_set(row, "delivered_seq", json_integer(reply_number(info, "delivered.stream_seq")));
	json_t *oldest = report_oldest(conn, o, info, partition),
	       *known = json_object_get(report, "oldest_unacknowledged");
	reply_set(row, "oldest_unacknowledged", oldest);
	if (json_is_null(known) ||
		(reply_field(oldest, "time") && reply_time_ns(oldest, "time") < reply_time_ns(known, "time")))
		reply_set(report, "oldest_unacknowledged", json_incref(oldest));
	reply_set(report, "missing_partitions", json_integer(reply_number(report, "missing_partitions") - 1));
	(void)json_array_append_new(json_object_get(report, "partitions"), row);
	report_add_settings(report, info);
}

/* Appends "orders billing". */
static void report_print_words(struct buf *to, json_t *report)
{
	buf_append_shell_word(to, reply_text(report, "station"));
	buf_append_byte(to, ' ');
	buf_append_shell_word(to, reply_text(report, "group"));
}

static void report_add_guard(json_t *report, json_t *guard)
{
	struct buf words = { 0 }, text = { 0 };
	if (json_object_get(report, "reset")) return;
	report_print_words(&words, report);
	consumer_group_print_reset(&text, buf_str(&words), guard);
	bool is_running = json_is_true(json_object_get(guard, "push_bound"));
	reply_set(report, "reset", json_pack("{s:b,s:s}", "running", is_running, "remark", buf_str(&text)));
	buf_deinit(&words);
	buf_deinit(&text);
}

json_t *consumer_group_report(const struct consumer_group *g)
{
	json_t *report = report_new(g->station.name, slice_of_str(g->consumer), g->station.count);
	for (unsigned i = 0; i < g->station.count; i++) {
		if (g->parts[i].info) report_add_partition(report, g->conn, g->o, g->parts[i].info);
		if (g->parts[i].guard) report_add_guard(report, g->parts[i].guard);
	}
	return report;
}

/* Returns the name of the consumer, or for a guard that of its group. */
static struct slice report_consumer_name(json_t *info, bool *is_guard)
{
	struct slice name = slice_of_str(reply_text(info, "name")), suffix = SLICE(GUARD_SUFFIX);
	*is_guard = name.n > suffix.n && slice_eq(slice_from(name, name.n - suffix.n), suffix);
	return *is_guard ? slice_first(name, name.n - suffix.n) : name;
}

json_t *consumer_groups_brief(struct nats_conn *conn, const struct options *o, json_t *stream_info)
{
	struct api_failure f;
	if (reply_number(stream_info, "state.consumer_count") == 0) return json_array();
	json_t *list = api_list(conn, o, reply_text(stream_info, "config.name"), &f), *info;
	if (!list) return NULL;
	json_t *groups = json_array();
	size_t i;
	json_array_foreach(json_object_get(list, "consumers"), i, info)
	{
		struct buf name = { 0 };
		bool is_guard;
		consumer_group_print_name(&name, report_consumer_name(info, &is_guard));
		if (!is_guard)
			(void)json_array_append_new(
				groups, json_pack("{s:s,s:I,s:I}", "group", buf_str(&name), "lag",
						(json_int_t)reply_number(info, "num_pending"), "unacknowledged",
						(json_int_t)reply_number(info, "num_ack_pending")));
		buf_deinit(&name);
	}
	json_decref(list);
	return groups;
}

/* ---- text ---- */

/* Appends the age in whole seconds; "-" without a message, "?" if its time is unknown. */
static void report_print_age(struct buf *to, json_t *oldest)
{
	if (json_object_get(oldest, "age"))
		value_print_duration(to, (uint64_t)reply_number(oldest, "age") / NS_PER_S * NS_PER_S);
	else
		buf_append_str(to, json_is_null(oldest) ? "-" : "?");
}

/* Appends what needs the attention of the user, if anything. */
static void report_print_remark(struct buf *to, json_t *report)
{
	if (json_object_get(report, "reset")) {
		buf_append_str(to, reply_text(report, "reset.remark"));
	} else if (json_object_get(report, "temporary")) {
		buf_append_str(to, "temporary");
	} else if (reply_number(report, "missing_partitions") > 0) {
		buf_printf(to, "missing on %lld of the partitions: thebes group add ",
			reply_number(report, "missing_partitions"));
		report_print_words(to, report);
	} else if (json_object_get(report, "paused")) {
		buf_append_str(to, "paused");
	}
}

static void report_print_heading(const char *first)
{
	output_line("%s %10s %9s %11s %11s %8s %11s %10s", first, "LAG", "UNACKED", "DELIVERIES", "REDELIVERED",
		"MEMBERS", "OLDEST SEQ", "AGE");
}

/* Appends the columns of a report or of one of its partitions. */
static void report_print_columns(struct buf *to, json_t *row)
{
	json_t *oldest = json_object_get(row, "oldest_unacknowledged");
	struct buf age = { 0 };
	char seq[24] = "-";
	if (!json_is_null(oldest)) (void)snprintf(seq, sizeof seq, "%lld", reply_number(oldest, "seq"));
	report_print_age(&age, oldest);
	buf_printf(to, " %10lld %9lld %11lld %11lld %8lld %11s %10s", reply_number(row, "lag"),
		reply_number(row, "unacknowledged"), reply_number(row, "deliveries"), reply_number(row, "redelivered"),
		reply_number(row, "members"), seq, buf_str(&age));
	buf_deinit(&age);
}

static void report_print_oldest(json_t *report)
{
	json_t *oldest = json_object_get(report, "oldest_unacknowledged");
	struct buf text = { 0 };
	if (json_is_null(oldest)) return;
	buf_printf(&text, "sequence %lld", reply_number(oldest, "seq"));
	if (json_array_size(json_object_get(report, "partitions")) > 1)
		buf_printf(&text, " of partition %lld", reply_number(oldest, "partition"));
	if (json_object_get(oldest, "age")) {
		buf_append_str(&text, ", stored ");
		report_print_age(&text, oldest);
		buf_append_str(&text, " ago");
	}
	bool is_delivered = json_is_true(json_object_get(oldest, "delivered"));
	output_line(
		"  oldest unacknowledged  %s, %s", buf_str(&text), is_delivered ? "delivered" : "not delivered yet");
	buf_deinit(&text);
}

static void report_print_settings(json_t *report)
{
	json_t *backoff = json_object_get(report, "backoff");
	struct buf waits = { 0 };
	if (!backoff) return; /* no partition has the group */
	for (size_t i = 0; i < json_array_size(backoff); i++) {
		if (i) buf_append_byte(&waits, ',');
		value_print_duration(&waits, (uint64_t)json_integer_value(json_array_get(backoff, i)));
	}
	if (waits.n == 0) value_print_duration(&waits, (uint64_t)reply_number(report, "ack_wait"));
	output_line("  %-22s %s", json_array_size(backoff) ? "backoff" : "ack wait", buf_str(&waits));
	if (reply_number(report, "max_deliveries"))
		output_line("  max deliveries         %lld", reply_number(report, "max_deliveries"));
	else
		output_line("  max deliveries         no limit");
	if (reply_field(report, "ordered_by"))
		output_line("  ordered by             %s", reply_text(report, "ordered_by"));
	buf_deinit(&waits);
}

static void report_print(json_t *report)
{
	json_t *rows = json_object_get(report, "partitions");
	struct buf text = { 0 };
	output_line("  lag                    %lld", reply_number(report, "lag"));
	output_line("  unacknowledged         %lld, %lld of them redelivered", reply_number(report, "unacknowledged"),
		reply_number(report, "redelivered"));
	report_print_oldest(report);
	output_line("  deliveries             %lld", reply_number(report, "deliveries"));
	output_line("  dead letters           %lld", reply_number(report, "dead_letters"));
	output_line("  members                %lld waiting for messages", reply_number(report, "members"));
	report_print_settings(report);
	report_print_remark(&text, report);
	if (text.n) output_line("  remark                 %s", buf_str(&text));
	if (json_array_size(rows) > 1) report_print_heading("  PARTITION");
	for (size_t i = 0; json_array_size(rows) > 1 && i < json_array_size(rows); i++) {
		buf_clear(&text);
		report_print_columns(&text, json_array_get(rows, i));
		output_line("  %9lld%s", reply_number(json_array_get(rows, i), "partition"), buf_str(&text));
	}
	buf_deinit(&text);
}

/* ---- info ---- */

void consumer_group_show(const struct consumer_group *g)
{
	json_t *report = consumer_group_report(g);
	if (g->o->json) {
		(void)output_json(report);
	} else {
		output_line("%s", g->label);
		report_print(report);
	}
	json_decref(report);
}

int cli_group_info(struct nats_conn *conn, const struct options *o)
{
	struct consumer_group g;
	int code = consumer_group_find(&g, conn, o, STATION_FIND_TO_READ);
	if (code == EXIT_DONE) consumer_group_show(&g);
	consumer_group_deinit(&g);
	return code;
}

/* ---- ls ---- */

struct group_list {
	struct nats_conn *conn;  /* borrowed */
	const struct options *o; /* borrowed */
	size_t printed_count;
	bool is_restricted; /* the user may list only some stations, and not the groups of each of them */
};

static void group_list_print(struct group_list *l, json_t *report)
{
	struct buf text = { 0 }, remark = { 0 };
	if (l->o->json) {
		(void)output_json(report);
		return;
	}
	buf_printf(&text, "%-20s %-20s", "STATION", "GROUP");
	if (l->printed_count++ == 0) report_print_heading(buf_str(&text));
	buf_clear(&text);
	buf_printf(&text, "%-20s %-20s", reply_text(report, "station"), reply_text(report, "group"));
	report_print_columns(&text, report);
	report_print_remark(&remark, report);
	output_line("%s%s%s", buf_str(&text), remark.n ? "  " : "", buf_str(&remark));
	buf_deinit(&text);
	buf_deinit(&remark);
}

/* Adds the consumers of one partition to the reports, which are found by the name of their consumers. */
static void group_list_collect(
	struct group_list *l, json_t *reports, const char *station, unsigned partition_count, json_t *consumers)
{
	for (size_t i = 0; i < json_array_size(consumers); i++) {
		json_t *info = json_array_get(consumers, i);
		bool is_guard;
		struct slice name = report_consumer_name(info, &is_guard);
		json_t *report = json_object_getn(reports, (const char *)name.p, name.n);
		if (!report) {
			report = report_new(station, name, partition_count);
			(void)json_object_setn_new_nocheck(reports, (const char *)name.p, name.n, report);
		}
		if (is_guard)
			report_add_guard(report, info);
		else
			report_add_partition(report, l->conn, l->o, info);
	}
}

/* Prints the groups of a station; `streams` has the information of its partitions. */
static int group_list_station(struct group_list *l, const char *station, json_t *streams)
{
	json_t *reports = json_object(), *report;
	struct api_failure f = { 0 };
	const char *name;
	for (size_t i = 0; i < json_array_size(streams) && !f.code; i++) {
		json_t *stream = json_array_get(streams, i);
		if (reply_number(stream, "state.consumer_count") == 0) continue;
		json_t *list = api_list(l->conn, l->o, reply_text(stream, "config.name"), &f);
		group_list_collect(
			l, reports, station, (unsigned)json_array_size(streams), json_object_get(list, "consumers"));
		json_decref(list);
		if (f.code == API_STREAM_NOT_FOUND) f.code = 0; /* removed since it was listed */
	}
	if (!f.code) json_object_foreach(reports, name, report) group_list_print(l, report);
	json_decref(reports);
	if (f.code == API_DENIED && l->is_restricted) return EXIT_DONE;
	return f.code ? cli_fail(l->o, "the groups of %s cannot be listed: %s", station, f.text) : EXIT_DONE;
}

/* Returns an object with an array of streams for each station. The key is the name, after "S" for a station with
 * partitions or "s" for a plain stream, because both may have the same name. */
static json_t *streams_by_station(json_t *streams)
{
	json_t *stations = json_object();
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *info = json_array_get(streams, i);
		const char *stream = reply_text(info, "config.name");
		struct buf key = { 0 };
		if (stream_partition_number(stream)) {
			buf_append_byte(&key, 'S');
			station_name_external(&key, slice_of_str(stream), NULL);
		} else {
			buf_printf(&key, "s%s", stream);
		}
		if (!json_object_get(stations, buf_str(&key))) reply_set(stations, buf_str(&key), json_array());
		(void)json_array_append(json_object_get(stations, buf_str(&key)), info);
		buf_deinit(&key);
	}
	return stations;
}

static int group_list_all(struct group_list *l)
{
	struct api_failure f;
	json_t *list = api_list(l->conn, l->o, NULL, &f), *streams;
	if (!list) return cli_fail(l->o, "%s", f.text);
	l->is_restricted = json_is_true(json_object_get(list, "restricted"));
	json_t *stations = streams_by_station(json_object_get(list, "streams"));
	const char *key;
	int code = EXIT_DONE;
	json_object_foreach(stations, key, streams)
	{
		if (code == EXIT_DONE) code = group_list_station(l, key + 1, streams);
	}
	if (code == EXIT_DONE && json_object_get(list, "doubt"))
		code = cli_fail(l->o, "stations may be missing here: %s", reply_text(list, "doubt.reason"));
	if (code == EXIT_DONE && l->printed_count == 0 && !l->o->json)
		output_line("no groups yet: thebes group add STATION NAME");
	json_decref(stations);
	json_decref(list);
	return code;
}

int cli_group_ls(struct nats_conn *conn, const struct options *o)
{
	struct group_list l = { .conn = conn, .o = o };
	struct station_found f;
	if (o->arg_count == 0) return group_list_all(&l);
	int code =
		station_find(&f, conn, o, STATION_FIND_TO_READ) ? group_list_station(&l, f.name, f.infos) : EXIT_FAILED;
	if (code == EXIT_DONE && l.printed_count == 0 && !o->json)
		output_line("%s has no groups yet: thebes group add %s NAME", f.label, f.word);
	station_found_deinit(&f);
	return code;
}
