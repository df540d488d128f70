/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes group reset`. JetStream cannot move a consumer, so it is deleted and created again. Meanwhile a second
 * consumer, the guard, exists on each partition:
 *
 *   create every guard ──> delete and create the group, partition by partition ──> delete every guard
 *
 * The guard has three tasks.
 * - It needs every message and acknowledges none, so a station with retention ack drops nothing.
 * - Its metadata has the group's settings, so a later run can complete an interrupted reset.
 * - It is a lock. It pushes to an inbox of this process, and the server refuses another inbox while that one has a
 *   subscriber. Without the lock, one reset could delete the guard while another has deleted the group. */
#include "groups/consumer_group.h"

#include <stdlib.h>

enum { REPLACE_ATTEMPTS = 5 };

struct reset {
	struct consumer_group group;
	struct position position;
	struct buf options; /* those that repeat this reset */
	json_t *configs;    /* owned: the new configuration for each partition */
	char inbox[INBOX_SUBJECT_BYTES];
	struct api_failure failure;
};

/* ---- checks ---- */

/* Returns the settings of the group on a partition; NULL if it has none there. Those in a guard come first, because an
 * SDK may have created the missing group with its defaults. */
static json_t *reset_read_settings(const struct group_partition *p)
{
	json_t *saved = json_loads(reply_text(p->guard, "config.metadata." GUARD_SETTINGS), 0, NULL);
	if (json_is_object(saved)) return saved;
	json_decref(saved);
	return json_deep_copy(json_object_get(p->info, "config"));
}

static int reset_plan(struct reset *r)
{
	const struct consumer_group *g = &r->group;
	json_t *fallback = NULL;
	for (unsigned i = 0; i < g->station.count && !fallback; i++) fallback = reset_read_settings(&g->parts[i]);
	bool is_durable = !fallback || json_object_get(fallback, "durable_name");
	if (!fallback) fallback = consumer_group_defaults();
	for (unsigned i = 0; i < g->station.count; i++) {
		json_t *config = reset_read_settings(&g->parts[i]);
		if (!config) config = json_deep_copy(fallback);
		position_apply(&r->position, config);
		(void)json_array_append_new(r->configs, config);
	}
	json_decref(fallback);
	if (!is_durable) return consumer_group_fail_temporary(g);
	if (reply_is(g->parts[0].stream_info, "config.retention", "workqueue"))
		return cli_fail(g->o,
			"%s cannot be reset: a work queue always delivers all of its messages; `thebes station purge "
			"%s` "
			"removes them",
			g->label, g->station.word);
	return consumer_group_check_position(g, &r->position) ? EXIT_DONE : EXIT_FAILED;
}

/* Returns 1 if the new position is after a message that the group may still need, 0 if not, -1 after a failure. */
static int reset_skips_messages(struct reset *r, unsigned part)
{
	const struct consumer_group *g = &r->group;
	const struct group_partition *p = &g->parts[part];
	json_t *config = json_array_get(r->configs, part);
	if (r->position.kind == POSITION_FIRST) return 0;
	if (r->position.kind == POSITION_NEW) return 1; /* also a message that is stored during the reset */
	/* Messages that used up their deliveries are kept, although they are below the floor. */
	bool has_floor = !p->guard && reply_number(config, "max_deliver") <= 0;
	uint64_t floor = has_floor ? (uint64_t)reply_number(p->info, "ack_floor.stream_seq") : 0;
	json_t *needed = consumer_group_next_message(g->conn, g->o, p->stream, config, floor + 1, &r->failure);
	if (!needed) return r->failure.code ? -1 : 0;
	bool skips = r->position.kind == POSITION_SEQUENCE ? (uint64_t)reply_number(needed, "seq") < r->position.seq
							   : reply_time_ns(needed, "time") < r->position.time_ns;
	json_decref(needed);
	return skips;
}

/* With retention ack, a message that the group skips is removed unless another group needs it. */
static int reset_check_loss(struct reset *r)
{
	const struct consumer_group *g = &r->group;
	for (unsigned i = 0; i < g->station.count && !g->o->accept_loss; i++) {
		json_t *stream = g->parts[i].stream_info;
		if (!reply_is(stream, "config.retention", "interest")) continue;
		bool is_future = r->position.kind == POSITION_TIME && r->position.time_ns > reply_now_ns(stream);
		int skips = is_future ? 1 : reset_skips_messages(r, i);
		if (skips < 0) return cli_fail(g->o, "%s was not reset: %s", g->label, r->failure.text);
		if (skips)
			return cli_fail(g->o,
				"%s was not reset: it would skip messages without acknowledging them, and the station "
				"removes those that no other group needs. To drop them, run `thebes group reset %s %s "
				"--accept-loss`",
				g->label, g->words, buf_str(&r->options));
	}
	return EXIT_DONE;
}

/* ---- the guard ---- */

/* Creates the guard, or takes over that of an interrupted reset. */
static bool guard_acquire(struct reset *r, unsigned part)
{
	const struct consumer_group *g = &r->group;
	char *settings = json_dumps(json_array_get(r->configs, part), JSON_COMPACT);
	json_t *config = json_pack("{s:s,s:s,s:s,s:s,s:b,s:i,s:{s:s,s:s}}", "description",
		"keeps messages and settings during `thebes group reset`", "deliver_policy", "all", "ack_policy",
		"explicit", "deliver_subject", r->inbox, "headers_only", 1, "max_ack_pending", 1, "metadata",
		GUARD_SETTINGS, settings, GUARD_POSITION, buf_str(&r->options));
	json_decref(consumer_group_put(g, part, g->guard, config, "", &r->failure));
	json_decref(config);
	free(settings);
	if (r->failure.code) return false;
	/* Two takeovers in flight both succeed. The later one has the lock. */
	json_t *info = consumer_group_get(g, part, g->guard, &r->failure);
	if (info && !reply_is(info, "config.deliver_subject", r->inbox)) r->failure.code = API_CONSUMER_NAME_IN_USE;
	json_decref(info);
	return r->failure.code == 0;
}

/* Deletes the guards that this run added to the first `count` partitions, where the group still exists. */
static void guards_roll_back(const struct consumer_group *g, unsigned count)
{
	struct api_failure f = { 0 };
	for (unsigned i = count; i-- > 0 && f.code != API_NO_REPLY;) {
		json_t *info = g->parts[i].guard ? NULL : consumer_group_get(g, i, g->consumer, &f);
		bool is_stuck = info && !consumer_group_delete(g, i, g->guard, &f);
		json_decref(info);
		if (is_stuck) return; /* `group ls` reports the rest */
	}
}

static int guards_acquire(struct reset *r)
{
	const struct consumer_group *g = &r->group;
	(void)snprintf(r->inbox, sizeof r->inbox, "%s.reset.guard", g->conn->inbox);
	(void)nats_conn_subscribe(g->conn, slice_of_str(r->inbox), SLICE_NULL);
	for (unsigned i = 0; i < g->station.count; i++) {
		if (guard_acquire(r, i)) continue;
		if (r->failure.code != API_NO_REPLY) guards_roll_back(g, i);
		if (r->failure.code == API_CONSUMER_NAME_IN_USE)
			return cli_fail(g->o, "%s: a reset is running: try again when it has ended", g->label);
		return cli_fail(g->o,
			"%s was not reset, because the consumer %s, which protects it meanwhile, was not "
			"created: %s",
			g->label, g->guard, r->failure.text);
	}
	return EXIT_DONE;
}

/* ---- the reset ---- */

static bool reset_replace(struct reset *r, unsigned part)
{
	struct consumer_group *g = &r->group;
	json_t *info = NULL;
	for (unsigned attempt = 0; attempt < REPLACE_ATTEMPTS && !info; attempt++) {
		if (!consumer_group_delete(g, part, g->consumer, &r->failure)) return false;
		info = consumer_group_put(
			g, part, g->consumer, json_array_get(r->configs, part), "create", &r->failure);
		/* some SDKs create a group that they find missing */
		if (r->failure.code != API_CONSUMER_EXISTS && r->failure.code != API_CONSUMER_NAME_IN_USE) break;
	}
	json_decref(g->parts[part].info);
	g->parts[part].info = info;
	return info != NULL;
}

/* The settings were read before the question to the user. From here on the guards keep `group set` out. */
static int reset_check_unchanged(struct reset *r)
{
	const struct consumer_group *g = &r->group;
	for (unsigned i = 0; i < g->station.count; i++) {
		if (g->parts[i].guard || !g->parts[i].info) continue;
		json_t *info = consumer_group_get(g, i, g->consumer, &r->failure);
		bool is_changed =
			info && !json_equal(reply_field(info, "config"), reply_field(g->parts[i].info, "config"));
		json_decref(info);
		if (!is_changed) continue; /* the next request reports a failure */
		guards_roll_back(g, g->station.count);
		return cli_fail(g->o,
			"%s was not reset, because its settings were changed meanwhile: repeat the command", g->label);
	}
	return EXIT_DONE;
}

static int reset_run(struct reset *r)
{
	struct consumer_group *g = &r->group;
	int code = guards_acquire(r);
	if (code == EXIT_DONE) code = reset_check_unchanged(r);
	if (code != EXIT_DONE) return code;
	bool good = true;
	for (unsigned i = 0; i < g->station.count && good; i++) good = reset_replace(r, i);
	for (unsigned i = g->station.count; good && i-- > 0;) { /* the first guard is the lock of all */
		good = consumer_group_delete(g, i, g->guard, &r->failure);
		json_decref(g->parts[i].guard);
		g->parts[i].guard = NULL;
	}
	if (good) return EXIT_DONE;
	return cli_fail(g->o,
		"the reset of %s is incomplete: %s. Its messages and settings are kept: complete it with `thebes group "
		"reset %s %s`",
		g->label, r->failure.text, g->words, buf_str(&r->options));
}

static void reset_print(struct reset *r)
{
	json_t *report = consumer_group_report(&r->group);
	struct buf position = { 0 };
	position_print(&position, &r->position);
	if (r->group.o->json)
		(void)output_json(report);
	else
		output_line(
			"%s is reset (%s), lag %lld", r->group.label, buf_str(&position), reply_number(report, "lag"));
	buf_deinit(&position);
	json_decref(report);
}

static int reset_prepare(struct reset *r, struct nats_conn *conn, const struct options *o)
{
	struct consumer_group *g = &r->group;
	int code = consumer_group_find(g, conn, o, STATION_FIND_TO_CHANGE);
	if (code != EXIT_DONE) return code;
	if (!position_parse(&r->position, o, reply_now_ns(g->parts[0].stream_info))) return EXIT_USAGE;
	position_print(&r->options, &r->position);
	if (o->accept_loss) buf_append_str(&r->options, " --accept-loss");
	code = reset_plan(r);
	if (code == EXIT_DONE) code = reset_check_loss(r);
	if (code != EXIT_DONE) return code;
	bool is_confirmed =
		cli_confirm(o, "reset %s (%s), and forget what it has acknowledged?", g->label, buf_str(&r->options));
	return is_confirmed ? EXIT_DONE : EXIT_FAILED;
}

int cli_group_reset(struct nats_conn *conn, const struct options *o)
{
	if (!position_is_given(o))
		return cli_usage_error(
			o, "thebes group reset needs --from first, --from new, --from SEQ or --since TIME");
	if (!cli_can_confirm(o))
		return cli_usage_error(o, "to reset group %s of %s, give -y: standard input is not a terminal",
			o->args[1], o->args[0]);
	struct reset r = { .configs = json_array() };
	int code = reset_prepare(&r, conn, o);
	if (code == EXIT_DONE) {
		stop_catch_signals(); /* the first Ctrl-C lets the reset complete */
		code = reset_run(&r);
		if (code == EXIT_DONE) reset_print(&r);
		if (code == EXIT_DONE && stop_signal()) code = EXIT_SIGNAL + stop_signal();
	}
	json_decref(r.configs);
	buf_deinit(&r.options);
	consumer_group_deinit(&r.group);
	return code;
}
