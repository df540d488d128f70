/* SPDX-License-Identifier: Apache-2.0 */
/* orphans — finds orphaned files in DIR/groups at start. They are left over from failed checkpoints, from segments
 * and generations whose unlinking a crash interrupted, and from deleted groups.
 *
 * An orphaned file is unlinked after a checkpoint has been recorded that rules out a return to a state that refers
 * to the file (S13). It is kept if a later checkpoint may create a file of the same name. The start requests this
 * checkpoint, because a power cut may have brought back erased data (S15).
 *
 * A file is kept if the list that referred to it may be lost. This applies to files of groups in doubt and, while
 * groups may be missing, to files of unknown groups. */
#include <stdio.h>
#include <stdlib.h>

#include "recovery/recover.h"

struct orphan_scan {
	struct log *log;
	struct log_group *g;
	uint64_t group;
	ARRAY(uint64_t) earlier; /* the generations before the group's that have a directory */
};

static bool hex_parse(const char *name, size_t digits, uint64_t *out)
{
	if (strlen(name) != digits || strspn(name, "0123456789abcdef") != digits) return false;
	*out = strtoull(name, NULL, 16);
	return true;
}

/* "<first index 16 hex>[-<rewrite hex>].seg|idx" */
static bool segment_name_parse(const char *name, uint64_t *first, uint32_t *rewrite)
{
	char text[17] = { 0 };
	if (strlen(name) < 20) return false;
	memcpy(text, name, 16);
	if (!hex_parse(text, 16, first)) return false;
	const char *at = name + 16;
	*rewrite = 0;
	if (*at == '-') {
		char *end;
		*rewrite = (uint32_t)strtoul(at + 1, &end, 16);
		at = end;
	}
	return strcmp(at, ".seg") == 0 || strcmp(at, ".idx") == 0;
}

static void orphans_add_file(void *arg, const char *name, bool is_dir)
{
	struct orphan_scan *t = arg;
	const struct log_group *g = t->g;
	struct segment_info s = { 0 };
	uint64_t first;
	uint32_t rewrite;
	if (strcmp(name, "state") == 0 && !g->is_installed)
		checkpoints_unlink_later_state(t->log, t->g, t->log->checkpoints.stored_checkpoint);
	if (is_dir || !segment_name_parse(name, &first, &rewrite)) return;
	if (first > g->checkpointed_index) return; /* the next checkpoint may create a segment of this name */
	uint32_t at = segment_list_find(&g->segments, first);
	bool is_there = at < g->segments.count && g->segments.rows[at].first_index == first;
	if (is_there && rewrite >= g->segments.rows[at].rewrite)
		return; /* the segment itself, or a name that a rewrite may create */
	s.first_index = first;
	s.rewrite = rewrite;
	checkpoints_unlink_later_segment(t->log, g, &s, t->log->checkpoints.stored_checkpoint);
	t->log->checkpoints.has_orphans = true;
}

static enum err list_if_there(struct io *io, const char *path, io_dir_each_fn *each, void *arg)
{
	enum err e = io_dir_list(io, path, each, arg);
	return segment_is_lost(e) ? OK : e;
}

/* The directory of an earlier generation, which may have segments that an install has kept (S30). */
struct earlier_files {
	const struct segment_list *list;
	struct segment_place place;
	bool has_kept, has_orphans;
};

static void earlier_files_add(void *arg, const char *name, bool is_dir)
{
	struct earlier_files *f = arg;
	const bool is_kept = segment_list_has_file(f->list, &f->place, name);
	f->has_kept |= is_kept;
	f->has_orphans |= !is_kept && !is_dir;
}

static enum err orphans_add_earlier(const struct log_group *g, uint64_t generation)
{
	struct log *l = g->log;
	struct buf path = { 0 };
	struct segment_list kept = { 0 };
	struct earlier_files f = { &kept, { .dir = l->options.dir, .group = g->id, .generation = generation }, false,
		false };
	segment_list_select(&kept, &g->segments, generation);
	enum err e = list_if_there(l->io, segment_dir_path(&f.place, &path), earlier_files_add, &f);
	if (e == OK && (f.has_orphans || !f.has_kept)) {
		checkpoints_unlink_later_earlier(g, generation, l->checkpoints.stored_checkpoint);
		l->checkpoints.has_orphans = true;
	}
	segment_list_deinit(&kept);
	buf_deinit(&path);
	return e;
}

static void orphans_add_generation(void *arg, const char *name, bool is_dir)
{
	struct orphan_scan *t = arg;
	uint64_t generation;
	if (!is_dir || !hex_parse(name, 8, &generation) || generation == t->g->generation) return;
	t->g->generation_tried = u64_max(t->g->generation_tried, generation);
	if (generation > t->g->generation)
		checkpoints_unlink_later(t->log, t->group, generation, 0);
	else if (generation)
		array_push(&t->earlier, generation);
}

static void orphans_add_group(void *arg, const char *name, bool is_dir)
{
	struct buf *ids = arg;
	uint64_t id;
	if (is_dir && hex_parse(name, 16, &id) && id) buf_append_le64(ids, id);
}

enum err orphans_unlink_later(struct log *l)
{
	struct buf ids = { 0 }, path = { 0 };
	buf_printf(&path, "%s/groups", l->options.dir);
	enum err e = list_if_there(l->io, buf_str(&path), orphans_add_group, &ids);
	for (size_t at = 0; e == OK && at < ids.n; at += 8) {
		struct orphan_scan t = { .log = l, .group = le64_get(ids.p + at) };
		t.g = log_group_find(l, t.group);
		if (!t.g && !l->lacks_groups) checkpoints_unlink_later(l, t.group, 0, 0);
		/* The list of segments may be lost. Only an operator's command gives these files up. */
		if (!t.g || t.g->doubt) continue;
		struct segment_place place = { .dir = l->options.dir, .group = t.group };
		e = list_if_there(l->io, segment_dir_path(&place, &path), orphans_add_generation, &t);
		place.generation = t.g->generation;
		if (e == OK) e = list_if_there(l->io, segment_dir_path(&place, &path), orphans_add_file, &t);
		for (size_t k = 0; e == OK && k < t.earlier.count; k++)
			e = orphans_add_earlier(t.g, t.earlier.items[k]);
		array_deinit(&t.earlier);
	}
	buf_deinit(&ids);
	buf_deinit(&path);
	return e;
}
