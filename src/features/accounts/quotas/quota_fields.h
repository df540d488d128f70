/* SPDX-License-Identifier: Apache-2.0 */
/* quota_fields — the JSON form of a quota, in objects and requests. */
#ifndef THEBES_ACCOUNTS_QUOTA_FIELDS_H
#define THEBES_ACCOUNTS_QUOTA_FIELDS_H

#include "thebes/js_json.h"
#include "thebes/js_reply.h"
#include "thebes/quota.h"
#include "thebes/stored_quotas.h"

extern const char *const quota_rate_keys[QUOTA_UNITS];
#define QUOTA_REFUSE_KEY "refuse"

/* Checks the members and their types. A rate may be 0. */
must_check bool quota_fields_check(const json_t *fields, struct js_error *e);
struct quota_rates quota_fields_rates(const json_t *fields);
/* Appends the name of the object. It is a digest, because the names of users may have any characters. */
void quota_fields_print_name(struct buf *to, const json_t *fields);

#endif
