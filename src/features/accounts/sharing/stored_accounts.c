/* SPDX-License-Identifier: Apache-2.0 */
/* stored_accounts — checks the objects of the kind `account`, and makes the accounts of this node follow them. */
#include "thebes/stored_accounts.h"

#include <jansson.h>

#include "thebes/account_leftovers.h"
#include "thebes/auth_accounts.h"
#include "thebes/js_json.h"

struct stored_accounts {
	struct auth *auth;
	struct catalogue *catalogue;
	struct diag *diag;
	struct object_watch watch;
	struct buf changed; /* names, each followed by a NUL */
	ARRAY(struct fresh_account) fresh;
	stored_account_fresh_fn *on_fresh;
	void *arg;
};

struct fresh_account {
	char name[OBJECT_NAME_BYTES_MAX + 1];
	int64_t added_ns;
};

/* ---- the fields ---- */

static const struct limit_row {
	const char *key;
	size_t offset;
	int64_t min, max;
} limit_rows[] = {
	{ "max_connections", offsetof(struct account_settings, max_connections), 0, INT32_MAX },
	{ "max_leaf_nodes", offsetof(struct account_settings, max_leaf_nodes), 0, INT32_MAX },
	{ "max_subscriptions", offsetof(struct account_settings, max_subscriptions), 1, INT32_MAX },
	{ "max_payload", offsetof(struct account_settings, max_payload), 1, INT32_MAX },
	{ "max_store", offsetof(struct account_settings, storage.max_store), 0, INT64_MAX / 2 },
	{ "max_memory", offsetof(struct account_settings, storage.max_memory), 0, INT64_MAX / 2 },
	{ "max_streams", offsetof(struct account_settings, storage.max_streams), 1, INT32_MAX },
	{ "max_consumers", offsetof(struct account_settings, storage.max_consumers), 1, INT32_MAX },
};

static bool field_check(const char *key, const json_t *value, struct js_error *e)
{
	if (strcmp(key, "jetstream") == 0)
		return json_is_boolean(value) || js_error_set(e, JS_OBJECT_INVALID, "jetstream must be true or false");
	for (const struct limit_row *row = limit_rows; row < limit_rows + COUNT_OF(limit_rows); row++) {
		if (strcmp(key, row->key) != 0) continue;
		int64_t number = json_integer_value(value);
		return (json_is_integer(value) && number >= row->min && number <= row->max) ||
		       js_error_set(e, JS_OBJECT_INVALID,
			       "%s must be a number from %lld to %lld, or absent for no limit", key,
			       (long long)row->min, (long long)row->max);
	}
	return js_error_set(e, JS_OBJECT_INVALID, "unknown field %.40s", key);
}

bool stored_account_check(struct slice name, const json_t *fields, struct js_error *e)
{
	json_t *object = (json_t *)(uintptr_t)fields; /* jansson iterates only over mutable objects */
	for (size_t i = 0; i < name.n; i++) {
		uint8_t c = name.p[i], letter = c | 0x20;
		if (!(letter >= 'a' && letter <= 'z') && !(c >= '0' && c <= '9') && c != '_' && c != '-')
			return js_error_set(
				e, JS_OBJECT_INVALID, "the name of an account has letters, digits, '_' and '-'");
	}
	for (void *at = json_object_iter(object); at; at = json_object_iter_next(object, at))
		if (!field_check(json_object_iter_key(at), json_object_iter_value(at), e)) return false;
	return true;
}

static struct account_settings settings_of_object(const struct object *o)
{
	struct js_error ignored;
	json_t *fields = js_json_load(o->json, &ignored);
	const json_t *jetstream = json_object_get(fields, "jetstream");
	struct account_settings s = { .storage = { .is_enabled = !json_is_false(jetstream),
					      .max_ack_pending = -1,
					      .memory_max_stream_bytes = -1,
					      .store_max_stream_bytes = -1 } };
	for (size_t i = 0; i < COUNT_OF(limit_rows); i++) {
		const json_t *value = json_object_get(fields, limit_rows[i].key);
		int64_t limit = json_is_integer(value) ? json_integer_value(value) : -1;
		memcpy((char *)&s + limit_rows[i].offset, &limit, sizeof limit);
	}
	json_decref(fields);
	return s;
}

/* ---- following the catalogue ---- */

static void stored_account_follow(struct stored_accounts *s, struct slice name)
{
	const struct object *o = object_find(s->catalogue, SLICE(STORED_ACCOUNT_KIND), s->auth->system->name, name);
	struct account *account = auth_account(s->auth, name);
	if (auth_has_operator(s->auth)) return;
	if (!o) {
		if (account && account_is_stored(account)) auth_account_remove(account);
		return;
	}
	struct account_settings settings = settings_of_object(o);
	if (!auth_account_define(s->auth, name, &settings))
		diag_line(s->diag, DIAG_WARN,
			"The stored limits of account %.*s have no effect, because the configuration file has that "
			"account: remove them with `thebes account rm`",
			SLICE_FMT(name));
}

static void stored_accounts_note(struct stored_accounts *s, struct slice name)
{
	buf_append_slice(&s->changed, name);
	buf_append_byte(&s->changed, 0);
}

static void stored_account_changed(struct object_watch *w, const struct object *before, const struct object *after)
{
	struct stored_accounts *s = CONTAINER_OF(w, struct stored_accounts, watch);
	stored_accounts_note(s, (after ? after : before)->name);
	/* An installed snapshot does not show what the name had when it was added. */
	const bool is_being_added = !before && after->revision > catalogue_index(s->catalogue);
	if (!is_being_added || account_leftovers_find(s->auth, s->catalogue, after->name).total) return;

	struct fresh_account fresh = { .added_ns = after->changed_ns };
	memcpy(fresh.name, after->name.p, size_min(after->name.n, OBJECT_NAME_BYTES_MAX));
	array_push(&s->fresh, fresh);
}

static void stored_accounts_report_fresh(struct stored_accounts *s)
{
	for (size_t i = 0; i < s->fresh.count; i++) {
		const struct fresh_account fresh = s->fresh.items[i];
		s->on_fresh(s->arg, slice_of_str(fresh.name), fresh.added_ns);
	}
	array_deinit(&s->fresh);
}

void stored_accounts_turn_end(struct stored_accounts *s)
{
	struct buf names = s->changed;
	if (names.n == 0) return;
	s->changed = (struct buf) { 0 };
	stored_accounts_report_fresh(s);
	for (size_t at = 0; at < names.n; at += strlen((const char *)names.p + at) + 1)
		stored_account_follow(s, slice_of_str((const char *)names.p + at));
	buf_deinit(&names);
}

void stored_accounts_reload(struct stored_accounts *s)
{
	size_t count;
	const struct object **objects =
		objects_list(s->catalogue, SLICE(STORED_ACCOUNT_KIND), s->auth->system->name, &count);
	for (size_t i = 0; i < count; i++) stored_accounts_note(s, objects[i]->name);
	mem_free(objects);
	LIST_EACH (at, &s->auth->account_list) { /* the file may name another system account now */
		const struct account *account = CONTAINER_OF(at, struct account, link);
		if (account_is_stored(account) &&
			!object_find(s->catalogue, SLICE(STORED_ACCOUNT_KIND), s->auth->system->name, account->name))
			stored_accounts_note(s, account->name);
	}
	stored_accounts_turn_end(s);
}

struct stored_accounts *stored_accounts_new(
	struct auth *auth, struct catalogue *catalogue, struct diag *diag, stored_account_fresh_fn *on_fresh, void *arg)
{
	struct stored_accounts *s = NEW(struct stored_accounts);
	*s = (struct stored_accounts) { .auth = auth,
		.catalogue = catalogue,
		.diag = diag,
		.on_fresh = on_fresh,
		.arg = arg,
		.watch = { .kind = STORED_ACCOUNT_KIND, .changed = stored_account_changed } };
	object_watch(catalogue, &s->watch);
	stored_accounts_reload(s);
	return s;
}

void stored_accounts_free(struct stored_accounts *s)
{
	if (!s) return;
	object_unwatch(&s->watch);
	buf_deinit(&s->changed);
	array_deinit(&s->fresh);
	mem_free(s);
}
