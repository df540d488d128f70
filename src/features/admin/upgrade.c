/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.CLUSTER.FINISH_UPGRADE raises the format level (S20), also on a single node. The answer has the levels at that
 * moment: the client asks again until they are equal. */
#include "thebes/api_request.h"
#include "thebes/api_handlers.h"

void api_finish_upgrade(struct api_request *r)
{
	struct buf why = { 0 }, b = { 0 };
	if (!auth_is_operator(r->api->stations->auth, r->account)) {
		/* Until level 11: the REST API of 0.7.0 searches this text. */
		api_refuse_for(
			r, JS_BAD_REQUEST, CAUSE_DENIED, "only users of the system account may finish an upgrade");
	} else if (upgrade_finish(r->api->upgrade, &why)) {
		upgrade_print(&b, r->api->upgrade);
		api_answer(r, &b);
	} else {
		buf_append_str(&why, ": start the new version on every node, then finish the upgrade again");
		api_refuse(r, JS_BAD_REQUEST, buf_str(&why));
	}
	buf_deinit(&why);
}
