/* SPDX-License-Identifier: Apache-2.0 */
/* Checks a request, runs its steps, and keeps its calls. */
#include "station_operation.h"

#include "thebes/create_only.h"

#define CONFLICT_PAUSE_NS MILLIS(50)

struct queued_call {
	struct operation_call call;
	struct list link; /* in station_operation.queued or sent */
	unsigned item;
	operation_answer_fn *done;
	struct list_scan scan; /* `take` is NULL unless the answer is a list; `offset` is that of the call */
	struct buf from;       /* a copy of scan.from */
	bool is_seeking;       /* entries from that name on may lie before the offset */
};

static const struct {
	const char *subject;
	operation_step *const *steps;
} requests[] = {
#define STATION_REQUEST(name, subject, type, steps, links) { subject, steps },
#include "thebes/operations.def"
};

const char *station_request_subject(enum station_request request) { return requests[request].subject; }

/* ---- errors ---- */

json_t *station_error_of(const struct js_error *e) { return json_pack("{s:o}", "error", js_error_json_new(e)); }

json_t *station_error_new(enum js_error_id id, const char *text)
{
	struct js_error e;
	(void)(text ? js_error_set(&e, id, "%s", text) : js_error_set(&e, id, NULL));
	return station_error_of(&e);
}

static bool operation_has_failed(const struct station_operation *op)
{
	return json_object_get(op->result, "error") != NULL;
}

bool operation_check(struct station_operation *op, json_t *answer, const char *step)
{
	json_t *error = json_object_get(answer, "error");
	if (!error || operation_has_failed(op)) return !error;
	json_field_set(op->result, "error", json_incref(error));
	if (step) json_field_set(op->result, "failed_step", json_string(step));
	return false;
}

void operation_fail(struct station_operation *op, enum js_error_id id, const char *format, ...)
{
	struct buf text = { 0 };
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&text, format, ap);
	va_end(ap);
	json_t *answer = station_error_new(id, text.n || id == JS_STATION_NOT_FOUND ? buf_str(&text) : NULL);
	(void)operation_check(op, answer, NULL);
	json_decref(answer);
	buf_deinit(&text);
}

bool operation_is_create_only(const struct station_operation *op)
{
	return json_get_flag(op->request, CREATE_ONLY_KEY);
}

void operation_refuse_existing(struct station_operation *op, const char *noun)
{
	struct js_error e;
	const char *key = op->kind == REQUEST_STATION_CREATE ? "station" : noun; /* which may be a queue */
	(void)js_error_set_exists(&e, noun, json_get_slice(op->request, key));
	json_t *answer = station_error_of(&e);
	(void)operation_check(op, answer, NULL);
	json_decref(answer);
}

void operation_check_batches(struct station_operation *op, json_t *wanted, json_t *answer)
{
	if ((json_get_flag(wanted, "allow_atomic") && !json_get_flag(answer, "config.allow_atomic")) ||
		(json_get_flag(wanted, "allow_batched") && !json_get_flag(answer, "config.allow_batched")))
		operation_fail(op, JS_STATION_REQUEST,
			"stream %s has the other settings, but no batches: it existed without them, or the server has "
			"none",
			json_get_text(answer, "config.name"));
}

void operation_count_change(struct station_operation *op)
{
	json_field_set(
		op->result, "changed_partitions", json_integer(json_get_number(op->result, "changed_partitions") + 1));
}

/* ---- parts ---- */

struct operation_part *operation_add_part(struct station_operation *op, const char *stream, json_t *info)
{
	unsigned n = op->part_count++;
	if ((n & (n - 1)) == 0) op->parts = mem_realloc(op->parts, (2 * (size_t)n + 1) * sizeof *op->parts);
	op->parts[n] = (struct operation_part) { .stream = mem_strdup(stream), .info = json_incref(info) };
	return &op->parts[n];
}

void operation_partition_name(struct buf *b, const struct station_operation *op, unsigned number)
{
	station_name_internal(b, slice_of_str(json_get_text(op->request, "station")), number);
}

void operation_add_partition(struct station_operation *op, unsigned number, json_t *info)
{
	struct buf stream = { 0 };
	operation_partition_name(&stream, op, number);
	(void)operation_add_part(op, buf_str(&stream), info);
	buf_deinit(&stream);
}

json_t *operation_part_names_new(const struct station_operation *op)
{
	json_t *infos = json_array();
	for (unsigned i = 0; i < op->part_count; i++)
		(void)json_array_append_new(infos, json_pack("{s:{s:s}}", "config", "name", op->parts[i].stream));
	return infos;
}

void operation_remove_parts(struct station_operation *op, unsigned first, unsigned end)
{
	ASSERT(first <= end && end <= op->part_count);
	if (first == end) return;
	for (struct operation_part *p = op->parts + first; p < op->parts + end; p++) {
		json_t *owned[] = { p->info, p->group, p->guard, p->consumers, p->groups.jobs, p->groups.names,
			p->groups.rows, p->config, p->stages, p->unacknowledged };
		for (size_t i = 0; i < COUNT_OF(owned); i++) json_decref(owned[i]);
		mem_free(p->stream);
		buf_deinit(&p->unread.next_name);
	}
	memmove(op->parts + first, op->parts + end, (op->part_count - end) * sizeof *op->parts);
	op->part_count -= end - first;
}

/* ---- calls ---- */

static struct queued_call *call_queue(struct station_operation *op, unsigned item, operation_answer_fn *done,
	const char *format, va_list ap) printf_like(4, 0);

static struct queued_call *call_queue(
	struct station_operation *op, unsigned item, operation_answer_fn *done, const char *format, va_list ap)
{
	struct queued_call *c = NEW(struct queued_call);
	c->item = item;
	c->done = done;
	buf_vprintf(&c->call.subject, format, ap);
	list_push_back(&op->queued, &c->link);
	return c;
}

void operation_call(
	struct station_operation *op, unsigned item, json_t *body, operation_answer_fn *done, const char *format, ...)
{
	va_list ap;
	va_start(ap, format);
	call_queue(op, item, done, format, ap)->call.body = body;
	va_end(ap);
}

void operation_call_again(
	struct station_operation *op, unsigned item, operation_answer_fn *done, const char *format, ...)
{
	va_list ap;
	va_start(ap, format);
	call_queue(op, item, done, format, ap)->call.delay_ns = CONFLICT_PAUSE_NS;
	va_end(ap);
}

void operation_delay_last_call(struct station_operation *op)
{
	ASSERT(!list_is_empty(&op->queued));
	CONTAINER_OF(op->queued.prev, struct queued_call, link)->call.delay_ns = CONFLICT_PAUSE_NS;
}

void operation_prolong_last_call(struct station_operation *op, uint64_t wait_ns)
{
	ASSERT(!list_is_empty(&op->queued));
	CONTAINER_OF(op->queued.prev, struct queued_call, link)->call.wait_ns = wait_ns;
}

static void scan_move(struct queued_call *c, uint64_t offset)
{
	c->scan.offset = offset;
	json_field_set(c->call.body, "offset", json_integer((json_int_t)offset));
}

/* A scan by name begins one entry early, which shows that no wanted entry has moved before the offset. */
void operation_scan(struct station_operation *op, unsigned item, const struct list_scan *scan, const char *format, ...)
{
	va_list ap;
	va_start(ap, format);
	struct queued_call *c = call_queue(op, item, scan->done, format, ap);
	va_end(ap);
	c->scan = *scan;
	c->scan.from = SLICE_NULL;
	buf_append_slice(&c->from, scan->from);
	c->is_seeking = scan->from.n > 0;
	c->call.is_large = scan->is_large;
	c->call.body = json_object();
	if (scan->flag) json_field_set(c->call.body, scan->flag, json_true());
	scan_move(c, scan->offset - (c->is_seeking && scan->offset > 0));
}

static void calls_free(struct list *calls)
{
	for (struct list *node; (node = list_pop_front(calls)) != NULL;) {
		struct queued_call *c = CONTAINER_OF(node, struct queued_call, link);
		buf_deinit(&c->call.subject);
		json_decref(c->call.body);
		buf_deinit(&c->from);
		mem_free(c);
	}
}

/* An entry is a name, or the information of a consumer or a stream. */
static struct slice entry_name(json_t *entry)
{
	if (json_is_string(entry)) return json_slice(entry);
	return json_get_slice(entry, json_get_field(entry, "name") ? "name" : "config.name");
}

/* Returns true if the call now requests another page. */
static bool scan_take_page(struct station_operation *op, struct queued_call *c, json_t *answer)
{
	enum { STEP_BACK = 255 };
	json_t *page = json_object_get(answer, c->scan.key);
	const size_t count = json_array_size(page);
	if (json_get_field(answer, "error")) return false;
	if (c->is_seeking && c->scan.offset > 0 &&
		(count == 0 || slice_cmp(entry_name(json_array_get(page, 0)), buf_slice(&c->from)) > 0)) {
		const uint64_t offset = u64_min(c->scan.offset, json_get_count(answer, "total"));
		scan_move(c, offset - u64_min(offset, STEP_BACK));
		return true;
	}
	c->is_seeking = false;

	bool has_taken = false;
	for (size_t i = 0; i < count; i++) {
		json_t *entry = json_array_get(page, i);
		if (slice_cmp(entry_name(entry), buf_slice(&c->from)) < 0) continue;
		op->scan_position = c->scan.offset + i;
		if (!c->scan.take(op, c->item, entry)) return false;
		has_taken = true;
	}
	if (has_taken && c->scan.takes_one_page) return false;
	scan_move(c, c->scan.offset + count);
	return count > 0 && c->scan.offset < json_get_count(answer, "total");
}

static struct station_operation *station_operation_of(struct operation *base)
{
	return CONTAINER_OF(base, struct station_operation, operation);
}

static void station_operation_answer(
	struct operation *base, struct operation_call *call, json_t *answer, uint64_t now_ns)
{
	(void)now_ns;
	struct station_operation *op = station_operation_of(base);
	struct queued_call *c = CONTAINER_OF(call, struct queued_call, call);
	struct list answered;
	ASSERT(!op->has_ended && list_is_linked(&c->link));
	if (!json_is_object(answer)) {
		json_decref(answer);
		answer = station_error_new(JS_STATION_NO_ANSWER, buf_str(&call->subject));
	}
	list_init(&answered);
	list_remove(&c->link);
	bool has_more = c->scan.take && scan_take_page(op, c, answer);
	list_push_back(has_more ? &op->queued : &answered, &c->link);
	if (!has_more) c->done(op, c->item, answer);
	calls_free(&answered);
	json_decref(answer);
}

/* ---- steps ---- */

void operation_each(struct station_operation *op, unsigned first, size_t end, operation_item_step *each)
{
	ASSERT(op->each_next >= op->each_end);
	op->each = each;
	op->each_next = first;
	op->each_end = (unsigned)end;
}

void operation_finish(struct station_operation *op)
{
	while (*op->steps) op->steps++;
}

void operation_repeat_from(struct station_operation *op, operation_step *step)
{
	while (*--op->steps != step) continue;
}

static void operation_end(struct station_operation *op)
{
	if (op->last_step) op->last_step(op);
	op->has_ended = true;
}

static struct operation_call *station_operation_next(struct operation *base)
{
	struct station_operation *op = station_operation_of(base);
	while (!op->has_ended) {
		bool has_failed = operation_has_failed(op);
		if (has_failed) calls_free(&op->queued);
		struct list *node = list_pop_front(&op->queued);
		if (node) {
			list_push_back(&op->sent, node);
			return &CONTAINER_OF(node, struct queued_call, link)->call;
		}
		if (!has_failed && op->each_next < op->each_end)
			op->each(op, op->each_next++);
		else if (!list_is_empty(&op->sent))
			return NULL;
		else if (!has_failed && *op->steps)
			(*op->steps++)(op);
		else
			operation_end(op);
	}
	return NULL;
}

static json_t *station_operation_result(struct operation *base)
{
	const struct station_operation *op = station_operation_of(base);
	return op->has_ended ? op->result : NULL;
}

static void station_operation_free(struct operation *base)
{
	struct station_operation *op = station_operation_of(base);
	calls_free(&op->queued);
	calls_free(&op->sent);
	operation_remove_parts(op, 0, op->part_count);
	mem_free(op->parts);
	struct buf *const texts[] = { &op->consumer, &op->page.next, &op->list.key, &op->list.after, &op->list.last };
	for (size_t i = 0; i < COUNT_OF(texts); i++) buf_deinit(texts[i]);
	letter_search_free(op->search);
	json_t *owned[] = { op->request, op->result, op->items, op->model, op->letters.request,
		op->letters.target_subjects, op->letters.outage, op->list.names, op->list.reports };
	for (size_t i = 0; i < COUNT_OF(owned); i++) json_decref(owned[i]);
	mem_free(op);
}

static const struct operation_ops station_operation_ops = { station_operation_next, station_operation_answer,
	station_operation_result, station_operation_free };

/* ---- the request ---- */

static const struct request_member members[] = { { "station", JSON_STRING, 0 }, { "group", JSON_STRING, 0 },
	{ "exact", JSON_TRUE, 0 }, { "schema_mode", JSON_STRING, 0 }, { "until", JSON_STRING, 0 },
	{ "partitions", JSON_INTEGER, STATION_PARTITIONS_MAX },
	{ "known_partitions", JSON_INTEGER, STATION_PARTITIONS_MAX }, { "config", JSON_OBJECT, 0 },
	{ "changes", JSON_OBJECT, 0 }, { "start", JSON_OBJECT, 0 }, { "subjects", JSON_ARRAY, 0 },
	{ "last_messages", JSON_INTEGER, INT64_MAX }, { "offset", JSON_INTEGER, INT32_MAX },
	{ "timeout", JSON_INTEGER, INT64_MAX }, { "groups", JSON_TRUE, 0 }, { "stages", JSON_TRUE, 0 },
	{ "clients", JSON_TRUE, 0 }, { "unambiguous", JSON_TRUE, 0 }, { "compare", JSON_TRUE, 0 },
	{ "accept_loss", JSON_TRUE, 0 }, { "dry_run", JSON_TRUE, 0 }, { "origins", JSON_OBJECT, 0 },
	{ "promote", JSON_TRUE, 0 }, { "take_over", JSON_TRUE, 0 }, { "message", JSON_STRING, 0 },
	{ "reason", JSON_STRING, 0 }, { "leaderless", JSON_TRUE, 0 }, { "force", JSON_TRUE, 0 },
	{ "to_write", JSON_TRUE, 0 }, { "to_manage", JSON_TRUE, 0 } };

static const struct {
	enum station_request request;
	struct request_member members[7]; /* until one without a key */
} own_members[] = {
	{ REQUEST_STATION_INFO, { { "only_jobs", JSON_TRUE, 0 } } },
	{ REQUEST_STATION_UPDATE, { { "expected_plan", JSON_STRING, 0 } } },
	{ REQUEST_STATION_PURGE, { { "expected_plan", JSON_STRING, 0 }, { "keep", JSON_INTEGER, INT64_MAX },
					 { "keep_unread", JSON_TRUE, 0 } } },
	{ REQUEST_STATION_DELETE, { { "expected_plan", JSON_STRING, 0 } } },
	{ REQUEST_QUEUE_PURGE, { { "expected_plan", JSON_STRING, 0 }, { "keep", JSON_INTEGER, INT64_MAX } } },
	{ REQUEST_GROUP_RESET, { { "expected_plan", JSON_STRING, 0 } } },
	{ REQUEST_GROUP_DELETE, { { "expected_plan", JSON_STRING, 0 } } },
	{ REQUEST_STATION_CREATE, { { CREATE_ONLY_KEY, JSON_TRUE, 0 } } },
	{ REQUEST_GROUP_CREATE, { { "as_worker", JSON_TRUE, 0 }, { CREATE_ONLY_KEY, JSON_TRUE, 0 } } },
	{ REQUEST_GROUP_LIST, { { "cursor", JSON_STRING, 0 }, { "limit", JSON_INTEGER, 1000 } } },
	{ REQUEST_QUEUE_LIST, { { "cursor", JSON_STRING, 0 }, { "limit", JSON_INTEGER, 1000 } } },
	{ REQUEST_STATION_JOBS, { { "state", JSON_STRING, 0 }, { "job_name", JSON_STRING, 0 },
					{ "cursor", JSON_STRING, 0 }, { "limit", JSON_INTEGER, 1000 } } },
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

static bool request_has_dry_run(enum station_request request)
{
	static const enum station_request with_loss[] = { REQUEST_STATION_UPDATE, REQUEST_STATION_PURGE,
		REQUEST_STATION_DELETE, REQUEST_GROUP_UPDATE, REQUEST_GROUP_RESET, REQUEST_GROUP_DELETE,
		REQUEST_DLS_DROP, REQUEST_QUEUE_PURGE };
	for (size_t i = 0; i < COUNT_OF(with_loss); i++)
		if (with_loss[i] == request) return true;
	return false;
}

static const struct request_member *request_member_find(enum station_request request, const char *key)
{
	static const struct request_member partial = { "partial", JSON_TRUE, 0 };
	static const struct request_member as_protected = { "as_protected", JSON_TRUE, 0 };
	if (strcmp(key, as_protected.key) == 0) return request_has_dry_run(request) ? &as_protected : NULL;
	if (strcmp(key, partial.key) == 0) return request_may_be_partial(request) ? &partial : NULL;
	if (request >= REQUEST_DLS_INFO && request <= REQUEST_DLS_CANCEL) return letters_member_find(request, key);
	for (size_t i = 0; i < COUNT_OF(own_members); i++)
		for (const struct request_member *m = own_members[i].members;
			own_members[i].request == request && m->key; m++)
			if (strcmp(m->key, key) == 0) return m;
	for (size_t i = 0; i < COUNT_OF(members); i++)
		if (strcmp(members[i].key, key) == 0) return &members[i];
	return NULL;
}

static bool member_is_valid(const struct request_member *m /* may be NULL */, json_t *value)
{
	if (!m) return false;
	if (m->type == JSON_TRUE) return json_is_boolean(value);
	json_int_t number = json_integer_value(value);
	bool has_nul = json_is_string(value) && strlen(json_string_value(value)) != json_string_length(value);
	return json_typeof(value) == m->type && number >= 0 && number <= m->most && !has_nul;
}

/* A misspelt "dry_run" must not delete a group, so unknown members are refused. */
static void operation_check_request(struct station_operation *op)
{
	const char *key;
	json_t *value;
	if (!json_is_object(op->request)) operation_fail(op, JS_STATION_REQUEST, "it is not a JSON object");
	json_object_foreach(op->request, key, value)
	{
		if (!member_is_valid(request_member_find(op->kind, key), value))
			operation_fail(op, JS_STATION_REQUEST, "\"%.100s\" is unknown, or has an invalid value", key);
	}
}

struct station_operation *operation_new(operation_step *const *steps, json_t *request)
{
	struct station_operation *op = NEW(struct station_operation);
	op->operation.ops = &station_operation_ops;
	op->kind = STATION_REQUEST_COUNT;
	op->request = request;
	op->result = json_object();
	op->items = json_array();
	op->steps = steps;
	list_init(&op->queued);
	list_init(&op->sent);
	return op;
}

struct operation *station_operation_new(enum station_request request, json_t *body)
{
	ASSERT(request < STATION_REQUEST_COUNT);
	struct station_operation *op = operation_new(requests[request].steps, body);
	op->kind = request;
	operation_check_request(op);
	if (json_get_flag(body, "dry_run") && !request_has_dry_run(request))
		operation_fail(op, JS_STATION_REQUEST, "this request has no dry run");
	return &op->operation;
}

void station_operation_set_nats_server(struct operation *base)
{
	ASSERT(base->ops == &station_operation_ops);
	station_operation_of(base)->is_on_nats_server = true;
}
