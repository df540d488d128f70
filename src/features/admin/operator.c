/* SPDX-License-Identifier: Apache-2.0 */
/* Requests that change the members of a stream or of the cluster (docs/operate/members.md).
 *
 *   STREAM.PEER.REMOVE.<stream>   {"peer":name}            for the stream's account
 *   SERVER.REMOVE                 {"peer":name}            from here on they concern all accounts: see auth_is_operator
 *   SERVER.EVACUATE               {"peer":name}            both also take {"peer_id":id}, as jsz has it
 *   META.LEADER.STEPDOWN          {"placement":{"preferred":name}}
 *   THEBES.CLUSTER.DRAIN          {"peer":name,"undo":true}
 *   THEBES.CLUSTER.INIT
 *   THEBES.CLUSTER.RECOVER        {"accept_loss":true}     without it, only reports
 *   THEBES.CLUSTER.BALANCE                                 others than operators see the streams of their account */
#include <jansson.h>
#include <stdio.h>

#include "thebes/api_cluster.h"
#include "thebes/balance.h"
#include "thebes/api_handlers.h"
#include "thebes/js_reply.h"
#include "thebes/stream/skips.h"

static void answer_success(struct api_request *r)
{
	struct buf b = { 0 };
	json_put_bool(&b, "success", true);
	api_answer(r, &b);
}

/* Returns NULL if no member has this id, which is in hex. */
static const char *member_name_of_id(const struct catalogue *catalogue, struct slice id)
{
	const struct catalogue_members *members = catalogue_members(catalogue);
	char text[sizeof "0123456789abcdef"];
	for (unsigned i = 0; i < members->count; i++) {
		(void)snprintf(text, sizeof text, "%016llx", (unsigned long long)members->at[i].id);
		if (slice_eq_str(id, text) || slice_eq_str(id, text + strspn(text, "0"))) return members->at[i].name;
	}
	return NULL;
}

/* Returns the name of the node in the field `peer_id` or `peer`, owned by the caller. NULL: the request is answered. */
static char *request_peer_or_id(struct api_request *r, bool *has_id)
{
	struct slice peer = SLICE_NULL, id = SLICE_NULL;
	const struct js_param params[] = { { "peer", JS_TEXT, &peer }, { "peer_id", JS_TEXT, &id } };
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return NULL;
	*has_id = id.n > 0;
	if (*has_id) peer = slice_of_str(member_name_of_id(r->api->catalogue, id));
	char *name = peer.n ? api_text(peer) : NULL;
	json_decref(root);
	if (name && *has_id) { /* the audit log takes the name from the body */
		buf_clear(&r->body);
		json_begin(&r->body);
		json_put_str(&r->body, "peer", name);
		json_end_object(&r->body);
	}
	if (!name && *has_id) api_refuse(r, JS_SERVER_NOT_MEMBER, NULL);
	if (!name && !*has_id) api_refuse(r, JS_BAD_REQUEST, "peer must be the name of a node");
	return name;
}

static char *request_peer(struct api_request *r)
{
	bool has_id;
	return request_peer_or_id(r, &has_id);
}

/* ---- a replica of a stream ---- */

static void peer_removed(struct catalogue_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, catalogue_req);
	if (q->result == OK)
		api_after_spread(r, answer_success);
	else
		api_refuse_err(r, q->result);
}

/* As with nats-server, the answer means that the move has begun. */
void api_peer_remove(struct api_request *r)
{
	char *name = api_is_clustered(r) && api_station(r) ? request_peer(r) : NULL;
	if (!name) return;
	const struct catalogue_stream *row =
		catalogue_find(r->api->catalogue, r->account->name, slice_of_str(r->stream));
	r->catalogue_req = (struct catalogue_req) { .done = peer_removed };
	enum err e = row ? membership_move_replica(r->api->membership, row, name, &r->catalogue_req) : ERR_NOT_LEADER;
	mem_free(name);
	if (e == ERR_NOT_FOUND)
		api_refuse(r, JS_PEER_NOT_MEMBER, NULL);
	else if (e == ERR_LIMIT)
		api_refuse(r, JS_PEER_REMAP, "no other node can take the replica: add a node, or lower the replicas");
	else if (e != OK)
		api_refuse(r, JS_UNAVAILABLE, NULL);
}

/* ---- the cluster ---- */

/* Returns false if the request is answered. */
static bool is_from_operator(struct api_request *r)
{
	if (!api_is_clustered(r)) return false;
	if (auth_is_operator(r->api->stations->auth, r->account)) return true;
	/* Until level 11: the REST API of 0.7.0 searches this text. */
	api_refuse_for(r, JS_BAD_REQUEST, CAUSE_DENIED, "only users of the system account may change the cluster");
	return false;
}

static void operator_done(struct operator_req *q, enum err e, struct buf *text)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, operator_req);
	struct buf fields = { 0 };
	if (e == OK) {
		buf_append_slice(&fields, buf_slice(text));
		api_answer(r, &fields);
	} else if (e == ERR_INVALID) {
		api_refuse(r, JS_BAD_REQUEST, buf_str(text));
	} else if (e == ERR_NOT_FOUND) {
		api_refuse(r, JS_SERVER_NOT_MEMBER, NULL);
	} else {
		api_refuse_err(r, e);
	}
}

/* The `nats` command sends the id. Its users remove a lost node before they start the new one. */
void api_server_remove(struct api_request *r)
{
	bool has_id = false;
	char *name = is_from_operator(r) ? request_peer_or_id(r, &has_id) : NULL;
	if (!name) return;
	r->operator_req.done = operator_done;
	operator_remove(r->api->membership, name, has_id ? REMOVE_LOST : REMOVE_REPLACED, &r->operator_req);
	mem_free(name);
}

/* A drain is repeated for its progress; `poll` keeps the repetitions out of the audit log, and begins none. */
void api_cluster_drain(struct api_request *r)
{
	bool undoes = false, polls = false;
	struct slice peer = SLICE_NULL;
	const struct js_param params[] = { { "peer", JS_TEXT, &peer }, { "undo", JS_BOOL, &undoes },
		{ "poll", JS_BOOL, &polls } };
	json_t *root;
	if (!is_from_operator(r) || !api_body(r, params, COUNT_OF(params), &root)) return;
	char *name = peer.n ? api_text(peer) : NULL;
	json_decref(root);
	r->operator_req.done = operator_done;
	r->change.is_settled = polls;
	if (name)
		balance_drain(r->api->membership, name,
			polls    ? DRAIN_POLL
			: undoes ? DRAIN_UNDO
				 : DRAIN_BEGIN,
			&r->operator_req);
	else
		api_refuse(r, JS_BAD_REQUEST, "peer must be the name of a node");
	mem_free(name);
}

/* The `nats` command would wait for minutes for a replica that cannot move. */
static void evacuation_begun(struct operator_req *q, enum err e, struct buf *text)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, operator_req);
	struct buf object = { 0 };
	if (e == OK) buf_printf(&object, "{%.*s}", SLICE_FMT(slice_from(buf_slice(text), strlen(","))));
	json_t *progress = object.n ? js_json_load_reply(buf_slice(&object)) : NULL;
	if (json_get_number(progress, "blocked") > 0) {
		api_change_record(r, SLICE_NULL, false);
		buf_clear(&object);
		buf_printf(&object, "%s; the node stays drained until `thebes cluster undrain`",
			json_get_text(progress, "blocked_because"));
		api_refuse(r, JS_PEER_REMAP, buf_str(&object));
	} else {
		operator_done(q, e, text);
	}
	json_decref(progress);
	buf_deinit(&object);
}

void api_server_evacuate(struct api_request *r)
{
	char *name = is_from_operator(r) ? request_peer(r) : NULL;
	if (!name) return;
	r->operator_req.done = evacuation_begun;
	balance_drain(r->api->membership, name, DRAIN_BEGIN, &r->operator_req);
	mem_free(name);
}

static bool peer_is_ready(const struct api *a, struct slice name)
{
	LIST_EACH (at, &a->stations->relay->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (slice_eq_str(name, p->name) && p->is_up && p->claims.is_ready) return true;
	}
	return false;
}

/* Returns NULL if the leader of the catalogue can be chosen in this way. */
static const char *placement_refusal(const struct api *a, const json_t *placement)
{
	const struct slice cluster = json_get_slice(placement, "cluster"),
			   preferred = json_get_slice(placement, "preferred");
	if (cluster.n && !slice_eq_str(cluster, a->conf->cluster.name))
		return "each cluster has a catalogue of its own, so its leader stays in this cluster";
	if (json_array_size(json_get_field(placement, "tags")))
		return "the new leader is chosen by its name, not by tags";
	if (preferred.n && !peer_is_ready(a, preferred))
		return "the preferred node is no other node that is ready to lead";
	return NULL;
}

/* As with nats-server, the answer means that the move has begun. */
void api_meta_step_down(struct api_request *r)
{
	json_t *root;
	if (!is_from_operator(r) || !api_body(r, NULL, 0, &root)) return;
	const json_t *placement = js_json_get(root, "placement");
	const char *refusal = placement_refusal(r->api, placement);
	const enum err e = refusal ? OK
				   : membership_step_down(r->api->membership, CATALOGUE_GROUP,
					     json_get_slice(placement, "preferred"));
	json_decref(root);
	if (refusal || e == ERR_NOT_FOUND)
		api_refuse(r, JS_BAD_REQUEST, refusal ? refusal : "no other node is ready to lead");
	else if (e != OK)
		api_refuse(r, JS_UNAVAILABLE, NULL);
	else
		answer_success(r);
}

void api_meta_rescue(struct api_request *r)
{
	api_refuse(r, JS_BAD_REQUEST, "the quorum cannot be lowered: use `thebes cluster recover`");
}

void api_cluster_balance(struct api_request *r)
{
	struct buf b = { 0 };
	if (!api_is_clustered(r)) return;
	bool is_operator = auth_is_operator(r->api->stations->auth, r->account);
	balance_print(&b, r->api->membership, is_operator ? SLICE_NULL : r->account->name);
	api_answer(r, &b);
}

void api_cluster_init(struct api_request *r)
{
	struct buf why = { 0 };
	if (!is_from_operator(r)) return;
	if (operator_init(r->api->membership, &why))
		answer_success(r);
	else
		api_refuse(r, JS_BAD_REQUEST, buf_str(&why));
	buf_deinit(&why);
}

void api_cluster_recover(struct api_request *r)
{
	bool accepts_loss = false;
	const struct js_param params[] = { { "accept_loss", JS_BOOL, &accepts_loss } };
	json_t *root;
	if (!is_from_operator(r) || !api_body(r, params, COUNT_OF(params), &root)) return;
	int64_t skip_count = SKIP_BY_AGE;
	const json_t *skip = js_json_get(root, "skip_sequences");
	const bool is_valid = !skip || api_skip_count(r, skip, &skip_count);
	json_decref(root);
	if (!is_valid) {
		api_fail(r);
		return;
	}
	r->operator_req.done = operator_done;
	r->change.is_settled = !accepts_loss; /* only a report */
	operator_recover(r->api->membership, accepts_loss, skip_count, &r->operator_req);
}
