/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes tag`: its arguments and its lines. */
#include "forward.h"

#include "thebes/js_reply.h"

const struct noun tag_noun = { .words = "a tag", .refusals = { { JS_OBJECT_NOT_FOUND, "there is no tag {name}" } } };

static const char *const targets[][2] = { { "station", "stations" }, { "schema", "schemas" }, { "user", "users" } };

/* Returns the row for the argument at `at`, which a name must follow; -1 after a usage error. */
static int tag_target_of(const struct options *o, unsigned at)
{
	for (int i = 0; at + 1 < o->arg_count && i < (int)COUNT_OF(targets); i++)
		if (strcmp(o->args[at], targets[i][0]) == 0) return i;
	(void)cli_usage_error(o, "write station, schema or user, and then its name");
	return -1;
}

int tag_prepare_change(const struct options *o, json_t *body)
{
	if (o->arg_count == 1) return EXIT_DONE;
	const int target = tag_target_of(o, 1);
	if (target < 0) return EXIT_USAGE;
	json_t *names = json_array();
	json_field_set(body, targets[target][1], names);
	for (unsigned i = 2; i < o->arg_count; i++)
		if (json_array_append_new(names, json_string(o->args[i])) != 0)
			return cli_fail(o, "a name is not UTF-8");
	return EXIT_DONE;
}

int tag_prepare_list(const struct options *o, json_t *body)
{
	if (o->arg_count == 0) return EXIT_DONE;
	const int target = tag_target_of(o, 0);
	if (target < 0) return EXIT_USAGE;
	return json_object_set_new(body, targets[target][0], json_string(o->args[1])) == 0
		       ? EXIT_DONE
		       : cli_fail(o, "the name is not UTF-8");
}

void tag_add_row(struct table *table, const struct options *o, json_t *tag)
{
	struct buf on = { 0 };
	(void)o;
	static const struct column columns[] = { { "TAG", -20, 0 }, { "COLOR", -7, 0 },
		{ "ON", 0, COLUMN_SPACED | COLUMN_PROSE } };
	if (!tag) {
		table_add_columns(table, columns, COUNT_OF(columns));
		return;
	}

	for (size_t i = 0; i < COUNT_OF(targets); i++) {
		const json_t *names = json_object_get(tag, targets[i][1]);
		if (json_array_size(names))
			buf_printf(&on, "%s%s", on.n ? "; " : "", targets[i][json_array_size(names) > 1]);
		for (size_t k = 0; k < json_array_size(names); k++)
			buf_printf(&on, "%s %.*s", k ? "," : "", SLICE_FMT(json_slice(json_array_get(names, k))));
	}

	table_add_text(table, json_get_text(tag, "name"));
	table_add_text(table, json_get_text(tag, "color"));
	table_add_text(table, on.n ? buf_str(&on) : "nothing");
	table_end_row(table, "");
	buf_deinit(&on);
}

void tag_show(const struct options *o, json_t *tag)
{
	static const struct column columns[] = { { "", -20, 0 }, { "", -7, 0 },
		{ "", 0, COLUMN_SPACED | COLUMN_PROSE } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	tag_add_row(&table, o, tag);
	table_finish(&table);
}
