/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes produce`: sends messages to a station. Each is acknowledged when it is on disk. Many are in flight at a time;
 * a ring has the state of each, so that an error message can tell which of them are stored.
 *
 *   standard input ──> next_message ──> [ ring: SENT … STORED, REFUSED ] ──> answered_to moves on
 *        ^ read only while the ring has space                     ^ PubAcks, by the number in their subject */
#include "groups/jobs.h"
#include "messages/input.h"

#include <errno.h>
#include <poll.h>
#include <unistd.h>

#include "thebes/base/command_words.h"
#include "thebes/js_error.h"
#include "thebes/js_settings.h"
#include "thebes/own_headers.h"
#include "thebes/stream/schedules.h"

#define NO_ACK_IN_TIME "no acknowledgement in time (--timeout): the server is slow, or a quota holds the messages back"
enum { WINDOW_MAX = 65536, POLL_MS = 200 };
/* No server takes a larger batch. Its id is the random end of the inbox. */
enum { ATOMIC_MSGS_MAX = 2000, ATOMIC_BYTES_MAX = 64 * 1024 * 1024, ATOMIC_ID_BYTES = 24 };
#define WINDOW_BYTES (8 * MIB) /* limit for payload in flight; a single message may be larger */

/* INVALID: a line that does not match the schema. That says nothing about the other lines, so they are sent too. */
enum msg_state { SENT, STORED, REFUSED, INVALID };
struct sent_msg {
	enum msg_state state;
	uint64_t bytes;
	uint64_t id_number; /* of its generated job id; 0: none */
	json_t *ack;        /* owned; for --json or INVALID, until all earlier ones are printed */
};

struct generated_id {
	char text[48];
};

enum source { FROM_MEMORY, FROM_LINES };
struct producer {
	struct nats_conn *conn;           /* borrowed */
	const struct options *o;          /* borrowed */
	const char *id, *id_prefix, *key; /* borrowed; these and `count` are the options */
	uint64_t count;
	bool awaits_job;      /* --wait */
	struct buf *subjects; /* owned, one per partition */
	unsigned subject_count;
	bool dedups_content; /* the station has --dedup-content */
	bool generates_ids;  /* for delayed jobs */
	uint64_t last_id_number;
	enum source source;
	struct buf whole, header;
	struct lines lines;
	bool is_drained, is_idle; /* end of the input; no input at the moment */
	bool has_warned;
	struct sent_msg *ring; /* owned, `window` of them, by number % window */
	uint64_t window, window_bytes;
	uint64_t sent, answered_to, stored;  /* messages; answered_to: all up to this number are STORED or REFUSED */
	uint64_t known;                      /* stored ones that an earlier run had stored, by id or payload */
	uint64_t kept_count, replaced_count; /* of --if-exists; `known` includes the first */
	uint64_t invalid_count;              /* lines that do not match the schema */
	uint64_t reply_count, denied_count;  /* messages with a reply; those that got a permissions violation instead */
	uint64_t first_refused, stored_behind; /* numbers begin with 1; messages stored after a refused one */
	uint64_t seq_last, last_answer_ns;     /* last reply of the server, or last time without an open message */
	json_t *awaited_ack;                   /* owned: of the job for which --wait waits */
	char inbox[INBOX_PREFIX_BYTES_MAX + 24];
	char reason[300];  /* of the first refused message */
	char denial[300];  /* the text of the permissions violation */
	char problem[200]; /* error that stopped the input, other than a refusal */
	int problem_code;
};

/* ---- addresses ---- */

static bool data_subject(const struct options *o, const char *stream, json_t *info, struct buf *out)
{
	const char *first = json_string_value(json_array_get(json_get_field(info, "config.subjects"), 0));
	if (first && partition_subject_print(out, stream, first)) return true;
	const char *problem = partition_produce_problem(json_get_field(info, "config.mirror") != NULL, first ? 1 : 0);
	if (problem)
		(void)cli_fail(o, "%s %s", o->args[0], problem);
	else
		(void)cli_fail(o,
			"%s has no single subject to produce to: use `thebes pub` with a subject that it stores (%s)",
			o->args[0], first);
	return false;
}

/* Other servers ignore the header, and store the message at once. The leader's mark in the configuration mostly shows what
 * it is: Thebes has written one since it has delays, and nats-server writes its version. The question about schedules needs
 * a permission that a producer may lack, and nats-server does not answer it, so it is asked only in doubt. */
static bool leader_knows_delays(const struct producer *p, json_t *info)
{
	const struct slice mark = slice_of_str(config_metadata(json_object_get(info, "config"), JS_SETTINGS_MARKER));
	const bool is_thebes = p->conn->info.thebes.n > 0;
	struct api_failure failure;
	if (mark.n == 0 || slice_has_prefix(mark, SLICE("thebes."))) return mark.n > 0;
	if (slice_eq(mark, p->conn->info.version)) return is_thebes;
	json_t *page = api_try(p->conn, p->o, json_pack("{s:i}", "limit", 1), &failure, "THEBES.SCHEDULE.LIST.%s",
		json_get_text(info, "config.name"));
	const bool knows = json_get_field(page, "total") != NULL;
	json_decref(page);
	return knows;
}

static bool stream_can_delay(const struct producer *p, json_t *info)
{
	if (leader_knows_delays(p, info)) return true;
	(void)cli_fail(p->o,
		"nothing was stored: the server of %s does not know delayed messages, and would deliver them at once: "
		"only Thebes has them",
		p->o->args[0]);
	return false;
}

/* The names are sent as the user has spelled them: only the server knows whether it may change them. */
static bool producer_has_delay(const struct producer *p)
{
	const struct slice header = buf_slice(&p->header);
	return header.n && (header_get_in_any_case(header, SLICE(DELAY_HEADER)).n ||
				   header_get_in_any_case(header, SLICE(DELIVER_AT_HEADER)).n);
}

/* A station with limits removes a job whether or not a worker has done it. */
static bool station_keeps_jobs(const struct options *o, const struct station_found *f)
{
	if (o->family == FAMILY_STATION || !json_field_is(json_array_get(f->infos, 0), "config.retention", "limits"))
		return true;
	(void)cli_fail(o,
		"nothing was stored: %s is not a queue, and could drop a job that no worker has done. `thebes produce "
		"%s` stores messages in it",
		f->label, f->word);
	return false;
}

/* A plain stream would store the id like any header. */
static bool station_takes_job_ids(const struct producer *p, const struct station_found *f)
{
	if (!p->o->has_job_ids || !(*p->id || *p->id_prefix) || (f->is_station && p->conn->info.thebes.n)) return true;
	(void)cli_fail(p->o,
		"nothing was stored: only a queue of Thebes has job ids. `thebes produce %s --id` sets a "
		"message id",
		f->word);
	return false;
}

/* A delayed job gets another sequence when it is due, so only an id names it from then on. */
static bool producer_needs_ids(const struct producer *p, const struct station_found *f)
{
	if (!p->o->has_job_ids || !producer_has_delay(p)) return false;
	if (header_get_in_any_case(buf_slice(&p->header), SLICE(JOB_ID_HEADER)).n) return false;
	json_t *config = json_object_get(json_array_get(f->infos, 0), "config");
	return f->is_station && json_field_is(config, "retention", "interest");
}

static bool find_subjects(struct producer *p)
{
	struct station_found f;
	bool good = station_find(&f, p->conn, p->o, STATION_FIND_TO_WRITE) && station_keeps_jobs(p->o, &f) &&
		    station_takes_job_ids(p, &f) && priority_check_station(p->o, &f);
	if (good && f.missing) {
		good = false;
		(void)cli_fail(p->o,
			"nothing was stored: without partition %u, keys would choose other partitions of %s", f.missing,
			f.label);
	}
	p->subjects = mem_zalloc((f.count + 1) * sizeof *p->subjects);
	p->subject_count = f.count;
	p->generates_ids = good && producer_needs_ids(p, &f);
	for (unsigned i = 0; i < f.count && good; i++) {
		json_t *info = json_array_get(f.infos, i);
		p->dedups_content = config_metadata(json_object_get(info, "config"), "thebes.dedup_content") != NULL;
		good = data_subject(p->o, f.streams[i], info, &p->subjects[i]) &&
		       (!producer_has_delay(p) || stream_can_delay(p, info));
		if (good && option_flag(p->o, "atomic") && !json_get_flag(info, "config.allow_atomic")) {
			good = false;
			(void)cli_fail(p->o,
				"nothing was stored: %s does not accept atomic batches: run `thebes %s set %s %s` "
				"first",
				f.label, f.noun, WORDS_AND(f.word, "--batches atomic"));
		}
		if (!good || !stream_keeps_nothing(info)) continue;
		good = false; /* the server would acknowledge each message and drop it */
		(void)cli_fail(p->o,
			"nothing was stored: %s keeps messages only for its groups (retention ack), and has no group "
			"yet%s%s: run `thebes group add %s NAME` first",
			f.label, i ? " on some partitions" : "",
			json_get_number(info, "thebes_local_consumers") ? " (it does not wait for local groups)" : "",
			f.word);
	}
	station_found_deinit(&f);
	return good;
}

/* ---- input ---- */

static const char *message_noun(const struct producer *p) { return p->source == FROM_LINES ? "line" : "message"; }

/* With one id for many messages, the server would store the first and drop the rest as duplicates. */
static const char one_id[] =
	"--id names one message, but there are several: --id-prefix gives each its own (PREFIX-1, PREFIX-2, …)";

static const char *one_id_problem(const struct options *o)
{
	return option_is_given(o, "wait") ? "--wait is for one job, but there are several" : one_id;
}

static int choose_source(struct producer *p)
{
	const struct options *o = p->o;
	const bool has_file = *option_text(o, "file"), is_raw = option_flag(o, "raw"), is_null = option_flag(o, "null");
	if (*p->id && *p->id_prefix)
		return cli_usage_error(o, "--id and --id-prefix both set the message id: use one of them");
	if (p->window == 0 || p->window > WINDOW_MAX) return cli_usage_error(o, "--window must be 1 to %d", WINDOW_MAX);
	if (is_raw && (has_file || o->arg_count > 1))
		return cli_usage_error(
			o, "--raw reads one message from standard input, so no other message can be given");
	if (is_null && (is_raw || has_file || o->arg_count > 1))
		return cli_usage_error(
			o, "--null reads many messages from standard input, so no other message can be given");
	if (o->arg_count == 1 && !has_file && !is_raw) {
		p->source = FROM_LINES;
		p->lines = (struct lines) { .fd = STDIN_FILENO,
			.end = is_null ? '\0' : '\n',
			.cleans = !is_null && !option_flag(o, "verbatim"),
			.bytes_max = p->conn->info.max_payload > 0 ? (size_t)p->conn->info.max_payload : SIZE_MAX };
		if (isatty(STDIN_FILENO)) (void)fputs("one message per line; end with Ctrl-D\n", stderr);
		return EXIT_DONE;
	}
	if (*p->id && p->count > 1) return cli_usage_error(o, "%s", one_id);
	return input_whole(p->conn, o, is_raw, &p->whole);
}

/* ---- sending ---- */

/* Returns the subject for the message whose header is in p->header. */
static const struct buf *choose_subject(const struct producer *p, struct slice payload, uint64_t turn)
{
	struct partition_msg m = partition_msg_of(buf_slice(&p->header), payload);
	if (!m.key.n && p->header.n) m.key = header_get_in_any_case(buf_slice(&p->header), SLICE(KEY_HEADER));
	if (!m.job_id.n && p->header.n) m.job_id = header_get_in_any_case(buf_slice(&p->header), SLICE(JOB_ID_HEADER));
	if (*p->key) m.key = slice_of_str(p->key);
	return &p->subjects[partition_choose(
		(struct partition_choice) { p->subject_count, p->dedups_content }, m, turn)];
}

static struct generated_id generated_id_of(const struct producer *p, uint64_t number)
{
	struct generated_id id;
	(void)snprintf(id.text, sizeof id.text, "job-%s-%llu", p->conn->id, (unsigned long long)number);
	return id;
}

/* Adds a job id to p->header, and returns its number. Without a key the id decides the partition, so this skips the ids
 * of other partitions: deduplication and atomic batches depend on the one that was chosen. */
static uint64_t producer_add_id(struct producer *p, const struct buf *subject)
{
	const struct partition_choice choice = { .partition_count = p->subject_count };
	struct generated_id id;
	do id = generated_id_of(p, ++p->last_id_number);
	while (&p->subjects[partition_choose(choice, (struct partition_msg) { .job_id = slice_of_str(id.text) }, 0)] !=
		subject);
	(void)header_append(&p->header, SLICE(JOB_ID_HEADER), slice_of_str(id.text));
	return p->last_id_number;
}

static void send_one(struct producer *p, struct slice payload)
{
	char reply[INBOX_SUBJECT_BYTES];
	uint64_t number = ++p->sent;
	struct sent_msg *f = &p->ring[number % p->window];
	int n = snprintf(reply, sizeof reply, "%s.%llu", p->inbox, (unsigned long long)number);
	bool is_good = (!*p->id_prefix && !p->generates_ids) || input_header(p->o, &p->header, number);
	ASSERT(is_good); /* it was valid for number 1 */
	const struct buf *subject = choose_subject(p, payload, number - 1);
	*f = (struct sent_msg) { .state = SENT, .bytes = payload.n };
	if (p->generates_ids) f->id_number = producer_add_id(p, subject);
	p->window_bytes += payload.n;
	nats_conn_publish(p->conn, buf_slice(subject), slice_of(reply, (size_t)n), buf_slice(&p->header), payload);
}

static bool window_has_space(const struct producer *p)
{
	return p->sent - p->answered_to < p->window && (p->window_bytes < WINDOW_BYTES || p->sent == p->answered_to);
}

/* Returns the next message in *payload. LINE_LATER: no input at the moment. */
static enum line_next next_message(struct producer *p, struct slice *payload)
{
	if (p->count && p->sent == p->count) return LINE_OVER;
	if (p->source == FROM_LINES) return lines_next(&p->lines, payload);
	*payload = buf_slice(&p->whole);
	return p->sent == 0 || p->sent < p->count ? LINE_IS : LINE_OVER;
}

/* With --id, the first line waits for the end of the input: a second line is an error. */
static enum line_next next_only_message(struct producer *p, struct slice *payload)
{
	struct slice line, second;
	struct lines look = p->lines;
	enum line_next r = lines_next(&look, &line);
	if (r != LINE_IS || p->count == 1) return next_message(p, payload);
	r = lines_next(&look, &second);
	if (r == LINE_OVER) return next_message(p, payload);
	if (r == LINE_LATER) return r;
	(void)snprintf(p->problem, sizeof p->problem, "%s", one_id_problem(p->o));
	p->problem_code = EXIT_USAGE;
	return LINE_FAILED;
}

/* Sends available input while the window has space. */
static void send_some(struct producer *p)
{
	struct slice payload;
	bool alone = p->source == FROM_LINES && *p->id;
	p->is_idle = false;
	while (!p->is_drained && !p->is_idle && window_has_space(p)) {
		enum line_next r = alone && p->sent == 0 ? next_only_message(p, &payload) : next_message(p, &payload);
		p->is_idle = r == LINE_LATER;
		p->is_drained = r != LINE_IS && r != LINE_LATER;
		if (r == LINE_IS) send_one(p, payload);
		if (r == LINE_TOO_LONG)
			(void)snprintf(p->problem, sizeof p->problem,
				"line %llu is not stored: it is larger than the server's limit of %zu bytes "
				"(max_payload)",
				(unsigned long long)p->sent + 1, p->lines.bytes_max);
		if (r == LINE_NOT_UTF8)
			(void)snprintf(p->problem, sizeof p->problem,
				"standard input begins with the byte order mark of UTF-16 or UTF-32: convert it, for "
				"instance "
				"with `iconv -f UTF-16 -t UTF-8`, or give --verbatim");
	}
}

/* Reports once how the stored lines differ from the input, or why they may not be what the user expects. */
static void warn_about_lines(struct producer *p)
{
	const struct lines *s = &p->lines;
	if (p->has_warned || p->sent == 0 || !(s->has_crlf || s->has_mark || s->has_only_cr)) return;
	p->has_warned = true;
	if (s->has_only_cr)
		cli_warn(p->o,
			"standard input has CR but no LF, so it is one message: `tr '\\r' '\\n'` makes lines of it");
	else
		cli_warn(p->o, "standard input has %s; the messages are stored without (--verbatim keeps every byte)",
			!s->has_mark  ? "CR LF line ends"
			: s->has_crlf ? "a byte order mark and CR LF line ends"
				      : "a byte order mark");
}

/* ---- acknowledgements ---- */

static void message_refused(struct producer *p, uint64_t number, const char *reason)
{
	p->ring[number % p->window].state = REFUSED;
	if (p->first_refused && p->first_refused < number) return;
	p->first_refused = number;
	(void)snprintf(p->reason, sizeof p->reason, "%s", reason);
}

static void on_answer(struct producer *p, uint64_t number, const struct wire_op *op)
{
	struct sent_msg *f = &p->ring[number % p->window];
	if (op->header.n && header_status(op->header, NULL) == 503) {
		message_refused(p, number, "no reply: the station may have been removed");
		return;
	}
	json_t *ack = json_loadb((const char *)op->payload.p, op->payload.n, 0, NULL);
	json_t *error = json_object_get(ack, "error"), *seq = json_object_get(ack, "seq");
	if (p->source == FROM_LINES && json_get_number(error, "err_code") == js_error_code(JS_SCHEMA_VIOLATION)) {
		f->state = INVALID;
		f->ack = json_incref(ack);
	} else if (error) {
		struct buf reason = { 0 };
		api_reason(&reason, error);
		message_refused(p, number, buf_str(&reason));
		buf_deinit(&reason);
	} else if (!json_is_integer(seq)) {
		message_refused(p, number, "the reply is not a PubAck: the subscriber does not store messages");
	} else {
		f->state = STORED;
		p->known += json_is_true(json_object_get(ack, "duplicate"));
		p->kept_count += json_field_is(ack, "outcome", "kept");
		p->replaced_count += json_field_is(ack, "outcome", "replaced");
		p->seq_last = (uint64_t)json_integer_value(seq);
		if (f->id_number && !json_get_flag(ack, "duplicate"))
			json_field_set(ack, "job_id", json_string(generated_id_of(p, f->id_number).text));
		if (p->awaits_job)
			p->awaited_ack = json_incref(ack);
		else if (p->o->json)
			f->ack = json_incref(ack);
	}
	json_decref(ack);
}

/* With --json the PubAck is printed too, so that line N of the output belongs to line N of the input. */
static void report_invalid(struct producer *p, json_t *ack)
{
	p->invalid_count++;
	json_field_set(ack, "line", json_integer((json_int_t)p->answered_to));
	if (!p->o->json)
		cli_warn(p->o, "line %llu is not stored: %s", (unsigned long long)p->answered_to,
			json_get_text(ack, "error.description"));
}

/* Advances answered_to in order, and prints PubAcks with --json. */
static void advance_answered(struct producer *p)
{
	while (p->answered_to < p->sent) {
		struct sent_msg *f = &p->ring[(p->answered_to + 1) % p->window];
		if (f->state == SENT) return;
		p->answered_to++;
		p->window_bytes -= f->bytes;
		if (f->state == STORED) {
			p->stored++;
			if (p->first_refused && p->answered_to > p->first_refused) p->stored_behind++;
		}
		if (!f->ack) continue;
		if (f->state == INVALID) report_invalid(p, f->ack);
		if (p->o->json) (void)output_json(f->ack);
		json_decref(f->ack);
		f->ack = NULL;
	}
}

/* Returns the next reply, and counts the publishes that were denied before it. */
static enum nats_next next_answer(struct producer *p, struct wire_op *op)
{
	for (;;) {
		*op = (struct wire_op) { 0 };
		enum nats_next r = nats_conn_next(p->conn, 0, op);
		if (r != NATS_BROKEN || op->verb != WIRE_ERR ||
			!slice_has_prefix(op->args, SLICE("Permissions Violation for Publish")))
			return r;
		if (p->denied_count++ == 0)
			(void)snprintf(p->denial, sizeof p->denial, "%.*s", (int)sizeof p->denial - 1, p->conn->why);
		nats_conn_forget_error(p->conn);
	}
}

/* A violation does not name its message. The denied messages are those that are left when all others have a reply. */
static void refuse_denied(struct producer *p)
{
	if (p->denied_count == 0 || p->reply_count + p->denied_count != p->sent) return;
	for (uint64_t number = p->answered_to + 1; number <= p->sent; number++)
		if (p->ring[number % p->window].state == SENT) message_refused(p, number, p->denial);
}

/* Handles all received replies. Returns false if the connection is broken (conn->why). */
static bool read_answers(struct producer *p)
{
	struct wire_op op;
	enum nats_next r;
	size_t prefix = strlen(p->inbox) + 1;
	while ((r = next_answer(p, &op)) == NATS_MSG) {
		uint64_t number;
		if (slice_to_u64(slice_from(op.subject, prefix), &number) != OK) continue;
		if (number <= p->answered_to || number > p->sent || p->ring[number % p->window].state != SENT) continue;
		on_answer(p, number, &op);
		p->reply_count++;
		p->last_answer_ns = clock_ns();
	}
	refuse_denied(p);
	advance_answered(p);
	if (p->answered_to == p->sent) p->last_answer_ns = clock_ns();
	return r != NATS_BROKEN;
}

/* ---- closing ---- */

/* Reports everything that is needed to continue with a second run, in one sentence. */
static int report_partial(const struct producer *p, const char *problem)
{
	const char *what = message_noun(p);
	struct buf text = { 0 };
	uint64_t open_from = p->answered_to + 1;
	if (p->first_refused)
		buf_printf(&text, "%s %llu is not stored: %s", what, (unsigned long long)p->first_refused, p->reason);
	if (problem) buf_printf(&text, "%s%s", text.n ? "; " : "", problem);
	if (p->invalid_count)
		buf_printf(&text, "%s%llu of %llu lines %s not match the schema", text.n ? "; " : "",
			(unsigned long long)p->invalid_count, (unsigned long long)p->answered_to,
			p->invalid_count == 1 ? "does" : "do");
	buf_printf(&text, "; %llu stored", (unsigned long long)p->stored);
	if (p->stored_behind) buf_printf(&text, ", %llu of them behind it", (unsigned long long)p->stored_behind);
	if (p->answered_to < p->sent) buf_printf(&text, ", %s %llu", what, (unsigned long long)open_from);
	if (open_from < p->sent) buf_printf(&text, " to %llu", (unsigned long long)p->sent);
	if (p->answered_to < p->sent) buf_append_str(&text, " may be stored or not");
	int code = cli_fail(p->o, "%s", buf_str(&text));
	buf_deinit(&text);
	return code;
}

static void print_summary(const struct producer *p)
{
	(void)printf("%llu stored", (unsigned long long)(p->stored - p->known));
	if (p->replaced_count) (void)printf(", %llu replaced (same job id)", (unsigned long long)p->replaced_count);
	if (p->kept_count) (void)printf(", %llu kept (same job id)", (unsigned long long)p->kept_count);
	if (p->known > p->kept_count)
		(void)printf(", %llu already stored (same id%s)", (unsigned long long)(p->known - p->kept_count),
			p->dedups_content ? " or payload" : "");
	if (p->stored) (void)printf(", last sequence %llu", (unsigned long long)p->seq_last);
	if (p->stored > p->kept_count && (option_number(p->o, "delay") || *option_text(p->o, "at")))
		(void)printf(", delayed");
	if (p->generates_ids && p->stored > p->known && p->sent == 1)
		(void)printf(", id %s", generated_id_of(p, p->last_id_number).text);
	else if (p->generates_ids && p->stored > p->known)
		(void)printf(", ids job-%s-*", p->conn->id);
	(void)putchar('\n');
}

static int produce_finish(struct producer *p, int stopped_by)
{
	if (p->problem_code == EXIT_USAGE) return cli_usage_error(p->o, "%s", p->problem);
	if (p->problem[0]) return report_partial(p, p->problem);
	if (p->first_refused) return report_partial(p, NULL);
	if (stopped_by) {
		char text[64];
		(void)snprintf(text, sizeof text, "stopped by signal %d", stopped_by);
		(void)report_partial(p, text);
		return EXIT_SIGNAL + stopped_by;
	}
	if (p->invalid_count) return report_partial(p, NULL);
	if (p->awaited_ack) return job_await_added(p->conn, p->o, p->awaited_ack);
	if (!p->o->json) print_summary(p);
	return EXIT_DONE;
}

/* ---- the loop ---- */

/* Waits for the server, or for standard input if requested. Returns false if the connection is broken. */
static bool wait_for_something(struct producer *p, bool wants_input)
{
	struct pollfd fds[2] = { { .fd = p->conn->channel.fd, .events = POLLIN },
		{ .fd = p->lines.fd, .events = POLLIN } };
	if (!nats_conn_write(p->conn)) return false;
	if (poll(fds, wants_input ? 2 : 1, POLL_MS) <= 0 || !wants_input || !fds[1].revents) return true;
	if (lines_fill(&p->lines) != LINE_FAILED) return true;
	(void)snprintf(p->problem, sizeof p->problem, "can not read standard input (%s)", strerror(errno));
	p->is_drained = true;
	return true;
}

/* Sends until the end of the input or a refusal, then waits for the replies to messages in flight. */
static int produce_loop(struct producer *p)
{
	bool is_sending = true;
	int stopped_by = 0;
	p->last_answer_ns = clock_ns();
	for (;;) {
		if (is_sending) send_some(p);
		warn_about_lines(p);
		if (!read_answers(p)) return report_partial(p, p->conn->why);
		is_sending = !p->is_drained && !p->first_refused && !p->denied_count && !stopped_by;
		if (!is_sending && p->answered_to == p->sent) return produce_finish(p, stopped_by);
		if (p->answered_to < p->sent && nats_conn_waited_ns(p->conn, p->last_answer_ns) > p->o->timeout_ns)
			return report_partial(p, p->denied_count ? p->denial : NO_ACK_IN_TIME);
		if (is_sending && window_has_space(p) && !p->is_idle) continue;
		if (!wait_for_something(p, is_sending && p->is_idle)) return report_partial(p, p->conn->why);
		if (!stopped_by && !p->awaits_job) stopped_by = stop_signal();
	}
}

/* ---- --atomic ---- */

/* Reads the whole input first, because the server abandons a batch that pauses. Appends each message to `all`, after its
 * length. Returns EXIT_DONE, or the code of the reported error. */
static int atomic_read_input(struct producer *p, struct buf *all)
{
	struct slice payload;
	for (enum line_next r; (r = next_message(p, &payload)) != LINE_OVER;) {
		if (r == LINE_LATER && lines_fill(&p->lines) != LINE_FAILED) continue;
		if (r != LINE_IS)
			return cli_fail(p->o,
				"nothing was stored: line %llu is too large, not UTF-8, or cannot be read",
				(unsigned long long)p->sent + 1);
		if (++p->sent > 1 && *p->id) return cli_usage_error(p->o, "%s", one_id);
		if (p->sent > ATOMIC_MSGS_MAX || all->n + payload.n > ATOMIC_BYTES_MAX)
			return cli_fail(p->o, "nothing was stored: the input is too large for one atomic batch");
		buf_append_le32(all, (uint32_t)payload.n);
		buf_append_slice(all, payload);
	}
	warn_about_lines(p);
	return EXIT_DONE;
}

/* Each message has a reply subject, because the first refusal has the reason. */
static void atomic_send(struct producer *p, struct slice all)
{
	const struct buf *subject = NULL;
	struct buf reply = { 0 }, id = { 0 }, seq = { 0 };
	buf_printf(&reply, "%s.batch", p->inbox);
	buf_append_slice(
		&id, slice_from(slice_of_str(p->inbox), strlen(p->inbox) - u64_min(strlen(p->inbox), ATOMIC_ID_BYTES)));
	for (uint64_t number = 1; number <= p->sent; number++) {
		ASSERT(all.p && all.n >= 4);
		const struct slice payload = slice_of(all.p + 4, le32_get(all.p));
		all = slice_from(all, 4 + payload.n);
		bool is_good = input_header(p->o, &p->header, number);
		ASSERT(is_good); /* it was valid for number 1 */
		if (!subject) subject = choose_subject(p, payload, clock_ns() / NS_PER_MS);
		if (p->generates_ids) (void)producer_add_id(p, subject);
		buf_clear(&seq);
		buf_append_u64(&seq, number);
		if (p->header.n == 0) header_start(&p->header, 0, NULL);
		(void)header_append(&p->header, SLICE("Nats-Batch-Id"), buf_slice(&id));
		(void)header_append(&p->header, SLICE("Nats-Batch-Sequence"), buf_slice(&seq));
		if (number == p->sent) (void)header_append(&p->header, SLICE("Nats-Batch-Commit"), SLICE("1"));
		nats_conn_publish(p->conn, buf_slice(subject), buf_slice(&reply), buf_slice(&p->header), payload);
	}
	buf_deinit(&reply);
	buf_deinit(&id);
	buf_deinit(&seq);
}

static int atomic_report(struct producer *p, const struct wire_op *op)
{
	json_t *ack = json_loadb((const char *)op->payload.p, op->payload.n, 0, NULL);
	struct buf reason = { 0 };
	int code = EXIT_DONE;
	if (json_object_get(ack, "error")) api_reason(&reason, json_object_get(ack, "error"));
	p->stored = (uint64_t)json_get_number(ack, "count");
	p->seq_last = (uint64_t)json_get_number(ack, "seq");
	if (p->stored != p->sent)
		code = cli_fail(
			p->o, "nothing was stored: %s", reason.n ? buf_str(&reason) : "the station does not answer");
	else if (p->o->json)
		(void)output_json(ack);
	else
		print_summary(p);
	buf_deinit(&reason);
	json_decref(ack);
	return code;
}

static int produce_atomic(struct producer *p)
{
	struct buf all = { 0 };
	struct wire_op op;
	int code = atomic_read_input(p, &all);
	if (code == EXIT_DONE) atomic_send(p, buf_slice(&all));
	buf_deinit(&all);
	if (code != EXIT_DONE || p->sent == 0) return code == EXIT_DONE ? produce_finish(p, 0) : code;
	for (p->last_answer_ns = clock_ns(); nats_conn_waited_ns(p->conn, p->last_answer_ns) <= p->o->timeout_ns;) {
		enum nats_next r = next_answer(p, &op);
		if (p->denied_count) return cli_fail(p->o, "nothing was stored: %s", p->denial);
		if (r == NATS_MSG && (op.payload.n || op.header.n)) return atomic_report(p, &op);
		if (r == NATS_MSG) p->last_answer_ns = clock_ns();
		if (r == NATS_BROKEN || (r != NATS_MSG && !wait_for_something(p, false)))
			return cli_fail(p->o, "%s; either all messages are stored or none", p->conn->why);
	}
	return cli_fail(p->o, NO_ACK_IN_TIME "; either all messages are stored or none");
}

int cli_produce(struct nats_conn *conn, const struct options *o)
{
	struct producer p = {
		.conn = conn,
		.o = o,
		.id = option_text(o, "id"),
		.id_prefix = option_text(o, "id-prefix"),
		.key = option_text(o, "key"),
		.count = option_number(o, "count"),
		.awaits_job = option_is_given(o, "wait"),
		.window = option_number(o, "window"),
	};
	int code = choose_source(&p);
	if (code == EXIT_DONE && !input_header(o, &p.header, 1)) code = EXIT_USAGE;
	if (code == EXIT_DONE) {
		char pattern[INBOX_SUBJECT_BYTES];
		code = EXIT_FAILED;
		p.ring = mem_zalloc(p.window * sizeof *p.ring);
		(void)snprintf(p.inbox, sizeof p.inbox, "%s.p", conn->inbox);
		(void)snprintf(pattern, sizeof pattern, "%s.*", p.inbox);
		(void)nats_conn_subscribe(conn, slice_of_str(pattern), SLICE_NULL);
		if (find_subjects(&p)) {
			if (!option_flag(o, "atomic") && !p.awaits_job) stop_catch_signals();
			code = option_flag(o, "atomic") ? produce_atomic(&p) : produce_loop(&p);
		}
	}
	for (unsigned i = 0; i < p.subject_count; i++) buf_deinit(&p.subjects[i]);
	for (uint64_t i = 0; p.ring && i < p.window; i++) json_decref(p.ring[i].ack);
	json_decref(p.awaited_ack);
	mem_free(p.ring);
	mem_free(p.subjects);
	buf_deinit(&p.header);
	buf_deinit(&p.whole);
	buf_deinit(&p.lines.in);
	return code;
}
