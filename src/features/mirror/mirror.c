/* SPDX-License-Identifier: Apache-2.0 */
/* The task of a stream with sources, and its state as clients and monitoring see it. */
#include "feed.h"

#include "thebes/auth_oidc.h"
#include "thebes/json_writer.h"
#include "thebes/stream/schedules.h"

#define MIRROR_KIND "mirror"
#define CURRENT_NS (SOURCE_HEARTBEAT_NS * 5 / 2) /* a lag of 0 that is older proves nothing */

/* ---- the task ---- */

static uint64_t feeds_revision(const struct station *s)
{
	const struct stream_config *c = stream_catalogue_config(station_stream(s));
	uint64_t revision = 0;
	for (size_t i = 0; i < c->source_count; i++) {
		const struct stream_source *source = &c->sources[i];
		const uint64_t numbers[] = { source->id, source->start_seq, (uint64_t)source->start_time_ns };
		const char *const texts[] = { source->owner, source->deliver_prefix, source->consumer_subject };
		revision = hash_bytes(numbers, sizeof numbers, revision);
		for (size_t k = 0; k < COUNT_OF(texts); k++)
			if (texts[k]) revision = hash_bytes(texts[k], strlen(texts[k]), revision + k);
	}
	return revision;
}

static void feeds_start(struct task *t, const struct object *none)
{
	struct feeds *feeds = t->state;
	const struct station *s = task_station(t);
	(void)none;
	*feeds = (struct feeds) { .task = t, .group = station_group(s) };
	stream_config_copy(&feeds->config, stream_catalogue_config(station_stream(s)));
	feeds->all = mem_alloc(feeds->config.source_count * sizeof *feeds->all);
	for (size_t i = 0; i < feeds->config.source_count; i++)
		feed_open(&feeds->all[i], feeds, &feeds->config.sources[i]);
}

/* The durable consumer of a source that is gone would keep the origin's messages for ever. A frozen stream only
 * hides its sources. */
static void feeds_stop(struct task *t)
{
	struct feeds *feeds = t->state;
	const struct station *s = stations_find_any(t->stations, t->account, t->stream);
	const struct stream_config *now =
		s && station_group(s) == feeds->group ? stream_catalogue_config(station_stream(s)) : NULL;
	struct local_client client = { 0 };
	if (feeds->is_recalling) stream_read_cancel(&feeds->recall);
	local_open_as_server(&client, t->stations->locals, t->client.account);
	for (struct feed *f = feeds->all; f < feeds->all + feeds->config.source_count; f++) {
		bool may_be_durable = f->phase != FEED_RECEIVING || f->session.has_acks;
		if (may_be_durable && (!now || (!now->frozen_settings && !stream_source_find(now, f->source->id))))
			feed_delete_consumer(f, &client, f->origin.generation);
		feed_close(f);
	}
	local_close(&client);
	mem_free(feeds->all);
	stream_config_deinit(&feeds->config);
}

extern const struct task_kind mirror_task;
const struct task_kind mirror_task = { .object_kind = MIRROR_KIND,
	.state_bytes = sizeof(struct feeds),
	.start = feeds_start,
	.stop = feeds_stop,
	.stream_revision = feeds_revision };

/* ---- state ---- */

const struct feed *feed_find(const struct stations *t, const struct station *s, uint64_t id)
{
	struct slice name = station_stream_name(s);
	const struct task *task =
		t->tasks ? tasks_find(t->tasks, MIRROR_KIND, station_account(s)->name, name, name) : NULL;
	if (!task || task->phase != TASK_RUNNING) return NULL;
	const struct feeds *feeds = task->state;
	const struct stream_source *source = stream_source_find(&feeds->config, id);
	return source && feeds->group == station_group(s) ? &feeds->all[source - feeds->config.sources] : NULL;
}

/* A replica of the origin on this node is newer than the last delivery or heartbeat. */
static void status_add_local_origin(const struct feed *f, const struct station *s, struct source_status *out)
{
	const struct stream_source *source = f->source;
	const struct station *origin = source->is_external ? NULL
							   : stations_find(f->task->stations, station_account(s)->name,
								     slice_of_str(source->name));
	struct stream_state state;
	if (!origin || f->error.id == JS_SOURCE_DENIED) return;
	out->origin_delayed = u64_max(out->origin_delayed, stream_delayed_count(station_stream(origin)));
	stream_state(station_stream(origin), &state);
	if (!f->is_filtered && state.last_seq > out->position && state.last_seq >= feed_start_seq(f) &&
		state.last_time_ns >= source->start_time_ns && stream_is_live(station_stream(origin), state.last_seq))
		out->lag = u64_max(out->lag, 1);
}

/* An idle feed has not noticed that its owner has lost the right. Only the catalogue has the present owner. */
static void status_check_owner(const struct station *s, uint64_t source_id, struct source_status *out)
{
	const struct stream_source *listed = stream_source_find(stream_catalogue_config(station_stream(s)), source_id);
	if (!listed || source_owner_state(station_account(s), listed) == OWNER_HAS_RIGHTS) return;
	out->denied_owner = principal_name(slice_of_str(listed->owner));
	(void)js_error_set(&out->error, JS_SOURCE_DENIED, SOURCE_DENIED_FORMAT, SLICE_FMT(out->denied_owner));
}

void source_status_get(const struct stations *t, const struct station *s, const struct stream_source *source,
	struct source_status *out)
{
	const struct feed *f = feed_find(t, s, source->id);
	struct feed_origin origin;
	struct feed_place place;
	uint64_t now = io_now_ns(t->io);
	feed_stored_get(station_stream(s), source, &origin, &place);
	*out = (struct source_status) { .position = place.position,
		.missed = place.missed,
		.gap_first = place.gap_first,
		.gap_last = place.gap_last,
		.gap_ns = place.gap_ns,
		.recreated_ns = origin.recreated_ns,
		.recreations = origin.generation > 1 ? origin.generation - 1 : origin.recreated_ns != 0,
		.has_caught_up = origin.has_caught_up,
		.lag_age_ns = f && f->known_at_ns ? (int64_t)(now - f->known_at_ns) : -1,
		.silent_ns = f && f->heard_at_ns ? (int64_t)(now - f->heard_at_ns) : -1 };
	if (f) {
		out->lag = f->session.pending + f->queue.msgs;
		out->origin_delayed = f->origin_delayed;
		status_add_local_origin(f, s, out);
		out->error = f->error;
		out->failing_ns = f->error.id == JS_OK ? 0 : now - f->failed_at_ns;
	}
	if (f) status_check_owner(s, source->id, out);
	if (origin.recreated_ns && stream_catalogue_config(station_stream(s))->is_mirror)
		(void)js_error_set(&out->error, JS_MIRROR_DIVERGED, "%llu", (unsigned long long)place.position);
	out->is_up_to_date = out->lag == 0 && out->error.id == JS_OK && out->lag_age_ns >= 0 &&
			     (uint64_t)out->lag_age_ns < CURRENT_NS;
}

/* nats-server has only `lag`, `active` and `error`. */
static void source_print_status(struct buf *b, const struct source_status *status)
{
	json_put_u64(b, "lag", status->lag);
	json_put_i64(b, "active", status->silent_ns);
	json_put_i64(b, "lag_age", status->lag_age_ns);
	json_put_bool(b, "up_to_date", status->is_up_to_date);
	if (status->error.id != JS_OK) {
		json_begin_object(b, "error");
		json_put_u64(b, "code", js_error_http(status->error.id));
		json_put_u64(b, "err_code", js_error_code(status->error.id));
		json_put_str(b, "description", status->error.text);
		json_end_object(b);
	}
	if (status->denied_owner.n) json_put_text(b, SOURCE_DENIED_OWNER_KEY, status->denied_owner);
	if (status->missed) {
		json_put_u64(b, "missed", status->missed);
		json_begin_object(b, "last_gap");
		json_put_u64(b, "first_seq", status->gap_first);
		json_put_u64(b, "last_seq", status->gap_last);
		json_put_time(b, "found", status->gap_ns);
		json_end_object(b);
	}
	if (status->origin_delayed) json_put_u64(b, "origin_delayed", status->origin_delayed);
	if (status->recreated_ns) json_put_time(b, "recreated", status->recreated_ns);
}

static bool station_mirrors(const struct station *s, const struct account *account, struct slice origin)
{
	const struct stream_config *c = stream_catalogue_config(station_stream(s));
	return station_account(s) == account && c->is_mirror && !c->is_restoring &&
	       slice_eq_str(origin, c->sources->name);
}

static void alternate_print(struct buf *b, const struct stations *t, const struct station *s)
{
	json_begin_object(b, NULL);
	json_put_text(b, "name", station_stream_name(s));
	if (t->domain) json_put_str(b, "domain", t->domain);
	json_put_str(b, "cluster", t->relay->peers->cluster->host.conf->cluster.name);
	json_end_object(b);
}

static void alternates_print(struct buf *b, const struct stations *t, const struct station *origin)
{
	const struct station *s;
	bool has_any = false;
	for (size_t at = 0; t->relay && (s = map_next(&t->copying, &at)) != NULL;) {
		if (s == origin || !station_mirrors(s, station_account(origin), station_stream_name(origin))) continue;
		if (!has_any) json_begin_array(b, "alternates");
		if (!has_any) alternate_print(b, t, origin);
		has_any = true;
		alternate_print(b, t, s);
	}
	if (has_any) json_end_array(b);
}

void mirror_info_print(struct buf *b, const struct stations *t, const struct station *s)
{
	const struct stream_config *c = stream_config(station_stream(s));
	bool is_list = c->source_count && !c->is_mirror;
	if (is_list) json_begin_array(b, "sources");
	for (size_t i = 0; i < c->source_count; i++) {
		struct source_status status;
		source_status_get(t, s, &c->sources[i], &status);
		json_begin_object(b, is_list ? NULL : "mirror");
		stream_source_print_members(b, &c->sources[i]);
		source_print_status(b, &status);
		const struct stream_source *listed =
			stream_source_find(stream_catalogue_config(station_stream(s)), c->sources[i].id);
		if (listed && auth_is_oidc_user(t->auth, slice_of_str(listed->owner)))
			json_put_bool(b, "needs_login", true);
		json_end_object(b);
	}
	if (is_list) json_end_array(b);
	alternates_print(b, t, s);
}

struct station *mirror_find_direct(const struct stations *t, const struct account *account, struct slice origin)
{
	struct station *s, *first = NULL;
	for (size_t at = 0; (s = map_next(&t->copying, &at)) != NULL;) {
		if (!station_mirrors(s, account, origin) || !stream_catalogue_config(station_stream(s))->mirror_direct)
			continue;
		if (!first || station_group(s) < station_group(first)) first = s;
	}
	return first;
}
