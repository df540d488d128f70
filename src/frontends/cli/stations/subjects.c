/* SPDX-License-Identifier: Apache-2.0 */
/* Plain NATS: pub, sub and request on subjects. */
#include "messages/input.h"

#include <signal.h>

static int check_subject(const struct options *o, bool literal)
{
	enum subject_kind k = subject_check(slice_of_str(o->args[0]));
	if (k == SUBJECT_LITERAL || (!literal && k == SUBJECT_WILDCARD)) return EXIT_DONE;
	if (k == SUBJECT_WILDCARD)
		return cli_usage_error(
			o, "\"%s\" is not a subject to publish to: * and > are only for subscribing", o->args[0]);
	return cli_usage_error(o, "\"%s\" is not a subject: words separated by dots, without blanks", o->args[0]);
}

int cli_pub(struct nats_conn *conn, const struct options *o)
{
	const char *reply = option_given_text(o, "reply");
	struct buf header = { 0 }, body = { 0 };
	const uint64_t n = option_is_given(o, "count") ? u64_max(option_number(o, "count"), 1) : 1;
	int code = check_subject(o, true);
	if (code == EXIT_DONE && *reply && !subject_is_literal(slice_of_str(reply)))
		code = cli_usage_error(o, "--reply: \"%s\" is not a subject to publish to", reply);
	if (code == EXIT_DONE && !input_header(o, &header, 0)) code = EXIT_USAGE;
	if (code == EXIT_DONE) code = input_whole(conn, o, true, &body);
	for (uint64_t i = 0; i < n && code == EXIT_DONE; i++)
		nats_conn_publish(
			conn, slice_of_str(o->args[0]), slice_of_str(reply), buf_slice(&header), buf_slice(&body));
	if (code == EXIT_DONE && !nats_conn_flush(conn)) code = cli_fail_conn(o, conn);
	buf_deinit(&header);
	buf_deinit(&body);
	if (code == EXIT_DONE)
		(void)printf(o->json ? "{\"published\":%llu}\n" : "published %llu\n", (unsigned long long)n);
	return code;
}

int cli_sub(struct nats_conn *conn, const struct options *o)
{
	const uint64_t most = option_count_limit(o, UINT64_MAX);
	enum { SLICE_MS = 200 };
	struct wire_op op;
	struct buf line = { 0 };
	int code = check_subject(o, false);
	if (code != EXIT_DONE) return code;
	stop_catch_signals();
	(void)nats_conn_subscribe(conn, slice_of_str(o->args[0]), slice_of_str(option_given_text(o, "queue")));
	if (!nats_conn_flush(conn)) code = cli_fail_conn(o, conn);
	for (uint64_t got = 0; code == EXIT_DONE && got < most && !stop_signal();) {
		enum nats_next r = nats_conn_next(conn, MILLIS(SLICE_MS), &op);
		if (r == NATS_BROKEN) code = cli_fail_conn(o, conn);
		if (r == NATS_TIMEOUT && output_is_unread()) code = EXIT_SIGNAL + SIGPIPE;
		if (r != NATS_MSG) continue;
		buf_clear(&line);
		output_message(&line, o, &op, true, NULL);
		code = output_write(o, buf_slice(&line));
		got++;
	}
	buf_deinit(&line);
	return code == EXIT_DONE && stop_signal() ? EXIT_SIGNAL + stop_signal() : code;
}

int cli_request(struct nats_conn *conn, const struct options *o)
{
	struct buf header = { 0 }, body = { 0 };
	struct wire_op op;
	int code = check_subject(o, true);
	if (code == EXIT_DONE && !input_header(o, &header, 0)) code = EXIT_USAGE;
	if (code == EXIT_DONE) code = input_whole(conn, o, false, &body);
	if (code == EXIT_DONE && nats_conn_request(conn, slice_of_str(o->args[0]), buf_slice(&header), buf_slice(&body),
					 o->timeout_ns, &op) != NATS_MSG)
		code = cli_fail_conn(o, conn);
	buf_clear(&body);
	if (code == EXIT_DONE) {
		output_message(&body, o, &op, false, NULL);
		stop_catch_signals();
		code = output_write(o, buf_slice(&body));
	}
	buf_deinit(&header);
	buf_deinit(&body);
	return code;
}
