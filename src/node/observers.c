/* SPDX-License-Identifier: Apache-2.0 */
/* Opens the audit log, and the exporter of spans if the configuration names a collector. */
#include "observers.h"

#include "thebes/audit.h"
#include "thebes/http_fetch.h"
#include "thebes/tls_client.h"
#include "thebes/tracing.h"
#include "thebes/requests/audit.h"

#define TRACES_PATH "/v1/traces"

static enum err node_tracing_tls(struct node *n, struct tls_context **out)
{
	const char *path = n->conf.tracing.ca_file;
	struct buf ca = { 0 }, why = { 0 };
	enum err e = path ? node_read_file(n->io, path, &ca) : OK;
	if (e == OK) *out = tls_client_context_new(buf_slice(&ca), NULL, &why);
	if (e == OK && !*out) e = ERR_INVALID;
	if (e != OK)
		diag_line(&n->diag, DIAG_FATAL, "tracing.ca_file cannot be used: %s",
			why.n ? buf_str(&why) : err_text(e));
	buf_deinit(&ca);
	buf_deinit(&why);
	return e;
}

/* The endpoint is the base of the path, as in OTEL_EXPORTER_OTLP_ENDPOINT, or has it already. */
static void node_tracing_url(struct buf *url, const char *endpoint)
{
	struct slice path = SLICE(TRACES_PATH);
	size_t query_at = strcspn(endpoint, "?");
	buf_append(url, endpoint, query_at);
	while (url->n && url->p[url->n - 1] == '/') url->n--;
	if (url->n < path.n || !slice_eq(slice_from(buf_slice(url), url->n - path.n), path))
		buf_append_slice(url, path);
	buf_append_str(url, endpoint + query_at);
}

static enum err node_open_tracer(struct node *n)
{
	struct tracer_options o = { .service_name = slice_of_str(n->conf.tracing.service_name),
		.server_name = slice_of_str(n->server_name) };
	struct buf url = { 0 }, headers = { 0 };
	struct http_origin origin;
	if (!http_url_origin(slice_of_str(n->conf.tracing.endpoint), &origin)) {
		diag_line(
			&n->diag, DIAG_FATAL, "tracing.endpoint is no valid URL; a login belongs into tracing.headers");
		return ERR_INVALID;
	}
	enum err e = origin.is_secure ? node_tracing_tls(n, &o.tls) : OK;
	if (e != OK) return e;
	node_tracing_url(&url, n->conf.tracing.endpoint);
	for (size_t i = 0; i < n->conf.tracing.headers.count; i++)
		buf_printf(&headers, "%s\r\n", n->conf.tracing.headers.at[i]);
	o.url = buf_slice(&url);
	o.headers = buf_slice(&headers);
	n->tracer = tracer_new(&n->net, &o);
	stations_set_tracer(&n->jetstream.stations, n->tracer);
	tls_context_unref(o.tls);
	buf_deinit(&url);
	buf_deinit(&headers);
	return OK;
}

enum err node_observers_open(struct node *n)
{
	struct jetstream *js = &n->jetstream;
	if (!n->conf.jetstream.enabled) return OK;
	n->audit = audit_new(&(struct audit_parts) { .io = n->io,
		.diag = &n->diag,
		.auth = &n->auth,
		.catalogue = js->catalogue,
		.relay = js->stations.relay,
		.server_name = n->conf.server_name ? n->server_name : NULL });
	audit_attach(n->audit, &js->api);
	js->api.record_change = audit_record_request;
	return n->conf.tracing.endpoint ? node_open_tracer(n) : OK;
}

void node_observers_close(struct node *n)
{
	if (n->audit) audit_close(n->audit);
	if (n->tracer) tracer_close(n->tracer);
}

bool node_audit_is_closed(const struct node *n) { return !n->audit || audit_is_closed(n->audit); }

bool node_observers_are_closed(const struct node *n)
{
	return node_audit_is_closed(n) && (!n->tracer || tracer_is_closed(n->tracer));
}

void node_observers_free(struct node *n)
{
	audit_free(n->audit);
	tracer_free(n->tracer);
	n->audit = NULL;
	n->tracer = NULL;
}
