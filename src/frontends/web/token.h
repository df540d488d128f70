/* SPDX-License-Identifier: Apache-2.0 */
/* token — a login as signed text: "thb1_" and, in hexadecimal digits,
 *
 *   kind (1) | how (1) | flags (1) | expiry in ms (8) | random (8) | name of the user | HMAC-SHA-256 (32)
 *
 * The HMAC also covers the user's account and secret, which are not in the token. */
#ifndef THEBES_WEB_TOKEN_H
#define THEBES_WEB_TOKEN_H

#include "thebes/web.h"

#define TOKEN_PREFIX SLICE("thb1_")
enum { TOKEN_KEY_BYTES = 32, TOKEN_TEXT_BYTES_MAX = 4096 };

struct token {
	enum web_token_kind kind;
	enum auth_how how;
	bool is_password_empty;
	uint64_t expiry_ms, random; /* since 1970 */
	uint32_t key_tag;           /* of struct auth_session */
	struct slice user;
};
struct token_signer {
	const uint8_t *key; /* TOKEN_KEY_BYTES */
	struct slice account, secret;
};
void token_print(struct buf *text, const struct token *t, const struct token_signer *signer);
/* Does not check the signature. Decodes into `bytes`, which is empty, and from which the user is borrowed. */
must_check bool token_parse(struct slice text, struct buf *bytes, struct token *t);
bool token_is_signed(struct slice bytes /* of token_parse */, const struct token_signer *signer);

#endif
