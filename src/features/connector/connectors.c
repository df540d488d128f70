/* SPDX-License-Identifier: Apache-2.0 */
/* The connectors of a node: their objects, who may use them, and their tests. */
#include <ctype.h>

#include "connector_internal.h"
#include "thebes/api.h"
#include "thebes/auth_viewer.h"
#include "thebes/flow_call.h"
#include "thebes/http.h"
#include "thebes/js_json.h"
#include "thebes/js_reply.h"
#include "thebes/api_secret_marks.h"
#include "thebes/stored_user.h"

/* ---- the object ---- */

/* A webhook that waits for its secrets may lack its URL too. */
bool connector_parse_for_check(struct connector_definition *d, const json_t *fields, enum connector_role role,
	struct slice resource, struct buf *why)
{
	if (!fields_lack_secrets(fields)) return definition_parse(d, fields, role, resource, why);
	json_auto_t *completed = stand_in_fields_new(fields);
	if (connector_url_is_redacted(json_get_text(fields, "url")))
		json_field_set(completed, "url", json_string(STAND_IN_SECRET));
	return definition_parse(d, completed, role, resource, why);
}

static bool certificates_check(const struct connector_definition *d, struct buf *why)
{
	struct tls_options options = connector_tls_options(d);
	struct tls_context *context;
	struct buf reason = { 0 };
	enum tls_part part;
	if (options.ca.n == 0 && options.cert.n == 0) return true;
	options.verify = options.ca.n > 0; /* the system's authorities would take long */
	bool is_valid = tls_context_new(&context, &options, &part, &reason) == OK;
	if (is_valid)
		tls_context_unref(context);
	else
		buf_printf(why, "%s is invalid: %s",
			part == TLS_CA    ? "tls_ca"
			: part == TLS_KEY ? "tls_key"
					  : "tls_cert",
			buf_str(&reason));
	buf_deinit(&reason);
	return is_valid;
}

bool connector_check(struct slice name, const struct json_t *fields, struct js_error *e)
{
	struct connector_definition d;
	struct buf why = { 0 };
	bool is_valid = name.n <= CONNECTOR_NAME_BYTES_MAX;
	for (size_t i = 0; i < name.n; i++)
		is_valid = is_valid && (isalnum(name.p[i]) || name.p[i] == '_' || name.p[i] == '-');
	if (!is_valid)
		return js_error_set(e, JS_CONNECTOR_INVALID, "its name has at most %d letters, digits, '_' and '-'",
			CONNECTOR_NAME_BYTES_MAX);
	is_valid =
		connector_parse_for_check(&d, fields, CONNECTOR_TEST, SLICE_NULL, &why) && certificates_check(&d, &why);
	if (!is_valid) js_error_set(e, JS_CONNECTOR_INVALID, "%s", buf_str(&why));
	definition_deinit(&d);
	buf_deinit(&why);
	return is_valid;
}

json_t *connector_fields_load(const struct object *connector)
{
	json_t *fields = js_json_load_reply(connector->json);
	json_t *secrets = connector->secrets.n ? js_json_load_reply(connector->secrets) : NULL;
	(void)json_object_update(fields, secrets);
	json_decref(secrets);
	return fields;
}

const struct connector_kind *connector_kind_stored(const struct object *connector)
{
	const struct connector_scheme *scheme;
	json_t *fields = js_json_load_reply(connector->json);
	const struct connector_kind *kind = connector_kind_of(slice_of_str(json_get_text(fields, "url")), &scheme);
	json_decref(fields);
	return kind;
}

static bool fields_accept(
	struct slice name, const json_t *fields, enum connector_role role, struct slice resource, struct js_error *e)
{
	struct connector_definition d;
	struct buf why = { 0 };
	bool is_valid = connector_parse_for_check(&d, fields, role, resource, &why);
	if (!is_valid) js_error_set(e, JS_CONNECTOR_MISUSED, "%.*s: %s", SLICE_FMT(name), buf_str(&why));
	definition_deinit(&d);
	buf_deinit(&why);
	return is_valid;
}

bool connector_fields_accept(
	struct slice name, const json_t *fields, bool is_source, struct slice resource, struct js_error *e)
{
	return fields_accept(name, fields, is_source ? CONNECTOR_SOURCE : CONNECTOR_SINK, resource, e);
}

bool connector_accepts(
	const struct object *connector, enum connector_role role, struct slice resource, struct js_error *e)
{
	json_t *fields = connector_fields_load(connector);
	bool is_valid = fields_accept(connector->name, fields, role, resource, e);
	json_decref(fields);
	return is_valid;
}

bool connector_may_be_used(const struct object *connector, const struct auth_session *session)
{
	if (!session || auth_session_is_management(session)) return true;
	if (auth_is_viewer(session) || session->remote > AUTH_REMOTE_MANAGEMENT) return false;
	json_t *fields = js_json_load_reply(connector->json), *users = json_object_get(fields, "users");
	bool is_listed = false;
	for (size_t i = 0; i < json_array_size(users) && !is_listed; i++)
		is_listed = slice_eq_str(auth_session_name(session), json_string_value(json_array_get(users, i)));
	json_decref(fields);
	return is_listed;
}

/* ---- descriptions ---- */

static json_t *kind_options_describe(const struct connector_kind *kind)
{
	const struct connector_option *o;
	json_t *options = json_array();
	for (size_t i = 0; (o = connector_option_at(kind, i)) != NULL; i++)
		(void)json_array_append_new(
			options, json_pack("{s:s,s:s*,s:s*,s:s*,s:b}", "name", o->name, "default", o->fallback, "help",
					 o->help, "choices", o->choices, "per_flow", o->is_per_flow));
	return options;
}

json_t *connector_kinds_describe(void)
{
	const struct connector_kind *kind;
	json_t *kinds = json_array();
	for (size_t i = 0; (kind = connector_kind_at(i)) != NULL; i++) {
		json_t *schemes = json_array();
		for (const struct connector_scheme *s = kind->schemes; s->name; s++)
			(void)json_array_append_new(schemes, json_string(s->name));
		(void)json_array_append_new(kinds,
			json_pack("{s:s,s:o,s:s*,s:s*,s:b,s:b,s:o}", "kind", kind->name, "schemes", schemes, "source",
				kind->source_resource, "sink", kind->sink_resource, "has_token", kind->has_token,
				"has_headers", kind->has_headers, "options", kind_options_describe(kind)));
	}
	return kinds;
}

json_t *connector_describe(const struct object *connector, bool has_details)
{
	const struct connector_kind *kind = connector_kind_stored(connector);
	struct buf text = { 0 };
	buf_append_byte(&text, '{');
	if (has_details) object_print(&text, connector);
	if (has_details) missing_secrets_put_trouble(&text, connector);
	buf_append_byte(&text, '}');
	json_t *description = js_json_load_reply(buf_slice(&text));
	json_field_set(description, "name", json_stringn((const char *)connector->name.p, connector->name.n));
	json_field_set(description, "kind", json_string(kind ? kind->name : "unknown"));
	if (kind && kind->source_resource) json_field_set(description, "source", json_string(kind->source_resource));
	if (kind && kind->sink_resource) json_field_set(description, "sink", json_string(kind->sink_resource));
	buf_deinit(&text);
	return description;
}

static bool endpoint_is_of(const json_t *endpoint, struct slice name)
{
	struct slice text = slice_of_str(json_string_value(endpoint));
	return slice_find(text, ':') >= 0 && slice_eq(http_split(&text, ':'), name);
}

json_t *connector_flows(const struct catalogue *catalogue, struct slice account, struct slice name)
{
	size_t count;
	const struct object **flows = objects_list(catalogue, SLICE("flow"), account, &count);
	json_t *names = json_array();
	for (size_t i = 0; i < count; i++) {
		if (!memmem(flows[i]->json.p, flows[i]->json.n, name.p, name.n)) continue; /* saves parsing most */
		json_t *fields = js_json_load_reply(flows[i]->json), *sources = json_object_get(fields, "from");
		bool is_user = endpoint_is_of(json_object_get(fields, "to"), name) ||
			       endpoint_is_of(json_object_get(fields, "else"), name) ||
			       (!slice_eq(name, SLICE(FLOW_CALL_NATS)) &&
				       endpoint_is_of(json_object_get(fields, "call"), name));
		for (size_t k = 0; k < json_array_size(sources); k++)
			is_user = is_user || endpoint_is_of(json_array_get(sources, k), name);
		if (is_user)
			(void)json_array_append_new(
				names, json_stringn((const char *)flows[i]->name.p, flows[i]->name.n));
		json_decref(fields);
	}
	mem_free(flows);
	return names;
}

/* ---- tests ---- */

static void test_timed_out(struct io_timer *t)
{
	link_fail(CONTAINER_OF(t, struct link, test_timer), "no answer within %d seconds", CONNECTOR_TEST_S);
}

void link_set_inspection(struct link *l, enum connector_role side, const struct flow_port_inspection *call)
{
	ASSERT(l->test && !l->is_open);
	buf_clear(&l->inspection);
	buf_append_le32(&l->inspection, side);
	buf_append_le32(&l->inspection, call && call->is_unordered);
	buf_append_le32(&l->inspection, call && call->is_release);
	frame_put_text(&l->inspection, call ? call->table : SLICE_NULL);
	if (call && !call->is_source && json_array_size(call->samples))
		(void)json_dump_append(&l->inspection, call->samples, JSON_COMPACT);
}

bool connector_test_start(struct connectors *all, const struct object *connector, struct slice resource,
	struct connector_test *t, struct js_error *e)
{
	unsigned count = 0;
	ASSERT(t->done && t->warnings);
	if (!all || all->is_closed) return js_error_set(e, JS_UNAVAILABLE, NULL);
	if (!connector_accepts(connector, CONNECTOR_TEST, resource, e)) return false;
	LIST_EACH (at, &all->links) {
		const struct link *l = CONTAINER_OF(at, struct link, link_by_all);
		count += l->test && slice_eq(buf_slice(&l->account), connector->account);
	}
	if (count >= CONNECTOR_TESTS_MAX)
		return js_error_set(
			e, JS_OBJECT_LIMIT, "at most %d tests of connectors run at a time", CONNECTOR_TESTS_MAX);
	struct link *l = t->link = link_new(all, CONNECTOR_TEST, connector->account, connector->name, resource);
	l->test = t;
	l->test_timer.fire = test_timed_out;
	memcpy(l->id, "thebes_test", sizeof "thebes_test");
	link_set_inspection(l, CONNECTOR_TEST, NULL);
	io_timer_start(l->io, &l->test_timer, SECONDS(CONNECTOR_TEST_S));
	link_schedule(l);
	return true;
}

void connector_test_cancel(struct connector_test *t)
{
	if (t->link) link_free(t->link);
	t->link = NULL;
	worker_log_deinit(&t->log);
}

/* ---- the node ---- */

size_t connector_msg_bytes_max(const struct conf *conf) { return (size_t)conf->max_payload_bytes; }

static void link_mark_stale(struct link *l)
{
	if (l->test) return;
	l->is_stale = true;
	link_schedule(l);
}

static void connectors_on_change(struct object_watch *w, const struct object *before, const struct object *after)
{
	const struct connectors *all = CONTAINER_OF(w, struct connectors, watch);
	const struct object *connector = after ? after : before;
	LIST_EACH (at, &all->links) {
		struct link *l = CONTAINER_OF(at, struct link, link_by_all);
		if (slice_eq(buf_slice(&l->name), connector->name) &&
			slice_eq(buf_slice(&l->account), connector->account))
			link_mark_stale(l);
	}
}

void connectors_reload(struct connectors *all)
{
	struct buf settings = { 0 };
	if (!all) return;
	const struct net_outbound *outbound = &all->parts.net->outbound;
	buf_printf(&settings, "%zu %d", connector_msg_bytes_max(all->parts.conf), outbound->is_open_without_list);
	for (size_t i = 0; i < outbound->count; i++) buf_printf(&settings, " %s", outbound->allowed[i]);
	if (!slice_eq(buf_slice(&settings), buf_slice(&all->settings)))
		LIST_EACH (at, &all->links) link_mark_stale(CONTAINER_OF(at, struct link, link_by_all));
	buf_deinit(&all->settings);
	all->settings = settings;
}

struct connectors *connectors_new(const struct connectors_parts *parts)
{
	struct connectors *all = NEW(struct connectors);
	*all = (struct connectors) { .parts = *parts,
		.watch = { .kind = CONNECTOR_KIND, .changed = connectors_on_change } };
	list_init(&all->links);
	list_init(&all->contexts);
	object_watch(parts->catalogue, &all->watch);
	connectors_reload(all);
	return all;
}

void connectors_close(struct connectors *all)
{
	if (!all || all->is_closed) return;
	all->is_closed = true;
	object_unwatch(&all->watch);
	LIST_EACH (at, &all->links) {
		struct link *l = CONTAINER_OF(at, struct link, link_by_all);
		ASSERT(l->test);
		link_fail(l, "the server stops");
	}
}

bool connectors_are_closed(const struct connectors *all)
{
	return !all || (list_is_empty(&all->links) && list_is_empty(&all->contexts));
}

void connectors_free(struct connectors *all)
{
	if (!all) return;
	ASSERT(connectors_are_closed(all));
	buf_deinit(&all->settings);
	mem_free(all);
}

uint64_t connectors_link_count(const struct connectors *all)
{
	uint64_t count = 0;
	if (all)
		LIST_EACH (at, &all->links) count += CONTAINER_OF(at, struct link, link_by_all)->is_open;
	return count;
}

static const struct api_key connectors_api_key = { "connectors" };
void connectors_attach(struct connectors *connectors, struct api *api)
{
	api_attach(api, &connectors_api_key, connectors);
}
struct connectors *connectors_of_api(const struct api *api) { return api_attached(api, &connectors_api_key); }
