/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and acknowledges. A new pump finds pending messages that an earlier one has left, and a delivery can be dropped
 * for lack of memory. So a batch is handled only when it has all pending messages of the consumer.
 *
 *   OPENING ──> PULLING <──> COMMITTING <──> HANDLING ──> PULLING */
#include "pump_internal.h"

#include "thebes/auth_requests.h"
#include "thebes/consumer_owned.h"
#include "thebes/consumer_pending.h"
#include "thebes/json_writer.h"
#include "thebes/origins.h"
#include "thebes/station_inbox.h"
#include "thebes/stream/hold.h"

#define IDLE_WAIT_NS SECONDS(30)
#define INCOMPLETE_WAIT_NS SECONDS(1)
#define RETRY_NS MILLIS(100)
#define PULL_BYTES (4 * MIB) /* and one message */
#define PULL_BYTES_MIN (32 * KIB)
enum { BUDGET_SHARE = 8 };    /* the batches of a node get one part in so many of its memory budget */
enum { QUICK_SYNCS_MAX = 8 }; /* a commit that needs more is being refused */

enum pump_state { PUMP_OPENING, PUMP_PULLING, PUMP_COMMITTING, PUMP_HANDLING };

/* A request to the stream. It cannot be cancelled, so it may outlive its pump. */
struct pump_wait {
	struct pump *pump; /* borrowed; NULL: it is freed */
	struct stream_req sync;
	struct consumer_req create;
};

struct pump {
	struct task *task;           /* borrowed */
	struct pump_options options; /* its slices are in the next two */
	struct buf consumer, filter;
	enum pump_state state;
	ARRAY(struct pump_msg) msgs; /* the delivered messages, by ascending sequence */
	struct arena texts;          /* of these messages */
	size_t charged_bytes;
	bool has_news;         /* the pull has added a message */
	bool is_pull_small;    /* the next message may exceed the size that the pull allows */
	bool needs_single_msg; /* a small pull has brought nothing */
	struct buf annotation;
	bool is_annotation_new;            /* it has not been proposed */
	unsigned syncs;                    /* of the commit in progress */
	void (*committed)(struct task *t); /* NULL: the commit is that before a batch */
	struct local_client *reader;       /* borrowed: the task's client, or `server` */
	struct local_client server;        /* for an inbox, on which users have no rights */
	struct local_sub pull;
	struct pump_wait *wait; /* owned by its request; may be NULL */
	struct io_timer timer;
};

static void pump_enter(struct pump *p, enum pump_state to)
{
	static const bool is_allowed[][PUMP_HANDLING + 1] = {
		[PUMP_OPENING] = { [PUMP_PULLING] = true },
		[PUMP_PULLING] = { [PUMP_COMMITTING] = true },
		[PUMP_COMMITTING] = { [PUMP_PULLING] = true, [PUMP_HANDLING] = true },
		[PUMP_HANDLING] = { [PUMP_PULLING] = true, [PUMP_COMMITTING] = true },
	};
	ASSERT(is_allowed[p->state][to]);
	p->state = to;
}

static void pump_resume(struct pump *p, uint64_t delay_ns)
{
	io_timer_start(p->task->stations->io, &p->timer, delay_ns);
}

struct consumer *pump_consumer(const struct pump *p)
{
	const struct station *s = p->state == PUMP_OPENING ? NULL : task_station(p->task);
	struct consumer *c = s ? consumers_find(station_consumers(s), p->options.consumer) : NULL;
	return c && consumer_annotation(c).n ? c : NULL;
}

bool pump_may_read(struct local_client *c, struct slice stream, struct slice consumer, struct buf *denied)
{
	static const char *const forms[][2] = { { "$JS.API.CONSUMER.CREATE", "" }, { "$JS.API.CONSUMER.MSG.NEXT", "" },
		{ "$JS.ACK", ".1.1.1.1.1" } };
	const struct auth_consumer wanted = { .stream = stream, .name = consumer, .is_durable = true };
	struct buf subject = { 0 };
	bool may = true;
	for (size_t i = 0; i < COUNT_OF(forms) && may; i++) {
		buf_clear(&subject);
		buf_printf(
			&subject, "%s.%.*s.%.*s%s", forms[i][0], SLICE_FMT(stream), SLICE_FMT(consumer), forms[i][1]);
		may = local_may_publish(c, buf_slice(&subject));
		if (!may) buf_append_slice(denied, buf_slice(&subject));
		if (may && i == 0 && c->session.permissions)
			may = !auth_denies_consumer(&c->session, buf_slice(&subject), &wanted, denied);
	}
	buf_deinit(&subject);
	return may;
}

/* Returns false if the task is paused. */
static bool pump_check_rights(struct pump *p)
{
	struct task *t = p->task;
	struct buf denied = { 0 };
	bool may = pump_may_read(p->reader, t->stream, p->options.consumer, &denied);
	if (!may) task_pause_denied(t, buf_slice(&denied));
	buf_deinit(&denied);
	return may;
}

/* ---- the batch ---- */

static void batch_release(struct pump *p)
{
	struct mem_quota *memory = p->task->stations->memory;
	if (memory) mem_quota_release(memory, p->charged_bytes);
	arena_deinit(&p->texts);
	arena_init(&p->texts, 0);
	p->charged_bytes = p->msgs.count = 0;
}

static void batch_copy_texts(struct pump *p, struct pump_msg *m)
{
	struct slice *const parts[] = { &m->subject, &m->header, &m->payload };
	struct mem_quota *memory = p->task->stations->memory;
	size_t bytes = m->subject.n + m->header.n + m->payload.n;
	uint8_t *at = arena_alloc(&p->texts, bytes + 1);
	for (size_t i = 0; i < COUNT_OF(parts); at += parts[i++]->n) {
		if (parts[i]->n) memcpy(at, parts[i]->p, parts[i]->n);
		parts[i]->p = at;
	}
	if (memory) mem_quota_charge_unchecked(memory, bytes);
	p->charged_bytes += bytes;
}

/* Returns the index of the first message at or above the sequence. */
static size_t batch_find(const struct pump *p, uint64_t seq)
{
	size_t low = 0, high = p->msgs.count;
	if (high == 0 || p->msgs.items[high - 1].seq < seq) return high;
	while (low < high) {
		size_t middle = (low + high) / 2;
		if (p->msgs.items[middle].seq < seq)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static bool batch_has(void *arg, uint64_t seq)
{
	const struct pump *p = arg;
	size_t at = batch_find(p, seq);
	return at < p->msgs.count && p->msgs.items[at].seq == seq;
}

/* Returns the number in `$JS.ACK.<stream>.<consumer>.<deliveries>.<sequence>.<delivery>.<time>.…`; 0 if it is malformed. */
enum delivery_token { DELIVERY_COUNT = 4, DELIVERY_SEQ = 5, DELIVERY_TIME = 7 };
static uint64_t delivery_number(struct slice ack_subject, enum delivery_token index)
{
	struct slice token = SLICE_NULL;
	uint64_t number;
	size_t at = 0;
	for (unsigned i = 0; i <= index; i++)
		if (!subject_next(ack_subject, &at, &token)) return 0;
	return slice_to_u64(token, &number) == OK ? number : 0;
}

static void pump_on_msg(struct local_sub *s, const struct local_msg *in)
{
	struct pump *p = CONTAINER_OF(s, struct pump, pull);
	struct pump_msg m = { .seq = delivery_number(in->reply, DELIVERY_SEQ),
		.time_ns = (int64_t)delivery_number(in->reply, DELIVERY_TIME),
		.subject = in->subject,
		.header = in->header,
		.payload = in->payload,
		.is_new = delivery_number(in->reply, DELIVERY_COUNT) == 1 };
	ASSERT(p->state == PUMP_PULLING);
	if (m.seq == 0 || batch_has(p, m.seq) || p->msgs.count == PUMP_MSGS_MAX) return;
	batch_copy_texts(p, &m);
	array_insert(&p->msgs, batch_find(p, m.seq), m);
	p->has_news = true;
}

/* Drops the messages that are not pending any more, and marks the resent ones. */
static void batch_refresh(struct pump *p, const struct consumer *c)
{
	const struct dead_letters *letters = stream_dead_letters(station_stream(task_station(p->task)));
	bool has_resent = dead_letters_resent_count(letters, p->options.consumer) > 0;
	size_t kept = 0;
	for (size_t i = 0; i < p->msgs.count; i++) {
		struct pump_msg m = p->msgs.items[i];
		const struct dead_letter *l =
			has_resent ? dead_letters_find(letters, p->options.consumer, m.seq) : NULL;
		m.dead_letter_id = l && l->resent_ns ? l->id : 0;
		m.resends = m.dead_letter_id ? l->resends : 0;
		if (consumer_is_pending(c, m.seq)) p->msgs.items[kept++] = m;
	}
	p->msgs.count = kept;
	if (kept == 0) batch_release(p);
}

/* ---- waiting for the stream ---- */

static void pump_wait_end(struct pump_wait *w, enum err result)
{
	if (w->pump) {
		w->pump->wait = NULL;
		pump_resume(w->pump, result == OK && ++w->pump->syncs < QUICK_SYNCS_MAX ? 0 : RETRY_NS);
	}
	mem_free(w);
}

static void pump_on_synced(struct stream_req *r) { pump_wait_end(CONTAINER_OF(r, struct pump_wait, sync), r->result); }

static void pump_on_created(struct consumer_req *r)
{
	struct pump_wait *w = CONTAINER_OF(r, struct pump_wait, create);
	if (w->pump && r->error.id != JS_OK)
		task_pause(w->pump->task, "its group cannot be created: %s", r->error.text);
	pump_wait_end(w, r->result);
}

static struct pump_wait *pump_wait_new(struct pump *p)
{
	ASSERT(!p->wait);
	p->wait = NEW(struct pump_wait);
	*p->wait = (struct pump_wait) { .pump = p, .sync.done = pump_on_synced, .create.done = pump_on_created };
	return p->wait;
}

static void pump_sync(struct pump *p)
{
	struct station *s = task_station(p->task);
	stream_sync(station_stream(s), &pump_wait_new(p)->sync);
	station_mark_dirty(s);
}

static void pump_print_record(const struct pump *p, struct buf *b)
{
	const struct task *t = p->task;
	const struct pump_record r = { slice_of_str(t->kind->object_kind), t->name, p->options.epoch,
		tasks_catalogue_index(t->tasks), buf_slice(&p->annotation) };
	pump_record_print(b, &r);
}

static enum err pump_propose_annotation(struct pump *p, struct consumer *c)
{
	struct buf record = { 0 };
	pump_print_record(p, &record);
	enum err e = consumer_propose_annotation(c, buf_slice(&record));
	buf_deinit(&record);
	p->is_annotation_new = e != OK;
	return e;
}

/* Returns true if all deliveries and ends, and the annotation, are durable. Else it proposes the missing ones, and waits. */
static bool pump_is_committed(struct pump *p, struct consumer *c)
{
	struct pump_record stored;
	if (!consumer_is_logged(c)) {
		consumer_log_now(c);
		pump_sync(p);
		return false;
	}
	if (pump_record_parse(consumer_annotation(c), &stored) &&
		slice_eq(stored.annotation, buf_slice(&p->annotation)))
		return true;
	enum err e = pump_propose_annotation(p, c);
	if (e == OK)
		pump_sync(p);
	else
		task_pause(p->task, "its progress cannot be stored: %s", err_text(e));
	return false;
}

/* ---- pulling ---- */

/* A batch stays in memory while its target refuses it, and one message can fill the batches of all its flows at once. So
 * the pumps of a node get equal parts of their share, whether or not they are busy. */
static uint64_t pump_share_bytes(const struct pump *p)
{
	const struct mem_quota *memory = p->task->stations->memory;
	if (!memory || !memory->limit_bytes) return UINT64_MAX;
	return u64_max(memory->limit_bytes / BUDGET_SHARE / *tasks_pump_count(p->task->tasks), PULL_BYTES_MIN);
}

/* Pending messages that the batch lacks come first, and alone: the batch must not grow with each restart. */
static void pump_pull(struct pump *p, struct consumer *c, size_t missing)
{
	struct task *t = p->task;
	const uint64_t full_bytes = PULL_BYTES + t->stations->groups->options.entry_bytes_max;
	const uint64_t share_bytes = pump_share_bytes(p);
	const uint32_t new_msgs_max = p->needs_single_msg ? 1 : PUMP_MSGS_MAX;
	p->is_pull_small = !missing && !p->needs_single_msg && share_bytes < full_bytes;
	const struct local_pull pull = { .stream = t->stream,
		.consumer = p->options.consumer,
		.msgs_max = missing ? (uint32_t)missing : new_msgs_max,
		.bytes_max = p->is_pull_small ? share_bytes : full_bytes,
		.wait_ns = missing ? INCOMPLETE_WAIT_NS : IDLE_WAIT_NS,
		.ends_early = true };
	pump_enter(p, PUMP_PULLING);
	if (!pump_check_rights(p)) return;
	consumer_claim(c, &p->reader->sink);
	if (missing) consumer_redeliver_others(c, batch_has, p);
	if (local_pull(p->reader, &p->pull, &pull) != OK)
		task_pause_for_user(t, "its user may not read the stream any more");
}

/* A pull may be refused at once, so one without messages is not repeated in the same turn. After a small one, a
 * pull for one message of any size follows. */
static void pump_on_pull_end(struct local_sub *s, enum err why)
{
	struct pump *p = CONTAINER_OF(s, struct pump, pull);
	bool has_news = p->has_news;
	p->has_news = false;
	p->needs_single_msg = p->is_pull_small && !has_news;
	if (why == ERR_DENIED) {
		task_pause_for_user(p->task, "its user may not read the stream any more");
		return;
	}
	pump_enter(p, PUMP_COMMITTING);
	pump_resume(p, has_news || p->needs_single_msg ? 0 : RETRY_NS);
}

static void pump_on_committed(struct pump *p, struct consumer *c)
{
	void (*committed)(struct task * t) = p->committed;
	struct task *t = p->task;
	p->committed = NULL;
	p->syncs = 0;
	if (committed) {
		pump_enter(p, PUMP_HANDLING);
		committed(t);
		return;
	}
	if (!p->options.handle) return;
	batch_refresh(p, c);
	if (p->msgs.count == 0) task_set_in_batch(t, false);
	size_t missing = consumer_pending_count(c) - p->msgs.count;
	if (diag_fault(t->stations->diag, FAULT_bug_pump_overtakes)) missing = 0;
	if (missing || p->msgs.count == 0) {
		if (!missing) task_note_progress(t);
		pump_pull(p, c, missing);
	} else if (stream_is_held(station_stream(task_station(t)))) {
		pump_resume(p, STREAM_HOLD_POLL_NS);
	} else if (pump_check_rights(p)) {
		pump_enter(p, PUMP_HANDLING);
		consumer_set_in_batch(c, true);
		p->options.handle(t, p, p->msgs.items, p->msgs.count);
	}
}

/* ---- for the handler ---- */

void pump_end(struct pump *p, size_t index, struct slice refusal)
{
	ASSERT(p->state == PUMP_HANDLING && index < p->msgs.count && !p->msgs.items[index].has_ended);
	p->msgs.items[index].has_ended = true;
	struct consumer *c = refusal.n ? pump_consumer(p) : NULL;
	if (c) consumer_end_owned(c, p->msgs.items[index].seq, refusal);
}

/* Returns the consumer, as pump_consumer does. */
static struct consumer *pump_acknowledge(struct pump *p)
{
	struct consumer *c = pump_consumer(p);
	for (size_t i = 0; c && i < p->msgs.count; i++)
		if (p->msgs.items[i].has_ended) consumer_end_owned(c, p->msgs.items[i].seq, SLICE_NULL);
	return c;
}

void pump_commit(struct pump *p, void (*then)(struct task *t))
{
	(void)pump_acknowledge(p);
	pump_enter(p, PUMP_COMMITTING);
	p->committed = then;
	pump_resume(p, 0);
}

/* The next pull does not wait for the acks: one commit then has them and the new deliveries. */
void pump_next(struct pump *p)
{
	struct consumer *c = pump_acknowledge(p);
	size_t kept = 0;
	if (c) consumer_set_in_batch(c, false);
	for (size_t i = 0; i < p->msgs.count; i++)
		if (!p->msgs.items[i].has_ended) p->msgs.items[kept++] = p->msgs.items[i];
	if (kept < p->msgs.count) task_note_progress(p->task);
	p->msgs.count = kept;
	if (kept > 0 || !c) {
		pump_commit(p, NULL);
		return;
	}
	batch_release(p);
	consumer_log_now(c);
	if (p->is_annotation_new) (void)pump_propose_annotation(p, c); /* else the next commit tries again */
	task_set_in_batch(p->task, false);
	pump_pull(p, c, 0);
}

struct slice pump_annotation(const struct pump *p) { return buf_slice(&p->annotation); }

void pump_set_annotation(struct pump *p, struct slice annotation)
{
	p->is_annotation_new |= !slice_eq(buf_slice(&p->annotation), annotation);
	buf_clear(&p->annotation);
	buf_append_slice(&p->annotation, annotation);
}

/* ---- life ---- */

static void pump_print_request(
	struct buf *b, struct slice stream, const struct pump_options *o, struct slice description)
{
	json_begin(b);
	json_put_text(b, "stream_name", stream);
	json_begin_object(b, "config");
	json_put_text(b, "durable_name", o->consumer);
	json_put_text(b, "description", description);
	json_put_str(b, "ack_policy", "explicit");
	json_put_i64(b, "max_deliver", -1);
	json_put_str(b, "deliver_policy", o->start_seq ? "by_start_sequence" : o->start_ns ? "by_start_time" : "all");
	if (o->start_seq) json_put_u64(b, "opt_start_seq", o->start_seq);
	if (o->start_ns && !o->start_seq) json_put_time(b, "opt_start_time", o->start_ns);
	if (o->filter.n) json_put_text(b, "filter_subject", o->filter);
	json_end_object(b);
	json_end_object(b);
}

bool pump_could_open(const struct tasks *tasks, const struct catalogue *catalogue, struct station *s,
	const struct pump_options *options, struct js_error *e)
{
	struct buf body = { 0 };
	pump_print_request(&body, station_stream_name(s), options, SLICE_NULL);
	const bool could = consumers_could_own(station_consumers(s), options->consumer, buf_slice(&body), e);
	buf_deinit(&body);
	return could || pumps_have_left_over(tasks, catalogue, s);
}

static void pump_create(struct pump *p, struct station *s)
{
	const struct pump_options *o = &p->options;
	struct buf body = { 0 }, record = { 0 }, description = { 0 };
	buf_printf(&description, "%s %.*s", p->task->kind->object_kind, SLICE_FMT(p->task->name));
	pump_print_request(&body, p->task->stream, o, buf_slice(&description));
	buf_deinit(&description);
	pump_print_record(p, &record);
	struct pump_wait *w = pump_wait_new(p);
	w->create.annotation = buf_slice(&record);
	consumers_create(
		station_consumers(s), CONSUMER_VIA_NAMED, o->consumer, SLICE_NULL, buf_slice(&body), &w->create);
	station_mark_dirty(s);
	buf_deinit(&body);
	buf_deinit(&record);
}

/* Everything that an earlier pump of this leader has proposed is applied by now. */
static void pump_open(struct pump *p, struct station *s)
{
	struct consumer *c = consumers_find(station_consumers(s), p->options.consumer);
	struct pump_record stored;
	bool is_owned = c && pump_record_parse(consumer_annotation(c), &stored);
	if (!pump_check_rights(p)) return;
	if (is_owned && tasks_are_behind(p->task->tasks, stored.catalogue_index)) {
		pump_resume(p, RETRY_NS);
	} else if (is_owned ? stored.epoch == p->options.epoch : c && consumer_awaits_pump(c)) {
		pump_set_annotation(p, pump_annotation_of(c));
		p->is_annotation_new = false;
		consumer_claim(c, &p->reader->sink);
		pump_enter(p, PUMP_PULLING);
		pump_commit(p, NULL);
	} else if (c) {
		consumer_propose_removal(c);
		pump_resume(p, RETRY_NS);
	} else {
		pump_create(p, s);
	}
}

/* On a node that has stopped to lead it does nothing, and the task ends soon. */
static void pump_on_timer(struct io_timer *timer)
{
	struct pump *p = CONTAINER_OF(timer, struct pump, timer);
	struct station *s = task_station(p->task);
	struct consumer *c = pump_consumer(p);
	if (!s) return;
	ASSERT(p->state == PUMP_OPENING || p->state == PUMP_COMMITTING);
	if (p->state == PUMP_OPENING)
		pump_open(p, s);
	else if (!c)
		task_pause(p->task, "its group %s was deleted", buf_str(&p->consumer));
	else if (pump_is_committed(p, c))
		pump_on_committed(p, c);
}

struct pump *pump_new(struct task *t, const struct pump_options *options)
{
	ASSERT(task_station(t) && options->consumer.n > 0);
	struct pump *p = NEW(struct pump);
	*p = (struct pump) { .task = t,
		.reader = &t->client,
		.options = *options,
		.pull = { .on_msg = pump_on_msg, .on_end = pump_on_pull_end },
		.timer.fire = pump_on_timer };
	if (station_is_inbox(task_station(t))) {
		local_open_as_server(&p->server, t->stations->locals, t->client.account);
		p->reader = &p->server;
	}
	buf_append_slice(&p->consumer, options->consumer);
	buf_append_slice(&p->filter, options->filter);
	p->options.consumer = slice_of_str(buf_str(&p->consumer));
	p->options.filter = buf_slice(&p->filter);
	arena_init(&p->texts, 0);
	++*tasks_pump_count(t->tasks);
	pump_sync(p);
	return p;
}

void pump_free(struct pump *p)
{
	if (!p) return;
	const struct station *s = stations_find(p->task->stations, p->task->account, p->task->stream);
	struct consumer *c = s ? consumers_find(station_consumers(s), p->options.consumer) : NULL;
	if (c) consumer_set_in_batch(c, false);
	local_close(&p->server);
	ASSERT(!local_sub_is_active(&p->pull)); /* the task's client is closed */
	io_timer_stop(p->task->stations->io, &p->timer);
	if (p->wait) p->wait->pump = NULL;
	--*tasks_pump_count(p->task->tasks);
	batch_release(p);
	arena_deinit(&p->texts);
	buf_deinit(&p->consumer);
	buf_deinit(&p->filter);
	buf_deinit(&p->annotation);
	array_deinit(&p->msgs);
	mem_free(p);
}
