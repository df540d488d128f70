/* SPDX-License-Identifier: Apache-2.0 */
/* Lists in pages, against a model of the JetStream API whose streams and consumers change between two pages. */
#include <stdlib.h>

#include "check.h"
#include "thebes/station_requests.h"

struct model {
	json_t *streams;     /* name -> an object whose keys are the names of its consumers */
	const char *denied;  /* a prefix of subjects; may be NULL */
	size_t info_count;   /* of the consumers that CONSUMER.LIST has returned */
	size_t page_entries; /* the most in one page */
};

static void model_add(struct model *m, const char *stream, const char *prefix, unsigned count)
{
	if (!json_object_get(m->streams, stream)) json_field_set(m->streams, stream, json_object());
	for (unsigned i = 0; i < count; i++) {
		char name[64];
		(void)snprintf(name, sizeof name, "%s%05u", prefix, i);
		json_field_set(json_object_get(m->streams, stream), name, json_true());
	}
}

static void model_add_stations(struct model *m, char letter, unsigned count, unsigned partitions, unsigned groups)
{
	for (unsigned i = 0; i < count * partitions; i++) {
		char name[64];
		(void)snprintf(name, sizeof name, "%c%04u$%u", letter, i / partitions, i % partitions + 1);
		model_add(m, name, "g", groups);
	}
}

static void model_remove(json_t *object, char letter)
{
	const char *key;
	json_t *value;
	void *next;
	json_object_foreach_safe(object, next, key, value) if (*key == letter)(void) json_object_del(object, key);
}

static json_t *stream_info_new(const struct model *m, const char *stream)
{
	json_t *consumers = json_object_get(m->streams, stream);
	if (!consumers) return station_error_new(JS_STREAM_NOT_FOUND, NULL);
	json_t *info = json_pack("{s:{s:s,s:s},s:{s:i}}", "config", "name", stream, "retention",
		*stream == 'q' ? "interest" : "limits", "state", "consumer_count", (int)json_object_size(consumers));
	config_set_metadata(json_object_get(info, "config"), "thebes.needs_group", "on");
	return info;
}

static int name_compare(const void *a, const void *b) { return strcmp(*(char *const *)a, *(char *const *)b); }

/* `stream` is NULL for the list of streams. */
static json_t *model_list(struct model *m, const char *stream, bool has_names, size_t offset)
{
	json_t *all = stream ? json_object_get(m->streams, stream) : m->streams, *page = json_array();
	const char **names = mem_alloc((json_object_size(all) + 1) * sizeof *names);
	size_t count = 0;
	for (void *at = json_object_iter(all); at; at = json_object_iter_next(all, at))
		names[count++] = json_object_iter_key(at);
	qsort(names, count, sizeof *names, name_compare);

	for (size_t i = offset; i < count && i - offset < (has_names ? 1024U : 256U); i++) {
		m->info_count += stream && !has_names;
		(void)json_array_append_new(
			page, has_names ? json_string(names[i])
			      : !stream ? stream_info_new(m, names[i])
					: json_pack("{s:s,s:s,s:{s:s},s:i}", "name", names[i], "stream_name", stream,
						  "config", "durable_name", names[i], "num_pending", 1));
	}
	mem_free(names);
	return json_pack("{s:i,s:o}", "total", (int)count, stream ? "consumers" : "streams", page);
}

static json_t *model_answer(struct model *m, struct operation_call *call)
{
	const char *subject = buf_str(&call->subject), *last = strrchr(subject, '.') + 1;
	const struct slice s = slice_of_str(subject);
	if (m->denied && slice_has_prefix(s, slice_of_str(m->denied))) return station_error_new(JS_STATION_DENIED, "");
	if (slice_has_prefix(s, SLICE("STREAM.INFO."))) return stream_info_new(m, last);
	if (slice_has_prefix(s, SLICE("STREAM.MSG.GET."))) return station_error_new(JS_NO_MESSAGE, NULL);
	return model_list(m, slice_has_prefix(s, SLICE("CONSUMER.")) ? last : NULL, strstr(subject, "NAMES") != NULL,
		json_get_count(call->body, "offset"));
}

static json_t *model_run(struct model *m, enum station_request request, json_t *body)
{
	struct operation *op = station_operation_new(request, body);
	for (struct operation_call *call; (call = operation_next(op)) != NULL;)
		operation_answer(op, call, model_answer(m, call), 0);
	json_t *result = json_incref(operation_result(op));
	operation_free(op);
	assert_string_equal(json_get_text(result, "error.description"), "");
	return result;
}

/* Returns the entries of all pages by "STATION GROUP", or by the queue. `change` runs after the second page. */
static json_t *model_follow(
	struct model *m, enum station_request request, const char *station, void (*change)(struct model *m))
{
	json_t *all = json_object(), *page = NULL;
	for (unsigned number = 1; !page || json_get_field(page, "next"); number++) {
		json_t *body = json_pack("{s:s*,s:O*}", "station", station, "cursor", json_get_field(page, "next"));
		json_decref(page);
		page = model_run(m, request, body);
		json_t *entries = json_get_field(page, station_list_key(request));
		m->page_entries = size_max(m->page_entries, json_array_size(entries));
		for (size_t i = 0; i < json_array_size(entries); i++) {
			json_t *e = json_array_get(entries, i);
			char key[128];
			(void)snprintf(key, sizeof key, "%s%s %s", json_get_text(e, "station"),
				json_get_text(e, "queue"), json_get_text(e, "group"));
			assert_null(json_object_get(all, key));
			(void)json_object_set(all, key, e);
		}
		if (number == 2 && change) change(m);
	}
	json_decref(page);
	return all;
}

/* Returns the number of entries whose key has the text, and which have the value. */
static size_t entries_count(json_t *all, const char *text, const char *member, long long value)
{
	size_t count = 0;
	for (void *at = json_object_iter(all); at; at = json_object_iter_next(all, at))
		count += strstr(json_object_iter_key(at), text) &&
			 json_get_number(json_object_iter_value(at), member) == value;
	return count;
}

static int setup(void **state)
{
	struct model *m = *state = NEW(struct model);
	m->streams = json_object();
	return 0;
}

static int teardown(void **state)
{
	json_decref(((struct model *)*state)->streams);
	mem_free(*state);
	return 0;
}

static void a_page_reads_only_the_information_of_its_groups(void **state)
{
	struct model *m = *state;
	model_add_stations(m, 's', 1, 2, 3000);
	json_auto_t *page = model_run(
		m, REQUEST_GROUP_LIST, json_pack("{s:s,s:i,s:i}", "station", "s0000", "offset", 2000, "limit", 50));
	json_t *groups = json_get_field(page, "groups");
	assert_int_equal(json_get_number(page, "total"), 3000);
	assert_int_equal(json_array_size(groups), 50);
	assert_string_equal(json_get_text(json_array_get(groups, 0), "group"), "g02000");
	assert_int_equal(json_get_number(json_array_get(groups, 49), "lag"), 2);
	assert_int_equal(m->info_count, 2 * 256);
}

static void first_consumers_remove(struct model *m) { model_remove(json_object_get(m->streams, "s$1"), 'a'); }

static void partitions_may_differ_and_change_between_pages(void **state)
{
	struct model *m = *state;
	model_add(m, "s$1", "a", 700);
	model_add(m, "s$1", "g", 1200);
	model_add(m, "s$2", "g", 1200);
	model_add(m, "s$2", "z", 300);
	json_field_set(json_object_get(m->streams, "s$2"), "g00299" GUARD_SUFFIX, json_true());
	json_field_set(json_object_get(m->streams, "s$2"), "lost" GUARD_SUFFIX, json_true());
	m->denied = "CONSUMER.NAMES";

	json_auto_t *all = model_follow(m, REQUEST_GROUP_LIST, "s", first_consumers_remove);
	assert_int_equal(json_object_size(all), 700 + 1200 + 300 + 1);
	assert_int_equal(entries_count(all, " g", "lag", 2), 1200);
	assert_int_equal(entries_count(all, " z", "missing_partitions", 1), 300);
	assert_non_null(json_get_field(all, "s g00299.reset"));
	assert_non_null(json_get_field(all, "s lost.reset"));
	assert_int_equal(m->page_entries, 500);
}

static void first_streams_remove(struct model *m) { model_remove(m->streams, 'a'); }

static void each_group_of_all_stations_is_listed_once(void **state)
{
	struct model *m = *state;
	model_add_stations(m, 'a', 400, 1, 1);
	model_add_stations(m, 'b', 100, 7, 2);
	model_add_stations(m, 'c', 1, 300, 20);
	model_add_stations(m, 'd', 2, 1, 800);
	model_add_stations(m, 'e', 600, 1, 0);
	model_add(m, "b0050$1x", "p", 1); /* sorts between two partitions */

	for (unsigned round = 0; round < 2; round++) {
		json_auto_t *all = model_follow(m, REQUEST_GROUP_LIST, NULL, first_streams_remove);
		assert_int_equal(json_object_size(all), (round ? 0 : 400) + 200 + 20 + 1600 + 1);
		assert_int_equal(entries_count(all, "b", "lag", 7), 200);
		assert_int_equal(entries_count(all, "c", "lag", 300), 20);
		assert_true(m->page_entries <= 500);
		m->denied = "STREAM.LIST";
	}
}

static void queues_come_by_cursor_or_by_offset(void **state)
{
	struct model *m = *state;
	model_add_stations(m, 'a', 300, 1, 0);
	model_add_stations(m, 'q', 200, 3, 1);
	json_auto_t *all = model_follow(m, REQUEST_QUEUE_LIST, NULL, NULL);
	assert_int_equal(json_object_size(all), 200);
	assert_int_equal(entries_count(all, "q", "jobs.waiting", 3), 200);

	m->info_count = 0;
	json_auto_t *page = model_run(m, REQUEST_QUEUE_LIST, json_pack("{s:i,s:i}", "offset", 60, "limit", 50));
	assert_int_equal(json_get_number(page, "total"), 200);
	assert_string_equal(json_get_text(json_array_get(json_get_field(page, "queues"), 49), "queue"), "q0109");
	assert_int_equal(m->info_count, 50 * 3);
}

static void omitted_groups_count_for_the_sums_of_a_station(void **state)
{
	struct model *m = *state;
	model_add_stations(m, 's', 1, 2, 3000);
	json_auto_t *result =
		model_run(m, REQUEST_STATION_INFO, json_pack("{s:s,s:b}", "station", "s0000", "groups", true));
	json_t *info = json_array_get(json_get_field(result, "partitions"), 1);
	assert_int_equal(json_array_size(json_get_field(info, "groups")), 2500);
	assert_int_equal(json_get_number(info, GROUPS_OMITTED_KEY), 500);
	assert_int_equal(json_get_number(info, "jobs.waiting"), 3000);
}

static void an_invalid_cursor_is_refused(void **state)
{
	static const char *const cursors[] = { "x", "1 a", "-1 a b", "99999999999 a b" };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cursors); i++) {
		struct operation *op =
			station_operation_new(REQUEST_GROUP_LIST, json_pack("{s:s}", "cursor", cursors[i]));
		assert_null(operation_next(op));
		assert_true(reply_is_error(operation_result(op), JS_STATION_REQUEST));
		operation_free(op);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(a_page_reads_only_the_information_of_its_groups, setup, teardown),
		cmocka_unit_test_setup_teardown(partitions_may_differ_and_change_between_pages, setup, teardown),
		cmocka_unit_test_setup_teardown(each_group_of_all_stations_is_listed_once, setup, teardown),
		cmocka_unit_test_setup_teardown(queues_come_by_cursor_or_by_offset, setup, teardown),
		cmocka_unit_test_setup_teardown(omitted_groups_count_for_the_sums_of_a_station, setup, teardown),
		cmocka_unit_test(an_invalid_cursor_is_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
