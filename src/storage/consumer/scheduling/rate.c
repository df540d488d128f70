/* SPDX-License-Identifier: Apache-2.0 */
/* The rate of a group. The leader of each partition spaces its deliveries evenly, at its share of the rate, so partitions
 * need not exchange anything. An idle group saves no deliveries for later. */
#include "thebes/consumer_rate.h"

#include "delivery/delivery.h"
#include "scheduling/scheduling.h"
#include "thebes/json.h"

enum { RATE_MAX = 1000 * 1000 };
#define RATE_SLACK_NS ((int64_t)MILLIS(20)) /* a delivery may be so late without lowering the rate */
#define RATE_NO_WAIT_NS SECONDS(1)          /* the longest wait of a request with no_wait */

/* ---- the setting ---- */

uint64_t group_rate_interval_ns(struct slice text)
{
	uint64_t count;
	if (text.n < 3 || text.p[text.n - 2] != '/') return 0;
	if (slice_to_u64(slice_first(text, text.n - 2), &count) != OK || count == 0 || count > RATE_MAX) return 0;
	const uint8_t unit = text.p[text.n - 1];
	const uint64_t period_s = unit == 's' ? 1 : unit == 'm' ? 60 : unit == 'h' ? 3600 : 0;
	return (SECONDS(period_s) + count - 1) / count;
}

static uint64_t rate_read(const struct consumer_config *c)
{
	json_t *value = consumer_setting_new(c, "rate");
	const uint64_t interval_ns = group_rate_interval_ns(json_slice(value));
	json_decref(value);
	return interval_ns;
}

bool rate_config_check(const struct consumer_config *c, struct js_error *e)
{
	if (!consumer_setting_is_set(c, "rate")) return true;
	if (!rate_read(c))
		return js_error_set_field(
			e, JS_CONSUMER_CREATE, "rate", "metadata thebes.rate must be " GROUP_RATE_FORM);
	return !c->deliver_subject ||
	       js_error_set_field(e, JS_CONSUMER_CREATE, "rate", "metadata thebes.rate requires a pull consumer");
}

void rate_configure(struct consumer *c)
{
	if (!c->rate.interval_ns) rate_allow_first(c);
	c->rate.interval_ns = rate_read(&c->config);
}

void consumers_set_partition_source(struct consumers *consumers, unsigned (*count)(void *arg, unsigned previous))
{
	consumers->count_partitions = count;
}

/* ---- deliveries ---- */

void rate_allow_first(struct consumer *c) { c->rate.last_ns = INT64_MIN / 2; }

/* The previous leader may just have delivered, so repeated elections would otherwise exceed the rate. */
void rate_lead(struct consumer *c)
{
	c->rate.last_ns = (int64_t)io_now_ns(c->set->io);
	if (diag_fault(c->set->diag, FAULT_bug_rate_starts_full)) rate_allow_first(c);
}

void rate_count_partitions(struct consumers *all)
{
	if (all->count_partitions) all->partition_count = all->count_partitions(all->wake_arg, all->partition_count);
}

static int64_t rate_next_ns(const struct consumer *c)
{
	return c->rate.last_ns + (int64_t)(c->rate.interval_ns * u64_max(c->set->partition_count, 1));
}

uint64_t rate_wait_ns(const struct consumer *c)
{
	const int64_t wait_ns = rate_next_ns(c) - (int64_t)io_now_ns(c->set->io);
	ASSERT(c->rate.interval_ns > 0);
	return wait_ns > 0 ? (uint64_t)wait_ns : 0;
}

void rate_charge(struct consumer *c)
{
	const int64_t earliest_ns = (int64_t)io_now_ns(c->set->io) - RATE_SLACK_NS, next_ns = rate_next_ns(c);
	ASSERT(rate_wait_ns(c) == 0);
	c->rate.last_ns = next_ns > earliest_ns ? next_ns : earliest_ns;
}

/* A client that collects a batch would start all its jobs at once, and perhaps after their ack wait. */
void rate_end_requests(struct consumer *c)
{
	consumer_end_partly_filled_requests(c);
	if (rate_wait_ns(c) <= RATE_NO_WAIT_NS) return;

	LIST_EACH_SAFE (node, &c->leader.hasty) { /* the rest of them have no expiry */
		struct request *q = CONTAINER_OF(node, struct request, link_by_haste);
		if (!q->is_now) request_end(q, PULL_STATUS_TIMEOUT, true);
	}
}
