/* SPDX-License-Identifier: Apache-2.0 */
/* place — the paths of the journal. For a journal that lies apart, the store also keeps a file with its directory and
 * its last durable block. Offline commands find the journal by it, and a start recognises an older copy (S28). No
 * acknowledgement waits for that file. */
#include "log_internal.h"
#include "thebes/log_place.h"
#include "thebes/store_file.h"

#define WRITE_INTERVAL_NS SECONDS(1)
enum { BLOCK_NUMBER_BYTES = 8 };

void journal_place_set(struct log *l, const char *apart)
{
	struct journal_place *p = &l->place;
	struct buf path = { 0 };
	ASSERT(!p->lock && !l->jobs);
	mem_free(p->root);
	mem_free(p->dir);
	p->is_apart = apart != NULL;
	buf_append_str(&path, apart ? apart : l->options.dir);
	while (apart && path.n > 1 && path.p[path.n - 1] == '/') path.n--;
	p->root = mem_strdup(buf_str(&path));
	buf_append_str(&path, "/" JOURNAL_FOLDER);
	p->dir = mem_strdup(buf_str(&path));
	buf_deinit(&path);
}

void journal_place_deinit(struct log *l)
{
	io_timer_stop(l->io, &l->place.timer);
	io_file_close(l->place.lock);
	mem_free(l->place.root);
	mem_free(l->place.dir);
}

const char *journal_file_path(const struct log *l, const char *name, struct buf *out)
{
	buf_clear(out);
	buf_printf(out, "%s/%s", l->place.dir, name);
	return buf_str(out);
}

const char *journal_slot_path(const struct log *l, uint32_t slot, struct buf *out)
{
	buf_clear(out);
	buf_printf(out, "%s/%02u", l->place.dir, slot);
	return buf_str(out);
}

const char *log_journal_dir(const struct log *l) { return l->place.dir; }
bool log_journal_is_apart(const struct log *l) { return l->place.is_apart; }
unsigned log_journal_added_blocks(const struct log *l) { return l->place.added_blocks; }
bool log_journal_shares_device(const struct log *l) { return l->place.shares_device; }
enum io_file_system log_store_file_system(const struct log *l) { return l->place.store_file_system; }
enum io_file_system log_journal_file_system(const struct log *l) { return l->place.journal_file_system; }
bool log_is_encrypted(const struct log *l) { return l->identity.is_encrypted; }

bool log_is_on_tmpfs(const struct log *l)
{
	return l->place.store_file_system == IO_FILE_SYSTEM_TMPFS &&
	       l->place.journal_file_system == IO_FILE_SYSTEM_TMPFS;
}

/* ---- the file in the store ---- */

enum err journal_place_read(const struct log *l, uint64_t *block, struct buf *root)
{
	struct buf bytes = { 0 };
	enum err e = store_file_read(l->io, l->options.dir, JOURNAL_PLACE_FILE, &bytes);
	if (e == OK && bytes.n <= BLOCK_NUMBER_BYTES) e = ERR_CORRUPT;
	if (e == OK) {
		*block = le64_get(bytes.p);
		buf_append_slice(root, slice_from(buf_slice(&bytes), BLOCK_NUMBER_BYTES));
	}
	buf_deinit(&bytes);
	return e;
}

static enum err place_write(struct io *io, const struct log *l)
{
	struct buf bytes = { 0 };
	buf_append_le64(&bytes, l->place.block);
	buf_append_str(&bytes, l->place.root);
	enum err e = store_file_write(io, l->options.dir, JOURNAL_PLACE_FILE, buf_slice(&bytes));
	buf_deinit(&bytes);
	return e;
}

enum err journal_place_write_now(struct log *l)
{
	ASSERT(l->place.is_apart && !l->place.is_writing);
	l->place.block = l->journal.durable_number;
	return place_write(l->io, l);
}

static void place_write_run(struct io_job *job)
{
	struct log *l = CONTAINER_OF(job, struct log, place.job);
	l->place.result = place_write(job->io, l);
}

static void place_write_done(struct io_job *job)
{
	struct log *l = CONTAINER_OF(job, struct log, place.job);
	struct journal_place *p = &l->place;
	p->is_writing = false;
	if (p->result != OK && !p->has_failed)
		diag_line(l->diag, DIAG_WARN,
			"log %s/" JOURNAL_PLACE_FILE " cannot be written (%s): the next start may not notice an older "
			"copy of the journal",
			l->options.dir, err_text(p->result));
	p->has_failed = p->result != OK;
	log_job_done(l);
}

static void place_write_begin(struct io_timer *t)
{
	struct log *l = CONTAINER_OF(t, struct log, place.timer);
	struct journal_place *p = &l->place;
	ASSERT(!p->is_writing);
	if (l->is_dead) return;
	p->is_writing = true;
	p->block = l->journal.durable_number;
	p->job = (struct io_job) { .run = place_write_run, .done = place_write_done };
	log_job(l, IO_POOL_DISK, &p->job);
}

void journal_place_step(struct log *l)
{
	struct journal_place *p = &l->place;
	if (!p->is_apart || p->is_writing || p->block == l->journal.durable_number) return;
	if (l->is_closing) {
		io_timer_stop(l->io, &p->timer);
		place_write_begin(&p->timer);
	} else if (!io_timer_is_armed(&p->timer)) {
		p->timer.fire = place_write_begin;
		io_timer_start(l->io, &p->timer, WRITE_INTERVAL_NS);
	}
}
