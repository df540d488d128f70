/* SPDX-License-Identifier: Apache-2.0 */
/* input — reads the messages that a command sends, and builds their headers. */
#ifndef THEBES_CLI_INPUT_H
#define THEBES_CLI_INPUT_H

#include "stations/stations.h"

/* ---- input.c: messages to send ---- */

/* Builds the headers of --header, --id and --id-prefix (id_number > 0). Returns false after cli_usage_error. */
must_check bool input_header(const struct options *o, struct buf *to, uint64_t id_number);
/* Reads the message of a command that sends one: TEXT, --file, or with `standard_input` all of it, up to the
 * server's limit. Returns EXIT_DONE, or the exit code after an error message. */
must_check int input_whole(const struct nats_conn *conn, const struct options *o, bool standard_input, struct buf *to);
/* The same for a command whose TEXT is not its second argument. `text` may be NULL. */
must_check int input_whole_of(
	const struct nats_conn *conn, const struct options *o, const char *text, bool standard_input, struct buf *to);
/* Returns false after an error message. */
must_check bool input_fits(const struct nats_conn *conn, const struct options *o, const char *what, uint64_t bytes);

/* Reads messages from a file while it is written: each ends with the byte `end`, the last one with the file. */
struct lines {
	int fd;
	uint8_t end;
	size_t bytes_max;
	struct buf in;
	size_t at, scanned;
	uint64_t count; /* of returned lines */
	bool is_over;
	bool cleans;             /* the lines are text: removes CR before LF, and byte order marks */
	bool has_crlf, has_mark; /* one of them was removed */
	bool has_only_cr;        /* the input has no LF, but CR, so it is one message */
};
enum line_next {
	LINE_IS,
	LINE_LATER,
	LINE_OVER,
	LINE_TOO_LONG,
	LINE_NOT_UTF8 /* UTF-16 or UTF-32 */,
	LINE_FAILED /* errno */
};
/* Returns the next line without waiting. LINE_LATER: call lines_fill after poll. The slice is valid until the next
 * lines_fill. */
enum line_next lines_next(struct lines *s, struct slice *out);
enum line_next lines_fill(struct lines *s); /* LINE_LATER: call lines_next again; LINE_FAILED */

/* ---- schedules.c ---- */

/* Adds the header for --delay or --at, if one is given. Returns false after an error message. */
must_check bool schedule_header_add(const struct options *o, struct buf *to);
/* Returns false after an error message if --priority is given, and the station would ignore it. */
bool priority_check_station(const struct options *o, const struct station_found *f);

/* Returns false after a usage error, if the option is given and is no name for a job. */
must_check bool job_name_option_check(const struct options *o, const char *option);

#endif
