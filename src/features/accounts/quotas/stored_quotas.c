/* SPDX-License-Identifier: Apache-2.0 */
/* Objects of the kind `quota` also come from restores and regions, so their check does not rely on the requests. */
#include <openssl/sha.h>

#include "quota_fields.h"
#include "thebes/json.h"

struct stored_quotas {
	struct auth *auth;
	struct catalogue *catalogue;
	struct object_watch watch;
};

/* ---- the fields ---- */

const char *const quota_rate_keys[QUOTA_UNITS] = { [QUOTA_MSGS] = "msgs_per_sec", [QUOTA_BYTES] = "bytes_per_sec" };

static bool quota_field_check(const char *key, const json_t *value, struct js_error *e)
{
	if (strcmp(key, "account") == 0 || strcmp(key, "user") == 0) {
		const struct slice name = json_slice(value);
		return (name.n > 0 && name.n <= QUOTA_NAME_BYTES_MAX && slice_find(name, 0) < 0) ||
		       js_error_set(
			       e, JS_OBJECT_INVALID, "%s must be a name of 1 to %d bytes", key, QUOTA_NAME_BYTES_MAX);
	}
	if (strcmp(key, QUOTA_REFUSE_KEY) == 0)
		return json_is_boolean(value) || js_error_set(e, JS_OBJECT_INVALID, "%s must be true or false", key);
	if (strcmp(key, quota_rate_keys[QUOTA_MSGS]) != 0 && strcmp(key, quota_rate_keys[QUOTA_BYTES]) != 0)
		return js_error_set(e, JS_OBJECT_INVALID, "unknown field %.40s", key);
	return (json_is_integer(value) && (uint64_t)json_integer_value(value) <= QUOTA_RATE_MAX) ||
	       js_error_set(e, JS_OBJECT_INVALID, "%s must be a whole number up to %llu, or 0 for no limit", key,
		       (unsigned long long)QUOTA_RATE_MAX);
}

bool quota_fields_check(const json_t *fields, struct js_error *e)
{
	json_t *object = (json_t *)(uintptr_t)fields; /* jansson iterates only over mutable objects */
	if (!json_is_object(fields)) return js_error_set(e, JS_OBJECT_INVALID, "a quota is a JSON object");
	for (void *at = json_object_iter(object); at; at = json_object_iter_next(object, at))
		if (!quota_field_check(json_object_iter_key(at), json_object_iter_value(at), e)) return false;
	return true;
}

struct quota_rates quota_fields_rates(const json_t *fields)
{
	struct quota_rates rates = { .refuses = json_is_true(json_object_get(fields, QUOTA_REFUSE_KEY)) };
	for (enum quota_unit u = 0; u < QUOTA_UNITS; u++)
		rates.per_s[u] = u64_min(
			(uint64_t)json_integer_value(json_object_get(fields, quota_rate_keys[u])), QUOTA_RATE_MAX);
	return rates;
}

void quota_fields_print_name(struct buf *to, const json_t *fields)
{
	enum { NAME_DIGEST_BYTES = 12 };
	uint8_t digest[SHA256_DIGEST_LENGTH];
	struct buf names = { 0 };
	buf_append_slice(&names, json_slice(json_object_get(fields, "account")));
	buf_append_byte(&names, 0);
	buf_append_slice(&names, json_slice(json_object_get(fields, "user")));
	hex_encode(to, slice_of(SHA256(names.p, names.n, digest), NAME_DIGEST_BYTES));
	buf_deinit(&names);
}

bool stored_quota_check(struct slice name, const json_t *fields, struct js_error *e)
{
	struct buf expected = { 0 };
	if (!quota_fields_check(fields, e)) return false;
	if (!quota_rates_are_set(quota_fields_rates(fields)))
		return js_error_set(e, JS_OBJECT_INVALID,
			"a quota needs msgs_per_sec or bytes_per_sec; `thebes quota rm` removes one");

	quota_fields_print_name(&expected, fields);
	const bool is_named = slice_eq(name, buf_slice(&expected));
	buf_deinit(&expected);
	return is_named || js_error_set(e, JS_OBJECT_INVALID, "the server names a quota: use `thebes quota set`");
}

bool stored_quota_may_put(const struct account *owner, struct slice text, struct js_error *e)
{
	json_t *fields = js_json_load_reply(text);
	const bool names_account = json_object_get(fields, "account"), names_user = json_object_get(fields, "user");
	json_decref(fields);

	if (owner->is_system) return names_account || js_error_set(e, JS_OBJECT_INVALID, "the account is missing");
	return (!names_account && (names_user || auth_is_operator(owner->auth, owner))) ||
	       js_error_set(e, JS_OBJECT_DENIED, "a user of the system account");
}

/* ---- following the catalogue ---- */

static void stored_quota_follow(const struct stored_quotas *s, const struct object *o, bool exists)
{
	json_t *fields = js_json_load_reply(o->json);
	const struct slice named = json_get_slice(fields, "account"), user = json_get_slice(fields, "user");
	const struct quota_rates rates = exists ? quota_fields_rates(fields) : (struct quota_rates) { 0 };
	const bool is_by_operator = slice_eq(o->account, s->auth->system->name);
	if (is_by_operator && named.n) quotas_put(s->auth->quotas, QUOTA_BY_OPERATOR, named, user, rates);
	if (!is_by_operator && !named.n) quotas_put(s->auth->quotas, QUOTA_BY_ACCOUNT, o->account, user, rates);
	json_decref(fields);
}

static void stored_quota_changed(struct object_watch *w, const struct object *before, const struct object *after)
{
	const struct stored_quotas *s = CONTAINER_OF(w, struct stored_quotas, watch);
	if (before) stored_quota_follow(s, before, false);
	if (after) stored_quota_follow(s, after, true);
}

void stored_quotas_reload(struct stored_quotas *s)
{
	size_t count;
	const struct object **objects = objects_list(s->catalogue, SLICE(QUOTA_KIND), SLICE_NULL, &count);
	quotas_clear(s->auth->quotas, QUOTA_BY_OPERATOR);
	quotas_clear(s->auth->quotas, QUOTA_BY_ACCOUNT);
	for (size_t i = 0; i < count; i++) stored_quota_follow(s, objects[i], true);
	quotas_commit(s->auth->quotas);
	mem_free(objects);
}

struct stored_quotas *stored_quotas_new(struct auth *auth, struct catalogue *catalogue)
{
	struct stored_quotas *s = NEW(struct stored_quotas);
	*s = (struct stored_quotas) {
		.auth = auth, .catalogue = catalogue, .watch = { .kind = QUOTA_KIND, .changed = stored_quota_changed }
	};
	object_watch(catalogue, &s->watch);
	stored_quotas_reload(s);
	return s;
}

void stored_quotas_free(struct stored_quotas *s)
{
	if (!s) return;
	object_unwatch(&s->watch);
	mem_free(s);
}
