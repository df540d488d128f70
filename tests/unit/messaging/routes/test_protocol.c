/* SPDX-License-Identifier: Apache-2.0 */
#include "check.h"
#include "protocol.h"
#include "thebes/wire.h"

static struct buf frame_of(enum route_frame_kind kind, struct slice body)
{
	struct buf b = { 0 };
	route_frame_header(buf_reserve(&b, FRAME_HEADER_BYTES), kind, &body, 1);
	b.n = FRAME_HEADER_BYTES;
	if (body.n) buf_append_slice(&b, body);
	return b;
}

static void frame_is_complete_only_with_its_last_byte(void **state)
{
	(void)state;
	struct buf b = frame_of(ROUTE_DATA, SLICE("hello"));
	struct route_frame f;
	for (size_t n = 0; n < b.n; n++) {
		assert_int_equal(route_frame_parse(slice_of(b.p, n), 100, &f), FRAME_INCOMPLETE);
		assert_int_equal(f.bytes, n < FRAME_HEADER_BYTES ? 0 : b.n);
	}
	assert_int_equal(route_frame_parse(buf_slice(&b), 100, &f), FRAME_COMPLETE);
	assert_true(f.kind == ROUTE_DATA && f.bytes == b.n && slice_eq(f.body, SLICE("hello")));
	buf_deinit(&b);
}

static void every_flipped_bit_is_found(void **state)
{
	(void)state;
	struct buf b = frame_of(ROUTE_DATA, SLICE("hello"));
	struct route_frame f;
	for (size_t bit = 0; bit < b.n * 8; bit++) {
		b.p[bit / 8] ^= (uint8_t)(1U << bit % 8);
		assert_int_not_equal(route_frame_parse(buf_slice(&b), 100, &f), FRAME_COMPLETE);
		b.p[bit / 8] ^= (uint8_t)(1U << bit % 8);
	}
	buf_deinit(&b);
}

static void limits_and_unknown_kinds_are_reported(void **state)
{
	(void)state;
	struct route_frame f;
	struct buf b = frame_of(ROUTE_PING, SLICE("0123456789"));
	assert_int_equal(route_frame_parse(buf_slice(&b), 9, &f), FRAME_TOO_LARGE);
	buf_deinit(&b);
	b = frame_of(ROUTE_FRAME_KIND_END, SLICE_NULL);
	assert_int_equal(route_frame_parse(buf_slice(&b), 9, &f), FRAME_UNKNOWN);
	buf_deinit(&b);
}

/* No operation of a client and no TLS record can begin a route. */
static void preamble_is_no_other_protocol(void **state)
{
	(void)state;
	for (int v = 0; v < WIRE_VERB_COUNT; v++)
		assert_int_not_equal(wire_verb_name((enum wire_verb)v)[0], PROTOCOL_PREAMBLE.p[0]);
	assert_int_not_equal(PROTOCOL_PREAMBLE.p[0], 0x16);
}

static const struct route_hello hello = {
	.channel = 1,
	.cluster = { (const uint8_t *)"c", 1 },
	.node_id = { (const uint8_t *)"id", 2 },
	.node_name = { (const uint8_t *)"name", 4 },
	.user = { (const uint8_t *)"u", 1 },
	.password = { (const uint8_t *)"p w", 3 },
	.host = { (const uint8_t *)"h", 1 },
	.port = 6222,
	.client_port = 4222,
};

static void hello_keeps_its_fields(void **state)
{
	(void)state;
	struct buf b = { 0 };
	struct route_hello h;
	bool is_compatible;
	route_hello_append(&b, &hello);
	assert_true(route_hello_decode(buf_slice(&b), &h, &is_compatible) && is_compatible);
	assert_true(h.version == PROTOCOL_VERSION && h.channel == 1 && h.port == 6222 && h.client_port == 4222);
	assert_true(slice_eq(h.cluster, hello.cluster) && slice_eq(h.node_id, hello.node_id));
	assert_true(slice_eq(h.user, hello.user) && slice_eq(h.password, hello.password));
	assert_true(slice_eq(h.host, hello.host) && h.client_host.n == 0);
	for (size_t n = 0; n < b.n; n++) assert_false(route_hello_decode(slice_of(b.p, n), &h, &is_compatible));
	buf_append_byte(&b, 0);
	assert_false(route_hello_decode(buf_slice(&b), &h, &is_compatible));
	buf_deinit(&b);
}

/* A later version may change everything behind the first two fields. */
static void incompatible_hello_is_recognised_by_its_versions(void **state)
{
	(void)state;
	struct buf b = { 0 };
	struct route_hello h;
	bool is_compatible = true;
	route_hello_append(&b, &hello);
	le16_put(b.p, PROTOCOL_VERSION + 5);
	assert_true(route_hello_decode(buf_slice(&b), &h, &is_compatible) && is_compatible);
	le16_put(b.p + 2, PROTOCOL_VERSION + 1);
	b.n = 7;
	assert_true(route_hello_decode(buf_slice(&b), &h, &is_compatible));
	assert_false(is_compatible);
	buf_deinit(&b);
}

static void interest_must_be_a_valid_subscription(void **state)
{
	(void)state;
	static const struct {
		const char *account, *subject, *queue;
		bool is_good;
	} cases[] = {
		{ "$G", "a.*.>", "", true },
		{ "$G", "a", "q", true },
		{ "", "a", "", false },
		{ "$G", "", "", false },
		{ "$G", "a..b", "", false },
		{ "$G", "a b", "", false },
		{ "$G", "a", "q\r\nMSG", false },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct route_interest in = { .count = 3,
			.account = slice_of_str(cases[i].account),
			.subject = slice_of_str(cases[i].subject),
			.queue = slice_of_str(cases[i].queue) };
		struct route_interest out;
		struct buf b = { 0 };
		route_interest_append(&b, &in);
		assert_int_equal(route_interest_decode(buf_slice(&b), &out), cases[i].is_good);
		if (cases[i].is_good)
			assert_true(
				out.count == 3 && slice_eq(out.subject, in.subject) && slice_eq(out.queue, in.queue));
		assert_false(route_interest_decode(slice_first(buf_slice(&b), b.n - 1), &out));
		buf_deinit(&b);
	}
}

static void assert_guards_are_no_part_of_the_key(struct route_interest in)
{
	struct route_interest plain, guarded;
	struct buf without = { 0 }, with = { 0 };
	route_interest_append(&without, &in);
	in.guards = SLICE("orders \n ");
	route_interest_append(&with, &in);
	assert_true(route_interest_decode(buf_slice(&without), &plain) && plain.guards.n == 0);
	assert_true(route_interest_decode(buf_slice(&with), &guarded) && slice_eq(guarded.guards, in.guards));
	assert_true(slice_eq(plain.key, guarded.key) && guarded.leaf == in.leaf);
	assert_false(route_interest_decode(slice_first(buf_slice(&with), with.n - 1), &guarded));
	buf_deinit(&without);
	buf_deinit(&with);
}

static void guards_are_no_part_of_the_key_of_interest(void **state)
{
	struct route_interest in = { .count = 1, .account = SLICE("A"), .subject = SLICE("_INBOX.a") };
	(void)state;
	assert_guards_are_no_part_of_the_key(in);
	in.leaf = SUB_PEER_SPOKE;
	in.source = (struct sink_leaf) { SLICE("edge"), 7 };
	assert_guards_are_no_part_of_the_key(in);
}

static void message_keeps_its_parts(void **state)
{
	(void)state;
	const struct slice queues[] = { SLICE("q1"), SLICE("q2") };
	const struct route_message in = { .account = SLICE("A"),
		.subject = SLICE("s"),
		.to = SLICE("t"),
		.reply = SLICE("r"),
		.header = SLICE("NATS/1.0\r\n\r\n"),
		.payload = SLICE("p"),
		.queues = queues,
		.queue_count = 2,
		.audience = MSG_FOR_CLIENTS,
		.redirect_count = 5 };
	struct route_message out;
	struct buf b = { 0 }, scratch = { 0 };
	route_message_append(&b, &in);
	size_t fields_bytes = b.n;
	buf_append_slice(&b, in.header);
	buf_append_slice(&b, in.payload);
	assert_true(route_message_decode(buf_slice(&b), &out, &scratch));
	assert_true(slice_eq(out.subject, in.subject) && slice_eq(out.to, in.to) && slice_eq(out.reply, in.reply));
	assert_true(slice_eq(out.header, in.header) && slice_eq(out.payload, in.payload));
	assert_true(out.queue_count == 2 && slice_eq(out.queues[1], queues[1]) && out.audience == MSG_FOR_CLIENTS);
	assert_int_equal(out.redirect_count, 5);
	for (size_t n = 0; n < fields_bytes + in.header.n; n++)
		assert_false(route_message_decode(slice_of(b.p, n), &out, &scratch));
	buf_deinit(&b);
	buf_deinit(&scratch);
}

/* The subject is written into a protocol line of clients. */
static void message_cannot_inject_a_protocol_line(void **state)
{
	(void)state;
	const struct slice bad = SLICE("a 1 0\r\n\r\nMSG b");
	const struct route_message cases[] = {
		{ .account = SLICE("A"), .subject = bad },
		{ .account = SLICE("A"), .subject = SLICE("a"), .reply = bad },
		{ .account = SLICE("A"), .subject = SLICE("a"), .to = bad },
		{ .account = SLICE("A") },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct route_message out;
		struct buf b = { 0 }, scratch = { 0 };
		route_message_append(&b, &cases[i]);
		assert_false(route_message_decode(buf_slice(&b), &out, &scratch));
		buf_deinit(&b);
		buf_deinit(&scratch);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(frame_is_complete_only_with_its_last_byte),
		cmocka_unit_test(every_flipped_bit_is_found),
		cmocka_unit_test(limits_and_unknown_kinds_are_reported),
		cmocka_unit_test(preamble_is_no_other_protocol),
		cmocka_unit_test(hello_keeps_its_fields),
		cmocka_unit_test(incompatible_hello_is_recognised_by_its_versions),
		cmocka_unit_test(interest_must_be_a_valid_subscription),
		cmocka_unit_test(guards_are_no_part_of_the_key_of_interest),
		cmocka_unit_test(message_keeps_its_parts),
		cmocka_unit_test(message_cannot_inject_a_protocol_line),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
