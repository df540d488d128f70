/* SPDX-License-Identifier: Apache-2.0 */
/* Parses what the service answers: listings, errors and ranges. */
#include "s3_internal.h"
#include "thebes/http.h"
#include "xml.h"

enum { TOKEN_BYTES_MAX = 2048, CODE_BYTES_MAX = 64, MESSAGE_BYTES_MAX = 300 };

bool s3_etag_is_valid(struct slice etag)
{
	for (size_t i = 0; i < etag.n; i++)
		if (etag.p[i] <= ' ' || etag.p[i] >= 0x7f) return false;
	return etag.n <= S3_ETAG_BYTES_MAX;
}

static struct slice listing_keep(struct s3_listing *l, const struct buf *text)
{
	return text->n ? slice_of(arena_strndup(&l->texts, text->p, text->n), text->n) : SLICE_NULL;
}

static bool listing_add(struct s3_listing *l, struct slice entry, bool is_escaped, struct buf *text, struct buf *plain)
{
	struct s3_object o;
	if (l->objects.count == S3_LIST_KEYS_MAX || !xml_text(text, xml_find(entry, "Key")) ||
		(is_escaped && !http_unescape(plain, buf_slice(text), true)))
		return false;
	o.key = listing_keep(l, is_escaped ? plain : text);
	if (o.key.n == 0 || o.key.n > S3_KEY_BYTES_MAX || !xml_text(text, xml_find(entry, "ETag")) ||
		!s3_etag_is_valid(buf_slice(text)))
		return false;
	o.etag = listing_keep(l, text);
	if (slice_to_u64(xml_find(entry, "Size"), &o.bytes) != OK ||
		time_parse(xml_find(entry, "LastModified"), &o.changed_ns) != OK)
		return false;
	array_push(&l->objects, o);
	return true;
}

bool s3_listing_parse(struct s3_listing *l, struct slice xml)
{
	struct slice left = xml_find(xml, "ListBucketResult"), name, content;
	struct buf text = { 0 }, plain = { 0 };
	enum xml_step step = XML_INVALID;
	bool is_escaped = slice_eq(xml_find(left, "EncodingType"), SLICE("url")), is_valid = left.p != NULL;
	bool is_truncated = false;
	arena_init(&l->texts, 0);
	while (is_valid && (step = xml_next(&left, &name, &content)) == XML_ELEMENT) {
		if (slice_eq(name, SLICE("Contents"))) {
			is_valid = listing_add(l, content, is_escaped, &text, &plain);
		} else if (slice_eq(name, SLICE("IsTruncated"))) {
			is_truncated = slice_eq(content, SLICE("true"));
		} else if (slice_eq(name, SLICE("NextContinuationToken"))) {
			is_valid = xml_text(&text, content) && text.n <= TOKEN_BYTES_MAX;
			l->next_page = listing_keep(l, &text);
		}
	}
	if (!is_truncated) l->next_page = SLICE_NULL;
	buf_deinit(&text);
	buf_deinit(&plain);
	return is_valid && step == XML_END && (!is_truncated || l->next_page.n);
}

void s3_listing_deinit(struct s3_listing *l)
{
	arena_deinit(&l->texts);
	array_deinit(&l->objects);
}

void s3_text_print(struct buf *to, struct slice text, const struct secrets *secrets, size_t bytes_max)
{
	struct buf hidden = { 0 };
	secrets_hide(&hidden, secrets, text);
	buf_append_clean(to, slice_first(buf_slice(&hidden), bytes_max));
	buf_deinit(&hidden);
}

void s3_error_parse(struct slice xml, const struct secrets *secrets, struct buf *code, struct buf *why)
{
	struct slice error = xml_find(xml, "Error");
	struct buf message = { 0 };
	if (!xml_text(code, xml_find(error, "Code"))) buf_clear(code);
	if (code->n == 0) return;
	buf_append_str(why, ", ");
	s3_text_print(why, buf_slice(code), secrets, CODE_BYTES_MAX);
	if (xml_text(&message, xml_find(error, "Message")) && message.n) {
		buf_append_str(why, ": ");
		s3_text_print(why, buf_slice(&message), secrets, MESSAGE_BYTES_MAX);
	}
	buf_deinit(&message);
}

bool s3_content_range_parse(struct slice text, uint64_t *first, uint64_t *last, uint64_t *total)
{
	return slice_eq(http_split(&text, ' '), SLICE("bytes")) && slice_to_u64(http_split(&text, '-'), first) == OK &&
	       slice_to_u64(http_split(&text, '/'), last) == OK && slice_to_u64(text, total) == OK && *first <= *last &&
	       *last < *total;
}
