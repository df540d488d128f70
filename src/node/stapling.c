/* SPDX-License-Identifier: Apache-2.0 */
/* Connects the stapler with the node: the start and a reload wait for its first round, and a revocation may stop the server. */
#include "node_internal.h"

struct stapler *node_stapler_new(struct node *n, const struct conf *c, const struct stapled_contexts *contexts)
{
	if (c->ocsp.mode == CONF_OCSP_NEVER) return NULL;
	struct stapler *s = stapler_new(&n->net, (struct tls_names) { c->ocsp.urls.at, c->ocsp.urls.count });
	stapler_add(s, contexts->clients, "tls");
	stapler_add(s, contexts->websocket, "websocket.tls");
	stapler_add(s, contexts->cluster, "cluster.tls");
	stapler_add(s, contexts->mqtt, "mqtt.tls");
	stapler_add(s, contexts->gateway, "gateway.tls");
	return s;
}

const char *node_stapler_refusal(struct stapler *s, const struct conf *c)
{
	return c->ocsp.mode == CONF_OCSP_AUTO ? NULL : stapler_rejection(s);
}

void node_stapler_replace(struct node *n, struct stapler *fresh)
{
	stapler_free(n->stapler);
	n->monitor.stapler = n->stapler = fresh;
}

/* The ports for WebSocket, MQTT, routes and gateways open later, with contexts of their own for the same certificates. */
enum err node_stapling_open(struct node *n)
{
	struct stapled_contexts contexts = { .clients = n->clients.tls };
	struct buf why = { 0 };
	if (n->conf.ocsp.mode == CONF_OCSP_NEVER) return OK;
	enum err e = settings_tls(n->io, &n->conf.websocket.tls, "websocket.tls", &contexts.websocket, &why);
	if (e == OK) e = settings_tls(n->io, &n->conf.cluster.tls, "cluster.tls", &contexts.cluster, &why);
	if (e == OK) e = settings_tls(n->io, &n->conf.mqtt.tls, "mqtt.tls", &contexts.mqtt, &why);
	if (e == OK) e = settings_tls(n->io, &n->conf.gateway.tls, "gateway.tls", &contexts.gateway, &why);
	if (e == OK)
		node_stapler_replace(n, node_stapler_new(n, &n->conf, &contexts));
	else
		diag_line(&n->diag, DIAG_FATAL, "%s", buf_str(&why));
	tls_context_unref(contexts.websocket);
	tls_context_unref(contexts.cluster);
	tls_context_unref(contexts.mqtt);
	tls_context_unref(contexts.gateway);
	buf_deinit(&why);
	return e;
}

void node_stapling_close(struct node *n) { node_stapler_replace(n, NULL); }

void node_stapling_turn_end(struct node *n)
{
	const char *why = n->state < NODE_STOPPING ? node_stapler_refusal(n->stapler, &n->conf) : NULL;
	if (!why) return;
	diag_line(&n->diag, DIAG_FATAL, "The server stops, because %s: replace the certificate", why);
	n->exit_code = 1;
	node_stop(n, true);
}
