/* SPDX-License-Identifier: Apache-2.0 */
/* The first stored account closes $G to clients without credentials (docs/operate/accounts.md). That needs a confirmation
 * if somebody uses $G. */
#include "first_account.h"

#include "thebes/api_loss.h"
#include "thebes/auth_accounts.h"
#include "thebes/js_json.h"
#include "thebes/json.h"
#include "thebes/stored_accounts.h"

bool first_account_lacks_confirmation(const struct api_request *r)
{
	if (strcmp(r->stream, STORED_ACCOUNT_KIND) != 0 || !auth_stored_account_would_close_global(r->account->auth))
		return false;
	json_t *body = js_json_load(buf_slice(&r->body), &(struct js_error) { 0 });
	const bool lacks = !json_get_flag(body, "accept_loss");
	json_decref(body);
	return lacks;
}

void first_account_gather(struct api_request *r, api_gathered_fn *done)
{
	api_gather_report(r, "tenants", json_pack("{s:[o]}", "accounts", json_text_new(AUTH_ACCOUNT_GLOBAL)), done);
}

bool first_account_may_close(struct api_request *r, const json_t *nodes)
{
	bool is_used = false;
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		const json_t *usage = json_object_getn(json_get_field(json_array_get(nodes, i), "data"),
			(const char *)AUTH_ACCOUNT_GLOBAL.p, AUTH_ACCOUNT_GLOBAL.n);
		is_used |= json_get_number(usage, "connections") + json_get_number(usage, "leaf_nodes") +
				   json_get_number(usage, "streams") >
			   0;
	}
	if (is_used) {
		api_refuse_loss(r,
			"locks clients without credentials out of the account $G, which has connections or streams; "
			"`no_auth_user` in the configuration file keeps it open");
		return false;
	}

	r->extension->free(r->extension);
	r->extension = NULL;
	return true;
}

void first_account_print_reopening(struct buf *fields, const struct api_request *r)
{
	if (strcmp(r->stream, STORED_ACCOUNT_KIND) == 0 &&
		auth_stored_account_removal_would_open_global(r->account->auth))
		buf_append_str(fields, ",\"removal_opens_global\":true");
}
