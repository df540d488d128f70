/* SPDX-License-Identifier: Apache-2.0 */
#include <fnmatch.h>

#include "auth_internal.h"
#include "check.h"
#include "thebes/auth_receive.h"

static void subjects_need_the_right_on_their_station(void **state)
{
	(void)state;
	struct slice read[] = { SLICE("a*"), SLICE("Orders.EU") }, write[] = { SLICE("w*x") };
	const struct permissions p = { .stations[STATIONS_READ] = { read, 2 },
		.stations[STATIONS_WRITE] = { write, 1 },
		.has_station_rights = true };
	static const struct {
		const char *subject;
		bool publish, subscribe;
	} cases[] = {
		{ "wx$1.final", true, false },
		{ "w#x$0.>", true, false },
		{ "wxy$1.final", false, false },
		{ "wx.final", false, false },
		{ "wx$.final", false, false },
		{ "wx$1$1.final", false, false },
		{ "w*x$1.final", false, false },
		{ "wx$1", false, false },
		{ "a$1.final", false, false },
		{ "$JS.API.CONSUMER.MSG.NEXT.orders#eu$12.g", true, false },
		{ "$JS.API.CONSUMER.MSG.NEXT.ba$1.g", false, false },
		{ "$JS.API.CONSUMER.MSG.NEXT.wx$1.g", false, false },
		{ "$JS.API.CONSUMER.MSG.NEXT.a$1.>", false, false },
		{ "$JS.API.CONSUMER.CREATE.a$1", true, false },
		{ "$JS.API.CONSUMER.CREATE.a$1.g.a$1.final", true, false },
		{ "$JS.API.CONSUMER.CREATE.wx$1.g", false, false },
		{ "$JS.API.DLS.INFO.wx$1", true, false },
		{ "$JS.API.DLS.LIST.wx$1", false, false },
		{ "$JS.API.STREAM.INFO.*", false, false },
		{ "$JS.API.STREAM.DELETE.a$1", false, false },
		{ "$JS.API.STREAM.LIST", false, false },
		{ "$memphis_dls_a1.g", false, true },
		{ "$memphis_dls_wx.g", false, false },
		{ "$memphis_schema_updates_wx", false, true },
		{ "$memphis_schema_updates_", false, false },
		{ "$memphis_schema_creations", true, false },
		{ "_INBOX.mine", false, true },
		{ "_INBOX.mine.*", false, true },
		{ "_INBOX.>", false, false },
		{ "_INBOX.*.*", false, false },
		{ ">", false, false },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct slice subject = slice_of_str(cases[i].subject);
		if (station_rights_allow_publish(&p, subject) != cases[i].publish ||
			station_rights_allow_subscribe(&p, subject) != cases[i].subscribe)
			fail_msg("%s", cases[i].subject);
	}
	assert_false(station_rights_allow_subscribe(&(struct permissions) { 0 }, SLICE("_INBOX.mine")));
}

static void each_permission_allows_its_own_requests(void **state)
{
	(void)state;
	struct slice station = SLICE("s"), group = SLICE("s/Team.*");
	const struct permissions users[] = { { .stations[STATIONS_WRITE] = { &station, 1 },
						     .has_station_rights = true },
		{ .stations[STATIONS_READ] = { &station, 1 }, .has_station_rights = true },
		{ .stations[STATIONS_READ] = { &group, 1 }, .has_station_rights = true },
		{ .stations[STATIONS_MANAGE] = { &station, 1 }, .has_station_rights = true },
		{ .stations = { [STATIONS_MANAGE] = { &station, 1 }, [STATIONS_DENY_WRITE] = { &station, 1 } },
			.has_station_rights = true } };
	static const struct {
		const char *subject, *verdicts; /* for each user: + allowed, ? the leader decides, - refused */
	} cases[] = {
		{ "s$1.final", "+----" },
		{ "$JS.API.STREAM.INFO.s$1", "++++-" },
		{ "$JS.API.STREAM.CREATE.s$1", "+--+-" },
		{ "$JS.API.STREAM.UPDATE.s$1", "---+-" },
		{ "$JS.API.STREAM.DELETE.s$1", "---+-" },
		{ "$JS.API.STREAM.MSG.GET.s$1", "-+---" },
		{ "$JS.API.CONSUMER.CREATE.s$1", "-+---" },
		{ "$JS.API.CONSUMER.CREATE.s$1.*", "-+---" },
		{ "$JS.API.CONSUMER.CREATE.s$1.team#a", "-+++-" },
		{ "$JS.API.CONSUMER.CREATE.s$1.team", "-+-+-" },
		{ "$JS.API.CONSUMER.MSG.NEXT.s$1.team#a", "-++--" },
		{ "$JS.API.CONSUMER.DELETE.s$1.team#a", "-\?\?+-" },
		{ "$JS.API.DLS.RESEND.s$1", "-+?+-" },
		{ "$JS.ACK.s$1.team#a.1.1.1.1.0", "-++--" },
		{ "$JS.ACK.s$1.other.1.1.1.1.0", "-+---" },
		{ "$GROUP.s.other.news", "-+---" },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct slice subject = slice_of_str(cases[i].subject);
		for (size_t k = 0; k < COUNT_OF(users); k++) {
			const int verdict = permissions_limit(&users[k], subject)              ? '?'
					    : station_rights_allow_publish(&users[k], subject) ? '+'
											       : '-';
			if (verdict != cases[i].verdicts[k]) fail_msg("%s, user %zu", cases[i].subject, k);
		}
	}
}

static void guard_of_one_group_refuses_the_deliveries_of_others(void **state)
{
	(void)state;
	struct msg delivery = { .to = SLICE("_INBOX.x"), .reply = SLICE("$JS.ACK.s$1.g.1.1.1.1.0") };
	assert_true(auth_guards_allow(SLICE("s/g \n "), &delivery));
	assert_false(auth_guards_allow(SLICE("s/h \n "), &delivery));
	assert_false(auth_guards_allow(SLICE("!s s/g \n "), &delivery));
}

static void random_word(struct prng *random, char word[8], const char *letters)
{
	memset(word, 0, 8);
	for (uint64_t n = 1 + prng_below(random, 7); n-- > 0;) word[n] = letters[prng_below(random, strlen(letters))];
}

static void globs_match_as_those_of_the_shell(void **state)
{
	(void)state;
	struct prng random;
	struct buf subject = { 0 };
	prng_init(&random, 15);
	for (int i = 0; i < 50000; i++) {
		char glob[8], name[8];
		random_word(&random, glob, "ab*");
		random_word(&random, name, "ab");
		struct slice write = slice_of_str(glob);
		const struct permissions p = { .stations[STATIONS_WRITE] = { &write, 1 }, .has_station_rights = true };
		buf_clear(&subject);
		buf_printf(&subject, "%s$1.final", name);
		if (station_rights_allow_publish(&p, buf_slice(&subject)) != (fnmatch(glob, name, 0) == 0))
			fail_msg("%s against %s", glob, name);
	}
	buf_deinit(&subject);
	assert_true(station_glob_is_valid(SLICE("Orders.*-eu_1")));
	assert_false(station_glob_is_valid(SLICE("orders.>")) || station_glob_is_valid(SLICE("")));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(subjects_need_the_right_on_their_station),
		cmocka_unit_test(each_permission_allows_its_own_requests),
		cmocka_unit_test(guard_of_one_group_refuses_the_deliveries_of_others),
		cmocka_unit_test(globs_match_as_those_of_the_shell),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
