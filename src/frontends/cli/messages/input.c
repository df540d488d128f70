/* SPDX-License-Identifier: Apache-2.0 */
/* Input of the sending commands: headers from options, one message from an argument or a file, or many from a file
 * that is still being written. Messages that exceed the server's limit are reported before anything is sent. */
#include "messages/input.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "thebes/lineage_cause.h"
#include "thebes/own_headers.h"

enum { INPUT_READ_BYTES = 64 * 1024 };

/* ---- headers ---- */

static bool add_header(const struct options *o, struct buf *to, const char *text)
{
	const char *colon = strchr(text, ':');
	struct slice value = slice_of_str(colon ? colon + 1 : "");
	while (value.n && value.p[0] == ' ') value = slice_from(value, 1);
	if (!to->n) header_start(to, 0, NULL);
	if (colon && header_append(to, slice_of(text, (size_t)(colon - text)), value)) return true;
	(void)cli_usage_error(o, "--header must be KEY:VALUE, not \"%s\"", text);
	return false;
}

static bool add_id(const struct options *o, struct buf *to, struct slice id)
{
	if (!to->n) header_start(to, 0, NULL);
	/* A prefix lets a second run skip stored ones, unless --if-exists decides about them. */
	const bool is_message_id =
		!o->has_job_ids || (*option_text(o, "id-prefix") && !option_is_given(o, "if-exists"));
	if ((!is_message_id || header_append(to, SLICE("Nats-Msg-Id"), id)) &&
		(!o->has_job_ids || header_append(to, SLICE(JOB_ID_HEADER), id)))
		return true;
	(void)cli_usage_error(o, "--id and --id-prefix must not contain line breaks");
	return false;
}

static bool add_key(const struct options *o, struct buf *to)
{
	const struct slice key = slice_of_str(option_text(o, "key"));
	if (!to->n) header_start(to, 0, NULL);
	if (message_key_is_valid(key) && header_append(to, SLICE(KEY_HEADER), key)) return true;
	(void)cli_usage_error(o, "--key must not be empty, contain line breaks, or begin or end with a blank");
	return false;
}

/* Returns false if the variable is empty, or if an option has given the header. */
static bool add_inherited(struct buf *to, struct slice name, const char *variable)
{
	const struct slice inherited = slice_of_str(getenv(variable));
	struct slice key, value;
	for (size_t at = 0; header_next(buf_slice(to), &at, &key, &value);)
		if (slice_eq_nocase(key, name)) return false;
	return inherited.n && header_append(to, name, inherited);
}

/* A command of `thebes consume --exec` continues the journey and the trace of its message. */
static void add_cause(struct buf *to)
{
	if (add_inherited(to, SLICE(CAUSE_HEADER), CAUSE_VARIABLE) &&
		add_inherited(to, SLICE("traceparent"), "THEBES_HEADER_TRACEPARENT"))
		(void)add_inherited(to, SLICE("tracestate"), "THEBES_HEADER_TRACESTATE");
}

bool job_name_option_check(const struct options *o, const char *option)
{
	const struct slice name = slice_of_str(option_given_text(o, option));
	if (!option_is_given(o, option) ||
		(name.n <= JOB_NAME_BYTES_MAX && utf8_is_valid(name) && message_key_is_valid(name)))
		return true;
	(void)cli_usage_error(o, "--%s must have 1 to %d bytes of text, without line breaks, or blanks at its ends",
		option, JOB_NAME_BYTES_MAX);
	return false;
}

static void add_job_options(const struct options *o, struct buf *to)
{
	if (option_is_given(o, "name"))
		(void)header_append(to, SLICE(JOB_NAME_HEADER), slice_of_str(option_text(o, "name")));
	if (option_is_given(o, "if-exists"))
		(void)header_append(to, SLICE(IF_EXISTS_HEADER), slice_of_str(option_text(o, "if-exists")));
}

bool input_header(const struct options *o, struct buf *to, uint64_t id_number)
{
	buf_clear(to);
	const struct texts *headers = option_list(o, "header");
	for (unsigned i = 0; i < headers->count; i++)
		if (!add_header(o, to, headers->at[i])) return false;
	add_cause(to);
	if (option_is_given(o, "key") && !add_key(o, to)) return false;
	if (!schedule_header_add(o, to)) return false;
	if (o->has_job_ids) add_job_options(o, to);

	const char *given_id = option_given_text(o, "id"), *prefix = option_given_text(o, "id-prefix");
	if (*given_id && !add_id(o, to, slice_of_str(given_id))) return false;
	if (!*prefix || id_number == 0) return true;
	struct buf id = { 0 };
	buf_printf(&id, "%s-%llu", prefix, (unsigned long long)id_number);
	bool good = add_id(o, to, buf_slice(&id));
	buf_deinit(&id);
	return good;
}

/* ---- one message ---- */

bool input_fits(const struct nats_conn *conn, const struct options *o, const char *what, uint64_t bytes)
{
	if (conn->info.max_payload <= 0 || bytes <= (uint64_t)conn->info.max_payload) return true;
	(void)cli_fail(o, "%s is larger than the server's limit of %lld bytes (max_payload)", what,
		(long long)conn->info.max_payload);
	return false;
}

static bool read_whole(const struct nats_conn *conn, const struct options *o, int fd, const char *name, struct buf *to)
{
	for (;;) {
		ssize_t n = read(fd, buf_reserve(to, INPUT_READ_BYTES), INPUT_READ_BYTES);
		if (n < 0 && errno == EINTR) continue;
		if (n < 0) return cli_fail(o, "can not read %s (%s)", name, strerror(errno)) == EXIT_DONE;
		to->n += (size_t)n;
		if (!input_fits(conn, o, name, to->n))
			return false; /* stops reading, because the input may be endless */
		if (n == 0) return true;
	}
}

static int input_read_file(const struct nats_conn *conn, const struct options *o, struct buf *to)
{
	const char *path = option_text(o, "file");
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0) return cli_fail(o, "can not open %s (%s)", path, strerror(errno));
	bool good = read_whole(conn, o, fd, path, to);
	(void)close(fd);
	return good ? EXIT_DONE : EXIT_FAILED;
}

int input_whole(const struct nats_conn *conn, const struct options *o, bool standard_input, struct buf *to)
{
	return input_whole_of(conn, o, o->arg_count > 1 ? o->args[1] : NULL, standard_input, to);
}

int input_whole_of(
	const struct nats_conn *conn, const struct options *o, const char *text, bool standard_input, struct buf *to)
{
	bool has_file = *option_text(o, "file") != '\0', has_text = text != NULL;
	if (has_text && has_file) return cli_usage_error(o, "TEXT and --file both give a message: use one of them");
	if (has_file && strcmp(option_text(o, "file"), "-") != 0) return input_read_file(conn, o, to);
	if (has_text) buf_append_str(to, text);
	if (has_text) return input_fits(conn, o, "TEXT", to->n) ? EXIT_DONE : EXIT_FAILED;
	if (!has_file && !standard_input) return EXIT_DONE;
	return read_whole(conn, o, STDIN_FILENO, "standard input", to) ? EXIT_DONE : EXIT_FAILED;
}

/* ---- many ---- */

#define UTF8_MARK "\xef\xbb\xbf"
enum { CLEANED_BYTES_MAX = sizeof UTF8_MARK - 1 + 1 }; /* a mark and a CR */

static bool lines_are_wide(struct slice start)
{
	return slice_has_prefix(start, SLICE("\xff\xfe")) || slice_has_prefix(start, SLICE("\xfe\xff")) ||
	       slice_has_prefix(start, SLICE("\0\0\xfe\xff"));
}

/* Removes what editors add to a line of text. A mark may begin any line, because files are concatenated. */
static void line_clean(struct lines *s, struct slice *line, bool has_end)
{
	if (slice_has_prefix(*line, SLICE(UTF8_MARK))) {
		*line = slice_from(*line, sizeof UTF8_MARK - 1);
		s->has_mark = true;
	}
	if (line->n && line->p[line->n - 1] == '\r' && (has_end || s->has_crlf)) {
		line->n--;
		s->has_crlf = true;
	}
	s->has_only_cr = s->count == 0 && !has_end && slice_find(*line, '\r') >= 0;
}

enum line_next lines_next(struct lines *s, struct slice *out)
{
	struct slice left = slice_from(buf_slice(&s->in), s->at);
	ptrdiff_t end = slice_find(slice_from(left, s->scanned), s->end);
	if (s->cleans && s->count == 0 && lines_are_wide(left)) return LINE_NOT_UTF8;
	if (end >= 0) {
		*out = slice_first(left, s->scanned + (size_t)end);
		s->at += out->n + 1;
	} else {
		s->scanned = left.n;
		if (left.n - size_min(left.n, s->cleans ? CLEANED_BYTES_MAX : 0) > s->bytes_max) return LINE_TOO_LONG;
		if (!s->is_over) return LINE_LATER;
		*out = left;
		s->at = s->in.n;
	}
	s->scanned = 0;
	if (s->cleans && out->n) line_clean(s, out, end >= 0);
	if (end < 0 && out->n == 0) return LINE_OVER;
	s->count++;
	return out->n > s->bytes_max ? LINE_TOO_LONG : LINE_IS;
}

enum line_next lines_fill(struct lines *s)
{
	buf_consume(&s->in, s->at);
	s->at = 0;
	ssize_t n = read(s->fd, buf_reserve(&s->in, INPUT_READ_BYTES), INPUT_READ_BYTES);
	if (n < 0 && (errno == EINTR || errno == EAGAIN)) return LINE_LATER;
	if (n < 0) return LINE_FAILED;
	s->is_over = n == 0;
	s->in.n += (size_t)n;
	return LINE_LATER;
}
