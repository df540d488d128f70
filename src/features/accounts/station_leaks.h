/* SPDX-License-Identifier: Apache-2.0 */
/* station_leaks — finds the ways in which one setting of a station preserves an access that a user has lost. */
#ifndef THEBES_ACCOUNTS_STATION_LEAKS_H
#define THEBES_ACCOUNTS_STATION_LEAKS_H

#include "thebes/user_reduction.h"

/* Borrowed for the call. */
struct station_leak {
	enum suspended_access access; /* what the user would have to lose too */
	const struct station *origin; /* has the setting */
	const struct station
		*target;      /* stores what the origin passes on; nullptr: none does, or the setting is a subject */
	const char *setting;  /* nullptr: a subject of the origin */
	struct slice subject; /* that subject, or the destination */
};

struct leak_search {
	const struct stations *stations;
	const struct auth_session *old;  /* nullptr: the user has made the setting, so it had all that this needs */
	const struct auth_session *next; /* both have permissions on stations */
	void (*on_leak)(void *arg, const struct station_leak *leak);
	bool (*is_suspended)(void *arg, const struct station *s); /* from reading, beyond `next`; may be nullptr */
	void *arg;
};

/* The settings of a station are numbered: its subjects, then these. */
enum { SETTING_REPUBLISH, SETTING_COPY_TO, FORWARDING_SETTINGS };
size_t station_setting_count(const struct station *s);
/* Returns true if the setting is in use, and reaches beyond the station. */
bool station_setting_may_leak(const struct station *s, size_t setting);
void leak_search_setting(const struct leak_search *search, const struct station *s, size_t setting);

const char *station_print_name(struct buf *to, const struct station *s); /* as users know it; returns the text */

#endif
