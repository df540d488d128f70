/* SPDX-License-Identifier: Apache-2.0 */
/* ACCOUNT.PURGE.<account>: deletes the streams of a removed account, whose own users can no longer log in
 * (docs/operate/accounts.md). It runs on the leader of the catalogue, and deletes one stream at a time.
 *
 *   removed here? ──> in no file of another node? ──> delete the first row, until none is left ──> answer */
#include "thebes/api_cluster.h"
#include "thebes/api_handlers.h"
#include "thebes/api_reports.h"
#include "thebes/json.h"
#include "thebes/removed_accounts.h"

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

struct first_row {
	struct slice account;
	const struct catalogue_stream *found;
};

static bool first_row_take(void *arg, const struct catalogue_stream *row)
{
	struct first_row *first = arg;
	if (slice_eq(row->account, first->account)) first->found = row;
	return !first->found;
}

static const struct catalogue_stream *purge_find_row(const struct api_request *r)
{
	struct first_row first = { .account = slice_of_str(r->stream) };
	catalogue_each(r->api->catalogue, first_row_take, &first);
	return first.found;
}

static void purge_answer(struct api_request *r)
{
	struct buf b = { 0 };
	json_put_bool(&b, "initiated", true); /* as nats-server answers */
	json_put_u64(&b, "streams", r->list_total);
	api_answer(r, &b);
}

static void purge_delete_done(struct catalogue_req *q);

static void purge_continue(struct api_request *r)
{
	const struct catalogue_stream *row = purge_find_row(r);
	if (!row) {
		api_after_spread(r, purge_answer);
	} else if (purge_check_removed(r)) { /* a reload may have brought it back */
		r->catalogue_req = (struct catalogue_req) { .done = purge_delete_done };
		catalogue_stream_delete(r->api->catalogue, row->account, row->name, &r->catalogue_req);
	}
}

static void purge_delete_done(struct catalogue_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, catalogue_req);
	r->list_total += q->result == OK;
	if (q->result != OK && q->result != ERR_NOT_FOUND)
		api_refuse_err(r, q->result);
	else if (r->api->closing)
		api_drop(r);
	else
		purge_continue(r);
}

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
		purge_continue(r);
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
		purge_refuse(r, "only users of the system account may purge an account");
		return;
	}
	if (!purge_check_removed(r)) return;
	if (purge_find_row(r))
		api_gather_report(r, "tenants", json_pack("{s:[s]}", "accounts", r->stream), purge_gathered);
	else
		purge_refuse(r, "no removed account %s has streams: `thebes cluster accounts` lists them", r->stream);
}
