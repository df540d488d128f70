/* SPDX-License-Identifier: Apache-2.0 */
#include "check.h"

#include "thebes/bottleneck.h"

enum { SLOW_NS_PER_BYTE = 10, STEP_MS = 10 };

struct device {
	struct bottleneck b;
	uint64_t now_ns;
};

/* Carries a load, of which a part is stored. Returns for how many milliseconds the device was the limit. */
static uint64_t carry(struct device *d, uint64_t ms, uint64_t plain_mb_per_s, unsigned ratio, uint64_t ns_per_byte)
{
	const uint64_t plain_bytes = plain_mb_per_s * 1000 * STEP_MS, bytes = plain_bytes / ratio;
	uint64_t limit_ms = 0;
	for (uint64_t at = 0; at < ms; at += STEP_MS) {
		d->now_ns += MILLIS(STEP_MS);
		const struct bottleneck_sample sample = { plain_bytes, bytes * ns_per_byte, bytes };
		bottleneck_add(&d->b, sample, SLOW_NS_PER_BYTE, d->now_ns);
		limit_ms += bottleneck_is_limit(&d->b, d->now_ns) ? STEP_MS : 0;
	}
	return limit_ms;
}

static void a_slow_device_stays_the_limit_while_packing_relieves_it(void **state)
{
	struct device d = { 0 };
	(void)state;
	assert_in_range(carry(&d, 1000, 60, 1, 16), 700, 850);
	assert_int_equal(carry(&d, 5000, 60, 10, 16), 5000);
	assert_int_equal(carry(&d, 60000, 200, 4, 8), 60000);
	assert_in_range(carry(&d, 5000, 10, 4, 16), 0, 700);
}

static void a_fast_or_idle_device_is_no_limit(void **state)
{
	struct device d = { 0 };
	(void)state;
	assert_int_equal(carry(&d, 5000, 500, 1, 2), 0);
	assert_int_equal(carry(&d, 5000, 120, 1, 8), 0);
	assert_int_equal(carry(&d, 5000, 25, 1, 16), 0);
}

static void a_single_stall_is_no_limit(void **state)
{
	struct device d = { 0 };
	(void)state;
	assert_int_equal(carry(&d, 1000, 400, 1, 2), 0);
	d.now_ns += SECONDS(2);
	bottleneck_add(&d.b, (struct bottleneck_sample) { MIB, SECONDS(2), MIB }, SLOW_NS_PER_BYTE, d.now_ns);
	assert_int_equal(carry(&d, 1000, 400, 1, 2), 0);
}

static void a_device_that_has_become_fast_is_noticed(void **state)
{
	struct device d = { 0 };
	(void)state;
	assert_true(carry(&d, 1000, 60, 1, 16) > 0);
	assert_in_range(carry(&d, 60000, 200, 4, 1), 1, 11000);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(a_slow_device_stays_the_limit_while_packing_relieves_it),
		cmocka_unit_test(a_fast_or_idle_device_is_no_limit), cmocka_unit_test(a_single_stall_is_no_limit),
		cmocka_unit_test(a_device_that_has_become_fast_is_noticed) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
