/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the values of a command's own options. */
#include "options.h"

const struct option_value *option_find(const struct options *o, const char *name)
{
	for (const struct option_value *v = o->own; v < o->own + o->own_count; v++)
		if (v->option->name[0] == name[0] && strcmp(v->option->name, name) == 0) return v;
	return NULL;
}

bool option_is_given(const struct options *o, const char *name)
{
	const struct option_value *v = option_find(o, name);
	return v && v->is_given;
}

const char *option_given_text(const struct options *o, const char *name)
{
	return option_is_given(o, name) ? option_text(o, name) : "";
}

uint64_t option_count_limit(const struct options *o, uint64_t otherwise)
{
	if (!option_is_given(o, "count")) return otherwise;
	return option_number(o, "count") ? option_number(o, "count") : UINT64_MAX;
}

/* `kinds` has a bit for each enum option_kind that the caller can read. */
static const struct option_value *option_declared(const struct options *o, const char *name, unsigned kinds)
{
	const struct option_value *v = option_find(o, name);
	ASSERT(v && (kinds & 1U << v->option->kind));
	return v;
}

bool option_flag(const struct options *o, const char *name) { return option_declared(o, name, 1U << FLAG)->is_given; }

const char *option_text(const struct options *o, const char *name)
{
	return option_declared(o, name, 1U << TEXT | 1U << WORD | 1U << ITEMS)->text;
}

uint64_t option_number(const struct options *o, const char *name)
{
	return option_declared(o, name, 1U << NUMBER | 1U << SIZE | 1U << TIME)->number;
}

const struct texts *option_list(const struct options *o, const char *name)
{
	return option_declared(o, name, 1U << LIST)->list;
}

void option_set_text(struct options *o, const char *name, const char *text)
{
	struct option_value *v = &o->own[option_declared(o, name, 1U << TEXT) - o->own];
	v->text = text;
	v->is_given = true;
}
