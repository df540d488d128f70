/* SPDX-License-Identifier: Apache-2.0 */
/* json_print — the output of schema_decode. Each function returns false if the budget is used up or the output is full. */
#ifndef THEBES_SCHEMA_JSON_PRINT_H
#define THEBES_SCHEMA_JSON_PRINT_H

#include "schema_impl.h"
#include "thebes/json_hints.h"

enum { PRINTER_BYTE_COST = 6 };

struct json_printer {
	struct buf *out;              /* borrowed */
	size_t end;                   /* the output is full when it is longer; bytes from here on may be wrong */
	struct schema_budget *budget; /* borrowed */
	struct buf *hints;            /* borrowed; NULL: none are wanted */
	bool is_for_program;          /* schema_read */
	const void *reader;           /* borrowed: another version's program, whose fields are wanted; or NULL */
	unsigned depth;               /* of values that no validation has bounded */
};
static inline bool printer_is_full(const struct json_printer *p) { return p->out->n > p->end; }

/* Gives a hint to the value that is printed next. */
static inline void printer_hint(struct json_printer *p, enum json_hint hint)
{
	if (p->hints) json_hints_add(p->hints, p->out->n, hint);
}
bool printer_raw(struct json_printer *p, struct slice json);
bool printer_separate(struct json_printer *p);               /* a comma, unless an array or object has just begun */
bool printer_key(struct json_printer *p, struct slice name); /* with its comma and its colon */
bool printer_text(struct json_printer *p, struct slice text);
bool printer_base64(struct json_printer *p, struct slice bytes);
bool printer_value(struct json_printer *p, const struct json_value *value);
bool printer_integer(struct json_printer *p, uint64_t bits, bool is_signed);
/* Prints a little-endian float or double with as many digits as identify it; "NaN" and "Infinity" are strings. */
bool printer_real(struct json_printer *p, struct slice bytes);

#endif
