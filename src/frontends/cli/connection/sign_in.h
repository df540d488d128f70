/* SPDX-License-Identifier: Apache-2.0 */
/* sign_in — what `thebes login` shares with the code that connects.
 *
 * A saved connection has the member "oidc": issuer, client_id, client_secret, scopes, ca, the provider's endpoints and
 * methods of authentication, auth_attempt (which of these has worked; see struct oidc_client), and, while
 * the user is signed in, id_token, renew_at, expires_at (seconds since 1970) and refresh_token. */
#ifndef THEBES_CLI_SIGN_IN_H
#define THEBES_CLI_SIGN_IN_H

#include "command.h"

/* ---- contexts.c ---- */

enum { CONTEXT_NAME_BYTES_MAX = 128 };
bool context_name_is_valid(const char *name);
json_t *context_load(const char *name, const char **owner);        /* NULL if there is none, or it is no JSON object */
void context_read_selected(char name[CONTEXT_NAME_BYTES_MAX + 2]); /* empty if none is selected */
json_t *context_of_options(const struct options *o);               /* the server, and the given options */
void context_fill_options(struct options *o);                      /* from o->saved */
/* These two return the exit code, after an error message unless it is EXIT_DONE. */
int context_save(const struct options *o, const char *name, const json_t *context);
int context_select(const struct options *o, const char *name);
/* Waits until no other command changes the tokens. Closing the result, unless it is -1, unlocks. */
int contexts_lock(void);

/* ---- fetch.c ---- */

struct cli_fetch {
	const char *url, *ca_file;  /* an empty ca_file: the authorities of the system */
	struct slice headers, form; /* with a form, the request is a POST */
	uint64_t timeout_ns;
	unsigned status; /* of the response; 0: there was none */
};
/* Waits for the response, and returns its JSON object, whatever its status; else NULL with a message in why[WHY_BYTES].
 * Refuses plain HTTP to another machine. */
json_t *cli_fetch_json(struct cli_fetch *f, char *why);

/* ---- tokens.c ---- */

/* Sends a form, which it frees, as the client to the endpoint in that member of `oidc`. Returns the answer or NULL. Sets
 * `why` unless *status is 200. */
json_t *provider_post(
	const struct options *o, json_t *oidc, const char *endpoint, struct buf *form, unsigned *status, char *why);
/* Copies the tokens from an answer of the token endpoint. */
must_check bool tokens_take(json_t *oidc, const json_t *answer, char *why);
void tokens_forget(json_t *oidc);
/* Appends the token of --token-file or of `thebes login`, renewed if it is due; nothing if the login is of another kind. */
must_check bool token_for_connect(const struct options *o, struct buf *token, char *why);

#endif
