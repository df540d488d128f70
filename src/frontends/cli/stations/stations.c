/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes station ls`, `info`, `purge` and `rm`. */
#include "dead_letters/dead_letters.h"
#include "stations/loss.h"
#include "flow_warnings.h"
#include "schemas/schemas.h"
#include "stations/partitions.h"
#include "groups/jobs.h"
#include "reports.h"

#include <stdlib.h>

#include "thebes/auth_creator.h"
#include "thebes/base/command_words.h"
#include "thebes/job_report.h"
#include "thebes/station.h"
#include "thebes/station_page.h"
#include "thebes/stream/replicas.h"

/* ---- ls ---- */

static bool info_has_early_acks(json_t *info) { return json_field_is(info, "thebes_acks", "early"); }

static bool info_asks_for_early_acks(json_t *info)
{
	return slice_eq_str(SLICE("early"), config_metadata(json_object_get(info, "config"), ACKS_KEY));
}

/* Prints the stream's reply, with the station's name first. */
static void print_stream_json(json_t *info)
{
	json_t *all = json_object();
	struct buf name = { 0 };
	unsigned partition;
	station_name_external(&name,
		slice_of_str(json_string_value(json_object_get(json_object_get(info, "config"), "name"))), &partition);
	(void)json_object_set_new(all, "station", json_string(buf_str(&name)));
	(void)json_object_set_new(all, "partition", json_integer(partition));
	(void)json_object_set_new(all, "acks", json_string(info_has_early_acks(info) ? "early" : "synced"));
	(void)json_object_update(all, info);
	if (json_get_flag(info, "no_leader")) partial_mark(all, json_get_text(info, "config.name"));
	static const char *const of_the_answer[] = { "type", "total", "offset", "limit", "thebes_acks" };
	for (size_t i = 0; i < COUNT_OF(of_the_answer); i++) (void)json_object_del(all, of_the_answer[i]);
	(void)output_json(all);
	json_decref(all);
	buf_deinit(&name);
}

/* Appends the texts of an array, or one field of each of its objects, separated by commas; "-" if there are none. */
static void column_print_list(struct buf *to, json_t *items, const char *key /* may be NULL */)
{
	for (size_t i = 0; i < json_array_size(items); i++) {
		json_t *item = json_array_get(items, i);
		const char *text = json_string_value(key ? json_object_get(item, key) : item);
		buf_printf(to, "%s%s", i ? "," : "", text ? text : "");
	}
	if (json_array_size(items) == 0) buf_append_byte(to, '-');
}

static void row_add_wide_cells(struct table *table, json_t *info)
{
	struct buf text = { 0 };
	if (json_object_get(info, "groups")) {
		table_add_number(table, json_get_number(info, "lag"));
		column_print_list(&text, json_object_get(info, "groups"), "group");
		table_add_buf(table, &text);
	} else {
		table_add_text(table, "?");
		table_add_text(table, "?");
	}

	column_print_list(&text, json_get_field(info, "config.subjects"), NULL);
	table_add_buf(table, &text);
}

static void station_add_row(struct table *table, json_t *info, bool is_wide)
{
	struct buf name = { 0 }, remark = { 0 };
	unsigned partition;
	station_name_external(&name, slice_of_str(json_get_text(info, "config.name")), &partition);
	table_add_buf(table, &name);
	table_add_number(table, partition);
	table_add_number(table, json_get_number(info, "state.messages"));
	table_add_size(table, json_get_number(info, "state.bytes"));
	table_add_number(table, json_get_number(info, "state.consumer_count"));
	if (is_wide) row_add_wide_cells(table, info);

	if (is_wide)
		jobs_print_remark(&remark, json_object_get(info, "jobs"));
	else if (json_get_number(info, "jobs.delayed"))
		buf_printf(&remark, "%lld delayed", json_get_number(info, "jobs.delayed"));
	/* A stream in memory has them unasked, and scripts rely on its five columns. */
	bool is_unasked = json_field_is(info, "config.storage", "memory") && !info_asks_for_early_acks(info);
	if (info_has_early_acks(info) && (is_wide || !is_unasked)) buf_append_str(&remark, "  early acks");
	if (json_get_flag(info, "no_leader")) buf_append_str(&remark, "  no leader");
	if (json_object_get(info, "doubt")) buf_append_str(&remark, "  damaged, read-only");
	table_end_row(table, buf_str(&remark));
	buf_deinit(&remark);
}

static void info_add_group(void *info, json_t *report)
{
	const char *name = json_get_text(report, "group");
	json_t *jobs = json_object_get(info, "group_jobs");
	if (json_object_get(jobs, name) || !json_get_field(report, "jobs")) return; /* or only its guard exists */
	json_t *row = json_object();
	members_copy(row, report, (const char *const[]) { "group", "lag", "unacknowledged", NULL });
	(void)json_array_append_new(json_object_get(info, "groups"), row);
	(void)json_object_set(jobs, name, json_object_get(report, "jobs"));
	(void)json_object_set(json_object_get(info, "group_states"), name, json_object_get(report, "state"));
}

/* Adds the groups that did not fit into the answer. */
static void infos_complete_groups(struct nats_conn *conn, const struct options *o, json_t *infos, struct api_failure *f)
{
	for (size_t i = 0; i < json_array_size(infos) && !f->code; i++) {
		json_t *info = json_array_get(infos, i);
		if (json_object_del(info, GROUPS_OMITTED_KEY) != 0) continue;
		json_t *body = json_pack("{s:s,s:b}", "station", json_get_text(info, "config.name"), "exact", true);
		json_decref(station_request_pages(conn, o, REQUEST_GROUP_LIST, body, info_add_group, info, f));
	}
}

/* Returns the last page of the list; NULL after a failure. Its "partitions" are the streams of all pages, except with
 * --json, which prints each page at once. */
static json_t *stations_list(struct nats_conn *conn, const struct options *o, bool with_groups, struct api_failure *f)
{
	json_t *all = json_array(), *page = NULL;
	bool is_partial = false;
	do {
		json_t *body = json_pack("{s:I,s:b,s:b}", "offset", json_get_number(page, "next_offset"), "groups",
			with_groups, "partial", true);
		json_decref(page);
		page = station_request(conn, o, REQUEST_STATION_LIST, body, f);
		json_t *infos = json_object_get(page, "partitions");
		infos_complete_groups(conn, o, infos, f);
		for (size_t i = 0; i < json_array_size(infos) && !f->code; i++) {
			json_t *info = json_array_get(infos, i);
			if (o->json) print_stream_json(info);
			(void)json_object_del(info, "group_states");
			(void)json_object_del(info, "group_jobs");
			if (!o->json) (void)json_array_append(all, info);
		}
		station_warn_unavailable(o, page);
		is_partial |= json_get_flag(page, "partial") && json_get_flag(page, "restricted");
	} while (!f->code && json_get_number(page, "next_offset") > 0);
	json_field_set(page, "partitions", all);
	json_field_set(page, "partial", json_boolean(is_partial));
	if (!f->code) return page;
	json_decref(page);
	return NULL;
}

static int stream_compare(const void *a, const void *b)
{
	return strverscmp(
		json_get_text(*(json_t *const *)a, "config.name"), json_get_text(*(json_t *const *)b, "config.name"));
}

/* Puts partition 2 before partition 10. */
static void streams_sort(json_t *streams)
{
	const size_t count = json_array_size(streams);
	json_t **sorted = mem_alloc((count + 1) * sizeof(json_t *));
	for (size_t i = 0; i < count; i++) sorted[i] = json_incref(json_array_get(streams, i));
	qsort(sorted, count, sizeof(json_t *), stream_compare);
	for (size_t i = 0; i < count; i++) (void)json_array_set_new(streams, i, sorted[i]);
	mem_free(sorted);
}

int cli_station_ls(struct nats_conn *conn, const struct options *o)
{
	struct api_failure f;
	bool is_wide = option_flag(o, "wide") || o->is_terminal; /* scripts rely on five columns */
	json_t *list = stations_list(conn, o, o->json || is_wide, &f), *streams = json_object_get(list, "partitions");
	if (!list) return cli_fail(o, "%s", f.text);
	if (o->is_terminal && !o->json) streams_sort(streams);

	static const struct column columns[] = { { "STATION", -32, 0 }, { "PARTITION", 9, 0 }, { "MESSAGES", 12, 0 },
		{ "BYTES", 14, 0 }, { "GROUPS", 9, 0 } };
	const unsigned optional = option_flag(o, "wide") ? 0 : COLUMN_OPTIONAL;
	const struct column wide_columns[] = { { "LAG", 10, 0 }, { "GROUP NAMES", -24, COLUMN_SPACED | optional },
		{ "SUBJECTS", 0, optional } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	if (is_wide) table_add_columns(&table, wide_columns, COUNT_OF(wide_columns));
	for (size_t i = 0; i < json_array_size(streams); i++)
		station_add_row(&table, json_array_get(streams, i), is_wide);
	table_finish(&table);

	int code = json_get_flag(list, "partial") ? EXIT_PARTIAL : EXIT_DONE;
	if (json_get_field(list, "doubt.reason"))
		code = cli_fail(o, "stations may be missing here: %s", json_get_text(list, "doubt.reason"));
	else if (json_array_size(streams) == 0 && !o->json && json_get_flag(list, "restricted"))
		output_line("no stations that this user has permission to use");
	else if (json_array_size(streams) == 0 && !o->json)
		output_line("no stations yet: thebes station add NAME");
	station_warn_of_hidden(o, list);
	json_decref(list);
	return code;
}

/* ---- info, purge, rm ---- */

/* Prints one line for each limit. `each` ends those that apply to a partition. */
static void show_limits(json_t *config, const char *each)
{
	const long long msgs = json_get_number(config, "max_msgs"), bytes = json_get_number(config, "max_bytes");
	const long long subject_msgs = json_get_number(config, "max_msgs_per_subject");
	const long long msg_bytes = json_get_number(config, "max_msg_size"),
			age_ns = json_get_number(config, "max_age");

	if (msgs > 0) output_field(12, "at most", "%lld messages%s", msgs, each);
	if (bytes > 0) output_field(12, "at most", "%s%s", limit_shown(bytes).text, each);
	if (subject_msgs > 0) output_field(12, "at most", "%lld messages per subject", subject_msgs);
	if (msg_bytes > 0) output_field(12, "at most", "%s per message", limit_shown(msg_bytes).text);
	if (age_ns > 0) output_field(12, "kept for", "%s", duration_shown(age_ns).text);
	if (config_keeps_for_ever(config)) output_field(12, "kept", "for ever");
}

/* Appends a value of the metadata, which has durations such as 720h0m0s, and sizes in bytes. */
static void metadata_print_shown(struct buf *to, enum setting_type type, const char *written)
{
	const bool has_durations = type == SETTING_DURATION || type == SETTING_DURATIONS;
	struct slice list = slice_of_str(written), item;
	uint64_t number;
	if (type == SETTING_SIZE && slice_to_u64(list, &number) == OK && number <= INT64_MAX) {
		buf_append_str(to, limit_shown((long long)number).text);
	} else if (has_durations && terminal_width()) {
		for (const char *comma = ""; value_next_item(&list, &item); comma = ",") {
			buf_append_str(to, comma);
			if (value_parse_duration(item, &number))
				value_print_duration(to, number);
			else
				buf_append_slice(to, item);
		}
	} else {
		buf_append_str(to, written);
	}
}

static void show_acks(json_t *info)
{
	if (info_has_early_acks(info))
		output_field(12, "acks", "early: a crash can lose the last acknowledged messages");
	else if (info_asks_for_early_acks(info))
		output_field(12, "acks", "synced: the server does not allow the requested mode");
}

static void show_tier(json_t *config)
{
	const char *tier = config_metadata(config, "thebes.tier");
	const char *local_age = config_metadata(config, "thebes.tier.local_max_age");
	const char *local_bytes = config_metadata(config, "thebes.tier.local_max_bytes");
	struct buf age = { 0 }, bytes = { 0 };
	metadata_print_shown(&age, SETTING_DURATION, local_age ? local_age : "1h");
	if (local_bytes) metadata_print_shown(&bytes, SETTING_SIZE, local_bytes);

	if (tier && (local_age || !local_bytes)) output_field(12, "moved", "to tier %s after %s", tier, buf_str(&age));
	if (tier && local_bytes) output_field(12, "moved", "to tier %s beyond %s", tier, buf_str(&bytes));
	buf_deinit(&age);
	buf_deinit(&bytes);
}

/* Prints nothing for a setting that is off. */
static void show_setting(const struct setting *row, json_t *value, json_t *config)
{
	const char *written = row->metadata ? config_metadata(config, row->metadata) : json_string_value(value);
	json_int_t number = json_integer_value(value);
	struct buf text = { 0 };
	if (row->type == SETTING_FLAG) {
		if (json_is_true(value))
			output_field(12, row->info.label, "%s%s", terminal_width() ? "yes: " : "", row->info.text);
		return;
	}
	if (!written && number <= 0) return;
	if (written || row->metadata)
		metadata_print_shown(&text, row->type, written ? written : row->fallback);
	else if (row->type == SETTING_DURATION)
		buf_append_str(&text, duration_shown(number).text);
	else
		buf_append_u64(&text, (uint64_t)number);
	output_field(12, row->info.label, "%s%s%s", row->info.text, *row->info.text ? " " : "", buf_str(&text));
	buf_deinit(&text);
}

/* Prints either the settings that belong to a retention, or the others. */
static void show_settings(json_t *config, bool of_retention)
{
	json_t *settings = station_settings_of(config, true);
	for (const struct setting *row = station_settings; row->key; row++) {
		json_t *value = json_object_get(settings, row->key);
		if (!value || slice_eq(slice_of_str(row->needs), SLICE("retention")) != of_retention) continue;
		if (row->info.label) show_setting(row, value, config);
		if (strcmp(row->key, "tier") == 0) show_tier(config);
		if (strcmp(row->key, "compression") == 0 && json_field_is(settings, row->key, "s2"))
			output_field(12, "compression", "s2");
		if (strcmp(row->key, "batches") == 0)
			output_field(12, "batches", "%s",
				json_field_is(settings, row->key, "all") ? "atomic and fast"
									 : json_string_value(value));
	}
	json_decref(settings);
}

static void show_stage_in_words(const char *name, long long count)
{
	static const struct {
		const char *name, *label, *text;
	} stages[] = { { "duplicate_id", "duplicates", "dropped for a repeated id" },
		{ "duplicate_content", "duplicates", "dropped for a repeated payload" },
		{ "expectations", "refused", "for a failed precondition" }, { "limits", "refused", "at a limit" },
		{ "schema", "refused", "by the schema" }, { NULL, "refused", "as invalid or not possible" } };
	size_t i = 0;
	while (stages[i].name && strcmp(stages[i].name, name) != 0) i++;
	output_field(12, stages[i].label, "%lld %s, since the last restart or failover", count, stages[i].text);
}

/* Prints the stages of the publish pipeline that have stopped messages since the leader started. */
static void show_stages(json_t *stages)
{
	const char *name;
	json_t *stage;
	json_object_foreach(stages, name, stage)
	{
		long long stopped = json_get_number(stage, "duplicate") + json_get_number(stage, "rejected") +
				    json_get_number(stage, "dead_letter");
		if (stopped && terminal_width())
			show_stage_in_words(name, stopped);
		else if (stopped)
			output_field(12, "not stored", "%lld by the stage %s, as counted by the present leader",
				stopped, name);
	}
}

static void show_groups(json_t *groups, json_t *group_jobs)
{
	for (size_t i = 0; i < json_array_size(groups); i++) {
		json_t *group = json_array_get(groups, i);
		struct buf jobs = { 0 };
		if (json_array_size(groups) > 1)
			job_counts_print(&jobs, json_object_get(group_jobs, json_get_text(group, "group")));
		output_line("    %s: lag %lld, %lld unacknowledged%s%s", json_get_text(group, "group"),
			json_get_number(group, "lag"), json_get_number(group, "unacknowledged"), jobs.n ? "; " : "",
			buf_str(&jobs));
		buf_deinit(&jobs);
	}
}

/* Scripts get names byte for byte. */
static void show_names(const char *label, const char *names)
{
	if (terminal_width())
		output_field(12, label, "%s", names);
	else
		(void)printf("  %-12s %s\n", label, names);
}

static void show_subjects(json_t *config, const char *first)
{
	json_t *subjects = json_object_get(config, "subjects");
	struct buf text = { 0 };
	buf_append_str(&text, first);
	for (size_t i = 0; i < json_array_size(subjects); i++)
		buf_printf(&text, "%s%.*s", text.n ? ", " : "", SLICE_FMT(json_slice(json_array_get(subjects, i))));
	show_names("subjects", buf_str(&text));
	buf_deinit(&text);
}

static void show_messages(json_t *state)
{
	struct buf text = { 0 };
	const long long count = json_get_number(state, "messages"), last = json_get_number(state, "last_seq");
	if (count > 0 && json_get_field(state, "first_seq"))
		buf_printf(&text, ", sequences %lld to %lld", json_get_number(state, "first_seq"), last);
	else if (last > 0)
		buf_printf(&text, ", the last had sequence %lld", last);
	if (state_json_skipped_count(state))
		buf_printf(
			&text, ", %llu skipped after a restore", (unsigned long long)state_json_skipped_count(state));
	output_field(12, "messages", "%lld%s", count, buf_str(&text));
	buf_deinit(&text);

	if (terminal_width())
		output_field(12, "size", "%s", size_shown(json_get_number(state, "bytes")).text);
	else
		output_field(12, "bytes", "%lld", json_get_number(state, "bytes"));
}

/* Prints the settings and the state of a partition, or the sum of all. */
static void show_report(json_t *info, bool is_sum)
{
	json_t *state = json_object_get(info, "state"), *config = json_object_get(info, "config");
	const char *retention = json_get_text(config, "retention");
	output_field(12, "storage", "%s", json_get_text(config, "storage"));
	output_field(12, "replicas", "%lld%s", json_get_number(config, "num_replicas"),
		config_has_auto_replicas(config) ? " (auto)" : "");
	if (json_get_field(info, CREATOR_KEY)) output_field(12, "creator", "%s", json_get_text(info, CREATOR_KEY));
	show_acks(info);
	if (*retention && strcmp(retention, "limits") != 0)
		output_field(12, "kept until", "%s",
			strcmp(retention, "interest") == 0 ? "every group has acknowledged it" : "it is acknowledged");
	show_settings(config, true);
	origins_show(info);
	show_limits(config, is_sum ? " per partition" : "");
	show_settings(config, false);
	schema_show_attachment(info);

	show_stages(json_object_get(info, "stages"));
	show_messages(state);
	output_field(12, "groups", "%lld", json_get_number(state, "consumer_count"));
	show_groups(json_object_get(info, "groups"), json_object_get(info, "group_jobs"));
	if (json_get_field(info, "tier")) tier_state_show("tier", json_get_field(info, "tier"));
	dls_settings_show(info);
	if (json_get_field(info, "doubt")) output_field(12, "damaged", "%s", json_get_text(info, "doubt.reason"));
	jobs_show_counts(json_object_get(info, "jobs"), 12);
}

static void show_info(const struct options *o, json_t *info)
{
	const char *stream = json_get_text(info, "config.name");
	struct buf name = { 0 };
	unsigned partition;
	if (o->json) {
		print_stream_json(info);
		return;
	}

	station_name_external(&name, slice_of_str(stream), &partition);
	if (partition) buf_printf(&name, ", partition %u", partition);
	(void)printf("station %s\n", buf_str(&name));
	show_names("stream", stream);
	buf_deinit(&name);

	if (json_get_flag(info, "no_leader")) {
		output_field(12, "no leader", "its messages and groups are not known");
		return;
	}
	show_subjects(json_object_get(info, "config"), "");
	show_report(info, false);
}

static void show_sum(const struct station_found *f, json_t *sum)
{
	struct buf own = { 0 };
	if (!json_get_field(sum, "config.mirror"))
		buf_printf(&own, "%s.> to %s.>", f->streams[0], f->streams[f->count - 1]);
	output_line("%s, %u partitions", f->label, f->count);
	if (own.n) show_subjects(json_object_get(sum, "config"), buf_str(&own));
	for (unsigned i = 0; i < f->count && !own.n; i++) origins_show(json_array_get(f->infos, i));
	show_report(sum, true);
	buf_deinit(&own);
}

static int show_purged(const struct options *o, const struct station_found *f, const char *stream, json_t *answer)
{
	if (o->json) return output_json(answer);
	struct buf what = { 0 };
	station_found_print(&what, f, stream);
	(void)printf("%lld messages removed from %s\n", json_get_number(answer, "purged"), buf_str(&what));
	buf_deinit(&what);
	return EXIT_DONE;
}

static int show_removed(const struct options *o, const struct station_found *f, const char *stream, json_t *answer)
{
	if (o->json) return output_json(answer);
	struct buf what = { 0 };
	station_found_print(&what, f, stream);
	(void)printf("removed %s\n", buf_str(&what));
	buf_deinit(&what);
	return EXIT_DONE;
}

/* Returns the numbers of jobs in the partitions that have a leader; NULL if there is none. */
static json_t *infos_count_jobs(json_t *infos)
{
	json_t *sum = json_object();
	for (size_t i = 0; i < json_array_size(infos); i++)
		if (!json_get_flag(json_array_get(infos, i), "no_leader"))
			job_counts_add(sum, "jobs", json_object_get(json_array_get(infos, i), "jobs"));
	json_t *counts = json_incref(json_object_get(sum, "jobs"));
	json_decref(sum);
	return counts;
}

static void show_jobs(struct nats_conn *conn, const struct options *o, const struct station_found *f, bool has_sum)
{
	json_t *counts = infos_count_jobs(f->infos);
	struct buf text = { 0 };
	job_counts_print(&text, counts);
	if (text.n && f->count > 1 && !has_sum) output_line("%s, all partitions", f->label);
	if (text.n && f->count > 1 && !has_sum) jobs_show_counts(counts, 12);
	jobs_show_active(conn, o, NULL, counts, 12, f->count > 1);
	buf_deinit(&text);
	json_decref(counts);
}

int cli_station_info(struct nats_conn *conn, const struct options *o)
{
	struct station_found f;
	struct api_failure failure;
	json_t *body = station_body(o);
	json_field_set(body, "groups", json_true());
	json_field_set(body, "stages", json_true());
	json_field_set(body, "clients", json_true());
	json_field_set(body, "partial", json_true());
	json_t *result = station_request(conn, o, REQUEST_STATION_INFO, body, &failure);
	infos_complete_groups(conn, o, json_object_get(result, "partitions"), &failure);
	json_t *producers = json_incref(json_object_get(result, "clients"));
	bool good = station_found_init(&f, o, result, &failure);
	if (f.count && producers) json_field_set(json_array_get(f.infos, 0), "producers", json_incref(producers));

	json_t *sum = o->is_terminal && !o->json && f.count > 1 ? partitions_sum(f.infos) : NULL;
	if (sum) show_sum(&f, sum);
	for (unsigned i = 0; i < f.count && !sum; i++) {
		partial_copy(json_array_get(f.infos, i), f.lack);
		show_info(o, json_array_get(f.infos, i));
	}
	if (good && !o->json) show_jobs(conn, o, &f, sum != NULL);
	if (good && !o->json) clients_show(conn, 12, "producers", producers);
	if (sum) partitions_show(f.infos);
	json_decref(sum);
	json_decref(producers);

	const int code = good ? cli_warn_partial(o, f.lack) : EXIT_FAILED;
	station_found_deinit(&f);
	return code;
}

typedef int station_show_fn(const struct options *o, const struct station_found *f, const char *stream, json_t *answer);

/* A queue gets one line, whatever its number of partitions. */
static void queue_show_change(const struct options *o, const struct station_found *f, json_t *result)
{
	json_t *purge = json_object_get(result, "queue");
	json_t *report = purge ? json_incref(purge) : json_pack("{s:s,s:b}", "queue", f->name, "success", true);
	const long long jobs = json_get_number(purge, "purged"), dead = json_get_number(purge, "kept.dead");
	const long long recurring = json_get_number(purge, "kept.recurring");
	if (o->json)
		(void)output_json(report);
	else if (!purge)
		output_line("removed %s", f->label);
	else if (dead || recurring)
		output_line("removed %lld job%s from %s; %lld dead letter%s and %lld recurring job%s stay", jobs,
			jobs == 1 ? "" : "s", f->label, dead, dead == 1 ? "" : "s", recurring,
			recurring == 1 ? "" : "s");
	else
		output_line("removed %lld job%s from %s", jobs, jobs == 1 ? "" : "s", f->label);
	json_decref(report);
}

static void purge_warn_of_delayed(const struct options *o, const struct station_found *f, json_t *result)
{
	const long long count = json_get_number(result, "kept.delayed");
	struct buf name = {};
	if (count == 0) return;
	words_append_name(&name, o->args[0]);
	cli_warn(o, "%s still has %lld delayed %s%s, to be delivered when due: see `thebes schedule ls %s`", f->label,
		count, o->family == FAMILY_QUEUE ? "job" : "message", count == 1 ? "" : "s", buf_str(&name));
	buf_deinit(&name);
}

/* Shows the partitions that were changed, also after a failure. */
static int change_run(const struct station_found *f, struct nats_conn *conn, const struct options *o,
	enum station_request request, json_t *body, station_show_fn *show)
{
	struct api_failure failure;
	json_field_set(body, "accept_loss", json_true());
	json_t *result = station_request(conn, o, request, json_incref(body), &failure);
	const bool is_summed = o->family == FAMILY_QUEUE && !failure.code;
	json_t *answers = is_summed ? NULL : json_object_get(result, "partitions");
	if (is_summed) queue_show_change(o, f, result);
	for (size_t i = 0; i < json_array_size(answers); i++)
		(void)show(o, f, json_get_text(json_array_get(answers, i), "stream"), json_array_get(answers, i));
	if (!failure.code) purge_warn_of_delayed(o, f, result);
	json_decref(result);
	return failure.code ? cli_fail(o, "%s", failure.text) : EXIT_DONE;
}

/* The node of such a stream may only be down, and the other partitions may be worth keeping. */
static void station_warn_of_leaderless(const struct options *o, const struct station_found *f)
{
	for (unsigned i = 0; i < f->count; i++) {
		if (!json_get_flag(json_array_get(f->infos, i), "no_leader")) continue;
		struct buf words = { 0 };
		words_append_name(&words, f->streams[i]);
		cli_warn(o, "stream %s has no leader: a node that returns with its messages deletes them%s%s%s",
			f->streams[i], f->count > 1 ? ". `thebes station rm " : "", f->count > 1 ? buf_str(&words) : "",
			f->count > 1 ? "` removes only this partition" : "");
		buf_deinit(&words);
	}
}

/* Appends a sentence about the content that the user is about to lose. A purge leaves delayed jobs and dead letters. */
static void station_print_content(
	struct buf *to, struct nats_conn *conn, const struct options *o, const struct station_found *f, bool removes)
{
	struct api_failure failure;
	struct buf jobs = { 0 };
	json_t *body = station_body(o);
	json_field_set(body, "groups", json_true());
	json_field_set(body, "partial", json_true());
	json_t *result = station_request(conn, o, REQUEST_STATION_INFO, body, &failure);
	json_t *infos = failure.code ? f->infos : json_object_get(result, "partitions"),
	       *counts = infos_count_jobs(infos);
	long long messages = 0;
	bool is_partial = false;
	for (size_t i = 0; i < json_array_size(infos); i++) {
		messages += json_get_number(json_array_get(infos, i), "state.messages");
		is_partial |= json_get_flag(json_array_get(infos, i), "no_leader");
	}
	const bool keeps_jobs = !removes && (json_get_number(counts, "delayed") || json_get_number(counts, "dead"));
	if (!removes) (void)json_object_del(counts, "dead");
	job_counts_print(&jobs, counts);
	if (o->family == FAMILY_QUEUE && jobs.n) messages = 0; /* they are its jobs */
	if (messages || jobs.n) buf_printf(to, "%s has %s", f->label, is_partial ? "at least " : "");
	if (messages) buf_printf(to, "%lld message%s%s", messages, messages == 1 ? "" : "s", jobs.n ? ", and " : "");
	if (jobs.n) buf_printf(to, "these jobs: %s", buf_str(&jobs));
	if (!removes && o->family == FAMILY_QUEUE && to->n)
		buf_append_str(to, ". Dead letters and recurring jobs stay, and a worker that has a job goes on");
	else if (keeps_jobs && to->n)
		buf_append_str(to, ". Delayed jobs and dead letters stay");
	const long long recurring = removes ? json_get_number(json_array_get(infos, 0), "state.recurring") : 0;
	if (recurring)
		buf_printf(to, "%s%s has %lld recurring job%s", to->n ? ". " : "", to->n ? "It" : f->label, recurring,
			recurring == 1 ? "" : "s");
	if (to->n) buf_append_str(to, ".\n");
	buf_deinit(&jobs);
	json_decref(counts);
	json_decref(result);
}

/* Appends the server's preview to `line`, or prints it as the outcome of --dry-run. A failed preview is an error. */
static int change_preview(struct buf *line, struct nats_conn *conn, const struct options *o,
	const struct station_found *f, enum station_request request, json_t *body)
{
	struct api_failure failure;
	json_t *loss = loss_preview(conn, o, request, body, &failure);
	const int code = option_flag(o, "dry-run") || !loss ? loss_show_dry_run(o, f, loss, &failure) : EXIT_DONE;
	loss_print_line(line, f, loss);
	json_decref(loss);
	return code;
}

/* Adds what a purge spares to its request. Returns false if that is nothing. */
static bool purge_body_keep(json_t *body, const struct options *o)
{
	const uint64_t count = option_is_given(o, "keep") ? option_number(o, "keep") : 0;
	const bool keeps_unread = option_is_given(o, "keep-unread") && option_flag(o, "keep-unread");
	if (count) json_field_set(body, "keep", json_integer((json_int_t)u64_min(count, INT64_MAX)));
	if (keeps_unread) json_field_set(body, "keep_unread", json_true());
	return count || keeps_unread;
}

static int change(struct nats_conn *conn, const struct options *o, const char *verb, enum station_request request,
	station_show_fn *show)
{
	const bool is_dry_run = option_flag(o, "dry-run");
	const bool is_confirmed = option_flag(o, "yes");
	struct station_found f;
	int code = EXIT_FAILED;
	if (!cli_can_confirm(o) && !is_dry_run)
		return cli_usage_error(
			o, "to %s %s for good, give -y: standard input is not a terminal", verb, o->args[0]);
	const bool removes = request == REQUEST_STATION_DELETE;
	bool is_found = station_find(&f, conn, o, removes ? STATION_FIND_TO_REMOVE : STATION_FIND_TO_MANAGE);
	if (is_found && removes) flows_warn_of_removal(conn, o, &f);
	if (is_found && removes) station_warn_of_leaderless(o, &f);
	struct buf content = { 0 };
	json_t *body = station_body(o);
	const bool keeps = purge_body_keep(body, o);
	if (keeps) verb = o->family == FAMILY_QUEUE ? "remove the old jobs of" : "remove the old messages of";
	if (is_found && (is_dry_run || !is_confirmed)) code = change_preview(&content, conn, o, &f, request, body);
	const bool proceeds = is_found && !is_dry_run && (is_confirmed || code == EXIT_DONE);
	if (proceeds && !is_confirmed && !keeps) station_print_content(&content, conn, o, &f, removes);
	if (proceeds)
		code = cli_confirm(o, "%s%s %s for good?", buf_str(&content), verb, f.label)
			       ? change_run(&f, conn, o, request, body, show)
			       : EXIT_FAILED;
	json_decref(body);
	buf_deinit(&content);
	station_found_deinit(&f);
	return code;
}

int cli_station_purge(struct nats_conn *conn, const struct options *o)
{
	return change(
		conn, o, "empty", o->family == FAMILY_QUEUE ? REQUEST_QUEUE_PURGE : REQUEST_STATION_PURGE, show_purged);
}

int cli_station_rm(struct nats_conn *conn, const struct options *o)
{
	return change(conn, o, "remove", REQUEST_STATION_DELETE, show_removed);
}
