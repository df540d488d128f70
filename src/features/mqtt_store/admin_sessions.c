/* SPDX-License-Identifier: Apache-2.0 */
/* Lists sessions, shows the filters and the queue of one, and ends one or many. */
#include "admin.h"

#include "thebes/api_handlers.h"
#include "thebes/api_loss.h"
#include "thebes/auth_principal.h"

/* ---- names ---- */

static size_t admin_user_bytes(const struct mqtt_session *s)
{
	return mqtt_session_is_group(s) ? 0 : (size_t)slice_find(s->name, 0);
}

static struct slice admin_user(const struct mqtt_session *s)
{
	return principal_name(slice_first(s->name, admin_user_bytes(s)));
}

static struct slice admin_client_id(const struct mqtt_session *s)
{
	return slice_from(s->name, admin_user_bytes(s) + 1);
}

static const char *admin_state(const struct mqtt_session *s)
{
	return mqtt_session_is_group(s) ? "shared" : s->connection ? "connected" : "offline";
}

struct session_address {
	struct slice client_id, user, role; /* borrowed from the request */
};
#define SESSION_PARAMS(a)                                                                                              \
	{ "client_id", JS_TEXT, &(a).client_id }, { "user", JS_TEXT, &(a).user }, { "role", JS_TEXT, &(a).role }

static struct mqtt_session *admin_find_by_name(
	const struct mqtt_leader *l, struct slice user, uint8_t mark, struct slice client_id)
{
	struct buf name = { 0 };
	buf_append_slice(&name, user);
	buf_append_byte(&name, mark);
	buf_append_slice(&name, client_id);
	struct mqtt_session *s = map_get(&l->by_name, buf_slice(&name));
	buf_deinit(&name);
	return s;
}

/* Without a role, it returns the first session of the user and client id that still exists. */
static struct mqtt_session *admin_find_session(const struct mqtt_leader *l, const struct session_address *a)
{
	struct mqtt_session *s = l && a->role.n == 0 ? admin_find_by_name(l, a->user, 0, a->client_id) : NULL;
	if (s || !l) return s;
	for (size_t at = 0; (s = map_next(&l->by_number, &at)) != NULL;)
		if (!mqtt_session_is_group(s) && slice_eq(admin_client_id(s), a->client_id) &&
			slice_eq(admin_user(s), a->user) && (a->role.n == 0 || slice_eq(buf_slice(&s->role), a->role)))
			break;
	return s;
}

static void admin_refuse_unknown_session(struct api_request *r, bool has_user)
{
	api_refuse(r, JS_OBJECT_NOT_FOUND,
		has_user ? "that user has no MQTT session with this client id: see `thebes mqtt ls`"
			 : "no MQTT session without a user has this client id: give the user from `thebes mqtt ls`");
}

/* Returns the session or the shared subscription that the request names; NULL if the request is refused. */
static struct mqtt_session *admin_begin_with_session(
	struct api_request *r, struct mqtt_page *page, struct mqtt_leader **l)
{
	struct session_address a = { 0 };
	const struct js_param params[] = { SESSION_PARAMS(a), MQTT_PAGE_PARAMS(*page) };
	json_t *root;
	if (!mqtt_admin_begin(r, params, COUNT_OF(params), &root, l)) return NULL;

	struct mqtt_session *s = admin_find_session(*l, &a);
	if (!s && *l && a.user.n == 0) s = admin_find_by_name(*l, SLICE_NULL, MQTT_GROUP_MARK, a.client_id);
	json_decref(root);
	if (!s) admin_refuse_unknown_session(r, a.user.n > 0);
	return s;
}

/* ---- the list ---- */

static void admin_print_session(struct buf *b, const struct mqtt_leader *l, const struct mqtt_session *s)
{
	const struct mqtt_filter *f = mqtt_session_is_group(s) ? map_get(&l->filters, admin_client_id(s)) : NULL;
	const uint32_t expiry_s = mqtt_session_expiry_s(l, s);
	json_put_text(b, "client_id", admin_client_id(s));
	json_put_text(b, "user", admin_user(s));
	/* The id of a stored user is shown only where it tells its session from that of an earlier user. */
	const bool is_first = admin_user(s).n == admin_user_bytes(s);
	if (s->role.n && !(is_first && s->role.p[0] == PRINCIPAL_ID_MARK))
		json_put_text(b, "role", buf_slice(&s->role));
	json_put_str(b, "state", admin_state(s));
	json_put_u64(b, "subscriptions", f ? f->count : s->subscription_count);
	json_put_u64(b, "queued", s->queue.count);
	json_put_u64(b, "unacknowledged", s->queue.sent_count);
	if (s->queue.refused_count) json_put_u64(b, "refused", s->queue.refused_count);
	if (s->offline_ms) json_put_time(b, "offline_since", (int64_t)(s->offline_ms * NS_PER_MS));
	if (s->offline_ms && expiry_s != MQTT_NEVER_EXPIRES)
		json_put_time(b, "expires", (int64_t)(s->offline_ms * NS_PER_MS + SECONDS(expiry_s)));
}

static void admin_print_list(
	struct buf *b, const struct mqtt_leader *l, struct slice prefix, struct slice state, struct mqtt_page *page)
{
	struct mqtt_rows rows = { 0 };
	struct mqtt_session *s;
	for (size_t at = 0; l && (s = map_next(&l->by_number, &at)) != NULL;)
		if (slice_has_prefix(admin_client_id(s), prefix) &&
			(state.n == 0 || slice_eq_str(state, admin_state(s))))
			mqtt_rows_add(&rows, s->name, s);

	const size_t count = mqtt_page_sort(page, &rows, l ? l->stores->seed : 0);
	json_begin_array(b, "sessions");
	for (size_t i = 0; i < count && b->n < MQTT_PAGE_BYTES; i++) {
		json_begin_object(b, NULL);
		admin_print_session(b, l, mqtt_page_item(page, &rows, i));
		json_end_object(b);
	}
	json_end_array(b);
	mqtt_rows_deinit(&rows);

	mqtt_page_print(b, page);
	json_put_u64(b, "connected", l ? l->by_connection.count : 0);
	json_put_u64(b, "queued", l ? l->totals.queued : 0);
	json_put_u64(b, "retained", l ? l->totals.retained : 0);
}

static struct slice admin_message_key(const void *item)
{
	return map_key_u64(&((const struct mqtt_message *)item)->id);
}

/* Returns true if the store has messages only because clients are connected, so that a restore may discard them: deliveries
 * within their windows, and retained messages that their wills would replace, such as "online". A connection that no edge
 * has named may have ended with its node. */
static bool admin_has_only_transient(struct mqtt_leader *l)
{
	uint64_t in_flight_count = 0;
	struct map statuses; /* several wills may have one topic */
	const struct mqtt_session *s;
	map_init(&statuses, l->stores->seed, admin_message_key);
	for (size_t at = 0; (s = map_next(&l->by_connection, &at)) != NULL;) {
		struct mqtt_item will;
		if (!s->is_resumed) continue;

		const bool has_will = mqtt_will_view(s->will, &will);
		struct mqtt_message *status =
			has_will && will.flags & ITEM_RETAINED ? mqtt_retained_get(l, will.subject) : NULL;
		if (status) (void)map_put(&statuses, status);
		in_flight_count += u64_min(s->queue.count, s->window);
	}

	ASSERT(in_flight_count <= l->totals.queued && statuses.count <= l->totals.retained);
	const bool has_only_transient = in_flight_count == l->totals.queued && statuses.count == l->totals.retained;
	map_deinit(&statuses);
	return has_only_transient;
}

void api_mqtt_list(struct api_request *r)
{
	struct slice prefix = SLICE_NULL, state = SLICE_NULL;
	struct mqtt_page page = { 0 };
	bool prepares_removal = false;
	const struct js_param params[] = { { "prefix", JS_TEXT, &prefix }, { "state", JS_TEXT, &state },
		{ "prepare_removal", JS_BOOL, &prepares_removal }, MQTT_PAGE_PARAMS(page) };
	struct mqtt_leader *l;
	struct buf fields = { 0 };
	json_t *root;
	if (!mqtt_admin_begin(r, params, COUNT_OF(params), &root, &l)) return;

	admin_print_list(&fields, l, prefix, state, &page);
	if (prepares_removal) {
		/* Without the hold, a message could be acknowledged between this check and the removal of the store. */
		const bool is_expendable = !l || admin_has_only_transient(l);
		if (l && is_expendable) mqtt_leader_hold(l);
		json_put_bool(&fields, "expendable", is_expendable);
	}
	json_decref(root);
	api_answer(r, &fields);
}

/* ---- one session ---- */

static void admin_print_filter(struct buf *b, const struct mqtt_subscription *u)
{
	json_begin_object(b, NULL);
	json_put_text(b, "filter", u->filter->name);
	json_put_u64(b, "qos", u->options & MQTT_OPTION_QOS);
	json_put_bool(b, "no_local", u->options & MQTT_OPTION_NO_LOCAL);
	json_put_bool(b, "retain_as_published", u->options & MQTT_OPTION_KEEP_RETAIN);
	if (u->id) json_put_u64(b, "id", u->id);
	json_end_object(b);
}

static void admin_print_filters(
	struct buf *b, const struct mqtt_leader *l, const struct mqtt_session *s, struct mqtt_page *page)
{
	struct mqtt_rows rows = { 0 };
	LIST_EACH (at, &s->subscriptions) {
		struct mqtt_subscription *u = CONTAINER_OF(at, struct mqtt_subscription, link_by_session);
		mqtt_rows_add(&rows, u->filter->name, u);
	}

	const size_t count = mqtt_page_sort(page, &rows, l->stores->seed);
	json_begin_array(b, "filters");
	for (size_t i = 0; i < count && b->n < MQTT_PAGE_BYTES; i++)
		admin_print_filter(b, mqtt_page_item(page, &rows, i));
	json_end_array(b);
	mqtt_page_print(b, page);
	mqtt_rows_deinit(&rows);
}

static void admin_print_will(struct buf *b, const struct mqtt_will *will)
{
	struct mqtt_item frame;
	struct buf topic = { 0 };
	const bool has_will = mqtt_will_view(will, &frame);
	if (!has_will) return;

	mqtt_topic_print(&topic, frame.subject);
	json_put_text(b, "will_topic", buf_slice(&topic));
	buf_deinit(&topic);
}

void api_mqtt_info(struct api_request *r)
{
	struct mqtt_page page = { 0 };
	struct mqtt_leader *l;
	struct buf fields = { 0 };
	const struct mqtt_session *s = admin_begin_with_session(r, &page, &l);
	if (!s) return;

	admin_print_session(&fields, l, s);
	admin_print_will(&fields, s->will);
	admin_print_filters(&fields, l, s, &page);
	api_answer(r, &fields);
}

static void admin_choose_entries(struct mqtt_job *j, const struct mqtt_queue *q, size_t skipped, size_t count)
{
	const struct list *const lists[] = { &q->sent, &q->waiting };
	size_t index = 0;
	for (size_t i = 0; i < COUNT_OF(lists); i++)
		for (struct list *at = lists[i]->next; at != lists[i] && index < skipped + count;
			at = at->next, index++) {
			const struct mqtt_entry *e = CONTAINER_OF(at, struct mqtt_entry, link);
			const char *state = !e->message ? "received" : e->is_sent ? "sent" : "waiting";
			if (index >= skipped)
				mqtt_job_add(j, (struct mqtt_job_item) {
							.message = e->message, .state = state, .qos = e->qos });
		}
	ASSERT(j->selected.count == count);
}

void api_mqtt_queue(struct api_request *r)
{
	struct mqtt_page page = { 0 };
	struct mqtt_leader *l;
	const struct mqtt_session *s = admin_begin_with_session(r, &page, &l);
	struct mqtt_job *j = s ? mqtt_job_new(r, l, mqtt_job_print_messages) : NULL;
	if (!j) return;

	const size_t count = mqtt_page_fit(&page, s->queue.count);
	admin_choose_entries(j, &s->queue, page.offset, count);
	j->reading.is_list = true;
	j->reading.payload_bytes_max = MQTT_PREVIEW_BYTES;
	mqtt_page_print(&j->fields, &page);
	json_begin_array(&j->fields, "messages");
}

/* ---- ending ---- */

static bool session_has_left_before(const struct mqtt_session *s, uint64_t before_ms)
{
	return before_ms == 0 || (!s->connection && s->offline_ms <= before_ms);
}

/* A client that has come back since the job's start keeps its session. */
static void job_end_session(struct mqtt_job *j, const struct mqtt_job_item *item)
{
	struct mqtt_session *s = mqtt_session_find(j->leader, item->session);
	if (!s || !session_has_left_before(s, j->removal.left_before_ms)) return;
	j->removal.session_count++;
	j->removal.message_count += s->queue.count;
	mqtt_session_end(j->leader, s, MQTT_BY_ADMINISTRATOR);
}

static void admin_print_ended(struct buf *b, uint64_t session_count, uint64_t message_count)
{
	json_put_u64(b, "sessions", session_count);
	json_put_u64(b, "discarded", message_count);
}

static void job_print_ended(struct mqtt_job *j)
{
	admin_print_ended(&j->fields, j->removal.session_count, j->removal.message_count);
}

static void job_print_discarded(struct mqtt_job *j) { json_put_u64(&j->fields, "discarded", j->removal.message_count); }

static void admin_refuse_ending(struct api_request *r, unsigned long long sessions, unsigned long long messages)
{
	api_refuse_loss(r, "ends %llu session%s, and discards %llu queued message%s", sessions,
		sessions == 1 ? "" : "s", messages, messages == 1 ? "" : "s");
}

void api_mqtt_remove(struct api_request *r)
{
	struct session_address a = { 0 };
	const struct js_param params[] = { SESSION_PARAMS(a) };
	struct mqtt_leader *l;
	json_t *root;
	if (!mqtt_admin_begin(r, params, COUNT_OF(params), &root, &l)) return;

	const struct mqtt_session *s = admin_find_session(l, &a);
	json_decref(root);
	if (!s) admin_refuse_unknown_session(r, a.user.n > 0);
	if (s && s->queue.count && api_lacks_confirmation(r)) {
		admin_refuse_ending(r, 1, s->queue.count);
		return;
	}
	struct mqtt_job *j = s ? mqtt_job_new(r, l, mqtt_job_remove_items) : NULL;
	if (!j) return;

	j->removal.remove = job_end_session;
	j->removal.print = job_print_discarded;
	mqtt_job_add(j, (struct mqtt_job_item) { .session = s->number });
}

struct session_choice {
	struct slice prefix, user; /* borrowed from the request; without `user` the sessions of all users */
	uint64_t left_before_ms;   /* 0: also those that are connected */
	uint64_t last_number;
};

static bool session_is_chosen(const struct mqtt_session *s, const struct session_choice *c)
{
	return !mqtt_session_is_group(s) && s->number <= c->last_number &&
	       slice_has_prefix(admin_client_id(s), c->prefix) && (!c->user.p || slice_eq(admin_user(s), c->user)) &&
	       session_has_left_before(s, c->left_before_ms);
}

/* Answers a dry run, or a request that is not confirmed or finds no store. */
static void admin_count_chosen(
	struct api_request *r, const struct mqtt_leader *l, const struct session_choice *c, bool is_dry_run)
{
	uint64_t session_count = 0, message_count = 0;
	struct buf fields = { 0 };
	const struct mqtt_session *s;
	for (size_t at = 0; l && (s = map_next(&l->by_number, &at)) != NULL;) {
		if (!session_is_chosen(s, c)) continue;
		session_count++;
		message_count += s->queue.count;
	}

	if (session_count && !is_dry_run) {
		admin_refuse_ending(r, session_count, message_count);
		return;
	}
	r->change.is_settled = true;
	admin_print_ended(&fields, session_count, message_count);
	if (is_dry_run)
		mqtt_plan_put(&fields, (struct mqtt_plan) { l ? l->store.last_id : 0, u64_max(c->left_before_ms, 1) });
	api_answer(r, &fields);
}

static void admin_end_chosen(struct api_request *r, struct mqtt_leader *l, const struct session_choice *c)
{
	struct mqtt_job *j = mqtt_job_new(r, l, mqtt_job_remove_items);
	const struct mqtt_session *s;
	if (!j) return;

	j->removal.remove = job_end_session;
	j->removal.print = job_print_ended;
	j->removal.left_before_ms = c->left_before_ms;
	for (size_t at = 0; (s = map_next(&l->by_number, &at)) != NULL;)
		if (session_is_chosen(s, c)) mqtt_job_add(j, (struct mqtt_job_item) { .session = s->number });
}

void api_mqtt_prune(struct api_request *r)
{
	struct session_choice c = { 0 };
	struct slice expected = SLICE_NULL;
	uint64_t offline_ns = 0;
	bool with_connected = false, is_dry_run = false;
	const struct js_param params[] = { { "prefix", JS_TEXT, &c.prefix }, { "user", JS_TEXT, &c.user },
		{ "offline_for", JS_U64, &offline_ns }, { "connected", JS_BOOL, &with_connected },
		{ "dry_run", JS_BOOL, &is_dry_run }, { "expected_plan", JS_TEXT, &expected } };
	struct mqtt_leader *l;
	struct mqtt_plan plan;
	json_t *root;
	if (!mqtt_admin_begin(r, params, COUNT_OF(params), &root, &l)) return;
	if (!mqtt_plan_take(r, expected, &plan)) {
		json_decref(root);
		return;
	}

	const uint64_t now_ms = l ? mqtt_now_ms(l) : 0;
	const uint64_t left_before_ms = u64_max(now_ms - u64_min(now_ms, offline_ns / NS_PER_MS), 1);
	if (!with_connected) c.left_before_ms = u64_min(left_before_ms, plan.left_before_ms);
	c.last_number = plan.last_id;
	if (with_connected && offline_ns)
		api_refuse(r, JS_BAD_REQUEST,
			"connected sessions have not been offline for any time: choose one of the two");
	else if (is_dry_run || !l || api_lacks_confirmation(r))
		admin_count_chosen(r, l, &c, is_dry_run);
	else
		admin_end_chosen(r, l, &c);
	json_decref(root);
}
