/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.CLUSTER.SCRUB_STATUS and THEBES.CLUSTER.SCRUB_START: the scrub of all nodes (docs/operate/recovery.md). A finding names a stream of any
 * account, so both are for operators. */
#include "thebes/api_reports.h"
#include "thebes/js_reply.h"
#include "thebes/api_handlers.h"

static bool scrub_is_allowed(struct api_request *r)
{
	if (r->session && auth_is_operator(r->api->stations->auth, r->account)) return true;
	api_refuse(r, JS_STATION_DENIED, "only users of the system account may see and start the scrub");
	return false;
}

static void scrub_gathered(struct api_request *r, json_t *nodes, json_t *missing)
{
	json_t *rows = json_array();
	bool has_started = false;
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i), *row = json_get_field(node, "data");
		if (!json_is_object(row)) {
			(void)json_array_append(missing, json_object_get(node, "node"));
			continue;
		}
		(void)json_object_set(row, "node", json_object_get(node, "node"));
		(void)json_array_append(rows, row);
		has_started |= json_get_flag(row, "started");
	}
	if (has_started) api_change_record(r, SLICE_NULL, false);
	api_answer_report(r, json_pack("{s:o,s:O}", "nodes", rows, "missing", missing));
}

void api_scrub_status(struct api_request *r)
{
	if (scrub_is_allowed(r)) api_gather_report(r, "scrub", json_object(), scrub_gathered);
}

static bool node_is_known(const struct api *a, struct slice name)
{
	const struct catalogue_members *members = catalogue_members(a->catalogue);
	for (unsigned i = 0; a->membership && i < members->count; i++)
		if (!members->at[i].is_removed && slice_eq_str(name, members->at[i].name)) return true;
	return slice_eq_str(name, a->server_name);
}

void api_scrub_start(struct api_request *r)
{
	struct slice node = SLICE_NULL;
	const struct js_param params[] = { { "node", JS_TEXT, &node } };
	json_t *body;
	if (!scrub_is_allowed(r) || !api_body(r, params, COUNT_OF(params), &body)) return;
	json_t *question = NULL;
	if (!node.n || node_is_known(r->api, node))
		question = json_pack("{s:b,s:o}", "start", true, "node",
			json_stringn_nocheck(node.n ? (const char *)node.p : "", node.n));
	json_decref(body);
	if (question)
		api_gather_report(r, "scrub", question, scrub_gathered);
	else
		api_refuse(r, JS_BAD_REQUEST, "there is no node of that name; `thebes scrub status` lists them");
}
