/* SPDX-License-Identifier: Apache-2.0 */
/* Storage limits of accounts and of the server. The bytes of stored messages and of those in
 * flight are counted per account, so that a publish is checked without a search. listing.c sums the bytes that
 * streams reserve with max_bytes. */
#include "station_internal.h"

#include "thebes/memory_streams.h"
#include "thebes/station_status.h"
#include "thebes/stream/memory.h"
#include "thebes/stream/schedules.h"

const struct station_limits station_no_limits = {
	.max_memory = -1,
	.max_store = -1,
	.max_streams = -1,
	.max_consumers = -1,
	.max_ack_pending = -1,
	.memory_max_stream_bytes = -1,
	.store_max_stream_bytes = -1,
	.max_request_batch = -1,
};

struct slice station_account_key(const void *item) { return ((const struct station_account *)item)->account->name; }

struct station_account *stations_account(struct stations *t, const struct account *account)
{
	struct station_account *a = map_get(&t->accounts, account->name);
	if (a) return a;
	a = NEW(struct station_account);
	*a = (struct station_account) { .account = auth_account(t->auth, account->name), .limits = station_no_limits };
	list_init(&a->stale_usage);
	list_init(&a->resized);
	a->subjects.seed = a->plain_names.seed = t->by_name.seed;
	mem_quota_init(&a->memory, &a->account->memory, 0);
	step_share_init(&a->share, &t->steps);
	map_put(&t->accounts, a);
	return a;
}

void stations_accounts_free(struct stations *t)
{
	struct station_account *a;
	for (size_t i = 0; (a = map_next(&t->accounts, &i)) != NULL;) {
		sorted_array_deinit(&a->concealable);
		mem_free(a);
	}
	map_deinit(&t->accounts);
}

struct step_share *stations_step_share(struct stations *t, const struct account *account)
{
	return &stations_account(t, account)->share;
}

static uint64_t replicas_of(const struct stream_config *c)
{
	return c->num_replicas > 1 ? (uint64_t)c->num_replicas : 1;
}

unsigned station_config_tier(const struct stream_config *c)
{
	return (unsigned)u64_min(replicas_of(c), STATION_TIERS_MAX);
}

/* Returns NULL if the account has no such tier. The limits of the whole account apply then. */
static const struct station_tier *tier_find(const struct station_account *a, unsigned replicas)
{
	unsigned refused = a->limits.refused_replicas;
	return refused && replicas <= STATION_TIERS_MAX && !(refused >> replicas & 1) ? &a->tiers[replicas] : NULL;
}

static const struct station_limits *limits_of(const struct station_account *a, unsigned replicas)
{
	const struct station_tier *tier = tier_find(a, replicas);
	return tier ? &tier->limits : &a->limits;
}

void station_limit_consumers(struct station *s)
{
	const struct station_limits *l = limits_of(s->store_account, s->listing.tier);
	if (s->consumers)
		consumers_limit(s->consumers, l->max_consumers, l->default_max_consumers, l->max_ack_pending,
			l->max_request_batch);
}

static bool consumers_update_limits(void *arg, struct station *s)
{
	(void)arg;
	station_limit_consumers(s);
	return true;
}

void stations_limit(struct stations *t, const struct account *account, const struct station_limits *l)
{
	if (!account) {
		t->limits = *l;
		return;
	}
	struct station_limits *own = &stations_account(t, account)->limits, old = *own;
	*own = *l;
	bool has_changed = old.max_consumers != l->max_consumers || old.max_ack_pending != l->max_ack_pending ||
			   old.max_request_batch != l->max_request_batch ||
			   old.default_max_consumers != l->default_max_consumers;
	if (has_changed || old.refused_replicas || l->refused_replicas)
		stations_each(t, account->name, consumers_update_limits, NULL);
}

void stations_limit_tier(
	struct stations *t, const struct account *account, unsigned replicas, const struct station_limits *l)
{
	ASSERT(replicas >= 1 && replicas <= STATION_TIERS_MAX);
	stations_account(t, account)->tiers[replicas].limits = *l;
}

const struct station_limits *stations_tier_limits(struct stations *t, const struct account *account, unsigned replicas)
{
	const struct station_tier *tier = tier_find(stations_account(t, account), replicas);
	return tier ? &tier->limits : NULL;
}

const struct station_limits *stations_limits(struct stations *t, const struct account *account)
{
	return &stations_account(t, account)->limits;
}

/* ---- stored bytes ---- */

static enum stream_storage storage_of(const struct station *s) { return stream_config(s->stream)->storage; }

void station_count(struct station *s)
{
	station_usage_invalidate(s);
	station_count_remote(s);
	if (stream_is_unloaded(s->stream) && !s->is_closing) return;
	uint64_t dead_bytes =
		dead_letters_state(stream_dead_letters(s->stream))->bytes + s->dead_letters.inflight_bytes;
	uint64_t now =
		s->is_closing ? 0 : stream_inflight_bytes(s->stream) + dead_bytes + stream_delayed_bytes(s->stream);
	now -= u64_min(now, stream_released_bytes(s->stream));
	uint64_t *of_account = &s->store_account->used[storage_of(s)], *of_all = &s->stations->used[storage_of(s)];
	*of_account = *of_account - s->counted + now;
	*of_all = *of_all - s->counted + now;
	s->store_account->tiers[s->counted_tier].used[storage_of(s)] -= s->counted;
	s->counted_tier = s->listing.tier;
	s->store_account->tiers[s->counted_tier].used[storage_of(s)] += now;
	s->counted = now;
	uint64_t by_replicas = now * replicas_of(stream_config(s->stream));
	s->store_account->used_by_replicas[storage_of(s)] += by_replicas - s->counted_by_replicas;
	s->counted_by_replicas = by_replicas;
}

static int64_t storage_limit(const struct station_limits *l, enum stream_storage storage)
{
	return storage == STREAM_MEMORY ? l->max_memory : l->max_store;
}

static bool is_over(uint64_t used, int64_t limit) { return limit >= 0 && used > (uint64_t)limit; }

uint64_t station_account_used(const struct station_account *a, enum stream_storage storage)
{
	return a->limits.counts_replicas ? a->used_by_replicas[storage] : a->used[storage];
}

uint64_t bytes_of_all_replicas(const struct stream_config *c, uint64_t bytes)
{
	return u64_min(bytes, UINT64_MAX >> 16) * replicas_of(c);
}

/* Returns how much bytes of a stream count for the limits of its account. */
static uint64_t account_charge(const struct station_limits *l, const struct stream_config *c, uint64_t bytes)
{
	return l->counts_replicas ? bytes_of_all_replicas(c, bytes) : bytes;
}

/* Returns true if the limits of the account, or of its tier, allow so many bytes more. */
static bool account_can_grow(
	const struct station_account *a, unsigned replicas, enum stream_storage storage, uint64_t bytes)
{
	const struct station_tier *tier = tier_find(a, replicas);
	uint64_t used = tier ? tier->used[storage] + tier->remote[storage]
			     : station_account_used(a, storage) + station_account_remote(a, storage);
	return !is_over(used + bytes, storage_limit(limits_of(a, replicas), storage));
}

/* Returns the size of the messages that a message of this subject replaces because of a limit on their number. Where
 * the index does not have it, the average size of the stream's messages stands for it. */
static uint64_t replaced_bytes(const struct station *s, struct slice subject)
{
	const struct stream_config *c = stream_config(s->stream);
	uint64_t count = 0, bytes = 0, msgs = stream_inflight_msgs(s->stream);
	if (c->max_msgs_per_subject > 0) (void)stream_inflight_subject(s->stream, subject, &count);
	bool is_subject_full = c->max_msgs_per_subject > 0 && count >= (uint64_t)c->max_msgs_per_subject;
	bool is_stream_full = c->discard == STREAM_DISCARD_OLD && c->max_msgs > 0 && msgs >= (uint64_t)c->max_msgs;
	if (is_subject_full && stream_inflight_evicted(s->stream, subject, &bytes)) return bytes;
	return (is_subject_full || is_stream_full) && msgs ? stream_inflight_bytes(s->stream) / msgs : 0;
}

/* Returns by how many bytes the message enlarges its stream: less than its size if it replaces older messages. */
static uint64_t stream_growth(const struct station *s, struct slice subject, uint64_t bytes)
{
	const struct stream_config *c = stream_config(s->stream);
	uint64_t growth = bytes - u64_min(bytes, replaced_bytes(s, subject));
	if (c->discard != STREAM_DISCARD_OLD || c->max_bytes <= 0) return growth;
	uint64_t max = (uint64_t)c->max_bytes;
	return u64_min(growth, max - u64_min(max, stream_inflight_bytes(s->stream)));
}

bool station_can_grow(const struct station *s, uint64_t bytes, enum js_error_id *id)
{
	enum stream_storage storage = storage_of(s);
	*id = JS_OK;
	if (is_over(s->stations->used[storage] + bytes, storage_limit(&s->stations->limits, storage)))
		*id = JS_INSUFFICIENT_RESOURCES;
	const struct station_account *a = s->store_account;
	uint64_t charge = account_charge(&a->limits, stream_config(s->stream), bytes);
	if (!account_can_grow(a, s->listing.tier, storage, charge)) *id = JS_ACCOUNT_RESOURCES;
	return *id == JS_OK;
}

bool station_has_capacity(const struct station *s, struct slice subject, uint64_t bytes, enum js_error_id *id)
{
	enum stream_storage storage = storage_of(s);
	*id = JS_OK;
	if (storage_limit(&s->stations->limits, storage) < 0 &&
		storage_limit(limits_of(s->store_account, s->listing.tier), storage) < 0)
		return true;
	return station_can_grow(s, stream_growth(s, subject, bytes), id);
}

bool stations_account_can_store(
	struct stations *t, const struct account *account, const struct stream_config *c, uint64_t bytes)
{
	return account_can_grow(
		stations_account(t, account), station_config_tier(c), c->storage, u64_min(bytes, INT64_MAX));
}

bool stations_can_store(struct stations *t, const struct account *account, const struct stream_config *c,
	uint64_t bytes, struct js_error *e)
{
	enum stream_storage storage = c->storage;
	bytes = u64_min(bytes, INT64_MAX);
	if (storage == STREAM_MEMORY && t->refuses_memory_streams) return memory_stream_refuse(e);
	if (!is_over(t->used[storage] + bytes, storage_limit(&t->limits, storage)) &&
		stations_account_can_store(t, account, c, bytes))
		return true;
	return js_error_set(e, storage == STREAM_MEMORY ? JS_MEMORY_RESOURCES : JS_STORAGE_RESOURCES, NULL);
}

bool station_can_store(const struct station *s, uint64_t bytes, enum js_error_id *id)
{
	return station_has_capacity(s, SLICE_NULL, bytes, id);
}

/* ---- reserved bytes ---- */

uint64_t station_config_reserved_bytes(const struct stream_config *c)
{
	uint64_t all = c->max_bytes > 0 ? (uint64_t)c->max_bytes : 0;
	return stream_config_is_tiered(c) ? u64_min(all, (uint64_t)c->stages.tier.local_max_bytes) : all;
}

struct reserved {
	uint64_t of_account, of_all, streams; /* of_account, streams: of the tier, if the account has it */
	bool changes_tier;
};

/* Returns the sums of all streams but the one with the name of this configuration, for its kind of storage. */
static struct reserved reserved_by_others(
	struct stations *t, const struct account *account, const struct stream_config *c)
{
	const struct station_account *a = stations_account(t, account);
	const struct station *s = stations_find_any(t, account->name, slice_of_str(c->name));
	const struct station_listing own =
		s && s->listing.storage == c->storage ? s->listing : (struct station_listing) { 0 };
	const struct station_tier *tier = tier_find(a, station_config_tier(c));
	if (tier) {
		bool is_in_tier = s && s->listing.tier == station_config_tier(c);
		return (struct reserved) { .of_account = tier->reserved[c->storage] - (is_in_tier ? own.reserved : 0),
			.of_all = t->reserved[c->storage] - own.reserved,
			.streams = tier->stream_count - is_in_tier,
			.changes_tier = s && !is_in_tier };
	}
	return (struct reserved) { .of_account = a->limits.counts_replicas ? a->reserved_by_replicas[c->storage] -
										     own.reserved_by_replicas
									   : a->reserved[c->storage] - own.reserved,
		.of_all = t->reserved[c->storage] - own.reserved,
		.streams = a->stream_count - (s != NULL) };
}

bool stations_may_have(struct stations *t, const struct account *account, const struct stream_config *c, bool is_new,
	uint64_t coming_streams, uint64_t coming_bytes, struct js_error *e)
{
	const struct station_account *a = stations_account(t, account);
	const struct station_limits *l = limits_of(a, station_config_tier(c));
	const struct reserved r = reserved_by_others(t, account, c);
	int64_t largest = c->storage == STREAM_MEMORY ? l->memory_max_stream_bytes : l->store_max_stream_bytes;
	if (a->limits.refused_replicas >> station_config_tier(c) & 1) return js_error_set(e, JS_NO_LIMITS, NULL);
	if ((is_new || r.changes_tier) && l->max_streams > 0 && r.streams + coming_streams >= (uint64_t)l->max_streams)
		return js_error_set(e, JS_STREAMS_MAX, NULL);
	if (l->max_consumers > 0 && c->max_consumers > l->max_consumers) return js_error_set(e, JS_CONSUMERS_MAX, NULL);
	if (l->max_bytes_required && c->max_bytes <= 0) return js_error_set(e, JS_MAX_BYTES_REQUIRED, NULL);
	enum js_error_id full = c->storage == STREAM_MEMORY ? JS_MEMORY_RESOURCES : JS_STORAGE_RESOURCES;
	/* In a cluster, placement checks the limits of the nodes that get a replica. */
	const struct memory_shortage shortage = raft_memory_shortage(t->groups, t->self);
	if (is_new && !t->relay && shortage.pressure != MEMORY_NORMAL) return memory_shortage_refuse(shortage, e);
	int64_t of_server = t->relay ? -1 : storage_limit(&t->limits, c->storage);
	/* a limit of 0 disables the storage: the stream could never store a message */
	bool is_disabled = storage_limit(l, c->storage) == 0 || of_server == 0;
	if ((is_new || r.changes_tier) && is_disabled) return js_error_set(e, full, NULL);
	if (is_new && !t->relay && c->storage == STREAM_MEMORY && t->refuses_memory_streams)
		return memory_stream_refuse(e);
	if (c->max_bytes <= 0) return true;
	if (largest > 0 && c->max_bytes > largest) return js_error_set(e, JS_STREAM_MAX_STREAM_BYTES, NULL);
	uint64_t bytes = station_config_reserved_bytes(c) + coming_bytes;
	if (is_over(r.of_account + account_charge(l, c, bytes), storage_limit(l, c->storage)) ||
		is_over(r.of_all + bytes, of_server))
		return js_error_set(e, full, NULL);
	return true;
}
