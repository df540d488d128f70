/* SPDX-License-Identifier: Apache-2.0 */
/* One process of a function, and the job that it runs.
 *
 * A runner sends its results every 20 ms, and each such frame renews the deadline. So after a crash or a timeout the
 * culprit is one of several messages. A new process then continues carefully, with a frame for each message, and only the
 * message at which that one ends too fails. If memory was short, the new process also runs alone, because the message may
 * fit without its neighbours. */
#include <stdio.h>

#include "frames.h"
#include "function_internal.h"

#define IDLE_MAX_NS SECONDS(60)
#define LOAD_MIN_NS SECONDS(5)      /* imports may take longer than a message */
#define MEMORY_BYTES_MIN (64 * MIB) /* as for functions.max_memory */
#define FLUSH_SLACK_NS MILLIS(50)   /* for the earlier messages whose results the runner holds back */
enum {
	BATCH_BYTES = 1024 * 1024,             /* no further message is added to a batch of this size */
	FRAME_MORE_BYTES = 512 * 1024,         /* besides the largest result */
	BATCH_OUTPUT_BYTES = 32 * 1024 * 1024, /* a runner ends its batch long before */
	PRINTS_PER_S_MAX = 1000,
	REASON_BYTES_MAX = 500,
	/* A process that was killed from outside says little about its message, unless that happens again and again. */
	KILLS_MAX = 5,
	CRASHES_MAX = 2,
};

static struct function_process *process_of(struct worker *w)
{
	return CONTAINER_OF(w, struct function_process, worker);
}
static bool process_is_trial(const struct function_process *p) { return p->flow.n == 0; }
static const struct conf *process_conf(const struct function_process *p) { return p->all->parts.conf; }

/* Returns NULL if the work of the process is not recorded. */
static struct function_record *process_record(struct function_process *p)
{
	return process_is_trial(p) ? NULL : function_record_of(p->all, p->code);
}

/* Returns the code whose source the readers of the job's texts may not see, or NULL. */
static const struct function_code *process_hidden_code(const struct function_process *p)
{
	return p->job && p->job->hides_source ? p->code : NULL;
}

static void process_print(struct function_process *p, struct slice text)
{
	uint64_t now_ns = io_now_ns(p->all->io);
	if (now_ns >= p->print_window_ns) {
		p->print_window_ns = now_ns + SECONDS(1);
		p->print_count = 0;
	}
	if (p->print_count >= PRINTS_PER_S_MAX) return;
	struct buf valid = { 0 };
	function_text_print(&valid, slice_first(text, (size_t)16 * WORKER_LINE_BYTES_MAX), process_hidden_code(p));
	for (size_t i = 0; i <= valid.n; i++) p->print_count += i == valid.n || valid.p[i] == '\n';
	struct function_record *record = process_record(p);
	if (record) worker_log_add(&record->log, io_wall_ns(p->all->io), buf_slice(&valid));
	if (p->job) p->job->ops->on_print(p->job, buf_slice(&valid));
	buf_deinit(&valid);
}

/* ---- the end of a job ---- */

static void job_detach(struct function_process *p)
{
	if (p->job) {
		p->job->process = NULL;
		p->job->all = NULL;
	}
	p->job = NULL;
	io_defer(p->all->io, &p->all->dispatch);
}

void function_process_free(struct function_process *p)
{
	job_detach(p);
	bucket_lookup_cancel(&p->lookup);
	worker_stop(&p->worker);
	io_timer_stop(p->all->io, &p->idle_timer);
	list_remove(&p->link);
	function_code_unref(p->code);
	buf_deinit(&p->flow);
	buf_deinit(&p->bucket);
	mem_free(p);
}

static void process_idle_fire(struct io_timer *t)
{
	function_process_free(CONTAINER_OF(t, struct function_process, idle_timer));
}

/* A thread runs on while the process is idle, so the process ends when the thread's time is over. */
static uint64_t process_idle_ns(const struct function_process *p)
{
	uint64_t now_ns = io_now_ns(p->all->io);
	return p->thread_end_ns ? u64_min(p->thread_end_ns - u64_min(p->thread_end_ns, now_ns), IDLE_MAX_NS)
				: IDLE_MAX_NS;
}

static void process_end_job(struct function_process *p)
{
	struct function_job *job = p->job;
	(void)worker_set_deadline(&p->worker, 0);
	job_detach(p);
	p->phase = PROCESS_IDLE;
	list_remove(&p->link);
	list_push_back(&p->all->processes, &p->link);
	uint64_t idle_ns = process_idle_ns(p);
	p->is_outdated = p->is_outdated || idle_ns == 0;
	p->worker.is_idle = true;
	p->worker.runs_alone = false;
	io_timer_start(p->all->io, &p->idle_timer, idle_ns);
	job->ops->on_end(job, FUNCTION_DONE, "");
}

/* Frees the process. A job that has results is done, and meets the problem again with its next message. */
static printf_like(3, 4) void process_abort(struct function_process *p, enum function_end how, const char *format, ...)
{
	struct function_job *job = p->job;
	struct buf why = { 0 };
	va_list args;
	va_start(args, format);
	buf_vprintf(&why, format, args);
	va_end(args);
	function_process_free(p);
	job->ops->on_end(job, job->done_count ? FUNCTION_DONE : how, buf_str(&why));
	buf_deinit(&why);
}

/* ---- results ---- */

static void process_report(struct function_process *p, struct function_record *record, const struct function_result *r)
{
	struct function_job *job = p->job;
	size_t index = job->done_count++;
	ASSERT(index < job->count);
	job->crashes = 0;
	p->lookup_count = 0;
	for (size_t i = 0; i < r->count; i++) {
		p->batch_output_bytes += sizeof r->outputs[i] + r->outputs[i].header.n + r->outputs[i].payload.n;
		job->ops->on_output(job, index, &r->outputs[i]);
	}
	if (r->has_failed) {
		struct buf reason = { 0 };
		function_text_print(&reason, slice_first(r->reason, REASON_BYTES_MAX), process_hidden_code(p));
		job->ops->on_failure(job, index, buf_slice(&reason));
		buf_deinit(&reason);
	}
	if (!record) return;
	record->messages++;
	record->outputs += r->count;
	record->failed += r->has_failed;
	record->dropped += !r->has_failed && r->count == 0;
	diag_count(p->all->diag, COUNTER_function_messages);
	diag_add(p->all->diag, COUNTER_function_outputs, r->count);
	diag_add(p->all->diag, COUNTER_function_failures, r->has_failed);
}

static void process_note_busy(struct function_process *p)
{
	uint64_t now_ns = io_now_ns(p->all->io), ns = now_ns - p->batch_start_ns;
	struct function_record *record = process_record(p);
	p->batch_start_ns = now_ns;
	p->job->busy_ns += ns;
	if (record) record->busy_ns += ns;
}

static void process_renew_deadline(struct function_process *p)
{
	(void)worker_set_deadline(&p->worker, process_conf(p)->functions.timeout_ns + FLUSH_SLACK_NS);
}

/* The runner checks only the sum of the outputs, against the server's limit. `reason` gets the text of the failure. */
static void result_check_sizes(struct function_result *r, size_t bytes_max, struct buf *reason)
{
	for (size_t i = 0; i < r->count; i++) {
		size_t bytes = r->outputs[i].header.n + r->outputs[i].payload.n;
		if (bytes <= bytes_max) continue;
		buf_printf(reason, "a result has %zu bytes with its headers; the account's limit is %zu (max_payload)",
			bytes, bytes_max);
		r->has_failed = true;
		r->reason = buf_slice(reason);
		r->count = 0;
	}
}

/* Returns false if the frame is malformed. */
static bool process_take_results(struct function_process *p, struct slice body, bool is_last)
{
	struct function_job *job = p->job;
	struct function_record *record = process_record(p);
	struct function_result result;
	if (body.n == 0) return false;
	while (body.n > 0) {
		if (job->done_count == p->batch_end || p->batch_output_bytes > BATCH_OUTPUT_BYTES) return false;
		if (!function_result_take(&body, job->msgs[job->done_count].header, p->output_bytes_max, &result))
			return false;
		struct buf reason = { 0 };
		result_check_sizes(&result, job->msg_bytes_max, &reason);
		process_report(p, record, &result);
		buf_deinit(&reason);
	}
	worker_note_progress(&p->worker);
	process_note_busy(p);
	if (is_last)
		process_end_job(p);
	else
		process_renew_deadline(p);
	return true;
}

/* ---- lookups: the deadline stands still meanwhile ---- */

static void process_lookup_done(struct bucket_lookup *l, const struct slice *value, const char *problem)
{
	struct function_process *p = CONTAINER_OF(l, struct function_process, lookup);
	ASSERT(p->phase == PROCESS_LOOKING_UP);
	if (problem) {
		process_abort(p, FUNCTION_BLOCKED, "%s", problem);
		return;
	}
	p->phase = PROCESS_BUSY;
	worker_send(&p->worker, value ? FRAME_VALUE : FRAME_NO_VALUE, value ? *value : SLICE_NULL);
	(void)worker_set_deadline(&p->worker, u64_max(p->time_left_ns, 1));
}

static bool process_look_up(struct function_process *p, struct slice key)
{
	/* A runner that asks without reading the answers would fill the server's memory. */
	bool is_behind = worker_unsent_bytes(&p->worker) > BATCH_BYTES + 2 * p->output_bytes_max;
	if (p->bucket.n == 0 || p->lookup_count++ >= FUNCTION_LOOKUPS_MAX || is_behind) return false;
	p->phase = PROCESS_LOOKING_UP;
	p->time_left_ns = worker_set_deadline(&p->worker, 0);
	diag_count(p->all->diag, COUNTER_function_lookups);
	bucket_lookup_start(&p->lookup, p->job->client, p->job->bucket, key);
	return true;
}

/* ---- loading, and batches ---- */

static void process_send_batch(struct function_process *p)
{
	const struct function_job *job = p->job;
	struct buf b = { 0 };
	ASSERT(job->done_count < job->count);
	buf_append_le32(&b, (job->is_careful ? BATCH_IS_CAREFUL : 0) | (job->bucket.n ? BATCH_HAS_BUCKET : 0));
	frame_append_text(&b, job->inputs.n ? job->inputs : SLICE("{}"));
	size_t count_at = b.n;
	buf_append_le32(&b, 0);
	p->batch_end = job->done_count;
	do {
		frame_append_text(&b, job->msgs[p->batch_end].header);
		frame_append_text(&b, job->msgs[p->batch_end].payload);
	} while (++p->batch_end < job->count && b.n < BATCH_BYTES);
	le32_put(b.p + count_at, (uint32_t)(p->batch_end - job->done_count));
	p->phase = PROCESS_BUSY;
	p->lookup_count = 0;
	p->batch_output_bytes = 0;
	p->batch_start_ns = io_now_ns(p->all->io);
	worker_send(&p->worker, FRAME_BATCH, buf_slice(&b));
	process_renew_deadline(p);
	buf_deinit(&b);
}

static uint64_t process_load_ns(const struct function_process *p)
{
	return u64_max(process_conf(p)->functions.timeout_ns, LOAD_MIN_NS);
}

static void process_on_ready(struct worker *w)
{
	struct function_process *p = process_of(w);
	struct buf b = { 0 }, file = { 0 };
	buf_printf(&file, "%.*s%s", SLICE_FMT(p->code->name), function_runtime_of(p->code->language)->extension);
	buf_append_le32(&b, FLOW_OUTPUTS_MAX);
	buf_append_le32(&b, (uint32_t)p->output_bytes_max);
	buf_append_le32(&b, FUNCTION_LOOKUPS_MAX);
	frame_append_text(&b, buf_slice(&file));
	frame_append_text(&b, buf_slice(&p->code->source));
	worker_send(w, FRAME_LOAD, buf_slice(&b));
	(void)worker_set_deadline(w, process_load_ns(p));
	buf_deinit(&b);
	buf_deinit(&file);
}

static void process_start(struct function_process *p)
{
	const struct conf *conf = process_conf(p);
	char memory[U64_TEXT_MAX + 1] = "";
	uint64_t allowed = p->all->parts.workers->memory.allowed_bytes;
	p->memory_bytes =
		u64_min(conf->functions.memory_bytes, allowed ? u64_max(allowed, MEMORY_BYTES_MIN) : UINT64_MAX);
	(void)u64_text(memory, p->memory_bytes);
	const char *const args[] = { function_language_name(p->code->language),
		function_program(conf, p->code->language), memory,
		conf->functions.allow_network ? "network" : "no-network",
		conf->require_landlock ? "landlock" : "landlock-if-offered", buf_str(&p->code->name) };
	p->phase = PROCESS_LOADING;
	p->is_out_of_memory = false;
	p->thread_end_ns = 0;
	p->output_bytes_max = conf->max_payload_bytes;
	p->worker.frame_bytes_max = p->output_bytes_max + FRAME_MORE_BYTES;
	worker_start(&p->worker, "function", args, COUNT_OF(args));
}

/* ---- crashes ---- */

static void end_describe(struct buf *to, const struct function_process *p, enum worker_end how, const char *why)
{
	const struct conf *conf = process_conf(p);
	if (how == WORKER_TIMED_OUT) {
		buf_append_str(to, "the function took longer than ");
		duration_print(
			to, (int64_t)(p->phase == PROCESS_LOADING ? process_load_ns(p) : conf->functions.timeout_ns));
	} else if (p->is_out_of_memory) {
		buf_printf(to, "the function needed more than %llu MiB of memory%s",
			(unsigned long long)(p->memory_bytes / MIB),
			p->memory_bytes < conf->functions.memory_bytes
				? ", which is all that the node's limit leaves for workers"
				: "");
	} else {
		buf_printf(to, "the function failed: %s", why);
	}
}

static bool job_has_culprit(const struct function_process *p, enum worker_end how)
{
	if (process_is_trial(p)) return true;
	if (!p->job->is_careful || (how == WORKER_TOO_LARGE && !p->worker.runs_alone)) return false;
	return how == WORKER_TIMED_OUT || ++p->job->crashes >= (how == WORKER_KILLED ? KILLS_MAX : CRASHES_MAX);
}

static void process_recover(struct function_process *p, enum worker_end how, struct slice reason)
{
	struct function_job *job = p->job;
	struct function_record *record = process_record(p);
	process_note_busy(p);
	if (record) {
		record->crashes++;
		worker_log_add(&record->log, io_wall_ns(p->all->io), reason);
	}
	if (job->done_count < p->batch_end && job_has_culprit(p, how)) {
		process_report(p, record, &(struct function_result) { .has_failed = true, .reason = reason });
	} else if (job->done_count < p->batch_end) {
		job->is_careful = true;
		p->worker.runs_alone |= how == WORKER_TOO_LARGE;
		process_start(p);
		return;
	}
	process_abort(p, FUNCTION_DONE, "%.*s", SLICE_FMT(reason));
}

static void process_on_end(struct worker *w, enum worker_end how, const char *why)
{
	struct function_process *p = process_of(w);
	struct buf reason = { 0 };
	bucket_lookup_cancel(&p->lookup);
	end_describe(&reason, p, how, why);
	if (!p->job)
		function_process_free(p);
	else if (p->phase != PROCESS_LOADING && how != WORKER_DISPLACED)
		process_recover(p, how, buf_slice(&reason));
	else if (how == WORKER_UNFIT || how == WORKER_KILLED || how == WORKER_DISPLACED)
		process_abort(p, FUNCTION_BLOCKED, "on node %s, %s", p->all->parts.server_name, why);
	else
		process_abort(p, FUNCTION_NOT_LOADED, "while it was loaded, %s", buf_str(&reason));
	buf_deinit(&reason);
}

/* ---- frames ---- */

static void process_refuse_code(struct function_process *p, struct slice text)
{
	struct buf reason = { 0 };
	text = slice_first(text, REASON_BYTES_MAX);
	if (process_hidden_code(p))
		function_load_error_print(&reason, text, p->code);
	else
		function_text_print(&reason, text, NULL);
	process_abort(p, FUNCTION_NOT_LOADED, "%s", buf_str(&reason));
	buf_deinit(&reason);
}

static void process_note_thread(struct function_process *p)
{
	if (!p->thread_end_ns) p->thread_end_ns = io_now_ns(p->all->io) + process_conf(p)->functions.timeout_ns;
}

/* Returns false if the frame is malformed or out of turn. */
static bool process_take_frame(struct function_process *p, uint8_t type, struct slice body)
{
	if (p->phase == PROCESS_BUSY && (type == FRAME_RESULTS || type == FRAME_LAST))
		return process_take_results(p, body, type == FRAME_LAST);
	if (p->phase == PROCESS_BUSY && type == FRAME_LOOKUP) return process_look_up(p, body);
	if (type == FRAME_PRINT)
		process_print(p, body);
	else if (type == FRAME_THREAD && p->job)
		process_note_thread(p);
	else if (p->phase == PROCESS_LOADING && type == FRAME_NOT_LOADED)
		process_refuse_code(p, body);
	else if (p->phase == PROCESS_LOADING && type == FRAME_LOADED && p->job->count == 0)
		process_end_job(p);
	else if (p->phase == PROCESS_LOADING && type == FRAME_LOADED)
		process_send_batch(p);
	else
		return false;
	return true;
}

static void process_on_frame(struct worker *w, uint8_t type, struct slice body)
{
	if (process_take_frame(process_of(w), type, body)) return;
	worker_stop(w);
	process_on_end(w, WORKER_CRASHED, "the process sent an invalid answer");
}

/* Both runners, and Node.js itself, print these words before they exit for lack of memory. */
static void process_on_line(struct worker *w, struct slice line)
{
	static const char *const signs[] = { "out of memory", " OOM", "std::bad_alloc" };
	struct function_process *p = process_of(w);
	/* Node.js before 24 prints this for --jitless, and later ones refuse the option that prevents it. */
	if (slice_has_prefix(line, SLICE("Warning: disabling flag --expose_wasm"))) return;
	for (size_t i = 0; i < COUNT_OF(signs); i++)
		if (memmem(line.p, line.n, signs[i], strlen(signs[i]))) p->is_out_of_memory = true;
	process_print(p, line);
}

void function_process_new(struct functions *all, struct function_job *job)
{
	static const struct worker_ops ops = { .on_ready = process_on_ready,
		.on_frame = process_on_frame,
		.on_end = process_on_end,
		.on_line = process_on_line };
	struct function_process *p = NEW(struct function_process);
	*p = (struct function_process) { .all = all,
		.code = job->code,
		.flow_revision = job->flow_revision,
		.job = job,
		.worker = { .ops = &ops,
			.all = all->parts.workers,
			.account = buf_slice(&job->code->account),
			.may_yield = true },
		.lookup.done = process_lookup_done,
		.idle_timer.fire = process_idle_fire,
		.is_outdated = job->flow.n == 0 };
	p->code->refs++;
	buf_append_slice(&p->flow, job->flow);
	buf_append_slice(&p->bucket, job->bucket);
	list_push_back(&all->processes, &p->link);
	job->process = p;
	process_start(p);
}

void function_process_run(struct function_process *p, struct function_job *job)
{
	ASSERT(p->phase == PROCESS_IDLE && !p->job && !job->process);
	io_timer_stop(p->all->io, &p->idle_timer);
	p->worker.is_idle = false;
	p->job = job;
	job->process = p;
	process_send_batch(p);
}
