/* SPDX-License-Identifier: Apache-2.0 */
/* hidden_streams — the streams of the default account $G, which loses its storage when the configuration gets its first
 * accounts, as in nats-server (docs/operate/accounts.md). Part of the station module. Loop thread only. */
#ifndef THEBES_HIDDEN_STREAMS_H
#define THEBES_HIDDEN_STREAMS_H

#include "thebes/base.h"

struct account;
struct catalogue;
struct stations;

#define HIDDEN_STREAMS_KEY "hidden_streams" /* their number, in an answer that has found no station */
#define HIDDEN_STREAMS_REMEDY                                                                                          \
	"take the accounts out of the configuration file, and restart each node: the stations are then back. To "      \
	"move them into an account, next run `thebes backup DIR`, restart with the accounts, and run "                 \
	"`thebes restore DIR` as a user of that account. A user of the system account then deletes the hidden "        \
	"ones with `thebes account purge '$G'`"

uint64_t hidden_streams_count(const struct stations *t, const struct catalogue *catalogue /* may be NULL */);
/* Returns true if the management users of the account may learn of them: it is in the file, and so is no tenant's. */
bool hidden_streams_concern(const struct account *account);
void hidden_streams_describe(struct buf *to, uint64_t count);

#endif
