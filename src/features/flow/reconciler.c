/* SPDX-License-Identifier: Apache-2.0 */
/* A flow is one object, but has state in streams: its inbox, and its origins in the targets. The reconciler periodically makes
 * these follow the objects. The leader of the catalogue creates and deletes inboxes; the leader of a target forgets
 * the origins of flows that are gone. The timer slows down and ends on a node without flows. */
#include "flow_internal.h"

#include "thebes/auth_accounts.h"
#include "thebes/base/command_words.h"
#include "thebes/catalogue_loss.h"
#include "thebes/js_json.h"
#include "thebes/js_reply.h"
#include "thebes/json_writer.h"
#include "thebes/membership.h"
#include "thebes/stream/replicas.h"

#define CHECK_NS SECONDS(1)
#define IDLE_MAX_NS SECONDS(600)
#define RECONCILER_CALL_NS SECONDS(5)
#define ORIGINS_NS SECONDS(60) /* an origin is forgotten when two passes so far apart find it without its flow */
enum { SOURCE_CHECKS_MAX = 64 };

struct number_list {
	ARRAY(uint64_t);
};

struct flow_reconciler {
	struct flows *flows; /* borrowed */
	struct object_watch watch;
	struct io_timer timer;
	uint64_t delay_ns;
	uint64_t checked_revision; /* of the stations, when all inboxes were as they should be */
	uint64_t origins_at_ns;
	struct number_list orphaned; /* a hash for each origin that the last pass found without its flow */
	/* Inboxes from before a loss in the catalogue, by the ids of their groups: */
	struct number_list released; /* this leader has applied the change by which the flow gave it up */
	struct number_list reported; /* a log line has reported that it is kept */
	struct local_client client;
	struct local_call call;
	struct buf subject, refusal; /* of the last request */
	size_t turn;                 /* moves past a request that fails */
};

static struct io *reconciler_io(const struct flow_reconciler *w) { return w->flows->stations->io; }

/* ---- inboxes ---- */

static void reconciler_on_answer(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct flow_reconciler *w = CONTAINER_OF(call, struct flow_reconciler, call);
	json_t *root = result == OK ? js_json_load_reply(answer->payload) : NULL;
	const char *error = json_get_text(root, "error.description");
	if (*error && !slice_eq_str(buf_slice(&w->refusal), error))
		diag_line(w->flows->stations->diag, DIAG_WARN, "the inbox of a flow cannot be changed (%s): %s",
			buf_str(&w->subject), error);
	if (*error) buf_clear(&w->refusal);
	buf_append_str(&w->refusal, error);
	w->turn += !root || *error;
	io_timer_start(reconciler_io(w), &w->timer, root && !*error ? 0 : CHECK_NS);
	json_decref(root);
	local_close(&w->client);
}

static void reconciler_request(
	struct flow_reconciler *w, struct account *account, const char *verb, struct slice inbox, struct slice body)
{
	ASSERT(inbox.p && slice_has_prefix(inbox, SLICE(FLOW_PREFIX))); /* it never touches a stream of a user */
	ASSERT(!local_call_is_pending(&w->call));
	buf_clear(&w->subject);
	buf_printf(&w->subject, "$JS.API.STREAM.%s.%.*s", verb, SLICE_FMT(inbox));
	local_open_as_server(&w->client, w->flows->stations->locals, account);
	w->call = (struct local_call) { .done = reconciler_on_answer, .timeout_ns = RECONCILER_CALL_NS };
	const struct local_msg m = { .subject = buf_slice(&w->subject), .payload = body };
	if (local_request(&w->client, &w->call, &m) != OK) local_close(&w->client);
}

/* Returns NULL if there is no such station or stream. */
static const struct stream_config *first_partition_config(
	const struct flows *flows, struct slice account, struct slice name)
{
	struct buf stream = { 0 };
	flow_stream_print(&stream, name, flow_layout_of(flows->stations, account, name), 0);
	const struct station *s = stations_find(flows->stations, account, buf_slice(&stream));
	buf_deinit(&stream);
	return s ? station_listed_config(s) : NULL;
}

/* At least as many as the target has, and the sources of an aggregate, so that the inbox is not the weaker part. */
int inbox_replicas_min(const struct flows *flows, struct slice account, const json_t *fields)
{
	const json_t *from = flow_aggregates(fields) ? json_object_get(fields, "from") : NULL;
	const struct stream_config *c = first_partition_config(flows, account, json_get_slice(fields, "to"));
	int replicas = c ? (int)c->num_replicas : 1;
	for (size_t i = 0; i < json_array_size(from); i++) {
		c = first_partition_config(flows, account, json_slice(json_array_get(from, i)));
		if (c && c->num_replicas > replicas) replicas = (int)c->num_replicas;
	}
	return replicas;
}

void inbox_config_print(struct buf *b, struct slice inbox, struct slice description, int64_t replicas)
{
	json_begin(b);
	json_put_text(b, "name", inbox);
	json_put_text(b, "description", description);
	json_begin_array(b, "subjects");
	json_put_format(b, NULL, "%.*s.>", SLICE_FMT(inbox));
	json_end_array(b);
	json_put_str(b, "retention", "workqueue");
	json_put_bool(b, "allow_rollup_hdrs", true);
	json_put_i64(b, "num_replicas", replicas);
	json_begin_object(b, "metadata");
	json_put_str(b, AUTO_REPLICAS_KEY, AUTO_REPLICAS_ON);
	json_put_str(b, "thebes.dead_letters.max_age", "none"); /* as in a new station */
	json_put_str(b, "thebes.dead_letters.full", "hold");
	json_end_object(b);
	json_end_object(b);
}

/* The inbox of an aggregate comes from another region together with its first source. */
bool flow_needs_inbox(const struct flows *flows, struct slice account, const json_t *fields)
{
	if (!flow_aggregates(fields)) return flow_has_outside_source(fields);
	const struct slice source = json_slice(json_array_get(json_object_get(fields, "from"), 0));
	const struct stream_config *c = first_partition_config(flows, account, source);
	return c && !c->frozen_settings;
}

/* Creates the inbox, or claims one that another region has left. Returns false if there is nothing to do. */
static bool reconciler_create_inbox(struct flow_reconciler *w, const struct object *o)
{
	json_t *fields = flow_object_fields(o);
	struct account *account = auth_account_load(w->flows->stations->auth, o->account);
	struct buf name = { 0 }, description = { 0 }, body = { 0 };
	buf_printf(&name, FLOW_PREFIX "%.*s", SLICE_FMT(o->name));
	const struct station *s = stations_find_any(w->flows->stations, o->account, buf_slice(&name));
	bool is_missing = account && (s ? inbox_is_unclaimed(s) && !station_listed_config(s)->frozen_settings &&
							     flow_inbox_is_of(s, o)
					: flow_needs_inbox(w->flows, o->account, fields));
	if (is_missing) {
		flow_inbox_describe(&description, o);
		inbox_config_print(&body, buf_slice(&name), buf_slice(&description),
			s ? station_listed_config(s)->num_replicas : inbox_replicas_min(w->flows, o->account, fields));
		reconciler_request(w, account, s ? "UPDATE" : "CREATE", buf_slice(&name), buf_slice(&body));
	}
	buf_deinit(&name);
	buf_deinit(&description);
	buf_deinit(&body);
	json_decref(fields);
	return is_missing;
}

/* Adds replicas to the state of an aggregate whose stations have got more. Returns false if there is nothing to do. */
static bool reconciler_replicate_inbox(struct flow_reconciler *w, const struct object *o)
{
	struct buf text = { 0 };
	buf_printf(&text, FLOW_PREFIX "%.*s", SLICE_FMT(o->name));
	const struct station *s = stations_find(w->flows->stations, o->account, buf_slice(&text));
	buf_deinit(&text);
	if (!s || station_listed_config(s)->frozen_settings || !flow_inbox_is_of(s, o)) return false;
	json_t *fields = flow_object_fields(o);
	struct stream_config wanted = *station_listed_config(s);
	wanted.num_replicas = flow_aggregates(fields) ? inbox_replicas_min(w->flows, o->account, fields) : 1;
	json_decref(fields);
	if (wanted.num_replicas <= station_listed_config(s)->num_replicas) return false;
	stream_config_print(&text, &wanted);
	reconciler_request(w, station_account(s), "UPDATE", station_stream_name(s), buf_slice(&text));
	buf_deinit(&text);
	return true;
}

static bool inbox_lacks_flow(const struct flows *flows, const struct station *s)
{
	struct slice name = station_stream_name(s);
	if (!slice_has_prefix(name, SLICE(FLOW_PREFIX)) || inbox_is_unclaimed(s) ||
		!slice_has_prefix(slice_of_str(station_listed_config(s)->description), SLICE(INBOX_DESCRIPTION)))
		return false;
	const struct object *o = object_find(
		flows->catalogue, SLICE(FLOW_KIND), station_account(s)->name, slice_from(name, strlen(FLOW_PREFIX)));
	return !o || !flow_inbox_is_of(s, o);
}

/* Returns true if the catalogue has lost changes since the inbox was created. Its flow may be among them. */
static bool inbox_predates_loss(const struct flows *flows, const struct station *s)
{
	const struct catalogue_stream *row =
		catalogue_find(flows->catalogue, station_account(s)->name, station_stream_name(s));
	return row && catalogue_row_may_be_old(flows->catalogue, row);
}

static bool number_list_has(const struct number_list *list, uint64_t number)
{
	ARRAY_EACH (item, list)
		if (*item == number) return true;
	return false;
}

bool station_is_orphaned_inbox(const struct flows *flows, const struct station *s)
{
	return inbox_lacks_flow(flows, s) &&
	       (!inbox_predates_loss(flows, s) || number_list_has(&flows->reconciler->released, station_group(s)));
}

/* Only a leader is sure to see a user's change: other nodes may install a catalogue that has lost the flow. */
static void reconciler_note_release(struct flow_reconciler *w, const struct object *before, const struct object *after)
{
	struct buf name = { 0 };
	if (!before || !catalogue_lost_rows(w->flows->catalogue) || !catalogue_is_leader(w->flows->catalogue)) return;
	buf_printf(&name, FLOW_PREFIX "%.*s", SLICE_FMT(before->name));
	const struct station *s = stations_find_any(w->flows->stations, before->account, buf_slice(&name));
	buf_deinit(&name);
	if (s && inbox_predates_loss(w->flows, s) && flow_inbox_is_of(s, before) &&
		!(after && flow_inbox_is_of(s, after)))
		array_push(&w->released, station_group(s));
}

static void reconciler_report_kept(struct flow_reconciler *w, const struct station *s)
{
	struct buf word = { 0 };
	if (number_list_has(&w->reported, station_group(s))) return;
	array_push(&w->reported, station_group(s));
	words_append_name(&word, station_listed_config(s)->name);
	diag_line(w->flows->stations->diag, DIAG_WARN,
		"the inbox %s of account %.*s is kept, because the catalogue may have lost its flow. A flow of that "
		"name waits until you delete the inbox with its messages: nats stream rm %s",
		station_listed_config(s)->name, SLICE_FMT(station_account(s)->name), buf_str(&word));
	buf_deinit(&word);
}

/* Makes one request at a time. */
static void reconcile_inboxes(struct flow_reconciler *w, const struct object **objects, size_t count)
{
	struct flows *flows = w->flows;
	const struct station *s;
	if (!catalogue_is_leader(flows->catalogue) || local_call_is_pending(&w->call) ||
		w->checked_revision == stations_revision(flows->stations, flows->catalogue))
		return;
	for (size_t at = 0; (s = map_next(&flows->stations->by_name, &at)) != NULL;) {
		if (station_is_orphaned_inbox(flows, s)) {
			reconciler_request(w, station_account(s), "DELETE", station_stream_name(s), SLICE_NULL);
			return;
		}
		if (inbox_lacks_flow(flows, s)) reconciler_report_kept(w, s);
	}
	for (size_t i = 0; i < count; i++) {
		const struct object *o = objects[(w->turn + i) % count];
		if (object_is_on_standby(flows->tasks, o)) continue; /* its inbox is copied */
		if (reconciler_create_inbox(w, o) || reconciler_replicate_inbox(w, o)) return;
	}
	w->checked_revision = stations_revision(flows->stations, flows->catalogue);
}

/* ---- origins ---- */

static bool origin_is_orphaned(
	const struct flows *flows, const struct station *s, struct origin origin, unsigned *checks)
{
	struct slice name = slice_from(origin.name, strlen(FLOW_PREFIX));
	ptrdiff_t dot = slice_find(name, '.');
	if (!slice_has_prefix(origin.name, SLICE(FLOW_PREFIX))) return false;
	if (dot >= 0) name.n = (size_t)dot;
	if (!object_find(flows->catalogue, SLICE(FLOW_KIND), station_account(s)->name, name)) return true;
	return (*checks)++ < SOURCE_CHECKS_MAX && !stations_find_group(flows->stations, origin.source);
}

static void origin_forget(struct flows *flows, struct station *s, struct origin origin)
{
	struct local_client client = { 0 };
	struct local_call call = { .done = reconciler_on_answer, .timeout_ns = RECONCILER_CALL_NS };
	struct js_error ignored; /* the next pass tries again */
	const struct origin_request request = { .op = ORIGIN_FORGET,
		.origin = origin,
		.to.generation = stream_origin(station_stream(s), origin).generation };
	local_open_as_server(&client, flows->stations->locals, station_account(s));
	(void)station_origin_send(s, &client.sink, &request, local_expect(&client, &call).subject, &ignored);
	local_close(&client);
}

static void reconcile_origins_of(struct flow_reconciler *w, struct station *s, struct number_list *orphaned)
{
	struct origin origin;
	unsigned checks = 0; /* of sources, which cost a search each; the oldest come first */
	for (size_t i = 0; stream_origin_at(station_stream(s), i, &origin); i++) {
		if (!origin_is_orphaned(w->flows, s, origin, &checks)) continue;
		const uint64_t words[] = { station_group(s), origin.source,
			stream_origin(station_stream(s), origin).generation };
		const uint64_t hash = hash_bytes(origin.name.p, origin.name.n, hash_bytes(words, sizeof words, 0));
		array_push(orphaned, hash);
		if (number_list_has(&w->orphaned, hash)) origin_forget(w->flows, s, origin);
	}
}

static void reconcile_origins(struct flow_reconciler *w)
{
	struct flows *flows = w->flows;
	struct number_list orphaned = {};
	struct station *s;
	if (io_now_ns(reconciler_io(w)) < w->origins_at_ns) return;
	w->origins_at_ns = io_now_ns(reconciler_io(w)) + ORIGINS_NS;
	bool is_current = !flows->membership || membership_is_current(flows->membership);
	for (size_t at = 0; is_current && (s = map_next(&flows->stations->by_name, &at)) != NULL;)
		if (stream_is_leader(station_stream(s))) reconcile_origins_of(w, s, &orphaned);
	array_deinit(&w->orphaned);
	w->orphaned = orphaned;
}

/* ---- the timer ---- */

/* A task of an earlier flow with the same name may still use its activity, so only those without a task go. */
static void reconcile_activities(struct flows *flows)
{
	struct flow_activity *activity,
		**gone = mem_alloc((flows->activities.count + 1) * sizeof(struct flow_activity *));
	size_t count = 0;
	for (size_t at = 0; (activity = map_next(&flows->activities, &at)) != NULL;) {
		const struct task *t =
			tasks_find(flows->tasks, FLOW_KIND, activity->account, activity->name, activity->stream);
		if (!t || (t->phase == TASK_RUNNING && ((const struct flow_run *)t->state)->activity != activity))
			gone[count++] = activity;
	}
	for (size_t i = 0; i < count; i++) flow_activity_free(map_del(&flows->activities, flow_activity_key(gone[i])));
	mem_free(gone);
}

static void reconciler_on_timer(struct io_timer *timer)
{
	struct flow_reconciler *w = CONTAINER_OF(timer, struct flow_reconciler, timer);
	size_t count;
	const struct object **objects = objects_list(w->flows->catalogue, SLICE(FLOW_KIND), SLICE_NULL, &count);
	w->delay_ns = count || !w->delay_ns ? CHECK_NS : 2 * w->delay_ns;
	if (w->delay_ns < IDLE_MAX_NS) io_timer_start(reconciler_io(w), timer, w->delay_ns);
	reconcile_inboxes(w, objects, count);
	mem_free(objects);
	reconcile_origins(w);
	reconcile_activities(w->flows);
}

static void reconciler_on_change(struct object_watch *watch, const struct object *before, const struct object *after)
{
	struct flow_reconciler *w = CONTAINER_OF(watch, struct flow_reconciler, watch);
	reconciler_note_release(w, before, after);
	w->delay_ns = 0;
	io_timer_start(reconciler_io(w), &w->timer, 0);
}

struct flow_reconciler *flow_reconciler_new(struct flows *flows)
{
	struct flow_reconciler *w = NEW(struct flow_reconciler);
	w->flows = flows;
	w->watch = (struct object_watch) { .kind = FLOW_KIND, .changed = reconciler_on_change };
	w->timer.fire = reconciler_on_timer;
	object_watch(flows->catalogue, &w->watch);
	io_timer_start(reconciler_io(w), &w->timer, CHECK_NS);
	return w;
}

void flow_reconciler_free(struct flow_reconciler *w)
{
	object_unwatch(&w->watch);
	io_timer_stop(reconciler_io(w), &w->timer);
	local_close(&w->client);
	array_deinit(&w->orphaned);
	array_deinit(&w->released);
	array_deinit(&w->reported);
	buf_deinit(&w->subject);
	buf_deinit(&w->refusal);
	mem_free(w);
}
