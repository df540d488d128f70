/* SPDX-License-Identifier: Apache-2.0 */
/* The requests under $JS.API.THEBES.OBJECT, for all kinds of objects. They bypass the router, because they may carry
 * secrets (account_publish). The names in the subject are the kind, in api_request.stream, and the object's name, in
 * api_request.consumer. */
#include <jansson.h>
#include <stdlib.h>

#include "first_account.h"
#include "thebes/account_leftovers.h"
#include "thebes/alert.h"
#include "thebes/api_cluster.h"
#include "thebes/api_run_as.h"
#include "thebes/api_secrets.h"
#include "thebes/auth_accounts.h"
#include "thebes/auth_principal.h"
#include "thebes/auth_requests.h"
#include "thebes/auth_sender.h"
#include "thebes/catalogue_users.h"
#include "thebes/cipher_text.h"
#include "thebes/conf.h"
#include "thebes/connector.h"
#include "thebes/create_only.h"
#include "thebes/flow.h"
#include "thebes/flow_dialect.h"
#include "thebes/api_secret_marks.h"
#include "thebes/objects.h"
#include "thebes/api_handlers.h"
#include "thebes/requests/alert.h"
#include "thebes/requests/connector.h"
#include "thebes/requests/flow.h"
#include "thebes/station_schema.h"
#include "thebes/stored_accounts.h"
#include "thebes/stored_quotas.h"
#include "thebes/stored_user.h"
#include "thebes/tier.h"

enum { OBJECTS_PAGE_MAX = 256, OBJECTS_PAGE_BYTES = 256 * 1024, OBJECT_BODY_BYTES_MAX = OBJECT_JSON_BYTES_MAX + 1024 };

/* ---- rights ---- */

static bool objects_grant(const struct api_arrival *q, struct api_rights *rights, bool changes, struct js_error *e)
{
	const struct api *a = q->home->api;
	const struct sink_origin origin = sink_origin(q->msg->from);
	struct slice name = SLICE_NULL;
	(void)subject_next(q->names, &(size_t) { 0 }, &name);
	const struct object_kind *kind = object_kind_find(a->catalogue, name);
	if (!kind) return js_error_set(e, JS_OBJECT_KIND, "%.*s", SLICE_FMT(slice_first(name, OBJECT_KIND_BYTES_MAX)));
	enum object_right right = changes ? kind->to_change : kind->to_read;
	if (right == OBJECT_SERVER) return js_error_set(e, JS_OBJECT_DENIED, "the permissions of the server itself");
	if (right == OBJECT_SYSTEM_ACCOUNT && !q->home->account->is_system)
		return js_error_set(e, JS_OBJECT_DENIED, "a user of the system account");
	if (right == OBJECT_MANAGEMENT_USER && !sender_is_management(origin))
		return js_error_set(e, JS_OBJECT_DENIED, "a management user");
	rights->sender.name = origin.user;
	return true;
}

bool api_rights_read_objects(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	return objects_grant(q, rights, false, e);
}

/* The check of the kind `account` has no access to the configuration. */
static bool account_may_be_stored(const struct api_arrival *q, struct js_error *e)
{
	const struct auth *auth = q->home->account->auth;
	if (!slice_has_prefix(slice_from(q->msg->subject, q->prefix_n), SLICE("THEBES.OBJECT.PUT.account.")))
		return true;
	const struct account *known = auth_account(auth, slice_from(q->names, strlen("account.")));
	if (auth_has_operator(auth))
		return js_error_set(e, JS_OBJECT_INVALID, "the accounts of an operator are JWTs: use `nsc push`");
	return !known || !known->is_configured || known->settings ||
	       js_error_set(e, JS_OBJECT_INVALID, "the configuration file has this account: change it there");
}

bool api_rights_change_objects(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	api_run_as_grant(q, rights);
	return objects_grant(q, rights, true, e) && account_may_be_stored(q, e);
}

/* ---- reading ---- */

/* Answers without an audit, whose receivers may lack the right to read the kind. */
static void objects_answer(struct api_request *r, struct buf *fields)
{
	mem_free(r->audited);
	r->audited = NULL;
	api_answer(r, fields);
}

/* A webhook's URL is redacted in the fields. A backup gets the whole URL with the sealed secrets. */
static void objects_print_one(struct buf *b, const struct api_request *r, const struct object *o, bool is_for_backup)
{
	struct buf json = { 0 }, secrets = { 0 };
	const bool is_redacted = slice_eq(o->kind, SLICE(CONNECTOR_KIND));
	const struct object to_seal = is_redacted ? connector_redact(o, &json, &secrets) : *o;
	struct object shown = *o;
	shown.json = to_seal.json;

	object_print(b, &shown);
	if (!is_for_backup) missing_secrets_put_trouble(b, o);
	if (is_for_backup && principal_tag(o->changed_by).n) json_put_text(b, "principal", o->changed_by);
	if (is_for_backup) api_sealed_secrets_print(b, r->api, &to_seal);
	buf_deinit(&json);
	buf_deinit(&secrets);
}

void api_object_get(struct api_request *r)
{
	struct buf b = { 0 };
	const struct object *object =
		object_find(r->api->catalogue, slice_of_str(r->stream), r->account->name, slice_of_str(r->consumer));
	if (!object) {
		api_refuse(r, JS_OBJECT_NOT_FOUND, NULL);
		return;
	}
	objects_print_one(&b, r, object, false);
	first_account_print_reopening(&b, r);
	objects_answer(r, &b);
}

/* Removes the objects whose GET is denied to the sender, and returns the number of the others. */
static size_t objects_drop_denied(const struct api_request *r, const struct object **objects, size_t count)
{
	struct auth_session session;
	size_t kept = 0;
	if (r->sender.n == 0) return count;
	if (!auth_session_of_user(&session, r->account, buf_slice(&r->sender))) return 0;
	for (size_t i = 0; i < count; i++)
		if (!auth_denies_request(&session, "THEBES.OBJECT.GET", objects[i]->kind, objects[i]->name))
			objects[kept++] = objects[i];
	auth_session_release(&session);
	return kept;
}

static void objects_print_for_backup(struct buf *b, const struct api_request *r)
{
	const struct conf *conf = r->api->conf;
	size_t user_count = 0;
	json_put_text(b, "account", r->account->name);
	if (conf && conf->jetstream.key.text) json_put_bool(b, "store_encrypted", true);
	/* With a no_auth_user, INFO looks like that of a server without logins, whose backup needs no users. */
	if (conf && conf->no_auth_user) mem_free(catalogue_users(r->api->catalogue, r->account->name, &user_count));
	if (user_count) json_put_bool(b, "has_users", true);
}

static void objects_print_removed_accounts(struct buf *b, const struct api_request *r)
{
	json_t *removed = accounts_with_leftovers(r->api);
	json_begin_array(b, "removed");
	for (void *at = json_object_iter(removed); at && b->n < OBJECTS_PAGE_BYTES / 4;
		at = json_object_iter_next(removed, at))
		json_put_str(b, NULL, json_object_iter_key(at));
	json_end_array(b);
	json_decref(removed);
}

/* For `thebes apply`, which takes such an alert over. */
static void alert_print_owner_problem(struct buf *b, const struct api_request *r, const struct object *alert)
{
	struct flows *flows = flows_of_api(r->api);
	struct buf text = { 0 };
	if (api_owner_exists(r, alert) || !flows || flows_have_on_standby(flows, alert)) return;
	owner_problem_print(&text, alert->changed_by, OWNER_GONE);
	json_put_text(b, OWNER_PROBLEM_KEY, buf_slice(&text));
	buf_deinit(&text);
}

void api_object_list(struct api_request *r)
{
	uint64_t offset = 0;
	bool is_for_backup = false;
	const struct js_param params[] = { { "offset", JS_OFFSET, &offset },
		{ "for_backup", JS_BOOL, &is_for_backup } };
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	json_decref(root);
	size_t count;
	const struct object **objects =
		objects_list(r->api->catalogue, slice_of_str(r->stream), r->account->name, &count);
	struct buf b = { 0 };
	count = objects_drop_denied(r, objects, count);
	offset = u64_min(offset, count);
	json_put_u64(&b, "total", count);
	json_put_u64(&b, "offset", (size_t)offset);
	json_put_i64(&b, "limit", OBJECTS_PAGE_MAX);
	if (is_for_backup) objects_print_for_backup(&b, r);
	if (strcmp(r->stream, STORED_ACCOUNT_KIND) == 0) objects_print_removed_accounts(&b, r);
	json_begin_array(&b, "objects");
	for (size_t i = offset; i < count && i - offset < OBJECTS_PAGE_MAX && b.n < OBJECTS_PAGE_BYTES; i++) {
		json_begin_object(&b, NULL);
		objects_print_one(&b, r, objects[i], is_for_backup);
		if (!is_for_backup && strcmp(r->stream, ALERT_KIND) == 0) alert_print_owner_problem(&b, r, objects[i]);
		json_end_object(&b);
	}
	json_end_array(&b);
	mem_free(objects);
	objects_answer(r, &b);
}

/* ---- changing ---- */

struct object_call {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct object_req req;
	bool is_put, revives; /* revives: a new account may take over what a removed one has left */
	uint64_t expected_revision;
	char *fields; /* owned */
	struct buf owner;
	/* the key of a tier, which a worker stretches */
	struct schema_job job;
	struct buf key_text;
	struct tier_stretched stretched;
	unsigned refs; /* the request and the job */
};

static void object_call_unref(struct object_call *c)
{
	if (--c->refs > 0) return;
	if (c->key_text.n) explicit_bzero(c->key_text.p, c->key_text.n);
	buf_deinit(&c->key_text);
	cipher_key_wipe(&c->stretched.secret);
	buf_deinit(&c->owner);
	free(c->fields);
	mem_free(c);
}

static void object_call_free(struct api_extension *x)
{
	object_call_unref(CONTAINER_OF(x, struct object_call, extension));
}

static bool object_runs_as_user(const struct api_request *r)
{
	return strcmp(r->stream, FLOW_KIND) == 0 || strcmp(r->stream, ALERT_KIND) == 0;
}

static bool object_call_puts_account(const struct object_call *c)
{
	return c->is_put && strcmp(c->request->stream, STORED_ACCOUNT_KIND) == 0;
}

static void object_call_answer(struct api_request *r)
{
	const struct object_call *c = CONTAINER_OF(r->extension, struct object_call, extension);
	struct buf b = { 0 };
	json_put_bool(&b, "success", true);
	json_put_u64(&b, "revision", c->req.revision);
	if (object_runs_as_user(r))
		api_owner_expiry_put(&b, r->account->auth,
			object_find(r->api->catalogue, slice_of_str(r->stream), r->account->name,
				slice_of_str(r->consumer)));
	api_answer(r, &b);
}

static void object_call_done(struct object_req *q)
{
	const struct object_call *c = CONTAINER_OF(q, struct object_call, req);
	struct api_request *r = c->request;
	r->error = q->error;
	if (r->error.id == JS_OBJECT_REVISION && c->is_put && c->expected_revision == 0)
		(void)js_error_set_exists(&r->error, r->stream, slice_of_str(r->consumer));
	if (q->result == OK) {
		diag_line(r->api->diag, DIAG_INFO, "The %s \"%s\" of account %.*s is %s", r->stream, r->consumer,
			SLICE_FMT(r->account->name), q->revision ? "stored" : "removed");
		api_after_spread(r, object_call_answer);
	} else if (q->result == ERR_INVALID) {
		api_fail(r);
	} else if (q->result == ERR_UNKNOWN_OUTCOME || q->result == ERR_CLOSED) {
		api_drop(r);
	} else {
		api_refuse_err(r, q->result);
	}
}

/* A misspelt expected revision must not give a change without a condition. The parser's own message is not passed on,
 * because it quotes the text. Only a put that creates the object has an owner. */
static bool object_body_parse(struct object_call *c, struct slice body, struct js_error *e)
{
	if (body.n > OBJECT_BODY_BYTES_MAX)
		return js_error_set(e, JS_OBJECT_LIMIT, "an object has at most %d bytes", OBJECT_JSON_BYTES_MAX);
	json_t *root = json_loadb((const char *)body.p, body.n, JSON_REJECT_DUPLICATES, NULL);
	const json_t *revision = json_object_get(root, "expected_revision");
	const json_t *given = c->is_put ? json_object_get(root, "fields") : NULL;
	const json_t *revive = object_call_puts_account(c) ? json_object_get(root, "revive") : NULL;
	const json_t *confirmation = object_call_puts_account(c) ? json_object_get(root, "accept_loss") : NULL;
	bool creates = c->is_put && json_is_integer(revision) && json_integer_value(revision) == 0;
	const char *saved_owner = creates ? json_string_value(json_object_get(root, "restored_owner")) : NULL;
	const size_t known_count = (size_t)(revision != NULL) + c->is_put + (saved_owner != NULL) +
				   (json_is_boolean(revive) ? 1 : 0) + (json_is_boolean(confirmation) ? 1 : 0);
	buf_append_slice(&c->owner, slice_of_str(saved_owner));
	c->revives = json_is_true(revive);
	bool is_good = json_is_object(root) && c->owner.n <= PRINCIPAL_BYTES_MAX &&
		       json_object_size(root) == known_count && (!c->is_put || json_is_object(given)) &&
		       (!revision || (json_is_integer(revision) && js_json_u64(revision, &c->expected_revision)));
	if (is_good && c->is_put) c->fields = json_dumps(given, JSON_COMPACT);
	json_decref(root);
	return is_good || js_error_set(e, JS_OBJECT_INVALID, "the request must be a JSON object with only %s%s",
				  c->is_put ? "fields and an optional expected_revision" : "an expected_revision",
				  object_call_puts_account(c) ? "; revive and accept_loss may be true or false" : "");
}

/* A management user may restore the work of another user. Without a login there are no users to run as. */
static bool sender_may_name_owner(const struct api_request *r)
{
	const struct object_kind *kind = object_kind_find(r->api->catalogue, slice_of_str(r->stream));
	return r->sender.n && kind && kind->to_change == OBJECT_MANAGEMENT_USER;
}

/* On a new server, the stored user who restores was added by hand, so it has another id than in the backup. */
static bool sender_succeeds(const struct api_request *r, struct slice owner)
{
	const struct slice sender = buf_slice(&r->sender);
	return principal_has_id(sender) && slice_eq(principal_name(sender), principal_name(owner));
}

/* Replaces *fields. Returns false with r->error set. */
static bool flow_fields_complete(struct api_request *r, const struct object *old, char **fields)
{
	json_t *parsed = json_loads(*fields, 0, NULL);
	bool is_good = flow_aggregation_allows(parsed, old, &r->error) &&
		       flow_dialect_is_allowed(parsed, r->api->stations->groups->log, &r->error);
	if (is_good) flow_naming_complete(parsed, old, r->api->io);
	free(*fields);
	*fields = json_dumps(parsed, JSON_COMPACT);
	json_decref(parsed);
	return is_good;
}

static bool tier_fields_complete(struct object_call *c, const struct object *old)
{
	struct api_request *r = c->request;
	json_t *parsed = json_loads(c->fields, 0, NULL);
	bool is_good = tier_keys_complete(parsed, old, c->key_text.n ? &c->stretched : NULL, &r->error);
	free(c->fields);
	c->fields = json_dumps(parsed, JSON_COMPACT);
	json_decref(parsed);
	return is_good;
}

static void connector_fields_complete(struct object_call *c, const struct object *old)
{
	json_t *parsed = json_loads(c->fields, 0, NULL);
	connector_fields_unredact(parsed, old);
	free(c->fields);
	c->fields = json_dumps(parsed, JSON_COMPACT);
	json_decref(parsed);
}

static struct slice object_next_owner(const struct api_request *r, const struct object *old, const json_t *fields)
{
	api_owner_rule *rule = NULL;
	if (old && slice_eq(old->kind, SLICE(FLOW_KIND))) rule = flow_changes_owner;
	if (old && slice_eq(old->kind, SLICE(ALERT_KIND))) rule = alert_changes_owner;
	return api_object_owner(r, old, fields, rule);
}

/* `owner` has the restored owner or is empty, and gets the owner of the put. May replace *fields. Returns false with r->error
 * set. */
static bool object_settle_owner(struct api_request *r, const struct object *old, char **fields, struct buf *owner)
{
	json_t *parsed = json_loads(*fields, 0, NULL);
	const bool is_restored = owner->n > 0;
	const bool keeps_saved = is_restored && sender_may_name_owner(r) && !sender_succeeds(r, buf_slice(owner));
	struct slice next = keeps_saved ? buf_slice(owner) : object_next_owner(r, old, parsed);
	bool is_good = true;
	if (object_runs_as_user(r)) {
		if (is_restored)
			api_run_as_restore(r, parsed, next);
		else
			is_good = api_run_as_put(r, old, parsed, &next);
		free(*fields);
		*fields = json_dumps(parsed, JSON_COMPACT);
	}
	if (!keeps_saved) {
		buf_clear(owner);
		buf_append_slice(owner, next);
	}
	json_decref(parsed);
	return is_good;
}

static void object_call_write(struct object_call *c)
{
	struct api_request *r = c->request;
	const bool is_put = c->is_put;
	struct object_change change = { .kind = slice_of_str(r->stream),
		.account = r->account->name,
		.name = slice_of_str(r->consumer),
		.changed_by = buf_slice(&r->sender),
		.expected_revision = c->expected_revision };
	bool is_good = true;
	if (is_put && strcmp(r->stream, QUOTA_KIND) == 0)
		is_good = stored_quota_may_put(r->account, slice_of_str(c->fields), &r->error);
	if (!is_put && strcmp(r->stream, CONNECTOR_KIND) == 0) is_good = api_connector_may_go(r);
	if (!is_put && strcmp(r->stream, TIER_KIND) == 0)
		is_good = tier_may_go(tiers_of_api(r->api), change.account, change.name, &r->error);
	const struct object *old = object_find(r->api->catalogue, change.kind, change.account, change.name);
	if (is_put && strcmp(r->stream, FLOW_KIND) == 0) is_good = flow_fields_complete(r, old, &c->fields);
	if (is_put && strcmp(r->stream, TIER_KIND) == 0) is_good = tier_fields_complete(c, old);
	if (is_put && strcmp(r->stream, CONNECTOR_KIND) == 0) connector_fields_complete(c, old);
	/* Earlier removals and purges have ended by now (must_wait in dispatch.c). */
	if (object_call_puts_account(c) && !old && !c->revives)
		is_good = account_name_is_free(r->api, change.name, &r->error);
	if (is_good && is_put) is_good = object_settle_owner(r, old, &c->fields, &c->owner);
	if (!is_good) {
		api_fail(r);
		return;
	}
	if (is_put && !old) r->change.action = "create";
	change.json = slice_of_str(c->fields);
	if (is_put) change.changed_by = buf_slice(&c->owner);
	c->req.uses_reserve = strcmp(r->stream, TIER_KIND) == 0;
	(is_put ? object_put : object_delete)(r->api->catalogue, &change, &c->req);
}

static void stretch_job_run(struct schema_job *job)
{
	struct object_call *c = CONTAINER_OF(job, struct object_call, job);
	tier_secret_derive(buf_slice(&c->key_text), c->stretched.rounds, &c->stretched.secret);
}

static void stretch_job_done(struct schema_job *job)
{
	struct object_call *c = CONTAINER_OF(job, struct object_call, job);
	if (c->request->api->closing)
		api_drop(c->request);
	else
		object_call_write(c);
}

static void stretch_job_free(struct schema_job *job) { object_call_unref(CONTAINER_OF(job, struct object_call, job)); }

/* Returns true if the put has a new key of a tier, and continues when that is stretched. */
static bool object_call_stretches(struct object_call *c)
{
	const struct api_request *r = c->request;
	if (!c->is_put || strcmp(r->stream, TIER_KIND) != 0) return false;
	json_t *parsed = json_loads(c->fields, 0, NULL);
	buf_append_slice(&c->key_text, tier_text_to_stretch(parsed));
	json_decref(parsed);
	if (c->key_text.n == 0) return false;
	c->stretched.rounds = cipher_rounds_for_new_keys();
	c->job = (struct schema_job) { .run = stretch_job_run, .done = stretch_job_done, .free = stretch_job_free };
	c->refs++;
	schema_job_submit(r->api->stations, &c->job);
	return true;
}

static void object_call_start(struct api_request *r, bool is_put)
{
	struct object_call *c = NEW(struct object_call);
	*c = (struct object_call) { .extension.free = object_call_free,
		.request = r,
		.req.done = object_call_done,
		.is_put = is_put,
		.expected_revision = OBJECT_ANY_REVISION,
		.refs = 1 };
	r->extension = &c->extension;
	const bool is_good = (!is_put || api_sealed_secrets_open(r)) &&
			     object_body_parse(c, r->body.n ? buf_slice(&r->body) : SLICE("{}"), &r->error);
	buf_deinit(&r->body); /* an audit must not repeat it */
	if (!is_good)
		api_fail(r);
	else if (!object_call_stretches(c))
		object_call_write(c);
}

static void first_account_gathered(struct api_request *r, json_t *nodes, json_t *missing)
{
	(void)missing; /* a node that is down has no clients */
	if (first_account_may_close(r, nodes)) object_call_start(r, true);
}

void api_object_put(struct api_request *r)
{
	if (first_account_lacks_confirmation(r))
		first_account_gather(r, first_account_gathered);
	else
		object_call_start(r, true);
}

void api_object_delete(struct api_request *r) { object_call_start(r, false); }
