/* SPDX-License-Identifier: Apache-2.0 */
/* A group of a queue does not record which of the jobs behind it it has run, and which it has skipped. That follows
 * from its start and from the filters that it had when it took each job. Its *coverage* keeps both, as a member of the
 * stored configuration, so that checkpoints and regions carry it:
 *
 *   {"from": 1, "aliased": 1, "folded": 40, "index": 70,
 *    "earlier": [{"passed": 90, "end": 101, "where": "…", "checked": true, "subjects": ["…"]}, …]}
 *
 *   from     nothing is known of the jobs below it
 *   aliased  an earlier version, whose filters find a header in one spelling only, may have taken the jobs below it
 *   folded   an ILIKE that folds only ASCII may have taken the jobs below it, or any job if it is absent
 *   index    of the entry with the last change of filters
 *   earlier  the replaced filters, oldest first. When they were replaced, the group had taken all jobs below `passed`,
 *            and none from `end` on. Between the two, this filter or a later one has taken a job.
 *
 * Only the leader knows how far it has skipped. So a follower assumes the end of the stream, until a COVERED record
 * lowers that. An `end` that is too high can only make a finished job look unfinished. A `passed` that is too high
 * would delete jobs, so each replica lowers it by itself (coverage_fit_position).
 *
 * The records that create and update a group look the same in every version, and old ones are replayed. So `aliased` has
 * no bound at first. It gets one when this replica leads or applies a COVERED record, which no earlier version has
 * written. A bound that is too high can only make a finished job look unfinished, too.
 *
 * ILIKE folds Unicode from format level 10 on. A leader without that level may follow one that has it, until an entry of
 * the latter is committed. So `folded` is stored only when its COVERED record is applied. */
#include "delivery/where.h"
#include "retention/queue_groups.h"
#include "retention/retention.h"
#include "state/records.h"

#include "thebes/expr.h"
#include "thebes/json.h"

enum { EARLIER_FILTERS_MAX = 16 };
#define ALIASED_UNBOUNDED ((uint64_t)INT64_MAX)

struct coverage {
	json_t *fields;                               /* owned */
	struct expr *conditions[EARLIER_FILTERS_MAX]; /* owned; NULL: there is none, or it is invalid */
	struct expr_input *input;                     /* owned; NULL without a condition */
	uint64_t passed_max;
};

static json_t *coverage_filters(const struct coverage *v) { return json_object_get(v->fields, "earlier"); }

static void coverage_set_number(json_t *object, const char *key, uint64_t number)
{
	json_field_set(object, key, json_integer((json_int_t)u64_min(number, INT64_MAX)));
}

/* ---- the stored form ---- */

void coverage_free(struct consumer *c)
{
	struct coverage *v = c->coverage;
	if (!v) return;
	for (size_t i = 0; i < COUNT_OF(v->conditions); i++) expr_free(v->conditions[i]);
	expr_input_free(v->input);
	json_decref(v->fields);
	mem_free(v);
	c->coverage = NULL;
}

/* Backups and other regions may have any text. */
static bool coverage_is_valid(const json_t *fields)
{
	const json_t *filters = json_object_get(fields, "earlier");
	return json_is_integer(json_object_get(fields, "from")) && json_is_array(filters) &&
	       json_array_size(filters) <= EARLIER_FILTERS_MAX;
}

void coverage_configure(struct consumer *c)
{
	json_t *fields = c->config.coverage ? json_loads(c->config.coverage, 0, NULL) : NULL;
	coverage_free(c);
	if (!coverage_is_valid(fields)) {
		json_decref(fields);
		return;
	}

	struct coverage *v = c->coverage = NEW(struct coverage);
	v->fields = fields;
	c->applied.covered_from_sseq = json_get_count(fields, "from");
	for (size_t i = 0; i < json_array_size(coverage_filters(v)); i++) {
		const json_t *filter = json_array_get(coverage_filters(v), i);
		const struct slice where = json_get_slice(filter, "where");
		c->applied.covered_from_sseq = u64_max(c->applied.covered_from_sseq, json_get_count(filter, "end"));
		v->passed_max = u64_max(v->passed_max, json_get_count(filter, "passed"));
		if (where.n) v->conditions[i] = expr_compile(where, EXPR_CONDITION, &(struct expr_error) { 0 });
		if (v->conditions[i] && !v->input) v->input = expr_input_new();
	}
}

/* Forgets the oldest filters if their jobs have left the stream, or if there are too many. */
static void coverage_store(struct consumer *c, json_t *fields)
{
	json_t *filters = json_object_get(fields, "earlier");
	struct stream_state stream;
	stream_state(c->set->stream, &stream);
	while (json_array_size(filters) > 0) {
		const uint64_t end = json_get_count(json_array_get(filters, 0), "end");
		const bool fits = json_array_size(filters) <= EARLIER_FILTERS_MAX &&
				  json_dumpb(fields, NULL, 0, JSON_COMPACT) <= COVERAGE_BYTES_MAX;
		if (fits && end > stream.first_seq) break;
		coverage_set_number(fields, "from", u64_max(json_get_count(fields, "from"), end));
		(void)json_array_remove(filters, 0);
	}

	const size_t bytes = json_dumpb(fields, NULL, 0, JSON_COMPACT);
	mem_free(c->config.coverage);
	c->config.coverage = mem_zalloc(bytes + 1);
	(void)json_dumpb(fields, c->config.coverage, bytes, JSON_COMPACT);
	coverage_configure(c);
	ASSERT(c->coverage); /* a restart reads the same text */
	consumer_mark_changed(c);
}

void coverage_begin(struct consumer *c)
{
	if (c->coverage || !consumers_need_group(c->set) || !consumer_is_group(c)) return;

	json_t *fields = json_pack("{s:[]}", "earlier");
	coverage_set_number(fields, "from", c->applied.covered_from_sseq);
	coverage_set_number(fields, "aliased", ALIASED_UNBOUNDED);
	coverage_store(c, fields);
	json_decref(fields);
}

/* ---- changes ---- */

static json_t *earlier_filter_new(const struct consumer *c, uint64_t end)
{
	json_t *filter = json_object(), *subjects = json_array(), *where = consumer_setting_new(&c->config, "where");
	for (size_t i = 0; i < c->config.filter_count; i++)
		(void)json_array_append_new(subjects, json_string(c->config.filters[i]));
	coverage_set_number(filter, "passed", c->applied.delivered_sseq + 1);
	coverage_set_number(filter, "end", end);
	if (where) json_field_set(filter, "where", where);
	if (c->config.is_checked) json_field_set(filter, "checked", json_true());
	json_field_set(filter, "subjects", subjects);
	return filter;
}

static void coverage_log_soon(struct consumer *c)
{
	c->log.has_unlogged_coverage = true;
	consumer_mark_dirty(c);
}

/* Records that filters which find a header in either spelling take all further jobs. Returns true if that was not known. */
static bool coverage_bound_aliased(struct consumer *c)
{
	if (coverage_first_aliased_seq(c) != ALIASED_UNBOUNDED) return false;
	coverage_set_number(c->coverage->fields, "aliased", consumer_highest_taken(c) + 1);
	coverage_store(c, c->coverage->fields);
	return true;
}

void consumer_on_filter_change(struct consumer *c, uint64_t index)
{
	struct stream_state stream;
	stream_state(c->set->stream, &stream);
	const uint64_t end = (c->set->leading ? consumer_highest_taken(c) : stream.last_seq) + 1;
	coverage_begin(c);
	if (!c->coverage) {
		c->applied.covered_from_sseq = u64_max(c->applied.covered_from_sseq, end);
		return;
	}

	(void)json_array_append_new(coverage_filters(c->coverage), earlier_filter_new(c, end));
	coverage_set_number(c->coverage->fields, "index", index);
	coverage_store(c, c->coverage->fields);
	if (!c->set->leading) return;
	(void)coverage_bound_aliased(c);
	coverage_log_soon(c);
}

/* Records that only the present filter takes the jobs from `end` on. Returns true if that was not known. */
static bool coverage_limit(struct consumer *c, uint64_t end)
{
	const json_t *filters = coverage_filters(c->coverage);
	bool is_lowered = false;
	for (size_t i = 0; i < json_array_size(filters); i++) {
		json_t *filter = json_array_get(filters, i);
		if (json_get_count(filter, "end") <= end) continue;
		coverage_set_number(filter, "passed", u64_min(json_get_count(filter, "passed"), end));
		coverage_set_number(filter, "end", end);
		is_lowered = true;
	}
	if (is_lowered)
		coverage_store(c, c->coverage->fields);
	else
		coverage_configure(c); /* restoring the jobs ahead of the position has raised covered_from_sseq */
	return is_lowered;
}

void coverage_fit_position(struct consumer *c)
{
	const uint64_t passed = c->applied.delivered_sseq + 1;
	if (!c->coverage || c->coverage->passed_max <= passed) return;

	const json_t *filters = coverage_filters(c->coverage);
	for (size_t i = 0; i < json_array_size(filters); i++) {
		json_t *filter = json_array_get(filters, i);
		coverage_set_number(filter, "passed", u64_min(json_get_count(filter, "passed"), passed));
	}
	coverage_store(c, c->coverage->fields);
	ASSERT(c->coverage->passed_max <= passed);
}

void coverage_lead(struct consumer *c)
{
	coverage_begin(c);
	if (!c->coverage) return;
	ASSERT(c->set->leading);

	c->leader.folded_sseq = 0;
	coverage_fit_position(c);
	if (coverage_bound_aliased(c)) coverage_log_soon(c);
	if (coverage_limit(c, consumer_highest_taken(c) + 1)) coverage_log_soon(c);
	/* No earlier filter is credited with a job that this leader will take. */
	ASSERT(c->coverage->passed_max <= c->applied.delivered_sseq + 1);
}

void coverage_begin_folding(struct consumer *c)
{
	ASSERT(c->set->leading);
	if (!c->coverage || c->leader.folded_sseq || json_get_count(c->coverage->fields, "folded")) return;
	c->leader.folded_sseq = consumer_highest_taken(c) + 1;
	coverage_log_soon(c);
}

/* If the record is refused, the followers keep their higher bounds. */
void coverage_log(struct consumer *c)
{
	struct buf record = { 0 };
	c->log.has_unlogged_coverage = false;
	if (!c->coverage) return;
	record_covered(&record, c->id, json_get_count(c->coverage->fields, "index"), c->applied.covered_from_sseq,
		c->leader.folded_sseq);
	(void)stream_propose_consumer(c->set->stream, buf_slice(&record), NULL);
	buf_deinit(&record);
}

void coverage_apply(struct consumer *c, uint64_t index, uint64_t end)
{
	if (!c->coverage) return;
	(void)coverage_bound_aliased(c);
	if (json_get_count(c->coverage->fields, "index") == index) (void)coverage_limit(c, end);
}

void coverage_apply_folded(struct consumer *c, uint64_t seq)
{
	if (!c->coverage || json_get_count(c->coverage->fields, "folded")) return;
	coverage_set_number(c->coverage->fields, "folded", seq);
	coverage_store(c, c->coverage->fields);
}

/* ---- jobs ---- */

uint64_t coverage_first_seq(const struct consumer *c)
{
	return c->coverage ? json_get_count(c->coverage->fields, "from") : c->applied.covered_from_sseq;
}

uint64_t coverage_first_aliased_seq(const struct consumer *c)
{
	return c->coverage ? json_get_count(c->coverage->fields, "aliased") : consumer_highest_taken(c) + 1;
}

uint64_t coverage_first_folded_seq(const struct consumer *c)
{
	const uint64_t stored = c->coverage ? json_get_count(c->coverage->fields, "folded") : 0;
	if (stored) return stored;
	const bool is_folding = c->set->leading && !c->leader.was_frozen && c->leader.folded_sseq;
	return is_folding ? c->leader.folded_sseq : consumer_highest_taken(c) + 1;
}

static bool earlier_filter_has_subject(const json_t *filter, struct slice subject)
{
	const json_t *subjects = json_object_get(filter, "subjects");
	for (size_t i = 0; i < json_array_size(subjects); i++) {
		const struct slice pattern = json_slice(json_array_get(subjects, i));
		if (subject_is_valid(pattern) && subject_match(pattern, subject)) return true;
	}
	return json_array_size(subjects) == 0;
}

static bool earlier_filter_matches(
	const struct consumer *c, size_t number, const struct stream_msg *m, bool if_unknown, uint64_t *work)
{
	const struct coverage *v = c->coverage;
	const json_t *filter = json_array_get(coverage_filters(v), number);
	ASSERT(number < COUNT_OF(v->conditions) && (v->input || !v->conditions[number]));
	if (!earlier_filter_has_subject(filter, m->subject)) return false;
	if (!v->conditions[number]) return json_get_slice(filter, "where").n == 0;
	if (!condition_bind(c->set, v->conditions[number], json_get_flag(filter, "checked"), v->input))
		return if_unknown;
	return condition_test(c, v->conditions[number], v->input, m, if_unknown, work);
}

bool coverage_has_matched(struct consumer *c, const struct stream_msg *m, bool if_unknown, uint64_t *work)
{
	if (!c->coverage || m->seq < coverage_first_seq(c) || m->seq >= c->applied.covered_from_sseq) return false;
	if (!consumer_has_taken(c, m->seq) || consumer_starts_behind(c, m)) return false;

	const json_t *filters = coverage_filters(c->coverage);
	for (size_t i = 0; i < json_array_size(filters); i++) {
		const json_t *filter = json_array_get(filters, i);
		if (m->seq >= json_get_count(filter, "end")) continue;
		if (!earlier_filter_matches(c, i, m, if_unknown, work)) return false;
		if (m->seq < json_get_count(filter, "passed")) return true;
	}
	return consumer_matches(c, m->subject) && where_test(c, m, if_unknown, work);
}
