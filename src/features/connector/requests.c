/* SPDX-License-Identifier: Apache-2.0 */
/* The requests under $JS.API.THEBES.CONNECTOR. A connector is stored and removed as an object (objects.c). */
#include "thebes/api_reports.h"
#include "thebes/api_rights.h"
#include "thebes/auth_requests.h"
#include "thebes/auth_sender.h"
#include "thebes/connector.h"
#include "thebes/js_reply.h"
#include "thebes/json_writer.h"
#include "thebes/requests/connector.h"
#include "thebes/stored_user.h"

enum { CONNECTORS_PAGE_BYTES = 128 * 1024, CONNECTORS_PAGE_MAX = 100 };

bool api_rights_connectors(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	if (!sender_is_management(sink_origin(q->msg->from)))
		return js_error_set(e, JS_OBJECT_DENIED, "a management user");
	return api_rights_sender(q, rights, e);
}

/* NULL: the request is answered. */
static const struct object *request_connector(struct api_request *r)
{
	const struct object *connector =
		object_find(r->api->catalogue, SLICE(CONNECTOR_KIND), r->account->name, slice_of_str(r->stream));
	if (!connector) api_refuse(r, JS_CONNECTOR_NOT_FOUND, r->stream);
	return connector;
}

static json_t *request_describe(const struct object *connector, bool has_details)
{
	json_t *description = connector_describe(connector, has_details);
	if (has_details) connector_fields_redact(json_object_get(description, "fields"));
	return description;
}

/* It runs on the client's node, which has the session. Other users than managing ones learn only the names and kinds of
 * the connectors that they may use. */
void api_connector_list(struct api_request *r)
{
	uint64_t offset = 0, total = 0;
	const struct js_param params[] = { { "offset", JS_OFFSET, &offset } };
	json_t *root;
	size_t count, bytes = 0;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	json_decref(root);
	struct auth_session stored = { 0 };
	const struct auth_session *session = r->session;
	if (!session && api_sender_session(r, &stored)) session = &stored;
	bool has_details = session && auth_session_is_management(session);
	const struct object **all = objects_list(r->api->catalogue, SLICE(CONNECTOR_KIND), r->account->name, &count);
	json_t *page = json_array();
	for (size_t i = 0; i < count; i++) {
		if (!session || !connector_may_be_used(all[i], session)) continue;
		if (total++ < offset || bytes >= CONNECTORS_PAGE_BYTES || json_array_size(page) == CONNECTORS_PAGE_MAX)
			continue;
		bytes += all[i]->json.n;
		(void)json_array_append_new(page, request_describe(all[i], has_details));
	}
	mem_free(all);
	if (session == &stored) auth_session_release(&stored);
	api_answer_report(r,
		json_pack("{s:I,s:I,s:o,s:o}", "total", (json_int_t)total, "offset", (json_int_t)u64_min(offset, total),
			"connectors", page, "kinds", connector_kinds_describe()));
}

void api_connector_info(struct api_request *r)
{
	const struct object *connector = request_connector(r);
	if (!connector) return;
	json_t *info = request_describe(connector, true), *kinds = connector_kinds_describe();
	json_field_set(info, "flows", connector_flows(r->api->catalogue, r->account->name, connector->name));
	for (size_t i = 0; i < json_array_size(kinds); i++)
		if (json_field_is(json_array_get(kinds, i), "kind", json_get_text(info, "kind")))
			json_field_set(
				info, "kind_options", json_incref(json_get_field(json_array_get(kinds, i), "options")));
	json_decref(kinds);
	api_answer_report(r, info);
}

bool api_connector_may_go(struct api_request *r)
{
	json_t *flows = connector_flows(r->api->catalogue, r->account->name, slice_of_str(r->consumer));
	const char *flow = json_string_value(json_array_get(flows, 0));
	if (flow)
		js_error_set(&r->error, JS_CONNECTOR_IN_USE,
			"flow %s uses connector %s: change or remove the flow first", flow, r->consumer);
	json_decref(flows);
	return !flow;
}

/* ---- the test ---- */

struct connector_call {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct connector_test test;
};

static void connector_call_free(struct api_extension *x)
{
	struct connector_call *c = CONTAINER_OF(x, struct connector_call, extension);
	connector_test_cancel(&c->test);
	json_decref(c->test.warnings);
	mem_free(c);
}

static void connector_call_done(struct connector_test *t, const char *failure)
{
	struct api_request *r = CONTAINER_OF(t, struct connector_call, test)->request;
	const struct worker_line *line;
	if (map_get(&r->api->by_account, r->account->name) != r->home) {
		api_drop(r); /* a reload has closed the account */
		return;
	}
	struct buf b = { 0 };
	json_put_str(&b, "name", r->stream);
	json_put_str(&b, "node", r->api->server_name);
	json_put_bool(&b, "success", !failure);
	if (failure) json_put_str(&b, "failure", failure);
	json_begin_array(&b, "log");
	for (size_t i = 0; (line = worker_log_at(&t->log, i)) != NULL; i++) json_put_str(&b, NULL, line->text);
	json_end_array(&b);
	json_begin_array(&b, "warnings");
	for (size_t i = 0; i < json_array_size(t->warnings); i++)
		json_put_str(&b, NULL, json_string_value(json_array_get(t->warnings, i)));
	json_end_array(&b);
	mem_free(r->audited);
	r->audited = NULL;
	api_answer(r, &b);
}

void api_connector_test(struct api_request *r)
{
	struct slice resource = SLICE_NULL;
	const struct js_param params[] = { { "resource", JS_TEXT, &resource } };
	const struct object *connector = request_connector(r);
	json_t *root;
	if (!connector || !api_body(r, params, COUNT_OF(params), &root)) return;
	struct connector_call *c = NEW(struct connector_call);
	*c = (struct connector_call) { .extension.free = connector_call_free,
		.request = r,
		.test = { .done = connector_call_done, .warnings = json_array() } };
	r->extension = &c->extension;
	bool is_started = connector_test_start(connectors_of_api(r->api), connector, resource, &c->test, &r->error);
	json_decref(root);
	if (!is_started) api_fail(r);
}
