/* SPDX-License-Identifier: Apache-2.0 */
/* The names of the states of a group, and their sum over partitions. */
#include "thebes/group_state.h"

#include "thebes/js_reply.h"

const char *group_state_name(enum group_health state)
{
	static const char *const names[GROUP_STATE_END] = { [GROUP_UP_TO_DATE] = "up_to_date",
		[GROUP_WORKING] = "working",
		[GROUP_RETRYING] = "retrying",
		[GROUP_UNKNOWN] = "unknown",
		[GROUP_STANDBY] = "standby",
		[GROUP_STARTING] = "starting",
		[GROUP_PAUSED] = "paused",
		[GROUP_BLOCKED] = "blocked",
		[GROUP_NO_MEMBERS] = "no_members",
		[GROUP_STUCK] = "stuck",
		[GROUP_WAITING] = "waiting",
		[GROUP_STALE] = "stale",
		[GROUP_MISSED] = "missed" };
	ASSERT(state >= GROUP_UP_TO_DATE && state < GROUP_STATE_END);
	return names[state];
}

enum group_health group_state_of_name(const char *name)
{
	for (enum group_health state = GROUP_UP_TO_DATE; state < GROUP_STATE_END; state++)
		if (strcmp(name, group_state_name(state)) == 0) return state;
	return GROUP_UNKNOWN;
}

static unsigned group_state_rank(enum group_health state)
{
	return state == GROUP_MISSED ? 2 * GROUP_UNKNOWN - 1 : 2 * (unsigned)state;
}

enum group_health group_state_worse(enum group_health a, enum group_health b)
{
	return group_state_rank(a) >= group_state_rank(b) ? a : b;
}

void group_state_raise(json_t *object, const char *key, const char *name)
{
	const enum group_health state = group_state_of_name(name);
	const char *known = json_string_value(json_object_get(object, key));
	json_field_set(object, key,
		json_string(group_state_name(known ? group_state_worse(state, group_state_of_name(known)) : state)));
}
