/* SPDX-License-Identifier: Apache-2.0 */
/* Edits replace a range of the payload's text, so all other bytes stay as they are. The text has passed the parser,
 * and each edit keeps it valid: the functions that scan it check no syntax. */
#include "expr_internal.h"

#include "thebes/expr_field.h"
#include "thebes/own_headers.h"
#include "thebes/wire.h"

enum { SCAN_WORK = 4 }; /* for a byte */

struct expr_edits {
	size_t count;
	struct expr *edits[EXPR_EDITS_MAX]; /* owned; see expr_compile_edit */
};

struct expr_edits *expr_edits_new(void) { return NEW(struct expr_edits); }

void expr_edits_free(struct expr_edits *edits)
{
	for (size_t i = 0; edits && i < edits->count; i++) expr_free(edits->edits[i]);
	mem_free(edits);
}

bool expr_edits_add(struct expr_edits *edits, enum expr_edit_kind kind, struct slice text, struct expr_error *error)
{
	if (edits->count == EXPR_EDITS_MAX) {
		*error = (struct expr_error) { .column = 1, .reason = "too many edits" };
		return false;
	}
	struct expr *x = expr_compile_edit(text, kind, error);
	if (x) edits->edits[edits->count++] = x;
	return x != NULL;
}

const struct expr *expr_edits_at(const struct expr_edits *edits, size_t index)
{
	return edits && index < edits->count ? edits->edits[index] : NULL;
}

bool expr_edits_set_header(const struct expr_edits *edits, struct slice name)
{
	for (size_t i = 0; edits && i < edits->count; i++) {
		const struct expr_node *target = edits->edits[i]->root;
		if (target->op == OP_HEADER && target->next && slice_eq(header_name_normal(target->value.text), name))
			return true;
	}
	return false;
}

/* ---- scanning valid JSON ---- */

static bool is_one_of(uint8_t c, const char *set) { return c && strchr(set, c); }

static size_t scan_past(struct slice json, size_t at, const char *set)
{
	while (at < json.n && is_one_of(json.p[at], set)) at++;
	return at;
}

static size_t scan_blanks(struct slice json, size_t at) { return scan_past(json, at, " \t\r\n"); }

static size_t scan_string(struct slice json, size_t at)
{
	for (at++; json.p[at] != '"'; at++) at += json.p[at] == '\\';
	return at + 1;
}

/* Returns the end of the value that begins at `at`. */
static size_t scan_value(struct slice json, size_t at)
{
	if (json.p[at] == '"') return scan_string(json, at);
	if (json.p[at] != '{' && json.p[at] != '[') {
		while (at < json.n && json.p[at] > ' ' && json.p[at] != ',' && (json.p[at] | 0x20) != '}') at++;
		return at;
	}
	size_t depth = 0;
	do { /* a bracket differs from its brace only in the bit 0x20 */
		ASSERT(at < json.n);
		uint8_t c = json.p[at];
		at = c == '"' ? scan_string(json, at) : at + 1;
		if ((c | 0x20) == '{') depth++;
		if ((c | 0x20) == '}') depth--;
	} while (depth > 0);
	return at;
}

/* Returns the text of a value on a tape, which has values and keys in the order of the text. Empty beyond the budget. */
static struct slice scan_to_container(
	struct expr_input *in, const struct expr_document *d, const struct json_value *container)
{
	const struct slice json = d->json;
	if (!input_spend(in, SCAN_WORK * (uint64_t)json.n)) return SLICE_NULL;
	size_t at = scan_blanks(json, 0);
	for (const struct json_value *v = d->root; v < container; v++)
		at = scan_past(json, v->kind >= KIND_ARRAY ? at + 1 : scan_value(json, at), " \t\r\n,:]}");
	return slice_of(json.p + at, scan_value(json, at) - at);
}

/* A member or an item. If it is absent, `previous_end` is the place for a new one. */
struct entry {
	size_t start, value, end;
	size_t previous_end; /* of the entry before it, or of the opening bracket */
	int64_t position;
};

static bool key_equals(struct slice quoted, struct slice name)
{
	if (slice_find(quoted, '\\') < 0) return slice_eq(slice_of(quoted.p + 1, quoted.n - 2), name);
	struct buf text = { 0 };
	bool is_equal = json_string_parse(&quoted, &text) && slice_eq(buf_slice(&text), name);
	buf_deinit(&text);
	return is_equal;
}

/* Searches the container that begins at `open` for a name or, without one, for an index. */
static bool entry_find(struct slice json, size_t open, struct slice name, int64_t index, struct entry *e)
{
	for (*e = (struct entry) { .previous_end = open + 1 };; e->previous_end = e->end, e->position++) {
		e->start = e->value = scan_past(json, e->previous_end, " \t\r\n,");
		if ((json.p[e->start] | 0x20) == '}') return false;
		size_t key_end = name.p ? scan_string(json, e->start) : 0;
		if (name.p) e->value = scan_past(json, key_end, " \t\r\n:");
		e->end = scan_value(json, e->value);
		if (name.p ? key_equals(slice_of(json.p + e->start, key_end - e->start), name) : e->position == index)
			return true;
	}
}

static bool entry_find_step(struct slice json, size_t open, const struct expr_step *step, struct entry *e)
{
	int64_t index = step->index;
	if (index < 0 && !entry_find(json, open, SLICE_NULL, -1, e)) index += e->position;
	return entry_find(json, open, step->name, index, e);
}

/* ---- edits ---- */

struct editor {
	struct expr_input *in;
	struct expr_edited *out; /* the message so far */
	bool is_replaced;        /* the whole payload was set, and need not be JSON */
	struct slice document;   /* valid JSON, which is printed in place of NULL; may be empty */
};

static bool editor_fail(struct editor *ed, const char *problem)
{
	ed->out->problem = problem;
	return false;
}

/* Returns the empty buffer of the pair that `current` does not point into. */
static struct buf *spare_of(struct buf pair[2], struct slice current)
{
	struct buf *spare = &pair[current.p == pair[0].p];
	buf_clear(spare);
	return spare;
}

/* The hints of the text are in the input's text_hints. */
static void editor_splice(struct editor *ed, size_t from, size_t to, struct slice text)
{
	struct slice payload = ed->out->payload;
	ASSERT(from <= to && to <= payload.n);
	struct buf *hints = spare_of(ed->in->payload_hints, ed->out->hints);
	json_hints_copy(hints, ed->out->hints, 0, from, 0);
	json_hints_copy(hints, buf_slice(&ed->in->text_hints), 0, text.n, from);
	json_hints_copy(hints, ed->out->hints, to, payload.n, from + text.n);
	ed->out->hints = hints->n ? buf_slice(hints) : SLICE_NULL;

	struct buf *next = spare_of(ed->in->payloads, payload);
	buf_append_slice(next, slice_first(payload, from));
	buf_append_slice(next, text);
	buf_append_slice(next, slice_from(payload, to));
	ed->out->payload = buf_slice(next);
}

static void editor_print(struct editor *ed, struct expr_value v, struct buf *to)
{
	json_hints_add(&ed->in->text_hints, to->n, v.hint);
	if (v.type == TYPE_NULL) {
		buf_append_slice(to, ed->document.n ? ed->document : SLICE("null"));
	} else if (v.type == TYPE_CONTAINER) {
		const struct expr_document d = input_document_of(ed->in, v.json);
		const struct slice text = scan_to_container(ed->in, &d, v.json);
		const size_t from = text.n ? (size_t)(text.p - d.json.p) : 0;
		json_hints_copy(&ed->in->text_hints, d.hints, from, from + text.n, to->n);
		buf_append_slice(to, text);
	} else if (!value_is_text(v)) {
		buf_append_slice(to, value_to_string(v).text);
	} else if (input_spend(ed->in, 6 * (uint64_t)v.text.n)) { /* an escape has six bytes */
		json_string_print(to, v.text);
	}
}

/* Prints the value inside an object for each of the steps. */
static bool editor_print_nested(struct editor *ed, const struct expr_step *steps, struct expr_value v, struct buf *to)
{
	for (const struct expr_step *step = steps; step; step = step->next) {
		if (!step->name.p) return editor_fail(ed, "an array to edit does not exist");
		buf_append_byte(to, '{');
		json_string_print(to, step->name);
		buf_append_byte(to, ':');
	}
	editor_print(ed, v, to);
	for (const struct expr_step *step = steps; step; step = step->next) buf_append_byte(to, '}');
	return true;
}

static void editor_remove_entry(struct editor *ed, const struct entry *e)
{
	struct slice json = ed->out->payload;
	size_t after = scan_blanks(json, e->end);
	if (json.p[after] == ',')
		editor_splice(ed, e->start, scan_blanks(json, after + 1), SLICE_NULL);
	else
		editor_splice(ed, e->previous_end, e->end, SLICE_NULL);
}

/* Removes the field if `value` is NULL. Else sets it, and makes the objects on its path that are absent or null. */
static bool editor_edit_field(struct editor *ed, const struct expr_step *step, const struct expr_value *value)
{
	if (ed->is_replaced) return editor_fail(ed, "a field cannot be edited after the whole payload was set");
	if (!input_root(ed->in)) return editor_fail(ed, "the payload is not JSON");
	if (ed->out->payload.p == ed->in->payload.p) {
		ed->out->payload = ed->in->json;
		ed->out->hints = buf_slice(&ed->in->hints);
	}
	struct slice json = ed->out->payload;
	struct buf *text = &ed->in->text;
	struct entry e = { .value = scan_blanks(json, 0), .end = json.n };
	for (; step && json.p[e.value] != 'n'; step = step->next) {
		if (!input_spend(ed->in, SCAN_WORK * (uint64_t)(e.end - e.value))) return false;
		if (json.p[e.value] != (step->name.p ? '{' : '['))
			return !value || editor_fail(ed, "a field to set is inside a value of another type");
		if (entry_find_step(json, e.value, step, &e)) continue;
		if (!value) return true;
		if (!step->name.p) return editor_fail(ed, "an index to set is outside its array");
		if (e.position > 0) buf_append_byte(text, ',');
		json_string_print(text, step->name);
		buf_append_byte(text, ':');
		e.value = e.end = e.previous_end;
		step = step->next;
		break;
	}
	if (!value && !step) editor_remove_entry(ed, &e);
	if (!value) return true;
	if (!editor_print_nested(ed, step, *value, text)) return false;
	editor_splice(ed, e.value, e.end, buf_slice(text));
	return true;
}

/* Prints text without quotes, and anything else as JSON. */
static struct slice editor_print_bare(struct editor *ed, struct expr_value v)
{
	if (value_is_text(v)) return input_spend(ed->in, v.text.n) ? v.text : SLICE_NULL;
	if (v.type != TYPE_NULL) editor_print(ed, v, &ed->in->text);
	return buf_slice(&ed->in->text);
}

/* Removes all lines with this name, and adds one unless the value is NULL. */
static bool editor_edit_header(struct editor *ed, struct slice name, struct expr_value v)
{
	struct slice block = ed->out->header, key, value;
	const struct slice normal = header_name_normal(name);
	if (!input_spend(ed->in, SCAN_WORK * (uint64_t)block.n)) return false;
	if (v.type == TYPE_NULL && !header_get_stored(block, name).p) return true;
	if (block.n && !header_is_valid(block)) return editor_fail(ed, "the headers are malformed");
	struct buf *next = spare_of(ed->in->headers, block);
	size_t copied = 0, count = v.type != TYPE_NULL;
	for (size_t at = 0; header_next(block, &at, &key, &value);) {
		bool is_named = slice_eq(key, name) || slice_eq(key, normal);
		count += !is_named;
		if (!is_named) continue;
		buf_append(next, block.p + copied, (size_t)(key.p - block.p) - copied);
		copied = at;
	}
	buf_append_slice(next, slice_from(block, copied));
	if (block.n == 0) header_start(next, 0, NULL);
	if (v.type != TYPE_NULL && !header_append(next, normal, editor_print_bare(ed, v)))
		return editor_fail(ed, "the value of a header has a line break");
	ed->out->header = count ? buf_slice(next) : SLICE_NULL;
	return true;
}

static bool editor_apply(struct editor *ed, const struct expr_node *target)
{
	struct expr_value v = VALUE_NULL;
	const char *failure = target->next ? expr_evaluate(target->next, ed->in, &v) : NULL;
	if (failure) return editor_fail(ed, failure);

	buf_clear(&ed->in->text);
	buf_clear(&ed->in->text_hints);
	if (target->op == OP_HEADER) return editor_edit_header(ed, target->value.text, v);
	if (target->op == OP_FIELD) return editor_edit_field(ed, target->steps, target->next ? &v : NULL);
	ASSERT(target->op == OP_PAYLOAD);
	if (target->next && v.type == TYPE_NULL) return editor_fail(ed, "the new payload is NULL");
	editor_splice(ed, 0, ed->out->payload.n, editor_print_bare(ed, v));
	ed->is_replaced = true;
	return true;
}

static bool edits_apply(
	const struct expr_edits *edits, bool keeps_payload, struct expr_input *in, struct expr_edited *out)
{
	*out = (struct expr_edited) { .header = in->header, .payload = in->payload };
	if (!in->source.schema) out->hints = buf_slice(&in->hints);
	struct editor ed = { .in = in, .out = out };
	bool is_done = true;
	for (size_t i = 0; is_done && i < edits->count; i++) {
		if (keeps_payload && edits->edits[i]->root->op != OP_HEADER) continue;
		is_done = editor_apply(&ed, edits->edits[i]->root);
		if (schema_budget_is_spent(&in->budget)) is_done = editor_fail(&ed, input_failure(in));
	}
	ASSERT(is_done == !out->problem);
	return is_done;
}

bool expr_edits_apply(const struct expr_edits *edits, struct expr_input *in, struct expr_edited *out)
{
	return edits_apply(edits, false, in, out);
}

bool expr_edits_apply_to_headers(const struct expr_edits *edits, struct expr_input *in, struct expr_edited *out)
{
	return edits_apply(edits, true, in, out);
}

/* ---- a document as a field ---- */

struct expr *expr_field_compile(struct slice text)
{
	struct expr *x = expr_compile_edit(text, EXPR_REMOVE, &(struct expr_error) { 0 });
	if (x && x->root->op == OP_FIELD) return x;
	expr_free(x);
	return NULL;
}

const char *expr_payload_json(struct expr_input *in, struct slice *json)
{
	*json = input_root(in) ? in->json : SLICE_NULL;
	if (json->n) return NULL;
	return input_failure(in) ? input_failure(in) : in->problem;
}

bool expr_field_put(const struct expr *field, struct expr_input *in, struct slice payload, struct slice document,
	struct expr_edited *out)
{
	const struct expr_value null = VALUE_NULL;
	struct editor ed = { .in = in, .out = out };
	ASSERT(!in->source.schema);
	*out = (struct expr_edited) { .payload = payload, .problem = "it is not JSON" };
	expr_input_set(in, SLICE_NULL, SLICE_NULL, document);
	if (input_root(in)) {
		const size_t start = scan_blanks(document, 0);
		ed.document = slice_of(document.p + start, scan_value(document, start) - start);
		out->problem = NULL;
		expr_input_set(in, SLICE_NULL, SLICE_NULL, payload);
		buf_clear(&in->text);
		buf_clear(&in->text_hints);
		(void)editor_edit_field(&ed, field->root->steps, &null);
	}
	if (schema_budget_is_spent(&in->budget)) out->problem = input_failure(in);
	return !out->problem;
}
