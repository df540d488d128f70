/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes bench`: measures the speed of a server from one process. tests/bench has comparisons with other servers. */
#include "messages/input.h"

#include <openssl/rand.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "thebes/station.h"

struct publisher { /* one publishing connection */
	struct nats_conn conn;
	uint64_t sent, acked, errors, wanted, window;
	uint64_t *sent_ns; /* owned: send time of each message in the window */
};

static int latency_compare(const void *a, const void *b)
{
	uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
	return x < y ? -1 : x > y;
}

static void bench_report(
	const struct options *o, const char *what, uint64_t msgs, uint64_t ns, uint64_t *latency, uint64_t count)
{
	double seconds = (double)ns / 1e9, rate = seconds > 0 ? (double)msgs / seconds : 0;
	double at[3] = { 0 };
	static const double q[3] = { 0.5, 0.99, 0.999 };
	if (count) {
		qsort(latency, count, sizeof *latency, latency_compare);
		for (int i = 0; i < 3; i++) at[i] = (double)latency[(uint64_t)(q[i] * (double)(count - 1))] / 1e6;
	}
	const char *fmt =
		o->json ? "{\"bench\":\"%s\",\"msgs\":%llu,\"msgs_per_s\":%.0f,\"mb_per_s\":%.1f,\"p50_ms\":%.3f,\"p99_"
			  "ms\":%.3f,\"p99_9_ms\":%.3f}\n"
			: "%s: %llu messages, %.0f msgs/s, %.1f MB/s, p50 %.3f ms, p99 %.3f ms, p99.9 %.3f ms\n";
	(void)printf(fmt, what, (unsigned long long)msgs, rate, rate * (double)option_number(o, "size") / 1e6, at[0],
		at[1], at[2]);
}

static bool bench_check_options(
	const struct nats_conn *conn, const struct options *o, uint64_t publishers, uint64_t window)
{
	const uint64_t size = option_number(o, "size");
	if (!input_fits(conn, o, "a message of --size", size)) return false;
	const bool is_load_valid = publishers && publishers <= 256 && window && window <= 1000000;
	if (is_load_valid && option_number(o, "msgs") && size <= 8 * MIB) return true;
	return cli_usage_error(o, "bench: --msgs and --window from 1, --publishers 1 to 256, --size up to 8MiB") == 0;
}

/* ---- core: one publisher, one subscriber; latency is that of the last message of each batch ---- */

int cli_bench_core(struct nats_conn *conn, const struct options *o)
{
	const uint64_t msgs = option_number(o, "msgs");
	const uint64_t size = option_number(o, "size");
	if (!bench_check_options(conn, o, 1, 1)) return EXIT_USAGE;
	struct nats_conn sub = { .channel.fd = -1 };
	struct wire_op op;
	char subject[64];
	enum { STEP = 1000 };
	uint64_t *latency = mem_alloc((msgs / STEP + 1) * sizeof *latency), samples = 0;
	uint8_t *payload = mem_zalloc(size + 1);
	(void)snprintf(subject, sizeof subject, "bench.%s", conn->id);
	bool good = nats_conn_open(&sub, o);
	if (!good) (void)cli_fail_conn(o, &sub);
	if (good) {
		(void)nats_conn_subscribe(&sub, slice_of_str(subject), SLICE_NULL);
		good = nats_conn_flush(&sub); /* after this the subscription is active */
		if (!good) (void)cli_fail_conn(o, &sub);
	}
	bool is_ready = good;
	uint64_t begin = clock_ns(), got = 0;
	for (uint64_t sent = 0; good && got < msgs;) {
		uint64_t step = u64_min(STEP, msgs - sent), at = clock_ns();
		for (uint64_t i = 0; i < step; i++)
			nats_conn_publish(conn, slice_of_str(subject), SLICE_NULL, SLICE_NULL, slice_of(payload, size));
		sent += step;
		good = nats_conn_write(conn);
		while (good && got < sent) {
			good = nats_conn_await(&sub, o->timeout_ns, &op) == NATS_MSG;
			got += good;
		}
		latency[samples++] = clock_ns() - at;
	}
	if (good) {
		bench_report(o, "core", got, clock_ns() - begin, latency, samples);
	} else if (is_ready) {
		(void)cli_fail(o, "stopped after %llu messages: %s", (unsigned long long)got,
			conn->why[0] ? conn->why
			: sub.why[0] ? sub.why
				     : "no message in time");
	}
	mem_free(latency);
	mem_free(payload);
	nats_conn_close(&sub);
	return good ? 0 : 1;
}

/* ---- station: publishers with a window of unacknowledged messages ---- */

/* Random payloads, so that a server that compresses gains nothing. They repeat only beyond a compressor's window. */
struct payloads {
	uint8_t *bytes; /* owned */
	size_t size, at;
};

enum { PAYLOADS_BYTES = 8 * MIB };

static struct payloads payloads_new(size_t size, uint64_t count)
{
	const size_t bytes = u64_min(PAYLOADS_BYTES, u64_min(count, PAYLOADS_BYTES) * size) + size + 1;
	const struct payloads payloads = { .bytes = mem_alloc(bytes), .size = size };
	const bool is_random = RAND_bytes(payloads.bytes, (int)bytes) == 1;
	ASSERT(is_random);
	return payloads;
}

static struct slice payloads_next(struct payloads *payloads)
{
	const struct slice payload = slice_of(payloads->bytes + payloads->at, payloads->size);
	payloads->at += payloads->size;
	if (payloads->at >= PAYLOADS_BYTES) payloads->at = 0;
	return payload;
}

static void publisher_send(struct publisher *a, struct slice subject, struct payloads *payloads)
{
	char reply[INBOX_SUBJECT_BYTES];
	while (a->sent < a->wanted && a->sent - a->acked < a->window) {
		int n = snprintf(reply, sizeof reply, "%s.b.%llu", a->conn.inbox, (unsigned long long)a->sent);
		a->sent_ns[a->sent % a->window] = clock_ns();
		nats_conn_publish(&a->conn, subject, slice_of(reply, (size_t)n), SLICE_NULL, payloads_next(payloads));
		a->sent++;
	}
}

static bool publisher_read_acks(struct publisher *a, uint64_t *latency, uint64_t *count)
{
	struct wire_op op;
	enum nats_next r;
	while ((r = nats_conn_next(&a->conn, 0, &op)) == NATS_MSG) {
		ptrdiff_t dot = -1;
		for (size_t i = op.subject.n; i-- > 0 && dot < 0;)
			if (op.subject.p[i] == '.') dot = (ptrdiff_t)i;
		uint64_t number;
		if (dot < 0 || slice_to_u64(slice_from(op.subject, (size_t)dot + 1), &number) != OK) continue;
		latency[(*count)++] = clock_ns() - a->sent_ns[number % a->window];
		a->acked++;
		a->errors += op.payload.n > 9 && memcmp(op.payload.p, "{\"error\":", 9) == 0;
	}
	return r != NATS_BROKEN;
}

static bool publishers_run(struct publisher *publishers, unsigned n, const struct options *o, struct slice subject,
	struct payloads *payloads, uint64_t *latency, uint64_t *count)
{
	uint64_t idle_since = clock_ns(), before = 0;
	for (;;) {
		struct pollfd fds[256];
		bool done = true;
		uint64_t waited_ns = UINT64_MAX;
		for (unsigned i = 0; i < n; i++) {
			publisher_send(&publishers[i], subject, payloads);
			if (!nats_conn_write(&publishers[i].conn) ||
				!publisher_read_acks(&publishers[i], latency, count))
				return cli_fail_conn(o, &publishers[i].conn) == 0;
			done = done && publishers[i].acked == publishers[i].wanted;
			waited_ns = u64_min(waited_ns, nats_conn_waited_ns(&publishers[i].conn, idle_since));
			fds[i] = (struct pollfd) { .fd = publishers[i].conn.channel.fd, .events = POLLIN };
		}
		if (done) return true;
		if (*count != before) { /* a window has room again, and may be empty: nothing would end the poll */
			idle_since = clock_ns();
			before = *count;
			continue;
		}
		if (waited_ns > o->timeout_ns)
			return cli_fail(o, "no acknowledgement in time after %llu messages",
				       (unsigned long long)*count) == 0;
		(void)poll(fds, n, 10);
	}
}

int cli_bench_station(struct nats_conn *conn, const struct options *o)
{
	const uint64_t msgs = option_number(o, "msgs");
	const uint64_t size = option_number(o, "size");
	const uint64_t window = option_number(o, "window");
	if (!bench_check_options(conn, o, option_number(o, "publishers"), window)) return EXIT_USAGE;
	char stream[64], subject[80];
	unsigned n = (unsigned)option_number(o, "publishers");
	struct publisher *publishers = mem_zalloc(n * sizeof *publishers);
	uint64_t *latency = mem_alloc((msgs + 1) * sizeof *latency), count = 0, errors = 0;
	struct payloads payloads = payloads_new(size, msgs);
	(void)snprintf(stream, sizeof stream, "bench-%s", conn->id);
	(void)snprintf(subject, sizeof subject, "STREAM.CREATE.%s", stream);
	json_t *body = json_pack("{s:s,s:[s]}", "name", stream, "subjects", stream),
	       *made = api_request(conn, o, subject, body, 0, NULL);
	bool good = made != NULL;
	for (unsigned i = 0; i < n && good; i++) {
		char pattern[INBOX_SUBJECT_BYTES];
		publishers[i].conn.channel.fd = -1;
		good = nats_conn_open(&publishers[i].conn, o);
		if (!good) {
			(void)cli_fail_conn(o, &publishers[i].conn);
			break;
		}
		(void)snprintf(pattern, sizeof pattern, "%s.b.*", publishers[i].conn.inbox);
		(void)nats_conn_subscribe(&publishers[i].conn, slice_of_str(pattern), SLICE_NULL);
		publishers[i].wanted = msgs / n + (i < msgs % n);
		publishers[i].window = window;
		publishers[i].sent_ns = mem_alloc(window * sizeof(uint64_t));
	}
	uint64_t begin = clock_ns();
	if (good) good = publishers_run(publishers, n, o, slice_of_str(stream), &payloads, latency, &count);
	uint64_t took = clock_ns() - begin;
	for (unsigned i = 0; i < n; i++) {
		errors += publishers[i].errors;
		if (publishers[i].sent_ns) nats_conn_close(&publishers[i].conn);
		mem_free(publishers[i].sent_ns);
	}
	if (good) bench_report(o, "station", count, took, latency, count);
	if (errors) good = cli_fail(o, "%llu messages were refused", (unsigned long long)errors) == 0;
	(void)snprintf(subject, sizeof subject, "STREAM.DELETE.%s", stream);
	if (made) json_decref(api_request(conn, o, subject, NULL, 0, NULL));
	json_decref(made);
	mem_free(publishers);
	mem_free(latency);
	mem_free(payloads.bytes);
	return good ? 0 : 1;
}
