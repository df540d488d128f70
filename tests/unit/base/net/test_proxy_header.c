/* SPDX-License-Identifier: Apache-2.0 */
/* Headers of the PROXY protocol. fuzz_proxy_header checks input that arrives in pieces. */
#include "check.h"
#include "thebes/proxy_header.h"

#define V2 "\r\n\r\n\0\r\nQUIT\n"
#define V2_TCP4                                                                                                        \
	"\xc0\0\x02\x07"                                                                                               \
	"\xc0\0\x02\x01"                                                                                               \
	"\x9c\x40\x10\x7e"
#define V2_HOST6 "\x20\x01\x0d\xb8\0\0\0\0\0\0\0\0\0\0\0\x07"
#define V2_MAPPED "\0\0\0\0\0\0\0\0\0\0\xff\xff\xc0\0\x02\x07"

static void a_header_names_the_source_and_ends_before_the_input(void **)
{
	const struct {
		struct slice header;
		const char *host;
		uint16_t port;
	} cases[] = {
		{ SLICE("PROXY TCP4 192.0.2.7 192.0.2.1 40000 4222\r\n"), "192.0.2.7", 40000 },
		{ SLICE("PROXY TCP6 2001:DB8:0::7 ::1 65535 0\r\n"), "2001:db8::7", 65535 },
		{ SLICE("PROXY TCP6 ::ffff:192.0.2.7 ::1 1 2\r\n"), "192.0.2.7", 1 },
		{ SLICE("PROXY UNKNOWN\r\n"), "", 0 },
		{ SLICE("PROXY UNKNOWN ::7 ::1 1 2\r\n"), "", 0 },
		{ SLICE(V2 "\x21\x11\0\x0c" V2_TCP4), "192.0.2.7", 40000 },
		{ SLICE(V2 "\x21\x11\0\x10" V2_TCP4 "\x04\0\x01\0"), "192.0.2.7", 40000 },
		{ SLICE(V2 "\x21\x21\0\x24" V2_HOST6 V2_MAPPED "\0\x01\0\x02"), "2001:db8::7", 1 },
		{ SLICE(V2 "\x21\x21\0\x24" V2_MAPPED V2_HOST6 "\0\x01\0\x02"), "192.0.2.7", 1 },
		{ SLICE(V2 "\x20\0\0\0"), "", 0 },
		{ SLICE(V2 "\x20\x11\0\x0c" V2_TCP4), "", 0 },
		{ SLICE(V2 "\x21\0\0\0"), "", 0 },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buf in = {};
		struct proxy_header h;
		buf_append_slice(&in, cases[i].header);
		buf_append_str(&in, "PING\r\n");
		if (proxy_header_parse(buf_slice(&in), &h) != PROXY_HEADER_FOUND) fail_msg("case %zu", i);
		assert_int_equal(h.bytes, cases[i].header.n);
		assert_string_equal(h.source.host, cases[i].host);
		assert_int_equal(h.source.port, cases[i].port);
		buf_deinit(&in);
	}
}

static void other_input_is_absent_incomplete_or_invalid(void **)
{
	const struct {
		struct slice in;
		enum proxy_verdict verdict;
	} cases[] = {
		{ SLICE("PI"), PROXY_HEADER_ABSENT },
		{ SLICE("CONNECT {}\r\n"), PROXY_HEADER_ABSENT },
		{ SLICE("\x16"), PROXY_HEADER_ABSENT },
		{ SLICE("P"), PROXY_HEADER_INCOMPLETE },
		{ SLICE("PROXY UNKNOWN\r"), PROXY_HEADER_INCOMPLETE },
		{ SLICE(V2 "\x21\x11\x0f\xf0"), PROXY_HEADER_INCOMPLETE },
		{ SLICE(V2 "\x21\x11\x0f\xf1"), PROXY_HEADER_INVALID },
		{ SLICE(V2 "\x21\x11\0\x0b" V2_TCP4), PROXY_HEADER_INVALID },
		{ SLICE(V2 "\x21\x21\0\x0c" V2_TCP4), PROXY_HEADER_INVALID },
		{ SLICE(V2 "\x21\x12\0\x0c" V2_TCP4), PROXY_HEADER_INVALID },
		{ SLICE(V2 "\x22\x11\0\x0c" V2_TCP4), PROXY_HEADER_INVALID },
		{ SLICE(V2 "\x11\x11\0\x0c" V2_TCP4), PROXY_HEADER_INVALID },
		{ SLICE("PROXY \r\n"), PROXY_HEADER_INVALID },
		{ SLICE("PROXY UNKNOWN\n"), PROXY_HEADER_INVALID },
		{ SLICE("PROXY UDP4 192.0.2.7 192.0.2.1 1 2\r\n"), PROXY_HEADER_INVALID },
		{ SLICE("PROXY TCP4 ::7 ::1 1 2\r\n"), PROXY_HEADER_INVALID },
		{ SLICE("PROXY TCP6 ::7 192.0.2.1 1 2\r\n"), PROXY_HEADER_INVALID },
		{ SLICE("PROXY TCP4 192.0.2.0/24 192.0.2.1 1 2\r\n"), PROXY_HEADER_INVALID },
		{ SLICE("PROXY TCP4 192.0.2.7\0 192.0.2.1 1 2\r\n"), PROXY_HEADER_INVALID },
		{ SLICE("PROXY TCP4 192.0.2.7 192.0.2.1 65536 2\r\n"), PROXY_HEADER_INVALID },
		{ SLICE("PROXY TCP4 192.0.2.7 192.0.2.1 +1 2\r\n"), PROXY_HEADER_INVALID },
		{ SLICE("PROXY TCP4 192.0.2.7 192.0.2.1 1\r\n"), PROXY_HEADER_INVALID },
		{ SLICE("PROXY TCP4 192.0.2.7 192.0.2.1 1 2 3\r\n"), PROXY_HEADER_INVALID },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct proxy_header h;
		if (proxy_header_parse(cases[i].in, &h) != cases[i].verdict || h.bytes) fail_msg("case %zu", i);
	}
}

static void a_line_has_at_most_107_bytes(void **)
{
	for (int bytes = 107; bytes <= 108; bytes++) {
		struct buf in = {};
		struct proxy_header h;
		buf_printf(&in, "%-*s\r\n", bytes - 2, "PROXY UNKNOWN");
		assert_int_equal(proxy_header_parse(buf_slice(&in), &h),
			bytes == 107 ? PROXY_HEADER_FOUND : PROXY_HEADER_INVALID);
		buf_deinit(&in);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(a_header_names_the_source_and_ends_before_the_input),
		cmocka_unit_test(other_input_is_absent_incomplete_or_invalid),
		cmocka_unit_test(a_line_has_at_most_107_bytes) };
	return cmocka_run_group_tests(tests, nullptr, nullptr);
}
