/* SPDX-License-Identifier: Apache-2.0 */
/* Writes with origin positions into the stream of a whole node. tests/sim/cluster has them under faults. */
#include "sim/node/node_fixture.h"
#include "thebes/origins.h"

struct writer {
	struct bed bed;
	struct sink sink;
	struct origin origin;
	struct origin_answer last;
	unsigned sent, answered, refused;
};

static enum msg_audience writer_audience(struct sink *sink, struct slice subject)
{
	(void)sink;
	return slice_eq(subject, SLICE("s.denied")) ? MSG_FOR_CLIENTS : MSG_FOR_ALL;
}

static void writer_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct writer *w = c->a;
	if (!op) return;
	assert_true(origin_answer_parse(op->payload, &w->last));
	w->answered++;
	w->refused += w->last.error.id != JS_OK;
}

static void writer_listen(struct writer *w)
{
	peer_subscribe(&w->bed.p, SLICE("answer"), SECONDS(1000), writer_on_answer)->a = w;
	(void)bed_ask(&w->bed, "$JS.API.INFO", "");
}

static void writer_open(struct writer *w, const char *config)
{
	static const struct sink_ops ops = { .audience = writer_audience };
	*w = (struct writer) { .sink.ops = &ops, .origin = { SLICE("flow"), 7 } };
	bed_open(&w->bed);
	bed_make(&w->bed, config, NULL);
	writer_listen(w);
}

static void nothing(struct io_timer *t) { (void)t; }

static void writer_send(struct writer *w, struct origin_request request)
{
	struct station *s = stations_find(&server_node(&w->bed.w)->jetstream.stations, SLICE("$G"), SLICE("S"));
	request.origin = w->origin;
	w->sent += station_origin_send(s, &w->sink, &request, SLICE("answer"), &w->last.error);
}

static bool writer_is_answered(void *arg)
{
	struct writer *w = arg;
	return !peer_poll(&w->bed.p) || w->answered == w->sent;
}

static enum js_error_id writer_ask(struct writer *w, struct origin_request request)
{
	writer_send(w, request);
	w->bed.w.nudge.fire = nothing;
	io_timer_start(sim_node_io(w->bed.w.n), &w->bed.w.nudge, 0); /* one turn of the loop */
	assert_true(sim_run_until(w->bed.w.s, writer_is_answered, w, SECONDS(10)));
	return w->last.error.id;
}

static struct origin_request write_of(
	uint64_t generation, uint64_t predecessor, uint64_t position, const struct origin_output *outputs, size_t count)
{
	return (struct origin_request) {
		.to = { generation, position }, .predecessor = predecessor, .outputs = outputs, .output_count = count
	};
}

static void expect_state(struct writer *w, uint64_t generation, uint64_t position, uint64_t msgs)
{
	assert_int_equal(writer_ask(w, (struct origin_request) { .op = ORIGIN_READ }), JS_OK);
	assert_int_equal(w->last.stored.generation, generation);
	assert_int_equal(w->last.stored.position, position);
	assert_int_equal(bed_number(&w->bed, "$JS.API.STREAM.INFO.S", "messages"), msgs);
}

static void only_the_successor_is_accepted(void **state)
{
	static const struct {
		uint64_t generation, predecessor, position;
		enum js_error_id error;
	} steps[] = { { 1, 4, 5, JS_ORIGIN_POSITION }, { 1, 0, 4, JS_OK }, { 1, 0, 4, JS_ORIGIN_POSITION },
		{ 1, 5, 6, JS_ORIGIN_POSITION }, { 1, 4, 5, JS_OK }, { 1, 5, 5, JS_ORIGIN_INVALID },
		{ 0, 0, 1, JS_ORIGIN_INVALID }, { 2, 5, 6, JS_ORIGIN_POSITION }, { 2, 0, 1, JS_OK },
		{ 1, 1, 2, JS_ORIGIN_POSITION }, { 2, 1, UINT64_MAX, JS_OK } };
	const struct origin_output one = { .subject = SLICE("s.a") };
	struct writer w;
	(void)state;
	writer_open(&w, "");
	for (size_t i = 0; i < COUNT_OF(steps); i++)
		assert_int_equal(
			writer_ask(&w, write_of(steps[i].generation, steps[i].predecessor, steps[i].position, &one, 1)),
			steps[i].error);
	expect_state(&w, 2, UINT64_MAX, 4);
	assert_int_equal(writer_ask(&w, (struct origin_request) { .op = ORIGIN_FORGET, .to.generation = 1 }),
		JS_ORIGIN_POSITION);
	w.origin.source++;
	expect_state(&w, 0, 0, 4);
	bed_close(&w.bed);
}

static void positions_survive_a_purge_and_restarts_until_they_are_forgotten(void **state)
{
	const struct origin_output one = { .subject = SLICE("s.a") };
	struct writer w;
	(void)state;
	writer_open(&w, "");
	assert_int_equal(writer_ask(&w, write_of(3, 0, 9, &one, 1)), JS_OK);
	bed_ask_for(&w.bed, "$JS.API.STREAM.PURGE.S", "", "\"purged\":1");
	for (unsigned round = 0; round < 5; round++) {
		if (round == 3)
			assert_int_equal(
				writer_ask(&w, (struct origin_request) { .op = ORIGIN_FORGET, .to.generation = 3 }),
				JS_OK);
		round % 2 ? bed_restart(&w.bed) : bed_kill(&w.bed);
		writer_listen(&w);
		expect_state(&w, round < 3 ? 3 : 0, round < 3 ? 9 : 0, 0);
	}
	bed_close(&w.bed);
}

static void a_refused_output_refuses_the_whole_write(void **state)
{
	const struct {
		struct origin_output second;
		enum js_error_id error;
	} cases[] = { { { .subject = SLICE("s.a"), .payload = SLICE("more than ten bytes") }, JS_MESSAGE_TOO_LARGE },
		{ { .subject = SLICE("s.denied") }, JS_ORIGIN_DENIED },
		{ { .subject = SLICE("other") }, JS_ORIGIN_INVALID },
		{ { .subject = SLICE("s.*") }, JS_ORIGIN_INVALID },
		{ { .subject = SLICE("s.a"), .header = SLICE("NATS/1.0") }, JS_ORIGIN_INVALID },
		{ { .subject = SLICE("s.a") }, JS_STORE_FAILED } };
	struct writer w;
	(void)state;
	writer_open(&w, ",\"max_msg_size\":10,\"max_msgs\":2,\"discard\":\"new\"");
	bed_publish(&w.bed, "s.a");
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct origin_output outputs[] = { { .subject = SLICE("s.a") }, cases[i].second };
		assert_int_equal(writer_ask(&w, write_of(1, 0, 1, outputs, 2)), cases[i].error);
		if (i == 0) assert_int_equal(w.last.refused_output, 1);
		expect_state(&w, 0, 0, 1);
	}
	bed_close(&w.bed);
}

static void duplicates_are_left_out_and_the_position_moves(void **state)
{
	const struct origin_output same = {
		.subject = SLICE("s.a"), .header = SLICE("NATS/1.0\r\nNats-Msg-Id: x\r\n\r\n"), .payload = SLICE("p")
	};
	const struct origin_output outputs[] = { same, same };
	struct writer w;
	(void)state;
	writer_open(&w, "");
	assert_int_equal(writer_ask(&w, write_of(1, 0, 1, outputs, 2)), JS_OK);
	assert_int_equal(writer_ask(&w, write_of(1, 1, 2, outputs, 2)), JS_OK);
	expect_state(&w, 1, 2, 1);
	bed_close(&w.bed);
}

/* Three writes have more records than a batch takes. */
static void the_outputs_of_a_write_share_an_entry(void **state)
{
	static const uint8_t large[128 * 1024];
	struct origin_output outputs[ORIGIN_OUTPUTS_MAX + 1];
	struct group_status before, after;
	struct writer w;
	(void)state;
	writer_open(&w, "");
	const struct group *g = stream_group(
		station_stream(stations_find(&server_node(&w.bed.w)->jetstream.stations, SLICE("$G"), SLICE("S"))));
	for (size_t i = 0; i < COUNT_OF(outputs); i++) outputs[i] = (struct origin_output) { .subject = SLICE("s.a") };
	group_status(g, &before);
	for (uint64_t i = 0; i < 2; i++) writer_send(&w, write_of(1, i, i + 1, outputs, ORIGIN_OUTPUTS_MAX));
	assert_int_equal(writer_ask(&w, write_of(1, 2, 3, outputs, ORIGIN_OUTPUTS_MAX)), JS_OK);
	group_status(g, &after);
	assert_int_equal(after.applied - before.applied, 3);
	assert_int_equal(writer_ask(&w, write_of(1, 3, 4, outputs, COUNT_OF(outputs))), JS_ORIGIN_INVALID);
	outputs[0].payload = outputs[1].payload = slice_of(large, sizeof large);
	assert_int_equal(writer_ask(&w, write_of(1, 3, 4, outputs, 2)), JS_MESSAGE_TOO_LARGE);
	expect_state(&w, 1, 3, (uint64_t)3 * ORIGIN_OUTPUTS_MAX);
	bed_close(&w.bed);
}

/* The long array exceeds the budget of the loop, so a worker validates all outputs. */
static void outputs_are_checked_against_the_schema(void **state)
{
	struct buf schema = { 0 }, array = { 0 };
	struct writer w;
	(void)state;
	writer_open(&w, "");
	buf_append_str(&schema, "{\"schema_type\":\"json\",\"content\":\"{\\\"items\\\":{\\\"allOf\\\":[");
	for (unsigned i = 0; i < 100; i++) buf_printf(&schema, "%s{\\\"maximum\\\":%u}", i ? "," : "", i);
	buf_append_str(&schema, "]}}\"}");
	for (unsigned i = 0; i < 3000; i++) buf_append_str(&array, i ? ",0" : "[0");
	buf_append_byte(&array, ']');
	bed_ask_for(&w.bed, "$JS.API.SCHEMA.ADD.v", buf_str(&schema), "\"version\"");
	(void)bed_ask(&w.bed, "$JS.API.SCHEMA.ATTACH.S", "{\"schema\":\"v\"}");
	const struct origin_output outputs[] = { { .subject = SLICE("s.a"), .payload = buf_slice(&array) },
		{ .subject = SLICE("s.a"), .payload = SLICE("[0]") },
		{ .subject = SLICE("s.a"), .payload = SLICE("[1]") } };
	writer_send(&w, write_of(1, 0, 1, outputs, 2));
	assert_int_equal(writer_ask(&w, write_of(1, 1, 2, outputs, 3)), JS_SCHEMA_VIOLATION);
	assert_int_equal(w.last.refused_output, 2);
	assert_int_equal(server_node(&w.bed.w)->diag.counter[COUNTER_schema_waits], 2);
	expect_state(&w, 1, 1, 2);
	buf_deinit(&schema);
	buf_deinit(&array);
	bed_close(&w.bed);
}

static void origins_in_flight_count_towards_the_limit(void **state)
{
	struct writer w;
	(void)state;
	writer_open(&w, "");
	for (w.origin.source = STREAM_ORIGINS_MAX; w.origin.source > 0; w.origin.source--)
		writer_send(&w, write_of(1, 0, 1, NULL, 0));
	assert_int_equal(writer_ask(&w, write_of(1, 0, 1, NULL, 0)), JS_ORIGIN_LIMIT);
	assert_int_equal(w.refused, 1);
	bed_restart(&w.bed);
	writer_listen(&w);
	w.origin.source = 500;
	assert_int_equal(writer_ask(&w, write_of(1, 1, 2, NULL, 0)), JS_OK);
	bed_close(&w.bed);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_the_successor_is_accepted),
		cmocka_unit_test(positions_survive_a_purge_and_restarts_until_they_are_forgotten),
		cmocka_unit_test(a_refused_output_refuses_the_whole_write),
		cmocka_unit_test(duplicates_are_left_out_and_the_position_moves),
		cmocka_unit_test(the_outputs_of_a_write_share_an_entry),
		cmocka_unit_test(outputs_are_checked_against_the_schema),
		cmocka_unit_test(origins_in_flight_count_towards_the_limit),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
