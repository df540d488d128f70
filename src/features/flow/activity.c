/* SPDX-License-Identifier: Apache-2.0 */
/* Counts, rates, the last error and the log of a flow on a partition. They are in the memory of its leader; the
 * plan also has the counts. */
#include "flow_internal.h"

#include "thebes/js_reply.h"
#include "thebes/json_writer.h"

#define SAMPLE_NS SECONDS(5)
enum { LINE_BYTES_MAX = 1024 };

const char *flow_count_name(enum flow_count count)
{
	static const char *const names[] = {
#define COUNT(name) #name,
		FLOW_COUNTS(COUNT)
#undef COUNT
	};
	ASSERT(count < FLOW_COUNT_KINDS);
	return names[count];
}

struct slice flow_activity_key(const void *item) { return buf_slice(&((const struct flow_activity *)item)->key); }

void flow_activity_free(struct flow_activity *activity)
{
	for (size_t i = 0; activity->lines && i < FLOW_LOG_LINES_MAX; i++) buf_deinit(&activity->lines[i].text);
	buf_deinit(&activity->last_error.text);
	buf_deinit(&activity->key);
	mem_free(activity->lines);
	mem_free(activity);
}

struct flow_activity *flow_activity_of(struct flows *flows, const struct object *o, struct slice stream)
{
	struct buf key = { 0 };
	buf_printf(&key, "%.*s%.*s%.*s\n%zu %zu %llu", SLICE_FMT(o->account), SLICE_FMT(o->name), SLICE_FMT(stream),
		o->account.n, o->name.n, (unsigned long long)o->first_revision);
	struct flow_activity *activity = map_get(&flows->activities, buf_slice(&key));
	if (activity) {
		buf_deinit(&key);
		return activity;
	}
	activity = NEW(struct flow_activity);
	*activity = (struct flow_activity) { .key = key,
		.account = slice_of(key.p, o->account.n),
		.name = slice_of(key.p + o->account.n, o->name.n),
		.stream = slice_of(key.p + o->account.n + o->name.n, stream.n),
		.io = flows->stations->io,
		.first_revision = o->first_revision };
	activity->older.time_ns = activity->newer.time_ns = io_now_ns(activity->io);
	map_put(&flows->activities, activity);
	return activity;
}

void flow_activity_log(struct flow_activity *activity, struct slice line)
{
	if (!activity->lines) activity->lines = mem_zalloc(FLOW_LOG_LINES_MAX * sizeof *activity->lines);
	struct flow_log_line *l = &activity->lines[activity->line_count++ % FLOW_LOG_LINES_MAX];
	l->time_ns = io_wall_ns(activity->io);
	buf_clear(&l->text);
	buf_append_slice(&l->text, slice_first(line, LINE_BYTES_MAX));
}

/* An error that repeats only gets a new time. */
void flow_activity_error(struct flow_activity *activity, const char *format, ...)
{
	struct buf text = { 0 };
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&text, format, ap);
	va_end(ap);
	const struct flow_log_line *last =
		activity->lines ? &activity->lines[(activity->line_count - 1) % FLOW_LOG_LINES_MAX] : NULL;
	if (!last || !slice_eq(buf_slice(&last->text), buf_slice(&text))) flow_activity_log(activity, buf_slice(&text));
	buf_deinit(&activity->last_error.text);
	activity->last_error = (struct flow_log_line) { io_wall_ns(activity->io), text };
}

/* The revision tells the totals from those of an earlier flow with this name, whose group may not be removed yet. */
json_t *flow_activity_totals_new(const struct flow_activity *activity)
{
	json_t *totals = json_pack("{s:I}", "revision", (json_int_t)activity->first_revision);
	for (enum flow_count c = 0; c < FLOW_COUNT_KINDS; c++)
		if (activity->counts[c])
			json_field_set(totals, flow_count_name(c), json_integer((json_int_t)activity->counts[c]));
	return totals;
}

void flow_activity_resume(struct flow_activity *activity, const json_t *totals)
{
	uint64_t *counts = activity->counts;
	const uint64_t read = counts[FLOW_COUNT_read], written = counts[FLOW_COUNT_written];
	if (json_get_count(totals, "revision") != activity->first_revision) return;
	for (enum flow_count c = 0; c < FLOW_COUNT_KINDS; c++)
		counts[c] = u64_max(counts[c], json_get_count(totals, flow_count_name(c)));
	struct flow_sample *const samples[] = { &activity->older, &activity->newer };
	for (size_t i = 0; i < COUNT_OF(samples); i++) { /* the difference is no part of a rate */
		samples[i]->read += counts[FLOW_COUNT_read] - read;
		samples[i]->written += counts[FLOW_COUNT_written] - written;
	}
}

/* Rates are those of the last 5 to 10 seconds. The counts have not changed since the last call. */
void flow_activity_sample(struct flow_activity *activity)
{
	uint64_t now = io_now_ns(activity->io), age = now - activity->newer.time_ns;
	const struct flow_sample current = { now, activity->counts[FLOW_COUNT_read],
		activity->counts[FLOW_COUNT_written] };
	if (age < SAMPLE_NS) return;
	activity->older = age < 2 * SAMPLE_NS ? activity->newer
					      : (struct flow_sample) { now - SAMPLE_NS, current.read, current.written };
	activity->newer = current;
}

static void line_print(struct buf *b, const char *key, const struct flow_log_line *l)
{
	json_begin_object(b, key);
	json_put_time(b, "time", l->time_ns);
	json_put_text(b, "text", buf_slice(&l->text));
	json_end_object(b);
}

void flow_activity_print(struct buf *b, struct flow_activity *activity, enum flow_detail detail)
{
	flow_activity_sample(activity);
	double seconds =
		(double)u64_max(io_now_ns(activity->io) - activity->older.time_ns, SECONDS(1)) / (double)SECONDS(1);
	for (enum flow_count c = 0; c < FLOW_COUNT_KINDS; c++) json_put_u64(b, flow_count_name(c), activity->counts[c]);
	json_put_double(b, "read_rate", (double)(activity->counts[FLOW_COUNT_read] - activity->older.read) / seconds);
	json_put_double(
		b, "write_rate", (double)(activity->counts[FLOW_COUNT_written] - activity->older.written) / seconds);
	if (activity->last_error.time_ns && detail >= FLOW_DETAIL_ERRORS)
		line_print(b, "last_error", &activity->last_error);
	if (detail < FLOW_DETAIL_LOG) return;
	json_begin_array(b, "log");
	for (uint64_t i = activity->line_count - u64_min(activity->line_count, FLOW_LOG_LINES_MAX);
		i < activity->line_count; i++)
		line_print(b, NULL, &activity->lines[i % FLOW_LOG_LINES_MAX]);
	json_end_array(b);
}
