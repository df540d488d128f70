/* SPDX-License-Identifier: Apache-2.0 */
/* A station has no limit unless somebody gives it one, so it grows until the disk or a storage limit is full. The doctor
 * predicts that. The growing stations are findings of their own, because not everyone who sees a node may see them. */
#include "checkup.h"

#include "thebes/log_space.h"
#include "thebes/station_growth.h"
#include "thebes/station_sizes.h"

enum { GROWING_STREAM_PARTS = 10 }; /* a listed stream has a tenth of the growth */

static const char *const node_settings[] = {
	[STREAM_FILE] = "jetstream.max_file_store", [STREAM_MEMORY] = "jetstream.max_memory_store"
};
static const char *const storage_names[] = { [STREAM_FILE] = "file", [STREAM_MEMORY] = "memory" };

/* The disk, or what a limit allows. */
struct capacity {
	uint64_t used, limit; /* limit 0: there is none */
	uint64_t rate;        /* of its streams, in bytes an hour */
	uint64_t full_in_ns;  /* 0: not within DISK_WARNING_NS */
};

static bool capacity_is_short(struct capacity c)
{
	return c.full_in_ns || reaches_percent(c.used, c.limit, FULL_WARNING_PERCENT);
}

/* `account` is NULL for the limit of the node. */
static struct capacity capacity_of_limit(
	const struct checkup *k, const struct account *account, enum stream_storage storage)
{
	struct stations *t = k->walk.monitor->store.stations;
	const uint64_t used =
		account ? stations_used_bytes(t, account, storage) + stations_remote_bytes(t, account, storage)
			: t->used[storage];
	if (used == 0) return (struct capacity) { 0 };
	const struct station_limits *limits = account ? stations_limits(t, account) : &t->limits;
	const int64_t limit = storage == STREAM_MEMORY ? limits->max_memory : limits->max_store;
	if (limit <= 0) return (struct capacity) { 0 };

	struct capacity c = { used, (uint64_t)limit, stations_growth_rate(t, account, storage), 0 };
	const double left_s = c.rate && used < c.limit ? (double)(c.limit - used) * 3600 / (double)c.rate : -1;
	if (left_s >= 0 && left_s < (double)DISK_WARNING_NS / (double)NS_PER_S) c.full_in_ns = SECONDS(left_s + 1);
	return c;
}

static struct capacity capacity_of_disk(const struct checkup *k)
{
	const struct monitor *m = k->walk.monitor;
	const struct log_space space = log_space(m->store.log);
	return (struct capacity) { .used = space.total_bytes - u64_min(space.total_bytes, space.usable_bytes),
		.limit = space.total_bytes,
		.rate = stations_growth_rate(m->store.stations, NULL, STREAM_FILE),
		.full_in_ns = space.full_in_ns < DISK_WARNING_NS ? space.full_in_ns : 0 };
}

/* ---- limits ---- */

static void finding_describe_capacity(struct finding *f, struct capacity c, const char *limit)
{
	f->is_critical = reaches_percent(c.used, c.limit, FULL_CRITICAL_PERCENT) ||
			 (c.full_in_ns && c.full_in_ns < DISK_CRITICAL_NS);
	finding_print_bytes(&f->summary, c.used);
	buf_append_str(&f->summary, " of the ");
	finding_print_bytes(&f->summary, c.limit);
	buf_printf(&f->summary, " that %s allows", limit);
	json_put_u64(&f->details, "used", c.used);
	json_put_u64(&f->details, "limit", c.limit);
	if (!c.full_in_ns) return;

	buf_append_str(&f->summary, ", and will reach it in about ");
	finding_print_duration(&f->summary, c.full_in_ns);
	json_put_u64(&f->details, "full_in", c.full_in_ns);
}

static void check_node_limit(struct checkup *k, enum stream_storage storage)
{
	const struct capacity c = capacity_of_limit(k, NULL, storage);
	struct finding f;
	if (!capacity_is_short(c) || !finding_init(&f, k, CHECK_storage_limit, NULL)) return;

	f.part = node_settings[storage];
	buf_printf(&f.summary, "messages on node %s take ", k->walk.monitor->server_name);
	finding_describe_capacity(&f, c, f.part);
	buf_printf(&f.remedy,
		"raise %s, or shorten the retention of the largest stations (`thebes station ls`, as a user of their "
		"account)",
		f.part);
	checkup_add(k, &f);
}

static void check_account_limit(struct checkup *k, const struct account *a, enum stream_storage storage)
{
	const struct capacity c = capacity_of_limit(k, a, storage);
	struct finding f;
	if (!capacity_is_short(c) || !finding_init(&f, k, CHECK_account_storage_limit, NULL)) return;

	f.account = a->name;
	f.part = storage_names[storage];
	buf_printf(&f.summary, "messages of account %.*s in %s storage take ", SLICE_FMT(a->name), f.part);
	finding_describe_capacity(&f, c, "its quota");
	buf_append_str(&f.remedy,
		"shorten the retention of the largest stations (`thebes station ls`, as a user of the "
		"account), or have the account's quota raised");
	checkup_add(k, &f);
}

void checkup_check_storage_limits(struct checkup *k)
{
	check_node_limit(k, STREAM_FILE);
	check_node_limit(k, STREAM_MEMORY);
	LIST_EACH (at, &k->walk.monitor->auth->account_list) {
		const struct account *a = CONTAINER_OF(at, struct account, link);
		if (k->account.n && !slice_eq(buf_slice(&k->account), a->name)) continue;
		check_account_limit(k, a, STREAM_FILE);
		check_account_limit(k, a, STREAM_MEMORY);
	}
}

/* ---- the streams that grow ---- */

static bool capacity_is_filled_by(struct capacity c, uint64_t rate)
{
	return capacity_is_short(c) && rate >= c.rate / GROWING_STREAM_PARTS;
}

/* Returns what the stream fills, and sets *c; NULL if there is enough space, or it has no large part in the growth. */
static const char *growth_find_shortage(const struct checkup *k, const struct walk_item *item, struct capacity *c)
{
	const struct stream_config *config = item->stream->config;
	const struct account *account = station_account(item->station);
	const uint64_t rate = station_growth_rate(item->station);
	const bool counts_replicas = stations_limits(k->walk.monitor->store.stations, account)->counts_replicas;

	*c = capacity_of_limit(k, account, config->storage);
	if (capacity_is_filled_by(*c, counts_replicas ? rate * u64_max((uint64_t)config->num_replicas, 1) : rate))
		return "its account's quota";
	*c = capacity_of_limit(k, NULL, config->storage);
	if (capacity_is_filled_by(*c, rate)) return node_settings[config->storage];
	*c = capacity_of_disk(k);
	return config->storage == STREAM_FILE && capacity_is_filled_by(*c, rate) ? "the disk" : NULL;
}

static void finding_advise_limit(struct finding *f, const struct stream_config *config)
{
	if (config->retention != STREAM_LIMITS) {
		buf_append_str(&f->remedy, "it keeps messages until they are acknowledged: start more members of the "
					   "groups that are behind, which ");
		finding_print_command(f, "group ls", "");
		buf_append_str(&f->remedy, " shows");
	} else if (config->stages.keys.is_on || config->max_msgs_per_subject > 0) {
		buf_append_str(&f->remedy, "it keeps a value for each key: add space, or delete the unused keys");
	} else {
		buf_append_str(&f->remedy, "add space, or let it remove old messages: ");
		finding_print_command(f, "station set", "--max-age TIME");
	}
}

void checkup_check_growth(struct checkup *k, const struct walk_item *item)
{
	const uint64_t rate = station_growth_rate(item->station);
	struct capacity c;
	const char *filled = rate ? growth_find_shortage(k, item, &c) : NULL;
	struct finding f;
	if (!filled || !finding_init(&f, k, CHECK_station_growing, item)) return;

	finding_print_place(&f.summary, &f);
	buf_append_str(&f.summary, " grows by ");
	finding_print_bytes(&f.summary, rate);
	buf_printf(&f.summary, " an hour, and on node %s %s ", k->walk.monitor->server_name, filled);
	buf_append_str(&f.summary, c.full_in_ns ? "will be full in about " : "is almost full");
	if (c.full_in_ns) finding_print_duration(&f.summary, c.full_in_ns);
	finding_advise_limit(&f, item->stream->config);
	finding_print_login(&f, k);
	json_put_u64(&f.details, "bytes_per_hour", rate);
	if (c.full_in_ns) json_put_u64(&f.details, "full_in", c.full_in_ns);
	checkup_add(k, &f);
}
