/* SPDX-License-Identifier: Apache-2.0 */
/* Runs one http_fetch on a loop of its own, for commands that wait. */
#include "sign_in.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdlib.h>

#include "thebes/dial.h"
#include "thebes/http_fetch.h"
#include "thebes/io_uv.h"
#include "thebes/tls_client.h"

#define FETCH_NS_MIN SECONDS(15) /* providers are often slower than --timeout allows the broker to be */
enum { CA_BYTES_MAX = 1024 * 1024 };

struct fetch_loop {
	struct io *io;
	struct diag diag;
	struct net net;
	struct io_turn_hook hook;
	struct io_timer timer;
	struct http_fetch_request request;
	struct cli_fetch *fetch; /* borrowed */
	char *why;               /* borrowed */
	json_t *answer;
	bool is_started, is_done;
};

static enum err fetch_loop_resolve(
	void *arg, const char *host, uint16_t port, struct io_addr *out, unsigned max, unsigned *count)
{
	(void)arg;
	return io_uv_resolve(host, port, out, max, count);
}

static const char *fetch_loop_read_variable(void *arg, const char *name)
{
	(void)arg;
	return getenv(name);
}

static void fetch_loop_drop_log_line(void *arg, enum diag_level level, const char *line, size_t n)
{
	(void)arg;
	(void)level;
	(void)line;
	(void)n;
}

static void fetch_loop_done(void *arg, const struct http_fetch_result *r)
{
	struct fetch_loop *l = arg;
	l->is_done = true;
	if (r->error != OK) {
		(void)snprintf(l->why, WHY_BYTES, "%s: %s", l->fetch->url, r->why);
		return;
	}
	l->fetch->status = r->status;
	json_t *answer = json_loadb((const char *)r->body.p, r->body.n, 0, NULL);
	if (json_is_object(answer)) l->answer = json_incref(answer);
	json_decref(answer);
	(void)snprintf(l->why, WHY_BYTES, "%s answers with the status %u%s", l->fetch->url, r->status,
		l->answer ? "" : ", and not in JSON");
}

/* Keeps firing, because the hook runs only at the end of a turn. */
static void fetch_loop_on_timer(struct io_timer *timer)
{
	struct fetch_loop *l = CONTAINER_OF(timer, struct fetch_loop, timer);
	if (!l->is_started) (void)http_fetch(&l->net, &l->request, fetch_loop_done, l);
	l->is_started = true;
	io_timer_start(l->io, timer, MILLIS(20));
}

static void fetch_loop_turn_end(struct io_turn_hook *hook)
{
	struct fetch_loop *l = CONTAINER_OF(hook, struct fetch_loop, hook);
	net_turn_end(&l->net);
	if (!l->is_done) return;
	http_fetch_close_idle(&l->net);
	net_abort_flushing(&l->net);
	net_abort_lingering(&l->net);
	if (l->net.conn_count + l->net.dial_count + l->net.lingering_count == 0) io_uv_stop(l->io);
}

static void fetch_loop_run(struct fetch_loop *l)
{
	enum err e = io_uv_new(&l->io);
	if (e != OK) {
		(void)snprintf(l->why, WHY_BYTES, "no connection can be made: %s", err_text(e));
		return;
	}
	diag_init(&l->diag, DIAG_WARN, fetch_loop_drop_log_line, NULL);
	net_init(&l->net, l->io, &l->diag, l->request.timeout_ns);
	l->net.resolve = fetch_loop_resolve;
	l->net.proxies = http_proxies_read(fetch_loop_read_variable, NULL);
	io_turn_hook_add(l->io, &l->hook);
	io_timer_start(l->io, &l->timer, 0);
	io_uv_run(l->io);
	io_timer_stop(l->io, &l->timer);
	io_turn_hook_remove(l->io, &l->hook);
	net_deinit(&l->net);
	io_uv_free(l->io);
	diag_deinit(&l->diag);
}

static struct tls_context *fetch_tls_new(const char *ca_file, char *why)
{
	struct buf ca = { 0 }, reason = { 0 };
	FILE *file = *ca_file ? fopen(ca_file, "re") : NULL;
	if (*ca_file && !file) {
		(void)snprintf(why, WHY_BYTES, "can not read %s (%s)", ca_file, strerror(errno));
		return NULL;
	}
	if (file) {
		ca.n = fread(buf_reserve(&ca, CA_BYTES_MAX), 1, CA_BYTES_MAX, file);
		(void)fclose(file);
	}
	struct tls_context *tls = tls_client_context_new(buf_slice(&ca), NULL, &reason);
	if (!tls) (void)snprintf(why, WHY_BYTES, "the certificate authorities can not be loaded: %s", buf_str(&reason));
	buf_deinit(&ca);
	buf_deinit(&reason);
	return tls;
}

static bool host_is_this_machine(const char *host)
{
	uint8_t ip[4];
	return strcmp(host, "localhost") == 0 || strcmp(host, "::1") == 0 ||
	       (inet_pton(AF_INET, host, ip) == 1 && ip[0] == 127);
}

json_t *cli_fetch_json(struct cli_fetch *f, char *why)
{
	struct http_origin origin;
	f->status = 0;
	if (!http_url_origin(slice_of_str(f->url), &origin) ||
		!(origin.is_secure || host_is_this_machine(origin.host))) {
		(void)snprintf(
			why, WHY_BYTES, "\"%s\" is no URL with https://; http:// is only for this machine", f->url);
		return NULL;
	}
	struct fetch_loop l = { .hook.turn_end = fetch_loop_turn_end,
		.timer.fire = fetch_loop_on_timer,
		.fetch = f,
		.why = why,
		.request = { .method = f->form.n ? "POST" : "GET",
			.url = slice_of_str(f->url),
			.headers = f->headers,
			.body = f->form,
			.tls = origin.is_secure ? fetch_tls_new(f->ca_file, why) : NULL,
			.timeout_ns = u64_max(f->timeout_ns, FETCH_NS_MIN),
			.is_trusted = true,
			.is_direct = host_is_this_machine(origin.host) } };
	if (l.request.tls || !origin.is_secure) fetch_loop_run(&l);
	tls_context_unref(l.request.tls);
	return l.answer;
}
