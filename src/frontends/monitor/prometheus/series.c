/* SPDX-License-Identifier: Apache-2.0 */
#include "series.h"

#include <math.h>

#include "report.h"
#include "text.h"
#include "thebes/internal_streams.h"
#include "thebes/io_threads.h"
#include "thebes/js_settings.h"
#include "thebes/mirror.h"
#include "thebes/recurring.h"

enum { STEP_ROWS = 64 };
#define ABSENT ((double)NAN)

/* ---- functions for the values of metrics.def ---- */

/* In whole milliseconds, which print shorter. */
static double seconds_since(const struct series_source *v, int64_t wall_ns)
{
	if (wall_ns == 0) return ABSENT;
	int64_t ms = wall_ns < v->now_ns ? (v->now_ns - wall_ns) / (int64_t)NS_PER_MS : 0;
	return (double)ms / 1000;
}

static double oldest_age_seconds(const struct series_source *v)
{
	return consumer_status_lag(v->group) ? seconds_since(v, v->group->oldest.time_ns) : 0;
}

static uint64_t replicas_online(const struct station_status *s)
{
	uint64_t count = 1;
	for (unsigned i = 0; i < s->follower_count; i++) count += s->followers[i].is_up;
	return count;
}

static uint64_t replica_lag_max(const struct station_status *s)
{
	uint64_t lag = 0;
	for (unsigned i = 0; i < s->follower_count; i++) lag = u64_max(lag, s->followers[i].lag);
	return lag;
}

/* Returns the lag of the stream's sources, or the number of those that are not up to date. */
static double sources_sum(const struct series_source *v, bool counts_sources)
{
	const struct stream_config *c = v->stream->config;
	uint64_t sum = 0;
	for (size_t i = 0; i < c->source_count; i++) {
		struct source_status status;
		source_status_get(v->m->store.stations, v->station, &c->sources[i], &status);
		sum += counts_sources ? !status.is_up_to_date : status.lag;
	}
	return c->source_count ? (double)sum : ABSENT;
}

static double stream_limit(const struct series_source *v, bool is_in_bytes)
{
	struct stream_config thawed = { 0 };
	const struct stream_config *c = stream_config_shown(v->stream->config, &thawed);
	const int64_t limit = is_in_bytes ? c->max_bytes : c->max_msgs;
	stream_config_deinit(&thawed);
	return (double)limit;
}

/* An internal stream has the messages of a flow or of MQTT a second time, and records of its own. */
static double stream_traffic(const struct series_source *v)
{
	const struct stream_state *state = &v->stream->state;
	return station_is_internal(v->station) ? ABSENT : (double)(state->last_seq - state->skipped_count);
}

static double server_limit(const struct series_source *v, enum stream_storage storage)
{
	return v->m->store.stations ? (double)storage_capacity(v->m, storage) : ABSENT;
}

static double link_rtt_seconds(const struct link_status *l)
{
	return l->rtt_ns ? (double)l->rtt_ns / (double)NS_PER_S : ABSENT;
}

/* ---- the table ---- */

#define SERIES(name, type, scope, value, help)                                                                         \
	static double series_read_##name(const struct series_source *v) { return (double)(value); }
#include "thebes/metrics.def"

#define TYPE_COUNTER "counter"
#define TYPE_GAUGE "gauge"
#define TYPE_UNTYPED "untyped"
static const struct series {
	const char *name, *type, *help;
	enum series_scope scope;
	double (*read)(const struct series_source *v);
} all_series[] = {
#define SERIES(name, type, scope, value, help) { #name, TYPE_##type, help, SERIES_##scope, series_read_##name },
#include "thebes/metrics.def"
};

void series_table_add(struct series_table *t, enum series_scope scope, const struct series_source *v)
{
	double row[1 + COUNT_OF(all_series)];
	size_t count = 0;
	row[count++] = (double)t->labels.n;
	for (const struct series *s = all_series; s < all_series + COUNT_OF(all_series); s++)
		if (s->scope == scope) row[count++] = s->read(v);
	buf_append(&t->rows, row, count * sizeof *row);
	t->row_count++;
}

void series_table_deinit(struct series_table *t)
{
	buf_deinit(&t->shared_labels);
	buf_deinit(&t->labels);
	buf_deinit(&t->rows);
}

/* ---- printing ---- */

static double table_cell(const struct series_table *t, size_t row, size_t column)
{
	double value;
	memcpy(&value, t->rows.p + row * (t->rows.n / t->row_count) + column * sizeof value, sizeof value);
	return value;
}

static struct slice table_labels(const struct series_table *t, size_t row)
{
	size_t begin = row ? (size_t)table_cell(t, row - 1, 0) : 0;
	return slice_from(slice_first(buf_slice(&t->labels), (size_t)table_cell(t, row, 0)), begin);
}

static size_t series_column(const struct series *s)
{
	size_t column = 1;
	for (const struct series *before = all_series; before < s; before++) column += before->scope == s->scope;
	return column;
}

bool series_print(struct buf *b, const struct series_table tables[SERIES_SCOPE_COUNT], struct slice prefix,
	struct series_cursor *at)
{
	if (at->series == COUNT_OF(all_series)) return false;
	const struct series *s = &all_series[at->series];
	const struct series_table *t = &tables[s->scope];
	size_t column = series_column(s), end = size_min(at->row + STEP_ROWS, t->row_count);
	bool is_renamed = prefix.n && s->scope >= SERIES_VARZ;
	struct buf name = { 0 };
	if (is_renamed) buf_append_slice(&name, prefix);
	buf_append_str(&name, is_renamed ? strchr(s->name, '_') : s->name);
	if (at->row == 0 && end) prometheus_family(b, buf_slice(&name), s->type, s->help);
	for (; at->row < end; at->row++) {
		double value = table_cell(t, at->row, column);
		if (!isnan(value))
			prometheus_sample(
				b, buf_slice(&name), buf_slice(&t->shared_labels), table_labels(t, at->row), value);
	}
	if (end == t->row_count) *at = (struct series_cursor) { .series = at->series + 1 };
	buf_deinit(&name);
	return true;
}
