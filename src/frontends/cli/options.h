/* SPDX-License-Identifier: Apache-2.0 */
/* options — how a command declares its options, and reads their values. The rows follow the command in operations.def:
 *
 *   OPTIONS(command, entry, …)    OPTION_SET(name, entry, …) is a list that several commands include
 *     OPTION(long name, kind, word for the value, help, further members of struct option)
 *     INCLUDE(set)                the entries of an OPTION_SET
 *     SETTINGS(table, filter)     the rows of station_settings or group_settings that pass the enum setting_filter
 *     ONE_SETTING(key)            one row of these tables
 *     WITHOUT(long name)          leaves out an option of a later entry
 *
 * If two entries have the same name, the first applies. The options of a command whose verb is `set` have no defaults,
 * because it keeps the settings that are not given. common_options.def has the options of every command. */
#ifndef THEBES_CLI_OPTIONS_H
#define THEBES_CLI_OPTIONS_H

#include <jansson.h>

#include "thebes/base.h"

/* ---- declarations ---- */

enum option_kind {
	FLAG,   /* takes no value */
	TEXT,   /* if it is repeated, the last value applies, as with WORD, NUMBER, SIZE and TIME */
	WORD,   /* one of the words in `value`, which are separated by | */
	LIST,   /* a text for each time that it is given */
	ITEMS,  /* a list, separated by commas; repeated lists add up */
	NUMBER, /* not negative */
	SIZE,   /* in bytes */
	TIME,   /* a Go duration, also with d and w; in nanoseconds */
};

/* The JSON value of an option's field. */
enum field_format {
	AS_GIVEN, /* true, a string, an integer, or for LIST and ITEMS an array of the strings that are not empty */
	AS_FALSE, /* of a FLAG */
	AS_NAME,  /* of a FLAG: its long name */
	AS_PAIRS, /* of a LIST of KEY=VALUE: an object */
	AS_TIME,  /* of a TEXT: the point in time that value_parse_time reads */
	AS_FILE,  /* of a TEXT: the content of that file */
	AS_FIRST_LINE, /* the same up to the end of the first line */
};

/* What an empty text does to the field. */
enum field_empty { EMPTY_IS_SENT, EMPTY_IS_IGNORED, EMPTY_IS_INVALID, EMPTY_IS_NULL, EMPTY_REMOVES };

struct option {
	const char *name;
	enum option_kind kind;
	const char *value, *help;
	char letter, second_letter;
	const char *fallback;    /* the default, as users type it */
	const char *env;         /* names of variables, separated by blanks: the first that is set applies */
	const char *if_repeated; /* the error, if it must not be given twice */
	bool is_hidden;          /* from the help and from completion */

	const char *field; /* the member of the request body that options_fill_body sets */
	enum field_format format;
	enum field_empty if_empty;
};

/* ---- values ---- */

struct texts { /* borrowed from argv */
	const char *at[32];
	unsigned count;
};

struct option_value {
	const struct option *option;
	bool is_given; /* on the command line, not by the environment */
	const char *text;
	uint64_t number;
	const struct texts *list;
};

enum {
#define COMMON_OPTION(member, ...) OPTION_##member,
#include "common_options.def"
	COMMON_OPTION_COUNT,
	OWN_OPTIONS_MAX = 64
};

/* The commands for jobs and queues run those for stations and groups, which then behave a little differently. */
enum command_family {
	FAMILY_STATION,
	FAMILY_JOB,   /* `job` and `work`: call a queue a queue, and also accept other stations */
	FAMILY_QUEUE, /* `queue`: accept only a queue, and report the success of a change of settings themselves */
};

/* A parsed command line. It borrows from struct command_line, so a command may change a copy. */
struct options {
#define COMMON_OPTION(member, type, ...) type member;
#include "common_options.def"
	bool given[COMMON_OPTION_COUNT]; /* by OPTION_* */

	const char *args[1024]; /* arguments without options */
	unsigned arg_count;
	struct option_value own[OWN_OPTIONS_MAX];
	unsigned own_count;

	enum command_family family;
	bool has_job_ids;     /* --id and --id-prefix give job ids */
	bool is_terminal;     /* standard output is one */
	bool is_server_named; /* by --server or the environment */
	json_t *saved;        /* owned: the saved connection, into which options point; NULL: none */
};

/* These return the value of an own option, else that of its variable, else its default, else false, "" or 0. They assert that the
 * command declares the option with such a kind. Each searches by name, so read the value before a loop over messages. */
bool option_flag(const struct options *o, const char *name);
const char *option_text(const struct options *o, const char *name); /* also of WORD and ITEMS */
uint64_t option_number(const struct options *o, const char *name);  /* also of SIZE and TIME */
const struct texts *option_list(const struct options *o, const char *name);
/* Changes what these return. The option then counts as given. */
void option_set_text(struct options *o, const char *name, const char *text);

/* For code that several commands share, of which some lack the option. */
const struct option_value *option_find(const struct options *o, const char *name); /* NULL if the command lacks it */
bool option_is_given(const struct options *o, const char *name);
const char *option_given_text(const struct options *o, const char *name); /* "" unless it is given */
/* Returns --count as a limit, which 0 lifts; `otherwise` unless it is given. */
uint64_t option_count_limit(const struct options *o, uint64_t otherwise);

/* ---- option_fields.c ---- */

/* Sets the field of each given option that names one. Returns the exit code, after an error message unless it is EXIT_DONE. */
must_check int options_fill_body(const struct options *o, json_t *body);
/* Sets a field to the content of a file, or to its first line; "-" is standard input. Returns the same. */
must_check int field_read_file(
	const struct options *o, json_t *body, const char *field, const char *path, bool is_line);

#endif
