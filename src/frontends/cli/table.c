/* SPDX-License-Identifier: Apache-2.0 */
/* The commands of operations.def and the rows of options.def as arrays. */
#include "cli_internal.h"

#define COMMAND_LIST(...) ((const uint16_t[]) { __VA_ARGS__ COMMAND_COUNT })
#define FOR(function) COMMAND_##function,
#define FOR_IF(condition, function) (condition) ? COMMAND_##function : COMMAND_NONE,
#define ANY COMMAND_ANY,
#define FOR_SETTING(noun, change) FOR(noun##_add) FOR_IF(SETTING_IS_CHANGEABLE(change), noun##_set)

/* The other commands that take the option of a setting. */
static const uint16_t *const further_uses[OPTION_COUNT] = {
	[OPTION_replicas] = COMMAND_LIST(FOR(region_follow) FOR(restore) FOR(move_mirror) FOR(move_switch)),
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
#define HELP_ONLY(words, arguments, section, help)                                                                     \
	{ words, arguments, 0, 0, NULL, false, section, help, "", COMMAND_NONE },
#include "thebes/operations.def"
};
const size_t cli_command_count = COUNT_OF(cli_commands);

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
