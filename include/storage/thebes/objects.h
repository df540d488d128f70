/* SPDX-License-Identifier: Apache-2.0 */
/* objects — the catalogue's table of JSON documents, by kind, account and name. Features keep their definitions here.
 *
 *   object_put ─> checks of the kind ─> proposal ──committed──> revision compared ─> watches on every node ─> done
 *
 * Applying does not depend on the kind, so a node keeps objects of kinds that it does not know, and a new kind needs no
 * format level. Secret fields are stored apart from the others. Loop thread only. */
#ifndef THEBES_OBJECTS_H
#define THEBES_OBJECTS_H

#include "thebes/catalogue.h"
#include "thebes/js_error.h"

struct json_t; /* jansson's */

enum {
	OBJECT_KIND_BYTES_MAX = 32,
	OBJECT_NAME_BYTES_MAX = 128,
	OBJECT_JSON_BYTES_MAX = 64 * 1024, /* with the secrets */
	ACCOUNT_OBJECTS_MAX = 4096,        /* of all kinds */
	ACCOUNT_OBJECTS_BYTES_MAX = 16 * 1024 * 1024,
};

/* Borrowed until the catalogue changes. */
struct object {
	struct slice kind, account, name;
	struct slice json;       /* a JSON object without the secret fields */
	struct slice secrets;    /* a JSON object with them, or empty. Never for an answer or a log line */
	struct slice changed_by; /* the user who put it last; empty: there was no login */
	uint64_t revision;       /* rises with each put, also across a delete */
	uint64_t first_revision; /* tells the object from an earlier one with the same name */
	int64_t changed_ns;
};

/* ---- kinds ---- */

/* Who may use a kind through the API, besides having the permission for the request's subject. Objects that only
 * the server changes do not count against the limits of their account. */
enum object_right { OBJECT_ANY_USER, OBJECT_MANAGEMENT_USER, OBJECT_SYSTEM_ACCOUNT, OBJECT_SERVER };

/* Checks the fields, including the secret ones. Returns false with *e set (JS_OBJECT_INVALID); the text must not repeat
 * a secret. Runs on the catalogue's leader before the proposal. */
typedef bool object_check_fn(struct slice name, const struct json_t *fields, struct js_error *e);

/* A row of src/node/objects.def. */
struct object_kind {
	const char *name;
	object_check_fn *check;
	enum object_right to_read, to_change;
	/* The secret top-level fields, separated by blanks. A put that omits one keeps its value; null removes it.
	 * `password@url`: a put that changes the field `url` does not keep the password. */
	const char *secrets;
};
/* Makes a kind known to this node. `kind` is borrowed until the catalogue is freed. */
void object_kind_add(struct catalogue *catalogue, const struct object_kind *kind);
const struct object_kind *object_kind_find(const struct catalogue *catalogue, struct slice name); /* NULL: unknown */

bool object_kind_has_secret(const struct object_kind *kind, struct slice field);

/* ---- reading this node's replica ---- */

/* Returns NULL if there is none. */
const struct object *object_find(
	const struct catalogue *catalogue, struct slice kind, struct slice account, struct slice name);
/* Returns the objects of a kind in order of account and name. An empty account means all. The caller frees the array. */
const struct object **objects_list(
	const struct catalogue *catalogue, struct slice kind, struct slice account, size_t *count);
/* Appends the object for users, as JSON without braces. It has the names of the secrets, not their values. */
void object_print(struct buf *b, const struct object *object);

/* The caller's memory until object_unwatch, or until the catalogue is freed. */
struct object_watch {
	const char *kind;
	/* Called on every node when an object of the kind has changed, also by an install. `before` is NULL for a new
	 * object, `after` for a deleted one. It runs while the catalogue applies: it may read objects, and must defer
	 * everything else. */
	void (*changed)(struct object_watch *w, const struct object *before, const struct object *after);
	struct list link; /* private */
};
/* Reports later changes; objects_list has the objects that exist. */
void object_watch(struct catalogue *catalogue, struct object_watch *w);
void object_unwatch(struct object_watch *w); /* also for one that does not watch */

/* ---- changing, on the catalogue's leader ---- */

#define OBJECT_ANY_REVISION UINT64_MAX

/* The slices are borrowed for the call. */
struct object_change {
	struct slice kind, account, name;
	struct slice json, changed_by; /* of a put */
	uint64_t expected_revision;    /* 0: the object must not exist */
};
/* The caller's memory until `done`, which is never called from inside the request. */
struct object_req {
	void (*done)(struct object_req *r);
	bool uses_reserve; /* in: the put helps to free disk space, so it is admitted as LOG_ADMIT_FIRES */
	/* OK: applied. ERR_INVALID: refused, and `error` has the reason, such as JS_OBJECT_REVISION. Otherwise the errors
	 * of struct catalogue_req. */
	enum err result;
	struct js_error error;
	uint64_t revision; /* after a put */
	/* private */
	struct catalogue_req req;
	struct catalogue *catalogue;
	size_t added_count, added_bytes;
};
/* A put without an expected revision is refused with JS_OBJECT_REVISION too, if its kind has secrets and another change
 * of the object is in flight. */
void object_put(struct catalogue *catalogue, const struct object_change *change, struct object_req *r);
void object_delete(struct catalogue *catalogue, const struct object_change *change, struct object_req *r);

#endif
