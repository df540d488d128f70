/* SPDX-License-Identifier: Apache-2.0 */
/* Builds a request body from the options that name their field. */
#include "command.h"

#include "file_read.h"
#include "thebes/base/byte_order_mark.h"
#include "thebes/json.h"

enum { FIELD_FILE_BYTES_MAX = 64 * 1024 };

int field_read_file(const struct options *o, json_t *body, const char *field, const char *path, bool is_line)
{
	struct buf text = {};
	const int error = cli_file_read(path, FIELD_FILE_BYTES_MAX + 1, is_line, &text);
	buf_drop_mark(&text);

	int code = error ? cli_fail(o, "%s cannot be read: %s", path, strerror(error)) : EXIT_DONE;
	const bool is_good = text.n > 0 && text.n <= FIELD_FILE_BYTES_MAX &&
			     json_object_set_new(body, field, json_text_new(buf_slice(&text))) == 0;
	if (code == EXIT_DONE && !is_good)
		code = cli_fail(o, "%s%s is empty, too long, or not text", is_line ? "the first line of " : "", path);
	buf_deinit(&text);
	return code;
}

/* Returns NULL if a text is not UTF-8. */
static json_t *option_array_new(const struct option_value *v)
{
	json_t *array = json_array();
	bool is_valid = true;
	for (unsigned i = 0; i < v->list->count; i++)
		if (*v->list->at[i]) is_valid &= json_array_append_new(array, json_string(v->list->at[i])) == 0;
	for (struct slice rest = slice_of_str(v->text), item;
		v->option->kind == ITEMS && value_next_item(&rest, &item);)
		is_valid &= json_array_append_new(array, json_text_new(item)) == 0;

	if (is_valid) return array;
	json_decref(array);
	return NULL;
}

/* Returns NULL if a text is not UTF-8. */
static json_t *option_json_new(const struct option_value *v)
{
	const struct option *d = v->option;
	switch (d->kind) {
	case FLAG: return d->format == AS_NAME ? json_string(d->name) : json_boolean(d->format != AS_FALSE);
	case TEXT:
	case WORD: return json_string(v->text);
	case LIST:
	case ITEMS: return option_array_new(v);
	case NUMBER:
	case SIZE:
	case TIME: return json_integer((json_int_t)u64_min(v->number, INT64_MAX));
	}
	UNREACHABLE();
}

static int field_set_pairs(const struct options *o, json_t *body, const struct option_value *v)
{
	json_t *pairs = json_object();
	json_field_set(body, v->option->field, pairs);
	for (unsigned i = 0; i < v->list->count; i++) {
		const char *text = v->list->at[i], *equals = strchr(text, '=');
		if (!*text) continue;
		if (!equals || json_object_setn_new(pairs, text, (size_t)(equals - text), json_string(equals + 1)) != 0)
			return cli_usage_error(
				o, "--%s must be %s, not \"%s\"", v->option->name, v->option->value, text);
	}
	return EXIT_DONE;
}

static int field_set_time(const struct options *o, json_t *body, const struct option_value *v)
{
	int64_t ns;
	if (!value_parse_time(v->text, reply_now_ns(NULL), &ns))
		return cli_usage_error(o, "--%s: \"%s\" is not a time such as 24h, 7d or '2026-03-01 14:30'",
			v->option->name, v->text);
	json_field_set(body, v->option->field, json_time_new(ns));
	return EXIT_DONE;
}

static int field_set_option(const struct options *o, json_t *body, const struct option_value *v)
{
	const struct option *d = v->option;
	if (d->if_empty != EMPTY_IS_SENT && !*v->text) {
		if (d->if_empty == EMPTY_IS_NULL) json_field_set(body, d->field, json_null());
		if (d->if_empty == EMPTY_REMOVES) (void)json_object_del(body, d->field);
		return d->if_empty == EMPTY_IS_INVALID ? cli_usage_error(o, "--%s is empty", d->name) : EXIT_DONE;
	}

	if (d->format == AS_PAIRS) return field_set_pairs(o, body, v);
	if (d->format == AS_TIME) return field_set_time(o, body, v);
	if (d->format == AS_FILE || d->format == AS_FIRST_LINE)
		return field_read_file(o, body, d->field, v->text, d->format == AS_FIRST_LINE);
	if (json_object_set_new(body, d->field, option_json_new(v)) == 0) return EXIT_DONE;
	return cli_usage_error(o, "--%s is not UTF-8", d->name);
}

static bool option_sets_field(const struct option_value *v) { return v->is_given && v->option->field; }

int options_fill_body(const struct options *o, json_t *body)
{
	int code = EXIT_DONE;
	for (const struct option_value *v = o->own; code == EXIT_DONE && v < o->own + o->own_count; v++) {
		if (!option_sets_field(v)) continue;
		for (const struct option_value *other = o->own; other < v; other++)
			if (option_sets_field(other) && strcmp(other->option->field, v->option->field) == 0)
				return cli_usage_error(
					o, "give either --%s or --%s, not both", other->option->name, v->option->name);
		code = field_set_option(o, body, v);
	}
	return code;
}
