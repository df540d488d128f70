/* SPDX-License-Identifier: Apache-2.0 */
/* The table of types, and the public functions, which check what all types have in common and call the type's row. */
#include "json/json_print.h"
#include "thebes/schema_read.h"

static const char *const type_names[SCHEMA_TYPE_COUNT] = {
	[SCHEMA_JSON] = "json",
	[SCHEMA_AVRO] = "avro",
	[SCHEMA_PROTOBUF] = "protobuf",
	[SCHEMA_GRAPHQL] = "graphql",
};

/* A type without a row is not supported. */
static const struct schema_ops *const type_ops[SCHEMA_TYPE_COUNT] = {
	[SCHEMA_JSON] = &schema_json_ops,
	[SCHEMA_AVRO] = &schema_avro_ops,
	[SCHEMA_PROTOBUF] = &schema_protobuf_ops,
	[SCHEMA_GRAPHQL] = &schema_graphql_ops,
};

struct schema_period {
	int64_t since_ns;
	struct schema *version; /* owned; NULL: the schema itself reads the documents */
	bool is_lost;
};

struct schema {
	enum schema_type type;
	void *program; /* owned */
	ARRAY(struct schema_period) periods;
};

struct schema_scratch {
	void *of_type[SCHEMA_TYPE_COUNT]; /* owned, or NULL */
	uint64_t work_used;
};

const char *schema_type_name(enum schema_type type)
{
	return (unsigned)type < SCHEMA_TYPE_COUNT ? type_names[type] : "unknown";
}

bool schema_type_parse(struct slice name, enum schema_type *type)
{
	for (int i = 0; i < SCHEMA_TYPE_COUNT; i++) {
		if (!slice_eq_str(name, type_names[i])) continue;
		*type = (enum schema_type)i;
		return true;
	}
	return false;
}

struct schema *schema_compile(
	enum schema_type type, struct slice text, struct slice message_name, struct schema_error *error)
{
	void *program = NULL;
	schema_error_clear(error);
	if ((unsigned)type >= SCHEMA_TYPE_COUNT || !type_ops[type])
		schema_error_set(error, "unsupported schema type %s", schema_type_name(type));
	else if (text.n == 0)
		schema_error_set(error, "the schema is empty");
	else if (text.n > SCHEMA_TEXT_BYTES_MAX)
		schema_error_set(error, "the schema has %zu bytes; the limit is %d", text.n, SCHEMA_TEXT_BYTES_MAX);
	else
		program = type_ops[type]->compile(text, message_name, error);
	if (!program) {
		schema_error_clean(error);
		return NULL;
	}
	struct schema *schema = NEW(struct schema);
	schema->type = type;
	schema->program = program;
	return schema;
}

void schema_free(struct schema *schema)
{
	if (!schema) return;
	for (size_t i = 0; i < schema->periods.count; i++) schema_free(schema->periods.items[i].version);
	array_deinit(&schema->periods);
	type_ops[schema->type]->free(schema->program);
	mem_free(schema);
}

enum schema_type schema_type_of(const struct schema *schema) { return schema->type; }

struct schema_scratch *schema_scratch_new(void) { return NEW(struct schema_scratch); }

void schema_scratch_free(struct schema_scratch *scratch)
{
	if (!scratch) return;
	for (int i = 0; i < SCHEMA_TYPE_COUNT; i++)
		if (scratch->of_type[i]) type_ops[i]->scratch_free(scratch->of_type[i]);
	mem_free(scratch);
}

/* Validates a document, or decodes it if there is an `output`. */
static enum schema_result schema_check(const struct schema *schema, struct schema_scratch *scratch,
	struct slice document, uint64_t budget, const struct json_printer *output, struct schema_error *error)
{
	const struct schema_ops *ops = type_ops[schema->type];
	void **of_type = &scratch->of_type[schema->type];
	if (!*of_type && ops->scratch_new) *of_type = ops->scratch_new();

	int64_t granted = (int64_t)u64_min(budget, INT64_MAX);
	struct schema_budget work = { granted };
	bool is_valid;
	schema_error_clear(error);
	if (output) {
		struct json_printer printer = *output;
		printer.budget = &work;
		is_valid =
			ops->decode(schema->program, *of_type, document, &printer, error) || printer_is_full(&printer);
	} else {
		is_valid = ops->validate(schema->program, *of_type, document, &work, error);
	}
	if (schema_budget_is_spent(&work)) {
		scratch->work_used = (uint64_t)granted;
		schema_error_clear(error);
		schema_error_set(error, "the document needs more work to %s than the limit allows",
			output ? "decode" : "validate");
		return SCHEMA_OUT_OF_BUDGET;
	}
	scratch->work_used = (uint64_t)(granted - work.left);
	if (is_valid) return SCHEMA_VALID;
	schema_error_clean(error);
	return SCHEMA_INVALID;
}

enum schema_result schema_validate(const struct schema *schema, struct schema_scratch *scratch, struct slice document,
	uint64_t budget, struct schema_error *error)
{
	return schema_check(schema, scratch, document, budget, NULL, error);
}

bool schema_type_decodes(enum schema_type type) { return type_ops[type]->decode != NULL; }

void schema_add_period(struct schema *schema, int64_t since_ns, struct schema *version)
{
	const struct schema_ops *ops = type_ops[schema->type];
	ASSERT(!version || schema_type_decodes(version->type));
	if (version && ops->keeps_meaning && schema_is_compatible(version, schema, &(struct schema_error) { 0 }) &&
		ops->keeps_meaning(version->program, schema->program)) {
		schema_free(version);
		version = NULL;
	}
	array_push(&schema->periods, (struct schema_period) { .since_ns = since_ns, .version = version });
}

void schema_add_lost_period(struct schema *schema, int64_t since_ns)
{
	array_push(&schema->periods, (struct schema_period) { .since_ns = since_ns, .is_lost = true });
}

/* Lists the versions by which a document may be read, the likeliest first. A document may be unchecked, and a leader uses
 * the version before for a moment after a period has begun. Returns their number, which is 0 in a lost period. */
static size_t schema_list_writers(
	const struct schema *schema, int64_t stored_ns, const struct schema *writers[static 3])
{
	size_t begun = stored_ns ? schema->periods.count : 0, count = 0;
	while (begun > 0 && schema->periods.items[begun - 1].since_ns > stored_ns) begun--;
	const struct schema_period *period = begun ? &schema->periods.items[begun - 1] : NULL;
	if (period && period->is_lost) return 0;

	if (period && period->version) writers[count++] = period->version;
	writers[count++] = schema;
	if (begun > 1 && period[-1].version) writers[count++] = period[-1].version;
	return count;
}

/* The error is that of the first version. */
static enum schema_result schema_print(const struct schema *schema, struct schema_scratch *scratch,
	struct slice document, int64_t stored_ns, uint64_t budget, struct json_printer output,
	struct schema_error *error)
{
	const struct schema *writers[3];
	const size_t count = schema_list_writers(schema, stored_ns, writers), before = output.out->n;
	enum schema_result result = SCHEMA_INVALID;
	struct schema_error later_error;
	uint64_t used = 0;
	ASSERT(schema_type_decodes(schema->type));
	if (count == 0) {
		schema_error_clear(error);
		schema_error_set(error, "the version under which it was stored is missing");
	}

	for (size_t i = 0; i < count && result == SCHEMA_INVALID; i++) {
		output.reader = writers[i] != schema && writers[i]->type == schema->type ? schema->program : NULL;
		result = schema_check(writers[i], scratch, document, budget - used, &output, i ? &later_error : error);
		used += scratch->work_used;
		if (result != SCHEMA_VALID) output.out->n = before;
		if (result != SCHEMA_VALID && output.hints) buf_clear(output.hints);
	}
	scratch->work_used = used;
	return result;
}

enum schema_result schema_decode_stored(const struct schema *schema, struct schema_scratch *scratch,
	struct slice document, int64_t stored_ns, uint64_t budget, size_t bytes_max, struct buf *out,
	struct schema_error *error)
{
	const struct json_printer output = { .out = out, .end = out->n + size_min(bytes_max, SIZE_MAX / 2) };
	return schema_print(schema, scratch, document, stored_ns, budget, output, error);
}

enum schema_result schema_decode(const struct schema *schema, struct schema_scratch *scratch, struct slice document,
	uint64_t budget, size_t bytes_max, struct buf *out, struct schema_error *error)
{
	return schema_decode_stored(schema, scratch, document, 0, budget, bytes_max, out, error);
}

enum schema_result schema_read(const struct schema *schema, struct schema_scratch *scratch, struct slice document,
	int64_t stored_ns, uint64_t budget, struct buf *out, struct buf *hints, struct schema_error *error)
{
	/* The budget is used up before the output is full. */
	const struct json_printer output = { .out = out,
		.end = out->n + u64_min(budget, SIZE_MAX / 2) / PRINTER_BYTE_COST,
		.hints = hints,
		.is_for_program = true };
	return schema_print(schema, scratch, document, stored_ns, budget, output, error);
}

bool schema_may_misread(const struct schema *older, const struct schema *newer)
{
	const struct schema_ops *ops = type_ops[newer->type];
	return older->type == newer->type && ops->may_misread && ops->may_misread(older->program, newer->program);
}

uint64_t schema_work_used(const struct schema_scratch *scratch) { return scratch->work_used; }

bool schema_is_compatible(const struct schema *older, const struct schema *newer, struct schema_error *error)
{
	schema_error_clear(error);
	if (older->type != newer->type)
		return schema_error_set(
			error, "the type changes from %s to %s", type_names[older->type], type_names[newer->type]);
	if (type_ops[older->type]->is_compatible(older->program, newer->program, error)) return true;
	schema_error_clean(error);
	return false;
}

bool schema_descriptor(const struct schema *schema, struct slice file_name, struct buf *out)
{
	const struct schema_ops *ops = type_ops[schema->type];
	if (!ops->descriptor) return false;
	ops->descriptor(schema->program, file_name, out);
	return true;
}

bool schema_type_accepts_earlier(enum schema_type type) { return type_ops[type]->accept_earlier != NULL; }

bool schema_accept_earlier(struct schema *schema, struct slice text)
{
	return schema_type_accepts_earlier(schema->type) &&
	       type_ops[schema->type]->accept_earlier(schema->program, text);
}

enum schema_usefulness schema_usefulness(const struct schema *schema, struct schema_error *error)
{
	const struct schema_ops *ops = type_ops[schema->type];
	schema_error_clear(error);
	enum schema_usefulness usefulness = ops->usefulness ? ops->usefulness(schema->program, error) : SCHEMA_CHECKS;
	schema_error_clean(error);
	return usefulness;
}

/* ---- bundles ---- */

bool schema_bundle_fail_size(struct buf *message)
{
	buf_printf(message, "a schema may consist of at most %d files with %d MiB in all", SCHEMA_BUNDLE_FILES_MAX,
		SCHEMA_BUNDLE_BYTES_MAX >> 20);
	return false;
}

bool schema_bundle_fail_result_size(struct buf *message)
{
	buf_printf(message, "with the parts that it uses of other files, the schema is larger than the limit of %d KiB",
		SCHEMA_TEXT_BYTES_MAX / 1024);
	return false;
}

enum schema_bundle_result schema_bundle(
	enum schema_type type, const struct schema_file *root, struct schema_files *files, struct buf *out)
{
	struct schema_error error;
	if (!type_ops[type]->bundle || root->text.n == 0 || root->text.n > SCHEMA_TEXT_BYTES_MAX)
		return SCHEMA_BUNDLE_SINGLE;
	struct schema *alone = schema_compile(type, root->text, SLICE_NULL, &error);
	enum schema_bundle_result result = alone ? SCHEMA_BUNDLE_SINGLE : type_ops[type]->bundle(root, files, out);
	schema_free(alone);
	if (result == SCHEMA_BUNDLE_SINGLE) buf_clear(out);
	return result;
}
