/* SPDX-License-Identifier: Apache-2.0 */
/* LIKE without recursion. After a mismatch only the last % has to take more text, so the work is at most the product
 * of both lengths; each step is charged. */
#include "expr_internal.h"

enum { STEP_WORK = 4 };

static uint8_t like_fold(const struct expr_node *like, uint8_t c)
{
	return like->ignores_case && c >= 'A' && c <= 'Z' ? c | 0x20 : c;
}

static size_t like_skip_character(struct slice text, size_t at)
{
	do at++;
	while (at < text.n && (text.p[at] & 0xc0) == 0x80);
	return at;
}

static bool like_is_escape(const struct expr_node *like, uint8_t c) { return like->symbol && c == like->symbol; }

/* Returns the first place from `at` on where the pattern after a % may match. */
static size_t like_find_start(const struct expr_node *like, struct slice text, size_t at, uint8_t first)
{
	if (like->ignores_case || first == '%' || first == '_' || like_is_escape(like, first) || at == text.n)
		return at;
	const uint8_t *found = memchr(text.p + at, first, text.n - at);
	return found ? (size_t)(found - text.p) : text.n;
}

/* Matches one item of the pattern other than %, and advances in both. */
static bool like_step(const struct expr_node *like, struct slice text, size_t *t, struct slice pattern, size_t *p)
{
	if (*p == pattern.n || *t == text.n) return false;
	uint8_t c = pattern.p[(*p)++];
	if (like_is_escape(like, c)) {
		if (*p == pattern.n) return false;
		c = pattern.p[(*p)++];
	} else if (c == '_') {
		*t = like_skip_character(text, *t);
		return true;
	}
	return like_fold(like, c) == like_fold(like, text.p[(*t)++]);
}

static bool like_matches_bytes(
	const struct expr_node *like, struct slice text, struct slice pattern, struct expr_input *in)
{
	size_t t = 0, p = 0, retry_t = 0, retry_p = 0; /* retry_p: after the last %; 0: there was none */
	for (size_t before = 0; input_spend(in, STEP_WORK + (t > before ? (t - before) / 2 : 0));) {
		before = t;
		if (p < pattern.n && pattern.p[p] == '%' && !like_is_escape(like, '%')) {
			if (++p == pattern.n) return true;
			retry_p = p;
			t = retry_t = like_find_start(like, text, t, pattern.p[p]);
		} else if (p == pattern.n && t == text.n) {
			return true;
		} else if (!like_step(like, text, &t, pattern, &p)) {
			if (retry_p == 0 || retry_t == text.n) return false;
			p = retry_p;
			before = retry_t;
			t = retry_t = like_find_start(like, text, like_skip_character(text, retry_t), pattern.p[p]);
		}
	}
	return false;
}

bool like_has_dangling_escape(const struct expr_node *like, struct slice pattern)
{
	size_t count = 0;
	while (count < pattern.n && like_is_escape(like, pattern.p[pattern.n - 1 - count])) count++;
	return count % 2;
}

/* No character beyond ASCII folds into ASCII, so a pattern without one needs no tables. */
bool like_matches(const struct expr_node *like, struct slice text, struct slice pattern, struct expr_input *in)
{
	if (like_matches_bytes(like, text, pattern, in)) return true;
	if (!like->ignores_case || !expr_input_folds_unicode(in)) return false;
	if (!input_spend(in, pattern.n) || !case_fold_is_needed(pattern)) return false;
	if (!input_spend(in, CASE_FOLD_BYTE_WORK * (uint64_t)(text.n + pattern.n))) return false;

	struct buf folded = { 0 };
	case_fold_append(&in->folder, &folded, pattern);
	const size_t text_at = folded.n;
	case_fold_append(&in->folder, &folded, text);
	const struct slice both = buf_slice(&folded);
	const bool matches = like_matches_bytes(like, slice_from(both, text_at), slice_first(both, text_at), in);
	buf_deinit(&folded);
	in->has_folded_unicode |= matches;
	return matches;
}
