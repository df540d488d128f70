/* SPDX-License-Identifier: Apache-2.0 */
/* auth_revocation — lets the settings of stations be checked against a change of permissions on stations
 * (thebes/user_reduction.h), and suspends the permissions through which a revoked access would continue. Part of the
 * auth module. Loop thread only. */
#ifndef THEBES_AUTH_REVOCATION_H
#define THEBES_AUTH_REVOCATION_H

#include "thebes/stored_user.h"

/* ---- what a user with permissions on stations may do. `stream` is a partition, or else the result is false ---- */

bool auth_reads_station(const struct auth_session *s, struct slice stream); /* also as only one of its groups */
/* `list` is STATIONS_WRITE or STATIONS_MANAGE. */
bool auth_changes_station(const struct auth_session *s, enum station_list list, struct slice stream);
/* Returns true if its `publish` list lets it give the stream any subjects, as in nats-server. */
bool auth_configures_freely(const struct auth_session *s, struct slice stream);
bool auth_may_publish_all(const struct auth_session *s, struct slice pattern);
bool auth_may_subscribe_some(const struct auth_session *s, struct slice pattern);

/* ---- sessions for these checks, without suspensions. Release them with auth_session_release ---- */

/* The user need not be in the catalogue. Returns false if its lists are invalid. */
[[nodiscard]] bool auth_session_of_stored(
	struct auth_session *s, struct account *account, const struct stored_user *user);
/* Returns false unless the user has permissions on stations, and the configuration file gives them to it by its
 * name. */
[[nodiscard]] bool auth_session_of_configured(struct auth_session *s, struct account *account, struct slice name);

/* ---- suspensions ---- */

enum suspended_access {
	SUSPENDS_STATION, /* also managing it: else the user could remove the setting, and then read what it stored */
	SUSPENDS_WRITING, /* to a station, and managing it */
	SUSPENDS_SUBSCRIPTION, /* to a subject */
};

/* The slices are borrowed. */
struct auth_suspension {
	enum suspended_access access;
	struct slice account, user;
	struct slice target;         /* the internal name of a station, without a partition; or a subject */
	struct slice stream;         /* whose setting is the cause */
	struct slice subject;        /* that this setting stores, or passes messages to */
	struct slice reason, remedy; /* for operators */
};

/* The result is valid until the configuration changes. */
const struct auth_suspension *auth_suspensions(const struct auth *a, size_t *count);

/* ---- configuring ---- */

/* Gets two sets of permissions on stations. `who` is such as `user "ann"`. Returns false, with a sentence in `why`, to
 * refuse the configuration. */
typedef bool auth_change_fn(
	void *arg, const char *who, const struct auth_session *old, const struct auth_session *next, struct buf *why);

struct auth_review {
	auth_change_fn *allows; /* for each user, role and default whose permissions change; may be nullptr */
	void *arg;
	const struct auth_suspension *suspensions; /* copied */
	size_t suspension_count;
	bool keeps_accounts; /* the configuration is the current one, and only the suspensions change */
};

/* Like auth_configure. `review` may be nullptr. */
[[nodiscard]] enum err auth_configure_reviewed(
	struct auth *a, const struct auth_conf *c, const struct auth_review *review, struct buf *why);

#endif
