/* SPDX-License-Identifier: Apache-2.0 */
/* Subscribes the accounts to the control subjects, and turns their messages into requests. */
#include "memphis_internal.h"

#include "thebes/station_schema.h"

static void sdk_error_as_text(struct buf *out, struct slice error) { buf_append_slice(out, error); }

static const struct control {
	const char *subject;
	sdk_step *first;
	void (*print_error)(struct buf *out, struct slice error);
	size_t bytes_max;
} controls[] = {
#define CONTROL(subject, step, error, kib) { "$memphis_" subject, step, sdk_error_as_##error, (size_t)(kib)*1024 },
#include "controls.def"
#undef CONTROL
};
static_assert(COUNT_OF(controls) <= SDK_CONTROLS_MAX, "every subject has its subscription");

#define WARNING_INTERVAL_NS SECONDS(10)

/* Without a reply subject the log is the only place for an error. */
static void control_log_failure(struct sdk_request *r)
{
	struct memphis *m = r->tenant->memphis;
	struct buf text = { 0 };
	bool warns = r->reply_subject.n == 0 && io_now_ns(m->io) >= m->next_warning_ns;
	if (warns) m->next_warning_ns = io_now_ns(m->io) + WARNING_INTERVAL_NS;
	buf_append_clean(&text, buf_slice(&r->error));
	diag_line(m->parts.clients->diag, warns ? DIAG_WARN : DIAG_DEBUG,
		"Memphis request %s of user \"%.*s\" failed: %s", r->control->subject,
		SLICE_FMT(auth_session_name(&r->client.session)), buf_str(&text));
	buf_deinit(&text);
}

static void control_reply(struct sdk_request *r)
{
	const struct control *control = r->control;
	struct account *account = r->tenant->account;
	if (sdk_has_failed(r)) {
		control_log_failure(r);
		buf_clear(&r->answer);
		control->print_error(&r->answer, buf_slice(&r->error));
	}
	const struct msg m = { .subject = buf_slice(&r->reply_subject),
		.payload = buf_slice(&r->answer),
		.account = account,
		.audience = r->audience };
	if (m.subject.n) (void)router_publish(&account->router, &m);
}

/* Estimated cost, in units of router_stats.work: that of creating a station, with its completion in a later turn. */
enum { CONTROL_WORK = 3000 };

/* Only a message that a client of this node published is a request: any other has no user to check. */
static bool control_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct tenant *t = CONTAINER_OF(sink, struct tenant, control_sink);
	const struct client *c = client_of_sink(m->from);
	if (!c || c->state != CLIENT_OPEN || m->to.n || t->account->is_system) return false;
	const struct control *control = &controls[sub - t->controls];
	struct sdk_request *r = sdk_request_new(t, &c->session, control_reply);
	r->control = control;
	r->client_id = c->id;
	buf_append_slice(&r->reply_subject, m->reply);
	r->audience = m->reply.n ? sink_audience(m->from, m->reply) : MSG_FOR_NOBODY;
	t->account->router.stats.work += CONTROL_WORK + m->payload.n / 4;
	if (t->request_count > SDK_REQUESTS_SLOW) msg_slow_publisher(m, NULL); /* some requests have no reply */
	sdk_request_start(r, m->payload, control->bytes_max, control->first);
	return true;
}

static const struct sink_ops control_sink_ops = { .deliver = control_deliver };

static void tenant_subscribe(struct tenant *t, struct sub *sub, struct slice subject)
{
	enum err e = router_subscribe(&t->account->router, sub, subject, SLICE_NULL);
	ASSERT(e == OK);
}

static void tenant_open(struct memphis *m, struct account *account)
{
	struct tenant *t = NEW(struct tenant);
	struct buf inbox = { 0 };
	*t = (struct tenant) { .memphis = m,
		.account = account,
		.control_sink = { &control_sink_ops },
		.roll_sink = { &sdk_roll_sink_ops } };
	list_push_back(&m->tenants, &t->link);
	account->serves_sdks = true;
	sdk_schema_pushes_clear(t);
	for (size_t i = 0; i < COUNT_OF(controls); i++) {
		t->controls[i] = (struct sub) { .sink = &t->control_sink, .is_private = true };
		tenant_subscribe(t, &t->controls[i], slice_of_str(controls[i].subject));
	}
	sdk_roll_subject_print(&inbox, m->parts.clients->info.server_id);
	t->roll.sink = &t->roll_sink;
	tenant_subscribe(t, &t->roll, buf_slice(&inbox));
	buf_deinit(&inbox);
}

struct tenant *tenant_find(const struct memphis *m, const struct account *account)
{
	LIST_EACH (at, &m->tenants) {
		struct tenant *t = CONTAINER_OF(at, struct tenant, link);
		if (t->account == account) return t;
	}
	return NULL;
}

void memphis_open_accounts(struct memphis *m)
{
	LIST_EACH (at, &m->parts.clients->auth->account_list) {
		struct account *account = CONTAINER_OF(at, struct account, link);
		if (!m->is_closed && account->is_configured && !account->is_system && !tenant_find(m, account))
			tenant_open(m, account);
	}
}

struct memphis *memphis_new(const struct memphis_parts *parts)
{
	struct memphis *m = NEW(struct memphis);
	m->parts = *parts;
	m->io = parts->clients->io;
	m->seed = io_random_u64(m->io);
	list_init(&m->tenants);
	list_init(&m->requests);
	list_init(&m->attendances);
	list_init(&m->holds);
	list_init(&m->roll_calls);
	m->start_wall_ns = io_wall_ns(m->io);
	web_init(m);
	stations_watch_schemas(parts->stations, sdk_on_schema_changed, m);
	memphis_open_accounts(m);
	return m;
}

bool memphis_is_closed(const struct memphis *m)
{
	return !m || (m->is_closed && m->http.count == 0 && !m->http.listener.inner);
}

void memphis_close(struct memphis *m)
{
	if (m->is_closed) return;
	m->is_closed = true;
	stations_watch_schemas(m->parts.stations, NULL, NULL);
	http_close(&m->http);
	for (struct list *at; (at = list_first(&m->requests)) != NULL;)
		sdk_request_free(CONTAINER_OF(at, struct sdk_request, link));
	sdk_members_free(m);
	sdk_holds_free(m);
	for (struct list *at; (at = list_pop_front(&m->tenants)) != NULL;) {
		struct tenant *t = CONTAINER_OF(at, struct tenant, link);
		for (size_t i = 0; i < COUNT_OF(controls); i++) router_unsubscribe(&t->controls[i]);
		router_unsubscribe(&t->roll);
		sdk_schema_pushes_clear(t);
		mem_free(t);
	}
}

void memphis_free(struct memphis *m)
{
	if (!m) return;
	memphis_close(m);
	http_deinit(&m->http);
	mem_free(m);
}
