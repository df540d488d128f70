/* SPDX-License-Identifier: Apache-2.0 */
/* A page of keys or objects. The stream lists its subjects, and the last message of each says whether it is deleted. */
#include "store.h"

#include <stdlib.h>

enum { PAGE_READS_MAX = 2000 }; /* a page ends early after so many names, also if all were deleted */

struct page_name {
	size_t at, bytes;    /* in page.text */
	struct slice text;   /* the same, once that is complete */
	const char *subject; /* borrowed from page.subjects */
};

struct page {
	struct store store;
	const struct store_page_ops *ops;
	size_t prefix_bytes; /* of each subject */
	json_t *subjects;    /* owned */
	struct buf text, answer;
	struct page_name *names; /* owned, sorted */
	size_t name_count, next, listed;
	bool is_complete;
};

static void page_deinit(void *state)
{
	struct page *p = state;
	json_decref(p->subjects);
	buf_deinit(&p->text);
	buf_deinit(&p->answer);
	mem_free(p->names);
	store_deinit(&p->store);
}

static void page_end(struct web_call *c)
{
	struct page *p = c->state;
	json_end_array(&p->answer);
	if (p->next < p->name_count)
		json_put_text(&p->answer, "next", p->names[p->next - 1].text);
	else
		json_put_raw(&p->answer, "next", SLICE("null"));
	json_put_bool(&p->answer, "is_complete", p->is_complete);
	json_end_object(&p->answer);
	web_reply_text(c, 200, buf_slice(&p->answer));
}

static store_read_fn page_read_done;

static void page_continue(struct web_call *c)
{
	struct page *p = c->state;
	if (p->next == p->name_count || p->listed == web_number(c, "limit") || p->next == PAGE_READS_MAX) {
		page_end(c);
		return;
	}
	buf_clear(&p->store.subject);
	buf_append_str(&p->store.subject, p->names[p->next].subject);
	store_read(&p->store, STORE_LAST, 0, page_read_done);
}

static void page_read_done(struct web_call *c, const struct store_msg *m)
{
	struct page *p = c->state;
	if (m && p->ops->print(c, &p->answer, p->names[p->next].text, m)) p->listed++;
	p->next++;
	page_continue(c);
}

static int name_compare(const void *a, const void *b)
{
	return slice_cmp(((const struct page_name *)a)->text, ((const struct page_name *)b)->text);
}

static void page_consider(struct page *p, const char *subject, const char *search, struct slice after)
{
	size_t at = p->text.n;
	bool has_name = p->ops->name(&p->text, slice_from(slice_of_str(subject), p->prefix_bytes));
	const char *name = buf_str(&p->text) + at;
	if (has_name && slice_cmp(slice_of(name, p->text.n - at), after) > 0 && strcasestr(name, search))
		p->names[p->name_count++] =
			(struct page_name) { .at = at, .bytes = p->text.n - at, .subject = subject };
	else
		p->text.n = at;
}

static void page_subjects_answered(struct web_call *c, json_t *info, size_t tag)
{
	struct page *p = c->state;
	(void)tag;
	if (store_fail_answer(&p->store, info)) return;
	p->subjects = json_incref(json_get_field(info, "state.subjects"));
	size_t count = json_object_size(p->subjects);
	p->is_complete = (uint64_t)json_get_number(info, "total") <= count;
	p->names = mem_alloc((count + 1) * sizeof *p->names);
	const char *search = web_text(c, "search");
	struct slice after = slice_of_str(web_text(c, "after"));
	for (void *at = json_object_iter(p->subjects); at; at = json_object_iter_next(p->subjects, at))
		page_consider(p, json_object_iter_key(at), search, after);
	for (size_t i = 0; i < p->name_count; i++)
		p->names[i].text = slice_of(p->text.p + p->names[i].at, p->names[i].bytes);
	qsort(p->names, p->name_count, sizeof *p->names, name_compare);
	json_begin(&p->answer);
	json_begin_array(&p->answer, p->ops->member);
	page_continue(c);
}

void store_page(struct web_call *c, enum store_kind kind, const char *infix, const char *pattern,
	const struct store_page_ops *ops)
{
	struct page *p = store_open(c, kind, sizeof *p, page_deinit);
	if (!p) return;
	struct store *s = &p->store;
	p->ops = ops;
	s->skips_denied = true;
	store_subject_begin(s, infix);
	p->prefix_bytes = s->subject.n;
	buf_append_str(&s->subject, pattern);
	if (subject_is_valid(buf_slice(&s->subject)))
		web_api_try(c, page_subjects_answered, 0, json_pack("{s:s}", "subjects_filter", buf_str(&s->subject)),
			"STREAM.INFO.%s", buf_str(&s->stream));
	else
		web_fail(c, 400,
			"pattern must be words between dots; * stands for one word, and > for all further ones");
}
