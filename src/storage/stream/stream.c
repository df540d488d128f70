/* SPDX-License-Identifier: Apache-2.0 */
/* Opens and closes a stream, and implements the operations that its group calls: load, apply, capture, lead. */
#include "stream_internal.h"

#include "thebes/stream/dialect.h"
#include "thebes/stream/schedules.h"
#include "thebes/stream/sources.h"
#include "thebes/base/command_words.h"
#include "thebes/log_space.h"
#include "thebes/stream/memory.h"
#include "thebes/stream/offline.h"

/* ---- operations of the group ---- */

/* A stored state while it is loaded. A worker fills it, so it shares nothing with the loop. */
struct stream_load {
	struct machine machine;
	bool has_config;
	struct state_batch consumers; /* the consumer module's values; the loop passes them on */
	enum err result;
};

static bool stream_load_value(void *arg, struct slice key, struct slice value)
{
	struct stream_load *t = arg;
	if (key.n && key.p[0] == 'k') {
		state_batch_put(&t->consumers, key, value);
		return true;
	}
	t->has_config |= key.n && key.p[0] == 'c';
	t->result = machine_restore(&t->machine, key, value);
	return t->result == OK;
}

static enum err stream_on_load(struct group_load *l)
{
	if (l->index == 0) return OK;
	struct stream_load *t = NEW(struct stream_load);
	l->loaded = t;
	machine_init(&t->machine, &(struct stream_config) { 0 }, l->seed);
	t->machine.index = l->index;
	erasure_history_begin_after(&t->machine.erasure_history, l->index); /* unless the state has one */
	enum err e = state_group_each(l->state, l->group, SLICE_NULL, SLICE_NULL, stream_load_value, t);
	if (e == OK) e = t->result;
	return e == OK ? machine_restored(&t->machine) : e;
}

static void restore_consumers(struct stream *s, struct slice changes)
{
	struct slice key, value;
	bool put;
	while (s->machine.consumers && state_batch_next(&changes, &put, &key, &value) == OK)
		s->machine.consumers->restored(s->machine.consumers_arg, key, value);
}

/* Without a stored configuration, the machine begins with that of the catalogue, which differs from node to node while
 * an update spreads. Resets the fields that the first logged configuration depends on. */
static void forget_revision(struct stream *s)
{
	if (s->options.replica == STREAM_REPLICA_NONE) return;
	s->machine.config.revision = 0;
	if (s->options.config_is_logged) s->machine.config.retention = STREAM_LIMITS;
}

static enum err stream_on_take(void *owner, struct group_load *l)
{
	struct stream *s = owner;
	struct stream_load *t = l->loaded;
	const struct stream_consumer_ops *consumers = s->machine.consumers;
	void *arg = s->machine.consumers_arg;
	if (consumers) consumers->reset(arg);
	rebuild_free(s); /* accepting the loss has failed */
	s->rebuild.is_past_gap = s->is_unloaded = false;
	views_lose_all(s);
	machine_deinit(&s->machine);
	if (t)
		machine_move(&s->machine, &t->machine);
	else
		machine_init(&s->machine, &s->catalogue_config, l->seed);
	if (t && !t->has_config) {
		stream_config_deinit(&s->machine.config);
		stream_config_copy(&s->machine.config, &s->catalogue_config);
	}
	if (!t || !t->has_config) forget_revision(s);
	s->machine.consumers = consumers;
	s->machine.consumers_arg = arg;
	reads_forget_entries(s);
	chunks_invalidate(s); /* after a recovery, sequences may belong to other messages */
	if (t) restore_consumers(s, buf_slice(&t->consumers.ops));
	s->noted_state_bytes = stream_state_bytes(s);
	s->dead_letters_before_shortage = s->machine.dead_letters.state.count;
	if (diag_fault(s->options.diag, FAULT_bug_s15_list_forgotten)) erasures_deinit(&s->machine.erasures);
	if (diag_fault(s->options.diag, FAULT_bug_ttl_forgotten)) expiries_deinit(&s->machine.expiries);
	if (diag_fault(s->options.diag, FAULT_bug_schedules_forgotten)) expiries_deinit(&s->machine.delayed);
	if (diag_fault(s->options.diag, FAULT_bug_freed_ids_forgotten)) expiries_deinit(&s->machine.freed);
	if (diag_fault(s->options.diag, FAULT_bug_finished_forgotten)) finished_table_deinit(&s->machine.finished);
	if (diag_fault(s->options.diag, FAULT_bug_origins_forgotten)) origin_table_deinit(&s->machine.origins);
	if (diag_fault(s->options.diag, FAULT_bug_tier_manifest_forgotten)) s->machine.manifest.count = 0;
	if (diag_fault(s->options.diag, FAULT_bug_job_ids_forgotten)) job_table_deinit(&s->machine.job_ids);
	job_ids_count_bytes(s, machine_job_bytes(&s->machine));
	erasures_deinit(&s->erasing);
	secure_erase_count(s);
	if (diag_fault(s->options.diag, FAULT_bug_dedup_forgotten)) dedup_expire(&s->machine.ids, INT64_MAX, SIZE_MAX);
	if (diag_fault(s->options.diag, FAULT_bug_payload_key_forgotten))
		s->machine.payload_key = (struct fingerprint) { 0 };
	if (s->group) s->machine.config_changed = true;         /* the loaded state may have another configuration */
	if (s->group && s->applied) s->applied(s->applied_arg); /* while the loop runs: the turn requests erasures */
	return OK;
}

static void stream_on_drop(struct group_load *l)
{
	struct stream_load *t = l->loaded;
	if (!t) return;
	machine_deinit(&t->machine);
	state_batch_deinit(&t->consumers);
	mem_free(t);
	l->loaded = NULL;
}

/* Leaves an empty stream with its configuration. It answers no request: it does not lead, and its group is installing. */
static void stream_on_unload(void *owner)
{
	struct stream *s = owner;
	struct stream_load *t = NEW(struct stream_load);
	struct group_load l = { .loaded = t };
	ASSERT(!s->leading);
	machine_init(&t->machine, &s->machine.config, io_random_u64(s->options.io));
	t->has_config = true;

	const uint64_t erasure_count = s->erasures_reported;
	const enum err e = stream_on_take(s, &l);
	ASSERT(e == OK);
	s->erasures_reported = erasure_count;
	s->is_unloaded = true;
	stream_on_drop(&l);
}

/* Planted bug: a start skips records of one kind. */
static bool is_left_out(const struct stream *s, const struct record *r)
{
	static const struct {
		enum stream_record_kind kind;
		enum fault bug;
	} bugs[] = { { RECORD_DROP, FAULT_bug_drop_not_replayed }, { RECORD_CLEAR, FAULT_bug_purge_not_replayed },
		{ RECORD_CONSUMER, FAULT_bug_acks_not_replayed } };
	for (size_t i = 0; !s->leading && i < COUNT_OF(bugs); i++)
		if (r->kind == bugs[i].kind && diag_fault(s->options.diag, bugs[i].bug)) return true;
	return false;
}

enum { RECORDS_FEW = 16, PREFETCHED_RECORDS = DEDUP_PREFETCH_MAX };
enum { FREE_STEP_SUBJECTS = 8192, RECORD_FREED_SUBJECTS = 32 };

static void stream_free_subjects(struct fair_step *step)
{
	struct stream *s = CONTAINER_OF(step, struct stream, free_step);
	if (!subjects_free_some(&s->machine.subjects, FREE_STEP_SUBJECTS)) return;
	step_share_spend(s->options.share, FAIR_STEP_WORK);
	fair_step_queue(s->options.share, step);
}

/* One turn may apply any number of entries, so each of them frees a part. A stream has no group while it replays its log
 * at a start or offline. It then frees everything, because no step runs before all streams have done that. */
static void stream_free_purged(struct stream *s, uint32_t record_count)
{
	const uint32_t count_max = s->group ? record_count * RECORD_FREED_SUBJECTS : UINT32_MAX;
	if (subjects_free_some(&s->machine.subjects, count_max)) fair_step_queue(s->options.share, &s->free_step);
}

/* Decodes and checks a whole entry. False: it is poison (S11), and nothing of it is applied, so a group that stops
 * here has the state before the entry. */
static bool entry_check(const struct stream *s, struct slice records, uint32_t count, struct record *out)
{
	uint64_t last_seq = s->machine.seqs.last_seq;
	for (uint32_t i = 0; i < count; i++) {
		if (record_next(&records, &out[i]) != OK) return false;
		if (!is_left_out(s, &out[i]) && machine_check(&out[i], &last_seq) != OK) return false;
	}
	return true;
}

/* Ends the process while a record is applied, if a test has armed that (S11). */
static void crash_if_armed(const struct stream *s, const struct record *r)
{
	static const char end[] = ".poison";
	const size_t n = sizeof end - 1;
	if (r->kind != RECORD_MSG || r->subject.n < n) return;
	if (slice_eq_str(slice_from(r->subject, r->subject.n - n), end)) diag_fault_crash(s->options.diag);
}

/* ---- applying ---- */

static void apply_record(struct stream *s, uint64_t index, const struct record *r)
{
	struct machine_event ev;
	if (is_left_out(s, r)) return;
	crash_if_armed(s, r);
	const bool erases = r->kind == RECORD_DROP && r->flags & MACHINE_DROP_ERASES;
	if (erases) views_note_erasures(s, r->payload);
	enum err e = machine_apply(&s->machine, index, r, &ev);
	ASSERT(e == OK); /* machine_check accepted it */
	if (erases) secure_erase_added(s);
	if (!s->leading) return;
	if (r->time_ns > s->clock.highest_ns) s->clock.highest_ns = r->time_ns;
	if (ev.kind == RECORD_MSG || ev.kind == RECORD_SKIP) stream_inflight_record_applied(s, r);
	if (ev.kind == RECORD_MSG) subject_limit_check_msg(s, r);
	if (ev.kind == RECORD_CONFIG) subject_limit_check_all(s);
}

static void records_prefetch_subjects(const struct subject_table *t, const struct record *r, size_t count)
{
	static_assert((int)PREFETCHED_RECORDS <= (int)SUBJECT_PREFETCH_MAX, "one call takes all their subjects");
	struct slice names[PREFETCHED_RECORDS];
	size_t found = 0;
	for (size_t i = 0; i < count; i++)
		if (r[i].kind == RECORD_MSG) names[found++] = r[i].subject;
	if (found) subject_table_prefetch(t, names, found);
}

/* Loads memory for several records at the same time. */
static void records_prefetch(const struct stream *s, const struct record *r, size_t count)
{
	struct fingerprint f[DEDUP_PREFETCH_MAX];
	size_t found = 0;
	const struct subject_table *subjects = &s->machine.subjects.table;
	if (subject_table_is_large(subjects)) records_prefetch_subjects(subjects, r, count);
	if (s->machine.payloads.inflight.count) return; /* they are indexed already */
	for (size_t i = 0; i < count; i++)
		if (r[i].trailer.n) f[found++] = fingerprint_get(r[i].trailer.p);
	if (found) dedup_index_prefetch(&s->machine.payloads, f, found);
}

/* Single records add little, so only some of them pay for the estimate. */
enum { NOTED_ENTRIES = 16 };

static void stream_note_state_size(struct stream *s)
{
	const uint64_t before_bytes = s->noted_state_bytes;
	s->noted_state_bytes = stream_state_bytes(s);
	if (s->options.groups) log_note_state_size(s->options.groups->log, before_bytes, s->noted_state_bytes);
}

static bool stream_apply_plain(struct stream *s, uint64_t index, struct slice body)
{
	struct batch_head head;
	struct slice records;
	if (s->rebuild.is_past_gap) return rebuild_apply_after_gap(s, index, body);
	if (batch_open(body, &head, &records) != OK) return false;
	uint64_t seq_before = s->machine.seqs.last_seq;
	struct record few[RECORDS_FEW], *r = few;
	if (head.record_count > RECORDS_FEW) r = mem_alloc(head.record_count * sizeof *r);
	bool good = entry_check(s, records, head.record_count, r);
	for (uint32_t i = 0; good && i < head.record_count; i++) {
		if (i % PREFETCHED_RECORDS == 0)
			records_prefetch(s, r + i, size_min(PREFETCHED_RECORDS, head.record_count - i));
		apply_record(s, index, &r[i]);
	}
	if (r != few) mem_free(r);
	if (!good) return false;
	s->machine.index = index;
	if (!s->options.groups || !raft_is_memory_short(s->options.groups))
		s->dead_letters_before_shortage = s->machine.dead_letters.state.count;
	if (machine_job_bytes(&s->machine) != s->counted_job_bytes)
		job_ids_count_bytes(s, machine_job_bytes(&s->machine));
	if (head.record_count > 1 || index % NOTED_ENTRIES == 0) stream_note_state_size(s);
	if (s->machine.seqs.last_seq != seq_before) reads_note_entry(s, index, seq_before, s->machine.seqs.last_seq);
	if (s->leading) stream_inflight_batch_applied(s, index);
	if (s->machine.subjects.to_free) stream_free_purged(s, head.record_count);
	if (s->applied) s->applied(s->applied_arg);
	return true;
}

static bool stream_on_apply(void *owner, uint64_t index, uint64_t term, struct slice body)
{
	struct buf room = { 0 };
	const bool is_known = stream_apply_plain(owner, index, packing_plain_body(owner, index, term, body, &room));
	buf_deinit(&room);
	return is_known;
}

enum { CAPTURE_WORK = 500 * 1000 }; /* per turn, about nanoseconds */

void stream_capture_begin(struct stream *s, struct state_batch *batch, bool all)
{
	machine_capture(&s->machine, batch, all);
}

static void stream_on_capture(void *owner, struct state_batch *batch) { stream_capture_begin(owner, batch, false); }

static bool stream_on_capture_more(void *owner, struct state_batch *batch)
{
	struct stream *s = owner;
	uint64_t work = CAPTURE_WORK;
	const bool is_complete = machine_capture_more(&s->machine, batch, &work);
	if (s->machine.subjects.to_free) fair_step_queue(s->options.share, &s->free_step);
	return is_complete;
}

static void stream_on_checkpointed(void *owner, uint64_t index)
{
	struct stream *s = owner;
	(void)index;
	machine_checkpointed(&s->machine);
}

static void propose_catalogue_config(struct stream *s);

/* Until the first configuration of the log is applied, the machine has a placeholder (forget_revision). */
bool stream_awaits_config(const struct stream *s)
{
	return s->is_elected && !s->leading && s->catalogue_config.revision && !s->machine.config.revision;
}

static void stream_set_leading(struct stream *s, bool leading)
{
	ASSERT(!leading || !stream_awaits_config(s));
	s->leading = leading;
	s->leader_since_ns = s->leading ? io_wall_ns(s->options.io) : 0;
	s->inherited_seq = s->machine.seqs.last_seq;
	s->complete_ns = 0;
	clock_lead(s);
	tombstones_reset(s);
	stream_inflight_reset(s);
	subject_limit_reset(s);
	holds_end_all(s);
	finished_evict_stop(s);
	job_waiters_wake_in(&s->machine.waiters, 0, UINT64_MAX);
	if (s->machine.consumers) s->machine.consumers->lead(s->machine.consumers_arg, s->leading);
	if (s->leading) {
		limits_reset(s);
		propose_catalogue_config(s);
		stream_propose_first_seq(s);
		limits_enforce(s);
		subject_limit_check_all(s);
	}
	if (s->applied) s->applied(s->applied_arg);
}

/* Every writer checks `leading`, so none builds or admits a record before these steps are applied:
 *
 *   elected ─> [the first configuration] ─> [the skip of a put-back] ─> leading */
void stream_prepare_leading(struct stream *s)
{
	if (!s->is_elected || s->leading) return;
	if (stream_awaits_config(s))
		propose_catalogue_config(s);
	else if (stream_is_skip_due(s))
		stream_on_put_back(s);
	else
		stream_set_leading(s, true);
}

static void stream_on_lead(void *owner, bool leading, uint64_t term)
{
	struct stream *s = owner;
	s->term = term;
	s->is_elected = leading && !s->closing;
	stream_set_leading(s, s->is_elected && !stream_awaits_config(s) && !stream_is_skip_due(s));
	stream_prepare_leading(s);
}

static uint64_t stream_on_state_hash(void *owner)
{
	struct stream *s = owner;
	return stream_hash(s);
}

static void stream_on_rebuild(void *owner, uint64_t index, struct slice body)
{
	(void)index;
	rebuild_add_entry(owner, body);
}

static void stream_on_rebuilt(void *owner) { rebuild_done(owner); }

static void stream_on_gap(void *owner) { rebuild_gap(owner); }

static void stream_on_accepted(void *owner, uint64_t index, uint64_t seq_bound, struct state_batch *batch)
{
	rebuild_capture(owner, index, seq_bound, batch);
}

static void stream_on_remedy(void *owner, struct buf *command)
{
	buf_append_str(command, "thebes station recover ");
	words_append_name(command, ((struct stream *)owner)->catalogue_config.name);
}

static uint64_t stream_on_memory_bytes(void *owner) { return stream_memory_bytes(owner); }

static const struct group_ops stream_group_ops = {
	.load = stream_on_load,
	.unload = stream_on_unload,
	.take = stream_on_take,
	.drop = stream_on_drop,
	.apply = stream_on_apply,
	.entry_is_dead = kept_entry_is_dead,
	.capture = stream_on_capture,
	.capture_more = stream_on_capture_more,
	.checkpointed = stream_on_checkpointed,
	.live = kept_in_span,
	.backlog = kept_backlog,
	.live_next = kept_next,
	.indexed_run = kept_indexed_run,
	.erase_next = secure_erase_next,
	.erasing = secure_erase_begin,
	.erased = secure_erase_done,
	.memory_bytes = stream_on_memory_bytes,
	.job_holding = finished_holding,
	.lead = stream_on_lead,
	.state_hash = stream_on_state_hash,
	.rebuild = stream_on_rebuild,
	.rebuilt = stream_on_rebuilt,
	.gap = stream_on_gap,
	.accepted = stream_on_accepted,
	.remedy = stream_on_remedy,
	.is_summary_key = snapshot_summary_has_key,
	.compare_summary = snapshot_summary_compare,
	.joins_by_snapshot = true, /* the log of a stream from a single node does not begin with its configuration */
};

/* ---- without a group ---- */

enum err stream_offline_load(struct stream *s, struct state *state, uint64_t index)
{
	struct group_load l = { .state = state, .group = s->options.group, .index = index };
	ASSERT(s->options.replica == STREAM_REPLICA_NONE);
	enum err e = stream_on_load(&l);
	if (e == OK) e = stream_on_take(s, &l);
	stream_on_drop(&l);
	return e;
}

bool stream_offline_apply(struct stream *s, uint64_t index, struct slice body)
{
	return stream_on_apply(s, index, 0, body);
}

bool stream_offline_indexed_run(struct stream *s, uint64_t from, uint64_t to, struct group_seqs *run)
{
	return kept_indexed_run(s, from, to, run);
}

/* ---- the catalogue's configuration, when it is newer than the group's ---- */

static void propose_catalogue_config(struct stream *s);

static void config_done(struct stream_req *r)
{
	struct stream *s = CONTAINER_OF(r, struct stream, config_req);
	s->config_proposed = false;
	if (r->result == OK && s->leading) propose_catalogue_config(s);
	if (r->result == OK) stream_prepare_leading(s);
	if (r->result != OK && s->is_elected) io_timer_start(s->options.io, &s->config_timer, SECONDS(1));
}

/* The log has refused the configuration, as with a full disk. A stream without one gets no request that would end a turn. */
static void config_timer_fire(struct io_timer *t)
{
	struct stream *s = CONTAINER_OF(t, struct stream, config_timer);
	stream_prepare_leading(s);
	if (s->leading && s->applied) s->applied(s->applied_arg);
}

static void propose_catalogue_config(struct stream *s)
{
	/* A restore comes first in the life of a stream: of two configurations, the one with its mark is the older. */
	bool is_restoring = s->machine.config.is_restoring;
	if (!is_restoring && (s->options.keeps_config || s->catalogue_config.is_restoring)) return;
	if (s->config_proposed || stream_config_is_applied(s)) return;
	s->config_req = (struct stream_req) { .done = config_done };
	s->config_proposed = stream_propose_config(s, &s->catalogue_config, &s->config_req) == OK;
	if (!s->config_proposed) io_timer_start(s->options.io, &s->config_timer, SECONDS(1));
}

void stream_set_catalogue_config(struct stream *s, const struct stream_config *c)
{
	stream_config_deinit(&s->catalogue_config);
	stream_config_copy(&s->catalogue_config, c);
	s->options.keeps_config = false;
	if (s->leading) propose_catalogue_config(s);
	if (s->options.replica != STREAM_REPLICA_NONE) return;
	stream_config_deinit(&s->machine.config);
	stream_config_copy(&s->machine.config, c);
}

const struct stream_config *stream_catalogue_config(const struct stream *s) { return &s->catalogue_config; }

/* An update that changes only the zone of a start time has to be applied too. */
static bool configs_are_declared_alike(const struct stream_config *a, const struct stream_config *b)
{
	if (!stream_config_equal(a, b)) return false;
	for (size_t i = 0; i < a->source_count; i++)
		if (strcmp(a->sources[i].start_time.text, b->sources[i].start_time.text) != 0) return false;
	return true;
}

bool stream_config_is_applied(const struct stream *s)
{
	uint64_t applied = s->machine.config.revision, wanted = s->catalogue_config.revision;
	if (applied || wanted) return applied >= wanted;
	return configs_are_declared_alike(&s->machine.config, &s->catalogue_config);
}

bool stream_take_config_changed(struct stream *s)
{
	bool changed = s->machine.config_changed;
	s->machine.config_changed = false;
	return changed;
}

void stream_on_applied(struct stream *s, void (*applied)(void *arg), void *arg)
{
	s->applied = applied;
	s->applied_arg = arg;
}

void stream_on_marker(struct stream *s, enum err (*store)(void *arg, const struct stream_publish *m), void *arg)
{
	s->store_marker = store;
	s->store_marker_arg = arg;
}

/* ---- life ---- */

static struct slice inflight_subject_key(const void *item)
{
	const struct inflight_subject *a = item;
	return slice_of(a->name, a->n);
}

enum err stream_open(const struct stream_options *o, const struct stream_config *config, struct stream **out)
{
	struct stream *s = NEW(struct stream);
	s->options = *o;
	stream_config_copy(&s->catalogue_config, config);
	mem_quota_init(&s->memory, o->memory, 0);
	machine_init(&s->machine, config, io_random_u64(o->io));
	forget_revision(s);
	list_init(&s->inflight.batches);
	map_init(&s->inflight.subjects, io_random_u64(o->io), inflight_subject_key);
	job_ids_inflight_init(&s->inflight.jobs, s->inflight.subjects.seed);
	list_init(&s->finds);
	list_init(&s->subject_scans);
	list_init(&s->views);
	list_init(&s->holds);
	list_init(&s->subject_limit.queue);
	list_init(&s->subject_limit.refused);
	list_init(&s->syncs);
	list_init(&s->unconfirmed);
	s->free_step.run = stream_free_subjects;
	s->config_timer.fire = config_timer_fire;
	s->skip.timer.fire = stream_skip_timer_fired;
	stream_deferred_init(s);
	limits_init(s);
	expire_init(s);
	reads_init(s);
	*out = s;
	if (o->attach) o->attach(o->user, s);
	if (o->replica == STREAM_REPLICA_NONE) return OK;
	enum err e;
	if (o->make_members) {
		e = group_make(
			o->groups, o->group, o->make_members, o->make_member_count, &stream_group_ops, s, &s->group);
	} else if (o->replica == STREAM_REPLICA_LATE) {
		e = group_open_late(o->groups, o->group, &stream_group_ops, s, &s->group);
	} else {
		e = group_open(o->groups, o->group, &stream_group_ops, s, &s->group);
	}
	if (e != OK) {
		s->group = NULL;
		stream_free(s);
		*out = NULL;
	}
	return e;
}

static void stream_group_closed(void *owner)
{
	struct stream *s = owner;
	s->group = NULL;
	if (s->closed) s->closed(s->closed_arg);
}

static void closed_fire(struct io_timer *t) { stream_group_closed(CONTAINER_OF(t, struct stream, close_timer)); }

void stream_close(struct stream *s, bool is_deleted, void (*closed)(void *arg), void *arg)
{
	ASSERT(!s->closing);
	s->closing = true;
	s->closed = closed;
	s->closed_arg = arg;
	stream_on_lead(s, false, s->term);
	syncs_run(s);
	views_lose_all(s);
	reads_cancel_all(s, ERR_CLOSED);
	finds_cancel_all(s);
	subject_scans_cancel_all(s);
	if (s->group) {
		group_close(s->group, is_deleted, stream_group_closed);
		return;
	}
	s->close_timer.fire = closed_fire;
	io_timer_start(s->options.io, &s->close_timer, 0);
}

void stream_free(struct stream *s)
{
	if (!s) return;
	stream_inflight_reset(s);
	subject_limit_reset(s);
	syncs_deinit(s);
	views_lose_all(s);
	holds_end_all(s);
	rebuild_free(s);
	io_timer_stop(s->options.io, &s->inflight.deferred_timer);
	fair_step_cancel(&s->free_step);
	io_timer_stop(s->options.io, &s->close_timer);
	io_timer_stop(s->options.io, &s->config_timer);
	io_timer_stop(s->options.io, &s->skip.timer);
	io_timer_stop(s->options.io, &s->dead_leader.timer);
	finished_evict_stop(s);
	age_search_reset(&s->clock.oldest);
	clock_review_reset(s);
	limits_deinit(s);
	expire_deinit(s);
	tombstones_deinit(s);
	reads_deinit(s);
	map_deinit(&s->inflight.subjects);
	job_ids_inflight_deinit(&s->inflight.jobs);
	if (s->counted_job_bytes) job_ids_count_bytes(s, 0);
	payload_hasher_deinit(&s->hasher);
	buf_deinit(&s->inflight.last_id);
	mem_free(s->tier_problem);
	machine_deinit(&s->machine);
	erasures_deinit(&s->erasing);
	stream_config_deinit(&s->catalogue_config);
	mem_quota_release(&s->memory, s->memory.used_bytes); /* after a simulated crash no request completes */
	mem_free(s);
}

void stream_consumers_set(struct stream *s, const struct stream_consumer_ops *ops, void *arg)
{
	s->machine.consumers = ops;
	s->machine.consumers_arg = arg;
}

/* ---- state ---- */

struct step_share *stream_step_share(const struct stream *s) { return s->options.share; }

const struct stream_config *stream_config(const struct stream *s) { return &s->machine.config; }
int64_t stream_created_ns(const struct stream *s) { return s->options.created_ns; }
struct group *stream_group(const struct stream *s) { return s->group; }
bool stream_is_leader(const struct stream *s) { return s->leading; }
const char *stream_expr_checks_refusal(const struct stream *s)
{
	return log_expr_checks_refusal(s->options.groups->log);
}
uint64_t stream_leader_term(const struct stream *s) { return s->leading ? s->term : 0; }

const char *stream_doubt(const struct stream *s)
{
	return s->group && !s->closing && group_is_read_only(s->group) ? group_problem(s->group) : NULL;
}

/* Entries behind a gap are not applied, so the newest message is unknown. */
const char *stream_doubt_about(const struct stream *s, uint64_t seq)
{
	const char *doubt = stream_doubt(s);
	struct group_status g;
	if (!doubt || (seq && seq <= s->machine.seqs.last_seq)) return NULL;
	group_status(s->group, &g);
	return g.lost_to == 0 || g.lost_to > g.applied ? doubt : NULL;
}

uint64_t stream_hash(const struct stream *s)
{
	const struct machine *m = &s->machine;
	uint64_t hash = m->hash ^ m->dead_letters.hash ^ m->job_ids.hash;
	return m->consumers ? hash ^ m->consumers->hash(m->consumers_arg) : hash;
}

void stream_state(const struct stream *s, struct stream_state *out)
{
	const struct machine *m = &s->machine;
	const uint64_t unused_count = seq_index_deleted_count(&m->seqs);
	*out = (struct stream_state) {
		.msgs = m->seqs.live,
		.bytes = m->seqs.bytes,
		.first_seq = m->seqs.first_seq,
		.last_seq = m->seqs.last_seq,
		.deleted_count =
			unused_count - u64_min(unused_count, stream_skipped_in(s, m->seqs.first_seq, m->seqs.last_seq)),
		.skipped_count = stream_skipped_in(s, 1, m->seqs.last_seq),
		.subject_count = m->subjects.table.count,
		.first_time_ns = m->seqs.live == 0  ? 0
				 : m->first_time_ns ? m->first_time_ns
						    : limits_first_time_ns(s),
		.last_time_ns = m->last_time_ns,
		.scheduled_count =
			(m->config.is_mirror ? 0 : m->schedules.count) + m->delayed.count - stream_recurring_count(s),
		.delayed_count = m->delayed.count - stream_recurring_count(s),
		.recurring_count = stream_recurring_count(s),
		.consumer_count = m->consumers ? m->consumers->count(m->consumers_arg) : 0,
	};
}

int64_t stream_leader_since_ns(const struct stream *s) { return s->leader_since_ns; }

bool stream_is_live(const struct stream *s, uint64_t seq) { return seq_index_is_live(&s->machine.seqs, seq); }
uint64_t stream_live_mask(const struct stream *s, uint64_t first) { return seq_index_mask(&s->machine.seqs, first); }

void stream_apply_remove(struct stream *s, uint64_t seq, struct slice subject, uint64_t bytes)
{
	machine_remove(&s->machine, seq, subject, bytes);
}

void stream_turn_end(struct stream *s)
{
	if (s->options.replica == STREAM_REPLICA_NONE) return;
	if (s->leading && s->catalogue_config.revision) propose_catalogue_config(s); /* the log may have refused it */
	if (s->leading) clock_turn_end(s);
	if (s->leading) limits_enforce(s);
	expire_run(s);
	dead_letters_turn_end(s);
	if (s->machine.finished.by_seq.count && s->leading) finished_evict(s);
	subject_limit_enforce(s);
	syncs_run(s);
	stream_propose_deferred(s);
	if (!limits_wait_for_read(s)) stream_flush(s);
	if (s->closing) return;
	reads_first_time(s);
	if (s->machine.erasures.count) group_erase(s->group);
	/* At the end of the turn, not while applying: the log then gets one report for many entries. */
	if (s->machine.seqs.live == 0 && s->machine.dead_letters.state.count == 0 && s->machine.delayed.count == 0 &&
		s->machine.finished.by_seq.count == 0 && views_next_pinned(s, 1) == 0)
		group_trim(s->group, s->machine.index);
}
