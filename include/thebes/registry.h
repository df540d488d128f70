/* SPDX-License-Identifier: Apache-2.0 */
/* registry — schemas for other modules of the server; part of the module api. It works on any node of a cluster.
 *
 *   change   registry_add, registry_attach, … ──$JS.API.SCHEMA.…──> the leader of the catalogue ──> call.done
 *   read     station_schema (station_schema.h), catalogue_schema_find (catalogue_schemas.h): at once, from this node
 *   watch    stations_watch_schemas (station_schema.h)
 *
 * The calls have the rights of the server: the caller checks those of its user. Loop thread only. */
#ifndef THEBES_REGISTRY_H
#define THEBES_REGISTRY_H

#include "thebes/api.h"
#include "thebes/station_schema.h"

enum {
	REGISTRY_SCHEMAS_MAX = 1000,           /* of an account */
	REGISTRY_VERSIONS_MAX = 1000,          /* of a schema */
	REGISTRY_BYTES_MAX = 32 * 1024 * 1024, /* texts and descriptors of an account */
};

/* The caller's memory until `done`, which is called once and never from inside the request. Cancel the calls that are
 * still in flight before api_close. */
struct registry_call {
	void (*done)(struct registry_call *call);
	/* JS_OK, JS_SCHEMA_NOT_FOUND, JS_SCHEMA_VERSION_NOT_FOUND, JS_SCHEMA_NAME, JS_SCHEMA_INVALID,
	 * JS_SCHEMA_TYPE_DIFFERS, JS_SCHEMA_INCOMPATIBLE, JS_SCHEMA_ATTACHED, JS_SCHEMA_LIMIT, JS_SCHEMA_UNCONFIRMED,
	 * JS_STREAM_NOT_FOUND; JS_UNAVAILABLE for other errors and if there is no answer. The text is for users. */
	struct js_error error;
	uint32_t version;                 /* that was added, activated or attached */
	bool did_create;                  /* registry_add: false if `version` has the same content already */
	struct registry_pending *pending; /* private */
};
void registry_call_cancel(struct registry_call *call); /* `done` is not called; no effect after `done` */

/* Returns NULL if the name is valid for a schema, else the rule that it breaks. Names are in lower case. */
const char *registry_name_problem(struct slice name);

struct registry_version { /* copied by the call */
	struct slice name, text;
	enum schema_type type;
	struct slice message;    /* protobuf; empty: the first one of the file */
	bool skip_compatibility; /* with the active version */
	bool activate;           /* the first version of a schema is active in any case */
};
void registry_add(struct api *a, struct account *account, const struct registry_version *v, struct registry_call *call);
/* Also rolls back. All streams to which the schema is attached use the version when the call is done. */
void registry_activate(
	struct api *a, struct account *account, struct slice name, uint32_t version, struct registry_call *call);
void registry_delete(struct api *a, struct account *account, struct slice name, struct registry_call *call);
/* `station` is the name of a stream, or the internal name of a station without a partition (`orders#eu`), which
 * stands for all its partitions. Attaching replaces an earlier attachment; detaching nothing is no error. */
void registry_attach(struct api *a, struct account *account, struct slice station, struct slice name,
	enum stream_schema_mode mode, struct registry_call *call);
void registry_detach(struct api *a, struct account *account, struct slice station, struct registry_call *call);

#endif
