/* SPDX-License-Identifier: Apache-2.0 */
/* The alerts of a node: their life, their status, and test messages. */
#include "alert_internal.h"

#include "thebes/api.h"
#include "thebes/api_run_as.h"
#include "thebes/dial.h"
#include "thebes/js_json.h"

enum { TESTS_MAX = 16 }; /* at a time, on one node */
#define TICK_NS SECONDS(1)
#define TEST_TIMEOUT_NS SECONDS(10)

/* ---- life ---- */

static void alerts_on_timer(struct io_timer *t)
{
	struct alerts *all = CONTAINER_OF(t, struct alerts, timer);
	if (all->needs_listing) {
		size_t count;
		mem_free(objects_list(all->parts.catalogue, SLICE(ALERT_KIND), SLICE_NULL, &count));
		all->has_any = count > 0;
		all->needs_listing = watch_sweep_states(all);
	}
	if (all->has_any)
		isolation_check(all);
	else
		isolation_end(all);
	if (all->has_any || all->needs_listing) io_timer_start(all->io, t, TICK_NS);
}

static void alerts_list_soon(struct alerts *all)
{
	all->needs_listing = true;
	io_timer_start(all->io, &all->timer, 0);
}

static void alerts_on_alert_changed(struct object_watch *w, const struct object *before, const struct object *after)
{
	if (!before || !after) alerts_list_soon(CONTAINER_OF(w, struct alerts, alert_watch));
}

/* The first state of an alert may be stored after the alert was deleted. */
static void alerts_on_state_changed(struct object_watch *w, const struct object *before, const struct object *after)
{
	if (!before && after) alerts_list_soon(CONTAINER_OF(w, struct alerts, state_watch));
}

struct alerts *alerts_new(const struct alerts_parts *parts)
{
	struct alerts *all = NEW(struct alerts);
	*all = (struct alerts) { .parts = *parts,
		.io = parts->stations->io,
		.diag = parts->stations->diag,
		.task_kind = watch_task_kind,
		.alert_watch = { .kind = ALERT_KIND, .changed = alerts_on_alert_changed },
		.state_watch = { .kind = ALERT_STATE_KIND, .changed = alerts_on_state_changed },
		.timer.fire = alerts_on_timer };
	list_init(&all->writes);
	list_init(&all->deliveries);
	list_init(&all->isolation.alarms);
	tasks_add_kind(parts->tasks, &all->task_kind);
	object_watch(parts->catalogue, &all->alert_watch);
	object_watch(parts->catalogue, &all->state_watch);
	alerts_list_soon(all);
	return all;
}

void alerts_close(struct alerts *all)
{
	if (!all || all->is_closed) return;
	ASSERT(all->check_count == 0);
	all->is_closed = true;
	all->parts.tasks = NULL;
	object_unwatch(&all->alert_watch);
	object_unwatch(&all->state_watch);
	io_timer_stop(all->io, &all->timer);
	isolation_end(all);
	deliveries_fail(all);
}

bool alerts_are_closed(const struct alerts *all) { return !all || !all->tls.is_loading; }

void alerts_free(struct alerts *all)
{
	if (!all) return;
	ASSERT(all->is_closed && list_is_empty(&all->deliveries));
	watch_writes_free(all);
	tls_context_unref(all->tls.context);
	tls_context_unref(all->tls.loaded);
	mem_free(all);
}

/* ---- status ---- */

/* Returns NULL until the task has this revision. */
static const struct task *alert_task(const struct alerts *all, const struct object *alert)
{
	if (all->is_closed) return NULL;
	const struct task *t = tasks_find(all->parts.tasks, ALERT_KIND, alert->account, alert->name, SLICE_NULL);
	return t && t->revision == alert->revision ? t : NULL;
}

/* Returns the problem of a running alert; empty if it has none. */
static struct slice watch_problem(const struct watch *w)
{
	const struct slice problems[] = { buf_slice(&w->sender.problem), buf_slice(&w->check_problem),
		buf_slice(&w->save_problem), slice_of_str(json_get_text(w->sender.state.fields, "failure")) };
	for (size_t i = 0; i < COUNT_OF(problems); i++)
		if (problems[i].n) return problems[i];
	return SLICE_NULL;
}

/* Returns the problem that shows before the first message; NULL if there is none. */
static const char *alert_obstacle(
	const struct alerts *all, const struct object *alert, const struct alert_definition *d)
{
	const struct net_outbound *policy = &all->parts.net->outbound;
	const struct auth *auth = all->parts.stations->auth;
	const struct account *account = auth_account(auth, alert->account);
	if (net_host_is_numeric(d->origin.host) ? !net_is_allowed(policy, d->origin.host)
						: policy->count == 0 && !policy->is_open_without_list)
		return "the server's setting outbound_allow does not allow the address of the target";
	if (d->triggers & (TRIGGER_BIT(disk) | TRIGGER_BIT(memory)) && account && !auth_is_operator(auth, account))
		return "only an alert of the system account sees disk and memory";
	return NULL;
}

static void status_set_problem(json_t *status, struct slice problem)
{
	enum { PROBLEM_BYTES_MAX = 600 };
	struct buf text = { 0 };
	buf_append_slice(&text, problem);
	if (text.n && !json_object_get(status, "trouble"))
		json_field_set(status, "trouble", alert_text_new(buf_str(&text), PROBLEM_BYTES_MAX));
	buf_deinit(&text);
}

static void status_add_state(json_t *status, const struct alert_state *state)
{
	json_t *conditions = json_array(), *condition;
	const char *id;
	json_object_foreach(alert_state_conditions(state), id, condition)(void)
		json_array_append_new(conditions, alert_state_condition_copy(condition));
	json_field_set(status, "conditions", conditions);
	json_field_set(status, "waiting",
		json_integer((json_int_t)alert_state_change_count(state) + (alert_state_message(state) != NULL)));
	json_field_set(status, "sent", json_integer(json_get_number(state->fields, "sent")));
	if (json_get_field(state->fields, "last_sent"))
		json_field_set(status, "last_sent", json_incref(json_get_field(state->fields, "last_sent")));
	status_set_problem(status, slice_of_str(json_get_text(state->fields, "failure")));
}

static void status_add_definition(json_t *status, const struct alerts *all, const struct object *alert)
{
	struct alert_definition d;
	struct js_error e;
	if (alert_definition_load(&d, alert, &e)) {
		json_field_set(status, "host", json_string(d.origin.host));
		json_field_set(status, "port", json_integer(d.origin.port));
		status_set_problem(status, slice_of_str(alert_obstacle(all, alert, &d)));
	}
	alert_definition_deinit(&d);
}

json_t *alert_status(const struct alerts *all, const struct object *alert)
{
	const struct task *t = alert_task(all, alert);
	const struct watch *w = t && t->phase == TASK_RUNNING ? t->state : NULL;
	const struct object *state =
		object_find(all->parts.catalogue, SLICE(ALERT_STATE_KIND), alert->account, alert->name);
	struct buf text = { 0 };
	buf_append_byte(&text, '{');
	object_print(&text, alert);
	buf_append_byte(&text, '}');
	json_t *status = js_json_load_reply(buf_slice(&text));
	buf_deinit(&text);
	bool is_paused = t && t->phase == TASK_PAUSED;
	if (is_paused) status_set_problem(status, buf_slice(&t->problem));
	if (object_is_on_standby(all->parts.tasks, alert)) {
		is_paused = true;
		json_field_set(status, "standby", json_true());
		status_set_problem(status, SLICE(STANDBY_TEXT));
	}
	status_add_definition(status, all, alert);
	api_owner_expiry_set(status, all->parts.stations->auth, alert);
	if (w && w->sender.state.fields) {
		status_set_problem(status, watch_problem(w));
		status_add_state(status, &w->sender.state);
	} else {
		struct alert_state stored;
		alert_state_init(&stored, alert, state ? state->json : SLICE_NULL);
		status_add_state(status, &stored);
		alert_state_deinit(&stored);
	}
	bool is_firing = json_array_size(json_object_get(status, "conditions")) > 0;
	json_field_set(status, "state", json_string(is_paused ? "paused" : is_firing ? "firing" : "ok"));
	return status;
}

struct alert_totals alerts_totals(const struct alerts *all)
{
	struct alert_totals totals = { 0 };
	if (!all) return totals;
	totals.states_unsaved = all->unsaved_count;
	if (all->is_closed || !all->has_any) return totals;
	size_t count;
	const struct object **alerts = objects_list(all->parts.catalogue, SLICE(ALERT_KIND), SLICE_NULL, &count);
	for (size_t i = 0; i < count; i++) {
		const struct task *t = alert_task(all, alerts[i]);
		if (!t || t->phase == TASK_IDLE) continue;
		const struct watch *w = t->phase == TASK_RUNNING ? t->state : NULL;
		totals.running++;
		totals.conditions += w ? json_object_size(alert_state_conditions(&w->sender.state)) : 0;
		totals.with_problem += !w || watch_problem(w).n > 0;
	}
	mem_free(alerts);
	return totals;
}

/* ---- test messages ---- */

static void alert_test_done(void *arg, const struct attempt *a)
{
	struct alert_test *t = arg;
	t->delivery = NULL;
	t->alerts->test_count--;
	t->done(t, *a->why ? a->why : NULL);
}

bool alert_test_start(struct alerts *all, const struct object *alert, struct alert_test *t, struct js_error *e)
{
	struct alert_definition d;
	ASSERT(!t->delivery);
	if (all->is_closed) return js_error_set(e, JS_UNAVAILABLE, NULL);
	if (all->test_count >= TESTS_MAX)
		return js_error_set(e, JS_ALERT_NOT_SENT, "%d other test messages are on their way", TESTS_MAX);
	if (alert_definition_load(&d, alert, e)) {
		json_t *message = alert_message_new(all, alert->account, alert->name);
		json_field_set(message, "type", json_string("alert.test"));
		json_field_set(json_object_get(message, "data"), "changes", json_array());
		t->alerts = all;
		t->delivery = delivery_start(all, &d, message, 0, TEST_TIMEOUT_NS, alert_test_done, t);
		all->test_count++;
		json_decref(message);
	}
	alert_definition_deinit(&d);
	return t->delivery != NULL;
}

void alert_test_cancel(struct alert_test *t)
{
	if (!t->delivery) return;
	delivery_cancel(t->delivery);
	t->delivery = NULL;
	t->alerts->test_count--;
}

static const struct api_key alerts_api_key = { "alerts" };
void alerts_attach(struct alerts *alerts, struct api *api) { api_attach(api, &alerts_api_key, alerts); }
struct alerts *alerts_of_api(const struct api *api) { return api_attached(api, &alerts_api_key); }
