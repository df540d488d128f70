/* SPDX-License-Identifier: Apache-2.0 */
/* The payloads of acks: their kind, delay and reason. */
#include "check.h"

#include "delivery/acks.h"

constexpr int64_t NO_DELAY = -1;

static const struct {
	const char *payload;
	enum ack_kind kind;
	int64_t delay_ns;
	const char *reason;
} ack_cases[] = {
	{ "", ACK_KIND_ACK, NO_DELAY, "" },
	{ "+ACK", ACK_KIND_ACK, NO_DELAY, "" },
	{ "+OK", ACK_KIND_ACK, NO_DELAY, "" },
	{ "+ACK ", ACK_KIND_UNKNOWN, NO_DELAY, "" },
	{ "+NXT 5", ACK_KIND_NEXT, NO_DELAY, "" },
	{ "+TERM", ACK_KIND_TERM, NO_DELAY, "header" },
	{ "+TERM  no such user ", ACK_KIND_TERM, NO_DELAY, "no such user" },
	{ "+ABANDON", ACK_KIND_ABANDON, NO_DELAY, "" },
	{ "+WPI", ACK_KIND_PROGRESS, NO_DELAY, "" },
	{ "+WPI thebes_renew", ACK_KIND_PROGRESS, NO_DELAY, "" },
	{ "+WPI thebes_renew 30ns", ACK_KIND_RENEW, 30, "" },
	{ "-NAK thebes_return", ACK_KIND_RETURN, NO_DELAY, "" },
	{ "-NAK thebes_return 2us", ACK_KIND_RETURN, 2000, "" },
	{ "-NAK thebes_return {\"delay\":7}", ACK_KIND_RETURN, 7, "" },
	{ "-NAK thebes_return soon", ACK_KIND_NAK, NO_DELAY, "header" },
	{ "-NAK", ACK_KIND_NAK, NO_DELAY, "header" },
	{ "-NAK 2us", ACK_KIND_NAK, 2000, "header" },
	{ "-NAK -2us", ACK_KIND_NAK, NO_DELAY, "header" },
	{ "-NAK{ \"delay\" : 0 }", ACK_KIND_NAK, 0, "header" },
	{ "-NAK {\"delay\":\"2us\"}", ACK_KIND_NAK, 2000, "header" },
	{ "-NAK {\"delay\":1500.0}", ACK_KIND_NAK, 1500, "header" },
	{ "-NAK {\"delay\":1e9}", ACK_KIND_NAK, 1000000000, "header" },
	{ "-NAK {\"delay\":-5}", ACK_KIND_NAK, NO_DELAY, "header" },
	{ "-NAK {\"delay\":18446744073709551615}", ACK_KIND_NAK, INT64_MAX, "header" },
	{ "-NAK {\"reason\":\"a\\nb\",\"delay\":5}", ACK_KIND_NAK, 5, "a\nb" },
	{ "-NAK {\"reason\":\"delay\",\"delay\":5}", ACK_KIND_NAK, 5, "delay" },
	{ "-NAK {\"job\":{\"delay\":5}}", ACK_KIND_NAK, NO_DELAY, "header" },
	{ "-NAK {\"reason\":\"cut \xf0\x9f\",\"delay\":5}", ACK_KIND_NAK, 5, "header" },
	{ "-NAK {\"reason\":\"cut \\ud83d\",\"delay\":5}", ACK_KIND_NAK, 5, "header" },
	{ "-NAK {\"delay\":5,\"reason\":\"no user \"ann\"\"}", ACK_KIND_NAK, 5, "header" },
	{ "-NAK {\"reason\":\"C:\\jobs\", \"delay\" : \"2us\"}", ACK_KIND_NAK, 2000, "header" },
	{ "-NAK {\"delay\":5,\"reason\":\"cut", ACK_KIND_NAK, 5, "header" },
	{ "-NAK thebes_return {\"delay\":7,}", ACK_KIND_RETURN, 7, "" },
	{ "-NAK {\"delay\":", ACK_KIND_NAK, NO_DELAY, "header" },
	{ "-NAK {\"delay\"", ACK_KIND_NAK, NO_DELAY, "header" },
	{ "-NAK {\"reason\":\"\\", ACK_KIND_NAK, NO_DELAY, "header" },
};

static void payload_gives_kind_delay_and_reason(void **)
{
	for (size_t i = 0; i < COUNT_OF(ack_cases); i++) {
		const struct consumer_ack sent = { .payload = slice_of_str(ack_cases[i].payload),
			.header = SLICE("NATS/1.0\r\nThebes-Reason: header\r\n\r\n") };
		struct ack ack;
		ack_parse(&ack, &sent, &(struct delivery) {});

		const int64_t delay_ns = ack.has_delay ? (int64_t)ack.delay_ns : NO_DELAY;
		const bool is_right = ack.kind == ack_cases[i].kind && delay_ns == ack_cases[i].delay_ns &&
				      slice_eq_str(ack.reason, ack_cases[i].reason);
		ack_deinit(&ack);
		if (!is_right) fail_msg("%s", ack_cases[i].payload);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(payload_gives_kind_delay_and_reason) };
	return cmocka_run_group_tests(tests, nullptr, nullptr);
}
