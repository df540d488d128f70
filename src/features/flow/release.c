/* SPDX-License-Identifier: Apache-2.0 */
/* A replication slot that outlives its flow fills the disk of its database. But a restored copy of a flow has the same
 * claim as the original, so a claim is released only on evidence from the inbox, which is read before the removal:
 *
 *   the inbox has the source's origin    the source has run on this store; a backup has no origins
 *   the position of a paused flow        the other system shows whether a copy has read beyond it
 *
 * A claim without that evidence remains, and so does one whose release fails. The answer names both. */
#include "release.h"

#define RELEASE_EVIDENCE_NS MILLIS(1500)
#define RELEASE_NS SECONDS(3)

struct source_release {
	struct flow_release *release;   /* borrowed, like the next */
	const struct flow_place *place; /* NULL: its claim is not released */
	struct buf origin, position_subject, position;
	struct local_call evidence;
	struct flow_port_inspection call;
};

struct flow_release {
	const struct flows *flows; /* borrowed, like the next two */
	struct io_timer *done;
	json_t *claims;
	struct buf account, name, inbox;
	struct flow_definition definition;
	struct local_client server;
	struct source_release sources[FLOW_SOURCES_MAX];
	size_t open_count; /* sources that have yet to end the present step */
	struct io_timer deadline;
};

static void release_end_step(struct flow_release *r)
{
	struct io *io = r->flows->stations->io;
	ASSERT(r->open_count > 0);
	if (--r->open_count > 0) return;
	io_timer_stop(io, &r->deadline);
	io_timer_start(io, r->done, 0);
}

/* ---- the evidence ---- */

static void release_end_evidence(struct source_release *s, bool is_sufficient)
{
	if (!is_sufficient) s->place = NULL;
	release_end_step(s->release);
}

static void release_on_position(struct local_call *call, enum err result, const struct local_msg *m)
{
	struct source_release *s = CONTAINER_OF(call, struct source_release, evidence);
	uint64_t seq;
	release_end_evidence(s, source_watch_parse(result, m, &s->position, &seq));
}

/* The position of a running flow would be outdated by the time of the release. */
static void release_on_origin(struct local_call *call, enum err result, const struct local_msg *m)
{
	struct source_release *s = CONTAINER_OF(call, struct source_release, evidence);
	struct flow_release *r = s->release;
	struct origin_answer answer = { 0 };
	const bool is_answered = result == OK && origin_answer_parse(m->payload, &answer) && answer.error.id == JS_OK;
	const bool has_run = is_answered && answer.stored.generation > 0;
	if (!has_run || !r->definition.is_paused) {
		release_end_evidence(s, has_run);
		return;
	}

	*call = (struct local_call) { .done = release_on_position, .timeout_ns = RELEASE_EVIDENCE_NS };
	if (!inbox_get_last(&r->server, buf_slice(&r->inbox), call, &s->position_subject))
		release_end_evidence(s, false);
}

static bool release_ask_origin(struct source_release *s, struct station *inbox)
{
	struct local_client *server = &s->release->server;
	const struct origin_request request = { .op = ORIGIN_READ, .origin = { buf_slice(&s->origin), 0 } };
	struct js_error ignored;
	s->evidence = (struct local_call) { .done = release_on_origin, .timeout_ns = RELEASE_EVIDENCE_NS };
	if (station_origin_send(inbox, &server->sink, &request, local_expect(server, &s->evidence).subject, &ignored))
		return true;
	local_call_cancel(&s->evidence);
	return false;
}

static void release_add_source(
	struct flow_release *r, const struct object *flow, struct station *inbox, const struct flow_place *p)
{
	struct source_release *s = &r->sources[p - r->definition.from];
	if (!source_claim_is_releasable(r->flows, flow, p)) return;

	const struct slice resource = slice_from(flow_place_identity(p), p->connector.n + 1);
	s->release = r;
	s->call.naming_seed = flow_naming_seed(flow, p->connector, resource);
	(void)source_names_print(&s->origin, &s->position_subject, buf_slice(&r->inbox), p);
	s->place = p;
	r->open_count++;
	if (!release_ask_origin(s, inbox)) release_end_evidence(s, false);
}

struct flow_release *flow_release_new(
	const struct flows *flows, struct account *account, const struct object *flow, struct io_timer *done)
{
	struct flow_release *r = NEW(struct flow_release);
	*r = (struct flow_release) { .flows = flows, .done = done };
	buf_append_slice(&r->account, flow->account);
	buf_append_slice(&r->name, flow->name);
	buf_printf(&r->inbox, FLOW_PREFIX "%.*s", SLICE_FMT(flow->name));
	struct station *inbox = stations_find(flows->stations, flow->account, buf_slice(&r->inbox));
	json_t *fields = flow_object_fields(flow);
	const bool has_inbox = inbox && flow_inbox_is_of(inbox, flow) && flow_has_outside_source(fields);
	const bool is_valid = has_inbox && flow_definition_init(&r->definition, fields, &(struct js_error) { 0 });
	json_decref(fields);
	if (!is_valid || !flows->inspector) {
		flow_release_free(r);
		return NULL;
	}

	local_open_as_server(&r->server, flows->stations->locals, account);
	r->open_count = 1; /* until all have begun */
	for (size_t i = 0; i < r->definition.from_count; i++)
		release_add_source(r, flow, inbox, &r->definition.from[i]);
	release_end_step(r);
	return r;
}

/* ---- the release ---- */

/* Records why the claim remains, or removes it from the list if `problem` is NULL. */
static void release_note_outcome(const struct source_release *s, const char *problem)
{
	json_t *claims = s->release->claims;
	for (size_t i = 0; i < json_array_size(claims); i++) {
		json_t *claim = json_array_get(claims, i);
		if (!slice_eq(json_get_slice(claim, "source"), s->place->text)) continue;
		if (problem)
			json_field_set(claim, "problem", json_string(problem));
		else
			(void)json_array_remove(claims, i);
		return;
	}
}

static void release_on_call_done(struct flow_port_inspection *call)
{
	struct source_release *s = CONTAINER_OF(call, struct source_release, call);
	release_note_outcome(s, json_string_value(json_array_get(call->warnings, 0)));
	release_end_step(s->release);
}

static void release_on_deadline(struct io_timer *timer)
{
	struct flow_release *r = CONTAINER_OF(timer, struct flow_release, deadline);
	for (struct source_release *s = r->sources; s < r->sources + FLOW_SOURCES_MAX; s++) {
		if (!s->call.state) continue;
		r->flows->inspector->cancel(&s->call);
		release_note_outcome(s, "it is still in use, or its server has not answered in time");
		release_end_step(r);
	}
}

static void release_start_call(struct source_release *s)
{
	struct flow_release *r = s->release;
	struct flow_port_owner connector = { 0 };
	port_init_connector(&connector, r->flows, s->place, true);
	connector.port.account = buf_slice(&r->account);
	connector.port.flow = buf_slice(&r->name);
	if (!r->flows->inspector->can_inspect(&connector.port)) return;

	s->call = (struct flow_port_inspection) { .done = release_on_call_done,
		.is_source = true,
		.is_release = true,
		.naming_seed = s->call.naming_seed,
		.position = buf_slice(&s->position),
		.warnings = json_array() };
	r->open_count++;
	r->flows->inspector->start(&connector.port, &s->call);
}

void flow_release_start(struct flow_release *r, json_t *claims, struct io_timer *done)
{
	ASSERT(r->open_count == 0);
	r->claims = claims;
	r->done = done;
	r->deadline.fire = release_on_deadline;
	io_timer_start(r->flows->stations->io, &r->deadline, RELEASE_NS);

	r->open_count = 1; /* until all have begun */
	for (size_t i = 0; i < FLOW_SOURCES_MAX; i++)
		if (r->sources[i].place) release_start_call(&r->sources[i]);
	release_end_step(r);
}

void flow_release_free(struct flow_release *r)
{
	if (!r) return;
	local_close(&r->server);
	io_timer_stop(r->flows->stations->io, &r->deadline);
	for (struct source_release *s = r->sources; s < r->sources + FLOW_SOURCES_MAX; s++) {
		if (s->call.state) r->flows->inspector->cancel(&s->call);
		json_decref(s->call.warnings);
		buf_deinit(&s->origin);
		buf_deinit(&s->position_subject);
		buf_deinit(&s->position);
	}
	flow_definition_deinit(&r->definition);
	buf_deinit(&r->account);
	buf_deinit(&r->name);
	buf_deinit(&r->inbox);
	mem_free(r);
}
