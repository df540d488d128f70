/* SPDX-License-Identifier: Apache-2.0 */
/* A route that reads a bucket or a schema, or uses libm or a time zone, may choose another target in a retry. So may
 * a flow that sets a job id, because that edit chooses the partition and is no part of the route.
 * So the plan records the choices before the first write. A retry that differs from them settles, and the settling
 * follows the record.
 *
 * plan.choices has a text for each target: "DISTANCE.PARTITION " for each message, where the distance is that from the
 * previous sequence. The target "" stands for a sink, or a station that does not exist. */
#include "flow_internal.h"

#include <stdlib.h>

struct choice {
	bool is_made;
	unsigned partition;
	struct slice target; /* borrowed from the plan or the batch */
};

struct numbered_msg {
	uint64_t seq;
	size_t index;
};

struct choices {
	struct choice *of_msgs;     /* owned, like `order`: one for each message of the pump's batch */
	struct numbered_msg *order; /* by sequence */
};

static int numbered_msg_compare(const void *left, const void *right)
{
	const struct numbered_msg *a = left, *b = right;
	return (a->seq > b->seq) - (a->seq < b->seq);
}

static bool choice_take_number(struct slice *text, uint8_t end, uint64_t *out)
{
	const ptrdiff_t n = text->n ? slice_find(*text, end) : -1;
	if (n < 0 || slice_to_u64(slice_first(*text, (size_t)n), out) != OK) return false;
	*text = slice_from(*text, (size_t)n + 1);
	return true;
}

/* Leaves out the messages that have ended. */
static void choices_init(struct choices *c, const struct flow_run *r)
{
	const char *target;
	json_t *list;
	c->of_msgs = mem_zalloc(r->msg_count * sizeof *c->of_msgs);
	c->order = mem_alloc(r->msg_count * sizeof *c->order);
	for (size_t i = 0; i < r->msg_count; i++) c->order[i] = (struct numbered_msg) { r->msgs[i].seq, i };
	qsort(c->order, r->msg_count, sizeof *c->order, numbered_msg_compare);
	json_object_foreach(r->plan.choices, target, list)
	{
		struct slice text = json_slice(list);
		struct numbered_msg wanted = { 0 };
		uint64_t distance, partition;
		while (choice_take_number(&text, '.', &distance) && choice_take_number(&text, ' ', &partition)) {
			wanted.seq += distance;
			const struct numbered_msg *m =
				bsearch(&wanted, c->order, r->msg_count, sizeof wanted, numbered_msg_compare);
			if (m)
				c->of_msgs[m->index] =
					(struct choice) { true, (unsigned)partition, slice_of_str(target) };
		}
	}
}

static void choices_deinit(struct choices *c)
{
	mem_free(c->of_msgs);
	mem_free(c->order);
}

/* Takes the choices of one target, which begin at `first` in the order. */
static json_t *choices_take_list(struct choices *c, size_t first, size_t count, struct slice target)
{
	struct buf text = { 0 };
	uint64_t previous = 0;
	for (size_t i = first; i < count; i++) {
		struct choice *choice = &c->of_msgs[c->order[i].index];
		if (!choice->is_made || !slice_eq(choice->target, target)) continue;
		buf_append_u64(&text, c->order[i].seq - previous);
		buf_append_byte(&text, '.');
		buf_append_u64(&text, choice->partition);
		buf_append_byte(&text, ' ');
		previous = c->order[i].seq;
		choice->is_made = false;
	}
	json_t *list = json_string(buf_str(&text));
	buf_deinit(&text);
	return list;
}

static void choices_store(struct choices *c, struct flow_run *r)
{
	json_t *lists = json_object();
	for (size_t i = 0; i < r->msg_count; i++) {
		const struct choice choice = c->of_msgs[c->order[i].index];
		if (!choice.is_made) continue;
		const int failed = json_object_setn_new(lists, (const char *)choice.target.p, choice.target.n,
			choices_take_list(c, i, r->msg_count, choice.target));
		ASSERT(!failed); /* the name of a stream is UTF-8 */
	}
	json_decref(r->plan.choices);
	r->plan.choices = lists;
	r->plan.is_changed = true;
}

bool choices_begin(struct flow_run *r)
{
	const unsigned needs = flow_expressions_needs(&r->definition, EXPRESSIONS_ROUTE);
	const bool may_differ = needs & (EXPR_NEEDS_LOOKUPS | EXPR_NEEDS_PLATFORM) ||
				(needs & EXPR_NEEDS_FIELDS && r->batch.context.has_schema);
	const bool sets_job_ids = r->definition.sets_job_id && flow_batch_claims_job_ids(&r->batch);
	if (r->is_settling || r->plan.choices || !(may_differ || sets_job_ids)) return true;
	if (json_object_size(r->plan.targets) > 0) return false;
	r->plan.choices = json_object();
	return true;
}

/* A message without a way needs no record. If it gets one in a retry, it is either written in order, or its target's
 * position has passed it, and the first decision stands. */
bool choices_record(struct flow_run *r)
{
	struct choices c;
	bool are_same = true, has_new = false;
	if (r->is_settling || !r->plan.choices || json_object_size(r->plan.targets) == 0) return true;
	choices_init(&c, r);
	for (size_t i = 0; i < r->batch.count; i++) {
		const struct flow_item *item = &r->batch.items[i];
		const struct choice now = { item->way != WAY_NONE, item->partition,
			item->destination ? item->target : SLICE("") };
		struct choice *before = &c.of_msgs[item->index];
		are_same &= !before->is_made ||
			    (now.is_made && now.partition == before->partition && slice_eq(now.target, before->target));
		has_new |= now.is_made && !before->is_made;
		*before = now;
	}
	if (are_same && has_new) choices_store(&c, r);
	choices_deinit(&c);
	return are_same;
}

/* A plan without a record has written nothing by a lookup or a schema. */
void choices_replay(struct flow_run *r)
{
	struct flow_batch *b = &r->batch;
	struct choices c;
	b->context.ignores_schema = true;
	if (!r->plan.choices && !(flow_expressions_needs(&r->settled_route, EXPRESSIONS_ROUTE) & EXPR_NEEDS_LOOKUPS))
		return;
	choices_init(&c, r);
	for (; b->routed_count < b->count; b->routed_count++) {
		struct flow_item *item = &b->items[b->routed_count];
		const struct choice *choice = &c.of_msgs[item->index];
		if (!choice->is_made || choice->partition >= plan_layout(&r->plan, choice->target).partitions) continue;
		item->way = WAY_TO;
		item->target = flow_batch_copy(b, choice->target);
		item->partition = choice->partition;
	}
	choices_deinit(&c);
}
