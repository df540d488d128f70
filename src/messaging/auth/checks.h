/* SPDX-License-Identifier: Apache-2.0 */
/* checks — the logins that wait for bcrypt. */
#ifndef THEBES_AUTH_CHECKS_H
#define THEBES_AUTH_CHECKS_H

#include "auth_internal.h"
#include "password_cache.h"
#include "thebes/lifo.h"

/* One bcrypt check, waiting or on a worker. It may outlive its login. */
struct auth_check {
	struct list link;        /* in auth.stored.held */
	struct lifo_entry entry; /* waits for a worker, or is slowed */
	struct io_job job;
	struct auth *auth;            /* borrowed */
	struct auth_login *login;     /* borrowed; NULL: cancelled */
	struct auth_policy *policy;   /* shared (ref) */
	const struct auth_user *user; /* borrowed of policy */
	enum auth_how how;
	uint64_t arrived_ns;
	uint64_t throttle_key;
	uint8_t digest[PASSWORD_DIGEST_BYTES];
	bool is_counted;          /* as a failure of throttle_key */
	bool is_hashed, matches;  /* result of the worker */
	uint64_t held_until_ns;   /* not 0: it waits for the stored users, and `hash` is the name of the user */
	struct slice given, hash; /* into text */
	size_t text_bytes;
	uint8_t text[];
};

struct auth_checks *checks_new(struct auth *a);
void checks_free(struct auth_checks *all); /* asserts that no check waits or runs */
bool checks_are_running(const struct auth_checks *all);
/* Prepares a login for its checks. `peer` may be NULL. */
void checks_note_peer(struct auth_checks *all, struct auth_login *l, const struct io_addr *peer);

/* Copies both texts, and sets l->check. */
struct auth_check *check_new(struct auth *a, struct auth_login *l, struct slice given, struct slice hash);
void check_free(struct auth_check *c);
/* Takes a check whose policy, user and `how` are set. `name` is that in the credentials. Returns the verdict of its login. */
enum auth_verdict check_submit(struct auth_check *c, struct slice name);

#endif
