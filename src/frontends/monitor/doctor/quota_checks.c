/* SPDX-License-Identifier: Apache-2.0 */
/* A publisher that a quota slows gets no error, and looks like one with a slow server. So the doctor names the quota. */
#include "checkup.h"

#include "thebes/quota.h"

#define QUOTA_REPORTED_FOR_NS SECONDS(10) /* after the last pause or refusal */
#define DISCONNECT_REPORTED_FOR_NS SECONDS(600)

static void finding_describe_quota(struct finding *f, const struct quota *q, const char *node)
{
	const struct quota_rates rates = quota_effective_rates(q);
	const uint64_t msgs = rates.per_s[QUOTA_MSGS], bytes = rates.per_s[QUOTA_BYTES];
	if (q->user.n) buf_printf(&f->summary, "user %.*s of ", SLICE_FMT(q->user));
	buf_printf(&f->summary, "account %.*s has reached its quota of ", SLICE_FMT(q->account));
	if (msgs) buf_printf(&f->summary, "%llu messages%s", (unsigned long long)msgs, bytes ? " and " : "");
	if (bytes) finding_print_bytes(&f->summary, bytes);
	buf_printf(&f->summary, " a second on node %s", node);
	if (rates.refuses) buf_append_str(&f->summary, ", and refuses messages");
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
	if (rates.refuses) json_put_bool(&f->details, "refuse", true);
	json_put_u64(&f->details, "slowed", q->slowed_count);
}

static void finding_describe_disconnects(struct finding *f, const struct quota *q, const char *node)
{
	buf_printf(&f->summary, "a client has closed its connection to node %s while the quota of ", node);
	if (q->user.n) buf_printf(&f->summary, "user %.*s of ", SLICE_FMT(q->user));
	buf_printf(&f->summary,
		"account %.*s held its messages back, and may have dropped unsent ones: %.*s (%llu in all)",
		SLICE_FMT(q->account), SLICE_FMT(buf_slice(&q->disconnects.last_client)),
		(unsigned long long)q->disconnects.count);
	buf_append_str(&f->remedy, "publish less, flush before closing, raise the quota, or make it refuse messages "
				   "with an error (`thebes quota "
				   "set --refuse`). The node's log names each such connection");

	if (q->user.n) json_put_text(&f->details, "user", q->user);
	json_put_u64(&f->details, "disconnects", q->disconnects.count);
}

static void checkup_add_of_quota(struct checkup *k, const struct quota *q, enum check check)
{
	const char *node = k->walk.monitor->server_name;
	struct buf part = { 0 };
	struct finding f;
	if (!finding_init(&f, k, check, NULL)) return;

	buf_printf(&part, "%s%s%.*s", node, q->user.n ? "/" : "", SLICE_FMT(q->user));
	f.account = q->account;
	f.part = buf_str(&part);
	if (check == CHECK_quota_reached)
		finding_describe_quota(&f, q, node);
	else
		finding_describe_disconnects(&f, q, node);
	checkup_add(k, &f);
	buf_deinit(&part);
}

static void checkup_check_quota(struct checkup *k, const struct quota *q)
{
	const uint64_t now_ns = io_now_ns(k->walk.monitor->io);
	if (k->account.n && !slice_eq(buf_slice(&k->account), q->account)) return;
	if (!quota_rates_are_set(quota_effective_rates(q))) return;

	if (q->slowed_count || (q->reached_ns && now_ns - q->reached_ns < QUOTA_REPORTED_FOR_NS))
		checkup_add_of_quota(k, q, CHECK_quota_reached);
	if (q->disconnects.count && now_ns - q->disconnects.last_ns < DISCONNECT_REPORTED_FOR_NS)
		checkup_add_of_quota(k, q, CHECK_quota_disconnects);
}

void checkup_check_quotas(struct checkup *k)
{
	struct quotas *all = k->walk.monitor->auth->quotas;
	if (!all) return;
	quotas_count_slowed(all);
	LIST_EACH (at, &all->all) checkup_check_quota(k, CONTAINER_OF(at, struct quota, link));
}
