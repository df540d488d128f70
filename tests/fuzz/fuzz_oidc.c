/* SPDX-License-Identifier: Apache-2.0 */
/* The input as a token, and as four lines: a set of keys, and the header, claims and signature of a token. */
#include "jws.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct slice fuzz_next_line(struct slice *text)
{
	ptrdiff_t end = slice_find(*text, '\n');
	struct slice line = end < 0 ? *text : slice_first(*text, (size_t)end);
	*text = slice_from(*text, line.n + 1);
	return line;
}

static void fuzz_token(struct slice text, const struct jws_keys *keys)
{
	struct jws t;
	if (!jws_parse(&t, text)) {
		ASSERT(json_is_object(t.header) && json_is_object(t.claims) && text.p[t.covered.n] == '.');
		if (t.algorithm && jws_verify(&t, keys, NULL) == JWS_SIGNED) ASSERT(keys->count && t.signature.n >= 64);
	}
	jws_deinit(&t);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice rest = slice_of(data, size);
	struct jws_keys keys;
	struct buf token = { 0 };
	bool is_set = jws_keys_parse(&keys, fuzz_next_line(&rest));
	ASSERT(keys.count <= (is_set ? JWS_KEYS_MAX : 0));
	for (int i = 0; i < 2; i++) {
		base64url_encode(&token, fuzz_next_line(&rest));
		buf_append_byte(&token, '.');
	}
	buf_append_slice(&token, rest);
	fuzz_token(buf_slice(&token), &keys);
	fuzz_token(slice_of(data, size), &keys);
	buf_deinit(&token);
	jws_keys_deinit(&keys);
	return 0;
}
