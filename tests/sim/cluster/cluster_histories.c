/* SPDX-License-Identifier: Apache-2.0 */
/* Two histories in cluster_sim --histories 1 (S31). The three disks are copied at different moments, with messages, elections,
 * checkpoints and changes of streams in between. All are put back, and start in any order: often the two older ones go on
 * alone for a while, and then one of them is away when the newest returns.
 *
 * No message that is acknowledged after the put-back may be lost or replaced, on any replica. Each message that only the
 * newest copy has must be in its stream, or in a file that is set aside. */
#include "sim/cluster/cluster_world.h"
#include "sim/sim_store.h"
#include "thebes/json_writer.h"

enum { HISTORY_MESSAGES_MAX = 1024, HISTORY_STREAMS_MAX = 16, HISTORY_NODES = 3, HISTORY_TEXT_BYTES = 13 };
enum { STREAM_SHARED, STREAM_ALONE, STREAM_LOWERED };

struct history_stream {
	char name[8];
	unsigned replicas;
};

struct history_message {
	unsigned stream;
	uint64_t seq;
	bool is_new; /* acknowledged after the put-back */
};

struct history_world {
	struct world *world;
	struct machine *machines[HISTORY_NODES]; /* the oldest copy first */
	struct sim_image *copies[HISTORY_NODES]; /* owned */
	struct history_stream streams[HISTORY_STREAMS_MAX];
	struct history_message messages[HISTORY_MESSAGES_MAX];
	unsigned stream_count, message_count;
	unsigned copied_count; /* of messages: the newest copy knows that these are committed */
	bool is_put_back, is_lowered;
};

static void history_pass(struct world *w, uint64_t ns)
{
	for (const uint64_t until = sim_now_ns(w->sim) + ns; sim_now_ns(w->sim) < until;) world_step(w, false);
}

/* ---- streams and messages ---- */

static void history_configure(struct history_world *hw, const char *verb, struct history_stream *s, unsigned replicas)
{
	char subject[48], body[160], placement[48] = "";
	s->replicas = replicas;
	if (replicas == 1 && !hw->is_put_back)
		(void)snprintf(placement, sizeof placement, ",\"placement\":{\"tags\":[\"n%u\"]}",
			sim_node_index(hw->machines[2]->sim));
	(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.%s.%s", verb, s->name);
	(void)snprintf(body, sizeof body, "{\"name\":\"%s\",\"num_replicas\":%u,\"duplicate_window\":7200000000000%s}",
		s->name, replicas, placement);
	world_request(hw->world, subject, body, "config");
}

static unsigned history_create(struct history_world *hw, const char *name, unsigned replicas)
{
	ASSERT(hw->stream_count < HISTORY_STREAMS_MAX);
	struct history_stream *s = &hw->streams[hw->stream_count];
	(void)snprintf(s->name, sizeof s->name, "%s", name);
	history_configure(hw, "CREATE", s, replicas);
	return hw->stream_count++;
}

static void history_text(unsigned number, char text[HISTORY_TEXT_BYTES])
{
	(void)snprintf(text, HISTORY_TEXT_BYTES, "<text %05u>", number % HISTORY_MESSAGES_MAX);
}

static void history_publish(struct history_world *hw, unsigned stream, unsigned count_max)
{
	struct world *w = hw->world;
	char text[HISTORY_TEXT_BYTES];
	for (uint64_t count = 1 + sim_below(w->sim, count_max); count > 0 && !w->violation[0]; count--) {
		ASSERT(hw->message_count < HISTORY_MESSAGES_MAX);
		struct history_message *message = &hw->messages[hw->message_count];
		*message = (struct history_message) { .stream = stream, .is_new = hw->is_put_back };
		history_text(hw->message_count++, text);
		world_request(w, hw->streams[stream].name, text, "seq");
		(void)json_number(buf_slice(&w->answer), "seq", &message->seq);
	}
}

/* Publishes to the stream that all nodes have, under changing leaders, and sometimes ends with checkpoints. */
static void history_advance(struct history_world *hw)
{
	struct world *w = hw->world;
	history_publish(hw, STREAM_SHARED, 10);
	for (uint64_t elections = sim_below(w->sim, 4); elections > 0; elections--) {
		admin_ask(w,
			sim_chance(w->sim, PPM / 4) ? "$JS.API.META.LEADER.STEPDOWN"
						    : "$JS.API.STREAM.LEADER.STEPDOWN.H",
			"");
		history_pass(w, MILLIS(500));
		history_publish(hw, STREAM_SHARED, 10);
	}
	if (sim_chance(w->sim, PPM / 2)) return;
	for (struct machine *m = w->machines; m < w->machines + HISTORY_NODES; m++)
		if (machine_node(m)) log_checkpoint_now(machine_node(m)->jetstream.log, NULL);
	history_pass(w, MILLIS(500));
}

/* Both histories use the same names and group ids, in any order. */
static void history_create_some(struct history_world *hw)
{
	struct world *w = hw->world;
	const uint64_t first = sim_below(w->sim, 3);
	for (uint64_t i = 0, count = sim_below(w->sim, 3); i < count; i++) {
		const char name[] = { 'T', (char)('0' + (first + i) % 3), '\0' };
		history_publish(hw, history_create(hw, name, sim_chance(w->sim, PPM / 2) ? 1 : 3), 5);
	}
}

/* ---- the first history ---- */

static void history_copy(struct history_world *hw, unsigned position)
{
	struct machine *m = hw->machines[position];
	machine_forget_peers(m);
	hw->copies[position] = sim_disk_save(m->sim);
	faults_heal(hw->world);
	world_await(hw->world, false, lacks_readiness);
}

static bool history_lacks_lowering(struct world *w, struct buf *what)
{
	unsigned count = 0;
	for (unsigned i = 0; i < HISTORY_NODES; i++) count += replica_of(&w->machines[i], "L") != NULL;
	if (count != 1) buf_printf(what, "STUCK: L has %u replicas", count);
	return count != 1;
}

static void history_make_copies(struct history_world *hw)
{
	struct world *w = hw->world;
	(void)history_create(hw, "H", 3);
	history_publish(hw, history_create(hw, "A", 1), 5);
	history_publish(hw, history_create(hw, "L", 3), 5);
	history_advance(hw);
	history_copy(hw, 0);
	if (sim_chance(w->sim, PPM / 2)) history_advance(hw);
	history_copy(hw, 1);
	history_advance(hw);
	history_publish(hw, STREAM_ALONE, 5);
	if (hw->is_lowered) {
		history_configure(hw, "UPDATE", &hw->streams[STREAM_LOWERED], 1);
		world_await(w, false, history_lacks_lowering);
		if (replica_of(hw->machines[2], "L")) history_publish(hw, STREAM_LOWERED, 5);
	}
	history_create_some(hw);
	history_pass(w, SECONDS(1));
	hw->copied_count = hw->message_count;
	history_publish(hw, STREAM_SHARED, 1); /* its entry stores the commit index */
	history_pass(w, MILLIS(100));
	history_copy(hw, 2);
}

/* ---- the second history ---- */

static void history_put_back(struct history_world *hw)
{
	for (unsigned i = 0; i < HISTORY_NODES; i++) machine_switch_off(hw->machines[i]);
	for (unsigned i = 0; i < HISTORY_NODES; i++) {
		sim_disk_restore(hw->machines[i]->sim, hw->copies[i]);
		sim_image_free(hw->copies[i]);
	}
	hw->is_put_back = true;
	hw->streams[STREAM_LOWERED].replicas = 3;
}

/* The late node meets one node of the new history alone, which may have just lost its power. */
static void history_meet_minority(struct history_world *hw, struct machine *late)
{
	struct world *w = hw->world;
	struct machine *stays = machine_after(w, late);
	if (sim_chance(w->sim, PPM / 2)) stays = machine_after(w, stays);
	for (unsigned i = 0; i < HISTORY_NODES; i++) machine_switch_off(hw->machines[i]);
	stays->boot_at_ns = late->boot_at_ns = 0;
	for (const uint64_t until = sim_now_ns(w->sim) + SECONDS(20); sim_now_ns(w->sim) < until;) {
		struct group_status status = { 0 };
		world_step(w, false);
		if (replica_of(late, "H")) group_status(stream_group(replica_of(late, "H")), &status);
		if (status.leader && status.leader == log_identity(machine_node(late)->jetstream.log)->raft_id)
			world_violated(w, "ELECTED: n%u lacks the new messages of H", sim_node_index(late->sim));
	}
	sim_count(w->sim, "history: minority met");
}

static void history_crash_while_it_returns(struct history_world *hw, struct machine *late)
{
	struct world *w = hw->world;
	for (uint64_t crashes = sim_below(w->sim, 4); crashes > 0; crashes--) {
		history_pass(w, sim_below(w->sim, MILLIS(100) << sim_below(w->sim, 6)));
		if (machine_node(late)) sim_node_crash(late->sim, sim_chance(w->sim, PPM / 2) ? SIM_KILL : SIM_POWER);
	}
}

static void history_start(struct history_world *hw, struct machine *late)
{
	struct world *w = hw->world;
	faults_heal(w);
	if (!late) return;
	late->boot_at_ns = UINT64_MAX;
	history_pass(w, SECONDS(15));
	if (late == hw->machines[2]) history_create_some(hw);
	if (hw->is_lowered) history_publish(hw, STREAM_LOWERED, 5);
	if (sim_chance(w->sim, PPM * 2 / 3)) history_advance(hw);
	history_publish(hw, STREAM_SHARED, 1);
	if (sim_chance(w->sim, PPM / 2)) history_meet_minority(hw, late);
	faults_heal(w);
	history_crash_while_it_returns(hw, late);
}

/* ---- the audit ---- */

static bool replica_has_message(const struct history_world *hw, struct machine *m, unsigned number)
{
	const struct history_message *message = &hw->messages[number];
	struct stream *s = replica_of(m, hw->streams[message->stream].name);
	struct stream_read read = { .from = message->seq, .max_msgs = 1, .max_bytes = MIB };
	char text[HISTORY_TEXT_BYTES];
	history_text(number, text);
	const bool has_it = s && replica_read(m, s, &read) && slice_eq_str(read.msgs[0].payload, text);
	if (s) stream_read_release(&read);
	return has_it;
}

struct set_aside_search {
	struct machine *machine;
	struct buf content;
};

static void set_aside_collect(void *arg, const char *path, uint64_t bytes)
{
	struct set_aside_search *search = arg;
	size_t got = 0;
	if (!strstr(path, "/set-aside/") || strstr(path, ".new")) return;
	(void)sim_store_read(search->machine->sim, path, 0, buf_reserve(&search->content, bytes), bytes, true, &got);
	search->content.n += got;
}

static bool history_lacks_messages(const struct history_world *hw, struct buf *what)
{
	struct world *w = hw->world;
	struct set_aside_search search = { 0 };
	struct buf encoded = { 0 };
	char text[HISTORY_TEXT_BYTES];
	for (search.machine = w->machines; search.machine < w->machines + HISTORY_NODES; search.machine++)
		sim_disk_each(search.machine->sim, "data/jetstream", set_aside_collect, &search);
	for (unsigned number = 0; number < hw->message_count && !what->n; number++) {
		const struct history_message *message = &hw->messages[number];
		const struct history_stream *s = &hw->streams[message->stream];
		unsigned count = 0;
		for (unsigned i = 0; i < HISTORY_NODES; i++) count += replica_has_message(hw, &w->machines[i], number);
		history_text(number, text);
		buf_clear(&encoded);
		json_begin(&encoded);
		json_put_base64(&encoded, "data", slice_of_str(text));
		const bool is_set_aside =
			search.content.n && memmem(search.content.p, search.content.n, encoded.p + 1, encoded.n - 1);
		if (count != s->replicas && (count || message->is_new || message->stream == STREAM_ALONE))
			buf_printf(
				what, "REPLACED: %u of %u replicas of %s have %s", count, s->replicas, s->name, text);
		else if (!count && !is_set_aside && number < hw->copied_count)
			buf_printf(what, "DELETED: %s of %s is not set aside", text, s->name);
	}
	if (search.content.n && !what->n) sim_count(w->sim, "history: set aside");
	buf_deinit(&search.content);
	buf_deinit(&encoded);
	return what->n > 0;
}

static void history_audit(struct history_world *hw)
{
	struct world *w = hw->world;
	struct buf what = { 0 };
	world_await(w, false, lacks_readiness);
	history_advance(hw);
	world_await(w, false, lacks_readiness);
	history_pass(w, SECONDS(2));
	if (!w->violation[0] && history_lacks_messages(hw, &what)) world_violated(w, "%s", buf_str(&what));
	for (unsigned i = 1; i < HISTORY_NODES && !w->violation[0]; i++)
		if (catalogue_hash(machine_node(&w->machines[i])->jetstream.catalogue) !=
			catalogue_hash(machine_node(&w->machines[0])->jetstream.catalogue))
			world_violated(w, "DIVERGED: the catalogue on n%u", i);
	buf_deinit(&what);
}

void histories_run(struct world *w)
{
	struct history_world *hw = NEW(struct history_world);
	hw->world = w;
	w->has_load = false;
	for (unsigned i = 0; i < STREAMS; i++) queue_set_replicas(w, &w->queues[i], HISTORY_NODES);
	hw->machines[0] = &w->machines[sim_below(w->sim, HISTORY_NODES)];
	for (unsigned i = 1; i < HISTORY_NODES; i++) hw->machines[i] = machine_after(w, hw->machines[i - 1]);
	const uint64_t order = sim_below(w->sim, 8); /* the late node; 3: none */
	struct machine *late = order == 3 ? NULL : hw->machines[u64_min(order, 2)];
	hw->is_lowered = late == hw->machines[2] && sim_chance(w->sim, PPM / 3);
	history_make_copies(hw);
	history_put_back(hw);
	history_start(hw, late);
	history_audit(hw);
	history_publish(hw, history_create(hw, "U", 3), 5); /* its id may be that of a lost stream */
	for (unsigned i = 0; i < HISTORY_NODES; i++) machine_switch_off(hw->machines[i]);
	faults_heal(w);
	history_audit(hw);
	mem_free(hw);
}
