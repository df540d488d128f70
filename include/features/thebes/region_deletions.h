/* SPDX-License-Identifier: Apache-2.0 */
/* region_deletions — the deletions of streams that other regions may repeat. Part of the module region. Loop thread only. */
#ifndef THEBES_REGION_DELETIONS_H
#define THEBES_REGION_DELETIONS_H

#include "thebes/region.h"

enum { REGION_DELETIONS_MAX = 10000 }; /* that an account keeps for copies which have not confirmed them */

/* Deletes a stream at a user's request, like catalogue_stream_delete. Other regions then delete their copies. They save the
 * copy of a stream that has no leader, or that ends in any other way. */
void region_delete_stream(const struct api *api, struct slice account, struct slice name, struct catalogue_req *r);

#endif
