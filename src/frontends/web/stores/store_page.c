/* SPDX-License-Identifier: Apache-2.0 */
/* A page of keys or objects. The stream lists the next of its subjects, and the last message of each says whether it is
 * deleted. While deleted ones leave the page short, further and larger batches of subjects follow.
 *
 * A nats-server lists all subjects, in any order. So each batch is also filtered and sorted here. */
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
	struct buf filter;
	size_t prefix_bytes; /* of each subject */
	struct buf after;    /* the last name that was read */
	struct buf answer;
	size_t read_count, listed_count;
	bool is_complete;
	/* the batch */
	json_t *subjects; /* owned */
	struct buf text;
	struct page_name *names; /* owned, sorted */
	size_t name_count, next;
	bool has_more; /* subjects follow it */
};

static void page_deinit(void *state)
{
	struct page *p = state;
	json_decref(p->subjects);
	buf_deinit(&p->filter);
	buf_deinit(&p->after);
	buf_deinit(&p->text);
	buf_deinit(&p->answer);
	mem_free(p->names);
	store_deinit(&p->store);
}

static bool page_has_rest(const struct page *p) { return p->next < p->name_count || p->has_more; }

static void page_end(struct web_call *c)
{
	struct page *p = c->state;
	json_end_array(&p->answer);
	if (page_has_rest(p))
		json_put_text(&p->answer, "next", buf_slice(&p->after));
	else
		json_put_raw(&p->answer, "next", SLICE("null"));
	json_put_bool(&p->answer, "is_complete", p->is_complete);
	json_end_object(&p->answer);
	web_reply_text(c, 200, buf_slice(&p->answer));
}

static store_read_fn page_read_done;
static web_outcome_fn page_subjects_answered;

static json_t *page_batch_new(struct web_call *c)
{
	struct page *p = c->state;
	const size_t wanted = size_max(web_number(c, "limit") - p->listed_count, p->read_count);
	struct buf after = { 0 };
	buf_append_slice(&after, slice_first(buf_slice(&p->filter), p->prefix_bytes));
	store_entry_subject(p->store.kind, &after, buf_slice(&p->after));
	json_t *batch = json_pack("{s:s,s:I,s:I,s:b,s:s}", "after", buf_str(&after), "limit",
		(json_int_t)size_min(wanted, PAGE_READS_MAX - p->read_count), "name_at", (json_int_t)p->prefix_bytes,
		"base64url", p->store.kind == STORE_OBJECTS, "search", web_text(c, "search"));
	buf_deinit(&after);
	return batch;
}

static void page_request_subjects(struct web_call *c, bool is_batch)
{
	struct page *p = c->state;
	json_t *body = json_pack("{s:s}", "subjects_filter", buf_str(&p->filter));
	if (is_batch) json_field_set(body, "thebes_page", page_batch_new(c));
	web_api_try(c, page_subjects_answered, is_batch, body, "STREAM.INFO.%s", buf_str(&p->store.stream));
}

static void page_continue(struct web_call *c)
{
	struct page *p = c->state;
	if (!page_has_rest(p) || p->listed_count == web_number(c, "limit") || p->read_count >= PAGE_READS_MAX) {
		page_end(c);
	} else if (p->next == p->name_count) {
		page_request_subjects(c, true);
	} else {
		buf_clear(&p->store.subject);
		buf_append_str(&p->store.subject, p->names[p->next].subject);
		store_read(&p->store, STORE_LAST, 0, page_read_done);
	}
}

static void page_read_done(struct web_call *c, const struct store_msg *m)
{
	struct page *p = c->state;
	const struct slice name = p->names[p->next++].text;
	if (m && p->ops->print(c, &p->answer, name, m)) p->listed_count++;
	p->read_count++;
	buf_clear(&p->after);
	buf_append_slice(&p->after, name);
	page_continue(c);
}

static int name_compare(const void *a, const void *b)
{
	return slice_cmp(((const struct page_name *)a)->text, ((const struct page_name *)b)->text);
}

static void page_consider(struct page *p, const char *subject, const char *search)
{
	const size_t at = p->text.n;
	const bool has_name =
		store_entry_name(p->store.kind, &p->text, slice_from(slice_of_str(subject), p->prefix_bytes));
	const char *name = buf_str(&p->text) + at;
	if (has_name && slice_cmp(slice_of(name, p->text.n - at), buf_slice(&p->after)) > 0 && strcasestr(name, search))
		p->names[p->name_count++] =
			(struct page_name) { .at = at, .bytes = p->text.n - at, .subject = subject };
	else
		p->text.n = at;
}

static void page_take_subjects(struct page *p, json_t *subjects, const char *search)
{
	json_decref(p->subjects);
	p->subjects = json_incref(subjects);
	p->names = mem_realloc(p->names, (json_object_size(subjects) + 1) * sizeof *p->names);
	p->name_count = p->next = 0;
	buf_clear(&p->text);

	for (void *at = json_object_iter(subjects); at; at = json_object_iter_next(subjects, at))
		page_consider(p, json_object_iter_key(at), search);
	for (size_t i = 0; i < p->name_count; i++)
		p->names[i].text = slice_of(p->text.p + p->names[i].at, p->names[i].bytes);
	qsort(p->names, p->name_count, sizeof *p->names, name_compare);
}

static void page_subjects_answered(struct web_call *c, json_t *info, size_t is_batch)
{
	struct page *p = c->state;
	if (is_batch && reply_is_error(info, JS_INVALID_JSON)) { /* nats-server refuses unknown members */
		page_request_subjects(c, false);
		return;
	}
	if (store_fail_answer(&p->store, info)) return;

	page_take_subjects(p, json_get_field(info, "state.subjects"), web_text(c, "search"));
	p->is_complete = json_get_count(info, "total") <= json_object_size(p->subjects);
	p->has_more = json_get_flag(info, "thebes_has_more");
	p->read_count += p->name_count == 0; /* so that the next batch is larger, and their number is limited */
	page_continue(c);
}

void store_page(struct web_call *c, enum store_kind kind, const char *infix, const char *pattern,
	const struct store_page_ops *ops)
{
	struct page *p = store_open(c, kind, sizeof *p, page_deinit);
	if (!p) return;
	p->ops = ops;
	p->store.skips_denied = true;
	store_subject_begin(&p->store, infix);
	p->prefix_bytes = p->store.subject.n;
	buf_printf(&p->filter, "%s%s", buf_str(&p->store.subject), pattern);
	if (!subject_is_valid(buf_slice(&p->filter))) {
		web_fail(c, 400,
			"pattern must be words between dots; * stands for one word, and > for all further ones");
		return;
	}

	buf_append_str(&p->after, web_text(c, "after"));
	json_begin(&p->answer);
	json_begin_array(&p->answer, ops->member);
	page_request_subjects(c, true);
}
