/* SPDX-License-Identifier: Apache-2.0 */
/* inbox — receives the answers to requests that the server makes itself, also from other nodes. */
#ifndef THEBES_API_INBOX_H
#define THEBES_API_INBOX_H

#include "api_internal.h"

struct api_inbox {
	struct sink sink; /* also the sender of the requests: no stream stores their answers */
	struct sub sub;
	/* `body` is empty for "no responders". It may be called from inside the request. */
	void (*on_answer)(struct api_inbox *inbox, uint64_t number, struct slice body);
};
void api_inbox_open(struct api_inbox *inbox, struct api *a, struct account *account,
	void (*on_answer)(struct api_inbox *inbox, uint64_t number, struct slice body));
void api_inbox_close(struct api_inbox *inbox); /* also for a zeroed or closed one */
/* Appends the reply subject for the request with this number. */
void api_inbox_subject(const struct api_inbox *inbox, uint64_t number, struct buf *subject);

#endif
