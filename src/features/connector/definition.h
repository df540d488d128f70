/* SPDX-License-Identifier: Apache-2.0 */
/* definition — reads the fields of a connector, and the resource of a flow. */
#ifndef THEBES_CONNECTOR_DEFINITION_H
#define THEBES_CONNECTOR_DEFINITION_H

#include <jansson.h>

#include "kind.h"

enum {
	CONNECTOR_NAME_BYTES_MAX = 64,
	CONNECTOR_URL_BYTES_MAX = 2048,
	CONNECTOR_RESOURCE_BYTES_MAX = 1024,
	CONNECTOR_SECRET_BYTES_MAX = 8 * 1024,
	CONNECTOR_PEM_BYTES_MAX = 32 * 1024,
	CONNECTOR_HEADERS_BYTES_MAX = 4 * 1024,
	CONNECTOR_USERS_MAX = 100,
};

/* Returns the kinds in the order of kinds.def; NULL after the last one. */
const struct connector_kind *connector_kind_at(size_t index);
/* Returns the options of a kind, and then those that all its like have; NULL after the last one. */
const struct connector_option *connector_option_at(const struct connector_kind *kind, size_t index);
/* Returns the kind that the scheme of a URL selects, or NULL. */
const struct connector_kind *connector_kind_of(struct slice url, const struct connector_scheme **scheme);

/* `fields` includes the secrets. Returns false with a reason in `why`, which repeats no secret. The caller deinits the
 * definition in either case. */
must_check bool definition_parse(struct connector_definition *d, const json_t *fields, enum connector_role role,
	struct slice resource, struct buf *why);
void definition_set_computed(struct connector_definition *d); /* after definition_parse, for a computed resource */
/* Returns the rule for a computed resource, or for the option with that name; NULL if the kind has none. */
flow_compute_fn *connector_kind_rule(const struct connector_kind *kind, struct slice option);
void definition_deinit(struct connector_definition *d);
/* Appends a text of another system, with stars in the place of the definition's secrets, and without control characters. */
void definition_print_safely(struct buf *to, const struct connector_definition *d, struct slice text);
/* headers.c: sets `headers` and `secret_headers`, after the kind and the token. Returns false with a reason in `why`. */
must_check bool definition_take_headers(struct connector_definition *d, const json_t *fields, struct buf *why);
/* Removes the next header from such lines. Returns false at their end. */
bool definition_next_header(struct slice *lines, struct slice *name, struct slice *value);
/* Returns true if a path has no segment `.` or `..`, with which a flow could leave the connector's path. */
bool path_stays_below(const char *path);

#endif
