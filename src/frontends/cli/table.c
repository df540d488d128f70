/* SPDX-License-Identifier: Apache-2.0 */
/* The parser, the help, completion and the manual must agree on commands and options. So all of them look these up here,
 * in arrays made from the tables. */
#include "cli_internal.h"

#define COMMAND_LIST(...) ((const uint16_t[]) { __VA_ARGS__ COMMAND_COUNT })
#define FOR(function) COMMAND_##function,
#define FOR_IF(condition, function) (condition) ? COMMAND_##function : COMMAND_NONE,
#define ANY COMMAND_ANY,
#define FOR_SETTING(noun, change) FOR(noun##_add) FOR_IF(SETTING_IS_CHANGEABLE(change), noun##_set)

/* The other commands that take the option of a setting. */
static const uint16_t *const further_uses[OPTION_COUNT] = {
	[OPTION_replicas] = COMMAND_LIST(FOR(region_follow) FOR(restore) FOR(move_mirror) FOR(move_switch) FOR(kv_add)),
	[OPTION_ack_wait] = COMMAND_LIST(FOR(station_add)),
	[OPTION_auto_renew] = COMMAND_LIST(FOR(station_add)),
	[OPTION_retry_delay] = COMMAND_LIST(FOR(station_add)),
	[OPTION_max_deliveries] = COMMAND_LIST(FOR(station_add)),
	[OPTION_per_key] = COMMAND_LIST(FOR(station_add)),
	[OPTION_rate] = COMMAND_LIST(FOR(station_add)),
	[OPTION_max_bytes] = COMMAND_LIST(FOR(kv_add)),
	[OPTION_origin_domain] = COMMAND_LIST(FOR(move_mirror) FOR(move_switch)),
	[OPTION_where] = COMMAND_LIST(FOR(query) FOR(flow_add) FOR(flow_set) FOR(flow_test) FOR(consume) FOR(dls_ls)
			FOR(dls_resend) FOR(dls_copy) FOR(dls_rm)),
};

const struct option cli_options[OPTION_COUNT] = {
#define OPTION(name, letter, field, kind, value, fallback, env, uses, help)                                            \
	{ name, letter, kind, offsetof(struct options, field), value, fallback, env, COMMAND_LIST(uses), help },
#include "options.def"
#undef OPTION
};

const struct command cli_commands[] = {
#define COMMAND(function, words, arguments, least, most, section, help, examples)                                      \
	{ words, arguments, least, most, cli_##function, true, section, help, examples, COMMAND_##function },
#define OFFLINE_COMMAND(function, words, arguments, least, most, section, help, examples)                              \
	{ words, arguments, least, most, cli_##function, false, section, help, examples, COMMAND_##function },
#define HELP_ONLY(words, arguments, section, help, examples)                                                           \
	{ words, arguments, 0, 0, NULL, false, section, help, examples, COMMAND_NONE },
#include "thebes/operations.def"
};
const size_t cli_command_count = COUNT_OF(cli_commands);

const struct topic cli_topics[] = {
#define TOPIC(name, summary, sections) { name, summary, sections },
#define FIRST_COMMAND(line, summary)
#include "topics.def"
};
const size_t cli_topic_count = COUNT_OF(cli_topics);

/* Second names of verbs. Each works for every noun that has the verb, unless the noun has a command of that name. */
static const struct {
	const char *alias, *verb;
} aliases[] = { { "list", "ls" }, { "create", "add" }, { "delete", "rm" }, { "show", "info" } };

/* ---- commands ---- */

bool cli_word_is_listed(const char *list, struct slice word)
{
	for (struct slice left = slice_of_str(list); left.n;) {
		ptrdiff_t end = slice_find(left, '|');
		struct slice one = end < 0 ? left : slice_first(left, (size_t)end);
		if (slice_eq(one, word)) return true;
		left = slice_from(left, one.n + 1);
	}
	return false;
}

struct slice cli_command_noun(const struct command *c) { return slice_of(c->words, strcspn(c->words, " ")); }

const char *cli_command_verb(const struct command *c)
{
	const char *space = strchr(c->words, ' ');
	return space ? space + 1 : NULL;
}

unsigned cli_command_word_count(const struct command *c) { return cli_command_verb(c) ? 2 : 1; }

bool cli_command_is_first_of_noun(const struct command *c)
{
	for (const struct command *earlier = cli_commands; earlier < c; earlier++)
		if (slice_eq(cli_command_noun(earlier), cli_command_noun(c))) return false;
	return true;
}

/* A command of one word also matches any `verb`, which is then its first argument. */
static const struct command *command_named(struct slice noun, const char *verb /* may be NULL */)
{
	for (const struct command *c = cli_commands; c < cli_commands + cli_command_count; c++) {
		const char *own = cli_command_verb(c);
		if (slice_eq(cli_command_noun(c), noun) && (!own || (verb && strcmp(own, verb) == 0))) return c;
	}
	return NULL;
}

const char *cli_verb_of_alias(const char *word)
{
	for (size_t i = 0; i < COUNT_OF(aliases); i++)
		if (strcmp(word, aliases[i].alias) == 0) return aliases[i].verb;
	return NULL;
}

const char *cli_command_alias(const struct command *c)
{
	const char *verb = cli_command_verb(c);
	for (size_t i = 0; verb && i < COUNT_OF(aliases); i++)
		if (strcmp(verb, aliases[i].verb) == 0 && !command_named(cli_command_noun(c), aliases[i].alias))
			return aliases[i].alias;
	return NULL;
}

const struct command *cli_command_find(const char *const *words, unsigned count)
{
	ASSERT(count > 0);
	const struct command *c = command_named(slice_of_str(words[0]), count > 1 ? words[1] : NULL);
	return c || count == 1 ? c : command_named(slice_of_str(words[0]), cli_verb_of_alias(words[1]));
}

bool cli_topic_has(const struct topic *topic, const struct command *c)
{
	while (!*c->section && c > cli_commands) c--;
	return cli_word_is_listed(topic->sections, slice_of(c->section, strcspn(c->section, ":")));
}

/* ---- options ---- */

static const struct {
	size_t option;
	const uint16_t *uses;
	enum kind kind;
	const char *value, *help;
} variants[] = {
#define VARIANT(field, uses, kind, value, help) { OPTION_##field, COMMAND_LIST(uses), kind, value, help },
#include "option_variants.def"
#undef VARIANT
};

static bool command_is_listed(const uint16_t *list, unsigned command)
{
	for (; list && *list != COMMAND_COUNT; list++)
		if (*list == command || *list == COMMAND_ANY) return command != COMMAND_NONE;
	return false;
}

bool cli_option_is_common(size_t option) { return cli_options[option].uses[0] == COMMAND_ANY; }

bool cli_option_is_for(size_t option, unsigned command)
{
	if (option == OPTION_login_token_file && command != COMMAND_ANY &&
		command_is_listed(cli_options[OPTION_token_file].uses, command))
		return false;
	return command_is_listed(cli_options[option].uses, command) || command_is_listed(further_uses[option], command);
}

struct option cli_option_of_command(size_t option, unsigned command)
{
	struct option d = cli_options[option];
	const bool keeps_settings = command == COMMAND_station_set || command == COMMAND_group_set;
	if (keeps_settings && !cli_option_is_common(option)) d.fallback = "";
	for (size_t i = 0; i < COUNT_OF(variants); i++) {
		if (variants[i].option != option || !command_is_listed(variants[i].uses, command)) continue;
		d.kind = variants[i].kind;
		d.value = variants[i].value;
		d.help = variants[i].help;
		d.fallback = "";
	}
	return d;
}

const char *const cli_value_descriptions[] = {
	[FLAG] = "nothing",
	[TEXT] = "a text",
	[LIST] = "a text",
	[ITEMS] = "a list, separated by commas",
	[NUMBER] = "a number",
	[SIZE] = "a size such as 64KiB or 1G",
	[TIME] = "a duration such as 30s, 1h or 7d",
};
