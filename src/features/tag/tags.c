/* SPDX-License-Identifier: Apache-2.0 */
/* The fields of a tag, and the sweep that takes tags off removed stations, schemas and users. A restore and `thebes apply`
 * store a tag before what it is on, so the sweep removes only names that it has seen exist. Lists leave out the others. */
#include "tag_internal.h"

#include "thebes/catalogue_schemas.h"
#include "thebes/catalogue_users.h"
#include "thebes/task.h"

#define SWEEP_NS MILLIS(250)
enum { TARGET_NAME_BYTES_MAX = 255 };

const char *const tag_target_words[TAG_TARGET_COUNT] = { "station", "schema", "user" };
const char *const tag_target_lists[TAG_TARGET_COUNT] = { "stations", "schemas", "users" };

/* ---- fields ---- */

static bool color_is_valid(const json_t *color)
{
	const char *text = json_string_value(color);
	return text && json_string_length(color) == 7 && text[0] == '#' &&
	       strspn(text + 1, "0123456789abcdefABCDEF") == 6;
}

static bool tag_list_check(const char *key, const json_t *list, struct js_error *e)
{
	if (!json_is_array(list) || json_array_size(list) > TAG_TARGETS_MAX)
		return js_error_set(
			e, JS_OBJECT_INVALID, "%s must be a list of at most %d names", key, TAG_TARGETS_MAX);
	for (size_t i = 0; i < json_array_size(list); i++) {
		const struct slice name = json_slice(json_array_get(list, i));
		if (name.n == 0 || name.n > TARGET_NAME_BYTES_MAX || tag_list_find(list, name) != (ptrdiff_t)i)
			return js_error_set(e, JS_OBJECT_INVALID, "%s must have different names of 1 to %d bytes", key,
				TARGET_NAME_BYTES_MAX);
	}
	return true;
}

bool tag_check(struct slice name, const json_t *fields, struct js_error *e)
{
	const json_t *color = json_object_get(fields, "color");
	size_t known = color != NULL;
	bool is_lower = true;
	for (size_t i = 0; i < name.n; i++) is_lower &= name.p[i] < 'A' || name.p[i] > 'Z';
	if (name.n > TAG_NAME_BYTES_MAX || !is_lower)
		return js_error_set(e, JS_OBJECT_INVALID, "a tag has up to %d lower-case letters, digits, '_' and '-'",
			TAG_NAME_BYTES_MAX);
	if (color && !color_is_valid(color))
		return js_error_set(e, JS_OBJECT_INVALID, "color must be like " TAG_DEFAULT_COLOR);
	for (enum tag_target t = 0; t < TAG_TARGET_COUNT; t++) {
		const json_t *list = json_object_get(fields, tag_target_lists[t]);
		if (list && !tag_list_check(tag_target_lists[t], list, e)) return false;
		known += list != NULL;
	}
	return known == json_object_size(fields) ||
	       js_error_set(e, JS_OBJECT_INVALID, "a tag has only color, stations, schemas and users");
}

json_t *tag_fields_load(const struct object *tag)
{
	json_t *fields = tag ? json_loadb((const char *)tag->json.p, tag->json.n, 0, NULL) : NULL;
	return fields ? fields : json_object();
}

ptrdiff_t tag_list_find(const json_t *list, struct slice name)
{
	for (size_t i = 0; i < json_array_size(list); i++)
		if (slice_eq(json_slice(json_array_get(list, i)), name)) return (ptrdiff_t)i;
	return -1;
}

void tag_put(struct catalogue *catalogue, struct object_change tag, const json_t *fields, struct object_req *r)
{
	struct buf text = { 0 };
	(void)json_dump_append(&text, fields, JSON_COMPACT);
	tag.json = buf_slice(&text);
	object_put(catalogue, &tag, r);
	buf_deinit(&text);
}

bool tag_target_exists(const struct tag_scope *scope, enum tag_target target, struct slice name)
{
	struct buf inner = { 0 };
	if (target == TAG_USER) {
		const struct stored_user *stored = catalogue_user_find(scope->catalogue, name);
		const struct account *in_file = auth_file_user_account(scope->stations->auth, name);
		return (stored && slice_eq(stored->account, scope->account)) ||
		       (in_file && slice_eq(in_file->name, scope->account));
	}
	station_name_internal(&inner, name, target == TAG_STATION);
	const bool exists = target == TAG_SCHEMA
				    ? catalogue_schema_find(scope->catalogue, scope->account, buf_slice(&inner)) ||
					      catalogue_schema_find(scope->catalogue, scope->account, name)
				    : catalogue_find(scope->catalogue, scope->account, buf_slice(&inner)) ||
					      catalogue_find(scope->catalogue, scope->account, name);
	buf_deinit(&inner);
	return exists;
}

/* ---- the sweep ---- */

struct tags {
	struct stations *stations;   /* borrowed; NULL: freed while a put is in flight */
	struct catalogue *catalogue; /* borrowed */
	struct object_watch watch;
	struct io_timer timer;
	struct object_req req;
	json_t *seen; /* owned: a key for each tag and name that has existed */
	uint64_t swept_index;
	bool is_putting;
};

static void tags_release(struct tags *tags)
{
	json_decref(tags->seen);
	mem_free(tags);
}

static void tags_put_done(struct object_req *r)
{
	struct tags *tags = CONTAINER_OF(r, struct tags, req);
	tags->is_putting = false;
	tags->swept_index = 0;
	if (!tags->stations) tags_release(tags);
}

/* Removes the names that are gone from `fields`, and adds those that have existed to `seen`. Returns true after a removal. */
static bool tag_sweep(const struct tags *tags, const struct object *o, json_t *fields, json_t *seen)
{
	const struct tag_scope scope = { tags->stations, tags->catalogue, o->account };
	struct buf key = { 0 };
	bool has_changed = false;
	for (enum tag_target t = 0; t < TAG_TARGET_COUNT; t++) {
		json_t *list = json_object_get(fields, tag_target_lists[t]);
		for (size_t i = json_array_size(list); i-- > 0; buf_clear(&key)) {
			const struct slice name = json_slice(json_array_get(list, i));
			const bool exists = tag_target_exists(&scope, t, name);
			buf_printf(&key, "%llu %u %.*s", (unsigned long long)o->first_revision, (unsigned)t,
				SLICE_FMT(name));
			if (!exists && !json_object_get(tags->seen, buf_str(&key))) continue;
			json_field_set(seen, buf_str(&key), json_true());
			if (!exists) has_changed |= json_array_remove(list, i) == 0;
		}
	}
	buf_deinit(&key);
	return has_changed;
}

static void tags_on_timer(struct io_timer *timer)
{
	struct tags *tags = CONTAINER_OF(timer, struct tags, timer);
	const uint64_t index = catalogue_index(tags->catalogue);
	size_t count;
	io_timer_start(tags->stations->io, timer, SWEEP_NS);
	if (tags->is_putting || tags->swept_index == index) return;
	const struct object **all = objects_list(tags->catalogue, SLICE(TAG_KIND), SLICE_NULL, &count);
	json_t *seen = json_object();
	if (count == 0) io_timer_stop(tags->stations->io, timer);
	tags->swept_index = index;
	for (size_t i = 0; i < count; i++) {
		const struct object *o = all[i];
		if (object_is_on_standby(tags->stations->tasks, o)) continue;
		json_t *fields = tag_fields_load(o);
		const bool has_changed = tag_sweep(tags, o, fields, seen);
		if (has_changed) tags->swept_index = 0; /* this node may become the leader */
		if (has_changed && !tags->is_putting && catalogue_is_leader(tags->catalogue)) {
			tags->is_putting = true;
			tag_put(tags->catalogue,
				(struct object_change) {
					o->kind, o->account, o->name, SLICE_NULL, o->changed_by, o->revision },
				fields, &tags->req);
		}
		json_decref(fields);
	}
	json_decref(tags->seen);
	tags->seen = seen;
	mem_free(all);
}

static void tags_on_change(struct object_watch *w, const struct object *before, const struct object *after)
{
	struct tags *tags = CONTAINER_OF(w, struct tags, watch);
	(void)before;
	(void)after;
	io_timer_start(tags->stations->io, &tags->timer, 0);
}

struct tags *tags_new(struct stations *stations, struct catalogue *catalogue)
{
	struct tags *tags = NEW(struct tags);
	*tags = (struct tags) { .stations = stations,
		.catalogue = catalogue,
		.watch = { .kind = TAG_KIND, .changed = tags_on_change },
		.timer.fire = tags_on_timer,
		.req.done = tags_put_done,
		.swept_index = UINT64_MAX };
	object_watch(catalogue, &tags->watch);
	io_timer_start(stations->io, &tags->timer, SWEEP_NS);
	return tags;
}

void tags_free(struct tags *tags)
{
	if (!tags) return;
	object_unwatch(&tags->watch);
	io_timer_stop(tags->stations->io, &tags->timer);
	tags->stations = NULL;
	if (!tags->is_putting) tags_release(tags);
}
