/* SPDX-License-Identifier: Apache-2.0 */
/* The requests under $JS.API.THEBES.QUOTA. A quota may come from the file, the operator and the account itself. A change
 * concerns only the sender's own source, and answers also show the others. */
#include <stdlib.h>

#include "quota_fields.h"
#include "thebes/api_cluster.h"
#include "thebes/api_handlers.h"
#include "thebes/api_reports.h"
#include "thebes/auth_accounts.h"
#include "thebes/auth_jwt.h"
#include "thebes/auth_oidc.h"
#include "thebes/auth_requests.h"
#include "thebes/auth_sender.h"
#include "thebes/create_only.h"
#include "thebes/json.h"
#include "thebes/json_writer.h"
#include "thebes/stored_user.h"

enum { QUOTAS_PAGE_ROWS = 256 };

static const char *const quota_source_names[QUOTA_SOURCES] = {
	[QUOTA_BY_FILE] = "file", [QUOTA_BY_OPERATOR] = "operator", [QUOTA_BY_ACCOUNT] = "account"
};

/* ---- rights ---- */

bool api_rights_quotas(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	const struct sink_origin origin = sink_origin(q->msg->from);
	rights->sender.name = origin.user;
	return sender_is_management(origin) || js_error_set(e, JS_OBJECT_DENIED, "a management user");
}

/* Returns false with r->error set if the sender names an account that is not its business. */
static bool quota_request_may_name(struct api_request *r, struct slice account)
{
	return r->account->is_system || account.n == 0 || slice_eq(account, r->account->name) ||
	       js_error_set(&r->error, JS_OBJECT_DENIED, "a user of the system account");
}

/* JWTs, a callout and identity providers bring names that the server cannot know in advance. */
static bool quota_user_may_exist(struct account *account, struct slice user)
{
	struct auth *auth = account->auth;
	struct auth_session session;
	if (user.n == 0 || auth_has_operator(auth) || auth_has_callout(auth) || auth_has_oidc(auth)) return true;

	const bool is_open = auth_session_of_user(&session, account, user);
	const bool exists = is_open && slice_eq(auth_session_name(&session), user);
	if (is_open) auth_session_release(&session);
	return exists;
}

static void quota_rates_print(struct buf *b, struct quota_rates rates)
{
	for (enum quota_unit u = 0; u < QUOTA_UNITS; u++)
		if (rates.per_s[u]) json_put_u64(b, quota_rate_keys[u], rates.per_s[u]);
	if (rates.refuses) json_put_bool(b, QUOTA_REFUSE_KEY, true);
}

/* ---- listing ---- */

static int quota_order(const void *left, const void *right)
{
	const struct quota *a = *(const struct quota *const *)left, *b = *(const struct quota *const *)right;
	const int by_account = slice_cmp(a->account, b->account);
	return by_account ? by_account : slice_cmp(a->user, b->user);
}

/* An empty account means all. The caller frees the array. */
static const struct quota **quotas_sorted(const struct quotas *all, struct slice account, size_t *count)
{
	ARRAY(const struct quota *) found = {};
	if (all)
		LIST_EACH (at, &all->all) {
			const struct quota *q = CONTAINER_OF(at, struct quota, link);
			if (account.n == 0 || slice_eq(account, q->account)) array_push(&found, q);
		}
	*count = found.count;
	if (*count) qsort(found.items, *count, sizeof(struct quota *), quota_order);
	return found.items;
}

static void quota_row_print(
	struct buf *b, struct auth *auth, const struct quota *q, enum quota_source by, json_t *nodes)
{
	struct account *account = auth_account(auth, q->account);
	json_int_t slowed = 0;
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *of_account = json_object_get(
			json_get_field(json_array_get(nodes, i), "data.slowed"), (const char *)q->account.p);
		slowed += json_integer_value(json_object_get(of_account, (const char *)q->user.p));
	}

	json_begin_object(b, NULL);
	json_put_text(b, "account", q->account);
	if (q->user.n) json_put_text(b, "user", q->user);
	json_put_str(b, "source", quota_source_names[by]);
	quota_rates_print(b, q->given[by]);
	json_put_i64(b, "slowed", slowed);
	if (account && !quota_user_may_exist(account, q->user)) json_put_bool(b, "user_missing", true);
	json_end_object(b);
}

struct quota_query {
	json_t *body;         /* owned; may be NULL */
	struct slice account; /* borrowed from it or from the request; empty: all */
	uint64_t offset;
};

/* Returns false if the request is answered. */
static bool quota_query_parse(struct quota_query *query, struct api_request *r)
{
	*query = (struct quota_query) { 0 };
	const struct js_param params[] = { { "account", JS_TEXT, &query->account },
		{ "offset", JS_OFFSET, &query->offset } };
	if (!api_body(r, params, COUNT_OF(params), &query->body)) return false;
	if (!quota_request_may_name(r, query->account)) {
		json_decref(query->body);
		api_fail(r);
		return false;
	}
	if (!r->account->is_system) query->account = r->account->name;
	return true;
}

static void quotas_gathered(struct api_request *r, json_t *nodes, json_t *missing)
{
	struct quota_query query;
	struct buf b = { 0 };
	size_t count, total = 0;
	if (!quota_query_parse(&query, r)) return;
	const struct quota **sorted = quotas_sorted(r->account->auth->quotas, query.account, &count);

	json_begin_array(&b, "quotas");
	for (size_t i = 0; i < count; i++) {
		for (enum quota_source by = 0; by < QUOTA_SOURCES; by++) {
			if (!quota_rates_are_set(sorted[i]->given[by])) continue;
			if (total >= query.offset && total - query.offset < QUOTAS_PAGE_ROWS)
				quota_row_print(&b, r->account->auth, sorted[i], by, nodes);
			total++;
		}
	}
	json_end_array(&b);
	json_put_u64(&b, "total", total);
	json_put_u64(&b, "offset", query.offset);
	json_put_u64(&b, "limit", QUOTAS_PAGE_ROWS);
	json_begin_array(&b, "missing");
	for (size_t i = 0; i < json_array_size(missing); i++)
		json_put_text(&b, NULL, json_slice(json_array_get(missing, i)));
	json_end_array(&b);

	mem_free(sorted);
	json_decref(query.body);
	api_answer_message(r, &b); /* an audit's receivers may lack the right */
}

void api_quota_list(struct api_request *r)
{
	struct quota_query query;
	if (!quota_query_parse(&query, r)) return;
	json_t *params = json_pack("{s:o}", "account", json_text_new(slice_first(query.account, QUOTA_NAME_BYTES_MAX)));
	json_decref(query.body);
	api_gather_report(r, "quotas", params, quotas_gathered);
}

/* ---- changing ---- */

struct quota_change {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	json_t *fields;                 /* owned: of the object */
	struct slice account, user;     /* borrowed from `fields` or from the request */
	struct buf name;                /* of the object */
	bool is_create_only;
	struct object_req req;
};

static void quota_change_free(struct api_extension *x)
{
	struct quota_change *c = CONTAINER_OF(x, struct quota_change, extension);
	json_decref(c->fields);
	buf_deinit(&c->name);
	mem_free(c);
}

static const struct quota *quota_change_target(const struct quota_change *c)
{
	const struct quotas *all = c->request->account->auth->quotas;
	return all ? quotas_find(all, c->account, c->user) : NULL;
}

static void quota_change_answer(struct api_request *r)
{
	const struct quota_change *c = CONTAINER_OF(r->extension, struct quota_change, extension);
	const struct quota *q = quota_change_target(c);
	struct buf b = { 0 };
	json_put_text(&b, "account", c->account);
	if (c->user.n) json_put_text(&b, "user", c->user);
	quota_rates_print(&b, quota_fields_rates(c->fields));
	json_begin_object(&b, "effective");
	if (q) quota_rates_print(&b, quota_effective_rates(q));
	json_end_object(&b);

	mem_free(r->audited); /* an audit's receivers may lack the right */
	r->audited = NULL;
	api_answer(r, &b);
}

static void quota_change_done(struct object_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct quota_change, req)->request;
	r->error = q->error;
	if (q->result == OK)
		api_after_spread(r, quota_change_answer);
	else if (q->result == ERR_INVALID)
		api_fail(r);
	else if (q->result == ERR_UNKNOWN_OUTCOME || q->result == ERR_CLOSED)
		api_drop(r);
	else
		api_refuse_err(r, q->result);
}

/* Reads the body, which has the form of the object's fields. Returns NULL if the request is answered. */
static struct quota_change *quota_change_new(struct api_request *r)
{
	struct quota_change *c = NEW(struct quota_change);
	*c = (struct quota_change) { .extension.free = quota_change_free, .request = r, .req.done = quota_change_done };
	r->extension = &c->extension;
	c->fields = js_json_load(r->body.n ? buf_slice(&r->body) : SLICE("{}"), &r->error);
	c->is_create_only = json_get_flag(c->fields, CREATE_ONLY_KEY);
	(void)json_object_del(c->fields, CREATE_ONLY_KEY);
	if (!c->fields || !quota_fields_check(c->fields, &r->error) ||
		!quota_request_may_name(r, json_get_slice(c->fields, "account"))) {
		api_fail(r);
		return NULL;
	}

	/* An account's own objects do not name it, so that a restore or a region can give them to another one. */
	if (!r->account->is_system) (void)json_object_del(c->fields, "account");
	c->account = r->account->is_system ? json_get_slice(c->fields, "account") : r->account->name;
	c->user = json_get_slice(c->fields, "user");
	quota_fields_print_name(&c->name, c->fields);
	if (c->account.n && !slice_eq(c->account, r->account->auth->system->name)) return c;
	api_refuse(r, JS_OBJECT_INVALID, "the system account is never slowed: name another one, with --account");
	return NULL;
}

static const struct object *quota_change_old(const struct quota_change *c)
{
	const struct api_request *r = c->request;
	return object_find(r->api->catalogue, SLICE(QUOTA_KIND), r->account->name, buf_slice(&c->name));
}

static struct object_change quota_object_change(
	const struct quota_change *c, const struct object *old, struct slice json)
{
	const struct api_request *r = c->request;
	return (struct object_change) { SLICE(QUOTA_KIND), r->account->name, buf_slice(&c->name), json,
		buf_slice(&r->sender), old ? old->revision : 0 };
}

/* Catches a misspelt name. */
static bool quota_change_names_exist(const struct quota_change *c, struct js_error *e)
{
	struct auth *auth = c->request->account->auth;
	struct account *account = auth_account(auth, c->account);
	if (auth_has_operator(auth)) return true;
	if (!account || !account->is_configured)
		return js_error_set(e, JS_OBJECT_INVALID, "there is no account %.*s", SLICE_FMT(c->account));
	return quota_user_may_exist(account, c->user) ||
	       js_error_set(e, JS_OBJECT_INVALID, "account %.*s has no user %.*s", SLICE_FMT(c->account),
		       SLICE_FMT(c->user));
}

/* A field that the request leaves out stays as it is, and 0 or false removes it. */
static void quota_change_merge(struct quota_change *c, const struct object *old)
{
	json_t *stored = old ? js_json_load_reply(old->json) : NULL;
	for (const char *const *key = quota_rate_keys; key < quota_rate_keys + QUOTA_UNITS; key++) {
		if (!json_object_get(c->fields, *key))
			(void)json_object_set(c->fields, *key, json_object_get(stored, *key));
		if (json_get_number(c->fields, *key) == 0) (void)json_object_del(c->fields, *key);
	}
	if (!json_object_get(c->fields, QUOTA_REFUSE_KEY))
		(void)json_object_set(c->fields, QUOTA_REFUSE_KEY, json_object_get(stored, QUOTA_REFUSE_KEY));
	if (!json_get_flag(c->fields, QUOTA_REFUSE_KEY)) (void)json_object_del(c->fields, QUOTA_REFUSE_KEY);
	json_decref(stored);
}

void api_quota_set(struct api_request *r)
{
	struct quota_change *c = quota_change_new(r);
	struct buf text = { 0 };
	if (!c) return;
	const struct object *old = quota_change_old(c);
	if (old && c->is_create_only) {
		(void)js_error_set_exists(&r->error, "quota of", c->user.n ? c->user : c->account);
		api_fail(r);
		return;
	}

	quota_change_merge(c, old);
	(void)json_dump_append(&text, c->fields, JSON_COMPACT);

	const struct object_change change = quota_object_change(c, old, buf_slice(&text));
	if (!old) r->change.action = "create";
	if (stored_quota_may_put(r->account, change.json, &r->error) && (old || quota_change_names_exist(c, &r->error)))
		object_put(r->api->catalogue, &change, &c->req);
	else
		api_fail(r);
	buf_deinit(&text);
}

void api_quota_delete(struct api_request *r)
{
	struct quota_change *c = quota_change_new(r);
	if (!c) return;
	const struct object *old = quota_change_old(c);
	const struct quota *q = quota_change_target(c);
	const struct object_change change = quota_object_change(c, old, SLICE_NULL);

	if (quota_rates_are_set(quota_fields_rates(c->fields)))
		api_refuse(r, JS_OBJECT_INVALID, "a removal has no rates");
	else if (old)
		object_delete(r->api->catalogue, &change, &c->req);
	else if (q && quota_rates_are_set(q->given[QUOTA_BY_OPERATOR]))
		api_refuse(r, JS_OBJECT_DENIED, "a user of the system account");
	else if (q && quota_rates_are_set(q->given[QUOTA_BY_ACCOUNT]))
		api_refuse(r, JS_OBJECT_DENIED, "a management user of that account, which has set the quota");
	else if (q && quota_rates_are_set(q->given[QUOTA_BY_FILE]))
		api_refuse(r, JS_OBJECT_INVALID, "the configuration file has this quota: change it there");
	else
		api_refuse(r, JS_OBJECT_NOT_FOUND, NULL);
}
