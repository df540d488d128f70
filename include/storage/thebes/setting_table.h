/* SPDX-License-Identifier: Apache-2.0 */
/* setting_table — the rows of station_settings.def and group_settings.def. Part of the stream module.
 *
 *   SETTING(key, option, type, value, default, change, help, further members of struct setting)
 *
 * A row gives the option of the command line, the member of REST requests and answers, the field of apply and export, the
 * field of the console's forms, and the reference. */
#ifndef THEBES_SETTING_TABLE_H
#define THEBES_SETTING_TABLE_H

#include "thebes/base.h"

enum setting_type {       /* with the C type of a field in struct stream_stages */
	SETTING_FLAG,     /* int; off if it is not stored */
	SETTING_WORD,     /* an enum: the position of the word. The first word applies if none is stored */
	SETTING_TEXT,     /* char[max + 1] */
	SETTING_NUMBER,   /* int64_t */
	SETTING_SIZE,     /* int64_t, bytes */
	SETTING_DURATION, /* int64_t, ns */
	SETTING_TEXTS,
	SETTING_DURATIONS, /* struct retry_delays */
};

enum setting_change {
	SETTING_FREE,  /* can be changed at any time */
	SETTING_KEPT,  /* the same; its default is for a new station only, and is stored when that is created */
	SETTING_LIMIT, /* can be changed at any time, and is the limit of a retention */
	SETTING_GROWS, /* is raised by creating the station again */
	SETTING_FIXED, /* is chosen at the creation */
};
#define SETTING_IS_CHANGEABLE(change) ((change) <= SETTING_LIMIT)

/* The headings of a command's options, in their order. */
enum setting_heading {
	HEADING_NONE,
	HEADING_STORAGE,
	HEADING_RETENTION,
	HEADING_RETRIES,
	HEADING_DELIVERY,
	HEADING_MESSAGES,
	HEADING_DEAD_LETTERS,
	HEADING_TIER,
	HEADING_ORIGINS,
	HEADING_ADVANCED,
	HEADING_COUNT
};

struct setting {
	const char *key, *option; /* "max_age", "--max-age" */
	enum setting_type type;
	enum setting_change change;
	const char *value;    /* its name in the help, or the words of a WORD: "file|memory" */
	const char *fallback; /* the default, as users type it; "on" for a flag */
	const char *help;
	const char *absent; /* what a stream without the setting has, if that is not the default. Never changes */
	enum setting_heading heading;   /* also of the following rows, up to the next that has one */
	const char *needs, *needs_word; /* it applies only with this other setting; only with this value of it */

	/* Bounds of a number, or of the length of a text. `max` 0: none. A default of 0 means off, and is valid too. */
	int64_t min, max;
	int64_t metadata_min;  /* if NATS clients may go below `min` */
	const char *zero_word; /* 0 is valid beside a default, and is this word in the metadata */
	unsigned items_max;
	bool only_server_checks; /* the command line and apply pass any number on */

	/* Its place in the configuration of a stream or consumer. Without one, src/features/stations has code for it. */
	bool has_writer; /* such code adjusts and writes the value; the row only reads it */
	const char *member, *metadata;
	size_t offset;        /* of the field in struct stream_stages that gets a stream's `metadata`, or the default */
	const char *expected; /* completes "metadata KEY must be " */

	struct { /* a line of `thebes station info`, if it is set. The value follows */
		const char *label, *text;
	} info;
	/* For the console, which leaves out a row without a label. `choices` has a text for each word. */
	const char *label, *hint, *example, *choices;
};
#define IN_METADATA(key, field, text)                                                                                  \
	.metadata = (key), .offset = offsetof(struct stream_stages, field), .expected = (text)

extern const struct setting station_settings[], group_settings[]; /* each ends with a NULL key */
const struct setting *setting_find(const char *key);              /* one of the two has it */
const struct setting *setting_lookup(const char *key);            /* the same for any key; nullptr if there is none */
/* Returns false for a setting that would make a queue another kind of station, or that misses its workers. */
bool setting_is_for_queues(const struct setting *row);
bool setting_is_numeric(const struct setting *row);
must_check bool setting_parse_number(const struct setting *row, struct slice text, uint64_t *number);
static inline const char *setting_absent(const struct setting *row)
{
	return row->absent ? row->absent : row->fallback;
}
uint64_t setting_default(const struct setting *row);       /* of a numeric row */
uint64_t setting_absent_number(const struct setting *row); /* the same */
static inline int64_t setting_max(const struct setting *row) { return row->max ? row->max : INT64_MAX; }
bool setting_next_word(struct slice *words, struct slice *word); /* takes it from "file|memory" */

#endif
