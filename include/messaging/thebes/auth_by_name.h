/* SPDX-License-Identifier: Apache-2.0 */
/* auth_by_name — rights on a station that clients use by its name (docs/internals/by-name.md). Part of the auth module.
 *
 * Such a station has a private subscription to this prefix and its stream name, and one with a further token for the
 * number of each partition after the first. Nodes without JetStream mirror private subscriptions, so every node of the
 * cluster finds these markers in the account's router. */
#ifndef THEBES_AUTH_BY_NAME_H
#define THEBES_AUTH_BY_NAME_H

#include "thebes/auth.h"

#define BY_NAME_MARKER_PREFIX "$THEBES.BY_NAME."
#define BY_NAME_TAKEN_TOKEN "taken" /* ends the marker which says that a stream has the name too */

/* For a publish that auth_can_publish has denied: returns the station's marker if the subject is the name of a station
 * that the user may write, else NULL. The message must be delivered to this subscription alone. */
struct sub *auth_station_to_write(const struct auth_session *s, struct slice subject);
/* Returns true if `stream` is one of the partitions among which a station by name divides its messages. */
bool account_has_named_partition(const struct account *account, struct slice stream);
/* Returns true if a deny entry for publishing matches the subject, or another spelling of it. */
bool auth_denies_subject(const struct auth_session *s, struct slice subject);

/* ---- spellings. Each `to` loses its earlier content ---- */

bool token_is_station_name(struct slice token); /* with '#' for '.' */
/* Returns the station of `orders#eu$2`; empty if the token is no partition. */
struct slice partition_station(struct slice token);
/* Returns the token with the stream of an ack, or of a JetStream request, to this cluster; empty for other subjects. */
struct slice subject_stream(const struct account *account, struct slice subject);
/* Returns the subject, in `to`, with `name` and `suffix` in the place of its `token`. */
struct slice subject_respelled(
	struct buf *to, struct slice subject, struct slice token, struct slice name, const char *suffix);

/* ---- named acks (named_acks.c). Answers to flow control count as acks ---- */

/* Returns the token where a short ack has its stream; empty if the subject is no ack. */
struct slice ack_short_stream(struct slice subject);
/* Returns the length of a `$` and a number at the end of the subject, or 0. Runs for each ack. */
static inline size_t named_ack_suffix_bytes(struct slice subject)
{
	size_t at = subject.n;
	while (at > 0 && subject.p[at - 1] >= '0' && subject.p[at - 1] <= '9') at--;
	return at > 0 && at < subject.n && subject.p[at - 1] == '$' ? subject.n - at + 1 : 0;
}
/* These turn one spelling into the other, whatever stations exist. They return false for any other subject. */
bool ack_print_with_name(struct buf *to, struct slice subject);
bool ack_print_with_partition(struct buf *to, struct slice subject);
/* Returns true if the named ack is for a station by name of this account, or a link leads towards one. */
bool account_takes_named_ack(struct account *account, struct slice named);
/* For a publish that auth_can_publish has denied: returns true if it is an ack for another server or account that the
 * session may publish as `named`. */
bool auth_ack_needs_name(struct auth_session *s, struct slice subject, struct buf *named);

#endif
