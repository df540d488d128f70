/* SPDX-License-Identifier: Apache-2.0 */
/* Limits of the work in one turn, whatever is stored, requested or due. The rest continues in the following turns,
 * in order and fairly between consumers. Functions of the stream and the router are wrapped: the test controls the
 * content of the stream and the results of scans. */
#include "check.h"

#include "delivery/delivery.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "sim/sim.h"

#include <time.h>

enum { READ_MAX = 256, TURNS_MAX = 100 * 1000, LOOK_WORK = 60 };

struct bed {
	struct sim *s;
	struct diag diag;
	struct stream_config config;
	struct consumers set;
	struct fair_steps steps;
	struct step_share share;
	struct list queued; /* of fair_step.link: run_step runs them */
	uint64_t last_seq;
	bool is_sparse; /* only the last message matches */
	bool counts_slowly, holds_records, has_no_subscriber;
	struct stream_req *held; /* of the last record, with holds_records */
	unsigned scans, reads, advisories;
	struct got {
		uint64_t count, last;
	} got[2];
	struct stream_msg msgs[READ_MAX];
	struct account account; /* last member: it has a flexible array */
};

static struct bed *bed_of(const void *stream)
{
	return (struct bed *)(uintptr_t)stream;
} /* opaque to src/storage/consumer */

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker names them */
enum err __wrap_stream_propose_consumer(struct stream *s, struct slice body, struct stream_req *r);
enum err __wrap_stream_reserve_for_dependent(struct stream *s, struct slice list, size_t record_bytes);
enum log_admission __wrap_stream_disk_admits(const struct stream *s);
const char *__wrap_stream_doubt(const struct stream *s);
bool __wrap_group_needs_confirmation(const struct group *g);
void __wrap_group_status(const struct group *g, struct group_status *out);
bool __wrap_stream_has_early_acks(const struct stream *s, uint64_t up_to_ns);
bool __wrap_stream_is_live(const struct stream *s, uint64_t seq);
const struct stream_config *__wrap_stream_config(const struct stream *s);
const struct stream_config *__wrap_stream_catalogue_config(const struct stream *s);
void __wrap_stream_state(const struct stream *s, struct stream_state *out);
size_t __wrap_router_publish(struct router *r, const struct msg *m);
bool __wrap_router_has_interest(struct router *r, struct slice subject, struct slice queue);
bool __wrap_router_has_receiver(struct router *r, const struct msg *m);
bool __wrap_router_is_congested(struct router *r, struct slice subject);
enum err __wrap_stream_count_begin(const struct stream *s, struct stream_counter *c, const struct slice *filters,
	size_t filter_count, uint64_t from);
bool __wrap_stream_count_more(const struct stream *s, struct stream_counter *c, uint64_t *work);
bool __wrap_stream_count_is_past(
	const struct stream *s, const struct stream_counter *c, uint64_t seq, struct slice subject);
uint64_t __wrap_stream_next_candidate(
	const struct stream *s, const struct slice *filters, size_t filter_count, uint64_t from, uint64_t *work);
enum err __wrap_stream_read_now(struct stream *s, struct stream_read *r);
void __wrap_stream_read_release(struct stream_read *r);
struct step_share *__wrap_stream_step_share(const struct stream *s);
void __wrap_fair_step_queue(struct step_share *share, struct fair_step *step);
/* NOLINTEND(bugprone-reserved-identifier) */

struct step_share *__wrap_stream_step_share(const struct stream *s) { return &bed_of(s)->share; }

void __wrap_fair_step_queue(struct step_share *share, struct fair_step *step)
{
	list_push_back(&CONTAINER_OF(share, struct bed, share)->queued, &step->link);
}

/* Returns true if another step is queued afterwards. */
static bool run_step(struct bed *b)
{
	struct list *first = list_pop_front(&b->queued);
	if (first) CONTAINER_OF(first, struct fair_step, link)->run(CONTAINER_OF(first, struct fair_step, link));
	return !list_is_empty(&b->queued);
}

enum err __wrap_stream_propose_consumer(struct stream *s, struct slice body, struct stream_req *r)
{
	(void)body;
	r->result = OK;
	if (bed_of(s)->holds_records)
		bed_of(s)->held = r;
	else
		r->done(r); /* applied at once */
	return OK;
}

bool __wrap_group_needs_confirmation(const struct group *g) { return (void)g, false; }

void __wrap_group_status(const struct group *g, struct group_status *out)
{
	(void)g;
	*out = (struct group_status) { .member_count = 1 };
}
bool __wrap_stream_has_early_acks(const struct stream *s, uint64_t up_to_ns) { return (void)s, (void)up_to_ns, false; }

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

bool __wrap_stream_is_live(const struct stream *s, uint64_t seq) { return seq && seq <= bed_of(s)->last_seq; }
const struct stream_config *__wrap_stream_config(const struct stream *s) { return &bed_of(s)->config; }
const struct stream_config *__wrap_stream_catalogue_config(const struct stream *s) { return __wrap_stream_config(s); }
void __wrap_stream_state(const struct stream *s, struct stream_state *out)
{
	*out = (struct stream_state) { .last_seq = bed_of(s)->last_seq };
}

size_t __wrap_router_publish(struct router *r, const struct msg *m)
{
	struct bed *b = CONTAINER_OF(r, struct bed, account.router);
	if (!m->reply.n) {
		b->advisories += slice_has_prefix(m->subject, SLICE("$JS.EVENT."));
		return 1;
	}
	struct got *g = &b->got[m->to.p[0] == 'D'];
	uint64_t seq = 0;
	assert_int_equal(slice_to_u64(slice_from(m->subject, 2), &seq), OK);
	assert_true(seq > g->last); /* ascending, without duplicates */
	g->last = seq;
	g->count++;
	return 1;
}

bool __wrap_router_has_receiver(struct router *r, const struct msg *m)
{
	return (void)m, !CONTAINER_OF(r, struct bed, account.router)->has_no_subscriber;
}

bool __wrap_router_is_congested(struct router *r, struct slice subject)
{
	(void)r, (void)subject;
	return false;
}

bool __wrap_router_has_interest(struct router *r, struct slice subject, struct slice queue)
{
	(void)subject, (void)queue;
	return !CONTAINER_OF(r, struct bed, account.router)->has_no_subscriber;
}

enum err __wrap_stream_count_begin(const struct stream *s, struct stream_counter *c, const struct slice *filters,
	size_t filter_count, uint64_t from)
{
	(void)filters, (void)filter_count;
	*c = (struct stream_counter) { .bound = bed_of(s)->last_seq + 1 - from, .next = from };
	return OK;
}

/* Charges each counted sequence like one lookup. */
bool __wrap_stream_count_more(const struct stream *s, struct stream_counter *c, uint64_t *work)
{
	const struct bed *b = bed_of(s);
	uint64_t steps =
		b->counts_slowly ? u64_min(b->last_seq + 1 - c->next, *work / LOOK_WORK) : b->last_seq + 1 - c->next;
	*work -= b->counts_slowly ? steps * LOOK_WORK : 0;
	c->next += steps;
	c->n += steps;
	return c->next > b->last_seq;
}

bool __wrap_stream_count_is_past(
	const struct stream *s, const struct stream_counter *c, uint64_t seq, struct slice subject)
{
	(void)s, (void)subject;
	return seq < c->next;
}

uint64_t __wrap_stream_next_candidate(
	const struct stream *s, const struct slice *filters, size_t filter_count, uint64_t from, uint64_t *work)
{
	struct bed *b = bed_of(s);
	(void)filters, (void)filter_count;
	b->scans++;
	if (from > b->last_seq) return 0;
	if (!b->is_sparse) return from;
	uint64_t way = b->last_seq - from, steps = u64_min(way, *work / LOOK_WORK);
	*work = steps == way ? *work - steps * LOOK_WORK : 0;
	return from + steps;
}

enum err __wrap_stream_read_now(struct stream *s, struct stream_read *r)
{
	static char subjects[READ_MAX][24];
	struct bed *b = bed_of(s);
	b->reads++;
	r->msgs = b->msgs;
	r->count = 0;
	for (r->next = r->from; r->next <= b->last_seq && r->count < r->max_msgs; r->next++) {
		if (b->is_sparse && r->next != b->last_seq) continue;
		(void)snprintf(subjects[r->count], sizeof subjects[0], "s.%llu", (unsigned long long)r->next);
		b->msgs[r->count] = (struct stream_msg) {
			.seq = r->next, .subject = slice_of_str(subjects[r->count]), .payload = SLICE("x")
		};
		r->count++;
	}
	return r->count ? OK : ERR_NOT_FOUND;
}

void __wrap_stream_read_release(struct stream_read *r) { (void)r; }

/* ---- the bed ---- */

static struct slice name_of(const void *item) { return ((const struct consumer *)item)->name; }
static void wake(void *arg) { (void)arg; }

static struct consumer *make(struct bed *b, uint32_t id, const char *config)
{
	struct consumer_config parsed;
	assert_true(consumer_config_parse_stored(&parsed, slice_of_str(config)));
	struct consumer *c = consumer_make(&b->set, id);
	consumer_set_config(c, &parsed);
	return c;
}

static void bed_begin(struct bed *b, uint64_t last_seq)
{
	*b = (struct bed) { .s = sim_new(1), .last_seq = last_seq, .config = { .name = (char *)(uintptr_t) "S" } };
	struct sim_node *n = sim_node_new(b->s);
	sim_node_boot(n, NULL, NULL);
	b->account.router.event_pattern_count = 1; /* the wrapped router has a subscriber for every subject */
	list_init(&b->queued);
	fair_steps_init(&b->steps, sim_node_io(n));
	step_share_init(&b->share, &b->steps);
	diag_init(&b->diag, DIAG_ERROR, NULL, NULL);
	struct consumers *consumers = &b->set;
	*consumers = (struct consumers) { .io = sim_node_io(n),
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
	interest_init(consumers, 1);
}

static void bed_end(struct bed *b)
{
	struct consumers *consumers = &b->set;
	consumer_stream_ops.lead(consumers, false);
	while (!list_is_empty(&consumers->by_id))
		consumer_free(CONTAINER_OF(consumers->by_id.next, struct consumer, link_by_id));
	map_deinit(&consumers->by_name);
	interest_deinit(consumers);
	fair_steps_deinit(&b->steps);
	diag_deinit(&b->diag);
	sim_free(b->s);
}

#define NO_ACKS "\"ack_policy\":\"none\",\"max_waiting\":512}"

static void pull(struct consumer *c, const char *batch, const char *to)
{
	consumer_pull(c, slice_of_str(batch), slice_of_str(to), NULL);
}

/* ---- limits of a turn ---- */

enum { MANY = 50 * 1000, WORK = 1000 * 1000, MSGS_A_TURN_MAX = 4500 };

static void turn_limits_deliveries(void **state)
{
	struct bed b;
	unsigned turns = 0;
	bool more;
	(void)state;
	bed_begin(&b, MANY);
	struct consumer *c = make(&b, 1, "{\"name\":\"C\"," NO_ACKS), *d = make(&b, 2, "{\"name\":\"D\"," NO_ACKS);
	consumer_stream_ops.lead(&b.set, true);
	pull(c, "50000", "C");
	pull(d, "50000", "D");
	do {
		uint64_t work = WORK, before = b.got[0].count + b.got[1].count;
		more = consumers_turn_end(&b.set, &work);
		uint64_t got = b.got[0].count + b.got[1].count - before;
		assert_in_range(got, 1, MSGS_A_TURN_MAX);
		uint64_t ahead = u64_max(b.got[0].count, b.got[1].count) - u64_min(b.got[0].count, b.got[1].count);
		assert_true(ahead <= MSGS_A_TURN_MAX); /* both progress alike */
		assert_true(++turns < TURNS_MAX);
	} while (more);
	assert_int_equal(b.got[0].count, MANY);
	assert_int_equal(b.got[1].count, MANY);
	assert_true(turns >= 2 * MANY / MSGS_A_TURN_MAX);
	bed_end(&b);
}

/* The work of a turn is less than one consumer needs. */
static void unserved_consumer_is_first_in_next_turn(void **state)
{
	struct bed b;
	(void)state;
	bed_begin(&b, MANY);
	struct consumer *c = make(&b, 1, "{\"name\":\"C\"," NO_ACKS), *d = make(&b, 2, "{\"name\":\"D\"," NO_ACKS);
	consumer_stream_ops.lead(&b.set, true);
	pull(c, "50000", "C");
	pull(d, "50000", "D");
	for (unsigned turn = 0; turn < 20; turn++) {
		uint64_t work = 1;
		uint64_t before[2] = { b.got[0].count, b.got[1].count };
		assert_true(consumers_turn_end(&b.set, &work));
		assert_int_equal(work, 0);
		assert_int_equal(b.got[0].count > before[0], turn % 2 == 0);
		assert_int_equal(b.got[1].count > before[1], turn % 2 == 1);
	}
	bed_end(&b);
}

static void scan_continues_in_next_turn(void **state)
{
	enum { FAR = 10 * 1000 * 1000 };
	struct bed b;
	unsigned turns = 0;
	bool more;
	(void)state;
	bed_begin(&b, FAR);
	b.is_sparse = true;
	struct consumer *c = make(&b, 1, "{\"name\":\"C\",\"filter_subject\":\"s.*\"," NO_ACKS);
	consumer_stream_ops.lead(&b.set, true);
	pull(c, "{\"batch\":2,\"no_wait\":true}", "C");
	do {
		uint64_t work = WORK;
		b.scans = 0;
		more = consumers_turn_end(&b.set, &work);
		assert_true(b.scans <= 2);
		assert_int_equal(c->leader.waiting_count,
			more ? 1 : 0); /* a no_wait request remains until the scan is complete */
		assert_true(++turns < TURNS_MAX);
	} while (more);
	assert_int_equal(b.got[0].count, 1);
	assert_int_equal(b.got[0].last, FAR);
	assert_int_equal(b.reads, 1);
	assert_true(turns >= (uint64_t)FAR * LOOK_WORK / WORK);
	bed_end(&b);
}

struct waiting {
	struct num_pending_waiter wait;
	unsigned answers;
	uint64_t complete;
};

static void counted(struct num_pending_waiter *w, struct consumer *c)
{
	struct waiting *a = CONTAINER_OF(w, struct waiting, wait);
	a->answers++;
	a->complete = consumer_num_pending(c);
}

static void count_continues_in_next_turn(void **state)
{
	enum { FAR = 1000 * 1000, STORED = 10, GONE = 3 };
	struct bed b;
	unsigned turns = 0;
	(void)state;
	bed_begin(&b, FAR);
	b.counts_slowly = true;
	struct consumer *c = make(&b, 1, "{\"name\":\"C\",\"filter_subject\":\"s.*\"," NO_ACKS);
	consumer_stream_ops.lead(&b.set, true);
	struct waiting a = { .wait.done = counted };
	assert_false(consumer_is_counted(c));
	assert_true(consumer_num_pending(c) >= FAR); /* an upper bound */
	consumer_when_counted(c, &a.wait);
	for (bool more = true; more;) {
		uint64_t work = 4 * WORK;
		more = run_step(&b);
		assert_false(consumers_turn_end(&b.set, &work));
		assert_int_equal(a.answers, more ? 0 : 1);
		if (!more) break;
		assert_in_range(work, 2 * WORK, 4 * WORK); /* leaves work for other consumers */
		if (++turns > 10 + STORED) continue;
		if (turns <= STORED) /* at the end, which is not counted yet */
			consumer_stream_ops.stored(&b.set, ++b.last_seq, SLICE("s.1"), SLICE_NULL);
		else if (turns <= STORED + GONE) /* at the beginning, which is counted */
			consumer_stream_ops.removed(&b.set, turns, SLICE("s.1"));
	}
	assert_int_equal(a.complete, FAR + STORED - GONE);
	assert_int_equal(consumer_num_pending(c), FAR + STORED - GONE);
	assert_true(turns >= (uint64_t)FAR * LOOK_WORK / WORK / 2);
	consumer_stream_ops.stored(&b.set, ++b.last_seq, SLICE("s.1"), SLICE_NULL);
	assert_int_equal(consumer_num_pending(c), FAR + STORED - GONE + 1);
	bed_end(&b);
}

enum { THRESHOLD_MS = 1000 };

/* Lets a request wait for a count whose turns take 0.3 thresholds each. Returns false if the consumer expires. */
static bool outlasts_slow_count(struct bed *b, struct consumer *c, bool is_purged)
{
	struct waiting a = { .wait.done = counted };
	unsigned turns = 0;
	assert_false(consumer_is_counted(c));
	consumer_when_counted(c, &a.wait);
	while (!a.answers) {
		uint64_t work = WORK;
		sim_run_for(b->s, MILLIS(THRESHOLD_MS * 3 / 10));
		if (++turns == 2 && is_purged) consumer_pending_changed(c); /* the count begins again */
		(void)run_step(b);
		(void)consumers_turn_end(&b->set, &work);
	}
	assert_true(turns > 10);
	return !c->leader.deleting;
}

/* The consumer begins to be led when it is created, after a restart, and after an election. */
static void inactivity_begins_with_the_first_answer(void **state)
{
	static const char *const configs[] = { "{\"name\":\"C\",\"inactive_threshold\":1000000000," NO_ACKS,
		"{\"name\":\"C\",\"inactive_threshold\":1000000000,\"deliver_subject\":\"to\"," NO_ACKS };
	(void)state;
	for (unsigned i = 0; i < 2 * COUNT_OF(configs); i++) {
		struct bed b;
		bed_begin(&b, 300 * 1000);
		b.counts_slowly = b.holds_records = b.has_no_subscriber = true;
		router_init(&b.account.router, 1);
		struct consumer *c = make(&b, 1, configs[i / 2]);
		for (unsigned term = 0; term < 2; term++) {
			consumer_stream_ops.lead(&b.set, false);
			consumer_stream_ops.lead(&b.set, true);
			assert_true(outlasts_slow_count(&b, c, i % 2));
			sim_run_for(b.s, MILLIS(THRESHOLD_MS - 1));
			assert_false(c->leader.deleting);
		}
		consumer_pending_changed(c);
		assert_false(outlasts_slow_count(&b, c, false)); /* a later count, for a monitor, does not keep it */
		b.held->done(b.held);
		bed_end(&b);
		router_deinit(&b.account.router);
	}
}

static void turn_limits_max_deliver_advisories(void **state)
{
	enum { ENDED = 5000, A_TURN_MAX = 600 };
	struct bed b;
	bool more;
	(void)state;
	bed_begin(&b, ENDED);
	struct consumer *c = make(&b, 1,
		"{\"name\":\"C\",\"ack_policy\":\"explicit\",\"max_deliver\":1,\"ack_wait\":1000000000,\"max_ack_"
		"pending\":"
		"-1,\"max_waiting\":512}");
	consumer_stream_ops.lead(&b.set, true);
	for (uint64_t seq = 1; seq <= ENDED; seq++) {
		struct pending *p = pending_add(c, seq, seq, 1, 0);
		p->logged = true;
		consumer_schedule(p, 1);
	}
	c->leader.sent_sseq = c->leader.sent_cseq = ENDED;
	sim_run_for(b.s, MILLIS(1));
	pull(c, "1", "C");
	do {
		uint64_t work = WORK;
		unsigned before = b.advisories;
		more = consumers_turn_end(&b.set, &work);
		assert_true(b.advisories - before <= A_TURN_MAX);
	} while (more);
	assert_int_equal(b.advisories, ENDED);
	bed_end(&b);
}

/* tests/bench/limits compares the time with its target. */
static void print_time_since(clock_t from, const char *test)
{
	print_message("%s: %.3f s\n", test, (double)(clock() - from) / CLOCKS_PER_SEC);
}

/* The client acknowledges every message with policy `all`. An ack must not visit messages that earlier acks ended. */
static void ack_all_visits_each_message_once(void **state)
{
	enum { OPEN = 100 * 1000 };
	struct bed b;
	(void)state;
	bed_begin(&b, OPEN);
	struct consumer *c = make(&b, 1, "{\"name\":\"C\",\"ack_policy\":\"all\",\"max_ack_pending\":-1}");
	consumer_stream_ops.lead(&b.set, true);
	for (uint64_t seq = 1; seq <= OPEN; seq++) pending_add(c, seq, seq, 1, 0)->logged = true;
	c->leader.sent_sseq = c->leader.sent_cseq = OPEN;
	clock_t from = clock();
	for (unsigned seq = 1; seq <= OPEN; seq++) {
		char tokens[64];
		(void)snprintf(tokens, sizeof tokens, "1.%u.%u.0.0", seq, seq);
		assert_true(consumers_ack(&b.set, SLICE("C"), slice_of_str(tokens), SLICE_NULL, SLICE_NULL, NULL));
		assert_int_equal(c->pending.ending_count, seq);
	}
	print_time_since(from, __func__);
	bed_end(&b);
}

/* Consumers whose filters do not match add no cost to a stored or removed message. */
static void stored_message_visits_matching_consumers_only(void **state)
{
	enum { CONSUMERS = 10 * 1000, MSGS = 20 * 1000 };
	struct bed b;
	char text[80];
	(void)state;
	bed_begin(&b, 0);
	for (uint32_t i = 1; i <= CONSUMERS; i++) {
		(void)snprintf(
			text, sizeof text, "{\"name\":\"C%u\",\"filter_subject\":\"s.%u%s\"}", i, i, i % 2 ? "" : ".*");
		(void)make(&b, i, text);
	}
	consumer_stream_ops.lead(&b.set, true);
	for (uint32_t i = 1; i <= CONSUMERS; i++) assert_true(consumer_is_counted(consumer_by_id(&b.set, i)));
	clock_t from = clock();
	for (uint64_t seq = 1; seq <= MSGS; seq++) {
		unsigned i = (unsigned)(seq % CONSUMERS) + 1;
		(void)snprintf(text, sizeof text, "s.%u%s", i, i % 2 ? "" : ".x");
		consumer_stream_ops.stored(&b.set, ++b.last_seq, slice_of_str(text), SLICE_NULL);
		if (seq > CONSUMERS) consumer_stream_ops.removed(&b.set, seq - CONSUMERS, slice_of_str(text));
	}
	print_time_since(from, __func__);
	for (uint32_t i = 1; i <= CONSUMERS; i++)
		assert_int_equal(consumer_num_pending(consumer_by_id(&b.set, i)), MSGS / CONSUMERS - 1);
	bed_end(&b);
}

/* A work queue with ten thousand devices, each with pending messages: a finished message must not visit the other
 * consumers. */
static void removed_message_visits_its_consumer_only(void **state)
{
	enum { CONSUMERS = 10 * 1000, ROUNDS = 4, LATE = 1000 * 1000 };
	struct bed b;
	char text[80];
	(void)state;
	bed_begin(&b, LATE + CONSUMERS);
	for (uint32_t i = 1; i <= CONSUMERS; i++) {
		(void)snprintf(text, sizeof text, "{\"name\":\"C%u\",\"filter_subject\":\"s.%u\"}", i, i);
		(void)make(&b, i, text);
	}
	consumer_stream_ops.lead(&b.set, true);
	for (uint32_t i = 1; i <= CONSUMERS; i++) {
		struct consumer *c = consumer_by_id(&b.set, i);
		for (uint64_t n = 0; n < ROUNDS; n++) (void)pending_add(c, n * CONSUMERS + i, n + 1, 1, 0);
		(void)pending_add(c, LATE + i, ROUNDS + 1, 1, 0);
		c->leader.sent_sseq = LATE + i;
	}
	clock_t from = clock();
	for (uint64_t seq = 1; seq <= ROUNDS * CONSUMERS; seq++) {
		(void)snprintf(text, sizeof text, "s.%u", (unsigned)((seq - 1) % CONSUMERS) + 1);
		consumer_stream_ops.removed(&b.set, seq, slice_of_str(text));
	}
	print_time_since(from, __func__);
	for (uint32_t i = 1; i <= CONSUMERS; i++) assert_int_equal(consumer_by_id(&b.set, i)->pending.map.count, 1);
	bed_end(&b);
}

static void filters_are_found_by_their_beginning(void **state)
{
	static const struct {
		const char *filter, *subject;
		bool matches;
	} rows[] = { { "", "s", true }, { ">", "s.a", true }, { "*", "s", true }, { "*", "s.a", false },
		{ "s", "s", true }, { "s", "s.a", false }, { "s.a", "s", false }, { "s.>", "s.a.b", true },
		{ "s.>", "s", false }, { "s.*", "s.a", true }, { "s.*", "sa.a", false }, { "*.a", "s.a", true },
		{ "s.*.b", "s.a.b", true }, { "s.*.b", "s.a.c", false }, { "s.a*", "s.a*", true },
		{ "s.a*", "s.ab", false } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(rows); i++) {
		struct bed b;
		char text[80];
		bed_begin(&b, 0);
		(void)snprintf(text, sizeof text, "{\"name\":\"C\",\"filter_subject\":\"%s\"}", rows[i].filter);
		struct consumer *c = make(&b, 1, text);
		consumer_stream_ops.lead(&b.set, true);
		assert_true(consumer_is_counted(c));
		consumer_stream_ops.stored(&b.set, ++b.last_seq, slice_of_str(rows[i].subject), SLICE_NULL);
		assert_int_equal(consumer_num_pending(c), rows[i].matches);
		assert_int_equal(consumer_matches(c, slice_of_str(rows[i].subject)), rows[i].matches);
		bed_end(&b);
	}
}

static void count_of_deliveries_stops_at_its_maximum(void **state)
{
	struct bed b;
	uint64_t work = WORK;
	(void)state;
	bed_begin(&b, 1);
	struct consumer *c = make(&b, 1,
		"{\"name\":\"C\",\"ack_policy\":\"explicit\",\"max_deliver\":-1,\"ack_wait\":1000000000,"
		"\"max_ack_pending\":-1,\"max_waiting\":512}");
	consumer_stream_ops.lead(&b.set, true);
	struct pending *p = pending_add(c, 1, 1, UINT32_MAX, 0);
	c->leader.sent_sseq = c->leader.sent_cseq = c->pending.redelivered_count = 1;
	consumer_schedule(p, 1);
	sim_run_for(b.s, MILLIS(1));
	pull(c, "1", "C");
	(void)consumers_turn_end(&b.set, &work);
	assert_int_equal(c->leader.sent_cseq, 2);
	assert_int_equal(p->count, UINT32_MAX);
	bed_end(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(turn_limits_deliveries),
		cmocka_unit_test(unserved_consumer_is_first_in_next_turn),
		cmocka_unit_test(scan_continues_in_next_turn),
		cmocka_unit_test(count_continues_in_next_turn),
		cmocka_unit_test(inactivity_begins_with_the_first_answer),
		cmocka_unit_test(turn_limits_max_deliver_advisories),
		cmocka_unit_test(ack_all_visits_each_message_once),
		cmocka_unit_test(stored_message_visits_matching_consumers_only),
		cmocka_unit_test(removed_message_visits_its_consumer_only),
		cmocka_unit_test(filters_are_found_by_their_beginning),
		cmocka_unit_test(count_of_deliveries_stops_at_its_maximum),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
