/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.OIDC.TEST {"token":text} checks a token as a login would, on the node of the client. */
#include "thebes/api_handlers.h"
#include "thebes/api_request.h"
#include "thebes/json_writer.h"
#include "thebes/oidc.h"
#include "thebes/stored_user.h"

struct token_test {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct oidc_check *check;       /* borrowed while it runs */
};

static void token_test_free(struct api_extension *x)
{
	struct token_test *t = CONTAINER_OF(x, struct token_test, extension);
	if (t->check) oidc_check_cancel(t->check);
	mem_free(t);
}

/* Lists the roles up to the one that matches. The conditions for other accounts may name their people. */
static void token_test_print_roles(
	struct buf *b, const struct account *requester, const struct conf_oidc_provider *c, struct slice matching)
{
	bool matches = false;
	json_begin_array(b, "roles");
	for (size_t i = 0; i < c->role_count && !matches; i++) {
		matches = slice_eq_str(matching, c->roles[i].name);
		if (!requester->is_system && !slice_eq_str(requester->name, c->roles[i].account)) continue;
		json_begin_object(b, NULL);
		json_put_str(b, "name", c->roles[i].name);
		json_put_str(b, "when", c->roles[i].when);
		json_put_bool(b, "matches", matches);
		json_end_object(b);
	}
	json_end_array(b);
}

static void token_test_print_provider(struct buf *b, const struct oidc_provider *p)
{
	json_begin_object(b, "provider");
	json_put_str(b, "name", p->conf->name);
	json_put_u64(b, "keys", p->key_count);
	if (p->fetched_ns) json_put_time(b, "fetched", p->fetched_ns);
	if (p->problem.n) json_put_text(b, "problem", buf_slice(&p->problem));
	json_end_object(b);
}

/* Returns NULL, or why the identity gets no session. */
static const char *token_test_print_login(struct buf *b, struct auth *auth, const struct oidc_identity *who)
{
	struct auth_session session;
	const char *why = auth_session_of_identity(auth, who, &session);
	json_put_text(b, "role", who->role);
	if (why) return why;
	json_put_text(b, "user", auth_session_name(&session));
	json_put_text(b, "account", session.account->name);
	json_put_bool(b, "management", auth_session_is_management(&session));
	json_put_time(b, "expires", who->expires_s * (int64_t)NS_PER_S);
	auth_session_release(&session);
	return NULL;
}

static void token_test_done(void *arg, const struct oidc_result *result)
{
	static const char *const steps[OIDC_STEPS + 1] = { "form", "issuer", "algorithm", "signature", "audience",
		"time", "name", "role", "account" };
	struct token_test *t = arg;
	const struct account *requester = t->request->account;
	const struct oidc_provider *p = oidc_provider_find(oidc_of(requester->auth), result->who.provider);
	struct buf b = { 0 };
	t->check = NULL;
	const char *why = result->verdict == OIDC_ACCEPTED ? token_test_print_login(&b, requester->auth, &result->who)
							   : result->why;
	json_put_bool(&b, "accepted", !why);
	if (why) json_put_str(&b, "failed_check", steps[result->step]);
	if (why) json_put_str(&b, "reason", why);
	if (p) token_test_print_provider(&b, p);
	if (p && result->step >= OIDC_STEP_ROLE) token_test_print_roles(&b, requester, p->conf, result->who.role);
	if (result->claims) json_key(&b, "claims");
	(void)json_dump_append(&b, result->claims, JSON_COMPACT);
	api_answer(t->request, &b);
}

bool api_rights_oidc(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	const struct auth_session *session = sink_origin(q->msg->from).session;
	(void)rights;
	return (session && auth_session_is_management(session)) ||
	       js_error_set(e, JS_OBJECT_DENIED, "a management user");
}

void api_oidc_test(struct api_request *r)
{
	struct slice token = SLICE_NULL;
	const struct js_param params[] = { { "token", JS_TEXT, &token } };
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	if (auth_has_oidc(r->account->auth)) {
		struct token_test *t = NEW(struct token_test);
		*t = (struct token_test) { .extension.free = token_test_free, .request = r };
		r->extension = &t->extension;
		t->check = oidc_check_start(oidc_of(r->account->auth), token, token_test_done, t);
	} else {
		api_refuse(r, JS_BAD_REQUEST, "the server's configuration has no oidc map");
	}
	json_decref(root);
}
