/* SPDX-License-Identifier: Apache-2.0 */
/* auth_viewer — users who see stations and change nothing (docs/operate/users.md). Part of the auth module. A viewer
 * has rights on stations, with a table of its own in the place of the GRANT rows. Loop thread only. */
#ifndef THEBES_AUTH_VIEWER_H
#define THEBES_AUTH_VIEWER_H

#include "thebes/auth.h"

bool auth_is_viewer(const struct auth_session *s);
/* Returns true for a viewer who may see neither messages nor texts that can quote one. */
bool auth_hides_payloads(const struct auth_session *s);
/* A quick check for each delivery. If it returns false, so does auth_mask_answer. */
bool auth_may_mask(const struct auth_session *s, const struct msg *m);
/* Returns true if the message is an answer of the API with values that the user must not see: a viewer, or a user who may
 * not consume from a push consumer. The empty `masked` then has the payload to deliver. */
bool auth_mask_answer(const struct auth_session *s, const struct msg *m, struct buf *masked);

#endif
