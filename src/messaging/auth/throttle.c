/* SPDX-License-Identifier: Apache-2.0 */
/* A leaky bucket for each key. A full set drops the entry with the fewest failures, so a flood of other names does not
 * clear that of the name under attack. */
#include "thebes/throttle.h"

#include "thebes/base/ip_range.h"

struct throttle_entry {
	uint64_t key;
	uint64_t empty_at_ns; /* when all its failures are forgotten */
};

void throttle_deinit(struct throttle *t)
{
	mem_free(t->entries);
	t->entries = NULL;
}

uint64_t throttle_address_key(const struct throttle *t, struct slice address)
{
	struct ip_range a;
	if (!ip_range_parse(address, &a)) a = (struct ip_range) { 0 };
	return hash_bytes(a.bytes, ip_range_is_v4(&a) ? IP_BYTES : IP_BYTES / 2, t->seed);
}

uint64_t throttle_key_at(uint64_t address_key, struct slice user) { return hash_bytes(user.p, user.n, address_key); }

uint64_t throttle_key(const struct throttle *t, struct slice address, struct slice user)
{
	return throttle_key_at(throttle_address_key(t, address), user);
}

/* Returns the entry of the key, else the one that it would replace. */
static struct throttle_entry *throttle_slot(const struct throttle *t, uint64_t key)
{
	struct throttle_entry *set = &t->entries[key % THROTTLE_SETS * THROTTLE_WAYS], *least = set;
	for (struct throttle_entry *e = set; e < set + THROTTLE_WAYS; e++) {
		if (e->key == key) return e;
		if (e->empty_at_ns < least->empty_at_ns) least = e;
	}
	return least;
}

bool throttle_refuses(const struct throttle *t, uint64_t key, uint64_t now_ns)
{
	const struct throttle_entry *e = t->entries ? throttle_slot(t, key) : NULL;
	return e && e->key == key && e->empty_at_ns > now_ns + (THROTTLE_FREE_FAILURES - 1) * THROTTLE_INTERVAL_NS;
}

void throttle_count_failure(struct throttle *t, uint64_t key, uint64_t now_ns)
{
	if (!t->entries) t->entries = mem_zalloc(sizeof *t->entries * THROTTLE_SETS * THROTTLE_WAYS);
	struct throttle_entry *e = throttle_slot(t, key);
	uint64_t from_ns = e->key == key ? u64_max(e->empty_at_ns, now_ns) : now_ns;
	*e = (struct throttle_entry) { key, from_ns + THROTTLE_INTERVAL_NS };
}

void throttle_forgive(struct throttle *t, uint64_t key)
{
	struct throttle_entry *e = t->entries ? throttle_slot(t, key) : NULL;
	if (e && e->key == key) e->empty_at_ns -= u64_min(e->empty_at_ns, THROTTLE_INTERVAL_NS);
}
