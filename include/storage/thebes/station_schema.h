/* SPDX-License-Identifier: Apache-2.0 */
/* station_schema — the schema that is attached to a station (docs/internals/schemas.md); part of the module station.
 * Loop thread only. */
#ifndef THEBES_STATION_SCHEMA_H
#define THEBES_STATION_SCHEMA_H

#include "thebes/catalogue_schemas.h"
#include "thebes/station.h"

/* Call it once, when the catalogue is open. It is borrowed. */
void stations_use_schemas(struct stations *t, const struct catalogue *catalogue);

struct station_schema { /* borrowed until the catalogue applies its next entry */
	const struct catalogue_schema *schema;
	const struct catalogue_schema_version *version;
	enum stream_schema_mode mode;
};
/* Reads the attachment from the catalogue of this node, which needs no replica of the stream. Returns false if no
 * schema is attached. */
must_check bool station_schema(const struct station *s, struct station_schema *out);
/* `changed` is called on every node, at the end of a turn, for each stream (each partition) whose schema, version or
 * mode has changed, also by a detach. It is not called for the attachment that a stream has when it is opened, nor when
 * the stream is deleted. There is one watcher; NULL removes it. */
void stations_watch_schemas(struct stations *t, void (*changed)(void *arg, struct station *s), void *arg);
/* Appends `,"attached_schema":{…}` with the attachment and its counts; nothing if no schema is attached. */
void station_schema_print(struct buf *b, const struct station *s);
uint64_t station_schema_violations(const struct station *s); /* in any mode, while this node was the leader */

/* ---- the versions that a stream has had ---- */

/* In the metadata, outside the settings, whose keys begin with `thebes.`. */
#define SCHEMA_HISTORY_KEY "_thebes.schema_history"
enum { SCHEMA_PERIODS_MAX = 32 };

bool stream_config_has_schema_history(const struct stream_config *c);
/* Does stream_config_set_schema for the next configuration of a stream, or for that of a new one, and records that the
 * attachment applies from `now_ns` on. */
must_check bool stations_attach_schema(const struct stations *t, struct slice account, struct stream_config *c,
	const struct stream_schema *wanted, int64_t now_ns, struct js_error *e);
/* Copies `c`, a configuration of `s`, for a backup or another region. The caller deinitializes `out`. Versions from before
 * the record are estimated by the times at which they were added, which no other catalogue has, so `out` records them. */
void station_config_export(struct stream_config *out, const struct station *s, const struct stream_config *c);

/* The texts from which a worker compiles a schema. */
struct schema_versions;
struct schema_versions *schema_versions_new(
	const struct catalogue_schema *schema, const struct catalogue_schema_version *version);
/* For reading stored messages: with the periods of the stream (thebes/schema_read.h). NULL: no schema is attached. */
struct schema_versions *station_versions_new(const struct station *s);
void schema_versions_free(struct schema_versions *v);         /* NULL allowed */
uint64_t schema_versions_id(const struct schema_versions *v); /* equal ids compile to the same */
const struct catalogue_schema_version *schema_versions_attached(const struct schema_versions *v);
/* As schema_compile, on a worker. */
must_check struct schema *schema_versions_compile(const struct schema_versions *v, struct schema_error *error);

/* The budget of one turn for parsing and printing JSON that contains schemas or documents. A module begins such work
 * only if there is room, and otherwise tries again in a millisecond. */
enum schema_text_user { SCHEMA_TEXT_API, SCHEMA_TEXT_SDK };
bool schema_texts_have_room(struct stations *t, enum schema_text_user user);
void schema_texts_charge(struct stations *t, enum schema_text_user user, size_t bytes);

/* Work with schemas or passwords on the cpu pool. The stations close only when all jobs are done. */
struct schema_job {
	void (*run)(struct schema_job *job);  /* on a worker */
	void (*done)(struct schema_job *job); /* on the loop; may be NULL */
	void (*free)(struct schema_job *job); /* after `done`, or in its place after a simulated crash */
	/* private */
	struct io_job io_job;
	struct list link;
	struct stations *stations;
};
void schema_job_submit(struct stations *t, struct schema_job *job);

#endif
