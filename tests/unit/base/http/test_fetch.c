/* SPDX-License-Identifier: Apache-2.0 */
/* The client and net_dial in the simulator. The machine is 10.0.0.1, and reaches itself as 127.0.0.1 too. */
#include "bed.h"
#include "proxy.h"
#include "thebes/http_fetch.h"
#include "thebes/tls_client.h"

#define SITE "http://10.0.0.1:8222"

struct outcome {
	bool is_done;
	enum err error;
	struct buf text;
};

static void on_result(void *arg, const struct http_fetch_result *r)
{
	struct outcome *o = arg;
	assert_false(o->is_done);
	o->is_done = true;
	o->error = r->error;
	buf_printf(&o->text, "%s%u %.*s %.*s", r->why, r->status, SLICE_FMT(http_fetch_header(r, "name")),
		SLICE_FMT(r->body));
	if (r->proxy_status) buf_printf(&o->text, "refused by a proxy");
}

static bool is_done(void *arg) { return ((struct outcome *)arg)->is_done; }

static void expect(struct bed *b, struct http_fetch_request q, const char *url, enum err error, const char *text)
{
	struct outcome o = { 0 };
	q.method = q.method ? q.method : "GET";
	q.url = slice_of_str(url);
	(void)http_fetch(&b->net, &q, on_result, &o);
	assert_false(o.is_done);
	assert_true(sim_run_until(b->sim, is_done, &o, SECONDS(60)));
	if (o.error != error || !strstr(buf_str(&o.text), text))
		fail_msg("%s: %s, %s", url, err_text(o.error), buf_str(&o.text));
	buf_deinit(&o.text);
}

/* "localhost" has one address. "three" has a silent machine, then that address, then the site's own. */
static enum err resolve(void *arg, const char *host, uint16_t port, struct io_addr *out, unsigned max, unsigned *count)
{
	(void)arg;
	ASSERT(max >= 3);
	*count = 0;
	if (strcmp(host, "three") == 0) out[(*count)++] = (struct io_addr) { "10.0.0.2", port };
	if (*count || strcmp(host, "localhost") == 0) out[(*count)++] = (struct io_addr) { "127.0.0.1", port };
	if (*count == 2) out[(*count)++] = (struct io_addr) { "10.0.0.1", port };
	return *count ? OK : ERR_RESOLVE;
}

static struct bed *bed_allow(void **state, bool allows_loopback)
{
	static const char *const list[] = { "10.0.0.0/24", "127.0.0.1" };
	struct bed *b = *state;
	b->net.resolve = resolve;
	b->net.outbound = (struct net_outbound) { list, allows_loopback ? 2 : 1, false };
	return b;
}

static void responses_and_failures_are_reported(void **state)
{
	struct bed *b = bed_allow(state, true);
	const struct http_fetch_request get = { 0 };
	expect(b, get, SITE "/echo/a", OK, "200 a <GET||>");
	expect(b, (struct http_fetch_request) { .method = "HEAD" }, SITE "/echo/a", OK, "200 a ");
	expect(b,
		(struct http_fetch_request) {
			.method = "POST", .headers = SLICE("Expect: 100-continue\r\n"), .body = SLICE("hi") },
		SITE "/echo/a", OK, "<POST||hi>");
	expect(b, get, SITE, OK, "404");
	expect(b, get, SITE "/later", ERR_TIMEOUT, "in time");
	http_reply(b->site.open, 204, NULL, SLICE_NULL);
	b->site.open = NULL;
	expect(b, get, "http://10.0.0.1:1", ERR_REFUSED, "10.0.0.1, port 1: ");
	expect(b, get, "http://unknown", ERR_RESOLVE, "name not known");
	expect(b, get, "file:///x", ERR_INVALID, "expected a URL");
	expect(b, (struct http_fetch_request) { .body_bytes_max = 6 }, SITE "/echo/a", ERR_TOO_LARGE, "larger");
	expect(b, (struct http_fetch_request) { .headers = SLICE("A: b\r\n\r\n") }, SITE, ERR_INVALID, "header");
	expect(b, (struct http_fetch_request) { .headers = SLICE("host: b\r\n") }, SITE, ERR_INVALID, "header");
}

/* Each direction outlasts the timeouts of the client and of the server. */
static void large_bodies_may_take_long_while_they_move(void **state)
{
	enum { BYTES = 500000 };
	struct bed *b = bed_allow(state, true);
	uint8_t *zeroes = mem_zalloc(BYTES);
	const struct http_fetch_request post = {
		.method = "POST", .body = slice_of(zeroes, BYTES), .timeout_ns = SECONDS(5), .body_bytes_max = 2 * MIB
	};
	b->site.http.idle_ns = SECONDS(5);
	sim_net(b->sim)->bytes_per_s = 40000;
	sim_net(b->sim)->segment_bytes_max = 4 * KIB;
	sim_net(b->sim)->window_bytes = 32 * KIB;
	expect(b, post, SITE "/large", OK, "200");
	mem_free(zeroes);
}

static void redirects_keep_headers_only_for_their_origin(void **state)
{
	struct bed *b = bed_allow(state, true);
	struct http_fetch_request q = { .method = "POST", .headers = SLICE("X-Note: secret\r\n"), .body = SLICE("hi") };
	expect(b, q, SITE "/to/307?/echo/a", OK, "307  moved");
	q.redirects_max = 3;
	expect(b, q, SITE "/to/307?/echo/a", OK, "<POST|secret|hi>");
	expect(b, q, SITE "/to/302?../echo/a", OK, "<GET|secret|>");
	expect(b, q, SITE "/to/307?http://localhost:8222/echo/a", OK, "<POST||hi>");
	expect(b, q, SITE "/to/307", ERR_LIMIT, "too many redirects");
	expect(b, q, SITE "/to/307?ftp://a", ERR_PARSE, "no valid URL");
}

static void each_address_is_checked_before_it_is_dialled(void **state)
{
	struct bed *b = bed_allow(state, false);
	struct http_fetch_request q = { .redirects_max = 3 };
	uint64_t accepted = b->diag.counter[COUNTER_conns_accepted];
	expect(b, q, "http://127.0.0.1:8222/echo/a", ERR_DENIED, "outbound_allow");
	expect(b, q, "http://localhost:8222/echo/a", ERR_DENIED, "outbound_allow");
	expect(b, q, SITE "/to/302?http://localhost:8222/echo/a", ERR_DENIED, "localhost");
	assert_int_equal(b->diag.counter[COUNTER_conns_accepted], accepted + 1);
	(void)sim_node_new(b->sim);
	expect(b, q, "http://three:8222/echo/a", OK, "200");
	q.is_trusted = true;
	expect(b, q, "http://localhost:8222/to/302?/echo/a", OK, "200");
	expect(b, q, SITE "/to/302?http://localhost:8222/echo/a", ERR_DENIED, "localhost");
}

static void a_request_can_be_cancelled_at_any_step(void **state)
{
	struct bed *b = bed_allow(state, true);
	const struct http_fetch_request q = {
		.method = "GET", .url = SLICE("http://localhost:8222/to/302?/echo/a"), .redirects_max = 1
	};
	struct outcome o = { 0 };
	unsigned steps = 0;
	for (; !o.is_done; steps++) {
		struct http_fetch *f = http_fetch(&b->net, &q, on_result, &o);
		for (unsigned i = 0; i < steps && !o.is_done; i++) (void)sim_step(b->sim);
		if (!o.is_done) http_fetch_cancel(f);
		sim_run_for(b->sim, SECONDS(3));
		assert_int_equal(b->net.dial_count, 0);
	}
	assert_true(steps > 5);
	buf_deinit(&o.text);
}

static struct slice pem_read(const char *name, uint8_t (*to)[8192])
{
	FILE *f = name ? fopen(name, "re") : NULL;
	if (!f) return SLICE_NULL;
	size_t n = fread(*to, 1, sizeof *to, f);
	assert_int_equal(fclose(f), 0);
	return slice_of(*to, n);
}

static struct tls_context *context_new(const char *cert, const char *key, const char *ca)
{
	uint8_t pem[3][8192];
	const struct tls_options o = { .cert = pem_read(cert, &pem[0]),
		.key = pem_read(key, &pem[1]),
		.ca = pem_read(ca, &pem[2]),
		.verify = ca != NULL };
	struct tls_context *t;
	struct buf why = { 0 };
	enum tls_part part;
	assert_int_equal(tls_context_new(&t, &o, &part, &why), OK);
	return t;
}

static struct tls_context *client_new(const char *cert, const char *key, const char *ca)
{
	uint8_t pem[3][8192];
	const struct tls_identity own = { pem_read(cert, &pem[0]), pem_read(key, &pem[1]) };
	struct buf why = { 0 };
	struct tls_context *t = tls_client_context_new(pem_read(ca, &pem[2]), cert ? &own : NULL, &why);
	assert_true((t == NULL) == (why.n > 0));
	buf_deinit(&why);
	return t;
}

static void a_client_presents_its_certificate_and_always_verifies(void **state)
{
	struct bed *b = bed_allow(state, true);
	const char *url = "https://localhost:8222/echo/a", *cert = CERTS "/client.pem", *key = CERTS "/client-key.pem";
	struct tls_context *server = context_new(CERTS "/server.pem", CERTS "/server-key.pem", CERTS "/ca.pem");
	struct tls_context *own = client_new(cert, key, CERTS "/ca.pem"), *of_system = client_new(cert, key, NULL);
	http_set_tls(&b->site.http, server);
	expect(b, (struct http_fetch_request) { .tls = own }, url, OK, "200");
	expect(b, (struct http_fetch_request) { .tls = of_system }, url, ERR_RESET, "TLS failed");
	assert_null(client_new(cert, CERTS "/server-key.pem", CERTS "/ca.pem"));
	assert_null(client_new(NULL, NULL, key));
	tls_context_unref(server);
	tls_context_unref(own);
	tls_context_unref(of_system);
}

static void https_checks_the_certificate(void **state)
{
	struct bed *b = bed_allow(state, true);
	struct tls_context *server = context_new(CERTS "/server.pem", CERTS "/server-key.pem", NULL);
	const struct http_fetch_request q = { .tls = client_new(NULL, NULL, CERTS "/ca.pem"), .redirects_max = 1 };
	http_set_tls(&b->site.http, server);
	expect(b, q, "https://localhost:8222/to/302?/echo/a", OK, "<GET||>");
	expect(b, q, "https://10.0.0.1:8222/echo/a", ERR_RESET, "TLS failed");
	expect(b, q, "https://localhost:8222/to/302?" SITE, ERR_DENIED, "https to http");
	expect(b, q, SITE "/echo/a", ERR_RESET, "ended");
	tls_context_unref(server);
	tls_context_unref(q.tls);
}

static uint64_t opened(const struct bed *b) { return b->diag.counter[COUNTER_http_connections_opened]; }

static void a_connection_is_reused_only_under_the_same_conditions(void **state)
{
	struct bed *b = bed_allow(state, true);
	struct tls_context *server = context_new(CERTS "/server.pem", CERTS "/server-key.pem", NULL);
	struct tls_context *own = client_new(NULL, NULL, CERTS "/ca.pem"),
			   *other = client_new(NULL, NULL, CERTS "/stranger.pem");
	const char *url = "https://localhost:8222/echo/a";
	http_set_tls(&b->site.http, server);
	expect(b, (struct http_fetch_request) { .tls = own }, url, OK, "200");
	expect(b, (struct http_fetch_request) { .method = "POST", .tls = own, .is_repeatable = true }, url, OK, "200");
	assert_int_equal(opened(b), 1);
	expect(b, (struct http_fetch_request) { .tls = other }, url, ERR_RESET, "TLS failed");
	expect(b, (struct http_fetch_request) { .method = "POST", .tls = own }, url, OK, "200");
	expect(b, (struct http_fetch_request) { .tls = own, .is_trusted = true }, url, OK, "200");
	assert_int_equal(opened(b), 4);
	b->net.outbound.count = 0;
	expect(b, (struct http_fetch_request) { .tls = own }, url, ERR_DENIED, "outbound_allow");
	assert_false(list_is_empty(&b->net.idle_channels));
	sim_run_for(b->sim, SECONDS(5));
	assert_true(list_is_empty(&b->net.idle_channels));
	tls_context_unref(server);
	tls_context_unref(own);
	tls_context_unref(other);
}

static void the_close_of_an_idle_connection_is_no_failure(void **state)
{
	struct bed *b = bed_allow(state, true);
	b->site.http.idle_ns = MILLIS(20);
	for (uint64_t pause_ns = MILLIS(10); pause_ns < MILLIS(25); pause_ns += MILLIS(1) / 50) {
		expect(b, (struct http_fetch_request) { 0 }, SITE "/echo/a", OK, "200");
		sim_run_for(b->sim, pause_ns);
	}
	assert_true(b->diag.counter[COUNTER_http_requests_repeated] > 0);
}

/* The site takes a request with a whole URL, as a proxy does. */
static void a_proxy_is_used_unless_the_request_is_direct(void **state)
{
	struct bed *b = bed_allow(state, true);
	b->net.proxies.http = "10.0.0.1:8222";
	expect(b, (struct http_fetch_request) { 0 }, "http://10.0.0.1:1/echo/a", OK, "200");
	expect(b, (struct http_fetch_request) { .is_direct = true }, "http://10.0.0.1:1/echo/a", ERR_REFUSED, "port 1");
	expect(b, (struct http_fetch_request) { 0 }, "http://10.0.1.1/echo/a", ERR_DENIED, "outbound_allow");
	expect(b, (struct http_fetch_request) { 0 }, "http://unknown/echo/a", ERR_RESOLVE, "proxy_allow");
	expect(b, (struct http_fetch_request) { 0 }, "http://three/echo/a", ERR_REFUSED, "the proxy refuses");
	expect(b, (struct http_fetch_request) { 0 }, "http://three/echo/a", ERR_REFUSED, "refused by a proxy");
	expect(b, (struct http_fetch_request) { .is_trusted = true }, "http://unknown/echo/a", OK, "200");
	b->net.outbound = (struct net_outbound) { .is_open_without_list = true };
	expect(b, (struct http_fetch_request) { 0 }, "http://unknown/echo/a", OK, "200");
}

static void no_proxy_has_domains_addresses_and_ports(void **state)
{
	static const struct {
		const char *list, *url;
		bool matches;
	} cases[] = {
		{ "a.org", "http://a.org", true },
		{ "b.org, .A.org", "http://x.a.org.", true },
		{ "b.org *.a.org", "http://x.a.org", true },
		{ "a.org", "http://xa.org", false },
		{ "a.org:443", "https://a.org", true },
		{ "a.org:443", "http://a.org", false },
		{ "*", "http://10.0.0.1", true },
		{ ",.,", "http://a.org", false },
		{ "10.0.0.0/8", "http://10.1.2.3", true },
		{ "2.3", "http://10.1.2.3", false },
		{ "10.1.2.3:80", "http://10.1.2.3", true },
		{ "::1", "http://[::1]:81", true },
		{ "[::1]:80", "http://[::1]:81", false },
		{ "fd00::/8", "http://[fd00::7]", true },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct http_origin origin;
		assert_true(http_url_origin(slice_of_str(cases[i].url), &origin));
		if (http_hosts_match(slice_of_str(cases[i].list), &origin) != cases[i].matches)
			fail_msg("%s, %s", cases[i].list, cases[i].url);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(responses_and_failures_are_reported, setup, teardown),
		cmocka_unit_test_setup_teardown(large_bodies_may_take_long_while_they_move, setup, teardown),
		cmocka_unit_test_setup_teardown(redirects_keep_headers_only_for_their_origin, setup, teardown),
		cmocka_unit_test_setup_teardown(each_address_is_checked_before_it_is_dialled, setup, teardown),
		cmocka_unit_test_setup_teardown(a_request_can_be_cancelled_at_any_step, setup, teardown),
		cmocka_unit_test_setup_teardown(https_checks_the_certificate, setup, teardown),
		cmocka_unit_test_setup_teardown(a_client_presents_its_certificate_and_always_verifies, setup, teardown),
		cmocka_unit_test_setup_teardown(a_connection_is_reused_only_under_the_same_conditions, setup, teardown),
		cmocka_unit_test_setup_teardown(the_close_of_an_idle_connection_is_no_failure, setup, teardown),
		cmocka_unit_test_setup_teardown(a_proxy_is_used_unless_the_request_is_direct, setup, teardown),
		cmocka_unit_test(no_proxy_has_domains_addresses_and_ports),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
