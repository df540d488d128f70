/* SPDX-License-Identifier: Apache-2.0 */
#include "auth_internal.h"
#include "jobs.h"

static void grant_keeps_colons_and_blanks_of_a_name(void **state)
{
	static const char *const others[] = { "", "oidc", "oidc 7", "oidc 7 ops", "oidc 7 ops 9 ann",
		"oidc x ops 9 corp:ann", "callout 7 ops 9 corp:ann" };
	struct oidc_identity who;
	(void)state;
	assert_true(identity_of_grant(SLICE("oidc 7 ops 9 k8s:system:a b"), &who));
	assert_int_equal(who.expires_s, 7);
	assert_true(slice_eq_str(who.role, "ops") && slice_eq_str(who.provider, "k8s") &&
		    slice_eq_str(who.name, "system:a b"));
	for (size_t i = 0; i < COUNT_OF(others); i++) assert_false(identity_of_grant(slice_of_str(others[i]), &who));
}

static void expired_grant_stays_for_the_next_login(void **state)
{
	(void)state;
	assert_false(auth_grant_is_over(SLICE("oidc 1000 ops 9 corp:ann"), 1000 + 29 * 86400));
	assert_true(auth_grant_is_over(SLICE("oidc 1000 ops 9 corp:ann"), 1000 + 30 * 86400));
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(grant_keeps_colons_and_blanks_of_a_name),
		cmocka_unit_test(expired_grant_stays_for_the_next_login) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
