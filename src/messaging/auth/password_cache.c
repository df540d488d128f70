/* SPDX-License-Identifier: Apache-2.0 */
#include "password_cache.h"

#include <openssl/evp.h>

struct password_entry {
	struct list link; /* in password_order.by_use */
	enum password_state state;
	uint8_t digest[PASSWORD_DIGEST_BYTES];
};

static struct slice password_entry_key(const void *item)
{
	return slice_of(((const struct password_entry *)item)->digest, PASSWORD_DIGEST_BYTES);
}

static struct password_order *password_order_of(struct password_cache *cache, enum password_state state)
{
	return state == PASSWORD_RIGHT ? &cache->right : &cache->others;
}

static void password_entry_free(struct password_cache *cache, struct password_entry *e)
{
	(void)map_del(&cache->entries, password_entry_key(e));
	list_remove(&e->link);
	password_order_of(cache, e->state)->count--;
	mem_free(e);
}

void password_cache_init(struct password_cache *cache, struct io *io, uint64_t seed)
{
	*cache = (struct password_cache) { .io = io };
	map_init(&cache->entries, seed, password_entry_key);
	list_init(&cache->right.by_use);
	list_init(&cache->others.by_use);
}

void password_cache_deinit(struct password_cache *cache)
{
	struct password_entry *e;
	for (size_t i = 0; (e = map_next(&cache->entries, &i)) != NULL;) mem_free(e);
	map_deinit(&cache->entries);
	explicit_bzero(cache->key, sizeof cache->key);
}

void password_cache_digest(struct password_cache *cache, struct slice name, struct slice password, struct slice hash,
	uint8_t digest[PASSWORD_DIGEST_BYTES])
{
	if (!cache->has_key) io_random(cache->io, cache->key, sizeof cache->key);
	cache->has_key = true;
	const uint64_t lengths[] = { name.n, hash.n, password.n };
	const struct slice parts[] = { slice_of(cache->key, sizeof cache->key), slice_of(lengths, sizeof lengths), name,
		hash, password };
	EVP_MD_CTX *hashing = EVP_MD_CTX_new();
	int is_ok = hashing && EVP_DigestInit_ex(hashing, EVP_sha256(), NULL);
	for (size_t i = 0; is_ok && i < COUNT_OF(parts); i++) is_ok = EVP_DigestUpdate(hashing, parts[i].p, parts[i].n);
	is_ok = is_ok && EVP_DigestFinal_ex(hashing, digest, NULL);
	ASSERT(is_ok);
	EVP_MD_CTX_free(hashing);
}

enum password_state password_cache_get(struct password_cache *cache, const uint8_t digest[PASSWORD_DIGEST_BYTES])
{
	struct password_entry *e = map_get(&cache->entries, slice_of(digest, PASSWORD_DIGEST_BYTES));
	if (!e) return PASSWORD_NEW;
	list_remove(&e->link);
	list_push_back(&password_order_of(cache, e->state)->by_use, &e->link);
	return e->state;
}

void password_cache_put(
	struct password_cache *cache, const uint8_t digest[PASSWORD_DIGEST_BYTES], enum password_state state)
{
	struct password_order *order = password_order_of(cache, state);
	struct password_entry *e = map_get(&cache->entries, slice_of(digest, PASSWORD_DIGEST_BYTES));
	ASSERT(state != PASSWORD_NEW);
	if (e) password_entry_free(cache, e);
	if (order->count == PASSWORDS_CACHED_MAX)
		password_entry_free(cache, CONTAINER_OF(list_first(&order->by_use), struct password_entry, link));
	e = NEW(struct password_entry);
	e->state = state;
	memcpy(e->digest, digest, sizeof e->digest);
	(void)map_put(&cache->entries, e);
	list_push_back(&order->by_use, &e->link);
	order->count++;
}
