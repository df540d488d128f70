/* SPDX-License-Identifier: Apache-2.0 */
/* auth_manage — the permissions on stations that the subject of a request does not decide: to manage a station, and to
 * read one group (docs/operate/permissions.md). Part of the auth module. A session may be NULL, for the server itself.
 * Loop thread only. */
#ifndef THEBES_AUTH_MANAGE_H
#define THEBES_AUTH_MANAGE_H

#include "thebes/auth_requests.h"

/* Returns true if the user has the permission to manage the station of this partition, also as its creator. */
bool auth_manages_station(const struct auth_session *s, struct slice stream);
/* Returns true if only a permission on the partition's station allows the subject, and the user does not manage it. */
bool auth_lacks_manage(const struct auth_session *s, struct slice subject, struct slice stream);
/* Returns true if the user may send the request only for its own temporary consumers, or for the dead letters of some
 * groups. The leader of the stream checks that. */
bool auth_is_limited(const struct auth_session *s, struct slice subject);
bool auth_reads_group(
	const struct auth_session *s, struct slice stream, struct slice group); /* by station permissions */
/* Returns true if the headers of a message to the partition purge other messages, and the user lacks manage. */
bool auth_denies_rollup(const struct auth_session *s, const struct msg *m, struct slice stream);
/* Returns true for a push consumer of a station that the user manages, but may not read. */
bool auth_only_manages_pushed(const struct auth_session *s, const struct auth_consumer *c);

/* The parts of the sentence of auth_missing_right. The caller frees the buffers. */
struct missing_right {
	const char *right;         /* "read", "write", "manage", or "any" of them */
	struct buf station, group; /* the group is empty, a name, or "*" if the user may read only some groups */
	struct buf remedy;         /* how to grant it, or why no grant would help */
};
/* Returns false, and allocates nothing, unless a permission on one station would allow the subject. */
bool auth_describe_missing_right(const struct auth_session *s, struct slice subject, struct missing_right *missing);

/* These append `(missing right: "…")` with the text of auth_missing_right. Without a group, it is the whole station. */
void auth_print_missing_manage(const struct auth_session *s, struct slice stream, struct buf *to);
void auth_print_missing_read(const struct auth_session *s, struct slice stream, struct slice group, struct buf *to);

#endif
