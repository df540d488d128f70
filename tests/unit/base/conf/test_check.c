/* SPDX-License-Identifier: Apache-2.0 */
#include "fixture.h"

static void keys_that_contradict_each_other(void **state)
{
	(void)state;
	static const struct {
		const char *text, *want;
	} cases[] = {
		{ "max_payload: 100mb\nmax_pending: 1mb",
			"main.conf:1:1: max_payload: expected at most max_pending (1048576), found 104857600\n" },
		{ "lame_duck_grace_period: \"200s\"",
			"main.conf:1:1: lame_duck_grace_period: expected less than lame_duck_duration\n" },
		{ "lame_duck_duration: 30s\nlame_duck_grace_period: 30s",
			"main.conf:2:1: lame_duck_grace_period: expected less than lame_duck_duration\n" },
		{ "server_name: \"a b\"",
			"main.conf:1:1: server_name: expected a name without spaces, found \"a b\"\n" },
		{ "server_name: \"\"", "main.conf:1:1: server_name: expected a name without spaces, found \"\"\n" },
		{ "authorization { password: p }", "main.conf:1:17: authorization: expected a user beside the "
						   "password; alone it would let everybody in\n" },
		{ "authorization { user: u, token: t }",
			"main.conf:1:26: authorization: expected a user and password, or a token, not both\n" },
		{ "authorization { user: u, users: [ {user: v} ] }",
			"main.conf:1:26: authorization: expected a single user, or an array of users, not both\n" },
		{ "authorization { token: t, users: [ {user: v} ] }",
			"main.conf:1:27: authorization: expected a token, or an array of users, not both\n" },
		{ "authorization { token: t }\naccounts { A { users: [ {user: a} ] } }",
			"main.conf:2:1: authorization: expected users in the accounts, not a token beside them\n" },
		{ "accounts { A { users: [ {user: a} ] } }\nauthorization { user: u, pass: p }",
			"main.conf:1:1: authorization: expected users in the accounts, not a single user beside "
			"them\n" },
		{ "authorization { users: [ {user: a}, {user: b}\n {user: a} ] }",
			"main.conf:2:2: user \"a\" is defined twice, expected once; first in main.conf:1\n" },
		{ "authorization { users: [ {user: a} ] }\naccounts { A { users: [ {user: a} ] } }",
			"main.conf:2:25: user \"a\" is defined twice, expected once; first in main.conf:1\n" },
		{ "accounts { A { users: [ {user: a} ] }\n B { users: [ {user: a} ] } }",
			"main.conf:2:15: user \"a\" is defined twice, expected once; first in main.conf:1\n" },
		{ "no_auth_user: x",
			"main.conf:1:1: no_auth_user: expected a user that is defined, but there are no users\n" },
		{ "authorization { users: [ {user: a} ] }\nno_auth_user: x",
			"main.conf:2:1: no_auth_user: expected a user that is defined in authorization or accounts, "
			"found \"x\"\n" },
		{ "authorization { user: a }\nno_auth_user: a",
			"main.conf:2:1: no_auth_user: expected a user that is defined, but there are no users\n" },
		{ "system_account: NOPE",
			"main.conf:1:1: system_account: expected the name of an account, found \"NOPE\"\n" },
		{ "system_account: $G",
			"main.conf:1:17: the variable $G is neither defined above nor in the environment\n" },
		{ "system_account: \"$G\"", "main.conf:1:1: system_account: expected another account than \"$G\"\n" },
		{ "accounts [A, A]", "main.conf:1:1: account \"A\" is defined twice, expected once\n" },
		{ "jetstream { domain: a.b }", "main.conf:1:13: jetstream.domain: expected a name without dots, "
					       "wildcards and spaces, found \"a.b\"\n" },
		{ "jetstream { domain: \"*\" }", "main.conf:1:13: jetstream.domain: expected a name without dots, "
						 "wildcards and spaces, found \"*\"\n" },
		{ "journal { slot_size: 40000 }",
			"main.conf:1:11: journal.slot_size: expected a multiple of 4096, found 40000\n" },
		{ "allowed_algorithms: [ed25519-nkey]", "main.conf:1:1: allowed_algorithms: expected \"ed25519\" in "
							"the list: this server cannot exclude "
							"Ed25519 keys, or JWTs of version 1\n" },
		{ "allowed_algorithms: []", "main.conf:1:1: allowed_algorithms: expected \"ed25519\" in the list: this "
					    "server cannot exclude "
					    "Ed25519 keys, or JWTs of version 1\n" },
		{ "allowed_algorithms: [ed25519, rsa]",
			"main.conf:1:1: allowed_algorithms: unknown algorithm \"rsa\"\n" },
		{ "tls { cert_file: c, key_file: k, verify: optional, verify_and_map: true }",
			"main.conf:1:34: tls.verify: expected true, because verify_and_map requires a certificate, "
			"found "
			"optional\n" },
		/* warnings */
		{ "allowed_algorithms: [Ed25519, ed25519-nkey]", "" },
		{ "allowed_algorithms: [ed25519, ML-DSA-65]",
			"main.conf:1:1: allowed_algorithms: ML-DSA-65 is not implemented, so its keys are refused\n" },
		{ "max_payload: 9mb", "" },
		{ "", "main.conf:1:1: the file is empty: everybody may connect, and nothing is stored\n" },
		{ "# all as it is\n", "" },
		{ "authorization { users: [] }",
			"main.conf:1:17: users: the list is empty, so everybody may connect\n" },
		{ "websocket { port: 1, no_tls: true,\nauthorization { password: p } }",
			"main.conf:2:1: websocket.authorization.password has no effect without a user\n" },
		{ "authorization { users: [{ user: a, password: p }] }\nwebsocket { port: 1, no_tls: "
		  "true,\nauthorization { token: t } }",
			"main.conf:3:1: websocket.authorization has a user or a token, so no other user can log in at "
			"this port\n" },
		{ "tls { cert_file: c, key_file: k, ca_file: a,\nverify_and_map: true }",
			"main.conf:2:1: tls.verify_and_map selects no user without a list of users, and works like "
			"verify\n" },
		{ "allow_non_tls: true\ntls { cert_file: c, key_file: k, ca_file: a, verify: true }",
			"main.conf:1:1: allow_non_tls admits clients without a certificate, although tls has "
			"verify\n" },
	};
	struct buf said = { 0 };
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct world w = { .text = cases[i].text };
		load_says(&w, NULL, &said);
		if (strcmp(buf_str(&said), cases[i].want) != 0)
			fail_msg("\"%s\":\nexpected %sgot      %s", cases[i].text, cases[i].want, buf_str(&said));
	}
	buf_deinit(&said);
}

static void the_system_account_is_found_or_made(void **state)
{
	(void)state;
	static const struct {
		const char *text, *name; /* NULL: none */
		size_t accounts;
	} cases[] = {
		{ "", "$SYS", 2 },
		{ "accounts { A {} }", "$SYS", 3 },
		{ "accounts { $SYS { users: [ {user: s, password: p} ] } }", "$SYS", 2 },
		{ "accounts { SYS {}, B {} }\nsystem: SYS", "SYS", 3 },
		{ "X: SYS\naccounts { SYS {}, B {} }\nsystem_account: $X", "SYS", 3 },
		{ "system_account: \"$SYS\"", "$SYS", 2 },
		{ "no_system_account: true", NULL, 1 },
		{ "no_sys_acc: true\naccounts { A {} }", NULL, 2 },
		{ "no_system: false", "$SYS", 2 },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct conf c = load_fine(cases[i].text);
		assert_int_equal(c.account_count, cases[i].accounts);
		size_t systems = 0;
		for (size_t a = 0; a < c.account_count; a++) {
			systems += c.accounts[a].is_system;
			if (c.accounts[a].is_system) assert_string_equal(c.accounts[a].name, cases[i].name);
		}
		assert_int_equal(systems, cases[i].name ? 1 : 0);
		assert_int_equal(c.system_account == NULL, cases[i].name == NULL);
		conf_deinit(&c);
	}
}

static void system_users_alone_do_not_require_a_login(void **state)
{
	(void)state;
	static const struct {
		const char *text;
		bool is_open;
	} cases[] = {
		{ "", false },
		{ "authorization { users: [ {user: a} ] }", false },
		{ "accounts { $SYS { users: [ {user: s} ] } }", true },
		{ "accounts { SYS { users: [ {user: s} ] } }\nsystem_account: SYS", true },
		{ "accounts { SYS { users: [ {user: s} ] }, A {} }\nsystem_account: SYS", false },
		{ "authorization {}\naccounts { $SYS { users: [ {user: s} ] } }", false },
		/* a token or a single user beside accounts without users */
		{ "authorization { token: t }\naccounts { SYS {} }\nsystem_account: SYS", false },
		{ "authorization { user: u, pass: p }\naccounts { A {} }", false },
		{ "authorization { timeout: 2 }\naccounts { $SYS { users: [ {user: s} ] } }", false },
		{ "accounts { SYS { users: [ {user: s} ] }, A { users: [ {user: a} ] } }\nsystem_account: SYS", false },
		{ "accounts { SYS { users: [ {user: s} ] } }\nsystem_account: SYS\nno_auth_user: s", false },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct conf c = load_fine(cases[i].text);
		assert_int_equal(c.is_open_to_global, cases[i].is_open);
		conf_deinit(&c);
	}
}

static void global_account_has_jetstream_without_other_accounts(void **state)
{
	(void)state;
	static const struct {
		const char *text;
		bool stores;
	} cases[] = {
		{ "jetstream {}", true },
		{ "jetstream {}\naccounts { SYS {} }\nsystem_account: SYS", true },
		{ "jetstream {}\naccounts { A { jetstream: true } }", false },
		{ "jetstream {}\naccounts { A {} }", false },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct conf c = load_fine(cases[i].text);
		assert_int_equal(c.accounts[0].jetstream.enabled, cases[i].stores);
		conf_deinit(&c);
	}
}

static void leaf_connections_may_have_their_own_ping_max(void **)
{
	static const struct {
		const char *text;
		int64_t max;
	} cases[] = {
		{ "ping_max: 7", 7 },
		{ "ping_max: 7\nleafnodes { ping_max: 0 }", 7 },
		{ "ping_max: 1\nleafnodes { ping_max: 4 }", 4 },
		{ "ping_max: 7\nleafnodes { ping_max: 1, ping_interval: \"9s\" }", 1 },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct conf c = load_fine(cases[i].text);
		assert_int_equal(c.leaf.pings.max, cases[i].max);
		conf_deinit(&c);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(keys_that_contradict_each_other),
		cmocka_unit_test(the_system_account_is_found_or_made),
		cmocka_unit_test(system_users_alone_do_not_require_a_login),
		cmocka_unit_test(global_account_has_jetstream_without_other_accounts),
		cmocka_unit_test(leaf_connections_may_have_their_own_ping_max),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
