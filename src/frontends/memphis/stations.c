/* SPDX-License-Identifier: Apache-2.0 */
/* Creates and removes stations.
 *
 * Partition 1 is created first and removed last, and its metadata has the number of partitions. So the first of two
 * concurrent creations decides the settings, any later request completes an interrupted creation, and no producer ever
 * maps its keys to a part of the partitions. */
#include "memphis_internal.h"

#include "thebes/partition_count.h"
#include "thebes/station_schema.h"
#include "thebes/station_settings.h"
#include "thebes/stream/replicas.h"

const struct station *sdk_partition_station(const struct tenant *t, struct slice station, unsigned partition)
{
	struct buf name = { 0 };
	buf_printf(&name, "%.*s$%u", SLICE_FMT(station), partition);
	const struct station *s = stations_find(t->memphis->parts.stations, t->account->name, buf_slice(&name));
	buf_deinit(&name);
	return s;
}

const struct stream_config *sdk_partition(const struct tenant *t, struct slice station, unsigned partition)
{
	const struct station *s = sdk_partition_station(t, station, partition);
	return s ? station_listed_config(s) : NULL;
}

static const struct stream_config *partition_of(const struct sdk_request *r, unsigned partition)
{
	return sdk_partition(r->tenant, buf_slice(&r->station), partition);
}

static unsigned partitions_existing(const struct sdk_request *r)
{
	unsigned count = 0;
	while (count < STATION_PARTITIONS_MAX && partition_of(r, count + 1)) count++;
	return count;
}

/* The mode of an attached schema decides, because operators change it. */
bool sdk_station_keeps_violations(const struct tenant *t, struct slice station)
{
	const struct stream_config *first = sdk_partition(t, station, 1);
	struct station_schema attached;
	if (sdk_schema_attached(t, station, &attached)) return attached.mode != STREAM_SCHEMA_ENFORCE;
	json_t *metadata = first && first->metadata ? json_loads(first->metadata, 0, NULL) : NULL;
	bool is_off = slice_eq_str(SLICE("off"), json_string_value(json_object_get(metadata, SDK_VIOLATIONS_KEY)));
	json_decref(metadata);
	return !is_off;
}

bool sdk_keeps_violations(const struct sdk_request *r)
{
	return sdk_station_keeps_violations(r->tenant, buf_slice(&r->station));
}

bool sdk_station_find(struct sdk_request *r)
{
	const struct stream_config *first = partition_of(r, 1);
	r->partitions = first ? (unsigned)u64_max(partition_count_stored(first), partitions_existing(r)) : 0;
	return first != NULL;
}

bool sdk_may_produce(struct sdk_request *r)
{
	for (unsigned p = 1; p <= u64_max(r->partitions, 1); p++)
		if (sdk_may(r, "%s$%u.final", buf_str(&r->station), p)) return true;
	return false;
}

json_t *sdk_partitions_update(const struct sdk_request *r)
{
	json_t *list = json_array();
	for (unsigned p = 1; p <= r->partitions; p++) (void)json_array_append_new(list, json_integer(p));
	return json_pack("{s:o}", "partitions_list", list);
}

/* Returns true if the sender may send the request, such as "STREAM.CREATE", for all partitions. */
static bool may_for_partitions(struct sdk_request *r, const char *request)
{
	for (unsigned p = 1; p <= u64_max(r->partitions, 1); p++)
		if (!sdk_may(r, "$JS.API.%s.%s$%u", request, buf_str(&r->station), p)) return false;
	return true;
}

/* ---- removal ---- */

static void station_announce_removal(struct sdk_request *r)
{
	struct buf body = { 0 };
	sdk_json_append(&body,
		json_pack("{s:s,s:s,s:n}", "station_name", buf_str(&r->station), "type", "remove_station", "update"));
	(void)sdk_push(r->tenant, SLICE("$memphis_sdk_clients_updates"), SLICE_NULL, buf_slice(&body));
	buf_deinit(&body);
}

static void station_delete(struct sdk_request *r)
{
	sdk_operation(r, REQUEST_STATION_DELETE, json_object(), NULL);
	r->next = station_announce_removal;
}

void sdk_station_destroy(struct sdk_request *r)
{
	if (!sdk_station_name(r, "station_name")) return;
	bool exists = sdk_station_find(r);
	if (!may_for_partitions(r, "STREAM.DELETE"))
		sdk_deny(r, "remove");
	else if (!exists)
		sdk_station_missing(r);
	else
		station_delete(r);
}

/* ---- creation ---- */

static json_t *config_as_json(const struct stream_config *c)
{
	struct buf text = { 0 };
	stream_config_print(&text, c);
	json_t *config = json_loads(buf_str(&text), 0, NULL);
	buf_deinit(&text);
	return config;
}

static void partition_created(struct sdk_request *r, unsigned partition, json_t *answer)
{
	(void)partition;
	if (js_cause_of_json(json_object_get(answer, "error")) == CAUSE_UNKNOWN_SCHEMA)
		sdk_fail(r, "Schema %s does not exist", sdk_text(r, r->body, "schema_name"));
	else if (sdk_answer_is(answer, JS_REPLICAS_STANDALONE) || sdk_answer_is(answer, JS_NO_PEERS))
		sdk_fail(
			r, "station can not be created, probably since replicas count is larger than the cluster size");
	else if (!sdk_answer_is(answer, JS_STREAM_NAME_EXISTS))
		(void)sdk_answer_check(r, answer);
}

/* Creates the missing partitions like the first. The JavaScript SDK counts partitions from 0 when it maps a key, so the
 * last partition also takes the subject of partition 0. */
static void station_grow(struct sdk_request *r)
{
	json_t *body = json_pack("{s:i,s:i,s:o,s:[o]}", "known_partitions", (int)partitions_existing(r), "partitions",
		(int)r->partitions, "config", config_as_json(partition_of(r, 1)), "subjects",
		json_sprintf("%s$0.final", buf_str(&r->station)));
	sdk_operation(r, REQUEST_STATION_GROW, body, partition_created);
}

static void station_await_all(struct sdk_request *r)
{
	r->undo = NULL;
	(void)json_object_del(r->notes, "is_new");
	if (partitions_existing(r) < r->partitions)
		sdk_wait(r, station_await_all);
	else
		r->next = r->on_station;
}

static void station_complete(struct sdk_request *r)
{
	if (!sdk_station_find(r)) {
		sdk_wait(r, station_complete);
		return;
	}
	const unsigned existing = partitions_existing(r);
	/* An SDK completes only what an SDK has begun to create. */
	if (existing < r->partitions && partition_of(r, 1)->stages.by_name.partitions > existing) {
		sdk_fail(r, "partition %u of the station is missing: `thebes doctor` names the repair", existing + 1);
		return;
	}
	if (existing < r->partitions) station_grow(r);
	r->next = station_await_all;
}

/* A station whose other partitions exceed a limit is useless. It is removed only if nobody has used it. */
static void first_partition_created(struct sdk_request *r, unsigned partition, json_t *answer)
{
	const json_t *state = json_object_get(answer, "state");
	partition_created(r, partition, answer);
	if (state && json_integer_value(json_object_get(state, "last_seq")) == 0 &&
		json_integer_value(json_object_get(state, "consumer_count")) == 0)
		json_field_set(r->notes, "is_new", json_true());
}

static void station_undo(struct sdk_request *r)
{
	if (json_object_get(r->notes, "is_new") && partitions_existing(r) < r->partitions) station_delete(r);
}

/* Replaces the retention and DLQ of Memphis by those of a new station of Thebes. */
static void config_take_defaults(json_t *config, const char *station)
{
	json_t *defaults = station_implicit_config(station);
	(void)json_object_set(config, "max_age", json_object_get(defaults, "max_age"));
	(void)json_object_update(json_object_get(config, "metadata"), json_object_get(defaults, "metadata"));
	json_decref(defaults);
}

/* Creates r->partitions partitions, and takes over `metadata`. An implicit station is one that no SDK has declared. */
static void station_create(struct sdk_request *r, struct station_options *o, json_t *metadata, bool is_implicit)
{
	struct buf name = { 0 };
	struct stream_config c;
	struct js_error why;
	station_name_external(&name, buf_slice(&r->station), NULL);
	o->name = buf_slice(&name);
	o->partition = 1;
	json_field_set(metadata, SDK_PARTITIONS_KEY, json_sprintf("%u", r->partitions));
	if (!may_for_partitions(r, "STREAM.CREATE")) {
		sdk_deny(r, "create");
	} else if (!station_config(&c, o, &why)) {
		sdk_fail(r, "%s", why.text);
	} else {
		json_t *config = config_as_json(&c);
		stream_config_deinit(&c);
		json_field_set(config, "metadata", json_incref(metadata));
		if (is_implicit) config_take_defaults(config, buf_str(&name));
		sdk_call(r, 1, config, first_partition_created, "STREAM.CREATE.%s$1", buf_str(&r->station));
		r->next = station_complete;
		r->undo = station_undo;
	}
	json_decref(metadata);
	buf_deinit(&name);
}

/* Memphis makes no dead letters of the messages that the retention removes. */
static json_t *metadata_new(bool keeps_poison, bool keeps_violations)
{
	return json_pack("{s:s,s:s,s:s}", "thebes.dead_letters", keeps_poison ? "on" : "off",
		"thebes.dead_letters.expired", "off", SDK_VIOLATIONS_KEY, keeps_violations ? "on" : "off");
}

void sdk_station_ensure(struct sdk_request *r, sdk_step *then)
{
	r->on_station = then;
	if (sdk_station_find(r)) {
		station_complete(r);
		return;
	}
	r->partitions = 1;
	json_t *metadata = metadata_new(true, true);
	json_field_set(metadata, AUTO_REPLICAS_KEY, json_string(AUTO_REPLICAS_ON));
	station_create(r, &(struct station_options) { 0 }, metadata, true);
}

/* ---- the settings of a request ---- */

static void retention_read(struct sdk_request *r, struct station_options *o)
{
	const char *type = sdk_text(r, r->body, "retention_type");
	o->retention_value = sdk_number(r, r->body, "retention_value", 0);
	if (strcmp(type, "messages") == 0)
		o->retention = STATION_MESSAGES;
	else if (strcmp(type, "bytes") == 0)
		o->retention = STATION_BYTES;
	else if (strcmp(type, "ack_based") == 0)
		o->retention = STATION_ACK_BASED;
	else if (*type && strcmp(type, "message_age_sec") != 0)
		sdk_fail(r, "retention type can be one of the following message_age_sec/messages/bytes/ack_based");
}

static void station_options_read(struct sdk_request *r, struct station_options *o)
{
	const char *storage = sdk_text(r, r->body, "storage_type");
	int64_t replicas = sdk_number(r, r->body, "replicas", 1);
	int64_t window_ms = sdk_number(r, r->body, "idempotency_window_in_ms", 0);
	retention_read(r, o);
	o->replicas = replicas <= 1 ? 1 : replicas <= 4 ? 3 : 5;
	o->idempotency_window_ms = window_ms;
	o->storage = strcmp(storage, "memory") == 0 ? STREAM_MEMORY : STREAM_FILE;
	if (*storage && o->storage == STREAM_FILE && strcmp(storage, "file") != 0)
		sdk_fail(r, "storage type can be one of the following file/memory");
	if (window_ms > 86400000)
		sdk_fail(r, "idempotency window can not exceed 24 hours");
	else if (o->retention == STATION_AGE && o->retention_value > 0 && window_ms > 0 &&
		 (window_ms - 1) / 1000 >= o->retention_value)
		sdk_fail(r, "idempotency window cannot be greater than the station retention");
	if (sdk_flag(r, r->body, "tiered_storage_enabled", false))
		sdk_fail(r, "tiered storage is not supported: create the station without it");
}

static void partitions_read(struct sdk_request *r)
{
	int64_t count = sdk_number(r, r->body, "partitions_number", 0);
	if (count == 0)
		sdk_fail(r, "you are using an old SDK, make sure to update your SDK");
	else if (count < 0 || count > STATION_PARTITIONS_MAX)
		sdk_fail(r, "cannot create station with %lld partitions (max:%d min:1)", (long long)count,
			STATION_PARTITIONS_MAX);
	else
		r->partitions = (unsigned)count;
}

static void schema_read(struct sdk_request *r, json_t *metadata, bool keeps_violations)
{
	if (!*sdk_text(r, r->body, "schema_name") || !sdk_schema_name(r, "schema_name")) return;
	json_field_set(metadata, "thebes.schema", json_incref(json_object_get(r->notes, "schema")));
	json_field_set(metadata, "thebes.schema_mode", json_string(sdk_schema_mode(keeps_violations)));
}

static void dls_station_read(struct sdk_request *r, json_t *metadata)
{
	struct buf target = { 0 };
	const char *name = sdk_text(r, r->body, "dls_station");
	if (*name && sdk_name(r, "Station", name, &target)) {
		if (slice_eq(buf_slice(&target), buf_slice(&r->station)))
			sdk_fail(r, "a station cannot be its own dls_station");
		json_field_set(metadata, "thebes.dead_letters.copy_to", json_sprintf("%s$1.final", buf_str(&target)));
	}
	buf_deinit(&target);
}

/* Reads the whole request, and returns the metadata of its station. */
static json_t *station_request_read(struct sdk_request *r, struct station_options *o)
{
	const json_t *flags = js_json_get(r->body, "dls_configuration");
	bool keeps_violations = sdk_flag(r, flags, "schemaverse", true);
	json_t *metadata = metadata_new(sdk_flag(r, flags, "poison", true), keeps_violations);
	(void)sdk_station_name(r, "name");
	partitions_read(r);
	station_options_read(r, o);
	schema_read(r, metadata, keeps_violations);
	dls_station_read(r, metadata);
	return metadata;
}

static void station_create_requested(struct sdk_request *r)
{
	struct station_options o = { 0 };
	json_t *metadata = station_request_read(r, &o);
	r->on_station = NULL;
	station_create(r, &o, metadata, false);
}

/* The station for copies of dead letters is created first, so that a repeated request never leaves it out. */
static void station_create_with_target(struct sdk_request *r)
{
	json_decref(station_request_read(r, &(struct station_options) { 0 }));
	if (!may_for_partitions(r, "STREAM.CREATE")) sdk_deny(r, "create");
	if (sdk_has_failed(r)) return;
	if (!*sdk_text(r, r->body, "dls_station"))
		station_create_requested(r);
	else if (sdk_station_name(r, "dls_station") && !sdk_may(r, "%s$1.final", buf_str(&r->station)))
		sdk_deny(r, "access");
	else
		sdk_station_ensure(r, station_create_requested);
}

/* Applications declare their station at every start, also those that may only use it. */
void sdk_station_create(struct sdk_request *r)
{
	if (!sdk_station_name(r, "name")) return;
	if (sdk_station_find(r)) {
		if (sdk_may_produce(r) || may_for_partitions(r, "STREAM.INFO") ||
			may_for_partitions(r, "STREAM.CREATE"))
			station_complete(r);
		else
			sdk_deny(r, "create");
		return;
	}
	station_create_with_target(r);
}
