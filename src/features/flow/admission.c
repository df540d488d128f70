/* SPDX-License-Identifier: Apache-2.0 */
/* A flow that cannot get its inbox or its groups would be stored, and then wait. So that is checked first. Only the
 * leader of a partition has its groups, so each is asked. If one does not answer, the flow is stored all the same. */
#include "flow_internal.h"

#include "thebes/auto_replicas.h"
#include "thebes/js_json.h"
#include "thebes/js_reply.h"
#include "thebes/json_writer.h"
#include "thebes/membership.h"

#define ADMISSION_NS MILLIS(1500)
enum { ADMISSION_CALLS_MAX = 32 };

/* ---- the inbox ---- */

static bool inbox_config_fits(
	struct flows *flows, const struct account *account, const struct stream_config *c, struct js_error *e)
{
	const char *other =
		stations_overlap(flows->stations, account->name, slice_of_str(c->subjects[0]), slice_of_str(c->name));
	if (other) return js_error_set(e, JS_STREAM_CONFIG, "stream %s stores its subjects %s", other, c->subjects[0]);
	other = stations_similar_name(flows->stations, account->name, c);
	if (other) return js_error_set(e, JS_STREAM_CONFIG, "its name is too similar to that of stream %s", other);
	const struct place_request place = { .account = account->name, .config = c };
	return stations_may_have(flows->stations, account, c, true, 0, 0, e) &&
	       (!flows->membership || membership_place(flows->membership, &place, e));
}

/* The reconciler is about to remove it, which may make room. */
static bool account_has_orphaned_inbox(const struct flows *flows, const struct account *account)
{
	const struct station *s;
	for (size_t at = 0; (s = map_next(&flows->stations->by_name, &at)) != NULL;)
		if (station_account(s) == account && station_is_orphaned_inbox(flows, s)) return true;
	return false;
}

/* A station and the stream of one of its partitions have different names, so this compares their streams. */
bool flow_target_is_source(const struct flows *flows, struct slice account, const json_t *fields, struct slice name)
{
	struct buf sources = { 0 }, targets = { 0 };
	struct slice source, target;
	bool is_source = false;
	flow_sources_print(&sources, flows->stations, account, fields, NULL);
	if (name.n) flow_source_print(&targets, flows->stations, account, name);
	for (struct slice rest = buf_slice(&targets); rest.n && !is_source && flow_names_next(&rest, &target);)
		for (struct slice others = buf_slice(&sources); others.n && flow_names_next(&others, &source);)
			is_source |= slice_eq(source, target);
	buf_deinit(&sources);
	buf_deinit(&targets);
	return is_source;
}

/* A message for `else` is not edited, so the condition would send it there again. */
bool flow_avoids_loop(const struct flows *flows, struct slice account, const json_t *fields, struct js_error *e)
{
	if (!json_object_get(fields, "where") &&
		flow_target_is_source(flows, account, fields, json_get_slice(fields, "to")))
		return js_error_set(e, JS_FLOW_INVALID,
			"its target is also its source, so it would copy each message %d times: choose another "
			"target, or leave the outputs out with where",
			FLOW_HOPS_MAX);
	return !flow_target_is_source(flows, account, fields, json_get_slice(fields, "else")) ||
	       js_error_set(e, JS_FLOW_INVALID,
		       "else is also its source, so it would copy each unmatched message %d times", FLOW_HOPS_MAX);
}

bool flow_inbox_fits(
	struct flows *flows, const struct account *account, struct slice name, const json_t *fields, struct js_error *e)
{
	struct buf inbox = { 0 }, body = { 0 };
	struct stream_config config;
	struct js_error why;
	buf_printf(&inbox, FLOW_PREFIX "%.*s", SLICE_FMT(name));
	bool fits = !flow_needs_inbox(flows, account->name, fields) ||
		    stations_find_any(flows->stations, account->name, buf_slice(&inbox)) ||
		    account_has_orphaned_inbox(flows, account);
	if (!fits) {
		const int64_t window_ns = stations_limits(flows->stations, account)->duplicate_window_ns;
		inbox_config_print(&body, buf_slice(&inbox), SLICE(INBOX_DESCRIPTION),
			inbox_replicas_min(flows, account->name, fields));
		if (stream_config_request(&config, buf_slice(&body), window_ns, &why)) {
			config.num_replicas = auto_replicas_choose(flows->membership, account,
				(struct place_request) { .account = account->name, .config = &config });
			fits = inbox_config_fits(flows, account, &config, &why);
			stream_config_deinit(&config);
		}
	}
	if (!fits)
		(void)js_error_set(e, JS_FLOW_INVALID, "its inbox %s cannot be created: %s", buf_str(&inbox), why.text);
	buf_deinit(&inbox);
	buf_deinit(&body);
	return fits;
}

/* ---- the groups: on the leader of a partition ---- */

void flow_admission_answer(struct buf *b, const struct flows *flows, struct local_client *client, struct station *s,
	struct slice name, struct flow_start start)
{
	struct buf group = { 0 }, denied = { 0 };
	struct js_error e;
	buf_printf(&group, FLOW_PREFIX "%.*s", SLICE_FMT(name));
	struct pump_options options = { .consumer = buf_slice(&group) };
	flow_start_apply(&options, start, s);
	if (pump_may_read(client, station_stream_name(s), options.consumer, &denied) &&
		!pump_could_open(flows->tasks, flows->catalogue, s, &options, &e))
		json_put_str(b, "refusal", e.text);
	buf_deinit(&group);
	buf_deinit(&denied);
}

/* ---- the groups: on the leader of the catalogue ---- */

struct admission_call {
	struct local_call call;
	struct flow_admission *admission; /* borrowed */
	struct slice stream;              /* into `streams` */
};

struct flow_admission {
	struct flows *flows; /* borrowed, like the next two */
	struct local_client *client;
	struct js_error *refusal;
	struct io_timer *done;
	struct buf name, body, streams;
	struct slice unasked; /* of `streams` */
	uint64_t deadline_ns;
	unsigned in_flight;
	struct admission_call calls[ADMISSION_CALLS_MAX];
};

static void admission_on_answer(struct local_call *call, enum err result, const struct local_msg *answer);

/* A copy of another region gets the flow's group from there. */
static void admission_ask_next(struct admission_call *c)
{
	struct flow_admission *a = c->admission;
	const uint64_t now_ns = io_now_ns(a->flows->stations->io);
	struct buf subject = { 0 };
	bool is_sent = false;
	while (!is_sent && a->refusal->id == JS_OK && now_ns < a->deadline_ns &&
		flow_names_next(&a->unasked, &c->stream)) {
		const struct station *s = stations_find(a->flows->stations, a->client->account->name, c->stream);
		if (!s || station_listed_config(s)->frozen_settings) continue;
		buf_clear(&subject);
		buf_printf(&subject, "$JS.API.THEBES.FLOW.STATUS.%.*s.%s", SLICE_FMT(c->stream), buf_str(&a->name));
		c->call = (struct local_call) { .done = admission_on_answer, .timeout_ns = a->deadline_ns - now_ns };
		const struct local_msg m = { .subject = buf_slice(&subject), .payload = buf_slice(&a->body) };
		is_sent = local_request(a->client, &c->call, &m) == OK;
	}
	a->in_flight += is_sent;
	buf_deinit(&subject);
}

static void admission_on_answer(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct admission_call *c = CONTAINER_OF(call, struct admission_call, call);
	struct flow_admission *a = c->admission;
	json_t *root = result == OK ? js_json_load_reply(answer->payload) : NULL;
	if (json_get_field(root, "refusal") && a->refusal->id == JS_OK)
		(void)js_error_set(a->refusal, JS_FLOW_INVALID, "its group cannot be created on %.*s: %s",
			SLICE_FMT(c->stream), json_get_text(root, "refusal"));
	json_decref(root);
	a->in_flight--;
	admission_ask_next(c);
	if (a->in_flight == 0) io_timer_start(a->flows->stations->io, a->done, 0);
}

static void admission_print_body(struct buf *b, const json_t *fields)
{
	struct flow_definition d;
	json_begin(b);
	json_put_bool(b, "trial", true);
	if (flow_definition_init(&d, fields, &(struct js_error) { 0 })) {
		json_put_u64(b, "start_seq", d.start_seq);
		if (d.start_ns) json_put_time(b, "start_time", d.start_ns);
		if (d.since_ns) json_put_time(b, "since", d.since_ns);
	}
	json_end_object(b);
	flow_definition_deinit(&d);
}

struct flow_admission *flow_admission_new(struct flows *flows, struct local_client *client, struct slice name,
	const json_t *fields, struct js_error *refusal, struct io_timer *done)
{
	struct flow_admission *a = NEW(struct flow_admission);
	const json_t *from = json_object_get(fields, "from");
	*a = (struct flow_admission) { .flows = flows,
		.client = client,
		.refusal = refusal,
		.done = done,
		.deadline_ns = io_now_ns(flows->stations->io) + ADMISSION_NS };
	buf_append_slice(&a->name, name);
	admission_print_body(&a->body, fields);
	for (size_t i = 0; i < json_array_size(from); i++)
		flow_source_print(
			&a->streams, flows->stations, client->account->name, json_slice(json_array_get(from, i)));
	a->unasked = buf_slice(&a->streams);
	for (struct admission_call *c = a->calls; c < a->calls + ADMISSION_CALLS_MAX; c++) {
		c->admission = a;
		admission_ask_next(c);
	}
	if (a->in_flight == 0) io_timer_start(flows->stations->io, done, 0);
	return a;
}

void flow_admission_free(struct flow_admission *a)
{
	if (!a) return;
	buf_deinit(&a->name);
	buf_deinit(&a->body);
	buf_deinit(&a->streams);
	mem_free(a);
}
