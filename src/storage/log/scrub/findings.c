/* SPDX-License-Identifier: Apache-2.0 */
#include "scrub/findings.h"

enum { HEAD_BYTES = 48 };

void findings_deinit(struct findings *all) { array_deinit(all); }

struct scrub_finding *findings_find(const struct findings *all, const struct finding_place *place)
{
	for (size_t i = 0; i < all->count; i++) {
		const struct finding_place *p = &all->items[i].place;
		if (p->part == place->part && p->group == place->group && p->generation == place->generation &&
			p->first_index == place->first_index && p->rewrite == place->rewrite)
			return &all->items[i];
	}
	return NULL;
}

struct scrub_finding *findings_get(struct findings *all, const struct finding_place *place)
{
	static const struct finding_place any = { .part = PART_ANY };
	struct scrub_finding *f = findings_find(all, place);
	if (!f && all->count >= STORED_FINDINGS_MAX) {
		place = &any;
		f = findings_find(all, place);
	}
	return f ? f : array_push(all, (struct scrub_finding) { .place = *place });
}

void findings_remove(struct findings *all, struct scrub_finding *f) { array_remove(all, (size_t)(f - all->items), 1); }

void findings_encode(const struct findings *all, struct buf *to)
{
	for (size_t i = 0; i < all->count; i++) {
		const struct scrub_finding *f = &all->items[i];
		const uint32_t narrow[] = { f->place.part, f->unrepaired, f->place.rewrite, (uint32_t)strlen(f->text) };
		const uint64_t wide[] = { f->place.group, f->place.generation, f->place.first_index,
			(uint64_t)f->wall_ns };
		for (size_t k = 0; k < COUNT_OF(narrow); k++) buf_append_le32(to, narrow[k]);
		for (size_t k = 0; k < COUNT_OF(wide); k++) buf_append_le64(to, wide[k]);
		buf_append_str(to, f->text);
	}
}

bool findings_decode(struct findings *all, struct slice bytes)
{
	while (bytes.n >= HEAD_BYTES) {
		const uint8_t *p = bytes.p;
		uint32_t part = le32_get(p), text_bytes = le32_get(p + 12);
		if (part < PART_IDENTITY || part > PART_ANY || text_bytes > FINDING_TEXT_BYTES_MAX ||
			text_bytes > bytes.n - HEAD_BYTES)
			return false;
		struct finding_place place = { .part = (enum store_part)part };
		if (part == PART_SEGMENT)
			place = (struct finding_place) { PART_SEGMENT, le32_get(p + 8), le64_get(p + 16),
				le64_get(p + 24), le64_get(p + 32) };
		struct scrub_finding *f = findings_get(all, &place);
		f->unrepaired = le32_get(p + 4);
		f->wall_ns = (int64_t)le64_get(p + 40);
		memcpy(f->text, p + HEAD_BYTES, text_bytes);
		f->text[text_bytes] = '\0';
		bytes = slice_from(bytes, HEAD_BYTES + text_bytes);
	}
	return bytes.n == 0;
}
