/* SPDX-License-Identifier: Apache-2.0 */
/* Storage limits of accounts and of the server (spec §3.3, §5.2). The bytes of stored messages and of those in
 * flight are counted per account, so that a publish is checked without a search. listing.c sums the bytes that
 * streams reserve with max_bytes. */
#include "station_internal.h"

#include "thebes/station_status.h"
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
	*a = (struct station_account) { .account = account, .limits = station_no_limits };
	a->subjects.seed = a->plain_names.seed = t->by_name.seed;
	mem_quota_init(&a->memory, t->memory, 0);
	map_put(&t->accounts, a);
	return a;
}

void stations_accounts_free(struct stations *t)
{
	struct station_account *a;
	for (size_t i = 0; (a = map_next(&t->accounts, &i)) != NULL;) mem_free(a);
	map_deinit(&t->accounts);
}

static bool consumers_update_limits(void *arg, struct station *s)
{
	(void)arg;
	consumers_limit(s->consumers, s->store_account->limits.max_consumers, s->store_account->limits.max_ack_pending,
		s->store_account->limits.max_request_batch);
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
			   old.max_request_batch != l->max_request_batch;
	if (has_changed) stations_each(t, account->name, consumers_update_limits, NULL);
}

const struct station_limits *stations_limits(struct stations *t, const struct account *account)
{
	return &stations_account(t, account)->limits;
}

/* ---- stored bytes ---- */

static enum stream_storage storage_of(const struct station *s) { return stream_config(s->stream)->storage; }

static uint64_t replicas_of(const struct stream_config *c)
{
	return c->num_replicas > 1 ? (uint64_t)c->num_replicas : 1;
}

void station_count(struct station *s)
{
	uint64_t dead_bytes =
		dead_letters_state(stream_dead_letters(s->stream))->bytes + s->dead_letters.inflight_bytes;
	uint64_t now =
		s->is_closing ? 0 : stream_inflight_bytes(s->stream) + dead_bytes + stream_delayed_bytes(s->stream);
	now -= u64_min(now, stream_released_bytes(s->stream));
	uint64_t *of_account = &s->store_account->used[storage_of(s)], *of_all = &s->stations->used[storage_of(s)];
	*of_account = *of_account - s->counted + now;
	*of_all = *of_all - s->counted + now;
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
	if (is_over(station_account_used(a, storage) + charge, storage_limit(&a->limits, storage)))
		*id = JS_ACCOUNT_RESOURCES;
	return *id == JS_OK;
}

bool station_has_capacity(const struct station *s, struct slice subject, uint64_t bytes, enum js_error_id *id)
{
	enum stream_storage storage = storage_of(s);
	*id = JS_OK;
	if (storage_limit(&s->stations->limits, storage) < 0 && storage_limit(&s->store_account->limits, storage) < 0)
		return true;
	return station_can_grow(s, stream_growth(s, subject, bytes), id);
}

bool stations_can_store(struct stations *t, const struct account *account, enum stream_storage storage, uint64_t bytes,
	struct js_error *e)
{
	const struct station_account *a = stations_account(t, account);
	bytes = u64_min(bytes, INT64_MAX);
	if (!is_over(t->used[storage] + bytes, storage_limit(&t->limits, storage)) &&
		!is_over(station_account_used(a, storage) + bytes, storage_limit(&a->limits, storage)))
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
	uint64_t of_account, of_all, streams;
};

/* Returns the sums of all streams but the one with the name of this configuration, for its kind of storage. */
static struct reserved reserved_by_others(
	struct stations *t, const struct account *account, const struct stream_config *c)
{
	const struct station_account *a = stations_account(t, account);
	const struct station *s = stations_find_any(t, account->name, slice_of_str(c->name));
	const struct station_listing own =
		s && s->listing.storage == c->storage ? s->listing : (struct station_listing) { 0 };
	return (struct reserved) { .of_account = a->limits.counts_replicas ? a->reserved_by_replicas[c->storage] -
										     own.reserved_by_replicas
									   : a->reserved[c->storage] - own.reserved,
		.of_all = t->reserved[c->storage] - own.reserved,
		.streams = a->stream_count - (s != NULL) };
}

bool stations_may_have(struct stations *t, const struct account *account, const struct stream_config *c, bool is_new,
	uint64_t coming_streams, uint64_t coming_bytes, struct js_error *e)
{
	const struct station_limits *l = stations_limits(t, account);
	const struct reserved r = reserved_by_others(t, account, c);
	int64_t largest = c->storage == STREAM_MEMORY ? l->memory_max_stream_bytes : l->store_max_stream_bytes;
	if (is_new && l->max_streams > 0 && r.streams + coming_streams >= (uint64_t)l->max_streams)
		return js_error_set(e, JS_STREAMS_MAX, NULL);
	if (l->max_consumers > 0 && c->max_consumers > l->max_consumers) return js_error_set(e, JS_CONSUMERS_MAX, NULL);
	if (c->num_replicas > 0 && c->num_replicas < 32 && l->refused_replicas >> c->num_replicas & 1)
		return js_error_set(e, JS_NO_LIMITS, NULL);
	if (l->max_bytes_required && c->max_bytes <= 0) return js_error_set(e, JS_MAX_BYTES_REQUIRED, NULL);
	enum js_error_id full = c->storage == STREAM_MEMORY ? JS_MEMORY_RESOURCES : JS_STORAGE_RESOURCES;
	/* In a cluster, placement checks the limits of the nodes that get a replica. */
	int64_t of_server = t->relay ? -1 : storage_limit(&t->limits, c->storage);
	/* a limit of 0 disables the storage: the stream could never store a message */
	bool is_disabled = storage_limit(l, c->storage) == 0 || of_server == 0;
	if (is_new && is_disabled) return js_error_set(e, full, NULL);
	if (c->max_bytes <= 0) return true;
	if (largest > 0 && c->max_bytes > largest) return js_error_set(e, JS_STREAM_MAX_STREAM_BYTES, NULL);
	uint64_t bytes = station_config_reserved_bytes(c) + coming_bytes;
	if (is_over(r.of_account + account_charge(l, c, bytes), storage_limit(l, c->storage)) ||
		is_over(r.of_all + bytes, of_server))
		return js_error_set(e, full, NULL);
	return true;
}
