/* SPDX-License-Identifier: Apache-2.0 */
/* intersection — makes the permissions that two sets of permissions have in common. */
#include "auth_internal.h"

static bool pattern_has_queue_of(void *arg, const struct pattern *wider)
{
	const struct slice *queue = arg;
	return wider->queue.n == 0 || slice_eq(wider->queue, *queue);
}

static void patterns_add_covered(struct patterns *to, const struct patterns *from, const struct patterns *limit)
{
	for (size_t i = 0; i < from->count; i++) {
		struct pattern entry = from->at[i];
		if (!limit->is_set || patterns_cover(limit, entry.subject, pattern_has_queue_of, &entry.queue))
			to->at[to->count++] = entry;
	}
}

/* Deny lists add up. Two allow entries that overlap only in part, such as `a.*` and `*.b`, allow nothing. */
static struct patterns patterns_combine(
	struct auth_policy *p, const struct patterns *a, const struct patterns *b, bool is_allow)
{
	static const struct patterns no_limit;
	struct patterns both = { .at = arena_alloc(&p->arena, (a->count + b->count + 1) * sizeof *both.at),
		.is_set = a->is_set || b->is_set };
	patterns_add_covered(&both, a, is_allow ? b : &no_limit);
	patterns_add_covered(&both, b, is_allow ? a : &no_limit);
	patterns_sort(&both);
	return both;
}

/* The result has no allow_responses, like every copy of a session. */
bool permissions_intersect(struct auth_policy *p, struct permissions **own, struct permissions *limit)
{
	const struct permissions *a = *own;
	if (!a) *own = limit;
	if (!a || !limit || a == limit) return true;
	if (a->has_station_rights || limit->has_station_rights) return false;
	bool is_made = permissions_make(p, &(struct auth_permissions_conf) { 0 }, a->seed, own, NULL);
	ASSERT(is_made);
	(*own)->publish_allow = patterns_combine(p, &a->publish_allow, &limit->publish_allow, true);
	(*own)->publish_deny = patterns_combine(p, &a->publish_deny, &limit->publish_deny, false);
	(*own)->subscribe_allow = patterns_combine(p, &a->subscribe_allow, &limit->subscribe_allow, true);
	(*own)->subscribe_deny = patterns_combine(p, &a->subscribe_deny, &limit->subscribe_deny, false);
	return true;
}
