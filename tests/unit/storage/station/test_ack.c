/* SPDX-License-Identifier: Apache-2.0 */
/* A message to a station with one replica is acknowledged when its record is durable and applied, not before. Tests
 * the complete path from the router to the PubAck, with a log that can delay its writes, and the order of admission. */
#include "check.h"

#include "group.h"
#include "sim/mem/mem_log.h"
#include "sim/sim.h"
#include "thebes/auth.h"
#include "thebes/station.h"

/* Wraps the function that passes committed entries to the owners of groups, so that a test can stop it. */
static bool apply_is_held;
/* NOLINTBEGIN(bugprone-reserved-identifier): the linker names them */
void __wrap_apply_committed(struct group *g);
void __real_apply_committed(struct group *g);
/* NOLINTEND(bugprone-reserved-identifier) */

void __wrap_apply_committed(struct group *g)
{
	if (!apply_is_held) __real_apply_committed(g);
}

struct bed {
	struct sim *sim;
	struct io *io;
	struct mem_disk *disk;
	struct diag diag;
	struct log *log;
	struct raft_groups groups;
	struct auth auth;
	struct stations stations;
	struct io_turn_hook hook;
	struct account *account;
	struct sink sink; /* receives the answers */
	struct sub sub;
	char answers[20][400];
	unsigned answer_count;
	bool closed;
	bool is_many;        /* only counts answers */
	bool heals;          /* the log accepts messages again after the first refusal */
	unsigned said_count; /* log lines about a full disk */
};

static void on_line(void *arg, enum diag_level level, const char *line, size_t n)
{
	struct bed *b = arg;
	if (level == DIAG_WARN && memmem(line, n, "the disk is almost full", 23)) b->said_count++;
}

static bool on_answer(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct bed *b = CONTAINER_OF(sink, struct bed, sink);
	(void)sub;
	if (b->is_many) {
		b->answer_count++;
		return true;
	}
	assert_true(b->answer_count < COUNT_OF(b->answers));
	if (b->heals) mem_disk_admits(b->disk, OK, OK, OK);
	if (b->heals) mem_disk_admits(b->disk, OK, OK, OK);
	if (b->heals) mem_disk_admits(b->disk, OK, OK, OK);
	(void)snprintf(b->answers[b->answer_count++], sizeof b->answers[0], "%.*s", SLICE_FMT(m->payload));
	return true;
}
static const struct sink_ops answer_ops = { .deliver = on_answer };

static void turn_end(struct io_turn_hook *h)
{
	struct bed *b = CONTAINER_OF(h, struct bed, hook);
	stations_turn_end(&b->stations);
	log_turn_end(b->log);
}

static bool no_link(void *arg, uint64_t peer, const struct slice *parts, unsigned count, enum raft_traffic traffic)
{
	(void)arg, (void)peer, (void)parts, (void)count, (void)traffic;
	return false;
}

static void on_fatal(void *arg, const char *why)
{
	(void)arg;
	fail_msg("%s", why);
}

static struct station *station(struct bed *b) { return stations_find(&b->stations, SLICE("$G"), SLICE("S")); }
static bool is_led(void *arg) { return stream_is_leader(station_stream(station(arg))); }

static void add_stream(struct bed *b, unsigned i)
{
	char name[16], config[100];
	(void)snprintf(name, sizeof name, "T%u", i);
	(void)snprintf(config, sizeof config, "{\"name\":\"T%u\",\"subjects\":[\"t%u.>\"]}", i, i);
	struct catalogue_stream row = { .group = 10 + i, .created_ns = 1, .account = SLICE("$G") };
	row.name = slice_of_str(name);
	row.config = slice_of_str(config);
	assert_int_equal(stations_add(&b->stations, &row, true), OK);
	turn_end(&b->hook);
}

static void open_bed_within(struct bed *b, const char *config, struct mem_quota *memory)
{
	char why[200];
	struct sim_node *n;
	*b = (struct bed) { .sim = sim_new(7), .sink = { &answer_ops } };
	n = sim_node_new(b->sim);
	sim_node_boot(n, NULL, NULL);
	b->io = sim_node_io(n);
	b->disk = mem_disk_new(1, 7);
	diag_init(&b->diag, DIAG_WARN, on_line, b);
	struct log_options lo = { .dir = "store", .fatal = on_fatal, .fatal_arg = &b->disk };
	assert_int_equal(log_open(b->io, &b->diag, &lo, &b->log, why, sizeof why), OK);
	raft_groups_init(&b->groups, b->io, b->log, &b->diag, &(struct raft_options) { .self = 1 },
		&(struct raft_links) { .send = no_link });
	auth_init(&b->auth, b->io, 1);
	b->account = auth_account(&b->auth, SLICE("$G"));
	assert_non_null(b->account);
	stations_init(&b->stations, b->io, &b->diag, &b->auth, &b->groups, 1);
	b->stations.memory = memory;
	auth_set_memory(&b->auth, memory);
	b->hook.turn_end = turn_end;
	io_turn_hook_add(b->io, &b->hook);
	b->sub.sink = &b->sink;
	assert_int_equal(router_subscribe(&b->account->router, &b->sub, SLICE("answer"), SLICE_NULL), OK);
	struct catalogue_stream row = { .group = 2, .created_ns = 1, .account = SLICE("$G"), .name = SLICE("S") };
	row.config = slice_of_str(config);
	assert_int_equal(stations_add(&b->stations, &row, true), OK);
	turn_end(&b->hook); /* the test does not run in the event loop, which ends turns by itself */
	assert_true(sim_run_until(b->sim, is_led, b, SECONDS(20)));
}

static void open_bed(struct bed *b, const char *config) { open_bed_within(b, config, NULL); }

static void on_closed(void *arg) { ((struct bed *)arg)->closed = true; }
static bool is_closed(void *arg) { return ((struct bed *)arg)->closed; }

static void close_bed(struct bed *b)
{
	router_unsubscribe(&b->sub);
	stations_close(&b->stations, on_closed, b);
	assert_true(sim_run_until(b->sim, is_closed, b, SECONDS(5)));
	b->closed = false;
	raft_groups_close(&b->groups, on_closed, b);
	assert_true(sim_run_until(b->sim, is_closed, b, SECONDS(5)));
	stations_deinit(&b->stations);
	raft_groups_deinit(&b->groups);
	io_turn_hook_remove(b->io, &b->hook);
	log_free(b->log);
	diag_deinit(&b->diag);
	auth_deinit(&b->auth);
	sim_free(b->sim);
	mem_disk_free(b->disk);
}

/* Publishes without ending the turn. */
static void hand_in(struct bed *b, const char *subject, const char *reply, const char *header, struct slice payload)
{
	struct msg m = { .subject = slice_of_str(subject),
		.reply = slice_of_str(reply),
		.header = header ? slice_of_str(header) : SLICE_NULL,
		.payload = payload,
		.account = b->account };
	assert_int_equal(router_publish(&b->account->router, &m), 1);
}

static void publish_with(struct bed *b, const char *subject, const char *header, const char *payload)
{
	hand_in(b, subject, "answer", header, slice_of_str(payload));
	turn_end(&b->hook);
}

static bool has_answer(void *arg) { return ((struct bed *)arg)->answer_count > 0; }

/* Publishes and waits for the only answer. */
static const char *answer_to(struct bed *b, const char *subject, const char *header)
{
	b->answer_count = 0;
	publish_with(b, subject, header, "x");
	assert_true(sim_run_until(b->sim, has_answer, b, SECONDS(5)));
	assert_int_equal(b->answer_count, 1);
	return b->answers[0];
}

static void no_ack_before_it_is_durable(void **state)
{
	struct bed b;
	struct stream_state st;
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
	mem_disk_hold(b.disk, true);
	publish_with(&b, "s.1", NULL, "one");
	publish_with(&b, "s.2", "NATS/1.0\r\nNats-Msg-Id: 2\r\n\r\n", "two");
	sim_run_for(b.sim, SECONDS(10));
	assert_int_equal(b.answer_count, 0);
	stream_state(station_stream(station(&b)), &st);
	assert_int_equal(st.msgs, 0); /* not visible to others either */
	assert_int_equal(st.last_seq, 0);
	publish_with(&b, "s.2", "NATS/1.0\r\nNats-Msg-Id: 2\r\n\r\n", "two"); /* nor a duplicate */
	sim_run_for(b.sim, SECONDS(10));
	assert_int_equal(b.answer_count, 0);
	mem_disk_hold(b.disk, false);
	sim_run_for(b.sim, SECONDS(1));
	assert_int_equal(b.answer_count, 3);
	assert_string_equal(b.answers[0], "{\"stream\":\"S\", \"seq\":1}");
	assert_string_equal(b.answers[1], "{\"stream\":\"S\", \"seq\":2}");
	assert_string_equal(b.answers[2], "{\"stream\":\"S\", \"seq\":2,\"duplicate\": true}");
	stream_state(station_stream(station(&b)), &st);
	assert_int_equal(st.msgs, 2);
	close_bed(&b);
}

/* The same with entries that are durable and committed in a group with one replica, but not applied. */
static void no_ack_before_it_is_applied(void **state)
{
	struct bed b;
	struct stream_state st;
	struct group_status is;
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
	const struct group *g = stream_group(station_stream(station(&b)));
	group_status(g, &is);
	assert_int_equal(is.member_count, 1);
	uint64_t before = is.applied;
	apply_is_held = true;
	publish_with(&b, "s.1", NULL, "one");
	publish_with(&b, "s.2", "NATS/1.0\r\nNats-Msg-Id: 2\r\n\r\n", "two");
	publish_with(&b, "s.2", "NATS/1.0\r\nNats-Msg-Id: 2\r\n\r\n", "two");
	sim_run_for(b.sim, SECONDS(10));
	group_status(g, &is);
	assert_true(is.durable > before); /* nothing else is left to write */
	assert_int_equal(is.durable, is.last);
	assert_int_equal(is.commit, is.last);
	assert_int_equal(is.applied, before);
	assert_int_equal(b.answer_count, 0);
	stream_state(station_stream(station(&b)), &st);
	assert_int_equal(st.msgs, 0);
	apply_is_held = false;
	publish_with(&b, "s.3", NULL, "three"); /* makes the group continue */
	sim_run_for(b.sim, SECONDS(1));
	assert_int_equal(b.answer_count, 4);
	assert_string_equal(b.answers[0], "{\"stream\":\"S\", \"seq\":1}");
	assert_string_equal(b.answers[2], "{\"stream\":\"S\", \"seq\":2,\"duplicate\": true}");
	assert_string_equal(b.answers[3], "{\"stream\":\"S\", \"seq\":3}");
	close_bed(&b);
}

/* The copies for other subjects of the "republish" setting are sent when a PubAck would be, and before it. */
static void no_republish_before_it_is_applied(void **state)
{
	struct bed b;
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s.>\"],\"republish\":{\"src\":\"s.1\",\"dest\":\"answer\"}}");
	apply_is_held = true;
	publish_with(&b, "s.1", NULL, "one");
	hand_in(&b, "s.1", "", NULL, SLICE("two"));
	sim_run_for(b.sim, SECONDS(10));
	assert_int_equal(b.answer_count, 0);
	apply_is_held = false;
	publish_with(&b, "s.3", NULL, "three"); /* makes the group continue */
	sim_run_for(b.sim, SECONDS(1));
	assert_int_equal(b.answer_count, 4);
	assert_string_equal(b.answers[0], "one");
	assert_string_equal(b.answers[1], "{\"stream\":\"S\", \"seq\":1}");
	assert_string_equal(b.answers[2], "two");
	assert_string_equal(b.answers[3], "{\"stream\":\"S\", \"seq\":3}");
	assert_int_equal(b.stations.publishes.live_count, 0);
	close_bed(&b);
}

/* Proves that the tests above can fail: a planted bug acknowledges messages before they are durable. */
static void early_ack_would_be_detected(void **state)
{
	struct bed b;
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
	assert_int_equal(diag_fault_set(&b.diag, SLICE("bug_ack_before_durable"), SLICE("always")), OK);
	mem_disk_hold(b.disk, true);
	publish_with(&b, "s.1", NULL, "one");
	sim_run_for(b.sim, SECONDS(1));
	assert_int_equal(b.answer_count, 1);
	mem_disk_hold(b.disk, false);
	sim_run_for(b.sim, SECONDS(1));
	close_bed(&b);
}

static void unknown_outcome_is_not_answered(void **state)
{
	struct bed b;
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
	mem_disk_hold(b.disk, true);
	publish_with(&b, "s.1", NULL, "one");
	sim_run_for(b.sim, SECONDS(1));
	mem_disk_hold(b.disk, false);
	close_bed(&b); /* ends with a message in flight or just answered, but never with an error */
	assert_true(b.answer_count == 0 || strncmp(b.answers[0], "{\"stream\"", 9) == 0);
}

/* Damage is detected while messages wait for the end of the turn. The publishers get the same error as later ones. */
static void messages_in_flight_get_the_reason_of_a_damage(void **state)
{
	struct bed b;
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
	struct group *g = stream_group(station_stream(station(&b)));
	hand_in(&b, "s.1", "answer", NULL, SLICE("x"));
	g->in_doubt = true;
	group_set_read_only(g);
	hand_in(&b, "s.1", "answer", NULL, SLICE("x"));
	turn_end(&b.hook);
	sim_run_for(b.sim, SECONDS(1));
	publish_with(&b, "s.1", NULL, "x");
	sim_run_for(b.sim, SECONDS(1));
	assert_int_equal(b.answer_count, 3);
	for (unsigned i = 0; i < 3; i++) {
		assert_non_null(strstr(b.answers[i], "\"err_code\":10077"));
		assert_non_null(strstr(b.answers[i], "is damaged and can only be read"));
	}
	close_bed(&b);
}

static void full_disk_is_logged_once_a_minute(void **state)
{
	struct bed b;
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
	mem_disk_admits(b.disk, ERR_NO_SPACE, OK, OK);
	for (unsigned i = 0; i < 3; i++) /* the error is logged once a minute */
		assert_non_null(strstr(answer_to(&b, "s.1", NULL), "\"err_code\":10047"));
	assert_int_equal(b.said_count, 1);
	mem_disk_admits(b.disk, OK, OK, OK);
	assert_string_equal(
		answer_to(&b, "s.1", NULL), "{\"stream\":\"S\", \"seq\":1}"); /* the sequence is used again */
	mem_disk_admits(b.disk, ERR_FULL, OK, OK); /* a temporary refusal: the message waits */
	b.answer_count = 0;
	publish_with(&b, "s.1", NULL, "x");
	sim_run_for(b.sim, SECONDS(2));
	assert_int_equal(b.answer_count, 0);
	mem_disk_admits(b.disk, OK, OK, OK);
	assert_true(sim_run_until(b.sim, has_answer, &b, SECONDS(5)));
	assert_string_equal(b.answers[0], "{\"stream\":\"S\", \"seq\":2}");
	close_bed(&b);
}

/* Two messages with the same id in one turn, while the log refuses to grow. Neither is stored, so neither may be
 * reported as a duplicate. */
static void duplicate_of_a_refused_message_is_refused(void **state)
{
	static const char id[] = "NATS/1.0\r\nNats-Msg-Id: a\r\n\r\n";
	struct bed b;
	struct stream_state st;
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
	mem_disk_admits(b.disk, ERR_NO_SPACE, OK, OK);
	assert_non_null(strstr(answer_to(&b, "s.1", NULL), "\"err_code\":10047"));
	b.answer_count = 0;
	hand_in(&b, "s.1", "answer", id, SLICE("x"));
	hand_in(&b, "s.1", "answer", id, SLICE("x"));
	turn_end(&b.hook);
	sim_run_for(b.sim, SECONDS(1));
	assert_int_equal(b.answer_count, 2);
	for (unsigned i = 0; i < 2; i++) assert_non_null(strstr(b.answers[i], "\"err_code\":10047"));
	stream_state(station_stream(station(&b)), &st);
	assert_int_equal(st.last_seq, 0);
	mem_disk_admits(b.disk, OK, OK, OK);
	assert_string_equal(answer_to(&b, "s.1", id), "{\"stream\":\"S\", \"seq\":1}");
	assert_string_equal(answer_to(&b, "s.1", id), "{\"stream\":\"S\", \"seq\":1,\"duplicate\": true}");
	close_bed(&b);
}

/* The second message submits the batch of the first, which is refused. The sequence that the second expects does not
 * exist then. */
static void expected_sequence_of_a_refused_message_fails(void **state)
{
	static uint8_t large[40 * 1024];
	struct bed b;
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
	mem_disk_admits(b.disk, ERR_NO_SPACE, OK, OK);
	b.heals = true;
	hand_in(&b, "s.1", "answer", NULL, slice_of(large, sizeof large));
	hand_in(&b, "s.1", "answer", "NATS/1.0\r\nNats-Expected-Last-Sequence: 1\r\n\r\n",
		slice_of(large, sizeof large));
	turn_end(&b.hook);
	sim_run_for(b.sim, SECONDS(1));
	assert_int_equal(b.answer_count, 2);
	assert_non_null(strstr(b.answers[0], "\"err_code\":10047"));
	assert_non_null(strstr(b.answers[1], "wrong last sequence: 0"));
	b.heals = false;
	assert_string_equal(answer_to(&b, "s.1", NULL), "{\"stream\":\"S\", \"seq\":1}");
	close_bed(&b);
}

/* Three batches wait for capacity and are refused. The errors for their publishers are published to the same stream,
 * and must be stored after its last message. */
static void errors_published_to_the_same_stream_are_stored(void **state)
{
	struct bed b;
	struct stream_state st;
	struct sub own = { 0 };
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
	own.sink = &b.sink;
	assert_int_equal(router_subscribe(&b.account->router, &own, SLICE("s.refused"), SLICE_NULL), OK);
	assert_string_equal(answer_to(&b, "s.1", NULL), "{\"stream\":\"S\", \"seq\":1}");
	b.answer_count = 0;
	mem_disk_admits(b.disk, ERR_FULL, OK, OK);
	for (unsigned i = 0; i < 3; i++) {
		hand_in(&b, "s.1", "s.refused", NULL, SLICE("x"));
		turn_end(&b.hook);
	}
	b.heals = true;
	mem_disk_admits(b.disk, ERR_NO_SPACE, OK, OK);
	sim_run_for(b.sim, SECONDS(1));
	assert_int_equal(b.answer_count, 3);
	for (unsigned i = 0; i < 3; i++) assert_non_null(strstr(b.answers[i], "\"err_code\":10047"));
	stream_state(station_stream(station(&b)), &st);
	assert_int_equal(st.last_seq, 4);
	assert_int_equal(st.msgs, 4);
	assert_string_equal(answer_to(&b, "s.1", NULL), "{\"stream\":\"S\", \"seq\":5}");
	router_unsubscribe(&own);
	close_bed(&b);
}

/* The last message id is that of the last stored message or of one in flight, never that of a refused one. */
static void last_id_after_a_refusal(void **state)
{
#define ID(id) "NATS/1.0\r\nNats-Msg-Id: " id "\r\n\r\n"
#define EXPECT(id) "NATS/1.0\r\nNats-Expected-Last-Msg-Id: " id "\r\n\r\n"
	struct bed b;
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
	assert_string_equal(answer_to(&b, "s.1", ID("a")), "{\"stream\":\"S\", \"seq\":1}");
	mem_disk_admits(b.disk, ERR_NO_SPACE, OK, OK);
	assert_non_null(strstr(answer_to(&b, "s.1", ID("b")), "\"err_code\":10047"));
	mem_disk_admits(b.disk, OK, OK, OK);
	assert_string_equal(answer_to(&b, "s.1", EXPECT("a")), "{\"stream\":\"S\", \"seq\":2}");
	b.answer_count = 0;
	mem_disk_hold(b.disk, true);
	publish_with(&b, "s.1", ID("c"), "x");
	publish_with(&b, "s.1", ID("d"), "x");
	mem_disk_admits(b.disk, ERR_NO_SPACE, OK, OK);
	assert_non_null(strstr(answer_to(&b, "s.1", ID("e")), "\"err_code\":10047"));
	mem_disk_admits(b.disk, OK, OK, OK);
	b.answer_count = 0;
	publish_with(&b, "s.1", EXPECT("d"), "x");
	mem_disk_hold(b.disk, false);
	sim_run_for(b.sim, SECONDS(1));
	assert_int_equal(b.answer_count, 3);
	assert_string_equal(b.answers[2], "{\"stream\":\"S\", \"seq\":5}");
	close_bed(&b);
}

static void order_of_admission(void **state)
{
#define H(lines) "NATS/1.0\r\n" lines "\r\n"
	static const struct {
		const char *header, *want;
	} cases[] = {
		{ H("Nats-Msg-Id: a\r\n"), "\"seq\":1}" },
		{ H("Nats-Expected-Stream: T\r\nNats-Msg-Id: a\r\n"), "\"err_code\":10060," },
		{ H("Nats-Msg-Id: a\r\n"), "\"seq\":1,\"duplicate\": true}" },
		{ H("Nats-Msg-Id: a\r\nNats-Msg-Id: b\r\n"), "\"seq\":1,\"duplicate\": true}" },
		{ H("Nats-Expected-Last-Subject-Sequence: 0\r\n"),
			"\"err_code\":10071,\"description\":\"wrong last sequence: 1\"" },
		{ H("Nats-Expected-Last-Sequence: 7\r\nNats-Expected-Last-Msg-Id: b\r\n"),
			"\"err_code\":10071,\"description\":\"wrong last sequence: 1\"" },
		{ H("Nats-Expected-Last-Msg-Id: b\r\n"),
			"\"err_code\":10070,\"description\":\"wrong last msg ID: a\"" },
		{ H("Nats-Expected-Last-Sequence: x\r\n"), "\"err_code\":10071" },
		{ H("Nats-Expected-Last-Subject-Sequence-Subject: s\r\n"), "\"err_code\":10193" },
		{ H("Nats-Expected-Last-Subject-Sequence: 0\r\nNats-Expected-Last-Subject-Sequence-Subject: *\r\n"),
			"sequence: 1\"" },
		{ H("Nats-Expected-Last-Subject-Sequence: 0\r\nNats-Expected-Last-Subject-Sequence-Subject: s..a\r\n"),
			"\"err_code\":10003," },
		{ H("Nats-Rollup: sub\r\n"), "\"err_code\":10111,\"description\":\"rollup not permitted\"" },
		{ H("Nats-Rollup: some\r\n"), "\"err_code\":10111" },
		{ H("X: 0123456789012345678901234567890123456789\r\n"), "\"err_code\":10054" },
		{ H("Nats-Expected-Last-Sequence: 1\r\nNats-Expected-Last-Msg-Id: a\r\n"), "\"seq\":2}" },
	};
	struct bed b;
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s\"],\"max_msg_size\":110}");
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		char header[200];
		(void)snprintf(header, sizeof header, "%s", cases[i].header);
		if (strstr(cases[i].want, "10054")) { /* a body that exceeds the limit together with its header */
			b.answer_count = 0;
			publish_with(&b, "s", header,
				"0123456789012345678901234567890123456789012345678901234567890123456789");
			assert_true(sim_run_until(b.sim, has_answer, &b, SECONDS(5)));
		} else {
			(void)answer_to(&b, "s", header);
		}
		if (!strstr(b.answers[0], cases[i].want)) fail_msg("%s: %s", cases[i].header, b.answers[0]);
	}
	close_bed(&b);
}

static void headers_have_65535_bytes_at_the_most(void **state)
{
	static char header[UINT16_MAX + 2];
	struct bed b;
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s\"]}");
	for (size_t n = UINT16_MAX + 1; n >= UINT16_MAX; n--) {
		memset(header, 'x', n);
		memcpy(header, "NATS/1.0\r\nA:", 12);
		memcpy(header + n - 4, "\r\n\r\n", 5);
		assert_non_null(
			strstr(answer_to(&b, "s", header), n == UINT16_MAX ? "\"seq\":1}" : "\"err_code\":10097"));
	}
	sim_run_for(b.sim, SECONDS(1)); /* the log still writes */
	close_bed(&b);
}

/* Also if nothing was applied since, which would remove old ids. */
static void message_id_expires_with_the_duplicate_window(void **state)
{
	static const char id[] = "NATS/1.0\r\nNats-Msg-Id: a\r\n\r\n";
	struct bed b;
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s\"],\"duplicate_window\":2000000000}");
	assert_string_equal(answer_to(&b, "s", id), "{\"stream\":\"S\", \"seq\":1}");
	sim_run_for(b.sim, MILLIS(1900));
	assert_string_equal(answer_to(&b, "s", id), "{\"stream\":\"S\", \"seq\":1,\"duplicate\": true}");
	sim_run_for(b.sim, MILLIS(200));
	assert_string_equal(answer_to(&b, "s", id), "{\"stream\":\"S\", \"seq\":2}");
	close_bed(&b);
}

/* A refused message does not replace the older one, whose bytes still count. */
static void limits_after_a_refusal(void **state)
{
	struct bed b;
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s.*\"],\"discard\":\"new\",\"max_msgs\":2,\"max_msgs_per_"
		     "subject\":1}");
	assert_string_equal(answer_to(&b, "s.1", NULL), "{\"stream\":\"S\", \"seq\":1}");
	mem_disk_admits(b.disk, ERR_NO_SPACE, OK, OK);
	assert_non_null(strstr(answer_to(&b, "s.1", NULL), "\"err_code\":10047"));
	mem_disk_admits(b.disk, OK, OK, OK);
	assert_string_equal(answer_to(&b, "s.2", NULL), "{\"stream\":\"S\", \"seq\":2}");
	assert_non_null(strstr(answer_to(&b, "s.3", NULL), "maximum messages exceeded"));
	close_bed(&b);
}

/* A message without interest is not stored, so it does not count for the stream or the account. */
static void message_without_interest_ignores_limits(void **state)
{
	struct station_limits l = station_no_limits;
	struct bed b;
	(void)state;
	open_bed(&b,
		"{\"name\":\"S\",\"subjects\":[\"s\"],\"retention\":\"interest\",\"discard\":\"new\",\"max_bytes\":1}");
	l.max_store = 1;
	stations_limit(&b.stations, b.auth.global, &l);
	assert_string_equal(answer_to(&b, "s", NULL), "{\"stream\":\"S\", \"seq\":1}");
	close_bed(&b);
}

static void limit_of_0_streams_means_no_limit(void **state)
{
	struct station_limits l = station_no_limits;
	struct stream_config c;
	struct js_error e;
	struct bed b;
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s\"]}");
	l.max_streams = l.max_consumers = 0;
	stations_limit(&b.stations, b.auth.global, &l);
	assert_true(stream_config_parse(&c, SLICE("{\"name\":\"T\",\"max_consumers\":7}"), &e));
	assert_true(stations_may_have(&b.stations, b.auth.global, &c, true, 0, 0, &e));
	stream_config_deinit(&c);
	close_bed(&b);
}

/* Many streams whose log accepts nothing, each far below its own limit for deferred messages. Together they must not
 * exceed the limit of the node. Further messages are refused, until the log continues. */
static void deferred_messages_are_limited_for_the_node(void **state)
{
	enum { STREAMS = 12, CHECKPOINTS = 40, BYTES = 16 * 1024, LIMIT = 2 * 1024 * 1024 };
	static char payload[BYTES + 1];
	struct mem_quota memory = { .limit_bytes = LIMIT };
	struct bed b;
	(void)state;
	memset(payload, 'x', BYTES);
	open_bed_within(&b, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}", &memory);
	for (unsigned i = 0; i < STREAMS; i++) add_stream(&b, i);
	sim_run_for(b.sim, SECONDS(20)); /* all have a leader */
	mem_disk_hold(b.disk, true);
	unsigned refused = 0;
	for (unsigned n = 0; n < CHECKPOINTS * STREAMS; n++) {
		char subject[16];
		b.answer_count = 0;
		(void)snprintf(subject, sizeof subject, "t%u.a", n % STREAMS);
		publish_with(&b, subject, NULL, payload);
		refused += b.answer_count; /* only errors are sent at once */
		if (b.answer_count) assert_non_null(strstr(b.answers[0], "\"err_code\":10023"));
	}
	assert_true(memory.peak_bytes <= LIMIT);
	assert_in_range(CHECKPOINTS * STREAMS - refused, LIMIT / 2 / BYTES, LIMIT / BYTES);
	assert_true(mem_quota_is_full(&memory) || memory.used_bytes + 2 * BYTES > LIMIT);
	b.is_many = true;
	b.answer_count = 0;
	mem_disk_hold(b.disk, false);
	sim_run_for(b.sim, SECONDS(5));
	assert_int_equal(b.answer_count, CHECKPOINTS * STREAMS - refused); /* all accepted messages are stored */
	assert_int_equal(memory.used_bytes, 0);
	b.is_many = false;
	assert_non_null(strstr(answer_to(&b, "t0.a", NULL), "\"seq\":"));
	close_bed(&b);
}

static void large_messages_take_only_half_of_the_budget(void **state)
{
	enum { BYTES = 100 * 1000, LIMIT = 20 * BYTES };
	static char payload[BYTES + 1];
	struct mem_quota memory = { .limit_bytes = LIMIT };
	struct bed b;
	(void)state;
	memset(payload, 'x', BYTES);
	open_bed_within(&b, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}", &memory);
	mem_disk_hold(b.disk, true);
	while (b.answer_count == 0) publish_with(&b, "s.a", NULL, payload); /* only errors are sent at once */
	assert_non_null(strstr(b.answers[0], "\"err_code\":10023"));
	assert_in_range(memory.used_bytes, LIMIT / 2, LIMIT / 2 + 2 * BYTES);

	b.answer_count = 0;
	publish_with(&b, "s.a", NULL, "small");
	assert_int_equal(b.answer_count, 0);

	b.is_many = true;
	mem_disk_hold(b.disk, false);
	sim_run_for(b.sim, SECONDS(5));
	assert_int_equal(memory.used_bytes, 0);
	close_bed(&b);
}

/* A pattern is compared with all subjects, which costs as much as delivering a message to as many clients. */
static void pattern_search_counts_as_work(void **state)
{
	enum { SUBJECTS = 1000 };
	struct bed b;
	char subject[20];
	(void)state;
	open_bed(&b, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
	for (unsigned i = 0; i < SUBJECTS; i++) {
		(void)snprintf(subject, sizeof subject, "s.%u", i);
		(void)answer_to(&b, subject, NULL);
	}
	uint64_t before = b.account->router.stats.work;
	(void)answer_to(&b, "s.1", "NATS/1.0\r\nNats-Expected-Last-Subject-Sequence: 1\r\n\r\n");
	assert_true(b.account->router.stats.work - before < 50); /* storing a message counts, too */
	(void)answer_to(&b, "s.1",
		"NATS/1.0\r\nNats-Expected-Last-Subject-Sequence: 1\r\nNats-Expected-Last-Subject-Sequence-Subject: "
		"s.*\r\n\r\n");
	assert_true(b.account->router.stats.work - before >= SUBJECTS);
	close_bed(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(no_ack_before_it_is_durable),
		cmocka_unit_test(no_ack_before_it_is_applied),
		cmocka_unit_test(no_republish_before_it_is_applied),
		cmocka_unit_test(early_ack_would_be_detected),
		cmocka_unit_test(unknown_outcome_is_not_answered),
		cmocka_unit_test(messages_in_flight_get_the_reason_of_a_damage),
		cmocka_unit_test(full_disk_is_logged_once_a_minute),
		cmocka_unit_test(duplicate_of_a_refused_message_is_refused),
		cmocka_unit_test(expected_sequence_of_a_refused_message_fails),
		cmocka_unit_test(errors_published_to_the_same_stream_are_stored),
		cmocka_unit_test(last_id_after_a_refusal),
		cmocka_unit_test(order_of_admission),
		cmocka_unit_test(headers_have_65535_bytes_at_the_most),
		cmocka_unit_test(message_id_expires_with_the_duplicate_window),
		cmocka_unit_test(limits_after_a_refusal),
		cmocka_unit_test(message_without_interest_ignores_limits),
		cmocka_unit_test(limit_of_0_streams_means_no_limit),
		cmocka_unit_test(deferred_messages_are_limited_for_the_node),
		cmocka_unit_test(large_messages_take_only_half_of_the_budget),
		cmocka_unit_test(pattern_search_counts_as_work),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
