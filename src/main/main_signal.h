/* SPDX-License-Identifier: Apache-2.0 */
/* main_signal — `--signal`: sends a command to a running server. */
#ifndef THEBES_MAIN_SIGNAL_H
#define THEBES_MAIN_SIGNAL_H

/* Sends the signal of `name` ("stop", "quit", "term", "reopen", "reload", "ldm") to `target`: a pid, pids as a glob
 * ("123*"), or the path of a pid file; NULL: the only running server. Prints errors to standard error, each line
 * after `prefix`. Returns the exit code; for a reload, after its result. */
int main_signal_send(const char *prefix, const char *name, const char *target);

#endif
