/* SPDX-License-Identifier: Apache-2.0 */
/* The rate, the burst and the fairness of a bucket, in virtual time. */
#include "check.h"
#include "sim/sim.h"
#include "thebes/token_bucket.h"

enum { SENDERS_MAX = 200 };

struct bed;
struct sender {
	struct bed *bed;
	struct token_share share;
	struct io_timer timer;
	uint64_t amount, pause_ns; /* it takes the amount again and again, with this pause after each */
	uint64_t taken;            /* in all */
};

struct bed {
	struct sim *sim;
	struct io *io;
	struct token_bucket bucket;
	struct sender senders[SENDERS_MAX];
	size_t count;
};

static void sender_run(struct io_timer *t)
{
	struct sender *s = CONTAINER_OF(t, struct sender, timer);
	while (s->bed->bucket.rate) {
		const bool is_paid = token_bucket_take(&s->bed->bucket, &s->share, s->amount);
		if (!is_paid) return;
		s->taken += s->amount;
		if (s->pause_ns == 0) continue;
		io_timer_start(s->bed->io, t, s->pause_ns);
		return;
	}
}

static void sender_on_paid(void *owner)
{
	struct sender *s = owner;
	s->taken += s->amount;
	io_timer_start(s->bed->io, &s->timer, s->pause_ns);
}

static struct sender *sender_start(struct bed *b, uint64_t amount, uint64_t pause_ns)
{
	struct sender *s = &b->senders[b->count++];
	*s = (struct sender) { .bed = b,
		.share = { .on_paid = sender_on_paid, .owner = s },
		.timer.fire = sender_run,
		.amount = amount,
		.pause_ns = pause_ns };
	io_timer_start(b->io, &s->timer, 0);
	return s;
}

/* Sets the rate, and uses the burst up. */
static void bucket_start_empty(struct bed *b, uint64_t rate)
{
	struct token_share share = { 0 };
	token_bucket_set_rate(&b->bucket, rate);
	assert_true(token_bucket_take(&b->bucket, &share, rate));
}

static uint64_t taken_by_all(const struct bed *b)
{
	uint64_t sum = 0;
	for (size_t i = 0; i < b->count; i++) sum += b->senders[i].taken;
	return sum;
}

static int setup(void **state)
{
	struct bed *b = *state = NEW(struct bed);
	b->sim = sim_new(3);
	struct sim_node *node = sim_node_new(b->sim);
	sim_node_boot(node, NULL, NULL);
	b->io = sim_node_io(node);
	token_bucket_init(&b->bucket, b->io);
	return 0;
}

static int teardown(void **state)
{
	struct bed *b = *state;
	token_bucket_set_rate(&b->bucket, 0);
	for (size_t i = 0; i < b->count; i++) io_timer_stop(b->io, &b->senders[i].timer);
	sim_free(b->sim);
	mem_free(b);
	return 0;
}

static void a_sender_gets_one_second_at_once_and_then_the_rate(void **state)
{
	static const uint64_t rates[] = { 1, 7, 150, 1000, 33333 };
	struct bed *b = *state;
	for (size_t i = 0; i < COUNT_OF(rates); i++) {
		token_bucket_set_rate(&b->bucket, rates[i]);
		sim_run_for(b->sim, SECONDS(60)); /* saves up nothing */
		struct sender *s = sender_start(b, 1, 0);
		sim_run_for(b->sim, MILLIS(1));
		assert_int_equal(s->taken, rates[i]);
		sim_run_for(b->sim, SECONDS(10));
		assert_in_range(s->taken, 11 * rates[i] - rates[i] / 50 - 1, 11 * rates[i] + rates[i] / 1000);

		token_bucket_set_rate(&b->bucket, 0);
		sim_run_for(b->sim, MILLIS(1));
	}
}

static void an_amount_above_the_capacity_is_collected_while_others_continue(void **state)
{
	struct bed *b = *state;
	bucket_start_empty(b, 1000);
	struct sender *large = sender_start(b, 10000, 0), *small = sender_start(b, 10, 0);

	sim_run_for(b->sim, SECONDS(19));
	assert_int_equal(large->taken, 0);
	assert_in_range(small->taken, 9300, 9700);
	sim_run_for(b->sim, SECONDS(2));
	assert_int_equal(large->taken, 10000);
}

static void senders_get_equal_parts_whatever_their_amounts(void **state)
{
	static const uint64_t amounts[] = { 16, 100, 1024, 5000, 65536 };
	struct bed *b = *state;
	bucket_start_empty(b, 500000);
	for (size_t i = 0; i < COUNT_OF(amounts); i++) sender_start(b, amounts[i], 0);

	sim_run_for(b->sim, SECONDS(20));
	for (size_t i = 0; i < b->count; i++) assert_in_range(b->senders[i].taken, 1900000, 2100000);
	assert_in_range(taken_by_all(b), 9800000, 10000000);
}

static void more_senders_than_tokens_take_turns(void **state)
{
	struct bed *b = *state;
	bucket_start_empty(b, 20);
	for (size_t i = 0; i < SENDERS_MAX; i++) sender_start(b, 1, 0);

	sim_run_for(b->sim, SECONDS(1));
	assert_in_range(taken_by_all(b), 19, 20);
	sim_run_for(b->sim, SECONDS(49));
	for (size_t i = 0; i < b->count; i++) assert_in_range(b->senders[i].taken, 4, 5);
}

static void a_sender_that_awaits_replies_keeps_its_rate_beside_a_greedy_one(void **state)
{
	struct bed *b = *state;
	bucket_start_empty(b, 10000);
	struct sender *greedy = sender_start(b, 1, 0), *patient = sender_start(b, 1, MILLIS(1));

	sim_run_for(b->sim, SECONDS(10));
	assert_in_range(patient->taken, 9500, 10000);
	assert_in_range(greedy->taken + patient->taken, 99000, 100000);
}

static void leaving_and_returning_gains_nothing(void **state)
{
	struct bed *b = *state;
	bucket_start_empty(b, 100);
	struct sender *steady = sender_start(b, 1, 0), *restless = sender_start(b, 1, 0);

	for (int i = 0; i < 400; i++) {
		sim_run_for(b->sim, MILLIS(25));
		token_share_leave(&restless->share);
		io_timer_start(b->io, &restless->timer, 0);
	}
	assert_in_range(restless->taken, 1, steady->taken + 1);
	assert_in_range(taken_by_all(b), 990, 1000);
}

static void a_new_rate_applies_to_those_that_wait(void **state)
{
	struct bed *b = *state;
	bucket_start_empty(b, 1);
	struct sender *s = sender_start(b, 1000, SECONDS(5));
	sim_run_for(b->sim, MILLIS(100));
	assert_int_equal(token_share_wait_ns(&s->share), SECONDS(1000));

	token_bucket_set_rate(&b->bucket, 10000);
	sim_run_for(b->sim, MILLIS(90));
	assert_int_equal(s->taken, 0);
	sim_run_for(b->sim, MILLIS(30));
	assert_int_equal(s->taken, 1000);

	token_bucket_set_rate(&b->bucket, 1);
	sim_run_for(b->sim, SECONDS(10));
	assert_int_equal(s->taken, 1000);
	token_bucket_set_rate(&b->bucket, 0);
	assert_int_equal(s->taken, 2000);
}

static void an_idle_bucket_has_no_timer(void **state)
{
	struct bed *b = *state;
	bucket_start_empty(b, 100);
	struct sender *s = sender_start(b, 5, SECONDS(100));
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(s->taken, 5);
	assert_int_equal(s->share.state, TOKEN_SHARE_IDLE);
	assert_false(io_timer_is_armed(&b->bucket.round));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(a_sender_gets_one_second_at_once_and_then_the_rate, setup, teardown),
		cmocka_unit_test_setup_teardown(
			an_amount_above_the_capacity_is_collected_while_others_continue, setup, teardown),
		cmocka_unit_test_setup_teardown(senders_get_equal_parts_whatever_their_amounts, setup, teardown),
		cmocka_unit_test_setup_teardown(more_senders_than_tokens_take_turns, setup, teardown),
		cmocka_unit_test_setup_teardown(
			a_sender_that_awaits_replies_keeps_its_rate_beside_a_greedy_one, setup, teardown),
		cmocka_unit_test_setup_teardown(leaving_and_returning_gains_nothing, setup, teardown),
		cmocka_unit_test_setup_teardown(a_new_rate_applies_to_those_that_wait, setup, teardown),
		cmocka_unit_test_setup_teardown(an_idle_bucket_has_no_timer, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
