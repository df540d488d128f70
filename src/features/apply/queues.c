/* SPDX-License-Identifier: Apache-2.0 */
/* Queues are no kind of their own. An entry of the section `queues` is a station and its group `workers`, with the
 * defaults of `thebes queue add`. An export leaves out what that section, or `queue: true`, implies. */
#include "apply_internal.h"

#include "thebes/station_queue.h"
#include "thebes/station_requests.h"

bool apply_fields_are_of_queue(json_t *fields)
{
	return json_field_is(fields, "retention", "ack") && json_get_flag(fields, "needs_group");
}

/* ---- the defaults ---- */

static void cluster_read(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	const unsigned replicas = queue_replicas_of_nodes(json_array_size(json_get_field(answer, "cluster.members")));
	(void)e;
	if (json_get_field(answer, "format")) (void)json_object_update_new(op->queue_defaults, queue_defaults_new());
	json_field_set(
		op->queue_defaults, "replicas", json_integer((json_int_t)u64_max(replicas, op->default_replicas)));
}

/* The user's allow list may lack the request. */
static void defaults_read(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	if (json_is_object(json_object_get(answer, "settings")))
		(void)json_object_update(op->queue_defaults, json_object_get(answer, "settings"));
	else if (answer_is_outage(answer))
		(void)apply_check(op, e, answer);
	else
		apply_send(op, e, NULL, cluster_read, "THEBES.CLUSTER.INFO");
}

void apply_queue_read(struct apply_operation *op, struct apply_entry *e)
{
	if (!e->is_queue || op->queue_defaults) return;
	op->queue_defaults = json_object();
	apply_send(op, e, json_object(), defaults_read, "THEBES.STATION.QUEUE_DEFAULTS");
}

/* Returns false if the entry is left without the setting. If the server has no default, the entry keeps its value. */
static bool entry_take_default(const struct apply_operation *op, struct apply_entry *e, const char *key)
{
	json_t *value = json_object_get(op->queue_defaults, key);
	return json_object_get(e->wanted, key) ||
	       json_object_set(e->wanted, key, value ? value : json_object_get(e->current, key)) == 0;
}

void apply_queue_settle(struct apply_operation *op, struct apply_entry *e)
{
	const bool has_protection = entry_take_default(op, e, "protect");
	const bool has_renewal = entry_take_default(op, e->workers, "auto_renew");
	(void)entry_take_default(op, e, "keep_finished");
	if (!has_protection || !has_renewal)
		apply_warn(op, e,
			"it gets no deletion protection or lease renewal, because the server is not Thebes, or this "
			"user may "
			"not request $JS.API.THEBES.STATION.QUEUE_DEFAULTS");

	/* The default is for a new queue: the cluster may have grown or shrunk since. */
	if (!e->current) (void)entry_take_default(op, e, "replicas");
}

/* ---- the export ---- */

/* Removes the fields that have their implied value, and names the others, also where they have the usual default. */
static void entry_abbreviate(struct apply_entry *e, json_t *implied)
{
	for (const struct apply_field *f = apply_kinds[e->kind]->fields; f->key; f++) {
		if (!json_object_get(implied, f->key)) continue;
		json_t *value = apply_field_value(f, e->current);
		if (json_equal(value, json_object_get(implied, f->key)))
			(void)json_object_del(e->current, f->key);
		else
			(void)json_object_set(e->current, f->key, value);
		json_decref(value);
	}
}

/* These settings make a station a queue. */
static void station_abbreviate(struct apply_entry *e)
{
	static const char *const implied[] = { "retention", "needs_group", "by_name" };
	for (size_t i = 0; i < COUNT_OF(implied); i++) (void)json_object_del(e->current, implied[i]);
}

static void queue_abbreviate(struct apply_entry *e, struct apply_entry *workers)
{
	json_t *implied = queue_defaults_new();
	(void)json_object_del(implied, "keep_finished"); /* an export always has it */
	entry_abbreviate(e, implied);
	entry_abbreviate(workers, implied);
	json_decref(implied);
	e->is_queue = workers->is_left_out = true;
	e->workers = workers;
}

void apply_queue_abbreviate(struct apply_operation *op, size_t at)
{
	struct apply_entry *e = op->entries[at], *workers = NULL;
	size_t group_count = 0;
	if (!apply_fields_are_of_queue(e->current) || !json_get_flag(e->current, "by_name") || !e->has_groups) return;
	while (++at < op->entry_count && op->entries[at]->station == e) {
		struct apply_entry *group = op->entries[at];
		if (group->kind != APPLY_GROUP || group->is_left_out) continue;
		group_count++;
		if (strcmp(group->name, QUEUE_GROUP) == 0) workers = group;
	}
	if (group_count == 0) return; /* both short forms would add one */

	station_abbreviate(e);
	if (workers && json_get_number(workers->current, "auto_renew"))
		queue_abbreviate(e, workers);
	else
		json_field_set(e->current, "queue", json_true());
	e->has_groups = group_count > 1 || !e->is_queue;
}
