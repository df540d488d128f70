/* SPDX-License-Identifier: Apache-2.0 */
/* Estimates the memory of a stream's state from its counts, and decides whether it may grow. The estimates only tell large
 * indexes from small ones: whether a node is full is measured. */
#include "thebes/stream/memory.h"

#include "stream_internal.h"

/* With their parts of hash tables and trees. */
enum { SUBJECT_COST_BYTES = 48, KEPT_COST_BYTES = 24, DUPLICATE_COST_BYTES = 36, DEAD_LETTER_COST_BYTES = 250 };
enum { SMALL_INDEX_LIMIT_PARTS = 100 };
#define FULL_DISK_CONSUMERS_BYTES_MAX MIB /* of memory; they take less in the state store */
/* So many may be added in a shortage: holding back the failed messages of a group may take as much memory. */
enum { FEW_DEAD_LETTERS = 1000 };
enum { DUPLICATE_BLOCKS_PER_CALL_MAX = 1000 };

/* ---- estimates ---- */

static uint64_t machine_subjects_bytes(const struct machine *m)
{
	const struct subject_table *table = &m->subjects.table;
	const uint64_t later_msgs = m->seqs.live - u64_min(m->seqs.live, table->count);
	const uint64_t block_subjects = u64_min(m->seqs.live, (uint64_t)m->seqs.count * table->count);

	return (uint64_t)table->count * SUBJECT_COST_BYTES + table->name_bytes +
	       (machine_keeps(m) ? later_msgs * KEPT_COST_BYTES : 0) + m->seqs.count * sizeof(struct seq_block) +
	       block_subjects * sizeof(struct seq_block_subject);
}

struct stream_memory stream_memory(const struct stream *s)
{
	const struct machine *m = &s->machine;
	return (struct stream_memory) {
		.subjects = machine_subjects_bytes(m),
		.duplicates = (m->ids.count + m->payloads.count) * DUPLICATE_COST_BYTES,
		.dead_letters = m->dead_letters.state.count * DEAD_LETTER_COST_BYTES + m->dead_letters.text_bytes,
		.consumers =
			m->consumers && m->consumers->memory_bytes ? m->consumers->memory_bytes(m->consumers_arg) : 0,
		.timers = (m->expiries.count + m->schedules.count + m->delayed.count) * sizeof(struct expiry),
		.jobs = machine_job_bytes(m),
	};
}

uint64_t stream_memory_bytes(const struct stream *s)
{
	const struct stream_memory m = stream_memory(s);
	return m.subjects + m.duplicates + m.dead_letters + m.consumers + m.timers + m.jobs;
}

uint64_t stream_state_bytes(const struct stream *s)
{
	const struct machine *m = &s->machine;
	return stream_memory_bytes(s) +
	       (m->consumers && m->consumers->row_bytes ? m->consumers->row_bytes(m->consumers_arg) : 0);
}

bool stream_is_unloaded(const struct stream *s) { return s->is_unloaded; }

/* ---- admission ---- */

bool memory_shortage_refuse(struct memory_shortage shortage, struct js_error *e)
{
	ASSERT(shortage.pressure != MEMORY_NORMAL);
	return js_error_set(e, JS_INSUFFICIENT_RESOURCES,
		"the memory of node %s is full. If `thebes doctor` lists streams of yours, purge or delete them; "
		"otherwise ask the operator for memory",
		shortage.node_name);
}

static struct memory_shortage stream_memory_shortage(const struct stream *s)
{
	if (!s->group || !raft_is_memory_short(s->options.groups))
		return (struct memory_shortage) { MEMORY_NORMAL, NULL };
	return group_memory_shortage(s->group);
}

static bool stream_index_is_small(const struct stream *s, uint64_t index_bytes)
{
	const struct memory_use *use = s->options.groups->options.memory;
	return index_bytes <= (use ? use->limit_bytes / SMALL_INDEX_LIMIT_PARTS : 0);
}

bool stream_index_may_grow(const struct stream *s, uint64_t index_bytes, struct js_error *e)
{
	const struct memory_shortage shortage = stream_memory_shortage(s);
	if (shortage.pressure == MEMORY_NORMAL) return true;
	if (shortage.pressure == MEMORY_FULL && stream_index_is_small(s, index_bytes)) return true;
	return e && memory_shortage_refuse(shortage, e);
}

bool stream_may_grow(const struct stream *s, struct js_error *e)
{
	return !raft_is_memory_short(s->options.groups) || stream_index_may_grow(s, stream_memory_bytes(s), e);
}

/* Operators and workers need consumers at any pressure, so only many or large ones are refused. The log admits their
 * records like acks, so they would use up the disk space that is kept for those (S16). */
bool stream_consumers_may_grow(const struct stream *s, struct js_error *e)
{
	const uint64_t bytes = stream_memory(s).consumers;
	if (bytes > FULL_DISK_CONSUMERS_BYTES_MAX && s->group && group_lacks_space(s->group))
		return js_error_set(e, JS_STORAGE_RESOURCES, NULL);

	const struct memory_shortage shortage = stream_memory_shortage(s);
	return shortage.pressure == MEMORY_NORMAL || stream_index_is_small(s, bytes) ||
	       memory_shortage_refuse(shortage, e);
}

/* Only the dead letters themselves count, so that a large queue can be drained although some of its jobs fail. */
bool stream_lacks_dead_letter_memory(const struct stream *s)
{
	return s->machine.dead_letters.state.count >= s->dead_letters_before_shortage + FEW_DEAD_LETTERS &&
	       !stream_index_may_grow(s, stream_memory(s).dead_letters, NULL);
}

/* ---- duplicate windows ---- */

static size_t dedup_ended_block_count(const struct dedup *d, int64_t before_ns)
{
	const size_t count_max = size_min(d->block_count, DUPLICATE_BLOCKS_PER_CALL_MAX);
	size_t count = 0;
	while (count < count_max && dedup_block_has_ended(&d->blocks[d->at + count], before_ns)) count++;
	return count;
}

/* Applying any record frees one block of each window, by the leader's clock. */
void stream_expire_duplicates(struct stream *s)
{
	if (!s->leading) return;
	const struct machine *m = &s->machine;
	const int64_t now_ns = io_wall_ns(s->options.io);
	const size_t count = size_max(dedup_ended_block_count(&m->ids, now_ns - m->config.duplicate_window_ns),
		dedup_ended_block_count(&m->payloads, now_ns - m->config.stages.dedup_content_ns));

	for (size_t i = 0; i < count; i++)
		if (stream_propose_consumer(s, SLICE_NULL, NULL) != OK) return;
}
