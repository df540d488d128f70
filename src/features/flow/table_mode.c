/* SPDX-License-Identifier: Apache-2.0 */
/* Earlier releases treated each table as a log, and no upgrade or restore may stop a flow or delete keys without a user's
 * consent. So each flow stores its mode, and one without a mode goes on as before. A user decides by giving as_log, or by
 * confirming the end of the upgrade. */
#include "flow_internal.h"

#include "restored_streams.h"
#include "thebes/js_reply.h"
#include "thebes/log.h"

#define TABLE_MODE_KEY "tables" /* in the field `naming` */

static const char *const table_mode_names[] = {
	[TABLE_MODE_LOG] = "log", [TABLE_MODE_TABLE] = "table", [TABLE_MODE_OUTDATED] = "outdated"
};

enum flow_table_mode flow_table_mode_of(const json_t *fields)
{
	if (json_is_true(json_object_get(fields, FLOW_AS_LOG_KEY))) return TABLE_MODE_LOG;

	const struct slice name = json_slice(json_object_get(json_object_get(fields, FLOW_NAMING_KEY), TABLE_MODE_KEY));
	for (size_t mode = TABLE_MODE_LOG; mode < COUNT_OF(table_mode_names); mode++)
		if (slice_eq_str(name, table_mode_names[mode])) return (enum flow_table_mode)mode;
	return TABLE_MODE_UNDECIDED;
}

void flow_table_mode_store(json_t *fields, const struct object *old, enum flow_table_mode mode, struct io *io)
{
	(void)json_object_del(fields, FLOW_AS_LOG_KEY);
	if (mode == TABLE_MODE_UNDECIDED)
		(void)json_object_del(json_object_get(fields, FLOW_NAMING_KEY), TABLE_MODE_KEY);
	else
		(void)json_object_set_new(
			flow_naming_ensure(fields, old, io), TABLE_MODE_KEY, json_string(table_mode_names[mode]));
}

enum flow_key_problem flow_key_problem_of(const struct flow_tables *t)
{
	if (t->mode == TABLE_MODE_LOG || (!t->refusal && !t->is_filtered)) return KEY_PROBLEM_NONE;
	if (!t->is_enforced) return KEY_PROBLEM_UNDECIDED;
	if (t->refusal) return KEY_PROBLEM_REFUSED;

	/* Running totals write all keys again by themselves. */
	const bool may_have_old_keys = t->source == FLOW_TABLE_STATION && flow_tables_keep_keys(t);
	return t->mode == TABLE_MODE_OUTDATED && may_have_old_keys ? KEY_PROBLEM_OUTDATED : KEY_PROBLEM_NONE;
}

bool flows_have_table_rule(const struct flows *flows)
{
	return !log_format_level_refusal(flows->stations->groups->log, FLOW_TABLES_FORMAT_LEVEL);
}

/* ---- changes by users ---- */

uint64_t flow_outputs_hash(const json_t *fields)
{
	static const char *const keys[] = { "from", "where", "having", "set", "remove", "call", "into", "function",
		"inputs", "bucket", "to" };
	struct buf text = {};
	for (size_t i = 0; i < COUNT_OF(keys); i++) {
		const json_t *value = json_object_get(fields, keys[i]);
		if (value) (void)json_dump_append(&text, value, JSON_COMPACT | JSON_ENCODE_ANY | JSON_SORT_KEYS);
		buf_append_byte(&text, '\n');
	}
	const uint64_t hash = hash_bytes(text.p, text.n, 0);
	buf_deinit(&text);
	return hash | 1;
}

/* `before` is zeroed for a new flow, and `as_log` is nullptr if the change does not have it. */
static enum flow_table_mode table_mode_choose(
	const struct flows *flows, const struct flow_tables *before, const json_t *as_log)
{
	if (as_log ? json_is_true(as_log) : before->mode == TABLE_MODE_LOG) return TABLE_MODE_LOG;
	if (!flows_have_table_rule(flows)) return TABLE_MODE_UNDECIDED;
	if (!as_log && flow_key_problem_of(before) == KEY_PROBLEM_UNDECIDED) return TABLE_MODE_UNDECIDED;
	return before->mode == TABLE_MODE_OUTDATED ? TABLE_MODE_OUTDATED : TABLE_MODE_TABLE;
}

static bool flow_starts_at_first(const json_t *fields)
{
	const json_t *start = json_object_get(fields, "start");
	return !start || slice_eq(json_slice(start), SLICE("all"));
}

static void flow_restart_at_first(json_t *fields, int64_t now_ns)
{
	json_t *restart = json_pack("{s:s}", "start", "all"), *merged = flow_fields_merge(nullptr, restart, now_ns);
	(void)json_object_update(fields, merged);
	json_decref(restart);
	json_decref(merged);
}

/* Another start means that a user has left out the earlier keys. After a restore, a new start is a user's consent. */
static bool flow_may_restart(
	const struct flows *flows, const struct object *old, const json_t *change, const json_t *fields)
{
	if (!flow_starts_at_first(fields)) return false;
	return json_get_slice(change, "start").n || !flow_restores_need_consent(flows, old);
}

/* Returns true if the keys that do not change any more would keep the outputs of the stored definition. */
static bool table_change_needs_start(const struct object *old, const struct flow_tables *before, const json_t *fields,
	const struct flow_tables *after)
{
	if (after->source != FLOW_TABLE_STATION || !flow_tables_keep_keys(after)) return false;
	if (after->is_filtered && !flow_tables_keep_keys(before)) return true;

	json_t *stored = flow_object_fields(old);
	const bool differs = flow_outputs_hash(stored) != flow_outputs_hash(fields);
	json_decref(stored);
	return differs;
}

void flow_table_mode_settle(const struct flows *flows, struct slice account, struct slice name,
	const struct object *old, const json_t *change, json_t *fields)
{
	struct io *io = flows->stations->io;
	const struct flow_tables before = old ? flow_tables_of(flows, old) : (struct flow_tables) {};
	enum flow_table_mode mode = table_mode_choose(flows, &before, json_object_get(change, FLOW_AS_LOG_KEY));

	if (old && mode >= TABLE_MODE_TABLE) {
		const struct flow_tables after = flow_tables_judge(flows, account, name, fields, mode);
		const bool needs_start = table_change_needs_start(old, &before, fields, &after);
		if (!flow_may_restart(flows, old, change, fields)) {
			if (needs_start) mode = TABLE_MODE_OUTDATED;
		} else if (needs_start || json_get_slice(change, "start").n) {
			flow_restart_at_first(fields, io_wall_ns(io));
			mode = TABLE_MODE_TABLE;
		}
	}
	flow_table_mode_store(fields, old, mode, io);
}

/* ---- the end of the upgrade ---- */

/* The region in which a flow runs decides for its copies. */
bool flow_needs_table_decision(const struct flows *flows, const struct object *flow)
{
	if (object_is_on_standby(flows->tasks, flow)) return false;
	const struct flow_tables t = flow_tables_of(flows, flow);
	return t.mode != TABLE_MODE_OUTDATED && flow_key_problem_of(&t) == KEY_PROBLEM_UNDECIDED;
}

json_t *flow_fields_decided_new(const struct flows *flows, const struct object *flow)
{
	json_t *fields = flow_object_fields(flow);
	flow_table_mode_store(fields, flow, TABLE_MODE_OUTDATED, flows->stations->io);
	return fields;
}

bool flows_need_table_decisions(const void *arg)
{
	const struct flows *flows = arg;
	size_t count;
	const struct object **objects = objects_list(flows->catalogue, SLICE(FLOW_KIND), SLICE_NULL, &count);
	bool needs_one = false;
	for (size_t i = 0; i < count && !needs_one; i++) needs_one = flow_needs_table_decision(flows, objects[i]);
	mem_free(objects);
	return needs_one;
}
