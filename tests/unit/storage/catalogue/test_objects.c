/* SPDX-License-Identifier: Apache-2.0 */
/* The objects of the catalogue: revisions, secrets, limits, unknown kinds and watches. */
#include "catalogue_bed.h"
#include "thebes/js_json.h"
#include "thebes/objects.h"

static bool hook_check(struct slice name, const struct json_t *fields, struct js_error *e)
{
	(void)name;
	return !js_json_get(fields, "bad") || js_error_set(e, JS_OBJECT_INVALID, "bad is set");
}

static const struct object_kind hook_kind = { .name = "hook", .check = hook_check, .secrets = "token@url key" };
static const struct object_kind note_kind = { .name = "note", .check = hook_check };

struct object_ask {
	struct object_req req;
	bool is_done;
};
static void object_done(struct object_req *r) { CONTAINER_OF(r, struct object_ask, req)->is_done = true; }
static bool object_is_done(void *arg) { return ((struct object_ask *)arg)->is_done; }

/* json NULL: a delete. */
static void object_begin(
	struct bed *b, struct object_ask *a, const char *kind, const char *name, const char *json, uint64_t expected)
{
	const struct object_change change = { slice_of_str(kind), SLICE("A"), slice_of_str(name), slice_of_str(json),
		SLICE("ann"), expected };
	*a = (struct object_ask) { .req.done = object_done };
	(json ? object_put : object_delete)(b->catalogue, &change, &a->req);
	assert_false(a->is_done);
}

static enum js_error_id object_finish(struct bed *b, struct object_ask *a)
{
	log_turn_end(b->log);
	assert_true(sim_run_until(b->sim, object_is_done, a, SECONDS(5)));
	assert_int_equal(a->req.result, a->req.error.id == JS_OK ? OK : ERR_INVALID);
	assert_null(strstr(a->req.error.text, "s3cret"));
	return a->req.error.id;
}

static enum js_error_id object_ask(
	struct bed *b, const char *kind, const char *name, const char *json, uint64_t expected)
{
	struct object_ask a;
	object_begin(b, &a, kind, name, json, expected);
	return object_finish(b, &a);
}

static const struct object *object_of(const struct bed *b, const char *kind, const char *name)
{
	return object_find(b->catalogue, slice_of_str(kind), SLICE("A"), slice_of_str(name));
}

static void open_object_bed(struct bed *b, uint64_t checkpoints_every)
{
	open_bed(b, checkpoints_every);
	object_kind_add(b->catalogue, &hook_kind);
	object_kind_add(b->catalogue, &note_kind);
}

static void of_two_puts_with_one_revision_the_first_wins(void **state)
{
	struct bed b;
	struct object_ask first, second;
	(void)state;
	open_object_bed(&b, 0);
	assert_int_equal(object_ask(&b, "note", "n", "{}", 0), JS_OK);
	assert_int_equal(object_ask(&b, "note", "n", "{}", 0), JS_OBJECT_REVISION);
	uint64_t revision = object_of(&b, "note", "n")->revision;
	object_begin(&b, &first, "note", "n", "{\"v\": 1}", revision);
	object_begin(&b, &second, "note", "n", "{\"v\": 2}", revision);
	assert_int_equal(object_finish(&b, &second), JS_OBJECT_REVISION);
	const struct object *o = object_of(&b, "note", "n");
	assert_true(slice_eq(o->json, SLICE("{\"v\":1}")) && slice_eq(o->changed_by, SLICE("ann")));
	assert_true(o->revision == first.req.revision && o->revision > revision && o->first_revision == revision);

	assert_int_equal(object_ask(&b, "note", "n", NULL, revision), JS_OBJECT_REVISION);
	assert_int_equal(object_ask(&b, "note", "n", NULL, first.req.revision), JS_OK);
	assert_int_equal(object_ask(&b, "note", "n", NULL, OBJECT_ANY_REVISION), JS_OBJECT_NOT_FOUND);
	assert_int_equal(object_ask(&b, "note", "n", "{}", OBJECT_ANY_REVISION), JS_OK);
	assert_true(object_of(&b, "note", "n")->first_revision > first.req.revision);
	close_bed(&b);
}

static void secrets_are_kept_until_replaced_removed_or_redirected(void **state)
{
	static const char *const steps[][2] = {
		{ "{\"url\":\"a\",\"token\":\"s3cret\",\"key\":1}", "{\"token\":\"s3cret\",\"key\":1}" },
		{ "{\"url\":\"a\",\"more\":1}", "{\"token\":\"s3cret\",\"key\":1}" },
		{ "{\"url\":\"b\"}", "{\"key\":1}" },
		{ "{\"url\":\"c\",\"token\":\"s3cret2\",\"key\":null}", "{\"token\":\"s3cret2\"}" },
		{ "{}", "" },
	};
	struct bed b;
	(void)state;
	open_object_bed(&b, 0);
	for (size_t i = 0; i < COUNT_OF(steps); i++) {
		struct buf printed = { 0 };
		assert_int_equal(object_ask(&b, "hook", "h", steps[i][0], OBJECT_ANY_REVISION), JS_OK);
		assert_true(slice_eq_str(object_of(&b, "hook", "h")->secrets, steps[i][1]));
		object_print(&printed, object_of(&b, "hook", "h"));
		assert_null(strstr(buf_str(&printed), "s3cret"));
		if (i == 0)
			assert_non_null(strstr(
				buf_str(&printed), "\"fields\":{\"url\":\"a\"},\"secrets\":[\"token\",\"key\"]"));
		buf_deinit(&printed);
	}
	close_bed(&b);
}

static void invalid_objects_are_refused(void **state)
{
	static const struct {
		const char *kind, *name, *json;
		enum js_error_id error;
	} cases[] = { { "other", "h", "{}", JS_OBJECT_KIND }, { "hook", "", "{}", JS_OBJECT_INVALID },
		{ "hook", "a b", "{}", JS_OBJECT_INVALID }, { "hook", "h", "", JS_OBJECT_INVALID },
		{ "hook", "h", "[]", JS_OBJECT_INVALID }, { "hook", "h", "{\"token\":s3cret}", JS_OBJECT_INVALID },
		{ "hook", "h", "{\"url\":1,\"url\":2}", JS_OBJECT_INVALID },
		{ "hook", "h", "{\"Token\":\"s3cret\"}", JS_OBJECT_INVALID },
		{ "hook", "h", "{\"URL\":\"b\"}", JS_OBJECT_INVALID },
		{ "hook", "h", "{\"bad\":1}", JS_OBJECT_INVALID } };
	struct bed b;
	(void)state;
	open_object_bed(&b, 0);
	uint64_t hash = catalogue_hash(b.catalogue);
	for (size_t i = 0; i < COUNT_OF(cases); i++)
		assert_int_equal(object_ask(&b, cases[i].kind, cases[i].name, cases[i].json, 0), cases[i].error);
	assert_int_equal(catalogue_hash(b.catalogue), hash);
	close_bed(&b);
}

/* Returns how many objects an account can hold. */
static unsigned objects_fill(size_t json_bytes)
{
	struct bed b;
	struct buf json = { 0 };
	char name[16];
	unsigned count = 0;
	enum js_error_id error;
	open_object_bed(&b, 0);
	buf_printf(&json, "{\"v\":\"%*s\"}", (int)json_bytes - 8, "");
	do (void)snprintf(name, sizeof name, "%u", count);
	while ((error = object_ask(&b, "note", name, buf_str(&json), 0)) == JS_OK && ++count);
	assert_int_equal(error, JS_OBJECT_LIMIT);
	if (count) assert_int_equal(object_ask(&b, "note", "0", buf_str(&json), OBJECT_ANY_REVISION), JS_OK);
	buf_deinit(&json);
	close_bed(&b);
	return count;
}

static void objects_have_limits(void **state)
{
	(void)state;
	assert_int_equal(objects_fill(8), ACCOUNT_OBJECTS_MAX);
	assert_int_equal(objects_fill(OBJECT_JSON_BYTES_MAX), ACCOUNT_OBJECTS_BYTES_MAX / OBJECT_JSON_BYTES_MAX);
	assert_int_equal(objects_fill(OBJECT_JSON_BYTES_MAX + 1), 0);
}

static void a_node_keeps_objects_of_kinds_that_it_does_not_know(void **state)
{
	(void)state;
	for (uint64_t checkpoints_every = 0; checkpoints_every < 4; checkpoints_every++) {
		struct bed b;
		size_t count;
		open_object_bed(&b, checkpoints_every);
		assert_int_equal(object_ask(&b, "hook", "c", "{\"key\":1}", 0), JS_OK);
		assert_int_equal(object_ask(&b, "hook", "b", "{}", 0), JS_OK);
		assert_int_equal(object_ask(&b, "hook", "a", "{}", 0), JS_OK);
		assert_int_equal(object_ask(&b, "note", "a", "{}", 0), JS_OK);
		assert_int_equal(object_ask(&b, "hook", "b", NULL, OBJECT_ANY_REVISION), JS_OK);
		for (int starts = 0; starts < 2; starts++) {
			stop(&b);
			start(&b);
		}
		const struct object **all = objects_list(b.catalogue, SLICE("hook"), SLICE_NULL, &count);
		assert_true(count == 2 && slice_eq(all[0]->name, SLICE("a")) &&
			    slice_eq(all[1]->secrets, SLICE("{\"key\":1}")));
		mem_free(all);
		mem_free(objects_list(b.catalogue, SLICE("hook"), SLICE("B"), &count));
		assert_int_equal(count, 0);
		close_bed(&b);
	}
}

struct watcher {
	struct object_watch watch;
	struct buf seen;
};

static void on_object(struct object_watch *w, const struct object *before, const struct object *after)
{
	struct slice name = (before ? before : after)->name;
	buf_printf(&CONTAINER_OF(w, struct watcher, watch)->seen, "%c%.*s ",
		!before ? '+'
		: after ? '~'
			: '-',
		SLICE_FMT(name));
}

static void a_watch_sees_the_changes_of_its_kind(void **state)
{
	struct bed b;
	struct watcher w = { .watch = { .kind = "note", .changed = on_object } };
	(void)state;
	open_object_bed(&b, 0);
	object_watch(b.catalogue, &w.watch);
	assert_int_equal(object_ask(&b, "note", "n", "{}", 0), JS_OK);
	assert_int_equal(object_ask(&b, "hook", "h", "{}", 0), JS_OK);
	assert_int_equal(object_ask(&b, "note", "n", "{}", 0), JS_OBJECT_REVISION);
	assert_int_equal(object_ask(&b, "note", "n", "{}", OBJECT_ANY_REVISION), JS_OK);
	assert_int_equal(object_ask(&b, "note", "n", NULL, OBJECT_ANY_REVISION), JS_OK);
	object_unwatch(&w.watch);
	assert_int_equal(object_ask(&b, "note", "n", "{}", 0), JS_OK);
	assert_string_equal(buf_str(&w.seen), "+n ~n -n ");
	buf_deinit(&w.seen);
	close_bed(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(of_two_puts_with_one_revision_the_first_wins),
		cmocka_unit_test(secrets_are_kept_until_replaced_removed_or_redirected),
		cmocka_unit_test(invalid_objects_are_refused),
		cmocka_unit_test(objects_have_limits),
		cmocka_unit_test(a_node_keeps_objects_of_kinds_that_it_does_not_know),
		cmocka_unit_test(a_watch_sees_the_changes_of_its_kind),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
