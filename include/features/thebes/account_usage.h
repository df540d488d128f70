/* SPDX-License-Identifier: Apache-2.0 */
/* account_usage — the limits of an account's connections, leaf nodes and stored bytes hold for the whole cluster, so the
 * nodes report their usage to each other. Nothing waits for a report: logins and publishes at the same moment on several
 * nodes can exceed a limit. Accounts without limits are not reported. Part of the module accounts. Loop thread only. */
#ifndef THEBES_ACCOUNT_USAGE_H
#define THEBES_ACCOUNT_USAGE_H

struct account_usage;
struct auth;
struct stations;

/* The arguments are borrowed until account_usage_free. `stations` is NULL on a node without JetStream. */
struct account_usage *account_usage_new(struct auth *auth, struct stations *stations);
/* In both functions `u` may be NULL. */
void account_usage_reload(struct account_usage *u); /* the file may have other limits now */
void account_usage_free(struct account_usage *u);

#endif
