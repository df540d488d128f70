/* SPDX-License-Identifier: Apache-2.0 */
/* The decisions of a dispatcher. Each run admits new pulls, lends their credit to ready partitions, ends the pulls that are
 * complete, and probes the other partitions. It derives all that from the current state, so no event can be missed. */
#include "pulls/dispatcher.h"

#define IDLE_NS SECONDS(1) /* without a pull; then the dispatcher is freed, and the leaders drop its probes */
#define CONGESTED_NS MILLIS(10)
enum { SUB_PULL_MSGS_MAX = 1 << 20 }; /* keeps the sums of credit far from an overflow */

/* All partitions together. The `settled` numbers are compared with the arrival of a pull. */
struct parts_summary {
	uint64_t ready;
	uint64_t settled,
		settled_serving;  /* the lowest among those with a leader, and among those that have not failed */
	uint64_t settled_missing; /* the highest among those that lack the group */
	unsigned counts[PART_REFUSING + 1]; /* of those with a leader, by state */
	unsigned leaderless_count;
	bool has_full, has_withholding;
};

/* ---- partitions ---- */

/* Returns false if the station is not by name any more. The array never shrinks, because open requests refer to it. */
static bool parts_update(struct dispatcher *d)
{
	const struct relay *relay = d->home->api->stations->relay;
	const unsigned count = dispatcher_partition_count(d);
	if (count > d->part_cap) {
		d->parts = mem_realloc(d->parts, count * sizeof *d->parts);
		mem_quota_charge_unchecked(&d->home->account->memory, (count - d->part_cap) * DISPATCHER_PART_BYTES);
		while (d->part_cap < count) d->parts[d->part_cap++] = (struct dispatcher_part) { 0 };
	}
	d->part_count = count;
	for (unsigned i = 0; i < count; i++) {
		struct dispatcher_part *part = &d->parts[i];
		const struct station *s = dispatcher_partition(d, i);
		part->exists = s != NULL;
		part->has_leader = s && (!relay || relay_leader(relay, station_group(s)));
		if (!part->has_leader) part->ready = 0;
	}
	return count > 0;
}

static struct parts_summary parts_summarize(const struct dispatcher *d)
{
	struct parts_summary sum = { .settled = UINT64_MAX, .settled_serving = UINT64_MAX };
	for (const struct dispatcher_part *part = d->parts; part < d->parts + d->part_count; part++) {
		sum.leaderless_count += part->exists && !part->has_leader;
		if (!part->has_leader) continue;
		sum.counts[part->state]++;
		sum.ready += part->ready;
		sum.has_full |= part->is_full;
		sum.has_withholding |= part->is_withholding;
		sum.settled = u64_min(sum.settled, part->settled);
		if (!part_has_failed(part)) sum.settled_serving = u64_min(sum.settled_serving, part->settled);
		if (part->state == PART_MISSING) sum.settled_missing = u64_max(sum.settled_missing, part->settled);
	}
	return sum;
}

/* Polls the partitions whose state a pull needs afresh, and keeps a watch on each that is not ready. The relay holds the
 * watch of a partition without a leader until it has one. */
static void parts_probe(struct dispatcher *d)
{
	const uint64_t now = io_now_ns(dispatcher_io(d));
	uint64_t latest_asking = 0; /* the first number after the arrival of such a pull */
	bool is_awaited = false;
	LIST_EACH (at, &d->active) {
		const struct client_pull *p = active_pull_at(at);
		is_awaited |= !p->is_admitted;
		if (!p->is_admitted || (p->terms.no_wait && p->lent < p->left))
			latest_asking = u64_max(latest_asking, p->arrival + 1);
	}
	for (unsigned i = 0; i < d->part_count && d->pull_count; i++) {
		const struct dispatcher_part *part = &d->parts[i];
		const bool is_dry = part->ready == 0 && part->lent == 0;
		bool needs_poll = part->state == PART_UNKNOWN;
		if (part_has_failed(part))
			needs_poll = part->settled < d->after_latest || now >= part->retry_ns;
		else if (part->state == PART_SERVING)
			needs_poll = (is_awaited && !d->limits_number) || (is_dry && part->settled < latest_asking) ||
				     part_needs_count(d, part);
		if (part->has_leader && needs_poll && !part->poll) sub_pull_probe(d, i, SUB_PULL_POLL);
		const bool needs_watch = part->has_leader ? part->state == PART_SERVING && is_dry && !part->poll
							  : part->exists && now >= part->retry_ns;
		if (needs_watch && !part->watch) sub_pull_probe(d, i, SUB_PULL_WATCH);
	}
}

/* ---- admission ---- */

static bool pulls_are_too_many(const struct dispatcher *d)
{
	return d->limits.waiting > 0 && d->admitted_count >= (uint64_t)d->limits.waiting;
}

/* A pull is refused only by limits that were reported after it came. */
static void pulls_admit(struct dispatcher *d)
{
	char refusal[PULL_REFUSAL_BYTES];
	if (d->admitted_count == d->pull_count) return;
	if (pulls_are_too_many(d)) client_pulls_drop_dead(d);
	LIST_EACH_SAFE (at, &d->active) {
		struct client_pull *p = active_pull_at(at);
		if (p->is_admitted || !d->limits_number) continue;
		const bool exceeds = pull_request_exceeds(&p->terms, d->limits, refusal);
		if (exceeds && d->limits_number <= p->arrival) {
			d->limits_number = 0;
		} else if (exceeds) {
			client_pull_refuse(p, refusal);
		} else if (pulls_are_too_many(d)) {
			/* Clients repeat a refused pull at once. Without a status they wait until they miss heartbeats. */
			client_pull_refuse(p, p->terms.heartbeat_ns ? "" : PULL_STATUS_TOO_MANY);
		} else {
			p->is_admitted = true;
			d->admitted_count++;
		}
	}
}

/* ---- lending credit ---- */

/* Even the shortest pull gets one sub-pull, as it would get one attempt from a single partition. */
static bool pull_has_credit(const struct client_pull *p)
{
	if (!p->is_admitted || p->status || p->is_refused || (p->has_expired && p->has_asked)) return false;
	return p->terms.max_bytes ? p->lent == 0 && p->left && p->bytes_left : p->lent < p->left;
}

/* Takes as much as possible from one partition, because each sub-pull costs its leader a round of confirmation. The last
 * ready partition gets the whole rest: more messages may have come since its estimate. */
static void pull_lend(struct dispatcher *d, struct client_pull *p, uint64_t share, uint64_t *ready)
{
	share = u64_min(u64_min(share, p->left - p->lent), SUB_PULL_MSGS_MAX);
	for (unsigned i = 0; i < d->part_count && share && *ready; i++) {
		const unsigned index = d->next_part++ % d->part_count;
		const uint64_t there = u64_min(d->parts[index].ready, *ready);
		if (there == 0) continue;
		const uint64_t batch = there == *ready ? share : u64_min(share, there);
		*ready -= u64_min(there, batch);
		share -= batch;
		sub_pull_take(d, index, p, batch);
		if (p->terms.max_bytes) return; /* bytes cannot be divided without stranding some */
	}
}

/* REST creates a group where it is missing, so it has to learn that before a backlog elsewhere is drained. */
static bool parts_may_serve(const struct dispatcher *d, const struct parts_summary *sum)
{
	if (diag_fault(dispatcher_diag(d), FAULT_bug_dispatcher_waits_for_all) &&
		(sum->leaderless_count || sum->has_full))
		return false;
	return !d->fixed_count || sum->counts[PART_UNKNOWN] + sum->counts[PART_MISSING] == 0;
}

static bool pulls_have_expired_credit(const struct dispatcher *d)
{
	LIST_EACH (at, &d->active)
		if (active_pull_at(at)->has_expired && pull_has_credit(active_pull_at(at))) return true;
	return false;
}

/* Pulls take turns, and share the ready messages equally: a worker that got all of them would leave the others idle. */
static void pulls_serve(struct dispatcher *d)
{
	const struct parts_summary sum = parts_summarize(d);
	uint64_t ready = parts_may_serve(d, &sum) ? sum.ready : 0, hungry_count = 0, credit = 0;
	const struct client_pull *oldest = NULL;
	d->count_from = 0;
	if (ready == 0) return;
	LIST_EACH (at, &d->pulls) {
		const struct client_pull *p = client_pull_at(at);
		if (!pull_has_credit(p)) continue;
		hungry_count++;
		credit += u64_min(p->left - p->lent, SUB_PULL_MSGS_MAX);
		if (!oldest || p->arrival_ns < oldest->arrival_ns) oldest = p;
		if (hungry_count <= ready) continue;
		hungry_count = d->pull_count; /* each share is one message, however many more are hungry */
		break;
	}
	if (!oldest || (!pulls_have_expired_credit(d) && pulls_await_counts(d, oldest, credit))) return;

	struct list unvisited;
	list_init(&unvisited);
	list_splice_back(&unvisited, &d->pulls);
	for (struct list *at; ready && hungry_count && (at = list_pop_front(&unvisited)) != NULL;) {
		struct client_pull *p = client_pull_at(at);
		list_push_back(&d->pulls, at);
		if (!pull_has_credit(p)) continue;
		const uint64_t share = hungry_count <= 1 ? UINT64_MAX : (ready + hungry_count - 1) / hungry_count;
		hungry_count--;
		if (!client_pull_has_subscriber(p)) {
			client_pull_end(p, "");
			dispatcher_wake(d);
		} else if (router_is_congested(&d->home->account->router, p->reply)) {
			dispatcher_tick_within(d, CONGESTED_NS);
		} else {
			pull_lend(d, p, share, &ready);
		}
	}
	list_splice_back(&unvisited, &d->pulls);
	list_splice_back(&d->pulls, &unvisited);
}

/* ---- ending pulls ---- */

/* Clients wait while some partition may serve them. REST learns of each failure. */
static bool parts_refuse_pulls(const struct dispatcher *d, const struct parts_summary *sum)
{
	const unsigned *counts = sum->counts;
	if (d->fixed_count) return counts[PART_UNREACHABLE] || counts[PART_REFUSING];
	return !counts[PART_SERVING] && !counts[PART_UNREACHABLE] && !sum->leaderless_count;
}

/* Returns the status of a pull that cannot be served, or NULL. */
static const char *pull_find_refusal(struct dispatcher *d, const struct client_pull *p, const struct parts_summary *sum)
{
	if (p->has_messages) return NULL;
	if (p->is_refused) return buf_str(&d->refusal);
	if (d->fixed_count && sum->settled_missing > p->arrival) return "503";
	if (sum->settled <= p->arrival || sum->ready || !parts_refuse_pulls(d, sum)) return NULL;
	return sum->counts[PART_REFUSING] ? buf_str(&d->refusal) : "503";
}

/* "No Messages" needs an answer of every partition to a request that was sent after the pull came. A pull that has messages
 * does not wait for a partition that has failed before. */
static const char *pull_find_no_wait_end(const struct client_pull *p, const struct parts_summary *sum)
{
	if (!p->terms.no_wait || sum->ready || (!p->has_messages && p->terms.expires_ns)) return NULL;
	if ((p->has_messages ? sum->settled_serving : sum->settled) <= p->arrival) return NULL;
	if (sum->has_full && p->terms.ends_if_full) return PULL_STATUS_FULL;
	const bool may_have_more = sum->has_withholding || sum->leaderless_count || sum->counts[PART_UNREACHABLE] ||
				   sum->counts[PART_REFUSING];
	return may_have_more ? PULL_STATUS_TIMEOUT : PULL_STATUS_NO_MESSAGES;
}

/* Returns NULL if the pull goes on. One that has all its messages expects no status, unless it has bytes left. */
static const char *pull_find_end(const struct client_pull *p, const struct parts_summary *sum)
{
	if (p->left == 0) return p->bytes_left ? PULL_STATUS_COMPLETED : "";
	if (p->terms.max_bytes && p->bytes_left == 0) return "";
	if (p->status) return p->status;
	if (p->is_refused || (p->has_messages && p->dispatcher->fixed_count && sum->counts[PART_MISSING]))
		return PULL_STATUS_TIMEOUT;
	if (p->has_expired && (p->has_asked || sum->counts[PART_UNKNOWN] == 0)) return PULL_STATUS_TIMEOUT;
	return pull_find_no_wait_end(p, sum);
}

/* For a pull that goes on, and has no open sub-pull. */
static bool pull_only_waits(const struct client_pull *p, const struct parts_summary *sum)
{
	if (!p->is_admitted || p->has_expired) return false;
	return !p->terms.no_wait || (p->terms.expires_ns && !p->has_messages && sum->settled > p->arrival);
}

static void pulls_end(struct dispatcher *d)
{
	const struct parts_summary sum = parts_summarize(d);
	if (parts_refuse_pulls(d, &sum) || (d->fixed_count && sum.counts[PART_MISSING]))
		LIST_EACH (at, &d->pulls) client_pull_activate(client_pull_at(at));
	LIST_EACH_SAFE (at, &d->active) {
		struct client_pull *p = active_pull_at(at);
		if (p->lent) continue;
		const char *refusal = p->status ? NULL : pull_find_refusal(d, p, &sum);
		const char *status = refusal ? NULL : pull_find_end(p, &sum);
		if (refusal)
			client_pull_refuse(p, refusal);
		else if (status)
			client_pull_end(p, status);
		else if (pull_only_waits(p, &sum))
			list_remove(at);
	}
}

/* ---- runs ---- */

static void dispatcher_run(struct io_task *t)
{
	struct dispatcher *d = CONTAINER_OF(t, struct dispatcher, task);
	if (d->pull_count == 0) return;
	if (!parts_update(d)) { /* without partitions, pulls_end looks at every pull */
		LIST_EACH (at, &d->pulls)
			if (!client_pull_at(at)->status) client_pull_at(at)->status = PULL_STATUS_DELETED;
	}
	pulls_admit(d);
	pulls_serve(d);
	pulls_end(d);
	parts_probe(d);
}

static void dispatcher_on_tick(struct io_timer *t)
{
	struct dispatcher *d = CONTAINER_OF(t, struct dispatcher, tick);
	const bool awaits_messages = sub_pulls_check(d);
	client_pulls_drop_dead(d);
	if (d->pull_count == 0 && !awaits_messages && io_now_ns(dispatcher_io(d)) - d->used_ns >= IDLE_NS) {
		dispatcher_free(d);
		return;
	}
	dispatcher_tick_within(d, DISPATCHER_TICK_NS);
	dispatcher_wake(d);
}

void dispatcher_tick_within(struct dispatcher *d, uint64_t delay_ns)
{
	const uint64_t at_ns = io_now_ns(dispatcher_io(d)) + delay_ns;
	if (io_timer_is_armed(&d->tick) && d->tick_ns <= at_ns) return;
	d->tick_ns = at_ns;
	io_timer_start(dispatcher_io(d), &d->tick, delay_ns);
}

void dispatcher_start(struct dispatcher *d)
{
	d->task.run = dispatcher_run;
	d->tick.fire = dispatcher_on_tick;
	d->next_part = (unsigned)io_random_u64(dispatcher_io(d));
	dispatcher_tick_within(d, DISPATCHER_TICK_NS);
}
