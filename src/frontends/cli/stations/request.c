/* SPDX-License-Identifier: Apache-2.0 */
/* Runs operations, and sends requests about stations and groups. Where the server does not take one, this process runs the
 * same operation over its connection: with nats-server, and for a user whose allow list lacks the subject. */
#include "stations/stations.h"

#include <poll.h>

#include "thebes/auth_creator.h"
#include "thebes/hidden_streams.h"
#include "thebes/station_loss.h"
#include "thebes/stream/replicas.h"

json_t *station_body(const struct options *o)
{
	return json_pack("{s:o*,s:b}", "station", json_string(o->args[0]), "exact", option_is_given(o, "exact"));
}

/* The texts need not be UTF-8: the settings are checked later. */
static json_t *items_of_option(const char *text)
{
	json_t *items = json_array();
	for (struct slice list = slice_of_str(text), item; value_next_item(&list, &item);)
		(void)json_array_append_new(items, json_stringn_nocheck((const char *)item.p, item.n));
	return items;
}

static json_t *value_of_option(const struct option_value *v)
{
	switch (v->option->kind) {
	case FLAG: return json_true();
	case ITEMS: return items_of_option(v->text);
	case TEXT:
	case WORD: return json_string_nocheck(v->text);
	default: return strcmp(v->text, "auto") == 0 ? json_string(v->text) : json_integer((json_int_t)v->number);
	}
}

/* Sets s->problem if a flag is switched both on and off. */
static void settings_add_options(struct settings *s, const struct setting *table, const struct options *o)
{
	for (const struct setting *row = table; row->key; row++) {
		char opposite[64];
		const char *name = row->option + strlen("--");
		(void)snprintf(opposite, sizeof opposite, "no-%s", name);
		const bool is_on = option_is_given(o, name), is_off = option_is_given(o, opposite);
		if (is_on || is_off)
			json_field_set(
				s->given, row->key, is_on ? value_of_option(option_find(o, name)) : json_false());
		if (is_on && is_off && !s->problem.n)
			buf_printf(&s->problem, "give either --%s or --%s", name, opposite);
	}
}

struct settings settings_of_options(const struct options *o)
{
	struct settings s = { .given = json_object(), .are_options = true };
	settings_add_options(&s, station_settings, o);
	settings_add_options(&s, group_settings, o);
	if (option_is_given(o, "take-over")) json_field_set(s.given, "take_over", json_true());
	if (option_is_given(o, "queue")) json_field_set(s.given, "queue", json_true());
	if (option_is_given(o, "promote")) json_field_set(s.given, "promote", json_true());
	return s;
}

static json_t *call_exchange(
	struct nats_conn *conn, const struct options *o, struct operation_call *call, struct api_failure *f)
{
	const char *subject = buf_str(&call->subject);
	for (enum station_request r = 0; r < STATION_REQUEST_COUNT && strncmp(subject, "THEBES.", 7) == 0; r++)
		if (strcmp(subject + 7, station_request_subject(r)) == 0)
			return station_request(conn, o, r, json_incref(call->body), f);

	struct options patient = *o;
	patient.timeout_ns += call->wait_ns;
	if (!conn->info.thebes.n) (void)json_object_del(call->body, JS_EXPECTED_CONFIG);
	if (!conn->info.thebes.n) (void)json_object_del(call->body, JS_ACCEPT_LOSS);
	if (!conn->info.thebes.n) (void)json_object_del(call->body, JS_ADD_GROUP);
	if (!conn->info.thebes.n) (void)json_object_del(call->body, CREATOR_OF_COPY_KEY);
	return api_exchange(conn, &patient, json_incref(call->body), f, subject);
}

/* Returns the answer of the server, or an error whose "text" is the message of the connection. */
static json_t *call_send(struct nats_conn *conn, const struct options *o, struct operation_call *call)
{
	struct api_failure f;
	if (call->delay_ns) (void)poll(NULL, 0, (int)(call->delay_ns / NS_PER_MS));
	json_t *answer = call_exchange(conn, o, call, &f);
	if (f.code != API_DENIED && f.code != API_NO_REPLY && f.code != API_INVALID_REPLY) return answer;

	json_decref(answer);
	answer = station_error_new(f.code == API_DENIED ? JS_STATION_DENIED : JS_STATION_NO_ANSWER, "");
	json_field_set(json_object_get(answer, "error"), "text", json_string_nocheck(f.text));
	json_field_set(json_object_get(answer, "error"), "description", json_string_nocheck(f.text));
	if (f.code == API_DENIED) nats_conn_forget_error(conn);
	return answer;
}

json_t *operation_run(
	struct nats_conn *conn, const struct options *o, struct operation *op, operation_watch_fn *watch, void *arg)
{
	for (bool goes_on = true; goes_on && !operation_result(op);) {
		struct operation_call *call = operation_next(op);
		json_t *answer = call ? call_send(conn, o, call) : NULL;
		goes_on = !watch || watch(arg, answer);
		if (call) operation_answer(op, call, answer, clock_ns());
	}
	return operation_result(op);
}

/* Old versions of nats-server do not report their time, from which ages are computed. */
static bool answer_add_time(void *arg, json_t *answer)
{
	(void)arg;
	json_t *consumers = json_object_get(answer, "consumers");
	for (size_t i = 0; i <= json_array_size(consumers); i++) {
		json_t *info = i ? json_array_get(consumers, i - 1) : answer;
		if (json_get_field(info, "config") && !json_get_field(info, "ts"))
			json_field_set(info, "ts", json_time_new(reply_now_ns(info)));
	}
	return true;
}

void station_failure_of(struct nats_conn *conn, json_t *result, struct api_failure *f)
{
	json_t *error = json_object_get(result, "error");
	bool is_denied = reply_is_error(result, JS_STATION_DENIED);
	api_failure_of(f, error);
	if (is_denied) f->code = API_DENIED;
	if (reply_is_error(result, JS_STATION_NO_ANSWER)) f->code = API_NO_REPLY;
	if (json_get_field(error, "text")) {
		(void)snprintf(f->text, sizeof f->text, "%s", json_get_text(error, "text"));
	} else if (is_denied) {
		nats_conn_explain_refusal(conn, slice_of_str(json_get_text(error, "description")));
		(void)snprintf(f->text, sizeof f->text, "%s", conn->why);
		nats_conn_forget_error(conn);
	}
}

/* Puts the option before an error about its setting. */
static void failure_name_option(struct api_failure *f, const struct options *o)
{
	const struct setting *row = setting_lookup(f->field);
	if (!row || !option_is_given(o, row->option + strlen("--"))) return;
	struct buf text = {};
	buf_printf(&text, "%s: %s", row->option, f->text);
	(void)snprintf(f->text, sizeof f->text, "%s", buf_str(&text));
	buf_deinit(&text);
}

json_t *station_request_here(struct nats_conn *conn, const struct options *o, enum station_request request,
	json_t *body, struct api_failure *failure)
{
	(void)json_object_del(body, "clients"); /* needs a request that this server or user lacks too */
	if (!conn->info.thebes.n) (void)json_object_del(body, "partial");
	struct operation *op = station_operation_new(request, body);
	if (!conn->info.thebes.n) station_operation_set_nats_server(op);
	const bool shows_streams = request == REQUEST_STATION_INFO || request == REQUEST_STATION_LIST;
	json_t *result = json_incref(operation_run(conn, o, op, shows_streams ? NULL : answer_add_time, NULL));
	operation_free(op);
	station_failure_of(conn, result, failure);
	failure_name_option(failure, o);
	return result;
}

json_t *station_request(struct nats_conn *conn, const struct options *o, enum station_request request, json_t *body,
	struct api_failure *failure)
{
	char subject[64];
	if (!conn->info.thebes.n) return station_request_here(conn, o, request, body, failure);
	(void)snprintf(subject, sizeof subject, "THEBES.%s", station_request_subject(request));
	json_field_set(body, "timeout", json_integer((json_int_t)u64_min(o->timeout_ns, INT64_MAX)));
	conn->is_patient = true; /* the server limits the time of each call, not that of the request */
	json_t *result = api_exchange(conn, o, json_incref(body), failure, subject);
	conn->is_patient = false;
	/* An import, a leaf connection or a node without JetStream refuses with this type, and may still pass the calls. */
	if (failure->code == API_DENIED || json_field_is(result, "type", "io.nats.jetstream.api.v1.system_response")) {
		json_decref(result);
		return station_request_here(conn, o, request, body, failure);
	}
	json_decref(body);
	if (!result) return json_object();
	station_failure_of(conn, result, failure);
	failure_name_option(failure, o);
	return result;
}

json_t *station_request_pages(struct nats_conn *conn, const struct options *o, enum station_request request,
	json_t *body, list_entry_fn *take, void *arg, struct api_failure *failure)
{
	json_t *result = NULL;
	size_t count = 0;
	json_field_set(body, "offset", json_integer(0));
	do {
		(void)json_object_set(body, "cursor", json_object_get(result, "next"));
		json_t *page = station_request(conn, o, request, json_copy(body), failure);
		json_t *entries = failure->code ? NULL : json_object_get(page, station_list_key(request));
		for (size_t i = 0; i < json_array_size(entries); i++, count++) take(arg, json_array_get(entries, i));
		(void)json_object_del(page, station_list_key(request));
		station_list_carry(page, result);
		json_decref(result);
		result = page;
	} while (!failure->code && json_get_field(result, "next"));

	if (count) (void)json_object_del(result, HIDDEN_STREAMS_KEY); /* an empty page is no empty list */
	json_decref(body);
	return result;
}
