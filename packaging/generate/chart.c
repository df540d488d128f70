/* SPDX-License-Identifier: Apache-2.0 */
/* The keys of conf.def whose changes a running server applies, as a template of the Helm chart. */
#include "generate.h"

#include "conf_table.h"

static bool section_is_reloadable(enum conf_section section);

/* Returns true if the row's value is a map whose keys conf_diff compares one by one. */
static bool row_has_section(const struct conf_row *row)
{
	if (row->type == CONF_BLOCK) return true;
	return row->type == CONF_CUSTOM && row->block != SECTION_COUNT &&
	       strcmp(conf_section_of(row->block)->tag, "conf") == 0;
}

static bool row_is_reloadable(const struct conf_row *row)
{
	if (row->type == CONF_LATER) return true; /* it has no value that could differ */
	if (row->type == CONF_CUSTOM && !(row->flags & CONF_RELOAD)) return false;
	return row_has_section(row) ? section_is_reloadable(row->block) : row->flags & CONF_RELOAD;
}

static bool section_is_reloadable(enum conf_section section)
{
	size_t count;
	const struct conf_row *rows = conf_rows(&count);
	for (size_t i = 0; i < count; i++)
		if (rows[i].section == section && !row_is_reloadable(&rows[i])) return false;
	return true;
}

static void chart_print_section(struct buf *out, enum conf_section section, int indent);

static void chart_print_key(struct buf *out, const struct conf_row *row, struct slice name, int indent)
{
	const bool is_reloadable = row_is_reloadable(row);
	if (!is_reloadable && !row_has_section(row)) return;
	buf_printf(out, "%*s%.*s:%s\n", indent, "", SLICE_FMT(name), is_reloadable ? " true" : "");
	if (is_reloadable) return;
	/* The reader of a CUSTOM row acts on the map itself: `jetstream {}` enables JetStream. */
	buf_printf(out, "%*s$optional: %s\n", indent + 2, "", row->type == CONF_BLOCK ? "true" : "false");
	chart_print_section(out, row->block, indent + 2);
}

static void chart_print_section(struct buf *out, enum conf_section section, int indent)
{
	size_t count;
	const struct conf_row *rows = conf_rows(&count);
	for (const struct conf_row *row = rows; row < rows + count; row++) {
		if (row->section != section) continue;
		chart_print_key(out, row, slice_of_str(row->name), indent);
		for (const char *alias = row->aliases; *alias; alias += strspn(alias, " ")) {
			const size_t bytes = strcspn(alias, " ");
			chart_print_key(out, row, slice_of(alias, bytes), indent);
			alias += bytes;
		}
	}
}

void chart_print_reloadable(struct buf *out)
{
	buf_append_str(out,
		"{{- /* Generated from src/base/conf/conf.def by the CMake target `generate`. Do not edit.\n"
		"       The keys whose changes a running server applies; all others need a restart. With `true` that "
		"holds for the\n"
		"       whole value. A map lists such keys of its own, and is $optional if an empty one is the same as "
		"none. */}}\n"
		"{{- define \"thebes.reloadable\" -}}\n");
	chart_print_section(out, SECTION_TOP, 0);
	buf_append_str(out, "{{- end }}\n");
}
