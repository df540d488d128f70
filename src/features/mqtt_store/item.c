/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/base/varint.h"
#include "thebes/mqtt_item.h"

#define AT(field) offsetof(struct mqtt_item, field)

enum { FIRST_TEXT = 16 };
static const uint16_t item_fields[] = { AT(connection), AT(request), AT(session), AT(message), AT(position), AT(id),
	AT(qos), AT(flags), AT(reason), AT(group), AT(node), AT(sent), AT(window), AT(expiry_s), AT(delay_s),
	AT(time_ms), AT(subject), AT(properties), AT(payload), AT(name), AT(user), AT(ids) };

void mqtt_item_put(struct buf *to, const struct mqtt_item *item)
{
	uint64_t present = 0;
	size_t bytes_max = 1 + VARINT_BYTES_MAX * (1 + COUNT_OF(item_fields));
	for (unsigned i = 0; i < COUNT_OF(item_fields); i++) {
		const void *field = (const uint8_t *)item + item_fields[i];
		const uint64_t number = i < FIRST_TEXT ? *(const uint64_t *)field : ((const struct slice *)field)->n;
		present |= (uint64_t)(number != 0) << i;
		if (i >= FIRST_TEXT) bytes_max += number;
	}
	uint8_t *const start = buf_reserve(to, bytes_max), *at = start;
	*at++ = (uint8_t)item->kind;
	at += uvarint_put(at, present);
	for (; present; present &= present - 1) {
		const int i = __builtin_ctzll(present);
		const void *field = (const uint8_t *)item + item_fields[i];
		const struct slice *text = field;
		at += uvarint_put(at, i < FIRST_TEXT ? *(const uint64_t *)field : text->n);
		if (i < FIRST_TEXT) continue;
		memcpy(at, text->p, text->n);
		at += text->n;
	}
	to->n += (size_t)(at - start);
}

bool mqtt_item_take(struct slice *left, struct mqtt_item *out)
{
	struct slice rest = slice_from(*left, 1);
	uint64_t present, number;
	if (!uvarint_take_truncating(&rest, VARINT_BYTES_MAX, &present) || present >> COUNT_OF(item_fields))
		return false;
	*out = (struct mqtt_item) { .kind = (enum mqtt_kind)left->p[0] };
	for (; present; present &= present - 1) {
		const int i = __builtin_ctzll(present);
		void *field = (uint8_t *)out + item_fields[i];
		if (!uvarint_take_truncating(&rest, VARINT_BYTES_MAX, &number) || (i >= FIRST_TEXT && number > rest.n))
			return false;
		if (i < FIRST_TEXT) {
			*(uint64_t *)field = number;
		} else {
			*(struct slice *)field = slice_first(rest, number);
			rest = slice_from(rest, number);
		}
	}
	if (out->qos > 2 || out->id > UINT32_MAX || out->expiry_s > UINT32_MAX || out->delay_s > UINT32_MAX)
		return false;
	*left = rest;
	return true;
}
