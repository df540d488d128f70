/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes, checks and reads the files of a backup.
 *
 *   manifest    "thebes-backup VERSION SHA-256\n" | JSON, which that digest covers
 *   other file  "THEBESB1" | u32 bytes of the content | the content as one block of LZ4
 *
 * With a key, the JSON is sealed, and another file is "THEBESB2" | the sealed plain file; "THEBESB3" if
 * that begins with the rounds of the key. */
#include "thebes/backup_format.h"
#include "thebes/json.h"

#include <lz4.h>
#include <openssl/sha.h>
#include <stdlib.h>

#define FILE_MAGIC "THEBESB1"
#define SEALED_MAGIC "THEBESB2"
#define STRETCHED_MAGIC "THEBESB3"
#define MANIFEST_MAGIC "thebes-backup "
enum { MAGIC_BYTES = sizeof FILE_MAGIC - 1, FILE_HEAD_BYTES = MAGIC_BYTES + 4, LZ4_RATIO_MAX = 255 };
enum { TOKEN_BYTES_MAX = 255 };

static void digest_print(struct buf *to, struct slice bytes)
{
	uint8_t digest[SHA256_DIGEST_LENGTH];
	(void)SHA256(bytes.p, bytes.n, digest);
	hex_encode(to, slice_of(digest, sizeof digest));
}

static bool digest_is(struct slice bytes, struct slice expected)
{
	struct buf digest = { 0 };
	digest_print(&digest, bytes);
	bool is_equal = slice_eq(buf_slice(&digest), expected);
	buf_deinit(&digest);
	return is_equal;
}

/* ---- files ---- */

json_t *backup_file_encode(struct buf *to, struct slice content, struct backup_key *key)
{
	struct buf name = { 0 };
	ASSERT(to->n == 0 && content.n > 0 && content.n <= BACKUP_FILE_BYTES_MAX);
	int bound = LZ4_compressBound((int)content.n);
	buf_append_str(to, FILE_MAGIC);
	buf_append_le32(to, (uint32_t)content.n);
	char *block = (char *)buf_reserve(to, (size_t)bound);
	int n = LZ4_compress_default((const char *)content.p, block, (int)content.n, bound);
	ASSERT(n > 0);
	to->n += (size_t)n;
	if (key) {
		struct buf plain = *to;
		*to = (struct buf) { 0 };
		buf_append_str(to, backup_key_has_rounds(key) ? STRETCHED_MAGIC : SEALED_MAGIC);
		backup_key_seal(key, 0, buf_slice(&plain), to);
		buf_deinit(&plain);
	}
	digest_print(&name, buf_slice(to));
	json_t *file = json_pack("{s:s,s:I}", "name", buf_str(&name), "bytes", (json_int_t)to->n);
	buf_deinit(&name);
	return file;
}

static const char *file_decompress(struct slice file, struct buf *content)
{
	if (file.n <= FILE_HEAD_BYTES || file.n > BACKUP_FILE_BYTES_MAX || !slice_has_prefix(file, SLICE(FILE_MAGIC)))
		return "it is no file of a backup";
	uint32_t n = le32_get(file.p + MAGIC_BYTES);
	struct slice block = slice_from(file, FILE_HEAD_BYTES);
	if (n == 0 || n > BACKUP_FILE_BYTES_MAX || n / LZ4_RATIO_MAX > block.n ||
		LZ4_decompress_safe((const char *)block.p, (char *)buf_reserve(content, n), (int)block.n, (int)n) !=
			(int)n)
		return "it cannot be decompressed";
	content->n = n;
	return NULL;
}

const char *backup_file_decode(struct slice file, const char *name, struct backup_key *key, struct buf *content)
{
	struct buf plain = { 0 };
	buf_clear(content);
	if (!digest_is(file, slice_of_str(name))) return "its checksum is wrong";
	if (!key) return file_decompress(file, content);
	const bool has_rounds = slice_has_prefix(file, SLICE(STRETCHED_MAGIC));
	bool is_open = (has_rounds || slice_has_prefix(file, SLICE(SEALED_MAGIC))) &&
		       backup_key_open(key, 0, has_rounds, slice_from(file, MAGIC_BYTES), &plain) == OK;
	const char *problem = is_open ? file_decompress(buf_slice(&plain), content) : "it cannot be decrypted";
	buf_deinit(&plain);
	return problem;
}

bool backup_file_name_is_valid(struct slice name)
{
	for (size_t i = 0; i < name.n; i++)
		if (!(name.p[i] >= '0' && name.p[i] <= '9') && !(name.p[i] >= 'a' && name.p[i] <= 'f')) return false;
	return name.n == BACKUP_NAME_BYTES;
}

/* ---- the manifest and the definitions ---- */

/* Names become parts of subjects, and so of lines of the protocol. */
static bool name_is_valid(struct slice name, const char *forbidden)
{
	for (size_t i = 0; i < name.n; i++)
		if (name.p[i] <= ' ' || name.p[i] == 0x7f || strchr(forbidden, name.p[i])) return false;
	return name.n > 0 && name.n <= TOKEN_BYTES_MAX;
}

static bool each_is_valid(const json_t *object, const char *key, bool (*is_valid)(const json_t *item))
{
	const json_t *list = json_object_get(object, key);
	for (size_t i = 0; i < json_array_size(list); i++)
		if (!is_valid(json_array_get(list, i))) return false;
	return json_is_array(list);
}

static bool file_is_valid(const json_t *file)
{
	uint64_t bytes = json_get_count(file, "bytes");
	return backup_file_name_is_valid(json_get_slice(file, "name")) && bytes > 0 && bytes <= BACKUP_FILE_BYTES_MAX;
}

/* Sequences are decimal texts, because jansson's integers end at 2^63. */
static bool file_range(const json_t *file, uint64_t *first, uint64_t *last)
{
	return slice_to_u64(json_get_slice(file, "first"), first) == OK &&
	       slice_to_u64(json_get_slice(file, "last"), last) == OK;
}

static bool stream_is_valid(const json_t *stream)
{
	const json_t *messages = json_object_get(stream, "messages");
	uint64_t previous = 0, first, last;
	for (size_t i = 0; i < json_array_size(messages); i++) {
		if (!file_range(json_array_get(messages, i), &first, &last) || first <= previous || last < first)
			return false;
		previous = last;
	}
	return name_is_valid(json_get_slice(stream, "name"), ".*>") &&
	       json_is_object(json_object_get(stream, "config")) && json_is_object(json_object_get(stream, "state")) &&
	       each_is_valid(stream, "index", file_is_valid) && each_is_valid(stream, "messages", file_is_valid);
}

static bool text_is_valid(const json_t *text) { return json_is_string(text); }

static bool manifest_has_parts(const json_t *manifest)
{
	const json_t *streams = json_object_get(manifest, "streams");
	for (size_t i = 0; i < json_array_size(streams); i++)
		if (json_is_true(json_object_get(json_array_get(streams, i), BACKUP_PARTS_KEY))) return true;
	return false;
}

void backup_manifest_encode(struct buf *to, const json_t *manifest, struct backup_key *key)
{
	struct buf sealed = { 0 };
	char *text = json_dumps(manifest, JSON_COMPACT);
	ASSERT(text);
	if (key) backup_key_seal(key, json_get_count(manifest, "number"), slice_of_str(text), &sealed);
	struct slice body = key ? buf_slice(&sealed) : slice_of_str(text);
	const int version = !key                         ? BACKUP_FORMAT_VERSION
			    : backup_key_has_rounds(key) ? BACKUP_FORMAT_VERSION_STRETCHED
							 : BACKUP_FORMAT_VERSION_ENCRYPTED;
	buf_printf(to, MANIFEST_MAGIC "%d ", version + (manifest_has_parts(manifest) ? BACKUP_FORMAT_PARTS_OFFSET : 0));
	digest_print(to, body);
	buf_append_byte(to, '\n');
	buf_append_slice(to, body);
	buf_deinit(&sealed);
	free(text);
}

static struct backup_problem manifest_take_head(struct slice *file, uint64_t *version)
{
	const struct backup_problem foreign = { "it is no manifest of a backup", .is_damage = true };
	ptrdiff_t end = slice_find(*file, '\n');
	if (end < 0 || !slice_has_prefix(*file, SLICE(MANIFEST_MAGIC))) return foreign;
	struct slice head = slice_from(slice_first(*file, (size_t)end), strlen(MANIFEST_MAGIC));
	ptrdiff_t blank = slice_find(head, ' ');
	if (blank < 0 || slice_to_u64(slice_first(head, (size_t)blank), version) != OK) return foreign;
	if (*version > BACKUP_FORMAT_PARTS_OFFSET) *version -= BACKUP_FORMAT_PARTS_OFFSET;
	if (*version < BACKUP_FORMAT_VERSION || *version > BACKUP_FORMAT_VERSION_STRETCHED)
		return (struct backup_problem) { .text = "it has the format of another version of Thebes" };
	*file = slice_from(*file, (size_t)end + 1);
	if (digest_is(*file, slice_from(head, (size_t)blank + 1))) return (struct backup_problem) { 0 };
	return (struct backup_problem) { "its checksum is wrong", .is_damage = true };
}

/* Appends the JSON. A key refuses a plain manifest, which anybody could have written. */
static struct backup_problem manifest_open(struct slice file, uint64_t number, struct backup_key *key, struct buf *json)
{
	uint64_t version = 0;
	const struct backup_problem of_head = manifest_take_head(&file, &version);
	const bool is_encrypted = version != BACKUP_FORMAT_VERSION;
	if (of_head.text) return of_head;
	if (is_encrypted && !key) return (struct backup_problem) { BACKUP_LACKS_KEY, .is_of_key = true };
	if (!is_encrypted && key) return (struct backup_problem) { BACKUP_NEEDS_NO_KEY, .is_of_key = true };
	if (!key) buf_append_slice(json, file);
	enum err e = key ? backup_key_open(key, number, version == BACKUP_FORMAT_VERSION_STRETCHED, file, json) : OK;
	if (e == ERR_INVALID)
		return (struct backup_problem) { "the key is wrong: it was encrypted with another one",
			.is_of_key = true };
	return (struct backup_problem) { .text = e == OK ? NULL : "it was changed or renamed after it was encrypted" };
}

json_t *backup_manifest_decode(
	struct slice file, uint64_t number, struct backup_key *key, struct backup_problem *problem)
{
	struct buf json = { 0 };
	*problem = manifest_open(file, number, key, &json);
	json_t *root = json.n ? json_loadb((const char *)json.p, json.n, JSON_REJECT_DUPLICATES, NULL) : NULL;
	buf_deinit(&json);
	if (problem->text) return NULL;
	if (file_is_valid(json_object_get(root, "definitions")) && each_is_valid(root, "streams", stream_is_valid) &&
		each_is_valid(root, "missing", text_is_valid))
		return root;
	problem->text = "its content is invalid";
	json_decref(root);
	return NULL;
}

static bool version_is_valid(const json_t *version) { return json_get_slice(version, "content").n > 0; }

static bool schema_is_valid(const json_t *schema)
{
	uint64_t active = json_get_count(schema, "active_version");
	return name_is_valid(json_get_slice(schema, "name"), "*>") &&
	       each_is_valid(schema, "versions", version_is_valid) && active > 0 &&
	       active <= json_array_size(json_object_get(schema, "versions"));
}

static bool user_is_valid(const json_t *user) { return json_get_slice(user, "name").n > 0; }

static bool object_is_valid(const json_t *object)
{
	return name_is_valid(json_get_slice(object, "kind"), ".*>") &&
	       name_is_valid(json_get_slice(object, "name"), ".*>") &&
	       json_is_object(json_object_get(object, "fields"));
}

json_t *backup_definitions_decode(struct slice content, const char **problem)
{
	json_t *root = content.n ? json_loadb((const char *)content.p, content.n, JSON_REJECT_DUPLICATES, NULL) : NULL;
	*problem = NULL;
	if (each_is_valid(root, "schemas", schema_is_valid) && each_is_valid(root, "users", user_is_valid) &&
		each_is_valid(root, "objects", object_is_valid))
		return root;
	*problem = "its content is invalid";
	json_decref(root);
	return NULL;
}

/* ---- entries ---- */

/* An entry never spans two files. ERR_EOF after the last one. */
static enum err cursor_next(struct backup_cursor *c, struct backup_entry *out)
{
	struct archive archive = { .format = ARCHIVE_HAS_ENTRIES, .entry_bytes_max = BACKUP_FILE_BYTES_MAX };
	while (c->at == c->content.n) {
		if (c->next_file == json_array_size(c->files)) return ERR_EOF;
		c->at = c->content.n = 0;
		if (!c->load(c->arg, json_array_get(c->files, c->next_file++), &c->content)) return ERR_IO;
	}
	struct slice all = slice_from(buf_slice(&c->content), c->at), rest = all;
	if (archive_next(&archive, &rest, &out->item) != OK) return ERR_CORRUPT;
	out->bytes = slice_first(all, all.n - rest.n);
	c->at += out->bytes.n;
	return OK;
}

/* Skips the files that end before the sequence, without loading them. */
static void cursor_skip_files(struct backup_cursor *c, uint64_t seq)
{
	uint64_t first, last;
	for (size_t i = c->next_file - (c->at < c->content.n); i < json_array_size(c->files); i++) {
		if (!file_range(json_array_get(c->files, i), &first, &last) || last >= seq) return;
		c->next_file = i + 1;
		c->at = c->content.n;
	}
}

enum err backup_cursor_find(struct backup_cursor *c, uint64_t seq, struct backup_entry *out)
{
	cursor_skip_files(c, seq);
	for (;;) {
		enum err e = cursor_next(c, out);
		if (e != OK) return e == ERR_EOF ? ERR_NOT_FOUND : e;
		if (out->item.kind != ARCHIVE_MSG) return ERR_CORRUPT;
		if (out->item.msg.seq >= seq) return out->item.msg.seq == seq ? OK : ERR_NOT_FOUND;
	}
}

void backup_cursor_deinit(struct backup_cursor *c) { buf_deinit(&c->content); }

void backup_walk_init(struct backup_walk *w, const json_t *stream,
	bool (*load)(void *arg, const json_t *file, struct buf *content), void *arg)
{
	*w = (struct backup_walk) { .index = { .load = load, .arg = arg, .files = json_object_get(stream, "index") },
		.messages = { .load = load, .arg = arg, .files = json_object_get(stream, "messages") } };
}

enum err backup_walk_next_in_index(struct backup_walk *w, struct backup_entry *out)
{
	const enum err e = cursor_next(&w->index, out);
	return e == ERR_EOF || (e == OK && out->item.kind == ARCHIVE_MSG) ? ERR_CORRUPT : e;
}

enum err backup_walk_next(struct backup_walk *w, struct backup_entry *out)
{
	if (w->seq == w->last) {
		const enum err e = backup_walk_next_in_index(w, out);
		if (e != OK || out->item.kind != ARCHIVE_KEPT) return e;
		if (out->item.first <= w->last) return ERR_CORRUPT;
		w->seq = out->item.first - 1;
		w->last = out->item.last;
	}
	return backup_cursor_find(&w->messages, ++w->seq, out);
}

void backup_walk_deinit(struct backup_walk *w)
{
	backup_cursor_deinit(&w->index);
	backup_cursor_deinit(&w->messages);
}
