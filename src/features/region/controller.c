/* SPDX-License-Identifier: Apache-2.0 */
/* Two regions share no log, so each learns the role of the other only by a call. The controller makes these calls,
 * collects the reports of the streams' leaders, and changes the role of its own side when the answers allow that. */
#include "controller.h"

#include <stdlib.h>

#include "thebes/auth_principal.h"
#include "thebes/flow.h"

#define TICK_NS MILLIS(500)
#define TICK_SWITCHING_NS MILLIS(50)
#define TICK_EACH_STREAM_NS (NS_PER_MS / 2)
#define REPORT_NS SECONDS(3)
#define REPORT_SILENCE_NS SECONDS(15) /* a stream without a leader is thawed all the same */
#define STALE_MAX_NS SECONDS(30)

static struct io *controller_io(const struct controller *ctl) { return ctl->task->stations->io; }

void controller_pass_soon(struct controller *ctl)
{
	if (!io_timer_is_armed(&ctl->pass_timer)) io_timer_start(controller_io(ctl), &ctl->pass_timer, MILLIS(2));
}

static void controller_log(const struct controller *ctl, enum diag_level level, struct slice text)
{
	struct buf clean = { 0 };
	buf_append_clean(&clean, text);
	diag_line(ctl->task->stations->diag, level, "region of account %.*s: %s", SLICE_FMT(ctl->task->account),
		buf_str(&clean));
	buf_deinit(&clean);
}

void controller_note_problem(struct controller *ctl, const char *format, ...)
{
	va_list ap;
	ctl->is_equal = false;
	if (ctl->problem.n) return;
	va_start(ap, format);
	buf_vprintf(&ctl->problem, format, ap);
	va_end(ap);
}

/* ---- changes of the catalogue ---- */

static void change_end(struct controller_change *c, enum err result)
{
	struct controller *ctl = c->controller;
	if (ctl) {
		ASSERT(ctl->change_count > 0);
		list_remove(&c->link);
		ctl->change_count--;
		if (result == OK && c->event.n) controller_log(ctl, DIAG_INFO, buf_slice(&c->event));
		if (result == OK) controller_pass_soon(ctl);
		if (result != OK) ctl->is_ending = false;
	}
	buf_deinit(&c->event);
	mem_free(c);
}

static void change_done(struct catalogue_req *r)
{
	change_end(CONTAINER_OF(r, struct controller_change, req), r->result);
}
static void change_object_done(struct object_req *r)
{
	struct controller_change *c = CONTAINER_OF(r, struct controller_change, object);
	if (c->controller && c->refused && r->result == ERR_INVALID) c->refused(c->controller, &r->error);
	change_end(c, r->result);
}

struct catalogue_req *controller_change(struct controller *ctl, const char *format, ...)
{
	struct controller_change *c = NEW(struct controller_change);
	va_list ap;
	*c = (struct controller_change) {
		.controller = ctl, .req.done = change_done, .object.done = change_object_done
	};
	va_start(ap, format);
	buf_vprintf(&c->event, format, ap);
	va_end(ap);
	list_push_back(&ctl->changes, &c->link);
	ctl->change_count++;
	ctl->is_equal = false;
	return &c->req;
}

void controller_delete_object(struct controller *ctl, const struct object *o, struct catalogue_req *req)
{
	const struct object_change change = {
		.kind = o->kind, .account = o->account, .name = o->name, .expected_revision = o->revision
	};
	ASSERT(slice_eq(o->account, ctl->task->account) && !slice_eq(o->kind, SLICE(REGION_KIND)));
	object_delete(ctl->regions->catalogue, &change, controller_object_change(req));
}

bool controller_request_change(struct controller *ctl)
{
	ctl->is_equal = false;
	return ctl->change_count < CHANGES_MAX;
}

/* Returns false if the object has changed meanwhile, or is about to. Else the caller changes *next, and stores it. */
static bool controller_begin_role(struct controller *ctl, struct region_state *next)
{
	region_state_load(next, ctl->regions->catalogue, ctl->task->account);
	if (!ctl->is_ending && next->revision == ctl->state.revision) return true;
	region_state_deinit(next);
	return false;
}

static void controller_store_role(struct controller *ctl, struct region_state *next, const char *why)
{
	ASSERT(!ctl->is_ending && next->revision == ctl->state.revision);
	struct catalogue_req *req = controller_change(
		ctl, "%s (epoch %llu): %s", region_role_name(next->role), (unsigned long long)next->epoch, why);
	ctl->is_ending = true;
	region_state_put(next, ctl->regions->catalogue, ctl->task->account,
		auth_session_principal(&ctl->task->client.session), controller_object_change(req));
	region_state_deinit(next);
}

/* ---- the other side ---- */

static void controller_refuse_origin(struct controller *ctl, const char *why)
{
	buf_clear(&ctl->link_problem);
	buf_append_str(&ctl->link_problem, why);
	ctl->link_failure = REDIAL_REFUSED;
	json_decref(ctl->origin);
	ctl->origin = NULL;
}

/* The higher epoch wins. */
void controller_on_fence_answer(struct controller *ctl, enum region_role role, uint64_t epoch)
{
	struct region_state next;
	ctl->has_rival = role == REGION_PRIMARY && epoch == ctl->state.epoch;
	if (ctl->has_rival) {
		controller_refuse_origin(
			ctl, "the other region was promoted too, and both are writable: let one follow the other");
	} else if (controller_begin_role(ctl, &next)) {
		bool has_lost = epoch > ctl->state.epoch;
		next.owes_fence = false;
		next.patience_ms = 0;
		next.role = has_lost ? REGION_FENCED : next.role;
		next.epoch = u64_max(epoch, next.epoch);
		if (!next.is_joining) region_drop_address(&next);
		controller_store_role(
			ctl, &next, has_lost ? "the other region was promoted later" : "the old side is fenced");
	}
}

static void controller_join(struct controller *ctl, json_t *origin)
{
	struct region_state next;
	struct js_error e;
	if (!region_check_empty(
		    ctl->regions, ctl->task->account, &ctl->state, auth_session_name(&ctl->task->client.session), &e)) {
		controller_refuse_origin(ctl, e.text);
	} else if (controller_begin_role(ctl, &next)) {
		next.role = REGION_FOLLOWING;
		next.id = json_get_count(origin, "id");
		next.epoch = json_get_count(origin, "epoch");
		next.is_joining = next.is_unplanned = false;
		next.fenced_by = next.contact_ns = 0;
		controller_store_role(ctl, &next, "the stations are read-only here");
	}
}

/* A deposed leader of the origin's catalogue may still answer. After a recovery the index stays lower. */
static bool controller_finds_stale(struct controller *ctl, json_t *origin)
{
	uint64_t now = io_now_ns(controller_io(ctl));
	if (json_get_count(origin, "index") >= json_get_count(ctl->origin, "index"))
		ctl->stale_since_ns = 0;
	else if (!ctl->stale_since_ns)
		ctl->stale_since_ns = now;
	return ctl->stale_since_ns && now - ctl->stale_since_ns < STALE_MAX_NS;
}

static void controller_keep_description(struct controller *ctl, json_t *origin)
{
	if (controller_finds_stale(ctl, origin)) return;
	(void)json_object_del(ctl->origin, "missing"); /* the next leader there may not judge them */
	if (ctl->origin && json_get_count(origin, "digest") == json_get_count(ctl->origin, "digest"))
		(void)json_object_update_missing(origin, ctl->origin);
	else
		ctl->is_equal = false;
	if (!json_is_object(json_object_get(origin, "streams")) ||
		!json_is_object(json_object_get(origin, "schemas")) ||
		!json_is_object(json_object_get(origin, "users"))) {
		controller_refuse_origin(ctl, "the answer of the other region is invalid");
		return;
	}
	json_decref(ctl->origin);
	ctl->origin = json_incref(origin);
	controller_pass_soon(ctl);
}

static void controller_on_description(struct controller *ctl, json_t *origin)
{
	const struct region_state *s = &ctl->state;
	enum region_role role = region_role_parse(json_get_slice(origin, "role"));
	uint64_t epoch = json_get_count(origin, "epoch");
	bool is_fenced_by_other = role == REGION_FENCED && json_get_count(origin, "fenced_by") != s->side;
	struct region_state next;
	if (s->owes_fence) {
		controller_on_fence_answer(ctl, role, epoch);
	} else if (role != REGION_PRIMARY && (role != REGION_FENCED || s->is_joining)) {
		controller_refuse_origin(
			ctl, "the other region is read-only itself: promote one of the two with --force");
	} else if (epoch < s->epoch) {
		controller_refuse_origin(
			ctl, s->role == REGION_PRIMARY
				     ? "this region was promoted later than the other: let that one follow this one"
				     : "the other region is from before a switch: follow the one that was promoted "
				       "later, or "
				       "promote this one with --force and let that one follow it");
	} else if (is_fenced_by_other) {
		controller_refuse_origin(ctl, "a third region has taken over from the other one: follow that");
	} else if (controller_finds_outdated(ctl, origin)) {
		ctl->is_origin_outdated = true;
		controller_refuse_origin(ctl, REGION_OUTDATED_TEXT);
	} else if (s->is_joining) {
		controller_join(ctl, origin);
	} else if (role == REGION_PRIMARY && epoch > s->epoch) {
		if (!controller_begin_role(ctl, &next)) return;
		next.epoch = epoch;
		controller_store_role(ctl, &next, "the other region was promoted again");
	} else {
		controller_keep_description(ctl, origin);
	}
}

static void controller_on_answer(struct region_call *q, struct slice answer)
{
	struct controller *ctl = CONTAINER_OF(q, struct controller, call);
	json_t *origin = region_json_load(answer);
	uint64_t id = json_get_count(origin, "id");
	ctl->is_origin_outdated = false;
	if (id && (!ctl->state.id || id == ctl->state.id) && json_get_count(origin, "epoch") < INT64_MAX / 2) {
		buf_clear(&ctl->link_problem);
		ctl->is_refused = false;
		ctl->heard_ns = ctl->contact_ns = io_now_ns(controller_io(ctl));
		ctl->contact_wall_ns = io_wall_ns(controller_io(ctl));
		controller_remember_origin(ctl, json_get_count(origin, "side"));
		controller_on_description(ctl, origin);
	} else {
		ctl->has_rival = false;
		ctl->is_refused |= answer.n > 0;
		ctl->link_failure = region_failure_print(&ctl->link_problem, ctl->link, answer);
	}
	json_decref(origin);
}

/* Returns the ids that the streams had in the region from which they were last copied. */
static json_t *controller_origin_ids_new(const struct controller *ctl)
{
	json_t *ids = json_array();
	const struct stream_report *r;
	for (size_t at = 0; json_array_size(ids) < REGION_LISTED_MAX && (r = map_next(&ctl->reports, &at)) != NULL;)
		if (json_get_count(r->status, "origin_group"))
			(void)json_array_append(ids, json_object_get(r->status, "origin_group"));
	return ids;
}

json_t *controller_request_new(const struct controller *ctl, uint64_t digest, bool names_streams)
{
	const struct region_state *s = &ctl->state;
	json_t *body = json_pack("{s:I,s:I,s:I,s:I,s:o}", "id", (json_int_t)s->id, "side", (json_int_t)s->side, "epoch",
		(json_int_t)s->epoch + (s->role == REGION_PROMOTING), "digest", (json_int_t)digest, "stations",
		globs_to_json(buf_slice(&s->stations)));
	if (s->role == REGION_PROMOTING) json_field_set(body, "awaits_drain", json_true());
	if (ctl->may_fence) json_field_set(body, "has_checked_groups", json_true());
	if (s->role == REGION_PRIMARY) json_field_set(body, "writable", json_true());
	if (names_streams) json_field_set(body, "streams", controller_origin_ids_new(ctl));
	json_field_set(body, "missing", json_incref(ctl->missing));
	json_field_set(body, "confirmed", json_integer((json_int_t)ctl->deletions.confirmed_id));
	controller_report_self(ctl, body);
	return body;
}

static void controller_call(struct controller *ctl)
{
	const struct region_state *s = &ctl->state;
	bool fences = ctl->may_fence || s->owes_fence;
	/* The answer may wait behind the chunks of streams. Their bytes show that the origin is not silent. */
	if (ctl->call.link && !ctl->is_refused)
		ctl->heard_ns = u64_max(ctl->heard_ns, region_link_progress_ns(ctl->link));
	if (s->url.n == 0 || ctl->call.link) return;
	if (!ctl->link) ctl->link = region_link_ref(ctl->regions, ctl->task->account, s);
	json_t *body = controller_request_new(
		ctl, json_get_count(ctl->origin, "digest"), s->owes_fence && ctl->link_problem.n);
	char *text = json_dumps(body, JSON_COMPACT);
	if (!region_call(ctl->link, &ctl->call, fences ? SLICE("FENCE") : SLICE("DESCRIBE"), slice_of_str(text)))
		ctl->link_failure = region_failure_print(&ctl->link_problem, ctl->link, SLICE_NULL);
	free(text);
	json_decref(body);
}

/* ---- the leaders of streams ---- */

static struct slice report_key(const void *item) { return buf_slice(&((const struct stream_report *)item)->name); }

static void report_free(struct stream_report *r)
{
	local_call_cancel(&r->call);
	json_decref(r->status);
	buf_deinit(&r->name);
	mem_free(r);
}

json_t *controller_report(const struct controller *ctl, const struct station *s)
{
	const struct stream_report *r = map_get(&ctl->reports, station_stream_name(s));
	return r && json_get_count(r->status, "group") == station_group(s) ? r->status : NULL;
}

void controller_set_request(struct controller *ctl, const struct station *s, const char *request)
{
	struct stream_report *r = map_get(&ctl->reports, station_stream_name(s));
	if (r && !r->request) r->request = request;
}

bool controller_awaits_copier(const struct controller *ctl, const struct station *s)
{
	const struct stream_report *r = map_get(&ctl->reports, station_stream_name(s));
	json_t *status = controller_report(ctl, s);
	if (status && !json_get_flag(status, "storing") && !json_get_count(status, "revision")) return false;
	return io_now_ns(controller_io(ctl)) - u64_max(ctl->started_ns, r ? r->answered_ns : 0) < REPORT_SILENCE_NS;
}

static void report_done(struct local_call *q, enum err result, const struct local_msg *m)
{
	struct stream_report *r = CONTAINER_OF(q, struct stream_report, call);
	json_t *status = result == OK ? region_json_load(m->payload) : NULL;
	if (!json_object_get(status, "group")) {
		json_decref(status);
		return;
	}
	json_decref(r->status);
	r->status = status;
	r->answered_ns = io_now_ns(controller_io(r->controller));
	if (r->controller->state.role == REGION_PROMOTING || r->controller->awaits_flows)
		controller_pass_soon(r->controller);
}

/* The report of a writable stream does not change, once it has no stray consumers. */
static void controller_ask_leader(struct controller *ctl, const struct station *s)
{
	struct stream_report *r = map_get(&ctl->reports, station_stream_name(s));
	struct buf subject = { 0 };
	if (!r) {
		r = NEW(struct stream_report);
		*r = (struct stream_report) { .controller = ctl,
			.call = { .done = report_done, .timeout_ns = REPORT_NS } };
		buf_append_slice(&r->name, station_stream_name(s));
		(void)map_put(&ctl->reports, r);
	}
	r->is_wanted = true;
	json_t *last = controller_report(ctl, s);
	bool is_final =
		last && !json_get_flag(last, "frozen") && !json_get_flag(last, "has_strays") && !station_is_frozen(s);
	if (local_call_is_pending(&r->call) || (is_final && !r->request && !ctl->awaits_flows)) return;
	buf_printf(&subject, REGION_API "STREAM.%s", buf_str(&r->name));
	(void)local_request(&ctl->task->client, &r->call,
		&(struct local_msg) { .subject = buf_slice(&subject), .payload = slice_of_str(r->request) });
	r->request = NULL;
	buf_deinit(&subject);
}

static void controller_ask_leaders(struct controller *ctl)
{
	size_t count, gone_count = 0;
	struct station **all = region_stations(ctl->task->stations, ctl->task->account, &count);
	struct stream_report *r, **gone = mem_alloc((ctl->reports.count + 1) * sizeof(struct stream_report *));
	for (size_t at = 0; (r = map_next(&ctl->reports, &at)) != NULL;) r->is_wanted = false;
	for (size_t i = 0; i < count; i++)
		if (station_is_frozen(all[i]) || station_is_in_region(ctl->regions, all[i], &ctl->state))
			controller_ask_leader(ctl, all[i]);
	for (size_t at = 0; (r = map_next(&ctl->reports, &at)) != NULL;)
		if (!r->is_wanted) gone[gone_count++] = r;
	for (size_t i = 0; i < gone_count; i++) report_free(map_del(&ctl->reports, report_key(gone[i])));
	mem_free(gone);
	mem_free(all);
}

/* The positions of flows in their targets are not copied. So a batch that is written and not acknowledged when the streams
 * freeze would be written again by the other region. */
static bool controller_has_running_flows(const struct controller *ctl)
{
	if (io_now_ns(controller_io(ctl)) - ctl->started_ns >= MILLIS(ctl->state.patience_ms)) return false;
	size_t count;
	mem_free(objects_list(ctl->regions->catalogue, SLICE(FLOW_KIND), ctl->task->account, &count));
	if (count == 0) return false;

	struct station **all = region_stations(ctl->task->stations, ctl->task->account, &count);
	bool has_running = false;
	for (size_t i = 0; i < count && !has_running; i++) {
		if (station_is_frozen(all[i]) || !station_is_in_region(ctl->regions, all[i], &ctl->state)) continue;
		json_t *report = controller_report(ctl, all[i]);
		has_running = !report || json_get_flag(report, "runs_flows");
	}
	mem_free(all);
	return has_running;
}

/* ---- a pass ---- */

static bool controller_is_drained(const struct controller *ctl)
{
	if (!ctl->is_equal || !json_field_is(ctl->origin, "role", "fenced") || !json_get_flag(ctl->origin, "settled") ||
		json_get_count(ctl->origin, "epoch") != ctl->state.epoch + 1)
		return false;
	size_t count;
	struct station **all = region_stations(ctl->task->stations, ctl->task->account, &count);
	bool is_drained = true;
	for (size_t i = 0; i < count && !diag_fault(ctl->task->stations->diag, FAULT_bug_region_promotes_undrained);
		i++) {
		json_t *report = controller_report(ctl, all[i]);
		if (station_is_frozen(all[i]))
			is_drained &= json_get_flag(report, "drained") &&
				      json_get_count(report, "revision") == ctl->state.revision;
	}
	mem_free(all);
	return is_drained;
}

/* A fence that no drain can follow leaves both regions read-only. A chunk that has only arrived may still not fit. */
static bool controller_may_fence(const struct controller *ctl)
{
	size_t count;
	struct station **all = region_stations(ctl->task->stations, ctl->task->account, &count);
	bool may_fence = ctl->origin && ctl->change_count == 0;
	for (size_t i = 0; i < count && may_fence; i++) {
		const json_t *report = controller_report(ctl, all[i]);
		if (station_is_copy(all[i]))
			may_fence = json_get_count(report, "revision") == ctl->state.revision &&
				    !json_get_flag(report, "lag_unknown") && !json_get_flag(report, "starting");
	}
	mem_free(all);
	return may_fence;
}

bool controller_finds_origin_silent(const struct controller *ctl, uint64_t patience_ms)
{
	const uint64_t silent_ns = io_now_ns(controller_io(ctl)) - u64_max(ctl->started_ns, ctl->heard_ns);
	return patience_ms && silent_ns >= MILLIS(patience_ms);
}

static void controller_give_switch_up(struct controller *ctl, const char *why)
{
	struct region_state next;
	if (!controller_begin_role(ctl, &next)) return;
	next.role = REGION_FOLLOWING;
	controller_store_role(ctl, &next, why);
}

/* Only a forced promotion gives up messages. A switch whose fence may be under way keeps waiting, because giving it up
 * would leave both regions read-only. */
static void controller_try_promotion(struct controller *ctl)
{
	const struct region_state *s = &ctl->state;
	ctl->may_fence = ctl->may_fence || controller_may_fence(ctl);
	bool is_drained = ctl->may_fence && controller_is_drained(ctl);
	struct region_state next;
	ASSERT(s->role == REGION_PROMOTING);
	ASSERT(!is_drained || ctl->change_count == 0);
	if (!ctl->may_fence && controller_finds_origin_silent(ctl, s->patience_ms))
		controller_give_switch_up(ctl, SILENT_ORIGIN_TEXT);
	if (!is_drained || !controller_begin_role(ctl, &next)) return;
	region_take_over(&next, false, ctl->contact_wall_ns);
	controller_store_role(ctl, &next, "the old side is fenced, and nothing is missing");
}

static void controller_log_problem(struct controller *ctl)
{
	struct slice now = buf_slice(ctl->link_problem.n ? &ctl->link_problem : &ctl->problem);
	if (slice_eq(now, buf_slice(&ctl->logged)) ||
		(!ctl->contact_ns && io_now_ns(controller_io(ctl)) - ctl->started_ns < REPORT_NS))
		return;
	controller_log(ctl, now.n ? DIAG_WARN : DIAG_INFO, now.n ? now : SLICE("the trouble has ended"));
	buf_clear(&ctl->logged);
	buf_append_slice(&ctl->logged, now);
}

/* The task of an object that has changed stops a moment later, and must not act on the old role until then. */
static void controller_pass(struct io_timer *t)
{
	struct controller *ctl = CONTAINER_OF(t, struct controller, pass_timer);
	const struct object *o =
		object_find(ctl->regions->catalogue, SLICE(REGION_KIND), ctl->task->account, ctl->task->name);
	ASSERT((ctl->change_count == 0) == list_is_empty(&ctl->changes));
	ASSERT(!ctl->is_origin_outdated || !ctl->origin); /* so the pass deletes nothing of the copy */
	if (ctl->change_count || ctl->is_ending || !o || o->revision != ctl->state.revision) return;
	if (!catalogue_is_leader(ctl->regions->catalogue)) return;
	if (ctl->state.role == REGION_NONE) {
		controller_forget_origins(ctl);
		controller_adjust_deletions(ctl);
		if (!ctl->state.is_joining) return;
	}
	buf_clear(&ctl->problem);
	ctl->is_equal = ctl->change_count == 0;
	(void)json_array_clear(ctl->missing);
	if (ctl->origin) controller_adjust_schemas(ctl);
	if (ctl->origin) controller_adjust_users(ctl);
	controller_adjust_objects(ctl);
	ctl->awaits_flows = ctl->awaits_flows && controller_has_running_flows(ctl);
	if (ctl->awaits_flows)
		ctl->is_equal = false;
	else
		controller_adjust_streams(ctl);
	controller_adjust_kept_groups(ctl);
	if (ctl->state.role != REGION_NONE) controller_adjust_deletions(ctl);
	if (ctl->is_equal && ctl->origin) {
		ctl->equal_ns = ctl->contact_ns;
		ctl->deletions.confirmed_id = json_get_count(ctl->origin, "last_deleted");
	}
	if (ctl->state.role == REGION_PROMOTING && controller_has_outdated_origin(ctl))
		controller_give_switch_up(ctl, "the planned switch is refused");
	else if (ctl->state.role == REGION_PROMOTING)
		controller_try_promotion(ctl);
	controller_log_problem(ctl);
}

static void controller_on_timer(struct io_timer *t)
{
	struct controller *ctl = CONTAINER_OF(t, struct controller, timer);
	bool is_switching =
		ctl->state.role == REGION_PROMOTING || io_now_ns(controller_io(ctl)) - ctl->started_ns < REPORT_NS;
	if (!auth_session_is_management(&ctl->task->client.session)) {
		task_pause(
			ctl->task, "its user is no management user any more: repeat the last `thebes region` command");
		return;
	}
	controller_call(ctl);
	controller_watch_former(ctl);
	controller_ask_leaders(ctl);
	controller_pass_soon(ctl);
	io_timer_start(controller_io(ctl), t,
		u64_max(is_switching ? TICK_SWITCHING_NS : TICK_NS, ctl->reports.count * TICK_EACH_STREAM_NS));
}

/* ---- life ---- */

void controller_start(struct task *t, const struct object *object)
{
	struct controller *ctl = t->state;
	*ctl = (struct controller) { .task = t,
		.regions = regions_of(t),
		.call.done = controller_on_answer,
		.schema_call.done = controller_on_schema,
		.objects = { .call.done = controller_on_object, .progress = json_object() },
		.missing = json_array(),
		.timer.fire = controller_on_timer,
		.pass_timer.fire = controller_pass,
		.started_ns = io_now_ns(t->stations->io) };
	list_init(&ctl->changes);
	map_init(&ctl->reports, t->stations->auth->seed, report_key);
	region_state_load(&ctl->state, ctl->regions->catalogue, object->account);
	ctl->awaits_flows = ctl->state.role == REGION_FENCED;
	controller_load_former(ctl);
	io_timer_start(controller_io(ctl),
		ctl->state.role != REGION_NONE || ctl->state.is_joining ? &ctl->timer : &ctl->pass_timer, 0);
}

void controller_stop(struct task *t)
{
	struct controller *ctl = t->state;
	struct stream_report *r;
	for (struct list *at; (at = list_pop_front(&ctl->changes)) != NULL;)
		CONTAINER_OF(at, struct controller_change, link)->controller = NULL;
	for (size_t at = 0; (r = map_next(&ctl->reports, &at)) != NULL;) report_free(r);
	map_deinit(&ctl->reports);
	io_timer_stop(controller_io(ctl), &ctl->timer);
	io_timer_stop(controller_io(ctl), &ctl->pass_timer);
	region_call_cancel(&ctl->call);
	region_call_cancel(&ctl->schema_call);
	region_call_cancel(&ctl->objects.call);
	json_decref(ctl->objects.progress);
	json_decref(ctl->missing);
	buf_deinit(&ctl->objects.putting);
	region_link_unref(ctl->link);
	controller_free_former(ctl);
	region_state_deinit(&ctl->state);
	json_decref(ctl->origin);
	buf_deinit(&ctl->link_problem);
	buf_deinit(&ctl->problem);
	buf_deinit(&ctl->logged);
}
