/* SPDX-License-Identifier: Apache-2.0 */
/* The order of a topic, and the refusals of its station. The stream S takes the topics under `s/`. */
#include "mqtt_fixture.h"

static struct device *site_watch(struct site *s, unsigned node)
{
	struct device *d = device_join(s, (struct login) { .node = node });
	device_subscribe(d, "+/status", 2);
	return d;
}

static void topic_keeps_its_order_with_every_qos(void **state)
{
	static const char *const topics[] = { "s/status", "plain/status" };
	static const uint8_t levels[] = { 1, 0, 2, 0, 0, 1, 1, 0 };
	(void)state;
	for (unsigned node_count = 1; node_count <= 3; node_count += 2) {
		struct site *s = site_new(node_count, "", "");
		site_add_stream(s, "");
		struct device *watcher = site_watch(s, 0),
			      *sender = device_join(s, (struct login) { .node = node_count - 1 });
		struct sim_client *nats = site_subscribe(s, 0, "*.status");

		for (size_t t = 0; t < COUNT_OF(topics); t++) {
			for (size_t i = 0; i < COUNT_OF(levels); i++)
				device_publish(sender, (struct message) { topics[t], (char[]) { (char)('a' + i), 0 },
							       levels[i], .is_retained = true });
			site_run(s, SECONDS(1));
			CHECK_BUF(&watcher->payloads, "a b c d e f g h ");
			assert_string_equal(site_received(s, nats), "a b c d e f g h ");
			assert_string_equal(site_retained(s, topics[t]), "h ");
		}
		assert_string_equal(site_stored(s), "a b c d e f g h ");
		site_free(s);
	}
}

/* The messages arrive while the first one is in every stage of its way. */
static void steady_flow_with_qos_0_follows_one_with_qos_1(void **state)
{
	struct site *s = site_new(1, "", "");
	struct buf expected = { 0 };
	(void)state;
	site_add_stream(s, "");
	struct device *watcher = site_watch(s, 0), *sender = device_join(s, (struct login) { 0 });

	for (unsigned i = 0; i < 40; i++) {
		char payload[8];
		(void)snprintf(payload, sizeof payload, "%u", i);
		buf_printf(&expected, "%u ", i);
		device_publish(sender, (struct message) { "s/status", payload, .qos = i == 0 });
		site_run(s, MILLIS(1));
	}
	site_run(s, SECONDS(1));
	CHECK_BUF(&watcher->payloads, buf_str(&expected));
	assert_string_equal(site_stored(s), buf_str(&expected));
	buf_deinit(&expected);
	site_free(s);
}

static void will_and_status_keep_their_order(void **state)
{
	(void)state;
	for (uint8_t will_qos = 0; will_qos <= 1; will_qos++) {
		const struct login login = { "device",
			.will = { "s/status", "offline", will_qos, .is_retained = true } };
		const struct message online = { "s/status", "online", !will_qos, .is_retained = true };
		struct site *s = site_new(1, "", "");
		site_add_stream(s, "");
		struct device *watcher = site_watch(s, 0);

		(void)device_join(s, login);
		struct device *successor = device_join(s, login);
		device_publish(successor, online);
		site_run(s, SECONDS(1));
		assert_string_equal(site_retained(s, "s/status"), "online ");

		device_publish(successor, online);
		site_run(s, MILLIS(1));
		device_drop(successor);
		site_run(s, SECONDS(1));
		assert_string_equal(site_retained(s, "s/status"), "offline ");
		CHECK_BUF(&watcher->payloads, "offline online online offline ");
		assert_string_equal(site_stored(s), "offline online online offline ");
		site_free(s);
	}
}

static void full_station_stops_no_will_no_removal_and_no_qos_0(void **state)
{
	struct site *s = site_new(1, "", "");
	(void)state;
	site_add_stream(s, ",\"max_msgs\":1,\"discard\":\"new\"");
	struct device *watcher = site_watch(s, 0), *sender = device_join(s, (struct login) { 0 });
	struct device *dying =
		device_join(s, (struct login) { .will = { "s/status", "offline", 2, .is_retained = true } });

	device_publish(dying, (struct message) { "s/status", "online", 1, .is_retained = true });
	site_run(s, MILLIS(1));
	device_drop(dying);
	site_run(s, SECONDS(1));
	assert_string_equal(site_retained(s, "s/status"), "offline ");
	assert_non_null(strstr(buf_str(&s->log), "a will is sent to subscribers, but is not stored in the stream S"));

	device_publish(sender, (struct message) { "s/status", "refused", 1, .is_retained = true });
	device_publish(sender, (struct message) { "s/status", "unasked", 0, .is_retained = true });
	device_publish(sender, (struct message) { "s/status", "", 2, .is_retained = true });
	site_run(s, SECONDS(1));
	CHECK_BUF(&sender->reasons, "97 0 ");
	CHECK_BUF(&watcher->payloads, "online offline unasked - ");
	assert_string_equal(site_retained(s, "s/status"), "");
	assert_string_equal(site_stored(s), "online ");
	site_free(s);
}

static void refusal_hits_only_the_message_that_causes_it(void **state)
{
	static const struct {
		const char *limit, *reasons, *accepted;
	} cases[] = {
		{ ",\"discard\":\"new\",\"max_msgs\":3", "0 0 0 97 97 97 ", "a b c " },
		{ ",\"discard\":\"new\",\"max_bytes\":900", "0 0 0 97 0 0 ", "a b c e f " },
		{ ",\"discard\":\"new\",\"max_msgs_per_subject\":2,\"discard_new_per_subject\":true", "0 0 0 0 97 0 ",
			"a b c d f " },
		{ ",\"max_msg_size\":500", "0 0 0 97 0 0 ", "a b c e f " },
	};
	static const struct message messages[] = { { "s/1", "a", .qos = 1 }, { "s/2", "b", .qos = 2 },
		{ "s/2", "c", .qos = 1 }, { "s/3", "d", .qos = 1, .padding_bytes = 700 }, { "s/2", "e", .qos = 2 },
		{ "s/1", "f", .qos = 1 } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct site *s = site_new(1, "", "");
		site_add_stream(s, cases[i].limit);
		struct device *watcher = device_join(s, (struct login) { 0 }),
			      *sender = device_join(s, (struct login) { 0 });
		device_subscribe(watcher, "s/#", 2);

		for (size_t k = 0; k < COUNT_OF(messages); k++) device_publish(sender, messages[k]);
		site_run(s, SECONDS(1));
		CHECK_BUF(&sender->reasons, cases[i].reasons);
		CHECK_BUF(&watcher->payloads, cases[i].accepted);
		assert_string_equal(site_stored(s), cases[i].accepted);
		site_free(s);
	}
}

static void will_passes_a_station_without_a_leader(void **state)
{
	struct site *s = site_new(3, "", "");
	(void)state;
	site_add_stream(s, ",\"num_replicas\":1");
	const unsigned lost = site_leader(s, "S"), other = (lost + 1) % 3;
	struct device *watcher = site_watch(s, other), *sender = device_join(s, (struct login) { .node = other });
	(void)device_join(s, (struct login) { .node = lost, .will = { "s/status", "offline", .qos = 1 } });
	device_subscribe(watcher, "s/data", 1);

	sim_net_isolate(s->sim, s->nodes[lost].machine, SIM_CUT_RESET);
	device_publish(sender, (struct message) { "s/data", "first", .qos = 1 });
	device_publish(sender, (struct message) { "s/data", "second", .qos = 0 });
	site_run(s, SECONDS(40));
	CHECK_BUF(&watcher->payloads, "offline ");

	sim_net_heal(s->sim);
	site_run(s, SECONDS(20));
	CHECK_BUF(&watcher->payloads, "first second ");
	CHECK_BUF(&sender->reasons, "0 ");
	site_free(s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(topic_keeps_its_order_with_every_qos),
		cmocka_unit_test(steady_flow_with_qos_0_follows_one_with_qos_1),
		cmocka_unit_test(will_and_status_keep_their_order),
		cmocka_unit_test(full_station_stops_no_will_no_removal_and_no_qos_0),
		cmocka_unit_test(refusal_hits_only_the_message_that_causes_it),
		cmocka_unit_test(will_passes_a_station_without_a_leader),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
