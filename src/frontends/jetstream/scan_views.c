/* SPDX-License-Identifier: Apache-2.0 */
/* A query reads a partition in many scans. If a key is updated between two of them, its old message is gone, and its new
 * one lies behind the end of the query. So the scans of such a stream share a view, which the leader keeps for them. */
#include "scan_views.h"

#define VIEW_IDLE_NS SECONDS(30)
#define VIEW_AGE_MAX_NS SECONDS(3600) /* a view keeps removed messages on the disk */
enum { STREAM_VIEWS_MAX = 64 };

struct scan_view {
	struct list link; /* in jetstream_work.scan_views */
	struct api *api;  /* borrowed, like the next */
	const struct account *account;
	struct stream_view *view; /* owned */
	uint64_t id, end, opened_ns;
	struct io_timer timer;
};

static void scan_view_free(struct scan_view *v)
{
	list_remove(&v->link);
	io_timer_stop(v->api->io, &v->timer);
	stream_view_close(v->view);
	mem_free(v);
}

static void scan_view_on_idle(struct io_timer *timer) { scan_view_free(CONTAINER_OF(timer, struct scan_view, timer)); }

/* A copy of a region has none of these settings, and still gets the removals of its origin. */
bool stream_replaces_messages(const struct stream *s)
{
	const struct stream_config *c = stream_config(s);
	return c->stages.keys.is_on || c->max_msgs_per_subject > 0 || c->allow_rollup_hdrs || c->frozen_settings;
}

uint64_t scan_view_open(struct api_request *r, struct stream *s)
{
	struct api *api = r->api;
	size_t count = 0;
	LIST_EACH (at, &jetstream_work_of_api(api)->scan_views)
		count += stream_view_stream(CONTAINER_OF(at, struct scan_view, link)->view) == s;
	struct stream_view *view = count < STREAM_VIEWS_MAX ? stream_view_open(s) : NULL;
	if (!view) return 0;

	struct stream_state state;
	struct scan_view *v = NEW(struct scan_view);
	stream_state(s, &state);
	*v = (struct scan_view) { .api = api,
		.account = r->account,
		.view = view,
		.id = io_random_u64(api->io) >> 11 | 1, /* JSON keeps 53 bits */
		.end = state.last_seq + 1,
		.opened_ns = io_now_ns(api->io),
		.timer.fire = scan_view_on_idle };
	list_push_back(&jetstream_work_of_api(api)->scan_views, &v->link);
	io_timer_start(api->io, &v->timer, VIEW_IDLE_NS);
	return v->id;
}

static struct scan_view *scan_view_find(struct api *api, const struct stream *s, uint64_t id)
{
	LIST_EACH (at, &jetstream_work_of_api(api)->scan_views) {
		struct scan_view *v = CONTAINER_OF(at, struct scan_view, link);
		if (v->id == id && stream_view_stream(v->view) == s) return v;
	}
	return NULL;
}

struct stream_view *scan_view_use(struct api *api, const struct stream *s, uint64_t id, uint64_t *end)
{
	struct scan_view *v = scan_view_find(api, s, id);
	if (!v || io_now_ns(api->io) - v->opened_ns > VIEW_AGE_MAX_NS) return NULL;
	io_timer_start(api->io, &v->timer, VIEW_IDLE_NS);
	if (end) *end = v->end;
	return v->view;
}

void scan_view_close(struct api *api, const struct stream *s, uint64_t id)
{
	struct scan_view *v = scan_view_find(api, s, id);
	if (v) scan_view_free(v);
}

void api_scan_views_end(struct api *api, const struct account *account)
{
	LIST_EACH_SAFE (at, &jetstream_work_of_api(api)->scan_views) {
		struct scan_view *v = CONTAINER_OF(at, struct scan_view, link);
		if (v->account == account) scan_view_free(v);
	}
}
