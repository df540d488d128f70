/* SPDX-License-Identifier: Apache-2.0 */
/* Expands the rows OPTIONS and OPTION_SET of operations.def into the list of a command's options. */
#include "option_table.h"

#include "command_table.h"

enum { GROUPED_SETTINGS_MIN = 6 /* a command with fewer has a plain list */ };

enum setting_filter { ALL_SETTINGS = 0, CHANGEABLE = 1, FOR_QUEUES = 2 };

struct option_entry {
	enum { ENTRY_END, ENTRY_OPTION, ENTRY_SET, ENTRY_SETTINGS, ENTRY_ONE_SETTING, ENTRY_WITHOUT } type;
	struct option option;
	unsigned set, filter;
	const struct setting *table;
};

enum {
#define OPTION_SET(name, ...) OPTION_SET_##name,
#include "thebes/operations.def"
};

/* clang-format off */
#define OPTION(long_name, its_kind, word, ...) \
	{ .type = ENTRY_OPTION, .option = { .name = (long_name), .kind = (its_kind), .value = (word), .help = __VA_ARGS__ } }
#define INCLUDE(name) { .type = ENTRY_SET, .set = OPTION_SET_##name }
#define SETTINGS(rows, filters) { .type = ENTRY_SETTINGS, .table = (rows), .filter = (filters) }
#define ONE_SETTING(key) { .type = ENTRY_ONE_SETTING, .option.name = (key) }
#define WITHOUT(long_name) { .type = ENTRY_WITHOUT, .option.name = (long_name) }
#define ENTRIES(...) (const struct option_entry[]) { __VA_ARGS__, { .type = ENTRY_END } }
/* clang-format on */

static const struct option_entry *const option_sets[] = {
#define OPTION_SET(name, ...) ENTRIES(__VA_ARGS__),
#include "thebes/operations.def"
};

static const struct option_entry *const command_entries[COMMAND_NONE + 1] = {
#define OPTIONS(command, ...) [COMMAND_##command] = ENTRIES(__VA_ARGS__),
#include "thebes/operations.def"
};

static const struct option_entry common_entries[COMMON_OPTION_COUNT + 1] = {
#define COMMON_OPTION(member, type, ...) OPTION(__VA_ARGS__),
#include "common_options.def"
};

#undef OPTION
#undef INCLUDE
#undef SETTINGS
#undef ONE_SETTING
#undef WITHOUT
#undef ENTRIES

const struct option *option_table_find(const struct option_table *t, struct slice name)
{
	for (const struct option *d = t->at; d < t->at + t->count; d++)
		if (slice_eq_str(name, d->name)) return d;
	return NULL;
}

/* ---- settings of stations and groups ---- */

const struct setting *option_setting(const struct option *d, const struct setting *table)
{
	const char *name = strncmp(d->name, "no-", 3) == 0 ? d->name + 3 : d->name;
	for (const struct setting *row = table; row->key; row++)
		if (strcmp(row->option + strlen("--"), name) == 0) return row;
	return NULL;
}

static enum setting_heading setting_heading(const struct setting *row)
{
	while (row->heading == HEADING_NONE) row--; /* the first row of each table has one */
	return row->heading;
}

static struct option option_of_setting(const struct setting *row)
{
	static const enum option_kind kinds[] = { [SETTING_FLAG] = FLAG,
		[SETTING_WORD] = WORD,
		[SETTING_TEXT] = TEXT,
		[SETTING_NUMBER] = NUMBER,
		[SETTING_SIZE] = SIZE,
		[SETTING_DURATION] = TIME,
		[SETTING_TEXTS] = ITEMS,
		[SETTING_DURATIONS] = ITEMS };
	return (struct option) { .name = row->option + strlen("--"),
		.kind = kinds[row->type],
		.value = row->value,
		.help = row->help,
		.fallback = row->fallback };
}

/* ---- expanding the entries ---- */

/* An option without `help` only reserves its name. */
static void option_table_add(struct option_table *t, struct option d)
{
	if (option_table_find(t, slice_of_str(d.name))) return;
	ASSERT(t->count < COUNT_OF(t->at));
	t->at[t->count++] = d;
}

static void option_table_add_settings(struct option_table *t, const struct setting *table, unsigned filter)
{
	for (const struct setting *row = table; row->key; row++) {
		/* `thebes schema attach` takes the place of the options for a schema. */
		if (slice_has_prefix(slice_of_str(row->key), SLICE("schema"))) continue;
		if ((filter & CHANGEABLE) && !SETTING_IS_CHANGEABLE(row->change)) continue;
		if ((filter & FOR_QUEUES) && !setting_is_for_queues(row)) continue;

		/* A queue cannot have a tier: its commands parse those options only so that the server explains the refusal. */
		struct option d = option_of_setting(row);
		d.is_hidden = (filter & FOR_QUEUES) && setting_heading(row) == HEADING_TIER;
		option_table_add(t, d);
	}
}

static void option_table_expand(struct option_table *t, const struct option_entry *entries)
{
	for (const struct option_entry *e = entries; e && e->type != ENTRY_END; e++) {
		if (e->type == ENTRY_SET)
			option_table_expand(t, option_sets[e->set]);
		else if (e->type == ENTRY_SETTINGS)
			option_table_add_settings(t, e->table, e->filter);
		else if (e->type == ENTRY_ONE_SETTING)
			option_table_add(t, option_of_setting(setting_find(e->option.name)));
		else
			option_table_add(t, e->option);
	}
}

/* ---- the order of the help ---- */

static const char *const heading_titles[HEADING_COUNT] = {
	[HEADING_STORAGE] = "Storage and replication",
	[HEADING_RETENTION] = "Retention",
	[HEADING_RETRIES] = "Leases and retries",
	[HEADING_DELIVERY] = "Ordering, limits and filters",
	[HEADING_MESSAGES] = "Subjects, priorities and deduplication",
	[HEADING_DEAD_LETTERS] = "Dead letters (DLQ)",
	[HEADING_TIER] = "Tiered storage",
	[HEADING_ORIGINS] = "Mirrors and sources",
	[HEADING_ADVANCED] = "Advanced",
};

/* Appends the options of `from` that belong to this setting, or for NULL to none. */
static void option_table_take(struct option_table *t, const struct option_table *from,
	const struct setting *const *settings, const struct setting *row, const char **heading)
{
	for (size_t i = 0; i < from->count; i++) {
		if (settings[i] != row || !from->at[i].help) continue;
		t->headings[t->count] = *heading;
		t->at[t->count++] = from->at[i];
		*heading = NULL;
	}
}

static void option_table_sort(struct option_table *t, const struct option_table *declared)
{
	const struct setting *settings[OWN_OPTIONS_MAX] = { 0 }, *const tables[] = { station_settings, group_settings };
	size_t setting_count = 0;
	for (size_t i = 0; i < declared->count; i++) {
		for (size_t k = 0; k < COUNT_OF(tables) && !settings[i]; k++)
			settings[i] = option_setting(&declared->at[i], tables[k]);
		setting_count += settings[i] != NULL;
	}
	if (setting_count < GROUPED_SETTINGS_MIN) memset(settings, 0, sizeof settings);

	const char *title = NULL;
	option_table_take(t, declared, settings, NULL, &title);
	for (enum setting_heading h = HEADING_STORAGE; h < HEADING_COUNT && setting_count >= GROUPED_SETTINGS_MIN;
		h++) {
		title = heading_titles[h];
		for (size_t k = 0; k < COUNT_OF(tables); k++)
			for (const struct setting *row = tables[k]; row->key; row++)
				if (setting_heading(row) == h) option_table_take(t, declared, settings, row, &title);
	}
}

void option_table_init(struct option_table *t, const struct command *c)
{
	struct option_table declared = { 0 };
	option_table_expand(&declared, c ? command_entries[c->id] : common_entries);
	t->count = 0;
	option_table_sort(t, &declared);

	const char *verb = c ? cli_command_verb(c) : NULL;
	const bool keeps_settings = verb && strcmp(verb, "set") == 0;
	for (struct option *d = t->at; d < t->at + t->count; d++)
		if (keeps_settings || !d->fallback) d->fallback = "";
}
