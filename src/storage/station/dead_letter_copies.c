/* SPDX-License-Identifier: Apache-2.0 */
/* Copies each new dead letter to another station (thebes.dead_letters.copy_to; `dls_station` of Memphis). The leader
 * copies one at a time, in order, and logs its progress. A copy that is repeated after a crash has the same message id.
 * A stream that was put back uses the ids of dead letters again, so that id names the message too.
 *
 *   IDLE ──a dead letter──> READING ──> SENT ──PubAck──> IDLE
 *                              └──────────┴──no answer, or the target is missing or full──> IDLE after a pause */
#include "station_internal.h"

#include "thebes/js_refusals.h"
#include "thebes/local.h"
#include "thebes/station_partitions.h"
#include "thebes/wire.h"

#define COPY_RETRY_NS SECONDS(2)
#define PUBACK_WAIT_NS SECONDS(30)
#define COPY_ID_HEADER "Thebes-Dead-Letter-Id"

struct dead_letter_copier {
	struct station *station;     /* borrowed */
	uint64_t id;                 /* of the dead letter in progress */
	uint64_t done_id, logged_id; /* may be ahead of the applied state */
	bool is_reading, is_stuck;
	struct stream_read read;
	struct io_timer timer; /* armed while a PubAck is awaited, and during a pause */
	struct local_client client;
	struct local_call call; /* pending until the PubAck of any attempt arrives */
	struct reply_to reply;  /* of that call */
};

static const char *copy_subject(const struct station *s)
{
	return stream_config(s->stream)->stages.dead_letters.copy_to;
}

static void copier_wake(struct dead_letter_copier *c)
{
	if (!c->station->is_closing) station_mark_dirty(c->station);
}

static void copier_fire(struct io_timer *t) { copier_wake(CONTAINER_OF(t, struct dead_letter_copier, timer)); }

static void copier_advance(struct dead_letter_copier *c)
{
	c->done_id = c->id;
	c->is_stuck = false;
	local_call_cancel(&c->call);
	io_timer_start(c->station->stations->io, &c->timer, 0);
}

static void copier_log(struct dead_letter_copier *c, const char *consequence, struct slice why)
{
	const struct station *s = c->station;
	if (c->is_stuck) return;
	c->is_stuck = true;
	diag_line(s->stations->diag, DIAG_WARN, "stream %.*s: dead letter %llu %s %s: %.*s",
		SLICE_FMT(station_stream_name(s)), (unsigned long long)c->id, consequence, copy_subject(s),
		SLICE_FMT(why));
}

/* The PubAck begins with `{"error":{"code":N,"err_code":N,`. */
static bool copy_is_refused(struct slice answer)
{
	struct slice key = SLICE(",\"err_code\":");
	ptrdiff_t comma = slice_find(answer, ',');
	if (comma < 0 || !slice_has_prefix(slice_from(answer, (size_t)comma), key)) return false;
	struct slice rest = slice_from(answer, (size_t)comma + key.n);
	uint64_t code;
	comma = slice_find(rest, ',');
	return comma >= 0 && slice_to_u64(slice_first(rest, (size_t)comma), &code) == OK &&
	       js_code_refuses_message(code);
}

/* A copy that the target refuses for its content would hold back all later ones. */
static void copier_on_answer(struct local_call *q, enum err result, const struct local_msg *m)
{
	struct dead_letter_copier *c = CONTAINER_OF(q, struct dead_letter_copier, call);
	if (result != OK || c->is_reading || m->payload.n == 0) return;
	bool has_failed = slice_has_prefix(m->payload, SLICE("{\"error\""));
	bool is_refused = has_failed && copy_is_refused(m->payload);
	if (has_failed) copier_log(c, is_refused ? "is not copied to" : "waits to be copied to", m->payload);
	if (!has_failed || is_refused) copier_advance(c);
}

/* `station` and `type` are the headers of Memphis. */
static void copy_header(
	struct buf *out, const struct dead_letter_copier *c, const struct dead_letter *l, const struct stream_msg *m)
{
	const struct station *s = c->station;
	struct buf text = { 0 };
	station_name_external(&text, station_stream_name(s), NULL);
	(void)header_append(out, SLICE("station"), buf_slice(&text));
	(void)header_append(out, SLICE("type"), l->cause == DEAD_SCHEMA ? SLICE("failed_schema") : SLICE("unacked"));
	if (l->group.n) (void)header_append(out, SLICE("Thebes-Dead-Letter-Group"), l->group);
	(void)header_append(out, SLICE("Thebes-Dead-Letter-Stream"), station_stream_name(s));
	buf_clear(&text);
	buf_append_u64(&text, l->id);
	(void)header_append(out, SLICE(COPY_ID_HEADER), buf_slice(&text));
	buf_printf(&text, ":%llu:%.*s", (unsigned long long)s->group, SLICE_FMT(station_stream_name(s)));
	buf_printf(&text, ":%llu:%lld:%.*s", (unsigned long long)m->seq, (long long)m->time_ns, SLICE_FMT(l->group));
	(void)header_append(out, SLICE("Nats-Msg-Id"), buf_slice(&text));
	dead_letter_header(out, m->header);
	buf_deinit(&text);
}

static void copier_send(struct dead_letter_copier *c, const struct dead_letter *l, const struct stream_msg *m)
{
	struct station *s = c->station;
	struct slice subject = slice_of_str(copy_subject(s));
	const char *name = subject_is_literal(subject)
				   ? stations_overlap(s->stations, s->account->name, subject, station_stream_name(s))
				   : NULL;
	struct station *target = name ? stations_find(s->stations, s->account->name, slice_of_str(name)) : NULL;
	if (!target) {
		copier_log(c, "waits to be copied to", SLICE("no other stream stores this subject"));
		return;
	}
	struct buf header = { 0 }, chosen = { 0 };
	struct station *partition = station_choose_for_copy(target, subject, m->header, m->payload, &chosen);
	if (partition != s) { /* copy_to may name another partition of this station */
		target = partition;
		subject = buf_slice(&chosen);
	}
	copy_header(&header, c, l, m);
	if (!local_call_is_pending(&c->call)) c->reply = local_expect(&c->client, &c->call);
	struct lineage_bytes bytes;
	const struct slice lineage = station_lineage(s, LINEAGE_COPY_TO, m->seq, &bytes);
	const struct msg copy = { .subject = subject,
		.header = buf_slice(&header),
		.payload = m->payload,
		.account = s->account,
		.lineage = &lineage };
	station_publish(target, &copy, c->reply);
	if (diag_fault(s->stations->diag, FAULT_bug_dead_letter_copy_unconfirmed)) copier_advance(c);
	buf_deinit(&header);
	buf_deinit(&chosen);
}

/* A copy that fails in its new station is not copied again: stations may name each other. */
static void copier_read_done(struct stream_read *r)
{
	struct dead_letter_copier *c = CONTAINER_OF(r, struct dead_letter_copier, read);
	struct station *s = c->station;
	c->is_reading = false;
	if (r->result != ERR_CLOSED && !s->is_closing) {
		const struct dead_letter *l = dead_letters_get(stream_dead_letters(s->stream), c->id);
		io_timer_start(s->stations->io, &c->timer, COPY_RETRY_NS);
		if (!l || r->result == ERR_NOT_FOUND || r->result == ERR_CORRUPT ||
			(r->result == OK && header_get(r->msgs[0].header, SLICE(COPY_ID_HEADER)).p))
			copier_advance(c);
		else if (r->result == OK)
			copier_send(c, l, &r->msgs[0]);
	}
	stream_read_release(r);
}

/* The user who set copy_to had the permissions for it. */
static struct dead_letter_copier *copier_new(struct station *s)
{
	struct dead_letter_copier *c = NEW(struct dead_letter_copier);
	*c = (struct dead_letter_copier) { .station = s,
		.timer.fire = copier_fire,
		.call = { .done = copier_on_answer, .timeout_ns = PUBACK_WAIT_NS } };
	local_open_as_server(&c->client, s->stations->locals, s->account);
	return c;
}

static void copier_take(void *arg, const struct dead_letter *l)
{
	struct dead_letter_copier *c = arg;
	if (dead_id_is_local(l->id)) return;
	if (c->id != l->id) local_call_cancel(&c->call);
	c->id = l->id;
	c->is_reading = true;
	c->read = (struct stream_read) { .done = copier_read_done, .from = l->seq, .is_exact = true, .max_msgs = 1 };
	stream_read_start(c->station->stream, &c->read);
}

void station_copies_turn_end(struct station *s)
{
	if (!*copy_subject(s) || !stream_is_leader(s->stream) || s->is_closing) return;
	if (stream_config(s->stream)->is_restoring) return; /* a dead letter may still wait for its message */
	if (stream_config(s->stream)->frozen_settings) return;
	const struct dead_letters *d = stream_dead_letters(s->stream);
	if (!s->dead_letters.copier) s->dead_letters.copier = copier_new(s);
	struct dead_letter_copier *c = s->dead_letters.copier;
	if (c->is_reading || io_timer_is_armed(&c->timer)) return;
	uint64_t applied_id = dead_letters_state(d)->copied_id;
	if (c->done_id > u64_max(applied_id, c->logged_id) && dead_letters_propose_copied(s->stream, c->done_id) == OK)
		c->logged_id = c->done_id;
	(void)dead_letters_list(
		d, &(struct dead_letter_filter) { 0 }, u64_max(c->done_id, applied_id) + 1, 1, copier_take, c);
}

void station_copies_deinit(struct station *s)
{
	struct dead_letter_copier *c = s->dead_letters.copier;
	if (!c) return;
	if (c->is_reading) stream_read_cancel(&c->read);
	io_timer_stop(s->stations->io, &c->timer);
	local_close(&c->client);
	mem_free(c);
}
