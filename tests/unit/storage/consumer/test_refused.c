/* SPDX-License-Identifier: Apache-2.0 */
/* Refused records, many records, replayed ones, and the end of leadership. Functions of the stream and the router are
 * wrapped, so that the test controls their results. */
#include "check.h"

#include "claims.h"
#include "delivery/deliver.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "retention/queue_groups.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "sim/sim.h"
#include "thebes/json.h"

enum { BODIES_MAX = 64 };

struct bed {
	struct sim *s;
	struct diag diag;
	struct stream_config config;
	struct consumers set, other; /* other: a follower that applies the same records */
	struct stream_req *proposed[BODIES_MAX], *synced;
	struct buf bodies[BODIES_MAX];
	struct stream_req *sweeping;
	struct stream_time_search *search;
	unsigned body_count, published, woken, sweeps;
	struct account account; /* last member: it has a flexible array */
};

static struct bed *bed_of(const void *stream)
{
	return (struct bed *)(uintptr_t)stream;
} /* opaque to src/storage/consumer */

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker names them */
enum err __wrap_stream_propose_consumer(struct stream *s, struct slice body, struct stream_req *r);
void __wrap_stream_sync(struct stream *s, struct stream_req *r);
enum err __wrap_stream_reserve_for_dependent(struct stream *s, struct slice list, size_t record_bytes);
enum log_admission __wrap_stream_disk_admits(const struct stream *s);
const char *__wrap_stream_doubt(const struct stream *s);
bool __wrap_stream_is_live(const struct stream *s, uint64_t seq);
const struct stream_config *__wrap_stream_config(const struct stream *s);
const struct stream_config *__wrap_stream_catalogue_config(const struct stream *s);
size_t __wrap_router_publish(struct router *r, const struct msg *m);
void __wrap_stream_sweep_without_interest(struct stream *s, struct stream_req *r);
bool __wrap_router_has_interest(struct router *r, struct slice subject, struct slice queue);
void __wrap_stream_state(const struct stream *s, struct stream_state *out);
uint64_t __wrap_stream_inflight_last_seq(const struct stream *s);
bool __wrap_stream_time_search_start(struct stream *s, struct stream_time_search *q);
bool __wrap_stream_consumers_may_grow(const struct stream *s, struct js_error *e);
/* NOLINTEND(bugprone-reserved-identifier) */

enum err __wrap_stream_propose_consumer(struct stream *s, struct slice body, struct stream_req *r)
{
	struct bed *b = bed_of(s);
	assert_true(b->body_count < BODIES_MAX);
	b->proposed[b->body_count] = r;
	buf_append_slice(&b->bodies[b->body_count++], body);
	return OK;
}

void __wrap_stream_sync(struct stream *s, struct stream_req *r) { bed_of(s)->synced = r; }

enum err __wrap_stream_reserve_for_dependent(struct stream *s, struct slice list, size_t record_bytes)
{
	(void)s, (void)list, (void)record_bytes;
	return OK;
}

enum log_admission __wrap_stream_disk_admits(const struct stream *s)
{
	(void)s;
	return LOG_ADMIT_GROWS;
}

const char *__wrap_stream_doubt(const struct stream *s)
{
	(void)s;
	return NULL;
}

bool __wrap_stream_is_live(const struct stream *s, uint64_t seq)
{
	(void)s;
	return seq != 0;
}

const struct stream_config *__wrap_stream_config(const struct stream *s) { return &bed_of(s)->config; }
const struct stream_config *__wrap_stream_catalogue_config(const struct stream *s) { return __wrap_stream_config(s); }

size_t __wrap_router_publish(struct router *r, const struct msg *m)
{
	(void)m;
	CONTAINER_OF(r, struct bed, account.router)->published++;
	return 1;
}

bool __wrap_router_has_interest(struct router *r, struct slice subject, struct slice queue)
{
	(void)r, (void)subject, (void)queue;
	return false; /* no subscriber for advisories */
}

void __wrap_stream_sweep_without_interest(struct stream *s, struct stream_req *r)
{
	bed_of(s)->sweeping = r;
	bed_of(s)->sweeps++;
}

void __wrap_stream_state(const struct stream *s, struct stream_state *out)
{
	(void)s;
	*out = (struct stream_state) { .msgs = 9, .first_seq = 1, .last_seq = 9 };
}

uint64_t __wrap_stream_inflight_last_seq(const struct stream *) { return 9; }

bool __wrap_stream_time_search_start(struct stream *s, struct stream_time_search *q)
{
	bed_of(s)->search = q;
	return false;
}

bool __wrap_stream_consumers_may_grow(const struct stream *s, struct js_error *e)
{
	(void)s, (void)e;
	return true;
}

static struct slice name_of(const void *item) { return ((const struct consumer *)item)->name; }
static void wake(void *arg) { ((struct bed *)arg)->woken++; }

static struct consumer *consumers_begin(struct bed *b, struct consumers *consumers, struct io *io)
{
	struct consumer_config config;
	*consumers = (struct consumers) { .io = io,
		.diag = &b->diag,
		.stream = (struct stream *)(void *)b,
		.account = &b->account,
		.wake = wake,
		.wake_arg = b,
		.id_next = 1 };
	map_init(&consumers->by_name, 1, name_of);
	list_init(&consumers->by_id);
	list_init(&consumers->dirty);
	list_init(&consumers->creates);
	list_init(&consumers->handed_over);
	claims_init(consumers);
	interest_init(consumers, 1);
	assert_true(consumer_config_parse_stored(&config, SLICE("{\"name\":\"C\",\"ack_policy\":\"explicit\"}")));
	struct consumer *c = consumer_make(consumers, 1);
	consumer_set_config(c, &config);
	return c;
}

static void consumers_end(struct consumers *consumers)
{
	consumer_stream_ops.lead(consumers, false);
	while (!list_is_empty(&consumers->by_id))
		consumer_free(CONTAINER_OF(consumers->by_id.next, struct consumer, link_by_id));
	claims_deinit(consumers);
	map_deinit(&consumers->by_name);
	interest_deinit(consumers);
	array_deinit(&consumers->deleted);
}

static struct consumer *bed_begin(struct bed *b)
{
	*b = (struct bed) { .s = sim_new(1) };
	struct sim_node *n = sim_node_new(b->s);
	sim_node_boot(n, NULL, NULL);
	diag_init(&b->diag, DIAG_ERROR, NULL, NULL);
	(void)consumers_begin(b, &b->other, sim_node_io(n));
	struct consumer *c = consumers_begin(b, &b->set, sim_node_io(n));
	consumer_stream_ops.lead(&b->set, true);
	return c;
}

static void bed_end(struct bed *b)
{
	consumers_end(&b->set);
	consumers_end(&b->other);
	for (unsigned i = 0; i < b->body_count; i++) buf_deinit(&b->bodies[i]);
	diag_deinit(&b->diag);
	sim_free(b->s);
}

/* Simulates a delivery. */
static void deliver(struct consumer *c, uint64_t seq)
{
	struct pending *p = pending_add(c, seq, seq, 1, 0);
	c->leader.sent_sseq = c->leader.sent_cseq = seq;
	list_push_back(&c->log.unlogged, &p->link_by_log);
}

static void complete(struct stream_req *r, enum err result)
{
	r->result = result;
	r->done(r);
}

static void deleted(struct consumer_req *r) { assert_int_equal(r->result, ERR_FULL); }

static void refused_delete_keeps_the_consumer(void **state)
{
	struct bed b;
	struct consumer_req r = { .done = deleted };
	(void)state;
	struct consumer *c = bed_begin(&b);
	consumers_delete(&b.set, SLICE("C"), &r);
	assert_true(c->leader.deleting);
	b.woken = 0;
	complete(b.proposed[0], ERR_FULL);
	assert_false(c->leader.deleting);
	assert_true(list_is_linked(&c->link_by_dirty));
	assert_int_equal(b.woken, 1);
	list_remove(&c->link_by_dirty);
	bed_end(&b);
}

static void not_made(struct consumer_req *r)
{
	assert_int_equal(r->error.id, JS_OK);
	assert_int_equal(r->result, ERR_IO);
}

/* Creates a consumer with `limit` as maximum for consumers, pending acks and request batch. */
static void make_within(struct bed *b, int64_t limit, struct slice config, struct consumer_req *r)
{
	static char name[] = "S";
	(void)bed_begin(b);
	b->config.name = name;
	b->config.max_consumers = -1;
	consumers_limit(&b->set, limit, limit, limit, limit);
	*r = (struct consumer_req) { .done = not_made };
	consumers_create(&b->set, CONSUMER_VIA_NAMED, SLICE("T"), SLICE_NULL, config, r);
}

static void limit_of_0_means_no_limit(void **state)
{
	struct bed b;
	struct consumer_req r;
	(void)state;
	make_within(&b, 0,
		SLICE("{\"stream_name\":\"S\",\"config\":{\"ack_policy\":\"explicit\",\"max_ack_pending\":5}}"), &r);
	assert_int_equal(b.body_count, 1);
	complete(b.proposed[0], ERR_IO);
	bed_end(&b);
}

static void unreadable_start_fails_the_request(void **state)
{
	struct bed b;
	struct consumer_req r;
	(void)state;
	make_within(&b, -1,
		SLICE("{\"stream_name\":\"S\",\"config\":{\"deliver_policy\":\"by_start_time\",\"opt_start_time\":"
		      "\"2024-01-01T00:00:00Z\"}}"),
		&r);
	complete(b.synced, OK);
	b.search->result = ERR_IO;
	b.search->done(b.search);
	assert_int_equal(b.body_count, 0);
	bed_end(&b);
}

static void double_ack(struct bed *b, struct consumer *c)
{
	deliver(c, 1);
	assert_true(consumers_ack(&b->set, SLICE("C"), SLICE("1.1.1.1.0"), SLICE("+ACK"), SLICE("reply"), NULL));
	assert_non_null(b->synced);
	assert_int_equal(b->published, 0);
}

static void double_ack_is_confirmed_when_logged(void **state)
{
	struct bed b;
	(void)state;
	double_ack(&b, bed_begin(&b));
	complete(b.proposed[0], OK);
	consumer_stream_ops.apply(&b.set, 1, 1, buf_slice(&b.bodies[0]));
	complete(b.synced, OK);
	assert_int_equal(b.published, 1);
	bed_end(&b);
}

static void double_ack_is_not_confirmed_after_leadership_ends(void **state)
{
	struct bed b;
	(void)state;
	for (unsigned leads_again = 0; leads_again < 2; leads_again++) {
		double_ack(&b, bed_begin(&b));
		consumer_stream_ops.lead(&b.set, false);
		complete(b.proposed[0], ERR_NOT_LEADER);
		if (leads_again) consumer_stream_ops.lead(&b.set, true);
		complete(b.synced, OK);
		assert_int_equal(b.published, 0);
		bed_end(&b);
	}
}

/* ---- interest sweeps ---- */

static void apply(struct consumers *consumers, struct bed *b, unsigned body)
{
	consumer_stream_ops.apply(consumers, body + 1, 1, buf_slice(&b->bodies[body]));
}

/* Deletes the consumer of an interest stream: body 0. */
static void delete_only_consumer(struct bed *b)
{
	(void)bed_begin(b);
	b->config.retention = STREAM_INTEREST;
	consumer_expire(consumers_find(&b->set, SLICE("C")));
}

static void failed_sweep_is_repeated(void **state)
{
	struct bed b;
	(void)state;
	delete_only_consumer(&b);
	apply(&b.set, &b, 0);
	apply(&b.other, &b, 0);
	complete(b.proposed[0], OK);
	assert_int_equal(b.sweeps, 1); /* the follower does not sweep */
	complete(b.sweeping, ERR_IO);
	assert_int_equal(b.sweeps, 1);
	sim_run_for(b.s, MILLIS(1500));
	assert_int_equal(b.sweeps, 2);
	complete(b.sweeping, OK);
	assert_int_equal(b.body_count, 2);
	complete(b.proposed[1], ERR_FULL); /* its record was refused: sweeps again */
	sim_run_for(b.s, MILLIS(1500));
	assert_int_equal(b.sweeps, 3);
	complete(b.sweeping, OK);
	apply(&b.set, &b, 2);
	apply(&b.other, &b, 2);
	complete(b.proposed[2], OK);
	sim_run_for(b.s, SECONDS(5));
	assert_int_equal(b.sweeps, 3);
	assert_int_equal(consumer_stream_ops.hash(&b.set), consumer_stream_ops.hash(&b.other));
	consumer_stream_ops.lead(&b.other, true);
	assert_int_equal(b.sweeps, 3); /* the next leader has nothing to sweep */
	bed_end(&b);
}

static void next_leader_repeats_the_sweep(void **state)
{
	struct bed b;
	(void)state;
	delete_only_consumer(&b);
	apply(&b.set, &b, 0);
	apply(&b.other, &b, 0);
	complete(b.proposed[0], OK);
	struct stream_req *old = b.sweeping;
	consumer_stream_ops.lead(&b.set, false);
	consumer_stream_ops.lead(&b.other, true);
	assert_int_equal(b.sweeps, 2);
	assert_ptr_not_equal(b.sweeping, old);
	complete(old, ERR_NOT_LEADER);
	sim_run_for(b.s, SECONDS(5));
	assert_int_equal(b.sweeps, 2);
	complete(b.sweeping, ERR_NOT_LEADER);
	bed_end(&b);
}

/* The state after each record is consistent: a new leader knows all deliveries up to there. */
static void many_deliveries_are_divided_into_records(void **state)
{
	enum { MANY = 10000 };
	struct bed b;
	(void)state;
	struct consumer *c = bed_begin(&b), *copy = consumer_by_id(&b.other, 1);
	for (uint64_t seq = 1; seq <= MANY; seq++) deliver(c, seq);
	for (uint64_t seq = 2; seq <= MANY; seq += 2) pending_end(pending_find(c, seq), ENDING_ACKED);
	c->leader.sent_sseq += 5;
	consumer_log(c);
	assert_in_range(b.body_count, 3, 20);
	for (unsigned i = 0; i < b.body_count; i++) {
		uint64_t before = copy->applied.delivered_sseq;
		assert_in_range(b.bodies[i].n, 1, 64 * KIB);
		consumer_stream_ops.apply(&b.other, i + 1, 1, buf_slice(&b.bodies[i]));
		assert_true(copy->applied.delivered_sseq > before);
		complete(b.proposed[i], OK);
		bool is_last = i + 1 == b.body_count;
		uint64_t logged = copy->applied.delivered_sseq - (is_last ? 5 : 0);
		assert_int_equal(copy->pending.map.count, (logged + 1) / 2);
		if (!is_last) assert_true(logged < MANY);
	}
	assert_int_equal(copy->applied.delivered_sseq, MANY + 5);
	assert_int_equal(copy->applied.delivered_cseq, MANY);
	bed_end(&b);
}

/* ---- groups that serve again ---- */

static void configure(struct consumer *c, const char *key, json_t *value)
{
	struct consumer_config config;
	struct buf text = { 0 };
	json_t *fields = json_pack("{s:s,s:s,s:o}", "name", "C", "ack_policy", "explicit", key, value);
	assert_true(json_dump_append(&text, fields, JSON_COMPACT));
	assert_true(consumer_config_parse_stored(&config, buf_slice(&text)));
	consumer_set_config(c, &config);
	json_decref(fields);
	buf_deinit(&text);
}

static void held_job_stays_held_when_leases_are_granted_again(void **state)
{
	struct bed b;
	(void)state;
	struct consumer *c = bed_begin(&b);
	configure(c, "metadata", json_pack("{s:s}", "thebes.ordered_by", "subject"));
	for (uint64_t seq = 1; seq <= 3; seq++)
		order_place(pending_add(c, seq, 1, seq == 1, 0),
			&(struct stream_msg) { .seq = seq, .subject = SLICE("k") });

	consumer_grant_leases(c);
	consumer_reschedule(c);
	for (uint64_t seq = 1; seq <= 3; seq++)
		assert_int_equal(heap_is_linked(&pending_find(c, seq)->link_by_due), seq == 1);
	bed_end(&b);
}

/* The follower has the coverage of an origin that was at job 5, and no COVERED record reaches it. */
static void rewound_copy_does_not_credit_an_earlier_filter_with_skipped_jobs(void **state)
{
	struct bed b;
	(void)state;
	struct consumer *c = bed_begin(&b), *copy = consumer_by_id(&b.other, 1);
	configure(copy, COVERAGE_KEY,
		json_string("{\"from\":1,\"earlier\":[{\"passed\":6,\"end\":6,\"subjects\":[\"mail\"]},"
			    "{\"passed\":6,\"end\":6,\"subjects\":[\"sms\"]}]}"));
	copy->applied.delivered_sseq = 2;
	deliver(c, 7);
	c->log.is_due = true;
	consumer_log(c);
	apply(&b.other, &b, 0);
	complete(b.proposed[0], OK);

	for (uint64_t seq = 1; seq <= 5; seq++) {
		const struct stream_msg m = { .seq = seq, .subject = SLICE("mail") };
		assert_int_equal(coverage_has_matched(copy, &m, false, &(uint64_t) { 0 }), seq <= 2);
	}
	bed_end(&b);
}

/* ---- records of a queue's group, byte for byte as every version writes them ---- */

enum { GROUP_ID = 2, KIND_CREATE = 1, KIND_UPDATE = 2, KIND_STATE = 4 };
#define GROUP_WITH(where)                                                                                              \
	"{\"name\":\"G\",\"durable_name\":\"G\",\"ack_policy\":\"explicit\",\"metadata\":{\"thebes.where\":\"" where   \
	"\"}}"
/* Before 0.6, this filter did not find the header `Thebes-Key`, and skipped the job. */
#define GROUP_WITH_ALIAS GROUP_WITH("header['thebes-key'] = 'a'")

static void queue_begin(struct bed *b)
{
	(void)bed_begin(b);
	b->config.retention = STREAM_INTEREST;
	b->config.stages.needs_group = true;
	consumer_free(consumer_by_id(&b->set, 1));
	consumer_free(consumer_by_id(&b->other, 1));
}

static void replay(struct consumers *consumers, uint32_t kind, const uint64_t *words, size_t count, const char *config)
{
	struct buf record = { 0 };
	buf_append_le32(&record, kind);
	buf_append_le32(&record, GROUP_ID);
	for (size_t i = 0; i < count; i++) buf_append_le64(&record, words[i]);
	buf_append_str(&record, config);
	consumer_stream_ops.apply(consumers, 1, 1, buf_slice(&record));
	buf_deinit(&record);
}

static struct consumer *replay_create(struct consumers *consumers, const char *config)
{
	replay(consumers, KIND_CREATE, (const uint64_t[]) { 1, 1, 1, strlen(config) }, 4, config);
	return consumer_by_id(consumers, GROUP_ID);
}

static void replay_position(struct consumers *consumers, uint64_t sseq)
{
	replay(consumers, KIND_STATE, (const uint64_t[]) { 0, sseq, 0 }, 3, "");
}

static bool is_finished(const struct consumers *consumers, uint64_t seq, struct slice header)
{
	return consumers_have_finished(
		consumers, &(struct stream_msg) { .seq = seq, .subject = SLICE("job"), .header = header });
}

static bool is_finished_with_key(const struct consumers *consumers, uint64_t seq)
{
	return is_finished(consumers, seq, SLICE("NATS/1.0\r\nThebes-Key: a\r\n\r\n"));
}

static void job_that_an_old_version_may_have_skipped_is_not_finished(void **state)
{
	struct bed b;
	(void)state;
	queue_begin(&b);
	(void)replay_create(&b.other, GROUP_WITH_ALIAS);
	replay_position(&b.other, 5);

	consumer_stream_ops.lead(&b.other, true);
	replay_position(&b.other, 7);
	for (uint64_t seq = 1; seq <= 7; seq++) assert_int_equal(is_finished_with_key(&b.other, seq), seq > 5);
	bed_end(&b);
}

static void replayed_earlier_filter_proves_only_what_every_version_matches(void **state)
{
	struct bed b;
	(void)state;
	queue_begin(&b);
	(void)replay_create(&b.other, GROUP_WITH_ALIAS);
	replay_position(&b.other, 5);
	replay(&b.other, KIND_UPDATE, NULL, 0, GROUP_WITH("false"));

	consumer_stream_ops.lead(&b.other, true);
	assert_false(is_finished_with_key(&b.other, 3));
	assert_true(is_finished(&b.other, 4, SLICE("NATS/1.0\r\nthebes-key: a\r\n\r\n")));
	bed_end(&b);
}

/* The text is the one that 0.6.0 stores for the same records. */
static void replicas_of_a_new_group_have_the_same_coverage(void **state)
{
	struct bed b;
	(void)state;
	queue_begin(&b);
	struct consumer *c = replay_create(&b.set, GROUP_WITH_ALIAS), *copy = replay_create(&b.other, GROUP_WITH_ALIAS);
	deliver(c, 3);
	c->log.is_due = true;
	consumer_log(c);
	for (unsigned i = 0; i < b.body_count; i++) {
		apply(&b.set, &b, i);
		apply(&b.other, &b, i);
		if (b.proposed[i]) complete(b.proposed[i], OK);
	}

	assert_string_equal(c->config.coverage, "{\"earlier\":[],\"from\":1,\"aliased\":1}");
	assert_string_equal(copy->config.coverage, c->config.coverage);
	assert_true(is_finished_with_key(&b.other, 2));
	bed_end(&b);
}

static bool is_finished_in_city(const struct consumers *consumers, uint64_t seq, const char *city)
{
	char header[64];
	(void)snprintf(header, sizeof header, "NATS/1.0\r\nCity: %s\r\n\r\n", city);
	return is_finished(consumers, seq, slice_of_str(header));
}

static void job_that_ascii_folding_may_have_skipped_is_not_finished(void **state)
{
	struct bed b;
	(void)state;
	queue_begin(&b);
	struct consumers *const replicas[] = { &b.set, &b.other };
	for (size_t i = 0; i < COUNT_OF(replicas); i++) {
		(void)replay_create(replicas[i], GROUP_WITH("header['City'] ILIKE 'köln'"));
		replay_position(replicas[i], 5);
		consumer_by_id(replicas[i], GROUP_ID)->leader.sent_sseq = 5;
		assert_false(is_finished_in_city(replicas[i], 5, "KÖLN"));
	}

	struct consumer *c = consumer_by_id(&b.set, GROUP_ID);
	assert_true(where_is_ready(c));
	consumer_log(c);
	for (unsigned i = 0; i < b.body_count; i++) {
		apply(&b.set, &b, i);
		apply(&b.other, &b, i);
		if (b.proposed[i]) complete(b.proposed[i], OK);
	}

	for (size_t i = 0; i < COUNT_OF(replicas); i++) {
		replay_position(replicas[i], 7);
		assert_false(is_finished_in_city(replicas[i], 5, "KÖLN"));
		assert_true(is_finished_in_city(replicas[i], 5, "KöLN"));
		assert_true(is_finished_in_city(replicas[i], 6, "KÖLN"));
	}
	bed_end(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(refused_delete_keeps_the_consumer),
		cmocka_unit_test(limit_of_0_means_no_limit),
		cmocka_unit_test(unreadable_start_fails_the_request),
		cmocka_unit_test(double_ack_is_confirmed_when_logged),
		cmocka_unit_test(double_ack_is_not_confirmed_after_leadership_ends),
		cmocka_unit_test(many_deliveries_are_divided_into_records),
		cmocka_unit_test(failed_sweep_is_repeated),
		cmocka_unit_test(next_leader_repeats_the_sweep),
		cmocka_unit_test(held_job_stays_held_when_leases_are_granted_again),
		cmocka_unit_test(rewound_copy_does_not_credit_an_earlier_filter_with_skipped_jobs),
		cmocka_unit_test(job_that_an_old_version_may_have_skipped_is_not_finished),
		cmocka_unit_test(replayed_earlier_filter_proves_only_what_every_version_matches),
		cmocka_unit_test(replicas_of_a_new_group_have_the_same_coverage),
		cmocka_unit_test(job_that_ascii_folding_may_have_skipped_is_not_finished),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
