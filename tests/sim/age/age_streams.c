/* SPDX-License-Identifier: Apache-2.0 */
/* age_streams — see age_streams.h. */
#include "sim/age/age_streams.h"

#include <stdio.h>

#include "thebes/stream.h"
#include "thebes/stream/restore.h"

#define CALL_NS SECONDS(3)
#define HOUR_NS SECONDS(3600)

enum {
	BURST_MAX = 24,
	HEAVY_BURST = 250,
	HEAVY_SURVIVORS = 3, /* later ones follow skipped sequences, also with AGE_HEAVY */
	RARITY_MAX = 100000,
	READS_MAX = 32,
	/* The log may have the removal that makes room for a message before that message. */
	LIMIT_SLACK = 2,
};

enum age_kind { KIND_LIVE, KIND_REFUSED, KIND_DEAD_LETTER, KIND_DELAYED };

struct age_msg {
	uint64_t seq;           /* of its PubAck; 0: none */
	uint64_t kept_until_ns; /* from then on it may be deleted or due */
	uint32_t bytes;
	enum age_kind kind; /* a job of KIND_REFUSED becomes a dead letter at some time */
	bool is_read;
};

struct age_stream {
	struct age_streams *all;
	const char *name; /* NULL: this seed lacks the stream */
	enum age_shape shape;
	uint64_t base;
	uint64_t limit;  /* SHAPE_DENSE: max_msgs */
	uint64_t rarity; /* else: sequences for each survivor */
	bool is_compressed, has_delays;
	unsigned made_count; /* the stream, and then its consumer */
	bool is_deleted;
	unsigned calls;     /* in flight */
	uint64_t next_ns;   /* of the next request */
	uint64_t busy_left; /* AGE_HEAVY: messages before the next survivor */
	unsigned rounds;
	struct age_msg *msgs; /* owned, by the number in the payload */
	size_t count, cap;
	uint64_t applied_seq;   /* the highest one that any replica has applied */
	uint64_t read_last_seq; /* from STREAM.INFO; 0: not known yet */
	bool is_read;
	struct kept_watch watches[AGE_MACHINES_MAX];
};

struct age_streams {
	struct age_streams_options options;
	struct age_stream streams[AGE_STREAMS];
	enum age_goal goal;
	struct buf violation;
};

static struct age *age_of(const struct age_stream *s) { return s->all->options.age; }
static uint64_t age_now_ns(const struct age_stream *s) { return sim_now_ns(age_of(s)->sim); }

/* ---- the model ---- */

static bool age_msg_is_kept(const struct age_stream *s, const struct age_msg *m, uint64_t last_seq)
{
	if (!m->seq || age_now_ns(s) >= m->kept_until_ns) return false;
	return s->shape != SHAPE_DENSE || m->seq + s->limit > last_seq + LIMIT_SLACK;
}

static void age_stream_each_kept(void *model, struct kept_check *c)
{
	static const char *const kinds[] = { [KIND_LIVE] = "a live message",
		[KIND_REFUSED] = "a refused job",
		[KIND_DEAD_LETTER] = "a dead letter",
		[KIND_DELAYED] = "a delayed message" };
	const struct age_stream *s = model;
	/* A snapshot lacks the messages that the limit removed on its leader while it was sent. */
	const uint64_t last_seq = u64_max(c->last_seq, c->has_snapshot ? s->applied_seq : 0);
	for (const struct age_msg *m = s->msgs; m < s->msgs + s->count; m++)
		if (age_msg_is_kept(s, m, last_seq)) kept_expect(c, m->seq, kinds[m->kind]);
}

/* The second half of a payload can be compressed. */
static void age_payload_print(struct buf *b, size_t number, uint32_t bytes)
{
	buf_printf(b, "%zu ", number);
	for (uint64_t x = number + 1; b->n < bytes;) {
		x = x * 0x9e3779b97f4a7c15u + 1;
		buf_append_byte(b, (uint8_t)('a' + (b->n < bytes / 2 ? x >> 60 : 0)));
	}
}

/* ---- requests ---- */

static bool is_success(const struct wire_op *op)
{
	return op && !op->header.n && !(op->payload.n && memmem(op->payload.p, op->payload.n, "\"error\":", 8));
}

static uint64_t error_code(const struct wire_op *op)
{
	uint64_t code = 0;
	return op && json_number(op->payload, "err_code", &code) ? code : 0;
}

static struct age_stream *age_call_end(const struct peer_call *c)
{
	struct age_stream *s = c->a;
	s->calls--;
	return s;
}

static void age_on_any(struct peer_call *c, const struct wire_op *op)
{
	(void)op;
	(void)age_call_end(c);
}

static struct peer_call *age_call(struct age_stream *s, struct slice subject, struct slice header, struct slice body,
	void (*on)(struct peer_call *c, const struct wire_op *op))
{
	struct peer_call *c = peer_call(s->all->options.peer, subject, header, body, CALL_NS, on, 0);
	c->a = s;
	s->calls++;
	return c;
}

static struct peer_call *age_ask(struct age_stream *s, const char *verb, const char *body,
	void (*on)(struct peer_call *c, const struct wire_op *op))
{
	char subject[64];
	(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.%s.%s", verb, s->name);
	return age_call(s, slice_of_str(subject), SLICE_NULL, slice_of_str(body), on);
}

/* ---- creating and deleting ---- */

static bool age_stream_is_made(const struct age_stream *s) { return s->made_count == (s->shape == SHAPE_JOBS ? 2 : 1); }

static void age_on_made(struct peer_call *c, const struct wire_op *op)
{
	age_call_end(c)->made_count += is_success(op);
}

static void age_stream_make(struct age_stream *s)
{
	struct buf b = { 0 };
	if (s->made_count) {
		(void)age_call(s, SLICE("$JS.API.CONSUMER.DURABLE.CREATE.RARE.C"), SLICE_NULL,
			SLICE("{\"stream_name\":\"RARE\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":"
			      "\"explicit\","
			      "\"filter_subject\":\"RARE.work.*\",\"ack_wait\":1000000000,\"max_ack_pending\":-1}}"),
			age_on_made);
		return;
	}
	buf_printf(&b, "{\"name\":\"%s\",\"subjects\":[\"%s.>\"],\"num_replicas\":%u", s->name, s->name,
		s->all->options.replicas);
	age_config_print(&b, s->base, s->is_compressed);
	if (s->shape == SHAPE_DENSE) buf_printf(&b, ",\"max_msgs\":%llu", (unsigned long long)s->limit);
	if (s->shape == SHAPE_KEYS) buf_append_str(&b, ",\"max_msgs_per_subject\":1");
	if (s->shape == SHAPE_JOBS)
		buf_append_str(&b, ",\"retention\":\"workqueue\",\"metadata\":{\"thebes.dead_letters\":\"on\","
				   "\"thebes.dead_letters.max_age\":\"87840h\"}");
	buf_append_byte(&b, '}');
	(void)age_ask(s, "CREATE", buf_str(&b), age_on_made);
	buf_deinit(&b);
}

static void age_on_deleted(struct peer_call *c, const struct wire_op *op)
{
	enum { STREAM_NOT_FOUND = 10059 };
	age_call_end(c)->is_deleted = is_success(op) || error_code(op) == STREAM_NOT_FOUND;
}

/* ---- publishing ---- */

static void age_on_puback(struct peer_call *c, const struct wire_op *op)
{
	static const char *const counted[] = { [KIND_LIVE] = "age: survivor",
		[KIND_REFUSED] = "age: job to refuse",
		[KIND_DELAYED] = "age: delayed message" };
	struct age_stream *s = age_call_end(c);
	struct age_msg *m = &s->msgs[c->n];
	if (!is_success(op) || !json_number(op->payload, "seq", &m->seq)) return;
	sim_count(age_of(s)->sim, s->shape == SHAPE_DENSE ? "age: dense message" : counted[c->m]);
	if (m->seq <= s->base && !s->all->violation.n)
		buf_printf(&s->all->violation, "AGAIN: %s has given out sequence %llu, before its first one", s->name,
			(unsigned long long)m->seq);
}

static void age_publish(struct age_stream *s, enum age_kind kind)
{
	struct buf subject = { 0 }, header = { 0 }, payload = { 0 };
	if (s->count == s->cap) {
		s->cap = 2 * s->cap + 256;
		s->msgs = mem_realloc(s->msgs, s->cap * sizeof *s->msgs);
	}
	const size_t number = s->count++;
	struct age_msg *m = &s->msgs[number];
	*m = (struct age_msg) { .kind = kind, .kept_until_ns = UINT64_MAX };
	m->bytes = (uint32_t)age_between(age_of(s), 8, s->shape == SHAPE_DENSE ? 800 : 200);
	if (kind == KIND_DELAYED) { /* some are due in a pause, and are then stored again */
		const uint64_t hours = 24 * age_between(age_of(s), 20, 1000);
		buf_printf(&header, "NATS/1.0\r\nThebes-Delay: %lluh\r\n\r\n", (unsigned long long)hours);
		m->kept_until_ns = age_now_ns(s) + (hours - 1) * HOUR_NS;
	}
	if (kind == KIND_REFUSED)
		buf_append_str(&subject, "RARE.work.refuse");
	else
		buf_printf(&subject, "%s.%zu", s->name, s->shape == SHAPE_DENSE ? 0 : number);
	age_payload_print(&payload, number, m->bytes);
	struct peer_call *c = age_call(s, buf_slice(&subject), buf_slice(&header), buf_slice(&payload), age_on_puback);
	c->n = number;
	c->m = kind;
	buf_deinit(&subject);
	buf_deinit(&header);
	buf_deinit(&payload);
}

/* Publishes messages that the next one or an ack removes. The reply to the last one paces the client. */
static void age_publish_busy(struct age_stream *s, uint64_t count)
{
	struct slice payloads[HEAVY_BURST];
	struct buf payload = { 0 };
	age_payload_print(&payload, 0, count > BURST_MAX ? 8 : (uint32_t)age_between(age_of(s), 8, 400));
	for (uint64_t i = 0; i < count; i++) payloads[i] = buf_slice(&payload);
	if (count > 1) peer_publish_together(s->all->options.peer, SLICE("RARE.work.ack"), payloads, count - 1);
	if (count) (void)age_call(s, SLICE("RARE.work.ack"), SLICE_NULL, buf_slice(&payload), age_on_any);
	buf_deinit(&payload);
}

/* Proposes the record with which a restore passes over removed messages. The log then has the gap that a checkpoint leaves of
 * them, at a thousandth of the cost. */
static void age_skip(struct age_stream *s, uint64_t count)
{
	const struct age_streams_options *o = &s->all->options;
	for (unsigned i = 0; count && i < o->machine_count; i++) {
		struct stream *replica = o->replica_of(o->arg, i, s->name);
		if (!replica || !stream_is_leader(replica)) continue;
		uint64_t last_seq = stream_inflight_last_seq(replica);
		if (last_seq <= s->base || stream_restore_skip(replica, &last_seq, last_seq + count, NULL) != OK)
			continue;
		if (s->rarity == RARITY_MAX) sim_count(o->age->sim, "age: survivor of 100,000");
	}
}

static void age_delete_survivor(struct age_stream *s)
{
	char body[64];
	struct age_msg *m = &s->msgs[age_between(age_of(s), 0, s->count - 1)];
	if (m->kind != KIND_LIVE || !age_msg_is_kept(s, m, 0)) return;
	m->kept_until_ns = 0;
	(void)snprintf(body, sizeof body, "{\"seq\":%llu,\"no_erase\":true}", (unsigned long long)m->seq);
	(void)age_ask(s, "MSG.DELETE", body, age_on_any);
}

/* Publishes a survivor and busy messages, mostly into one entry. */
static void age_publish_round(struct age_stream *s)
{
	struct age *a = age_of(s);
	const uint64_t busy = u64_min(age_between(a, 1, BURST_MAX), s->rarity - 1);
	if (a->level == AGE_HEAVY && s->rounds++ < HEAVY_SURVIVORS)
		s->busy_left = s->rarity - 1 - busy;
	else
		age_skip(s, s->rarity - 1 - busy);
	age_publish(s, KIND_LIVE);
	if (s->shape == SHAPE_JOBS && age_chance(a, 20)) age_publish(s, KIND_REFUSED);
	if (s->has_delays && age_chance(a, 20)) age_publish(s, KIND_DELAYED);
	age_publish_busy(s, busy);
	if (age_chance(a, 50)) age_delete_survivor(s);
}

/* ---- the worker of the queue ---- */

static void age_on_refused(struct peer_call *c, const struct wire_op *op)
{
	struct age_stream *s = age_call_end(c);
	if (!is_success(op)) return;
	s->msgs[c->n].kind = KIND_DEAD_LETTER;
	sim_count(age_of(s)->sim, "age: dead letter");
}

static void age_on_job(struct peer_call *c, const struct wire_op *op)
{
	struct age_stream *s = c->a;
	uint64_t number = 0;
	const bool is_job = op && op->reply.n;
	if (is_job && slice_eq(op->subject, SLICE("RARE.work.ack"))) {
		peer_publish(c->peer, op->reply, SLICE_NULL);
	} else if (is_job) {
		const enum err e =
			slice_to_u64(slice_first(op->payload, (size_t)slice_find(op->payload, ' ')), &number);
		ASSERT(e == OK && number < s->count);
		age_call(s, op->reply, SLICE_NULL, SLICE("+TERM"), age_on_refused)->n = number;
	}
	if (is_job && --c->n > 0) return;
	s->calls--;
	if (op) peer_call_end(c);
}

static void age_pull(struct age_stream *s)
{
	struct peer_call *c = peer_pull(s->all->options.peer, SLICE("$JS.API.CONSUMER.MSG.NEXT.RARE.C"),
		SLICE("{\"batch\":500,\"no_wait\":true}"), CALL_NS, age_on_job);
	c->a = s;
	c->n = 500;
	s->calls++;
}

static void age_stream_load(struct age_stream *s)
{
	if (s->shape == SHAPE_JOBS) age_pull(s);
	if (s->shape == SHAPE_DENSE) {
		for (uint64_t n = age_between(age_of(s), 1, BURST_MAX); n > 0; n--) age_publish(s, KIND_LIVE);
	} else if (s->busy_left) {
		const uint64_t count = u64_min(s->busy_left, HEAVY_BURST);
		age_publish_busy(s, count);
		s->busy_left -= count;
		s->next_ns = 0;
		if (!s->busy_left) sim_count(age_of(s)->sim, "age: 100,000 messages removed");
	} else {
		age_publish_round(s);
	}
}

/* ---- reading back ---- */

static void age_on_info(struct peer_call *c, const struct wire_op *op)
{
	struct age_stream *s = age_call_end(c);
	if (is_success(op) && json_number(op->payload, "last_seq", &s->read_last_seq))
		s->is_read = s->read_last_seq == 0;
}

static void age_on_message(struct peer_call *c, const struct wire_op *op)
{
	enum { NO_MESSAGE = 10037, DAMAGED = 10077 };
	struct age_stream *s = age_call_end(c);
	struct age_msg *m = &s->msgs[c->n];
	struct buf got = { 0 }, wanted = { 0 };
	if (!is_success(op) && error_code(op) != NO_MESSAGE && error_code(op) != DAMAGED) return;
	age_payload_print(&wanted, c->n, m->bytes);
	m->is_read = base64_read(json_text(op->payload, "data"), &got) && slice_eq(buf_slice(&got), buf_slice(&wanted));
	if (!m->is_read && !s->all->violation.n)
		buf_printf(&s->all->violation, "LOST: sequence %llu of %s is %.*s", (unsigned long long)m->seq, s->name,
			SLICE_FMT(op->payload));
	sim_count(age_of(s)->sim, "age: message read back");
	buf_deinit(&got);
	buf_deinit(&wanted);
}

static void age_stream_read(struct age_stream *s)
{
	char body[40];
	if (!s->read_last_seq) {
		(void)age_ask(s, "INFO", "", age_on_info);
		return;
	}
	for (size_t i = 0; i < s->count && s->calls < READS_MAX; i++) {
		const struct age_msg *m = &s->msgs[i];
		if (m->kind != KIND_LIVE || m->is_read || !age_msg_is_kept(s, m, s->read_last_seq)) continue;
		(void)snprintf(body, sizeof body, "{\"seq\":%llu}", (unsigned long long)m->seq);
		age_ask(s, "MSG.GET", body, age_on_message)->n = i;
	}
	s->is_read = s->calls == 0;
}

/* ---- both streams ---- */

static bool age_stream_is_done(const struct age_stream *s)
{
	if (!s->name) return true;
	if (s->all->goal == AGE_DELETE) return s->is_deleted;
	return !s->calls && age_stream_is_made(s) && (s->all->goal != AGE_READ || s->is_read);
}

static void age_stream_step(struct age_stream *s)
{
	const struct age_streams_options *o = &s->all->options;
	const enum age_goal goal = s->all->goal;
	if (s->calls || !o->peer->is_open || !o->peer->has_greeted || age_now_ns(s) < s->next_ns) return;
	if (goal != AGE_PUBLISH && age_stream_is_done(s)) return;
	const bool publishes = goal == AGE_PUBLISH && age_stream_is_made(s);
	s->next_ns = age_now_ns(s) + (publishes ? age_between(o->age, 0, 2 * o->pace_ns) : MILLIS(20));
	if (goal == AGE_DELETE)
		(void)age_ask(s, "DELETE", "", age_on_deleted);
	else if (!age_stream_is_made(s))
		age_stream_make(s);
	else if (publishes)
		age_stream_load(s);
	else
		age_stream_read(s);
}

static void age_stream_watch(struct age_stream *s)
{
	const struct age_streams_options *o = &s->all->options;
	const struct stream *replicas[AGE_MACHINES_MAX] = { 0 };
	for (unsigned i = 0; i < o->machine_count; i++) {
		struct stream_state state = { 0 };
		replicas[i] = o->replica_of(o->arg, i, s->name);
		if (replicas[i]) stream_state(replicas[i], &state);
		s->applied_seq = u64_max(s->applied_seq, state.last_seq);
	}
	for (unsigned i = 0; i < o->machine_count; i++)
		kept_watch_step(&s->watches[i], sim_node_at(o->age->sim, i), replicas[i], age_stream_each_kept, s,
			&s->all->violation);
}

const char *age_streams_step(struct age_streams *as, enum age_goal goal)
{
	as->goal = goal;
	for (struct age_stream *s = as->streams; s < as->streams + AGE_STREAMS; s++) {
		if (!s->name) continue;
		age_stream_watch(s);
		age_stream_step(s);
	}
	return as->violation.n ? buf_str(&as->violation) : NULL;
}

bool age_streams_are_done(const struct age_streams *as)
{
	return age_stream_is_done(&as->streams[0]) && age_stream_is_done(&as->streams[1]);
}

bool age_streams_are_churning(const struct age_streams *as)
{
	const struct age_stream *rare = &as->streams[1];
	return as->options.age->level == AGE_HEAVY && rare->name && (rare->rounds < HEAVY_SURVIVORS || rare->busy_left);
}

const char *age_stream_name(const struct age_streams *as, unsigned index) { return as->streams[index].name; }

static void age_dense_draw(struct age_stream *s, struct age *a)
{
	s->name = "DENSE";
	s->shape = SHAPE_DENSE;
	s->base = a->shape ? UINT64_C(1) << age_between(a, 26, 48) : age_draw_base(a);
	s->limit = age_between(a, 60, 300);
	s->is_compressed = !a->shape && age_chance(a, 30);
}

static void age_rare_draw(struct age_stream *s, struct age *a)
{
	static const uint64_t rarities[] = { RARITY_MAX, RARITY_MAX, 10000, 1000, 100, 10 };
	const enum age_shape drawn = age_chance(a, 50) ? SHAPE_KEYS : SHAPE_JOBS;
	s->name = "RARE";
	s->shape = a->shape ? a->shape : drawn;
	s->base = age_chance(a, 50) ? age_draw_base(a) : 0;
	s->rarity = rarities[a->shape || a->level == AGE_HEAVY ? 0 : age_between(a, 0, COUNT_OF(rarities) - 1)];
	s->is_compressed = age_chance(a, 30);
	s->has_delays = a->shape ? a->shape == SHAPE_JOBS : age_chance(a, 50);
}

struct age_streams *age_streams_new(const struct age_streams_options *options)
{
	struct age_streams *as = NEW(struct age_streams);
	struct age *a = options->age;
	ASSERT(a->level && options->machine_count <= AGE_MACHINES_MAX);
	as->options = *options;
	as->streams[0].all = as->streams[1].all = as;
	if (a->shape <= SHAPE_DENSE) age_dense_draw(&as->streams[0], a);
	if (a->shape != SHAPE_DENSE) age_rare_draw(&as->streams[1], a);
	return as;
}

void age_streams_free(struct age_streams *as)
{
	if (!as) return;
	for (struct age_stream *s = as->streams; s < as->streams + AGE_STREAMS; s++) {
		for (unsigned i = 0; i < AGE_MACHINES_MAX; i++) kept_watch_deinit(&s->watches[i]);
		mem_free(s->msgs);
	}
	buf_deinit(&as->violation);
	mem_free(as);
}
