/* SPDX-License-Identifier: Apache-2.0 */
/* A partition orders only its own messages, and recognises only its own ids and payloads. So messages with one key, and
 * repetitions of one message, must meet in one partition, whoever stores them. */
#include "thebes/station_partitions.h"

#include "station_internal.h"
#include "thebes/station_by_name.h"
#include "thebes/station_keys.h"

/* ---- MurmurHash3 (x86, 32 bits) by Austin Appleby, with the seed of the Memphis SDKs for Go and Python ---- */

enum { SEED = 31 };

static uint32_t murmur_rotate(uint32_t v, unsigned n) { return v << n | v >> (32 - n); }
static uint32_t murmur_scramble(uint32_t word) { return murmur_rotate(word * 0xcc9e2d51u, 15) * 0x1b873593u; }

static uint32_t murmur_hash(struct slice bytes)
{
	uint32_t h = SEED, rest = 0;
	size_t at = 0;
	for (; at + 4 <= bytes.n; at += 4)
		h = murmur_rotate(h ^ murmur_scramble(le32_get(bytes.p + at)), 13) * 5 + 0xe6546b64u;
	for (size_t i = bytes.n; i > at; i--) rest = rest << 8 | bytes.p[i - 1];
	h ^= murmur_scramble(rest) ^ (uint32_t)bytes.n;
	h = (h ^ h >> 16) * 0x85ebca6bu;
	h = (h ^ h >> 13) * 0xc2b2ae35u;
	return h ^ h >> 16;
}

/* ---- the choice ---- */

struct partition_msg partition_msg_of(struct slice header, struct slice payload)
{
	if (header.n == 0) return (struct partition_msg) { .payload = payload };
	return (struct partition_msg) { .key = header_get(header, SLICE(KEY_HEADER)),
		.job_id = header_job_id(header),
		.payload = payload,
		.id = stream_msg_id(header) };
}

unsigned partition_choose(struct partition_choice station, struct partition_msg m, uint64_t turn)
{
	ASSERT(station.partition_count > 0);
	if (station.partition_count == 1) return 0;
	struct slice decisive = m.key.n ? m.key : m.job_id;
	if (decisive.n == 0) decisive = station.dedups_content && m.payload.n ? m.payload : m.id;
	return (unsigned)((decisive.n ? murmur_hash(decisive) : turn) % station.partition_count);
}

/* ---- copies ---- */

#define FINAL_SUFFIX SLICE(".final")

/* Returns the name of the stream without its number, and sets that; empty: it is no partition. */
static struct slice partition_prefix(struct slice stream, unsigned *number)
{
	struct buf name = { 0 };
	station_name_external(&name, stream, number);
	const struct slice prefix = slice_first(stream, *number ? name.n + 1 : 0);
	buf_deinit(&name);
	return prefix;
}

/* The same for the stream in a subject `<partition>.final`. */
static struct slice subject_partition_prefix(struct slice subject, unsigned *number)
{
	const ptrdiff_t dot = slice_find(subject, '.');
	const bool is_final = dot > 0 && slice_eq(slice_from(subject, (size_t)dot), FINAL_SUFFIX);
	return is_final ? partition_prefix(slice_first(subject, (size_t)dot), number) : SLICE_NULL;
}

/* Replaces the content of `subject` by that of the partition. Returns NULL if the partition does not exist. */
static struct station *partition_by_number(
	const struct stations *t, struct slice account, struct slice prefix, unsigned number, struct buf *subject)
{
	buf_clear(subject);
	buf_printf(subject, "%.*s%u", SLICE_FMT(prefix), number);
	struct station *s = stations_find(t, account, buf_slice(subject));
	buf_append_slice(subject, FINAL_SUFFIX);
	return s && stream_config_overlaps(station_listed_config(s), buf_slice(subject)) ? s : NULL;
}

struct station *station_choose_for_copy(
	struct station *named, struct slice subject, struct slice header, struct slice payload, struct buf *subject_out)
{
	const struct slice account = named->account->name;
	struct partition_choice choice = { 0, station_listed_config(named)->stages.dedup_content_ns > 0 };
	const struct partition_msg m = { .key = partition_msg_of(header, payload).key, .payload = payload };
	unsigned number = 0;
	const struct slice prefix = subject_partition_prefix(subject, &number);
	while (prefix.n && (m.key.n || choice.dedups_content) &&
		partition_by_number(named->stations, account, prefix, choice.partition_count + 1, subject_out))
		choice.partition_count++;
	if (number && number <= choice.partition_count)
		return partition_by_number(
			named->stations, account, prefix, partition_choose(choice, m, number - 1) + 1, subject_out);
	buf_clear(subject_out);
	buf_append_slice(subject_out, subject);
	return named;
}

unsigned station_count_partitions(void *station, unsigned guess)
{
	const struct station *s = station;
	unsigned own;
	const struct slice prefix = partition_prefix(station_stream_name(s), &own);
	if (prefix.n == 0) return 1;
	const struct slice name = slice_first(prefix, prefix.n - 1);
	unsigned count = guess > own ? guess : own;
	while (count > own && !stations_find_partition(s->stations, s->account->name, name, count)) count--;
	while (stations_find_partition(s->stations, s->account->name, name, count + 1)) count++;
	return count;
}

bool station_has_partition_group(const struct station *s, uint64_t group)
{
	if (group == 0 || group == s->group) return group != 0;
	const struct station *other = stations_find_group(s->stations, group);
	unsigned number;
	const struct slice prefix = partition_prefix(station_stream_name(s), &number);
	return other && other->account == s->account && prefix.n &&
	       slice_eq(prefix, partition_prefix(station_stream_name(other), &number));
}

bool stations_may_copy_to(const struct stations *t, struct slice account, struct slice subject, struct sink *from)
{
	struct buf other = { 0 };
	unsigned number;
	const struct slice prefix = subject_partition_prefix(subject, &number);
	bool may = sink_audience(from, subject) == MSG_FOR_ALL;
	for (number = 1; may && prefix.n && partition_by_number(t, account, prefix, number, &other); number++)
		may = sink_audience(from, buf_slice(&other)) == MSG_FOR_ALL;
	buf_deinit(&other);
	return may;
}
