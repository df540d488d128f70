/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes station ls`, `info`, `purge` and `rm`. */
#include "dead_letters/dead_letters.h"
#include "schemas/schemas.h"

#include <unistd.h>

#include "thebes/station.h"

/* ---- ls ---- */

/* Adds "groups" and "lag", that of the slowest group, to the information of a stream. They stay missing for a user who
 * may not list consumers. */
static void stream_add_groups(struct nats_conn *conn, const struct options *o, json_t *info)
{
	json_t *groups = consumer_groups_brief(conn, o, info);
	uint64_t lag = 0;
	if (!groups) return;
	for (size_t i = 0; i < json_array_size(groups); i++)
		lag = u64_max(lag, (uint64_t)reply_number(json_array_get(groups, i), "lag"));
	reply_set(info, "groups", groups);
	reply_set(info, "lag", json_integer((json_int_t)lag));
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
	(void)json_object_update(all, info);
	static const char *const of_the_answer[] = { "type", "total", "offset", "limit" };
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
		buf_printf(row, " %10lld  %-24s ", reply_number(info, "lag"), buf_str(&names));
	} else {
		buf_printf(row, " %10s  %-24s ", "?", "?");
	}
	column_print_list(row, reply_field(info, "config.subjects"), NULL);
	buf_deinit(&names);
}

static void print_row(json_t *info, bool is_wide)
{
	struct buf name = { 0 }, row = { 0 };
	unsigned partition;
	station_name_external(&name, slice_of_str(reply_text(info, "config.name")), &partition);
	buf_printf(&row, "%-32s %9u %12lld %14lld %9lld", buf_str(&name), partition,
		reply_number(info, "state.messages"), reply_number(info, "state.bytes"),
		reply_number(info, "state.consumer_count"));
	if (is_wide) row_print_wide(&row, info);
	output_line("%s%s", buf_str(&row), json_object_get(info, "doubt") ? "  damaged, read-only" : "");
	buf_deinit(&name);
	buf_deinit(&row);
}

int cli_station_ls(struct nats_conn *conn, const struct options *o)
{
	struct api_failure f;
	json_t *list = api_list(conn, o, NULL, &f), *streams = json_object_get(list, "streams");
	if (!list) return cli_fail(o, "%s", f.text);
	bool is_wide = o->wide || isatty(STDOUT_FILENO); /* scripts rely on five columns */
	if (!o->json && json_array_size(streams))
		output_line("%-32s %9s %12s %14s %9s%s", "STATION", "PARTITION", "MESSAGES", "BYTES", "GROUPS",
			is_wide ? "        LAG  GROUP NAMES              SUBJECTS" : "");
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *info = json_array_get(streams, i);
		if (o->json || is_wide) stream_add_groups(conn, o, info);
		if (o->json)
			print_stream_json(info);
		else
			print_row(info, is_wide);
	}
	int code = EXIT_DONE;
	if (reply_field(list, "doubt.reason"))
		code = cli_fail(o, "stations may be missing here: %s", reply_text(list, "doubt.reason"));
	else if (json_array_size(streams) == 0 && !o->json)
		output_line("no stations yet: thebes station add NAME");
	json_decref(list);
	return code;
}

/* ---- info, purge, rm ---- */

/* Begins with the last partition, so that the name still finds the rest of a station whose removal was interrupted. */
static int each_stream(const struct station_found *f, struct nats_conn *conn, const struct options *o,
	const char *request,
	int (*show)(const struct options *, const struct station_found *, const char *stream, json_t *answer))
{
	json_t *answers = json_array();
	struct api_failure failure = { 0 };
	unsigned first = f->count;
	for (; first > 0; first--) {
		json_t *answer = api_try(conn, o, NULL, &failure, "%s.%s", request, f->streams[first - 1]);
		if (!answer) break;
		(void)json_array_insert_new(answers, 0, answer);
	}
	for (unsigned i = first; i < f->count; i++) (void)show(o, f, f->streams[i], json_array_get(answers, i - first));
	json_decref(answers);
	return failure.code ? cli_fail(o, "%s", failure.text) : EXIT_DONE;
}

/* Prints one line for each limit. */
static void show_limits(json_t *config)
{
	static const struct {
		const char *key, *words;
	} limits[] = { { "max_msgs", "messages" }, { "max_bytes", "bytes" },
		{ "max_msgs_per_subject", "messages per subject" }, { "max_msg_size", "bytes per message" } };
	struct buf text = { 0 };
	for (size_t i = 0; i < COUNT_OF(limits); i++)
		if (reply_number(config, limits[i].key) > 0)
			(void)printf("  at most      %lld %s\n", reply_number(config, limits[i].key), limits[i].words);
	if (reply_number(config, "max_age") > 0) {
		duration_print(&text, reply_number(config, "max_age"));
		(void)printf("  kept for     %s\n", buf_str(&text));
	}
	if (reply_number(config, "duplicate_window") > 0) {
		buf_clear(&text);
		duration_print(&text, reply_number(config, "duplicate_window"));
		(void)printf("  ids kept for %s\n", buf_str(&text));
	}
	const char *content_window = config_metadata(config, "thebes.dedup_content");
	if (content_window) output_line("  payloads     stored only once within %s", content_window);
	buf_deinit(&text);
}

/* Prints the stages of the publish pipeline that have stopped messages since the leader started. */
static void show_stages(json_t *stages)
{
	const char *name;
	json_t *stage;
	json_object_foreach(stages, name, stage)
	{
		long long stopped = reply_number(stage, "duplicate") + reply_number(stage, "rejected") +
				    reply_number(stage, "dead_letter");
		if (stopped) output_line("  not stored   %lld by the stage %s", stopped, name);
	}
}

static void show_groups(json_t *groups)
{
	for (size_t i = 0; i < json_array_size(groups); i++) {
		json_t *group = json_array_get(groups, i);
		output_line("    %s: lag %lld, %lld unacknowledged", reply_text(group, "group"),
			reply_number(group, "lag"), reply_number(group, "unacknowledged"));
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
	(void)printf("\n  stream       %s\n  subjects     ", json_string_value(json_object_get(config, "name")));
	json_array_foreach(json_object_get(config, "subjects"), i, subject)(void)
		printf("%s%s", i ? ", " : "", json_string_value(subject));
	(void)printf("\n  storage      %s\n  replicas     %lld\n",
		json_string_value(json_object_get(config, "storage")), reply_number(config, "num_replicas"));
	if (retention && strcmp(retention, "limits") != 0)
		(void)printf("  kept until   %s\n",
			strcmp(retention, "interest") == 0 ? "every group has acknowledged it" : "it is acknowledged");
	show_limits(config);
	schema_show_attachment(info);
	show_stages(json_object_get(info, "stages"));
	(void)printf("  messages     %lld", reply_number(state, "messages"));
	if (reply_number(state, "messages") > 0)
		(void)printf(
			", sequences %lld to %lld", reply_number(state, "first_seq"), reply_number(state, "last_seq"));
	else if (reply_number(state, "last_seq") > 0)
		(void)printf(", the last had sequence %lld", reply_number(state, "last_seq"));
	(void)printf("\n  bytes        %lld\n  groups       %lld\n", reply_number(state, "bytes"),
		reply_number(state, "consumer_count"));
	show_groups(json_object_get(info, "groups"));
	dls_settings_show(info);
	if (doubt) (void)printf("  damaged      %s\n", json_string_value(json_object_get(doubt, "reason")));
	buf_deinit(&name);
}

/* Prints the changed names, because `orders` may be a station or a stream. */
static int print_changed_json(const struct station_found *f, const char *stream, json_t *answer)
{
	if (f->is_station) (void)json_object_set_new(answer, "station", json_string(f->name));
	(void)json_object_set_new(answer, "stream", json_string(stream));
	return output_json(answer);
}

static int show_purged(const struct options *o, const struct station_found *f, const char *stream, json_t *answer)
{
	if (o->json) return print_changed_json(f, stream, answer);
	struct buf what = { 0 };
	station_found_print(&what, f, stream);
	(void)printf("%lld messages removed from %s\n", reply_number(answer, "purged"), buf_str(&what));
	buf_deinit(&what);
	return EXIT_DONE;
}

static int show_removed(const struct options *o, const struct station_found *f, const char *stream, json_t *answer)
{
	if (o->json) return print_changed_json(f, stream, answer);
	struct buf what = { 0 };
	station_found_print(&what, f, stream);
	(void)printf("removed %s\n", buf_str(&what));
	buf_deinit(&what);
	return EXIT_DONE;
}

/* In a request of its own, because other servers may refuse the field. */
static void stream_add_stages(struct nats_conn *conn, const struct options *o, json_t *info)
{
	struct api_failure f;
	json_t *reply = api_try(
		conn, o, json_pack("{s:b}", "stages", true), &f, "STREAM.INFO.%s", reply_text(info, "config.name"));
	json_t *stages = json_object_get(reply, "stages");
	if (stages) reply_set(info, "stages", json_incref(stages));
	json_decref(reply);
}

int cli_station_info(struct nats_conn *conn, const struct options *o)
{
	struct station_found f;
	bool good = station_find(&f, conn, o, STATION_FIND_TO_READ);
	for (unsigned i = 0; i < f.count; i++) {
		stream_add_groups(conn, o, json_array_get(f.infos, i));
		stream_add_stages(conn, o, json_array_get(f.infos, i));
		show_info(o, json_array_get(f.infos, i));
	}
	station_found_deinit(&f);
	return good ? EXIT_DONE : EXIT_FAILED;
}

static int change(struct nats_conn *conn, const struct options *o, const char *verb, const char *request,
	int (*show)(const struct options *, const struct station_found *, const char *, json_t *))
{
	struct station_found f;
	int code = EXIT_FAILED;
	if (!cli_can_confirm(o))
		return cli_usage_error(
			o, "to %s %s for good, give -y: standard input is not a terminal", verb, o->args[0]);
	if (station_find(&f, conn, o, STATION_FIND_TO_CHANGE) && cli_confirm(o, "%s %s for good?", verb, f.label))
		code = each_stream(&f, conn, o, request, show);
	station_found_deinit(&f);
	return code;
}

int cli_station_purge(struct nats_conn *conn, const struct options *o)
{
	return change(conn, o, "empty", "STREAM.PURGE", show_purged);
}

int cli_station_rm(struct nats_conn *conn, const struct options *o)
{
	return change(conn, o, "remove", "STREAM.DELETE", show_removed);
}
