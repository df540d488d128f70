/* SPDX-License-Identifier: Apache-2.0 */
/* peer_check — asks the other nodes before this one raises the store of an earlier version, or joins with a new store.
 * Either would be wrong beside a node before THEBES_OLDEST_VERSION, or beside one whose upgrade to that version is not
 * finished: they would refuse each other, and the earlier version could not open the store any more.
 *
 *   dial cluster.routes ──INFO──> an earlier route protocol, or too old a release: refuse
 *                           └───> another release ──HELLO, STATUS──> too low a format level: refuse
 *
 * With an old store it also listens for a moment, because other nodes may have a route to this one that it lacks to them.
 * A node that is unreachable, or refuses the login, does not prevent the start.
 *
 * It runs on a loop of its own before node_start, which may block, and it changes no file. */
#ifndef THEBES_PEER_CHECK_H
#define THEBES_PEER_CHECK_H

#include "thebes/node.h"

struct peer_check;

/* Returns NULL if there is nobody to ask, or no reason to. Otherwise done(arg) follows within PEER_CHECK_S_MAX seconds,
 * and a lookup of a name that is in progress then. The arguments are borrowed until peer_check_free. Blocking. */
enum { PEER_CHECK_S_MAX = 10 };
struct peer_check *peer_check_start(
	struct io *io, const struct node_host *host, const struct conf *conf, void (*done)(void *arg), void *arg);
/* After `done`. Appends the reason why the node must not start, if there is one. */
void peer_check_free(struct peer_check *c, struct buf *refusal);

#endif
