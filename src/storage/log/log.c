/* SPDX-License-Identifier: Apache-2.0 */
/* log — opens and closes the log, runs its steps at the end of each turn, reports errors that end the process (S17). */
#include <stdio.h>

#include "checkpoint/relocation.h"
#include "thebes/log_past.h"
#include "encryption/encryption.h"
#include "log_internal.h"
#include "recovery/recover.h"

/* ---- jobs and fatal errors ---- */

void log_job(struct log *l, enum io_pool pool, struct io_job *j)
{
	l->jobs++;
	disk_watch_start(l);
	io_job_submit(l->io, pool, j);
}

static void log_close_step(struct log *l);

void log_job_done(struct log *l)
{
	ASSERT(l->jobs > 0);
	l->jobs--;
	if (l->is_closing) log_turn_end(l);
}

void log_fail_stop(struct log *l, const char *fmt, ...)
{
	if (l->is_dead) return;
	struct buf why = { 0 };
	va_list ap;
	va_start(ap, fmt);
	buf_vprintf(&why, fmt, ap);
	va_end(ap);
	l->is_dead = true;
	io_timer_stop(l->io, &l->journal.idle);
	diag_line(l->diag, DIAG_FATAL, "log %s", buf_str(&why));
	l->options.fatal(l->options.fatal_arg, buf_str(&why));
	buf_deinit(&why);
}

/* ---- opening ---- */

static void options_default(uint64_t *value, uint64_t otherwise)
{
	if (*value == 0) *value = otherwise;
}

static bool options_take(struct log *l, const struct log_options *from, char *why, size_t why_bytes)
{
	struct log_options *o = &l->options;
	*o = *from;
	o->dir = mem_strdup(from->dir);
	o->side_dir = from->side_dir ? mem_strdup(from->side_dir) : NULL;
	journal_place_set(l, o->journal_dir);
	options_default(&o->slot_bytes, 64 * MIB);
	if (o->slot_count == 0) o->slot_count = 6;
	options_default(&o->segment_bytes_max, 64 * MIB);
	options_default(&o->cache_bytes_max, 16 * MIB);
	options_default(&o->ask_max, 4000);
	options_default(&o->compact_ms, 1000);
	options_default(&o->space_low_bytes, 2 * o->segment_bytes_max + 64 * MIB);
	options_default(&o->space_none_bytes, o->segment_bytes_max + 32 * MIB);
	options_default(&o->state_large_bytes, 16 * MIB);
	options_default(&o->spool_after_bytes, 8 * MIB);
	ASSERT(o->state && o->fatal);
	const char *wrong = NULL;
	if (o->slot_bytes % BLOCK_ALIGN || o->slot_bytes < LOG_SLOT_BYTES_MIN || o->slot_bytes > 16 * GIB)
		wrong = "the size of a journal slot must be a multiple of 4096 from 32 KiB to 16 GiB";
	else if (o->slot_count < LOG_SLOTS_MIN || o->slot_count > LOG_SLOTS_MAX)
		wrong = "the journal needs 4 to 64 slots";
	else if (o->journal_dir && (o->journal_dir[0] != '/' || path_after(l->place.dir, o->dir)))
		wrong = "the directory for the journal must be an absolute path outside the store's folder jetstream";
	if (wrong) (void)snprintf(why, why_bytes, "%s", wrong);
	return !wrong;
}

static enum err log_start(struct io *io, struct diag *diag, const struct log_options *options, struct log **out,
	char *why, size_t why_bytes)
{
	*out = NULL;
	ASSERT(why_bytes > 0);
	why[0] = '\0';
	struct log *l = NEW(struct log);
	l->io = io;
	l->diag = diag;
	list_init(&l->reads);
	pack_jobs_init(l);
	list_init(&l->installs);
	list_init(&l->journal.ready);
	checkpoints_init(l);
	pacer_init(l);
	enum err e = options_take(l, options, why, why_bytes) ? OK : ERR_INVALID;
	if (e == OK) e = recover_store(l, why, why_bytes);
	if (e != OK && why[0] == '\0') (void)snprintf(why, why_bytes, "store %s: %s", options->dir, err_text(e));
	if (e != OK) {
		log_free(l);
		return e;
	}
	l->space.dir = mem_strdup(l->options.dir);
	*out = l;
	return OK;
}

enum err log_open(struct io *io, struct diag *diag, const struct log_options *options, struct log **out, char *why,
	size_t why_bytes)
{
	enum err e = log_start(io, diag, options, out, why, why_bytes);
	uint32_t count = e == OK ? ring_wanted(*out) : 0, had = e == OK ? (*out)->identity.slot_count : 0;
	if (count == had) return e;
	/* The slots may have new file names even if ring_grow failed, so the log is opened again. */
	e = ring_grow(*out, count);
	log_free(*out);
	*out = NULL;
	if (e == OK)
		diag_line(diag, DIAG_WARN,
			"the journal has %u slots now, not %u: damaged streams keep their messages in it until "
			"they are recovered",
			count, had);
	else
		diag_line(diag, DIAG_ERROR,
			"damaged streams fill the journal, and more slots cannot be made: %s. Publishes may be "
			"refused "
			"until these streams are recovered",
			err_text(e));
	return log_start(io, diag, options, out, why, why_bytes);
}

uint64_t log_entry_bytes_max(const struct log *l) { return l->options.entry_bytes_max; }
const struct log_identity *log_identity(const struct log *l) { return &l->identity.id; }

struct state *log_state(struct log *l) { return l->encryption ? &l->encryption->view : l->state; }

/* ---- a store that is an older copy of itself (S22) ---- */

uint64_t log_durable_block(const struct log *l) { return l->journal.durable_number; }

void log_suspect_missing_groups(struct log *l, struct log_req *req)
{
	ASSERT(!l->is_closing);
	if (l->is_dead) return;
	l->lacks_groups = true;
	log_record_missing_groups(l);
	journal_wait(l, req);
}

void log_doubt_begin(struct log_group *g, const char *why)
{
	log_group_set_in_doubt(g, DOUBT_VOTE, g->last_index + 1, "%s", why);
	log_group_record_doubt(g);
}

/* The bound of the sequences is that of a lost journal. The stream may have gone further. */
void log_doubt_lost_end(struct log_group *g)
{
	log_group_set_in_doubt(g, DOUBT_VOTE | DOUBT_ENTRIES, g->last_index + 1, DOUBT_OLDER_COPY_REASON);
	mem_free(g->doubt_reason);
	g->doubt_reason = mem_strdup(DOUBT_OLDER_COPY_REASON);
	g->is_end_lost = true;
	g->seq_bound = u64_max(g->seq_bound, g->last_seq + journal_records_max(g->log));
	log_group_record_doubt(g);
}

bool log_group_is_older_copy(const struct log_group *g)
{
	return g->doubt && g->doubt_reason && strcmp(g->doubt_reason, DOUBT_OLDER_COPY_REASON) == 0;
}

/* ---- rewriting the identity: a cluster uuid, a higher format level ---- */

struct adopt_job {
	struct io_job job;
	struct log *log;
	char *dir; /* owned */
	struct identity identity;
	struct list reqs;         /* of log_req.link */
	unsigned repaired_copies; /* bits; 0: the identity changes, in both copies */
	enum err result;
};

static void adopt_run(struct io_job *job)
{
	struct adopt_job *a = CONTAINER_OF(job, struct adopt_job, job);
	if (!a->repaired_copies) a->result = identity_store(job->io, a->dir, &a->identity);
	for (unsigned copy = 0; copy < 2 && a->result == OK; copy++)
		if (a->repaired_copies >> copy & 1)
			a->result = identity_store_copy(job->io, a->dir, copy, &a->identity);
}

static void adopt_done(struct io_job *job)
{
	struct adopt_job *a = CONTAINER_OF(job, struct adopt_job, job);
	struct log *l = a->log;
	l->adopting = NULL;
	if (a->result != OK && a->repaired_copies)
		diag_line(l->diag, DIAG_ERROR, "log identity: the damaged copy cannot be written: %s",
			err_text(a->result));
	else if (a->result != OK)
		log_fail_stop(l, "identity: could not be written: %s", err_text(a->result));
	if (!l->is_dead) {
		if (a->identity.id.format_level > l->identity.id.format_level)
			diag_line(l->diag, DIAG_INFO, "log store %s has format level %u now", a->dir,
				a->identity.id.format_level);
		l->identity = a->identity;
		for (struct list *node; (node = list_pop_front(&a->reqs)) != NULL;) {
			struct log_req *req = CONTAINER_OF(node, struct log_req, link);
			req->done(req);
		}
	}
	mem_free(a->dir);
	mem_free(a);
	log_job_done(l);
}

static void identity_rewrite(struct log *l, const struct log_identity *id, unsigned repaired_copies)
{
	struct adopt_job *a = NEW(struct adopt_job);
	a->job = (struct io_job) { .run = adopt_run, .done = adopt_done };
	a->log = l;
	a->dir = mem_strdup(l->options.dir);
	a->identity = l->identity;
	a->identity.counter += !repaired_copies;
	a->repaired_copies = repaired_copies;
	a->identity.id = *id;
	list_init(&a->reqs);
	l->adopting = a;
	log_job(l, IO_POOL_DISK, &a->job);
}

void log_repair_identity(struct log *l, unsigned copies)
{
	ASSERT(copies && !l->adopting);
	identity_rewrite(l, &l->identity.id, copies);
}

void log_raise_format_level(struct log *l, unsigned level)
{
	struct log_identity id = l->identity.id;
	ASSERT(level <= log_format_level_max());
	if (level <= id.format_level || l->adopting || l->is_closing || l->is_dead) return;
	id.format_level = level;
	identity_rewrite(l, &id, 0);
}

enum err log_adopt_cluster(struct log *l, const uint8_t uuid[16], struct log_req *req)
{
	static const uint8_t none[16];
	ASSERT(memcmp(uuid, none, 16) != 0 && !l->is_closing);
	const uint8_t *have = l->adopting ? l->adopting->identity.id.cluster_uuid : l->identity.id.cluster_uuid;
	if (memcmp(have, none, 16) != 0 && memcmp(have, uuid, 16) != 0) return ERR_EXISTS;
	bool waits = req && req->done;
	if (memcmp(l->identity.id.cluster_uuid, uuid, 16) == 0) {
		journal_wait(l, req);
		return OK;
	}
	if (l->adopting && memcmp(have, uuid, 16) != 0) return ERR_BUSY;
	if (!l->adopting) {
		struct log_identity id = l->identity.id;
		memcpy(id.cluster_uuid, uuid, 16);
		identity_rewrite(l, &id, 0);
	}
	if (waits) list_push_back(&l->adopting->reqs, &req->link);
	return OK;
}

enum err log_replace_cluster(struct log *l, const uint8_t uuid[16])
{
	ASSERT(!l->adopting);
	l->identity.counter++;
	memcpy(l->identity.id.cluster_uuid, uuid, 16);
	return identity_store(l->io, l->options.dir, &l->identity);
}

/* ---- end of a turn, closing ---- */

void log_turn_end(struct log *l)
{
	if (l->is_dead) return;
	l->is_started = true;
	install_step(l);
	checkpoints_step(l);
	state_copy_step(l);
	journal_turn_end(l);
	space_step(l);
	journal_place_step(l);
	obstacle_step(l);
	if (l->is_closing) log_close_step(l);
}

static void log_close_done(struct io_task *t)
{
	struct log *l = CONTAINER_OF(t, struct log, closed_task);
	void (*closed)(void *arg) = l->closed;
	l->closed = NULL;
	closed(l->closed_arg); /* may free the log */
}

static void log_close_step(struct log *l)
{
	if (!l->closed || checkpoints_is_busy(l) || journal_is_busy(l)) return;
	if (!list_is_empty(&l->reads) || !list_is_empty(&l->installs)) return;
	if (journal_close_tail(l)) return;
	if (l->jobs || list_is_linked(&l->closed_task.link)) return;
	io_timer_stop(l->io, &l->journal.idle);
	disk_watch_stop(l);
	l->closed_task.run = log_close_done;
	io_defer(l->io, &l->closed_task);
}

void log_close(struct log *l, void (*closed)(void *arg), void *arg)
{
	ASSERT(!l->is_closing && closed);
	l->is_closing = true;
	l->closing_ns = io_now_ns(l->io);
	erase_deinit(l);
	scrub_stop(l);
	file_watch_stop(l);
	l->closed = closed;
	l->closed_arg = arg;
	log_turn_end(l);
}

void log_free(struct log *l)
{
	if (!l) return;
	disk_watch_stop(l);
	pacer_deinit(l);
	scrub_free(l);
	file_watch_free(l);
	install_deinit(l);
	read_deinit(l);
	pack_jobs_deinit(l);
	checkpoints_deinit(l);
	journal_deinit(l);
	journal_place_deinit(l);
	for (uint32_t i = 0; i < l->groups_count; i++) log_group_free(l->groups[i]);
	mem_free(l->groups);
	array_deinit(&l->deleted_groups);
	if (l->adopting) {
		mem_free(l->adopting->dir);
		mem_free(l->adopting);
	}
	if (l->state) l->state->ops->close(l->state);
	state_copy_deinit(&l->state_copy);
	if (l->encryption) io_layer_set(l->io, NULL);
	encryption_free(l->encryption);
	io_file_close(l->lock);
	mem_free(l->space.dir);
	obstacle_watch_deinit(&l->obstacle);
	mem_free((char *)(uintptr_t)l->options.dir);
	mem_free((char *)(uintptr_t)l->options.side_dir);
	mem_free(l);
}
