/* SPDX-License-Identifier: Apache-2.0 */
/* schemas — what the requests under $JS.API.SCHEMA share (docs/internals/schemas.md). The leader of the catalogue
 * handles them. One that changes the catalogue runs alone in its account: it waits for earlier changes of streams and
 * schemas, and later ones wait until it has written. So the state that it has checked is the state that it changes. */
#ifndef THEBES_API_SCHEMAS_H
#define THEBES_API_SCHEMAS_H

#include "thebes/api_request.h"
#include "thebes/station_schema.h"

enum {
	REGISTRY_SCHEMAS_MAX = 1000,           /* of an account */
	REGISTRY_VERSIONS_MAX = 1000,          /* of a schema */
	REGISTRY_BYTES_MAX = 32 * 1024 * 1024, /* texts and descriptors of an account */
};

/* schemas.c */
/* Returns NULL if the name is valid for a schema, else the rule that it breaks. Names are in lower case. */
const char *api_schema_name_problem(struct slice name);
/* Sets `name` to the name in the request's subject, where '#' stands for '.'. Returns false if the request is
 * answered. */
must_check bool api_schema_name(struct api_request *r, char name[STREAM_SCHEMA_NAME_MAX + 1]);
const struct catalogue_schema *api_schema_find(const struct api_request *r, const char *name); /* NULL */
void api_schema_refuse_err(struct api_request *r, enum err e);                                 /* of the catalogue */
/* Returns the attachment that the catalogue has for the stream. */
static inline const struct stream_schema *api_attachment(const struct station *s)
{
	return &stream_catalogue_config(station_stream(s))->stages.schema;
}
/* Returns the stations of the account to which the schema is attached, in order of name. The caller frees the array. */
struct station **api_attached_stations(const struct api_request *r, const char *name, size_t *count);

/* schema_rollout.c */
/* Activates the version for all streams of the schema, and answers. `fields` (freed) are added to the answer. */
void api_schema_roll_out(struct api_request *r, const char *name, uint32_t version, struct buf *fields);

#endif
