/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's view of job ids: the replicated table together with the claims and resends in flight, and the memory
 * that the voters have left for ids. */
#include "stream_internal.h"

#include "thebes/js_settings.h"
#include "thebes/stream/schedules.h"

struct inflight_job {
	struct list link;
	struct fingerprint id;
	uint64_t seq, bytes;
	bool is_delayed;
	uint32_t subject_n;
	uint8_t subject[]; /* with `bytes`, for the record that replaces the job */
};

bool stream_config_has_job_ids(const struct stream_config *c)
{
	return c->retention == STREAM_INTEREST && !c->is_mirror && stream_config_is_of_station(c);
}

/* ---- claims in flight ---- */

static struct slice inflight_job_key(const void *item)
{
	const struct inflight_job *job = item;
	return slice_of(&job->id, sizeof job->id);
}

static void inflight_job_free(struct job_ids_inflight *jobs, struct inflight_job *job)
{
	if (map_get(&jobs->by_id, inflight_job_key(job)) == job) (void)map_del(&jobs->by_id, inflight_job_key(job));
	list_remove(&job->link);
	mem_free(job);
	ASSERT(!list_is_empty(&jobs->by_seq) || jobs->by_id.count == 0);
}

void job_ids_inflight_init(struct job_ids_inflight *jobs, uint64_t seed)
{
	list_init(&jobs->by_seq);
	map_init(&jobs->by_id, seed, inflight_job_key);
}

void job_ids_inflight_deinit(struct job_ids_inflight *jobs)
{
	LIST_EACH_SAFE (node, &jobs->by_seq) mem_free(CONTAINER_OF(node, struct inflight_job, link));
	map_deinit(&jobs->by_id);
}

void job_ids_add_proposed(struct stream *s, const struct record *r, struct fingerprint id)
{
	struct job_ids_inflight *jobs = &s->inflight.jobs;
	ASSERT(r->flags & MACHINE_JOB_ID && fingerprint_is_set(id));
	/* Claims are forgotten from both ends, by their sequence. */
	ASSERT(list_is_empty(&jobs->by_seq) ||
		CONTAINER_OF(jobs->by_seq.prev, struct inflight_job, link)->seq < r->seq);

	struct inflight_job *job = mem_alloc(sizeof *job + r->subject.n);
	*job = (struct inflight_job) { .id = id,
		.seq = r->seq,
		.bytes = machine_msg_bytes(&s->machine, r),
		.is_delayed = r->kind == RECORD_DELAYED,
		.subject_n = (uint32_t)r->subject.n };
	memcpy(job->subject, r->subject.p, r->subject.n);
	list_push_back(&jobs->by_seq, &job->link);
	(void)map_put(&jobs->by_id, job);
}

void job_ids_forget_applied(struct stream *s)
{
	struct job_ids_inflight *jobs = &s->inflight.jobs;
	LIST_EACH_SAFE (node, &jobs->by_seq) {
		struct inflight_job *job = CONTAINER_OF(node, struct inflight_job, link);
		if (job->seq > s->machine.seqs.last_seq) return;
		inflight_job_free(jobs, job);
	}
}

void job_ids_take_back(struct stream *s, uint64_t last_seq)
{
	struct job_ids_inflight *jobs = &s->inflight.jobs;
	while (!list_is_empty(&jobs->by_seq)) {
		struct inflight_job *job = CONTAINER_OF(jobs->by_seq.prev, struct inflight_job, link);
		if (job->seq <= last_seq) break;
		inflight_job_free(jobs, job);
	}

	/* A job whose replacement was refused has its id again. */
	LIST_EACH (node, &jobs->by_seq) (void)map_put(&jobs->by_id, CONTAINER_OF(node, struct inflight_job, link));
}

/* ---- resends in flight: applying them checks the id, so a later claim has to see them ---- */

void job_ids_note_resends(struct stream *s, const uint64_t *letter_ids, size_t count)
{
	for (size_t i = 0; s->machine.job_ids.count && i < count; i++) {
		const struct dead_letter *l = dead_letters_get(&s->machine.dead_letters, letter_ids[i]);
		if (l && stream_has_job_id(s, l->seq)) array_push(&s->open->resent, l->seq);
	}
}

static bool job_has_id(const struct stream *s, uint64_t seq, struct fingerprint id)
{
	return fingerprint_eq(stream_job_fingerprint(s, seq), id);
}

static uint64_t batch_find_resend(const struct stream_batch *b, struct fingerprint id)
{
	ARRAY_EACH (seq, &b->resent)
		if (job_has_id(b->stream, *seq, id)) return *seq;
	return 0;
}

static bool dead_job_will_resend(const struct dead_letters *d, uint64_t seq)
{
	const struct dead_job *job = &d->state.job;
	for (const struct dead_entry *e = sorted_map_get(&d->by_seq, seq); e; e = e->next_of_seq) {
		const bool is_ahead = e->letter.id >= job->next_id && e->letter.id <= job->last_id;
		if (is_ahead && e->letter.group.n && dead_letter_matches(&e->letter, &job->filter)) return true;
	}
	return false;
}

/* The steps of a bulk resend name no dead letters, so all that it has yet to reach count. */
static uint64_t dead_job_find_resend(const struct stream *s, struct fingerprint id)
{
	const struct dead_letters *d = &s->machine.dead_letters;
	if (d->state.job.state != DEAD_JOB_RUNNING || d->state.job.action != DEAD_JOB_TO_GROUP) return 0;

	const struct reused_id *reused = job_table_reused(&s->machine.job_ids, id);
	for (size_t at = 0; reused && at < reused->older.n; at += sizeof(uint64_t))
		if (dead_job_will_resend(d, le64_get(reused->older.p + at))) return le64_get(reused->older.p + at);
	const uint64_t newest_seq = job_table_newest(&s->machine.job_ids, id);
	return dead_job_will_resend(d, newest_seq) ? newest_seq : 0;
}

/* Returns the sequence of a dead job with the id that is about to be resent; 0: none. */
static uint64_t job_ids_find_resend(const struct stream *s, struct fingerprint id)
{
	uint64_t seq = s->open ? batch_find_resend(s->open, id) : 0;
	LIST_EACH (node, &s->inflight.batches)
		if (seq == 0) seq = batch_find_resend(CONTAINER_OF(node, struct stream_batch, link_by_inflight), id);
	return seq ? seq : dead_job_find_resend(s, id);
}

/* ---- queries ---- */

static struct job_id_holder job_ids_find_latest(const struct stream *s, struct fingerprint id)
{
	const struct map *by_id = &s->inflight.jobs.by_id;
	const struct inflight_job *job = by_id->count ? map_get(by_id, slice_of(&id, sizeof id)) : NULL;
	const bool is_in_flight = job && job->seq > s->machine.seqs.last_seq;
	if (!is_in_flight || diag_fault(s->options.diag, FAULT_bug_job_ids_in_flight_unseen))
		return job_ids_find(&s->machine, id);
	return (struct job_id_holder) { job->is_delayed ? JOB_ID_DELAYED : JOB_ID_QUEUED, job->seq, true };
}

static bool dead_job_has_lost_id(const struct dead_letters *d, uint64_t seq)
{
	for (const struct dead_entry *e = sorted_map_get(&d->by_seq, seq); e; e = e->next_of_seq)
		if (e->letter.is_id_reused) return true;
	return false;
}

struct job_id_holder stream_find_job_id(const struct stream *s, struct slice id)
{
	const struct job_id_holder holder = job_ids_find_latest(s, fingerprint_of_id(id));
	const bool is_former =
		holder.state == JOB_ID_DEAD && dead_job_has_lost_id(&s->machine.dead_letters, holder.seq);
	return is_former ? (struct job_id_holder) { .state = JOB_ID_UNKNOWN } : holder;
}

struct job_id_holder stream_request_job_id(const struct stream *s, struct stream_publish *m, struct slice id)
{
	m->job_fingerprint = fingerprint_of_id(id);
	const struct job_id_holder holder = job_ids_find_latest(s, m->job_fingerprint);
	const bool may_have_dead =
		holder.state == JOB_ID_DEAD ||
		(holder.state == JOB_ID_FINISHED && job_table_reused(&s->machine.job_ids, m->job_fingerprint));
	if (!may_have_dead || diag_fault(s->options.diag, FAULT_bug_job_resends_unseen)) return holder;

	const uint64_t resent_seq = job_ids_find_resend(s, m->job_fingerprint);
	return resent_seq ? (struct job_id_holder) { .state = JOB_ID_QUEUED, .seq = resent_seq } : holder;
}

struct slice stream_inflight_job(const struct stream *s, struct fingerprint id, uint64_t *bytes)
{
	const struct inflight_job *job = map_get(&s->inflight.jobs.by_id, slice_of(&id, sizeof id));
	ASSERT(job != NULL);
	*bytes = job->bytes;
	return slice_of(job->subject, job->subject_n);
}

struct fingerprint stream_job_fingerprint(const struct stream *s, uint64_t seq)
{
	const struct job_entry *e = job_table_get(&s->machine.job_ids, seq);
	return e ? e->id : (struct fingerprint) { 0 };
}

bool stream_has_job_id(const struct stream *s, uint64_t seq) { return job_table_get(&s->machine.job_ids, seq) != NULL; }

struct job_id_holder stream_job_id_rival(const struct stream *s, uint64_t seq)
{
	const struct job_entry *e = job_table_get(&s->machine.job_ids, seq);
	const struct job_id_holder none = { .state = JOB_ID_UNKNOWN },
				   holder = e ? job_ids_find_latest(s, e->id) : none;
	return job_id_is_taken(holder) && holder.seq != seq ? holder : none;
}

uint64_t stream_job_id_count(const struct stream *s) { return s->machine.job_ids.count; }

bool stream_has_taken_job_ids(const struct stream *s)
{
	return !list_is_empty(&s->inflight.jobs.by_seq) || job_ids_are_taken(&s->machine);
}

/* ---- restores ---- */

/* A region's copy has neither the retention nor the mirror of its origin, except in its frozen settings.
 *
 * After a change to retention ack, the first jobs may arrive before these settings. The origin refuses the header until
 * then, so a job that is newer than the copy proves the change. An older one may date from when it was a mirror. */
static bool stream_restores_job_ids(struct stream *s, int64_t time_ns)
{
	const struct stream_config *c = &s->machine.config;
	if (!c->frozen_settings) return stream_config_has_job_ids(c);

	const uint64_t hash = hash_bytes(c->frozen_settings, strlen(c->frozen_settings), 0);
	if (hash != s->thawed.settings_hash) {
		struct stream_config thawed = { 0 };
		const struct stream_config *origin = stream_config_shown(c, &thawed);
		s->thawed.settings_hash = hash;
		s->thawed.has_job_ids = stream_config_has_job_ids(origin);
		s->thawed.checks_job_ids = !origin->is_mirror && stream_config_is_of_station(origin);
		stream_config_deinit(&thawed);
	}
	return s->thawed.has_job_ids || (s->thawed.checks_job_ids && time_ns > s->options.created_ns);
}

/* Copies carry the id under another name, so the header alone decides. */
static bool restored_msg_claims_id(struct stream *s, struct slice headers, int64_t time_ns)
{
	return !job_id_problem(header_job_id(headers)) && stream_restores_job_ids(s, time_ns);
}

void job_ids_flag_restored(struct stream *s, struct record *r, struct slice headers)
{
	if (restored_msg_claims_id(s, headers, r->time_ns)) r->flags |= MACHINE_JOB_ID;
}

bool stream_may_restore_job_id(struct stream *s, struct slice headers, struct js_error *e)
{
	return !restored_msg_claims_id(s, headers, 0) || stream_job_ids_may_grow(s, e);
}

/* ---- memory ---- */

void job_ids_count_bytes(struct stream *s, uint64_t bytes)
{
	if (s->options.groups) s->options.groups->job_bytes += bytes - s->counted_job_bytes;
	s->counted_job_bytes = bytes;
}

static struct job_shortage stream_job_shortage(const struct stream *s)
{
	const uint64_t inflight_bytes = (uint64_t)s->inflight.jobs.by_id.count * JOB_ID_COST_BYTES;
	return s->group ? group_job_shortage(s->group, inflight_bytes) : (struct job_shortage) { JOB_SHARE_FREE, NULL };
}

bool stream_job_ids_may_grow(const struct stream *s, struct js_error *e)
{
	const struct job_shortage shortage = stream_job_shortage(s);
	if (shortage.share != JOB_SHARE_FULL) return true;
	return e && js_error_set(e, JS_JOB_IDS_FULL, "%s", shortage.node_name);
}
