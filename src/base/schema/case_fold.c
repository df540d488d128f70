/* SPDX-License-Identifier: Apache-2.0 */
/* PCRE2 exports its tables of cases only through substitution, which is too slow for each text. So a folder converts a
 * page of 256 characters when it first meets one of them, and keeps the result. */
#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

#include "thebes/base/utf8.h"
#include "thebes/case_fold.h"

enum { PAGE_RUNES = 256, PAGE_TEXT_BYTES = PAGE_RUNES * UTF8_BYTES_MAX + 1 };
enum { CASED_RUNE_END = 0x20000 }; /* the planes above have no letters with a case */

enum case_form { CASE_FOLDED, CASE_LOWER, CASE_UPPER, CASE_FORM_COUNT };

struct case_page {
	uint32_t runes[CASE_FORM_COUNT][PAGE_RUNES];
};

struct case_folder {
	pcre2_code *whole_text;                               /* owned */
	struct case_page *pages[CASED_RUNE_END / PAGE_RUNES]; /* owned; NULL: nothing changes, or it is not loaded */
	bool is_loaded[CASED_RUNE_END / PAGE_RUNES];
};

/* PCRE2 knows only one other case of each letter. For these it is not that of Unicode's simple case mapping. */
static const struct {
	uint32_t rune, lower, upper;
} case_exceptions[] = {
	{ 0xb5, 0xb5, 0x39c },      /* micro sign */
	{ 0xdf, 0xdf, 0xdf },       /* sharp s */
	{ 0x130, 'i', 0x130 },      /* I with a dot */
	{ 0x131, 0x131, 'I' },      /* i without a dot */
	{ 0x3b9, 0x3b9, 0x399 },    /* iota */
	{ 0x3bc, 0x3bc, 0x39c },    /* mu */
	{ 0x1c88, 0x1c88, 0xa64a }, /* unblended uk */
	{ 0x1fbe, 0x1fbe, 0x399 },  /* prosgegrammeni */
	{ 0xa64b, 0xa64b, 0xa64a }, /* monograph uk */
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

/* `replacement` changes the case of $0. A page with a valid character has no surrogates. */
static void case_folder_substitute(
	const struct case_folder *f, const char *replacement, const uint32_t in[PAGE_RUNES], uint32_t out[PAGE_RUNES])
{
	uint8_t text[PAGE_TEXT_BYTES], changed[PAGE_TEXT_BYTES];
	size_t text_bytes = 0;
	for (size_t i = 0; i < PAGE_RUNES; i++) text_bytes += utf8_encode(text + text_bytes, in[i]);

	PCRE2_SIZE changed_bytes = sizeof changed;
	const int count = pcre2_substitute(f->whole_text, text, text_bytes, 0, PCRE2_SUBSTITUTE_EXTENDED, nullptr,
		nullptr, (PCRE2_SPTR)replacement, PCRE2_ZERO_TERMINATED, changed, &changed_bytes);
	ASSERT(count == 1);

	struct slice rest = slice_of(changed, changed_bytes);
	for (size_t i = 0; i < PAGE_RUNES; i++) rest = slice_from(rest, utf8_next(rest, &out[i]));
	ASSERT(rest.n == 0);
}

/* A letter may have more than two forms, as the Greek sigma and mu do. Changing its case repeatedly leads from each of them
 * to the same pair, whose lower code stands for all. */
static void case_folder_fold_page(const struct case_folder *f, const uint32_t in[PAGE_RUNES], uint32_t out[PAGE_RUNES])
{
	uint32_t lower[PAGE_RUNES], upper[PAGE_RUNES];
	for (unsigned round = 0; round < 2; round++) {
		case_folder_substitute(f, "\\L$0", round ? upper : in, lower);
		case_folder_substitute(f, "\\U$0", lower, upper);
	}
	for (size_t i = 0; i < PAGE_RUNES; i++) {
		const uint32_t folded = lower[i] < upper[i] ? lower[i] : upper[i];
		out[i] = folded < 0x80 ? in[i] : folded; /* the Kelvin sign must not pass for a K */
	}
}

/* \U leads from a final sigma to the ordinary one first. So this takes the last of two steps that has a lower case. */
static void case_folder_raise_page(const struct case_folder *f, const uint32_t in[PAGE_RUNES], uint32_t out[PAGE_RUNES])
{
	uint32_t raised[PAGE_RUNES], lowered[PAGE_RUNES];
	memcpy(out, in, PAGE_RUNES * sizeof *out);
	for (unsigned round = 0; round < 2; round++) {
		case_folder_substitute(f, "\\U$0", round ? raised : in, raised);
		case_folder_substitute(f, "\\L$0", raised, lowered);
		for (size_t i = 0; i < PAGE_RUNES; i++)
			if (lowered[i] != raised[i]) out[i] = raised[i];
	}
}

/* Returns nullptr if no character of the page has a case. */
static struct case_page *case_folder_page_new(const struct case_folder *f, uint32_t first)
{
	uint32_t runes[PAGE_RUNES];
	for (uint32_t i = 0; i < PAGE_RUNES; i++) runes[i] = first + i;

	struct case_page *page = NEW(struct case_page);
	case_folder_fold_page(f, runes, page->runes[CASE_FOLDED]);
	case_folder_substitute(f, "\\L$0", runes, page->runes[CASE_LOWER]);
	case_folder_raise_page(f, runes, page->runes[CASE_UPPER]);
	for (size_t i = 0; i < COUNT_OF(case_exceptions); i++) {
		const uint32_t at = case_exceptions[i].rune - first;
		if (at >= PAGE_RUNES) continue;
		page->runes[CASE_LOWER][at] = case_exceptions[i].lower;
		page->runes[CASE_UPPER][at] = case_exceptions[i].upper;
	}

	for (size_t form = 0; form < CASE_FORM_COUNT; form++)
		if (memcmp(page->runes[form], runes, sizeof runes) != 0) return page;
	mem_free(page);
	return nullptr;
}

static uint32_t case_folder_convert(struct case_folder *f, enum case_form form, uint32_t rune)
{
	const uint32_t number = rune / PAGE_RUNES;
	if (rune >= CASED_RUNE_END) return rune;
	if (!f->is_loaded[number]) f->pages[number] = case_folder_page_new(f, number * PAGE_RUNES);
	f->is_loaded[number] = true;
	return f->pages[number] ? f->pages[number]->runes[form][rune % PAGE_RUNES] : rune;
}

static uint8_t case_convert_byte(enum case_form form, uint8_t c)
{
	const uint8_t first = form == CASE_LOWER ? 'A' : 'a';
	return form != CASE_FOLDED && c >= first && c < first + 26 ? c ^ 0x20 : c;
}

static void case_append(struct case_folder **folder, enum case_form form, struct buf *to, struct slice text)
{
	if (!*folder) *folder = case_folder_new();
	uint8_t *out = buf_reserve(to, 2 * text.n); /* a character of two bytes may get up to four */
	size_t n = 0;
	for (size_t at = 0; at < text.n;) {
		uint32_t rune = 0;
		const size_t length = utf8_next(slice_from(text, at), &rune);
		if (length < 2) {
			out[n++] = case_convert_byte(form, text.p[at++]);
		} else {
			n += utf8_encode(out + n, case_folder_convert(*folder, form, rune));
			at += length;
		}
	}
	to->n += n;
}

void case_fold_append(struct case_folder **folder, struct buf *to, struct slice text)
{
	case_append(folder, CASE_FOLDED, to, text);
}

void case_append_lower(struct case_folder **folder, struct buf *to, struct slice text)
{
	case_append(folder, CASE_LOWER, to, text);
}

void case_append_upper(struct case_folder **folder, struct buf *to, struct slice text)
{
	case_append(folder, CASE_UPPER, to, text);
}
