/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the stored work with an owner, for the doctor and for USER.WORK (src/features/accounts/user_work.c). */
#include "owned_work.h"

#include "report.h"
#include "thebes/alert.h"
#include "thebes/consumer_message.h"
#include "thebes/consumer_status.h"
#include "thebes/flow.h"
#include "thebes/js_json.h"
#include "thebes/js_reply.h"
#include "thebes/mirror.h"
#include "thebes/objects.h"
#include "thebes/recurring.h"
#include "thebes/region.h"
#include "thebes/stream/sources.h"

enum { REPORTED_WORK_MAX = 500 }; /* of one node */

const char *work_kind_name(enum work_kind kind)
{
	static const char *const names[] = { [WORK_RECURRING_JOB] = "recurring job",
		[WORK_MIRROR] = "mirror",
		[WORK_SOURCE] = "source",
		[WORK_PUSH_CONSUMER] = "push consumer",
		[WORK_FLOW] = "flow",
		[WORK_ALERT] = "alert",
		[WORK_REGION] = "region" };
	return names[kind];
}

/* Returns true if the stream is a partition. */
static bool stream_print_station(struct buf *to, struct slice stream)
{
	const size_t start = to->n;
	unsigned partition;
	station_name_external(to, stream, &partition);
	if (partition) return true;
	to->n = start;
	buf_append_slice(to, stream);
	return false;
}

void owned_work_describe(struct buf *to, const struct owned_work *work)
{
	struct buf station = { 0 };
	if (work->kind == WORK_REGION) {
		buf_append_str(to, "the copying between regions");
		return;
	}

	buf_printf(to, "%s %s%.*s", work_kind_name(work->kind), work->kind == WORK_MIRROR ? "of " : "",
		SLICE_FMT(work->name));
	if (work->station) {
		const bool is_station = stream_print_station(&station, station_stream_name(work->station));
		buf_printf(to, " in %s %s", is_station ? "station" : "stream", buf_str(&station));
	}
	buf_deinit(&station);
}

/* ---- the work of a stream ---- */

struct work_visit {
	struct owned_work work;
	owned_work_fn *each;
	void *arg;
};

static void work_visit_recurring(void *arg, const char *name, struct slice owner, enum owner_state state)
{
	struct work_visit *v = arg;
	struct owned_work work = v->work;
	work.kind = WORK_RECURRING_JOB;
	work.name = slice_of_str(name);
	work.owner = owner;
	work.state = state;
	work.is_idle = stream_config(station_stream(work.station))->stages.pauses_schedules;
	v->each(v->arg, &work);
}

static void work_visit_sources(const struct work_visit *v)
{
	const struct stream_config *c = stream_catalogue_config(station_stream(v->work.station));
	struct owned_work work = v->work;
	struct buf origin = { 0 };
	for (const struct stream_source *s = c->sources; s < c->sources + c->source_count; s++, buf_clear(&origin)) {
		if (!s->owner) continue;
		(void)stream_print_station(&origin, slice_of_str(s->name));
		work.kind = c->is_mirror ? WORK_MIRROR : WORK_SOURCE;
		work.name = buf_slice(&origin);
		work.owner = slice_of_str(s->owner);
		work.state = source_owner_state(station_account(work.station), s);
		v->each(v->arg, &work);
	}
	buf_deinit(&origin);
}

static void work_visit_consumers(const struct work_visit *v, const struct consumers *consumers)
{
	struct owned_work work = v->work;
	const struct consumer *c;
	for (uint64_t cursor = 0; (c = consumers_next(consumers, &cursor)) != NULL;) {
		bool is_suspended;
		work.owner = consumer_push_owner(c, &is_suspended);
		if (work.owner.n == 0 || !consumer_is_durable(c)) continue;
		work.kind = WORK_PUSH_CONSUMER;
		work.name = consumer_name(c);
		work.state = !is_suspended                                                  ? OWNER_HAS_RIGHTS
			     : auth_owner_exists(station_account(work.station), work.owner) ? OWNER_DENIED
											    : OWNER_GONE;
		v->each(v->arg, &work);
	}
}

void owned_work_of_station(struct station *s, owned_work_fn *each, void *arg)
{
	struct work_visit v = { { .account = station_account(s)->name, .station = s }, each, arg };
	if (!stream_is_leader(station_stream(s)) || station_is_restoring(s)) return;
	if (stream_config(station_stream(s))->frozen_settings) return;
	recurring_each_owner(s, work_visit_recurring, &v);
	work_visit_sources(&v);
	work_visit_consumers(&v, station_consumers(s));
}

/* ---- objects ---- */

static void work_visit_object(const struct monitor *m, const struct object *o, const struct work_visit *v)
{
	struct flows *flows = flows_of_api(m->store.api);
	struct account *account = auth_account(m->auth, o->account);
	if (!flows || !account || !account->is_configured) return;

	json_t *fields = js_json_load_reply(o->json);
	struct owned_work work = v->work;
	work.account = o->account;
	work.name = o->name;
	work.owner = o->changed_by;
	work.is_idle = json_get_flag(fields, "paused") || flows_have_on_standby(flows, o);
	work.has_run_as = json_get_field(fields, "run_as") != NULL;
	if (work.kind == WORK_FLOW)
		work.state = flow_owner_state(flows, o, &(struct js_error) { 0 });
	else if (work.kind == WORK_REGION && auth_user_is_management(account, o->changed_by))
		work.state = OWNER_HAS_RIGHTS; /* its owner is a name, without an id */
	else
		work.state = auth_owner_exists(account, o->changed_by) ? OWNER_HAS_RIGHTS : OWNER_GONE;
	json_decref(fields);
	v->each(v->arg, &work);
}

void owned_work_of_objects(const struct monitor *m, struct slice account, owned_work_fn *each, void *arg)
{
	static const struct {
		const char *name;
		enum work_kind kind;
	} kinds[] = { { FLOW_KIND, WORK_FLOW }, { ALERT_KIND, WORK_ALERT }, { REGION_KIND, WORK_REGION } };
	if (!m->store.api || !catalogue_is_leader(m->store.catalogue)) return;
	for (size_t k = 0; k < COUNT_OF(kinds); k++) {
		const struct work_visit v = { { .kind = kinds[k].kind }, each, arg };
		size_t count;
		const struct object **objects =
			objects_list(m->store.catalogue, slice_of_str(kinds[k].name), account, &count);
		for (size_t i = 0; i < count; i++) work_visit_object(m, objects[i], &v);
		mem_free(objects);
	}
}

/* ---- the report ---- */

struct work_report {
	struct slice user;
	json_t *rows;
	bool is_partial;
};

static void work_row_add_connectors(json_t *row, const struct monitor *m, struct slice account)
{
	const struct object *o =
		object_find(m->store.catalogue, SLICE(FLOW_KIND), account, json_get_slice(row, "name"));
	struct buf names = { 0 };
	flow_connectors_print(&names, o);
	if (names.n)
		json_field_set(row, "text",
			json_sprintf("%s, with connector %s", json_get_text(row, "text"), buf_str(&names)));
	buf_deinit(&names);
}

static void work_report_add(void *arg, const struct owned_work *work)
{
	struct work_report *r = arg;
	struct buf text = { 0 };
	const bool is_by_id = principal_has_id(r->user) && work->kind != WORK_REGION;
	if (is_by_id ? !slice_eq(work->owner, r->user)
		     : !slice_eq(principal_name(work->owner), principal_name(r->user)))
		return;
	r->is_partial |= json_array_size(r->rows) == REPORTED_WORK_MAX;
	if (json_array_size(r->rows) == REPORTED_WORK_MAX) return;

	json_t *row = json_pack("{s:s}", "kind", work_kind_name(work->kind));
	put_text(row, "name", work->name);
	if (work->station) {
		(void)stream_print_station(&text, station_stream_name(work->station));
		put_text(row, "station", buf_slice(&text));
		buf_clear(&text);
	}
	owned_work_describe(&text, work);
	put_text(row, "text", buf_slice(&text));
	json_field_set(row, "lacks_rights", json_boolean(work->state != OWNER_HAS_RIGHTS));
	(void)json_array_append_new(r->rows, row);
	buf_deinit(&text);
}

/* Has the parameters "account" and "user". */
json_t *report_owned_work(const struct monitor *m, const json_t *params, struct report *out)
{
	const struct slice account = json_get_slice(params, "account");
	struct work_report r = { .user = json_get_slice(params, "user"), .rows = json_array() };
	struct station *s;
	(void)out;
	if (account.n) owned_work_of_objects(m, account, work_report_add, &r);
	for (size_t i = 0; i < json_array_size(r.rows); i++)
		if (json_field_is(json_array_get(r.rows, i), "kind", work_kind_name(WORK_FLOW)))
			work_row_add_connectors(json_array_get(r.rows, i), m, account);

	for (size_t at = 0; m->store.api && (s = map_next(&m->store.stations->by_name, &at)) != NULL;) {
		if (!slice_eq(station_account(s)->name, account)) continue;
		const struct relay *relay = m->store.stations->relay;
		r.is_partial |= relay && !relay_leader(relay, station_group(s));
		owned_work_of_station(s, work_report_add, &r);
	}
	return json_pack("{s:o,s:b}", "work", r.rows, "partial", r.is_partial);
}
