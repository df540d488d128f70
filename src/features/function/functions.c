/* SPDX-License-Identifier: Apache-2.0 */
/* The functions of a node: which languages it can run, and what each function has done here. */
#include <jansson.h>

#include "function_internal.h"

#include "thebes/api.h"

#define SEARCH_INTERVAL_NS SECONDS(5)
enum { REPORT_LINES_BYTES_MAX = 100 * 1024 };

/* ---- are the runtimes installed? ---- */

struct runtime_search {
	struct io_job job;
	struct functions *all; /* borrowed */
	char *programs[FUNCTION_LANGUAGE_COUNT];
	bool is_missing[FUNCTION_LANGUAGE_COUNT];
};

static void search_run(struct io_job *job)
{
	struct runtime_search *s = CONTAINER_OF(job, struct runtime_search, job);
	for (size_t i = 0; i < FUNCTION_LANGUAGE_COUNT; i++) {
		struct io_file *file;
		s->is_missing[i] = io_file_open(job->io, s->programs[i], IO_OPEN_READ, &file) == ERR_NOT_FOUND;
		io_file_close(file);
	}
}

static void search_free(struct functions *all)
{
	for (size_t i = 0; all->search && i < FUNCTION_LANGUAGE_COUNT; i++) mem_free(all->search->programs[i]);
	mem_free(all->search);
	all->search = NULL;
}

static void search_done(struct io_job *job)
{
	struct functions *all = CONTAINER_OF(job, struct runtime_search, job)->all;
	memcpy(all->lacks_runtime, all->search->is_missing, sizeof all->lacks_runtime);
	search_free(all);
	if (!all->is_closed) io_timer_start(all->io, &all->search_timer, SEARCH_INTERVAL_NS);
}

static void search_timer_fire(struct io_timer *t)
{
	struct functions *all = CONTAINER_OF(t, struct functions, search_timer);
	if (all->search || !all->parts.conf->functions.enabled) return;
	all->search = NEW(struct runtime_search);
	*all->search = (struct runtime_search) { .job = { .run = search_run, .done = search_done }, .all = all };
	for (enum function_language i = 0; i < FUNCTION_LANGUAGE_COUNT; i++)
		all->search->programs[i] = mem_strdup(function_program(all->parts.conf, i));
	io_job_submit(all->io, IO_POOL_CPU, &all->search->job);
}

static const char *functions_obstacle(const struct functions *all)
{
	const struct conf *conf = all->parts.conf;
	if (!conf->functions.enabled) return "functions are off: the operator sets `functions { enabled: true }`";
	if (conf->require_landlock && !worker_has_landlock())
		return "the kernel does not offer Landlock, which keeps functions from the server's files: the "
		       "operator "
		       "enables it (Linux 5.13 or later), or sets `require_landlock: false`";
	return all->is_closed ? "the server is stopping" : NULL;
}

bool functions_are_usable(const struct functions *all, struct js_error *e)
{
	if (!all) return js_error_set(e, JS_UNAVAILABLE, NULL);
	const char *obstacle = functions_obstacle(all);
	return !obstacle ||
	       js_error_set(e, JS_FUNCTION_UNAVAILABLE, "on node %s, %s", all->parts.server_name, obstacle);
}

/* ---- records ---- */

static struct slice record_key(const void *item) { return buf_slice(&((const struct function_record *)item)->key); }

static void record_key_print(struct buf *to, struct slice account, struct slice name)
{
	buf_printf(to, "%.*s %.*s", SLICE_FMT(name), SLICE_FMT(account));
}

static struct function_record *record_find(const struct functions *all, struct slice account, struct slice name)
{
	struct buf key = { 0 };
	record_key_print(&key, account, name);
	struct function_record *record = map_get(&all->records, buf_slice(&key));
	buf_deinit(&key);
	return record;
}

struct function_record *function_record_of(struct functions *all, const struct function_code *code)
{
	struct slice account = buf_slice(&code->account), name = buf_slice(&code->name);
	struct function_record *record = record_find(all, account, name);
	if (record || !object_find(all->parts.catalogue, SLICE(FUNCTION_KIND), account, name)) return record;
	record = NEW(struct function_record);
	record_key_print(&record->key, account, name);
	(void)map_put(&all->records, record);
	return record;
}

static void record_free(struct function_record *record)
{
	worker_log_deinit(&record->log);
	buf_deinit(&record->key);
	mem_free(record);
}

static void function_changed(struct object_watch *w, const struct object *before, const struct object *after)
{
	struct functions *all = CONTAINER_OF(w, struct functions, watch);
	if (!before) return;
	functions_retire(all, before->account, before->name);
	if (after && after->first_revision == before->first_revision) return;
	struct function_record *record = record_find(all, before->account, before->name);
	if (record) record_free(map_del(&all->records, buf_slice(&record->key)));
}

/* ---- the report ---- */

static json_t *report_problems(const struct functions *all)
{
	json_t *problems = json_object();
	const char *obstacle = functions_obstacle(all);
	struct buf text = { 0 };
	for (enum function_language i = 0; i < FUNCTION_LANGUAGE_COUNT; i++) {
		buf_clear(&text);
		if (obstacle)
			buf_append_str(&text, obstacle);
		else if (all->lacks_runtime[i])
			function_runtime_print_missing(&text, i, function_program(all->parts.conf, i));
		if (text.n) (void)json_object_set_new(problems, function_language_name(i), json_string(buf_str(&text)));
	}
	buf_deinit(&text);
	return problems;
}

/* Returns the latest lines that fit, the oldest first. */
static json_t *report_lines(const struct worker_log *log)
{
	json_t *lines = json_array();
	size_t bytes = 0;
	for (size_t i = WORKER_LOG_LINES_MAX; i > 0 && bytes < REPORT_LINES_BYTES_MAX; i--) {
		const struct worker_line *line = worker_log_at(log, i - 1);
		if (!line) continue;
		bytes += strlen(line->text);
		(void)json_array_insert_new(
			lines, 0, json_pack("{s:I,s:s}", "ns", (json_int_t)line->wall_ns, "text", line->text));
	}
	return lines;
}

static json_t *report_counts(
	const struct functions *all, const struct function_record *r, struct slice account, struct slice name)
{
	json_int_t processes = 0;
	LIST_EACH (at, &all->processes) {
		const struct function_code *code = CONTAINER_OF(at, struct function_process, link)->code;
		processes += slice_eq(buf_slice(&code->account), account) && slice_eq(buf_slice(&code->name), name);
	}
	return json_pack("{s:I,s:I,s:I,s:I,s:I,s:I,s:I}", "messages", (json_int_t)r->messages, "outputs",
		(json_int_t)r->outputs, "dropped", (json_int_t)r->dropped, "failed", (json_int_t)r->failed, "crashes",
		(json_int_t)r->crashes, "busy_ns", (json_int_t)r->busy_ns, "processes", processes);
}

json_t *functions_report(const struct functions *all, struct slice account, struct slice name, bool has_lines)
{
	if (!all) return json_object();
	json_t *report = json_pack("{s:o}", "problems", report_problems(all));
	const struct function_record *record = record_find(all, account, name);
	if (record && has_lines)
		(void)json_object_set_new(report, "lines", report_lines(&record->log));
	else if (record)
		(void)json_object_set_new(report, "counts", report_counts(all, record, account, name));
	return report;
}

/* ---- lifecycle ---- */

struct functions *functions_new(const struct functions_parts *parts)
{
	struct functions *all = NEW(struct functions);
	*all = (struct functions) { .parts = *parts,
		.io = parts->workers->io,
		.diag = parts->workers->diag,
		.dispatch.run = functions_dispatch,
		.watch = { .kind = FUNCTION_KIND, .changed = function_changed },
		.search_timer.fire = search_timer_fire };
	list_init(&all->jobs);
	list_init(&all->processes);
	map_init(&all->records, 0, record_key); /* only managing users choose the keys */
	object_watch(parts->catalogue, &all->watch);
	functions_reload(all);
	return all;
}

void functions_reload(struct functions *all)
{
	if (!all || all->is_closed) return;
	functions_retire(all, SLICE_NULL, SLICE_NULL);
	if (!all->parts.conf->functions.enabled) return;
	io_timer_start(all->io, &all->search_timer, 0);
	if (worker_has_landlock()) return;
	diag_line(all->diag, DIAG_WARN, "The kernel does not offer Landlock, so %s",
		all->parts.conf->require_landlock ? "functions are refused (see require_landlock)"
						  : "functions can read every file of the server's user");
}

void functions_close(struct functions *all)
{
	if (!all || all->is_closed) return;
	all->is_closed = true;
	object_unwatch(&all->watch);
	io_timer_stop(all->io, &all->search_timer);
	while (!list_is_empty(&all->jobs)) function_job_cancel(CONTAINER_OF(all->jobs.next, struct function_job, link));
	while (!list_is_empty(&all->processes))
		function_process_free(CONTAINER_OF(all->processes.next, struct function_process, link));
	list_remove_if_linked(&all->dispatch.link);
}

uint64_t functions_worker_count(const struct functions *all) { return all ? all->parts.workers->count : 0; }
uint64_t functions_worker_bytes(const struct functions *all)
{
	return all ? workers_resident_bytes(all->parts.workers) : 0;
}
bool functions_are_closed(const struct functions *all) { return !all || !all->search; }

void functions_free(struct functions *all)
{
	struct function_record *record;
	if (!all) return;
	ASSERT(all->is_closed);
	search_free(all);
	for (size_t at = 0; (record = map_next(&all->records, &at)) != NULL;) record_free(record);
	map_deinit(&all->records);
	mem_free(all);
}

static const struct api_key functions_api_key = { "functions" };
void functions_attach(struct functions *functions, struct api *api) { api_attach(api, &functions_api_key, functions); }
struct functions *functions_of_api(const struct api *api) { return api_attached(api, &functions_api_key); }
