/* SPDX-License-Identifier: Apache-2.0 */
/* Makes one object: reads the stored messages of its range, packs them on a worker, announces the object, writes it, and
 * reads its head back. The service compares the body with its digests. */
#include "tier_internal.h"

#include "thebes/stream/view.h"

enum { READ_MSGS = 256, READ_BYTES = 1024 * 1024 };

struct pack_job {
	struct tier_job base;
	struct tier_builder builder;
	struct tier_object object;
	struct buf bytes;
	struct s3_digests digests;
};

void upload_reset(struct mover *m)
{
	struct upload *u = &m->upload;
	if (u->is_reading) stream_read_cancel(&u->read);
	if (u->job) u->job->owner = NULL;
	if (u->request) s3_cancel(u->request);
	if (u->count) --*u->count;
	tier_builder_deinit(&u->builder);
	buf_deinit(&u->bytes);
	*u = (struct upload) { 0 };
}

/* Returns false if the upload has ended. */
static bool upload_find_bucket(struct mover *m, struct s3_bucket *bucket)
{
	const char *why;
	enum err e = tier_bucket(m->tiers, &m->place, bucket, &why);
	if (e == ERR_AGAIN)
		mover_abandon_upload(m);
	else if (e != OK)
		mover_upload_failed(m, "writing", why);
	return e == OK;
}

/* ---- writing ---- */

static void upload_verified(void *arg, const struct s3_result *r)
{
	struct mover *m = arg;
	struct upload *u = &m->upload;
	struct tier_row *rows = r->error == OK ? tier_head_parse(r->body, &u->object) : NULL;
	u->request = NULL;
	if (rows && r->object.bytes == u->object.bytes) {
		mover_commit(m, u->op, &u->object);
	} else if (!u->is_announced && (r->error == OK || r->error == ERR_NOT_FOUND)) { /* by an earlier leader */
		m->is_announced_missing = true;
		mover_abandon_upload(m);
	} else {
		mover_upload_failed(m, "reading back", r->error == OK ? "the object is not what was written" : r->why);
	}
	mem_free(rows);
}

static void upload_verify(struct mover *m)
{
	struct upload *u = &m->upload;
	struct s3_bucket bucket;
	struct buf key = { 0 };
	if (!upload_find_bucket(m, &bucket)) return;
	mover_enter(m, MOVER_VERIFYING);
	tier_key_print(&key, &m->place, &u->object);
	const struct s3_range head = { .key = buf_slice(&key), .bytes = tier_head_bytes(u->object.part_count) };
	u->request = s3_get(&bucket, &head, upload_verified, m);
	buf_deinit(&key);
}

static void upload_count(struct mover *m)
{
	m->upload.count = &tier_activity(m->tiers, &m->place)->uploads;
	++*m->upload.count;
}

void upload_adopt(struct mover *m)
{
	upload_count(m);
	upload_verify(m);
}

static void upload_put_done(void *arg, const struct s3_result *r)
{
	struct mover *m = arg;
	struct upload *u = &m->upload;
	u->request = NULL;
	m->disposal.cleaner.has_written_version = r->has_version;
	if (r->error != OK && diag_fault(m->tiers->diag, FAULT_bug_tier_released_early))
		mover_commit(m, u->op, &u->object);
	else if (r->error != OK)
		mover_upload_failed(m, "writing", r->why);
	else
		upload_verify(m);
}

static void upload_put(struct mover *m)
{
	struct upload *u = &m->upload;
	struct s3_bucket bucket;
	struct buf key = { 0 };
	if (!upload_find_bucket(m, &bucket)) return;
	mover_enter(m, MOVER_PUTTING);
	tier_key_print(&key, &m->place, &u->object);
	if (u->bytes.n > TIER_PART_BYTES) bucket.timeout_ns = TIER_TRANSFER_NS;
	u->request = s3_put_digested(&bucket, buf_slice(&key), "application/octet-stream", buf_slice(&u->bytes),
		&u->digests, upload_put_done, m);
	buf_deinit(&u->bytes);
	buf_deinit(&key);
}

static void pack_job_run(struct io_job *job)
{
	struct pack_job *j = CONTAINER_OF(job, struct pack_job, base.job);
	tier_builder_finish(&j->builder, &j->object, &j->bytes);
	s3_digest(buf_slice(&j->bytes), &j->digests);
}

static void pack_job_done(struct tier_job *base)
{
	struct pack_job *j = CONTAINER_OF(base, struct pack_job, base);
	struct mover *m = base->owner;
	struct stream *s = mover_stream(m);
	m->upload.job = NULL;
	if (!s) return;
	m->upload.object = j->object;
	m->upload.digests = j->digests;
	m->upload.bytes = j->bytes;
	j->bytes = (struct buf) { 0 };
	mover_announce(m, s);
}

static void pack_job_deinit(struct tier_job *base)
{
	struct pack_job *j = CONTAINER_OF(base, struct pack_job, base);
	tier_builder_deinit(&j->builder);
	buf_deinit(&j->bytes);
}

static void upload_pack(struct mover *m)
{
	struct upload *u = &m->upload;
	if (u->builder.msgs == 0) { /* they were removed meanwhile */
		mover_abandon_upload(m);
		return;
	}
	if (!upload_find_bucket(m, &(struct s3_bucket) { 0 })) return; /* loads the present keys */
	struct pack_job *j = NEW(struct pack_job);
	*j = (struct pack_job) {
		.base = { .job.run = pack_job_run, .owner = m, .done = pack_job_done, .deinit = pack_job_deinit },
		.builder = u->builder,
		.object = u->object,
	};
	if (u->op == TIER_ADD) j->object.last = u->builder.last_seq;
	if (!diag_fault(m->tiers->diag, FAULT_bug_tier_key_reused)) {
		j->object.term = m->term;
		j->object.attempt = (uint32_t)io_random_u64(m->tiers->io);
	}
	tier_cipher_init(&j->builder.cipher, m->tiers, &m->place, &j->object);
	u->builder = (struct tier_builder) { 0 };
	mover_enter(m, MOVER_PACKING);
	tier_job_submit(m->tiers, u->job = &j->base);
}

/* ---- reading ---- */

static bool upload_is_full(const struct upload *u) { return u->builder.plain_bytes >= u->bytes_wanted; }

/* Returns false if the read has passed over a stored message: the disk is damaged, and the object would lack it. */
static bool upload_take(struct upload *u, const struct stream *s)
{
	for (uint32_t i = 0; i < u->read.count && !upload_is_full(u); i++) {
		const struct stream_msg *msg = &u->read.msgs[i];
		uint64_t stored = msg->seq == u->next ? msg->seq : stream_next_retained(s, u->next);
		if (stored && stored < msg->seq) return false;
		u->next = msg->seq + 1;
		if (msg->seq > u->end) break;
		tier_builder_add(&u->builder, msg);
	}
	uint64_t stored = u->read.count ? 0 : stream_next_retained(s, u->next);
	return stored == 0 || stored > u->end;
}

static void upload_read_done(struct stream_read *r)
{
	struct mover *m = CONTAINER_OF(r, struct mover, upload.read);
	struct upload *u = &m->upload;
	struct stream *s = r->result == ERR_CLOSED ? NULL : mover_stream(m);
	enum err e = r->result == ERR_NOT_FOUND ? OK : r->result;
	u->is_reading = false;
	if (s && e == OK && !upload_take(u, s)) e = ERR_CORRUPT;
	stream_read_release(r);
	if (!s) {
		mover_enter(m, MOVER_OVER);
	} else if (e != OK) {
		mover_upload_failed(m, "reading the messages of an object", err_text(e));
	} else if (!u->is_due) {
		if (u->builder.msgs) m->oldest_ns = u->builder.first_time_ns ? u->builder.first_time_ns : 1;
		mover_abandon_upload(m);
	} else {
		io_timer_start(m->tiers->io, &m->soon, 0); /* messages in memory would be read without a pause */
	}
}

static void upload_read(struct mover *m, struct stream *s)
{
	struct upload *u = &m->upload;
	u->read = (struct stream_read) { .done = upload_read_done,
		.from = u->next,
		.with_dead = true,
		.max_msgs = u->is_due ? READ_MSGS : 1,
		.max_bytes = READ_BYTES };
	u->is_reading = true;
	stream_read_retained_start(s, &u->read);
}

void upload_step(struct mover *m, struct stream *s)
{
	struct upload *u = &m->upload;
	if (m->phase == MOVER_ANNOUNCING && u->is_announced) upload_put(m);
	if (m->phase != MOVER_READING || u->is_reading) return;
	uint64_t stored = stream_next_retained(s, u->next);
	if (stored == 0 || stored > u->end || upload_is_full(u))
		upload_pack(m);
	else
		upload_read(m, s);
}

void upload_start(struct mover *m, struct stream *s)
{
	struct s3_bucket bucket;
	ASSERT(m->phase == MOVER_IDLE && m->upload.object.first <= m->upload.next && m->upload.next <= m->upload.end);
	if (m->upload.is_due && !upload_find_bucket(m, &bucket)) return;
	upload_count(m);
	mover_enter(m, MOVER_READING);
	upload_step(m, s);
}
