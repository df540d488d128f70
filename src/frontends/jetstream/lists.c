/* SPDX-License-Identifier: Apache-2.0 */
/* API requests about all streams of an account: their names, their list and their usage. */
#include "jetstream_internal.h"

#include <jansson.h>

#include "thebes/api_answer_memory.h"
#include "thebes/api_cluster.h"
#include "thebes/api_queue.h"
#include "thebes/api_rights.h"
#include "thebes/auth_requests.h"
#include "thebes/flow.h"
#include "thebes/internal_streams.h"
#include "thebes/js_settings.h"
#include "thebes/nats_version.h"
#include "thebes/station_by_name.h"
#include "thebes/station_index.h"
#include "thebes/station_requests.h"
#include "thebes/stored_user.h"
#include "thebes/stream_claims.h"

/* ---- names and list ---- */

/* Estimated times in nanoseconds: to test a stream against a request, and to print its name or its StreamInfo. */
enum { STREAM_TEST_WORK = 150, STREAM_NAME_WORK = 100, STREAM_INFO_WORK = 6000 };

struct listing {
	struct buf b;
	uint64_t offset, total, shown, limit;
	struct slice subject;
	const struct stations *stations;
	struct api_request *request; /* borrowed */
	enum { SENDER_UNREAD, SENDER_READ, SENDER_MISSING } sender_state;
	struct auth_session sender; /* owned, with SENDER_READ */
	bool names;
	bool has_only_queues, has_only_copies;
	bool is_gathered;      /* `b` gets the names for api_gather */
	size_t gathered_bytes; /* an estimate of what it will collect */
};

/* Names the sender only if its lists may have to leave out internal streams. */
bool api_rights_lister(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	if (!flow_inboxes_are_filtered(sink_origin(q->msg->from).session)) return true;
	return api_rights_sender(q, rights, e);
}

/* These lists are what backups save, so they have the internal streams of users who have a right to them. */
static bool listing_hides(struct listing *l, const struct station *s)
{
	const struct api_request *r = l->request;
	if (station_is_restoring(s)) return true;
	if ((!r->sender.n && api_sender_remote(r) == AUTH_LOCAL) || !station_is_internal(s)) return false;

	if (l->sender_state == SENDER_UNREAD)
		l->sender_state = api_sender_session(r, &l->sender) ? SENDER_READ : SENDER_MISSING;
	if (l->sender_state == SENDER_MISSING) return true;
	return station_is_inbox(s) ? flow_inbox_is_hidden(flows_of_api(r->api), &l->sender, s)
				   : !auth_session_is_management(&l->sender);
}

static size_t stream_info_bytes(const struct station *s)
{
	enum { STATE_BYTES = 1024 };
	struct buf config = { 0 };
	stream_config_print_marked(&config, station_listed_config(s));
	const size_t bytes = config.n + STATE_BYTES;
	buf_deinit(&config);
	return bytes;
}

static void listing_show(struct listing *l, struct station *s)
{
	if (l->is_gathered) {
		l->shown++;
		l->gathered_bytes += stream_info_bytes(s);
		buf_printf(&l->b, "%.*s\n", SLICE_FMT(station_stream_name(s)));
		return;
	}
	buf_append_byte(&l->b, l->shown++ ? ',' : '[');
	if (l->names) {
		json_string_print(&l->b, station_stream_name(s));
	} else {
		json_begin(&l->b);
		api_stream_info_print(&l->b, s, l->stations);
		json_end_object(&l->b);
	}
}

/* Returns false if the request has to wait. */
static bool listing_admit(struct listing *l, size_t tested_count, size_t candidate_count)
{
	const uint64_t page_count = u64_min(candidate_count - u64_min(candidate_count, l->offset), l->limit);
	const uint64_t work =
		tested_count * STREAM_TEST_WORK + page_count * (l->names ? STREAM_NAME_WORK : STREAM_INFO_WORK);
	return api_queue_admit(l->request, work, l->names ? api_stream_names : api_stream_list);
}

/* Partition 1 decides for its station, so a change that has reached only some partitions does not divide it. */
static bool listing_is_of_queue(const struct listing *l, const struct station *s)
{
	const char *stream = station_listed_config(s)->name;
	const unsigned number = stream_partition_number(stream);
	if (number == 0) return false;

	const struct slice name = slice_of(stream, (size_t)(strrchr(stream, '$') - stream));
	const struct station *first =
		number == 1 ? s : stations_find_partition(l->stations, l->request->account->name, name, 1);
	const struct stream_config *config = station_listed_config(first ? first : s);
	if (config->frozen_settings) return true; /* they have its retention, which the sender tests too */
	return config->retention == STREAM_INTEREST && config->stages.needs_group;
}

/* The frozen settings of a region's copy may have sources too. */
static bool config_may_have_origins(const struct stream_config *c) { return c->source_count > 0 || c->frozen_settings; }

static bool listing_matches(const struct listing *l, const struct station *s)
{
	if (l->has_only_copies && !config_may_have_origins(station_listed_config(s))) return false;
	if (l->has_only_queues && !listing_is_of_queue(l, s)) return false;
	return !l->subject.n || stream_config_overlaps(station_listed_config(s), l->subject);
}

static bool listing_take_matching(struct listing *l)
{
	const struct slice account = l->request->account->name;
	struct sorted_array found = { 0 };
	const bool is_narrow = l->subject.n && stations_search(l->stations, account, l->subject, &found);
	const struct sorted_array candidates = is_narrow ? found : stations_named(l->stations, account, SLICE_NULL);
	const bool is_admitted = listing_admit(l, candidates.count, candidates.count);

	for (size_t i = 0; is_admitted && i < candidates.count; i++) {
		struct station *s = candidates.items[i];
		if (!listing_matches(l, s) || listing_hides(l, s)) continue;
		if (l->total++ >= l->offset && l->shown < l->limit) listing_show(l, s);
	}
	sorted_array_deinit(&found);
	return is_admitted;
}

/* Visits only the page, and the streams that may be hidden. */
static bool listing_take_all(struct listing *l)
{
	const struct slice account = l->request->account->name;
	const struct sorted_array all = stations_named(l->stations, account, SLICE_NULL);
	const struct sorted_array concealable = stations_concealable(l->stations, account);
	if (!listing_admit(l, concealable.count, all.count)) return false;

	uint64_t first = u64_min(l->offset, all.count);
	l->total = all.count;
	for (size_t i = 0; i < concealable.count; i++) {
		if (!listing_hides(l, concealable.items[i])) continue;
		l->total--;
		first += stations_position(&all, station_stream_name(concealable.items[i])) <= first;
	}

	for (size_t i = first; i < all.count && l->shown < l->limit; i++)
		if (!listing_hides(l, all.items[i])) listing_show(l, all.items[i]);
	return true;
}

/* If the catalogue is in doubt, the list may be incomplete. */
static void print_catalogue_doubt(struct buf *b, const struct catalogue *catalogue)
{
	const char *doubt = catalogue_doubt(catalogue);
	if (!doubt) return;
	json_begin_object(b, "doubt");
	json_put_str(b, "reason", doubt);
	json_end_object(b);
}

static void page_print(struct buf *b, uint64_t total, uint64_t offset, uint64_t limit)
{
	json_put_u64(b, "total", total);
	json_put_u64(b, "offset", u64_min(offset, total));
	json_put_u64(b, "limit", limit);
	json_key(b, "streams");
}

/* A stream whose leader did not answer is listed as this node knows it, because clients count the entries to find the
 * next page. */
static void list_gathered(struct api_request *r, const struct gathered *g)
{
	struct buf b = { 0 }, missing = { 0 };
	const struct buf *info = g->infos;
	unsigned shown = 0;
	page_print(&b, r->list_total, r->list_offset, LIST_LIMIT);
	buf_append_byte(&b, '[');
	for (struct slice rest = g->names; rest.n; info++) {
		struct slice name = slice_first(rest, (size_t)slice_find(rest, '\n'));
		struct station *s = stations_find(r->api->stations, r->account->name, name);
		rest = slice_from(rest, name.n + 1);
		if (!s) continue;
		buf_append_str(&b, shown++ ? ",{" : "{");
		buf_append_slice(&b, buf_slice(info));
		if (info->n == 0) {
			api_stream_info_print(&b, s, r->api->stations);
			if (!missing.n) json_begin_array(&missing, "missing");
			json_put_text(&missing, NULL, name);
		}
		json_end_object(&b);
	}
	json_end_array(&b);
	if (missing.n) json_end_array(&missing);
	buf_append_slice(&b, buf_slice(&missing));
	buf_deinit(&missing);
	api_answer(r, &b);
}

/* Clients find their stream by its subject, and need exactly one name. A mirror has no subject, but is found by its name
 * unless a stream stores that. Returns false if the subject is not that of a station by name. */
static bool listing_take_station(struct listing *l)
{
	const struct slice account = l->request->account->name;
	struct buf name = { 0 }, subject = { 0 };
	if (!l->names || station_name_problem(l->subject)) return false;
	station_name_internal(&name, l->subject, 0);
	station_name_external(&subject, buf_slice(&name), NULL);
	const struct station *first = stations_find_partition(l->stations, account, buf_slice(&name), 1);
	const bool is_station = slice_eq(buf_slice(&subject), l->subject) &&
				stations_by_name(l->stations, account, buf_slice(&name)) &&
				!stations_overlap(l->stations, account, l->subject, station_stream_name(first));
	if (is_station && l->total++ >= l->offset) {
		l->shown++;
		buf_append_byte(&l->b, '[');
		json_string_print(&l->b, buf_slice(&name));
	}
	buf_deinit(&name);
	buf_deinit(&subject);
	return is_station;
}

static void list_streams(struct api_request *r, bool names)
{
	struct listing l = {
		.names = names, .limit = names ? NAMES_LIMIT : LIST_LIMIT, .stations = r->api->stations, .request = r
	};
	const struct js_param params[] = { { "offset", JS_OFFSET, &l.offset }, { "subject", JS_TEXT, &l.subject } };
	json_t *root;
	if (!api_optional_body(r, params, COUNT_OF(params), &root)) return;
	if (names && stream_claim_answer(r, root)) {
		json_decref(root);
		return;
	}
	const bool adds_time = names && json_is_true(json_object_get(root, "thebes_time"));
	l.is_gathered = !names && r->api->membership;
	l.has_only_queues = !names && json_is_true(json_object_get(root, "thebes_queues"));
	l.has_only_copies = !names && json_is_true(json_object_get(root, "thebes_copies"));
	const bool is_filtered = l.subject.n || l.has_only_queues || l.has_only_copies;
	const bool is_taken =
		listing_take_station(&l) || (is_filtered ? listing_take_matching(&l) : listing_take_all(&l));
	if (l.sender_state == SENDER_READ) auth_session_release(&l.sender);
	json_decref(root);
	if (!is_taken) return;
	if (l.is_gathered && !api_answer_charge(r, l.gathered_bytes)) {
		buf_deinit(&l.b);
		api_answer_await(r, l.gathered_bytes, api_stream_list);
		return;
	}
	if (l.is_gathered) {
		r->list_total = l.total;
		r->list_offset = l.offset;
		api_gather(r, buf_slice(&l.b), list_gathered);
		buf_deinit(&l.b);
		return;
	}
	struct buf b = { 0 };
	page_print(&b, l.total, l.offset, l.limit);
	if (l.shown) {
		buf_append_slice(&b, buf_slice(&l.b));
		json_end_array(&b);
	} else {
		buf_append_str(&b, names ? "null" : "[]");
	}
	print_catalogue_doubt(&b, r->api->catalogue);
	if (adds_time) json_put_time(&b, "ts", io_wall_ns(r->api->io));
	buf_deinit(&l.b);
	api_answer(r, &b);
}

void api_stream_names(struct api_request *r) { list_streams(r, true); }
void api_stream_list(struct api_request *r) { list_streams(r, false); }

/* ---- account ---- */

static void print_limits(struct buf *b, const struct station_limits *l)
{
	json_begin_object(b, "limits");
	json_put_i64(b, "max_memory", l->max_memory);
	json_put_i64(b, "max_storage", l->max_store);
	json_put_i64(b, "max_streams", l->max_streams);
	json_put_i64(b, "max_consumers", l->max_consumers);
	json_put_i64(b, "max_ack_pending", l->max_ack_pending);
	json_put_i64(b, "memory_max_stream_bytes", l->memory_max_stream_bytes);
	json_put_i64(b, "storage_max_stream_bytes", l->store_max_stream_bytes);
	json_put_bool(b, "max_bytes_required", l->max_bytes_required);
	json_end_object(b);
}

static void print_usage(struct buf *b, struct station_usage u, const struct station_usage *of_leaders)
{
	const struct station_usage *stored = of_leaders ? of_leaders : &u;
	json_put_u64(b, "memory", stored->memory);
	json_put_u64(b, "storage", stored->storage);
	json_put_u64(b, "reserved_memory", u.reserved_memory);
	json_put_u64(b, "reserved_storage", u.reserved_storage);
	json_put_u64(b, "streams", u.streams);
	json_put_u64(b, "consumers", stored->consumers);
}

/* A tier that the JWT has lost is shown while it has streams. */
static void print_tiers(struct buf *b, const struct api_request *r, const struct gathered *g)
{
	json_begin_object(b, "tiers");
	for (unsigned i = 1; i <= STATION_TIERS_MAX; i++) {
		const struct station_limits *limits = stations_tier_limits(r->api->stations, r->account, i);
		const struct station_usage usage = stations_usage(r->api->stations, r->account->name, USAGE_ALL, i);
		if (!limits && usage.streams == 0) continue;
		json_begin_object(b, (const char[]) { 'R', (char)('0' + i), '\0' });
		print_usage(b, usage, g ? &g->usage[i] : NULL);
		print_limits(b, limits ? limits : &(struct station_limits) { 0 });
		json_end_object(b);
	}
	json_end_object(b);
}

/* As in nats-server, an account with tiers has zeros for its own limits. */
static void account_answer(struct api_request *r, const struct gathered *g)
{
	const struct station_limits *limits = stations_limits(r->api->stations, r->account);
	struct buf b = { 0 };
	print_usage(&b, stations_usage(r->api->stations, r->account->name, USAGE_ALL, 0), g ? &g->usage[0] : NULL);
	print_limits(&b, limits->refused_replicas ? &(struct station_limits) { 0 } : limits);
	if (limits->refused_replicas) print_tiers(&b, r, g);
	if (r->api->stations->domain) json_put_str(&b, "domain", r->api->stations->domain);
	json_begin_object(&b, "api");
	json_put_u64(&b, "level", JS_API_LEVEL);
	json_put_u64(&b, "total", r->home->total);
	json_put_u64(&b, "errors", r->home->errors);
	json_end_object(&b);
	api_answer(r, &b);
}

void api_account_info(struct api_request *r)
{
	if (r->api->membership)
		api_gather(r, SLICE_NULL, account_answer);
	else
		account_answer(r, NULL);
}
