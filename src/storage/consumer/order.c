/* SPDX-License-Identifier: Apache-2.0 */
/* Order by key: of the pending messages with one key, only the first may be delivered. The others are held.
 *
 * A new message whose key is taken becomes pending without a delivery (count 0), so that the consumer goes on to other
 * keys. Records and captures store it like any pending message. Keys are not stored: a new leader reads the pending
 * messages, and delivers nothing before it knows all their keys.
 *
 *   pending_add ─> unread ──order_place──┬─ no key ─────────────────────────────> delivered as usual
 *                                        ├─ first of its key ───────────────────> delivered as usual
 *                                        └─ held ── pending_free of the first ──> first of its key
 *
 * The next message follows when the end of the first one is applied, not when its ack arrives. Otherwise a new leader
 * could deliver the first one again after the second. */
#include "consumer_internal.h"

#include "thebes/json.h"

enum { HELD_MAX = 50000, HEADER_NAME_MAX = 255 };

#define ORDERED_BY "thebes.ordered_by"

struct order_key {
	uint64_t hash;     /* of the key. Two keys with one hash wait for each other, and each keeps its order */
	struct list queue; /* of struct pending: the first, then the held ones by sequence */
};

struct order {
	char header[HEADER_NAME_MAX + 1]; /* the name of the header with the key; empty: the key is the subject */
	bool is_leading;                  /* else the rest is empty */
	struct map keys;                  /* of struct order_key (owned) */
	struct list unread;               /* of struct pending */
	uint64_t held_count;
};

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
	return header->n > 0 && header->n <= HEADER_NAME_MAX;
}

static const char *order_config_problem(const struct consumer_config *c, const char *key, const json_t *value)
{
	struct slice header;
	if (!slice_has_prefix(slice_of_str(key), SLICE("thebes.")) || strcmp(key, WHERE_KEY) == 0) return NULL;
	if (strcmp(key, RETRY_DELAY_KEY) == 0) return NULL;
	if (strcmp(key, ORDERED_BY) != 0)
		return "is not a setting of this server; keys that begin with thebes. are reserved";
	if (!order_parse(value, &header)) return "must be subject or header:NAME, with a name of up to 255 characters";
	return c->ack_policy == ACK_EXPLICIT ? NULL : "requires ack policy explicit";
}

bool order_config_check(const struct consumer_config *c, struct js_error *e)
{
	json_t *metadata = c->metadata ? json_loads(c->metadata, 0, NULL) : NULL, *value;
	const char *key;
	bool is_valid = true;
	json_object_foreach(metadata, key, value)
	{
		const char *problem = order_config_problem(c, key, value);
		if (problem) is_valid = js_error_set(e, JS_CONSUMER_CREATE, "metadata %.100s %s", key, problem);
	}
	json_decref(metadata);
	return is_valid;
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

/* Ignores an invalid value: a stored configuration may be older than the meaning of the key. */
void order_configure(struct consumer *c)
{
	json_t *metadata = c->config.metadata ? json_loads(c->config.metadata, 0, NULL) : NULL;
	struct slice header;
	order_free(c);
	if (order_parse(json_object_get(metadata, ORDERED_BY), &header) && c->config.ack_policy == ACK_EXPLICIT) {
		c->order = NEW(struct order);
		if (header.n) memcpy(c->order->header, header.p, header.n);
		map_init(&c->order->keys, io_random_u64(c->set->io), order_key_hash);
		list_init(&c->order->unread);
		order_lead(c, c->set->leading);
	}
	json_decref(metadata);
}

/* ---- the queues of the keys ---- */

static struct pending *order_pending_at(struct list *node) { return CONTAINER_OF(node, struct pending, link_by_key); }

bool order_is_held(const struct pending *p) { return p->key && p->key->queue.next != &p->link_by_key; }

uint64_t order_count_behind(const struct pending *p)
{
	uint64_t count = 0;
	if (!p->key || order_is_held(p)) return 0;
	LIST_EACH (node, &p->key->queue) count++;
	return count - 1;
}

static void order_unlink(struct order *o, struct pending *p)
{
	struct order_key *key = p->key;
	list_remove_if_linked(&p->link_by_key);
	p->key = NULL;
	ASSERT(!key || list_is_empty(&key->queue) || o->held_count > 0);
	if (key && list_is_empty(&key->queue))
		mem_free(map_del(&o->keys, order_key_hash(key)));
	else if (key)
		o->held_count--;
}

void order_lead(struct consumer *c, bool leading)
{
	if (!c->order) return;
	c->order->is_leading = leading;
	LIST_EACH (node, &c->pending.by_seq) {
		struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		order_unlink(c->order, p);
		if (!diag_fault(c->set->diag, FAULT_bug_order_keys_forgotten)) order_add(p);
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
	bool has_successor = p->key && !order_is_held(p) && p->link_by_key.next != &p->key->queue;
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
	map_deinit(&o->keys);
	map_init(&o->keys, seed, order_key_hash);
	list_init(&o->unread);
	o->held_count = 0;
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
	if (o->header[0]) key = m->header.n ? header_get(m->header, slice_of_str(o->header)) : SLICE_NULL;
	if (key.n) *hash = hash_bytes(key.p, key.n, o->keys.seed);
	return key.n > 0;
}

/* Only a resent dead letter is older than the last one. It goes behind the first, which a member may be working on. */
static void order_insert_held(struct order_key *key, struct pending *p)
{
	struct list *before = order_pending_at(key->queue.prev)->sseq < p->sseq ? &key->queue : key->queue.next->next;
	while (before != &key->queue && order_pending_at(before)->sseq < p->sseq) before = before->next;
	list_insert_before(before, &p->link_by_key);
	ASSERT(order_is_held(p));
	consumer_unschedule(p);
}

/* The parked message waits for room, which only the ack of the resent one may make. */
void order_pass_parked(struct pending *p)
{
	struct list *queue = p->key ? &p->key->queue : NULL;
	if (!queue || queue->next == queue->prev) return;
	struct pending *first = order_pending_at(queue->next), *second = order_pending_at(queue->next->next);
	if (!pending_is_parked(first) || !consumer_is_resent(p->consumer, second->sseq)) return;
	list_remove(&second->link_by_key);
	list_push_front(queue, &second->link_by_key);
	consumer_unschedule(first);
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
	p->key = map_get(&o->keys, map_key_u64(&hash));
	if (!p->key) {
		p->key = NEW(struct order_key);
		p->key->hash = hash;
		list_init(&p->key->queue);
		(void)map_put(&o->keys, p->key);
		list_push_back(&p->key->queue, &p->link_by_key);
		return;
	}
	o->held_count++;
	struct pending *first = order_pending_at(p->key->queue.next);
	if (first->count == 0 && p->count > 0) { /* a member has this one, and `first` was resent since */
		list_push_front(&p->key->queue, &p->link_by_key);
		consumer_unschedule(first);
	} else {
		order_insert_held(p->key, p);
	}
	order_pass_parked(p);
}

/* ---- delivery ---- */

bool order_hold_new(struct consumer *c, const struct stream_msg *m)
{
	uint64_t hash;
	bool is_resent = pending_find(c, m->seq) != NULL; /* before its turn; it has its place */
	ASSERT(m->seq > c->leader.sent_sseq);
	if (!is_resent && !(order_hash(c->order, m, &hash) && map_get(&c->order->keys, map_key_u64(&hash))))
		return false;
	uint64_t left = consumer_num_pending(c);
	c->count.num_pending = left - u64_min(left, 1);
	c->leader.sent_sseq = m->seq;
	c->count.delivered++;
	if (is_resent) return true;
	/* It takes no consumer sequence before it is delivered. */
	struct pending *p = pending_add(c, m->seq, u64_max(c->leader.sent_cseq, 1), 0, io_wall_ns(c->set->io));
	order_place(p, m);
	p->changed = true;
	list_push_back(&c->log.unlogged, &p->link_by_log);
	consumer_log_soon(c);
	return true;
}

struct pending *order_first_unread(const struct consumer *c)
{
	return c->order && !list_is_empty(&c->order->unread) ? order_pending_at(c->order->unread.next) : NULL;
}

uint64_t order_held_count(const struct consumer *c) { return c->order ? c->order->held_count : 0; }

bool order_is_full(const struct consumer *c) { return order_held_count(c) >= HELD_MAX; }

/* An acknowledged message counts until it is freed, because the next one of its key then takes its place. */
bool order_has_capacity(const struct consumer *c)
{
	uint64_t held = c->order->held_count;
	ASSERT(held + c->order->keys.count <= c->pending.map.count);
	if (order_first_unread(c) || order_is_full(c)) return false;
	if (c->retry_delays) /* the successor of an acknowledged message waits for its turn like a retry */
		return c->config.max_ack_pending < 0 ||
		       consumer_occupied_count(c) < (uint64_t)c->config.max_ack_pending;
	return c->config.max_ack_pending < 0 ||
	       c->pending.map.count - held - c->leader.parked.count < (uint64_t)c->config.max_ack_pending;
}

bool order_may_deliver_soon(const struct consumer *c)
{
	return c->order && (order_first_unread(c) || (c->pending.acking_count && c->order->held_count));
}

void order_end_blocked_requests(struct consumer *c)
{
	if (c->push || order_held_count(c) == 0) return;
	LIST_EACH_SAFE (node, &c->leader.waiting) {
		struct request *q = CONTAINER_OF(node, struct request, link_by_turn);
		/* the client of a dispatcher may have its messages from an earlier request */
		const bool is_done = q->is_now && !is_confirming(&q->confirmation) && !order_may_deliver_soon(c) &&
				     !stream_has_early_acks(c->set->stream, UINT64_MAX);
		if (q->delivered_any || is_done) request_end(q, PULL_STATUS_TIMEOUT, true);
	}
}
