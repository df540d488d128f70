/* SPDX-License-Identifier: Apache-2.0 */
/* A publisher that a quota slows gets no error, and looks like one with a slow server. So the doctor names the quota. */
#include "checkup.h"

#include "thebes/quota.h"

#define QUOTA_REPORTED_FOR_NS SECONDS(10) /* after the last pause or refusal */

static void finding_describe_quota(struct finding *f, const struct quota *q, const char *node)
{
	const struct quota_rates rates = quota_effective_rates(q);
	const uint64_t msgs = rates.per_s[QUOTA_MSGS], bytes = rates.per_s[QUOTA_BYTES];
	if (q->user.n) buf_printf(&f->summary, "user %.*s of ", SLICE_FMT(q->user));
	buf_printf(&f->summary, "account %.*s has reached its quota of ", SLICE_FMT(q->account));
	if (msgs) buf_printf(&f->summary, "%llu messages%s", (unsigned long long)msgs, bytes ? " and " : "");
	if (bytes) finding_print_bytes(&f->summary, bytes);
	buf_printf(&f->summary, " a second on node %s", node);
	if (q->slowed_count)
		buf_printf(&f->summary, ": %llu %s slowed", (unsigned long long)q->slowed_count,
			q->slowed_count == 1 ? "connection is" : "connections are");
	buf_printf(&f->remedy,
		"publish less, or raise the quota (`thebes quota ls`, `thebes quota set`). Only a user of account %.*s "
		"can list the slowed connections, with `thebes clients ls`",
		SLICE_FMT(q->account));

	if (q->user.n) json_put_text(&f->details, "user", q->user);
	if (msgs) json_put_u64(&f->details, "msgs_per_sec", msgs);
	if (bytes) json_put_u64(&f->details, "bytes_per_sec", bytes);
	json_put_u64(&f->details, "slowed", q->slowed_count);
}

static void checkup_check_quota(struct checkup *k, const struct quota *q)
{
	const struct monitor *m = k->walk.monitor;
	const bool is_recent = q->reached_ns && io_now_ns(m->io) - q->reached_ns < QUOTA_REPORTED_FOR_NS;
	struct buf part = { 0 };
	struct finding f;
	if (k->account.n && !slice_eq(buf_slice(&k->account), q->account)) return;
	if (!(is_recent || q->slowed_count) || !quota_rates_are_set(quota_effective_rates(q))) return;
	if (!finding_init(&f, k, CHECK_quota_reached, NULL)) return;

	buf_printf(&part, "%s%s%.*s", m->server_name, q->user.n ? "/" : "", SLICE_FMT(q->user));
	f.account = q->account;
	f.part = buf_str(&part);
	finding_describe_quota(&f, q, m->server_name);
	checkup_add(k, &f);
	buf_deinit(&part);
}

void checkup_check_quotas(struct checkup *k)
{
	struct quotas *all = k->walk.monitor->auth->quotas;
	if (!all) return;
	quotas_count_slowed(all);
	LIST_EACH (at, &all->all) checkup_check_quota(k, CONTAINER_OF(at, struct quota, link));
}
