/* SPDX-License-Identifier: Apache-2.0 */
/* revoked_tokens — the tokens of the web port that have ended early. Each is an object whose name is the token's id: the 32
 * digits of the token that hold its expiry and its random number. Part of the module accounts.
 *
 * Tokens are not stored, so the server cannot look up an id. To detect a mistyped one, users get the id with four check
 * digits in the place of the two highest bytes of the expiry, which are 0. */
#ifndef THEBES_REVOKED_TOKENS_H
#define THEBES_REVOKED_TOKENS_H

#include "thebes/base.h"

#define REVOKED_TOKEN_KIND "revoked_token"
enum {
	TOKEN_ID_DIGITS = 32,
	ACCOUNT_REVOKED_TOKENS_MAX = 20000,
	ACCOUNT_LOGOUTS_MAX = 16000, /* the rest is reserved for management users */
	USER_LOGOUTS_MAX = 1000,
};

struct token_id {
	char text[TOKEN_ID_DIGITS + 1]; /* in lower case; empty: there is no token */
	uint64_t expiry_ms;
};
/* Accepts an id with or without check digits, or a whole token, whose signature it does not check. */
must_check bool token_id_parse(struct slice text, struct token_id *id);
/* Appends the id with its check digits. */
void token_id_print(struct buf *to, const struct token_id *id);
/* Returns true if the token expired so long ago that a node with a late clock refuses it too. */
bool token_id_is_obsolete(const struct token_id *id, int64_t wall_ns);

#endif
