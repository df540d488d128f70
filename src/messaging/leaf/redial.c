/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/redial.h"

#define ERROR_REPEAT_NS SECONDS(600) /* the same reason is logged again after this time */
enum { LOGGED_BYTES_MAX = 16 * 1024, ADDRESS_BYTES_MAX = 256 };

void redial_init(struct redial *d, struct net *net, void (*on_timer)(struct io_timer *t), redial_stream_fn *on_stream)
{
	*d = (struct redial) {
		.net = net, .on_stream = on_stream, .timer.fire = on_timer, .down_since_ns = io_now_ns(net->io)
	};
}

void redial_deinit(struct redial *d)
{
	if (d->dial) net_dial_cancel(d->dial);
	d->dial = NULL;
	io_timer_stop(d->net->io, &d->timer);
	buf_deinit(&d->host);
	buf_deinit(&d->error);
	buf_deinit(&d->logged);
}

static void redial_done(void *arg, enum err e, struct io_stream *stream)
{
	struct redial *d = arg;
	d->dial = NULL;
	if (e == ERR_DENIED)
		redial_note_error(d, REDIAL_REFUSED, "outbound_allow does not allow this address");
	else if (e != OK)
		redial_note_error(d, REDIAL_UNREACHABLE, "%s", err_text(e));
	d->on_stream(d, e == OK ? stream : NULL);
}

void redial_connect(struct redial *d, bool is_trusted, uint64_t attempt_ns)
{
	const struct net_target to = {
		.host = buf_str(&d->host), .port = d->port, .is_trusted = is_trusted, .attempt_ns = attempt_ns
	};
	ASSERT(!d->dial);
	d->has_error = false;
	d->dial = net_dial(d->net, &to, redial_done, d);
}

void redial_wait(struct redial *d, uint64_t ns)
{
	io_timer_start(d->net->io, &d->timer, ns + io_random_u64(d->net->io) % (ns / 10 + 1));
}

void redial_note_error(struct redial *d, enum redial_failure failure, const char *format, ...)
{
	if (d->has_error) return;
	struct buf text = { 0 };
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&text, format, ap);
	va_end(ap);
	d->has_error = true;
	d->failure = failure;
	buf_clear(&d->error);
	buf_printf(&d->error, strchr(buf_str(&d->host), ':') ? "[%s]:%u: " : "%s:%u: ", buf_str(&d->host), d->port);
	buf_append_clean(&d->error, buf_slice(&text));
	buf_deinit(&text);
}

void redial_note_success(struct redial *d)
{
	d->has_error = false;
	d->failure = REDIAL_UNREACHABLE;
	buf_clear(&d->error);
	buf_clear(&d->logged);
}

enum diag_level redial_log_level(struct redial *d)
{
	uint64_t now = io_now_ns(d->net->io);
	if (now - d->error_logged_ns > ERROR_REPEAT_NS || d->logged.n > LOGGED_BYTES_MAX) buf_clear(&d->logged);
	if (d->logged.n && memmem(d->logged.p, d->logged.n, d->error.p, d->error.n)) return DIAG_DEBUG;
	d->error_logged_ns = now;
	buf_append_slice(&d->logged, buf_slice(&d->error));
	return DIAG_ERROR;
}

bool redial_address_split(struct slice text, struct slice *host, uint16_t *port)
{
	uint64_t number;
	size_t colon = text.n;
	while (colon > 0 && text.p[colon - 1] != ':') colon--;
	if (colon < 2 || text.n > ADDRESS_BYTES_MAX || slice_find(text, 0) >= 0) return false;
	if (slice_to_u64(slice_from(text, colon), &number) != OK || number == 0 || number > UINT16_MAX) return false;
	*host = slice_first(text, colon - 1);
	if (host->n > 2 && host->p[0] == '[') *host = slice_of(host->p + 1, host->n - 2);
	*port = (uint16_t)number;
	return true;
}
