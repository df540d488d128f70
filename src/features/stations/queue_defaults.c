/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.QUEUE_DEFAULTS: the safe defaults of a queue depend on the cluster and the account. Every way to create a
 * queue requests them here. They apply only to a new queue; an existing one keeps its settings. */
#include "station_operation.h"
#include "settings.h"

#include "thebes/base/values.h"
#include "thebes/station_queue.h"

enum { QUEUE_REPLICAS = 3, QUEUE_AUTO_RENEW_MINUTES = 30, QUEUE_KEEP_FINISHED_HOURS = 24 };

/* ---- the settings ---- */

json_t *queue_defaults_new(void)
{
	return json_pack("{s:b,s:I,s:I}", "protect", true, "auto_renew",
		(json_int_t)SECONDS(QUEUE_AUTO_RENEW_MINUTES * 60), "keep_finished",
		(json_int_t)SECONDS(QUEUE_KEEP_FINISHED_HOURS * 3600));
}

/* Two replicas stop when either node does, so two nodes get one. */
unsigned queue_replicas_of_nodes(size_t node_count) { return node_count >= QUEUE_REPLICAS ? QUEUE_REPLICAS : 1; }

/* The group would refuse this, but only after the station has been created. */
static bool backoff_check(struct settings *s)
{
	const uint64_t deliveries = settings_number(s, "max_deliveries");
	return deliveries == 0 || json_array_size(json_object_get(s->given, "backoff")) <= deliveries ||
	       settings_refuse(s, "%s has more delays than %s", settings_name(s, "backoff"),
		       settings_name(s, "max_deliveries"));
}

json_t *queue_settings_to_create(struct settings *s, const char *name, json_t *defaults)
{
	json_field_set(s->given, "queue", json_true());
	(void)json_object_update_missing(s->given, defaults);
	json_t *station = station_settings_to_create(s, name);
	json_t *changes = station && backoff_check(s) ? group_settings_changes(s) : NULL;
	if (changes)
		return json_pack("{s:o,s:{s:s,s:s,s:o}}", "station", station, "group", "station", name, "group",
			QUEUE_GROUP, "changes", changes);
	json_decref(station);
	return NULL;
}

/* ---- the cluster ---- */

static void cluster_read(struct station_operation *op, unsigned item, json_t *answer)
{
	(void)item;
	op->cluster.node_count = (unsigned)json_array_size(json_get_field(answer, "cluster.members"));
	op->cluster.queue_replicas = queue_replicas_of_nodes(op->cluster.node_count);
	op->cluster.format_level = (unsigned)json_get_number(answer, "format.level");
}

/* The command line runs the operation itself with nats-server, or for a user who lacks its subject. */
static void cluster_find(struct station_operation *op)
{
	if (!op->cluster.format_level) operation_call(op, 0, NULL, cluster_read, "THEBES.CLUSTER.INFO");
}

static void defaults_choose(struct station_operation *op)
{
	const unsigned replicas = (unsigned)u64_max(op->cluster.queue_replicas, op->default_replicas);
	json_t *defaults = op->cluster.format_level ? queue_defaults_new() : json_object();
	json_field_set(defaults, "replicas", json_integer(replicas));
	json_field_set(op->result, "settings", defaults);
	json_field_set(op->result, "nodes", json_integer(op->cluster.node_count));
	json_field_set(op->result, "format_level", json_integer(op->cluster.format_level));
}

/* ---- what exists ---- */

static const char *queue_requested(const struct station_operation *op) { return json_get_text(op->request, "station"); }

static void defaults_drop(struct station_operation *op, const struct setting *table)
{
	for (const struct setting *row = table; row->key; row++)
		(void)json_object_del(json_object_get(op->result, "settings"), row->key);
}

/* A queue without any group is one whose creation was interrupted. */
static void workers_found(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!reply_is_error(answer, JS_CONSUMER_NOT_FOUND))
		defaults_drop(op, group_settings);
	else if (queue_has_group(op->parts[part].info))
		operation_fail(op, JS_QUEUE_OTHER_GROUP, "%s", queue_requested(op));
}

/* A user may be allowed to create a station without seeing it. It then counts as new. */
static void queue_found(struct station_operation *op, unsigned item, json_t *answer)
{
	(void)item;
	if (reply_is_error(answer, JS_STREAM_NOT_FOUND) || reply_is_error(answer, JS_STATION_DENIED)) return;
	if (!operation_check(op, answer, "find")) return;
	if (!stream_is_queue(answer)) {
		operation_fail(op, JS_QUEUE_IS_STATION, "%s", queue_requested(op));
		return;
	}

	operation_add_partition(op, 1, answer);
	defaults_drop(op, station_settings);
	json_field_set(op->result, "existing", station_retention_of(json_object_get(answer, "config")));
	operation_call(op, 0, NULL, workers_found, "CONSUMER.INFO.%s." QUEUE_GROUP, op->parts[0].stream);
}

static void queue_find(struct station_operation *op)
{
	struct buf stream = { 0 };
	if (station_name_problem(slice_of_str(queue_requested(op)))) return;
	operation_partition_name(&stream, op, 1);
	operation_call(op, 0, NULL, queue_found, "STREAM.INFO.%s", buf_str(&stream));
	buf_deinit(&stream);
}

operation_step *const queue_defaults_steps[] = { cluster_find, defaults_choose, queue_find, NULL };

/* ---- what a queue lacks ---- */

static bool queue_lacks(json_t *report, json_t *given, const char *key)
{
	json_t *value = json_object_get(json_object_get(report, "settings"), key);
	return !json_object_get(given, key) && !json_is_true(value) && json_integer_value(value) == 0;
}

static json_t *queue_warning_of_settings(json_t *report, json_t *given, json_t *defaults)
{
	const bool lacks_protection = queue_lacks(report, given, "protect");
	const bool lacks_renewal = queue_lacks(report, given, "auto_renew");
	const char *name = json_get_text(report, "queue");
	struct buf text = { 0 };
	if (!lacks_protection && !lacks_renewal) return NULL;

	buf_printf(&text, "queue %s has no %s%s%s", name, lacks_protection ? "deletion protection" : "",
		lacks_protection && lacks_renewal ? " and no " : "", lacks_renewal ? "lease renewal" : "");
	if (json_get_number(defaults, "format_level"))
		buf_append_str(&text, ": run");
	else
		buf_append_str(&text, ", because the server is not Thebes, or this user may not request "
				      "$JS.API.THEBES.STATION.QUEUE_DEFAULTS. With Thebes, run");
	buf_printf(&text, " `thebes queue set %s%s", name, lacks_protection ? " --protect" : "");
	if (lacks_renewal) buf_printf(&text, " --auto-renew %dm", QUEUE_AUTO_RENEW_MINUTES);
	json_t *warning = json_sprintf("%s`", buf_str(&text));
	buf_deinit(&text);
	return warning;
}

static json_t *queue_warning_of_replicas(json_t *report, json_t *given, json_t *defaults)
{
	const long long nodes = json_get_number(defaults, "nodes");
	const char *name = json_get_text(report, "queue");
	if (nodes < 2 || json_object_get(given, "replicas") || json_get_number(report, "replicas") > 1) return NULL;
	return json_sprintf(
		"queue %s has one replica, so it fails with its node. %s `thebes queue set %s --replicas %d`", name,
		nodes < QUEUE_REPLICAS                                ? "With a third node, run"
		: json_get_number(defaults, "settings.replicas") == 1 ? "When the account's limits allow three, run"
								      : "Run",
		name, QUEUE_REPLICAS);
}

json_t *queue_warning_of_timeout(json_t *report)
{
	const uint64_t timeout_ns = json_get_count(report, "settings.auto_renew");
	const uint64_t wait_ns = json_get_count(report, "settings.ack_wait");
	const char *name = json_get_text(report, "queue");
	struct buf text = { 0 };
	if (timeout_ns == 0 || timeout_ns >= wait_ns) return NULL;

	buf_printf(&text, "queue %s stops each job after ", name);
	value_print_duration(&text, timeout_ns);
	buf_append_str(&text, ", which is less than its ack wait of ");
	value_print_duration(&text, wait_ns);
	json_t *warning =
		json_sprintf("%s: --auto-renew is the job timeout, not an interval. To allow longer jobs, run "
			     "`thebes queue set %s --auto-renew TIME`",
			buf_str(&text), name);
	buf_deinit(&text);
	return warning;
}

json_t *queue_warnings_new(json_t *report, json_t *given, json_t *defaults)
{
	json_t *warnings = json_array();
	(void)json_array_append_new(warnings, queue_warning_of_settings(report, given, defaults));
	(void)json_array_append_new(warnings, queue_warning_of_replicas(report, given, defaults));
	(void)json_array_append_new(warnings, queue_warning_of_timeout(report));
	return warnings;
}
