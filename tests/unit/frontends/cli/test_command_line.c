/* SPDX-License-Identifier: Apache-2.0 */
/* The help is made from tables that many features extend. These cases keep its examples true, and its topics complete. */
#include "check.h"
#include "command_table.h"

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
	ASSERT(nowhere);
	const int code = help_print(o, nowhere, o->args + 1, o->arg_count - 1);
	(void)fclose(nowhere);
	return code == EXIT_DONE;
}

struct parsed {
	struct words words;
	struct command_line line;
};

/* Returns the words of the command that the text runs, or "" if it is wrong. */
static const char *parsed_init(struct parsed *p, const char *text)
{
	const struct options *o = &p->line.options;
	*p = (struct parsed) { 0 };
	words_split(&p->words, text);
	if (strcmp(p->words.at[1], "server") == 0) return server_flags_parse(&p->words) ? "server" : "";

	if (!command_line_read(&p->line, p->words.count, p->words.at)) return "";
	if (strcmp(o->args[0], "version") == 0) return "version";
	if (strcmp(o->args[0], "help") == 0) return help_page_exists(o) ? "help" : "";
	const struct command *c = command_line_select(&p->line);
	return c ? c->words : "";
}

static const char *line_parse(const char *text)
{
	struct parsed p;
	const char *words = parsed_init(&p, text);
	command_line_deinit(&p.line);
	return words;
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
		{ "thebes dls show orders 7", "dlq show" },
		{ "thebes dlq show orders", "dlq info" },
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

static void only_the_command_decides_whether_an_option_takes_a_value(void **state)
{
	static const char *const cases[][2] = {
		{ "thebes --queue station add mails", "station add" },
		{ "thebes --queue station sub mails", "sub" },
		{ "thebes --group sub consume orders", "consume" },
		{ "thebes -f consume orders", "consume" },
		{ "thebes -f all.yaml apply", "apply" },
		{ "thebes --window 1m flow set totals", "flow set" },
		{ "thebes --window 1m produce orders", "" },
		{ "thebes history --kind change events", "history events" },
		{ "thebes -- station ls", "station ls" },
		{ "thebes dlq show orders --raw", "" },
		{ "thebes -y station ls", "" },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) assert_string_equal(line_parse(cases[i][0]), cases[i][1]);
}

static void an_own_option_hides_a_common_one(void **state)
{
	struct parsed p;
	(void)state;
	assert_string_equal(parsed_init(&p, "thebes --token-file t tier set cold"), "tier set");
	assert_string_equal(option_text(&p.line.options, "token-file"), "t");
	assert_false(p.line.options.given[OPTION_login_token_file]);
	command_line_deinit(&p.line);
}

static void given_options_become_fields(void **state)
{
	static const char *const cases[][2] = {
		{ "thebes alert set a", "{}" },
		{ "thebes alert set a --on lag --on disk,tier --for 1s --station ''",
			"{\"for\":1000000000,\"station\":\"\",\"triggers\":[\"lag\",\"disk\",\"tier\"]}" },
		{ "thebes flow add f --input a=b=c --set '' --paused",
			"{\"inputs\":{\"a\":\"b=c\"},\"paused\":true,\"set\":[]}" },
		{ "thebes user set ann --application --no-payloads --account ''",
			"{\"user_type\":\"application\",\"view_payloads\":false}" },
		{ "thebes connector set c --secret-file '' --tls-ca-file ''", "{\"secret\":null}" },
		{ "thebes quota set --msgs-per-sec 18446744073709551615", "{\"msgs_per_sec\":9223372036854775807}" },
		{ "thebes quota set --refuse --no-refuse", NULL },
		{ "thebes flow set f --input a", NULL },
		{ "thebes flow set f --to \xff", NULL },
		{ "thebes audit --by ''", NULL },
		{ "thebes audit --since soon", NULL },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct parsed p;
		json_auto_t *body = json_object();
		assert_string_not_equal(parsed_init(&p, cases[i][0]), "");
		assert_int_equal(options_fill_body(&p.line.options, body), cases[i][1] ? EXIT_DONE : EXIT_USAGE);

		json_auto_t *expected = cases[i][1] ? json_loads(cases[i][1], 0, NULL) : NULL;
		if (cases[i][1] && !json_equal(body, expected)) fail_msg("another body for: %s", cases[i][0]);
		command_line_deinit(&p.line);
	}
}

static void no_command_has_a_letter_twice(void **state)
{
	(void)state;
	for (const struct command *c = cli_commands; c < cli_commands + cli_command_count; c++) {
		struct option_table tables[2];
		bool is_taken[128] = { false };
		option_table_init(&tables[0], NULL);
		option_table_init(&tables[1], c);
		for (const struct option_table *t = tables; t < tables + COUNT_OF(tables); t++) {
			for (const struct option *d = t->at; d < t->at + t->count; d++) {
				const uint8_t letter = (uint8_t)d->letter;
				if (letter && is_taken[letter]) fail_msg("`%s` has -%c twice", c->words, letter);
				is_taken[letter] = true;
			}
		}
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_command_has_an_example_and_all_examples_parse),
		cmocka_unit_test(the_first_commands_parse),
		cmocka_unit_test(each_command_is_in_one_topic),
		cmocka_unit_test(an_alias_replaces_only_a_verb),
		cmocka_unit_test(only_the_command_decides_whether_an_option_takes_a_value),
		cmocka_unit_test(an_own_option_hides_a_common_one),
		cmocka_unit_test(given_options_become_fields),
		cmocka_unit_test(no_command_has_a_letter_twice),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
