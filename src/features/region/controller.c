/* SPDX-License-Identifier: Apache-2.0 */
/* The keeper's calls, and the changes of the role that follow from their answers. */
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

static struct io *keeper_io(const struct keeper *k) { return k->task->stations->io; }

void keeper_pass_soon(struct keeper *k)
{
	if (!io_timer_is_armed(&k->pass_timer)) io_timer_start(keeper_io(k), &k->pass_timer, MILLIS(2));
}

static void keeper_log(const struct keeper *k, enum diag_level level, struct slice text)
{
	struct buf clean = { 0 };
	buf_append_clean(&clean, text);
	diag_line(k->task->stations->diag, level, "region of account %.*s: %s", SLICE_FMT(k->task->account),
		buf_str(&clean));
	buf_deinit(&clean);
}

void keeper_note_trouble(struct keeper *k, const char *format, ...)
{
	va_list ap;
	k->is_equal = false;
	if (k->trouble.n) return;
	va_start(ap, format);
	buf_vprintf(&k->trouble, format, ap);
	va_end(ap);
}

/* ---- changes of the catalogue ---- */

static void change_end(struct keeper_change *c, enum err result)
{
	struct keeper *k = c->keeper;
	if (k) {
		ASSERT(k->change_count > 0);
		list_remove(&c->link);
		k->change_count--;
		if (result == OK && c->event.n) keeper_log(k, DIAG_INFO, buf_slice(&c->event));
		if (result == OK) keeper_pass_soon(k);
		if (result != OK) k->is_ending = false;
	}
	buf_deinit(&c->event);
	mem_free(c);
}

static void change_done(struct catalogue_req *r) { change_end(CONTAINER_OF(r, struct keeper_change, req), r->result); }
static void change_object_done(struct object_req *r)
{
	struct keeper_change *c = CONTAINER_OF(r, struct keeper_change, object);
	if (c->keeper && c->refused && r->result == ERR_INVALID) c->refused(c->keeper, &r->error);
	change_end(c, r->result);
}

struct catalogue_req *keeper_change(struct keeper *k, const char *format, ...)
{
	struct keeper_change *c = NEW(struct keeper_change);
	va_list ap;
	*c = (struct keeper_change) { .keeper = k, .req.done = change_done, .object.done = change_object_done };
	va_start(ap, format);
	buf_vprintf(&c->event, format, ap);
	va_end(ap);
	list_push_back(&k->changes, &c->link);
	k->change_count++;
	k->is_equal = false;
	return &c->req;
}

void keeper_delete_object(struct keeper *k, const struct object *o, struct catalogue_req *req)
{
	const struct object_change change = {
		.kind = o->kind, .account = o->account, .name = o->name, .expected_revision = o->revision
	};
	object_delete(k->regions->catalogue, &change, keeper_object_change(req));
}

bool keeper_may_change(struct keeper *k)
{
	k->is_equal = false;
	return k->change_count < CHANGES_MAX;
}

/* Returns false if the object has changed meanwhile, or is about to. Else the caller changes *next, and stores it. */
static bool keeper_begin_role(struct keeper *k, struct region_state *next)
{
	region_state_load(next, k->regions->catalogue, k->task->account);
	if (!k->is_ending && next->revision == k->state.revision) return true;
	region_state_deinit(next);
	return false;
}

static void keeper_store_role(struct keeper *k, struct region_state *next, const char *why)
{
	ASSERT(!k->is_ending && next->revision == k->state.revision);
	struct catalogue_req *req = keeper_change(
		k, "%s (epoch %llu): %s", region_role_name(next->role), (unsigned long long)next->epoch, why);
	k->is_ending = true;
	region_state_put(next, k->regions->catalogue, k->task->account,
		auth_session_principal(&k->task->client.session), keeper_object_change(req));
	region_state_deinit(next);
}

/* ---- the other side ---- */

static void keeper_refuse_origin(struct keeper *k, const char *why)
{
	buf_clear(&k->link_trouble);
	buf_append_str(&k->link_trouble, why);
	json_decref(k->origin);
	k->origin = NULL;
}

/* The higher epoch wins. */
static void keeper_on_fence_answer(struct keeper *k, enum region_role role, uint64_t epoch)
{
	struct region_state next;
	if (role == REGION_PRIMARY && epoch == k->state.epoch) {
		keeper_refuse_origin(
			k, "the other region was promoted too, and both are writable: let one follow the other");
	} else if (keeper_begin_role(k, &next)) {
		bool has_lost = epoch > k->state.epoch;
		next.owes_fence = false;
		next.patience_ms = 0;
		next.role = has_lost ? REGION_FENCED : next.role;
		next.epoch = u64_max(epoch, next.epoch);
		region_drop_address(&next);
		keeper_store_role(
			k, &next, has_lost ? "the other region was promoted later" : "the old side is fenced");
	}
}

static void keeper_join(struct keeper *k, json_t *origin)
{
	struct region_state next;
	struct js_error e;
	if (!region_check_empty(
		    k->regions, k->task->account, &k->state, auth_session_name(&k->task->client.session), &e)) {
		keeper_refuse_origin(k, e.text);
	} else if (keeper_begin_role(k, &next)) {
		next.role = REGION_FOLLOWING;
		next.id = reply_count(origin, "id");
		next.epoch = reply_count(origin, "epoch");
		next.is_joining = next.is_unplanned = false;
		next.fenced_by = next.contact_ns = 0;
		keeper_store_role(k, &next, "the stations are read-only here");
	}
}

/* A deposed leader of the origin's catalogue may still answer. After a recovery the index stays lower. */
static bool keeper_finds_stale(struct keeper *k, json_t *origin)
{
	uint64_t now = io_now_ns(keeper_io(k));
	if (reply_count(origin, "index") >= reply_count(k->origin, "index"))
		k->stale_since_ns = 0;
	else if (!k->stale_since_ns)
		k->stale_since_ns = now;
	return k->stale_since_ns && now - k->stale_since_ns < STALE_MAX_NS;
}

static void keeper_keep_description(struct keeper *k, json_t *origin)
{
	if (keeper_finds_stale(k, origin)) return;
	(void)json_object_del(k->origin, "missing"); /* the next leader there may not judge them */
	if (k->origin && reply_count(origin, "digest") == reply_count(k->origin, "digest"))
		(void)json_object_update_missing(origin, k->origin);
	else
		k->is_equal = false;
	if (!json_is_object(json_object_get(origin, "streams")) ||
		!json_is_object(json_object_get(origin, "schemas")) ||
		!json_is_object(json_object_get(origin, "users"))) {
		keeper_refuse_origin(k, "the answer of the other region is invalid");
		return;
	}
	json_decref(k->origin);
	k->origin = json_incref(origin);
	keeper_pass_soon(k);
}

static void keeper_on_description(struct keeper *k, json_t *origin)
{
	const struct region_state *s = &k->state;
	enum region_role role = region_role_parse(reply_slice(origin, "role"));
	uint64_t epoch = reply_count(origin, "epoch");
	bool is_fenced_by_other = role == REGION_FENCED && reply_count(origin, "fenced_by") != s->side;
	struct region_state next;
	if (s->owes_fence) {
		keeper_on_fence_answer(k, role, epoch);
	} else if (role != REGION_PRIMARY && (role != REGION_FENCED || s->is_joining)) {
		keeper_refuse_origin(k, "the other region is read-only itself: promote one of the two with --force");
	} else if (epoch < s->epoch) {
		keeper_refuse_origin(k, "this region was promoted later than the other: let that one follow this one");
	} else if (is_fenced_by_other) {
		keeper_refuse_origin(k, "a third region has taken over from the other one: follow that");
	} else if (s->is_joining) {
		keeper_join(k, origin);
	} else if (role == REGION_PRIMARY && epoch > s->epoch) {
		if (!keeper_begin_role(k, &next)) return;
		next.epoch = epoch;
		keeper_store_role(k, &next, "the other region was promoted again");
	} else {
		keeper_keep_description(k, origin);
	}
}

static void keeper_on_answer(struct region_call *q, struct slice answer)
{
	struct keeper *k = CONTAINER_OF(q, struct keeper, call);
	json_t *origin = region_json_load(answer);
	uint64_t id = reply_count(origin, "id");
	if (id && (!k->state.id || id == k->state.id) && reply_count(origin, "epoch") < INT64_MAX / 2) {
		buf_clear(&k->link_trouble);
		k->contact_ns = io_now_ns(keeper_io(k));
		k->contact_wall_ns = io_wall_ns(keeper_io(k));
		keeper_on_description(k, origin);
	} else {
		region_failure_print(&k->link_trouble, k->link, answer);
	}
	json_decref(origin);
}

static void keeper_call(struct keeper *k)
{
	const struct region_state *s = &k->state;
	bool fences = s->role == REGION_PROMOTING || s->owes_fence;
	if (s->url.n == 0 || k->call.link) return;
	if (!k->link) k->link = region_link_ref(k->regions, k->task->account, s);
	json_t *body = json_pack("{s:I,s:I,s:I,s:I,s:o}", "id", (json_int_t)s->id, "side", (json_int_t)s->side, "epoch",
		(json_int_t)s->epoch + (s->role == REGION_PROMOTING), "digest",
		(json_int_t)reply_count(k->origin, "digest"), "stations", globs_to_json(buf_slice(&s->stations)));
	if (!regions_level_refusal(k->regions)) reply_set(body, "takes_objects", json_true());
	if (s->role == REGION_PROMOTING) reply_set(body, "awaits_drain", json_true());
	reply_set(body, "missing", json_incref(k->missing));
	keeper_report_self(k, body);
	char *text = json_dumps(body, JSON_COMPACT);
	if (!region_call(k->link, &k->call, fences ? SLICE("FENCE") : SLICE("DESCRIBE"), slice_of_str(text)))
		region_failure_print(&k->link_trouble, k->link, SLICE_NULL);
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

json_t *keeper_report(const struct keeper *k, const struct station *s)
{
	const struct stream_report *r = map_get(&k->reports, station_stream_name(s));
	return r && reply_count(r->status, "group") == station_group(s) ? r->status : NULL;
}

void keeper_set_request(struct keeper *k, const struct station *s, const char *request)
{
	struct stream_report *r = map_get(&k->reports, station_stream_name(s));
	if (r && !r->request) r->request = request;
}

bool keeper_awaits_copier(const struct keeper *k, const struct station *s)
{
	const struct stream_report *r = map_get(&k->reports, station_stream_name(s));
	json_t *status = keeper_report(k, s);
	if (status && !reply_flag(status, "storing") && !reply_count(status, "revision")) return false;
	return io_now_ns(keeper_io(k)) - u64_max(k->started_ns, r ? r->answered_ns : 0) < REPORT_SILENCE_NS;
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
	r->answered_ns = io_now_ns(keeper_io(r->keeper));
	if (r->keeper->state.role == REGION_PROMOTING || r->keeper->awaits_flows) keeper_pass_soon(r->keeper);
}

/* The report of a writable stream does not change, once it has no stray consumers. */
static void keeper_ask_leader(struct keeper *k, const struct station *s)
{
	struct stream_report *r = map_get(&k->reports, station_stream_name(s));
	struct buf subject = { 0 };
	if (!r) {
		r = NEW(struct stream_report);
		*r = (struct stream_report) { .keeper = k, .call = { .done = report_done, .timeout_ns = REPORT_NS } };
		buf_append_slice(&r->name, station_stream_name(s));
		(void)map_put(&k->reports, r);
	}
	r->is_wanted = true;
	json_t *last = keeper_report(k, s);
	bool is_final = last && !reply_flag(last, "frozen") && !reply_flag(last, "has_strays") && !station_is_frozen(s);
	if (local_call_is_pending(&r->call) || (is_final && !r->request && !k->awaits_flows)) return;
	buf_printf(&subject, REGION_API "STREAM.%s", buf_str(&r->name));
	(void)!local_request(&k->task->client, &r->call,
		&(struct local_msg) { .subject = buf_slice(&subject), .payload = slice_of_str(r->request) });
	r->request = NULL;
	buf_deinit(&subject);
}

static void keeper_ask_leaders(struct keeper *k)
{
	size_t count, gone_count = 0;
	struct station **all = region_stations(k->task->stations, k->task->account, &count);
	struct stream_report *r, **gone = mem_alloc((k->reports.count + 1) * sizeof(struct stream_report *));
	for (size_t at = 0; (r = map_next(&k->reports, &at)) != NULL;) r->is_wanted = false;
	for (size_t i = 0; i < count; i++)
		if (station_is_frozen(all[i]) || station_is_in_region(k->regions, all[i], &k->state))
			keeper_ask_leader(k, all[i]);
	for (size_t at = 0; (r = map_next(&k->reports, &at)) != NULL;)
		if (!r->is_wanted) gone[gone_count++] = r;
	for (size_t i = 0; i < gone_count; i++) report_free(map_del(&k->reports, report_key(gone[i])));
	mem_free(gone);
	mem_free(all);
}

/* The positions of flows in their targets are not copied. So a batch that is written and not acknowledged when the streams
 * freeze would be written again by the other region. */
static bool keeper_has_running_flows(const struct keeper *k)
{
	if (io_now_ns(keeper_io(k)) - k->started_ns >= MILLIS(k->state.patience_ms)) return false;
	size_t count;
	mem_free(objects_list(k->regions->catalogue, SLICE(FLOW_KIND), k->task->account, &count));
	if (count == 0) return false;

	struct station **all = region_stations(k->task->stations, k->task->account, &count);
	bool has_running = false;
	for (size_t i = 0; i < count && !has_running; i++) {
		if (station_is_frozen(all[i]) || !station_is_in_region(k->regions, all[i], &k->state)) continue;
		json_t *report = keeper_report(k, all[i]);
		has_running = !report || reply_flag(report, "runs_flows");
	}
	mem_free(all);
	return has_running;
}

/* ---- a pass ---- */

static bool keeper_is_drained(const struct keeper *k)
{
	if (!k->is_equal || !reply_is(k->origin, "role", "fenced") || !reply_flag(k->origin, "settled") ||
		reply_count(k->origin, "epoch") != k->state.epoch + 1)
		return false;
	size_t count;
	struct station **all = region_stations(k->task->stations, k->task->account, &count);
	bool is_drained = true;
	for (size_t i = 0; i < count && !diag_fault(k->task->stations->diag, FAULT_bug_region_promotes_undrained);
		i++) {
		json_t *report = keeper_report(k, all[i]);
		if (station_is_frozen(all[i]))
			is_drained &=
				reply_flag(report, "drained") && reply_count(report, "revision") == k->state.revision;
	}
	mem_free(all);
	return is_drained;
}

static void keeper_try_promotion(struct keeper *k)
{
	const struct region_state *s = &k->state;
	uint64_t silent_ns = io_now_ns(keeper_io(k)) - u64_max(k->started_ns, k->contact_ns);
	bool is_drained = keeper_is_drained(k);
	struct region_state next;
	ASSERT(s->role == REGION_PROMOTING);
	ASSERT(!is_drained || k->change_count == 0);
	if (!is_drained && (!s->patience_ms || silent_ns < MILLIS(s->patience_ms))) return;
	if (!keeper_begin_role(k, &next)) return;
	region_take_over(&next, !is_drained, k->contact_wall_ns ? k->contact_wall_ns : (int64_t)s->contact_ns);
	keeper_store_role(k, &next,
		is_drained ? (keeper_copies_positions(k) ? "the old side is fenced, and nothing is missing"
							 : "the old side is fenced, and all its messages are here")
			   : "the old side does not answer; `thebes region status` names what may be missing");
}

static void keeper_log_trouble(struct keeper *k)
{
	struct slice now = buf_slice(k->link_trouble.n ? &k->link_trouble : &k->trouble);
	if (slice_eq(now, buf_slice(&k->logged)) ||
		(!k->contact_ns && io_now_ns(keeper_io(k)) - k->started_ns < REPORT_NS))
		return;
	keeper_log(k, now.n ? DIAG_WARN : DIAG_INFO, now.n ? now : SLICE("the trouble has ended"));
	buf_clear(&k->logged);
	buf_append_slice(&k->logged, now);
}

/* The task of an object that has changed stops a moment later, and must not act on the old role until then. */
static void keeper_pass(struct io_timer *t)
{
	struct keeper *k = CONTAINER_OF(t, struct keeper, pass_timer);
	const struct object *o =
		object_find(k->regions->catalogue, SLICE(REGION_KIND), k->task->account, k->task->name);
	ASSERT((k->change_count == 0) == list_is_empty(&k->changes));
	if (k->change_count || k->is_ending || !o || o->revision != k->state.revision) return;
	if (!catalogue_is_leader(k->regions->catalogue)) return;
	buf_clear(&k->trouble);
	k->is_equal = true;
	(void)json_array_clear(k->missing);
	if (k->origin) keeper_adjust_schemas(k);
	if (k->origin) keeper_adjust_users(k);
	keeper_adjust_objects(k);
	k->awaits_flows = k->awaits_flows && keeper_has_running_flows(k);
	if (k->awaits_flows)
		k->is_equal = false;
	else
		keeper_adjust_streams(k);
	keeper_adjust_kept_groups(k);
	if (k->is_equal && k->origin) k->equal_ns = k->contact_ns;
	if (k->state.role == REGION_PROMOTING) keeper_try_promotion(k);
	keeper_log_trouble(k);
}

static void keeper_on_timer(struct io_timer *t)
{
	struct keeper *k = CONTAINER_OF(t, struct keeper, timer);
	bool is_switching = k->state.role == REGION_PROMOTING || io_now_ns(keeper_io(k)) - k->started_ns < REPORT_NS;
	if (!auth_session_is_management(&k->task->client.session)) {
		task_pause(k->task, "its user is no management user any more: repeat the last `thebes region` command");
		return;
	}
	keeper_call(k);
	keeper_ask_leaders(k);
	keeper_pass_soon(k);
	io_timer_start(keeper_io(k), t,
		u64_max(is_switching ? TICK_SWITCHING_NS : TICK_NS, k->reports.count * TICK_EACH_STREAM_NS));
}

/* ---- life ---- */

void keeper_start(struct task *t, const struct object *object)
{
	struct keeper *k = t->state;
	*k = (struct keeper) { .task = t,
		.regions = regions_of(t),
		.call.done = keeper_on_answer,
		.schema_call.done = keeper_on_schema,
		.objects = { .call.done = keeper_on_object, .progress = json_object() },
		.missing = json_array(),
		.timer.fire = keeper_on_timer,
		.pass_timer.fire = keeper_pass,
		.started_ns = io_now_ns(t->stations->io) };
	list_init(&k->changes);
	map_init(&k->reports, t->stations->auth->seed, report_key);
	region_state_load(&k->state, k->regions->catalogue, object->account);
	k->awaits_flows = k->state.role == REGION_FENCED;
	if (k->state.role != REGION_NONE || k->state.is_joining) io_timer_start(keeper_io(k), &k->timer, 0);
}

void keeper_stop(struct task *t)
{
	struct keeper *k = t->state;
	struct stream_report *r;
	for (struct list *at; (at = list_pop_front(&k->changes)) != NULL;)
		CONTAINER_OF(at, struct keeper_change, link)->keeper = NULL;
	for (size_t at = 0; (r = map_next(&k->reports, &at)) != NULL;) report_free(r);
	map_deinit(&k->reports);
	io_timer_stop(keeper_io(k), &k->timer);
	io_timer_stop(keeper_io(k), &k->pass_timer);
	region_call_cancel(&k->call);
	region_call_cancel(&k->schema_call);
	region_call_cancel(&k->objects.call);
	json_decref(k->objects.progress);
	json_decref(k->missing);
	buf_deinit(&k->objects.putting);
	region_link_unref(k->link);
	region_state_deinit(&k->state);
	json_decref(k->origin);
	buf_deinit(&k->link_trouble);
	buf_deinit(&k->trouble);
	buf_deinit(&k->logged);
}
