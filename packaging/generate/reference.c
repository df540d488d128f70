/* SPDX-License-Identifier: Apache-2.0 */
/* reference — the pages of the manual that list commands, metrics and errors. */
#include "command_table.h"
#include "generate.h"
#include "option_table.h"
#include "thebes/metric_names.h"

#include <stdlib.h>

static void print_title(struct buf *out, const char *title, const char *summary, const char *tables)
{
	buf_printf(out, "# %s\n\n%s\n\nThe CMake target `generate` makes this page from %s.\n", title, summary, tables);
}

void reference_print_text(struct buf *out, const char *text)
{
	for (; *text; text++) {
		if (strchr("|*<\\", *text)) buf_append_byte(out, '\\');
		buf_append_byte(out, (uint8_t)*text);
	}
}

/* ---- commands ---- */

static void print_option(struct buf *out, const struct option *d)
{
	buf_append_str(out, "| `");
	if (d->letter) buf_printf(out, "-%c, ", d->letter);
	buf_printf(out, "--%s%s", d->name, *d->value ? " " : "");
	for (const char *c = d->value; *c; c++) buf_printf(out, "%s%c", *c == '|' ? "\\" : "", *c);
	buf_append_str(out, "` | ");
	reference_print_text(out, d->help);
	if (*d->fallback && strcmp(d->fallback, "0") != 0) buf_printf(out, " (default: `%s`)", d->fallback);
	if (d->env) buf_printf(out, "; environment: `%s`", d->env);
	buf_append_str(out, " |\n");
}

static void print_options(struct buf *out, const struct command *c /* NULL: the common ones */)
{
	struct option_table options;
	option_table_init(&options, c);
	for (size_t i = 0; i < options.count; i++) {
		const char *heading = options.headings[i];
		if (options.at[i].is_hidden) continue;
		if (heading) buf_printf(out, "\n**%s**\n", heading);
		if (heading || i == 0) buf_append_str(out, "\n| option | meaning |\n|---|---|\n");
		print_option(out, &options.at[i]);
	}
}

void reference_print_commands(struct buf *out)
{
	print_title(out, "CLI command reference",
		"This page lists every `thebes` command with its options. `thebes help COMMAND` also shows examples.\n"
		"[The command line](../use/cli.md) describes exit codes and the formats of values, and\n"
		"[Configuration](config.md#command-line) lists the flags of the server.",
		"`include/base/thebes/operations` and `common_options.def`");
	buf_append_str(out, "\n## Options of every command\n");
	print_options(out, NULL);
	for (size_t i = 0; i < cli_command_count; i++) {
		const struct command *c = &cli_commands[i];
		if (*c->section) buf_printf(out, "\n## %.*s\n", (int)strcspn(c->section, ":"), c->section);
		if (cli_noun_alias(c) && cli_command_is_first_of_noun(c))
			buf_printf(out, "\n`%s` is an alias of `%.*s`.\n", cli_noun_alias(c),
				SLICE_FMT(cli_command_noun(c)));
		buf_printf(out, "\n### %s\n\n`thebes %s%s%s`:\n", c->words, c->words, *c->arguments ? " " : "",
			c->arguments);
		reference_print_text(out, c->help);
		buf_append_byte(out, '\n');
		print_options(out, c);
	}
}

/* ---- metrics ---- */

#define TYPE_COUNTER "counter"
#define TYPE_GAUGE "gauge"
#define TYPE_UNTYPED "gauge"
#define TYPE_HISTOGRAM "histogram"

static void print_series(struct buf *out)
{
#define SCOPE_NODE "Node metrics, only in `/metrics`"
#define SCOPE_LINK "Link metrics, by `kind`, `peer`, `account`, `address` and `remote`"
#define SCOPE_STREAM "Stream metrics, by `account`, `station` and `stream`"
#define SCOPE_GROUP "Consumer group metrics, also by `group`"
#define SCOPE_VARZ "Exporter-compatible node metrics"
#define SCOPE_JSZ SCOPE_VARZ
#define SCOPE_ACCOUNT "Exporter-compatible account metrics"
#define SCOPE_REPLICA "Exporter-compatible stream metrics"
#define SCOPE_CONSUMER "Exporter-compatible consumer metrics"
	static const struct {
		const char *name, *type, *scope, *help;
	} series[] = {
#define SERIES(name, type, scope, value, help) { #name, TYPE_##type, SCOPE_##scope, help },
#include "thebes/metrics.def"
	};
	/* The first rows continue the table of the group SERVER. */
	for (size_t i = 0; i < COUNT_OF(series); i++) {
		if (i > 0 && strcmp(series[i].scope, series[i - 1].scope) != 0)
			buf_printf(out, "\n## %s\n\n| name | type | meaning |\n|---|---|---|\n", series[i].scope);
		buf_printf(out, "| `%s` | %s | ", series[i].name, series[i].type);
		reference_print_text(out, series[i].help);
		buf_append_str(out, " |\n");
	}
}

void reference_print_metrics(struct buf *out)
{
#define PLACE_TRAFFIC "Top level of `/varz`"
#define PLACE_JETSTREAM "`jetstream.stats`"
#define PLACE_API "`jetstream.stats.api`, without the prefix `api_`"
#define PLACE_NODE "`thebes.now`"
#define PLACE_STORE PLACE_NODE
#define PLACE_STAGES "`thebes.stages`"
#define PLACE_COUNTERS "`thebes.counters`"
#define PLACE_HISTOGRAMS "`thebes.histograms`"
#define PLACE_SERVER SCOPE_NODE
	static const struct metric_row {
		const char *name, *labels, *type_name, *place, *help;
		enum metric_type type;
		enum metric_group group;
	} metrics[] = {
#define METRIC(name, type, labels, group, reader, help)                                                                \
	{ #name, labels, TYPE_##type, PLACE_##group, help, METRIC_##type, METRICS_##group },
#include "thebes/metrics.def"
	};
	print_title(out, "Metrics reference",
		"This page lists the Prometheus metrics at `/metrics`, and the matching JSON fields of `/varz`.\n"
		"[Monitoring](../operate/monitoring.md) describes `/metrics` and which values to alert on.",
		"`include/frontends/thebes/metrics.def`");
	buf_append_str(out,
		"\nThe first sections are named after their path in the JSON of `/varz`. \"Exporter-compatible\" "
		"metrics have the names\n"
		"that prometheus-nats-exporter uses.\n\n"
		"Counters reset to 0 when the process starts. In `/varz`, a histogram has `count`, and `mean`, `p50`, "
		"`p90`, `p99`,\n"
		"`p999` and `max` in nanoseconds; these are at most 12.5% too high. In `/metrics`, its buckets double "
		"from\n256 ns to 17 s.\n");
	for (const struct metric_row *row = metrics; row < metrics + COUNT_OF(metrics); row++) {
		bool is_in_varz = row->group != METRICS_SERVER;
		const char *path = metric_exporter_path(row->group);
		if (row == metrics || strcmp(row->place, row[-1].place) != 0)
			buf_printf(out, "\n## %s\n\n%s", row->place,
				is_in_varz ? "| name | in `/metrics` | type | meaning |\n|---|---|---|---|\n"
					   : "| name | type | meaning |\n|---|---|---|\n");
		if (is_in_varz) buf_printf(out, "| `%s` ", row->name);
		buf_append_str(out, "| `");
		metric_name_print(out, row->name, row->type, row->group);
		if (*row->labels) buf_printf(out, "{%s}", row->labels);
		if (path) buf_printf(out, "`, `gnatsd%s%s", path, row->name);
		buf_printf(out, "` | %s | ", row->type_name);
		reference_print_text(out, row->help);
		buf_append_str(out, " |\n");
	}
	print_series(out);
}

/* ---- errors ---- */

struct api_error {
	unsigned code, status;
	const char *name, *text;
};

static int api_error_compare(const void *left, const void *right)
{
	const struct api_error *a = left, *b = right;
	return a->code != b->code ? (int)a->code - (int)b->code : strcmp(a->name, b->name);
}

static void print_api_errors(struct buf *out)
{
	struct api_error errors[] = {
#define JS_ERROR(name, code, status, text) { code, status, #name, text },
#include "thebes/js_error.def"
#undef JS_ERROR
	};
	qsort(errors, COUNT_OF(errors), sizeof errors[0], api_error_compare);
	buf_append_str(out,
		"\n## JetStream API\n\n"
		"Match on `err_code`, which never changes. Codes from 15000 up are specific to Thebes; the others are "
		"those of\nnats-server. Words in braces are placeholders that the server fills in.\n\n"
		"| `err_code` | `code` | `description` |\n|---|---|---|\n");
	for (size_t i = 0; i < COUNT_OF(errors); i++) {
		buf_printf(out, "| %u | %u | ", errors[i].code, errors[i].status);
		reference_print_text(out, errors[i].text);
		if (strchr(errors[i].text, '{') &&
			strlen(errors[i].text) < sizeof "schema {err} ") /* says too little */
			buf_printf(out, " (`%s`)", errors[i].name);
		buf_append_str(out, " |\n");
	}
}

static void print_causes(struct buf *out)
{
	buf_append_str(out,
		"\n## Causes\n\n"
		"Errors of the [REST API](../operate/web.md#http-status-codes-and-errors) and of "
		"[Thebes's own requests](api.md) have a\n`cause`. Later releases may add causes; treat an unknown one "
		"like the first of its status.\n\n"
		"| `cause` | HTTP status | meaning |\n|---|---|---|\n");
#define CAUSE(id, name, status, meaning) buf_printf(out, "| `%s` | %d | %s |\n", name, status, meaning);
#include "thebes/causes.def"
#undef CAUSE
	buf_append_str(out,
		"\nAn error may have these details:\n\n| field | meaning |\n|---|---|\n"
		"| `field` | the refused setting, as the REST API and `thebes apply` name it |\n"
		"| `right`, `station` | the missing permission on a station: `read`, `write`, `manage`, or `any` of "
		"them |\n"
		"| `group` | the group that the user may not read; `*` if the request needs all groups |\n"
		"| `remedy` | how to grant the permission, for people |\n");
}

static void print_wire_errors(struct buf *out)
{
	static const struct {
		bool closes;
		const char *text;
	} errors[] = {
#define WIRE_ERROR(name, closes, text) { closes, text },
#include "thebes/wire_errors.def"
#undef WIRE_ERROR
	};
	buf_append_str(out, "\n## Client protocol\n\n`%q` stands for a quoted value.\n\n"
			    "| `-ERR` | closes the connection |\n|---|---|\n");
	for (size_t i = 0; i < COUNT_OF(errors); i++)
		if (*errors[i].text)
			buf_printf(out, "| `%s` | %s |\n", errors[i].text, errors[i].closes ? "yes" : "no");
}

void reference_print_errors(struct buf *out)
{
	print_title(out, "Error codes",
		"This page lists the causes of errors, the error codes of the JetStream API, and the `-ERR` messages "
		"of the\nNATS client "
		"protocol.",
		"`include/storage/thebes/js_error.def`, `causes.def` and\n`wire_errors.def`");
	print_causes(out);
	print_api_errors(out);
	print_wire_errors(out);
}
