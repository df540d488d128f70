/* SPDX-License-Identifier: Apache-2.0 */
/* oidc_client — how the console and `thebes login` authenticate as a client of an identity provider (OpenID Connect Core
 * §9). A provider lists the methods of all its clients, and may accept only one of them from each. So a request that it
 * refuses for its client is repeated with the next method. Pure functions; part of the module oidc. */
#ifndef THEBES_OIDC_CLIENT_H
#define THEBES_OIDC_CLIENT_H

#include "thebes/json.h"

#define OIDC_METHODS_KEY "token_endpoint_auth_methods_supported"
#define OIDC_ASSERTION_AUDIENCE_KEY "thebes_public_token_endpoint" /* if token_endpoint is an internal address */

/* All borrowed. */
struct oidc_client {
	const char *id, *secret; /* the secret of a public client is empty */
	const json_t *provider;  /* has OIDC_METHODS_KEY and token_endpoint as the discovery document has them */
	unsigned attempt;        /* selects the method; 0 at first */
	bool repeats_id;         /* names the client in the form too, beside HTTP Basic */
	int64_t wall_ns;
	uint64_t random;
};
/* Appends the header lines of a form, and the client's credentials to them or to the form. Returns true if the form then
 * names the client, which it does beside HTTP Basic only with `repeats_id`: some providers refuse that. */
bool oidc_client_authenticate(const struct oidc_client *c, struct buf *headers, struct buf *form);
/* Returns true if the answer, which may be NULL, refuses the client. */
bool oidc_client_is_refused(unsigned status, const json_t *answer);
unsigned oidc_client_method_count(const struct oidc_client *c); /* at least 1 */

#endif
