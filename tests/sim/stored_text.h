/* SPDX-License-Identifier: Apache-2.0 */
/* stored_text — finds the text of a message in a file of the store, also where a packed batch hides it. */
#ifndef THEBES_TESTS_SIM_STORED_TEXT_H
#define THEBES_TESTS_SIM_STORED_TEXT_H

#include "thebes/pack.h"

enum { STORED_TEXT_IN_HEAD = 30 }; /* of head_at in the head of a packed entry */
struct stored_text {
	size_t at;      /* of the text, or of the middle of the packed batch that has it compressed */
	size_t head_at; /* in the head of its entry, if that is packed or the message is its first one */
};

/* Finds the next intact packed entry from *at on, and moves *at to its head. */
static inline bool stored_packed_next(struct slice file, size_t *at, struct slice *body)
{
	for (struct entry_head h; *at + ENTRY_HEAD_BYTES <= file.n; *at += 8) {
		struct slice in = slice_from(file, *at);
		if (batch_is_packed(slice_from(in, ENTRY_HEAD_BYTES)) && entry_next(&in, &h, body) == OK) return true;
	}
	return false;
}

/* Appends the plain forms of the packed batches in the content of a file. */
static inline void stored_text_append_unpacked(struct buf *file)
{
	struct buf plain = { 0 };
	struct packer *packer = packer_new();
	struct slice body;
	for (size_t at = 0; stored_packed_next(buf_slice(file), &at, &body); at += 8)
		ASSERT(batch_unpack(packer, body, 0, &plain) == OK);
	buf_append_slice(file, buf_slice(&plain));
	buf_deinit(&plain);
	packer_free(packer);
}

/* Returns a new array, which the caller frees. */
static inline struct stored_text *stored_text_find(struct slice file, struct slice text, size_t *count)
{
	enum { HEAD_DISTANCE = RECORD_HEAD_BYTES + BATCH_HEAD_BYTES + 30 };
	struct buf found = { 0 }, room = { 0 };
	const uint8_t *end = file.p + file.n;
	for (const uint8_t *p = file.p; file.n && (p = memmem(p, (size_t)(end - p), text.p, text.n)) != NULL; p++) {
		const size_t at = (size_t)(p - file.p);
		buf_append(&found, &(struct stored_text) { at, at - HEAD_DISTANCE }, sizeof(struct stored_text));
	}

	struct stored_text *raw = (struct stored_text *)(void *)found.p;
	const size_t raw_count = found.n / sizeof *raw;
	struct buf hidden = { 0 };
	struct packer *packer = packer_new();
	struct slice body;
	for (size_t at = 0; stored_packed_next(file, &at, &body); at += 8) {
		const struct stored_text place = { at + ENTRY_HEAD_BYTES + body.n / 2, at + STORED_TEXT_IN_HEAD };
		for (size_t i = 0; i < raw_count; i++)
			if (raw[i].at > at && raw[i].at < at + entry_bytes(body.n)) raw[i].head_at = place.head_at;
		const struct slice plain = batch_plain(packer, body, &room);
		if (memmem(plain.p, plain.n, text.p, text.n) && !memmem(body.p, body.n, text.p, text.n))
			buf_append(&hidden, &place, sizeof place);
	}

	buf_append_slice(&found, buf_slice(&hidden));
	buf_deinit(&hidden);
	buf_deinit(&room);
	packer_free(packer);
	*count = found.n / sizeof(struct stored_text);
	return (struct stored_text *)(void *)found.p;
}

#endif
