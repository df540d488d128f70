/* SPDX-License-Identifier: Apache-2.0 */
/* The stages of the publish pipeline that need only the stream. Publishers can observe the order of the checks.
 * A check sees the stream including messages in flight. */
#include "fast_batch_reply.h"
#include "station_internal.h"
#include "thebes/consumer_queue.h"
#include "thebes/mqtt_store_name.h"
#include "thebes/own_headers.h"
#include "thebes/raft_memory.h"
#include "thebes/stream/schedules.h"

enum { HEADER_BYTES_MAX = UINT16_MAX };

/* ---- headers ---- */

/* An invalid number never equals the last sequence. */
static void parse_expected_seq(struct slice v, uint64_t *out, bool *has)
{
	if (*has) return;
	if (slice_to_u64(v, out) != OK) *out = UINT64_MAX;
	*has = true;
}

/* Headers that request features which a stream has to allow. Otherwise they are refused, because a publisher relies on
 * the PubAck: for an atomic batch, a counter or a scheduled delivery. */
static const struct {
	struct slice key;
	size_t setting; /* offset of a bool in struct stream_config */
	enum js_error_id refusal;
} features[] = {
#define FEATURE(name, setting, id)                                                                                     \
	{                                                                                                              \
		{ (const uint8_t *)("" name), sizeof(name) - 1 }, offsetof(struct stream_config, setting), id          \
	}
	FEATURE("Nats-Batch-Id", allow_atomic, JS_ATOMIC_PUBLISH_DISABLED),
	FEATURE("Nats-Incr", allow_msg_counter, JS_MESSAGE_COUNTER_DISABLED),
	FEATURE("Nats-Schedule", allow_msg_schedules, JS_MESSAGE_SCHEDULES_DISABLED),
#undef FEATURE
};

static void read_feature_header(struct admission *a, struct slice key, struct slice value)
{
	for (size_t i = 0; i < COUNT_OF(features); i++)
		if (slice_eq(key, features[i].key) && !slice_eq(value, SLICE("0"))) a->features |= (uint8_t)(1u << i);
}

static void set_first(struct slice *field, struct slice value)
{
	if (!field->n) *field = value;
}

/* Of several headers with one name the first counts, as in header_get, with which the stream reads Nats-TTL later. */
static void read_header(struct admission *a, struct slice key, struct slice value)
{
	if (value.n == 0) return; /* an empty value requests nothing */
	a->has_schedule_header |= slice_has_prefix(key, SLICE("Nats-Schedule"));
	if (slice_eq(key, SLICE("Nats-Msg-Id")) || slice_eq(key, SLICE("msg-id"))) {
		a->has_id_header = true;
	} else if (slice_eq(key, SLICE("Nats-Expected-Stream"))) {
		set_first(&a->expected_stream, value);
	} else if (slice_eq(key, SLICE("Nats-Expected-Last-Sequence"))) {
		parse_expected_seq(value, &a->expected_last_seq, &a->has_last_seq);
	} else if (slice_eq(key, SLICE("Nats-Expected-Last-Subject-Sequence"))) {
		parse_expected_seq(value, &a->expected_last_subject_seq, &a->has_last_subject_seq);
	} else if (slice_eq(key, SLICE("Nats-Expected-Last-Subject-Sequence-Subject"))) {
		set_first(&a->expected_last_subject, value);
	} else if (slice_eq(key, SLICE("Nats-Expected-Last-Msg-Id"))) {
		set_first(&a->expected_last_msg_id, value);
	} else if (slice_eq(key, SLICE("Nats-Rollup"))) {
		set_first(&a->rollup, value);
	} else if (slice_eq(key, SLICE("Nats-TTL"))) {
		set_first(&a->ttl, value);
	} else {
		read_feature_header(a, key, value);
	}
}

static void read_headers(struct admission *a, struct slice block)
{
	struct slice key, value;
	for (size_t at = 0; header_next(block, &at, &key, &value);) {
		if (slice_has_prefix(key, SLICE("Nats-")) || slice_eq(key, SLICE("msg-id")))
			read_header(a, key, value);
		else if (slice_has_prefix(key, SLICE("Thebes-Del")))
			a->has_schedule_header = true;
		else if (!a->job_id.p && slice_eq(key, SLICE(JOB_ID_HEADER)))
			a->job_id = value;
		else if (slice_eq(key, SLICE(PRIORITY_HEADER)))
			a->has_priority_header = true;
		else if (!a->if_exists.p && slice_eq(key, SLICE(IF_EXISTS_HEADER)))
			a->if_exists = value;
	}
}

void admission_init(struct admission *a, const struct msg *m)
{
	*a = (struct admission) { .publish = { .subject = m->subject, .header = m->header, .payload = m->payload } };
	if (m->header.n) read_headers(a, m->header);
	if (a->has_id_header) a->publish.msg_id = stream_msg_id(m->header);
	a->publish.preview = m->preview;
	if (m->lineage) a->publish.lineage = *m->lineage;
}

/* ---- checks ---- */

static enum admit_verdict reject(bool is_false)
{
	ASSERT(!is_false);
	return ADMIT_REJECT;
}

static enum admit_verdict check_sealed(struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	(void)m;
	(void)a;
	if (stream_config(s->stream)->frozen_settings) return reject(js_error_set(e, JS_REGION_READ_ONLY, NULL));
	if (stream_name_is_of_mqtt(
		    station_stream_name(s))) /* for flows and copies of dead letters, which need no subscription */
		return reject(
			js_error_set(e, JS_STATION_DENIED, "%s is reserved for the sessions of MQTT", MQTT_STORE_NAME));
	return stream_config(s->stream)->sealed ? reject(js_error_set(e, JS_STREAM_SEALED, NULL)) : ADMIT_PASS;
}

/* Only subject_transform can make a subject this long. */
static enum admit_verdict check_subject_size(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	(void)s;
	(void)a;
	if (m->subject.n <= SUBJECT_BYTES_MAX) return ADMIT_PASS;
	return reject(js_error_set(e, JS_TRANSFORM_DESTINATION, "the subject exceeds %d bytes", SUBJECT_BYTES_MAX));
}

static enum admit_verdict check_consumer_awaited(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	struct stream_state st;
	(void)m;
	(void)a;
	if (!s->awaits_consumer) return ADMIT_PASS;
	stream_state(s->stream, &st);
	s->awaits_consumer = st.consumer_count == 0 && stream_config(s->stream)->retention == STREAM_INTEREST;
	if (!s->awaits_consumer) return ADMIT_PASS;
	return reject(js_error_set(e, JS_STORE_FAILED,
		"the stream lost its consumers in a restart and refuses messages until one is created"));
}

static enum admit_verdict check_features(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	/* Clients that publish batches without waiting mark them in the reply subject, and expect other answers than
	 * a PubAck. */
	if (fast_reply_is_marked(m->reply) && !stream_config(s->stream)->allow_batched)
		return reject(js_error_set(e, JS_BATCH_PUBLISH_DISABLED, NULL));
	for (size_t i = 0; a->features && i < COUNT_OF(features); i++) {
		const bool *is_allowed = (const bool *)((const char *)stream_config(s->stream) + features[i].setting);
		if (a->features >> i & 1 && !*is_allowed) return reject(js_error_set(e, features[i].refusal, NULL));
	}
	return ADMIT_PASS;
}

static enum admit_verdict check_ttl_allowed(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	(void)m;
	if (a->ttl.n == 0 || stream_config(s->stream)->allow_msg_ttl || slice_eq(a->ttl, SLICE("0"))) return ADMIT_PASS;
	return reject(js_error_set(e, JS_MESSAGE_TTL_DISABLED, NULL));
}

static enum admit_verdict check_ttl_valid(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	int64_t seconds;
	(void)m;
	if (a->ttl.n == 0 || !stream_config(s->stream)->allow_msg_ttl || ttl_parse(a->ttl, &seconds)) return ADMIT_PASS;
	return reject(js_error_set(e, JS_MESSAGE_TTL_INVALID, NULL));
}

static enum admit_verdict check_expected_stream(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	(void)m;
	bool wrong = a->expected_stream.p && !diag_fault(s->stations->diag, FAULT_bug_expected_stream_ignored) &&
		     !slice_eq_str(a->expected_stream, stream_config(s->stream)->name);
	return wrong ? reject(js_error_set(e, JS_STREAM_NOT_MATCH, NULL)) : ADMIT_PASS;
}

/* A wildcard pattern is compared with every stored subject. The cost counts as work of the client, which is
 * throttled if it sends many. */
static void count_search(struct station *s, struct slice subject)
{
	struct stream_state st;
	if (subject_is_literal(subject)) return;
	stream_state(s->stream, &st);
	s->account->router.stats.work += st.subject_count;
}

static enum admit_verdict check_last_subject_seq(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	struct slice subject = a->expected_last_subject.n ? a->expected_last_subject : m->subject;
	if (!a->has_last_subject_seq)
		return a->expected_last_subject.n ? reject(js_error_set(e, JS_LAST_SUBJECT_SEQUENCE_MISSING, NULL))
						  : ADMIT_PASS;
	if (!subject_is_valid(subject)) return reject(js_error_set(e, JS_BAD_REQUEST, NULL));
	count_search(s, subject);
	uint64_t last = stream_inflight_subject(s->stream, subject, NULL);
	if (last == a->expected_last_subject_seq) return ADMIT_PASS;
	if (!stream_last_is_known(s->stream, subject)) { /* the last message was just deleted */
		stream_find_last(s->stream, subject, NULL);
		return reject(js_error_set(e, JS_LAST_SUBJECT_SEQUENCE_UNAVAILABLE, NULL));
	}
	return reject(js_error_set(e, JS_LAST_SEQUENCE_WRONG, "%llu", (unsigned long long)last));
}

static enum admit_verdict check_last_seq(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	(void)m;
	uint64_t last = stream_inflight_last_seq(s->stream);
	if (!a->has_last_seq || last == a->expected_last_seq) return ADMIT_PASS;
	if (stream_last_unskipped(s->stream, last) == a->expected_last_seq) return ADMIT_PASS;
	return reject(js_error_set(e, JS_LAST_SEQUENCE_WRONG, "%llu", (unsigned long long)last));
}

static enum admit_verdict check_last_msg_id(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	(void)m;
	struct slice last = stream_inflight_last_msg_id(s->stream);
	if (diag_fault(s->stations->diag, FAULT_bug_expected_id_ignored)) return ADMIT_PASS;
	if (!a->expected_last_msg_id.p || slice_eq(last, a->expected_last_msg_id)) return ADMIT_PASS;
	return reject(js_error_set(e, JS_LAST_MSG_ID_WRONG, "%.*s", SLICE_FMT(slice_first(last, 150))));
}

static enum admit_verdict check_rollup(struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	(void)m;
	if (!a->rollup.p) return ADMIT_PASS;
	if (!stream_config(s->stream)->allow_rollup_hdrs)
		return reject(js_error_set(e, JS_ROLLUP, "rollup not permitted"));
	if (slice_eq_nocase(a->rollup, SLICE("sub"))) {
		a->publish.rollup = STREAM_ROLLUP_SUBJECT;
	} else if (slice_eq_nocase(a->rollup, SLICE("all"))) {
		if (stream_config(s->stream)->stages.is_protected)
			return reject(
				js_error_set(e, JS_ROLLUP, "the stream is protected from a rollup of all messages"));
		a->publish.rollup = STREAM_ROLLUP_ALL;
	} else {
		return reject(js_error_set(
			e, JS_ROLLUP, "rollup value invalid: \"%.*s\"", SLICE_FMT(slice_first(a->rollup, 40))));
	}
	return ADMIT_PASS;
}

/* Retention would remove such a message at once, and all others with it. Plain streams do that as in nats-server,
 * and the stations of Memphis SDKs as in Memphis. */
static bool msg_exceeds_partition(const struct stream_config *c, const struct msg *m)
{
	if (c->max_bytes <= 0 || stream_msg_bytes(c, m->subject.n, m->header.n, m->payload.n) <= (uint64_t)c->max_bytes)
		return false;
	const bool is_of_sdk = c->metadata && strstr(c->metadata, "\"memphis.partitions\":");
	return c->discard == STREAM_DISCARD_OLD && stream_config_is_of_station(c) && !is_of_sdk;
}

/* A delayed message was confirmed under the limit of its time. */
static enum admit_verdict check_msg_size(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	const struct stream_config *c = stream_config(s->stream);
	(void)a;
	const bool exceeds_limit = c->max_msg_size >= 0 && (int64_t)(m->header.n + m->payload.n) > c->max_msg_size;
	if ((exceeds_limit || msg_exceeds_partition(c, m)) && !station_is_firing_delayed(s))
		return reject(js_error_set(e, JS_MESSAGE_TOO_LARGE, NULL));
	if (m->header.n > HEADER_BYTES_MAX) return reject(js_error_set(e, JS_HEADER_TOO_LARGE, NULL));
	return ADMIT_PASS;
}

/* Discard policy new: stored messages and those in flight count. */
static enum admit_verdict check_discard_new(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	const struct stream_config *c = stream_config(s->stream);
	if (c->discard != STREAM_DISCARD_NEW || !stream_would_store(s->stream, m->subject)) return ADMIT_PASS;
	uint64_t count = 0;
	if (c->discard_new_per_subject) (void)stream_inflight_subject(s->stream, m->subject, &count);
	if (c->discard_new_per_subject && a->publish.rollup == STREAM_ROLLUP_NONE &&
		count >= (uint64_t)c->max_msgs_per_subject)
		return reject(js_error_set_cause(
			e, JS_STORE_FAILED, CAUSE_STATION_FULL, "maximum messages per subject exceeded"));
	if (c->max_msgs <= 0 && c->max_bytes <= 0) return ADMIT_PASS;
	/* a message that replaces an older one of its subject does not increase the number, and the bytes only by
	 * the difference */
	bool replaces = c->max_msgs_per_subject > 0 && !c->discard_new_per_subject &&
			stream_inflight_subject(s->stream, m->subject, &count) &&
			count >= (uint64_t)c->max_msgs_per_subject;
	if (c->max_msgs > 0 && !replaces && stream_inflight_msgs(s->stream) >= (uint64_t)c->max_msgs)
		return reject(js_error_set_cause(e, JS_STORE_FAILED, CAUSE_STATION_FULL, "maximum messages exceeded"));
	uint64_t bytes = stream_msg_bytes(c, m->subject.n, m->header.n, m->payload.n), out_bytes = 0;
	if (replaces) (void)stream_inflight_evicted(s->stream, m->subject, &out_bytes);
	bool grows = bytes > out_bytes; /* a smaller message may replace another above a lowered limit */
	if (c->max_bytes > 0 && grows && stream_inflight_bytes(s->stream) + bytes > (uint64_t)c->max_bytes + out_bytes)
		return reject(js_error_set_cause(e, JS_STORE_FAILED, CAUSE_STATION_FULL, "maximum bytes exceeded"));
	return ADMIT_PASS;
}

/* Checks the storage limits of the account and the server. */
static enum admit_verdict check_capacity(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	enum js_error_id id;
	(void)a;
	uint64_t bytes = stream_msg_bytes(stream_config(s->stream), m->subject.n, m->header.n, m->payload.n);
	bool fits = station_has_capacity(s, m->subject, bytes, &id) || !stream_would_store(s->stream, m->subject);
	return fits || station_is_firing_delayed(s) ? ADMIT_PASS : reject(js_error_set(e, id, NULL));
}

/* A message that is due was confirmed earlier, and waits in the stream for a group. */
static enum admit_verdict check_taker(struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	enum { NS_PER_WORK = 100 };
	const struct consumers *consumers = station_consumers(s);
	const struct stream_msg stored = { .seq = stream_inflight_last_seq(s->stream) + 1,
		.subject = m->subject,
		.header = m->header,
		.payload = m->payload,
		.time_ns = io_wall_ns(s->stations->io) };
	uint64_t work = 0;
	const bool is_taken = station_is_firing(s) || consumers_would_take(consumers, &stored, &work);
	(void)a;
	s->account->router.stats.work += work / NS_PER_WORK;
	if (is_taken) return ADMIT_PASS;
	if (consumers_first_group(consumers)) return reject(js_error_set(e, JS_STATION_NO_TAKER, NULL));
	return reject(js_error_set(e, JS_STATION_NO_GROUP, "%s", stream_config(s->stream)->name));
}

/* ---- stages ---- */

enum admit_verdict stage_request(struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	if (stream_config(s->stream)->stages.keys.is_on && !station_check_key(s, m, e)) return ADMIT_REJECT;
	if (m->header.n && stream_config(s->stream)->stages.has_priorities && !station_check_priority(s, m, e))
		return ADMIT_REJECT;
	if (check_sealed(s, m, a, e) != ADMIT_PASS) return ADMIT_REJECT;
	if (check_subject_size(s, m, a, e) != ADMIT_PASS) return ADMIT_REJECT;
	if (check_features(s, m, a, e) != ADMIT_PASS) return ADMIT_REJECT;
	if (check_consumer_awaited(s, m, a, e) != ADMIT_PASS) return ADMIT_REJECT;
	if (check_expected_stream(s, m, a, e) != ADMIT_PASS) return ADMIT_REJECT;
	return check_ttl_allowed(s, m, a, e);
}

enum admit_verdict stage_duplicate_id(struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	(void)m;
	(void)e;
	if (a->publish.msg_id.n == 0) return ADMIT_PASS;
	a->publish.is_duplicate_of_cancelled = a->job_id.n > 0; /* a new request would have a new message id */
	a->duplicate_of = stream_duplicate_by_id(s->stream, &a->publish);
	return a->duplicate_of ? ADMIT_DUPLICATE : ADMIT_PASS;
}

enum admit_verdict stage_duplicate_content(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	(void)m;
	(void)e;
	if (stream_config(s->stream)->allow_msg_counter) return ADMIT_PASS; /* a value may come again */
	a->duplicate_of = stream_duplicate_by_payload(s->stream, &a->publish);
	return a->duplicate_of ? ADMIT_DUPLICATE : ADMIT_PASS;
}

/* The state in flight lacks the removals of roll-ups and limits, and the schedules. A publisher that has its PubAck must
 * meet their effects, so a message that is checked against them waits until they are applied. */
static bool must_wait_for_early_acks(const struct station *s, const struct msg *m, const struct admission *a)
{
	if (s->early_acks == EARLY_ACKS_NONE || station_is_firing(s)) return false;
	if (a->has_schedule_header && header_get(m->header, SCHEDULE_NEXT_KEY).n)
		return stream_has_early_acks(s->stream, UINT64_MAX);
	bool counts_subjects = a->has_last_subject_seq || stream_config(s->stream)->discard == STREAM_DISCARD_NEW;
	return counts_subjects && stream_has_early_removals(s->stream);
}

enum admit_verdict stage_expectations(struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	if (must_wait_for_early_acks(s, m, a)) return ADMIT_WAIT;
	if (m->header.n == 0) return ADMIT_PASS;
	if (check_last_subject_seq(s, m, a, e) != ADMIT_PASS) return ADMIT_REJECT;
	if (check_last_seq(s, m, a, e) != ADMIT_PASS) return ADMIT_REJECT;
	if (check_last_msg_id(s, m, a, e) != ADMIT_PASS) return ADMIT_REJECT;
	if (check_rollup(s, m, a, e) != ADMIT_PASS) return ADMIT_REJECT;
	if (s->job_ids.pauses_keys && !station_check_paused_key(s, m, e)) return ADMIT_REJECT;
	const enum admit_verdict of_job_id = a->job_id.p ? station_admit_job_id(s, a, e) : ADMIT_PASS;
	if (of_job_id != ADMIT_PASS) return of_job_id;
	bool concerns_schedule = a->has_schedule_header || (a->has_last_subject_seq && s->scheduler);
	return concerns_schedule ? station_check_schedule(s, m, a, e) : ADMIT_PASS;
}

enum admit_verdict stage_limits(struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	if (check_msg_size(s, m, a, e) != ADMIT_PASS) return ADMIT_REJECT;
	if (check_capacity(s, m, a, e) != ADMIT_PASS) return ADMIT_REJECT;
	if (raft_is_memory_short(s->stations->groups) && !station_check_memory(s, a, e)) return ADMIT_REJECT;
	if (check_ttl_valid(s, m, a, e) != ADMIT_PASS) return ADMIT_REJECT;
	if (stream_config(s->stream)->stages.needs_group && check_taker(s, m, a, e) != ADMIT_PASS) return ADMIT_REJECT;
	return check_discard_new(s, m, a, e);
}
