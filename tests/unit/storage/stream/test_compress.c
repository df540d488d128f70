/* SPDX-License-Identifier: Apache-2.0 */
#include "check.h"

#include <lz4.h>

#include "compress.h"

/* Returns a record as versions up to 0.6.0 wrote it. */
static struct record compressed_of(struct slice payload, struct buf *out)
{
	const int most = LZ4_compressBound((int)payload.n);
	buf_append_le32(out, (uint32_t)payload.n);
	out->n += (size_t)LZ4_compress_default(
		(const char *)payload.p, (char *)buf_reserve(out, (size_t)most), (int)payload.n, most);
	return (struct record) { .flags = RECORD_COMPRESSED, .payload = buf_slice(out) };
}

static void round_trip(void **state)
{
	struct buf text = { 0 }, out = { 0 };
	(void)state;
	for (unsigned i = 0; i < 2000; i++) buf_printf(&text, "{\"order\":%u,\"state\":\"paid\"},", i);
	const size_t sizes[] = { 300, 1024, 4096, text.n };
	for (size_t i = 0; i < COUNT_OF(sizes); i++) {
		struct slice payload = slice_first(buf_slice(&text), sizes[i]);
		buf_clear(&out);
		struct record r = compressed_of(payload, &out);
		assert_true(r.payload.n < payload.n * 7 / 8);
		assert_int_equal(payload_bytes(&r), payload.n);
		uint8_t *to = mem_alloc(payload.n);
		assert_true(payload_expand(&r, to));
		assert_memory_equal(to, payload.p, payload.n);
		mem_free(to);
	}
	buf_deinit(&text);
	buf_deinit(&out);
}

/* Damaged payloads are refused, and none makes the caller allocate much more than its own size. */
static void damage_is_refused(void **state)
{
	static uint8_t text[5000], to[1 << 20];
	struct buf out = { 0 };
	(void)state;
	memset(text, 'a', sizeof text);
	struct record r = compressed_of(slice_of(text, sizeof text), &out);
	uint8_t *p = out.p;
	for (uint32_t size = 0; size < 20000; size += 997) { /* another size than the content has */
		le32_put(p, size);
		if (payload_is_valid(&r)) assert_false(payload_expand(&r, to));
	}
	le32_put(p, UINT32_MAX);
	assert_false(payload_is_valid(&r));
	le32_put(p, sizeof text);
	r.payload.n--;
	assert_false(payload_expand(&r, to));
	r.payload.n = 3;
	assert_false(payload_is_valid(&r));
	buf_deinit(&out);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(round_trip), cmocka_unit_test(damage_is_refused) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
