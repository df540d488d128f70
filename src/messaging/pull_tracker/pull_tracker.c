/* SPDX-License-Identifier: Apache-2.0 */
/* The entries of pulls that wait at other servers: by inbox for the messages that answer them, and by way for a loss. */
#include "thebes/pull_tracker.h"

#include "thebes/auth_accounts.h"
#include "thebes/auth_delegation.h"
#include "thebes/json.h"
#include "thebes/wire.h"

#define EXPIRY_GRACE_NS SECONDS(2)   /* the leader's time begins later, and its status is on the way */
#define INTEREST_CHECK_NS SECONDS(5) /* a pull can overtake the interest in its inbox */
#define LOST_CHECK_MIN_NS MILLIS(5)
#define LOST_CHECK_MAX_NS SECONDS(1)
#define AMOUNT_MAX ((uint64_t)1 << 53) /* exact in every client, and far from an overflow */
enum { WAYS_EACH_INBOX_MAX = 16, SWEPT_EACH_ENTRY = 2 };

/* The messages, or the bytes, that the pulls of an inbox have asked for. */
struct pull_amount {
	uint64_t left, latest, largest;
};

struct pull_entry {
	struct list link, link_by_way; /* `link`: in `waiting` or `lost` of the tracker */
	struct pull_entry *next;       /* borrowed: the same inbox on another way */
	struct pull_tracker *tracker;  /* borrowed */
	struct account *account;       /* borrowed */
	struct way_entries *way;       /* borrowed; NULL: it is lost */
	uint64_t group, expiry_ns, checked_ns;
	struct pull_amount msgs, bytes;
	uint32_t inbox_bytes, subject_bytes;
	uint8_t text[]; /* the inbox, then the subject */
};

/* Exists while it has entries. */
struct way_entries {
	struct pull_way way;
	struct list entries;
};

/* The entries of all trackers in one account. It is the tap of the router while it has any. */
struct inbox_entries {
	struct router_tap tap;
	struct map by_inbox; /* of the first struct pull_entry */
	size_t bytes;
	bool is_ending; /* the status that is being published is our own */
};

/* ---- entries ---- */

static struct slice entry_inbox(const void *item)
{
	const struct pull_entry *e = item;
	return slice_of(e->text, e->inbox_bytes);
}

static struct slice way_key(const void *item)
{
	return slice_of(&((const struct way_entries *)item)->way, sizeof(struct pull_way));
}

static struct inbox_entries *inboxes_of(const struct account *account)
{
	return account->router.tap ? CONTAINER_OF(account->router.tap, struct inbox_entries, tap) : NULL;
}

static void entry_leave_way(struct pull_entry *e)
{
	struct way_entries *w = e->way;
	if (!w) return;
	e->way = NULL;
	list_remove(&e->link_by_way);
	if (list_is_empty(&w->entries)) mem_free(map_del(&e->tracker->ways, way_key(w)));
}

static void entry_free(struct pull_entry *e)
{
	struct inbox_entries *all = inboxes_of(e->account);
	const size_t bytes = sizeof *e + e->inbox_bytes + e->subject_bytes;
	ASSERT(all && all->bytes >= bytes && e->tracker->bytes >= bytes);
	struct pull_entry *before = map_get(&all->by_inbox, entry_inbox(e));
	if (before == e) {
		(void)map_del(&all->by_inbox, entry_inbox(e));
		if (e->next) map_put(&all->by_inbox, e->next);
	} else {
		while (before->next != e) before = before->next;
		before->next = e->next;
	}
	entry_leave_way(e);
	list_remove(&e->link);
	e->tracker->bytes -= bytes;
	all->bytes -= bytes;
	if (all->bytes == 0) {
		e->account->router.tap = NULL;
		map_deinit(&all->by_inbox);
		mem_free(all);
	}
	mem_free(e);
}

static bool entry_is_abandoned(struct pull_entry *e, uint64_t now)
{
	if (now - e->checked_ns < INTEREST_CHECK_NS) return false;
	e->checked_ns = now;
	return !router_has_interest(&e->account->router, entry_inbox(e), SLICE_NULL);
}

/* ---- answers ---- */

static void amount_take(struct pull_amount *a, uint64_t n) { a->left -= u64_min(a->left, n); }

static void entry_on_status(struct pull_entry *e, struct slice header)
{
	struct slice text = SLICE_NULL;
	uint64_t msgs = 0, bytes = 0;
	if (header_status(header, &text) < 400) return;
	if (slice_eq(text, SLICE("Server Shutdown"))) {
		/* Clients do not pull again on it, so they still need our status; but they have counted this one. */
		e->msgs.largest = e->bytes.largest = 0;
	} else if (slice_to_u64(header_get(header, SLICE("Nats-Pending-Messages")), &msgs) == OK) {
		amount_take(&e->msgs, msgs);
		if (slice_to_u64(header_get(header, SLICE("Nats-Pending-Bytes")), &bytes) == OK)
			amount_take(&e->bytes, bytes);
	} else if (slice_eq(text, SLICE("Leadership Change")) || slice_eq(text, SLICE("Consumer Deleted"))) {
		e->msgs.left = 0;
	} else if (e->way) { /* a refusal; for a lost entry, that of a later pull */
		amount_take(&e->msgs, e->msgs.latest);
		amount_take(&e->bytes, e->bytes.latest);
	}
}

/* With several ways it is not known whose answer this is, and all entries stay. */
static void inboxes_on_answer(struct router_tap *tap, const struct msg *m)
{
	struct inbox_entries *all = CONTAINER_OF(tap, struct inbox_entries, tap);
	if (all->is_ending && m->to.n == 0) return;
	struct pull_entry *e = map_get(&all->by_inbox, m->to.n ? m->to : m->subject);
	if (!e || e->next) return;
	if (m->to.n) {
		amount_take(&e->msgs, 1);
		amount_take(&e->bytes, m->subject.n + m->reply.n + m->header.n + m->payload.n);
	} else {
		entry_on_status(e, m->header);
	}
	if (e->msgs.left == 0) entry_free(e);
}

/* ---- adding ---- */

struct pull_terms {
	uint64_t msgs, bytes, wait_ns; /* bytes 0: no limit; wait_ns UINT64_MAX: no expiry */
};

/* Returns false if the message is no pull. */
static bool pull_find_body(const struct msg *m, struct slice *body)
{
	*body = m->payload;
	if (m->reply.n == 0 || m->to.n) return false;
	if (!slice_has_prefix(m->subject, SLICE("$JS.ACK.")))
		return slice_has_prefix(subject_api_request(m->subject), SLICE("CONSUMER.MSG.NEXT."));
	if (!slice_has_prefix(m->payload, SLICE("+NXT"))) return false;
	*body = slice_from(m->payload, strlen("+NXT"));
	return true;
}

static uint64_t pull_number(const json_t *request, const char *key)
{
	const json_int_t n = json_integer_value(json_member_nocase(request, key));
	return n > 0 ? u64_min((uint64_t)n, AMOUNT_MAX) : 0;
}

/* Returns false for a body that no consumer accepts. */
static bool pull_terms_parse(struct slice body, struct pull_terms *t)
{
	*t = (struct pull_terms) { .msgs = 1, .wait_ns = UINT64_MAX };
	while (body.n && body.p[0] <= ' ') body = slice_from(body, 1);
	while (body.n && body.p[body.n - 1] <= ' ') body.n--;
	if (body.n == 0) return true;
	if (body.p[0] != '{') return slice_to_u64(body, &t->msgs) == OK && t->msgs <= INT32_MAX;
	json_t *request = json_loadb((const char *)body.p, body.n, 0, NULL);
	if (!request) return false;
	const uint64_t expires_ns = pull_number(request, "expires");
	t->msgs = pull_number(request, "batch");
	t->bytes = pull_number(request, "max_bytes");
	if (expires_ns || json_is_true(json_member_nocase(request, "no_wait"))) t->wait_ns = expires_ns;
	json_decref(request);
	return true;
}

/* Each new entry pays for a look at two old ones, so no timer is needed. */
static void tracker_sweep(struct pull_tracker *tracker, uint64_t now)
{
	for (unsigned i = 0; i < SWEPT_EACH_ENTRY && !list_is_empty(&tracker->waiting); i++) {
		struct list *first = list_pop_front(&tracker->waiting);
		struct pull_entry *e = CONTAINER_OF(first, struct pull_entry, link);
		list_push_back(&tracker->waiting, first);
		if (now > e->expiry_ns || entry_is_abandoned(e, now)) entry_free(e);
	}
}

static void entry_join_way(struct pull_entry *e, struct pull_way way)
{
	struct way_entries *w = map_get(&e->tracker->ways, slice_of(&way, sizeof way));
	if (!w) {
		w = NEW(struct way_entries);
		w->way = way;
		list_init(&w->entries);
		map_put(&e->tracker->ways, w);
	}
	e->way = w;
	e->group = way.group;
	list_push_back(&w->entries, &e->link_by_way);
}

/* Returns NULL at a limit. */
static struct pull_entry *entry_new(struct pull_tracker *tracker, struct pull_way way, const struct msg *m)
{
	const size_t bytes = sizeof(struct pull_entry) + m->reply.n + m->subject.n;
	struct inbox_entries *all = inboxes_of(m->account);
	if (tracker->bytes + bytes > PULL_TRACKER_BYTES_MAX ||
		(all ? all->bytes : 0) + bytes > PULL_TRACKER_ACCOUNT_BYTES_MAX)
		return NULL;
	if (!all) {
		all = NEW(struct inbox_entries);
		all->tap.on_answer = inboxes_on_answer;
		map_init(&all->by_inbox, tracker->ways.seed, entry_inbox);
		m->account->router.tap = &all->tap;
	}
	struct pull_entry *e = mem_alloc(bytes);
	*e = (struct pull_entry) { .tracker = tracker,
		.account = m->account,
		.inbox_bytes = (uint32_t)m->reply.n,
		.subject_bytes = (uint32_t)m->subject.n };
	memcpy(e->text, m->reply.p, m->reply.n);
	memcpy(e->text + m->reply.n, m->subject.p, m->subject.n);
	e->next = map_put(&all->by_inbox, e);
	entry_join_way(e, way);
	list_push_back(&tracker->waiting, &e->link);
	tracker->bytes += bytes;
	all->bytes += bytes;
	return e;
}

/* Returns NULL at a limit. An entry of the group's former leader is replaced: that leader has ended its pulls. */
static struct pull_entry *entry_get(
	struct pull_tracker *tracker, struct pull_way way, const struct msg *m, uint64_t now)
{
	const struct inbox_entries *all = inboxes_of(m->account);
	unsigned count = 0;
	for (struct pull_entry *e = all ? map_get(&all->by_inbox, m->reply) : NULL; e; e = e->next, count++) {
		if (e->tracker != tracker || !e->way || e->group != way.group) continue;
		if (e->way->way.link == way.link && now <= e->expiry_ns) return e;
		if (e->way->way.link != way.link && way.group == 0) continue;
		entry_free(e);
		break;
	}
	tracker_sweep(tracker, now);
	return count < WAYS_EACH_INBOX_MAX ? entry_new(tracker, way, m) : NULL;
}

static void amount_add(struct pull_amount *a, uint64_t n)
{
	*a = (struct pull_amount) { u64_min(a->left + n, AMOUNT_MAX), n, u64_max(a->largest, n) };
}

void pull_tracker_add(struct pull_tracker *tracker, struct pull_way way, const struct msg *m)
{
	struct slice body;
	struct pull_terms t;
	if (!pull_find_body(m, &body) || sink_audience(m->from, m->reply) == MSG_FOR_NOBODY ||
		!pull_terms_parse(body, &t))
		return;
	const uint64_t now = io_now_ns(tracker->io);
	struct pull_entry *e = entry_get(tracker, way, m, now);
	if (!e) return;
	amount_add(&e->msgs, u64_max(t.msgs, 1));
	amount_add(&e->bytes, t.bytes);
	e->expiry_ns = u64_max(e->expiry_ns, t.wait_ns == UINT64_MAX ? UINT64_MAX : now + t.wait_ns + EXPIRY_GRACE_NS);
	e->checked_ns = now;
}

/* ---- losses ---- */

/* If the deliveries have taken another way, `left` is the sum of all pulls, and a client would ask for that many. */
static unsigned long long amount_pending(const struct pull_amount *a) { return u64_min(a->left, a->largest); }

/* The receiver may pull again at once, so the entry is freed first. */
static void entry_end(struct pull_entry *e)
{
	struct account *account = e->account;
	struct buf text = { 0 };
	const size_t inbox_bytes = e->inbox_bytes;
	buf_append_slice(&text, entry_inbox(e));
	buf_printf(&text,
		"NATS/1.0 " PULL_LEADERSHIP_CHANGE
		"\r\nNats-Pending-Messages: %llu\r\nNats-Pending-Bytes: %llu\r\n\r\n",
		amount_pending(&e->msgs), amount_pending(&e->bytes));
	entry_free(e);
	const struct msg status = { .subject = slice_first(buf_slice(&text), inbox_bytes),
		.header = slice_from(buf_slice(&text), inbox_bytes),
		.account = account,
		.flags = MSG_RECEIPT,
		.audience = MSG_FOR_CLIENTS };
	if (inboxes_of(account)) inboxes_of(account)->is_ending = true;
	(void)router_publish(&account->router, &status);
	if (inboxes_of(account)) inboxes_of(account)->is_ending = false;
	buf_deinit(&text);
}

/* A status without a leader would be answered by a pull that gets "no responders", after which clients wait long. */
static void tracker_check_lost(struct io_timer *t)
{
	struct pull_tracker *tracker = CONTAINER_OF(t, struct pull_tracker, timer);
	const uint64_t now = io_now_ns(tracker->io);
	struct list unchecked; /* apart, because a status may free or lose any entry */
	list_init(&unchecked);
	list_splice_back(&unchecked, &tracker->lost);
	for (struct list *at; (at = list_pop_front(&unchecked)) != NULL;) {
		struct pull_entry *e = CONTAINER_OF(at, struct pull_entry, link);
		list_push_back(&tracker->lost, at);
		if (tracker->can_serve(tracker, e->group, &e->account->router,
			    slice_of(e->text + e->inbox_bytes, e->subject_bytes)))
			entry_end(e);
		else if (entry_is_abandoned(e, now))
			entry_free(e);
	}
	if (!list_is_empty(&tracker->lost))
		io_timer_start(
			tracker->io, t, u64_min(LOST_CHECK_MIN_NS + (now - tracker->lost_ns) / 16, LOST_CHECK_MAX_NS));
}

void pull_tracker_lose(struct pull_tracker *tracker, struct pull_way way)
{
	struct way_entries *w = map_del(&tracker->ways, slice_of(&way, sizeof way));
	if (!w) return;
	tracker->lost_ns = io_now_ns(tracker->io);
	for (struct list *at; (at = list_pop_front(&w->entries)) != NULL;) {
		struct pull_entry *e = CONTAINER_OF(at, struct pull_entry, link_by_way);
		e->way = NULL;
		list_remove(&e->link);
		list_push_back(&tracker->lost, &e->link);
		if (tracker->lost_ns > e->expiry_ns) entry_free(e);
	}
	mem_free(w);
	io_timer_start(tracker->io, &tracker->timer, LOST_CHECK_MIN_NS);
}

void pull_tracker_lose_link(struct pull_tracker *tracker, uint64_t link)
{
	const struct way_entries *w;
	struct buf groups = { 0 };
	for (size_t at = 0; (w = map_next(&tracker->ways, &at)) != NULL;)
		if (w->way.link == link) buf_append_le64(&groups, w->way.group);
	for (size_t at = 0; at < groups.n; at += 8)
		pull_tracker_lose(tracker, (struct pull_way) { link, le64_get(groups.p + at) });
	buf_deinit(&groups);
}

bool pull_can_serve_outside(struct pull_tracker *tracker, uint64_t group, struct router *router, struct slice subject)
{
	(void)tracker;
	(void)group;
	return router_has_outside_api(router, subject);
}

/* ---- life ---- */

void pull_tracker_init(struct pull_tracker *tracker, struct io *io, uint64_t seed, pull_can_serve_fn *can_serve)
{
	*tracker = (struct pull_tracker) { .io = io, .can_serve = can_serve, .timer.fire = tracker_check_lost };
	map_init(&tracker->ways, seed, way_key);
	list_init(&tracker->waiting);
	list_init(&tracker->lost);
}

void pull_tracker_deinit(struct pull_tracker *tracker)
{
	if (!tracker->io) return;
	io_timer_stop(tracker->io, &tracker->timer);
	list_splice_back(&tracker->waiting, &tracker->lost);
	LIST_EACH_SAFE (at, &tracker->waiting) entry_free(CONTAINER_OF(at, struct pull_entry, link));
	ASSERT(tracker->bytes == 0 && tracker->ways.count == 0);
	map_deinit(&tracker->ways);
	*tracker = (struct pull_tracker) { 0 };
}
