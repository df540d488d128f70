/* SPDX-License-Identifier: Apache-2.0 */
/* json — reads the fields of jansson's values, and converts between them and slices. Part of the module base.
 *
 * Keys match in their exact case, and a wrong type is no error. Requests of JetStream clients have other rules: js_json.h. */
#ifndef THEBES_JSON_H
#define THEBES_JSON_H

#include <jansson.h>

#include "thebes/base.h"

/* Fields of an object (which may be NULL) by a path such as "state.messages", so not by a key that may
 * contain a dot. A field that is missing or has another type is 0, empty or false. Results are borrowed from the object. */
json_t *json_get_field(const json_t *object, const char *path); /* NULL if it is missing; null is a value */
long long json_get_number(const json_t *object, const char *path);
uint64_t json_get_count(const json_t *object, const char *path);     /* a negative number is 0 */
const char *json_get_text(const json_t *object, const char *path);   /* never NULL; ends at the first NUL */
struct slice json_get_slice(const json_t *object, const char *path); /* as json_slice */
bool json_get_flag(const json_t *object, const char *path);
bool json_field_is(const json_t *object, const char *path, const char *text);
int64_t json_get_time_ns(const json_t *object, const char *path);
json_t *json_time_new(int64_t unix_ns); /* returns the time as an RFC 3339 string */
void json_field_set(json_t *object, const char *key, json_t *value /* taken */);

/* Returns the last member whose key differs at most in case, as Go's decoder does; NULL if it is absent or null. */
json_t *json_member_nocase(const json_t *object, const char *key);
/* Returns all bytes of a string, including NUL; SLICE_NULL for NULL and for a value of another type. */
struct slice json_slice(const json_t *value);
/* Returns a string with a copy of the text; NULL if the text is not UTF-8. */
json_t *json_text_new(struct slice text);
/* Appends the value, with jansson's `flags`. Returns false for NULL, and for a scalar without JSON_ENCODE_ANY. */
bool json_dump_append(struct buf *to, const json_t *value, size_t flags);

#endif
