/* SPDX-License-Identifier: Apache-2.0 */
/* station_settings — turns the plain settings of stations and groups into the bodies of station requests. The options of the
 * command line and the members of REST requests have the same names: --max-age is "max_age". Part of the module
 * station_requests; pure functions. */
#ifndef THEBES_STATION_SETTINGS_H
#define THEBES_STATION_SETTINGS_H

#include "thebes/js_reply.h"
#include "thebes/setting_table.h"

/* A function that returns false or NULL has set `problem`. */
struct settings {
	/* owned: an object with the settings that are given. Durations and sizes may be texts. A number is taken as
	 * unsigned. Other members are ignored */
	json_t *given;
	json_t *existing; /* borrowed; may be NULL: the member "existing" of an answer, for a creation that is repeated */
	bool are_options;   /* `problem` names options of the command line */
	struct buf problem; /* a sentence for the user */
	const char *field;  /* static; the key of the setting that `problem` is about, or nullptr */
};
void settings_deinit(struct settings *s);
/* Reads a duration that is given, as a number of nanoseconds or as a text. */
must_check bool settings_duration(struct settings *s, const char *key, uint64_t *ns);

/* ---- stations ---- */

/* Returns the body of STATION.CREATE. Without `existing`, it has the defaults of a new station. */
json_t *station_settings_to_create(struct settings *s, const char *station);
/* Returns the configuration of partition 1 for a station that a client creates by using it; NULL if the name is invalid.
 * It has the defaults, except for the protection, and no number of replicas. */
json_t *station_implicit_config(const char *station);
bool station_settings_are_given(const struct settings *s); /* besides the partitions */
/* Checks what does not depend on the station. Call it before station_settings_to_update. */
must_check bool station_settings_check_change(struct settings *s);
/* Returns what a STATION.UPDATE that failed with JS_STATION_LOSS would remove, such as "dead letters". */
const char *station_loss_words(json_t *answer);
const char *queue_loss_words(json_t *answer); /* the same, with jobs for messages */
/* Adds the changes to the body of STATION.UPDATE. `infos` has the information of each partition, and is NULL for a plain
 * stream. `label` is such as "station orders". */
must_check bool station_settings_to_update(struct settings *s, json_t *infos, const char *label, json_t *body);
/* Returns the settings that result in the configuration of a first partition, or of a plain stream. */
json_t *station_settings_of(json_t *config, bool is_station);

/* ---- settings that an existing object keeps if a declaration omits them ---- */

/* Both give `wanted` the values of `existing`, except for the keys that `named` has. An absent value is the default. */
void station_settings_keep(json_t *wanted, json_t *named, json_t *existing);
void group_settings_keep(json_t *wanted, json_t *named, json_t *existing);
bool setting_is_kept(const char *key, json_t *settings); /* and applies to an object with these settings */
json_t *station_retention_of(json_t *config);            /* returns the member "existing" of an answer */

/* ---- groups ---- */

/* Returns the given settings as a merge patch for a consumer's configuration. */
json_t *group_settings_changes(struct settings *s);
must_check bool group_settings_check_name(struct settings *s, const char *where, const char *name);

/* The first message of a group. */
struct position {
	enum { POSITION_FIRST, POSITION_NEW, POSITION_SEQUENCE, POSITION_TIME } kind;
	uint64_t seq;
	int64_t time_ns;
};
must_check bool position_parse_from(struct position *p, const char *text); /* "first", "new" or a sequence */
struct position position_at_time(int64_t unix_ns);
void position_apply(const struct position *p, json_t *config); /* also to the member "start" of a request */

#define GROUP_PAUSED_FOR_EVER "2200-01-01T00:00:00Z"
/* Returns the member "until" of GROUP.PAUSE. A pause of 0, or of over a century, lasts until the group is resumed. */
json_t *group_pause_until(int64_t now_ns, uint64_t pause_ns);

#endif
