/* SPDX-License-Identifier: Apache-2.0 */
/* state_space — see state_space.h. */
#include "log_internal.h"

enum {
	/* A file is written again at so many times its needed size. One whose pages all change in each checkpoint has three
	 * times that size, because LMDB uses a page again two commits later. */
	SPARSE_TIMES = 4,
	SPARSE_TIMES_LOW_SPACE = 2,
	GROWTH_TIMES = 4, /* two files, whose pages may be half empty */
	LOOK_S = 5,
};

static bool state_is_large(const struct log *l)
{
	return l->state_space.used.file_bytes >= l->options.state_large_bytes;
}

static bool state_file_is_sparse(const struct log *l, unsigned which, struct state_size size)
{
	const uint64_t times = space_is_low(l) ? SPARSE_TIMES_LOW_SPACE : SPARSE_TIMES;
	if (l->state_space.fresh_files >> which & 1) return false;
	return size.file_bytes >= times * size.needed_bytes &&
	       size.file_bytes - size.needed_bytes >= l->options.state_large_bytes;
}

/* A copy that cannot be completed would only take the room of others. */
static bool state_space_fits_copy(const struct log *l)
{
	const struct state_space *s = &l->state_space;
	if (!s->lacks_copy || !state_is_large(l)) return true;
	return !s->lacks_room && (!l->space.is_known || l->space.free_bytes >= s->used.needed_bytes);
}

enum state_job state_space_next_job(struct log *l)
{
	const struct state_copy *c = &l->state_copy;
	struct state_space *s = &l->state_space;
	s->used = l->state->ops->size(l->state);
	s->copy = c->store ? c->store->ops->size(c->store) : (struct state_size) { 0 };
	if (!c->store) return state_space_fits_copy(l) ? STATE_JOB_ATTACH : STATE_JOB_NONE;
	if (state_file_is_sparse(l, !c->used, s->copy)) return STATE_JOB_SHRINK_COPY;
	if (state_file_is_sparse(l, c->used, s->used)) return STATE_JOB_SHRINK_USED;
	return s->lacks_room && state_is_large(l) ? STATE_JOB_GIVE_UP_COPY : STATE_JOB_NONE;
}

void log_note_state_size(struct log *l, uint64_t before_bytes, uint64_t after_bytes)
{
	const uint64_t sum = l->state_space.new_bytes + after_bytes;
	l->state_space.new_bytes = sum - u64_min(sum, before_bytes);
}

void state_space_checkpoint_begins(struct log *l)
{
	l->state_space.captured_bytes += l->state_space.new_bytes;
	l->state_space.new_bytes = 0;
}

void state_space_committed(struct log *l, enum err e)
{
	l->state_space.lacks_room = e == ERR_NO_SPACE;
	if (e != OK) return;
	l->state_space.fresh_files = 0;
	l->state_space.captured_bytes = 0;
}

uint64_t state_space_growth_bytes(const struct log *l)
{
	const uint64_t bytes = (l->state_space.new_bytes + l->state_space.captured_bytes) * GROWTH_TIMES;
	return bytes >= l->options.state_large_bytes ? bytes : 0;
}

uint64_t state_space_kept_bytes(const struct log *l)
{
	const struct state_space *s = &l->state_space;
	return state_is_large(l) ? s->used.needed_bytes * (2 + s->lacks_copy) : 0;
}

bool state_space_awaits_commit(const struct log *l) { return l->state_space.lacks_room && l->state_space.lacks_copy; }

static bool state_has_deleted_group(const struct log *l)
{
	LIST_EACH (node, &l->checkpoints.pending_unlinks)
		if (CONTAINER_OF(node, struct pending_unlink, link)->needs_drop) return true;
	return false;
}

/* While space is low, only requests that free space reach the journal. */
void state_space_request_checkpoint(struct log *l)
{
	struct state_space *s = &l->state_space;
	if (!state_is_large(l) && !state_space_growth_bytes(l)) return;
	if (l->is_closing || l->checkpoints.is_stopped || io_now_ns(l->io) < s->look_ns) return;
	s->look_ns = io_now_ns(l->io) + SECONDS(LOOK_S);
	const bool has_applied = l->uncheckpointed_bytes > l->unapplied_bytes;
	if ((space_is_low(l) && has_applied) || state_has_deleted_group(l)) log_checkpoint_now(l, NULL);
}

uint64_t log_state_bytes(const struct log *l)
{
	return l->state_space.used.file_bytes + l->state_space.copy.file_bytes;
}
