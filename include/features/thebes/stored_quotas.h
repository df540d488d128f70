/* SPDX-License-Identifier: Apache-2.0 */
/* stored_quotas — a quota that is set while the server runs must reach every node, and its tenant must not be able to lift it.
 * So it is an object of the account that has set it. The system account's objects name any account; those of another account
 * apply only to itself. Part of the module accounts. Loop thread only. */
#ifndef THEBES_STORED_QUOTAS_H
#define THEBES_STORED_QUOTAS_H

#include "thebes/auth.h"
#include "thebes/objects.h"

#define QUOTA_KIND "quota"
enum { QUOTA_NAME_BYTES_MAX = 255 }; /* of its account, and of its user */

object_check_fn stored_quota_check;

/* Returns false with *e set if the account may not store a quota with these fields, which are JSON. */
must_check bool stored_quota_may_put(const struct account *owner, struct slice fields, struct js_error *e);

struct stored_quotas;

/* Puts the objects into auth->quotas, also when they change; the node then calls quotas_commit. The arguments are borrowed until
 * stored_quotas_free. */
struct stored_quotas *stored_quotas_new(struct auth *auth, struct catalogue *catalogue);
void stored_quotas_reload(struct stored_quotas *s); /* the file may name another system account now */
void stored_quotas_free(struct stored_quotas *s);   /* NULL is allowed */

#endif
