/* SPDX-License-Identifier: Apache-2.0 */
/* Turns the properties of an AMQP message into headers, and headers into properties. */
#include <inttypes.h>

#include "rabbit.h"
#include "thebes/base/utf8.h"

enum { HEADER_BYTES_MAX = 32 * 1024, FRAME_BASE_BYTES = 64, ENTRY_BASE_BYTES = 6 };

static const struct rabbit_text {
	amqp_flags_t flag;
	const char *header;
	size_t offset;
} rabbit_texts[] = {
	{ AMQP_BASIC_CONTENT_TYPE_FLAG, "Content-Type", offsetof(amqp_basic_properties_t, content_type) },
	{ AMQP_BASIC_CONTENT_ENCODING_FLAG, "Content-Encoding", offsetof(amqp_basic_properties_t, content_encoding) },
	{ AMQP_BASIC_MESSAGE_ID_FLAG, "Amqp-Message-Id", offsetof(amqp_basic_properties_t, message_id) },
	{ AMQP_BASIC_CORRELATION_ID_FLAG, "Amqp-Correlation-Id", offsetof(amqp_basic_properties_t, correlation_id) },
	{ AMQP_BASIC_REPLY_TO_FLAG, "Amqp-Reply-To", offsetof(amqp_basic_properties_t, reply_to) },
	{ AMQP_BASIC_TYPE_FLAG, "Amqp-Type", offsetof(amqp_basic_properties_t, type) },
};

/* ---- from the broker ---- */

/* Returns false for tables, arrays and values without content. */
static bool field_print(struct buf *to, const amqp_field_value_t *field)
{
	switch (field->kind) {
	case AMQP_FIELD_KIND_UTF8:
	case AMQP_FIELD_KIND_BYTES: buf_append_slice(to, rabbit_slice(field->value.bytes)); break;
	case AMQP_FIELD_KIND_BOOLEAN: buf_append_str(to, field->value.boolean ? "true" : "false"); break;
	case AMQP_FIELD_KIND_I8: buf_printf(to, "%d", field->value.i8); break;
	case AMQP_FIELD_KIND_I16: buf_printf(to, "%d", field->value.i16); break;
	case AMQP_FIELD_KIND_I32: buf_printf(to, "%" PRId32, field->value.i32); break;
	case AMQP_FIELD_KIND_I64: buf_printf(to, "%" PRId64, field->value.i64); break;
	case AMQP_FIELD_KIND_U8: buf_append_u64(to, field->value.u8); break;
	case AMQP_FIELD_KIND_U16: buf_append_u64(to, field->value.u16); break;
	case AMQP_FIELD_KIND_U32: buf_append_u64(to, field->value.u32); break;
	case AMQP_FIELD_KIND_U64:
	case AMQP_FIELD_KIND_TIMESTAMP: buf_append_u64(to, field->value.u64); break;
	case AMQP_FIELD_KIND_F32: buf_printf(to, "%.9g", (double)field->value.f32); break;
	case AMQP_FIELD_KIND_F64: buf_printf(to, "%.17g", field->value.f64); break;
	case AMQP_FIELD_KIND_DECIMAL:
		buf_printf(to, "%" PRId32 "e-%d", (int32_t)field->value.decimal.value, field->value.decimal.decimals);
		break;
	default: return false;
	}
	return true;
}

void rabbit_describe_delivery(struct buf *block, const amqp_basic_deliver_t *delivery)
{
	connector_header_add(block, SLICE("Amqp-Exchange"),
		delivery->exchange.len ? rabbit_slice(delivery->exchange) : SLICE(RABBIT_DEFAULT_EXCHANGE));
	connector_header_add(block, SLICE("Amqp-Routing-Key"), rabbit_slice(delivery->routing_key));
	if (delivery->redelivered) connector_header_add(block, SLICE("Amqp-Redelivered"), SLICE("true"));
}

void rabbit_describe_properties(struct buf *block, const amqp_basic_properties_t *all)
{
	struct buf text = { 0 };
	for (const struct rabbit_text *t = rabbit_texts; t < rabbit_texts + COUNT_OF(rabbit_texts); t++) {
		amqp_bytes_t value;
		if (!(all->_flags & t->flag)) continue;
		memcpy(&value, (const char *)all + t->offset, sizeof value);
		connector_header_add(block, slice_of_str(t->header), rabbit_slice(value));
	}
	for (int i = 0; (all->_flags & AMQP_BASIC_HEADERS_FLAG) && i < all->headers.num_entries; i++) {
		const amqp_table_entry_t *entry = &all->headers.entries[i];
		const struct slice name = rabbit_slice(entry->key);
		buf_clear(&text);
		if (slice_eq_nocase(slice_first(name, strlen("Amqp-")), SLICE("Amqp-"))) continue;
		if (entry->value.kind == AMQP_FIELD_KIND_VOID)
			connector_header_add_null(block, name);
		else if (field_print(&text, &entry->value))
			connector_header_add(block, name, buf_slice(&text));
	}
	buf_deinit(&text);
}

/* ---- to the broker ---- */

static amqp_bytes_t properties_keep(struct rabbit_properties *p, struct slice text)
{
	p->frame_bytes += text.n;
	p->is_unusual |= !utf8_is_valid(text);
	return rabbit_bytes(text.n ? slice_of(arena_strndup(&p->texts, text.p, text.n), text.n) : SLICE(""));
}

static bool properties_add(struct rabbit_properties *p, struct slice name, struct slice value)
{
	for (const struct rabbit_text *t = rabbit_texts; t < rabbit_texts + COUNT_OF(rabbit_texts); t++) {
		/* The message id is the key against repeats. */
		if (t->flag == AMQP_BASIC_MESSAGE_ID_FLAG || !slice_eq_nocase(name, slice_of_str(t->header))) continue;
		const amqp_bytes_t kept = properties_keep(p, value);
		if (value.p) p->all._flags |= t->flag;
		memcpy((char *)&p->all + t->offset, &kept, sizeof kept);
		return value.n <= RABBIT_NAME_BYTES_MAX;
	}
	/* RabbitMQ routes by those two, and closes the channel if they are texts. */
	if (slice_eq(name, SLICE("CC")) || slice_eq(name, SLICE("BCC"))) return true;
	amqp_table_entry_t entry = { properties_keep(p, name),
		{ utf8_is_valid(value) ? AMQP_FIELD_KIND_UTF8 : AMQP_FIELD_KIND_BYTES,
			{ .bytes = properties_keep(p, value) } } };
	if (!value.p) entry.value.kind = AMQP_FIELD_KIND_VOID;
	array_push(&p->entries, entry);
	p->frame_bytes += ENTRY_BASE_BYTES;
	p->is_unusual |= name.n == 0 || slice_has_prefix(name, SLICE("x-"));
	return name.n <= RABBIT_NAME_BYTES_MAX;
}

bool rabbit_properties_init(struct rabbit_properties *p, const struct flow_msg *msg)
{
	struct slice name, value, left = msg->header;
	struct buf scratch[2] = { 0 };
	bool fits = msg->header.n <= HEADER_BYTES_MAX && msg->key.n <= RABBIT_NAME_BYTES_MAX;
	*p = (struct rabbit_properties) { .frame_bytes = FRAME_BASE_BYTES + msg->key.n };
	arena_init(&p->texts, 0);
	p->all._flags = AMQP_BASIC_DELIVERY_MODE_FLAG | AMQP_BASIC_MESSAGE_ID_FLAG | AMQP_BASIC_HEADERS_FLAG;
	p->all.delivery_mode = AMQP_DELIVERY_PERSISTENT;
	p->all.message_id = rabbit_bytes(msg->key);
	while (fits && connector_header_next_bytes(&left, &name, &value, scratch))
		fits = properties_add(p, name, value);
	p->all.headers = (amqp_table_t) { (int)p->entries.count, p->entries.items };
	buf_deinit(&scratch[0]);
	buf_deinit(&scratch[1]);
	return fits;
}

void rabbit_properties_deinit(struct rabbit_properties *p)
{
	array_deinit(&p->entries);
	arena_deinit(&p->texts);
}
