/* SPDX-License-Identifier: Apache-2.0 */
/* group_state — the state of a consumer group, for lists, pages, the doctor and events (docs/use/groups.md). The leader of a
 * partition decides it with group_judge. A group has the worst state of its partitions. Loop thread only. */
#ifndef THEBES_GROUP_STATE_H
#define THEBES_GROUP_STATE_H

#include "thebes/consumer_status.h"

struct api;
struct json_t;
struct station;

/* From the best to the worst. Nodes of different versions exchange these numbers (thebes/inventory.h). */
enum group_health {
	GROUP_UP_TO_DATE = 1,
	GROUP_WORKING,
	GROUP_RETRYING,
	GROUP_UNKNOWN, /* a partition has no leader, or one of a version without states */
	GROUP_STANDBY, /* its members are in another region */
	GROUP_STARTING,
	GROUP_PAUSED,
	GROUP_BLOCKED,
	GROUP_NO_MEMBERS,
	GROUP_STUCK,
	GROUP_WAITING,
	GROUP_STALE,  /* a local group that would be up to date, if its copy were */
	GROUP_MISSED, /* out of order: it ranks just below GROUP_UNKNOWN */
	GROUP_STATE_END
};
enum group_health group_state_worse(enum group_health a, enum group_health b); /* either may be 0 */
const char *group_state_name(enum group_health state);
enum group_health group_state_of_name(const char *name);                          /* GROUP_UNKNOWN for any other text */
void group_state_raise(struct json_t *object, const char *key, const char *name); /* sets it, unless it is worse */
#define GROUP_STATE_KEY "thebes_state" /* in the information of a consumer, if the server itself requests it */
#define GROUP_PREVIOUS_KEY "thebes_previous_seq" /* in the answer to THEBES.CONSUMER.RESET */

#define GROUP_GRACE_NS SECONDS(10) /* for the next pull of a member */
#define GROUP_STALL_TIMEOUT_NS JOB_STALL_TIMEOUT_NS

struct group_verdict {
	enum group_health state;
	bool is_stalled;           /* it is stuck, or has been waiting or without members beyond the stall time-out */
	int64_t since_ns;          /* of these three states; 0: not known */
	struct job_status message; /* at which it is stuck; borrowed until the turn ends */
};
/* Judges a group on a partition that this node leads, and reads no message. `status` is from consumer_status; with that of
 * consumer_counts, a group without members never counts as stalled. `stall_timeout_ns` is 0 for the default. Part of the flow
 * module, because the group of a flow has the state of that flow. */
struct group_verdict group_judge(const struct api *api, struct station *s, struct consumer *c,
	const struct consumer_status *status, uint64_t stall_timeout_ns);
/* Returns a fixed sentence for the kind of error on which a flow waits. Unlike the error, it may be stored and shown. */
const char *flow_wait_cause(const struct api *api, struct slice flow, const struct station *s);
struct slice group_flow_name(const struct consumer *c); /* empty unless a flow owns the group */

#endif
