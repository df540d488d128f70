/* SPDX-License-Identifier: Apache-2.0 */
/* The doctor's checks of memory. An account that has used up its share of the memory budget gets no error: its consumers
 * wait, or its connections are not read. So the doctor names the account, and what holds the memory.
 *
 * The largest streams of a full node are findings of their own, because not everyone who sees the node may see them. */
#include "checkup.h"

#include "thebes/consumer_tombstones.h"
#include "thebes/mqtt.h"
#include "thebes/stream/finished.h"
#include "thebes/stream/memory.h"

enum { DATA_WARNING_PERCENT = 90 }; /* of the data at which a node is full */
enum { LARGEST_STREAMS_MAX = 5, LISTED_STREAM_LIMIT_PARTS = 1000 };
enum { LARGE_STREAM_LIMIT_PARTS = 20, LARGEST_STREAM_PARTS = 10 };

/* ---- shares of accounts ---- */

static void finding_describe_deliveries(struct finding *f, const struct account *a, const char *node)
{
	buf_printf(&f->summary, "unacknowledged messages of account %.*s take ", SLICE_FMT(a->name));
	finding_print_bytes(&f->summary, a->memory.lasting_bytes);
	buf_printf(&f->summary,
		" on node %s, which is its share of memory_budget: the groups that hold most of it get new messages "
		"only as acknowledgements arrive",
		node);
	buf_append_str(&f->remedy,
		"find the groups with the most unacknowledged messages (`thebes group ls`, as a user of "
		"the account), and make their members acknowledge them, or remove these groups; or raise "
		"memory_budget");
}

static void finding_describe_traffic(struct finding *f, const struct account *a, const char *node)
{
	buf_printf(&f->summary, "messages in progress of account %.*s take ", SLICE_FMT(a->name));
	finding_print_bytes(&f->summary, a->memory.used_bytes);
	buf_printf(&f->summary,
		" on node %s, whose memory_budget is used up: its connections there are paused, and its slowest "
		"subscribers are closed",
		node);
	buf_append_str(&f->remedy, "find the slow subscriber (/connz?sort=pending) or disk, or raise memory_budget");
}

static void checkup_check_memory_share(struct checkup *k, const struct account *a)
{
	const char *node = k->walk.monitor->server_name;
	const bool is_paused = a->memory.used_bytes && mem_quota_is_full(&a->memory);
	struct finding f;
	if (!is_paused && !mem_quota_is_full_of_lasting(&a->memory)) return;
	if (!finding_init(&f, k, CHECK_memory_share_full, NULL)) return;

	f.account = a->name;
	f.part = node;
	if (is_paused)
		finding_describe_traffic(&f, a, node);
	else
		finding_describe_deliveries(&f, a, node);
	json_put_u64(&f.details, "used", mem_quota_total_bytes(&a->memory));
	json_put_u64(&f.details, "unacknowledged_bytes", a->memory.lasting_bytes);
	checkup_add(k, &f);
}

static void checkup_check_subscription_memory(struct checkup *k, const struct account *a)
{
	const char *node = k->walk.monitor->server_name;
	struct finding f;
	if (!account_has_too_many_subs(a) || !finding_init(&f, k, CHECK_subscription_memory, NULL)) return;

	f.account = a->name;
	f.part = node;
	buf_printf(
		&f.summary, "%zu subscriptions of account %.*s take about ", a->router.sub_count, SLICE_FMT(a->name));
	finding_print_bytes(&f.summary, a->router.sub_bytes);
	buf_printf(&f.summary,
		" on node %s. Memory is short, so its connections with many subscriptions get no further ones", node);
	buf_append_str(&f.remedy, "find the clients with the most subscriptions (/connz?sort=subs on each node), and "
				  "make them unsubscribe or disconnect; or raise the memory limit of all nodes");
	json_put_u64(&f.details, "subscriptions", a->router.sub_count);
	json_put_u64(&f.details, "bytes", a->router.sub_bytes);
	checkup_add(k, &f);
}

void checkup_check_memory_shares(struct checkup *k)
{
	LIST_EACH (at, &k->walk.monitor->auth->account_list) {
		const struct account *a = CONTAINER_OF(at, struct account, link);
		if (k->account.n && !slice_eq(buf_slice(&k->account), a->name)) continue;
		checkup_check_memory_share(k, a);
		checkup_check_subscription_memory(k, a);
	}
}

/* ---- the limit of the node ---- */

static bool memory_is_nearly_full(const struct memory_use *use)
{
	return use->pressure != MEMORY_NORMAL ||
	       (use->limit_bytes && use->data_bytes >= use->full_bytes / 100 * DATA_WARNING_PERCENT);
}

static void finding_describe_pressure(struct finding *f, const struct memory_use *use)
{
	if (use->pressure == MEMORY_EXHAUSTED) {
		buf_append_str(&f->summary, ", so all its streams refuse messages");
	} else if (f->is_critical) {
		buf_append_str(
			&f->summary, ", so streams with large indexes refuse messages, and no stream is created");
	} else {
		buf_append_str(&f->summary, "; from ");
		finding_print_bytes(&f->summary, use->full_bytes);
		buf_append_str(&f->summary, " on, streams with large indexes refuse messages");
	}
}

/* The state of MQTT belongs to the leader of its stream, not to the stream. */
static void finding_describe_mqtt_memory(struct finding *f, const struct monitor *m)
{
	const uint64_t bytes = mqtt_count(mqtt_of_api(m->store.api)).memory_bytes;
	if (bytes < m->memory_use->limit_bytes / LISTED_STREAM_LIMIT_PARTS) return;
	buf_append_str(&f->summary, ". MQTT sessions and retained messages take ");
	finding_print_bytes(&f->summary, bytes);
	json_put_u64(&f->details, "mqtt_bytes", bytes);
}

void checkup_check_memory_limit(struct checkup *k)
{
	const struct monitor *m = k->walk.monitor;
	const struct memory_use *use = m->memory_use;
	struct finding f;
	if (!memory_is_nearly_full(use) || !finding_init(&f, k, CHECK_memory_limit, NULL)) return;

	f.is_critical = use->pressure != MEMORY_NORMAL;
	buf_printf(&f.summary, "the memory of node %s is %s: data takes ", m->server_name,
		use->pressure == MEMORY_NORMAL ? "almost full" : "full");
	finding_print_bytes(&f.summary, use->data_bytes);
	buf_append_str(&f.summary, " of its limit of ");
	finding_print_bytes(&f.summary, use->limit_bytes);
	finding_describe_pressure(&f, use);
	finding_describe_mqtt_memory(&f, m);
	buf_append_str(&f.remedy, "raise the memory limit of all nodes, or empty one of the largest stations (the "
				  "findings stream_memory), as a user of its account: `thebes station purge NAME`");
	json_put_u64(&f.details, "used", use->data_bytes);
	json_put_u64(&f.details, "full_at", use->full_bytes);
	json_put_u64(&f.details, "anonymous", use->anonymous_bytes);
	json_put_u64(&f.details, "limit", use->limit_bytes);
	checkup_add(k, &f);
}

/* ---- the largest streams ---- */

struct largest_streams {
	uint64_t bytes[LARGEST_STREAMS_MAX]; /* in falling order */
};

static bool largest_streams_add(void *arg, struct station *s)
{
	struct largest_streams *largest = arg;
	uint64_t bytes = stream_memory_bytes(station_stream(s));
	for (unsigned i = 0; i < LARGEST_STREAMS_MAX; i++) {
		const uint64_t smaller = u64_min(bytes, largest->bytes[i]);
		largest->bytes[i] = u64_max(bytes, largest->bytes[i]);
		bytes = smaller;
	}
	return true;
}

/* Compares with the streams of all accounts, so that none is told to purge small streams for the large ones of another. */
static uint64_t checkup_large_stream_bytes(struct checkup *k)
{
	if (k->large_stream_bytes) return k->large_stream_bytes;
	const struct monitor *m = k->walk.monitor;
	struct largest_streams largest = { 0 };
	stations_each_by_age(m->store.stations, largest_streams_add, &largest);

	const uint64_t limit_bytes = m->memory_use->limit_bytes;
	const uint64_t among_largest =
		u64_max(largest.bytes[LARGEST_STREAMS_MAX - 1], largest.bytes[0] / LARGEST_STREAM_PARTS);
	k->large_stream_bytes = u64_max(u64_min(among_largest, limit_bytes / LARGE_STREAM_LIMIT_PARTS),
		limit_bytes / LISTED_STREAM_LIMIT_PARTS);
	return k->large_stream_bytes;
}

static void finding_advise_on_tombstones(struct finding *f, const struct station *s)
{
	struct tombstone_reader holder = {};
	const bool is_held = stream_tombstone_holder(station_stream(s), &holder);
	const struct slice group =
		is_held ? consumers_name_of_id(station_consumers(s), holder.consumer_id) : SLICE_NULL;
	if (holder.is_region) {
		buf_append_str(&f->remedy,
			"it keeps the tombstones of deleted keys until another region and its local groups have read "
			"them: "
			"see `thebes region status`, and run `thebes region forget` if that region is gone for good");
	} else if (group.n) {
		buf_printf(&f->remedy,
			"it keeps the tombstones of deleted keys until the group %.*s has acknowledged them: let it "
			"catch "
			"up, or remove it or its flow or mirror; ",
			SLICE_FMT(group));
		finding_print_command(f, "group ls", "");
		buf_append_str(&f->remedy, " shows its lag");
	} else {
		buf_append_str(&f->remedy, "delete unused keys, and keep their tombstones for a shorter time: ");
		finding_print_command(f, "station set", "--tombstone-age TIME");
	}
}

static void finding_describe_stream_memory(
	struct finding *f, const struct station *s, const struct stream_memory *memory)
{
	const uint64_t most = u64_max(u64_max(u64_max(memory->subjects, memory->duplicates), memory->consumers),
		u64_max(u64_max(memory->dead_letters, memory->timers), memory->jobs));
	if (most == memory->subjects && stream_config(station_stream(s))->stages.keys.is_on) {
		buf_append_str(&f->summary, ", mostly for its keys");
		finding_advise_on_tombstones(f, s);
	} else if (most == memory->subjects) {
		buf_append_str(&f->summary, ", mostly for its subjects or keys");
		buf_append_str(&f->remedy, "shorten its retention, or delete all its messages with ");
		finding_print_command(f, "station purge", "");
	} else if (most == memory->duplicates) {
		buf_append_str(&f->summary, ", mostly for detecting duplicates");
		buf_append_str(&f->remedy, "wait until its duplicate window has passed, or shorten that window");
	} else if (most == memory->dead_letters) {
		buf_append_str(&f->summary, ", mostly for its dead letters");
		buf_append_str(&f->remedy, "resend or remove the dead letters that ");
		finding_print_command(f, "dlq ls", "");
		buf_append_str(&f->remedy, " shows");
	} else if (most == memory->jobs) {
		buf_append_str(&f->summary, ", mostly for job ids and finished jobs");
		buf_append_str(&f->remedy, "let its jobs finish, and give an id only to jobs that need one");
	} else if (most == memory->consumers) {
		buf_append_str(&f->summary, ", mostly for its consumer groups");
		buf_append_str(&f->remedy, "remove the unused ones among those that ");
		finding_print_command(f, "group ls", "");
		buf_append_str(&f->remedy, " shows");
	} else {
		buf_append_str(&f->summary, ", mostly for messages with a delay or a time to live");
		buf_append_str(
			&f->remedy, "wait until they are due, or remove the station; a purge keeps delayed messages");
	}
}

void checkup_check_stream_memory(struct checkup *k, const struct walk_item *item)
{
	const struct monitor *m = k->walk.monitor;
	if (!memory_is_nearly_full(m->memory_use)) return;
	const struct stream_memory memory = stream_memory(station_stream(item->station));
	const uint64_t bytes = stream_memory_bytes(station_stream(item->station));
	struct finding f;
	if (bytes < checkup_large_stream_bytes(k) || !finding_init(&f, k, CHECK_stream_memory, item)) return;

	finding_print_place(&f.summary, &f);
	buf_append_str(&f.summary, " takes about ");
	finding_print_bytes(&f.summary, bytes);
	buf_printf(&f.summary, " of the memory of node %s", m->server_name);
	finding_describe_stream_memory(&f, item->station, &memory);
	finding_print_login(&f, k);
	json_put_u64(&f.details, "bytes", bytes);
	json_put_u64(&f.details, "subjects_bytes", memory.subjects);
	json_put_u64(&f.details, "duplicates_bytes", memory.duplicates);
	json_put_u64(&f.details, "dead_letters_bytes", memory.dead_letters);
	json_put_u64(&f.details, "jobs_bytes", memory.jobs);
	json_put_u64(&f.details, "consumers_bytes", memory.consumers);
	json_put_u64(&f.details, "timers_bytes", memory.timers);
	checkup_add(k, &f);
}

void checkup_check_evictions(struct checkup *k, const struct walk_item *item)
{
	const struct early_evictions early = stream_early_evictions(station_stream(item->station));
	struct finding f;
	if (early.count == 0 || early.last_ns == 0 || checkup_age_ns(k, early.last_ns) > SECONDS(3600)) return;
	if (!finding_init(&f, k, CHECK_results_evicted, item)) return;

	finding_print_place(&f.summary, &f);
	buf_printf(&f.summary, " has evicted %llu finished job%s before --keep-finished was over, because %s",
		(unsigned long long)early.count, early.count == 1 ? "" : "s", eviction_cause_text(early.cause));
	buf_printf(&f.remedy, "%s, or shorten --keep-finished; this is shown for an hour",
		early.cause == EVICTION_FOR_DISK ? "add disk space"
		: early.cause == EVICTION_FOR_MEMORY
			? "raise memory_budget"
			: "add partitions, remove results with `thebes job rm` once they are read");
	json_put_u64(&f.details, "evicted", early.count);
	checkup_add(k, &f);
}
