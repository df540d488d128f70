/* SPDX-License-Identifier: Apache-2.0 */
/* API requests about one stream. */
#include "jetstream_internal.h"

#include <jansson.h>
#include <stdlib.h>

#include "subject_page.h"
#include "thebes/stream/finished.h"
#include "thebes/api_answer_memory.h"
#include "thebes/base/header_names.h"
#include "thebes/base/values.h"
#include "thebes/api_cluster.h"
#include "thebes/api_update_check.h"
#include "thebes/auth_creator.h"
#include "thebes/consumer_local.h"
#include "thebes/consumer_queue.h"
#include "thebes/create_only.h"
#include "thebes/job_report.h"
#include "thebes/js_settings.h"
#include "thebes/mirror.h"
#include "thebes/user_reduction.h"
#include "thebes/mqtt_store_name.h"
#include "thebes/priorities.h"
#include "thebes/region_deletions.h"
#include "thebes/requests/audit.h"
#include "thebes/stream_claims.h"
#include "thebes/requests/mirror.h"
#include "thebes/requests/region.h"
#include "thebes/consumer_queue.h"
#include "thebes/requests/registry.h"
#include "thebes/requests/stations.h"
#include "thebes/setting_table.h"
#include "thebes/station_acks.h"
#include "thebes/station_by_name.h"
#include "thebes/station_keys.h"
#include "thebes/station_partitions.h"
#include "thebes/station_schema.h"
#include "thebes/station_status.h"
#include "thebes/stream/job_ids.h"
#include "thebes/stream/purge_preview.h"
#include "thebes/stream/replicas.h"
#include "thebes/tier.h"

/* ---- StreamInfo ---- */

/* An INFO request, until its subjects are collected. */
struct info_request {
	struct api_request *r;
	json_t *root; /* owned */
	bool deleted_details, no_consumers, with_stages;
	bool counts_resent, only_jobs;
	int64_t finished_before_ns;   /* 0: the older finished jobs are not counted */
	uint64_t keep, count_below;   /* for the preview of a purge; 0: not requested */
	struct slice subjects_filter; /* of root */
	uint64_t offset, matched;     /* matched: subjects that match the filter */
	uint64_t shown;
	struct buf subjects;  /* owned: `{"a":1,"b":2` */
	size_t dropped_bytes; /* of `subjects`, once they do not fit into the budget: the scan then only measures them */
	struct stream_subject_scan walk;
	struct subject_page page; /* if the walk is sorted */
};

/* With room for subjects that arrive meanwhile. */
static size_t subjects_charge_bytes(size_t bytes) { return bytes + bytes / 16; }

static void subjects_charge(struct info_request *w)
{
	const size_t bytes = w->subjects.n;
	if (w->dropped_bytes) {
		w->dropped_bytes += bytes;
		buf_clear(&w->subjects);
	} else if (bytes > w->r->memory.bytes && !api_answer_charge(w->r, subjects_charge_bytes(bytes))) {
		w->dropped_bytes = bytes;
		buf_deinit(&w->subjects);
		api_answer_release(w->r);
	}
}

static bool print_subject(void *arg, struct slice subject, uint64_t count, uint64_t first_hint, uint64_t last)
{
	struct info_request *w = arg;
	(void)first_hint;
	(void)last;
	if (w->matched++ < w->offset || w->shown >= SUBJECTS_LIMIT) return true;
	buf_append_byte(&w->subjects, w->shown++ ? ',' : '{');
	json_string_print(&w->subjects, subject);
	buf_append_byte(&w->subjects, ':');
	buf_append_u64(&w->subjects, count);
	subjects_charge(w);
	return true;
}

/* Checks 64 sequences at a time, which is quick for a long stream with few deleted messages. */
static void print_deleted(struct buf *b, struct stream *s, const struct stream_state *st)
{
	uint64_t n = 0;
	if (st->deleted_count == 0) return;
	json_begin_array(b, "deleted");
	for (uint64_t at = st->first_seq / 64 * 64; at <= st->last_seq && n < SUBJECTS_LIMIT; at += 64) {
		const struct stream_range skip = stream_next_skip(s, at);
		if (skip.first && skip.first <= at) at = u64_max(at, skip.last / 64 * 64);
		for (uint64_t deleted = ~stream_live_mask(s, at); deleted && n < SUBJECTS_LIMIT;
			deleted &= deleted - 1) {
			uint64_t seq = at + (uint64_t)__builtin_ctzll(deleted);
			if (seq < st->first_seq || seq > st->last_seq || stream_skipped_in(s, seq, seq)) continue;
			if (n++) buf_append_byte(b, ',');
			buf_append_u64(b, seq);
		}
	}
	json_end_array(b);
}

static uint64_t finished_count_before(const struct stream *s, int64_t before_ns)
{
	uint64_t count = 0;
	for (const struct finished_entry *e = stream_finished_before(s, UINT64_MAX); e;
		e = stream_finished_before(s, e->seq))
		count += e->finished_ns <= before_ns;
	return count;
}

/* Previews request these counts, which take a pass over a table. */
static void print_preview_counts(struct buf *b, const struct stream *s, const struct info_request *request)
{
	if (request->counts_resent) json_put_u64(b, "resent_messages", stream_resent_message_count(s));
	if (request->keep) json_put_u64(b, "first_kept_seq", stream_first_seq_to_keep(s, request->keep));
	if (request->count_below) json_put_u64(b, "messages_below", stream_count_below(s, request->count_below));
	if (request->finished_before_ns)
		json_put_u64(b, "older_finished_jobs", finished_count_before(s, request->finished_before_ns));
}

static void print_state(struct buf *b, struct stream *s, const struct info_request *request)
{
	struct stream_state st;
	stream_state(s, &st);
	json_begin(b);
	json_put_u64(b, "messages", st.msgs);
	json_put_u64(b, "bytes", st.bytes);
	json_put_u64(b, "first_seq", st.first_seq);
	json_key(b, "first_ts");
	api_time_print(b, st.first_time_ns);
	json_put_u64(b, "last_seq", st.last_seq);
	json_key(b, "last_ts");
	api_time_print(b, st.last_time_ns);
	if (st.subject_count) json_put_u64(b, "num_subjects", st.subject_count);
	if (st.deleted_count) json_put_u64(b, "num_deleted", st.deleted_count);
	stream_put_skips(b, s);
	api_dead_letters_print(b, s);
	if (st.scheduled_count) json_put_u64(b, "scheduled", st.scheduled_count);
	if (st.scheduled_count) json_put_u64(b, "delayed", st.delayed_count);
	if (st.recurring_count) json_put_u64(b, "recurring", st.recurring_count);
	job_counts_put_finished(b, s);
	if (stream_job_id_count(s)) json_put_u64(b, "job_ids", stream_job_id_count(s));
	const uint64_t finished_seqs = stream_finished_totals(s).taken_seqs;
	if (finished_seqs) json_put_u64(b, "finished_seqs", finished_seqs);
	print_preview_counts(b, s, request);
	if (request->deleted_details) print_deleted(b, s, &st);
	if (request->shown) {
		json_key(b, "subjects");
		buf_append_slice(b, buf_slice(&request->subjects));
		json_end_object(b);
	}
	json_put_u64(b, "consumer_count", request->no_consumers ? 0 : st.consumer_count);
	json_end_object(b);
}

void api_state_print(struct buf *b, struct stream *s, bool with_consumers)
{
	print_state(b, s, &(struct info_request) { .no_consumers = !with_consumers });
}

/* `doubt` is a field of Thebes. Other clients ignore unknown fields. */
static void print_doubt(struct buf *b, const struct stream *s)
{
	const char *doubt = stream_doubt(s);
	if (!doubt) return;
	struct group_status g;
	group_status(stream_group(s), &g);
	json_begin_object(b, "doubt");
	json_put_u64(b, "group", group_id(stream_group(s)));
	if (g.lost_from) json_put_u64(b, "from", g.lost_from);
	if (g.lost_to) json_put_u64(b, "to", g.lost_to);
	if (g.state == GROUP_QUARANTINED) json_put_bool(b, "stopped", true); /* S11: nothing is lost */
	json_put_str(b, "reason", doubt);
	json_end_object(b);
}

static void print_consumer_counts(struct buf *b, const struct station *s)
{
	const struct consumers *consumers = station_consumers(s);
	const uint64_t count = consumers ? consumers_local_totals(consumers).count : 0;
	const uint64_t reader_count = consumers ? consumers_internal_reader_count(consumers) : 0;
	if (count) json_put_u64(b, "thebes_local_consumers", count);
	if (reader_count) json_put_u64(b, "thebes_internal_readers", reader_count);
}

static void print_info(
	struct buf *b, struct station *s, const struct stations *stations, const struct info_request *request)
{
	json_key(b, "config");
	stream_config_print_marked(b, stream_config(station_stream(s)));
	json_key(b, "created");
	api_time_print(b, stream_created_ns(station_stream(s)));
	json_key(b, "state");
	print_state(b, station_stream(s), request);
	print_consumer_counts(b, s);
	const struct slice creator = auth_creator_name(station_account(s), station_listed_config(s)->creator);
	if (creator.n) json_put_text(b, CREATOR_KEY, creator);
	if (station_acks_early(s)) json_put_str(b, "thebes_acks", "early");
	print_doubt(b, station_stream(s));
	station_schema_print(b, s);
	stream_tier_print(b, station_stream(s));
	if (request->with_stages) {
		json_key(b, "stages");
		stage_counts_print(b, station_stage_counts(s));
	}
	station_cluster_print(b, s);
	mirror_info_print(b, stations, s);
	json_key(b, "ts");
	api_time_print(b, io_wall_ns(stations->io));
	if (!stations->domain) return;
	json_put_str(b, "domain", stations->domain);
}

void api_stream_info_print(struct buf *b, struct station *s, const struct stations *stations)
{
	print_info(b, s, stations, &(struct info_request) { 0 });
}

/* ---- create and update ---- */

bool api_stream_ready(struct api_request *r)
{
	struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	if (!s || catalogue_index(r->api->catalogue) < r->catalogue_index) return false;
	if (r->is_recovery) return stream_is_leader(station_stream(s));
	if (r->did_create && stream_doubt(station_stream(s))) return true;
	return stream_is_leader(station_stream(s)) && (r->did_create || stream_config_is_applied(station_stream(s)));
}

static void answer_config(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct station *s = api_station(r);
	if (!s) return;
	struct buf b = { 0 };
	print_info(&b, s, r->api->stations, &(struct info_request) { 0 });
	if (r->did_create) json_put_bool(&b, "did_create", true);
	if (r->did_create) station_stop_awaiting_consumer(s);
	if (r->has_changed)
		api_advise_stream(r, r->did_create ? "CREATED" : "UPDATED", r->did_create ? "create" : "modify");
	api_answer(r, &b);
}

void api_stream_answer(struct api_request *r)
{
	struct station *s = api_station(r);
	struct buf b = { 0 };
	if (!s) return;
	if (r->is_recovery) {
		json_put_bool(&b, "success", true);
		api_survey_print(&b, &r->survey, r->accept.next_seq);
		api_answer(r, &b);
	} else if (r->did_create && r->config.first_seq <= 1) {
		answer_config(&r->stream_req);
	} else {
		api_after_sync(r, s,
			answer_config); /* so that the answer includes the effect of lower limits, and the first sequence */
	}
}

/* Returns true if the stream exists with the same configuration: creating it again is no error. */
static bool exists_with_config(const struct api_request *r)
{
	struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	return s && stream_config_equal(station_listed_config(s), &r->config);
}

static void meta_done(struct catalogue_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, catalogue_req);
	r->in_catalogue = false;
	r->has_changed = q->result == OK;
	if (r->has_changed) api_change_record(r, SLICE_NULL, false);
	if (r->has_changed && !r->api->closing)
		mirror_leftovers_delete(r->api->stations, r->account, buf_slice(&r->leftovers));
	if (q->result == OK || (q->result == ERR_EXISTS && exists_with_config(r))) {
		api_after_spread(r, api_answer_change);
	} else if (q->result == ERR_EXISTS &&
		   !stations_find(r->api->stations, r->account->name, slice_of_str(r->stream))) {
		api_refuse(r, JS_UNAVAILABLE, NULL); /* in the catalogue, but not opened yet */
	} else if (q->result == ERR_EXISTS) {
		api_refuse(r, JS_STREAM_NAME_EXISTS, NULL);
	} else if (q->result == ERR_NOT_FOUND) {
		api_refuse(r, JS_STREAM_NOT_FOUND, NULL);
	} else {
		api_refuse_err(r, q->result);
	}
}

/* The server has all permissions. It must not publish for a user where the user may not. */
bool api_may_republish(const struct api_account *a, struct slice config, struct sink *from)
{
	struct stream_config c;
	struct js_error e;
	struct buf pattern = { 0 };
	if (!stream_config_parse(&c, config, &e)) return false; /* the request is refused anyway */
	if (c.republish.compiled) subject_transform_pattern(c.republish.compiled, &pattern);
	bool may = !c.republish.compiled || sink_audience(from, buf_slice(&pattern)) == MSG_FOR_ALL;
	struct slice copy_to = slice_of_str(c.stages.dead_letters.copy_to);
	may = may && (copy_to.n == 0 || (subject_is_literal(copy_to) && stations_may_copy_to(a->api->stations,
										a->account->name, copy_to, from)));
	stream_config_deinit(&c);
	buf_deinit(&pattern);
	return may;
}

static bool republishes_alike(const struct stream_config *a, const struct stream_config *b)
{
	return a->republish.dest && b->republish.dest && strcmp(a->republish.dest, b->republish.dest) == 0 &&
	       strcmp(a->republish.src, b->republish.src) == 0 &&
	       a->republish_headers_only == b->republish_headers_only;
}

/* Returns false if the request is answered. A user may keep a republish setting that another one has made. */
static bool check_republish(struct api_request *r)
{
	const struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	const char *copy_to = r->config.stages.dead_letters.copy_to;
	bool sets_copy =
		*copy_to && (!s || strcmp(copy_to, station_listed_config(s)->stages.dead_letters.copy_to) != 0);
	bool sets_republish =
		r->config.republish.compiled && !(s && republishes_alike(station_listed_config(s), &r->config));
	if ((sets_copy || sets_republish) && (r->rights & RELAY_READ_DENIED)) {
		api_refuse(r, JS_STREAM_CONFIG,
			sets_copy ? "metadata thebes.dead_letters.copy_to needs the permission to read the stream"
				  : "republish needs the permission to read the stream");
		return false;
	}
	if (sets_copy && !(r->rights & RELAY_MAY_PUBLISH)) {
		api_refuse(r, JS_STREAM_CONFIG,
			"metadata thebes.dead_letters.copy_to must be a subject without wildcards to which the user "
			"may publish");
		return false;
	}
	if (!sets_republish) return true;
	if (!(r->rights & RELAY_MAY_PUBLISH)) {
		api_refuse(r, JS_STREAM_CONFIG, "no permission to publish to the republish destination");
	} else if (stations_republish_in_circles(r->api->stations, r->account->name, &r->config)) {
		api_refuse(r, JS_STREAM_CONFIG,
			"stream configuration for republish destination forms a cycle with other streams");
	} else {
		return true;
	}
	return false;
}

/* A message that expires cannot wait for room among the dead letters. */
static bool check_held_letters(struct api_request *r)
{
	const struct dead_letters_config *letters = &r->config.stages.dead_letters;
	if (!letters->holds || !letters->is_on || letters->ignores_expired) return true;
	api_refuse(r, JS_STREAM_CONFIG,
		"expired messages cannot be held: --dls-full hold (thebes.dead_letters.full) needs "
		"--dead-letters failed (thebes.dead_letters.expired off)");
	return false;
}

static bool check_http_headers(struct api_request *r)
{
	for (struct slice rest = slice_of_str(r->config.stages.http_headers), name; value_next_item(&rest, &name);) {
		const char *problem = !header_name_is_token(name) ? "that is no name of a header"
				      : header_name_steers(name)  ? "the server acts on it, so a sender must not set it"
				      : header_may_be_secret(name, SLICE_NULL)
					      ? "it may have a credential, which every reader would see"
					      : NULL;
		if (!problem) continue;
		(void)js_error_set(&r->error, JS_STREAM_CONFIG, "the HTTP header \"%.*s\" cannot be kept: %s",
			SLICE_FMT(name), problem);
		api_fail(r);
		return false;
	}
	return true;
}

/* A store would acknowledge a value or a chunk that it has seen before, and drop it. One that has the setting can still
 * be updated. `now` may be NULL. */
static bool check_dedup_content(struct api_request *r, const struct stream_config *now)
{
	const struct slice name = slice_of_str(r->stream);
	const bool is_store = slice_has_prefix(name, SLICE("KV_")) || slice_has_prefix(name, SLICE("OBJ_"));
	if (!is_store || r->config.stages.dedup_content_ns == 0 || (now && now->stages.dedup_content_ns)) return true;
	api_refuse(r, JS_STREAM_CONFIG,
		"a key-value bucket or object store cannot use content-based deduplication, because it must be able to "
		"store the same value many times");
	return false;
}

/* A restore does not pass here: it keeps the metadata of its backup. */
static bool check_acks_allowed(struct api_request *r)
{
	if (stations_check_early_acks(r->api->stations, r->account->name, &r->config, &r->error)) return true;
	api_fail(r);
	return false;
}

/* Parses and checks the configuration for create and update. Returns false if the request is answered. */
static bool parse_stream_config(struct api_request *r, bool is_creation)
{
	struct slice name = SLICE_NULL;
	const struct js_param params[] = { { "name", JS_TEXT, &name } };
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return false;
	bool other = root && !slice_eq_str(name, r->stream);
	json_decref(root);
	if (other) {
		api_refuse(r, JS_STREAM_NAME_MISMATCH, NULL);
		return false;
	}
	int64_t window = stations_limits(r->api->stations, r->account)->duplicate_window_ns;
	const struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	if (!stream_config_request(&r->config, buf_slice(&r->body), window, &r->error) ||
		!stream_config_keep_settings(
			&r->config, s ? station_listed_config(s) : NULL, buf_slice(&r->body), &r->error) ||
		!stations_check_by_name(r->api->stations, r->account->name, &r->config, &r->error) ||
		!priorities_config_check(&r->config, &r->error) ||
		!api_resolve_schema(r->api, r->account, &r->config, &r->error) || !api_check_sources(r, s) ||
		!tier_config_check(tiers_of_api(r->api), r->account->name, &r->config,
			s ? station_listed_config(s) : NULL, &r->error) ||
		!keys_config_check(&r->config, s ? station_listed_config(s) : NULL, &r->error)) {
		api_fail(r);
		return false;
	}
	if (!check_held_letters(r) || !check_http_headers(r) ||
		!check_dedup_content(r, s ? station_listed_config(s) : NULL))
		return false;
	if (stream_config_settle_replicas(
		    &r->config, s ? station_listed_config(s) : NULL, buf_slice(&r->body), is_creation))
		api_choose_replicas(r);
	if (r->config.num_replicas > 1 && !r->api->membership) {
		api_refuse(r, JS_REPLICAS_STANDALONE, NULL);
		return false;
	}
	return check_republish(r);
}

/* Checks the streams that are being written to the catalogue. */
static bool overlaps_in_progress(const struct api_request *r, struct slice subject)
{
	LIST_EACH (node, &r->api->requests) {
		const struct api_request *other = CONTAINER_OF(node, struct api_request, link);
		if (other->in_catalogue && other->account == r->account && strcmp(other->stream, r->stream) != 0 &&
			stream_name_claims_subjects(slice_of_str(other->stream)) &&
			stream_config_overlaps(&other->config, subject))
			return true;
	}
	return false;
}

/* Frameworks have a default name for their stream. */
static void overlap_refuse(struct api_request *r, struct slice subject)
{
	struct buf name = { 0 };
	if (!station_name_problem(subject)) station_name_internal(&name, subject, 0);
	if (subject_is_station_name(subject, buf_slice(&name)) &&
		stations_by_name(r->api->stations, r->account->name, buf_slice(&name)))
		(void)js_error_set(&r->error, JS_SUBJECT_OVERLAP, "to use the station %.*s, name the stream %s",
			SLICE_FMT(subject), buf_str(&name));
	else
		(void)js_error_set(&r->error, JS_SUBJECT_OVERLAP, NULL);
	buf_deinit(&name);
	api_fail(r);
}

static bool overlaps(struct api_request *r)
{
	if (!stream_name_claims_subjects(slice_of_str(r->config.name))) return false;
	for (size_t i = 0; i < r->config.subject_count; i++) {
		struct slice subject = slice_of_str(r->config.subjects[i]);
		if (!stations_overlap(r->api->stations, r->account->name, subject, slice_of_str(r->config.name)) &&
			!overlaps_in_progress(r, subject))
			continue;
		overlap_refuse(r, subject);
		return true;
	}
	return false;
}

static bool is_name_confusable(struct api_request *r)
{
	const char *alike = stations_similar_name(r->api->stations, r->account->name, &r->config);
	if (!alike) return false;
	char text[400];
	(void)snprintf(
		text, sizeof text, "the name is too similar to that of the stream %.200s: choose another name", alike);
	api_refuse(r, JS_STREAM_CONFIG, text);
	return true;
}

/* Checks the limits of the account, including streams that are being written to the catalogue. */
static bool may_have(struct api_request *r, bool is_new)
{
	uint64_t streams = 0, bytes = 0;
	unsigned tier = station_config_tier(&r->config);
	bool has_tier = stations_tier_limits(r->api->stations, r->account, tier) != NULL;
	LIST_EACH (node, &r->api->requests) {
		const struct api_request *other = CONTAINER_OF(node, struct api_request, link);
		if (!other->in_catalogue || other->account != r->account || other == r || !other->did_create) continue;
		if (strcmp(other->stream, r->stream) == 0) continue;
		if (has_tier && station_config_tier(&other->config) != tier) continue;
		streams++;
		if (other->config.max_bytes > 0 && other->config.storage == r->config.storage)
			bytes += station_config_reserved_bytes(&other->config);
	}
	if (stations_may_have(r->api->stations, r->account, &r->config, is_new, streams, bytes, &r->error)) return true;
	api_fail(r);
	return false;
}

bool api_check_new_stream(struct api_request *r)
{
	if (!parse_stream_config(r, true)) return false;
	if (catalogue_find(r->api->catalogue, r->account->name, slice_of_str(r->stream))) {
		api_refuse(r, JS_STREAM_NAME_EXISTS_RESTORE, NULL);
		return false;
	}
	r->did_create = true;
	r->config.mirror_direct &= r->config.is_mirror; /* nats-server keeps it after a promotion */
	return !is_name_confusable(r) && !overlaps(r) && may_have(r, true);
}

/* Returns false if the request is answered. Earlier creations of the stream are in the catalogue by now (must_wait). */
static bool check_create_only(struct api_request *r)
{
	bool is_create_only = false;
	const struct js_param params[] = { { JS_CREATE_ONLY, JS_BOOL, &is_create_only } };
	json_t *root;
	if (!catalogue_find(r->api->catalogue, r->account->name, slice_of_str(r->stream))) return true;
	if (!api_body(r, params, COUNT_OF(params), &root)) return false;
	json_decref(root);
	if (!is_create_only) return true;

	(void)js_error_set_exists(&r->error, "stream", slice_of_str(r->stream));
	api_fail(r);
	return false;
}

/* Returns false if the request is answered. */
static bool stream_may_be_added(struct api_request *r)
{
	return !is_name_confusable(r) && !overlaps(r) && may_have(r, true);
}

static void stream_add(struct api_request *r)
{
	r->catalogue_req = (struct catalogue_req) { .done = meta_done };
	if (!api_place(r)) return;
	api_choose_stream_creator(r);
	r->config.is_early_by_default = stations_may_mark_early(r->api->stations, &r->config);
	r->in_catalogue = true;
	catalogue_stream_create(r->api->catalogue, r->account->name, &r->config, &r->catalogue_req);
}

/* Other streams may have been created during the claim. */
static void stream_add_claimed(struct api_request *r)
{
	if (stream_may_be_added(r)) stream_add(r);
}

void api_stream_create(struct api_request *r)
{
	if (!check_create_only(r) || !parse_stream_config(r, true) || !check_acks_allowed(r)) return;
	struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	if (s) { /* an earlier version may have created the stream from the same request, without these two */
		r->config.allow_atomic = station_listed_config(s)->allow_atomic;
		r->config.allow_batched = station_listed_config(s)->allow_batched;
	}
	if (s && !stream_config_equal(station_listed_config(s), &r->config)) {
		api_refuse(r, JS_STREAM_NAME_EXISTS, NULL);
		return;
	}
	if (r->config.mirror_direct && !r->config.is_mirror) {
		api_refuse(r, JS_STREAM_CONFIG, "stream has no mirror but does have mirror direct");
		return;
	}
	if (r->config.sealed && !s) {
		api_refuse(r, JS_STREAM_CONFIG, "stream configuration for create can not be sealed");
		return;
	}
	if (r->config.template_owner && !s) {
		api_refuse(r, JS_STREAM_CREATE, "stream not owned by template");
		return;
	}
	r->did_create = true;
	if (s) {
		api_answer_change(r);
		return;
	}
	if (stream_may_be_added(r) && !stream_claim_begin(r, stream_add_claimed)) stream_add(r);
}

/* Returns false if the request is answered. Earlier changes of the stream are in the catalogue by now (must_wait). */
static bool check_expected_config(struct api_request *r)
{
	const struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	json_t *root;
	if (!api_body(r, NULL, 0, &root)) return false;
	const json_t *member = js_json_get(root, JS_EXPECTED_CONFIG);
	char *text = s && member ? json_dumps(member, JSON_COMPACT | JSON_ENCODE_ANY) : NULL;
	json_decref(root);
	if (!text) return true;
	struct stream_config expected;
	bool is_parsed = stream_config_parse(&expected, slice_of_str(text), &r->error);
	bool is_current = is_parsed && stream_config_equal(stream_catalogue_config(station_stream(s)), &expected);
	free(text);
	if (is_parsed) stream_config_deinit(&expected);
	if (!is_parsed)
		api_fail(r);
	else if (!is_current)
		api_refuse(r, JS_CONFIG_CHANGED, NULL);
	return is_current;
}

static void log_changed_settings(const struct api_request *r, const struct station *s)
{
	struct buf changes = { 0 };
	js_settings_changes_print(&changes, station_listed_config(s)->metadata, r->config.metadata);
	if (changes.n)
		diag_line(r->api->diag, DIAG_INFO, "an update changes settings of stream %s: %s", r->stream,
			buf_str(&changes));
	buf_deinit(&changes);
}

/* Applications declare their streams with updates, and must not put a part of a backup into service. Returns false if the
 * request is answered. */
static bool check_accepts_partial(struct api_request *r, const struct station *s)
{
	json_t *root;
	if (!station_is_restoring(s)) return true;
	if (!api_body(r, NULL, 0, &root)) return false;
	bool is_accepted = json_is_true(js_json_get(root, "thebes_accept_partial"));
	json_decref(root);
	if (is_accepted)
		diag_line(r->api->diag, DIAG_WARN, "stream %s was being restored: an operator accepts it as it is",
			r->stream);
	else
		api_refuse(r, JS_BAD_REQUEST,
			"the restore of this stream may not have been finished: see "
			"docs/operate/recovery.md#a-stream-that-was-being-restored");
	return is_accepted;
}

/* Other streams may have changed while the consumers were checked. */
static void stream_update_checked(struct api_request *r)
{
	struct station *s = api_station_or_kept(r);
	if (!s || api_region_refuses(r)) return;
	if (overlaps(r) || !may_have(r, false) || api_protection_refuses_update(r, s)) return;

	r->catalogue_req = (struct catalogue_req) { .done = meta_done };
	if (!api_place(r)) return;
	if (station_listed_config(s)->creator) r->config.creator = mem_strdup(station_listed_config(s)->creator);
	r->config.restored = stream_catalogue_config(station_stream(s))->restored;
	r->config.is_early_by_default = station_listed_config(s)->is_early_by_default;
	r->in_catalogue = true;
	log_changed_settings(r, s);
	mirror_leftovers_list(&r->leftovers, r->api->stations, s, &r->config);
	api_change_compare_stream(r, station_listed_config(s));
	catalogue_stream_update(r->api->catalogue, r->account->name, &r->config, &r->catalogue_req);
}

void api_stream_update(struct api_request *r)
{
	if (!check_expected_config(r) || !parse_stream_config(r, false) || !check_acks_allowed(r)) return;
	struct station *s = api_station_or_kept(r);
	if (!s || !api_may_change(r, s) || !check_accepts_partial(r, s)) return;
	r->config.mirror_direct &= r->config.is_mirror; /* a promotion may leave it set */
	if (!stream_config_can_update(station_listed_config(s), &r->config, &r->error) ||
		!user_suspensions_allow_change(r->api, s, &r->config, &r->error)) {
		api_fail(r);
		return;
	}
	api_update_check(r, s, stream_update_checked);
}

/* ---- delete ---- */

static void answer_deleted(struct api_request *r)
{
	struct buf b = { 0 };
	json_put_bool(&b, "success", true);
	api_advise_stream(r, "DELETED", "delete");
	api_answer(r, &b);
}

static void api_stream_deleted(struct catalogue_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, catalogue_req);
	if (q->result == ERR_NOT_FOUND) {
		api_refuse(r, JS_STREAM_NOT_FOUND, NULL);
	} else if (q->result != OK) {
		api_refuse_err(r, q->result);
	} else {
		if (!r->api->closing) mirror_leftovers_delete(r->api->stations, r->account, buf_slice(&r->leftovers));
		api_after_spread(r, answer_deleted);
	}
}

void api_stream_delete(struct api_request *r)
{
	const struct station *s = api_station_or_kept(r);
	if (!s) return;
	if (!user_suspensions_allow_change(r->api, s, nullptr, &r->error)) {
		api_fail(r);
		return;
	}
	mirror_leftovers_list(&r->leftovers, r->api->stations, s, NULL);
	r->catalogue_req = (struct catalogue_req) { .done = api_stream_deleted };
	region_delete_stream(r->api, r->account->name, slice_of_str(r->stream), &r->catalogue_req);
}

/* ---- info ---- */

static void info_free(struct info_request *w)
{
	subject_page_deinit(&w->page);
	json_decref(w->root);
	buf_deinit(&w->subjects);
	mem_free(w);
}

static void info_answer(struct info_request *w)
{
	struct api_request *r = w->r;
	struct station *s = api_station(r);
	for (size_t i = 0; s && i < w->page.count; i++) {
		const struct paged_subject *paged = w->page.subjects[i];
		(void)print_subject(w, slice_of(paged->text, paged->n), paged->msg_count, 0, 0);
	}

	if (s && w->dropped_bytes) {
		api_answer_await(r, subjects_charge_bytes(w->dropped_bytes), api_stream_info);
	} else if (s) {
		struct buf b = { 0 };
		print_info(&b, s, r->api->stations, w);
		buf_deinit(&w->subjects); /* before the answer is copied again */
		json_put_u64(&b, "total", w->matched);
		json_put_u64(&b, "offset", u64_min(w->offset, w->matched));
		json_put_i64(&b, "limit", w->matched ? SUBJECTS_LIMIT : 0);
		if (w->page.has_more) json_put_bool(&b, "thebes_has_more", true);
		api_answer(r, &b);
	}
	info_free(w);
}

static void subjects_walked(struct stream_subject_scan *walk)
{
	struct info_request *w = CONTAINER_OF(walk, struct info_request, walk);
	if (walk->result == OK) {
		info_answer(w);
		return;
	}
	api_refuse_err(w->r, walk->result);
	info_free(w);
}

static void api_stream_info_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct station *s = api_station(r);
	if (!s) return;
	struct info_request *w = NEW(struct info_request);
	w->r = r;
	const struct js_param params[] = { { "deleted_details", JS_BOOL, &w->deleted_details },
		{ "subjects_filter", JS_TEXT, &w->subjects_filter }, { "offset", JS_OFFSET, &w->offset },
		{ "stages", JS_BOOL, &w->with_stages }, { "count_resent", JS_BOOL, &w->counts_resent },
		{ "count_finished_before", JS_TIME, &w->finished_before_ns }, { "thebes_keep", JS_U64, &w->keep },
		{ "thebes_count_below", JS_U64, &w->count_below }, { ONLY_JOBS_KEY, JS_BOOL, &w->only_jobs } };
	if (!api_optional_body(r, params, COUNT_OF(params), &w->root)) {
		mem_free(w);
		return;
	}
	if (w->only_jobs) {
		api_count_jobs_of_stream(r);
		info_free(w);
		return;
	}

	w->walk = (struct stream_subject_scan) { .filters = &w->subjects_filter,
		.filter_count = 1,
		.each = print_subject,
		.arg = w,
		.done = subjects_walked };
	const json_t *page = js_json_get(w->root, "thebes_page");
	if (page && !subject_page_init(&w->page, page, &w->walk, &r->error)) {
		api_fail(r);
		info_free(w);
		return;
	}
	if (w->subjects_filter.n == 0 || stream_subject_scan_start(station_stream(s), &w->walk)) info_answer(w);
}

void api_stream_info(struct api_request *r)
{
	r->reports_later_partition = true;
	struct station *s = api_station(r);
	if (s) api_after_sync(r, s, api_stream_info_synced);
}

/* ---- purge ---- */

static void api_stream_purged(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct buf b = { 0 };
	if (q->result != OK) {
		api_refuse_err(r, q->result);
		return;
	}
	json_put_bool(&b, "success", true);
	json_put_u64(&b, "purged", q->seq);
	api_answer(r, &b);
}

/* The purge includes everything that was in flight when it arrived, and no later message. */
static void purge_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct station *s = api_station(r);
	if (!s) return;
	uint64_t seq = 0, keep = 0;
	int64_t resent_until_ns = INT64_MAX;
	struct slice filter = SLICE_NULL;
	const struct js_param params[] = { { "seq", JS_U64, &seq }, { "keep", JS_U64, &keep },
		{ "filter", JS_TEXT, &filter }, { "resent_until", JS_TIME, &resent_until_ns } };
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	if ((seq && keep) || (filter.n && !subject_is_valid(filter))) {
		api_refuse(r, JS_BAD_REQUEST, NULL);
	} else {
		if (api_seq_is_later(r, stream_inflight_last_seq(station_stream(s))))
			seq = u64_min(seq ? seq : UINT64_MAX, r->end.next_seq);
		r->stream_req = (struct stream_req) { .done = api_stream_purged };
		stream_purge_with_resent(station_stream(s), filter, seq, keep, resent_until_ns, &r->stream_req);
		station_mark_dirty(s);
	}
	json_decref(root);
}

/* Such a purge gives its sequence to the next message, so it must be proposed before that one. */
static bool purge_is_beyond_end(const struct api_request *r)
{
	json_auto_t *root = r->body.n ? js_json_load(buf_slice(&r->body), &(struct js_error) { 0 }) : nullptr;
	const json_int_t seq = json_integer_value(js_json_get(root, "seq"));
	return seq > 1 && api_seq_is_later(r, (uint64_t)seq - 1) && !json_string_length(js_json_get(root, "filter"));
}

void api_stream_purge(struct api_request *r)
{
	struct station *s = api_station(r);
	if (!s) return;
	if (stream_config(station_stream(s))->sealed) {
		api_refuse(r, JS_STREAM_SEALED, NULL);
	} else if (stream_config(station_stream(s))->deny_purge) {
		api_refuse(r, JS_STREAM_PURGE, "stream purge not permitted");
	} else if (api_may_change(r, s)) {
		if (purge_is_beyond_end(r) && !api_seq_is_later(r, stream_inflight_last_seq(station_stream(s))))
			purge_synced(&r->stream_req);
		else
			api_after_sync(r, s, purge_synced);
	}
}
