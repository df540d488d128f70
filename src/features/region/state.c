/* SPDX-License-Identifier: Apache-2.0 */
/* Every node must know whether an account is writable here. An object of the catalogue has its role, and the names of its
 * copied stations. */
#include "region_internal.h"

#include "thebes/station_inbox.h"
#include "thebes/auth_principal.h"
#include "thebes/stored_user.h"

static const char *const role_names[REGION_ROLE_COUNT] = { "none", "primary", "following", "promoting", "fenced" };

const char *region_role_name(enum region_role role) { return role_names[role]; }

enum region_role region_role_parse(struct slice name)
{
	enum region_role role = REGION_ROLE_COUNT - 1;
	while (role > REGION_NONE && !slice_eq_str(name, role_names[role])) role--;
	return role;
}

#define FIELD(name, kind)                                                                                              \
	{                                                                                                              \
#name, offsetof(struct region_state, name), kind                                                       \
	}
static const struct state_field {
	const char *key;
	size_t offset;
	enum { STATE_NUMBER, STATE_FLAG, STATE_TEXT } kind;
} state_fields[] = { FIELD(id, STATE_NUMBER), FIELD(side, STATE_NUMBER), FIELD(epoch, STATE_NUMBER),
	FIELD(fenced_by, STATE_NUMBER), FIELD(replicas, STATE_NUMBER), FIELD(patience_ms, STATE_NUMBER),
	FIELD(contact_ns, STATE_NUMBER), FIELD(is_joining, STATE_FLAG), FIELD(is_unplanned, STATE_FLAG),
	FIELD(owes_fence, STATE_FLAG), FIELD(url, STATE_TEXT), FIELD(user, STATE_TEXT), FIELD(password, STATE_TEXT),
	FIELD(credentials, STATE_TEXT), FIELD(ca, STATE_TEXT), FIELD(stations, STATE_TEXT) };
#undef FIELD

static void state_read_fields(struct region_state *s, const json_t *fields)
{
	for (const struct state_field *f = state_fields; f < state_fields + COUNT_OF(state_fields); f++) {
		const json_t *value = json_object_get(fields, f->key);
		void *to = (char *)s + f->offset;
		if (!value) continue;
		if (f->kind == STATE_NUMBER) *(uint64_t *)to = json_get_count(fields, f->key);
		if (f->kind == STATE_FLAG) *(bool *)to = json_is_true(value);
		if (f->kind == STATE_TEXT) buf_append_slice(to, json_slice(value));
	}
}

void region_state_parse(struct region_state *out, const struct object *o)
{
	*out = (struct region_state) { .revision = o ? o->revision : 0 };
	if (!o) return;
	json_t *fields = region_json_load(o->json), *secrets = region_json_load(o->secrets);
	out->role = region_role_parse(json_get_slice(fields, "role"));
	state_read_fields(out, fields);
	state_read_fields(out, secrets);
	json_decref(fields);
	json_decref(secrets);
}

void region_state_load(struct region_state *out, const struct catalogue *catalogue, struct slice account)
{
	region_state_parse(out, object_find(catalogue, SLICE(REGION_KIND), account, SLICE(REGION_NAME)));
}

void region_wipe_login(struct region_state *s)
{
	if (s->password.n) explicit_bzero(s->password.p, s->password.n);
	if (s->credentials.n) explicit_bzero(s->credentials.p, s->credentials.n);
}

void region_state_deinit(struct region_state *s)
{
	region_wipe_login(s);
	for (const struct state_field *f = state_fields; f < state_fields + COUNT_OF(state_fields); f++)
		if (f->kind == STATE_TEXT) buf_deinit((void *)((char *)s + f->offset));
}

void region_state_print(struct buf *b, const struct region_state *s)
{
	json_begin(b);
	json_put_str(b, "role", role_names[s->role]);
	for (const struct state_field *f = state_fields; f < state_fields + COUNT_OF(state_fields); f++) {
		const void *from = (const char *)s + f->offset;
		if (f->kind == STATE_NUMBER) json_put_u64(b, f->key, *(const uint64_t *)from);
		if (f->kind == STATE_FLAG) json_put_bool(b, f->key, *(const bool *)from);
		if (f->kind == STATE_TEXT) json_put_text(b, f->key, buf_slice(from));
	}
	json_end_object(b);
}

/* The owner is stored without its id, which changes when the origin has a user of the same name. */
void region_state_put(const struct region_state *s, struct catalogue *catalogue, struct slice account,
	struct slice user, struct object_req *r)
{
	struct buf json = { 0 };
	region_state_print(&json, s);
	const struct object_change change = { .kind = SLICE(REGION_KIND),
		.account = account,
		.name = SLICE(REGION_NAME),
		.json = buf_slice(&json),
		.changed_by = principal_has_id(user) ? principal_name(user) : user,
		.expected_revision = s->revision };
	object_put(catalogue, &change, r);
	explicit_bzero(json.p, json.n);
	buf_deinit(&json);
}

object_check_fn region_check;
bool region_check(struct slice name, const json_t *fields, struct js_error *e)
{
	struct slice url = json_get_slice(fields, "url");
	return (slice_eq(name, SLICE(REGION_NAME)) && (url.n == 0 || leaf_link_urls_are_valid(url))) ||
	       js_error_set(e, JS_OBJECT_INVALID, "it is no region");
}

object_check_fn region_record_check;
bool region_record_check(struct slice name, const json_t *fields, struct js_error *e)
{
	(void)name;
	return json_get_count(fields, "side") || js_error_set(e, JS_OBJECT_INVALID, "it belongs to no region");
}

void region_record_name_print(struct buf *b, struct slice first, struct slice second)
{
	const uint64_t seeds[] = { hash_bytes(first.p, first.n, 1), hash_bytes(first.p, first.n, 2) };
	for (size_t i = 0; i < COUNT_OF(seeds); i++)
		buf_printf(b, "%016llx", (unsigned long long)hash_bytes(second.p, second.n, seeds[i]));
}

bool region_is_read_only(
	const struct stations *t, const struct catalogue *catalogue, struct slice account, struct slice stream)
{
	const struct station *station = stations_find(t, account, stream);
	struct region_state s;
	if (station && station_is_frozen(station)) return true;
	if ((station && station_is_saved(station)) || stream_name_is_of_inbox(stream)) return false;
	region_state_load(&s, catalogue, account);
	bool is =
		region_role_is_frozen(s.role) && (stream.n == 0 || globs_match_stream(buf_slice(&s.stations), stream));
	region_state_deinit(&s);
	return is;
}

const char *region_read_only_role(const struct catalogue *catalogue, struct slice account, bool *is_partial)
{
	struct region_state s;
	region_state_load(&s, catalogue, account);
	const char *role = region_role_is_frozen(s.role) ? region_role_name(s.role) : NULL;

	*is_partial = true;
	for (struct slice left = buf_slice(&s.stations), glob; stored_user_next_glob(&left, &glob);)
		*is_partial &= !slice_eq(glob, SLICE("*"));
	region_state_deinit(&s);
	return role;
}

/* ---- names of stations ---- */

bool globs_match_stream(struct slice globs, struct slice stream)
{
	struct buf external = { 0 }, name = { 0 };
	bool matches = false;
	station_name_external(&external, stream, NULL);
	station_name_internal(&name, buf_slice(&external), 0);
	for (struct slice glob; !matches && stored_user_next_glob(&globs, &glob);)
		matches = station_glob_matches(glob, buf_slice(&name));
	buf_deinit(&external);
	buf_deinit(&name);
	return matches;
}

bool globs_add(struct buf *globs, const json_t *names)
{
	for (size_t i = 0; i < json_array_size(names); i++) {
		struct slice name = json_slice(json_array_get(names, i)), left = buf_slice(globs), glob;
		size_t count = 0;
		bool is_known = false;
		for (; stored_user_next_glob(&left, &glob); count++) is_known |= slice_eq(glob, name);
		if (is_known) continue;
		if (!station_glob_is_valid(name) || count == REGION_STATIONS_MAX) return false;
		buf_printf(globs, "%.*s,", SLICE_FMT(name));
	}
	return json_is_array(names);
}

json_t *globs_to_json(struct slice globs)
{
	json_t *names = json_array();
	for (struct slice glob; stored_user_next_glob(&globs, &glob);)
		(void)json_array_append_new(names, json_stringn((const char *)glob.p, glob.n));
	return names;
}

uint64_t region_tenure(void *catalogue, struct slice account)
{
	struct region_state s;
	region_state_load(&s, catalogue, account);
	uint8_t identity[16];
	le64_put(identity, s.id);
	le64_put(identity + 8, s.epoch);
	const uint64_t tenure = s.role == REGION_PRIMARY ? hash_bytes(identity, sizeof identity, 0) | 1 : 0;
	region_state_deinit(&s);
	return tenure;
}
