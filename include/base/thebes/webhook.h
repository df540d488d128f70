/* SPDX-License-Identifier: Apache-2.0 */
/* webhook — signs requests as the Standard Webhooks specification does, for alerts and connectors. Part of the module http. */
#ifndef THEBES_WEBHOOK_H
#define THEBES_WEBHOOK_H

#include "thebes/base.h"

enum { WEBHOOK_KEY_BYTES_MIN = 16, WEBHOOK_KEY_BYTES = 32 };

/* Appends the text of a new key: `whsec_` and the random bytes in base64. */
void webhook_key_encode(struct buf *text, const uint8_t random[WEBHOOK_KEY_BYTES]);
/* Appends the bytes of a key: the text, or the base64 that follows `whsec_`. Returns false if that is malformed. */
must_check bool webhook_key_decode(struct buf *key, struct slice text);
/* Appends the lines webhook-id, webhook-timestamp and webhook-signature. */
void webhook_sign(struct buf *headers, struct slice key, struct slice id, struct slice body, int64_t wall_ns);

#endif
