/* SPDX-License-Identifier: Apache-2.0 */
/* A resent dead letter arrives after later messages, so it would replace a newer value of its key. The leader of the
 * stream with the keys compares it with the current value, and refuses it unless the user has confirmed the overwrite.
 *
 * A confirmation is not replicated. If the leader changes before a group or a flow has handled the message,
 * the message becomes a dead letter again. */
#include "station_internal.h"

#include "thebes/station_overwrites.h"
#include "thebes/stream/outdated_letters.h"
#include "thebes/stream/tombstones.h"

enum { CONFIRMATIONS_MAX = 4096 }; /* several requests with the most ids; the oldest one is replaced */

/* ---- the comparison ---- */

bool config_has_current_values(const struct stream_config *c)
{
	return c->max_msgs_per_subject == 1 || slice_has_prefix(slice_of_str(c->name), SLICE("KV_"));
}

/* Returns true if a later tombstone of a missing key may be gone. A restored stream has no record of its removals, so the age
 * counts too, unless the source has keys: it resends only current values, which are often older than their failure. */
static bool station_may_lack_tombstone(const struct station *s, struct provenance resent)
{
	const struct stream_keys *keys = &stream_config(s->stream)->stages.keys;
	if (!keys->is_on) return false;
	if (resent.time_ns <= stream_removed_tombstone_ns(s->stream)) return true;

	const struct station *source =
		resent.kind == LINEAGE_FLOW ? stations_find_group(s->stations, resent.stream_id) : NULL;
	const bool is_current = source && station_listed_config(source)->stages.keys.is_on;
	return !is_current && resent.time_ns <= io_wall_ns(s->stations->io) - keys->tombstone_age_ns;
}

enum admit_verdict station_find_newer_value(
	struct station *s, struct slice subject, struct provenance resent, bool *is_newer, struct js_error *e)
{
	struct stream_state state;
	struct provenance current;
	*is_newer = false;
	if (!stream_last_is_known(s->stream, subject)) {
		stream_find_last(s->stream, subject, NULL);
		return ADMIT_WAIT;
	}
	const uint64_t seq = stream_inflight_subject(s->stream, subject, NULL);
	const bool is_own = resent.kind == LINEAGE_DLS_RESEND; /* it has a sequence in this stream */
	if (seq == 0) *is_newer = station_may_lack_tombstone(s, resent);
	if (seq == 0 || (is_own && seq <= resent.seq)) return ADMIT_PASS;

	stream_state(s->stream, &state);
	const enum err result = seq > state.last_seq ? ERR_AGAIN : station_load_provenance(s, seq, &current);
	if (result == ERR_AGAIN) return ADMIT_WAIT;
	if (result != OK && result != ERR_CORRUPT) {
		(void)js_error_set(e, JS_UNAVAILABLE, NULL);
		return ADMIT_REJECT;
	}

	if (result == OK && current.kind == resent.kind && current.stream_id == resent.stream_id)
		*is_newer = current.seq > resent.seq;
	else
		*is_newer = result != OK || is_own || current.time_ns > resent.time_ns;
	return ADMIT_PASS;
}

/* ---- confirmations for groups and flows ---- */

struct overwrite_confirmations {
	size_t count; /* ever added */
	struct overwrite_confirmation {
		uint64_t letter_id;
		uint32_t resends; /* of the letter, including the confirmed one */
	} ring[CONFIRMATIONS_MAX];
};

void station_confirm_overwrite(struct station *s, const struct dead_letter *l)
{
	if (!s->dead_letters.confirmations) s->dead_letters.confirmations = NEW(struct overwrite_confirmations);
	struct overwrite_confirmations *all = s->dead_letters.confirmations;
	all->ring[all->count++ % CONFIRMATIONS_MAX] =
		(struct overwrite_confirmation) { l->id, l->resent_ns ? l->resends : l->resends + 1 };
}

bool station_overwrite_is_confirmed(const struct station *s, uint64_t letter_id)
{
	const struct overwrite_confirmations *all = s->dead_letters.confirmations;
	if (diag_fault(s->stations->diag, FAULT_bug_redrive_revives_value)) return true;
	const struct dead_letter *l = all ? dead_letters_get(stream_dead_letters(s->stream), letter_id) : NULL;
	for (size_t i = 0; l && i < size_min(all->count, CONFIRMATIONS_MAX); i++)
		if (all->ring[i].letter_id == letter_id && all->ring[i].resends == l->resends) return true;
	return false;
}

/* Its key may change while a resent dead letter waits for a worker or for a retry. */
const char *station_resend_refusal(void *station, const struct dead_letter *l)
{
	const struct station *s = station;
	const bool is_refused = dead_letter_is_outdated(s->stream, l->seq) && !station_overwrite_is_confirmed(s, l->id);
	return is_refused ? OUTDATED_LETTER_TEXT : NULL;
}
