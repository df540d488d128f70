/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/webhook.h"

#include <openssl/hmac.h>

#define WEBHOOK_KEY_PREFIX "whsec_"

void webhook_key_encode(struct buf *text, const uint8_t random[WEBHOOK_KEY_BYTES])
{
	buf_append_str(text, WEBHOOK_KEY_PREFIX);
	base64_encode(text, slice_of(random, WEBHOOK_KEY_BYTES));
}

bool webhook_key_decode(struct buf *key, struct slice text)
{
	const struct slice prefix = SLICE(WEBHOOK_KEY_PREFIX);
	if (slice_has_prefix(text, prefix)) return base64_decode(key, slice_from(text, prefix.n));
	buf_append_slice(key, text);
	return true;
}

void webhook_sign(struct buf *headers, struct slice key, struct slice id, struct slice body, int64_t wall_ns)
{
	long long seconds = wall_ns / (int64_t)NS_PER_S;
	uint8_t mac[EVP_MAX_MD_SIZE];
	unsigned mac_bytes = 0;
	struct buf content = { 0 };
	buf_printf(&content, "%.*s.%lld.", SLICE_FMT(id), seconds);
	buf_append_slice(&content, body);
	bool is_signed = HMAC(EVP_sha256(), key.p, (int)key.n, content.p, content.n, mac, &mac_bytes) != NULL;
	ASSERT(is_signed);
	buf_printf(headers, "webhook-id: %.*s\r\nwebhook-timestamp: %lld\r\nwebhook-signature: v1,", SLICE_FMT(id),
		seconds);
	base64_encode(headers, slice_of(mac, mac_bytes));
	buf_append_str(headers, "\r\n");
	buf_deinit(&content);
}
