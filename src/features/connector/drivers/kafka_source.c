/* SPDX-License-Identifier: Apache-2.0 */
/* Reads all partitions of a topic from the offsets that Thebes has stored. It joins no consumer group, so no rebalancing can
 * move or repeat a partition.
 *
 * Each connection begins with kafka_offsets_check, and reads the last record of each partition once more, to compare it with
 * its fingerprint. So the source connects again whenever it doubts its offsets, and also for a new pace. */
#include <inttypes.h>

#include "kafka.h"

enum {
	REFRESH_S = 5, /* between looks for new partitions, which also show that the cluster is down */
	TICK_S = 1,    /* between reports of the lag */
	REST_S = 10,   /* without a read, after which the source disconnects */
};

/* ---- connecting ---- */

static bool partition_start(struct driver *d, size_t partition)
{
	struct kafka *k = d->state;
	const int64_t fingerprint_end = k->position.fingerprints[partition].end;
	int64_t offset = fingerprint_end ? fingerprint_end : k->position.offsets[partition];
	if (offset > k->partitions[partition].first) offset--;
	if (k->lib.rd_kafka_consume_start_queue(k->topic, (int32_t)partition, offset, k->queue) == 0) return true;
	return kafka_fail(d, "a partition cannot be read", k->lib.rd_kafka_last_error());
}

static bool source_start(struct driver *d, bool is_from_end)
{
	struct kafka *k = d->state;
	if (!kafka_offsets_check(d, is_from_end)) return false;
	k->queue = k->lib.rd_kafka_queue_new(k->client);
	for (size_t i = 0; i < k->partition_count; i++)
		if (!partition_start(d, i)) return false;
	k->load = (struct kafka_load) { 0 };
	k->refresh_at_ms = driver_deadline_ms(REFRESH_S);
	k->tick_at_ms = driver_deadline_ms(TICK_S);
	k->rest_at_ms = driver_deadline_ms(REST_S);
	return true;
}

/* Frees the records that were read ahead. */
static void source_disconnect(struct kafka *k)
{
	if (k->held) k->lib.rd_kafka_message_destroy(k->held);
	for (size_t i = 0; i < k->partition_count; i++) (void)k->lib.rd_kafka_consume_stop(k->topic, (int32_t)i);
	k->lib.rd_kafka_queue_destroy(k->queue);
	k->lib.rd_kafka_topic_destroy(k->topic);
	k->lib.rd_kafka_destroy_flags(k->client, RD_KAFKA_DESTROY_F_NO_CONSUMER_CLOSE);
	k->held = NULL;
	k->queue = NULL;
	k->topic = NULL;
	k->client = NULL;
	k->needs_reconnect = false;
	k->needs_commit = k->synced.count > 0; /* the last commit may not have been sent */
}

bool kafka_seek(struct driver *d, struct slice position)
{
	return kafka_offsets_load(d, position) &&
	       source_start(d, !position.n && strcmp(connector_option(d->definition, "start"), "latest") == 0);
}

/* ---- records ---- */

static void header_add_number(struct buf *block, struct slice name, uint64_t value)
{
	char text[U64_TEXT_MAX];
	connector_header_add(block, name, slice_of(text, u64_text(text, value)));
}

/* A header with the name of a record's field gets a prefix, as one of NATS does. */
static void header_add_foreign(struct buf *block, const char *name, const void *value, size_t bytes)
{
	struct buf renamed = { 0 };
	struct slice key = slice_of_str(name);
	if (kafka_header_is_field(key)) {
		buf_printf(&renamed, "Origin-%s", name);
		key = buf_slice(&renamed);
	}
	if (value)
		connector_header_add(block, key, slice_of(value, bytes));
	else
		connector_header_add_null(block, key);
	buf_deinit(&renamed);
}

static void record_describe(struct driver *d, const rd_kafka_message_t *record, struct buf *block)
{
	struct kafka *k = d->state;
	rd_kafka_headers_t *headers = NULL;
	const char *name = NULL;
	const void *value = NULL;
	size_t bytes = 0;
	const int64_t time_ms = k->lib.rd_kafka_message_timestamp(record, NULL);
	connector_header_add(block, SLICE("Kafka-Topic"), slice_of_str(d->definition->resource));
	header_add_number(block, SLICE("Kafka-Partition"), (uint64_t)record->partition);
	header_add_number(block, SLICE(FLOW_RECORD_HEADER), (uint64_t)record->offset);
	if (time_ms >= 0) header_add_number(block, SLICE("Kafka-Timestamp"), (uint64_t)time_ms);
	if (!record->payload) connector_header_add(block, SLICE(FLOW_TOMBSTONE_HEADER), SLICE("true"));
	if (record->key) kafka_key_to_header(block, slice_of(record->key, record->key_len));
	if (k->lib.rd_kafka_message_headers(record, &headers)) return;
	for (size_t i = 0; !k->lib.rd_kafka_header_get_all(headers, i, &name, &value, &bytes); i++)
		header_add_foreign(block, name, value, bytes);
}

static struct kafka_fingerprint record_fingerprint(const struct kafka *k, const rd_kafka_message_t *record)
{
	uint8_t time[sizeof(uint64_t)];
	le64_put(time, (uint64_t)k->lib.rd_kafka_message_timestamp(record, NULL));
	uint32_t digest = crc32c(0, time, sizeof time);
	if (record->key) digest = crc32c(digest, record->key, record->key_len);
	if (record->payload) digest = crc32c(digest, record->payload, record->len);
	return (struct kafka_fingerprint) { record->offset + 1, digest };
}

/* The held record is before the position. Without a fingerprint, as with `start=latest`, it becomes the fingerprint. */
static bool record_compare(struct driver *d, size_t partition)
{
	struct kafka *k = d->state;
	const struct kafka_fingerprint found = record_fingerprint(k, k->held);
	struct kafka_fingerprint *fingerprint = &k->position.fingerprints[partition];
	if (fingerprint->end == 0) {
		*fingerprint = found;
		k->has_moved = true;
	}
	if (found.end < fingerprint->end || (found.end == fingerprint->end && found.digest == fingerprint->digest))
		return true;
	kafka_offsets_rewind(d, partition, "it has other records now");
	(void)k->lib.rd_kafka_consume_stop(k->topic, (int32_t)partition);
	return partition_start(d, partition);
}

/* Returns false if the batch is full. */
static bool record_emit(struct driver *d, size_t partition, struct buf *block)
{
	struct kafka *k = d->state;
	const rd_kafka_message_t *record = k->held;
	buf_clear(block);
	record_describe(d, record, block);
	if (!driver_emit(d, buf_slice(block), slice_of(record->payload, record->len))) return false;
	k->position.offsets[partition] = record->offset + 1;
	k->position.fingerprints[partition] = record_fingerprint(k, record);
	k->partitions[partition].is_at_end = false;
	k->has_moved = true;
	k->load.record_count++;
	k->load.head_bytes += block->n;
	k->load.value_bytes += record->len;
	return true;
}

/* The position passes the markers of transactions and aborted records, which are neither lag nor a gap. */
static void partition_note_end(struct kafka *k, size_t partition, int64_t end)
{
	k->has_moved |= end > k->position.offsets[partition];
	k->position.offsets[partition] = end;
	k->partitions[partition].is_at_end = true;
}

/* Emits the held record, or handles the event in its place. The record stays held if the batch is full. */
static bool record_handle(struct driver *d, struct buf *block)
{
	struct kafka *k = d->state;
	const rd_kafka_message_t *record = k->held;
	const size_t partition = (size_t)record->partition;
	const bool is_end = record->err == RD_KAFKA_RESP_ERR__PARTITION_EOF;
	const bool is_refusal = record->err == RD_KAFKA_RESP_ERR__AUTO_OFFSET_RESET;
	/* The library takes answers with only empty batches for a sign of a large record, and continues behind them. */
	const bool is_harmless = record->err == RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE;
	if ((record->err && !is_end && !is_refusal && !is_harmless) || partition >= k->partition_count)
		return driver_fail(d, "topic %s, partition %" PRId32 ": %s", d->definition->resource, record->partition,
			record->err ? k->lib.rd_kafka_message_errstr(record) : "it was not requested");
	const bool is_old = record->offset < k->position.offsets[partition];
	if (is_refusal || (is_end && is_old)) {
		k->needs_reconnect = k->expects_gap = true;
	} else if (is_end) {
		partition_note_end(k, partition, record->offset);
	} else if (!record->err && record->offset >= 0 && record->offset < INT64_MAX) {
		if (is_old && !record_compare(d, partition)) return false;
		if (!is_old && !record_emit(d, partition, block)) return true;
	}
	k->lib.rd_kafka_message_destroy(k->held);
	k->held = NULL;
	return true;
}

static bool records_read(struct driver *d, struct buf *scratch)
{
	struct kafka *k = d->state;
	for (int i = 0; i < FLOW_SOURCE_MSGS_MAX && !k->needs_reconnect; i++) {
		if (!k->held) k->held = k->lib.rd_kafka_consume_queue(k->queue, i == 0 ? DRIVER_READ_MS : 0);
		k->load.has_starved |= !k->held;
		if (!k->held) break;
		if (i == 0)
			k->load.queued_count_max =
				u64_max(k->load.queued_count_max, 1 + k->lib.rd_kafka_queue_length(k->queue));
		if (!record_handle(d, scratch)) return false;
		if (k->held) break;
	}
	return true;
}

/* ---- periodic work ---- */

static void offsets_commit(struct driver *d)
{
	struct kafka *k = d->state;
	rd_kafka_topic_partition_list_t *list = k->lib.rd_kafka_topic_partition_list_new((int)k->synced.count);
	for (size_t i = 0; i < k->synced.count; i++)
		k->lib.rd_kafka_topic_partition_list_add(list, d->definition->resource, (int32_t)i)->offset =
			k->synced.offsets[i];
	k->needs_commit = k->lib.rd_kafka_commit(k->client, list, true) != RD_KAFKA_RESP_ERR_NO_ERROR;
	k->lib.rd_kafka_topic_partition_list_destroy(list);
}

static bool source_refresh(struct driver *d)
{
	struct kafka *k = d->state;
	const bool has_problem = k->has_problem;
	size_t count = 0;
	if (!kafka_count_partitions(d, &count)) return false;
	k->has_problem = false;
	k->needs_reconnect = count != k->partition_count;
	if (has_problem && !k->needs_reconnect && !kafka_ask_leaders(d, count, RD_KAFKA_OFFSET_END, NULL)) return false;
	if (k->needs_commit) offsets_commit(d);
	k->refresh_at_ms = driver_deadline_ms(REFRESH_S);
	return true;
}

/* Each answer to a fetch has the ends of its partitions, so this sends no request. */
static void kafka_report_lag(struct driver *d)
{
	struct kafka *k = d->state;
	int64_t lag = 0, behind = 0, first = 0, end = 0;
	for (size_t i = 0; i < k->partition_count; i++) {
		struct kafka_partition *p = &k->partitions[i];
		if (!k->lib.rd_kafka_get_watermark_offsets(
			    k->client, d->definition->resource, (int32_t)i, &first, &end) &&
			end >= 0)
			p->end = end;
		lag = kafka_lag_add(lag, k->position.offsets[i], p->end);
		if (!p->is_at_end) behind = kafka_lag_add(behind, k->position.offsets[i], p->end);
	}
	k->load.behind_count = (uint64_t)behind;
	driver_set_lag(d, (struct source_lag) { lag, -1, -1 });
}

static void source_adjust_pace(struct driver *d)
{
	struct kafka *k = d->state;
	const bool is_tick = driver_clock_ms() >= k->tick_at_ms;
	if (is_tick) kafka_report_lag(d);
	k->needs_reconnect |= kafka_pace_adjust(&k->pace, &k->load);
	if (!is_tick) return;
	k->load = (struct kafka_load) { 0 };
	k->tick_at_ms = driver_deadline_ms(TICK_S);
}

/* ---- operations ---- */

bool kafka_read(struct driver *d)
{
	struct kafka *k = d->state;
	struct buf scratch = { 0 };
	if (!k->client && (!kafka_connect(d) || !source_start(d, false))) return false;
	(void)k->lib.rd_kafka_poll(k->client, 0);
	const bool is_fine = (driver_clock_ms() < k->refresh_at_ms || source_refresh(d)) && records_read(d, &scratch);
	if (is_fine && k->has_moved) {
		buf_clear(&scratch);
		kafka_position_encode(&scratch, &k->position);
		driver_set_position(d, buf_slice(&scratch));
		k->has_moved = false;
	}
	buf_deinit(&scratch);
	if (!is_fine) return false;
	source_adjust_pace(d);
	k->rest_at_ms = driver_deadline_ms(REST_S);
	if (k->needs_reconnect) source_disconnect(k);
	return true;
}

/* While the flow waits, the library fetches nothing, and would not notice that the topic is created again. */
void kafka_source_idle(struct driver *d)
{
	struct kafka *k = d->state;
	if (driver_clock_ms() >= k->rest_at_ms) {
		source_disconnect(k);
		k->pace = kafka_first_pace;
	} else if (k->needs_commit) {
		offsets_commit(d);
	}
}

bool kafka_synced(struct driver *d, struct slice position)
{
	struct kafka *k = d->state;
	const char *group = connector_option(d->definition, "group");
	if (group && group[0]) k->needs_commit = kafka_position_decode(&k->synced, position);
	return true;
}
