/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes group give-up`. */
#include "groups/consumer_group.h"

#include "thebes/base/command_words.h"

static void give_up_print(const struct consumer_group *g, json_t *result)
{
	const char *message = g->o->args[2];
	(void)json_object_del(result, "type");
	if (g->o->json)
		(void)output_json(result);
	else if (json_field_is(result, "outcome", "dead_letter"))
		output_line("message %s is a dead letter of %s: see `thebes dlq ls %s`", message, g->label,
			g->station.word);
	else if (json_field_is(result, "outcome", "dropped"))
		output_line("%s has given up message %s, without a dead letter", g->label, message);
	else
		output_line("message %s was acknowledged or removed meanwhile, and has no dead letter", message);
}

static int give_up_run(struct consumer_group *g)
{
	const struct options *o = g->o;
	struct api_failure f;
	json_t *members = json_pack("{s:s,s:s,s:b}", "message", o->args[2], "reason", option_text(o, "reason"),
		"accept_loss", option_flag(o, "accept-loss"));
	if (!members) return cli_usage_error(o, "the sequence and --reason must be UTF-8");
	json_t *body = consumer_group_body(g, o->args[1], NULL);
	(void)json_object_update_new(body, members);
	json_t *result = consumer_group_request(g, REQUEST_GROUP_GIVE_UP, body, &f);
	int code = EXIT_DONE;
	if (reply_is_error(result, JS_STATION_LOSS))
		code = cli_fail(o, "%s. Run `thebes station set %s %s` first, or add --accept-loss",
			json_get_text(result, "error.description"),
			WORDS_AND(g->station.word, "--dead-letters failed"));
	else if (f.code)
		code = cli_fail(o, "%s", f.text);
	else
		give_up_print(g, result);
	json_decref(result);
	return code;
}

int cli_group_give_up(struct nats_conn *conn, const struct options *o)
{
	struct consumer_group g;
	int code = consumer_group_init(&g, conn, o, STATION_FIND_TO_CHANGE) ? give_up_run(&g) : EXIT_FAILED;
	consumer_group_deinit(&g);
	return code;
}
