/* SPDX-License-Identifier: Apache-2.0 */
/* auth_receive — what can be sent to a user. Part of the auth module. Loop thread only. */
#ifndef THEBES_AUTH_RECEIVE_H
#define THEBES_AUTH_RECEIVE_H

#include "thebes/auth.h"

#define AUTH_RECEIVES_NOTHING "may subscribe to no subject, and so gets no answers and no messages"

/* Returns true if the permissions refuse every subscription, so that a connection of the user can get no answer. */
bool auth_receives_nothing(const struct auth_session *s);

/* A guard is auth_can_receive for one subscription as text, so that a consumer on another node can apply it. */
/* Appends nothing if the rights on stations do not limit the deliveries to this subject. */
void auth_guard_print(const struct auth_session *s, struct slice subject, struct buf *to);
#define AUTH_GUARD_OF_NOTHING SLICE("\n ") /* allows no delivery */
/* Appends guards that allow only what both the result of auth_guard_print and `guards` allow. Both may be empty, and `guards`
 * may be any bytes. Leaves `guards` out if the result would have more than bytes_max. */
void auth_guards_restrict(struct slice guard, struct slice guards, size_t bytes_max, struct buf *to);
/* Returns true if there are no guards, or if one of them allows the delivery. */
bool auth_guards_allow(struct slice guards, const struct msg *delivery);

#endif
