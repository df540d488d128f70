/* SPDX-License-Identifier: Apache-2.0 */
/* The tombstones of removed users, which keep a restore from adding them again. Each is an object with the account and the
 * name of its user, so it needs no format level. It is written in the entry that removes the user, also on a full disk. */
#include "catalogue_internal.h"

static struct object tombstone_of(const struct stored_user *user)
{
	return (struct object) {
		.kind = SLICE(REMOVED_USER_KIND), .account = user->account, .name = user->name, .json = SLICE("{}")
	};
}

bool catalogue_user_was_removed(const struct catalogue *catalogue, const struct stored_user *user)
{
	const struct object tombstone = tombstone_of(user);
	return object_table_find(catalogue->objects.table, &tombstone) != NULL;
}

/* Returns the account's oldest tombstone if there is no room for another; else NULL. */
static const struct object *tombstone_to_evict(const struct catalogue *catalogue, struct slice account)
{
	const struct object *o, *oldest = NULL;
	size_t count = 0;
	for (size_t at = 0; (o = object_table_next(catalogue->objects.table, &at)) != NULL;) {
		if (!slice_eq(o->kind, SLICE(REMOVED_USER_KIND)) || !slice_eq(o->account, account)) continue;
		count++;
		if (!oldest || o->revision < oldest->revision) oldest = o;
	}
	return count >= REMOVED_USERS_MAX ? oldest : NULL;
}

static void tombstone_add_record(const struct catalogue *catalogue, struct buf *body, uint8_t kind, struct object o)
{
	struct buf row = { 0 };
	o.revision = OBJECT_ANY_REVISION;
	object_row_encode(&row, &o);
	const struct record record = { .kind = kind, .time_ns = io_wall_ns(catalogue->io), .payload = buf_slice(&row) };
	if (object_row_decode(record.payload, &o) == OK) batch_add(body, &record);
	buf_deinit(&row);
}

void user_tombstone_add(const struct catalogue *catalogue, struct buf *body, const struct stored_user *user)
{
	const struct stored_user *stored = catalogue_user_find(catalogue, user->name);
	if (!stored || !slice_eq(stored->account, user->account)) return;

	const struct object *evicted =
		catalogue_user_was_removed(catalogue, user) ? NULL : tombstone_to_evict(catalogue, user->account);
	if (evicted) tombstone_add_record(catalogue, body, CATALOGUE_OBJECT_DELETE, *evicted);
	tombstone_add_record(catalogue, body, CATALOGUE_OBJECT_PUT, tombstone_of(user));
}
