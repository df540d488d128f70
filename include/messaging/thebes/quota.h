/* SPDX-License-Identifier: Apache-2.0 */
/* quota — one tenant that publishes as fast as it can takes the loop and the disk from all others. A quota limits the messages
 * and bytes that an account or a user publishes to this node in a second (docs/operate/quotas.md).
 *
 *   file, catalogue ──quotas_put──> quota ── a token bucket for each unit ─┬─ connections wait (thebes/quota_gate.h)
 *                                                                          └─ HTTP requests are refused
 *
 * Other modules find the table in auth.quotas. Loop thread only. */
#ifndef THEBES_QUOTA_H
#define THEBES_QUOTA_H

#include "thebes/auth.h"
#include "thebes/token_bucket.h"

enum quota_unit { QUOTA_MSGS, QUOTA_BYTES, QUOTA_UNITS };
#define QUOTA_RATE_MAX ((uint64_t)1 << 40)

struct quota_rates {
	uint64_t per_s[QUOTA_UNITS]; /* 0: no limit */
};
static inline bool quota_rates_are_set(struct quota_rates r) { return r.per_s[QUOTA_MSGS] || r.per_s[QUOTA_BYTES]; }

/* Each source sets its own rates, and the lowest apply. So no source can lift the quota of another. */
enum quota_source { QUOTA_BY_FILE, QUOTA_BY_OPERATOR, QUOTA_BY_ACCOUNT, QUOTA_SOURCES };

/* Borrowed until the next quotas_commit. Other modules only read it. */
struct quota {
	struct list link;           /* in quotas.all */
	struct slice account, user; /* into text, each with a NUL after it. `user` is empty for the whole account */
	struct quota_rates given[QUOTA_SOURCES];
	uint64_t pause_count, refusal_count; /* of connections, and of HTTP requests */
	uint64_t reached_ns;                 /* when one of these last rose; 0: never */
	uint64_t slowed_count;               /* connections, as of the last quotas_count_slowed */
	/* private */
	struct map users; /* of an account: name -> struct quota. Its own rates may be unset */
	struct token_bucket buckets[QUOTA_UNITS];
	struct token_share of_requests[QUOTA_UNITS];
	char text[];
};
struct quota_rates quota_effective_rates(const struct quota *q);

struct quotas {
	struct list all; /* of struct quota (owned) */
	size_t gate_count;
	/* private */
	struct auth *auth;   /* borrowed */
	struct map accounts; /* name -> struct quota */
	struct list slowed;  /* of quota_gate.link: those that have ever waited */
	uint64_t revision;
	bool is_changed, is_lifted;
	struct {
		struct io_timer timer; /* armed until the connections that were slowed have caught up */
		uint64_t until_ns;
		unsigned quiet_count; /* checks since their last input */
	} drain;
};
void quotas_init(struct quotas *all, struct auth *auth); /* sets auth->quotas */
void quotas_deinit(struct quotas *all);                  /* all gates must be freed; also for a zeroed one */

/* These two take effect with quotas_commit, which does nothing without them. Unset rates remove the source's quota. */
void quotas_put(
	struct quotas *all, enum quota_source by, struct slice account, struct slice user, struct quota_rates rates);
void quotas_clear(struct quotas *all, enum quota_source by);
void quotas_commit(struct quotas *all);

struct quota *quotas_find(const struct quotas *all, struct slice account, struct slice user); /* NULL: there is none */
void quotas_count_slowed(struct quotas *all);

/* For a node that stops: ends all quotas, so that the input of slowed connections is read before they are closed. */
void quotas_lift(struct quotas *all);
/* Returns false after quotas_lift while that input still comes, at most for QUOTA_DRAIN_NS_MAX. */
static inline bool quotas_are_drained(const struct quotas *all) { return !io_timer_is_armed(&all->drain.timer); }
#define QUOTA_DRAIN_NS_MAX SECONDS(5)

/* For an HTTP request, which cannot wait in a socket. Returns 0 if it may publish, and charges it in full; what the buckets lack
 * holds back later requests. Otherwise returns the time until another attempt is worthwhile, and sets *by to the quota. */
must_check uint64_t quota_admit_request(const struct auth_session *s, uint64_t msgs, uint64_t bytes, struct quota **by);
void quota_count_refusal(struct quota *q);

#endif
