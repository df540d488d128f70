/* SPDX-License-Identifier: Apache-2.0 */
/* refusals — see refusals.h. */
#include "sim/refusals.h"

static void refusals_set(struct diag *d, const char *name, const char *how)
{
	const enum err e = diag_fault_set(d, slice_of_str(name), slice_of_str(how));
	ASSERT(e == OK);
}

void refusals_begin(struct diag *d, uint64_t pattern)
{
	static const char *const refused[] = { "always", "every:2", "every:3", "every:5", "every:11", "every:40" };
	static const char *const deferred[] = { "off", "every:2", "every:7" };
	static_assert(COUNT_OF(refused) * COUNT_OF(deferred) == REFUSAL_PATTERN_COUNT, "each pair is a pattern");

	refusals_set(d, "small_batches", "always");
	refusals_set(d, "proposals_refused", refused[pattern % COUNT_OF(refused)]);
	refusals_set(d, "proposals_deferred", deferred[pattern / COUNT_OF(refused) % COUNT_OF(deferred)]);
}

void refusals_end(struct diag *d)
{
	refusals_set(d, "small_batches", "off");
	refusals_set(d, "proposals_refused", "off");
	refusals_set(d, "proposals_deferred", "off");
}
