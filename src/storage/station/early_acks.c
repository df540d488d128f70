/* SPDX-License-Identifier: Apache-2.0 */
/* A PubAck that is sent before the sync gives up a guarantee, so only streams that ask for it or are in memory get
 * one, and every list must show the mode that is in effect. This file has the one rule for publishes and lists, and the
 * check of requests. */
#include "station_internal.h"

#include "thebes/auth_by_name.h"
#include "thebes/internal_streams.h"
#include "thebes/station_acks.h"

constexpr unsigned EARLY_DEFAULT_FORMAT_LEVEL = 11;

enum early_acks_reason early_acks_reason_of(const struct stations *t, const struct stream_config *c)
{
	if (stream_is_internal(slice_of_str(c->name), slice_of_str(c->description))) return EARLY_ACKS_NONE;
	if (c->storage == STREAM_MEMORY && !t->relay) return EARLY_ACKS_MEMORY;
	if (c->stages.acks == STREAM_ACKS_EARLY) return EARLY_ACKS_METADATA;
	if (c->stages.has_acks) return EARLY_ACKS_NONE;
	if (c->storage == STREAM_MEMORY && c->is_early_by_default) return EARLY_ACKS_MEMORY;
	return c->is_persist_async ? EARLY_ACKS_ASYNC : EARLY_ACKS_NONE;
}

bool station_acks_early(const struct station *s)
{
	const struct stations *t = s->stations;
	if (s->early_acks == EARLY_ACKS_NONE || t->forbids_early_acks) return false;
	return s->early_acks != EARLY_ACKS_ASYNC || t->acks_async_early;
}

/* ---- requests ---- */

bool stations_may_mark_early(const struct stations *t, const struct stream_config *c)
{
	const struct slice name = slice_of_str(c->name);
	if (c->storage != STREAM_MEMORY || partition_station(name).n || stream_name_is_reserved(name)) return false;
	return !log_format_level_refusal(t->groups->log, EARLY_DEFAULT_FORMAT_LEVEL);
}

static bool stream_asks_for_early_acks(const struct stations *t, struct slice account, struct slice name)
{
	const struct station *s = stations_find_any(t, account, name);
	return s && station_listed_config(s)->stages.acks == STREAM_ACKS_EARLY;
}

/* A new partition gets the settings of the first one. */
static bool first_partition_asks_for_early_acks(const struct stations *t, struct slice account, struct slice name)
{
	struct buf station = { 0 }, first = { 0 };
	unsigned partition;
	station_name_external(&station, name, &partition);
	station_name_internal(&first, buf_slice(&station), 1);

	const bool asks = partition > 1 && stream_asks_for_early_acks(t, account, buf_slice(&first));
	buf_deinit(&station);
	buf_deinit(&first);
	return asks;
}

bool stations_check_early_acks(
	const struct stations *t, struct slice account, const struct stream_config *c, struct js_error *e)
{
	const struct slice name = slice_of_str(c->name);
	if (!t->forbids_early_acks || c->stages.acks != STREAM_ACKS_EARLY) return true;
	if (stream_asks_for_early_acks(t, account, name) || first_partition_asks_for_early_acks(t, account, name))
		return true;
	return js_error_set(e, JS_STREAM_CONFIG,
		"early acknowledgements are forbidden on this server: its setting jetstream.early_acks is false");
}
