/* SPDX-License-Identifier: Apache-2.0 */
/* A region before THEBES_OLDEST_VERSION sends or stores less than a complete copy needs.
 * So nothing is copied from it or to it, and only a forced switch works. This file recognizes such a region by what
 * it sends (docs/internals/regions.md), and remembers it for the doctor. */
#include "controller.h"

#define OUTDATED_COPY_NS SECONDS(10) /* it repeats a refused request every second */

/* ---- an outdated origin ---- */

bool chunk_is_outdated(const struct chunk_head *h, struct slice items)
{
	struct chunk_history history;
	return !(h->flags & CHUNK_IS_SUPPORTED) || !chunk_history_find(items, &history) ||
	       !(history.group & STREAM_ID_BIT);
}

/* The descriptions of all recent versions are alike, so the version is that of the link's node. The copiers find
 * the other nodes of a cluster with mixed versions. */
bool controller_finds_outdated(const struct controller *ctl, const json_t *description)
{
	if (region_link_is_outdated(ctl->link) || !json_object_get(description, "last_deleted")) return true;

	const struct stream_report *r;
	for (size_t at = 0; (r = map_next(&ctl->reports, &at)) != NULL;)
		if (json_get_flag(r->status, "origin_outdated")) return true;
	return false;
}

bool controller_has_outdated_origin(const struct controller *ctl)
{
	return ctl && ctl->is_origin_outdated && controller_has_heard_lately(ctl, ctl->contact_ns);
}

/* ---- an outdated copy ---- */

void regions_note_outdated_copy(const struct regions *all, struct slice account)
{
	const uint64_t until_ns = io_now_ns(all->stations->io) + OUTDATED_COPY_NS;
	(void)json_object_setn_new_nocheck(
		all->outdated_copies, (const char *)account.p, account.n, json_integer((json_int_t)until_ns));
	diag_warn_seldom(all->stations->diag, "region of account %.*s: a copy is paused: %s", SLICE_FMT(account),
		REGION_OUTDATED_TEXT);
}

bool region_has_outdated_peer(const struct regions *all, struct slice account)
{
	const json_t *until_ns = json_object_getn(all->outdated_copies, (const char *)account.p, account.n);
	return io_now_ns(all->stations->io) < (uint64_t)json_integer_value(until_ns) ||
	       controller_has_outdated_origin(region_task_state(all->stations, account, SLICE_NULL));
}
