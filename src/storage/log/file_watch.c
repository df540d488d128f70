/* SPDX-License-Identifier: Apache-2.0 */
/* file_watch — writes and syncs of an open file succeed after its name is gone, and no start would find them
 * (S32). So once a second a worker compares the paths of the store with the files that are open. No commit waits for
 * that, and a check that is slow or fails proves nothing.
 *
 *   the store is deleted; it or its journal is moved, hidden or replaced   the process ends
 *   slots, both state files or both identities are deleted                 they are written again; else it ends
 *   a segment with live messages is missing                                its group is in doubt, as after a read
 *
 * Only the second check in a row counts, so that a link can be replaced, and a deletion has shown its extent. */
#include "scrub/scrub.h"
#include "thebes/io_inode.h"

#define CHECK_INTERVAL_NS SECONDS(1)
#define HURRIED_INTERVAL_NS MILLIS(100)
enum {
	CHECKS_TO_ACT = 2,
	CHECKS_TO_STOP = 9,
	SEGMENTS_PER_CHECK = 128,
};

/* Where the path of an open file leads, from the best case to the worst. */
enum file_fate {
	FATE_PRESENT,  /* to that file, or it is not known */
	FATE_DELETED,  /* nowhere, and the file has no name */
	FATE_MOVED,    /* not to that file, which still has a name */
	FATE_REPLACED, /* to another file, and the open one has no name */
};

struct watched_segment {
	struct segment_place place;
	struct segment_info info;
	bool is_missing;
};

struct file_watch {
	struct log *log;
	struct io_timer timer;
	bool compares_inodes;      /* false: the file system has no stable inode numbers */
	unsigned unsafe_count;     /* checks in a row after which a start would not find a new message */
	bool has_missed_segment;   /* in the last check */
	bool is_saving_journal;    /* this was logged */
	uint64_t use;              /* of the journal, at the last check */
	uint64_t group, seg_index; /* where the next check of segments begins */

	/* the job's own while it runs */
	struct io_job job;
	struct io_file **slots; /* owned array of borrowed files */
	ARRAY(struct watched_segment) segments;
	struct buf path;
	enum file_fate lock_fate, slot_fates[LOG_SLOTS_MAX];
	bool lacks_identity, lacks_state; /* both of its files */
	enum err obstacle;
};

/* ---- the job ---- */

static bool is_no_such_file(enum err e) { return e == ERR_NOT_FOUND || e == ERR_INVALID; }

static const char *store_file_path(const struct log *l, const char *name, struct buf *out)
{
	buf_clear(out);
	buf_printf(out, "%s/%s", l->options.dir, name);
	return buf_str(out);
}

static enum file_fate file_fate_of(const struct log *l, struct io_file *file, const char *path)
{
	struct io_inode named, opened;
	const enum err e = io_path_inode(l->io, path, &named);
	if ((e != OK && !is_no_such_file(e)) || !file || io_file_inode(file, &opened) != OK) return FATE_PRESENT;
	if (e != OK) return opened.is_unlinked ? FATE_DELETED : FATE_MOVED;

	const bool is_same = named.device == opened.device && named.number == opened.number;
	if (is_same || !l->file_watch->compares_inodes) return FATE_PRESENT;
	return opened.is_unlinked ? FATE_REPLACED : FATE_MOVED;
}

bool file_watch_finds_store(const struct log *l)
{
	if (!l->file_watch) return true;
	struct buf path = { 0 };
	const enum file_fate fate = file_fate_of(l, l->lock, store_file_path(l, "lock", &path));
	buf_deinit(&path);
	return fate == FATE_PRESENT || fate == FATE_DELETED;
}

static bool watch_misses_path(struct file_watch *w, const char *path)
{
	struct io_inode unused;
	const enum err e = io_path_inode(w->log->io, path, &unused);
	if (io_is_obstacle(e)) w->obstacle = e;
	return is_no_such_file(e);
}

static void watch_examine_store(struct file_watch *w)
{
	const struct log *l = w->log;
	w->lacks_identity = watch_misses_path(w, store_file_path(l, "identity.0", &w->path)) &&
			    watch_misses_path(w, store_file_path(l, "identity.1", &w->path));
	w->lacks_state = true;
	for (unsigned i = 0; i < STATE_FILES && w->lacks_state; i++)
		w->lacks_state = is_no_such_file(
			l->options.state->probe(l->io, store_file_path(l, state_file_names[i], &w->path)));

	for (uint32_t k = 0; k < l->journal.slot_count; k++)
		w->slot_fates[k] = file_fate_of(l, w->slots[k], journal_slot_path(l, k, &w->path));
	w->lock_fate = file_fate_of(l, l->lock, store_file_path(l, "lock", &w->path));
}

static void watch_run(struct io_job *job)
{
	struct file_watch *w = CONTAINER_OF(job, struct file_watch, job);
	w->obstacle = OK;
	ARRAY_EACH (s, &w->segments) {
		s->is_missing = watch_misses_path(w, segment_path(&s->place, &s->info, SEGMENT_FILE_SEG, &w->path));
	}
	watch_examine_store(w);
}

/* ---- the store and its journal ---- */

#define REMEDY_OF_MOVE "Its files are intact: make that path lead to them again before the next start"
#define REMEDY_OF_CLUSTER "In a cluster, start this node with an empty store, and the other nodes refill its replicas. "
#define REMEDY_OF_STORE REMEDY_OF_CLUSTER "A single node has lost its messages: restore a backup"
#define REMEDY_OF_COPY                                                                                                 \
	REMEDY_OF_CLUSTER "A single node has only what these files contain: run `thebes check` on its store"
#define REMEDY_OF_JOURNAL                                                                                              \
	REMEDY_OF_CLUSTER "On a single node, create the file " JOURNAL_LOST_FILE                                       \
			  " in the store, start the server, and run `thebes doctor`"

static void watch_stop_process(
	struct log *l, const char *what, const char *dir, enum file_fate fate, const char *remedy)
{
	static const char *const events[] = {
		[FATE_DELETED] = "was deleted",
		[FATE_MOVED] = "was moved, unmounted or mounted over",
		[FATE_REPLACED] = "was replaced by other files",
	};
	log_fail_stop(l,
		"%s %s %s while the server ran. The server stops, because a restart would not find new messages. %s",
		what, dir, events[fate], fate == FATE_MOVED ? REMEDY_OF_MOVE : remedy);
}

/* The lock stands for the folder. If only some files were deleted with it, the others can still be saved. */
static enum file_fate watch_store_fate(const struct file_watch *w)
{
	return w->lock_fate != FATE_DELETED || (w->lacks_identity && w->lacks_state) ? w->lock_fate : FATE_PRESENT;
}

/* A slot gets a new file when a use begins without one, and the job may have seen that half done. */
static enum file_fate watch_slot_fate(const struct file_watch *w, uint32_t k)
{
	const struct journal *j = &w->log->journal;
	const bool is_beginning =
		j->in_flight && j->job.begins && journal_slot(w->log, j->in_flight->use) == &j->slots[k];
	return is_beginning || j->slots[k].file != w->slots[k] ? FATE_PRESENT : w->slot_fates[k];
}

static bool watch_lacks_written_slot(const struct file_watch *w)
{
	const struct journal *j = &w->log->journal;
	const uint64_t use = saturating_sub(j->durable_pos, 1) / j->slot_bytes;
	return use && watch_slot_fate(w, (uint32_t)((use - 1) % j->slot_count)) != FATE_PRESENT;
}

/* Returns the worst fate of a slot. Free ones count too: without `current`, a start takes one for the newest. */
static enum file_fate watch_journal_fate(const struct file_watch *w)
{
	enum file_fate worst = FATE_PRESENT;
	for (uint32_t k = 0; k < w->log->journal.slot_count; k++)
		if (watch_slot_fate(w, k) > worst) worst = watch_slot_fate(w, k);
	return worst;
}

/* ---- saving what is deleted, but still open ---- */

/* Each checkpoint begins a use, whose slot gets a new file, and frees older slots. */
static void watch_save_journal(struct file_watch *w)
{
	struct log *l = w->log;
	if (!w->is_saving_journal)
		diag_line(l->diag, DIAG_ERROR,
			"JetStream: files of the journal in %s were deleted while the server ran. It still has them "
			"open, and copies their messages: do not stop it until it logs that the journal is complete",
			l->place.dir);
	w->is_saving_journal = true;
	log_checkpoint_now(l, NULL);
}

static void watch_save_store(struct file_watch *w)
{
	struct log *l = w->log;
	if (w->lacks_identity && !l->adopting) log_repair_identity(l, 1 | 2);
	if (w->lacks_state) state_copy_replace(l);
	if ((w->lacks_identity || w->lacks_state) && w->unsafe_count == CHECKS_TO_ACT)
		diag_line(l->diag, DIAG_ERROR,
			"JetStream: both files of the %s in %s were deleted while the server ran. It writes them again",
			w->lacks_state ? "state store" : "identity", l->options.dir);
}

/* Returns true if nothing is wrong with the folders, so that a missing segment is one. */
static bool watch_judge_store(struct file_watch *w)
{
	struct log *l = w->log;
	const enum file_fate store = watch_store_fate(w), journal = watch_journal_fate(w);
	const bool is_foreign = journal == FATE_MOVED || journal == FATE_REPLACED;
	const bool lacks_slot = watch_lacks_written_slot(w);
	const bool is_unsafe = store != FATE_PRESENT || is_foreign || lacks_slot || w->lacks_identity || w->lacks_state;
	w->unsafe_count = is_unsafe ? w->unsafe_count + 1 : 0;
	if (is_unsafe && w->unsafe_count < CHECKS_TO_ACT) return false;

	const bool has_given_up = w->unsafe_count >= CHECKS_TO_STOP;
	if (store != FATE_PRESENT)
		watch_stop_process(
			l, "store", l->options.dir, store, store == FATE_REPLACED ? REMEDY_OF_COPY : REMEDY_OF_STORE);
	else if (is_foreign)
		watch_stop_process(l, "journal", l->place.dir, journal, REMEDY_OF_COPY);
	else if (has_given_up && lacks_slot)
		watch_stop_process(l, "journal", l->place.dir, FATE_DELETED, REMEDY_OF_JOURNAL);
	else if (has_given_up)
		watch_stop_process(l, w->lacks_state ? "state store in" : "identity in", l->options.dir, FATE_DELETED,
			REMEDY_OF_STORE);
	if (l->is_dead) return false;

	watch_save_store(w);
	if (journal == FATE_DELETED) watch_save_journal(w);
	if (journal == FATE_PRESENT && w->is_saving_journal) {
		diag_line(l->diag, DIAG_WARN, "JetStream: the journal is complete again, and no message is lost");
		w->is_saving_journal = false;
	}
	return !is_unsafe;
}

/* ---- segments ---- */

static void watch_select_segments(struct file_watch *w)
{
	struct log *l = w->log;
	unsigned count = 0;
	w->segments.count = 0;
	for (struct log_group *g = log_group_after(l, saturating_sub(w->group, 1)); g; g = log_group_after(l, g->id)) {
		uint32_t at = g->id == w->group ? segment_list_find(&g->segments, w->seg_index) : 0;
		for (; !log_group_is_in_doubt(g) && at < g->segments.count; at++) {
			struct watched_segment s = { .info = g->segments.rows[at] };
			log_group_place(g, &s.place);
			array_push(&w->segments, s);
			if (++count == SEGMENTS_PER_CHECK) return;
		}
	}
}

/* Returns the group if it needs the segment. One that was dropped or rewritten meanwhile has lost its file rightly. */
static struct log_group *watch_group_needing(struct log *l, const struct watched_segment *s)
{
	const struct finding_place place = { PART_SEGMENT, s->info.rewrite, s->place.group, s->place.generation,
		s->info.first_index };
	uint32_t at;
	struct log_group *g = finding_segment(l, &place, &at);
	if (!g || !scrub_can_judge(g) || log_group_is_in_doubt(g)) return NULL;

	const struct segment_info *now = &g->segments.rows[at];
	const struct segment_damage all = { .range = { now->first_index, now->last_index }, .seq_last = now->seq_last };
	return damage_is_dead(g, at, &all, SLICE_NULL) ? NULL : g;
}

/* Returns true if a group was put in doubt. */
static bool watch_judge_segments(struct file_watch *w)
{
	const struct watched_segment *segments = w->segments.items;
	const size_t count = w->segments.count;
	const bool is_second_check = w->has_missed_segment;
	bool has_doubted = false;
	w->has_missed_segment = false;
	for (size_t i = 0; i < count; i++) {
		const struct segment_info *info = &segments[i].info;
		struct log_group *g = segments[i].is_missing ? watch_group_needing(w->log, &segments[i]) : NULL;
		if (!g) continue;
		w->has_missed_segment = true;
		if (!is_second_check) return false;
		log_group_damaged(g, (struct segment_range) { info->first_index, info->last_index },
			"the file of their segment was deleted");
		has_doubted |= log_group_is_in_doubt(g);
	}

	const bool has_more = count == SEGMENTS_PER_CHECK;
	w->group = has_more ? segments[count - 1].place.group : 0;
	w->seg_index = has_more ? segments[count - 1].info.last_index + 1 : 0;
	return has_doubted;
}

/* ---- life ---- */

/* One deletion often takes many files. While they are dealt with one after the other, the next check comes sooner. */
static void watch_done(struct io_job *job)
{
	struct file_watch *w = CONTAINER_OF(job, struct file_watch, job);
	struct log *l = w->log;
	if (!l->is_closing && !l->is_dead) {
		obstacle_note(l, w->obstacle);
		const bool has_doubted = watch_judge_store(w) && watch_judge_segments(w);
		const bool has_saved_slot = w->is_saving_journal && !w->unsafe_count && w->use != l->journal.use;
		w->use = l->journal.use;
		io_timer_start(
			l->io, &w->timer, has_doubted || has_saved_slot ? HURRIED_INTERVAL_NS : CHECK_INTERVAL_NS);
	}
	log_job_done(l);
}

static void watch_begin(struct io_timer *t)
{
	struct file_watch *w = CONTAINER_OF(t, struct file_watch, timer);
	if (w->log->is_dead) return;
	mem_free(w->slots);
	w->slots = fetch_files(w->log);
	watch_select_segments(w);
	w->job = (struct io_job) { .run = watch_run, .done = watch_done };
	log_job(w->log, IO_POOL_DISK, &w->job);
}

void log_watch_files(struct log *l)
{
	ASSERT(!l->file_watch);
	struct file_watch *w = l->file_watch = NEW(struct file_watch);
	*w = (struct file_watch) {
		.log = l, .timer.fire = watch_begin, .compares_inodes = true, .slots = fetch_files(l)
	};

	watch_examine_store(w);
	w->compares_inodes = w->lock_fate == FATE_PRESENT && w->slot_fates[0] == FATE_PRESENT;
	io_timer_start(l->io, &w->timer, CHECK_INTERVAL_NS);
}

void file_watch_stop(struct log *l)
{
	if (l->file_watch) io_timer_stop(l->io, &l->file_watch->timer);
}

void file_watch_free(struct log *l)
{
	struct file_watch *w = l->file_watch;
	if (!w) return;
	file_watch_stop(l);
	mem_free(w->slots);
	array_deinit(&w->segments);
	buf_deinit(&w->path);
	mem_free(w);
}
