/* SPDX-License-Identifier: Apache-2.0 */
/* The values that lookup() has read for one message. Each is parsed once. */
#include "expr_internal.h"

enum { LOOKUP_WORK = 500, COMPARE_WORK = 10 };

void expr_input_set_lookup(struct expr_input *in, expr_lookup_fn *lookup, void *arg)
{
	in->lookups.read = lookup;
	in->lookups.arg = arg;
}

void input_forget_lookups(struct expr_input *in)
{
	for (struct expr_found *found = in->lookups.found; found; found = found->next) json_tape_deinit(&found->tape);
	for (struct expr_found *built = in->built; built; built = built->next) json_tape_deinit(&built->tape);
	in->lookups.found = in->built = NULL;
}

static struct expr_found *input_read_key(struct expr_input *in, struct slice bucket, struct slice key)
{
	struct schema_error error;
	struct slice value = SLICE_NULL;
	bucket = input_copy(in, TYPE_STRING, bucket).text;
	key = input_copy(in, TYPE_STRING, key).text;
	if (!input_spend(in, LOOKUP_WORK)) return NULL;
	const enum expr_key_state state =
		in->lookups.read ? in->lookups.read(in->lookups.arg, bucket, key, &value) : EXPR_KEY_UNREAD;
	if (state == EXPR_KEY_UNREAD) {
		in->lookups.left_at_unread = in->budget.left;
		in->budget.left = -1;
	}
	if (!input_spend(in, value.n)) return NULL;
	struct expr_found *found = arena_alloc(&in->arena, sizeof *found);
	*found = (struct expr_found) { .next = in->lookups.found,
		.bucket = bucket,
		.key = key,
		.value = value,
		.exists = state == EXPR_KEY_FOUND };
	found->is_json = found->exists && json_tape_parse(&found->tape, value, &in->budget, &error);
	in->lookups.found = found;
	return found;
}

const struct expr_found *input_look_up(struct expr_input *in, struct slice bucket, struct slice key)
{
	const struct expr_found *found = in->lookups.found;
	unsigned count = 0;
	for (; found && !(slice_eq(found->key, key) && slice_eq(found->bucket, bucket)); found = found->next) count++;
	if (count == EXPR_LOOKUPS_MAX) in->budget.left = -1;
	if (!input_spend(in, (count + 1) * (COMPARE_WORK + (uint64_t)key.n / 8))) return NULL;
	if (!found) found = input_read_key(in, bucket, key);
	return found && found->exists ? found : NULL;
}

struct slice expr_bucket(const struct expr *x, size_t index)
{
	const struct expr_node *n = x->lookups;
	for (; n && index > 0; index--) n = n->next_listed;
	return n ? n->value.text : SLICE_NULL;
}
