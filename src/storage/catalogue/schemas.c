/* SPDX-License-Identifier: Apache-2.0 */
/* The table of schemas: its format, applying its records, its part of the state store, and lookups. */
#include <stdlib.h>

#include "catalogue_internal.h"

enum { SCHEMA_ROW_HEAD_BYTES = 36, CAPTURE_BYTES_PER_TURN = 1024 * 1024 };

struct stored_schema {
	struct catalogue_schema pub;
	struct buf key; /* account, NUL, name */
};

struct stored_version {
	struct catalogue_schema_version pub;
	struct stored_schema *schema; /* borrowed: its owner */
	struct list link;             /* in schema_table.unstored or .captured, or in neither */
	unsigned refs;                /* its schema, a captured_version, and jobs that compile it */
	uint8_t bytes[];
};

/* A version at the index of a capture. Its schema may be deleted, or activate another one, before it is written. */
struct captured_version {
	struct list link;
	struct stored_version *version; /* shared (ref) */
	struct schema_row row;          /* borrows from `version` and `key` */
	uint8_t key[];
};

/* ---- format ---- */

static struct slice schema_row_take(struct slice *in, size_t n)
{
	struct slice taken = slice_first(*in, n);
	*in = slice_from(*in, n);
	return taken;
}

/* White space at the end does not count, as when a version is added. */
static uint64_t schema_version_digest(const struct catalogue_schema_version *v)
{
	size_t n = v->text.n;
	while (n > 0 && v->text.p[n - 1] <= ' ') n--;
	return hash_bytes(v->text.p, n, hash_bytes(v->message.p, v->message.n, 0)) >> 11;
}

enum err schema_row_decode(struct slice in, struct schema_row *out)
{
	if (in.n < SCHEMA_ROW_HEAD_BYTES || in.n > STATE_VALUE_MAX) return ERR_CORRUPT;
	const uint8_t *head = schema_row_take(&in, SCHEMA_ROW_HEAD_BYTES).p;
	size_t text_n = le32_get(head + 20), descriptor_n = le32_get(head + 24);
	size_t account_n = le16_get(head + 28), name_n = le16_get(head + 30), message_n = le16_get(head + 32);
	if (in.n != account_n + name_n + message_n + text_n + descriptor_n) return ERR_CORRUPT;
	if (name_n == 0 || name_n > STREAM_SCHEMA_NAME_MAX || head[34] >= SCHEMA_TYPE_COUNT || head[35] > 1)
		return ERR_CORRUPT;
	*out = (struct schema_row) { .type = (enum schema_type)head[34], .is_active = head[35] };
	out->version.id = le64_get(head);
	out->version.created_ns = (int64_t)le64_get(head + 8);
	out->version.number = le32_get(head + 16);
	out->account = schema_row_take(&in, account_n);
	out->name = schema_row_take(&in, name_n);
	out->version.message = schema_row_take(&in, message_n);
	out->version.text = schema_row_take(&in, text_n);
	out->version.descriptor = in;
	out->version.digest = schema_version_digest(&out->version);
	return OK;
}

void schema_row_encode(struct buf *b, const struct schema_row *row)
{
	const struct catalogue_schema_version *v = &row->version;
	uint8_t head[SCHEMA_ROW_HEAD_BYTES];
	le64_put(head, v->id);
	le64_put(head + 8, (uint64_t)v->created_ns);
	le32_put(head + 16, v->number);
	le32_put(head + 20, (uint32_t)v->text.n);
	le32_put(head + 24, (uint32_t)v->descriptor.n);
	le16_put(head + 28, (uint16_t)row->account.n);
	le16_put(head + 30, (uint16_t)row->name.n);
	le16_put(head + 32, (uint16_t)v->message.n);
	head[34] = (uint8_t)row->type;
	head[35] = row->is_active;
	buf_append(b, head, sizeof head);
	buf_append_slice(b, row->account);
	buf_append_slice(b, row->name);
	buf_append_slice(b, v->message);
	buf_append_slice(b, v->text);
	buf_append_slice(b, v->descriptor);
}

/* ---- the table ---- */

static struct slice stored_schema_key(const void *item)
{
	return buf_slice(&((const struct stored_schema *)item)->key);
}

static void schema_make_key(struct buf *key, struct slice account, struct slice name)
{
	buf_append_slice(key, account);
	buf_append_byte(key, 0);
	buf_append_slice(key, name);
}

static struct stored_schema *schema_table_find(
	const struct schema_table *table, struct slice account, struct slice name)
{
	struct buf key = { 0 };
	schema_make_key(&key, account, name);
	struct stored_schema *schema = map_get(&table->by_name, buf_slice(&key));
	buf_deinit(&key);
	return schema;
}

static struct stored_version *stored_version_at(const struct stored_schema *schema, uint32_t i)
{
	ASSERT(i < schema->pub.version_count);
	return CONTAINER_OF(schema->pub.versions[i], struct stored_version, pub);
}

/* Other modules get const pointers, so that they cannot change a version. */
static struct stored_version *stored_version_of(const struct catalogue_schema_version *version)
{
	return CONTAINER_OF((void *)(uintptr_t)version, struct stored_version, pub);
}

void catalogue_schema_version_ref(const struct catalogue_schema_version *version)
{
	ASSERT(stored_version_of(version)->refs > 0);
	stored_version_of(version)->refs++;
}

void catalogue_schema_version_unref(const struct catalogue_schema_version *version)
{
	struct stored_version *v = stored_version_of(version);
	ASSERT(v->refs > 1 || (v->refs == 1 && !list_is_linked(&v->link)));
	if (--v->refs == 0) mem_free(v);
}

static void captured_version_free(struct captured_version *c)
{
	list_remove(&c->link);
	catalogue_schema_version_unref(&c->version->pub);
	mem_free(c);
}

static void schema_table_drop_unwritten(struct schema_table *table)
{
	LIST_EACH_SAFE (node, &table->unwritten)
		captured_version_free(CONTAINER_OF(node, struct captured_version, link));
}

static void stored_schema_free(struct stored_schema *schema)
{
	for (uint32_t i = 0; i < schema->pub.version_count; i++) {
		struct stored_version *v = stored_version_at(schema, i);
		list_remove_if_linked(&v->link);
		catalogue_schema_version_unref(&v->pub);
	}
	mem_free(schema->pub.versions);
	buf_deinit(&schema->key);
	mem_free(schema);
}

struct schema_table *schema_table_new(uint64_t seed)
{
	struct schema_table *table = NEW(struct schema_table);
	map_init(&table->by_name, seed, stored_schema_key);
	list_init(&table->unstored);
	list_init(&table->captured);
	list_init(&table->unwritten);
	return table;
}

void schema_table_free(struct schema_table *table)
{
	struct stored_schema *schema;
	if (!table) return;
	schema_table_drop_unwritten(table);
	for (size_t i = 0; (schema = map_next(&table->by_name, &i)) != NULL;) stored_schema_free(schema);
	map_deinit(&table->by_name);
	array_deinit(&table->deleted);
	mem_free(table);
}

static struct stored_schema *schema_table_put(struct schema_table *table, const struct schema_row *row)
{
	struct stored_schema *schema = NEW(struct stored_schema);
	schema_make_key(&schema->key, row->account, row->name);
	schema->pub = (struct catalogue_schema) { .account = slice_of(schema->key.p, row->account.n),
		.name = slice_from(buf_slice(&schema->key), row->account.n + 1),
		.type = row->type,
		.active = row->version.number };
	const struct stored_schema *old = map_put(&table->by_name, schema);
	ASSERT(!old);
	return schema;
}

static struct slice stored_version_copy(uint8_t **at, struct slice from)
{
	struct slice copy = slice_of(*at, from.n);
	if (from.n) memcpy(*at, from.p, from.n);
	*at += from.n;
	return copy;
}

static struct stored_version *stored_version_append(
	struct stored_schema *schema, const struct catalogue_schema_version *from)
{
	struct catalogue_schema *pub = &schema->pub;
	struct stored_version *v = mem_alloc(sizeof *v + from->message.n + from->text.n + from->descriptor.n);
	uint8_t *at = v->bytes;
	*v = (struct stored_version) { .pub = *from, .schema = schema, .refs = 1 };
	v->pub.message = stored_version_copy(&at, from->message);
	v->pub.text = stored_version_copy(&at, from->text);
	v->pub.descriptor = stored_version_copy(&at, from->descriptor);
	pub->versions =
		mem_realloc(pub->versions, (pub->version_count + 1) * sizeof(struct catalogue_schema_version *));
	pub->versions[pub->version_count++] = &v->pub;
	pub->bytes += from->text.n + from->descriptor.n;
	return v;
}

static void stored_version_changed(struct schema_table *table, struct stored_version *v)
{
	list_remove_if_linked(&v->link);
	list_push_back(&table->unstored, &v->link);
}

/* ---- applying ---- */

static enum err schema_apply_add(struct schema_table *table, struct stored_schema *schema, const struct schema_row *row)
{
	if (schema && schema->pub.type != row->type) return ERR_EXISTS;
	if (row->version.number != catalogue_schema_next_number(schema ? &schema->pub : NULL)) return ERR_EXISTS;
	if (!schema) schema = schema_table_put(table, row);
	stored_version_changed(table, stored_version_append(schema, &row->version));
	return OK;
}

static enum err schema_apply_activate(struct schema_table *table, struct stored_schema *schema, uint32_t number)
{
	if (!catalogue_schema_version(&schema->pub, number)) return ERR_NOT_FOUND;
	for (uint32_t i = 0; i < schema->pub.version_count; i++) {
		struct stored_version *v = stored_version_at(schema, i);
		if ((v->pub.number == number) != (v->pub.number == schema->pub.active))
			stored_version_changed(table, v);
	}
	schema->pub.active = number;
	return OK;
}

static enum err schema_apply_delete(struct schema_table *table, struct stored_schema *schema)
{
	for (uint32_t i = 0; i < schema->pub.version_count; i++)
		array_push(&table->deleted, schema->pub.versions[i]->id);
	(void)map_del(&table->by_name, stored_schema_key(schema));
	stored_schema_free(schema);
	return OK;
}

enum err schema_table_apply(struct schema_table *table, uint64_t index, const struct record *r)
{
	struct schema_row row;
	enum err e = schema_row_decode(r->payload, &row);
	if (e != OK) return e;
	row.version.id = index;
	row.version.created_ns = r->time_ns;
	struct stored_schema *schema = schema_table_find(table, row.account, row.name);
	if (r->kind == CATALOGUE_SCHEMA_ADD) return schema_apply_add(table, schema, &row);
	if (!schema) return ERR_NOT_FOUND;
	if (r->kind == CATALOGUE_SCHEMA_ACTIVATE) return schema_apply_activate(table, schema, row.version.number);
	return schema_apply_delete(table, schema);
}

/* ---- state ---- */

static struct slice schema_state_key(uint8_t key[9], uint64_t id)
{
	key[0] = SCHEMA_STATE_KEY;
	for (int i = 0; i < 8; i++) key[1 + i] = (uint8_t)(id >> (56 - 8 * i));
	return slice_of(key, 9);
}

void schema_table_forget_store(struct schema_table *table)
{
	const struct stored_schema *schema;
	table->deleted.count = 0;
	for (size_t at = 0; (schema = map_next(&table->by_name, &at)) != NULL;)
		for (uint32_t i = 0; i < schema->pub.version_count; i++)
			stored_version_changed(table, stored_version_at(schema, i));
}

static struct captured_version *captured_version_new(struct stored_version *v)
{
	const struct catalogue_schema *schema = &v->schema->pub;
	struct captured_version *c = mem_alloc(sizeof *c + schema->account.n + schema->name.n);
	uint8_t *at = c->key;
	*c = (struct captured_version) { .version = v,
		.row = { .type = schema->type, .is_active = v->pub.number == schema->active, .version = v->pub } };
	c->row.account = stored_version_copy(&at, schema->account);
	c->row.name = stored_version_copy(&at, schema->name);
	catalogue_schema_version_ref(&v->pub);
	return c;
}

void schema_table_capture(struct schema_table *table, struct state_batch *batch)
{
	size_t bytes = 0;
	uint8_t key[9];
	ARRAY_EACH (id, &table->deleted) state_batch_del(batch, schema_state_key(key, *id));
	table->deleted_captured = table->deleted.count;
	list_splice_back(&table->captured, &table->unstored); /* those of a failed checkpoint are captured again */
	schema_table_drop_unwritten(table);
	LIST_EACH (node, &table->captured) {
		struct captured_version *c = captured_version_new(CONTAINER_OF(node, struct stored_version, link));
		list_push_back(&table->unwritten, &c->link);
		bytes += c->row.version.text.n + c->row.version.descriptor.n;
	}
	if (bytes) (void)buf_reserve(&batch->ops, 2 * bytes); /* growing would copy the batch within one turn */
}

bool schema_table_capture_more(struct schema_table *table, struct state_batch *batch)
{
	struct buf value = { 0 };
	uint8_t key[9];
	size_t end = batch->ops.n + CAPTURE_BYTES_PER_TURN;
	while (batch->ops.n < end && !list_is_empty(&table->unwritten)) {
		struct captured_version *c = CONTAINER_OF(table->unwritten.next, struct captured_version, link);
		buf_clear(&value);
		schema_row_encode(&value, &c->row);
		state_batch_put(batch, schema_state_key(key, c->row.version.id), buf_slice(&value));
		captured_version_free(c);
	}
	buf_deinit(&value);
	return list_is_empty(&table->unwritten);
}

void schema_table_checkpointed(struct schema_table *table)
{
	array_remove(&table->deleted, 0, table->deleted_captured);
	table->deleted_captured = 0;
	while (list_pop_front(&table->captured)) continue;
}

/* A damaged state may lack versions (S7). If it lacks the active one, the oldest takes its place. */
enum err schema_table_load(struct schema_table *table, struct slice value)
{
	struct schema_row row;
	if (schema_row_decode(value, &row) != OK) return ERR_CORRUPT;
	struct stored_schema *schema = schema_table_find(table, row.account, row.name);
	if (row.version.number < catalogue_schema_next_number(schema ? &schema->pub : NULL)) return ERR_CORRUPT;
	if (schema && schema->pub.type != row.type) return ERR_CORRUPT;
	if (!schema) schema = schema_table_put(table, &row);
	(void)stored_version_append(schema, &row.version);
	if (row.is_active) schema->pub.active = row.version.number;
	return OK;
}

/* ---- lookups ---- */

const struct catalogue_schema *catalogue_schema_find(
	const struct catalogue *catalogue, struct slice account, struct slice name)
{
	const struct stored_schema *schema = schema_table_find(catalogue->schemas, account, name);
	return schema ? &schema->pub : NULL;
}

const struct catalogue_schema_version *catalogue_schema_version(const struct catalogue_schema *schema, uint32_t number)
{
	/* Versions are missing only after damage, so the first one that is tried is nearly always the right one. */
	for (uint32_t i = number < schema->version_count ? number : schema->version_count; i-- > 0;)
		if (schema->versions[i]->number == number) return schema->versions[i];
	return NULL;
}

uint32_t catalogue_schema_next_number(const struct catalogue_schema *schema)
{
	ASSERT(!schema || schema->version_count > 0);
	return schema ? schema->versions[schema->version_count - 1]->number + 1 : 1;
}

static int schemas_by_name(const void *a, const void *b)
{
	return slice_cmp(
		(*(const struct catalogue_schema *const *)a)->name, (*(const struct catalogue_schema *const *)b)->name);
}

const struct catalogue_schema *schema_table_next(const struct schema_table *table, size_t *at)
{
	const struct stored_schema *schema = map_next(&table->by_name, at);
	return schema ? &schema->pub : NULL;
}

const struct catalogue_schema **catalogue_schemas(
	const struct catalogue *catalogue, struct slice account, size_t *count)
{
	const struct map *by_name = &catalogue->schemas->by_name;
	const struct catalogue_schema **sorted = mem_alloc((by_name->count + 1) * sizeof(struct catalogue_schema *));
	const struct stored_schema *schema;
	*count = 0;
	for (size_t i = 0; (schema = map_next(by_name, &i)) != NULL;)
		if (slice_eq(schema->pub.account, account)) sorted[(*count)++] = &schema->pub;
	qsort(sorted, *count, sizeof(struct catalogue_schema *), schemas_by_name);
	return sorted;
}
