/* SPDX-License-Identifier: Apache-2.0 */
/* The three parts of a token: header, payload and signature. */
#include <jansson.h>

#include "thebes/jwt.h"

enum { HEADER_BYTES_MAX = 256 };

struct slice jwt_payload(struct slice text)
{
	ptrdiff_t first = slice_find(text, '.');
	struct slice rest = slice_from(text, (size_t)(first + 1));
	ptrdiff_t second = slice_find(rest, '.');
	if (first < 0 || second < 0 || slice_find(slice_from(rest, (size_t)second + 1), '.') >= 0) return SLICE_NULL;
	return slice_first(rest, (size_t)second);
}

static json_t *jwt_part_load(struct slice part)
{
	struct buf text = { 0 };
	bool is_text = base64url_decode(&text, part) && text.n;
	json_t *root = is_text ? json_loadb((const char *)text.p, text.n, JSON_REJECT_DUPLICATES, NULL) : NULL;
	buf_deinit(&text);
	return root;
}

json_t *jwt_json(const struct jwt *j) { return jwt_part_load(j->payload); }

static bool jwt_header_is_known(struct slice part)
{
	json_t *header = part.n <= HEADER_BYTES_MAX ? jwt_part_load(part) : NULL;
	struct slice type = slice_of_str(json_string_value(json_object_get(header, "typ")));
	struct slice algorithm = slice_of_str(json_string_value(json_object_get(header, "alg")));
	bool is_known = slice_eq_nocase(type, SLICE("JWT")) && (slice_eq_nocase(algorithm, SLICE("ed25519-nkey")) ||
								       slice_eq_nocase(algorithm, SLICE("ed25519")));
	json_decref(header);
	return is_known;
}

bool jwt_decode(struct jwt *j, struct slice text, const char **why)
{
	struct slice payload = text.n <= JWT_BYTES_MAX ? jwt_payload(text) : SLICE_NULL;
	*j = (struct jwt) { 0 };
	*why = text.n <= JWT_BYTES_MAX ? "does not have three parts" : "is too large";
	if (payload.n == 0) return false;
	size_t payload_at = (size_t)(payload.p - text.p), signed_bytes = payload_at + payload.n;
	*why = "is not signed with Ed25519: create the keys with nsc's --alg ed25519, not as post-quantum keys";
	if (!jwt_header_is_known(slice_first(text, payload_at - 1)) || !jwt_read_payload(j, payload, why)) return false;
	/* Version 1 does not sign the header. */
	struct slice covered = j->version == 1 ? payload : slice_first(text, signed_bytes);
	if (nkey_verify(j->issuer, covered, slice_from(text, signed_bytes + 1))) return true;
	*why = "is not signed by its issuer";
	jwt_deinit(j);
	return false;
}

void jwt_encode(struct buf *to, const struct nkey_pair *issuer, struct slice claims)
{
	struct buf signature = { 0 };
	size_t from = to->n;
	base64url_encode(to, SLICE("{\"typ\":\"JWT\",\"alg\":\"ed25519-nkey\"}"));
	buf_append_byte(to, '.');
	base64url_encode(to, claims);
	nkey_sign(issuer, slice_from(buf_slice(to), from), &signature);
	buf_append_byte(to, '.');
	buf_append_slice(to, buf_slice(&signature));
	buf_deinit(&signature);
}

void jwt_deinit(struct jwt *j)
{
	arena_deinit(&j->arena);
	*j = (struct jwt) { 0 };
}

bool jwt_is_current(const struct jwt *j, int64_t now_s)
{
	return (j->expires_s <= 0 || now_s < j->expires_s) && now_s >= j->not_before_s;
}
