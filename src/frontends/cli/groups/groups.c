/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes group add`, `set`, `pause`, `resume`, `rm` and `reset`. */
#include "groups/consumer_group.h"
#include "stations/loss.h"

#include "thebes/station_queue.h"

#include "thebes/base/command_words.h"

/* ---- add ---- */

void consumer_group_warn_of_further(const struct consumer_group *g)
{
	struct buf text = { 0 };
	queue_print_warning(&text, g->station.word, g->name);
	cli_warn(g->o, "%s", buf_str(&text));
	buf_deinit(&text);
}

int consumer_groups_add(
	struct nats_conn *conn, const struct options *o, const char *groups, json_t *changes, json_t *names)
{
	struct consumer_group g;
	struct api_failure f;
	struct slice list = slice_of_str(groups), item;
	struct buf name = { 0 };
	int code = consumer_group_init(&g, conn, o, STATION_FIND_TO_READ) ? EXIT_DONE : EXIT_FAILED;
	const bool had_group = queue_has_group(json_array_get(g.station.infos, 0));
	g.is_of_added_station = true;
	while (code == EXIT_DONE && value_next_item(&list, &item)) {
		buf_clear(&name);
		buf_append_slice(&name, item);
		consumer_group_set_name(&g, buf_str(&name));
		json_t *body = consumer_group_body(&g, g.name, NULL);
		if (json_object_size(changes)) json_field_set(body, "changes", json_incref(changes));
		json_t *result = consumer_group_request(&g, REQUEST_GROUP_CREATE, body, &f);
		if (f.code) code = consumer_group_fail(&g, "created", result, &f);
		if (!f.code && had_group && json_get_flag(result, "is_further_group"))
			consumer_group_warn_of_further(&g);
		json_decref(result);
		(void)json_array_append_new(names, json_string(g.name));
	}
	buf_deinit(&name);
	consumer_group_deinit(&g);
	return code;
}

static int group_print_added(const struct consumer_group *g, json_t *result)
{
	json_t *report = consumer_group_report(result);
	bool is_new = json_get_flag(result, "created");
	json_field_set(report, "created", json_boolean(is_new));
	if (json_get_flag(result, "is_further_group")) consumer_group_warn_of_further(g);
	if (g->o->json) return output_json(report);
	struct buf option = { 0 };
	buf_append_str(&option, "--group ");
	buf_append_shell_word(&option, g->name);
	output_line("%s %s, lag %lld: thebes consume %s %s", g->label, is_new ? "is ready" : "exists already",
		json_get_number(report, "lag"), WORDS_AND(g->station.word, buf_str(&option)));
	buf_deinit(&option);
	return EXIT_DONE;
}

/* Returns EXIT_DONE if the change may be sent. A protected station itself refuses that of a script. */
static int group_confirm_change(const struct consumer_group *g, json_t *body)
{
	struct api_failure f;
	struct buf line = { 0 };
	if (option_is_given(g->o, "yes") || !option_is_given(g->o, "where")) return EXIT_DONE;
	json_t *loss = loss_preview(g->conn, g->o, REQUEST_GROUP_UPDATE, body, &f);
	if (f.code && !loss) return consumer_group_fail(g, "changed", nullptr, &f);
	loss_print_line(&line, &g->station, loss);

	int code = EXIT_DONE;
	if (line.n && cli_may_ask(g->o)) {
		code = cli_confirm(g->o, "%schange group %s?", buf_str(&line), g->o->args[1]) ? EXIT_DONE : EXIT_FAILED;
		json_field_set(body, "accept_loss", json_true());
	} else if (line.n && !json_get_flag(loss, "is_protected")) {
		code = cli_usage_error(g->o, "this change of group %s %s. To confirm it, give -y", g->o->args[1],
			json_get_text(loss, "text"));
	}
	json_decref(loss);
	buf_deinit(&line);
	return code;
}

static int group_show_dry_run(const struct consumer_group *g, json_t *body /* taken */)
{
	struct api_failure f;
	json_t *loss = loss_preview(g->conn, g->o, REQUEST_GROUP_UPDATE, body, &f);
	const int code = loss_show_dry_run(g->o, &g->station, loss, &f);
	json_decref(loss);
	json_decref(body);
	return code;
}

/* Sends the settings of the options, and shows the group. Returns an exit code. */
static int group_configure(struct consumer_group *g, enum station_request request, const struct position *position)
{
	struct api_failure f;
	json_t *changes = where_option_check(g->conn, g->o) ? consumer_group_changes(g->o) : NULL;
	if (!changes) return EXIT_USAGE;
	json_t *body = consumer_group_body(g, g->o->args[1], position);
	json_field_set(body, "changes", changes);
	if (option_is_given(g->o, "yes")) json_field_set(body, "accept_loss", json_true());
	if (request == REQUEST_GROUP_UPDATE && option_is_given(g->o, "dry-run")) return group_show_dry_run(g, body);
	int code = request == REQUEST_GROUP_UPDATE ? group_confirm_change(g, body) : EXIT_DONE;
	if (code != EXIT_DONE) {
		json_decref(body);
		return code;
	}

	json_t *result = consumer_group_request(g, request, body, &f);
	if (f.code)
		code = consumer_group_fail(g, request == REQUEST_GROUP_CREATE ? "created" : "changed", result, &f);
	else if (request == REQUEST_GROUP_CREATE)
		code = group_print_added(g, result);
	else if (g->o->family == FAMILY_STATION)
		consumer_group_show(g, result);
	json_decref(result);
	return code;
}

int cli_group_add(struct nats_conn *conn, const struct options *o)
{
	struct consumer_group g;
	struct position position;
	if (!consumer_group_check_name(o, "", o->args[1])) return EXIT_USAGE;
	int code = consumer_group_init(&g, conn, o, STATION_FIND_TO_READ) ? EXIT_DONE : EXIT_FAILED;
	if (code == EXIT_DONE && !position_parse(&position, o, reply_now_ns(g.parts[0].stream_info))) code = EXIT_USAGE;
	if (code == EXIT_DONE)
		code = group_configure(&g, REQUEST_GROUP_CREATE, position_is_given(o) ? &position : NULL);
	consumer_group_deinit(&g);
	return code;
}

/* ---- set ---- */

int cli_group_set(struct nats_conn *conn, const struct options *o)
{
	struct consumer_group g;
	struct settings s = settings_of_options(o);
	bool has_settings = json_object_size(s.given) > 0;
	settings_deinit(&s);
	if (!has_settings)
		return cli_usage_error(o, "thebes group set needs --ack-wait, --max-deliveries, --retry-delay, "
					  "--backoff, --ordered-by, --per-key, --rate or --where");
	int code = consumer_group_init(&g, conn, o, STATION_FIND_TO_CHANGE) ? EXIT_DONE : EXIT_FAILED;
	if (code == EXIT_DONE) code = group_configure(&g, REQUEST_GROUP_UPDATE, NULL);
	consumer_group_deinit(&g);
	return code;
}

/* ---- pause and resume ---- */

static void group_print_paused(const struct consumer_group *g, json_t *report)
{
	const char *until = json_get_text(report, "paused_until");
	if (g->o->json)
		(void)output_json(report);
	else if (!json_get_flag(report, "paused"))
		output_line("%s gets messages, lag %lld", g->label, json_get_number(report, "lag"));
	else if (*until)
		output_line("%s is paused until %s", g->label, until);
	else
		output_line("%s is paused until you run: thebes group resume %s", g->label, g->words);
}

/* The server's clock counts. A server without GROUP.PAUSE has CONSUMER.PAUSE, so station_request runs the job here. */
static int group_pause(struct nats_conn *conn, const struct options *o, bool pauses)
{
	struct consumer_group g;
	struct api_failure f;
	int code = EXIT_FAILED;
	if (consumer_group_init(&g, conn, o, STATION_FIND_TO_CHANGE)) {
		json_t *body = consumer_group_body(&g, o->args[1], NULL);
		if (pauses)
			json_field_set(body, "until",
				group_pause_until(reply_now_ns(g.parts[0].stream_info), option_number(o, "for")));
		json_t *result = consumer_group_request(&g, REQUEST_GROUP_PAUSE, body, &f);
		code = f.code ? consumer_group_fail(&g, pauses ? "paused" : "resumed", result, &f) : EXIT_DONE;
		if (code == EXIT_DONE && o->family == FAMILY_STATION)
			group_print_paused(&g, consumer_group_report(result));
		json_decref(result);
	}
	consumer_group_deinit(&g);
	return code;
}

int cli_group_pause(struct nats_conn *conn, const struct options *o) { return group_pause(conn, o, true); }
int cli_group_resume(struct nats_conn *conn, const struct options *o) { return group_pause(conn, o, false); }

/* ---- ack-missed ---- */

int cli_group_ack_missed(struct nats_conn *conn, const struct options *o)
{
	struct consumer_group g;
	struct api_failure f;
	int code = EXIT_FAILED;
	if (consumer_group_init(&g, conn, o, STATION_FIND_TO_CHANGE)) {
		json_t *result = consumer_group_request(
			&g, REQUEST_GROUP_ACK_MISSED, consumer_group_body(&g, o->args[1], NULL), &f);
		code = f.code ? consumer_group_fail(&g, "changed", result, &f) : EXIT_DONE;
		if (code == EXIT_DONE && o->json)
			(void)output_json(consumer_group_report(result));
		else if (code == EXIT_DONE)
			output_line("%s: its missed messages are acknowledged", g.label);
		json_decref(result);
	}
	consumer_group_deinit(&g);
	return code;
}

/* ---- rm ---- */

static bool group_keeps_messages(const struct consumer_group *g)
{
	return json_field_is(g->parts[0].stream_info, "config.retention", "interest");
}

static void group_print_removed(const struct consumer_group *g, bool is_last)
{
	if (g->o->json) {
		json_t *done = json_pack("{s:s,s:s,s:b}", "station", g->station.name, "group", g->name, "success", 1);
		(void)output_json(done);
		json_decref(done);
	} else if (is_last && stream_is_queue(g->parts[0].stream_info)) {
		output_line("removed %s; the jobs stay, and new ones are refused until it has a group again: thebes "
			    "group add %s NAME",
			g->label, g->station.word);
	} else if (is_last && group_keeps_messages(g)) {
		output_line("removed %s; it keeps no messages until it has a group again: thebes group add %s NAME",
			g->label, g->station.word);
	} else {
		output_line("removed %s", g->label);
	}
}

/* Replaces *result, which is that of the dry run or NULL. The caller releases it. */
static int group_remove(struct consumer_group *g, bool is_dry_run, json_t **result)
{
	struct api_failure f;
	json_t *body = consumer_group_body(g, g->o->args[1], NULL);
	json_field_set(body, is_dry_run ? "dry_run" : "accept_loss", json_true());
	if (!option_flag(g->o, "yes")) body_expect_plan(body, *result);
	json_decref(*result);
	*result = consumer_group_request(g, REQUEST_GROUP_DELETE, body, &f);
	int code = f.code ? consumer_group_fail(g, "removed", *result, &f) : EXIT_DONE;
	if (code == EXIT_DONE && !is_dry_run) group_print_removed(g, json_get_flag(*result, "is_last_group"));
	return code;
}

static int group_preview_removal(struct consumer_group *g)
{
	struct api_failure f;
	json_t *body = consumer_group_body(g, g->o->args[1], NULL);
	json_t *loss = loss_preview(g->conn, g->o, REQUEST_GROUP_DELETE, body, &f);
	const int code = loss_show_dry_run(g->o, &g->station, loss, &f);
	json_decref(loss);
	json_decref(body);
	return code;
}

static bool group_confirm_removal(const struct consumer_group *g, json_t *plan)
{
	struct buf line = { 0 };
	loss_print_line(&line, &g->station, json_object_get(plan, "loss"));
	const bool is_confirmed = cli_confirm(g->o, "%sremove %s%s for good?", buf_str(&line), g->label,
		group_keeps_messages(g) && !stream_is_queue(g->parts[0].stream_info)
			? ", and the messages that no other group needs,"
			: "");
	buf_deinit(&line);
	return is_confirmed;
}

int cli_group_rm(struct nats_conn *conn, const struct options *o)
{
	struct consumer_group g;
	json_t *result = NULL;
	if (!cli_can_confirm(o) && !option_flag(o, "dry-run"))
		return cli_usage_error(o,
			"to remove group %s of %s for good, give -y: standard input is not a terminal", o->args[1],
			o->args[0]);
	int code = consumer_group_init(&g, conn, o, STATION_FIND_TO_MANAGE) ? group_remove(&g, true, &result)
									    : EXIT_FAILED;
	if (code == EXIT_DONE && option_flag(o, "dry-run"))
		code = group_preview_removal(&g);
	else if (code == EXIT_DONE)
		code = group_confirm_removal(&g, result) ? group_remove(&g, false, &result) : EXIT_FAILED;
	json_decref(result);
	consumer_group_deinit(&g);
	return code;
}

/* ---- reset ---- */

struct reset {
	struct consumer_group group;
	struct position position;
	struct buf options;    /* those that repeat this reset */
	json_t *plan, *result; /* owned: the results of the dry run, and of the last request */
	json_t *preview;       /* owned: the refusal whose loss the question has shown, or NULL */
	json_t *previous;      /* owned: the old position on each partition that may have been reset */
	struct api_failure failure;
};

static json_t *reset_request(struct reset *r, bool is_dry_run)
{
	const struct options *o = r->group.o;
	json_t *body = consumer_group_body(&r->group, o->args[1], &r->position);
	json_field_set(body, "accept_loss", json_boolean(option_flag(o, "accept-loss")));
	json_field_set(body, "dry_run", json_boolean(is_dry_run));
	body_expect_plan(body, r->preview);
	return consumer_group_request(&r->group, REQUEST_GROUP_RESET, body, &r->failure);
}

/* Only the refusal of a reset describes its loss. */
static void reset_preview(struct reset *r)
{
	json_t *body = consumer_group_body(&r->group, r->group.o->args[1], &r->position);
	json_field_set(body, "dry_run", json_true());
	r->preview = consumer_group_request(&r->group, REQUEST_GROUP_RESET, body, &r->failure);
}

static int reset_fail(const struct reset *r, json_t *result)
{
	const struct consumer_group *g = &r->group;
	if (!reply_is_error(result, JS_STATION_LOSS)) return consumer_group_fail(g, "reset", result, &r->failure);
	const char *loss = json_get_text(result, "loss.text");
	struct buf options = { 0 };
	const bool removes = !*loss || json_object_get(json_object_get(result, "loss"), "messages");
	buf_printf(&options, "%.*s --accept-loss -y", SLICE_FMT(buf_slice(&r->options)));
	const int code = cli_fail(g->o,
		"%s was not reset: it would skip messages without acknowledging them%s. %s%s%sTo %s them, run "
		"`thebes group reset %s %s`",
		g->label, removes ? ", and the station removes those that no other group needs" : "",
		*loss ? "The reset " : "", loss, *loss ? ". " : "", removes ? "drop" : "skip",
		WORDS_AND(g->words, buf_str(&options)));
	buf_deinit(&options);
	return code;
}

static int reset_prepare(struct reset *r, struct nats_conn *conn, const struct options *o)
{
	struct consumer_group *g = &r->group;
	if (!consumer_group_init(g, conn, o, STATION_FIND_TO_MANAGE)) return EXIT_FAILED;
	if (!position_parse(&r->position, o, reply_now_ns(g->parts[0].stream_info))) return EXIT_USAGE;
	position_print(&r->options, &r->position);
	if (option_flag(o, "accept-loss")) buf_append_str(&r->options, " --accept-loss");
	if (option_flag(o, "accept-loss") && !option_flag(o, "yes")) reset_preview(r);
	if (r->failure.code && !reply_is_error(r->preview, JS_STATION_LOSS)) return reset_fail(r, r->preview);
	r->plan = reset_request(r, true);
	if (r->failure.code) return reset_fail(r, r->plan);

	struct buf line = { 0 };
	loss_print_line(&line, &g->station, json_object_get(r->preview, "loss"));
	const bool is_confirmed = cli_confirm(o, "%sreset %s (%s), and forget what it has acknowledged?",
		buf_str(&line), g->label, buf_str(&r->options));
	buf_deinit(&line);
	return is_confirmed ? EXIT_DONE : EXIT_FAILED;
}

/* Guards complete a reset that they began, and do one that nats-server or the user's permissions do not support. */
static int reset_run(struct reset *r)
{
	struct consumer_group *g = &r->group;
	if (g->conn->info.thebes.n) {
		r->result = reset_request(r, false);
		r->previous = json_incref(json_get_field(r->result, "previous"));
		if (!r->failure.code) return EXIT_DONE;
		if (!reply_is_error(r->result, JS_GROUP_GUARDED) &&
			!json_field_is(r->result, "failed_step", "unsupported"))
			return reset_fail(r, r->result);
	}
	json_decref(r->previous);
	r->previous = json_incref(json_get_field(r->plan, "previous"));
	if (json_get_number(
		    r->result, "changed_partitions")) { /* the plan describes the consumers that were replaced */
		json_decref(r->preview);
		r->preview = NULL;
		json_decref(r->plan);
		r->plan = reset_request(r, true);
		if (r->failure.code) return reset_fail(r, r->plan);
	}
	int code = consumer_group_reset_with_guards(g, r->plan, buf_str(&r->options));
	if (code != EXIT_DONE) return code;
	json_decref(r->result);
	r->result =
		consumer_group_request(g, REQUEST_GROUP_INFO, consumer_group_body(g, g->o->args[1], NULL), &r->failure);
	return r->failure.code ? cli_fail(g->o, "%s is reset, but: %s", g->label, r->failure.text) : EXIT_DONE;
}

/* Also after a failure, because the next attempt finds the new position on the partitions that were reset. */
static void reset_print_previous(const struct reset *r)
{
	const size_t count = json_array_size(r->previous);
	if (count == 0 || r->group.o->json) return;
	if (count == 1)
		output_line("it was at message %lld before; to go back:",
			json_get_number(json_array_get(r->previous, 0), "from"));
	else
		output_line("to go back to the positions from before:");
	for (size_t i = 0; i < count; i++)
		output_line("  %s", json_get_text(json_array_get(r->previous, i), "command"));
	if (group_keeps_messages(&r->group))
		output_line(
			"with retention ack, going back restores no message that the station has removed, and going "
			"forward needs --accept-loss");
}

static void reset_print(struct reset *r)
{
	json_t *report = consumer_group_report(r->result);
	struct buf position = { 0 };
	position_print(&position, &r->position);
	if (r->previous) json_field_set(report, "previous", json_incref(r->previous));
	if (r->group.o->json)
		(void)output_json(report);
	else
		output_line("%s is reset (%s), lag %lld", r->group.label, buf_str(&position),
			json_get_number(report, "lag"));
	buf_deinit(&position);
}

int cli_group_reset(struct nats_conn *conn, const struct options *o)
{
	if (!position_is_given(o))
		return cli_usage_error(
			o, "thebes group reset needs --from first, --from new, --from SEQ or --since TIME");
	if (!cli_can_confirm(o))
		return cli_usage_error(o, "to reset group %s of %s, give -y: standard input is not a terminal",
			o->args[1], o->args[0]);
	struct reset r = { 0 };
	int code = reset_prepare(&r, conn, o);
	if (code == EXIT_DONE) {
		stop_catch_signals(); /* the first Ctrl-C lets the reset complete */
		code = reset_run(&r);
		if (code == EXIT_DONE) reset_print(&r);
		reset_print_previous(&r);
		if (code == EXIT_DONE && stop_signal()) code = EXIT_SIGNAL + stop_signal();
	}
	json_decref(r.previous);
	json_decref(r.plan);
	json_decref(r.preview);
	json_decref(r.result);
	buf_deinit(&r.options);
	consumer_group_deinit(&r.group);
	return code;
}
