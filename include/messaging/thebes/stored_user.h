/* SPDX-License-Identifier: Apache-2.0 */
/* stored_user — users that are kept in the catalogue, not in the configuration file (docs/operate/permissions.md). Part of the
 * auth module, which looks a stored user up at each login and decides whether that user may log in:
 *
 *   a name in the file ─> the user of the file
 *   another name ──the catalogue is current──> the stored user, if the file has a user of its account
 *                ├─no stored user can match──> refused
 *                └─not known yet──> the login waits, and ends with AUTH_UNAVAILABLE after some seconds
 *
 * Names are unique on the whole server, as in the file. Loop thread only, except for stored_user_hash. */
#ifndef THEBES_STORED_USER_H
#define THEBES_STORED_USER_H

#include "thebes/auth.h"

enum {
	STORED_USERS_MAX = 1000,         /* of one account */
	STORED_USER_NAME_BYTES_MAX = 60, /* without the tenant */
	STORED_USER_TENANT_BYTES_MAX = 11,
	STORED_USER_PASSWORD_BYTES_MIN = 8,
	STORED_USER_PASSWORD_BYTES_MAX = 72, /* bcrypt ignores the rest */
	STORED_USER_GLOBS_MAX = 64,          /* in all lists of one user */
	STORED_USER_GLOBS_BYTES_MAX = 4096,
	STORED_USER_SUBJECTS_MAX = 64, /* to which one user may subscribe */
	STORED_USER_SUBJECTS_BYTES_MAX = 4096,
	STORED_USER_SALT_BYTES = 16,
	STORED_USER_HASH_BYTES = 60,
};

/* No password has this hash, whose cost is that of stored_user_hash. */
#define STORED_USER_NO_HASH SLICE("$2b$10$.....................................................")

enum station_list {
	STATIONS_READ,
	STATIONS_WRITE,
	STATIONS_DENY_READ,
	STATIONS_DENY_WRITE,
	STATIONS_MANAGE,
	STATION_LISTS
};

/* The slices are borrowed. */
struct stored_user {
	struct slice name; /* with `$` and the id of its tenant, unless that is 1 */
	struct slice account, hash;
	struct slice stations[STATION_LISTS]; /* globs; a comma follows each */
	struct slice subscribe; /* subjects, a comma after each; only of a restricted user who is no viewer */
	bool is_restricted;     /* to `stations`; else it has the account's default permissions */
	bool is_application;    /* it may not manage users */
	/* A viewer is a restricted application user whose `stations` are empty, so code that ignores these two grants nothing. */
	enum auth_view view;
	struct slice view_stations; /* globs as above */
	int64_t created_ns;
	uint64_t request_id; /* of the request that added it; 0: none */
	/* Random, and kept by backups and regions. 0: the user was added below format level 10. */
	uint64_t id;
	struct slice principal; /* see auth_principal.h; the catalogue sets it for a user with an id */
};

static inline struct slice stored_user_principal(const struct stored_user *user)
{
	return user->id ? user->principal : user->name;
}

/* Takes the next glob from one of stored_user.stations, or the next subject from stored_user.subscribe. */
static inline bool stored_user_next_glob(struct slice *list, struct slice *glob)
{
	ptrdiff_t comma = slice_find(*list, ',');
	if (comma < 0) return false;
	*glob = slice_first(*list, (size_t)comma);
	*list = slice_from(*list, (size_t)comma + 1);
	return true;
}

/* ---- names and passwords ---- */

/* Returns the end of a name that is `$` and a number; empty for tenant 1 and for a name without one. */
struct slice stored_user_tenant(struct slice name);
/* Returns the name without `$1`. */
struct slice stored_user_name(struct slice name);
bool stored_user_name_is_valid(struct slice name);
bool stored_user_password_is_valid(struct slice password);
bool stored_user_hash_is_valid(struct slice hash); /* it has the form and the cost of stored_user_hash */
bool stored_user_subject_is_valid(struct slice subject);
bool stored_user_subjects_are_valid(struct slice list); /* as stored_user.subscribe, and within the limits */
bool station_glob_is_valid(struct slice glob);
bool station_entry_is_valid(enum station_list list, struct slice entry); /* a glob; to read, also STATION/GROUP */
bool station_glob_matches(
	struct slice glob, struct slice name); /* an internal name in lower case, without a partition */
/* Slow by design: for a worker. Returns false if libcrypt fails. */
must_check bool stored_user_hash(
	struct slice password, const uint8_t salt[STORED_USER_SALT_BYTES], char hash[STORED_USER_HASH_BYTES + 1]);

/* ---- the users of the file ---- */

/* Returns the account of the file's user with this name, with or without `$1`; NULL if there is none. */
const struct account *auth_file_user_account(const struct auth *a, struct slice name);
/* Returns true if a user of the file in this account has the tenant. Else *other is that of any of these users. */
bool auth_account_has_tenant(
	const struct auth *a, const struct account *account, struct slice tenant, struct slice *other);

/* ---- logins ---- */

/* Call it in every turn. */
void auth_stored_users_update(struct auth *a, enum stored_users_state state, size_t count);
bool auth_session_is_stored(const struct auth_session *s);
/* Returns the session's stored user. Its version changes with each new password, and when it is added again. */
struct sink_user auth_session_stored_user(const struct auth_session *s);
struct slice stored_user_version(struct slice hash);
/* Returns true if the session has no restrictions and is not that of an application user. */
bool auth_session_is_management(const struct auth_session *s);
/* The same, if it also logged in by name and a password that is not empty, outside the system account. */
bool auth_session_manages_users(const struct auth_session *s);

#endif
