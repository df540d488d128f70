/* SPDX-License-Identifier: Apache-2.0 */
/* The entries, calls and phases of the operation. */
#include "apply_internal.h"

enum { ENTRIES_PER_STEP = 16, STATUS_DENIED = 403 };
enum { SMALL_ENTRIES_MAX = 200 }; /* with more, the calls are large */

const struct apply_kind *const apply_kinds[APPLY_KIND_COUNT] = { [APPLY_SCHEMA] = &apply_schemas,
	[APPLY_TIER] = &apply_tiers,
	[APPLY_STATION] = &apply_stations,
	[APPLY_GROUP] = &apply_groups,
	[APPLY_SCHEDULE] = &apply_schedules,
	[APPLY_FUNCTION] = &apply_functions,
	[APPLY_CONNECTOR] = &apply_connectors,
	[APPLY_FLOW] = &apply_flows,
	[APPLY_ALERT] = &apply_alerts,
	[APPLY_TAG] = &apply_tags,
	[APPLY_USER] = &apply_users,
	[APPLY_QUOTA] = &apply_quotas };

/* ---- entries ---- */

struct apply_entry *apply_find(const struct apply_operation *op, enum apply_kind_id kind, const char *name)
{
	json_t *index = json_object_get(op->sections[kind].index, name);
	ASSERT(op->phase < APPLY_PLANNED);
	return index ? op->entries.items[json_integer_value(index)] : NULL;
}

void apply_entry_print_name(struct buf *to, const struct apply_entry *e)
{
	buf_printf(to, "%s%s%s", e->station ? e->station->name : "", e->station ? "/" : "", e->name);
}

struct apply_entry *apply_entry_of(
	struct apply_operation *op, enum apply_kind_id kind, struct apply_entry *station, const char *name)
{
	struct buf key = { 0 };
	ASSERT(apply_kind_is_nested(kind) == (station != NULL));
	buf_printf(&key, "%s%s%s", station ? station->name : "", station ? "/" : "", name);
	struct apply_entry *e = apply_find(op, kind, buf_str(&key));
	if (!e) {
		size_t count = op->entries.count;
		e = NEW(struct apply_entry);
		array_push(&op->entries, e);
		*e = (struct apply_entry) { .kind = kind, .name = mem_strdup(name), .station = station };
		json_field_set(op->sections[kind].index, buf_str(&key), json_integer((json_int_t)count));
	}
	buf_deinit(&key);
	return e;
}

static void entry_free(struct apply_entry *e)
{
	json_t *const owned[] = { e->wanted, e->current, e->server, e->references, e->secrets, e->lines, e->changed,
		e->change, e->numbers, e->origins, e->owner };
	for (size_t i = 0; i < COUNT_OF(owned); i++) json_decref(owned[i]);
	mem_free(e->name);
	mem_free(e);
}

void apply_drop_nested(struct apply_operation *op, size_t first)
{
	while (op->entries.count > first) {
		struct apply_entry *e = op->entries.items[--op->entries.count];
		ASSERT(apply_kind_is_nested(e->kind));
		entry_free(e);
	}
	(void)json_object_clear(op->sections[APPLY_GROUP].index);
	(void)json_object_clear(op->sections[APPLY_SCHEDULE].index);
}

void apply_entry_found(struct apply_entry *e, json_t *fields, json_t *server)
{
	json_t *tidy = apply_fields_tidy(apply_kinds[e->kind]->fields, fields);
	json_incref(server);
	json_decref(fields);
	json_decref(e->current);
	json_decref(e->server);
	e->current = tidy;
	e->server = server;
}

bool apply_entry_changes(const struct apply_entry *e, const char *key) { return json_object_get(e->changed, key); }

/* ---- problems and warnings ---- */

bool apply_has_problems(const struct apply_operation *op)
{
	return json_array_size(json_get_field(op->result, "problems"));
}

/* A text that was cut may end within a character. */
static json_t *sentence_new(const struct apply_entry *e, const char *format, va_list ap) printf_like(2, 0);
static json_t *sentence_new(const struct apply_entry *e, const char *format, va_list ap)
{
	struct buf text = { 0 };
	if (e) {
		buf_printf(&text, "%s ", apply_kinds[e->kind]->word);
		apply_entry_print_name(&text, e);
		buf_append_str(&text, ": ");
	}
	buf_vprintf(&text, format, ap);
	bool is_valid = utf8_is_valid(buf_slice(&text));
	for (size_t i = 0; !is_valid && i < text.n; i++)
		if (text.p[i] >= 0x80) text.p[i] = '?';
	json_t *sentence = json_string(buf_str(&text));
	buf_deinit(&text);
	return sentence;
}

static void problem_add(struct apply_operation *op, struct apply_entry *e, unsigned line, json_t *message /* taken */)
{
	json_t *problems = json_get_field(op->result, "problems"), *problem = json_pack("{s:o}", "message", message);
	if (line) json_field_set(problem, "line", json_integer(line));
	if (e) {
		struct buf name = { 0 };
		apply_entry_print_name(&name, e);
		json_field_set(problem, "kind", json_string(apply_kinds[e->kind]->word));
		json_field_set(problem, "name", json_string(buf_str(&name)));
		buf_deinit(&name);
		e->has_problems = true;
	}
	size_t at = json_array_size(problems);
	while (at > 0 && json_get_number(json_array_get(problems, at - 1), "line") > line) at--;
	if (json_array_size(problems) < APPLY_PROBLEMS_MAX) (void)json_array_insert(problems, at, problem);
	json_decref(problem);
}

bool apply_refuse(struct apply_operation *op, struct apply_entry *e, const char *key, const char *format, ...)
{
	json_t *line = e && key ? json_object_get(e->lines, key) : NULL;
	unsigned entry_line = e ? e->line : 0;
	va_list ap;
	va_start(ap, format);
	problem_add(op, e, line ? (unsigned)json_integer_value(line) : entry_line, sentence_new(e, format, ap));
	va_end(ap);
	return false;
}

bool apply_refuse_at(struct apply_operation *op, struct apply_entry *e, unsigned line, const char *format, ...)
{
	va_list ap;
	va_start(ap, format);
	problem_add(op, e, line, sentence_new(e, format, ap));
	va_end(ap);
	return false;
}

/* If the entry lacks the field, the text is shown at the line of the key that is its first word. */
bool apply_refuse_field(struct apply_operation *op, struct apply_entry *e, const char *field, const char *text)
{
	char key[32];
	const char *word = strncmp(text, "the ", 4) == 0 ? text + 4 : text;
	(void)snprintf(key, sizeof key, "%.*s", (int)strcspn(word, " ,:"), word);
	return apply_refuse(op, e, field && json_object_get(e->lines, field) ? field : key, "%s", text);
}

bool apply_refuse_error(struct apply_operation *op, struct apply_entry *e, const struct js_error *error)
{
	return apply_refuse_field(op, e, error->field, js_error_reason(error));
}

void apply_warn(struct apply_operation *op, const struct apply_entry *e, const char *format, ...)
{
	va_list ap;
	va_start(ap, format);
	(void)json_array_append_new(json_get_field(op->result, "warnings"), sentence_new(e, format, ap));
	va_end(ap);
}

void apply_note(struct apply_entry *e, const char *format, ...)
{
	va_list ap;
	va_start(ap, format);
	json_t *note = sentence_new(NULL, format, ap);
	va_end(ap);
	const char *earlier = json_get_text(e->change, "note");
	json_field_set(
		e->change, "note", json_sprintf("%s%s%s", earlier, *earlier ? "; " : "", json_string_value(note)));
	json_decref(note);
}

/* ---- calls ---- */

struct queued_call {
	struct list link;
	struct operation_call call;
	struct apply_entry *entry; /* borrowed; may be NULL */
	apply_answer_fn *done;
};

static struct queued_call *apply_first_call(const struct apply_operation *op)
{
	ASSERT(!list_is_empty(&op->calls));
	return CONTAINER_OF(op->calls.next, struct queued_call, link);
}

json_t *apply_call_body(const struct apply_operation *op) { return apply_first_call(op)->call.body; }

static void call_free(struct queued_call *c)
{
	list_remove(&c->link);
	buf_deinit(&c->call.subject);
	json_decref(c->call.body);
	mem_free(c);
}

static void apply_drop_calls(struct apply_operation *op)
{
	LIST_EACH_SAFE (at, &op->calls) call_free(CONTAINER_OF(at, struct queued_call, link));
}

struct operation_call *apply_send(struct apply_operation *op, struct apply_entry *e, json_t *body,
	apply_answer_fn *done, const char *subject_format, ...)
{
	struct queued_call *c = NEW(struct queued_call);
	va_list ap;
	*c = (struct queued_call) { .call.body = body, .entry = e, .done = done };
	c->call.is_large = op->is_export || op->entries.count + json_object_size(op->streams) > SMALL_ENTRIES_MAX;
	va_start(ap, subject_format);
	buf_vprintf(&c->call.subject, subject_format, ap);
	va_end(ap);
	list_push_back(&op->calls, &c->link);
	return &c->call;
}

bool apply_check(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	if (!json_get_field(answer, "error")) return true;
	if (!json_get_field(op->result, "cause"))
		json_field_set(op->result, "cause", json_incref(json_get_field(answer, "error")));
	const char *field = json_get_text(answer, "error.field"), *text = json_get_text(answer, "error.description");
	if (e && json_object_get(e->lines, field)) return apply_refuse(op, e, field, "%s: %s", field, text);
	return apply_refuse(op, e, NULL, "%s", text);
}

/* The kind is not there for this user, as opposed to a request that has failed. */
static bool answer_is_refusal(json_t *answer) { return json_get_number(answer, "error.code") == STATUS_DENIED; }

bool apply_check_read(struct apply_operation *op, enum apply_kind_id kind, struct apply_entry *e, json_t *answer)
{
	struct apply_section *s = &op->sections[kind];
	const char *section = apply_kinds[kind]->section, *reason = json_get_text(answer, "error.description");
	if (!json_get_field(answer, "error")) return true;
	/* A user with rights on stations may read their schemas, but not list them. */
	bool is_needed = !op->is_export && (e || (s->wanted_count && kind != APPLY_SCHEMA));
	if (e && (is_needed || !answer_is_refusal(answer))) return apply_check(op, e, answer);
	if (is_needed || !answer_is_refusal(answer)) {
		if (!json_get_field(op->result, "cause"))
			json_field_set(op->result, "cause", json_incref(json_get_field(answer, "error")));
		return apply_refuse(op, NULL, NULL, "the %s cannot be read: %s", section, reason);
	}
	bool has_no_users = kind == APPLY_USER && op->caller.n == 0;
	if (!s->is_unknown && !has_no_users && (op->is_export || (s->is_given && op->options.prunes)))
		apply_warn(op, NULL, "the %s are left out: %s", section, reason);
	s->is_unknown = true;
	return false;
}

/* ---- reading the server ---- */

static apply_answer_fn list_answered;

static void list_send(struct apply_operation *op, json_int_t offset)
{
	const struct apply_kind *k = apply_kinds[op->at - 1];
	apply_send(op, NULL, offset ? json_pack("{s:I}", "offset", offset) : json_object(), list_answered, "%s",
		k->list_subject);
}

static void list_answered(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	enum apply_kind_id kind = (enum apply_kind_id)(op->at - 1);
	json_t *items = json_object_get(answer, apply_kinds[kind]->list_key);
	if (!apply_check_read(op, kind, e, answer)) return;
	if (!json_is_array(items)) {
		(void)apply_refuse(op, NULL, NULL, "this server has no %s", apply_kinds[kind]->section);
		return;
	}
	for (size_t i = 0; i < json_array_size(items); i++) apply_kinds[kind]->take(op, json_array_get(items, i));
	json_int_t next = json_get_number(apply_call_body(op), "offset") + (json_int_t)json_array_size(items);
	if (json_get_field(answer, "next_offset"))
		list_send(op, json_get_number(answer, "next_offset"));
	else if (json_array_size(items) && next < json_get_number(answer, "total"))
		list_send(op, next);
}

/* Returns true if the file has the kind, or one that uses it, or may remove one that it uses. */
static bool apply_needs_list(const struct apply_operation *op, enum apply_kind_id kind)
{
	static const enum apply_kind_id uses[][2] = { { APPLY_STATION, APPLY_SCHEMA }, { APPLY_STATION, APPLY_TIER },
		{ APPLY_FLOW, APPLY_STATION }, { APPLY_FLOW, APPLY_FUNCTION }, { APPLY_FLOW, APPLY_CONNECTOR } };
	bool needs = op->is_export || op->sections[kind].is_given;
	for (size_t i = 0; i < COUNT_OF(uses); i++) {
		needs |= uses[i][1] == kind && op->sections[uses[i][0]].wanted_count > 0;
		needs |= uses[i][0] == kind && op->sections[uses[i][1]].is_given && op->options.prunes;
	}
	if (kind == APPLY_STATION) /* its retention decides what is lost with a flow */
		needs |= op->sections[APPLY_FLOW].is_given && op->options.prunes;
	if (kind == APPLY_FLOW || kind == APPLY_ALERT) /* they may run as a user who would be pruned */
		needs |= op->sections[APPLY_USER].is_given && op->options.prunes;
	return needs && apply_kinds[kind]->list_subject;
}

/* ---- phases ---- */

static void apply_enter(struct apply_operation *op, enum apply_phase phase)
{
	ASSERT(phase > op->phase && list_is_empty(&op->calls));
	op->phase = phase;
	op->at = 0;
}

static void apply_step_export(struct apply_operation *op)
{
	json_t *text = apply_export_step(op);
	if (!text) return;
	json_field_set(op->result, "text", text);
	apply_enter(op, APPLY_ENDED);
}

static void apply_end_phase(struct apply_operation *op)
{
	if (op->phase == APPLY_COMPARING) apply_stations_check_subjects(op);
	if (op->phase == APPLY_CHANGING) json_field_set(op->result, "applied", json_true());
	if (op->phase == APPLY_READING) {
		apply_enter(op, op->is_export ? APPLY_EXPORTING : APPLY_COMPARING);
	} else if (op->phase == APPLY_VERIFYING && apply_has_problems(op)) {
		apply_enter(op, APPLY_ENDED);
	} else {
		if (op->phase == APPLY_VERIFYING) apply_plan_order(op);
		apply_enter(op, op->phase + 1);
	}
}

static void entry_step(struct apply_operation *op, struct apply_entry *e)
{
	const struct apply_kind *k = apply_kinds[e->kind];
	if (op->phase == APPLY_READING && k->read && (op->is_export || e->wanted)) k->read(op, e);
	if (op->phase == APPLY_COMPARING) apply_entry_compare(op, e);
	if (op->phase == APPLY_VERIFYING) apply_entry_verify(op, e);
	if (op->phase != APPLY_CHANGING || e->action == APPLY_KEEP) return;
	(e->action == APPLY_REMOVE ? k->remove : k->write)(op, e);
	ASSERT(!list_is_empty(&op->calls));
}

static void apply_step(struct apply_operation *op)
{
	if (op->phase <= APPLY_EXPORTING && apply_has_problems(op))
		apply_enter(op, APPLY_ENDED);
	else if (op->phase == APPLY_EXPORTING)
		apply_step_export(op);
	else if (op->at == (op->phase == APPLY_LISTING ? APPLY_KIND_COUNT : op->entries.count))
		apply_end_phase(op);
	else if (op->phase != APPLY_LISTING)
		entry_step(op, op->entries.items[op->at++]);
	else if (apply_needs_list(op, (enum apply_kind_id)op->at++))
		list_send(op, 0);
}

static struct apply_operation *apply_of(struct operation *base)
{
	return CONTAINER_OF(base, struct apply_operation, operation);
}

static json_t *apply_result(struct operation *base)
{
	const struct apply_operation *op = apply_of(base);
	return op->phase == APPLY_PLANNED || op->phase == APPLY_ENDED ? op->result : NULL;
}

static struct operation_call *apply_next(struct operation *base)
{
	struct apply_operation *op = apply_of(base);
	for (unsigned i = 0; i < ENTRIES_PER_STEP && list_is_empty(&op->calls) && !apply_result(base); i++)
		apply_step(op);
	return list_is_empty(&op->calls) ? NULL : &apply_first_call(op)->call;
}

static void apply_answer(struct operation *base, struct operation_call *call, json_t *answer, uint64_t now_ns)
{
	(void)now_ns;
	struct apply_operation *op = apply_of(base);
	struct queued_call *c = apply_first_call(op);
	struct apply_entry *e = c->entry;
	ASSERT(call == &c->call);
	if (c->done)
		c->done(op, e, answer);
	else
		(void)apply_check(op, e, answer);
	call_free(c);
	bool is_changing = op->phase == APPLY_CHANGING;
	/* Further requests to a server that does not answer would each wait as long. */
	if (apply_has_problems(op) && (is_changing || reply_is_error(answer, JS_STATION_NO_ANSWER))) {
		if (is_changing) json_field_set(e->change, "state", json_string("failed"));
		apply_drop_calls(op);
		apply_enter(op, APPLY_ENDED);
	} else if (is_changing && list_is_empty(&op->calls)) {
		json_field_set(e->change, "state", json_string("done"));
	}
	json_decref(answer);
}

static void apply_free(struct operation *base)
{
	struct apply_operation *op = apply_of(base);
	apply_drop_calls(op);
	apply_writer_free(op->writer);
	for (size_t i = 0; i < op->entries.count; i++) entry_free(op->entries.items[i]);
	for (size_t i = 0; i < APPLY_KIND_COUNT; i++) json_decref(op->sections[i].index);
	array_deinit(&op->entries);
	buf_deinit(&op->caller);
	json_decref(op->streams);
	json_decref(op->result);
	mem_free(op);
}

static const struct operation_ops apply_ops = { apply_next, apply_answer, apply_result, apply_free };

void apply_proceed(struct operation *base)
{
	struct apply_operation *op = apply_of(base);
	ASSERT(base->ops == &apply_ops && op->phase == APPLY_PLANNED && !apply_has_problems(op));
	apply_enter(op, APPLY_CHANGING);
}

static struct apply_operation *apply_new(const struct apply_options *options, json_t *result /* taken */)
{
	struct apply_operation *op = NEW(struct apply_operation);
	*op = (struct apply_operation) {
		.operation.ops = &apply_ops, .options = *options, .streams = json_object(), .result = result
	};
	buf_append_slice(&op->caller, options->caller);
	op->options.caller = buf_slice(&op->caller);
	list_init(&op->calls);
	for (size_t i = 0; i < APPLY_KIND_COUNT; i++) op->sections[i].index = json_object();
	return op;
}

struct operation *apply_operation_new(struct slice text, const struct apply_options *options)
{
	struct apply_operation *op =
		apply_new(options, json_pack("{s:b,s:[],s:i,s:[],s:[],s:[]}", "applied", false, "changes", "unchanged",
					   0, "problems", "warnings", "missing"));
	apply_parse(op, text);
	return &op->operation;
}

struct operation *apply_operation_new_export(const struct apply_options *options)
{
	struct apply_operation *op = apply_new(options, json_pack("{s:[],s:[]}", "problems", "warnings"));
	op->is_export = true;
	return &op->operation;
}
