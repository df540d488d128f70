/* SPDX-License-Identifier: Apache-2.0 */
/* pack_jobs — runs batch_pack on IO_POOL_PACK. The jobs belong to the log, so a stream can close while one runs. */
#include "log_internal.h"

enum { QUEUED_BYTES_SLOW = 4 * 1024 * 1024 };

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
		.is_behind = l->packs.queued_bytes > QUEUED_BYTES_SLOW };
}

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
	ASSERT(r->done && !r->work && !log_format_level_refusal(l, PACK_FORMAT_LEVEL));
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
