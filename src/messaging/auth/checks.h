/* SPDX-License-Identifier: Apache-2.0 */
/* checks — the logins that wait for bcrypt. */
#ifndef THEBES_AUTH_CHECKS_H
#define THEBES_AUTH_CHECKS_H

#include "auth_internal.h"

/* One bcrypt check, waiting or on a worker. It may outlive its login. */
struct auth_check {
	struct list link; /* in auth.waiting or auth.stored.held */
	struct io_job job;
	struct auth *auth;            /* borrowed */
	struct auth_login *login;     /* borrowed; NULL: cancelled */
	struct auth_policy *policy;   /* shared (ref) */
	const struct auth_user *user; /* borrowed of policy */
	enum auth_how how;
	bool matches;             /* result of the worker */
	uint64_t held_until_ns;   /* not 0: it waits for the stored users, and `hash` is the name of the user */
	struct slice given, hash; /* into text */
	size_t text_bytes;
	uint8_t text[];
};

/* Copies both texts, and sets l->check. */
struct auth_check *check_new(struct auth *a, struct auth_login *l, struct slice given, struct slice hash);
void check_free(struct auth_check *c);
/* Takes a check whose policy, user and `how` are set. Returns the verdict of its login. */
enum auth_verdict check_submit(struct auth_check *c);

#endif
