/* SPDX-License-Identifier: Apache-2.0 */
/* A stored message still has the headers that instructed the server at its first publication. Sent again as they are, they
 * would make the stream refuse the message, delay it, or remove others. So these are left out, and all else stays. */
#include "thebes/own_headers.h"
#include "thebes/station_messages.h"

#include "thebes/js_reply.h"
#include "thebes/station.h"
#include "thebes/wire.h"

static bool republication_omits(struct slice key)
{
	const struct own_header *own = own_header_find(key);
	return (own && own->is_timing) || slice_eq(key, SLICE("Nats-Stream-Source"));
}

/* Follows the rules for dead letters, but a message keeps its time to live, and its id if that is given again. Returns false
 * if a header is invalid. */
static bool republication_set_header(struct republication *r, struct slice original, struct slice id)
{
	struct buf others = { 0 };
	struct slice key, value, ttl = SLICE_NULL;
	bool is_valid = true;
	for (size_t at = 0; is_valid && original.n && header_next(original, &at, &key, &value);) {
		const bool is_same_id = slice_eq(key, SLICE("Nats-Msg-Id")) && slice_eq(value, id);
		if (slice_eq(key, SLICE("Nats-TTL")))
			ttl = ttl.n ? ttl : value;
		else if (!is_same_id && !republication_omits(key))
			is_valid = header_append(&others, key, value);
	}

	if (others.n) dead_letter_header(&r->header, buf_slice(&others));
	buf_deinit(&others);
	if (is_valid && ttl.n) is_valid = header_append(&r->header, SLICE("Nats-TTL"), ttl);
	if (is_valid && id.n) is_valid = header_append(&r->header, SLICE("Nats-Msg-Id"), id);
	return is_valid;
}

static const char *republication_set_subject(struct republication *r, json_t *config, struct slice stored)
{
	const json_t *subjects = json_object_get(config, "subjects");
	const char *problem = partition_produce_problem(json_get_field(config, "mirror"), json_array_size(subjects));
	if (problem) return problem;
	if (json_get_field(config, "subject_transform"))
		return "transforms subjects, so the subject of the first publication is not known";
	if (json_get_flag(config, "no_ack")) return "confirms no message (no_ack)";

	/* With retention by key the server derives the stored subject from the key. */
	const bool is_keyed =
		slice_eq(json_slice(json_object_get(json_object_get(config, "metadata"), RETENTION_KEY)), SLICE("key"));
	const bool has_subject = is_keyed && partition_subject_print(&r->subject, json_get_text(config, "name"),
						     json_string_value(json_array_get(subjects, 0)));
	if (has_subject) return NULL;

	buf_append_slice(&r->subject, stored);
	for (size_t i = 0; subject_is_literal(stored) && i < json_array_size(subjects); i++)
		if (subject_match(json_slice(json_array_get(subjects, i)), stored)) return NULL;
	return "takes no messages on the subject of this one";
}

const char *republication_prepare(struct republication *r, json_t *config, json_t *stored, struct slice id)
{
	const char *problem = republication_set_subject(r, config, json_get_slice(stored, "subject"));
	if (problem) return problem;

	struct buf original = { 0 };
	const bool is_valid = base64_decode(&r->payload, json_get_slice(stored, "data")) &&
			      base64_decode(&original, json_get_slice(stored, "hdrs")) &&
			      republication_set_header(r, buf_slice(&original), id);
	buf_deinit(&original);
	return is_valid ? NULL : "cannot take this message again: one of its headers, or the id, is invalid";
}

void republication_deinit(struct republication *r)
{
	buf_deinit(&r->subject);
	buf_deinit(&r->header);
	buf_deinit(&r->payload);
}
