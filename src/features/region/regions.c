/* SPDX-License-Identifier: Apache-2.0 */
/* The module's state on a node, and its two kinds of tasks. */
#include "copier.h"
#include "controller.h"

#include "thebes/api.h"

json_t *region_json_load(struct slice text)
{
	json_t *root = text.n ? json_loadb((const char *)text.p, text.n, JSON_REJECT_DUPLICATES, NULL) : NULL;
	if (json_is_object(root)) return root;
	json_decref(root);
	return NULL;
}

static bool stations_collect_one(void *arg, struct station *s)
{
	if (!station_is_restoring(s)) buf_append(arg, &s, sizeof(struct station *));
	return true;
}

struct station **region_stations(const struct stations *t, struct slice account, size_t *count)
{
	struct buf found = { 0 };
	stations_each(t, account, stations_collect_one, &found);
	struct station **all = mem_alloc(found.n + 1);
	if (found.n) memcpy(all, found.p, found.n);
	*count = found.n / sizeof(struct station *);
	buf_deinit(&found);
	return all;
}

void *region_task_state(const struct stations *t, struct slice account, struct slice stream)
{
	const struct task *task =
		t->tasks ? tasks_find(t->tasks, REGION_KIND, account, SLICE(REGION_NAME), stream) : NULL;
	return task && task->phase == TASK_RUNNING ? task->state : NULL;
}

/* Each frozen stream of an account that follows has a copier. */
static void regions_list_copied(const struct stations *stations, const struct object *object, struct buf *names)
{
	json_t *fields = region_json_load(object->json);
	bool copies = json_field_is(fields, "role", region_role_name(REGION_FOLLOWING)) ||
		      json_field_is(fields, "role", region_role_name(REGION_PROMOTING));
	size_t count = 0;
	struct station **all = copies ? region_stations(stations, object->account, &count) : NULL;
	for (size_t i = 0; i < count; i++)
		if (station_is_frozen(all[i])) buf_printf(names, "%.*s\n", SLICE_FMT(station_stream_name(all[i])));
	mem_free(all);
	json_decref(fields);
}

struct regions *regions_new(
	const struct api *api, const char *server_name, struct membership *membership, struct tasks *tasks)
{
	struct regions *all = NEW(struct regions);
	*all = (struct regions) { .controller_kind = { .object_kind = REGION_KIND,
					  .state_bytes = sizeof(struct controller),
					  .start = controller_start,
					  .stop = controller_stop,
					  .has_owner_by_name = true },
		.copier_kind = { .object_kind = REGION_KIND,
			.streams = regions_list_copied,
			.state_bytes = sizeof(struct copier),
			.start = copier_start,
			.stop = copier_stop,
			.has_owner_by_name = true },
		.api = api,
		.server_name = server_name,
		.stations = api->stations,
		.catalogue = api->catalogue,
		.peers = json_object(),
		.outdated_copies = json_object(),
		.membership = membership,
		.service = region_link_service };
	list_init(&all->links);
	list_init(&all->updates);
	list_init(&all->spools);
	tasks_add_kind(tasks, &all->controller_kind);
	tasks_add_kind(tasks, &all->copier_kind);
	tasks_set_standby(tasks, definition_is_on_standby);
	all->stations->region_tenure = region_tenure;
	all->stations->region_tenure_arg = all->catalogue;
	return all;
}

void regions_connect(struct regions *all, struct leafs *leafs)
{
	all->leafs = leafs;
	leafs_serve_links(leafs, &all->service);
}

void regions_close(struct regions *all)
{
	if (!all) return;
	regions_free_updates(all);
	region_links_free(all);
	all->leafs = NULL;
}

bool regions_are_closed(const struct regions *all) { return !all || list_is_empty(&all->spools); }

void regions_free(struct regions *all)
{
	if (!all) return;
	ASSERT(list_is_empty(&all->links) && list_is_empty(&all->updates));
	spools_free(all);
	json_decref(all->outdated_copies);
	json_decref(all->peers);
	mem_free(all);
}

static const struct api_key regions_api_key = { "regions" };
void regions_attach(struct regions *regions, struct api *api) { api_attach(api, &regions_api_key, regions); }
struct regions *regions_of_api(const struct api *api) { return api_attached(api, &regions_api_key); }
