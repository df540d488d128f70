/* SPDX-License-Identifier: Apache-2.0 */
#include "auth_internal.h"
#include "check.h"

static void each_spelling_of_an_ack_leads_to_the_other(void **state)
{
	(void)state;
	static const struct {
		const char *with_partition, *with_name;
	} cases[] = {
		{ "$JS.ACK.jobs$2.workers.1.7.7.9.0", "$JS.ACK.jobs.workers.1.7.7.9.0$2" },
		{ "$JS.ACK.hub.h.a#b$10.workers.1.7.7.9.35", "$JS.ACK.hub.h.a#b.workers.1.7.7.9.35$10" },
		{ "$JS.FC.jobs$1.pushed.00a1", "$JS.FC.jobs.pushed.00a1$1" },
	};
	struct buf b = { 0 };
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		assert_true(ack_print_with_name(&b, slice_of_str(cases[i].with_partition)));
		assert_string_equal(buf_str(&b), cases[i].with_name);
		assert_true(ack_print_with_partition(&b, slice_of_str(cases[i].with_name)));
		assert_string_equal(buf_str(&b), cases[i].with_partition);
	}
	buf_deinit(&b);
}

static void other_subjects_have_no_second_spelling(void **state)
{
	(void)state;
	static const char *const subjects[] = { "$JS.ACK.jobs.workers.1.7.7.9.0", "$JS.ACK.jobs.a$1.b$1.7.7.9.0",
		"$JS.ACK.jobs.workers.1.7.7.9.0$", "$JS.ACK.jobs.workers.1.7.7.9.0.1$1", "$JS.ACK.jobs.workers$1",
		"$JS.ACK.JOBS.workers.1.7.7.9.0$1", "$JS.ACK.$1.workers.1.7.7.9.0", "$JS.ACK.", "$JS.API.jobs$1.x.0$1",
		"jobs$1.final", "1" };
	struct buf b = { 0 };
	for (size_t i = 0; i < COUNT_OF(subjects); i++)
		if (ack_print_with_name(&b, slice_of_str(subjects[i])) ||
			ack_print_with_partition(&b, slice_of_str(subjects[i])))
			fail_msg("%s", subjects[i]);
	buf_deinit(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(each_spelling_of_an_ack_leads_to_the_other),
		cmocka_unit_test(other_subjects_have_no_second_spelling) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
