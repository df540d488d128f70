/* SPDX-License-Identifier: Apache-2.0 */
#include "check.h"

#include "compress.h"

static struct record compressed_of(struct slice payload, struct buf *out)
{
	assert_true(payload_compress(payload, out));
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

static void what_does_not_shrink_stays(void **state)
{
	uint8_t noise[4096];
	struct buf out = { 0 };
	struct prng r;
	(void)state;
	prng_init(&r, 1);
	for (size_t i = 0; i < sizeof noise; i++) noise[i] = (uint8_t)prng_next(&r);
	assert_false(payload_compress(slice_of(noise, sizeof noise), &out));
	assert_false(payload_compress(SLICE("aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"), &out));
	assert_int_equal(out.n, 0);
	struct record plain = { .payload = slice_of(noise, 10) };
	assert_int_equal(payload_bytes(&plain), 10);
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
	const struct CMUnitTest tests[] = { cmocka_unit_test(round_trip), cmocka_unit_test(what_does_not_shrink_stays),
		cmocka_unit_test(damage_is_refused) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
