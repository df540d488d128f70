/* SPDX-License-Identifier: Apache-2.0 */
/* leaf_link — a private leaf connection, for regions. It has the port, TLS, login and discovery of any other, but joins no
 * accounts: neither side announces interest, and its messages reach no router. Part of the module leaf. Loop thread only. */
#ifndef THEBES_LEAF_LINK_H
#define THEBES_LEAF_LINK_H

#include "thebes/leaf.h"
#include "thebes/redial.h"

enum { LEAF_LINK_BYTES_MAX = 96 * 1024 * 1024 }; /* of an answer */

struct leaf_link_msg { /* borrowed for the call */
	struct slice subject, reply, payload;
};
/* `l` is open. Returns false after closing it, because too much output waits. */
bool leaf_link_send(struct leaf *l, const struct leaf_link_msg *m);
bool leaf_link_is_congested(struct leaf *l);

/* Neither function may free the link. */
struct leaf_link_ops {
	void (*on_msg)(void *arg, const struct leaf_link_msg *m);
	void (*on_close)(void *arg); /* of a connection that was open */
};

/* ---- the side that dials ---- */

struct leaf_link;
struct leaf_link_options { /* copied */
	struct slice urls; /* `nats-leaf://host:port` or `tls://host:port`, separated by commas */
	struct slice account, user, password;
	struct slice credentials; /* a JWT and its seed, or a seed, as in a file; may be empty */
	struct slice ca;          /* PEM; empty: the authorities of the system */
};
bool leaf_link_urls_are_valid(struct slice urls);
/* Dials until it is freed. Each address is checked against the operator's list. The URLs must be valid. */
struct leaf_link *leaf_link_new(
	struct leafs *s, const struct leaf_link_options *o, const struct leaf_link_ops *ops, void *arg);
void leaf_link_free(struct leaf_link *k);                         /* without a callback */
struct leaf *leaf_link_connection(const struct leaf_link *k);     /* NULL unless it is open */
struct slice leaf_link_error(const struct leaf_link *k);          /* why it is not; empty before the first failure */
enum redial_failure leaf_link_failure(const struct leaf_link *k); /* the kind of that error */
uint64_t leaf_link_input_ns(const struct leaf_link *k);           /* when the open connection last received bytes */
bool leaf_link_is_receiving(const struct leaf_link *k);           /* a part of a message has arrived */
bool leaf_link_is_outdated(const struct leaf *l); /* the other side runs too old a release; NULL allowed */
void leaf_link_redial(struct leaf_link *k, const char *why);

/* ---- the side that accepts ---- */

struct leaf_link_service {
	/* Returns the argument for `ops`; NULL refuses the user. */
	void *(*accept)(struct leaf_link_service *service, struct leaf *l, const struct auth_session *user);
	struct leaf_link_ops ops;
};
void leafs_serve_links(struct leafs *s, struct leaf_link_service *service); /* borrowed until they are closed */

#endif
