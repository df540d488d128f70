/* SPDX-License-Identifier: Apache-2.0 */
/* The removal of a user. Its answer names the stored work that stops. */
#include "manage.h"

static json_t *user_name_body(const struct web_call *c) { return json_pack("{s:s}", "name", web_text(c, "user")); }

static void user_show_removed(struct web_call *c, json_t *answer)
{
	json_t *work = work_of(c)->found;
	if (json_get_field(work, "work")) (void)json_object_update_missing(answer, work);
	web_reply(c, json_incref(answer));
}

static void user_work_found(struct web_call *c, json_t *answer, size_t tag)
{
	(void)tag;
	work_of(c)->found = json_incref(answer);
	web_api(c, user_show_removed, user_name_body(c), "USER.DELETE");
}

void rest_user_remove(struct web_call *c) { web_api_try(c, user_work_found, 0, user_name_body(c), "USER.WORK"); }
