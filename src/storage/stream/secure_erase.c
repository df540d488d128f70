/* SPDX-License-Identifier: Apache-2.0 */
/* Secure erase (S15): some seconds after MSG.DELETE has removed a message, its bytes leave the disk of every
 * replica. This file has the messages to erase, and the log rewrites its files. The list is in the state store,
 * because each replica finishes at its own time. */
#include "stream_internal.h"

void secure_erase_count(struct stream *s)
{
	uint64_t now = erasures_total(&s->machine.erasures);
	diag_add(s->options.diag, COUNTER_stream_erasures, now - u64_min(now, s->erasures_reported));
	s->erasures_reported = now;
}

void secure_erase_added(struct stream *s)
{
	secure_erase_count(s);
	chunks_invalidate(s); /* they may hold the erased messages */
}

/* A joined range of erasures includes messages that were only removed. */
uint64_t secure_erase_next(void *owner, uint64_t from, uint64_t to)
{
	const struct stream *s = owner;
	uint64_t seq = machine_erase_next(&s->machine, from, to);
	while (seq && views_pin_in(s, seq, seq)) seq = machine_erase_next(&s->machine, seq + 1, to);
	return seq;
}

void secure_erase_begin(void *owner)
{
	struct stream *s = owner;
	erasures_copy(&s->erasing, &s->machine.erasures);
}

void secure_erase_done(void *owner)
{
	struct stream *s = owner;
	uint64_t before = erasures_total(&s->machine.erasures);
	chunks_invalidate(s);
	machine_erased(&s->machine, &s->erasing);
	s->erasures_reported = erasures_total(&s->machine.erasures);
	diag_add(s->options.diag, COUNTER_stream_erased, before - s->erasures_reported);
	erasures_deinit(&s->erasing);
	if (s->machine.erasures.count) group_erase(s->group);
}
