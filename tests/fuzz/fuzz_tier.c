/* SPDX-License-Identifier: Apache-2.0 */
/* Objects in a tier, their names, the fields of a tier, files of credentials, the records of a manifest, and the list of a
 * removed stream. The checksums of an object are computed for the input, so that its content is reached. */
#include "definition.h"
#include "format.h"
#include "machine.h"
#include "remains.h"

enum { FIRST_CODEC_AT = 52 };

static void object_read(struct slice input, const struct tier_cipher *cipher)
{
	if (input.n < tier_head_bytes(1)) return;
	struct tier_object o = { .first = le64_get(input.p + 8),
		.last = le64_get(input.p + 16),
		.part_count = le32_get(input.p + 24),
		.bytes = (uint32_t)input.n,
		.is_encrypted = input.p[FIRST_CODEC_AT + 1] != 0 };
	size_t head_bytes = tier_head_bytes(o.part_count);
	uint8_t *copy = mem_dup(input.p, input.n);
	if (head_bytes <= input.n) le32_put(copy + head_bytes - 4, o.head_crc = crc32c(0, copy, head_bytes - 4));
	struct tier_row *rows = tier_head_parse(slice_of(copy, input.n), &o);
	for (uint32_t i = 0; rows && i < o.part_count; i++) {
		ASSERT(rows[i].offset + rows[i].stored_bytes <= input.n && rows[i].last <= o.last);
		struct slice stored = slice_of(copy + rows[i].offset, rows[i].stored_bytes), records;
		rows[i].crc = crc32c(0, stored.p, stored.n);
		struct tier_part *p = tier_part_decode(&rows[i], stored, cipher);
		if (!p) continue;
		enum err e = batch_seek(buf_slice(&p->body), &p->table, p->last, &records);
		ASSERT(e == OK);
		tier_part_unref(p);
	}
	mem_free(rows);
	mem_free(copy);
}

/* An encrypted part opens only unchanged, in its place and with its key. Only the last case counts as a missing key. */
static void object_encrypt(struct slice input)
{
	json_t *fields = json_pack("{s:s}", "encryption_key", "0123456789abcdef0123456789abcdef");
	const struct tier_cipher none = { 0 };
	struct tier_builder b = { 0 };
	struct tier_object o = { .first = 1, .last = 1 };
	struct buf bytes = { 0 };
	(void)tier_keys_parse(&b.cipher.keys, fields);
	object_read(input, &b.cipher);
	tier_builder_add(&b, &(struct stream_msg) { .seq = 1, .subject = SLICE("a"), .payload = input });
	tier_builder_finish(&b, &o, &bytes);
	struct tier_row *row = tier_head_parse(buf_slice(&bytes), &o);
	ASSERT(row && row->is_encrypted);
	struct slice stored = slice_from(buf_slice(&bytes), row->offset);
	struct tier_part *part = tier_part_decode(row, stored, &b.cipher);
	ASSERT(part && !tier_part_decode(row, stored, &none) && tier_part_lacks_key(row, stored, &none));
	buf_append_str(&b.cipher.path, "elsewhere");
	ASSERT(!tier_part_decode(row, stored, &b.cipher) && !tier_part_lacks_key(row, stored, &b.cipher));
	buf_clear(&b.cipher.path);
	bytes.p[row->offset + row->crc % stored.n] ^= 1;
	ASSERT(!tier_part_lacks_key(row, stored, &none));
	row->crc = crc32c(0, stored.p, stored.n);
	ASSERT(!tier_part_decode(row, stored, &b.cipher));
	for (size_t i = 0; i < size_min(input.n, bytes.n); i++) bytes.p[i] ^= input.p[i];
	object_read(buf_slice(&bytes), &b.cipher);
	tier_part_unref(part);
	mem_free(row);
	buf_deinit(&bytes);
	tier_builder_deinit(&b);
	json_decref(fields);
}

static void records_apply(struct slice input)
{
	enum { RECORD_BYTES = 72 };
	struct machine m = { .seqs.last_seq = 1000 };
	buf_append_str(&m.manifest.folder, "lake/");
	if (input.n % 2) m.manifest.tracked_term = 1;
	manifest_apply(&m, input);
	for (; input.n >= RECORD_BYTES; input = slice_from(input, RECORD_BYTES)) {
		manifest_apply(&m, slice_first(input, RECORD_BYTES));
		manifest_note_erasure(&m.manifest, input.p[RECORD_BYTES - 1]);
	}
	for (size_t i = 1; i < m.manifest.count; i++)
		ASSERT(m.manifest.objects[i - 1].last < m.manifest.objects[i].first);
	ASSERT(m.manifest.released_to <= m.manifest.uploaded_to && m.manifest.uploaded_to <= m.seqs.last_seq);
	manifest_deinit(&m.manifest);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice input = slice_of(data, size);
	struct tier_credentials credentials = { 0 };
	struct tier_definition d;
	struct manifest restored = { 0 };
	struct remains remains;
	struct tier_keys keys;
	object_encrypt(input);
	records_apply(input);
	(void)tier_name_parse(input, &(struct tier_object) { 0 });
	if (manifest_restore_head(&restored, input) == OK)
		(void)manifest_restore_object(&restored, 1, slice_first(input, 64));
	(void)manifest_restore_tracking(&restored, input);
	manifest_deinit(&restored);
	if (remains_decode(input, &remains)) (void)remains_have(&remains, &(struct tier_object) { .first = 1 });
	if (tier_credentials_parse(&credentials, input))
		ASSERT(slice_find(buf_slice(&credentials.session_token), '\r') < 0);
	tier_credentials_deinit(&credentials);
	json_t *fields = json_loadb((const char *)data, size, 0, NULL);
	if (fields && !tier_definition_parse(&d, fields)) ASSERT(d.path.n > 0 && !strstr(d.url, "/.."));
	if (!tier_keys_parse(&keys, fields)) ASSERT(keys.count >= keys.encrypts && keys.count <= TIER_KEYS_MAX);
	tier_keys_deinit(&keys);
	json_decref(fields);
	return 0;
}
