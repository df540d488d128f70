/* SPDX-License-Identifier: Apache-2.0 */
/* Limits the memory of each account's subscriptions in a shortage (docs/internals/memory.md). Every node holds the interest
 * of all clients, so a shortage of any node counts. */
#include "node_internal.h"
#include "thebes/raft_memory.h"

enum { SMALL_LIMIT_PARTS = 100, HUGE_LIMIT_PARTS = 4 };
enum { HUGE_FROM_PERCENT = 80 }; /* of full_bytes: one account's subscriptions should not make the node full */

static bool node_enforces_shortage(const struct node *n)
{
	const struct jetstream *js = &n->jetstream;
	if (!js->log) return n->memory_watch.use.pressure != MEMORY_NORMAL;
	if (!raft_is_memory_short(&js->groups)) return false;
	if (raft_memory_shortage(&js->groups, js->groups.options.self).pressure != MEMORY_NORMAL) return true;
	if (!js->groups.is_peer_memory_short) return false;

	LIST_EACH (at, &js->peers.nodes) {
		const uint64_t id = CONTAINER_OF(at, struct peer_node, link)->id;
		if (id && raft_memory_shortage(&js->groups, id).pressure != MEMORY_NORMAL) return true;
	}
	return false;
}

/* One turn can add many subscriptions, so those that would cause a shortage alone are refused without a new sample. */
void memory_limit_subscriptions(struct node *n)
{
	const struct memory_use *use = &n->memory_watch.use;
	const uint64_t near_bytes = use->full_bytes / 100 * HUGE_FROM_PERCENT;
	if (node_enforces_shortage(n))
		n->auth.sub_bytes_max = use->limit_bytes / SMALL_LIMIT_PARTS;
	else
		n->auth.sub_bytes_max =
			use->data_bytes >= near_bytes ? use->limit_bytes / HUGE_LIMIT_PARTS : near_bytes;
}
