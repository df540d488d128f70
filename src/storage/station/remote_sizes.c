/* SPDX-License-Identifier: Apache-2.0 */
/* Adds the streams without a replica on this node to the usage of their accounts. Each station keeps the last size that
 * a leader has reported. So a stream counts once while its leader or its replicas move, and also while its node is down. */
#include "station_internal.h"

#include "thebes/station_sizes.h"

static bool account_limits_storage(const struct station_account *a)
{
	return a->limits.max_memory >= 0 || a->limits.max_store >= 0 || a->limits.refused_replicas;
}

/* ---- counting ---- */

/* `sign` is 1, or -1 in unsigned arithmetic. */
static void remote_size_add(const struct station *s, uint64_t sign)
{
	const struct station_remote_size *size = &s->remote_size;
	struct station_account *a = s->store_account;
	a->remote[size->storage] += sign * size->bytes;
	a->remote_by_replicas[size->storage] += sign * size->by_replicas;
	a->tiers[size->tier].remote[size->storage] += sign * size->bytes;
}

static void remote_size_set(struct station *s, uint64_t bytes)
{
	const struct stream_config *c = station_listed_config(s);
	remote_size_add(s, UINT64_MAX);
	s->remote_size = (struct station_remote_size) { .bytes = bytes,
		.by_replicas = bytes_of_all_replicas(c, bytes),
		.storage = c->storage,
		.tier = station_config_tier(c) };
	remote_size_add(s, 1);
}

void station_count_remote(struct station *s)
{
	if (s->remote_size.bytes) remote_size_set(s, s->is_closing ? 0 : s->remote_size.bytes);
	if (s->is_closing)
		list_remove_if_linked(&s->link_by_resize);
	else if (s->announced_term && account_limits_storage(s->store_account) && !list_is_linked(&s->link_by_resize))
		list_push_back(&s->store_account->resized, &s->link_by_resize);
}

void stations_note_sizes(struct stations *t, struct slice sizes)
{
	constexpr uint64_t BYTES_MAX = UINT64_MAX >> 16; /* so that no sum overflows */
	for (; sizes.n >= STATION_SIZE_BYTES; sizes = slice_from(sizes, STATION_SIZE_BYTES)) {
		struct station *s = stations_find_group(t, le64_get(sizes.p));
		if (s && !stream_group(s->stream)) remote_size_set(s, u64_min(le64_get(sizes.p + 8), BYTES_MAX));
	}
}

uint64_t station_account_remote(const struct station_account *a, enum stream_storage storage)
{
	return a->limits.counts_replicas ? a->remote_by_replicas[storage] : a->remote[storage];
}

uint64_t stations_remote_bytes(const struct stations *t, const struct account *account, enum stream_storage storage)
{
	const struct station_account *a = map_get(&t->accounts, account->name);
	return a ? station_account_remote(a, storage) : 0;
}

/* ---- reporting ---- */

static void station_print_size(struct station *s, struct buf *to)
{
	const unsigned member_count = catalogue_members(s->stations->catalogue)->count;
	if (!s->announced_term || (unsigned)__builtin_popcount(s->members) >= member_count) return;
	buf_append_le64(to, s->group);
	buf_append_le64(to, s->counted);
}

void stations_print_sizes(struct stations *t, bool only_changed, struct buf *to)
{
	struct station_account *a;
	for (size_t at = 0; (a = map_next(&t->accounts, &at)) != nullptr;) {
		for (struct list *node; (node = list_pop_front(&a->resized)) != nullptr;)
			if (only_changed) station_print_size(CONTAINER_OF(node, struct station, link_by_resize), to);
		if (only_changed || !account_limits_storage(a)) continue;

		const struct sorted_array all = stations_named(t, a->account->name, SLICE_NULL);
		for (size_t i = 0; i < all.count; i++) station_print_size(all.items[i], to);
	}
}
