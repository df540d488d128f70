/* SPDX-License-Identifier: Apache-2.0 */
/* state_fill — copies all values of one file of the state store into an empty one, as they are stored: an encrypted store
 * needs no key for it. All commits but the last have checkpoint 0, so that a start does not use an incomplete file. */
#include "state/state_copy.h"

enum { FILL_BYTES = 8 << 20 }; /* of one commit */

struct fill {
	struct state *from, *to; /* borrowed */
	struct pace *pace;       /* borrowed */
	/* the next commit */
	ARRAY(struct state_change) changes; /* their batches follow each other in `batch` */
	struct state_batch batch;           /* owned */
	uint64_t bytes;                     /* with the metas */
	struct buf next_key;                /* owned: the value that did not fit; empty: the group is complete */
	struct state_head head;             /* of the last commit */
};

static enum err fill_commit(struct fill *f)
{
	struct state_change *changes = f->changes.items;
	const unsigned count = (unsigned)f->changes.count;
	for (size_t i = 0, at = 0; at < f->batch.ops.n; at += changes[i++].batch.n)
		changes[i].batch.p = f->batch.ops.p + at;
	enum err e = f->to->ops->commit(f->to, changes, count, &f->head);
	pace_spend(f->pace, f->bytes);
	f->changes.count = 0;
	buf_clear(&f->batch.ops);
	f->batch.count = 0;
	f->bytes = 0;
	return e;
}

/* Stops at a full batch. A commit in here would keep `from` locked, which the loop may need. */
static bool fill_value(void *arg, struct slice key, struct slice value)
{
	struct fill *f = arg;
	if (f->bytes >= FILL_BYTES) {
		buf_append_slice(&f->next_key, key);
		return false;
	}
	state_batch_put_stored(&f->batch, key, value);
	f->bytes += key.n + value.n;
	return true;
}

static enum err fill_group(struct fill *f, uint64_t group, struct slice meta)
{
	enum err e = OK;
	do {
		struct buf first_key = f->next_key;
		struct state_change change = { .group = group, .meta = meta };
		const size_t before = f->batch.ops.n;
		f->next_key = (struct buf) { 0 };
		f->bytes += meta.n;
		e = state_group_each(f->from, group, SLICE_NULL, buf_slice(&first_key), fill_value, f);
		buf_deinit(&first_key);
		change.batch.n = f->batch.ops.n - before;
		array_push(&f->changes, change);
		if (e == OK && f->bytes >= FILL_BYTES) e = fill_commit(f);
		meta = SLICE_NULL;
	} while (e == OK && f->next_key.n);
	return e;
}

/* Appends u64 group | u32 bytes | meta. */
static bool fill_note_meta(void *arg, uint64_t group, struct slice meta)
{
	struct buf *metas = arg;
	buf_append_le64(metas, group);
	buf_append_le32(metas, (uint32_t)meta.n);
	buf_append_slice(metas, meta);
	return true;
}

enum err state_fill(struct state *from, struct state *to, struct pace *pace)
{
	struct fill f = { .from = from, .to = to, .pace = pace };
	struct buf metas = { 0 };
	struct state_head head = { 0 };
	enum err e = from->ops->head(from, &head);
	if (e == OK) e = from->ops->groups(from, fill_note_meta, &metas);
	for (struct slice in = buf_slice(&metas); e == OK && in.n;) {
		const uint32_t bytes = le32_get(in.p + 8);
		e = fill_group(&f, le64_get(in.p), bytes ? slice_first(slice_from(in, 12), bytes) : SLICE_NULL);
		in = slice_from(in, 12 + (size_t)bytes);
	}
	if (e == OK && f.changes.count) e = fill_commit(&f);
	if (e == OK && f.head.sum != head.sum) e = ERR_CORRUPT;
	if (e == OK) e = to->ops->commit(to, NULL, 0, &head);
	array_deinit(&f.changes);
	state_batch_deinit(&f.batch);
	buf_deinit(&f.next_key);
	buf_deinit(&metas);
	return e;
}
