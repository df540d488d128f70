/* SPDX-License-Identifier: Apache-2.0 */
/* Sessions through stops and changes of leader, and as responders to NATS requests. */
#include "mqtt_fixture.h"

static const struct login reader_login = { "reader", .is_kept = true }, sender_login = { "sender", .is_kept = true };

/* ---- packet ids ---- */

static void restart_sends_no_stray_pubrel_and_doubles_nothing(void **state)
{
	struct site *s = site_new(1, "", "");
	struct device *reader = device_join(s, reader_login), *sender = device_join(s, sender_login);
	(void)state;
	device_subscribe(reader, "t", 2);
	sender->withholds_pubrels = true;
	device_publish(sender, (struct message) { "t", "before", 2, .id = 1 });
	site_run(s, SECONDS(1));
	CHECK_BUF(&reader->payloads, "before ");

	site_stop(s);
	site_start(s);
	reader = device_join(s, reader_login);
	sender = device_join(s, sender_login);
	device_publish(sender, (struct message) { "t", "before", 2, .id = 1 }); /* without DUP */
	device_publish(sender, (struct message) { "t", "after", 2, .id = 2 });
	site_run(s, SECONDS(1));
	CHECK_BUF(&reader->payloads, "after ");
	assert_int_equal(reader->stray_pubrel_count, 0);
	site_free(s);
}

/* Leaves a subscriber that has had a message from the lost time, with packet id 1. */
static struct site *site_new_put_back(void)
{
	struct site *s = site_new(1, "", "");
	device_subscribe(device_join(s, reader_login), "t", 2);
	site_stop(s);
	struct sim_image *copy = sim_disk_save(s->nodes[0].machine);

	site_start(s);
	struct device *reader = device_join(s, reader_login);
	reader->withholds_acks = true;
	device_publish(device_join(s, sender_login), (struct message) { "t", "lost", .qos = 2 });
	site_run(s, SECONDS(1));
	assert_true(reader->holds[1]);
	site_stop(s);

	sim_disk_restore(s->nodes[0].machine, copy);
	sim_image_free(copy);
	s->mqtt_settings = "store_generation: 1";
	site_start(s);
	return s;
}

static void new_generation_releases_the_ids_of_the_lost_time(void **state)
{
	struct site *s = site_new_put_back();
	struct device *reader = device_join(s, reader_login);
	(void)state;
	reader->holds[1] = true;
	device_publish(device_join(s, sender_login), (struct message) { "t", "new", .qos = 2 });
	site_run(s, SECONDS(1));
	CHECK_BUF(&reader->payloads, "new ");

	site_stop(s);
	site_start(s);
	reader = device_join(s, reader_login);
	device_publish(device_join(s, sender_login), (struct message) { "t", "next", .qos = 2 });
	site_run(s, SECONDS(1));
	CHECK_BUF(&reader->payloads, "next ");
	assert_int_equal(reader->stray_pubrel_count, 0);
	site_free(s);
}

static void client_that_rejects_stray_pubrels_is_not_locked_out(void **state)
{
	struct site *s = site_new_put_back();
	(void)state;
	device_publish(device_join(s, sender_login), (struct message) { "t", "new", .qos = 2 });
	for (unsigned attempt = 1; attempt <= 4; attempt++) {
		struct device *reader = device_dial(s, reader_login);
		reader->rejects_stray_pubrels = true;
		site_run(s, SECONDS(1));
		CHECK_BUF(&reader->payloads, attempt == 4 ? "new " : "");
		assert_int_equal(reader->client != NULL, attempt == 4);
	}
	site_free(s);
}

/* ---- changes of leader ---- */

/* The followers store the batch, and the leader learns of its commit only when its successor serves. */
static void output_of_a_paused_leader_does_not_return(void **state)
{
	struct site *s = site_new(3, "", "");
	const unsigned paused = site_leader(s, "mqtt~store"), other = (paused + 1) % 3;
	struct device *reader = device_join(s, (struct login) { .node = other });
	struct device *sender = device_join(s, (struct login) { .node = paused });
	struct sim_client *nats = site_subscribe(s, other, "t");
	(void)state;
	device_subscribe(reader, "t", 2);

	for (unsigned i = 1; i < 3; i++)
		sim_net_cut(s->sim, s->nodes[(paused + i) % 3].machine, s->nodes[paused].machine, SIM_CUT_STALL);
	device_publish(sender, (struct message) { "t", "once", .qos = 2 });
	site_run(s, MILLIS(50));
	sim_net(s->sim)->split_ppm = 0; /* it reads the commit and the interest of its successor in one turn */
	sim_node_pause(s->nodes[paused].machine, SECONDS(6));
	sim_net_heal(s->sim);
	site_run(s, SECONDS(15));
	CHECK_BUF(&reader->payloads, "once ");
	assert_string_equal(site_received(s, nats), "once ");
	site_free(s);
}

static void planned_stop_publishes_the_will_before_the_client_can_return(void **state)
{
	(void)state;
	for (unsigned variant = 0; variant < 4; variant++) {
		struct site *s = site_new(3, "", "");
		const unsigned stopped = (site_leader(s, "mqtt~store") + variant % 2) % 3, other = (stopped + 1) % 3;
		site_add_stream(s, ",\"num_replicas\":3");
		struct device *watcher = device_join(s, (struct login) { .node = other });
		struct device *gateway =
			device_join(s, (struct login) { .node = stopped, .will = { "s/status", "offline", .qos = 1 } });
		device_subscribe(watcher, "s/status", 2);

		if (variant >= 2) node_lame_duck(&s->nodes[stopped].node);
		site_begin_stop(s, stopped);
		for (unsigned ms = 0; gateway->client; ms++) {
			assert_in_range(ms, 0, 2000);
			site_run(s, MILLIS(1));
		}
		assert_int_equal(gateway->close_reason, MQTT_SHUTTING_DOWN);
		device_publish(device_join(s, (struct login) { .node = other }),
			(struct message) { "s/status", "online", .qos = 2 });
		site_run(s, SECONDS(20));
		CHECK_BUF(&watcher->payloads, "offline online ");
		site_free(s);
	}
}

static void stop_without_a_majority_does_not_wait_for_ever(void **state)
{
	struct site *s = site_new(3, "", "");
	struct device *gateway = device_join(s, (struct login) { .will = { "status", "offline", .qos = 1 } });
	(void)state;
	sim_net_isolate(s->sim, s->nodes[0].machine, SIM_CUT_RESET);
	site_begin_stop(s, 0);
	site_run(s, SECONDS(9));
	assert_int_equal(gateway->close_reason, MQTT_SHUTTING_DOWN);
	assert_int_equal(sim_node_state(s->nodes[0].machine), SIM_DOWN);
	site_free(s);
}

/* ---- requests ---- */

static void only_a_client_that_can_answer_is_a_responder(void **state)
{
	static const struct {
		const char *filter;
		bool is_old, is_responder;
	} cases[] = { { "#", false, false }, { "ask/#", true, false }, { "ask/#", false, true }, { "+", false, true },
		{ "$share/g/ask", false, true } };
	struct site *s = site_new(3, "", "");
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct device *d =
			device_join(s, (struct login) { cases[i].filter, .is_old = cases[i].is_old, .is_kept = true });
		device_subscribe(d, cases[i].filter, 1);
		d->response = cases[i].is_responder ? "done" : NULL;
		for (unsigned node = 0; node < 3; node++)
			assert_non_null(
				strstr(site_request(s, node, "ask", "x"), cases[i].is_responder ? "done" : " 503"));
		CHECK_BUF(&d->payloads, "x x x ");

		device_disconnect(d);
		for (unsigned node = 0; node < 3; node++)
			assert_non_null(strstr(site_request(s, node, "ask", "x"), " 503"));
	}
	site_free(s);
}

static void allow_responses_covers_one_answer_to_the_response_topic(void **state)
{
	struct site *s = site_new(1, "",
		"no_auth_user: root\nauthorization { users: [{ user: root, password: root }, "
		"{ user: pump, password: pump, permissions: { subscribe: ask, allow_responses: true } }] }");
	struct device *pump = device_join(s, (struct login) { .user = "pump" });
	(void)state;
	device_subscribe(pump, "ask", 1);
	pump->response = "done";
	device_publish(pump, (struct message) { "_INBOX/test", "unasked", .qos = 1 });
	assert_non_null(strstr(site_request(s, 0, "ask", "x"), "done"));
	device_publish(pump, (struct message) { "_INBOX/test", "again", .qos = 1 });
	site_run(s, SECONDS(1));
	CHECK_BUF(&pump->reasons, "87 0 87 ");
	site_free(s);
}

/* ---- rights ---- */

static void lost_right_drops_the_will_and_keeps_the_retained_message(void **state)
{
	struct site *s = site_new(3, "",
		"no_auth_user: root\n"
		"authorization { users: [{ user: root, password: root }, { user: pump, password: pump }] }");
	(void)device_join(s, (struct login) { 0 });
	const unsigned node = (site_leader(s, "mqtt~store") + 1) % 3; /* a leader would log the will while it stops */
	struct device *pump = device_join(
		s, (struct login) {
			   .node = node, .user = "pump", .will = { "status", "offline", 1, .is_retained = true } });
	(void)state;
	device_publish(pump, (struct message) { "status", "online", 1, .is_retained = true });
	site_run(s, SECONDS(1));

	sim_net_isolate(s->sim, s->nodes[node].machine, SIM_CUT_RESET); /* the will stays in the store */
	site_stop(s);
	sim_net_heal(s->sim);
	s->settings = "no_auth_user: root\nauthorization { users: [{ user: root, password: root }] }";
	site_start(s);
	site_run(s, SECONDS(15));
	assert_non_null(strstr(buf_str(&s->log), "a will is not published, because user \"pump\""));
	assert_string_equal(site_retained(s, "status"), "online ");
	site_free(s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(restart_sends_no_stray_pubrel_and_doubles_nothing),
		cmocka_unit_test(new_generation_releases_the_ids_of_the_lost_time),
		cmocka_unit_test(client_that_rejects_stray_pubrels_is_not_locked_out),
		cmocka_unit_test(output_of_a_paused_leader_does_not_return),
		cmocka_unit_test(planned_stop_publishes_the_will_before_the_client_can_return),
		cmocka_unit_test(stop_without_a_majority_does_not_wait_for_ever),
		cmocka_unit_test(only_a_client_that_can_answer_is_a_responder),
		cmocka_unit_test(allow_responses_covers_one_answer_to_the_response_topic),
		cmocka_unit_test(lost_right_drops_the_will_and_keeps_the_retained_message),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
