/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes cluster finish-upgrade`: ends the time in which the older version can be started again. */
#include "command.h"

#include <poll.h>

#include "stations/loss.h"
#include "thebes/js_error.h"
#include "thebes/json.h"

enum { ASK_COUNT_MAX = 600, ASK_PAUSE_MS = 50 };

#define FINISH_UPGRADE_SUBJECT "THEBES.CLUSTER.FINISH_UPGRADE"

/* Sends the request without a confirmation. Returns false after a message, or after the answer no. Any other failure shows
 * in the next request. */
static bool upgrade_confirm(struct nats_conn *conn, const struct options *o, bool *is_confirmed)
{
	struct api_failure ignored;
	json_auto_t *reply = api_exchange(conn, o, nullptr, &ignored, FINISH_UPGRADE_SUBJECT);
	const char *effect = json_get_text(reply, "loss.text");
	*is_confirmed = *effect != 0;
	if (!*effect) return true;

	if (option_flag(o, "yes")) {
		cli_warn(o, "this %s", effect);
		return true;
	}
	if (cli_may_ask(o)) return cli_confirm(o, "This %s.\nfinish the upgrade?", effect);
	(void)cli_fail(o, "this %s. To confirm it, give -y", effect);
	return false;
}

int cli_cluster_finish_upgrade(struct nats_conn *conn, const struct options *o)
{
	bool is_confirmed;
	if (!upgrade_confirm(conn, o, &is_confirmed)) return EXIT_FAILED;

	for (unsigned i = 0; i < ASK_COUNT_MAX; i++) {
		bool lacks_jetstream;
		json_t *answer = api_request(conn, o, FINISH_UPGRADE_SUBJECT,
			is_confirmed ? json_pack("{s:b}", "accept_loss", true) : NULL,
			js_error_code(JS_NOT_ENABLED_FOR_ACCOUNT), &lacks_jetstream);
		if (lacks_jetstream) return cli_fail(o, "only users of the system account may finish an upgrade");
		if (!answer) return EXIT_FAILED;
		long long level = json_get_number(answer, "format.level");
		bool is_finished = level == json_get_number(answer, "format.level_max");
		if (is_finished && o->json)
			(void)output_json(json_object_get(answer, "format"));
		else if (is_finished)
			(void)printf(
				"format level %lld is in use; versions of a lower level cannot be started\n", level);
		json_decref(answer);
		if (is_finished) return EXIT_DONE;
		(void)poll(NULL, 0, ASK_PAUSE_MS);
	}
	return cli_fail(o, "the server has not stored the new format level yet: see its log");
}
