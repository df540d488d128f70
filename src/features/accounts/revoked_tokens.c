/* SPDX-License-Identifier: Apache-2.0 */
/* The request that revokes a token of the web port. Each one first deletes a few obsolete revocations of its account, so
 * the table needs no timer. */
#include "thebes/auth_principal.h"
#include "thebes/auth_sender.h"
#include "thebes/revoked_tokens.h"

#include <jansson.h>

#include "thebes/api_cluster.h"
#include "thebes/api_handlers.h"
#include "thebes/objects.h"
#include "thebes/stored_user.h"

enum { DELETIONS_MAX = 4, CLOCK_MARGIN_MS = 3600 * 1000, TOKEN_ID_AT = sizeof "thb1_" - 1 + 6 };

/* ---- ids ---- */

enum { CHECK_AT = 12, CHECK_DIGITS = 4, CHECK_MODULUS = 65521 /* a prime */ };
#define NO_CHECK_DIGITS "0000"

/* The remainder changes with any one digit, and when two neighbours are swapped. The check digits are never all 0. */
void token_id_print(struct buf *to, const struct token_id *id)
{
	unsigned remainder = 0;
	for (size_t i = 0; i < TOKEN_ID_DIGITS; i++)
		remainder = (remainder * 256 + (uint8_t)id->text[i]) % CHECK_MODULUS;
	buf_printf(to, "%.*s%04x%s", CHECK_AT, id->text, remainder + 1, id->text + CHECK_AT + CHECK_DIGITS);
}

static bool token_id_has_check_digits(struct slice text)
{
	return text.n == TOKEN_ID_DIGITS && memcmp(text.p + CHECK_AT, NO_CHECK_DIGITS, CHECK_DIGITS) != 0;
}

static bool token_id_parse_digits(struct slice text, struct token_id *id)
{
	struct buf bytes = { 0 }, digits = { 0 };
	*id = (struct token_id) { 0 };
	bool is_valid =
		text.n == TOKEN_ID_DIGITS && hex_decode(&bytes, text) && le64_get(bytes.p) <= INT64_MAX / NS_PER_MS;
	if (is_valid) {
		hex_encode(&digits, buf_slice(&bytes));
		memcpy(id->text, digits.p, TOKEN_ID_DIGITS);
		id->expiry_ms = le64_get(bytes.p);
	}
	buf_deinit(&bytes);
	buf_deinit(&digits);
	return is_valid;
}

bool token_id_parse(struct slice text, struct token_id *id)
{
	if (slice_has_prefix(text, SLICE("thb1_")))
		return token_id_parse_digits(slice_first(slice_from(text, TOKEN_ID_AT), TOKEN_ID_DIGITS), id);
	if (!token_id_has_check_digits(text)) return token_id_parse_digits(text, id);

	uint8_t digits[TOKEN_ID_DIGITS];
	memcpy(digits, text.p, sizeof digits);
	memset(digits + CHECK_AT, '0', CHECK_DIGITS);
	if (!token_id_parse_digits(slice_of(digits, sizeof digits), id)) return false;

	struct buf expected = { 0 };
	token_id_print(&expected, id);
	const bool is_valid = slice_eq_nocase(text, buf_slice(&expected));
	buf_deinit(&expected);
	if (!is_valid) *id = (struct token_id) { 0 };
	return is_valid;
}

bool token_id_is_obsolete(const struct token_id *id, int64_t wall_ns)
{
	return id->expiry_ms + CLOCK_MARGIN_MS < (uint64_t)wall_ns / NS_PER_MS;
}

object_check_fn revoked_token_check;
bool revoked_token_check(struct slice name, const struct json_t *fields, struct js_error *e)
{
	struct token_id id;
	(void)fields;
	return token_id_parse(name, &id) || js_error_set(e, JS_OBJECT_INVALID, "the name is not the id of a token");
}

/* ---- the request ---- */

bool api_rights_revoke_token(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	const struct sink_origin origin = sink_origin(q->msg->from);
	if (!sender_is_management(origin)) return js_error_set(e, JS_OBJECT_DENIED, "a management user");
	rights->sender.name = principal_name(origin.user);
	return true;
}

struct revocation_call {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct object_req req;
	struct token_id id, obsolete[DELETIONS_MAX];
	size_t obsolete_count;
	struct buf account, user;
	bool is_logout, is_put;
	bool lacks_check_digits; /* then the answer does too: a node compares it with the id of its logout */
};

static void revocation_call_free(struct api_extension *x)
{
	struct revocation_call *c = CONTAINER_OF(x, struct revocation_call, extension);
	buf_deinit(&c->account);
	buf_deinit(&c->user);
	mem_free(c);
}

static void revocation_call_answer(struct api_request *r)
{
	const struct revocation_call *c = CONTAINER_OF(r->extension, struct revocation_call, extension);
	struct buf b = { 0 }, checked = { 0 };
	token_id_print(&checked, &c->id);
	json_put_str(&b, "token_id", c->lacks_check_digits ? c->id.text : buf_str(&checked));
	buf_deinit(&checked);
	json_put_time(&b, "expires", (int64_t)(c->id.expiry_ms * NS_PER_MS));
	api_answer(r, &b);
}

static void revocation_call_continue(struct revocation_call *c)
{
	c->is_put = c->obsolete_count == 0;
	const struct object_change change = { .kind = SLICE(REVOKED_TOKEN_KIND),
		.account = buf_slice(&c->account),
		.name = slice_of_str(c->is_put ? c->id.text : c->obsolete[--c->obsolete_count].text),
		.json = c->is_put ? SLICE("{}") : SLICE_NULL,
		.changed_by = buf_slice(&c->user),
		.expected_revision = OBJECT_ANY_REVISION };
	(c->is_put ? object_put : object_delete)(c->request->api->catalogue, &change, &c->req);
}

static void revocation_call_done(struct object_req *q)
{
	struct revocation_call *c = CONTAINER_OF(q, struct revocation_call, req);
	struct api_request *r = c->request;
	r->error = q->error;
	if (q->result == ERR_UNKNOWN_OUTCOME || q->result == ERR_CLOSED || r->api->closing)
		api_drop(r);
	else if (!c->is_put)
		revocation_call_continue(c);
	else if (q->result == OK)
		api_after_spread(r, revocation_call_answer);
	else if (q->result == ERR_INVALID)
		api_fail(r);
	else
		api_refuse_err(r, q->result);
}

/* Also chooses the revocations to delete. Returns false with the request's error set. */
static bool revocation_call_finds_room(struct revocation_call *c)
{
	const struct api *a = c->request->api;
	size_t count, of_account = 0, of_user = 0;
	int64_t wall_ns = io_wall_ns(a->io);
	const struct object **all =
		objects_list(a->catalogue, SLICE(REVOKED_TOKEN_KIND), buf_slice(&c->account), &count);
	for (size_t i = 0; i < count; i++) {
		struct token_id id;
		if (slice_eq_str(all[i]->name, c->id.text) || !token_id_parse(all[i]->name, &id)) continue;
		if (!token_id_is_obsolete(&id, wall_ns)) {
			of_account++;
			of_user += slice_eq(all[i]->changed_by, buf_slice(&c->user));
		} else if (c->obsolete_count < DELETIONS_MAX) {
			c->obsolete[c->obsolete_count++] = id;
		}
	}
	mem_free(all);
	if (c->is_logout ? of_user < USER_LOGOUTS_MAX && of_account < ACCOUNT_LOGOUTS_MAX
			 : of_account < ACCOUNT_REVOKED_TOKENS_MAX)
		return true;
	return js_error_set(&c->request->error, JS_OBJECT_LIMIT,
		"too many revoked tokens have not expired yet: change the user's password, or web.secret");
}

/* A node sends a logout in the system account, because the user's own may lack JetStream. */
void api_token_revoke(struct api_request *r)
{
	struct slice token = SLICE_NULL, account = SLICE_NULL, user = SLICE_NULL;
	const struct js_param params[] = { { "token", JS_TEXT, &token }, { "logout_account", JS_TEXT, &account },
		{ "logout_user", JS_TEXT, &user } };
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	struct revocation_call *c = NEW(struct revocation_call);
	*c = (struct revocation_call) { .extension.free = revocation_call_free,
		.request = r,
		.req.done = revocation_call_done,
		.is_logout = r->account->is_system && r->sender.n == 0 && auth_account(r->account->auth, account) };
	r->extension = &c->extension;
	r->change.is_settled = c->is_logout; /* else any user could displace the changes in the audit log */
	buf_append_slice(&c->account, c->is_logout ? account : r->account->name);
	buf_append_slice(&c->user, c->is_logout ? slice_first(user, OBJECT_NAME_BYTES_MAX) : buf_slice(&r->sender));
	bool is_valid = token_id_parse(token, &c->id);
	c->lacks_check_digits = token.n == TOKEN_ID_DIGITS && !token_id_has_check_digits(token);
	json_decref(root);
	if (!is_valid)
		api_refuse(r, JS_BAD_REQUEST,
			"the token is mistyped: give a token of the web port (thb1_…), or the 32 digits of its "
			"token_id");
	else if (!revocation_call_finds_room(c))
		api_fail(r);
	else
		revocation_call_continue(c);
}
