/* SPDX-License-Identifier: Apache-2.0 */
/* Dead letters at their limits either lose messages or hold a group up, and no client gets an error for that. */
#include "checkup.h"

#include "thebes/dead_letters.h"
#include "thebes/stream/memory.h"

#define DISCARD_SHOWN_NS SECONDS(86400)

static void finding_advise_room(struct finding *f, const struct dead_letters_policy *policy)
{
	const struct dead_letters_state *state = f->item->stream->dead_letters;
	const bool lacks_bytes = state->bytes >= policy->max_bytes;
	buf_append_str(&f->remedy, "fix the cause that ");
	finding_print_command(f, "dls ls", "");
	buf_append_str(&f->remedy, " shows, and run ");
	finding_print_command(f, "dls resend", "--all");
	buf_printf(&f->remedy, "; or remove dead letters, or raise %s",
		stream_lacks_dead_letter_memory(station_stream(f->item->station)) ? "the memory limit of the nodes"
		: lacks_bytes                                                     ? "--dls-max-bytes"
										  : "--dls-max-count");
}

static void check_discards(struct checkup *k, const struct walk_item *item)
{
	const struct dead_letters_state *state = item->stream->dead_letters;
	const uint64_t count = state->discarded + state->local.discarded;
	struct finding f;
	if (!state->discarded_ns || checkup_age_ns(k, state->discarded_ns) >= DISCARD_SHOWN_NS) return;
	if (!finding_init(&f, k, CHECK_dead_letters_discarded, item)) return;

	finding_print_place(&f.summary, &f);
	buf_printf(&f.summary, " has discarded dead letters at their limit of age, number or size: %llu so far",
		(unsigned long long)count);
	buf_append_str(&f.remedy, "resend or remove dead letters sooner, or keep them all with ");
	finding_print_command(&f, "station set", "--dead-letters failed --dls-max-age 0s --dls-full hold");
	buf_append_str(&f.remedy, "; this is shown for a day");
	json_put_u64(&f.details, "discarded", count);
	json_put_time(&f.details, "last_discarded", state->discarded_ns);
	checkup_add(k, &f);
}

static void check_room(struct checkup *k, const struct walk_item *item)
{
	const struct dead_letters_policy policy = dead_letters_policy(item->stream->config);
	struct finding f;
	if (!item->stream->config->stages.dead_letters.is_on ||
		!dead_letters_are_full(station_stream(item->station), 0))
		return;
	if (!finding_init(&f, k, CHECK_dead_letters_full, item)) return;

	buf_append_str(&f.summary, "the dead letters of ");
	finding_print_place(&f.summary, &f);
	buf_append_str(&f.summary, " are full, so failed messages are held in their groups until there is room");
	finding_advise_room(&f, &policy);
	json_put_u64(&f.details, "dead_letters", item->stream->dead_letters->count);
	checkup_add(k, &f);
}

static void check_stop(struct checkup *k, const struct walk_item *item)
{
	const struct dead_letters_policy policy = dead_letters_policy(item->stream->config);
	struct finding f;
	if (!item->group->is_stopped || !finding_init(&f, k, CHECK_group_stopped, item)) return;

	f.is_critical = true;
	finding_print_place(&f.summary, &f);
	buf_append_str(&f.summary, " gets no new messages, because the dead letters are full");
	if (item->group->parked)
		buf_printf(
			&f.summary, " and %llu failed messages wait for room", (unsigned long long)item->group->parked);
	finding_advise_room(&f, &policy);
	json_put_u64(&f.details, "held", item->group->parked);
	checkup_add(k, &f);
}

void checkup_check_dead_letters(struct checkup *k, const struct walk_item *item)
{
	if (item->consumer) {
		check_stop(k, item);
		return;
	}
	check_discards(k, item);
	check_room(k, item);
}
