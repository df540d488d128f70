/* SPDX-License-Identifier: Apache-2.0 */
/* Maps subjects of messages: subject_transform before a message is admitted, republish after it is stored.
 *
 *   router ─> station_transform ─> admit ─> propose ─ … durable, applied … ─> republish_send ─> PubAck
 *
 * A republished message is copied when it is proposed, because its record belongs to the log from then on. Like a
 * PubAck it is sent only by the leader that proposed the message, so it is sent once or, after a crash, never. */
#include "station_internal.h"

#include "thebes/own_headers.h"
#include "thebes/stream/schedules.h"

struct republish {
	size_t bytes; /* charged to the account */
	uint64_t last_seq, payload_bytes;
	bool is_headers_only;
	struct slice subject, to, header, payload; /* in `text` */
	uint8_t text[];
};

struct slice station_transform(struct station *s, struct slice subject, struct buf *out)
{
	const struct subject_transform *t = stream_config(s->stream)->transform.compiled;
	bool is_mapped = t && subject_transform_apply(t, subject, &s->stations->random, out);
	/* functions can return a subject with an empty token, which no consumer could receive */
	return is_mapped && subject_is_literal(buf_slice(out)) ? buf_slice(out) : subject;
}

static void append_number(struct buf *header, struct slice key, uint64_t value)
{
	uint8_t digits[20];
	(void)header_append(header, key, slice_of(digits, wire_u64_print(digits, value)));
}

/* Returns the time to live that the message should have: that of delete markers. 0: the message keeps its own. */
static int64_t ttl_to_raise(const struct stream_config *c, struct slice ttl)
{
	int64_t seconds, least = c->subject_delete_marker_ttl_ns / (int64_t)NS_PER_S;
	if (least == 0 || c->max_msgs_per_subject == 1 || ttl.n == 0 || !ttl_parse(ttl, &seconds)) return 0;
	return seconds >= 0 && seconds < least ? least : 0;
}

/* Returns the duration in a header that the stream acts on, if it has days or weeks; else an empty text. */
static struct slice header_days_in(const struct stream_config *c, struct slice key, struct slice value)
{
	const struct slice every = SLICE("@every ");
	const bool is_ttl = slice_eq(key, SLICE("Nats-TTL")) || slice_eq(key, SLICE("Nats-Schedule-TTL"));
	if (c->allow_msg_schedules && slice_eq(key, SCHEDULE_KEY) && slice_has_prefix(value, every))
		value = slice_from(value, every.n);
	else if (!slice_eq(key, SLICE(DELAY_HEADER)) && !(is_ttl && c->allow_msg_ttl))
		return SLICE_NULL;
	return duration_has_days(value) ? value : SLICE_NULL;
}

/* nats-server parses these headers too, in a backup, and has no unit above hours. */
static struct slice header_with_hours(const struct stream_config *c, struct slice header, struct buf *out)
{
	struct buf converted = { 0 };
	struct slice key, value;
	size_t copied = 0;
	for (size_t at = 0; header_next(header, &at, &key, &value);) {
		const struct slice days = header_days_in(c, key, value);
		int64_t ns;
		if (days.n == 0 || duration_parse(days, &ns) != OK) continue;
		buf_append(&converted, header.p + copied, (size_t)(days.p - header.p) - copied);
		duration_print(&converted, ns);
		copied = (size_t)(days.p - header.p) + days.n;
	}
	if (copied == 0) return header;

	buf_append_slice(&converted, slice_from(header, copied));
	buf_deinit(out);
	*out = converted;
	return buf_slice(out);
}

struct slice station_header(struct station *s, struct slice header, struct buf *out)
{
	if (header.n == 0) return header;
	if (header_has_owned(header, HEADER_EDGE_STORE)) {
		out->n += header_strip(buf_reserve(out, header.n + 2), header, HEADER_EDGE_STORE);
		header = buf_slice(out);
	}
	struct slice key, value, name = SLICE("Nats-TTL");
	const struct stream_config *c = stream_config(s->stream);
	header = header_with_hours(c, header, out);
	if (c->allow_msg_schedules) header = schedule_header(header, out);
	int64_t seconds = c->subject_delete_marker_ttl_ns ? ttl_to_raise(c, header_get(header, name)) : 0;
	if (seconds == 0) return header;
	struct buf raised = { 0 };
	header_start(&raised, 0, NULL);
	for (size_t at = 0; header_next(header, &at, &key, &value);)
		if (!slice_eq(key, name)) (void)header_append(&raised, key, value);
	append_number(&raised, name, (uint64_t)seconds);
	buf_deinit(out);
	*out = raised;
	return buf_slice(out);
}

static struct slice copy_to(uint8_t **at, struct slice s)
{
	struct slice copy = slice_of(*at, s.n);
	if (s.n) memcpy(*at, s.p, s.n);
	*at += s.n;
	return copy;
}

struct republish *republish_new(struct station *s, const struct stream_publish *m)
{
	const struct stream_config *c = stream_config(s->stream);
	struct republish *r = NULL;
	struct buf to = { 0 };
	if (!c->republish.compiled || m->is_delayed || !stream_would_store(s->stream, m->subject)) return NULL;
	if (subject_transform_apply(c->republish.compiled, m->subject, &s->stations->random, &to) &&
		to.n <= SUBJECT_BYTES_MAX && subject_is_literal(buf_slice(&to))) {
		struct slice payload = c->republish_headers_only ? SLICE_NULL : m->payload;
		size_t bytes = sizeof *r + m->subject.n + to.n + m->header.n + payload.n;
		r = mem_alloc(bytes);
		uint8_t *at = r->text;
		*r = (struct republish) { .bytes = bytes,
			.last_seq = stream_inflight_subject(s->stream, m->subject, NULL),
			.payload_bytes = m->payload.n,
			.is_headers_only = c->republish_headers_only };
		r->subject = copy_to(&at, m->subject);
		r->to = copy_to(&at, buf_slice(&to));
		r->header = copy_to(&at, m->header);
		r->payload = copy_to(&at, payload);
		mem_quota_charge_unchecked(&s->store_account->memory, bytes);
	}
	buf_deinit(&to);
	return r;
}

void republish_free(struct station *s, struct republish *r)
{
	if (!r) return;
	mem_quota_release(&s->store_account->memory, r->bytes);
	mem_free(r);
}

void republish_send(struct station *s, const struct republish *r, uint64_t seq, int64_t time_ns)
{
	struct buf header = { 0 }, time = { 0 }, disclaimed = { 0 };
	header_disclaim_job_id(&disclaimed, r->header);
	header_resume(&header, disclaimed.n ? buf_slice(&disclaimed) : r->header);
	buf_deinit(&disclaimed);
	time_print(&time, time_ns);
	(void)header_append(&header, SLICE("Nats-Stream"), station_stream_name(s));
	(void)header_append(&header, SLICE("Nats-Subject"), r->subject);
	append_number(&header, SLICE("Nats-Sequence"), seq);
	(void)header_append(&header, SLICE("Nats-Time-Stamp"), buf_slice(&time));
	append_number(&header, SLICE("Nats-Last-Sequence"), r->last_seq);
	if (r->is_headers_only) append_number(&header, SLICE("Nats-Msg-Size"), r->payload_bytes);
	struct lineage_bytes bytes;
	const struct slice lineage = station_lineage(s, LINEAGE_REPUBLISH, seq, &bytes);
	struct msg m = { .subject = r->to,
		.header = buf_slice(&header),
		.payload = r->payload,
		.account = s->account,
		.lineage = &lineage };
	(void)router_publish(&s->account->router, &m);
	buf_deinit(&header);
	buf_deinit(&time);
}

/* ---- cycles over several streams ---- */

struct republish_search {
	struct station_account *account;
	const struct stream_config *target;
	struct map visited;          /* of struct station: each stream is followed once */
	ARRAY(struct station *) due; /* those that are not followed yet */
	struct slice pattern;        /* of the messages that are being followed */
};

/* Notes the stream, whose subjects overlap the pattern, if it republishes such messages. */
static bool republisher_note(void *arg, void *station)
{
	struct republish_search *q = arg;
	const struct stream_config *c = station_listed_config(station);
	if (!c->republish.compiled || slice_eq_str(station_stream_name(station), q->target->name)) return true;

	const bool is_selected = c->transform.compiled || subject_overlaps(q->pattern, slice_of_str(c->republish.src));
	if (is_selected && !map_put(&q->visited, station)) array_push(&q->due, station);
	return true;
}

/* Returns true if a message that the stream republishes reaches the target directly. Notes the others that it reaches. */
static bool republish_follow(struct republish_search *q, const struct stream_config *c)
{
	struct buf pattern = { 0 };
	subject_transform_pattern(c->republish.compiled, &pattern);
	q->pattern = buf_slice(&pattern);
	const bool reaches = stream_config_overlaps(q->target, q->pattern);

	struct overlap_search search = { .pattern = q->pattern, .each = republisher_note, .arg = q };
	if (q->account && !reaches) {
		(void)subject_index_search(&q->account->subjects, &search);
		q->account->account->router.stats.work += search.visit_count;
	}
	buf_deinit(&pattern);
	return reaches;
}

bool stations_republish_in_circles(const struct stations *t, struct slice account, const struct stream_config *c)
{
	struct republish_search q = { .account = map_get(&t->accounts, account), .target = c };
	map_init(&q.visited, t->by_name.seed, station_key);
	bool is_cycle = c->republish.compiled && republish_follow(&q, c);
	for (size_t i = 0; !is_cycle && i < q.due.count; i++)
		is_cycle = republish_follow(&q, station_listed_config(q.due.items[i]));
	map_deinit(&q.visited);
	array_deinit(&q.due);
	return is_cycle;
}
