/* SPDX-License-Identifier: Apache-2.0 */
/* Checks a request, runs its steps, and keeps its calls. */
#include "job.h"

#define CONFLICT_PAUSE_NS MILLIS(50)

struct job_call {
	struct operation_call call;
	struct list link; /* in station_job.queued or sent */
	unsigned item;
	job_answer_fn *done;
	const char *page_key; /* static; NULL: the answer is no list */
	json_t *pages;        /* owned: the items so far */
};

static const struct {
	const char *subject;
	job_step *const *steps;
} requests[] = {
#define STATION_REQUEST(name, subject, type, steps, links) { subject, steps },
#include "thebes/operations.def"
};

const char *station_request_subject(enum station_request request) { return requests[request].subject; }

/* ---- errors ---- */

json_t *station_error_new(enum js_error_id id, const char *text)
{
	struct js_error e;
	(void)(text ? js_error_set(&e, id, "%s", text) : js_error_set(&e, id, NULL));
	json_t *description = json_string(e.text); /* NULL if it was cut inside a character */
	return json_pack("{s:{s:i,s:i,s:o}}", "error", "code", (int)js_error_http(id), "err_code",
		(int)js_error_code(id), "description", description ? description : json_string("the request failed"));
}

static bool job_has_failed(const struct station_job *job) { return json_object_get(job->result, "error") != NULL; }

bool job_check(struct station_job *job, json_t *answer, const char *step)
{
	json_t *error = json_object_get(answer, "error");
	if (!error || job_has_failed(job)) return !error;
	json_field_set(job->result, "error", json_incref(error));
	if (step) json_field_set(job->result, "failed_step", json_string(step));
	return false;
}

void job_fail(struct station_job *job, enum js_error_id id, const char *format, ...)
{
	struct buf text = { 0 };
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&text, format, ap);
	va_end(ap);
	json_t *answer = station_error_new(id, text.n || id == JS_STATION_NOT_FOUND ? buf_str(&text) : NULL);
	(void)job_check(job, answer, NULL);
	json_decref(answer);
	buf_deinit(&text);
}

void job_check_batches(struct station_job *job, json_t *wanted, json_t *answer)
{
	if ((json_get_flag(wanted, "allow_atomic") && !json_get_flag(answer, "config.allow_atomic")) ||
		(json_get_flag(wanted, "allow_batched") && !json_get_flag(answer, "config.allow_batched")))
		job_fail(job, JS_STATION_REQUEST,
			"stream %s has the other settings, but no batches: it existed without them, or the server has "
			"none",
			json_get_text(answer, "config.name"));
}

void job_count_change(struct station_job *job)
{
	json_field_set(job->result, "changed_partitions",
		json_integer(json_get_number(job->result, "changed_partitions") + 1));
}

/* ---- parts ---- */

struct job_part *job_add_part(struct station_job *job, const char *stream, json_t *info)
{
	unsigned n = job->part_count++;
	if ((n & (n - 1)) == 0) job->parts = mem_realloc(job->parts, (2 * (size_t)n + 1) * sizeof *job->parts);
	job->parts[n] = (struct job_part) { .stream = mem_strdup(stream), .info = json_incref(info) };
	return &job->parts[n];
}

void job_partition_name(struct buf *b, const struct station_job *job, unsigned number)
{
	station_name_internal(b, slice_of_str(json_get_text(job->request, "station")), number);
}

void job_add_partition(struct station_job *job, unsigned number, json_t *info)
{
	struct buf stream = { 0 };
	job_partition_name(&stream, job, number);
	(void)job_add_part(job, buf_str(&stream), info);
	buf_deinit(&stream);
}

json_t *job_part_names_new(const struct station_job *job)
{
	json_t *infos = json_array();
	for (unsigned i = 0; i < job->part_count; i++)
		(void)json_array_append_new(infos, json_pack("{s:{s:s}}", "config", "name", job->parts[i].stream));
	return infos;
}

void job_drop_parts(struct station_job *job)
{
	while (job->part_count > 0) {
		struct job_part *p = &job->parts[--job->part_count];
		json_t *owned[] = { p->info, p->group, p->guard, p->consumers, p->config, p->stages,
			p->unacknowledged };
		for (size_t i = 0; i < COUNT_OF(owned); i++) json_decref(owned[i]);
		mem_free(p->stream);
	}
}

/* ---- calls ---- */

static struct job_call *call_queue(
	struct station_job *job, unsigned item, job_answer_fn *done, const char *format, va_list ap) printf_like(4, 0);

static struct job_call *call_queue(
	struct station_job *job, unsigned item, job_answer_fn *done, const char *format, va_list ap)
{
	struct job_call *c = NEW(struct job_call);
	c->item = item;
	c->done = done;
	buf_vprintf(&c->call.subject, format, ap);
	list_push_back(&job->queued, &c->link);
	return c;
}

void job_call(struct station_job *job, unsigned item, json_t *body, job_answer_fn *done, const char *format, ...)
{
	va_list ap;
	va_start(ap, format);
	call_queue(job, item, done, format, ap)->call.body = body;
	va_end(ap);
}

void job_call_again(struct station_job *job, unsigned item, job_answer_fn *done, const char *format, ...)
{
	va_list ap;
	va_start(ap, format);
	call_queue(job, item, done, format, ap)->call.delay_ns = CONFLICT_PAUSE_NS;
	va_end(ap);
}

void job_delay_last_call(struct station_job *job)
{
	ASSERT(!list_is_empty(&job->queued));
	CONTAINER_OF(job->queued.prev, struct job_call, link)->call.delay_ns = CONFLICT_PAUSE_NS;
}

void job_prolong_last_call(struct station_job *job, uint64_t wait_ns)
{
	ASSERT(!list_is_empty(&job->queued));
	CONTAINER_OF(job->queued.prev, struct job_call, link)->call.wait_ns = wait_ns;
}

void job_call_pages(
	struct station_job *job, unsigned item, const char *key, job_answer_fn *done, const char *format, ...)
{
	va_list ap;
	va_start(ap, format);
	struct job_call *c = call_queue(job, item, done, format, ap);
	va_end(ap);
	c->page_key = key;
	c->pages = json_array();
	c->call.body = json_pack("{s:i}", "offset", 0);
}

static void calls_free(struct list *calls)
{
	for (struct list *node; (node = list_pop_front(calls)) != NULL;) {
		struct job_call *c = CONTAINER_OF(node, struct job_call, link);
		buf_deinit(&c->call.subject);
		json_decref(c->call.body);
		json_decref(c->pages);
		mem_free(c);
	}
}

/* Returns true if the call now requests the next page. */
static bool call_take_page(struct job_call *c, json_t *answer)
{
	json_t *page = json_object_get(answer, c->page_key);
	(void)json_array_extend(c->pages, page);
	json_int_t count = (json_int_t)json_array_size(c->pages);
	bool has_more = json_array_size(page) > 0 && count < json_get_number(answer, "total");
	json_field_set(c->call.body, "offset", json_integer(count));
	json_field_set(answer, c->page_key, json_incref(c->pages));
	return has_more;
}

static struct station_job *station_operation_of(struct operation *op)
{
	return CONTAINER_OF(op, struct station_job, operation);
}

static void station_operation_answer(struct operation *op, struct operation_call *call, json_t *answer, uint64_t now_ns)
{
	(void)now_ns;
	struct station_job *job = station_operation_of(op);
	struct job_call *c = CONTAINER_OF(call, struct job_call, call);
	struct list answered;
	ASSERT(!job->has_ended && list_is_linked(&c->link));
	if (!json_is_object(answer)) {
		json_decref(answer);
		answer = station_error_new(JS_STATION_NO_ANSWER, buf_str(&call->subject));
	}
	list_init(&answered);
	list_remove(&c->link);
	bool has_more = c->page_key && call_take_page(c, answer);
	list_push_back(has_more ? &job->queued : &answered, &c->link);
	if (!has_more) c->done(job, c->item, answer);
	calls_free(&answered);
	json_decref(answer);
}

/* ---- steps ---- */

void job_each(struct station_job *job, unsigned first, size_t end, job_item_step *each)
{
	ASSERT(job->each_next >= job->each_end);
	job->each = each;
	job->each_next = first;
	job->each_end = (unsigned)end;
}

void job_finish(struct station_job *job)
{
	while (*job->steps) job->steps++;
}

static void job_end(struct station_job *job)
{
	if (job->last_step) job->last_step(job);
	job->has_ended = true;
}

static struct operation_call *station_operation_next(struct operation *op)
{
	struct station_job *job = station_operation_of(op);
	while (!job->has_ended) {
		bool has_failed = job_has_failed(job);
		if (has_failed) calls_free(&job->queued);
		struct list *node = list_pop_front(&job->queued);
		if (node) {
			list_push_back(&job->sent, node);
			return &CONTAINER_OF(node, struct job_call, link)->call;
		}
		if (!has_failed && job->each_next < job->each_end)
			job->each(job, job->each_next++);
		else if (!list_is_empty(&job->sent))
			return NULL;
		else if (!has_failed && *job->steps)
			(*job->steps++)(job);
		else
			job_end(job);
	}
	return NULL;
}

static json_t *station_operation_result(struct operation *op)
{
	const struct station_job *job = station_operation_of(op);
	return job->has_ended ? job->result : NULL;
}

static void station_operation_free(struct operation *op)
{
	struct station_job *job = station_operation_of(op);
	calls_free(&job->queued);
	calls_free(&job->sent);
	job_drop_parts(job);
	mem_free(job->parts);
	buf_deinit(&job->consumer);
	buf_deinit(&job->page.next);
	letter_search_free(job->search);
	json_t *owned[] = { job->request, job->result, job->items, job->model, job->letters.request,
		job->letters.target_subjects, job->letters.outage };
	for (size_t i = 0; i < COUNT_OF(owned); i++) json_decref(owned[i]);
	mem_free(job);
}

static const struct operation_ops station_operation_ops = { station_operation_next, station_operation_answer,
	station_operation_result, station_operation_free };

/* ---- the request ---- */

static const struct job_member members[] = { { "station", JSON_STRING, 0 }, { "group", JSON_STRING, 0 },
	{ "exact", JSON_TRUE, 0 }, { "schema_mode", JSON_STRING, 0 }, { "until", JSON_STRING, 0 },
	{ "partitions", JSON_INTEGER, STATION_PARTITIONS_MAX },
	{ "known_partitions", JSON_INTEGER, STATION_PARTITIONS_MAX }, { "config", JSON_OBJECT, 0 },
	{ "changes", JSON_OBJECT, 0 }, { "start", JSON_OBJECT, 0 }, { "subjects", JSON_ARRAY, 0 },
	{ "last_messages", JSON_INTEGER, INT64_MAX }, { "offset", JSON_INTEGER, INT32_MAX },
	{ "timeout", JSON_INTEGER, INT64_MAX }, { "groups", JSON_TRUE, 0 }, { "stages", JSON_TRUE, 0 },
	{ "clients", JSON_TRUE, 0 }, { "unambiguous", JSON_TRUE, 0 }, { "compare", JSON_TRUE, 0 },
	{ "accept_loss", JSON_TRUE, 0 }, { "dry_run", JSON_TRUE, 0 }, { "origins", JSON_OBJECT, 0 },
	{ "promote", JSON_TRUE, 0 }, { "take_over", JSON_TRUE, 0 }, { "message", JSON_STRING, 0 },
	{ "reason", JSON_STRING, 0 }, { "leaderless", JSON_TRUE, 0 }, { "force", JSON_TRUE, 0 } };

static const struct {
	enum station_request request;
	struct job_member members[7]; /* until one without a key */
} own_members[] = {
	{ REQUEST_STATION_JOBS,
		{ { "state", JSON_STRING, 0 }, { "cursor", JSON_STRING, 0 }, { "limit", JSON_INTEGER, 1000 } } },
	{ REQUEST_STATION_JOB_GET,
		{ { "job", JSON_STRING, 0 }, { "job_id", JSON_STRING, 0 }, { "without_id", JSON_TRUE, 0 },
			{ "seq", JSON_STRING, 0 }, { "wait", JSON_INTEGER, JOB_WAIT_NS_MAX } } },
	{ REQUEST_STATION_CANCEL, { { "job", JSON_STRING, 0 }, { "job_id", JSON_STRING, 0 },
					  { "without_id", JSON_TRUE, 0 }, { "id", JSON_STRING, 0 } } },
	{ REQUEST_STATION_JOB_REMOVE,
		{ { "job", JSON_STRING, 0 }, { "job_id", JSON_STRING, 0 }, { "without_id", JSON_TRUE, 0 } } },
	{ REQUEST_STATION_JOB_RETRY,
		{ { "jobs", JSON_ARRAY, 0 }, { "job_id", JSON_STRING, 0 }, { "without_id", JSON_TRUE, 0 },
			{ "id", JSON_STRING, 0 }, { "all", JSON_TRUE, 0 }, { "state", JSON_STRING, 0 } } },
};

static const struct job_member *job_member_find(enum station_request request, const char *key)
{
	static const struct job_member partial = { "partial", JSON_TRUE, 0 };
	if (strcmp(key, partial.key) == 0) return request_may_be_partial(request) ? &partial : NULL;
	if (request >= REQUEST_DLS_INFO && request <= REQUEST_DLS_CANCEL) return letters_member_find(request, key);
	for (size_t i = 0; i < COUNT_OF(own_members); i++)
		for (const struct job_member *m = own_members[i].members; own_members[i].request == request && m->key;
			m++)
			if (strcmp(m->key, key) == 0) return m;
	for (size_t i = 0; i < COUNT_OF(members); i++)
		if (strcmp(members[i].key, key) == 0) return &members[i];
	return NULL;
}

static bool member_is_valid(const struct job_member *m /* may be NULL */, json_t *value)
{
	if (!m) return false;
	if (m->type == JSON_TRUE) return json_is_boolean(value);
	json_int_t number = json_integer_value(value);
	bool has_nul = json_is_string(value) && strlen(json_string_value(value)) != json_string_length(value);
	return json_typeof(value) == m->type && number >= 0 && number <= m->most && !has_nul;
}

/* A misspelt "dry_run" must not delete a group, so unknown members are refused. */
static void job_check_request(struct station_job *job)
{
	const char *key;
	json_t *value;
	if (!json_is_object(job->request)) job_fail(job, JS_STATION_REQUEST, "it is not a JSON object");
	json_object_foreach(job->request, key, value)
	{
		if (!member_is_valid(job_member_find(job->kind, key), value))
			job_fail(job, JS_STATION_REQUEST, "\"%.100s\" is unknown, or has an invalid value", key);
	}
}

struct station_job *job_new(job_step *const *steps, json_t *request)
{
	struct station_job *job = NEW(struct station_job);
	job->operation.ops = &station_operation_ops;
	job->kind = STATION_REQUEST_COUNT;
	job->request = request;
	job->default_replicas = 1;
	job->result = json_object();
	job->items = json_array();
	job->steps = steps;
	list_init(&job->queued);
	list_init(&job->sent);
	return job;
}

static bool request_has_dry_run(enum station_request request)
{
	static const enum station_request with_loss[] = { REQUEST_STATION_UPDATE, REQUEST_STATION_PURGE,
		REQUEST_STATION_DELETE, REQUEST_GROUP_UPDATE, REQUEST_GROUP_RESET, REQUEST_GROUP_DELETE,
		REQUEST_DLS_DROP, REQUEST_QUEUE_PURGE };
	for (size_t i = 0; i < COUNT_OF(with_loss); i++)
		if (with_loss[i] == request) return true;
	return false;
}

struct operation *station_operation_new(enum station_request request, json_t *body)
{
	ASSERT(request < STATION_REQUEST_COUNT);
	struct station_job *job = job_new(requests[request].steps, body);
	job->kind = request;
	job_check_request(job);
	if (json_get_flag(body, "dry_run") && !request_has_dry_run(request))
		job_fail(job, JS_STATION_REQUEST, "this request has no dry run");
	return &job->operation;
}

void station_operation_set_default_replicas(struct operation *op, unsigned replicas)
{
	struct station_job *job = station_operation_of(op);
	ASSERT(op->ops == &station_operation_ops && replicas >= 1);
	job->default_replicas = replicas;
	if (job->kind == REQUEST_STATION_LIST && replicas > 1)
		json_field_set(job->result, "default_replicas", json_integer(replicas));
}

void station_operation_set_cluster(struct operation *op, struct station_cluster cluster)
{
	ASSERT(op->ops == &station_operation_ops);
	station_operation_of(op)->cluster = cluster;
}
