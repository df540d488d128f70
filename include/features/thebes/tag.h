/* SPDX-License-Identifier: Apache-2.0 */
/* tag — labels with a color on stations, schemas and users (docs/use/tags.md). A tag is an object that lists what it is on.
 * Loop thread only. */
#ifndef THEBES_TAG_H
#define THEBES_TAG_H

#include "thebes/objects.h"
#include "thebes/station.h"

#define TAG_KIND "tag"
enum { TAG_NAME_BYTES_MAX = 20, TAG_TARGETS_MAX = 1000 /* of each kind */ };

object_check_fn tag_check;

/* Takes tags off what is removed, on the catalogue's leader. Both arguments are borrowed. */
struct tags *tags_new(struct stations *stations, struct catalogue *catalogue);
void tags_free(struct tags *tags); /* NULL allowed; before the catalogue closes */

#endif
