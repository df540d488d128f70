/* SPDX-License-Identifier: Apache-2.0 */
#include "outbox.h"

enum {
	WINDOW_MAX = 4096,
	WRITE_MS = 5000,         /* then a write that has done a part ends, so that the flow records that part */
	SILENCE_MS = 10000,      /* without an answer, until the flow shows that it waits */
	SILENCE_MS_MAX = 120000, /* until the connection is given up */
	CAREFUL_MS = 10000,      /* after a refusal messages are sent one by one, which keeps their order */
	RETRY_MS_MIN = 10,
	RETRY_MS_MAX = 60000,
	STALL_TIMEOUT_MS = 2000, /* of refusals, until the flow shows that it waits */
	TAKEN_MS = 60000,        /* after the last unfinished write; the flow has repeated it by then */
	TAKEN_COUNT_MAX = 8 * WINDOW_MAX,
};

struct outbox_entry {
	uint64_t id;
	enum outbox_answer answer;
	struct buf key, reason;
};
struct outbox_key {
	size_t n;
	uint8_t text[];
};
/* One call of outbox_write. */
struct outbox_call {
	struct driver *driver;
	const struct flow_msg *msgs;
	uint8_t *answers; /* owned: OUTBOX_OPEN, OUTBOX_TAKEN or OUTBOX_REJECTED for each message */
	size_t count, done_count;
};

static struct outbox_entry *outbox_entries(const struct outbox *o) { return (void *)o->flight.p; }
static size_t outbox_entry_count(const struct outbox *o) { return o->flight.n / sizeof(struct outbox_entry); }

static struct slice outbox_key_text(const void *item)
{
	const struct outbox_key *key = item;
	return slice_of(key->text, key->n);
}

void outbox_init(struct outbox *o, const struct outbox_ops *ops)
{
	*o = (struct outbox) { .ops = ops, .window_max = WINDOW_MAX, .window = 1, .progress_ms = driver_clock_ms() };
	map_init(&o->taken, 0, outbox_key_text);
}

/* ---- answers ---- */

bool outbox_has_open(const struct outbox *o) { return o->first_open < outbox_entry_count(o); }
bool outbox_has_lone_message(const struct outbox *o) { return outbox_entry_count(o) == 1 && outbox_has_open(o); }

static void outbox_close_entry(struct outbox *o, struct outbox_entry *e, enum outbox_answer answer, struct slice reason)
{
	ASSERT(answer != OUTBOX_OPEN);
	if (e->answer != OUTBOX_OPEN) return;
	e->answer = answer;
	buf_append_slice(&e->reason, reason);
	o->answered_ms = driver_clock_ms();
	while (outbox_has_open(o) && outbox_entries(o)[o->first_open].answer != OUTBOX_OPEN) o->first_open++;
}

void outbox_answer(struct outbox *o, uint64_t id, enum outbox_answer answer, struct slice reason)
{
	size_t i = o->first_open;
	while (i < outbox_entry_count(o) && outbox_entries(o)[i].id != id) i++;
	if (i < outbox_entry_count(o)) outbox_close_entry(o, &outbox_entries(o)[i], answer, reason);
}

void outbox_answer_until(struct outbox *o, uint64_t id, enum outbox_answer answer, struct slice reason)
{
	for (size_t i = o->first_open; i < outbox_entry_count(o) && outbox_entries(o)[i].id <= id; i++)
		outbox_close_entry(o, &outbox_entries(o)[i], answer, reason);
}

uint64_t outbox_id_of(const struct outbox *o, struct slice key)
{
	for (size_t i = o->first_open; i < outbox_entry_count(o); i++) {
		const struct outbox_entry *e = &outbox_entries(o)[i];
		if (e->answer == OUTBOX_OPEN && slice_eq(buf_slice(&e->key), key)) return e->id;
	}
	return 0;
}

/* ---- confirmed messages of unfinished writes ---- */

static void outbox_remember(struct outbox *o, struct slice text)
{
	struct outbox_key *key = mem_alloc(sizeof *key + text.n);
	key->n = text.n;
	if (text.n) memcpy(key->text, text.p, text.n);
	mem_free(map_put(&o->taken, key));
	o->stalled_ms = driver_clock_ms();
}

static void outbox_recall(struct outbox *o, struct outbox_call *c)
{
	struct outbox_key *key;
	for (size_t i = 0; i < c->count && o->taken.count; i++) {
		key = map_del(&o->taken, c->msgs[i].key);
		if (key) c->answers[i] = OUTBOX_TAKEN;
		mem_free(key);
	}
	if (o->taken.count <= TAKEN_COUNT_MAX && driver_clock_ms() - o->stalled_ms < TAKEN_MS) return;
	for (size_t at = 0; (key = map_next(&o->taken, &at)) != NULL;) mem_free(key);
	map_deinit(&o->taken);
	map_init(&o->taken, 0, outbox_key_text);
}

/* The flow continues at the first output of an input, which can lie before `done_count`. */
static bool outbox_stall(struct outbox *o, const struct outbox_call *c, struct slice reason)
{
	for (size_t i = c->done_count - size_min(c->done_count, FLOW_OUTPUTS_MAX); i < c->count; i++)
		if (c->answers[i] == OUTBOX_TAKEN) outbox_remember(o, c->msgs[i].key);
	return driver_stall(c->driver, "%.*s", SLICE_FMT(reason));
}

/* ---- a window ---- */

/* Returns c->count if the entry is of another write. Entries have the order of their messages, so `from` is a good guess. */
static size_t outbox_find_message(const struct outbox_call *c, const struct outbox_entry *e, size_t from)
{
	for (size_t n = 0; n < c->count; n++)
		if (slice_eq(c->msgs[(from + n) % c->count].key, buf_slice(&e->key))) return (from + n) % c->count;
	return c->count;
}

static void outbox_resize_window(struct outbox *o, size_t refused_count)
{
	const uint64_t now_ms = driver_clock_ms();
	if (refused_count < outbox_entry_count(o)) o->progress_ms = now_ms;
	if (refused_count) o->refused_ms = now_ms;
	if (o->refused_ms && now_ms - o->refused_ms < CAREFUL_MS)
		o->window = 1;
	else if (outbox_entry_count(o) == o->window)
		o->window = size_min(2 * o->window, WINDOW_MAX);
}

/* Moves the answers of the window, which are complete, to the messages of the call. */
static void outbox_settle(struct outbox *o, struct outbox_call *c)
{
	const size_t done_before = c->done_count;
	size_t refused_count = 0, at = c->done_count;
	if (o->flight.n) buf_clear(&o->refusal);
	for (size_t i = 0; i < outbox_entry_count(o); i++) {
		struct outbox_entry *e = &outbox_entries(o)[i];
		at = outbox_find_message(c, e, at);
		if (e->answer == OUTBOX_REFUSED) {
			if (refused_count++ == 0) buf_append_slice(&o->refusal, buf_slice(&e->reason));
		} else if (at < c->count) {
			c->answers[at] = (uint8_t)e->answer;
			if (e->answer == OUTBOX_REJECTED) driver_reject(c->driver, at, "%s", buf_str(&e->reason));
		} else if (e->answer == OUTBOX_TAKEN) {
			outbox_remember(o, buf_slice(&e->key));
		}
		buf_deinit(&e->key);
		buf_deinit(&e->reason);
	}
	outbox_resize_window(o, refused_count);
	buf_clear(&o->flight);
	o->first_open = 0;
	while (c->done_count < c->count && c->answers[c->done_count] != OUTBOX_OPEN) c->done_count++;
	if (c->done_count > done_before && c->done_count < c->count) driver_done_until(c->driver, c->done_count);
}

static bool outbox_send_window(struct outbox *o, struct outbox_call *c)
{
	struct buf why = { 0 };
	bool is_fine = true;
	for (size_t i = c->done_count;
		is_fine && i < c->count && outbox_entry_count(o) < size_min(o->window, o->window_max); i++) {
		struct outbox_entry e = { 0 };
		if (c->answers[i] != OUTBOX_OPEN) continue;
		buf_clear(&why);
		is_fine = o->ops->send(c->driver, &c->msgs[i], &e.id, &why);
		if (why.n) {
			c->answers[i] = OUTBOX_REJECTED;
			driver_reject(c->driver, i, "%s", buf_str(&why));
		} else if (is_fine) {
			buf_append_slice(&e.key, c->msgs[i].key);
			buf_append(&o->flight, &e, sizeof e);
		}
	}
	o->answered_ms = driver_clock_ms();
	buf_deinit(&why);
	return is_fine;
}

/* A refused message may have reached other queues or subscribers, so attempts become rare in a long wait. */
static uint64_t outbox_retry_ms(const struct outbox *o)
{
	const uint64_t waited_ms = o->refused_ms - u64_min(o->progress_ms, o->refused_ms);
	const uint64_t pause_ms = waited_ms / 4;
	return o->refusal.n ? o->refused_ms + u64_min(u64_max(pause_ms, RETRY_MS_MIN), RETRY_MS_MAX) : 0;
}

static bool outbox_run(struct outbox *o, struct outbox_call *c)
{
	const uint64_t began_ms = driver_clock_ms();
	if (!o->refusal.n && !o->flight.n) o->progress_ms = began_ms;
	for (;;) {
		if (outbox_has_open(o) && !o->ops->receive(c->driver, DRIVER_READ_MS)) return false;
		const uint64_t now_ms = driver_clock_ms();
		if (outbox_has_open(o)) {
			if (o->obstacle.n) o->answered_ms = now_ms;
			if (o->obstacle.n) return outbox_stall(o, c, buf_slice(&o->obstacle));
			if (now_ms - o->answered_ms >= SILENCE_MS_MAX)
				return driver_fail(c->driver, "the broker does not confirm messages");
			if (now_ms - o->answered_ms >= SILENCE_MS || now_ms - began_ms >= DRIVER_CALL_S * 1000 / 2)
				return outbox_stall(o, c, SLICE("the broker does not confirm messages"));
			continue;
		}
		outbox_settle(o, c);
		if (c->done_count == c->count) return true;
		if (c->done_count && now_ms - began_ms >= WRITE_MS)
			return outbox_stall(o, c, SLICE("the broker takes messages slowly"));
		const uint64_t retry_ms = outbox_retry_ms(o);
		if (now_ms >= retry_ms) {
			if (!outbox_send_window(o, c)) return false;
		} else if (retry_ms - o->progress_ms >= STALL_TIMEOUT_MS) {
			return outbox_stall(o, c, buf_slice(&o->refusal));
		} else if (!o->ops->receive(c->driver, (int)(retry_ms - now_ms))) {
			return false;
		}
	}
}

bool outbox_write(struct outbox *o, struct driver *d, const struct flow_msg *msgs, size_t count)
{
	struct outbox_call c = { d, msgs, mem_zalloc(count), .count = count };
	outbox_recall(o, &c);
	const bool is_fine = outbox_run(o, &c);
	mem_free(c.answers);
	return is_fine;
}
