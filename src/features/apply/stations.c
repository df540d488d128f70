/* SPDX-License-Identifier: Apache-2.0 */
/* Stations. Their fields are the settings of thebes/station_settings.h. No change removes a stored message. */
#include "apply_internal.h"

#include "thebes/mqtt_store_name.h"
#include "thebes/partition_count.h"
#include "thebes/station.h"
#include "thebes/station_keys.h"
#include "thebes/station_requests.h"
#include "thebes/station_settings.h"
#include "thebes/wire.h"
#include "thebes/stream/replicas.h"
#include "thebes/stream/sources.h"

enum { ORIGINS_DEPTH_MAX = 16, SOURCES_MAX = 1000, OVERLAP_PAIRS_MAX = 200000 };

static const struct apply_field station_fields[] = {
#define SETTING APPLY_SETTING
#include "thebes/station_settings.def"
#undef SETTING
	{ .key = "queue", .type = APPLY_FLAG, .fallback = "false", .is_uncompared = true }, /* see queue_expand */
	{ 0 },
};
static const struct {
	const char *retention, *key;
} limits[] = { { "age", "max_age" }, { "messages", "max_msgs" }, { "bytes", "max_bytes" } };

/* ---- one form for both sides ---- */

/* The partitions share the sources, so these have no order. */
static void names_insert(json_t *names, const char *name)
{
	size_t at = json_array_size(names);
	int order = 1;
	while (at > 0 && (order = strcmp(json_string_value(json_array_get(names, at - 1)), name)) > 0) at--;
	if (order) (void)json_array_insert_new(names, at, json_string(name));
}

static bool fields_have_remote_origin(json_t *fields)
{
	return *json_get_text(fields, "origin_api") || *json_get_text(fields, "origin_domain");
}

static void fields_prefer_domain(json_t *fields)
{
	struct slice api = slice_of_str(json_get_text(fields, "origin_api")), domain = slice_from(api, strlen("$JS."));
	ptrdiff_t dot = slice_find(domain, '.');
	if (!slice_has_prefix(api, SLICE("$JS.")) || dot <= 0 ||
		!slice_eq(slice_from(domain, (size_t)dot), SLICE(".API")))
		return;
	json_field_set(fields, "origin_domain", json_stringn((const char *)domain.p, (size_t)dot));
	(void)json_object_del(fields, "origin_api");
}

static bool fields_take_limits(json_t *fields)
{
	return !json_field_is(fields, "retention", "ack") && !json_field_is(fields, "retention", "key");
}

/* Drops the limits that are none, and names the retention after the first of the others. Version 0.3 exported no limit as
 * the largest number of messages. */
static void fields_settle_retention(json_t *fields)
{
	const char *retention = NULL;
	bool had_limit = false;
	for (size_t i = 0; i < COUNT_OF(limits); i++) {
		if (!json_get_field(fields, limits[i].key)) continue;
		const long long value = json_get_number(fields, limits[i].key);
		had_limit = true;
		if (value == 0 || (value == INT64_MAX && strcmp(limits[i].key, "max_msgs") == 0))
			(void)json_object_del(fields, limits[i].key);
		else if (!retention)
			retention = limits[i].retention;
	}
	if (had_limit && fields_take_limits(fields))
		json_field_set(fields, "retention", json_string(retention ? retention : "forever"));
}

/* ---- the server's side ---- */

static void fields_add_origin(json_t *fields, json_t *source, bool is_mirror)
{
	const char *stream = json_get_text(source, "name");
	struct buf name = { 0 };
	if (json_get_field(source, "external") || !stream_partition_number(stream))
		buf_append_str(&name, stream);
	else
		station_name_external(&name, slice_of_str(stream), NULL);
	if (!is_mirror && !json_get_field(fields, "sources")) json_field_set(fields, "sources", json_array());
	if (is_mirror)
		json_field_set(fields, "mirror", json_string(buf_str(&name)));
	else
		names_insert(json_get_field(fields, "sources"), buf_str(&name));
	(void)json_object_set(fields, "origin_api", json_get_field(source, "external.api"));
	(void)json_object_set(fields, "origin_filter", json_get_field(source, "filter_subject"));
	(void)json_object_set(fields, "origin_seq", json_get_field(source, "opt_start_seq"));
	fields_prefer_domain(fields);
	buf_deinit(&name);
}

/* Returns true if a file decides about every limit of the station. A file with one limit may be of version 0.3, which
 * could not name the others, and must not remove them. */
static bool fields_name_all_limits(json_t *fields)
{
	unsigned count = 0;
	for (size_t i = 0; i < COUNT_OF(limits); i++) count += json_get_field(fields, limits[i].key) != NULL;
	return count > (fields_take_limits(fields) ? 1u : 0u) || json_field_is(fields, "retention", "forever");
}

/* A NATS client may have added limits to the retention ack or key, which no file can name. */
static json_t *partition_fields(json_t *config, bool shows_all_limits, bool *has_more_limits)
{
	json_t *fields = station_settings_of(config, true);
	if (json_object_del(fields, "auto_replicas") == 0)
		json_field_set(fields, "replicas", json_string(AUTO_REPLICAS_WORD));
	const bool hides_limits = !shows_all_limits || !fields_take_limits(fields);
	for (size_t i = 0; i < COUNT_OF(limits) && hides_limits; i++)
		if (!json_field_is(fields, "retention", limits[i].retention))
			*has_more_limits |= json_object_del(fields, limits[i].key) == 0;
	fields_settle_retention(fields);
	return fields;
}

static void station_take_source_owner(struct apply_entry *e, json_t *source)
{
	if (json_get_field(source, SOURCE_DENIED_OWNER_KEY))
		apply_entry_set_owner_problem(
			e, json_get_slice(source, SOURCE_DENIED_OWNER_KEY), json_get_text(source, "error.description"));
}

static void station_take_origins(struct apply_entry *e, json_t *info)
{
	json_t *mirror = json_get_field(info, "config.mirror"), *sources = json_get_field(info, "config.sources");
	if (!e->origins && (mirror || json_array_size(sources))) e->origins = json_object();
	if (mirror) fields_add_origin(e->origins, mirror, true);
	for (size_t i = 0; i < json_array_size(sources); i++)
		fields_add_origin(e->origins, json_array_get(sources, i), false);

	station_take_source_owner(e, json_get_field(info, "mirror"));
	for (size_t i = 0; i < json_array_size(json_get_field(info, "sources")); i++)
		station_take_source_owner(e, json_array_get(json_get_field(info, "sources"), i));
}

/* Only for a station of the file does e->server keep the fields of each partition, by its number. */
static void station_count_partition(struct apply_entry *e, unsigned partition, json_t *fields, json_t *info)
{
	if (e->wanted) {
		struct buf number = { 0 };
		buf_append_u64(&number, partition);
		if (!e->server) e->server = json_object();
		json_field_set(e->server, buf_str(&number), json_copy(fields));
		buf_deinit(&number);
	}
	e->found.partition_count = e->wanted ? (unsigned)json_object_size(e->server) : e->found.partition_count + 1;

	const bool lacks_leader = json_get_field(info, "cluster") && !json_get_field(info, "cluster.leader");
	const uint64_t declared = partition == 1 ? partition_count_of_json(json_object_get(info, "config")) : 0;
	e->found.expected_count = (unsigned)u64_max(e->found.expected_count, u64_max(partition, declared));
	e->found.message_count += json_get_number(info, "state.messages");
	e->found.may_have_groups |= lacks_leader || json_get_number(info, "state.consumer_count");
	e->found.may_have_schedules |= partition == 1 && (lacks_leader || json_get_number(info, "state.recurring"));
}

/* The first partition stands for the station; without it, the one that is listed first. */
static void station_take(struct apply_operation *op, json_t *info)
{
	json_t *config = json_object_get(info, "config");
	struct buf name = { 0 };
	unsigned partition;
	bool has_more_limits = false;
	station_name_external(&name, slice_of_str(json_get_text(config, "name")), &partition);
	if (!partition || station_name_problem(buf_slice(&name))) {
		json_t *subjects = json_object_get(config, "subjects");
		if (!stream_name_claims_subjects(slice_of_str(json_get_text(config, "name")))) subjects = NULL;
		json_field_set(
			op->streams, json_get_text(config, "name"), subjects ? json_incref(subjects) : json_array());
		buf_deinit(&name);
		return;
	}
	struct apply_entry *e = apply_entry_of(op, APPLY_STATION, NULL, buf_str(&name));
	buf_deinit(&name);

	json_t *fields = partition_fields(config, op->is_export || fields_name_all_limits(e->wanted), &has_more_limits);
	e->found.has_more_limits |= has_more_limits;
	if (has_more_limits && partition == 1 && (op->is_export || e->wanted))
		apply_warn(op, e, "it has further limits besides that of its retention, which the file does not name");
	station_count_partition(e, partition, fields, info);
	station_take_origins(e, info);

	if (partition != 1 && e->current) {
		json_decref(fields);
		fields = json_copy(e->current);
	}
	if (e->origins) (void)json_object_update(fields, e->origins);
	if (!json_get_field(e->origins, "mirror")) /* a mirror has as many as its origin */
		json_field_set(fields, "partitions",
			json_integer(op->is_export ? e->found.expected_count : e->found.partition_count));
	apply_entry_found(e, fields, e->server);
}

static void nodes_counted(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	(void)e;
	op->node_count = reply_is_error(answer, JS_CLUSTER_REQUIRED)
				 ? 1
				 : (unsigned)json_array_size(json_get_field(answer, "cluster.members"));
}

void apply_station_read_nested(struct apply_operation *op, struct apply_entry *e)
{
	if (e->has_groups && e->found.may_have_groups) apply_groups_read(op, e);
	if ((e->has_schedules || op->is_export) && e->found.may_have_schedules) apply_schedules_read(op, e);
	e->found.may_have_groups = e->found.may_have_schedules = false;
}

static void station_read(struct apply_operation *op, struct apply_entry *e)
{
	if (e->found.partition_count < e->found.expected_count)
		apply_warn(op, e, "a partition is missing: `thebes doctor` names the repair");
	e->has_groups |= op->is_export;
	if (!op->is_export || apply_station_may_be_queue(e)) apply_station_read_nested(op, e);
	if (!op->node_count && json_get_number(e->wanted, "replicas") >
				       (long long)u64_max((uint64_t)json_get_number(e->current, "replicas"), 1))
		apply_send(op, e, NULL, nodes_counted, "THEBES.CLUSTER.INFO");
}

/* ---- the file's side ---- */

/* Only the name of a plain stream keeps its case. */
static json_t *origin_name_new(const struct apply_operation *op, json_t *fields, const char *given)
{
	struct buf lower = { 0 };
	apply_name_print_lower(&lower, slice_of_str(given));
	bool is_station = !fields_have_remote_origin(fields) && apply_find(op, APPLY_STATION, buf_str(&lower));
	json_t *name = json_string(is_station ? buf_str(&lower) : given);
	buf_deinit(&lower);
	return name;
}

static void station_settle_origins(struct apply_operation *op, json_t *fields)
{
	json_t *given = json_object_get(fields, "sources"), *sources = json_array();
	for (size_t i = 0; i < json_array_size(given); i++) {
		json_t *name = origin_name_new(op, fields, json_string_value(json_array_get(given, i)));
		names_insert(sources, json_string_value(name));
		json_decref(name);
	}
	json_field_set(fields, "sources", sources);
	json_field_set(fields, "mirror", origin_name_new(op, fields, json_get_text(fields, "mirror")));
	if (*json_get_text(fields, "mirror")) (void)json_object_del(fields, "partitions");
	fields_prefer_domain(fields);
}

static uint64_t fields_number(json_t *fields, const char *key)
{
	return json_get_field(fields, key) ? (uint64_t)json_get_number(fields, key)
					   : setting_default(setting_find(key));
}

/* Rounds as the server does. */
static void station_settle_times(json_t *fields)
{
	bool is_by_age = json_field_is(fields, "retention", "age");
	uint64_t age_ns = fields_number(fields, "max_age"), dedup_ns = fields_number(fields, "dedup");
	age_ns = age_ns / NS_PER_S * NS_PER_S;
	dedup_ns = u64_max(dedup_ns / NS_PER_MS * NS_PER_MS, MILLIS(100));
	if (is_by_age) json_field_set(fields, "max_age", json_integer((json_int_t)age_ns));
	json_field_set(fields, "dedup", json_integer((json_int_t)(is_by_age ? u64_min(dedup_ns, age_ns) : dedup_ns)));
}

/* As `thebes station set` does. A station that has retention ack already has kept its value. */
static void station_settle_needs_group(json_t *fields)
{
	if (!json_get_field(fields, "needs_group"))
		json_field_set(fields, "needs_group", json_boolean(json_field_is(fields, "retention", "ack")));
}

/* An interrupted change has reached only some partitions: a value that is not the wanted one stands for all. */
static void station_show_drift(struct apply_entry *e)
{
	json_t *wanted = apply_fields_tidy(station_fields, e->wanted), *raw;
	const char *number;
	json_object_foreach(e->server, number, raw)
	{
		json_t *fields = apply_fields_tidy(station_fields, raw);
		for (const struct apply_field *f = station_fields + 1; f->key; f++) {
			json_t *is = json_object_get(fields, f->key), *should = json_object_get(wanted, f->key);
			if (f->is_fixed || strcmp(f->key, "subjects") == 0 || is == should || json_equal(is, should))
				continue;
			if (json_object_set(e->current, f->key, is) != 0) (void)json_object_del(e->current, f->key);
		}
		json_decref(fields);
	}
	json_decref(wanted);
}

/* Returns the body of STATION.CREATE, or NULL after a problem. */
static json_t *station_creation(struct apply_operation *op, struct apply_entry *e)
{
	struct settings s = { .given = json_copy(e->wanted) };
	json_t *body = station_settings_to_create(&s, e->name);
	if (!body) (void)apply_refuse_field(op, e, s.field, buf_str(&s.problem));
	settings_deinit(&s);
	return body;
}

static void station_settle(struct apply_operation *op, struct apply_entry *e)
{
	struct buf schema = { 0 };
	if (e->current) station_settings_keep(e->wanted, e->lines, e->current);
	if (json_array_size(json_get_field(e->wanted, "sources")) > SOURCES_MAX)
		(void)apply_refuse(op, e, "sources", "it has more than %d sources", SOURCES_MAX);
	json_decref(station_creation(op, e));
	if (json_get_field(e->wanted, "schema_mode") && !*json_get_text(e->wanted, "schema"))
		(void)apply_refuse(op, e, "schema_mode", "schema_mode needs a schema");
	if (!e->current && json_object_get(op->streams, e->name))
		(void)apply_refuse(op, e, NULL, "a stream that is no station has this name");
	if (e->has_problems) return;
	/* It may get the subjects that another station gives up. */
	e->rank = e->current && json_get_field(e->wanted, "subjects") && !json_get_field(e->current, "subjects");
	apply_name_print_lower(&schema, slice_of_str(json_get_text(e->wanted, "schema")));
	json_field_set(e->wanted, "schema", json_string(buf_str(&schema)));
	buf_deinit(&schema);
	station_settle_origins(op, e->wanted);
	fields_settle_retention(e->wanted);
	station_settle_times(e->wanted);
	/* Files of version 0.2 cannot name it, and must not undo `nats stream edit --compression`. */
	if (!json_get_field(e->wanted, "compression") && json_field_is(e->current, "compression", "s2"))
		json_field_set(e->wanted, "compression", json_string("s2"));
	if (!json_get_field(e->wanted, "protect"))
		(void)json_object_set(e->wanted, "protect", json_object_get(e->current, "protect"));
	if (e->current) station_settle_needs_group(e->wanted);
	station_show_drift(e);
}

/* ---- dependencies ---- */

static json_t *station_origin_at(const struct apply_entry *e, size_t i)
{
	json_t *fields = apply_entry_outcome(e), *mirror = json_object_get(fields, "mirror");
	if (fields_have_remote_origin(fields)) return NULL;
	return mirror && i == 0 ? mirror : json_array_get(json_object_get(fields, "sources"), i);
}

/* Sets the rank to 1 above that of its new origins. Returns false if they form a cycle, or too long a chain. */
/* NOLINTNEXTLINE(misc-no-recursion): at most ORIGINS_DEPTH_MAX deep */
static bool station_rank(const struct apply_operation *op, struct apply_entry *e, unsigned depth)
{
	unsigned rank = 0;
	if (!e || e->action != APPLY_CREATE || e->rank) return true;
	if (depth > ORIGINS_DEPTH_MAX) return false;
	for (size_t i = 0; station_origin_at(e, i); i++) {
		struct apply_entry *origin = apply_find(op, APPLY_STATION, json_string_value(station_origin_at(e, i)));
		if (!station_rank(op, origin, depth + 1)) return false;
		if (origin && origin->rank > rank) rank = origin->rank;
	}
	e->rank = rank + 1;
	return true;
}

static void station_refer(struct apply_operation *op, struct apply_entry *e)
{
	json_t *fields = apply_entry_outcome(e);
	const char *key = json_get_field(fields, "mirror") ? "mirror" : "sources";
	(void)apply_need(op, e, "schema", APPLY_SCHEMA, slice_of_str(json_get_text(fields, "schema")));
	(void)apply_need(op, e, "tier", APPLY_TIER, slice_of_str(json_get_text(fields, "tier")));
	for (size_t i = 0; e->action == APPLY_CREATE && station_origin_at(e, i); i++)
		(void)apply_need(op, e, key, APPLY_STATION, slice_of_str(json_string_value(station_origin_at(e, i))));
	if (!station_rank(op, e, 0))
		(void)apply_refuse(
			op, e, key, "its origins form a cycle, or a chain of more than %d", ORIGINS_DEPTH_MAX);
}

struct claim {
	const char *name;
	struct apply_entry *station; /* NULL for a plain stream */
};

struct claims {
	ARRAY(struct slice) subjects;
	ARRAY(struct claim) owners;
	size_t wide_count; /* of those that begin with a wildcard, and so are compared with all others */
};

static void claims_add(struct claims *c, json_t *subjects, struct claim owner)
{
	for (size_t i = 0; i < json_array_size(subjects); i++) {
		const struct slice subject = slice_of_str(json_string_value(json_array_get(subjects, i)));
		array_push(&c->subjects, subject);
		array_push(&c->owners, owner);
		c->wide_count += slice_has_prefix(subject, SLICE("*")) || slice_eq(subject, SLICE(">"));
	}
}

/* A station that is pruned still has its subjects when the others are changed. */
void apply_stations_check_subjects(struct apply_operation *op)
{
	struct claims c = { 0 };
	size_t pair[2], old_count = 0;
	const char *name;
	json_t *subjects;
	json_object_foreach(op->streams, name, subjects) claims_add(&c, subjects, (struct claim) { name, NULL });
	for (int is_changed = 0; is_changed <= 1; is_changed++) {
		old_count = c.subjects.count;
		for (size_t i = 0; i < op->entries.count; i++) {
			struct apply_entry *e = op->entries.items[i];
			if (e->kind == APPLY_STATION && !e->has_problems &&
				apply_entry_changes(e, "subjects") == is_changed)
				claims_add(&c, json_get_field(apply_entry_outcome(e), "subjects"),
					(struct claim) { e->name, e });
		}
	}
	bool is_cheap = (c.wide_count + 1) * c.subjects.count <= OVERLAP_PAIRS_MAX; /* the server checks in any case */
	if (c.subjects.count > old_count && is_cheap && subjects_overlap(c.subjects.items, c.subjects.count, pair) &&
		pair[1] >= old_count)
		(void)apply_refuse(op, c.owners.items[pair[1]].station, "subjects",
			"its subject %.*s overlaps with %.*s of %s %s", SLICE_FMT(c.subjects.items[pair[1]]),
			SLICE_FMT(c.subjects.items[pair[0]]), c.owners.items[pair[0]].station ? "station" : "stream",
			c.owners.items[pair[0]].name);
	array_deinit(&c.subjects);
	array_deinit(&c.owners);
}

/* ---- changes ---- */

static void settings_give(struct settings *s, const struct apply_entry *e, const struct apply_field *f)
{
	json_t *value = apply_field_value(f, e->wanted);
	if (!value && (f->type == APPLY_TEXTS || f->type == APPLY_DURATIONS)) value = json_array();
	if (!value && f->type == APPLY_TEXT) value = json_string("");
	if (value) json_field_set(s->given, f->key, value);
}

static bool station_changes_retention(const struct apply_entry *e)
{
	bool changes = apply_entry_changes(e, "retention");
	for (size_t i = 0; i < COUNT_OF(limits); i++) changes |= apply_entry_changes(e, limits[i].key);
	return changes;
}

static bool station_lowers_dead_letter_limit(const struct apply_entry *e)
{
	bool lowers = apply_entry_changes(e, "dls_full") && json_field_is(e->current, "dls_full", "hold");
	for (const struct apply_field *f = station_fields; f->key; f++) {
		if (strncmp(f->key, "dls_max_", 8) != 0 || !apply_entry_changes(e, f->key)) continue;
		lowers |= fields_number(e->wanted, f->key) - 1 <
			  fields_number(e->current, f->key) - 1; /* 0 is no limit */
	}
	return lowers;
}

/* Returns the body of STATION.UPDATE; NULL if only the partitions change, or after a problem. */
static json_t *station_update(struct apply_operation *op, struct apply_entry *e)
{
	struct settings s = { .given = json_object() };
	bool changes_retention = station_changes_retention(e);
	for (const struct apply_field *f = station_fields; f->key; f++) {
		if (strcmp(f->key, "queue") == 0) continue; /* it stands for other settings */
		bool is_retention = strcmp(f->key, "retention") == 0 || strcmp(f->key, "needs_group") == 0 ||
				    setting_find(f->key)->change == SETTING_LIMIT;
		bool is_schema = strncmp(f->key, "schema", 6) == 0 && apply_entry_changes(e, "schema");
		if (apply_entry_changes(e, f->key) || (is_retention && changes_retention) || is_schema)
			settings_give(&s, e, f);
	}
	if (apply_entry_changes(e, APPLY_OWNER_KEY)) json_field_set(s.given, "take_over", json_true());
	json_t *body = station_settings_are_given(&s) ? json_pack("{s:s}", "station", e->name) : NULL;
	json_t *infos =
		json_pack("[{s:{}}]", "config"); /* a limit comes with its retention, so only ack and key count */
	if (json_field_is(e->current, "retention", "ack"))
		json_field_set(
			json_get_field(json_array_get(infos, 0), "config"), "retention", json_string("interest"));
	if (json_field_is(e->current, "retention", "key"))
		config_set_metadata(json_get_field(json_array_get(infos, 0), "config"), RETENTION_KEY, "key");
	if (body &&
		(!station_settings_check_change(&s) || !station_settings_to_update(&s, infos, "the station", body))) {
		(void)apply_refuse_field(op, e, s.field, buf_str(&s.problem));
		json_decref(body);
		body = NULL;
	}
	json_decref(infos);
	settings_deinit(&s);
	return body;
}

/* The problem names the line of a changed setting, if the file has one. */
static void dead_letter_loss_refuse(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	const char *key = NULL;
	for (const struct apply_field *f = station_fields; f->key; f++) {
		const bool is_of_letters = strncmp(f->key, "dls_", 4) == 0 || strcmp(f->key, "dead_letters") == 0;
		if (is_of_letters && apply_entry_changes(e, f->key) && json_object_get(e->lines, f->key)) key = f->key;
	}
	(void)apply_refuse(op, e, key,
		"these settings would remove %s: keep the present ones, or change them with `thebes station set %s` "
		"first%s%s",
		station_loss_words(answer), e->name, *json_get_text(answer, "loss.text") ? ". That " : "",
		json_get_text(answer, "loss.text"));
}

static void update_tried(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	const char *key = "retention";
	for (size_t i = 0; i < COUNT_OF(limits); i++)
		if (apply_entry_changes(e, limits[i].key) && json_object_get(e->lines, limits[i].key))
			key = limits[i].key;
	bool gets_group = reply_is_error(answer, JS_STATION_NO_GROUP) && e->group_count > 0;
	const char *loss = reply_is_error(answer, JS_STATION_LOSS) ? json_get_text(answer, "loss.text") : "";
	apply_loss_take(op, e, answer);
	if (reply_is_error(answer, JS_STATION_LOSS) && json_get_flag(answer, "would_remove.dead_letters"))
		dead_letter_loss_refuse(op, e, answer);
	else if (reply_is_error(answer, JS_STATION_LOSS) || (gets_group && e->found.message_count))
		(void)apply_refuse(op, e, key,
			"this retention would remove stored messages: keep the present one, or change it with `thebes "
			"station set %s` first%s%s",
			e->name, *loss ? ". It " : "", loss);
	else if (gets_group)
		e->waits = true;
	else
		(void)apply_check(op, e, answer);
}

static long long fields_partitions(json_t *fields) { return (long long)fields_number(fields, "partitions"); }

static void station_verify(struct apply_operation *op, struct apply_entry *e)
{
	long long before = fields_partitions(e->current), after = fields_partitions(e->wanted);
	if (e->action == APPLY_REMOVE) {
		apply_note(e, "with its groups and %lld stored messages", e->found.message_count);
		apply_loss_preview(op, e, json_pack("{s:s}", "station", e->name), "THEBES.STATION.DELETE");
		return;
	}
	if (op->node_count && apply_entry_changes(e, "replicas") &&
		json_get_number(e->wanted, "replicas") > op->node_count)
		(void)apply_refuse(op, e, "replicas", "%lld replicas need as many nodes, and there %s %u",
			json_get_number(e->wanted, "replicas"), op->node_count == 1 ? "is" : "are", op->node_count);
	if (e->action == APPLY_CREATE) return;
	if (e->found.has_more_limits && station_changes_retention(e))
		(void)apply_refuse(op, e, NULL,
			"a new retention would erase the further limits of the station: name them in the file (0 is "
			"none), or change it with `thebes station set %s` first",
			e->name);
	if (station_lowers_dead_letter_limit(e)) apply_note(e, "dead letters beyond the lower limit are removed");
	if (after < before)
		(void)apply_refuse(
			op, e, "partitions", "partitions cannot be lowered from %lld to %lld", before, after);
	else if (after > before && after == e->found.expected_count)
		apply_note(
			e, "the missing partitions are created empty; to get their messages back, restore them first");
	else if (after > before && json_field_is(e->current, "retention", "key"))
		(void)apply_refuse(op, e, "partitions", "partitions cannot be added with retention key");
	else if (after > before)
		apply_note(e, "keys then map to other partitions: restart its producers and consumers");
	json_t *body = station_update(op, e);
	if (!body) return;
	json_field_set(body, "dry_run", json_true());
	apply_send(op, e, body, update_tried, "THEBES.STATION.UPDATE");
}

static void station_write(struct apply_operation *op, struct apply_entry *e)
{
	if (e->action == APPLY_CREATE) {
		apply_send(op, e, station_creation(op, e), NULL, "THEBES.STATION.CREATE");
		return;
	}
	json_t *body = station_update(op, e);
	if (body) apply_send(op, e, apply_loss_confirm(e, body), NULL, "THEBES.STATION.UPDATE");
	if (apply_entry_changes(e, "partitions"))
		apply_send(op, e,
			json_pack("{s:s,s:I}", "station", e->name, "partitions", fields_partitions(e->wanted)), NULL,
			"THEBES.STATION.GROW");
}

static void station_remove(struct apply_operation *op, struct apply_entry *e)
{
	apply_send(op, e, apply_loss_confirm(e, json_pack("{s:s}", "station", e->name)), NULL, "THEBES.STATION.DELETE");
}

const struct apply_kind apply_stations = { .word = "station",
	.section = "stations",
	.fields = station_fields,
	.ignores_case = true,
	.name_problem = apply_station_name_problem,
	.list_subject = "THEBES.STATION.LIST",
	.list_key = "partitions",
	.take = station_take,
	.read = station_read,
	.settle = station_settle,
	.verify = station_verify,
	.refer = station_refer,
	.write = station_write,
	.remove = station_remove };
