/* SPDX-License-Identifier: Apache-2.0 */
/* Only the leader of a copied stream has its lag, but users, metrics and alerts need that of the whole account. So
 * each leader reports to the controller, which sums the reports up. */
#include "copier.h"
#include "controller.h"

#include "thebes/region_health.h"
#include "thebes/stream/clock.h"

static double lag_seconds(uint64_t ns)
{
	uint64_t whole_ms = (ns + NS_PER_MS - 1) / NS_PER_MS;
	return (double)whole_ms / 1000;
}

#define CURRENT_NS SECONDS(2) /* an idle origin answers each second */
#define CONNECTED_NS SECONDS(3)
#define STALE_NS SECONDS(5)
enum { FAILURES_UNREPORTED = 3 };

/* Also returns true while this node has not applied the fence. */
static bool station_may_run_shared_flows(const struct regions *all, const struct station *s)
{
	const struct slice account = station_account(s)->name;
	if (station_is_frozen(s)) return false;
	return !region_is_read_only(all->stations, all->catalogue, account, SLICE_NULL) ||
	       tasks_are_finishing(all->stations->tasks, account, station_stream_name(s));
}

void region_stream_status_print(
	struct buf *b, const struct regions *all, struct station *station, bool was_frozen, struct slice request)
{
	const struct stations *t = all->stations;
	const struct copier *c = region_task_state(t, station_account(station)->name, station_stream_name(station));
	const struct stream *s = station_stream(station);
	struct copy_position p = copy_position_get(s);
	if (c && !task_station(c->task)) c = NULL;
	bool has_diverged = c && c->phase == COPIER_DIVERGED;
	uint64_t common = has_diverged ? c->common : p.through;
	if (c && (c->position.current_ns > p.current_ns ||
			 (c->position.current_ns && time_is_ahead(p.current_ns, io_wall_ns(c->task->stations->io)))))
		p.current_ns = c->position.current_ns;
	json_put_u64(b, "group", station_group(station));
	json_put_bool(b, "frozen", was_frozen);
	json_put_bool(b, "was_copied", p.writer != 0);
	json_put_u64(b, "copied", p.through);
	json_put_u64(b, "origin_last", u64_max(u64_max(p.origin_last, p.through), c ? c->origin_last : 0));
	json_put_i64(b, "current_ns", p.current_ns);
	json_put_u64(b, "lag", c && c->answered_ns ? c->lag : p.origin_last - u64_min(p.origin_last, p.through));
	json_put_u64(b, "common", common);
	json_put_bool(b, "has_unmerged", stream_next_stored(s, common + 1) != 0);
	json_put_bool(b, "has_messages", stream_next_stored(s, 1) != 0);
	json_put_u64(b, "origin_group", p.origin_group);
	json_put_bool(b, "diverged", has_diverged);
	json_put_bool(b, "mixed", p.writer && !p.is_whole);
	json_put_bool(b, "behind", !c || !c->is_current);
	json_put_bool(b, "has_strays", region_remove_strays(all, station));
	json_put_bool(b, "runs_flows", station_may_run_shared_flows(all, station));
	json_put_bool(b, "storing", regions_are_storing(all, station));
	json_put_bool(b, "drained", c && c->is_drained);
	json_put_bool(b, "lag_unknown", !c || !c->answered_ns || c->failures);
	json_put_bool(b, "starting", !c || !c->has_progressed);
	local_groups_report(b, all, station, request, common);
	json_put_u64(b, "revision", c ? c->state.revision : 0);
	if (c && c->failures > FAILURES_UNREPORTED && c->is_origin_outdated) json_put_bool(b, "origin_outdated", true);
	if (c && c->failures > FAILURES_UNREPORTED)
		json_put_text(b, "trouble", buf_slice(&c->problem));
	else if (c && c->is_outrun)
		json_put_str(b, "trouble", "the origin replaces its messages faster than the link carries them");
}

/* ---- the lag ---- */

/* Returns the time since the copy had everything; 0 only if it is known to be up to date. One that never had counts from
 * its creation. */
static uint64_t copy_lag_ns(const struct controller *ctl, const struct station *s, json_t *report)
{
	struct io *io = ctl->task->stations->io;
	int64_t current_ns = json_get_number(report, "current_ns"), now_ns = io_wall_ns(io);
	if (!report) return io_now_ns(io) - ctl->started_ns + 1;
	int64_t since_ns = current_ns ? current_ns : stream_created_ns(station_stream(s));
	uint64_t ns = now_ns > since_ns ? (uint64_t)(now_ns - since_ns) : 1;
	bool has_all = current_ns && json_get_count(report, "lag") == 0 && !json_get_flag(report, "behind") &&
		       json_get_count(report, "copied") >= json_get_count(report, "origin_last");
	if (!has_all && time_is_ahead(since_ns, now_ns)) return io_now_ns(io) - ctl->started_ns + 1; /* it is unknown */
	return has_all && ns < CURRENT_NS ? 0 : ns;
}

bool controller_has_heard_lately(const struct controller *ctl, uint64_t heard_ns)
{
	return heard_ns &&
	       io_now_ns(ctl->task->stations->io) - heard_ns < CONNECTED_NS + ctl->reports.count * NS_PER_MS;
}

bool controller_is_connected(const struct controller *ctl)
{
	return ctl->link_problem.n == 0 && ctl->contact_ns && controller_has_heard_lately(ctl, ctl->heard_ns);
}

/* Returns true if the origin may have any number of messages beyond those that the report counts. */
static bool copy_lag_is_unknown(const struct controller *ctl, const struct station *s)
{
	const struct stream_report *r = map_get(&ctl->reports, station_stream_name(s));
	json_t *report = controller_report(ctl, s);
	if (!region_role_copies(ctl->state.role) || !controller_is_connected(ctl) || !report) return true;
	return json_get_flag(report, "lag_unknown") || !controller_has_heard_lately(ctl, r->answered_ns);
}

/* A problem with the definitions is a lag too: the controller is not current without a description that it may follow. */
static void controller_lag(const struct controller *ctl, struct region_lag *out)
{
	size_t count;
	*out = (struct region_lag) { .role = region_role_name(ctl->state.role),
		.epoch = ctl->state.epoch,
		.is_copy = region_role_copies(ctl->state.role) };
	out->is_connected = controller_is_connected(ctl);
	if (!region_role_copies(ctl->state.role)) return;
	out->is_unknown = !out->is_connected || !ctl->origin;
	struct station **all = region_stations(ctl->task->stations, ctl->task->account, &count);
	for (size_t i = 0; i < count; i++) {
		if (!station_is_copy(all[i])) continue;
		json_t *report = controller_report(ctl, all[i]);
		out->msgs += json_get_count(report, "lag");
		out->is_unknown |= copy_lag_is_unknown(ctl, all[i]);
		out->ns = u64_max(out->ns, copy_lag_ns(ctl, all[i], report));
	}
	uint64_t unequal_ns = io_now_ns(ctl->task->stations->io) - u64_max(ctl->equal_ns, ctl->started_ns);
	if (!out->is_connected || !ctl->is_equal || !ctl->origin ||
		unequal_ns >= CONNECTED_NS + ctl->reports.count * NS_PER_MS)
		out->ns = u64_max(out->ns, unequal_ns + 1);
	mem_free(all);
}

bool region_lag_get(const struct stations *t, struct slice account, struct region_lag *out)
{
	const struct controller *ctl = region_task_state(t, account, SLICE_NULL);
	if (ctl) controller_lag(ctl, out);
	return ctl && ctl->state.role != REGION_NONE;
}

void controller_report_self(const struct controller *ctl, json_t *body)
{
	const struct slice name = region_own_name(ctl->regions);
	const struct stream_report *r;
	struct region_lag lag;
	uint64_t local_groups = 0;
	if (!region_role_copies(ctl->state.role)) return;
	controller_lag(ctl, &lag);
	for (size_t at = 0; (r = map_next(&ctl->reports, &at)) != NULL;)
		local_groups += json_get_count(r->status, "local_groups");
	if (name.n) (void)json_object_set_new(body, "name", json_stringn((const char *)name.p, name.n));
	json_field_set(body, "lag_messages", json_integer((json_int_t)u64_min(lag.msgs, INT64_MAX)));
	if (lag.is_unknown) json_field_set(body, "lag_unknown", json_true());
	json_field_set(body, "lag_ms", json_integer((json_int_t)((lag.ns + NS_PER_MS - 1) / NS_PER_MS)));
	json_field_set(body, "local_groups", json_integer((json_int_t)local_groups));
}

/* ---- health ---- */

uint64_t region_cut_off_ns(const struct stations *t, const struct catalogue *catalogue, struct slice account)
{
	const struct task *task =
		t->tasks ? tasks_find(t->tasks, REGION_KIND, account, SLICE(REGION_NAME), SLICE_NULL) : NULL;
	const struct controller *ctl = region_task_state(t, account, SLICE_NULL);
	struct region_lag lag;
	if (ctl) {
		controller_lag(ctl, &lag);
		const uint64_t since_ns = u64_max(ctl->started_ns, ctl->origin ? ctl->contact_ns : ctl->equal_ns);
		return lag.is_copy && (!lag.is_connected || !ctl->origin) ? io_now_ns(t->io) - since_ns : 0;
	}
	if (!task || task->phase != TASK_PAUSED) return 0;
	struct region_state state;
	region_state_load(&state, catalogue, account);
	const bool is_copy = region_role_copies(state.role);
	region_state_deinit(&state);
	return is_copy ? io_now_ns(t->io) - task->problem_since_ns : 0;
}

struct role_health role_health_get(const struct stations *t, struct slice account)
{
	const struct controller *ctl = region_task_state(t, account, SLICE_NULL);
	struct role_health health = { .is_fenced = ctl && ctl->state.role == REGION_FENCED };
	if (!ctl || ctl->state.role != REGION_PRIMARY) return health;
	health.unfollowed_ns =
		u64_min(peers_silence_ns(ctl->regions, account, &ctl->state, 0), io_now_ns(t->io) - ctl->started_ns);
	health.has_rival = ctl->has_rival || peers_have_rival(ctl->regions, account, &ctl->state);
	for (size_t i = 0; i < ctl->former_count; i++) {
		health.has_rival |= ctl->former[i].role == REGION_PRIMARY;
		health.has_fenced_origin |= ctl->former[i].role == REGION_FENCED;
	}
	return health;
}

struct slice station_saved_from(const struct station *s)
{
	const struct slice description = slice_of_str(station_settings_now(s)->description);
	return station_is_saved(s) && !station_is_frozen(s) ? slice_from(description, strlen(SAVED_DESCRIPTION))
							    : SLICE_NULL;
}

struct copy_health copy_health_get(const struct stations *t, const struct station *s)
{
	if (!station_is_copy(s)) return (struct copy_health) { 0 };
	const struct slice account = station_account(s)->name, name = station_stream_name(s);
	const struct copier *c = region_task_state(t, account, name);
	const int64_t now_ns = io_wall_ns(t->io);
	int64_t since_ns =
		c && c->position.current_ns ? c->position.current_ns : copy_position_get(station_stream(s)).current_ns;
	if (since_ns == 0) since_ns = stream_created_ns(station_stream(s));
	return (struct copy_health) { .stale_ns = now_ns > since_ns ? (uint64_t)(now_ns - since_ns) : 0,
		.is_copied = t->tasks && tasks_find(t->tasks, REGION_KIND, account, SLICE(REGION_NAME), name),
		.is_linked = c && region_link_is_open(c->link),
		.has_problem = c && (c->failures > FAILURES_UNREPORTED || c->is_outrun) };
}

bool copy_is_stale(const struct stations *t, const struct station *s)
{
	return copy_health_get(t, s).stale_ns >= STALE_NS;
}

/* ---- the status ---- */

void stream_names_print(struct buf *b, const struct station *s)
{
	struct buf station = { 0 };
	unsigned partition;
	station_name_external(&station, station_stream_name(s), &partition);
	json_put_text(b, "stream", station_stream_name(s));
	json_put_text(b, "station", buf_slice(&station));
	if (partition) json_put_u64(b, "partition", partition);
	buf_deinit(&station);
}

static void copy_status_print(struct buf *b, const struct controller *ctl, const struct station *s)
{
	json_t *report = controller_report(ctl, s);
	const char *error = !report ? "its leader has not answered yet" : json_get_text(report, "trouble");
	if (json_get_flag(report, "diverged"))
		error = "the other region has other messages: it is saved and copied again";
	json_begin_object(b, NULL);
	stream_names_print(b, s);
	json_put_u64(b, "copied_seq", json_get_count(report, "copied"));
	json_put_u64(b, "origin_seq", json_get_count(report, "origin_last"));
	if (region_role_copies(ctl->state.role)) {
		json_put_u64(b, "lag_messages", json_get_count(report, "lag"));
		json_put_double(b, "lag_seconds", lag_seconds(copy_lag_ns(ctl, s, report)));
	}
	if (copy_lag_is_unknown(ctl, s)) json_put_bool(b, "lag_unknown", true);
	if (json_get_count(report, "local_groups")) {
		json_put_u64(b, "local_groups", json_get_count(report, "local_groups"));
		json_put_u64(b, "missed", json_get_count(report, "missed"));
	}
	if (json_get_flag(report, "mixed")) json_put_bool(b, "mixed", true);
	if (*error) json_put_str(b, "trouble", error);
	json_end_object(b);
}

static bool copy_has_problem(const struct controller *ctl, const struct station *s)
{
	json_t *report = controller_report(ctl, s);
	return !report || json_object_get(report, "trouble") || json_get_count(report, "lag") ||
	       json_get_flag(report, "diverged") || json_get_flag(report, "mixed");
}

/* After an unplanned promotion it lists the streams that were copied. If there are too many, those with a problem come first. */
static void copies_print(struct buf *b, const struct controller *ctl, struct station **all, size_t count)
{
	bool copies = region_role_copies(ctl->state.role);
	size_t total = 0;
	json_begin_array(b, "streams");
	for (int is_fine = 0; is_fine <= 1 && (copies || ctl->state.is_unplanned); is_fine++)
		for (size_t i = 0; i < count; i++) {
			bool is_listed = copies ? station_is_copy(all[i])
						: json_get_flag(controller_report(ctl, all[i]), "was_copied");
			if (is_listed && copy_has_problem(ctl, all[i]) != is_fine && total++ < REGION_LISTED_MAX)
				copy_status_print(b, ctl, all[i]);
		}
	json_end_array(b);
	json_put_u64(b, "stream_count", total);
}

static void saved_print(struct buf *b, struct station **all, size_t count)
{
	json_begin_array(b, "saved");
	for (size_t i = 0, listed = 0; i < count && listed < REGION_LISTED_MAX; i++) {
		if (!station_is_saved(all[i])) continue;
		json_begin_object(b, NULL);
		stream_names_print(b, all[i]);
		json_put_str(b, "from", station_settings_now(all[i])->description + strlen(SAVED_DESCRIPTION));
		json_put_bool(b, "complete", !station_is_frozen(all[i]));
		json_end_object(b);
		listed++;
	}
	json_end_array(b);
}

/* Returns true when the leaders of all streams act as the role demands. */
static bool controller_is_settled(const struct controller *ctl, struct station **all, size_t count)
{
	bool is_frozen = region_role_is_frozen(ctl->state.role);
	if (ctl->state.is_joining || ctl->state.role == REGION_PROMOTING ||
		(region_role_copies(ctl->state.role) && !ctl->origin))
		return false;
	for (size_t i = 0; i < count; i++) {
		json_t *report = controller_report(ctl, all[i]);
		if (station_is_in_region(ctl->regions, all[i], &ctl->state) &&
			(!report || json_get_flag(report, "frozen") != is_frozen ||
				station_is_frozen(all[i]) != is_frozen))
			return false;
		if (region_role_copies(ctl->state.role) && station_is_copy(all[i]) &&
			!json_get_flag(report, "was_copied"))
			return false; /* its lag is not known yet */
	}
	return ctl->is_equal || ctl->state.role == REGION_NONE;
}

static const char *controller_trouble_kind(const struct controller *ctl)
{
	if (ctl->link_problem.n == 0) return "local";
	return ctl->link_failure == REDIAL_UNREACHABLE ? "unreachable" : "refused";
}

static void controller_status_print(struct buf *b, const struct controller *ctl, struct station **all, size_t count)
{
	struct region_lag lag;
	struct slice error = buf_slice(ctl->link_problem.n ? &ctl->link_problem : &ctl->problem);
	controller_lag(ctl, &lag);
	json_put_bool(b, "settled", controller_is_settled(ctl, all, count));
	if (ctl->state.url.n) json_put_bool(b, "connected", lag.is_connected);
	if (error.n) json_put_text(b, "trouble", error);
	if (error.n) json_put_str(b, "trouble_kind", controller_trouble_kind(ctl));
	if (region_role_copies(ctl->state.role)) {
		json_put_u64(b, "lag_messages", lag.msgs);
		if (lag.is_unknown) json_put_bool(b, "lag_unknown", true);
		json_put_double(b, "lag_seconds", lag_seconds(lag.ns));
		json_put_bool(b, "up_to_date", lag.ns == 0);
		json_put_bool(b, "origin_fenced", json_field_is(ctl->origin, "role", "fenced"));
		if (json_get_field(ctl->origin, "name"))
			json_put_text(b, "origin_name", slice_first(json_get_slice(ctl->origin, "name"), 128));
		if (controller_has_outdated_origin(ctl)) json_put_str(b, "switch_refusal", SWITCH_REFUSAL_TEXT);
		controller_objects_print(b, ctl);
	}
	if (ctl->former_count) controller_former_print(b, ctl);
	copies_print(b, ctl, all, count);
}

void region_status_print(struct buf *b, const struct regions *all, struct slice account)
{
	const struct tasks *tasks = all->stations->tasks;
	const struct task *t = tasks ? tasks_find(tasks, REGION_KIND, account, SLICE(REGION_NAME), SLICE_NULL) : NULL;
	const struct controller *ctl = region_task_state(all->stations, account, SLICE_NULL);
	struct region_state s;
	size_t count;
	struct station **stations = region_stations(all->stations, account, &count);
	region_state_load(&s, all->catalogue, account);
	int64_t contact_ns = ctl && ctl->contact_wall_ns && region_role_copies(s.role) ? ctl->contact_wall_ns
										       : (int64_t)s.contact_ns;
	json_put_text(b, "name", region_own_name(all));
	json_put_str(b, "role", region_role_name(s.role));
	json_put_u64(b, "epoch", s.epoch);
	json_put_bool(b, "writable", !region_role_is_frozen(s.role));
	json_put_bool(b, "joining", s.is_joining);
	json_put_bool(b, "unplanned", s.is_unplanned);
	json_put_bool(b, "fence_pending", s.owes_fence);
	if (s.url.n) json_put_text(b, "url", buf_slice(&s.url));
	if (contact_ns && (s.is_unplanned || region_role_copies(s.role))) json_put_time(b, "last_contact", contact_ns);
	json_begin_array(b, "stations");
	for (struct slice left = buf_slice(&s.stations), glob; stored_user_next_glob(&left, &glob);)
		json_put_text(b, NULL, glob);
	json_end_array(b);
	if (ctl && ctl->state.revision == s.revision) {
		controller_status_print(b, ctl, stations, count);
	} else {
		json_put_bool(b, "settled", s.revision == 0);
		if (t && t->phase == TASK_PAUSED) {
			json_put_text(b, "trouble", buf_slice(&t->problem));
			json_put_str(b, "trouble_kind", "local");
		}
	}
	saved_print(b, stations, count);
	peers_status_print(b, all, account);
	region_state_deinit(&s);
	mem_free(stations);
}
