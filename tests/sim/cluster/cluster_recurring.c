/* SPDX-License-Identifier: Apache-2.0 */
/* The recurring jobs of cluster_sim. A client sets jobs of the station r again and again, half of them with a key, and the
 * station grows meanwhile. Its duplicate window is too short to help. In the end each job still fires, no time of a job is
 * stored twice in any partitions, and no job has two records. */
#include "sim/cluster/cluster_world.h"
#include "thebes/json.h"
#include "thebes/recurring.h"
#include "thebes/stream/schedules.h"

enum { RECURRING_PEER_INDEX = 137, RECURRING_JOBS = 8, RECURRING_PARTITIONS = 3 };

static const char *const recurring_streams[RECURRING_PARTITIONS] = { "r$1", "r$2", "r$3" };

struct recurring_world {
	struct world *world;
	struct peer client;
	unsigned partition_count, change_count;
	uint64_t stored_count;
	uint64_t seen_seq; /* the last record of a job when the faults had ended */
};

static void partition_request_print(unsigned number, struct buf *subject, struct buf *body)
{
	buf_printf(subject, "$JS.API.STREAM.CREATE.r$%u", number);
	buf_printf(body,
		"{\"name\":\"r$%u\",\"subjects\":[\"r$%u.>\"],\"num_replicas\":3,\"duplicate_window\":100000000}",
		number, number);
}

static void job_print(struct buf *body, unsigned job, unsigned version)
{
	buf_printf(body, "{\"name\":\"j%u\",\"cron\":\"@every 1s\",\"payload\":\"%u\"", job, version);
	if (job % 2) buf_printf(body, ",\"key\":\"k%u\"", job);
	buf_append_byte(body, '}');
}

struct recurring_world *recurring_world_new(struct world *w)
{
	struct recurring_world *rw = NEW(struct recurring_world);
	struct buf subject = { 0 }, body = { 0 };
	*rw = (struct recurring_world) { .world = w, .partition_count = 2 };
	for (unsigned i = 1; i <= rw->partition_count; i++, buf_clear(&subject), buf_clear(&body)) {
		partition_request_print(i, &subject, &body);
		world_request(w, buf_str(&subject), buf_str(&body), "config");
	}
	for (unsigned i = 0; i < RECURRING_JOBS; i++, buf_clear(&body)) {
		job_print(&body, i, 0);
		world_request(w, "$JS.API.THEBES.SCHEDULE.SET.r$1", buf_str(&body), "change");
	}
	peer_init(&rw->client, w->sim, RECURRING_PEER_INDEX, NULL);
	buf_deinit(&subject);
	buf_deinit(&body);
	return rw;
}

static void recurring_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct recurring_world *rw = c->a;
	if (op && memmem(op->payload.p, op->payload.n, "\"changed\"", strlen("\"changed\"")))
		sim_count(rw->world->sim, "recurring job changed");
	if (op && memmem(op->payload.p, op->payload.n, "\"config\"", strlen("\"config\"")))
		rw->partition_count = RECURRING_PARTITIONS;
}

static uint64_t recurring_stored_count(struct world *w)
{
	uint64_t count = 0;
	for (unsigned i = 0; i < w->machine_count; i++) {
		for (size_t k = 0; k < RECURRING_PARTITIONS; k++) {
			const struct stream *s = replica_of(&w->machines[i], recurring_streams[k]);
			struct stream_state state = { 0 };
			if (s && stream_is_leader(s)) stream_state(s, &state);
			count += state.msgs;
		}
	}
	return count;
}

static bool recurring_has_stored(void *arg)
{
	const struct recurring_world *rw = arg;
	return recurring_stored_count(rw->world) > rw->stored_count;
}

/* Random faults seldom fall between the write of a firing and the record of the next time. */
static void recurring_crash_in_firing(struct recurring_world *rw)
{
	struct world *w = rw->world;
	rw->stored_count = recurring_stored_count(w);
	if (!sim_run_until(w->sim, recurring_has_stored, rw, SECONDS(1))) return;
	for (unsigned i = 0; i < w->machine_count; i++) {
		const struct stream *s = replica_of(&w->machines[i], "r$1");
		if (!s || !stream_is_leader(s)) continue;
		sim_node_crash(w->machines[i].sim, SIM_POWER);
		sim_count(w->sim, "crash in a firing");
	}
}

void recurring_world_step(struct recurring_world *rw)
{
	struct world *w = rw->world;
	struct buf subject = { 0 }, body = { 0 };
	client_step(w, &rw->client);
	if (w->is_ending || !rw->client.has_greeted || !sim_chance(w->sim, PPM / 100)) return;
	if (sim_chance(w->sim, PPM / 12)) recurring_crash_in_firing(rw);
	if (rw->partition_count < RECURRING_PARTITIONS && sim_chance(w->sim, PPM / 20)) {
		partition_request_print(RECURRING_PARTITIONS, &subject, &body);
	} else {
		buf_append_str(&subject, "$JS.API.THEBES.SCHEDULE.SET.r$1");
		job_print(&body, (unsigned)sim_below(w->sim, RECURRING_JOBS), ++rw->change_count);
	}
	peer_call(&rw->client, buf_slice(&subject), SLICE_NULL, buf_slice(&body), SECONDS(5), recurring_on_answer, 0)
		->a = rw;
	buf_deinit(&subject);
	buf_deinit(&body);
}

/* ---- the audit ---- */

/* Each firing replaces the job's record. */
static bool recurring_lacks_firings(struct world *w, struct buf *what)
{
	for (unsigned i = 0; i < w->machine_count && !what->n; i++) {
		const struct stream *s = replica_of(&w->machines[i], "r$1");
		if (s && stream_recurring_count(s) != RECURRING_JOBS)
			buf_printf(
				what, "RECURRING: n%u has %llu jobs", i, (unsigned long long)stream_recurring_count(s));
		else if (s && stream_recurring_next(s, 1) <= w->recurring->seen_seq)
			buf_printf(what, "RECURRING: a job has stopped on n%u", i);
	}
	return what->n > 0;
}

void recurring_world_end(struct recurring_world *rw)
{
	struct world *w = rw->world;
	struct buf body = { 0 };
	for (unsigned i = 0; i < w->machine_count; i++) {
		struct stream_state state = { 0 };
		if (replica_of(&w->machines[i], "r$1")) stream_state(replica_of(&w->machines[i], "r$1"), &state);
		rw->seen_seq = u64_max(rw->seen_seq, state.last_seq);
	}
	world_await(w, true, recurring_lacks_firings);
	for (unsigned i = 0; i < RECURRING_JOBS && !w->violation[0];
		i++, buf_clear(&body)) { /* replicas can become equal */
		buf_printf(&body, "{\"name\":\"j%u\",\"cron\":\"@yearly\"}", i);
		world_request(w, "$JS.API.THEBES.SCHEDULE.SET.r$1", buf_str(&body), "change");
	}
	buf_deinit(&body);
}

/* A job whose time a jumped clock has put far ahead is planned again, maybe for a time that it has had. */
static void recurring_audit_partition(struct world *w, struct machine *m, const char *stream, json_t *seen)
{
	for (uint64_t from = 1; from && replica_of(m, stream);) {
		struct stream_read read = { .from = from, .max_msgs = 256, .max_bytes = MIB };
		(void)replica_read(m, replica_of(m, stream), &read); /* also false behind a gap */
		from = read.result == OK && read.count ? read.next : 0;
		for (uint32_t i = 0; from && i < read.count; i++) {
			const struct slice id = stream_msg_id(read.msgs[i].header);
			const json_t *earlier = json_object_getn(seen, (const char *)id.p, id.n);
			int64_t due_ns = 0;
			(void)time_parse(header_get(read.msgs[i].header, SLICE(RECURRING_DUE_HEADER)), &due_ns);
			if (earlier && !sim_counted(w->sim, "node wall jump"))
				world_violated(w, "RECURRING: %.*s is stored twice", SLICE_FMT(id));
			if (due_ns == 0) world_violated(w, "RECURRING: %s has a message that is no firing", stream);
			(void)json_object_setn_new(seen, (const char *)id.p, id.n, json_true());
			sim_count(w->sim, stream[2] == '3' ? "firing in an added partition" : "recurring firing");
		}
		stream_read_release(&read);
	}
}

void recurring_world_audit(struct recurring_world *rw)
{
	struct world *w = rw->world;
	json_t *seen = json_object();
	for (size_t i = 0; i < RECURRING_PARTITIONS && !w->violation[0]; i++) {
		struct machine *m = w->machines;
		while (m < w->machines + w->machine_count - 1 && !replica_of(m, recurring_streams[i])) m++;
		recurring_audit_partition(w, m, recurring_streams[i], seen);
	}
	json_decref(seen);
}
