/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the lowest subjects of a sorted scan. They are copies, because the stream may change between its steps. */
#include "subject_page.h"

#include "thebes/bucket_format.h"
#include "thebes/wire.h"

enum { PAGE_SUBJECTS_MAX = 2000 };

static int subject_page_compare(const struct subject_page *p, size_t at, struct slice subject)
{
	return subject_collate(p->collation, slice_of(p->subjects[at]->text, p->subjects[at]->n), subject);
}

/* A subject that JSON cannot express is left out, because it could not be the `after` of the next page. */
static bool subject_page_accepts(struct subject_page *p, struct slice subject)
{
	const enum store_kind kind = p->collation == COLLATE_BASE64URL ? STORE_OBJECTS : STORE_BUCKET;
	buf_clear(&p->name);
	return store_entry_name(kind, &p->name, slice_from(subject, size_min(p->name_at, subject.n))) &&
	       (!p->search || strcasestr(buf_str(&p->name), p->search)) && utf8_is_valid(subject);
}

static void subject_page_insert(struct subject_page *p, struct slice subject, uint64_t msg_count)
{
	struct paged_subject *copy = mem_alloc(sizeof *copy + subject.n);
	*copy = (struct paged_subject) { .msg_count = msg_count, .n = subject.n };
	memcpy(copy->text, subject.p, subject.n);

	size_t low = 0;
	for (size_t high = p->count; low < high;) {
		const size_t middle = low + (high - low) / 2;
		if (subject_page_compare(p, middle, subject) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	memmove(&p->subjects[low + 1], &p->subjects[low], (p->count++ - low) * sizeof(struct paged_subject *));
	p->subjects[low] = copy;
}

static bool subject_page_offer(void *arg, struct slice subject, uint64_t msg_count, uint64_t first_hint, uint64_t last)
{
	struct subject_page *p = arg;
	(void)first_hint;
	(void)last;
	const bool is_full = p->count == p->limit;
	const bool is_beyond = is_full && subject_page_compare(p, p->count - 1, subject) < 0;
	if (is_beyond && p->has_more) return false;
	if (!subject_page_accepts(p, subject)) return true;

	p->has_more = is_full;
	if (is_beyond) return false;
	if (is_full) mem_free(p->subjects[--p->count]);
	subject_page_insert(p, subject, msg_count);
	return true;
}

bool subject_page_init(
	struct subject_page *p, const json_t *member, struct stream_subject_scan *scan, struct js_error *e)
{
	struct slice search = SLICE_NULL;
	bool is_base64url = false;
	const struct js_param params[] = { { "after", JS_TEXT, &scan->after }, { "limit", JS_U64, &p->limit },
		{ "name_at", JS_U64, &p->name_at }, { "base64url", JS_BOOL, &is_base64url },
		{ "search", JS_TEXT, &search } };
	if (!js_json_params(member, params, COUNT_OF(params), e)) return false;
	if (p->limit == 0 || p->limit > PAGE_SUBJECTS_MAX)
		return js_error_set(e, JS_INVALID_JSON, "limit must be between 1 and %d", PAGE_SUBJECTS_MAX);

	p->search = search.n ? (const char *)search.p : NULL; /* jansson ends it with NUL */
	p->collation = is_base64url ? COLLATE_BASE64URL : COLLATE_BYTES;
	p->subjects = mem_alloc(p->limit * sizeof(struct paged_subject *));
	scan->is_sorted = true;
	scan->collation = p->collation;
	scan->each = subject_page_offer;
	scan->arg = p;
	return true;
}

void subject_page_deinit(struct subject_page *p)
{
	for (size_t i = 0; i < p->count; i++) mem_free(p->subjects[i]);
	mem_free(p->subjects);
	buf_deinit(&p->name);
}
