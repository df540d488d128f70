/* SPDX-License-Identifier: Apache-2.0 */
/* Retention by key in cluster_sim. Writers set and delete keys of the stream T, whose tombstones have an age of a second.
 * A worker stops for longer than that, refuses or ignores some messages, and has their dead letters resent.
 *
 *   TOMBSTONE MISSED  the worker gets each confirmed tombstone whose key is not written again
 *   TOMBSTONE ORDER   no pull gets a resent message if the worker had a later one of its key when it sent the pull
 *   STUCK             in the end no tombstone is left
 *   DIVERGED          the replicas have the same state */
#include "sim/cluster/cluster_world.h"

#define KEYED_CALL_NS SECONDS(3)
enum { KEYED_WRITERS = 12, KEYED_KEYS_MAX = 2048, KEYED_SEQS_MAX = 16 * 1024, KEYED_BATCH = 20 };

struct keyed_key {
	uint64_t final_seq;                /* of the tombstone with which its writer has left it; 0: none */
	uint64_t newest_seq, newest_at_ns; /* the highest one that the worker has got, and when */
};

/* After a call without an outcome it takes a new key, because that call may still take effect. */
struct keyed_writer {
	struct tombstone_world *owner;
	unsigned key;
	bool has_key, deletes;
	uint64_t next_ns; /* UINT64_MAX during a call */
};

struct tombstone_world {
	struct world *world;
	struct peer peer;
	struct keyed_writer writers[KEYED_WRITERS];
	struct keyed_key keys[KEYED_KEYS_MAX];
	bool is_refused[KEYED_SEQS_MAX];
	unsigned key_count, write_count, refusal_count;
	uint64_t stopped_until_ns;
	bool is_pulling;
};

struct tombstone_world *tombstone_world_new(struct world *w)
{
	struct tombstone_world *tw = NEW(struct tombstone_world);
	tw->world = w;
	for (unsigned i = 0; i < KEYED_WRITERS; i++) tw->writers[i].owner = tw;
	peer_init(&tw->peer, w->sim, PUBLISHERS + STREAMS + 8, nullptr); /* the place of the dead letters' client */
	world_request(w, "$JS.API.STREAM.CREATE.T",
		"{\"name\":\"T\",\"subjects\":[\"T.*\"],\"num_replicas\":3,\"max_msgs_per_subject\":1,"
		"\"allow_msg_ttl\":true,\"metadata\":{\"thebes.retention\":\"key\",\"thebes.dead_letters\":\"on\","
		"\"thebes.retention.tombstone_age\":\"1s\"}}",
		"config");
	world_request(w, "$JS.API.CONSUMER.DURABLE.CREATE.T.C",
		"{\"stream_name\":\"T\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"ack_wait\":"
		"300000000}}",
		"config");
	return tw;
}

/* ---- writers ---- */

static void keyed_on_puback(struct peer_call *c, const struct wire_op *op)
{
	struct keyed_writer *writer = c->a;
	struct sim *sim = writer->owner->world->sim;
	uint64_t seq = 0;
	const bool is_stored = op && json_number(op->payload, "seq", &seq) && seq;
	const bool is_final = is_stored && writer->deletes && sim_chance(sim, PPM / 2);
	if (is_final) writer->owner->keys[writer->key].final_seq = seq;
	if (is_final) sim_count(sim, "tombstones: key deleted");
	writer->has_key = is_stored && !is_final;
	writer->next_ns = sim_now_ns(sim) + sim_below(sim, SECONDS(2));
}

static void keyed_write(struct keyed_writer *writer)
{
	struct tombstone_world *tw = writer->owner;
	struct buf header = {};
	if (!writer->has_key) writer->key = tw->key_count++;
	writer->deletes = sim_chance(tw->world->sim, PPM / 3);
	writer->next_ns = UINT64_MAX;
	tw->write_count++;

	buf_printf(&header, "NATS/1.0\r\nThebes-Key: %u\r\n\r\n", writer->key);
	struct peer_call *c = peer_call(&tw->peer, SLICE("T.in"), buf_slice(&header),
		writer->deletes ? SLICE_NULL : SLICE("value"), KEYED_CALL_NS, keyed_on_puback, 0);
	c->a = writer;
	buf_deinit(&header);
}

/* ---- the worker ---- */

static void keyed_handle(
	struct tombstone_world *tw, const struct peer_call *pull, const struct wire_op *op, uint64_t number)
{
	struct world *w = tw->world;
	struct keyed_key *key = &tw->keys[number];
	const uint64_t seq = ack_subject_seq(op->reply);
	ASSERT(number < tw->key_count && seq < KEYED_SEQS_MAX);
	if (tw->is_refused[seq]) sim_count(w->sim, "tombstones: message resent");
	if (tw->is_refused[seq] && seq < key->newest_seq && key->newest_at_ns < pull->sent_ns)
		world_violated(w, "TOMBSTONE ORDER: key %u gets sequence %u behind %u", (unsigned)number, (unsigned)seq,
			(unsigned)key->newest_seq);
	if (seq > key->newest_seq) {
		key->newest_seq = seq;
		key->newest_at_ns = sim_now_ns(w->sim);
	}

	const uint64_t choice = w->is_ending ? 0 : sim_below(w->sim, 6);
	if (choice < 4) peer_publish(&tw->peer, op->reply, SLICE("+ACK"));
	if (choice != 4) return;
	peer_publish(&tw->peer, op->reply, SLICE("+TERM"));
	tw->is_refused[seq] = true;
	tw->refusal_count++;
}

static void keyed_on_delivery(struct peer_call *c, const struct wire_op *op)
{
	struct tombstone_world *tw = c->a;
	uint64_t number;
	if (op && slice_to_u64(header_get(op->header, SLICE("Thebes-Key")), &number) == OK) {
		keyed_handle(tw, c, op, number);
		if (--c->n > 0) return;
	}
	tw->is_pulling = false;
	if (op) peer_call_end(c);
}

static void keyed_pull(struct tombstone_world *tw)
{
	struct sim *sim = tw->world->sim;
	if (!tw->world->is_ending && sim_chance(sim, PPM / 16))
		tw->stopped_until_ns = sim_now_ns(sim) + sim_below(sim, SECONDS(6));
	struct peer_call *c = peer_pull(&tw->peer, SLICE("$JS.API.CONSUMER.MSG.NEXT.T.C"),
		SLICE("{\"batch\":20,\"expires\":20000000}"), KEYED_CALL_NS, keyed_on_delivery);
	c->a = tw;
	c->n = KEYED_BATCH;
	tw->is_pulling = true;
}

static void keyed_on_answer(struct peer_call *, const struct wire_op *) {}

/* In the end it resends all, so that only outdated dead letters are left, which keep no tombstone. */
static void keyed_resend(struct tombstone_world *tw)
{
	struct sim *sim = tw->world->sim;
	struct buf body = {};
	if (tw->world->is_ending || sim_chance(sim, PPM / 4))
		buf_append_str(&body, "{\"all\":true}");
	else
		buf_printf(&body, "{\"id\":%u}", 1 + (unsigned)sim_below(sim, tw->refusal_count + 1));
	(void)peer_call(&tw->peer, SLICE("$JS.API.DLS.RESEND.T"), SLICE_NULL, buf_slice(&body), KEYED_CALL_NS,
		keyed_on_answer, 0);
	buf_deinit(&body);
}

void tombstone_world_step(struct tombstone_world *tw)
{
	struct world *w = tw->world;
	client_step(w, &tw->peer);
	if (!tw->peer.has_greeted) return;

	for (struct keyed_writer *writer = tw->writers; writer < tw->writers + KEYED_WRITERS; writer++) {
		const bool has_room = tw->key_count < KEYED_KEYS_MAX && tw->write_count < KEYED_SEQS_MAX / 2;
		if (!w->is_ending && has_room && sim_now_ns(w->sim) >= writer->next_ns) keyed_write(writer);
	}
	if (sim_chance(w->sim, PPM / 100)) keyed_resend(tw);
	if (!tw->is_pulling && sim_now_ns(w->sim) >= tw->stopped_until_ns && sim_chance(w->sim, PPM / 12))
		keyed_pull(tw);
}

/* ---- the audit ---- */

bool tombstone_world_lacks(struct world *w, struct buf *what)
{
	const struct tombstone_world *tw = w->tombstones;
	const struct machine *leader = stream_leader_machine(w, "T");
	if (!leader) {
		buf_append_str(what, "STUCK: T has no leader");
		return true;
	}

	const struct stream *s = replica_of(leader, "T");
	for (unsigned i = 0; i < tw->key_count && !what->n; i++) {
		const struct keyed_key *key = &tw->keys[i];
		if (key->newest_seq < key->final_seq)
			buf_printf(what, "TOMBSTONE MISSED: of key %u", i);
		else if (key->final_seq && stream_is_live(s, key->final_seq))
			buf_printf(what, "STUCK: the tombstone of key %u stays", i);
	}
	for (unsigned i = 0; i < w->machine_count && !what->n; i++) {
		const struct stream *replica = replica_of(&w->machines[i], "T");
		if (replica && stream_hash(replica) != stream_hash(s)) buf_printf(what, "DIVERGED: T on n%u", i);
	}
	return what->n > 0;
}
