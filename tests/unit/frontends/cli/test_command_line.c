/* SPDX-License-Identifier: Apache-2.0 */
/* The help is made from tables that many features extend. These cases keep its examples true, and its topics complete. */
#include "check.h"

#include "command_line.h"
#include "thebes/conf.h"

enum { WORDS_MAX = 64 };

struct words {
	char text[1024];
	char *at[WORDS_MAX];
	int count;
};

/* Splits like a shell, from the word `thebes` up to a pipe, a redirection, a comment or the end of the line. */
static void words_split(struct words *w, const char *line)
{
	const char *p = strstr(line, "thebes ");
	char *to = w->text, quote = 0;
	bool is_in_word = false;
	while (p && strchr("&|", p[strlen("thebes ")]))
		p = strstr(p + 1, "thebes ");   /* an argument of another program */
	ASSERT(p && p < strchrnul(line, '\n')); /* each line of the examples runs thebes */
	w->count = 0;

	for (; *p && *p != '\n' && (quote || !strchr("|<>;&)", *p)) && (is_in_word || *p != '#'); p++) {
		assert_true(w->count < WORDS_MAX && to + 2 < w->text + sizeof w->text);
		if (!quote && *p == ' ') {
			if (is_in_word) *to++ = '\0';
			is_in_word = false;
			continue;
		}
		if (!is_in_word) w->at[w->count++] = to;
		is_in_word = true;
		if (quote ? *p == quote : *p == '\'' || *p == '"')
			quote = quote ? '\0' : *p;
		else if (*p == '\\' && quote != '\'')
			*to++ = *++p;
		else
			*to++ = *p;
	}
	*to = '\0';
	assert_int_equal(quote, 0);
	ASSERT(w->count > 1);
}

static bool server_flags_parse(struct words *w)
{
	struct conf_command cmd;
	conf_command_parse(&cmd, w->count - 1, (const char *const *)w->at + 1, "thebes server", "0");
	const bool is_valid = cmd.verdict != CONF_END;
	conf_command_deinit(&cmd);
	return is_valid;
}

static bool help_page_exists(const struct options *o)
{
	FILE *nowhere = fopen("/dev/null", "w");
	assert_non_null(nowhere);
	const int code = help_print(o, nowhere, o->args + 1, o->arg_count - 1);
	(void)fclose(nowhere);
	return code == EXIT_DONE;
}

/* Returns the words of the command that the line runs, or "" if the line is wrong. */
static const char *line_parse(const char *line)
{
	struct words w;
	struct options o = { 0 };
	struct repeats repeats = { 0 };
	words_split(&w, line);
	if (strcmp(w.at[1], "server") == 0) return server_flags_parse(&w) ? "server" : "";

	const bool is_read = command_line_read(&o, &repeats, w.count, w.at);
	repeats_deinit(&repeats);
	if (!is_read) return "";
	if (strcmp(o.args[0], "version") == 0) return "version";
	if (strcmp(o.args[0], "help") == 0) return help_page_exists(&o) ? "help" : "";
	const struct command *c = command_line_select(&o);
	return c ? c->words : "";
}

static void each_command_has_an_example_and_all_examples_parse(void **state)
{
	(void)state;
	for (const struct command *c = cli_commands; c < cli_commands + cli_command_count; c++) {
		bool has_own = false;
		for (const char *line = c->examples; *line; line = strchr(line, '\n') + 1) {
			if (!strchr(line, '\n')) fail_msg("end each example of `%s` with \\n", c->words);
			const char *words = line_parse(line);
			if (!*words) fail_msg("this example does not parse: %.*s", (int)strcspn(line, "\n"), line);
			has_own |= strcmp(words, c->words) == 0;
		}
		if (!has_own)
			fail_msg("add an example \"thebes %s ...\\n\" to its row in include/base/thebes/operations",
				c->words);
	}
}

static void the_first_commands_parse(void **state)
{
	(void)state;
#define FIRST_COMMAND(line, summary) assert_string_not_equal(line_parse(line), "");
#define TOPIC(name, summary, sections)
#include "topics.def"
}

static void each_command_is_in_one_topic(void **state)
{
	(void)state;
	for (const struct command *c = cli_commands; c < cli_commands + cli_command_count; c++) {
		unsigned count = 0;
		for (size_t i = 0; i < cli_topic_count; i++) {
			count += cli_topics[i].summary && cli_topic_has(&cli_topics[i], c);
			if (slice_eq_str(cli_command_noun(c), cli_topics[i].name))
				fail_msg("`%s` hides the topic of that name: rename it in src/frontends/cli/topics.def",
					c->words);
		}
		if (count != 1)
			fail_msg("name the section of `%s` in exactly one TOPIC of src/frontends/cli/topics.def",
				c->words);
	}
}

static void an_alias_replaces_only_a_verb(void **state)
{
	static const char *const cases[][2] = {
		{ "thebes station list", "station ls" },
		{ "thebes station create delete", "station add" },
		{ "thebes -j station delete list -y", "station rm" },
		{ "thebes group show show list", "group info" },
		{ "thebes dls show orders 7", "dls show" },
		{ "thebes dls show orders", "dls info" },
		{ "thebes mqtt show sensor", "mqtt info" },
		{ "thebes produce list create", "produce" },
		{ "thebes audit delete", "audit" },
		{ "thebes history list", "history" },
		{ "thebes user show ann", "" },
		{ "thebes cluster delete n1", "" },
		{ "thebes list", "" },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) assert_string_equal(line_parse(cases[i][0]), cases[i][1]);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_command_has_an_example_and_all_examples_parse),
		cmocka_unit_test(the_first_commands_parse),
		cmocka_unit_test(each_command_is_in_one_topic),
		cmocka_unit_test(an_alias_replaces_only_a_verb),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
