/* SPDX-License-Identifier: Apache-2.0 */
/* Shutdown of a server. Immediate: closes listeners and connections, and calls the host after the last callback.
 * Lame duck: accepts no new clients, asks clients to reconnect elsewhere, and closes them one by one over the lame
 * duck duration, so that they do not all reach the other servers at once. */
#include "node_internal.h"
#include "observers.h"
#include "thebes/http_fetch.h"

#define STOP_WAIT_NS_MAX SECONDS(2)   /* maximum time to write pending output */
#define CLOSE_WAIT_NS_MAX SECONDS(30) /* maximum time to close the store */
#define LAME_STEP_NS_MAX SECONDS(1)

static void node_close_listeners(struct node *n)
{
	n->monitor.is_accepting_clients = false;
	listener_close(&n->listener);
	mqtt_stop_listening(n->mqtt);
	if (n->websocket.clients) http_close(&n->websocket.http);
}

void node_end_pulls(struct node *n, const struct sink *from)
{
	if (n->jetstream.state != JETSTREAM_OPEN) return;
	api_end_pulls(&n->jetstream.api, from);
	stations_end_pulls(&n->jetstream.stations, from);
}

static void node_close_connections(struct node *n)
{
	n->is_handing_over = false;
	n->close_until_ns = io_now_ns(n->io) + CLOSE_WAIT_NS_MAX;
	services_close(n);
	io_timer_start(n->io, &n->timer, STOP_WAIT_NS_MAX);
}

static void node_hand_over(struct node *n)
{
	n->is_draining_mqtt = false;
	n->is_handing_over = true;
	jetstream_hand_over(&n->jetstream);
	if (jetstream_has_handed_over(&n->jetstream)) node_close_connections(n);
}

/* MQTT comes before the hand-over, because the leader of its store is needed for the wills, and may be this node. */
static void node_drain_mqtt(struct node *n)
{
	n->is_draining_quotas = false;
	mqtt_drain(n->mqtt);
	n->is_draining_mqtt = true;
	if (mqtt_is_drained(n->mqtt)) node_hand_over(n);
}

static void node_begin_stop(struct node *n)
{
	bool was_serving = n->state != NODE_STARTING;
	n->state = NODE_STOPPING;
	diag_line(&n->diag, DIAG_INFO, "Initiating Shutdown...");
	node_close_listeners(n);
	io_timer_stop(n->io, &n->timer);
	if (!was_serving) {
		node_close_connections(n);
		return;
	}

	quotas_lift(&n->quotas);
	n->is_draining_quotas = true;
	if (quotas_are_drained(&n->quotas)) node_drain_mqtt(n);
}

void node_stop(struct node *n, bool at_once)
{
	bool runs = n->state == NODE_STARTING || n->state == NODE_SERVING;
	if (runs || (n->state == NODE_LAME && at_once)) node_begin_stop(n);
}

/* Returns the reason why the store will not close, or NULL. The log does not watch every write of a closing store, so
 * there is a time limit too. */
static const char *node_close_obstacle(const struct node *n)
{
	if (jetstream_is_stalled(&n->jetstream)) return "the disk is full";
	if (jetstream_is_closed(&n->jetstream)) return NULL;
	return log_disk_hang(n->jetstream.log) || io_now_ns(n->io) >= n->close_until_ns ? "the disk hangs" : NULL;
}

static void node_stop_flushing(struct node *n)
{
	net_abort_flushing(&n->net);
	io_timer_start(n->io, &n->timer, STOP_WAIT_NS_MAX);
	const char *why = node_close_obstacle(n);
	if (!why) return;
	diag_line(&n->diag, DIAG_WARN, "Server exits without closing its store: %s. %s", why,
		n->diag.counter[COUNTER_publishes_acked_early]
			? "The last messages with early acknowledgements may be lost"
			: "Nothing that was acknowledged is lost");
	log_sink_turn_end(n->log);
	n->host->die(n->host->arg, why);
}

void node_stop_step(struct node *n)
{
	if (n->state == NODE_LAME && n->clients.count == 0) node_begin_stop(n);
	if (n->is_draining_quotas && quotas_are_drained(&n->quotas)) node_drain_mqtt(n);
	if (n->is_draining_mqtt && mqtt_is_drained(n->mqtt)) node_hand_over(n);
	if (n->is_handing_over && jetstream_has_handed_over(&n->jetstream)) node_close_connections(n);
	if (n->state != NODE_STOPPING || n->is_draining_quotas || n->is_draining_mqtt || n->is_handing_over) return;
	if (n->clients.count == 0 && node_audit_is_closed(n)) { /* no more requests can come */
		n->monitor.store = (struct monitor_store) { 0 };
		jetstream_close(&n->jetstream);
	}
	http_fetch_close_idle(&n->net);
	if (!services_are_closed(n) || n->net.conn_count || n->net.dial_count || !auth_is_idle(&n->auth) || n->reload ||
		n->malloc_trim.is_running || n->memory_limit.is_reading || n->system_zones.is_reading ||
		!log_sink_is_idle(n->log))
		return;
	if (n->net.lingering_count > 0) {
		net_abort_lingering(&n->net);
		return;
	}
	n->state = NODE_STOPPED;
	io_timer_stop(n->io, &n->timer);
	diag_line(&n->diag, DIAG_INFO, "Server Exiting..");
	n->host->stopped(n->host->arg, n->exit_code);
}

/* ---- lame duck ---- */

void node_lame_duck(struct node *n)
{
	if (n->state != NODE_SERVING) return;
	diag_line(&n->diag, DIAG_INFO, "Entering lame duck mode, stop accepting new clients");
	n->state = NODE_LAME;
	monitor_lame_duck(&n->monitor);
	quotas_lift(&n->quotas);
	node_close_listeners(n);
	leafs_lame_duck(n->leafs);
	gateways_lame_duck(n->gateways);
	cluster_lame_duck(&n->cluster); /* before INFO, which contains the other nodes only */
	clients_announce_ldm(&n->clients);
	jetstream_hand_over(&n->jetstream);
	uint64_t grace = u64_min(n->conf.lame_duck_grace_period_ns, n->conf.lame_duck_duration_ns);
	n->lame_until_ns = io_now_ns(n->io) + n->conf.lame_duck_duration_ns;
	io_timer_start(n->io, &n->timer, grace);
}

/* Closes one client, and sets the timer so that the last one closes at the end of the duration. */
static void node_lame_step(struct node *n)
{
	if (!quotas_are_drained(&n->quotas)) {
		io_timer_start(n->io, &n->timer, LAME_STEP_NS_MAX / 10);
		return;
	}

	struct list *first = list_first(&n->clients.open);
	if (first) node_end_pulls(n, &CONTAINER_OF(first, struct client, link)->sink);
	clients_close_one(&n->clients, CLOSE_SERVER_SHUTDOWN);
	if (list_is_empty(&n->clients.open)) return; /* waits only for the last one to close */
	uint64_t now = io_now_ns(n->io), left = n->lame_until_ns > now ? n->lame_until_ns - now : 0;
	io_timer_start(n->io, &n->timer, u64_min(left / (n->clients.open_count + 1), LAME_STEP_NS_MAX));
}

void node_timer_fired(struct io_timer *t)
{
	struct node *n = CONTAINER_OF(t, struct node, timer);
	if (n->state == NODE_LAME)
		node_lame_step(n);
	else if (n->state == NODE_STOPPING)
		node_stop_flushing(n);
}
