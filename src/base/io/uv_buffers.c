/* SPDX-License-Identifier: Apache-2.0 */
/* The kernel sizes each socket's buffers for speed, so thousands of peers that do not read, or that are not read, take
 * more memory than a container has. Small buffers for all would slow down fast and distant peers. So the buffers are
 * measured, and shrink only while their sum is large. Above the hard limit, the streams that hold the most are reset.
 *
 *   idle ──reads, writes or pauses──> active: sampled in rotation ──its buffers are empty──> idle
 *
 * All socket options are optional: a kernel without SO_MEMINFO reports no memory. */
#include <linux/sock_diag.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include "uv_net.h"
#include "uv_threads.h"

#ifndef SO_BUF_LOCK
#define SO_BUF_LOCK 72 /* Linux 5.14 */
#endif

enum {
	SAMPLES_AT_ONCE_MAX = 4096,
	RESETS_AT_ONCE_MAX = 1024,
	UNSENT_BYTES_MAX = 384 * 1024, /* without a limit, the kernel keeps 4 MiB for a peer that does not read */
	SHRUNK_BYTES_MIN = 16 * 1024,  /* of a receive buffer, and of unsent output */
	RECENT_DECAY_PARTS = 8,
	ORPHAN_TIMEOUT_MS = 10 * 1000,
};
/* A shrunk receive buffer is at most so many times the recent input. */
static constexpr double RECENT_FACTOR_MAX = 16;
#define GROWTH_BYTES_PER_MS MIB
#define SAMPLE_MIN_NS MILLIS(20)
#define SAMPLE_MAX_NS SECONDS(1)
#define TIGHT_NS SECONDS(5) /* buffers stay shrunk for so long after their sum was above the soft limit */

static struct uv_buffers *buffers_of(const struct uv_net_stream *s) { return &uv_io_of(s->base.io)->buffers; }
static struct io *buffers_io(struct uv_buffers *all) { return &CONTAINER_OF(all, struct uv_io, buffers)->io; }
static struct uv_net_stream *buffers_stream_at(struct list *at)
{
	return CONTAINER_OF(at, struct uv_net_stream, buffers.link);
}

static uint64_t buffers_orphan_bytes(const struct uv_buffers *all)
{
	return all->orphan_bytes[0] + all->orphan_bytes[1];
}

static uint64_t buffers_held_bytes(const struct uv_buffers *all) { return all->output.bytes + all->input.bytes; }

/* ---- one socket ---- */

static int buffers_fd(const struct uv_net_stream *s)
{
	uv_os_fd_t fd = -1;
	(void)uv_fileno((const uv_handle_t *)&s->tcp, &fd);
	return fd;
}

static void buffers_set_option(const struct uv_net_stream *s, int level, int name, uint32_t value)
{
	const int number = (int)value;
	(void)setsockopt(buffers_fd(s), level, name, &number, sizeof number);
}

static void buffers_record(struct uv_net_stream *s, uint32_t output_bytes, uint32_t input_bytes)
{
	struct uv_buffers *all = buffers_of(s);
	struct uv_buffer_use *use = &s->buffers;
	all->output.bytes = all->output.bytes - use->output_bytes + output_bytes;
	all->input.bytes = all->input.bytes - use->input_bytes + input_bytes;
	use->output_bytes = output_bytes;
	use->input_bytes = input_bytes;
}

/* Returns the size of the receive buffer. */
static uint32_t buffers_measure(struct uv_net_stream *s)
{
	uint32_t info[SK_MEMINFO_VARS] = { 0 };
	socklen_t bytes = sizeof info;
	(void)getsockopt(buffers_fd(s), SOL_SOCKET, SO_MEMINFO, info, &bytes);
	s->buffers.is_stuck = !s->buffers.has_moved && info[SK_MEMINFO_WMEM_QUEUED] >= s->buffers.output_bytes;
	s->buffers.has_moved = false;
	buffers_record(s, info[SK_MEMINFO_WMEM_QUEUED], info[SK_MEMINFO_RMEM_ALLOC]);
	return info[SK_MEMINFO_RCVBUF];
}

static void buffers_set_recent(struct uv_net_stream *s, uint64_t bytes)
{
	struct uv_buffers *all = buffers_of(s);
	all->recent_read_bytes -= s->buffers.recent_read_bytes;
	s->buffers.recent_read_bytes = (uint32_t)u64_min(bytes, UINT32_MAX);
	all->recent_read_bytes += s->buffers.recent_read_bytes;
}

/* Only unsent output is limited. The bytes in flight, which a distant peer needs, are not. */
static void buffers_apply_unsent(const struct uv_net_stream *s)
{
	const uint32_t bytes_max = s->buffers.is_output_shrunk ? SHRUNK_BYTES_MIN : UINT32_MAX;
	buffers_set_option(
		s, IPPROTO_TCP, TCP_NOTSENT_LOWAT, (uint32_t)u64_min(s->buffers.unsent_bytes_max, bytes_max));
}

static void buffers_fit_output(struct uv_net_stream *s)
{
	const bool shrinks = buffers_of(s)->output.is_tight && !s->base.is_exempt;
	if (shrinks == s->buffers.is_output_shrunk) return;
	s->buffers.is_output_shrunk = shrinks;
	buffers_apply_unsent(s);
}

/* SO_RCVBUF stops the kernel's tuning, and cannot exceed net.core.rmem_max. After the unlock, a low-water mark makes the
 * kernel enlarge the buffer beyond that. */
static void buffers_restore_input(struct uv_net_stream *s)
{
	const uint32_t payload_bytes = s->buffers.former_bytes / 2;
	s->buffers.shrunk_bytes = 0;
	buffers_set_option(s, SOL_SOCKET, SO_RCVBUF, payload_bytes);
	buffers_set_option(s, SOL_SOCKET, SO_BUF_LOCK, 0);
	buffers_set_option(s, SOL_SOCKET, SO_RCVLOWAT, payload_bytes);
	buffers_set_option(s, SOL_SOCKET, SO_RCVLOWAT, 1);
}

/* The streams share the soft limit in proportion to their recent input. So a fast one keeps its buffer, and a paused one
 * gets the minimum. The kernel drops the packets that do not fit, and the peer sends them again. */
static void buffers_fit_input(struct uv_net_stream *s, uint32_t size_bytes)
{
	const struct uv_buffers *all = buffers_of(s);
	struct uv_buffer_use *use = &s->buffers;
	const double factor = (double)all->limits.soft_bytes / (double)u64_max(all->recent_read_bytes, 1);
	const double share_bytes = use->recent_read_bytes * (factor < RECENT_FACTOR_MAX ? factor : RECENT_FACTOR_MAX);
	const uint64_t allowed_bytes = SHRUNK_BYTES_MIN + (uint64_t)share_bytes;
	if (!use->shrunk_bytes) use->former_bytes = size_bytes;
	if (!all->input.is_tight || s->base.is_exempt || allowed_bytes >= use->former_bytes) {
		if (use->shrunk_bytes) buffers_restore_input(s);
		return;
	}

	uint32_t bytes = SHRUNK_BYTES_MIN;
	while (bytes <= allowed_bytes / 2) bytes *= 2;
	if (bytes != use->shrunk_bytes) buffers_set_option(s, SOL_SOCKET, SO_RCVBUF, bytes / 2); /* is doubled */
	use->shrunk_bytes = bytes;
}

/* Disconnecting frees both buffers at once. The descriptor stays valid, also for an I/O thread. */
static void buffers_reset(struct uv_net_stream *s)
{
	const struct sockaddr nowhere = { .sa_family = AF_UNSPEC };
	(void)connect(buffers_fd(s), &nowhere, sizeof nowhere);
	buffers_record(s, 0, 0);
}

/* ---- sampling ---- */

static void buffers_schedule(struct uv_buffers *all)
{
	if (io_timer_is_armed(&all->timer) || all->limits.soft_bytes == 0) return;
	const uint64_t round_ns = u64_min(MILLIS(all->limits.soft_bytes / GROWTH_BYTES_PER_MS), SAMPLE_MAX_NS);
	const uint64_t step_ns = round_ns / (1 + all->active_count / SAMPLES_AT_ONCE_MAX);
	io_timer_start(buffers_io(all), &all->timer, u64_max(step_ns, SAMPLE_MIN_NS));
}

static void buffers_activate(struct uv_net_stream *s)
{
	struct uv_buffers *all = buffers_of(s);
	if (s->buffers.is_active) return;
	s->buffers.is_active = true;
	all->active_count++;
	list_remove(&s->buffers.link);
	list_push_front(&all->active, &s->buffers.link);
	buffers_schedule(all);
}

static bool buffers_may_fill(const struct uv_net_stream *s)
{
	return s->pending || (s->offload && s->offload->is_writing) || (!s->is_reading && !s->is_ended);
}

static void buffers_sample(struct uv_net_stream *s)
{
	struct uv_buffers *all = buffers_of(s);
	struct uv_buffer_use *use = &s->buffers;
	buffers_fit_input(s, buffers_measure(s));
	buffers_fit_output(s);

	const bool is_fast = use->recent_read_bytes >= SHRUNK_BYTES_MIN;
	use->is_active = use->output_bytes || use->input_bytes || is_fast || buffers_may_fill(s);
	buffers_set_recent(
		s, use->is_active ? use->recent_read_bytes / RECENT_DECAY_PARTS * (RECENT_DECAY_PARTS - 1) : 0);
	all->active_count -= !use->is_active;
	list_remove(&use->link);
	list_push_back(use->is_active ? &all->active : &all->idle, &use->link);
}

/* Returns true if the state has changed. */
static bool buffers_update_tight(struct uv_buffers *all, struct uv_buffer_sum *sum, uint64_t more_bytes)
{
	const uint64_t now_ns = io_now_ns(buffers_io(all));
	const bool was_tight = sum->is_tight;
	if (sum->bytes + more_bytes > all->limits.soft_bytes) sum->tight_until_ns = now_ns + TIGHT_NS;
	sum->is_tight = now_ns < sum->tight_until_ns;
	return sum->is_tight != was_tight;
}

static void buffers_age_orphans(struct uv_buffers *all)
{
	const uint64_t period = io_now_ns(buffers_io(all)) / MILLIS(ORPHAN_TIMEOUT_MS);
	if (period == all->orphan_period) return;
	all->orphan_bytes[1] = period == all->orphan_period + 1 ? all->orphan_bytes[0] : 0;
	all->orphan_bytes[0] = 0;
	all->orphan_period = period;
}

/* A publisher loses the messages in its buffer, so it is reset only if resetting stalled readers is not enough. */
enum buffers_victim { VICTIM_STALLED_READER, VICTIM_STUCK, VICTIM_ANY };

static bool buffers_is_victim(const struct uv_net_stream *s, enum buffers_victim kind, uint64_t average_bytes)
{
	const struct uv_buffer_use *use = &s->buffers;
	const uint64_t bytes = (uint64_t)use->output_bytes + (kind == VICTIM_STALLED_READER ? 0 : use->input_bytes);
	if (s->base.is_exempt || s->is_closing || bytes < u64_max(average_bytes / 2, SHRUNK_BYTES_MIN)) return false;
	return use->is_stuck || kind == VICTIM_ANY;
}

static void buffers_shed(struct uv_buffers *all)
{
	const uint64_t average_bytes = buffers_held_bytes(all) / size_max(all->active_count, 1);
	unsigned count = 0;
	for (enum buffers_victim kind = VICTIM_STALLED_READER; kind <= VICTIM_ANY; kind++) {
		LIST_EACH (at, &all->active) {
			struct uv_net_stream *s = buffers_stream_at(at);
			if (buffers_held_bytes(all) <= all->limits.hard_bytes || count == RESETS_AT_ONCE_MAX) return;
			if (!buffers_is_victim(s, kind, average_bytes)) continue;

			buffers_reset(s);
			uv_net_end(s, ERR_NO_MEMORY);
			count++;
		}
	}
}

static void buffers_step(struct uv_buffers *all)
{
	for (size_t left = size_min(all->active_count, SAMPLES_AT_ONCE_MAX); left > 0; left--)
		buffers_sample(buffers_stream_at(all->active.next));
	all->written_bytes = 0;

	buffers_age_orphans(all);
	(void)buffers_update_tight(all, &all->output, buffers_orphan_bytes(all));
	/* An idle stream receives a whole buffer before the loop learns of it. So all streams are sampled, at once. */
	if (buffers_update_tight(all, &all->input, 0)) {
		while (!list_is_empty(&all->idle)) buffers_activate(buffers_stream_at(all->idle.next));
		io_timer_start(buffers_io(all), &all->timer, 0);
	}
	buffers_shed(all);
}

static void buffers_timer_fired(struct io_timer *t)
{
	struct uv_buffers *all = CONTAINER_OF(t, struct uv_buffers, timer);
	if (all->limits.soft_bytes == 0) return;
	buffers_step(all);
	if (all->active_count || all->input.is_tight || all->output.is_tight) buffers_schedule(all);
}

/* ---- events ---- */

void uv_buffers_init(struct uv_buffers *all)
{
	list_init(&all->active);
	list_init(&all->idle);
	all->timer.fire = buffers_timer_fired;
}

uint64_t uv_buffers_limit(struct io *io, struct io_socket_limits limits)
{
	struct uv_buffers *all = &uv_io_of(io)->buffers;
	all->limits = limits;
	if (all->active_count) buffers_schedule(all);
	return buffers_held_bytes(all);
}

void uv_net_limit_unsent(struct io_stream *stream, size_t bytes)
{
	struct uv_net_stream *s = stream_of(stream);
	s->buffers.unsent_bytes_max = (uint32_t)size_min(bytes, UNSENT_BYTES_MAX);
	if (!s->is_closing) buffers_apply_unsent(s);
}

void uv_buffers_on_connect(struct uv_net_stream *s)
{
	struct uv_buffers *all = buffers_of(s);
	list_push_back(&all->idle, &s->buffers.link);
	uv_net_limit_unsent(&s->base, UNSENT_BYTES_MAX);
	if (!all->input.is_tight) return;

	buffers_fit_input(s, buffers_measure(s));
	buffers_activate(s);
}

void uv_buffers_on_read(struct uv_net_stream *s, size_t bytes)
{
	if (!list_is_linked(&s->buffers.link)) return;
	buffers_set_recent(s, s->buffers.recent_read_bytes + bytes);
	s->buffers.has_moved |= bytes > 0;
	buffers_activate(s);
}

/* One turn can write to thousands of streams, so much output does not wait for the timer. */
void uv_buffers_on_write(struct uv_net_stream *s, const struct slice *v, unsigned count)
{
	struct uv_buffers *all = buffers_of(s);
	if (!list_is_linked(&s->buffers.link) || all->limits.soft_bytes == 0) return;
	if (all->written_bytes > all->limits.soft_bytes) buffers_step(all);

	for (unsigned i = 0; i < count; i++) all->written_bytes += v[i].n;
	s->buffers.has_moved = true;
	buffers_fit_output(s);
	buffers_activate(s);
}

/* The kernel keeps the output of a closed socket for minutes if the peer does not read, and it cannot be measured. */
void uv_buffers_on_close(struct uv_net_stream *s)
{
	struct uv_buffers *all = buffers_of(s);
	struct uv_buffer_use *use = &s->buffers;
	if (!list_is_linked(&use->link)) return;
	if (use->is_active && all->limits.soft_bytes) (void)buffers_measure(s);
	if (use->output_bytes && all->output.is_tight && use->has_dropped_output) buffers_reset(s);
	if (use->output_bytes) {
		buffers_set_option(s, IPPROTO_TCP, TCP_USER_TIMEOUT, ORPHAN_TIMEOUT_MS);
		buffers_age_orphans(all);
		all->orphan_bytes[0] += use->output_bytes;
	}

	buffers_record(s, 0, 0);
	buffers_set_recent(s, 0);
	all->active_count -= use->is_active;
	list_remove(&use->link);
}
