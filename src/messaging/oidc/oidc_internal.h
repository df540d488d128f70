/* SPDX-License-Identifier: Apache-2.0 */
/* oidc_internal — declarations shared by the files of oidc. */
#ifndef THEBES_OIDC_INTERNAL_H
#define THEBES_OIDC_INTERNAL_H

#include "jws.h"
#include "thebes/expr.h"
#include "thebes/oidc.h"

struct provider {
	struct oidc_provider public;
	struct oidc *oidc;        /* borrowed */
	struct list link;         /* in oidc.providers */
	struct expr **conditions; /* owned: one for each role */
	struct jws_keys keys;
	struct buf withdrawn, unconfirmed; /* tags of keys that it lacks: after a fetch, and since the last one */
	struct io_timer timer;
	uint64_t retry_ns;        /* the last delay after a failure */
	uint64_t demands_paid_ns; /* the fetches that tokens have caused are within their rate from then on */
	/* the fetch */
	struct provider_files *files; /* owned, until a job outlives the provider; NULL: no fetch runs */
	struct http_fetch *request;   /* borrowed while it runs */
	bool skips_discovery;
};

struct oidc {
	struct auth_oidc public;
	struct auth *auth;       /* borrowed */
	struct net *net;         /* borrowed */
	const struct conf *conf; /* borrowed */
	struct list providers;   /* owned, in the order of the file */
	struct list checks;      /* of struct oidc_check.link */
	size_t job_count;
	bool is_closed;
	/* of the last judgement */
	struct jws token;
	struct buf why;
	struct expr_input *input; /* owned */
};

/* ---- provider.c ---- */

/* Drops the running fetch, and starts one that includes discovery. */
void provider_restart(struct provider *p);
/* Starts a fetch for a token, unless there were too many. */
void provider_demand_keys(struct provider *p);
void provider_stop(struct provider *p);

/* ---- withdrawn.c ---- */

uint32_t keys_tag(const struct jws_keys *keys, size_t index); /* for oidc_identity.key_tag; never 0 */
/* Call it before `fetched` replaces p->keys. */
void provider_note_withdrawn(struct provider *p, const struct jws_keys *fetched);
enum oidc_key_state oidc_key_state(struct auth_oidc *public, struct slice provider, uint32_t key_tag);

/* ---- judge.c ---- */

/* The result may be OIDC_FETCHING, and is borrowed until the next call. */
struct oidc_result oidc_judge(struct oidc *o, struct slice text, bool may_fetch);

/* ---- oidc.c ---- */

void oidc_wake_waiters(const struct provider *p);

#endif
