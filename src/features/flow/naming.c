/* SPDX-License-Identifier: Apache-2.0 */
/* The field `naming`, from which the names of a flow's slots and sessions are made. The server sets it, and only backups
 * get it.
 *
 *   {"seed":RANDOM, "old_seed":FIRST_REVISION, "old_sources":["db:orders"]}
 *
 * Before format level 6 the seed was the flow's first revision, which recurs in other installations. The sources from that
 * time keep it, as do all those of a flow without the field.
 *
 * An aggregate or a reader of a connector that was added at format level 7 or later also has "distinct_keys":true, for the
 * forms of keys.c and of struct driver. An earlier one keeps its keys, because its targets would take known results for new
 * ones.
 *
 * recopy.c keeps its requests here too, table_mode.c the mode, and restored_streams.c its index. */
#include "flow_internal.h"

#include "restored_streams.h"
#include "thebes/js_reply.h"

static json_t *outside_sources_new(const json_t *fields)
{
	const json_t *from = json_object_get(fields, "from");
	json_t *sources = json_array();
	for (size_t i = 0; i < json_array_size(from); i++) {
		const struct flow_place p = flow_place_of(json_slice(json_array_get(from, i)));
		const struct slice identity = flow_place_identity(&p);
		if (p.connector.n)
			(void)json_array_append_new(sources, json_stringn((const char *)identity.p, identity.n));
	}
	return sources;
}

/* Returns NULL if the flow has had no source outside. */
static json_t *naming_of_stored_new(const struct object *o)
{
	json_t *fields = flow_object_fields(o), *naming = json_incref(json_object_get(fields, FLOW_NAMING_KEY));
	if (!naming && flow_has_outside_source(fields))
		naming = json_pack("{s:I,s:o}", "old_seed", (json_int_t)o->first_revision, "old_sources",
			outside_sources_new(fields));
	json_decref(fields);
	return naming;
}

void flow_naming_mark_new(json_t *fields)
{
	ASSERT(!json_object_get(fields, FLOW_NAMING_KEY));
	if (flow_aggregates(fields) || flow_has_outside_source(fields))
		json_field_set(fields, FLOW_NAMING_KEY, json_pack("{s:b}", FLOW_DISTINCT_KEYS_KEY, true));
}

void flow_naming_complete(json_t *fields, const struct object *old, struct io *io)
{
	if (json_is_boolean(json_object_get(fields, FLOW_AS_LOG_KEY)))
		flow_table_mode_store(fields, old, flow_table_mode_of(fields), io);
	json_t *naming = json_object_get(fields, FLOW_NAMING_KEY);
	if (!naming) {
		naming = old ? naming_of_stored_new(old) : NULL;
		const bool has_sink = flow_place_of(json_get_slice(fields, "to")).connector.n > 0;
		if (!naming && !flow_has_outside_source(fields) && (old || !has_sink)) return;
		if (!naming) naming = json_object();
		json_field_set(fields, FLOW_NAMING_KEY, naming);
	}
	if (!json_is_object(naming)) return; /* flow_check refuses it */
	/* A higher index is one of another catalogue, and would accept future restores. */
	if (json_get_count(naming, RESTORES_ACCEPTED_KEY) > (old ? old->revision : 0))
		json_field_set(naming, RESTORES_ACCEPTED_KEY, json_integer(old ? (json_int_t)old->revision : 0));
	if (json_object_get(naming, "old_seed") && !json_object_get(naming, "old_sources"))
		json_field_set(naming, "old_sources", outside_sources_new(fields));
	if (!json_object_get(naming, "seed")) /* JavaScript and jq keep 53 bits */
		json_field_set(naming, "seed", json_integer((json_int_t)(io_random_u64(io) >> 11)));
}

/* Without the field, the sink has had the old seed too. */
json_t *flow_naming_ensure(json_t *fields, const struct object *old, struct io *io)
{
	if (json_object_get(fields, FLOW_NAMING_KEY)) return json_object_get(fields, FLOW_NAMING_KEY);
	json_t *naming = old ? naming_of_stored_new(old) : nullptr;
	const struct flow_place to = flow_place_of(json_get_slice(fields, "to"));

	if (old && to.connector.n) {
		const struct slice sink = flow_place_identity(&to);
		if (!naming)
			naming = json_pack("{s:I,s:[]}", "old_seed", (json_int_t)old->first_revision, "old_sources");
		(void)json_array_append_new(
			json_object_get(naming, "old_sources"), json_stringn((const char *)sink.p, sink.n));
	}
	json_field_set(fields, FLOW_NAMING_KEY, naming ? naming : json_object());
	flow_naming_complete(fields, old, io);
	return json_object_get(fields, FLOW_NAMING_KEY);
}

void flow_naming_pin(json_t *fields, const struct object *o)
{
	json_t *naming = json_object_get(fields, FLOW_NAMING_KEY) ? NULL : naming_of_stored_new(o);
	if (!naming) return;
	const uint64_t seed = hash_bytes(o->json.p, o->json.n, (uint64_t)o->changed_ns) >> 11;
	json_field_set(naming, "seed", json_integer((json_int_t)seed));
	json_field_set(fields, FLOW_NAMING_KEY, naming);
}

uint64_t flow_naming_seed(const struct object *o, struct slice connector, struct slice resource)
{
	json_t *fields = flow_object_fields(o), *naming = json_object_get(fields, FLOW_NAMING_KEY);
	const json_t *old_sources = json_object_get(naming, "old_sources");
	bool is_old = false;
	for (size_t i = 0; i < json_array_size(old_sources) && !is_old; i++) {
		const struct flow_place p = flow_place_of(json_slice(json_array_get(old_sources, i)));
		is_old = slice_eq(p.connector, connector) && slice_eq(p.resource, resource);
	}
	uint64_t seed = naming ? (uint64_t)json_get_number(naming, is_old ? "old_seed" : "seed") : o->first_revision;
	json_decref(fields);
	return seed;
}

bool flow_has_distinct_keys(const struct object *o)
{
	json_t *fields = flow_object_fields(o);
	const bool has_mark =
		json_is_true(json_object_get(json_object_get(fields, FLOW_NAMING_KEY), FLOW_DISTINCT_KEYS_KEY));
	json_decref(fields);
	return has_mark;
}
