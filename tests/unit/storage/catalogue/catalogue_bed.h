/* SPDX-License-Identifier: Apache-2.0 */
/* catalogue_bed — a catalogue of one replica on the in-memory log, which a test can stop and start again. */
#ifndef THEBES_TESTS_CATALOGUE_BED_H
#define THEBES_TESTS_CATALOGUE_BED_H

#include "check.h"

#include "sim/mem/mem_log.h"
#include "sim/sim.h"
#include "thebes/catalogue.h"

struct bed {
	struct sim *sim;
	struct sim_node *n;
	struct io *io;
	struct mem_disk *disk;
	struct diag diag;
	struct log *log;
	struct raft_groups groups;
	struct io_turn_hook hook;
	struct catalogue *catalogue;
	struct buf heard; /* calls of `ops` */
	bool closed, led;
};

static inline void on_line(void *arg, enum diag_level level, const char *line, size_t n)
{
	(void)arg, (void)level, (void)line, (void)n;
}
static inline bool no_link(
	void *arg, uint64_t peer, const struct slice *parts, unsigned count, enum raft_traffic traffic)
{
	(void)arg, (void)peer, (void)parts, (void)count, (void)traffic;
	return false;
}
static inline void turn_end(struct io_turn_hook *h) { log_turn_end(CONTAINER_OF(h, struct bed, hook)->log); }
static inline void on_fatal(void *arg, const char *why)
{
	(void)arg;
	fail_msg("%s", why);
}

static inline void tell(struct bed *b, char what, const struct catalogue_stream *row)
{
	buf_printf(&b->heard, "%c%llu ", what, (unsigned long long)row->group);
}
static inline void on_added(void *arg, const struct catalogue_stream *row) { tell(arg, '+', row); }
static inline void on_changed(void *arg, const struct catalogue_stream *row) { tell(arg, '~', row); }
static inline void on_removed(void *arg, const struct catalogue_stream *row) { tell(arg, '-', row); }
static inline void on_reset(void *arg, const struct catalogue_stream *row, uint64_t old)
{
	tell(arg, '=', row);
	buf_printf(&((struct bed *)arg)->heard, "was%llu ", (unsigned long long)old);
}
static inline void on_led(void *arg, bool leading) { ((struct bed *)arg)->led = leading; }
static const struct catalogue_ops ops = {
	.added = on_added, .changed = on_changed, .removed = on_removed, .reset = on_reset, .lead = on_led
};

static inline bool is_led(void *arg) { return catalogue_is_leader(((struct bed *)arg)->catalogue); }
static inline bool is_closed(void *arg) { return ((struct bed *)arg)->closed; }
static inline void on_closed(void *arg) { ((struct bed *)arg)->closed = true; }

static inline void start(struct bed *b)
{
	char why[200];
	struct log_options lo = { .dir = "store", .fatal = on_fatal, .fatal_arg = &b->disk };
	sim_node_boot(b->n, NULL, NULL);
	b->io = sim_node_io(b->n);
	diag_init(&b->diag, DIAG_FATAL, on_line, NULL);
	assert_int_equal(log_open(b->io, &b->diag, &lo, &b->log, why, sizeof why), OK);
	raft_groups_init(&b->groups, b->io, b->log, &b->diag, &(struct raft_options) { .self = 1 },
		&(struct raft_links) { .send = no_link });
	b->hook = (struct io_turn_hook) { .turn_end = turn_end };
	io_turn_hook_add(b->io, &b->hook);
	assert_int_equal(catalogue_open(&b->groups, b->io, &b->diag, 1, &ops, b, &b->catalogue), OK);
	log_turn_end(b->log); /* the test runs outside of the loop, which would end the turn */
	assert_true(sim_run_until(b->sim, is_led, b, SECONDS(20)));
}

static inline void stop(struct bed *b)
{
	b->closed = false;
	catalogue_close(b->catalogue, on_closed, b);
	assert_true(sim_run_until(b->sim, is_closed, b, SECONDS(5)));
	catalogue_free(b->catalogue);
	b->closed = false;
	raft_groups_close(&b->groups, on_closed, b);
	assert_true(sim_run_until(b->sim, is_closed, b, SECONDS(5)));
	io_turn_hook_remove(b->io, &b->hook);
	sim_node_crash(b->n, SIM_KILL);
	raft_groups_deinit(&b->groups);
	log_free(b->log);
	diag_deinit(&b->diag);
}

static inline void open_bed(struct bed *b, uint64_t checkpoints_every)
{
	*b = (struct bed) { .sim = sim_new(7) };
	b->n = sim_node_new(b->sim);
	b->disk = mem_disk_new(1, 7);
	mem_disk_checkpoint_every(b->disk, checkpoints_every);
	start(b);
}

static inline void close_bed(struct bed *b)
{
	stop(b);
	sim_free(b->sim);
	mem_disk_free(b->disk);
	buf_deinit(&b->heard);
}

#endif
