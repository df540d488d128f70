/* SPDX-License-Identifier: Apache-2.0 */
/* main_notify — reports the state of the process to its service manager (sd_notify(3)). */
#ifndef THEBES_MAIN_NOTIFY_H
#define THEBES_MAIN_NOTIFY_H

/* Sends the assignment ("READY=1") to the socket that NOTIFY_SOCKET names. Does nothing without this variable. */
void main_notify(const char *assignment);

#endif
