/* SPDX-License-Identifier: Apache-2.0 */
/* tier — moves the older messages of streams to a bucket, and loads them for reads (docs/internals/tiering.md). A tier is an
 * object of the catalogue; a stream names it in its metadata. Loop thread only. */
#ifndef THEBES_TIER_H
#define THEBES_TIER_H

#include "thebes/cipher.h"
#include "thebes/conf.h"
#include "thebes/net.h"
#include "thebes/objects.h"
#include "thebes/station.h"

#define TIER_KIND "tier"
#define TIER_KEY "thebes.tier" /* in the metadata of a stream; the keys of its limits begin with it */

struct api;
struct tiers;
struct s3_request;
struct s3_role;

struct tiers_parts { /* all borrowed */
	const struct conf *conf;
	struct net *net;
	struct stations *stations;
	struct catalogue *catalogue;
	struct s3_role *role;
};
struct tiers *tiers_new(const struct tiers_parts *parts);
/* For the handlers of requests (api_attach). The second returns NULL while nothing is attached. */
void tiers_attach(struct tiers *tiers, struct api *api);
struct tiers *tiers_of_api(const struct api *api);
/* The next three allow NULL. Close before the stations do; reads from tiers fail afterwards. */
void tiers_close(struct tiers *t);
bool tiers_are_closed(const struct tiers *t);
void tiers_free(struct tiers *t);

/* ---- checks on the catalogue's leader; they return false with *e set ---- */

object_check_fn tier_check;
/* Returns the key in the fields of a put; nothing if they have no valid one. */
struct slice tier_text_to_stretch(const struct json_t *fields);
void tier_secret_derive(struct slice text, uint32_t rounds, struct cipher_key *out); /* any thread */
struct tier_stretched {
	struct cipher_key secret;
	uint32_t rounds;
};
/* Adds the keys of `old` to the fields of a put: no change of a tier makes an object unreadable. Both `old` and
 * `stretched`, the result for tier_text_to_stretch, may be NULL. */
must_check bool tier_keys_complete(
	struct json_t *fields, const struct object *old, const struct tier_stretched *stretched, struct js_error *e);
/* `now` is NULL for a new stream. */
must_check bool tier_config_check(const struct tiers *t, struct slice account, const struct stream_config *c,
	const struct stream_config *now, struct js_error *e);
must_check bool tier_may_go(const struct tiers *t, struct slice account, struct slice name, struct js_error *e);

/* ---- objects that are kept because another store may need them ---- */

struct tier_leftover { /* the folder of a removed stream; borrowed for the call */
	struct slice account, tier, stream, folder;
	uint64_t object_count; /* at the last listing */
	bool is_kept;          /* no node deletes them */
	const char *problem;   /* NULL: the bucket answers */
};
/* Only the catalogue's leader has any. */
void tier_leftovers_each(const struct tiers *t, void (*each)(void *arg, const struct tier_leftover *l), void *arg);
/* Begins to delete the kept objects of the streams that this node leads, and of the leftovers that it has. Returns the number
 * of these. */
unsigned tier_claim(struct tiers *t, struct slice account, struct slice name);

/* ---- the test of a bucket: writes, reads, lists and deletes a small object ---- */

/* The caller's memory, zeroed except for `done`, which is never called from inside the start. */
struct tier_test {
	void (*done)(struct tier_test *q, const char *failure /* NULL: passed */);
	/* private */
	struct tiers *tiers;
	struct list link;
	struct buf account, name, folder;
	unsigned step;
	bool has_written_version;
	struct s3_request *request;
	struct io_timer timer;
};
/* Returns false while the node stops. */
must_check bool tier_test_start(struct tiers *t, const struct object *tier, struct tier_test *q);
void tier_test_cancel(struct tier_test *q); /* also after `done` */

#endif
