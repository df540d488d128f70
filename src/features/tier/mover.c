/* SPDX-License-Identifier: Apache-2.0 */
/* A mover works for one stream during one term of its leader. It decides what is uploaded, released, rewritten and
 * deleted, and has one change of the manifest in progress at a time. */
#include "tier_internal.h"

#include "thebes/backoff.h"
#include "thebes/raft_fork.h"
#include "thebes/stream/view.h"
#include "thebes/stream/clock.h"

#define LOCAL_AGE_NS_DEFAULT SECONDS(3600)
#define RETRY_NS_MIN MILLIS(200)
#define RETRY_NS_MAX SECONDS(5)
#define YIELD_NS MILLIS(150) /* longer than a step, in which a mover that waits takes the upload's place */
#define READ_PROBLEM_NS SECONDS(60)
enum { UPLOADS_MAX = 4 };                       /* to one tier, on one node */
enum { EXAMINED_MAX = 256, REMOVED_MAX = 256 }; /* objects in one step */
enum { OBJECT_SEQS = 256 * 1024 };              /* so many sequences are worth an object, whatever their size */

void mover_enter(struct mover *m, enum mover_phase to)
{
	ASSERT(to == MOVER_IDLE || to == MOVER_OVER || to == m->phase + 1 || to == MOVER_COMMITTING ||
		(to == MOVER_VERIFYING && m->phase == MOVER_IDLE));
	if (m->phase != MOVER_OVER) m->phase = to;
}

struct stream *mover_stream(struct mover *m)
{
	struct station *s =
		stations_find_any(m->tiers->parts.stations, buf_slice(&m->place.account), buf_slice(&m->stream));
	bool leads = s && station_group(s) == m->group && stream_leader_term(station_stream(s)) == m->term;
	return leads && m->phase != MOVER_OVER ? station_stream(s) : NULL;
}

/* ---- problems ---- */

void mover_set_problem(struct mover *m, enum mover_duty duty, const char *doing, const char *why)
{
	static const char *const consequences[DUTY_COUNT] = { [DUTY_UPLOAD] = "its messages stay on the disks",
		[DUTY_DELETE] = "removed messages stay in the bucket",
		[DUTY_READ] = "readers of its older messages wait" };
	struct buf *problem = &m->problems[duty];
	struct stream *s = mover_stream(m);
	bool had_problem = problem->n > 0;
	if (!s || (!why && !had_problem)) return;
	buf_clear(problem);
	if (why) buf_printf(problem, "%s: %s", doing, why);
	if (why && !had_problem)
		diag_line(m->tiers->diag, DIAG_WARN,
			"stream %s cannot use tier %s (%s), so %s; see `thebes tier test %s`", buf_str(&m->stream),
			buf_str(&m->place.tier), buf_str(problem), consequences[duty], buf_str(&m->place.tier));
	const char *first = NULL;
	for (int i = DUTY_COUNT; i-- > 0;)
		if (m->problems[i].n) first = buf_str(&m->problems[i]);
	stream_tier_set_problem(s, first, m->problems[DUTY_READ].n > 0);
	if (!first)
		diag_line(m->tiers->diag, DIAG_INFO, "stream %s has no trouble with tier %s any more",
			buf_str(&m->stream), buf_str(&m->place.tier));
}

/* That other objects can be read does not end the problem: this one may be damaged. */
void movers_note_read(struct tiers *t, uint64_t group, const struct tier_object *o, const char *why)
{
	struct mover *m = map_get(&t->movers, map_key_u64(&group));
	if (!m || (!why && o->first != m->unreadable_first)) return;
	m->unreadable_first = o->first;
	m->read_failed_ns = io_now_ns(t->io);
	mover_set_problem(m, DUTY_READ, "reading", why); /* Until level 11, keep the word: 0.7.0 searches for it */
}

/* The problem ends when no read has failed for a while, or the object has left the manifest, as after a purge. */
static void mover_expire_read_problem(struct mover *m, const struct stream *s)
{
	if (m->problems[DUTY_READ].n == 0) return;
	const struct tier_object *o = stream_tier_object_from(s, m->unreadable_first);
	if (!o || o->first != m->unreadable_first || io_now_ns(m->tiers->io) - m->read_failed_ns > READ_PROBLEM_NS)
		mover_set_problem(m, DUTY_READ, NULL, NULL);
}

/* ---- changes of the manifest ---- */

static void mover_note_leaving(struct mover *m, const struct tier_object *o) { buf_append(&m->leaving, o, sizeof *o); }

/* Gives up the objects of the last record that the manifest does not name. Its outcome must be known. */
static void mover_discard_leaving(struct mover *m, const struct stream *s)
{
	for (size_t at = 0; at < m->leaving.n; at += sizeof(struct tier_object)) {
		struct tier_object o;
		memcpy(&o, m->leaving.p + at, sizeof o);
		disposal_add(m, s, &o);
	}
	buf_clear(&m->leaving);
}

/* Takes over the deletions that earlier leaders have left. */
static void mover_settle(struct mover *m, const struct stream *s)
{
	struct tier_state state;
	stream_tier_state(s, &state);
	m->is_settled = true;
	if (diag_fault(m->tiers->diag, FAULT_bug_tier_retired_forgotten)) return;
	for (size_t i = 0; i < state.retired_count; i++) disposal_add(m, s, &state.retired[i]);
}

static void bug_deleted(void *arg, const struct s3_result *r) { (void)arg, (void)r; }

/* For planted bugs. */
static void bug_delete_now(struct mover *m, const struct tier_object *o)
{
	struct s3_bucket bucket;
	struct buf key = { 0 };
	const char *why;
	tier_key_print(&key, &m->place, o);
	if (tier_bucket(m->tiers, &m->place, &bucket, &why) == OK)
		(void)s3_delete(&bucket, buf_slice(&key), bug_deleted, NULL);
	buf_deinit(&key);
}

static void mover_count_upload(struct mover *m)
{
	diag_add(m->tiers->diag, COUNTER_tier_uploads, 1);
	diag_add(m->tiers->diag, COUNTER_tier_uploaded_bytes, m->upload.object.bytes);
	if (m->upload.op == TIER_ADD) m->oldest_ns = 0;
	m->retry_ns = 0;
	if (*m->upload.count >= UPLOADS_MAX) m->retry_at_ns = io_now_ns(m->tiers->io) + YIELD_NS;
	mover_set_problem(m, DUTY_UPLOAD, NULL, NULL);
}

static void mover_committed(struct stream_req *r)
{
	struct mover *m = CONTAINER_OF(r, struct mover, req);
	struct stream *s = mover_stream(m);
	bool is_upload = m->op == TIER_ADD || m->op == TIER_REPLACE;
	if (r->result == ERR_UNKNOWN_OUTCOME && is_upload && diag_fault(m->tiers->diag, FAULT_bug_tier_deletes_unknown))
		bug_delete_now(m, &m->upload.object);
	if (!s || r->result != OK) { /* nothing is deleted: the next mover begins when the outcome is known */
		mover_enter(m, MOVER_OVER);
		return;
	}
	io_timer_start(m->tiers->io, &m->soon, 0); /* not from inside the stream */
	if (m->op == TIER_ANNOUNCE) {
		m->upload.is_announced = true;
		return;
	}
	if (is_upload) mover_count_upload(m);
	if (!m->is_settled) mover_settle(m, s);
	if (m->confirms_claimed) disposal_delete_claimed(m, s);
	if (m->op == TIER_CLAIM) disposal_begin_claim(&m->disposal);
	m->confirms_claimed = false;
	mover_discard_leaving(m, s);
	upload_reset(m);
	mover_enter(m, MOVER_IDLE);
}

static void mover_propose(
	struct mover *m, struct stream *s, enum tier_op op, const struct tier_object *o, struct slice more)
{
	m->req = (struct stream_req) { .done = mover_committed };
	m->op = op;
	mover_enter(m, op == TIER_ANNOUNCE ? MOVER_ANNOUNCING : MOVER_COMMITTING);
	enum err e = op ? stream_propose_tier(s, op, o, more, &m->req) : stream_propose_barrier(s, &m->req);
	if (e != OK) mover_enter(m, MOVER_OVER);
}

static void mover_propose_term(struct mover *m, struct stream *s, enum tier_op op)
{
	mover_propose(m, s, op, &(struct tier_object) { .first = 1, .last = 1, .term = m->term }, SLICE_NULL);
}

void mover_announce(struct mover *m, struct stream *s)
{
	mover_propose(m, s, TIER_ANNOUNCE, &m->upload.object, SLICE_NULL);
}

void mover_commit(struct mover *m, enum tier_op op, const struct tier_object *o)
{
	struct stream *s = mover_stream(m);
	if (!s) {
		mover_enter(m, MOVER_OVER);
		return;
	}
	ASSERT(o->first <= o->last && o->msgs > 0 && o->bytes > 0);
	const struct tier_object *old = op == TIER_REPLACE ? stream_tier_object_from(s, o->first) : NULL;
	if (old && diag_fault(m->tiers->diag, FAULT_bug_tier_deletes_first)) bug_delete_now(m, old);
	if (old) mover_note_leaving(m, old);
	mover_note_leaving(m, o); /* if the record has no effect */
	mover_propose(m, s, op, o, SLICE_NULL);
}

void mover_abandon_upload(struct mover *m)
{
	const struct stream *s = mover_stream(m);
	if (s && (m->phase == MOVER_PUTTING || m->phase == MOVER_VERIFYING)) { /* it was never committed */
		m->upload.object.bytes = 0;
		disposal_add(m, s, &m->upload.object); /* an announced one only after its TIER_ABANDON */
	}
	upload_reset(m);
	mover_enter(m, MOVER_IDLE);
}

void mover_upload_failed(struct mover *m, const char *doing, const char *why)
{
	if (m->phase == MOVER_PUTTING || m->phase == MOVER_VERIFYING)
		diag_add(m->tiers->diag, COUNTER_tier_failures, 1);
	mover_set_problem(m, DUTY_UPLOAD, doing, why);
	m->retry_ns = backoff_next(m->retry_ns, RETRY_NS_MIN, RETRY_NS_MAX);
	m->retry_at_ns = io_now_ns(m->tiers->io) + m->retry_ns;
	mover_abandon_upload(m);
}

/* A manifest that begins again, after a loss of the stream's state, gets another folder than the old objects. */
static void mover_begin_manifest(struct mover *m, struct stream *s)
{
	struct buf folder = { 0 };
	if (folder_print(&folder, m->tiers, buf_slice(&m->place.account), m->group)) {
		buf_printf(&folder, "%08x/", (uint32_t)io_random_u64(m->tiers->io));
		mover_propose(m, s, TIER_BEGIN, &(struct tier_object) { 0 }, buf_slice(&folder));
	} else if (!object_find(m->tiers->parts.catalogue, SLICE(TIER_KIND), buf_slice(&m->place.account),
			   buf_slice(&m->place.tier))) {
		mover_set_problem(m, DUTY_UPLOAD, "writing", "the tier does not exist: `thebes tier add` creates it");
	}
	buf_deinit(&folder);
}

/* ---- what is due ---- */

static int64_t local_age_ns(const struct stream_tier *c)
{
	return c->local_max_age_ns || c->local_max_bytes ? c->local_max_age_ns : (int64_t)LOCAL_AGE_NS_DEFAULT;
}

static bool mover_release(struct mover *m, struct stream *s, const struct tier_state *state)
{
	const struct stream_tier *c = &stream_config(s)->stages.tier;
	struct stream_state all;
	stream_state(s, &all);
	uint64_t local_bytes = all.bytes - state->released_bytes, to = state->released_to, bytes;
	int64_t age_ns = local_age_ns(c), now_ns = io_wall_ns(m->tiers->io);
	const struct tier_object *o;
	for (unsigned i = 0; i < EXAMINED_MAX && (o = stream_tier_object_from(s, to + 1)) != NULL; i++) {
		/* An object that is ahead of the clock has no known age, and must not hold back the later ones. */
		bool is_old = age_ns && (now_ns - age_ns >= o->last_time_ns || time_is_ahead(o->last_time_ns, now_ns));
		if (!is_old && (c->local_max_bytes == 0 || local_bytes <= (uint64_t)c->local_max_bytes)) break;
		(void)stream_live_in(s, o->first, o->last, &bytes);
		local_bytes -= u64_min(local_bytes, bytes);
		to = o->last;
	}
	if (to == state->released_to) return false;
	ASSERT(to <= state->uploaded_to); /* only what the manifest names leaves the disks */
	mover_propose(m, s, TIER_RELEASE, &(struct tier_object) { .first = 1, .last = to }, SLICE_NULL);
	return true;
}

static bool object_is_empty(const struct stream *s, const struct tier_object *o)
{
	uint64_t seq = stream_next_retained(s, o->first);
	return seq == 0 || seq > o->last;
}

/* Removes the empty objects from `o` on. */
static bool mover_remove(struct mover *m, struct stream *s, const struct tier_object *o)
{
	struct tier_object range = { .first = o ? o->first : 0 };
	if (m->disposal.count > TIER_RETIRED_MAX / 2) return false;
	for (unsigned i = 0; i < REMOVED_MAX && o && object_is_empty(s, o); i++) {
		mover_note_leaving(m, o);
		range.last = o->last;
		o = stream_tier_object_from(s, o->last + 1);
	}
	if (range.last) mover_propose(m, s, TIER_REMOVE, &range, SLICE_NULL);
	return range.last != 0;
}

/* An object is rewritten after a secure delete, and when less than half of it is left. Retention empties the first one. */
static bool object_needs_rewrite(const struct mover *m, const struct stream *s, const struct tier_object *o)
{
	if (o->erased_at) return !diag_fault(m->tiers->diag, FAULT_bug_tier_erase_skipped);
	return o != stream_tier_object_from(s, 1) && 2 * stream_stored_bound_in(s, o->first, o->last) < o->msgs;
}

static bool mover_may_upload(struct mover *m)
{
	return io_now_ns(m->tiers->io) >= m->retry_at_ns && tier_activity(m->tiers, &m->place)->uploads < UPLOADS_MAX;
}

static bool mover_may_write(struct mover *m, const struct tier_state *state)
{
	return !state->announced && mover_may_upload(m) && disposal_takes_uploads(&m->disposal);
}

/* Looks at the next objects, and begins again after the last one. */
static bool mover_examine(struct mover *m, struct stream *s, const struct tier_state *state)
{
	for (unsigned i = 0; i < EXAMINED_MAX; i++) {
		const struct tier_object *o = stream_tier_object_from(s, m->examined_to + 1);
		m->examined_to = o ? o->last : 0;
		if (!o) return false;
		if (object_is_empty(s, o)) return mover_remove(m, s, o);
		if (!object_needs_rewrite(m, s, o) || !mover_may_write(m, state)) continue;
		m->upload = (struct upload) { .op = TIER_REPLACE,
			.object = { .first = o->first, .last = o->last, .erased_at = state->erase_count },
			.next = o->first,
			.end = o->last,
			.bytes_wanted = UINT64_MAX,
			.is_due = true };
		upload_start(m, s);
		return true;
	}
	return false;
}

/* A message is uploaded after half of its local age, so that it leaves the disks after one and a half at most. */
static bool mover_add(struct mover *m, struct stream *s, const struct tier_state *state)
{
	const struct stream_tier *c = &stream_config(s)->stages.tier;
	uint64_t next = stream_next_retained(s, state->uploaded_to + 1), bytes, wanted = TIER_OBJECT_BYTES;
	struct stream_state all;
	stream_state(s, &all);
	if (next == 0 || next > all.last_seq) {
		m->oldest_ns = 0;
		return false;
	}
	if (c->local_max_bytes) wanted = u64_min(wanted, (uint64_t)c->local_max_bytes / 4);
	(void)stream_live_in(s, next, next + u64_min(all.last_seq - next, OBJECT_SEQS), &bytes);
	int64_t age_ns = local_age_ns(c), now_ns = io_wall_ns(m->tiers->io);
	if (m->oldest_ns > now_ns) m->oldest_ns = now_ns; /* the message is ahead of the clock */
	bool is_due = bytes >= wanted || all.last_seq - next >= OBJECT_SEQS ||
		      (age_ns && m->oldest_ns && now_ns - age_ns / 2 >= m->oldest_ns);
	if ((!is_due && (m->oldest_ns || !age_ns)) || !mover_may_write(m, state)) return false;
	m->upload = (struct upload) { .op = TIER_ADD,
		.object = { .first = state->uploaded_to + 1, .erased_at = state->erase_count },
		.next = next,
		.end = all.last_seq,
		.bytes_wanted = wanted,
		.is_due = is_due };
	upload_start(m, s);
	return true;
}

/* This store may be a copy from the middle of an upload, which its original has committed. So an object that an earlier
 * leader has written is committed too, not deleted. A fork leaves it to its original. */
static bool mover_end_announced(struct mover *m, struct stream *s, const struct tier_state *state)
{
	if (!state->announced) return false;
	struct tier_object o = *state->announced;
	const struct tier_object *old = stream_tier_object_from(s, o.first);
	bool is_next = o.first == state->uploaded_to + 1, fits = is_next || (old && old->first == o.first);
	if (o.term == m->term || raft_fork_of(o.term) != raft_fork_of(m->term) || !fits || m->is_announced_missing) {
		m->is_announced_missing = false;
		o.bytes = 0;
		mover_note_leaving(m, &o);
		mover_propose(m, s, TIER_ABANDON, &o, SLICE_NULL);
	} else if (mover_may_upload(m)) {
		m->upload = (struct upload) { .op = is_next ? TIER_ADD : TIER_REPLACE, .object = o };
		upload_adopt(m);
	}
	return m->phase != MOVER_IDLE;
}

static bool mover_forget(struct mover *m, struct stream *s, size_t count_min)
{
	struct tier_object done[TIER_FORGOTTEN_MAX];
	struct buf more = { 0 };
	if (disposal_done_count(&m->disposal) < count_min) return false;
	size_t count = disposal_take_done(&m->disposal, done);
	ASSERT(count > 0);
	for (size_t i = 1; i < count; i++) tier_object_encode(&more, &done[i]);
	mover_propose(m, s, TIER_FORGET, &done[0], buf_slice(&more));
	buf_deinit(&more);
	return true;
}

/* Proposes the next record about which objects are this stream's. */
static bool mover_track(struct mover *m, struct stream *s, const struct tier_state *state)
{
	if (!state->tracked_term) {
		mover_propose_term(m, s, TIER_TRACK);
	} else if (m->disposal.claimed.n) {
		m->confirms_claimed = true;
		mover_propose(m, s, 0, NULL, SLICE_NULL);
	} else if (m->is_claim_requested) {
		m->is_claim_requested = false;
		mover_propose_term(m, s, TIER_CLAIM);
	} else {
		return mover_end_announced(m, s, state) || mover_forget(m, s, TIER_FORGOTTEN_MAX);
	}
	return true;
}

static void mover_choose(struct mover *m, struct stream *s, const struct tier_state *state)
{
	if (mover_track(m, s, state) || mover_release(m, s, state) || mover_remove(m, s, stream_tier_object_from(s, 1)))
		return;
	/* in turns, so that a busy stream still rewrites its objects */
	m->examines_first = !m->examines_first;
	if (m->examines_first && mover_examine(m, s, state)) return;
	if (!mover_add(m, s, state) && !m->examines_first) (void)mover_examine(m, s, state);
	if (m->phase == MOVER_IDLE) (void)mover_forget(m, s, 1);
}

static void mover_step(struct mover *m)
{
	struct stream *s = mover_stream(m);
	struct tier_state state;
	if (!s) return;
	stream_tier_state(s, &state);
	if (!m->is_settled || state.folder.n == 0) {
		if (m->phase != MOVER_IDLE) return;
		if (m->is_settled)
			mover_begin_manifest(m, s);
		else
			mover_propose(m, s, 0, NULL, SLICE_NULL);
		return;
	}
	if (m->place.folder.n == 0) buf_append_slice(&m->place.folder, state.folder);
	uint64_t now = io_now_ns(m->tiers->io);
	mover_expire_read_problem(m, s);
	upload_step(m, s);
	if (m->phase == MOVER_IDLE) mover_choose(m, s, &state);
	bool is_held_up = !disposal_takes_uploads(&m->disposal);
	if (m->phase == MOVER_IDLE && m->retry_at_ns + RETRY_NS_MAX < now &&
		!is_held_up) /* nothing is left to upload */
		mover_set_problem(m, DUTY_UPLOAD, NULL, NULL);
	disposal_step(m, s);
}

/* ---- life ---- */

static void mover_on_soon(struct io_timer *t) { mover_step(CONTAINER_OF(t, struct mover, soon)); }

static struct mover *mover_new(struct tiers *t, const struct station *s)
{
	struct mover *m = NEW(struct mover);
	*m = (struct mover) { .tiers = t,
		.group = station_group(s),
		.term = stream_leader_term(station_stream(s)),
		.soon.fire = mover_on_soon };
	buf_append_slice(&m->stream, station_stream_name(s));
	tier_place_init(&m->place, station_account(s)->name,
		slice_of_str(stream_config(station_stream(s))->stages.tier.name), SLICE_NULL);
	disposal_init(m);
	stream_tier_set_kept(station_stream(s), 0);
	stream_tier_set_problem(station_stream(s), NULL, false);
	(void)map_put(&t->movers, m);
	return m;
}

static void mover_free(struct mover *m)
{
	(void)map_del(&m->tiers->movers, map_key_u64(&m->group));
	upload_reset(m);
	list_remove_if_linked(&m->req.link);
	io_timer_stop(m->tiers->io, &m->soon);
	disposal_deinit(&m->disposal);
	tier_place_deinit(&m->place);
	buf_deinit(&m->stream);
	buf_deinit(&m->leaving);
	for (int i = 0; i < DUTY_COUNT; i++) buf_deinit(&m->problems[i]);
	mem_free(m);
}

static void movers_free_ended(struct tiers *t)
{
	struct mover *m, **ended = mem_alloc((t->movers.count + 1) * sizeof(struct mover *));
	size_t count = 0;
	for (size_t at = 0; (m = map_next(&t->movers, &at)) != NULL;)
		if (t->is_closed || !mover_stream(m)) ended[count++] = m;
	for (size_t i = 0; i < count; i++) mover_free(ended[i]);
	mem_free(ended);
}

void movers_step(struct tiers *t)
{
	const struct stations *stations = t->parts.stations;
	const struct station *s;
	struct mover *m;
	movers_free_ended(t);
	for (size_t at = 0; (s = map_next(&stations->by_name, &at)) != NULL;) {
		const struct stream *stream = station_stream(s);
		uint64_t group = station_group(s);
		if (stream_config_is_tiered(stream_config(stream)) && stream_is_leader(stream) &&
			(!stations->relay || station_is_trusted(s)) && !map_get(&t->movers, map_key_u64(&group)))
			(void)mover_new(t, s);
	}
	/* Another one is the first in each step, so that all get to upload. */
	size_t first = t->step_count++ % size_max(t->movers.count, 1);
	for (size_t at = 0, i = 0; (m = map_next(&t->movers, &at)) != NULL; i++)
		if (i >= first) mover_step(m);
	for (size_t at = 0, i = 0; i < first; i++) mover_step(map_next(&t->movers, &at));
}

unsigned movers_claim(struct tiers *t, struct slice account, struct slice tier)
{
	unsigned count = 0;
	struct mover *m;
	movers_step(t); /* a stream may have just got its leader */
	for (size_t at = 0; (m = map_next(&t->movers, &at)) != NULL;) {
		if (!tier_place_is_in(&m->place, account, tier)) continue;
		m->is_claim_requested = true;
		count++;
	}
	return count;
}

void movers_close(struct tiers *t) { movers_free_ended(t); }
