/* SPDX-License-Identifier: Apache-2.0 */
/* Creates, attaches and detaches schemas, and sends the attached one to the SDKs. */
#include "memphis_internal.h"

#include "thebes/station_schema.h"

/* ---- the schema of a station, as SDKs read it ---- */

static json_t *schema_update_new(struct slice name, const char *type, const struct catalogue_schema_version *v)
{
	return json_pack("{s:o,s:{s:I,s:o,s:o,s:o},s:s}", "schema_name", sdk_json_text(name), "active_version",
		"version_number", (json_int_t)v->number, "descriptor", sdk_json_base64(v->descriptor), "schema_content",
		sdk_json_text(v->text), "message_struct_name", sdk_json_text(v->message), "type", type);
}

json_t *sdk_schema_none(void) { return schema_update_new(SLICE_NULL, "", &(struct catalogue_schema_version) { 0 }); }

bool sdk_schema_attached(const struct tenant *t, struct slice station, struct station_schema *out)
{
	const struct station *s = sdk_partition_station(t, station, 1);
	return s && station_schema(s, out);
}

bool sdk_schema_yield(struct sdk_request *r, sdk_step *step)
{
	struct station_schema a;
	return sdk_schema_attached(r->tenant, buf_slice(&r->station), &a) && sdk_yield(r, step);
}

json_t *sdk_schema_update(const struct tenant *t, struct slice station)
{
	struct station_schema a;
	if (!sdk_schema_attached(t, station, &a)) return sdk_schema_none();
	sdk_text_charge(t->memphis, a.version->text.n + a.version->descriptor.n);
	return schema_update_new(a.schema->name, schema_type_name(a.schema->type), a.version);
}

/* ---- pushes: each node notifies its own clients ---- */

#define UPDATES_PREFIX "$memphis_schema_updates_"

struct schema_push { /* of one station */
	struct buf subject, body, body_for_python;
};

/* The pushes for the changes up to one moment. Sending them may take many turns. */
struct schema_round {
	struct map pushes;    /* of struct schema_push (owned) */
	struct buf receivers; /* `u64 client | u16 n | sid` for each subscription that gets a push */
	size_t sent_bytes;    /* of `receivers` */
	size_t flags_at;      /* in `pushes`. A producer has the flag before the schema that makes it reject messages */
	bool are_flags_sent;
};

static struct slice schema_push_key(const void *item)
{
	return buf_slice(&((const struct schema_push *)item)->subject);
}

static void schema_push_print(struct buf *body, json_t *update)
{
	bool is_attached = json_string_length(json_object_get(update, "schema_name")) > 0;
	sdk_json_append(body, json_pack("{s:i,s:o}", "UpdateType", is_attached ? 1 : 2, "init", update));
}

/* memphis-py compiles a pushed schema only if it is protobuf, and then fails on every message. So it gets a detach for
 * the other types, and the server alone checks its messages. */
static void schema_push_fill(struct buf *body, const struct tenant *t, struct slice station, bool is_python)
{
	struct station_schema a;
	bool is_hidden = is_python && sdk_schema_attached(t, station, &a) && a.schema->type != SCHEMA_PROTOBUF;
	schema_push_print(body, is_hidden ? sdk_schema_none() : sdk_schema_update(t, station));
}

/* A running producer reports invalid messages only if it was told to. Every node runs this, for its own clients. */
static void violations_flag_push(struct tenant *t, struct slice station)
{
	struct buf body = { 0 };
	sdk_json_append(&body, json_pack("{s:o,s:s,s:b}", "station_name", sdk_json_text(station), "type",
				       "schemaverse_to_dls", "update", sdk_station_keeps_violations(t, station)));
	const struct msg m = { .subject = SLICE("$memphis_sdk_clients_updates"),
		.payload = buf_slice(&body),
		.account = t->account,
		.flags = MSG_FROM_PEER,
		.audience = MSG_FOR_CLIENTS };
	sdk_text_charge(t->memphis, body.n * (1 + router_publish(&t->account->router, &m)));
	buf_deinit(&body);
}

static void schema_push_deliver(struct tenant *t, struct client *c, struct client_sub *cs)
{
	struct schema_push *push = map_get(&t->schema_round->pushes, cs->sub.subject);
	if (!push) return;
	bool is_python = slice_has_prefix(c->connect.lang, SLICE("python"));
	struct buf *body = is_python ? &push->body_for_python : &push->body;
	if (body->n == 0) schema_push_fill(body, t, slice_from(cs->sub.subject, strlen(UPDATES_PREFIX)), is_python);
	sdk_text_charge(t->memphis, body->n / 4); /* copying is cheaper than printing */
	const struct msg m = { .subject = buf_slice(&push->subject),
		.payload = buf_slice(body),
		.account = t->account,
		.audience = MSG_FOR_CLIENTS };
	(void)c->sink.ops->deliver(&c->sink, &cs->sub, &m);
}

static void schema_receivers_find(const struct tenant *t, struct buf *found)
{
	LIST_EACH (at, &t->memphis->parts.clients->open) {
		const struct client *c = CONTAINER_OF(at, struct client, link);
		const struct client_sub *cs;
		if (c->state != CLIENT_OPEN || c->session.account != t->account || slice_find(c->connect.name, ':') < 0)
			continue;
		for (size_t i = 0; (cs = map_next(&c->subs, &i)) != NULL;) {
			if (!map_get(&t->schema_pushes, cs->sub.subject)) continue;
			buf_append_le64(found, c->id);
			buf_append(found, &cs->sid_bytes, sizeof cs->sid_bytes);
			buf_append(found, cs->sid, cs->sid_bytes);
		}
	}
}

static void schema_pushes_free(struct map *pushes)
{
	struct schema_push *push;
	for (size_t i = 0; (push = map_next(pushes, &i)) != NULL;) {
		buf_deinit(&push->subject);
		buf_deinit(&push->body);
		buf_deinit(&push->body_for_python);
		mem_free(push);
	}
	map_deinit(pushes);
}

static void schema_round_begin(struct tenant *t)
{
	t->schema_round = NEW(struct schema_round);
	schema_receivers_find(t, &t->schema_round->receivers);
	t->schema_round->pushes = t->schema_pushes;
	map_init(&t->schema_pushes, t->memphis->seed, schema_push_key);
}

static void schema_round_end(struct tenant *t)
{
	schema_pushes_free(&t->schema_round->pushes);
	buf_deinit(&t->schema_round->receivers);
	mem_free(t->schema_round);
	t->schema_round = NULL;
}

void sdk_schema_pushes_clear(struct tenant *t)
{
	if (t->schema_round) schema_round_end(t);
	io_timer_stop(t->memphis->io, &t->schema_timer);
	schema_pushes_free(&t->schema_pushes);
	map_init(&t->schema_pushes, t->memphis->seed, schema_push_key);
}

/* A delivery may close any client, so each receiver is looked up again. */
static void schema_pushes_send(struct io_timer *timer)
{
	struct tenant *t = CONTAINER_OF(timer, struct tenant, schema_timer);
	struct memphis *m = t->memphis;
	if (!t->schema_round) schema_round_begin(t);
	struct schema_round *round = t->schema_round;
	while (!round->are_flags_sent && schema_texts_have_room(m->parts.stations, SCHEMA_TEXT_SDK)) {
		const struct schema_push *push = map_next(&round->pushes, &round->flags_at);
		if (push) violations_flag_push(t, slice_from(buf_slice(&push->subject), strlen(UPDATES_PREFIX)));
		round->are_flags_sent = !push;
	}
	while (round->are_flags_sent && round->sent_bytes < round->receivers.n &&
		schema_texts_have_room(m->parts.stations, SCHEMA_TEXT_SDK)) {
		const uint8_t *receiver = round->receivers.p + round->sent_bytes;
		uint16_t sid_bytes;
		memcpy(&sid_bytes, receiver + 8, sizeof sid_bytes);
		struct client *c = clients_find(m->parts.clients, le64_get(receiver));
		struct client_sub *cs =
			c && c->state == CLIENT_OPEN ? map_get(&c->subs, slice_of(receiver + 10, sid_bytes)) : NULL;
		if (cs) schema_push_deliver(t, c, cs);
		round->sent_bytes += 10 + (size_t)sid_bytes;
	}
	if (round->are_flags_sent && round->sent_bytes == round->receivers.n) schema_round_end(t);
	if (t->schema_round || t->schema_pushes.count) io_timer_start(m->io, timer, MILLIS(1));
}

void sdk_on_schema_changed(void *memphis, struct station *s)
{
	struct tenant *t = tenant_find(memphis, station_account(s));
	struct slice name = station_stream_name(s);
	if (!t || name.n < 3 || !slice_eq(slice_from(name, name.n - 2), SLICE("$1"))) return;
	struct schema_push *push = NEW(struct schema_push);
	buf_printf(&push->subject, UPDATES_PREFIX "%.*s", SLICE_FMT(slice_first(name, name.n - 2)));
	if (map_get(&t->schema_pushes, schema_push_key(push)) ||
		!router_has_topic(&t->account->router, schema_push_key(push))) {
		buf_deinit(&push->subject);
		mem_free(push);
		return;
	}
	map_put(&t->schema_pushes, push);
	t->schema_timer.fire = schema_pushes_send;
	io_timer_start(t->memphis->io, &t->schema_timer, 0);
}

/* ---- requests ---- */

bool sdk_schema_name(struct sdk_request *r, const char *key)
{
	struct buf internal = { 0 }, external = { 0 };
	bool is_valid = sdk_name(r, "Schema", sdk_text(r, r->body, key), &internal);
	station_name_external(&external, buf_slice(&internal), NULL);
	json_field_set(r->notes, "schema", json_string(buf_str(&external)));
	json_field_set(r->notes, "schema_token", json_string(buf_str(&internal)));
	buf_deinit(&internal);
	buf_deinit(&external);
	return is_valid;
}

const char *sdk_schema_mode(bool keeps_violations) { return keeps_violations ? "dead-letter" : "enforce"; }

void sdk_schema_answered(struct sdk_request *r, unsigned item, json_t *answer)
{
	(void)item;
	if (sdk_answer_is(answer, JS_SCHEMA_NOT_FOUND))
		sdk_fail(r, "Schema %s does not exist", sdk_text(r, r->notes, "schema"));
	else if (sdk_answer_is(answer, JS_STREAM_NOT_FOUND))
		sdk_station_missing(r);
	else
		(void)sdk_answer_check(r, answer);
}

/* SDKs attach at every start. That keeps the mode which an operator has chosen for the same schema. */
void sdk_schema_attach_to_station(struct sdk_request *r)
{
	struct station_schema now;
	const char *name = sdk_text(r, r->notes, "schema"), *mode = sdk_schema_mode(sdk_keeps_violations(r));
	if (sdk_schema_attached(r->tenant, buf_slice(&r->station), &now) && slice_eq_str(now.schema->name, name))
		mode = stream_schema_mode_names[now.mode];
	sdk_call(r, 0, json_pack("{s:s,s:s}", "schema", name, "mode", mode), sdk_schema_answered, "SCHEMA.ATTACH.%s",
		buf_str(&r->station));
}

void sdk_schema_attach(struct sdk_request *r)
{
	if (sdk_station_name(r, "station_name") && sdk_schema_name(r, "name")) sdk_schema_attach_to_station(r);
}

void sdk_schema_detach(struct sdk_request *r)
{
	if (sdk_station_name(r, "station_name"))
		sdk_call(r, 0, NULL, sdk_schema_answered, "SCHEMA.DETACH.%s", buf_str(&r->station));
}

void sdk_error_as_object(struct buf *out, struct slice error)
{
	sdk_json_append(out, json_pack("{s:o}", "error", sdk_json_text(error)));
}

static void schema_added(struct sdk_request *r, unsigned item, json_t *answer)
{
	(void)item;
	if (!sdk_answer_check(r, answer)) return;
	if (json_is_true(json_object_get(answer, "did_create")))
		sdk_error_as_object(&r->answer, SLICE_NULL);
	else /* SDKs take this for a success */
		sdk_fail(r, "%s already exists with the same schema content", sdk_text(r, r->notes, "schema"));
}

/* A further version is not active, so it need not be compatible. */
void sdk_schema_create(struct sdk_request *r)
{
	const char *type = sdk_text(r, r->body, "type");
	const char *message = sdk_text(r, r->body, "message_struct_name");
	(void)sdk_text(r, r->body, "schema_content"); /* checked here, and passed on without a copy */
	if (!sdk_schema_name(r, "name")) return;
	json_t *body = json_pack("{s:s,s:O*,s:s,s:b}", "schema_type", type, "content",
		js_json_get(r->body, "schema_content"), "message", message, "skip_compatibility", true);
	sdk_call(r, 0, body, schema_added, "SCHEMA.ADD.%s", sdk_text(r, r->notes, "schema_token"));
}
