/* SPDX-License-Identifier: Apache-2.0 */
/* user_reduction — keeps the subjects of a station, its `republish` and the copies of its dead letters from undoing the
 * revocation of a permission (docs/operate/permissions.md). These settings have no owner, and serve other users too.
 *
 *   `thebes user set`, a reload    the previous permissions are known, and the change is refused
 *   a start                        they are not. The user who has made such a setting, and may no longer make it, is
 *                                  suspended from what the setting feeds; the setting stays in effect for the others */
#ifndef THEBES_USER_REDUCTION_H
#define THEBES_USER_REDUCTION_H

#include "thebes/api_request.h"
#include "thebes/auth_revocation.h"

/* Returns false with *e set if the settings of a station would preserve an access that the change takes from the
 * user. */
[[nodiscard]] bool user_reduction_is_effective(
	const struct api *api, const struct stored_user *old, const struct stored_user *next, struct js_error *e);
/* The same for a reload. `arg` is a struct api. */
auth_change_fn user_reduction_allows_reload;

struct user_suspensions {
	ARRAY(struct auth_suspension);
	struct arena texts;
};
/* Finds the suspensions that the current settings and permissions need. Searches the audit log of the affected
 * accounts. */
void user_suspensions_find(struct user_suspensions *found, const struct api *api);
void user_suspensions_deinit(struct user_suspensions *found);
/* Returns false with *e set if the change removes the cause of a suspension from a station that stays: the user could
 * then read what that has stored since the revocation. `next` is nullptr for the deletion of the stream. */
[[nodiscard]] bool user_suspensions_allow_change(
	const struct api *api, const struct station *s, const struct stream_config *next, struct js_error *e);
/* Returns true if the setting that has caused one of the current suspensions is gone. Much cheaper than a search. */
bool user_suspensions_lack_cause(const struct api *api);
/* Returns true if the list has a suspension of the same user and access. */
bool user_suspensions_contain(const struct auth_suspension *list, size_t count, const struct auth_suspension *s);

#endif
