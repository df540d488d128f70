/* SPDX-License-Identifier: Apache-2.0 */
/* main_reload — carries the result of a reload from the server to `--signal reload`, since a signal has no answer.
 *
 *   sender   connects to the server's socket ──> sends SIGHUP ────────────────────────> reads the result
 *   server                                       begins to reload, accepts the senders ──> writes it, closes
 *
 * The socket starts nothing, and the event loop does not watch it. */
#ifndef THEBES_MAIN_RELOAD_H
#define THEBES_MAIN_RELOAD_H

#include <sys/types.h>

#include "thebes/base.h"

enum { RELOAD_SENDERS_MAX = 64, RELOAD_WAIT_S = 60 };

/* ---- the server ---- */

struct main_reload {
	int listener; /* -1: there is none, and senders get no result */
	int senders[RELOAD_SENDERS_MAX];
	unsigned sender_count;
};
void main_reload_open(struct main_reload *r);
void main_reload_close(struct main_reload *r);
/* Accepts the senders that have connected so far. Call it before the files are read. */
void main_reload_begin(struct main_reload *r);
/* Sends the result to them. `error` is empty after a success. */
void main_reload_end(struct main_reload *r, struct slice error);

/* ---- the sender ---- */

/* Returns a socket, or -1 for a server that reports no result: nats-server, an earlier version, or one in another
 * network namespace. Call it before the signal is sent. */
int main_reload_connect(pid_t server);
/* Waits for the result, and closes the socket. Returns true if the server has applied its file, else appends why not. */
must_check bool main_reload_await(int socket, struct buf *why);

#endif
