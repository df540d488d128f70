/* SPDX-License-Identifier: Apache-2.0 */
/* A flow's position is in its sources, and its results are in its targets. If only some of these go back to a backup,
 * the flow would skip or repeat messages. So the row of a stream records its restore, and a flow waits until a change
 * of its definition has accepted that. All of this is in the catalogue, so every node comes to the same verdict. */
#include "restored_streams.h"

#include "tables.h"
#include "thebes/base/command_words.h"
#include "thebes/flow_restore.h"
#include "thebes/internal_streams.h"

enum restore_verdict : uint8_t { RESTORED_NOTHING, RESTORED_TOGETHER, RESTORED_APART, RESTORED_NOT_YET };

struct restore_survey {
	const struct stations *stations; /* borrowed, like the next two */
	const struct station *first;     /* that was restored; NULL: none was */
	const struct station *unfinished;
	struct slice account;
	uint64_t accepted;
	struct buf other; /* describes a stream that is not from the backup of `first`; empty: all are */
};

static const struct stream_config *station_row_config(const struct station *s)
{
	return stream_catalogue_config(station_stream(s));
}

static void restored_stream_describe(struct buf *to, const struct station *s)
{
	struct buf name = {};
	unsigned partition;
	station_name_external(&name, station_stream_name(s), &partition);
	if (partition > 1) buf_printf(to, "partition %u of ", partition);
	if (partition)
		buf_printf(to, "station %s", buf_str(&name));
	else
		buf_printf(to, "stream %.*s", SLICE_FMT(station_stream_name(s)));
	buf_deinit(&name);
}

/* ---- the streams of a flow ---- */

static bool survey_is_restored(const struct restore_survey *v, const struct station *s)
{
	return s && station_row_config(s)->restored.index > v->accepted;
}

/* A stream that was added after the restore of `older` has got nothing from the flow, which has waited since. */
static void survey_add_stream(struct restore_survey *v, const struct station *s, const struct station *older)
{
	bool fits = survey_is_restored(v, older) && station_group(s) > station_group(older);
	if (survey_is_restored(v, s)) {
		if (!v->first) v->first = s;
		if (station_row_config(s)->is_restoring) v->unfinished = s;
		fits = station_row_config(s)->restored.backup == station_row_config(v->first)->restored.backup;
	}
	if (!fits && v->other.n == 0) restored_stream_describe(&v->other, s);
}

static void survey_add_name(struct restore_survey *v, struct slice name)
{
	const struct station *first = nullptr;
	struct buf stream = {};
	for (unsigned number = 1, last = 0; number <= last + FLOW_PARTITION_GAP_MAX; number++, buf_clear(&stream)) {
		station_name_internal(&stream, name, number);
		const struct station *s = stations_find_any(v->stations, v->account, buf_slice(&stream));
		if (!s) continue;
		survey_add_stream(v, s, first);
		if (!first) first = s;
		last = number;
	}
	buf_deinit(&stream);
	if (first) return;

	const struct station *plain = stations_find_any(v->stations, v->account, name);
	if (plain)
		survey_add_stream(v, plain, nullptr);
	else if (v->other.n == 0)
		buf_printf(&v->other, "%.*s", SLICE_FMT(name));
}

static bool name_has_ends(struct slice name, struct slice head, struct slice tail)
{
	return name.n >= head.n + tail.n && slice_eq_nocase(slice_first(name, head.n), head) &&
	       slice_eq_nocase(slice_from(name, name.n - tail.n), tail);
}

/* Any stream may be a computed target, if it has the text before the first expression and after the last one. */
static void survey_add_computed(struct restore_survey *v, struct slice template, const struct station *source)
{
	const struct slice head = slice_first(template, (size_t)slice_find(template, '{'));
	const uint8_t *close = memrchr(template.p, '}', template.n);
	const struct slice tail = close ? slice_from(template, (size_t)(close - template.p) + 1) : SLICE_NULL;
	struct buf name = {};
	const struct station *s;
	for (size_t at = 0; (s = map_next(&v->stations->by_name, &at)) != nullptr; buf_clear(&name)) {
		if (!slice_eq(station_account(s)->name, v->account) || station_is_internal(s)) continue;
		station_name_external(&name, station_stream_name(s), nullptr);
		if (name_has_ends(buf_slice(&name), head, tail) || name_has_ends(station_stream_name(s), head, tail))
			survey_add_stream(v, s, source);
	}
	buf_deinit(&name);
}

static void survey_add_place(struct restore_survey *v, struct slice place, const struct station *source)
{
	if (place.n == 0 || flow_place_of(place).connector.n) return;
	if (slice_find(place, '{') >= 0)
		survey_add_computed(v, place, source);
	else
		survey_add_name(v, place);
}

/* The caller deinits v->other. */
static enum restore_verdict survey_flow(struct restore_survey *v, const struct flows *flows, const struct object *o,
	const json_t *fields, uint64_t accepted)
{
	*v = (struct restore_survey) { .stations = flows->stations, .account = o->account, .accepted = accepted };
	const json_t *from = json_object_get(fields, "from");
	for (size_t i = 0; i < json_array_size(from); i++)
		survey_add_place(v, json_slice(json_array_get(from, i)), nullptr);

	struct buf inbox = {};
	buf_printf(&inbox, FLOW_PREFIX "%.*s", SLICE_FMT(o->name));
	const struct station *s = stations_find_any(flows->stations, o->account, buf_slice(&inbox));
	if ((s && station_is_inbox(s)) || flow_aggregates(fields) || flow_has_outside_source(fields))
		survey_add_name(v, buf_slice(&inbox));
	buf_deinit(&inbox);

	const struct station *source = v->first;
	survey_add_place(v, json_get_slice(fields, "to"), source);
	survey_add_place(v, json_get_slice(fields, "else"), source);
	if (!v->first) return RESTORED_NOTHING;
	if (v->unfinished) return RESTORED_NOT_YET;
	return v->other.n ? RESTORED_APART : RESTORED_TOGETHER;
}

/* ---- waiting ---- */

/* A copy from another region has an index of that region's catalogue. */
uint64_t flow_restores_accepted(const struct flows *flows, const struct object *o)
{
	if (diag_fault(flows->stations->diag, FAULT_bug_flow_ignores_restore)) return UINT64_MAX;
	json_auto_t *fields = flow_object_fields(o);
	const uint64_t accepted = json_get_count(fields, FLOW_NAMING_KEY "." RESTORES_ACCEPTED_KEY);
	return u64_max(o->first_revision, u64_min(accepted, o->revision));
}

static void survey_print_apart(struct buf *why, struct restore_survey *v)
{
	restored_stream_describe(why, v->first);
	buf_printf(why,
		" was restored, but %s was not restored from the same backup, so the flow would skip or repeat "
		"messages. ",
		buf_str(&v->other));
}

/* A new start deletes no key of which the source has no trace: one of a lost history, or whose tombstone is gone. It
 * replaces the inbox of running totals, which usually has results by then. */
static void restore_print_table_remedy(
	struct buf *why, const struct flow_tables *t, const json_t *fields, const char *flow)
{
	buf_append_str(why, "Its target may have keys that its source lacks. To rebuild it, first empty it");
	if (t->target == FLOW_TABLE_STATION) {
		buf_append_str(why, " with `thebes station purge ");
		words_append_name(why, json_get_text(fields, "to"));
		buf_append_str(why, "`");
	}
	const char *options = t->source == FLOW_TABLE_TOTALS ? "--start first --accept-loss" : "--start first";
	buf_printf(why, ", then run `thebes flow set %s %s`, and rebuild the tables that are filled from it too. ",
		WORDS_AND(flow, options));
}

static void restore_print_remedies(
	struct buf *why, const struct flows *flows, const struct object *o, const json_t *fields, const char *flow)
{
	const struct flow_tables t = flow_tables_of(flows, o);
	if (flow_tables_keep_keys(&t))
		restore_print_table_remedy(why, &t, fields, flow);
	else
		buf_printf(why, "`thebes flow set %s %s` reads its sources again from there, and ",
			WORDS_AND(flow, "--start WHERE"));
	buf_printf(
		why, "`thebes flow resume %s %s` continues at its present position", WORDS_AND(flow, "--accept-loss"));
}

const char *flow_restore_trouble(const struct flows *flows, const struct object *o, uint64_t accepted, struct buf *why)
{
	json_auto_t *fields = flow_object_fields(o);
	struct restore_survey v;
	const enum restore_verdict verdict = survey_flow(&v, flows, o, fields, accepted);
	const char *kind = nullptr;
	struct buf flow = {};
	buf_printf(&flow, "%s%.*s", options_end(o->name), SLICE_FMT(o->name));

	if (verdict == RESTORED_NOT_YET) {
		kind = FLOW_KIND_RESTORING;
		restored_stream_describe(why, v.unfinished);
		buf_append_str(why, " is being restored");
	} else if (verdict == RESTORED_APART) {
		kind = FLOW_KIND_RESTORED_APART;
		survey_print_apart(why, &v);
		restore_print_remedies(why, flows, o, fields, buf_str(&flow));
	} else if (verdict == RESTORED_TOGETHER && !json_get_flag(fields, "paused")) {
		kind = FLOW_KIND_RESTORED_TOGETHER;
		restored_stream_describe(why, v.first);
		buf_printf(why, " was restored. `thebes flow resume %s` continues at the saved position%s",
			buf_str(&flow),
			flow_place_of(json_get_slice(fields, "to")).connector.n
				? ", so its connector gets the later messages again"
				: "");
	}
	buf_deinit(&flow);
	buf_deinit(&v.other);
	return kind;
}

/* The run keeps the index of its own revision: a newer one may have accepted a restore by a new start. */
struct slice run_restore_problem(struct flow_run *r)
{
	const struct flows *flows = r->flows;
	const uint64_t revision = stations_revision(flows->stations, flows->catalogue);
	if (revision == r->restores.checked_revision) return buf_slice(&r->restores.problem);

	const struct object *o = object_find(flows->catalogue, SLICE(FLOW_KIND), r->task->account, r->task->name);
	if (!o || (o->revision != r->task->revision && r->restores.problem.n)) /* the task ends soon */
		return buf_slice(&r->restores.problem);
	r->restores.checked_revision = revision;
	buf_clear(&r->restores.problem);
	(void)flow_restore_trouble(flows, o, r->restores.accepted, &r->restores.problem);
	return buf_slice(&r->restores.problem);
}

/* ---- accepting ---- */

static enum restore_verdict flow_judge_restores(const struct flows *flows, const struct object *o, const json_t *fields)
{
	struct restore_survey v;
	const enum restore_verdict verdict = survey_flow(&v, flows, o, fields, flow_restores_accepted(flows, o));
	buf_deinit(&v.other);
	return verdict;
}

bool flow_restores_need_consent(const struct flows *flows, const struct object *o)
{
	json_auto_t *fields = flow_object_fields(o);
	return flow_judge_restores(flows, o, fields) > RESTORED_TOGETHER;
}

/* A change may also name a stream that was restored before the flow had anything to do with it. */
void flow_accept_restores(const struct flows *flows, const struct object *old, json_t *fields, bool accepts_loss)
{
	json_auto_t *before = flow_object_fields(old);
	const bool keeps_start = slice_eq(json_get_slice(before, "since"), json_get_slice(fields, "since"));
	if (keeps_start && !accepts_loss && flow_restores_need_consent(flows, old)) return;
	if (flow_judge_restores(flows, old, fields) == RESTORED_NOTHING) return;

	json_field_set(flow_naming_ensure(fields, old, flows->stations->io), RESTORES_ACCEPTED_KEY,
		json_integer((json_int_t)catalogue_index(flows->catalogue)));
}
