/* SPDX-License-Identifier: Apache-2.0 */
/* A sharing record states whether a definition exists in both regions. Each side writes its own before the copy stores the
 * definition, so the side that is read-only later keeps it on standby.
 *
 *   NONE ──a copy fetches it──> SHARED        NONE ──found in a region that follows──> OWN: never copied
 *
 * A sharing record counts only with the side that wrote it, so `region forget` ends all of them. */
#include "region_internal.h"

#include "thebes/flow.h"
#include "thebes/station_inbox.h"
#include "thebes/stored_user.h"

const char *const copied_kinds[] = { "function_source", "function", "connector", FLOW_KIND, "alert", "tag", QUOTA_KIND,
	NULL };

struct sharing_record sharing_record_get(const struct catalogue *catalogue, uint64_t side, const struct object *o)
{
	struct buf name = { 0 };
	struct sharing_record record = { SHARING_NONE, 0, false };
	region_record_name_print(&name, o->kind, o->name);
	const struct object *stored = object_find(catalogue, SLICE(SHARING_RECORD_KIND), o->account, buf_slice(&name));
	buf_deinit(&name);
	if (!stored) return record;
	json_t *fields = region_json_load(stored->json);
	const struct object *now = object_find(catalogue, o->kind, o->account, o->name);
	const uint64_t own = json_get_count(fields, "own");
	if (json_get_count(fields, "side") == side && own == 0)
		record = (struct sharing_record) { SHARING_SHARED, json_get_count(fields, "version"),
			json_get_flag(fields, "lacks_secrets") };
	else if (json_get_count(fields, "side") == side && now && now->first_revision == own)
		record.sharing = SHARING_OWN;
	json_decref(fields);
	return record;
}

void sharing_record_put(struct catalogue *catalogue, uint64_t side, const struct object *o,
	struct sharing_record record, struct object_req *r)
{
	struct buf name = { 0 }, json = { 0 };
	ASSERT(record.sharing == SHARING_SHARED || (record.sharing == SHARING_OWN && o->first_revision));
	region_record_name_print(&name, o->kind, o->name);
	json_begin(&json);
	json_put_u64(&json, "side", side);
	json_put_text(&json, "kind", o->kind);
	json_put_text(&json, "name", o->name);
	json_put_u64(&json, "own", record.sharing == SHARING_OWN ? o->first_revision : 0);
	json_put_u64(&json, "version", record.version);
	json_put_bool(&json, "lacks_secrets", record.lacks_secrets);
	json_end_object(&json);
	const struct object_change change = { .kind = SLICE(SHARING_RECORD_KIND),
		.account = o->account,
		.name = buf_slice(&name),
		.json = buf_slice(&json),
		.expected_revision = OBJECT_ANY_REVISION };
	object_put(catalogue, &change, r);
	buf_deinit(&name);
	buf_deinit(&json);
}

/* A flow from one connector to another belongs to a copy of all stations. */
static bool flow_is_copied(const struct object *o, struct slice globs)
{
	struct buf names = { 0 };
	flow_stations_print(&names, o);
	bool is_copied = names.n > 0;
	struct slice rest = buf_slice(&names);
	for (ptrdiff_t end; (end = slice_find(rest, '\n')) >= 0; rest = slice_from(rest, (size_t)end + 1))
		is_copied &= globs_match_stream(globs, slice_first(rest, (size_t)end));
	for (struct slice glob; stored_user_next_glob(&globs, &glob);) is_copied |= slice_eq(glob, SLICE("*"));
	buf_deinit(&names);
	return is_copied;
}

/* A station that is not copied stays writable after a fence, so its alert must go on. */
static bool alert_is_copied(const struct object *o, struct slice globs)
{
	json_t *fields = region_json_load(o->json);
	const json_t *triggers = json_object_get(fields, "triggers");
	const struct slice station = json_get_slice(fields, "station");
	bool is_copied = station.n == 0 || globs_match_stream(globs, station);
	for (size_t i = 0; i < json_array_size(triggers); i++)
		is_copied &= !slice_eq(json_slice(json_array_get(triggers, i)), SLICE("region"));
	json_decref(fields);
	return is_copied;
}

bool definition_is_copied(const struct object *o, struct slice globs)
{
	if (slice_eq(o->kind, SLICE(FLOW_KIND))) return flow_is_copied(o, globs);
	if (slice_eq(o->kind, SLICE("alert"))) return alert_is_copied(o, globs);
	for (const char *const *kind = copied_kinds; *kind; kind++)
		if (slice_eq_str(o->kind, *kind)) return true;
	return false;
}

static bool definition_is_shared(
	const struct catalogue *catalogue, const struct region_state *s, const struct object *o)
{
	return sharing_record_get(catalogue, s->side, o).sharing == SHARING_SHARED &&
	       (o->json.n == 0 || definition_is_copied(o, buf_slice(&s->stations)));
}

bool definition_is_on_standby(const struct catalogue *catalogue, const struct object *o)
{
	struct region_state s;
	if (slice_eq(o->kind, SLICE(REGION_KIND))) return false;
	region_state_load(&s, catalogue, o->account);
	const bool is = region_role_is_frozen(s.role) && definition_is_shared(catalogue, &s, o);
	region_state_deinit(&s);
	return is;
}

uint64_t region_epoch_of_object(const struct catalogue *catalogue, const struct object *o, bool *is_shared)
{
	struct region_state s;
	region_state_load(&s, catalogue, o->account);
	const uint64_t epoch = u64_max(s.epoch, 1);
	*is_shared = definition_is_shared(catalogue, &s, o);
	region_state_deinit(&s);
	return epoch;
}

bool inbox_is_shared(const struct regions *all, struct slice account, struct slice stream, const struct region_state *s)
{
	const struct object *flow =
		object_find(all->catalogue, SLICE(FLOW_KIND), account, slice_from(stream, strlen(INBOX_NAME_PREFIX)));
	return flow && sharing_record_get(all->catalogue, s->side, flow).sharing == SHARING_SHARED &&
	       flow_is_copied(flow, buf_slice(&s->stations));
}
