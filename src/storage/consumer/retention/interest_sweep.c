/* SPDX-License-Identifier: Apache-2.0 */
/* Interest retention: when a consumer is deleted or its filters change, messages that no other consumer needs must
 * be removed. This takes many reads and records, which may fail or end with the leadership. So the replicated state
 * counts these changes (interest_version), and a record stores the version that a complete sweep covered
 * (interest_swept). As long as the two differ, the leader sweeps.
 *
 * When the retention of a stream changes to interest, a sweep removes what its consumers have finished. Messages
 * that no consumer ever needed remain then (only_finished).
 *
 *   DELETE, UPDATE ─> interest_version++ ─> sweep ─> stream_sweep_without_interest ─OK─> SWEPT ─applied─> interest_swept
 *                                            ^──── SWEEP_RETRY_MS ────┴── failed ────────────────┘ */
#include "retention/retention.h"
#include "state/records.h"

enum { SWEEP_RETRY_MS = 1000 };

static void sweep_fire(struct io_timer *t) { consumers_sweep(CONTAINER_OF(t, struct consumers, sweep_timer)); }

static void sweep_retry(struct consumers *consumers)
{
	consumers->sweep_timer.fire = sweep_fire;
	io_timer_start(consumers->io, &consumers->sweep_timer, MILLIS(SWEEP_RETRY_MS));
}

static void sweep_logged(struct stream_req *r)
{
	struct consumers *consumers = CONTAINER_OF(r, struct consumers, sweep_req);
	ASSERT(consumers->sweep == SWEEP_LOGGING);
	consumers->sweep = SWEEP_NONE;
	if (!consumers->leading) return;
	if (r->result == OK) {
		consumers_sweep(consumers); /* interest may have changed since */
	} else {
		sweep_retry(consumers);
	}
}

static void sweep_done(struct stream_req *r)
{
	struct consumers *consumers = CONTAINER_OF(r, struct consumers, sweep_req);
	struct buf b = { 0 };
	enum err e = r->result;
	ASSERT(consumers->sweep == SWEEP_RUNNING);
	consumers->sweep = SWEEP_NONE;
	if (!consumers->leading) return;
	if (e == OK) {
		consumers->sweep_req = (struct stream_req) { .done = sweep_logged };
		record_swept(&b, consumers->sweep_version);
		e = stream_propose_consumer(consumers->stream, buf_slice(&b), &consumers->sweep_req);
		buf_deinit(&b);
	}
	if (e == OK) {
		consumers->sweep = SWEEP_LOGGING;
	} else if (consumers->leading) {
		sweep_retry(consumers);
	}
}

void consumers_sweep(struct consumers *consumers)
{
	if (!consumers->leading || consumers->sweep != SWEEP_NONE ||
		consumers->interest_version == consumers->interest_swept || io_timer_is_armed(&consumers->sweep_timer))
		return;
	if (consumers_are_resetting(consumers, NULL)) return; /* between its two records the consumer is missing */
	consumers->sweep = SWEEP_RUNNING;
	consumers->sweep_version = consumers->interest_version;
	consumers->sweep_req = (struct stream_req) { .done = sweep_done };
	stream_sweep_without_interest(consumers->stream, &consumers->sweep_req);
}

/* A sweep in progress completes by itself. */
void consumers_stop_sweep(struct consumers *consumers) { io_timer_stop(consumers->io, &consumers->sweep_timer); }

/* ---- replicated state ---- */

static void interest_version_raise(struct consumers *consumers, bool only_finished)
{
	if (stream_config(consumers->stream)->retention != STREAM_INTEREST) return;
	bool is_first = consumers->interest_version == consumers->interest_swept;
	consumers->only_finished = only_finished && (is_first || consumers->only_finished);
	consumers->interest_version++;
	consumers->interest_dirty = true;
	consumers->interest_captured = false;
	consumers_sweep(consumers);
}

void consumers_interest_shrank(struct consumers *consumers) { interest_version_raise(consumers, false); }
void consumers_sweep_finished(struct consumers *consumers) { interest_version_raise(consumers, true); }

void consumers_apply_swept(struct consumers *consumers, struct slice body)
{
	if (body.n < 8) return;
	consumers->interest_swept =
		u64_max(consumers->interest_swept, u64_min(le64_get(body.p), consumers->interest_version));
	consumers->interest_dirty = true;
	consumers->interest_captured = false;
}
