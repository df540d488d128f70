/* SPDX-License-Identifier: Apache-2.0 */
/* OBJECT.STATUS and OBJECT.TEST, which only alerts have. They run on the catalogue's leader, like the alerts' tasks. */
#include <jansson.h>
#include <stdlib.h>

#include "thebes/alert.h"
#include "thebes/requests/alert.h"

enum { STATUS_PAGE_BYTES = 256 * 1024 };

/* Returns false if the request is answered. */
static bool request_is_about_alerts(struct api_request *r)
{
	bool is_about_alerts = strcmp(r->stream, ALERT_KIND) == 0;
	if (!is_about_alerts)
		api_refuse(r, JS_OBJECT_INVALID, "only alerts have a status and a test");
	else if (!alerts_of_api(r->api))
		api_refuse(r, JS_UNAVAILABLE, NULL);
	else
		return true;
	return false;
}

/* Neither answer is repeated in an audit, whose receivers may lack the right to read alerts. */
void api_object_status(struct api_request *r)
{
	uint64_t offset = 0, total = 0;
	struct slice name = SLICE_NULL;
	const struct js_param params[] = { { "offset", JS_OFFSET, &offset }, { "name", JS_TEXT, &name } };
	json_t *root;
	if (!request_is_about_alerts(r) || !api_body(r, params, COUNT_OF(params), &root)) return;
	size_t count;
	const struct object **alerts = objects_list(r->api->catalogue, SLICE(ALERT_KIND), r->account->name, &count);
	struct buf b = { 0 };
	buf_append_str(&b, ",\"objects\":[");
	for (size_t i = 0; i < count; i++) {
		if ((name.n && !slice_eq(name, alerts[i]->name)) || total++ < offset || b.n >= STATUS_PAGE_BYTES)
			continue;
		json_t *status = alert_status(alerts_of_api(r->api), alerts[i]);
		char *text = json_dumps(status, JSON_COMPACT);
		buf_printf(&b, "%s%s", total > offset + 1 ? "," : "", text ? text : "null");
		free(text);
		json_decref(status);
	}
	buf_printf(&b, "],\"total\":%llu", (unsigned long long)total);
	mem_free(alerts);
	json_decref(root);
	api_answer_message(r, &b);
}

struct test_call {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct alert_test test;
};

static void test_call_free(struct api_extension *x)
{
	struct test_call *c = CONTAINER_OF(x, struct test_call, extension);
	alert_test_cancel(&c->test);
	mem_free(c);
}

static void test_call_done(struct alert_test *t, const char *failure)
{
	struct api_request *r = CONTAINER_OF(t, struct test_call, test)->request;
	struct buf b = { 0 };
	if (map_get(&r->api->by_account, r->account->name) != r->home) {
		api_drop(r); /* a reload has closed the account */
	} else if (failure) {
		api_refuse(r, JS_ALERT_NOT_SENT, failure);
	} else {
		buf_append_str(&b, ",\"success\":true");
		api_answer(r, &b);
	}
}

void api_object_test(struct api_request *r)
{
	mem_free(r->audited);
	r->audited = NULL;
	if (!request_is_about_alerts(r)) return;
	const struct object *alert =
		object_find(r->api->catalogue, SLICE(ALERT_KIND), r->account->name, slice_of_str(r->consumer));
	if (!alert) {
		api_refuse(r, JS_OBJECT_NOT_FOUND, NULL);
		return;
	}
	struct test_call *c = NEW(struct test_call);
	*c = (struct test_call) { .extension.free = test_call_free, .request = r, .test.done = test_call_done };
	r->extension = &c->extension;
	if (!alert_test_start(alerts_of_api(r->api), alert, &c->test, &r->error)) api_fail(r);
}

/* An alert belongs to the user who has chosen its receiver. Stating the receiver again, or saving the alert as it is,
 * replaces only an owner who was removed. */
bool alert_changes_owner(const struct api_request *r, const struct object *old, const json_t *fields)
{
	static const char *const receivers[] = { "target", "smtp", "to", NULL }, *const url[] = { "url", NULL };
	json_t *before = js_json_load(old->json, &(struct js_error) { 0 });
	json_t *secrets = old->secrets.n ? js_json_load(old->secrets, &(struct js_error) { 0 }) : NULL;
	json_t *shown = json_deep_copy(fields);
	(void)json_object_del(shown, "password");
	(void)json_object_del(shown, "signing_key");
	bool has_url = json_is_string(json_object_get(fields, "url"));
	bool changes = api_fields_differ(before, fields, receivers) ||
		       (has_url && api_fields_differ(secrets, fields, url)) ||
		       ((has_url || json_equal(before, shown)) && !api_owner_exists(r, old));
	json_decref(before);
	json_decref(secrets);
	json_decref(shown);
	return changes;
}
