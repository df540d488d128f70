/* SPDX-License-Identifier: Apache-2.0 */
/* The filter of a consumer: an expression in its metadata (docs/use/expressions.md). The leader evaluates it for each new
 * message, and moves past those that do not match. A skipped message below the delivered sequence is finished like an
 * acknowledged one, so a skip needs no record of its own: the next STATE record has the position. Only where acks
 * remove messages from the stream does that record also name each skipped message.
 *
 * A message for which the filter fails might have matched, so it becomes a dead letter where the group can have one. */
#include "delivery/acks.h"
#include "delivery/deliver.h"
#include "delivery/delivery.h"
#include "delivery/where.h"
#include "retention/queue_groups.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"

#include "thebes/consumer_filter.h"
#include "thebes/json.h"
#include "thebes/stream/dialect.h"
#include "thebes/stream/schedules.h"

enum {
	SKIP_WORK = 60,
	SKIP_WITH_ACK_WORK = 1000, /* includes applying the ack */
	ACKING_MAX = 8192,         /* skipping waits while so many acks are not applied */
	LARGE_WORK = 100 * 1000,   /* the memory for such a message is freed at once */
};

static json_t *where_text_new(const struct consumer_config *c) { return consumer_setting_new(c, "where"); }

bool where_is_kept(const struct consumer *c, const struct consumer_config *next)
{
	json_t *before = where_text_new(&c->config), *after = where_text_new(next);
	const bool is_kept = slice_eq(json_slice(before), json_slice(after));
	json_decref(before);
	json_decref(after);
	return is_kept;
}

/* Returns NULL without a filter, and then sets error->column to 0; or if the filter is invalid. */
static struct expr *where_compile(const struct consumer_config *c, struct expr_error *error)
{
	*error = (struct expr_error) { 0 };
	json_t *value = where_text_new(c);
	struct slice text = json_slice(value);
	struct expr *x = text.n ? expr_compile(text, EXPR_CONDITION, error) : NULL;
	json_decref(value);
	return x;
}

bool where_config_check(const struct consumer_config *c, const struct stream_config *s, struct js_error *e)
{
	struct expr_error error;
	struct expr *x = where_compile(c, &error);
	bool is_filtered = x != NULL;
	expr_free(x);
	if (error.column)
		return js_error_set(
			e, JS_CONSUMER_CREATE, "metadata " WHERE_KEY ": column %u: %s", error.column, error.reason);
	if (is_filtered && s->retention == STREAM_WORKQUEUE)
		return js_error_set(e, JS_CONSUMER_CREATE,
			"metadata " WHERE_KEY ": work-queue retention would remove the messages that the filter skips");
	return true;
}

/* A filter keeps its dialect, because the group has skipped messages by it. */
bool where_choose_dialect(
	const struct consumers *consumers, const struct consumer *old, struct consumer_config *next, struct js_error *e)
{
	if (old && where_is_kept(old, next)) {
		next->is_checked = old->config.is_checked;
		return true;
	}
	struct expr *x = where_compile(next, &(struct expr_error) {});
	if (!x) return true;

	const char *refusal = stream_expr_checks_refusal(consumers->stream);
	const bool has_attempts = expr_needs(x) & EXPR_NEEDS_ATTEMPTS;
	expr_free(x);
	next->is_checked = !refusal;
	return !refusal || !has_attempts ||
	       js_error_set(e, JS_CONSUMER_CREATE, "the filter has a try_ function: %s", refusal);
}

void where_free(struct consumer *c)
{
	expr_free(c->where.condition);
	expr_input_free(c->where.input);
	c->where.condition = NULL;
	c->where.input = NULL;
}

/* Ignores an invalid filter: a stored configuration may be older than the meaning of the key. */
void where_configure(struct consumer *c)
{
	struct expr_error error;
	where_free(c);
	c->where.condition = where_compile(&c->config, &error);
	if (c->where.condition) c->where.input = expr_input_new();
}

void consumers_set_filter_source(struct consumers *consumers, bool (*bind)(void *arg, struct expr_input *in))
{
	consumers->bind_filter = bind;
}

bool condition_bind(
	const struct consumers *consumers, const struct expr *condition, bool is_checked, struct expr_input *input)
{
	const bool is_bound = !consumers->bind_filter || consumers->bind_filter(consumers->wake_arg, input);
	if (is_checked) expr_input_set_dialect(input, EXPR_DIALECT_CHECKED);
	return is_bound || !(expr_needs(condition) & EXPR_NEEDS_FIELDS);
}

/* Prepares the filter for the current callback. Returns false while it cannot read the fields of messages. */
static bool where_bind(struct consumer *c)
{
	struct where *w = &c->where;
	w->awaits_schema = w->condition && !condition_bind(c->set, w->condition, c->config.is_checked, w->input);
	return !w->awaits_schema;
}

/* A group of a queue skips a job because another group takes it. Its ack would remove the job if it followed an update
 * that takes the job's subject from that group. */
bool where_is_ready(struct consumer *c)
{
	if (!where_bind(c)) return false;
	if (!c->where.condition) return true;

	if (expr_needs(c->where.condition) & EXPR_NEEDS_CASES && expr_input_folds_unicode(c->where.input))
		coverage_begin_folding(c);
	c->where.awaits_schema = consumers_need_group(c->set) && consumers_are_changing_subjects(c->set);
	return !c->where.awaits_schema;
}

/* Counts a message that does not match, and adds the cost to *work. Sets *failure as expr_test returns it. */
static bool where_matches(struct consumer *c, const struct stream_msg *m, uint64_t *work, const char **failure)
{
	struct where *w = &c->where;
	enum expr_truth truth;
	expr_input_set(w->input, m->subject, m->header, m->payload);
	expr_input_set_time(w->input, m->time_ns);
	*failure = expr_test(w->condition, w->input, &truth);
	const bool matches = truth == EXPR_TRUE;
	*work += SKIP_WORK + expr_input_work(w->input);
	if (!matches) diag_count(c->set->diag, COUNTER_filter_skips);
	if (*failure || (!matches && expr_input_warning(w->input))) w->unevaluated_count++;
	if (expr_input_work(w->input) > LARGE_WORK) expr_input_set(w->input, SLICE_NULL, SLICE_NULL, SLICE_NULL);
	return matches;
}

/* Returns true if the group may have taken the message in an earlier version, whose filter had another result. */
static bool condition_may_have_differed(const struct consumer *c, const struct expr_input *input, uint64_t seq)
{
	return (expr_input_has_read_alias(input) && seq < coverage_first_aliased_seq(c)) ||
	       (expr_input_has_folded_unicode(input) && seq < coverage_first_folded_seq(c));
}

bool condition_test(const struct consumer *c, const struct expr *condition, struct expr_input *input,
	const struct stream_msg *m, bool if_unknown, uint64_t *work)
{
	enum expr_truth truth;
	expr_input_set(input, m->subject, m->header, m->payload);
	expr_input_set_time(input, m->time_ns);
	const char *failure = expr_test(condition, input, &truth);
	*work += SKIP_WORK + expr_input_work(input);
	const bool is_unknown = failure || condition_may_have_differed(c, input, m->seq);
	expr_input_set(input, SLICE_NULL, SLICE_NULL, SLICE_NULL);
	return is_unknown ? if_unknown : truth == EXPR_TRUE;
}

bool where_test(struct consumer *c, const struct stream_msg *m, bool if_unknown, uint64_t *work)
{
	if (!c->where.condition) return true;
	return where_bind(c) ? condition_test(c, c->where.condition, c->where.input, m, if_unknown, work) : if_unknown;
}

bool where_may_match(struct consumer *c, const struct stream_msg *m, uint64_t *work)
{
	return where_test(c, m, true, work);
}

bool where_surely_matches(struct consumer *c, const struct stream_msg *m)
{
	return where_test(c, m, false, &(uint64_t) { 0 });
}

static const char no_taker[] = "the filter of each group excludes it";

/* Returns the reason for a dead letter, if a queue would otherwise drop a message that the consumer skips. */
static const char *where_queue_failure(struct consumer *c, const struct stream_msg *m, uint64_t *work)
{
	const bool is_dropped =
		consumers_need_group(c->set) && consumer_is_group(c) && !consumers_find_taker(c->set, m, c, work);
	return is_dropped ? no_taker : NULL;
}

static bool where_keeps_failures(const struct consumer *c)
{
	return c->config.durable && consumer_takes_resends(c) &&
	       stream_config(c->set->stream)->stages.dead_letters.is_on;
}

/* With a failure the message becomes a dead letter. If these are off, a queue keeps it like one that was given up. */
static void where_end_pending(struct pending *p, const char *failure)
{
	if (!failure) {
		pending_end(p, ENDING_ACKED);
		return;
	}

	struct buf reason = { 0 };
	buf_printf(&reason, "%s%s", failure == no_taker ? "" : "the group's filter cannot be computed: ", failure);
	if (!pending_park_refused(p, buf_slice(&reason)) && !pending_fail(p, DEAD_REFUSED, buf_slice(&reason)))
		pending_end(p, failure == no_taker ? ENDING_GIVEN_UP : ENDING_ACKED);
	buf_deinit(&reason);
}

/* The ack takes no consumer sequence. */
static void where_ack(struct consumer *c, const struct stream_msg *m, const char *failure)
{
	struct pending *p =
		pending_add(c, m->seq, failure ? u64_max(c->leader.sent_cseq, 1) : c->leader.sent_cseq, 0, 0);
	if (c->order) order_remove(p);
	pending_set_msg_meta(p, m);
	where_end_pending(p, failure);
}

static void consumer_skip(struct consumer *c, uint64_t seq)
{
	consumer_take(c, seq, consumer_num_pending(c));
	c->log.has_unlogged_skips = true;
	consumer_log_soon(c);
}

/* It gets no ack, which would remove it. Mirrors and sources copy it. */
bool consumer_skips_schedule(struct consumer *c, uint64_t seq)
{
	if (c->config.direct || c->config.sourcing || !stream_is_station_schedule(c->set->stream, seq)) return false;
	consumer_skip(c, seq);
	return true;
}

bool where_skips_new(struct consumer *c, const struct stream_msg *m, uint64_t *work)
{
	const char *failure;
	ASSERT(c->set->leading && !consumer_has_taken(c, m->seq));
	if (where_matches(c, m, work, &failure)) {
		c->where.skipped_in_a_row = 0;
		return false;
	}
	consumer_skip(c, m->seq);
	c->where.skipped_in_a_row++;
	if (!where_keeps_failures(c)) failure = NULL; /* it is only counted */
	if (!failure) failure = where_queue_failure(c, m, work);
	/* An ack would end the dead letter that the message has from before a reset. */
	bool needs_ack = (failure || consumers_need_msg_meta(c->set)) && !pending_find(c, m->seq) &&
			 !consumer_dead_letter(c, m->seq);
	if (!needs_ack || diag_fault(c->set->diag, FAULT_bug_skip_leaves_message)) return true;
	where_ack(c, m, failure);
	*work += SKIP_WITH_ACK_WORK;
	return true;
}

bool where_skips_resent(struct pending *p, const struct stream_msg *m, uint64_t *work)
{
	const struct dead_letter *l = p->count == 0 ? consumer_dead_letter(p->consumer, p->sseq) : NULL;
	const char *failure;
	if (!l || l->cause != DEAD_EXPIRED || l->deliveries > 0) return false;
	if (where_matches(p->consumer, m, work, &failure)) return false;
	where_end_pending(p, failure);
	return true;
}

bool where_awaits_acks(const struct consumer *c) { return c->where.condition && c->pending.ending_count >= ACKING_MAX; }
