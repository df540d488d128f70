/* SPDX-License-Identifier: Apache-2.0 */
/* An array or object is a place on a tape. So one that an expression builds is printed, and parsed to a tape of its own. */
#include "expr_internal.h"

#include "thebes/wire.h"

enum { BUILD_WORK = 500, BUILD_BYTE_WORK = 6 /* an escape has six bytes */ };

bool builder_add(struct expr_builder *b, struct expr_value v, struct expr_input *in)
{
	const bool is_key = b->is_object && b->count % 2 == 0;
	if (is_key) v = value_to_string(v);
	if (is_key && v.type == TYPE_NULL) {
		(void)input_fail(in, "the key of an object is NULL, an array or an object");
		return false;
	}
	buf_append_byte(&b->json, b->count == 0 ? "[{"[b->is_object] : b->is_object && !is_key ? ':' : ',');
	b->count++;

	const size_t start = b->json.n;
	if (value_is_text(v) && !input_spend(in, BUILD_BYTE_WORK * (uint64_t)v.text.n)) return false;
	if (v.type == TYPE_CONTAINER) {
		export_print_marked(in, v.json, &b->json, &b->hints);
	} else if (value_is_text(v)) {
		json_string_print(&b->json, v.text);
	} else {
		buf_append_slice(&b->json, v.type == TYPE_NULL ? SLICE("null") : value_to_string(v).text);
	}
	json_hints_add(&b->hints, start, v.hint);
	return input_spend(in, b->json.n - start);
}

const struct json_value *builder_finish(struct expr_builder *b, bool is_whole, struct expr_input *in)
{
	struct schema_error error;
	if (b->count == 0) buf_append_byte(&b->json, "[{"[b->is_object]);
	buf_append_byte(&b->json, "]}"[b->is_object]);
	const struct slice json = input_copy(in, TYPE_STRING, buf_slice(&b->json)).text;
	const struct slice hints = input_copy(in, TYPE_STRING, buf_slice(&b->hints)).text;
	buf_deinit(&b->json);
	buf_deinit(&b->hints);
	if (!is_whole || !input_spend(in, BUILD_WORK)) return NULL;

	struct expr_found *built = arena_alloc(&in->arena, sizeof *built);
	*built = (struct expr_found) { .next = in->built, .value = json, .hints = hints };
	in->built = built;
	if (json_tape_parse(&built->tape, json, &in->budget, &error)) return built->tape.values;
	(void)input_fail(in, "an object or array is no valid JSON: it has a key twice, or is nested too deeply");
	return NULL;
}

static const struct expr_found *documents_find(
	const struct expr_found *found, const struct json_value *v, struct expr_input *in)
{
	for (; found && (uintptr_t)v - (uintptr_t)found->tape.values >= found->tape.count * sizeof *v;
		found = found->next)
		if (found->bucket.n == 0) (void)input_spend(in, 2); /* only the work limits the number of built ones */
	return found;
}

struct expr_document input_document_of(struct expr_input *in, const struct json_value *v)
{
	const struct expr_found *found = NULL;
	if ((uintptr_t)v - (uintptr_t)in->tape.values >= in->tape.count * sizeof *v) {
		found = documents_find(in->lookups.found, v, in);
		if (!found) found = documents_find(in->built, v, in);
	}
	if (found) return (struct expr_document) { found->value, found->hints, found->tape.values };
	return (struct expr_document) { in->json, buf_slice(&in->hints), in->tape.values };
}

enum json_hint document_hint_of(const struct expr_document *d, const struct json_value *v)
{
	if (!json_value_is(v, KINDS_NUMBER | KINDS_STRING)) return HINT_NONE;
	const enum json_hint hint = json_hints_find(d->hints, (uintptr_t)v->text - (uintptr_t)d->json.p);
	return hint_is_of_text(hint) == (v->kind == KIND_STRING) ? hint : HINT_NONE;
}
