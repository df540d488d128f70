/* SPDX-License-Identifier: Apache-2.0 */
/* command — what the code of every command needs: its options, requests, output, errors and exit codes. */
#ifndef THEBES_CLI_COMMAND_H
#define THEBES_CLI_COMMAND_H

#include "connection/api.h"
#include "output.h"

enum {
	EXIT_DONE = 0,
	EXIT_FAILED = 1,
	EXIT_USAGE = 2,
	EXIT_PARTIAL = 3,
	EXIT_JOB_FAILED = 4,     /* after --wait: it is dead or cancelled */
	EXIT_JOB_UNFINISHED = 5, /* after --wait */
	EXIT_SIGNAL = 128        /* plus the signal's number */
};

typedef int command_fn(struct nats_conn *conn /* not connected for an offline command */, const struct options *o);
#define COMMAND(function, words, arguments, least, most, section, help, examples) command_fn cli_##function;
#include "thebes/operations.def"
/* Prints "thebes: …", or with --json {"error":"…"}, to standard error. Returns EXIT_FAILED. */
int cli_fail(const struct options *o, const char *fmt, ...) printf_like(2, 3);
int cli_fail_conn(const struct options *o, const struct nats_conn *conn);
/* The same for an invalid command line: EXIT_USAGE. */
int cli_usage_error(const struct options *o, const char *fmt, ...) printf_like(2, 3);
/* The same for something that does not end the command; with --json {"warning":"…"}. */
void cli_warn(const struct options *o, const char *fmt, ...) printf_like(2, 3);
/* Names the streams that `result` lacks, if any; with --json also as "partial" and "unavailable". Returns EXIT_PARTIAL then,
 * and else EXIT_DONE. */
int cli_warn_partial(const struct options *o, json_t *result);
/* The same for the answer to STATION.LIST, or to GROUP.LIST about all stations. */
void station_warn_unavailable(const struct options *o, json_t *list);
void station_warn_of_hidden(const struct options *o, json_t *result); /* thebes/hidden_streams.h */
bool cli_can_confirm(const struct options *o);                        /* -y is given, or standard input is a terminal */
/* Asks the question unless -y is given. Returns true for yes. */
must_check bool cli_confirm(const struct options *o, const char *fmt, ...) printf_like(2, 3);

#endif
