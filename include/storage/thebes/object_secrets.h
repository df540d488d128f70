/* SPDX-License-Identifier: Apache-2.0 */
/* object_secrets — a backup may lack the secrets of an object. The restore then stores a mark in the place of each, and
 * the object waits until later puts have replaced or removed all marks. Like a secret, a mark is kept by a put that
 * omits it. Part of the module catalogue. */
#ifndef THEBES_OBJECT_SECRETS_H
#define THEBES_OBJECT_SECRETS_H

#include "thebes/json.h"

#define MISSING_SECRETS_KEY "missing_secrets" /* beside `secrets` in an answer: the names of the marked ones */
constexpr unsigned MISSING_SECRET_FORMAT_LEVEL = 11;

static inline json_t *missing_secret_new() { return json_pack("{s:b}", "missing", true); }
static inline bool secret_is_missing(const json_t *value)
{
	return json_object_size(value) == 1 && json_get_flag(value, "missing");
}

#endif
