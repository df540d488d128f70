/* SPDX-License-Identifier: Apache-2.0 */
/* throttle — limits failed logins for each pair of address and user name, in a table of fixed size. Failures for one
 * pair never delay another, so nobody can lock a user out from elsewhere. Part of the module auth. */
#ifndef THEBES_THROTTLE_H
#define THEBES_THROTTLE_H

#include "thebes/base.h"

enum { THROTTLE_FREE_FAILURES = 10, THROTTLE_SETS = 4096, THROTTLE_WAYS = 4 };
#define THROTTLE_INTERVAL_NS                                                                                           \
	SECONDS(2) /* between attempts after the free ones; one failure is forgotten in this time */

/* Zeroed, with a random seed. */
struct throttle {
	uint64_t seed;
	struct throttle_entry *entries; /* owned; NULL until a login fails */
};
void throttle_deinit(struct throttle *t);
/* The addresses of an IPv6 network /64 count as one. */
uint64_t throttle_key(const struct throttle *t, struct slice address, struct slice user);
/* The same in two steps. */
uint64_t throttle_address_key(const struct throttle *t, struct slice address);
uint64_t throttle_key_at(uint64_t address_key, struct slice user);
bool throttle_refuses(const struct throttle *t, uint64_t key, uint64_t now_ns);
void throttle_count_failure(struct throttle *t, uint64_t key, uint64_t now_ns);
/* Takes back one failure, which was counted in advance. */
void throttle_forgive(struct throttle *t, uint64_t key);

struct auth;
/* Returns the table that all ports of these users share. Its names are those of stored_user_name; a token has none. */
struct throttle *auth_throttle(const struct auth *a);

#endif
