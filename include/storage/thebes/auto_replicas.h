/* SPDX-License-Identifier: Apache-2.0 */
/* auto_replicas — the number that `auto` replicas stand for (thebes/stream/replicas.h). Part of the membership module. */
#ifndef THEBES_AUTO_REPLICAS_H
#define THEBES_AUTO_REPLICAS_H

#include "thebes/membership.h"

/* Returns the number for a new stream: the highest that the account's limits and the nodes allow, and at least that of
 * its configuration. `m` is NULL on a single node. */
int auto_replicas_choose(struct membership *m, const struct account *account, struct place_request q);

#endif
