/* SPDX-License-Identifier: Apache-2.0 */
/* Runs a seed of queue_sim: see queue_world.h. */
#include "sim/queue/queue_world.h"

#include <inttypes.h>

#include "sim/sim_batch.h"

constexpr unsigned OPERATION_COUNT = 150;

/* docs/use/queues.md, "Defaults". */
static constexpr struct model_settings DEFAULTS = { .ack_wait_ms = 30'000,
	.job_timeout_ms = 1'800'000,
	.retry_delay_ms = { 3000, 10'000, 30'000, 60'000, 180'000, 600'000, 1'200'000, 2'400'000, 3'600'000 },
	.retry_delay_count = 9,
	.max_deliveries = 10,
	.dead_letters_max = 100'000,
	.keeps_finished = true };

static struct model_settings settings_draw(struct world *w)
{
	struct model_settings s = DEFAULTS;
	if (world_draw(w, 4) == 0) return s;

	s.max_deliveries = 1 + world_draw(w, 3);
	if (world_draw(w, 2)) s.ack_wait_ms = 12'000;
	if (world_draw(w, 2)) s.job_timeout_ms = world_draw(w, 2) ? 40'000 : 0;
	if (world_draw(w, 3) == 0) s.retry_delay_count = 1;
	if (world_draw(w, 3) == 0) s.dead_letters_max = 2;
	if (world_draw(w, 3) == 0) s.per_key = 1 + world_draw(w, 2);
	s.has_priorities = world_draw(w, 3) == 0;
	s.keeps_finished = world_draw(w, 8);
	return s;
}

/* Sends the requests of `thebes queue add`. */
static void queue_create(struct world *w)
{
	const struct model_settings *s = &w->model.settings;
	struct buf station = {}, group = {};
	buf_append_str(&station, "\"thebes.protect\":\"on\",\"thebes.needs_group\":\"on\",\"thebes.by_name\":\"on\","
				 "\"thebes.dead_letters.max_age\":\"none\",\"thebes.dead_letters.full\":\"hold\","
				 "\"thebes.default_max_deliveries\":\"10\",\"thebes.default_retry_delay\":\"3s,10s,30s,"
				 "1m,3m,10m,20m,40m,1h\"");
	if (s->keeps_finished) buf_append_str(&station, ",\"thebes.keep_finished\":\"24h\"");
	if (s->has_priorities) buf_append_str(&station, ",\"thebes.priorities\":\"on\"");
	if (s->dead_letters_max != DEFAULTS.dead_letters_max)
		buf_printf(&station, ",\"thebes.dead_letters.max_count\":\"%u\"", s->dead_letters_max);

	if (s->max_deliveries != DEFAULTS.max_deliveries) buf_printf(&group, "\"max_deliver\":%u,", s->max_deliveries);
	if (s->ack_wait_ms != DEFAULTS.ack_wait_ms)
		buf_printf(&group, "\"ack_wait\":%" PRId64 "000000,", s->ack_wait_ms);
	buf_printf(&group, "\"metadata\":{\"thebes.auto_renew\":\"%" PRId64 "ms\"", s->job_timeout_ms);
	if (s->retry_delay_count == 1) buf_append_str(&group, ",\"thebes.retry_delay\":\"3s\"");
	if (s->per_key) buf_printf(&group, ",\"thebes.per_key\":\"%u\"", s->per_key);
	world_note(w, "%u nodes, station {%s}, group {%s}}", w->bed.node_count, buf_str(&station), buf_str(&group));

	const bool is_created =
		world_ask(w, STATION_API "CREATE",
			"{\"station\":\"q\",\"partitions\":1,\"config\":{\"name\":\"q$1\",\"subjects\":[\"q$1.>\"],"
			"\"retention\":\"interest\",\"metadata\":{%s}}}",
			buf_str(&station)) &&
		world_ask(w, "$JS.API.THEBES.GROUP.CREATE",
			"{\"station\":\"q\",\"group\":\"workers\",\"changes\":{%s}}}", buf_str(&group));
	if (!is_created) world_fail(w, "cannot create the queue");
	buf_deinit(&station);
	buf_deinit(&group);
}

static void count_report(void *arg, const char *name, uint64_t count) { sim_batch_count(arg, name, count); }

/* A mismatch ends the process, which also frees the world. */
static bool seed_run(struct batch *b, uint64_t seed)
{
	struct world *w = NEW(struct world);
	w->bed.sim = sim_new(seed);
	w->is_traced = b->is_traced;
	world_boot(w, seed % 2 ? 1 : 3, b->bug);
	w->model.settings = settings_draw(w);
	queue_create(w);

	for (unsigned i = 0; i < OPERATION_COUNT; i++) {
		ops_run_one(w);
		checks_run(w, 0);
		checks_compare(w);
	}
	sim_counts(w->bed.sim, count_report, b);
	return false;
}

int main(int argc, char **argv)
{
	static const struct batch_floor floors[] = { { "delivery: retry", 2 }, { "late reply", 1 },
		{ "seen: held job", 1 }, { "redrive", 0.5 }, { "crash: change lost", 0.5 } };
	static const struct batch_bug bugs[] = {
		{ "bug_retry_delay_ignored", 10, 0 },
		{ "bug_late_failure_counts", 40, 0 },
		{ "bug_leases_not_renewed", 10, 0 },
		{ "bug_leases_not_restarted", 10, 0 },
		{ "bug_failure_not_replayed", 20, 0 },
		{ "bug_lanes_ignored", 30, 0 },
		{ "bug_job_id_not_moved", 10, 0 },
		{ "bug_finished_forgotten", 20, 0 },
	};
	struct batch b = { .run = seed_run,
		.floors = floors,
		.floor_count = COUNT_OF(floors),
		.bugs = bugs,
		.bug_count = COUNT_OF(bugs) };
	return sim_batch_main(&b, argc, argv);
}
