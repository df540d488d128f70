/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the schemas, users and objects of the account. What the user may not read is left out, and the manifest says so. */
#include "backup.h"

#include <sodium.h>

#include "thebes/station.h"

/* In the order of a restore: each comes after those that it names. */
static const char *const object_kinds[] = { "account", "tier", "connector", "function_source", "function", "alert",
	"flow", "tag", "quota" };

struct reading {
	struct transfer *transfer; /* borrowed, like the others */
	json_t *manifest, *definitions;
};

static void reading_add(const struct reading *r, const char *key, json_t *item)
{
	(void)json_array_append(json_object_get(r->definitions, key), item);
}

static void reading_omit(const struct reading *r, const char *what)
{
	json_t *omitted = json_object_get(r->manifest, "omitted");
	size_t count = json_array_size(omitted);
	if (count == 0 || strcmp(json_string_value(json_array_get(omitted, count - 1)), what) != 0)
		(void)json_array_append_new(omitted, json_string(what));
}

/* Returns true if the last request has failed because the account cannot have such things. */
static bool reading_finds_none(const struct reading *r)
{
	return transfer_has_failed_with(r->transfer, JS_OBJECT_KIND) ||
	       transfer_has_failed_with(r->transfer, JS_NOT_ENABLED_FOR_ACCOUNT);
}

/* ---- objects ---- */

static bool objects_read(const struct reading *r, const char *kind)
{
	struct transfer *t = r->transfer;
	char subject[64];
	json_t *page;
	(void)snprintf(subject, sizeof subject, "THEBES.OBJECT.LIST.%s", kind);
	json_t *objects = transfer_list(t, json_pack("{s:b}", "for_backup", true), subject, "objects", &page);
	bool is_denied = t->failure.code == API_DENIED || transfer_has_failed_with(t, JS_OBJECT_DENIED);
	if (is_denied && strcmp(kind, "account") != 0) reading_omit(r, "objects");
	if (!objects) return is_denied || reading_finds_none(r);
	json_field_set(r->manifest, "account", json_string(json_get_text(page, "account")));
	if (json_get_flag(page, "store_encrypted")) t->is_store_encrypted = true;
	if (json_get_flag(page, "has_users")) t->has_users = true;
	if (strcmp(kind, "account") == 0) json_field_set(r->manifest, "is_system", json_true());
	for (size_t i = 0; i < json_array_size(objects); i++) {
		json_t *object = json_array_get(objects, i);
		if (json_array_size(json_object_get(object, "secrets")) && !json_object_get(object, "sealed_secrets"))
			json_field_set(r->manifest, "lacks_secrets", json_true());
		reading_add(r, "objects", object);
	}
	json_decref(objects);
	json_decref(page);
	return true;
}

/* ---- users ---- */

struct hash_keys {
	uint8_t public_key[crypto_box_PUBLICKEYBYTES], secret_key[crypto_box_SECRETKEYBYTES];
};

static bool user_open_hash(json_t *user, const struct hash_keys *keys)
{
	struct buf sealed = { 0 };
	uint8_t hash[128];
	bool is_open = base64_decode(&sealed, slice_of_str(json_get_text(user, "sealed_hash"))) &&
		       sealed.n > crypto_box_SEALBYTES && sealed.n - crypto_box_SEALBYTES <= sizeof hash &&
		       crypto_box_seal_open(hash, sealed.p, sealed.n, keys->public_key, keys->secret_key) == 0;
	if (is_open)
		json_field_set(
			user, "password_hash", json_stringn((const char *)hash, sealed.n - crypto_box_SEALBYTES));
	(void)json_object_del(user, "sealed_hash");
	buf_deinit(&sealed);
	return is_open;
}

/* `account` is a stored one, or NULL for the user's own. Stored users have no effect on a server without logins. */
static bool users_read(const struct reading *r, const char *account)
{
	struct transfer *t = r->transfer;
	struct hash_keys keys;
	struct buf key = { 0 };
	if (sodium_init() < 0 || crypto_box_keypair(keys.public_key, keys.secret_key) != 0)
		return transfer_fail(t, "no key can be made");
	base64_encode(&key, slice_of(keys.public_key, sizeof keys.public_key));
	json_t *users = transfer_list(t, json_pack("{s:s,s:s*}", "hashes_for", buf_str(&key), "account", account),
		"USER.LIST", "users", NULL);
	bool is_denied = t->failure.code == API_DENIED || transfer_has_failed_with(t, JS_USER_DENIED);
	bool is_good = users || is_denied || reading_finds_none(r);
	if (is_denied && (t->conn->info.auth_required || t->has_users)) reading_omit(r, "users");
	for (size_t i = 0; is_good && i < json_array_size(users); i++) {
		json_t *user = json_array_get(users, i);
		if (account) json_field_set(user, "account", json_string(account));
		is_good = user_open_hash(user, &keys) ||
			  transfer_fail(t, "the server has sent no password hashes that can be opened");
		reading_add(r, "users", user);
	}
	json_decref(users);
	buf_deinit(&key);
	return is_good;
}

static bool users_read_all(const struct reading *r)
{
	json_t *objects = json_object_get(r->definitions, "objects");
	if (!json_get_flag(r->manifest, "is_system")) return users_read(r, NULL);
	for (size_t i = 0; i < json_array_size(objects); i++) {
		json_t *object = json_array_get(objects, i);
		if (json_field_is(object, "kind", "account") && !users_read(r, json_get_text(object, "name")))
			return false;
	}
	return true;
}

/* ---- schemas ---- */

static bool schema_save(const struct reading *r, json_t *listed)
{
	struct buf token = { 0 };
	json_t *versions = json_array();
	long long count = json_get_number(listed, "latest_version");
	station_name_internal(&token, slice_of_str(json_get_text(listed, "name")), 0);
	for (json_int_t number = 1; number <= count; number++) {
		json_t *info = transfer_request(
			r->transfer, json_pack("{s:I}", "version", number), "SCHEMA.INFO.%s", buf_str(&token));
		if (!info) break;
		(void)json_array_append_new(versions, json_pack("{s:s,s:O*}", "content", json_get_text(info, "content"),
							      "message", json_object_get(info, "message")));
		json_decref(info);
	}
	bool is_whole = (long long)json_array_size(versions) == count;
	json_t *schema = json_pack("{s:s,s:s,s:I,s:o}", "name", json_get_text(listed, "name"), "schema_type",
		json_get_text(listed, "schema_type"), "active_version", json_get_number(listed, "active_version"),
		"versions", versions);
	if (is_whole) reading_add(r, "schemas", schema);
	json_decref(schema);
	buf_deinit(&token);
	return is_whole || transfer_has_failed_with(r->transfer, JS_SCHEMA_NOT_FOUND);
}

static bool schemas_read(const struct reading *r)
{
	json_t *list = transfer_request(r->transfer, NULL, "SCHEMA.LIST"), *schemas = json_object_get(list, "schemas");
	bool is_good = list || reading_finds_none(r);
	for (size_t i = 0; is_good && i < json_array_size(schemas); i++)
		is_good = schema_save(r, json_array_get(schemas, i));
	json_decref(list);
	if (is_good || r->transfer->failure.code != API_DENIED) return is_good;
	reading_omit(r, "schemas");
	return true;
}

json_t *definitions_read(struct transfer *t, json_t *manifest)
{
	const struct reading r = { t, manifest, json_pack("{s:[],s:[],s:[]}", "schemas", "users", "objects") };
	bool is_good = true;
	for (size_t i = 0; is_good && i < COUNT_OF(object_kinds); i++) is_good = objects_read(&r, object_kinds[i]);
	if (is_good && users_read_all(&r) && (json_get_flag(manifest, "is_system") || schemas_read(&r)))
		return r.definitions;
	json_decref(r.definitions);
	return NULL;
}
