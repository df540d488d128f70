/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/account_hash.h"

#include <openssl/sha.h>

#include "thebes/wire.h"

constexpr size_t ACCOUNT_HASH_LENGTH = 8;

void name_hash_print(struct buf *to, struct slice name, size_t length)
{
	static const char digits[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
	uint8_t digest[SHA256_DIGEST_LENGTH];
	ASSERT(length <= sizeof digest);
	(void)SHA256(name.p, name.n, digest);
	for (size_t i = 0; i < length; i++) buf_append_byte(to, (uint8_t)digits[digest[i] % (sizeof digits - 1)]);
}

/* nats-server looks for the function anywhere in a token that is enclosed in double braces. */
static bool token_is_account_function(struct slice token)
{
	const struct slice name = SLICE("account-hash");
	if (!slice_has_prefix(token, SLICE("{{"))) return false;
	for (size_t at = 0; at + name.n <= token.n; at++)
		if (slice_eq_nocase(slice_of(token.p + at, name.n), name)) return true;
	return false;
}

bool subject_has_account_hash(struct slice subject)
{
	struct slice token;
	for (size_t at = 0; subject_next(subject, &at, &token);)
		if (token_is_account_function(token)) return true;
	return false;
}

struct slice account_hash_expand(struct buf *to, struct slice subject, struct leaf_account_names names)
{
	struct slice token, invalid = SLICE_NULL;
	for (size_t at = 0, count = 0; subject_next(subject, &at, &token); count++) {
		if (count) buf_append_byte(to, '.');
		if (!token_is_account_function(token)) {
			buf_append_slice(to, token);
			continue;
		}

		struct slice account = SLICE_NULL;
		if (slice_eq_nocase(token, SLICE("{{account-hash()}}")))
			account = names.local;
		else if (slice_eq_nocase(token, SLICE("{{account-hash-leaf-remote()}}")))
			account = names.remote;
		else if (invalid.n == 0)
			invalid = token;

		if (account.n)
			name_hash_print(to, account, ACCOUNT_HASH_LENGTH);
		else
			buf_append_byte(to, '*');
	}
	return invalid;
}
