/* SPDX-License-Identifier: Apache-2.0 */
/* The catalogue as a replicated state machine. Each request is a command with one record. Races for a name are
 * decided when the records are applied: of two requests in flight for one name, the second gets ERR_EXISTS.
 *
 * State store: 'h' = version u32 | rows were lost u32 | next group u64 | hash u64; 'g' + group (8, big-endian) = a
 * row as in the record; 'm' + number (1) = a member as in the record; 's' + id = a version of a schema (schemas.h);
 * 'u' + name = a user (users.h); 'o' + … = an object (object_table.h). */
#include "catalogue_internal.h"
#include "thebes/catalogue_loss.h"
#include "thebes/catalogue_search.h"

enum { CATALOGUE_VERSION = 1 };

static struct slice row_map_key(const void *item) { return buf_slice(&((const struct row *)item)->key); }

static void row_make_key(struct buf *b, struct slice account, struct slice name)
{
	buf_append_slice(b, account);
	buf_append_byte(b, 0);
	buf_append_slice(b, name);
}

static void row_free(struct row *r)
{
	mem_free(r->account);
	mem_free(r->name);
	mem_free(r->config);
	buf_deinit(&r->key);
	mem_free(r);
}

static char *row_dup_text(struct slice s)
{
	char *p = mem_alloc(s.n + 1);
	memcpy(p, s.p, s.n);
	p[s.n] = '\0';
	return p;
}

static struct row *row_find(const struct map *rows, struct slice account, struct slice name)
{
	struct buf key = { 0 };
	row_make_key(&key, account, name);
	struct row *r = map_get(rows, buf_slice(&key));
	buf_deinit(&key);
	return r;
}

static struct row *row_put(struct map *rows, const struct catalogue_stream *from)
{
	struct row *r = NEW(struct row);
	r->account = row_dup_text(from->account);
	r->name = row_dup_text(from->name);
	r->config = row_dup_text(from->config);
	r->pub = *from;
	r->pub.account = slice_of(r->account, from->account.n);
	r->pub.name = slice_of(r->name, from->name.n);
	r->pub.config = slice_of(r->config, from->config.n);
	row_make_key(&r->key, from->account, from->name);
	void *old = map_put(rows, r);
	ASSERT(old == NULL);
	return r;
}

static void note_deleted_group(struct catalogue *catalogue, uint64_t group)
{
	array_push(&catalogue->deleted_groups, group);
}

/* ---- applying ---- */

static enum err catalogue_apply_set(struct catalogue *catalogue, const struct catalogue_stream *in)
{
	if (row_find(&catalogue->rows, in->account, in->name)) return ERR_EXISTS;
	if (in->group < catalogue->next_group)
		return ERR_EXISTS; /* the id was assigned: an earlier leader proposed this row */
	struct row *r = row_put(&catalogue->rows, in);
	sorted_array_put(&catalogue->order, row_map_key, r);
	catalogue->next_group = in->group + 1;
	if (catalogue->serving) catalogue->ops->added(catalogue->arg, &r->pub);
	return OK;
}

static enum err catalogue_apply_update(struct catalogue *catalogue, const struct catalogue_stream *in)
{
	struct row *r = row_find(&catalogue->rows, in->account, in->name);
	if (!r || r->pub.group != in->group) return ERR_NOT_FOUND;
	mem_free(r->config);
	r->config = row_dup_text(in->config);
	r->pub.config = slice_of(r->config, in->config.n);
	if (in->placement.members) r->pub.placement.members = in->placement.members;
	r->where = ROW_NEW;
	if (catalogue->serving) catalogue->ops->changed(catalogue->arg, &r->pub);
	return OK;
}

static enum err catalogue_apply_delete(struct catalogue *catalogue, const struct catalogue_stream *in)
{
	struct row *r = row_find(&catalogue->rows, in->account, in->name);
	if (!r || r->pub.group != in->group) return ERR_NOT_FOUND;
	if (!catalogue->serving && diag_fault(catalogue->diag, FAULT_bug_stream_delete_not_replayed)) return OK;
	if (catalogue->serving) catalogue->ops->removed(catalogue->arg, &r->pub);
	note_deleted_group(catalogue, r->pub.group);
	const struct row *removed = map_del(&catalogue->rows, row_map_key(r));
	ASSERT(removed == r);
	sorted_array_del(&catalogue->order, row_map_key, r);
	row_free(r);
	return OK;
}

/* The config field has the id of the old group. */
static enum err catalogue_apply_reset(struct catalogue *catalogue, const struct catalogue_stream *in)
{
	struct row *r = row_find(&catalogue->rows, in->account, in->name);
	if (!r || in->config.n != 8 || r->pub.group != le64_get(in->config.p)) return ERR_NOT_FOUND;
	if (in->group < catalogue->next_group) return ERR_EXISTS;
	uint64_t old = r->pub.group;
	note_deleted_group(catalogue, old);
	r->pub.group = in->group;
	r->pub.created_ns = in->created_ns;
	r->where = ROW_NEW;
	catalogue->next_group = in->group + 1;
	if (catalogue->serving) catalogue->ops->reset(catalogue->arg, &r->pub, old);
	return OK;
}

static enum err catalogue_apply_member(struct catalogue *catalogue, const struct catalogue_stream *in)
{
	enum err e = catalogue_members_put(&catalogue->members, in);
	if (e == OK && catalogue->serving && catalogue->ops->members) catalogue->ops->members(catalogue->arg);
	return e;
}

static void catalogue_apply_schema(struct catalogue *catalogue, uint64_t index, const struct record *r)
{
	catalogue->applied_result = schema_table_apply(catalogue->schemas, index, r);
	catalogue->hash = hash_bytes(r->payload.p, r->payload.n, catalogue->hash ^ r->kind);
	if (catalogue->serving && catalogue->ops->schemas) catalogue->ops->schemas(catalogue->arg);
}

static void catalogue_apply_user(struct catalogue *catalogue, const struct record *r)
{
	catalogue->applied_result = user_table_apply(catalogue->users, r);
	catalogue->hash = hash_bytes(r->payload.p, r->payload.n, catalogue->hash ^ r->kind);
	catalogue->users_revision++;
	if (catalogue->serving && catalogue->ops->users) catalogue->ops->users(catalogue->arg);
}

static void catalogue_apply_object(struct catalogue *catalogue, uint64_t index, const struct record *r)
{
	struct catalogue_objects *t = &catalogue->objects;
	catalogue->applied_result = object_table_apply(t->table, index, r, &t->watches, &catalogue->applied_revision);
	catalogue->hash = hash_bytes(r->payload.p, r->payload.n, catalogue->hash ^ r->kind);
}

static enum err catalogue_apply_leave(struct catalogue *catalogue, const struct catalogue_stream *in)
{
	struct row *r;
	catalogue->members.count = 0;
	catalogue->has_left = true;
	for (size_t i = 0; (r = map_next(&catalogue->rows, &i)) != NULL;) {
		struct catalogue_placement *p = &r->pub.placement;
		if (p->members) *p = (struct catalogue_placement) { 1, p->first_count > 0, { in->group } };
		r->where = ROW_NEW;
	}
	return OK;
}

/* Returns false if the entry has an unknown record: then nothing of it may be applied (S11). */
static bool records_are_known(struct slice records)
{
	struct record r;
	struct catalogue_stream row;
	enum err e;
	while ((e = record_next(&records, &r)) == OK) {
		struct schema_row schema;
		struct stored_user user;
		struct object object;
		if (is_object_record(&r) && object_row_decode(r.payload, &object) == OK) continue;
		if (is_user_record(&r) && user_row_decode(r.payload, &user) == OK) continue;
		if (is_schema_record(&r) && schema_row_decode(r.payload, &schema) == OK) continue;
		if (catalogue_row_decode(r.payload, &row) != OK) return false;
		switch ((enum catalogue_record_kind)r.kind) {
		case CATALOGUE_SET:
		case CATALOGUE_UPDATE:
		case CATALOGUE_RESET:
		case CATALOGUE_MEMBER:
		case CATALOGUE_LEAVE:
		case CATALOGUE_DELETE: break;
		default: return false;
		}
	}
	return e == ERR_EOF;
}

static bool catalogue_on_apply(void *owner, uint64_t index, uint64_t term, struct slice body)
{
	struct catalogue *catalogue = owner;
	struct batch_head head;
	struct slice records;
	struct record r;
	(void)term;
	if (catalogue->loss.reloaded) catalogue = catalogue->loss.reloaded;
	if (batch_open(body, &head, &records) != OK || !records_are_known(records)) return false;
	enum err e;
	while ((e = record_next(&records, &r)) == OK) {
		struct catalogue_stream in;
		if (is_schema_record(&r)) catalogue_apply_schema(catalogue, index, &r);
		if (is_user_record(&r)) catalogue_apply_user(catalogue, &r);
		if (is_object_record(&r)) catalogue_apply_object(catalogue, index, &r);
		if (is_schema_record(&r) || is_user_record(&r) || is_object_record(&r)) continue;
		enum err decoded = catalogue_row_decode(r.payload, &in);
		ASSERT(decoded == OK); /* records_are_known: an entry is applied as a whole, or not at all */
		switch ((enum catalogue_record_kind)r.kind) {
		case CATALOGUE_SET: catalogue->applied_result = catalogue_apply_set(catalogue, &in); break;
		case CATALOGUE_UPDATE: catalogue->applied_result = catalogue_apply_update(catalogue, &in); break;
		case CATALOGUE_RESET: catalogue->applied_result = catalogue_apply_reset(catalogue, &in); break;
		case CATALOGUE_DELETE: catalogue->applied_result = catalogue_apply_delete(catalogue, &in); break;
		case CATALOGUE_LEAVE: catalogue->applied_result = catalogue_apply_leave(catalogue, &in); break;
		case CATALOGUE_MEMBER: catalogue->applied_result = catalogue_apply_member(catalogue, &in); break;
		default: UNREACHABLE();
		}
		catalogue->hash = hash_bytes(r.payload.p, r.payload.n, catalogue->hash ^ r.kind);
	}
	catalogue->index = index;
	LIST_EACH (node, &catalogue->requests) {
		struct catalogue_call *c = CONTAINER_OF(node, struct catalogue_call, link);
		if (c->proposal.index != index) continue;
		c->result = catalogue->applied_result;
		c->req->revision = catalogue->applied_revision;
	}
	return e == ERR_EOF;
}

/* ---- state ---- */

static struct slice row_state_key(uint8_t key[9], uint64_t group)
{
	key[0] = 'g';
	for (int i = 0; i < 8; i++) key[1 + i] = (uint8_t)(group >> (56 - 8 * i));
	return slice_of(key, 9);
}

static void catalogue_on_capture(void *owner, struct state_batch *batch)
{
	struct catalogue *catalogue = owner;
	struct buf b = { 0 };
	uint8_t key[9];
	buf_append_le32(&b, CATALOGUE_VERSION);
	buf_append_le32(&b, catalogue->lost_rows);
	buf_append_le64(&b, catalogue->next_group);
	buf_append_le64(&b, catalogue->hash);
	state_batch_put(batch, SLICE("h"), buf_slice(&b));
	for (size_t i = 0; i < catalogue->deleted_groups.count; i++)
		state_batch_del(batch, row_state_key(key, catalogue->deleted_groups.items[i]));
	catalogue->deleted_captured = catalogue->deleted_groups.count;
	catalogue->captured_ns = io_now_ns(catalogue->io);
	for (unsigned i = 0; i < catalogue->members.count; i++) {
		const uint8_t member_key[] = { 'm', (uint8_t)i };
		buf_clear(&b);
		catalogue_member_encode(&b, i, &catalogue->members.at[i]);
		state_batch_put(batch, slice_of(member_key, sizeof member_key), buf_slice(&b));
	}
	for (unsigned i = catalogue->members.count; catalogue->has_left && i < CATALOGUE_MEMBERS_MAX; i++)
		state_batch_del(batch, slice_of((const uint8_t[]) { 'm', (uint8_t)i }, 2));
	struct row *r;
	for (size_t i = 0; (r = map_next(&catalogue->rows, &i)) != NULL;) {
		if (r->where == ROW_STORED) continue;
		buf_clear(&b);
		catalogue_row_encode(&b, &r->pub);
		state_batch_put(batch, row_state_key(key, r->pub.group), buf_slice(&b));
		r->where = ROW_CAPTURED;
	}
	schema_table_capture(catalogue->schemas, batch);
	user_table_capture(catalogue->users, batch);
	object_table_capture(catalogue->objects.table, batch);
	buf_deinit(&b);
}

static bool catalogue_on_capture_more(void *owner, struct state_batch *batch)
{
	return schema_table_capture_more(((struct catalogue *)owner)->schemas, batch);
}

struct catalogue_checkpoint catalogue_checkpoint(const struct catalogue *catalogue)
{
	const struct log_group *g = log_group_find(catalogue->groups->log, CATALOGUE_GROUP);
	struct catalogue_checkpoint c = catalogue->checkpoint;
	struct log_group_info info = { 0 };
	if (g) log_group_info(g, &info);
	c.pending_count = info.last_index - u64_min(info.last_index, info.checkpointed_index);
	c.pending_bytes = info.uncheckpointed_bytes;
	return c;
}

static void catalogue_on_checkpointed(void *owner, uint64_t index)
{
	struct catalogue *catalogue = owner;
	(void)index;
	catalogue->checkpoint.wall_ns = io_wall_ns(catalogue->io);
	catalogue->checkpoint.duration_ns = io_now_ns(catalogue->io) - catalogue->captured_ns;
	schema_table_checkpointed(catalogue->schemas);
	user_table_checkpointed(catalogue->users);
	object_table_checkpointed(catalogue->objects.table);
	ASSERT(catalogue->deleted_captured <= catalogue->deleted_groups.count);
	array_remove(&catalogue->deleted_groups, 0, catalogue->deleted_captured);
	catalogue->deleted_captured = 0;
	struct row *r;
	for (size_t i = 0; (r = map_next(&catalogue->rows, &i)) != NULL;)
		if (r->where == ROW_CAPTURED) r->where = ROW_STORED;
}

/* ---- loading stored rows ---- */

struct rows_load {
	struct map rows;              /* of owned struct row */
	struct schema_table *schemas; /* owned */
	struct user_table *users;     /* owned */
	struct object_table *objects; /* owned */
	struct catalogue_members members;
	uint64_t next_group, hash;
	bool lost_rows, is_partial;
	enum err result;
};

static bool catalogue_load_value(void *arg, struct slice key, struct slice value)
{
	struct rows_load *r = arg;
	struct catalogue_stream row;
	if (key.n && key.p[0] == 0) return true; /* the raft module's */
	if (key.n == 1 && key.p[0] == 'h' && value.n == 24 && le32_get(value.p) == CATALOGUE_VERSION) {
		r->next_group = u64_max(r->next_group, le64_get(value.p + 8));
		r->hash = le64_get(value.p + 16);
		r->lost_rows = le32_get(value.p + 4) != 0;
	} else if (key.n == 9 && key.p[0] == 'g' && catalogue_row_decode(value, &row) == OK &&
		   !row_find(&r->rows, row.account, row.name)) {
		row_put(&r->rows, &row)->where = ROW_STORED;
		r->next_group = u64_max(r->next_group, row.group + 1);
	} else if (key.n == 9 && key.p[0] == SCHEMA_STATE_KEY) {
		r->result = schema_table_load(r->schemas, value);
	} else if (key.n > 1 && key.p[0] == USER_STATE_KEY) {
		r->result = user_table_load(r->users, key, value);
	} else if (key.n > 1 && key.p[0] == OBJECT_STATE_KEY) {
		r->result = object_table_load(r->objects, key, value);
	} else if (key.n == 2 && key.p[0] == 'm' && catalogue_row_decode(value, &row) == OK) {
		if (catalogue_members_put(&r->members, &row) != OK && !r->is_partial) r->result = ERR_CORRUPT;
	} else {
		r->result = ERR_CORRUPT;
	}
	return r->result == OK;
}

static void rows_free(struct map *rows)
{
	struct row *r;
	for (size_t i = 0; (r = map_next(rows, &i)) != NULL;) row_free(r);
	map_deinit(rows);
}

static enum err catalogue_on_load(struct group_load *l)
{
	struct rows_load *r = NEW(struct rows_load);
	*r = (struct rows_load) { .next_group = CATALOGUE_GROUP + 1, .is_partial = l->is_partial };
	map_init(&r->rows, l->seed, row_map_key);
	r->schemas = schema_table_new(l->seed);
	r->users = user_table_new(l->seed);
	r->objects = object_table_new(l->seed);
	l->loaded = r;
	/* Rows do not depend on each other: those left in a damaged state are valid (S7). */
	if (l->index == 0 && !l->is_partial) return OK;
	enum err e = state_group_each(l->state, l->group, SLICE_NULL, SLICE_NULL, catalogue_load_value, r);
	return e == OK ? r->result : e;
}

static struct catalogue *catalogue_new(struct diag *diag, uint64_t seed)
{
	struct catalogue *catalogue = NEW(struct catalogue);
	*catalogue = (struct catalogue) { .diag = diag, .next_group = CATALOGUE_GROUP + 1 };
	map_init(&catalogue->rows, seed, row_map_key);
	catalogue->schemas = schema_table_new(seed);
	catalogue->users = user_table_new(seed);
	catalogue->objects.table = object_table_new(seed);
	list_init(&catalogue->objects.watches);
	list_init(&catalogue->requests);
	return catalogue;
}

static enum err catalogue_on_take(void *owner, struct group_load *l)
{
	struct catalogue *catalogue = owner;
	struct rows_load *r = l->loaded;
	if (l->is_partial && catalogue->is_replicated) return OK; /* the peers have all rows, and entries may follow */
	if (catalogue->loss.request) {                            /* it has failed */
		ASSERT(!catalogue->loss.reloaded);
		catalogue->loss.reloaded = catalogue_new(catalogue->diag, l->seed);
		catalogue = catalogue->loss.reloaded;
	}
	rows_free(&catalogue->rows);
	catalogue->rows = r->rows;
	sorted_array_fill(&catalogue->order, &catalogue->rows);
	schema_table_free(catalogue->schemas);
	catalogue->schemas = r->schemas;
	user_table_free(catalogue->users);
	catalogue->users = r->users;
	catalogue->users_revision++;
	struct object_table *old_objects = catalogue->objects.table;
	catalogue->objects.table = r->objects;
	catalogue->members = r->members;
	catalogue->index = l->index;
	catalogue->next_group = r->next_group;
	catalogue->hash = r->hash;
	catalogue->lost_rows = r->lost_rows;
	catalogue->deleted_groups.count = catalogue->deleted_captured = 0; /* they belong to the old state */
	l->loaded = NULL;
	mem_free(r);
	if (catalogue->serving && catalogue->is_replicated) catalogue->ops->replaced(catalogue->arg);
	object_tables_compare(old_objects, catalogue->objects.table, &catalogue->objects.watches);
	object_table_free(old_objects);
	return OK;
}

static void catalogue_on_drop(struct group_load *l)
{
	struct rows_load *r = l->loaded;
	if (!r) return;
	rows_free(&r->rows);
	schema_table_free(r->schemas);
	user_table_free(r->users);
	object_table_free(r->objects);
	mem_free(r);
}

static bool catalogue_on_entry_is_dead(void *owner, const struct entry_head *e, uint64_t seq_before)
{
	(void)owner;
	(void)e;
	(void)seq_before;
	return true; /* the state has all rows */
}

static void catalogue_on_live(void *owner, const struct log_span *span, struct log_live *out)
{
	(void)owner;
	(void)span;
	*out = (struct log_live) { .is_dead = true };
}

static void catalogue_on_lead(void *owner, bool leading, uint64_t term)
{
	struct catalogue *catalogue = owner;
	(void)term;
	catalogue->leading = leading;
	if (catalogue->serving && catalogue->ops->lead) catalogue->ops->lead(catalogue->arg, leading);
}

/* The remaining rows stay. Streams whose rows are lost are not deleted, and no group id is assigned twice. */
static void catalogue_on_rebuilt(void *owner)
{
	struct catalogue *catalogue = owner;
	catalogue->serving = false; /* rows found behind the gap are opened by the next start */
}

enum { ID_JUMP = 1 << 20 };

static void catalogue_on_accepted(void *owner, uint64_t index, uint64_t seq_bound, struct state_batch *batch)
{
	struct catalogue *catalogue = owner;
	struct row *r;
	(void)seq_bound;
	catalogue->index = index;
	catalogue->lost_rows = true;
	for (struct log_group *g = log_group_after(catalogue->groups->log, 0); g;
		g = log_group_after(catalogue->groups->log, log_group_id(g)))
		catalogue->next_group = u64_max(catalogue->next_group, log_group_id(g) + 1);
	catalogue->next_group += ID_JUMP;
	for (size_t i = 0; (r = map_next(&catalogue->rows, &i)) != NULL;) r->where = ROW_NEW;
	catalogue->deleted_groups.count = 0; /* the new state starts empty */
	schema_table_forget_store(catalogue->schemas);
	user_table_forget_store(catalogue->users);
	object_table_forget_store(catalogue->objects.table);
	catalogue->has_left = false;
	catalogue_on_capture(catalogue, batch);
	while (!catalogue_on_capture_more(catalogue, batch)) continue;
	catalogue->serving = true;
}

static uint64_t catalogue_on_state_hash(void *owner) { return catalogue_hash(owner); }

static void catalogue_on_remedy(void *owner, struct buf *command)
{
	(void)owner;
	buf_append_str(command, "thebes catalogue recover");
}

static const struct group_ops catalogue_group_ops = {
	.deletes_streams = true,
	.load = catalogue_on_load,
	.take = catalogue_on_take,
	.drop = catalogue_on_drop,
	.apply = catalogue_on_apply,
	.entry_is_dead = catalogue_on_entry_is_dead,
	.capture = catalogue_on_capture,
	.capture_more = catalogue_on_capture_more,
	.checkpointed = catalogue_on_checkpointed,
	.live = catalogue_on_live,
	.lead = catalogue_on_lead,
	.state_hash = catalogue_on_state_hash,
	.rebuilt = catalogue_on_rebuilt,
	.accepted = catalogue_on_accepted,
	.remedy = catalogue_on_remedy,
	.announces_commits = true, /* clients use a new stream at any node as soon as they have the answer */
};

/* ---- open and close ---- */

enum err catalogue_make(struct catalogue *catalogue, uint64_t founder)
{
	ASSERT(!catalogue->group);
	struct group_member only = { founder, GROUP_VOTER };
	enum err e = group_make(catalogue->groups, CATALOGUE_GROUP, &only, founder ? 1 : 0, &catalogue_group_ops,
		catalogue, &catalogue->group);
	if (e == OK) log_group_set_name(group_log(catalogue->group), SLICE("the catalogue of streams"));
	return e;
}

enum err catalogue_open(struct raft_groups *groups, struct io *io, struct diag *diag, uint64_t self,
	const struct catalogue_ops *ops, void *arg, struct catalogue **out)
{
	struct catalogue *catalogue = catalogue_new(diag, io_random_u64(io));
	catalogue->groups = groups;
	catalogue->io = io;
	catalogue->ops = ops;
	catalogue->arg = arg;
	catalogue->is_replicated = self == 0;
	enum err e = OK;
	struct log_group *known = log_group_find(groups->log, CATALOGUE_GROUP);
	if (known) {
		log_group_set_name(known, SLICE("the catalogue of streams"));
		e = group_open(groups, CATALOGUE_GROUP, &catalogue_group_ops, catalogue, &catalogue->group);
	} else if (self) {
		e = catalogue_make(catalogue, self);
	}
	if (e != OK) {
		catalogue->group = NULL;
		catalogue_free(catalogue);
		return e;
	}
	catalogue->serving = true;
	*out = catalogue;
	return OK;
}

static void catalogue_group_closed(void *owner)
{
	struct catalogue *catalogue = owner;
	catalogue->group = NULL;
	catalogue->closed(catalogue->closed_arg);
}

static void closed_task(struct io_task *t) { catalogue_group_closed(CONTAINER_OF(t, struct catalogue, closing)); }

void catalogue_close(struct catalogue *catalogue, void (*closed)(void *arg), void *arg)
{
	ASSERT(closed && !catalogue->closed);
	catalogue->closed = closed;
	catalogue->closed_arg = arg;
	catalogue->serving = false;
	catalogue->closing.run = closed_task;
	if (catalogue->group)
		group_close(catalogue->group, false, catalogue_group_closed);
	else
		io_defer(catalogue->io, &catalogue->closing);
}

void catalogue_free(struct catalogue *catalogue)
{
	if (!catalogue) return;
	rows_free(&catalogue->rows);
	schema_table_free(catalogue->schemas);
	user_table_free(catalogue->users);
	object_table_free(catalogue->objects.table);
	while (list_pop_front(&catalogue->objects.watches)) continue;
	sorted_array_deinit(&catalogue->order);
	array_deinit(&catalogue->deleted_groups);
	mem_free(catalogue);
}

/* ---- lookups ---- */

bool catalogue_is_leader(const struct catalogue *catalogue) { return catalogue->leading; }

bool catalogue_lost_rows(const struct catalogue *catalogue) { return catalogue->lost_rows; }

/* Each accepted loss skips ID_JUMP ids. So many new streams count as a loss too, which is the safe mistake. */
bool catalogue_row_may_be_old(const struct catalogue *catalogue, const struct catalogue_stream *row)
{
	return catalogue->lost_rows && catalogue->next_group - row->group > ID_JUMP;
}

const char *catalogue_doubt(const struct catalogue *catalogue)
{
	return catalogue->group && group_is_read_only(catalogue->group) ? group_problem(catalogue->group) : NULL;
}

bool catalogue_is_stopped(const struct catalogue *catalogue)
{
	struct group_status s;
	if (!catalogue_doubt(catalogue)) return false;
	group_status(catalogue->group, &s);
	return s.state == GROUP_QUARANTINED;
}

const struct catalogue_members *catalogue_members(const struct catalogue *catalogue) { return &catalogue->members; }
uint64_t catalogue_index(const struct catalogue *catalogue) { return catalogue->index; }
uint64_t catalogue_hash(const struct catalogue *catalogue) { return catalogue->hash ^ catalogue->next_group; }
uint64_t catalogue_next_group(const struct catalogue *catalogue) { return catalogue->next_group; }

const struct catalogue_stream *catalogue_find(
	const struct catalogue *catalogue, struct slice account, struct slice name)
{
	const struct row *r = row_find(&catalogue->rows, account, name);
	return r ? &r->pub : NULL;
}

void catalogue_search(const struct catalogue *catalogue, catalogue_each_fn *selects, catalogue_each_fn *each, void *arg)
{
	const struct sorted_array *order = &catalogue->order;
	const size_t count = order->count;
	ASSERT(count == catalogue->rows.count);
	for (size_t i = 0; i < count; i++) {
		const struct catalogue_stream *row = &((const struct row *)order->items[i])->pub;
		bool goes_on = (selects && !selects(arg, row)) || each(arg, row);
		ASSERT(order->count == count); /* `each` must not change the catalogue */
		if (!goes_on) return;
	}
}

void catalogue_each(const struct catalogue *catalogue, catalogue_each_fn *each, void *arg)
{
	catalogue_search(catalogue, NULL, each, arg);
}
