/* SPDX-License-Identifier: Apache-2.0 */
/* An account that has used up its share of the memory budget gets no error: its consumers wait, or its connections are not
 * read. So the doctor names the account, and what holds the memory. */
#include "checkup.h"

static void finding_describe_deliveries(struct finding *f, const struct account *a, const char *node)
{
	buf_printf(&f->summary, "unacknowledged messages of account %.*s take ", SLICE_FMT(a->name));
	finding_print_bytes(&f->summary, a->memory.lasting_bytes);
	buf_printf(&f->summary,
		" on node %s, which is its share of memory_budget: its groups there get new messages only as "
		"acknowledgements arrive",
		node);
	buf_append_str(&f->remedy,
		"find the groups with the most unacknowledged messages (`thebes group ls`, as a user of "
		"the account), and make their members acknowledge them, or remove these groups; or raise "
		"memory_budget");
}

static void finding_describe_traffic(struct finding *f, const struct account *a, const char *node)
{
	buf_printf(&f->summary, "messages in progress of account %.*s take ", SLICE_FMT(a->name));
	finding_print_bytes(&f->summary, a->memory.used_bytes);
	buf_printf(&f->summary,
		" on node %s, whose memory_budget is used up: its connections there are paused, and its slowest "
		"subscribers are closed",
		node);
	buf_append_str(&f->remedy, "find the slow subscriber (/connz?sort=pending) or disk, or raise memory_budget");
}

static void checkup_check_memory_share(struct checkup *k, const struct account *a)
{
	const char *node = k->walk.monitor->server_name;
	const bool is_paused = a->memory.used_bytes && mem_quota_is_full(&a->memory);
	struct finding f;
	if (!is_paused && !mem_quota_is_full_of_lasting(&a->memory)) return;
	if (!finding_init(&f, k, CHECK_memory_share_full, NULL)) return;

	f.account = a->name;
	f.part = node;
	if (is_paused)
		finding_describe_traffic(&f, a, node);
	else
		finding_describe_deliveries(&f, a, node);
	json_put_u64(&f.details, "used", mem_quota_total_bytes(&a->memory));
	json_put_u64(&f.details, "unacknowledged_bytes", a->memory.lasting_bytes);
	checkup_add(k, &f);
}

void checkup_check_memory_shares(struct checkup *k)
{
	LIST_EACH (at, &k->walk.monitor->auth->account_list) {
		const struct account *a = CONTAINER_OF(at, struct account, link);
		if (k->account.n == 0 || slice_eq(buf_slice(&k->account), a->name)) checkup_check_memory_share(k, a);
	}
}
