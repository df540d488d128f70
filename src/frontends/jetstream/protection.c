/* SPDX-License-Identifier: Apache-2.0 */
/* Deletion protection (docs/operate/protection.md). The command line, apply, REST, Memphis and NATS clients all
 * change a stream with the requests of the table below, so they are checked here, on the node that runs them. The
 * server's own work, such as retention, regions and balancing, sends no such request.
 *
 * A verdict about a station depends on the settings, and not on what a stream stores. So all partitions give the same
 * one, and no publish can overtake it. */
#include "jetstream_internal.h"

#include <jansson.h>

#include "thebes/consumer_message.h"
#include "thebes/consumer_queue.h"
#include "thebes/consumer_status.h"
#include "thebes/dead_letters.h"
#include "thebes/removed_accounts.h"
#include "thebes/station_loss.h"
#include "thebes/station_requests.h"
#include "thebes/stream/schedules.h"

/* ---- the verdict ---- */

static json_t *request_load(const struct api_request *r)
{
	return r->body.n ? js_json_load(buf_slice(&r->body), &(struct js_error) { 0 }) : NULL;
}

static bool body_confirms(const json_t *body) { return json_is_true(js_json_get(body, JS_ACCEPT_LOSS)); }

bool api_body_only_confirms(const struct api_request *r)
{
	if (strcmp(r->row->subject, "STREAM.DELETE") != 0 && strcmp(r->row->subject, "CONSUMER.DELETE") != 0)
		return false;
	json_t *body = request_load(r);
	const bool only_confirms = json_object_size(body) == 1 && json_is_boolean(js_json_get(body, JS_ACCEPT_LOSS));
	json_decref(body);
	return only_confirms;
}

/* Returns true if the request is answered. A confirmed loss becomes a part of the request's entry in the audit log. */
static bool protection_judge(struct api_request *r, const char *kind, json_t *body, json_t *loss /* taken */)
{
	struct buf text = { 0 };
	loss_describe(loss, true);
	const bool is_refused = !loss_is_empty(loss) && !body_confirms(body);
	if (is_refused) {
		buf_printf(&text, "%s %s", kind, r->stream);
		loss_set_refusal(&r->error, buf_str(&text), loss);
		diag_count(r->api->diag, COUNTER_protection_refusals);
		api_fail(r);
	} else if (!loss_is_empty(loss)) {
		buf_printf(&r->change.details, "confirmed despite protection (%.200s)", json_get_text(loss, "text"));
	}
	buf_deinit(&text);
	json_decref(loss);
	return is_refused;
}

bool api_protection_refuses_update(struct api_request *r, const struct station *s)
{
	if (!station_listed_config(s)->stages.is_protected) return false;
	json_t *body = request_load(r), *loss = json_object();
	loss_add_settings(loss, station_listed_config(s), &r->config);
	const bool is_refused = protection_judge(r, "stream", body, loss);
	json_decref(body);
	return is_refused;
}

/* ---- streams ---- */

struct protected_request {
	const struct api_request *request;
	struct station *station;
	json_t *body; /* may be NULL */
	json_t *loss;
};

/* Only the leader has exact counts. */
static json_t *stream_counts_new(struct station *s)
{
	struct buf state = { 0 };
	if (stream_is_leader(station_stream(s))) api_state_print(&state, station_stream(s), false);
	json_t *info = json_pack("{s:o*}", "state", state.n ? js_json_load_reply(buf_slice(&state)) : NULL);
	buf_deinit(&state);
	return info;
}

static void protect_from_deletion(const struct protected_request *q)
{
	json_t *info = stream_counts_new(q->station);
	loss_add_deletion(q->loss, info);
	loss_add_effect(q->loss, "deletes the stream");
	json_decref(info);
}

/* Buckets purge by subject whenever an application deletes a key, or replaces an object. */
static void protect_from_purge(const struct protected_request *q)
{
	const struct slice stream = slice_of_str(q->request->stream),
			   filter = json_slice(js_json_get(q->body, "filter"));
	const bool is_bucket = slice_has_prefix(stream, SLICE("KV_")) || slice_has_prefix(stream, SLICE("OBJ_"));
	if (is_bucket && filter.n && subject_is_literal(filter)) return;
	json_t *info = stream_counts_new(q->station), *state = json_object_get(info, "state");
	if (state)
		json_field_set(state, "resent_messages",
			json_integer((json_int_t)stream_resent_message_count(station_stream(q->station))));
	const json_int_t seq = json_integer_value(js_json_get(q->body, "seq"));
	const bool has_bound =
		(seq && seq <= json_get_number(state, "last_seq")) || json_integer_value(js_json_get(q->body, "keep"));
	if (filter.n || has_bound)
		loss_add(q->loss, "messages", LOSS_UNKNOWN);
	else
		loss_add_purge(q->loss, info);
	json_decref(info);
}

static void protect_message(const struct protected_request *q) { loss_add(q->loss, "messages", 1); }

static void protect_replica(const struct protected_request *q)
{
	loss_add_effect(q->loss, "takes a replica from its node");
}

static void protect_dead_letters(const struct protected_request *q)
{
	struct stream *stream = station_stream(q->station);
	const bool is_counted =
		stream_is_leader(stream) && !js_json_get(q->body, "group") && !js_json_get(q->body, "cause");
	if (!json_is_true(js_json_get(q->body, "all"))) return;
	const json_int_t count =
		is_counted ? (json_int_t)dead_letters_state(stream_dead_letters(stream))->count : LOSS_UNKNOWN;
	loss_add(q->loss, "dead_letters", count);
	if (count == 0) loss_add_effect(q->loss, "removes all dead letters");
}

/* A single cancellation looks like one of a series that removes them all. So each needs a confirmation,
 * which the command line and REST add for one that the user names. */
static void protect_schedules(const struct protected_request *q)
{
	const json_t *seqs = js_json_get(q->body, "seqs");
	const uint64_t seq = (uint64_t)json_integer_value(js_json_get(q->body, "seq"));
	struct stream_schedule found;
	const bool is_found = stream_schedule_find(station_stream(q->station), seq, &found);
	if (json_string_length(js_json_get(q->body, "name")) || (!seqs && is_found && found.at_ns == RECURRING_AT_NS))
		loss_add(q->loss, "recurring_jobs", 1);
	else if (seqs)
		loss_add(q->loss, "delayed_messages", (json_int_t)json_array_size(seqs));
	else
		loss_add(q->loss, is_found && !found.is_delayed ? "schedules" : "delayed_messages", 1);
}

/* ---- groups ---- */

/* Returns the request's consumer if it is a group for which the stream keeps messages; else NULL. */
static struct consumer *protected_group(const struct protected_request *q, struct slice name)
{
	const struct consumers *consumers = station_consumers(q->station);
	if (!consumers || station_listed_config(q->station)->retention == STREAM_LIMITS) return NULL;
	struct consumer *c = consumers_find(consumers, name);
	return c && consumer_is_group(c) ? c : NULL;
}

static void protect_group(const struct protected_request *q)
{
	struct consumer *c = protected_group(q, slice_of_str(q->request->consumer));
	struct consumer_status status;
	if (!c) return;
	const bool is_counted = consumer_is_counted(c);
	consumer_counts(c, &status);
	loss_add(q->loss, "unfinished_jobs",
		is_counted ? (json_int_t)(status.unread + status.unacknowledged) : LOSS_UNKNOWN);
}

/* A reset to the first message skips nothing. */
static void protect_from_reset(const struct protected_request *q)
{
	if (!slice_eq(json_slice(js_json_get(q->body, "deliver_policy")), SLICE("all"))) protect_group(q);
}

static void protect_from_rewind(const struct protected_request *q)
{
	const json_t *seq = js_json_get(q->body, "seq");
	const bool skips_nothing = !seq || (json_is_integer(seq) && (uint64_t)json_integer_value(seq) <= 1);
	if (!skips_nothing) protect_group(q);
}

static bool member_is_new(const json_t *now, const json_t *next, const char *key)
{
	const json_t *value = js_json_get(next, key);
	const bool is_set = json_string_length(value) || json_array_size(value) || json_integer_value(value);
	return is_set && !json_equal(value, js_json_get(now, key));
}

static bool config_takes_subject(const json_t *config, struct slice subject)
{
	const json_t *filters = js_json_get(config, "filter_subjects");
	const struct slice filter = json_slice(js_json_get(config, "filter_subject"));
	bool takes = filter.n ? subject_is_valid(filter) && subject_is_subset(subject, filter)
			      : json_array_size(filters) == 0;
	for (size_t i = 0; i < json_array_size(filters) && !takes; i++) {
		const struct slice listed = json_slice(json_array_get(filters, i));
		takes = subject_is_valid(listed) && subject_is_subset(subject, listed);
	}
	return takes;
}

struct filter_change {
	const json_t *now, *next;
	bool hides;
};

static bool filter_change_check(void *arg, struct slice subject, uint64_t count, uint64_t first_hint, uint64_t last_seq)
{
	struct filter_change *f = arg;
	(void)count, (void)first_hint, (void)last_seq;
	f->hides |= config_takes_subject(f->now, subject) && !config_takes_subject(f->next, subject);
	return !f->hides;
}

/* Workers may declare a filter that takes the queue's own subject and all stored jobs, as the Memphis SDKs do. */
static bool filter_hides_jobs(const struct protected_request *q, const json_t *now, const json_t *next)
{
	struct filter_change change = { .now = now, .next = next };
	const struct slice all = SLICE(">");
	struct buf own = { 0 };
	buf_printf(&own, "%s.final", q->request->stream);
	if (filter_change_check(&change, buf_slice(&own), 0, 0, 0))
		stream_subjects(station_stream(q->station), &all, 1, filter_change_check, &change);
	buf_deinit(&own);
	return change.hides;
}

/* The sole group of a queue loses no job when it expires (queue_groups.c), so its workers may declare a threshold. */
static void protect_from_group_change(const struct protected_request *q)
{
	const json_t *next = js_json_get(q->body, "config");
	const struct consumer *c =
		protected_group(q, q->request->consumer ? slice_of_str(q->request->consumer)
							: json_slice(js_json_get(next, "durable_name")));
	const struct stream_config *config = station_listed_config(q->station);
	struct buf settings = { 0 };
	if (!c) return;

	consumer_settings_print(&settings, c);
	json_t *now = js_json_load_reply(buf_slice(&settings));
	const struct filter_setting setting =
		filter_setting_of(config, consumers_group_count(station_consumers(q->station)) > 1);
	const bool has_new_subjects =
		member_is_new(now, next, "filter_subject") || member_is_new(now, next, "filter_subjects");
	const bool has_new_where =
		member_is_new(js_json_get(now, "metadata"), js_json_get(next, "metadata"), GROUP_WHERE_KEY);

	if (json_is_true(js_json_get(next, "headers_only")) && !json_is_true(js_json_get(now, "headers_only")))
		loss_add_effect(q->loss, "lets a group finish messages without getting their payloads");
	if (config->retention == STREAM_INTEREST) {
		if (has_new_where || (has_new_subjects && !setting.is_queue)) loss_add_filter(q->loss, setting);
		if (has_new_subjects && setting.is_queue && filter_hides_jobs(q, now, next))
			loss_add_effect(q->loss, "hides jobs from a group, by a new subject filter");
		if (member_is_new(now, next, "inactive_threshold") && (!setting.is_queue || setting.has_other_group))
			loss_add_effect(q->loss, LOSS_BY_EXPIRY);
	}
	json_decref(now);
	buf_deinit(&settings);
}

/* ---- accounts ---- */

struct protected_search {
	struct slice account;
	long long count;
};

static bool protected_row_count(void *arg, const struct catalogue_stream *row)
{
	struct protected_search *search = arg;
	struct stream_config config;
	if (!slice_eq(row->account, search->account)) return true;
	if (!stream_config_parse(&config, row->config, &(struct js_error) { 0 })) return true;
	search->count += config.stages.is_protected;
	stream_config_deinit(&config);
	return true;
}

static bool api_protection_refuses_account(struct api_request *r)
{
	struct protected_search search = { .account = slice_of_str(r->stream) };
	if (!auth_is_operator(r->api->stations->auth, r->account)) return false; /* the handler refuses it */
	if (!account_is_removed(r->api->stations, r->api->catalogue, search.account)) return false;
	catalogue_each(r->api->catalogue, protected_row_count, &search);
	if (search.count == 0) return false;

	json_t *body = request_load(r), *loss = json_object();
	loss_add_effect(loss, "deletes all streams of the account, %lld of them protected", search.count);
	const bool is_refused = protection_judge(r, "a station of account", body, loss);
	json_decref(body);
	return is_refused;
}

/* ---- the requests. STREAM.UPDATE is checked once its configuration is complete ---- */

static const struct {
	const char *subject;
	void (*add_loss)(const struct protected_request *q);
} protected_requests[] = {
	{ "STREAM.DELETE", protect_from_deletion },
	{ "STREAM.PURGE", protect_from_purge },
	{ "STREAM.MSG.DELETE", protect_message },
	{ "STREAM.PEER.REMOVE", protect_replica },
	{ "DLS.DROP", protect_dead_letters },
	{ "THEBES.SCHEDULE.CANCEL", protect_schedules },
	{ "CONSUMER.DELETE", protect_group },
	{ "CONSUMER.RESET", protect_from_rewind },
	{ "THEBES.CONSUMER.RESET", protect_from_reset },
	{ "CONSUMER.CREATE", protect_from_group_change },
	{ "CONSUMER.DURABLE.CREATE", protect_from_group_change },
};

bool api_protection_refuses(struct api_request *r)
{
	if (!r->stream) return false;
	if (strcmp(r->row->subject, "ACCOUNT.PURGE") == 0) return api_protection_refuses_account(r);
	size_t i = 0;
	while (i < COUNT_OF(protected_requests) && strcmp(r->row->subject, protected_requests[i].subject) != 0) i++;
	if (i == COUNT_OF(protected_requests)) return false;
	struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	if (!s || !station_listed_config(s)->stages.is_protected) return false;

	const struct protected_request q = {
		.request = r, .station = s, .body = request_load(r), .loss = json_object()
	};
	protected_requests[i].add_loss(&q);
	buf_clear(&r->change.details); /* a request may run twice */
	const bool is_refused = protection_judge(r, "stream", q.body, q.loss);
	json_decref(q.body);
	return is_refused;
}
