/* SPDX-License-Identifier: Apache-2.0 */
/* nkey — Ed25519 keys in the text form of NATS: base32 of a byte for the kind, the key and a CRC-16. Also the files in
 * which users keep them. Part of the module jwt. Pure functions, for any thread. */
#ifndef THEBES_NKEY_H
#define THEBES_NKEY_H

#include "thebes/base.h"

/* The value is that of the key's first letter in base32. */
enum nkey_kind { NKEY_ACCOUNT = 0, NKEY_SERVER = 13, NKEY_OPERATOR = 14, NKEY_USER = 20, NKEY_CURVE = 23 };
enum { NKEY_BYTES = 32, NKEY_TEXT_BYTES = 56 };

struct nkey_pair {
	enum nkey_kind kind;
	uint8_t seed[NKEY_BYTES];
	char text[NKEY_TEXT_BYTES + 1]; /* the public key */
};
void nkey_pair_init(struct nkey_pair *pair, enum nkey_kind kind, const uint8_t seed[NKEY_BYTES]);
/* Reads a seed such as `SUA…`. Returns false if it is none, or has a wrong checksum. */
must_check bool nkey_seed_parse(struct slice text, struct nkey_pair *pair);
void nkey_pair_wipe(struct nkey_pair *pair);

void nkey_print(char text[NKEY_TEXT_BYTES + 1], enum nkey_kind kind, const uint8_t key[NKEY_BYTES]);
bool nkey_is_public(struct slice text, enum nkey_kind kind);
must_check bool nkey_public_parse(struct slice text, enum nkey_kind kind, uint8_t key[NKEY_BYTES]);

/* Appends the signature in base64url. */
void nkey_sign(const struct nkey_pair *pair, struct slice data, struct buf *signature);
/* Returns true if the owner of the public key, which may be of any kind, has signed the data. The signature is in
 * base64url or base64. */
bool nkey_verify(struct slice public_key, struct slice data, struct slice signature);

/* ---- xkeys: X25519 keys, with which two parties encrypt messages for each other ---- */

enum { XKEY_NONCE_BYTES = 24 };
void xkey_pair_init(struct nkey_pair *pair, const uint8_t seed[NKEY_BYTES]);
/* Append the result. They return false if `peer` is no usable public xkey, or the message is not from its owner. */
must_check bool xkey_seal(const struct nkey_pair *own, struct slice peer, const uint8_t nonce[XKEY_NONCE_BYTES],
	struct slice text, struct buf *to);
must_check bool xkey_open(const struct nkey_pair *own, struct slice peer, struct slice sealed, struct buf *to);

/* Finds the JWT and the seed in a file of credentials, with or without lines of dashes around them. What is missing is
 * empty; both are borrowed from `text`, and are not checked. */
void creds_parse(struct slice text, struct slice *jwt, struct slice *seed);

#endif
