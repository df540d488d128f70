/* SPDX-License-Identifier: Apache-2.0 */
/* token_bucket — when many senders share a rate, a plain token bucket serves whoever asks first, and never has enough for an
 * amount above its capacity. This one divides its tokens equally among the senders that wait, who collect them over as many
 * rounds as they need. Part of the module quota. Loop thread only.
 *
 *   IDLE ──too few tokens──> WAITING ──its amount is collected: on_paid──> ACTIVE ──a round without a take──> IDLE
 *                               ^───────────────too little credit────────────┘
 *
 * An ACTIVE sender gets credit in advance, so that one which awaits each reply does not lose a round for each message. */
#ifndef THEBES_TOKEN_BUCKET_H
#define THEBES_TOKEN_BUCKET_H

#include "thebes/base.h"
#include "thebes/io.h"

#define TOKEN_ROUND_NS MILLIS(10)

/* Holds the tokens of one second at most. */
struct token_bucket {
	struct io *io; /* borrowed */
	uint64_t rate; /* tokens a second; 0: it is off */
	/* private */
	double level;
	uint64_t filled_ns;
	struct list waiting, active; /* of token_share.link; the first waiting one is served next */
	size_t waiting_count, active_count;
	struct io_timer round; /* armed while a list has members */
};

enum token_share_state { TOKEN_SHARE_IDLE, TOKEN_SHARE_WAITING, TOKEN_SHARE_ACTIVE };

/* One sender's part of a bucket. The sender's memory, zeroed except for the first fields. */
struct token_share {
	void (*on_paid)(void *owner); /* may be NULL; must not call the bucket */
	void *owner;
	/* private */
	enum token_share_state state;
	struct token_bucket *bucket; /* borrowed; NULL while IDLE */
	struct list link;
	uint64_t credit, due; /* tokens that it holds, and that it waits for */
	uint64_t spent;       /* in this round */
};

void token_bucket_init(struct token_bucket *b, struct io *io);
/* A bucket that was off starts full. With 0, all waiting amounts count as paid, and the bucket may be freed. */
void token_bucket_set_rate(struct token_bucket *b, uint64_t rate);
/* Returns true if the amount is paid. Otherwise on_paid follows when it is, together with what the share has owed before. */
bool token_bucket_take(struct token_bucket *b, struct token_share *s, uint64_t amount);

/* Returns the tokens that the share still waits for. */
static inline uint64_t token_share_debt(const struct token_share *s)
{
	return s->state == TOKEN_SHARE_WAITING ? s->due - s->credit : 0;
}
/* Estimates how long that takes, if all who wait now keep waiting. */
uint64_t token_share_wait_ns(const struct token_share *s);
/* Makes the share IDLE without a callback. Its credit is lost. */
void token_share_leave(struct token_share *s);

#endif
