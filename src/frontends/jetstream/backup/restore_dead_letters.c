/* SPDX-License-Identifier: Apache-2.0 */
/* Restores the dead letters of a backup. Each is proposed before its message, so the log never takes a message that only
 * dead letters keep for one that it may discard. */
#include "backup/restore.h"

enum { LETTER_STEP_BYTES = 512 }; /* a dead letter takes about as long as so many bytes of a message */
enum { STEP_BYTES_MAX = 2 * 1024 * 1024 };

enum err restore_take_dead_counters(struct stream *s, struct slice text)
{
	struct dead_letters_state state;
	if (!archive_dead_counters_decode(text, &state)) return ERR_CORRUPT;
	return dead_letters_restore_counters(s, &state);
}

enum err restore_take_dead_letter(struct restore *w, struct slice text)
{
	struct restore_dead_letters *d = &w->dead;
	struct archive_dead_letter a;
	struct slice rest = text;
	if (!archive_dead_letter_take(&rest, &a)) return ERR_CORRUPT;
	if (!d->seq) d->waiting.n = d->proposed_bytes = 0;
	d->seq = a.letter.seq;
	d->is_message_live = a.is_message_live;
	d->by_cause[a.letter.cause]++;
	buf_append_slice(&d->waiting, text);
	return OK;
}

enum err restore_propose_dead_letters(struct restore *w, struct stream *s, const struct stream_msg *m)
{
	struct restore_dead_letters *d = &w->dead;
	struct slice rest = slice_from(buf_slice(&d->waiting), d->proposed_bytes);
	if (m->seq != d->seq || m->seq <= w->last_seq) return ERR_CORRUPT;
	while (rest.n) {
		struct archive_dead_letter a;
		if (w->step_bytes >= STEP_BYTES_MAX) return ERR_FULL;
		if (!archive_dead_letter_take(&rest, &a)) return ERR_CORRUPT;
		a.letter.subject = m->subject;
		a.letter.bytes = (uint32_t)stream_msg_bytes(&w->config, m->subject.n, m->header.n, m->payload.n);
		enum err e = dead_letters_restore_letter(s, &a.letter, a.order);
		if (e != OK) return e;
		d->proposed_bytes = d->waiting.n - rest.n;
		w->step_bytes += LETTER_STEP_BYTES + m->subject.n;
	}
	return OK;
}

bool restore_has_dead_letters_applied(const struct restore *w, struct stream *s)
{
	for (enum dead_cause cause = DEAD_NONE + 1; cause < DEAD_CAUSE_COUNT; cause++) {
		const struct dead_letter_filter filter = { .cause = cause };
		if (dead_letters_count(stream_dead_letters(s), &filter) != w->dead.by_cause[cause]) return false;
	}
	return true;
}
