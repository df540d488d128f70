/* SPDX-License-Identifier: Apache-2.0 */
/* station_rights — the permissions on stations, and the rules that turn them into subjects. */
#ifndef THEBES_STATION_RIGHTS_H
#define THEBES_STATION_RIGHTS_H

#include "auth_internal.h"

/* A rule allows its subjects to a user who has one of its rights. */
enum right {
	EVERYBODY = 0,
	READ = 1,  /* the whole station */
	GROUP = 2, /* that, or the group in the subject; without one there, any group */
	WRITE = 4,
	MANAGE = 8,
	ANY = GROUP | WRITE | MANAGE,
	READ_BUCKET = 16,
	IF_OWN =
		32, /* with GROUP: only the stream's leader can tell whether the object is the user's (auth_is_limited) */
};

/* What the placeholders of a rule have matched. Both are internal names, and borrowed from the subject. */
struct right_target {
	struct slice station, group;
};

bool station_rights_include(const struct permissions *p, unsigned rights, struct right_target target);
/* Returns the rights of the first rule with the subject's form that needs any; EVERYBODY if there is none. */
unsigned station_rights_needed(const struct permissions *p, struct slice subject, struct right_target *target);
/* Returns true if the rights allow the subject, but only by a rule with IF_OWN. */
bool station_rights_allow_only_own(const struct permissions *p, struct slice subject);
/* Returns the right and the view that a viewer needs. Returns false if no viewer may publish to the subject. */
bool station_rights_view_needed(
	const struct permissions *p, struct slice subject, enum auth_view *view, struct right_target *target);
/* Returns true if the list has an entry for the whole station. */
bool station_list_matches(const struct permissions *p, enum station_list list, struct slice station);
/* Returns what follows `$JS.API.` or `$JS.DOMAIN.API.`; empty for other subjects. */
struct slice station_rights_request(const struct permissions *p, struct slice subject);

#endif
