/* SPDX-License-Identifier: Apache-2.0 */
/* Order by key: of the pending messages with one key, only the first may be delivered. The others are held.
 *
 * A new message whose key is taken becomes pending without a delivery (count 0), so that the consumer goes on to other
 * keys. Records and captures store it like any pending message. Keys are not stored: a new leader reads the pending
 * messages, and delivers nothing before it knows their keys. A consumer with lanes holds only a few messages of a key, and
 * defers the others (key_backlog.c). A limit for each key (per_key.c) uses the same table of keys.
 *
 *   pending_add ─> unread ──order_place──┬─ no key ─────────────────────────────> delivered as usual
 *                                        ├─ first of its key ───────────────────> delivered as usual
 *                                        └─ held ── pending_free of the first ──> first of its key
 *
 * The next message follows when the end of the first one is applied, not when its ack arrives. Otherwise a new leader
 * could deliver the first one again after the second. */
#include "delivery/delivery.h"
#include "scheduling/keys.h"
#include "scheduling/scheduling.h"

#include "thebes/json.h"
#include "thebes/own_headers.h"
#include "thebes/setting_table.h"
#include "thebes/stream/schedules.h"

enum { HELD_MAX = 50000 };
enum { KEY_HELD_MAX = 64 }; /* further ones are deferred */
/* Waiting retries take no slot. Their keys only limit the retries of a key, which does not justify a long pause. */
enum { RETRIES_READ_FIRST_MAX = 10000 };

/* ---- the setting ---- */

/* Parses `subject` or `header:NAME`. */
static bool order_parse(const json_t *value, struct slice *header)
{
	struct slice text = json_slice(value), prefix = SLICE("header:");
	*header = SLICE_NULL;
	if (!slice_has_prefix(text, prefix)) return slice_eq(text, SLICE("subject"));
	*header = slice_from(text, prefix.n);
	for (size_t i = 0; i < header->n; i++)
		if (header->p[i] <= ' ' || header->p[i] > '~' || header->p[i] == ':') return false;
	return header->n > 0 && header->n <= KEY_HEADER_NAME_MAX;
}

/* Reads both settings into *o. Returns a problem with the setting *field, or NULL. */
static const char *order_read(const struct consumer_config *c, struct order *o, bool *has_keys, const char **field)
{
	json_t *by = consumer_setting_new(c, "ordered_by"), *limit = consumer_setting_new(c, "per_key");
	struct slice header = SLICE(KEY_HEADER);
	uint64_t slots = 0;
	const char *problem = NULL;
	if (by && !order_parse(by, &header))
		problem = "thebes.ordered_by must be subject or header:NAME, with a name of up to 255 characters";
	else if (limit &&
		 (slice_to_u64(json_slice(limit), &slots) != OK || slots > (uint64_t)setting_find("per_key")->max))
		problem = "thebes.per_key must be a number up to 1000000";
	else if (by && slots)
		problem = "thebes.per_key (--per-key) cannot be combined with thebes.ordered_by (--ordered-by), which "
			  "runs one message of a key at a time";
	else if ((by || slots) && c->ack_policy != ACK_EXPLICIT)
		problem = by ? "thebes.ordered_by requires ack policy explicit"
			     : "thebes.per_key requires ack policy explicit";
	*field = by ? "ordered_by" : "per_key";
	*has_keys = !problem && (by || slots);
	if (*has_keys && header.n) memcpy(o->header, header.p, header.n);
	o->slots = (uint32_t)slots;
	json_decref(by);
	json_decref(limit);
	return problem;
}

bool order_config_check(const struct consumer_config *c, struct js_error *e)
{
	bool has_keys;
	const char *field, *problem = order_read(c, &(struct order) { 0 }, &has_keys, &field);
	return !problem || js_error_set_field(e, JS_CONSUMER_CREATE, field, "metadata %s", problem);
}

static struct slice order_key_hash(const void *item) { return map_key_u64(&((const struct order_key *)item)->hash); }

void order_free(struct consumer *c)
{
	if (!c->order) return;
	order_lead(c, false);
	map_deinit(&c->order->keys);
	mem_free(c->order);
	c->order = NULL;
}

static void order_init_keys(struct order *o, uint64_t seed)
{
	map_init(&o->keys, seed, order_key_hash);
	list_init(&o->unread);
	list_init(&o->unread_retries);
	list_init(&o->backlogs);
	for (unsigned i = 0; i < LANE_COUNT; i++) list_init(&o->ready[i]);
	for (unsigned i = 0; i <= PRIORITY_LAST; i++) list_init(&o->unblocked[i]);
	o->held_count = 0;
}

/* The keys stay, because reading those of all pending messages again would hold up deliveries. */
static void order_set_slots(struct consumer *c, uint32_t slots)
{
	struct order_key *key;
	if (slots == c->order->slots) return;
	ASSERT(list_is_empty(&c->order->backlogs)); /* so each key has a pending message, and none is freed */
	c->order->slots = slots;
	for (size_t i = 0; (key = map_next(&c->order->keys, &i)) != NULL;) key_update(c, key);
}

/* Ignores an invalid value: a stored configuration may be older than the meaning of the key. */
void order_configure(struct consumer *c)
{
	struct order settings = { 0 };
	bool has_keys;
	(void)order_read(&c->config, &settings, &has_keys, &(const char *) { nullptr });
	if (has_keys && settings.slots && consumer_limits_keys(c)) {
		order_set_slots(c, settings.slots);
		return;
	}

	order_free(c);
	if (!has_keys) return;
	c->order = mem_dup(&settings, sizeof settings);
	order_init_keys(c->order, io_random_u64(c->set->io));
	order_lead(c, c->set->leading);
}

/* ---- the queues of the keys ---- */

static struct pending *order_pending_at(struct list *node) { return CONTAINER_OF(node, struct pending, link_by_key); }

static bool pending_is_ordered(const struct pending *p) { return p->key && !p->consumer->order->slots; }

bool order_is_held(const struct pending *p) { return pending_is_ordered(p) && p->key->queue.next != &p->link_by_key; }

uint64_t order_count_behind(const struct pending *p)
{
	if (!pending_is_ordered(p) || order_is_held(p)) return 0;
	return p->key->pending_count - 1 + u64_min(key_deferred_count(p->key), consumer_deferred_count(p->consumer));
}

static struct order_key *key_get(struct order *o, uint64_t hash)
{
	struct order_key *key = map_get(&o->keys, map_key_u64(&hash));
	if (key) return key;
	key = NEW(struct order_key);
	key->hash = hash;
	list_init(&key->queue);
	(void)map_put(&o->keys, key);
	return key;
}

static bool key_admits_new(const struct order *o, const struct order_key *key, unsigned lane)
{
	return o->slots ? per_key_admits_new(o, key, lane) : key->pending_count == 0;
}

/* Puts the key at the back of the list, which may be NULL. */
static void key_enqueue(struct order *o, struct key_turn *turn, struct list *list)
{
	list_remove_if_linked(&turn->link);
	if (list) list_push_back(list, &turn->link);
	turn->list = list;
	turn->number = ++o->turn_count;
}

static void key_end_turn(struct order *o, struct order_key *key)
{
	key_enqueue(o, &key->unblocked, key->unblocked.list);
	key_enqueue(o, &key->ready, key->ready.list);
}

void key_update(struct consumer *c, struct order_key *key)
{
	struct order *o = c->order;
	const unsigned lane = key_backlog_trim(c, key);
	struct list *ready = lane < LANE_COUNT && key_admits_new(o, key, lane) ? &o->ready[lane] : NULL;
	struct list *unblocked = o->slots ? per_key_update(o, key) : NULL;
	ASSERT((key->pending_count == 0) == list_is_empty(&key->queue));
	if (unblocked != key->unblocked.list) key_enqueue(o, &key->unblocked, unblocked);
	if (ready != key->ready.list) key_enqueue(o, &key->ready, ready);
	if (key->pending_count == 0 && !key->backlog) mem_free(map_del(&o->keys, order_key_hash(key)));
}

/* A key is charged like its pending messages, while it has any. */
static void key_add_pending(struct order_key *key, struct pending *p)
{
	p->key = key;
	key->pending_by_priority[p->priority]++;
	if (key->pending_count++ == 0) consumer_charge(p->consumer, sizeof *key);
}

static void order_unlink(struct order *o, struct pending *p)
{
	struct order_key *key = p->key;
	if (key && o->slots) per_key_unlink(p);
	list_remove_if_linked(&p->link_by_key);
	if (!key) return;
	if (!o->slots && key->pending_count > 1) {
		ASSERT(o->held_count > 0);
		o->held_count--;
	}
	p->key = NULL;
	key->pending_by_priority[p->priority]--;
	if (--key->pending_count == 0) consumer_release(p->consumer, sizeof *key);
	key_update(p->consumer, key);
}

void order_lead(struct consumer *c, bool leading)
{
	size_t retry_count = 0;
	if (!c->order) return;
	c->order->is_leading = leading;
	LIST_EACH (node, &c->pending.by_seq) {
		struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		order_unlink(c->order, p);
		const bool is_retry = leading && c->order->slots && p->phase == DELIVERY_FAILED;
		if (is_retry && ++retry_count > RETRIES_READ_FIRST_MAX)
			list_push_back(&c->order->unread_retries, &p->link_by_key);
		else if (!diag_fault(c->set->diag, FAULT_bug_order_keys_forgotten))
			order_add(p);
	}
	ASSERT(c->order->keys.count == 0 && c->order->held_count == 0);
	ASSERT(leading || list_is_empty(&c->order->unread));
}

void order_add(struct pending *p)
{
	struct order *o = p->consumer->order;
	if (o && o->is_leading) list_push_back(&o->unread, &p->link_by_key);
}

void order_remove(struct pending *p)
{
	struct consumer *c = p->consumer;
	bool has_successor = pending_is_ordered(p) && !order_is_held(p) && p->link_by_key.next != &p->key->queue;
	struct pending *next = has_successor ? order_pending_at(p->link_by_key.next) : NULL;
	order_unlink(c->order, p);
	if (next) pending_reschedule(next);
	consumer_mark_if_waiting(c);
}

void order_forget_keys(struct consumer *c)
{
	struct order *o = c->order;
	if (!o) return;
	const uint64_t seed = o->keys.seed;
	ASSERT(list_is_empty(&o->backlogs));
	map_deinit(&o->keys);
	order_init_keys(o, seed);
}

void order_release_key(struct pending *p)
{
	if (!p->key) return;
	list_remove(&p->link_by_key);
	if (list_is_empty(&p->key->queue)) mem_free(p->key);
}

/* Returns false if the message has no key. */
static bool order_hash(const struct order *o, const struct stream_msg *m, uint64_t *hash)
{
	struct slice key = m->subject;
	if (o->header[0]) key = header_get_stored(m->header, slice_of_str(o->header));
	if (key.n) *hash = hash_bytes(key.p, key.n, o->keys.seed);
	return key.n > 0;
}

static void pending_hold(struct pending *p)
{
	ASSERT(order_is_held(p));
	if (!pending_is_ending(p)) pending_move(p, PENDING_HELD, 0);
}

/* Only a resent dead letter is older than the last one. It goes behind the first, which a member may be working on. */
static void order_insert_held(struct order_key *key, struct pending *p)
{
	struct list *before = order_pending_at(key->queue.prev)->sseq < p->sseq ? &key->queue : key->queue.next->next;
	while (before != &key->queue && order_pending_at(before)->sseq < p->sseq) before = before->next;
	list_insert_before(before, &p->link_by_key);
	pending_hold(p);
}

/* The parked message waits for room, which only the ack of the resent one may make. */
void order_pass_parked(struct pending *p)
{
	struct list *queue = pending_is_ordered(p) ? &p->key->queue : NULL;
	if (!queue || queue->next == queue->prev) return;
	struct pending *first = order_pending_at(queue->next), *second = order_pending_at(queue->next->next);
	if (!pending_is_parked(first) || !consumer_is_resent(p->consumer, second->sseq)) return;
	list_remove(&second->link_by_key);
	list_push_front(queue, &second->link_by_key);
	pending_hold(first);
	pending_reschedule(second);
}

bool order_is_unread(const struct pending *p) { return !p->key && list_is_linked(&p->link_by_key); }

void order_place(struct pending *p, const struct stream_msg *m)
{
	struct order *o = p->consumer->order;
	uint64_t hash;
	ASSERT(o->is_leading && order_is_unread(p) && m->seq == p->sseq);
	list_remove(&p->link_by_key);
	if (!order_hash(o, m, &hash)) return;
	key_add_pending(key_get(o, hash), p);
	if (p->key->pending_count == 1 || o->slots) {
		list_push_back(&p->key->queue, &p->link_by_key);
		per_key_recount(p);
		key_update(p->consumer, p->key);
		return;
	}
	o->held_count++;
	struct pending *first = order_pending_at(p->key->queue.next);
	if (first->count == 0 && p->count > 0) { /* a member has this one, and `first` was resent since */
		list_push_front(&p->key->queue, &p->link_by_key);
		pending_hold(first);
	} else {
		order_insert_held(p->key, p);
	}
	order_pass_parked(p);
}

/* ---- delivery ---- */

void order_on_delivery(struct pending *p, const struct stream_msg *m)
{
	if (order_is_unread(p)) order_place(p, m);
	if (p->key) key_end_turn(p->consumer->order, p->key);
}

/* A message overtakes only those of its key that are less urgent. */
static bool key_must_wait(const struct consumer *c, const struct order_key *key)
{
	const struct order *o = c->order;
	const unsigned lane = c->lanes ? c->reader.lane : LANE_LAST;
	if (!key_admits_new(o, key, lane)) return true;
	if (key->unblocked.list && key->unblocked.list <= &o->unblocked[lane + 1]) return true;
	return key->ready.list && key->ready.list <= &o->ready[lane];
}

/* Half of the held messages are left for resent dead letters. */
static bool key_has_room_to_hold(const struct order *o, const struct order_key *key)
{
	return !o->slots && !key->backlog && key->pending_count <= KEY_HELD_MAX && o->held_count < HELD_MAX / 2;
}

/* The message takes no consumer sequence before it is delivered. */
static void order_hold(struct consumer *c, const struct stream_msg *m)
{
	consumer_take(c, m->seq, consumer_num_pending(c));
	struct pending *p = pending_add(c, m->seq, u64_max(c->leader.sent_cseq, 1), 0, io_wall_ns(c->set->io));
	order_place(p, m);
	if (c->order->slots) pending_reschedule(p);
	pending_log_change(p);
}

enum key_verdict { KEY_SENDS, KEY_HOLDS, KEY_DEFERS };

/* Decides on a message that the search has found. Asking twice in a row about one message counts it once. */
static enum key_verdict key_judge(struct consumer *c, uint64_t hash, uint64_t seq)
{
	const struct order_key *key = map_get(&c->order->keys, map_key_u64(&hash));
	const bool must_wait = key && key_must_wait(c, key);
	const bool is_frequent = c->lanes && keys_note_seen(c, hash, seq);
	if (!must_wait && !is_frequent) return KEY_SENDS;
	return must_wait && (!c->lanes || key_has_room_to_hold(c->order, key)) ? KEY_HOLDS : KEY_DEFERS;
}

bool order_hold_new(struct consumer *c, const struct stream_msg *m)
{
	uint64_t hash;
	ASSERT(!consumer_has_taken(c, m->seq));
	if (pending_find(c, m->seq)) { /* resent before its turn; it has its place */
		consumer_take(c, m->seq, consumer_num_pending(c));
		return true;
	}
	if (c->reader.is_deferred || !order_hash(c->order, m, &hash)) return false;

	const enum key_verdict verdict = key_judge(c, hash, m->seq);
	if (verdict == KEY_HOLDS) order_hold(c, m);
	if (verdict == KEY_DEFERS) key_defer(c, key_get(c->order, hash), m);
	return verdict != KEY_SENDS;
}

/* A filter must see a message before it waits for its key. */
void order_note_key(struct consumer *c, unsigned lane, const struct stream_msg *m)
{
	uint64_t hash;
	if (!c->where.condition && order_hash(c->order, m, &hash)) key_runs_add(c, lane, m->seq, hash);
}

bool order_defer_unread(struct consumer *c, uint64_t seq, uint64_t hash)
{
	ASSERT(c->lanes && !c->reader.is_deferred && !consumer_has_taken(c, seq));
	if (pending_find(c, seq) || stream_is_station_schedule(c->set->stream, seq)) return false;
	if (key_judge(c, hash, seq) != KEY_DEFERS) return false;

	key_defer(c, key_get(c->order, hash), &(struct stream_msg) { .seq = seq });
	return true;
}

struct pending *order_first_unread(const struct consumer *c)
{
	return c->order && !list_is_empty(&c->order->unread) ? order_pending_at(c->order->unread.next) : NULL;
}

uint64_t order_held_count(const struct consumer *c) { return c->order ? c->order->held_count : 0; }

/* Resent messages also wait for the turn of a key that has a free slot. */
uint64_t order_undelivered_count(const struct consumer *c, const struct pending *sent)
{
	const uint64_t count = consumer_limits_keys(c) ? c->pending.by_state[JOB_WAITING] : 0;
	return u64_max(order_held_count(c), count - (count && sent && sent->state == JOB_WAITING));
}

uint64_t order_waiting_count(const struct consumer *c) { return order_held_count(c) + consumer_deferred_count(c); }

/* Retries that wait for a slot take no further memory, and must not stop resent dead letters. */
bool order_can_hold(const struct consumer *c)
{
	return (consumer_limits_keys(c) ? c->pending.by_state[JOB_WAITING] : order_held_count(c)) < HELD_MAX;
}

bool order_is_full(const struct consumer *c) { return !c->lanes && !order_can_hold(c); }

/* An acknowledged message counts until it is freed, because the next one of its key then takes its place. */
bool order_has_capacity(const struct consumer *c)
{
	uint64_t held = c->order->held_count;
	ASSERT(held <= c->pending.map.count);
	if (order_first_unread(c) || order_is_full(c)) return false;
	if (c->retry_delays) /* the successor of an acknowledged message waits for its turn like a retry */
		return c->config.max_ack_pending < 0 ||
		       consumer_occupied_count(c) < (uint64_t)c->config.max_ack_pending;
	return c->config.max_ack_pending < 0 ||
	       c->pending.map.count - held - c->leader.parked.count < (uint64_t)c->config.max_ack_pending;
}

bool order_may_deliver_soon(const struct consumer *c)
{
	return c->order && (order_first_unread(c) || (c->pending.ending_count && order_waiting_count(c)));
}

void order_end_blocked_requests(struct consumer *c)
{
	if (!c->order || c->push || order_waiting_count(c) == 0) return;
	consumer_end_partly_filled_requests(c);
	LIST_EACH_SAFE (node, &c->leader.hasty) {
		struct request *q = CONTAINER_OF(node, struct request, link_by_haste);
		/* the client of a dispatcher may have its messages from an earlier request */
		const bool is_done = q->is_now && !is_confirming(&q->confirmation) && !order_may_deliver_soon(c) &&
				     !stream_has_early_acks(c->set->stream, UINT64_MAX);
		if (is_done) request_end(q, PULL_STATUS_TIMEOUT, true);
	}
}
