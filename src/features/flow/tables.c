/* SPDX-License-Identifier: Apache-2.0 */
/* A flow that treats a table as a log leaves deleted and outdated keys in its target. So one function finds out which ends
 * of a flow are tables, and whether each input can set or delete its own key. Admission, the run and the doctor ask it. */
#include "flow_internal.h"

#include "thebes/expr_field.h"
#include "thebes/expr_reads.h"
#include "thebes/own_headers.h"

#define BUCKET_STREAM_PREFIX "KV_"

struct table_check {
	const struct flows *flows;
	struct slice account, name;
	const struct flow_definition *definition;
};

/* ---- the ends ---- */

static const struct station *first_partition_find(
	const struct stations *stations, struct slice account, struct slice name)
{
	struct buf stream = {};
	station_name_internal(&stream, name, 1);
	const struct station *s = stations_find(stations, account, buf_slice(&stream));
	buf_deinit(&stream);
	return s ? s : stations_find(stations, account, name);
}

static enum flow_table_kind stream_table_kind(const struct station *s)
{
	if (!s) return FLOW_TABLE_NONE;
	if (station_listed_config(s)->stages.keys.is_on) return FLOW_TABLE_STATION;

	const struct slice name = station_stream_name(s);
	const bool is_bucket = slice_has_prefix(name, SLICE(BUCKET_STREAM_PREFIX)) && slice_find(name, '$') < 0;
	return is_bucket ? FLOW_TABLE_BUCKET : FLOW_TABLE_NONE;
}

enum flow_table_kind station_table_kind(const struct stations *stations, struct slice account, struct slice name)
{
	return stream_table_kind(first_partition_find(stations, account, name));
}

static bool template_may_name(const struct flow_template *t, struct slice name)
{
	const struct slice first = t->literals[0], last = t->literals[t->value_count];
	if (name.n <= first.n + last.n) return false;
	return (first.n == 0 || slice_has_prefix(name, first)) &&
	       (last.n == 0 || slice_eq(slice_from(name, name.n - last.n), last));
}

/* Returns the kind of some table that the template may name. A bucket takes only messages with a subject. */
static enum flow_table_kind template_table_kind(const struct table_check *c, const struct flow_template *t)
{
	enum flow_table_kind found = FLOW_TABLE_NONE;
	struct buf name = {};
	const struct station *s;
	for (size_t at = 0; !found && (s = map_next(&c->flows->stations->by_name, &at)) != nullptr;) {
		const enum flow_table_kind kind = stream_table_kind(s);
		if (!kind || !slice_eq(station_account(s)->name, c->account)) continue;
		if (kind == FLOW_TABLE_BUCKET && !c->definition->has_subject) continue;

		unsigned partition;
		buf_clear(&name);
		station_name_external(&name, station_stream_name(s), &partition);
		const struct slice external = partition ? buf_slice(&name) : station_stream_name(s);
		if (template_may_name(t, external) &&
			!flow_target_is_source(c->flows, c->account, c->definition->fields, external))
			found = kind;
	}
	buf_deinit(&name);
	return found;
}

static bool place_is_computed_station(const struct flow_place *p) { return !p->connector.n && p->name.value_count; }

static enum flow_table_kind place_table_kind(const struct table_check *c, const struct flow_place *p, bool is_source)
{
	if (!p->text.n) return FLOW_TABLE_NONE;
	if (place_is_computed_station(p)) return template_table_kind(c, &p->name);
	if (!p->connector.n) return station_table_kind(c->flows->stations, c->account, p->text);
	if (!c->flows->inspector) return FLOW_TABLE_NONE;

	struct flow_port_owner connector = {};
	port_init_connector(&connector, c->flows, p, is_source);
	connector.port.account = c->account;
	return c->flows->inspector->table_kind(&connector.port, is_source);
}

static enum flow_table_kind sources_table_kind(const struct table_check *c)
{
	enum flow_table_kind kind = FLOW_TABLE_NONE;
	for (size_t i = 0; i < c->definition->from_count && !kind; i++)
		kind = place_table_kind(c, &c->definition->from[i], true);
	return kind;
}

/* ---- other flows ---- */

static bool targets_are_same(const struct table_check *c, struct slice a, struct slice b)
{
	const struct flow_place first = flow_place_of(a), second = flow_place_of(b);
	if (a.n == 0 || b.n == 0) return false;
	if (first.connector.n || second.connector.n)
		return slice_eq(flow_place_identity(&first), flow_place_identity(&second));

	const struct station *s = first_partition_find(c->flows->stations, c->account, a);
	return s && s == first_partition_find(c->flows->stations, c->account, b);
}

static bool flow_writes_to(const struct table_check *c, const struct object *o, struct slice target)
{
	json_t *fields = flow_object_fields(o);
	const bool writes = targets_are_same(c, json_get_slice(fields, "to"), target) ||
			    targets_are_same(c, json_get_slice(fields, "else"), target);
	json_decref(fields);
	return writes;
}

static bool flow_deletes_keys(const struct flows *flows, const struct object *o)
{
	const struct flow_tables t = flow_tables_of(flows, o);
	return flow_tables_keep_keys(&t) && t.is_filtered;
}

enum other_writer : uint8_t { WRITER_OF_ANY_KIND, WRITER_THAT_DELETES };

static bool target_has_other_writer(const struct table_check *c, struct slice target, enum other_writer which)
{
	size_t count;
	const struct object **objects = objects_list(c->flows->catalogue, SLICE(FLOW_KIND), c->account, &count);
	bool has_one = false;
	for (size_t i = 0; i < count && !has_one; i++)
		has_one = !slice_eq(objects[i]->name, c->name) && flow_writes_to(c, objects[i], target) &&
			  (which == WRITER_OF_ANY_KIND || flow_deletes_keys(c->flows, objects[i]));
	mem_free(objects);
	return has_one;
}

/* ---- refusals ---- */

static bool expression_reads_only_table(void *, const struct expr *x)
{
	static const char *const fields[] = { "schema", "table", "partition_of", nullptr };
	static const char *const headers[] = { "Postgres-Schema", "Postgres-Table", nullptr };
	return expr_reads_only(x, fields, headers);
}

/* All changes of a row must reach one table of the copy, and a delete has no new row. */
static const char *copy_refusal(const struct flow_definition *d)
{
	if (d->where && !expression_reads_only_table(nullptr, d->where))
		return "with format=changes, --where may read only payload.schema, payload.table and "
		       "payload.partition_of, or the copy would keep deleted rows: select rows with a row filter, as "
		       "in CREATE PUBLICATION p FOR TABLE t WHERE (...)";

	for (size_t i = 0; i < d->to.name.value_count; i++)
		if (!expression_reads_only_table(nullptr, d->to.name.values[i]))
			return "with format=changes, the target may read only payload.schema, payload.table and "
			       "payload.partition_of, or a row could stay in its former table: add a flow and a "
			       "publication with a row filter for each table";
	return nullptr;
}

static const char *ends_refusal(const struct flow_tables *t)
{
	if (t->source == FLOW_TABLE_CHANGES)
		return "the deletes of a PostgreSQL source are no tombstones, so the target would keep deleted rows: "
		       "write to PostgreSQL with format=changes, or to a station without retention key";
	if (t->source == FLOW_TABLE_BUCKET || t->target == FLOW_TABLE_BUCKET)
		return "a bucket deletes keys with markers, and other tables with tombstones, so the target would keep "
		       "deleted keys: use a station with retention key in place of the bucket";
	return nullptr;
}

static const char *route_refusal(const struct flow_definition *d)
{
	if (d->from_count > 1 && !d->aggregation.aggregate)
		return "several sources would overwrite and delete each other's keys in a table: give each its own "
		       "target";
	if (d->otherwise.text.n)
		return "with --else, a key would stay in the table that it has left: add a second flow with the "
		       "opposite condition";
	if (d->to.name.value_count) return TABLE_COMPUTED_REFUSAL;
	if (d->key || expr_edits_set_header(d->edits, SLICE(KEY_HEADER)))
		return "between tables an output keeps the key of its input, or the target would keep its former keys: "
		       "remove --key, and set no " KEY_HEADER;
	if (d->has_subject) return "between tables the key chooses the subject: remove --subject";
	return nullptr;
}

static const char *filter_refusal(const struct table_check *c, const struct flow_tables *t)
{
	const struct flow_definition *d = c->definition;
	if (t->target == FLOW_TABLE_UPSERTS)
		return "--where, --having and --function delete the keys that they leave out, and this target cannot "
		       "delete: add &tombstones=delete to it";
	if (flow_target_is_source(c->flows, c->account, d->fields, d->to.text))
		return "--where and --function delete the keys that they leave out, and its target is its source: "
		       "choose another target";
	if (c->name.n && target_has_other_writer(c, d->to.text, WRITER_OF_ANY_KIND))
		return "--where, --having and --function delete the keys that they leave out, also those of the other "
		       "flow that writes to its target: choose another target";
	return nullptr;
}

/* ---- the verdict ---- */

static bool definition_has_filter(const struct flow_definition *d)
{
	return d->function.n ||
	       (d->aggregation.aggregate ? json_object_get(d->fields, "having") != nullptr : !!d->where);
}

/* The source is a table, and the target is no copy. */
static void tables_judge_route(const struct table_check *c, struct flow_tables *t)
{
	const struct flow_definition *d = c->definition;
	const enum flow_table_kind otherwise = place_table_kind(c, &d->otherwise, false);
	const bool has_fixed_table = (t->target && !place_is_computed_station(&d->to)) ||
				     (otherwise && !place_is_computed_station(&d->otherwise));
	if (!has_fixed_table) {
		const bool is_fixed_station = d->to.text.n && !d->to.connector.n && !d->to.name.value_count;
		t->is_refused_per_message = t->target || otherwise;
		t->refusal = t->is_refused_per_message ? TABLE_COMPUTED_REFUSAL : nullptr;
		t->lacks_target = is_fixed_station && definition_has_filter(d) &&
				  !first_partition_find(c->flows->stations, c->account, d->to.text);
		return;
	}

	t->is_filtered = definition_has_filter(d);
	t->refusal = ends_refusal(t);
	if (!t->refusal) t->refusal = route_refusal(d);
	if (!t->refusal && t->is_filtered) t->refusal = filter_refusal(c, t);
}

static void tables_judge_definition(const struct table_check *c, struct flow_tables *t)
{
	const struct flow_definition *d = c->definition;
	const struct flow_aggregation *g = &d->aggregation;
	const enum flow_table_kind input = sources_table_kind(c);
	t->source = !g->aggregate ? input : g->window_ns ? FLOW_TABLE_NONE : FLOW_TABLE_TOTALS;
	t->target = place_table_kind(c, &d->to, false);

	if (g->aggregate && input) {
		t->refusal = "an aggregate of a table would count each update of a key again, and no delete: use "
			     "`thebes query`, which reads the current values";
	} else if (t->target == FLOW_TABLE_CHANGES) { /* also from a log, which may lie between source and copy */
		t->is_filtered = d->function.n > 0;
		t->refusal = copy_refusal(d);
	} else if (t->source) {
		tables_judge_route(c, t);
	}
}

struct flow_tables flow_tables_judge(const struct flows *flows, struct slice account, struct slice name,
	const json_t *fields, enum flow_table_mode mode)
{
	struct flow_tables t = { .mode = mode,
		.is_enforced = mode >= TABLE_MODE_TABLE && flows_have_table_rule(flows) };
	struct flow_definition d;
	if (flow_definition_init(&d, fields, &(struct js_error) {}))
		tables_judge_definition(&(struct table_check) { flows, account, name, &d }, &t);
	flow_definition_deinit(&d);
	return t;
}

struct flow_tables flow_tables_of(const struct flows *flows, const struct object *flow)
{
	json_t *fields = flow_object_fields(flow);
	const struct flow_tables t =
		flow_tables_judge(flows, flow->account, flow->name, fields, flow_table_mode_of(fields));
	json_decref(fields);
	return t;
}

/* Flows that share a target already can be changed, so that one after the other can get as_log. */
static bool flow_joins_filtered_target(const struct table_check *c, const struct object *old, struct slice target)
{
	return target.n && !(old && flow_writes_to(c, old, target)) &&
	       target_has_other_writer(c, target, WRITER_THAT_DELETES);
}

bool flow_tables_allow(const struct flows *flows, struct slice account, struct slice name, const struct object *old,
	const json_t *fields, struct js_error *e)
{
	const struct flow_tables t = flow_tables_judge(flows, account, name, fields, flow_table_mode_of(fields));
	if (t.is_enforced && t.refusal) return js_error_set(e, JS_FLOW_INVALID, "%s" TABLE_AS_LOG_ADVICE, t.refusal);

	const struct table_check c = { .flows = flows, .account = account, .name = name };
	if (flow_joins_filtered_target(&c, old, json_get_slice(fields, "to")) ||
		flow_joins_filtered_target(&c, old, json_get_slice(fields, "else")))
		return js_error_set(e, JS_FLOW_INVALID,
			"another flow filters a table into this target, and would delete the keys that it leaves out: "
			"choose another target, or give that flow --as-log");
	return true;
}

bool flow_filters_into_new_station(const struct flows *flows, struct slice account, struct slice name,
	const struct object *old, const json_t *fields)
{
	const struct flow_tables t = flow_tables_judge(flows, account, name, fields, flow_table_mode_of(fields));
	if (!flow_tables_keep_keys(&t) || !t.is_filtered || t.target != FLOW_TABLE_STATION) return false;

	const struct table_check c = { .flows = flows, .account = account, .name = name };
	return !old || !flow_writes_to(&c, old, json_get_slice(fields, "to"));
}
