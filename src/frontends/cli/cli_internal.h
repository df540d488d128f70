/* SPDX-License-Identifier: Apache-2.0 */
/* cli_internal — options, connection, and functions shared by the commands. */
#ifndef THEBES_CLI_INTERNAL_H
#define THEBES_CLI_INTERNAL_H

#include <assert.h>
#include <jansson.h>
#include <locale.h>
#include <stdio.h>

#include "options.h"
#include "text_table.h"
#include "thebes/base.h"
#include "thebes/base/values.h"
#include "thebes/js_json.h"
#include "thebes/station_dead_letters.h"
#include "thebes/station_messages.h"
#include "thebes/station_requests.h"
#include "thebes/station_settings.h"
#include "thebes/wire.h"

/* The row numbers of operations.def. */
enum {
#define COMMAND(function, words, arguments, least, most, section, help, examples) COMMAND_##function,
#include "thebes/operations.def"
	COMMAND_NONE
};

/* ---- tiers.c ---- */

void tier_state_show(const char *label, struct json_t *state); /* the member "tier" of a stream's information */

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
/* Sets *count to --skip-sequences, as requests have it; 0 without the option. Returns false after a usage error. */
must_check bool option_skip_count(const struct options *o, int64_t *count);

/* ---- channel.c: reads and writes a socket, plain or TLS, with deadlines (clock_ns) ---- */

enum { WHY_BYTES = 600 };
struct target {
	bool tls;
	char host[256], port[8], user[128], password[128];
};
struct channel {
	int fd;             /* -1: not connected */
	struct ssl_st *ssl; /* owned; NULL: plain */
	uint64_t read_ns;   /* of the last input */
	/* When a transfer last moved: the server accepted a part of a backlog, or a part of a message arrived. */
	uint64_t progress_ns;
	uint64_t sampled_ns;
	size_t unacked_bytes; /* at the last sample, and all that were written since */
	bool has_vanished;    /* the server's machine acknowledges nothing */
};
uint64_t clock_ns(void);
/* Returns false with a message in why[WHY_BYTES]. The channel must be closed in any case. */
must_check bool channel_dial(struct channel *c, const struct target *t, uint64_t until_ns, char *why);
must_check bool channel_secure(
	struct channel *c, const struct options *o, const struct target *t, uint64_t until_ns, char *why);
/* Fails after `timeout_ns` without progress. */
must_check bool channel_write(struct channel *c, const uint8_t *p, size_t n, uint64_t timeout_ns, char *why);
/* Returns the bytes read, 0 after a timeout, -1 for an error. */
int channel_read(struct channel *c, uint8_t *to, size_t capacity, uint64_t until_ns, char *why);
void channel_close(struct channel *c);

/* ---- secure.c: TLS options and error messages ---- */

/* Returns a client session for that host, or NULL with a message in `why`. */
struct ssl_st *secure_new(const struct options *o, const char *host, char *why);
void secure_free(struct ssl_st *ssl);
/* Explains a handshake or a read that failed with SSL_ERROR_SSL or because the peer closed the connection. */
void secure_explain(struct ssl_st *ssl, const char *host, char *why);

/* ---- nats_conn.c: a NATS client ---- */

enum {
	INBOX_PREFIX_BYTES_MAX = 64,
	INBOX_SUBJECT_BYTES = INBOX_PREFIX_BYTES_MAX + 96, /* for nats_conn.inbox and the tokens that a command adds */
};
struct nats_conn {
	struct channel channel;
	struct buf in, out;
	size_t in_at;
	struct wire_parser parser;
	struct wire_info info;
	uint64_t timeout_ns;
	char id[17];                             /* random; for names that other users see */
	char inbox[INBOX_PREFIX_BYTES_MAX + 18]; /* <--inbox-prefix>.<secret token> */
	uint64_t sid_next, request_next;
	uint64_t partial_since_ns; /* when the first part of an unfinished message arrived; 0: there is none */
	uint64_t transfer_ns;      /* how long the last message took from its first part to its last */
	uint64_t ping_count, pong_count;
	struct {
		uint64_t number; /* of its last PING, among all */
		uint64_t sent_ns;
	} keep_alive;
	bool requests_open, is_broken;
	bool is_patient;     /* a request outlasts its timeout while the server answers PINGs */
	bool is_denied;      /* the last error is a refused login or a missing permission */
	char why[WHY_BYTES]; /* message of the last error */
};
/* Connects, sends CONNECT and waits for PONG; tries several servers in turn. On failure conn->why has the reason. */
/* Fills the options that are not given from --context, or from the selected connection. False after an error message. */
must_check bool context_apply(struct options *o);

/* The texts that CONNECT borrows for --creds, --nkey and --jwt. Zeroed before use. */
struct key_login {
	struct buf files, signature;
	char key[57];
};
must_check bool key_login_prepare(
	struct key_login *login, const struct options *o, struct slice nonce, struct wire_connect *c, char *why);
void key_login_deinit(struct key_login *login);

must_check bool nats_conn_open(struct nats_conn *conn, const struct options *o);
void nats_conn_close(struct nats_conn *conn);
void nats_conn_publish(
	struct nats_conn *conn, struct slice subject, struct slice reply, struct slice header, struct slice payload);
uint64_t nats_conn_subscribe(struct nats_conn *conn, struct slice subject, struct slice queue);
void nats_conn_unsubscribe(struct nats_conn *conn, uint64_t sid);
bool nats_conn_write(struct nats_conn *conn); /* sends all buffered output */
/* Returns the next MSG or HMSG within the time from now; op's slices are valid until the next call. Replies to
 * PINGs, and sends its own: a server that stays silent breaks the connection. */
enum nats_next { NATS_MSG, NATS_TIMEOUT, NATS_BROKEN };
enum nats_next nats_conn_next(struct nats_conn *conn, uint64_t timeout_ns, struct wire_op *op);
/* The same for a message that is due: the time counts from the last progress of a transfer. */
enum nats_next nats_conn_await(struct nats_conn *conn, uint64_t timeout_ns, struct wire_op *op);
/* Returns the time that counts for a timeout: since `since_ns`, or since the last progress of a transfer. */
uint64_t nats_conn_waited_ns(const struct nats_conn *conn, uint64_t since_ns);
/* After nats_conn_ping: returns the next message, or NATS_TIMEOUT after the PONG or the timeout; *ponged tells
 * which. */
void nats_conn_ping(struct nats_conn *conn);
enum nats_next nats_conn_next_or_pong(struct nats_conn *conn, uint64_t timeout_ns, struct wire_op *op, bool *ponged);
/* Waits until the server has processed everything sent so far. Returns false if it reported an error: conn->why. */
must_check bool nats_conn_flush(struct nats_conn *conn);
/* Sets conn->why and conn->is_denied from the text of an -ERR. */
void nats_conn_explain_refusal(struct nats_conn *conn, struct slice text);
/* Forgets an error that left the connection usable, so that it does not explain a later one. */
void nats_conn_forget_error(struct nats_conn *conn);
/* Sends a request and waits for the reply; *op as in nats_conn_next. NATS_BROKEN also without responders; conn->why
 * has the reason. */
enum nats_next nats_conn_request(struct nats_conn *conn, struct slice subject, struct slice header,
	struct slice payload, uint64_t timeout_ns, struct wire_op *op);

/* ---- cli.c ---- */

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

/* ---- cluster_members.c ---- */

/* Like api_request, and repeats the request while the cluster has no leader. */
json_t *cluster_request(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body /* taken */);
void cluster_pause(struct nats_conn *conn); /* between two requests for progress */

/* ---- table.c: the commands of operations.def ---- */

struct command {
	const char *words, *arguments;
	unsigned least, most;
	command_fn *run; /* NULL: handled in main.c */
	bool connects;
	const char *section, *help, *examples;
	uint16_t id; /* COMMAND_NONE: handled in main.c */
};
extern const struct command cli_commands[];
extern const size_t cli_command_count;
/* Returns the command that the words begin with, also by an alias of its verb; NULL if there is none. */
const struct command *cli_command_find(const char *const *words, unsigned count);
struct slice cli_command_noun(const struct command *c); /* its first word */
const char *cli_command_verb(const struct command *c);  /* its second word, or NULL */
const char *cli_command_alias(const struct command *c); /* the second name of that word, or NULL */
unsigned cli_command_word_count(const struct command *c);
bool cli_command_is_first_of_noun(const struct command *c);
const char *cli_noun_alias(const struct command *c);          /* the second name of its first word, or NULL */
const char *cli_noun_resolve(const char *word);               /* "dlq" for "dls"; any other word is returned */
const char *cli_verb_of_alias(const char *word);              /* "ls" for "list"; NULL if the word is no alias */
bool cli_word_is_listed(const char *list, struct slice word); /* the list is separated by | */
struct topic {
	const char *name, *summary /* NULL: the overview leaves it out */, *sections;
};
extern const struct topic cli_topics[];
extern const size_t cli_topic_count;
bool cli_topic_has(const struct topic *topic, const struct command *c);

/* ---- help.c ---- */

/* Prints the overview, or the page that the words select: all, options, a topic, a noun or a command. Returns the exit
 * code. */
int help_print(const struct options *o, FILE *to, const char *const *words, unsigned count);
/* Appends "" or ", did you mean X?" with the most similar word that is valid there. */
void help_suggest_word(struct buf *out, const char *noun /* NULL: suggest a first word */, const char *given);
void help_suggest_option(struct buf *out, const char *given, const struct command *c /* NULL: a common option */);
/* Appends "; it has --a and --b", unless they are too many to read. */
void help_list_options(struct buf *out, const struct command *c);

/* ---- completion.c ---- */

#define COMPLETION_SHELLS "bash zsh fish"
void complete_print_bash(struct buf *out);
void complete_print_zsh(struct buf *out);
void complete_print_fish(struct buf *out);

/* ---- api.c: JetStream requests ---- */

enum {
	API_NO_REPLY = 1, /* timeout, broken connection, or no JetStream */
	API_DENIED,       /* the user lacks the permission */
	API_INVALID_REPLY,
	API_UNAVAILABLE = 10008,
	API_CONSUMER_NAME_IN_USE = 10013,
	API_CONSUMER_NOT_FOUND = 10014,
	API_NO_MESSAGE = 10037,
	API_STREAM_NAME_IN_USE = 10058,
	API_STREAM_NOT_FOUND = 10059,
	API_CONSUMER_EXISTS = 10148,
};
struct api_failure {
	unsigned code; /* 0: none; API_*, or another err_code of the server */
	char text[2 * WHY_BYTES];
};
void api_failure_of(struct api_failure *failure, json_t *error /* of a reply; NULL: none */);
/* Like api_try, but a reply with an error is returned too, and is no failure. */
json_t *api_exchange(struct nats_conn *conn, const struct options *o, json_t *body /* taken */,
	struct api_failure *failure, const char *subject);
/* Sends a request to $JS.API.SUBJECT; body may be NULL (empty). Returns the reply, owned by the caller, or NULL. Sets
 * *failure in both cases, and prints nothing. Other messages that arrive meanwhile are dropped. */
json_t *api_try(struct nats_conn *conn, const struct options *o, json_t *body /* taken */, struct api_failure *failure,
	const char *subject_fmt, ...) printf_like(5, 6);
/* Sends a request to $JS.API.`subject`; body may be NULL (empty). Returns the reply as JSON, owned by the caller, or
 * NULL after an error message. For an API error with the `expected` code, it sets *was_expected and returns NULL
 * without a message. */
json_t *api_request(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body /* taken */,
	unsigned expected, bool *was_expected /* may be NULL */);
/* Appends "DESCRIPTION (CODE): what to do about it" for the error in a reply. */
void api_reason(struct buf *to, json_t *error);
/* Returns true if a scan has failed because the server has no scans. */
bool api_failure_is_lack_of_scans(const struct api_failure *failure);
/* Appends the header and the payload of a message in the reply to a get or a scan. */
void api_message_decode(json_t *message, struct buf *header, struct buf *payload /* may be NULL */);
/* Returns the server's time in stream or consumer information; without one, that of this machine. */
int64_t reply_now_ns(json_t *info);

/* ---- request.c: requests about stations and groups (station_requests.h) ---- */

json_t *station_body(const struct options *o); /* returns a body that names the station of the first argument */
/* Returns the settings of a station or group that the options give. The caller calls settings_deinit. */
struct settings settings_of_options(const struct options *o);
bool config_keeps_for_ever(json_t *config); /* of a stream: no limit removes its messages */
void origins_show(json_t *info);            /* the mirror and the sources of a stream */
/* Returns the result, owned by the caller, also after a failure. Sets *failure in both cases, and prints nothing. */
json_t *station_request(struct nats_conn *conn, const struct options *o, enum station_request request,
	json_t *body /* taken */, struct api_failure *failure);
/* The same without asking the server to run it. */
json_t *station_request_here(struct nats_conn *conn, const struct options *o, enum station_request request,
	json_t *body /* taken */, struct api_failure *failure);
/* Sees each step of an operation, with the answer to its call if it had one. Returns false to leave it unfinished. */
typedef bool operation_watch_fn(void *arg, json_t *answer /* borrowed, and may be changed */);
/* Sends the calls, one at a time. Returns the result, borrowed from the operation; NULL if `watch` has stopped it. */
json_t *operation_run(struct nats_conn *conn, const struct options *o, struct operation *op,
	operation_watch_fn *watch /* may be NULL */, void *arg);
/* Sets *f from the member "error" of a result, or of a part of it. */
void station_failure_of(struct nats_conn *conn, json_t *result, struct api_failure *f);

/* ---- job_name.c: an argument JOB is an id, or `@` and a sequence ---- */

/* Sends a request about the job, and returns like station_request. A word that is no job's id may be the sequence of a job
 * without an id. `body` is taken. */
json_t *job_request(struct nats_conn *conn, const struct options *o, enum station_request request, const char *word,
	json_t *body, struct api_failure *failure);
void job_print_sequence(struct buf *to, json_t *job, bool has_partitions); /* of a job in an answer: 42, or 2:42 */
void job_print_name(struct buf *to, json_t *job, bool has_partitions);     /* as the argument JOB takes it */
struct station_found;
void job_print_unknown(const struct station_found *station, const char *word); /* a line on standard output */

/* ---- job_get.c ---- */

/* Waits for the job with this id and PubAck as --wait says, and prints it. Returns the exit code. */
int job_await_added(struct nats_conn *conn, const struct options *o, json_t *ack);

/* ---- station_settings.c ---- */

/* Sends STATION.CREATE or GROW, and prints its warnings and errors. Sets *answer (owned) unless that is NULL. Returns an exit
 * code. */
int station_provide(struct nats_conn *conn, const struct options *o, enum station_request request,
	json_t *body /* taken */, json_t **answer);
int station_fail_existing(const struct options *o); /* it has other settings */

/* ---- schedules.c ---- */

/* Adds the header for --delay or --at, if one is given. Returns false after an error message. */
must_check bool schedule_header_add(const struct options *o, struct buf *to);
struct station_found;
/* Returns false after an error message if --priority is given, and the station would ignore it. */
bool priority_check_station(const struct options *o, const struct station_found *f);

/* ---- find.c: which streams NAME means ---- */

struct station_found {
	char **streams; /* owned, also each string */
	json_t *infos;  /* owned: an array with the information of each stream */
	json_t *lack;   /* owned: marked with the partitions that are left out (partial_mark) */
	unsigned count;
	unsigned missing;   /* the first partition that is missing before an existing one; 0: none */
	bool is_station;    /* else a single stream, created through the JetStream API */
	const char *noun;   /* of the commands that hints name: "station" or "queue" */
	char *name;         /* owned: the name of the station or stream on the server */
	char *label, *word; /* owned: "station orders" or "stream ORDERS"; the name as a word of a shell command */
};
enum station_find_to {
	STATION_FIND_TO_READ_PART, /* leaves partitions without a leader out: their information has only "no_leader" */
	STATION_FIND_TO_READ,
	STATION_FIND_TO_WRITE,
	STATION_FIND_TO_CHANGE,  /* refuses a name that is both a station and a stream */
	STATION_FIND_TO_RECOVER, /* the same; also finds streams without a leader, with the member "no_leader" */
};
/* Finds the station or stream of the first argument. Returns false after an error message. Call station_found_deinit
 * in both cases. */
must_check bool station_find(
	struct station_found *f, struct nats_conn *conn, const struct options *o, enum station_find_to to);
/* The same from the result (taken) of a STATION.INFO. */
must_check bool station_found_init(
	struct station_found *f, const struct options *o, json_t *result, const struct api_failure *failure);
void station_find_fail(const struct options *o, json_t *result, const struct api_failure *failure);
void station_found_describe(
	struct station_found *f, const struct options *o, enum command_family family); /* sets its words */
void station_found_deinit(struct station_found *f);
/* Appends "station orders (stream orders$1)" or "stream ORDERS". */
void station_found_print(struct buf *to, const struct station_found *f, const char *stream);

/* ---- jobs.c: lines of a report, whose labels have `width` characters ---- */

void job_print_time(struct buf *to, json_t *job);
void job_print_worker(struct buf *to, json_t *job);
bool job_print_result(struct buf *to, json_t *job);      /* as JSON. Returns false if the answer has none */
void jobs_print_remark(struct buf *row, json_t *counts); /* ends a row of a list, unless all jobs are waiting */
void jobs_show_counts(json_t *counts, int width);
/* Prints the first running and retrying jobs of the station in the first argument. `group` may be NULL. */
void jobs_show_active(struct nats_conn *conn, const struct options *o, const char *group, json_t *counts, int width,
	bool has_partitions);

/* ---- events.c ---- */

/* Returns the time until which an answer about the history has the copy of a node that is down, or NULL. */
const char *history_copied_until(const json_t *answer, const char *node);

/* ---- clients.c ---- */

/* Prints a field with the number of connected clients, and a line for each. `list` is the member "clients" of the answer about a
 * station or group; NULL prints nothing. */
void clients_show(const struct nats_conn *conn, int width, const char *label, json_t *list);

/* ---- terminal.c: shows control characters as text, and measures text ---- */

/* Replaces stdout or stderr by a stream that escapes control characters, if it is a terminal. */
struct terminal {
	FILE **stream, *original; /* borrowed; NULL: it is no terminal */
	int fd;
	bool is_json;
	locale_t locale; /* owned: UTF-8, for the widths of characters; may be 0 */
	struct buf held; /* the start of a character whose other bytes follow */
};
void terminal_open(struct terminal *t, FILE **stream, bool is_json);
void terminal_close(struct terminal *t);
/* Appends the text with \xNN, in JSON \u00NN, for invalid UTF-8 and for control characters other than tabs and line
 * ends. Returns the number of bytes taken: with `has_more`, an incomplete character at the end is left. */
size_t terminal_escape(struct buf *to, struct slice text, bool is_json, bool has_more);
/* Clears the current line of standard error, which is a terminal, and writes the text there. */
void terminal_replace_line(struct slice text);
/* Returns the columns of standard output: 0 if it is no terminal, and a large number if its size is unknown. */
size_t terminal_width(void);
/* Appends the text as a terminal shows it within one line: all control characters and invalid bytes are escaped. */
void terminal_append_inert(struct buf *to, struct slice text);
size_t terminal_text_width(struct slice inert); /* in columns: a wide character has two, a combining one has none */
/* Appends inert text to a line that has `indent` columns, and wraps it with that indent. A word or a command stays
 * on one line, so that it can be copied. */
void terminal_wrap(struct buf *line, struct slice inert, size_t indent, size_t width);

/* ---- output.c: payloads to standard output, and signals ---- */

/* From now on the first SIGINT, SIGTERM or SIGHUP is recorded, and the second one ends the process. */
void stop_catch_signals(void);
int stop_signal(void); /* after stop_catch_signals: the signal's number, or 0 */
/* After stop_catch_signals. Writes everything to standard output, after the buffer of stdio. Returns EXIT_DONE; EXIT_FAILED
 * after an error message; or EXIT_SIGNAL plus the number of a received signal, without a message. That number is
 * SIGPIPE if the reader closed the pipe. */
must_check int output_write(const struct options *o, struct slice bytes);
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

#endif
