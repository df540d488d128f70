/* SPDX-License-Identifier: Apache-2.0 */
/* The requests under $JS.API.USER. They bypass the router, because they carry passwords (account_publish). The client's
 * node decides whether the client may manage users. The leader of the catalogue checks that the sender still exists,
 * and handles one change of an account at a time:
 *
 *   parse ─> check against the file and the table ─> a worker hashes ─> catalogue ─> all nodes have applied it */
#include <jansson.h>

#include "thebes/auth_oidc.h"
#include "thebes/api_cluster.h"
#include "thebes/api_secrets.h"
#include "thebes/audit.h"
#include "thebes/auth_accounts.h"
#include "thebes/catalogue_users.h"
#include "thebes/json.h"
#include "thebes/objects.h"
#include "thebes/api_handlers.h"
#include "thebes/station_schema.h"
#include "thebes/user_reduction.h"
#include "user_work.h"

enum { USERS_PAGE_MAX = 100, USER_BODY_BYTES_MAX = 16 * 1024 };

static const char *const list_keys[STATION_LISTS] = { [STATIONS_READ] = "read_stations",
	[STATIONS_WRITE] = "write_stations",
	[STATIONS_DENY_READ] = "deny_read_stations",
	[STATIONS_DENY_WRITE] = "deny_write_stations",
	[STATIONS_MANAGE] = "manage_stations" };

struct user_change {
	struct api_extension extension; /* of its request, which owns it */
	struct schema_job job;
	struct api_request *request;   /* borrowed */
	const struct account *account; /* of the user */
	enum catalogue_user_change kind;
	struct stored_user user; /* borrows from the fields below */
	struct buf name, password, stations[STATION_LISTS], view_stations, subscribe;
	uint8_t salt[STORED_USER_SALT_BYTES];
	char hash[STORED_USER_HASH_BYTES + 1]; /* result of the worker; empty: it failed */
	unsigned refs;                         /* the request and the job */
};

static void secret_deinit(struct buf *b)
{
	if (b->n) explicit_bzero(b->p, b->n);
	buf_deinit(b);
}

static void change_unref(struct user_change *c)
{
	if (--c->refs > 0) return;
	buf_deinit(&c->name);
	secret_deinit(&c->password);
	for (size_t i = 0; i < STATION_LISTS; i++) buf_deinit(&c->stations[i]);
	buf_deinit(&c->view_stations);
	buf_deinit(&c->subscribe);
	mem_free(c);
}

static void user_change_free(struct api_extension *x) { change_unref(CONTAINER_OF(x, struct user_change, extension)); }
static void change_job_free(struct schema_job *job) { change_unref(CONTAINER_OF(job, struct user_change, job)); }

static struct user_change *change_of(const struct api_request *r)
{
	return CONTAINER_OF(r->extension, struct user_change, extension);
}

/* ---- all requests ---- */

bool api_rights_users(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	(void)e;
	struct sink *from = q->msg->from;
	bool may = from->ops->manages_users && from->ops->manages_users(from, &rights->sender);
	const struct auth_session *session = sink_origin(from).session;
	if (q->home->account->is_system) /* its users manage those of stored accounts */
		may = session && (session->how == AUTH_BY_NAME || auth_session_is_oidc(session)) &&
		      auth_session_is_management(session);
	rights->granted = may ? RELAY_MAY_MANAGE_USERS : 0;
	rights->is_refused_here = !may;
	return true;
}

/* The sender may have been removed, or given a new password or type, while its request waited or was relayed. All earlier
 * changes of the account's users are applied by now (must_wait in api.c). */
static bool sender_may_manage(const struct api_request *r)
{
	if (!(r->rights & RELAY_MAY_MANAGE_USERS)) return false;
	if (r->sender.n == 0) return true;
	const struct stored_user *user = catalogue_user_find(r->api->catalogue, buf_slice(&r->sender));
	return user && !user->is_application &&
	       slice_eq(stored_user_version(user->hash), buf_slice(&r->sender_version));
}

/* Takes the member `account` out of the body. Returns the account whose users are meant, or NULL with r->error set. */
static const struct account *user_request_account(struct api_request *r, json_t *root)
{
	const json_t *named = json_object_get(root, "account");
	const struct account *account =
		named ? auth_account(r->api->stations->auth, slice_of_str(json_string_value(named))) : r->account;
	bool is_allowed = r->account->is_system ? account && account_is_stored(account) : account == r->account;
	if (!is_allowed && named)
		(void)js_error_set(&r->error, JS_USER_REQUEST, "account must name %s",
			r->account->is_system ? "a stored account" : "your own account");
	else if (!is_allowed)
		(void)js_error_set(&r->error, JS_USER_DENIED, NULL);
	(void)json_object_del(root, "account");
	return is_allowed ? account : NULL;
}

/* Returns the body, which the caller releases; NULL if the request is answered. Neither an audit advisory nor the
 * parser's error may repeat the body. */
static json_t *user_request_open(struct api_request *r, const struct account **account)
{
	struct slice text = r->body.n ? buf_slice(&r->body) : SLICE("{}");
	bool is_allowed = sender_may_manage(r), is_parsed = is_allowed && text.n <= USER_BODY_BYTES_MAX;
	json_t *root = is_parsed ? json_loadb((const char *)text.p, text.n, JSON_REJECT_DUPLICATES, NULL) : NULL;
	secret_deinit(&r->body);
	bool is_object = json_is_object(root);
	*account = is_object ? user_request_account(r, root) : NULL;
	if (*account) return root;
	json_decref(root);
	if (is_object)
		api_fail(r);
	else if (!is_allowed)
		api_refuse(r, JS_USER_DENIED, NULL);
	else
		api_refuse(r, JS_USER_REQUEST, "the request must be a JSON object of at most 16 KiB");
	return NULL;
}

static const char *user_type_name(const struct stored_user *user)
{
	return user->view ? "viewer" : user->is_application ? "application" : "management";
}

static void user_print_list(struct buf *b, const char *key, struct slice list)
{
	json_begin_array(b, key);
	for (struct slice glob; stored_user_next_glob(&list, &glob);) json_put_text(b, NULL, glob);
	json_end_array(b);
}

/* A viewer has its four empty lists too, since a user without lists has all stations. */
static void user_print(struct buf *b, const struct api_request *r, const struct stored_user *user)
{
	json_put_text(b, "name", user->name);
	json_put_str(b, "user_type", user_type_name(user));
	json_key(b, "created");
	api_time_print(b, user->created_ns);
	if (auth_file_user_account(r->api->stations->auth, user->name)) json_put_bool(b, "is_overridden", true);
	for (size_t i = 0; user->is_restricted && i < STATION_LISTS; i++)
		if (i != STATIONS_MANAGE || user->stations[i].n) user_print_list(b, list_keys[i], user->stations[i]);
	if (user->subscribe.n) user_print_list(b, "subscribe", user->subscribe);
	if (!user->view) return;
	user_print_list(b, "view_stations", user->view_stations);
	json_put_bool(b, "view_payloads", user->view == AUTH_VIEW_PAYLOADS);
}

void api_user_list(struct api_request *r)
{
	uint64_t offset = 0;
	struct slice hashes_for = SLICE_NULL;
	struct buf key = { 0 };
	const struct js_param params[] = { { "offset", JS_OFFSET, &offset }, { "hashes_for", JS_TEXT, &hashes_for } };
	const struct account *account;
	json_t *root = user_request_open(r, &account);
	if (!root) return;
	bool is_good = js_json_params(root, params, COUNT_OF(params), &r->error);
	bool has_hashes = is_good && hashes_for.n > 0;
	if (has_hashes) (void)base64_decode(&key, hashes_for);
	json_decref(root);
	if (!is_good) {
		api_fail(r);
		return;
	}
	size_t count;
	const struct stored_user **users = catalogue_users(r->api->catalogue, account->name, &count);
	struct buf b = { 0 };
	offset = u64_min(offset, count);
	json_put_u64(&b, "total", count);
	json_put_u64(&b, "offset", (size_t)offset);
	json_put_i64(&b, "limit", USERS_PAGE_MAX);
	json_begin_array(&b, "users");
	for (size_t i = offset; is_good && i < count && i - offset < USERS_PAGE_MAX; i++) {
		json_begin_object(&b, NULL);
		user_print(&b, r, users[i]);
		if (has_hashes && users[i]->id) json_put_u64(&b, "id", users[i]->id);
		is_good = !has_hashes || api_sealed_hash_print(&b, users[i]->hash, buf_slice(&key));
		json_end_object(&b);
	}
	json_end_array(&b);
	mem_free(users);
	buf_deinit(&key);
	if (!is_good) {
		buf_deinit(&b);
		api_refuse(r, JS_USER_REQUEST, "hashes_for must be a public key of X25519 in base64");
		return;
	}
	if (has_hashes && offset == 0 && count > 0)
		diag_line(r->api->diag, DIAG_INFO, "The password hashes of account %.*s are read for a backup",
			SLICE_FMT(account->name));
	api_answer(r, &b);
}

/* The user need not be a stored one, nor exist any more. */
void api_user_work(struct api_request *r)
{
	const struct account *account;
	json_t *root = user_request_open(r, &account);
	if (!root) return;
	const struct slice given = json_get_slice(root, "name");
	const struct slice name = stored_user_name_is_valid(given) ? stored_user_name(given) : given;
	const struct stored_user *user = name.n ? catalogue_user_find(r->api->catalogue, name) : NULL;
	const bool is_stored =
		user && slice_eq(user->account, account->name) && !auth_file_user_account(account->auth, name);
	if (name.n)
		user_work_answer(r, account->name, is_stored ? stored_user_principal(user) : name);
	else
		api_refuse(r, JS_USER_REQUEST, "name is missing");
	json_decref(root);
}

/* ---- parsing a change ---- */

static bool change_parse_list(struct buf *to, const json_t *list, const char *key, struct js_error *e)
{
	if (!json_is_array(list)) return js_error_set(e, JS_USER_REQUEST, "%s must be a list of station names", key);
	for (size_t i = 0; i < json_array_size(list); i++) {
		struct slice glob = slice_of_str(json_string_value(json_array_get(list, i)));
		if (key == list_keys[STATIONS_READ] ? !station_entry_is_valid(STATIONS_READ, glob)
						    : !station_glob_is_valid(glob))
			return js_error_set(e, JS_USER_REQUEST,
				"a name of stations has 1 to 128 letters, digits, '_', '-', '.' and '*'%s",
				slice_find(glob, '/') < 0 ? "" : "; only the list to read takes STATION/GROUP");
		buf_append_slice(to, glob);
		buf_append_byte(to, ',');
	}
	return true;
}

static bool change_fits_limits(size_t glob_count, size_t bytes, struct js_error *e)
{
	return (glob_count <= STORED_USER_GLOBS_MAX && bytes <= STORED_USER_GLOBS_BYTES_MAX) ||
	       js_error_set(e, JS_USER_REQUEST, "a user has at most %d names of stations, with %d bytes in all",
		       STORED_USER_GLOBS_MAX, STORED_USER_GLOBS_BYTES_MAX);
}

/* Lists that are not given are those of `kept`, a restricted user or NULL. Without one, a user with only lists that
 * deny has the rights on all other stations. */
static bool change_parse_stations(
	struct user_change *c, const json_t *root, const struct stored_user *kept, struct js_error *e)
{
	size_t count = 0, bytes = 0;
	bool has_allowed = c->user.is_restricted = kept != NULL;
	for (size_t i = 0; i < STATION_LISTS; i++) {
		const json_t *list = json_object_get(root, list_keys[i]); /* null must not lift a restriction */
		if (list && !change_parse_list(&c->stations[i], list, list_keys[i], e)) return false;
		if (!list && kept) buf_append_slice(&c->stations[i], kept->stations[i]);
		c->user.is_restricted |= list != NULL;
		has_allowed |= list && i <= STATIONS_WRITE;
		if (!list && slice_eq(buf_slice(&c->stations[i]), SLICE("*,"))) continue; /* may have been implied */
		for (struct slice left = buf_slice(&c->stations[i]), glob; stored_user_next_glob(&left, &glob); count++)
			bytes += glob.n;
	}
	if (!change_fits_limits(count, bytes, e)) return false;
	if (c->stations[STATIONS_MANAGE].n && !has_allowed && c->kind != CATALOGUE_USER_ADD)
		return js_error_set(e, JS_USER_REQUEST,
			"a user without lists manages all stations, and manage alone would take the others from it: "
			"also "
			"name the stations to read or write");
	has_allowed |= c->stations[STATIONS_MANAGE].n > 0;
	for (size_t i = 0; i < STATION_LISTS; i++) {
		if (c->user.is_restricted && !has_allowed && i <= STATIONS_WRITE) buf_append_str(&c->stations[i], "*,");
		c->user.stations[i] = buf_slice(&c->stations[i]);
	}
	return true;
}

/* Follows change_parse_stations, with the same `kept`. The list restricts a user like one of stations. */
static bool change_parse_subjects(
	struct user_change *c, const json_t *list, const struct stored_user *kept, struct js_error *e)
{
	if (list && !json_is_array(list))
		return js_error_set(e, JS_USER_REQUEST, "subscribe must be a list of subjects");
	if (c->kind != CATALOGUE_USER_ADD && c->user.is_application && !c->user.is_restricted)
		return json_array_size(list) == 0 || js_error_set(e, JS_USER_REQUEST,
							     "subscribe alone would take all stations from this user, "
							     "who may subscribe to everything "
							     "without lists: also name the stations to read or write");
	if (!list && kept && kept->subscribe.n) buf_append_slice(&c->subscribe, kept->subscribe);
	for (size_t i = 0; i < json_array_size(list); i++) {
		const struct slice subject = slice_of_str(json_string_value(json_array_get(list, i)));
		if (!stored_user_subject_is_valid(subject))
			return js_error_set(e, JS_USER_REQUEST,
				"subscribe takes subjects such as jobs or events.>, without spaces and commas");
		buf_append_slice(&c->subscribe, subject);
		buf_append_byte(&c->subscribe, ',');
	}
	c->user.is_restricted |= list != NULL;
	c->user.subscribe = buf_slice(&c->subscribe);
	return stored_user_subjects_are_valid(c->user.subscribe) ||
	       js_error_set(e, JS_USER_REQUEST, "a user may subscribe to at most %d subjects, with %d bytes in all",
		       STORED_USER_SUBJECTS_MAX, STORED_USER_SUBJECTS_BYTES_MAX);
}

/* `kept` is a viewer or NULL. The stations have no default, because an old backup may lack them. */
static bool change_parse_viewer(struct user_change *c, json_t *root, const struct stored_user *kept, struct js_error *e)
{
	const json_t *list = json_object_get(root, "view_stations");
	bool has_payloads = kept && kept->view == AUTH_VIEW_PAYLOADS;
	const struct js_param params[] = { { "view_payloads", JS_BOOL, &has_payloads } };
	if (!js_json_params(root, params, COUNT_OF(params), e)) return false;
	for (size_t i = 0; i <= STATION_LISTS; i++) {
		const char *key = i < STATION_LISTS ? list_keys[i] : "subscribe";
		const json_t *other = json_object_get(root, key);
		if (other && (!json_is_array(other) || json_array_size(other)))
			return js_error_set(
				e, JS_USER_REQUEST, "a viewer has no %s: that takes an application user", key);
	}
	if (!list && !kept) return js_error_set(e, JS_USER_REQUEST, "a viewer needs view_stations; * stands for all");
	if (list && !change_parse_list(&c->view_stations, list, "view_stations", e)) return false;
	if (!change_fits_limits(json_array_size(list), c->view_stations.n - json_array_size(list), e)) return false;
	if (!list) buf_append_slice(&c->view_stations, kept->view_stations);
	c->user.is_application = c->user.is_restricted = true;
	c->user.view = has_payloads ? AUTH_VIEW_PAYLOADS : AUTH_VIEW_METRICS;
	c->user.view_stations = buf_slice(&c->view_stations);
	return true;
}

/* A misspelt restriction must not give a user without restrictions. */
static bool change_has_known_keys(const struct user_change *c, json_t *root, struct js_error *e)
{
	static const char *const of_add[] = { "name", "user_type", "password", "password_hash", "request_id",
		"subscribe", NULL };
	static const char *const of_update[] = { "name", "user_type", "all_stations", "subscribe", NULL };
	const char *const *keys = c->kind == CATALOGUE_USER_ADD ? of_add : of_update;
	for (void *at = json_object_iter(root); at; at = json_object_iter_next(root, at)) {
		const char *key = json_object_iter_key(at);
		bool is_known = strcmp(key, "view_stations") == 0 || strcmp(key, "view_payloads") == 0;
		for (size_t i = 0; keys[i]; i++) is_known |= strcmp(key, keys[i]) == 0;
		for (size_t i = 0; i < STATION_LISTS; i++) is_known |= strcmp(key, list_keys[i]) == 0;
		if (!is_known) return js_error_set(e, JS_USER_REQUEST, "unknown field %.40s", key);
	}
	return true;
}

/* `old` has the rights that stay unless the request names them; NULL for a new user. */
static bool change_parse_rights(struct user_change *c, json_t *root, const struct stored_user *old, struct js_error *e)
{
	struct slice type = slice_of_str(old ? user_type_name(old) : "application");
	bool has_all_stations = false;
	const struct js_param params[] = { { "user_type", JS_TEXT, &type },
		{ "request_id", JS_U64, &c->user.request_id }, { "all_stations", JS_BOOL, &has_all_stations } };
	if (!change_has_known_keys(c, root, e) || !js_json_params(root, params, COUNT_OF(params), e)) return false;
	if (slice_eq(type, SLICE("viewer")))
		return change_parse_viewer(c, root, old && old->view && !has_all_stations ? old : NULL, e);
	if (json_object_get(root, "view_stations") || json_object_get(root, "view_payloads"))
		return js_error_set(e, JS_USER_REQUEST, "only a viewer has view_stations and view_payloads");
	c->user.is_application = slice_eq(type, SLICE("application"));
	bool keeps_lists = old && old->is_restricted && c->user.is_application && !has_all_stations;
	const struct stored_user *kept = keeps_lists ? old : NULL;
	if (!change_parse_stations(c, root, kept, e)) return false;
	if (!change_parse_subjects(c, json_object_get(root, "subscribe"), kept, e)) return false;
	if (c->user.is_application) return true;
	if (!slice_eq(type, SLICE("management")))
		return js_error_set(e, JS_USER_REQUEST, "user_type must be application or management, or viewer");
	return !c->user.is_restricted ||
	       js_error_set(e, JS_USER_REQUEST, "only an application user can be restricted to stations");
}

/* Returns the user of that name in the request's account, or NULL. */
static const struct stored_user *change_target(const struct user_change *c)
{
	const struct stored_user *user = catalogue_user_find(c->request->api->catalogue, c->user.name);
	return user && slice_eq(user->account, c->user.account) ? user : NULL;
}

/* A restore gives the hash in the place of the password, and the id, so that the user owns its restored work. */
static bool change_parse_hash(struct user_change *c, json_t *root, struct js_error *e)
{
	struct slice hash = slice_of_str(json_string_value(json_object_get(root, "password_hash")));
	if (!stored_user_hash_is_valid(hash) || json_object_get(root, "password"))
		return js_error_set(e, JS_USER_REQUEST, "password_hash must be one from a backup, without a password");
	memcpy(c->hash, hash.p, hash.n);
	const struct js_param params[] = { { "id", JS_U64, &c->user.id } };
	if (!js_json_params(root, params, COUNT_OF(params), e)) return false;
	(void)json_object_del(root, "id");
	return change_parse_rights(c, root, NULL, e);
}

static bool change_parse(struct user_change *c, json_t *root, struct js_error *e)
{
	struct slice name = slice_of_str(json_string_value(js_json_get(root, "name")));
	struct slice password = slice_of_str(json_string_value(js_json_get(root, "password")));
	if (!stored_user_name_is_valid(name))
		return js_error_set(e, JS_USER_REQUEST,
			"a name has 1 to %d lower-case letters, digits, '_', '-' and '.'", STORED_USER_NAME_BYTES_MAX);
	buf_append_slice(&c->name, stored_user_name(name));
	c->user.name = slice_of_str(buf_str(&c->name));
	if (c->kind == CATALOGUE_USER_DELETE) return true;
	if (c->kind == CATALOGUE_USER_RIGHTS) return change_parse_rights(c, root, change_target(c), e);
	if (c->kind == CATALOGUE_USER_ADD && json_object_get(root, "password_hash"))
		return change_parse_hash(c, root, e);
	if (!stored_user_password_is_valid(password))
		return js_error_set(e, JS_USER_REQUEST, "a password has %d to %d bytes", STORED_USER_PASSWORD_BYTES_MIN,
			STORED_USER_PASSWORD_BYTES_MAX);
	buf_append_slice(&c->password, password);
	return c->kind != CATALOGUE_USER_ADD || change_parse_rights(c, root, NULL, e);
}

/* ---- checking a change ---- */

object_check_fn removed_user_check;
bool removed_user_check(struct slice name, const json_t *fields, struct js_error *e)
{
	(void)fields;
	return stored_user_name_is_valid(name) || js_error_set(e, JS_OBJECT_INVALID, "the name is not that of a user");
}

static bool change_is_repeated(const struct user_change *c)
{
	const struct stored_user *user = change_target(c);
	return user && c->user.request_id && user->request_id == c->user.request_id;
}

static bool audit_has_removal(const struct catalogue *catalogue, struct slice account, struct slice name)
{
	struct audit_query query = {
		.account = account, .action = SLICE("remove"), .kind = SLICE("user"), .name = name, .limit = 1
	};
	bool has = false;
	do {
		struct buf text = { 0 };
		json_begin(&text);
		audit_print(&text, catalogue, &query);
		json_end_object(&text);
		json_t *answer = json_loadb((const char *)text.p, text.n, 0, NULL);
		has = json_array_size(json_object_get(answer, "entries")) > 0;
		const uint64_t next = json_get_count(answer, "next");
		query.before = query.before == 0 || next < query.before ? next : 0;
		json_decref(answer);
		buf_deinit(&text);
	} while (!has && query.before);
	return has;
}

/* A version up to 0.6.0 left no tombstone, but its audit log may have the removal. Its users have no id. */
static bool change_restores_removed(const struct user_change *c)
{
	const struct api_request *r = c->request;
	const struct catalogue *catalogue = r->api->catalogue;
	if (!c->hash[0]) return false;
	if (catalogue_user_was_removed(catalogue, &c->user)) return true;
	return c->user.id == 0 &&
	       (audit_has_removal(catalogue, c->account->name, c->user.name) ||
		       (r->account != c->account && audit_has_removal(catalogue, r->account->name, c->user.name)));
}

static bool change_may_add(struct user_change *c, struct js_error *e)
{
	const struct api_request *r = c->request;
	const struct auth *auth = r->api->stations->auth;
	struct slice tenant;
	size_t count;
	if (!auth_account_has_tenant(auth, c->account, stored_user_tenant(c->user.name), &tenant))
		return js_error_set(e, JS_USER_REQUEST, "the names of this account's users end with %s%.*s",
			tenant.n ? "" : "$1, or with no tenant", SLICE_FMT(tenant));
	if (auth_file_user_account(auth, c->user.name) || catalogue_user_find(r->api->catalogue, c->user.name))
		return js_error_set(e, JS_USER_EXISTS, "%s", buf_str(&c->name));
	if (change_restores_removed(c)) return js_error_set(e, JS_USER_REMOVED, "%s", buf_str(&c->name));
	mem_free(catalogue_users(r->api->catalogue, c->account->name, &count));
	return count < STORED_USERS_MAX || js_error_set(e, JS_USER_LIMIT, "%d", STORED_USERS_MAX);
}

/* A stored user that a user of the file overrides can only be removed. */
static bool change_is_possible(struct user_change *c, struct js_error *e)
{
	const struct api_request *r = c->request;
	if (c->kind == CATALOGUE_USER_ADD) {
		if (!change_may_add(c, e)) return false;
		/* An id has 53 bits, so that every reader of JSON keeps it exact. */
		if (!c->hash[0]) c->user.id = io_random_u64(r->api->io) >> 11 | 1;
		return true;
	}
	const struct account *in_file = auth_file_user_account(r->api->stations->auth, c->user.name);
	if (change_target(c) && (c->kind == CATALOGUE_USER_DELETE || !in_file))
		return c->kind != CATALOGUE_USER_RIGHTS ||
		       user_reduction_is_effective(r->api, change_target(c), &c->user, e);
	return js_error_set(e, in_file == c->account ? JS_USER_IN_FILE : JS_USER_NOT_FOUND, "%s", buf_str(&c->name));
}

/* ---- making a change ---- */

static void change_answer(struct api_request *r)
{
	const struct user_change *c = change_of(r);
	const struct stored_user *user = change_target(c);
	struct buf b = { 0 };
	json_put_bool(&b, "success", true);
	if (user)
		user_print(&b, r, user);
	else
		json_put_text(&b, "name", c->user.name);
	api_answer(r, &b);
}

static void change_written(struct catalogue_req *q)
{
	static const char *const verbs[] = { "is added", "has a new password", "is removed", "has new permissions" };
	struct api_request *r = CONTAINER_OF(q, struct api_request, catalogue_req);
	struct user_change *c = change_of(r);
	if (q->result == OK)
		diag_line(r->api->diag, DIAG_INFO, "User \"%s\" of account %.*s %s", buf_str(&c->name),
			SLICE_FMT(c->account->name), verbs[c->kind - CATALOGUE_USER_ADD]);
	if (q->result == OK || (q->result == ERR_EXISTS && change_is_repeated(c)))
		api_after_spread(r, change_answer);
	else if (q->result == ERR_EXISTS || q->result == ERR_NOT_FOUND)
		api_refuse(r, q->result == ERR_EXISTS ? JS_USER_EXISTS : JS_USER_NOT_FOUND, buf_str(&c->name));
	else
		api_refuse_err(r, q->result);
}

static void change_write(struct user_change *c)
{
	struct api_request *r = c->request;
	if (!sender_may_manage(r)) { /* another node may have led while the worker ran */
		api_refuse(r, JS_USER_DENIED, NULL);
		return;
	}
	c->user.hash = slice_of_str(c->hash);
	if (c->kind == CATALOGUE_USER_RIGHTS) c->user.id = change_target(c)->id;
	r->catalogue_req = (struct catalogue_req) { .done = change_written };
	catalogue_user_change(r->api->catalogue, c->kind, &c->user, &r->catalogue_req);
}

static void change_job_run(struct schema_job *job)
{
	struct user_change *c = CONTAINER_OF(job, struct user_change, job);
	if (!stored_user_hash(buf_slice(&c->password), c->salt, c->hash)) c->hash[0] = '\0';
}

static void change_job_done(struct schema_job *job)
{
	struct user_change *c = CONTAINER_OF(job, struct user_change, job);
	if (c->request->api->closing)
		api_drop(c->request);
	else if (c->hash[0])
		change_write(c);
	else
		api_refuse(c->request, JS_USER_REQUEST, "the libcrypt of this server cannot make a bcrypt hash");
}

static void change_hash(struct user_change *c)
{
	io_random(c->request->api->io, c->salt, sizeof c->salt);
	c->job = (struct schema_job) { .run = change_job_run, .done = change_job_done, .free = change_job_free };
	c->refs++;
	schema_job_submit(c->request->api->stations, &c->job);
}

static void change_start(struct api_request *r, enum catalogue_user_change kind)
{
	const struct account *account;
	json_t *root = user_request_open(r, &account);
	if (!root) return;
	struct user_change *c = NEW(struct user_change);
	*c = (struct user_change) { .extension.free = user_change_free,
		.request = r,
		.account = account,
		.kind = kind,
		.user.account = account->name,
		.refs = 1 };
	r->extension = &c->extension;
	bool is_good = change_parse(c, root, &r->error);
	json_decref(root);
	if (is_good && change_is_repeated(c))
		api_after_spread(r, change_answer);
	else if (!is_good || !change_is_possible(c, &r->error))
		api_fail(r);
	else if (kind == CATALOGUE_USER_DELETE || kind == CATALOGUE_USER_RIGHTS || c->hash[0])
		change_write(c);
	else
		change_hash(c);
}

void api_user_add(struct api_request *r) { change_start(r, CATALOGUE_USER_ADD); }
void api_user_update(struct api_request *r) { change_start(r, CATALOGUE_USER_RIGHTS); }
void api_user_password(struct api_request *r) { change_start(r, CATALOGUE_USER_PASSWORD); }
void api_user_delete(struct api_request *r) { change_start(r, CATALOGUE_USER_DELETE); }
