/* SPDX-License-Identifier: Apache-2.0 */
/* Gives the catalogue the kinds of objects.def. The table is here because the checks belong to modules above it. */
#include "object_kinds.h"

#define OBJECT(kind, check, to_read, to_change, ...) object_check_fn check;
#include "objects.def"
#undef OBJECT

static const struct object_kind object_kinds[] = {
#define OBJECT(kind, check_fn, reader, changer, ...)                                                                   \
	{ .name = #kind,                                                                                               \
		.check = check_fn,                                                                                     \
		.to_read = OBJECT_##reader,                                                                            \
		.to_change = OBJECT_##changer,                                                                         \
		.secrets = __VA_ARGS__ },
#include "objects.def"
#undef OBJECT
	{ .name = NULL },
};

void node_object_kinds_add(struct catalogue *catalogue)
{
	for (const struct object_kind *kind = object_kinds; kind->name; kind++) object_kind_add(catalogue, kind);
}
