/* SPDX-License-Identifier: Apache-2.0 */
/* Gathers a report from all nodes, for code of the server and for requests. */
#include "thebes/report_gather.h"

#include <stdlib.h>

#include "thebes/api_reports.h"
#include "thebes/auth_requests.h"
#include "thebes/js_reply.h"
#include "thebes/local.h"

#define GATHER_TIMEOUT_NS SECONDS(2)
enum { GATHERINGS_MAX = 64 }; /* for the requests of one account on one node */

struct gather_call {
	struct local_call call;
	struct gather_round *round; /* borrowed */
};

struct gather_round {
	struct report_gathering *gathering; /* borrowed */
	struct api *api;                    /* borrowed */
	struct local_client client;
	json_t *nodes; /* owned: the answers so far */
	unsigned awaited_count;
	struct gather_call calls[];
};

void report_gather_cancel(struct report_gathering *g)
{
	if (!g->round) return;
	local_close(&g->round->client);
	json_decref(g->round->nodes);
	mem_free(g->round);
	g->round = NULL;
}

static bool nodes_have(json_t *nodes, const char *name)
{
	for (size_t i = 0; i < json_array_size(nodes); i++)
		if (json_field_is(json_array_get(nodes, i), "node", name)) return true;
	return false;
}

static json_t *round_missing(const struct gather_round *round)
{
	json_t *missing = json_array();
	const struct catalogue_members *members = catalogue_members(round->api->catalogue);
	for (unsigned i = 0; round->api->membership && i < members->count; i++)
		if (!members->at[i].is_removed && !nodes_have(round->nodes, members->at[i].name))
			(void)json_array_append_new(missing, json_string(members->at[i].name));
	if (!round->api->membership && json_array_size(round->nodes) == 0)
		(void)json_array_append_new(missing, json_string(round->api->server_name));
	return missing;
}

static void round_add_answer(struct gather_round *round, struct slice text)
{
	struct report_gathering *g = round->gathering;
	json_t *answer = g->read ? g->read(g, text) : js_json_load_reply(text);
	const char *name = json_get_text(answer, "node");
	size_t at = 0;
	while (at < json_array_size(round->nodes) &&
		strcmp(json_get_text(json_array_get(round->nodes, at), "node"), name) < 0)
		at++;
	if (*name) (void)json_array_insert(round->nodes, at, answer);
	json_decref(answer);
}

static void gather_call_done(struct local_call *q, enum err result, const struct local_msg *answer)
{
	struct gather_round *round = CONTAINER_OF(q, struct gather_call, call)->round;
	struct report_gathering *g = round->gathering;
	if (result == OK) round_add_answer(round, answer->payload);
	ASSERT(round->awaited_count > 0);
	if (--round->awaited_count > 0) return;
	json_t *nodes = json_incref(round->nodes), *missing = round_missing(round);
	report_gather_cancel(g);
	g->done(g, nodes, missing);
	json_decref(nodes);
	json_decref(missing);
}

/* Returns the ids of the nodes that are up. They are copied, because sending may close a route. */
static json_t *gather_targets(const struct api *a)
{
	json_t *ids = json_pack("[s]", GATHER_SELF);
	if (!a->membership) return ids;
	LIST_EACH (at, &a->stations->relay->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->is_up) (void)json_array_append_new(ids, json_string(p->node_id));
	}
	return ids;
}

void report_gather(struct api *a, struct report_gathering *g, const char *report, json_t *params)
{
	ASSERT(!g->round && g->done);
	json_t *ids = gather_targets(a);
	char *body = params ? json_dumps(params, JSON_COMPACT) : NULL;
	struct buf subject = { 0 };
	struct gather_round *round = mem_zalloc(sizeof *round + json_array_size(ids) * sizeof *round->calls);
	g->round = round;
	*round = (struct gather_round) { .gathering = g, .api = a, .nodes = json_array() };
	local_open_as_server(&round->client, a->stations->locals, auth_account_get(a->stations->auth, GATHER_ACCOUNT));
	for (size_t i = 0; i < json_array_size(ids); i++) {
		struct gather_call *c = &round->calls[i];
		c->round = round;
		c->call.done = gather_call_done;
		c->call.timeout_ns = g->timeout_ns ? g->timeout_ns : GATHER_TIMEOUT_NS;
		buf_clear(&subject);
		buf_printf(&subject, GATHER_PREFIX "%s.%s", json_string_value(json_array_get(ids, i)), report);
		const struct local_msg m = { .subject = buf_slice(&subject), .payload = slice_of_str(body) };
		round->awaited_count += local_request(&round->client, &c->call, &m) == OK;
	}
	ASSERT(round->awaited_count > 0);
	buf_deinit(&subject);
	free(body);
	json_decref(ids);
	json_decref(params);
}

/* ---- for requests ---- */

struct request_gathering {
	struct api_extension extension;
	struct report_gathering gathering;
	struct api_request *request; /* owns this */
	api_gathered_fn *done;
};

static void request_gathering_free(struct api_extension *x)
{
	struct request_gathering *q = CONTAINER_OF(x, struct request_gathering, extension);
	report_gather_cancel(&q->gathering);
	mem_free(q);
}

static void request_gathering_done(struct report_gathering *g, json_t *nodes, json_t *missing)
{
	struct request_gathering *q = CONTAINER_OF(g, struct request_gathering, gathering);
	struct api_request *r = q->request;
	if (map_get(&r->api->by_account, r->account->name) == r->home)
		q->done(r, nodes, missing);
	else
		api_drop(r); /* a reload or the shutdown has closed the account */
}

static bool account_has_room_for_gathering(const struct api_request *r)
{
	unsigned count = 0;
	LIST_EACH (at, &r->api->requests) {
		const struct api_request *other = CONTAINER_OF(at, struct api_request, link);
		count += other->account == r->account && other->extension &&
			 other->extension->free == request_gathering_free;
	}
	return count < GATHERINGS_MAX;
}

void api_gather_report(struct api_request *r, const char *report, json_t *params, api_gathered_fn *done)
{
	ASSERT(!r->extension);
	if (!account_has_room_for_gathering(r)) {
		json_decref(params);
		api_refuse(r, JS_INSUFFICIENT_RESOURCES, NULL);
		return;
	}
	struct request_gathering *q = NEW(struct request_gathering);
	*q = (struct request_gathering) { .extension.free = request_gathering_free,
		.gathering.done = request_gathering_done,
		.request = r,
		.done = done };
	r->extension = &q->extension;
	report_gather(r->api, &q->gathering, report, params);
}

void api_answer_report(struct api_request *r, json_t *members)
{
	struct buf fields = { 0 };
	char *text = json_dumps(members, JSON_COMPACT | JSON_EMBED);
	if (text && *text) {
		buf_append_byte(&fields, ',');
		buf_append_str(&fields, text);
	}
	free(text);
	json_decref(members);
	api_answer_message(r, &fields);
}

/* ---- the sender ---- */

void report_question_set_remote(json_t *question, const struct auth_session *s)
{
	if (s->remote > AUTH_REMOTE_MANAGEMENT)
		json_field_set(question, "remote", json_integer(s->remote));
	else
		(void)json_object_del(question, "remote");
}

bool report_question_session(struct auth_session *s, struct account *account, const json_t *question)
{
	if (!auth_session_of_user(s, account, json_get_slice(question, "user"))) return false;
	s->remote = (uint8_t)u64_min(json_get_count(question, "remote"), AUTH_REMOTE_UNKNOWN);
	return true;
}
