/* SPDX-License-Identifier: Apache-2.0 */
/* Reads messages by sequence. The index has the next live sequence that may match. Recent entries are in memory,
 * older ones are read from disk in chunks, and released ones from their tier in parts. The log verifies chunks; this file verifies all other records. */
#include "compress.h"
#include "stream_internal.h"

#include "thebes/raft_repair.h"
#include "thebes/record_verified.h"
#include "thebes/stream/read_end.h"
#include "thebes/stream/view.h"
#include "thebes/wire.h"

enum {
	PINNED_MAX = 16,    /* chunks that the messages of one read may lie in */
	TIER_PARTS_MAX = 4, /* the same for the parts of a tier */
	ATTEMPTS_MAX = 64,  /* reads from disk for the same sequence */
};

enum { STEP_ENTRIES = 32 }; /* before other work continues */
enum { SKIP_WORK = 40 };    /* as LOOK_WORK: a record that does not match */

static_assert((int)STREAM_BLOCK_SEQS == (int)SEQ_BLOCK_SEQS, "stream.h names the size of a block");

uint64_t stream_next_stored(const struct stream *s, uint64_t from)
{
	uint64_t live = seq_index_next(&s->machine.seqs, from, NULL, NULL), held = machine_next_held(&s->machine, from);
	return held && (live == 0 || held < live) ? held : live;
}

uint64_t stream_skip_gap_before(const struct stream *s, uint64_t end)
{
	const struct seq_block *k = end ? seq_index_block_until(&s->machine.seqs, (end - 1) >> SEQ_BLOCK_SHIFT) : NULL;
	return k ? u64_min(end - 1, k->number << SEQ_BLOCK_SHIFT | (SEQ_BLOCK_SEQS - 1)) + 1 : 0;
}

/* ---- positions of entries ---- */

void reads_init(struct stream *s)
{
	list_init(&s->reads);
	chunks_init(s);
}

static void recent_pop(struct stream *s)
{
	record_table_deinit(&s->recent.entries[s->recent.at].table);
	s->recent.at = (s->recent.at + 1) % s->recent.cap;
	s->recent.count--;
}

void reads_forget_entries(struct stream *s)
{
	while (s->recent.count) recent_pop(s);
}

void reads_note_entry(struct stream *s, uint64_t index, uint64_t seq_before, uint64_t seq_last)
{
	if (s->recent.count == s->recent.cap && s->recent.cap < RECENT_MAX) {
		uint32_t cap = s->recent.cap ? s->recent.cap * 2 : 16;
		struct recent_entry *grown = mem_alloc(cap * sizeof *grown);
		for (uint32_t i = 0; i < s->recent.count; i++)
			grown[i] = s->recent.entries[(s->recent.at + i) % s->recent.cap];
		mem_free(s->recent.entries);
		s->recent.entries = grown;
		s->recent.cap = cap;
		s->recent.at = 0;
	}
	if (s->recent.count == s->recent.cap) recent_pop(s);
	s->recent.entries[(s->recent.at + s->recent.count++) % s->recent.cap] =
		(struct recent_entry) { .index = index, .seq_before = seq_before, .seq_last = seq_last };
}

/* Returns the recent entry with seq, or NULL. */
static struct recent_entry *recent_find(struct stream *s, uint64_t seq)
{
	uint32_t low = 0, high = s->recent.count;
	while (low < high) {
		uint32_t mid = (low + high) / 2;
		struct recent_entry *e = &s->recent.entries[(s->recent.at + mid) % s->recent.cap];
		if (seq > e->seq_last) {
			low = mid + 1;
		} else if (seq <= e->seq_before) {
			high = mid;
		} else {
			return e;
		}
	}
	return NULL;
}

/* ---- collecting messages from entries ---- */

struct expanded { /* the payload of a message that is stored compressed */
	struct expanded *next;
	uint8_t bytes[];
};

struct read_work {
	struct stream *stream;
	struct stream_read *read;
	struct log_read_req log;
	struct io_task task;
	struct fair_step step;
	uint64_t generation;                     /* of the chunks, when the log had read its entries */
	struct chunk *pinned[PINNED_MAX];        /* msgs point into them */
	struct tier_part *parts[TIER_PARTS_MAX]; /* shared (ref): the same for messages in a tier */
	struct tier_wait tier_wait;
	struct tier_object awaited;
	uint32_t pinned_count, part_count, cap, attempts;
	struct expanded *expanded; /* owned: msgs point into them, too */
	bool continued;            /* the log reads on behind a chunk, not at the sequence */
	bool with_pinned;
	struct record_place place;    /* of the record that is being collected */
	read_candidate_fn *candidate; /* NULL: by the filters */
	uint64_t end;                 /* stream_read_end_at; 0: none */
	uint64_t attempted_seq, bytes;
};

static struct read_work *work_of(struct stream *s, struct stream_read *r)
{
	if (!r->work) {
		struct read_work *w = NEW(struct read_work);
		w->stream = s;
		w->read = r;
		r->work = w;
		r->msgs = NULL;
		r->count = 0;
		r->next = r->from;
	}
	return r->work;
}

static bool is_full(const struct stream_read *r, const struct read_work *w)
{
	if (w->end && r->next >= w->end) return true;
	return r->count >= r->max_msgs || (r->count && r->max_bytes && w->bytes >= r->max_bytes);
}

static struct read_wants wants_of(const struct read_work *w)
{
	const struct stream_read *r = w->read;
	return (struct read_wants) { r->filters, r->filter_count, w->end, r->is_exact || r->with_dead || w->candidate };
}

/* Sets *payload to the original one. Returns false if it is damaged. */
static bool gather_payload(struct read_work *w, const struct record *m, struct slice *payload)
{
	*payload = m->payload;
	if (!(m->flags & RECORD_COMPRESSED)) return true;
	if (!payload_is_valid(m)) return false;
	size_t n = payload_bytes(m);
	struct expanded *x = mem_alloc(sizeof *x + n);
	x->next = w->expanded;
	w->expanded = x;
	*payload = slice_of(x->bytes, n);
	return payload_expand(m, x->bytes);
}

static bool gather_msg(struct stream_read *r, struct read_work *w, const struct record *m)
{
	struct slice payload;
	if (!gather_payload(w, m, &payload)) return false;
	if (r->count == w->cap) {
		w->cap = w->cap ? w->cap * 2 : 4;
		r->msgs = mem_realloc(r->msgs, w->cap * sizeof *r->msgs);
	}
	r->msgs[r->count++] =
		(struct stream_msg) { m->seq, m->time_ns, m->subject, m->headers, payload, m->lineage, w->place };
	w->bytes += m->subject.n + m->headers.n + payload.n;
	return true;
}

/* Collects a message whether or not it is live. */
static enum err gather_kept(struct stream_read *r, struct record *m)
{
	struct slice reason;
	if (m->kind == RECORD_SKIP || m->flags & RECORD_ERASED) return ERR_CORRUPT;
	if (m->kind == RECORD_REJECTED && !rejected_split(m->headers, &reason, &m->headers)) return ERR_CORRUPT;
	return gather_msg(r, r->work, m) ? OK : ERR_CORRUPT;
}

/* Collects the matching messages among records that begin at this offset of their entry's body. */
static enum err gather_records(
	struct stream *s, struct stream_read *r, struct slice records, size_t offset, struct entry_view entry)
{
	struct read_work *w = r->work;
	const size_t end = offset + records.n;
	struct record m;
	enum err e = OK;
	while (e == OK && !is_full(r, w)) {
		const size_t left = records.n;
		e = entry.is_verified ? record_next_verified(&records, &m) : record_next(&records, &m);
		if (e != OK) break;
		if (m.seq == 0 || m.seq < r->next || !record_takes_seq(&m)) continue;
		r->next = m.seq + 1;
		w->place.offset = (uint32_t)(end - left);
		w->place.bytes = entry.is_in_log ? (uint32_t)(left - records.n) : 0;
		if (r->is_exact && r->count == 0)
			e = m.seq == r->from ? gather_kept(r, &m) : ERR_CORRUPT;
		else if ((r->with_dead && machine_holds(&s->machine, m.seq)) ||
			 (w->with_pinned && views_pin_in(s, m.seq, m.seq)))
			e = gather_kept(r, &m);
		else if (m.kind == RECORD_MSG && stream_is_live(s, m.seq) &&
			 filters_match(r->filters, r->filter_count, m.subject) && !gather_msg(r, w, &m))
			return ERR_CORRUPT;
	}
	return e == ERR_EOF ? OK : e;
}

/* Collects the matching messages of a command. ERR_CORRUPT: the log's checksums are right, but the records are not. */
static enum err gather(struct stream *s, struct stream_read *r, struct entry_view entry)
{
	struct read_work *w = r->work;
	struct slice records;
	const enum err e = batch_seek(entry.body, entry.table, r->next, &records);
	if (e != OK) return e == ERR_EOF ? OK : e;

	w->place = (struct record_place) { .body_bytes = (uint32_t)entry.body.n };
	if (entry.is_in_log) w->place.body_crc = le32_get(entry.body.p - ENTRY_HEAD_BYTES + 4);
	return gather_records(s, r, records, (size_t)(records.p - entry.body.p), entry);
}

static void pin_chunk(struct read_work *w, struct chunk *c)
{
	for (uint32_t i = 0; i < w->pinned_count; i++)
		if (w->pinned[i] == c) return;
	w->pinned[w->pinned_count++] = c;
	chunk_ref(c);
}

static void unpin_chunks(struct read_work *w)
{
	for (uint32_t i = 0; i < w->pinned_count; i++) chunk_unref(w->pinned[i]);
	for (uint32_t i = 0; i < w->part_count; i++) tier_part_unref(w->parts[i]);
	w->pinned_count = w->part_count = 0;
}

/* Returns false if no object has the sequence. */
static bool tier_want_make(const struct stream *s, const struct stream_read *r, uint64_t seq, struct tier_want *want)
{
	*want = (struct tier_want) { s->options.user, s, stream_tier_object_from(s, seq), seq, r->max_msgs > 1 };
	return want->object && want->object->first <= seq;
}

static bool has_tier_port(const struct stream *s) { return s->options.tier_port && s->options.tier_port->find; }

static enum err part_in_memory(struct stream *s, struct read_work *w, uint64_t seq, struct entry_view *view)
{
	struct tier_want want;
	if (!tier_want_make(s, w->read, seq, &want)) return ERR_CORRUPT;
	struct tier_part *p = w->part_count ? w->parts[w->part_count - 1] : NULL;
	if (!p || seq < p->first || seq > p->last) {
		if (w->part_count == TIER_PARTS_MAX) return ERR_BUSY;
		if (!has_tier_port(s)) return ERR_AGAIN;
		p = s->options.tier_port->find(s->options.tier_port->arg, &want);
		if (!p) return ERR_AGAIN;
		w->parts[w->part_count++] = p;
	}
	*view = (struct entry_view) { buf_slice(&p->body), &p->table, false, false };
	return OK;
}

/* Returns NULL unless the log has the entry with seq in memory, and it is plain. */
static struct recent_entry *recent_view(struct stream *s, uint64_t seq, struct slice *entry)
{
	struct recent_entry *at = recent_find(s, seq);
	return at && log_view(group_log(s->group), at->index, entry) == OK && !entry_is_packed(*entry) ? at : NULL;
}

bool reads_have_in_memory(struct stream *s, uint64_t seq)
{
	struct slice entry;
	struct entry_view view;
	return recent_view(s, seq, &entry) || chunks_find(s, seq, &view);
}

/* Finds the entry with seq if it is in memory: a recent plain entry, or one in a chunk. Else ERR_AGAIN. */
static enum err entry_in_memory(struct stream *s, struct read_work *w, uint64_t seq, struct entry_view *view)
{
	if (manifest_has_released(&s->machine.manifest, seq)) return part_in_memory(s, w, seq, view);
	struct slice entry;
	struct entry_head head;
	struct recent_entry *at = recent_view(s, seq, &entry);
	if (at) {
		if (entry_head_decode(entry, &head) != OK) return ERR_CORRUPT;
		*view = (struct entry_view) { slice_of(entry.p + ENTRY_HEAD_BYTES, head.body_bytes), &at->table, false,
			true };
		return OK;
	}
	if (w->pinned_count == PINNED_MAX) return ERR_AGAIN;
	struct chunk *c = chunks_find(s, seq, view);
	if (!c) return ERR_AGAIN;
	pin_chunk(w, c);
	const struct read_wants wants = wants_of(w);
	if (w->read->max_msgs > 1) chunk_note_scan(s, c, &wants);
	return OK;
}

/* Reads on in memory: OK (the read is full, or there is no more), ERR_AGAIN (the rest is on disk), ERR_BUSY (the
 * budget of the step is used up), ERR_CORRUPT. */
static enum err gather_within(struct stream *s, struct stream_read *r, uint64_t *work)
{
	struct read_work *w = r->work;
	for (unsigned entries = 0; !is_full(r, w); entries++) {
		if (r->is_exact && r->count) break;
		if (entries == STEP_ENTRIES || *work == 0) return ERR_BUSY;
		uint64_t before = r->next, seq = before;
		if (r->is_exact)
			seq = stream_is_live(s, r->from) || machine_holds(&s->machine, r->from) ? r->from : 0;
		else if (w->candidate)
			seq = w->candidate(r, before, work);
		else if (!r->has_from || before != r->from)
			seq = stream_next_candidate(s, r->filters, r->filter_count, before, work);
		uint64_t held = r->with_dead ? machine_next_held(&s->machine, before) : 0;
		if (held && (seq == 0 || held < seq)) seq = held;
		if (w->with_pinned) seq = stream_next_retained(s, before);
		if (seq == 0) {
			r->next = s->machine.seqs.last_seq + 1;
			return OK;
		}
		r->next = seq;
		if (is_full(r, w)) return OK;
		if (*work == 0 && seq > before) return ERR_BUSY;
		const uint32_t count = r->count;
		struct entry_view entry;
		enum err e = entry_in_memory(s, w, seq, &entry);
		if (e == OK) e = gather(s, r, entry);
		if (e != OK) return e == ERR_AGAIN || e == ERR_BUSY ? e : ERR_CORRUPT;
		if (r->next <= seq && !is_full(r, w))
			return ERR_CORRUPT; /* the entry does not have the message that the index names */
		if (r->filter_count)
			spend(work, u64_min(r->next - seq - (r->count - count), BATCH_RECORDS_MAX) * SKIP_WORK);
	}
	return OK;
}

static enum err gather_hot(struct stream *s, struct stream_read *r)
{
	const uint64_t allowed = step_share_allowance(s->options.share);
	uint64_t work = allowed;
	const enum err e = gather_within(s, r, &work);
	step_share_spend(s->options.share, allowed - work);
	return e;
}

static void work_free(struct read_work *w)
{
	unpin_chunks(w);
	for (struct expanded *x; (x = w->expanded) != NULL; mem_free(x)) w->expanded = x->next;
	buf_deinit(&w->log.entries);
	mem_free(w);
}

void stream_read_release(struct stream_read *r)
{
	struct read_work *w = r->work;
	mem_free(r->msgs);
	r->msgs = NULL;
	r->count = 0;
	if (!w) return;
	work_free(w);
	r->work = NULL;
}

enum err stream_read_now(struct stream *s, struct stream_read *r)
{
	(void)work_of(s, r);
	enum err e = gather_hot(s, r);
	if (e == ERR_BUSY) e = ERR_AGAIN;
	if (e == ERR_AGAIN && r->count) e = OK;
	if (e == OK && r->count == 0) e = ERR_NOT_FOUND;
	r->result = e;
	if (e != OK) {
		uint64_t next = r->next;
		stream_read_release(r);
		r->next = next;
	}
	return e;
}

static void stream_read_finish(struct stream_read *r, enum err result)
{
	if (result == OK && r->count == 0) result = ERR_NOT_FOUND;
	r->result = result;
	list_remove(&r->link);
	r->done(r);
}

/* ---- one message behind a gap ---- */

/* Entries behind a gap are not applied before an operator accepts the loss, so the log has them and the index has
 * not. A message that was deleted there is returned, too, because the record that deletes it is not applied either. */
static bool is_behind_gap(const struct stream *s, const struct stream_read *r)
{
	return r->max_msgs == 1 && r->filter_count == 0 && r->from > s->machine.seqs.last_seq && stream_doubt(s);
}

static void gather_behind_gap(struct stream *s, struct stream_read *r)
{
	struct read_work *w = r->work;
	struct entry_view entry;
	struct slice records;
	struct record m;
	struct chunk *c = chunks_find(s, r->from, &entry);
	if (!c || batch_seek(entry.body, entry.table, r->from, &records) != OK) return;
	pin_chunk(w, c);
	while (r->count == 0 && record_next_verified(&records, &m) == OK)
		if (m.kind == RECORD_MSG && m.seq == r->from) (void)gather_msg(r, w, &m);
}

static void behind_gap_read(struct log_read_req *q)
{
	struct read_work *w = CONTAINER_OF(q, struct read_work, log);
	if (!w->stream || q->result == ERR_CLOSED) { /* cancelled: the request is already completed */
		work_free(w);
		return;
	}
	enum err e = q->result == OK ? chunks_add(w->stream, q, false) : q->result;
	buf_deinit(&q->entries);
	if (e == OK) gather_behind_gap(w->stream, w->read);
	stream_read_finish(w->read, e == ERR_COMPACTED ? ERR_NOT_FOUND : e);
}

static void read_behind_gap(struct stream *s, struct stream_read *r)
{
	struct read_work *w = r->work;
	w->log = (struct log_read_req) { .done = behind_gap_read,
		.bytes_max = SCAN_BYTES,
		.holes = true,
		.allows_partial = true,
		.unpacks = LOG_UNPACKS_ALL,
		.to = UINT64_MAX };
	log_read_seq(group_log(s->group), r->from, &w->log);
}

/* ---- reading from disk ---- */

static void read_from_disk(struct read_work *w);

static void read_queue(struct read_work *w, void (*run)(struct fair_step *step))
{
	w->step.run = run;
	fair_step_queue(w->stream->options.share, &w->step);
}

static void read_step(struct fair_step *step) { read_from_disk(CONTAINER_OF(step, struct read_work, step)); }

/* Returns true if this replica is damaged, and not the only one. What it cannot read is not lost then, so a reader must
 * not pass over it, nor report it as missing. */
static bool is_mended_by_others(const struct stream *s)
{
	struct group_status status;
	group_status(s->group, &status);
	return (status.in_doubt || status.is_recovering) && !group_is_read_only(s->group);
}

/* The log has returned only the records of r->place. The messages point into w->log.entries. */
static void record_read_done(struct read_work *w)
{
	struct stream_read *r = w->read;
	const struct entry_view verified = { .is_verified = true, .is_in_log = true };
	const bool is_kept = stream_is_live(w->stream, r->from) || machine_holds(&w->stream->machine, r->from);
	enum err e = OK;
	w->place = r->place;
	if (is_kept)
		e = gather_records(w->stream, r, buf_slice(&w->log.entries), r->place.offset, verified);
	else
		r->next = r->from + 1;
	stream_read_finish(r, is_kept && r->count == 0 ? ERR_CORRUPT : e);
}

/* The entries enter the cache only now: while the step waited, other reads could have displaced them. */
static void chunk_step(struct fair_step *step)
{
	struct read_work *w = CONTAINER_OF(step, struct read_work, step);
	struct log_read_req *q = &w->log;
	struct stream *s = w->stream;
	const bool is_outdated = w->generation != s->chunks.generation;
	if (q->is_record && !is_outdated) {
		record_read_done(w);
		return;
	}
	if (is_outdated || manifest_has_released(&s->machine.manifest, w->read->next)) { /* or it has left the disk */
		buf_deinit(&q->entries);
		w->continued = false;
		read_from_disk(w);
		return;
	}
	if (q->result == ERR_ACCESS) group_on_access_refused(s->group);
	if (q->result == ERR_NOT_FOUND && stream_doubt(s) && stream_is_live(s, w->read->next)) q->result = ERR_CORRUPT;
	if ((q->result != OK || q->is_partial) && is_mended_by_others(s)) q->result = ERR_IO;
	enum err e = q->result == OK ? chunks_add(s, q, w->continued) : q->result;
	buf_deinit(&q->entries);
	bool was_continued = w->continued;
	w->continued = false;
	if (e == ERR_CORRUPT && was_continued) { /* damaged before the sequence: the entry itself may be intact */
		w->log.result = OK;
		log_read_seq(group_log(s->group), w->read->next, &w->log);
	} else if (e == OK) {
		read_from_disk(w);
	} else {
		stream_read_finish(w->read, e == ERR_COMPACTED ? ERR_NOT_FOUND : e);
	}
}

static void chunk_read(struct log_read_req *q)
{
	struct read_work *w = CONTAINER_OF(q, struct read_work, log);
	if (!w->stream || q->result == ERR_CLOSED) { /* cancelled: the request is already completed */
		work_free(w);
		return;
	}
	w->generation = w->stream->chunks.generation;
	read_queue(w, chunk_step);
}

static void tier_loaded(struct tier_wait *wait, enum err result)
{
	struct read_work *w = CONTAINER_OF(wait, struct read_work, tier_wait);
	const struct tier_object *now = stream_tier_object_from(w->stream, w->read->next);
	/* The object may have been replaced or removed meanwhile. A failure of the bucket proves no loss. */
	if (result == OK || !now || !tier_object_is_same(now, &w->awaited))
		read_from_disk(w);
	else
		stream_read_finish(w->read, ERR_IO);
}

static void read_from_tier(struct read_work *w)
{
	const struct stream *s = w->stream;
	struct tier_want want;
	if (!has_tier_port(s) || w->attempts > ATTEMPTS_MAX || !tier_want_make(s, w->read, w->read->next, &want)) {
		stream_read_finish(w->read, ERR_IO);
		return;
	}
	w->awaited = *want.object;
	w->tier_wait.done = tier_loaded;
	s->options.tier_port->load(s->options.tier_port->arg, &want, &w->tier_wait);
}

/* Reads on in memory first. The rest is read behind the chunk that ends before it, or found by its sequence. */
static void read_from_disk(struct read_work *w)
{
	struct stream *s = w->stream;
	struct stream_read *r = w->read;
	enum err e = gather_hot(s, r);
	bool more = e == ERR_AGAIN || e == ERR_BUSY;
	if (e == OK && r->count == 0 && is_behind_gap(s, r)) {
		read_behind_gap(s, r);
		return;
	}
	if (!more || r->count) {
		stream_read_finish(r, more ? OK : e);
		return;
	}
	unpin_chunks(w); /* no message points into them yet */
	if (e == ERR_BUSY) {
		read_queue(w, read_step);
		return;
	}
	w->attempts = w->attempted_seq == r->next ? w->attempts + 1 : 0;
	w->attempted_seq = r->next;
	if (manifest_has_released(&s->machine.manifest, r->next)) {
		read_from_tier(w);
		return;
	}
	if (w->attempts > ATTEMPTS_MAX) { /* the entries on disk never have the message that the index names */
		stream_read_finish(r, is_mended_by_others(s) ? ERR_IO : ERR_CORRUPT);
		return;
	}
	const struct read_wants wants = wants_of(w);
	read_plan_make(s, r, &wants, w->attempts > 0, &w->log);
	w->log.done = chunk_read;
	w->continued = w->log.from != 0;
	if (w->continued) {
		if (!read_ahead_take(s, &w->log)) log_read(group_log(s->group), &w->log);
	} else {
		log_read_seq(group_log(s->group), r->next, &w->log);
	}
}

static void start_task(struct io_task *t)
{
	struct read_work *w = CONTAINER_OF(t, struct read_work, task);
	if (!w->stream) { /* cancelled before it began */
		work_free(w);
		return;
	}
	read_from_disk(w);
}

/* A get begins outside the slice. It costs no more than its request, and a queue of gets would have no bound. */
void stream_read_start(struct stream *s, struct stream_read *r)
{
	ASSERT(r->done && r->max_msgs > 0);
	struct read_work *w = work_of(s, r);
	list_push_back(&s->reads, &r->link);
	w->task = (struct io_task) { .run = start_task };
	if (r->max_msgs == 1 && !r->is_exact)
		io_defer(s->options.io, &w->task);
	else
		read_queue(w, read_step);
}

void stream_read_retained_start(struct stream *s, struct stream_read *r)
{
	ASSERT(r->with_dead);
	work_of(s, r)->with_pinned = true;
	stream_read_start(s, r);
}

void stream_read_end_at(struct stream *s, struct stream_read *r, uint64_t end) { work_of(s, r)->end = end; }

void stream_read_chosen_start(struct stream *s, struct stream_read *r, read_candidate_fn *candidate)
{
	struct read_work *w = work_of(s, r);
	w->candidate = candidate;
	w->step.adds_debt = true;
	stream_read_start(s, r);
}

static void note_first(struct stream *s, const struct stream_read *r)
{
	if (r->count && r->msgs[0].seq == s->machine.seqs.first_seq) s->machine.first_time_ns = r->msgs[0].time_ns;
}

static void first_done(struct stream_read *r)
{
	struct stream *s = CONTAINER_OF(r, struct stream, first_read);
	s->first_reading = false;
	if (r->result == OK) note_first(s, r);
	stream_read_release(r);
	/* requests of stream_sync wait for it */
	if (!list_is_empty(&s->syncs) && s->applied) s->applied(s->applied_arg);
}

void reads_first_time(struct stream *s)
{
	const struct seq_index *ix = &s->machine.seqs;
	if (ix->live == 0 || s->machine.first_time_ns || s->first_reading) return;
	/* The time of its object stands for it, except on a leader that does not read the oldest messages anyway. */
	if (manifest_has_released(&s->machine.manifest, ix->first_seq) &&
		(!s->leading || s->oldest.count || s->oldest.reading))
		return;
	struct stream_read *r = &s->first_read;
	*r = (struct stream_read) { .done = first_done, .from = ix->first_seq, .max_msgs = 1 };
	enum err e = stream_read_now(s, r);
	if (e == OK) {
		note_first(s, r);
		stream_read_release(r);
	} else if (e == ERR_AGAIN) {
		s->first_reading = true;
		stream_read_start(s, r);
	}
}

/* Unless a share or a tier holds the work, the log or a task does: it is freed when that calls back. */
static void orphan(struct stream_read *r)
{
	struct read_work *w = r->work;
	bool rests = fair_step_is_queued(&w->step) || list_is_linked(&w->tier_wait.link);
	fair_step_cancel(&w->step);
	list_remove_if_linked(&w->tier_wait.link);
	w->stream = NULL;
	r->work = NULL;
	if (rests) work_free(w);
	mem_free(r->msgs);
	r->msgs = NULL;
	r->count = 0;
}

void stream_read_cancel(struct stream_read *r)
{
	list_remove(&r->link);
	orphan(r);
}

void reads_cancel_all(struct stream *s, enum err why)
{
	for (struct list *node; (node = list_pop_front(&s->reads)) != NULL;) {
		struct stream_read *r = CONTAINER_OF(node, struct stream_read, link);
		orphan(r);
		r->result = why;
		r->done(r);
	}
}

void reads_deinit(struct stream *s)
{
	ASSERT(list_is_empty(&s->reads));
	chunks_deinit(s);
	reads_forget_entries(s);
	mem_free(s->recent.entries);
}
