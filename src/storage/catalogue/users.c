/* SPDX-License-Identifier: Apache-2.0 */
/* The table of users: its format, applying its records, its part of the state store, lookups and requests. */
#include <stdlib.h>

#include "catalogue_internal.h"
#include "thebes/auth_principal.h"

enum {
	USER_FIELDS = 3 + STATIONS_MANAGE,
	USER_AT_LENGTHS = 18,
	USER_ROW_HEAD_BYTES = USER_AT_LENGTHS + 2 * USER_FIELDS
};
enum { USER_HAS_SUBJECTS = 2 }; /* instead of 1 for a restricted user: the subjects fill the rest of the row */

enum { USER_MANAGES = 4 }; /* a flag in the same byte: that list follows the fields, after its length */
enum { USER_HAS_ID = 8 };  /* another flag: the id follows the fields, before that list */

struct user_entry {
	struct stored_user pub; /* into the next two */
	struct buf row, principal;
	struct list link; /* in user_table.unstored or .captured, or in neither */
	bool is_deleted;
};

/* ---- format ---- */

static struct slice *user_field(struct stored_user *user, size_t i)
{
	if (user->view && i == 3) return &user->view_stations;
	return i == 0 ? &user->name : i == 1 ? &user->account : i == 2 ? &user->hash : &user->stations[i - 3];
}

static bool user_take_managed(struct slice *rest, struct stored_user *user)
{
	const size_t n = rest->n >= 2 ? le16_get(rest->p) : 0;
	if (n == 0 || n > rest->n - 2 || user->view) return false;
	user->stations[STATIONS_MANAGE] = slice_of(rest->p + 2, n);
	*rest = slice_from(*rest, 2 + n);
	return true;
}

static bool user_take_id(struct slice *rest, struct stored_user *user)
{
	if (rest->n < sizeof user->id) return false;
	user->id = le64_get(rest->p);
	*rest = slice_from(*rest, sizeof user->id);
	return user->id > 0;
}

enum err user_row_decode(struct slice in, struct stored_user *out)
{
	if (in.n < USER_ROW_HEAD_BYTES || in.n > UINT16_MAX) return ERR_CORRUPT;
	const unsigned rights = in.p[16] & ~(unsigned)USER_HAS_ID;
	if ((rights & ~(unsigned)USER_MANAGES) > USER_HAS_SUBJECTS || in.p[17] > 1 + AUTH_VIEW_PAYLOADS)
		return ERR_CORRUPT;
	*out = (struct stored_user) { .created_ns = (int64_t)le64_get(in.p),
		.request_id = le64_get(in.p + 8),
		.is_restricted = rights,
		.is_application = in.p[17],
		.view = in.p[17] ? (enum auth_view)(in.p[17] - 1) : AUTH_NO_VIEWER };
	if (out->view && !out->is_restricted) return ERR_CORRUPT;
	struct slice rest = slice_from(in, USER_ROW_HEAD_BYTES);
	for (size_t i = 0; i < USER_FIELDS; i++) {
		size_t n = le16_get(in.p + USER_AT_LENGTHS + 2 * i);
		if (n > rest.n) return ERR_CORRUPT;
		*user_field(out, i) = slice_first(rest, n);
		rest = slice_from(rest, n);
	}
	if ((in.p[16] & USER_HAS_ID) && !user_take_id(&rest, out)) return ERR_CORRUPT;
	if ((rights & USER_MANAGES) && (rights == USER_MANAGES || !user_take_managed(&rest, out))) return ERR_CORRUPT;
	if (rights & USER_HAS_SUBJECTS ? rest.n == 0 || out->view : rest.n > 0) return ERR_CORRUPT;
	out->subscribe = rest;
	bool has_name = out->name.n > 0 && out->name.n <= STORED_USER_NAME_BYTES_MAX + STORED_USER_TENANT_BYTES_MAX;
	return has_name && out->hash.n <= STORED_USER_HASH_BYTES ? OK : ERR_CORRUPT;
}

void user_row_encode(struct buf *b, const struct stored_user *user)
{
	struct stored_user fields = *user;
	uint8_t head[USER_ROW_HEAD_BYTES];
	le64_put(head, (uint64_t)user->created_ns);
	le64_put(head + 8, user->request_id);
	ASSERT(!user->subscribe.n || (user->is_restricted && !user->view));
	head[16] = user->subscribe.n ? USER_HAS_SUBJECTS : user->is_restricted;
	const struct slice managed = user->stations[STATIONS_MANAGE];
	ASSERT(!managed.n || (user->is_restricted && !user->view));
	if (managed.n) head[16] |= USER_MANAGES;
	if (user->id) head[16] |= USER_HAS_ID;
	ASSERT(!user->view || (user->is_application && user->is_restricted));
	head[17] = (uint8_t)(user->is_application + user->view);
	for (size_t i = 0; i < USER_FIELDS; i++)
		le16_put(head + USER_AT_LENGTHS + 2 * i, (uint16_t)user_field(&fields, i)->n);
	buf_append(b, head, sizeof head);
	for (size_t i = 0; i < USER_FIELDS; i++) buf_append_slice(b, *user_field(&fields, i));
	if (user->id) buf_append_le64(b, user->id);
	if (managed.n) {
		le16_put(head, (uint16_t)managed.n);
		buf_append(b, head, 2);
		buf_append_slice(b, managed);
	}
	if (user->subscribe.n) buf_append_slice(b, user->subscribe);
}

/* ---- the table ---- */

static struct slice user_entry_key(const void *item) { return ((const struct user_entry *)item)->pub.name; }

static void user_entry_free(struct user_entry *entry)
{
	list_remove_if_linked(&entry->link);
	buf_deinit(&entry->row);
	buf_deinit(&entry->principal);
	mem_free(entry);
}

struct user_table *user_table_new(uint64_t seed)
{
	struct user_table *table = NEW(struct user_table);
	map_init(&table->by_name, seed, user_entry_key);
	list_init(&table->unstored);
	list_init(&table->captured);
	return table;
}

void user_table_free(struct user_table *table)
{
	struct user_entry *entry;
	if (!table) return;
	for (size_t i = 0; (entry = map_next(&table->by_name, &i)) != NULL;) user_entry_free(entry);
	map_deinit(&table->by_name);
	mem_free(table);
}

const struct stored_user *user_table_find(const struct user_table *table, struct slice name)
{
	const struct user_entry *entry = map_get(&table->by_name, name);
	return entry && !entry->is_deleted ? &entry->pub : NULL;
}

const struct stored_user *user_table_next(const struct user_table *table, size_t *at)
{
	const struct user_entry *entry;
	while ((entry = map_next(&table->by_name, at)) != NULL)
		if (!entry->is_deleted) return &entry->pub;
	return NULL;
}

/* Replaces the entry of that name, from which `user` may borrow. Returns NULL if the row would be too large. */
static struct user_entry *user_table_put(struct user_table *table, const struct stored_user *user, bool is_deleted)
{
	struct user_entry *entry = NEW(struct user_entry);
	entry->is_deleted = is_deleted;
	user_row_encode(&entry->row, user);
	if (user_row_decode(buf_slice(&entry->row), &entry->pub) != OK) {
		user_entry_free(entry);
		return NULL;
	}
	if (user->id)
		buf_printf(&entry->principal, "%.*s%c%c%llu", SLICE_FMT(user->name), PRINCIPAL_SEPARATOR,
			PRINCIPAL_ID_MARK, (unsigned long long)user->id);
	entry->pub.principal = buf_slice(&entry->principal);
	struct user_entry *old = map_put(&table->by_name, entry);
	table->count += !is_deleted;
	ASSERT(!old || old->is_deleted || table->count > 0);
	table->count -= old && !old->is_deleted;
	if (old) user_entry_free(old);
	return entry;
}

enum err user_table_apply(struct user_table *table, const struct record *r)
{
	struct stored_user user;
	enum err e = user_row_decode(r->payload, &user);
	if (e != OK) return e;
	const struct stored_user *old = user_table_find(table, user.name);
	if (r->kind == CATALOGUE_USER_ADD) {
		if (old) return ERR_EXISTS;
		user.created_ns = r->time_ns;
	} else {
		if (!old || !slice_eq(old->account, user.account)) return ERR_NOT_FOUND;
		struct slice hash = r->kind == CATALOGUE_USER_RIGHTS ? old->hash : user.hash;
		if (r->kind != CATALOGUE_USER_RIGHTS) user = *old;
		user.hash = hash;
		user.created_ns = old->created_ns;
		user.request_id = old->request_id;
	}
	struct user_entry *entry = user_table_put(table, &user, r->kind == CATALOGUE_USER_DELETE);
	if (entry) list_push_back(&table->unstored, &entry->link);
	return entry ? OK : ERR_TOO_LARGE;
}

/* ---- state ---- */

void user_table_forget_store(struct user_table *table)
{
	struct user_entry *entry;
	for (size_t i = 0; (entry = map_next(&table->by_name, &i)) != NULL;) {
		list_remove_if_linked(&entry->link);
		list_push_back(&table->unstored, &entry->link);
	}
}

void user_table_capture(struct user_table *table, struct state_batch *batch)
{
	struct buf key = { 0 };
	list_splice_back(&table->captured, &table->unstored); /* those of a failed checkpoint are captured again */
	LIST_EACH (node, &table->captured) {
		const struct user_entry *entry = CONTAINER_OF(node, struct user_entry, link);
		buf_clear(&key);
		buf_append_byte(&key, USER_STATE_KEY);
		buf_append_slice(&key, entry->pub.name);
		if (entry->is_deleted)
			state_batch_del(batch, buf_slice(&key));
		else
			state_batch_put(batch, buf_slice(&key), buf_slice(&entry->row));
	}
	buf_deinit(&key);
}

void user_table_checkpointed(struct user_table *table)
{
	for (struct list *node; (node = list_pop_front(&table->captured)) != NULL;) {
		struct user_entry *entry = CONTAINER_OF(node, struct user_entry, link);
		if (!entry->is_deleted) continue;
		const struct user_entry *removed = map_del(&table->by_name, entry->pub.name);
		ASSERT(removed == entry); /* a user that was added again has replaced the entry, and unlinked it */
		user_entry_free(entry);
	}
}

enum err user_table_load(struct user_table *table, struct slice key, struct slice value)
{
	struct stored_user user;
	if (user_row_decode(value, &user) != OK || !slice_eq(slice_from(key, 1), user.name)) return ERR_CORRUPT;
	return user_table_put(table, &user, false) ? OK : ERR_CORRUPT;
}

/* ---- lookups ---- */

const struct stored_user *catalogue_user_find(const struct catalogue *catalogue, struct slice name)
{
	return user_table_find(catalogue->users, name);
}

size_t catalogue_user_count(const struct catalogue *catalogue) { return catalogue->users->count; }
uint64_t catalogue_users_revision(const struct catalogue *catalogue) { return catalogue->users_revision; }

static int users_by_name(const void *a, const void *b)
{
	return slice_cmp((*(const struct stored_user *const *)a)->name, (*(const struct stored_user *const *)b)->name);
}

const struct stored_user **catalogue_users(const struct catalogue *catalogue, struct slice account, size_t *count)
{
	const struct stored_user **sorted = mem_alloc((catalogue->users->count + 1) * sizeof(struct stored_user *));
	const struct stored_user *user;
	*count = 0;
	for (size_t i = 0; (user = user_table_next(catalogue->users, &i)) != NULL;)
		if (slice_eq(user->account, account)) sorted[(*count)++] = user;
	ASSERT(*count <= catalogue->users->count);
	qsort(sorted, *count, sizeof(struct stored_user *), users_by_name);
	return sorted;
}

/* ---- requests ---- */

/* Access can be taken away on a full disk too. */
void catalogue_user_change(struct catalogue *catalogue, enum catalogue_user_change change,
	const struct stored_user *user, struct catalogue_req *r)
{
	struct buf body = { 0 }, row = { 0 };
	struct stored_user decoded;
	user_row_encode(&row, user);
	enum err refused = user_row_decode(buf_slice(&row), &decoded) == OK ? OK : ERR_TOO_LARGE;
	const struct record record = {
		.kind = (uint8_t)change, .time_ns = io_wall_ns(catalogue->io), .payload = buf_slice(&row)
	};
	batch_begin(&body);
	if (change == CATALOGUE_USER_DELETE) user_tombstone_add(catalogue, &body, user);
	batch_add(&body, &record); /* the last record gives the result */
	buf_deinit(&row);
	r->group = 0;
	catalogue_propose_batch(
		catalogue, &body, change == CATALOGUE_USER_ADD ? LOG_ADMIT_GROWS : LOG_ADMIT_FREES, r, refused);
}
