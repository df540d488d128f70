/* SPDX-License-Identifier: Apache-2.0 */
/* create_only — a request that creates something accepts or changes an object that exists, unless it has this flag. The node
 * that orders the changes of the object checks it, so only one of several such requests succeeds. Part of the module stream. */
#ifndef THEBES_CREATE_ONLY_H
#define THEBES_CREATE_ONLY_H

#include "thebes/js_error.h"

#define CREATE_ONLY_KEY "create_only"
#define JS_CREATE_ONLY "thebes_create_only" /* the same in a JetStream request */

/* Sets JS_OBJECT_REVISION, with the text "the NOUN NAME exists already". Returns false. */
bool js_error_set_exists(struct js_error *e, const char *noun, struct slice name);

#endif
