/* SPDX-License-Identifier: Apache-2.0 */
/* Avro's row of the table of types, and the choice between a document's two encodings and among earlier versions. */
#include "avro/avro.h"
#include "json/json_print.h"

enum { COST_ERROR = 2000 }; /* of printing one, with its path */

/* Returns true if the document begins and ends as JSON text can. Spares most binary data the cost of parsing. */
static bool avro_may_be_json(struct slice document)
{
	if (document.n == 0) return false;
	return slice_find(SLICE("{[\"-0123456789tfn \t\r\n"), document.p[0]) >= 0 &&
	       slice_find(SLICE("}]\"0123456789el \t\r\n"), document.p[document.n - 1]) >= 0;
}

/* How a valid document is written. */
struct avro_encoding {
	const struct avro_type *type; /* the root of the version that accepts it */
	bool is_json;                 /* it is on the tape */
};

/* Nothing marks the encoding, and short texts such as `2` or `{}` are plausible binary data, so both are tried. A JSON
 * object with members, or an array with several items, is judged as JSON alone: text that breaks the schema must not
 * pass because its bytes happen to decode. */
static bool avro_validate_with(const struct avro_schema *program, struct json_tape *tape, struct slice document,
	struct schema_budget *budget, struct schema_error *error, struct avro_encoding *found)
{
	bool may_be_json = avro_may_be_json(document);
	bool is_json = may_be_json && json_tape_parse(tape, document, budget, error);
	*found = (struct avro_encoding) { program->root, true };
	if (is_json && avro_check_json(program->root, tape->values, budget, error)) return true;
	for (size_t i = 0; is_json && i < program->earlier_count; i++) {
		found->type = program->earlier[i]->root;
		if (avro_check_json_as_earlier(program, program->earlier[i], tape->values, budget)) return true;
	}
	if (is_json && tape->count > 2) return false;

	struct schema_error binary_error;
	schema_error_clear(&binary_error);
	*found = (struct avro_encoding) { program->root, false };
	if (avro_check_binary(found->type, document, budget, &binary_error)) return true;
	if (!may_be_json || (!is_json && document.p[0] != '{')) *error = binary_error;
	for (size_t i = 0; i < program->earlier_count && schema_budget_spend(budget, COST_ERROR); i++) {
		schema_error_clear(&binary_error);
		found->type = program->earlier[i]->root;
		if (avro_check_binary(found->type, document, budget, &binary_error)) return true;
	}
	return false;
}

static bool avro_validate(const void *compiled, void *tape, struct slice document, struct schema_budget *budget,
	struct schema_error *error)
{
	struct avro_encoding found;
	bool is_valid = avro_validate_with(compiled, tape, document, budget, error, &found);
	json_tape_trim(tape);
	return is_valid;
}

static bool avro_decode(const void *compiled, void *scratch, struct slice document, struct json_printer *printer,
	struct schema_error *error)
{
	const struct avro_schema *reader = printer->reader ? printer->reader : compiled;
	struct json_tape *tape = scratch;
	struct avro_encoding found;
	bool is_good = avro_validate_with(compiled, tape, document, printer->budget, error, &found);

	const struct avro_type *wanted = printer->is_for_program && found.type != reader->root ? reader->root : NULL;
	if (is_good && !found.is_json)
		is_good = avro_print_binary(found.type, wanted, document, printer);
	else if (is_good && printer->is_for_program)
		is_good = avro_print_json(found.type, wanted, tape->values, printer);
	else if (is_good)
		is_good = printer_raw(printer, document);
	json_tape_trim(tape);
	return is_good;
}

/* ---- earlier versions ---- */

static bool avro_is_name(const struct json_value *key)
{
	return key->kind == KIND_STRING && key->hash && slice_eq(json_value_text(key), SLICE("name")) &&
	       key[1].kind == KIND_STRING;
}

static void avro_collect_names(struct avro_schema *program)
{
	const struct json_value *values = program->tape.values;
	uint32_t count = 0;
	for (uint32_t i = 0; i < program->tape.count; i++) count += avro_is_name(values + i);
	json_set_init(&program->names, arena_alloc(&program->arena, json_set_bytes(count)), count);
	for (uint32_t i = 0; i < program->tape.count; i++)
		if (avro_is_name(values + i))
			(void)json_set_add(&program->names, values + i + 1, &program->earlier_budget);
}

/* A version also counts if the one that was accepted last can read it: that one has accepted its messages. */
static bool avro_accept_earlier(void *compiled, struct slice text)
{
	struct avro_schema *program = compiled;
	struct schema_budget *budget = &program->earlier_budget;
	if (program->offered_count == 0) {
		budget->left = 2 * (int64_t)SCHEMA_BUDGET_WORKER;
		avro_collect_names(program);
	}
	program->offered_bytes += text.n;
	if (++program->offered_count > SCHEMA_EARLIER_MAX || program->offered_bytes > SCHEMA_EARLIER_BYTES_MAX ||
		text.n > SCHEMA_TEXT_BYTES_MAX || schema_budget_is_spent(budget))
		return false;
	struct avro_schema *earlier = avro_compile(text, SLICE_NULL, &(struct schema_error) { 0 });
	const struct avro_schema *last = program->earlier_count ? program->earlier[program->earlier_count - 1] : NULL;
	if (earlier && (avro_can_read(program, earlier, budget) || (last && avro_can_read(last, earlier, budget))))
		program->earlier[program->earlier_count++] = earlier;
	else if (earlier)
		avro_free(earlier);
	return program->offered_count < SCHEMA_EARLIER_MAX;
}

/* ---- the row ---- */

static enum schema_usefulness avro_usefulness(const void *compiled, struct schema_error *error)
{
	const struct avro_type *root = ((const struct avro_schema *)compiled)->root;
	if (root->kind != AVRO_RECORD || root->count > 0) return SCHEMA_CHECKS;
	schema_error_set(error, "the record %.*s has no fields, so it accepts any JSON object", AVRO_NAME_FMT(root));
	return SCHEMA_CHECKS_NOTHING;
}

static void *avro_scratch_new(void) { return NEW(struct json_tape); }

static void avro_scratch_free(void *tape)
{
	json_tape_deinit(tape);
	mem_free(tape);
}

const struct schema_ops schema_avro_ops = {
	.compile = avro_compile,
	.free = avro_free,
	.scratch_new = avro_scratch_new,
	.scratch_free = avro_scratch_free,
	.validate = avro_validate,
	.decode = avro_decode,
	.is_compatible = avro_is_compatible,
	.accept_earlier = avro_accept_earlier,
	.may_misread = avro_may_misread,
	.usefulness = avro_usefulness,
};
