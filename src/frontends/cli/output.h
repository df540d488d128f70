/* SPDX-License-Identifier: Apache-2.0 */
/* output — writes lines, messages and values to standard output. */
#ifndef THEBES_CLI_OUTPUT_H
#define THEBES_CLI_OUTPUT_H

#include "options.h"
#include "terminal.h"
#include "text_table.h"
#include "thebes/base/values.h"
#include "thebes/station_messages.h"
#include "thebes/wire.h"

/* ---- output.c: payloads to standard output, and signals ---- */

/* From now on the first SIGINT, SIGTERM or SIGHUP is recorded, and the second one ends the process. */
void stop_catch_signals(void);
int stop_signal(void); /* after stop_catch_signals: the signal's number, or 0 */
/* After stop_catch_signals. Writes everything to standard output, after the buffer of stdio. Returns EXIT_DONE; EXIT_FAILED
 * after an error message; or EXIT_SIGNAL plus the number of a received signal, without a message. That number is
 * SIGPIPE if the reader closed the pipe. */
must_check int output_write(const struct options *o, struct slice bytes);
/* The same, and sets *written to the number of bytes that were written. On a terminal that is all or none. */
must_check int output_write_counted(const struct options *o, struct slice bytes, size_t *written);
/* Returns false if a write of this size might wait for the reader. May wait a millisecond for a pipe to drain. */
bool output_has_room(size_t bytes);
bool output_is_unread(void); /* the reader closed the pipe */
/* Formats a message for --json, --raw, --null, or as a line; with_subject: "[subject] " before a line. */
void output_message(struct buf *to, const struct options *o, const struct wire_op *op, bool with_subject,
	const struct delivery *delivery /* NULL: not from a station */);
/* Prints a line through stdio. Control characters are escaped, because other clients choose names. */
void output_line(const char *fmt, ...) printf_like(1, 2);
/* Prints a line of a report: an indented label, padded to `width`, and its value, which a terminal wraps. */
void output_field(int width, const char *label, const char *fmt, ...) printf_like(3, 4);
/* Prints a line of JSON through stdio. Returns EXIT_DONE. */
int output_json(const json_t *value);

/* ---- values.c: points in time, sizes and durations ---- */

struct value_text {
	char text[48];
};
struct value_text size_rounded(uint64_t bytes); /* "512B", "1.4MiB" */
struct value_text size_exact(uint64_t bytes);   /* "10GB", "64KiB"; rounded if no unit makes it short */
struct value_text age_rounded(int64_t ns);      /* the two largest units, "412d17h"; "0s" if it is negative */
/* The same for standard output: short on a terminal, and in a pipe in the form that scripts parse. */
struct value_text size_shown(long long bytes);  /* a measured size: "1.4MiB", or "1468006 bytes" */
struct value_text limit_shown(long long bytes); /* a configured size: "10GB", or "10000000000 bytes" */
struct value_text duration_shown(int64_t ns);   /* a configured duration: "30d", or "720h0m0s" */
struct value_text age_shown(int64_t ns);        /* a measured one: "412d17h", or "412d17h37m48s" */
/* Appends the line of a worker's error that names the exception. A terminal gets only the ends of a long line. */
void error_print_shown(struct buf *to, const char *error);

/* Parses a duration before now_ns, an RFC 3339 time, or a local date with an optional time. */
must_check bool value_parse_time(const char *text, int64_t now_ns, int64_t *unix_ns);
/* Sets *count to --skip-sequences, as requests have it. Returns false after a usage error. */
must_check bool option_skip_count(const struct options *o, int64_t *count);

#endif
