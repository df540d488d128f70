/* SPDX-License-Identifier: Apache-2.0 */
/* schemas — the catalogue's table of schemas. Records and values of the state store have one format:
 *
 *   id u64 | created u64 | number u32 | text n u32 | descriptor n u32 | account n u16 | name n u16 | message n u16 |
 *   type u8 | is active u8 | account | name | message | text | descriptor
 *
 * Each version is one value, under the key 's' + id (8, big-endian). A record has no id: it gets its entry's index. */
#ifndef THEBES_CATALOGUE_SCHEMAS_INTERNAL_H
#define THEBES_CATALOGUE_SCHEMAS_INTERNAL_H

#include "thebes/catalogue_schemas.h"
#include "thebes/state.h"

/* Kinds of records, beside those of enum catalogue_record_kind. */
enum { CATALOGUE_SCHEMA_ADD = 32, CATALOGUE_SCHEMA_ACTIVATE, CATALOGUE_SCHEMA_DELETE };
enum { SCHEMA_STATE_KEY = 's' };

static inline bool is_schema_record(const struct record *r)
{
	return r->kind >= CATALOGUE_SCHEMA_ADD && r->kind <= CATALOGUE_SCHEMA_DELETE;
}

struct schema_row {
	struct slice account, name;
	enum schema_type type;
	bool is_active;
	struct catalogue_schema_version version;
};
/* Slices are borrowed from `in`. ERR_CORRUPT. */
must_check enum err schema_row_decode(struct slice in, struct schema_row *out);
void schema_row_encode(struct buf *b, const struct schema_row *row);

struct schema_table {
	struct map by_name;      /* of owned struct stored_schema */
	struct list unstored;    /* versions that differ from the state store */
	struct list captured;    /* versions that the checkpoint in flight stores */
	struct list unwritten;   /* of owned struct captured_version: not in the batch of that checkpoint yet */
	ARRAY(uint64_t) deleted; /* ids whose keys must be deleted from the state store */
	size_t deleted_captured; /* the count of those at its beginning */
};
struct schema_table *schema_table_new(uint64_t seed);
void schema_table_free(struct schema_table *table); /* NULL is allowed */
/* Iterates in no particular order, from *at = 0. Returns NULL at the end. */
const struct catalogue_schema *schema_table_next(const struct schema_table *table, size_t *at);
/* Applies a record that schema_row_decode accepts. Returns the result for its request. */
enum err schema_table_apply(struct schema_table *table, uint64_t index, const struct record *r);
void schema_table_forget_store(struct schema_table *table); /* the next capture is for an empty state */
/* Begins a capture. schema_table_capture_more writes the versions as they are now, about 1 MiB in each call, and returns
 * true when the capture is complete. */
void schema_table_capture(struct schema_table *table, struct state_batch *batch);
must_check bool schema_table_capture_more(struct schema_table *table, struct state_batch *batch);
void schema_table_checkpointed(struct schema_table *table);
/* Adds a value of the state store; they come in order of key. ERR_CORRUPT. */
must_check enum err schema_table_load(struct schema_table *table, struct slice value);

#endif
