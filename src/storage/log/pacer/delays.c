/* SPDX-License-Identifier: Apache-2.0 */
/* delays — logs slow blocks of the journal, and keeps their sums for the doctor. */
#include "log_internal.h"

#define MINUTE_NS SECONDS(60)
#define LINE_INTERVAL_NS SECONDS(60) /* within it, only a block of twice the duration is logged */

static const struct {
	const char *name, *text;
} works[LOG_WORK_END] = {
#define LOG_WORK_ROW(kind, name, text) [LOG_WORK_##kind] = { name, text },
	LOG_WORK_KINDS(LOG_WORK_ROW)
#undef LOG_WORK_ROW
};

const char *log_work_name(enum log_work work) { return works[work].name; }
const char *log_work_text(enum log_work work) { return works[work].text; }

static uint64_t delays_minute_now(const struct log *l)
{
	return saturating_sub(io_now_ns(l->io), l->delays.opened_ns) / MINUTE_NS;
}

static void delays_log(struct log *l, struct block_times times, enum log_work work)
{
	struct delays *d = &l->delays;
	uint64_t ns = times.write_ns + times.sync_ns, now_ns = io_now_ns(l->io);
	if (now_ns - d->logged_at_ns[work] < LINE_INTERVAL_NS && ns < 2 * d->logged_ns[work]) {
		d->unlogged_count++;
		return;
	}
	struct buf rest = { 0 };
	if (work == LOG_WORK_NONE) buf_append_str(&rest, ": the cause is the device, or another program");
	if (d->unlogged_count)
		buf_printf(
			&rest, "; slow blocks without a line before it: %llu", (unsigned long long)d->unlogged_count);
	diag_line(l->diag, DIAG_INFO, "journal: a block took %llu ms (write %llu ms, sync %llu ms) while %s ran%s",
		(unsigned long long)(ns / NS_PER_MS), (unsigned long long)(times.write_ns / NS_PER_MS),
		(unsigned long long)(times.sync_ns / NS_PER_MS), log_work_text(work), buf_str(&rest));
	buf_deinit(&rest);
	d->logged_at_ns[work] = now_ns;
	d->logged_ns[work] = ns;
	d->unlogged_count = 0;
}

void delays_add(struct log *l, struct block_times times, enum log_work work)
{
	uint64_t ns = times.write_ns + times.sync_ns, number = delays_minute_now(l);
	struct delay_minute *m = &l->delays.minutes[number % LOG_DELAY_MINUTES];
	ASSERT(work < LOG_WORK_END);
	if (m->number != number) *m = (struct delay_minute) { .number = number };
	m->count++;
	m->longest_ns = u64_max(m->longest_ns, ns);
	m->work_ns[work] += ns;
	diag_count(l->diag, COUNTER_log_blocks_slow);
	if (work != LOG_WORK_NONE) diag_count(l->diag, COUNTER_log_blocks_delayed);
	delays_log(l, times, work);
}

struct log_delays log_delays(const struct log *l)
{
	struct log_delays sum = { 0 };
	uint64_t now = delays_minute_now(l);
	for (const struct delay_minute *m = l->delays.minutes; m < l->delays.minutes + LOG_DELAY_MINUTES; m++) {
		if (m->number + LOG_DELAY_MINUTES <= now) continue;
		uint64_t ns = 0;
		for (enum log_work work = 0; work < LOG_WORK_END; work++) {
			sum.work_ns[work] += m->work_ns[work];
			ns += m->work_ns[work];
		}
		sum.count += m->count;
		sum.longest_ns = u64_max(sum.longest_ns, m->longest_ns);
		sum.slow_minutes += ns >= MINUTE_NS / 100;
	}
	for (enum log_work work = 0; work < LOG_WORK_END; work++)
		if (sum.work_ns[work] > sum.work_ns[sum.main_work]) sum.main_work = work;
	return sum;
}
