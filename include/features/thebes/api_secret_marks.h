/* SPDX-License-Identifier: Apache-2.0 */
/* api_secret_marks — connectors, tiers and alerts that wait for their secrets (thebes/object_secrets.h). Part of the
 * module api. */
#ifndef THEBES_API_SECRET_MARKS_H
#define THEBES_API_SECRET_MARKS_H

#include "thebes/object_secrets.h"
#include "thebes/objects.h"

#define STAND_IN_SECRET "https://kept.invalid/0123456789abcdef" /* valid as a URL and as a key */

/* Returns a copy of the fields with a valid value in the place of each mark, so that the other fields can be checked.
 * Nothing may connect with it. */
must_check json_t *stand_in_fields_new(const json_t *fields);
bool fields_lack_secrets(const json_t *fields);
/* Appends a sentence with the command that gives the object its secrets. Returns false if it lacks none. */
bool missing_secrets_print(struct buf *to, const struct object *o);
void missing_secrets_put_trouble(struct buf *b, const struct object *o); /* as the member `trouble`, if there is one */

#endif
