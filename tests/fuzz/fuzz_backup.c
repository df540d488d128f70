/* SPDX-License-Identifier: Apache-2.0 */
/* Arbitrary files of `thebes backup`. The target adds the checksums, which the fuzzer would never guess. For any input,
 * reading ends, a walk gives rising sequences, and what is encoded decodes to the same. */
#include <openssl/sha.h>

#include "thebes/backup_format.h"
#include "thebes/cipher_text.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { PARTS = 4 }; /* two index files and two message files */

static void digest_print(struct buf *to, struct slice bytes)
{
	uint8_t digest[SHA256_DIGEST_LENGTH];
	(void)SHA256(bytes.p, bytes.n, digest);
	hex_encode(to, slice_of(digest, sizeof digest));
}

static bool part_load(void *parts, const json_t *file, struct buf *content)
{
	buf_clear(content);
	buf_append_slice(content, ((struct slice *)parts)[json_integer_value(json_object_get(file, "bytes")) % PARTS]);
	return true;
}

static void walk_stream(const json_t *stream, struct slice parts[PARTS])
{
	struct backup_walk walk;
	struct backup_entry entry;
	uint64_t last = 0;
	backup_walk_init(&walk, stream, part_load, parts);
	while (backup_walk_next(&walk, &entry) == OK && entry.item.kind != ARCHIVE_END) {
		ASSERT(entry.bytes.n > 0 && entry.item.kind != ARCHIVE_KEPT);
		if (entry.item.kind != ARCHIVE_MSG) continue;
		ASSERT(entry.item.msg.seq > last);
		last = entry.item.msg.seq;
	}
	backup_walk_deinit(&walk);
}

/* Each part begins with its length. */
static void read_entries(struct slice in)
{
	struct slice parts[PARTS];
	for (size_t i = 0; i < PARTS; i++) {
		parts[i] = slice_first(slice_from(in, 1), in.n ? in.p[0] : 0);
		in = slice_from(in, 1 + parts[i].n);
	}
	json_t *stream = json_pack("{s:[{s:i},{s:i}],s:[{s:i,s:s,s:s},{s:i,s:s,s:s}]}", "index", "bytes", 0, "bytes", 1,
		"messages", "bytes", 2, "first", "1", "last", "9", "bytes", 3, "first", "10", "last", "99");
	walk_stream(stream, parts);
	json_decref(stream);
}

static void read_manifest(struct slice in, struct backup_key *key)
{
	struct buf file = { 0 };
	struct slice parts[PARTS] = { in };
	struct backup_problem problem;
	json_decref(backup_manifest_decode(in, 1, key, &problem));
	json_decref(backup_definitions_decode(in, &problem.text));
	buf_append_str(&file, key ? "thebes-backup 2 " : "thebes-backup 1 ");
	digest_print(&file, in);
	buf_append_byte(&file, '\n');
	buf_append_slice(&file, in);
	json_t *manifest = backup_manifest_decode(buf_slice(&file), 1, key, &problem);
	ASSERT(!manifest == (problem.text != NULL));
	if (manifest) walk_stream(json_array_get(json_object_get(manifest, "streams"), 0), parts);
	json_decref(manifest);
	buf_deinit(&file);
}

static void read_file(struct slice in, struct backup_key *key)
{
	struct buf name = { 0 }, content = { 0 }, file = { 0 };
	digest_print(&name, in);
	const char *problem = backup_file_decode(in, buf_str(&name), key, &content);
	ASSERT(!problem == (content.n > 0));
	if (in.n) {
		json_t *description = backup_file_encode(&file, in, key);
		problem = backup_file_decode(
			buf_slice(&file), json_string_value(json_object_get(description, "name")), key, &content);
		ASSERT(!problem && slice_eq(buf_slice(&content), in));
		json_decref(description);
	}
	buf_deinit(&name);
	buf_deinit(&content);
	buf_deinit(&file);
}

static void read_encrypted(struct slice in)
{
	struct backup_key *key =
		backup_key_new(SLICE("0123456789abcdef0123456789abcdef"), &(struct backup_key_random) { 0 });
	struct buf sealed = { 0 }, plain = { 0 };
	read_manifest(in, key);
	read_file(in, key);
	if (in.n < 4 || le32_get(in.p) < 16 || le32_get(in.p) > CIPHER_ROUNDS_MAX) /* others only take long */
		ASSERT(backup_key_open(key, 1, true, in, &plain) != OK);
	const bool has_rounds = backup_key_has_rounds(key);
	backup_key_seal(key, 1, in, &sealed);
	read_manifest(buf_slice(&sealed), key);
	size_t at = crc32c(0, sealed.p, sealed.n) % sealed.n;
	enum err renamed = backup_key_open(key, 2, has_rounds, buf_slice(&sealed), &plain);
	enum err cut = backup_key_open(key, 1, has_rounds, slice_first(buf_slice(&sealed), at), &plain);
	sealed.p[at] ^= 1;
	enum err changed = backup_key_open(key, 1, has_rounds, buf_slice(&sealed), &plain);
	ASSERT(renamed == ERR_CORRUPT && cut == ERR_CORRUPT && changed != OK && plain.n == 0);
	buf_deinit(&sealed);
	buf_deinit(&plain);
	backup_key_free(key);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice in = slice_of(data, size);
	read_entries(in);
	read_manifest(in, NULL);
	read_file(in, NULL);
	read_encrypted(in);
	return 0;
}
