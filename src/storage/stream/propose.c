/* SPDX-License-Identifier: Apache-2.0 */
/* Proposes records. They collect in one batch per turn, or until the batch is full. The batch goes through the
 * group, and its requests complete in order when it is applied. inflight.c counts messages in flight, for admission. */
#include "first_seq.h"
#include "stream_internal.h"

#include "thebes/record_mark.h"

enum {
	DEFERRED_BYTES_MAX = 64 * 1024 * 1024,
	DEFERRED_BYTES_SLOW = 1024 * 1024,
	DEFERRED_RETRY_MS = 2,
	OUT_OF_SPACE_LOG_S = 60
};
/* Memory of a record in flight besides its bytes: its request, its reply, its entries in inflight.c. */
enum { RECORD_COST = 256 };
enum { LARGE_RECORD_BYTES = 64 * 1024 };
/* Above this cost of records in flight, publishers wait: one journal block is written while the next one fills. */
enum { INFLIGHT_BYTES_SLOW = 8 * 1024 * 1024 };

/* The seed of the subjects is random, and never leaves the process. */
static uint64_t batch_mark_next(const struct stream *s)
{
	const uint64_t unique[] = { s->inflight.last_seq, io_now_ns(s->options.io) };
	return hash_bytes(unique, sizeof unique, s->machine.subjects.table.seed);
}

struct stream_batch *stream_batch_open(struct stream *s)
{
	if (!s->open) {
		struct stream_batch *b = NEW(struct stream_batch);
		b->stream = s;
		b->admission = LOG_ADMIT_FREES;
		list_init(&b->reqs);
		(void)buf_reserve(&b->body, s->inflight.batch_bytes); /* growing would copy the records */
		batch_begin_marked(&b->body, batch_mark_next(s));
		s->open = b;
		if (list_is_empty(&s->inflight.batches)) s->inflight.progress_ns = io_now_ns(s->options.io);
		if (s->applied) /* a timer or a read may have proposed it: the owner has to end the turn */
			s->applied(s->applied_arg);
	}
	return s->open;
}

static void batch_free(struct stream_batch *b)
{
	mem_quota_release(&b->stream->memory, b->charged);
	if (b->pack.work) log_pack_cancel(&b->pack, &b->body);
	buf_deinit(&b->pack.packed);
	buf_deinit(&b->body);
	buf_deinit(&b->last_id);
	buf_deinit(&b->origins);
	array_deinit(&b->ended);
	array_deinit(&b->resent);
	mem_free(b);
}

static void batch_complete(struct stream_batch *b, enum err result)
{
	for (struct list *node; (node = list_pop_front(&b->reqs)) != NULL;) {
		struct stream_req *r = CONTAINER_OF(node, struct stream_req, link);
		r->result = result;
		if (r->done) r->done(r);
	}
}

void stream_inflight_reset(struct stream *s)
{
	struct stream_batch *b = s->open;
	s->open = NULL;
	s->inflight.last_seq = s->machine.seqs.last_seq;
	s->inflight.time_ns = time_is_ahead(s->machine.time_ns, io_wall_ns(s->options.io)) ? s->machine.last_time_ns
											   : s->machine.time_ns;
	s->inflight.epoch_id = stream_epoch_id(s);
	s->inflight.has_own_epoch = false;
	s->inflight.dead_letters = s->inflight.rollup_seq = 0;
	s->inflight.msgs = s->inflight.msg_bytes = s->inflight.unweighed = s->inflight.drops = s->inflight.drop_bytes =
		0;
	LIST_EACH (node, &s->inflight.batches) {
		struct stream_batch *f = CONTAINER_OF(node, struct stream_batch, link_by_inflight);
		f->msgs = f->msg_bytes = f->unweighed = f->drops = f->drop_bytes = f->dead_letters = 0;
		f->new_origins = 0;
		buf_clear(&f->origins);
		f->ended.count = f->resent.count = 0;
		f->ends_below = 0;
	}
	inflight_clear(s);
	struct list deferred;
	list_init(&deferred);
	list_splice_back(&deferred, &s->inflight.deferred);
	s->inflight.deferred_bytes = 0;
	for (struct list *node; (node = list_pop_front(&deferred)) != NULL;) {
		struct stream_batch *h = CONTAINER_OF(node, struct stream_batch, link_by_deferred);
		list_remove(&h->link_by_inflight);
		batch_complete(h, ERR_NOT_LEADER);
		batch_free(h);
	}
	if (b) {
		batch_complete(b, ERR_NOT_LEADER);
		batch_free(b);
	}
}

static void batch_done(struct proposal *p)
{
	struct stream_batch *b = CONTAINER_OF(p, struct stream_batch, proposal);
	struct stream *s = b->stream;
	list_remove(&b->link_by_inflight);
	s->inflight.progress_ns = io_now_ns(s->options.io);
	s->inflight.completed_bytes += (int64_t)b->charged;
	s->inflight.msgs -= b->msgs;
	s->inflight.msg_bytes -= b->msg_bytes;
	s->inflight.unweighed -= b->unweighed;
	batch_complete(b, p->result);
	batch_free(b);
}

static void batch_received(struct proposal *p)
{
	const struct stream_batch *b = CONTAINER_OF(p, struct stream_batch, proposal);
	LIST_EACH (node, &b->reqs) {
		struct stream_req *r = CONTAINER_OF(node, struct stream_req, link);
		if (r->received) r->received(r);
	}
}

static enum err batch_propose(struct stream *s, struct stream_batch *b)
{
	b->proposal = (struct proposal) { .done = batch_done,
		.received = b->has_early_reqs ? batch_received : NULL,
		.can_be_deferred = true,
		.is_patient = b->has_early_reqs && !b->has_synced_reqs };
	const size_t packed_bytes = b->pack.packed.n;
	const enum err e =
		group_propose(s->group, &b->proposal, packed_bytes ? &b->pack.packed : &b->body, b->admission);
	if (e != OK) return e;

	if (b->admission == LOG_ADMIT_GROWS) s->is_out_of_space = false;
	if (packed_bytes) {
		diag_count(s->options.diag, COUNTER_pack_batches);
		diag_add(s->options.diag, COUNTER_pack_plain_bytes, b->body.n);
		diag_add(s->options.diag, COUNTER_pack_stored_bytes, packed_bytes);
	}
	return OK;
}

/* ---- deferred batches ---- */

static void deferred_fire(struct io_timer *t)
{
	struct stream *s = CONTAINER_OF(t, struct stream, inflight.deferred_timer);
	if (s->applied) s->applied(s->applied_arg);
}

void stream_deferred_init(struct stream *s)
{
	list_init(&s->inflight.deferred);
	s->inflight.deferred_timer.fire = deferred_fire;
}

/* Returns the node's memory budget; 0: it has none. */
static uint64_t stream_budget_bytes(const struct stream *s)
{
	const struct mem_quota *node = s->options.memory;
	while (node && node->parent) node = node->parent;
	return node ? node->limit_bytes : 0;
}

/* Returns true if the batch waits until it is packed and the group has space, which it lacks when the log pauses. Only a
 * limited amount may wait. Each publisher adds a message before it is paused, so many of them need more than the minimum. */
static bool batch_defer(struct stream *s, struct stream_batch *b)
{
	if (s->inflight.deferred_bytes + b->body.n > u64_max(DEFERRED_BYTES_MAX, stream_budget_bytes(s) / 4))
		return false;
	s->inflight.deferred_bytes += b->body.n;
	list_push_back(&s->inflight.deferred, &b->link_by_deferred);
	if (!io_timer_is_armed(&s->inflight.deferred_timer))
		io_timer_start(s->options.io, &s->inflight.deferred_timer, MILLIS(DEFERRED_RETRY_MS));
	return true;
}

static void batch_take_back(struct stream *s, struct stream_batch *b, struct list *refused);
static void batches_refuse(struct stream *s, struct list *refused, enum err e);

/* The log refuses the oldest deferred batch. The sequences of the later deferred batches and of the open one follow
 * on from it, so all of them are refused, the newest first. */
static void deferred_refuse(struct stream *s, struct stream_batch *b, enum err e)
{
	struct list behind, refused;
	list_init(&behind);
	list_init(&refused);
	list_splice_back(&behind, &s->inflight.deferred);
	s->inflight.deferred_bytes = 0;
	if (s->open) {
		struct stream_batch *open = s->open;
		s->open = NULL;
		batch_end(&open->body, s->inflight.last_seq);
		list_push_back(&s->inflight.batches, &open->link_by_inflight);
		list_push_back(&behind, &open->link_by_deferred);
	}
	while (!list_is_empty(&behind)) {
		struct stream_batch *last = CONTAINER_OF(behind.prev, struct stream_batch, link_by_deferred);
		list_remove(&last->link_by_deferred);
		batch_take_back(s, last, &refused);
	}
	batch_take_back(s, b, &refused);
	batches_refuse(s, &refused, e);
}

void stream_propose_deferred(struct stream *s)
{
	if (limits_wait_for_read(s)) return; /* they are proposed after the DROP that makes space for them */
	while (!list_is_empty(&s->inflight.deferred)) {
		struct stream_batch *b = CONTAINER_OF(s->inflight.deferred.next, struct stream_batch, link_by_deferred);
		uint64_t bytes = b->body.n;
		if (b->pack.work) return;
		enum err e = batch_propose(s, b);
		if (e == ERR_FULL) {
			if (!io_timer_is_armed(&s->inflight.deferred_timer))
				io_timer_start(s->options.io, &s->inflight.deferred_timer, MILLIS(DEFERRED_RETRY_MS));
			return;
		}
		s->inflight.deferred_bytes -= bytes;
		list_remove(&b->link_by_deferred);
		if (e == OK) continue;
		deferred_refuse(s, b, e);
		return;
	}
}

void stream_flush(struct stream *s)
{
	struct stream_batch *b = s->open;
	if (!b) return;
	ASSERT(!s->is_batch_held);
	s->is_journal_pressed = log_is_pressed(s->options.groups->log);
	s->open = NULL;
	s->inflight.batch_bytes = b->body.n;
	batch_end(&b->body, s->inflight.last_seq);
	if (b->seq_last && s->inflight.last_id.n) buf_append_slice(&b->last_id, buf_slice(&s->inflight.last_id));
	list_push_back(&s->inflight.batches, &b->link_by_inflight);

	const bool packs = packing_is_wanted(s, b);
	const bool is_next =
		list_is_empty(&s->inflight.deferred) || diag_fault(s->options.diag, FAULT_bug_pack_overtaken);
	const enum err e = !packs && is_next && !limits_wait_for_read(s) ? batch_propose(s, b) : ERR_FULL;
	if (e == OK) return;
	if (e == ERR_FULL && batch_defer(s, b)) {
		if (packs) packing_start(s, b);
		return;
	}

	struct list refused;
	list_init(&refused);
	batch_take_back(s, b, &refused);
	batches_refuse(s, &refused, e);
}

/* The batch was not stored and is no longer in flight. Call it for newer batches first. */
static void batch_take_back(struct stream *s, struct stream_batch *b, struct list *refused)
{
	list_remove(&b->link_by_inflight);
	inflight_subtract(s, b);
	inflight_remove_batch(s, b);
	if (b->has_epochs) {
		s->inflight.epoch_id = EPOCH_ID_UNKNOWN;
		s->inflight.has_own_epoch = false;
	}
	list_push_front(refused, &b->link_by_deferred);
}

/* Publishers get an error each time; the operator gets a log line once in a while. */
static void log_out_of_space(struct stream *s)
{
	uint64_t now = io_now_ns(s->options.io);
	if (s->out_of_space_logged_ns && now - s->out_of_space_logged_ns < SECONDS(OUT_OF_SPACE_LOG_S)) return;
	s->out_of_space_logged_ns = now;

	const struct raft_groups *groups = s->options.groups;
	const bool is_here = log_admit(groups->log, LOG_ADMIT_GROWS, groups->options.entry_bytes_max) == ERR_NO_SPACE;
	diag_line(s->options.diag, DIAG_WARN,
		"stream %s: the disk is almost full%s, messages are rejected until there is space",
		stream_config(s)->name, is_here ? "" : " on other nodes with its replicas (see `thebes doctor`)");
}

/* The refused batches had sequences assigned, so later proposals of this turn are void, too. Admission starts again
 * from the applied state and the batches that are still in flight. Requests complete after that, because a reply may
 * itself be a message to this stream. */
static void batches_refuse(struct stream *s, struct list *refused, enum err e)
{
	if (e == ERR_NO_SPACE) log_out_of_space(s);
	s->is_out_of_space = s->is_out_of_space || e == ERR_NO_SPACE;
	s->refusals++;
	s->inflight.last_seq = s->machine.seqs.last_seq;
	LIST_EACH (node, &s->inflight.batches) {
		uint64_t seq = CONTAINER_OF(node, struct stream_batch, link_by_inflight)->seq_last;
		if (seq > s->inflight.last_seq) s->inflight.last_seq = seq;
	}
	duplicates_take_back(s);
	job_ids_take_back(s, s->inflight.last_seq);
	limits_reset(s);
	for (struct list *node; (node = list_pop_front(refused)) != NULL;) {
		struct stream_batch *b = CONTAINER_OF(node, struct stream_batch, link_by_deferred);
		diag_add(s->options.diag, COUNTER_publishes_refused, b->msgs);
		batch_complete(b, e);
		batch_free(b);
	}
}

int64_t stream_next_time(struct stream *s)
{
	int64_t now = io_wall_ns(s->options.io);
	bool follows_clock = now > s->inflight.time_ns || time_is_ahead(s->inflight.time_ns, now);
	s->inflight.time_ns = follows_clock ? now : s->inflight.time_ns + 1;
	return s->inflight.time_ns;
}

/* Reserves space for a record of this size in the open batch. While the log refuses growth, records that grow the stream and
 * records that free space get separate batches. A larger message may get a batch of its own. With small journal
 * slots the log takes less than a full batch at once. */
static inline void batch_reserve(struct stream *s, uint64_t bytes, bool grows)
{
	if (s->is_batch_held) return;
	const struct stream_batch *b = s->open;
	uint64_t most = u64_min(BATCH_BYTES_MAX, s->options.groups->options.entry_bytes_max);
	if (!s->inflight.has_own_epoch) bytes += EPOCHS_RECORD_BYTES_MAX;
	if (b && (b->records >= BATCH_RECORDS_MAX || b->body.n + bytes > most)) stream_flush(s);
	if (grows && s->open && s->open->has_finished) stream_flush(s); /* finished.c */
	if (s->is_out_of_space && s->open && s->open->admission != (grows ? LOG_ADMIT_GROWS : LOG_ADMIT_FREES))
		stream_flush(s);
}

/* The failpoint ends a batch only here, because records may rely on the space that their caller has reserved. */
static inline void batch_reserve_ahead(struct stream *s, uint64_t bytes, bool grows)
{
	batch_reserve(s, diag_fault(s->options.diag, FAULT_small_batches) ? BATCH_BYTES_MAX : bytes, grows);
}

bool stream_reserve_for_drop(struct stream *s, size_t bytes)
{
	uint64_t refusals = s->refusals;
	struct record r = { .kind = RECORD_DROP, .payload = { NULL, bytes } };
	batch_reserve_ahead(s, record_bytes(&r), false);
	return s->refusals == refusals;
}

bool stream_reserve_for_publish(struct stream *s, const struct stream_publish *m)
{
	uint64_t refusals = s->refusals;
	size_t content_bytes = m ? m->subject.n + m->header.n + m->payload.n + m->lineage.n : 0;
	if (m && fingerprint_is_set(m->payload_fingerprint)) content_bytes += RECORD_TRAILER_MAX;
	batch_reserve_ahead(s, record_bytes(&(struct record) { .payload.n = content_bytes }), m != NULL);
	return s->refusals == refusals;
}

/* A mirror, a region's copy and a stream that is being restored have the sequences of another stream. */
static bool record_needs_epoch(const struct stream *s, const struct record *r)
{
	const struct stream_config *c = &s->machine.config;
	return (record_takes_seq(r) || r->kind == RECORD_JUMP) && !c->is_mirror && !c->frozen_settings &&
	       !c->is_restoring;
}

/* Publishers at other nodes are paused only after a delay. Their large messages must not take the whole budget, because
 * storing and replicating them needs memory outside of it. Local publishers of large messages wait before this mark. */
static bool account_has_large_backlog(const struct stream *s)
{
	const uint64_t budget_bytes = stream_budget_bytes(s);
	return budget_bytes && s->options.memory->used_bytes > budget_bytes / 2;
}

/* The sequences of a restore are those of its backup. */
static bool stream_lacks_first_seq(const struct stream *s)
{
	const struct stream_config *c = &s->machine.config;
	return s->inflight.last_seq == 0 && stream_config_first_seq(c) > 1 && !c->is_restoring;
}

/* Adds a record for which batch_reserve has made space. */
static enum err batch_add_reserved(struct stream *s, struct record *r, struct stream_req *req, bool grows)
{
	ASSERT(s->leading || r->kind == RECORD_CONFIG || r->kind == RECORD_ORIGIN);
	if (r->seq == 1 && record_takes_seq(r) && !s->is_batch_held && stream_lacks_first_seq(s))
		return s->is_out_of_space ? ERR_NO_SPACE : ERR_FULL; /* making space has made the log refuse the jump */

	size_t cost = RECORD_COST + record_bytes(r) + 2 * r->subject.n;
	if (!grows || s->is_batch_held)
		mem_quota_charge_unchecked(&s->memory, cost); /* it frees more than it takes, or was admitted before */
	else if ((cost >= LARGE_RECORD_BYTES && account_has_large_backlog(s)) || !mem_quota_charge(&s->memory, cost))
		return ERR_FULL;
	struct stream_batch *b = stream_batch_open(s);
	b->charged += cost;
	if (!s->inflight.has_own_epoch && record_needs_epoch(s, r)) stream_begin_epoch(s, r->time_ns);
	batch_add(&b->body, r);
	if (s->machine.config.allow_msg_schedules || s->machine.delayed.count) schedules_note_record(b, r);
	b->records++;
	const enum log_admission growth = s->is_batch_held ? s->held_growth : LOG_ADMIT_GROWS;
	if (grows && growth < b->admission) b->admission = growth;
	if (!req) return OK;
	list_push_back(&b->reqs, &req->link);
	b->has_early_reqs |= req->received != NULL;
	b->has_synced_reqs |= req->received == NULL;
	return OK;
}

enum err stream_add_record(struct stream *s, struct record *r, struct stream_req *req, bool grows)
{
	if (!s->leading) return ERR_NOT_LEADER;
	batch_reserve(s, record_bytes(r), grows);
	return s->leading ? batch_add_reserved(s, r, req, grows) : ERR_NOT_LEADER;
}

enum err stream_add_config_record(struct stream *s, struct record *r, struct stream_req *req)
{
	if (!stream_awaits_config(s)) return stream_add_record(s, r, req, false);
	batch_reserve(s, record_bytes(r), false);
	return s->is_elected ? batch_add_reserved(s, r, req, false) : ERR_NOT_LEADER;
}

/* Returns true if batches are deferred for longer than packing takes. */
static bool deferred_are_stuck(const struct stream *s)
{
	if (list_is_empty(&s->inflight.deferred)) return false;
	const struct stream_batch *first =
		CONTAINER_OF(s->inflight.deferred.next, struct stream_batch, link_by_deferred);
	return !first->pack.work || log_packing(s->options.groups->log).is_behind;
}

bool stream_is_behind(const struct stream *s)
{
	return s->is_journal_pressed || deferred_are_stuck(s) || s->memory.used_bytes > INFLIGHT_BYTES_SLOW;
}

int64_t stream_inflight_room_bytes(const struct stream *s)
{
	const int64_t of_memory = INFLIGHT_BYTES_SLOW - (int64_t)s->memory.used_bytes;
	const int64_t of_deferred =
		DEFERRED_BYTES_SLOW - (deferred_are_stuck(s) ? (int64_t)s->inflight.deferred_bytes : 0);
	return of_memory < of_deferred ? of_memory : of_deferred;
}

uint64_t stream_inflight_idle_ns(const struct stream *s) { return io_now_ns(s->options.io) - s->inflight.progress_ns; }

int64_t stream_completed_bytes(const struct stream *s) { return s->inflight.completed_bytes; }

/* ---- records on behalf of clients ---- */

bool stream_would_store(const struct stream *s, struct slice subject)
{
	const struct machine *k = &s->machine;
	/* A queue refuses the messages that it does not want, and drops none. */
	if (k->config.retention != STREAM_INTEREST || k->config.stages.needs_group || !k->consumers) return true;

	const struct stream_consumer_ops *ops = k->consumers;
	const uint64_t seq = s->inflight.last_seq + 1;
	return ops->has_interest(k->consumers_arg, seq, subject) ||
	       (ops->will_have_interest && ops->will_have_interest(k->consumers_arg, seq, subject));
}

enum err stream_propose_msg(struct stream *s, const struct stream_publish *m, struct stream_req *req, uint64_t *seq)
{
	if (!s->leading) return ERR_NOT_LEADER;
	ASSERT(!s->machine.config.is_restoring); /* that configuration has no limits, and begins no epoch */
	stream_propose_first_seq(s);
	if (m->seq) stream_origin_skip_to(s, m->seq - 1);
	const struct machine *k = &s->machine;
	bool stores =
		m->is_delayed || stream_would_store(s, m->subject) || schedule_needs_no_interest(&k->config, m->header);
	/* A message without interest is skipped; its message id is still remembered, and it may cancel a schedule. */
	struct record r = { .kind = RECORD_SKIP };
	if (stores || m->msg_id.n || k->config.allow_msg_schedules) r.headers = m->header;
	if (stores) {
		r.kind = m->is_delayed ? RECORD_DELAYED : RECORD_MSG;
		r.subject = m->subject;
		r.payload = m->payload;
		r.lineage = m->lineage;
		if (fingerprint_is_set(m->job_fingerprint)) r.flags = MACHINE_JOB_ID;
	}
	if (stores && m->rollup == STREAM_ROLLUP_SUBJECT) r.flags |= MACHINE_ROLLUP_SUBJECT;
	if (stores && m->rollup == STREAM_ROLLUP_ALL) r.flags |= MACHINE_ROLLUP_ALL;
	uint8_t trailer[RECORD_TRAILER_MAX];
	if (m->is_fired) r.flags |= MACHINE_FIRED;
	if (stores && !(r.flags & MACHINE_FIRED)) r.trailer = duplicates_trailer(s, m, trailer);
	/* A roll-up of the whole stream takes effect even if its message is not stored. */
	const bool clears = !stores && m->rollup == STREAM_ROLLUP_ALL && !m->seq;
	batch_reserve(s, clears ? BATCH_BYTES_MAX : record_bytes(&r), true); /* two records get a new batch */
	if (!s->leading) return ERR_NOT_LEADER;
	r.seq = s->inflight.last_seq + 1; /* not earlier: a refused flush takes sequences back */
	r.time_ns = m->time_ns ? m->time_ns : stream_next_time(s);
	if (r.time_ns > s->inflight.time_ns) s->inflight.time_ns = r.time_ns;
	enum err e = batch_add_reserved(s, &r, clears ? NULL : req, true);
	if (e != OK) return e;
	*seq = s->inflight.last_seq = s->open->seq_last = r.seq;
	if (req) {
		req->seq = r.seq;
		req->time_ns = r.time_ns;
	}
	duplicates_add_proposed(s, m, &r);
	if (r.flags & MACHINE_JOB_ID) job_ids_add_proposed(s, &r, m->job_fingerprint);
	if (m->rollup != STREAM_ROLLUP_NONE) s->inflight.rollup_seq = r.seq;
	if (clears) /* in the same batch, because the request reports on both records */
		return batch_add_reserved(
			s, &(struct record) { .kind = RECORD_CLEAR, .time_ns = stream_next_time(s) }, req, false);
	if (!stores || m->is_delayed) return OK;
	uint64_t bytes = stream_msg_bytes(&k->config, m->subject.n, m->header.n, m->payload.n);
	s->open->msgs++;
	s->open->msg_bytes += bytes;
	s->inflight.msgs++;
	s->inflight.msg_bytes += bytes;
	inflight_add_subject(s, m, r.seq, bytes);
	limits_add_proposed(s, r.seq, bytes, r.time_ns, m);
	return OK;
}

enum err stream_propose_consumer(struct stream *s, struct slice body, struct stream_req *req)
{
	struct record r = { .kind = RECORD_CONSUMER, .time_ns = stream_next_time(s), .payload = body };
	return stream_add_record(s, &r, req, false);
}

/* A batch has no more barriers than records, so the limits of batches also bound the requests that wait. */
enum err stream_propose_barrier(struct stream *s, struct stream_req *req)
{
	if (s->leading) batch_reserve(s, record_bytes(&(struct record) { .kind = RECORD_CONSUMER }), false);
	struct stream_batch *b = s->open;
	if (!s->leading || !b || b->barriers >= b->records) return stream_propose_consumer(s, SLICE_NULL, req);
	b->barriers++;
	b->has_synced_reqs = true;
	mem_quota_charge_unchecked(&s->memory, RECORD_COST);
	b->charged += RECORD_COST;
	list_push_back(&b->reqs, &req->link);
	return OK;
}

enum err stream_propose_drop(
	struct stream *s, struct slice drop, uint8_t flags, uint64_t msgs, uint64_t bytes, struct stream_req *req)
{
	struct record r = { .kind = RECORD_DROP, .time_ns = stream_next_time(s), .payload = drop };
	r.flags = flags;
	enum err e = stream_add_record(s, &r, req, false);
	if (e == OK) inflight_add_drops(s, msgs, bytes);
	return e;
}

enum err stream_propose_clear(struct stream *s, struct stream_req *req)
{
	struct record r = { .kind = RECORD_CLEAR, .time_ns = stream_next_time(s) };
	return stream_add_record(s, &r, req, false);
}

enum err stream_propose_jump(struct stream *s, uint64_t next, struct stream_req *req)
{
	ASSERT(next > s->inflight.last_seq + 1);
	struct record r = { .kind = RECORD_JUMP, .seq = next - 1, .time_ns = stream_next_time(s) };
	enum err e = stream_add_record(s, &r, req, false);
	if (e != OK) return e;
	uint64_t msgs = stream_inflight_msgs(s), bytes = stream_inflight_bytes(s);
	s->inflight.last_seq = s->open->seq_last = r.seq;
	buf_clear(&s->inflight.last_id);
	inflight_add_drops(s, msgs, bytes);
	limits_reset(s);
	return OK;
}

void stream_propose_first_seq(struct stream *s)
{
	if (!stream_lacks_first_seq(s)) return;
	/* limit first_seq, so that later sequences cannot overflow */
	(void)stream_propose_jump(s, u64_min(stream_config_first_seq(&s->machine.config), STREAM_SEQ_JUMP_MAX), NULL);
}

enum err stream_propose_config(struct stream *s, const struct stream_config *c, struct stream_req *req)
{
	struct buf json = { 0 };
	enum err e = stream_keep_former_sources(s, c);
	if (e != OK) return e;
	stream_config_encode(&json, c);
	struct record r = { .kind = RECORD_CONFIG, .time_ns = stream_next_time(s), .payload = buf_slice(&json) };
	e = stream_add_config_record(s, &r, req);
	buf_deinit(&json);
	if (e == OK && c != &s->catalogue_config) {
		stream_config_deinit(&s->catalogue_config);
		stream_config_copy(&s->catalogue_config, c);
	}
	return e;
}
