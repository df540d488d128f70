/* SPDX-License-Identifier: Apache-2.0 */
/* node_sim — the whole node, from the parser to the disk, under random requests of clients and every fault of one
 * machine. All replies are compared with a reference model (node_model.h).
 *
 * A seed: creates streams of several kinds. For some seconds clients publish, pull and acknowledge while faults occur.
 * Then all faults end: every stream is audited, every consumer drained, and everything audited again. The node is
 * stopped and started, killed and started, and must have the same state each time, by hash. In some seeds bits are
 * flipped at the end: messages that are still served must be correct, and missing ones must be reported.
 *
 * The store is old (sim/age/age.h): whenever its segments change, they must still have each message that a model keeps.
 *
 *   node_sim [--seeds N] [--seed S] …: sim_batch.h
 *            [--age 0|1|2] [--shape 1|2|3]: sim/age/age.h */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "sim/node/node_world.h"
#include "sim/sim_batch.h"
#include "sim/sim_store.h"
#include "sim/stored_text.h"

/* ---- running the world ---- */

static void peer_step(struct world *w, struct peer *p)
{
	if (!peer_poll(p)) {
		peer_close(p);
	} else if (!p->c) {
		if (server_is_up(w) && world_chance(w, 20)) peer_connect(p);
	} else if (p->index > 0) {
		ops_step(w, p);
		ops_drain(w, p);
	}
}

static void notice_death(struct world *w)
{
	/* messages that arrived before the crash count */
	for (unsigned i = 0; i < WORLD_PEERS; i++) (void)peer_poll(&w->peer[i]);
	for (unsigned i = 0; i < WORLD_PEERS; i++) peer_close(&w->peer[i]);
	peer_close(&w->old_peer);
	server_died(w);
	world_trace(w, "the server is dead");
}

static void mind_server(struct world *w)
{
	enum sim_state st = sim_node_state(w->n);
	bool is_up = st == SIM_UP;
	if (w->was_up && !is_up) {
		notice_death(w);
		w->boot_at_ns = world_now(w) + MILLIS(world_between(w, 1, 400));
	}
	w->was_up = is_up;
	if (st != SIM_OFF && st != SIM_DOWN) return;
	enum err e = sim_node_start_result(w->n);
	bool is_excused = e == OK || e == ERR_CRASHED || !w->boot_is_calm || w->may_refuse;
	if (w->boots && w->tried_boots == w->boots && !is_excused)
		model_violated(&w->model, "START refused (%s): %s", err_name(e), w->words);
	if (w->stays_down || world_now(w) < w->boot_at_ns) return;
	w->boot_at_ns = world_now(w) + MILLIS(world_between(w, 20, 400));
	w->tried_boots = w->boots + 1;
	w->boot_is_calm = w->is_calm;
	world_trace(w, "boot");
	server_boot(w);
}

static void world_tick(void *arg)
{
	struct world *w = arg;
	if (world_now(w) < w->ticks_from_ns) {
		sim_after(w->s, w->ticks_from_ns - world_now(w), world_tick, w);
		return;
	}
	mind_server(w);
	old_step(w);
	server_compare(w);
	faults_step(w);
	for (unsigned i = 0; i < WORLD_PEERS; i++) peer_step(w, &w->peer[i]);
	for (unsigned i = 0; i < w->model.stream_count; i++) care_step(&w->care[i]);
	sim_after(w->s, world_between(w, 500 * NS_PER_US, 2 * NS_PER_MS), world_tick, w);
}

bool world_is_violated(void *arg) { return ((struct world *)arg)->model.violation[0] != '\0'; }

/* ---- creating streams ---- */

/* batch_bug.variant */
enum variant {
	VARIANT_USUAL,
	VARIANT_GIVING_UP, /* interest streams, whose first consumer has a delivery limit */
	VARIANT_PACKED,    /* all batches are packed */
	VARIANT_MIXED,     /* a third of them */
	VARIANT_DENSE,     /* this and the next two: one age_shape */
	VARIANT_KEYS,
	VARIANT_JOBS,
};

static enum age_shape shape_of(unsigned variant)
{
	return variant >= VARIANT_DENSE ? (enum age_shape)(SHAPE_DENSE + variant - VARIANT_DENSE) : SHAPE_ANY;
}

static void draw_consumers(struct world *w, struct model_stream *s, enum variant variant)
{
	s->consumer_count = (unsigned)world_between(w, 1, s->kind == MODEL_WORKQUEUE ? 1 : MODEL_CONSUMERS_MAX);
	for (unsigned i = 0; i < s->consumer_count; i++) {
		struct model_consumer *k = &s->consumer[i];
		(void)snprintf(k->name, sizeof k->name, "c%u", i);
		k->filter = i > 0 && world_chance(w, 60) ? (int)sim_below(w->s, MODEL_SUBJECTS) : -1;
		k->ack_wait_ns = (int64_t)MILLIS(world_between(w, 300, 3000));
		/* It takes no draw of its own, so a seed runs the same scenario with either kind of filter. */
		k->has_where = k->filter >= 0 && k->ack_wait_ns / (int64_t)NS_PER_MS % 2 == 0;
		k->max_ack_pending = world_chance(w, 30) ? world_between(w, 2, 12) : 100;
		k->headers_only = world_chance(w, 12);
		k->is_push = world_chance(w, 25);
		if (s->kind < MODEL_WORKQUEUE && world_chance(w, 40))
			k->acks = world_chance(w, 50) ? MODEL_ACK_ALL : MODEL_ACK_NONE;
		k->is_ordered = k->acks == MODEL_ACK_EXPLICIT && world_chance(w, 15);
		bool backs_off = k->acks != MODEL_ACK_NONE && world_chance(w, 25);
		bool gives_up = k->acks == MODEL_ACK_EXPLICIT && world_chance(w, 25);
		gives_up |= variant == VARIANT_GIVING_UP && i == 0;
		k->max_deliver = !gives_up ? -1 : backs_off ? 4 : 2; /* more than the number of steps */
		for (size_t n = 0; backs_off && n < COUNT_OF(k->backoff_ns); n++)
			k->backoff_ns[n] = (int64_t)MILLIS(world_between(w, 200, 1500));
	}
}

static void draw_streams(struct world *w, enum variant variant)
{
	w->model.stream_count = (unsigned)world_between(w, 2, 4);
	for (unsigned i = 0; i < w->model.stream_count; i++) {
		struct model_stream *s = &w->model.stream[i];
		(void)snprintf(s->name, sizeof s->name, "S%u", i);
		s->kind = (enum model_kind)sim_below(w->s, MODEL_KINDS);
		if (variant == VARIANT_GIVING_UP) s->kind = MODEL_INTEREST;
		s->limit = world_between(w, 5, 120);
		if (s->kind == MODEL_PER_SUBJECT || s->kind == MODEL_SUBJECT_NEW) s->limit = world_between(w, 1, 6);
		if (s->kind == MODEL_MAX_BYTES) s->limit = world_between(w, 14000, 90000);
		s->window_ns = MILLIS(world_chance(w, 50) ? world_between(w, 300, 3000) : 120000);
		/* interest retention acknowledges messages that it neither stores nor remembers */
		s->dedups_content = s->kind != MODEL_INTEREST && world_chance(w, 50);
		s->base = age_draw_base(&w->age);
		draw_consumers(w, s, variant);
		care_init(w, i);
	}
}

static void world_open(struct world *w, const struct batch *st, uint64_t seed)
{
	*w = (struct world) { .s = sim_new(seed), .bug = st->bug, .is_traced = st->is_traced };
	if (st->variant == VARIANT_PACKED || (!st->bug && seed % 5 == 3)) w->packed_batches = "always";
	if (st->variant == VARIANT_MIXED || (!st->bug && seed % 10 == 4)) w->packed_batches = "every:3";
	static const uint64_t slots[] = { 256 * KIB, 320 * KIB, 384 * KIB };
	age_init(&w->age, w->s, (enum age_level)st->age, shape_of(st->variant));
	w->n = sim_node_new(w->s);
	w->slot_bytes = slots[sim_below(w->s, COUNT_OF(slots))];
	w->slot_count = (unsigned)world_between(w, 4, 6);
	w->capacity_bytes = sim_disk(w->n)->capacity_bytes;
	w->load = (unsigned)world_between(w, 3, 20);
	w->fault_pace_ms = world_chance(w, 20) ? 4000 : world_between(w, 150, 1000);
	w->checkpoints_permille = world_chance(w, 50) ? 0 : world_between(w, 1, 20);
	w->next_fault_ns = MILLIS(world_between(w, 0, 2000));
	sim_net(w->s)->spike_max_ns = MILLIS(20);
	draw_streams(w, (enum variant)st->variant);
	for (unsigned i = 0; i < WORLD_PEERS; i++) peer_init(&w->peer[i], w->s, i, sim_node_host(w->n));
	old_open(w);
	sim_after(w->s, 0, world_tick, w);
}

static void world_close(struct world *w)
{
	for (unsigned i = 0; i < WORLD_PEERS; i++) peer_close(&w->peer[i]);
	old_close(w);
	sim_free(w->s);
	for (unsigned i = 0; i < w->model.stream_count; i++) care_deinit(&w->care[i]);
	model_deinit(&w->model);
}

/* ---- phases ---- */

static bool all_care(const struct world *w, enum care care, bool or_lost)
{
	for (unsigned i = 0; i < w->model.stream_count; i++)
		if (w->care[i].care != care && !(or_lost && w->care[i].care == CARE_LOST)) return false;
	return true;
}

static bool are_open(void *arg) { return world_is_violated(arg) || all_care(arg, CARE_OPEN, false); }
bool world_is_settled(void *arg)
{
	const struct world *w = arg;
	bool all = true;
	for (unsigned i = 0; i < w->model.stream_count; i++)
		all &= w->care[i].care == CARE_OPEN || w->care[i].care >= CARE_DONE;
	return world_is_violated(arg) || all;
}
static bool are_done(void *arg) { return world_is_violated(arg) || all_care(arg, CARE_DONE, true); }

void world_wait_for(struct world *w, sim_done_fn *is_done, uint64_t limit_ns, const char *what)
{
	if (world_is_violated(w) || sim_run_until(w->s, is_done, w, limit_ns)) return;
	struct buf b = { 0 };
	for (unsigned i = 0; i < w->model.stream_count; i++)
		buf_printf(&b, " %s kind %d care %d publishes %u pulls %u acks %u", w->model.stream[i].name,
			w->model.stream[i].kind, w->care[i].care, w->care[i].publishes, w->care[i].pulls,
			w->care[i].acks);
	model_violated(&w->model,
		"WEDGE: %s not within %.0f s of virtual time; machine %d, node %d, peers %d%d%d%d%d;%s", what,
		(double)limit_ns / 1e9, sim_node_state(w->n), server_node(w) ? (int)server_node(w)->state : -1,
		w->peer[0].has_greeted, w->peer[1].has_greeted, w->peer[2].has_greeted, w->peer[3].has_greeted,
		w->peer[4].has_greeted, buf_str(&b));
	buf_deinit(&b);
}

void world_run_for(struct world *w, uint64_t ns)
{
	if (!world_is_violated(w)) (void)sim_run_until(w->s, world_is_violated, w, ns);
}

enum audit_scope { AUDIT_NEW, AUDIT_WHOLE, AUDIT_LAST };
static void audit_all(struct world *w, enum audit_scope how, const char *what)
{
	for (unsigned i = 0; i < w->model.stream_count; i++) {
		w->care[i].stays_closed = how == AUDIT_LAST;
		if (w->care[i].care != CARE_CREATE) care_audit(&w->care[i], 0, how != AUDIT_NEW);
	}
	world_wait_for(w, how == AUDIT_LAST ? are_done : are_open, SECONDS(60), what);
}

/* Publishes some messages first, so that the streams are not empty. */
static void consumers_anew(struct world *w)
{
	if (world_is_violated(w)) return;
	for (unsigned i = 0; i < w->model.stream_count; i++)
		if (world_chance(w, 40)) care_anew(&w->care[i]);
	world_wait_for(w, are_open, SECONDS(60), "a consumer that is made anew");
}

static bool is_all_drained(const struct world *w)
{
	for (unsigned i = 0; i < w->model.stream_count; i++)
		for (unsigned k = 0; k < w->model.stream[i].consumer_count; k++)
			if (!w->care[i].is_drained[k]) return false;
	return true;
}

static void drain(struct world *w)
{
	for (unsigned i = 0; i < w->model.stream_count; i++) w->care[i].is_draining = true;
	for (unsigned round = 0; round < 25 && !world_is_violated(w) && !is_all_drained(w); round++) {
		world_run_for(w, SECONDS(3));
		audit_all(w, AUDIT_NEW, "the audit of a drain");
	}
	if (!world_is_violated(w) && !is_all_drained(w))
		model_violated(&w->model, "STUCK: consumers have something left that does not come");
	for (unsigned i = 0; i < w->model.stream_count; i++) w->care[i].is_draining = false;
}

bool world_is_serving(void *arg)
{
	const struct world *w = arg;
	const struct node *n = server_node(w);
	return world_is_violated(arg) || (n && n->state == NODE_SERVING);
}
static bool is_down(void *arg)
{
	const struct world *w = arg;
	return world_is_violated(arg) || sim_node_state(w->n) == SIM_DOWN || sim_node_state(w->n) == SIM_OFF;
}

static void check_hashes(struct world *w, const uint64_t before[MODEL_STREAMS_MAX], const char *what)
{
	uint64_t now[MODEL_STREAMS_MAX] = { 0 };
	server_hashes(w, now);
	for (unsigned i = 0; i < w->model.stream_count; i++) {
		if (now[i] != before[i])
			model_violated(&w->model, "HASH of %s was %016llx, after %s it is %016llx",
				w->model.stream[i].name, (unsigned long long)before[i], what,
				(unsigned long long)now[i]);
		sim_count(w->s, "hash compared");
	}
}

static void stop_cleanly(struct world *w)
{
	if (world_is_violated(w)) return;
	w->was_stopped = false;
	node_stop(server_node(w), false);
	io_timer_start(sim_node_io(w->n), &w->nudge, 0); /* one turn of the loop */
	world_wait_for(w, is_down, SECONDS(30), "a clean stop");
	if (!world_is_violated(w) && !w->was_stopped) model_violated(&w->model, "STOP: the node died instead");
	sim_count(w->s, "clean stop");
}

static void nothing(struct io_timer *t) { (void)t; }

/* ---- secure deletes (S15): their data must not be in any file of the machine ---- */

enum { ERASE_NEEDLE = 24 };
struct erased_look {
	struct world *w;
	struct buf needles; /* ERASE_NEEDLE bytes each */
	struct buf file;
	char found[300];
};

/* Returns letters that occur only in this message's payload. */
static void note_needle(struct erased_look *k, const struct model_pub *p)
{
	struct buf payload = { 0 };
	if (!p->is_erased || p->payload_bytes < 2 * ERASE_NEEDLE || model_pub_is_ambiguous(p)) return;
	if (p->generation != k->w->model.stream[p->stream].generation) return;
	model_payload(p, &payload);
	buf_append(&k->needles, payload.p + payload.n - ERASE_NEEDLE, ERASE_NEEDLE);
	buf_deinit(&payload);
}

static void look_into(void *arg, const char *path, uint64_t bytes)
{
	struct erased_look *k = arg;
	size_t got = 0;
	buf_clear(&k->file);
	if (sim_store_read(k->w->n, path, 0, buf_reserve(&k->file, bytes + 1), bytes, false, &got) != OK) return;
	k->file.n = got;
	stored_text_append_unpacked(&k->file);
	for (size_t at = 0; at < k->needles.n; at += ERASE_NEEDLE)
		if (memmem(k->file.p, k->file.n, k->needles.p + at, ERASE_NEEDLE))
			(void)snprintf(k->found, sizeof k->found, "%.*s in %s", ERASE_NEEDLE, k->needles.p + at, path);
}

static bool is_still_there(struct world *w, char *where, size_t room)
{
	struct erased_look k = { .w = w };
	for (size_t i = 0; i < w->model.pub_count; i++) note_needle(&k, w->model.pubs[i]);
	for (size_t i = 0; i < k.needles.n; i += ERASE_NEEDLE) sim_count(w->s, "erased message looked for");
	if (k.needles.n) sim_disk_each(w->n, ".", look_into, &k);
	(void)snprintf(where, room, "%s", k.found);
	buf_deinit(&k.needles);
	buf_deinit(&k.file);
	return where[0] != '\0';
}

/* Deletes messages, and sometimes ends the process before or during their erasure. */
static void erases(struct world *w)
{
	char where[300] = "";
	for (unsigned round = 0; round < 3 && !world_is_violated(w); round++) {
		for (unsigned i = 0; i < w->model.stream_count; i++) care_delete(&w->care[i]);
		world_wait_for(w, are_open, SECONDS(60), "a delete");
		world_run_for(w, MILLIS(world_between(w, 0, 2500)));
		if (world_is_violated(w) || world_chance(w, 50)) continue;
		sim_node_crash(w->n, world_chance(w, 50) ? SIM_POWER : SIM_KILL);
		sim_count(w->s, "crash while erasing");
		world_run_for(w, MILLIS(10));
		world_wait_for(w, world_is_serving, SECONDS(30), "a start while erasing");
		world_wait_for(w, are_open, SECONDS(60), "serving while erasing");
	}
	for (unsigned n = 0; n < 40 && !world_is_violated(w) && is_still_there(w, where, sizeof where); n++)
		world_run_for(w, SECONDS(2));
	if (!world_is_violated(w) && where[0]) model_violated(&w->model, "ERASED and still there: %s", where);
}

static void restarts(struct world *w)
{
	uint64_t hash[MODEL_STREAMS_MAX] = { 0 };
	w->nudge.fire = nothing;
	world_run_for(w, SECONDS(1));
	if (world_is_violated(w)) return;
	server_hashes(w, hash);
	stop_cleanly(w);
	world_wait_for(w, world_is_serving, SECONDS(30), "a start after a clean stop");
	if (!world_is_violated(w)) check_hashes(w, hash, "a clean stop");
	world_run_for(w, SECONDS(1));
	if (world_is_violated(w)) return;
	sim_node_crash(w->n, world_chance(w, 50) ? SIM_POWER : SIM_KILL);
	world_run_for(w, MILLIS(10));
	world_wait_for(w, world_is_serving, SECONDS(30), "a start after a crash in peace");
	if (!world_is_violated(w)) check_hashes(w, hash, "a crash in peace");
	audit_all(w, AUDIT_LAST, "the last audit");
}

/* After damage, messages that are served must be correct, and the group of every missing one must be reported as
 * damaged. */
static void judge_rot(struct world *w, const char *where)
{
	w->may_refuse = true;
	w->stays_down = false;
	if (!sim_run_until(w->s, world_is_serving, w, SECONDS(20))) {
		if (!strstr(w->words, "[FTL]") || server_is_up(w))
			model_violated(
				&w->model, "SILENT: the node does not serve after rot of %s:\n%s", where, w->words);
		sim_count(w->s, "rot refused the node");
		return;
	}
	if (world_is_violated(w)) return;
	for (unsigned i = 0; i < w->model.stream_count; i++) {
		w->care[i].is_damaged = w->model.stream[i].is_damaged = true;
		w->care[i].refused = 0;
		model_may_forget(&w->model.stream[i], 0);
	}
	audit_all(w, AUDIT_LAST, "the audit after rot");
	bool any = false;
	for (unsigned i = 0; i < w->model.stream_count; i++) any |= w->care[i].care == CARE_LOST;
	if (!any) sim_count(w->s, "rot did no harm");
}

/* Fills a slot while the disk is slow to checkpoint the previous one. The next stored state then covers entries that
 * are only in the journal. */
static void burst(struct world *w)
{
	struct sim_disk *d = sim_disk(w->n);
	const struct sim_disk was = *d;
	if (world_chance(w, 60)) d->stall_ppm = 100000, d->stall_max_ns = MILLIS(300);
	for (uint64_t n = world_between(w, 1, 600); n > 0 && !world_is_violated(w); n--) {
		struct stream_care *c = &w->care[sim_below(w->s, w->model.stream_count)];
		ops_publish(w, &w->peer[world_between(w, 1, WORLD_PEERS - 1)], c);
		if (world_chance(w, 50)) world_run_for(w, MILLIS(world_between(w, 1, 4)));
	}
	d->stall_ppm = was.stall_ppm;
	d->stall_max_ns = was.stall_max_ns;
}

/* Puts entries into the journal, so that damage can affect them too. */
static void more_traffic(struct world *w)
{
	audit_all(w, AUDIT_NEW, "opening again");
	w->is_silent = false;
	world_run_for(w, MILLIS(world_between(w, 100, 900)));
	w->is_silent = true;
	world_run_for(w, SECONDS(2)); /* no pull is waiting, so no delivery reveals the newest messages */
	burst(w);
	for (unsigned i = 0; i < w->model.stream_count && !world_is_violated(w); i++)
		if (world_chance(w, 50)) ops_publish(w, &w->peer[1], &w->care[i]);
	audit_all(w, AUDIT_WHOLE, "the audit before rot");
	w->knows_damage = !world_is_violated(w) && faults_note_groups(w);
}

static void rot(struct world *w)
{
	char where[300] = "";
	bool is_clean = world_chance(w, 60);
	if (world_is_violated(w) || !world_chance(w, 50)) return;
	w->knows_damage = world_chance(w, 60);
	bool hits_catalogue = world_chance(w, 40);
	if (w->knows_damage) more_traffic(w);
	if (world_is_violated(w)) return;
	w->stays_down = true;
	if (is_clean)
		stop_cleanly(w);
	else
		sim_node_crash(w->n, SIM_POWER);
	world_run_for(w, MILLIS(10));
	if (w->knows_damage) faults_note_entries(w);
	for (unsigned flips = (unsigned)world_between(w, 1, 3), i = 0; i < flips && !world_is_violated(w); i++) {
		bool is_flipped = w->knows_damage  ? faults_hit(w, where, sizeof where)
				  : hits_catalogue ? faults_hit_catalogue(w, where, sizeof where)
						   : faults_flip(w, where, sizeof where);
		if (!is_flipped) continue;
		world_trace(w, "flipped %s", where);
		sim_count(w->s, "fault bit flipped");
	}
	memset(w->print, 0, sizeof w->print); /* damaged messages need not be delivered again */
	if (!world_is_violated(w)) judge_rot(w, where);
	if (!world_is_violated(w) && server_is_up(w)) recover_all(w);
	if (world_is_violated(w)) world_trace(w, "rot was %s", where);
}

static void count(void *arg, const char *name, uint64_t count) { sim_batch_count(arg, name, count); }

static bool seed_run(struct batch *st, uint64_t seed)
{
	struct world *w = NEW(struct world);
	world_open(w, st, seed);
	const uint64_t load_ns = MILLIS(world_between(w, 1500, 4500));
	const uint64_t before_pause_ns = w->age.level ? age_between(&w->age, 0, load_ns) : load_ns;
	world_run_for(w, before_pause_ns);
	world_pause_for_months(w);
	if (before_pause_ns < load_ns) world_run_for(w, load_ns - before_pause_ns);
	faults_end(w);
	w->is_silent = true;
	world_wait_for(w, are_open, SECONDS(60), "serving after the faults");
	audit_all(w, AUDIT_WHOLE, "the audit after the faults");
	old_reach(w, AGE_REST);
	consumers_anew(w);
	drain(w);
	erases(w);
	restarts(w);
	old_reach(w, AGE_READ);
	old_reach(w, AGE_DELETE);
	old_close(w);
	rot(w);
	bool bad = world_is_violated(w);
	if (bad || !st->is_quiet)
		(void)printf("seed %" PRIu64
			     " streams %u publishes %zu boots %u deaths %u time %.1f s events %llu | %s\n",
			seed, w->model.stream_count, w->model.pub_count, w->boots, w->deaths,
			(double)world_now(w) / 1e9, (unsigned long long)sim_events(w->s),
			bad ? w->model.violation : "ok");
	if (w->bug && w->age.shape) bad = slice_has_prefix(slice_of_str(w->model.violation), SLICE("DISCARDED: "));
	sim_counts(w->s, count, st);
	world_close(w);
	mem_free(w);
	return bad;
}

/* ---- minimum counts: a batch with fewer of these events fails, because it proves little ---- */

static const struct batch_floor floors[] = {
	{ "publish acked", 50 },
	{ "publish duplicate", 1 },
	{ "publish duplicate by payload", 0.5 },
	{ "publish unknown", 1 },
	{ "publish refused: expected sequence", 0.3 },
	{ "publish refused: discard new", 0.3 },
	{ "publish refused: expected id", 0.1 },
	{ "publish refused: expected stream", 0.1 },
	{ "delivery", 30 },
	{ "delivery again", 1 },
	{ "delivery that needs no ack", 3 },
	{ "delivery to a consumer that acks all", 3 },
	{ "delivery of headers", 3 },
	{ "delivery ordered by key", 3 },
	{ "delivery pushed", 3 },
	{ "push heartbeat", 0.5 },
	{ "consumer begins with what is new", 0.05 },
	{ "consumer begins at a sequence", 0.05 },
	{ "consumer begins at a time", 0.05 },
	{ "consumer begins with the last", 0.05 },
	{ "consumer begins with the last of each subject", 0.02 },
	{ "pull of so many bytes", 1 },
	{ "pull heartbeat", 0.3 },
	{ "ack confirmed", 20 },
	{ "ack nak", 0.5 },
	{ "ack term", 0.2 },
	{ "purge", 0.2 },
	{ "erased message looked for", 1 },
	{ "crash while erasing", 0.5 },
	{ "message deleted", 0.02 },
	{ "stream deleted", 0.02 },
	{ "fault power", 0.2 },
	{ "fault kill", 0.2 },
	{ "fault power inside a checkpoint", 0.02 },
	{ "fault disk full", 0.2 },
	{ "fault bit flipped", 0.2 },
	{ "fault in what the state covers", 0.005 },
	{ "rot left a stream readable", 0.02 },
	{ "recovery", 0.1 },
	{ "catalogue recovered", 0.005 },
	{ "recovery interrupted", 0.1 },
	{ "recovery failed", 0.03 },
	{ "recovered message behind a gap", 0.002 },
	{ "client vanishes", 1 },
	{ "half a message", 0.5 },
	{ "stream audited whole", 4 },
	{ "hash compared", 4 },
	{ "hash compared after a death", 2 },
	{ "clean stop", 0.9 },
	{ "segment sealed", 30 },
	{ "segment rewritten", 8 },
	{ "segment dropped", 15 },
	{ "segment with more sequences than bytes", 8 },
	{ "age: stream above 2^32", 0.5 },
	{ "age: pause of months", 0.3 },
	{ "age: survivor of 100,000", 4 },
	{ "age: dead letter", 1 },
	{ "age: delayed message", 0.7 },
	{ "age: message read back", 50 },
};

/* ---- planted bugs of all modules between the parser and the disk ---- */

static const struct batch_bug bugs[] = {
	{ "bug_ack_before_durable", 80, 0 },
	{ "bug_dedup_forgotten", 80, 0 },
	{ "bug_pending_forgotten", 80, 0 },
	{ "bug_double_ack_early", 80, 0 },
	{ "bug_drop_not_replayed", 80, 0 },
	{ "bug_purge_not_replayed", 80, 0 },
	{ "bug_acks_not_replayed", 80, 0 },
	{ "bug_ids_in_flight_unseen", 80, 0 },
	{ "bug_payloads_in_flight_unseen", 80, 0 },
	{ "bug_payload_key_forgotten", 150, 0 },
	{ "bug_order_keys_forgotten", 150, 0 },
	{ "bug_skip_leaves_message", 300, 0 },
	{ "bug_last_in_flight_unseen", 80, 0 },
	{ "bug_in_flight_uncounted", 80, 0 },
	{ "bug_delete_not_logged", 80, 0 },
	{ "bug_ttl_ignored", 80, 0 },
	{ "bug_ttl_forgotten", 150, 0 },
	{ "bug_ack_leaves_message", 500, 0 },
	{ "bug_interest_early", 80, 0 },
	{ "bug_max_deliver_loses", 200, VARIANT_GIVING_UP },
	{ "bug_workqueue_keeps", 80, 0 },
	{ "bug_delivery_not_logged", 80, 0 },
	{ "bug_delivered_behind", 80, 0 },
	{ "bug_deliveries_not_logged", 80, 0 },
	{ "bug_floor_ahead", 80, 0 },
	{ "bug_refused_ack_lost", 400, 0 },
	{ "bug_ack_wait_ignored", 80, 0 },
	{ "bug_nak_drops", 80, 0 },
	{ "bug_max_deliver_ignored", 100, 0 },
	{ "bug_filter_ignored", 80, 0 },
	{ "bug_max_ack_pending_ignored", 80, 0 },
	{ "bug_redelivered_early", 80, 0 },
	{ "bug_late_failure_counts", 80, 0 },
	{ "bug_leases_not_restarted", 80, 0 },
	{ "bug_bytes_unlimited", 80, 0 },
	{ "bug_expected_id_ignored", 80, 0 },
	{ "bug_expected_stream_ignored", 80, 0 },
	{ "bug_stream_delete_not_replayed", 150, 0 },
	{ "bug_doubt_hidden", 200, 0 },
	{ "bug_s24_gap_is_end", 200, 0 },
	{ "bug_s24_seqs_again", 200, 0 },
	{ "bug_s29_estimate_drops", 5, VARIANT_DENSE },
	{ "bug_s29_estimate_drops", 5, VARIANT_KEYS },
	{ "bug_s29_delayed_discarded", 5, VARIANT_JOBS },
	{ "bug_s29_rewrite_keeps_only_live", 5, VARIANT_JOBS },
	{ "bug_dead_letter_compacted", 5, VARIANT_JOBS },
	{ "bug_pack_overtaken", 20, VARIANT_MIXED },
	{ "bug_pack_applies_newest", 20, VARIANT_PACKED },
	/* of lower modules, end to end */
	{ "bug_s15_slots_kept", 80, 0 },
	{ "bug_s15_copied_whole", 80, 0 },
	{ "bug_s15_copied_whole", 80, VARIANT_PACKED },
	{ "bug_s15_list_forgotten", 80, 0 },
	{ "bug_s6_cut_damage", 150, 0 },
	{ "bug_s9_state_index", 80, 0 },
	{ "bug_s19_install_unsynced", 200, 0 },
};

/* ---- main ---- */

static bool option_take(struct batch *b, const char *name, uint64_t value)
{
	if (strcmp(name, "--age") == 0 && value <= AGE_HEAVY)
		b->age = (unsigned)value;
	else if (strcmp(name, "--shape") == 0 && value >= SHAPE_DENSE && value <= SHAPE_JOBS)
		b->variant = VARIANT_DENSE + (unsigned)value - SHAPE_DENSE;
	else
		return false;
	b->floor_count = 0;
	return true;
}

int main(int argc, char **argv)
{
	struct batch b = { .floors = floors,
		.floor_count = COUNT_OF(floors),
		.bugs = bugs,
		.bug_count = COUNT_OF(bugs),
		.age = AGE_USUAL,
		.option = option_take,
		.run = seed_run };
	return sim_batch_main(&b, argc, argv);
}
