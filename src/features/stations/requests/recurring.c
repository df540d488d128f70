/* SPDX-License-Identifier: Apache-2.0 */
/* Sets a recurring job, and finds one by its name. The station takes one change at a time, and none while the job fires, so a
 * request tries again until it has its turn. */
#include "requests/recurring.h"

#include "thebes/api_handlers.h"
#include "thebes/create_only.h"
#include "thebes/json.h"
#include "thebes/recurring.h"
#include "thebes/station_partitions.h"
#include "thebes/stream/schedules.h"

#define RECURRING_POLL_NS MILLIS(5)
#define RECURRING_TIMEOUT_NS SECONDS(10)

struct recurring_call {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct io *io;                  /* borrowed */
	struct io_timer timer;
	uint64_t deadline_ns;
	json_t *definition, *outcome;         /* owned; to find a job, the first has only the name */
	void (*found)(struct api_request *r); /* NULL: it sets the job */
	bool is_create_only;
};

static void recurring_call_free(struct api_extension *x)
{
	struct recurring_call *c = CONTAINER_OF(x, struct recurring_call, extension);
	io_timer_stop(c->io, &c->timer);
	json_decref(c->definition);
	json_decref(c->outcome);
	mem_free(c);
}

static void recurring_call_answer(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	const struct recurring_call *c = CONTAINER_OF(r->extension, struct recurring_call, extension);
	struct buf b = { 0 };
	if (q->result != OK) {
		api_refuse_err(r, q->result);
		return;
	}
	json_put_text(&b, "name", json_get_slice(c->definition, "name"));
	json_put_text(&b, "change", json_get_slice(c->outcome, "change"));
	if (json_get_field(c->outcome, "due")) json_put_text(&b, "due", json_get_slice(c->outcome, "due"));
	if (json_get_field(c->outcome, "overlap")) json_put_text(&b, "overlap", json_get_slice(c->outcome, "overlap"));
	api_answer(r, &b);
}

/* Returns what recurring_set does. The check for the name and the change happen in one turn. */
static enum err recurring_call_set(struct recurring_call *c, struct station *s)
{
	struct api_request *r = c->request;
	const struct slice name = json_get_slice(c->definition, "name");
	uint64_t seq;
	const enum err e = c->is_create_only ? recurring_find(s, name, &seq) : ERR_NOT_FOUND;
	if (e == ERR_NOT_FOUND)
		return recurring_set(s, c->definition, buf_slice(&r->sender), &r->stream_req, c->outcome, &r->error);
	if (e != OK) return e;

	(void)js_error_set_exists(&r->error, "recurring job", name);
	return ERR_INVALID;
}

static void recurring_call_try(struct io_timer *timer)
{
	struct recurring_call *c = CONTAINER_OF(timer, struct recurring_call, timer);
	struct api_request *r = c->request;
	if (r->api->closing) {
		api_drop(r);
		return;
	}
	struct station *s = api_station(r);
	if (!s || !api_may_change(r, s)) return;
	r->stream_req = (struct stream_req) { .done = recurring_call_answer };
	const enum err e =
		c->found ? recurring_find(s, json_get_slice(c->definition, "name"), &r->seq) : recurring_call_set(c, s);
	if (e == ERR_AGAIN && io_now_ns(c->io) < c->deadline_ns)
		io_timer_start(c->io, timer, RECURRING_POLL_NS);
	else if (e == ERR_AGAIN)
		api_refuse(r, JS_RECURRING_BUSY, NULL);
	else if (c->found)
		c->found(r);
	else if (e == ERR_INVALID)
		api_fail(r);
	else if (e != OK)
		api_refuse_err(r, e);
}

static void recurring_call_start(struct api_request *r, json_t *definition /* taken */, bool is_create_only,
	void (*found)(struct api_request *r))
{
	struct recurring_call *c = NEW(struct recurring_call);
	struct io *io = r->api->stations->io;
	*c = (struct recurring_call) { .extension.free = recurring_call_free,
		.request = r,
		.io = io,
		.timer.fire = recurring_call_try,
		.deadline_ns = io_now_ns(io) + RECURRING_TIMEOUT_NS,
		.definition = definition,
		.outcome = json_object(),
		.found = found,
		.is_create_only = is_create_only };
	r->extension = &c->extension;
	recurring_call_try(&c->timer);
}

void api_recurring_find(struct api_request *r, json_t *body, void (*found)(struct api_request *r))
{
	r->seq = 0;
	recurring_call_start(r, body, false, found);
}

/* The firings go to the partitions of the station, with the rights of the sender. */
bool api_rights_recurring(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	const struct stations *stations = q->home->api->stations;
	struct buf subject = { 0 };
	rights->sender.name = sink_origin(q->msg->from).user;
	buf_printf(&subject, "%.*s.final", SLICE_FMT(q->names));
	const bool may_write =
		stations_may_copy_to(stations, q->home->account->name, buf_slice(&subject), q->msg->from);
	buf_deinit(&subject);
	return may_write ||
	       js_error_set(e, JS_STATION_DENIED, "Permissions Violation: the user may not write to the station");
}

void api_schedule_set(struct api_request *r)
{
	mem_free(r->audited); /* its receivers may lack the right to read the payload */
	r->audited = NULL;
	json_t *given = js_json_load_with_text(buf_slice(&r->body), &r->error);
	const bool is_create_only = json_get_flag(given, CREATE_ONLY_KEY);
	if (json_is_boolean(json_object_get(given, CREATE_ONLY_KEY))) (void)json_object_del(given, CREATE_ONLY_KEY);
	json_t *definition = given ? recurring_definition_new(given, &r->error) : NULL;
	json_decref(given);
	if (definition)
		recurring_call_start(r, definition, is_create_only, NULL);
	else
		api_fail(r);
}
