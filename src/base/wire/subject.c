/* SPDX-License-Identifier: Apache-2.0 */
/* subject — dotted names and relations between patterns: match, subset, overlap. They compare both sides
 * token by token. Only subjects_overlap, which compares many subjects, allocates memory. */
#include "thebes/wire.h"

#include <stdlib.h>

#include "thebes/subject_shape.h"

static bool token_is(struct slice t, uint8_t c) { return t.n == 1 && t.p[0] == c; }

bool subject_next(struct slice s, size_t *at, struct slice *token)
{
	/* A position behind the end means that the last token was returned: "a." has a second, empty one. */
	if (*at > s.n || (s.n == 0)) return false;
	const uint8_t *from = s.p + *at;
	size_t left = s.n - *at;
	const uint8_t *dot = left ? memchr(from, '.', left) : NULL;
	*token = slice_of(from, dot ? (size_t)(dot - from) : left);
	*at += token->n + 1;
	return true;
}

size_t subject_token_count(struct slice s) { return subject_shape(s).token_count; }

static bool byte_is_allowed(uint8_t c) { return c != ' ' && (c > '\r' || c < '\t' || c == '\v'); }

enum subject_kind subject_check(struct slice s)
{
	const struct subject_shape shape = subject_shape(s);
	if (shape.has_empty_token) return SUBJECT_BAD;
	if (shape.is_plain) return SUBJECT_LITERAL;
	bool wildcard = false;
	for (size_t at = 0; at <= s.n;) {
		size_t from = at;
		for (; at < s.n && s.p[at] != '.'; at++)
			if (!byte_is_allowed(s.p[at])) return SUBJECT_BAD;
		struct slice token = slice_of(s.p + from, at - from);
		bool rest = token_is(token, '>');
		if (rest && at < s.n) return SUBJECT_BAD;
		wildcard |= rest || token_is(token, '*');
		at++;
	}
	return wildcard ? SUBJECT_WILDCARD : SUBJECT_LITERAL;
}

/* Returns true if the subject has no empty token from `at` on. */
static bool rest_is_whole(struct slice s, size_t at)
{
	struct slice token;
	while (subject_next(s, &at, &token))
		if (token.n == 0) return false;
	return true;
}

bool subject_match(struct slice pattern, struct slice literal)
{
	size_t at_p = 0, at_l = 0;
	struct slice p, l;
	while (subject_next(pattern, &at_p, &p)) {
		size_t from = at_l;
		if (!subject_next(literal, &at_l, &l) || l.n == 0) return false;
		if (token_is(p, '>') && at_p > pattern.n) return rest_is_whole(literal, from);
		if (!token_is(p, '*') && !slice_eq(p, l)) return false;
	}
	return at_l > literal.n;
}

bool subject_is_subset(struct slice a, struct slice b)
{
	size_t at_a = 0, at_b = 0;
	struct slice ta, tb;
	while (subject_next(b, &at_b, &tb)) {
		if (!subject_next(a, &at_a, &ta)) return false;
		if (token_is(tb, '>')) return true;
		if (token_is(ta, '>')) return false;
		if (!token_is(tb, '*') && !slice_eq(ta, tb)) return false;
	}
	return at_a > a.n;
}

bool subject_overlaps(struct slice a, struct slice b)
{
	size_t at_a = 0, at_b = 0;
	struct slice ta = { 0 }, tb = { 0 };
	for (;;) {
		bool more_a = subject_next(a, &at_a, &ta), more_b = subject_next(b, &at_b, &tb);
		if (!more_a || !more_b) return more_a == more_b;
		if (token_is(ta, '>') || token_is(tb, '>')) return true;
		if (!token_is(ta, '*') && !token_is(tb, '*') && !slice_eq(ta, tb)) return false;
	}
}

struct beginning { /* the part of a subject before its first wildcard */
	struct slice text;
	size_t place;
};

static struct slice text_before_wildcard(struct slice s)
{
	struct slice token;
	for (size_t at = 0, from = 0; subject_next(s, &at, &token); from = at)
		if (token_is(token, '*') || token_is(token, '>')) return slice_first(s, from);
	return s;
}

static int by_text(const void *a, const void *b)
{
	const struct beginning *x = a, *y = b;
	int order = slice_cmp(x->text, y->text);
	return order ? order : x->place < y->place ? -1 : 1;
}

/* If two subjects overlap, one of their literal beginnings is a prefix of the other. After sorting, such subjects
 * follow each other. */
bool subjects_overlap(const struct slice *subjects, size_t n, size_t pair[2])
{
	struct beginning *sorted = mem_alloc((n + 1) * sizeof *sorted);
	bool found = false;
	for (size_t i = 0; i < n; i++) sorted[i] = (struct beginning) { text_before_wildcard(subjects[i]), i };
	qsort(sorted, n, sizeof *sorted, by_text);
	for (size_t i = 0; i < n && !found; i++) {
		for (size_t k = i + 1; k < n && !found && slice_has_prefix(sorted[k].text, sorted[i].text); k++) {
			size_t a = sorted[i].place, b = sorted[k].place;
			found = subject_overlaps(subjects[a], subjects[b]);
			pair[0] = a < b ? a : b;
			pair[1] = a < b ? b : a;
		}
	}
	mem_free(sorted);
	return found;
}
