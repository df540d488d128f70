/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the position of a Kafka source with what the partitions have: its gaps and its lag. */
#include <inttypes.h>

#include "kafka.h"

/* Sets *is_foreign if the offsets were those of another cluster. The position then has none. */
static bool position_take(struct driver *d, struct slice stored, bool *is_foreign)
{
	struct kafka *k = d->state;
	char *id = k->lib.rd_kafka_clusterid(k->client, DRIVER_CONNECT_S * 1000);
	if (!id) return driver_fail(d, "the brokers do not report their cluster's id");
	const uint32_t cluster = crc32c(0, id, strlen(id));
	k->lib.rd_kafka_mem_free(k->client, id);
	if (stored.n && !kafka_position_decode(&k->position, stored))
		return driver_fail(d, "the stored position is not one of Kafka: remove the flow and add it again");
	*is_foreign = stored.n && k->position.cluster != cluster;
	if (*is_foreign) k->position.count = 0;
	k->position.cluster = cluster;
	return true;
}

bool kafka_offsets_load(struct driver *d, struct slice position)
{
	bool is_foreign = false;
	if (!position_take(d, position, &is_foreign)) return false;
	if (is_foreign)
		driver_missed(d, 0,
			"the stored offsets belong to another Kafka cluster, so the topic is read from its beginning");
	return true;
}

/* It also shows that the leaders can be reached: the library would keep trying in silence. */
static bool partitions_ask(struct driver *d)
{
	struct kafka *k = d->state;
	int64_t firsts[KAFKA_PARTITIONS_MAX], ends[KAFKA_PARTITIONS_MAX];
	size_t count = 0;
	if (!kafka_count_partitions(d, &count)) return false;
	if (count > KAFKA_PARTITIONS_MAX)
		return driver_fail(
			d, "the topic has %zu partitions; a source reads at most %d", count, KAFKA_PARTITIONS_MAX);
	k->has_problem = false;
	if (!kafka_ask_leaders(d, count, RD_KAFKA_OFFSET_BEGINNING, firsts) ||
		!kafka_ask_leaders(d, count, RD_KAFKA_OFFSET_END, ends))
		return false;
	for (size_t i = 0; i < count; i++) k->partitions[i] = (struct kafka_partition) { firsts[i], ends[i], false };
	k->partition_count = count;
	return true;
}

static void position_move(struct kafka *k, size_t partition, int64_t offset)
{
	k->position.offsets[partition] = offset;
	k->position.fingerprints[partition] = (struct kafka_fingerprint) { 0 };
	k->has_moved = true;
}

/* A broker's list of partitions may be out of date. So the offsets of missing ones are dropped only here, when a partition
 * has shown that the topic is another one. */
void kafka_offsets_rewind(struct driver *d, size_t partition, const char *finding)
{
	struct kafka *k = d->state;
	driver_missed(d, 0,
		"topic %s, partition %zu: %s, but was read up to offset %" PRId64
		". It was truncated or created again, and is read from its beginning",
		d->definition->resource, partition, finding, k->position.offsets[partition]);
	position_move(k, partition, k->partitions[partition].first);
	k->position.count = k->partition_count;
	k->expects_gap = false;
}

/* The end of a partition counts only after a broker has refused an offset, because a new leader may report an earlier one. */
static void partition_check(struct driver *d, size_t partition, bool was_refused)
{
	struct kafka *k = d->state;
	const struct kafka_partition *p = &k->partitions[partition];
	const int64_t next = k->position.offsets[partition];
	if (next < p->first) {
		driver_missed(d, (uint64_t)(p->first - next),
			"topic %s, partition %zu: Kafka removed the offsets %" PRId64 " to %" PRId64
			" before they were read",
			d->definition->resource, partition, next, p->first - 1);
		position_move(k, partition, p->first);
		k->expects_gap = false;
	} else if (was_refused && next > p->end && next > p->first) {
		struct buf finding = { 0 };
		buf_printf(&finding, "it ends at offset %" PRId64, p->end);
		kafka_offsets_rewind(d, partition, buf_str(&finding));
		buf_deinit(&finding);
	} else if (k->position.fingerprints[partition].end <= p->first) {
		k->position.fingerprints[partition] = (struct kafka_fingerprint) { 0 };
	}
}

/* A new partition gets an offset before it is read, so that a gap can be noticed later. */
bool kafka_offsets_check(struct driver *d, bool is_from_end)
{
	struct kafka *k = d->state;
	const bool was_refused = k->expects_gap;
	if (!partitions_ask(d)) return false;
	for (; k->position.count < k->partition_count; k->position.count++) {
		const struct kafka_partition *p = &k->partitions[k->position.count];
		position_move(k, k->position.count, is_from_end && p->end > p->first ? p->end : p->first);
	}
	for (size_t i = 0; i < k->partition_count; i++) partition_check(d, i, was_refused);
	if (k->partition_count < k->position.count)
		driver_log(d, "the topic has %zu partitions, but had %zu", k->partition_count, k->position.count);
	return !k->expects_gap ||
	       driver_fail(d, "topic %s: a broker has refused an offset that it has", d->definition->resource);
}

bool kafka_measure(struct driver *d, struct slice position)
{
	struct kafka *k = d->state;
	const bool is_from_end = position.n == 0 && strcmp(connector_option(d->definition, "start"), "latest") == 0;
	bool is_foreign = false;
	int64_t lag = 0;
	if (!position_take(d, position, &is_foreign) || !partitions_ask(d)) return false;
	for (size_t i = 0; i < k->partition_count && !is_from_end; i++) {
		const struct kafka_partition *p = &k->partitions[i];
		int64_t next = i < k->position.count ? k->position.offsets[i] : p->first;
		if (next < p->first || next > p->end) next = p->first;
		lag = kafka_lag_add(lag, next, p->end);
	}
	driver_set_lag(d, (struct source_lag) { lag, -1, -1 });
	return true;
}
