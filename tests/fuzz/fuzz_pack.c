/* SPDX-License-Identifier: Apache-2.0 */
/* Packed batches from a malicious peer or a damaged disk. The input is used twice: as the bytes of a packed batch, and
 * as records, whose packed form must give them back, and is then damaged by the input. */
#include "thebes/pack.h"
#include "thebes/record_verified.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void pack_expect_whole(struct slice plain)
{
	struct batch_head head;
	struct slice records;
	struct record r;
	enum err e = batch_open(plain, &head, &records);
	while (e == OK) e = record_next_verified(&records, &r);
	ASSERT(e == ERR_EOF);
}

static void pack_try(struct packer *p, struct slice body, uint64_t seq)
{
	struct buf out = { 0 };
	uint8_t *exact = mem_dup(body.p, body.n); /* for the sanitizer */
	body.p = exact;
	const bool is_whole = batch_is_whole(body);
	if (batch_unpack(p, body, 0, &out) == OK) {
		ASSERT(is_whole && out.n <= batch_plain_bytes(body) && out.n <= body.n * PACK_RATIO_MAX);
		pack_expect_whole(buf_slice(&out));
	}

	buf_clear(&out);
	if (batch_unpack(p, body, seq, &out) == OK) pack_expect_whole(buf_slice(&out));
	ASSERT(out.n <= body.n * PACK_RATIO_MAX);
	buf_deinit(&out);
	mem_free(exact);
}

/* Four bytes describe a record. Its content is the start of the input, which therefore repeats. */
static void pack_records_of(struct slice input, struct buf *out)
{
	uint64_t seq = 0;
	batch_begin(out);
	for (size_t at = 0; at + 4 <= size_min(input.n, 4 * (size_t)BATCH_RECORDS_MAX); at += 4) {
		const uint8_t *b = input.p + at;
		const size_t trailer_bytes = (size_t)(b[3] % 3) * RECORD_TRAILER_UNIT;
		seq += b[0] % 4;
		batch_add(out, &(struct record) { .kind = b[0],
				       .flags = b[1],
				       .seq = b[0] % 4 ? seq : 0,
				       .time_ns = (int64_t)((uint64_t)le32_get(b) << 32),
				       .subject = slice_of(input.p, size_min(input.n, b[1] % 16)),
				       .headers = slice_of(input.p, size_min(input.n, b[1] / 16)),
				       .payload = slice_of(input.p, size_min(input.n, (size_t)b[2] * 8)),
				       .trailer = slice_of(input.p, input.n < trailer_bytes ? 0 : trailer_bytes),
				       .lineage = slice_of(input.p, size_min(input.n, b[3] / 16)) });
	}
	batch_end(out, seq);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct buf body = { 0 }, packed = { 0 }, room = { 0 };
	if (size < BATCH_HEAD_BYTES) return 0;
	struct packer *p = packer_new();
	buf_append(&packed, data, size / 8 * 8);
	le32_put(packed.p + 4, BATCH_PACKED_MAGIC);
	pack_try(p, buf_slice(&packed), data[4]);

	pack_records_of(slice_of(data, size), &body);
	buf_clear(&packed);
	(void)batch_pack(p, buf_slice(&body), data[0] & 16 ? PACK_HEADS : PACK_ALL, &packed);
	ASSERT(slice_eq(batch_plain(p, buf_slice(&packed), &room), buf_slice(&body)));
	for (size_t at = 0; at + 3 <= BATCH_HEAD_BYTES; at += 3) {
		const uint8_t *b = data + size - at - 3;
		packed.p[le16_get(b) % packed.n] ^= b[2];
		pack_try(p, buf_slice(&packed), data[4]);
	}

	packer_free(p);
	buf_deinit(&body);
	buf_deinit(&packed);
	buf_deinit(&room);
	return 0;
}
