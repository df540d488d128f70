/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes dlq ls`, `show` and `info`, and what the commands about dead letters share. */
#include "dead_letters/dead_letters.h"
#include "groups/jobs.h"

enum { DLS_PAGE_LETTERS = 500 };

/* ---- names and requests ---- */

bool dls_has_search(const struct options *o)
{
	return option_is_given(o, "where") || option_is_given(o, "since") || option_is_given(o, "until");
}

bool dls_has_filter(const struct options *o)
{
	return option_is_given(o, "group") || option_is_given(o, "cause") || dls_has_search(o);
}

static bool dls_time_check(const struct options *o, const char *name, const char *text)
{
	int64_t ns;
	if (value_parse_time(text, 0, &ns)) return true;
	(void)cli_usage_error(o,
		"option --%s: \"%s\" is not a duration such as 24h, or a time such as '2026-03-01 14:30'", name, text);
	return false;
}

bool dls_search_check(const struct nats_conn *conn, const struct options *o)
{
	if (option_is_given(o, "where") && !*option_text(o, "where"))
		return cli_usage_error(o, "--where is empty") == EXIT_DONE;
	return where_option_check(conn, o) &&
	       (!option_is_given(o, "since") || dls_time_check(o, "since", option_text(o, "since"))) &&
	       (!option_is_given(o, "until") || dls_time_check(o, "until", option_text(o, "until")));
}

bool dls_open(struct dls_run *t, struct nats_conn *conn, const struct options *o, enum station_find_to to)
{
	*t = (struct dls_run) { .conn = conn, .o = o };
	if (!station_find(&t->station, conn, o, to)) return false;
	station_found_describe(&t->station, o, FAMILY_JOB);
	t->now_ns = reply_now_ns(infos_first_led(t->station.infos));
	return true;
}

const char *dls_id_bare(const char *text)
{
	return text + (slice_has_prefix(slice_of_str(text), SLICE(DLS_ID_PREFIX)) ? strlen(DLS_ID_PREFIX) : 0);
}

bool dls_id_check(const struct dls_run *t, const char *text)
{
	if (station_ref_parse(t->station.infos, dls_id_bare(text), &(struct station_ref) { 0 })) return true;
	(void)cli_usage_error(t->o, "\"%s\" is not an id%s: `thebes dlq ls %s` shows them", text,
		t->station.count > 1 ? " of the form PARTITION:NUMBER" : "", t->station.word);
	return false;
}

struct value_text dls_id_of(const struct dls_run *t, json_t *letter)
{
	const char *ref = json_get_text(letter, "ref"), *colon = strchr(ref, ':');
	struct value_text id;
	(void)snprintf(id.text, sizeof id.text, "%s%s", t->o->is_terminal ? DLS_ID_PREFIX : "",
		t->station.count == 1 && colon ? colon + 1 : ref);
	return id;
}

/* A text that is not UTF-8 must select nothing instead of everything. */
static json_t *dls_filter_text(const char *text)
{
	json_t *value = json_string(text);
	return value ? value : json_string("");
}

static json_t *dls_filter_time(const struct dls_run *t, const char *text)
{
	int64_t ns;
	return value_parse_time(text, t->now_ns, &ns) ? json_time_new(ns) : json_string("");
}

json_t *dls_body(const struct dls_run *t)
{
	const struct station_found *f = &t->station;
	json_t *body = json_pack("{s:s,s:b}", "station", f->name, "exact", !f->is_station);
	bool needs_clocks = option_is_given(t->o, "to-station") &&
			    dls_has_search(t->o);                  /* of the partitions, which the lookup reads */
	const bool is_partial = json_get_flag(f->lack, "partial"); /* only after a lookup to read */
	if (is_partial) json_field_set(body, "partial", json_true());
	if (f->is_station && !f->missing && !needs_clocks && !is_partial)
		json_field_set(body, "known_partitions", json_integer(f->count));
	if (option_is_given(t->o, "cause")) json_field_set(body, "cause", dls_filter_text(option_text(t->o, "cause")));
	if (option_is_given(t->o, "group")) json_field_set(body, "group", dls_filter_text(option_text(t->o, "group")));
	if (option_is_given(t->o, "where")) json_field_set(body, "where", dls_filter_text(option_text(t->o, "where")));
	if (option_is_given(t->o, "since"))
		json_field_set(body, "since", dls_filter_time(t, option_text(t->o, "since")));
	if (option_is_given(t->o, "until"))
		json_field_set(body, "until", dls_filter_time(t, option_text(t->o, "until")));
	return body;
}

/* A user who may read some groups needs no further permission for their dead letters. */
static void dls_suggest_group(struct dls_run *t)
{
	if (strcmp(t->failure.group, "*") != 0 || option_is_given(t->o, "group")) return;
	struct buf text = { 0 };
	buf_printf(&text, "name a group that this user may read, with -g GROUP. Without it, %s", t->failure.text);
	(void)snprintf(t->failure.text, sizeof t->failure.text, "%s", buf_str(&text));
	buf_deinit(&text);
}

/* The operation runs in this process, so that Ctrl-C stops it, and an import of the requests DLS.* is enough. */
json_t *dls_request(struct dls_run *t, enum station_request request, json_t *body)
{
	json_t *result = station_request_here(t->conn, t->o, request, body, &t->failure);
	if (t->failure.code && (request == REQUEST_DLS_LIST || request == REQUEST_DLS_RESEND)) dls_suggest_group(t);
	return result;
}

int dls_exit_code(const struct dls_run *t)
{
	return t->failure.code ? cli_fail(t->o, "%s", t->failure.text) : EXIT_DONE;
}

bool dls_print_all(struct dls_run *t, enum station_request request, json_t *body, const char *key, dls_print_fn *print)
{
	uint64_t left = option_count_limit(t->o, UINT64_MAX), unevaluated_count = 0;
	do {
		if (request == REQUEST_DLS_LIST)
			json_field_set(body, "limit", json_integer((json_int_t)u64_min(left, DLS_PAGE_LETTERS)));
		json_t *page = dls_request(t, request, json_incref(body)), *entries = json_object_get(page, key);
		partial_copy(t->station.lack, page);
		unevaluated_count += json_get_count(page, "unevaluated");
		for (size_t i = 0; i < json_array_size(entries) && left; i++, left--)
			print(t, json_array_get(entries, i));
		json_field_set(body, "cursor", json_string(json_get_text(page, "next")));
		json_decref(page);
	} while (!t->failure.code && left && *json_get_text(body, "cursor"));
	json_decref(body);
	if (unevaluated_count)
		cli_warn(t->o,
			"--where leaves out %llu of the dead letters, which are not JSON or have a value of a wrong "
			"type",
			(unsigned long long)unevaluated_count);
	return !t->failure.code || left == 0;
}

void dls_print_json(const struct dls_run *t, json_t *entry, json_t *members)
{
	json_t *line =
		json_pack("{s:s,s:I}", "station", t->station.name, "partition", json_get_number(entry, "partition"));
	(void)json_object_update(line, members);
	(void)json_object_del(line, "ref");
	(void)output_json(line);
	json_decref(line);
}

/* ---- ls ---- */

/* A message that the schema has refused was never stored, so it is no job. */
static void dls_add_job_cell(struct dls_run *t, json_t *row)
{
	struct buf name = { 0 };
	if (json_get_number(row, "seq")) job_print_name(&name, row, t->station.count > 1);
	table_add_optional(&t->table, buf_str(&name));
	buf_deinit(&name);
}

static void dls_print_row(struct dls_run *t, json_t *row)
{
	(void)json_object_del(row, "stream");
	t->printed_count++;
	if (t->o->json) {
		dls_print_json(t, row, row);
		return;
	}

	struct buf reason = { 0 };
	if (!t->o->is_terminal && json_get_field(row, "job_id")) /* scripts count on the columns of a pipe */
		buf_printf(&reason, "job %s: ", json_get_text(row, "job_id"));
	error_print_shown(&reason, json_get_text(row, "reason"));
	table_add_text(&t->table, dls_id_of(t, row).text);
	if (t->o->is_terminal) {
		dls_add_job_cell(t, row);
		table_add_format(&t->table, "%s ago", age_rounded(t->now_ns - json_get_time_ns(row, "time")).text);
	} else {
		table_add_format(&t->table, "%.19sZ", json_get_text(row, "time"));
	}
	table_add_text(&t->table, json_get_text(row, "cause"));
	table_add_optional(&t->table, json_get_text(row, "group"));
	if (!t->o->is_terminal) table_add_number(&t->table, json_get_number(row, "seq"));
	table_add_number(&t->table, json_get_number(row, "deliveries"));
	table_add_text(&t->table, json_object_get(row, "resent") ? "resent" : "dead");
	table_add_optional(&t->table, buf_str(&reason));
	table_end_row(&t->table, "");
	buf_deinit(&reason);
}

/* The operation adds job ids only if it looks the station up, and so finds that it can have them. */
static json_t *dls_list_body(const struct dls_run *t)
{
	json_t *body = dls_body(t);
	if (json_field_is(infos_first_led(t->station.infos), "config.retention", "interest"))
		(void)json_object_del(body, "known_partitions");
	return body;
}

int cli_dls_ls(struct nats_conn *conn, const struct options *o)
{
	struct dls_run t;
	if (!dls_search_check(conn, o)) return EXIT_USAGE;
	int code = dls_open(&t, conn, o, STATION_FIND_TO_READ_PART) ? EXIT_DONE : EXIT_FAILED;

	static const struct column piped[] = { { "ID", -10, 0 }, { "TIME", -20, 0 }, { "CAUSE", -11, 0 },
		{ "GROUP", -16, 0 }, { "SEQ", 10, 0 }, { "DELIVERIES", 10, 0 }, { "STATE", -6, 0 },
		{ "REASON", 0, COLUMN_PROSE } };
	static const struct column shown[] = { { "LETTER", -1, 0 }, { "JOB", -1, 0 }, { "TIME", -1, 0 },
		{ "CAUSE", -1, 0 }, { "GROUP", -1, 0 }, { "DELIVERIES", 1, COLUMN_OPTIONAL }, { "STATE", -1, 0 },
		{ "REASON", 0, COLUMN_PROSE } };
	table_init(&t.table, o->is_terminal ? shown : piped, o->is_terminal ? COUNT_OF(shown) : COUNT_OF(piped));
	const bool has_failed = code == EXIT_DONE &&
				!dls_print_all(&t, REQUEST_DLS_LIST, dls_list_body(&t), "dead_letters", dls_print_row);
	table_finish(&t.table);

	if (has_failed) code = dls_exit_code(&t);
	if (code == EXIT_DONE) code = cli_warn_partial(o, t.station.lack);
	if (code == EXIT_DONE && t.printed_count == 0 && !o->json)
		output_line("%s has no %sdead letters", t.station.label, dls_has_filter(o) ? "such " : "");
	station_found_deinit(&t.station);
	return code;
}

/* ---- show ---- */

/* A terminal gets the lines of a traceback as lines. */
static void dls_show_field(const char *label, struct slice text)
{
	for (; text.p && text.n; label = "") {
		const ptrdiff_t end = terminal_width() ? slice_find(text, '\n') : -1;
		const struct slice line = end < 0 ? text : slice_first(text, (size_t)end);
		const bool has_tab = terminal_width() && slice_has_prefix(line, SLICE("\t"));
		output_field(11, label, "%s%.*s", has_tab ? "    " : "", SLICE_FMT(slice_from(line, has_tab)));
		text = slice_from(text, size_min(line.n + 1, text.n));
	}
}

static void dls_show_text(const struct dls_run *t, json_t *row, const struct wire_op *m)
{
	static const char *const texts[] = { "cause", "reason", "group", "time", "resent", "stored", "subject" };
	static const char *const numbers[] = { "seq", "deliveries", "resends" };
	struct slice key, value;
	output_line("dead letter %s of %s", t->o->args[1], t->station.label);
	for (size_t i = 0; i < COUNT_OF(texts); i++)
		if (*json_get_text(row, texts[i])) dls_show_field(texts[i], json_get_slice(row, texts[i]));
	for (size_t i = 0; i < COUNT_OF(numbers); i++)
		output_field(11, numbers[i], "%lld", json_get_number(row, numbers[i]));
	for (size_t at = 0; header_next(m->header, &at, &key, &value);)
		output_field(11, "header", "%.*s: %.*s", SLICE_FMT(key), SLICE_FMT(value));
	struct buf payload = { 0 };
	buf_append_clean(&payload, m->payload);
	output_field(11, "payload", "%s", size_shown((long long)m->payload.n).text);
	(void)puts(buf_str(&payload));
	buf_deinit(&payload);
}

static void dls_show_json(const struct dls_run *t, json_t *row, const struct wire_op *m)
{
	struct buf text = { 0 };
	output_message(&text, t->o, m, false, NULL);
	json_t *message = json_loadb((const char *)text.p, text.n, JSON_ALLOW_NUL, NULL);
	(void)json_object_update(row, message);
	dls_print_json(t, row, row);
	json_decref(message);
	buf_deinit(&text);
}

static int dls_show(struct dls_run *t)
{
	json_t *body = dls_body(t);
	json_field_set(body, "id", json_string(dls_id_bare(t->o->args[1])));
	json_t *reply = dls_request(t, REQUEST_DLS_GET, body), *row = json_object_get(reply, "dead_letter");
	if (t->failure.code) {
		json_decref(reply);
		return dls_exit_code(t);
	}
	struct buf header = { 0 }, payload = { 0 };
	int code = EXIT_DONE;
	(void)base64_decode(&header, slice_of_str(json_get_text(reply, "message.hdrs")));
	(void)base64_decode(&payload, slice_of_str(json_get_text(reply, "message.data")));
	json_field_set(row, "stored", json_string(json_get_text(reply, "message.time")));
	const struct wire_op m = { .subject = slice_of_str(json_get_text(reply, "message.subject")),
		.header = buf_slice(&header),
		.payload = buf_slice(&payload) };
	if (t->o->json) {
		dls_show_json(t, row, &m);
	} else if (option_flag(t->o, "raw")) {
		stop_catch_signals();
		code = output_write(t->o, m.payload);
	} else {
		dls_show_text(t, row, &m);
	}
	buf_deinit(&header);
	buf_deinit(&payload);
	json_decref(reply);
	return code;
}

int cli_dls_show(struct nats_conn *conn, const struct options *o)
{
	struct dls_run t;
	int code = EXIT_FAILED;
	if (dls_open(&t, conn, o, STATION_FIND_TO_READ_PART))
		code = dls_id_check(&t, o->args[1]) ? dls_show(&t) : EXIT_USAGE;
	station_found_deinit(&t.station);
	return code;
}

/* ---- info ---- */

void dls_job_print(struct buf *to, json_t *job)
{
	const char *action = json_field_is(job, "action", "drop")              ? "removed"
			     : json_field_is(job, "action", "resend_to_group") ? "resent to their groups"
									       : "resent to the station";
	buf_printf(to, "%lld of %lld dead letters %s", json_get_number(job, "done"), json_get_number(job, "total"),
		action);
	if (json_get_number(job, "skipped")) buf_printf(to, ", %lld skipped", json_get_number(job, "skipped"));
	if (!json_field_is(job, "state", "done")) buf_printf(to, " (%s)", json_get_text(job, "state"));
}

static void dls_info_show(json_t *info, const char *title)
{
	struct buf text = { 0 };
	const char *cause;
	json_t *count;
	output_line("dead letters of %s: %s", title, json_get_flag(info, "enabled") ? "on" : "off");
	output_field(12, "count", "%lld, %s", json_get_number(info, "count"),
		size_shown(json_get_number(info, "bytes")).text);
	json_object_foreach(json_object_get(info, "causes"), cause, count)
	{
		if (json_integer_value(count)) output_line("    %s: %lld", cause, (long long)json_integer_value(count));
	}

	if (json_get_number(info, "max_age"))
		value_print_duration(&text, (uint64_t)json_get_number(info, "max_age"));
	else
		buf_append_str(&text, "ever");
	output_field(12, "kept for", "%s, at most %lld and %s", buf_str(&text), json_get_number(info, "max_count"),
		limit_shown(json_get_number(info, "max_bytes")).text);
	if (json_get_flag(info, "holds")) output_field(12, "when full", "failed messages are held in their group");
	output_field(12, "discarded", "%lld by these limits", json_get_number(info, "discarded"));
	buf_clear(&text);
	dls_job_print(&text, json_object_get(info, "job"));
	if (json_object_get(info, "job")) output_field(12, "operation", "%s", buf_str(&text));
	buf_deinit(&text);
}

static void dls_info_print(struct dls_run *t, json_t *info)
{
	struct buf title = { 0 };
	if (t->o->json) {
		(void)json_object_del(info, "stream");
		dls_print_json(t, info, info);
		return;
	}

	station_found_print(&title, &t->station, json_get_text(info, "stream"));
	dls_info_show(info, buf_str(&title));
	buf_deinit(&title);
}

/* On a terminal, several partitions are the rows of a table. */
static void dls_info_add_row(struct dls_run *t, json_t *info)
{
	json_t *causes = json_object_get(info, "causes");
	struct buf text = { 0 };
	table_add_text(&t->table, json_get_text(info, "stream"));
	table_add_text(&t->table, json_get_flag(info, "enabled") ? "on" : "off");
	table_add_number(&t->table, json_get_number(info, "count"));
	table_add_size(&t->table, json_get_number(info, "bytes"));
	table_add_number(&t->table, json_get_number(info, "discarded"));
	table_add_text(&t->table,
		json_get_number(info, "max_age") ? duration_shown(json_get_number(info, "max_age")).text : "ever");
	table_add_format(&t->table, "%lld, %s", json_get_number(info, "max_count"),
		limit_shown(json_get_number(info, "max_bytes")).text);
	table_add_text(&t->table, json_get_flag(info, "holds") ? "hold" : "discard");

	for (void *at = json_object_iter(causes); at; at = json_object_iter_next(causes, at)) {
		const long long count = json_integer_value(json_object_iter_value(at));
		if (count) buf_printf(&text, "%s%lld %s", text.n ? ", " : "", count, json_object_iter_key(at));
	}
	if (json_get_field(info, "job")) {
		buf_printf(&text, "%slast operation: ", text.n ? "; " : "");
		dls_job_print(&text, json_object_get(info, "job"));
	}
	table_end_row(&t->table, buf_str(&text));
	buf_deinit(&text);
}

int cli_dls_info(struct nats_conn *conn, const struct options *o)
{
	struct dls_run t;
	int code = dls_open(&t, conn, o, STATION_FIND_TO_READ_PART) ? EXIT_DONE : EXIT_FAILED;

	static const struct column columns[] = { { "PARTITION", -1, 0 }, { "DLQ", -1, 0 }, { "COUNT", 1, 0 },
		{ "BYTES", 1, 0 }, { "DISCARDED", 1, 0 }, { "KEPT FOR", -1, 0 }, { "AT MOST", -1, COLUMN_OPTIONAL },
		{ "WHEN FULL", -1, COLUMN_OPTIONAL } };
	dls_print_fn *print = o->is_terminal && !o->json && t.station.count > 1 ? dls_info_add_row : dls_info_print;
	table_init(&t.table, columns, COUNT_OF(columns));
	const bool has_failed =
		code == EXIT_DONE && !dls_print_all(&t, REQUEST_DLS_INFO, dls_body(&t), "partitions", print);
	table_finish(&t.table);

	if (has_failed) code = dls_exit_code(&t);
	if (code == EXIT_DONE) code = cli_warn_partial(o, t.station.lack);
	station_found_deinit(&t.station);
	return code;
}

void dls_settings_show(json_t *stream_info)
{
	json_t *config = json_object_get(stream_info, "config");
	const char *on = config_metadata(config, "thebes.dead_letters");
	const char *expired = config_metadata(config, "thebes.dead_letters.expired");
	long long count = json_get_number(stream_info, "state.num_dead_letters");
	bool is_on = on && strcmp(on, "on") == 0;
	if (!is_on && count == 0) return;
	const char *which = expired && strcmp(expired, "off") == 0 ? "failed" : "failed and expired";
	if (is_on)
		output_field(12, "dead letters", "%lld, of %s messages", count, which);
	else
		output_field(12, "dead letters", "%lld", count);
}
