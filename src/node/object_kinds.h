/* SPDX-License-Identifier: Apache-2.0 */
/* object_kinds — the kinds of objects that this server knows (objects.def). */
#ifndef THEBES_NODE_OBJECT_KINDS_H
#define THEBES_NODE_OBJECT_KINDS_H

#include "thebes/objects.h"

void node_object_kinds_add(struct catalogue *catalogue);

#endif
