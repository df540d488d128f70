/* SPDX-License-Identifier: Apache-2.0 */
/* The interest index tells consumers which new messages concern them, and counts messages for consumers that do not
 * wait. This test compares both with a plain scan of the stream, in random sequences of publishes, removals, purges,
 * pulls, acks, new filters and changes of the leader: no message may be skipped, and every num_pending must be exact.
 * Functions of the stream and the router are wrapped. */
#include "check.h"

#include "delivery/delivery.h"
#include "retention/retention.h"
#include "sim/sim.h"

enum { SEQS_MAX = 6000, READ_MAX = 256, CONSUMERS = 14, SEEDS = 60, STEPS = 400, TURNS_MAX = 10000 };

struct bed {
	struct sim *s;
	struct diag diag;
	struct stream_config config;
	struct consumers set;
	struct fair_steps steps;
	struct step_share share;
	uint64_t seed, first_seq, last_seq;
	bool is_live[SEQS_MAX + 1];
	char subjects[SEQS_MAX + 1][8];
	uint64_t sent[CONSUMERS + 1]; /* by consumer id: the last message that it got */
	uint64_t deliveries;
	struct stream_msg msgs[READ_MAX];
	struct account account; /* last member: it has a flexible array */
};

static struct bed *bed_of(const void *stream)
{
	return (struct bed *)(uintptr_t)stream;
} /* opaque to src/storage/consumer */

/* ---- the plain scan ---- */

static bool matches(const struct bed *b, const struct slice *filters, size_t count, uint64_t seq)
{
	if (!b->is_live[seq]) return false;
	for (size_t i = 0; i < count; i++)
		if (subject_match(filters[i], slice_of_str(b->subjects[seq]))) return true;
	return count == 0;
}

static uint64_t scan_next(const struct bed *b, const struct slice *filters, size_t count, uint64_t from)
{
	for (uint64_t seq = from; seq <= b->last_seq; seq++)
		if (matches(b, filters, count, seq)) return seq;
	return 0;
}

static uint64_t scan_count(const struct bed *b, const struct slice *filters, size_t count, uint64_t from)
{
	uint64_t n = 0;
	for (uint64_t seq = from; seq <= b->last_seq; seq++) n += matches(b, filters, count, seq);
	return n;
}

/* ---- wrapped functions ---- */

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker names them */
enum err __wrap_stream_propose_consumer(struct stream *s, struct slice body, struct stream_req *r);
enum err __wrap_stream_reserve_for_dependent(struct stream *s, struct slice list, size_t record_bytes);
enum log_admission __wrap_stream_disk_admits(const struct stream *s);
const char *__wrap_stream_doubt(const struct stream *s);
bool __wrap_group_needs_confirmation(const struct group *g);
void __wrap_group_status(const struct group *g, struct group_status *out);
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
/* NOLINTEND(bugprone-reserved-identifier) */

struct step_share *__wrap_stream_step_share(const struct stream *s) { return &bed_of(s)->share; }

enum err __wrap_stream_propose_consumer(struct stream *s, struct slice body, struct stream_req *r)
{
	struct bed *b = bed_of(s);
	consumer_stream_ops.apply(&b->set, 1, io_wall_ns(b->set.io), body);
	r->result = OK;
	r->done(r);
	return OK;
}

bool __wrap_group_needs_confirmation(const struct group *g) { return (void)g, false; }

void __wrap_group_status(const struct group *g, struct group_status *out)
{
	(void)g;
	*out = (struct group_status) { .member_count = 1 };
}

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
	return seq <= bed_of(s)->last_seq && bed_of(s)->is_live[seq];
}

const struct stream_config *__wrap_stream_config(const struct stream *s) { return &bed_of(s)->config; }
const struct stream_config *__wrap_stream_catalogue_config(const struct stream *s) { return __wrap_stream_config(s); }

void __wrap_stream_state(const struct stream *s, struct stream_state *out)
{
	*out = (struct stream_state) { .last_seq = bed_of(s)->last_seq };
}

/* The reply subject is $JS.ACK.S.<consumer>.<count>.<sseq>.<cseq>.<time>.<num_pending>. */
size_t __wrap_router_publish(struct router *r, const struct msg *m)
{
	struct bed *b = CONTAINER_OF(r, struct bed, account.router);
	char text[128];
	unsigned id, count;
	unsigned long long seq, cseq, time, left;
	if (!m->reply.n) return 1; /* a status */
	(void)snprintf(text, sizeof text, "%.*s", SLICE_FMT(m->reply));
	assert_int_equal(
		sscanf(text, "$JS.ACK.S.C%u.%u.%llu.%llu.%llu.%llu", &id, &count, &seq, &cseq, &time, &left), 6);
	const struct consumer *c = consumer_by_id(&b->set, id);
	uint64_t expected = scan_next(b, c->filters, c->config.filter_count, b->sent[id] + 1);
	if (seq != expected)
		fail_msg("seed %llu: C%u got %llu instead of %llu", (unsigned long long)b->seed, id, seq,
			(unsigned long long)expected);
	if (left != scan_count(b, c->filters, c->config.filter_count, seq + 1))
		fail_msg("seed %llu: %llu messages are left for C%u behind %llu", (unsigned long long)b->seed, left, id,
			seq);
	b->sent[id] = seq;
	b->deliveries++;
	return 1;
}

bool __wrap_router_has_receiver(struct router *r, const struct msg *m) { return (void)r, (void)m, true; }

bool __wrap_router_is_congested(struct router *r, struct slice subject)
{
	(void)r, (void)subject;
	return false;
}

bool __wrap_router_has_interest(struct router *r, struct slice subject, struct slice queue)
{
	(void)r, (void)subject, (void)queue;
	return true;
}

enum err __wrap_stream_count_begin(const struct stream *s, struct stream_counter *c, const struct slice *filters,
	size_t filter_count, uint64_t from)
{
	uint64_t n = scan_count(bed_of(s), filters, filter_count, from);
	*c = (struct stream_counter) { .bound = n, .n = n };
	return OK;
}

bool __wrap_stream_count_more(const struct stream *s, struct stream_counter *c, uint64_t *work)
{
	(void)s, (void)c, (void)work;
	return true;
}

bool __wrap_stream_count_is_past(
	const struct stream *s, const struct stream_counter *c, uint64_t seq, struct slice subject)
{
	(void)s, (void)c, (void)seq, (void)subject;
	return true;
}

uint64_t __wrap_stream_next_candidate(
	const struct stream *s, const struct slice *filters, size_t filter_count, uint64_t from, uint64_t *work)
{
	(void)work;
	return scan_next(bed_of(s), filters, filter_count, from);
}

enum err __wrap_stream_read_now(struct stream *s, struct stream_read *r)
{
	struct bed *b = bed_of(s);
	r->msgs = b->msgs;
	r->count = 0;
	for (r->next = r->from; r->next <= b->last_seq && r->count < r->max_msgs; r->next++)
		if (matches(b, r->filters, r->filter_count, r->next))
			b->msgs[r->count++] = (struct stream_msg) {
				.seq = r->next, .subject = slice_of_str(b->subjects[r->next]), .payload = SLICE("x")
			};
	return r->count ? OK : ERR_NOT_FOUND;
}

void __wrap_stream_read_release(struct stream_read *r) { (void)r; }

/* ---- the bed ---- */

static struct slice name_of(const void *item) { return ((const struct consumer *)item)->name; }
static void wake(void *arg) { (void)arg; }
static uint64_t any(struct bed *b, uint64_t below) { return io_random_u64(b->set.io) % below; }

static const char *const filters[] = { "", ",\"filter_subject\":\">\"", ",\"filter_subject\":\"a.*\"",
	",\"filter_subject\":\"a.1\"", ",\"filter_subject\":\"*.1\"", ",\"filter_subjects\":[\"a.1\",\"b.*\"]",
	",\"filter_subjects\":[\"a.*\",\"*.1\"]" };

/* Gives the consumer new filters, or creates it. */
static void configure(struct bed *b, uint32_t id)
{
	char text[160];
	struct consumer_config config;
	(void)snprintf(text, sizeof text, "{\"name\":\"C%u\",\"ack_policy\":\"%s\",\"max_ack_pending\":%d%s}", id,
		id % 2 ? "explicit" : "none", id % 3 ? -1 : 20, filters[any(b, COUNT_OF(filters))]);
	assert_true(consumer_config_parse_stored(&config, slice_of_str(text)));
	config.ack_wait_ns = (int64_t)SECONDS(3600);
	config.max_deliver = -1;
	config.max_waiting = 512;
	struct consumer *c = consumer_by_id(&b->set, id);
	if (!c) c = consumer_make(&b->set, id);
	consumer_set_config(c, &config);
	consumer_mark_if_waiting(c);
}

static void bed_begin(struct bed *b, uint64_t seed)
{
	*b = (struct bed) {
		.s = sim_new(seed), .seed = seed, .first_seq = 1, .config = { .name = (char *)(uintptr_t) "S" }
	};
	struct sim_node *n = sim_node_new(b->s);
	sim_node_boot(n, NULL, NULL);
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
	gaps_init(consumers);
	list_init(&consumers->by_id);
	list_init(&consumers->dirty);
	list_init(&consumers->creates);
	interest_init(consumers, 1);
	for (uint32_t id = 1; id <= CONSUMERS; id++) configure(b, id);
	struct consumer *ahead = consumer_by_id(consumers, 1); /* starts at a sequence that does not exist yet */
	ahead->leader.sent_sseq = ahead->applied.delivered_sseq = b->sent[1] = 100;
	consumer_stream_ops.lead(consumers, true);
}

static void bed_end(struct bed *b)
{
	struct consumers *consumers = &b->set;
	consumer_stream_ops.lead(consumers, false);
	while (!list_is_empty(&consumers->by_id))
		consumer_free(CONTAINER_OF(consumers->by_id.next, struct consumer, link_by_id));
	map_deinit(&consumers->by_name);
	gaps_deinit(consumers);
	interest_deinit(consumers);
	fair_steps_deinit(&b->steps);
	diag_deinit(&b->diag);
	sim_free(b->s);
}

/* ---- random steps ---- */

static void publish(struct bed *b, uint64_t count)
{
	for (; count && b->last_seq < SEQS_MAX; count--) {
		char *subject = b->subjects[++b->last_seq];
		(void)snprintf(subject, sizeof b->subjects[0], "%c.%u", 'a' + (char)any(b, 3), (unsigned)any(b, 30));
		b->is_live[b->last_seq] = true;
		consumer_stream_ops.stored(&b->set, b->last_seq, slice_of_str(subject), SLICE_NULL);
	}
}

static void remove_msg(struct bed *b, uint64_t seq)
{
	if (seq == 0 || !b->is_live[seq]) return;
	consumer_stream_ops.removed(&b->set, seq, slice_of_str(b->subjects[seq]));
	b->is_live[seq] = false;
}

static void purge(struct bed *b, uint64_t first_seq)
{
	consumer_stream_ops.purged(&b->set, first_seq);
	for (; b->first_seq < first_seq; b->first_seq++) b->is_live[b->first_seq] = false;
}

static void pull(struct bed *b, struct consumer *c)
{
	char batch[24];
	(void)snprintf(batch, sizeof batch, "%u", 1 + (unsigned)any(b, 60));
	consumer_pull(c, slice_of_str(batch), SLICE("to"), NULL);
}

static void ack(struct bed *b, struct consumer *c)
{
	char tokens[80];
	for (uint64_t n = any(b, 30); n && !list_is_empty(&c->pending.by_seq); n--) {
		const struct pending *p = CONTAINER_OF(c->pending.by_seq.next, struct pending, link_by_seq);
		if (pending_is_ending(p)) return;
		(void)snprintf(tokens, sizeof tokens, "1.%llu.%llu.0.0", (unsigned long long)p->sseq,
			(unsigned long long)p->cseq);
		assert_true(consumers_ack(&b->set, c->name, slice_of_str(tokens), SLICE_NULL, SLICE_NULL, NULL));
		consumer_log(c);
	}
}

/* Deliveries that no record contains are repeated by the next leader. */
static void change_leader(struct bed *b)
{
	consumer_stream_ops.lead(&b->set, false);
	LIST_EACH (node, &b->set.by_id) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		b->sent[c->id] = c->leader.sent_sseq;
	}
	consumer_stream_ops.lead(&b->set, true);
}

static void step(struct bed *b)
{
	struct consumer *c = consumer_by_id(&b->set, 1 + (uint32_t)any(b, CONSUMERS));
	uint64_t work = any(b, 4) ? 1000 * 1000 : 1 + any(b, 20 * 1000);
	switch (any(b, 16)) {
	case 0: publish(b, any(b, 60)); break;
	case 1:
	case 2:
	case 3: publish(b, 1 + any(b, 3)); break;
	case 4: remove_msg(b, b->first_seq + any(b, b->last_seq + 1 - b->first_seq + 1)); break;
	case 5:
		for (uint64_t seq = b->first_seq; seq < b->first_seq + 5 && seq <= b->last_seq; seq++)
			remove_msg(b, seq);
		break;
	case 6:
		if (any(b, 10) == 0) purge(b, b->first_seq + any(b, b->last_seq + 2 - b->first_seq));
		break;
	case 7:
	case 8:
	case 9: pull(b, c); break;
	case 10:
	case 11: ack(b, c); break;
	case 12:
		if (any(b, 8) == 0) configure(b, c->id);
		break;
	case 13:
		if (any(b, 20) == 0) change_leader(b);
		break;
	default: (void)consumers_turn_end(&b->set, &work); break;
	}
}

static void check_consumer(const struct bed *b, struct consumer *c)
{
	uint64_t left = scan_count(b, c->filters, c->config.filter_count, c->leader.sent_sseq + 1);
	bool is_full = c->config.ack_policy != ACK_NONE && c->config.max_ack_pending >= 0 &&
		       c->pending.map.count >= (uint64_t)c->config.max_ack_pending;
	if (c->leader.waiting_count && !is_full && left)
		fail_msg("seed %llu: C%u waits, and %llu messages are not delivered", (unsigned long long)b->seed,
			c->id, (unsigned long long)left);
	if (consumer_num_pending(c) != left)
		fail_msg("seed %llu: C%u has num_pending %llu instead of %llu", (unsigned long long)b->seed, c->id,
			(unsigned long long)consumer_num_pending(c), (unsigned long long)left);
}

static void settle_and_check(struct bed *b, bool checks_all)
{
	uint64_t work;
	for (unsigned turns = 0; work = 1000 * 1000, consumers_turn_end(&b->set, &work); turns++)
		assert_true(turns < TURNS_MAX);
	for (uint32_t id = 1; id <= CONSUMERS; id++) /* the others are not asked for num_pending */
		if (checks_all || id % 4 == 0) check_consumer(b, consumer_by_id(&b->set, id));
}

static void index_agrees_with_plain_scan(void **state)
{
	uint64_t deliveries = 0;
	static struct bed b;
	(void)state;
	for (uint64_t seed = 1; seed <= SEEDS; seed++) {
		bed_begin(&b, seed);
		for (unsigned i = 0; i < STEPS; i++) {
			step(&b);
			if (i % 40 == 0) settle_and_check(&b, false);
		}
		settle_and_check(&b, true);
		deliveries += b.deliveries;
		bed_end(&b);
	}
	assert_true(deliveries > (uint64_t)SEEDS * STEPS);
}

/* Ten thousand consumers without requests add no cost to a stored or removed message. */
static void idle_consumers_are_not_visited(void **state)
{
	enum { IDLE = 10 * 1000, MSGS = 2000 };
	static struct bed b;
	(void)state;
	bed_begin(&b, 1);
	for (uint32_t id = CONSUMERS + 1; id <= IDLE; id++) {
		configure(&b, id);
		consumer_lead(consumer_by_id(&b.set, id), true);
		(void)consumer_num_pending(consumer_by_id(&b.set, id));
	}
	publish(&b, 1);
	remove_msg(&b, 1);
	const struct filter_set *f;
	for (size_t i = 0; (f = map_next(&b.set.filter_sets, &i)) != NULL;)
		for (size_t event = 0; event < EVENT_COUNT && f->stored; event++)
			assert_true(list_is_empty(&f->watching[event]));
	publish(&b, MSGS);
	for (uint64_t seq = 1; seq < MSGS / 2; seq++) remove_msg(&b, seq);
	for (uint32_t id = 2; id <= IDLE; id += 97) check_consumer(&b, consumer_by_id(&b.set, id));
	bed_end(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(index_agrees_with_plain_scan),
		cmocka_unit_test(idle_consumers_are_not_visited),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
