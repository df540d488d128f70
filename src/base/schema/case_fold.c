/* SPDX-License-Identifier: Apache-2.0 */
/* PCRE2 exports its tables of cases only through substitution, which is too slow for each text. So a folder converts a
 * page of 256 characters when it first meets one of them, and keeps the result. */
#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

#include "thebes/base/utf8.h"
#include "thebes/case_fold.h"

enum { PAGE_RUNES = 256, PAGE_TEXT_BYTES = PAGE_RUNES * UTF8_BYTES_MAX + 1 };
enum { CASED_RUNE_END = 0x20000 }; /* the planes above have no letters with a case */

struct case_folder {
	pcre2_code *whole_text;                       /* owned */
	uint32_t *pages[CASED_RUNE_END / PAGE_RUNES]; /* owned; NULL: nothing changes, or it is not loaded */
	bool is_loaded[CASED_RUNE_END / PAGE_RUNES];
};

static struct case_folder *case_folder_new(void)
{
	struct case_folder *f = NEW(struct case_folder);
	int status;
	PCRE2_SIZE offset;
	f->whole_text = pcre2_compile(
		(PCRE2_SPTR) ".+", PCRE2_ZERO_TERMINATED, PCRE2_UTF | PCRE2_DOTALL, &status, &offset, NULL);
	ASSERT(f->whole_text);
	return f;
}

void case_folder_free(struct case_folder *folder)
{
	if (!folder) return;
	for (size_t i = 0; i < COUNT_OF(folder->pages); i++) mem_free(folder->pages[i]);
	pcre2_code_free(folder->whole_text);
	mem_free(folder);
}

static struct slice case_folder_substitute(
	const struct case_folder *f, struct slice text, const char *replacement, uint8_t out[PAGE_TEXT_BYTES])
{
	PCRE2_SIZE n = PAGE_TEXT_BYTES;
	const int count = pcre2_substitute(f->whole_text, text.p, text.n, 0, PCRE2_SUBSTITUTE_EXTENDED, NULL, NULL,
		(PCRE2_SPTR)replacement, PCRE2_ZERO_TERMINATED, out, &n);
	ASSERT(count == 1);
	return slice_of(out, n);
}

/* A letter may have more than two forms, as the Greek sigma and mu do. Changing its case repeatedly leads from each of them
 * to the same pair, whose lower code stands for all. A page with a valid character has no surrogates. */
static uint32_t *case_folder_page_new(const struct case_folder *f, uint32_t first)
{
	uint8_t lower_bytes[PAGE_TEXT_BYTES], upper_bytes[PAGE_TEXT_BYTES];
	struct slice lower = SLICE_NULL, upper = { .p = upper_bytes };
	for (uint32_t i = 0; i < PAGE_RUNES; i++) upper.n += utf8_encode(upper_bytes + upper.n, first + i);
	for (unsigned round = 0; round < 2; round++) {
		lower = case_folder_substitute(f, upper, "\\L$0", lower_bytes);
		upper = case_folder_substitute(f, lower, "\\U$0", upper_bytes);
	}

	uint32_t *page = mem_alloc(PAGE_RUNES * sizeof *page);
	bool has_cases = false;
	for (uint32_t i = 0; i < PAGE_RUNES; i++) {
		uint32_t a = 0, b = 0;
		lower = slice_from(lower, utf8_next(lower, &a));
		upper = slice_from(upper, utf8_next(upper, &b));
		const uint32_t folded = a < b ? a : b;
		page[i] = folded < 0x80 ? first + i : folded; /* the Kelvin sign must not pass for a K */
		has_cases |= page[i] != first + i;
	}
	ASSERT(lower.n == 0 && upper.n == 0);

	if (has_cases) return page;
	mem_free(page);
	return NULL;
}

static uint32_t case_folder_fold(struct case_folder *f, uint32_t rune)
{
	const uint32_t number = rune / PAGE_RUNES;
	if (rune >= CASED_RUNE_END) return rune;
	if (!f->is_loaded[number]) f->pages[number] = case_folder_page_new(f, number * PAGE_RUNES);
	f->is_loaded[number] = true;
	return f->pages[number] ? f->pages[number][rune % PAGE_RUNES] : rune;
}

void case_fold_append(struct case_folder **folder, struct buf *to, struct slice text)
{
	if (!*folder) *folder = case_folder_new();
	uint8_t *out = buf_reserve(to, 2 * text.n); /* a character of two bytes may get up to four */
	size_t n = 0;
	for (size_t at = 0; at < text.n;) {
		uint32_t rune = 0;
		const size_t length = utf8_next(slice_from(text, at), &rune);
		if (length < 2) {
			out[n++] = text.p[at++];
		} else {
			n += utf8_encode(out + n, case_folder_fold(*folder, rune));
			at += length;
		}
	}
	to->n += n;
}
