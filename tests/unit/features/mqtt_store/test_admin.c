/* SPDX-License-Identifier: Apache-2.0 */
/* The figures under $SYS/broker, and the requests of administrators. */
#include "mqtt_fixture.h"

#define REQUEST_OF(verb) "$JS.API.THEBES.MQTT." verb ".mqtt~store"

static const struct login monitor_login = { .name = "monitor" }, sender_login = { "sender", .is_kept = true };

static void figure_is_sent_again_only_when_it_has_changed(void **state)
{
	struct site *s = site_new(1, "", "");
	struct device *monitor = device_join(s, monitor_login);
	(void)state;
	site_run(s, SECONDS(15));
	device_subscribe(monitor, "$SYS/broker/clients/connected", 1);
	site_run(s, SECONDS(30));
	buf_clear(&monitor->payloads);

	site_run(s, SECONDS(30));
	CHECK_BUF(&monitor->payloads, "");
	(void)device_join(s, sender_login);
	site_run(s, SECONDS(30));
	CHECK_BUF(&monitor->payloads, "2 ");
	site_free(s);
}

static void subscriber_between_two_rounds_gets_a_figure_that_has_changed_back(void **state)
{
	struct site *s = site_new(1, "", "");
	struct device *monitor = device_join(s, monitor_login);
	(void)state;
	site_run(s, SECONDS(12));
	struct device *visitor = device_join(s, sender_login);
	device_subscribe(monitor, "$SYS/broker/clients/connected", 1);
	device_disconnect(visitor);
	site_run(s, SECONDS(30));
	CHECK_BUF(&monitor->payloads, "2 1 ");
	site_free(s);
}

static void prune_spares_a_session_that_has_left_too_recently(void **state)
{
	static const char *const for_a_minute = "{\"offline_for\":60000000000}";
	struct site *s = site_new(1, "", "");
	(void)state;
	device_disconnect(device_join(s, sender_login));
	site_run(s, SECONDS(55));
	assert_non_null(strstr(site_request(s, 0, REQUEST_OF("PRUNE"), for_a_minute), "\"sessions\":0"));
	site_run(s, SECONDS(10));
	assert_non_null(strstr(site_request(s, 0, REQUEST_OF("PRUNE"), for_a_minute), "\"sessions\":1"));
	site_free(s);
}

static void removal_without_a_majority_is_not_confirmed(void **state)
{
	struct site *s = site_new(3, "stream_replicas: 3", "");
	(void)state;
	device_publish(device_join(s, sender_login), (struct message) { "t", "kept", 1, .is_retained = true });
	site_run(s, SECONDS(1));
	const unsigned leader = site_leader(s, "mqtt~store");
	sim_net_isolate(s->sim, s->nodes[leader].machine, SIM_CUT_STALL);

	assert_non_null(
		strstr(site_request(s, leader, REQUEST_OF("CLEAR"), "{\"filter\":\"#\"}"), "during the removal"));
	site_free(s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(figure_is_sent_again_only_when_it_has_changed),
		cmocka_unit_test(subscriber_between_two_rounds_gets_a_figure_that_has_changed_back),
		cmocka_unit_test(prune_spares_a_session_that_has_left_too_recently),
		cmocka_unit_test(removal_without_a_majority_is_not_confirmed),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
