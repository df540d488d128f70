/* SPDX-License-Identifier: Apache-2.0 */
/* A protobuf or Avro message does not name its version, and the active one may read other values from its bytes. So the
 * metadata of a stream lists the versions that it has had, each with the time from which on it applied:
 *
 *   [{"since":0,"schema":"order","version":1,"digest":"…"},{"since":1772375400000000000,…}]
 *
 * Every node has the metadata. Backups, regions and moves carry it, and keep the times of messages. A version is found by
 * its digest, because its number may differ after a restore. A stream that has had only one version needs no list. */
#include "schema_internal.h"

#include "thebes/js_fields.h"
#include "thebes/json.h"
#include "thebes/schema_read.h"
#include "thebes/stream/sources.h"

/* ---- the list ---- */

static json_t *metadata_new(const struct stream_config *c)
{
	json_t *metadata = c->metadata ? json_loads(c->metadata, 0, NULL) : NULL;
	return metadata ? metadata : json_object();
}

bool stream_config_has_schema_history(const struct stream_config *c)
{
	return c->metadata && strstr(c->metadata, "\"" SCHEMA_HISTORY_KEY "\"");
}

static json_t *periods_load(const struct stream_config *c)
{
	json_t *metadata = stream_config_has_schema_history(c) ? metadata_new(c) : NULL;
	const char *text = json_string_value(json_object_get(metadata, SCHEMA_HISTORY_KEY));
	json_t *periods = text ? json_loads(text, 0, NULL) : NULL;
	json_decref(metadata);
	if (json_is_array(periods) && json_array_size(periods) <= SCHEMA_PERIODS_MAX) return periods;
	json_decref(periods);
	return json_array();
}

static int64_t period_since_ns(const json_t *period) { return json_integer_value(json_object_get(period, "since")); }

static bool period_has_version(const json_t *period, const struct catalogue_schema_version *version)
{
	return (uint64_t)json_integer_value(json_object_get(period, "digest")) == version->digest;
}

/* Does nothing if the last period has this version. A time before that of the last period is raised to it. */
static void periods_append(json_t *periods, int64_t since_ns, const struct catalogue_schema *schema,
	const struct catalogue_schema_version *version)
{
	const json_t *last = json_array_get(periods, json_array_size(periods) - 1);
	if (last && period_has_version(last, version) && slice_eq(json_get_slice(last, "schema"), schema->name)) return;
	if (!last || since_ns < period_since_ns(last)) since_ns = period_since_ns(last);

	(void)json_array_append_new(periods,
		json_pack("{s:I,s:o,s:I,s:I}", "since", (json_int_t)since_ns, "schema", json_text_new(schema->name),
			"version", (json_int_t)version->number, "digest", (json_int_t)version->digest));
	if (json_array_size(periods) > SCHEMA_PERIODS_MAX) (void)json_array_remove(periods, 0);
}

/* Without a list, only this is known: no message is of a version that was added after it. */
static void periods_estimate(json_t *periods, const struct station_schema *attached)
{
	const struct catalogue_schema *schema = attached->schema;
	periods_append(periods, 0, schema, attached->version);
	for (uint32_t i = 0; i < schema->version_count && schema->versions[i] != attached->version; i++)
		if (attached->version->number - schema->versions[i]->number < SCHEMA_PERIODS_MAX / 2)
			periods_append(periods, schema->versions[i]->created_ns, schema, schema->versions[i]);
}

/* Returns the periods of a stream with this configuration, up to its attachment. `s` is NULL for a new stream. */
static json_t *periods_new(
	const struct stations *t, struct slice account, const struct stream_config *c, const struct station *s)
{
	json_t *periods = periods_load(c);
	struct station_schema attached;
	if (!attachment_find(t, account, &c->stages.schema, &attached) || !schema_type_decodes(attached.schema->type))
		return periods;

	const int64_t added_ns = attached.version->created_ns;
	const bool may_have_older = s && (c->is_mirror || stream_created_ns(s->stream) < added_ns);
	if (json_array_size(periods) == 0 && may_have_older) periods_estimate(periods, &attached);
	periods_append(periods, added_ns, attached.schema, attached.version);
	return periods;
}

/* ---- changes of the attachment ---- */

/* A mirror keeps the times of its messages, so it begins with the periods of its origin. */
static json_t *periods_before_change_new(
	const struct stations *t, struct slice account, const struct stream_config *next, const struct station *s)
{
	const struct stream_config *c = s ? stream_catalogue_config(s->stream) : next;
	const bool is_first = !stream_config_has_schema_history(c) && (!s || !c->stages.schema.name[0]);
	const struct station *origin = is_first && next->is_mirror && !next->sources->is_external
					       ? stations_find(t, account, slice_of_str(next->sources->name))
					       : NULL;
	return origin ? periods_new(t, account, stream_catalogue_config(origin->stream), origin)
		      : periods_new(t, account, c, s);
}

static void config_set_periods(struct stream_config *c, const json_t *periods /* NULL: none */)
{
	json_t *metadata = metadata_new(c);
	struct buf text = { 0 };
	if (periods && json_dump_append(&text, periods, JSON_COMPACT | JSON_SORT_KEYS))
		(void)json_object_set_new(metadata, SCHEMA_HISTORY_KEY, json_text_new(buf_slice(&text)));
	else
		(void)json_object_del(metadata, SCHEMA_HISTORY_KEY);

	mem_free(c->metadata);
	c->metadata = js_metadata_text(metadata);
	json_decref(metadata);
	buf_deinit(&text);
}

bool stations_attach_schema(const struct stations *t, struct slice account, struct stream_config *c,
	const struct stream_schema *wanted, int64_t now_ns, struct js_error *e)
{
	const struct station *s = stations_find(t, account, slice_of_str(c->name));
	const struct stream_config *before = s ? stream_catalogue_config(s->stream) : NULL;
	const bool stays = before && stream_schema_equal(&before->stages.schema, wanted);
	json_t *periods = stays ? periods_load(before) : periods_before_change_new(t, account, c, s);

	struct station_schema next;
	const bool decodes = attachment_find(t, account, wanted, &next) && schema_type_decodes(next.schema->type);
	if (decodes && !stays) periods_append(periods, now_ns, next.schema, next.version);

	const bool is_implied = json_array_size(periods) <= (decodes ? 1 : 0);
	config_set_periods(c, is_implied ? NULL : periods);
	json_decref(periods);
	return stream_config_set_schema(c, wanted, e);
}

void station_config_export(struct stream_config *out, const struct station *s, const struct stream_config *c)
{
	stream_config_copy(out, c);
	if (!c->stages.schema.name[0] || stream_config_has_schema_history(c)) return;

	json_t *periods = periods_new(s->stations, s->account->name, c, s);
	if (json_array_size(periods) > 1) config_set_periods(out, periods);
	json_decref(periods);
}

/* ---- the texts for a worker ---- */

/* A version, and then the earlier ones whose messages it accepts too. */
struct version_chain {
	enum schema_type type;
	int64_t since_ns;
	bool is_lost;
	size_t count; /* 0: it is lost, or the attached version */
	const struct catalogue_schema_version *versions[1 + SCHEMA_EARLIER_MAX]; /* shared (ref) */
};

struct schema_versions {
	uint64_t id;
	struct version_chain attached;
	struct version_chain *periods; /* owned */
	size_t period_count;
};

static void chain_fill(struct version_chain *chain, const struct catalogue_schema *schema,
	const struct catalogue_schema_version *version)
{
	const size_t count_max = schema_type_accepts_earlier(schema->type) ? COUNT_OF(chain->versions) : 1;
	chain->type = schema->type;
	for (uint32_t i = schema->version_count; i-- > 0 && chain->count < count_max;) {
		if (schema->versions[i]->number > version->number) continue;
		catalogue_schema_version_ref(schema->versions[i]);
		chain->versions[chain->count++] = schema->versions[i];
	}
	ASSERT(chain->count > 0 && chain->versions[0] == version);
}

static void chain_release(struct version_chain *chain)
{
	for (size_t i = 0; i < chain->count; i++) catalogue_schema_version_unref(chain->versions[i]);
}

static struct schema *chain_compile(const struct version_chain *chain, struct schema_error *error)
{
	const struct catalogue_schema_version *first = chain->versions[0];
	struct schema *schema = schema_compile(chain->type, first->text, first->message, error);
	for (size_t i = 1; schema && i < chain->count; i++)
		if (!schema_accept_earlier(schema, chain->versions[i]->text)) break;
	return schema;
}

struct schema_versions *schema_versions_new(
	const struct catalogue_schema *schema, const struct catalogue_schema_version *version)
{
	struct schema_versions *v = NEW(struct schema_versions);
	v->id = version->id;
	chain_fill(&v->attached, schema, version);
	return v;
}

static const struct catalogue_schema_version *period_find_version(
	const json_t *period, const struct catalogue_schema *schema /* may be NULL */)
{
	for (uint32_t i = schema ? schema->version_count : 0; i-- > 0;)
		if (period_has_version(period, schema->versions[i])) return schema->versions[i];
	return NULL;
}

/* `period` is NULL for the time before a list that has dropped its oldest periods. Without their version, only Avro is
 * unreadable. The attached schema takes the place of one that was removed. */
static void versions_add_period(struct schema_versions *v, const struct station *s, const json_t *period,
	const struct catalogue_schema *attached)
{
	const struct catalogue_schema *schema = period ? catalogue_schema_find(s->stations->schemas->catalogue,
								 s->account->name, json_get_slice(period, "schema"))
						       : attached;
	const struct catalogue_schema_version *version = period ? period_find_version(period, schema) : NULL;
	struct version_chain *chain = &v->periods[v->period_count++];
	chain->since_ns = period_since_ns(period);
	chain->is_lost = schema && !version && schema_type_accepts_earlier(schema->type);
	if (version && version != v->attached.versions[0] && schema_type_decodes(schema->type))
		chain_fill(chain, schema, version);

	const uint64_t identity[] = { (uint64_t)chain->since_ns, chain->is_lost, version ? version->id : 0 };
	v->id = hash_bytes(identity, sizeof identity, v->id) | (uint64_t)1 << 63; /* unlike the id of a version */
}

struct schema_versions *station_versions_with_config_new(const struct station *s, const struct stream_config *c)
{
	struct station_schema attached;
	if (!attachment_find(s->stations, s->account->name, &c->stages.schema, &attached)) return NULL;
	struct schema_versions *v = schema_versions_new(attached.schema, attached.version);
	json_t *periods = periods_new(s->stations, s->account->name, c, s);
	const size_t count = json_array_size(periods);

	if (count > 1 && schema_type_decodes(attached.schema->type)) {
		v->periods = mem_zalloc((count + 1) * sizeof *v->periods);
		if (period_since_ns(json_array_get(periods, 0)) > 0) versions_add_period(v, s, NULL, attached.schema);
		for (size_t i = 0; i < count; i++)
			versions_add_period(v, s, json_array_get(periods, i), attached.schema);
	}
	json_decref(periods);
	return v;
}

struct schema_versions *station_versions_new(const struct station *s)
{
	return station_versions_with_config_new(s, stream_catalogue_config(s->stream));
}

void schema_versions_free(struct schema_versions *v)
{
	if (!v) return;
	chain_release(&v->attached);
	for (size_t i = 0; i < v->period_count; i++) chain_release(&v->periods[i]);
	mem_free(v->periods);
	mem_free(v);
}

uint64_t schema_versions_id(const struct schema_versions *v) { return v->id; }

const struct catalogue_schema_version *schema_versions_attached(const struct schema_versions *v)
{
	return v->attached.versions[0];
}

bool schema_versions_are_several(const struct schema_versions *v) { return v->attached.count + v->period_count > 1; }

struct schema *schema_versions_compile(const struct schema_versions *v, struct schema_error *error)
{
	struct schema *schema = chain_compile(&v->attached, error);
	for (size_t i = 0; schema && i < v->period_count; i++) {
		const struct version_chain *chain = &v->periods[i];
		struct schema *version = chain->count ? chain_compile(chain, &(struct schema_error) { 0 }) : NULL;
		if (chain->is_lost || (chain->count && !version))
			schema_add_lost_period(schema, chain->since_ns);
		else
			schema_add_period(schema, chain->since_ns, version);
	}
	return schema;
}
