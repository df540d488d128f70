/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the whole node on the machine, from the parser to the disk, with the simulated state store. */
#include "sim/node/node_world.h"

#include <stdarg.h>
#include <stdio.h>

#include "sim/sim_state.h"
#include "sim/sim_store.h"

/* NOLINTNEXTLINE(bugprone-reserved-identifier): the sanitizer names it. NULL in a build without it. */
__attribute__((weak)) void __lsan_ignore_object(const void *p);

struct server {
	struct world *w;
	struct node node;
	struct conf_report report;
};

void world_trace(struct world *w, const char *fmt, ...)
{
	va_list ap;
	if (!w->is_traced) return;
	(void)printf("%12.6f ", (double)world_now(w) / 1e9);
	va_start(ap, fmt);
	(void)vprintf(fmt, ap);
	va_end(ap);
	(void)printf("\n");
}

/* ---- functions that the node gets from outside ---- */

static void host_print(void *arg, const char *p, size_t n)
{
	struct world *w = arg;
	if (w->is_traced) (void)printf("%12.6f server %.*s", (double)world_now(w) / 1e9, (int)n, p);
	if (w->words_n + n >= sizeof w->words) return; /* only the first lines are kept */
	memcpy(w->words + w->words_n, p, n);
	w->words_n += n;
	w->words[w->words_n] = '\0';
}

static void host_stopped(void *arg, int exit_code)
{
	struct world *w = arg;
	w->was_stopped = true;
	if (exit_code != 0) model_violated(&w->model, "STOP: the node ended with exit code %d", exit_code);
	sim_node_crash(w->n, SIM_KILL);
}

static void host_die(void *arg, const char *why)
{
	struct world *w = arg;
	world_trace(w, "server gives up: %s", why);
	w->deaths++;
	sim_count(w->s, "server died by itself");
	sim_node_crash(w->n, SIM_KILL);
}

static enum err read_conf(void *arg, const char *path, struct buf *out)
{
	const struct world *w = arg;
	(void)path;
	buf_printf(out,
		"port: 4222\nserver_name: sim\nlogtime: false\ndebug: %s\nping_interval: \"30s\"\n"
		"jetstream { store_dir: \"data\"%s }\njournal { slot_size: %llu, slot_count: %u }\n",
		w->is_traced ? "true" : "false", sim_store_key_setting(w->s, w->bug), (unsigned long long)w->slot_bytes,
		w->slot_count);
	if (sim_seed(w->s) % 4 == 3) buf_append_str(out, "history { interval: \"100ms\" }\n"); /* saves meet faults */
	return OK;
}

bool server_is_up(const struct world *w) { return sim_node_state(w->n) == SIM_UP; }

struct node *server_node(const struct world *w)
{
	return server_is_up(w) ? &((struct server *)sim_node_software(w->n))->node : NULL;
}

/* ---- reading the node's state ---- */

static struct station *station_of(const struct world *w, const struct node *n, unsigned stream)
{
	if (!n || n->jetstream.state != JETSTREAM_OPEN) return NULL;
	return stations_find(&n->jetstream.stations, SLICE("$G"), slice_of_str(w->model.stream[stream].name));
}

static bool add_subject(void *arg, struct slice subject, uint64_t count, uint64_t first_hint, uint64_t last_seq)
{
	(void)first_hint, (void)last_seq;
	*(uint64_t *)arg += hash_bytes(subject.p, subject.n, count); /* in any order */
	return true;
}

/* The chain of records is stored with the state, so it does not cover values that were restored beside it. */
static uint64_t state_hash(struct station *st)
{
	struct stream *s = station_stream(st);
	struct stream_state is;
	uint64_t subjects = 0, live = 0;
	stream_state(s, &is);
	stream_subjects(s, NULL, 0, add_subject, &subjects);
	for (uint64_t seq = is.first_seq ? is.first_seq : 1; seq <= is.last_seq; seq++)
		if (stream_is_live(s, seq)) live += seq * 0x9e3779b97f4a7c15u;
	const uint64_t words[] = { stream_hash(s), is.msgs, is.bytes, is.first_seq, is.last_seq, is.deleted_count,
		is.subject_count, (uint64_t)is.last_time_ns, is.consumer_count, subjects, live };
	return hash_bytes(words, sizeof words, 0);
}

void server_hashes(const struct world *w, uint64_t hash[MODEL_STREAMS_MAX])
{
	for (unsigned i = 0; i < w->model.stream_count; i++) {
		struct station *s = station_of(w, server_node(w), i);
		hash[i] = s ? state_hash(s) : 0;
	}
}

uint64_t server_group_of(const struct world *w, unsigned stream)
{
	struct node *n = server_node(w);
	if (!n || n->jetstream.state != JETSTREAM_OPEN) return 0;
	const struct catalogue_stream *row =
		catalogue_find(n->jetstream.catalogue, SLICE("$G"), slice_of_str(w->model.stream[stream].name));
	return row ? row->group : 0;
}

static void take_prints(struct world *w, const struct node *n)
{
	struct group_status is;
	for (unsigned i = 0; i < w->model.stream_count; i++) {
		struct station *s = station_of(w, n, i);
		w->print[i] = (struct state_print) { 0 };
		if (!s || !stream_is_leader(station_stream(s))) continue;
		group_status(stream_group(station_stream(s)), &is);
		const struct catalogue_stream *row =
			catalogue_find(n->jetstream.catalogue, SLICE("$G"), slice_of_str(w->model.stream[i].name));
		w->print[i] = (struct state_print) { row ? row->group : 0, is.applied, state_hash(s) };
	}
}

static void compare_one(struct world *w, unsigned stream, struct station *s)
{
	struct state_print *p = &w->print[stream];
	struct group_status is;
	group_status(stream_group(station_stream(s)), &is);
	uint64_t applied = p->applied, hash = p->hash, group = p->group;
	p->group = 0;
	if (group != server_group_of(w, stream)) return;
	if (is.applied < applied)
		model_violated(&w->model, "LOST: %s had applied %llu, after a restart it has %llu",
			w->model.stream[stream].name, (unsigned long long)applied, (unsigned long long)is.applied);
	if (is.applied != applied + 1) return; /* only the first entry of a leader's term */
	sim_count(w->s, "hash compared after a death");
	if (state_hash(s) != hash)
		model_violated(&w->model, "HASH of %s at %llu is another one after a restart",
			w->model.stream[stream].name, (unsigned long long)applied);
}

void server_compare(struct world *w)
{
	for (unsigned i = 0; i < w->model.stream_count; i++) {
		struct station *s = w->print[i].group ? station_of(w, server_node(w), i) : NULL;
		if (s && stream_is_leader(station_stream(s))) compare_one(w, i, s);
	}
}

/* ---- start and end ---- */

/* A process that ends in an orderly way frees everything. A killed one frees nothing, as in reality. LeakSanitizer
 * ignores the memory that its node can still reach, and reports what the node had leaked before. */
static void server_free(struct server *v)
{
	if (!v->w->was_stopped) {
		if (__lsan_ignore_object) __lsan_ignore_object(v);
		return;
	}

	node_deinit(&v->node);
	conf_report_deinit(&v->report);
	mem_free(v);
}

static void server_teardown(void *software)
{
	struct server *v = software;
	take_prints(v->w, &v->node);
	if (v->node.diag.counter[COUNTER_log_blocks_held]) sim_count(v->w->s, "process with a held block");
	if (v->node.diag.counter[COUNTER_log_rounds_deferred]) sim_count(v->w->s, "process with a deferred checkpoint");
	server_free(v);
}

static enum err server_start(void *arg, struct sim_node *n, struct io *io, void **software)
{
	struct world *w = arg;
	struct conf conf = { 0 };
	struct conf_source source = { .read_file = read_conf, .arg = w };
	struct server *v = NEW(struct server);
	(void)n;
	v->w = w;
	w->was_stopped = false;
	w->words_n = 0;
	w->words[0] = '\0';
	w->boots++;
	w->host = (struct node_host) { .pid = 1,
		.program = "sim",
		.memory_bytes = GIB,
		.print = host_print,
		.stopped = host_stopped,
		.die = host_die,
		.state = &state_sim,
		.failpoint = w->bug,
		.arg = w };
	enum err e = conf_load(&conf, "sim.conf", NULL, &source, &v->report);
	if (e != OK) model_violated(&w->model, "CONF: %s", buf_str(&v->report.errors));
	if (e == OK) e = node_start(&v->node, io, &w->host, NULL, &conf, &v->report);
	if (e != OK) {
		w->was_stopped = e != ERR_CRASHED;
		server_free(v);
		return e;
	}
	age_apply(&w->age, &v->node);
	if (!w->bug && sim_seed(w->s) % 3 == 1)
		(void)diag_fault_set(&v->node.diag, SLICE("small_groups_in_parts"), SLICE("always"));
	if (!w->bug && sim_seed(w->s) % 3 == 2)
		(void)diag_fault_set(&v->node.diag, SLICE("all_checkpoints_deferred"), SLICE("always"));
	if (w->packed_batches)
		(void)diag_fault_set(&v->node.diag, SLICE("all_batches_packed"), slice_of_str(w->packed_batches));
	*software = v;
	return OK;
}

const struct sim_program node_server_program = { server_start, server_teardown };

void server_boot(struct world *w)
{
	enum sim_state st = sim_node_state(w->n);
	if (st == SIM_OFF || st == SIM_DOWN) sim_node_boot(w->n, &node_server_program, w);
}

/* Deliveries are logged a moment later, or before an orderly end. While the disk is slow or full, that moment is
 * unknown. */
static uint64_t sure_until_ns(const struct world *w)
{
	uint64_t now = world_now(w);
	if (w->was_stopped) return UINT64_MAX;
	return w->is_calm ? now - u64_min(now, SECONDS(1)) : 0;
}

void server_died(struct world *w)
{
	w->dead_ns = world_now(w);
	for (unsigned i = 0; i < w->model.stream_count; i++) {
		struct stream_care *c = &w->care[i];
		model_may_forget(&w->model.stream[i], sure_until_ns(w));
		if (c->care != CARE_CREATE && c->care != CARE_DONE && c->care != CARE_LOST)
			care_audit(c, 0, world_chance(w, 25));
	}
}

static bool said_damaged(const struct world *w, const char *what)
{
	struct buf line = { 0 };
	buf_printf(&line, "%s is damaged and can only be read", what);
	bool said = strstr(w->words, buf_str(&line)) != NULL;
	buf_deinit(&line);
	return said;
}

bool server_said_in_doubt(const struct world *w, unsigned stream)
{
	char what[80];
	(void)snprintf(what, sizeof what, "stream %.64s", w->model.stream[stream].name);
	return strstr(w->words, "every group is in doubt") || said_damaged(w, what);
}

bool server_said_damaged(const struct world *w, unsigned stream)
{
	struct buf line = { 0 };
	bool said = server_said_in_doubt(w, stream) || strstr(w->words, "catalogue of streams");
	buf_printf(&line, "stream %s cannot be opened", w->model.stream[stream].name);
	said |= strstr(w->words, buf_str(&line)) != NULL;
	buf_deinit(&line);
	return said;
}
