/* SPDX-License-Identifier: Apache-2.0 */
/* A listening socket that passes its connections to its owner. Clients never get the last descriptors, because the
 * store needs them to read and write files. A few of them go to probes and operators: otherwise a full server would look
 * dead, and be restarted. */
#include "thebes/net.h"

#define REFUSED_LINE_NS SECONDS(60)

static void listener_log_refused(struct net *n)
{
	uint64_t now = io_now_ns(n->io);
	if (n->files_logged_ns && now - n->files_logged_ns < REFUSED_LINE_NS) return;
	n->files_logged_ns = now;
	diag_line(n->diag, DIAG_ERROR,
		"Connections are refused: the last %u file descriptors are reserved for the store and for monitoring; "
		"raise the limit of "
		"the process (LimitNOFILE= in its systemd unit, ulimit -n)",
		n->files_kept);
}

static void listener_on_accept(void *owner, struct io_stream *s)
{
	struct listener *l = owner;
	struct net *n = l->net;
	unsigned left = n->files_left ? n->files_left(n->files_arg) : UINT32_MAX;
	diag_count(n->diag, COUNTER_conns_accepted);
	if (left >= n->files_kept) {
		l->on_accept(l, s);
		return;
	}
	if (!l->is_for_operators) listener_log_refused(n);
	/* Sending the reason uses a descriptor for a moment, and many connections may come at once. */
	if (l->on_refuse && (l->is_for_operators || left >= n->files_kept / 2))
		l->on_refuse(l, s);
	else
		io_stream_close(s);
}

static void listener_on_accept_error(void *owner, enum err e)
{
	struct listener *l = owner;
	diag_count(l->net->diag, COUNTER_conns_accept_failed);
	diag_line(l->net->diag, DIAG_ERROR, "net %s listener could not accept: %s, trying again", l->what, err_text(e));
}

static void listener_on_close(void *owner)
{
	struct listener *l = owner;
	l->inner = NULL;
	if (l->on_closed) l->on_closed(l);
}

static const struct io_listener_ops listener_io_ops = {
	.on_accept = listener_on_accept,
	.on_accept_error = listener_on_accept_error,
	.on_close = listener_on_close,
};

enum err listener_open(struct listener *l, struct net *n, const char *host, uint16_t port)
{
	enum { BACKLOG = 1024 };
	ASSERT(!l->inner);
	l->net = n;
	l->is_closing = false;
	return io_listen(n->io, host, port, BACKLOG, &listener_io_ops, l, &l->inner);
}

void listener_addr(const struct listener *l, struct io_addr *out) { io_listener_addr(l->inner, out); }

void listener_close(struct listener *l)
{
	if (!listener_is_open(l)) return;
	l->is_closing = true;
	io_listener_close(l->inner);
}
