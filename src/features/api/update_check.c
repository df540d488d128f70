/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the update of a stream against its consumers. The leader of the catalogue runs the update, but its replica of
 * the stream may lag or be missing, so it asks the stream's leader.
 *
 * Until level 11 that leader may run 0.7.0. It answers with a StreamInfo, which counts as consent. */
#include "update_check.h"

#include <jansson.h>

#include "thebes/api_update_check.h"
#include "thebes/json.h"
#include "thebes/json_writer.h"
#include "thebes/priorities.h"

struct update_check {
	struct api_extension extension;
	api_handler *then;
};

static bool limit_is_new(int64_t now, int64_t next) { return next > 0 && next != now; }

static bool update_sets_limits(const struct stream_config *now, const struct stream_config *next)
{
	return limit_is_new(now->consumer_max_ack_pending, next->consumer_max_ack_pending) ||
	       limit_is_new(now->consumer_inactive_threshold_ns, next->consumer_inactive_threshold_ns);
}

static bool update_adds_priorities(const struct stream_config *now, const struct stream_config *next)
{
	return next->stages.has_priorities && !now->stages.has_priorities;
}

static bool update_suits_consumers(const struct station *s, const struct stream_config *next, struct js_error *e)
{
	const struct stream_config *now = station_listed_config(s);
	if (update_sets_limits(now, next) && !consumers_fit_limits(station_consumers(s), next, e)) return false;
	return !update_adds_priorities(now, next) || consumers_allow_priorities(station_consumers(s), e);
}

/* ---- on the leader of the stream ---- */

void update_verdict_print(struct buf *b, const struct station *s, struct slice update)
{
	struct stream_config next;
	struct js_error e = {};
	const bool is_parsed = stream_config_parse(&next, update, &e);
	const bool is_allowed = is_parsed && update_suits_consumers(s, &next, &e);
	if (is_parsed) stream_config_deinit(&next);

	json_put_u64(b, "err_code", is_allowed ? 0 : js_error_code(e.id));
	if (!is_allowed) json_put_str(b, "description", e.text);
}

/* ---- on the leader of the catalogue ---- */

static void update_check_free(struct api_extension *x) { mem_free(CONTAINER_OF(x, struct update_check, extension)); }

static void update_check_done(struct api_request *r, const struct gathered *g)
{
	api_handler *then = CONTAINER_OF(r->extension, struct update_check, extension)->then;
	update_check_free(r->extension);
	r->extension = nullptr;
	if (g->infos[0].n == 0) {
		api_refuse(r, JS_UNAVAILABLE, nullptr);
		return;
	}

	struct buf text = {};
	buf_printf(&text, "{%.*s}", SLICE_FMT(buf_slice(&g->infos[0])));
	json_auto_t *verdict = js_json_load(buf_slice(&text), &(struct js_error) {});
	buf_deinit(&text);

	const uint64_t code = json_get_count(verdict, "err_code");
	if (code)
		api_refuse(r, code == js_error_code(JS_STREAM_UPDATE) ? JS_STREAM_UPDATE : JS_STREAM_CONFIG,
			json_get_text(verdict, "description"));
	else
		then(r);
}

static void update_check_ask_leader(struct api_request *r, api_handler *then)
{
	ASSERT(!r->extension);
	struct update_check *check = NEW(struct update_check);
	*check = (struct update_check) { .extension.free = update_check_free, .then = then };
	r->extension = &check->extension;
	r->session = nullptr;
	r->from = nullptr;

	struct buf name = {}, update = {};
	buf_printf(&name, "%s\n", r->stream);
	stream_config_print(&update, &r->config);
	api_gather_verdicts(r, buf_slice(&name), buf_slice(&update), update_check_done);
	buf_deinit(&name);
	buf_deinit(&update);
}

void api_update_check(struct api_request *r, const struct station *s, api_handler *then)
{
	const struct stream_config *now = station_listed_config(s);
	const bool concerns_consumers = update_sets_limits(now, &r->config) || update_adds_priorities(now, &r->config);
	/* The leader of a stream that is being restored may hide it, and would not answer. */
	const bool has_other_leader =
		r->api->membership && !stream_is_leader(station_stream(s)) && !station_is_restoring(s);

	if (concerns_consumers && has_other_leader)
		update_check_ask_leader(r, then);
	else if (update_suits_consumers(s, &r->config, &r->error))
		then(r);
	else
		api_fail(r);
}
