/* SPDX-License-Identifier: Apache-2.0 */
/* A message that passes through a shell loses bytes and headers. `thebes republish` gets a stored message, and publishes it
 * again to its partition. */
#include "messages/input.h"

static int republish_print(const struct options *o, const struct station_found *f, const char *stream, json_t *ack)
{
	const unsigned partition = f->is_station ? stream_partition_number(stream) : 0;
	const bool is_duplicate = json_get_flag(ack, "duplicate");
	const char *outcome = is_duplicate ? "not stored: it is a duplicate of" : "stored as";
	if (o->json) {
		json_t *result = json_pack("{s:i,s:I,s:b}", "partition", (int)partition, "seq",
			json_get_number(ack, "seq"), "duplicate", is_duplicate);
		(void)output_json(result);
		json_decref(result);
	} else if (f->count > 1) {
		output_line("%s message %u:%lld", outcome, partition, json_get_number(ack, "seq"));
	} else {
		output_line("%s message %lld", outcome, json_get_number(ack, "seq"));
	}
	return EXIT_DONE;
}

static int republish_send(struct nats_conn *conn, const struct options *o, const struct station_found *f,
	const char *stream, const struct republication *r)
{
	struct api_failure failure;
	struct wire_op op;
	if (!input_fits(conn, o, "the message", r->header.n + r->payload.n)) return EXIT_FAILED;
	const enum nats_next next = nats_conn_request(
		conn, buf_slice(&r->subject), buf_slice(&r->header), buf_slice(&r->payload), conn->timeout_ns, &op);
	if (next == NATS_TIMEOUT)
		return cli_fail(o, "no answer in time: the message may be stored or not; --id makes a repetition safe");
	if (next != NATS_MSG) return cli_fail_conn(o, conn);

	json_t *ack = js_json_load_reply(op.payload);
	int code;
	api_failure_of(&failure, json_object_get(ack, "error"));
	if (failure.code)
		code = cli_fail(o, "nothing was stored: %s", failure.text);
	else if (!json_get_field(ack, "seq"))
		code = cli_fail(o, "the answer is no PubAck: the message may be stored or not");
	else
		code = republish_print(o, f, stream, ack);
	json_decref(ack);
	return code;
}

static int republish_run(struct nats_conn *conn, const struct options *o, const struct station_found *f)
{
	struct station_ref ref;
	struct api_failure failure;
	if (!station_ref_parse(f->infos, o->args[1], &ref))
		return cli_usage_error(o, "\"%s\" is no message of %s: give %s", o->args[1], f->label,
			f->count > 1 ? "PARTITION:SEQ, such as 2:1700" : "a sequence, such as 1700");
	json_t *info = json_array_get(f->infos, ref.part);
	const char *stream = json_get_text(info, "config.name");
	if (stream_keeps_nothing(info))
		return cli_fail(o, "nothing was stored: %s keeps messages only for its groups, and has none", f->label);

	json_t *answer =
		api_try(conn, o, json_pack("{s:I}", "seq", (json_int_t)ref.id), &failure, "STREAM.MSG.GET.%s", stream);
	if (!answer) return cli_fail(o, "%s", failure.text);

	struct republication r = { 0 };
	const char *problem = republication_prepare(&r, json_object_get(info, "config"),
		json_object_get(answer, "message"), slice_of_str(option_text(o, "id")));
	const int code = problem ? cli_fail(o, "nothing was stored: %s %s", f->label, problem)
				 : republish_send(conn, o, f, stream, &r);
	republication_deinit(&r);
	json_decref(answer);
	return code;
}

int cli_republish(struct nats_conn *conn, const struct options *o)
{
	struct station_found f;
	const int code = station_find(&f, conn, o, STATION_FIND_TO_READ) ? republish_run(conn, o, &f) : EXIT_FAILED;
	station_found_deinit(&f);
	return code;
}
