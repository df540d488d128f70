/* SPDX-License-Identifier: Apache-2.0 */
/* Keys as people write them. */
#include "thebes/cipher_text.h"

#include <ctype.h>

static bool text_is_name(struct slice text)
{
	for (size_t i = 0; i < text.n; i++)
		if (!(isalpha(text.p[i]) || text.p[i] == '_' || (i > 0 && isdigit(text.p[i])))) return false;
	return text.n > 0;
}

static bool text_has_pair(struct slice text, const char *opening, const char *closing)
{
	const uint8_t *start = memmem(text.p, text.n, opening, strlen(opening));
	if (!start) return false;
	const struct slice rest = slice_from(text, (size_t)(start - text.p) + strlen(opening));
	return rest.n && (isalpha(rest.p[0]) || rest.p[0] == '_' || rest.p[0] == '.' || rest.p[0] == '$') &&
	       memmem(rest.p, rest.n, closing, strlen(closing));
}

bool cipher_text_is_like_variable(struct slice text)
{
	static const char *const pairs[][2] = { { "${", "}" }, { "$(", ")" }, { "{{", "}}" }, { "<<", ">>" } };
	struct buf bare = { 0 };
	cipher_text_append_bare(&bare, text);
	const struct slice key = buf_slice(&bare);
	if (key.n == 0) return false;
	bool is_like = (key.p[0] == '$' && text_is_name(slice_from(key, 1))) ||
		       (key.p[0] == '%' && key.p[key.n - 1] == '%' &&
			       text_is_name(slice_from(slice_first(key, key.n - 1), 1)));
	for (size_t i = 0; i < COUNT_OF(pairs); i++) is_like = is_like || text_has_pair(key, pairs[i][0], pairs[i][1]);
	explicit_bzero(bare.p, bare.n);
	buf_deinit(&bare);
	return is_like;
}
