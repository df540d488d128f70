/* SPDX-License-Identifier: Apache-2.0 */
/* Each station keeps three samples of its size, whose distance doubles up to half an hour. Its rate is the lower one of
 * the two spans from the oldest sample to the second, and from there to now. */
#include "station_internal.h"

#include "thebes/station_growth.h"

#define STEP_MIN_NS ((int64_t)SECONDS(150))
#define STEP_MAX_NS ((int64_t)SECONDS(1800))

static uint64_t growth_between(struct growth_sample from, struct growth_sample to)
{
	if (to.bytes <= from.bytes || to.at_ns <= from.at_ns) return 0;
	return (uint64_t)((double)(to.bytes - from.bytes) * (double)SECONDS(3600) / (double)(to.at_ns - from.at_ns));
}

void station_growth_set(struct station *s, uint64_t rate)
{
	struct station_account *a = s->store_account;
	const struct stream_config *c = stream_config(s->stream);
	const uint64_t by_replicas = bytes_of_all_replicas(c, rate);
	a->growth[c->storage] += rate - s->growth.rate;
	a->growth_by_replicas[c->storage] += by_replicas - s->growth.rate_by_replicas;
	s->growth.rate = rate;
	s->growth.rate_by_replicas = by_replicas;
}

static void growth_add_sample(struct station_growth *g, struct growth_sample now)
{
	if (g->count && now.at_ns < g->samples[g->count - 1].at_ns) g->count = 0; /* the clock was set back */
	if (g->count) {
		const int64_t last_ns = g->samples[g->count - 1].at_ns, span_ns = last_ns - g->samples[0].at_ns;
		const int64_t step_ns = g->count < COUNT_OF(g->samples) ? STEP_MIN_NS : span_ns;
		if (now.at_ns - last_ns < step_ns && now.at_ns - last_ns < STEP_MAX_NS) return;
	}

	if (g->count == COUNT_OF(g->samples)) memmove(g->samples, g->samples + 1, --g->count * sizeof *g->samples);
	g->samples[g->count++] = now;
}

void station_growth_sample(struct station *s)
{
	struct station_growth *g = &s->growth;
	const struct growth_sample now = { io_wall_ns(s->stations->io), s->counted };
	growth_add_sample(g, now);
	const uint64_t rate = u64_min(growth_between(g->samples[0], g->samples[1]), growth_between(g->samples[1], now));
	station_growth_set(s, g->count == COUNT_OF(g->samples) ? rate : 0);
}

uint64_t station_growth_rate(const struct station *s) { return s->growth.rate; }

uint64_t stations_growth_rate(const struct stations *t, const struct account *account, enum stream_storage storage)
{
	const struct station_account *a = account ? map_get(&t->accounts, account->name) : NULL;
	uint64_t sum = 0;
	if (a) return a->limits.counts_replicas ? a->growth_by_replicas[storage] : a->growth[storage];
	for (size_t at = 0; !account && (a = map_next(&t->accounts, &at)) != NULL;) sum += a->growth[storage];
	return sum;
}
