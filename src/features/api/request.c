/* SPDX-License-Identifier: Apache-2.0 */
/* Makes and frees requests, and finds what they name. */
#include <jansson.h>

#include "thebes/advisory.h"
#include "thebes/api_answer_memory.h"
#include "thebes/api_request.h"
#include "thebes/lineage.h"
#include "thebes/station_schema.h"

enum { WAIT_MAX_S = 5 };

char *api_text(struct slice s)
{
	char *text = mem_zalloc(s.n + 1);
	if (s.n) memcpy(text, s.p, s.n);
	return text;
}

/* Describes a sender that has no NATS connection to this node, such as a user of REST. */
static void client_print_actor(struct buf *b, struct slice actor)
{
	const struct lineage l = lineage_decode(actor);
	struct slice host = l.address;
	while (host.n && host.p[--host.n] != ':') continue;
	if (host.n >= 2 && host.p[0] == '[') host = slice_of(host.p + 1, host.n - 2);
	if (host.n) json_put_text(b, "host", host);
	if (l.user.n) json_put_text(b, "user", l.user);
	if (l.client.n) json_put_text(b, "name", l.client);
}

/* The users behind an import, a leaf connection or a gateway may belong to another tenant. */
void api_client_print(struct buf *b, const struct api_account *a, const struct msg *m)
{
	const struct relay *relay = a->api->stations->relay;
	const struct auth *auth = a->account->auth;
	if (!advisories_have_interest(a->account) || !m->from) return;
	if (relay && m->from == &relay->sink) {
		if (relay->delivering) buf_append_slice(b, relay->delivering->client);
		return;
	}
	const struct sink_origin origin = sink_origin(m->from);
	if ((m->flags & MSG_BY_SERVICE) || !origin.session || origin.session->account != a->account) return;
	if (m->flags & MSG_FROM_LEAF) {
		const struct slice login = auth_session_name(origin.session);
		if (login.n) json_put_text(b, "user", login);
		json_put_str(b, "kind", "Leafnode");
	} else if (origin.kind == SENDER_USER &&
		   !(auth->describe_client && auth->describe_client(auth->describe_server_arg, m->from, b))) {
		client_print_actor(b, origin.actor);
	}
}

static struct api_request *request_new_unaudited(struct api_account *a, const struct msg *m)
{
	struct api_request *r = pool_get(&a->api->spare_requests);
	r->api = a->api;
	r->account = a->account;
	r->home = a;
	r->reply = api_text(m->reply);
	r->audience = sink_audience(m->from, m->reply);
	r->row = &api_row_unknown;
	r->type = r->row->type;
	list_push_back(&a->api->requests, &r->link);
	return r;
}

struct api_request *api_request_new(struct api_account *a, const struct msg *m)
{
	struct api_request *r = request_new_unaudited(a, m);
	if (router_has_interest(&a->account->router, SLICE("$JS.EVENT.ADVISORY.API"), SLICE_NULL))
		r->audited = api_text(m->subject);
	api_client_print(&r->client, a, m);
	return r;
}

void api_drop(struct api_request *r)
{
	list_remove(&r->link);
	list_remove_if_linked(&r->link_by_wait);
	list_remove_if_linked(&r->link_by_change);
	api_answer_release(r);
	client_barrier_end(&r->barrier);
	if (r->extension) r->extension->free(r->extension);
	mem_free(r->reply);
	mem_free(r->stream);
	mem_free(r->consumer);
	mem_free(r->tail);
	mem_free(r->audited);
	mem_free(r->replica_subject);
	buf_deinit(&r->client);
	buf_deinit(&r->body);
	buf_deinit(&r->answer_header);
	buf_deinit(&r->leftovers);
	buf_deinit(&r->sender);
	buf_deinit(&r->sender_version);
	buf_deinit(&r->change.actor);
	buf_deinit(&r->change.details);
	buf_deinit(&r->change.settings);
	stream_config_deinit(&r->config);
	stream_survey_deinit(&r->survey);
	pool_put(&r->api->spare_requests, r);
}

char *api_next_name(struct slice *rest)
{
	ptrdiff_t dot = slice_find(*rest, '.');
	struct slice token = dot < 0 ? *rest : slice_first(*rest, (size_t)dot);
	*rest = dot < 0 ? SLICE_NULL : slice_from(*rest, (size_t)dot + 1);
	return api_text(token);
}

/* The tokens after the stream name are the subject whose last message is requested. */
struct api_request *api_direct_request_new(struct api_account *a, struct slice names, const struct msg *m)
{
	struct api_request *r = request_new_unaudited(a, m);
	r->is_direct = true;
	r->stream = api_next_name(&names);
	if (names.n) r->tail = api_text(names);
	buf_append_slice(&r->body, m->payload);
	return r;
}

void api_wait(struct api_request *r)
{
	r->wait_until_ns = io_now_ns(r->api->io) + SECONDS(WAIT_MAX_S);
	list_push_back(&r->api->waiting, &r->link_by_wait);
}

void api_change_record(struct api_request *r, struct slice answer, bool is_outcome_unknown)
{
	if (r->api->record_change) r->api->record_change(r, answer, is_outcome_unknown);
}

/* ---- lookups for handlers ---- */

bool api_body(struct api_request *r, const struct js_param *params, size_t count, json_t **root)
{
	bool has_text = r->row->body == API_BODY_TEXT || r->row->body == API_BODY_SCHEMA;
	if (has_text) schema_texts_charge(r->api->stations, SCHEMA_TEXT_API, r->body.n);
	*root = r->body.n ? (has_text ? js_json_load_with_text : js_json_load)(buf_slice(&r->body), &r->error) : NULL;
	bool good = r->body.n == 0 || (*root && js_json_params(*root, params, count, &r->error));
	if (good) return true;
	json_decref(*root);
	*root = NULL;
	api_fail(r);
	return false;
}

bool api_skip_count(struct api_request *r, const json_t *value, int64_t *count)
{
	*count = json_integer_value(value);
	if (value && (!json_is_integer(value) || !skip_count_is_valid(*count)))
		return js_error_set(&r->error, JS_BAD_REQUEST, "the sequences to skip must be a number from -1 to %lld",
			(long long)SKIP_COUNT_MAX);
	return true;
}

/* In a cluster the leader may have changed while the request waited. If a sync could not confirm this leader, for example
 * for lack of space, it may have been replaced without having noticed. */
static bool is_for_another_node(const struct api_request *r, const struct stream *s)
{
	const bool leads = stream_is_leader(s) && r->stream_req.result != ERR_NOT_LEADER;
	return r->api->membership && !r->replica_subject && !api_row_changes_catalogue(r->row) && !leads &&
	       !stream_doubt(s);
}

struct station *api_station(struct api_request *r)
{
	struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	if (s && !is_for_another_node(r, station_stream(s))) return s;
	api_refuse(r, s ? JS_UNAVAILABLE : JS_STREAM_NOT_FOUND, NULL);
	return NULL;
}

struct consumer *api_consumer(struct api_request *r, struct station **s)
{
	*s = api_station(r);
	if (!*s) return NULL;
	struct consumer *c = consumers_find(station_consumers(*s), slice_of_str(r->consumer));
	if (!c) api_refuse(r, JS_CONSUMER_NOT_FOUND, NULL);
	return c;
}

bool api_may_change(struct api_request *r, const struct station *s)
{
	const char *doubt = stream_doubt(station_stream(s));
	if (doubt) api_refuse(r, JS_STORE_FAILED, doubt);
	return !doubt;
}

void api_after_sync(struct api_request *r, struct station *s, void (*then)(struct stream_req *q))
{
	if (stream_doubt(station_stream(s))) { /* nothing is in flight, and the stream is read-only */
		r->stream_req = (struct stream_req) { .result = OK };
		then(&r->stream_req);
		return;
	}
	if (!stream_is_leader(station_stream(s))) { /* not elected, or replaced: its state may be old */
		api_refuse(r, JS_UNAVAILABLE, NULL);
		return;
	}
	r->stream_req = (struct stream_req) { .done = then };
	stream_sync_confirmed(station_stream(s), &r->stream_req);
	station_mark_dirty(s);
}

/* Every acknowledged message is applied, unless it was acknowledged early. */
static void api_read_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	const struct station *s = q->result == ERR_NO_SPACE
					  ? stations_find(r->api->stations, r->account->name, slice_of_str(r->stream))
					  : NULL;
	if (s && !stream_has_early_acks(station_stream(s), UINT64_MAX)) q->result = OK;
	r->after_sync(q);
}

void api_read_after_sync(struct api_request *r, struct station *s, void (*then)(struct stream_req *q))
{
	r->after_sync = then;
	api_after_sync(r, s, api_read_synced);
}
