/* SPDX-License-Identifier: Apache-2.0 */
/* text_search — finds a text in headers and payloads, in any case. */
#ifndef THEBES_JETSTREAM_TEXT_SEARCH_H
#define THEBES_JETSTREAM_TEXT_SEARCH_H

#include "thebes/case_fold.h"
#include "thebes/json_tape.h"

/* A zeroed search finds its empty text everywhere. */
struct text_search {
	struct buf wanted; /* folded */
	bool folds_unicode;
	struct case_folder *folder; /* owned; may be NULL */
	struct buf folded;          /* scratch memory, like the tape */
	struct json_tape tape;
};
void text_search_init(struct text_search *s, struct slice wanted); /* copies the text */
void text_search_deinit(struct text_search *s);
/* Both add their cost beyond one pass over the bytes to *work, in about nanoseconds. */
bool text_search_finds(struct text_search *s, struct slice text, uint64_t *work);
/* Also searches the strings of a payload that is JSON, without their escapes. */
bool text_search_finds_in_payload(struct text_search *s, struct slice payload, uint64_t *work);

#endif
