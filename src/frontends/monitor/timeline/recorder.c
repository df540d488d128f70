/* SPDX-License-Identifier: Apache-2.0 */
/* Events must be noticed without help from lower layers, and survive a restart. This file has the rounds that look for
 * them, their file, and the report "timeline". */
#include "recorder.h"

#include "history_copies.h"
#include "thebes/history_file.h"
#include "thebes/io_access.h"

#define RUN_KEY "run"
enum { TIMELINE_FILE_BYTES_MAX = 3 * 1024 * 1024 };

int64_t recorder_stamp(struct recorder *r)
{
	const int64_t now_ns = io_wall_ns(r->monitor->io);
	const bool has_stood_still = now_ns <= r->stamp_ns && r->stamp_ns - now_ns < (int64_t)NS_PER_MS;
	r->stamp_ns = has_stood_still ? r->stamp_ns + 1 : now_ns;
	return r->stamp_ns;
}

void recorder_add(struct recorder *r, const json_t *event)
{
	/* What is pending beyond this size is not needed, because the next write replaces the file. */
	struct buf *pending = r->file.pending.n <= TIMELINE_PAGE_BYTES ? &r->file.pending : NULL;
	diag_count(r->diag, COUNTER_timeline_events);
	diag_add(r->diag, COUNTER_timeline_events_dropped, timeline_add(r->timeline, event, pending));
}

/* ---- the file ---- */

static void recorder_write(struct recorder *r)
{
	struct recorder_file *f = &r->file;
	if (f->is_busy || f->is_unread || (f->pending.n == 0 && !f->has_failed && !f->is_outdated)) return;
	if (f->is_outdated) f->bytes = 0;
	f->is_outdated = false;
	if (f->pending.n > TIMELINE_PAGE_BYTES || f->bytes + f->pending.n > TIMELINE_FILE_BYTES_MAX) f->bytes = 0;
	if (f->bytes)
		buf_append_slice(&f->writing, buf_slice(&f->pending));
	else
		timeline_encode(r->timeline, &f->writing);
	buf_deinit(&f->pending);
	f->is_busy = true;
	io_job_submit(r->monitor->io, IO_POOL_DISK, &f->job);
}

static void recorder_write_run(struct io_job *job)
{
	struct recorder_file *f = CONTAINER_OF(job, struct recorder_file, job);
	f->result = f->bytes ? history_file_write(job->io, f->path, f->bytes, buf_slice(&f->writing))
			     : history_file_replace(job->io, f->path, buf_slice(&f->writing));
}

static void recorder_write_done(struct io_job *job)
{
	struct recorder *r = CONTAINER_OF(job, struct recorder, file.job);
	struct recorder_file *f = &r->file;
	if (f->result != OK && !f->has_failed)
		diag_line(r->diag, DIAG_WARN,
			"history: cannot write %s: %s. New events stay in memory until it works; messages are not "
			"affected",
			f->path, err_text(f->result));
	f->has_failed = f->result != OK;
	diag_add(r->diag, COUNTER_timeline_write_failures, f->has_failed);
	f->bytes = f->has_failed ? 0 : f->bytes + f->writing.n;
	f->is_busy = false;
	buf_deinit(&f->writing);
	if (f->pending.n || f->is_outdated) recorder_write(r);
}

static void recorder_restore_event(void *arg, json_t *event)
{
	struct recorder *r = arg;
	r->was_running |= json_field_is(event, "kind", "node_started");
	conditions_restore(r, event);
}

static void recorder_read(struct recorder *r)
{
	struct buf content = { 0 };
	enum err e = history_file_read(r->monitor->io, r->file.path, 0, TIMELINE_FILE_BYTES_MAX, &content);
	r->file.is_unread = io_is_obstacle(e);
	if (r->file.is_unread)
		diag_line(r->diag, DIAG_WARN, "history: cannot read %s: %s. New events stay in memory until a restart",
			r->file.path, err_text(e));
	else if (e != OK && e != ERR_NOT_FOUND)
		diag_line(r->diag, DIAG_WARN, "history: cannot read %s: %s. The earlier events of this node are lost",
			r->file.path, err_text(e));
	timeline_decode(r->timeline, buf_slice(&content));
	timeline_each_last(r->timeline, recorder_restore_event, r);
	buf_deinit(&content);
}

void recorder_forget_account(struct monitor *m, struct slice account, int64_t until_ns)
{
	struct recorder *r = m->recorder;
	if (!r || r->is_closing) return;
	conditions_forget_account(r, account, until_ns);
	history_copies_forget_account(m, account, until_ns);
	r->file.is_outdated |= timeline_forget_account(r->timeline, account, until_ns);
	if (r->file.is_outdated) recorder_write(r);
}

/* ---- a round ---- */

static void recorder_end_round(struct report_gathering *g, json_t *nodes, json_t *missing)
{
	struct recorder *r = CONTAINER_OF(g, struct recorder, gathering);
	(void)missing;
	conditions_end_round(r, nodes);
	timeline_expire(r->timeline, io_wall_ns(r->monitor->io));
	recorder_write(r);
	io_timer_start(r->monitor->io, &r->timer, r->monitor->conf->history.interval_ns);
}

static void recorder_end_checkup(struct recorder *r)
{
	if (r->run.monitor) report_run_end(&r->run);
	r->run.monitor = NULL;
}

static void recorder_checkup_done(struct report_run *run)
{
	struct recorder *r = CONTAINER_OF(run, struct recorder, run);
	json_t *report = json_loadb((const char *)run->report.body.p, run->report.body.n, JSON_ALLOW_NUL, NULL);
	const json_t *findings = json_object_get(report, "findings");
	recorder_end_checkup(r);
	for (size_t i = 0; i < json_array_size(findings); i++)
		conditions_observe(r, event_of_finding(json_array_get(findings, i)));
	json_decref(report);
	recorder_observe_node(r);
	json_t *keys = conditions_led_elsewhere(r);
	if (json_array_size(keys))
		report_gather(r->api, &r->gathering, "timeline", json_pack("{s:O}", "conditions", keys));
	else
		recorder_end_round(&r->gathering, NULL, NULL);
	json_decref(keys);
}

static bool recorder_keep_report(struct report_run *run)
{
	(void)run;
	return true;
}

static json_t *recorder_begin_checkup(const struct monitor *m, const json_t *params, struct report *out)
{
	json_t *report = report_doctor(m, params, out);
	ASSERT(!report && out->rest);
	struct checkup *k = CONTAINER_OF(out->rest, struct checkup, rest);
	k->observer = &recorder_observer;
	k->observer_arg = m->recorder;
	k->hides_peers = true;
	return NULL;
}

static void recorder_on_timer(struct io_timer *t)
{
	static const struct report_row row = { "doctor", recorder_begin_checkup, REPORT_COMPACT, REPORT_NODES,
		REPORT_SMALL, false };
	struct recorder *r = CONTAINER_OF(t, struct recorder, timer);
	if (!r->monitor->is_accepting_clients) {
		io_timer_start(r->monitor->io, t, r->monitor->conf->history.interval_ns);
		return;
	}
	conditions_begin_round(r);
	r->run = (struct report_run) { .flush = recorder_keep_report, .done = recorder_checkup_done };
	report_run_start(&r->run, r->monitor, &row, NULL);
}

json_t *report_timeline(const struct monitor *m, const json_t *params, struct report *out)
{
	const json_t *keys = json_object_get(params, "conditions");
	(void)out;
	if (!m->recorder) return json_object();
	if (keys) return conditions_state_of(m->recorder, keys);

	json_t *page = timeline_page(m->recorder->timeline, params);
	json_field_set(page, "copies", history_copies_events(m, params));
	return page;
}

/* ---- life ---- */

static void recorder_add_run(struct recorder *r, const char *kind, const char *verb, const char *problem)
{
	json_t *event = event_of_kind(kind, problem ? "warning" : "info", json_string(RUN_KEY));
	put_i64(event, "ns", recorder_stamp(r));
	put_str(event, "node", r->monitor->server_name);
	event_set_line(event, "text", "node %s %s", r->monitor->server_name, verb);
	if (problem) put_str(event, "reason", problem);
	recorder_add(r, event);
	json_decref(event);
}

/* No job may be submitted before the loop runs. */
static void recorder_on_first_turn(struct io_timer *t)
{
	struct recorder *r = CONTAINER_OF(t, struct recorder, timer);
	recorder_write(r);
	t->fire = recorder_on_timer;
	io_timer_start(r->monitor->io, t, r->monitor->conf->history.interval_ns);
}

void recorder_open(struct monitor *m, struct api *api, struct diag *diag)
{
	if (!m->conf->history.enabled) return;
	struct recorder *r = m->recorder = NEW(struct recorder);
	*r = (struct recorder) { .monitor = m,
		.api = api,
		.diag = diag,
		.timeline = timeline_new(io_random_u64(m->io)),
		.timer.fire = recorder_on_first_turn,
		.gathering.done = recorder_end_round,
		.terms = json_object(),
		.file = { .job = { .run = recorder_write_run, .done = recorder_write_done },
			.path = history_file_path(m->conf->jetstream.store_dir, "events") } };
	conditions_init(r);
	recorder_read(r);
	recorder_add_run(r, "node_started", "has started",
		r->was_running ? "no shutdown was recorded: it may have crashed, been killed or lost power" : NULL);
	io_timer_start(m->io, &r->timer, 0);
	history_copies_open(m, api, r->timeline);
}

static void recorder_stop(struct recorder *r)
{
	r->is_closing = true;
	io_timer_stop(r->monitor->io, &r->timer);
	recorder_end_checkup(r);
	report_gather_cancel(&r->gathering);
	history_copies_free(r->monitor);
}

void recorder_close(struct monitor *m)
{
	if (!m->recorder || m->recorder->is_closing) return;
	recorder_stop(m->recorder);
	recorder_add_run(m->recorder, "node_stopped", "was shut down", NULL);
	recorder_write(m->recorder);
}

bool recorder_is_closed(const struct monitor *m) { return !m->recorder || !m->recorder->file.is_busy; }

void recorder_free(struct monitor *m)
{
	struct recorder *r = m->recorder;
	if (!r) return;
	if (!r->is_closing) recorder_stop(r);
	conditions_deinit(r);
	timeline_free(r->timeline);
	json_decref(r->terms);
	json_decref(r->earlier_terms);
	buf_deinit(&r->file.pending);
	buf_deinit(&r->file.writing);
	mem_free(r->file.path);
	mem_free(r);
	m->recorder = NULL;
}
