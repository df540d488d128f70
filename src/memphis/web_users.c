/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP calls about users. Users are those of the configuration file, so they can only be listed. */
#include "memphis_internal.h"

static json_t *patterns_as_json(const struct conf_strings *patterns)
{
	json_t *list = json_array();
	for (size_t i = 0; i < patterns->count; i++)
		(void)json_array_append_new(list, sdk_json_text(slice_of_str(patterns->at[i])));
	return list;
}

static void user_add_to(json_t *list, const char *name, const struct conf_permissions *p)
{
	json_t *user = json_pack("{s:o,s:s}", "username", sdk_json_text(sdk_name_without_tenant(slice_of_str(name))),
		"user_type", p ? "application" : "management");
	if (p)
		sdk_json_set(user, "permissions",
			json_pack("{s:o,s:o}", "allow_read_permissions", patterns_as_json(&p->read_stations),
				"allow_write_permissions", patterns_as_json(&p->write_stations)));
	(void)json_array_append_new(list, user);
}

/* Returns the users of the sender's account that have, or do not have, restricted permissions. */
static json_t *users_list(struct sdk_request *r, bool are_restricted)
{
	const struct conf *conf = r->tenant->memphis->parts.conf;
	json_t *list = json_array();
	if (r->user.permissions) sdk_fail(r, "only a user without restricted permissions may list users");
	if (conf->auth_user && !are_restricted) user_add_to(list, conf->auth_user, NULL);
	for (size_t a = 0; a < conf->account_count; a++) {
		const struct conf_account *account = &conf->accounts[a];
		if (!slice_eq_str(r->tenant->account->name, account->name)) continue;
		const struct conf_permissions *fallback = account->default_permissions;
		if (!fallback && a == 0) fallback = conf->default_permissions;
		for (size_t u = 0; u < account->user_count; u++) {
			const struct conf_user *user = &account->users[u];
			const struct conf_permissions *p = user->permissions ? user->permissions : fallback;
			if ((p != NULL) == are_restricted) user_add_to(list, user->name, p);
		}
	}
	return list;
}

void web_users_all(struct sdk_request *r)
{
	sdk_json_append(&r->answer, json_pack("{s:o,s:o}", "management_users", users_list(r, false),
					    "application_users", users_list(r, true)));
}

void web_users_of_applications(struct sdk_request *r) { sdk_json_append(&r->answer, users_list(r, true)); }

void web_users_change(struct sdk_request *r)
{
	sdk_fail(r,
		"users cannot be changed through this API: edit the configuration file of every node, and reload it "
		"with thebes server --signal reload");
}
