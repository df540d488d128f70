/* SPDX-License-Identifier: Apache-2.0 */
/* The queue of a node. Its oldest entries become a batch, which is sent again until the leader confirms it. */
#include "audit_internal.h"

#include "thebes/api.h"
#include "thebes/json_writer.h"

#define BATCH_PAUSE_NS MILLIS(10) /* so that a series of changes shares its syncs */
#define RESEND_NS SECONDS(1)
#define CLOSE_NS SECONDS(1)
enum { BATCH_BYTES = AUDIT_PAGE_BYTES / 2, BATCH_LOOKAHEAD = 256, NAME_BYTES_MAX = 256 };

struct queued_entry {
	struct list link;
	enum audit_section section;
	uint64_t count;
	struct buf account, members; /* members: the JSON object without `count` and its last brace */
};

/* ---- entries ---- */

/* Control characters become text, so no reader of the log has to escape them. */
static void entry_put_text(struct buf *b, const char *key, struct slice text, size_t bytes_max)
{
	struct buf clean = { 0 };
	if (text.n == 0) return;
	buf_append_clean(&clean, slice_first(text, bytes_max + 1));
	if (clean.n > bytes_max) {
		clean.n = bytes_max;
		buf_append_str(&clean, "...");
	}
	json_put_text(b, key, buf_slice(&clean));
	buf_deinit(&clean);
}

static struct queued_entry *entry_queue(struct audit *a, const struct audit_event *event)
{
	const struct lineage actor = lineage_decode(event->actor);
	struct queued_entry *entry = NEW(struct queued_entry);
	struct buf *b = &entry->members;
	entry->section = event->section;
	entry->count = event->count;
	buf_append_slice(&entry->account, event->account);
	json_begin(b);
	json_put_time(b, "time", io_wall_ns(a->parts.io));
	json_put_str(b, "action", event->action);
	json_put_str(b, "kind", event->kind);
	entry_put_text(b, "name", event->name, NAME_BYTES_MAX);
	if (event->partition) json_put_u64(b, "partition", event->partition);
	entry_put_text(b, "group", event->group, NAME_BYTES_MAX);
	entry_put_text(b, "details", event->details, AUDIT_DETAILS_BYTES_MAX);
	if (event->is_outcome_unknown) json_put_str(b, "outcome", "unknown");
	entry_put_text(b, "user", actor.user, NAME_BYTES_MAX);
	entry_put_text(b, "client", actor.client, NAME_BYTES_MAX);
	entry_put_text(b, "address", actor.address, NAME_BYTES_MAX);
	entry_put_text(b, "node", slice_of_str(a->parts.server_name), NAME_BYTES_MAX);
	list_push_back(&a->queue, &entry->link);
	a->queued_count++;
	return entry;
}

static void entry_free(struct audit *a, struct queued_entry *entry)
{
	ASSERT(a->queued_count > 0);
	if (a->loss == entry) a->loss = NULL;
	list_remove(&entry->link);
	a->queued_count--;
	buf_deinit(&entry->account);
	buf_deinit(&entry->members);
	mem_free(entry);
}

/* The gap is shown in the account of its first entry, which counts only its own. */
static void audit_note_loss(struct audit *a, struct slice account)
{
	diag_count(a->parts.diag, COUNTER_audit_entries_lost);
	if (!a->loss) {
		diag_line(a->parts.diag, DIAG_WARN,
			"audit: entries are lost, because the catalogue does not store them as fast as they come");
		a->loss =
			entry_queue(a, &(struct audit_event) { .account = account, .action = "lose", .kind = "audit" });
	}
	a->loss->count += slice_eq(account, buf_slice(&a->loss->account));
}

/* A flood in one section leaves space in the queue for the more important ones. */
void audit_record(struct audit *a, const struct audit_event *event)
{
	static const size_t eighths[AUDIT_SECTION_COUNT] = {
		[AUDIT_SETUP] = 8, [AUDIT_USE] = 7, [AUDIT_OTHERS_SETUP] = 6, [AUDIT_OTHERS_USE] = 5, [AUDIT_LOGINS] = 4
	};
	ASSERT(event->section < AUDIT_SECTION_COUNT && event->account.n && event->action && event->kind);
	if (!a || a->phase == AUDIT_CLOSED) return;
	if (a->queued_count < AUDIT_QUEUE_MAX / 8 * eighths[event->section])
		(void)entry_queue(a, event);
	else
		audit_note_loss(a, event->account);
	if (!io_timer_is_armed(&a->timer)) io_timer_start(a->parts.io, &a->timer, 0);
}

/* ---- batches ---- */

static void batch_add_entry(struct audit *a, struct queued_entry *entry)
{
	json_put_raw(&a->entries, NULL, buf_slice(&entry->members));
	if (entry->count) json_put_u64(&a->entries, "count", entry->count);
	json_end_object(&a->entries);
	a->batch_count++;
	entry_free(a, entry);
}

/* Keeps the order of the entries of an account. */
static void batch_fill(struct audit *a)
{
	const struct queued_entry *first = CONTAINER_OF(a->queue.next, struct queued_entry, link);
	enum audit_section section = first->section;
	unsigned seen = 0;
	buf_clear(&a->account);
	buf_append_slice(&a->account, buf_slice(&first->account));
	buf_append_byte(&a->entries, '[');
	a->batch_count = 0;
	LIST_EACH_SAFE (node, &a->queue) {
		struct queued_entry *entry = CONTAINER_OF(node, struct queued_entry, link);
		if (seen++ == BATCH_LOOKAHEAD) break;
		if (!slice_eq(buf_slice(&entry->account), buf_slice(&a->account))) continue;
		if (entry->section != section || (a->batch_count && a->entries.n + entry->members.n > BATCH_BYTES))
			break;
		batch_add_entry(a, entry);
	}
	json_end_array(&a->entries);
	a->batch = (struct audit_batch) { .account = buf_slice(&a->account),
		.section = section,
		.sender = a->batch.sender,
		.number = a->batch.number + 1,
		.entries = buf_slice(&a->entries) };
}

static bool audit_is_idle(const struct audit *a) { return a->entries.n == 0 && list_is_empty(&a->queue); }

static void audit_end(struct audit *a)
{
	a->phase = AUDIT_CLOSED;
	io_timer_stop(a->parts.io, &a->timer);
	io_timer_stop(a->parts.io, &a->close_timer);
}

static void audit_send(struct io_timer *t)
{
	struct audit *a = CONTAINER_OF(t, struct audit, timer);
	if (audit_is_idle(a)) return;
	a->batch.is_repeated = true;
	if (a->entries.n == 0) batch_fill(a);
	io_timer_start(a->parts.io, &a->timer, RESEND_NS);
	audit_writer_send(a, &a->batch);
}

void audit_on_answer(struct audit *a, uint64_t sender, uint64_t number, bool is_stored)
{
	if (a->phase == AUDIT_CLOSED || a->entries.n == 0 || sender != a->batch.sender || number != a->batch.number)
		return;
	if (is_stored) {
		diag_add(a->parts.diag, COUNTER_audit_entries, a->batch_count);
		buf_clear(&a->entries);
		io_timer_start(a->parts.io, &a->timer, list_is_empty(&a->queue) ? BATCH_PAUSE_NS : 0);
	}
	if (a->phase == AUDIT_CLOSING && (!is_stored || audit_is_idle(a))) audit_end(a);
}

bool audit_flush(struct audit *a)
{
	audit_logins_record(a);
	return audit_is_idle(a);
}

/* ---- life ---- */

static void audit_give_up(struct io_timer *t) { audit_end(CONTAINER_OF(t, struct audit, close_timer)); }

struct audit *audit_new(const struct audit_parts *parts)
{
	struct audit *a = NEW(struct audit);
	a->parts = *parts;
	a->batch.sender = io_random_u64(parts->io);
	a->timer.fire = audit_send;
	a->close_timer.fire = audit_give_up;
	list_init(&a->queue);
	audit_logins_init(a);
	audit_writer_init(a);
	return a;
}

/* In a cluster the routes close at the same moment, so there is nothing to wait for. */
void audit_close(struct audit *a)
{
	if (a->phase != AUDIT_OPEN) return;
	bool is_idle = audit_flush(a);
	audit_logins_deinit(a);
	if (is_idle || a->parts.relay) {
		audit_end(a);
		return;
	}
	a->phase = AUDIT_CLOSING;
	io_timer_start(a->parts.io, &a->close_timer, CLOSE_NS);
}

bool audit_is_closed(const struct audit *a) { return a->phase == AUDIT_CLOSED; }

void audit_free(struct audit *a)
{
	if (!a) return;
	audit_end(a);
	audit_logins_deinit(a);
	audit_writer_deinit(a);
	LIST_EACH_SAFE (node, &a->queue) entry_free(a, CONTAINER_OF(node, struct queued_entry, link));
	buf_deinit(&a->account);
	buf_deinit(&a->entries);
	mem_free(a);
}

static const struct api_key audit_api_key = { "audit" };
void audit_attach(struct audit *audit, struct api *api) { api_attach(api, &audit_api_key, audit); }
struct audit *audit_of_api(const struct api *api) { return api_attached(api, &audit_api_key); }
