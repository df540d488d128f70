/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP calls about users. Those of the configuration file can only be listed; stored users are changed
 * through $JS.API.USER. */
#include "memphis_internal.h"

#include "thebes/catalogue_users.h"

static const struct {
	const char *memphis, *api;
} list_keys[] = { [STATIONS_READ] = { "allow_read_permissions", "read_stations" },
	[STATIONS_WRITE] = { "allow_write_permissions", "write_stations" },
	[STATIONS_DENY_READ] = { "deny_read_permissions", "deny_read_stations" },
	[STATIONS_DENY_WRITE] = { "deny_write_permissions", "deny_write_stations" } };

/* ---- lists ---- */

static json_t *patterns_as_json(const struct conf_strings *patterns)
{
	json_t *list = json_array();
	for (size_t i = 0; i < patterns->count; i++)
		(void)json_array_append_new(list, sdk_json_text(slice_of_str(patterns->at[i])));
	return list;
}

static void user_add_to(json_t *list, const char *name, const struct conf_permissions *p)
{
	json_t *user = json_pack("{s:o,s:s}", "username", sdk_json_text(sdk_name_without_tenant(slice_of_str(name))),
		"user_type", p ? "application" : "management");
	if (p)
		json_field_set(user, "permissions",
			json_pack("{s:o,s:o}", "allow_read_permissions", patterns_as_json(&p->read_stations),
				"allow_write_permissions", patterns_as_json(&p->write_stations)));
	(void)json_array_append_new(list, user);
}

static json_t *stored_user_as_json(const struct stored_user *stored)
{
	struct buf created = { 0 };
	time_print(&created, stored->created_ns);
	json_t *user = json_pack("{s:o,s:s,s:s}", "username", sdk_json_text(sdk_name_without_tenant(stored->name)),
		"user_type", stored->is_application ? "application" : "management", "created_at", buf_str(&created));
	buf_deinit(&created);
	if (!stored->is_application) return user;
	json_t *permissions = json_object();
	for (size_t i = 0; i < COUNT_OF(list_keys); i++) {
		json_t *globs = json_array();
		for (struct slice list = stored->stations[i], glob; stored_user_next_glob(&list, &glob);)
			(void)json_array_append_new(globs, sdk_json_text(glob));
		json_field_set(permissions, list_keys[i].memphis, globs);
	}
	json_field_set(user, "permissions", permissions);
	return user;
}

static void stored_users_add_to(json_t *list, const struct tenant *t, bool are_applications)
{
	size_t count;
	const struct stored_user **users = catalogue_users(t->memphis->parts.catalogue, t->account->name, &count);
	for (size_t i = 0; i < count; i++)
		if (users[i]->is_application == are_applications &&
			!auth_file_user_account(t->memphis->parts.clients->auth, users[i]->name))
			(void)json_array_append_new(list, stored_user_as_json(users[i]));
	mem_free(users);
}

/* Returns the application users or the management users of the sender's account. In the file, those with restricted
 * permissions are application users. */
static json_t *users_list(struct sdk_request *r, bool are_restricted)
{
	const struct conf *conf = r->tenant->memphis->parts.conf;
	json_t *list = json_array();
	if (r->client.session.permissions) sdk_fail(r, "only a user without restricted permissions may list users");
	if (!auth_session_is_management(&r->client.session)) sdk_fail(r, "only a management user may list users");
	if (conf->auth_user && !are_restricted) user_add_to(list, conf->auth_user, NULL);
	for (size_t a = 0; a < conf->account_count; a++) {
		const struct conf_account *account = &conf->accounts[a];
		if (!slice_eq_str(r->tenant->account->name, account->name)) continue;
		const struct conf_permissions *fallback = account->default_permissions;
		if (!fallback && a == 0) fallback = conf->default_permissions;
		for (size_t u = 0; u < account->user_count; u++) {
			const struct conf_user *user = &account->users[u];
			const struct conf_permissions *p = user->permissions ? user->permissions : fallback;
			if ((p != NULL) == are_restricted) user_add_to(list, user->name, p);
		}
	}
	if (auth_session_manages_users(&r->client.session)) stored_users_add_to(list, r->tenant, are_restricted);
	return list;
}

void web_users_all(struct sdk_request *r)
{
	sdk_json_append(&r->answer, json_pack("{s:o,s:o}", "management_users", users_list(r, false),
					    "application_users", users_list(r, true)));
}

void web_users_of_applications(struct sdk_request *r) { sdk_json_append(&r->answer, users_list(r, true)); }

/* ---- changes ---- */

static void text_append_lower(struct buf *b, const char *text)
{
	for (const char *c = text; *c; c++) buf_append_byte(b, (uint8_t)(*c >= 'A' && *c <= 'Z' ? *c + 32 : *c));
}

/* Returns the body of a call about the user in the field `username`, who is in the sender's tenant. Also sets the note
 * `name`. Returns NULL if the request has failed. */
static json_t *user_call_body(struct sdk_request *r)
{
	struct buf name = { 0 };
	if (!auth_session_manages_users(&r->client.session)) {
		struct js_error denied;
		(void)js_error_set(&denied, JS_USER_DENIED, NULL);
		sdk_fail(r, "%s", denied.text);
	}
	text_append_lower(&name, sdk_text(r, r->body, "username"));
	if (slice_find(buf_slice(&name), '$') >= 0) sdk_fail(r, "username must not contain the id of a tenant");
	buf_append_slice(&name, stored_user_tenant(auth_session_name(&r->client.session)));
	json_field_set(r->notes, "name", sdk_json_text(buf_slice(&name)));
	buf_deinit(&name);
	const char *password = sdk_text(r, r->body, "password");
	if (sdk_has_failed(r)) return NULL;
	return json_pack("{s:s,s:s}", "name", sdk_text(r, r->notes, "name"), "password", password);
}

static const struct stored_user *user_of_request(struct sdk_request *r)
{
	const struct stored_user *user =
		catalogue_user_find(r->tenant->memphis->parts.catalogue, slice_of_str(sdk_text(r, r->notes, "name")));
	return user && slice_eq(user->account, r->tenant->account->name) ? user : NULL;
}

static void user_added(struct sdk_request *r, unsigned item, json_t *added)
{
	(void)item;
	if (!sdk_answer_check(r, added)) return;
	json_t *permissions = json_object();
	for (size_t i = 0; i < COUNT_OF(list_keys); i++) {
		json_t *list = json_object_get(added, list_keys[i].api);
		json_field_set(permissions, list_keys[i].memphis, list ? json_incref(list) : json_array());
	}
	struct slice name = sdk_name_without_tenant(slice_of_str(sdk_text(r, added, "name")));
	sdk_json_append(&r->answer, json_pack("{s:o,s:O?,s:O?,s:b,s:b,s:s,s:o}", "username", sdk_json_text(name),
					    "user_type", json_object_get(added, "user_type"), "created_at",
					    json_object_get(added, "created"), "already_logged_in", false, "pending",
					    false, "broker_connection_creds", "", "permissions", permissions));
}

/* As in Memphis, empty lists restrict nothing. The request id makes it safe to repeat the call. */
void web_user_add(struct sdk_request *r)
{
	struct buf type = { 0 };
	text_append_lower(&type, sdk_text(r, r->body, "user_type"));
	json_t *body = user_call_body(r);
	if (body) json_field_set(body, "user_type", sdk_json_text(buf_slice(&type)));
	buf_deinit(&type);
	if (!body) return;
	json_field_set(body, "request_id", json_integer((json_int_t)(io_random_u64(r->tenant->memphis->io) >> 1)));
	for (size_t i = 0; i < COUNT_OF(list_keys); i++) {
		json_t *list = js_json_get(r->body, list_keys[i].memphis);
		if (list && (!json_is_array(list) || json_array_size(list) > 0))
			json_field_set(body, list_keys[i].api, json_incref(list));
	}
	sdk_call(r, 0, body, user_added, "USER.ADD");
}

/* An earlier attempt of the call may have removed the user. */
static void user_removed(struct sdk_request *r, unsigned did_exist, json_t *answer)
{
	if (!did_exist || !sdk_answer_is(answer, JS_USER_NOT_FOUND)) (void)sdk_answer_check(r, answer);
}

void web_user_remove(struct sdk_request *r)
{
	json_t *body = user_call_body(r);
	if (!body) return;
	const struct stored_user *user = user_of_request(r);
	if (user && auth_session_is_stored(&r->client.session) &&
		slice_eq(user->name, auth_session_name(&r->client.session))) {
		sdk_fail(r, "you cannot remove your own user");
		json_decref(body);
		return;
	}
	sdk_call(r, user != NULL, body, user_removed, "USER.DELETE");
}

void web_user_change_password(struct sdk_request *r)
{
	json_t *body = user_call_body(r);
	if (body) sdk_call(r, 0, body, NULL, "USER.PASSWORD");
}
