/* SPDX-License-Identifier: Apache-2.0 */
/* json_verbatim — carries a user's JSON through jansson unchanged. Part of the module wire.
 *
 * A parser rounds numbers, drops repeated keys and rewrites escapes. So the value of such a member is quoted before the
 * text is parsed, is a string with its own JSON text in the tree, and is unquoted after the tree is printed. */
#ifndef THEBES_JSON_VERBATIM_H
#define THEBES_JSON_VERBATIM_H

#include "thebes/base.h"

/* Appends the JSON with a string in place of the value of each member, at any depth, that has one of the names. The list
 * ends with nullptr. The values are not checked, and invalid JSON around them stays invalid. */
void json_quote_members(struct buf *to, struct slice json, const char *const names[]);
/* Reverses that. */
void json_unquote_members(struct buf *to, struct slice json, const char *const names[]);
/* Appends valid JSON without white space and without needless escapes. Numbers and keys stay as they are. */
void json_minify(struct buf *to, struct slice json);

#endif
