/* SPDX-License-Identifier: Apache-2.0 */
/* The requests under $JS.API.THEBES.TIER. A tier is stored, listed and removed as an object (objects.c). */
#include "thebes/api_cluster.h"
#include "thebes/api_reports.h"
#include "thebes/js_reply.h"
#include "thebes/json_writer.h"
#include "thebes/api_handlers.h"
#include "thebes/api_loss.h"
#include "thebes/api_secret_marks.h"
#include "thebes/tier.h"

enum { STREAMS_SHOWN_MAX = 256 };

/* NULL: the request is answered. */
static const struct object *request_tier(struct api_request *r)
{
	const struct object *tier =
		object_find(r->api->catalogue, SLICE(TIER_KIND), r->account->name, slice_of_str(r->stream));
	if (!tier) api_refuse(r, JS_TIER_NOT_FOUND, r->stream);
	return tier;
}

/* ---- the information ---- */

struct tier_streams {
	const char *tier;
	struct buf names; /* of the first ones, each followed by a newline */
	uint64_t count;
};

static bool tier_streams_add(void *arg, struct station *s)
{
	struct tier_streams *all = arg;
	if (strcmp(station_listed_config(s)->stages.tier.name, all->tier) == 0 && all->count++ < STREAMS_SHOWN_MAX)
		buf_printf(&all->names, "%.*s\n", SLICE_FMT(station_stream_name(s)));
	return true;
}

/* `members` are those of a StreamInfo, each after a comma; there are none if the stream has no leader. */
static json_t *tier_stream_row(struct slice name, struct slice members)
{
	struct buf text = { 0 };
	buf_append_str(&text, "{");
	buf_append_slice(&text, slice_from(members, members.n && members.p[0] == ','));
	buf_append_str(&text, "}");
	json_t *info = json_loadb((const char *)text.p, text.n, 0, NULL), *tier = json_object_get(info, "tier");
	json_t *row = tier ? json_incref(tier) : json_pack("{s:s}", "trouble", "the stream has no leader");
	(void)json_object_del(row, "name");
	(void)json_object_set_new(row, "stream", json_stringn((const char *)name.p, name.n));
	json_decref(info);
	buf_deinit(&text);
	return row;
}

struct tier_leftovers {
	const struct object *tier;
	json_t *rows;
};

static void tier_leftovers_add(void *arg, const struct tier_leftover *l)
{
	const struct tier_leftovers *all = arg;
	if (!slice_eq(l->account, all->tier->account) || !slice_eq(l->tier, all->tier->name) ||
		json_array_size(all->rows) == STREAMS_SHOWN_MAX)
		return;
	(void)json_array_append_new(
		all->rows, json_pack("{s:s%,s:s%,s:I,s:b,s:s*}", "stream", l->stream.p, l->stream.n, "folder",
				   l->folder.p, l->folder.n, "objects", (json_int_t)l->object_count, "kept", l->is_kept,
				   "trouble", l->problem));
}

/* `g` is NULL on a single node. */
static void tier_info_answer(struct api_request *r, struct slice names, const struct gathered *g)
{
	const struct object *tier = request_tier(r);
	struct buf text = { 0 };
	if (!tier) return;
	json_begin(&text);
	object_print(&text, tier);
	missing_secrets_put_trouble(&text, tier);
	json_end_object(&text);
	json_t *info = json_loadb((const char *)text.p, text.n, 0, NULL), *streams = json_array();
	for (ptrdiff_t end; (end = slice_find(names, '\n')) >= 0; names = slice_from(names, (size_t)end + 1)) {
		struct slice name = slice_first(names, (size_t)end);
		const struct station *s = g ? NULL : stations_find_any(r->api->stations, r->account->name, name);
		buf_clear(&text);
		if (s) stream_tier_print(&text, station_stream(s));
		(void)json_array_append_new(
			streams, tier_stream_row(name, buf_slice(g ? &g->infos[json_array_size(streams)] : &text)));
	}
	(void)json_object_set_new(info, "streams", streams);
	(void)json_object_set_new(info, "stream_count", json_integer((json_int_t)r->list_total));
	struct tier_leftovers leftovers = { tier, json_array() };
	tier_leftovers_each(tiers_of_api(r->api), tier_leftovers_add, &leftovers);
	(void)json_object_set_new(info, "removed_streams", leftovers.rows);
	buf_deinit(&text);
	api_answer_report(r, info);
}

static void tier_info_gathered(struct api_request *r, const struct gathered *g) { tier_info_answer(r, g->names, g); }

void api_tier_info(struct api_request *r)
{
	struct tier_streams all = { .tier = r->stream };
	if (!request_tier(r)) return;
	stations_each(r->api->stations, r->account->name, tier_streams_add, &all);
	r->list_total = all.count;
	if (r->api->membership)
		api_gather(r, buf_slice(&all.names), tier_info_gathered);
	else
		tier_info_answer(r, buf_slice(&all.names), NULL);
	buf_deinit(&all.names);
}

/* ---- the claim ---- */

static void tier_claim_gathered(struct api_request *r, json_t *nodes, json_t *missing)
{
	json_int_t count = 0;
	for (size_t i = 0; i < json_array_size(nodes); i++)
		count += json_get_number(json_array_get(nodes, i), "data.folders");
	api_change_record(r, SLICE_NULL, false);
	api_answer_report(r, json_pack("{s:s,s:I,s:O}", "name", r->stream, "folders", count, "missing", missing));
}

void api_tier_claim(struct api_request *r)
{
	if (!request_tier(r)) return;
	if (api_lacks_confirmation(r)) {
		api_refuse_loss(r,
			"deletes the messages that tier %s keeps for any copy, fork or original of this store",
			r->stream);
		return;
	}
	json_t *account = json_stringn_nocheck((const char *)r->account->name.p, r->account->name.n);
	api_gather_report(
		r, "tier_claim", json_pack("{s:o,s:s}", "account", account, "name", r->stream), tier_claim_gathered);
}

/* ---- the test ---- */

struct tier_call {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct tier_test test;
};

static void tier_call_free(struct api_extension *x)
{
	struct tier_call *c = CONTAINER_OF(x, struct tier_call, extension);
	tier_test_cancel(&c->test);
	mem_free(c);
}

static void tier_call_done(struct tier_test *t, const char *failure)
{
	struct api_request *r = CONTAINER_OF(t, struct tier_call, test)->request;
	struct buf b = { 0 };
	if (map_get(&r->api->by_account, r->account->name) != r->home) {
		api_drop(r); /* a reload has closed the account */
		return;
	}
	json_put_str(&b, "name", r->stream);
	json_put_str(&b, "node", r->api->server_name);
	json_put_bool(&b, "success", !failure);
	if (failure) json_put_str(&b, "failure", failure);
	mem_free(r->audited); /* the receivers of audits may lack the right to read tiers */
	r->audited = NULL;
	api_answer(r, &b);
}

void api_tier_test(struct api_request *r)
{
	const struct object *tier = request_tier(r);
	if (!tier) return;
	struct tier_call *c = NEW(struct tier_call);
	*c = (struct tier_call) { .extension.free = tier_call_free, .request = r, .test.done = tier_call_done };
	r->extension = &c->extension;
	if (!tier_test_start(tiers_of_api(r->api), tier, &c->test)) api_refuse(r, JS_UNAVAILABLE, NULL);
}
