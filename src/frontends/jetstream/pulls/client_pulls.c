/* SPDX-License-Identifier: Apache-2.0 */
/* The side of a dispatcher that clients see. Go and JavaScript subtract the counts of a status from their credit, so all
 * heartbeats and statuses come from here, with the counts of the client's own pull. */
#include "pulls/dispatcher.h"

enum { UNADMITTED_MAX = 65536 }; /* pulls that wait until max_waiting is known */

static struct account *client_pull_account(const struct client_pull *p) { return p->dispatcher->home->account; }

static size_t client_pull_bytes(const struct client_pull *p)
{
	return sizeof *p + p->reply.n + p->owner.n + p->actor.n;
}

/* ---- statuses ---- */

/* `headers` is empty, or ends with a line break. */
static void pull_status_send(struct account *account, struct reply_to to, const char *status, struct slice headers)
{
	struct buf block = { 0 };
	buf_printf(&block, "NATS/1.0 %s\r\n", status);
	buf_append_slice(&block, headers);
	buf_append_str(&block, "\r\n");
	(void)router_publish(&account->router, &(struct msg) { .subject = to.subject,
						       .header = buf_slice(&block),
						       .account = account,
						       .flags = MSG_RECEIPT,
						       .audience = to.audience });
	buf_deinit(&block);
}

void pull_answer(struct account *account, const struct msg *pull, const char *status)
{
	pull_status_send(
		account, (struct reply_to) { pull->reply, sink_audience(pull->from, pull->reply) }, status, SLICE_NULL);
}

static void client_pull_send_status(const struct client_pull *p, const char *status, struct slice headers)
{
	pull_status_send(client_pull_account(p), (struct reply_to) { p->reply, p->audience }, status, headers);
}

/* The sequences of one partition would mean nothing to the client. */
static void client_pull_on_heartbeat(struct io_timer *t)
{
	const struct client_pull *p = CONTAINER_OF(t, struct client_pull, heartbeat);
	io_timer_start(dispatcher_io(p->dispatcher), t, (uint64_t)p->terms.heartbeat_ns);
	client_pull_send_status(p, "100 Idle Heartbeat", SLICE("Nats-Last-Consumer: 0\r\nNats-Last-Stream: 0\r\n"));
}

/* ---- the end ---- */

/* Removes the pull before it sends the status, because the receiver may send the next pull at once. */
static void client_pull_close(struct client_pull *p, const char *status, struct slice headers)
{
	struct dispatcher *d = p->dispatcher;
	ASSERT(d->pull_count > 0 && d->admitted_count >= p->is_admitted);
	list_remove(&p->link_by_turn);
	list_remove_if_linked(&p->link_by_activity);
	d->pull_count--;
	d->admitted_count -= p->is_admitted;
	d->used_ns = io_now_ns(dispatcher_io(d));
	io_timer_stop(dispatcher_io(d), &p->expiry);
	io_timer_stop(dispatcher_io(d), &p->heartbeat);
	sub_pulls_detach(p);
	if (*status) client_pull_send_status(p, status, headers);
	mem_quota_release(&client_pull_account(p)->memory, client_pull_bytes(p));
	mem_free(p);
}

void client_pull_refuse(struct client_pull *p, const char *status) { client_pull_close(p, status, SLICE_NULL); }

void client_pull_end(struct client_pull *p, const char *status)
{
	struct buf counts = { 0 };
	if (*status)
		buf_printf(&counts, "Nats-Pending-Messages: %llu\r\nNats-Pending-Bytes: %llu\r\n",
			(unsigned long long)p->left, (unsigned long long)p->bytes_left);
	client_pull_close(p, status, buf_slice(&counts));
	buf_deinit(&counts);
}

void client_pull_stop(struct client_pull *p, const char *status)
{
	if (!p->status) p->status = status;
	client_pull_activate(p);
	dispatcher_wake(p->dispatcher);
}

static void client_pull_on_expiry(struct io_timer *t)
{
	struct client_pull *p = CONTAINER_OF(t, struct client_pull, expiry);
	p->has_expired = true;
	client_pull_activate(p);
	dispatcher_wake(p->dispatcher);
}

bool client_pull_has_subscriber(const struct client_pull *p)
{
	const struct msg delivery = {
		.subject = p->reply, .to = p->reply, .reply = buf_slice(&p->dispatcher->ack_prefix)
	};
	return router_has_receiver(&client_pull_account(p)->router, &delivery);
}

/* The subscriber of a revoked pull may get no deliveries any more, but still waits for the status. */
void client_pulls_drop_dead(struct dispatcher *d)
{
	if (!pulls_claim_sweep(&d->sweep_ns, d->pull_count, io_now_ns(dispatcher_io(d)))) return;
	LIST_EACH_SAFE (at, &d->pulls) {
		struct client_pull *p = client_pull_at(at);
		if (!p->is_revoked && !client_pull_has_subscriber(p)) client_pull_end(p, "");
	}
}

/* ---- messages ---- */

bool client_pull_forward(struct client_pull *p, const struct msg *m, struct slice ack_subject)
{
	const uint64_t size = m->subject.n + ack_subject.n + m->header.n + m->payload.n; /* as clients count it */
	if (p->is_revoked || p->left == 0) return false;
	if (p->terms.max_bytes && size > p->bytes_left) {
		if (p->bytes_left) client_pull_stop(p, PULL_STATUS_TOO_LARGE);
		return false;
	}
	struct account *account = client_pull_account(p);
	const struct msg out = { .subject = m->subject,
		.to = p->reply,
		.reply = ack_subject,
		.header = m->header,
		.payload = m->payload,
		.account = account,
		.flags = m->flags & MSG_NEEDS_NO_ACK,
		.audience = p->audience };
	/* A subscriber that is denied this one subject loses the delivery, or it would be repeated without end. */
	if (router_publish(&account->router, &out) == 0 && p->audience != MSG_FOR_NOBODY &&
		!client_pull_has_subscriber(p)) {
		client_pull_stop(p, "");
		return false;
	}
	p->left--;
	if (p->terms.max_bytes) p->bytes_left -= size;
	p->has_messages = true;
	client_pull_activate(p);
	if (p->terms.heartbeat_ns)
		io_timer_start(dispatcher_io(p->dispatcher), &p->heartbeat, (uint64_t)p->terms.heartbeat_ns);
	return true;
}

/* ---- the beginning ---- */

static struct slice client_pull_copy_text(uint8_t **at, struct slice text)
{
	const struct slice copy = slice_of(*at, text.n);
	if (text.n) memcpy(*at, text.p, text.n);
	*at += text.n;
	return copy;
}

void client_pull_add(struct dispatcher *d, const struct pull_request *terms, const struct msg *m)
{
	const struct sink_origin origin = sink_origin(m->from);
	const size_t bytes = sizeof(struct client_pull) + m->reply.n + origin.user.n + origin.actor.n;
	if (d->pull_count - d->admitted_count >= UNADMITTED_MAX) {
		pull_answer(d->home->account, m, PULL_STATUS_TOO_MANY);
		return;
	}
	struct client_pull *p = mem_alloc(bytes);
	*p = (struct client_pull) { .dispatcher = d,
		.terms = *terms,
		.expiry.fire = client_pull_on_expiry,
		.heartbeat.fire = client_pull_on_heartbeat,
		.arrival = d->last_number,
		.arrival_ns = io_now_ns(dispatcher_io(d)),
		.left = (uint64_t)terms->batch,
		.bytes_left = (uint64_t)terms->max_bytes,
		.status = terms->expires_ns < 0 ? PULL_STATUS_TIMEOUT : NULL,
		.from = m->from,
		.audience = sink_audience(m->from, m->reply) };
	p->terms.priority = (struct pull_priority) { 0 };
	uint8_t *at = p->text;
	p->reply = client_pull_copy_text(&at, m->reply);
	p->owner = client_pull_copy_text(&at, origin.user);
	p->actor = client_pull_copy_text(&at, origin.actor);
	list_init(&p->sub_pulls);
	list_push_back(&d->pulls, &p->link_by_turn);
	client_pull_activate(p);
	d->pull_count++;
	d->after_latest = p->arrival + 1;
	mem_quota_charge_unchecked(&d->home->account->memory, bytes);
	if (terms->expires_ns > 0) io_timer_start(dispatcher_io(d), &p->expiry, (uint64_t)terms->expires_ns);
	if (terms->heartbeat_ns) io_timer_start(dispatcher_io(d), &p->heartbeat, (uint64_t)terms->heartbeat_ns);
	diag_count(dispatcher_diag(d), COUNTER_dispatcher_pulls);
	dispatcher_wake(d);
}
