/* SPDX-License-Identifier: Apache-2.0 */
/* disk_watch — notices a disk that does not answer. A timer runs while the log has jobs, and compares their progress with
 * that of its last tick. It counts ticks, not time: a process that was paused has completions to read first. */
#include "log_internal.h"
#include "thebes/log_place.h"

#define TICK_NS MILLIS(500)

static const struct {
	unsigned ticks_max;
	const char *text;
} kinds[DISK_WAIT_END] = {
	[DISK_WAIT_SYNC] = { 8, "the disk hangs: a sync of the journal takes more than 4 s" },
	[DISK_WAIT_READ] = { 20, "the disk hangs: no read has returned for 10 s" },
	[DISK_WAIT_CHECKPOINT] = { 30,
		"the disk hangs: the journal has been full for 15 s, and waits for a checkpoint" },
};

/* Returns a number that changes with each completion, or 0 if nothing of this kind is awaited. */
static uint64_t disk_wait_position(const struct log *l, enum disk_wait kind)
{
	const struct journal *j = &l->journal;
	switch (kind) {
	case DISK_WAIT_SYNC:
		if (j->is_stalled || (!j->in_flight && list_is_empty(&j->waiting))) return 0;
		return j->durable_number + 1;
	case DISK_WAIT_READ: return list_is_empty(&l->reads) ? 0 : l->disk_watch.reads_done + 1;
	case DISK_WAIT_CHECKPOINT:
		if (l->checkpoints.phase != CHECKPOINT_WORK || log_admit(l, LOG_ADMIT_FREES, MIB / 16) != ERR_FULL)
			return 0;
		return l->checkpoints.checkpoint_next;
	case DISK_WAIT_END: break;
	}
	UNREACHABLE();
}

/* Reads are mostly those of segments, so only a sync is attributed to a journal that lies apart. */
static const char *log_hang_dir(const struct log *l, const char *hang)
{
	return hang == kinds[DISK_WAIT_SYNC].text ? l->place.root : l->options.dir;
}

static void disk_watch_tick(struct io_timer *t)
{
	struct log *l = CONTAINER_OF(t, struct log, disk_watch.timer);
	struct disk_watch *w = &l->disk_watch;
	const char *hang = NULL;
	for (enum disk_wait kind = 0; kind < DISK_WAIT_END; kind++) {
		uint64_t position = disk_wait_position(l, kind);
		w->ticks[kind] = position && position == w->position[kind] ? w->ticks[kind] + 1 : 0;
		w->position[kind] = position;
		if (!hang && w->ticks[kind] >= kinds[kind].ticks_max) hang = kinds[kind].text;
	}
	if (hang && !w->hang) {
		w->hang_ns = io_now_ns(l->io);
		diag_count(l->diag, COUNTER_log_disk_hangs);
		diag_line(l->diag, DIAG_ERROR, "JetStream: %s. Check the device of %s", hang, log_hang_dir(l, hang));
	} else if (!hang && w->hang) {
		diag_line(l->diag, DIAG_WARN, "JetStream: the disk answers again, %llu s later",
			(unsigned long long)((io_now_ns(l->io) - w->hang_ns) / NS_PER_S));
	}
	w->hang = hang;
	if (l->jobs && !l->is_dead) io_timer_start(l->io, t, TICK_NS);
	if (!l->jobs) memset(w->position, 0, sizeof w->position);
}

void disk_watch_start(struct log *l)
{
	struct io_timer *timer = &l->disk_watch.timer;
	timer->fire = disk_watch_tick;
	if (!io_timer_is_armed(timer)) io_timer_start(l->io, timer, TICK_NS);
}

void disk_watch_stop(struct log *l) { io_timer_stop(l->io, &l->disk_watch.timer); }

const char *log_disk_hang(const struct log *l) { return l->disk_watch.hang; }
const char *log_disk_hang_dir(const struct log *l) { return log_hang_dir(l, l->disk_watch.hang); }
