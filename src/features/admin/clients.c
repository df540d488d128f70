/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.CLIENTS.LIST and THEBES.CLIENTS.KICK: the connections of the sender's account on all nodes (docs/operate/clients.md). Each
 * node looks the user up by name, and leaves out the stations that the user may not read. */
#include "thebes/api_reports.h"
#include "thebes/auth_principal.h"
#include "thebes/js_reply.h"
#include "thebes/api_handlers.h"
#include "thebes/stored_user.h"

enum { CLIENTS_BODY_BYTES_MAX = 8 * 1024 };

/* Returns the body as the parameters of a report, with the sender's account and name. NULL: the request is answered. */
static json_t *clients_params(struct api_request *r, const struct js_param *members, size_t count)
{
	json_t *body;
	if (r->body.n > CLIENTS_BODY_BYTES_MAX) {
		api_refuse(r, JS_BAD_REQUEST, "the request is larger than 8 KiB");
		return NULL;
	}
	if (!api_body(r, members, count, &body)) return NULL;
	json_t *params = body ? body : json_object();
	struct slice user = r->session ? auth_session_principal(r->session) : SLICE_NULL;
	json_t *name = json_text_new(user);
	json_t *account = json_stringn((const char *)r->account->name.p, r->account->name.n);
	bool is_known = r->session && name && account;
	(void)json_object_set_new(params, "user", name);
	(void)json_object_set_new(params, "account", account);
	if (is_known) return params;
	json_decref(params);
	api_refuse(r, JS_STATION_DENIED, "this request needs the session of a user");
	return NULL;
}

/* Returns true if the request is answered with the error of a node whose code is `code`. */
static bool clients_refuse_as_node(struct api_request *r, json_t *nodes, long long code)
{
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i);
		if (json_get_number(node, "error.code") != code) continue;
		api_refuse(r, JS_BAD_REQUEST, json_get_text(node, "error.description"));
		return true;
	}
	return false;
}

/* ---- list ---- */

/* `sums` has the rows of `groups` by their key. */
static void groups_add_counts(json_t *groups, json_t *sums, json_t *counts)
{
	const char *key;
	json_t *row;
	json_object_foreach(counts, key, row)
	{
		json_t *sum = json_object_get(sums, key);
		if (sum) {
			json_field_set(sum, "members",
				json_integer(json_get_number(sum, "members") + json_get_number(row, "members")));
		} else {
			(void)json_object_set(sums, key, row);
			(void)json_array_append(groups, row);
		}
	}
}

static void clients_gathered(struct api_request *r, json_t *nodes, json_t *missing)
{
	if (clients_refuse_as_node(r, nodes, 400)) return;
	json_t *rows = json_array(), *next = json_object(), *sums = json_object();
	bool is_count = false;
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i);
		if (json_get_field(node, "error")) (void)json_array_append(missing, json_object_get(node, "node"));
		if (json_get_field(node, "data.next"))
			(void)json_object_set(next, json_get_text(node, "node"), json_get_field(node, "data.next"));
		(void)json_array_extend(rows, json_get_field(node, "data.clients"));
		groups_add_counts(rows, sums, json_get_field(node, "data.groups"));
		is_count = is_count || json_get_field(node, "data.groups");
	}
	json_t *answer = json_pack("{s:o,s:O}", is_count ? "groups" : "clients", rows, "missing", missing);
	if (json_object_size(next)) (void)json_object_set(answer, "next", next);
	json_decref(next);
	json_decref(sums);
	api_answer_report(r, answer);
}

void api_clients_list(struct api_request *r)
{
	struct slice text;
	uint64_t left;
	bool is_count;
	const struct js_param members[] = { { "station", JS_TEXT, &text }, { "stream", JS_TEXT, &text },
		{ "group", JS_TEXT, &text }, { "role", JS_TEXT, &text }, { "state", JS_TEXT, &text },
		{ "left", JS_U64, &left }, { "count", JS_BOOL, &is_count } };
	json_t *params = clients_params(r, members, COUNT_OF(members));
	if (params) api_gather_report(r, "clients", params, clients_gathered);
}

/* ---- kick ---- */

static void kick_gathered(struct api_request *r, json_t *nodes, json_t *missing)
{
	(void)missing;
	if (clients_refuse_as_node(r, nodes, 404) || clients_refuse_as_node(r, nodes, 400)) return;
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *kicked = json_get_field(json_array_get(nodes, i), "data.kicked");
		if (!kicked) continue;
		api_change_record(r, SLICE_NULL, false);
		api_answer_report(r, json_pack("{s:O}", "kicked", kicked));
		return;
	}
	api_refuse(r, JS_BAD_REQUEST, "no node of that name has answered");
}

void api_clients_kick(struct api_request *r)
{
	struct slice node = SLICE_NULL;
	uint64_t id = 0;
	const struct js_param members[] = { { "node", JS_TEXT, &node }, { "id", JS_U64, &id } };
	if (!r->session || !auth_session_is_management(r->session)) {
		api_refuse(r, JS_STATION_DENIED, "only a management user without restrictions may close connections");
		return;
	}
	json_t *params = clients_params(r, members, COUNT_OF(members));
	if (!params) return;
	if (json_string_length(json_object_get(params, "node")) == 0 && r->api->membership) {
		json_decref(params);
		api_refuse(r, JS_BAD_REQUEST, "each node numbers its own connections, so the node must be named");
		return;
	}
	api_gather_report(r, "kick", params, kick_gathered);
}
