/* SPDX-License-Identifier: Apache-2.0 */
/* tag_internal — declarations shared by the files of this module. */
#ifndef THEBES_TAG_INTERNAL_H
#define THEBES_TAG_INTERNAL_H

#include "thebes/js_reply.h"
#include "thebes/tag.h"

#define TAG_DEFAULT_COLOR "#6557ff"

enum tag_target { TAG_STATION, TAG_SCHEMA, TAG_USER, TAG_TARGET_COUNT };
extern const char *const tag_target_words[TAG_TARGET_COUNT]; /* "station" */
extern const char *const tag_target_lists[TAG_TARGET_COUNT]; /* "stations": a field of the object */

struct tag_scope { /* borrowed */
	const struct stations *stations;
	const struct catalogue *catalogue;
	struct slice account;
};
bool tag_target_exists(const struct tag_scope *scope, enum tag_target target, struct slice name);
json_t *tag_fields_load(const struct object *tag /* NULL: a new one */);
ptrdiff_t tag_list_find(const json_t *list, struct slice name); /* -1: it is not there */
/* `tag` has the kind, account, name, owner and expected revision. */
void tag_put(struct catalogue *catalogue, struct object_change tag, const json_t *fields, struct object_req *r);

#endif
