/* SPDX-License-Identifier: Apache-2.0 */
/* Events in the system account: connections, failed logins, and the state of accounts and of this server. An event without a
 * subscriber is not built. Events wait in a queue, because a connection may close inside a delivery. */
#include "system.h"
#include "links/watch.h"

#include <stdarg.h>

#define BEAT_NS SECONDS(10)
#define COUNT_DELAY_NS MILLIS(200) /* combines the changes of an account's connections */
enum { BEATS_EACH_COUNT = 3, EVENTS_EACH_TURN = 256, EVENT_QUEUE_BYTES_MAX = 16 * 1024 * 1024 };

struct event {
	struct list link;
	struct buf text; /* the subject, then the payload */
	size_t subject_bytes;
};

/* ---- the queue ---- */

static void event_free(struct event *e)
{
	buf_deinit(&e->text);
	mem_free(e);
}

/* Returns NULL if nobody would receive the event, or the queue is full. */
static struct event *event_new(struct system *s, const char *subject, ...) printf_like(2, 3);

static struct event *event_new(struct system *s, const char *subject, ...)
{
	struct event *e = NEW(struct event);
	va_list ap;
	va_start(ap, subject);
	buf_vprintf(&e->text, subject, ap);
	va_end(ap);
	e->subject_bytes = e->text.n;
	if (!s->is_closed && s->event_bytes < EVENT_QUEUE_BYTES_MAX && subject_is_literal(buf_slice(&e->text)) &&
		router_has_interest(&s->monitor->auth->system->router, buf_slice(&e->text), SLICE_NULL))
		return e;
	event_free(e);
	return NULL;
}

static void event_queue(struct system *s, struct event *e, json_t *body /* taken */)
{
	json_append(&e->text, body);
	s->event_bytes += e->text.n;
	list_push_back(&s->events, &e->link);
	io_timer_start(s->monitor->io, &s->event_timer, 0);
}

static void events_publish(struct system *s, size_t count)
{
	struct account *account = s->monitor->auth->system;
	for (struct list *at; count-- > 0 && (at = list_pop_front(&s->events)) != NULL;) {
		struct event *e = CONTAINER_OF(at, struct event, link);
		const struct msg m = { .subject = slice_first(buf_slice(&e->text), e->subject_bytes),
			.payload = slice_from(buf_slice(&e->text), e->subject_bytes),
			.account = account };
		s->event_bytes -= e->text.n;
		(void)router_publish(&account->router, &m);
		event_free(e);
	}
}

static void events_on_timer(struct io_timer *t)
{
	struct system *s = CONTAINER_OF(t, struct system, event_timer);
	events_publish(s, EVENTS_EACH_TURN);
	if (!list_is_empty(&s->events)) io_timer_start(s->monitor->io, t, 0);
}

static json_t *event_body(struct system *s, const char *type)
{
	struct io *io = s->monitor->io;
	json_t *o = json_pack("{s:s+,s:o}", "type", "io.nats.server.advisory.v1.", type, "id",
		json_sprintf(
			"%016llX%06X", (unsigned long long)io_random_u64(io), (unsigned)(++s->sequence & 0xffffff)));
	put_time(o, "timestamp", io_wall_ns(io));
	json_object_set_new(o, "server", system_server_info(s));
	return o;
}

/* ---- accounts and the server ---- */

json_t *system_connections_event(struct served_account *a)
{
	json_t *o = event_body(a->system, "account_connections");
	json_object_update_new(o, account_stats(a));
	return o;
}

/* Publishes the connections of the accounts that have changed; with `is_beat` also of those that have any. */
static void events_count_connections(struct system *s, bool is_beat)
{
	bool is_summed = false;
	struct served_account *a;
	for (size_t at = 0; (a = map_next(&s->accounts, &at)) != NULL;) {
		if (!a->has_changed && !(is_beat && a->account->connection_count)) continue;
		a->has_changed = false;
		struct event *e = event_new(s, "$SYS.ACCOUNT.%.*s.SERVER.CONNS", SLICE_FMT(a->account->name));
		if (!e) continue;
		if (!is_summed) accounts_sum_traffic(s->monitor);
		is_summed = true;
		event_queue(s, e, system_connections_event(a));
	}
}

static void counts_on_timer(struct io_timer *t)
{
	events_count_connections(CONTAINER_OF(t, struct system, count_timer), false);
}

static void beat_on_timer(struct io_timer *t)
{
	struct system *s = CONTAINER_OF(t, struct system, beat_timer);
	struct event *e = event_new(s, "$SYS.SERVER.%s.STATSZ", s->monitor->server_id);
	if (e)
		event_queue(s, e,
			json_pack("{s:o,s:o}", "server", system_server_info(s), "statsz",
				report_statsz(s->monitor, NULL, NULL)));
	if (++s->beat_count % BEATS_EACH_COUNT == 0) events_count_connections(s, true);
	io_timer_start(s->monitor->io, t, BEAT_NS);
}

static void events_announce(struct system *s, const char *state)
{
	struct event *e = event_new(s, "$SYS.SERVER.%s.%s", s->monitor->server_id, state);
	if (e) event_queue(s, e, system_server_info(s));
}

void monitor_lame_duck(struct monitor *m) { events_announce(m->system, "LAMEDUCK"); }

/* ---- connections ---- */

/* Returns nats-server's ClientInfo, without the account. */
static json_t *event_client(const struct monitor *m, const struct client_facts *f)
{
	json_t *o = json_object();
	put_time(o, "start", f->start_wall_ns);
	put_str(o, "host", f->peer.host);
	put_u64(o, "id", f->id);
	put_text_if_any(o, "user", f->user);
	put_text_if_any(o, "name", f->name);
	put_text_if_any(o, "lang", f->lang);
	put_text_if_any(o, "ver", f->version);
	if (f->rtt_ns) put_u64(o, "rtt", f->rtt_ns);
	put_str(o, "server", m->server_name);
	if (conf_cluster_name(m->conf)) put_str(o, "cluster", m->conf->cluster.name);
	if (f->stop_wall_ns) put_time(o, "stop", f->stop_wall_ns);
	put_str(o, "kind", "Client");
	put_str(o, "client_type", client_facts_type(f));
	put_text_if_any(o, "client_id", f->mqtt_client);
	return o;
}

static bool events_describe_client(void *system, struct sink *sink, struct buf *to)
{
	const struct client *c = client_of_sink(sink);
	const size_t at = to->n;
	struct client_facts f;
	if (!c) return false;
	client_facts_of(c, &f);
	json_append(to, event_client(((struct system *)system)->monitor, &f));
	to->p[at] = ','; /* members without their braces */
	to->n--;
	return true;
}

/* `sent` and `received` are from the client's point of view. */
static json_t *event_of_connection(struct system *s, const struct client_facts *f, bool has_ended)
{
	json_t *o = event_body(s, has_ended ? "client_disconnect" : "client_connect");
	json_t *client = event_client(s->monitor, f);
	if (f->account) put_text(client, "acc", f->account->name);
	if (f->account) put_text(client, "name_tag", account_title(f->account));
	json_object_set_new(o, "client", client);
	if (!has_ended) return o;
	put_traffic(o, "sent", f->in_msgs, f->in_bytes);
	put_traffic(o, "received", f->out_msgs, f->out_bytes);
	put_str(o, "reason", close_reason_text(f->reason));
	return o;
}

static void events_note_change(struct system *s, struct served_account *a)
{
	a->has_changed = true;
	if (!io_timer_is_armed(&s->count_timer)) io_timer_start(s->monitor->io, &s->count_timer, COUNT_DELAY_NS);
}

static void events_on_client(struct client_watch *w, const struct client_facts *f, enum client_event what)
{
	struct system *s = CONTAINER_OF(w, struct system, watch);
	struct served_account *a = served_account_find(s, f->account);
	bool has_ended = what != CLIENT_EVENT_CONNECTED;
	struct event *e = NULL;
	if (what == CLIENT_EVENT_LOGIN_FAILED) {
		e = event_new(s, "$SYS.SERVER.%s.CLIENT.AUTH.ERR", s->monitor->server_id);
	} else if (a) {
		if (has_ended) traffic_add(&a->closed_traffic, f);
		events_note_change(s, a);
		e = event_new(
			s, "$SYS.ACCOUNT.%.*s.%s", SLICE_FMT(a->account->name), has_ended ? "DISCONNECT" : "CONNECT");
	}
	if (e) event_queue(s, e, event_of_connection(s, f, has_ended));
}

static json_t *event_of_leaf(struct system *s, const struct leaf_facts *f)
{
	json_t *o = event_body(s, f->reason ? "client_disconnect" : "client_connect"), *client = json_object();
	put_time(client, "start", f->start_wall_ns);
	put_str(client, "host", f->peer.host);
	put_u64(client, "id", f->id);
	if (f->account) put_text(client, "acc", f->account->name);
	put_text_if_any(client, "user", f->user);
	put_text_if_any(client, "name", f->name);
	put_text_if_any(client, "ver", f->version);
	if (f->rtt_ns) put_u64(client, "rtt", f->rtt_ns);
	if (f->reason) put_time(client, "stop", io_wall_ns(s->monitor->io));
	put_str(client, "kind", "Leafnode");
	json_object_set_new(o, "client", client);
	if (!f->reason) return o;
	put_traffic(o, "sent", f->traffic.in_msgs, f->traffic.in_bytes);
	put_traffic(o, "received", f->traffic.out_msgs, f->traffic.out_bytes);
	put_str(o, "reason", f->reason);
	return o;
}

void monitor_on_leaf(void *monitor, const struct leaf_facts *f, enum leaf_event what)
{
	struct system *s = ((struct monitor *)monitor)->system;
	struct served_account *a = s && !s->is_closed ? served_account_find(s, f->account) : NULL;
	struct event *e = NULL;
	if (what == LEAF_EVENT_DISCONNECTED) monitor_links_on_leaf_closed(monitor, f->leaf);
	if (s && what == LEAF_EVENT_LOGIN_FAILED) {
		e = event_new(s, "$SYS.SERVER.%s.CLIENT.AUTH.ERR", s->monitor->server_id);
	} else if (a) {
		events_note_change(s, a);
		e = event_new(s, "$SYS.ACCOUNT.%.*s.%s", SLICE_FMT(a->account->name),
			what == LEAF_EVENT_CONNECTED ? "CONNECT" : "DISCONNECT");
	}
	if (e) event_queue(s, e, event_of_leaf(s, f));
}

static void events_describe_server(void *system, struct buf *to) { json_append(to, system_server_info(system)); }

void system_events_open(struct system *s)
{
	list_init(&s->events);
	s->event_timer.fire = events_on_timer;
	s->count_timer.fire = counts_on_timer;
	s->beat_timer.fire = beat_on_timer;
	s->watch.on_event = events_on_client;
	s->monitor->auth->describe_server = events_describe_server;
	s->monitor->auth->describe_client = events_describe_client;
	s->monitor->auth->describe_server_arg = s;
	list_push_back(&s->monitor->clients->watches, &s->watch.link);
	io_timer_start(s->monitor->io, &s->beat_timer, BEAT_NS);
}

void system_events_close(struct system *s)
{
	list_remove(&s->watch.link);
	s->monitor->auth->describe_server = NULL;
	s->monitor->auth->describe_client = NULL;
	events_announce(s, "SHUTDOWN");
	events_publish(s, SIZE_MAX);
	io_timer_stop(s->monitor->io, &s->event_timer);
	io_timer_stop(s->monitor->io, &s->count_timer);
	io_timer_stop(s->monitor->io, &s->beat_timer);
}
