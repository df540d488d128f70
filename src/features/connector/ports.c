/* SPDX-License-Identifier: Apache-2.0 */
/* Connectors as the sources and sinks of flows. */
#include <openssl/sha.h>

#include "connector_internal.h"
#include "driver.h"
#include "thebes/flow.h"
#include "thebes/flow_call.h"
#include "thebes/http.h"

static const struct object *port_connector(const struct flow_port *port)
{
	const struct connectors *all = port->context;
	return object_find(all->parts.catalogue, SLICE(CONNECTOR_KIND), port->account, port->name);
}

static const struct object *port_flow(const struct flow_port *port)
{
	const struct connectors *all = port->context;
	return object_find(all->parts.catalogue, SLICE(FLOW_KIND), port->account, port->flow);
}

static flow_compute_fn *sink_port_rule(const struct flow_port *port, struct slice option)
{
	return connector_kind_rule(connector_kind_stored(port_connector(port)), option);
}

static bool port_check_rules(const struct flow_port *port, struct js_error *e)
{
	if (port->is_computed && !sink_port_rule(port, SLICE_NULL))
		return js_error_set(
			e, JS_CONNECTOR_MISUSED, "%.*s: its resource cannot be computed", SLICE_FMT(port->name));
	return !port->computed_option.n || sink_port_rule(port, port->computed_option) ||
	       js_error_set(e, JS_CONNECTOR_MISUSED, "%.*s: the option %.*s cannot be computed; write {{ for a brace",
		       SLICE_FMT(port->name), SLICE_FMT(port->computed_option));
}

static bool connector_port_check(const struct flow_port *port, enum connector_role role, struct js_error *e)
{
	const struct object *connector = port_connector(port);
	const struct local_client *client = port->client;
	struct connector_port *p = port->state;
	struct slice name = slice_first(port->name, CONNECTOR_NAME_BYTES_MAX);
	if (!connector) return js_error_set(e, JS_CONNECTOR_NOT_FOUND, "%.*s", SLICE_FMT(name));
	if (client->authority != LOCAL_SERVER &&
		(client->authority == LOCAL_ENDED || !connector_may_be_used(connector, &client->session)))
		return js_error_set(e, JS_CONNECTOR_DENIED, "%.*s", SLICE_FMT(name));
	if (p && p->checked_revision == connector->revision) return true;
	if (!connector_accepts(connector, role, port->resource, e) || !port_check_rules(port, e)) return false;
	if (p) p->checked_revision = connector->revision;
	return true;
}

/* Leaves out the options of the resource, so that a change of those keeps a slot or a group. */
static void port_id_print_seeded(
	char id[LINK_ID_BYTES], const struct flow_port *port, enum connector_role role, uint64_t seed)
{
	enum { DIGEST_BYTES = 10 };
	struct slice options = port->resource;
	const struct slice resource = http_split(&options, '?');
	const struct slice parts[] = { port->account, port->flow, port->name, resource };
	uint8_t digest[SHA256_DIGEST_LENGTH];
	struct buf text = { 0 };
	buf_append_byte(&text, (uint8_t)role);
	buf_append_le64(&text, seed);
	for (size_t i = 0; i < COUNT_OF(parts); i++) frame_put_text(&text, parts[i]);
	(void)SHA256(text.p, text.n, digest);
	buf_clear(&text);
	buf_append_str(&text, "thebes_");
	hex_encode(&text, slice_of(digest, DIGEST_BYTES));
	ASSERT(text.n < LINK_ID_BYTES);
	memcpy(id, buf_str(&text), text.n + 1);
	buf_deinit(&text);
}

static void port_id_print(char id[LINK_ID_BYTES], const struct flow_port *port, enum connector_role role)
{
	const struct object *flow = port_flow(port);
	struct slice options = port->resource;
	port_id_print_seeded(id, port, role, flow ? flow_naming_seed(flow, port->name, http_split(&options, '?')) : 0);
}

/* The partitions of a flow share the process of a sink. Links in the server are cheap, and work in parallel. */
static struct link *sink_link_find(const struct flow_port *port, const char *id, struct slice recopies)
{
	const struct connectors *all = port->context;
	const struct object *connector = port_connector(port);
	const struct connector_kind *kind = connector ? connector_kind_stored(connector) : NULL;
	if (!kind || !kind->driver) return NULL;
	LIST_EACH (at, &all->links) {
		struct link *l = CONTAINER_OF(at, struct link, link_by_all);
		if (strcmp(l->id, id) == 0 && !l->test && !l->is_call && l->is_computed == port->is_computed &&
			slice_eq(buf_slice(&l->resource), port->resource) &&
			slice_eq(buf_slice(&l->recopies), recopies) && slice_eq(buf_slice(&l->account), port->account))
			return l;
	}
	return NULL;
}

static void connector_port_attach(struct flow_port *port, struct link *l)
{
	struct connector_port *p = NEW(struct connector_port);
	*p = (struct connector_port) { .port = port, .link = l };
	list_push_back(&l->ports, &p->link_by_link);
	port->state = p;
}

static void connector_port_open(struct flow_port *port, enum connector_role role)
{
	char id[LINK_ID_BYTES];
	const struct object *flow = port_flow(port);
	struct slice options = port->resource;
	struct buf recopies = { 0 };
	port_id_print(id, port, role);
	if (flow)
		flow_recopies_print(
			&recopies, flow, role == CONNECTOR_SINK ? SLICE_NULL : port->name, http_split(&options, '?'));
	struct link *l = role == CONNECTOR_SINK ? sink_link_find(port, id, buf_slice(&recopies)) : NULL;
	if (!l) {
		l = link_new(port->context, role, port->account, port->name, port->resource);
		buf_append_slice(&l->flow, port->flow);
		l->is_computed = port->is_computed;
		l->has_distinct_keys = flow && flow_has_distinct_keys(flow);
		buf_append_slice(&l->recopies, buf_slice(&recopies));
		memcpy(l->id, id, sizeof id);
	}
	buf_deinit(&recopies);
	connector_port_attach(port, l);
}

static void connector_port_close(struct flow_port *port)
{
	struct connector_port *p = port->state;
	struct link *l = p->link;
	if (l->caller == p) {
		link_close(l);
		l->caller = NULL;
		l->done_count = 0;
		link_schedule(l);
	}
	list_remove_if_linked(&p->link_by_waiting);
	list_remove(&p->link_by_link);
	if (list_is_empty(&l->ports)) link_free(l);
	mem_free(p);
	port->state = NULL;
}

static void connector_port_call(struct connector_port *p)
{
	ASSERT(p->link->caller != p);
	list_push_back(&p->link->waiting, &p->link_by_waiting);
	link_schedule(p->link);
}

/* ---- a sink ---- */

static bool sink_port_check(const struct flow_port *port, struct js_error *e)
{
	return connector_port_check(port, CONNECTOR_SINK, e);
}

static void sink_port_open(struct flow_port *port) { connector_port_open(port, CONNECTOR_SINK); }

static void sink_port_write(struct flow_port *port, const struct flow_msg *msgs, size_t count)
{
	struct connector_port *p = port->state;
	ASSERT(count > 0);
	p->msgs = msgs;
	p->count = count;
	p->done_count = 0;
	connector_port_call(p);
}

const struct flow_sink_ops connector_sink_ops = { { sink_port_check, sink_port_open, connector_port_close },
	sink_port_write, sink_port_rule };

/* ---- a service ---- */

static bool call_port_check(const struct flow_port *port, struct js_error *e)
{
	return connector_port_check(port, CONNECTOR_SINK, e) &&
	       (connector_kind_can_answer(connector_kind_stored(port_connector(port))) ||
		       js_error_set(e, JS_CONNECTOR_MISUSED, "%.*s: only a connector of the kind http can be called",
			       SLICE_FMT(port->name)));
}

static void call_port_open(struct flow_port *port)
{
	struct link *l = link_new(port->context, CONNECTOR_SINK, port->account, port->name, port->resource);
	buf_append_slice(&l->flow, port->flow);
	l->is_call = true;
	connector_port_attach(port, l);
}

static void call_port_ask(struct flow_port *port) { connector_port_call(port->state); }

const struct flow_call_ops connector_call_ops = { { call_port_check, call_port_open, connector_port_close },
	call_port_ask };

/* ---- a source ---- */

static bool source_port_check(const struct flow_port *port, struct js_error *e)
{
	return connector_port_check(port, CONNECTOR_SOURCE, e);
}

static void source_port_open(struct flow_port *port) { connector_port_open(port, CONNECTOR_SOURCE); }

static void source_port_seek(struct flow_port *port, struct slice position)
{
	const struct connector_port *p = port->state;
	ASSERT(!p->link->is_open && p->link->position.n == 0);
	buf_append_slice(&p->link->position, position);
}

static void source_port_read(struct flow_port *port, size_t bytes_max)
{
	struct connector_port *p = port->state;
	p->bytes_max = bytes_max;
	p->link->account_payload_bytes_max = flow_port_payload_bytes_max(port);
	connector_port_call(p);
}

static void source_port_synced(struct flow_port *port, struct slice position)
{
	const struct connector_port *p = port->state;
	(void)position;
	link_note_synced(p->link);
}

static void source_port_measure(struct flow_port *port, struct slice position)
{
	struct connector_port *p = port->state;
	source_port_seek(port, position);
	p->link->is_probe = true;
	connector_port_call(p);
}

/* Fills a zeroed definition. The caller deinits it, also after false. */
static bool port_parse(const struct flow_port *port, enum connector_role role, struct connector_definition *d)
{
	const struct object *connector = port_connector(port);
	struct buf why = { 0 };
	if (!connector) return false;
	json_t *fields = connector_fields_load(connector);
	const bool is_valid = connector_parse_for_check(d, fields, role, port->resource, &why);
	buf_deinit(&why);
	json_decref(fields);
	return is_valid;
}

static void source_port_describe(const struct flow_port *port, struct flow_source_facts *out)
{
	struct connector_definition d = { 0 };
	char id[LINK_ID_BYTES];
	const bool is_valid = port_parse(port, CONNECTOR_SOURCE, &d);
	out->can_measure = is_valid && connector_kind_can_measure(d.kind);
	if (is_valid && d.kind->describe) {
		port_id_print(id, port, CONNECTOR_SOURCE);
		d.kind->describe(&d, id, out);
		buf_printf(&out->server, "%s %u", d.hosts[0].name, d.hosts[0].port);
	}
	definition_deinit(&d);
}

const struct flow_source_ops connector_source_ops = { { source_port_check, source_port_open, connector_port_close },
	source_port_seek, source_port_read, source_port_synced, source_port_describe, source_port_measure };

/* ---- an inspection: a test with the names of a flow ---- */

struct port_inspection {
	struct flow_port_inspection *call; /* borrowed */
	struct connector_test test;
	struct io *io;           /* borrowed */
	struct io_timer refused; /* ends a call whose test has not started */
};

static bool port_can_inspect(const struct flow_port *port)
{
	const struct object *connector = port_connector(port);
	const struct connector_kind *kind = connector ? connector_kind_stored(connector) : NULL;
	return kind && kind->driver && kind->driver->inspect;
}

static void port_inspection_cancel(struct flow_port_inspection *call)
{
	struct port_inspection *p = call->state;
	if (!p) return;
	connector_test_cancel(&p->test);
	io_timer_stop(p->io, &p->refused);
	mem_free(p);
	call->state = NULL;
}

static void port_inspection_done(struct connector_test *t, const char *failure)
{
	struct flow_port_inspection *call = CONTAINER_OF(t, struct port_inspection, test)->call;
	if (failure) (void)json_array_insert_new(call->warnings, 0, json_string(failure));
	port_inspection_cancel(call);
	call->done(call);
}

static void port_inspection_on_refusal(struct io_timer *timer)
{
	port_inspection_done(&CONTAINER_OF(timer, struct port_inspection, refused)->test, NULL);
}

static void port_inspection_start(const struct flow_port *port, struct flow_port_inspection *call)
{
	struct connectors *all = port->context;
	const enum connector_role side = call->is_source ? CONNECTOR_SOURCE : CONNECTOR_SINK;
	struct js_error e;
	ASSERT(!call->state && port_can_inspect(port));
	struct port_inspection *p = call->state = NEW(struct port_inspection);
	*p = (struct port_inspection) { .call = call,
		.test = { .done = port_inspection_done,
			.warnings = call->warnings,
			.samples = call->is_source ? call->samples : NULL },
		.io = all->parts.net->io,
		.refused.fire = port_inspection_on_refusal };
	if (!connector_test_start(all, port_connector(port), port->resource, &p->test, &e)) {
		(void)json_array_append_new(call->warnings, json_sprintf("it was not checked: %s", e.text));
		io_timer_start(p->io, &p->refused, 0);
		return;
	}

	struct link *l = p->test.link;
	buf_append_slice(&l->flow, port->flow);
	l->is_computed = port->is_computed;
	if (call->is_release)
		port_id_print_seeded(l->id, port, side, call->naming_seed);
	else
		port_id_print(l->id, port, side);
	buf_append_slice(&l->position, call->position);
	link_set_inspection(l, side, call);
}

static const char *port_source_option(const struct flow_port *source, const struct flow_port *sink)
{
	struct connector_definition from = { 0 }, to = { 0 };
	const bool are_valid = port_parse(source, CONNECTOR_SOURCE, &from) && port_parse(sink, CONNECTOR_SINK, &to);
	const char *option = are_valid && from.kind->source_option ? from.kind->source_option(&from, &to) : NULL;
	definition_deinit(&from);
	definition_deinit(&to);
	return option;
}

static enum flow_table_kind port_table_kind(const struct flow_port *port, bool is_source)
{
	struct connector_definition d = {};
	const bool has_tables =
		port_parse(port, is_source ? CONNECTOR_SOURCE : CONNECTOR_SINK, &d) && d.kind->table_kind;
	const enum flow_table_kind kind = has_tables ? d.kind->table_kind(&d) : FLOW_TABLE_NONE;
	definition_deinit(&d);
	return kind;
}

const struct flow_inspector_ops connector_inspector_ops = { port_can_inspect, port_inspection_start,
	port_inspection_cancel, port_source_option, port_table_kind };
