/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes trace`: prints the journey of a message, as the server has followed it. */
#include "stations/stations.h"

#include "thebes/base/error_text.h"

/* ---- printing ---- */

static void trace_place_print(struct buf *to, json_t *place)
{
	long long partition = json_get_number(place, "partition");
	buf_printf(to, "%s %s", partition ? "station" : "stream", json_get_text(place, "station"));
	if (partition > 1) buf_printf(to, ", partition %lld", partition);
}

static void trace_print_link(const char *label, json_t *link)
{
	struct buf text = { 0 };
	if (json_get_flag(link, "hidden")) {
		buf_append_str(&text, "a station that you may not read");
	} else if (json_get_flag(link, "removed")) {
		buf_append_str(&text, "a station that no longer exists");
	} else {
		buf_printf(&text, "message %lld of ", json_get_number(link, "seq"));
		trace_place_print(&text, link);
	}
	output_field(12, label, "%s (%s)", buf_str(&text), json_get_text(link, "via"));
	buf_deinit(&text);
}

static void trace_dead_letter_print(struct buf *to, json_t *letter)
{
	buf_printf(to, "dead letter %lld (%s%s%.*s)", json_get_number(letter, "id"), json_get_text(letter, "cause"),
		*json_get_text(letter, "reason") ? ": " : "",
		SLICE_FMT(error_text_headline(json_get_slice(letter, "reason"))));
}

static void trace_client_print(struct buf *to, json_t *client)
{
	static const char *const parts[] = { "user", "client", "address" };
	size_t start = to->n;
	for (size_t i = 0; i < COUNT_OF(parts); i++)
		if (json_get_field(client, parts[i]))
			buf_printf(to, "%s%s %s", to->n > start ? ", " : "", parts[i], json_get_text(client, parts[i]));
}

static void trace_print_group(json_t *group)
{
	struct buf text = { 0 };
	json_t *letter = json_object_get(group, "dead_letter");
	long long deliveries = json_get_number(group, "deliveries");
	const bool is_active =
		json_field_is(group, "job_state", "running") || json_field_is(group, "job_state", "retrying");
	if (!json_field_is(group, "state", "dead_letter"))
		buf_printf(&text, "%s%s",
			json_field_is(group, "state", "given_up")          ? "given up"
			: json_field_is(group, "state", "possibly_missed") ? "possibly missed"
									   : json_get_text(group, "state"),
			letter ? ", " : "");
	if (letter) trace_dead_letter_print(&text, letter);
	if (deliveries) buf_printf(&text, ", %lld deliver%s", deliveries, deliveries == 1 ? "y" : "ies");
	if (json_get_field(group, "last_delivery"))
		buf_printf(&text, ", the last at %.19sZ", json_get_text(group, "last_delivery"));
	if (json_get_field(group, "member")) buf_append_str(&text, " to ");
	trace_client_print(&text, json_object_get(group, "member"));
	if (is_active) buf_printf(&text, "; %s", json_get_text(group, "job_state"));
	if (is_active && json_get_field(group, "due")) buf_printf(&text, " at %.19sZ", json_get_text(group, "due"));
	if (json_get_field(group, "last_progress"))
		buf_printf(&text, ", last progress at %.19sZ", json_get_text(group, "last_progress"));
	if (json_get_field(group, "last_error") && !letter)
		buf_printf(&text, "; last error: %.*s",
			SLICE_FMT(error_text_headline(json_get_slice(group, "last_error"))));
	if (json_get_field(group, "flow"))
		buf_printf(&text, "; the flow writes to %s", json_get_text(group, "flow.to"));
	if (json_get_field(group, "flow.else")) buf_printf(&text, ", else %s", json_get_text(group, "flow.else"));
	output_field(12, json_get_flag(group, "temporary") ? "consumer" : "group", "%s: %s",
		json_get_text(group, "group"), buf_str(&text));
	buf_deinit(&text);
}

static void trace_print_origin(json_t *message)
{
	json_t *producer = json_object_get(message, "producer");
	struct buf text = { 0 };
	trace_client_print(&text, producer);
	if (json_get_field(message, "came_from")) trace_print_link("came from", json_object_get(message, "came_from"));
	if (producer)
		output_field(12, "producer", "%s", buf_str(&text));
	else if (!json_get_field(message, "came_from") && !json_get_field(message, "from_connectors"))
		output_field(12, "producer", "not recorded%s",
			json_get_flag(message, "lineage") ? ""
							  : ": `thebes station set` with --lineage records later ones");
	buf_deinit(&text);
}

static void trace_print_unsearched(json_t *rest)
{
	struct buf text = { 0 };
	trace_place_print(&text, rest);
	if (json_get_field(rest, "error"))
		buf_printf(&text, " (%s): %s", json_get_text(rest, "via"), json_get_text(rest, "error.description"));
	else
		buf_printf(&text, " from message %lld on (%s): raise --search", json_get_number(rest, "from"),
			json_get_text(rest, "via"));
	output_field(12, "not searched", "%s", buf_str(&text));
	buf_deinit(&text);
}

static void trace_print_message(json_t *message)
{
	json_t *groups = json_object_get(message, "groups"), *led_to = json_object_get(message, "led_to");
	json_t *unsearched = json_object_get(message, "not_searched");
	json_t *connectors = json_object_get(message, "from_connectors");
	struct buf text = { 0 };
	trace_place_print(&text, message);
	output_line("message %lld of %s", json_get_number(message, "seq"), buf_str(&text));
	if (json_get_field(message, "error"))
		output_field(12, "unknown", "%s", json_get_text(message, "error.description"));
	if (json_field_is(message, "state", "removed")) output_field(12, "removed", "it is no longer stored");
	if (json_get_field(message, "time")) {
		output_field(12, "stored", "%s, %s on %s%s", json_get_text(message, "time"),
			size_shown(json_get_number(message, "payload_bytes")).text, json_get_text(message, "subject"),
			json_field_is(message, "state", "dead_letter") ? "; kept only as a dead letter" : "");
		if (json_get_field(message, "due"))
			output_field(12, "delayed", "until %s", json_get_text(message, "due"));
		trace_print_origin(message);
	}
	for (size_t i = 0; i < json_array_size(connectors); i++)
		output_field(12, i ? "or from" : "came from", "connector %s",
			json_string_value(json_array_get(connectors, i)));
	if (json_get_field(message, "trace_id"))
		output_field(12, "trace id", "%s%s", json_get_text(message, "trace_id"),
			json_get_flag(message, "sampled") ? "" : " (not sampled)");
	if (json_get_field(message, "dead_letter")) {
		buf_clear(&text);
		trace_dead_letter_print(&text, json_object_get(message, "dead_letter"));
		output_field(12, "rejected", "%s", buf_str(&text));
	}
	for (size_t i = 0; i < json_array_size(groups); i++) trace_print_group(json_array_get(groups, i));
	if (json_get_number(message, "more_groups"))
		output_line("  and %lld more groups", json_get_number(message, "more_groups"));
	for (size_t i = 0; i < json_array_size(led_to); i++) trace_print_link("led to", json_array_get(led_to, i));
	for (size_t i = 0; i < json_array_size(unsearched); i++) trace_print_unsearched(json_array_get(unsearched, i));
	if (json_get_flag(message, "partial_search"))
		output_field(12, "not searched", "messages of applications that are far from this one: raise --search");
	buf_deinit(&text);
}

/* ---- the request ---- */

/* Parses SEQ or PARTITION:SEQ. Returns the stream, or NULL after cli_usage_error. */
static const char *trace_parse_seq(const struct options *o, const struct station_found *f, uint64_t *seq)
{
	struct station_ref ref;
	if (station_ref_parse(f->infos, o->args[1], &ref)) {
		*seq = ref.id;
		return f->streams[ref.part];
	}
	if (f->count > 1)
		(void)cli_usage_error(o, "%s has %u partitions, so name the message as PARTITION:SEQ, such as 1:7",
			f->label, f->count);
	else
		(void)cli_usage_error(o, "\"%s\" is not the sequence of a message", o->args[1]);
	return NULL;
}

static int trace_run(struct nats_conn *conn, const struct options *o, const struct station_found *f)
{
	struct api_failure failure;
	struct buf subject = { 0 };
	uint64_t seq;
	const char *stream = trace_parse_seq(o, f, &seq);
	if (!stream) return EXIT_USAGE;
	buf_printf(&subject, "THEBES.TRACE.JOURNEY.%s", stream);
	conn->is_patient = true; /* the server limits the time of each of its calls */
	json_t *reply = api_exchange(conn, o,
		json_pack("{s:I,s:I}", "seq", (json_int_t)seq, "search",
			(json_int_t)u64_min(option_number(o, "search"), INT64_MAX)),
		&failure, buf_str(&subject));
	json_t *messages = json_object_get(reply, "messages");
	int code = EXIT_DONE;
	if (reply) api_failure_of(&failure, json_object_get(reply, "error"));
	if (reply && !json_field_is(reply, "type", "io.nats.jetstream.api.v1.trace_journey_response"))
		code = cli_fail(o, "this server cannot trace messages: only Thebes can");
	else if (reply_is_error(reply, JS_NO_MESSAGE))
		code = cli_fail(o, "%s has not had a message %s yet", f->label, o->args[1]);
	else if (failure.code)
		code = cli_fail(o, "%s", failure.text);
	for (size_t i = 0; i < json_array_size(messages); i++) {
		if (o->json) {
			(void)output_json(json_array_get(messages, i));
			continue;
		}
		if (i) (void)putchar('\n');
		trace_print_message(json_array_get(messages, i));
	}
	json_decref(reply);
	buf_deinit(&subject);
	return code;
}

int cli_trace(struct nats_conn *conn, const struct options *o)
{
	struct station_found f;
	int code = station_find(&f, conn, o, STATION_FIND_TO_READ) ? trace_run(conn, o, &f) : EXIT_FAILED;
	station_found_deinit(&f);
	return code;
}
