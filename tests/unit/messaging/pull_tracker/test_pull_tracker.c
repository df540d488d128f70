/* SPDX-License-Identifier: Apache-2.0 */
/* Which pulls get a status after a loss, and what the ledger forgets. */
#include "check.h"
#include "sim/sim.h"
#include "thebes/auth_accounts.h"
#include "thebes/pull_tracker.h"

#define WAY ((struct pull_way) { 1, 7 })
#define STATUS(msgs, bytes)                                                                                            \
	"NATS/1.0 409 Leadership Change\r\nNats-Pending-Messages: " #msgs "\r\nNats-Pending-Bytes: " #bytes "\r\n\r\n"

struct bed {
	struct sim *sim;
	struct account *account;
	struct pull_tracker ledger;
	struct sink sink;
	struct sub sub; /* to `in.*` */
	struct buf statuses;
	bool has_leader;
};

static bool bed_deliver(struct sink *sink, struct sub *s, const struct msg *m)
{
	(void)s;
	buf_append_slice(&CONTAINER_OF(sink, struct bed, sink)->statuses, m->header);
	return true;
}

static bool bed_can_serve(struct pull_tracker *l, uint64_t group, struct router *router, struct slice subject)
{
	(void)group;
	(void)router;
	(void)subject;
	return CONTAINER_OF(l, struct bed, ledger)->has_leader;
}

static int setup(void **state)
{
	static const struct sink_ops ops = { .deliver = bed_deliver };
	struct bed *b = *state = NEW(struct bed);
	b->sim = sim_new(3);
	struct sim_node *node = sim_node_new(b->sim);
	sim_node_boot(node, NULL, NULL);
	b->account = mem_zalloc(sizeof *b->account);
	router_init(&b->account->router, 1);
	b->sink.ops = &ops;
	b->sub.sink = &b->sink;
	b->has_leader = true;
	pull_tracker_init(&b->ledger, sim_node_io(node), 1, bed_can_serve);
	return router_subscribe(&b->account->router, &b->sub, SLICE("in.*"), SLICE_NULL) != OK;
}

static int teardown(void **state)
{
	struct bed *b = *state;
	pull_tracker_deinit(&b->ledger);
	router_unsubscribe(&b->sub);
	router_deinit(&b->account->router);
	buf_deinit(&b->statuses);
	sim_free(b->sim);
	mem_free(b->account);
	mem_free(b);
	return 0;
}

static void pull(struct bed *b, struct pull_way way, const char *inbox, const char *body)
{
	pull_tracker_add(&b->ledger, way,
		&(struct msg) {
			.subject = body[0] == '+' ? SLICE("$JS.ACK.S.C.1") : SLICE("$JS.API.CONSUMER.MSG.NEXT.S.C"),
			.reply = slice_of_str(inbox),
			.payload = slice_of_str(body),
			.account = b->account });
}

/* An empty header stands for a delivery of ten bytes. */
static void answer(struct bed *b, const char *header)
{
	const struct msg delivery = { .subject = SLICE("s"), .to = SLICE("in.a"), .payload = SLICE("123456789") },
			 status = { .subject = SLICE("in.a"), .header = slice_of_str(header) };
	(void)router_publish(&b->account->router, *header ? &status : &delivery);
	buf_clear(&b->statuses);
}

static void lose(struct bed *b)
{
	pull_tracker_lose_link(&b->ledger, WAY.link);
	sim_run_for(b->sim, SECONDS(1));
}

static void only_an_open_pull_gets_a_status(void **state)
{
	static const struct {
		const char *body, *answer, *status;
	} cases[] = {
		{ "", NULL, STATUS(1, 0) },
		{ "", "", "" },
		{ " 3 ", "", STATUS(2, 0) },
		{ "+NXT 3", "", STATUS(2, 0) },
		{ "+ACK", NULL, "" },
		{ "{\"batch\":3,\"max_bytes\":100}", "", STATUS(2, 90) },
		{ "{\"batch\":-1,\"expires\":9223372036854775807}", NULL, STATUS(1, 0) },
		{ "{\"batch\":", NULL, "" },
		{ "3", "NATS/1.0 100 Idle Heartbeat\r\n\r\n", STATUS(3, 0) },
		{ "3", "NATS/1.0 408 Request Timeout\r\nNats-Pending-Messages: 3\r\n\r\n", "" },
		{ "3", "NATS/1.0 404 No Messages\r\n\r\n", "" },
		{ "3", "NATS/1.0 409 Leadership Change\r\n\r\n", "" },
		{ "3", "NATS/1.0 409 Server Shutdown\r\nNats-Pending-Messages: 3\r\n\r\n", STATUS(0, 0) },
	};
	struct bed *b = *state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		pull(b, WAY, "in.a", cases[i].body);
		if (cases[i].answer) answer(b, cases[i].answer);
		lose(b);
		CHECK_BUF(&b->statuses, cases[i].status);
		assert_int_equal(b->ledger.bytes, 0);
	}
}

static void the_status_waits_for_a_leader_also_beyond_the_expiry(void **state)
{
	struct bed *b = *state;
	b->has_leader = false;
	pull(b, WAY, "in.a", "{\"batch\":2,\"expires\":1000000000}");
	lose(b);
	answer(b, "NATS/1.0 503\r\n\r\n");
	sim_run_for(b->sim, SECONDS(60));
	CHECK_BUF(&b->statuses, "");
	b->has_leader = true;
	sim_run_for(b->sim, SECONDS(2));
	CHECK_BUF(&b->statuses, STATUS(2, 0));
}

static void pulls_with_unseen_deliveries_get_one_status_for_one_batch(void **state)
{
	struct bed *b = *state;
	for (unsigned i = 0; i < 1000; i++) pull(b, WAY, "in.a", i ? "25" : "100");
	pull(b, (struct pull_way) { 2, 8 }, "in.a", "1");
	lose(b);
	CHECK_BUF(&b->statuses, STATUS(100, 0));
}

static void memory_is_bounded_and_abandoned_pulls_make_room(void **state)
{
	struct bed *b = *state;
	char inbox[32];
	pull(b, WAY, "in.a", "1");
	for (unsigned i = 0; i < 100000; i++) {
		(void)snprintf(inbox, sizeof inbox, "gone.%u", i);
		pull(b, WAY, inbox, "1");
	}
	assert_in_range(b->ledger.bytes, PULL_TRACKER_ACCOUNT_BYTES_MAX - KIB, PULL_TRACKER_ACCOUNT_BYTES_MAX);
	sim_run_for(b->sim, SECONDS(10));
	pull(b, WAY, "in.b", "2");
	pull(b, WAY, "in.c", "3");
	lose(b);
	CHECK_BUF(&b->statuses, STATUS(1, 0) STATUS(2, 0) STATUS(3, 0));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(only_an_open_pull_gets_a_status, setup, teardown),
		cmocka_unit_test_setup_teardown(the_status_waits_for_a_leader_also_beyond_the_expiry, setup, teardown),
		cmocka_unit_test_setup_teardown(
			pulls_with_unseen_deliveries_get_one_status_for_one_batch, setup, teardown),
		cmocka_unit_test_setup_teardown(memory_is_bounded_and_abandoned_pulls_make_room, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
