/* SPDX-License-Identifier: Apache-2.0 */
/* What a type of schema implements, and the helpers that all types share. */
#ifndef THEBES_SCHEMA_IMPL_H
#define THEBES_SCHEMA_IMPL_H

#include "thebes/json_tape.h"
#include "thebes/schema.h"
#include "thebes/schema_bundle.h"

struct json_printer;

/* One row of the table in schema.c. `program` is the type's own compiled form. `error` arrives empty. The contracts
 * are those of the public functions. No function may use more than 512 KiB of stack. */
struct schema_ops {
	/* Returns NULL after schema_error_set. The text has at most SCHEMA_TEXT_BYTES_MAX bytes. */
	void *(*compile)(struct slice text, struct slice message_name, struct schema_error *error);
	void (*free)(void *program);
	/* Optional: the type's working memory, which is made at its first use in a struct schema_scratch. */
	void *(*scratch_new)(void);
	void (*scratch_free)(void *scratch);
	/* Returns true if the document is valid. If the budget is used up, result and error are ignored. */
	bool (*validate)(const void *program, void *scratch, struct slice document, struct schema_budget *budget,
		struct schema_error *error);
	bool (*is_compatible)(const void *older, const void *newer, struct schema_error *error);
	/* Optional. */
	/* Prints nothing of an invalid document. Also returns false if the printer is full. */
	bool (*decode)(const void *program, void *scratch, struct slice document, struct json_printer *printer,
		struct schema_error *error);
	void (*descriptor)(const void *program, struct slice file_name, struct buf *out);
	bool (*accept_earlier)(void *program, struct slice text);
	/* Returns true if the compatible `newer` reads the right values from all documents of `older`, by itself. */
	bool (*keeps_meaning)(const void *older, const void *newer);
	bool (*may_misread)(const void *older, const void *newer);
	enum schema_usefulness (*usefulness)(const void *program, struct schema_error *error);
	/* Called for a text that does not compile. `out` is ignored with SCHEMA_BUNDLE_SINGLE. */
	enum schema_bundle_result (*bundle)(
		const struct schema_file *root, struct schema_files *files, struct buf *out);
};

/* Append the message for too many or too large files, and for too large a result. Return false. */
bool schema_bundle_fail_size(struct buf *message);
bool schema_bundle_fail_result_size(struct buf *message);

/* Sets the reason and keeps the path. Returns false, for `return schema_error_set(...)`. The public functions clean
 * both texts, so the arguments may contain any bytes. */
bool schema_error_set(struct schema_error *error, const char *format, ...) printf_like(2, 3);
bool schema_error_vset(struct schema_error *error, const char *format, va_list arguments);
/* Put "/name" (escaped as in a JSON pointer) or "/index" in front of the path, while a recursion returns. A path that
 * is too long loses its end. Return false. */
bool schema_error_prepend(struct schema_error *error, struct slice name);
bool schema_error_prepend_index(struct schema_error *error, uint64_t index);
static inline void schema_error_clear(struct schema_error *error) { error->path[0] = error->reason[0] = '\0'; }
/* Replaces control characters and bytes that are not UTF-8 with '?'. */
void schema_error_clean(struct schema_error *error);

extern const struct schema_ops schema_json_ops, schema_avro_ops;
extern const struct schema_ops schema_protobuf_ops, schema_graphql_ops;

#endif
