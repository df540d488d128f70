/* SPDX-License-Identifier: Apache-2.0 */
/* Ack, nak, progress and refuse. An answer that a change of leader has lost is sent once more, when the group has a
 * leader again. */
#include "messages/acks.h"

#include "messages/message.h"
#include "thebes/base/error_text.h"
#include "thebes/base/values.h"
#include "thebes/consumer_pull.h"
#include "thebes/dead_letters.h"
#include "thebes/json_verbatim.h"
#include "thebes/lease_header.h"
#include "thebes/nak_reason.h"
#include "thebes/stale_acks.h"
#include "thebes/station_requests.h"
#include "thebes/stream/finished.h"

enum { DELIVERY_NUMBERS = 5, FIRST_ATTEMPT_S = 3, SECOND_ATTEMPT_S = 7 };
#define ACK_PREFIX "$JS.ACK."

/* ---- handles ---- */

/* Returns `STREAM.CONSUMER` of a reply subject. */
static struct slice reply_names(struct slice reply)
{
	struct slice names = slice_from(reply, sizeof ACK_PREFIX - 1), token;
	size_t at = 0;
	for (int i = 0; i < 2; i++)
		if (!subject_next(names, &at, &token)) return SLICE_NULL;
	return slice_first(names, at - 1);
}

static uint64_t reply_checksum(struct slice reply)
{
	struct slice names = reply_names(reply);
	return (uint32_t)hash_bytes(names.p, names.n, 0);
}

void handle_print(struct buf *to, unsigned index, struct slice reply)
{
	buf_append_u64(to, index);
	buf_append_slice(to, slice_from(reply, sizeof ACK_PREFIX - 1 + reply_names(reply).n));
	buf_append_byte(to, '.');
	buf_append_u64(to, reply_checksum(reply));
}

/* Makes the reply subject of a handle, if it is one of this consumer. */
static bool handle_parse(struct slice handle, struct partitions *station, struct slice consumer, struct buf *reply)
{
	uint64_t numbers[DELIVERY_NUMBERS + 2];
	struct slice token;
	size_t at = 0;
	if (handle.n == 0 || subject_token_count(handle) != COUNT_OF(numbers)) return false;
	for (size_t i = 0; i < COUNT_OF(numbers); i++)
		if (!subject_next(handle, &at, &token) || slice_to_u64(token, &numbers[i]) != OK) return false;
	if (numbers[0] >= station->count) return false;
	buf_clear(reply);
	buf_printf(reply, ACK_PREFIX "%s.%.*s", partitions_stream(station, (unsigned)numbers[0]), SLICE_FMT(consumer));
	for (size_t i = 1; i <= DELIVERY_NUMBERS; i++) {
		buf_append_byte(reply, '.');
		buf_append_u64(reply, numbers[i]);
	}
	return reply_checksum(buf_slice(reply)) == numbers[DELIVERY_NUMBERS + 1];
}

/* ---- sending ---- */

struct buf *acks_add(struct acks *a) { return &array_push(a, (struct ack) { .all = a })->subject; }

void acks_deinit(struct acks *a)
{
	for (size_t i = 0; i < a->count; i++) buf_deinit(&a->items[i].subject);
	array_deinit(a);
	buf_deinit(&a->payload);
	buf_deinit(&a->header);
}

static bool ack_is_open(const struct ack *k) { return k->status == 0 || k->status == 503 || k->status == 504; }

static struct slice ack_names(const void *item) { return reply_names(buf_slice(&((const struct ack *)item)->subject)); }

static void acks_attempt(struct acks *a);

/* A consumer without acknowledgements does not answer them. */
static void acks_group_known(struct web_call *c, json_t *info, size_t index)
{
	struct acks *a = c->state;
	struct slice names = ack_names(&a->items[index]);
	bool is_gone = reply_is_error(info, JS_CONSUMER_NOT_FOUND) || reply_is_error(info, JS_STREAM_NOT_FOUND);
	ARRAY_EACH (k, a) {
		if (!ack_is_open(k) || !slice_eq(ack_names(k), names)) continue;
		if (is_gone) k->status = 404;
		if (json_field_is(info, "config.ack_policy", "none")) k->status = 200;
	}
	if (--a->pending_count == 0) acks_attempt(a);
}

/* Asks once about each partition with an open answer. */
static void acks_find_leaders(struct acks *a)
{
	struct map asked;
	map_init(&asked, 0, ack_names);
	a->is_repeat = true;
	a->call->timeout_ns = SECONDS(FIRST_ATTEMPT_S);
	a->call->repeat_for_ns = SECONDS(SECOND_ATTEMPT_S);
	ARRAY_EACH (k, a) {
		if (!ack_is_open(k) || map_put(&asked, k)) continue;
		a->pending_count++;
		web_api_try(a->call, acks_group_known, (size_t)(k - a->items), NULL, "CONSUMER.INFO.%.*s",
			SLICE_FMT(ack_names(k)));
	}
	map_deinit(&asked);
}

static void acks_check(struct acks *a)
{
	if (a->pending_count == 0 && !a->is_repeat) acks_find_leaders(a);
	if (a->pending_count == 0) a->then(a->call);
}

static void ack_done(struct local_call *q, enum err result, const struct local_msg *answer)
{
	struct ack *k = CONTAINER_OF(q, struct ack, call);
	k->status = result == ERR_DENIED ? 403 : result != OK ? 504 : answer->status ? 503 : 200;
	if (k->status == 503 && answer_is_of_stale_ack(answer->header)) k->status = 409;
	k->all->pending_count--;
	acks_check(k->all);
}

static void acks_attempt(struct acks *a)
{
	ARRAY_EACH (k, a) {
		if (!ack_is_open(k)) continue;
		const struct local_msg m = { .subject = buf_slice(&k->subject),
			.header = buf_slice(&a->header),
			.payload = buf_slice(&a->payload) };
		k->call = (struct local_call) { .done = ack_done,
			.timeout_ns = SECONDS(a->is_repeat ? SECOND_ATTEMPT_S : FIRST_ATTEMPT_S) };
		if (local_request(&a->call->client, &k->call, &m) == OK)
			a->pending_count++;
		else
			k->status = 403;
	}
	acks_check(a);
}

void acks_send(struct acks *a, struct web_call *c, web_handler_fn *then)
{
	ASSERT(c->state == a);
	a->call = c;
	a->then = then;
	acks_attempt(a);
}

/* ---- routes ---- */

uint64_t member_duration_ns(struct web_call *c, const char *name, uint64_t max_ns)
{
	json_t *value = json_object_get(c->json, name);
	uint64_t ns = (uint64_t)json_integer_value(value);
	if ((!json_is_string(value) || value_parse_duration(slice_of_str(json_string_value(value)), &ns)) &&
		ns <= max_ns)
		return ns;
	struct buf limit = { 0 };
	value_print_duration(&limit, max_ns);
	web_fail(c, 400, "%s must be a duration such as \"5s\", of at most %s", name, buf_str(&limit));
	buf_deinit(&limit);
	return 0;
}

static void ack_error_print(struct buf *to, unsigned status)
{
	const char *text = status == 403   ? "the user is not allowed to acknowledge for this group"
			   : status == 404 ? "the group was removed"
			   : status == 409 ? "the station was put back or created again, and no longer has this message"
			   : status == 503 ? "the partition has no leader, or cannot store: repeat the request"
					   : "no confirmation in time: the message may be delivered again";
	web_error_print(to, status, 0, slice_of_str(text), nullptr);
}

static void acks_answer(struct web_call *c)
{
	const struct acks *a = c->state;
	struct buf answer = { 0 };
	unsigned status = 200;
	size_t failed = 0;
	json_begin(&answer);
	json_begin_array(&answer, "results");
	ARRAY_EACH (k, a) {
		json_begin_object(&answer, NULL);
		json_put_bool(&answer, "success", k->status == 200);
		if (k->status != 200) ack_error_print(&answer, k->status);
		if (k->status != 200 && failed++ == 0) status = k->status;
		json_end_object(&answer);
	}
	json_end_array(&answer);
	json_put_u64(&answer, "confirmed", a->count - failed);
	json_put_u64(&answer, "failed", failed);
	if (failed) ack_error_print(&answer, status);
	json_end_object(&answer);
	web_reply_text(c, status, buf_slice(&answer));
	buf_deinit(&answer);
}

/* The checksum shows whether the consumer has the group's internal name, or the exact one, as a NATS client may give it. */
static bool acks_add_handles(struct acks *a, struct web_call *c, struct partitions *station, struct slice internal)
{
	const char *group = web_text(c, "group");
	json_t *handles = json_object_get(c->json, "handles");
	for (size_t i = 0; i < json_array_size(handles); i++) {
		struct slice handle = slice_of_str(json_string_value(json_array_get(handles, i)));
		struct buf *reply = acks_add(a);
		if (handle_parse(handle, station, internal, reply) ||
			(name_is_token(group) && handle_parse(handle, station, slice_of_str(group), reply)))
			continue;
		web_fail(c, 400, "nothing was sent: handle %zu is not that of a delivery to this group", i + 1);
		return false;
	}
	return true;
}

static void acks_state_deinit(void *state) { acks_deinit(state); }

/* Sends a word of the protocol and its argument for each handle. */
bool acks_find_station(struct partitions *station, struct web_call *c)
{
	struct buf suffix = { 0 };
	buf_append_byte(&suffix, '.');
	station_name_internal(&suffix, slice_of_str(web_text(c, "group")), 0);
	buf_append_str(&suffix, ".1.1.1.1.1");
	const struct partition_use use = { .verb = "read", .prefix = ACK_PREFIX, .suffix = buf_str(&suffix) };
	bool is_found = partitions_find(station, c, web_text(c, "station"), use);
	buf_deinit(&suffix);
	return is_found;
}

static void acks_start(struct acks *a, struct web_call *c)
{
	struct partitions station = { 0 };
	struct buf internal = { 0 };
	station_name_internal(&internal, slice_of_str(web_text(c, "group")), 0);
	if (acks_find_station(&station, c) && acks_add_handles(a, c, &station, buf_slice(&internal)))
		acks_send(a, c, acks_answer);
	partitions_deinit(&station);
	buf_deinit(&internal);
}

static void acks_run(struct web_call *c, const char *word, const char *argument)
{
	struct acks *a = web_state(c, sizeof *a, acks_state_deinit);
	buf_printf(&a->payload, "%s%s%s", word, *argument ? " " : "", argument);
	acks_start(a, c);
}

/* Appends the VERBATIM member of the body, if it has one. Its text changes only if it would not fit into a header line
 * of `bytes_max`. Returns false, and ends the call, if it is no JSON. */
static bool verbatim_member_print(struct buf *to, struct web_call *c, size_t bytes_max)
{
	enum { INFLATION_MAX = 8 }; /* by escapes and indentation; a larger text is not worth parsing */
	const char *name = c->route->verbatim_member;
	const struct slice text = json_get_slice(c->json, name);
	if (text.n == 0) return true;
	if (text.n > INFLATION_MAX * size_max(bytes_max, 4 * KIB)) {
		buf_append_slice(to, text);
		return true;
	}

	const size_t flags = JSON_DECODE_ANY | JSON_DECODE_INT_AS_REAL | JSON_ALLOW_NUL;
	json_t *value = json_loadb((const char *)text.p, text.n, flags, nullptr);
	const bool is_json = value != nullptr;
	json_decref(value);
	if (!is_json)
		web_fail(c, 400, "nothing was sent: %s is invalid JSON", name);
	else if (text.n > bytes_max || slice_find(text, '\n') >= 0 || slice_find(text, '\r') >= 0)
		json_minify(to, text);
	else
		buf_append_slice(to, text);
	return is_json;
}

/* A result above the limit need not travel: the leader also drops one that is no JSON. */
void rest_messages_ack(struct web_call *c)
{
	struct acks *a = web_state(c, sizeof *a, acks_state_deinit);
	struct buf text = {};
	const bool is_valid = verbatim_member_print(&text, c, RESULT_BYTES_MAX);
	const struct slice result = text.n > RESULT_BYTES_MAX ? SLICE("too large") : buf_slice(&text);
	if (result.n) (void)header_append(&a->header, SLICE(RESULT_HEADER), result);
	buf_append_str(&a->payload, "+ACK");

	if (is_valid) acks_start(a, c);
	buf_deinit(&text);
}

void rest_messages_progress(struct web_call *c)
{
	struct acks *a = web_state(c, sizeof *a, acks_state_deinit);
	struct buf text = {};
	const bool is_valid = verbatim_member_print(&text, c, PROGRESS_BYTES_MAX);
	if (text.n) (void)header_append(&a->header, SLICE(PROGRESS_HEADER), buf_slice(&text));
	buf_append_str(&a->payload, "+WPI");

	if (text.n > PROGRESS_BYTES_MAX)
		web_fail(c, 400, "nothing was sent: progress has more than %d bytes", PROGRESS_BYTES_MAX);
	else if (is_valid)
		acks_start(a, c);
	buf_deinit(&text);
}

void rest_messages_refuse(struct web_call *c)
{
	struct buf reason = { 0 };
	error_text_fit(&reason, json_get_slice(c->json, "reason"), DEAD_REASON_BYTES_MAX);
	acks_run(c, "+TERM", buf_str(&reason));
	buf_deinit(&reason);
}

static uint64_t acks_delay_ns(struct web_call *c)
{
	const uint64_t delay_ns = member_duration_ns(c, "delay", SECONDS(30 * 24 * 3600));
	return json_object_get(c->json, "delay") ? delay_ns : NAK_NO_DELAY;
}

void rest_messages_nak(struct web_call *c)
{
	const uint64_t delay_ns = acks_delay_ns(c);
	if (web_has_ended(c)) return;
	struct acks *a = web_state(c, sizeof *a, acks_state_deinit);
	nak_print(&a->header, &a->payload, delay_ns, json_get_slice(c->json, "reason"));
	acks_start(a, c);
}

void rest_messages_release(struct web_call *c)
{
	const uint64_t delay_ns = acks_delay_ns(c);
	struct buf delay = { 0 };
	if (delay_ns != NAK_NO_DELAY) duration_print(&delay, (int64_t)delay_ns);
	if (!web_has_ended(c)) acks_run(c, ACK_RETURN, buf_str(&delay));
	buf_deinit(&delay);
}
