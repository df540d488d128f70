/* SPDX-License-Identifier: Apache-2.0 */
/* expr_field — puts a JSON document into a field of a payload, as an edit of thebes/expr.h would. Pure functions. */
#ifndef THEBES_EXPR_FIELD_H
#define THEBES_EXPR_FIELD_H

#include "thebes/expr.h"

struct expr *expr_field_compile(struct slice text); /* returns NULL unless the text is a field, such as `payload.a.b` */
bool expr_edits_set_header(const struct expr_edits *edits /* may be NULL */, struct slice name);
/* Sets *json to the input's payload as JSON, borrowed until the next message. Returns NULL, or why it has none. */
must_check const char *expr_payload_json(struct expr_input *in, struct slice *json);
/* Replaces the message of `in`, which must have no schema. Returns false with out->problem set. */
must_check bool expr_field_put(const struct expr *field, struct expr_input *in, struct slice payload,
	struct slice document, struct expr_edited *out);

#endif
