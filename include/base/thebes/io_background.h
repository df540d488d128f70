/* SPDX-License-Identifier: Apache-2.0 */
/* io_background — lets a long job share the disk: it pauses until the loop resumes it, and frees a large file in steps.
 *
 *   worker: io_job_pause ──────────── blocked ─────────────> returns
 *   loop:        └─> notice.done ── … ──> io_job_resume ──┘
 *
 * The loop may use the job's memory from notice.done until it calls io_job_resume. */
#ifndef THEBES_IO_BACKGROUND_H
#define THEBES_IO_BACKGROUND_H

#include "thebes/io.h"

struct io_pause {
	struct io_job notice; /* the owner sets `done`, and leaves `run` NULL */
	void *waiter;         /* private to io; NULL unless the worker is blocked */
};
/* Blocks the calling job, which keeps its thread and its place in the pool. Returns at once in a simulated process that
 * has died. */
void io_job_pause(struct io *io, struct io_pause *p);
/* Loop thread only, exactly once for each notice. */
void io_job_resume(struct io *io, struct io_pause *p);

/* Returns true if the file has no name, and no process has it open otherwise: nobody can notice its truncation. Returns
 * false if that is not known. The file must be open for writing, below the layer. Blocking. */
bool io_file_is_last_reference(struct io_file *f);

#endif
