/* SPDX-License-Identifier: Apache-2.0 */
/* The hosts that the cluster port and the gateway port admit without a login. */
#include <stdio.h>

#include "check.h"
#include "thebes/peer_hosts.h"

static void only_loopback_is_local(void **state)
{
	static const char *const local[] = { "127.0.0.1", "127.9.0.2", "::1", "::ffff:127.0.0.1" };
	static const char *const others[] = { "", "0.0.0.0", "::", "10.0.0.1", "127.example.org", "fe80::1%lo" };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(local); i++) assert_true(peer_host_is_local(local[i]));
	for (size_t i = 0; i < COUNT_OF(others); i++) assert_false(peer_host_is_local(others[i]));
}

static void addresses_match_in_any_spelling(void **state)
{
	static const struct {
		const char *peer, *listed;
		bool matches;
	} cases[] = {
		{ "192.0.2.1", "192.0.2.1", true },
		{ "192.0.2.1", "192.0.2.10", false },
		{ "::ffff:192.0.2.1", "192.0.2.1", true },
		{ "2001:db8::1", "2001:DB8:0::0001", true },
		{ "fe80::1%eth0", "fe80::1%eth0", true },
		{ "fe80::1%eth0", "fe80::1%eth1", false },
		{ "192.0.2.1", "0.0.0.0", false },
		{ "2001:db8::1", "::/0", false },
		{ "", "", false },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct io_addr peer = { .port = 1 }, listed[2] = { { .host = "198.51.100.1" }, { .port = 2 } };
		(void)snprintf(peer.host, sizeof peer.host, "%s", cases[i].peer);
		(void)snprintf(listed[1].host, sizeof listed[1].host, "%s", cases[i].listed);
		if (peer_host_is_among(&peer, listed, COUNT_OF(listed)) != cases[i].matches) fail_msg("case %zu", i);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(only_loopback_is_local),
		cmocka_unit_test(addresses_match_in_any_spelling) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
