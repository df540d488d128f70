/* SPDX-License-Identifier: Apache-2.0 */
/* Metadata in the subject of an acknowledgement. */
#include "check.h"

#include "thebes/station_messages.h"

static void both_forms_of_the_subject_are_parsed(void **state)
{
	static const char *const good[] = { "$JS.ACK.s$1.g.2.17.5.1000.3", "$JS.ACK.hub.HASH.s$1.g.2.17.5.1000.3",
		"$JS.ACK._.HASH.s$1.g.2.17.5.1000.3.random" };
	static const char *const bad[] = { "", "_INBOX.a.b.c.1.2.3.4.5", "$JS.ACK.s.g.1.2.3.4",
		"$JS.ACK.s.g.1.2.3.4.5.6", "$JS.ACK.s.g.1.x.3.4.5" };
	struct delivery d;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(good); i++) {
		assert_true(delivery_parse(&d, slice_of_str(good[i])));
		assert_true(slice_eq_str(d.stream, "s$1"));
		assert_true(d.count == 2 && d.seq == 17 && d.time_ns == 1000 && d.pending == 3);
	}
	for (size_t i = 0; i < COUNT_OF(bad); i++) assert_false(delivery_parse(&d, slice_of_str(bad[i])));
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(both_forms_of_the_subject_are_parsed) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
