/* SPDX-License-Identifier: Apache-2.0 */
/* conf_print — docs/reference/config.md and conf/thebes.conf, generated from the rows so that they match the code. */
#include "conf_table.h"

const char *conf_row_type_text(const struct conf_row *row)
{
	static const char *const texts[] = {
		[CONF_BOOL] = "true or false",
		[CONF_INT] = "number",
		[CONF_LIMIT] = "size",
		[CONF_SIZE] = "size",
		[CONF_DURATION] = "duration",
		[CONF_STRING] = "string",
		[CONF_STRINGS] = "string or array of strings",
		[CONF_CERTS] = "array of maps with cert_file and key_file",
		[CONF_PORT] = "port",
		[CONF_LISTEN] = "\"host:port\" or a port",
		[CONF_CUSTOM] = "",
		[CONF_BLOCK] = "map",
		[CONF_LATER] = "",
	};
	ASSERT((unsigned)row->type < COUNT_OF(texts));
	if (row->flags & CONF_OR_AUTO) return "number or auto";
	if (row->flags & CONF_OR_OPTIONAL) return "true, false or optional";
	return row->type == CONF_CUSTOM ? row->expects : texts[row->type];
}

bool conf_row_has_bounds(const struct conf_row *row)
{
	return row->type == CONF_INT || row->type == CONF_LIMIT || row->type == CONF_SIZE || row->type == CONF_DURATION;
}

/* Prints a size in the largest binary unit that divides it. */
static void size_print(struct buf *out, int64_t v)
{
	static const char *const units[] = { "", " KiB", " MiB", " GiB", " TiB" };
	size_t unit = 0;
	for (; v != 0 && v % 1024 == 0 && unit + 1 < COUNT_OF(units); unit++) v /= 1024;
	buf_printf(out, "%lld%s", (long long)v, units[unit]);
}

static void bound_print(struct buf *out, const struct conf_row *row, int64_t v)
{
	if (row->type == CONF_DURATION)
		duration_print(out, v);
	else if (row->type == CONF_INT)
		buf_printf(out, "%lld", (long long)v);
	else
		size_print(out, v);
}

void conf_row_print_bounds(struct buf *out, const struct conf_row *row)
{
	bound_print(out, row, row->min);
	buf_append_str(out, " … ");
	bound_print(out, row, row->max);
}

/* Durations are quoted, because an unquoted 2m is the number 2,000,000. */
void conf_row_print_default(struct buf *out, const struct conf_row *row)
{
	bool is_text = row->type == CONF_STRING || row->type == CONF_DURATION;
	if (row->type == CONF_CUSTOM)
		is_text = strcmp(row->expects, "a string") == 0 || strstr(row->expects, "duration");
	buf_printf(out, is_text ? "\"%s\"" : "%s", row->fallback);
}

/* Wraps text at `width` columns, each line after `prefix`. */
static void print_wrapped(struct buf *out, const char *prefix, const char *text, size_t width)
{
	struct slice rest = slice_of_str(text);
	while (rest.n) {
		size_t n = size_min(rest.n, width);
		while (n < rest.n && n > 0 && rest.p[n] != ' ') n--;
		if (n == 0) n = rest.n;
		buf_printf(out, "%s%.*s\n", prefix, (int)n, (const char *)rest.p);
		rest = slice_from(rest, n < rest.n ? n + 1 : n);
	}
}

/* ---- docs/reference/config.md ---- */

enum { DOCS_WIDTH = 120 };

static void docs_row(struct buf *out, const struct conf_row *row)
{
	buf_printf(out, "| `%s`", row->name);
	for (struct slice rest = slice_of_str(row->aliases); rest.n;) {
		ptrdiff_t space = slice_find(rest, ' ');
		struct slice one = space < 0 ? rest : slice_first(rest, (size_t)space);
		buf_printf(out, " `%.*s`", SLICE_FMT(one));
		rest = slice_from(rest, one.n + 1);
	}
	buf_printf(out, " | %s | ", conf_row_type_text(row));
	if (row->fallback && *row->fallback) {
		buf_append_byte(out, '`');
		conf_row_print_default(out, row);
		buf_append_byte(out, '`');
	}
	buf_append_str(out, " | ");
	if (conf_row_has_bounds(row)) conf_row_print_bounds(out, row);
	buf_printf(out, " | %s | %s%s |\n", row->flags & CONF_RELOAD ? "yes" : "", row->text,
		row->flags & CONF_OURS ? " *Thebes only.*" : "");
}

static void docs_section(struct buf *out, enum conf_section section)
{
	const struct conf_section_row *s = conf_section_of(section);
	size_t count, known = 0;
	const struct conf_row *rows = conf_rows(&count);
	for (size_t i = 0; i < count; i++) known += rows[i].section == section && rows[i].type != CONF_LATER;
	if (known == 0) return;
	if (*s->title)
		buf_printf(out, "\n## `%s`\n", s->title);
	else
		buf_append_str(out, "\n## Top level\n");
	buf_append_byte(out, '\n');
	print_wrapped(out, "", s->text, DOCS_WIDTH);
	buf_append_str(out, "\n| key | value | default | bounds | reload | |\n|---|---|---|---|---|---|\n");
	for (size_t i = 0; i < count; i++) {
		bool is_later = rows[i].type == CONF_LATER || (rows[i].flags & (CONF_WARNS | CONF_REFUSES));
		if (rows[i].section == section && !is_later) docs_row(out, &rows[i]);
	}
}

static void docs_later(struct buf *out, unsigned flag, const char *title, const char *text)
{
	size_t count;
	const struct conf_row *rows = conf_rows(&count);
	buf_printf(out, "\n### %s\n\n%s\n\n", title, text);
	for (size_t i = 0; i < count; i++) {
		if (!(rows[i].flags & flag)) continue;
		struct buf item = { 0 };
		buf_append_str(&item, "- `");
		conf_row_path(&item, &rows[i]);
		buf_printf(&item, "`: %s", rows[i].text);
		print_wrapped(out, "", buf_str(&item), DOCS_WIDTH);
		buf_deinit(&item);
	}
}

void conf_print_syntax(struct buf *out)
{
	buf_append_str(out,
		"The syntax is that of nats-server's configuration file: `key: value`, `key = value`, `key value` or "
		"`key { … }`, one per\n"
		"line or separated by `,` or `;`. Arrays are written in `[ ]`. Comments start with `#` or `//`. Keys "
		"are not\n"
		"case-sensitive. `include \"file\"` reads another file, relative to this one. `$NAME` is replaced by "
		"the value of a key\n"
		"defined above, or of an environment variable.\n\n"
		"- **size**: a number with an optional unit: `k m g t p e` are powers of 1000, `kb mb …`, `kib mib …` "
		"of 1024.\n"
		"- **duration**: `\"2m\"`, `\"1h30m\"`, `\"500ms\"`. Use quotes, because `2m` without quotes is the "
		"number 2,000,000. A plain\n"
		"  number means seconds, with a warning.\n"
		"- **reload**: a running server applies a change of this key on SIGHUP. If another key has changed, it "
		"rejects the whole\n"
		"  file.\n\n"
		"An unknown key, a value of the wrong type or a value outside its bounds is an error that names file, "
		"line, column and\n"
		"key. `-t` checks a file and exits. It prints all warnings, and fails for those that nats-server gives "
		"too: an empty\n"
		"file, a number in the place of a duration, and `cluster.authorization.permissions`.\n");
}

void conf_print_docs(struct buf *out)
{
	buf_append_str(out,
		"# Configuration reference\n\n"
		"This page lists the server's command-line flags and all keys of its configuration file, with their "
		"defaults and whether\n"
		"a reload applies them.\n\n"
		"This page is generated from `src/base/conf/conf.def` (CMake target `generate`); change it there.\n\n");
	conf_print_syntax(out);
	buf_append_str(out,
		"\n## Command line\n\n"
		"Flags override the file. Under the name `nats-server` the binary behaves as `thebes server`.\n\n```");
	conf_print_usage(out, "thebes server");
	buf_append_str(out, "```\n");
	for (int s = 0; s < SECTION_COUNT; s++) docs_section(out, (enum conf_section)s);
	buf_append_str(out, "\n## Keys of nats-server that have no effect yet\n");
	docs_later(out, CONF_REFUSES, "Rejected",
		"Ignoring these keys could do harm, so a file that contains one is rejected.");
	docs_later(out, CONF_WARNS, "Ignored with a warning",
		"The server accepts these keys, so that you can use a file of nats-server without changes.");
	docs_later(out, CONF_SILENT, "Ignored",
		"These keys have no meaning for this server, or belong to a map that is already rejected or ignored "
		"with a warning.");
}

/* ---- conf/thebes.conf ---- */

enum { INDENT = 4, COMMENT_WIDTH = 110 };

/* The settings of the installed service that are not defaults. The installation inserts the directory. */
static const struct {
	enum conf_section section;
	const char *name, *value, *reason;
} service_settings[] = {
	{ SECTION_TOP, "host", "\"127.0.0.1\"",
		"Only programs on this machine can connect. Configure users (authorization) and tls before you change "
		"it." },
	{ SECTION_TOP, "lame_duck_duration", "\"30s\"", "The unit thebes.service allows 60 seconds for a stop." },
	{ SECTION_TOP, "lame_duck_grace_period", "\"5s\"", NULL },
	{ SECTION_TOP, "logtime", "false", "The journal adds the time." },
	{ SECTION_JETSTREAM, "store_dir", "\"@THEBES_STATE_DIR@\"", NULL },
	{ SECTION_WEB, "listen", "\"127.0.0.1:9000\"", NULL },
	{ SECTION_WEB, "optional", "true", NULL },
};

/* Returns the index of a row in service_settings, or its size. */
static size_t service_setting(const struct conf_row *row)
{
	size_t i = 0;
	while (i < COUNT_OF(service_settings) &&
		(service_settings[i].section != row->section || strcmp(service_settings[i].name, row->name) != 0))
		i++;
	return i;
}

static bool is_in_service(enum conf_section section)
{
	for (size_t i = 0; i < COUNT_OF(service_settings); i++)
		if (service_settings[i].section == section) return true;
	return false;
}

static void example_row(struct buf *out, const struct conf_row *row, unsigned depth, bool for_service)
{
	int indent = (int)(INDENT * depth);
	size_t setting = for_service ? service_setting(row) : COUNT_OF(service_settings);
	struct buf prefix = { 0 };
	buf_printf(&prefix, "%*s# ", indent, "");
	buf_append_byte(out, '\n');
	print_wrapped(out, buf_str(&prefix), row->text, COMMENT_WIDTH);
	if (setting < COUNT_OF(service_settings) && service_settings[setting].reason)
		print_wrapped(out, buf_str(&prefix), service_settings[setting].reason, COMMENT_WIDTH);
	buf_deinit(&prefix);
	if (setting < COUNT_OF(service_settings)) {
		buf_printf(out, "%*s%s: %s\n", indent, "", row->name, service_settings[setting].value);
	} else if (row->fallback && *row->fallback) {
		buf_printf(out, "%*s#%s: ", indent, "", row->name);
		conf_row_print_default(out, row);
		buf_append_byte(out, '\n');
	} else {
		buf_printf(out, "%*s# %s: not set. Expects: %s.\n", indent, "", row->name, conf_row_type_text(row));
	}
}

static void example_rows(struct buf *out, enum conf_section section, unsigned depth, bool for_service)
{
	size_t count;
	const struct conf_row *rows = conf_rows(&count);
	for (size_t i = 0; i < count; i++) {
		bool is_plain =
			rows[i].type != CONF_LATER && rows[i].type != CONF_BLOCK && !(rows[i].flags & CONF_SPELLING);
		if (rows[i].section == section && is_plain && rows[i].block == SECTION_COUNT)
			example_row(out, &rows[i], depth, for_service);
	}
}

/* Prints a block with its nested blocks. */
static void example_block(
	struct buf *out, const char *name, enum conf_section section, unsigned depth, bool for_service)
{
	size_t count;
	const struct conf_row *rows = conf_rows(&count);
	struct buf prefix = { 0 };
	buf_printf(&prefix, "%*s# ", (int)(INDENT * depth), "");
	buf_append_byte(out, '\n');
	print_wrapped(out, buf_str(&prefix), conf_section_of(section)->text, COMMENT_WIDTH);
	buf_deinit(&prefix);
	const char *mark = for_service && is_in_service(section) ? "" : "#";
	buf_printf(out, "%*s%s%s {\n", (int)(INDENT * depth), "", mark, name);
	example_rows(out, section, depth + 1, for_service);
	for (size_t i = 0; i < count; i++) /* a callout has no defaults, and an empty one is an error */
		if (rows[i].section == section && rows[i].type == CONF_BLOCK && rows[i].block != SECTION_CALLOUT)
			example_block(out, rows[i].name, rows[i].block, depth + 1, for_service);
	buf_printf(out, "%*s%s}\n", (int)(INDENT * depth), "", mark);
}

static void example_print(struct buf *out, bool for_service)
{
	example_rows(out, SECTION_TOP, 0, for_service);
	example_block(out, "authorization", SECTION_AUTHORIZATION, 0, for_service);
	buf_append_str(out,
		"\n# Instead of one user, a list; and instead of the list, accounts, each with users of its own:\n"
		"#   authorization {\n"
		"#     users: [\n"
		"#       { user: ann, password: \"$2a$11$…\", permissions: { publish: [\"orders.>\"], subscribe: "
		"[\"_INBOX.>\"] } }\n"
		"#     ]\n"
		"#   }\n"
		"#   accounts {\n"
		"#     shop { users: [ { user: ann, password: secret } ], jetstream: enabled }\n"
		"#     audit { users: [ { user: bob, password: secret } ] }\n"
		"#   }\n");
	example_block(out, "tls", SECTION_TLS, 0, for_service);
	example_block(out, "jetstream", SECTION_JETSTREAM, 0, for_service);
	example_block(out, "journal", SECTION_JOURNAL, 0, for_service);
	example_block(out, "websocket", SECTION_WEBSOCKET, 0, for_service);
	example_block(out, "mqtt", SECTION_MQTT, 0, for_service);
	example_block(out, "web", SECTION_WEB, 0, for_service);
	example_block(out, "memphis", SECTION_MEMPHIS, 0, for_service);
	example_block(out, "tracing", SECTION_TRACING, 0, for_service);
}

void conf_print_example(struct buf *out)
{
	buf_append_str(out,
		"# Thebes: every key with its default. A line that starts with # and no space is a "
		"setting; remove the # to change it.\n"
		"# This file is generated from src/base/conf/conf.def. docs/reference/config.md has more details, and "
		"the effect of nats-server's other keys.\n");
	example_print(out, false);
}

void conf_print_service(struct buf *out)
{
	buf_append_str(out,
		"# Configuration of the service thebes: every key with its default, or its value for this service.\n"
		"# A line that starts with # and no space is a setting; remove the # to change it.\n"
		"#\n"
		"# man thebes.conf             describes every key, and the effect of nats-server's other keys\n"
		"# thebes server -t -c FILE    checks a file\n"
		"# systemctl reload thebes     applies a change; the log names keys that need a restart\n");
	example_print(out, true);
}
