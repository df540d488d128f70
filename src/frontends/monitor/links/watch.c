/* SPDX-License-Identifier: Apache-2.0 */
#include "watch.h"

#define QUEUE_DELAY_MIN_NS MILLIS(25) /* beyond two idle round trips */
#define QUEUE_DELAY_MAX_NS SECONDS(1) /* is too long on any link */
#define INPUT_DELAY_NS MILLIS(1500)
#define OWN_DELAY_NS SECONDS(15) /* until a PING has measured the link without the backlog of this node */
enum {
	INPUT_BYTES_PER_S_MIN = 8 * 1024, /* more than heartbeats */
	NAME_BYTES_MAX = 200, /* a label of a metric has the whole name, so that no two series are the same */
	BUSY_BYTES_MIN = 64 * 1024,
	SATURATED_SCORE = 6, /* a delayed tick adds 1, and any other takes 2 */
	FLAPPING_SCORE = 6,  /* a reconnect to the same process adds 2, and one to another 1 */
};

/* The sums of the samples of one pass. */
struct link_totals {
	uint64_t input_bytes, output_bytes, backlog_bytes, dropped_msgs, rtt_ns, lasting_rtt_ns;
	bool is_paused;
	int64_t start_wall_ns; /* of the oldest direct connection */
	uint64_t instance;     /* a hash; 0: not known */
};

struct link_record {
	struct link_status status;
	struct list link; /* in link_watch.all */
	struct buf key;
	uint64_t pass, seen_ns; /* of the last sample */
	struct link_totals now, before;
	int64_t start_wall_ns; /* of the last direct connection */
	uint64_t instance;
	uint64_t bridged_since_ns, delayed_since_ns, dropped_ns, reconnected_ns;
	unsigned flapping_score;
	struct {
		uint64_t ns, sent_bytes, input_bytes, rtt_ns, idle_rtt_ns;
		uint64_t own_delay_until_ns, receiving_until_ns;
		unsigned score;
		bool was_busy;
	} tick;
};

enum link_state link_state(const struct link_status *l)
{
	if (l->is_down) return LINK_DOWN;
	if (l->carrier.n) return LINK_BRIDGED;
	if (l->is_flapping) return LINK_FLAPPING;
	if (l->is_dropping) return LINK_DROPPING;
	return link_is_saturated(l) ? LINK_SATURATED : LINK_OK;
}

const char *link_state_name(enum link_state state)
{
	static const char *const names[] = { "ok", "saturated", "dropping", "flapping", "bridged", "down" };
	return names[state];
}

const char *link_type_name(enum link_type kind)
{
	static const char *const names[] = { "route", "gateway", "region", "leaf" };
	return names[kind];
}

/* ---- records ---- */

static struct slice link_record_key(const void *item) { return buf_slice(&((const struct link_record *)item)->key); }

void link_watch_init(struct link_watch *w, uint64_t seed)
{
	*w = (struct link_watch) { 0 };
	map_init(&w->by_key, seed, link_record_key);
	list_init(&w->all);
}

static void link_record_free(struct link_watch *w, struct link_record *r)
{
	struct link_status *l = &r->status;
	struct buf *const texts[] = { &r->key, &l->account, &l->address, &l->carrier, &l->error, &l->peer };
	(void)map_del(&w->by_key, link_record_key(r));
	list_remove(&r->link);
	for (size_t i = 0; i < COUNT_OF(texts); i++) buf_deinit(texts[i]);
	mem_free(r);
}

void link_watch_deinit(struct link_watch *w)
{
	LIST_EACH_SAFE (at, &w->all) link_record_free(w, CONTAINER_OF(at, struct link_record, link));
	map_deinit(&w->by_key);
	buf_deinit(&w->key);
}

/* Other servers choose their names. */
static void link_name_append(struct buf *to, struct slice name)
{
	const size_t end = to->n + NAME_BYTES_MAX;
	buf_append_clean(to, name);
	to->n = size_min(to->n, end);
}

static void link_name_set(struct buf *to, struct slice name)
{
	buf_clear(to);
	link_name_append(to, name);
}

static struct link_record *link_record_get(struct link_watch *w, const struct link_sample *s)
{
	buf_clear(&w->key);
	buf_append_byte(&w->key, (uint8_t)s->kind);
	buf_append(&w->key, &s->remote_index, sizeof s->remote_index);
	link_name_append(&w->key, s->account);
	buf_append_byte(&w->key, s->address.n > 0);
	link_name_append(&w->key, s->address.n ? s->address : s->peer);
	struct link_record *r = map_get(&w->by_key, buf_slice(&w->key));
	if (r) return r;

	r = NEW(struct link_record);
	r->status.kind = s->kind;
	r->status.remote_index = s->remote_index;
	r->seen_ns = w->now_ns;
	link_name_set(&r->status.account, s->account);
	link_name_set(&r->status.address, s->address);
	link_name_set(&r->status.peer, s->peer.n ? s->peer : s->address);
	buf_append_slice(&r->key, buf_slice(&w->key));
	(void)map_put(&w->by_key, r);
	list_push_back(&w->all, &r->link);
	return r;
}

/* ---- samples ---- */

void link_watch_begin(struct link_watch *w, uint64_t now_ns)
{
	w->pass++;
	w->now_ns = now_ns;
}

static void link_record_begin_pass(struct link_record *r)
{
	r->before = r->now;
	r->now = (struct link_totals) { 0 };
	r->status.is_down = false;
	r->status.down_ns = 0;
	buf_clear(&r->status.carrier);
	buf_clear(&r->status.error);
}

void link_watch_add(void *watch, const struct link_sample *s)
{
	struct link_watch *w = watch;
	struct link_record *r = link_record_get(w, s);
	struct link_status *l = &r->status;
	if (r->pass != w->pass) link_record_begin_pass(r);
	r->pass = w->pass;
	r->seen_ns = w->now_ns;
	l->is_discovered = s->is_discovered;
	if (s->address.n && s->peer.n) link_name_set(&l->peer, s->peer);
	if (s->carrier.n) link_name_set(&l->carrier, s->carrier);
	if (s->is_down && !l->is_down) {
		l->is_down = true;
		l->down_ns = s->down_ns;
		buf_append_slice(&l->error, s->error);
	}

	/* Thousands of idle leaves cost no system calls. */
	const bool is_idle = s->output_bytes == r->before.output_bytes && r->before.backlog_bytes == 0;
	r->now.backlog_bytes += s->pending_bytes + (s->conn && !is_idle ? io_stream_unacked_bytes(s->conn->stream) : 0);
	r->now.input_bytes += s->input_bytes;
	r->now.is_paused |= s->is_paused;
	r->now.lasting_rtt_ns = u64_max(r->now.lasting_rtt_ns, s->lasting_rtt_ns);
	r->now.output_bytes += s->output_bytes;
	r->now.dropped_msgs += s->dropped_msgs;
	r->now.rtt_ns = u64_max(r->now.rtt_ns, s->rtt_ns);

	const bool is_oldest = s->start_wall_ns && (!r->now.start_wall_ns || s->start_wall_ns < r->now.start_wall_ns);
	if (is_oldest) r->now.start_wall_ns = s->start_wall_ns;
	if (s->instance.n && (is_oldest || !r->now.instance))
		r->now.instance = (uint64_t)crc32c(0, s->instance.p, s->instance.n) + 1;
}

static void link_count_dropped(struct link_record *r, uint64_t count, uint64_t now_ns)
{
	if (count == 0) return;
	r->status.dropped_msgs += count;
	r->status.recent_dropped_msgs += count;
	r->dropped_ns = now_ns;
}

void link_watch_add_loss(void *watch, const struct link_sample *s)
{
	struct link_watch *w = watch;
	if (s->dropped_msgs) link_count_dropped(link_record_get(w, s), s->dropped_msgs, w->now_ns);
}

/* ---- verdicts ---- */

static void link_judge_drops(struct link_record *r, uint64_t now_ns)
{
	const uint64_t count = r->now.dropped_msgs, before = r->before.dropped_msgs;
	link_count_dropped(r, count >= before ? count - before : count, now_ns); /* a new route counts from 0 */
	if (now_ns - r->dropped_ns >= LINK_DROP_SHOWN_NS) r->status.recent_dropped_msgs = 0;
	r->status.is_dropping = r->status.recent_dropped_msgs > 0;
}

static void link_judge_connection(struct link_record *r, uint64_t now_ns)
{
	struct link_status *l = &r->status;
	const bool is_other_process = r->now.instance && r->instance && r->now.instance != r->instance;
	const bool has_restarted = l->kind == LINK_TYPE_ROUTE && is_other_process;
	if (has_restarted || now_ns - r->reconnected_ns >= LINK_MEMORY_NS) {
		r->flapping_score = 0;
		l->recent_reconnects = 0;
	}
	if (has_restarted) r->start_wall_ns = 0;
	if (r->now.instance) r->instance = r->now.instance;

	if (r->now.start_wall_ns && r->start_wall_ns && r->now.start_wall_ns != r->start_wall_ns) {
		l->reconnects++;
		l->recent_reconnects++;
		r->flapping_score += is_other_process ? 1 : 2;
		r->reconnected_ns = now_ns;
	}
	if (r->now.start_wall_ns) r->start_wall_ns = r->now.start_wall_ns;
	l->is_flapping = r->flapping_score >= FLAPPING_SCORE && now_ns - r->reconnected_ns < LINK_FLAP_SHOWN_NS;

	if (!l->carrier.n || !r->bridged_since_ns || has_restarted) r->bridged_since_ns = l->carrier.n ? now_ns : 0;
	l->bridged_ns = l->carrier.n ? now_ns - r->bridged_since_ns : 0;
	l->was_up |= !l->is_down && !l->is_absent;
}

/* Returns the growth of a counter since the last tick, for each second. A new connection counts from 0. */
static uint64_t link_rate(const struct link_record *r, uint64_t bytes, uint64_t before_bytes, uint64_t now_ns)
{
	if (r->tick.ns == 0 || bytes < before_bytes || now_ns == r->tick.ns) return 0;
	return (uint64_t)((double)(bytes - before_bytes) * (double)NS_PER_S / (double)(now_ns - r->tick.ns));
}

/* The report of a sender may wait behind its backlog, or the sender may be a nats-server. So the receiver looks too:
 * input arrives, and PONGs are late although this node delays nothing. */
static void link_judge_input(struct link_record *r, uint64_t now_ns)
{
	struct link_status *l = &r->status;
	l->received_bytes_per_s = link_rate(r, r->now.input_bytes, r->tick.input_bytes, now_ns);
	r->tick.input_bytes = r->now.input_bytes;
	if (l->received_bytes_per_s >= INPUT_BYTES_PER_S_MIN) r->tick.receiving_until_ns = now_ns + 2 * LINK_TICK_NS;
	if (r->now.is_paused || l->backlog_bytes >= BUSY_BYTES_MIN) r->tick.own_delay_until_ns = now_ns + OWN_DELAY_NS;
	l->is_input_saturated = r->now.lasting_rtt_ns >= INPUT_DELAY_NS && now_ns < r->tick.receiving_until_ns &&
				now_ns >= r->tick.own_delay_until_ns;
}

/* A backlog alone is no sign: a long and fast link has megabytes in flight. The time that it takes to send is. */
static void link_judge_load(struct link_record *r, uint64_t now_ns)
{
	struct link_status *l = &r->status;
	const uint64_t sent_bytes = r->now.output_bytes - u64_min(l->backlog_bytes, r->now.output_bytes);
	l->sent_bytes_per_s = link_rate(r, sent_bytes, r->tick.sent_bytes, now_ns);

	const bool is_busy = l->backlog_bytes >= BUSY_BYTES_MIN;
	const bool has_idle_rtt = !is_busy && !r->tick.was_busy && l->rtt_ns != r->tick.rtt_ns;
	if ((has_idle_rtt || !r->tick.idle_rtt_ns) && l->rtt_ns < QUEUE_DELAY_MAX_NS) r->tick.idle_rtt_ns = l->rtt_ns;
	const uint64_t allowed_ns = u64_min(2 * r->tick.idle_rtt_ns + QUEUE_DELAY_MIN_NS, QUEUE_DELAY_MAX_NS);
	const double allowed_bytes = (double)l->sent_bytes_per_s * (double)allowed_ns / (double)NS_PER_S;

	if (r->tick.score == 0) r->delayed_since_ns = now_ns;
	if (is_busy && (double)l->backlog_bytes > allowed_bytes) {
		r->tick.score += r->tick.score < SATURATED_SCORE;
		l->saturated_backlog_bytes = l->backlog_bytes;
		l->saturated_bytes_per_s = l->sent_bytes_per_s;
	} else {
		r->tick.score = r->tick.score > 2 ? r->tick.score - 2 : 0;
	}
	l->is_saturated = r->tick.score >= (l->is_saturated ? 1 : SATURATED_SCORE);

	r->tick.ns = now_ns;
	r->tick.sent_bytes = sent_bytes;
	r->tick.rtt_ns = l->rtt_ns;
	r->tick.was_busy = is_busy;
}

static void link_judge(struct link_record *r, uint64_t now_ns, bool is_tick)
{
	struct link_status *l = &r->status;
	l->rtt_ns = r->now.rtt_ns;
	l->backlog_bytes = r->now.backlog_bytes;
	link_judge_drops(r, now_ns);
	link_judge_connection(r, now_ns);
	if (is_tick) link_judge_input(r, now_ns);
	if (is_tick) link_judge_load(r, now_ns);
	if (l->is_down || l->is_absent) l->is_saturated = l->is_input_saturated = false;
	l->saturated_ns = l->is_saturated ? now_ns - r->delayed_since_ns : 0;
}

/* Frees up to `count` absent links, oldest first, whose state is at most `worst`. Returns the rest of `count`. */
static size_t link_watch_evict(struct link_watch *w, size_t count, enum link_state worst)
{
	LIST_EACH_SAFE (at, &w->all) {
		struct link_record *r = CONTAINER_OF(at, struct link_record, link);
		if (count == 0) break;
		if (!r->status.is_absent || link_state(&r->status) > worst) continue;
		link_record_free(w, r);
		count--;
	}
	return count;
}

void link_watch_end(struct link_watch *w, bool is_tick)
{
	size_t absent_count = 0;
	LIST_EACH_SAFE (at, &w->all) {
		struct link_record *r = CONTAINER_OF(at, struct link_record, link);
		r->status.is_absent = r->pass != w->pass;
		if (r->status.is_absent) link_record_begin_pass(r);
		link_judge(r, w->now_ns, is_tick);
		if (r->status.is_absent && w->now_ns - r->seen_ns >= LINK_MEMORY_NS)
			link_record_free(w, r);
		else
			absent_count += r->status.is_absent;
	}

	if (absent_count <= LINKS_ABSENT_MAX) return;
	(void)link_watch_evict(w, link_watch_evict(w, absent_count - LINKS_ABSENT_MAX, LINK_OK), LINK_DOWN);
}

const struct link_status *link_watch_next(const struct link_watch *w, const struct list **at)
{
	for (*at = *at ? (*at)->next : w->all.next; *at != &w->all; *at = (*at)->next) {
		const struct link_status *l = &CONTAINER_OF((uintptr_t)*at, struct link_record, link)->status;
		if (!l->is_absent || link_state(l) != LINK_OK) return l;
	}
	return NULL;
}
