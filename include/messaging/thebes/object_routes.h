/* SPDX-License-Identifier: Apache-2.0 */
/* object_routes — decides which cluster's object store a message to `$O.STORE.…` is for. Part of the module router.
 *
 * Clients send the requests about an object store under the prefix of a domain, but publish its chunks and descriptions
 * without one. Each put and delete begins with a get of the object's description. So a connection's messages belong to the
 * domain through which it last looked into that store, and travel there under one of two prefixes:
 *
 *   $JS.DOMAIN.API.$O.STORE.…         if the domain subscribes to that, as Thebes does
 *   $JS.DOMAIN.API.$OBJ.$O.STORE.…    otherwise. It follows the interest in the domain's API, which nats-server has for
 *                                     `$OBJ.>` too, and the first leaf connection or gateway removes the prefix
 *
 * Loop thread only. */
#ifndef THEBES_OBJECT_ROUTES_H
#define THEBES_OBJECT_ROUTES_H

#include "thebes/router.h"

#define OBJECT_PREFIX "$O."
enum { OBJECT_ROUTES_MAX = 256 }; /* of one connection; the store that it has not looked into for longest is dropped */

/* Zeroed: the connection has looked into no store. */
struct object_routes {
	struct buf lines; /* "STORE PREFIX\n", the newest last. PREFIX is empty for this cluster */
	size_t count;
	/* Of the stores whose domain has changed: for each a mark, and the objects that were looked up since. Pairs of hashes. */
	struct buf lookups;
};
void object_routes_deinit(struct object_routes *routes);

/* The connection that a message comes from. Borrowed for the call. */
struct object_sender {
	struct router *router;
	struct slice own_prefix; /* `$JS.DOMAIN.API.` of this cluster; may be empty */
	bool is_link;            /* a leaf connection or a gateway */
	struct slice cluster;    /* at its other end */
	struct slice payload;    /* of the message */
};
enum object_verdict {
	OBJECT_PASSES,
	OBJECT_CROWDED,  /* it passes, and another store was dropped at OBJECT_ROUTES_MAX */
	OBJECT_FOREIGN,  /* it is for a store that cannot be reached from here, and must not be published */
	OBJECT_DIVERTED, /* the same: it would end a put, but the store's domain has changed since its get */
	OBJECT_AMBIGUOUS /* the same, although the link has looked into the store: its other side has one of that name */
};
/* Records a permitted request about a store, or gives a message to a store its prefix. *subject may then be in `text`. */
enum object_verdict object_routes_apply(
	struct object_routes *routes, const struct object_sender *from, struct slice *subject, struct buf *text);

static inline bool object_subject_is_plain(struct slice subject)
{
	return slice_has_prefix(subject, SLICE(OBJECT_PREFIX));
}
/* Returns `$O.…` for a subject with one of the two prefixes, and else the subject. */
struct slice object_subject_plain(struct slice subject);
/* Returns the subject with which a message leaves over a leaf connection or a gateway. */
struct slice object_subject_outside(struct slice subject);
/* Returns true for a subject without a prefix that a stream of this cluster stores. Its messages stay here. */
bool object_subject_is_local(struct router *r, struct slice subject);

#endif
