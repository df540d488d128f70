/* SPDX-License-Identifier: Apache-2.0 */
/* Restores in cluster_sim --pump 1. The stream O and its readers have one replica each, on three nodes:
 *
 *   origin      O ──mirror──> OM                middle
 *               │             ├──mirror──> OMM   readers
 *               │             └──source──> OMS
 *               └──source, flow, totals──> OS, OF, OT
 *
 * The disk of one of these nodes is put back to an earlier copy, once or twice, alone or with a restore of all disks. Each
 * message that is acknowledged afterwards must reach each reader once. Only a mirror that has a lost message may stop.
 * With a label, no sequence is used twice, and no reader counts the skipped ones. */
#include "sim/cluster/cluster_world.h"
#include "thebes/stream/frozen.h"

#define CALL_NS SECONDS(2)
#define PATIENCE_NS SECONDS(60)
enum { MESSAGES_MAX = 1024, COUNT_MAX = 60 };
enum role { ORIGIN, MIDDLE, READERS, ROLES };
enum reader_kind { MIRROR, SOURCE, FLOW, TOTALS };

static const struct reader {
	const char *name, *origin;
	enum reader_kind kind;
	enum role role;
} readers[] = {
	{ "OM", "O", MIRROR, MIDDLE },
	{ "OMM", "OM", MIRROR, READERS },
	{ "OMS", "OM", SOURCE, READERS },
	{ "OS", "O", SOURCE, READERS },
	{ "OF", "O", FLOW, READERS },
	{ "OT", "O", TOTALS, READERS },
};

struct restore_world {
	struct world *world;
	struct machine *machines[ROLES];
	bool is_work_queue;
	struct peer publisher;
	bool is_in_flight;
	unsigned next;               /* the first message without a PubAck */
	uint64_t seqs[MESSAGES_MAX]; /* of the PubAcks */
	bool is_lost[MESSAGES_MAX];
	unsigned first_new;  /* after the last restore */
	unsigned first_owed; /* a reader that went back itself may lack earlier messages */
	uint64_t used_seq;   /* a put-back with a label has skipped the sequences up to this one */
	/* The copy. */
	enum role role;
	struct sim_image *disk; /* owned */
};

/* The group of a flow would overlap with the copies of a work queue. */
static bool reader_exists(const struct restore_world *rw, const struct reader *r)
{
	return !rw->is_work_queue || r->kind == MIRROR || r->kind == SOURCE;
}

/* ---- set-up ---- */

static void stream_create_on(struct restore_world *rw, enum role role, const char *name, const char *settings)
{
	char subject[48], body[256];
	(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.CREATE.%s", name);
	(void)snprintf(body, sizeof body, "{\"name\":\"%s\",\"placement\":{\"tags\":[\"n%u\"]}%s}", name,
		sim_node_index(rw->machines[role]->sim), settings);
	world_request(rw->world, subject, body, "config");
}

static void reader_create(struct restore_world *rw, const struct reader *r)
{
	char subject[48], text[200] = "";
	if (r->kind == MIRROR) (void)snprintf(text, sizeof text, ",\"mirror\":{\"name\":\"%s\"}", r->origin);
	if (r->kind == SOURCE) (void)snprintf(text, sizeof text, ",\"sources\":[{\"name\":\"%s\"}]", r->origin);
	stream_create_on(rw, r->role, r->name, text);
	if (text[0]) return;
	(void)snprintf(subject, sizeof subject, "$JS.API.THEBES.OBJECT.PUT.flow.%s", r->name);
	(void)snprintf(text, sizeof text, "{\"fields\":{\"from\":[\"%s\"],\"to\":\"%s\"%s}}", r->origin, r->name,
		r->kind == TOTALS ? ",\"select\":[\"n = count(*)\"],\"group_by\":[\"payload.key\"],\"window\":\"none\""
				  : "");
	world_request(rw->world, subject, text, "success");
}

static void restore_world_create(struct restore_world *rw)
{
	static const char *const retentions[] = { "limits", "interest", "workqueue" };
	struct world *w = rw->world;
	const uint64_t retention = sim_below(w->sim, COUNT_OF(retentions));
	char text[100];
	rw->is_work_queue = retention == 2;
	rw->machines[ORIGIN] = &w->machines[sim_below(w->sim, w->machine_count)];
	for (unsigned i = 1; i < ROLES; i++) rw->machines[i] = machine_after(w, rw->machines[i - 1]);
	(void)snprintf(
		text, sizeof text, ",\"duplicate_window\":7200000000000,\"retention\":\"%s\"", retentions[retention]);
	stream_create_on(rw, ORIGIN, "O", text);
	for (const struct reader *r = readers; r < readers + COUNT_OF(readers); r++)
		if (reader_exists(rw, r)) reader_create(rw, r);
	/* Such a stream keeps nothing for a reader that has not yet created its consumer. */
	if (retention > 0)
		world_request(w, "$JS.API.STREAM.INFO.O", "",
			rw->is_work_queue ? "\"consumer_count\":2" : "\"consumer_count\":4");
	peer_init(&rw->publisher, w->sim, PUBLISHERS + STREAMS + 1, NULL);
}

/* ---- messages ---- */

static void publish_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct restore_world *rw = c->a;
	rw->is_in_flight = false;
	if (!op || !json_number(op->payload, "seq", &rw->seqs[rw->next]) || !rw->seqs[rw->next]) return;
	if (rw->seqs[rw->next] <= rw->used_seq)
		world_violated(
			rw->world, "READER WAITS: sequence %llu is used again", (unsigned long long)rw->seqs[rw->next]);
	rw->next++;
}

static void publisher_step(struct restore_world *rw)
{
	char header[64], payload[32];
	if (!rw->publisher.has_greeted || rw->is_in_flight) return;
	(void)snprintf(header, sizeof header, "NATS/1.0\r\nNats-Msg-Id: %u\r\n\r\n", rw->next);
	(void)snprintf(payload, sizeof payload, "{\"key\":%u}", rw->next);
	peer_call(
		&rw->publisher, SLICE("O"), slice_of_str(header), slice_of_str(payload), CALL_NS, publish_on_answer, 0)
		->a = rw;
	rw->is_in_flight = true;
}

/* Returns when so many messages are acknowledged. Faults occur in the first seconds, and are healed then. */
static void messages_publish(struct restore_world *rw, unsigned count, bool with_faults)
{
	struct world *w = rw->world;
	const unsigned end = rw->next + count;
	const uint64_t calm_ns = sim_now_ns(w->sim) + SECONDS(3);
	while (!w->violation[0]) {
		world_step(w, false);
		client_step(w, &rw->publisher);
		if (rw->next == end) break;
		publisher_step(rw);
		if (with_faults && sim_now_ns(w->sim) >= calm_ns) faults_heal(w);
		if (with_faults && sim_now_ns(w->sim) < calm_ns && sim_chance(w->sim, PPM / 40)) fault_inject(w);
		if (sim_now_ns(w->sim) > calm_ns + PATIENCE_NS) world_violated(w, "STUCK: O gives no PubAck");
	}
	faults_heal(w);
}

/* ---- the audit ---- */

static void world_pass(struct world *w, uint64_t ns)
{
	for (const uint64_t until = sim_now_ns(w->sim) + ns; sim_now_ns(w->sim) < until;) world_step(w, false);
}

/* Counts how often the reader has each message. */
static void reader_count(struct restore_world *rw, const struct reader *r, uint64_t counts[MESSAGES_MAX])
{
	struct machine *m = rw->machines[r->role];
	for (uint64_t seq = 1; replica_of(m, r->name) && (seq = stream_next_live(replica_of(m, r->name), seq)) != 0;
		seq++) {
		struct stream_read read = { .from = seq, .max_msgs = 256, .max_bytes = MIB };
		const bool is_read = replica_read(m, replica_of(m, r->name), &read);
		for (const struct stream_msg *msg = read.msgs; is_read && msg < read.msgs + read.count;
			seq = msg++->seq) {
			uint64_t number = 0;
			if (!json_number(msg->payload, "key", &number) || number >= rw->next)
				world_violated(
					rw->world, "READER MIXED: %s has %.*s", r->name, SLICE_FMT(msg->payload));
			else if (r->kind != TOTALS || !json_number(msg->payload, "n", &counts[number]))
				counts[number]++;
		}
		stream_read_release(&read);
	}
}

static void reader_ask_info(struct world *w, const struct reader *r)
{
	char subject[48];
	(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.INFO.%s", r->name);
	admin_ask(w, subject, "");
	do world_step(w, false);
	while (w->is_asking);
}

static bool mirror_has_stopped(struct world *w, const struct reader *r)
{
	reader_ask_info(w, r);
	return strstr(buf_str(&w->answer), "\"err_code\":15421") != NULL;
}

static void reader_check_counts(struct world *w, const struct reader *r)
{
	static const char *const keys[] = { "missed", "num_deleted" };
	reader_ask_info(w, r);
	for (size_t i = 0; i < COUNT_OF(keys); i++) {
		uint64_t count = 0;
		if (json_number(buf_slice(&w->answer), keys[i], &count) && count > MESSAGES_MAX)
			world_violated(w, "READER COUNTED: %s has skipped sequences in %s", r->name, keys[i]);
	}
}

/* Returns true if the reader is a mirror that has stopped. */
static bool reader_audit(struct restore_world *rw, const struct reader *r, bool is_owed, struct buf *what)
{
	struct world *w = rw->world;
	uint64_t counts[MESSAGES_MAX] = { 0 }, lost_seq = 0;
	const bool has_stopped = r->kind == MIRROR && mirror_has_stopped(w, r);
	/* The state of an aggregate may be on any node. */
	const unsigned first_owed = r->kind == TOTALS ? rw->first_new : rw->first_owed;
	reader_count(rw, r, counts);
	for (unsigned i = 0; i < rw->next; i++) {
		if (counts[i] > 1) world_violated(w, "READER DOUBLED: %s has message %u twice", r->name, i);
		if (counts[i] && rw->is_lost[i]) lost_seq = rw->seqs[i];
		if (counts[i] && !rw->is_lost[i] && lost_seq && r->kind == MIRROR)
			world_violated(w, "READER MIXED: %s has message %u behind a lost one", r->name, i);
		if (!counts[i] && !rw->is_lost[i] && i >= first_owed && is_owed && !has_stopped && !what->n)
			buf_printf(what,
				"READER SKIPPED: %s lacks message %u, with sequence %llu; the new ones begin at %u",
				r->name, i, (unsigned long long)rw->seqs[i], rw->first_new);
	}
	if (has_stopped && !lost_seq) buf_printf(what, "READER STOPPED: %s has no lost message", r->name);
	if (has_stopped) sim_count(w->sim, "stopped mirror");
	return has_stopped;
}

static bool readers_lack_messages(struct restore_world *rw, struct buf *what)
{
	bool has_middle_stopped = false;
	for (const struct reader *r = readers; r < readers + COUNT_OF(readers) && !what->n; r++) {
		const bool is_owed = !has_middle_stopped || strcmp(r->origin, "OM") != 0;
		if (reader_exists(rw, r) && reader_audit(rw, r, is_owed, what) && r->role == MIDDLE)
			has_middle_stopped = true;
	}
	return what->n > 0;
}

static void readers_await(struct restore_world *rw)
{
	struct world *w = rw->world;
	struct buf what = { 0 };
	world_await(w, false, lacks_readiness);
	for (const uint64_t until = sim_now_ns(w->sim) + PATIENCE_NS; !w->violation[0]; buf_clear(&what)) {
		world_pass(w, SECONDS(1));
		if (!readers_lack_messages(rw, &what)) break;
		if (sim_now_ns(w->sim) > until) world_violated(w, "%s", buf_str(&what));
	}
	buf_deinit(&what);
}

/* ---- copies ---- */

static void copy_take(struct restore_world *rw)
{
	struct world *w = rw->world;
	static const enum role roles[] = { ORIGIN, ORIGIN, ORIGIN, ORIGIN, MIDDLE, READERS };
	rw->role = roles[sim_below(w->sim, COUNT_OF(roles))];
	world_await(w, false, lacks_readiness);
	messages_publish(rw, (unsigned)sim_below(w->sim, COUNT_MAX), false);
	world_pass(w, sim_chance(w->sim, PPM / 2) ? SECONDS(2) : 0);
	machine_switch_off(rw->machines[rw->role]);
	if (rw->disk) sim_image_free(rw->disk);
	rw->disk = sim_disk_save(rw->machines[rw->role]->sim);
	faults_heal(w);
}

/* The node with the oldest copy starts late. */
static void cluster_restore(struct world *w, struct machine *oldest)
{
	world_declare_put_back(w);
	faults_heal(w);
	oldest->boot_at_ns = UINT64_MAX;
	world_pass(w, SECONDS(15));
	faults_heal(w);
}

static bool station_note_older(void *arg, struct station *s)
{
	const struct group *g = stream_group(station_stream(s));
	if (!g || !group_is_read_only(g)) return true;
	buf_printf(arg, "$JS.API.THEBES.STREAM.RECOVER.%.*s", SLICE_FMT(station_stream_name(s)));
	return false;
}

static void machine_accept_losses(struct machine *m)
{
	struct buf subject = { 0 };
	do {
		buf_clear(&subject);
		stations_each(&machine_node(m)->jetstream.stations, SLICE_NULL, station_note_older, &subject);
		if (subject.n) world_request(m->world, buf_str(&subject), "{\"accept_loss\":true}", "next_seq");
	} while (subject.n && !m->world->violation[0]);
	buf_deinit(&subject);
}

static void node_restore(struct world *w, struct machine *m)
{
	faults_heal(w);
	world_pass(w, SECONDS(5));
	world_request(w, "$JS.API.THEBES.CLUSTER.RECOVER", RECOVERY_WITHOUT_SKIP, "\"groups\":[]");
	machine_accept_losses(m);
}

static void copy_put_back(struct restore_world *rw)
{
	struct world *w = rw->world;
	struct machine *m = rw->machines[rw->role];
	const bool is_alone = sim_chance(w->sim, PPM / 2);
	uint64_t last_seq = 0;
	world_trace(w, "n%u is put back%s", sim_node_index(m->sim), is_alone ? " alone" : "");
	machine_switch_off(m);
	sim_disk_restore(m->sim, rw->disk);
	if (is_alone)
		node_restore(w, m);
	else
		cluster_restore(w, m);
	world_await(w, false, lacks_readiness);
	world_request(w, "$JS.API.STREAM.INFO.O", "", "last_seq");
	(void)json_number(buf_slice(&w->answer), "last_seq", &last_seq);
	const struct stream *origin = replica_of(rw->machines[ORIGIN], "O");
	if (origin) last_seq = stream_last_unskipped(origin, last_seq);
	rw->used_seq = 0;
	for (unsigned i = 0; i < rw->next; i++) {
		rw->is_lost[i] |= rw->seqs[i] > last_seq;
		if (!is_alone && w->label) rw->used_seq = u64_max(rw->used_seq, rw->seqs[i]);
	}
	rw->first_new = rw->next;
	if (rw->role != ORIGIN) rw->first_owed = rw->next;
	sim_count(w->sim, "node put back");
}

void restores_run(struct world *w)
{
	struct restore_world *rw = NEW(struct restore_world);
	rw->world = w;
	w->has_load = false;
	w->unreliable_until_ns = UINT64_MAX; /* no other disk loses data */
	restore_world_create(rw);
	for (unsigned i = 0, count = 1 + sim_chance(w->sim, PPM / 2); i < count && !w->violation[0]; i++) {
		if (i == 0 || sim_chance(w->sim, PPM / 2)) copy_take(rw);
		messages_publish(rw, 1 + (unsigned)sim_below(w->sim, COUNT_MAX), sim_chance(w->sim, PPM / 2));
		world_await(w, false, lacks_readiness);
		if (sim_chance(w->sim, PPM / 2)) readers_await(rw);
		copy_put_back(rw);
		const bool are_readers_away = sim_chance(w->sim, PPM / 3);
		if (are_readers_away) machine_switch_off(rw->machines[sim_chance(w->sim, PPM / 2) ? MIDDLE : READERS]);
		messages_publish(rw, 1 + (unsigned)sim_below(w->sim, COUNT_MAX),
			!are_readers_away && sim_chance(w->sim, PPM / 2));
		readers_await(rw);
	}
	messages_publish(rw, 1, false); /* behind any repeats */
	readers_await(rw);
	for (const struct reader *r = readers; w->label && r < readers + COUNT_OF(readers); r++)
		if (reader_exists(rw, r)) reader_check_counts(w, r);
}
