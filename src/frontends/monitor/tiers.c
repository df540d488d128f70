/* SPDX-License-Identifier: Apache-2.0 */
/* The part of THEBES.TIER.CLAIM that runs on each node. */
#include "report.h"
#include "thebes/tier.h"

json_t *report_tier_claim(const struct monitor *m, const json_t *params, struct report *out)
{
	if (!tiers_of_api(m->store.api)) {
		(void)report_refuse(out, 503, "the store is not open");
		return NULL;
	}
	unsigned count = tier_claim(
		tiers_of_api(m->store.api), json_get_slice(params, "account"), json_get_slice(params, "name"));
	return json_pack("{s:I}", "folders", (json_int_t)count);
}
