/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.LEAF.LIST: the leaf connections and remotes of the sender's account on all nodes (docs/operate/leaf-nodes.md). */
#include "thebes/api_reports.h"
#include "thebes/js_reply.h"
#include "thebes/api_handlers.h"
#include "thebes/stored_user.h"

enum { LEAFS_LISTED_MAX = 500 }; /* of each node */

static void leafs_add_rows(json_t *to, json_t *node, const char *path)
{
	json_t *rows = json_get_field(node, path);
	for (size_t i = 0; i < json_array_size(rows) && i < LEAFS_LISTED_MAX; i++) {
		(void)json_object_set(json_array_get(rows, i), "node", json_object_get(node, "node"));
		(void)json_array_append(to, json_array_get(rows, i));
	}
}

static void leafs_gathered(struct api_request *r, json_t *nodes, json_t *missing)
{
	json_t *leafs = json_array(), *remotes = json_array();
	json_int_t total = 0;
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i);
		if (json_get_field(node, "error")) (void)json_array_append(missing, json_object_get(node, "node"));
		total += json_get_number(node, "data.leafnodes");
		leafs_add_rows(leafs, node, "data.leafs");
		leafs_add_rows(remotes, node, "data.remotes");
	}
	api_answer_report(r,
		json_pack("{s:o,s:I,s:o,s:O}", "leafs", leafs, "total", total, "remotes", remotes, "missing", missing));
}

void api_leaf_list(struct api_request *r)
{
	struct slice account = r->account->name;
	if (!r->session || !auth_session_is_management(r->session)) {
		api_refuse(
			r, JS_STATION_DENIED, "only a management user without restrictions may list leaf connections");
		return;
	}
	json_t *params = json_pack("{s:o,s:i}", "acc", json_stringn_nocheck((const char *)account.p, account.n),
		"limit", LEAFS_LISTED_MAX);
	api_gather_report(r, "leafz", params, leafs_gathered);
}
