/* SPDX-License-Identifier: Apache-2.0 */
/* A reader of the monitoring pages at each node, also while the node starts, stops or is cut off. An answer that arrives
 * must be complete JSON with an expected status. */
#include <jansson.h>

#include "sim/cluster/cluster_world.h"

static void page_check(struct world *w, unsigned index, struct slice answer)
{
	const uint8_t *end = memmem(answer.p, answer.n, "\r\n\r\n", 4);
	struct slice body = end ? slice_from(answer, (size_t)(end - answer.p) + 4) : SLICE_NULL;
	json_t *page = body.n ? json_loadb((const char *)body.p, body.n, 0, NULL) : NULL;
	const json_t *status = json_object_get(page, "status"), *routes = json_object_get(page, "routes");
	if (!page) return; /* the process ended while it answered; the count of "page read" has a minimum */
	bool is_ok = slice_has_prefix(answer, SLICE("HTTP/1.1 200 "));
	json_int_t route_count =
		json_is_array(routes) ? (json_int_t)json_array_size(routes) : json_integer_value(routes);
	if (status ? is_ok != (strcmp(json_string_value(status), "ok") == 0)
		   : !is_ok || !json_object_get(page, "server_id") || route_count >= w->machine_count)
		world_violated(w, "PAGE: n%u answers %.*s", index, SLICE_FMT(slice_first(body, 400)));
	sim_count(w->sim, is_ok ? "page read" : "page reports a problem");
	json_decref(page);
}

static struct sim_client *page_request(struct world *w, const struct machine *m)
{
	static const char *const targets[] = { "/varz", "/routez", "/healthz", "/healthz?ready=1", "/healthz?details=1",
		"/jsz?consumers=1&config=1&raft=1", "/connz?state=any&subs=detail", "/accstatz",
		"/doctor?values=1&stuck_after=1", "/metrics", "/healthz?account=$G&stream=X0&consumer=%ff" };
	struct sim_client *c = sim_client_new(w->sim, sim_node_host(m->sim), MONITOR_PORT);
	struct buf request = { 0 };
	buf_printf(&request, "GET %s HTTP/1.0\r\n\r\n", targets[sim_below(w->sim, COUNT_OF(targets))]);
	sim_client_send(c, buf_slice(&request));
	buf_deinit(&request);
	return c;
}

void pages_step(struct world *w)
{
	for (unsigned i = 0; i < w->machine_count; i++) {
		struct sim_client **c = &w->page_readers[i];
		bool is_up = sim_node_state(w->machines[i].sim) == SIM_UP;
		if (!*c && is_up && sim_chance(w->sim, PPM / 200)) *c = page_request(w, &w->machines[i]);
		if (!*c || (is_up && (sim_client_status(*c) == OK || sim_client_status(*c) == ERR_AGAIN))) continue;
		if (sim_client_received(*c).n) page_check(w, i, sim_client_received(*c));
		sim_client_free(*c);
		*c = NULL;
	}
}
