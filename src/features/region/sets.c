/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the removals that the origin has not listed. A set is a bitmap in words of 64 members. The copy sends
 * the digests of ranges with RANGE_WORDS words that are not empty, and the origin answers with its words where they differ. */
#include "region_internal.h"

#include "thebes/stream/schedules.h"

enum { RANGE_WORDS = 64, ANSWER_WORDS = 2 * RANGE_WORDS };
static const size_t window_ranges[SET_COUNT] = { [SET_LIVE] = 256, [SET_DELAYED] = 16, [SET_LETTERS] = 16 };

uint64_t set_count(const struct set_view *v)
{
	struct stream *s = v->stream;
	const struct dead_letters_state *letters = dead_letters_state(stream_dead_letters(s));
	uint64_t count = v->set == SET_DELAYED ? stream_delayed_count(s) : letters->count - letters->local.count;
	if (v->set == SET_DELAYED) {
		const struct finished_totals finished = stream_finished_totals(s);
		count += finished.counts[OUTCOME_COMPLETED] + finished.counts[OUTCOME_CANCELLED];
	}
	if (v->set == SET_LIVE) {
		struct stream_state state;
		stream_state(s, &state);
		count = v->first > state.first_seq ? stream_live_count_after(s, v->first - 1) : state.msgs;
		count -= stream_live_count_after(s, v->last);
	}
	return v->added ? count + number_set_count_from(v->added, v->first) - number_set_count_from(v->gone, v->first)
			: count;
}

static uint64_t set_next_delayed(const struct set_view *v, uint64_t from)
{
	const uint64_t delayed = stream_next_delayed(v->stream, from);
	const uint64_t finished = stream_finished_next(v->stream, from);
	return delayed && finished ? u64_min(delayed, finished) : u64_max(delayed, finished);
}

static uint64_t set_next_stored(const struct set_view *v, uint64_t from)
{
	return v->set == SET_LIVE      ? stream_next_live(v->stream, from)
	       : v->set == SET_DELAYED ? set_next_delayed(v, from)
				       : dead_letters_next_id(stream_dead_letters(v->stream), from);
}

bool set_has(const struct set_view *v, uint64_t member)
{
	if (member == 0 || member < v->first || (v->set != SET_LETTERS && member > v->last)) return false;
	if (v->gone && number_set_next(v->gone, member) == member) return false;
	if (v->added && number_set_next(v->added, member) == member) return true;
	return v->set == SET_LIVE ? stream_is_live(v->stream, member) : set_next_stored(v, member) == member;
}

static uint64_t number_set_word(const struct number_set *m, uint64_t word)
{
	uint64_t found = word, mask = m ? number_set_next_word(m, &found) : 0;
	return found == word ? mask : 0;
}

static uint64_t set_word(const struct set_view *v, uint64_t word)
{
	uint64_t first = word * 64, mask = v->set == SET_LIVE ? stream_live_mask(v->stream, first) : 0;
	for (uint64_t member = v->set == SET_LIVE ? 0 : set_next_stored(v, u64_max(first, 1));
		member && member / 64 == word; member = set_next_stored(v, member + 1))
		mask |= (uint64_t)1 << member % 64;
	mask = (mask | number_set_word(v->added, word)) & ~number_set_word(v->gone, word);
	if (v->first / 64 == word) mask &= UINT64_MAX << v->first % 64;
	return v->set != SET_LETTERS && v->last / 64 == word ? mask & UINT64_MAX >> (63 - v->last % 64) : mask;
}

/* Advances *word to the next one below `end` that has members, and returns them; 0: there is none. */
static uint64_t set_next_word(const struct set_view *v, uint64_t *word, uint64_t end)
{
	if (v->set != SET_LETTERS) end = u64_min(end, v->last / 64 + 1);
	for (uint64_t at = u64_max(*word, v->first / 64); at < end; at++) {
		uint64_t stored = set_next_stored(v, u64_max(at * 64, 1));
		uint64_t added = v->added ? number_set_next(v->added, at * 64) : 0;
		if (stored == 0 && added == 0) return 0;
		at = (stored && added ? u64_min(stored, added) : u64_max(stored, added)) / 64;
		uint64_t mask = at < end ? set_word(v, at) : 0;
		if (mask == 0) continue;
		*word = at;
		return mask;
	}
	return 0;
}

/* Appends up to `max` words as pairs. Returns the end of the range that they cover. */
static uint64_t set_words_append(struct buf *pairs, const struct set_view *v, uint64_t word, uint64_t end, size_t max)
{
	for (uint64_t mask; (mask = set_next_word(v, &word, end)) != 0; word++) {
		if (max-- == 0) return word;
		buf_append_le64(pairs, word);
		buf_append_le64(pairs, mask);
	}
	return end;
}

static uint64_t pairs_digest(const struct buf *pairs) { return pairs->n ? hash_bytes(pairs->p, pairs->n, 0) : 0; }

uint64_t set_window_append(struct buf *b, const struct set_view *v, uint64_t from)
{
	struct buf ranges = { 0 }, pairs = { 0 };
	uint64_t end = from;
	for (size_t i = 0; i < window_ranges[v->set] && end < SET_WORDS_END; i++, buf_clear(&pairs)) {
		end = set_words_append(&pairs, v, end, SET_WORDS_END, RANGE_WORDS);
		buf_append_le64(&ranges, end);
		buf_append_le64(&ranges, pairs_digest(&pairs));
	}
	item_append(
		b, &(struct item) {
			   .kind = ITEM_WINDOW, .set = v->set, .from = from, .end = end, .bytes = buf_slice(&ranges) });
	buf_deinit(&ranges);
	buf_deinit(&pairs);
	return end < SET_WORDS_END ? end : 0;
}

void set_differences_append(struct buf *b, const struct set_view *v, const struct item *window)
{
	struct buf pairs = { 0 };
	struct item words = { .kind = ITEM_WORDS, .set = v->set, .from = window->from };
	size_t count = size_min(window->bytes.n / ITEM_PAIR_BYTES, window_ranges[v->set]);
	for (const uint8_t *range = window->bytes.p; count--; range += ITEM_PAIR_BYTES, buf_clear(&pairs)) {
		words.end = set_words_append(&pairs, v, words.from, le64_get(range), ANSWER_WORDS);
		words.bytes = buf_slice(&pairs);
		if (pairs_digest(&pairs) != le64_get(range + 8)) item_append(b, &words);
		words.from = le64_get(range);
	}
	buf_deinit(&pairs);
}

bool set_surplus_append(struct buf *members, const struct set_view *v, const struct item *words)
{
	struct slice theirs = words->bytes;
	bool has_all = true;
	for (uint64_t word = words->from, mask; (mask = set_next_word(v, &word, words->end)) != 0; word++) {
		for (; theirs.n && le64_get(theirs.p) <= word; theirs = slice_from(theirs, ITEM_PAIR_BYTES)) {
			bool is_same_word = le64_get(theirs.p) == word;
			has_all &= is_same_word && (le64_get(theirs.p + 8) & ~mask) == 0;
			if (is_same_word) mask &= ~le64_get(theirs.p + 8);
		}
		for (; mask; mask &= mask - 1) buf_append_le64(members, word * 64 + (uint64_t)__builtin_ctzll(mask));
	}
	return has_all && theirs.n == 0;
}
