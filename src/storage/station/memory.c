/* SPDX-License-Identifier: Apache-2.0 */
/* The stations' part in a shortage of memory (docs/internals/memory.md): which messages are refused, and the periodic work
 * that refused streams no longer get from their writes. */
#include "station_internal.h"
#include "thebes/station_status.h"
#include "thebes/stream/memory.h"

enum { BUCKET_HISTORY_MAX = 64 }; /* values of a key, as clients limit them */
#define SHORTAGE_INTERVAL_NS SECONDS(1)

uint64_t stations_budget_bytes(const struct stations *t)
{
	const struct memory_use *use = t->groups->options.memory;
	if (use && use->limit_bytes) return use->budget_bytes_max;
	return t->memory && t->memory->limit_bytes ? t->memory->limit_bytes : UINT64_MAX;
}

/* Returns true for a new value or the deletion of an existing key, and for a roll-up. */
static bool admission_overwrites(const struct station *s, const struct admission *a)
{
	const struct stream_publish *m = &a->publish;
	const int64_t per_subject_max = stream_config(s->stream)->max_msgs_per_subject;
	uint64_t count = 0;
	if (m->is_delayed) return false;
	if (m->rollup == STREAM_ROLLUP_ALL) return true;
	if (!stream_inflight_subject(s->stream, m->subject, &count)) return false;

	if (m->rollup == STREAM_ROLLUP_SUBJECT) return true;
	return per_subject_max > 0 && (per_subject_max <= BUCKET_HISTORY_MAX || count >= (uint64_t)per_subject_max);
}

/* A due job and a resent dead letter were confirmed earlier, and are on their way to a worker. */
bool station_check_memory(const struct station *s, const struct admission *a, struct js_error *e)
{
	if (station_is_firing_last(s) || s->dead_letters.is_readmitting) return true;
	return stream_index_may_grow(s->stream, admission_overwrites(s, a) ? 0 : stream_memory_bytes(s->stream), e);
}

/* The end of the station's turn also continues the consumers and expiries that have waited for memory. */
static bool station_on_shortage(void *arg, struct station *s)
{
	(void)arg;
	if (!stream_is_leader(s->stream)) return true;
	stream_expire_duplicates(s->stream);
	station_mark_dirty(s);
	return true;
}

static void stations_shortage_fire(struct io_timer *timer)
{
	stations_each_by_age(CONTAINER_OF(timer, struct stations, shortage_timer), station_on_shortage, NULL);
}

/* The timer fires once more after the shortage has ended. */
void stations_watch_memory(struct stations *t)
{
	if (!raft_is_memory_short(t->groups) || io_timer_is_armed(&t->shortage_timer)) return;
	t->shortage_timer.fire = stations_shortage_fire;
	io_timer_start(t->io, &t->shortage_timer, SHORTAGE_INTERVAL_NS);
}
