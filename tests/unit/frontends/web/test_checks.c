/* SPDX-License-Identifier: Apache-2.0 */
/* The parsers of headers, tokens, and the limit on failed logins. */
#include "check.h"
#include "headers.h"
#include "thebes/throttle.h"
#include "token.h"

static void host_loses_its_port_and_brackets(void **state)
{
	static const char *const cases[][2] = { { "a", "a" }, { "a.b.:80", "a.b" }, { "[::1]:80", "::1" },
		{ "[::1]", "::1" }, { "[::1", "" }, { "a:b", "" }, { "[::1]x", "" }, { "127.0.0.1:1@b", "" },
		{ "", "" } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++)
		assert_true(slice_eq_str(host_without_port(slice_of_str(cases[i][0])), cases[i][1]));
}

static void origin_needs_the_same_host_and_port(void **state)
{
	static const struct {
		const char *origin, *host;
		bool is_same;
	} cases[] = { { "http://a:1", "A:1", true }, { "https://a", "a:443", true }, { "https://a", "a", true },
		{ "http://a", "a:443", false }, { "http://a:1", "a", false }, { "http://a.b", "a", false },
		{ "null", "null", false }, { "http://", "", false } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++)
		assert_int_equal(origin_has_authority(slice_of_str(cases[i].origin), slice_of_str(cases[i].host)),
			cases[i].is_same);
}

static void client_is_the_last_address_that_is_no_proxy(void **state)
{
	static const char *const cases[][2] = { { "192.0.2.1", "192.0.2.1" },
		{ "127.0.0.1, 192.0.2.1,10.0.0.1", "192.0.2.1" }, { "junk, [2001:db8::1]:80", "2001:db8::1" },
		{ "10.0.0.2, 10.0.0.1", "10.0.0.2" }, { "127.0.0.1, junk", NULL }, { "127.0.0.0/8", NULL },
		{ "", NULL } };
	const char *networks[] = { "10.0.0.0/8" };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct io_addr client;
		bool is_found =
			forwarded_client(slice_of_str(cases[i][0]), &(struct conf_strings) { networks, 1 }, &client);
		assert_int_equal(is_found, cases[i][1] != NULL);
		if (is_found) assert_string_equal(client.host, cases[i][1]);
	}
}

static void signature_covers_every_byte_the_account_and_the_secret(void **state)
{
	const uint8_t key[TOKEN_KEY_BYTES] = { 1 }, other_key[TOKEN_KEY_BYTES] = { 2 };
	const struct token_signer signer = { key, SLICE("shop"), SLICE("secret") },
				  others[] = { { other_key, SLICE("shop"), SLICE("secret") },
					  { key, SLICE("shops"), SLICE("ecret") }, { key, SLICE("shop"), SLICE("") } };
	struct buf text = { 0 }, bytes = { 0 };
	struct token t = { .kind = WEB_TOKEN_REFRESH, .how = AUTH_BY_NAME, .expiry_ms = 7, .user = SLICE("ann") };
	(void)state;
	token_print(&text, &t, &signer);
	assert_true(token_parse(buf_slice(&text), &bytes, &t) && token_is_signed(buf_slice(&bytes), &signer));
	for (size_t i = 0; i < COUNT_OF(others); i++) assert_false(token_is_signed(buf_slice(&bytes), &others[i]));
	for (size_t i = 0; i < bytes.n; i++) {
		bytes.p[i] ^= 1;
		assert_false(token_is_signed(buf_slice(&bytes), &signer));
		bytes.p[i] ^= 1;
	}
	buf_deinit(&text);
	buf_deinit(&bytes);
}

static void flood_of_other_names_neither_clears_nor_blocks_a_name(void **state)
{
	struct throttle t = { .seed = 1 };
	uint64_t now_ns = SECONDS(100), ann = throttle_key(&t, SLICE("2001:db8::1"), SLICE("ann"));
	(void)state;
	for (unsigned i = 0; i < THROTTLE_FREE_FAILURES; i++) {
		assert_false(throttle_refuses(&t, ann, now_ns));
		throttle_count_failure(&t, ann, now_ns);
	}
	for (uint64_t i = 0; i < 200000; i++)
		throttle_count_failure(&t, throttle_key(&t, SLICE("2001:db8::1"), slice_of(&i, sizeof i)), now_ns);
	assert_true(throttle_refuses(&t, throttle_key(&t, SLICE("2001:db8::2"), SLICE("ann")), now_ns));
	assert_false(throttle_refuses(&t, throttle_key(&t, SLICE("2001:db8:1::1"), SLICE("ann")), now_ns));
	assert_false(throttle_refuses(&t, throttle_key(&t, SLICE("2001:db8::1"), SLICE("bob")), now_ns));
	assert_false(throttle_refuses(&t, ann, now_ns + THROTTLE_INTERVAL_NS));
	throttle_deinit(&t);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(host_loses_its_port_and_brackets),
		cmocka_unit_test(origin_needs_the_same_host_and_port),
		cmocka_unit_test(client_is_the_last_address_that_is_no_proxy),
		cmocka_unit_test(signature_covers_every_byte_the_account_and_the_secret),
		cmocka_unit_test(flood_of_other_names_neither_clears_nor_blocks_a_name) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
