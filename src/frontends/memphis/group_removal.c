/* SPDX-License-Identifier: Apache-2.0 */
/* Removes a group whose last member seems to have left. A group that is kept by mistake can be removed later; one that
 * is removed by mistake loses its position, and with ack retention its messages. So every doubt keeps the group.
 *
 *   all nodes connected? ─> roll call ─> no member, and none may be reconnecting ─> delete each partition's consumer
 *          ^───────────────────pause────────────────┘ one may be */
#include "memphis_internal.h"

#define RETRY_NS MILLIS(200)
#define REMOVAL_WAIT_NS SECONDS(12) /* SDKs wait for 20 s */

static sdk_step removal_ask;

static void removal_give_up(struct sdk_request *r, const char *why)
{
	struct buf station = { 0 }, group = { 0 };
	station_name_external(&station, buf_slice(&r->station), NULL);
	station_name_external(&group, buf_slice(&r->group), NULL);
	diag_line(r->tenant->memphis->parts.clients->diag, DIAG_INFO,
		"group %s of station %s may have further members and is kept, because %s: thebes group rm %s %s "
		"removes it",
		buf_str(&group), buf_str(&station), why, buf_str(&station), buf_str(&group));
	buf_deinit(&station);
	buf_deinit(&group);
}

/* ---- nodes ---- */

bool sdk_node_next(const struct memphis *m, const struct list **at, struct cluster_node *out)
{
	while (m->parts.cluster->is_open && cluster_next(m->parts.cluster, at, out))
		if (!out->has_no_jetstream) return true;
	return false;
}

static bool nodes_are_connected(const struct memphis *m)
{
	const struct catalogue_members *members = catalogue_members(m->parts.catalogue);
	for (const struct catalogue_member *member = members->at; member < members->at + members->count; member++) {
		bool is_found = member->is_removed || slice_eq_str(m->parts.clients->info.server_name, member->name);
		struct cluster_node node;
		for (const struct list *at = NULL; !is_found && sdk_node_next(m, &at, &node);)
			is_found = slice_eq_str(node.node_name, member->name);
		if (!is_found) return false;
	}
	return true;
}

/* Returns when a node last started or connected, if its clients may not have reconnected yet; otherwise 0. */
static int64_t nodes_recent_start_ns(const struct memphis *m)
{
	int64_t start_ns = m->start_wall_ns, now_ns = io_wall_ns(m->io);
	struct cluster_node node;
	for (const struct list *at = NULL; sdk_node_next(m, &at, &node);)
		if (node.start_wall_ns > start_ns) start_ns = node.start_wall_ns;
	return start_ns <= now_ns && now_ns - start_ns < (int64_t)SDK_RECONNECT_NS ? start_ns : 0;
}

/* ---- steps ---- */

static enum sdk_presence removal_presence(const struct sdk_request *r)
{
	struct buf subject = { 0 };
	sdk_group_subject_print(&subject, r);
	enum sdk_presence here = sdk_presence(r->tenant, buf_slice(&subject), buf_slice(&r->connection));
	if (router_has_topic(&r->tenant->account->router, buf_slice(&subject))) here = SDK_PRESENT;
	buf_deinit(&subject);
	return here > r->roll_call.presence ? here : r->roll_call.presence;
}

/* A member may leave a group that another user has created. The group then stays. */
static void removal_done(struct sdk_request *r, unsigned item, json_t *answer)
{
	(void)item;
	if (!sdk_answer_is(answer, JS_STATION_DENIED)) (void)sdk_answer_check(r, answer);
}

static void removal_decide(struct sdk_request *r)
{
	const struct memphis *m = r->tenant->memphis;
	enum sdk_presence presence = removal_presence(r);
	bool is_older_than_a_node = nodes_recent_start_ns(m) > sdk_number(r, r->notes, "created_ns", 0);
	if (presence == SDK_PRESENT) return;
	if (presence == SDK_ABSENT && !is_older_than_a_node && r->roll_call.inquiry.missing_count == 0) {
		sdk_operation(r, REQUEST_GROUP_DELETE, json_object(), removal_done);
	} else if (io_now_ns(m->io) < (uint64_t)sdk_number(r, r->notes, "until_ns", 0)) {
		sdk_roll_call_end(r);
		sdk_pause(r, RETRY_NS, removal_ask);
	} else {
		removal_give_up(r, "a node does not answer, or has just started");
	}
}

static void removal_ask(struct sdk_request *r)
{
	struct buf subject = { 0 };
	if (!nodes_are_connected(r->tenant->memphis)) {
		if (removal_presence(r) != SDK_PRESENT) removal_give_up(r, "a node is not connected");
		return;
	}
	sdk_group_subject_print(&subject, r);
	sdk_roll_call_begin(r, buf_slice(&subject), buf_slice(&r->connection), removal_decide);
	buf_deinit(&subject);
}

static void removal_note_age(struct sdk_request *r, unsigned partition, json_t *answer)
{
	int64_t created_ns;
	(void)partition;
	if (json_object_get(answer, "created") && js_json_time(json_object_get(answer, "created"), &created_ns))
		json_field_set(r->notes, "created_ns", json_integer(created_ns));
}

/* A group that was created after the start of a node has lost no member with that node. */
void sdk_group_remove(struct sdk_request *r)
{
	const struct memphis *m = r->tenant->memphis;
	const char *station = buf_str(&r->station), *group = buf_str(&r->group);
	const struct stream_config *config = sdk_partition(r->tenant, buf_slice(&r->station), 1);
	if (config && config->stages.is_protected && config->retention != STREAM_LIMITS)
		return; /* it keeps the group */

	uint64_t until_ns = io_now_ns(m->io) + REMOVAL_WAIT_NS;
	json_field_set(r->notes, "until_ns", json_integer((json_int_t)until_ns));
	if (nodes_recent_start_ns(m) && nodes_are_connected(m) &&
		sdk_may(r, "$JS.API.CONSUMER.INFO.%s$1.%s", station, group))
		sdk_call(r, 1, NULL, removal_note_age, "CONSUMER.INFO.%s$1.%s", station, group);
	r->next = removal_ask;
}
