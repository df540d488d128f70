/* SPDX-License-Identifier: Apache-2.0 */
/* Starts and stops the node's tasks, with the kinds of tasks.def. The table is here because they belong to modules above
 * the task module. */
#include "task_kinds.h"

#include "thebes/alert.h"
#include "thebes/connector.h"
#include "thebes/flow.h"
#include "thebes/flow_call.h"
#include "thebes/flow_tables.h"
#include "thebes/function.h"
#include "thebes/region.h"
#include "thebes/region_health.h"
#include "thebes/s3_role.h"
#include "thebes/tag.h"
#include "thebes/tier.h"

#define TASK(name) extern const struct task_kind name;
#include "tasks.def"
#undef TASK

void node_tasks_open(struct node *n)
{
	struct jetstream *js = &n->jetstream;
	n->tasks = tasks_new(&js->stations, js->catalogue, js->membership);
#define TASK(name) tasks_add_kind(n->tasks, &(name));
#include "tasks.def"
#undef TASK
	n->regions = regions_new(&js->api, n->server_name, js->membership, n->tasks);
	n->tags = tags_new(&js->stations, js->catalogue);
	n->flows = flows_new(&js->stations, js->catalogue, js->membership, n->tasks);
	const struct alerts_parts parts = { &n->conf, n->server_name, &n->net, &js->stations, js->catalogue,
		js->membership, n->tasks };
	n->alerts = alerts_new(&parts);
	n->functions =
		functions_new(&(struct functions_parts) { &n->conf, n->server_name, js->catalogue, &n->workers });
	flows_set_step(n->flows, &function_step, n->functions);
	n->role = s3_role_new(&(struct s3_role_parts) { &n->net, &n->conf, n->host->env, n->host->arg });
	n->connectors = connectors_new(
		&(struct connectors_parts) { &n->conf, &n->net, &n->memory, js->catalogue, &n->workers, n->role });
	n->tiers = tiers_new(&(struct tiers_parts) { &n->conf, &n->net, &js->stations, js->catalogue, n->role });
	flows_set_connectors(n->flows, &connector_source_ops, &connector_sink_ops, n->connectors);
	flows_set_inspector(n->flows, &connector_inspector_ops);
	flows_set_caller(n->flows, &connector_call_ops, &n->conf);
	flows_set_stale_check(n->flows, copy_is_stale);

	regions_attach(n->regions, &js->api);
	flows_attach(n->flows, &js->api);
	js->upgrade.needs_confirmation = flows_need_table_decisions;
	js->upgrade.confirmation_arg = n->flows;
	alerts_attach(n->alerts, &js->api);
	functions_attach(n->functions, &js->api);
	connectors_attach(n->connectors, &js->api);
	tiers_attach(n->tiers, &js->api);
}

void node_tasks_reload(struct node *n)
{
	functions_reload(n->functions);
	connectors_reload(n->connectors);
}

void node_tasks_close(struct node *n)
{
	tasks_free(n->tasks);
	n->tasks = NULL;
	regions_close(n->regions);
	tags_free(n->tags);
	n->tags = NULL;
	flows_free(n->flows);
	n->flows = NULL;
	flows_attach(NULL, &n->jetstream.api);
	n->jetstream.upgrade.needs_confirmation = nullptr;
	alerts_close(n->alerts);
	functions_close(n->functions);
	connectors_close(n->connectors);
	tiers_close(n->tiers);
	s3_role_close(n->role);
}

bool node_tasks_are_closed(const struct node *n)
{
	return alerts_are_closed(n->alerts) && functions_are_closed(n->functions) &&
	       connectors_are_closed(n->connectors) && tiers_are_closed(n->tiers) && workers_are_closed(&n->workers) &&
	       regions_are_closed(n->regions) && s3_role_is_closed(n->role);
}

void node_tasks_free(struct node *n)
{
	regions_free(n->regions);
	n->regions = NULL;
	alerts_free(n->alerts);
	n->alerts = NULL;
	functions_free(n->functions);
	n->functions = NULL;
	connectors_free(n->connectors);
	n->connectors = NULL;
	tiers_free(n->tiers);
	n->tiers = NULL;
	s3_role_free(n->role);
	n->role = NULL;
}
