/* SPDX-License-Identifier: Apache-2.0 */
/* guest — the identity and the rights of a request in the exporter's account. The importer counts as a user without a
 * name who may publish to the services that it imports from there, and subscribe to the streams. So every check that a
 * request makes beyond its subject, as for a republish destination, finds no more than the exporter has granted. */
#include "sharing_internal.h"

#include "thebes/auth_delegation.h"
#include "thebes/auth_principal.h"
#include "thebes/auth_requests.h"
#include "thebes/auth_sender.h"
#include "thebes/client.h"
#include "thebes/sharing_guest.h"

struct guest_rights {
	struct slice exporter; /* borrowed from its party */
	struct auth_session session;
};

struct slice guest_rights_key(const void *item) { return ((const struct guest_rights *)item)->exporter; }

void party_forget_guests(struct party *p)
{
	struct guest_rights *rights;
	uint64_t seed = p->guests.seed;
	for (size_t at = 0; (rights = map_next(&p->guests, &at)) != NULL;) {
		auth_session_release(&rights->session);
		mem_free(rights);
	}
	map_deinit(&p->guests);
	map_init(&p->guests, seed, guest_rights_key);
}

static struct guest_rights *guest_rights_new(const struct party *importer, const struct party *exporter)
{
	struct guest_rights *rights = NEW(struct guest_rights);
	size_t count = importer->links.count + 1, services = 0, streams = 0;
	struct slice *subjects = mem_alloc(2 * count * sizeof *subjects);
	const struct link *l;
	subjects[count + streams++] = SLICE("_R_.>");
	for (size_t at = 0; (l = map_next(&importer->links, &at)) != NULL;)
		if (l->exporter == exporter && l->export)
			subjects[l->kind == SHARE_SERVICE ? services++ : count + streams++] = l->rule->subject;
	const struct auth_permissions_conf permissions = {
		.publish = { .allow = subjects, .allow_count = services, .allow_is_set = true },
		.subscribe = { .allow = subjects + count, .allow_count = streams, .allow_is_set = true },
	};
	rights->exporter = exporter->name;
	auth_session_of_importer(&rights->session, exporter->account, importer->name, &permissions);
	mem_free(subjects);
	return rights;
}

static struct auth_session *guest_session(struct sink *sink)
{
	const struct link *l = CONTAINER_OF(sink, struct guest, sink)->link;
	struct guest_rights *rights = map_get(&l->importer->guests, l->exporter->name);
	if (!rights) {
		rights = guest_rights_new(l->importer, l->exporter);
		map_put(&l->importer->guests, rights);
	}
	return &rights->session;
}

static void guest_slow(struct sink *sink, struct congestion *queue, size_t bytes)
{
	sink_slow(CONTAINER_OF(sink, struct guest, sink)->origin, queue, bytes);
}

static enum msg_audience guest_audience(struct sink *sink, struct slice reply)
{
	const struct guest *g = CONTAINER_OF(sink, struct guest, sink);
	if (g->reply.n && slice_eq(reply, g->reply)) return MSG_FOR_ALL; /* the pending response has the audience */
	return auth_audience(guest_session(sink), reply, 0);
}

static struct sink_origin guest_origin(struct sink *sink)
{
	const struct guest *g = CONTAINER_OF(sink, struct guest, sink);
	struct auth_session *session = guest_session(sink);
	const bool is_known = sender_rights_behind_link(sink_origin(g->origin)) != AUTH_REMOTE_UNKNOWN;
	session->remote = is_known ? AUTH_REMOTE_ALL_SUBJECTS : AUTH_REMOTE_UNKNOWN;
	return auth_session_origin(session);
}

static const struct sink_ops guest_sink_ops = {
	.slow = guest_slow, .audience = guest_audience, .origin = guest_origin
};

void guest_init(struct guest *g, struct link *l, const struct msg *m)
{
	if (m->from && m->from->ops == &guest_sink_ops) {
		*g = *CONTAINER_OF(m->from, struct guest, sink);
		g->is_chain = true;
		g->reply = SLICE_NULL;
	} else {
		*g = (struct guest) { .sink.ops = &guest_sink_ops,
			.origin = m->from,
			.subject = m->subject,
			.home = l->importer->account,
			.shares = l->rule->shares_client };
	}
	g->link = l;
}

struct sink *guest_restricted_sender(struct sink *from)
{
	if (!from || from->ops != &guest_sink_ops) return NULL;
	const struct guest *g = CONTAINER_OF(from, struct guest, sink);
	const struct auth_session *session = sink_origin(g->origin).session;
	return session && session->permissions && auth_is_own_api(session, g->subject) ? g->origin : NULL;
}

/* Behind a further link, the exporter's API cannot apply the rights of the import, nor those of the first publisher. */
bool guest_may_delegate(struct link *l, const struct msg *m, struct slice target)
{
	struct guest g;
	if (!auth_may_delegate(sink_origin(m->from), m->subject, target, m->payload)) return false;
	if (subject_api_request(target).n == 0 && m->subject.p[0] != '$') return true;
	guest_init(&g, l, m);
	if (g.is_chain && !auth_may_delegate(sink_origin(g.origin), g.subject, target, m->payload)) return false;
	const struct sink_origin import = sink_origin(&g.sink);
	return subject_api_request(target).n == 0 || auth_is_own_api(import.session, target) ||
	       auth_may_delegate(import, target, target, m->payload);
}

/* ---- descriptions ---- */

uint64_t sink_rtt_ns(struct sink *sink)
{
	const struct client *c = client_of_sink(sink);
	return c ? c->rtt_ns : 0;
}

static void put_unless_empty(struct buf *to, const char *key, struct slice text)
{
	if (text.n) json_put_text(to, key, text);
}

/* The user's JWT is left out, because that of a bearer is a credential. */
static void details_put(const struct sharing *s, struct sink *sink, struct buf *to)
{
	const struct client *c = client_of_sink(sink);
	const struct conf *conf = s->parts.conf;
	put_unless_empty(to, "user", principal_name(sink_origin(sink).user));
	json_put_str(to, "server", s->parts.server_name);
	if (conf_cluster_name(conf)) json_put_str(to, "cluster", conf->cluster.name);
	if (!c) return;
	json_put_time(to, "start", c->start_wall_ns);
	json_put_str(to, "host", c->peer.host);
	json_put_u64(to, "id", c->id);
	put_unless_empty(to, "name", c->connect.name);
	put_unless_empty(to, "lang", c->connect.lang);
	put_unless_empty(to, "ver", c->connect.version);
	json_put_str(to, "kind", "Client");
	json_put_str(to, "client_type", c->session.connection_type == AUTH_CONNECTION_WEBSOCKET ? "websocket" : "nats");
}

static void description_begin(struct sink *sink, const struct account *account, struct buf *to)
{
	json_begin(to);
	json_put_text(to, "acc", account->name);
	if (sink_rtt_ns(sink)) json_put_u64(to, "rtt", sink_rtt_ns(sink));
}

void client_describe_shared(struct sharing *s, struct sink *sink, const struct account *account, struct buf *to)
{
	description_begin(sink, account, to);
	details_put(s, sink, to);
	json_end_object(to);
}

void guest_describe(const struct guest *g, struct buf *to)
{
	description_begin(g->origin, g->home, to);
	if (g->is_chain) json_put_text(to, "svc", g->link->importer->name);
	if (g->shares) details_put(g->link->importer->sharing, g->origin, to);
	json_end_object(to);
}
