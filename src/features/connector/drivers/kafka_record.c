/* SPDX-License-Identifier: Apache-2.0 */
/* The stored form of a Kafka source's position, its pace, and the way of a record's key through headers. */
#include "kafka.h"
#include "thebes/station_keys.h"
#include "thebes/wire.h"

/* ---- the position ---- */

/* Version 1, which is only read: the version, the cluster's checksum, and an offset for each partition.
 * Version 2: the number of partitions comes before the offsets. Behind them, each of the first partitions has the distance
 * from its fingerprint's record to its offset (0: no fingerprint), and the fingerprint's digest. */
enum {
	PLAIN_VERSION = 1,
	FINGERPRINTS_VERSION = 2,
	HEAD_BYTES = 5,
	COUNT_BYTES = 4,
	OFFSET_BYTES = 8,
	FINGERPRINT_BYTES = 8
};
static_assert(HEAD_BYTES + COUNT_BYTES + OFFSET_BYTES * KAFKA_PARTITIONS_MAX <= FLOW_POSITION_BYTES_MAX,
	"a position must fit");

static size_t position_fingerprint_count(const struct kafka_position *position)
{
	const size_t room = FLOW_POSITION_BYTES_MAX - HEAD_BYTES - COUNT_BYTES - OFFSET_BYTES * position->count;
	return size_min(position->count, room / FINGERPRINT_BYTES);
}

void kafka_position_encode(struct buf *to, const struct kafka_position *position)
{
	buf_append_byte(to, FINGERPRINTS_VERSION);
	buf_append_le32(to, position->cluster);
	buf_append_le32(to, (uint32_t)position->count);
	for (size_t i = 0; i < position->count; i++) buf_append_le64(to, (uint64_t)position->offsets[i]);
	for (size_t i = 0; i < position_fingerprint_count(position); i++) {
		const struct kafka_fingerprint *fingerprint = &position->fingerprints[i];
		ASSERT(fingerprint->end <= position->offsets[i]);
		const bool fits = fingerprint->end && position->offsets[i] - fingerprint->end < UINT32_MAX;
		buf_append_le32(to, fits ? (uint32_t)(position->offsets[i] - fingerprint->end + 1) : 0);
		buf_append_le32(to, fits ? fingerprint->digest : 0);
	}
}

bool kafka_position_decode(struct kafka_position *position, struct slice bytes)
{
	if (bytes.n < HEAD_BYTES || (bytes.p[0] != PLAIN_VERSION && bytes.p[0] != FINGERPRINTS_VERSION)) return false;
	const bool has_fingerprints = bytes.p[0] == FINGERPRINTS_VERSION;
	const size_t head_bytes = HEAD_BYTES + (has_fingerprints ? COUNT_BYTES : 0);
	if (bytes.n < head_bytes) return false;
	const struct slice rest = slice_from(bytes, head_bytes);
	const size_t count = has_fingerprints ? le32_get(bytes.p + HEAD_BYTES) : rest.n / OFFSET_BYTES;
	if (count > KAFKA_PARTITIONS_MAX) return false;
	position->cluster = le32_get(bytes.p + 1);
	position->count = count;
	const size_t fingerprint_count = has_fingerprints ? position_fingerprint_count(position) : 0;
	if (rest.n != OFFSET_BYTES * count + FINGERPRINT_BYTES * fingerprint_count) return false;
	for (size_t i = 0; i < count; i++) {
		const int64_t offset = (int64_t)le64_get(rest.p + OFFSET_BYTES * i);
		const uint64_t fingerprint =
			i < fingerprint_count ? le64_get(rest.p + OFFSET_BYTES * count + FINGERPRINT_BYTES * i) : 0;
		const uint32_t distance = (uint32_t)fingerprint;
		if (offset < distance || (fingerprint && !distance)) return false;
		position->offsets[i] = offset;
		position->fingerprints[i] = (struct kafka_fingerprint) { distance ? offset - distance + 1 : 0,
			(uint32_t)(fingerprint >> 32) };
	}
	return true;
}

/* ---- the pace ----
 *
 * The library decompresses each answer at once, to thousands of times its size at worst, and limits its queue only by the
 * number of records and the size of their values. So a source begins with small answers, which hold at least one batch of a
 * producer, and with a short queue. Each grows only while it slows the source down and takes little memory. */

enum {
	FETCH_BYTES_MIN = 8 * 1024,
	FETCH_BYTES_MAX = 512 * 1024,
	FETCH_GROWTH = 8,
	QUEUED_COUNT_MIN = 16,
	QUEUED_COUNT_MAX = 100 * 1000,
	RECORD_OVERHEAD_BYTES = 400, /* in the library */
	BEHIND_COUNT_MIN = 500,
};
#define HEADS_BYTES (48 * MIB) /* of all records in the queue */
#define FAST_BYTES (32 * MIB)  /* in a second: larger answers would gain nothing */
#define QUEUE_SMALL_BYTES (4 * MIB)
#define QUEUE_LARGE_BYTES (192 * MIB)

const struct kafka_pace kafka_first_pace = { FETCH_BYTES_MIN, 4096 };

bool kafka_pace_adjust(struct kafka_pace *pace, const struct kafka_load *load)
{
	const struct kafka_pace before = *pace;
	const uint64_t count = u64_max(load->record_count, 1);
	const uint64_t head_bytes = RECORD_OVERHEAD_BYTES + load->head_bytes / count;
	const uint64_t queue_bytes = load->queued_count_max * (head_bytes + load->value_bytes / count);
	const uint32_t fitting_count =
		(uint32_t)u64_max(QUEUED_COUNT_MIN, u64_min(HEADS_BYTES / head_bytes, QUEUED_COUNT_MAX));
	/* A second without records shows nothing: the library may be busy with an answer that inflates. */
	const bool is_slow = load->record_count > 0 && load->has_starved && load->behind_count >= BEHIND_COUNT_MIN;
	const bool is_queue_short = load->queued_count_max >= pace->queued_count / 2;
	if (pace->queued_count > 2 * fitting_count ||
		(is_slow && is_queue_short && 2 * pace->queued_count < fitting_count))
		pace->queued_count = fitting_count;
	if (queue_bytes > QUEUE_LARGE_BYTES)
		pace->fetch_bytes = FETCH_BYTES_MIN;
	else if (is_slow && queue_bytes < QUEUE_SMALL_BYTES && load->value_bytes < FAST_BYTES)
		pace->fetch_bytes = (uint32_t)u64_min((uint64_t)FETCH_GROWTH * pace->fetch_bytes, FETCH_BYTES_MAX);
	return pace->fetch_bytes != before.fetch_bytes || pace->queued_count != before.queued_count;
}

/* ---- keys and headers ---- */

/* Returns true if a header's value would keep these bytes. */
static bool key_is_text(struct slice key)
{
	if (key.n == 0 || key.p[0] == ' ' || key.p[key.n - 1] == ' ') return false;
	for (size_t i = 0; i < key.n; i++)
		if (key.p[i] < ' ' || key.p[i] == 0x7f) return false;
	return utf8_is_valid(key);
}

void kafka_key_to_header(struct buf *block, struct slice key)
{
	struct buf encoded = { 0 };
	if (!key_is_text(key)) {
		base64_encode(&encoded, key);
		key = buf_slice(&encoded);
		connector_header_add(block, SLICE(FLOW_BINARY_KEY_HEADER), SLICE("true"));
	}
	connector_header_add(block, SLICE(KEY_HEADER), key);
	buf_deinit(&encoded);
}

struct slice kafka_key_of_header(struct slice block, struct buf *scratch)
{
	struct slice key = header_get(block, SLICE(KEY_HEADER)); /* the spelling in which a flow sets a new key */
	if (!key.p) key = connector_header_find(block, KEY_HEADER);
	buf_clear(scratch);
	if (key.n == 0) return key;
	if (slice_eq(key, SLICE(FLOW_NULL_VALUE))) return SLICE_NULL;
	if (connector_header_find(block, FLOW_BINARY_KEY_HEADER).p && base64_decode(scratch, key))
		return buf_slice(scratch);
	return flow_bytes_decode(key, scratch);
}

bool kafka_header_is_field(struct slice name)
{
	static const char *const names[] = { KEY_HEADER, FLOW_BINARY_KEY_HEADER, "Kafka-Topic", "Kafka-Partition",
		FLOW_RECORD_HEADER, "Kafka-Timestamp", FLOW_TOMBSTONE_HEADER };
	for (size_t i = 0; i < COUNT_OF(names); i++)
		if (slice_eq_nocase(name, slice_of_str(names[i]))) return true;
	return false;
}
