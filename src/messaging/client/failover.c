/* SPDX-License-Identifier: Apache-2.0 */
/* Two libraries do not pull again after "409 Leadership Change", and their workers would wait for up to 30 s:
 *
 *   nats.js 3           waits until it has missed two heartbeats    its pull expires instead, with "408 Request Timeout"
 *   fetch of nats-py    waits until its own timeout                 the same if it has a message; else its pull is repeated
 *
 * Only the client's own node knows that a pull has had no message, so only this one may repeat it. */
#include "client_internal.h"

#include "thebes/json.h"

#define LEADERSHIP_CHANGE "NATS/1.0 409 Leadership Change"
#define REPEAT_DELAY_NS MILLIS(5) /* a leader with a full disk may end each pull at once */
enum { FETCH_BYTES_MAX = 1024 };  /* of the subjects and the body */

/* The last pull of nats-py's fetch for a subscription. */
struct fetch {
	struct client *client; /* borrowed */
	struct io_timer timer;
	uint64_t until_ns, batch, heartbeat_ns;
	bool has_message;
	size_t subject_bytes, reply_bytes;
	uint8_t text[]; /* the subject, then the reply subject */
};

void client_sub_forget_fetch(struct client_sub *cs)
{
	if (!cs->fetch) return;
	io_timer_stop(cs->fetch->client->clients->io, &cs->fetch->timer);
	mem_free(cs->fetch);
	cs->fetch = NULL;
}

/* The answer may drop the subscription, so the subjects are copied. */
static void fetch_repeat(struct io_timer *t)
{
	const struct fetch *f = CONTAINER_OF(t, struct fetch, timer);
	const uint64_t now = io_now_ns(f->client->clients->io);
	if (f->client->state != CLIENT_OPEN || f->has_message || now >= f->until_ns) return;
	const uint64_t left_ns = f->until_ns - now;
	struct buf text = { 0 };
	buf_append(&text, f->text, f->subject_bytes + f->reply_bytes);
	buf_printf(&text, "{\"batch\":%llu,\"expires\":%llu,\"idle_heartbeat\":%llu}", (unsigned long long)f->batch,
		(unsigned long long)left_ns, (unsigned long long)u64_min(f->heartbeat_ns, left_ns / 2));
	const struct wire_op op = { .subject = slice_of(text.p, f->subject_bytes),
		.reply = slice_of(text.p + f->subject_bytes, f->reply_bytes),
		.payload = slice_from(buf_slice(&text), f->subject_bytes + f->reply_bytes) };
	client_publish_again(f->client, &op);
	buf_deinit(&text);
}

/* fetch asks for 0.1 ms less than its timeout. A program that sends pulls itself also reads their statuses. */
static bool pull_is_of_fetch(const json_t *pull)
{
	return json_get_count(pull, "expires") % MILLIS(1) != 0 && !json_get_flag(pull, "no_wait") &&
	       json_object_size(pull) == 2u + (json_get_field(pull, "idle_heartbeat") != NULL) &&
	       json_get_count(pull, "batch");
}

void client_note_fetch(struct client *c, const struct wire_op *op)
{
	const size_t text_bytes = op->subject.n + op->reply.n;
	if (c->connect.verbose || text_bytes + op->payload.n > FETCH_BYTES_MAX || !subject_is_pull(op->subject)) return;
	struct sub *s = router_find(&c->session.account->router, &c->sink, op->reply);
	if (!s) return;
	struct client_sub *cs = CONTAINER_OF(s, struct client_sub, sub);
	json_t *pull = json_loadb((const char *)op->payload.p, op->payload.n, 0, NULL);
	client_sub_forget_fetch(cs);
	if (pull_is_of_fetch(pull)) {
		struct fetch *f = cs->fetch = mem_alloc(sizeof *f + text_bytes);
		*f = (struct fetch) { .client = c,
			.timer.fire = fetch_repeat,
			.until_ns = io_now_ns(c->clients->io) + json_get_count(pull, "expires"),
			.batch = json_get_count(pull, "batch"),
			.heartbeat_ns = json_get_count(pull, "idle_heartbeat"),
			.subject_bytes = op->subject.n,
			.reply_bytes = op->reply.n };
		memcpy(f->text, op->subject.p, op->subject.n);
		memcpy(f->text + op->subject.n, op->reply.p, op->reply.n);
	}
	json_decref(pull);
}

static bool client_is_nats_js(const struct client *c)
{
	const struct slice lang = c->connect.lang;
	return slice_eq(lang, SLICE("nats.js")) || slice_eq(lang, SLICE("nats.ws")) ||
	       slice_eq(lang, SLICE("nats.deno"));
}

bool client_adapt_to_failover(struct client *c, struct client_sub *cs, const struct msg *m, struct buf *header)
{
	struct fetch *f = cs->fetch;
	if (f && m->reply.n) f->has_message = true;
	if (m->payload.n || m->reply.n || !slice_has_prefix(m->header, SLICE(LEADERSHIP_CHANGE "\r\n"))) return true;
	if (f && !slice_eq(m->subject, slice_of(f->text + f->subject_bytes, f->reply_bytes))) return true;
	if (f && !f->has_message) {
		io_timer_start(c->clients->io, &f->timer, REPEAT_DELAY_NS);
		return false;
	}
	/* Without the counts, nats.js would go on waiting for the messages. */
	if (f || (client_is_nats_js(c) && header_get(m->header, SLICE("Nats-Pending-Messages")).n)) {
		buf_append_str(header, "NATS/1.0 408 Request Timeout");
		buf_append_slice(header, slice_from(m->header, strlen(LEADERSHIP_CHANGE)));
	}
	return true;
}
