/* SPDX-License-Identifier: Apache-2.0 */
#include "crl_file.h"

#include <openssl/err.h>

#include "thebes/base/text.h"

#define PEM_DASHES SLICE("-----")
#define PEM_BEGIN SLICE("-----BEGIN ")
#define UTF8_BOM SLICE("\xef\xbb\xbf")

enum { DER_SEQUENCE = 0x30, DER_LONG_LENGTH = 0x80 };

struct crl_reader {
	struct slice bytes;
	size_t text_at;    /* behind the last part */
	size_t padding_at; /* only zeros and white space follow */
	struct crl_file file;
};

static ptrdiff_t crl_search(struct slice s, struct slice word)
{
	const uint8_t *found = s.n ? memmem(s.p, s.n, word.p, word.n) : NULL;
	return found ? found - s.p : -1;
}

static size_t crl_line_of(const struct crl_reader *r, const uint8_t *place)
{
	size_t line = 1;
	for (const uint8_t *p = r->bytes.p; p < place; p++) line += *p == '\n';
	return line;
}

static void crl_note_ignored(struct crl_reader *r, const uint8_t *place)
{
	if (r->file.ignored_count++ == 0) r->file.ignored_line = crl_line_of(r, place);
}

static void crl_note_damage(struct crl_reader *r, const uint8_t *place)
{
	if (!r->file.damaged_line) r->file.damaged_line = crl_line_of(r, place);
}

/* ---- text between the parts ---- */

static bool crl_is_space(uint8_t c) { return c == ' ' || (c >= '\t' && c <= '\r'); }

/* Text may contain the escape sequences of a terminal, and the end-of-file mark of DOS. */
static bool crl_is_binary(uint8_t c) { return c < ' ' && !crl_is_space(c) && c != 0x1b && c != 0x1a; }

static struct slice crl_skip_blanks(struct slice s)
{
	while (s.n && (crl_is_space(s.p[0]) || slice_has_prefix(s, UTF8_BOM)))
		s = slice_from(s, crl_is_space(s.p[0]) ? 1 : UTF8_BOM.n);
	return s;
}

static struct slice crl_next_line(struct slice *text)
{
	const ptrdiff_t end = slice_find(*text, '\n');
	const struct slice line = slice_first(*text, end < 0 ? text->n : (size_t)end);
	*text = slice_from(*text, line.n + 1);
	return line;
}

static size_t crl_revoked_count(X509_CRL *list)
{
	const int count = sk_X509_REVOKED_num(X509_CRL_get_REVOKED(list));
	return count > 0 ? (size_t)count : 0;
}

/* Judges the text from the last part to `end`. `next` is the list that begins there, or NULL. The output of
 * `openssl crl -text` is reported unless it fits that list: with -noout, its own list is missing. */
static void crl_take_text(struct crl_reader *r, size_t end, X509_CRL *next)
{
	struct slice text = slice_from(slice_first(r->bytes, end), r->text_at);
	const uint8_t *dump = NULL, *unknown = NULL;
	size_t serial_count = 0;
	while (text.n) {
		const struct slice whole = crl_next_line(&text), line = crl_skip_blanks(whole);
		if (line.n == 0 || line.p[0] == '#') continue;

		if (slice_has_prefix(line, SLICE("-----END X509 CRL")))
			crl_note_damage(r, line.p); /* a list has lost its beginning */
		else if (!dump && slice_has_prefix(line, SLICE("Certificate Revocation List (CRL):")))
			dump = line.p;
		else if (dump && (line.n < whole.n || crl_search(line, SLICE("Revoked Certificates")) >= 0))
			serial_count += slice_has_prefix(line, SLICE("Serial Number:"));
		else if (!unknown)
			unknown = line.p;
	}

	const bool is_dump_alone = dump && (!next || serial_count != crl_revoked_count(next));
	if (unknown || is_dump_alone) crl_note_ignored(r, unknown ? unknown : dump);
}

/* ---- parts. Each function returns the size of the part at `at`, or 0 if none begins there ---- */

static X509_CRL *crl_decode(struct slice *der)
{
	const uint8_t *p = der->p;
	X509_CRL *list = der->n ? d2i_X509_CRL(NULL, &p, (long)der->n) : NULL;
	if (list) *der = slice_from(*der, (size_t)(p - der->p));
	return list;
}

static void crl_take_list(struct crl_reader *r, size_t at, X509_CRL *list /* taken */)
{
	crl_take_text(r, at, list);
	r->text_at = at;
	if (r->file.damaged_line) {
		X509_CRL_free(list);
		return;
	}
	const int count = sk_X509_CRL_push(r->file.lists, list);
	ASSERT(count > 0);
}

static void crl_take_other(struct crl_reader *r, size_t at, bool is_certificate)
{
	crl_take_text(r, at, NULL);
	crl_note_ignored(r, r->bytes.p + at);
	r->file.certificate_count += is_certificate;
}

/* Lists and certificates are a sequence that begins with a sequence. Its tag is also the digit 0 of a text. */
static size_t crl_read_der(struct crl_reader *r, size_t at)
{
	const struct slice start = slice_from(r->bytes, at);
	struct slice rest = start;
	if (start.n < 3 || start.p[0] != DER_SEQUENCE) return 0;
	if (start.p[1] < DER_LONG_LENGTH && start.p[2] != DER_SEQUENCE) return 0;

	X509_CRL *list = crl_decode(&rest);
	if (list) {
		crl_take_list(r, at, list);
		return start.n - rest.n;
	}

	const uint8_t *end = start.p;
	X509 *certificate = start.p[1] < DER_LONG_LENGTH ? NULL : d2i_X509(NULL, &end, (long)start.n);
	if (!certificate) return 0;
	X509_free(certificate);
	crl_take_other(r, at, true);
	return (size_t)(end - start.p);
}

/* Removes the text up to the next five dashes, and these, from *s. Returns false if there are none. */
static bool crl_next_field(struct slice *s, struct slice *field)
{
	const ptrdiff_t n = crl_search(*s, PEM_DASHES);
	if (n < 0) return false;
	*field = slice_first(*s, (size_t)n);
	*s = slice_from(*s, (size_t)n + PEM_DASHES.n);
	return true;
}

/* Returns false unless the body is one or more whole lists. */
static bool crl_read_body(struct crl_reader *r, size_t at, struct slice body)
{
	struct buf digits = { 0 }, der = { 0 };
	for (size_t i = 0; i < body.n; i++)
		if (!crl_is_space(body.p[i])) buf_append_byte(&digits, body.p[i]);

	bool is_good = base64_decode(&der, buf_slice(&digits)) && der.n;
	for (struct slice rest = buf_slice(&der); is_good && rest.n;) {
		X509_CRL *list = crl_decode(&rest);
		if (list) crl_take_list(r, at, list);
		is_good = list != NULL;
	}
	buf_deinit(&digits);
	buf_deinit(&der);
	return is_good;
}

/* A list in DER behind a block that was cut off must not pass as a part of that block. */
static bool crl_is_text(struct slice s)
{
	for (size_t i = 0; i < s.n; i++)
		if (crl_is_binary(s.p[i])) return false;
	return true;
}

static bool crl_begins_line(const struct crl_reader *r, size_t at)
{
	while (at > r->text_at && r->bytes.p[at - 1] != '\n' && crl_is_space(r->bytes.p[at - 1])) at--;
	if (at >= r->text_at + UTF8_BOM.n && slice_has_prefix(slice_from(r->bytes, at - UTF8_BOM.n), UTF8_BOM))
		at -= UTF8_BOM.n;
	return at == r->text_at || r->bytes.p[at - 1] == '\n';
}

static size_t crl_read_pem(struct crl_reader *r, size_t at)
{
	const struct slice start = slice_from(r->bytes, at);
	struct slice rest = slice_from(start, PEM_BEGIN.n), label = SLICE_NULL, body = SLICE_NULL, end = SLICE_NULL;
	if (!slice_has_prefix(start, PEM_BEGIN)) return 0;

	const bool has_fields =
		crl_next_field(&rest, &label) && crl_next_field(&rest, &body) && crl_next_field(&rest, &end);
	const size_t size = start.n - rest.n;
	const bool is_closed =
		has_fields && slice_has_prefix(end, SLICE("END ")) && slice_eq(slice_from(end, 4), label);
	const bool is_whole = is_closed && crl_is_text(slice_first(start, size));
	if (is_whole && crl_search(label, SLICE("CRL")) < 0) {
		crl_take_other(r, at, crl_search(label, SLICE("CERTIFICATE")) >= 0);
		return size;
	}
	if (is_whole && crl_read_body(r, at, body)) return size;

	/* Inside a line, the marker may belong to a comment. */
	if (crl_begins_line(r, at)) crl_note_damage(r, start.p);
	return 0;
}

struct crl_file crl_file_read(struct slice bytes)
{
	struct crl_reader r = { .bytes = bytes, .padding_at = bytes.n, .file.lists = sk_X509_CRL_new_null() };
	ASSERT(r.file.lists);
	while (r.padding_at && (bytes.p[r.padding_at - 1] == 0 || crl_is_space(bytes.p[r.padding_at - 1])))
		r.padding_at--;

	for (size_t at = 0; at < r.padding_at && !r.file.damaged_line;) {
		const size_t size = bytes.p[at] == '-' ? crl_read_pem(&r, at) : crl_read_der(&r, at);
		if (size)
			r.text_at = at += size;
		else if (crl_is_binary(bytes.p[at++]))
			crl_note_damage(&r, bytes.p + at - 1);
	}

	if (!r.file.damaged_line) crl_take_text(&r, bytes.n, NULL);
	ERR_clear_error();
	return r.file;
}

void crl_file_deinit(struct crl_file *f) { sk_X509_CRL_pop_free(f->lists, X509_CRL_free); }
