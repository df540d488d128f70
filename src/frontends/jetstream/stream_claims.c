/* SPDX-License-Identifier: Apache-2.0 */
/* A claim is a STREAM.NAMES to the domain of each connected cluster, with the member `thebes_claim`. The leader of the
 * catalogue there lists the name if it is taken. A cluster of 0.7.0 ignores the member, and lists its first page of names.
 *
 * Each side registers its claim before it asks, so of two claims at least one meets the other. The cluster with the lower
 * name then wins: it answers that the name is taken, and the other one gives up its own claim before it answers. */
#include "thebes/stream_claims.h"

#include <jansson.h>

#include "thebes/api_rights.h"
#include "thebes/gateway.h"
#include "thebes/json.h"
#include "thebes/json_writer.h"
#include "thebes/local.h"
#include "thebes/requests/region.h"
#include "thebes/station_requests.h"

#define CLAIM_MEMBER "thebes_claim"
#define CLAIM_TIMEOUT_NS SECONDS(2) /* clients usually wait for 5 s */

/* The names of another cluster. */
struct claim_rival {
	struct buf cluster, domain;
};

struct claim_call {
	struct local_sub answers;   /* active until the cluster has answered */
	struct stream_claim *claim; /* borrowed */
	struct claim_rival asked;
};

struct stream_claim {
	struct api_extension extension;
	struct api_request *request; /* owns this */
	api_handler *granted;
	struct local_client client;
	struct io_timer timer;     /* ends the claim */
	struct claim_rival winner; /* empty while the claim stands */
	size_t call_count, awaited_count;
	struct claim_call calls[];
};

static const struct api_key stream_claims_key = { "gateways" };

void stream_claims_attach(struct api *a, struct gateways *gateways) { api_attach(a, &stream_claims_key, gateways); }

/* Mirrors and the copies of a region store no publishes. Stations have rules of their own for several clusters. */
static bool config_needs_unique_name(const struct stream_config *c)
{
	return !c->is_mirror && !c->frozen_settings && stream_partition_number(c->name) == 0;
}

static void claim_rival_deinit(struct claim_rival *rival)
{
	buf_deinit(&rival->cluster);
	buf_deinit(&rival->domain);
}

static void claim_rival_set(struct claim_rival *rival, struct slice cluster, struct slice domain)
{
	claim_rival_deinit(rival);
	*rival = (struct claim_rival) {};
	buf_append_slice(&rival->cluster, cluster);
	buf_append_slice(&rival->domain, domain);
}

static void stream_claim_free(struct api_extension *x)
{
	struct stream_claim *claim = CONTAINER_OF(x, struct stream_claim, extension);
	io_timer_stop(claim->request->api->io, &claim->timer);
	local_close(&claim->client);
	for (size_t i = 0; i < claim->call_count; i++) claim_rival_deinit(&claim->calls[i].asked);
	claim_rival_deinit(&claim->winner);
	mem_free(claim);
}

/* ---- asking ---- */

static void stream_claim_log_silence(const struct stream_claim *claim)
{
	const struct api_request *r = claim->request;
	for (const struct claim_call *call = claim->calls; call < claim->calls + claim->call_count; call++)
		if (local_sub_is_active(&call->answers))
			diag_warn_seldom(r->api->diag,
				"Cluster %.*s has not answered whether it has a stream %s in account %.*s, so both "
				"clusters "
				"may now have one",
				SLICE_FMT(buf_slice(&call->asked.cluster)), r->stream, SLICE_FMT(r->account->name));
}

static void stream_claim_end(struct io_timer *t)
{
	struct stream_claim *claim = CONTAINER_OF(t, struct stream_claim, timer);
	struct api_request *r = claim->request;
	api_handler *granted = claim->granted;
	if (r->api->closing || map_get(&r->api->by_account, r->account->name) != r->home) {
		api_drop(r); /* a reload or the shutdown has closed the account */
		return;
	}
	if (claim->winner.cluster.n) {
		(void)js_error_set(&r->error, JS_STREAM_IN_OTHER_CLUSTER,
			"cluster %.50s has the stream %.80s: use it with the JetStream domain %.50s, or choose another "
			"name. To keep a separate one in each cluster, set gateway.allow_duplicate_streams",
			buf_str(&claim->winner.cluster), r->stream, buf_str(&claim->winner.domain));
		api_fail(r);
		return;
	}

	stream_claim_log_silence(claim);
	r->extension = nullptr;
	stream_claim_free(&claim->extension);
	if (!api_region_refuses(r)) granted(r);
}

static bool answer_lists_stream(struct slice answer, const char *stream)
{
	json_auto_t *root = js_json_load(answer, &(struct js_error) {});
	const json_t *names = json_object_get(root, "streams");
	for (size_t i = 0; i < json_array_size(names); i++)
		if (slice_eq_str(json_slice(json_array_get(names, i)), stream)) return true;
	return false;
}

static void claim_call_on_end(struct local_sub *s, enum err)
{
	struct stream_claim *claim = CONTAINER_OF(s, struct claim_call, answers)->claim;
	if (--claim->awaited_count == 0) io_timer_start(claim->request->api->io, &claim->timer, 0);
}

static void claim_call_on_answer(struct local_sub *s, const struct local_msg *answer)
{
	struct claim_call *call = CONTAINER_OF(s, struct claim_call, answers);
	struct stream_claim *claim = call->claim;
	if (answer_lists_stream(answer->payload, claim->request->stream))
		claim_rival_set(&claim->winner, buf_slice(&call->asked.cluster), buf_slice(&call->asked.domain));
	local_unsubscribe(s);
	claim_call_on_end(s, OK);
}

/* Returns false if the cluster has no JetStream for the account. The inbox of a local_request would not cross a gateway. */
static bool claim_call_send(struct claim_call *call, struct slice body)
{
	struct local_client *client = &call->claim->client;
	struct io *io = call->claim->request->api->io;
	struct buf subject = {}, reply = {};
	buf_printf(&subject, "$JS.%s.API.STREAM.NAMES", buf_str(&call->asked.domain));
	buf_printf(&reply, "$JSC.R.%016llx", (unsigned long long)io_random_u64(io));

	const struct local_msg m = { .subject = buf_slice(&subject), .reply = buf_slice(&reply), .payload = body };
	const bool is_sent = local_subscribe(client, &call->answers, m.reply, SLICE_NULL) == OK &&
			     local_publish_to_responders(client, &m) == OK;
	if (!is_sent) local_unsubscribe(&call->answers);
	buf_deinit(&subject);
	buf_deinit(&reply);
	return is_sent;
}

/* The API of nats-server cannot be reached over a gateway, nor can that of a cluster with the same domain. */
static bool remote_can_be_asked(const struct api *a, const struct gateway_remote_facts *remote)
{
	const struct slice domain = remote->outbound.domain;
	return remote->is_connected && remote->outbound.is_thebes && domain.n &&
	       !slice_eq(domain, slice_of_str(a->conf->jetstream.domain));
}

static struct stream_claim *stream_claim_new(struct api_request *r, const struct gateways *gateways)
{
	struct gateway_remote_facts remote;
	size_t count = 0;
	for (const struct list *at = nullptr; gateways_next_remote(gateways, &at, &remote);)
		count += remote_can_be_asked(r->api, &remote);

	struct stream_claim *claim = mem_zalloc(sizeof *claim + count * sizeof *claim->calls);
	claim->extension.free = stream_claim_free;
	claim->timer.fire = stream_claim_end;
	claim->request = r;
	for (const struct list *at = nullptr; gateways_next_remote(gateways, &at, &remote);) {
		if (!remote_can_be_asked(r->api, &remote)) continue;
		struct claim_call *call = &claim->calls[claim->call_count++];
		call->answers = (struct local_sub) { .on_msg = claim_call_on_answer, .on_end = claim_call_on_end };
		call->claim = claim;
		claim_rival_set(&call->asked, remote.name, remote.outbound.domain);
	}
	return claim;
}

static void stream_claim_send(struct stream_claim *claim)
{
	const struct api_request *r = claim->request;
	struct buf body = {};
	json_begin(&body);
	json_begin_object(&body, CLAIM_MEMBER);
	json_put_str(&body, "stream", r->stream);
	json_put_str(&body, "cluster", r->api->conf->gateway.name);
	json_put_text(&body, "domain", slice_of_str(r->api->conf->jetstream.domain));
	json_end_object(&body);
	json_end_object(&body);

	local_open_as_server(&claim->client, r->api->stations->locals, r->account);
	for (size_t i = 0; i < claim->call_count; i++)
		claim->awaited_count += claim_call_send(&claim->calls[i], buf_slice(&body));
	io_timer_start(r->api->io, &claim->timer, CLAIM_TIMEOUT_NS);
	buf_deinit(&body);
}

bool stream_claim_begin(struct api_request *r, api_handler *granted)
{
	const struct gateways *gateways = api_attached(r->api, &stream_claims_key);
	if (!gateways || r->api->conf->gateway.allows_duplicate_streams || !config_needs_unique_name(&r->config))
		return false;

	ASSERT(!r->extension);
	struct stream_claim *claim = stream_claim_new(r, gateways);
	claim->granted = granted;
	stream_claim_send(claim);
	if (claim->awaited_count == 0) {
		stream_claim_free(&claim->extension);
		return false;
	}
	r->extension = &claim->extension;
	r->session = nullptr;
	r->from = nullptr;
	return true;
}

/* ---- answering ---- */

/* Returns true if this cluster is about to have the stream. Otherwise its own claim, if it has one, has lost. */
static bool creation_wins(const struct api_request *own, const json_t *rival)
{
	if (own->in_catalogue) return own->did_create && config_needs_unique_name(&own->config);
	if (!own->extension || own->extension->free != stream_claim_free) return false;

	struct stream_claim *claim = CONTAINER_OF(own->extension, struct stream_claim, extension);
	if (claim->winner.cluster.n) return false;
	if (strcmp(own->api->conf->gateway.name, json_get_text(rival, "cluster")) < 0) return true;
	claim_rival_set(&claim->winner, json_get_slice(rival, "cluster"), json_get_slice(rival, "domain"));
	return false;
}

static bool claimed_name_is_taken(const struct api_request *r, const json_t *rival)
{
	const struct slice name = json_get_slice(rival, "stream");
	const struct station *s = stations_find_any(r->api->stations, r->account->name, name);
	if (s) return config_needs_unique_name(station_listed_config(s));
	if (catalogue_find(r->api->catalogue, r->account->name, name)) return true;

	LIST_EACH (at, &r->api->changes) {
		const struct api_request *own = CONTAINER_OF(at, struct api_request, link_by_change);
		const bool is_same = own->account == r->account && own->stream && slice_eq_str(name, own->stream);
		if (is_same && creation_wins(own, rival)) return true;
	}
	return false;
}

/* Every user may list names, but a claim can make a creation fail. */
bool stream_claim_answer(struct api_request *r, const json_t *body)
{
	const json_t *rival = json_object_get(body, CLAIM_MEMBER);
	if (!rival || !(r->rights & RELAY_BY_MANAGEMENT)) return false;

	struct buf fields = {};
	json_begin_array(&fields, "streams");
	if (claimed_name_is_taken(r, rival)) json_put_text(&fields, nullptr, json_get_slice(rival, "stream"));
	json_end_array(&fields);
	api_answer(r, &fields);
	return true;
}
