/* SPDX-License-Identifier: Apache-2.0 */
/* password_cache — the results of recent bcrypt checks. It keeps only a digest of name, password and hash, under a key that
 * exists nowhere else, so a changed password has no entry. Wrong passwords never displace right ones. */
#ifndef THEBES_AUTH_PASSWORD_CACHE_H
#define THEBES_AUTH_PASSWORD_CACHE_H

#include "thebes/io.h"

enum { PASSWORD_DIGEST_BYTES = 32, PASSWORDS_CACHED_MAX = 16384 /* right ones, and as many others */ };

enum password_state {
	PASSWORD_NEW,   /* it has no entry */
	PASSWORD_TRIED, /* a login has presented it, and there is no result yet */
	PASSWORD_WRONG,
	PASSWORD_RIGHT,
};

struct password_cache {
	struct io *io;      /* borrowed */
	struct map entries; /* digest -> struct password_entry (owned) */
	struct password_order {
		struct list by_use; /* last used at the back */
		size_t count;
	} right, others;
	bool has_key;
	uint8_t key[32];
};
void password_cache_init(struct password_cache *cache, struct io *io, uint64_t seed);
void password_cache_deinit(struct password_cache *cache);
void password_cache_digest(struct password_cache *cache, struct slice name, struct slice password, struct slice hash,
	uint8_t digest[PASSWORD_DIGEST_BYTES]);
enum password_state password_cache_get(struct password_cache *cache, const uint8_t digest[PASSWORD_DIGEST_BYTES]);
void password_cache_put(
	struct password_cache *cache, const uint8_t digest[PASSWORD_DIGEST_BYTES], enum password_state state);

#endif
