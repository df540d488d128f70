/* SPDX-License-Identifier: Apache-2.0 */
/* A login must end when its provider withdraws the key that signed its token. But another node may have checked that
 * login with a newer key, which this node has not fetched yet. So a key that this node lacks is only unconfirmed,
 * and counts as withdrawn if the next fetch lacks it too. */
#include "oidc_internal.h"

enum { TAG_BYTES = sizeof(uint32_t), TAGS_MAX = 4 * JWS_KEYS_MAX };

uint32_t keys_tag(const struct jws_keys *keys, size_t index)
{
	return jws_key_checksum(keys, index) % ((1U << OIDC_KEY_TAG_BITS) - 1) + 1;
}

static bool keys_have_tag(const struct jws_keys *keys, uint32_t tag)
{
	for (size_t i = 0; i < keys->count; i++)
		if (keys_tag(keys, i) == tag) return true;
	return false;
}

static bool tags_have(const struct buf *tags, uint32_t tag)
{
	for (size_t at = 0; at < tags->n; at += TAG_BYTES)
		if (le32_get(tags->p + at) == tag) return true;
	return false;
}

/* A tag beyond the limit becomes unconfirmed again when a login has it. */
static void tags_add_missing(struct buf *tags, uint32_t tag, const struct jws_keys *keys)
{
	if (tags->n < (size_t)TAGS_MAX * TAG_BYTES && !keys_have_tag(keys, tag) && !tags_have(tags, tag))
		buf_append_le32(tags, tag);
}

void provider_note_withdrawn(struct provider *p, const struct jws_keys *fetched)
{
	struct buf withdrawn = { 0 };
	for (size_t i = 0; i < p->keys.count; i++) tags_add_missing(&withdrawn, keys_tag(&p->keys, i), fetched);
	for (size_t at = 0; at < p->unconfirmed.n; at += TAG_BYTES)
		tags_add_missing(&withdrawn, le32_get(p->unconfirmed.p + at), fetched);
	for (size_t at = 0; at < p->withdrawn.n; at += TAG_BYTES)
		tags_add_missing(&withdrawn, le32_get(p->withdrawn.p + at), fetched);
	buf_clear(&p->unconfirmed);
	buf_deinit(&p->withdrawn);
	p->withdrawn = withdrawn;
}

enum oidc_key_state oidc_key_state(struct auth_oidc *public, struct slice provider, uint32_t key_tag)
{
	LIST_EACH (at, &CONTAINER_OF(public, struct oidc, public)->providers) {
		struct provider *p = CONTAINER_OF(at, struct provider, link);
		if (!slice_eq_str(provider, p->public.conf->name) || keys_have_tag(&p->keys, key_tag)) continue;
		if (tags_have(&p->withdrawn, key_tag)) return OIDC_KEY_WITHDRAWN;
		tags_add_missing(&p->unconfirmed, key_tag, &p->keys);
		provider_demand_keys(p);
		return OIDC_KEY_UNCONFIRMED;
	}
	return OIDC_KEY_PUBLISHED;
}
