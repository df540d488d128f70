/* SPDX-License-Identifier: Apache-2.0 */
/* Retention by key. The stream keeps one message for each subject, so a message is stored under a subject that is made
 * of its key: `prices$1.key.tea`. The limit for each subject removes the older message, and compaction frees its
 * bytes. An empty payload is a tombstone, which stays for its readers (thebes/stream/tombstones.h). */
#include "station_internal.h"

#include "thebes/consumer_tombstones.h"
#include "thebes/station_keys.h"
#include "thebes/station_partitions.h"

unsigned config_partition(const struct stream_config *c)
{
	const char *dollar = strrchr(c->name, '$');
	uint64_t number;
	bool is_partition = dollar && slice_to_u64(slice_of_str(dollar + 1), &number) == OK && number > 0;
	return is_partition ? (unsigned)u64_min(number, UINT32_MAX) : 1;
}

/* ---- the configuration ---- */

static const char *keys_config_problem(const struct stream_config *c, const struct stream_config *now)
{
	const struct stream_keys *keys = &c->stages.keys;
	if (now && now->stages.keys.is_on != keys->is_on) return "can be set only for a new station, and not removed";
	if (!keys->is_on) return NULL;
	if ((now && now->stages.keys.partitions != keys->partitions) ||
		config_partition(c) > u64_max((uint64_t)keys->partitions, 1))
		return "allows no further partitions, because keys would move to them";
	if (c->max_msgs_per_subject != 1 || !c->allow_msg_ttl || c->retention != STREAM_LIMITS ||
		c->discard_new_per_subject)
		return "needs retention limits, max_msgs_per_subject 1 and allow_msg_ttl, without "
		       "discard_new_per_subject";
	if (c->stages.dedup_content_ns) return "cannot remember payloads, because several keys may have the same one";
	if (c->source_count || c->transform.dest || c->allow_msg_counter || c->allow_msg_schedules)
		return "cannot have a mirror, sources, a subject transform, counters or schedules";
	return NULL;
}

bool keys_config_check(const struct stream_config *c, const struct stream_config *now, struct js_error *e)
{
	const char *problem = keys_config_problem(c, now);
	return !problem || js_error_set(e, JS_STREAM_CONFIG, "retention by key %s", problem);
}

/* ---- messages ---- */

static struct slice header_key(struct slice header)
{
	return header.n ? header_get(header, SLICE(KEY_HEADER)) : SLICE_NULL;
}

/* The key becomes one token. Different keys give different tokens, because % is escaped too. */
static void key_subject_print(struct buf *to, const struct stream_config *c, struct slice key)
{
	buf_append_str(to, c->name);
	buf_append_str(to, ".key.");
	for (size_t i = 0; i < key.n; i++) {
		uint8_t byte = key.p[i];
		if (byte <= ' ' || byte >= 0x7f || byte == '.' || byte == '*' || byte == '>' || byte == '%')
			buf_printf(to, "%%%02X", byte);
		else
			buf_append_byte(to, byte);
	}
}

/* Until level 11: a leader of 0.7.0 removes only tombstones with a time to live. `header` may be the memory of the
 * message's header. */
static void tombstone_add_ttl(const struct stream_keys *keys, struct msg *m, struct buf *header)
{
	struct buf with_ttl = { 0 };
	char seconds[U64_TEXT_MAX];
	uint64_t age_s = (uint64_t)keys->tombstone_age_ns / NS_PER_S;
	ASSERT(age_s > 0);
	if (header_get(m->header, SLICE("Nats-TTL")).p || !header_is_valid(m->header)) return;
	header_resume(&with_ttl, m->header);
	(void)header_append(&with_ttl, SLICE("Nats-TTL"), slice_of(seconds, u64_text(seconds, age_s)));
	buf_deinit(header);
	*header = with_ttl;
	m->header = buf_slice(header);
}

void station_apply_key(const struct station *s, struct msg *m, struct buf *subject, struct buf *header)
{
	const struct stream_config *c = stream_config(s->stream);
	struct slice key = header_key(m->header);
	ASSERT(c->stages.keys.is_on);
	if (key.n == 0 || key.n > KEY_BYTES_MAX) return;
	buf_clear(subject);
	key_subject_print(subject, c, key);
	m->subject = buf_slice(subject);
	if (m->payload.n == 0 && !stream_keeps_tombstones_for_readers(s->stream))
		tombstone_add_ttl(&c->stages.keys, m, header);
}

bool station_check_key(const struct station *s, const struct msg *m, struct js_error *e)
{
	return keys_check_header(stream_config(s->stream), m->header, e);
}

bool keys_check_header(const struct stream_config *c, struct slice header, struct js_error *e)
{
	struct slice key = header_key(header);
	ASSERT(c->stages.keys.is_on);
	if (key.n == 0 || key.n > KEY_BYTES_MAX)
		return js_error_set(e, JS_STATION_REQUEST,
			"with retention by key, a message needs a key (the header " KEY_HEADER ") of at most %d bytes",
			KEY_BYTES_MAX);
	const struct partition_choice choice = { .partition_count =
							 (unsigned)u64_max((uint64_t)c->stages.keys.partitions, 1) };
	unsigned partition = partition_choose(choice, (struct partition_msg) { .key = key }, 0) + 1;
	return partition == config_partition(c) ||
	       js_error_set(e, JS_STATION_REQUEST, "this key belongs to partition %u", partition);
}

/* ---- tombstones ---- */

static struct tombstone_reader station_slowest_reader(void *station)
{
	const struct station *s = station;
	const struct stations *t = s->stations;
	const uint64_t tenure = t->region_tenure ? t->region_tenure(t->region_tenure_arg, s->account->name) : 0;
	const struct tombstone_reader region = stream_slowest_region(s->stream, tenure);
	const struct tombstone_reader consumer = consumers_slowest_reader(s->consumers);
	return region.passed_seq < consumer.passed_seq ? region : consumer;
}

void station_tombstones_turn_end(struct station *s) { stream_remove_tombstones(s->stream, station_slowest_reader, s); }
