/* SPDX-License-Identifier: Apache-2.0 */
#include "publisher.h"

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

struct publisher_entry {
	uint64_t id;
	enum publisher_answer answer;
	struct buf key, reason;
};
struct publisher_key {
	size_t n;
	uint8_t text[];
};
/* One call of publisher_write. */
struct publisher_call {
	struct driver *driver;
	const struct flow_msg *msgs;
	uint8_t *answers; /* owned: PUBLISHER_OPEN, PUBLISHER_TAKEN or PUBLISHER_REJECTED for each message */
	size_t count, done_count;
};

static struct slice publisher_key_text(const void *item)
{
	const struct publisher_key *key = item;
	return slice_of(key->text, key->n);
}

void publisher_init(struct publisher *publisher, const struct publisher_ops *ops)
{
	*publisher = (struct publisher) {
		.ops = ops, .window_max = WINDOW_MAX, .window = 1, .progress_ms = driver_clock_ms()
	};
	map_init(&publisher->taken, 0, publisher_key_text);
}

/* ---- answers ---- */

bool publisher_has_open(const struct publisher *publisher) { return publisher->first_open < publisher->flight.count; }
bool publisher_has_lone_message(const struct publisher *publisher)
{
	return publisher->flight.count == 1 && publisher_has_open(publisher);
}

static void publisher_close_entry(
	struct publisher *publisher, struct publisher_entry *e, enum publisher_answer answer, struct slice reason)
{
	ASSERT(answer != PUBLISHER_OPEN);
	if (e->answer != PUBLISHER_OPEN) return;
	e->answer = answer;
	buf_append_slice(&e->reason, reason);
	publisher->answered_ms = driver_clock_ms();
	while (publisher_has_open(publisher) && publisher->flight.items[publisher->first_open].answer != PUBLISHER_OPEN)
		publisher->first_open++;
}

void publisher_answer(struct publisher *publisher, uint64_t id, enum publisher_answer answer, struct slice reason)
{
	size_t i = publisher->first_open;
	while (i < publisher->flight.count && publisher->flight.items[i].id != id) i++;
	if (i < publisher->flight.count) publisher_close_entry(publisher, &publisher->flight.items[i], answer, reason);
}

void publisher_answer_until(struct publisher *publisher, uint64_t id, enum publisher_answer answer, struct slice reason)
{
	for (size_t i = publisher->first_open; i < publisher->flight.count && publisher->flight.items[i].id <= id; i++)
		publisher_close_entry(publisher, &publisher->flight.items[i], answer, reason);
}

uint64_t publisher_id_of(const struct publisher *publisher, struct slice key)
{
	for (size_t i = publisher->first_open; i < publisher->flight.count; i++) {
		const struct publisher_entry *e = &publisher->flight.items[i];
		if (e->answer == PUBLISHER_OPEN && slice_eq(buf_slice(&e->key), key)) return e->id;
	}
	return 0;
}

/* ---- confirmed messages of unfinished writes ---- */

static void publisher_remember(struct publisher *publisher, struct slice text)
{
	struct publisher_key *key = mem_alloc(sizeof *key + text.n);
	key->n = text.n;
	if (text.n) memcpy(key->text, text.p, text.n);
	mem_free(map_put(&publisher->taken, key));
	publisher->stalled_ms = driver_clock_ms();
}

static void publisher_recall(struct publisher *publisher, struct publisher_call *c)
{
	struct publisher_key *key;
	for (size_t i = 0; i < c->count && publisher->taken.count; i++) {
		key = map_del(&publisher->taken, c->msgs[i].key);
		if (key) c->answers[i] = PUBLISHER_TAKEN;
		mem_free(key);
	}
	if (publisher->taken.count <= TAKEN_COUNT_MAX && driver_clock_ms() - publisher->stalled_ms < TAKEN_MS) return;
	for (size_t at = 0; (key = map_next(&publisher->taken, &at)) != NULL;) mem_free(key);
	map_deinit(&publisher->taken);
	map_init(&publisher->taken, 0, publisher_key_text);
}

/* The flow continues at the first output of an input, which can lie before `done_count`. */
static bool publisher_stall(struct publisher *publisher, const struct publisher_call *c, struct slice reason)
{
	for (size_t i = c->done_count - size_min(c->done_count, FLOW_OUTPUTS_MAX); i < c->count; i++)
		if (c->answers[i] == PUBLISHER_TAKEN) publisher_remember(publisher, c->msgs[i].key);
	return driver_stall(c->driver, "%.*s", SLICE_FMT(reason));
}

/* ---- a window ---- */

/* Returns c->count if the entry is of another write. Entries have the order of their messages, so `from` is a good guess. */
static size_t publisher_find_message(const struct publisher_call *c, const struct publisher_entry *e, size_t from)
{
	for (size_t n = 0; n < c->count; n++)
		if (slice_eq(c->msgs[(from + n) % c->count].key, buf_slice(&e->key))) return (from + n) % c->count;
	return c->count;
}

static void publisher_resize_window(struct publisher *publisher, size_t refused_count)
{
	const uint64_t now_ms = driver_clock_ms();
	if (refused_count < publisher->flight.count) publisher->progress_ms = now_ms;
	if (refused_count) publisher->refused_ms = now_ms;
	if (publisher->refused_ms && now_ms - publisher->refused_ms < CAREFUL_MS)
		publisher->window = 1;
	else if (publisher->flight.count == publisher->window)
		publisher->window = size_min(2 * publisher->window, WINDOW_MAX);
}

/* Moves the answers of the window, which are complete, to the messages of the call. */
static void publisher_settle(struct publisher *publisher, struct publisher_call *c)
{
	const size_t done_before = c->done_count;
	size_t refused_count = 0, at = c->done_count;
	if (publisher->flight.count) buf_clear(&publisher->refusal);
	for (size_t i = 0; i < publisher->flight.count; i++) {
		struct publisher_entry *e = &publisher->flight.items[i];
		at = publisher_find_message(c, e, at);
		if (e->answer == PUBLISHER_REFUSED) {
			if (refused_count++ == 0) buf_append_slice(&publisher->refusal, buf_slice(&e->reason));
		} else if (at < c->count) {
			c->answers[at] = (uint8_t)e->answer;
			if (e->answer == PUBLISHER_REJECTED) driver_reject(c->driver, at, "%s", buf_str(&e->reason));
		} else if (e->answer == PUBLISHER_TAKEN) {
			publisher_remember(publisher, buf_slice(&e->key));
		}
		buf_deinit(&e->key);
		buf_deinit(&e->reason);
	}
	publisher_resize_window(publisher, refused_count);
	publisher->flight.count = 0;
	publisher->first_open = 0;
	while (c->done_count < c->count && c->answers[c->done_count] != PUBLISHER_OPEN) c->done_count++;
	if (c->done_count > done_before && c->done_count < c->count) driver_done_until(c->driver, c->done_count);
}

static bool publisher_send_window(struct publisher *publisher, struct publisher_call *c)
{
	struct buf why = { 0 };
	bool is_fine = true;
	for (size_t i = c->done_count;
		is_fine && i < c->count && publisher->flight.count < size_min(publisher->window, publisher->window_max);
		i++) {
		struct publisher_entry e = { 0 };
		if (c->answers[i] != PUBLISHER_OPEN) continue;
		buf_clear(&why);
		is_fine = publisher->ops->send(c->driver, &c->msgs[i], &e.id, &why);
		if (why.n) {
			c->answers[i] = PUBLISHER_REJECTED;
			driver_reject(c->driver, i, "%s", buf_str(&why));
		} else if (is_fine) {
			buf_append_slice(&e.key, c->msgs[i].key);
			array_push(&publisher->flight, e);
		}
	}
	publisher->answered_ms = driver_clock_ms();
	buf_deinit(&why);
	return is_fine;
}

/* A refused message may have reached other queues or subscribers, so attempts become rare in a long wait. */
static uint64_t publisher_retry_ms(const struct publisher *publisher)
{
	const uint64_t waited_ms = publisher->refused_ms - u64_min(publisher->progress_ms, publisher->refused_ms);
	const uint64_t pause_ms = waited_ms / 4;
	return publisher->refusal.n ? publisher->refused_ms + u64_min(u64_max(pause_ms, RETRY_MS_MIN), RETRY_MS_MAX)
				    : 0;
}

static bool publisher_run(struct publisher *publisher, struct publisher_call *c)
{
	const uint64_t began_ms = driver_clock_ms();
	if (!publisher->refusal.n && !publisher->flight.count) publisher->progress_ms = began_ms;
	for (;;) {
		if (publisher_has_open(publisher) && !publisher->ops->receive(c->driver, DRIVER_READ_MS)) return false;
		const uint64_t now_ms = driver_clock_ms();
		if (publisher_has_open(publisher)) {
			if (publisher->obstacle.n) publisher->answered_ms = now_ms;
			if (publisher->obstacle.n)
				return publisher_stall(publisher, c, buf_slice(&publisher->obstacle));
			if (now_ms - publisher->answered_ms >= SILENCE_MS_MAX)
				return driver_fail(c->driver, "the broker does not confirm messages");
			if (now_ms - publisher->answered_ms >= SILENCE_MS ||
				now_ms - began_ms >= DRIVER_CALL_S * 1000 / 2)
				return publisher_stall(publisher, c, SLICE("the broker does not confirm messages"));
			continue;
		}
		publisher_settle(publisher, c);
		if (c->done_count == c->count) return true;
		if (c->done_count && now_ms - began_ms >= WRITE_MS)
			return publisher_stall(publisher, c, SLICE("the broker takes messages slowly"));
		const uint64_t retry_ms = publisher_retry_ms(publisher);
		if (now_ms >= retry_ms) {
			if (!publisher_send_window(publisher, c)) return false;
		} else if (retry_ms - publisher->progress_ms >= STALL_TIMEOUT_MS) {
			return publisher_stall(publisher, c, buf_slice(&publisher->refusal));
		} else if (!publisher->ops->receive(c->driver, (int)(retry_ms - now_ms))) {
			return false;
		}
	}
}

bool publisher_write(struct publisher *publisher, struct driver *d, const struct flow_msg *msgs, size_t count)
{
	struct publisher_call c = { d, msgs, mem_zalloc(count), .count = count };
	publisher_recall(publisher, &c);
	const bool is_fine = publisher_run(publisher, &c);
	mem_free(c.answers);
	return is_fine;
}
