/* SPDX-License-Identifier: Apache-2.0 */
/* pack_jobs — runs batch_pack on IO_POOL_PACK, and measures whether the disk is slow enough for that to pay. The jobs
 * belong to the log, so a stream can close while one runs. */
#include "log_internal.h"

enum { QUEUED_BYTES_SLOW = 4 * 1024 * 1024 };
enum { DISK_SLOW_NS_PER_BYTE = 10 }; /* 200 MB/s, shared with checkpoints. Packing JSON takes about 3 */
enum { SMALL_BLOCK_BYTES_MAX = 16 * 1024 };

struct log_pack_job {
	struct list link; /* in pack_jobs.all */
	struct io_job job;
	struct log *log;
	struct log_pack_req *req; /* borrowed; NULL: cancelled */
	struct packer *packer;    /* borrowed */
	struct slice body;
	struct buf cancelled_body; /* owned: holds `body` */
	enum pack_effort effort;
	struct buf packed; /* owned until moved to the request */
	bool has_shrunk_payloads;
};

struct log_packing log_packing(const struct log *l)
{
	return (struct log_packing) { .packer = l->packs.packer,
		.is_encrypted = l->identity.is_encrypted,
		.is_disk_limit = bottleneck_is_limit(&l->packs.disk, io_now_ns(l->io)),
		.is_behind = l->packs.queued_bytes > QUEUED_BYTES_SLOW };
}

/* ---- the disk ---- */

void pack_jobs_block_done(struct log *l, uint64_t bytes, struct block_times times)
{
	struct pack_jobs *p = &l->packs;
	const uint64_t ns = times.write_ns + times.sync_ns, now_ns = io_now_ns(l->io);
	struct bottleneck_sample sample = { .plain_bytes = bytes + p->saved_bytes };
	if (bytes <= SMALL_BLOCK_BYTES_MAX) /* a stall hardly raises it */
		p->latency_ns = p->latency_ns ? u64_min(ns, p->latency_ns + p->latency_ns / 16) : ns;

	if (bytes >= BOTTLENECK_TRANSFER_BYTES_MIN) {
		/* Checkpoints set the pace of a journal that is filling up, also if that is on a fast disk of its own. */
		sample.busy_ns = log_is_pressed(l) ? now_ns - p->block_done_ns : saturating_sub(ns, p->latency_ns);
		sample.busy_bytes = bytes;
	}
	bottleneck_add(&p->disk, sample, DISK_SLOW_NS_PER_BYTE, now_ns);
	p->saved_bytes = 0;
	p->block_done_ns = now_ns;
}

/* ---- jobs ---- */

static void pack_job_free(struct log_pack_job *j)
{
	j->log->packs.queued_bytes -= j->body.n;
	list_remove(&j->link);
	buf_deinit(&j->cancelled_body);
	buf_deinit(&j->packed);
	mem_free(j);
}

static void pack_job_run(struct io_job *job)
{
	struct log_pack_job *j = CONTAINER_OF(job, struct log_pack_job, job);
	struct buf *packed = &j->packed;
	j->has_shrunk_payloads = batch_pack(j->packer, j->body, j->effort, packed);
	packed->p = mem_realloc(packed->p, packed->n);
	packed->cap = packed->n;
}

static void pack_job_done(struct io_job *job)
{
	struct log_pack_job *j = CONTAINER_OF(job, struct log_pack_job, job);
	struct log_pack_req *r = j->req;
	struct log *l = j->log;
	if (r) {
		r->packed = j->packed;
		r->has_shrunk_payloads = j->has_shrunk_payloads;
		r->work = NULL;
		j->packed = (struct buf) { 0 };
	}
	pack_job_free(j);
	if (r && !l->is_dead) r->done(r);
	log_job_done(l);
}

void log_pack(struct log *l, struct log_pack_req *r)
{
	struct log_pack_job *j = NEW(struct log_pack_job);
	ASSERT(r->done && !r->work);
	*j = (struct log_pack_job) { .job = { .run = pack_job_run, .done = pack_job_done },
		.log = l,
		.req = r,
		.packer = l->packs.packer,
		.body = r->body,
		.effort = r->effort };
	r->work = j;
	l->packs.queued_bytes += j->body.n;
	list_push_back(&l->packs.all, &j->link);
	log_job(l, IO_POOL_PACK, &j->job);
}

void log_pack_cancel(struct log_pack_req *r, struct buf *body)
{
	struct log_pack_job *j = r->work;
	ASSERT(j && j->body.p == body->p);
	j->req = NULL;
	j->cancelled_body = *body;
	*body = (struct buf) { 0 };
	r->work = NULL;
}

void pack_jobs_init(struct log *l)
{
	list_init(&l->packs.all);
	l->packs.packer = packer_new();
}

/* Jobs are left only after a simulated crash. */
void pack_jobs_deinit(struct log *l)
{
	if (!l->packs.packer) return;
	while (!list_is_empty(&l->packs.all)) {
		struct log_pack_job *j = CONTAINER_OF(list_first(&l->packs.all), struct log_pack_job, link);
		if (j->req) j->req->work = NULL;
		pack_job_free(j);
	}
	packer_free(l->packs.packer);
}
