/* SPDX-License-Identifier: Apache-2.0 */
/* The frames that wait for a slow link, and their order. The account that has been served the fewest bytes is next
 * (fair queueing). Frames are numbered as they arrive. If the chosen frame must not overtake an older one, that one is
 * sent in its place, so no account is ever blocked. All state ends with the backlog. */
#include "thebes/fair_queue.h"

#include "thebes/net.h"

enum {
	BLOCK_BYTES_MAX = 60 * 1024, /* unless one frame is larger */
	HEAD_START_BYTES = 4 * 1024, /* of a new account, so that a short exchange waits for no round of the others */
	STREAM_MARK_BYTES = 512 * 1024,
	RESERVE_PARTS = 16, /* light accounts share this part of the mark */
};

/* The waiting frames of one sender or one stream in a lane. */
struct lane_tally {
	uint64_t key;
	size_t bytes;
	uint64_t last_number;
	uint64_t imported_number; /* of a sender: its last core message that enters another account */
	int64_t sent_bytes;
	const struct fair_queue *queue; /* borrowed */
	struct congestion congestion;   /* used for a stream */
};

/* Its bytes follow it. */
struct lane_frame {
	uint64_t number;
	struct lane_owner *after;           /* borrowed, or NULL */
	struct lane_tally *sender, *stream; /* borrowed, or NULL */
	uint32_t bytes;
	bool is_after_all, has_barrier;
};

struct lane_block {
	struct lane_block *next; /* owned */
	size_t cap, start, end;
	_Alignas(struct lane_frame) uint8_t data[];
};

struct lane {
	struct lane_account *account; /* borrowed: the owner */
	struct lane_block *head, *tail;
	size_t bytes; /* with struct lane_frame */
	int64_t sent_bytes;
	struct map streams; /* of struct lane_tally (owned) */
	struct congestion congestion;
};

struct lane_account {
	struct fair_queue *queue;  /* borrowed */
	struct lane_owner *owner;  /* borrowed */
	struct lane_account *next; /* borrowed: of the same owner, at another link */
	struct list link;          /* in fair_queue.all */
	struct heap_node turn;     /* in fair_queue.accounts */
	struct lane stream, core;
	struct map senders;        /* of struct lane_tally (owned): those with frames in the core lane */
	uint64_t interest_number;  /* of the last frame of LANE_INTEREST */
	uint64_t stored_number;    /* frames of LANE_STORED must not overtake the core lane up to this one */
	int64_t core_credit_bytes; /* by how much the stream lane is ahead since both have frames */
};

/* A stream has stored a message from another account, whose connection has frames in the core lane. A copy of a stored
 * message follows those frames only if one subscriber can receive both, because the wait delays the stream's account. */
struct lane_barrier {
	struct list link;               /* in fair_queue.barriers */
	const struct lane_owner *owner; /* borrowed: of the stream */
	struct lane_account *publisher; /* borrowed */
	uint64_t number;                /* the last frame to precede copies that enter the publisher's account */
	uint64_t imported_number;       /* the same for all other copies */
};

/* ---- limits ---- */

static uint64_t fair_queue_idle_ns(const struct fair_queue *fq)
{
	return fq->ops->idle_ns ? fq->ops->idle_ns(fq) : conn_idle_ns(fq->conn);
}

static size_t fair_queue_pending_bytes(const struct fair_queue *fq)
{
	return (fq->conn ? conn_pending_bytes(fq->conn) : fq->bytes) + fq->frame_count * sizeof(struct lane_frame);
}

static size_t fair_queue_share_bytes(const struct fair_queue *fq)
{
	return fq->ops->mark_bytes(fq) / RESERVE_PARTS / u64_max(fq->accounts.count, 1) + 1;
}

static const struct lane *lane_of_congestion(const struct congestion *q)
{
	return CONTAINER_OF((uintptr_t)q, struct lane, congestion);
}

static int64_t lane_room_bytes(const struct congestion *q)
{
	const struct lane *lane = lane_of_congestion(q);
	const struct fair_queue *fq = lane->account->queue;
	const int64_t in_link_bytes = (int64_t)fq->ops->mark_bytes(fq) - (int64_t)fair_queue_pending_bytes(fq);
	const int64_t in_share_bytes = (int64_t)fair_queue_share_bytes(fq) - (int64_t)lane->bytes;
	return in_link_bytes > in_share_bytes ? in_link_bytes : in_share_bytes;
}

static uint64_t lane_idle_ns(const struct congestion *q)
{
	return fair_queue_idle_ns(lane_of_congestion(q)->account->queue);
}
static int64_t lane_drained_bytes(const struct congestion *q) { return lane_of_congestion(q)->sent_bytes; }

static const struct lane_tally *tally_of_congestion(const struct congestion *q)
{
	return CONTAINER_OF((uintptr_t)q, struct lane_tally, congestion);
}

static int64_t tally_room_bytes(const struct congestion *q)
{
	return STREAM_MARK_BYTES - (int64_t)tally_of_congestion(q)->bytes;
}

static uint64_t tally_idle_ns(const struct congestion *q) { return fair_queue_idle_ns(tally_of_congestion(q)->queue); }
static int64_t tally_drained_bytes(const struct congestion *q) { return tally_of_congestion(q)->sent_bytes; }

/* ---- senders and streams ---- */

static struct slice tally_key(const void *item) { return map_key_u64(&((const struct lane_tally *)item)->key); }

static struct lane_tally *tally_find(const struct map *tallies, uint64_t key)
{
	return tallies->count ? map_get(tallies, map_key_u64(&key)) : NULL;
}

static struct lane_tally *tally_add(const struct fair_queue *fq, struct map *tallies, uint64_t key, size_t bytes)
{
	static const struct congestion_ops ops = { tally_room_bytes, tally_idle_ns, tally_drained_bytes };
	struct lane_tally *t = tally_find(tallies, key);
	if (!t) {
		t = NEW(struct lane_tally);
		*t = (struct lane_tally) { .key = key, .queue = fq, .congestion.ops = &ops };
		map_put(tallies, t);
	}
	t->bytes += bytes;
	t->last_number = fq->last_number;
	return t;
}

static void tally_remove(struct map *tallies, struct lane_tally *t, size_t bytes)
{
	if (!t) return;
	ASSERT(t->bytes >= bytes);
	t->bytes -= bytes;
	t->sent_bytes += (int64_t)bytes;
	if (t->bytes) return;

	(void)map_del(tallies, tally_key(t));
	congestion_deinit(&t->congestion);
	mem_free(t);
}

/* ---- one lane ---- */

static size_t lane_frame_size(size_t bytes)
{
	const size_t step = _Alignof(struct lane_frame);
	return sizeof(struct lane_frame) + (bytes + step - 1) / step * step;
}

static const struct lane_frame *lane_first(const struct lane *lane)
{
	return lane->head ? (const void *)(lane->head->data + lane->head->start) : NULL;
}

/* Blocks grow with the lane, so thousands of short lanes waste little. */
static struct lane_frame *lane_push(struct lane *lane, size_t size)
{
	struct lane_block *b = lane->tail;
	if (!b || b->cap - b->end < size) {
		const size_t cap = size * size_max(size_min(lane->bytes, BLOCK_BYTES_MAX) / size, 1);
		b = mem_alloc(sizeof *b + cap);
		*b = (struct lane_block) { .cap = cap };
		mem_quota_charge_unchecked(&lane->account->queue->memory, sizeof *b + cap);
		*(lane->tail ? &lane->tail->next : &lane->head) = b;
		lane->tail = b;
	}
	b->end += size;
	lane->bytes += size;
	return (void *)(b->data + b->end - size);
}

static void lane_pop(struct lane *lane)
{
	struct lane_account *a = lane->account;
	struct fair_queue *fq = a->queue;
	const struct lane_frame *f = lane_first(lane);
	const size_t size = lane_frame_size(f->bytes);
	tally_remove(&a->senders, f->sender, size);
	tally_remove(&lane->streams, f->stream, size);

	fq->bytes -= f->bytes;
	fq->frame_count--;
	if (fq->conn) fq->conn->queued_bytes = fq->bytes;
	if (lane == &a->stream) fq->stream_lane_bytes -= size;
	lane->bytes -= size;
	lane->sent_bytes += (int64_t)size;

	struct lane_block *b = lane->head;
	b->start += size;
	if (b->start < b->end) return;
	lane->head = b->next;
	if (!lane->head) lane->tail = NULL;
	mem_quota_release(&fq->memory, sizeof *b + b->cap);
	mem_free(b);
}

/* ---- barriers ---- */

static struct lane_barrier *lane_barrier_get(struct lane_account *publisher, const struct lane_owner *owner)
{
	LIST_EACH (at, &publisher->queue->barriers) {
		struct lane_barrier *b = CONTAINER_OF(at, struct lane_barrier, link);
		if (b->owner == owner && b->publisher == publisher) return b;
	}

	struct lane_barrier *b = NEW(struct lane_barrier);
	*b = (struct lane_barrier) { .owner = owner, .publisher = publisher };
	list_push_back(&publisher->queue->barriers, &b->link);
	return b;
}

static void lane_barriers_free(const struct lane_account *publisher)
{
	LIST_EACH_SAFE (at, &publisher->queue->barriers) {
		struct lane_barrier *b = CONTAINER_OF(at, struct lane_barrier, link);
		if (b->publisher != publisher) continue;
		list_remove(at);
		mem_free(b);
	}
}

/* Returns another account whose first core frame has to precede a copy of a message that `a` has stored, or NULL. The copy
 * has `number`, and enters the account `entered` if that is not NULL. */
static struct lane_account *lane_barriers_find_publisher(
	const struct lane_account *a, const struct lane_owner *entered, uint64_t number)
{
	LIST_EACH (at, &a->queue->barriers) {
		const struct lane_barrier *b = CONTAINER_OF(at, struct lane_barrier, link);
		const struct lane_frame *first = b->owner == a->owner ? lane_first(&b->publisher->core) : NULL;
		if (!first || first->number > number) continue;
		if (first->number <= (entered == b->publisher->owner ? b->number : b->imported_number))
			return b->publisher;
	}
	return NULL;
}

static bool lane_label_has_barrier(const struct lane_account *a, const struct lane_label *label)
{
	return label->kind == LANE_STORED && lane_barriers_find_publisher(a, label->after, UINT64_MAX);
}

/* ---- accounts ---- */

static struct lane_account *lane_account_find(struct fair_queue *fq, const struct lane_owner *owner)
{
	struct lane_account *a = (owner ? owner : &fq->server)->first;
	while (a && a->queue != fq) a = a->next;
	return a;
}

static void lane_init(struct lane *lane, struct lane_account *a, enum congestion_kind kind)
{
	static const struct congestion_ops ops = { lane_room_bytes, lane_idle_ns, lane_drained_bytes };
	*lane = (struct lane) { .account = a, .congestion = { .ops = &ops, .kind = kind } };
	map_init(&lane->streams, a->queue->seed, tally_key);
}

static struct lane_account *lane_account_new(struct fair_queue *fq, struct lane_owner *owner)
{
	struct lane_account *a = NEW(struct lane_account);
	a->queue = fq;
	a->owner = owner ? owner : &fq->server;
	a->next = a->owner->first;
	a->owner->first = a;
	lane_init(&a->stream, a, fq->ops->kind);
	lane_init(&a->core, a, fq->ops->kind);
	map_init(&a->senders, fq->seed, tally_key);
	list_push_back(&fq->all, &a->link);
	heap_insert(&fq->accounts, &a->turn, fq->served_bytes - HEAD_START_BYTES);
	return a;
}

static void lane_account_free(struct lane_account *a)
{
	ASSERT(!a->stream.head && !a->core.head && a->senders.count == 0);
	struct lane_account **at = &a->owner->first;
	while (*at != a) at = &(*at)->next;
	*at = a->next;
	list_remove(&a->link);
	heap_remove(&a->queue->accounts, &a->turn);
	lane_barriers_free(a);

	congestion_deinit(&a->stream.congestion);
	congestion_deinit(&a->core.congestion);
	map_deinit(&a->stream.streams);
	map_deinit(&a->core.streams);
	map_deinit(&a->senders);
	mem_free(a);
}

/* A frame that must not overtake one in a core lane joins the core lane. Interest has no sender, and never does. */
static struct lane *lane_for(struct lane_account *a, const struct lane_label *label)
{
	const struct lane_frame *oldest = lane_first(&a->core);
	if (label->kind == LANE_CORE || lane_label_has_barrier(a, label)) return &a->core;
	if (label->kind == LANE_INTEREST || !oldest) return &a->stream;
	if (label->kind == LANE_STORED && oldest->number <= a->stored_number) return &a->core;
	return tally_find(&a->senders, label->sender) ? &a->core : &a->stream;
}

/* ---- adding ---- */

void fair_queue_init(struct fair_queue *fq, const struct fair_queue_ops *ops, struct conn *conn,
	struct mem_quota *memory, uint64_t seed)
{
	ASSERT(conn || (ops->send && ops->idle_ns));
	*fq = (struct fair_queue) { .ops = ops, .conn = conn, .served_bytes = HEAD_START_BYTES, .seed = seed };
	mem_quota_init(&fq->memory, memory, 0);
	list_init(&fq->all);
	list_init(&fq->barriers);
}

void fair_queue_clear(struct fair_queue *fq)
{
	LIST_EACH_SAFE (at, &fq->all) {
		struct lane_account *a = CONTAINER_OF(at, struct lane_account, link);
		while (a->stream.head) lane_pop(&a->stream);
		while (a->core.head) lane_pop(&a->core);
		lane_account_free(a);
	}
	ASSERT(fq->bytes == 0 && fq->memory.used_bytes == 0);
}

bool fair_queue_add(struct fair_queue *fq, const struct lane_label *label, struct slice head, const struct slice *parts,
	unsigned count)
{
	size_t bytes = head.n;
	for (unsigned i = 0; i < count; i++) bytes += parts[i].n;
	ASSERT(head.n > 0 && bytes <= UINT32_MAX);
	const size_t size = lane_frame_size(bytes);

	struct lane_account *a = lane_account_find(fq, label->owner);
	if (!a) a = lane_account_new(fq, label->owner);
	struct lane *lane = lane_for(a, label);
	struct lane_frame *f = lane_push(lane, size);
	*f = (struct lane_frame) { .number = ++fq->last_number,
		.after = label->after,
		.bytes = (uint32_t)bytes,
		.is_after_all = label->is_after_all,
		.has_barrier = lane_label_has_barrier(a, label) };
	if (lane == &a->core) {
		f->sender = tally_add(fq, &a->senders, label->sender, size);
		if (label->kind == LANE_CORE && label->after) f->sender->imported_number = f->number;
	}
	if (label->stream) f->stream = tally_add(fq, &lane->streams, label->stream, size);
	if (label->kind == LANE_INTEREST) a->interest_number = f->number;

	memcpy(f + 1, head.p, head.n);
	uint8_t *to = (uint8_t *)(f + 1) + head.n;
	for (unsigned i = 0; i < count; to += parts[i++].n)
		if (parts[i].n) memcpy(to, parts[i].p, parts[i].n);

	fq->bytes += bytes;
	fq->frame_count++;
	if (fq->conn) fq->conn->queued_bytes = fq->bytes;
	if (lane == &a->stream) fq->stream_lane_bytes += size;
	return lane == &a->stream;
}

void fair_queue_note_stored(const struct lane_owner *owner, struct lane_owner *publisher, uint64_t sender)
{
	for (struct lane_account *a = publisher->first; a; a = a->next) {
		const struct lane_tally *t = tally_find(&a->senders, sender);
		if (!t) continue;
		if (owner == publisher) {
			a->stored_number = u64_max(a->stored_number, t->last_number);
			continue;
		}

		struct lane_barrier *b = lane_barrier_get(a, owner);
		b->number = u64_max(b->number, t->last_number);
		b->imported_number = u64_max(b->imported_number, t->imported_number);
	}
}

/* ---- sending ---- */

/* The lanes of an account alternate by bytes, but the core lane overtakes nothing. */
static struct lane *lane_account_choose(struct lane_account *a)
{
	const struct lane_frame *core = lane_first(&a->core), *stream = lane_first(&a->stream);
	if (!core || !stream || stream->number < core->number) {
		a->core_credit_bytes = 0;
		return stream ? &a->stream : &a->core;
	}
	const bool is_core_next = a->core_credit_bytes > 0;
	a->core_credit_bytes += is_core_next ? -(int64_t)core->bytes : (int64_t)stream->bytes;
	return is_core_next ? &a->core : &a->stream;
}

/* Returns true if interest of the account that is older than the frame may still wait. `a` may be NULL. */
static bool lane_account_precedes(const struct lane_account *a, const struct lane_frame *f)
{
	const struct lane_frame *first = a ? lane_first(&a->stream) : NULL;
	return first && first->number <= a->interest_number && first->number < f->number;
}

/* The core lane must have a frame. */
static struct lane *lane_account_oldest_lane(struct lane_account *a)
{
	const struct lane_frame *stream = lane_first(&a->stream);
	return stream && stream->number < lane_first(&a->core)->number ? &a->stream : &a->core;
}

/* Returns a lane whose first frame has to precede that of `lane`, or NULL. */
static struct lane *fair_queue_find_earlier(struct fair_queue *fq, const struct lane *lane)
{
	const struct lane_frame *f = lane_first(lane);
	struct lane_account *a =
		f->has_barrier ? lane_barriers_find_publisher(lane->account, f->after, f->number) : NULL;
	if (a) return lane_account_oldest_lane(a);

	a = f->after ? lane_account_find(fq, f->after) : NULL;
	if (lane_account_precedes(a, f)) return &a->stream;
	if (!f->is_after_all) return NULL;

	LIST_EACH (at, &fq->all) {
		a = CONTAINER_OF(at, struct lane_account, link);
		if (lane_account_precedes(a, f)) return &a->stream;
	}
	return NULL;
}

/* An account without frames stays until the others have caught up with it. Else it could return without its debt. */
static struct lane_account *fair_queue_next_account(struct fair_queue *fq)
{
	for (;;) {
		struct lane_account *a = CONTAINER_OF(heap_min(&fq->accounts), struct lane_account, turn);
		if (a->stream.head || a->core.head) return a;
		lane_account_free(a);
	}
}

void fair_queue_send_next(struct fair_queue *fq)
{
	ASSERT(fq->bytes > 0);
	struct lane_account *payer = fair_queue_next_account(fq);
	struct lane *lane = lane_account_choose(payer);
	for (struct lane *earlier; (earlier = fair_queue_find_earlier(fq, lane)) != NULL;) lane = earlier;

	const struct lane_frame *f = lane_first(lane);
	const struct slice frame = slice_of(f + 1, f->bytes);
	const uint64_t served_bytes = payer->turn.key;
	fq->served_bytes = u64_max(fq->served_bytes, served_bytes);
	heap_remove(&fq->accounts, &payer->turn);
	heap_insert(&fq->accounts, &payer->turn, served_bytes + frame.n);

	if (fq->ops->send)
		fq->ops->send(fq, frame, f->stream ? f->stream->key : 0);
	else
		conn_write(fq->conn, frame);
	lane_pop(lane);
	if (fq->bytes == 0) fair_queue_clear(fq);
}

void fair_queue_send_all(struct fair_queue *fq)
{
	while (fq->bytes) fair_queue_send_next(fq);
}

/* ---- backpressure ---- */

struct congestion *fair_queue_congestion(struct fair_queue *fq, const struct lane_label *label)
{
	struct lane_account *a = lane_account_find(fq, label->owner);
	if (!a) return NULL;

	struct lane *lane = lane_for(a, label);
	if (!congestion_has_room(&lane->congestion)) return &lane->congestion;
	struct lane_tally *t = label->stream ? tally_find(&lane->streams, label->stream) : NULL;
	return t && !congestion_has_room(&t->congestion) ? &t->congestion : NULL;
}

bool fair_queue_is_light(struct fair_queue *fq, const struct lane_label *label, size_t bytes)
{
	struct lane_account *a = lane_account_find(fq, label->owner);
	return (a ? lane_for(a, label)->bytes : 0) + bytes < fair_queue_share_bytes(fq);
}

/* A delivery may have any size, so the light lanes of many accounts need a common bound. */
bool fair_queue_pauses_deliveries(struct fair_queue *fq, struct lane_owner *owner, uint64_t bytes_max)
{
	const struct lane_label label = { .owner = owner, .kind = LANE_STORED };
	if (fq->bytes == 0 || fair_queue_pending_bytes(fq) <= bytes_max) return false;
	return !fair_queue_is_light(fq, &label, 0) || fq->stream_lane_bytes > bytes_max + bytes_max / 2;
}
