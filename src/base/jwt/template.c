/* SPDX-License-Identifier: Apache-2.0 */
/* The templates in the permissions of a scope. An entry gives one subject for each combination of its tags' values. */
#include "thebes/jwt.h"

enum { FUNCTIONS_MAX = 16 }; /* in one entry */

struct expansion {
	const struct jwt *user, *account;
	struct arena *arena;
	struct buf subject; /* the part that is made so far */
	ARRAY(struct slice) made;
	size_t count, bytes;
	bool is_deny;
};

/* Finds the first `{{function}}`. */
static bool template_split(struct slice text, struct slice *before, struct slice *function, struct slice *after)
{
	const uint8_t *open = text.n ? memmem(text.p, text.n, "{{", 2) : NULL;
	if (!open) return false;
	*before = slice_first(text, (size_t)(open - text.p));
	struct slice rest = slice_from(text, before->n + 2);
	const uint8_t *close = rest.n ? memmem(rest.p, rest.n, "}}", 2) : NULL;
	if (!close) return false;
	*function = slice_first(rest, (size_t)(close - rest.p));
	*after = slice_from(rest, function->n + 2);
	while (function->n && function->p[0] == ' ') *function = slice_from(*function, 1);
	while (function->n && function->p[function->n - 1] == ' ') function->n--;
	return true;
}

static bool template_subject_is_valid(struct slice s)
{
	size_t token_at = 0;
	for (size_t i = 0; i <= s.n; i++) {
		if (i < s.n && s.p[i] <= ' ') return false;
		if (i < s.n && s.p[i] != '.') continue;
		if (i == token_at || (i < s.n && i - token_at == 1 && s.p[token_at] == '>')) return false;
		token_at = i + 1;
	}
	return true;
}

static bool expansion_emit(struct expansion *x)
{
	if (++x->count > JWT_TEMPLATE_SUBJECTS_MAX) return false;
	if (!template_subject_is_valid(buf_slice(&x->subject))) return !x->is_deny;
	struct slice copy = slice_of(arena_strndup(x->arena, x->subject.p, x->subject.n), x->subject.n);
	array_push(&x->made, copy);
	x->bytes += copy.n;
	return true;
}

static bool expansion_continue(struct expansion *x, struct slice rest, unsigned depth);

static bool expansion_insert(struct expansion *x, struct slice value, struct slice rest, unsigned depth)
{
	size_t length = x->subject.n;
	buf_append_slice(&x->subject, value);
	bool is_good = x->bytes + x->subject.n <= JWT_TEMPLATE_BYTES_MAX && expansion_continue(x, rest, depth + 1);
	x->subject.n = length;
	return is_good;
}

/* Tags are written in lower case, as `name:value`. */
static bool tag_has_name(struct slice tag, struct slice name)
{
	if (tag.n <= name.n || tag.p[name.n] != ':') return false;
	for (size_t i = 0; i < name.n; i++)
		if (tag.p[i] != (name.p[i] >= 'A' && name.p[i] <= 'Z' ? name.p[i] | 0x20 : name.p[i])) return false;
	return true;
}

static bool expansion_insert_tags(
	struct expansion *x, const struct jwt_texts *tags, struct slice name, struct slice rest, unsigned depth)
{
	bool is_found = false;
	x->bytes += tags->count / 8; /* bounds the time too */
	for (size_t i = 0; i < tags->count; i++) {
		if (!tag_has_name(tags->at[i], name)) continue;
		is_found = true;
		if (!expansion_insert(x, slice_from(tags->at[i], name.n + 1), rest, depth)) return false;
	}
	return is_found || expansion_insert(x, SLICE(" "), rest, depth); /* which no valid subject has */
}

static bool function_has_argument(struct slice function, struct slice start, struct slice *argument)
{
	if (!slice_has_prefix(function, start) || function.p[function.n - 1] != ')') return false;
	*argument = slice_of(function.p + start.n, function.n - start.n - 1);
	return true;
}

static bool expansion_continue(struct expansion *x, struct slice rest, unsigned depth)
{
	struct slice before, function, after, tag;
	if (!template_split(rest, &before, &function, &after)) {
		buf_append_slice(&x->subject, rest);
		return expansion_emit(x);
	}
	if (depth == FUNCTIONS_MAX) return false;
	buf_append_slice(&x->subject, before);
	const struct {
		struct slice function, value;
	} plain[] = { { SLICE("name()"), x->user->name }, { SLICE("subject()"), x->user->subject },
		{ SLICE("account-name()"), x->account->name },
		{ SLICE("account-subject()"), x->user->issuer_account } };
	for (size_t i = 0; i < COUNT_OF(plain); i++)
		if (slice_eq_nocase(function, plain[i].function))
			return expansion_insert(x, plain[i].value, after, depth);
	if (function_has_argument(function, SLICE("tag("), &tag))
		return expansion_insert_tags(x, &x->user->tags, tag, after, depth);
	return function_has_argument(function, SLICE("account-tag("), &tag) &&
	       expansion_insert_tags(x, &x->account->tags, tag, after, depth);
}

static bool list_has_template(const struct jwt_texts *list)
{
	struct slice before, function, after;
	for (size_t i = 0; i < list->count; i++)
		if (template_split(list->at[i], &before, &function, &after)) return true;
	return false;
}

static bool expansion_run(struct expansion *x, struct jwt_texts *list)
{
	bool is_good = true;
	for (size_t i = 0; is_good && i < list->count; i++) {
		buf_clear(&x->subject);
		is_good = expansion_continue(x, list->at[i], 0);
	}
	const size_t bytes = x->made.count * sizeof *list->at;
	*list = (struct jwt_texts) { arena_alloc(x->arena, bytes + 1), x->made.count };
	if (bytes) memcpy(list->at, x->made.items, bytes);
	buf_deinit(&x->subject);
	array_deinit(&x->made);
	return is_good;
}

bool jwt_template_expand(
	struct jwt_permissions *permissions, const struct jwt *user, const struct jwt *account, struct arena *arena)
{
	for (size_t i = JWT_LISTS; i-- > 0;) { /* a deny list before its allow list */
		struct jwt_texts *list = &permissions->lists[i];
		bool is_deny = i == JWT_PUBLISH_DENY || i == JWT_SUBSCRIBE_DENY;
		struct expansion x = { .user = user, .account = account, .arena = arena, .is_deny = is_deny };
		if (!list_has_template(list)) continue;
		if (!expansion_run(&x, list)) return false;
		if (is_deny || list->count) continue;
		/* An empty allow list would allow everything. */
		struct slice *all = arena_alloc(arena, sizeof *all);
		*all = SLICE(">");
		permissions->lists[i + 1] = (struct jwt_texts) { all, 1 };
	}
	return true;
}
