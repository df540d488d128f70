/* SPDX-License-Identifier: Apache-2.0 */
#include "sim_store.h"

#include <stdio.h>

#include "encryption/encryption.h"

static bool store_find_key(struct sim_node *n, const char *path, struct cipher_xts_key *out)
{
	static const char *const folders[] = { "/journal/", "/groups/", "/damaged/", "/set-aside/" };
	const char *slash = NULL;
	for (size_t i = 0; !slash && i < COUNT_OF(folders); i++) slash = strstr(path, folders[i]);
	for (unsigned copy = 0; slash && copy < 2; copy++) {
		char name[128];
		uint8_t bytes[256];
		struct identity i;
		struct cipher_key key;
		enum cipher_layout layout;
		size_t got = 0;
		struct slice store = slice_of(path, (size_t)(slash - path));
		if (slice_eq_str(store, SIM_JOURNAL_DIR)) store = SLICE("/store");
		(void)snprintf(name, sizeof name, "%.*s/identity.%u", SLICE_FMT(store), copy);
		if (sim_disk_read(n, name, 0, bytes, sizeof bytes, false, &got) != OK) continue;
		if (identity_file_decode(slice_of(bytes, got), &i) != OK || !i.is_encrypted) continue;
		bool is_known = identity_unwrap_key(&i, SIM_STORE_KEY, &key) ||
				identity_unwrap_key(&i, SIM_STORE_OTHER_KEY, &key);
		ASSERT(is_known);
		return encryption_of_file(&key, slash + 1, out, &layout);
	}
	return false;
}

enum err sim_store_read(
	struct sim_node *n, const char *path, uint64_t at, void *p, size_t size, bool from_device, size_t *got)
{
	struct cipher_xts_key key;
	if (!sim_store_has_key(sim_node_sim(n), NULL) || !store_find_key(n, path, &key))
		return sim_disk_read(n, path, at, p, size, from_device, got);
	size_t before = at % CIPHER_SECTOR_BYTES, bytes = round_up(before + size, CIPHER_BLOCK_BYTES), stored = 0;
	uint8_t *sectors = mem_alloc(bytes + 1);
	enum err e = sim_disk_read(n, path, at - before, sectors, bytes, from_device, &stored);
	stored -= stored % CIPHER_BLOCK_BYTES;
	cipher_xts_decrypt(&key, at / CIPHER_SECTOR_BYTES, sectors, stored);
	*got = stored > before ? size_min(size, stored - before) : 0;
	if (*got) memcpy(p, sectors + before, *got);
	mem_free(sectors);
	return e;
}
