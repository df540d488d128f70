/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/api_loss.h"

#include "thebes/api_request.h"
#include "thebes/js_json.h"
#include "thebes/json.h"
#include "thebes/json_writer.h"

bool api_lacks_confirmation(const struct api_request *r)
{
	json_t *body = r->body.n ? js_json_load_with_text(buf_slice(&r->body), &(struct js_error) { 0 }) : NULL;
	const bool lacks = json_get_flag(body, "as_protected") && !json_get_flag(body, "accept_loss");
	json_decref(body);
	return lacks;
}

void api_refuse_flagged_loss(struct api_request *r, const char *flag, struct slice text)
{
	struct buf description = { 0 }, fields = { 0 };
	buf_printf(&description, "this request %.*s. To confirm it, give accept_loss", SLICE_FMT(text));

	json_begin_object(&fields, "error");
	json_put_u64(&fields, "code", js_error_http(JS_STATION_LOSS));
	json_put_u64(&fields, "err_code", js_error_code(JS_STATION_LOSS));
	json_put_text(&fields, "description", buf_slice(&description));
	if (api_answer_has_cause(r)) json_put_str(&fields, "cause", js_cause_name(CAUSE_NEEDS_CONFIRMATION));
	json_end_object(&fields);
	json_begin_object(&fields, "loss");
	json_put_text(&fields, "text", text);
	json_put_bool(&fields, "is_protected", false);
	if (flag) json_put_bool(&fields, flag, true);
	json_end_object(&fields);

	buf_deinit(&description);
	r->change.is_settled = true;
	api_answer(r, &fields);
}

void api_refuse_loss(struct api_request *r, const char *format, ...)
{
	struct buf text = {};
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&text, format, ap);
	va_end(ap);
	api_refuse_flagged_loss(r, nullptr, buf_slice(&text));
	buf_deinit(&text);
}
