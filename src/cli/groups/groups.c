/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes group add`, `set` and `rm`. Each of them can be repeated after it was interrupted between two partitions. */
#include "groups/consumer_group.h"

/* ---- add ---- */

static bool configs_agree(json_t *a, json_t *b, const char *const *keys)
{
	for (; *keys; keys++) {
		json_t *x = json_object_get(a, *keys), *y = json_object_get(b, *keys);
		if ((x || y) && !json_equal(x, y)) return false;
	}
	return true;
}

/* Returns an exit code: fails if the options contradict an existing consumer of the group. */
static int group_add_compare(const struct consumer_group *g, json_t *config, const struct position *position)
{
	static const char *const settings[] = { "ack_wait", "max_deliver", "backoff", "metadata", NULL };
	static const char *const start[] = { "deliver_policy", "opt_start_seq", "opt_start_time", NULL };
	json_t *wanted = json_deep_copy(config);
	int code = consumer_group_configure(wanted, g->o) ? EXIT_DONE : EXIT_USAGE;
	if (position) position_apply(position, wanted);
	if (code == EXIT_DONE && !configs_agree(config, wanted, settings))
		code = cli_fail(g->o,
			"%s already exists with other settings: `thebes group info %s` shows them, `thebes "
			"group set %s` changes them",
			g->label, g->words, g->words);
	if (code == EXIT_DONE && !configs_agree(config, wanted, start))
		code = cli_fail(g->o, "%s already exists with another start: `thebes group reset %s` moves it",
			g->label, g->words);
	json_decref(wanted);
	return code;
}

/* Creates the consumers that a loaded group lacks. */
static int group_add_missing(struct consumer_group *g, json_t *config)
{
	struct api_failure f;
	for (unsigned i = 0; i < g->station.count; i++) {
		if (!g->parts[i].info) g->parts[i].info = consumer_group_create(g, i, config, &f);
		if (!g->parts[i].info && f.code == API_DENIED && g->is_of_added_station)
			return consumer_group_fail_denied(g, &f);
		if (!g->parts[i].info)
			return cli_fail(g->o, "%s was not created%s: %s", g->label,
				i ? " on every partition (repeat the command)" : "", f.text);
	}
	return EXIT_DONE;
}

/* Creates the named group unless it exists, and sets *is_new. Returns an exit code. */
static int group_add(struct consumer_group *g, const struct position *position, bool *is_new)
{
	if (!consumer_group_load(g)) return EXIT_FAILED;
	json_t *guard = consumer_group_first_guard(g), *existing = NULL;
	if (guard) return consumer_group_fail_reset(g, guard);
	*is_new = false;
	for (unsigned i = 0; i < g->station.count; i++) {
		if (!existing) existing = json_object_get(g->parts[i].info, "config");
		*is_new = *is_new || !g->parts[i].info;
	}
	bool has_position = position_is_given(g->o);
	int code = existing ? group_add_compare(g, existing, has_position && !*is_new ? position : NULL) : EXIT_DONE;
	if (code != EXIT_DONE || !*is_new) return code;
	if (!consumer_group_check_position(g, position)) return EXIT_FAILED;
	json_t *config = existing ? json_deep_copy(existing) : consumer_group_defaults();
	(void)json_object_del(config, "filter_subject"); /* that of an SDK names another partition */
	position_apply(position, config);
	code = consumer_group_configure(config, g->o) ? group_add_missing(g, config) : EXIT_USAGE;
	json_decref(config);
	return code;
}

int consumer_groups_add(struct nats_conn *conn, const struct options *o, json_t *names)
{
	struct consumer_group g;
	struct slice list = slice_of_str(o->group), item;
	struct buf name = { 0 };
	bool is_new;
	int code = consumer_group_init(&g, conn, o, STATION_FIND_TO_READ) ? EXIT_DONE : EXIT_FAILED;
	g.is_of_added_station = true;
	while (code == EXIT_DONE && value_next_item(&list, &item)) {
		buf_clear(&name);
		buf_append_slice(&name, item);
		consumer_group_set_name(&g, buf_str(&name));
		code = group_add(&g, &(struct position) { .kind = POSITION_FIRST }, &is_new);
		(void)json_array_append_new(names, json_string(g.name));
	}
	buf_deinit(&name);
	consumer_group_deinit(&g);
	return code;
}

static void group_print_added(const struct consumer_group *g, bool is_new)
{
	json_t *report = consumer_group_report(g);
	reply_set(report, "created", json_boolean(is_new));
	if (g->o->json)
		(void)output_json(report);
	else
		output_line("%s %s, lag %lld: thebes consume %s --group %s", g->label,
			is_new ? "is ready" : "exists already", reply_number(report, "lag"), g->station.word, g->name);
	json_decref(report);
}

int cli_group_add(struct nats_conn *conn, const struct options *o)
{
	struct consumer_group g;
	struct position position;
	bool is_new = false;
	if (!consumer_group_check_name(o, "", o->args[1])) return EXIT_USAGE;
	int code = consumer_group_init(&g, conn, o, STATION_FIND_TO_READ) ? EXIT_DONE : EXIT_FAILED;
	if (code == EXIT_DONE && !position_parse(&position, o, reply_now_ns(g.parts[0].stream_info))) code = EXIT_USAGE;
	if (code == EXIT_DONE) {
		consumer_group_set_name(&g, o->args[1]);
		code = group_add(&g, &position, &is_new);
	}
	if (code == EXIT_DONE) group_print_added(&g, is_new);
	consumer_group_deinit(&g);
	return code;
}

/* ---- set ---- */

/* Reads the group again, and repeats the change, if another request has changed it meanwhile. */
static int group_set_partition(struct consumer_group *g, unsigned part)
{
	struct group_partition *p = &g->parts[part];
	struct api_failure f;
	for (unsigned attempt = 1;; attempt++) {
		if (!reply_field(p->info, "config.durable_name")) return consumer_group_fail_temporary(g);
		json_t *config = json_deep_copy(json_object_get(p->info, "config"));
		bool is_valid = consumer_group_configure(config, g->o);
		json_t *info = is_valid ? consumer_group_update(g, part, config, &f) : NULL;
		json_decref(config);
		if (!is_valid) return EXIT_USAGE;
		bool repeats = f.code == API_CONFIG_CHANGED && attempt < API_UPDATE_ATTEMPTS;
		if (repeats) info = consumer_group_get(g, part, g->consumer, &f);
		if (!info)
			return cli_fail(g->o, "%s was not changed%s: %s", g->label,
				part ? " on every partition (repeat the command)" : "", f.text);
		json_decref(p->info);
		p->info = info;
		if (!repeats) return EXIT_DONE;
	}
}

int cli_group_set(struct nats_conn *conn, const struct options *o)
{
	struct consumer_group g;
	if (!option_is_given(o, OPTION_ack_wait_ns) && !option_is_given(o, OPTION_max_deliveries) &&
		!option_is_given(o, OPTION_backoff) && !option_is_given(o, OPTION_ordered_by))
		return cli_usage_error(
			o, "thebes group set needs --ack-wait, --max-deliveries, --backoff or --ordered-by");
	int code = consumer_group_find(&g, conn, o, STATION_FIND_TO_CHANGE);
	json_t *guard = code == EXIT_DONE ? consumer_group_first_guard(&g) : NULL;
	if (guard) code = consumer_group_fail_reset(&g, guard);
	for (unsigned i = 0; i < g.station.count && code == EXIT_DONE; i++)
		if (g.parts[i].info) code = group_set_partition(&g, i);
	if (code == EXIT_DONE) consumer_group_show(&g);
	consumer_group_deinit(&g);
	return code;
}

/* ---- rm ---- */

/* Returns true for the only group of a station that keeps messages only for its groups. */
static bool group_is_last_interest(const struct consumer_group *g)
{
	const struct group_partition *p = &g->parts[0];
	return reply_is(p->stream_info, "config.retention", "interest") &&
	       reply_number(p->stream_info, "state.consumer_count") <= (p->info != NULL) + (p->guard != NULL);
}

static bool group_confirm_removal(const struct consumer_group *g)
{
	bool is_interest = reply_is(g->parts[0].stream_info, "config.retention", "interest");
	return cli_confirm(g->o, "remove %s%s for good?", g->label,
		is_interest ? ", and the messages that no other group needs," : "");
}

static int group_remove(const struct consumer_group *g)
{
	struct api_failure f;
	for (unsigned i = 0; i < g->station.count; i++) {
		bool good = consumer_group_delete(g, i, g->consumer, &f) &&
			    (!g->parts[i].guard || consumer_group_delete(g, i, g->guard, &f));
		if (!good)
			return cli_fail(g->o, "%s was not removed%s: %s", g->label,
				i ? " from every partition (repeat the command)" : "", f.text);
	}
	if (g->o->json) {
		json_t *done = json_pack("{s:s,s:s,s:b}", "station", g->station.name, "group", g->name, "success", 1);
		(void)output_json(done);
		json_decref(done);
	} else if (group_is_last_interest(g)) {
		output_line("removed %s; it keeps no messages until it has a group again: thebes group add %s NAME",
			g->label, g->station.word);
	} else {
		output_line("removed %s", g->label);
	}
	return EXIT_DONE;
}

int cli_group_rm(struct nats_conn *conn, const struct options *o)
{
	struct consumer_group g;
	if (!cli_can_confirm(o))
		return cli_usage_error(o,
			"to remove group %s of %s for good, give -y: standard input is not a terminal", o->args[1],
			o->args[0]);
	int code = consumer_group_find(&g, conn, o, STATION_FIND_TO_CHANGE);
	json_t *guard = code == EXIT_DONE ? consumer_group_first_guard(&g) : NULL;
	if (json_is_true(json_object_get(guard, "push_bound"))) code = consumer_group_fail_reset(&g, guard);
	if (code == EXIT_DONE) code = group_confirm_removal(&g) ? group_remove(&g) : EXIT_FAILED;
	consumer_group_deinit(&g);
	return code;
}
