/* SPDX-License-Identifier: Apache-2.0 */
/* Asks the other nodes for members of a group, and keeps new members out while the group is removed.
 *
 *   node that removes ──ask──> other node: holds the group, so joins wait
 *                     <─answer─ with the members that have joined or are joining there
 *                     ──end──>  joins continue, and create the group again if it is gone
 *
 * A join that began before the question is in the answer, and a later one waits. Subscriptions travel on the same route,
 * so with the answer this node also has those of the other. Nodes of a version without roll calls are not asked. */
#include "memphis_internal.h"
#include "thebes/json.h"

#define ROLL_PREFIX "_GR_.memphis.roll." /* and the id of the node; clients may not publish there */
#define ROLL_CALL_NS SECONDS(3)
#define HOLD_NS SECONDS(60) /* ends a hold whose `end` was lost */

struct group_hold {
	struct list link;
	const struct tenant *tenant;
	struct buf subject; /* of the group's subscriptions */
	struct buf node_id; /* of the node that removes the group */
	uint64_t number, until_ns;
};

static struct group_hold *hold_at(struct list *link) { return CONTAINER_OF(link, struct group_hold, link); }

static void hold_free(struct group_hold *h)
{
	list_remove(&h->link);
	buf_deinit(&h->subject);
	buf_deinit(&h->node_id);
	mem_free(h);
}

static bool node_is_connected(const struct memphis *m, struct slice node_id)
{
	struct cluster_node node;
	for (const struct list *at = NULL; sdk_node_next(m, &at, &node);)
		if (slice_eq(node.node_id, node_id)) return true;
	return false;
}

static void holds_expire(struct memphis *m)
{
	LIST_EACH_SAFE (at, &m->holds) {
		struct group_hold *h = hold_at(at);
		if (io_now_ns(m->io) >= h->until_ns || !node_is_connected(m, buf_slice(&h->node_id))) hold_free(h);
	}
}

bool sdk_group_is_held(const struct sdk_request *r)
{
	struct memphis *m = r->tenant->memphis;
	holds_expire(m);
	LIST_EACH (at, &m->holds) {
		const struct group_hold *h = hold_at(at);
		if (h->tenant == r->tenant && sdk_group_has_subject(r, buf_slice(&h->subject))) return true;
	}
	LIST_EACH (at, &m->roll_calls) {
		const struct sdk_request *other = CONTAINER_OF(at, struct sdk_request, roll_call.inquiry.link);
		if (other->tenant == r->tenant && slice_eq(buf_slice(&other->station), buf_slice(&r->station)) &&
			slice_eq(buf_slice(&other->group), buf_slice(&r->group)))
			return true;
	}
	return false;
}

void sdk_holds_free(struct memphis *m)
{
	LIST_EACH_SAFE (at, &m->holds) hold_free(hold_at(at));
}

/* ---- messages ---- */

void sdk_roll_subject_print(struct buf *b, struct slice node_id)
{
	buf_printf(b, ROLL_PREFIX "%.*s", SLICE_FMT(node_id));
}

/* Returns false if the node takes no part in roll calls. */
static bool roll_send(struct tenant *t, struct slice node_id, const char *verb, uint64_t number, json_t *body)
{
	struct buf subject = { 0 }, text = { 0 };
	sdk_roll_subject_print(&subject, node_id);
	json_field_set(body, "verb", json_string(verb));
	json_field_set(body, "from", sdk_json_text(t->memphis->parts.clients->info.server_id));
	json_field_set(body, "number", json_integer((json_int_t)number));
	sdk_json_append(&text, json_incref(body));
	bool takes_part = router_has_topic(&t->account->router, buf_slice(&subject));
	if (takes_part) (void)sdk_push(t, buf_slice(&subject), SLICE_NULL, buf_slice(&text));
	buf_deinit(&subject);
	buf_deinit(&text);
	return takes_part;
}

static void roll_on_ask(struct tenant *t, const json_t *body, uint64_t number)
{
	struct group_hold *h = NEW(struct group_hold);
	struct slice subject = json_get_slice(body, "subject"), from = json_get_slice(body, "from");
	*h = (struct group_hold) { .tenant = t, .number = number, .until_ns = io_now_ns(t->memphis->io) + HOLD_NS };
	buf_append_slice(&h->subject, subject);
	buf_append_slice(&h->node_id, from);
	holds_expire(t->memphis);
	list_push_back(&t->memphis->holds, &h->link);
	json_t *answer =
		json_pack("{s:i}", "presence", (int)sdk_presence(t, subject, json_get_slice(body, "connection")));
	(void)roll_send(t, from, "answer", number, answer);
	json_decref(answer);
}

static void roll_on_answer(struct tenant *t, const json_t *body, uint64_t number)
{
	struct inquiry *q = inquiry_find(&t->memphis->roll_calls, number);
	if (!q) return;
	struct sdk_request *r = CONTAINER_OF(q, struct sdk_request, roll_call.inquiry);
	if (r->tenant != t) return;
	json_int_t presence = json_get_number(body, "presence");
	if (presence > (json_int_t)r->roll_call.presence)
		r->roll_call.presence = presence == SDK_RECONNECTING ? SDK_RECONNECTING : SDK_PRESENT;
	inquiry_count_answer(q);
}

static void roll_on_end(struct tenant *t, const json_t *body, uint64_t number)
{
	LIST_EACH_SAFE (at, &t->memphis->holds) {
		struct group_hold *h = hold_at(at);
		if (h->number == number && slice_eq(buf_slice(&h->node_id), json_get_slice(body, "from"))) hold_free(h);
	}
}

static bool roll_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct tenant *t = CONTAINER_OF(sink, struct tenant, roll_sink);
	(void)sub;
	if (m->to.n || !(m->flags & MSG_FROM_PEER)) return false;
	json_t *body = js_json_load(m->payload, &(struct js_error) { 0 });
	uint64_t number = (uint64_t)json_get_number(body, "number");
	struct slice verb = json_get_slice(body, "verb");
	if (slice_eq(verb, SLICE("ask")) && node_is_connected(t->memphis, json_get_slice(body, "from")))
		roll_on_ask(t, body, number);
	else if (slice_eq(verb, SLICE("answer")))
		roll_on_answer(t, body, number);
	else if (slice_eq(verb, SLICE("end")))
		roll_on_end(t, body, number);
	json_decref(body);
	return true;
}

const struct sink_ops sdk_roll_sink_ops = { .deliver = roll_deliver };

/* ---- the node that asks ---- */

/* Returns the number of nodes that take part. Collects them first, because sending may close a route. */
static unsigned roll_send_to_all(struct sdk_request *r, const char *verb, json_t *body /* taken */)
{
	json_t *ids = json_array();
	struct cluster_node node;
	unsigned count = 0;
	for (const struct list *at = NULL; sdk_node_next(r->tenant->memphis, &at, &node);)
		(void)json_array_append_new(ids, sdk_json_text(node.node_id));
	for (size_t i = 0; i < json_array_size(ids); i++)
		count += roll_send(r->tenant, slice_of_str(json_string_value(json_array_get(ids, i))), verb,
			r->roll_call.inquiry.number, body);
	json_decref(ids);
	json_decref(body);
	return count;
}

static void roll_call_done(struct inquiry *q) { sdk_resume(CONTAINER_OF(q, struct sdk_request, roll_call.inquiry)); }

void sdk_roll_call_begin(struct sdk_request *r, struct slice subject, struct slice connection, sdk_step *then)
{
	ASSERT(r->roll_call.inquiry.number == 0);
	struct memphis *m = r->tenant->memphis;
	inquiry_open(&r->roll_call.inquiry, m->io, &m->roll_calls, ++m->call_number, roll_call_done);
	unsigned asked_count = roll_send_to_all(r, "ask",
		json_pack("{s:o,s:o}", "subject", sdk_json_text(subject), "connection", sdk_json_text(connection)));
	inquiry_expect(&r->roll_call.inquiry, asked_count, ROLL_CALL_NS);
	sdk_pause(r, ROLL_CALL_NS, then);
}

void sdk_roll_call_end(struct sdk_request *r)
{
	if (r->roll_call.inquiry.number) (void)roll_send_to_all(r, "end", json_object());
	inquiry_close(&r->roll_call.inquiry);
	r->roll_call = (struct roll_call) { 0 };
}
