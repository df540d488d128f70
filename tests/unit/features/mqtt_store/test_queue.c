/* SPDX-License-Identifier: Apache-2.0 */
/* Queues: flow control in both directions, expiry, and their limit. */
#include "mqtt_fixture.h"

#include "thebes/mqtt_store_name.h"

static const struct login reader_login = { "reader", .is_kept = true };

static void site_publish_many(struct site *s, unsigned count, struct message m)
{
	struct device *sender = device_join(s, (struct login) { 0 });
	for (unsigned i = 0; i < count; i++) device_publish(sender, m);
	for (unsigned i = 0; i < 1000 && sender->reasons.n < 2 * (size_t)count; i++) site_run(s, MILLIS(10));
	assert_int_equal(sender->reasons.n, 2 * (size_t)count);
	device_free(sender);
}

static void site_leave_reader(struct site *s)
{
	struct device *reader = device_join(s, reader_login);
	device_subscribe(reader, "t", 2);
	device_disconnect(reader);
}

/* ---- flow control ---- */

static void slow_subscriber_gets_its_whole_queue(void **state)
{
	struct site *s = site_new(1, "", "write_deadline: \"1s\"\nmax_pending: 128KB");
	struct device *reader = device_join(s, (struct login) { .keepalive_s = 10 });
	(void)state;
	device_subscribe(reader, "t", 1);
	reader->read_pause_ns = MILLIS(500);
	site_publish_many(s, 300, (struct message) { "t", "x", 1, .padding_bytes = 8000 });

	site_run(s, SECONDS(30));
	assert_in_range(reader->message_count, 50, 70);
	assert_in_range(site_counter(s, COUNTER_mqtt_delivered), 70, 190);

	reader->read_pause_ns = 1;
	site_run(s, SECONDS(5));
	assert_int_equal(reader->message_count, 300);
	assert_non_null(reader->client);
	site_free(s);
}

static void window_is_not_narrowed_by_a_socket_that_takes_everything(void **state)
{
	struct site *s = site_new(1, "", "");
	struct device *reader = device_join(s, (struct login) { .window = 250 });
	(void)state;
	device_subscribe(reader, "t", 1);
	reader->withholds_acks = true;
	site_publish_many(s, 300, (struct message) { "t", "x", 1, .padding_bytes = 8000 });
	site_run(s, SECONDS(1));
	assert_int_equal(reader->message_count, 250);
	site_free(s);
}

static void keep_alive_ends_a_subscriber_that_reads_nothing(void **state)
{
	struct site *s = site_new(1, "", "write_deadline: \"1s\"");
	struct device *watcher = device_join(s, (struct login) { 0 });
	struct device *reader =
		device_join(s, (struct login) { .keepalive_s = 10, .will = { "will", "dead", .qos = 1 } });
	(void)state;
	device_subscribe(watcher, "will", 1);
	device_subscribe(reader, "t", 1);
	sim_client_read(reader->client, false);
	site_publish_many(s, 100, (struct message) { "t", "x", 1, .padding_bytes = 8000 });

	site_run(s, SECONDS(10));
	CHECK_BUF(&watcher->payloads, "");
	site_run(s, SECONDS(8));
	CHECK_BUF(&watcher->payloads, "dead ");
	assert_int_equal(s->nodes[0].node.net.conn_count, 1); /* write_deadline has closed its socket */
	site_free(s);
}

static void publisher_may_not_exceed_the_receive_maximum(void **state)
{
	enum { MAXIMUM = 1024 };
	struct site *s = site_new(1, "", "");
	struct device *sender = device_join(s, (struct login) { 0 });
	(void)state;
	for (uint8_t qos = 1; qos <= 2; qos++) {
		for (unsigned i = 0; i < MAXIMUM; i++)
			device_publish(sender, (struct message) { "t", "x", .qos = qos });
		site_run(s, SECONDS(1));
	}

	sender->withholds_pubrels = true;
	for (unsigned i = 0; i < MAXIMUM; i++) device_publish(sender, (struct message) { "t", "x", .qos = 2 });
	device_publish(sender, (struct message) { "t", "x", 2, .id = sender->last_id });
	device_publish(sender, (struct message) { "t", "x", .qos = 0 });
	site_run(s, SECONDS(1));
	assert_non_null(sender->client);

	device_publish(sender, (struct message) { "t", "x", .qos = 1 });
	site_run(s, SECONDS(1));
	assert_int_equal(sender->close_reason, MQTT_RECEIVE_MAXIMUM_EXCEEDED);
	site_free(s);
}

/* ---- expiry ---- */

static void message_expires_while_the_socket_is_full(void **state)
{
	struct site *s = site_new(1, "", "");
	struct device *reader = device_join(s, (struct login) { 0 });
	(void)state;
	device_subscribe(reader, "t", 1);
	sim_client_read(reader->client, false);
	site_publish_many(s, 300, (struct message) { "t", "x", 1, .expiry_s = 5, .padding_bytes = 8000 });
	site_run(s, SECONDS(6));

	sim_client_read(reader->client, true);
	site_run(s, SECONDS(1));
	assert_in_range(reader->message_count, 1, 130);
	assert_int_equal(reader->message_count + site_counter(s, COUNTER_mqtt_expired), 300);
	site_free(s);
}

/* The node of the reader leads the store, so nobody can report what it has sent. */
static void only_a_sent_message_outlasts_its_expiry_and_its_leader(void **state)
{
	(void)state;
	for (uint8_t qos = 1; qos <= 2; qos++) {
		struct site *s = site_new(3, "", "");
		const unsigned lost = site_leader(s, "mqtt~store"), other = (lost + 1) % 3;
		struct device *reader =
			device_join(s, (struct login) { "reader", .node = lost, .is_kept = true, .window = 1 });
		struct device *sender = device_join(s, (struct login) { .node = other });
		device_subscribe(reader, "t", 2);
		reader->withholds_acks = true;
		device_publish(sender, (struct message) { "t", "sent", qos, .expiry_s = 30 });
		device_publish(sender, (struct message) { "t", "lasting", .qos = qos });
		device_publish(sender, (struct message) { "t", "waiting", qos, .expiry_s = 30 });
		site_run(s, SECONDS(1));

		sim_net_isolate(s->sim, s->nodes[lost].machine, SIM_CUT_RESET);
		site_run(s, SECONDS(8));
		device_publish(sender, (struct message) { "t", "later", qos, .expiry_s = 20 });
		site_run(s, SECONDS(12));
		sim_net_heal(s->sim);
		site_stop(s);
		site_start(s);
		site_run(s, SECONDS(15));

		reader = device_join(s, reader_login);
		site_run(s, SECONDS(1));
		CHECK_BUF(&reader->payloads, "sent lasting ");
		site_free(s);
	}
}

static void message_to_a_lost_node_is_not_taken_for_sent(void **state)
{
	struct site *s = site_new(3, "", "");
	const unsigned leader = site_leader(s, "mqtt~store"), lost = (leader + 1) % 3;
	struct device *reader = device_join(s, (struct login) { "reader", .node = lost, .is_kept = true });
	struct device *sender = device_join(s, (struct login) { .node = leader });
	(void)state;
	device_subscribe(reader, "t", 1);
	reader->withholds_acks = true;
	device_publish(sender, (struct message) { "t", "sent", 1, .expiry_s = 5 });
	site_run(s, SECONDS(2));

	sim_net_isolate(s->sim, s->nodes[lost].machine, SIM_CUT_STALL);
	device_publish(sender, (struct message) { "t", "unsent", 1, .expiry_s = 5 });
	site_run(s, SECONDS(20));
	reader = device_join(s, (struct login) { "reader", .node = leader, .is_kept = true });
	site_run(s, SECONDS(1));
	CHECK_BUF(&reader->payloads, "sent ");
	site_free(s);
}

static void expired_messages_do_not_count_against_the_limit(void **state)
{
	struct site *s = site_new(1, "max_queued_messages: 5", "");
	(void)state;
	site_leave_reader(s);
	site_publish_many(s, 1, (struct message) { "t", "first", .qos = 1 });
	struct device *sender = device_join(s, (struct login) { 0 });
	for (unsigned i = 0; i < 20; i++) {
		device_publish(sender, (struct message) { "t", "brief", 1, .expiry_s = 1 });
		site_run(s, MILLIS(260));
	}
	site_run(s, SECONDS(2));
	assert_int_equal(mqtt_count(s->nodes[0].node.mqtt).queued, 1);
	site_publish_many(s, 1, (struct message) { "t", "last", .qos = 1 });

	site_stop(s);
	site_start(s);
	struct device *reader = device_join(s, reader_login);
	site_run(s, SECONDS(1));
	CHECK_BUF(&reader->payloads, "first last ");
	site_free(s);
}

/* ---- limits that are set later ---- */

static void later_limit_binds_an_offline_session(void **state)
{
	static const struct {
		const char *setting;
		bool is_present;
	} cases[] = { { "consumer_inactive_threshold: \"5s\"", false },
		{ "consumer_inactive_threshold: \"60s\"", true }, { "max_queued_messages: 2", true },
		{ "max_queued_messages: 3", true } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct site *s = site_new(1, "", "");
		site_leave_reader(s);
		site_publish_many(s, 3, (struct message) { "t", "x", .qos = 1 });

		s->mqtt_settings = cases[i].setting;
		site_stop(s);
		site_start(s);
		site_run(s, SECONDS(6));
		assert_int_equal(mqtt_count(s->nodes[0].node.mqtt).sessions, cases[i].is_present);
		assert_int_equal(device_join(s, reader_login)->is_present, cases[i].is_present);
		site_free(s);
	}
}

/* ---- memory ---- */

static uint64_t site_memory_bytes(struct site *s)
{
	uint64_t bytes = 0;
	for (unsigned i = 0; i < s->node_count; i++) bytes += mqtt_count(s->nodes[i].node.mqtt).memory_bytes;
	return bytes;
}

static void queues_take_at_most_half_of_the_memory_budget(void **state)
{
	struct site *s = site_new(1, "", "memory_budget: 2MiB");
	struct device *sender = device_join(s, (struct login) { 0 });
	(void)state;
	site_leave_reader(s);
	for (unsigned i = 1; i <= 8000; i++) {
		device_publish(sender, (struct message) { "t", "x", .qos = 1 });
		if (i % 500 == 0) site_run(s, MILLIS(200));
	}
	assert_in_range(site_memory_bytes(s), MIB * 9 / 10, MIB + KIB);
	assert_non_null(strstr(buf_str(&s->log), "half of memory_budget is reached"));

	const struct device *reader = device_join(s, reader_login);
	site_run(s, SECONDS(5));
	assert_int_equal(reader->message_count, 8000 - site_counter(s, COUNTER_mqtt_refused));
	assert_in_range(site_memory_bytes(s), 1, 16 * KIB);
	site_free(s);
}

static void new_leader_does_not_hold_delivered_messages(void **state)
{
	struct site *s = site_new(3, "", "");
	struct device *reader = device_join(s, (struct login) { 0 });
	uint64_t peak_bytes = 0;
	(void)state;
	device_subscribe(reader, "t", 1);
	for (unsigned i = 0; i < 40; i++)
		site_publish_many(s, 250, (struct message) { "t", "x", 1, .padding_bytes = 200 });
	site_run(s, SECONDS(1));
	assert_int_equal(reader->message_count, 10000);

	const unsigned former = site_leader(s, MQTT_STORE_NAME);
	(void)site_request(s, former, "$JS.API.STREAM.LEADER.STEPDOWN." MQTT_STORE_NAME, "");
	for (const uint64_t end_ns = sim_now_ns(s->sim) + SECONDS(2); sim_now_ns(s->sim) < end_ns;) {
		sim_run_for(s->sim, MILLIS(1) / 100);
		peak_bytes = u64_max(peak_bytes, site_memory_bytes(s));
	}
	assert_int_not_equal(site_leader(s, MQTT_STORE_NAME), former);
	assert_in_range(peak_bytes, 1, 256 * KIB);
	site_free(s);
}

/* The large wills delay the copy of the reader's session by some steps of the compaction. */
static void messages_that_precede_the_copy_of_their_session_are_loaded(void **state)
{
	struct site *s = site_new(1, "", "");
	const struct message large = { "large", "x", 1, true, .padding_bytes = 50000 };
	static char will[50000];
	unsigned sent_count = 0;
	(void)state;
	memset(will, 'x', sizeof will - 1);
	for (unsigned i = 0; i < 100; i++) (void)device_join(s, (struct login) { .will = { "will", will, .qos = 0 } });
	site_leave_reader(s);
	struct device *sender = device_join(s, (struct login) { 0 });
	while (site_counter(s, COUNTER_mqtt_compactions) == 0) {
		device_publish(sender, large);
		for (unsigned i = 0; i < 20; i++, sent_count++)
			device_publish(sender, (struct message) { "t", "x", .qos = 1 });
		site_run(s, MILLIS(2));
	}
	site_run(s, SECONDS(1));
	assert_int_equal(mqtt_count(s->nodes[0].node.mqtt).queued, sent_count);

	site_stop(s);
	site_start(s);
	assert_int_equal(mqtt_count(s->nodes[0].node.mqtt).queued, sent_count);
	site_free(s);
}

/* ---- a full disk ---- */

static void subscriber_drains_its_queue_on_a_full_disk(void **state)
{
	(void)state;
	for (unsigned node_count = 1; node_count <= 3; node_count += 2) {
		struct site *s = site_new(node_count, "", "");
		site_leave_reader(s);
		for (unsigned i = 0; i < 2; i++)
			site_publish_many(s, 100, (struct message) { "t", "x", 1, .padding_bytes = 50000 });
		site_run(s, SECONDS(60));
		const unsigned leader = node_count > 1 ? site_leader(s, MQTT_STORE_NAME) : 0;
		for (unsigned i = 0; i < node_count; i++) {
			struct sim_node *machine = s->nodes[i].machine;
			if (node_count > 1 && i == leader) continue;
			sim_disk(machine)->capacity_bytes = sim_disk_used_bytes(machine) + 180 * MIB;
		}
		site_run(s, SECONDS(10));

		struct device *sender = device_join(s, (struct login) { 0 });
		device_publish(sender, (struct message) { "t", "x", .qos = 1 });
		const struct device *reader = device_join(s, reader_login);
		site_run(s, SECONDS(10));
		assert_string_equal(buf_str(&sender->reasons), "97 ");
		assert_int_equal(reader->message_count, 200);
		assert_int_equal(mqtt_count(s->nodes[leader].node.mqtt).queued, 0);
		assert_true(site_counter(s, COUNTER_mqtt_compactions) > 0);
		site_free(s);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(slow_subscriber_gets_its_whole_queue),
		cmocka_unit_test(window_is_not_narrowed_by_a_socket_that_takes_everything),
		cmocka_unit_test(keep_alive_ends_a_subscriber_that_reads_nothing),
		cmocka_unit_test(publisher_may_not_exceed_the_receive_maximum),
		cmocka_unit_test(message_expires_while_the_socket_is_full),
		cmocka_unit_test(only_a_sent_message_outlasts_its_expiry_and_its_leader),
		cmocka_unit_test(message_to_a_lost_node_is_not_taken_for_sent),
		cmocka_unit_test(expired_messages_do_not_count_against_the_limit),
		cmocka_unit_test(later_limit_binds_an_offline_session),
		cmocka_unit_test(queues_take_at_most_half_of_the_memory_budget),
		cmocka_unit_test(new_leader_does_not_hold_delivered_messages),
		cmocka_unit_test(messages_that_precede_the_copy_of_their_session_are_loaded),
		cmocka_unit_test(subscriber_drains_its_queue_on_a_full_disk),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
