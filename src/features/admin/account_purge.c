/* SPDX-License-Identifier: Apache-2.0 */
/* ACCOUNT.PURGE.<account>: deletes the streams, users and definitions of a removed account, whose own users can no longer
 * log in (docs/operate/accounts.md). It runs on the leader of the catalogue, and deletes one item at a time. A request that
 * adds the account waits for it.
 *
 *   removed here? ──> in no file of another node? ──> delete the next leftover, until none is left ──> answer */
#include "thebes/account_leftovers.h"
#include "thebes/api_cluster.h"
#include "thebes/api_handlers.h"
#include "thebes/api_loss.h"
#include "thebes/api_reports.h"
#include "thebes/catalogue_schemas.h"
#include "thebes/catalogue_users.h"
#include "thebes/conf.h"
#include "thebes/json.h"
#include "thebes/objects.h"
#include "thebes/removed_accounts.h"
#include "thebes/tier.h"

#define PURGE_POLL_NS MILLIS(100)
enum {
	PURGE_POLLS_MAX = 300,     /* long enough for a tier to give up a bucket that does not answer */
	PURGE_LATE_ITEMS_MAX = 256 /* that are stored while the purge runs */
};

struct account_purge {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct object_req object_req;
	struct io_timer timer;
	enum catalogue_table table; /* of the deletion in flight */
	uint64_t deleted_counts[CATALOGUE_TABLES];
	uint64_t deletions_left, polls_left;
};

static struct account_purge *purge_of(const struct api_request *r)
{
	return CONTAINER_OF(r->extension, struct account_purge, extension);
}

static void purge_free(struct api_extension *x)
{
	struct account_purge *p = CONTAINER_OF(x, struct account_purge, extension);
	io_timer_stop(p->request->api->io, &p->timer);
	mem_free(p);
}

static void purge_refuse(struct api_request *r, const char *format, ...) printf_like(2, 3);
static void purge_refuse(struct api_request *r, const char *format, ...)
{
	struct buf why = { 0 };
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&why, format, ap);
	va_end(ap);
	api_refuse(r, JS_BAD_REQUEST, buf_str(&why));
	buf_deinit(&why);
}

/* Returns false if the request is answered. */
static bool purge_check_removed(struct api_request *r)
{
	if (account_is_removed(r->api->stations, r->api->catalogue, slice_of_str(r->stream))) return true;
	purge_refuse(r,
		"account %s is not removed, so it is not purged as a whole: remove the account first, or its stations "
		"and streams as its user",
		r->stream);
	return false;
}

/* Such a role would let the old tenant into the next account of that name. Returns false if the request is answered. */
static bool purge_check_roles(struct api_request *r)
{
	const struct conf *conf = r->api->conf;
	if (!conf || slice_eq_str(AUTH_ACCOUNT_GLOBAL, r->stream)) return true;
	for (size_t i = 0; i < conf->oidc.provider_count; i++) {
		const struct conf_oidc_provider *provider = &conf->oidc.providers[i];
		for (size_t k = 0; k < provider->role_count; k++) {
			if (strcmp(provider->roles[k].account, r->stream) != 0) continue;
			purge_refuse(r,
				"role %s under `oidc` still admits users to account %s: remove the role from the file "
				"of "
				"every node, and reload them",
				provider->roles[k].name, r->stream);
			return false;
		}
	}
	return true;
}

static struct account_leftovers purge_find_leftovers(const struct api_request *r)
{
	return account_leftovers_find(r->api->stations->auth, r->api->catalogue, slice_of_str(r->stream));
}

/* ---- deleting ---- */

static void purge_answer(struct api_request *r)
{
	const uint64_t *deleted = purge_of(r)->deleted_counts;
	struct buf b = { 0 };
	json_put_bool(&b, "initiated", true); /* as nats-server answers */
	json_put_u64(&b, "streams", deleted[TABLE_STREAMS]);
	json_put_u64(&b, "users", deleted[TABLE_USERS]);
	json_put_u64(&b, "definitions", deleted[TABLE_SCHEMAS] + deleted[TABLE_OBJECTS]);
	api_answer(r, &b);
}

static void purge_continue(struct api_request *r);

static void purge_on_deleted(struct account_purge *p, enum err result)
{
	p->deleted_counts[p->table] += result == OK;
	if (result != OK && result != ERR_NOT_FOUND)
		api_refuse_err(p->request, result);
	else
		purge_continue(p->request);
}

static void purge_delete_done(struct catalogue_req *q)
{
	purge_on_deleted(purge_of(CONTAINER_OF(q, struct api_request, catalogue_req)), q->result);
}

static void purge_object_done(struct object_req *q)
{
	struct account_purge *p = CONTAINER_OF(q, struct account_purge, object_req);
	if (q->result == ERR_INVALID && q->error.id != JS_OBJECT_NOT_FOUND) {
		p->request->error = q->error;
		api_fail(p->request);
		return;
	}
	purge_on_deleted(p, q->result == ERR_INVALID ? ERR_NOT_FOUND : q->result);
}

static void purge_delete(struct api_request *r, const struct catalogue_item *item)
{
	struct account_purge *p = purge_of(r);
	struct catalogue *catalogue = r->api->catalogue;
	const struct stored_user user = { .name = item->name, .account = item->account };
	const struct object_change object = { .kind = item->kind,
		.account = item->account,
		.name = item->name,
		.expected_revision = OBJECT_ANY_REVISION };
	p->table = item->table;
	r->catalogue_req = (struct catalogue_req) { .done = purge_delete_done };
	switch (item->table) {
	case TABLE_STREAMS: catalogue_stream_delete(catalogue, item->account, item->name, &r->catalogue_req); return;
	case TABLE_USERS: catalogue_user_change(catalogue, CATALOGUE_USER_DELETE, &user, &r->catalogue_req); return;
	case TABLE_SCHEMAS: catalogue_schema_delete(catalogue, item->account, item->name, &r->catalogue_req); return;
	case TABLE_OBJECTS: object_delete(catalogue, &object, &p->object_req); return;
	case CATALOGUE_TABLES: break;
	}
	UNREACHABLE();
}

static void purge_on_timer(struct io_timer *t)
{
	purge_continue(CONTAINER_OF(t, struct account_purge, timer)->request);
}

/* Returns true with the reason in *why if the next step has to wait. */
static bool purge_must_wait(const struct api_request *r, const struct account_leftovers *left, struct js_error *why)
{
	const struct slice account = slice_of_str(r->stream);
	if (left->total && slice_eq(left->next.kind, SLICE(TIER_KIND)))
		return !tier_may_go(tiers_of_api(r->api), account, left->next.name, why);
	if (left->total || slice_eq(account, r->account->name) || !account_has_change_in_flight(r->api, account))
		return false;
	(void)js_error_set(why, JS_BAD_REQUEST, "a request of account %s is still in flight: try again", r->stream);
	return true;
}

static void purge_continue(struct api_request *r)
{
	if (r->api->closing) {
		api_drop(r);
		return;
	}
	struct account_purge *p = purge_of(r);
	const struct account_leftovers left = purge_find_leftovers(r);
	struct js_error why = { 0 };
	const bool must_wait = purge_must_wait(r, &left, &why);

	if (must_wait && p->polls_left == 0) {
		r->error = why;
		api_fail(r);
	} else if (must_wait) {
		p->polls_left--;
		io_timer_start(r->api->io, &p->timer, PURGE_POLL_NS);
	} else if (left.total == 0) {
		api_after_spread(r, purge_answer);
	} else if (p->deletions_left == 0) {
		purge_refuse(r, "account %s still gets new streams or definitions: try again", r->stream);
	} else if (purge_check_removed(r)) { /* a reload may have brought it back */
		p->deletions_left--;
		purge_delete(r, &left.next);
	}
}

static void purge_begin(struct api_request *r)
{
	struct account_purge *p = NEW(struct account_purge);
	*p = (struct account_purge) { .extension.free = purge_free,
		.request = r,
		.object_req.done = purge_object_done,
		.timer.fire = purge_on_timer,
		.deletions_left = purge_find_leftovers(r).total + PURGE_LATE_ITEMS_MAX,
		.polls_left = PURGE_POLLS_MAX };
	r->extension->free(r->extension); /* that of api_gather_report */
	r->extension = &p->extension;
	purge_continue(r);
}

/* ---- before the first deletion ---- */

/* The nodes are reloaded one by one, and a node that does not answer may still serve the account. */
static void purge_gathered(struct api_request *r, json_t *nodes, json_t *missing)
{
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		const json_t *node = json_array_get(nodes, i);
		const json_t *part = json_object_get(json_get_field(node, "data"), r->stream);
		if (json_get_field(node, "error")) (void)json_array_append(missing, json_object_get(node, "node"));
		const bool has_users = json_get_number(part, "connections") > 0 &&
				       !slice_eq_str(AUTH_ACCOUNT_GLOBAL, r->stream); /* those have no storage */
		if (!json_get_flag(part, "is_in_file") && !has_users) continue;
		purge_refuse(r, "node %s still has account %s: remove it from that node's file too, and reload it",
			json_get_text(node, "node"), r->stream);
		return;
	}
	if (json_array_size(missing) == 0) {
		purge_begin(r);
		return;
	}
	const char *name = json_string_value(json_array_get(missing, 0));
	purge_refuse(r,
		"node %s has not answered, and may still have account %s: check `thebes cluster status`, and try again "
		"when that node is back or removed",
		name ? name : "?", r->stream);
}

void api_account_purge(struct api_request *r)
{
	if (!auth_is_operator(r->api->stations->auth, r->account)) {
		/* Until level 11: the REST API of 0.7.0 searches this text. */
		api_refuse_for(
			r, JS_BAD_REQUEST, CAUSE_DENIED, "only users of the system account may purge an account");
		return;
	}
	if (!purge_check_removed(r) || !purge_check_roles(r)) return;
	const struct account_leftovers left = purge_find_leftovers(r);
	if (left.total && api_lacks_confirmation(r))
		api_refuse_loss(r,
			"deletes the streams of account %s (%llu) with their messages, and its users and definitions",
			r->stream, (unsigned long long)left.counts[TABLE_STREAMS]);
	else if (left.total || account_has_change_in_flight(r->api, slice_of_str(r->stream)))
		api_gather_report(r, "tenants", json_pack("{s:[s]}", "accounts", r->stream), purge_gathered);
	else
		purge_refuse(r, "no removed account %s has streams, users or definitions", r->stream);
}
