/* SPDX-License-Identifier: Apache-2.0 */
/* partial — keeps damaged entries of the journal. Some of their records may be undamaged.
 *
 * A slot is often reused before an operator examines the damage. Therefore a start copies such entries unchanged to
 * files in DIR/damaged. A later start deletes a file when its group has been deleted or no longer needs the entry. */
#include <stdio.h>
#include <stdlib.h>

#include "recovery/recover.h"
#include "segments/segment_file.h"

static void partial_path(const char *dir, uint64_t group, uint64_t index, struct buf *out)
{
	buf_clear(out);
	buf_printf(out, "%s/damaged/%016llx-%016llx", dir, (unsigned long long)group, (unsigned long long)index);
}

void partial_add(struct log_group *g, const struct entry_head *h, uint64_t use, uint64_t at)
{
	struct partial_entries *all = &g->partial;
	struct partial_entry *p = NULL;
	for (uint32_t i = 0; i < all->count && !p; i++)
		if (all->items[i].at.index == h->index) p = &all->items[i];
	if (!p) p = array_add(all);
	*p = (struct partial_entry) {
		.at = { .index = h->index,
			.use = (uint32_t)use,
			.offset_div8 = (uint32_t)(at / 8),
			.body_bytes = h->body_bytes },
		.seq_last = h->seq_last,
		.term = h->term,
	};
}

const struct partial_entry *partial_find(const struct log_group *g, uint64_t index)
{
	const struct entry_locations *of = index > g->last_index ? &g->after_gap : &g->locations;
	bool has_location = index >= of->first && index - of->first < of->count && locations_at(of, index)->use;
	for (uint32_t i = 0; !has_location && i < g->partial.count; i++)
		if (g->partial.items[i].at.index == index) return &g->partial.items[i];
	return NULL;
}

/* A leader does not replace its own entries, so a later committed entry of the same term proves this one. */
const struct partial_entry *partial_find_committed(const struct log_group *g, uint64_t index)
{
	const struct partial_entry *p = index <= g->state_index ? partial_find(g, index) : NULL;
	if (!p || p->term == g->state_term) return p;
	for (uint64_t later = index + 1; later <= u64_min(g->state_index, g->last_index); later++)
		if (locations_at(&g->locations, later)->use) return log_term_at(g, later) == p->term ? p : NULL;
	return NULL;
}

enum err partial_read(struct io *io, const char *dir, uint64_t group, uint64_t index, uint8_t *p, size_t n)
{
	struct buf path = { 0 };
	struct io_file *f = NULL;
	partial_path(dir, group, index, &path);
	enum err e = io_file_open(io, buf_str(&path), IO_OPEN_READ, &f);
	if (e == OK) e = segment_file_read_rest(f, 0, p, n);
	io_file_close(f);
	buf_deinit(&path);
	return e == ERR_NOT_FOUND ? ERR_CORRUPT : e;
}

/* ---- at start ---- */

/* A start continues without a copy that is damaged or finds no space, but not without one that it only cannot open. */
static enum err partial_start_error(enum err e) { return e == ERR_CRASHED || io_is_obstacle(e) ? e : OK; }

static bool partial_is_needed(const struct log_group *g, uint64_t index)
{
	return (g->doubt & DOUBT_ENTRIES) && index > g->checkpointed_index;
}

static void partial_name(void *arg, const char *name, bool is_dir)
{
	struct buf *ids = arg;
	char *end;
	uint64_t group = strtoull(name, &end, 16);
	if (is_dir || *end != '-') return;
	buf_append_le64(ids, group);
	buf_append_le64(ids, strtoull(end + 1, NULL, 16));
}

/* Loads a file of an earlier start: adds its entry to the group, or deletes the file if the entry is no longer
 * needed. */
static enum err partial_load(struct recovery *s, uint64_t group, uint64_t index)
{
	struct log_group *g = log_group_find(s->log, group);
	uint8_t head[ENTRY_HEAD_BYTES];
	struct entry_head h;
	partial_path(s->dir, group, index, &s->path);
	if (!g || !partial_is_needed(g, index)) return ok_if(io_path_unlink(s->io, buf_str(&s->path)), ERR_NOT_FOUND);
	enum err e = partial_read(s->io, s->dir, group, index, head, sizeof head);
	if (e == OK && entry_head_decode(slice_of(head, sizeof head), &h) == OK && h.index == index)
		partial_add(g, &h, 0, 0);
	return partial_start_error(e);
}

static enum err partial_write(struct recovery *s, uint64_t group, const struct partial_entry *p)
{
	struct buf bytes = { 0 };
	struct io_file *f = NULL;
	const struct journal *j = &s->log->journal;
	const uint64_t n = entry_bytes(p->at.body_bytes);
	enum err e = segment_file_read_rest(j->slots[(p->at.use - 1) % j->slot_count].file,
		(uint64_t)p->at.offset_div8 * 8, buf_reserve(&bytes, n), n);
	partial_path(s->dir, group, p->at.index, &s->path);
	if (e == OK) e = io_file_open(s->io, buf_str(&s->path), IO_OPEN_WRITE | IO_OPEN_CREATE, &f);
	const struct slice v = slice_of(bytes.p, n);
	if (e == OK) e = io_file_write(f, 0, &v, 1);
	if (e == OK) e = io_file_sync(f);
	io_file_close(f);
	buf_deinit(&bytes);
	return e;
}

/* Copies the damaged entries of a group to files. If there is no space for a copy, the entry can be read until its
 * slot is reused. */
static enum err partials_keep(struct recovery *s, struct log_group *g, bool *is_dir_there)
{
	enum err e = OK;
	for (uint32_t i = 0; e == OK && i < g->partial.count; i++) {
		struct partial_entry *p = &g->partial.items[i];
		if (p->at.use == 0 || !partial_is_needed(g, p->at.index) || !partial_find(g, p->at.index)) continue;
		if (!*is_dir_there) e = ok_if(io_dir_make(s->io, recovery_path(s, "damaged")), ERR_EXISTS);
		if (e == OK && !*is_dir_there) e = io_dir_sync(s->io, s->dir);
		*is_dir_there = e == OK;
		if (e == OK) e = partial_write(s, g->id, p);
		if (e == OK) p->at.use = 0;
	}
	return e;
}

enum err recover_partials(struct recovery *s)
{
	struct buf ids = { 0 };
	bool is_dir_there = false;
	enum err e = io_dir_list(s->io, recovery_path(s, "damaged"), partial_name, &ids);
	e = recovery_fail(s, partial_start_error(e), "a directory cannot be listed: %s", err_text(e));
	for (struct slice in = buf_slice(&ids); e == OK && in.n >= 16; in = slice_from(in, 16))
		e = partial_load(s, le64_get(in.p), le64_get(in.p + 8));
	for (uint32_t i = 0; e == OK && i < s->log->groups_count; i++)
		e = partials_keep(s, s->log->groups[i], &is_dir_there);
	if (e == OK && is_dir_there) e = io_dir_sync(s->io, recovery_path(s, "damaged"));
	buf_deinit(&ids);
	return recovery_fail(s, partial_start_error(e), "%s cannot be opened: %s", buf_str(&s->path), err_text(e));
}
