/* SPDX-License-Identifier: Apache-2.0 */
/* watch — the one description of each link of this node, for metrics, the report "links" and the doctor. A link
 * outlives its connections, so that their losses remain visible. docs/internals/backpressure.md has the rules.
 *
 *   link_watch_begin ──> link_watch_add for each sample ──> link_watch_end
 *
 * A pass runs at each tick, and before each reader. Only ticks measure rates and saturation. */
#ifndef THEBES_MONITOR_LINKS_WATCH_H
#define THEBES_MONITOR_LINKS_WATCH_H

#include "thebes/link_sample.h"

#define LINK_TICK_NS MILLIS(900) /* not in step with traffic that comes once a second */
#define LINK_DROP_SHOWN_NS SECONDS(60)
#define LINK_FLAP_SHOWN_NS SECONDS(30)
#define LINK_MEMORY_NS SECONDS(120) /* of reconnects, and of a link without samples */
enum { LINKS_ABSENT_MAX = 1024 };

/* By rising urgency. */
enum link_state { LINK_OK, LINK_SATURATED, LINK_DROPPING, LINK_FLAPPING, LINK_BRIDGED, LINK_DOWN };

struct link_status {
	enum link_type kind;
	struct buf account, address, carrier, error; /* as in link_sample */
	struct buf peer;                             /* the last one; the address until there was one */
	size_t remote_index;
	bool is_discovered;
	bool is_absent; /* it has no sample, and this node does not expect one, as of a spoke that has left */
	bool is_down, was_up;
	bool is_saturated;       /* by the output of this node */
	bool is_input_saturated; /* by that of the other side */
	bool is_dropping, is_flapping;
	uint64_t down_ns, bridged_ns, saturated_ns; /* for how long */
	uint64_t rtt_ns, backlog_bytes, sent_bytes_per_s, received_bytes_per_s;
	uint64_t saturated_backlog_bytes, saturated_bytes_per_s; /* at the last tick with a delay */
	uint64_t dropped_msgs, reconnects;
	uint64_t recent_dropped_msgs, recent_reconnects; /* of the current trouble */
};
static inline bool link_is_saturated(const struct link_status *l) { return l->is_saturated || l->is_input_saturated; }
enum link_state link_state(const struct link_status *l);
const char *link_state_name(enum link_state state);
const char *link_type_name(enum link_type kind);

struct link_watch {
	struct map by_key; /* of struct link_record (owned) */
	struct list all;   /* the same, oldest first */
	uint64_t pass, now_ns;
	struct buf key; /* scratch */
};
void link_watch_init(struct link_watch *w, uint64_t seed);
void link_watch_deinit(struct link_watch *w);
void link_watch_begin(struct link_watch *w, uint64_t now_ns);
link_sample_fn link_watch_add;
void link_watch_end(struct link_watch *w, bool is_tick);
/* Between passes: counts the dropped_msgs of a connection that has just ended. */
link_sample_fn link_watch_add_loss;
/* Iterates over the links, oldest first, and over absent ones while they are in trouble:
 * `for (const struct list *at = NULL; (l = link_watch_next(w, &at)) != NULL;)`. Borrowed until the next pass. */
const struct link_status *link_watch_next(const struct link_watch *w, const struct list **at);

/* ---- sampler.c ---- */

struct monitor;
struct leaf;
void monitor_links_open(struct monitor *m);
void monitor_links_close(struct monitor *m); /* stops the ticks */
void monitor_links_free(struct monitor *m);
/* Runs a pass, unless there are many links and the last one is recent. Returns the links, borrowed until the end of the turn. */
const struct link_watch *monitor_links(const struct monitor *m);
void monitor_links_on_leaf_closed(const struct monitor *m, const struct leaf *l);

#endif
