/* SPDX-License-Identifier: Apache-2.0 */
/* catalogue_schemas — the schemas of each account, as the catalogue stores them. A schema has a name, a type and
 * immutable versions, of which one is active. The catalogue neither compiles nor checks their texts. Streams refer to a
 * schema in their configuration (struct stream_stages). Loop thread only. */
#ifndef THEBES_CATALOGUE_SCHEMAS_H
#define THEBES_CATALOGUE_SCHEMAS_H

#include "thebes/catalogue.h"
#include "thebes/schema.h"

/* Everything here is borrowed until the catalogue applies its next entry: do not keep it beyond a callback. */
struct catalogue_schema_version {
	uint64_t id;     /* the index of its entry: differs from that of a deleted schema with the same name */
	uint32_t number; /* from 1 */
	int64_t created_ns;
	uint64_t digest; /* 53 bits of text and message; streams store it */
	struct slice text;
	struct slice message;    /* protobuf: the name of the message; else empty */
	struct slice descriptor; /* protobuf: a FileDescriptorSet with the file NAME_NUMBER.proto; else empty */
};
struct catalogue_schema {
	struct slice account, name;
	enum schema_type type;
	uint32_t active; /* a number */
	uint32_t version_count;
	struct catalogue_schema_version **versions; /* by rising number; at least one */
	uint64_t bytes;                             /* of all texts and descriptors */
};

/* Both return NULL if there is none. */
const struct catalogue_schema *catalogue_schema_find(
	const struct catalogue *catalogue, struct slice account, struct slice name);
const struct catalogue_schema_version *catalogue_schema_version(const struct catalogue_schema *schema, uint32_t number);
/* Keeps a version that the catalogue returned, also after its deletion. Workers may read it. Loop thread only. */
void catalogue_schema_version_ref(const struct catalogue_schema_version *version);
void catalogue_schema_version_unref(const struct catalogue_schema_version *version);
uint32_t catalogue_schema_next_number(const struct catalogue_schema *schema); /* 1 for NULL */
/* Returns the schemas of the account in order of name. The caller frees the array. */
const struct catalogue_schema **catalogue_schemas(
	const struct catalogue *catalogue, struct slice account, size_t *count);

/* The results of these requests are those of struct catalogue_req, and ERR_TOO_LARGE. */

/* Adds a version, whose id and time are ignored. The first version of a schema is active. ERR_EXISTS: the number is not
 * the next one, or the schema has another type. */
void catalogue_schema_add(struct catalogue *catalogue, struct slice account, struct slice name, enum schema_type type,
	const struct catalogue_schema_version *version, struct catalogue_req *r);
/* The caller has checked that no stream refers to the schema. */
void catalogue_schema_delete(
	struct catalogue *catalogue, struct slice account, struct slice name, struct catalogue_req *r);
/* Changes that take effect together, in one entry. */
struct catalogue_schema_change {
	struct slice account, name;
	uint32_t activate;                   /* the number of the version; 0: the active one stays */
	const struct stream_config *configs; /* new configurations of existing streams */
	size_t config_count;
};
void catalogue_schema_change(
	struct catalogue *catalogue, const struct catalogue_schema_change *change, struct catalogue_req *r);

#endif
