/* SPDX-License-Identifier: Apache-2.0 */
/* settings — reads the members of struct settings. */
#ifndef THEBES_STATION_REQUESTS_SETTINGS_H
#define THEBES_STATION_REQUESTS_SETTINGS_H

#include "thebes/station_settings.h"

/* Replaces the texts of durations and sizes by numbers. */
must_check bool settings_parse(struct settings *s, const struct setting *table);
static inline bool settings_have(const struct settings *s, const char *key) { return json_object_get(s->given, key); }
uint64_t settings_number(const struct settings *s, const char *key);  /* or its default */
const char *settings_name(const struct settings *s, const char *key); /* for a problem: "max_age" or "--max-age" */
void settings_give_default(struct settings *s, const char *key);      /* unless the setting is given */
bool settings_refuse(struct settings *s, const char *key, const char *format, ...)
	printf_like(3, 4); /* returns false */
/* Writes the given settings whose rows name their place. With `is_change`, `config` is a merge patch. */
void settings_write(const struct settings *s, const struct setting *table, json_t *config, bool is_change);
void settings_read(json_t *to, const struct setting *table, json_t *config); /* the reverse */
/* Makes a merge patch remove a key of the metadata, unless it sets the key. */
void changes_remove_unset(json_t *changes, const char *key);

#endif
