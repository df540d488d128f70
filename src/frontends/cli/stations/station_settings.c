/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes station add` and `set`. thebes/station_settings.h turns their options into requests. */
#include "groups/consumer_group.h"
#include "queues/queues.h"
#include "stations/loss.h"

#include "thebes/station_queue.h"

#include "thebes/station_by_name.h"

/* ---- retention ---- */

bool config_keeps_for_ever(json_t *config)
{
	json_t *settings = station_settings_of(config, true);
	const bool has_no_limit = json_field_is(settings, "retention", "forever");
	json_decref(settings);
	return has_no_limit && json_get_number(config, "max_msgs_per_subject") <= 0;
}

/* Appends how long a stream keeps messages, such as "messages for 1h". */
static void retention_print(struct buf *to, json_t *config, uint64_t partition_count)
{
	long long msgs = json_get_number(config, "max_msgs"), bytes = json_get_number(config, "max_bytes");
	long long age_ns = json_get_number(config, "max_age");
	const char *each = partition_count > 1 ? " of each partition" : "";
	if (msgs > 0 && bytes > 0)
		buf_printf(to, "the newest %lld messages%s, up to %s,", msgs, each, limit_shown(bytes).text);
	else if (msgs > 0)
		buf_printf(to, "the newest %lld messages%s", msgs, each);
	else if (bytes > 0)
		buf_printf(to, "the newest %s of messages%s", limit_shown(bytes).text, each);
	else
		buf_append_str(to, "messages");
	if (json_field_is(config, "retention", "interest"))
		buf_append_str(to, " until every group has acknowledged them");
	else if (json_field_is(config, "retention", "workqueue"))
		buf_append_str(to, " until they are acknowledged");
	else if (age_ns <= 0)
		buf_append_str(to, config_keeps_for_ever(config) ? " for ever" : " without an age limit");
	if (age_ns <= 0) return;
	buf_append_str(to, json_field_is(config, "retention", "limits") ? " for " : ", at most for ");
	value_print_duration(to, (uint64_t)age_ns);
}

/* Returns the result for --json. */
static json_t *station_result(const char *name, uint64_t partition_count, json_t *config)
{
	json_t *result = json_pack("{s:s,s:I}", "station", name, "partitions", (json_int_t)partition_count);
	static const char *const limits[] = { "max_age", "max_msgs", "max_bytes" };
	json_t *settings = station_settings_of(config, true), *retention = json_object_get(settings, "retention");
	for (size_t i = 0; i < COUNT_OF(limits); i++)
		if (json_get_field(settings, limits[i]))
			(void)json_object_set(result, limits[i], json_get_field(settings, limits[i]));
	/* Without a limit it is null, unlike in the REST API (docs/reference/formats.md). */
	json_field_set(result, "retention",
		json_field_is(settings, "retention", "forever") ? json_null() : json_incref(retention));
	json_decref(settings);
	return result;
}

/* ---- add ---- */

static bool group_names_check(const struct options *o, const char *names)
{
	struct slice list = slice_of_str(names), item;
	struct buf name = { 0 };
	bool good = list.n || consumer_group_check_name(o, "--group: ", "");
	while (good && value_next_item(&list, &item)) {
		buf_clear(&name);
		buf_append_slice(&name, item);
		good = consumer_group_check_name(o, "--group: ", buf_str(&name));
	}
	buf_deinit(&name);
	return good;
}

/* Returns the settings of the station's groups; NULL after cli_usage_error. */
static json_t *group_changes_new(const struct options *o, const char *names /* NULL: it has none */)
{
	json_t *changes = !names || group_names_check(o, names) ? consumer_group_changes(o) : NULL;
	if (names || json_object_size(changes) == 0) return changes;
	json_decref(changes);
	(void)cli_usage_error(o, "--ack-wait, --retry-delay, --max-deliveries, --per-key and --rate are settings of "
				 "groups: give --group too");
	return NULL;
}

static void station_print_added(const struct options *o, json_t *added, json_t *groups)
{
	json_t *info = json_object_get(added, "last_partition");
	const uint64_t partition_count = (uint64_t)json_get_number(added, "partitions");
	const char *name = o->args[0];
	json_t *config = json_object_get(info, "config");
	struct buf text = { 0 };
	if (o->json) {
		json_t *result = station_result(name, partition_count, config);
		json_field_set(result, "groups", json_incref(groups));
		(void)output_json(result);
		json_decref(result);
		return;
	}
	buf_printf(&text, "station %s is ready", name);
	for (size_t i = 0; i < json_array_size(groups); i++)
		buf_printf(&text, "%s%s",
			i                             ? ", "
			: json_array_size(groups) > 1 ? " with the groups "
						      : " with the group ",
			json_string_value(json_array_get(groups, i)));
	buf_append_str(&text, "; it keeps ");
	retention_print(&text, config, partition_count);
	if (json_array_size(groups) == 0 && stream_keeps_nothing(info))
		output_line("%s, so create one first: thebes group add %s NAME", buf_str(&text), name);
	else if (json_get_field(config, "mirror") || json_get_field(config, "sources"))
		output_line("%s: thebes station info %s", buf_str(&text), name);
	else if (slice_eq_str(SLICE("key"), config_metadata(config, RETENTION_KEY)))
		output_line("%s: thebes produce %s hello --key greeting", buf_str(&text), name);
	else
		output_line("%s: thebes produce %s hello", buf_str(&text), name);
	if (slice_eq_str(SLICE("on"), config_metadata(config, BY_NAME_KEY)) &&
		strpbrk(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ"))
		cli_warn(o, "NATS clients must write the name %s in lower case", name);
	buf_deinit(&text);
}

/* Reports the groups that new partitions lack. A user who may only write has added the partitions, and gets warnings. */
static void station_print_lacking(struct nats_conn *conn, const struct options *o, json_t *lacking)
{
	for (size_t i = 0; i < json_array_size(lacking); i++) {
		json_t *one = json_array_get(lacking, i);
		struct api_failure f;
		struct buf text = { 0 };
		station_failure_of(conn, one, &f);
		buf_printf(&text, "the partition %s lacks a group, which `thebes group add %s ",
			json_get_text(one, "stream"), o->args[0]);
		consumer_group_print_name(&text, slice_of_str(json_get_text(one, "consumer")));
		buf_printf(&text, "` completes: %s", f.text);
		if (f.code == API_DENIED)
			cli_warn(o, "%s", buf_str(&text));
		else
			(void)cli_fail(o, "%s", buf_str(&text));
		buf_deinit(&text);
	}
}

int station_fail_existing(const struct options *o)
{
	const char *name = o->args[0], *noun = o->family == FAMILY_STATION ? "station" : "queue";
	return cli_fail(o,
		"%s already exists with other settings: `thebes %s info %s` shows them, `thebes %s set %s` changes "
		"them",
		name, noun, name, noun, name);
}

static int station_add_fail(const struct options *o, json_t *result, const struct api_failure *f)
{
	const char *name = o->args[0];
	if (json_field_is(result, "failed_step", "groups")) return EXIT_FAILED; /* station_print_lacking */
	if (json_field_is(result, "failed_step", "list")) return cli_fail(o, "%s was not changed: %s", name, f->text);
	if (json_field_is(result, "failed_step", "grow"))
		return cli_fail(o, "the partition %s was not added: %s", json_get_text(result, "stream"), f->text);
	json_t *existing = json_object_get(result, "existing");
	if (o->family == FAMILY_QUEUE && existing && !settings_are_of_queue(existing))
		return cli_fail(o, "a station that is not a queue has the name %s: choose another name", name);
	if (!reply_is_error(result, JS_STREAM_NAME_EXISTS)) return cli_fail(o, "%s", f->text);
	return station_fail_existing(o);
}

static void station_warn_of_login(const struct options *o, json_t *info)
{
	json_t *sources = json_object_get(info, "sources");
	bool needs_login = json_get_flag(info, "mirror.needs_login");
	for (size_t i = 0; i < json_array_size(sources); i++)
		needs_login |= json_get_flag(json_array_get(sources, i), "needs_login");
	if (needs_login)
		cli_warn(o,
			"the copying stops whenever the login of its user expires. A management user prevents that "
			"with `thebes station set %s --take-over`",
			o->args[0]);
}

static void station_add_warn(const struct options *o, json_t *result)
{
	const char *name = o->args[0];
	unsigned long long before = (unsigned long long)json_get_number(result, "previous_partitions");
	const unsigned long long wanted = option_number(o, "partitions");
	json_t *copies = json_object_get(result, "lacking_copies");
	station_warn_of_login(o, json_object_get(result, "last_partition"));
	if (strcmp(option_text(o, "dead-letters"), "all") == 0 && !option_is_given(o, "dls-full"))
		cli_warn(o,
			"a full DLQ of %s discards its oldest dead letters, because --dead-letters all excludes "
			"--dls-full hold",
			name);
	if (json_get_flag(result, "groups_denied"))
		cli_warn(o,
			"the new partitions lack the groups of %s, which this user may not list: `thebes group add %s "
			"NAME` completes a group",
			name, name);
	if (json_get_flag(result, "copies_unknown"))
		cli_warn(o,
			"the streams could not be listed, so stations that mirror or source %s lack its new partitions",
			name);
	for (size_t i = 0; i < json_array_size(copies); i++)
		cli_warn(o, "%s does not copy the new partitions: %s",
			json_get_text(json_array_get(copies, i), "station"),
			json_get_text(json_array_get(copies, i), "error.description"));
	if (json_get_field(result, "by_name_partitions"))
		cli_warn(o,
			"clients that use %s by name stay with %lld of its partitions, until a user who may also read "
			"it "
			"repeats this command",
			name, json_get_number(result, "by_name_partitions"));
	const bool has_moved_keys = before > 0 && before < wanted && json_get_flag(result, "was_used") &&
				    !json_get_flag(result, "is_repair");
	if (has_moved_keys && slice_eq_str(SLICE("on"),
				      config_metadata(json_get_field(result, "last_partition.config"), BY_NAME_KEY)))
		cli_warn(o,
			"%s has %llu partitions instead of %llu, so keys and message ids map to other partitions now: "
			"a "
			"message that is sent again may be stored twice, and a key's new messages may overtake its old "
			"ones",
			name, wanted, before);
	else if (has_moved_keys)
		cli_warn(o,
			"%s has %llu partitions instead of %llu, so keys map to other partitions now: restart its "
			"producers and consumers. A message that is sent again with the same id may be stored twice",
			name, wanted, before);
	if (before > wanted && option_is_given(o, "partitions"))
		cli_warn(o, "%s keeps its %llu partitions: their number cannot be lowered", name, before);
}

json_t *station_add_body(struct settings *s, const struct options *o)
{
	if (o->family == FAMILY_QUEUE) json_field_set(s->given, "queue", json_true());
	return station_settings_to_create(s, o->args[0]);
}

/* Returns the body of `station add` for the station that the refusal describes; NULL if there is none. */
static json_t *station_repeated_body(const struct options *o, json_t *refusal)
{
	if (!json_object_get(refusal, "existing")) return NULL;
	struct settings s = settings_of_options(o);
	s.existing = json_object_get(refusal, "existing");
	json_t *body = station_add_body(&s, o);
	settings_deinit(&s);
	return body;
}

static json_t *station_provide_once(struct nats_conn *conn, const struct options *o, enum station_request request,
	json_t *body, struct api_failure *f)
{
	if (option_flag(o, "force")) json_field_set(body, "force", json_true());
	return station_request(conn, o, request, body, f);
}

int station_provide(
	struct nats_conn *conn, const struct options *o, enum station_request request, json_t *body, json_t **answer)
{
	struct api_failure f;
	json_t *result = station_provide_once(conn, o, request, body, &f);
	json_t *repeated = request == REQUEST_STATION_CREATE ? station_repeated_body(o, result) : NULL;
	if (repeated) {
		json_decref(result);
		result = station_provide_once(conn, o, request, repeated, &f);
	}

	station_print_lacking(conn, o, json_object_get(result, "lacking_groups"));
	int code = f.code ? station_add_fail(o, result, &f) : EXIT_DONE;
	if (code == EXIT_DONE) station_add_warn(o, result);
	if (answer) *answer = json_incref(result);
	json_decref(result);
	return code;
}

static int station_provide_with_groups(struct nats_conn *conn, const struct options *o, json_t **added, json_t *groups)
{
	struct settings s = settings_of_options(o);
	json_t *body = station_add_body(&s, o);
	const char *names = option_is_given(o, "group") ? option_text(o, "group") : NULL;
	if (!body) (void)cli_usage_error(o, "%s", buf_str(&s.problem));
	settings_deinit(&s);
	json_t *changes = body ? group_changes_new(o, names) : NULL;
	if (!changes) {
		json_decref(body);
		return EXIT_USAGE;
	}

	int code = station_provide(conn, o, REQUEST_STATION_CREATE, body, added);
	if (code == EXIT_DONE && option_flag(o, "queue")) (void)queue_complete_changes(changes, *added);
	if (code == EXIT_DONE && names) code = consumer_groups_add(conn, o, names, changes, groups);
	json_decref(changes);
	return code;
}

int cli_station_add(struct nats_conn *conn, const struct options *o)
{
	const bool has_workers = option_flag(o, "queue") && !option_is_given(o, "group");
	json_t *added = NULL, *groups = has_workers ? json_pack("[s]", QUEUE_GROUP) : json_array();
	const int code =
		has_workers ? queue_provide(conn, o, &added) : station_provide_with_groups(conn, o, &added, groups);
	if (code == EXIT_DONE) station_print_added(o, added, groups);
	json_decref(added);
	json_decref(groups);
	return code;
}

/* ---- set ---- */

static int station_set_confirm(const struct options *o, const struct station_found *f, json_t *answer)
{
	const bool removes = json_object_get(answer, "would_remove") != NULL;
	const char *removed = station_found_is_called_queue(f) ? queue_loss_words(answer) : station_loss_words(answer);
	const char *loss = loss_text_for(f, json_object_get(answer, "loss"));
	struct buf line = { 0 };
	int code = EXIT_DONE;
	loss_print_line(&line, f, json_object_get(answer, "loss"));
	if (cli_can_confirm(o) && removes)
		code = cli_confirm(o, "%sthese settings remove %s of %s for good; change them?", buf_str(&line),
			       removed, f->label)
			       ? EXIT_DONE
			       : EXIT_FAILED;
	else if (cli_can_confirm(o))
		code = cli_confirm(o, "%schange %s?", buf_str(&line), f->label) ? EXIT_DONE : EXIT_FAILED;
	else if (reply_is_error(answer, JS_STATION_PROTECTED))
		code = cli_usage_error(o,
			"%s is protected, and this change %s. To confirm it, give -y: standard input is not a terminal",
			f->label, loss);
	else if (!removes)
		code = cli_usage_error(o,
			"this change of %s %s. To confirm it, give -y: standard input is not a terminal", f->label,
			loss);
	else
		code = cli_usage_error(o,
			"these settings remove %s of %s for good, so give -y: standard input is not a terminal%s%s",
			removed, f->label, line.n ? ". The change " : "", loss);
	buf_deinit(&line);
	return code;
}

static int station_set_print(
	const struct options *o, const struct station_found *f, json_t *answer, const struct api_failure *failure)
{
	if (reply_is_error(answer, JS_STATION_NO_GROUP))
		return cli_fail(o,
			"%s has no group, so it would keep nothing with --retention ack: run `thebes group add %s "
			"NAME` first",
			f->label, f->word);
	if (failure->code)
		return cli_fail(o, "%s was not changed%s: %s", f->label,
			json_get_number(answer, "changed_partitions") ? " on every partition (repeat the command)" : "",
			failure->text);
	if (o->family == FAMILY_QUEUE) return EXIT_DONE;
	json_t *first = json_object_get(answer, "config"), *result = station_result(f->name, f->count, first);
	struct buf kept = { 0 };
	if (json_get_field(answer, "loss")) cli_warn(o, "this change %s", json_get_text(answer, "loss.text"));
	retention_print(&kept, first, f->count);
	if (o->json)
		(void)output_json(result);
	else
		output_line("%s is changed; it keeps %s: thebes station info %s", f->label, buf_str(&kept), f->word);
	buf_deinit(&kept);
	json_decref(result);
	return EXIT_DONE;
}

/* Returns the dry run's answer if it has a loss or an error; else NULL. */
static json_t *station_set_try(
	struct nats_conn *conn, const struct options *o, json_t *body, struct api_failure *failure)
{
	json_t *trial = json_copy(body);
	json_field_set(trial, "dry_run", json_true());
	json_t *answer = station_request(conn, o, REQUEST_STATION_UPDATE, trial, failure);
	if (failure->code || !loss_is_empty(json_object_get(answer, "loss"))) return answer;
	json_decref(answer);
	return NULL;
}

/* A dry run finds the loss. A script's change of a protected station goes to the server, which counts its refusal. */
static int station_set_run(struct nats_conn *conn, const struct options *o, const struct station_found *f, json_t *body)
{
	struct api_failure failure = { 0 };
	int code = EXIT_DONE;
	const bool needs_trial = !option_flag(o, "yes") && (cli_can_confirm(o) || !station_found_is_protected(f));
	json_t *answer = needs_trial ? station_set_try(conn, o, body, &failure) : NULL;
	bool needs_confirmation = answer && (!failure.code || reply_is_error(answer, JS_STATION_LOSS));
	if (!answer) {
		answer = station_request(conn, o, REQUEST_STATION_UPDATE, json_incref(body), &failure);
		needs_confirmation = reply_is_error(answer, JS_STATION_LOSS) || station_result_is_own_refusal(answer);
	}
	if (needs_confirmation) code = station_set_confirm(o, f, answer);
	if (needs_confirmation && code == EXIT_DONE) {
		body_expect_plan(body, answer);
		json_decref(answer);
		json_field_set(body, "accept_loss", json_true());
		answer = station_request(conn, o, REQUEST_STATION_UPDATE, json_incref(body), &failure);
	}
	if (code == EXIT_DONE) code = station_set_print(o, f, answer, &failure);
	json_decref(answer);
	return code;
}

static int station_set_preview(
	struct nats_conn *conn, const struct options *o, const struct station_found *f, json_t *body)
{
	struct api_failure failure;
	json_t *loss = loss_preview(conn, o, REQUEST_STATION_UPDATE, body, &failure);
	const int code = loss_show_dry_run(o, f, loss, &failure);
	json_decref(loss);
	return code;
}

static int station_set(struct nats_conn *conn, const struct options *o, struct settings *s)
{
	struct station_found f;
	if (!station_settings_are_given(s))
		return cli_usage_error(o, "thebes station set needs a setting to change: see thebes help station set");
	if (s->problem.n || !station_settings_check_change(s)) return cli_usage_error(o, "%s", buf_str(&s->problem));
	json_t *body = station_body(o);
	int code = EXIT_FAILED;
	if (option_flag(o, "yes")) json_field_set(body, "accept_loss", json_true());
	if (station_find(&f, conn, o, STATION_FIND_TO_MANAGE))
		code = station_settings_to_update(s, f.is_station ? f.infos : NULL, f.label, body)
			       ? (option_flag(o, "dry-run") ? station_set_preview : station_set_run)(conn, o, &f, body)
			       : cli_usage_error(o, "%s", buf_str(&s->problem));
	json_decref(body);
	station_found_deinit(&f);
	return code;
}

int cli_station_set(struct nats_conn *conn, const struct options *o)
{
	struct settings s = settings_of_options(o);
	int code = station_set(conn, o, &s);
	settings_deinit(&s);
	return code;
}
