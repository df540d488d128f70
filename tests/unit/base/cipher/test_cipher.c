/* SPDX-License-Identifier: Apache-2.0 */
#include <stdlib.h>
#include <unistd.h>

#include "check.h"
#include "thebes/base/text.h"
#include "thebes/cipher_file.h"
#include "thebes/cipher_text.h"
#include "thebes/io_uv.h"

static struct slice unhex(void *to, const char *hex)
{
	size_t n = strlen(hex) / 2;
	for (size_t i = 0; i < n; i++)
		((uint8_t *)to)[i] = (uint8_t)(hex_digit_value(hex[2 * i]) << 4 | hex_digit_value(hex[2 * i + 1]));
	return slice_of(to, n);
}

static void assert_begins_with(const void *bytes, const char *hex)
{
	uint8_t wanted[128];
	size_t n = unhex(wanted, hex).n;
	assert_memory_equal(bytes, wanted, n);
}

static void xts_gives_vector_10_of_ieee_1619(void **state)
{
	struct cipher_xts_key key;
	uint8_t bytes[CIPHER_SECTOR_BYTES + 512];
	(void)state;
	unhex(&key.data, "2718281828459045235360287471352662497757247093699959574966967627");
	unhex(&key.tweak, "3141592653589793238462643383279502884197169399375105820974944592");
	for (size_t i = 0; i < sizeof bytes; i++) bytes[i] = (uint8_t)i;
	cipher_xts_encrypt(&key, 0xfe, bytes, sizeof bytes);
	assert_begins_with(bytes + CIPHER_SECTOR_BYTES,
		"1c3b3a102f770386e4836c99e370cf9bea00803f5e482357a4ae12d414a3e63b"
		"5d31e276f8fe4a8d66b317f9ac683f44680a86ac35adfc3345befecb4bb188fd");
	memset(bytes + 512, 0, 512);
	cipher_xts_decrypt(&key, 0xfe, bytes, sizeof bytes);
	for (size_t i = 0; i < sizeof bytes; i++) assert_int_equal(bytes[i], i / 512 == 1 ? 0 : (uint8_t)i);
}

static void gcm_gives_case_16_of_its_specification_and_refuses_any_change(void **state)
{
	struct cipher_key key;
	uint8_t nonce[CIPHER_NONCE_BYTES], a[20], p[60];
	struct buf sealed = { 0 }, opened = { 0 };
	(void)state;
	unhex(&key, "feffe9928665731c6d6a8f9467308308feffe9928665731c6d6a8f9467308308");
	unhex(nonce, "cafebabefacedbaddecaf888");
	struct slice context = unhex(a, "feedfacedeadbeeffeedfacedeadbeefabaddad2");
	struct slice plain = unhex(p, "d9313225f88406e5a55909c5aff5269a86a7a9531534f7da2e4c303d8a318a72"
				      "1c3c0c95956809532fcf0e2449a6b525b16aedf5aa0de657ba637b39");
	struct cipher_gcm *g = cipher_gcm_new(&key);
	cipher_gcm_seal(g, nonce, context, plain, &sealed);
	assert_begins_with(sealed.p + sizeof nonce, "522dc1f099567d07f47f37a32a84427d");
	assert_begins_with(sealed.p + sealed.n - CIPHER_TAG_BYTES, "76fc6ece0f4e1768cddf8853bb2d551b");
	for (size_t i = 0; i < sealed.n; i++) {
		sealed.p[i] ^= 1;
		assert_false(cipher_gcm_open(g, context, buf_slice(&sealed), &opened));
		sealed.p[i] ^= 1;
		assert_false(cipher_gcm_open(g, context, slice_of(sealed.p, i), &opened));
	}
	assert_false(cipher_gcm_open(g, SLICE_NULL, buf_slice(&sealed), &opened));
	assert_true(cipher_gcm_open(g, context, buf_slice(&sealed), &opened));
	assert_true(slice_eq(buf_slice(&opened), plain));
	cipher_gcm_free(g);
	buf_deinit(&sealed);
	buf_deinit(&opened);
}

/* Case 2 of RFC 4231, and results of Python's hashlib.pbkdf2_hmac. */
static void keys_are_those_of_hmac_and_pbkdf2(void **state)
{
	struct cipher_key key = { "Jefe" }, out;
	(void)state;
	cipher_key_derive(&key, SLICE("what do ya want for nothing?"), &out);
	assert_begins_with(&out, "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843");
	cipher_key_from_text(SLICE("0123456789abcdef0123456789abcdef"), SLICE("salt"), 0, &out);
	assert_begins_with(&out, "1dfcb9ab860a9fa9789ba54c74e2d32a6dbe67bdf6159fdf5b9bbbb98dae1699");
	cipher_key_from_text(SLICE("0123456789abcdef0123456789abcde"), SLICE("salt"), 0, &out);
	assert_begins_with(&out, "c426db746923f8de5cf02816aa555308a5fb5685ac6f13f28c63118f681dc586");
	cipher_key_from_text(SLICE("0123456789abcdef0123456789abcdef"), SLICE("salt"), 1000, &out);
	assert_begins_with(&out, "ec5c35e6721eeb78f0e681bfc5a8c77989957ce7e8d6c8cf149f496d26b01fc4");
}

static void variables_that_were_not_expanded_are_recognised(void **state)
{
	static const char *const variables[] = { "$KEY", "$store_key_2\n", "${KEY}", "prod-${KEY:-x}", "$(cat key)",
		"%KEY%", "{{ .Values.key }}", "<< $KEY >>" };
	static const char *const keys[] = { "", "$", "%", "%%", "${", "$2a$11$abc", "pa$$word", "$1", "a$KEY", "}${a",
		"50%a%" };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(variables); i++)
		assert_true(cipher_text_is_like_variable(slice_of_str(variables[i])));
	for (size_t i = 0; i < COUNT_OF(keys); i++) assert_false(cipher_text_is_like_variable(slice_of_str(keys[i])));
}

static void a_key_file_loses_only_its_last_line_ends(void **state)
{
	(void)state;
	assert_true(slice_eq(cipher_text_of_file(SLICE(" a\nb \r\n\n")), SLICE(" a\nb ")));
	assert_int_equal(cipher_text_of_file(SLICE("\n")).n, 0);
	assert_int_equal(cipher_text_of_file(SLICE("\xef\xbb\xbf \n")).n, 0);
	assert_int_equal(cipher_text_of_file(SLICE("a\0b")).n, 0);
}

enum { MODEL_BYTES = 600000 };

static size_t draw(unsigned *seed, size_t below) { return (size_t)rand_r(seed) % below; }
static size_t draw_length(unsigned *seed) { return 1 + draw(seed, draw(seed, 50) ? 40 : MODEL_BYTES / 2); }

static void file_follows_model(struct io_file *f, enum cipher_layout layout)
{
	uint8_t *model = mem_zalloc((size_t)2 * MODEL_BYTES), *seen = mem_alloc(MODEL_BYTES);
	unsigned seed = 1;
	for (size_t end = 0, step = 0; end < MODEL_BYTES && step < 1000; step++) {
		size_t at = end, n = draw_length(&seed), got;
		uint64_t size;
		if (layout == CIPHER_LAYOUT_BLOCKS) {
			at = round_up(draw(&seed, end + 9000), CIPHER_BLOCK_BYTES);
			if (step % 3 == 0) at -= at % CIPHER_SECTOR_BYTES;
			n = round_up(n, CIPHER_BLOCK_BYTES);
		}
		for (size_t i = 0; i < n; i++) model[at + i] = (uint8_t)(step + i % 251);
		const struct slice parts[] = { slice_of(model + at, n / 3), SLICE_NULL,
			slice_of(model + at + n / 3, n - n / 3) };
		const struct slice whole = slice_of(model + at, n);
		assert_int_equal(
			step % 2 ? io_file_write(f, at, parts, COUNT_OF(parts)) : io_file_write(f, at, &whole, 1), OK);
		end = (size_t)u64_max(end, at + n);
		assert_int_equal(io_file_size(f, &size), OK);
		assert_int_equal(size, end);
		at = draw(&seed, end + 20);
		if (step % 3 == 0) at -= at % CIPHER_SECTOR_BYTES;
		n = step % 4 ? draw_length(&seed) : MODEL_BYTES;
		assert_int_equal(io_file_read(f, at, seen, n, &got), OK);
		assert_int_equal(got, at < end ? size_min(n, end - at) : 0);
		assert_true(memcmp(seen, model + at, got) == 0);
	}
	mem_free(model);
	mem_free(seen);
}

static void a_file_reads_as_it_was_written_in_both_layouts(void **state)
{
	const struct cipher_xts_key key = { { "data" }, { "tweak" } };
	struct io *io;
	(void)state;
	assert_int_equal(io_uv_new(&io), OK);
	for (enum cipher_layout layout = CIPHER_LAYOUT_BLOCKS; layout <= CIPHER_LAYOUT_APPENDED; layout++) {
		char path[] = "/tmp/thebes-cipher-XXXXXX";
		struct io_file *f;
		assert_int_equal(close(mkstemp(path)), 0);
		assert_int_equal(io_file_open(io, path, IO_OPEN_READ | IO_OPEN_WRITE, &f), OK);
		assert_int_equal(unlink(path), 0);
		f = cipher_file_new(f, &key, layout);
		file_follows_model(f, layout);
		io_file_close(f);
	}
	io_uv_free(io);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(xts_gives_vector_10_of_ieee_1619),
		cmocka_unit_test(gcm_gives_case_16_of_its_specification_and_refuses_any_change),
		cmocka_unit_test(keys_are_those_of_hmac_and_pbkdf2),
		cmocka_unit_test(variables_that_were_not_expanded_are_recognised),
		cmocka_unit_test(a_key_file_loses_only_its_last_line_ends),
		cmocka_unit_test(a_file_reads_as_it_was_written_in_both_layouts),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
