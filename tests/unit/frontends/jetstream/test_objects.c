/* SPDX-License-Identifier: Apache-2.0 */
/* The requests about objects, with kinds of the test's own. */
#include "sim/node/node_fixture.h"
#include "thebes/js_json.h"
#include "thebes/objects.h"

#define OBJECT "$JS.API.THEBES.OBJECT."

static bool hook_check(struct slice name, const struct json_t *fields, struct js_error *e)
{
	(void)name;
	return js_json_get(fields, "url") || js_error_set(e, JS_OBJECT_INVALID, "url is missing");
}

static const struct object_kind kinds[] = { { "hook", hook_check, OBJECT_ANY_USER, OBJECT_MANAGEMENT_USER,
						    "token@url" },
	{ "policy", hook_check, OBJECT_ANY_USER, OBJECT_SYSTEM_ACCOUNT, "token" } };

static void kinds_add(const struct bed *b)
{
	for (size_t i = 0; i < COUNT_OF(kinds); i++)
		object_kind_add(server_node(&b->w)->jetstream.catalogue, &kinds[i]);
}

static void objects_are_put_read_listed_and_deleted(void **state)
{
	struct bed b;
	struct buf body = { 0 };
	(void)state;
	bed_open(&b);
	kinds_add(&b);
	bed_ask_for(&b, OBJECT "GET.hook.b", "", "15403");
	bed_ask_for(
		&b, OBJECT "PUT.hook.b", "{\"fields\":{\"url\":\"u\"},\"expected_revision\":0}", "\"success\":true");
	bed_ask_for(&b, OBJECT "PUT.hook.b", "{\"fields\":{\"url\":\"v\"},\"expected_revision\":0}", "15404");
	bed_ask_for(&b, OBJECT "PUT.hook.a", "{\"fields\":{\"url\":\"w\"}}", "\"success\":true");
	bed_restart(&b);
	bed_ask_for(&b, OBJECT "GET.hook.b", "", "15401");
	kinds_add(&b);
	bed_ask_for(&b, OBJECT "GET.hook.b", "", "\"fields\":{\"url\":\"u\"}");
	bed_ask_for(&b, OBJECT "LIST.hook", "{\"offset\":1}",
		"\"total\":2,\"offset\":1,\"limit\":256,\"objects\":[{\"kind\":\"hook\",\"name\":\"b\"");
	buf_printf(&body, "{\"expected_revision\":%llu}",
		(unsigned long long)bed_number(&b, OBJECT "GET.hook.b", "revision"));
	bed_ask_for(&b, OBJECT "DELETE.hook.a", buf_str(&body), "15404");
	bed_ask_for(&b, OBJECT "DELETE.hook.b", buf_str(&body), "\"success\":true");
	bed_ask_for(&b, OBJECT "DELETE.hook.a", "", "\"success\":true");
	bed_ask_for(&b, OBJECT "LIST.hook", "", "\"objects\":[]");
	buf_deinit(&body);
	bed_close(&b);
}

static void list_leaves_out_objects_whose_get_is_denied(void **state)
{
	const struct slice deny = SLICE(OBJECT "GET.hook.a");
	const struct auth_permissions_conf permissions = { .publish = { .deny = &deny, .deny_count = 1 } };
	const struct auth_user_conf user = { .user = SLICE("u"), .permissions = &permissions };
	const struct auth_conf conf = { .users = &user, .user_count = 1, .no_auth_user = user.user };
	struct bed b;
	struct buf why = { 0 };
	(void)state;
	bed_open(&b);
	kinds_add(&b);
	bed_ask_for(&b, OBJECT "PUT.hook.a", "{\"fields\":{\"url\":\"u\"}}", "\"success\":true");
	bed_ask_for(&b, OBJECT "PUT.hook.b", "{\"fields\":{\"url\":\"u\"}}", "\"success\":true");
	assert_int_equal(auth_configure(&server_node(&b.w)->auth, &conf, &why), OK);
	peer_close(&b.p);
	peer_connect(&b.p);
	bed_ask_for(&b, OBJECT "LIST.hook", "",
		"\"total\":1,\"offset\":0,\"limit\":256,\"objects\":[{\"kind\":\"hook\",\"name\":\"b\"");
	buf_deinit(&why);
	bed_close(&b);
}

static void on_any_message(struct peer_call *c, const struct wire_op *op)
{
	if (!op) return;
	assert_null(memmem(op->payload.p, op->payload.n, "s3cret", 6));
	c->n += slice_eq(op->subject, SLICE("$JS.EVENT.ADVISORY.API"));
}

static void no_subscriber_answer_or_audit_gets_a_secret(void **state)
{
	static const char put[] = "{\"fields\":{\"url\":\"u\",\"token\":\"s3cret\"}}";
	static const char *const steps[][3] = { { OBJECT "PUT.hook.h", put, "\"success\":true" },
		{ OBJECT "GET.hook.h", "", "\"secrets\":[\"token\"]" }, { OBJECT "LIST.hook", "", "\"total\":1" },
		{ OBJECT "PUT.policy.h", put, "15406" }, { OBJECT "PUT.other.h", put, "15401" },
		{ OBJECT "PUT.hook", put, "15402" }, { OBJECT "PUT.hook.a.b", put, "10003" },
		{ OBJECT "SET.hook.h", put, "10003" }, { OBJECT "DELETE.hook.h", put, "15402" },
		{ OBJECT "PUT.hook.h", "{\"fields\":{\"token\":\"s3cret\"}}", "url is missing" },
		{ OBJECT "PUT.hook.h", "{\"fields\":{\"token\":s3cret}}", "15402" },
		{ OBJECT "PUT.hook.h", "{\"fields\":{\"url\":\"s3cret\"},\"expected\":1}", "15402" } };
	struct bed b;
	(void)state;
	bed_open(&b);
	kinds_add(&b);
	struct peer_call *all = peer_subscribe(&b.p, SLICE(">"), SECONDS(100), on_any_message);
	for (size_t i = 0; i < COUNT_OF(steps); i++) bed_ask_for(&b, steps[i][0], steps[i][1], steps[i][2]);
	assert_true(all->n > 0);
	bed_close(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(objects_are_put_read_listed_and_deleted),
		cmocka_unit_test(list_leaves_out_objects_whose_get_is_denied),
		cmocka_unit_test(no_subscriber_answer_or_audit_gets_a_secret),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
