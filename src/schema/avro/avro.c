/* SPDX-License-Identifier: Apache-2.0 */
/* Avro's row of the table of types, and the choice between a document's two encodings. */
#include "avro/avro.h"

/* Returns true if the document begins and ends as JSON text can. Spares most binary data the cost of parsing. */
static bool avro_may_be_json(struct slice document)
{
	if (document.n == 0) return false;
	return slice_find(SLICE("{[\"-0123456789tfn \t\r\n"), document.p[0]) >= 0 &&
	       slice_find(SLICE("}]\"0123456789el \t\r\n"), document.p[document.n - 1]) >= 0;
}

/* Nothing marks the encoding, and short texts such as `2` or `{}` are plausible binary data, so both are tried. A JSON
 * object with members, or an array with several items, is judged as JSON alone: text that breaks the schema must not
 * pass because its bytes happen to decode. */
static bool avro_validate_with(const struct avro_type *type, struct json_tape *tape, struct slice document,
	struct schema_budget *budget, struct schema_error *error)
{
	if (!avro_may_be_json(document)) return avro_check_binary(type, document, budget, error);
	bool is_json = json_tape_parse(tape, document, budget, error);
	if (is_json && avro_check_json(type, tape->values, budget, error)) return true;
	if (is_json && tape->count > 2) return false;

	struct schema_error binary_error;
	schema_error_clear(&binary_error);
	if (avro_check_binary(type, document, budget, &binary_error)) return true;
	if (!is_json && document.p[0] != '{') *error = binary_error;
	return false;
}

static bool avro_validate(const void *compiled, void *tape, struct slice document, struct schema_budget *budget,
	struct schema_error *error)
{
	const struct avro_schema *program = compiled;
	bool is_valid = avro_validate_with(program->root, tape, document, budget, error);
	json_tape_trim(tape);
	return is_valid;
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
	.is_compatible = avro_is_compatible,
};
