/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/expr_reads.h"

#include "expr_internal.h"

static bool name_is_listed(struct slice name, const char *const *list)
{
	while (*list && !slice_eq_str(name, *list)) list++;
	return *list != nullptr;
}

/* The parser limits the height of the tree. The item of ANY or ALL comes from an operand that is checked too. */
static bool node_reads_only(const struct expr_node *n, const char *const *fields, const char *const *headers)
{
	if (n->op == OP_SUBJECT || n->op == OP_STORED_TIME || n->op == OP_LOOKUP || n->op == OP_PAYLOAD) return false;
	if (n->op == OP_HEADER) return name_is_listed(n->value.text, headers);
	if (n->op == OP_FIELD) return n->item || (n->steps && name_is_listed(n->steps->name, fields));

	for (const struct expr_node *operand = n->first; operand; operand = operand->next)
		if (!node_reads_only(operand, fields, headers)) return false;
	return true;
}

bool expr_reads_only(const struct expr *x, const char *const *fields, const char *const *headers)
{
	return node_reads_only(x->root, fields, headers);
}
