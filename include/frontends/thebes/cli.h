/* SPDX-License-Identifier: Apache-2.0 */
/* cli — the client commands: an ordinary NATS client over one socket, one command for each run. It needs no special
 * permissions. Commands: operations.def. */
#ifndef THEBES_CLI_H
#define THEBES_CLI_H

/* argv[1] is the first word of the command. Returns the exit code: 0 success, 1 failure (a message on standard error
 * says what to do), 2 invalid command line, 3 partial result. If a signal ended the command, the process raises
 * that signal again after cleaning up. */
int cli_main(int argc, char **argv);

/* Saves a connection under the name of its user, and selects it unless another one is selected. Reports a failure on
 * standard error. */
void cli_save_connection(const char *url, const char *user, const char *password);

#endif
