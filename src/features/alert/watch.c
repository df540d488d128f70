/* SPDX-License-Identifier: Apache-2.0 */
/* The task of an alert. It checks with the requests that its owner could send, so it sees no more than the owner. It
 * stores its state with an expected revision, which fences a former leader. */
#include "alert_internal.h"

#include <stdlib.h>

#include "thebes/js_json.h"
#include "thebes/log.h"
#include "thebes/api_secret_marks.h"
#include "thebes/region.h"

enum { CHECKS_MAX = 4 }; /* at a time, on one node */
#define REQUEST_TIMEOUT_NS SECONDS(10)
#define BUSY_PAUSE_NS MILLIS(50)
#define CHECK_PAUSE_FACTOR 3 /* the pause after a check is at least so many times as long as the check */

/* ---- the stored state ---- */

/* May outlive its task. */
struct state_write {
	struct list link; /* in alerts.writes */
	struct object_req req;
	struct watch *watch; /* borrowed; NULL: it has stopped, or this is a deletion */
	struct buf account, name;
};

static void state_write_free(struct state_write *x)
{
	list_remove(&x->link);
	buf_deinit(&x->account);
	buf_deinit(&x->name);
	mem_free(x);
}

void watch_writes_free(struct alerts *all)
{
	LIST_EACH_SAFE (at, &all->writes) state_write_free(CONTAINER_OF(at, struct state_write, link));
}

static struct state_write *state_write_find(const struct alerts *all, struct slice account, struct slice name)
{
	LIST_EACH (at, &all->writes) {
		struct state_write *x = CONTAINER_OF(at, struct state_write, link);
		if (slice_eq(buf_slice(&x->account), account) && slice_eq(buf_slice(&x->name), name)) return x;
	}
	return NULL;
}

/* An alert must be able to report a full or damaged store, so its messages do not wait for one. */
static void watch_on_written(struct watch *w, const struct object_req *r)
{
	bool is_fenced = r->result == ERR_NOT_LEADER || r->result == ERR_UNKNOWN_OUTCOME || r->result == ERR_CLOSED ||
			 (r->result == ERR_INVALID && r->error.id == JS_OBJECT_REVISION);
	if (is_fenced) {
		task_pause(w->task, "the leader of the catalogue changes");
		return;
	}
	buf_clear(&w->save_problem);
	if (r->result == OK) {
		w->state_revision = r->revision;
	} else {
		w->is_unsaved = true;
		w->sender.alerts->unsaved_count++;
		buf_printf(&w->save_problem, "its state cannot be stored, so a restart may repeat messages: %s",
			r->result == ERR_INVALID ? r->error.text : err_text(r->result));
	}
	alert_sender_saved(&w->sender);
}

static void state_write_done(struct object_req *r)
{
	struct state_write *x = CONTAINER_OF(r, struct state_write, req);
	const struct object_req result = *r;
	struct watch *w = x->watch;
	state_write_free(x);
	if (w) watch_on_written(w, &result);
}

static struct object_req *state_write_new(struct alerts *all, struct watch *w, const struct object_change *c)
{
	struct state_write *x = NEW(struct state_write);
	*x = (struct state_write) { .req.done = state_write_done, .watch = w };
	buf_append_slice(&x->account, c->account);
	buf_append_slice(&x->name, c->name);
	list_push_back(&all->writes, &x->link);
	return &x->req;
}

static bool watch_save(struct alert_sender *sender)
{
	struct watch *w = CONTAINER_OF(sender, struct watch, sender);
	w->is_unsaved = state_write_find(sender->alerts, w->task->account, w->task->name) != NULL; /* the disk hangs */
	if (w->is_unsaved || diag_fault(sender->alerts->diag, FAULT_bug_alert_state_unsaved)) return false;
	char *text = json_dumps(sender->state.fields, JSON_COMPACT);
	const struct object_change change = { .kind = SLICE(ALERT_STATE_KIND),
		.account = w->task->account,
		.name = w->task->name,
		.json = slice_of_str(text),
		.expected_revision = w->state_revision };
	object_put(sender->alerts->parts.catalogue, &change, state_write_new(sender->alerts, w, &change));
	free(text);
	return true;
}

/* Returns false while a write of an earlier task is in flight, or this task is about to stop. */
static bool watch_load(struct watch *w)
{
	const struct alerts *all = w->sender.alerts;
	const struct task *t = w->task;
	const struct object *alert = object_find(all->parts.catalogue, SLICE(ALERT_KIND), t->account, t->name);
	const struct object *state = object_find(all->parts.catalogue, SLICE(ALERT_STATE_KIND), t->account, t->name);
	if (!alert || alert->revision != t->revision || state_write_find(all, t->account, t->name)) return false;
	w->state_revision = state ? state->revision : 0;
	alert_state_init(&w->sender.state, alert, state ? state->json : SLICE_NULL);
	bool is_shared;
	const uint64_t epoch = region_epoch_of_object(all->parts.catalogue, alert, &is_shared);
	alert_state_set_epoch(&w->sender.state, epoch, is_shared);
	return true;
}

bool watch_sweep_states(struct alerts *all)
{
	struct catalogue *catalogue = all->parts.catalogue;
	size_t count, orphan_count = 0;
	const struct object **states = objects_list(catalogue, SLICE(ALERT_STATE_KIND), SLICE_NULL, &count);
	for (size_t i = 0; i < count; i++) {
		const struct object *s = states[i];
		const struct object_change change = {
			.kind = s->kind, .account = s->account, .name = s->name, .expected_revision = s->revision
		};
		if (object_find(catalogue, SLICE(ALERT_KIND), s->account, s->name)) continue;
		orphan_count++;
		if (catalogue_is_leader(catalogue) && !state_write_find(all, s->account, s->name))
			object_delete(catalogue, &change, state_write_new(all, NULL, &change));
	}
	mem_free(states);
	return orphan_count > 0;
}

/* ---- checks ---- */

static void watch_drop_answers(struct watch *w)
{
	for (enum source s = 0; s < SOURCE_COUNT; s++) {
		json_decref(w->answers.of[s]);
		w->answers.of[s] = NULL;
	}
}

static void watch_end_check(struct watch *w)
{
	struct alerts *all = w->sender.alerts;
	struct observation o;
	uint64_t check_ns = io_now_ns(all->io) - w->check_start_ns;
	all->check_count--;
	io_timer_start(all->io, &w->timer, u64_max(w->sender.definition.interval_ns, CHECK_PAUSE_FACTOR * check_ns));
	observation_init(&o);
	const char *problem = triggers_find(&o, &w->sender.definition, &w->answers);
	buf_clear(&w->check_problem);
	buf_append_slice(
		&w->check_problem, w->request_problem.n ? buf_slice(&w->request_problem) : slice_of_str(problem));
	buf_clear(&w->request_problem);
	watch_drop_answers(w);
	task_note_progress(w->task);
	w->sender.state.is_dirty |= w->is_unsaved;
	if (w->sender.is_saving && log_disk_hang(all->parts.stations->groups->log)) {
		w->sender.is_saving = false;
		all->unsaved_count++;
	}
	alert_sender_observe(&w->sender, &o);
	observation_deinit(&o);
}

static void watch_request_fail(struct watch_request *q, struct buf *why)
{
	struct watch *w = q->watch;
	diag_count(w->sender.alerts->diag, COUNTER_alert_checks_failed);
	json_decref(w->answers.of[q->source]);
	w->answers.of[q->source] = NULL;
	buf_deinit(&w->request_problem);
	w->request_problem = *why;
}

/* Returns false if no request is in flight, because the answer is complete or the owner lacks the right. */
static bool watch_request_send(struct watch_request *q, json_t *previous)
{
	struct watch *w = q->watch;
	json_t *body = NULL;
	const char *subject = source_request(q->source, &w->sender.definition, &w->answers, previous, &body);
	if (!subject) return false;
	char *text = json_dumps(body, JSON_COMPACT);
	const struct local_msg m = { .subject = slice_of_str(subject), .payload = slice_of_str(text) };
	enum err e = local_request(&w->task->client, &q->call, &m);
	if (e != OK) {
		struct buf why = { 0 };
		buf_append_str(&why, "its owner ");
		local_denial_print(&why, &w->task->client, m.subject);
		watch_request_fail(q, &why);
	}
	free(text);
	json_decref(body);
	return e == OK;
}

/* Appends the arrays of a later page to those of the first. */
static void answer_add_page(json_t **answer, json_t *page)
{
	const char *key;
	json_t *value;
	if (!*answer) {
		*answer = json_incref(page);
		return;
	}
	json_object_foreach(page, key, value)
	{
		if (json_is_array(value)) (void)json_array_extend(json_object_get(*answer, key), value);
	}
}

static void watch_request_done(struct local_call *call, enum err result, const struct local_msg *m)
{
	struct watch_request *q = CONTAINER_OF(call, struct watch_request, call);
	struct watch *w = q->watch;
	json_t *page = m ? js_json_load_reply(m->payload) : NULL;
	bool has_more = false;
	w->answers.wall_ns = io_wall_ns(w->sender.alerts->io);
	if (w->last_check_start_ns) w->answers.unchecked_ns = io_now_ns(w->sender.alerts->io) - w->last_check_start_ns;
	if (page && (!json_get_field(page, "error") || source_error_is_empty(page))) {
		answer_add_page(&w->answers.of[q->source], page);
		has_more = watch_request_send(q, page);
	} else {
		struct buf why = { 0 };
		buf_printf(&why, "its last check failed: %s",
			page ? json_get_text(page, "error.description")
			     : err_text(result == OK ? ERR_NOT_LEADER : result));
		watch_request_fail(q, &why);
	}
	json_decref(page);
	if (!has_more && --w->awaited_count == 0) watch_end_check(w);
}

static void watch_on_timer(struct io_timer *timer)
{
	struct watch *w = CONTAINER_OF(timer, struct watch, timer);
	struct alerts *all = w->sender.alerts;
	unsigned sources = 0;
	if (all->check_count >= CHECKS_MAX || (!w->sender.state.fields && !watch_load(w))) {
		io_timer_start(all->io, timer, BUSY_PAUSE_NS + io_random_u64(all->io) % BUSY_PAUSE_NS);
		return;
	}
	all->check_count++;
	w->last_check_start_ns = w->check_start_ns;
	w->check_start_ns = io_now_ns(all->io);
	for (enum trigger t = 0; t < TRIGGER_COUNT; t++)
		if (w->sender.definition.triggers >> t & 1) sources |= trigger_rows[t].sources;
	for (enum source s = 0; s < SOURCE_COUNT; s++)
		if (sources >> s & 1) w->awaited_count += watch_request_send(&w->requests[s], NULL);
	if (w->awaited_count == 0) watch_end_check(w);
}

/* ---- the task ---- */

static struct alerts *watch_alerts(const struct task *t)
{
	return CONTAINER_OF((void *)(uintptr_t)t->kind, struct alerts, task_kind);
}

static void watch_start(struct task *t, const struct object *alert)
{
	struct watch *w = t->state;
	struct alerts *all = watch_alerts(t);
	struct js_error e;
	*w = (struct watch) { .task = t,
		.timer.fire = watch_on_timer,
		.answers = { .account = t->account,
			.is_node_unnamed = !all->parts.conf->server_name,
			.had_members = json_object() } };
	for (enum source s = 0; s < SOURCE_COUNT; s++)
		w->requests[s] = (struct watch_request) { .call = { .done = watch_request_done,
								  .timeout_ns = REQUEST_TIMEOUT_NS },
			.watch = w,
			.source = s };
	if (!alert_sender_init(&w->sender, all, alert, &e)) {
		struct buf why = {};
		if (!missing_secrets_print(&why, alert)) buf_printf(&why, "this version cannot run it: %s", e.text);
		task_pause(t, "%s", buf_str(&why));
		buf_deinit(&why);
		return;
	}
	w->sender.save = watch_save;
	io_timer_start(all->io, &w->timer, 0);
}

static void watch_stop(struct task *t)
{
	struct watch *w = t->state;
	struct alerts *all = watch_alerts(t);
	struct state_write *x = state_write_find(all, t->account, t->name);
	if (x) x->watch = NULL;
	if (w->awaited_count) all->check_count--;
	io_timer_stop(all->io, &w->timer);
	alert_sender_deinit(&w->sender);
	watch_drop_answers(w);
	json_decref(w->answers.had_members);
	buf_deinit(&w->request_problem);
	buf_deinit(&w->check_problem);
	buf_deinit(&w->save_problem);
}

const struct task_kind watch_task_kind = {
	.object_kind = ALERT_KIND, .state_bytes = sizeof(struct watch), .start = watch_start, .stop = watch_stop
};
