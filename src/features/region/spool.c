/* SPDX-License-Identifier: Apache-2.0 */
#include "spool.h"

#include "thebes/log_space.h"

struct spool_piece {
	struct list link;
	struct buf bytes; /* empty while it is only in the file */
	uint64_t at, n, hash;
	bool is_in_file;
};

enum spool_work { SPOOL_IDLE, SPOOL_WRITES, SPOOL_READS, SPOOL_CLOSES };

struct spool {
	struct list link;        /* in regions.spools */
	struct regions *regions; /* borrowed */
	struct io_timer *wake;   /* borrowed; NULL: its owner has freed it */
	struct list pieces;      /* of struct spool_piece (owned) */
	uint64_t memory_bytes, file_bytes;
	enum err error;
	/* the job's, while it runs */
	struct io_job job;
	enum spool_work work;
	struct spool_piece *piece;
	struct buf path;
	struct io_file *file; /* owned; NULL: none yet */
	enum err result;
};

/* ---- on a worker ---- */

static enum err spool_write(struct spool *q, struct io *io)
{
	struct spool_piece *p = q->piece;
	const struct slice bytes = buf_slice(&p->bytes);
	const unsigned flags = IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE | IO_OPEN_EXCLUSIVE;
	if (!q->file) {
		enum err e = io_file_open(io, buf_str(&q->path), flags, &q->file);
		if (e == OK) e = io_path_unlink(io, buf_str(&q->path));
		if (e != OK) return e;
	}
	p->hash = hash_bytes(bytes.p, bytes.n, 0);
	return io_file_write(q->file, p->at, &bytes, 1);
}

static enum err spool_read(struct spool *q)
{
	struct spool_piece *p = q->piece;
	size_t got = 0;
	enum err e = io_file_read(q->file, p->at, p->bytes.p, p->n, &got);
	if (e != OK) return e;
	return got == p->n && hash_bytes(p->bytes.p, got, 0) == p->hash ? OK : ERR_CORRUPT;
}

static void spool_run(struct io_job *j)
{
	struct spool *q = CONTAINER_OF(j, struct spool, job);
	if (q->work == SPOOL_WRITES) q->result = spool_write(q, j->io);
	if (q->work == SPOOL_READS) q->result = spool_read(q);
	if (q->work != SPOOL_CLOSES) return;
	io_file_close(q->file);
	q->file = NULL;
}

/* ---- on the loop ---- */

static void spool_submit(struct spool *q, enum spool_work work, struct spool_piece *p)
{
	ASSERT(q->work == SPOOL_IDLE);
	ASSERT((work == SPOOL_CLOSES) == (q->wake == NULL));
	ASSERT(work == SPOOL_CLOSES || (p->is_in_file && p->at + p->n <= q->file_bytes));
	q->work = work;
	q->piece = p;
	io_job_submit(q->regions->stations->io, IO_POOL_DISK, &q->job);
}

static void spool_destroy(struct spool *q)
{
	q->work = SPOOL_IDLE;
	while (!spool_is_empty(q)) spool_pop(q);
	ASSERT(q->memory_bytes == 0);
	io_file_close(q->file);
	list_remove(&q->link);
	buf_deinit(&q->path);
	mem_free(q);
}

static void spool_job_done(struct io_job *j)
{
	struct spool *q = CONTAINER_OF(j, struct spool, job);
	ASSERT(spool_is_busy(q));
	if (q->work == SPOOL_WRITES) buf_deinit(&q->piece->bytes);
	if (q->work == SPOOL_READS && q->result == OK) q->piece->bytes.n = q->piece->n;
	if (q->error == OK) q->error = q->result;
	q->work = SPOOL_IDLE;
	if (q->wake)
		io_timer_start(q->regions->stations->io, q->wake, 0);
	else
		spool_free(q);
}

struct spool *spool_new(struct regions *all, struct io_timer *wake)
{
	struct spool *q = NEW(struct spool);
	*q = (struct spool) { .regions = all, .wake = wake, .job = { .run = spool_run, .done = spool_job_done } };
	list_init(&q->pieces);
	list_push_back(&all->spools, &q->link);
	return q;
}

void spool_free(struct spool *q)
{
	if (!q) return;
	q->wake = NULL;
	if (spool_is_busy(q)) return;
	if (q->file)
		spool_submit(q, SPOOL_CLOSES, NULL);
	else
		spool_destroy(q);
}

void spools_free(struct regions *all)
{
	LIST_EACH_SAFE (at, &all->spools) spool_destroy(CONTAINER_OF(at, struct spool, link));
	ASSERT(all->spool_memory_bytes == 0);
}

bool spool_is_busy(const struct spool *q) { return q->work != SPOOL_IDLE; }
enum err spool_error(const struct spool *q) { return q->error; }
bool spool_is_empty(const struct spool *q) { return list_is_empty(&q->pieces); }

bool spool_fills_disk(const struct spool *q)
{
	struct log *log = q->regions->stations->groups->log;
	if (q->file_bytes == 0) return false;
	(void)log_space_refresh(log);
	const struct log_space space = log_space(log);
	return space.total_bytes && space.usable_bytes < q->file_bytes + REGION_SPOOL_MEMORY_BYTES;
}

static bool spool_has_memory(const struct spool *q, uint64_t bytes)
{
	if (spool_is_empty(q)) return true;
	return q->memory_bytes + bytes <= REGION_SPOOL_MEMORY_BYTES &&
	       q->regions->spool_memory_bytes + bytes <= REGION_SPOOLS_MEMORY_BYTES &&
	       !diag_fault(q->regions->stations->diag, FAULT_region_spool_on_disk);
}

void spool_append(struct spool *q, struct slice piece)
{
	const struct stations *t = q->regions->stations;
	struct spool_piece *p = NEW(struct spool_piece);
	ASSERT(piece.n > 0 && !spool_is_busy(q));
	*p = (struct spool_piece) { .at = q->file_bytes, .n = piece.n, .is_in_file = !spool_has_memory(q, piece.n) };
	buf_append_slice(&p->bytes, piece);
	list_push_back(&q->pieces, &p->link);
	if (!p->is_in_file) {
		q->memory_bytes += p->n;
		q->regions->spool_memory_bytes += p->n;
		return;
	}
	if (q->path.n == 0)
		buf_printf(&q->path, "%s/region-%016llx.tmp", log_space_dir(t->groups->log),
			(unsigned long long)io_random_u64(t->io));
	q->file_bytes += p->n;
	diag_add(t->diag, COUNTER_region_bytes_spooled, p->n);
	spool_submit(q, SPOOL_WRITES, p);
}

struct slice spool_front(struct spool *q)
{
	ASSERT(!spool_is_empty(q) && !spool_is_busy(q) && q->error == OK);
	struct spool_piece *p = CONTAINER_OF(q->pieces.next, struct spool_piece, link);
	if (p->bytes.n) return buf_slice(&p->bytes);
	(void)buf_reserve(&p->bytes, p->n);
	spool_submit(q, SPOOL_READS, p);
	return SLICE_NULL;
}

void spool_pop(struct spool *q)
{
	ASSERT(!spool_is_empty(q) && !spool_is_busy(q));
	struct spool_piece *p = CONTAINER_OF(list_pop_front(&q->pieces), struct spool_piece, link);
	if (!p->is_in_file) {
		ASSERT(p->n <= q->memory_bytes && q->memory_bytes <= q->regions->spool_memory_bytes);
		q->memory_bytes -= p->n;
		q->regions->spool_memory_bytes -= p->n;
	}
	buf_deinit(&p->bytes);
	mem_free(p);
}
