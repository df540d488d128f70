/* SPDX-License-Identifier: Apache-2.0 */
/* service — the import of a service: the link subscribes in the importer's account, and publishes each request in the
 * exporter's, with a reply subject of its own and the header Nats-Request-Info. */
#include "sharing_internal.h"

#include "thebes/auth_by_name.h"
#include "thebes/auth_delegation.h"
#include "thebes/auth_sender.h"

enum { CROSSINGS_MAX = 1024 }; /* further services that one request may reach through the exporter's own imports */

static struct link *link_of_service_sink(struct sink *sink) { return CONTAINER_OF(sink, struct link, sink); }

static bool link_replaces_api(const struct link *l)
{
	return slice_has_prefix(buf_slice(&l->names.patterns[SHARE_IMPORTER]), SLICE("$JS.API."));
}

static bool request_is_about_station(struct slice request)
{
	return slice_has_prefix(request, SLICE("THEBES.STATION.")) || slice_has_prefix(request, SLICE("THEBES.GROUP."));
}

/* An export of `$JS.API.>` shares streams and consumers, as in nats-server. The requests about connections, the cluster
 * and the origin of messages are shared only by an export that names `THEBES`. Clients put the prefix of the API before
 * `$KV.` too, which another import is meant for. */
static bool link_may_request(const struct link *l, struct slice subject)
{
	struct slice request = subject_api_request(subject);
	if (!subject_may_cross(subject) || request_is_private(request)) return false;
	if (slice_has_prefix(subject, SLICE("$JS.API.$"))) return false;
	if (!slice_has_prefix(request, SLICE("THEBES."))) return true;
	return request_is_about_station(request) || slice_has_prefix(request, SLICE("THEBES.CONSUMER.")) ||
	       slice_has_prefix(subject_api_request(l->export->subject), SLICE("THEBES."));
}

/* Sets Nats-Request-Info, in place of that of an earlier import. */
static void request_add_info(const struct guest *g, struct msg *out, struct buf *header)
{
	struct buf info = { 0 }, stripped = { 0 };
	struct slice given = out->header;
	if (given.n && header_has_owned(given, HEADER_EDGE_PUBLISH)) {
		uint8_t *to = buf_reserve(&stripped, given.n + 2);
		given = slice_of(to, header_strip(to, given, HEADER_EDGE_PUBLISH));
	}
	if (header_is_valid(given)) buf_append_slice(header, given);
	guest_describe(g, &info);
	bool is_added = header_append(header, SLICE("Nats-Request-Info"), buf_slice(&info));
	ASSERT(is_added);
	out->header = buf_slice(header);
	out->tail = SLICE_NULL;
	buf_deinit(&info);
	buf_deinit(&stripped);
}

/* Only a message of a connection or a local client is a request with the rights of the import. What the server publishes
 * by itself has a subject that nobody's permissions were checked for. */
static bool link_send_request(struct link *l, const struct msg *m, struct slice target)
{
	struct sharing *s = l->importer->sharing;
	struct buf untraced = { 0 }, header = { 0 }, reply = { 0 };
	struct guest g;
	bool is_real = !(m->flags & MSG_TRACE_ONLY), is_request = m->to.n == 0 && m->from && m->from->ops->origin;
	struct msg out = msg_crossed(m, l->exporter->account, target, l->export->allows_trace, &untraced);
	guest_init(&g, l, m);
	struct latency *latency = is_real ? latency_begin(&g, m) : NULL;
	if (is_real && m->reply.n && !slice_has_prefix(m->reply, SLICE("$JS.ACK."))) {
		response_add(l, l->exporter, m, latency, &reply);
		g.reply = out.reply = buf_slice(&reply);
	} else {
		latency_end(latency, l, LATENCY_NO_REPLY, NULL);
	}
	request_add_info(&g, &out, &header);
	out.flags |= MSG_BY_SERVICE;
	out.from = &g.sink;
	bool is_received = is_request ? crossing_publish(s, l->importer->account, &out)
				      : crossing_forward(s, l->importer->account, m->from, &out);
	if (!is_received && reply.n) response_cancel(l->exporter, buf_slice(&reply));
	if (is_received) diag_count(s->parts.diag, COUNTER_imported_requests);
	buf_deinit(&untraced);
	buf_deinit(&header);
	buf_deinit(&reply);
	return is_received;
}

/* Answers a request that must not get the rights of the import. Returns false if the importer's own API runs it instead. */
static bool link_refuse_request(const struct link *l, const struct msg *m, struct slice target)
{
	struct account *importer = l->importer->account;
	if (importer->user_api && link_replaces_api(l) && request_is_about_station(subject_api_request(m->subject)))
		return false;
	delegation_refuse(importer, m, target);
	return true;
}

/* Mappings and JWTs of other accounts can make a cycle that no check has seen. */
static bool link_enter(struct link *l)
{
	struct sharing *s = l->importer->sharing;
	if (s->depth == 0) s->crossings = 0;
	if (l->is_crossed || ++s->crossings > CROSSINGS_MAX) return false;
	l->is_crossed = true;
	return true;
}

/* Follows a service import, and then the exporter's mappings. */
static bool service_link_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct link *l = link_of_service_sink(sink);
	struct account *exporter = l->exporter->account;
	struct buf scratch = { 0 }, mapped = { 0 };
	if (m->flags & (MSG_FROM_PEER | MSG_FROM_GATEWAY | MSG_BY_STREAM) || m->audience != MSG_FOR_ALL ||
		!subject_may_cross(msg_target(m)))
		return false;
	if (!link_enter(l)) {
		diag_count(l->importer->sharing->parts.diag, COUNTER_imports_cut);
		return false;
	}
	struct slice target = sub == &l->partitions.sub
				      ? link_partitions_translate(l, m, &scratch)
				      : share_names_translate(&l->names, SHARE_EXPORTER, msg_target(m), &scratch);
	if (target.n && account_map(exporter, target, &mapped)) target = buf_slice(&mapped);
	bool may_cross = target.n && link_may_request(l, target) && (m->header.n == 0 || msg_schedule_may_cross(m));
	if (may_cross && m->trace) msg_trace_service_import(m, exporter, target);
	may_cross = may_cross && (l->export->allows_trace || !(m->flags & MSG_TRACE_ONLY));
	bool is_refused = may_cross && m->reply.n && m->to.n == 0 && !guest_may_delegate(l, m, target);
	bool is_received =
		is_refused ? link_refuse_request(l, m, target) : may_cross && link_send_request(l, m, target);
	l->is_crossed = false;
	buf_deinit(&scratch);
	buf_deinit(&mapped);
	return is_received;
}

static bool service_link_has_interest(struct sink *sink, const struct sub *sub, const struct msg *m)
{
	const struct slice subject = msg_target(m);
	struct link *l = link_of_service_sink(sink);
	struct sharing *s = l->importer->sharing;
	struct buf scratch = { 0 };
	if (s->is_asking || sub == &l->partitions.sub || !subject_may_cross(subject) || !link_enter(l)) return false;
	bool has_interest =
		l->exporter->mapper || crossing_has_interest(s, l->exporter->account, m,
					       share_names_translate(&l->names, SHARE_EXPORTER, subject, &scratch));
	l->is_crossed = false;
	buf_deinit(&scratch);
	return has_interest;
}

static bool service_link_leads_to_station(struct sink *sink, const struct sub *sub, struct slice ack)
{
	struct link *l = link_of_service_sink(sink);
	struct sharing *s = l->importer->sharing;
	struct buf scratch = { 0 };
	if (sub == &l->partitions.sub || s->depth >= SHARE_CHAIN_MAX || !link_enter(l)) return false;
	s->depth++;
	const bool leads = account_takes_named_ack(
		l->exporter->account, share_names_translate(&l->names, SHARE_EXPORTER, ack, &scratch));
	s->depth--;
	l->is_crossed = false;
	buf_deinit(&scratch);
	return leads;
}

const struct sink_ops service_sink_ops = { .deliver = service_link_deliver,
	.trace = service_link_deliver,
	.has_interest = service_link_has_interest,
	.leads_to_station = service_link_leads_to_station };

void service_link_open(struct link *l)
{
	struct account *importer = l->importer->account;
	l->sink.ops = &service_sink_ops;
	party_listen_for_responses(l->exporter);
	enum err e =
		router_subscribe(&importer->router, &l->sub, buf_slice(&l->names.patterns[SHARE_IMPORTER]), SLICE_NULL);
	ASSERT(e == OK);
	link_partitions_open(l);
	importer->api_import_count += link_replaces_api(l);
}

void service_link_close(struct link *l)
{
	ASSERT(!l->is_crossed);
	l->importer->account->api_import_count -= link_replaces_api(l);
	router_unsubscribe(&l->sub);
	router_unsubscribe(&l->partitions.sub);
	link_drop_responses(l);
}
