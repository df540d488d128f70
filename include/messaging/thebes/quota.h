/* SPDX-License-Identifier: Apache-2.0 */
/* quota — one tenant that publishes as fast as it can takes the loop and the disk from all others. A quota limits the messages
 * and bytes that an account or a user publishes to this node in a second (docs/operate/quotas.md).
 *
 *   file, catalogue ──quotas_put──> quota ── a token bucket for each unit ─┬─ connections wait (thebes/quota_gate.h)
 *                                                                          └─ others pay later (thebes/quota_payer.h)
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
	bool refuses;                /* with an error, where the protocol has one */
};
static inline bool quota_rates_are_set(struct quota_rates r) { return r.per_s[QUOTA_MSGS] || r.per_s[QUOTA_BYTES]; }

/* Each source sets its own rates, and the lowest apply. So no source can lift the quota of another. The quota refuses
 * if one source says so. */
enum quota_source { QUOTA_BY_FILE, QUOTA_BY_OPERATOR, QUOTA_BY_ACCOUNT, QUOTA_SOURCES };

enum quota_payer_kind { PAYER_OF_REQUESTS, PAYER_OF_SCHEDULES, PAYER_OF_CLOSED_CONNECTIONS, PAYER_KINDS };

/* Borrowed until the next quotas_commit. Other modules only read it. */
struct quota {
	struct list link;           /* in quotas.all */
	struct slice account, user; /* into text, each with a NUL after it. `user` is empty for the whole account */
	struct quota_rates given[QUOTA_SOURCES];
	uint64_t pause_count, refusal_count; /* of connections and schedules; of messages and HTTP requests */
	uint64_t reached_ns;                 /* when one of these last rose; 0: never */
	uint64_t slowed_count;               /* connections, as of the last quotas_count_slowed */
	struct {
		uint64_t count, last_ns;
		struct buf last_client; /* describes it */
	} disconnects;                  /* clients that closed their connection while it was paused */
	/* private */
	bool refuses;
	struct map users; /* of an account: name -> struct quota. Its own rates may be unset */
	struct token_bucket buckets[QUOTA_UNITS];
	struct map payers[PAYER_KINDS]; /* user -> struct quota_payer (owned) */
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

void quota_count_refusal(struct quota *q);

#endif
