/* SPDX-License-Identifier: Apache-2.0 */
/* Decides the state of a group on one partition. */
#include "flow_internal.h"

#include "restored_streams.h"
#include "thebes/api.h"
#include "thebes/consumer_local.h"
#include "thebes/consumer_owned.h"
#include "thebes/group_state.h"
#include "thebes/stream/tier.h"

enum { SIBLINGS_EXAMINED_MAX = 64 };

struct judgement {
	const struct consumer_status *group;
	int64_t now_ns;
	uint64_t stall_timeout_ns;
	bool has_blocked_key;
	struct group_verdict verdict;
};

static bool judgement_is_after(const struct judgement *j, int64_t since_ns, uint64_t span_ns)
{
	return j->now_ns > since_ns && (uint64_t)(j->now_ns - since_ns) >= span_ns;
}

static void judgement_examine(struct judgement *j, struct consumer *c, uint64_t stall_timeout_ns)
{
	struct job_problems t;
	consumer_find_problems(c, stall_timeout_ns, &t);
	const struct job_status *job = t.failing.seq ? &t.failing : &t.hanging;
	if (job->seq) j->verdict = (struct group_verdict) { GROUP_STUCK, true, job->problem_since_ns, *job };
	j->has_blocked_key = t.blocking.seq != 0;
}

static enum group_health state_of_counts(const struct consumer_status *g)
{
	if (g->missed_unacknowledged) return GROUP_MISSED;
	if (g->redelivered || g->jobs[JOB_RETRYING]) return GROUP_RETRYING;
	return consumer_status_lag(g) ? GROUP_WORKING : GROUP_UP_TO_DATE;
}

static struct group_verdict judgement_of_flow(
	const struct judgement *j, struct flows *flows, struct slice name, struct station *s)
{
	const struct consumer_oldest *oldest = &j->group->oldest;
	int64_t since_ns = 0;
	const enum flow_state state = flows ? flow_state_of(flows, name, s, &since_ns) : FLOW_STATE_STARTING;
	if (state == FLOW_STATE_STARTING) return (struct group_verdict) { .state = GROUP_STARTING };
	if (state == FLOW_STATE_PAUSED) return (struct group_verdict) { .state = GROUP_PAUSED };
	/* Without an error it may be slow, or collect a batch, so this is no stall. */
	if (state == FLOW_STATE_RUNNING && j->verdict.is_stalled &&
		judgement_is_after(j, j->verdict.since_ns, j->stall_timeout_ns))
		return (struct group_verdict) { .state = GROUP_BLOCKED };
	if (state == FLOW_STATE_RUNNING) return (struct group_verdict) { .state = state_of_counts(j->group) };
	if (oldest->deliveries && oldest->first_delivery_ns < since_ns) since_ns = oldest->first_delivery_ns;
	return (struct group_verdict) { .state = GROUP_WAITING,
		.is_stalled = !since_ns || judgement_is_after(j, since_ns, j->stall_timeout_ns),
		.since_ns = since_ns };
}

/* A member that works on a long job of one partition pulls from none. Only the replicas on this node can show that. */
static bool group_is_busy_elsewhere(
	const struct api *api, const struct station *s, const struct consumer *c, uint64_t span_ns)
{
	struct buf name = { 0 }, stream = { 0 };
	unsigned own;
	bool is_busy = false;
	station_name_external(&name, station_stream_name(s), &own);
	for (unsigned number = 1; own && !is_busy && number <= SIBLINGS_EXAMINED_MAX; number++) {
		buf_clear(&stream);
		station_name_internal(&stream, buf_slice(&name), number);
		const struct station *sibling =
			stations_find(api->stations, station_account(s)->name, buf_slice(&stream));
		if (!sibling && number > own) break;
		struct consumers *replica = sibling ? station_consumers(sibling) : NULL;
		const struct consumer *same = replica ? consumers_find(replica, consumer_name(c)) : NULL;
		is_busy = same && same != c && consumer_has_long_job(same, span_ns);
	}
	buf_deinit(&name);
	buf_deinit(&stream);
	return is_busy;
}

/* A member that works on a job has no pull request waiting, so it counts as present while the job runs. A retry needs no
 * member before it is due. */
static bool judgement_find_no_members(struct judgement *j)
{
	const struct consumer_status *g = j->group;
	int64_t since_ns = g->delivered_ns > g->acked_ns ? g->delivered_ns : g->acked_ns;
	if (g->refused_ns > since_ns) since_ns = g->refused_ns;
	if ((!g->jobs[JOB_WAITING] && !g->has_due_retry) || g->has_receiver || g->jobs[JOB_RUNNING] ||
		(since_ns && !judgement_is_after(j, since_ns, u64_min(GROUP_GRACE_NS, j->stall_timeout_ns))))
		return false;
	if (g->created_ns > since_ns) since_ns = g->created_ns;
	if (g->oldest.time_ns > since_ns) since_ns = g->oldest.time_ns;
	j->verdict = (struct group_verdict) { .state = GROUP_NO_MEMBERS,
		.is_stalled = g->is_durable && g->unread && g->oldest.time_ns &&
			      judgement_is_after(j, since_ns, j->stall_timeout_ns),
		.since_ns = g->oldest.time_ns ? since_ns : 0 };
	return true;
}

static bool group_needs_failing_tier(const struct consumer_status *g, const struct stream *stream)
{
	struct tier_state tier;
	stream_tier_state(stream, &tier);
	return tier.is_unreadable && consumer_status_lag(g) && g->floor_sseq < tier.released_to;
}

struct slice group_flow_name(const struct consumer *c)
{
	const struct slice group = consumer_name(c);
	const bool is_of_flow =
		consumer_annotation(c).n && !consumer_awaits_pump(c) && slice_has_prefix(group, SLICE(FLOW_PREFIX));
	return is_of_flow ? slice_from(group, strlen(FLOW_PREFIX)) : SLICE_NULL;
}

struct group_verdict group_judge(const struct api *api, struct station *s, struct consumer *c,
	const struct consumer_status *status, uint64_t stall_timeout_ns)
{
	struct judgement j = { .group = status,
		.now_ns = io_wall_ns(api->io),
		.stall_timeout_ns = stall_timeout_ns ? stall_timeout_ns : GROUP_STALL_TIMEOUT_NS };
	const struct stream *stream = station_stream(s);
	if (!stream_is_leader(stream)) return (struct group_verdict) { .state = GROUP_UNKNOWN };
	if (stream_config(stream)->frozen_settings && !consumer_is_local(c))
		return (struct group_verdict) { .state = GROUP_STANDBY };
	struct flows *flows = flows_of_api(api);
	const bool is_stale = stream_config(stream)->frozen_settings && flows && flows->copy_is_stale &&
			      flows->copy_is_stale(api->stations, s);
	judgement_examine(&j, c, stall_timeout_ns);
	if (group_flow_name(c).n) return judgement_of_flow(&j, flows, group_flow_name(c), s);
	if (status->is_paused) return (struct group_verdict) { .state = GROUP_PAUSED };
	if (j.verdict.is_stalled) return j.verdict;
	if (judgement_find_no_members(&j) &&
		!group_is_busy_elsewhere(api, s, c, u64_min(GROUP_GRACE_NS, j.stall_timeout_ns)))
		return j.verdict;
	const bool is_blocked = j.has_blocked_key || (status->is_full && status->unread) || status->awaits_memory ||
				status->awaits_space || status->is_stopped || group_needs_failing_tier(status, stream);
	if (is_blocked) return (struct group_verdict) { .state = GROUP_BLOCKED };
	return (struct group_verdict) { .state = is_stale ? GROUP_STALE : state_of_counts(status) };
}

const char *flow_wait_cause(const struct api *api, struct slice flow, const struct station *s)
{
	static const char *const causes[FLOW_TROUBLE_COUNT] = {
		[FLOW_TROUBLE_STEP] = "one of its steps cannot run",
		[FLOW_TROUBLE_TARGET_REFUSES] = "a target station does not accept its messages",
		[FLOW_TROUBLE_TARGET_MISSING] = "a target station does not exist",
		[FLOW_TROUBLE_SUBJECT] = "a target stream lacks the subject",
		[FLOW_TROUBLE_USER] = "its user lacks a permission, or does not exist",
		[FLOW_TROUBLE_PORT_MISSING] = "its function or connector does not exist",
		[FLOW_TROUBLE_FUNCTION] = "its function cannot run",
		[FLOW_TROUBLE_CONNECTOR] = "a connector cannot write to the other system",
		[FLOW_TROUBLE_COPY_DIFFERS] = "a table of its copy differs from its origin",
		[FLOW_TROUBLE_COPY_ROW_SECURITY] = "row security keeps it from the rows of a table",
		[FLOW_TROUBLE_COPY_REFUSES] = "a table of its copy refuses a change",
		[FLOW_TROUBLE_RESTORED] = "one of its streams was restored from a backup",
		[FLOW_TROUBLE_KEYS] = "its definition would leave wrong keys in a table",
	};
	const struct task *t =
		tasks_find(flows_of_api(api)->tasks, FLOW_KIND, station_account(s)->name, flow, station_stream_name(s));
	if (!t) return "it has not started";
	struct flow_run *r = t->phase == TASK_RUNNING ? t->state : NULL;
	if (r && run_restore_problem(r).n) return causes[FLOW_TROUBLE_RESTORED];
	if (r && r->problem.n) return causes[r->trouble];
	if (t->problem.n)
		return t->is_problem_of_user ? causes[FLOW_TROUBLE_USER]
					     : "it cannot read its source, or store its progress";

	struct consumer *c = r && r->pump ? pump_consumer(r->pump) : NULL;
	struct consumer_status group = { 0 };
	if (c) consumer_counts(c, &group);
	if (group.is_stopped) return "one of its messages has failed, and the DLQ is full";
	if (group_awaits_tier(&group, station_stream(s))) return "the tier of its source cannot be read";
	return "a connector cannot take in the messages of the other system";
}
