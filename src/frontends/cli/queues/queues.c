/* SPDX-License-Identifier: Apache-2.0 */
/* The commands that change a queue, and `thebes job add` and `cancel`. Each runs the commands for its station and its
 * group, which then speak of a queue. */
#include "queues/queues.h"
#include "messages/input.h"
#include "option_table.h"
#include "stations/loss.h"

#include "thebes/own_headers.h"
#include "thebes/station.h"
#include "thebes/station_queue.h"

/* ---- add ---- */

static int queue_print_added(struct nats_conn *conn, const struct options *o, bool is_new)
{
	json_t *report = queue_read(conn, o, false);
	if (!report) return EXIT_FAILED;
	const char *name = json_get_text(report, "queue");
	const long long replicas = json_get_number(report, "replicas");
	json_field_set(report, "created", json_boolean(is_new));
	if (o->json)
		(void)output_json(report);
	else if (replicas > 1)
		output_line("queue %s is ready, with %lld replicas: thebes job add %s hello", name, replicas, name);
	else
		output_line("queue %s is ready: thebes job add %s hello", name, name);

	json_t *warning = queue_warning_of_timeout(report);
	if (warning) cli_warn(o, "%s", json_string_value(warning));
	if (strcmp(name, o->args[0]) != 0) cli_warn(o, "NATS clients must write the name in lower case: %s", name);
	json_decref(warning);
	json_decref(report);
	return EXIT_DONE;
}

static int queue_fail_workers(const struct options *o, json_t *result, const struct api_failure *f)
{
	if (reply_is_error(result, JS_GROUP_EXISTS)) return station_fail_existing(o);
	if (reply_is_error(result, JS_GROUP_NOT_FOUND))
		return cli_fail(o,
			"queue %s already exists, and its workers use another group than " QUEUE_GROUP
			": `thebes queue info %s` shows it",
			o->args[0], o->args[0]);
	return cli_fail(o, "queue %s refuses jobs until this command has succeeded%s: %s", o->args[0],
		f->code == API_DENIED ? ", which also needs the permission to read the queue" : "", f->text);
}

/* A queue whose workers use another group must not get a second one, which would run every job again. */
static int queue_provide_workers(struct nats_conn *conn, const struct options *o, json_t *changes, json_t *added)
{
	struct api_failure f = { 0 };
	json_t *body = station_body(o), *result = NULL;
	json_field_set(body, "group", json_string(QUEUE_GROUP));
	if (!queue_complete_changes(changes, added))
		result = station_request(conn, o, REQUEST_GROUP_INFO, json_copy(body), &f);

	if (!f.code) {
		json_decref(result);
		json_field_set(body, "changes", json_incref(changes));
		result = station_request(conn, o, REQUEST_GROUP_CREATE, json_incref(body), &f);
	}
	json_field_set(added, "created", json_boolean(json_get_flag(result, "created")));
	const int code = f.code ? queue_fail_workers(o, result, &f) : EXIT_DONE;
	json_decref(result);
	json_decref(body);
	return code;
}

int queue_provide(struct nats_conn *conn, const struct options *o, json_t **added)
{
	struct settings s = settings_of_options(o);
	json_t *changes = s.problem.n ? NULL : queue_group_changes(&s);
	json_t *body = changes ? station_add_body(&s, o) : NULL;
	int code = body ? station_provide(conn, o, REQUEST_STATION_CREATE, body, added)
			: cli_usage_error(o, "%s", buf_str(&s.problem));
	if (code == EXIT_DONE) code = queue_provide_workers(conn, o, changes, *added);
	json_decref(changes);
	settings_deinit(&s);
	return code;
}

int cli_queue_add(struct nats_conn *conn, const struct options *o)
{
	if (station_name_problem(slice_of_str(o->args[0])))
		return cli_usage_error(o,
			"\"%s\" is not a queue name: use 1 to %d letters, digits, '_', '-' and '.', with a letter or a "
			"digit at both ends",
			o->args[0], STATION_NAME_MAX);

	json_t *added = NULL;
	int code = queue_provide(conn, o, &added);
	if (code == EXIT_DONE) code = queue_print_added(conn, o, json_get_flag(added, "created"));
	json_decref(added);
	return code;
}

/* ---- the group of a queue ---- */

/* Runs a command for the group whose jobs the report counts, and names the groups that it leaves alone. */
static int queue_run_for_group(
	struct nats_conn *conn, struct options *o, json_t *report, command_fn *command, const char *verb)
{
	const char *name = json_get_text(report, "queue");
	json_t *others = json_object_get(report, "other_groups");
	if (json_is_null(json_object_get(report, "group")))
		return cli_fail(o, "queue %s has no group of workers: `thebes queue add %s` restores it", name, name);

	o->args[1] = *json_get_text(report, "group") ? json_get_text(report, "group") : QUEUE_GROUP;
	o->arg_count = 2;
	const int code = command(conn, o);
	for (size_t i = 0; code == EXIT_DONE && i < json_array_size(others); i++) {
		const char *other = json_string_value(json_array_get(others, i));
		cli_warn(o, "the further group %s of queue %s is not affected: use `thebes group %s %s %s`", other,
			name, verb, name, other);
	}
	return code;
}

/* ---- set ---- */

/* Returns the options without the settings of the other table, and without the partitions. Sets *has_any if a setting
 * remains. */
static struct options options_for_table(const struct options *o, const struct setting *table, bool *has_any)
{
	const struct setting *other = table == station_settings ? group_settings : station_settings;
	struct options part = *o;
	*has_any = false;
	for (struct option_value *v = part.own; v < part.own + part.own_count; v++) {
		if (strcmp(v->option->name, "partitions") == 0 || option_setting(v->option, other)) v->is_given = false;
		*has_any |= v->is_given && option_setting(v->option, table);
	}
	return part;
}

/* One invalid value must leave all settings as they are. */
static bool queue_check_change(const struct options *o)
{
	struct settings s = settings_of_options(o);
	if (json_object_size(s.given) == 0)
		buf_append_str(&s.problem, "thebes queue set needs a setting to change: see thebes help queue set");
	json_t *changes = !s.problem.n && station_settings_check_change(&s) ? group_settings_changes(&s) : NULL;
	const bool is_valid = changes != NULL;
	if (!is_valid) (void)cli_usage_error(o, "%s", buf_str(&s.problem));
	json_decref(changes);
	settings_deinit(&s);
	return is_valid;
}

static int queue_grow(struct nats_conn *conn, const struct options *o)
{
	json_t *body = station_body(o);
	json_field_set(body, "partitions", json_integer((json_int_t)option_number(o, "partitions")));
	return station_provide(conn, o, REQUEST_STATION_GROW, body, NULL);
}

/* Apart from a filter, neither the settings of its workers nor further partitions cost a queue a job. */
static int queue_show_harmless(const struct options *o, json_t *report)
{
	char *name = mem_strdup(json_get_text(report, "queue"));
	json_t *loss = json_object();
	loss_describe(loss, json_get_flag(report, "settings.protect"));
	const int code = loss_show_dry_run(o, &(struct station_found) { .name = name, .label = name }, loss, NULL);
	json_decref(loss);
	mem_free(name);
	return code;
}

/* The station comes first, because its question may end the command. New partitions copy the result. */
static int queue_change(struct nats_conn *conn, const struct options *o, json_t *report)
{
	const bool is_dry_run = option_flag(o, "dry-run");
	bool changes_station, changes_group;
	struct options of_station = options_for_table(o, station_settings, &changes_station);
	struct options of_group = options_for_table(o, group_settings, &changes_group);
	const bool grows = option_is_given(o, "partitions");
	if (grows && option_number(o, "partitions") < (uint64_t)json_get_number(report, "partitions"))
		return cli_fail(o, "queue %s was not changed: its %lld partitions cannot be lowered",
			json_get_text(report, "queue"), json_get_number(report, "partitions"));

	int code = changes_station ? cli_station_set(conn, &of_station) : EXIT_DONE;
	if (code == EXIT_DONE && is_dry_run && option_is_given(o, "where"))
		return queue_run_for_group(conn, &of_group, report, cli_group_set, "set");
	if (is_dry_run && !changes_station) return queue_show_harmless(o, report);
	if (code != EXIT_DONE || is_dry_run) return code;
	if (changes_group) code = queue_run_for_group(conn, &of_group, report, cli_group_set, "set");
	if (code == EXIT_DONE && grows) code = queue_grow(conn, o);
	if (code != EXIT_DONE && (changes_station || (changes_group && grows)))
		cli_warn(o, "some settings may have changed: `thebes queue info %s` shows them", o->args[0]);
	return code;
}

static int queue_print_changed(struct nats_conn *conn, const struct options *o, json_t *before)
{
	const char *name = json_get_text(before, "queue");
	if (!o->json) {
		output_line("queue %s is changed: thebes queue info %s", name, name);
		return EXIT_DONE;
	}
	json_t *report = queue_read(conn, o, false);
	const int code = report ? output_json(report) : EXIT_FAILED;
	json_decref(report);
	return code;
}

static void queue_warn_of_timeout(struct nats_conn *conn, const struct options *o)
{
	if (!option_is_given(o, "auto-renew") && !option_is_given(o, "ack-wait")) return;
	json_t *report = queue_read(conn, o, false), *warning = queue_warning_of_timeout(report);
	if (warning) cli_warn(o, "%s", json_string_value(warning));
	json_decref(warning);
	json_decref(report);
}

int cli_queue_set(struct nats_conn *conn, const struct options *o)
{
	if (!queue_check_change(o)) return EXIT_USAGE;
	json_t *report = queue_read(conn, o, false);
	int code = report ? queue_change(conn, o, report) : EXIT_FAILED;
	if (code == EXIT_DONE && !option_flag(o, "dry-run")) code = queue_print_changed(conn, o, report);
	if (code == EXIT_DONE && !option_flag(o, "dry-run")) queue_warn_of_timeout(conn, o);
	json_decref(report);
	return code;
}

/* ---- pause and resume ---- */

static void queue_print_paused(const struct options *o, json_t *report)
{
	const char *name = json_get_text(report, "queue"), *until = json_get_text(report, "paused_until");
	if (o->json)
		(void)output_json(report);
	else if (!json_get_flag(report, "paused"))
		output_line("queue %s is active, with %lld waiting", name, json_get_number(report, "jobs.waiting"));
	else if (*until)
		output_line("queue %s is paused until %.19sZ", name, until);
	else
		output_line("queue %s is paused until you run: thebes queue resume %s", name, name);
}

static int queue_pause(struct nats_conn *conn, const struct options *given, command_fn *command, const char *verb)
{
	struct options o = *given;
	json_t *before = queue_read(conn, &o, false);
	const int code = before ? queue_run_for_group(conn, &o, before, command, verb) : EXIT_FAILED;
	json_t *after = code == EXIT_DONE ? queue_read(conn, given, false) : NULL;
	const bool is_done = after != NULL;
	if (is_done) queue_print_paused(given, after);
	json_decref(before);
	json_decref(after);
	return is_done ? EXIT_DONE : EXIT_FAILED;
}

int cli_queue_pause(struct nats_conn *conn, const struct options *o)
{
	return queue_pause(conn, o, cli_group_pause, "pause");
}

int cli_queue_resume(struct nats_conn *conn, const struct options *o)
{
	return queue_pause(conn, o, cli_group_resume, "resume");
}

/* ---- other names of commands ---- */

int cli_queue_purge(struct nats_conn *conn, const struct options *o) { return cli_station_purge(conn, o); }

int cli_queue_rm(struct nats_conn *conn, const struct options *o) { return cli_station_rm(conn, o); }

/* A producer needs the id of its job to get the result. */
int cli_job_add(struct nats_conn *conn, const struct options *given)
{
	struct options o = *given;
	char id[2 * sizeof conn->id];
	const bool waits = option_is_given(&o, "wait");
	if (waits && (*option_text(&o, "id-prefix") || option_flag(&o, "atomic") || option_number(&o, "count") > 1))
		return cli_usage_error(&o, "--wait is for one job, so omit --id-prefix, --atomic and --count");
	const char *problem = option_is_given(&o, "id") ? job_id_problem(slice_of_str(option_text(&o, "id"))) : NULL;
	if (problem) return cli_usage_error(&o, "--id %s", problem);
	if (option_is_given(&o, "if-exists") && !*option_text(&o, "id") && !*option_text(&o, "id-prefix"))
		return cli_usage_error(&o, "--if-exists needs --id or --id-prefix");
	if (option_is_given(&o, "if-exists") && option_flag(&o, "atomic"))
		return cli_usage_error(&o, "--if-exists decides for each job, so omit --atomic");
	if (!job_name_option_check(&o, "name")) return EXIT_USAGE;

	(void)snprintf(id, sizeof id, "job-%s", conn->id);
	if (waits && !*option_text(&o, "id")) option_set_text(&o, "id", id);
	o.has_job_ids = true;
	return cli_produce(conn, &o);
}

int cli_job_cancel(struct nats_conn *conn, const struct options *o) { return cli_cancel(conn, o); }
