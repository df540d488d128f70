/* SPDX-License-Identifier: Apache-2.0 */
/* The records and stored values of objects, and their table under changes, checkpoints and installs. */
#include "object_table.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { NAMES = 4 };

/* What a watch has seen, and the state store. */
struct model {
	struct object_watch watch;
	uint64_t revisions[NAMES];
	struct buf keys[NAMES], values[NAMES];
};

static struct object object_named(unsigned i)
{
	return (struct object) { .kind = SLICE("k"), .account = SLICE("A"), .name = slice_of(&"abcd"[i % NAMES], 1) };
}

static void model_on_change(struct object_watch *w, const struct object *before, const struct object *after)
{
	uint64_t *revision =
		&CONTAINER_OF(w, struct model, watch)->revisions[(before ? before : after)->name.p[0] - 'a'];
	ASSERT(*revision == (before ? before->revision : 0));
	*revision = after ? after->revision : 0;
}

static void model_capture(struct model *m, struct object_table *table)
{
	struct state_batch batch = { 0 };
	struct slice key, value;
	bool is_put;
	object_table_capture(table, &batch);
	for (struct slice ops = buf_slice(&batch.ops); state_batch_next(&ops, &is_put, &key, &value) == OK;) {
		int i = key.p[key.n - 1] - 'a';
		buf_clear(&m->keys[i]);
		buf_clear(&m->values[i]);
		if (is_put) buf_append_slice(&m->keys[i], key);
		if (is_put) buf_append_slice(&m->values[i], value);
	}
	state_batch_deinit(&batch);
}

/* Replaces the table with the stored one. */
static struct object_table *model_install(const struct model *m, struct object_table *old, struct list *watches)
{
	struct object_table *table = object_table_new(1);
	for (unsigned i = 0; i < NAMES; i++) {
		enum err e =
			m->keys[i].n ? object_table_load(table, buf_slice(&m->keys[i]), buf_slice(&m->values[i])) : OK;
		ASSERT(e == OK);
	}
	object_tables_compare(old, table, watches);
	object_table_free(old);
	return table;
}

/* Each two bytes are a change, with the steps of a checkpoint or an install after it. */
static void fuzz_changes(struct slice in)
{
	struct object_table *table = object_table_new(1);
	struct model m = { .watch = { .kind = "k", .changed = model_on_change } };
	struct list watches;
	list_init(&watches);
	list_push_back(&watches, &m.watch.link);
	for (uint64_t index = 1, revision; in.n >= 2; in = slice_from(in, 2), index++) {
		struct object o = object_named(in.p[0]);
		struct buf row = { 0 };
		uint64_t before = m.revisions[in.p[0] % NAMES];
		o.revision = in.p[1] & 2 ? OBJECT_ANY_REVISION : in.p[1] & 4 ? before : in.p[1] >> 3;
		object_row_encode(&row, &o);
		const struct record r = { .kind = CATALOGUE_OBJECT_PUT + in.p[1] % 2, .payload = buf_slice(&row) };
		enum err e = object_table_apply(table, index, &r, &watches, &revision);
		ASSERT(revision == m.revisions[in.p[0] % NAMES] && (e == OK) == (revision != before));
		ASSERT(e != OK || o.revision == OBJECT_ANY_REVISION || o.revision == before);
		buf_deinit(&row);
		if (in.p[0] & 0x10) object_table_forget_store(table);
		for (unsigned i = 0; in.p[0] & 0x10 && i < NAMES; i++) buf_clear(&m.keys[i]);
		if (in.p[0] & 0x30) model_capture(&m, table);
		if (in.p[0] & 0x40) object_table_checkpointed(table);
		if (in.p[0] & 0x80) table = model_install(&m, table, &watches);
	}
	model_capture(&m, table);
	list_remove(&m.watch.link);
	table = model_install(&m, table, &watches);
	for (unsigned i = 0; i < NAMES; i++) {
		const struct object like = object_named(i), *o = object_table_find(table, &like);
		ASSERT(m.revisions[i] == (o ? o->revision : 0));
		buf_deinit(&m.keys[i]);
		buf_deinit(&m.values[i]);
	}
	object_table_free(table);
}

static void fuzz_row(struct slice in)
{
	struct object object;
	struct buf again = { 0 };
	if (object_row_decode(in, &object) != OK) return;
	object_row_encode(&again, &object);
	ASSERT(slice_eq(in, buf_slice(&again)));
	object_print(&again, &object);
	buf_deinit(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	fuzz_row(slice_of(data, size));
	fuzz_changes(slice_of(data, size));
	return 0;
}
