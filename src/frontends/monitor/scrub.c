/* SPDX-License-Identifier: Apache-2.0 */
/* The report behind THEBES.CLUSTER.SCRUB_STATUS and SCRUB_START (docs/operate/recovery.md). With `start` it begins a pass first; `node` limits that
 * to one node. */
#include "report.h"
#include "thebes/log_scrub.h"
#include "thebes/raft_repair.h"

static void put_pass(json_t *o, const char *key, const struct log_scrub_pass *pass)
{
	if (!pass->begun_wall_ns) return;
	json_t *p = json_object();
	put_time(p, "started", pass->begun_wall_ns);
	if (pass->ended_wall_ns) put_time(p, "ended", pass->ended_wall_ns);
	put_u64(p, "bytes", pass->bytes);
	put_u64(p, "bytes_total", pass->bytes_total);
	put_u64(p, "findings", pass->findings);
	put_u64(p, "unrepaired", pass->unrepaired);
	(void)json_object_set_new(o, key, p);
}

static void put_repairs(json_t *o, const struct monitor *m)
{
	struct raft_damage damage = raft_groups_damage(m->store.stations->groups);
	put_u64(o, "findings", m->diag->counter[COUNTER_scrub_findings]);
	put_u64(o, "replicas_repaired", m->diag->counter[COUNTER_raft_repairs]);
	put_u64(o, "repair_bytes", m->diag->counter[COUNTER_raft_repair_bytes]);
	put_u64(o, "replicas_repairing", damage.repairing);
	put_u64(o, "replicas_unrepairable", damage.unrepairable);
}

json_t *report_scrub(const struct monitor *m, const json_t *params, struct report *out)
{
	struct slice node = json_get_slice(params, "node");
	bool starts;
	if (!report_flag(params, "start", &starts, out)) return NULL;
	if (!m->store.log) {
		(void)report_refuse(out, 503, "the store is not open");
		return NULL;
	}
	bool has_started = starts && (!node.n || slice_eq_str(node, m->server_name)) && log_scrub_start(m->store.log);
	struct log_scrub_status s = log_scrub_status(m->store.log);
	json_t *o = json_pack("{s:b,s:b}", "enabled", s.options.is_enabled, "repair", s.options.repairs);
	put_u64(o, "rate", s.options.rate_bytes);
	put_u64(o, "interval", s.options.interval_ns);
	put_true(o, "started", has_started);
	put_pass(o, "current", &s.current);
	put_pass(o, "last", &s.last);
	if (s.next_wall_ns) put_time(o, "next", s.next_wall_ns);
	put_repairs(o, m);
	put_u64(o, "unrepaired", s.unrepaired);
	if (s.finding_wall_ns) {
		put_str(o, "last_finding", s.finding);
		put_time(o, "last_finding_time", s.finding_wall_ns);
	}
	return o;
}
