/* SPDX-License-Identifier: Apache-2.0 */
/* sampler — feeds the watch from the modules that have links. */
#include "thebes/monitor.h"
#include "watch.h"

#define PASS_REUSED_NS MILLIS(250)
enum { CHEAP_PASS_LINKS_MAX = 100 };

struct link_sampler {
	struct monitor *monitor; /* borrowed */
	struct link_watch watch;
	struct io_timer timer;
	uint64_t pass_ns; /* of the last pass */
};

/* Routes do not know which nodes are missing, nor that an open route leads to a silent one. */
static void sampler_add_missing_members(struct link_watch *w, const struct monitor_store *store)
{
	const struct catalogue_members *members = catalogue_members(store->catalogue);
	for (const struct catalogue_member *at = members->at; at < members->at + members->count; at++) {
		if (at->is_removed || at->id == store->stations->self) continue;
		if (!peers_is_up(store->stations->relay->peers, at->id))
			link_watch_add(
				w, &(struct link_sample) {
					   .kind = LINK_TYPE_ROUTE, .peer = slice_of_str(at->name), .is_down = true });
	}
}

static void sampler_run(struct link_sampler *s, bool is_tick)
{
	const struct monitor *m = s->monitor;
	s->pass_ns = io_now_ns(m->io);
	link_watch_begin(&s->watch, s->pass_ns);
	if (m->cluster) cluster_each_link(m->cluster, link_watch_add, &s->watch);
	if (m->store.api && m->store.membership) sampler_add_missing_members(&s->watch, &m->store);
	gateways_each_link(m->gateways, link_watch_add, &s->watch);
	leafs_each_link(m->leafs, link_watch_add, &s->watch);
	link_watch_end(&s->watch, is_tick);
}

static void sampler_on_tick(struct io_timer *t)
{
	struct link_sampler *s = CONTAINER_OF(t, struct link_sampler, timer);
	sampler_run(s, true);
	io_timer_start(s->monitor->io, t, LINK_TICK_NS);
}

void monitor_links_open(struct monitor *m)
{
	struct link_sampler *s = m->links = NEW(struct link_sampler);
	s->monitor = m;
	s->timer.fire = sampler_on_tick;
	link_watch_init(&s->watch, m->auth->seed);
	io_timer_start(m->io, &s->timer, LINK_TICK_NS);
}

void monitor_links_close(struct monitor *m)
{
	if (m->links) io_timer_stop(m->io, &m->links->timer);
}

void monitor_links_free(struct monitor *m)
{
	if (!m->links) return;
	monitor_links_close(m);
	link_watch_deinit(&m->links->watch);
	mem_free(m->links);
	m->links = NULL;
}

const struct link_watch *monitor_links(const struct monitor *m)
{
	struct link_sampler *s = m->links;
	const bool is_cheap = s->watch.by_key.count <= CHEAP_PASS_LINKS_MAX;
	if (is_cheap || io_now_ns(m->io) - s->pass_ns >= PASS_REUSED_NS) sampler_run(s, false);
	return &s->watch;
}

void monitor_on_link_loss(const struct monitor *m, const struct link_sample *loss)
{
	if (!m->links) return;
	m->links->watch.now_ns = io_now_ns(m->io);
	link_watch_add_loss(&m->links->watch, loss);
}

void monitor_links_on_leaf_closed(const struct monitor *m, const struct leaf *l)
{
	if (!m->links) return;
	m->links->watch.now_ns = io_now_ns(m->io);
	leaf_sample(l, link_watch_add_loss, &m->links->watch);
}
