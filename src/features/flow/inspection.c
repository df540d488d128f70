/* SPDX-License-Identifier: Apache-2.0 */
/* A setting of another system can stop a flow, or make its result wrong, long after the flow was added. So each of its
 * connectors is inspected when it is saved, and the answer has the findings as warnings. The flow is stored in any case: it
 * waits for a missing table or right, and loses no message.
 *
 * The sources come first. Their samples pass the flow's condition and edits, so that the sink is compared with the messages
 * that it will get. */
#include "flow_internal.h"

#include "thebes/js_json.h"
#include "thebes/js_reply.h"

#define INSPECTION_NS SECONDS(3) /* as long as the answer waits for the start of the flow */

struct flow_inspection {
	const struct flows *flows; /* borrowed, like the next two */
	struct io *io;
	struct io_timer *done;
	struct buf account, name;
	struct flow_definition definition;
	size_t next_place; /* among the sources; then the sink */
	struct flow_port_owner connector;
	struct flow_port_inspection call;
	struct flow_batch batch; /* of the samples */
	json_t *warnings;        /* owned */
	bool is_done;
	struct io_timer step, deadline;
};

void flows_set_inspector(struct flows *flows, const struct flow_inspector_ops *ops) { flows->inspector = ops; }

static const struct flow_place *inspection_place(const struct flow_inspection *in, size_t at)
{
	ASSERT(at <= in->definition.from_count);
	return at < in->definition.from_count ? &in->definition.from[at] : &in->definition.to;
}

static void inspection_warn(struct flow_inspection *in, const struct flow_place *place, struct slice text)
{
	json_t *warning = json_sprintf("%.*s: %.*s", SLICE_FMT(flow_place_identity(place)), SLICE_FMT(text));
	if (warning) (void)json_array_append_new(in->warnings, warning); /* else a character was cut */
}

/* ---- options that depend on the sink ---- */

void flow_sources_complete(const struct flows *flows, struct slice account, json_t *fields)
{
	struct flow_definition d;
	struct flow_port_owner source = { 0 }, sink = { 0 };
	const bool is_valid = flow_definition_init(&d, fields, &(struct js_error) { 0 });
	for (size_t i = 0; is_valid && flows->inspector && d.to.connector.n && i < d.from_count; i++) {
		if (!d.from[i].connector.n) continue;
		port_init_connector(&source, flows, &d.from[i], true);
		port_init_connector(&sink, flows, &d.to, false);
		source.port.account = sink.port.account = account;
		const char *option = flows->inspector->source_option(&source.port, &sink.port);
		if (option)
			(void)json_array_set_new(
				json_object_get(fields, "from"), i, flow_source_with_option(d.from[i].text, option));
	}
	flow_definition_deinit(&d);
}

json_t *flow_source_with_option(struct slice source, const char *option)
{
	const ptrdiff_t query = slice_find(source, '?');
	const char *separator = query < 0 ? "?" : (size_t)query + 1 < source.n ? "&" : "";
	return json_sprintf("%.*s%s%s", SLICE_FMT(source), separator, option);
}

/* ---- samples ---- */

/* Nothing is known about the outputs of a function, a call or an aggregate, and a sample has no keys for a lookup. */
bool flow_passes_samples(const struct flow_definition *d)
{
	return !d->function.n && !d->call.connector.n && !d->aggregation.aggregate &&
	       !(flow_expressions_needs(d, EXPRESSIONS_ALL) & EXPR_NEEDS_LOOKUPS);
}

/* Returns the samples of the batch that reach the sink. */
static json_t *samples_routed_new(struct flow_inspection *in)
{
	json_t *routed = json_array();
	bool has_warned = false;
	for (const struct flow_item *item = in->batch.items; item < in->batch.items + in->batch.count; item++) {
		json_t *payload =
			item->way == WAY_TO && !item->failure.n ? js_json_load_reply(item->edited.payload) : NULL;
		if (payload)
			(void)json_array_append_new(
				routed, json_pack("{s:o,s:o*}", "payload", payload, "resource",
						item->resource.n
							? json_stringn((const char *)item->resource.p, item->resource.n)
							: NULL));
		if (has_warned || !item->is_refused_by_sink) continue;

		struct buf text = { 0 };
		buf_printf(&text, "some messages will be dead letters, and need a flow with a fixed target: %.*s",
			SLICE_FMT(item->failure));
		inspection_warn(in, &in->definition.to, buf_slice(&text));
		buf_deinit(&text);
		has_warned = true;
	}
	return routed;
}

/* ---- the calls ---- */

static bool inspection_reads_partitions(const struct flow_inspection *in)
{
	for (const struct flow_place *p = in->definition.from; p < in->definition.from + in->definition.from_count; p++)
		if (!p->connector.n &&
			flow_layout_of(in->flows->stations, buf_slice(&in->account), p->text).partitions > 1)
			return true;
	return false;
}

/* Moves the findings of the call to the warnings. */
static void inspection_end_call(struct flow_inspection *in)
{
	const struct flow_place *place = inspection_place(in, in->next_place - 1);
	for (size_t i = 0; i < json_array_size(in->call.warnings); i++)
		inspection_warn(in, place, json_slice(json_array_get(in->call.warnings, i)));
	(void)json_array_clear(in->call.warnings);

	const bool takes_samples = in->call.is_source && flow_passes_samples(&in->definition);
	for (size_t i = 0; takes_samples && i < json_array_size(in->call.samples); i++) {
		const struct slice payload =
			flow_batch_copy(&in->batch, json_slice(json_array_get(in->call.samples, i)));
		(void)flow_batch_add(&in->batch, i + 1, (struct flow_msg) { .payload = payload });
	}
	(void)json_array_clear(in->call.samples);
}

static void inspection_on_call_done(struct flow_port_inspection *call)
{
	struct flow_inspection *in = CONTAINER_OF(call, struct flow_inspection, call);
	inspection_end_call(in);
	io_timer_start(in->io, &in->step, 0);
}

static void inspection_bind(struct flow_inspection *in, const struct flow_place *place, bool is_source)
{
	in->connector = (struct flow_port_owner) { 0 };
	port_init_connector(&in->connector, in->flows, place, is_source);
	in->connector.port.account = buf_slice(&in->account);
	in->connector.port.flow = buf_slice(&in->name);
}

/* Returns false if more samples are left for a later turn. */
static bool inspection_route_samples(struct flow_inspection *in)
{
	if (in->batch.count == 0) return true;
	port_find_rules(&in->connector, &in->batch);
	if (in->connector.port.is_computed && !in->connector.port.compute_resource)
		return true; /* its kind has changed */
	if (in->connector.port.computed_option.n && !in->connector.port.compute_option) return true;
	if (!flow_batch_route(&in->batch, &in->definition)) return false;
	json_decref(in->call.samples);
	in->call.samples = samples_routed_new(in);
	return true;
}

static void inspection_finish(struct flow_inspection *in)
{
	io_timer_stop(in->io, &in->step);
	io_timer_stop(in->io, &in->deadline);
	in->is_done = true;
	io_timer_start(in->io, in->done, 0);
}

static void inspection_step(struct io_timer *timer)
{
	struct flow_inspection *in = CONTAINER_OF(timer, struct flow_inspection, step);
	for (; in->next_place <= in->definition.from_count; in->next_place++) {
		const struct flow_place *place = inspection_place(in, in->next_place);
		if (!place->connector.n) continue;
		in->call.is_source = place != &in->definition.to;
		inspection_bind(in, place, in->call.is_source);
		if (!in->flows->inspector->can_inspect(&in->connector.port)) continue;
		if (!in->call.is_source && !inspection_route_samples(in)) {
			io_timer_start(in->io, &in->step, 0);
			return;
		}

		in->next_place++;
		in->flows->inspector->start(&in->connector.port, &in->call);
		return;
	}
	inspection_finish(in);
}

static void inspection_on_deadline(struct io_timer *timer)
{
	struct flow_inspection *in = CONTAINER_OF(timer, struct flow_inspection, deadline);
	const bool is_in_call = in->call.state != NULL;
	in->flows->inspector->cancel(&in->call);
	if (is_in_call) inspection_end_call(in);

	for (size_t at = in->next_place - is_in_call; at <= in->definition.from_count; at++) {
		const struct flow_place *place = inspection_place(in, at);
		inspection_bind(in, place, place != &in->definition.to);
		if (place->connector.n && in->flows->inspector->can_inspect(&in->connector.port))
			inspection_warn(
				in, place, SLICE("its checks have not ended in time: run thebes connector test"));
	}
	inspection_finish(in);
}

/* ---- life ---- */

struct flow_inspection *flow_inspection_new(const struct flows *flows, const struct object *flow, struct io_timer *done)
{
	if (!flows->inspector) return NULL;
	struct flow_inspection *in = NEW(struct flow_inspection);
	*in = (struct flow_inspection) { .flows = flows,
		.io = flows->stations->io,
		.done = done,
		.call = { .done = inspection_on_call_done, .warnings = json_array(), .samples = json_array() },
		.warnings = json_array(),
		.step.fire = inspection_step,
		.deadline.fire = inspection_on_deadline };
	buf_append_slice(&in->account, flow->account);
	buf_append_slice(&in->name, flow->name);
	flow_batch_reset(&in->batch);

	json_t *fields = flow_object_fields(flow);
	const bool is_valid = flow_definition_init(&in->definition, fields, &(struct js_error) { 0 });
	const bool has_connector = is_valid && (flow_has_outside_source(fields) || in->definition.to.connector.n);
	json_decref(fields);
	if (!has_connector) {
		flow_inspection_free(in);
		return NULL;
	}

	in->call.is_unordered = inspection_reads_partitions(in);
	io_timer_start(in->io, &in->step, 0);
	io_timer_start(in->io, &in->deadline, INSPECTION_NS);
	return in;
}

const json_t *flow_inspection_warnings(const struct flow_inspection *in) { return in->is_done ? in->warnings : NULL; }

void flow_inspection_free(struct flow_inspection *in)
{
	if (!in) return;
	in->flows->inspector->cancel(&in->call);
	io_timer_stop(in->io, &in->step);
	io_timer_stop(in->io, &in->deadline);
	flow_batch_deinit(&in->batch);
	flow_definition_deinit(&in->definition);
	json_decref(in->call.warnings);
	json_decref(in->call.samples);
	json_decref(in->warnings);
	buf_deinit(&in->account);
	buf_deinit(&in->name);
	mem_free(in);
}
