/* SPDX-License-Identifier: Apache-2.0 */
/* The loop's side of a stream on an I/O thread: turns the calls of io.h into mail, and mail into callbacks.
 *
 * The thread reads the next block while the loop delivers one. A stream that does not read keeps its blocks, so the
 * thread stops too, and the kernel slows the peer down. Closing takes two steps: the thread releases the stream, and
 * only then does the loop close the descriptor and call on_close. A recall has the same two steps. It succeeds only if
 * no bytes are between the two sides, so libuv continues with the socket and the filter exactly where they are. */
#include "uv_net.h"
#include "uv_threads.h"

static struct uv_thread *threads_least_used(const struct uv_threads *all)
{
	struct uv_thread *least = all->at[0];
	for (unsigned i = 1; i < all->used_count; i++)
		if (all->at[i]->stream_count < least->stream_count) least = all->at[i];
	return least;
}

/* Completes mail for the thread, and releases the mutex. */
static void offload_send_mail(struct uv_offload *o, size_t bytes)
{
	uv_mail_to_thread(o);
	uv_thread_unlock(o->thread);
	uv_thread_notify(o->thread, bytes);
}

/* The same for mail that gives the thread work, which cancels a recall. */
static void offload_post(struct uv_offload *o, size_t bytes)
{
	o->mail.recall = UV_RECALL_NONE;
	offload_send_mail(o, bytes);
}

/* ---- lifecycle ---- */

bool uv_offload_begin(struct io_stream *stream, const struct io_filter_ops *ops, void *filter)
{
	struct uv_net_stream *s = stream_of(stream);
	struct uv_threads *all = uv_io_of(stream->io)->threads;
	uv_os_fd_t fd;
	if (!all || all->used_count == 0 || s->is_closing || s->is_ended || s->is_broken) return false;
	ASSERT(s->is_connected && !s->pending && !s->offload);
	ASSERT(uv_fileno((uv_handle_t *)&s->tcp, &fd) == 0);
	if (s->is_reading) uv_read_stop((uv_stream_t *)&s->tcp);

	struct uv_offload *o = s->offload = NEW(struct uv_offload);
	o->thread = threads_least_used(all);
	o->stream = s;
	o->socket.fd = fd;
	o->filter = o->socket.filter = (struct uv_filter) { ops, filter };
	o->socket.has_filtered_input = ops != NULL;
	o->thread->stream_count++;
	if (all->stream_count++ == 0) uv_ref((uv_handle_t *)&all->async);
	uv_thread_lock(o->thread);
	offload_post(o, 0);
	return true;
}

void uv_offload_close(struct uv_offload *o)
{
	o->thread->all->closing_count++;
	uv_thread_lock(o->thread);
	o->mail.is_closing = true;
	offload_post(o, 0);
}

/* The thread has released or parked the stream. */
static void offload_free(struct uv_offload *o)
{
	struct uv_thread *t = o->thread;
	uv_thread_lock(t);
	uv_block_return(t, o->block);
	uv_block_return(t, o->mail.block);
	uv_thread_unlock(t);
	t->stream_count--;
	if (--t->all->stream_count == 0) uv_unref((uv_handle_t *)&t->all->async);
	o->stream->offload = NULL;
	mem_free(o);
}

static void offload_finish_close(struct uv_offload *o)
{
	struct uv_net_stream *s = o->stream;
	o->thread->all->closing_count--;
	offload_free(o);
	uv_net_close_handle(s);
}

void uv_offload_recall(struct io_stream *stream)
{
	struct uv_offload *o = stream_of(stream)->offload;
	if (o->is_writing || o->block || o->stream->is_closing) return;

	uv_thread_lock(o->thread);
	if (o->mail.recall != UV_RECALL_NONE) {
		uv_thread_unlock(o->thread);
		return;
	}
	o->mail.recall = UV_RECALL_REQUESTED;
	offload_send_mail(o, 0);
}

static void offload_finish_recall(struct uv_offload *o)
{
	struct uv_net_stream *s = o->stream;
	ASSERT(!o->is_writing && !o->block && !s->is_closing);
	offload_free(o);
	s->is_reading = false;
	uv_net_read(&s->base, s->is_read_requested);
	if (s->base.ops->on_return) s->base.ops->on_return(s->base.owner);
}

/* ---- output ---- */

static enum io_write offload_post_output(struct uv_offload *o, struct uv_output *out, size_t bytes)
{
	ASSERT(!o->is_writing);
	o->is_writing = true;
	out->is_filtered = o->filter.ops != NULL;
	if (out->ends_filter) o->filter = (struct uv_filter) { 0 };
	uv_thread_lock(o->thread);
	o->mail.output = out;
	o->mail.write_state = UV_WRITE_POSTED;
	offload_post(o, bytes);
	return IO_PENDING;
}

enum io_write uv_offload_write(struct uv_offload *o, const struct slice *v, unsigned count)
{
	struct uv_output *out = mem_alloc(sizeof *out + count * sizeof *v);
	size_t bytes = 0;
	*out = (struct uv_output) { 0 };
	for (unsigned i = 0; i < count; i++) {
		if (v[i].n) out->slices[out->count++] = v[i];
		bytes += v[i].n;
	}
	if (bytes) return offload_post_output(o, out, bytes);
	mem_free(out);
	return IO_WRITTEN;
}

size_t uv_offload_pending_bytes(const struct uv_offload *o)
{
	return atomic_load_explicit(&o->refused_bytes, memory_order_relaxed);
}

bool uv_offload_await_write(struct io_stream *stream, enum io_await how)
{
	struct uv_offload *o = stream_of(stream)->offload;
	struct uv_thread *t = o->thread;
	ASSERT(o->is_writing);
	if (t->has_posts) uv_thread_notify(t, UV_WAKE_BYTES);
	uv_thread_lock(t);
	t->awaited = o;
	while (o->mail.write_state == UV_WRITE_POSTED && !(how == IO_AWAIT_BRIEFLY && t->is_in_handshakes))
		pthread_cond_wait(&t->has_tried_write, &t->mutex);
	t->awaited = NULL;
	const bool is_written = o->mail.write_state == UV_WRITE_DONE && o->mail.write_error == OK;
	if (is_written) o->mail.write_state = UV_WRITE_NONE;
	uv_thread_unlock(t);
	o->is_writing = !is_written;
	return is_written;
}

/* ---- filters ---- */

void uv_offload_filter(struct io_stream *stream, const struct io_filter_ops *ops, void *filter)
{
	struct uv_offload *o = stream_of(stream)->offload;
	struct uv_block *b = o->block;
	ASSERT(!o->filter.ops && !o->stream->is_closing);
	o->filter = (struct uv_filter) { ops, filter };
	if (b) {
		ops->feed(filter, b->data + b->delivered, b->count - b->delivered);
		b->delivered = b->count;
	}
	uv_thread_lock(o->thread);
	o->mail.new_filter = o->filter;
	offload_post(o, 0);
}

enum io_write uv_offload_end_filter(struct io_stream *stream)
{
	struct uv_net_stream *s = stream_of(stream);
	if (s->is_closing || s->is_broken) return IO_BROKEN;
	ASSERT(s->offload->filter.ops);
	struct uv_output *out = NEW(struct uv_output);
	out->ends_filter = true;
	return offload_post_output(s->offload, out, 0);
}

/* ---- input ---- */

static bool offload_is_reading(const struct uv_offload *o) { return o->stream->is_reading && !o->stream->is_closing; }

/* Has the stream visited again in the next turn. */
static void offload_visit_later(struct uv_offload *o)
{
	uv_thread_lock(o->thread);
	uv_mail_to_loop(o);
	uv_thread_unlock(o->thread);
	ASSERT(uv_async_send(&o->thread->all->async) == 0);
}

void uv_offload_read_start(struct uv_offload *o)
{
	if (o->has_postponed_input) offload_visit_later(o);
	o->has_postponed_input = false;
}

static void offload_deliver_block(struct uv_offload *o)
{
	const struct io_stream *s = &o->stream->base;
	struct uv_block *b = o->block;
	while (b->delivered < b->count && offload_is_reading(o)) {
		const uint8_t *p = b->data + b->delivered;
		size_t n = b->count - b->delivered, capacity = n;
		uint8_t *to = s->ops->on_alloc ? s->ops->on_alloc(s->owner, &capacity) : NULL;
		if (to) {
			ASSERT(capacity > 0);
			n = size_min(n, capacity);
			p = memcpy(to, p, n);
		}
		b->delivered += n;
		uv_buffers_on_read(o->stream, n);
		s->ops->on_read(s->owner, p, n);
	}
}

/* Delivers at most one block, so that other streams get their turn. The end of the input follows the last block. */
static void offload_deliver(struct uv_offload *o)
{
	struct uv_thread *t = o->thread;
	if (o->block) offload_deliver_block(o);
	uv_thread_lock(t);
	if (o->block && o->block->delivered == o->block->count) {
		uv_block_return(t, o->block);
		o->block = NULL;
	}
	const bool has_next = o->mail.block && !o->mail.new_filter.ops;
	const enum err end = o->mail.new_filter.ops ? OK : o->mail.read_end;
	const bool is_queued = list_is_linked(&o->mail.link_by_loop);
	uv_thread_unlock(t);
	if (!offload_is_reading(o))
		o->has_postponed_input = o->block || has_next || end != OK;
	else if (is_queued)
		return; /* the next visit may have a write or a handshake to report first */
	else if (has_next)
		offload_visit_later(o);
	else if (end != OK) {
		o->stream->is_broken = o->stream->is_broken || end != ERR_EOF;
		uv_net_end(o->stream, end);
	}
}

/* ---- mail ---- */

/* What one visit reports to the owner. */
struct news {
	bool is_released, is_parked, is_written, is_handshake_done, has_input;
	enum err write_error;
};

/* With the mutex, which it releases. */
static struct news offload_take_mail(struct uv_offload *o)
{
	struct uv_mail *m = &o->mail;
	const struct news news = {
		.is_released = m->is_released,
		.is_parked = m->recall == UV_RECALL_PARKED,
		.is_written = m->write_state == UV_WRITE_DONE,
		.is_handshake_done = m->is_handshake_done,
		.has_input = o->block || m->block || m->read_end != OK,
		.write_error = m->write_error,
	};
	const bool takes_block = m->block && !o->block && !m->new_filter.ops && offload_is_reading(o);
	if (news.is_written) m->write_state = UV_WRITE_NONE;
	m->is_handshake_done = false;
	if (takes_block) {
		o->block = m->block;
		m->block = NULL;
	}
	if (takes_block && (m->has_more_input || m->recall != UV_RECALL_NONE))
		offload_post(o, o->block->count);
	else
		uv_thread_unlock(o->thread);
	return news;
}

static void offload_write_done(struct uv_offload *o, enum err e)
{
	/* After a failure the owner still takes the write as pending, and may wait for it. */
	o->is_writing = e != OK && !o->stream->base.reads_to_end;
	uv_net_write_done(o->stream, e);
}

static void offload_report(struct uv_offload *o, const struct news *news)
{
	const struct uv_net_stream *s = o->stream;
	if (news->is_written && news->write_error == OK) offload_write_done(o, OK);
	if (news->is_handshake_done && o->filter.ops && !s->is_closing) o->filter.ops->on_handshake(s->base.owner);
	if (news->has_input) offload_deliver(o);
	/* Last, because it stops reading: the peer may have sent something before it closed. */
	if (news->is_written && news->write_error != OK) offload_write_done(o, news->write_error);
}

static void thread_deliver_mail(struct uv_thread *t)
{
	struct list streams, *node; /* guarded by the mutex, like to_loop */
	list_init(&streams);
	uv_thread_lock(t);
	list_splice_back(&streams, &t->to_loop);
	while ((node = list_pop_front(&streams)) != NULL) {
		struct uv_offload *o = CONTAINER_OF(node, struct uv_offload, mail.link_by_loop);
		const struct news news = offload_take_mail(o);
		if (news.is_released)
			offload_finish_close(o);
		else if (news.is_parked)
			offload_finish_recall(o);
		else
			offload_report(o, &news);
		uv_thread_lock(t);
	}
	uv_thread_unlock(t);
}

void uv_offload_on_mail(uv_async_t *async)
{
	const struct uv_threads *all = async->data;
	uv_io_enter(all->u);
	for (unsigned i = 0; i < all->count; i++) thread_deliver_mail(all->at[i]);
}
