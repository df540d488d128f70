/* SPDX-License-Identifier: Apache-2.0 */
/* Regions in cluster_sim: two clusters of three nodes, with clients at both. L keeps its messages, W is a work queue, and K
 * keeps one message for each key. Workers acknowledge or refuse. A seed has these parts:
 *
 *   planned    under faults the second cluster follows, takes over, and hands back. Each message has one sequence, a repeat
 *              is a duplicate, and no confirmed ack is undone
 *   recreated  the origin of R is replaced while the link is cut: the copy saves the old messages, and mixes none
 *   unplanned  both sides take messages. Afterwards each is in the new history, or saved on the old side
 *   restored   the disks of either side are put back to earlier copies (cluster_region_restores.c)
 *   catalogue  the origin is put back to before a stream, and then to before a switch (the same file)
 *
 * No group of a copy is ever beyond its last message, nor its position behind it, and after each part all replicas of both
 * sides are equal. cluster_region_states.c checks the states of the stream B, and cluster_region_locals.c local
 * groups. */
#include "sim/cluster/cluster_regions.h"

#include "thebes/consumer_copy.h"
#include "thebes/origins.h"
#include "thebes/region.h"

#define STEP_NS MILLIS(10)
#define CALL_NS SECONDS(2)
#define PATIENCE_NS SECONDS(90)
#define SAVED_MARK "-unmerged-"
enum { PAYLOAD_BYTES = 900, IN_FLIGHT_MAX = 3, FLICKER_BYTES = 64 * 1024 };
static const char *const stream_names[] = { "L", "W", "K", "R", "B" };

/* ---- clients ---- */

static void publish_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct region_world *rw = c->a;
	struct region_stream *s = &rw->streams[c->m];
	uint64_t seq = 0, *known = &s->messages[c->n].seq;
	s->messages[c->n].is_in_flight = false;
	if (!op || !json_number(op->payload, "seq", &seq) || seq == 0) return;
	bool is_taken = seq >= MESSAGES_MAX || (s->of_seq[seq] && s->of_seq[seq] != c->n + 1);
	if (rw->is_planned && (is_taken || (*known && *known != seq)))
		world_violated(rw->w, "REGION LOST: message %llu of %s gets the sequence %llu, and had %llu",
			(unsigned long long)c->n, stream_names[c->m], (unsigned long long)seq,
			(unsigned long long)*known);
	sim_count(rw->w->sim, *known ? "repeat in a region" : "message in a region");
	if (rw->is_planned && !is_taken) s->of_seq[seq] = (uint32_t)c->n + 1;
	*known = seq;
	while (s->oldest < s->next && s->messages[s->oldest].seq) s->oldest++;
}

static void publish_send(struct region_world *rw, struct side *side, unsigned kind, uint32_t number)
{
	char subject[16], header[64];
	uint8_t payload[PAYLOAD_BYTES] = { 0 };
	if (!side->publisher.has_greeted || rw->streams[kind].messages[number].is_in_flight) return;
	(void)snprintf(subject, sizeof subject, "%s.%u", stream_names[kind], number % 7);
	(void)snprintf(header, sizeof header, "NATS/1.0\r\nNats-Msg-Id: %u\r\n\r\n", number);
	le32_put(payload, number);
	struct peer_call *c = peer_call(&side->publisher, slice_of_str(subject), slice_of_str(header),
		slice_of(payload, kind == 0 ? sizeof payload : 4), CALL_NS, publish_on_answer, 0);
	c->a = rw;
	c->m = kind;
	c->n = number;
	rw->streams[kind].messages[number].is_in_flight = true;
}

static struct side *side_choose(struct region_world *rw)
{
	return &rw->sides[rw->primary ^ sim_chance(rw->w->sim, PPM / 3)];
}

static void publishers_step(struct region_world *rw)
{
	struct sim *sim = rw->w->sim;
	unsigned kind = (unsigned)sim_below(sim, KINDS);
	struct region_stream *s = &rw->streams[kind];
	if (rw->publishes && s->next - s->oldest < IN_FLIGHT_MAX && s->next < MESSAGES_MAX - 1) s->next++;
	for (uint32_t number = s->oldest; number < s->next; number++)
		if (!s->messages[number].seq) publish_send(rw, side_choose(rw), kind, number);
	if (rw->publishes && rw->is_planned && s->oldest && sim_chance(sim, PPM / 10))
		publish_send(rw, side_choose(rw), kind, (uint32_t)sim_below(sim, s->oldest));
}

static void ack_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct region_world *rw = c->a;
	uint64_t *done_ns = &rw->streams[c->m].messages[c->n].done_ns;
	if (op && op->header.n == 0 && !*done_ns) *done_ns = sim_now_ns(rw->w->sim);
}

static void pull_on_message(struct peer_call *c, const struct wire_op *op)
{
	struct region_world *rw = c->a;
	struct side *side = c->b;
	if (!op || op->reply.n == 0 || op->payload.n < 4) {
		side->is_pulling[c->m] = false;
		if (op) peer_call_end(c);
		return;
	}
	uint32_t number = le32_get(op->payload.p) % MESSAGES_MAX;
	uint64_t done_ns = rw->streams[c->m].messages[number].done_ns;
	if (rw->is_planned && done_ns && done_ns < c->sent_ns)
		world_violated(
			rw->w, "REGION REPEATED: message %u of %s comes after its ack", number, stream_names[c->m]);
	if (!rw->works || sim_chance(rw->w->sim, PPM / 20)) return;
	struct peer_call *ack = peer_call(&side->worker, op->reply, SLICE_NULL,
		sim_chance(rw->w->sim, PPM / 10) ? SLICE("+TERM") : SLICE("+ACK"), CALL_NS, ack_on_answer, 0);
	ack->a = rw;
	ack->m = c->m;
	ack->n = number;
}

static void worker_step(struct region_world *rw, struct side *side, unsigned kind)
{
	char subject[48];
	if (!side->worker.has_greeted || side->is_pulling[kind] || !sim_chance(rw->w->sim, PPM / 8)) return;
	(void)snprintf(subject, sizeof subject, "$JS.API.CONSUMER.MSG.NEXT.%s.C", stream_names[kind]);
	struct peer_call *c = peer_pull(&side->worker, slice_of_str(subject),
		SLICE("{\"batch\":500,\"expires\":300000000}"), SECONDS(1), pull_on_message);
	c->a = rw;
	c->b = side;
	c->m = kind;
	side->is_pulling[kind] = true;
}

/* ---- time ---- */

/* Returns false if the replica has no group C. */
static bool group_position(const struct machine *m, const char *name, uint64_t position[2])
{
	const struct station *s = stations_find(&machine_node(m)->jetstream.stations, SLICE("$G"), slice_of_str(name));
	const struct consumer *c = consumers_find(station_consumers(s), SLICE("C"));
	struct buf bytes = { 0 };
	if (!c) return false;
	consumer_copy_encode(&bytes, c, SLICE_NULL);
	position[0] = le64_get(bytes.p + 16);
	position[1] = le64_get(bytes.p + 32);
	buf_deinit(&bytes);
	return true;
}

static bool station_is_not_saved(void *arg, struct station *s)
{
	const char *name = station_listed_config(s)->name;
	if (strstr(name, SAVED_MARK)) world_violated(arg, "REGION DIVERGED: %s exists after planned switches", name);
	return true;
}

static void machine_check_copies(struct region_world *rw, const struct machine *m)
{
	if (machine_node(m) && !rw->may_save)
		stations_each(&machine_node(m)->jetstream.stations, SLICE_NULL, station_is_not_saved, rw->w);
	(void)region_states_check(rw->w, m, rw->has_promoted);
	for (unsigned kind = 0; kind < WORKED_KINDS; kind++) {
		const struct stream *s = replica_of(m, stream_names[kind]);
		struct stream_state state;
		uint64_t position[2];
		if (!s || !group_position(m, stream_names[kind], position)) continue;
		stream_state(s, &state);
		bool is_first_copy = rw->switch_count == 0 && m->world != rw->w && stream_config(s)->frozen_settings;
		if (is_first_copy && stream_origin(s, REGION_ORIGIN).position != state.last_seq)
			world_violated(
				rw->w, "REGION APART: the position on n%u is not its end", sim_node_index(m->sim));
		if (position[0] > state.last_seq)
			world_violated(rw->w, "REGION AHEAD: a group on n%u is at %llu of %llu", sim_node_index(m->sim),
				(unsigned long long)position[0], (unsigned long long)state.last_seq);
	}
}

static void regions_step(struct region_world *rw)
{
	for (struct side *side = rw->sides; side < rw->sides + SIDES; side++) machines_boot_due(side->world);
	sim_run_for(rw->w->sim, STEP_NS);
	for (struct side *side = rw->sides; side < rw->sides + SIDES; side++) {
		client_step(side->world, &side->admin);
		client_step(side->world, &side->publisher);
		client_step(side->world, &side->worker);
		for (unsigned kind = 0; rw->works && kind < WORKED_KINDS; kind++) worker_step(rw, side, kind);
		for (unsigned i = 0; i < side->world->machine_count; i++) {
			machine_check_copies(rw, &side->world->machines[i]);
			if (rw->publishes) region_states_publish(&side->world->machines[i]);
		}
	}
	publishers_step(rw);
	region_locals_step(rw->locals);
	if (rw->large) large_world_step(rw->large);
	if (rw->second.violation[0]) world_violated(rw->w, "%s", rw->second.violation);
}

void regions_heal(struct region_world *rw)
{
	for (unsigned i = 0; i < SIDES; i++) faults_heal(rw->sides[i].world);
}

void regions_run(struct region_world *rw, uint64_t ns, bool with_faults)
{
	struct sim *sim = rw->w->sim;
	for (uint64_t until = sim_now_ns(sim) + ns; sim_now_ns(sim) < until && !rw->w->violation[0];) {
		regions_step(rw);
		if (with_faults && sim_chance(sim, PPM / 100)) fault_inject(rw->sides[sim_below(sim, SIDES)].world);
	}
	if (with_faults) regions_heal(rw);
}

void regions_cut_link(struct region_world *rw)
{
	enum sim_cut cut = sim_chance(rw->w->sim, PPM / 2) ? SIM_CUT_STALL : SIM_CUT_RESET;
	for (unsigned i = 0; i < rw->w->machine_count; i++)
		for (unsigned k = 0; k < rw->second.machine_count; k++) {
			sim_net_cut(rw->w->sim, rw->w->machines[i].sim, rw->second.machines[k].sim, cut);
			sim_net_cut(rw->w->sim, rw->second.machines[k].sim, rw->w->machines[i].sim, cut);
		}
}

static void request_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct region_world *rw = c->a;
	if (op) buf_append_slice(&rw->answer, op->payload);
	rw->is_asking = false;
}

void side_request(struct region_world *rw, unsigned side, const char *subject, const char *body, const char *wanted,
	const char *also)
{
	struct peer *admin = &rw->sides[side].admin;
	for (uint64_t until = sim_now_ns(rw->w->sim) + PATIENCE_NS; !rw->w->violation[0];
		regions_run(rw, MILLIS(100), false)) {
		if (sim_now_ns(rw->w->sim) > until)
			world_violated(rw->w, "REGION STUCK: %s lacks %s: %s", subject, wanted, buf_str(&rw->answer));
		if (!admin->has_greeted) continue;
		buf_clear(&rw->answer);
		rw->is_asking = true;
		peer_call(
			admin, slice_of_str(subject), SLICE_NULL, slice_of_str(body), SECONDS(5), request_on_answer, 0)
			->a = rw;
		while (rw->is_asking) regions_step(rw);
		const char *text = buf_str(&rw->answer);
		if (strstr(text, wanted) && strstr(text, also) && !strstr(text, "\"error\"")) return;
	}
}

void side_await(struct region_world *rw, unsigned side, const char *role)
{
	side_request(rw, side, "$JS.API.THEBES.REGION.STATUS", "", role, "\"settled\":true");
}

void side_follow(struct region_world *rw, unsigned side)
{
	char body[128];
	unsigned first = rw->sides[side ^ 1].world->first_node + 1;
	(void)snprintf(body, sizeof body, "{\"url\":\"nats-leaf://10.0.0.%u:7422,nats-leaf://10.0.0.%u:7422\"}", first,
		first + 1);
	side_request(rw, side, "$JS.API.THEBES.REGION.FOLLOW", body, "role", "");
}

void side_create(struct region_world *rw, unsigned side, const char *name, const char *settings)
{
	char subject[48], body[320];
	(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.CREATE.%s", name);
	(void)snprintf(body, sizeof body,
		"{\"name\":\"%s\",\"subjects\":[\"%s.*\"],\"num_replicas\":3,\"duplicate_window\":7200000000000,"
		"\"metadata\":{\"thebes.dead_letters\":\"on\",\"thebes.dead_letters.max_count\":\"20\"}%s}",
		name, name, settings);
	side_request(rw, side, subject, body, "config", "");
	if (strchr("KRBDMN", *name)) return;
	(void)snprintf(subject, sizeof subject, "$JS.API.CONSUMER.CREATE.%s.C", name);
	(void)snprintf(body, sizeof body,
		"{\"stream_name\":\"%s\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"ack_wait\":"
		"2000000000}}",
		name);
	side_request(rw, side, subject, body, "config", "");
}

/* ---- comparing ---- */

static void replica_summarize(struct buf *b, const struct machine *m, const char *name)
{
	struct stream *s = replica_of(m, name);
	struct stream_state st;
	uint64_t position[2] = { 0 };
	if (!s) return;
	stream_state(s, &st);
	(void)group_position(m, name, position);
	const struct dead_letters_state *letters = dead_letters_state(stream_dead_letters(s));
	buf_printf(b, "%llu messages of %llu bytes up to %llu, %llu dead letters up to %llu, a group at %llu/%llu",
		(unsigned long long)st.msgs, (unsigned long long)st.bytes, (unsigned long long)st.last_seq,
		(unsigned long long)(letters->count - letters->local.count), (unsigned long long)letters->last_id,
		(unsigned long long)position[1], (unsigned long long)position[0]);
}

static void regions_find_difference(struct region_world *rw, struct buf *what)
{
	struct buf first = { 0 }, other = { 0 };
	for (size_t k = 0; k < COUNT_OF(stream_names) && !what->n; k++, buf_clear(&first)) {
		if (k < KINDS && rw->streams[k].oldest < rw->streams[k].next)
			buf_printf(what, "%s gets no PubAck", stream_names[k]);
		replica_summarize(&first, &rw->sides[rw->primary].world->machines[0], stream_names[k]);
		for (unsigned i = 0; i < SIDES * 3 && !what->n; i++, buf_clear(&other)) {
			replica_summarize(&other, &rw->sides[i / 3].world->machines[i % 3], stream_names[k]);
			if (!first.n || !slice_eq(buf_slice(&first), buf_slice(&other)))
				buf_printf(what, "%s has %s, and on n%u %s", stream_names[k], buf_str(&first), i,
					buf_str(&other));
		}
	}
	for (unsigned i = 0; i < 3 && !what->n; i++)
		if (!region_states_check(rw->w, &rw->sides[rw->primary ^ 1].world->machines[i], true))
			buf_printf(what, "the copy of B stays between two states");
	region_locals_find_lag(rw->locals, what);
	buf_deinit(&first);
	buf_deinit(&other);
}

static void letter_note_shared(void *is_shared, const struct dead_letter *l, uint64_t order)
{
	(void)order;
	*(bool *)is_shared |= !dead_id_is_local(l->id);
}

uint64_t replica_hash_messages(struct machine *m, const char *name, bool *found)
{
	uint64_t hash = 0;
	for (uint64_t seq = 1; replica_of(m, name) && (seq = stream_next_stored(replica_of(m, name), seq)) != 0;) {
		struct stream_read read = { .from = seq, .with_dead = true, .max_msgs = 256, .max_bytes = MIB };
		bool is_read = replica_read(m, replica_of(m, name), &read);
		for (const struct stream_msg *msg = read.msgs; is_read && msg < read.msgs + read.count; msg++) {
			bool is_shared = stream_is_live(replica_of(m, name), msg->seq);
			dead_letters_each_of_message(
				stream_dead_letters(replica_of(m, name)), msg->seq, letter_note_shared, &is_shared);
			if (is_shared)
				hash = hash_bytes(
					msg->payload.p, msg->payload.n, hash ^ msg->seq ^ (uint64_t)msg->time_ns);
			if (found) found[le32_get(msg->payload.p) % MESSAGES_MAX] = true;
			seq = msg->seq;
		}
		stream_read_release(&read);
		seq++;
	}
	return hash;
}

void regions_compare(struct region_world *rw)
{
	struct buf what = { 0 };
	uint64_t until = sim_now_ns(rw->w->sim) + PATIENCE_NS;
	rw->publishes = rw->works = false;
	regions_run(rw, SECONDS(3), false);
	for (regions_find_difference(rw, &what); what.n && !rw->w->violation[0]; regions_find_difference(rw, &what)) {
		if (sim_now_ns(rw->w->sim) > until) world_violated(rw->w, "REGION DIFFERS: %s", buf_str(&what));
		buf_clear(&what);
		regions_run(rw, MILLIS(200), false);
	}
	buf_deinit(&what);
	for (size_t k = 0; k < COUNT_OF(stream_names) && !rw->w->violation[0]; k++) {
		uint64_t hash = replica_hash_messages(&rw->w->machines[0], stream_names[k], NULL);
		for (unsigned i = 1; i < SIDES * 3; i++)
			if (replica_hash_messages(&rw->sides[i / 3].world->machines[i % 3], stream_names[k], NULL) !=
				hash)
				world_violated(rw->w, "REGION MIXED: %s has other messages on n%u", stream_names[k], i);
	}
	if (rw->locals && !rw->w->violation[0]) region_locals_check(rw->locals, rw->w, rw->locals_began_after);
}

struct saved_search {
	char prefix[16];
	struct buf names;
};

static bool saved_search_add(void *arg, struct station *s)
{
	struct saved_search *search = arg;
	const char *name = station_listed_config(s)->name;
	if (slice_has_prefix(slice_of_str(name), slice_of_str(search->prefix)))
		buf_append(&search->names, name, strlen(name) + 1);
	return true;
}

/* A follower may not have a stream that was saved a moment ago. */
static struct machine *side_most_current(struct world *w, const char *name)
{
	for (struct machine *m = w->machines; m < w->machines + w->machine_count; m++)
		if (replica_of(m, name) && stream_is_leader(replica_of(m, name))) return m;
	return w->machines;
}

void side_check_kept(struct region_world *rw, unsigned side, const char *name, uint32_t count)
{
	struct machine *m = &rw->sides[side].world->machines[0];
	struct saved_search search = { .prefix = { (char)(*name + 32) } };
	bool *found = mem_zalloc(MESSAGES_MAX);
	if (rw->w->violation[0]) return;
	memcpy(search.prefix + 1, SAVED_MARK, sizeof SAVED_MARK);
	stations_each(&machine_node(m)->jetstream.stations, SLICE_NULL, saved_search_add, &search);
	(void)replica_hash_messages(m, name, found);
	for (size_t at = 0; at < search.names.n; at += strlen((const char *)search.names.p + at) + 1) {
		const char *saved = (const char *)search.names.p + at;
		(void)replica_hash_messages(side_most_current(rw->sides[side].world, saved), saved, found);
		sim_count(rw->w->sim, "saved stream");
	}
	for (uint32_t number = 1; number < count; number++)
		if (!found[number]) world_violated(rw->w, "REGION LOST: message %u of %s is nowhere", number, name);
	buf_deinit(&search.names);
	mem_free(found);
}

/* ---- the parts of a seed ---- */

static void side_add_local_groups(struct region_world *rw, unsigned side)
{
	static const char body[] = "{\"stream_name\":\"%c\",\"config\":{\"durable_name\":\"V\",\"ack_policy\":"
				   "\"explicit\",\"ack_wait\":1000000000}}";
	for (const char *name = "LK"; *name; name++) {
		char subject[48], text[160];
		(void)snprintf(subject, sizeof subject, "$JS.API.CONSUMER.CREATE.%c.V", *name);
		(void)snprintf(text, sizeof text, body, *name);
		side_request(rw, side, subject, text, "thebes_local", "");
	}
	/* What was removed before the group existed is not missed. */
	side_request(rw, side, "$JS.API.STREAM.INFO.K", "", "last_seq", "");
	(void)json_number(buf_slice(&rw->answer), "last_seq", &rw->locals_began_after);
	rw->locals = region_locals_new(rw->sides[side].world, &rw->sides[side].worker);
}

static void regions_switch_planned(struct region_world *rw)
{
	unsigned next = rw->primary ^ 1;
	side_follow(rw, next);
	regions_run(rw, SECONDS(6), true);
	side_await(rw, next, "\"role\":\"following\"");
	if (rw->switch_count == 1) side_add_local_groups(rw, next);
	regions_run(rw, SECONDS(2), true);
	regions_cut_link(rw); /* so that there is something to drain */
	regions_run(rw, sim_below(rw->w->sim, SECONDS(4)), false);
	rw->has_promoted = true;
	side_request(rw, next, "$JS.API.THEBES.REGION.PROMOTE", "{\"planned\":true}", "role", "");
	regions_heal(rw);
	regions_run(rw, SECONDS(3), true);
	side_await(rw, next, "\"role\":\"primary\"");
	rw->primary = next;
	rw->switch_count++;
	sim_count(rw->w->sim, "planned switch");
}

void side_fill(struct region_world *rw, unsigned side, const char *subject, uint32_t first, uint32_t end)
{
	for (uint32_t number = first; number < end; number++) {
		char payload[5] = { 0 };
		le32_put(payload, number | 0x20202000); /* its remainder by MESSAGES_MAX is the number */
		side_request(rw, side, subject, payload, "seq", "");
	}
}

static void regions_recreate_origin(struct region_world *rw)
{
	rw->may_save = true;
	regions_cut_link(rw);
	side_request(rw, rw->primary, "$JS.API.STREAM.DELETE.R", "", "success", "");
	side_create(rw, rw->primary, "R", "");
	side_fill(rw, rw->primary, "R.a", 4, 9);
	regions_heal(rw);
	regions_compare(rw);
	if (!rw->w->violation[0]) side_await(rw, rw->primary ^ 1, "\"complete\":true");
}

uint64_t side_bytes_sent(const struct region_world *rw, unsigned side)
{
	uint64_t bytes = 0;
	for (unsigned i = 0; i < 3; i++) {
		const struct node *n = machine_node(&rw->sides[side].world->machines[i]);
		if (n) bytes += n->jetstream.stations.diag->counter[COUNTER_region_bytes_sent];
	}
	return bytes;
}

static void side_move_leader(struct region_world *rw, unsigned side, const char *name)
{
	const struct jetstream *js = &machine_node(side_most_current(rw->sides[side].world, name))->jetstream;
	const struct station *s = stations_find(&js->stations, SLICE("$G"), slice_of_str(name));
	if (s && membership_step_down(js->membership, station_group(s), SLICE_NULL) == OK)
		sim_count(rw->w->sim, "leader of a copy moved");
}

/* The link returns, and fails again while the backlog is being copied. The leader of B's copy may step down. */
static void regions_let_link_flicker(struct region_world *rw)
{
	regions_heal(rw);
	uint64_t sent = side_bytes_sent(rw, rw->primary), until = sim_now_ns(rw->w->sim) + PATIENCE_NS;
	while (side_bytes_sent(rw, rw->primary) < sent + FLICKER_BYTES && sim_now_ns(rw->w->sim) < until)
		sim_run_for(rw->w->sim, STEP_NS / 10);
	if (sim_chance(rw->w->sim, PPM / 2)) side_move_leader(rw, rw->primary ^ 1, "B");
	sim_run_for(rw->w->sim, sim_below(rw->w->sim, 2 * STEP_NS));
	regions_cut_link(rw);
}

static bool machine_has_thawed(const struct machine *m, const char *name)
{
	const struct stream *s = replica_of(m, name);
	return s && !stream_config(s)->frozen_settings;
}

/* A promotion is settled when the leaders have applied it. A follower may still be in the middle of the last update. */
static void side_check_promoted(struct region_world *rw, unsigned side)
{
	const struct world *w = rw->sides[side].world;
	const uint64_t until = sim_now_ns(w->sim) + PATIENCE_NS;
	for (const struct machine *m = w->machines; m < w->machines + w->machine_count; m++) {
		while (!machine_has_thawed(m, "B") && !rw->w->violation[0]) {
			if (sim_now_ns(w->sim) > until)
				world_violated(rw->w, "REGION STUCK: B stays frozen on n%u", sim_node_index(m->sim));
			regions_step(rw);
		}
		if (!region_states_check(rw->w, m, true))
			world_violated(
				rw->w, "REGION TORN: B was promoted between two states, although no node has failed");
	}
}

static void regions_switch_unplanned(struct region_world *rw)
{
	unsigned old = rw->primary;
	rw->publishes = rw->works = true;
	rw->is_planned = false;
	regions_run(rw, SECONDS(2), false);
	regions_cut_link(rw);
	regions_run(rw, SECONDS(2), false);
	regions_let_link_flicker(rw);
	rw->primary ^= 1;
	side_request(rw, rw->primary, "$JS.API.THEBES.REGION.PROMOTE", "{\"force\":true}", "role", "");
	side_await(rw, rw->primary, "\"unplanned\":true");
	side_check_promoted(rw, rw->primary);
	regions_run(rw, SECONDS(2), false);
	regions_heal(rw);
	if (sim_chance(rw->w->sim, PPM / 2)) side_await(rw, old, "\"role\":\"fenced\"");
	side_follow(rw, old);
	regions_run(rw, SECONDS(6), true);
	regions_compare(rw);
	side_check_kept(rw, old, "L", rw->streams[0].next);
}

void regions_found(struct region_world *rw, struct world *w)
{
	rw->w = w;
	rw->second = (struct world) { .sim = w->sim,
		.bug = w->bug,
		.is_traced = w->is_traced,
		.first_node = 3,
		.age = w->age,
		.has_groups_in_parts = w->has_groups_in_parts };
	for (unsigned i = 0; i < SIDES; i++) {
		struct side *side = &rw->sides[i];
		struct peer *const peers[] = { &side->admin, &side->publisher, &side->worker };
		side->world = i ? &rw->second : w;
		side->world->machine_count = 3;
		side->world->has_regions = true;
		for (unsigned k = 0; k < 3; k++) {
			side->world->machines[k] =
				(struct machine) { .world = side->world, .sim = sim_node_new(w->sim) };
			peer_init(peers[k], w->sim, 3 * i + k, NULL);
		}
	}
}

static struct region_world *region_world_new(struct world *w)
{
	struct region_world *rw = NEW(struct region_world);
	regions_found(rw, w);
	side_create(rw, 0, "L", "");
	side_create(rw, 0, "W", ",\"retention\":\"workqueue\"");
	side_create(rw, 0, "K", ",\"max_msgs_per_subject\":1");
	side_create(rw, 0, "R", "");
	side_create(rw, 0, "B", ",\"max_msgs_per_subject\":1,\"allow_atomic\":true");
	side_fill(rw, 0, "R.a", 1, 4);
	rw->publishes = rw->works = rw->is_planned = true;
	return rw;
}

void regions_switch(struct world *w)
{
	struct region_world *rw = region_world_new(w);
	regions_run(rw, SECONDS(5), false);
	regions_switch_planned(rw);
	regions_switch_planned(rw);
	side_follow(rw, rw->primary ^ 1);
	regions_compare(rw);
	side_check_kept(rw, rw->primary, "L", rw->streams[0].next);
	regions_recreate_origin(rw);
	side_check_kept(rw, rw->primary ^ 1, "R", 9);
	regions_switch_unplanned(rw);
	if (w->bug) return;
	regions_restore(rw);
	regions_restore_catalogue(rw);
}

void regions_only_restore(struct world *w)
{
	struct region_world *rw = region_world_new(w);
	rw->is_planned = false;
	rw->may_save = rw->has_promoted = true;
	rw->switch_count = 1;
	side_follow(rw, 1);
	side_await(rw, 1, "\"role\":\"following\"");
	side_add_local_groups(rw, 1);
	regions_compare(rw);
	regions_restore(rw);
	regions_restore_catalogue(rw);
}
