/* SPDX-License-Identifier: Apache-2.0 */
/* Objects as features see them: kinds, lookups, watches, and the checks before a change is proposed. */
#include <stdlib.h>

#include "catalogue_internal.h"
#include "thebes/auth_principal.h"
#include "thebes/js_json.h"
#include "thebes/json.h"
#include "thebes/object_secrets.h"
#include "thebes/wire.h"

/* ---- kinds ---- */

/* Kinds and names are tokens of subjects. */
static bool object_name_is_valid(struct slice name, size_t bytes_max)
{
	for (size_t i = 0; i < name.n; i++) {
		uint8_t c = name.p[i], lower = c | 0x20;
		if (!(lower >= 'a' && lower <= 'z') && !(c >= '0' && c <= '9') && c != '_' && c != '-') return false;
	}
	return name.n > 0 && name.n <= bytes_max;
}

void object_kind_add(struct catalogue *catalogue, const struct object_kind *kind)
{
	struct catalogue_objects *t = &catalogue->objects;
	struct slice name = slice_of_str(kind->name);
	ASSERT(object_name_is_valid(name, OBJECT_KIND_BYTES_MAX));
	ASSERT(kind->check && !object_kind_find(catalogue, name) && t->kind_count < COUNT_OF(t->kinds));
	t->kinds[t->kind_count++] = kind;
}

const struct object_kind *object_kind_find(const struct catalogue *catalogue, struct slice name)
{
	const struct catalogue_objects *t = &catalogue->objects;
	for (size_t i = 0; i < t->kind_count; i++)
		if (slice_eq_str(name, t->kinds[i]->name)) return t->kinds[i];
	return NULL;
}

/* ---- reading ---- */

const struct object *object_find(
	const struct catalogue *catalogue, struct slice kind, struct slice account, struct slice name)
{
	return object_table_find(
		catalogue->objects.table, &(struct object) { .kind = kind, .account = account, .name = name });
}

static int objects_by_name(const void *a, const void *b)
{
	const struct object *x = *(const struct object *const *)a, *y = *(const struct object *const *)b;
	int order = slice_cmp(x->account, y->account);
	return order ? order : slice_cmp(x->name, y->name);
}

const struct object **objects_list(
	const struct catalogue *catalogue, struct slice kind, struct slice account, size_t *count)
{
	const struct object_table *table = catalogue->objects.table;
	const struct object **sorted = mem_alloc((table->by_key.count + 1) * sizeof(struct object *)), *o;
	*count = 0;
	for (size_t i = 0; (o = object_table_next(table, &i)) != NULL;)
		if (slice_eq(o->kind, kind) && (account.n == 0 || slice_eq(o->account, account)))
			sorted[(*count)++] = o;
	qsort(sorted, *count, sizeof(struct object *), objects_by_name);
	return sorted;
}

/* Returns NULL for an empty text. */
static json_t *object_json_load(struct slice text)
{
	return text.n ? json_loadb((const char *)text.p, text.n, 0, NULL) : NULL;
}

static size_t secrets_count_missing(json_t *secrets)
{
	size_t count = 0;
	for (void *at = json_object_iter(secrets); at; at = json_object_iter_next(secrets, at))
		count += secret_is_missing(json_object_iter_value(at));
	return count;
}

static void secrets_put_names(struct buf *b, const char *key, json_t *secrets, bool are_missing)
{
	json_begin_array(b, key);
	for (void *at = json_object_iter(secrets); at; at = json_object_iter_next(secrets, at))
		if (secret_is_missing(json_object_iter_value(at)) == are_missing)
			json_put_str(b, NULL, json_object_iter_key(at));
	json_end_array(b);
}

void object_print(struct buf *b, const struct object *object)
{
	json_t *secrets = object_json_load(object->secrets);
	json_put_text(b, "kind", object->kind);
	json_put_text(b, "name", object->name);
	json_put_u64(b, "revision", object->revision);
	json_key(b, "changed");
	js_json_time_print(b, object->changed_ns);
	json_put_text(b, "changed_by", principal_name(object->changed_by));
	json_put_raw(b, "fields", object->json);
	secrets_put_names(b, "secrets", secrets, false);
	if (secrets_count_missing(secrets)) secrets_put_names(b, MISSING_SECRETS_KEY, secrets, true);
	json_decref(secrets);
}

void object_watch(struct catalogue *catalogue, struct object_watch *w)
{
	ASSERT(w->kind && w->changed);
	list_push_back(&catalogue->objects.watches, &w->link);
}

void object_unwatch(struct object_watch *w) { list_remove_if_linked(&w->link); }

/* ---- secrets ---- */

/* One word of object_kind.secrets. */
struct secret_field {
	struct slice name, bound_to; /* bound_to: names, separated by @; may be empty */
};

static bool secret_field_next(struct slice *list, struct secret_field *out)
{
	while (list->n && list->p[0] == ' ') *list = slice_from(*list, 1);
	if (list->n == 0) return false;
	ptrdiff_t blank = slice_find(*list, ' ');
	struct slice word = blank < 0 ? *list : slice_first(*list, (size_t)blank);
	ptrdiff_t at = slice_find(word, '@');
	*out = (struct secret_field) { .name = word };
	if (at >= 0) *out = (struct secret_field) { slice_first(word, (size_t)at), slice_from(word, (size_t)at + 1) };
	*list = slice_from(*list, word.n);
	return true;
}

bool object_kind_has_secret(const struct object_kind *kind, struct slice field)
{
	struct slice list = slice_of_str(kind->secrets);
	for (struct secret_field f; secret_field_next(&list, &f);)
		if (slice_eq(f.name, field)) return true;
	return false;
}

static struct slice secret_binding_next(struct slice *left)
{
	ptrdiff_t at = slice_find(*left, '@');
	struct slice name = at < 0 ? *left : slice_first(*left, (size_t)at);
	*left = slice_from(*left, name.n + 1);
	return name;
}

static json_t *object_member(const json_t *object, struct slice key)
{
	return key.n ? json_object_getn(object, (const char *)key.p, key.n) : NULL;
}

/* js_json_get matches keys in any case. So `Password` would be read as the secret and returned as an ordinary field, and
 * `URL` would be read in the place of the `url` to which a secret is bound. */
static bool secret_keys_are_exact(const struct object_kind *kind, json_t *fields, struct js_error *e)
{
	for (void *at = json_object_iter(fields); at; at = json_object_iter_next(fields, at)) {
		struct slice key = slice_of_str(json_object_iter_key(at)), list = slice_of_str(kind->secrets);
		for (struct secret_field f; secret_field_next(&list, &f);) {
			struct slice meant = f.name;
			while (f.bound_to.n && !slice_eq_nocase(key, meant)) meant = secret_binding_next(&f.bound_to);
			if (slice_eq_nocase(key, meant) && !slice_eq(key, meant))
				return js_error_set(
					e, JS_OBJECT_INVALID, "write the field %.*s in this case", SLICE_FMT(meant));
		}
	}
	return true;
}

/* Adds the secrets of `old` that the put keeps, and removes those that it sets to null. */
static void secrets_merge(const struct object_kind *kind, json_t *fields, const struct object *old)
{
	if (!kind->secrets || !*kind->secrets) return;
	json_t *old_fields = old ? object_json_load(old->json) : NULL;
	json_t *old_secrets = old ? object_json_load(old->secrets) : NULL;
	struct slice list = slice_of_str(kind->secrets);
	for (struct secret_field f; secret_field_next(&list, &f);) {
		json_t *given = object_member(fields, f.name), *kept = object_member(old_secrets, f.name);
		while (f.bound_to.n) {
			struct slice key = secret_binding_next(&f.bound_to);
			const json_t *was = object_member(old_fields, key), *is = object_member(fields, key);
			if ((was || is) && !json_equal(was, is)) kept = NULL;
		}
		if (json_is_null(given))
			(void)json_object_deln(fields, (const char *)f.name.p, f.name.n);
		else if (!given && kept)
			(void)json_object_setn(fields, (const char *)f.name.p, f.name.n, kept);
	}
	json_decref(old_fields);
	json_decref(old_secrets);
}

/* Moves the secrets out of `fields`, and prints both. */
static void secrets_split(const struct object_kind *kind, json_t *fields, struct buf *json, struct buf *secrets)
{
	json_t *moved = json_object();
	struct slice list = slice_of_str(kind->secrets);
	for (struct secret_field f; secret_field_next(&list, &f);) {
		json_t *value = object_member(fields, f.name);
		if (!value) continue;
		(void)json_object_setn(moved, (const char *)f.name.p, f.name.n, value);
		(void)json_object_deln(fields, (const char *)f.name.p, f.name.n);
	}
	(void)json_dump_append(json, fields, JSON_COMPACT);
	if (json_object_size(moved)) (void)json_dump_append(secrets, moved, JSON_COMPACT);
	json_decref(moved);
}

/* ---- checks ---- */

static bool object_change_check(const struct catalogue *catalogue, const struct object_change *c, struct js_error *e)
{
	if (!object_kind_find(catalogue, c->kind))
		return js_error_set(e, JS_OBJECT_KIND, "%.*s", SLICE_FMT(slice_first(c->kind, OBJECT_KIND_BYTES_MAX)));
	return object_name_is_valid(c->name, OBJECT_NAME_BYTES_MAX) ||
	       js_error_set(
		       e, JS_OBJECT_INVALID, "a name has 1 to %d letters, digits, '_' and '-'", OBJECT_NAME_BYTES_MAX);
}

static bool object_size_check(size_t bytes, struct js_error *e)
{
	return bytes <= OBJECT_JSON_BYTES_MAX ||
	       js_error_set(e, JS_OBJECT_LIMIT, "an object has at most %d bytes", OBJECT_JSON_BYTES_MAX);
}

static bool secret_marks_check(
	const struct catalogue *catalogue, const struct object_kind *kind, json_t *fields, struct js_error *e)
{
	if (slice_of_str(kind->secrets).n == 0) return true;
	for (void *at = json_object_iter(fields); at; at = json_object_iter_next(fields, at)) {
		if (!secret_is_missing(json_object_iter_value(at))) continue;
		if (!object_kind_has_secret(kind, slice_of_str(json_object_iter_key(at))))
			return js_error_set(e, JS_OBJECT_INVALID, "only a secret can be marked as missing");
		const char *refusal = log_format_level_refusal(catalogue->groups->log, MISSING_SECRET_FORMAT_LEVEL);
		if (refusal) return js_error_set(e, JS_FORMAT_LEVEL, "%s", refusal);
	}
	return true;
}

/* The parser's own message is not passed on, because it quotes the text. */
static bool object_fields_prepare(const struct catalogue *catalogue, const struct object_change *c,
	const struct object *old, struct buf *json, struct buf *secrets, struct js_error *e)
{
	const struct object_kind *kind = object_kind_find(catalogue, c->kind);
	if (!object_size_check(c->json.n, e)) return false;
	json_t *fields =
		c->json.n ? json_loadb((const char *)c->json.p, c->json.n, JSON_REJECT_DUPLICATES, NULL) : NULL;
	bool is_good = json_is_object(fields) ? secret_keys_are_exact(kind, fields, e)
					      : js_error_set(e, JS_OBJECT_INVALID,
							"the fields must be a JSON object without repeated keys");
	if (is_good) secrets_merge(kind, fields, old);
	is_good = is_good && secret_marks_check(catalogue, kind, fields, e) && kind->check(c->name, fields, e);
	if (is_good) secrets_split(kind, fields, json, secrets);
	json_decref(fields);
	return is_good && object_size_check(json->n + secrets->n, e);
}

static size_t object_bytes(const struct object *o) { return o ? o->json.n + o->secrets.n : 0; }

static bool object_counts_against_limits(const struct catalogue *catalogue, struct slice kind_name)
{
	const struct object_kind *kind = object_kind_find(catalogue, kind_name);
	return !kind || kind->to_change != OBJECT_SERVER;
}

/* Counts the growth of all puts in flight, whatever their account. */
static bool account_has_space(
	const struct catalogue *catalogue, struct slice account, const struct object_req *r, struct js_error *e)
{
	const struct catalogue_objects *t = &catalogue->objects;
	size_t count = t->inflight_count + r->added_count, bytes = t->inflight_bytes + r->added_bytes;
	const struct object *o;
	if (r->added_count + r->added_bytes == 0) return true;
	for (size_t i = 0; (o = object_table_next(t->table, &i)) != NULL;) {
		if (!slice_eq(o->account, account) || !object_counts_against_limits(catalogue, o->kind)) continue;
		count++;
		bytes += object_bytes(o);
	}
	return ((count <= ACCOUNT_OBJECTS_MAX || r->added_count == 0) && bytes <= ACCOUNT_OBJECTS_BYTES_MAX) ||
	       js_error_set(e, JS_OBJECT_LIMIT, "an account has at most %d objects, with %d MiB in all",
		       ACCOUNT_OBJECTS_MAX, ACCOUNT_OBJECTS_BYTES_MAX >> 20);
}

/* ---- requests ---- */

static void object_req_done(struct catalogue_req *q)
{
	struct object_req *r = CONTAINER_OF(q, struct object_req, req);
	struct catalogue_objects *t = &r->catalogue->objects;
	ASSERT(t->inflight_count >= r->added_count && t->inflight_bytes >= r->added_bytes);
	t->inflight_count -= r->added_count;
	t->inflight_bytes -= r->added_bytes;
	if (q->result == ERR_EXISTS)
		(void)js_error_set(&r->error, JS_OBJECT_REVISION, "%llu", (unsigned long long)q->revision);
	if (q->result == ERR_NOT_FOUND) (void)js_error_set(&r->error, JS_OBJECT_NOT_FOUND, NULL);
	r->result = r->error.id == JS_OK ? q->result : ERR_INVALID;
	r->revision = q->revision;
	r->done(r);
}

static void object_req_init(struct catalogue *catalogue, struct object_req *r)
{
	*r = (struct object_req) {
		.done = r->done, .uses_reserve = r->uses_reserve, .req.done = object_req_done, .catalogue = catalogue
	};
	r->req.group = CATALOGUE_GROUP; /* it changes no row, so no change of rows has to wait for it */
}

/* Completes the request without a proposal if it has an error. */
static void object_propose(uint8_t kind, const struct object *object, struct object_req *r)
{
	struct catalogue *catalogue = r->catalogue;
	struct buf body = { 0 }, row = { 0 };
	if (r->error.id == JS_OK) object_row_encode(&row, object);
	if (r->error.id == JS_OK && object_row_decode(buf_slice(&row), &(struct object) { 0 }) != OK)
		(void)js_error_set(&r->error, JS_OBJECT_LIMIT, "the names of the account and the object are too long");
	if (r->error.id != JS_OK) r->added_count = r->added_bytes = 0;
	catalogue->objects.inflight_count += r->added_count;
	catalogue->objects.inflight_bytes += r->added_bytes;
	batch_begin(&body);
	batch_add(&body,
		&(struct record) { .kind = kind, .time_ns = io_wall_ns(catalogue->io), .payload = buf_slice(&row) });
	buf_deinit(&row);
	const enum log_admission of_put = r->uses_reserve ? LOG_ADMIT_FIRES : LOG_ADMIT_GROWS;
	catalogue_propose_batch(catalogue, &body, kind == CATALOGUE_OBJECT_DELETE ? LOG_ADMIT_FREES : of_put, &r->req,
		r->error.id == JS_OK ? OK : ERR_INVALID);
}

static struct object object_of_change(const struct object_change *c)
{
	return (struct object) { .kind = c->kind,
		.account = c->account,
		.name = c->name,
		.changed_by = c->changed_by,
		.revision = c->expected_revision };
}

/* The kept secrets are those of `old`, so the put must replace just that revision. */
static bool object_expect_revision(struct object *next, const struct object *old, struct js_error *e)
{
	uint64_t revision = old ? old->revision : 0;
	if (next->revision == OBJECT_ANY_REVISION) next->revision = revision;
	return next->revision == revision || js_error_set(e, JS_OBJECT_REVISION, "%llu", (unsigned long long)revision);
}

void object_put(struct catalogue *catalogue, const struct object_change *change, struct object_req *r)
{
	const struct object_kind *kind = object_kind_find(catalogue, change->kind);
	struct object next = object_of_change(change);
	const struct object *old = object_table_find(catalogue->objects.table, &next);
	struct buf json = { 0 }, secrets = { 0 };
	object_req_init(catalogue, r);
	if (diag_fault(catalogue->diag, FAULT_bug_object_revision_ignored)) next.revision = OBJECT_ANY_REVISION;
	if (object_change_check(catalogue, change, &r->error) &&
		(slice_of_str(kind->secrets).n == 0 || object_expect_revision(&next, old, &r->error)) &&
		object_fields_prepare(catalogue, change, old, &json, &secrets, &r->error)) {
		next.json = buf_slice(&json);
		next.secrets = buf_slice(&secrets);
		r->added_count = old == NULL;
		r->added_bytes = object_bytes(&next) - size_min(object_bytes(&next), object_bytes(old));
		if (!object_counts_against_limits(catalogue, change->kind)) r->added_count = r->added_bytes = 0;
		(void)account_has_space(catalogue, change->account, r, &r->error);
	}
	object_propose(CATALOGUE_OBJECT_PUT, &next, r);
	buf_deinit(&json);
	buf_deinit(&secrets);
}

void object_delete(struct catalogue *catalogue, const struct object_change *change, struct object_req *r)
{
	const struct object object = object_of_change(change);
	object_req_init(catalogue, r);
	(void)object_change_check(catalogue, change, &r->error);
	object_propose(CATALOGUE_OBJECT_DELETE, &object, r);
}
