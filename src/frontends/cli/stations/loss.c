/* SPDX-License-Identifier: Apache-2.0 */
/* Previews of changes that remove data. */
#include "stations/loss.h"

void body_expect_plan(json_t *body, json_t *preview)
{
	(void)json_object_set(body, "expected_plan", json_object_get(preview, "plan"));
}

json_t *loss_preview(struct nats_conn *conn, const struct options *o, enum station_request request, json_t *body,
	struct api_failure *failure)
{
	json_t *trial = json_copy(body);
	json_field_set(trial, "dry_run", json_true());
	json_t *result = station_request(conn, o, request, trial, failure);

	const bool has_loss = !failure->code || reply_is_error(result, JS_STATION_LOSS);
	json_t *loss = has_loss ? json_incref(json_object_get(result, "loss")) : NULL;
	if (has_loss) body_expect_plan(body, result);
	json_decref(result);
	return loss;
}

bool station_found_is_called_queue(const struct station_found *f) { return f->noun && strcmp(f->noun, "queue") == 0; }

const char *loss_text_for(const struct station_found *f, json_t *loss)
{
	const bool has_jobs = station_found_is_called_queue(f) && json_get_field(loss, "queue_text");
	return json_get_text(loss, has_jobs ? "queue_text" : "text");
}

void loss_print_line(struct buf *to, const struct station_found *f, json_t *loss)
{
	if (loss_is_empty(loss)) return;
	if (json_get_flag(loss, "is_protected")) buf_printf(to, "%s is protected. ", f->label);
	buf_printf(to, "This %s.\n", loss_text_for(f, loss));
}

int loss_show_dry_run(
	const struct options *o, const struct station_found *f, json_t *loss, const struct api_failure *failure)
{
	struct buf text = { 0 };
	if (!loss) return cli_fail(o, "%s", failure->text);
	json_t *result = json_pack("{s:s,s:O}", "station", f->name, "loss", loss);
	loss_print_line(&text, f, loss);
	if (o->json)
		(void)output_json(result);
	else
		(void)printf("%snothing was changed\n", text.n ? buf_str(&text) : "This removes no data.\n");
	buf_deinit(&text);
	json_decref(result);
	return EXIT_DONE;
}

bool cli_may_ask(const struct options *o) { return !option_is_given(o, "yes") && !o->json && cli_can_confirm(o); }

bool station_found_is_protected(const struct station_found *f)
{
	for (size_t i = 0; i < json_array_size(f->infos); i++)
		if (config_is_protected(json_object_get(json_array_get(f->infos, i), "config"))) return true;
	return false;
}
