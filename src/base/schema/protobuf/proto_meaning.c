/* SPDX-License-Identifier: Apache-2.0 */
/* A compatible version can still misread older documents. Compatibility compares numbers, so two fields or two values of
 * an enum may change places, and an integer may become narrower. This finds such changes. A new name is none. */
#include "pair_set.h"
#include "proto.h"

enum { MEANING_DEPTH_MAX = 300, COST_MEANING_MEMBER = 10 };

struct meaning_check {
	struct pair_set pairs;
	struct schema_budget budget;
};

static bool member_has_moved(struct meaning_check *check, const struct proto_decl *member, const struct proto_decl *to)
{
	const struct proto_decls *members = &to->index.members;
	(void)schema_budget_spend(&check->budget, (COST_MEANING_MEMBER + member->name.n) * members->count);
	for (size_t i = 0; i < members->count; i++)
		if (members->items[i]->number != member->number && slice_eq(members->items[i]->name, member->name))
			return true;
	return false;
}

/* Both are messages, or both are enums. */
static bool type_keeps_meaning(
	struct meaning_check *check, const struct proto_decl *older, const struct proto_decl *newer, unsigned depth)
{
	if (depth == MEANING_DEPTH_MAX || !schema_budget_spend(&check->budget, PAIR_SET_COST)) return false;
	if (!pair_set_add(&check->pairs, older, newer, 0)) return true;

	for (size_t i = 0; i < older->index.members.count; i++) {
		const struct proto_decl *before = older->index.members.items[i];
		const struct proto_decl *after = proto_field_find(newer, before->number);
		if (!schema_budget_spend(&check->budget, COST_MEANING_MEMBER)) return false;
		const bool keeps_name = after && slice_eq(after->name, before->name);
		if (!keeps_name && member_has_moved(check, before, newer)) return false;
		if (!after || older->kind == PROTO_ENUM) continue;

		const struct proto_field *a = &before->field, *b = &after->field;
		if (proto_types[b->type].integer_bits < proto_types[a->type].integer_bits) return false;
		if (a->target && a->type == b->type && !type_keeps_meaning(check, a->target, b->target, depth + 1))
			return false;
	}
	return true;
}

bool proto_keeps_meaning(const void *older, const void *newer)
{
	const struct proto_program *before = older, *after = newer;
	struct meaning_check check = { .budget = { SCHEMA_BUDGET_WORKER } };
	pair_set_init(&check.pairs);
	const bool keeps = type_keeps_meaning(&check, before->root, after->root, 0);
	pair_set_deinit(&check.pairs);
	return keeps;
}
