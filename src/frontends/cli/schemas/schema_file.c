/* SPDX-License-Identifier: Apache-2.0 */
/* Reads schema files as editors and shells save them. Equal schemas give equal texts, so that a file that was checked
 * out on Windows is no new version. */
#include "schemas/schemas.h"

#include <strings.h>

#include "file_read.h"
#include "thebes/schema.h"

enum {
	FILE_BYTES_MAX = 8 * SCHEMA_TEXT_BYTES_MAX
}; /* UTF-32 with CR LF; also the limit of a file that is referred to */

const char *schema_file_type(const char *path)
{
	static const struct {
		const char *ending, *type;
	} endings[] = { { ".json", "json" }, { ".proto", "protobuf" }, { ".avsc", "avro" }, { ".graphql", "graphql" },
		{ ".graphqls", "graphql" }, { ".gql", "graphql" } };
	const char *ending = strrchr(path, '.');
	for (size_t i = 0; ending && i < COUNT_OF(endings); i++)
		if (strcasecmp(ending, endings[i].ending) == 0) return endings[i].type;
	return NULL;
}

/* ---- encodings ---- */

struct encoding {
	const char *name;
	unsigned unit_bytes;
	bool is_big_endian;
};

static uint32_t encoding_unit(const struct encoding *e, const uint8_t *p)
{
	uint32_t unit = 0;
	for (unsigned i = 0; i < e->unit_bytes; i++) unit = unit << 8 | p[e->is_big_endian ? i : e->unit_bytes - 1 - i];
	return unit;
}

/* Returns NULL for UTF-8. Every kind of schema begins with an ASCII character, so a byte order mark is not needed. */
static const struct encoding *encoding_detect(struct slice bytes)
{
	static const struct encoding wide[] = { { "UTF-32", 4, false }, { "UTF-32", 4, true }, { "UTF-16", 2, false },
		{ "UTF-16", 2, true } };
	for (size_t i = 0; i < COUNT_OF(wide); i++) {
		uint32_t first = bytes.n >= wide[i].unit_bytes ? encoding_unit(&wide[i], bytes.p) : 0;
		if (first == 0xfeff || (first > 0 && first < 0x80)) return &wide[i];
	}
	return NULL;
}

static bool encoding_convert(const struct encoding *e, struct slice bytes, struct buf *to)
{
	if (bytes.n % e->unit_bytes) return false;
	for (size_t at = 0; at < bytes.n; at += e->unit_bytes) {
		uint32_t c = encoding_unit(e, bytes.p + at);
		uint32_t low = e->unit_bytes == 2 && at + 2 < bytes.n ? encoding_unit(e, bytes.p + at + 2) : 0;
		if (c >> 10 == 0xd800 >> 10 && low >> 10 == 0xdc00 >> 10) {
			c = 0x10000 + ((c & 0x3ff) << 10 | (low & 0x3ff));
			at += 2;
		}
		if (c > 0x10ffff || (c >= 0xd800 && c <= 0xdfff)) return false;
		uint8_t encoded[UTF8_BYTES_MAX];
		buf_append(to, encoded, utf8_encode(encoded, c));
	}
	return true;
}

/* ---- text ---- */

static void text_append_with_lf(struct buf *to, struct slice text)
{
	while (slice_has_prefix(text, SLICE("\xef\xbb\xbf"))) text = slice_from(text, 3);
	for (size_t i = 0; i < text.n; i++) {
		bool is_cr = text.p[i] == '\r';
		if (!is_cr || i + 1 == text.n || text.p[i + 1] != '\n') buf_append_byte(to, is_cr ? '\n' : text.p[i]);
	}
}

/* Returns the number of the first line that is not UTF-8 or has a zero byte; 0 if there is none. */
static size_t text_first_bad_line(struct slice text)
{
	for (size_t number = 1; text.n; number++) {
		ptrdiff_t end = slice_find(text, '\n');
		struct slice line = end < 0 ? text : slice_first(text, (size_t)end);
		json_t *checked = json_stringn((const char *)line.p, line.n);
		json_decref(checked);
		if (!checked || slice_find(line, 0) >= 0) return number;
		text = slice_from(text, line.n + 1);
	}
	return 0;
}

static bool text_decode(struct slice bytes, const char *name, size_t bytes_max, struct buf *text, struct buf *problem)
{
	const struct encoding *encoding = encoding_detect(bytes);
	struct buf converted = { 0 };
	bool is_converted = !encoding || encoding_convert(encoding, bytes, &converted);
	text_append_with_lf(text, encoding ? buf_slice(&converted) : bytes);
	buf_deinit(&converted);
	size_t line = text_first_bad_line(buf_slice(text));
	if (bytes.n > FILE_BYTES_MAX || text->n > bytes_max)
		buf_printf(problem, "%s is larger than the limit of %zu KiB%s", name, bytes_max / 1024,
			bytes_max == SCHEMA_TEXT_BYTES_MAX ? " for a schema" : "");
	else if (!is_converted)
		buf_printf(problem, "%s begins as %s, but is not valid in that encoding: save the file as UTF-8", name,
			encoding->name);
	else if (line)
		buf_printf(problem,
			"line %zu of %s is not UTF-8 text: save the file as UTF-8, or convert it, for instance with "
			"`iconv -f WINDOWS-1252 -t UTF-8`",
			line, name);
	return problem->n == 0;
}

bool schema_text_decode(struct slice bytes, const char *name, struct buf *text, struct buf *problem)
{
	if (text_decode(bytes, name, SCHEMA_TEXT_BYTES_MAX, text, problem) && text->n == 0)
		buf_printf(problem, "%s is empty", name);
	return problem->n == 0;
}

/* ---- files ---- */

static bool file_read_whole(const char *path, const char *name, struct buf *bytes, struct buf *problem)
{
	const int error = cli_file_read(path, FILE_BYTES_MAX + 1, false, bytes);
	if (error) buf_printf(problem, "can not read %s (%s)", name, strerror(error));
	return !error;
}

bool schema_file_read(const struct options *o, const char *path, struct buf *text)
{
	const char *name = strcmp(path, "-") == 0 ? "standard input" : path;
	struct buf bytes = { 0 }, problem = { 0 };
	bool is_read = file_read_whole(path, name, &bytes, &problem) &&
		       schema_text_decode(buf_slice(&bytes), name, text, &problem);
	if (problem.n) (void)cli_fail(o, "%s", buf_str(&problem));
	buf_deinit(&bytes);
	buf_deinit(&problem);
	return is_read;
}

bool schema_file_load(const char *path, struct buf *text, struct buf *problem)
{
	const char *name = strcmp(path, "-") == 0 ? "standard input" : path;
	struct buf bytes = { 0 };
	bool is_read = file_read_whole(path, name, &bytes, problem) &&
		       text_decode(buf_slice(&bytes), name, FILE_BYTES_MAX, text, problem);
	buf_deinit(&bytes);
	return is_read;
}
