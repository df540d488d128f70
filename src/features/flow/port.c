/* SPDX-License-Identifier: Apache-2.0 */
/* The flow's side of its ports (thebes/flow_ports.h). */
#include "flow_internal.h"

#include "call.h"
#include "thebes/auth_accounts.h"

void flows_set_step(struct flows *flows, const struct flow_step_ops *ops, void *context)
{
	flows->step = ops;
	flows->step_context = context;
}

void flows_set_connectors(
	struct flows *flows, const struct flow_source_ops *source, const struct flow_sink_ops *sink, void *context)
{
	flows->source = source;
	flows->sink = sink;
	flows->connector_context = context;
}

void port_init_step(struct flow_port_owner *o, const struct flows *flows, const struct flow_definition *d)
{
	o->ops = flows->step ? &flows->step->port : NULL;
	o->noun = "function";
	o->definition = d;
	o->flows = flows;
	o->port = (struct flow_port) { .context = flows->step_context,
		.name = d->function,
		.bucket = d->bucket,
		.inputs = d->inputs,
		.owner = o };
}

void port_init_connector(
	struct flow_port_owner *o, const struct flows *flows, const struct flow_place *p, bool is_source)
{
	if (is_source && flows->source) o->ops = &flows->source->port;
	if (!is_source && flows->sink) o->ops = &flows->sink->port;
	o->noun = "connector";
	o->port = (struct flow_port) { .context = flows->connector_context,
		.name = p->connector,
		.resource = p->resource,
		.is_computed = p->connector.n && p->name.value_count,
		.computed_option = p->option_name,
		.owner = o };
}

void port_bind(struct flow_port_owner *o, struct local_client *client, struct slice flow)
{
	o->port.client = client;
	o->port.account = client->account->name;
	o->port.flow = flow;
}

bool port_check(const struct flow_port_owner *o, struct js_error *e)
{
	if (!call_step_check(o, e)) return false;
	if (o->port.name.n == 0) return true;
	if (!o->ops) return js_error_set(e, JS_FLOW_INVALID, "there is no %s %.*s", o->noun, SLICE_FMT(o->port.name));
	return o->ops->check(&o->port, e);
}

void port_find_rules(struct flow_port_owner *o, struct flow_batch *b)
{
	const struct flow_sink_ops *ops = (const struct flow_sink_ops *)o->ops;
	struct flow_port *port = &o->port;
	if (port->is_computed) port->compute_resource = ops->rule(port, SLICE_NULL);
	if (port->computed_option.n) port->compute_option = ops->rule(port, port->computed_option);
	b->sink = port;
}

void port_open(struct flow_port_owner *o)
{
	if (o->is_open) return;
	o->is_open = true;
	o->ops->open(&o->port);
}

void port_close(struct flow_port_owner *o)
{
	call_step_close(o);
	if (o->is_open) o->ops->close(&o->port);
	if (o->io) io_timer_stop(o->io, &o->timer);
	buf_deinit(&o->reason);
	mem_free(o->msgs);
	mem_free(o->items);
	o->msgs = NULL;
	o->items = NULL;
	o->port.state = NULL;
	o->count = o->capacity = 0;
	o->is_open = false;
	o->outcome = PORT_IDLE;
}

/* ---- calls ---- */

static void port_on_timer(struct io_timer *timer)
{
	struct flow_port_owner *o = CONTAINER_OF(timer, struct flow_port_owner, timer);
	o->ended(o);
}

void port_end(struct flow_port_owner *o, enum port_outcome outcome)
{
	ASSERT(o->outcome == PORT_BUSY);
	o->outcome = outcome;
	o->timer.fire = port_on_timer;
	io_timer_start(o->io, &o->timer, 0);
}

static void port_add(struct flow_port_owner *o, size_t item, struct flow_msg m)
{
	if (o->count == o->capacity) {
		o->capacity = u64_max(16, 2 * o->capacity);
		o->msgs = mem_realloc(o->msgs, o->capacity * sizeof *o->msgs);
		o->items = mem_realloc(o->items, o->capacity * sizeof *o->items);
	}
	o->msgs[o->count] = m;
	o->items[o->count++] = item;
}

static bool port_begin(struct flow_port_owner *o, struct flow_batch *b)
{
	ASSERT(o->outcome != PORT_BUSY);
	if (o->count == 0) return false;
	o->batch = b;
	o->last_output = 0;
	port_open(o);
	o->outcome = PORT_BUSY;
	return true;
}

bool port_run_step(struct flow_port_owner *o, struct flow_batch *b)
{
	return call_step_start(o, b) || port_run_function(o, b);
}

bool port_run_function(struct flow_port_owner *o, struct flow_batch *b)
{
	o->count = 0;
	for (size_t i = 0; o->port.name.n && i < b->count; i++)
		if (flow_item_is_open(&b->items[i]) && b->items[i].way == WAY_TO &&
			!flow_item_passes_filters(b, &b->items[i]))
			port_add(o, i, b->items[i].edited);
	for (size_t i = 0; i < o->count; i++) b->items[o->items[i]].is_stepped = true;
	if (!port_begin(o, b)) return false;
	((const struct flow_step_ops *)o->ops)->run(&o->port, o->msgs, o->count);
	return true;
}

/* A resent dead letter has the keys of its first attempt, of which some outputs may have arrived. */
bool port_write_sink(struct flow_port_owner *o, struct flow_batch *b, const struct sink_keys *keys)
{
	struct buf *key = &b->scratch[0];
	const struct slice skips = buf_slice(&keys->skips);
	o->count = 0;
	for (size_t i = 0; o->port.name.n && i < b->count; i++) {
		const struct flow_item *item = &b->items[i];
		for (uint32_t k = 0; flow_item_is_open(item) && item->way != WAY_ELSE && k < item->output_count; k++) {
			struct flow_msg m = b->outputs.items[item->first_output + k];
			buf_clear(key);
			sink_key_print(key, keys, o->port.flow, item, k);
			m.key = flow_batch_copy(b, buf_slice(key));
			m.resource = item->resource;
			m.option = item->option;
			m.skips = skips;
			m.epoch = o->epoch;
			m.is_resent = item->is_resent;
			m.may_be_stale = item->may_be_stale;
			m.is_needed = item->is_needed;
			port_add(o, i, m);
		}
	}
	if (!port_begin(o, b)) return false;
	((const struct flow_sink_ops *)o->ops)->write(&o->port, o->msgs, o->count);
	return true;
}

/* ---- completions ---- */

static struct flow_item *port_item(const struct flow_port *port, size_t index)
{
	const struct flow_port_owner *o = port->owner;
	ASSERT(o->outcome == PORT_BUSY && index < o->count);
	return &o->batch->items[o->items[index]];
}

size_t flow_port_payload_bytes_max(const struct flow_port *port)
{
	const struct local_client *c = port->client;
	int64_t bytes = c->session.account ? auth_session_max_payload(&c->session) : c->account->max_payload;
	return bytes < 0 ? SIZE_MAX : (size_t)bytes;
}

void flow_port_log(struct flow_port *port, struct slice line) { port->owner->log(port->owner, line); }

void flow_port_wait(struct flow_port *port, const char *format, ...)
{
	struct flow_port_owner *o = port->owner;
	va_list ap;
	buf_clear(&o->reason);
	buf_printf(&o->reason, "%s %.*s: ", o->noun, SLICE_FMT(port->name));
	va_start(ap, format);
	buf_vprintf(&o->reason, format, ap);
	va_end(ap);
	port_end(o, PORT_WAITS);
}

void flow_port_fail(struct flow_port *port, size_t index, struct slice reason)
{
	flow_item_fail(port->owner->batch, port_item(port, index), "%s %.*s: %.*s", port->owner->noun,
		SLICE_FMT(port->name), SLICE_FMT(reason));
}

void flow_port_done(struct flow_port *port) { port_end(port->owner, PORT_DONE); }

void flow_port_done_until(struct flow_port *port, size_t count)
{
	struct flow_port_owner *o = port->owner;
	ASSERT(count > 0 && count <= o->count && (count == o->count || o->items[count] != o->items[count - 1]));
	if (count < o->count) o->batch->count = o->items[count];
	port_end(o, PORT_DONE);
}

void flow_step_output(struct flow_port *port, size_t index, const struct flow_msg *output)
{
	ASSERT(index >= port->owner->last_output);
	port->owner->last_output = index;
	flow_batch_output(port->owner->batch, port_item(port, index), *output, false);
}
