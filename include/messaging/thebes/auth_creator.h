/* SPDX-License-Identifier: Apache-2.0 */
/* auth_creator — a user with permissions on stations manages the stations and groups that it has created, while it may write
 * or read them (docs/operate/permissions.md). Part of the auth module. Loop thread only.
 *
 * A creator is a principal_id. Each partition with a creator has a private subscription that names both, so the node of a
 * client decides without a request, also if it has no JetStream (thebes/auth_by_name.h). */
#ifndef THEBES_AUTH_CREATOR_H
#define THEBES_AUTH_CREATOR_H

#include "thebes/auth.h"

#define CREATOR_KEY                                                                                                    \
	"thebes_creator" /* the id in stored configurations and backups; the name beside `config` in answers */
#define CREATOR_OF_COPY_KEY "thebes_copy_for" /* in a request that copies a group to a partition: its creator's name */

void creator_marker_print(struct buf *to, struct slice stream, struct slice creator);
/* Appends the id that the user of this name has now. */
void auth_creator_print(struct buf *to, const struct account *account, struct slice name);
/* Returns the name, borrowed from `creator`, which may be NULL. It is empty if that stored user was removed. */
struct slice auth_creator_name(const struct account *account, const char *creator);

/* What a user may create under at least one name. It is a hint for the console: each request is still checked. */
struct auth_creatable {
	bool stations, queues, groups, flows, buckets, object_stores;
};
struct auth_creatable auth_creatable_of(const struct auth_session *s);

#endif
