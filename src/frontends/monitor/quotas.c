/* SPDX-License-Identifier: Apache-2.0 */
/* Each node slows only its own connections. This is its part of THEBES.QUOTA.LIST: their number, by account and then by user. */
#include "report.h"
#include "thebes/quota.h"

json_t *report_quotas(const struct monitor *m, const json_t *params, struct report *out)
{
	const struct slice account = json_get_slice(params, "account");
	json_t *slowed = json_object();
	(void)out;
	if (!m->auth->quotas) return json_pack("{s:o}", "slowed", slowed);

	quotas_count_slowed(m->auth->quotas);
	LIST_EACH (at, &m->auth->quotas->all) {
		const struct quota *q = CONTAINER_OF(at, struct quota, link);
		const char *name = (const char *)q->account.p;
		if (q->slowed_count == 0 || (account.n && !slice_eq(account, q->account))) continue;
		if (!json_object_get(slowed, name)) (void)json_object_set_new(slowed, name, json_object());
		put_u64(json_object_get(slowed, name), (const char *)q->user.p, q->slowed_count);
	}
	return json_pack("{s:o}", "slowed", slowed);
}
