/* SPDX-License-Identifier: Apache-2.0 */
/* The part of src/features/mirror in the requests of other modules. */
#ifndef THEBES_REQUESTS_MIRROR_H
#define THEBES_REQUESTS_MIRROR_H

#include "thebes/api_rights.h"

/* Checks the new sources of a confined user. `old` is NULL for a new stream. */
must_check bool api_sources_stay_inside(
	const struct stream_config *old, const struct stream_config *c, struct sink *from, struct js_error *e);
/* Checks the new sources with `external` against the deny entries of the session, and against auth_stays_in_domain. */
must_check bool api_sources_check_external(const struct stream_config *old, const struct stream_config *c,
	const struct auth_session *session, struct js_error *e);
/* Checks and completes the sources of r->config for the stream `s` (NULL: a new one). Sets r->error. */
must_check bool api_check_sources(struct api_request *r, const struct station *s);
/* Returns the mirror that gets the direct gets of a stream which is not here, or has no leader; else NULL. */
struct station *api_direct_stand_in(const struct api_account *a, struct slice stream);
bool api_stand_in_is_ready(const struct api_account *a, const struct station *mirror); /* on its leader */
/* Sets the owners of the sources of r->config. `old` is NULL for a new stream. */
void api_sources_set_owners(struct api_request *r, const struct stream_config *old);

#endif
