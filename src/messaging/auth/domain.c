/* SPDX-License-Identifier: Apache-2.0 */
/* domain — with a JetStream domain, `$JS.API.X` and `$JS.DOMAIN.API.X` are the same request. Each entry of a permission
 * list is entered under both spellings when the policy is made, so that no check has to know of them. */
#include "auth_internal.h"

struct slice domain_strip_bucket(struct slice domain_prefix, struct slice subject)
{
	if (domain_prefix.n == 0 || !slice_has_prefix(subject, domain_prefix)) return subject;
	struct slice rest = slice_from(subject, domain_prefix.n);
	return slice_has_prefix(rest, SLICE("$KV.")) ? rest : subject;
}

/* Returns the pattern for what follows the prefix in subjects that match; empty if none of them has the prefix. */
static struct slice pattern_after(struct slice pattern, struct slice prefix)
{
	struct slice literal = slice_first(prefix, prefix.n - 1), wanted, token;
	size_t at = 0;
	for (size_t prefix_at = 0; subject_next(literal, &prefix_at, &wanted);) {
		if (!subject_next(pattern, &at, &token)) return SLICE_NULL;
		if (slice_eq(token, SLICE(">"))) return token;
		if (!slice_eq(token, SLICE("*")) && !slice_eq(token, wanted)) return SLICE_NULL;
	}
	return at < pattern.n ? slice_from(pattern, at) : SLICE_NULL;
}

bool domain_translate(struct slice from_prefix, struct slice to_prefix, struct slice pattern, struct buf *out)
{
	struct slice rest = pattern_after(pattern, from_prefix);
	if (rest.n == 0) return false;
	buf_append_slice(out, to_prefix);
	buf_append_slice(out, rest);
	return true;
}
