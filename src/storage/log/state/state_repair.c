/* SPDX-License-Identifier: Apache-2.0 */
/* state_repair — repairs a state store in which single values are damaged, instead of setting it aside. The groups
 * with damaged values lose their state, and the others continue (S7: one flipped bit does not put all groups in
 * doubt).
 *
 * Two checks prove that nothing else is damaged: every page was walked, and the sum of all stored checksums equals
 * the sum in the head. The checkpoint that removes the damaged values has no CHECKPOINT record in the journal yet,
 * as after a crash (S13). If a crash has already left the file ahead of the journal, the number stays. */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "state/state_lmdb.h"

enum { GROUPS_MAX = 64 };

struct repair {
	struct state_change changes[GROUPS_MAX];
	struct state_batch batches[GROUPS_MAX];
	struct buf metas[GROUPS_MAX];
	unsigned count;
};

/* Finds the group's meta among those that the walk collected. */
static bool meta_find(struct slice metas, uint64_t group, struct slice *out)
{
	while (metas.n) {
		uint32_t bytes = le32_get(metas.p + 8);
		*out = slice_first(slice_from(metas, 12), bytes);
		if (le64_get(metas.p) == group) return true;
		metas = slice_from(metas, 12 + (size_t)bytes);
	}
	return false;
}

/* Plans the deletion of one damaged value. Keys are in order, so those of a group are adjacent. */
static bool repair_plan_key(struct repair *m, struct slice key, struct slice metas, state_lose_fn *lose, void *arg)
{
	uint64_t group = state_key_group(key);
	unsigned i = m->count - 1;
	if (m->count == 0 || m->changes[i].group != group) {
		struct slice meta;
		if (m->count == GROUPS_MAX || !meta_find(metas, group, &meta)) return false;
		i = m->count++;
		m->changes[i].group = group;
		if (!lose(arg, group, meta, &m->metas[i])) return false;
	}
	state_batch_del(&m->batches[i], slice_from(key, STATE_PREFIX_BYTES));
	return true;
}

static bool repair_plan(struct repair *m, struct slice bad, struct slice metas, state_lose_fn *lose, void *arg)
{
	while (bad.n) {
		uint32_t n = le32_get(bad.p);
		if (!repair_plan_key(m, slice_of(bad.p + 4, n), metas, lose, arg)) return false;
		bad = slice_from(bad, 4 + (size_t)n);
	}
	for (unsigned i = 0; i < m->count; i++) {
		m->changes[i].meta = buf_slice(&m->metas[i]);
		m->changes[i].batch = buf_slice(&m->batches[i].ops);
	}
	return m->count > 0;
}

static void repair_free(struct repair *m)
{
	for (unsigned i = 0; i < m->count; i++) {
		state_batch_deinit(&m->batches[i]);
		buf_deinit(&m->metas[i]);
	}
	mem_free(m);
}

static void repair_add_meta(const struct repair *m, uint64_t group, struct slice meta, struct buf *out)
{
	for (unsigned i = 0; i < m->count; i++)
		if (m->changes[i].group == group) meta = m->changes[i].meta;
	buf_append_le64(out, group);
	buf_append_le32(out, (uint32_t)meta.n);
	buf_append_slice(out, meta);
}

enum err state_repair_preview(int fd, struct state_walk *out, struct buf *metas, state_lose_fn *lose, void *arg)
{
	struct buf found = { 0 }, bad = { 0 };
	struct repair *m = NEW(struct repair);
	state_walk_file_repairable(fd, out, &found, &bad);
	bool is_good = out->result == OK && repair_plan(m, buf_slice(&bad), buf_slice(&found), lose, arg);
	for (struct slice in = buf_slice(&found); is_good && in.n;) {
		size_t n = le32_get(in.p + 8);
		repair_add_meta(m, le64_get(in.p), slice_first(slice_from(in, 12), n), metas);
		in = slice_from(in, 12 + n);
	}
	repair_free(m);
	buf_deinit(&found);
	buf_deinit(&bad);
	return is_good ? OK : ERR_CORRUPT;
}

static enum err repair_commit(struct io *io, const char *path, const struct repair *m, uint64_t checkpoint)
{
	struct state *s;
	enum err e = state_lmdb.open(io, path, &s);
	if (e != OK) return e;
	struct state_head head = { .checkpoint = checkpoint };
	e = s->ops->commit(s, m->changes, m->count, &head);
	s->ops->close(s);
	return e;
}

enum err state_lmdb_repair(struct io *io, const char *path, uint64_t recorded, state_lose_fn *lose, void *arg)
{
	struct state_walk walked;
	struct buf metas = { 0 }, bad = { 0 };
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0) return state_lmdb_err(errno);
	state_walk_file_repairable(fd, &walked, &metas, &bad);
	(void)close(fd);
	struct repair *m = NEW(struct repair);
	enum err e = io_is_obstacle(walked.result) ? walked.result : ERR_CORRUPT;
	if (walked.result == OK && repair_plan(m, buf_slice(&bad), buf_slice(&metas), lose, arg))
		e = repair_commit(io, path, m, walked.head.checkpoint + (walked.head.checkpoint <= recorded));
	repair_free(m);
	buf_deinit(&metas);
	buf_deinit(&bad);
	return e;
}
