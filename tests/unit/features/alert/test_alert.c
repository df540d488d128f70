/* SPDX-License-Identifier: Apache-2.0 */
#include "check.h"

#include <stdlib.h>

#include "alert_state.h"
#include "smtp.h"
#include "mail_queue.h"
#include "thebes/alert.h"

/* Parses JSON that is written with single quotes. */
static json_t *json_of(const char *text)
{
	char *copy = mem_strdup(text);
	for (char *c = copy; (c = strchr(c, '\'')) != NULL;) *c = '"';
	json_t *value = json_loads(copy, 0, NULL);
	assert_non_null(value);
	mem_free(copy);
	return value;
}

/* ---- definitions ---- */

#define SLACK "{'triggers':['lag'],'target':'slack','url':'https://example.com/s3cret'}"
#define MAIL "{'triggers':['lag'],'target':'email','smtp':'smtp://mail','from':'a@b','to':['c@d.example']}"
#define PAGER "{'triggers':['lag'],'target':'pagerduty','routing_key':'s3cret'}"
#define OAUTH                                                                                                          \
	"{'triggers':['lag'],'target':'email','smtp':'smtp://mail','from':'a@b','to':['c@d'],'login':'a@b',"           \
	"'token_url':'https://id','client_id':'c','client_secret':'s3cret'}"

static void invalid_fields_are_refused_without_their_values(void **state)
{
	static const struct {
		const char *base, *patch, *reason;
	} cases[] = {
		{ SLACK, "{'triggers':[]}", "one or more of lag, dead-letters" },
		{ SLACK, "{'triggers':['lag',7]}", "one or more of" },
		{ SLACK, "{'target':'s3cret'}", "teams, pagerduty, slack, webhook or email" },
		{ SLACK, "{'url':'ftp://s3cret'}", "url must begin" },
		{ SLACK, "{'url':'https://me:s3cret@example.com'}", "no user" },
		{ SLACK, "{'passwd':'s3cret'}", "no field passwd" },
		{ SLACK, "{'https://s3cret':1}", "no field of that name" },
		{ SLACK, "{'password':'s3cret'}", "of another target" },
		{ SLACK, "{'lag':'s3cret'}", "must be an integer" },
		{ SLACK, "{'lag':-1}", "at least 1" },
		{ SLACK, "{'interval':1}", "from 100ms" },
		{ SLACK, "{'station':'orders.>'}", "without wildcards" },
		{ SLACK, "{'station':'orders','triggers':['disk']}", "concern nodes" },
		{ SLACK, "{'target':'webhook'}", "needs a signing_key" },
		{ SLACK, "{'target':'webhook','signing_key':'whsec_s3cret!'}", "base64" },
		{ MAIL, "{'smtp':'smtp://me:s3cret@mail'}", "without a user" },
		{ MAIL, "{'smtp':'mail:587'}", "smtp://HOST" },
		{ MAIL, "{'to':['a@b','c@d>\\r\\nDATA']}", "recipient 2" },
		{ MAIL, "{'from':'a@b\\r\\nBcc: c@d'}", "from is not" },
		{ MAIL, "{'from':'.a@b'}", "from is not" },
		{ MAIL, "{'login':'me'}", "together" },
		{ MAIL, "{'smtp':'smtp+plain://mail','login':'me','password':'s3cret'}", "never sent without TLS" },
		{ MAIL, "{'client_secret':'s3cret'}", "needs a token_url" },
		{ OAUTH, "{'token_url':'http://id'}", "https://" },
		{ OAUTH, "{'smtp':'smtp+plain://mail'}", "never sent without TLS" },
		{ OAUTH, "{'password':'s3cret'}", "no password" },
		{ OAUTH, "{'client_secret':''}", "client_secret or refresh_token" },
		{ PAGER, "{'routing_key':'https://s3cret'}", "not a URL" },
		{ PAGER, "{'url':'https://s3cret'}", "of another target" },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct js_error e = { 0 };
		json_t *fields = json_of(cases[i].base);
		assert_true(alert_check(SLICE("a"), fields, &e));
		assert_int_equal(json_object_update_new(fields, json_of(cases[i].patch)), 0);
		assert_false(alert_check(SLICE("a"), fields, &e));
		if (!strstr(e.text, cases[i].reason) || strstr(e.text, "s3cret"))
			fail_msg("%s: %s", cases[i].patch, e.text);
		json_decref(fields);
	}
}

static void mail_servers_have_the_port_of_their_scheme(void **state)
{
	static const struct {
		const char *url, *host;
		unsigned port;
	} cases[] = { { "smtp://Mail", "mail", 587 }, { "smtps://[::1]", "::1", 465 }, { "smtp+plain://m", "m", 25 },
		{ "smtp://[::1]:80", "::1", 80 } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct alert_definition d;
		json_t *fields = json_of(MAIL);
		json_field_set(fields, "smtp", json_string(cases[i].url));
		assert_true(alert_definition_parse(&d, fields, &(struct js_error) { 0 }));
		assert_string_equal(d.origin.host, cases[i].host);
		assert_int_equal(d.origin.port, cases[i].port);
		alert_definition_deinit(&d);
	}
}

/* ---- answers of targets ---- */

static void smtp_replies_follow_the_grammar(void **state)
{
	static const struct {
		const char *text;
		enum err result;
		unsigned code;
	} cases[] = { { "250 ok\r\n", OK, 250 }, { "235\r\n", OK, 235 }, { "250-a\r\n250-\r\n250 c\n", OK, 250 },
		{ "250-a\r\n", ERR_AGAIN, 0 }, { "250 ok\r", ERR_AGAIN, 0 }, { "250-a\r\n550 b\r\n", ERR_PARSE, 0 },
		{ "2500 a\r\n", ERR_PARSE, 0 }, { "150 a\r\n", ERR_PARSE, 0 }, { "\r\n", ERR_PARSE, 0 },
		{ "HTTP/1.1 400 Bad Request\r\n", ERR_PARSE, 0 } };
	struct smtp_reply r;
	struct buf endless = { 0 };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		assert_int_equal(smtp_reply_parse(slice_of_str(cases[i].text), &r), cases[i].result);
		if (cases[i].result == OK) assert_int_equal(r.code, cases[i].code);
	}
	while (endless.n < SMTP_REPLY_BYTES_MAX) buf_append_str(&endless, "250-more\r\n");
	assert_int_equal(smtp_reply_parse(buf_slice(&endless), &r), ERR_TOO_LARGE);
	buf_deinit(&endless);
	assert_int_equal(smtp_reply_parse(SLICE("250-STARTTLS\r\n250-auth=login\r\n250 AUTH PLAINER\r\n"), &r), OK);
	assert_true(smtp_reply_offers(&r, SLICE("AUTH"), SLICE("LOGIN")));
	assert_false(smtp_reply_offers(&r, SLICE("AUTH"), SLICE("PLAIN")));
	assert_false(smtp_reply_offers(&r, SLICE("STARTTLS"), SLICE_NULL)); /* the first line is the server's name */
}

static void retry_after_is_seconds_or_a_date(void **state)
{
	static const struct {
		const char *value;
		uint64_t seconds;
	} cases[] = { { "30", 30 }, { "Thu, 01 Jan 1970 00:02:00 GMT", 20 }, { "Thu, 01 Jan 1970 00:01:00 GMT", 0 },
		{ "soon", 0 }, { "-1", 0 }, { "18446744073709551615", (uint64_t)365 * 24 * 3600 } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buf head = { 0 };
		buf_printf(&head, "HTTP/1.1 429 Slow\r\nretry-after: %s\r\n\r\n", cases[i].value);
		const struct http_fetch_result r = { .head = buf_slice(&head) };
		assert_int_equal(http_fetch_retry_after_ns(&r, SECONDS(100)), SECONDS(cases[i].seconds));
		buf_deinit(&head);
	}
}

/* ---- the ledger ---- */

struct bed {
	struct alert_definition definition;
	struct object alert;
	struct alert_state state;
	struct observation seen;
	uint64_t now_ns;
};

static int bed_open(void **state)
{
	struct bed *b = *state = NEW(struct bed);
	b->definition = (struct alert_definition) { .triggers = (1U << TRIGGER_COUNT) - 1, .quiet_ns = SECONDS(10) };
	b->alert = (struct object) { .revision = 7, .first_revision = 7 };
	alert_state_init(&b->state, &b->alert, SLICE_NULL);
	observation_init(&b->seen);
	b->seen.covered = b->definition.triggers;
	return 0;
}

static int bed_close(void **state)
{
	struct bed *b = *state;
	alert_state_deinit(&b->state);
	observation_deinit(&b->seen);
	mem_free(b);
	return 0;
}

static void bed_see_lag(struct bed *b, const char *station)
{
	observation_add(&b->seen,
		&(struct condition) { .trigger = TRIGGER_lag, .account = "A", .station = station, .text = "lag" });
}

/* Ends a check, a second after the last one. */
static void bed_expect(struct bed *b, unsigned begun, unsigned ended)
{
	b->now_ns += SECONDS(1);
	struct alert_state_moves moves = alert_state_observe(
		&b->state, &b->definition, &b->seen, (struct alert_state_clock) { b->now_ns, (int64_t)b->now_ns });
	observation_deinit(&b->seen);
	observation_init(&b->seen);
	b->seen.covered = b->definition.triggers;
	assert_int_equal(moves.begun, begun);
	assert_int_equal(moves.ended, ended);
}

static void bed_change_leader(struct bed *b)
{
	char *stored = json_dumps(b->state.fields, JSON_COMPACT);
	assert_true(strlen(stored) <= OBJECT_JSON_BYTES_MAX);
	alert_state_deinit(&b->state);
	alert_state_init(&b->state, &b->alert, slice_of_str(stored));
	free(stored);
}

static const char *bed_compose(struct bed *b, size_t allowed_count)
{
	if (alert_state_message(&b->state)) alert_state_finish(&b->state, true, "", 0);
	alert_state_compose(&b->state, json_of("{'id':'1','data':{}}"), allowed_count);
	return json_get_text(alert_state_message(&b->state), "type");
}

/* Finds the condition in so many checks, and returns the number of all changes so far. */
static size_t bed_hold(struct bed *b, enum trigger t, json_int_t metric, const char *severity, unsigned seconds)
{
	while (seconds--) {
		observation_add(&b->seen,
			&(struct condition) { .trigger = t, .text = "t", .metric = metric, .severity = severity });
		bed_expect(b, json_object_size(alert_state_conditions(&b->state)) == 0, 0);
	}
	return alert_state_change_count(&b->state);
}

static void new_dead_letters_are_reported_once_in_the_quiet_time(void **state)
{
	struct bed *b = *state;
	for (int count = 1; count <= 10; count++)
		assert_int_equal(bed_hold(b, TRIGGER_dead_letters, count, NULL, 1), 1);
	bed_change_leader(b);
	assert_int_equal(bed_hold(b, TRIGGER_dead_letters, 10, NULL, 30), 2);
	assert_int_equal(bed_hold(b, TRIGGER_dead_letters, 4, NULL, 1), 2); /* a partition changes its leader */
	assert_int_equal(bed_hold(b, TRIGGER_dead_letters, 10, NULL, 1), 2);
	assert_int_equal(bed_hold(b, TRIGGER_dead_letters, 4, NULL, 2), 2);
	assert_int_equal(bed_hold(b, TRIGGER_dead_letters, 5, NULL, 1), 3);
}

static void lag_is_reported_again_when_it_has_doubled(void **state)
{
	assert_int_equal(bed_hold(*state, TRIGGER_lag, 100, NULL, 1), 1);
	assert_int_equal(bed_hold(*state, TRIGGER_lag, 199, NULL, 30), 1);
	assert_int_equal(bed_hold(*state, TRIGGER_lag, 200, NULL, 30), 2);
}

static void flapping_severity_is_reported_once_in_the_quiet_time(void **state)
{
	for (int i = 0; i < 7; i++) {
		(void)bed_hold(*state, TRIGGER_tier, 0, "warning", 1);
		assert_int_equal(bed_hold(*state, TRIGGER_tier, 0, "critical", 1), i < 6 ? 2 : 3);
	}
}

static void condition_ends_when_two_complete_checks_miss_it(void **state)
{
	struct bed *b = *state;
	bed_see_lag(b, "orders");
	bed_expect(b, 1, 0);
	bed_change_leader(b);
	bed_expect(b, 0, 0);
	bed_see_lag(b, "orders");
	bed_expect(b, 0, 0);
	for (int i = 0; i < 3; i++) {
		b->seen.covered = 0;
		bed_expect(b, 0, 0);
	}
	for (int i = 0; i < 3; i++) {
		observation_hide_station(&b->seen, "A", "orders");
		bed_expect(b, 0, 0);
	}
	bed_expect(b, 0, 0);
	bed_expect(b, 0, 1);
	assert_string_equal(bed_compose(b, 10), "alert.firing");
	assert_string_equal(bed_compose(b, 9), "alert.resolved");
}

static void condition_begins_when_it_has_lasted_without_a_break(void **state)
{
	struct bed *b = *state;
	b->definition.for_ns = SECONDS(2);
	for (int second = 0; second < 6; second++) {
		if (second != 2) bed_see_lag(b, "orders");
		bed_expect(b, second == 5, 0);
	}
}

static void event_ends_after_the_quiet_time_also_under_a_new_leader(void **state)
{
	struct bed *b = *state;
	observation_add_event(&b->seen, &(struct condition) { .trigger = TRIGGER_schema, .text = "x" }, SECONDS(10));
	bed_expect(b, 1, 0);
	bed_change_leader(b);
	for (int second = 0; second <= 10; second++) bed_expect(b, 0, second == 10);
}

static void changes_beyond_the_rate_become_a_summary(void **state)
{
	struct bed *b = *state;
	bed_see_lag(b, "orders");
	bed_see_lag(b, "payments");
	bed_expect(b, 2, 0);
	assert_string_equal(bed_compose(b, 1), "alert.summary");
	assert_int_equal(json_array_size(json_get_field(alert_state_message(&b->state), "data.changes")), 2);
	assert_int_equal(alert_state_change_count(&b->state), 0);
}

static void one_condition_stands_for_those_without_a_place(void **state)
{
	struct bed *b = *state;
	for (int i = 0; i < 1000; i++) {
		char name[16];
		(void)snprintf(name, sizeof name, "s%d", i);
		bed_see_lag(b, name);
	}
	bed_expect(b, ALERT_STATE_CONDITIONS_MAX + 1, 0);
	assert_string_equal(bed_compose(b, 10), "alert.summary");
	assert_int_equal(json_get_number(alert_state_message(&b->state), "data.more_firing"),
		ALERT_STATE_CONDITIONS_MAX + 1 - ALERT_STATE_CHANGES_MAX);
	bed_expect(b, 0, 0);
	bed_expect(b, 0, ALERT_STATE_CONDITIONS_MAX + 1);
}

static void state_fits_an_object_with_the_longest_texts(void **state)
{
	struct bed *b = *state;
	char text[1000] = "";
	memset(text, '"', sizeof text - 1);
	for (int round = 0; round < 8; round++) {
		for (int i = 0; i < 500; i++) {
			(void)snprintf(text + sizeof text - 8, 8, "%d", i + 500 * (round / 4));
			observation_add(&b->seen, &(struct condition) { i % TRIGGER_COUNT, text, text, text, text, text,
							  text, text, text, "critical", INT64_MAX });
		}
		b->now_ns += SECONDS(5);
		(void)alert_state_observe(
			&b->state, &b->definition, &b->seen, (struct alert_state_clock) { b->now_ns, 0 });
		if (round == 1) assert_string_equal(bed_compose(b, 1), "alert.summary");
		(void)json_object_clear(b->seen.found);
	}
	assert_true(alert_state_change_count(&b->state) > 0);
	bed_change_leader(b);
}

static void new_target_is_told_what_the_former_one_refused(void **state)
{
	struct bed *b = *state;
	bed_see_lag(b, "orders");
	bed_expect(b, 1, 0);
	(void)bed_compose(b, 1);
	alert_state_finish(&b->state, false, "404", 0);
	for (unsigned is_changed = 0; is_changed < 2; is_changed++) {
		b->alert.revision += is_changed;
		bed_change_leader(b);
		bed_see_lag(b, "orders");
		bed_expect(b, 0, 0);
		assert_int_equal(alert_state_change_count(&b->state), is_changed);
	}
}

/* ---- the mail queue ---- */

static void drop_note(void *addresses, const char *address, const char *why)
{
	(void)why;
	buf_append_str(addresses, address);
}

static void bed_queue_mails(struct bed *b, const char *type, int count, int text_bytes, recipient_set waiting)
{
	json_t *to = json_of("['a','b']");
	for (int id = 0; id < count; id++) {
		json_t *message = json_pack("{s:i,s:s,s:{s:[{s:s,s:o}]}}", "id", id, "type", type, "data", "changes",
			"state", "firing", "text", json_sprintf("%*s", text_bytes, ""));
		mail_queue_add(&b->state, to, message, waiting);
		json_decref(message);
	}
	json_decref(to);
}

static void waiting_mails_follow_their_address_to_a_replaced_alert(void **state)
{
	struct bed *b = *state;
	struct buf dropped = { 0 };
	json_t *to = json_of("['b','c']");
	bed_queue_mails(b, "alert.firing", 2, 1, 3);
	bed_queue_mails(b, "alert.firing", MAIL_QUEUE_MAILS_MAX - 1, 1, 2);
	mail_queue_trim(&b->state, drop_note, &dropped);
	assert_string_equal(buf_str(&dropped), "b");
	json_field_set(b->state.fields, "has_gap", json_true());
	b->alert.revision++;
	bed_change_leader(b);
	mail_queue_readdress(&b->state, to, drop_note, &dropped);
	assert_string_equal(buf_str(&dropped), "baa");
	assert_int_equal(mail_queue_recipients(&b->state), 1);
	assert_int_equal(json_get_number(mail_queue_first(&b->state, 0), "id"), 1);
	mail_queue_readdress(&b->state, NULL, drop_note, &dropped);
	assert_int_equal(dropped.n, 3 + MAIL_QUEUE_MAILS_MAX);
	assert_null(json_object_get(b->state.fields, "mail_queue"));
	json_decref(to);
	buf_deinit(&dropped);
}

static void waiting_summaries_are_shortened_before_a_mail_is_dropped(void **state)
{
	struct bed *b = *state;
	struct buf dropped = { 0 };
	bed_queue_mails(b, "alert.summary", 10, 12000, 1);
	mail_queue_trim(&b->state, drop_note, &dropped);
	bed_change_leader(b);
	assert_int_equal(dropped.n, 0);
	assert_int_equal(json_get_number(mail_queue_first(&b->state, 0), "data.more_firing"), 1);
	bed_queue_mails(b, "alert.firing", 6, 12000, 2);
	mail_queue_trim(&b->state, drop_note, &dropped);
	bed_change_leader(b);
	assert_string_equal(buf_str(&dropped), "aaaaaaaaaab");
	buf_deinit(&dropped);
}

#define WITH_BED(test) cmocka_unit_test_setup_teardown(test, bed_open, bed_close)

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(invalid_fields_are_refused_without_their_values),
		cmocka_unit_test(mail_servers_have_the_port_of_their_scheme),
		cmocka_unit_test(smtp_replies_follow_the_grammar),
		cmocka_unit_test(retry_after_is_seconds_or_a_date),
		WITH_BED(waiting_mails_follow_their_address_to_a_replaced_alert),
		WITH_BED(waiting_summaries_are_shortened_before_a_mail_is_dropped),
		WITH_BED(new_dead_letters_are_reported_once_in_the_quiet_time),
		WITH_BED(lag_is_reported_again_when_it_has_doubled),
		WITH_BED(flapping_severity_is_reported_once_in_the_quiet_time),
		WITH_BED(condition_ends_when_two_complete_checks_miss_it),
		WITH_BED(condition_begins_when_it_has_lasted_without_a_break),
		WITH_BED(event_ends_after_the_quiet_time_also_under_a_new_leader),
		WITH_BED(changes_beyond_the_rate_become_a_summary),
		WITH_BED(one_condition_stands_for_those_without_a_place),
		WITH_BED(state_fits_an_object_with_the_longest_texts),
		WITH_BED(new_target_is_told_what_the_former_one_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
