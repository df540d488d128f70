/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes schedule add`, `ls` and `rm`, and the headers with which `thebes produce` delays a message or gives it a priority. */
#include "stations/loss.h"
#include "messages/input.h"

#include "thebes/js_error.h"
#include "thebes/own_headers.h"
#include "thebes/priorities.h"
#include "thebes/base/command_words.h"
#include "thebes/recurring.h"
#include "thebes/station_dead_letters.h"

enum { PAGE_ENTRIES = 500 };

bool schedule_header_add(const struct options *o, struct buf *to)
{
	bool has_delay = option_is_given(o, "delay"), has_time = option_is_given(o, "at");
	struct buf value = { 0 };
	uint64_t duration_ns;
	int64_t at_ns = 0;
	if (has_delay && has_time) {
		(void)cli_usage_error(o, "--delay and --at both set the time of delivery: use one of them");
		return false;
	}
	if (has_time && (value_parse_duration(slice_of_str(option_text(o, "at")), &duration_ns) ||
				!value_parse_time(option_text(o, "at"), 0, &at_ns))) {
		(void)cli_usage_error(o, "--at needs a time: '2030-03-01 14:30' in local time, or RFC 3339");
		return false;
	}
	if (option_is_given(o, "priority"))
		(void)header_append(to, SLICE(PRIORITY_HEADER), slice_of_str(option_text(o, "priority")));
	if (has_time) time_print(&value, at_ns);
	if (has_delay) duration_print(&value, (int64_t)option_number(o, "delay"));
	if (value.n)
		(void)header_append(to, has_time ? SLICE(DELIVER_AT_HEADER) : SLICE(DELAY_HEADER), buf_slice(&value));
	buf_deinit(&value);
	return true;
}

bool priority_check_station(const struct options *o, const struct station_found *f)
{
	if (!option_is_given(o, "priority") ||
		config_has_priorities(json_object_get(json_array_get(f->infos, 0), "config")))
		return true;
	(void)cli_fail(o, "nothing was stored: %s has no priorities: run `thebes %s set %s %s` first", f->label,
		f->noun, WORDS_AND(f->word, "--priorities"));
	return false;
}

struct schedule_run {
	json_t *previewed_names; /* borrowed; of rm --all: the recurring jobs at the time of its question */
	struct nats_conn *conn;  /* borrowed */
	const struct options *o; /* borrowed */
	struct station_found station;
	uint64_t count;     /* that were printed or cancelled */
	struct table table; /* of `ls` */
};
typedef int schedule_each_fn(struct schedule_run *t, struct station_ref id, json_t *entry);

static void schedule_id_print(struct buf *to, const struct schedule_run *t, struct station_ref id, json_t *entry)
{
	buf_append_str(to, json_get_text(entry, "name"));
	if (to->n) return;
	if (t->station.count > 1) buf_printf(to, "%u:", stream_partition_number(t->station.streams[id.part]));
	buf_append_u64(to, id.id);
}

static int schedules_of_partition(struct schedule_run *t, unsigned part, bool is_recurring, schedule_each_fn *each)
{
	uint64_t most = option_count_limit(t->o, UINT64_MAX);
	int code = EXIT_DONE;
	for (long long from = 1; from && t->count < most && code == EXIT_DONE;) {
		struct api_failure f;
		json_t *body = json_pack("{s:I,s:i}", "from", from, "limit", PAGE_ENTRIES);
		if (is_recurring) json_field_set(body, "recurring", json_true());
		json_t *page = api_try(t->conn, t->o, body, &f, "THEBES.SCHEDULE.LIST.%s", t->station.streams[part]);
		if (!page) return cli_fail(t->o, "%s", f.text);
		json_t *entries = json_object_get(page, "schedules");
		for (size_t i = 0; i < json_array_size(entries) && t->count < most && code == EXIT_DONE; i++) {
			json_t *entry = json_array_get(entries, i);
			if (json_field_is(entry, "kind", "recurring") != is_recurring) continue;
			code = each(t, (struct station_ref) { part, (uint64_t)json_get_number(entry, "seq") }, entry);
		}
		from = json_get_number(page, "next");
		json_decref(page);
	}
	return code;
}

static int schedules_each(struct schedule_run *t, schedule_each_fn *each)
{
	int code = t->station.is_station ? schedules_of_partition(t, 0, true, each) : EXIT_DONE;
	for (unsigned part = 0; part < t->station.count && code == EXIT_DONE; part++)
		code = schedules_of_partition(t, part, false, each);
	return code;
}

static void schedule_print_json(const struct schedule_run *t, struct station_ref id, json_t *entry)
{
	json_field_set(entry, "station", json_string(t->station.name));
	json_field_set(entry, "partition", json_integer(stream_partition_number(t->station.streams[id.part])));
	(void)output_json(entry);
}

/* ---- add ---- */

/* Returns NULL after a usage error. */
static json_t *schedule_headers_new(const struct options *o)
{
	const struct texts *given = option_list(o, "header");
	json_t *headers = json_object();
	for (unsigned i = 0; i < given->count; i++) {
		const char *text = given->at[i], *colon = strchr(text, ':');
		json_t *value = colon ? json_string(colon + 1 + strspn(colon + 1, " \t")) : NULL;
		const size_t key_n = colon ? (size_t)(colon - text) : 0;
		json_t *earlier = json_object_getn(headers, text, key_n);
		if (json_is_string(earlier)) value = json_pack("[O,o]", earlier, value);
		if (json_is_array(earlier) ? json_array_append_new(earlier, value) == 0
					   : json_object_setn_new(headers, text, key_n, value) == 0)
			continue;
		(void)cli_usage_error(o, "--header needs KEY:VALUE, as UTF-8 text");
		json_decref(headers);
		return NULL;
	}
	if (option_is_given(o, "priority"))
		json_field_set(headers, PRIORITY_HEADER, json_string(option_text(o, "priority")));
	if (option_is_given(o, "job-name"))
		json_field_set(headers, JOB_NAME_HEADER, json_string(option_text(o, "job-name")));
	return headers;
}

/* Sets *out, or returns the exit code after an error message. */
static int schedule_definition_read(struct nats_conn *conn, const struct options *o, json_t **out)
{
	struct buf payload = { 0 };
	struct js_error e;
	if (!*option_text(o, "cron"))
		return cli_usage_error(o, "give the times with --cron, such as --cron '30 8 * * mon-fri'");
	json_t *headers = job_name_option_check(o, "job-name") ? schedule_headers_new(o) : NULL;
	if (!headers) return EXIT_USAGE;
	json_t *given = json_pack("{s:o,s:s,s:s,s:s,s:s}", "headers", headers, "name", o->args[1], "cron",
		option_text(o, "cron"), "time_zone", option_text(o, "time-zone"), "key", option_text(o, "key"));
	if (!given) return cli_usage_error(o, "the name, --cron, --time-zone and --key must be UTF-8 text");
	json_field_set(given, "overlap", json_string(option_text(o, "overlap")));
	const char *text = o->arg_count > 2 ? o->args[2] : NULL;
	int code = text || *option_text(o, "file") ? input_whole_of(conn, o, text, false, &payload) : EXIT_DONE;
	recurring_payload_set(given, buf_slice(&payload));
	*out = code == EXIT_DONE ? recurring_definition_new(given, &e) : NULL;
	if (code == EXIT_DONE && !*out) code = cli_usage_error(o, "%s", e.text);
	json_decref(given);
	buf_deinit(&payload);
	return code;
}

static int schedule_set(const struct schedule_run *t, json_t *definition)
{
	if (!priority_check_station(t->o, &t->station)) return EXIT_FAILED;
	struct api_failure f;
	json_t *reply =
		api_try(t->conn, t->o, json_incref(definition), &f, "THEBES.SCHEDULE.SET.%s", t->station.streams[0]);
	if (!reply && f.code == js_error_code(JS_BAD_REQUEST))
		return cli_fail(t->o, "the server has no recurring jobs: only Thebes has them");
	if (!reply) return cli_fail(t->o, "%s", f.text);
	if (recurring_given_job_id(definition) && !json_get_field(reply, "overlap"))
		cli_warn(t->o, "the job id has no effect, so runs can pile up: it needs a queue, and a valid id");
	(void)json_object_del(reply, "type");
	json_field_set(reply, "station", json_string(t->station.name));
	if (t->o->json)
		(void)output_json(reply);
	else
		output_line("recurring job %s of %s is %s; it is due at %.19sZ%s", json_get_text(reply, "name"),
			t->station.label, json_get_text(reply, "change"), json_get_text(reply, "due"),
			json_get_field(reply, "overlap") ? ", and skips runs while one is unfinished" : "");
	json_decref(reply);
	return EXIT_DONE;
}

int cli_schedule_add(struct nats_conn *conn, const struct options *o)
{
	struct schedule_run t = { .conn = conn, .o = o };
	json_t *definition = NULL;
	int code = schedule_definition_read(conn, o, &definition);
	if (code == EXIT_DONE)
		code = station_find(&t.station, conn, o, STATION_FIND_TO_CHANGE_AS_WRITER)
			       ? schedule_set(&t, definition)
			       : EXIT_FAILED;
	station_found_deinit(&t.station);
	json_decref(definition);
	return code;
}

/* ---- ls ---- */

static int schedule_print_row(struct schedule_run *t, struct station_ref id, json_t *entry)
{
	struct buf name = { 0 }, due = { 0 }, pattern = { 0 };
	t->count++;
	schedule_id_print(&name, t, id, entry);
	if (*json_get_text(entry, "due")) buf_printf(&due, "%.19sZ", json_get_text(entry, "due"));
	buf_append_str(&pattern, json_get_text(entry, "schedule"));
	if (*json_get_text(entry, "time_zone")) buf_printf(&pattern, " in %s", json_get_text(entry, "time_zone"));
	if (*json_get_text(entry, "target")) buf_printf(&pattern, " to %s", json_get_text(entry, "target"));
	if (json_get_field(entry, "overlap")) buf_append_str(&pattern, ", no overlap");
	if (json_get_number(entry, "skipped"))
		buf_printf(&pattern, "; %lld skipped since the last run", json_get_number(entry, "skipped"));
	if (*json_get_text(entry, "problem")) buf_printf(&pattern, "; REFUSED: %s", json_get_text(entry, "problem"));

	if (t->o->json) {
		schedule_print_json(t, id, entry);
	} else {
		table_add_buf(&t->table, &name);
		table_add_optional(&t->table, buf_str(&due));
		table_add_size(&t->table, json_get_number(entry, "bytes"));
		table_add_text(&t->table, json_get_text(entry, "subject"));
		table_add_text(&t->table, pattern.n ? buf_str(&pattern) : "once");
		table_end_row(&t->table, "");
	}

	buf_deinit(&name);
	buf_deinit(&due);
	buf_deinit(&pattern);
	return EXIT_DONE;
}

int cli_schedule_ls(struct nats_conn *conn, const struct options *o)
{
	static const struct column columns[] = { { "ID", -10, 0 }, { "DUE", -20, 0 }, { "BYTES", 8, 0 },
		{ "SUBJECT", -24, 0 }, { "SCHEDULE", 0, COLUMN_PROSE } };
	struct schedule_run t = { .conn = conn, .o = o };
	table_init(&t.table, columns, COUNT_OF(columns));
	int code = station_find(&t.station, conn, o, STATION_FIND_TO_READ) ? schedules_each(&t, schedule_print_row)
									   : EXIT_FAILED;
	table_finish(&t.table);

	if (code == EXIT_DONE && t.count == 0 && !o->json)
		output_line("%s has no delayed messages or schedules", t.station.label);
	station_found_deinit(&t.station);
	return code;
}

/* ---- rm ---- */

/* With --all, one that has fired since it was listed is no failure. */
static int schedule_cancel(struct schedule_run *t, struct station_ref id, json_t *entry)
{
	struct api_failure f;
	struct buf name = { 0 };
	json_t *body = *json_get_text(entry, "name") ? json_pack("{s:s}", "name", json_get_text(entry, "name"))
						     : json_pack("{s:I}", "seq", (json_int_t)id.id);
	json_t *confirmed = json_copy(body); /* by naming it, or by schedules_confirm_all */
	json_field_set(confirmed, JS_ACCEPT_LOSS, json_true());
	json_t *reply = api_try(t->conn, t->o, confirmed, &f, "THEBES.SCHEDULE.CANCEL.%s", t->station.streams[id.part]);
	bool is_done = reply || (option_flag(t->o, "all") && f.code == js_error_code(JS_SCHEDULE_NOT_FOUND));
	schedule_id_print(&name, t, id, entry);
	int code = is_done ? EXIT_DONE : cli_fail(t->o, "%s is not cancelled: %s", buf_str(&name), f.text);
	t->count += reply != NULL;
	if (reply && option_flag(t->o, "all") && json_get_field(body, "name"))
		cli_warn(t->o, "--all has also removed the recurring job %s", buf_str(&name));
	if (reply && t->o->json) schedule_print_json(t, id, body);
	buf_deinit(&name);
	json_decref(body);
	json_decref(reply);
	return code;
}

static int schedule_note_name(struct schedule_run *t, struct station_ref id, json_t *entry)
{
	(void)id;
	json_field_set(t->previewed_names, json_get_text(entry, "name"), json_true());
	return EXIT_DONE;
}

/* Leaves what was added after the question was asked. */
static int schedule_cancel_previewed(struct schedule_run *t, struct station_ref id, json_t *entry)
{
	const char *name = json_get_text(entry, "name");
	const uint64_t last_seq = json_get_count(json_array_get(t->station.infos, id.part), "state.last_seq");
	const bool is_previewed = *name ? json_object_get(t->previewed_names, name) != NULL : id.id <= last_seq;
	return is_previewed ? schedule_cancel(t, id, entry) : EXIT_DONE;
}

static int schedules_cancel_named(struct schedule_run *t)
{
	struct station_ref id;
	int code = EXIT_DONE;
	for (unsigned i = 1; i < t->o->arg_count; i++)
		if (recurring_name_problem(t->o->args[i]) && !station_ref_parse(t->station.infos, t->o->args[i], &id))
			return cli_usage_error(t->o, "\"%s\" is not an id%s: `thebes schedule ls %s` shows them",
				t->o->args[i], t->station.count > 1 ? " of the form PARTITION:NUMBER" : "",
				t->station.word);
	for (unsigned i = 1; i < t->o->arg_count; i++) {
		const bool is_named = !station_ref_parse(t->station.infos, t->o->args[i], &id);
		json_t *entry = is_named ? json_pack("{s:s}", "name", t->o->args[i]) : NULL;
		if (schedule_cancel(t, is_named ? (struct station_ref) { 0 } : id, entry) != EXIT_DONE)
			code = EXIT_FAILED;
		json_decref(entry);
	}
	return code;
}

static int schedules_confirm_all(const struct options *o, const struct station_found *f)
{
	json_t *loss = json_object();
	struct buf line = { 0 };
	int code = EXIT_DONE;
	for (size_t i = 0; i < json_array_size(f->infos); i++) loss_add_schedules(loss, json_array_get(f->infos, i));
	loss_describe(loss, station_found_is_protected(f));
	loss_print_line(&line, f, loss);

	if (loss_needs_confirmation(loss) && cli_can_confirm(o))
		code = cli_confirm(o, "%sremove them from %s for good?", buf_str(&line), f->label) ? EXIT_DONE
												   : EXIT_FAILED;
	else if (loss_needs_confirmation(loss))
		code = cli_usage_error(o, "%s%s --all %s. To confirm it, give -y: standard input is not a terminal",
			f->label, station_found_is_protected(f) ? " is protected, and" : ":",
			json_get_text(loss, "text"));
	buf_deinit(&line);
	json_decref(loss);
	return code;
}

static int schedules_prepare_all(struct schedule_run *t)
{
	const bool notes_names = t->station.is_station && !option_flag(t->o, "yes");
	const int code = notes_names ? schedules_of_partition(t, 0, true, schedule_note_name) : EXIT_DONE;
	return code == EXIT_DONE ? schedules_confirm_all(t->o, &t->station) : code;
}

int cli_schedule_rm(struct nats_conn *conn, const struct options *o)
{
	const bool is_all = option_flag(o, "all");
	json_auto_t *names = json_object();
	struct schedule_run t = { .conn = conn, .o = o, .previewed_names = names };
	schedule_each_fn *cancel = option_flag(o, "yes") ? schedule_cancel : schedule_cancel_previewed;
	int code = EXIT_FAILED;
	if (is_all == (o->arg_count > 1)) return cli_usage_error(o, "give either ids or --all");
	if (station_find(&t.station, conn, o, STATION_FIND_TO_CHANGE_AS_WRITER))
		code = is_all ? schedules_prepare_all(&t) : EXIT_DONE;
	if (code == EXIT_DONE) {
		code = is_all ? schedules_each(&t, cancel) : schedules_cancel_named(&t);
		if (!o->json && (code == EXIT_DONE || t.count))
			output_line("%llu cancelled", (unsigned long long)t.count);
	}
	station_found_deinit(&t.station);
	return code;
}
