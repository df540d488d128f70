/* SPDX-License-Identifier: Apache-2.0 */
/* The accounts that the proxy follows, and the dispatch of its frames. */
#include "proxy_internal.h"

#include "thebes/auth_delegation.h"
#include "thebes/local.h"

/* ---- accounts ---- */

static struct slice proxy_account_key(const void *item) { return ((const struct proxy_account *)item)->account->name; }

struct proxy_account *proxy_account_get(struct proxy *p, struct account *account)
{
	struct proxy_account *a = map_get(&p->accounts, account->name);
	if (a) return a;
	a = NEW(struct proxy_account);
	*a = (struct proxy_account) { .proxy = p, .account = account };
	map_put(&p->accounts, a);
	(p->role == PROXY_SENDS ? send_account_open : offers_account_open)(a);
	return a;
}

static void proxy_on_account(struct auth_watch *w, struct account *account)
{
	(void)proxy_account_get(CONTAINER_OF(w, struct proxy, auth_watch), account);
}

void proxy_reload(struct proxy *p)
{
	if (!p || !p->is_active) return;
	LIST_EACH (at, &p->auth->account_list) {
		struct account *account = CONTAINER_OF(at, struct account, link);
		if (account->is_configured) (void)proxy_account_get(p, account);
	}
}

void proxy_activate(struct proxy *p)
{
	if (p->is_active) return;
	p->is_active = true;
	p->auth_watch.on_account = proxy_on_account;
	auth_watch_add(p->auth, &p->auth_watch);
	proxy_reload(p);
}

/* ---- frames ---- */

bool proxy_may_cross(
	struct proxy *p, enum cluster_way way, const struct account *account, struct slice subject, struct slice reply)
{
	if (!p->cluster->host.conf->cluster.permissions) return true;
	bool is_ack = slice_has_prefix(subject, SLICE("$JS.ACK.")) || slice_has_prefix(subject, SLICE("$JS.FC."));
	bool is_local_request = subject_api_request(subject).n && slice_has_prefix(reply, SLICE(LOCAL_INBOX_PREFIX));
	return is_ack || is_local_request || cluster_permits_request(p->cluster, way, account, subject, reply);
}

bool proxy_send(struct proxy *p, struct slice node_id, const struct proxy_frame *f, const struct lane_label *label,
	size_t pending_max)
{
	buf_clear(&p->head);
	proxy_frame_append(&p->head, f);
	const struct slice parts[] = { buf_slice(&p->head), f->payload };
	return cluster_send_in_lane(p->cluster, node_id, label, parts, COUNT_OF(parts), pending_max);
}

/* A PING confirms the interest before it, and a PONG the offers. */
void proxy_send_signal(struct proxy *p, struct slice node_id, const struct proxy_frame *f)
{
	(void)proxy_send(p, node_id, f, &(struct lane_label) { .is_after_all = true }, SIZE_MAX);
}

/* The offers precede the first PONG, which makes this node eligible. */
static void proxy_on_ping(struct proxy *p, struct slice node_id, uint64_t number)
{
	if (p->role == PROXY_SERVES) proxy_activate(p);
	bool is_first = cluster_note_no_jetstream(p->cluster, node_id);
	if (p->role != PROXY_SERVES) return;
	if (is_first) offers_send_all(p, node_id);
	const struct proxy_frame pong = {
		.op = PROXY_PONG, .number = number, .code = (uint8_t)p->readiness(p->cluster)
	};
	proxy_send_signal(p, node_id, &pong);
}

void proxy_on_data(struct proxy *p, struct slice node_id, struct slice data)
{
	struct proxy_frame f;
	if (!p) return;
	if (!proxy_frame_decode(data, &f))
		diag_count(p->cluster->diag, COUNTER_peer_frames_refused);
	else if (p->role == PROXY_SENDS)
		upstreams_on_frame(p, node_id, &f);
	else if (f.op == PROXY_PING)
		proxy_on_ping(p, node_id, f.number);
	else if (f.op == PROXY_MESSAGE && p->is_active)
		serve_message(p, &f);
}

void proxy_on_route(struct proxy *p, struct slice node_id, bool is_open)
{
	if (p && p->role == PROXY_SENDS) upstreams_on_route(p, node_id, is_open);
}

/* ---- life ---- */

struct proxy *proxy_new(struct cluster *c, enum proxy_role role, proxy_readiness_fn *readiness)
{
	struct proxy *p = NEW(struct proxy);
	*p = (struct proxy) { .cluster = c, .auth = c->host.auth, .io = c->io, .role = role, .readiness = readiness };
	map_init(&p->accounts, p->auth->seed, proxy_account_key);
	(role == PROXY_SENDS ? upstreams_open : serve_open)(p);
	return p;
}

void proxy_free(struct proxy *p)
{
	struct proxy_account *a;
	if (!p) return;
	auth_watch_remove(&p->auth_watch);
	(p->role == PROXY_SENDS ? upstreams_close : serve_close)(p);
	for (size_t at = 0; (a = map_next(&p->accounts, &at)) != NULL;) {
		router_interest_watch_remove(&a->watch);
		(p->role == PROXY_SENDS ? send_account_close : offers_account_close)(a);
		map_deinit(&a->patterns);
		mem_free(a);
	}
	map_deinit(&p->accounts);
	buf_deinit(&p->head);
	mem_free(p);
}
