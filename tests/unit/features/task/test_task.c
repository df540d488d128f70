/* SPDX-License-Identifier: Apache-2.0 */
/* Tasks follow their objects and their users. The pump here copies the stream S into T; a payload is its own output. */
#include "sim/node/node_fixture.h"
#include "thebes/origin_writer.h"
#include "thebes/pump.h"

static struct bed bed;
static struct buf events;
static uint64_t generation, epoch;

static struct node *node(void) { return server_node(&bed.w); }

static bool any_check(struct slice name, const struct json_t *fields, struct js_error *e)
{
	(void)name;
	(void)fields;
	(void)e;
	return true;
}

static void note_start(struct task *t, const struct object *o)
{
	buf_printf(&events, "start %.*s %.*s;", SLICE_FMT(t->name), SLICE_FMT(o->json));
}

static void note_stop(struct task *t) { buf_printf(&events, "stop %.*s;", SLICE_FMT(t->name)); }

struct copy {
	struct pump *pump;
	struct origin_writer writer;
	size_t count; /* of the batch */
};

static void copy_on_written(struct origin_writer *w)
{
	struct copy *c = w->task->state;
	if (w->state != WRITER_IDLE) {
		task_pause(w->task, "it cannot write to stream T: %s", w->error.text);
		return;
	}
	for (size_t i = 0; i < c->count; i++) pump_end(c->pump, i, SLICE_NULL);
	pump_next(c->pump);
}

static void copy_handle(struct task *t, struct pump *p, const struct pump_msg *msgs, size_t count)
{
	struct copy *c = t->state;
	(void)p;
	c->count = count;
	for (size_t i = 0; i < count; i++)
		origin_writer_add(&c->writer, msgs[i].seq,
			&(struct origin_output) { .subject = SLICE("t"), .payload = msgs[i].payload });
	origin_writer_run(&c->writer);
}

static void copy_streams(const struct stations *stations, const struct object *o, struct buf *names)
{
	(void)stations;
	(void)o;
	buf_append_str(names, "S\n");
}

static void copy_start(struct task *t, const struct object *o)
{
	struct copy *c = t->state;
	c->pump = pump_new(t, &(struct pump_options) { .consumer = o->name, .handle = copy_handle, .epoch = epoch });
	c->writer = (struct origin_writer) { .task = t, .generation = generation, .changed = copy_on_written };
	origin_writer_init(&c->writer, SLICE("T"), (struct origin) { o->name, station_group(task_station(t)) });
}

static void copy_stop(struct task *t)
{
	struct copy *c = t->state;
	origin_writer_deinit(&c->writer);
	pump_free(c->pump);
}

static void kinds_add(void)
{
	static const struct object_kind objects[] = { { .name = "note", .check = any_check, .secrets = "" },
		{ .name = "copy", .check = any_check, .secrets = "" } };
	static const struct task_kind tasks[] = { { "note", NULL, NULL, 0, note_start, note_stop, NULL, false, false },
		{ "copy", copy_streams, NULL, sizeof(struct copy), copy_start, copy_stop, NULL, false, false } };
	for (size_t i = 0; i < COUNT_OF(tasks); i++) {
		object_kind_add(node()->jetstream.catalogue, &objects[i]);
		tasks_add_kind(node()->tasks, &tasks[i]);
	}
}

static void on_turn(struct io_timer *t) { (void)t; }

/* Longer than a pause and a redelivery. */
static void run(void)
{
	struct io_timer turn = { .fire = on_turn };
	io_timer_start(node()->io, &turn, 0);
	sim_run_for(bed.w.s, SECONDS(6));
	assert_true(peer_poll(&bed.p));
}

static void on_changed(struct object_req *r) { assert_int_equal(r->result, OK); }

/* Without `json` it deletes the object. */
static void change(const char *kind, const char *json, const char *user)
{
	struct object_req r = { .done = on_changed };
	const struct object_change c = { slice_of_str(kind), SLICE("$G"), SLICE("x"), slice_of_str(json),
		slice_of_str(user), OBJECT_ANY_REVISION };
	(json ? object_put : object_delete)(node()->jetstream.catalogue, &c, &r);
	run();
}

static void configure(const char *user, const char *denied)
{
	struct slice deny = slice_of_str(denied);
	const struct auth_permissions_conf permissions = { .publish = { .deny = &deny, .deny_count = 1 } };
	const struct auth_user_conf conf = { slice_of_str(user), SLICE("password"), .permissions = &permissions };
	struct buf why = { 0 };
	assert_int_equal(
		auth_configure(&node()->auth, &(struct auth_conf) { .users = &conf, .user_count = 1 }, &why), OK);
	local_clients_check_users(&node()->locals);
}

static void expect_problem(const char *text)
{
	const struct task *t = tasks_find(node()->tasks, "copy", SLICE("$G"), SLICE("x"), SLICE("S"));
	assert_non_null(t);
	struct buf problem = { 0 };
	buf_append_slice(&problem, buf_slice(&t->problem));
	if (*text ? !strstr(buf_str(&problem), text) : problem.n > 0) fail_msg("the trouble is: %s", buf_str(&problem));
	buf_deinit(&problem);
}

static void send_input(const char *payload) { bed_ask_for(&bed, "s.a", payload, "\"stream\":\"S\""); }
static uint64_t outputs(void) { return bed_number(&bed, "$JS.API.STREAM.INFO.T", "last_seq"); }
static uint64_t unacknowledged(void)
{
	return bed_number(&bed, "$JS.API.CONSUMER.INFO.S.x", "num_ack_pending") +
	       bed_number(&bed, "$JS.API.CONSUMER.INFO.S.x", "num_pending");
}

static int story_open(void **state)
{
	(void)state;
	generation = 1;
	bed_open(&bed);
	kinds_add();
	bed_make(&bed, ",\"metadata\":{\"thebes.dead_letters\":\"on\"}", NULL);
	bed_ask_for(&bed, "$JS.API.STREAM.CREATE.T", "{\"name\":\"T\",\"subjects\":[\"t\"],\"max_msg_size\":100}",
		"did_create");
	return 0;
}

static int story_close(void **state)
{
	(void)state;
	bed_close(&bed);
	buf_deinit(&events);
	return 0;
}

static void a_task_runs_while_its_object_exists(void **state)
{
	(void)state;
	change("note", "{\"a\":1}", "");
	CHECK_BUF(&events, "start x {\"a\":1};");
	change("note", "{\"a\":2}", "");
	CHECK_BUF(&events, "stop x;start x {\"a\":2};");
	bed_restart(&bed);
	kinds_add();
	run();
	CHECK_BUF(&events, "stop x;start x {\"a\":2};");
	change("note", NULL, "");
	CHECK_BUF(&events, "stop x;");
}

static void inputs_are_written_once_in_each_generation(void **state)
{
	(void)state;
	for (unsigned i = 0; i < 300; i++) send_input("m");
	change("copy", "{}", "");
	assert_int_equal(outputs(), 300);
	assert_int_equal(unacknowledged(), 0);
	epoch++; /* the consumer is created again, and repeats everything */
	change("copy", "{}", "");
	assert_int_equal(outputs(), 300);
	assert_int_equal(unacknowledged(), 0);
	generation = 2;
	epoch++;
	change("copy", "{}", "");
	assert_int_equal(outputs(), 600);
}

static void only_the_pump_uses_its_consumer_which_ends_with_the_object(void **state)
{
	static const char *const requests[][2] = { { "$JS.API.CONSUMER.DELETE.S.x", "" },
		{ "$JS.API.CONSUMER.PAUSE.S.x", "{\"pause_until\":\"2100-01-01T00:00:00Z\"}" },
		{ "$JS.API.CONSUMER.RESET.S.x", "" },
		{ "$JS.API.THEBES.CONSUMER.RESET.S.x", "{\"deliver_policy\":\"new\"}" },
		{ "$JS.API.CONSUMER.CREATE.S.x", "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"x\"}}" } };
	(void)state;
	change("copy", "{}", "");
	for (size_t i = 0; i < COUNT_OF(requests); i++) bed_ask_for(&bed, requests[i][0], requests[i][1], "15703");
	change("copy", NULL, "");
	bed_ask_for(&bed, "$JS.API.CONSUMER.INFO.S.x", "", "consumer not found");
}

static void lost_rights_pause_a_task_and_nothing_is_acknowledged(void **state)
{
	static const struct {
		const char *user, *denied, *problem;
	} losses[] = { { "ann", "t", "cannot write to stream T" },
		{ "ann", "$JS.ACK.>", "user ann is not allowed to publish to $JS.ACK.S.x." },
		{ "ann", "$JS.API.CONSUMER.>", "user ann is not allowed to publish to $JS.API.CONSUMER.CREATE.S.x" },
		{ "bob", "other", "\"ann\", who changed it last" } };
	(void)state;
	configure("ann", "other");
	change("copy", "{}", "ann");
	for (size_t i = 0; i < COUNT_OF(losses); i++) {
		configure(losses[i].user, losses[i].denied);
		send_input("m");
		run();
		expect_problem(losses[i].problem);
		assert_int_equal(outputs(), i);
		assert_int_equal(unacknowledged(), 1);
		configure("ann", "other");
		run();
		expect_problem("");
		assert_int_equal(outputs(), i + 1);
		assert_int_equal(unacknowledged(), 0);
	}
	configure("bob", "other");
	change("copy", "{}", "bob");
	send_input("m");
	run();
	assert_int_equal(outputs(), COUNT_OF(losses) + 1);
}

#define STORY(name) cmocka_unit_test_setup_teardown(name, story_open, story_close)

int main(void)
{
	const struct CMUnitTest tests[] = {
		STORY(a_task_runs_while_its_object_exists),
		STORY(inputs_are_written_once_in_each_generation),
		STORY(only_the_pump_uses_its_consumer_which_ends_with_the_object),
		STORY(lost_rights_pause_a_task_and_nothing_is_acknowledged),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
