/* SPDX-License-Identifier: Apache-2.0 */
/* jws — signed tokens (RFC 7515) and sets of public keys (RFC 7517). Pure functions. Keys and URLs inside a token are
 * never used. */
#ifndef THEBES_OIDC_JWS_H
#define THEBES_OIDC_JWS_H

#include "thebes/json.h"

enum { JWS_KEYS_MAX = 256 };
#define JWS_ALGORITHMS "RS256 to RS512, PS256 to PS512, ES256 to ES512 and EdDSA"

struct jws {
	json_t *header, *claims;               /* owned objects */
	struct buf claims_text, signature;     /* decoded */
	struct slice covered;                  /* borrowed from the text */
	const struct jws_algorithm *algorithm; /* NULL: none of JWS_ALGORITHMS */
};
/* Returns NULL, or a static sentence. Call jws_deinit in both cases. */
must_check const char *jws_parse(struct jws *t, struct slice text);
void jws_deinit(struct jws *t);

struct jws_keys {
	struct jws_key *at; /* owned */
	size_t count;
};
/* Skips keys that are invalid, too weak, or not for signatures. Returns false, with no keys, if the text is no key set. */
must_check bool jws_keys_parse(struct jws_keys *keys, struct slice text);
void jws_keys_deinit(struct jws_keys *keys);
/* Returns a checksum of the public key itself, since a provider may give its id to another key. */
uint32_t jws_key_checksum(const struct jws_keys *keys, size_t index);

enum jws_proof { JWS_SIGNED, JWS_WRONG_SIGNATURE, JWS_UNKNOWN_KEY };
/* Needs t->algorithm. With JWS_SIGNED, *index (may be NULL) is that of the key. */
enum jws_proof jws_verify(const struct jws *t, const struct jws_keys *keys, size_t *index);

#endif
