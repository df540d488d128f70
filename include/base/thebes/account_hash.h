/* SPDX-License-Identifier: Apache-2.0 */
/* account_hash — nats-server replaces a token such as `{{account-hash()}}` in some settings with the hash of an
 * account's name. Taken for a plain token, it would make a restriction match nothing. So each of these settings either
 * expands the functions or refuses them. */
#ifndef THEBES_ACCOUNT_HASH_H
#define THEBES_ACCOUNT_HASH_H

#include "thebes/base.h"

/* Appends the hash that nats-server makes of the name of an account, a cluster or a server: up to 32 characters. */
void name_hash_print(struct buf *to, struct slice name, size_t length);

/* Returns true if a token is one of these functions, valid or not. */
bool subject_has_account_hash(struct slice subject);
#define ACCOUNT_HASH_REFUSAL "{{account-hash()}} works only in the deny lists of leaf remotes; write the hash itself"

/* The accounts at the two ends of a leaf connection, as the server that has the deny list sees them. */
struct leaf_account_names {
	struct slice local;  /* for `{{account-hash()}}` */
	struct slice remote; /* for `{{account-hash-leaf-remote()}}` */
};

/* Appends an entry of a leaf's deny list with its functions replaced. A function whose account is not known becomes `*`,
 * which denies more. So does an invalid one, and the first of those is returned; else an empty slice. */
struct slice account_hash_expand(struct buf *to, struct slice subject, struct leaf_account_names names);

#endif
