/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes station ls`, `info`, `purge` and `rm`. */
#include "dead_letters/dead_letters.h"
#include "flow_warnings.h"
#include "schemas/schemas.h"

#include <unistd.h>

#include "thebes/base/command_words.h"
#include "thebes/job_report.h"
#include "thebes/station.h"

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

static void row_print_wide(struct buf *row, json_t *info)
{
	struct buf names = { 0 };
	if (json_object_get(info, "groups")) {
		column_print_list(&names, json_object_get(info, "groups"), "group");
		buf_printf(row, " %10lld  %-24s ", json_get_number(info, "lag"), buf_str(&names));
	} else {
		buf_printf(row, " %10s  %-24s ", "?", "?");
	}
	column_print_list(row, json_get_field(info, "config.subjects"), NULL);
	buf_deinit(&names);
}

static void print_row(json_t *info, bool is_wide)
{
	struct buf name = { 0 }, row = { 0 };
	unsigned partition;
	station_name_external(&name, slice_of_str(json_get_text(info, "config.name")), &partition);
	buf_printf(&row, "%-32s %9u %12lld %14lld %9lld", buf_str(&name), partition,
		json_get_number(info, "state.messages"), json_get_number(info, "state.bytes"),
		json_get_number(info, "state.consumer_count"));
	if (is_wide) row_print_wide(&row, info);
	if (is_wide)
		jobs_print_remark(&row, json_object_get(info, "jobs"));
	else if (json_get_number(info, "jobs.delayed"))
		buf_printf(&row, "  %lld delayed", json_get_number(info, "jobs.delayed"));
	/* A stream in memory has them unasked, and scripts rely on its five columns. */
	bool is_unasked = json_field_is(info, "config.storage", "memory") && !info_asks_for_early_acks(info);
	if (info_has_early_acks(info) && (is_wide || !is_unasked)) buf_append_str(&row, "  early acks");
	if (json_get_flag(info, "no_leader")) buf_append_str(&row, "  no leader");
	output_line("%s%s", buf_str(&row), json_object_get(info, "doubt") ? "  damaged, read-only" : "");
	buf_deinit(&name);
	buf_deinit(&row);
}

/* Returns the last page of the list, with the streams of all pages as its "partitions"; NULL after a failure. */
static json_t *stations_list(struct nats_conn *conn, const struct options *o, bool with_groups, struct api_failure *f)
{
	json_t *all = json_array(), *page = NULL;
	bool is_partial = false;
	do {
		json_t *body = json_pack("{s:I,s:b,s:b}", "offset", json_get_number(page, "next_offset"), "groups",
			with_groups, "partial", true);
		json_decref(page);
		page = station_request(conn, o, REQUEST_STATION_LIST, body, f);
		(void)json_array_extend(all, json_object_get(page, "partitions"));
		station_warn_unavailable(o, page);
		is_partial |= json_get_flag(page, "partial") && json_get_flag(page, "restricted");
	} while (!f->code && json_get_number(page, "next_offset") > 0);
	json_field_set(page, "partitions", all);
	json_field_set(page, "partial", json_boolean(is_partial));
	if (!f->code) return page;
	json_decref(page);
	return NULL;
}

int cli_station_ls(struct nats_conn *conn, const struct options *o)
{
	struct api_failure f;
	bool is_wide = o->wide || isatty(STDOUT_FILENO); /* scripts rely on five columns */
	json_t *list = stations_list(conn, o, o->json || is_wide, &f), *streams = json_object_get(list, "partitions");
	if (!list) return cli_fail(o, "%s", f.text);
	if (!o->json && json_array_size(streams))
		output_line("%-32s %9s %12s %14s %9s%s", "STATION", "PARTITION", "MESSAGES", "BYTES", "GROUPS",
			is_wide ? "        LAG  GROUP NAMES              SUBJECTS" : "");
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *info = json_array_get(streams, i);
		if (o->json)
			print_stream_json(info);
		else
			print_row(info, is_wide);
	}
	int code = json_get_flag(list, "partial") ? EXIT_PARTIAL : EXIT_DONE;
	if (json_get_field(list, "doubt.reason"))
		code = cli_fail(o, "stations may be missing here: %s", json_get_text(list, "doubt.reason"));
	else if (json_array_size(streams) == 0 && !o->json && json_get_flag(list, "restricted"))
		output_line("no stations on which this user has a right");
	else if (json_array_size(streams) == 0 && !o->json)
		output_line("no stations yet: thebes station add NAME");
	station_warn_of_hidden(o, list);
	json_decref(list);
	return code;
}

/* ---- info, purge, rm ---- */

/* Prints one line for each limit. */
static void show_limits(json_t *config)
{
	static const struct {
		const char *key, *words;
	} limits[] = { { "max_msgs", "messages" }, { "max_bytes", "bytes" },
		{ "max_msgs_per_subject", "messages per subject" }, { "max_msg_size", "bytes per message" } };
	struct buf text = { 0 };
	for (size_t i = 0; i < COUNT_OF(limits); i++)
		if (json_get_number(config, limits[i].key) > 0)
			(void)printf(
				"  at most      %lld %s\n", json_get_number(config, limits[i].key), limits[i].words);
	if (json_get_number(config, "max_age") > 0) {
		duration_print(&text, json_get_number(config, "max_age"));
		(void)printf("  kept for     %s\n", buf_str(&text));
	}
	if (config_keeps_for_ever(config)) (void)printf("  kept         for ever\n");
	buf_deinit(&text);
}

static void show_acks(json_t *info)
{
	if (info_has_early_acks(info))
		output_line("  acks         early: a crash can lose the last acknowledged messages");
	else if (info_asks_for_early_acks(info))
		output_line("  acks         synced: the server does not allow the requested mode");
}

static void show_tier(json_t *config)
{
	const char *tier = config_metadata(config, "thebes.tier");
	const char *local_age = config_metadata(config, "thebes.tier.local_max_age");
	const char *local_bytes = config_metadata(config, "thebes.tier.local_max_bytes");
	if (tier && (local_age || !local_bytes))
		output_line("  moved        to tier %s after %s", tier, local_age ? local_age : "1h");
	if (tier && local_bytes) output_line("  moved        to tier %s beyond %s bytes", tier, local_bytes);
}

/* Prints nothing for a setting that is off. A key of the metadata is shown as it was written. */
static void show_setting(const struct setting *row, json_t *value, json_t *config)
{
	const char *written = row->metadata ? config_metadata(config, row->metadata) : json_string_value(value);
	json_int_t number = json_integer_value(value);
	struct buf text = { 0 };
	if (row->type == SETTING_FLAG) {
		if (json_is_true(value)) output_line("  %-12s %s", row->info.label, row->info.text);
		return;
	}
	if (!written && number <= 0) return;
	if (written || row->metadata)
		buf_append_str(&text, written ? written : row->fallback);
	else if (row->type == SETTING_DURATION)
		duration_print(&text, number);
	else
		buf_append_u64(&text, (uint64_t)number);
	output_line("  %-12s %s%s%s", row->info.label, row->info.text, *row->info.text ? " " : "", buf_str(&text));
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
			output_line("  compression  s2");
		if (strcmp(row->key, "batches") == 0)
			output_line("  batches      %s", json_field_is(settings, row->key, "all")
								 ? "atomic and fast"
								 : json_string_value(value));
	}
	json_decref(settings);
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
		if (stopped)
			output_line(
				"  not stored   %lld by the stage %s, as counted by the present leader", stopped, name);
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

static void show_info(const struct options *o, json_t *info)
{
	json_t *state = json_object_get(info, "state"), *config = json_object_get(info, "config"), *subject;
	json_t *doubt = json_object_get(info, "doubt");
	const char *retention = json_string_value(json_object_get(config, "retention"));
	struct buf name = { 0 };
	unsigned partition;
	size_t i;
	if (o->json) {
		print_stream_json(info);
		return;
	}
	station_name_external(&name, slice_of_str(json_string_value(json_object_get(config, "name"))), &partition);
	(void)printf("station %s", buf_str(&name));
	if (partition) (void)printf(", partition %u", partition);
	(void)printf("\n  stream       %s\n", json_string_value(json_object_get(config, "name")));
	if (json_get_flag(info, "no_leader")) {
		output_line("  no leader    its messages and groups are not known");
		buf_deinit(&name);
		return;
	}
	(void)printf("  subjects     ");
	json_array_foreach(json_object_get(config, "subjects"), i, subject)(void)
		printf("%s%s", i ? ", " : "", json_string_value(subject));
	(void)printf("\n  storage      %s\n  replicas     %lld\n",
		json_string_value(json_object_get(config, "storage")), json_get_number(config, "num_replicas"));
	show_acks(info);
	if (retention && strcmp(retention, "limits") != 0)
		(void)printf("  kept until   %s\n",
			strcmp(retention, "interest") == 0 ? "every group has acknowledged it" : "it is acknowledged");
	show_settings(config, true);
	origins_show(info);
	show_limits(config);
	show_settings(config, false);
	schema_show_attachment(info);
	show_stages(json_object_get(info, "stages"));
	(void)printf("  messages     %lld", json_get_number(state, "messages"));
	if (json_get_number(state, "messages") > 0)
		(void)printf(", sequences %lld to %lld", json_get_number(state, "first_seq"),
			json_get_number(state, "last_seq"));
	else if (json_get_number(state, "last_seq") > 0)
		(void)printf(", the last had sequence %lld", json_get_number(state, "last_seq"));
	if (state_json_skipped_count(state))
		(void)printf(", %llu skipped after a put-back", (unsigned long long)state_json_skipped_count(state));
	(void)printf("\n  bytes        %lld\n  groups       %lld\n", json_get_number(state, "bytes"),
		json_get_number(state, "consumer_count"));
	show_groups(json_object_get(info, "groups"), json_object_get(info, "group_jobs"));
	if (json_get_field(info, "tier")) tier_state_show("tier", json_get_field(info, "tier"));
	dls_settings_show(info);
	if (doubt) (void)printf("  damaged      %s\n", json_string_value(json_object_get(doubt, "reason")));
	jobs_show_counts(json_object_get(info, "jobs"), 12);
	buf_deinit(&name);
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

static void show_jobs(struct nats_conn *conn, const struct options *o, const struct station_found *f)
{
	json_t *counts = infos_count_jobs(f->infos);
	struct buf text = { 0 };
	job_counts_print(&text, counts);
	if (text.n && f->count > 1) output_line("%s, all partitions", f->label);
	if (text.n && f->count > 1) jobs_show_counts(counts, 12);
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
	json_t *producers = json_incref(json_object_get(result, "clients"));
	bool good = station_found_init(&f, o, result, &failure);
	if (f.count && producers) json_field_set(json_array_get(f.infos, 0), "producers", json_incref(producers));
	for (unsigned i = 0; i < f.count; i++) {
		partial_copy(json_array_get(f.infos, i), f.lack);
		show_info(o, json_array_get(f.infos, i));
	}
	if (good && !o->json) show_jobs(conn, o, &f);
	if (good && !o->json) clients_show(conn, "  producers    ", producers);
	json_decref(producers);
	const int code = good ? cli_warn_partial(o, f.lack) : EXIT_FAILED;
	station_found_deinit(&f);
	return code;
}

typedef int station_show_fn(const struct options *o, const struct station_found *f, const char *stream, json_t *answer);

/* Shows the partitions that were changed, also after a failure. */
static int change_run(const struct station_found *f, struct nats_conn *conn, const struct options *o,
	enum station_request request, station_show_fn *show)
{
	struct api_failure failure;
	json_t *result = station_request(conn, o, request, station_body(o), &failure);
	json_t *answers = json_object_get(result, "partitions");
	for (size_t i = 0; i < json_array_size(answers); i++)
		(void)show(o, f, json_get_text(json_array_get(answers, i), "stream"), json_array_get(answers, i));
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

/* Returns the partition's number if `f` is only the last of several partitions, and appends the name of their station. */
static unsigned last_partition_find(
	struct nats_conn *conn, const struct options *o, const struct station_found *f, struct buf *station)
{
	struct api_failure failure;
	unsigned number = 0;
	if (!f->is_station) station_name_external(station, slice_of_str(f->streams[0]), &number);
	if (number < 2) return 0;
	json_t *body = json_pack("{s:s,s:b}", "station", buf_str(station), "leaderless", conn->info.thebes.n > 0);
	json_t *result = station_request_here(conn, o, REQUEST_STATION_INFO, body, &failure);
	json_t *infos = json_object_get(result, "partitions");
	const size_t count = json_array_size(infos);
	const bool is_last = count > 1 && json_field_is(json_array_get(infos, count - 1), "config.name", f->streams[0]);
	json_decref(result);
	return is_last ? number : 0;
}

/* The number of partitions is not stored, so no later command can notice that the last one is missing. */
static bool station_warn_of_last_partition(
	struct nats_conn *conn, const struct options *o, const struct station_found *f)
{
	struct buf station = { 0 }, name = { 0 }, option = { 0 };
	const unsigned number = last_partition_find(conn, o, f, &station);
	if (number) {
		words_append_name(&name, buf_str(&station));
		buf_printf(&option, "--partitions %u", number);
		cli_warn(o,
			"stream %s is the last partition of station %s: without it, keys move to the other partitions "
			"and lose their order. "
			"Stop the producers first. Before they start again, restore the partition from a backup, or "
			"create it empty with `thebes station add %s %s`",
			f->streams[0], buf_str(&station), WORDS_AND(buf_str(&name), buf_str(&option)));
	}
	buf_deinit(&station);
	buf_deinit(&name);
	buf_deinit(&option);
	return number > 0;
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
	job_counts_print(&jobs, counts);
	if (messages || jobs.n) buf_printf(to, "%s has %s", f->label, is_partial ? "at least " : "");
	if (messages) buf_printf(to, "%lld message%s%s", messages, messages == 1 ? "" : "s", jobs.n ? ", and " : "");
	if (jobs.n) buf_printf(to, "these jobs: %s", buf_str(&jobs));
	if (!removes && (json_get_number(counts, "delayed") || json_get_number(counts, "dead")))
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

static int change(struct nats_conn *conn, const struct options *o, const char *verb, enum station_request request,
	station_show_fn *show)
{
	struct station_found f;
	int code = EXIT_FAILED;
	if (!cli_can_confirm(o))
		return cli_usage_error(
			o, "to %s %s for good, give -y: standard input is not a terminal", verb, o->args[0]);
	const bool removes = request == REQUEST_STATION_DELETE;
	bool is_found = station_find(&f, conn, o, removes ? STATION_FIND_TO_RECOVER : STATION_FIND_TO_CHANGE);
	if (is_found && removes) flows_warn_of_removal(conn, o, &f);
	if (is_found && removes) station_warn_of_leaderless(o, &f);
	const bool moves_keys = is_found && removes && station_warn_of_last_partition(conn, o, &f);
	struct buf content = { 0 };
	if (is_found && !o->yes) station_print_content(&content, conn, o, &f, removes);
	if (is_found && cli_confirm(o, "%s%s%s %s for good?", buf_str(&content),
				moves_keys ? "if the producers are stopped: " : "", verb, f.label))
		code = change_run(&f, conn, o, request, show);
	buf_deinit(&content);
	station_found_deinit(&f);
	return code;
}

int cli_station_purge(struct nats_conn *conn, const struct options *o)
{
	return change(conn, o, "empty", REQUEST_STATION_PURGE, show_purged);
}

int cli_station_rm(struct nats_conn *conn, const struct options *o)
{
	return change(conn, o, "remove", REQUEST_STATION_DELETE, show_removed);
}
