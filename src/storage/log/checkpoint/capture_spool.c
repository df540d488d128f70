/* SPDX-License-Identifier: Apache-2.0 */
/* capture_spool — moves the captures of a checkpoint to its spool whenever they are large in sum. The examination waits
 * for that job, so the owners never capture faster than the disk writes. If the spool cannot be written, the remaining
 * captures stay in memory. */
#include "checkpoint/checkpoint.h"

bool capture_spool_is_due(const struct checkpoint *r)
{
	const uint64_t unfinished_bytes = r->examining ? r->examining->batch.ops.n : 0;
	return r->spooling.is_allowed && r->spooling.held_bytes + unfinished_bytes > r->spooling.spool.after_bytes;
}

static void capture_spool_run(struct io_job *job)
{
	struct checkpoint *r = CONTAINER_OF(job, struct checkpoint, job);
	struct capture_spool *s = &r->spooling;
	const size_t piece_bytes = (size_t)u64_min(s->spool.after_bytes, BATCH_FILE_PIECE_BYTES);
	for (uint32_t i = 0; s->result == OK && i < r->groups.count; i++) {
		struct checkpoint_group *rg = r->groups.items[i];
		if (rg->batch.ops.n == 0) continue;
		s->result = state_spool_write(&s->spool, job->io, &rg->batch, piece_bytes, &rg->file.pieces);
		rg->file.spool = s->spool.file;
	}
}

static void capture_spool_done(struct io_job *job)
{
	struct checkpoint *r = CONTAINER_OF(job, struct checkpoint, job);
	struct capture_spool *s = &r->spooling;
	struct log *l = r->log;
	s->is_writing = false;
	s->held_bytes = 0;
	s->is_allowed = s->result == OK;
	diag_add(l->diag, COUNTER_log_spooled_bytes, s->spool.bytes - s->counted_bytes);
	s->counted_bytes = s->spool.bytes;

	if (s->result != OK && !l->is_dead)
		diag_line(l->diag, DIAG_WARN,
			"log checkpoint %llu needs more memory, because it cannot write a temporary file in %s: %s",
			(unsigned long long)r->number, l->options.dir, err_text(s->result));
	checkpoints_step(l);
	log_job_done(l);
}

void capture_spool_start(struct checkpoint *r)
{
	ASSERT(!r->spooling.is_writing && r->log->checkpoints.phase == CHECKPOINT_EXAMINE);
	r->spooling.is_writing = true;
	r->job = (struct io_job) { .run = capture_spool_run, .done = capture_spool_done };
	log_job(r->log, IO_POOL_CHECKPOINT, &r->job);
}
