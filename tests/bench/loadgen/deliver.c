/* SPDX-License-Identifier: Apache-2.0 */
/* JetStream without acks: messages of a push consumer, and single messages by subject or by sequence. */
#include "load.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---- push ---- */

static void push_create(struct link *l, const struct options *o)
{
	char subject[128], config[512];
	snprintf(subject, sizeof subject, "$JS.API.CONSUMER.CREATE.%s", o->stream);
	snprintf(config, sizeof config,
		"{\"stream_name\":\"%s\",\"config\":{\"deliver_subject\":\"load.push\",\"deliver_policy\":\"%s\","
		"\"filter_"
		"subject\":\"%s.s.*\",\"ack_policy\":\"none\",\"max_deliver\":1,\"flow_control\":true,\"idle_"
		"heartbeat\":"
		"5000000000,\"mem_storage\":true}}",
		o->stream, o->last ? "last_per_subject" : "all", o->stream);
	require_ok(link_request(l, subject, config, 10000), "create the consumer");
}

/* Answers a request for flow control, also if only a heartbeat repeats it. */
static void push_status(struct link *l, const struct msg *m)
{
	static const char stalled[] = "Nats-Consumer-Stalled: ";
	const char *at = m->reply_n ? m->reply : memmem(m->payload, m->headers_n, stalled, sizeof stalled - 1);
	if (!at) return;
	if (!m->reply_n) at += sizeof stalled - 1;
	size_t n = m->reply_n ? m->reply_n : strcspn(at, "\r");
	link_putf(l, "PUB %.*s 0\r\n\r\n", (int)n, at);
}

/* Receives all messages that the mode publish stored, from the first one on. */
void run_push(const struct options *o)
{
	struct link control, l;
	struct msg m;
	link_open(&control, o);
	uint64_t total = o->count ? o->count : stream_messages(&control, o->stream), received = 0;
	if (!total) die("the stream %s is empty", o->stream);
	link_open(&l, o);
	link_putf(&l, "SUB load.push 1\r\n");
	link_sync(&l);
	uint64_t begin = now_ns(), last = begin;
	push_create(&control, o);
	while (received < total) {
		if (link_read(&l)) last = now_ns();
		while (link_next(&l, &m))
			if (m.headers_n)
				push_status(&l, &m);
			else
				received++;
		if (!link_flush(&l) || now_ns() - last > 1000000) links_wait(&l, 1, 1000);
		if (now_ns() - last > 30000000000u)
			die("nothing was delivered for 30 s, %llu are missing", (unsigned long long)(total - received));
	}
	double elapsed = (double)(now_ns() - begin) / 1e9;
	printf("{\"mode\":\"push\",\"messages\":%llu,\"seconds\":%.3f,\"rate\":%.0f}\n", (unsigned long long)received,
		elapsed, (double)received / elapsed);
	link_close(&l);
	link_close(&control);
}

/* ---- get ---- */

static void get_key(struct link *l, unsigned client, uint64_t key, const struct options *o)
{
	link_putf(l, "PUB $JS.API.DIRECT.GET.%s.%s.s.%0*u _INBOX.g%u 0\r\n\r\n", o->stream, o->stream,
		(int)key_digits(o->keys), (unsigned)key, client);
}

static void get_sequence(struct link *l, unsigned client, uint64_t sequence, const struct options *o)
{
	char body[32];
	const int n = snprintf(body, sizeof body, "{\"seq\":%llu}", (unsigned long long)sequence);
	link_putf(l, "PUB $JS.API.DIRECT.GET.%s _INBOX.g%u %d\r\n%s\r\n", o->stream, client, n, body);
}

/* Each client reads the last messages of scattered keys, or random sequences, one request at a time. */
void run_get(const struct options *o)
{
	struct link *links = calloc(o->clients, sizeof *links);
	struct hist *h = calloc(1, sizeof *h);
	uint64_t *sent_ns = calloc(o->clients, sizeof *sent_ns), got = 0, asked = 0;
	if (!links || !h || !sent_ns) die("out of memory");
	for (unsigned i = 0; i < o->clients; i++) {
		link_open(&links[i], o);
		link_putf(&links[i], "SUB _INBOX.g%u 1\r\n", i);
		link_sync(&links[i]);
	}
	uint64_t random = 0, total = o->keys ? o->keys : stream_messages(&links[0], o->stream);
	if (!total) die("the stream %s is empty", o->stream);
	uint64_t begin = now_ns(), end = begin + (uint64_t)(o->seconds * 1e9);
	for (uint64_t now = begin; now < end; now = now_ns()) {
		bool idle = true;
		for (unsigned i = 0; i < o->clients; i++) {
			struct msg m;
			bool is_ready = !sent_ns[i];
			if (!is_ready && link_read(&links[i]) && link_next(&links[i], &m)) {
				if (!memmem(m.payload, m.headers_n, "Nats-Sequence", 13)) die("not a message");
				hist_add(h, now_ns() - sent_ns[i]);
				is_ready = true, got++;
			}
			if (!is_ready) continue;
			if (o->keys)
				get_key(&links[i], i, asked++ * 7919 % total, o);
			else
				get_sequence(&links[i], i, 1 + random_next(&random) % total, o);
			sent_ns[i] = now_ns();
			link_flush(&links[i]);
			idle = false;
		}
		if (idle) links_wait(links, o->clients, 100);
	}
	double elapsed = (double)(now_ns() - begin) / 1e9;
	printf("{\"mode\":\"get\",\"clients\":%u,\"messages\":%llu,\"seconds\":%.3f,\"rate\":%.0f,\"p50_us\":%.0f,"
	       "\"p99_us\":%.0f}\n",
		o->clients, (unsigned long long)got, elapsed, (double)got / elapsed, hist_us(h, 0.5), hist_us(h, 0.99));
	for (unsigned i = 0; i < o->clients; i++) link_close(&links[i]);
	free(links);
	free(h);
	free(sent_ns);
}
