/* SPDX-License-Identifier: Apache-2.0 */
/* conf_tree — a parsed file: values with their places. Private to conf.
 *
 *   conf_lex.c     characters -> keys and scalars           struct conf_lex
 *   conf_parse.c   keys and scalars -> tree                 struct conf_parse, struct conf_value */
#ifndef THEBES_CONF_TREE_H
#define THEBES_CONF_TREE_H

#include "thebes/conf.h"

enum {
	CONF_DEPTH_MAX = 64,               /* depth of nested maps and arrays */
	CONF_INCLUDE_DEPTH_MAX = 16,       /* depth of includes */
	CONF_BYTES_MAX = 16 * 1024 * 1024, /* of all files together: limits files that include each other many times */
};

/* ---- problems ---- */

/* Adds a line to the report. A place without a line is a flag: "flag -p: …". */
void conf_error(struct conf_report *r, struct conf_place at, const char *fmt, ...) printf_like(3, 4);
/* -t passes despite a warning, unless the caller also sets fails_test. */
void conf_warn(struct conf_report *r, struct conf_place at, const char *fmt, ...) printf_like(3, 4);

/* ---- values ---- */

enum conf_kind { CONF_KIND_BOOL, CONF_KIND_INT, CONF_KIND_FLOAT, CONF_KIND_STRING, CONF_KIND_ARRAY, CONF_KIND_MAP };

struct conf_value {
	enum conf_kind kind;
	bool boolean;
	int64_t integer;
	double number;
	const char *text;                 /* string; for numbers the text as written */
	struct conf_value **items;        /* array */
	struct conf_member *first, *last; /* map, in the order of first use */
	size_t count;                     /* items or members */
	struct conf_place place;
};

struct conf_member {
	struct conf_member *next;
	const char *name; /* as written */
	struct slice id;  /* address of the map, then the name: the key in conf_parse.members */
	struct conf_value *value;
	struct conf_place place; /* of the key */
	bool is_source;          /* a variable used its value: the key needs no other meaning */
};

/* Returns "a string", "a map", … with an article, for messages. */
const char *conf_kind_text(enum conf_kind kind);

/* ---- characters ---- */

struct conf_lex {
	const char *file;
	const uint8_t *p, *end, *line_start;
	uint32_t line;
	struct conf_report *report;
	struct arena *arena; /* for texts */
};

enum conf_scalar { CONF_SCALAR_ERROR, CONF_SCALAR_VALUE, CONF_SCALAR_VARIABLE };

void conf_lex_init(
	struct conf_lex *l, const char *file, struct slice text, struct conf_report *report, struct arena *arena);
struct conf_place conf_lex_place(const struct conf_lex *l);
static inline bool conf_lex_is_at_end(const struct conf_lex *l) { return l->p == l->end; }
static inline uint8_t conf_lex_peek(const struct conf_lex *l) { return l->p < l->end ? *l->p : 0; }
static inline bool conf_lex_is_newline(uint8_t c) { return c == '\n' || c == '\r'; }
void conf_lex_advance(struct conf_lex *l);      /* one byte, which must exist */
void conf_lex_skip_blanks(struct conf_lex *l);  /* spaces and tabs */
void conf_lex_skip_space(struct conf_lex *l);   /* blanks and newlines */
void conf_lex_skip_comment(struct conf_lex *l); /* if one begins here */
void conf_lex_skip_to_item(struct conf_lex *l); /* blanks, newlines, comments */
/* Describes the next character for messages: "'x'", "end of line", "end of file". Static or in the arena. */
const char *conf_lex_found(struct conf_lex *l);
/* Reads a key, unquoted or quoted, and its separator; *has_separator is true for ':' or '='. NULL after an error. */
const char *conf_lex_key(struct conf_lex *l, bool *is_bare, bool *has_separator);
/* Reads a scalar into *v: unquoted, quoted or a block. For a variable, v->text is its name. */
enum conf_scalar conf_lex_scalar(struct conf_lex *l, struct conf_value *v);
/* Reads the file name after `include`. NULL after an error. */
const char *conf_lex_include(struct conf_lex *l);

/* ---- the tree ---- */

struct conf_parse {
	const struct conf_source *source;              /* borrowed */
	struct conf_report *report;                    /* borrowed */
	struct arena *arena;                           /* borrowed: tree and texts */
	struct arena *names;                           /* borrowed: file names, which outlive the tree */
	struct map members;                            /* all members of all maps, by struct conf_member.id */
	struct buf id;                                 /* owned: scratch of look-ups */
	const char *including[CONF_INCLUDE_DEPTH_MAX]; /* stack of files */
	const char *resolving[CONF_INCLUDE_DEPTH_MAX]; /* stack of environment variables */
	unsigned including_count, resolving_count;
	unsigned depth;     /* of open maps and arrays in all files: a reload runs on a small stack */
	size_t bytes;       /* read so far */
	bool is_unreadable; /* a file could not be read */
	void (*on_bytes)(void *arg, struct slice text); /* called with every file's content, for the digest */
	void *on_bytes_arg;
};
void conf_parse_init(struct conf_parse *p, const struct conf_source *source, struct conf_report *report,
	struct arena *arena, struct arena *names);
void conf_parse_deinit(struct conf_parse *p);
/* Returns the top-level map of the file, or NULL after reporting an error. */
struct conf_value *conf_parse_file(struct conf_parse *p, const char *path);
/* Returns NULL if the map has no such member. */
struct conf_member *conf_member_find(struct conf_parse *p, const struct conf_value *map, struct slice name);

/* Parses "10", "-5", "64k", "1GiB" completely. ERR_PARSE for other text, ERR_TOO_LARGE. */
must_check enum err conf_integer_parse(struct slice text, int64_t *out);

#endif
