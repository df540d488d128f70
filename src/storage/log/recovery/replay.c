/* SPDX-License-Identifier: Apache-2.0 */
/* replay — reads the needed slots, block by block in the order in which they were written, and distinguishes torn
 * blocks from damaged ones (S6).
 *
 *   scan: head of every slot -> newest use; its table and last CHECKPOINT -> oldest use that is needed
 *   run:    use by use, block by block: good -> its frames are applied (replay_entries.c)
 *                                       bad, nothing valid after it -> torn: the journal ends there
 *                                       bad, something valid after it -> damage: groups doubted, readable entries kept
 *
 * Only one block is in flight at a time. A valid head after a bad block therefore proves that the bad block was once
 * durable. Blocking; runs before the event loop. */
#include <stdio.h>

#include "recovery/replay.h"

enum { WINDOW_BYTES_MIN = 64 * 1024, WINDOW_BYTES = 1024 * 1024, SEARCH_BLANK_BYTES = 8 * 1024 * 1024 };
/* On AMD Zen 3 the kernel copies a file five times slower to an address 16 bytes after a page, which malloc returns. */
enum { WINDOW_ALIGN = 64 };

/* ---- bytes of a slot ---- */

static uint32_t slot_of(const struct replay *r, uint64_t use)
{
	ASSERT(r->log->journal.slot_count > 0);
	return (uint32_t)((use - 1) % r->log->journal.slot_count);
}

/* Reads n bytes of a slot. A sector that cannot be read in two attempts is damage: it is replaced by zeroes, and its
 * position is recorded, because it must not be taken for the end of the journal. Other errors, such as ERR_CRASHED,
 * are not damage and end the start. */
static size_t slot_read(struct replay *r, uint64_t use, uint64_t at, uint8_t *p, size_t n)
{
	struct io_file *file = r->log->journal.slots[slot_of(r, use)].file;
	size_t got = 0;
	enum err e = file ? io_file_read(file, at, p, n, &got) : OK;
	if (e == OK) memset(p + got, 0, n - got); /* after the end of a short slot */
	if (e == OK) return n;
	memset(p, 0, n); /* the buffer may contain an old block */
	for (size_t k = 0; k < n && (e == OK || e == ERR_IO); k += BLOCK_ALIGN) {
		size_t piece = size_min(BLOCK_ALIGN, n - k);
		e = io_file_read(file, at + k, p + k, piece, &got);
		if (e != ERR_IO) continue;
		memset(p + k, 0, piece);
		r->unreadable_pos = journal_pos(r->log, use, at + k);
	}
	if (e != OK && e != ERR_IO) r->error = e;
	return n;
}

/* Returns n bytes at `at` of the slot that holds `use`, or fewer at the end of the slot. The bytes are valid until
 * the next call. */
static struct slice slot_bytes(struct replay *r, uint64_t use, uint64_t at, uint64_t n)
{
	uint32_t k = slot_of(r, use);
	struct io_file *file = r->log->journal.slots[k].file;
	/* The limit is not data_end: a file system may store zeroes at the end of a block as a hole. */
	uint64_t end = r->log->journal.slot_bytes;
	if (at >= end) return SLICE_NULL;
	n = u64_min(n, end - at);
	bool is_inside = r->file == file && at >= r->window_at && at + n <= r->window_at + r->window.n;
	if (!is_inside) {
		/* A read that continues at the window is probably sequential and gets a large window. A read of a
		 * single head gets a small one. */
		bool goes_on = r->file == file && at >= r->window_at && at <= r->window_at + r->window.n;
		uint64_t want = u64_min(u64_max(n, goes_on ? WINDOW_BYTES : WINDOW_BYTES_MIN), end - at);
		uint8_t *p = buf_reserve(&r->window_memory, want + WINDOW_ALIGN);
		p += -(uintptr_t)p % WINDOW_ALIGN;
		r->window = slice_of(p, slot_read(r, use, at, p, want));
		r->window_at = at;
		r->file = file;
	}
	return slice_first(slice_from(r->window, at - r->window_at), n);
}

static struct block_key replay_key(const struct replay *r, uint64_t use)
{
	struct block_key k = r->log->key;
	k.use = use;
	return k;
}

/* Decodes the head of the block of `use` at `at`. Returns ERR_CORRUPT if there is no valid head. ERR_FORMAT ends the
 * start. */
static enum err head_at(struct replay *r, uint64_t use, uint64_t at, struct block_head *h)
{
	struct slice s = slot_bytes(r, use, at, BLOCK_HEAD_BYTES);
	if (s.n < BLOCK_HEAD_BYTES) return ERR_CORRUPT;
	struct block_key k = replay_key(r, use);
	enum err e = block_head_decode(&k, at, s.p, h);
	if (e == ERR_FORMAT && log_has_bug(r->log, FAULT_bug_s20_level_ignored)) e = OK;
	if (e == ERR_FORMAT) {
		r->error = e;
		(void)snprintf(r->why, sizeof r->why, "the journal is of format level %u, this binary knows %u",
			h->level, log_format_level_max());
	}
	if (e == OK && (h->use == 0 || block_bytes(h) > r->log->journal.slot_bytes - at)) e = ERR_CORRUPT;
	return e;
}

/* Returns the longest range of zeroes that a search skips. Zeroes may be the content of a block. A range longer than
 * two blocks is the part of a slot that was zeroed before its first use. */
static uint64_t search_blank_max(const struct replay *r)
{
	const struct log *l = r->log;
	return SEARCH_BLANK_BYTES + 2 * (l->options.entry_bytes_max + table_bytes(l->groups_count));
}

/* Finds the first valid head of `use` at or after `at` whose number is at least `number`. Returns false if there is
 * none. */
static bool head_search(
	struct replay *r, uint64_t use, uint64_t at, uint64_t number, uint64_t *found_at, struct block_head *h)
{
	uint64_t step = r->log->journal.align, blank = 0;
	uint64_t end = u64_min(r->slots[slot_of(r, use)].data_end, r->log->journal.slot_bytes);
	for (; at + BLOCK_HEAD_BYTES <= end && r->error == OK; at += step) {
		if (at % BLOCK_ALIGN == 0)
			blank = slice_is_zero(slot_bytes(r, use, at, BLOCK_ALIGN)) ? blank + BLOCK_ALIGN : 0;
		if (blank > search_blank_max(r)) return false;
		if (blank || head_at(r, use, at, h) != OK || h->number < number) continue;
		*found_at = at;
		return true;
	}
	return false;
}

/* ---- scan ---- */

static enum err scan_slots(struct replay *r)
{
	const struct journal *j = &r->log->journal;
	for (uint32_t k = 0; k < j->slot_count; k++) {
		struct slice s = slot_bytes(r, k + 1, 0, BLOCK_HEAD_BYTES);
		uint64_t use = s.n == BLOCK_HEAD_BYTES ? block_head_use(s.p) : 0;
		struct block_head h;
		if (use == 0 || use > UINT32_MAX || slot_of(r, use) != k) continue;
		if (head_at(r, use, 0, &h) == OK) r->slots[k].use = use;
		if (r->slots[k].use > r->newest) r->newest = r->slots[k].use;
	}
	return r->error;
}

/* Finds uses that are newer than the newest valid first block. A use whose first block is bad has begun if a later
 * block of it exists. */
static enum err scan_newer(struct replay *r)
{
	if (r->log->key.is_unseeded) return r->error; /* without a seed, a block is valid in any use */
	for (;;) {
		struct block_head h;
		uint64_t at;
		uint64_t next = r->newest + 1;
		if (r->slots[slot_of(r, next)].bytes == 0) break;
		if (!head_search(r, next, 0, 0, &at, &h)) break;
		r->newest = next;
		if (log_has_bug(r->log, FAULT_bug_s6_cut_damage)) break;
	}
	return r->error;
}

static bool block_is_good(struct replay *r, const struct block_head *h, struct slice *body, struct slice *lists)
{
	struct slice all = slot_bytes(r, h->use, h->offset, block_bytes(h));
	if (all.n < block_bytes(h)) return false;
	struct block_key k = replay_key(r, h->use);
	uint32_t seed = block_seed(&k, h->offset);
	*body = slice_first(slice_from(all, BLOCK_HEAD_BYTES), h->body_bytes);
	*lists = slice_first(slice_from(all, BLOCK_HEAD_BYTES + (size_t)h->body_bytes),
		block_list_bytes(h->groups_count) + block_list_bytes(h->previous_count));
	bool lists_ok = crc32c(seed, lists->p, lists->n) == h->crc_lists;
	if (!lists_ok) *lists = SLICE_NULL;
	return crc32c(seed, body->p, body->n) == h->crc_body && lists_ok;
}

static void scan_block(struct replay *r, const struct block_head *h)
{
	struct slice body, lists;
	if (!block_is_good(r, h, &body, &lists)) return;
	struct block_key k = replay_key(r, h->use);
	uint64_t at = h->offset + BLOCK_HEAD_BYTES;
	struct frame f;
	while (frame_next(&k, &body, &at, &f) == OK) {
		struct entry_head e;
		struct table_head t;
		if (entry_head_decode(f.entry, &e) != OK) continue;
		struct slice in = slice_first(slice_from(f.entry, ENTRY_HEAD_BYTES), e.body_bytes);
		struct checkpoint_record checkpoint_record;
		if (e.kind == ENTRY_CHECKPOINT && checkpoint_record_decode(in, &checkpoint_record) == OK)
			r->checkpoint_record = checkpoint_record;
		if (e.kind == ENTRY_TABLE && table_head_decode(in, &t) == OK) {
			r->checkpoint_record = t.checkpoint_record;
			r->has_base = true;
		}
	}
}

/* Reads the table and the CHECKPOINT records of one use. Skips the bodies of all other blocks. */
static void scan_use(struct replay *r, uint64_t use)
{
	struct block_head h;
	uint64_t at = 0;
	while (head_at(r, use, at, &h) == OK) {
		if (h.flags & (BLOCK_TABLE | BLOCK_CHECKPOINT)) scan_block(r, &h);
		at += block_bytes(&h);
	}
}

static bool scan_has_table(struct replay *r, uint64_t use)
{
	struct block_head h;
	struct slice body, lists;
	return head_at(r, use, 0, &h) == OK && (h.flags & BLOCK_TABLE) && block_is_good(r, &h, &body, &lists);
}

enum err replay_scan(struct replay *r)
{
	enum err e = scan_slots(r);
	if (e == OK) e = scan_newer(r);
	if (e != OK) return e;
	uint64_t count = r->log->journal.slot_count;
	if (r->newest) scan_use(r, r->newest);
	if (!r->has_base && r->newest > 1) {
		/* The table of the newest use is damaged. The table of the use before is the spare (S4). */
		scan_use(r, r->newest - 1);
		scan_use(r, r->newest);
	}
	r->has_base = false;
	uint64_t lowest = r->newest >= count ? r->newest - count + 1 : 1;
	r->oldest = u64_max(r->checkpoint_record.use_before + 1, lowest);
	if (r->oldest > r->newest) r->oldest = u64_max(r->newest, 1);
	/* Begin with a table if possible: if this use has no readable table, begin with the use before. */
	if (!scan_has_table(r, r->oldest) && r->oldest > lowest && scan_has_table(r, r->oldest - 1)) r->oldest--;
	r->from = r->oldest;
	return r->error;
}

/* ---- damage ---- */

static void doubt_list(struct replay *r, struct slice ids, const char *what)
{
	for (; ids.n >= 8; ids = slice_from(ids, 8)) replay_set_in_doubt(r, le64_get(ids.p), what);
}

/* Notes the groups of the block that was passed last. If the journal ends there, the next block lists them. Without
 * `ids` they are unknown. */
static void note_last_groups(struct replay *r, uint32_t count, struct slice ids)
{
	r->last_count = ids.p ? count : BLOCK_GROUPS_ALL;
	buf_clear(&r->last_ids);
	buf_append_slice(&r->last_ids, slice_first(ids, block_list_bytes(r->last_count)));
}

/* Puts groups in doubt because the blocks from r->next_number up to `h` are lost. `h` is valid and lists the groups
 * of the block before it. If more than that block is lost, or the list cannot be read, all groups are in doubt. */
static void damage_before(struct replay *r, const struct block_head *h, const char *what)
{
	struct slice body = SLICE_NULL, lists = SLICE_NULL;
	bool one = r->next_number && h->number == r->next_number + 1 && h->previous_count != BLOCK_GROUPS_ALL;
	(void)block_is_good(r, h, &body, &lists);
	r->damaged_blocks++;
	if (one && lists.p) {
		note_last_groups(r, h->previous_count, slice_from(lists, block_list_bytes(h->groups_count)));
		doubt_list(r, buf_slice(&r->last_ids), what);
	} else {
		note_last_groups(r, 0, SLICE_NULL);
		replay_set_all_in_doubt(r, what);
	}
}

/* Lists the groups that have damaged entries in this block. Returns false if the list is incomplete, because a frame
 * or a record of the store itself is damaged. */
static bool damaged_groups(const struct replay *r, const struct block_head *h, struct slice body, struct buf *ids)
{
	struct block_key k = replay_key(r, h->use);
	uint64_t at = h->offset + BLOCK_HEAD_BYTES;
	struct frame f;
	enum err e;
	if (body.n < h->body_bytes) return false;
	while ((e = frame_next(&k, &body, &at, &f)) == OK) {
		struct entry_head head;
		struct slice entry = f.entry, in;
		if (entry_next(&entry, &head, &in) == OK && entry.n == 0) continue;
		if (entry_head_decode(f.entry, &head) != OK || head.kind != ENTRY_COMMAND) return false;
		buf_append_le64(ids, head.group);
	}
	return e == ERR_EOF;
}

/* Records an entry whose body is damaged. It counts as missing, but some of its records may be undamaged, and an
 * operator's recovery can use them. */
static void note_partial(struct replay *r, uint64_t use, const struct frame *f, bool is_complete)
{
	struct entry_head h;
	if (entry_head_decode(f->entry, &h) != OK || h.kind != ENTRY_COMMAND || entry_bytes(h.body_bytes) != f->entry.n)
		return;
	struct log_group *g = log_group_find(r->log, h.group);
	if (g && is_complete) replay_lose(g, &h);
	if (g) partial_add(g, &h, use, f->offset + FRAME_HEAD_BYTES);
}

/* Applies every entry in [from, to) whose checksums prove that it belongs to this use and this place. is_complete: no
 * entry is missing in this range. */
static void apply_undamaged(struct replay *r, uint64_t use, uint64_t from, uint64_t to, bool is_complete)
{
	struct block_key k = replay_key(r, use);
	struct buf copy = { 0 };
	buf_append_slice(&copy, slot_bytes(r, use, from, to - from));
	struct slice in = buf_slice(&copy);
	uint64_t at = from;
	while (in.n >= FRAME_HEAD_BYTES + ENTRY_HEAD_BYTES) {
		struct frame f;
		struct slice rest = in, entry, body;
		uint64_t rest_at = at;
		struct entry_head h;
		if (frame_next(&k, &rest, &rest_at, &f) == OK) {
			entry = f.entry;
			if (entry_next(&entry, &h, &body) == OK && entry.n == 0)
				replay_apply(r, use, &f, &h, body, true);
			else
				note_partial(r, use, &f, is_complete);
			in = rest;
			at = rest_at;
			continue;
		}
		in = slice_from(in, 8);
		at += 8;
	}
	buf_deinit(&copy);
}

/* Returns a description of a damaged place and reports the place to r->damaged. */
static const char *place_text(struct replay *r, uint64_t use, uint64_t from, uint64_t to)
{
	(void)snprintf(r->place, sizeof r->place, "file journal/%02u is damaged at %llu..%llu", slot_of(r, use),
		(unsigned long long)from, (unsigned long long)to);
	r->slots[slot_of(r, use)].is_needed = true;
	if (r->damaged) r->damaged(r->damaged_arg, use, from, to);
	return r->place;
}

/* ---- run ---- */

static void apply_block(struct replay *r, const struct block_head *h, struct slice body)
{
	struct block_key k = replay_key(r, h->use);
	uint64_t at = h->offset + BLOCK_HEAD_BYTES;
	for (;;) {
		struct frame f;
		struct entry_head e;
		enum err result = frame_next(&k, &body, &at, &f);
		if (result == ERR_EOF) return;
		if (result == OK) result = entry_head_decode(f.entry, &e);
		if (result == OK && entry_bytes(e.body_bytes) != f.entry.n) result = ERR_CORRUPT;
		if (result != OK) {
			/* The checksum is correct and the content is invalid, so this was written by a faulty program
			 * and not damaged later. */
			replay_set_all_in_doubt(r, "a block of the journal is complete and invalid");
			return;
		}
		replay_apply(
			r, h->use, &f, &e, slice_first(slice_from(f.entry, ENTRY_HEAD_BYTES), e.body_bytes), false);
	}
}

/* Returns true if a valid head follows this place, in this use or a later one. */
static bool has_successor(struct replay *r, uint64_t use, uint64_t at, uint64_t number, struct block_head *h)
{
	uint64_t found;
	if (log_has_bug(r->log, FAULT_bug_s6_cut_damage)) return false;
	if (use < r->newest) {
		for (uint64_t next = use; next <= r->newest; next++)
			if (head_search(r, next, next == use ? at : 0, number, &found, h)) return true;
		return false;
	}
	return head_search(r, use, at, number, &found, h);
}

static void chain_to(struct replay *r, const struct block_head *h)
{
	r->next_number = h->number + 1;
	r->chain = block_chain(h);
	r->last_flags = h->flags;
}

/* Replays the block of a valid head. Returns false if the journal ends before this block. */
static bool replay_block(struct replay *r, const struct block_head *h)
{
	struct slice body = SLICE_NULL, lists = SLICE_NULL;
	if (r->next_number && h->number > r->next_number) {
		damage_before(r, h, place_text(r, h->use, h->offset, h->offset));
		note_last_groups(r, 0, SLICE_NULL); /* if this block is torn, the next one follows another */
	} else if (r->next_number && h->chain != r->chain && !r->log->key.is_unseeded) {
		replay_set_all_in_doubt(r, "blocks of the journal do not follow each other");
	}
	if (block_is_good(r, h, &body, &lists)) {
		r->good_bytes += block_bytes(h);
		apply_block(r, h, body);
		note_last_groups(r, h->groups_count, lists);
		chain_to(r, h);
		return true;
	}
	struct block_head next;
	uint64_t end = h->offset + block_bytes(h);
	if (!has_successor(r, h->use, end, h->number, &next)) return false;
	/* A start that cut off a torn block may have continued in the next slot. The block's number was then used
	 * again at the front of that slot, which may be unreadable now. */
	const bool stood_there = next.use > h->use && next.offset > 0 && next.number == h->number + 1;
	if (next.number == h->number || stood_there) return false;
	const char *what = place_text(r, h->use, h->offset, end);
	(void)block_is_good(r, h, &body, &lists); /* the search has moved the window, so read the block again */
	struct buf ids = { 0 };
	bool is_complete = damaged_groups(r, h, body, &ids);
	note_last_groups(r, h->groups_count, lists);
	if (is_complete) {
		r->damaged_blocks++;
		doubt_list(r, buf_slice(&ids), what);
	} else if (lists.p && h->groups_count != BLOCK_GROUPS_ALL) {
		r->damaged_blocks++;
		doubt_list(r, buf_slice(&r->last_ids), what);
	} else {
		r->next_number = h->number;
		damage_before(r, &next, what);
	}
	buf_deinit(&ids);
	apply_undamaged(
		r, h->use, h->offset + BLOCK_HEAD_BYTES, h->offset + BLOCK_HEAD_BYTES + h->body_bytes, is_complete);
	chain_to(r, h);
	return true;
}

/* Handles a place without a valid head. Moves *at to the next valid head of this use, or returns false if there is
 * none. Puts groups in doubt if blocks are lost in between. */
static bool replay_gap(struct replay *r, uint64_t use, uint64_t *at)
{
	struct block_head next;
	uint64_t found;
	if (log_has_bug(r->log, FAULT_bug_s6_cut_damage)) return false;
	if (!head_search(r, use, *at + r->log->journal.align, r->next_number, &found, &next)) return false;
	if (next.number != r->next_number || !r->next_number) {
		damage_before(r, &next, place_text(r, use, *at, found));
		apply_undamaged(r, use, *at, found, false);
	}
	r->next_number = next.number;
	r->chain = next.chain;
	*at = found;
	return true;
}

/* Detects blocks that were lost at the end of a use. The number of the first block of the next use shows them. */
static void replay_use_end(struct replay *r, uint64_t use, uint64_t at)
{
	struct block_head next;
	uint64_t found;
	if (use == r->newest) return;
	uint64_t later = use + 1;
	while (later <= r->newest && !head_search(r, later, 0, r->next_number, &found, &next)) later++;
	if (later > r->newest || next.number == r->next_number || r->next_number == 0) return;
	if (later == use + 1 && found == 0) {
		uint64_t end = r->log->journal.slot_bytes;
		damage_before(r, &next, place_text(r, use, at, end));
		apply_undamaged(r, use, at, end, false);
		r->next_number = next.number;
		r->chain = next.chain;
	}
}

/* ---- slots that are missing or short ---- */

static bool slot_is_cut(const struct replay *r, uint64_t use)
{
	const struct slot_state *s = &r->slots[slot_of(r, use)];
	return (s->is_missing || s->is_short) && !log_has_bug(r->log, FAULT_bug_s4_missing_is_empty);
}

static const char *slot_fault(const struct replay *r, uint64_t use)
{
	return r->slots[slot_of(r, use)].is_missing ? "a slot of the journal is missing"
						    : "a slot of the journal is too short";
}

/* Puts groups in doubt because the newest use has lost its end or all of its content. The slot summary (journal/current)
 * lists the groups concerned. */
static void doubt_newest(struct replay *r, uint64_t use)
{
	const struct summary *m = &r->summary;
	const char *what = slot_fault(r, use);
	r->slots[slot_of(r, use)].is_needed = true;
	bool is_known = m->use == use && !m->is_all;
	for (uint32_t i = 0; i < m->count; i++) is_known &= m->ids[i] == 0 || log_group_find(r->log, m->ids[i]);
	/* A group that is unknown here may have been created in the lost part. The catalogue may then have lost its
	 * entry too, and more is missing than the slot summary lists. */
	if (!is_known) replay_set_all_in_doubt(r, what);
	for (uint32_t i = 0; is_known && i < m->count; i++) replay_set_in_doubt(r, m->ids[i], what);
}

/* Returns true if something may be missing at the end of this use: the block there, or the space for a head, extends
 * past the end of the file. Without the head after it, a damaged block would look torn. */
static bool is_cut_at_end(struct replay *r, uint64_t use, uint64_t end)
{
	struct block_head h;
	uint64_t have = r->slots[slot_of(r, use)].bytes, need = end + BLOCK_HEAD_BYTES;
	if (need > r->log->journal.slot_bytes) return false;
	if (head_at(r, use, end, &h) == OK) return u64_min(need + block_bytes(&h), r->log->journal.slot_bytes) > have;
	if (need > have) return true;
	return slot_is_cut(r, use) &&
	       block_head_resembles(slot_bytes(r, use, end, BLOCK_HEAD_BYTES).p, use, r->next_number, end);
}

/* Returns true if a newer use may have begun in a slot that has lost its content (S4). */
static bool is_next_lost(struct replay *r)
{
	uint64_t next = r->newest + 1;
	if (!slot_is_cut(r, next) || r->slots[slot_of(r, next)].bytes >= BLOCK_HEAD_BYTES) return false;
	return r->summary.use != r->newest || r->newest == 0;
}

bool replay_has_block(struct replay *r, uint64_t number)
{
	struct block_head h;
	uint64_t at;
	/* After a failed sync, the scan may have seen a first block that was only in the cache, and is gone now. */
	return (r->newest && head_search(r, r->newest, 0, number, &at, &h)) ||
	       (r->newest > 1 && head_search(r, r->newest - 1, 0, number, &at, &h));
}

bool replay_end_is_damaged(struct replay *r)
{
	return r->unreadable_pos || is_next_lost(r) || (r->newest && slot_is_cut(r, r->newest));
}

void replay_pass_checkpointed(struct replay *r, const struct state_head *h)
{
	const struct checkpoint_record *t = &r->checkpoint_record;
	bool is_cut = false,
	     is_there = (h->checkpoint == t->checkpoint && h->sum == t->sum) || h->checkpoint == t->checkpoint + 1;
	for (uint64_t use = r->oldest; use <= t->use; use++) is_cut |= slot_is_cut(r, use);
	/* The skipped uses are needed only by a state store that is one checkpoint back. */
	bool passes = is_cut && is_there && t->use < r->newest && scan_has_table(r, t->use + 1);
	r->from = passes ? t->use + 1 : r->oldest;
}

static enum err replay_use(struct replay *r, uint64_t use)
{
	struct block_head h;
	uint64_t at = 0;
	r->end_use = use;
	for (;;) {
		enum err e = head_at(r, use, at, &h);
		if (r->error != OK) return r->error;
		bool is_next = e == OK && (r->next_number == 0 || h.number >= r->next_number);
		if (r->log->key.is_unseeded && e == OK) is_next = true;
		if (!is_next && !replay_gap(r, use, &at)) break;
		if (!is_next) continue;
		if (!replay_block(r, &h)) {
			if (use < r->newest && log_has_bug(r->log, FAULT_bug_s6_cut_damage)) r->newest = use;
			break;
		}
		at += block_bytes(&h);
	}
	r->end_at = at;
	if (slot_is_cut(r, use) && use == r->newest && is_cut_at_end(r, use, at)) doubt_newest(r, use);
	/* In an older use, the block numbers show missing blocks, unless it is the first use. */
	if (slot_is_cut(r, use) && use < r->newest && at == 0) {
		r->slots[slot_of(r, use)].is_needed = true;
		replay_set_all_in_doubt(r, slot_fault(r, use));
	}
	replay_use_end(r, use, at);
	return r->error;
}

enum err replay_run(struct replay *r)
{
	r->next_number = 0;
	r->checkpoint_record = (struct checkpoint_record) { 0 };
	r->has_base = r->lacks_groups = r->lacks_recorded = false;
	r->all_are_in_doubt = r->store_is_touched = false;
	r->good_bytes = 0;
	r->damaged_blocks = 0;
	for (uint32_t k = 0; k < r->log->journal.slot_count; k++) r->slots[k].is_needed = false;
	for (uint64_t use = r->from; use <= r->newest; use++) {
		enum err e = replay_use(r, use);
		if (e != OK) return e;
	}
	if (r->unreadable_pos && r->unreadable_pos >= journal_pos(r->log, r->end_use, r->end_at))
		replay_set_all_in_doubt(r, "the end of the journal cannot be read");
	if (is_next_lost(r)) doubt_newest(r, r->newest + 1);
	if (r->lacks_blocks && !is_next_lost(r) && !(r->newest && is_cut_at_end(r, r->newest, r->end_at)))
		replay_set_all_in_doubt(r, "the journal is damaged, and lacks its newest blocks");
	if (!r->has_base) replay_set_all_in_doubt(r, "no table of the journal is readable");
	return r->error;
}

bool replay_is_torn(const struct replay *r, struct replay_place *out)
{
	const struct journal *j = &r->log->journal;
	if (!r->end_use || r->end_at + BLOCK_HEAD_BYTES > j->slot_bytes) return false;
	*out = (struct replay_place) { slot_of(r, r->end_use), r->end_at };
	struct io_file *f = j->slots[out->slot].file;
	uint8_t head[BLOCK_HEAD_BYTES];
	size_t got = 0;
	if (!f || io_file_read(f, out->at, head, sizeof head, &got) != OK || got < sizeof head) return false;
	struct block_key key = replay_key(r, r->end_use);
	struct block_head h;
	return block_head_decode(&key, out->at, head, &h) == OK || block_head_use(head) == r->end_use;
}

void replay_deinit(struct replay *r)
{
	mem_free(r->slots);
	buf_deinit(&r->window_memory);
	buf_deinit(&r->last_ids);
	*r = (struct replay) { 0 };
}
