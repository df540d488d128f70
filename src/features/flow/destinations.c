/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the partition and the writer of each message. The partition follows from the message and the plan alone. */
#include "flow_internal.h"

#include "thebes/station_messages.h"
#include "thebes/station_overwrites.h"
#include "thebes/stream/outdated_letters.h"

struct flow_target {
	struct buf name;
	struct flow_layout layout; /* as in the plan */
	uint64_t round;            /* in which the layout was last compared with the stations */
	uint64_t checked_round;    /* in which `is_source` was set */
	bool is_source;
	struct flow_destination *destinations[]; /* borrowed: for each partition; NULL until it is used */
};

static struct slice target_key(const void *item) { return buf_slice(&((const struct flow_target *)item)->name); }
static struct slice destination_key(const void *item)
{
	return buf_slice(&((const struct flow_destination *)item)->stream);
}

void destinations_init(struct flow_run *r)
{
	map_init(&r->targets, r->task->stations->auth->seed, target_key);
	map_init(&r->destinations, r->task->stations->auth->seed, destination_key);
	r->used.count = 0;
}

void destinations_clear(struct flow_run *r)
{
	struct flow_target *target;
	struct flow_destination *destination;
	for (size_t at = 0; (target = map_next(&r->targets, &at)) != NULL;) {
		buf_deinit(&target->name);
		mem_free(target);
	}
	for (size_t at = 0; (destination = map_next(&r->destinations, &at)) != NULL;) {
		for (size_t i = 0; i < COUNT_OF(destination->writers); i++)
			if (destination->writers[i].run) origin_writer_deinit(&destination->writers[i].writer);
		buf_deinit(&destination->stream);
		buf_deinit(&destination->subject);
		mem_free(destination);
	}
	map_deinit(&r->targets);
	map_deinit(&r->destinations);
	destinations_init(r);
}

/* ---- targets ---- */

static struct flow_target *target_new(struct flow_run *r, struct slice name, struct flow_layout layout)
{
	struct flow_target *target = mem_zalloc(sizeof *target + layout.partitions * sizeof(struct flow_destination *));
	target->layout = layout;
	buf_append_slice(&target->name, name);
	map_put(&r->targets, target);
	return target;
}

static bool layouts_are_equal(struct flow_layout a, struct flow_layout b)
{
	return a.partitions == b.partitions && a.is_plain == b.is_plain && a.dedups_content == b.dedups_content;
}

static bool target_is_computed(const struct flow_run *r, const struct flow_item *item)
{
	return (item->way == WAY_TO ? &r->definition.to : &r->definition.otherwise)->name.value_count > 0;
}

static void item_fail_misdirected(struct flow_run *r, struct flow_item *item, struct buf *why)
{
	item->is_misdirected = !item->failure.n;
	flow_item_fail(&r->batch, item, "%s", buf_str(why));
}

static bool target_is_computed_table(const struct flow_run *r, const struct flow_item *item)
{
	return r->tables.is_enforced && r->tables.source && !r->is_settling && target_is_computed(r, item) &&
	       station_table_kind(r->task->stations, r->task->account, item->target);
}

/* Leaves *out NULL for an item that has failed, or that the plan which is being settled has never placed. */
static enum placing target_find(struct flow_run *r, struct flow_item *item, struct flow_target **out, struct buf *why)
{
	struct flow_target *target = map_get(&r->targets, item->target);
	*out = target && target->round == r->round ? target : NULL;
	if (*out) return PLACING_DONE;
	struct flow_layout planned = plan_layout(&r->plan, item->target);
	struct flow_layout now =
		r->is_settling ? planned : flow_layout_of(r->task->stations, r->task->account, item->target);
	if (planned.partitions && !layouts_are_equal(planned, now)) return PLACING_NEEDS_PLAN;
	if (now.partitions == 0 && r->is_settling) return PLACING_DONE;
	if (now.partitions == 0) {
		buf_append_str(why, "there is no station or stream ");
		buf_append_clean(why, item->target);
		if (!target_is_computed(r, item)) {
			r->trouble = FLOW_TROUBLE_TARGET_MISSING;
			return PLACING_WAITS;
		}
		item_fail_misdirected(r, item, why);
		buf_clear(why);
		return PLACING_DONE;
	}
	if (target_is_computed_table(r, item)) {
		buf_append_str(why, TABLE_COMPUTED_REFUSAL TABLE_AS_LOG_ADVICE);
		r->trouble = FLOW_TROUBLE_KEYS;
		return PLACING_WAITS;
	}
	if (!planned.partitions && !plan_add_target(&r->plan, item->target, now)) return PLACING_NEEDS_PLAN;
	*out = target ? target : target_new(r, item->target, now);
	(*out)->round = r->round;
	return PLACING_DONE;
}

/* ---- destinations ---- */

/* Two names may lead to one stream, which must have a single writer. */
static struct flow_destination *destination_find(struct flow_run *r, struct flow_target *target, unsigned index)
{
	if (target->destinations[index]) return target->destinations[index];
	struct buf stream = { 0 };
	flow_stream_print(&stream, buf_slice(&target->name), target->layout, index);
	struct flow_destination *destination = map_get(&r->destinations, buf_slice(&stream));
	if (destination) {
		buf_deinit(&stream);
	} else {
		destination = NEW(struct flow_destination);
		destination->stream = stream;
		map_put(&r->destinations, destination);
	}
	target->destinations[index] = destination;
	return destination;
}

static void destination_on_changed(struct origin_writer *w)
{
	run_resume(CONTAINER_OF(w, struct flow_writer, writer)->run, 0);
}

static void flow_writer_init(struct flow_writer *w, struct flow_run *r, struct slice stream, bool is_resent)
{
	struct buf name = { 0 };
	buf_printf(&name, "%.*s%s", SLICE_FMT(buf_slice(&r->group)), is_resent ? FLOW_RESENT_SUFFIX : "");
	w->run = r;
	w->writer = (struct origin_writer) { .task = r->task,
		.generation = r->plan.generation,
		.restored_index_max = r->restores.accepted,
		.has_lineage = true,
		.changed = destination_on_changed };
	origin_writer_init(&w->writer, stream, (struct origin) { buf_slice(&name), r->source });
	buf_deinit(&name);
}

static void destination_use(struct flow_run *r, struct flow_destination *destination, bool is_resent)
{
	struct flow_writer *w = &destination->writers[is_resent];
	if (w->round == r->round) return;
	w->round = r->round;
	array_push(&r->used, w);
	if (!w->run) flow_writer_init(w, r, buf_slice(&destination->stream), is_resent);
	if (!is_resent) origin_writer_set_epochs(&w->writer, &r->epochs);
}

/* Returns false. */
static bool destination_wait(struct flow_run *r, enum flow_trouble trouble)
{
	r->trouble = trouble;
	return false;
}

/* Checks the subject and the right to it; the default subject once in a round. Returns false if the flow must wait. */
static bool destination_takes(
	struct flow_run *r, struct flow_destination *destination, struct flow_item *item, struct buf *why)
{
	if (!item->subject.n && destination->round == r->round) return true;
	const struct station *s = stations_find(r->task->stations, r->task->account, buf_slice(&destination->stream));
	if (!s) {
		buf_printf(why, "it cannot write to %s: that partition is missing", buf_str(&destination->stream));
		return destination_wait(r, FLOW_TROUBLE_TARGET_REFUSES);
	}
	if (item->subject.n && !stream_config_overlaps(station_listed_config(s), item->subject)) {
		buf_printf(why, "stream %s does not have the subject ", buf_str(&destination->stream));
		buf_append_clean(why, item->subject);
		if (r->definition.subject.value_count == 0) return destination_wait(r, FLOW_TROUBLE_SUBJECT);
		item_fail_misdirected(r, item, why);
		buf_clear(why);
		return true;
	}
	if (item->subject.n)
		return flow_may_publish(&r->task->client, item->subject, why) || destination_wait(r, FLOW_TROUBLE_USER);
	destination->round = r->round;
	buf_clear(&destination->subject);
	if (flow_subject_print(&destination->subject, s))
		return flow_may_publish(&r->task->client, buf_slice(&destination->subject), why) ||
		       destination_wait(r, FLOW_TROUBLE_USER);
	buf_printf(why, "stream %s has no subject without wildcards: give the flow a subject",
		buf_str(&destination->stream));
	if (!target_is_computed(r, item)) return destination_wait(r, FLOW_TROUBLE_SUBJECT);
	item_fail_misdirected(r, item, why);
	buf_clear(why);
	destination->round = 0;
	return true;
}

/* A resent dead letter arrives behind later messages, so it would bring back a value that was replaced or deleted. */
static void item_refuse_replaced(struct flow_run *r, struct flow_item *item)
{
	const struct station *source = task_station(r->task);
	if (!source || station_overwrite_is_confirmed(source, r->msgs[item->index].dead_letter_id)) return;
	if (dead_letter_is_outdated(station_stream(source), item->seq))
		flow_item_fail(&r->batch, item, OUTDATED_LETTER_TEXT);
	else if (item->may_be_stale && item->way == WAY_TO && run_applies_changes(r))
		flow_item_fail(&r->batch, item,
			"the copy may have later changes of its row; to apply it anyway, resend it by its id with "
			"--overwrite");
}

/* Applies the rule of flow_avoids_loop to a target that only the message decides. */
static void item_refuse_loop(struct flow_run *r, struct flow_item *item, struct flow_target *target)
{
	const json_t *fields = r->definition.fields;
	if (!target_is_computed(r, item) || (item->way == WAY_TO && r->definition.where)) return;
	if (target->checked_round != r->round)
		target->is_source = flow_target_is_source(r->flows, r->task->account, fields, item->target);
	target->checked_round = r->round;
	if (target->is_source) flow_item_fail(&r->batch, item, "its target is also a source of the flow");
}

/* The ids of the input do not reach the target, and so do not decide. A queue checks the partition of a job id against the
 * key that the job has. */
unsigned flow_item_partition(const struct flow_item *item, struct flow_layout layout, unsigned source_index)
{
	const struct partition_msg m = { .key = item->job_id.n ? flow_item_edited_key(item) : item->key,
		.job_id = item->job_id,
		.payload = item->in.payload };
	return partition_choose(
		(struct partition_choice) { layout.partitions, layout.dedups_content }, m, source_index);
}

bool destinations_are_outdated(const struct flow_run *r, const struct flow_item *item)
{
	return !layouts_are_equal(
		plan_layout(&r->plan, item->target), flow_layout_of(r->task->stations, r->task->account, item->target));
}

enum placing destinations_place(struct flow_run *r, struct buf *why)
{
	struct flow_batch *b = &r->batch;
	r->used.count = 0;
	if (!choices_begin(r)) return PLACING_NEEDS_PLAN;
	for (size_t i = 0; i < b->count; i++) {
		struct flow_item *item = &b->items[i];
		struct flow_target *target;
		if (item->is_resent && item->way != WAY_NONE) item_refuse_replaced(r, item);
		if (item->way == WAY_NONE || !item->target.n) continue;
		enum placing placing = target_find(r, item, &target, why);
		if (placing == PLACING_NEEDS_PLAN && i > 0) { /* the items before it may have filled the plan */
			b->count = i;
			break;
		}
		if (placing != PLACING_DONE) return placing;
		if (!target) continue;
		if (!r->is_settling || !r->plan.choices)
			item->partition = flow_item_partition(item, target->layout, r->partition);
		item->destination = destination_find(r, target, item->partition);
		destination_use(r, item->destination, item->is_resent);
		if (!r->is_settling && !item->failure.n) item_refuse_loop(r, item, target);
		if (!r->is_settling && !item->failure.n && !destination_takes(r, item->destination, item, why))
			return PLACING_WAITS;
	}
	return choices_record(r) ? PLACING_DONE : PLACING_NEEDS_PLAN;
}
