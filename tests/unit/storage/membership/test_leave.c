/* SPDX-License-Identifier: Apache-2.0 */
/* A store leaves its cluster although the unapplied entries of a stream fill its journal, but not with a damaged replica. */
#include "check.h"

#include "sim/sim.h"
#include "sim/sim_state.h"
#include "thebes/js_json.h"
#include "thebes/operator.h"

enum { SLOT_BYTES = 128 * 1024, SLOT_COUNT = 4, STREAM_COUNT = 40, MESSAGE_KIND = 1 };

struct bed {
	struct sim *sim;
	struct sim_node *node;
	struct io *io;
	struct diag diag;
	struct log *log;
	struct raft_groups groups;
	struct io_turn_hook hook;
	struct catalogue *catalogue;
	struct catalogue_req req;
	bool is_done;
	unsigned kept_count;
};

static void on_line(void *arg, enum diag_level level, const char *line, size_t n)
{
	(void)arg, (void)level, (void)line, (void)n;
}

static bool send_nothing(void *arg, uint64_t peer, const struct slice *parts, unsigned count, enum raft_traffic traffic)
{
	(void)arg, (void)peer, (void)parts, (void)count, (void)traffic;
	return false;
}

static void on_fatal(void *arg, const char *why)
{
	(void)arg;
	fail_msg("%s", why);
}

static void on_row(void *arg, const struct catalogue_stream *row) { (void)arg, (void)row; }
static void on_turn_end(struct io_turn_hook *h) { log_turn_end(CONTAINER_OF(h, struct bed, hook)->log); }
static void on_done(void *arg) { ((struct bed *)arg)->is_done = true; }
static bool is_done(void *arg) { return ((struct bed *)arg)->is_done; }
static bool is_leader(void *arg) { return catalogue_is_leader(((struct bed *)arg)->catalogue); }

static void request_done(struct catalogue_req *r)
{
	assert_int_equal(r->result, OK);
	on_done(CONTAINER_OF(r, struct bed, req));
}

static void bed_wait(struct bed *b)
{
	assert_true(sim_run_until(b->sim, is_done, b, SECONDS(600)));
	b->is_done = false;
}

static void bed_flush(struct bed *b)
{
	log_turn_end(b->log); /* the test runs outside of the loop, which would end the turn */
	sim_run_for(b->sim, SECONDS(1));
}

static void bed_boot(struct bed *b)
{
	sim_node_boot(b->node, NULL, NULL);
	b->io = sim_node_io(b->node);
}

static void store_open(struct bed *b)
{
	static const struct catalogue_ops ops = { .added = on_row, .changed = on_row, .removed = on_row };
	const struct log_options options = { .dir = "store",
		.slot_bytes = SLOT_BYTES,
		.slot_count = SLOT_COUNT,
		.state = &state_sim,
		.fatal = on_fatal };
	char why[200];
	bed_boot(b);
	assert_int_equal(log_open(b->io, &b->diag, &options, &b->log, why, sizeof why), OK);
	uint64_t self = log_identity(b->log)->raft_id;
	raft_groups_init(&b->groups, b->io, b->log, &b->diag, &(struct raft_options) { .self = self },
		&(struct raft_links) { .send = send_nothing });
	b->hook = (struct io_turn_hook) { .turn_end = on_turn_end };
	io_turn_hook_add(b->io, &b->hook);
	assert_int_equal(catalogue_open(&b->groups, b->io, &b->diag, self, &ops, b, &b->catalogue), OK);
	log_turn_end(b->log);
	assert_true(sim_run_until(b->sim, is_leader, b, SECONDS(20)));
}

static void store_close(struct bed *b)
{
	catalogue_close(b->catalogue, on_done, b);
	bed_wait(b);
	raft_groups_close(&b->groups, on_done, b);
	bed_wait(b);
	io_turn_hook_remove(b->io, &b->hook);
	log_close(b->log, on_done, b);
	bed_wait(b);
	catalogue_free(b->catalogue);
	raft_groups_deinit(&b->groups);
	log_free(b->log);
	sim_node_crash(b->node, SIM_KILL);
}

/* Adds the row of a stream, and returns the id of its group. */
static uint64_t row_add(struct bed *b, unsigned number)
{
	struct stream_config config;
	struct js_error why;
	struct buf json = { 0 };
	buf_printf(&json, "{\"name\":\"S%u\"}", number);
	assert_true(stream_config_parse(&config, buf_slice(&json), &why));
	b->req = (struct catalogue_req) { .done = request_done };
	catalogue_stream_create(b->catalogue, SLICE("$G"), &config, &b->req);
	bed_flush(b);
	bed_wait(b);
	stream_config_deinit(&config);
	buf_deinit(&json);
	return b->req.group;
}

static void message_append(struct log_group *lg, uint64_t seq, struct slice payload)
{
	struct buf body = { 0 };
	batch_begin(&body);
	batch_add(&body,
		&(struct record) { .kind = MESSAGE_KIND, .seq = seq, .subject = SLICE("s"), .payload = payload });
	batch_end(&body, seq);
	log_append(lg, NULL, &(struct log_entry) { ENTRY_COMMAND, 1, buf_slice(&body) }, 1);
	buf_deinit(&body);
}

/* Appends until the journal refuses ordinary records also after its checkpoints. Returns the last sequence. */
static uint64_t journal_fill(struct bed *b, struct log_group *lg)
{
	static const uint8_t payload[1000];
	uint64_t seq = 0;
	while (log_admit(b->log, LOG_ADMIT_FREES, 0) == OK) {
		message_append(lg, ++seq, slice_of(payload, sizeof payload));
		if (log_admit(b->log, LOG_ADMIT_FREES, 0) != OK) bed_flush(b);
	}
	return seq;
}

static void on_stream(void *arg, const struct catalogue_stream *row, bool is_kept, uint64_t last_seq)
{
	(void)row, (void)last_seq;
	((struct bed *)arg)->kept_count += is_kept;
}

static void leave_done(void *arg, const char *why)
{
	assert_string_equal(why, "");
	on_done(arg);
}

/* The store has a replica of the first stream only. Removing the other rows takes more than a slot of the journal. */
static void store_with_a_full_journal_leaves(void **state)
{
	static const uint8_t cluster[16] = "a cluster";
	struct bed b = { .sim = sim_new(7) };
	struct log_group *lg;
	struct log_group_info info;
	(void)state;
	b.node = sim_node_new(b.sim);
	diag_init(&b.diag, DIAG_FATAL, on_line, NULL);
	store_open(&b);
	uint64_t group = row_add(&b, 0);
	for (unsigned i = 1; i < STREAM_COUNT; i++) (void)row_add(&b, i);
	assert_int_equal(log_group_create(b.log, group, SLICE_NULL, NULL, &lg), OK);
	log_vote(lg, 1, 0, NULL);
	uint64_t last_seq = journal_fill(&b, lg);
	assert_int_equal(log_replace_cluster(b.log, cluster), OK);
	store_close(&b);

	const struct leave_options options = { "store", &state_sim, true, on_stream, leave_done, &b, NULL, NULL };
	bed_boot(&b);
	operator_leave(b.io, &b.diag, &options);
	bed_wait(&b);
	sim_node_crash(b.node, SIM_KILL);
	assert_int_equal(b.kept_count, 1);

	store_open(&b);
	assert_true(slice_is_zero(slice_of(log_identity(b.log)->cluster_uuid, 16)));
	assert_non_null(catalogue_find(b.catalogue, SLICE("$G"), SLICE("S0")));
	assert_null(catalogue_find(b.catalogue, SLICE("$G"), SLICE("S1")));
	log_group_info(log_group_find(b.log, group), &info);
	assert_int_equal(info.seq_bound, last_seq);
	store_close(&b);
	diag_deinit(&b.diag);
	sim_free(b.sim);
}

static void leave_refused(void *arg, const char *why)
{
	assert_non_null(strstr(why, "replicas in the store are damaged"));
	on_done(arg);
}

static void first_slot_damage(struct bed *b, struct slice text)
{
	static const char path[] = "store/journal/00";
	static uint8_t slot[SLOT_BYTES];
	size_t got;
	assert_int_equal(sim_disk_read(b->node, path, 0, slot, sizeof slot, true, &got), OK);
	const uint8_t *found = memmem(slot, got, text.p, text.n);
	assert_non_null(found);
	assert_int_equal(sim_disk_flip(b->node, path, (uint64_t)(found - slot), 0), OK);
}

/* The replica has neither a configuration nor a last entry, like one that has never received anything. */
static void replica_without_its_first_entry_is_not_dropped(void **state)
{
	static const uint8_t cluster[16] = "a cluster";
	struct bed b = { .sim = sim_new(7) };
	struct log_group *lg;
	(void)state;
	b.node = sim_node_new(b.sim);
	diag_init(&b.diag, DIAG_FATAL, on_line, NULL);
	store_open(&b);
	assert_int_equal(log_group_create(b.log, row_add(&b, 0), SLICE_NULL, NULL, &lg), OK);
	log_vote(lg, 1, 0, NULL);
	bed_flush(&b);
	for (uint64_t seq = 1; seq <= 3; seq++) {
		message_append(lg, seq, seq == 1 ? SLICE("the first message") : SLICE("another"));
		bed_flush(&b);
	}
	assert_int_equal(log_replace_cluster(b.log, cluster), OK);
	store_close(&b);
	first_slot_damage(&b, SLICE("the first message"));

	const struct leave_options options = { "store", &state_sim, true, on_stream, leave_refused, &b, NULL, NULL };
	bed_boot(&b);
	operator_leave(b.io, &b.diag, &options);
	bed_wait(&b);
	sim_node_crash(b.node, SIM_KILL);
	diag_deinit(&b.diag);
	sim_free(b.sim);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(store_with_a_full_journal_leaves),
		cmocka_unit_test(replica_without_its_first_entry_is_not_dropped) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
