/* SPDX-License-Identifier: Apache-2.0 */
/* read — reads entries by index or by stream sequence, from blocks in memory, slots and segments.
 *
 *   log_view: entries in memory, borrowed for the turn
 *   log_read: plan (a copy of the locations) ──> all in memory: done in a task
 *                                            └─> disk pool: segments, then slots, verified ──> done
 *
 * A plan may become outdated while the worker reads: a checkpoint copies the entries, frees the slot, drops the
 * segment. The bytes at the planned location have then changed, their checksums do not match, and the read is
 * planned again. A mismatch counts as damage only if the plan is still valid. Damage to deleted messages is passed like a
 * hole (dead_damage.c).
 *
 * On request the worker unpacks what it has read. Entries that were found in memory are unpacked on the loop. */
#include "log_internal.h"

enum { SEGMENTS_MAX = 16, ITEMS_MAX = 4096 };

struct log_read {
	struct list link; /* log.reads */
	struct io_job job;
	struct io_task task;
	struct log *log;
	struct log_group *g; /* borrowed; NULL: deleted */
	struct log_read_req *req;
	bool is_by_seq;
	uint64_t seq; /* the requested one, or the first one behind dead damage */
	uint64_t seq_requested;
	struct record_place record; /* of `seq` */
	struct group_seqs part;     /* around `seq` */
	uint64_t at;                /* where the next part begins */
	uint32_t epoch, cuts, repairs;
	uint64_t last_index; /* of the group, when the read was planned */
	/* the plan, copied for the worker */
	struct segment_place place;
	char *dir; /* owned: place.dir */
	struct segment_info segments[SEGMENTS_MAX];
	uint32_t segments_count;
	struct fetch_items fetches;
	struct io_file **files; /* owned array */
	uint32_t slot_count;
	uint64_t to, bytes_max;
	bool holes, allows_partial;
	enum log_unpacks unpacks;
	uint64_t plain_bytes_max;
	struct packer *packer; /* borrowed */
	bool surveys;          /* damage may be dead, so the worker determines its extent */
	/* the results */
	struct buf out; /* owned until moved to the request */
	uint64_t next;
	uint64_t stored_bytes; /* of the entries in `out`, if some were unpacked; else 0 */
	enum err result;
	struct segment_range bad;
	bool is_partial;               /* `out` contains the undamaged records of one damaged entry */
	bool is_record;                /* `out` contains only the records of `record` */
	bool is_part;                  /* the entry in `out` has only records of `part` */
	bool has_partial_entry;        /* this read found the damage of that entry: `bad` */
	struct segment_info bad_index; /* a segment with a damaged .idx; entry_count 0: none */
	struct segment_survey survey; /* owned: of the segment with `bad`. For an entry of the journal, only `intact` */
	uint64_t damage_at;           /* the index at which a read by index has stopped */
};

/* ---- views ---- */

enum err log_view(struct log_group *g, uint64_t index, struct slice *entry)
{
	if (index > g->last_index) return ERR_NOT_FOUND;
	if (index < log_group_first_index(g) || index == 0) return ERR_COMPACTED;
	if (index <= g->checkpointed_index) return ERR_AGAIN;
	const struct entry_location *location = locations_at(&g->locations, index);
	if (!location->use) return ERR_COMPACTED;
	return journal_view(g->log, location, entry) ? OK : ERR_AGAIN;
}

/* ---- planning ---- */

/* Returns the location of an uncheckpointed entry, also behind a gap, or NULL if there is none. */
static const struct entry_location *read_location(const struct log_group *g, uint64_t index)
{
	if (index >= g->locations.first && index - g->locations.first < g->locations.count)
		return locations_at(&g->locations, index);
	bool is_after_gap = index >= g->after_gap.first && index - g->after_gap.first < g->after_gap.count;
	return is_after_gap ? locations_at(&g->after_gap, index) : NULL;
}

/* Copies uncheckpointed entries from `at` on if they are in memory; otherwise plans to read them from slots. One plan
 * never does both, so that the entries stay in order. */
static void read_plan_locations(struct log_read *w)
{
	const struct log_group *g = w->g;
	uint64_t i = u64_max(w->at, g->locations.first), last = u64_min(w->to, log_group_last_readable(g)), planned = 0;
	for (; i <= last && w->fetches.count < ITEMS_MAX; i++) {
		const struct entry_location *location = read_location(g, i);
		const struct partial_entry *partial = w->allows_partial ? partial_find(g, i) : NULL;
		if (partial) { /* read alone, so that the request can be marked as partial */
			if (w->fetches.count || w->out.n) break;
			array_push(&w->fetches, partial->at);
			w->is_partial = true;
			i++;
			break;
		}
		if (!location || !location->use) {
			if (w->holes) continue;
			break;
		}
		struct slice entry;
		if (w->out.n + planned && w->out.n + planned + location_bytes(location) > w->bytes_max) break;
		if (journal_view(w->log, location, &entry)) {
			if (w->fetches.count) break;
			buf_append_slice(&w->out, entry);
		} else {
			if (w->out.n) break;
			fetch_items_push(&w->fetches, i, location);
			planned += location_bytes(location);
		}
	}
	w->next = i;
}

static void plan_segments(struct log_read *w)
{
	const struct segment_list *l = &w->g->segments;
	uint32_t at = w->is_by_seq ? segment_list_find_seq(l, w->seq) : segment_list_find(l, w->at);
	for (; at < l->count && w->segments_count < SEGMENTS_MAX; at++) {
		if (!w->is_by_seq && l->rows[at].first_index > w->to) break;
		w->segments[w->segments_count++] = l->rows[at];
	}
}

/* Returns the index of the first entry whose last sequence is at least `seq`, or the index behind the last location.
 * Uses binary search, because sequences rise with the index. Locations of gaps have no sequence and are skipped. */
static uint64_t locations_find_seq(const struct entry_locations *r, uint64_t seq)
{
	uint64_t low = r->first, high = r->first + r->count;
	while (low < high) {
		uint64_t mid = low + (high - low) / 2, probe = mid;
		while (probe < high && !locations_at(r, probe)->use) probe++;
		bool is_below = probe < high && locations_at(r, probe)->seq_last < seq;
		if (is_below)
			low = probe + 1;
		else
			high = mid;
	}
	while (low < r->first + r->count && (!locations_at(r, low)->use || locations_at(r, low)->seq_last < seq)) low++;
	return low;
}

/* Returns the index of the entry that contains the sequence. Searches the uncheckpointed entries, then the entries
 * behind a gap. Returns an index above the last entry if there is none. */
static uint64_t plan_seq(const struct log_read *w)
{
	const struct log_group *g = w->g;
	uint64_t at = locations_find_seq(&g->locations, w->seq);
	if (at > g->last_index) at = locations_find_seq(&g->after_gap, w->seq);
	if (!read_location(g, at)) at = log_group_last_readable(g) + 1;
	for (uint32_t i = 0; w->allows_partial && i < g->partial.count; i++) {
		const struct partial_entry *p = &g->partial.items[i];
		if (p->seq_last >= w->seq && p->at.index < at && partial_find(g, p->at.index)) at = p->at.index;
	}
	return at;
}

static void read_reset(struct log_read *w)
{
	w->segments_count = 0;
	w->fetches.count = 0;
	w->stored_bytes = 0;
	w->bad = (struct segment_range) { 0 };
	w->has_partial_entry = w->is_partial = w->is_record = w->is_part = false;
	segment_survey_deinit(&w->survey);
	w->surveys = !log_group_is_in_doubt(w->g);
	w->result = OK;
	w->epoch = w->g->epoch;
	w->cuts = w->g->cuts;
	w->repairs = w->g->missing.repairs;
	w->last_index = w->g->last_index;
}

/* Returns true if a worker is needed. Otherwise the result is complete. */
static bool read_plan(struct log_read *w)
{
	struct log_group *g = w->g;
	read_reset(w);
	uint64_t first = log_group_first_index(g);
	if (w->is_by_seq) {
		plan_segments(w);
		if (w->segments_count) return true;
		w->at = plan_seq(w);
		w->to = w->at;
		if (w->at > log_group_last_readable(g)) {
			w->result = ERR_NOT_FOUND;
			return false;
		}
	}
	if (w->at > log_group_last_readable(g) || w->at > w->to) {
		w->result = w->out.n || w->at > w->req->from ? OK : ERR_NOT_FOUND;
		w->next = w->at;
		return false;
	}
	if (w->at < first) {
		if (!w->holes) {
			w->result = ERR_COMPACTED;
			return false;
		}
		w->at = first;
	}
	if (w->at <= g->checkpointed_index && !w->is_by_seq) {
		plan_segments(w);
		if (w->segments_count) return true;
		/* The checkpoints left out all entries of this range, because they are dead. */
		if (!w->holes) {
			w->result = ERR_COMPACTED;
			return false;
		}
		w->at = g->checkpointed_index + 1;
	}
	read_plan_locations(w);
	if (w->fetches.count == 0 && w->out.n == 0 && !w->holes) w->result = ERR_COMPACTED;
	return w->fetches.count > 0;
}

/* ---- the worker's part ---- */

static void note_index(struct log_read *w, const struct segment_reader *r, const struct segment_info *s)
{
	if (r->index_is_bad) w->bad_index = *s;
}

static enum err run_segment(struct log_read *w, struct io *io, const struct segment_info *s)
{
	struct segment_reader r;
	enum err e = segment_open(&r, io, &w->place, s);
	/* A missing file is damage, unless the plan is outdated. read_again compares the epochs. */
	if (e == ERR_NOT_FOUND) e = ERR_CORRUPT;
	if (e == OK && w->is_by_seq) {
		w->is_record = w->record.bytes && segment_read_record(&r, w->seq, &w->record, &w->out);
		w->is_part = !w->is_record && w->part.last && segment_read_part(&r, w->seq, w->part, &w->out);
		if (!w->is_record && !w->is_part) e = segment_read_seq(&r, w->seq, &w->out);
	} else if (e == OK) {
		uint64_t left = w->bytes_max > w->out.n ? w->bytes_max - w->out.n : 0;
		e = segment_read(&r, w->next, w->to, left, w->holes, &w->out, &w->next);
	}
	note_index(w, &r, s);
	w->bad = r.bad;
	if (e == ERR_CORRUPT && w->surveys && w->out.n == 0) {
		const enum err surveyed = segment_survey(io, &w->place, s, &w->survey);
		if (surveyed != OK) e = surveyed;
		w->damage_at = w->next;
	}
	if (e == ERR_CORRUPT && w->allows_partial && w->out.n == 0 && r.seg) {
		uint64_t index = 0;
		e = segment_copy_intact(&r, w->is_by_seq, w->is_by_seq ? w->seq : w->next, &w->out, &index);
		if (e == OK && !w->is_by_seq && index > w->to) {
			buf_clear(&w->out);
			e = ERR_CORRUPT;
		}
		if (e == OK) {
			w->next = index + 1;
			w->bad = (struct segment_range) { index, index };
			w->has_partial_entry = w->is_partial = true;
		}
	}
	segment_close(&r);
	return e;
}

static void run_segments(struct log_read *w, struct io *io)
{
	w->next = w->at;
	for (uint32_t i = 0; i < w->segments_count; i++) {
		const struct segment_info *s = &w->segments[i];
		if (!w->is_by_seq && w->next < s->first_index) {
			/* A hole between two segments. */
			if (!w->holes) return;
			w->next = s->first_index;
		}
		enum err e = run_segment(w, io, s);
		if (e == ERR_NOT_FOUND && w->is_by_seq) continue;
		w->result = e;
		if (e == ERR_CORRUPT && w->out.n) w->result = OK; /* return the entries before the damage first */
		if (e != OK || w->is_by_seq || w->has_partial_entry) return;
		if (w->next <= s->last_index || w->next > w->to || w->out.n >= w->bytes_max) return;
	}
}

static void run_items(struct log_read *w, struct io *io)
{
	struct fetch f = { .io = io, .files = w->files, .slot_count = w->slot_count };
	uint64_t next = w->next, bytes = 0;
	for (uint32_t i = 0; i < w->fetches.count; i++) bytes += entry_bytes(w->fetches.items[i].body_bytes);
	(void)buf_reserve(&w->out, bytes);
	for (uint32_t i = 0; i < w->fetches.count; i++) {
		struct entry_head h;
		struct slice entry;
		const struct fetch_item *item = &w->fetches.items[i];
		if (w->is_partial) {
			w->result = fetch_copy_intact(&f, &w->place, item, &w->out);
			if (w->result == ERR_CORRUPT)
				w->result = w->holes ? OK : ERR_COMPACTED; /* treated as a missing entry */
			break;
		}
		w->result = fetch_entry(&f, w->place.group, item, w->fetches.count - i, &h, &entry);
		const bool is_damaged = w->result == ERR_CORRUPT && w->out.n == 0;
		if (is_damaged) w->result = fetch_copy_intact(&f, &w->place, item, &w->survey.intact);
		if (is_damaged && w->result == OK && !w->allows_partial) w->result = ERR_CORRUPT;
		if (is_damaged && w->result == OK) {
			buf_append_slice(&w->out, buf_slice(&w->survey.intact));
			w->has_partial_entry = w->is_partial = true;
			w->bad = (struct segment_range) { item->index, item->index };
			next = item->index + 1;
			break;
		}
		if (w->result != OK) {
			w->bad = (struct segment_range) { item->index, item->index };
			next = item->index;
			break;
		}
		buf_append_slice(&w->out, entry);
	}
	if (w->result == ERR_CORRUPT && w->out.n) w->result = OK;
	w->next = next;
	buf_deinit(&f.bytes);
}

/* Returns true if it has read less than the whole entry. */
static bool run_records_in_slot(struct log_read *w)
{
	const struct fetch_item *item = &w->fetches.items[0];
	if (!w->is_by_seq || w->is_partial) return false;
	const struct stored_entry entry = { w->files[(item->use - 1) % w->slot_count], (uint64_t)item->offset_div8 * 8,
		entry_bytes(item->body_bytes), w->place.group, item->index };

	w->is_record = w->record.bytes && item->body_bytes == w->record.body_bytes &&
		       entry_read_record(entry.file, entry.offset, entry.group, w->seq, &w->record, &w->out);
	w->is_part = !w->is_record && entry_read_part(&entry, w->seq, w->part, &w->out);
	return w->is_record || w->is_part;
}

/* Changes nothing if `out` has no packed entry, or after an error. */
static enum err read_unpack(struct log_read *w)
{
	struct unpacked_entries unpacked;
	if (w->unpacks == LOG_UNPACKS_NONE || w->result != OK || w->is_record || w->stored_bytes) return OK;
	const uint64_t seq = w->unpacks == LOG_UNPACKS_FRAME ? w->seq : 0;
	const enum err e = entries_unpack(w->packer, &w->out, seq, w->plain_bytes_max, &unpacked);
	w->stored_bytes = unpacked.stored_bytes;
	if (unpacked.next_index) w->next = unpacked.next_index;
	return e;
}

static void read_run(struct io_job *job)
{
	struct log_read *w = CONTAINER_OF(job, struct log_read, job);
	if (w->segments_count)
		run_segments(w, job->io);
	else if (!run_records_in_slot(w))
		run_items(w, job->io);
	(void)read_unpack(w); /* read_finish reports a failure, which is no damage of the files */
}

/* ---- rebuilding a damaged index file, on the checkpoint worker ---- */

struct index_job {
	struct io_job job;
	struct log *log;
	struct segment_place place;
	char *dir; /* owned */
	struct segment_info segment;
	struct segment_range bad;
	struct segment_survey survey; /* owned: after damage */
	enum err result;
};

static void index_run(struct io_job *job)
{
	struct index_job *w = CONTAINER_OF(job, struct index_job, job);
	w->result = segment_index_rebuild(job->io, &w->place, &w->segment, &w->bad);
	const enum err e = w->result == ERR_CORRUPT ? segment_survey(job->io, &w->place, &w->segment, &w->survey) : OK;
	if (e != OK) w->result = e;
}

static void index_job_free(struct index_job *w)
{
	if (!w) return;
	segment_survey_deinit(&w->survey);
	mem_free(w->dir);
	mem_free(w);
}

static void index_done(struct io_job *job)
{
	struct index_job *w = CONTAINER_OF(job, struct index_job, job);
	struct log *l = w->log;
	struct log_group *g = log_group_find(l, w->place.group);
	l->index_job = NULL;
	bool is_same = g && g->generation == w->place.generation;
	if (!l->is_dead && w->result == ERR_CORRUPT && is_same && w->bad.from && !damage_excuse(g, &w->survey))
		log_group_damaged(g, w->bad, "damaged in a segment");
	if (!l->is_dead && w->result == OK && is_same)
		diag_line(l->diag, DIAG_WARN,
			"log %s: the index file of the segment at %llu was damaged and is rebuilt, nothing is lost",
			g->label, (unsigned long long)w->segment.first_index);
	if (is_same) g->epoch++; /* reads that began before the rebuild do not request another one */
	index_job_free(w);
	log_job_done(l);
}

bool read_rebuild_index(struct log *l, const struct log_group *g, const struct segment_info *s)
{
	/* One index is rebuilt at a time; the next read of another damaged one requests its rebuild. The index of a
	 * segment that still grows, or that is known to be damaged, is not rebuilt. */
	if (l->index_job) return false;
	if (l->is_closing || !(s->flags & SEGMENT_SEALED)) return true;
	if (g->damaged.from >= s->first_index && g->damaged.from <= s->last_index) return true;
	struct index_job *w = NEW(struct index_job);
	w->job = (struct io_job) { .run = index_run, .done = index_done };
	w->log = l;
	w->dir = mem_strdup(l->options.dir);
	log_group_place(g, &w->place);
	w->place.dir = w->dir;
	w->segment = *s;
	l->index_job = w;
	log_job(l, IO_POOL_CHECKPOINT, &w->job);
	return true;
}

/* ---- passing dead damage (S27) ---- */

/* Returns the damage of the survey that has stopped the read, or NULL. */
static const struct segment_damage *read_damage_in_segment(const struct log_read *w)
{
	for (uint32_t i = 0; i < w->survey.count; i++) {
		const struct segment_damage *d = &w->survey.items[i];
		const bool covers = w->is_by_seq ? d->seq_before < w->seq && w->seq <= d->seq_last
						 : d->index_before < w->damage_at && w->damage_at <= d->range.to;
		if (d->range.from && covers) return d;
	}
	return NULL;
}

/* Returns true if the damage that has stopped the read is dead, and sets its range and its last sequence in *out. */
static bool read_damage_is_dead(struct log_read *w, struct segment_damage *out)
{
	struct log_group *g = w->g;
	uint32_t at;
	if (w->segments_count) {
		const struct segment_damage *d = read_damage_in_segment(w);
		if (!d || !damage_survey_is_dead(g, &w->survey, &at)) return false;
		*out = *d;
		return damage_excuse(g, &w->survey);
	}

	/* A slot may have been reused. */
	if (w->epoch != g->epoch || !damage_in_journal_is_dead(g, w->bad.from, buf_slice(&w->survey.intact)))
		return false;
	*out = (struct segment_damage) { .range = w->bad, .seq_last = log_group_seq_at(g, w->bad.from) };
	diag_count(w->log->diag, COUNTER_log_reads_damaged);
	/* A start could not judge the entry, because it needs the entry to build the owner's state. */
	if (!w->log->is_closing) log_checkpoint_now(w->log, NULL);
	return true;
}

/* Returns the intact records of the damaged entry, or continues behind the damage. Returns true if another
 * job is needed. */
static bool read_pass_damage(struct log_read *w, const struct segment_damage *d)
{
	const struct slice intact = segment_entry_among(buf_slice(&w->survey.intact), d->range.to);
	buf_clear(&w->out);
	w->stored_bytes = 0;
	w->has_partial_entry = w->is_partial = false;
	if (!w->is_by_seq && !w->holes) { /* an entry that lacks records cannot be applied */
		w->result = ERR_COMPACTED;
		w->next = w->at;
		return false;
	}

	if (intact.n && (w->is_by_seq || d->range.to <= w->to)) {
		buf_append_slice(&w->out, intact);
		w->next = d->range.to + 1;
		w->result = OK;
		return false;
	}

	w->record = (struct record_place) { 0 };
	w->part = (struct group_seqs) { 0 };
	w->seq = d->seq_last + 1;
	w->at = w->is_by_seq ? 0 : u64_min(d->range.to, w->to) + 1;
	return read_plan(w);
}

/* ---- starting and finishing a read ---- */

static void read_free(struct log_read *w)
{
	list_remove_if_linked(&w->link);
	array_deinit(&w->fetches);
	mem_free(w->files);
	mem_free(w->dir);
	buf_deinit(&w->out);
	segment_survey_deinit(&w->survey);
	mem_free(w);
}

/* S29: the result of a read by sequence is the first entry that reaches it, so the log lacks all that this entry passes. */
static void read_find_missing(struct log_read *w)
{
	struct log_group *g = w->g;
	uint64_t seq = w->seq_requested - 1;
	if (w->is_record || w->is_part) return;
	if (w->is_partial || w->cuts != g->cuts || w->repairs != g->missing.repairs || !missing_can_judge(g)) return;
	if (w->result == OK) (void)log_missing_compare(g, &seq, buf_slice(&w->out));
	if (w->result == ERR_NOT_FOUND && g->applied_index <= w->last_index &&
		missing_note(g, (struct group_seqs) { w->seq_requested, UINT64_MAX }, NULL))
		missing_doubt(g, g->checkpointed_index);
}

static void read_finish(struct log_read *w)
{
	struct log_read_req *req = w->req;
	if (read_unpack(w) != OK) w->result = ERR_CORRUPT;
	if (w->g && w->unpacks == LOG_UNPACKS_ALL && w->result == OK)
		w->g->unpack_ratio = w->stored_bytes ? (uint32_t)(w->out.n / w->stored_bytes) : 0;
	if (w->g && w->is_by_seq && w->seq_requested && !w->log->is_closing) read_find_missing(w);
	req->result = w->g ? w->result : ERR_CLOSED;
	if (req->result == OK) {
		req->entries = w->out;
		w->out = (struct buf) { 0 };
	}
	req->next = w->next;
	req->is_partial = w->is_partial && req->result == OK;
	req->is_record = w->is_record && req->result == OK;
	req->is_part = w->is_part && req->result == OK;
	if (w->is_by_seq && !w->is_record && req->result == OK && req->entries.n) {
		struct entry_head h;
		req->next = entry_head_decode(buf_slice(&req->entries), &h) == OK ? h.index + 1 : 0;
	}
	if (w->is_part || (w->unpacks == LOG_UNPACKS_FRAME && w->stored_bytes)) req->next = 0;
	req->work = NULL;
	read_free(w);
}

static void read_done(struct io_job *job);

static void read_submit(struct log_read *w)
{
	struct log *l = w->log;
	w->job = (struct io_job) { .run = read_run, .done = read_done };
	if (!w->files) {
		w->files = fetch_files(l);
		w->slot_count = l->journal.slot_count;
		w->dir = mem_strdup(l->options.dir);
	}
	log_group_place(w->g, &w->place);
	w->place.dir = w->dir;
	diag_count(l->diag, COUNTER_log_reads);
}

/* Evaluates the results of the worker. Returns true if another job is needed, which is planned then. */
static bool read_again(struct log_read *w)
{
	struct log_group *g = w->g;
	if (!g) return false;
	bool is_overtaken = w->epoch != g->epoch;
	/* bad_index is about the segments of this job. The next plan may contain other segments of the same name. */
	const struct segment_info bad_index = w->bad_index;
	w->bad_index = (struct segment_info) { 0 };
	const bool is_damage = w->result == ERR_CORRUPT || w->has_partial_entry;
	struct segment_damage dead;
	if (is_damage && w->cuts == g->cuts && read_damage_is_dead(w, &dead)) return read_pass_damage(w, &dead);
	if (((w->result != OK || (is_damage && w->surveys)) && is_overtaken) || w->cuts != g->cuts) {
		buf_clear(&w->out);
		w->at = w->is_by_seq ? 0 : w->req->from;
		w->seq = w->seq_requested;
		w->to = w->req->to;
		w->bad = (struct segment_range) { 0 };
		return read_plan(w);
	}
	if (bad_index.entry_count && !is_overtaken && w->log->is_started)
		(void)read_rebuild_index(w->log, g, &bad_index);
	if (is_damage) {
		if (w->bad.from == 0) w->bad = (struct segment_range) { w->next, w->next };
		log_group_damaged(g, w->bad, "a read found a wrong checksum or a missing file");
	}
	if (w->result != OK || w->out.n) return false;
	if (w->is_by_seq || !w->segments_count) return false;
	if (!w->holes) {
		w->result = ERR_COMPACTED;
		return false;
	}
	w->at = w->next;
	return read_plan(w);
}

/* Continues a read by sequence with the uncheckpointed entries if no segment contains the sequence. Returns true if
 * another job is needed. */
static bool read_seq_again(struct log_read *w)
{
	if (!w->g || !w->is_by_seq || w->result != OK || w->out.n || !w->segments_count) return false;
	if (w->epoch != w->g->epoch) return read_plan(w); /* the entry may have moved to a segment */
	read_reset(w);
	w->at = plan_seq(w);
	w->to = w->at;
	w->result = w->at > log_group_last_readable(w->g) ? ERR_NOT_FOUND : OK;
	if (w->result == OK) read_plan_locations(w);
	return w->fetches.count > 0;
}

static void read_done(struct io_job *job)
{
	struct log_read *w = CONTAINER_OF(job, struct log_read, job);
	struct log *l = w->log;
	l->disk_watch.reads_done++;
	obstacle_note(l, w->result);
	if (!l->is_dead) {
		if (read_again(w) || read_seq_again(w)) {
			read_submit(w);
			log_job(l, IO_POOL_DISK, &w->job);
		} else {
			struct log_read_req *req = w->req;
			read_finish(w);
			req->done(req);
		}
	}
	log_job_done(l);
}

static void read_at_once(struct io_task *t)
{
	struct log_read *w = CONTAINER_OF(t, struct log_read, task);
	struct log *l = w->log;
	struct log_read_req *req = w->req;
	read_finish(w);
	req->done(req);
	if (l->is_closing) log_turn_end(l);
}

static struct log_read *read_new(struct log_group *g, struct log_read_req *r)
{
	struct log_read *w = NEW(struct log_read);
	w->log = g->log;
	w->g = g;
	w->req = r;
	w->at = u64_max(r->from, 1);
	w->to = r->to;
	w->unpacks = r->unpacks;
	w->packer = g->log->packs.packer;
	w->plain_bytes_max = r->bytes_max;
	w->bytes_max = r->bytes_max / (r->unpacks ? u64_max(g->unpack_ratio, 1) : 1);
	w->holes = r->holes;
	w->allows_partial = r->allows_partial;
	r->work = w;
	r->entries = (struct buf) { 0 };
	list_push_back(&g->log->reads, &w->link);
	return w;
}

static void read_start(struct log_read *w)
{
	if (read_plan(w)) {
		read_submit(w);
		log_job(w->log, IO_POOL_DISK, &w->job);
		return;
	}
	w->task.run = read_at_once;
	io_defer(w->log->io, &w->task);
}

void log_read(struct log_group *g, struct log_read_req *r)
{
	ASSERT(!g->log->is_closing && r->done && r->unpacks != LOG_UNPACKS_FRAME);
	read_start(read_new(g, r));
}

void log_read_seq(struct log_group *g, uint64_t seq, struct log_read_req *r)
{
	ASSERT(!g->log->is_closing && r->done);
	struct log_read *w = read_new(g, r);
	w->is_by_seq = true;
	w->seq = w->seq_requested = seq;
	w->record = r->place;
	w->part = r->part;
	read_start(w);
}

enum err log_read_now(struct log_group *g, struct log_read_req *r)
{
	struct log_read *w = read_new(g, r);
	bool more = read_plan(w);
	while (more) {
		read_submit(w);
		w->job.io = g->log->io;
		read_run(&w->job);
		more = read_again(w);
	}
	read_finish(w);
	return r->result;
}

void read_cancel_group(struct log_group *g)
{
	LIST_EACH (node, &g->log->reads) {
		struct log_read *w = CONTAINER_OF(node, struct log_read, link);
		if (w->g == g) w->g = NULL;
	}
}

void read_deinit(struct log *l)
{
	while (!list_is_empty(&l->reads)) read_free(CONTAINER_OF(list_first(&l->reads), struct log_read, link));
	index_job_free(l->index_job);
}
