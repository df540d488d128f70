/* SPDX-License-Identifier: Apache-2.0 */
/* Every node has a struct task for each object and stream, and runs those that it leads. A timer looks for changes of
 * the catalogue and of leaders; it is off while there are no tasks. */
#include "pump_internal.h"

#include "thebes/auth_accounts.h"
#include "thebes/auth_oidc.h"
#include "thebes/js_json.h"
#include "thebes/json.h"
#include "thebes/auth_requests.h"
#include "thebes/base/command_words.h"
#include "thebes/local_owner.h"
#include "thebes/membership.h"

#define CHECK_NS MILLIS(100)
#define PAUSE_NS SECONDS(1)
#define SWEEP_NS SECONDS(1)
#define SWEEP_MAX_NS SECONDS(300)

struct watched_kind {
	struct list link;
	const struct task_kind *kind; /* borrowed */
	struct tasks *tasks;          /* borrowed */
	struct object_watch watch;
};

struct tasks {
	struct stations *stations;
	struct catalogue *catalogue;
	const struct membership *membership;
	standby_fn *is_on_standby; /* may be NULL */
	struct list kinds;         /* of struct watched_kind (owned) */
	struct map by_key;         /* of struct task (owned) */
	struct io_timer timer, sweep_timer;
	uint64_t sweep_delay_ns;
	uint64_t listed_revision; /* of the stations, when the tasks were made from its objects */
	size_t pump_count;
	bool has_objects, needs_listing;
};

static struct slice task_key(const void *item) { return buf_slice(&((const struct task *)item)->key); }

static void task_key_print(
	struct buf *b, const char *kind, struct slice account, struct slice name, struct slice stream)
{
	const struct slice parts[] = { slice_of_str(kind), account, name, stream };
	for (size_t i = 0; i < COUNT_OF(parts); i++) {
		buf_append_slice(b, parts[i]);
		buf_append_byte(b, 0);
	}
}

/* ---- one task ---- */

static void task_enter(struct task *t, enum task_phase to)
{
	static const bool is_allowed[][TASK_PAUSED + 1] = {
		[TASK_IDLE] = { [TASK_RUNNING] = true, [TASK_PAUSED] = true },
		[TASK_RUNNING] = { [TASK_IDLE] = true, [TASK_PAUSED] = true },
		[TASK_PAUSED] = { [TASK_IDLE] = true },
	};
	ASSERT(is_allowed[t->phase][to]);
	bool was_running = t->phase == TASK_RUNNING;
	t->phase = to;
	t->is_in_batch = false;
	if (to == TASK_PAUSED) t->resume_at_ns = io_now_ns(t->stations->io) + PAUSE_NS;
	if (!was_running) return;
	local_close(&t->client);
	t->kind->stop(t);
}

static void task_log(const struct task *t, enum diag_level level, const char *event, struct slice why)
{
	struct buf clean = { 0 };
	buf_append_clean(&clean, why);
	diag_line(t->stations->diag, level, "%s %.*s of account %.*s%s%.*s %s%s", t->kind->object_kind,
		SLICE_FMT(t->name), SLICE_FMT(t->account), t->stream.n ? ", stream " : "", SLICE_FMT(t->stream), event,
		buf_str(&clean));
	buf_deinit(&clean);
}

/* Takes over `why`. */
static void task_enter_pause(struct task *t, struct buf *why, bool is_of_user)
{
	if (!slice_eq(buf_slice(why), buf_slice(&t->problem))) task_log(t, DIAG_WARN, "is paused: ", buf_slice(why));
	if (t->problem.n == 0) t->problem_since_ns = io_now_ns(t->stations->io);
	buf_deinit(&t->problem);
	t->problem = *why;
	t->is_problem_of_user = is_of_user;
	task_enter(t, TASK_PAUSED);
}

void task_pause(struct task *t, const char *format, ...)
{
	struct buf why = { 0 };
	va_list ap;
	if (t->phase != TASK_RUNNING) return;
	va_start(ap, format);
	buf_vprintf(&why, format, ap);
	va_end(ap);
	task_enter_pause(t, &why, false);
}

void task_pause_denied(struct task *t, struct slice subject)
{
	struct buf why = { 0 };
	if (t->phase != TASK_RUNNING) return;
	buf_printf(&why, "user %.*s ", SLICE_FMT(auth_session_name(&t->client.session)));
	local_denial_print(&why, &t->client, subject);
	task_enter_pause(t, &why, true);
}

void task_pause_for_user(struct task *t, const char *why)
{
	struct buf text = {};
	if (t->phase != TASK_RUNNING) return;
	buf_append_str(&text, why);
	task_enter_pause(t, &text, true);
}

void task_note_progress(struct task *t)
{
	if (t->problem.n) task_log(t, DIAG_INFO, "runs again", SLICE_NULL);
	buf_clear(&t->problem);
}

void task_set_in_batch(struct task *t, bool is_in_batch)
{
	ASSERT(t->phase == TASK_RUNNING && t->stream.n > 0);
	t->is_in_batch = is_in_batch;
}

static bool task_may_finish(const struct task *t)
{
	const struct station *s = t->is_in_batch ? stations_find(t->stations, t->account, t->stream) : NULL;
	return s && !stream_catalogue_config(station_stream(s))->frozen_settings &&
	       io_now_ns(t->stations->io) - t->standby_since_ns < TASK_FINISH_NS;
}

/* Returns 0 unless this node leads. */
static uint64_t task_leader_term(const struct task *t)
{
	if (t->is_on_standby && !task_may_finish(t)) return 0;
	if (t->stream.n == 0) return catalogue_is_leader(t->tasks->catalogue);
	const struct station *s = stations_find(t->stations, t->account, t->stream);
	if (!s || !stream_is_leader(station_stream(s)) || (t->tasks->membership && !station_is_trusted(s))) return 0;
	if (t->kind->needs_writable && stream_catalogue_config(station_stream(s))->frozen_settings) return 0;
	return stream_leader_term(station_stream(s));
}

static uint64_t task_group(const struct task *t)
{
	const struct station *s = t->stream.n ? stations_find(t->stations, t->account, t->stream) : NULL;
	return s ? station_group(s) : 0;
}

/* A stream that is created again has another group, whose terms begin anew. */
static bool task_still_leads(const struct task *t)
{
	return task_leader_term(t) == t->term && task_group(t) == t->group;
}

struct station *task_station(const struct task *t)
{
	ASSERT(t->phase == TASK_RUNNING && t->stream.n > 0);
	return task_still_leads(t) ? stations_find(t->stations, t->account, t->stream) : NULL;
}

static void task_on_user_gone(struct local_client *c)
{
	task_pause_denied(CONTAINER_OF(c, struct task, client), SLICE_NULL);
}

static void task_start_for_stream(struct task *t)
{
	struct station *s = stations_find(t->stations, t->account, t->stream);
	local_open_as_server(&t->client, t->stations->locals, station_account(s));
	memset(t->state, 0, t->kind->state_bytes);
	task_enter(t, TASK_RUNNING);
	t->kind->start(t, NULL);
}

static void task_print_missing_owner(struct buf *why, const struct task *t, const struct object *o)
{
	json_t *fields = js_json_load(o->json, &(struct js_error) { 0 });
	const struct slice name = principal_name(o->changed_by);
	if (json_object_get(fields, "run_as")) {
		buf_printf(why,
			"its user \"%.*s\" does not exist, or is a new user of that name: name one with --run-as",
			SLICE_FMT(name));
	} else if (auth_is_oidc_user(t->stations->auth, o->changed_by)) {
		buf_printf(why,
			"the login of its user \"%.*s\" has ended: it continues when that user logs in again with the "
			"role "
			"%.*s, or when a management user names a stored user with --run-as",
			SLICE_FMT(name), SLICE_FMT(principal_tag(o->changed_by)));
	} else {
		buf_printf(why, "the user \"%.*s\", who changed it last, cannot log in: save it again as another user",
			SLICE_FMT(name));
		if (strcmp(t->kind->object_kind, "flow") == 0)
			buf_printf(why, ", with `thebes flow resume %s%.*s`", options_end(t->name), SLICE_FMT(t->name));
	}
	json_decref(fields);
}

static bool task_open_client(struct task *t, struct account *account, struct slice owner)
{
	const bool is_by_name = t->kind->has_owner_by_name && principal_tag(owner).n == 0;
	return (is_by_name ? local_open_as_user : local_open_as_owner)(&t->client, t->stations->locals, account, owner);
}

static void task_start(struct task *t)
{
	if (t->kind->stream_revision) {
		task_start_for_stream(t);
		return;
	}
	const struct object *o =
		object_find(t->tasks->catalogue, slice_of_str(t->kind->object_kind), t->account, t->name);
	struct account *account = auth_account_load(t->stations->auth, t->account);
	ASSERT(o && o->revision == t->revision && t->term);
	if (!account || !account->is_configured || !task_open_client(t, account, o->changed_by)) {
		struct buf why = { 0 };
		task_print_missing_owner(&why, t, o);
		task_enter_pause(t, &why, true);
		return;
	}
	memset(t->state, 0, t->kind->state_bytes);
	task_enter(t, TASK_RUNNING);
	t->kind->start(t, o);
}

/* A node that has just started may lead a stream before it knows that the object was changed or deleted. */
static void task_check(struct task *t)
{
	const struct membership *membership = t->tasks->membership;
	bool is_due = t->phase == TASK_PAUSED && io_now_ns(t->stations->io) >= t->resume_at_ns;
	if (t->phase != TASK_IDLE && (is_due || !task_still_leads(t))) task_enter(t, TASK_IDLE);
	if (t->phase != TASK_IDLE) return;
	t->term = task_leader_term(t);
	t->group = task_group(t);
	if (!t->term) buf_clear(&t->problem);
	if (t->term && (!membership || membership_is_current(membership))) task_start(t);
}

static void task_free(struct task *t)
{
	if (t->phase != TASK_IDLE) task_enter(t, TASK_IDLE);
	buf_deinit(&t->key);
	buf_deinit(&t->problem);
	mem_free(t->state);
	mem_free(t);
}

/* ---- from objects to tasks ---- */

/* Takes over `key`. */
static struct task *task_new(struct tasks *tasks, const struct task_kind *kind, struct buf *key)
{
	struct task *t = NEW(struct task);
	*t = (struct task) { .kind = kind,
		.stations = tasks->stations,
		.client.on_end = task_on_user_gone,
		.state = mem_zalloc(kind->state_bytes + 1),
		.tasks = tasks,
		.key = *key };
	*key = (struct buf) { 0 };
	struct slice rest = slice_from(task_key(t), strlen(kind->object_kind) + 1);
	struct slice *const parts[] = { &t->account, &t->name, &t->stream };
	for (size_t i = 0; i < COUNT_OF(parts); i++) {
		*parts[i] = slice_first(rest, (size_t)slice_find(rest, 0));
		rest = slice_from(rest, parts[i]->n + 1);
	}
	map_put(&tasks->by_key, t);
	return t;
}

static void tasks_want(struct tasks *tasks, const struct task_kind *kind, const struct object *o, struct slice stream)
{
	struct buf key = { 0 };
	task_key_print(&key, kind->object_kind, o->account, o->name, stream);
	struct task *t = map_get(&tasks->by_key, buf_slice(&key));
	if (!t) t = task_new(tasks, kind, &key);
	if (t->revision != o->revision && t->phase != TASK_IDLE) task_enter(t, TASK_IDLE);
	t->revision = o->revision;
	t->is_wanted = true;
	if (!t->is_on_standby) t->standby_since_ns = io_now_ns(tasks->stations->io);
	t->is_on_standby = !kind->stream_revision && object_is_on_standby(tasks, o);
	buf_deinit(&key);
}

static void tasks_list_kind(struct tasks *tasks, const struct task_kind *kind)
{
	size_t count;
	struct buf names = { 0 };
	const struct object **objects =
		objects_list(tasks->catalogue, slice_of_str(kind->object_kind), SLICE_NULL, &count);
	for (size_t i = 0; i < count; i++, buf_clear(&names)) {
		if (kind->streams)
			kind->streams(tasks->stations, objects[i], &names);
		else
			tasks_want(tasks, kind, objects[i], SLICE_NULL);
		struct slice rest = buf_slice(&names);
		for (ptrdiff_t end; (end = slice_find(rest, '\n')) >= 0; rest = slice_from(rest, (size_t)end + 1))
			if (end > 0) tasks_want(tasks, kind, objects[i], slice_first(rest, (size_t)end));
	}
	tasks->has_objects |= count > 0;
	buf_deinit(&names);
	mem_free(objects);
}

static void tasks_list_streams(struct tasks *tasks, const struct task_kind *kind)
{
	const struct station *s;
	for (size_t at = 0; (s = map_next(&tasks->stations->copying, &at)) != NULL;) {
		const struct object stand_in = { .account = station_account(s)->name,
			.name = station_stream_name(s),
			.revision = kind->stream_revision(s) };
		tasks_want(tasks, kind, &stand_in, stand_in.name);
		tasks->has_objects = true;
	}
}

static void tasks_list(struct tasks *tasks)
{
	struct task *t, **unwanted = mem_alloc((tasks->by_key.count + 1) * sizeof(struct task *));
	size_t count = 0;
	tasks->listed_revision = stations_revision(tasks->stations, tasks->catalogue);
	tasks->needs_listing = tasks->has_objects = false;
	for (size_t at = 0; (t = map_next(&tasks->by_key, &at)) != NULL;) t->is_wanted = false;
	LIST_EACH (at, &tasks->kinds) {
		const struct task_kind *kind = CONTAINER_OF(at, struct watched_kind, link)->kind;
		if (kind->stream_revision)
			tasks_list_streams(tasks, kind);
		else
			tasks_list_kind(tasks, kind);
	}
	for (size_t at = 0; (t = map_next(&tasks->by_key, &at)) != NULL;)
		if (!t->is_wanted) unwanted[count++] = t;
	for (size_t i = 0; i < count; i++) task_free(map_del(&tasks->by_key, task_key(unwanted[i])));
	mem_free(unwanted);
}

static void tasks_on_timer(struct io_timer *timer)
{
	struct tasks *tasks = CONTAINER_OF(timer, struct tasks, timer);
	struct task *t;
	if (tasks->needs_listing || tasks->listed_revision != stations_revision(tasks->stations, tasks->catalogue))
		tasks_list(tasks);
	if (tasks->has_objects) io_timer_start(tasks->stations->io, timer, CHECK_NS);
	for (size_t at = 0; !tasks->needs_listing && (t = map_next(&tasks->by_key, &at)) != NULL;) task_check(t);
}

/* Slows down and ends on a node without pumps. A replica may apply the record of a consumer long after its object is gone. */
static void tasks_sweep(struct io_timer *timer)
{
	struct tasks *tasks = CONTAINER_OF(timer, struct tasks, sweep_timer);
	bool is_current = !tasks->membership || membership_is_current(tasks->membership);
	if (tasks->needs_listing ||
		(tasks->has_objects && tasks->listed_revision != stations_revision(tasks->stations, tasks->catalogue)))
		tasks_list(tasks);
	bool has_pumps = !is_current || pumps_sweep(tasks, tasks->stations, tasks->catalogue);
	tasks->sweep_delay_ns = has_pumps || !tasks->sweep_delay_ns ? SWEEP_NS : 2 * tasks->sweep_delay_ns;
	if (tasks->sweep_delay_ns < SWEEP_MAX_NS) io_timer_start(tasks->stations->io, timer, tasks->sweep_delay_ns);
}

size_t *tasks_pump_count(struct tasks *tasks) { return &tasks->pump_count; }

uint64_t tasks_catalogue_index(const struct tasks *tasks) { return catalogue_index(tasks->catalogue); }

bool tasks_are_behind(const struct tasks *tasks, uint64_t index)
{
	return tasks->membership && catalogue_index(tasks->catalogue) < index;
}

bool tasks_may_read(const struct tasks *tasks, const struct object *o, const struct station *s)
{
	const struct slice stream = station_stream_name(s);
	if (station_is_restoring(s)) return true;
	LIST_EACH (at, &tasks->kinds) {
		const struct task_kind *kind = CONTAINER_OF(at, struct watched_kind, link)->kind;
		if (!slice_eq(o->kind, slice_of_str(kind->object_kind))) continue;
		if (tasks_find(tasks, kind->object_kind, o->account, o->name, stream)) return true;
		if (kind->names_stream && kind->names_stream(o, stream)) return true;
	}
	return false;
}

static void tasks_list_soon(struct tasks *tasks)
{
	tasks->needs_listing = true;
	io_timer_start(tasks->stations->io, &tasks->timer, 0);
}

static void tasks_on_object_changed(struct object_watch *w, const struct object *before, const struct object *after)
{
	struct tasks *tasks = CONTAINER_OF(w, struct watched_kind, watch)->tasks;
	(void)after;
	tasks_list_soon(tasks);
	if (!before) return;
	tasks->sweep_delay_ns = 0;
	io_timer_start(tasks->stations->io, &tasks->sweep_timer, 0);
}

static void tasks_on_copying(struct stations *stations) { tasks_list_soon(stations->tasks); }

/* ---- life ---- */

struct tasks *tasks_new(struct stations *stations, struct catalogue *catalogue, const struct membership *membership)
{
	struct tasks *tasks = NEW(struct tasks);
	*tasks = (struct tasks) {
		.stations = stations, .catalogue = catalogue, .membership = membership, .timer.fire = tasks_on_timer
	};
	tasks->sweep_timer.fire = tasks_sweep;
	io_timer_start(stations->io, &tasks->sweep_timer, SWEEP_NS);
	list_init(&tasks->kinds);
	map_init(&tasks->by_key, stations->auth->seed, task_key);
	stations->tasks = tasks;
	stations->on_copying = tasks_on_copying;
	return tasks;
}

void tasks_add_kind(struct tasks *tasks, const struct task_kind *kind)
{
	ASSERT(kind->start && kind->stop);
	ASSERT(kind->stream_revision || object_kind_find(tasks->catalogue, slice_of_str(kind->object_kind)));
	struct watched_kind *k = NEW(struct watched_kind);
	*k = (struct watched_kind) {
		.kind = kind, .tasks = tasks, .watch = { .kind = kind->object_kind, .changed = tasks_on_object_changed }
	};
	list_push_back(&tasks->kinds, &k->link);
	if (!kind->stream_revision) object_watch(tasks->catalogue, &k->watch);
	tasks_list_soon(tasks);
}

void tasks_set_standby(struct tasks *tasks, standby_fn *fn) { tasks->is_on_standby = fn; }

/* The tasks follow the catalogue only after a moment, so it is read here. */
bool tasks_are_finishing(const struct tasks *tasks, struct slice account, struct slice stream)
{
	const struct task *t;
	for (size_t at = 0; (t = map_next(&tasks->by_key, &at)) != NULL;) {
		if (t->phase != TASK_RUNNING || !slice_eq(t->stream, stream) || !slice_eq(t->account, account))
			continue;
		const struct object *o =
			object_find(tasks->catalogue, slice_of_str(t->kind->object_kind), account, t->name);
		if (o && !t->kind->stream_revision && object_is_on_standby(tasks, o)) return true;
	}
	return false;
}

bool object_is_on_standby(const struct tasks *tasks, const struct object *object)
{
	return tasks && tasks->is_on_standby && tasks->is_on_standby(tasks->catalogue, object);
}

void tasks_free(struct tasks *tasks)
{
	struct task *t;
	if (!tasks) return;
	tasks->stations->tasks = NULL;
	tasks->stations->on_copying = NULL;
	io_timer_stop(tasks->stations->io, &tasks->timer);
	io_timer_stop(tasks->stations->io, &tasks->sweep_timer);
	for (size_t at = 0; (t = map_next(&tasks->by_key, &at)) != NULL;) task_free(t);
	map_deinit(&tasks->by_key);
	for (struct list *at; (at = list_pop_front(&tasks->kinds)) != NULL;) {
		struct watched_kind *k = CONTAINER_OF(at, struct watched_kind, link);
		if (!k->kind->stream_revision) object_unwatch(&k->watch);
		mem_free(k);
	}
	mem_free(tasks);
}

const struct task *tasks_find(const struct tasks *tasks, const char *object_kind, struct slice account,
	struct slice name, struct slice stream)
{
	struct buf key = { 0 };
	task_key_print(&key, object_kind, account, name, stream);
	const struct task *t = map_get(&tasks->by_key, buf_slice(&key));
	buf_deinit(&key);
	return t;
}
