/* SPDX-License-Identifier: Apache-2.0 */
/* scrub_files — verifies the files that the store keeps twice: the identity and the state store. A damaged one is written
 * again, and the intact one is not touched meanwhile. Also verifies that the files of the journal still have their names. */
#include "scrub/scrub.h"

/* ---- the identity ---- */

static void identity_verify_run(struct io_job *job)
{
	struct scrub *s = CONTAINER_OF(job, struct scrub, job);
	for (unsigned copy = 0; copy < 2; copy++) {
		s->files.is_damaged[copy] = identity_verify_copy(job->io, s->log->options.dir, copy) == ERR_CORRUPT;
		s->job_bytes += IDENTITY_FILE_BYTES;
	}
}

static void identity_verify_take(struct scrub *s)
{
	struct log *l = s->log;
	unsigned copies = 0;
	if (l->adopting || l->identity.counter != s->files.counter) return; /* both were being written */
	for (unsigned copy = 0; copy < 2; copy++)
		if (s->files.is_damaged[copy] && scrub_report(s, "It is written again, nothing is lost",
							 "the file identity.%u is damaged", copy))
			copies |= 1U << copy;
	if (copies) log_repair_identity(l, copies);
}

enum scrub_step scrub_identity_step(struct scrub *s)
{
	if (s->files.has_read) return SCRUB_PHASE_ENDS;
	if (s->log->adopting) return SCRUB_WAITS;
	s->files.has_read = true;
	s->files.counter = s->log->identity.counter;
	return scrub_submit(s, identity_verify_run, identity_verify_take);
}

/* ---- the state store ---- */

static void state_verify_take(struct scrub *s)
{
	const struct state_verification *v = &s->log->state_copy.verification;
	for (unsigned i = 0; i < STATE_FILES; i++)
		if (v->is_damaged[i])
			(void)scrub_report(s,
				v->can_repair ? "It is written again from the other file, nothing is lost" : NULL,
				"the file %s is damaged", state_file_names[i]);
}

static void state_verify_done(struct log *l)
{
	l->scrub->job_bytes = l->state_copy.verification.bytes;
	scrub_job_done(l->scrub);
}

/* No checkpoint may change a file while it is verified, so each is read in one piece. The pause after them is longer for it. */
enum scrub_step scrub_state_step(struct scrub *s)
{
	struct log *l = s->log;
	if (s->files.has_read || l->state_copy.is_lost) return SCRUB_PHASE_ENDS;
	if (!state_copy_can_verify(l)) return SCRUB_WAITS;
	s->files.has_read = true;
	scrub_job_begin(s, state_verify_take);
	state_copy_verify(l, s->options.repairs, state_verify_done);
	return SCRUB_READS;
}

/* ---- the names of the journal: its files stay open, so no read or write notices that one was unlinked ---- */

static bool file_is_missing(struct io *io, const char *path)
{
	struct io_file *f = NULL;
	enum err e = io_file_open(io, path, IO_OPEN_READ, &f);
	io_file_close(f);
	return e == ERR_NOT_FOUND;
}

/* Returns NULL after an error, and leaves no file then, so that the next pass tries again. */
static struct io_file *summary_file_create(struct io *io, const struct journal_place *place, const char *path)
{
	struct io_file *f = NULL;
	enum err e = io_dir_make(io, place->dir);
	if (e == OK || e == ERR_EXISTS) e = io_dir_sync(io, place->root);
	if (e == OK) e = io_file_open(io, path, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, &f);
	if (e == OK) e = io_file_allocate(f, 0, SUMMARY_BYTES);
	if (e == OK) e = io_dir_sync(io, place->dir);
	if (e == OK) return f;
	io_file_close(f);
	if (f && e != ERR_CRASHED) (void)io_path_unlink(io, path);
	return NULL;
}

static void names_verify_run(struct io_job *job)
{
	struct scrub *s = CONTAINER_OF(job, struct scrub, job);
	struct scrub_files *w = &s->files;
	const struct log *l = s->log;
	struct buf path = { 0 };
	for (uint64_t use = w->first_use; use <= w->last_use; use++) {
		uint32_t slot = (uint32_t)((use - 1) % l->journal.slot_count);
		if (file_is_missing(job->io, journal_slot_path(l, slot, &path))) w->missing_use = use;
	}
	w->lacks_summary = file_is_missing(job->io, journal_file_path(l, "current", &path));
	if (w->lacks_summary && w->creates_summary)
		w->new_summary_file = summary_file_create(job->io, &l->place, buf_str(&path));
	buf_deinit(&path);
}

/* A missing slot is treated like a damaged one. Its next use creates the file again. */
static void names_verify_take(struct scrub *s)
{
	s->journal.damaged_use = s->files.missing_use;
	if (s->files.lacks_summary &&
		scrub_report(s, "It is written again, nothing is lost", "the file journal/current is missing"))
		log_checkpoint_now(s->log, NULL); /* its block writes the slot summary */
}

/* The journal takes the new file also if the pass has ended: no later pass would miss the name. */
static void names_verify_done(struct io_job *job)
{
	struct scrub *s = CONTAINER_OF(job, struct scrub, job);
	struct journal *j = &s->log->journal;
	if (s->files.new_summary_file) {
		io_file_close(s->old_summary_file);
		s->old_summary_file = j->summary_file;
		j->summary_file = s->files.new_summary_file;
		j->summary.is_stale = true;
		s->files.new_summary_file = NULL;
	}
	scrub_job_done(s);
	log_job_done(s->log);
}

enum scrub_step scrub_names_step(struct scrub *s)
{
	struct scrub_files *w = &s->files;
	const struct journal *j = &s->log->journal;
	if (w->has_read || !j->durable_pos) return SCRUB_PHASE_ENDS;
	if (j->in_flight && j->job.summary_file == s->old_summary_file) return SCRUB_WAITS;
	w->has_read = true;
	w->first_use = u64_max(j->oldest_use, 1);
	w->last_use = (j->durable_pos - 1) / j->slot_bytes;
	w->creates_summary = s->options.repairs;
	scrub_job_begin(s, names_verify_take);
	s->job = (struct io_job) { .run = names_verify_run, .done = names_verify_done };
	log_job(s->log, IO_POOL_DISK, &s->job);
	return SCRUB_READS;
}
