/* SPDX-License-Identifier: Apache-2.0 */
/* auth_by_name — rights on a station that clients use by its name (docs/internals/by-name.md). Part of the auth module.
 *
 * Such a station has a private subscription to this prefix and its stream name. Nodes without JetStream mirror private
 * subscriptions, so every node of the cluster finds it in the account's router. */
#ifndef THEBES_AUTH_BY_NAME_H
#define THEBES_AUTH_BY_NAME_H

#include "thebes/auth.h"

#define BY_NAME_MARKER_PREFIX "$THEBES.BY_NAME."

/* For a publish that auth_can_publish has denied: returns the station's marker if the subject is the name of a station
 * that the user may write, else NULL. The message must be delivered to this subscription alone. */
struct sub *auth_station_to_write(const struct auth_session *s, struct slice subject);

#endif
