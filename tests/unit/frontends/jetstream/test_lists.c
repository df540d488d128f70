/* SPDX-License-Identifier: Apache-2.0 */
/* Requests about all streams or consumers: their answers, and how many of them each one visits. */
#include "sim/node/node_fixture.h"
#include "thebes/stream.h"
#include "thebes/wire.h"

enum { STREAMS = 120, CONSUMERS = 100 };

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker names them */
void __wrap_stream_state(const struct stream *s, struct stream_state *out);
void __real_stream_state(const struct stream *s, struct stream_state *out);
bool __wrap_subject_overlaps(struct slice a, struct slice b);
bool __real_subject_overlaps(struct slice a, struct slice b);
/* NOLINTEND(bugprone-reserved-identifier) */

static unsigned state_count, comparison_count;

void __wrap_stream_state(const struct stream *s, struct stream_state *out)
{
	state_count++;
	__real_stream_state(s, out);
}

bool __wrap_subject_overlaps(struct slice a, struct slice b)
{
	comparison_count++;
	return __real_subject_overlaps(a, b);
}

/* Creates S000… on tenant.N.a and tenant.N.b.>, in another order than that of their names. */
static void streams_create(struct bed *b)
{
	char subject[64], body[160];
	for (unsigned i = 0; i < STREAMS; i++) {
		const unsigned n = i * 7 % STREAMS;
		(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.CREATE.S%03u", n);
		(void)snprintf(body, sizeof body,
			"{\"name\":\"S%03u\",\"subjects\":[\"tenant.%u.a\",\"tenant.%u.b.>\"]}", n, n, n);
		bed_ask_for(b, subject, body, "\"created\"");
	}
}

static void names_are_paged_and_found_by_subject(void **state)
{
	static const struct {
		const char *request, *total, *streams;
		bool is_narrow;
	} cases[] = {
		{ "", "\"total\":120,", "[\"S000\",\"S001\",", true },
		{ "{\"offset\":118}", "\"total\":120,", "[\"S118\",\"S119\"]", true },
		{ "{\"offset\":500}", "\"total\":120,\"offset\":120,", "\"streams\":null", true },
		{ "{\"subject\":\"tenant.7.b.x\"}", "\"total\":1,", "[\"S007\"]", true },
		{ "{\"subject\":\"tenant.7.>\"}", "\"total\":1,", "[\"S007\"]", true },
		{ "{\"subject\":\"*.7.*\",\"offset\":1}", "\"total\":1,", "\"streams\":null", true },
		{ "{\"subject\":\"tenant.7.c\"}", "\"total\":0,", "\"streams\":null", true },
		{ "{\"subject\":\"tenant.*.a\",\"offset\":118}", "\"total\":120,", "[\"S118\",\"S119\"]", false },
		{ "{\"subject\":\">\"}", "\"total\":120,", "[\"S000\",\"S001\",", false },
	};
	struct bed b;
	(void)state;
	bed_open_with_slots(&b, 16);
	streams_create(&b);
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		comparison_count = 0;
		bed_ask_for(&b, "$JS.API.STREAM.NAMES", cases[i].request, cases[i].total);
		if (cases[i].is_narrow) assert_in_range(comparison_count, 0, STREAMS / 4);
		bed_ask_for(&b, "$JS.API.STREAM.NAMES", cases[i].request, cases[i].streams);
	}
	bed_ask_for(&b, "$JS.API.STREAM.LIST", "{\"offset\":20}", "\"streams\":[{\"config\":{\"name\":\"S020\"");

	bed_ask_for(&b, "$JS.API.STREAM.UPDATE.S007", "{\"name\":\"S007\",\"subjects\":[\"other\"]}", "\"other\"");
	bed_ask_for(&b, "$JS.API.STREAM.NAMES", "{\"subject\":\"tenant.7.>\"}", "\"total\":0,");
	bed_ask_for(&b, "$JS.API.STREAM.NAMES", "{\"subject\":\"other\"}", "[\"S007\"]");
	bed_ask_for(&b, "$JS.API.STREAM.DELETE.S118", "", "success");
	bed_ask_for(&b, "$JS.API.STREAM.NAMES", "{\"offset\":117}", "[\"S117\",\"S119\"]");
	bed_close(&b);
}

static void usage_follows_changes_and_visits_only_them(void **state)
{
	struct bed b;
	(void)state;
	bed_open_with_slots(&b, 16);
	streams_create(&b);
	bed_make(&b, ",\"max_bytes\":5000", "");
	bed_ask_for(&b, "$JS.API.INFO", "",
		"\"storage\":0,\"reserved_memory\":0,\"reserved_storage\":5000,\"streams\":121,\"consumers\":1,");

	bed_ask_for(&b, "s.a", "x", "\"seq\":1");
	bed_ask_for(&b, "tenant.1.a", "x", "\"seq\":1");
	state_count = 0;
	bed_ask_for(&b, "$JS.API.INFO", "", "\"storage\":75,");
	assert_in_range(state_count, 2, STREAMS / 4);

	bed_restart(&b);
	bed_ask_for(&b, "$JS.API.INFO", "",
		"\"storage\":75,\"reserved_memory\":0,\"reserved_storage\":5000,\"streams\":121,\"consumers\":1,");
	bed_ask_for(&b, "$JS.API.STREAM.PURGE.S001", "", "\"purged\":1");
	bed_ask_for(&b, "$JS.API.INFO", "", "\"storage\":34,");
	bed_ask_for(&b, "$JS.API.STREAM.DELETE.S", "", "success");
	bed_ask_for(&b, "$JS.API.INFO", "",
		"\"storage\":0,\"reserved_memory\":0,\"reserved_storage\":0,\"streams\":120,\"consumers\":0,");
	bed_close(&b);
}

static void worker_create(struct bed *b, const char *name, const char *filter, const char *want)
{
	char subject[80], body[200];
	(void)snprintf(subject, sizeof subject, "$JS.API.CONSUMER.DURABLE.CREATE.S.%s", name);
	(void)snprintf(body, sizeof body,
		"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"%s\",\"ack_policy\":\"explicit\",\"filter_"
		"subject\":\"%s\"}}",
		name, filter);
	bed_ask_for(b, subject, body, want);
}

static void filters_of_a_work_queue_are_not_compared_with_all(void **state)
{
	struct bed b;
	char name[16], filter[32];
	(void)state;
	bed_open_with_slots(&b, 16);
	bed_make(&b, ",\"retention\":\"workqueue\",\"max_consumers\":101", NULL);
	for (unsigned i = 0; i < CONSUMERS; i++) {
		(void)snprintf(name, sizeof name, "C%02u", i * 7 % CONSUMERS);
		(void)snprintf(filter, sizeof filter, "s.%u.*", i * 7 % CONSUMERS);
		comparison_count = 0;
		worker_create(&b, name, filter, "\"created\"");
		assert_in_range(comparison_count, 0, CONSUMERS / 4);
	}
	bed_ask_for(&b, "$JS.API.CONSUMER.NAMES.S", "{\"offset\":98}", "\"consumers\":[\"C98\",\"C99\"]");

	bed_restart(&b);
	worker_create(&b, "X", "s.5.a", "10100");
	worker_create(&b, "X", "s.*.a", "10100");
	worker_create(&b, "X", "", "10099");
	worker_create(&b, "C05", "s.6.a", "10100");
	worker_create(&b, "C05", "s.5.b", "\"created\"");
	worker_create(&b, "X", "s.5.a", "\"created\"");
	worker_create(&b, "Y", "s.y", "10026");
	bed_ask_for(&b, "$JS.API.CONSUMER.DELETE.S.C06", "", "success");
	worker_create(&b, "Y", "s.6.a", "\"created\"");
	bed_close(&b);
}

static void a_list_of_queues_reads_no_other_stream(void **state)
{
	struct bed b;
	(void)state;
	bed_open_with_slots(&b, 16);
	streams_create(&b);
	bed_ask_for(&b, "$JS.API.STREAM.CREATE.plain$1", "{\"name\":\"plain$1\",\"subjects\":[\"plain$1.>\"]}",
		"\"created\"");
	bed_ask_for(&b, "$JS.API.STREAM.CREATE.q$1",
		"{\"name\":\"q$1\",\"subjects\":[\"q$1.>\"],\"retention\":\"interest\","
		"\"metadata\":{\"thebes.needs_group\":\"on\"}}",
		"\"created\"");
	bed_ask_for(&b, "$JS.API.STREAM.CREATE.q$2", "{\"name\":\"q$2\",\"subjects\":[\"q$2.>\"]}", "\"created\"");

	bed_ask_for(&b, "$JS.API.STREAM.LIST", "{\"thebes_queues\":true}", "\"total\":2,");
	state_count = 0;
	bed_ask_for(&b, "$JS.API.THEBES.STATION.QUEUE_LIST", "", "\"partitions\":2,");
	assert_in_range(state_count, 1, STREAMS / 4);
	bed_close(&b);
}

static void a_list_of_copies_has_only_streams_with_origins(void **state)
{
	struct bed b;
	(void)state;
	bed_open_with_slots(&b, 16);
	bed_ask_for(&b, "$JS.API.STREAM.CREATE.o", "{\"name\":\"o\"}", "\"created\"");
	bed_ask_for(&b, "$JS.API.STREAM.CREATE.m", "{\"name\":\"m\",\"mirror\":{\"name\":\"o\"}}", "\"created\"");
	bed_ask_for(&b, "$JS.API.STREAM.CREATE.s", "{\"name\":\"s\",\"sources\":[{\"name\":\"o\"}]}", "\"created\"");

	bed_ask_for(&b, "$JS.API.STREAM.LIST", "{\"thebes_copies\":true}", "\"total\":2,");
	bed_close(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(names_are_paged_and_found_by_subject),
		cmocka_unit_test(a_list_of_queues_reads_no_other_stream),
		cmocka_unit_test(a_list_of_copies_has_only_streams_with_origins),
		cmocka_unit_test(usage_follows_changes_and_visits_only_them),
		cmocka_unit_test(filters_of_a_work_queue_are_not_compared_with_all),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
