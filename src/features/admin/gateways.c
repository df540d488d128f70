/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.CLUSTER.GATEWAYS: the other clusters as each node sees them (docs/operate/gateways.md). */
#include "thebes/api_handlers.h"
#include "thebes/api_reports.h"
#include "thebes/js_reply.h"

static void gateways_gathered(struct api_request *r, json_t *nodes, json_t *missing)
{
	json_t *all = json_array();
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i), *rows = json_get_field(node, "data.clusters");
		if (json_get_field(node, "error")) (void)json_array_append(missing, json_object_get(node, "node"));
		for (size_t k = 0; k < json_array_size(rows); k++)
			(void)json_object_set(json_array_get(rows, k), "node", json_object_get(node, "node"));
		if (json_is_array(rows)) (void)json_array_extend(all, rows);
	}
	api_answer_report(r, json_pack("{s:o,s:O}", "gateways", all, "missing", missing));
}

void api_gateway_list(struct api_request *r)
{
	if (r->session && auth_is_operator(r->account->auth, r->account))
		api_gather_report(r, "gatewayz", json_object(), gateways_gathered);
	else
		api_refuse(r, JS_STATION_DENIED, "only users of the system account may list the gateways");
}
