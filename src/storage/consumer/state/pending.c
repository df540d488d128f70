/* SPDX-License-Identifier: Apache-2.0 */
/* Pending messages of a consumer: delivered, and not acknowledged yet. Every replica charges their memory to the
 * account. Only a leader can limit it: it delivers no new messages while the account holds too much. */
#include "state/events.h"
#include "state/parts.h"
#include "state/state.h"

#include "thebes/base/error_text.h"
#include "thebes/consumer_pending.h"
#include "thebes/consumer_trash.h"

enum {
	/* With the allocator's header, the slot in the map, and the row in a capture. */
	PENDING_MEMORY_BYTES = sizeof(struct pending) + 96,
	PENDING_STORED_BYTES = 2 * PENDING_ROW_BYTES, /* with the row of a failure, but without its reason */
};

/* ---- memory ---- */

void consumer_charge(struct consumer *c, size_t bytes)
{
	struct account *account = c->set->account;
	if (account) account->pending_consumer_count += bytes && c->pending.bytes == 0;
	c->pending.bytes += bytes;
	if (account) mem_quota_charge_lasting(&account->memory, bytes);
}

bool consumer_has_room(const struct consumer *c, size_t bytes)
{
	struct account *account = c->set->account;
	if (!account) return true;
	if (!mem_quota_charge(&account->memory, bytes)) return false;
	mem_quota_release(&account->memory, bytes);
	return true;
}

void consumer_release(struct consumer *c, size_t bytes)
{
	struct account *account = c->set->account;
	ASSERT(bytes <= c->pending.bytes);
	c->pending.bytes -= bytes;
	if (account) account->pending_consumer_count -= bytes && c->pending.bytes == 0;
	if (account) mem_quota_release_lasting(&account->memory, bytes);
}

void consumer_resize_rows(struct consumer *c, uint64_t before_bytes, uint64_t after_bytes)
{
	ASSERT(before_bytes <= c->pending.row_bytes && c->pending.row_bytes <= c->set->row_bytes);
	c->pending.row_bytes += after_bytes - before_bytes;
	c->set->row_bytes += after_bytes - before_bytes;
}

size_t pending_completion_bytes(const struct pending *p)
{
	const struct completion *k = p->completion;
	return k ? sizeof *k + k->id_n + k->name_n + k->result_n : 0;
}

void pending_set_subject(struct pending *p, struct slice subject)
{
	ASSERT(!p->subject);
	p->subject_n = (uint16_t)subject.n;
	p->subject = mem_dup(subject.p, subject.n);
	consumer_charge(p->consumer, p->subject_n);
}

void pending_set_reason(struct pending *p, struct slice reason, size_t bytes_max)
{
	struct buf kept = { 0 };
	ASSERT(bytes_max <= DEAD_REASON_BYTES_MAX);
	error_text_fit(&kept, reason, bytes_max);
	consumer_resize_rows(p->consumer, p->reason_n, kept.n);
	mem_free(p->reason);
	p->reason = kept.n ? mem_dup(kept.p, kept.n) : NULL;
	consumer_release(p->consumer, p->reason_n);
	p->reason_n = (uint16_t)kept.n;
	buf_deinit(&kept);
	consumer_charge(p->consumer, p->reason_n);
}

/* ---- room among the dead letters ---- */

void pending_take_room(struct pending *p)
{
	struct consumer *c = p->consumer;
	if (p->takes_room || c->config.is_local || consumer_dead_letter(c, p->sseq)) return;
	p->takes_room = true;
	c->pending.failing_count++;
	c->set->failing_count++;
}

void pending_release_room(struct pending *p)
{
	struct consumer *c = p->consumer;
	if (!p->takes_room) return;
	ASSERT(c->pending.failing_count > 0 && c->set->failing_count >= c->pending.failing_count);
	p->takes_room = false;
	c->pending.failing_count--;
	c->set->failing_count--;
}

/* ---- the set of pending messages ---- */

struct pending *pending_find(const struct consumer *c, uint64_t sseq) { return pending_map_get(&c->pending.map, sseq); }

size_t consumer_pending_count(const struct consumer *c) { return c->pending.map.count; }
bool consumer_is_pending(const struct consumer *c, uint64_t seq) { return pending_find(c, seq) != NULL; }

bool consumers_are_ending_job(struct consumers *consumers, uint64_t seq)
{
	LIST_EACH (node, &consumers->by_id) {
		const struct pending *p = pending_find(CONTAINER_OF(node, struct consumer, link_by_id), seq);
		if (p && pending_is_ending(p)) return true;
	}
	return false;
}

static uint64_t pending_seq_at(struct list *node) { return CONTAINER_OF(node, struct pending, link_by_seq)->sseq; }

const struct seq_set *pending_index(struct consumer *c)
{
	if (c->pending.index.count == 0)
		LIST_EACH (node, &c->pending.by_seq) seq_set_add(&c->pending.index, pending_seq_at(node));
	return &c->pending.index;
}

uint64_t consumer_pending_text_bytes(const struct consumer *c)
{
	return c->pending.bytes - c->pending.map.count * PENDING_MEMORY_BYTES;
}

/* Sequences mostly ascend. Resent dead letters, priorities and keys add them anywhere, and need an index. */
static void pending_insert(struct consumer *c, struct pending *p)
{
	struct list *head = &c->pending.by_seq, *before = head;
	struct seq_set *index = &c->pending.index;
	if (!list_is_empty(head) && pending_seq_at(head->prev) > p->sseq) before = head->next;
	if (before != head && pending_seq_at(before) < p->sseq) {
		(void)pending_index(c);
		ASSERT(index->count + 1 == c->pending.map.count);
		before = &pending_find(c, seq_set_next(index, p->sseq))->link_by_seq;
		ASSERT(pending_seq_at(before->prev) < p->sseq && p->sseq < pending_seq_at(before));
	}
	if (index->count) seq_set_add(index, p->sseq);
	list_insert_before(before, &p->link_by_seq);
}

struct pending *pending_add(struct consumer *c, uint64_t sseq, uint64_t cseq, uint32_t count, int64_t time_ns)
{
	struct consumer_trash *trash = c->set->trash;
	struct pending *p = trash ? pool_get(&trash->spare) : NEW(struct pending);
	p->is_pooled = trash != NULL;
	p->consumer = c;
	p->sseq = sseq;
	p->cseq = cseq;
	p->time_ns = time_ns;
	p->first_time_ns = count ? time_ns : 0;
	pending_status_init(p, count);
	p->is_resent = consumer_is_resent(c, sseq);
	c->pending.resent_count += p->is_resent;
	pending_map_add(&c->pending.map, p);
	pending_insert(c, p);
	consumer_charge(c, PENDING_MEMORY_BYTES);
	consumer_resize_rows(c, 0, PENDING_STORED_BYTES);
	pending_on_added(p);
	return p;
}

static bool has_off_filter(const struct consumer *c)
{
	if (list_is_empty(&c->pending.by_seq)) return false;
	const struct pending *first = CONTAINER_OF(c->pending.by_seq.next, struct pending, link_by_seq);
	return first->sseq <= c->pending.off_filter_max_seq;
}

void pending_mark_off_filter(struct consumer *c, uint64_t sseq)
{
	c->pending.off_filter_max_seq = u64_max(c->pending.off_filter_max_seq, sseq);
	if (has_off_filter(c) && !list_is_linked(&c->link_by_off_filter))
		list_push_back(&c->set->off_filter, &c->link_by_off_filter);
}

void pending_free(struct pending *p)
{
	struct consumer *c = p->consumer;
	if (p->logged) consumer_note_change(c, p->sseq);
	pending_map_remove(&c->pending.map, p);
	if (c->pending.index.count) seq_set_remove(&c->pending.index, p->sseq);
	list_remove(&p->link_by_seq);
	if (list_is_linked(&c->link_by_off_filter) && !has_off_filter(c)) list_remove(&c->link_by_off_filter);
	list_remove_if_linked(&p->link_by_log);
	pending_on_removed(p);
	pending_status_deinit(p);
	list_remove_if_linked(&p->link_by_silence);
	ASSERT(!p->is_resent || c->pending.resent_count > 0);
	pending_release_room(p);
	c->pending.resent_count -= p->is_resent;
	consumer_release(c, (size_t)PENDING_MEMORY_BYTES + p->subject_n + p->reason_n +
				    (p->completion ? pending_completion_bytes(p) : 0));
	if (p->progress) consumer_release(c, pending_progress_bytes(p));
	consumer_resize_rows(c, (uint64_t)PENDING_STORED_BYTES + p->reason_n, 0);
	pending_free_unlinked(p, c->set->trash);
}

void pending_free_unlinked(struct pending *p, struct consumer_trash *trash)
{
	receiver_unref(p->receiver);
	if (p->reason) mem_free(p->reason);
	if (p->trace) mem_free(p->trace);
	if (p->completion) mem_free(p->completion);
	if (p->progress) mem_free(p->progress);
	if (p->subject) mem_free(p->subject);
	if (p->is_pooled)
		pool_put(&trash->spare, p);
	else
		mem_free(p);
}

/* ---- the end of a row ---- */

struct pending_note pending_note_of(const struct pending *p)
{
	return (struct pending_note) { p->due_ns, p->phase, pending_last_error(p), p->excused_count };
}

void pending_set_note(struct pending *p, const struct pending_note *note)
{
	const bool forgets_phase = diag_fault(p->consumer->set->diag, FAULT_bug_failure_not_replayed);
	p->due_ns = note->due_ns;
	if (note->reason.n || p->reason) pending_set_reason(p, note->reason, DEAD_REASON_BYTES_MAX);
	p->excused_count = note->excused_count;
	pending_set_phase(p, forgets_phase ? DELIVERY_RUNNING : note->phase);
}

uint32_t pending_note_append(struct buf *b, struct pending_note note, int64_t since_ns, size_t row_bytes)
{
	const uint64_t left_ns = note.due_ns > since_ns ? (uint64_t)note.due_ns - (uint64_t)since_ns : 0;
	const uint64_t ms = note.due_ns ? u64_max(left_ns / NS_PER_MS + (left_ns % NS_PER_MS != 0), 1) : 0;
	const bool is_plain =
		ms <= UINT32_MAX && note.phase == DELIVERY_RUNNING && note.reason.n == 0 && !note.excused_count;
	ASSERT(note.reason.n <= DEAD_REASON_BYTES_MAX);
	buf_append_le32(b, (uint32_t)u64_min(ms, UINT32_MAX));
	if (is_plain) return 1;

	const size_t added = 1 + (note.reason.n + row_bytes - 1) / row_bytes;
	uint8_t *row = memset(buf_reserve(b, added * row_bytes), 0, added * row_bytes);
	le64_put(row + 8, ms);
	le16_put(row + 16, (uint16_t)note.reason.n);
	row[18] = (uint8_t)note.phase;
	le32_put(row + 20, note.excused_count);
	if (note.reason.n) memcpy(row + row_bytes, note.reason.p, note.reason.n);
	b->n += added * row_bytes;
	return (uint32_t)(1 + added);
}

uint32_t pending_note_take(
	struct slice *rows, size_t count, size_t row_bytes, int64_t since_ns, struct pending_note *out)
{
	ASSERT(count > 0 && rows->n >= row_bytes);
	const uint8_t *next = rows->p + row_bytes;
	count = size_min(count, rows->n / row_bytes);
	const bool has_note = count > 1 && le64_get(next) == 0;
	const uint64_t ms = has_note ? le64_get(next + 8) : le32_get(next - 4);
	const int64_t delay_ns = (int64_t)MILLIS(u64_min(ms, INT64_MAX / NS_PER_MS));
	size_t taken = 1;
	*out = (struct pending_note) { 0 };
	out->due_ns = ms == 0 ? 0 : since_ns > INT64_MAX - delay_ns ? INT64_MAX : since_ns + delay_ns;
	if (has_note) {
		out->reason = slice_of(next + row_bytes, size_min(le16_get(next + 16), (count - 2) * row_bytes));
		if (next[18] < DELIVERY_PHASE_COUNT) out->phase = (enum pending_phase)next[18];
		out->excused_count = le32_get(next + 20);
		taken = 2 + (out->reason.n + row_bytes - 1) / row_bytes;
	}
	*rows = slice_from(*rows, taken * row_bytes);
	return (uint32_t)taken;
}
