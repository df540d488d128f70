/* SPDX-License-Identifier: Apache-2.0 */
/* Clients request the usage of their account when they start, and an account may have tens of thousands of streams. So
 * it is kept as running totals. A change only puts its station on a list, and the next request updates the totals from
 * that list. */
#include "station_internal.h"

#include "thebes/station_status.h"
#include "thebes/stream/schedules.h"

#define USAGE_SUBTRACT UINT64_MAX /* -1 in unsigned arithmetic */

static void usage_add(struct station_usage *sum, const struct station_usage *u, uint64_t sign)
{
	sum->memory += sign * u->memory;
	sum->storage += sign * u->storage;
	sum->streams += sign * u->streams;
	sum->consumers += sign * u->consumers;
	sum->reserved_memory += sign * u->reserved_memory;
	sum->reserved_storage += sign * u->reserved_storage;
}

static void summand_add(struct station_account *a, const struct station_summand *summand, uint64_t sign)
{
	struct station_usage *of_tier = a->tiers[summand->tier].usage;
	usage_add(&of_tier[USAGE_ALL], &summand->usage, sign);
	if (summand->is_led) usage_add(&of_tier[USAGE_LED], &summand->usage, sign);
	if (summand->is_local) usage_add(&a->local_usage, &summand->usage, sign);
}

void station_usage_remove(struct station *s)
{
	summand_add(s->store_account, &s->summand, USAGE_SUBTRACT);
	list_remove_if_linked(&s->summand.link);
	s->summand = (struct station_summand) { 0 };
}

static struct station_usage station_usage_measure(const struct station *s)
{
	struct stream_state state;
	stream_state(s->stream, &state);
	const uint64_t bytes = state.bytes - stream_released_bytes(s->stream) +
			       dead_letters_state(stream_dead_letters(s->stream))->bytes +
			       stream_delayed_bytes(s->stream);

	const bool is_in_memory = s->listing.storage == STREAM_MEMORY;
	struct station_usage u = { .streams = 1, .consumers = state.consumer_count };
	*(is_in_memory ? &u.memory : &u.storage) = bytes;
	*(is_in_memory ? &u.reserved_memory : &u.reserved_storage) = s->listing.reserved;
	return u;
}

static void account_usage_update(struct station_account *a)
{
	for (struct list *at; (at = list_first(&a->stale_usage)) != NULL;) {
		struct station *s = CONTAINER_OF(at, struct station, summand.link);
		ASSERT(s->listing.is_listed);
		station_usage_remove(s);
		s->summand = (struct station_summand) { .usage = station_usage_measure(s),
			.tier = s->listing.tier,
			.is_led = s->announced_term != 0,
			.is_local = stream_group(s->stream) != NULL };
		summand_add(a, &s->summand, 1);
	}
}

struct station_usage stations_usage(
	const struct stations *t, struct slice account, enum usage_scope scope, unsigned tier)
{
	ASSERT(tier <= STATION_TIERS_MAX);
	struct station_account *a = map_get(&t->accounts, account);
	struct station_usage sum = { 0 };
	if (!a) return sum;

	account_usage_update(a);
	if (tier) return a->tiers[tier].usage[scope];
	for (unsigned i = 1; i <= STATION_TIERS_MAX; i++) usage_add(&sum, &a->tiers[i].usage[scope], 1);
	return sum;
}

struct station_usage stations_local_usage(const struct stations *t)
{
	struct station_usage sum = { 0 };
	struct station_account *a;
	for (size_t at = 0; (a = map_next(&t->accounts, &at)) != NULL;) {
		account_usage_update(a);
		usage_add(&sum, &a->local_usage, 1);
	}
	return sum;
}
