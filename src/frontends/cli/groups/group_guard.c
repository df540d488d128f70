/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes group reset` where the server cannot do it: with nats-server, and for a user whose allow list lacks
 * THEBES.CONSUMER.RESET. The consumer is deleted and created again. Meanwhile a second consumer, the guard,
 * exists on each partition:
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

#include "thebes/base/command_words.h"

enum { REPLACE_ATTEMPTS = 5 };

struct guarded_reset {
	struct consumer_group *group; /* borrowed */
	const char *options;          /* borrowed: those that repeat this reset */
	json_t *configs;              /* owned: the new configuration for each partition */
	char inbox[INBOX_SUBJECT_BYTES];
	struct api_failure failure;
};

/* ---- the guard ---- */

/* Creates the guard, or takes over that of an interrupted reset. */
static bool guard_acquire(struct guarded_reset *r, unsigned part)
{
	const struct consumer_group *g = r->group;
	char *settings = json_dumps(json_array_get(r->configs, part), JSON_COMPACT);
	json_t *config = json_pack("{s:s,s:s,s:s,s:s,s:b,s:i,s:{s:s,s:s}}", "description",
		"keeps messages and settings during `thebes group reset`", "deliver_policy", "all", "ack_policy",
		"explicit", "deliver_subject", r->inbox, "headers_only", 1, "max_ack_pending", 1, "metadata",
		GUARD_SETTINGS, settings, GUARD_POSITION, r->options);
	json_decref(consumer_group_put(g, part, g->guard, config, "", &r->failure));
	json_decref(config);
	free(settings);
	if (r->failure.code) return false;
	/* Two takeovers in flight both succeed. The later one has the lock. */
	json_t *info = consumer_group_get(g, part, g->guard, &r->failure);
	if (info && !json_field_is(info, "config.deliver_subject", r->inbox))
		r->failure.code = API_CONSUMER_NAME_IN_USE;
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

static int guards_acquire(struct guarded_reset *r)
{
	const struct consumer_group *g = r->group;
	/* The station's readers see this subject, so it must not have the token of the connection's replies. */
	(void)snprintf(r->inbox, sizeof r->inbox, "%s.%s.reset.guard", g->o->inbox_prefix, g->conn->id);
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

static bool reset_replace(struct guarded_reset *r, unsigned part)
{
	struct consumer_group *g = r->group;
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
static int reset_check_unchanged(struct guarded_reset *r)
{
	const struct consumer_group *g = r->group;
	for (unsigned i = 0; i < g->station.count; i++) {
		if (g->parts[i].guard || !g->parts[i].info) continue;
		json_t *info = consumer_group_get(g, i, g->consumer, &r->failure);
		bool is_changed =
			info && !json_equal(json_get_field(info, "config"), json_get_field(g->parts[i].info, "config"));
		json_decref(info);
		if (!is_changed) continue; /* the next request reports a failure */
		guards_roll_back(g, g->station.count);
		return cli_fail(g->o,
			"%s was not reset, because its settings were changed meanwhile: repeat the command", g->label);
	}
	return EXIT_DONE;
}

static int guarded_reset_run(struct guarded_reset *r)
{
	struct consumer_group *g = r->group;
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
		g->label, r->failure.text, WORDS_AND(g->words, r->options));
}

int consumer_group_reset_with_guards(struct consumer_group *g, json_t *plan, const char *options)
{
	struct guarded_reset r = { .group = g, .options = options, .configs = json_array() };
	json_t *parts = json_object_get(plan, "partitions");
	bool is_same = json_array_size(parts) == g->station.count;
	for (unsigned i = 0; i < g->station.count && is_same; i++) {
		json_t *part = json_array_get(parts, i);
		is_same = json_field_is(part, "stream", g->parts[i].stream);
		g->parts[i].info = json_incref(json_object_get(part, "group"));
		g->parts[i].guard = json_incref(json_object_get(part, "guard"));
		(void)json_array_append(r.configs, json_object_get(part, "config"));
	}
	int code =
		is_same ? guarded_reset_run(&r)
			: cli_fail(g->o,
				  "%s was not reset, because its partitions were changed meanwhile: repeat the command",
				  g->label);
	json_decref(r.configs);
	return code;
}
