/* SPDX-License-Identifier: Apache-2.0 */
/* The routes of Memphis's REST gateway (docs/use/memphis.md). Unlike that one, they answer 200 only for stored messages. */
#include "messages/consume.h"
#include "messages/produce.h"

#include "thebes/base/header_names.h"
#include "thebes/station_schema.h"

#define GATEWAY_NAME "rest-gateway"

enum { TOKEN_MINUTES = 15, REFRESH_TOKEN_MINUTES = 300 };
enum { BATCH_SIZE = 10, BATCH_SIZE_MAX = 5000, BATCH_WAIT_MS = 5000 };

void rest_gateway_status(struct web_call *c) { web_reply_text(c, 200, SLICE("{\"status\":\"ok\"}")); }

/* Reads the body as Go's decoder does. The texts point into c->json. Returns false if it has ended the call. */
static bool gateway_read_body(struct web_call *c, const struct js_param *params, size_t count)
{
	struct js_error e;
	c->json = js_json_load(c->body, &e);
	if (c->json && js_json_params(c->json, params, count, &e)) return true;
	web_fail(c, 400, "%s", e.text);
	return false;
}

/* ---- tokens ---- */

struct token_lives {
	uint64_t minutes, refresh_minutes; /* 0: the default */
};

static void gateway_token_print(struct web_call *c, struct buf *to, enum web_token_kind kind, uint64_t minutes)
{
	struct buf token = { 0 };
	uint64_t life_ns =
		web_token_print(c, &token, kind, SECONDS(60 * u64_min(minutes, WEB_TOKEN_LIFE_NS_MAX / SECONDS(60))));
	json_put_text(to, kind == WEB_TOKEN_ACCESS ? "jwt" : "jwt_refresh_token", buf_slice(&token));
	json_put_u64(to, kind == WEB_TOKEN_ACCESS ? "expires_in" : "refresh_token_expires_in", life_ns / NS_PER_MS);
	buf_deinit(&token);
}

static void tokens_answer(struct web_call *c)
{
	const struct token_lives *lives = c->state;
	struct buf answer = { 0 };
	json_begin(&answer);
	gateway_token_print(c, &answer, WEB_TOKEN_ACCESS, lives->minutes ? lives->minutes : TOKEN_MINUTES);
	gateway_token_print(
		c, &answer, WEB_TOKEN_REFRESH, lives->refresh_minutes ? lives->refresh_minutes : REFRESH_TOKEN_MINUTES);
	json_end_object(&answer);
	web_reply_text(c, 200, buf_slice(&answer));
	buf_deinit(&answer);
}

/* The user is named as by an SDK: `ann$2` for the account id 2. Only with memphis.enabled is `ann$1` also `ann`. */
void rest_gateway_authenticate(struct web_call *c)
{
	struct token_lives *lives = web_state(c, sizeof *lives, NULL);
	struct slice user = SLICE_NULL, password = SLICE_NULL, token = SLICE_NULL;
	uint64_t account_id = web_number(c, "accountId");
	const struct js_param params[] = { { "username", JS_TEXT, &user }, { "password", JS_TEXT, &password },
		{ "connection_token", JS_TEXT, &token }, { "account_id", JS_U64, &account_id },
		{ "token_expiry_in_minutes", JS_OFFSET, &lives->minutes },
		{ "refresh_token_expiry_in_minutes", JS_OFFSET, &lives->refresh_minutes } };
	if (!gateway_read_body(c, params, COUNT_OF(params))) return;
	if (user.n == 0) {
		web_fail(c, 400, "username is required");
		return;
	}
	struct buf name = { 0 };
	buf_append_slice(&name, user);
	if (slice_find(user, '$') < 0 && (account_id > 1 || c->parts->conf->memphis.enabled))
		buf_printf(&name, "$%llu", (unsigned long long)u64_max(account_id, 1));
	web_log_in(c, buf_slice(&name), password.n ? password : token, tokens_answer);
	buf_deinit(&name);
}

void rest_gateway_refresh(struct web_call *c)
{
	struct token_lives *lives = web_state(c, sizeof *lives, NULL);
	struct slice token = SLICE_NULL;
	const struct js_param params[] = { { "jwt_refresh_token", JS_TEXT, &token },
		{ "token_expiry_in_minutes", JS_OFFSET, &lives->minutes },
		{ "refresh_token_expiry_in_minutes", JS_OFFSET, &lives->refresh_minutes } };
	if (gateway_read_body(c, params, COUNT_OF(params)))
		web_log_in_with_token(c, token, WEB_TOKEN_REFRESH, tokens_answer);
}

/* ---- stations ---- */

/* Calls `then` when the station exists. It is created as an SDK creates it for a producer or a consumer. */
static void station_ensure(struct web_call *c, web_outcome_fn *then)
{
	struct partitions station = { 0 };
	const char *name = web_text(c, "station");
	bool exists = partitions_look_up(&station, c, name);
	partitions_deinit(&station);
	if (exists)
		then(c, NULL, 0);
	else
		web_api_try(c, then, 0, json_pack("{s:s}", "station", name), "THEBES.STATION.CREATE");
}

/* A denial is left to the lookup, whose answer does not show whether the station exists. */
static bool station_creation_has_failed(struct web_call *c, json_t *answer)
{
	return answer && json_get_number(answer, "error.code") != 403 &&
	       !reply_is_error(answer, JS_STREAM_NAME_EXISTS) && web_fail_answer(c, answer);
}

/* ---- headers ---- */

/* Headers of the broker would let a webhook's sender purge the station, or choose its producer's name. */
static bool header_is_withheld(struct slice name, struct slice value)
{
	return header_may_be_secret(name, value) || slice_eq_nocase(slice_first(name, 5), SLICE("Nats-")) ||
	       slice_eq_nocase(slice_first(name, 8), SLICE("$memphis"));
}

/* Appends `Content-Type` for `content-type`, as Memphis stores it. The broker reads three names only in lower case. */
static void header_name_print(struct buf *to, struct slice name)
{
	bool is_lower = slice_eq_nocase(name, SLICE("msg-id")) || slice_eq_nocase(name, SLICE("traceparent")) ||
			slice_eq_nocase(name, SLICE("tracestate"));
	for (size_t i = 0; i < name.n; i++) {
		uint8_t c = name.p[i];
		bool is_letter = (c | 0x20) >= 'a' && (c | 0x20) <= 'z', is_first = i == 0 || name.p[i - 1] == '-';
		buf_append_byte(to, !is_letter ? c : is_first && !is_lower ? c & 0xdf : c | 0x20);
	}
}

/* One id for a whole batch would make duplicates of all messages but the first. */
static struct batch_span gateway_headers_keep(struct produce *p, bool is_batch)
{
	struct buf block = { 0 }, canonical = { 0 };
	struct slice name, value;
	for (struct slice lines = http_header_lines(p->call->exchange); request_header_next(&lines, &name, &value);) {
		if (header_is_withheld(name, value) || (is_batch && slice_eq_nocase(name, SLICE("msg-id")))) continue;
		buf_clear(&canonical);
		header_name_print(&canonical, name);
		(void)message_header_add(&block, buf_slice(&canonical), value);
	}
	(void)header_append(&block, SLICE("$memphis_connectionId"), SLICE(GATEWAY_NAME));
	(void)header_append(&block, SLICE("$memphis_producedBy"), SLICE(GATEWAY_NAME));
	struct batch_span span = web_batch_keep(&p->batch, buf_slice(&block));
	buf_deinit(&block);
	buf_deinit(&canonical);
	return span;
}

/* ---- produce ---- */

static bool gateway_is_batch(const struct web_call *c)
{
	return strcmp(c->route->operation, "gateway_produce_batch") == 0;
}

void gateway_error_print(struct web_call *c, struct buf *body, unsigned *status, struct slice message)
{
	(void)status;
	json_begin(body);
	json_put_bool(body, "success", false);
	json_put_text(body, "message", message);
	if (gateway_is_batch(c)) json_begin_array(body, "error");
	json_put_text(body, gateway_is_batch(c) ? NULL : "error", message);
	if (gateway_is_batch(c)) json_end_array(body);
	json_end_object(body);
}

static void produce_answer(struct web_call *c)
{
	const struct produce_outcome *failure = produce_first_failure(c->state);
	if (failure)
		web_fail(c, failure->status, "%s%s",
			failure->code == js_error_code(JS_SCHEMA_VIOLATION) ? "Schema validation has failed: " : "",
			failure->problem);
	else
		web_reply_text(c, 200, SLICE("{\"success\":true,\"error\":null}"));
}

static void produce_checked(struct web_call *c)
{
	struct produce *p = c->state;
	while (p->checked_count < p->batch.count && !web_decoder_error(&p->checker, p->checked_count))
		p->checked_count++;
	web_decoder_close(&p->checker);
	produce_start(p, produce_answer);
}

static void produce_check(struct produce *p, const struct station_schema *attached)
{
	struct buf name = { 0 };
	buf_append_slice(&name, attached->schema->name);
	if (web_decoder_open_version(&p->checker, p->call, buf_str(&name), attached->version->number)) {
		for (const struct batch_item *item = p->batch.items; item < p->batch.items + p->batch.count; item++)
			web_decoder_add(&p->checker, web_batch_slice(&p->batch, item->payload), item->payload.n, 0);
		web_decoder_run(&p->checker, p->call, 0, produce_checked);
	}
	buf_deinit(&name);
}

/* Memphis stores no message after one that violates the schema. Those that pass a check in advance are sent together. */
static void produce_to_station(struct web_call *c, json_t *creation, size_t tag)
{
	struct produce *p = c->state;
	struct station_schema attached;
	(void)tag;
	if (station_creation_has_failed(c, creation)) return;
	const struct station *s = partitions_look_up(&p->station, c, web_text(c, "station"))
					  ? partitions_station(&p->station, c, 0)
					  : NULL;
	p->stops_at_failure = s && station_schema(s, &attached) && attached.mode != STREAM_SCHEMA_OBSERVE;
	if (p->stops_at_failure && p->batch.count > 1 && web_decoder_may_read(c, attached.schema->name))
		produce_check(p, &attached);
	else
		produce_start(p, produce_answer);
}

static void gateway_produce(struct web_call *c)
{
	struct produce *p = produce_new(c);
	c->print_error = gateway_error_print;
	if (gateway_is_batch(c) ? !produce_parse(p, BATCH_OBJECTS) : !message_fits(c, c->body.n)) return;
	if (!gateway_is_batch(c))
		web_batch_add(&p->batch, &(struct batch_item) { .payload = web_batch_keep(&p->batch, c->body) });
	struct batch_span header = gateway_headers_keep(p, gateway_is_batch(c));
	for (size_t i = 0; i < p->batch.count; i++) p->batch.items[i].header = header;
	station_ensure(c, produce_to_station);
}

void rest_gateway_produce_single(struct web_call *c) { gateway_produce(c); }
void rest_gateway_produce_batch(struct web_call *c) { gateway_produce(c); }

/* ---- consume ---- */

/* The SDK that the gateway uses returns the first value of each header, and hides those of Memphis. */
static void consumed_headers_print(struct buf *to, struct slice block)
{
	json_t *seen = json_object();
	struct slice name, value;
	json_begin_object(to, "headers");
	for (size_t at = 0; block.n && header_next(block, &at, &name, &value);) {
		if (slice_has_prefix(name, SLICE("$memphis")) || json_object_getn(seen, (const char *)name.p, name.n))
			continue;
		(void)json_object_setn_new_nocheck(seen, (const char *)name.p, name.n, json_true());
		json_put_text(to, NULL, name);
		buf_append_byte(to, ':');
		json_put_text(to, NULL, value);
	}
	json_end_object(to);
	json_decref(seen);
}

static void gateway_consume_answer(struct web_call *c)
{
	const struct consume *k = c->state;
	struct buf answer = { 0 };
	buf_append_byte(&answer, '[');
	for (size_t i = 0; i < k->messages.count; i++) {
		json_begin_object(&answer, NULL);
		json_put_text(&answer, "message", buf_slice(&k->messages.items[i].payload));
		consumed_headers_print(&answer, buf_slice(&k->messages.items[i].header));
		json_end_object(&answer);
	}
	json_end_array(&answer);
	web_reply_text(c, 200, buf_slice(&answer));
	buf_deinit(&answer);
}

static bool gateway_station_is_queue(struct web_call *c)
{
	struct partitions station = { 0 };
	const struct station *s =
		partitions_look_up(&station, c, web_text(c, "station")) ? partitions_station(&station, c, 0) : NULL;
	const struct stream_config *config = s ? station_listed_config(s) : NULL;
	partitions_deinit(&station);
	return config && config->retention == STREAM_INTEREST && config->stages.needs_group;
}

/* Each group of a queue runs every job. So the caller joins the group that it names, unless the gateway has its own. */
static void consume_from_queue(struct web_call *c, json_t *own_group, size_t tag)
{
	struct consume *k = c->state;
	const long long status = json_get_number(own_group, "error.code");
	(void)tag;
	if (status == 403 || status == 404) k->group.n -= strlen("-" GATEWAY_NAME);
	consume_start(k, gateway_consume_answer);
}

static void consume_from_station(struct web_call *c, json_t *creation, size_t tag)
{
	struct consume *k = c->state;
	(void)tag;
	if (station_creation_has_failed(c, creation)) return;
	if (k->group.n > strlen(GATEWAY_NAME) && gateway_station_is_queue(c))
		web_api_try(c, consume_from_queue, 0,
			json_pack("{s:s,s:s,s:b}", "station", web_text(c, "station"), "group", buf_str(&k->group),
				"partial", true),
			"THEBES.GROUP.INFO");
	else
		consume_start(k, gateway_consume_answer);
}

void rest_gateway_consume(struct web_call *c)
{
	struct consume *k = consume_new(c);
	struct slice consumer = SLICE_NULL, group = SLICE_NULL;
	uint64_t size = 0, wait_ms = 0;
	const struct js_param params[] = { { "consumer_name", JS_TEXT, &consumer },
		{ "consumer_group", JS_TEXT, &group }, { "batch_size", JS_U64, &size },
		{ "batch_max_wait_time_ms", JS_U64, &wait_ms } };
	c->print_error = gateway_error_print;
	if (!gateway_read_body(c, params, COUNT_OF(params))) return;
	if (consumer.n == 0) {
		web_fail(c, 400, "Consumer name is required");
		return;
	}
	if (size > BATCH_SIZE_MAX) {
		web_fail(c, 400, "Batch size can not be greater than %d", BATCH_SIZE_MAX);
		return;
	}
	buf_printf(&k->group, "%.*s%s" GATEWAY_NAME, SLICE_FMT(group), group.n ? "-" : "");
	k->creation = json_pack("{s:{s:i,s:{s:n}}}", "changes", "max_deliver", 1, "metadata", RETRY_DELAY_KEY);
	k->msgs_max = size ? size : BATCH_SIZE;
	k->wait_ns = MILLIS(u64_min(wait_ms ? wait_ms : BATCH_WAIT_MS, CONSUME_WAIT_NS_MAX / NS_PER_MS));
	k->acks_at_once = k->needs_ack_right = true;
	station_ensure(c, consume_from_station);
}
