/* SPDX-License-Identifier: Apache-2.0 */
/* Checks what a user may do with a flow, by the requests and publishes that the user's own program would need. A running
 * flow makes the same checks for each batch. */
#include "flow_internal.h"

#include "thebes/auth_principal.h"
#include "thebes/auth_requests.h"
#include "thebes/auth_sender.h"
#include "thebes/auth_viewer.h"
#include "thebes/internal_streams.h"
#include "thebes/station_messages.h"
#include "thebes/stored_user.h"
#include "thebes/wire.h"

bool flow_subject_print(struct buf *to, const struct station *s)
{
	const struct stream_config *c = station_listed_config(s);
	return c->subject_count > 0 && partition_subject_print(to, c->name, c->subjects[0]);
}

static void denial_print(struct buf *why, struct local_client *client, struct slice subject)
{
	buf_printf(why, "user %.*s ", SLICE_FMT(auth_session_name(&client->session)));
	local_denial_print(why, client, subject);
}

bool flow_may_publish(struct local_client *client, struct slice subject, struct buf *why)
{
	if (local_may_publish(client, subject)) return true;
	denial_print(why, client, subject);
	return false;
}

struct access_check {
	const struct flows *flows;
	struct local_client *client;
	struct slice name;
	struct buf group;
	enum flow_access access;
	bool is_test;  /* FLOW_TEST, for which `access` is FLOW_SAVE */
	bool is_owner; /* the flow runs as this user */
	struct js_error *error;
};

static bool access_deny(const struct access_check *a, struct slice subject)
{
	struct buf why = { 0 };
	denial_print(&why, a->client, subject);
	(void)js_error_set(a->error, JS_STATION_DENIED, "%s", buf_str(&why));
	buf_deinit(&why);
	return false;
}

static bool access_may_read(const struct access_check *a, struct slice stream)
{
	const struct auth_session *user = &a->client->session;
	if (a->access == FLOW_SEE && auth_is_viewer(user) && auth_may_list_groups(user, stream)) return true;
	struct buf denied = { 0 };
	bool may = !subject_is_valid(stream) || !subject_is_literal(stream) ||
		   pump_may_read(a->client, stream, buf_slice(&a->group), &denied) ||
		   access_deny(a, buf_slice(&denied));
	buf_deinit(&denied);
	return may;
}

/* The user who saves a flow is checked for each message. Another one might stop messages to targets that it may not write. */
static bool access_may_write_anywhere(const struct access_check *a)
{
	return a->access == FLOW_SAVE || !a->client->session.permissions ||
	       js_error_set(a->error, JS_STATION_DENIED,
		       "user %.*s is not allowed to control the flow %.*s, which has a computed target and runs as "
		       "another "
		       "user",
		       SLICE_FMT(auth_session_name(&a->client->session)), SLICE_FMT(a->name));
}

static bool access_may_write(const struct access_check *a, struct slice stream, const struct flow_template *subject)
{
	const struct station *s = stations_find(a->flows->stations, a->client->account->name, stream);
	struct buf text = { 0 };
	bool may = true;
	if (subject && subject->value_count) return access_may_write_anywhere(a);
	if (subject)
		buf_append_slice(&text, subject->literals[0]);
	else if (!s)
		buf_printf(&text, "%.*s.final", SLICE_FMT(stream));
	else if (!flow_subject_print(&text, s))
		may = a->access != FLOW_SAVE ? access_may_write_anywhere(a)
					     : js_error_set(a->error, JS_FLOW_INVALID,
						       "stream %.*s has no subject without wildcards: give a subject",
						       SLICE_FMT(stream));
	struct slice wanted = buf_slice(&text);
	if (wanted.n && subject_is_valid(wanted) && subject_is_literal(wanted))
		may = local_may_publish(a->client, wanted) || access_deny(a, wanted);
	if (may && subject && s && a->access == FLOW_SAVE && !stream_config_overlaps(station_listed_config(s), wanted))
		may = js_error_set(a->error, JS_FLOW_INVALID, "stream %.*s does not have the subject %.*s",
			SLICE_FMT(stream), SLICE_FMT(wanted));
	buf_deinit(&text);
	return may;
}

/* Returns false if no flow could ever read the stream, or write to it. */
static bool access_check_stream(const struct access_check *a, struct slice stream, bool is_source)
{
	const struct station *s = stations_find(a->flows->stations, a->client->account->name, stream);
	if (!s || a->access != FLOW_SAVE) return true;
	if (station_is_internal(s))
		return js_error_set(a->error, JS_FLOW_INVALID, "stream %.*s belongs to the server", SLICE_FMT(stream));
	return is_source || a->is_test || !station_listed_config(s)->sealed ||
	       js_error_set(
		       a->error, JS_FLOW_INVALID, "stream %.*s is sealed, and takes no messages", SLICE_FMT(stream));
}

/* A station that does not exist is judged by its first partition, so the answer shows it only to those with the right. */
static bool access_check_station(
	const struct access_check *a, struct slice name, bool is_source, const struct flow_template *subject)
{
	const struct flow_layout layout = flow_layout_of(a->flows->stations, a->client->account->name, name);
	struct buf stream = { 0 };
	bool may = true;
	for (unsigned i = 0; may && i < u64_max(layout.partitions, 1); i++, buf_clear(&stream)) {
		flow_stream_print(&stream, name, layout, i);
		may = is_source ? access_may_read(a, buf_slice(&stream))
				: access_may_write(a, buf_slice(&stream), subject);
		may = may && access_check_stream(a, buf_slice(&stream), is_source);
	}
	buf_deinit(&stream);
	if (may && a->access == FLOW_SAVE && subject && layout.partitions > 1)
		return js_error_set(a->error, JS_FLOW_INVALID, "subject is for a target with a single partition");
	return may && (layout.partitions || a->access != FLOW_SAVE || (a->is_test && !is_source) ||
			      js_error_set(a->error, JS_STATION_NOT_FOUND, "%.*s", SLICE_FMT(name)));
}

/* A management user also controls a flow whose function or connector is gone. */
static bool access_check_port(const struct access_check *a, struct flow_port_owner *o)
{
	port_bind(o, a->client, a->name);
	o->port.is_being_saved = a->access == FLOW_SAVE && !a->is_test;
	return (a->access != FLOW_SAVE && auth_session_is_management(&a->client->session)) || port_check(o, a->error);
}

static bool access_check_inbox_name(const struct access_check *a)
{
	const struct station *s = stations_find(a->flows->stations, a->client->account->name, buf_slice(&a->group));
	return a->access != FLOW_SAVE || !s || station_is_inbox(s) ||
	       js_error_set(a->error, JS_FLOW_INVALID, "the stream %.*s has the name of its inbox: choose another name",
		       SLICE_FMT(buf_slice(&a->group)));
}

static bool access_check_place(
	const struct access_check *a, const struct flow_place *p, bool is_source, const struct flow_template *subject)
{
	struct flow_port_owner connector = { 0 };
	if (!p->text.n) return true;
	if (p->name.value_count && !p->connector.n) return access_may_write_anywhere(a);
	if (!p->connector.n) return access_check_station(a, p->text, is_source, subject);
	port_init_connector(&connector, a->flows, p, is_source);
	return access_check_port(a, &connector) && (!is_source || access_check_inbox_name(a));
}

static bool access_check_definition(const struct access_check *a, const struct flow_definition *d)
{
	struct flow_port_owner step = { 0 };
	if (auth_acts_for_unknown(&a->client->session))
		return js_error_set(a->error, JS_STATION_DENIED,
			"over a link, flows need a user of Thebes who may publish to every subject");
	for (size_t i = 0; i < d->from_count; i++)
		if (!access_check_place(a, &d->from[i], true, NULL) ||
			(a->access == FLOW_SAVE && !source_claim_check(a->flows, a->client->account->name, a->name,
							   d->fields, &d->from[i], false, a->error)))
			return false;
	if (a->access == FLOW_SEE || (a->access == FLOW_RUN && a->is_owner)) return true;
	if (d->aggregation.aggregate && !access_check_inbox_name(a)) return false;
	if (!flow_buckets_check(d, a->client, a->error)) return false;
	port_init_step(&step, a->flows, d);
	return access_check_place(a, &d->to, false, d->has_subject ? &d->subject : NULL) &&
	       access_check_place(a, &d->otherwise, false, NULL) && access_check_port(a, &step);
}

static bool access_check_fields(struct access_check a, const json_t *fields)
{
	struct flow_definition d;
	a.is_test = a.access == FLOW_TEST;
	if (a.is_test) a.access = FLOW_SAVE;
	buf_printf(&a.group, FLOW_PREFIX "%.*s", SLICE_FMT(a.name));
	bool is_allowed = flow_definition_init(&d, fields, a.error) && access_check_definition(&a, &d);
	flow_definition_deinit(&d);
	buf_deinit(&a.group);
	return is_allowed;
}

bool flow_allows(struct flows *flows, struct local_client *client, struct slice name, const json_t *fields,
	enum flow_access access, struct js_error *e)
{
	return access_check_fields(
		(struct access_check) { .flows = flows, .client = client, .name = name, .access = access, .error = e },
		fields);
}

bool flow_object_allows(struct flows *flows, struct local_client *client, const struct object *object,
	enum flow_access access, struct js_error *e)
{
	const struct access_check a = { .flows = flows,
		.client = client,
		.name = object->name,
		.access = access,
		.is_owner = object->changed_by.n && client->session.remote <= AUTH_REMOTE_MANAGEMENT &&
			    principal_is_owner(auth_session_principal(&client->session), object->changed_by),
		.error = e };
	json_t *fields = flow_object_fields(object);
	bool is_allowed = access_check_fields(a, fields);
	json_decref(fields);
	return is_allowed;
}

bool flow_inboxes_are_filtered(const struct auth_session *session)
{
	if (!session || auth_session_is_management(session)) return false;
	return !session->permissions || auth_has_station_rights(session);
}

bool flow_inbox_is_hidden(struct flows *flows, const struct auth_session *session, const struct station *s)
{
	if (!flow_inboxes_are_filtered(session) || !station_is_inbox(s)) return false;
	if (!flows) return true;
	const struct slice name = slice_from(station_stream_name(s), strlen(INBOX_NAME_PREFIX));
	const struct object *o = object_find(flows->catalogue, SLICE(FLOW_KIND), station_account(s)->name, name);
	if (!o || !flow_inbox_is_of(s, o)) return true;
	struct local_client client = { 0 };
	struct js_error ignored;
	local_open(&client, flows->stations->locals, session);
	const bool may_see = flow_object_allows(flows, &client, o, FLOW_SEE, &ignored);
	local_close(&client);
	return !may_see;
}
