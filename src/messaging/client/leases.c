/* SPDX-License-Identifier: Apache-2.0 */
/* Renews the leases of the jobs that a connection has fetched (docs/internals/leases.md). The node sends the heartbeats
 * that an unmodified or blocked client does not, so no leader has to know about connections.
 *
 *   delivery with Thebes-Lease ──> renewed every third of the ack wait ──> ack, nak or term; job timeout; disconnect
 *
 * A worker that unsubscribes and closes has stopped in good order, and drops the jobs that it has prefetched. These are
 * abandoned, so that they lose no attempt.
 *
 * Most jobs end before their first renewal. They cost no timer or message. A batch of jobs mostly has rising ack
 * subjects, and ends in that order. Its leases are then distinct and found at the front of their list, so they enter the
 * map only once that order is broken. */
#include "client_internal.h"

#include "thebes/auth_by_name.h"
#include "thebes/auth_requests.h"
#include "thebes/lease_header.h"

#include <stdio.h>

enum {
	RENEWALS_PER_ACK_WAIT = 3,
	LEASES_MAX = 100000,   /* of a connection */
	LEASES_RESERVED = 256, /* so many are renewed even if the memory is used up */
	UNMAPPED_LEASES_MAX = 1024,
	LEASES_PER_TURN = 512,     /* that a round visits */
	LEASE_OVERHEAD_BYTES = 48, /* the allocator's header, and the slot in the map */
	ACK_SUBJECT_BYTES_MAX = 1024,
	TERMS_BYTES_MAX = 64,
};
#define RENEWAL_INTERVAL_MIN_NS MILLIS(20)

struct lease {
	struct list link;
	uint64_t interval_ns, timeout_ns;
	uint64_t renewed_ns; /* or delivered */
	/* The job timeout counts from here, or from a later value of an earlier lease: a job that was fetched in a batch
	 * may have waited for those before it. */
	uint64_t started_ns;
	uint32_t subject_bytes, sid_bytes;
	uint8_t text[]; /* the ack subject, then the sid of the subscription that got the job */
};

struct client_leases {
	struct client *client;    /* borrowed */
	struct mem_quota *memory; /* borrowed: of the session's account */
	struct list by_delivery;  /* of struct lease (owned) */
	struct map by_subject;    /* the same, or empty */
	size_t count;
	struct lease *spare;   /* owned, or NULL: the last one that ended, because the next one mostly has its size */
	struct list *next;     /* in by_delivery: where the current round goes on; NULL between rounds */
	struct io_timer timer; /* always armed, except while it fires */
	uint64_t period_ns;    /* of the rounds: the shortest interval */
	bool has_keep_alive, is_unreachable;
	bool has_unsubscribed; /* else only the server may have ended a subscription */

	/* The last header, because deliveries mostly have the same one. */
	struct lease_terms terms;
	size_t terms_bytes;
	uint8_t terms_text[TERMS_BYTES_MAX];
};

static struct lease *lease_at(struct list *link) { return CONTAINER_OF(link, struct lease, link); }
static size_t lease_text_bytes(const struct lease *l) { return (size_t)l->subject_bytes + l->sid_bytes; }
static size_t lease_memory_bytes(const struct lease *l)
{
	return sizeof *l + lease_text_bytes(l) + LEASE_OVERHEAD_BYTES;
}
static struct slice lease_sid(const struct lease *l) { return slice_of(l->text + l->subject_bytes, l->sid_bytes); }

static struct slice lease_subject(const void *item)
{
	const struct lease *l = item;
	return slice_of(l->text, l->subject_bytes);
}

static void lease_pass_start_on(const struct client_leases *all, const struct lease *l)
{
	if (l->link.next == &all->by_delivery) return;
	struct lease *later = lease_at(l->link.next);
	later->started_ns = u64_max(later->started_ns, l->started_ns);
}

/* The lease is no longer in the map. */
static void lease_free(struct client_leases *all, struct lease *l)
{
	lease_pass_start_on(all, l);
	if (all->next == &l->link) all->next = l->link.next;
	list_remove(&l->link);
	all->count--;
	mem_quota_release_lasting(all->memory, lease_memory_bytes(l));
	if (all->spare) mem_free(all->spare);
	all->spare = l;
}

static void leases_fill_map(struct client_leases *all)
{
	if (all->by_subject.count) return;
	LIST_EACH (at, &all->by_delivery) (void)map_put(&all->by_subject, lease_at(at));
}

static void leases_add(struct client_leases *all, struct lease *l)
{
	const bool rises =
		all->count == 0 || slice_cmp(lease_subject(l), lease_subject(lease_at(all->by_delivery.prev))) > 0;
	struct lease *same = NULL; /* a new leader may repeat a delivery that was not logged */
	if (all->by_subject.count || !rises || all->count == UNMAPPED_LEASES_MAX) {
		leases_fill_map(all);
		same = map_put(&all->by_subject, l);
	}
	list_push_back(&all->by_delivery, &l->link);
	all->count++;
	mem_quota_charge_lasting(all->memory, lease_memory_bytes(l));
	if (same) lease_free(all, same);
}

/* There is at least one lease. With `unmaps`, lease_free must follow for the result. */
static struct lease *leases_find(struct client_leases *all, struct slice subject, bool unmaps)
{
	struct lease *first = lease_at(all->by_delivery.next);
	if (all->by_subject.count == 0 && slice_eq(lease_subject(first), subject)) return first;
	leases_fill_map(all);
	return unmaps ? map_del(&all->by_subject, subject) : map_get(&all->by_subject, subject);
}

void client_drop_leases(struct client *c)
{
	struct client_leases *all = c->leases;
	if (!all) return;

	LIST_EACH_SAFE (at, &all->by_delivery) lease_free(all, lease_at(at));
	mem_free(all->spare);
	map_deinit(&all->by_subject);
	io_timer_stop(c->clients->io, &all->timer);
	mem_free(all);
	c->leases = NULL;
}

bool client_renews_leases(const struct client *c)
{
	return c->leases && c->leases->count > 0 && !c->leases->is_unreachable;
}

/* ---- renewal ---- */

/* Publishes to the ack subject. Returns false if the client's permissions forbid that. The receivers may close an open
 * session, which frees all leases. */
static bool lease_report(struct client *c, const struct lease *l, struct slice payload)
{
	uint8_t text[ACK_SUBJECT_BYTES_MAX];
	memcpy(text, l->text, l->subject_bytes);
	struct msg m = { .subject = auth_subject_meant(&c->session, slice_of(text, l->subject_bytes)),
		.payload = payload,
		.from = &c->sink,
		.account = c->session.account };

	struct buf named = { 0 };
	const bool is_allowed = auth_can_always_publish(&c->session, m.subject);
	const bool is_named = !is_allowed && auth_ack_needs_name(&c->session, m.subject, &named);
	if (is_named) m.subject = buf_slice(&named);
	if (is_allowed || is_named) (void)account_publish(m.account, &m);
	buf_deinit(&named);
	return is_allowed || is_named;
}

static void lease_renew(struct client *c, const struct lease *l)
{
	char payload[sizeof ACK_RENEW + U64_TEXT_MAX + sizeof " ns"];
	(void)snprintf(payload, sizeof payload, ACK_RENEW " %lluns",
		(unsigned long long)l->interval_ns * RENEWALS_PER_ACK_WAIT);
	if (lease_report(c, l, slice_of_str(payload))) diag_count(c->clients->diag, COUNTER_leases_renewed);
}

static void lease_visit(struct client_leases *all, struct lease *l, uint64_t now_ns)
{
	struct client *c = all->client;
	if (now_ns - l->started_ns >= l->timeout_ns) {
		diag_count(c->clients->diag, COUNTER_leases_timed_out);
		client_line(c, DIAG_DEBUG, "The job timeout has ended the renewal of \"%.*s\"",
			SLICE_FMT(lease_subject(l)));
		(void)map_del(&all->by_subject, lease_subject(l));
		lease_free(all, l);
		return;
	}

	lease_pass_start_on(all, l);
	const bool is_due = now_ns - l->renewed_ns + all->period_ns / 2 >= l->interval_ns;
	if (!is_due || all->is_unreachable || c->conn.has_hung_up) return;
	l->renewed_ns = now_ns;
	lease_renew(c, l);
}

/* A blocked worker answers no PINGs, but its kernel answers probes. That tells it from a host that has died. */
static void leases_begin_round(struct client_leases *all)
{
	struct io_stream *stream = all->client->conn.stream;
	all->next = all->by_delivery.next;
	if (!conn_is_open(&all->client->conn)) return;

	if (!all->has_keep_alive) io_stream_keep_alive(stream, all->period_ns / 3);
	all->has_keep_alive = true;
	all->is_unreachable = io_stream_is_unreachable(stream, all->period_ns);
}

static void leases_on_timer(struct io_timer *t)
{
	struct client_leases *all = CONTAINER_OF(t, struct client_leases, timer);
	struct client *c = all->client;
	struct io *io = c->clients->io;
	ASSERT(c->state == CLIENT_OPEN && c->leases == all);
	if (all->count == 0) {
		client_drop_leases(c);
		return;
	}

	if (!all->next) leases_begin_round(all);
	c->clients->now_ns = io_now_ns(io);
	for (unsigned i = 0; i < LEASES_PER_TURN && all->next != &all->by_delivery; i++) {
		struct lease *l = lease_at(all->next);
		all->next = all->next->next;
		lease_visit(all, l, io_now_ns(io));
		if (!c->leases) return;
	}

	if (all->next == &all->by_delivery) all->next = NULL;
	io_timer_start(io, t, all->next ? 0 : all->period_ns);
}

/* ---- an orderly stop ---- */

void client_note_unsubscribe(struct client *c)
{
	if (c->leases) c->leases->has_unsubscribed = true;
}

/* A panic may close in good order too. So the oldest job, which a worker that keeps the order was running, still loses
 * its attempt, and a job that crashes every worker becomes a dead letter. */
void client_abandon_jobs(struct client *c)
{
	const struct client_leases *all = c->leases;
	ASSERT(c->state == CLIENT_CLOSED); /* so no receiver changes its leases */
	if (!all || !all->has_unsubscribed) return;

	LIST_EACH (at, &all->by_delivery) {
		const struct lease *l = lease_at(at);
		const bool is_oldest = at == all->by_delivery.next;
		if (!is_oldest && !map_get(&c->subs, lease_sid(l))) (void)lease_report(c, l, SLICE(ACK_ABANDON));
	}
}

/* ---- deliveries ---- */

static struct client_leases *client_leases_new(struct client *c)
{
	struct client_leases *all = NEW(struct client_leases);
	all->client = c;
	all->memory = &c->session.account->memory;
	all->timer.fire = leases_on_timer;
	all->period_ns = UINT64_MAX;
	map_init(&all->by_subject, c->subs.seed, lease_subject);
	list_init(&all->by_delivery);
	return all;
}

static uint64_t renewal_interval_ns(struct lease_terms terms)
{
	return u64_max(terms.ack_wait_ns / RENEWALS_PER_ACK_WAIT, RENEWAL_INTERVAL_MIN_NS);
}

/* Makes sure that c->leases exists and has the terms of this header. Returns false if they are invalid. */
static bool client_read_terms(struct client *c, struct slice header)
{
	struct client_leases *all = c->leases;
	if (all && slice_has_prefix(header, slice_of(all->terms_text, all->terms_bytes))) return true;

	struct lease_terms terms;
	const size_t bytes = lease_header_parse(header, &terms);
	if (bytes == 0 || bytes > TERMS_BYTES_MAX) return false;
	if (!all) all = c->leases = client_leases_new(c);
	all->terms = terms;
	all->terms_bytes = bytes;
	memcpy(all->terms_text, header.p, bytes);

	/* A round that is due within the old period may be too late for these terms, and a later one for the others. */
	if (renewal_interval_ns(terms) >= all->period_ns) return true;
	const bool has_others = all->count > 0;
	all->period_ns = renewal_interval_ns(terms);
	io_timer_start(c->clients->io, &all->timer, has_others ? 0 : all->period_ns);
	return true;
}

static bool leases_have_room(const struct client_leases *all)
{
	const size_t count = all->count;
	return count < LEASES_RESERVED || (count < LEASES_MAX && !mem_quota_is_full_of_lasting(all->memory));
}

/* A client's inbox has a prefix and a random token before any wildcard. Any other pattern observes the
 * deliveries of others, and must not keep the job of a worker that has crashed. */
static bool pattern_may_be_inbox(struct slice pattern)
{
	struct slice token;
	size_t at = 0;
	for (unsigned i = 0; i < 2 && subject_next(pattern, &at, &token); i++)
		if (slice_eq(token, SLICE("*")) || slice_eq(token, SLICE(">"))) return false;
	return true;
}

void client_add_lease(struct client *c, struct client_sub *cs, const struct msg *m)
{
	cs->is_inbox = cs->is_inbox || pattern_may_be_inbox(cs->sub.subject);
	if (!cs->is_inbox) return;
	if (m->to.n == 0 || m->reply.n > ACK_SUBJECT_BYTES_MAX || !slice_has_prefix(m->reply, SLICE("$JS.ACK.")))
		return;
	if (c->state != CLIENT_OPEN || !client_read_terms(c, m->header)) return;
	if (diag_fault(c->clients->diag, FAULT_bug_leases_not_renewed)) return;
	struct client_leases *all = c->leases;
	if (!leases_have_room(all)) {
		diag_count(c->clients->diag, COUNTER_leases_refused);
		diag_warn_seldom(c->clients->diag,
			"Client %llu holds %zu jobs, and the leases of further ones are not renewed: they run again "
			"after the ack wait. Fetch fewer jobs at once",
			(unsigned long long)c->id, all->count);
		return;
	}

	const size_t text_bytes = m->reply.n + cs->sid_bytes;
	const bool fits_spare = all->spare && lease_text_bytes(all->spare) == text_bytes;
	struct lease *l = fits_spare ? all->spare : mem_alloc(sizeof *l + text_bytes);
	if (fits_spare) all->spare = NULL;
	l->link = (struct list) { 0 };
	l->interval_ns = renewal_interval_ns(all->terms);
	l->timeout_ns = all->terms.timeout_ns;
	l->started_ns = l->renewed_ns = io_now_ns(c->clients->io);
	l->subject_bytes = (uint32_t)m->reply.n;
	l->sid_bytes = cs->sid_bytes;
	memcpy(l->text, m->reply.p, m->reply.n);
	memcpy(l->text + m->reply.n, cs->sid, cs->sid_bytes);
	leases_add(all, l);
}

/* ---- the client's own messages ---- */

static bool payload_settles_job(struct slice payload)
{
	static const char *const words[] = { "+ACK", "-NAK", "+TERM", "+NXT", "+OK" };
	for (size_t i = 0; i < COUNT_OF(words); i++)
		if (slice_has_prefix(payload, slice_of_str(words[i]))) return true;
	return payload.n == 0;
}

void client_note_report(struct client *c, const struct wire_op *op)
{
	struct client_leases *all = c->leases;
	if (all->count == 0 || !slice_has_prefix(op->subject, SLICE("$JS.ACK."))) return;
	const bool is_settled = payload_settles_job(op->payload);
	struct lease *l = leases_find(all, op->subject, is_settled);
	if (!l) return;

	l->started_ns = io_now_ns(c->clients->io);
	if (is_settled) lease_free(all, l);
}

/* Imports and domains put any prefix before these tokens. memmem takes ten times as long for a short subject. */
bool subject_is_pull(struct slice subject)
{
	const struct slice tokens = SLICE(PULL_TOKENS);
	for (ptrdiff_t at; subject.n > tokens.n && (at = slice_find(subject, tokens.p[0])) >= 0;) {
		if (slice_has_prefix(slice_from(subject, (size_t)at), tokens)) return true;
		subject = slice_from(subject, (size_t)at + 1);
	}
	return false;
}
