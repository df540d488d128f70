/* SPDX-License-Identifier: Apache-2.0 */
/* oidc — identity providers: their endpoints and keys, and the check of their tokens (docs/internals/oidc.md). Loop
 * thread only.
 *
 *   token ──> form ──> issuer ──> signature ──> audience, times ──> name ──> role ──> auth_session_of_identity */
#ifndef THEBES_OIDC_H
#define THEBES_OIDC_H

#include "thebes/auth_oidc.h"
#include "thebes/conf.h"
#include "thebes/json.h"
#include "thebes/net.h"

struct oidc;
/* All borrowed. It does not wait for any provider. */
struct oidc *oidc_new(struct auth *auth, struct net *net, const struct conf *conf);
/* Call it after the configuration was replaced, before the old one is freed and sessions are renewed. */
void oidc_reload(struct oidc *o);
/* These three accept NULL. */
void oidc_close(struct oidc *o);
bool oidc_is_closed(const struct oidc *o);
void oidc_free(struct oidc *o);
struct oidc *oidc_of(const struct auth *auth); /* a node has one, also without providers; else NULL */

/* ---- providers ---- */

/* Borrowed for this turn: keep the name, and find it again. */
struct oidc_provider {
	const struct conf_oidc_provider *conf;
	json_t *discovery;       /* NULL until it was fetched */
	struct tls_context *tls; /* for http_fetch to its endpoints; set whenever `discovery` is */
	size_t key_count;
	int64_t fetched_ns; /* wall time at which the keys arrived; 0: never */
	struct buf problem; /* of the last fetch; empty: none */
};
/* Both accept NULL, and return NULL if there is no such provider. */
const struct oidc_provider *oidc_provider_at(const struct oidc *o, size_t index);
const struct oidc_provider *oidc_provider_find(const struct oidc *o, struct slice name);
/* Returns a URL of the discovery document, such as "token_endpoint". It is empty if it is unknown or invalid, or has
 * http although the issuer has https. */
struct slice oidc_provider_endpoint(const struct oidc_provider *p, const char *member);

/* ---- tokens ---- */

/* In the order of the checks. */
enum oidc_step {
	OIDC_STEP_FORM,
	OIDC_STEP_ISSUER,
	OIDC_STEP_ALGORITHM,
	OIDC_STEP_SIGNATURE,
	OIDC_STEP_AUDIENCE,
	OIDC_STEP_TIME,
	OIDC_STEP_NAME,
	OIDC_STEP_ROLE,
	OIDC_STEPS
};

/* Borrowed for the call of `done`. */
struct oidc_result {
	enum oidc_verdict verdict; /* never OIDC_FETCHING */
	enum oidc_step step;       /* that has failed; OIDC_STEPS: none */
	const char *why;           /* a sentence that the token's owner may see; "" if it is accepted */
	struct oidc_identity who;  /* as far as it is known */
	json_t *claims;            /* may be NULL; proven only after OIDC_STEP_SIGNATURE */
};

struct oidc_check;
typedef void oidc_check_fn(void *arg, const struct oidc_result *r);
/* Copies the token, and fetches keys if needed. `done` is called once, from the loop and within 4 s, unless the check is
 * cancelled. The handle is invalid from that call on. */
struct oidc_check *oidc_check_start(struct oidc *o, struct slice token, oidc_check_fn *done, void *arg);
void oidc_check_cancel(struct oidc_check *c);
/* Returns true if `aud` is the text, or an array with it. False for NULL. */
bool oidc_claims_have_audience(const json_t *claims, const char *audience);

#endif
