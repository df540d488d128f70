/* SPDX-License-Identifier: Apache-2.0 */
/* A file for `thebes apply`, against an empty server. What it creates must be exported as a file that parses. */
#include "apply_internal.h"

static bool reference_read(void *owner, const struct apply_reference *r, struct buf *text, struct buf *problem)
{
	(void)owner;
	buf_append_str(r->is_file ? problem : text, r->name);
	return !r->is_file;
}

static struct apply_operation *apply_new(struct slice text, const struct apply_options *options)
{
	return CONTAINER_OF(apply_operation_new(text, options), struct apply_operation, operation);
}

static bool operation_succeeds(struct apply_operation *op, json_t *answer)
{
	while (!operation_result(&op->operation)) {
		struct operation_call *call = operation_next(&op->operation);
		if (call) operation_answer(&op->operation, call, json_incref(answer), 0);
	}
	return !apply_has_problems(op);
}

static void export_check(struct apply_operation *op)
{
	json_t *text = NULL;
	for (size_t i = 0; i < op->entries.count; i++) {
		struct apply_entry *e = op->entries.items[i];
		apply_entry_found(e, json_incref(e->wanted), NULL);
	}
	while (!text) text = apply_export_step(op);
	struct apply_operation *again = apply_new(json_slice(text), &op->options);
	ASSERT(!apply_has_problems(again) && again->entries.count == op->entries.count);
	for (size_t i = 0; i < op->entries.count; i++) { /* an export names some defaults */
		const struct apply_field *fields = apply_kinds[op->entries.items[i]->kind]->fields;
		json_t *read = apply_fields_tidy(fields, again->entries.items[i]->wanted);
		for (const struct apply_field *f = fields; f->key; f++) {
			json_t *value = json_object_get(op->entries.items[i]->wanted, f->key);
			if (f->is_kept && !value) (void)json_object_del(read, f->key); /* an export always names it */
			if (!apply_value_is_secret(f, value)) continue;
			ASSERT(json_get_field(json_object_get(read, f->key), "env"));
			json_field_set(read, f->key, json_incref(value));
		}
		ASSERT(json_equal(op->entries.items[i]->wanted, read));
		json_decref(read);
	}
	operation_free(&again->operation);
	json_decref(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	json_t *nothing = json_object();
	for (size_t i = 0; i < APPLY_KIND_COUNT; i++)
		if (apply_kinds[i]->list_key) json_field_set(nothing, apply_kinds[i]->list_key, json_array());
	struct apply_operation *op =
		apply_new(slice_of(data, size), &(struct apply_options) { .read = reference_read });
	if (operation_succeeds(op, nothing)) {
		apply_proceed(&op->operation);
		bool is_applied = operation_succeeds(op, nothing);
		ASSERT(is_applied);
		export_check(op);
	}
	operation_free(&op->operation);
	json_decref(nothing);
	return 0;
}
