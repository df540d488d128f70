/* SPDX-License-Identifier: Apache-2.0 */
/* js_settings — the settings in the metadata of streams and consumers survive requests that do not mention them.
 *
 * Applications declare their streams at each start, and know nothing of what an operator has switched on. A request
 * removes a setting only on purpose:
 *
 *   - it gives an empty value to a key that has no value for "off"; or
 *   - it is about a consumer, and has an empty object as metadata; or
 *   - it was made from a configuration that had the key. Replies list their settings in the marker, and programs that
 *     change a configuration send the marker back, or the whole configuration as JS_EXPECTED_CONFIG. */
#ifndef THEBES_JS_SETTINGS_H
#define THEBES_JS_SETTINGS_H

#include "thebes/js_error.h"

struct stream_config;

/* A key that nats-server sets by itself. So tools leave it out of comparisons, and no version of this server stores it. */
#define JS_SETTINGS_MARKER "_nats.ver"

/* Returns the metadata (may be NULL) as replies show it, owned by the caller: with the marker, the API level of the server,
 * and the one that the configuration needs. Without settings the marker is the version, as in nats-server. */
char *js_settings_mark(const char *metadata, unsigned required_level);
/* Completes the parsed `*metadata` (owned, may be NULL) of the JSON `request` with the settings of `current` (may be
 * NULL), and removes empty settings. `member` of the request is a consumer's configuration; NULL: it is a stream's. */
void js_settings_keep(char **metadata, const char *current, struct slice request, const char *member);
/* Returns true if the request to create a consumer omits this key or member on purpose: it gives it an empty value, its
 * marker lists it, or it was made from a reply. */
bool js_settings_are_named(struct slice request, const char *key);
/* Appends the settings of `before` that `after` removes or changes, for the log. Both may be NULL. */
void js_settings_changes_print(struct buf *b, const char *before, const char *after);

/* Does js_settings_keep for a stream, and derives `c->stages` again. `current` is NULL for a new stream. Returns false
 * with *e set if the metadata becomes too large. */
must_check bool stream_config_keep_settings(
	struct stream_config *c, const struct stream_config *current, struct slice request, struct js_error *e);
/* Appends the configuration as stream_config_print does, with the metadata of js_settings_mark. */
void stream_config_print_marked(struct buf *b, const struct stream_config *c);
/* Returns the configuration that users are shown. For a region's copy, whose own has no limits, that is the origin's, which
 * it parses into *thawed. The caller zeroes that before, and calls stream_config_deinit after. */
const struct stream_config *stream_config_shown(const struct stream_config *c, struct stream_config *thawed);

#endif
