/* SPDX-License-Identifier: Apache-2.0 */
/* One connection. Input is read into the net's scratch buffer, behind the few bytes that an earlier read left
 * unfinished. Only unfinished input is saved, in a buffer of its own. Output is collected in chunks and written in one
 * call at the end of the turn, or as soon as much is pending. While a write is pending, later output is collected
 * behind it. With an I/O thread every write is pending at first, so only conn_is_backed_up indicates a slow peer.
 *
 *   OPEN ──conn_close_flushed / EOF──> FLUSHING ──all written──> CLOSING ──on_close──> CLOSED     (stream: linger.c)
 *     └────────────────conn_close / reset / deadline───────────────^ */
#include "chunk.h"
#include "conn.h"
#include "thebes/io_sockets.h"
#include "tls.h"
#include "websocket.h"

static const struct io_stream_ops conn_io_ops;
static void conn_on_close(void *owner);

/* ---- lifecycle ---- */

static void conn_stall_over(struct io_timer *t);
static void conn_deliver_saved_input(struct io_task *t);

void conn_open(struct conn *c, struct net *n, struct io_stream *s, const struct conn_ops *ops, struct mem_quota *parent)
{
	ASSERT(c->state == CONN_NEW);
	c->ops = ops;
	c->net = n;
	c->stream = s;
	c->state = CONN_OPEN;
	c->stall.fire = conn_stall_over;
	c->resume.run = conn_deliver_saved_input;
	mem_quota_init(&c->mem_quota, parent, 0);
	n->conn_count++;
	list_push_back(&n->conns, &c->link_by_net);
	io_stream_own(s, &conn_io_ops, c);
	if (ops->is_always_read) io_stream_exempt(s);
	c->is_offloaded = !n->auto_threads && io_stream_offload(s, NULL, NULL);
	io_stream_read_start(s);
}

static void link_move(struct list *to, struct list *from)
{
	if (!list_is_linked(from)) return;
	*to = (struct list) { 0 };
	list_insert_before(from, to);
	list_remove(from);
}

void conn_move(struct conn *to, struct conn *from, const struct conn_ops *ops, struct mem_quota *parent)
{
	ASSERT(to->state == CONN_NEW && from->state == CONN_OPEN && from->paused & CONN_PAUSE_HELD);
	ASSERT(!from->delivering_input && from->in_count == 0 && !from->yields);
	ASSERT(!from->wait && !from->output_queue && !from->claim);
	io_timer_stop(from->net->io, &from->stall);
	list_remove_if_linked(&from->resume.link);
	*to = *from;
	to->ops = ops;
	to->paused &= (uint8_t)~CONN_PAUSE_STALL;
	link_move(&to->link_by_net, &from->link_by_net);
	link_move(&to->link_by_dirty, &from->link_by_dirty);
	link_move(&to->link_by_blocked, &from->link_by_blocked);
	link_move(&to->link_by_memory_blocked, &from->link_by_memory_blocked);
	link_move(&to->link_by_auto_threads, &from->link_by_auto_threads);
	mem_quota_init(&to->mem_quota, parent, 0);
	mem_quota_charge_unchecked(&to->mem_quota, from->mem_quota.used_bytes);
	mem_quota_release(&from->mem_quota, from->mem_quota.used_bytes);
	io_stream_own(to->stream, &conn_io_ops, to);
	*from = (struct conn) { .state = CONN_CLOSED };
}

static void conn_drop_input(struct conn *c)
{
	if (!c->in || c->delivering_input) return;
	const size_t old_cap = c->in_cap;
	mem_quota_release(&c->mem_quota, old_cap);
	mem_free(c->in);
	c->in = NULL;
	c->in_cap = c->in_count = c->in_expected = 0;
	admission_on_resize(c, old_cap);
}

static void conn_drop_output(struct conn *c)
{
	mem_quota_release(&c->mem_quota, chunk_free_all(c->net, c->out_head));
	c->out_head = NULL;
	c->out_tail = NULL;
	c->out_at = c->out_end = NULL;
	c->out_bytes = c->out_check_bytes = 0;
}

static void conn_write_done(struct conn *c)
{
	mem_quota_release(&c->mem_quota, chunk_free_all(c->net, c->in_flight));
	c->in_flight = NULL;
	c->written_bytes += c->in_flight_bytes;
	c->in_flight_bytes = 0;
	c->writing = false;
	list_remove_if_linked(&c->link_by_blocked);
}

static void conn_end_yield(struct conn *c)
{
	if (c->yields) c->net->yielding_count--;
	c->yields = false;
}

static void conn_leave_congestions(struct conn *c)
{
	if (c->claim) admission_release(c);
	if (c->tls) tls_queue_leave(c);
	conn_cancel_wait(c);
	conn_free_output_queue(c);
}

/* Releases everything but the stream. */
static void conn_release(struct conn *c)
{
	c->state = CONN_CLOSING;
	conn_leave_congestions(c);
	conn_drop_input(c);
	conn_drop_output(c);
	list_remove_if_linked(&c->link_by_dirty);
	list_remove_if_linked(&c->link_by_blocked);
	list_remove_if_linked(&c->link_by_memory_blocked);
	list_remove_if_linked(&c->resume.link);
	io_timer_stop(c->net->io, &c->stall);
	conn_end_yield(c);
	if (c->net->auto_threads) auto_threads_leave(c);
	c->net->throttled_count -= c->was_throttled;
}

void conn_close(struct conn *c)
{
	if (c->state != CONN_OPEN && c->state != CONN_FLUSHING) return;
	conn_release(c);
	io_stream_close(c->stream);
}

static void conn_closed(struct io_task *t) { conn_on_close(CONTAINER_OF(t, struct conn, resume)); }

/* Closes the conn after all output is written. The stream may outlive it. */
static void conn_close_written(struct conn *c)
{
	if (c->input_ended || c->broken || !net_linger(c->net, c->stream)) {
		conn_close(c);
		return;
	}
	conn_release(c);
	c->stream = NULL;
	c->resume.run = conn_closed;
	io_defer(c->net->io, &c->resume);
}

static bool conn_does_tls(const struct conn *c) { return c->tls && !tls_is_lent(c->tls); }
static bool conn_has_output(const struct conn *c) { return c->tls ? tls_has_output(c) : c->out_head != NULL; }

/* Closes the conn if all output is written. */
static void conn_finish(struct conn *c)
{
	if (c->writing || conn_has_output(c)) return;
	if (c->tls && !c->broken && tls_shutdown(c)) {
		conn_mark_dirty(c);
		return;
	}
	conn_close_written(c);
}

void conn_close_flushed(struct conn *c)
{
	if (c->state != CONN_OPEN) return;
	if (c->websocket) websocket_write_close(c);
	c->state = CONN_FLUSHING;
	conn_leave_congestions(c);
	if (c->writing && !list_is_linked(&c->link_by_blocked)) conn_start_deadline(c);
	conn_drop_input(c);
	io_stream_read_start(c->stream); /* a peer may read only after it has sent everything */
	conn_finish(c);
	if (c->state == CONN_FLUSHING) conn_mark_dirty(c);
}

void conn_close_write(struct conn *c)
{
	if (c->state != CONN_OPEN) return;
	if (c->websocket) websocket_write_close(c);
	c->ends_output = true;
	conn_mark_dirty(c);
}

static void conn_on_close(void *owner)
{
	struct conn *c = owner;
	ASSERT(c->state == CONN_CLOSING);
	conn_write_done(c);
	if (c->tls) mem_quota_release(&c->mem_quota, tls_charged_bytes(c->tls));
	tls_free(c->tls);
	c->tls = NULL;
	if (c->websocket) websocket_backlog_drop(c);
	mem_free(c->websocket);
	c->websocket = NULL;
	mem_quota_deinit(&c->mem_quota);
	c->net->conn_count--;
	list_remove(&c->link_by_net);
	c->stream = NULL;
	c->state = CONN_CLOSED;
	c->ops->on_closed(c);
}

void conn_end(struct conn *c, enum conn_end why)
{
	if (c->state == CONN_OPEN) c->ops->on_end(c, why);
	if (why == CONN_END_EOF || why == CONN_END_UNTRUSTED)
		conn_close_flushed(c);
	else
		conn_close(c);
}

static void conn_on_end(void *owner, enum err why)
{
	struct conn *c = owner;
	const enum conn_end end = why == ERR_PARSE ? CONN_END_TLS
				  : why == ERR_EOF ? CONN_END_EOF
				  : c->broken      ? CONN_END_WRITE
						   : CONN_END_READ;
	const bool has_waiting_input = c->state == CONN_OPEN && (c->paused || list_is_linked(&c->resume.link));
	c->input_ended = true;
	if (why == ERR_NO_MEMORY) /* see io_sockets.h */
		conn_end(c, c->paused && !conn_is_backed_up(c) ? CONN_END_MEMORY : CONN_END_SLOW);
	else if (c->was_throttled && has_waiting_input)
		c->postponed_end = (uint8_t)end;
	else
		conn_end(c, end);
}

/* ---- pauses ---- */

void conn_pause(struct conn *c, enum conn_pause why)
{
	c->paused |= (uint8_t)why;
	io_stream_read_stop(c->stream);
}

static void conn_clear_pause(struct conn *c, enum conn_pause why)
{
	c->paused &= (uint8_t)~why;
	if (c->paused == 0 && c->state == CONN_OPEN) io_stream_read_start(c->stream);
}

void conn_hold(struct conn *c)
{
	if (c->state == CONN_OPEN) conn_pause(c, CONN_PAUSE_HELD);
}

void conn_unpause(struct conn *c, enum conn_pause why)
{
	if (!(c->paused & why)) return;
	conn_clear_pause(c, why);
	if (c->state == CONN_OPEN && (c->in_count || c->tls || c->websocket || c->was_throttled))
		io_defer(c->net->io, &c->resume);
}

void conn_resume(struct conn *c) { conn_unpause(c, CONN_PAUSE_HELD); }

void conn_throttle(struct conn *c)
{
	if (c->state != CONN_OPEN) return;
	c->net->throttled_count += !c->was_throttled;
	c->was_throttled = true;
	io_stream_read_to_end(c->stream);
	conn_pause(c, CONN_PAUSE_THROTTLE);
}

/* Reading starts only when the saved input is used up, so that it does not grow with each pause. */
void conn_unthrottle(struct conn *c)
{
	c->paused &= (uint8_t)~CONN_PAUSE_THROTTLE;
	if (c->state == CONN_OPEN) io_defer(c->net->io, &c->resume);
}

void conn_check_hangup(struct conn *c)
{
	if (c->state != CONN_OPEN || c->has_hung_up) return;
	c->has_hung_up = c->broken || c->input_ended || io_stream_has_hung_up(c->stream);
	if (c->has_hung_up && c->ops->on_hangup) c->ops->on_hangup(c);
}

void conn_stall(struct conn *c, uint64_t ns)
{
	if (c->state != CONN_OPEN || c->paused & CONN_PAUSE_STALL) return;
	conn_pause(c, CONN_PAUSE_STALL);
	io_timer_start(c->net->io, &c->stall, ns);
}

void conn_yield(struct conn *c, bool was_served)
{
	if (c->state != CONN_OPEN || c->paused & CONN_PAUSE_STALL) return;
	c->yields = true;
	c->net->yielding_count++;
	conn_stall(c, was_served ? 1 : 0); /* timers fire by deadline */
}

static void conn_stall_over(struct io_timer *t)
{
	struct conn *c = CONTAINER_OF(t, struct conn, stall);
	conn_end_yield(c);
	conn_unpause(c, CONN_PAUSE_STALL);
}

static void conn_watch_memory(struct conn *c)
{
	if (!io_timer_is_armed(&c->net->memory_timer))
		io_timer_start(c->net->io, &c->net->memory_timer, NET_MEMORY_CHECK_NS);
}

/* The input of a route can fill the memory although no conn is paused. */
static void conn_watch_memory_of_others(struct conn *c)
{
	const struct mem_quota *all = &c->mem_quota;
	while (all->parent) all = all->parent;
	if (mem_quota_is_full(all)) conn_watch_memory(c);
}

static void conn_block_on_memory(struct conn *c)
{
	if (c->paused & CONN_PAUSE_MEMORY) return;
	conn_pause(c, CONN_PAUSE_MEMORY);
	c->memory_deadline_ns = io_now_ns(c->net->io) + CONN_MEMORY_WAIT_NS_MAX;
	list_push_back(&c->net->memory_blocked, &c->link_by_memory_blocked);
	net_watch(c->net, c->memory_deadline_ns);
	conn_watch_memory(c);
	diag_count(c->net->diag, COUNTER_conns_starved);
}

void conn_unblock(struct conn *c)
{
	list_remove(&c->link_by_memory_blocked);
	conn_unpause(c, CONN_PAUSE_MEMORY);
}

/* ---- input ---- */

static void conn_in_resize(struct conn *c, size_t cap)
{
	const size_t old_cap = c->in_cap;
	if (cap > old_cap)
		mem_quota_charge_unchecked(&c->mem_quota, cap - old_cap);
	else
		mem_quota_release(&c->mem_quota, old_cap - cap);
	c->in = mem_realloc(c->in, cap);
	c->in_cap = cap;
	admission_on_resize(c, old_cap);
}

/* Saves n bytes at p, which may lie in the saved input itself. */
static void conn_save_input(struct conn *c, const uint8_t *p, size_t n)
{
	if (n == 0) {
		conn_drop_input(c);
		return;
	}
	if (c->in && p >= c->in && p <= c->in + c->in_cap) {
		if (p != c->in) memmove(c->in, p, n);
	} else {
		size_t cap = CONN_IN_BYTES_MIN;
		while (cap < n) cap *= 2;
		if (c->in_expected > n) cap = size_min(cap, c->in_expected);
		if (cap > c->in_cap) conn_in_resize(c, cap);
		ASSERT(c->in);
		memcpy(c->in, p, n);
	}
	c->in_count = n;

	const size_t enough = size_max(2 * n, CONN_IN_BYTES_MIN);
	if (c->in_cap > 2 * enough && admission_is_crowded(c)) conn_in_resize(c, enough);
}

static void conn_deliver_input(struct conn *c, const uint8_t *p, size_t n)
{
	c->in_expected = 0;
	bool was_secure = c->tls != NULL, had_frames = c->websocket != NULL;
	c->delivering_input = true;
	const uint64_t began_ns = io_now_precise_ns(c->net->io);
	size_t used = c->ops->on_data(c, p, n);
	c->net->input_ns += io_now_precise_ns(c->net->io) - began_ns;
	c->delivering_input = false;
	if (c->state != CONN_OPEN) {
		conn_drop_input(c);
		return;
	}
	ASSERT(used <= n);
	if (used && c->claim) admission_release(c);
	if (c->tls && !was_secure) {
		/* The owner detected that the rest is TLS. Saved input is decrypted input from now on. */
		tls_feed_input(c, p + used, n - used);
		conn_drop_input(c);
		tls_process(c);
		return;
	}
	if (c->websocket &&
		!had_frames) { /* the rest follows the handshake, and lies in a buffer that may be changed */
		(void)websocket_decode(c, (uint8_t *)(uintptr_t)p + used, n - used, true);
		used = n;
	}
	conn_save_input(c, p + used, n - used);
	if (c->in_expected > c->in_count) admission_claim(c);
	if (c->ops->is_always_read)
		conn_watch_memory_of_others(c);
	else if (mem_quota_is_full(&c->mem_quota))
		conn_block_on_memory(c);
}

static void conn_append_input(struct conn *c, const uint8_t *p, size_t n);

/* Delivers the backlog. Ends the conn after a close frame, unless the owner has paused and may not have seen all data before
 * it. */
static void conn_continue_frames(struct conn *c)
{
	const struct websocket *w = c->websocket;
	while (c->state == CONN_OPEN && c->paused == 0 && w->backlog) {
		size_t capacity;
		uint8_t *to = conn_read_buffer(c, &capacity);
		size_t n = websocket_backlog_take(c, to, capacity);
		if (n == 0) break;
		conn_append_input(c, to, n);
	}
	if (c->state == CONN_OPEN && w->close_code && (c->paused == 0 || (c->in_count == 0 && !w->backlog)))
		conn_end(c, CONN_END_EOF);
}

static void conn_deliver_saved_input(struct io_task *t)
{
	struct conn *c = CONTAINER_OF(t, struct conn, resume);
	if (c->state == CONN_OPEN && c->paused == 0 && c->in_count) conn_deliver_input(c, c->in, c->in_count);
	if (c->websocket) conn_continue_frames(c);
	if (c->state == CONN_OPEN && c->paused == 0 && c->tls) tls_process(c);
	if (c->state != CONN_OPEN || c->paused || !c->was_throttled) return;
	if (c->input_ended)
		conn_end(c, (enum conn_end)c->postponed_end);
	else
		io_stream_read_start(c->stream);
}

/* Returns the buffer for new input, which must follow the saved input. With little saved input that is the scratch
 * buffer, and the saved bytes are copied in front of it; with much it is the end of the saved input's buffer. That
 * buffer grows with received bytes, not with announced ones. */
uint8_t *conn_read_buffer(struct conn *c, size_t *n)
{
	if (c->in_count <= NET_SCRATCH_HEAD) {
		/* Input that waits for a later turn is saved, so many conns that yield or wait may read less each. */
		unsigned yielding = c->net->yielding_count + c->net->waiting_count / NET_FULL_READS_OF_WAITING;
		*n = yielding ? size_max(NET_SCRATCH_BYTES / 2 / (1 + yielding), NET_READ_BYTES_MIN)
			      : NET_SCRATCH_BYTES;
		if (c->was_throttled)
			*n = size_max(NET_THROTTLED_READ_BYTES / c->net->throttled_count, NET_READ_BYTES_MIN);
		*n = admission_read_bytes(c, *n);
		return c->net->scratch + NET_SCRATCH_HEAD;
	}
	size_t step =
		c->in_expected > c->in_count ? size_min(c->in_expected - c->in_count, c->in_count) : NET_SCRATCH_HEAD;
	step = admission_read_bytes(c, step);
	if (c->in_cap < c->in_count + step) conn_in_resize(c, c->in_count + step);
	*n = c->in_cap - c->in_count;
	if (c->in_expected > c->in_count) *n = size_min(*n, c->in_expected - c->in_count);
	return c->in + c->in_count;
}

static void conn_append_input(struct conn *c, const uint8_t *p, size_t n)
{
	if (c->in_count == 0) {
		conn_deliver_input(c, p, n);
	} else if (p == c->in + c->in_count) {
		c->in_count += n;
		conn_deliver_input(c, c->in, c->in_count);
	} else {
		ASSERT(p == c->net->scratch + NET_SCRATCH_HEAD && c->in_count <= NET_SCRATCH_HEAD);
		uint8_t *front = c->net->scratch + NET_SCRATCH_HEAD - c->in_count;
		memcpy(front, c->in, c->in_count);
		conn_deliver_input(c, front, c->in_count + n);
	}
}

void conn_input(struct conn *c, const uint8_t *p, size_t n)
{
	/* The input lies in the buffer of conn_read_buffer, which may be changed. */
	if (c->websocket) n = websocket_decode(c, (uint8_t *)(uintptr_t)p, n, false);
	if (n) conn_append_input(c, p, n);
	if (c->websocket) conn_continue_frames(c);
}

static uint8_t *conn_on_alloc(void *owner, size_t *n)
{
	struct conn *c = owner;
	if (c->state != CONN_OPEN) return NULL;
	if (!conn_does_tls(c)) return conn_read_buffer(c, n);
	if (!c->net->scratch_tls) c->net->scratch_tls = mem_alloc(TLS_SCRATCH_BYTES);
	*n = admission_read_bytes(c, TLS_SCRATCH_BYTES);
	return c->net->scratch_tls;
}

static void conn_on_read(void *owner, const uint8_t *p, size_t n)
{
	struct conn *c = owner;
	c->read_bytes += n;
	if (c->state != CONN_OPEN) return;
	c->has_read = true;
	if (c->net->auto_threads) auto_threads_on_transfer(c, n);
	if (!conn_does_tls(c)) {
		conn_input(c, p, n);
		return;
	}
	tls_feed_input(c, p, n);
	tls_process(c);
}

/* ---- output ---- */

/* Stores the number of committed bytes in the last chunk, and completes its frame. */
static void conn_seal_tail(struct conn *c)
{
	if (c->websocket) websocket_frame_end(c, WEBSOCKET_BINARY);
	if (c->out_tail) c->out_tail->count = (uint32_t)(c->out_at - c->out_tail->data);
}

static void conn_set_tail(struct conn *c, struct chunk *t)
{
	c->out_tail = t;
	c->out_at = t ? t->data + t->count : NULL;
	c->out_end = t ? t->data + t->cap : NULL;
}

void conn_add_chunk(struct conn *c, size_t wish, bool prefers_small)
{
	struct chunk *t = c->out_tail;
	struct chunk *fresh =
		chunk_new(c->net, c->websocket ? wish + WEBSOCKET_OUT_HEADER_BYTES_MAX : wish, prefers_small);
	mem_quota_charge_unchecked(&c->mem_quota, chunk_bytes(fresh));
	conn_seal_tail(c);
	if (t)
		t->next = fresh;
	else
		c->out_head = fresh;
	conn_set_tail(c, fresh);
	if (c->websocket) websocket_frame_begin(c);
}

/* Output that piles up takes new pages, which cost many times the copy. Counting them keeps the turns of its publisher
 * short. */
static void conn_grow(struct conn *c, size_t wish)
{
	enum { NEW_PAGES_WORK = 800 }; /* for a large chunk */
	if (c->writing && c->out_tail && !c->net->free_large) c->net->work += NEW_PAGES_WORK;
	conn_add_chunk(c, wish, !c->out_tail && !c->use_large_chunks);
}

uint8_t *conn_reserve_slow(struct conn *c, size_t n)
{
	ASSERT(c->state == CONN_OPEN && n <= CONN_RESERVE_MAX);
	if ((size_t)(c->out_end - c->out_at) < n || !c->out_tail) conn_grow(c, n);
	return c->out_at;
}

void conn_mark_dirty(struct conn *c)
{
	if (!list_is_linked(&c->link_by_dirty)) list_push_back(&c->net->dirty, &c->link_by_dirty);
}

static size_t conn_flush_bytes(const struct conn *c)
{
	bool is_first = c->net->dirty.next == &c->link_by_dirty;
	return size_min(is_first ? CONN_FLUSH_FIRST_BYTES : CONN_FLUSH_BYTES, c->net->flush_bytes_max);
}

void conn_await_write(struct conn *c, enum io_await how)
{
	if (c->writing && c->is_offloaded && io_stream_await_write(c->stream, how)) conn_write_done(c);
}

void conn_commit_slow(struct conn *c)
{
	ASSERT(c->out_tail && c->out_at <= c->out_end);
	conn_mark_dirty(c);
	c->out_check_bytes = c->writing && !c->is_offloaded ? SIZE_MAX : conn_flush_bytes(c);
	if (c->out_bytes < c->out_check_bytes) return;
	/* Output must pile up only for a slow peer, not because the loop is faster than the I/O thread. */
	conn_await_write(c, IO_AWAIT_BRIEFLY);
	if (c->writing)
		c->out_check_bytes += c->out_bytes;
	else
		conn_flush(c);
}

void conn_write(struct conn *c, struct slice s)
{
	if (c->state != CONN_OPEN) return;
	while (s.n) {
		if (c->out_at == c->out_end) conn_grow(c, s.n);
		size_t n = size_min(s.n, (size_t)(c->out_end - c->out_at));
		memcpy(c->out_at, s.p, n);
		conn_commit(c, n);
		s = slice_from(s, n);
	}
}

size_t conn_pending_bytes(const struct conn *c)
{
	return c->queued_bytes + c->out_bytes + (c->writing ? io_stream_pending_bytes(c->stream) : 0);
}

struct chunk *conn_pop_chunk(struct conn *c)
{
	struct chunk *first = c->out_head;
	if (!first) return NULL;
	if (first == c->out_tail) conn_seal_tail(c);
	c->out_head = first->next;
	first->next = NULL;
	if (!c->out_head) conn_set_tail(c, NULL);
	c->out_bytes -= first->count;
	c->out_check_bytes = c->out_bytes + 1;
	return first;
}

/* Returns the chunks of one write, at most IO_WRITE_SLICES_MAX; encrypted with TLS. */
static struct chunk *conn_next_write(struct conn *c)
{
	if (conn_does_tls(c)) return tls_encrypt(c);
	/* A peer may have only write_deadline_ns for one write, so its size does not depend on who encrypts. */
	unsigned count_max = c->tls ? TLS_ENCRYPT_BYTES / CHUNK_LARGE_BYTES + 1 : IO_WRITE_SLICES_MAX;
	struct chunk *head = NULL, **link = &head;
	for (unsigned count = 0; c->out_head && count < count_max; count++) {
		*link = conn_pop_chunk(c);
		link = &(*link)->next;
	}
	return head;
}

/* Starts one write and moves its chunks to `in_flight`. */
static enum io_write conn_write_once(struct conn *c)
{
	struct slice v[IO_WRITE_SLICES_MAX];
	unsigned count = 0;
	c->in_flight = conn_next_write(c);
	for (const struct chunk *at = c->in_flight; at; at = at->next) {
		ASSERT(count < IO_WRITE_SLICES_MAX);
		v[count++] = slice_of(at->data, at->count);
		c->in_flight_bytes += at->count;
	}
	c->use_large_chunks = c->in_flight_bytes > CHUNK_SMALL_BYTES;
	diag_count(c->net->diag, COUNTER_conn_writes);
	if (c->net->auto_threads) auto_threads_on_transfer(c, c->in_flight_bytes);
	return count ? io_stream_write(c->stream, v, count) : IO_WRITTEN;
}

void conn_write_started(struct conn *c, enum io_write result)
{
	if (result != IO_PENDING) {
		conn_write_done(c);
		c->broken = result == IO_BROKEN;
		return;
	}
	c->writing = true;
	conn_start_deadline(c);
}

void conn_flush(struct conn *c)
{
	while (!c->writing && !c->broken && conn_has_output(c)) {
		conn_write_started(c, conn_write_once(c));
		if (c->state == CONN_FLUSHING) conn_finish(c);
		if (c->state != CONN_OPEN && c->state != CONN_FLUSHING) return;
	}
	if (c->broken) conn_drop_output(c);
	if (c->ends_output && c->state == CONN_OPEN && !c->writing) {
		c->ends_output = false;
		io_stream_close_write(c->stream);
	}
	if (c->state == CONN_FLUSHING) conn_finish(c);
}

bool conn_flush_and_await(struct conn *c)
{
	do {
		conn_flush(c);
		conn_await_write(c, IO_AWAIT_BRIEFLY);
	} while (!c->writing && !c->broken && conn_has_output(c));
	return !c->writing;
}

void conn_flush_replies(struct conn *c)
{
	if (c->net->busy_turns > 0 && c->state == CONN_OPEN && list_is_linked(&c->link_by_dirty)) conn_flush(c);
}

static void conn_on_drain(void *owner)
{
	struct conn *c = owner;
	conn_write_done(c);
	if (c->is_due_to_move) auto_threads_move(c); /* a backed-up conn is writing at the end of every turn */
	conn_flush(c);
	if (c->state == CONN_OPEN && !conn_is_backed_up(c) && c->ops->on_drain) c->ops->on_drain(c);
}

static const struct io_stream_ops conn_io_ops = {
	.on_alloc = conn_on_alloc,
	.on_read = conn_on_read,
	.on_end = conn_on_end,
	.on_drain = conn_on_drain,
	.on_return = auto_threads_on_return,
	.on_close = conn_on_close,
};
