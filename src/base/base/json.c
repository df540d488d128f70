/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/json.h"

json_t *json_get_field(const json_t *reply, const char *path)
{
	for (;;) {
		size_t n = strcspn(path, ".");
		json_t *member = json_object_getn(reply, path, n);
		if (!path[n]) return member;
		reply = member;
		path += n + 1;
	}
}

long long json_get_number(const json_t *reply, const char *path)
{
	return json_integer_value(json_get_field(reply, path));
}

uint64_t json_get_count(const json_t *reply, const char *path)
{
	long long number = json_get_number(reply, path);
	return number > 0 ? (uint64_t)number : 0;
}

const char *json_get_text(const json_t *reply, const char *path)
{
	const char *text = json_string_value(json_get_field(reply, path));
	return text ? text : "";
}

struct slice json_get_slice(const json_t *reply, const char *path) { return json_slice(json_get_field(reply, path)); }

bool json_field_is(const json_t *reply, const char *path, const char *text)
{
	return strcmp(json_get_text(reply, path), text) == 0;
}

bool json_get_flag(const json_t *reply, const char *path) { return json_is_true(json_get_field(reply, path)); }

int64_t json_get_time_ns(const json_t *reply, const char *path)
{
	int64_t ns;
	return time_parse(slice_of_str(json_get_text(reply, path)), &ns) == OK ? ns : 0;
}

json_t *json_time_new(int64_t unix_ns)
{
	struct buf text = { 0 };
	time_print(&text, unix_ns);
	json_t *time = json_string(buf_str(&text));
	buf_deinit(&text);
	return time;
}

void json_field_set(json_t *object, const char *key, json_t *value) { (void)json_object_set_new(object, key, value); }

struct slice json_slice(const json_t *value) { return slice_of(json_string_value(value), json_string_length(value)); }

json_t *json_text_new(struct slice text) { return json_stringn(text.n ? (const char *)text.p : "", text.n); }

static int json_part_append(const char *part, size_t n, void *to)
{
	buf_append(to, part, n);
	return 0;
}

/* jansson formats a pointer for each container and calls snprintf for each integer, so it needs 40 ms for a megabyte.
 * These functions print the same compact text, and leave the rare cases to it. */

enum { DUMP_DEPTH_MAX = 32 };

static bool dump_string(struct buf *to, const char *text, size_t n)
{
	size_t plain = 0;
	while (plain < n && text[plain] >= ' ' && text[plain] <= '~' && text[plain] != '"' && text[plain] != '\\')
		plain++;
	if (plain < n) {
		json_auto_t *value = json_stringn_nocheck(text, n);
		return json_dump_callback(value, json_part_append, to, JSON_ENCODE_ANY) == 0;
	}

	buf_append_byte(to, '"');
	buf_append(to, text, n);
	buf_append_byte(to, '"');
	return true;
}

static bool dump_value(struct buf *to, json_t *value, size_t flags, unsigned depth);

/* Prints the members of an object or an array, without its brackets. */
static bool dump_members(struct buf *to, json_t *value, size_t flags, unsigned depth)
{
	for (size_t i = 0; i < json_array_size(value); i++) {
		if (i) buf_append_byte(to, ',');
		if (!dump_value(to, json_array_get(value, i), flags, depth)) return false;
	}
	for (void *first = json_object_iter(value), *at = first; at; at = json_object_iter_next(value, at)) {
		if (at != first) buf_append_byte(to, ',');
		if (!dump_string(to, json_object_iter_key(at), json_object_iter_key_len(at))) return false;
		buf_append_byte(to, ':');
		if (!dump_value(to, json_object_iter_value(at), flags, depth)) return false;
	}
	return true;
}

static bool dump_value(struct buf *to, json_t *value, size_t flags, unsigned depth)
{
	if (json_is_string(value)) return dump_string(to, json_string_value(value), json_string_length(value));
	if (json_is_integer(value) && json_integer_value(value) >= 0) {
		buf_append_u64(to, (uint64_t)json_integer_value(value));
		return true;
	}
	if (!(json_is_object(value) || json_is_array(value)) || depth == DUMP_DEPTH_MAX)
		return json_dump_callback(value, json_part_append, to, flags | JSON_ENCODE_ANY) == 0;

	buf_append_byte(to, json_is_object(value) ? '{' : '[');
	if (!dump_members(to, value, flags, depth + 1)) return false;
	buf_append_byte(to, json_is_object(value) ? '}' : ']');
	return true;
}

bool json_dump_append(struct buf *to, const json_t *value, size_t flags)
{
	const size_t other_flags = flags & ~(size_t)(JSON_EMBED | JSON_ENCODE_ANY | JSON_REAL_PRECISION(31));
	if (other_flags != JSON_COMPACT || !(json_is_object(value) || json_is_array(value)))
		return json_dump_callback(value, json_part_append, to, flags) == 0;

	void *self = (void *)(uintptr_t)value; /* jansson's iterator takes a non-const pointer */
	return (flags & JSON_EMBED ? dump_members : dump_value)(to, self, flags & ~(size_t)JSON_EMBED, 0);
}

json_t *json_member_nocase(const json_t *object, const char *key)
{
	struct slice wanted = slice_of_str(key);
	json_t *found = NULL;
	void *self = (void *)(uintptr_t)object; /* jansson's iterator takes a non-const pointer */
	for (void *at = json_object_iter(self); at; at = json_object_iter_next(self, at))
		if (slice_eq_nocase(slice_of_str(json_object_iter_key(at)), wanted)) found = json_object_iter_value(at);
	return json_is_null(found) ? NULL : found;
}
