/* SPDX-License-Identifier: Apache-2.0 */
#include "check.h"
#include "thebes/leaf_protocol.h"
#include "thebes/leaf_rules.h"

static enum wire_result parse(struct slice in, struct leaf_op *op)
{
	struct leaf_parser p = { .line_bytes_max = LEAF_LOGIN_BYTES_MAX, .body_bytes_max = 100 };
	return leaf_parse(&p, in, op);
}

static void message_is_complete_with_its_last_byte_and_encodes_to_the_same(void **state)
{
	static const struct {
		const char *text, *reply, *queues, *header, *payload;
	} cases[] = {
		{ "LMSG a.b 2\r\nhi\r\n", "", "", "", "hi" },
		{ "LMSG a.b + 0\r\n\r\n", "+", "", "", "" },
		{ "LMSG a.b | q r 1\r\nx\r\n", "", "q r", "", "x" },
		{ "HMSG a.b + back q 3 4\r\nhdrx\r\n", "back", "q", "hdr", "x" },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct slice in = slice_of_str(cases[i].text);
		struct leaf_op op;
		uint8_t out[128];
		for (size_t n = 0; n < in.n; n++) {
			enum wire_result r = parse(slice_first(in, n), &op);
			assert_true(r == WIRE_MORE || (r == WIRE_BODY && op.bytes == in.n));
		}
		assert_int_equal(parse(in, &op), WIRE_OP);
		assert_true(slice_eq(op.subject, SLICE("a.b")) && slice_eq_str(op.reply, cases[i].reply));
		assert_true(slice_eq_str(op.queues, cases[i].queues) && slice_eq_str(op.header, cases[i].header));
		assert_true(slice_eq_str(op.payload, cases[i].payload));
		struct leaf_msg m = {
			.subject = op.subject, .reply = op.reply, .header = op.header, .payload = op.payload
		};
		if (op.queues.n) m.queues = slice_of(op.queues.p, op.queues.n + 1);
		assert_true(slice_eq(slice_of(out, leaf_msg_encode(out, &m)), in));
		m.tail = op.tail;
		assert_true(slice_eq(slice_of(out, leaf_msg_encode(out, &m)), in));
	}
}

static void unusual_sizes_are_not_passed_on_unchanged(void **state)
{
	static const char *const texts[] = { "LMSG a 01\r\nx\r\n", "LMSG a 1 \r\nx\r\n", "LMSG a 1\nx\r\n",
		"HMSG a 0 1\r\nx\r\n", "HMSG a 1  1\r\nx\r\n", "HMSG a 1\t1\r\nx\r\n" };
	struct leaf_op op;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(texts); i++) {
		assert_int_equal(parse(slice_of_str(texts[i]), &op), WIRE_OP);
		assert_int_equal(op.tail.n, 0);
	}
}

static void malformed_lines_are_refused(void **state)
{
	static const char *const texts[] = { "\r\n", "PUB a 0\r\n", "LMSG \r\n", "LMSG 0\r\n", "LMSG a b c 0\r\n",
		"LMSG a -1\r\n", "LMSG a 101\r\n", "LMSG a 1\r\nxy\r\n", "HMSG a 2 1\r\n", "HMSG a 1\r\n", "LS+\r\n",
		"LS+ a q\r\n", "LS+ a q 1 2\r\n" };
	struct leaf_op op;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(texts); i++) assert_int_equal(parse(slice_of_str(texts[i]), &op), WIRE_BAD);
}

static void reply_of_a_delivery_is_split_after_the_names(void **state)
{
	struct slice ack, subject;
	(void)state;
	assert_true(leaf_reply_split(SLICE("$JS.ACK.s@1.c@2.1.2.3.4.5@mail.a@b"), &ack, &subject));
	assert_true(slice_eq(ack, SLICE("$JS.ACK.s@1.c@2.1.2.3.4.5")) && slice_eq(subject, SLICE("mail.a@b")));
	assert_false(leaf_reply_split(SLICE("$JS.ACK.s.c.1.2.3.4.5@"), &ack, &subject));
	assert_false(leaf_reply_split(SLICE("_INBOX.1.2.3.4.5.6.7.8@x"), &ack, &subject));
}

static void pattern_is_announced_if_some_of_its_subjects_may_cross(void **state)
{
	struct leaf_rules r = { 0 };
	(void)state;
	leaf_rules_add(&r, true, SLICE("a.> queue"));
	leaf_rules_add(&r, false, SLICE("a.secret.>"));
	leaf_rules_add(&r, false, SLICE("a.b queue"));
	assert_true(leaf_rules_allow(&r, SLICE("a.b")) && !leaf_rules_allow(&r, SLICE("a.secret.x")));
	assert_true(leaf_rules_allow_some(&r, SLICE(">")) && leaf_rules_allow_some(&r, SLICE("*.secret")));
	assert_false(leaf_rules_allow_some(&r, SLICE("a.secret.*")) || leaf_rules_allow_some(&r, SLICE("b.>")));
	leaf_rules_deinit(&r);
}

static void lines_of_a_gateway_have_an_account(void **state)
{
	static const char *const refused[] = { "LMSG A a 0\r\n\r\n", "RMSG A 0\r\n\r\n", "LS+ A a\r\n", "RS+ A\r\n" };
	const struct slice line = SLICE("HMSG A a.b + back q 3 4\r\n");
	struct leaf_parser p = { .line_bytes_max = LEAF_LOGIN_BYTES_MAX, .body_bytes_max = 100 };
	struct leaf_op op;
	uint8_t out[128];
	(void)state;
	assert_int_equal(leaf_parse_with_account(&p, SLICE("HMSG A a.b + back q 3 4\r\nhdrx\r\n"), &op), WIRE_OP);
	const struct leaf_msg m = { .subject = op.subject,
		.reply = op.reply,
		.queues = SLICE("q "),
		.header = op.header,
		.payload = op.payload };
	assert_true(slice_eq(slice_of(out, leaf_msg_line_with_account(out, op.account, &m)), line));
	assert_int_equal(leaf_parse_with_account(&p, SLICE("RS- A a q\r\n"), &op), WIRE_OP);
	assert_true(op.verb == LEAF_UNSUB && slice_eq_str(op.account, "A") && slice_eq_str(op.queues, "q"));
	for (size_t i = 0; i < COUNT_OF(refused); i++)
		assert_int_equal(leaf_parse_with_account(&p, slice_of_str(refused[i]), &op), WIRE_BAD);
	assert_int_equal(parse(SLICE("A+ A\r\n"), &op), WIRE_BAD);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(message_is_complete_with_its_last_byte_and_encodes_to_the_same),
		cmocka_unit_test(unusual_sizes_are_not_passed_on_unchanged),
		cmocka_unit_test(malformed_lines_are_refused),
		cmocka_unit_test(reply_of_a_delivery_is_split_after_the_names),
		cmocka_unit_test(pattern_is_announced_if_some_of_its_subjects_may_cross),
		cmocka_unit_test(lines_of_a_gateway_have_an_account),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
