/* SPDX-License-Identifier: Apache-2.0 */
/* Stored work keeps its owner when another user changes it. Otherwise any change by an administrator would let the work
 * outlive the rights of the user who set it up. */

#include <jansson.h>

#include "thebes/api_rights.h"
#include "thebes/auth_principal.h"

bool api_fields_differ(const json_t *a, const json_t *b, const char *const *keys)
{
	for (; *keys; keys++) {
		const json_t *first = json_object_get(a, *keys), *second = json_object_get(b, *keys);
		if (first != second && !json_equal(first, second)) return true;
	}
	return false;
}

bool api_owner_exists(const struct api_request *r, const struct object *o)
{
	return auth_owner_exists(r->account, o->changed_by);
}

struct slice api_object_owner(
	const struct api_request *r, const struct object *old, const json_t *fields, api_owner_rule *changes_owner)
{
	const struct slice sender = buf_slice(&r->sender);
	if (!changes_owner || !old || old->changed_by.n == 0 || slice_eq(old->changed_by, sender)) return sender;
	return changes_owner(r, old, fields) ? sender : old->changed_by;
}
