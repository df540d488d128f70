/* SPDX-License-Identifier: Apache-2.0 */
/* What the sources of flows keep in other systems, such as a replication slot. Two sources with one claim would each get a
 * part of the messages. */
#include "release.h"

struct flow_source_facts source_facts_of(
	const struct flows *flows, struct slice account, struct slice flow, const struct flow_place *p)
{
	const struct flow_port port = { .context = flows->connector_context,
		.account = account,
		.flow = flow,
		.name = p->connector,
		.resource = p->resource };
	struct flow_source_facts facts = { 0 };
	if (p->connector.n && flows->source && flows->source->describe) flows->source->describe(&port, &facts);
	return facts;
}

void source_facts_deinit(struct flow_source_facts *facts)
{
	buf_deinit(&facts->claim);
	buf_deinit(&facts->server);
	buf_deinit(&facts->advice);
}

static bool source_facts_clash(const struct flow_source_facts *a, const struct flow_source_facts *b)
{
	return a->claim.n && slice_eq(buf_slice(&a->claim), buf_slice(&b->claim)) &&
	       slice_eq(buf_slice(&a->server), buf_slice(&b->server));
}

/* Returns the number of the flow's sources that have the claim. */
static size_t claim_count_in(const struct flows *flows, struct slice account, struct slice flow, const json_t *fields,
	const struct flow_source_facts *wanted)
{
	const json_t *from = json_object_get(fields, "from");
	size_t count = 0;
	for (size_t i = 0; i < json_array_size(from); i++) {
		const struct flow_place p = flow_place_of(json_slice(json_array_get(from, i)));
		struct flow_source_facts facts = source_facts_of(flows, account, flow, &p);
		count += source_facts_clash(&facts, wanted);
		source_facts_deinit(&facts);
	}
	return count;
}

/* Looks only at the flows that were added before `revision`. */
static bool claim_is_of_other(const struct flows *flows, struct slice account, struct slice flow, uint64_t revision,
	const struct flow_source_facts *wanted)
{
	size_t count;
	const struct object **objects = objects_list(flows->catalogue, SLICE(FLOW_KIND), account, &count);
	bool is_found = false;
	for (size_t i = 0; i < count && !is_found; i++) {
		if (objects[i]->first_revision >= revision || slice_eq(objects[i]->name, flow)) continue;
		json_t *fields = flow_object_fields(objects[i]);
		is_found = claim_count_in(flows, account, objects[i]->name, fields, wanted) > 0;
		json_decref(fields);
	}
	mem_free(objects);
	return is_found;
}

/* The other flow is not named, because the user may lack the right to see it. */
bool source_claim_check(const struct flows *flows, struct slice account, struct slice flow, const json_t *fields,
	const struct flow_place *p, bool is_saved, struct js_error *e)
{
	const struct object *o = is_saved ? object_find(flows->catalogue, SLICE(FLOW_KIND), account, flow) : NULL;
	struct flow_source_facts facts = source_facts_of(flows, account, flow, p);
	bool is_shared = facts.is_named &&
			 (claim_count_in(flows, account, flow, fields, &facts) > 1 ||
				 claim_is_of_other(flows, account, flow, o ? o->first_revision : UINT64_MAX, &facts));
	if (is_shared)
		(void)js_error_set(e, JS_FLOW_INVALID,
			"another source uses %.200s, and each would get only a part of the messages: choose another "
			"name for it",
			buf_str(&facts.claim));
	source_facts_deinit(&facts);
	return !is_shared;
}

bool source_claim_is_releasable(const struct flows *flows, const struct object *o, const struct flow_place *p)
{
	struct flow_source_facts facts = source_facts_of(flows, o->account, o->name, p);
	const bool is_own = facts.can_release && !claim_is_of_other(flows, o->account, o->name, UINT64_MAX, &facts);
	source_facts_deinit(&facts);
	return is_own;
}

json_t *flow_claims_new(const struct flows *flows, const struct object *o, const json_t *successor)
{
	json_t *fields = flow_object_fields(o), *claims = json_array();
	const json_t *from = json_object_get(fields, "from");
	for (size_t i = 0; i < json_array_size(from); i++) {
		const struct flow_place p = flow_place_of(json_slice(json_array_get(from, i)));
		struct flow_source_facts facts = source_facts_of(flows, o->account, o->name, &p);
		if (facts.claim.n && claim_count_in(flows, o->account, o->name, successor, &facts) == 0)
			(void)json_array_append_new(
				claims, json_pack("{s:O,s:s,s:s,s:o*,s:o*}", "source", json_array_get(from, i), "claim",
						buf_str(&facts.claim), "advice", buf_str(&facts.advice),
						CLAIM_IS_OWN_KEY, facts.can_release ? json_true() : NULL, "has_tables",
						facts.has_tables ? json_true() : NULL));
		source_facts_deinit(&facts);
	}
	json_decref(fields);
	if (json_array_size(claims)) return claims;
	json_decref(claims);
	return NULL;
}
