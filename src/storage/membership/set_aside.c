/* SPDX-License-Identifier: Apache-2.0 */
/* A file is written under a temporary name, piece by piece: log_read ─> lines ─> a worker appends them. Its final name follows
 * from the replica's position, so an attempt after a crash replaces the earlier one. */
#include "set_aside.h"

#include "thebes/json_writer.h"
#include "thebes/log_history.h"
#include "thebes/store_file.h"
#include "thebes/pack.h"
#include "thebes/stream/record_message.h"

#define SET_ASIDE_READ_BYTES (256 * KIB)

/* ---- the file ---- */

static enum err set_aside_complete_file(struct io *io, struct set_aside *a, const char *written)
{
	enum err e = io_path_rename(io, written, buf_str(&a->path));
	if (e == OK) e = io_dir_sync(io, buf_str(&a->folder));
	return e == OK ? io_dir_sync(io, log_dir(a->membership->log)) : e;
}

static void set_aside_write_run(struct io_job *job)
{
	struct set_aside *a = CONTAINER_OF(job, struct set_aside, job);
	const struct slice lines = buf_slice(&a->lines);
	struct buf written = { 0 };
	struct io_file *f = NULL;
	if (a->count == 0) return;
	buf_printf(&written, "%s" STORE_FILE_NEW_SUFFIX, buf_str(&a->path));
	enum err e = a->offset ? OK : io_dir_make(job->io, buf_str(&a->folder));
	if (e == OK || e == ERR_EXISTS)
		e = io_file_open(job->io, buf_str(&written),
			IO_OPEN_WRITE | IO_OPEN_CREATE | (a->offset ? 0 : IO_OPEN_TRUNCATE), &f);
	if (e == OK && lines.n) e = io_file_write(f, a->offset, &lines, 1);
	if (e == OK && a->is_complete) e = io_file_sync(f);
	io_file_close(f);
	if (e == OK && a->is_complete) e = set_aside_complete_file(job->io, a, buf_str(&written));
	if (e != OK) (void)io_path_unlink(job->io, buf_str(&written));
	a->offset += lines.n;
	a->result = e;
	buf_deinit(&written);
}

static void set_aside_continue(struct set_aside *a);

static void set_aside_write_done(struct io_job *job)
{
	struct set_aside *a = CONTAINER_OF(job, struct set_aside, job);
	struct log *log = a->membership->log;
	buf_deinit(&a->lines);
	if (a->membership->is_closing) a->result = ERR_CLOSED;
	if (a->result != OK || a->is_complete)
		a->done(a);
	else
		set_aside_continue(a);
	log_file_job_done(log);
}

static void set_aside_write(struct set_aside *a)
{
	a->is_complete = a->next > a->last;
	a->job = (struct io_job) { .run = set_aside_write_run, .done = set_aside_write_done };
	log_file_job(a->membership->log, &a->job);
}

/* ---- lines ---- */

static void set_aside_begin_line(struct set_aside *a, struct slice account, struct slice stream)
{
	a->count++;
	json_begin(&a->lines);
	json_put_text(&a->lines, "account", account);
	json_put_text(&a->lines, "stream", stream);
}

static bool set_aside_row(void *arg, const struct catalogue_stream *row)
{
	struct set_aside *a = arg;
	set_aside_begin_line(a, row->account, row->name);
	json_put_time(&a->lines, "created", row->created_ns);
	json_put_raw(&a->lines, "config", row->config);
	buf_append_str(&a->lines, "}\n");
	return true;
}

static void set_aside_command(struct set_aside *a, struct slice body)
{
	struct batch_head head;
	struct slice records;
	struct record r;
	struct buf payload = { 0 }, plain = { 0 };
	if (batch_open(batch_plain(NULL, body, &plain), &head, &records) != OK) records = SLICE_NULL;
	for (; record_next(&records, &r) == OK; buf_clear(&payload)) {
		if (!record_message_payload(&r, &payload)) continue;
		set_aside_begin_line(a, buf_slice(&a->account), buf_slice(&a->stream));
		json_put_u64(&a->lines, "seq", r.seq);
		json_put_time(&a->lines, "time", r.time_ns);
		json_put_text(&a->lines, "subject", r.subject);
		if (r.headers.n) json_put_base64(&a->lines, "hdrs", r.headers);
		json_put_base64(&a->lines, "data", buf_slice(&payload));
		buf_append_str(&a->lines, "}\n");
	}
	buf_deinit(&payload);
	buf_deinit(&plain);
}

/* ---- entries ---- */

static void set_aside_read_done(struct log_read_req *read)
{
	struct set_aside *a = CONTAINER_OF(read, struct set_aside, read);
	struct slice entries = buf_slice(&read->entries), body;
	struct entry_head head;
	while (entry_next(&entries, &head, &body) == OK)
		if (head.kind == ENTRY_COMMAND) set_aside_command(a, body);
	buf_deinit(&read->entries);
	if (read->result == OK || read->result == ERR_COMPACTED || read->result == ERR_CORRUPT)
		a->next = u64_max(read->result == OK ? read->next : 0, a->next + 1); /* skips what nobody can read */
	else if (read->result == ERR_NOT_FOUND)
		a->next = a->last + 1;
	else
		a->result = read->result;
	if (a->membership->is_closing) a->result = ERR_CLOSED;
	if (a->result == OK)
		set_aside_write(a);
	else
		a->done(a);
}

static void set_aside_continue(struct set_aside *a)
{
	struct log_group *lg = log_group_find(a->membership->log, a->group);
	struct log_group_info info = { .first_index = a->last + 1 }; /* without it, a user has deleted the stream */
	if (lg) log_group_info(lg, &info);
	a->next = u64_max(a->next, info.first_index);
	if (a->next > a->last) {
		set_aside_write(a);
		return;
	}
	a->read = (struct log_read_req) { .done = set_aside_read_done,
		.from = a->next,
		.to = a->last,
		.bytes_max = SET_ASIDE_READ_BYTES,
		.holes = true,
		.allows_partial = true };
	log_read(lg, &a->read);
}

/* ---- life ---- */

void set_aside_deinit(struct set_aside *a)
{
	buf_deinit(&a->account);
	buf_deinit(&a->stream);
	buf_deinit(&a->read.entries);
	buf_deinit(&a->folder);
	buf_deinit(&a->path);
	buf_deinit(&a->lines);
	*a = (struct set_aside) { .done = a->done };
}

/* Another put-back may lead to the same position, but not in the same generation of the same stream. */
static void set_aside_init(struct set_aside *a, struct membership *m, uint64_t group, uint64_t identity)
{
	struct log_group_info info;
	log_group_info(log_group_find(m->log, group), &info);
	const uint64_t position[] = { info.generation, info.last_term, info.last_index };
	set_aside_deinit(a);
	a->membership = m;
	a->group = group;
	a->last = info.last_index;
	buf_printf(&a->folder, "%s/" LOG_SET_ASIDE_FOLDER, log_dir(m->log));
	buf_printf(&a->path, "%s/%llu-%016llx" LOG_SET_ASIDE_SUFFIX, buf_str(&a->folder), (unsigned long long)group,
		(unsigned long long)hash_bytes(position, sizeof position, identity));
}

void set_aside_stream(
	struct set_aside *a, struct membership *m, const struct catalogue_stream *row, uint64_t shared_index)
{
	set_aside_init(a, m, row->group, (uint64_t)row->created_ns + shared_index);
	buf_append_slice(&a->account, row->account);
	buf_append_slice(&a->stream, row->name);
	a->next = shared_index + 1;
	set_aside_continue(a);
}

void set_aside_catalogue(struct set_aside *a, struct membership *m)
{
	set_aside_init(a, m, CATALOGUE_GROUP, 0);
	catalogue_each(m->catalogue, set_aside_row, a);
	a->next = a->last + 1;
	set_aside_write(a);
}
