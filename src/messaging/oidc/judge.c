/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of a token, one function for each enum oidc_step. Each returns false after it has written the reason. */
#include "oidc_internal.h"

enum { EARLY_S_MAX = 60, QUOTED_BYTES_MAX = 200 };
#define TIME_S_MAX 9e9 /* its nanoseconds fit into 63 bits */

struct judgement {
	struct oidc *oidc;
	struct slice text;
	bool may_fetch;
	struct jws *token;
	struct buf *why;
	struct provider *provider;
	struct oidc_result result;
};

static bool judge_refuse(struct judgement *j, const char *why)
{
	buf_append_str(j->why, why);
	return false;
}

/* The value comes from anybody, and goes into the log. */
static void judge_quote(struct judgement *j, const char *before, const json_t *value)
{
	buf_append_str(j->why, before);
	size_t end = j->why->n + QUOTED_BYTES_MAX;
	if (!json_dump_append(j->why, value, JSON_ENCODE_ANY | JSON_ENSURE_ASCII)) buf_append_str(j->why, "(none)");
	j->why->n = size_min(j->why->n, end);
}

static const json_t *judge_claim(const struct judgement *j, const char *name)
{
	return json_object_get(j->token->claims, name);
}

static bool judge_form(struct judgement *j)
{
	const char *problem =
		j->text.n > OIDC_TOKEN_BYTES_MAX ? "the token is larger than 32 KiB" : jws_parse(j->token, j->text);
	j->result.claims = j->token->claims;
	return !problem || judge_refuse(j, problem);
}

static bool judge_issuer(struct judgement *j)
{
	struct slice issuer = json_slice(judge_claim(j, "iss"));
	/* Google documents both spellings. */
	if (slice_eq(issuer, SLICE("accounts.google.com"))) issuer = SLICE("https://accounts.google.com");
	LIST_EACH (at, &j->oidc->providers) {
		j->provider = CONTAINER_OF(at, struct provider, link);
		if (!slice_eq_str(issuer, j->provider->public.conf->issuer)) continue;
		j->result.who.provider = slice_of_str(j->provider->public.conf->name);
		j->result.verdict = OIDC_REFUSED;
		return true;
	}
	judge_quote(j, "no provider has exactly the token's issuer ", judge_claim(j, "iss"));
	return false;
}

static bool judge_algorithm(struct judgement *j)
{
	if (json_get_field(j->token->header, "crit"))
		return judge_refuse(j, "the token's header demands an extension (crit)");
	if (j->token->algorithm) return true;
	judge_quote(j, "the token's algorithm ", json_get_field(j->token->header, "alg"));
	return judge_refuse(j, " is not one of " JWS_ALGORITHMS);
}

static struct slice judge_valid_name(const struct judgement *j)
{
	struct slice name = json_slice(judge_claim(j, j->provider->public.conf->user_claim));
	for (size_t i = 0; i < name.n; i++)
		if (name.p[i] < ' ' || name.p[i] == 0x7f) return SLICE_NULL;
	return name.n <= OIDC_NAME_BYTES_MAX ? name : SLICE_NULL;
}

/* A provider may also replace a key without changing its id. */
static bool judge_signature(struct judgement *j)
{
	struct provider *p = j->provider;
	size_t index = 0;
	enum jws_proof proof = jws_verify(j->token, &p->keys, &index);
	if (proof == JWS_SIGNED) {
		j->result.who.key_tag = keys_tag(&p->keys, index);
		j->result.who.name = judge_valid_name(j);
		return true;
	}
	if (j->may_fetch) provider_demand_keys(p);
	if (p->files || (proof == JWS_UNKNOWN_KEY && p->public.problem.n)) {
		j->result.verdict = p->files ? OIDC_FETCHING : OIDC_UNAVAILABLE;
		buf_printf(j->why, "the token's key is unknown, and the keys of provider %s cannot be fetched now",
			p->public.conf->name);
		return false;
	}
	if (proof == JWS_WRONG_SIGNATURE) return judge_refuse(j, "the token's signature is wrong");
	judge_quote(j, "the provider publishes no usable key with the token's id ",
		json_get_field(j->token->header, "kid"));
	return false;
}

static bool claim_names(const json_t *named, const char *audience)
{
	if (!audience || !*audience) return false;
	for (size_t i = 0; i < json_array_size(named); i++)
		if (slice_eq_str(json_slice(json_array_get(named, i)), audience)) return true;
	return slice_eq_str(json_slice(named), audience);
}

bool oidc_claims_have_audience(const json_t *claims, const char *audience)
{
	return claim_names(json_object_get(claims, "aud"), audience);
}

/* A token that has an audience is meant for that one alone, whichever client has obtained it. */
static bool judge_audience(struct judgement *j)
{
	const struct conf_oidc_provider *c = j->provider->public.conf;
	const json_t *named = judge_claim(j, c->audience_claim && !judge_claim(j, "aud") ? c->audience_claim : "aud");
	if (json_object_get(judge_claim(j, "events"), "http://schemas.openid.net/event/backchannel-logout"))
		return judge_refuse(j, "the token announces a logout");
	for (size_t i = 0; i < c->audience.count; i++)
		if (claim_names(named, c->audience.at[i])) return true;
	if (claim_names(named, c->client_id) || claim_names(named, c->cli_client_id)) return true;
	judge_quote(j, "the token is for the audience ", named);
	buf_printf(j->why, ", which is neither the audience nor a client of provider %s", c->name);
	if (!named && !c->audience_claim && judge_claim(j, "client_id"))
		buf_append_str(j->why, "; audience_claim: client_id admits access tokens without an audience");
	return false;
}

static int64_t claim_time_s(const json_t *claim)
{
	double seconds = json_number_value(claim);
	return (int64_t)(seconds < 0 ? 0 : seconds > TIME_S_MAX ? TIME_S_MAX : seconds);
}

/* The provider's clock may be ahead, so that a new token seems early. Expiry has no tolerance. */
static bool judge_time(struct judgement *j)
{
	const json_t *expires = judge_claim(j, "exp"), *begins = judge_claim(j, "nbf");
	int64_t now_s = io_wall_ns(j->oidc->auth->io) / (int64_t)NS_PER_S;
	if (!json_is_number(expires)) return judge_refuse(j, "the token has no expiry (exp)");
	if (begins && !json_is_number(begins)) return judge_refuse(j, "the token's start (nbf) is no number");
	j->result.who.expires_s = claim_time_s(expires);
	bool is_over = j->result.who.expires_s <= now_s;
	if (!is_over && claim_time_s(begins) <= now_s + EARLY_S_MAX) return true;
	buf_append_str(j->why, is_over ? "the token expired at " : "the token is not valid before ");
	time_print(j->why, claim_time_s(is_over ? expires : begins) * (int64_t)NS_PER_S);
	buf_append_str(j->why, ", and the server's time is ");
	time_print(j->why, now_s * (int64_t)NS_PER_S);
	return false;
}

/* Many providers let people enter any address. Some send the flag as a text. */
static bool judge_name(struct judgement *j)
{
	const char *claim = j->provider->public.conf->user_claim;
	const json_t *verified = strcmp(claim, "email") == 0 ? judge_claim(j, "email_verified") : NULL;
	if (verified && !json_is_true(verified) && !slice_eq(json_slice(verified), SLICE("true")))
		return judge_refuse(j, "the provider has not verified the token's email");
	if (j->result.who.name.n == 0)
		buf_printf(j->why,
			"the claim %s, which names the user, is missing or no text of 1 to %d printable bytes", claim,
			OIDC_NAME_BYTES_MAX);
	return j->result.who.name.n > 0;
}

/* An incomplete evaluation must not lead to a later role, which may have more rights. */
static bool judge_role(struct judgement *j)
{
	const struct conf_oidc_provider *c = j->provider->public.conf;
	struct expr_input *input = j->oidc->input;
	expr_input_take_texts_as_arrays(input); /* some providers send a single group without brackets */
	expr_input_set(input, SLICE_NULL, SLICE_NULL, buf_slice(&j->token->claims_text));
	for (size_t i = 0; i < c->role_count; i++) {
		enum expr_truth truth;
		const char *problem = expr_test(j->provider->conditions[i], input, &truth);
		if (!problem) problem = expr_input_problem(input);
		if (problem) {
			buf_printf(j->why, "the roles cannot be evaluated: %s", problem);
			return false;
		}
		if (truth != EXPR_TRUE) continue;
		j->result.who.role = slice_of_str(c->roles[i].name);
		return true;
	}
	buf_printf(j->why, "no role of provider %s matches the claims of %.*s", c->name, SLICE_FMT(j->result.who.name));
	if (json_get_field(j->token->claims, "_claim_names.groups"))
		buf_append_str(j->why, "; the provider has left the groups out, because they are too many");
	return false;
}

struct oidc_result oidc_judge(struct oidc *o, struct slice text, bool may_fetch)
{
	static bool (*const steps[OIDC_STEPS])(struct judgement *) = { judge_form, judge_issuer, judge_algorithm,
		judge_signature, judge_audience, judge_time, judge_name, judge_role };
	struct judgement j = { o, text, may_fetch, &o->token, &o->why, NULL, { .verdict = OIDC_FOREIGN } };
	jws_deinit(&o->token);
	buf_clear(&o->why);
	while (j.result.step < OIDC_STEPS && steps[j.result.step](&j)) j.result.step++;
	if (j.result.step == OIDC_STEPS) j.result.verdict = OIDC_ACCEPTED;
	j.result.why = buf_str(&o->why);
	return j.result;
}
