/* SPDX-License-Identifier: Apache-2.0 */
/* The requests under $JS.API.THEBES.REGION (docs/operate/regions.md). They bypass
 * the router, because they carry a password (account_publish). Those under LINK come from another region. */
#include <jansson.h>

#include "region_internal.h"
#include "thebes/api_cluster.h"
#include "thebes/api_run_as.h"
#include "thebes/auth_oidc.h"
#include "thebes/auth_requests.h"
#include "thebes/region.h"
#include "thebes/requests/region.h"
#include "thebes/stored_user.h"

enum { REGION_BODY_BYTES_MAX = 64 * 1024 };

/* ---- rights ---- */

static bool region_grant(const struct api_arrival *q, struct api_rights *rights, bool is_allowed, struct js_error *e)
{
	if (!is_allowed) return js_error_set(e, JS_REGION_DENIED, NULL);
	rights->sender.name = sink_origin(q->msg->from).user;
	return true;
}

/* An ordinary leaf connection may have all permissions without being a user. */
bool api_rights_see_region(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	const struct auth_session *session = sink_origin(q->msg->from).session;
	return region_grant(
		q, rights, session && auth_session_is_management(session) && !(q->msg->flags & MSG_FROM_LEAF), e);
}

bool api_rights_change_region(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	api_run_as_grant(q, rights);
	return region_grant(
		q, rights, region_allows(sink_origin(q->msg->from).session) && !(q->msg->flags & MSG_FROM_LEAF), e);
}

/* Only local clients have such a reply subject. A subscriber to all inboxes would receive hashes and messages. */
static bool region_request_is_local(const struct api_arrival *q, struct js_error *e)
{
	return slice_has_prefix(q->msg->reply, SLICE("_GR_.local.")) || js_error_set(e, JS_REGION_DENIED, NULL);
}

bool api_rights_link(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	return region_request_is_local(q, e) && api_rights_change_region(q, rights, e);
}

/* Tasks make these requests too, whose user has not logged in. */
bool api_rights_copy_stream(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	return region_request_is_local(q, e) && api_rights_see_region(q, rights, e);
}

/* ---- changes of the role ---- */

#define JOURNAL_RETRY_NS MILLIS(2)
#define JOURNAL_WAIT_NS SECONDS(8)

struct region_change {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct region_request parsed;
	struct object_req req;
	api_handler *answer;
	struct region_state state; /* to be stored */
	struct buf owner;
	struct io_timer timer; /* ends the pause before another attempt */
	uint64_t until_ns;
};

static struct region_change *region_change_of(const struct api_request *r)
{
	return CONTAINER_OF(r->extension, struct region_change, extension);
}

static void region_change_free(struct api_extension *x)
{
	struct region_change *c = CONTAINER_OF(x, struct region_change, extension);
	io_timer_stop(c->request->api->io, &c->timer);
	region_state_deinit(&c->state);
	buf_deinit(&c->owner);
	json_decref(c->parsed.body);
	mem_free(c);
}

/* Returns NULL if the request is answered. Neither an audit nor the parser's error may repeat the body. */
static struct region_change *region_change_open(struct api_request *r)
{
	struct slice text = r->body.n ? buf_slice(&r->body) : SLICE("{}");
	struct region_change *c = NEW(struct region_change);
	*c = (struct region_change) { .extension.free = region_change_free,
		.request = r,
		.parsed = { regions_of_api(r->api), r->account->name, buf_slice(&r->sender), NULL } };
	r->extension = &c->extension;
	if (text.n <= REGION_BODY_BYTES_MAX)
		c->parsed.body = json_loadb((const char *)text.p, text.n, JSON_REJECT_DUPLICATES, NULL);
	if (r->body.n) explicit_bzero(r->body.p, r->body.n);
	buf_clear(&r->body);
	if (json_is_object(c->parsed.body) && regions_of_api(r->api)) return c;
	api_refuse(r, regions_of_api(r->api) ? JS_REGION_REFUSED : JS_UNAVAILABLE,
		regions_of_api(r->api) ? "the request must be a JSON object of at most 64 KiB" : NULL);
	return NULL;
}

static void region_change_put(struct io_timer *t)
{
	struct region_change *c = CONTAINER_OF(t, struct region_change, timer);
	struct api_request *r = c->request;
	if (r->api->closing)
		api_refuse_err(r, ERR_CLOSED);
	else
		region_state_put(&c->state, r->api->catalogue, r->account->name, buf_slice(&c->owner), &c->req);
}

/* A copy that catches up keeps the journal full, so a promotion waits for space as its entries do. */
static void region_change_done(struct object_req *q)
{
	struct region_change *c = CONTAINER_OF(q, struct region_change, req);
	struct api_request *r = c->request;
	r->error = q->error;
	if (q->result == OK)
		api_after_spread(r, c->answer);
	else if (q->result == ERR_INVALID)
		api_fail(r);
	else if (q->result == ERR_FULL && !r->api->closing && io_now_ns(r->api->io) < c->until_ns)
		io_timer_start(r->api->io, &c->timer, JOURNAL_RETRY_NS);
	else
		api_refuse_err(r, q->result);
}

static const struct object *region_object_find(const struct api_request *r)
{
	return object_find(r->api->catalogue, SLICE(REGION_KIND), r->account->name, SLICE(REGION_NAME));
}

/* A login that expires does not take the tasks from a lasting user. Returns false with r->error set. */
static bool region_settle_owner(struct api_request *r, const json_t *body, struct slice *owner)
{
	const json_t *name = json_object_get(body, RUN_AS_KEY);
	const struct object *old = region_object_find(r);
	const struct auth *auth = r->account->auth;
	if (name)
		return api_run_as_name(r, name, owner) &&
		       (auth_user_is_management(r->account, *owner) ||
			       js_error_set(&r->error, JS_REGION_REFUSED, "run_as must name a management user"));
	if (old && auth_is_oidc_user(auth, *owner) && !auth_is_oidc_user(auth, old->changed_by) &&
		auth_user_is_management(r->account, old->changed_by))
		*owner = old->changed_by;
	return true;
}

/* `is_renewed`: the state is stored even if it is the same, so that the tasks run as this user. */
static void region_change_run(struct api_request *r, region_command_fn *command, api_handler *answer, bool is_renewed)
{
	struct region_change *c = region_change_open(r);
	struct buf before = { 0 }, after = { 0 };
	if (!c) return;
	region_state_load(&c->state, r->api->catalogue, r->account->name);
	region_state_print(&before, &c->state);
	bool is_good = (!is_renewed || region_settle_owner(r, c->parsed.body, &c->parsed.user)) &&
		       command(&c->parsed, &c->state, &r->error);
	region_state_print(&after, &c->state);
	bool is_stored =
		is_good && ((is_renewed && c->state.revision) || !slice_eq(buf_slice(&before), buf_slice(&after)));
	c->answer = answer;
	c->req.done = region_change_done;
	c->timer.fire = region_change_put;
	c->until_ns = io_now_ns(r->api->io) + JOURNAL_WAIT_NS;
	buf_append_slice(&c->owner, c->parsed.user);
	if (!is_stored) r->change.is_settled = true;
	if (!is_good)
		api_fail(r);
	else if (is_stored)
		region_change_put(&c->timer);
	else
		answer(r);
	buf_deinit(&before);
	buf_deinit(&after);
}

void api_region_status(struct api_request *r)
{
	struct buf b = { 0 };
	if (!regions_of_api(r->api)) {
		api_refuse(r, JS_UNAVAILABLE, NULL);
		return;
	}
	region_status_print(&b, regions_of_api(r->api), r->account->name);
	api_owner_expiry_put(&b, r->account->auth, region_object_find(r));
	api_answer(r, &b);
}

void api_region_follow(struct api_request *r) { region_change_run(r, region_follow, api_region_status, true); }
void api_region_promote(struct api_request *r) { region_change_run(r, region_promote, api_region_status, true); }
void api_region_forget(struct api_request *r) { region_change_run(r, region_forget, api_region_status, true); }

/* ---- from another region ---- */

/* A change that was admitted before the fence may not be applied yet. */
static bool region_is_settled(const struct api_request *r)
{
	LIST_EACH (node, &r->api->changes) {
		const struct api_request *other = CONTAINER_OF(node, struct api_request, link_by_change);
		if (other != r && other->account == r->account) return false;
	}
	return true;
}

static void region_answer_description(struct api_request *r)
{
	struct buf b = { 0 };
	if (!regions_of_api(r->api)) {
		api_drop(r);
		return;
	}
	peers_note_call(regions_of_api(r->api), &region_change_of(r)->parsed);
	region_description_print(&b, &region_change_of(r)->parsed, region_is_settled(r));
	api_change_record(r, SLICE_NULL, false);
	api_answer_message(r, &b);
}

void api_region_describe(struct api_request *r)
{
	region_change_run(r, region_greet, region_answer_description, false);
}
void api_region_fence(struct api_request *r) { region_change_run(r, region_fence, region_answer_description, false); }

void api_region_schema(struct api_request *r)
{
	struct region_change *c = region_change_open(r);
	struct buf b = { 0 };
	if (c && region_schema_print(&b, &c->parsed))
		api_answer_message(r, &b);
	else if (c)
		api_refuse(r, JS_REGION_REFUSED, "the schema has no such version");
}

static void region_answer_object(struct api_request *r)
{
	struct buf b = { 0 };
	uint64_t side;
	if (!regions_of_api(r->api)) {
		api_drop(r);
		return;
	}
	const struct object *o = region_offered_object(&region_change_of(r)->parsed, &side, &r->error);
	if (!o) {
		api_fail(r);
		return;
	}
	region_object_print(&b, regions_of_api(r->api), o, side);
	api_answer_message(r, &b);
}

/* With `share` the definition is marked first, so that it stops here when this region is fenced. */
void api_region_object(struct api_request *r)
{
	struct region_change *c = region_change_open(r);
	uint64_t side;
	if (!c) return;
	const struct object *o = region_offered_object(&c->parsed, &side, &r->error);
	c->answer = region_answer_object;
	c->req.done = region_change_done;
	if (o && json_get_flag(c->parsed.body, "share") &&
		sharing_record_get(r->api->catalogue, side, o).sharing != SHARING_SHARED)
		sharing_record_put(
			r->api->catalogue, side, o, (struct sharing_record) { .sharing = SHARING_SHARED }, &c->req);
	else
		region_answer_object(r);
}

struct region_read {
	struct api_extension extension; /* of its request, which owns it */
	struct region_reading *reading; /* owned until it is done; may be NULL */
};

static void region_read_free(struct api_extension *x)
{
	struct region_read *read = CONTAINER_OF(x, struct region_read, extension);
	if (read->reading) region_reading_cancel(read->reading);
	mem_free(read);
}

static void region_read_done(void *arg, struct slice chunk, const struct js_error *e)
{
	struct api_request *r = arg;
	const struct msg m = {
		.subject = api_reply(r), .payload = chunk, .account = r->account, .audience = r->audience
	};
	CONTAINER_OF(r->extension, struct region_read, extension)->reading = NULL;
	if (e) {
		r->error = *e;
		api_fail(r);
		return;
	}
	if (!r->api->closing) (void)router_publish(&r->account->router, &m);
	api_drop(r);
}

void api_region_read(struct api_request *r)
{
	struct station *s = api_station(r);
	if (!s) return;
	struct region_read *read = NEW(struct region_read);
	read->extension.free = region_read_free;
	r->extension = &read->extension;
	(void)js_error_set(&r->error, JS_UNAVAILABLE, NULL);
	if (regions_of_api(r->api))
		read->reading = region_reading_start(
			regions_of_api(r->api), s, buf_slice(&r->body), region_read_done, r, &r->error);
	if (!read->reading) api_fail(r);
}

/* ---- from the controller ---- */

static void region_stream_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct buf b = { 0 };
	if (q->result != OK || !regions_of_api(r->api)) {
		api_refuse(r, JS_UNAVAILABLE, NULL);
		return;
	}
	struct station *s = api_station(r);
	if (!s) return;
	region_stream_status_print(&b, regions_of_api(r->api), s, r->has_changed, buf_slice(&r->body));
	api_answer_message(r, &b);
}

void api_region_stream(struct api_request *r)
{
	struct station *s = api_station(r);
	if (!s) return;
	r->has_changed = stream_config(station_stream(s))->frozen_settings != NULL;
	api_after_sync(r, s, region_stream_synced);
}
