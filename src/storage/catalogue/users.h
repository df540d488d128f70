/* SPDX-License-Identifier: Apache-2.0 */
/* users — the catalogue's table of users. Records and values of the state store have one format:
 *
 *   created u64 | request id u64 | is restricted u8 | is application u8 | 7 × length u16 |
 *   name | account | hash | the four lists of stations
 *
 * With the flag 8 in `is restricted`, the user's id follows the lists as a u64.
 * For a viewer, `is application` is 1 + enum auth_view, and the first list has its stations.
 *
 * Each user is one value, under the key 'u' + name. The kinds of records are enum catalogue_user_change. */
#ifndef THEBES_CATALOGUE_USERS_INTERNAL_H
#define THEBES_CATALOGUE_USERS_INTERNAL_H

#include "thebes/catalogue_users.h"
#include "thebes/state.h"

enum { USER_STATE_KEY = 'u' };

static inline bool is_user_record(const struct record *r)
{
	return r->kind >= CATALOGUE_USER_ADD && r->kind <= CATALOGUE_USER_RIGHTS;
}

/* Slices are borrowed from `in`. ERR_CORRUPT. */
must_check enum err user_row_decode(struct slice in, struct stored_user *out);
void user_row_encode(struct buf *b, const struct stored_user *user);

struct user_table {
	struct map by_name;   /* of owned struct user_entry; a deleted user stays until its key is deleted */
	struct list unstored; /* entries that differ from the state store */
	struct list captured; /* entries that the checkpoint in flight stores */
	size_t count;         /* without deleted users */
};
struct user_table *user_table_new(uint64_t seed);
void user_table_free(struct user_table *table);                                               /* NULL is allowed */
const struct stored_user *user_table_find(const struct user_table *table, struct slice name); /* NULL: none */
/* Iterates in no particular order, from *at = 0. Returns NULL at the end. */
const struct stored_user *user_table_next(const struct user_table *table, size_t *at);
/* Applies a record that user_row_decode accepts. Returns the result for its request. */
enum err user_table_apply(struct user_table *table, const struct record *r);
void user_table_forget_store(struct user_table *table); /* the next capture is for an empty state */
void user_table_capture(struct user_table *table, struct state_batch *batch);
void user_table_checkpointed(struct user_table *table);
/* Adds a value of the state store. ERR_CORRUPT. */
must_check enum err user_table_load(struct user_table *table, struct slice key, struct slice value);

/* Adds the records of the user's tombstone to the batch that removes it. */
void user_tombstone_add(const struct catalogue *catalogue, struct buf *body, const struct stored_user *user);

#endif
