/* SPDX-License-Identifier: Apache-2.0 */
/* config_internal — the parts of a stream's configuration that have files of their own, for the table in
 * stream_config.c. */
#ifndef THEBES_STREAM_CONFIG_INTERNAL_H
#define THEBES_STREAM_CONFIG_INTERNAL_H

#include "thebes/js_fields.h"
#include "thebes/stream.h"
#include "thebes/stream/sources.h"

enum { METADATA_MAX_BYTES = 128 * 1024 };

/* config_subjects.c: subject_transform and republish */
extern const struct js_field_ops config_transform_ops, config_republish_ops;
void mapping_deinit(struct stream_mapping *m);
must_check bool mapping_compile(struct stream_mapping *m, struct buf *why);
void mapping_copy(struct stream_mapping *to, const struct stream_mapping *from);
void config_subjects_deinit(struct stream_config *c);
void config_subjects_copy(struct stream_config *to, const struct stream_config *from);
/* Checks and compiles both, after the subjects. `is_pedantic`: refuses where it would otherwise adjust a value. */
must_check bool config_subjects_finish(struct stream_config *c, bool is_pedantic, struct js_error *e);

/* config_sources.c: mirror and sources */
extern const struct js_field_ops config_mirror_ops, config_sources_ops;
void config_sources_deinit(struct stream_config *c);
void config_sources_copy(struct stream_config *to, const struct stream_config *from);
must_check bool config_sources_finish(struct stream_config *c, struct js_error *e); /* checks and compiles them */
/* Returns the sources without the texts of their times, for a comparison. The caller frees only the array. */
struct stream_source *config_sources_in_utc(const struct stream_config *c);
bool config_mirrors_are_equal(const struct stream_config *a, const struct stream_config *b);

/* config_publishing.c: batches, counters, schedules and persist_mode */
extern const struct js_field_ops config_persist_mode_ops;
must_check bool config_publishing_finish(struct stream_config *c, bool is_pedantic, struct js_error *e);

/* config_stages.c: sets c->stages from c->metadata. Returns false with *e set if a key `thebes.*` is unknown or has an
 * invalid value; the other keys are read nevertheless. */
bool config_stages_parse(struct stream_config *c, struct js_error *e);

/* Sets the error for a value that a pedantic request does not allow the server to adjust, and returns false. */
static inline bool config_refuse_adjusting(struct js_error *e, const char *why)
{
	return js_error_set(e, JS_PEDANTIC, "%s", why);
}

#endif
