/* SPDX-License-Identifier: Apache-2.0 */
/* conf_table — every key has a row (conf.def), which checks and stores its value. Private to conf.
 *
 *   conf_table.c   rows, types, bounds, unknown keys          conf_read_map(r, SECTION_TOP, tree, conf)
 *   conf_custom.c  rows whose value is not one plain field    conf_auth.c   users, permissions, accounts */
#ifndef THEBES_CONF_TABLE_H
#define THEBES_CONF_TABLE_H

#include "conf_tree.h"

enum conf_type {
	CONF_BOOL,     /* bool */
	CONF_INT,      /* int64_t */
	CONF_LIMIT,    /* int64_t: bytes, also as a string such as "1G"; -1 = no limit */
	CONF_SIZE,     /* uint64_t: bytes */
	CONF_DURATION, /* uint64_t: nanoseconds */
	CONF_STRING,   /* const char *: arena */
	CONF_STRINGS,  /* struct conf_strings: one string or an array of them */
	CONF_CERTS,    /* conf_tls.certs: an array of maps with cert_file and key_file */
	CONF_PORT,     /* uint16_t: -1 in the file is 0, "any free port"; 0 is the default */
	CONF_LISTEN,   /* struct conf_listen: port, "host:port", ":port" */
	CONF_CUSTOM,   /* read by row->read */
	CONF_BLOCK,    /* a map of its own section over the same struct */
	CONF_LATER,    /* known but not implemented */
};

/* A map: the struct for its values and the keys that are allowed in it. */
enum conf_section {
#define SECTION(id, title, tag, text) SECTION_##id,
#include "conf.def"
	SECTION_COUNT
};

enum conf_row_flag {
	CONF_RELOAD = 1, /* can be reloaded */
	CONF_SECRET = 2, /* never printed */
	CONF_SECONDS =
		4, /* a timeout: may be a plain number of seconds; 0 means the default unless it is in the bounds */
	CONF_SPELLING = 8,  /* alternative spelling of other rows, without a field of its own */
	CONF_OURS = 16,     /* not a key of nats-server */
	CONF_WARNS = 32,    /* for CONF_LATER: accepted with a warning */
	CONF_REFUSES = 64,  /* for CONF_LATER: an error, because ignoring it is not harmless */
	CONF_SILENT = 128,  /* for CONF_LATER: accepted without a warning, because it has no meaning here */
	CONF_OR_AUTO = 256, /* for CONF_INT: may be the word auto, which is stored as CONF_AUTO */
	CONF_OR_OPTIONAL =
		512, /* for conf_tls.verify: may be the word optional, which sets is_verify_optional instead */
};

struct conf_read;
struct conf_row;
typedef void conf_reader(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base);

struct conf_row {
	enum conf_section section;
	enum conf_type type;
	const char *name;
	const char *aliases;  /* separated by spaces */
	size_t offset;        /* in the section's struct */
	const char *fallback; /* the default as in a file; NULL: none */
	int64_t min, max;
	unsigned flags;
	enum conf_section block; /* for CONF_BLOCK, and for CONF_CUSTOM that reads a map */
	conf_reader *read;       /* for CONF_CUSTOM */
	const char *expects;     /* for CONF_CUSTOM: expected value, for messages and documentation */
	const char *text;        /* one sentence */
};

struct conf_section_row {
	const char *title; /* path in messages and documentation: "authorization.users[]" */
	const char *text;
	const char *tag;
};

struct conf_read {
	struct conf *conf;                /* the result */
	struct conf_report *report;       /* borrowed */
	const struct conf_source *source; /* borrowed */
	struct arena *arena;              /* borrowed from conf */
	/* Borrowed: place where each row's key was last set, for conf_check; without a file if never. */
	struct conf_place *places;
	bool no_system_account;
	bool password_is_variable; /* variables take the value of authorization.password */
	bool with_queues;          /* the subjects being read may be "subject queue" */
};

/* The items of exports, imports and mappings while they are read. */
struct conf_export {
	struct share_export rule;
	const char *stream, *service, *latency_subject;
	uint64_t threshold_ns;
};
struct conf_import {
	struct share_import rule;
	const char *account, *subject, *prefix, *to;
	unsigned source_count;
};
struct conf_destination {
	const char *subject, *cluster;
	int64_t weight;
};

#define CONF_ACCOUNT_GLOBAL "$G"
#define CONF_ACCOUNT_SYSTEM "$SYS"

const struct conf_row *conf_rows(size_t *count);
const struct conf_section_row *conf_section_of(enum conf_section section);
/* Returns the row of a key in a section, by name or alias, in any case. NULL if unknown. */
const struct conf_row *conf_row_find(enum conf_section section, const char *name);
/* Appends the path of a key: "jetstream.max_memory_store". */
void conf_row_path(struct buf *out, const struct conf_row *row);

/* Stores the defaults of a section's rows in its struct. */
void conf_read_defaults(struct conf_read *r, enum conf_section section, void *base);
/* Stores a map's members by the rows of the section. Reports unknown keys and invalid values. */
void conf_read_map(struct conf_read *r, enum conf_section section, const struct conf_value *map, void *base);
/* Stores a flag's value, which overrides the file. A switch that is off needs no warning about an unimplemented
 * feature. */
void conf_set_row(struct conf_read *r, const struct conf_row *row, const struct conf_member *m);
/* Stores one member by its row. */
void conf_read_member(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base);

/* Returns the place where a row's key was set, see conf_read.places. */
struct conf_place conf_place_of(const struct conf_read *r, enum conf_section section, const char *name);
/* Reports the warning or error for a key that is not implemented; does nothing for others. */
void conf_report_unimplemented(struct conf_read *r, const struct conf_row *row, const struct conf_member *m);

/* Reports "key: expected what, found …". */
void conf_expected(struct conf_read *r, const struct conf_member *m, const char *what);
/* Returns the value's string in conf's arena, or NULL after an error. */
const char *conf_read_string(struct conf_read *r, const struct conf_member *m);
void conf_read_strings(struct conf_read *r, const struct conf_member *m, struct conf_strings *out);
/* Reads "host:port", ":port" or a number. Returns false after an error. */
bool conf_read_listen(struct conf_read *r, const struct conf_member *m, struct conf_listen *out, uint16_t default_port);
/* The same, or a host alone: then the port is 0. */
void conf_read_advertise(struct conf_read *r, const struct conf_member *m, struct conf_listen *out);
/* Reads a duration in nanoseconds. Plain numbers are seconds, with a warning unless `seconds_are_fine`. Returns
 * false after an error. */
bool conf_read_duration(struct conf_read *r, const struct conf_member *m, bool seconds_are_fine, int64_t *ns);
/* Returns true if the value is a map, else reports an error. */
bool conf_is_map(struct conf_read *r, const struct conf_member *m);
/* Returns the size of an array of maps; 0 after an error. */
size_t conf_maps_count(struct conf_read *r, const struct conf_row *row, const struct conf_member *m);
/* Reads true, false, "enabled" or "disabled". Returns false after an error. */
bool conf_read_switch(struct conf_read *r, const struct conf_member *m, bool *on);
/* Reads the value of handshake_first. */
void conf_read_first(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, struct conf_tls *tls);
void conf_account_init(struct conf_read *r, struct conf_account *account, const char *name, struct conf_place place);
/* Returns a zeroed array of n elements. */
void *conf_alloc_array(struct conf_read *r, size_t n, size_t size);

/* Readers of conf.def's CUSTOM rows. */
#define SECTION(id, title, tag, text)
#define CUSTOM(section, name, aliases, read, block, fallback, expects, flags, text) conf_reader read;
#include "conf.def"

/* ---- flags of the command line (conf_flags.c) ---- */

enum flag_kind { FLAG_SWITCH, FLAG_NUMBER, FLAG_TEXT };
/* The effect of a flag; FLAG_SETS is a setting. */
enum flag_act { FLAG_SETS, FLAG_CONFIG, FLAG_TEST, FLAG_SIGNAL, FLAG_HELP, FLAG_VERSION, FLAG_HELP_TLS };
enum { FLAG_KEYS_MAX = 3 };

struct conf_flag {
	const char *group, *names, *argument;
	enum flag_kind kind;
	enum flag_act act;
	enum conf_section section;
	const char *keys[FLAG_KEYS_MAX]; /* all of them get the value */
	const char *text;
};
const struct conf_flag *conf_flags(size_t *count);
/* Returns false for a flag of nats-server that is refused or ignored here. Help and completion leave it out. */
bool conf_flag_is_offered(const struct conf_flag *f);
/* Appends the flag's names with their dashes: "-a, --addr". */
void conf_flag_print_names(struct buf *out, const struct conf_flag *f, const char *separator);

/* ---- documentation (conf_print.c) ---- */

const char *conf_row_type_text(const struct conf_row *row); /* "size", "true or false" */
bool conf_row_has_bounds(const struct conf_row *row);
void conf_row_print_bounds(struct buf *out, const struct conf_row *row);
/* Appends the default as in a file. */
void conf_row_print_default(struct buf *out, const struct conf_row *row);
/* Appends the description of the file's syntax, in Markdown. */
void conf_print_syntax(struct buf *out);

/* ---- other parts of loading ---- */

/* Checks across keys, and derived values. */
void conf_check(struct conf_read *r);
void conf_check_ocsp(struct conf_read *r); /* before the files of TLS are checked */
void conf_check_encryption(struct conf_read *r);
void conf_check_cluster(struct conf_read *r);
void conf_check_websocket(struct conf_read *r);
void conf_check_guards(struct conf_read *r); /* after the checks of all ports */
void conf_check_mqtt(struct conf_read *r);   /* after the checks of accounts and storage */
void conf_check_oidc(struct conf_read *r);   /* after the check of accounts */
void conf_check_sharing(struct conf_read *r);
void conf_check_default_domains(struct conf_read *r);
bool conf_default_domains_differ(const struct conf *a, const struct conf *b);
struct conf_pair *conf_read_pairs(struct conf_read *r, const struct conf_member *map, size_t *count); /* of strings */
void conf_check_streaming(struct conf_read *r); /* before the check of storage */
bool conf_channels_differ(const struct conf *a, const struct conf *b);
bool conf_mappings_differ(const struct conf *a, const struct conf *b);
void conf_check_gateway(struct conf_read *r); /* before the checks of storage and of the cluster */
bool conf_gateway_remotes_differ(const struct conf *a, const struct conf *b);
/* Appends the URLs of a member to a list. */
void conf_read_urls(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, uint16_t default_port,
	struct conf_leaf_url **urls, size_t *count);
bool conf_url_is_same(const struct conf_leaf_url *a, const struct conf_leaf_url *b);
void conf_check_leaf(struct conf_read *r);
bool conf_leaf_remotes_differ(const struct conf *a, const struct conf *b);
bool conf_leaf_users_differ(const struct conf *a, const struct conf *b);
bool conf_role_grants_differ(const struct conf *a, const struct conf *b);
void conf_row_print_value(struct buf *out, const struct conf_row *row, const void *field); /* of a KEY row */
/* Compares the KEY rows of a section in two of its structs. */
bool conf_keys_differ(enum conf_section section, const void *a, const void *b);
void conf_check_trust(struct conf_read *r); /* before the checks of accounts and storage */
bool conf_trusted_keys_differ(const struct conf *a, const struct conf *b);
bool conf_resolvers_differ(const struct conf *a, const struct conf *b);
bool conf_preloads_differ(const struct conf *a, const struct conf *b);
/* Checks the keys of a tls map that is on; `at` is the place for missing ones. */
void conf_check_tls(struct conf_read *r, enum conf_section section, const struct conf_tls *tls, struct conf_place at);
/* Reads the files of a tls map that is on. Reports at `at`; NULL: at the key. Returns false after an error. */
bool conf_try_tls(
	struct conf_read *r, enum conf_section section, const struct conf_tls *tls, const struct conf_place *at);
/* Applies the flags of a command line, which override the file. */
void conf_flags_apply(struct conf_read *r, const struct conf_command *cmd);

#endif
