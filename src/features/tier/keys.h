/* SPDX-License-Identifier: Apache-2.0 */
/* keys — the keys that encrypt the objects of a tier (docs/internals/tiering.md#encryption). Pure functions. */
#ifndef THEBES_TIER_KEYS_H
#define THEBES_TIER_KEYS_H

#include <jansson.h>

#include "thebes/cipher.h"

enum { TIER_KEY_ID_BYTES = 8 };
enum { TIER_KEYS_MAX = 512 }; /* a stretched key counts twice */

struct tier_key {
	struct cipher_key secret;
	uint8_t id[TIER_KEY_ID_BYTES];
};
/* Zeroed: none. */
struct tier_keys {
	ARRAY(struct tier_key);
	bool encrypts; /* new objects, with the first one */
};
/* Reads the fields of a tier, with its secrets. Returns NULL, or a static sentence about the mistake. The caller deinits `k`
 * in either case. */
const char *tier_keys_parse(struct tier_keys *k, const json_t *fields);
void tier_keys_copy(struct tier_keys *to, const struct tier_keys *from);
void tier_keys_deinit(struct tier_keys *k);
const struct tier_key *tier_keys_find(const struct tier_keys *k, struct slice id); /* NULL: it has none */

#endif
