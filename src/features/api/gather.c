/* SPDX-License-Identifier: Apache-2.0 */
/* gather — only its leader has the current state of a stream, so lists and usage ask all nodes. Each node answers for
 * the streams that it leads:
 *
 *   question   the names of streams, each followed by a newline; as its header, perhaps an update of them
 *   answer     u64 memory, u64 storage, u64 consumers; then for each name u32 bytes, and its StreamInfo or nothing;
 *              then the three numbers for each tier of limits
 *
 * If the question has an update, a verdict on it replaces each StreamInfo (update_check.c). */
#include "thebes/api_cluster.h"
#include "thebes/inquiry.h"
#include "update_check.h"

#define GATHER_WAIT_NS SECONDS(1)
#define GATHER_EXTENSION_NS MILLIS(250)
enum { GATHER_EXTENSIONS_MAX = 10 }; /* 3.5 s in all: clients usually wait for 5 s */
enum { BYTES_PER_WORK = 8 };
enum { USAGE_BYTES = 24, USAGE_COUNT = 1 + STATION_TIERS_MAX };

struct gathering {
	struct inquiry inquiry; /* in api.gatherings */
	struct api_request *request;
	void (*done)(struct api_request *r, const struct gathered *g);
	struct station_usage usage[USAGE_COUNT];
	struct buf names;
	ARRAY(uint64_t) awaited; /* the id of each node that was asked, or 0 once it has answered */
	unsigned extension_count;
	size_t count;
	struct buf infos[];
};

/* ---- answering ---- */

static bool station_is_led_here(const struct api *a, const struct station *s)
{
	return relay_leader(a->stations->relay, station_group(s)) == a->stations->self;
}

static void usage_append(struct buf *out, const struct api *a, struct slice account, unsigned tier)
{
	const struct station_usage u = stations_usage(a->stations, account, USAGE_LED, tier);
	buf_append_le64(out, u.memory);
	buf_append_le64(out, u.storage);
	buf_append_le64(out, u.consumers);
}

/* Counts an answer that is printed or read for the work of the route that brought its cause. */
static void gather_charge(const struct api *a, size_t answer_bytes)
{
	a->stations->relay->peers->cluster->host.net->work += answer_bytes / BYTES_PER_WORK;
}

static void gather_answer_make(
	struct buf *out, struct api *a, struct slice account, struct slice names, struct slice update)
{
	usage_append(out, a, account, 0);
	for (ptrdiff_t end; (end = slice_find(names, '\n')) >= 0; names = slice_from(names, (size_t)end + 1)) {
		struct station *s = stations_find(a->stations, account, slice_first(names, (size_t)end));
		size_t at = out->n;
		buf_append_le32(out, 0);
		if (s && station_is_led_here(a, s)) {
			struct buf info = { 0 };
			json_begin(&info);
			if (update.n)
				update_verdict_print(&info, s, update);
			else
				a->print_stream(&info, s, a->stations);
			buf_append(out, info.p + 1, info.n - 1); /* the members alone */
			buf_deinit(&info);
		}
		le32_put(out->p + at, (uint32_t)(out->n - at - 4));
	}
	for (unsigned i = 1; i < USAGE_COUNT; i++) usage_append(out, a, account, i);
}

void api_gather_on_question(struct api *a, const struct relay_msg *m)
{
	struct buf answer = { 0 };
	gather_answer_make(&answer, a, m->account, m->payload, m->header);
	gather_charge(a, answer.n);
	const struct relay_msg out = {
		.kind = RELAY_API, .what = API_RELAYED_ANSWER, .number = m->number, .payload = buf_slice(&answer)
	};
	(void)relay_send_to(a->stations->relay, m->from, &out);
	buf_deinit(&answer);
}

/* ---- asking ---- */

/* Adds the numbers at the start of *in, and skips them. Returns false if they are not there. */
static bool usage_read(struct slice *in, struct station_usage *usage)
{
	if (in->n < USAGE_BYTES) return false;
	usage->memory += le64_get(in->p);
	usage->storage += le64_get(in->p + 8);
	usage->consumers += le64_get(in->p + 16);
	*in = slice_from(*in, USAGE_BYTES);
	return true;
}

void api_gathered_parse(struct slice in, struct station_usage *usage, struct buf *infos, size_t count)
{
	if (!usage_read(&in, usage)) return;
	for (size_t i = 0; i < count && in.n >= 4 && le32_get(in.p) <= in.n - 4; i++) {
		struct slice info = slice_of(in.p + 4, le32_get(in.p));
		if (info.n && infos[i].n == 0) buf_append_slice(&infos[i], info);
		in = slice_from(in, 4 + info.n);
	}
	for (size_t i = 1; i < USAGE_COUNT; i++) (void)usage_read(&in, &usage[i]);
}

static void gathering_free(struct gathering *g)
{
	inquiry_close(&g->inquiry);
	for (size_t i = 0; i < g->count; i++) buf_deinit(&g->infos[i]);
	buf_deinit(&g->names);
	array_deinit(&g->awaited);
	mem_free(g);
}

/* Returns true if a question or its answer may be waiting behind a backlog that moves. */
static bool gathering_is_delayed(const struct gathering *g)
{
	const struct peers *peers = g->request->api->stations->relay->peers;
	ARRAY_EACH (id, &g->awaited) {
		const struct peer_node *p = peers_find(peers, *id);
		if (p && p->is_up && cluster_sample_saturation(peers->cluster, slice_of_str(p->node_id))) return true;
	}
	return false;
}

static void gathering_finish(struct inquiry *q)
{
	struct gathering *g = CONTAINER_OF(q, struct gathering, inquiry);
	struct api *a = g->request->api;
	if (q->missing_count && g->extension_count++ < GATHER_EXTENSIONS_MAX && gathering_is_delayed(g)) {
		inquiry_expect(q, q->missing_count, GATHER_EXTENSION_NS);
		return;
	}

	if (map_get(&a->by_account, g->request->account->name) == g->request->home)
		g->done(g->request, &(struct gathered) { g->usage, buf_slice(&g->names), g->infos });
	else
		api_drop(g->request); /* a reload has closed the account */
	gathering_free(g);
}

void api_gather_on_answer(struct api *a, const struct relay_msg *m)
{
	struct inquiry *q = inquiry_find(&a->gatherings, m->number);
	if (!q) return;
	struct gathering *g = CONTAINER_OF(q, struct gathering, inquiry);
	gather_charge(a, m->payload.n);
	api_gathered_parse(m->payload, g->usage, g->infos, g->count);
	ARRAY_EACH (id, &g->awaited)
		if (*id == m->from) *id = 0;
	inquiry_count_answer(q);
}

void api_gather_verdicts(struct api_request *r, struct slice names, struct slice update,
	void (*done)(struct api_request *r, const struct gathered *g))
{
	struct api *a = r->api;
	struct relay *relay = a->stations->relay;
	struct buf own = { 0 };
	size_t count = 0;
	for (size_t i = 0; i < names.n; i++) count += names.p[i] == '\n';
	struct gathering *g = mem_zalloc(sizeof *g + count * sizeof *g->infos);
	*g = (struct gathering) { .request = r, .done = done, .count = count };
	buf_append_slice(&g->names, names);
	inquiry_open(&g->inquiry, a->io, &a->gatherings, io_random_u64(a->io), gathering_finish);
	gather_answer_make(&own, a, r->account->name, names, update);
	api_gathered_parse(buf_slice(&own), g->usage, g->infos, count);
	buf_deinit(&own);
	const struct relay_msg question = { .kind = RELAY_API,
		.what = API_RELAYED_QUESTION,
		.number = g->inquiry.number,
		.account = r->account->name,
		.header = update,
		.payload = names };
	LIST_EACH (at, &relay->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->is_up && relay_send_to(relay, p->id, &question)) array_push(&g->awaited, p->id);
	}
	inquiry_expect(&g->inquiry, (unsigned)g->awaited.count, GATHER_WAIT_NS);
}

void api_gather(
	struct api_request *r, struct slice names, void (*done)(struct api_request *r, const struct gathered *g))
{
	api_gather_verdicts(r, names, SLICE_NULL, done);
}

void api_gatherings_end(struct api *a)
{
	for (struct list *at; (at = list_first(&a->gatherings)) != NULL;) {
		struct gathering *g = CONTAINER_OF(at, struct gathering, inquiry.link);
		api_drop(g->request);
		gathering_free(g);
	}
}
