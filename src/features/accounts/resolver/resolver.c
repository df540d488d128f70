/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the JWT of an account among its three sources, and follows the catalogue. */
#include "resolver_internal.h"

#include <jansson.h>
#include <stdlib.h>

#define POLL_NS MILLIS(200) /* for a new leader, while changes wait */
enum { IMPORTS_AT_ONCE = 64 };

/* ---- lookups ---- */

struct slice object_member_text(struct slice json, const char *name)
{
	size_t n = strlen(name), at = n + strlen("{\"\":\"");
	if (json.n < at + 2 || memcmp(json.p + 2, name, n) != 0 || json.p[n + 2] != '"') return SLICE_NULL;
	return slice_of(json.p + at, json.n - at - 2);
}

int64_t jwt_issue_time_s(struct slice text)
{
	struct jwt j;
	const char *why;
	int64_t issued_s = jwt_read_payload(&j, jwt_payload(text), &why) ? j.issued_s : 0;
	jwt_deinit(&j);
	return issued_s;
}

static const struct object *resolver_object(const struct resolver *r, struct slice account)
{
	return r->is_full ? object_find(r->parts.catalogue, SLICE(ACCOUNT_KIND), account, ACCOUNT_OBJECT) : NULL;
}

/* Returns the first if both have the same age. */
static struct slice jwt_newer(struct slice first, struct slice second)
{
	if (first.n == 0 || second.n == 0) return first.n ? first : second;
	return slice_eq(first, second) || jwt_issue_time_s(first) >= jwt_issue_time_s(second) ? first : second;
}

struct slice resolver_find_local(const struct resolver *r, struct slice account)
{
	const struct kept_jwt *kept = map_get(&r->kept, account);
	return jwt_newer(kept ? slice_of(kept->text, kept->bytes) : SLICE_NULL,
		slice_of_str(conf_preloaded_jwt(r->parts.conf, account)));
}

struct slice resolver_find_account(struct resolver *r, struct slice account)
{
	const struct object *object = resolver_object(r, account);
	struct slice local = lookups_hide(r, account) ? SLICE_NULL : resolver_find_local(r, account);
	int64_t deleted_s;
	if (!object) return local;
	if (slice_to_i64(object_member_text(object->json, "deleted"), &deleted_s) != OK)
		return jwt_newer(object_member_text(object->json, "jwt"), local);
	return local.n && jwt_issue_time_s(local) > deleted_s ? local : SLICE_NULL;
}

static struct slice resolver_find_for_auth(struct auth_resolver *public, struct slice account)
{
	struct resolver *r = CONTAINER_OF(public, struct resolver, public);
	if (resolver_looks_up(r)) lookups_follow(r, account);
	return resolver_find_account(r, account);
}

static struct slice kept_jwt_key(const void *item)
{
	return slice_of(((const struct kept_jwt *)item)->account, NKEY_TEXT_BYTES);
}

void resolver_keep(struct resolver *r, struct slice account, struct slice jwt)
{
	struct kept_jwt *kept = mem_alloc(sizeof *kept + jwt.n);
	ASSERT(account.n == sizeof kept->account && jwt.n > 0);
	memcpy(kept->account, account.p, account.n);
	memcpy(kept->text, jwt.p, jwt.n);
	kept->bytes = jwt.n;
	mem_free(map_put(&r->kept, kept));
}

static int account_key_compare(const void *a, const void *b)
{
	return slice_cmp(*(const struct slice *)a, *(const struct slice *)b);
}

struct slice *resolver_accounts(struct resolver *r, size_t *count)
{
	const struct conf_trust *trust = &r->parts.conf->trust;
	size_t object_count = 0, n = 0;
	const struct object **objects =
		r->is_full ? objects_list(r->parts.catalogue, SLICE(ACCOUNT_KIND), SLICE_NULL, &object_count) : NULL;
	struct slice *keys = mem_alloc((object_count + r->kept.count + trust->preloaded_count + 1) * sizeof *keys);
	const struct kept_jwt *kept;
	for (size_t i = 0; i < object_count; i++) keys[n++] = objects[i]->account;
	for (size_t at = 0; (kept = map_next(&r->kept, &at)) != NULL;) keys[n++] = kept_jwt_key(kept);
	for (size_t i = 0; i < trust->preloaded_count; i++) keys[n++] = slice_of_str(trust->preloaded[i].key);
	mem_free(objects);
	qsort(keys, n, sizeof *keys, account_key_compare);
	*count = 0;
	for (size_t i = 0; i < n; i++)
		if ((*count == 0 || !slice_eq(keys[i], keys[*count - 1])) && resolver_find_account(r, keys[i]).n)
			keys[(*count)++] = keys[i];
	return keys;
}

bool account_jwt_check(struct slice name, const struct json_t *fields, struct js_error *e)
{
	(void)name;
	return json_object_size(fields) == 1 || js_error_set(e, JS_OBJECT_INVALID, "expected jwt or deleted");
}

/* ---- the directory of nats-server's full resolver ---- */

static void resolver_read_file(void *arg, const char *name, bool is_dir)
{
	struct resolver *r = arg;
	struct slice account = slice_first(slice_of_str(name), NKEY_TEXT_BYTES), text, seed;
	struct buf path = { 0 }, content = { 0 };
	struct io_file *f = NULL;
	if (is_dir || !nkey_is_public(account, NKEY_ACCOUNT) || strcmp(name + account.n, ".jwt") != 0) return;
	buf_printf(&path, "%s/%s", r->parts.conf->trust.dir, name);
	enum err e = io_file_open(r->io, buf_str(&path), IO_OPEN_READ, &f);
	if (e == OK) e = io_file_read(f, 0, buf_reserve(&content, JWT_BYTES_MAX), JWT_BYTES_MAX, &content.n);
	io_file_close(f);
	creds_parse(e == OK ? buf_slice(&content) : SLICE_NULL, &text, &seed);
	if (jwt_payload(text).n)
		resolver_keep(r, account, text);
	else
		diag_line(r->parts.diag, DIAG_WARN, "The account in %s is not used: %s", buf_str(&path),
			e == OK ? "the file has no JWT" : err_text(e));
	buf_deinit(&path);
	buf_deinit(&content);
}

static void resolver_read_dir(struct resolver *r)
{
	const char *dir = r->parts.conf->trust.dir;
	enum err e = dir ? io_dir_list(r->io, dir, resolver_read_file, r) : OK;
	if (e != OK && e != ERR_NOT_FOUND)
		diag_line(
			r->parts.diag, DIAG_WARN, "The accounts in resolver.dir %s are not used: %s", dir, err_text(e));
	if (r->kept.count) diag_line(r->parts.diag, DIAG_INFO, "Read %zu account JWTs from %s", r->kept.count, dir);
}

/* Copies the directory's JWTs to the catalogue, for the nodes that do not have it. Returns true if some are left. */
static bool resolver_import(struct resolver *r)
{
	const struct kept_jwt *kept;
	for (size_t at = r->import_at; r->is_full && (kept = map_next(&r->kept, &at)) != NULL; r->import_at = at) {
		if (resolver_object(r, kept_jwt_key(kept))) continue;
		if (!catalogue_is_leader(r->parts.catalogue) || r->change_count >= IMPORTS_AT_ONCE) return true;
		struct buf json = { 0 };
		json_begin(&json);
		json_put_text(&json, "jwt", slice_of(kept->text, kept->bytes));
		json_end_object(&json);
		(void)changes_add(r,
			&(struct object_change) { .kind = SLICE(ACCOUNT_KIND),
				.account = kept_jwt_key(kept),
				.name = ACCOUNT_OBJECT,
				.json = buf_slice(&json) },
			0, NULL, NULL);
		buf_deinit(&json);
	}
	return false;
}

/* ---- following the catalogue ---- */

void resolver_wake(struct resolver *r)
{
	if (!r->is_closed) io_timer_start(r->io, &r->timer, 0);
}

static bool object_has_jwt(const struct object *o) { return o && object_member_text(o->json, "jwt").n; }

static void resolver_on_account(struct object_watch *w, const struct object *before, const struct object *after)
{
	struct resolver *r = CONTAINER_OF(w, struct resolver, account_watch);
	const struct object *either = after ? after : before;
	r->stored_count += (size_t)object_has_jwt(after) - (size_t)object_has_jwt(before);
	if (either->account.n == NKEY_TEXT_BYTES) buf_append_slice(&r->changed, either->account);
	if (after) changes_note_applied(r, after);
	resolver_wake(r);
}

/* A push is answered after its account is refreshed. */
static void resolver_step(struct io_timer *t)
{
	struct resolver *r = CONTAINER_OF(t, struct resolver, timer);
	for (size_t at = 0; at < r->changed.n; at += NKEY_TEXT_BYTES)
		auth_accounts_refresh(r->auth, slice_of(r->changed.p + at, NKEY_TEXT_BYTES));
	buf_deinit(&r->changed);
	changes_step(r);
	bool is_busy = resolver_import(r) || (r->change_count && r->parts.catalogue);
	if (is_busy && !io_timer_is_armed(t)) io_timer_start(r->io, t, POLL_NS);
}

void resolver_turn_end(struct resolver *r, bool is_current)
{
	if (r->public.state != AUTH_RESOLVER_STARTING || !is_current || r->is_closed) return;
	r->public.state = r->parts.cluster ? AUTH_RESOLVER_LAGGING : AUTH_RESOLVER_COMPLETE;
	auth_accounts_refresh(r->auth, SLICE_NULL);
}

static void resolver_watch_accounts(struct resolver *r)
{
	size_t count;
	const struct object **objects = objects_list(r->parts.catalogue, SLICE(ACCOUNT_KIND), SLICE_NULL, &count);
	for (size_t i = 0; i < count; i++) r->stored_count += object_has_jwt(objects[i]);
	mem_free(objects);
	r->account_watch = (struct object_watch) { .kind = ACCOUNT_KIND, .changed = resolver_on_account };
	object_watch(r->parts.catalogue, &r->account_watch);
}

/* ---- life ---- */

struct resolver *resolver_new(const struct resolver_parts *parts)
{
	struct resolver *r = NEW(struct resolver);
	r->parts = *parts;
	r->auth = parts->locals->auth;
	r->io = r->auth->io;
	r->is_full = parts->conf->trust.resolver == CONF_RESOLVER_FULL;
	r->public.find_account = resolver_find_for_auth;
	r->public.state = r->is_full ? AUTH_RESOLVER_STARTING : AUTH_RESOLVER_COMPLETE;
	r->timer.fire = resolver_step;
	list_init(&r->changes);
	map_init(&r->kept, r->auth->seed, kept_jwt_key);
	if (r->is_full) resolver_watch_accounts(r);
	if (r->is_full) resolver_read_dir(r);
	grants_open(r);
	r->auth->resolver = &r->public;
	if (!auth_has_operator(r->auth)) return r;
	local_open_as_server(&r->system, parts->locals, r->auth->system);
	if (resolver_looks_up(r)) lookups_open(r);
	requests_open(r);
	resolver_reload(r);
	resolver_wake(r);
	return r;
}

void resolver_reload(struct resolver *r) { auth_accounts_refresh(r->auth, SLICE_NULL); }

void resolver_close(struct resolver *r)
{
	if (!r || r->is_closed) return;
	r->is_closed = true;
	r->auth->resolver = NULL;
	io_timer_stop(r->io, &r->timer);
	object_unwatch(&r->account_watch);
	grants_close(r);
	lookups_close(r);
	local_close(&r->system);
}

void resolver_free(struct resolver *r)
{
	struct kept_jwt *kept;
	if (!r) return;
	ASSERT(r->is_closed);
	changes_free(r);
	for (size_t at = 0; (kept = map_next(&r->kept, &at)) != NULL;) mem_free(kept);
	map_deinit(&r->kept);
	buf_deinit(&r->changed);
	mem_free(r);
}
