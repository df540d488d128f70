/* SPDX-License-Identifier: Apache-2.0 */
/* A client of HTTP has no PubAck, so each of its messages becomes a request of the local client, and the answer its outcome. */
#include "messages/produce.h"

#include "messages/message.h"
#include "thebes/auth_requests.h"
#include "thebes/base/header_names.h"
#include "thebes/base/values.h"
#include "thebes/consumer_local.h"
#include "thebes/consumer_queue.h"
#include "thebes/own_headers.h"
#include "thebes/priorities.h"
#include "thebes/station_dead_letters.h"
#include "thebes/station_loss.h"
#include "thebes/station_messages.h"
#include "thebes/stream/schedules.h"

enum { TURN_MSGS_MAX = 1024 };
#define IN_FLIGHT_BYTES (8 * MIB) /* one message may be larger */

static void produce_deinit(void *state)
{
	struct produce *p = state;
	for (size_t i = 0; p->outcomes && i < p->batch.count; i++) {
		mem_free(p->outcomes[i].problem);
		mem_free(p->outcomes[i].value);
		json_decref(p->outcomes[i].job);
	}
	mem_free(p->outcomes);
	mem_free(p->is_used);
	web_batch_deinit(&p->batch);
	partitions_deinit(&p->station);
	web_decoder_close(&p->checker);
}

struct produce *produce_new(struct web_call *c)
{
	struct produce *p = web_state(c, sizeof *p, produce_deinit);
	p->call = c;
	return p;
}

bool produce_parse(struct produce *p, enum batch_format format)
{
	struct buf problem = { 0 };
	enum err e = web_batch_parse(&p->batch, format, p->call->body, &problem);
	if (e != OK) web_fail(p->call, e == ERR_TOO_LARGE ? 413 : 400, "%s", buf_str(&problem));
	buf_deinit(&problem);
	return e == OK;
}

const struct produce_outcome *produce_first_failure(const struct produce *p)
{
	for (size_t i = 0; p->failed_count && i < p->batch.count; i++)
		if (p->outcomes[i].problem) return &p->outcomes[i];
	return NULL;
}

/* ---- outcomes ---- */

/* After a message that may be stored or not, later ones could overtake its repetition. */
static void outcome_fail(struct produce_outcome *o, unsigned status, const char *problem)
{
	struct produce *p = o->produce;
	o->status = status;
	o->problem = mem_strdup(problem);
	p->failed_count++;
	p->has_stopped = p->has_stopped || p->stops_at_failure || status == 503 || status == 504;
}

/* Reads the usual PubAck from its end, without a JSON parser: `… "seq":17}`. */
static bool outcome_read_quickly(struct produce_outcome *o, struct slice ack)
{
	const struct slice key = SLICE(" \"seq\":");
	if (!slice_has_prefix(ack, SLICE("{\"stream\":")) || ack.p[ack.n - 1] != '}') return false;
	size_t start = ack.n - 1;
	while (ack.p[start - 1] >= '0' && ack.p[start - 1] <= '9') start--;
	return slice_has_prefix(slice_from(ack, start - key.n), key) &&
	       slice_to_u64(slice_of(ack.p + start, ack.n - 1 - start), &o->seq) == OK;
}

static void outcome_read(struct produce_outcome *o, struct slice text)
{
	json_t *ack = js_json_load_reply(text), *error = json_get_field(ack, "error");
	const char *description = json_get_text(error, "description");
	o->code = (unsigned)json_get_number(error, "err_code");
	o->is_duplicate = json_get_flag(ack, "duplicate");
	if (*json_get_text(ack, "val")) o->value = mem_strdup(json_get_text(ack, "val"));
	if (json_get_field(ack, "outcome")) o->job = json_incref(ack);
	o->cause = js_cause_of_json(error);
	if (error)
		outcome_fail(o, js_cause_status(o->cause), description);
	else if (!json_get_field(ack, "seq") || !js_json_u64(json_get_field(ack, "seq"), &o->seq))
		outcome_fail(o, 504, "the answer is no PubAck: the message may be stored or not");
	json_decref(ack);
}

static size_t item_bytes(const struct batch_item *item) { return item->header.n + item->payload.n; }

static web_handler_fn produce_continue;

static void outcome_done(struct local_call *q, enum err result, const struct local_msg *answer)
{
	struct produce_outcome *o = CONTAINER_OF(q, struct produce_outcome, call);
	struct produce *p = o->produce;
	o->status = 200;
	if (result == ERR_DENIED)
		outcome_fail(o, 403, "the user has lost permission to write to the station");
	else if (result != OK)
		outcome_fail(
			o, 504, "no answer in time: the message may be stored or not, so repeat it with the same id");
	else if (answer->status == 503)
		outcome_fail(o, 503, "the message is not stored: its partition has no leader, or was removed");
	else if (!outcome_read_quickly(o, answer->payload))
		outcome_read(o, answer->payload);
	p->in_flight_bytes -= item_bytes(&p->batch.items[o - p->outcomes]);
	if (++p->answered_count == p->sent_count) produce_continue(p->call);
}

/* ---- sending ---- */

static void produce_send_next(struct produce *p)
{
	const struct batch_item *item = &p->batch.items[p->sent_count];
	struct produce_outcome *o = &p->outcomes[p->sent_count++];
	const struct local_msg m = { .subject = web_batch_slice(&p->batch, o->subject),
		.header = web_batch_slice(&p->batch, item->header),
		.payload = web_batch_slice(&p->batch, item->payload) };
	o->call = (struct local_call) { .done = outcome_done, .timeout_ns = WEB_TIMEOUT_NS };
	if (!p->has_stopped && local_request(&p->call->client, &o->call, &m) == OK) {
		p->in_flight_bytes += item_bytes(item);
		return;
	}
	p->answered_count++;
	if (p->has_stopped) {
		outcome_fail(o, 503, "the message is not stored, because an earlier one has failed");
		return;
	}
	struct buf problem = { 0 };
	buf_append_str(&problem, "the user ");
	local_denial_print(&problem, &p->call->client, m.subject);
	outcome_fail(o, 403, buf_str(&problem));
	buf_deinit(&problem);
}

static bool produce_may_send(const struct produce *p)
{
	bool is_idle = p->answered_count == p->sent_count;
	bool may_overlap = !p->stops_at_failure || p->sent_count < p->checked_count;
	return p->sent_count < p->batch.count && (is_idle || (may_overlap && p->in_flight_bytes < IN_FLIGHT_BYTES));
}

static void produce_continue(struct web_call *c)
{
	struct produce *p = c->state;
	for (unsigned i = 0; i < TURN_MSGS_MAX && produce_may_send(p); i++) produce_send_next(p);
	if (produce_may_send(p))
		web_after(c, 0, produce_continue);
	else if (p->answered_count == p->batch.count && !web_has_ended(c))
		p->then(c);
}

/* ---- the way of each message ---- */

static const struct stream_config *produce_config(struct produce *p, unsigned index)
{
	const struct station *s = partitions_station(&p->station, p->call, index);
	if (!s) web_fail(p->call, 409, "nothing was stored: partition %u of the station is missing", index + 1);
	return s ? station_listed_config(s) : NULL;
}

/* Checks that the partition stores the subject that the request names. */
static bool outcome_route_by_subject(struct produce_outcome *o, unsigned index)
{
	struct produce *p = o->produce;
	struct slice subject = web_batch_slice(&p->batch, o->subject);
	const struct stream_config *config = produce_config(p, index);
	if (!config) return false;
	o->partition = partitions_number(&p->station, index);
	for (size_t i = 0;
		i < config->subject_count && subject.n <= WIRE_CONTROL_LINE_MAX && subject_is_literal(subject); i++)
		if (subject_match(slice_of_str(config->subjects[i]), subject)) return true;
	web_fail(p->call, 400, "nothing was stored: %s does not store the subject \"%.*s\"", config->name,
		SLICE_FMT(utf8_cut(subject, 200)));
	return false;
}

/* `known` is the partition's subject, or empty before its first message. */
static bool outcome_route_to(struct produce_outcome *o, unsigned index, struct batch_span *known)
{
	struct produce *p = o->produce;
	if (known->n == 0) {
		const struct stream_config *config = produce_config(p, index);
		if (!config) return false;
		known->at = p->batch.bytes.n;
		if (!partition_subject_print(
			    &p->batch.bytes, config->name, config->subject_count ? config->subjects[0] : NULL)) {
			web_fail(p->call, 400,
				"nothing was stored: %s has no single subject, so the request must name one",
				config->name);
			return false;
		}
		known->n = p->batch.bytes.n - known->at;
	}
	o->subject = *known;
	o->partition = partitions_number(&p->station, index);
	return true;
}

/* In a station by name, a message that may go anywhere avoids partitions without a leader. */
static unsigned item_partition_index(
	struct produce *p, const struct batch_item *item, struct partition_choice choice, uint64_t turn)
{
	if (item->partition) return (unsigned)item->partition - 1;
	if (item->subject.n || choice.partition_count == 1) return 0;
	const struct station *first = partitions_station(&p->station, p->call, 0);
	const struct partition_msg m =
		partition_msg_of(web_batch_slice(&p->batch, item->header), web_batch_slice(&p->batch, item->payload));
	const bool may_move =
		first && station_listed_config(first)->stages.by_name.is_on && partition_may_be_any(choice, m);
	unsigned index = partition_choose(choice, m, turn);
	for (unsigned tries = 1;
		may_move && tries < choice.partition_count && partitions_lack_leader(&p->station, p->call, index);
		tries++)
		index = partition_choose(choice, m, turn + tries);
	return index;
}

/* Such a message gets no PubAck of its own. */
static bool item_waits_for_commit(const struct web_batch *b, const struct batch_item *item)
{
	struct slice header = web_batch_slice(b, item->header);
	return header.n && header_get(header, SLICE("Nats-Batch-Id")).n &&
	       !header_get(header, SLICE("Nats-Batch-Commit")).n;
}

static bool produce_route(struct produce *p, struct partition_choice choice, struct batch_span *subjects)
{
	uint64_t turn = choice.partition_count > 1 ? io_random_u64(p->call->parts->io) / 2 : 0;
	for (size_t i = 0; i < p->batch.count; i++) {
		const struct batch_item *item = &p->batch.items[i];
		struct produce_outcome *o = &p->outcomes[i];
		*o = (struct produce_outcome) { .produce = p, .subject = item->subject };
		if (!message_fits(p->call, item_bytes(item)) ||
			!message_check_trace(p->call, web_batch_slice(&p->batch, item->header)) ||
			!partitions_check_number(&p->station, p->call, item->partition))
			return false;
		if (item_waits_for_commit(&p->batch, item)) {
			web_fail(p->call, 400,
				"nothing was stored: an atomic batch (Nats-Batch-Id) needs a NATS client or `thebes "
				"produce --atomic`");
			return false;
		}
		unsigned index = item_partition_index(p, item, choice, turn++);
		p->is_used[index] = true;
		if (item->subject.n ? !outcome_route_by_subject(o, index)
				    : !outcome_route_to(o, index, &subjects[index]))
			return false;
	}
	return true;
}

/* ---- the start ---- */

/* A stream with retention by interest and no consumer, or only local ones, acknowledges each message, and drops it.
 * Without a replica here, only the leader knows. */
static bool stream_may_keep_nothing(const struct station *s)
{
	struct stream_state state;
	if (station_listed_config(s)->retention != STREAM_INTEREST) return false;
	stream_state(station_stream(s), &state);
	return state.consumer_count == 0 || state.consumer_count == consumers_local_totals(station_consumers(s)).count;
}

static web_outcome_fn produce_interest_known;

/* Checks the first partition and those that get a message, from `index` on, and then sends the batch. */
static void produce_check_interest(struct produce *p, unsigned index)
{
	for (; index < p->station.count; index++) {
		const struct station *s =
			index == 0 || p->is_used[index] ? partitions_station(&p->station, p->call, index) : NULL;
		if (!s || !stream_may_keep_nothing(s)) continue;
		web_api_try(
			p->call, produce_interest_known, index, NULL, "STREAM.INFO.%s", station_listed_config(s)->name);
		return;
	}
	produce_continue(p->call);
}

static void produce_interest_known(struct web_call *c, json_t *info, size_t index)
{
	if (stream_keeps_nothing(info))
		web_fail(c, 409,
			"nothing was stored: the station keeps messages only for its groups, and has no group yet%s",
			index ? " on some partitions" : "");
	else if (json_get_number(info, "error.code") > 500) /* each further check might take as long */
		produce_continue(c);
	else
		produce_check_interest(c->state, (unsigned)index + 1);
}

static bool partition_is_writable(struct web_call *c, const struct station *s)
{
	const struct stream_config *config = s ? station_listed_config(s) : NULL;
	for (size_t i = 0; config && i < config->subject_count; i++)
		if (auth_may_publish_some(&c->client.session, slice_of_str(config->subjects[i]))) return true;
	return config && config->subject_count == 0; /* produce_start explains why it takes no messages */
}

/* The station may exist when the body has come, and the gateway creates it. */
static bool new_station_is_writable(struct partitions *station, struct web_call *c)
{
	struct buf subject = { 0 };
	buf_printf(&subject, "%s.final", partitions_stream(station, 0));
	bool is_writable =
		!subject_is_literal(buf_slice(&subject)) || local_may_publish(&c->client, buf_slice(&subject));
	buf_deinit(&subject);
	return is_writable;
}

void produce_check_right(struct web_call *c)
{
	struct partitions station = { 0 };
	const char *name = web_text(c, "station");
	bool exists = partitions_look_up(&station, c, name), is_writable = false;
	for (unsigned i = 0; i < station.count && !is_writable; i++)
		is_writable = partition_is_writable(c, partitions_station(&station, c, i));
	if (!exists) is_writable = new_station_is_writable(&station, c);
	if (!is_writable && partitions_find(&station, c, name, PARTITION_USE_WRITE))
		partitions_refuse(c, name, PARTITION_USE_WRITE);
	partitions_deinit(&station);
}

static uint64_t produce_bytes(const struct produce *p)
{
	uint64_t bytes = 0;
	for (size_t i = 0; i < p->batch.count; i++) bytes += p->outcomes[i].subject.n + item_bytes(&p->batch.items[i]);
	return bytes;
}

/* The choice of a partition needs the names that the station will store. */
static void produce_normalize_headers(struct produce *p)
{
	struct buf normal = { 0 };
	for (size_t i = 0; i < p->batch.count; i++, buf_clear(&normal)) {
		const struct slice given = web_batch_slice(&p->batch, p->batch.items[i].header);
		if (given.n && header_normalize(given, &normal).p != given.p)
			p->batch.items[i].header = web_batch_keep(&p->batch, buf_slice(&normal));
	}
	buf_deinit(&normal);
}

/* Any other station may pass the header on to a queue. The Memphis gateway serves other clients, whose jobs are accepted. */
static bool produce_needs_priorities(const struct produce *p, const struct stream_config *config)
{
	bool needs = p->batch.needs_priorities;
	if (!stream_config_is_for_jobs(config) || p->call->route->is_gateway) return needs;
	for (size_t i = 0; i < p->batch.count && !needs; i++) {
		const struct slice header = web_batch_slice(&p->batch, p->batch.items[i].header);
		needs = header.n && header_get_in_any_case(header, SLICE(PRIORITY_HEADER)).n;
	}
	return needs;
}

void produce_start(struct produce *p, web_handler_fn *then)
{
	struct web_call *c = p->call;
	struct partition_use use = PARTITION_USE_WRITE;
	if (p->batch.count) use.subject = web_batch_slice(&p->batch, p->batch.items[0].subject);
	if (!partitions_find(&p->station, c, web_text(c, "station"), use)) return;
	const struct stream_config *config = produce_config(p, p->station.missing ? p->station.missing - 1 : 0);
	if (!config) return;
	const char *problem = partition_produce_problem(config->is_mirror, config->subject_count);
	if (problem) {
		web_fail(c, 400, "nothing was stored: %s %s", config->name, problem);
		return;
	}
	if (!config->stages.has_priorities && produce_needs_priorities(p, config)) {
		web_fail(c, 409, "nothing was stored: the station has no priorities; switch that setting on first");
		return;
	}
	if (config->no_ack) {
		web_fail(c, 409, "nothing was stored: %s confirms no message (no_ack); publish to its subject",
			config->name);
		return;
	}
	produce_normalize_headers(p);
	const struct partition_choice choice = { p->station.count, config->stages.dedup_content_ns > 0 };
	struct batch_span *subjects = mem_zalloc(p->station.count * sizeof *subjects);
	p->outcomes = mem_zalloc(size_max(p->batch.count, 1) * sizeof *p->outcomes);
	p->is_used = mem_zalloc(p->station.count * sizeof *p->is_used);
	p->then = then;
	bool is_routed = produce_route(p, choice, subjects);
	mem_free(subjects);
	if (is_routed && web_admit_messages(c, p->batch.count, produce_bytes(p))) produce_check_interest(p, 0);
}

/* ---- routes ---- */

static void outcome_print_error(struct buf *to, const struct produce_outcome *o)
{
	const struct local_client *client = &o->produce->call->client;
	json_t *source = json_object();
	if (o->cause)
		json_field_set(source, "cause", json_string(js_cause_name(o->cause)));
	else if (o->status == 403 && client->authority != LOCAL_ENDED)
		denial_add_right(source, &client->session, web_batch_slice(&o->produce->batch, o->subject));
	web_error_print(to, o->status, o->code, slice_of_str(o->problem), source);
	json_decref(source);
}

static void outcome_print(struct buf *to, const struct produce_outcome *o)
{
	if (o->problem) {
		outcome_print_error(to, o);
		return;
	}
	buf_append_str(to, "\"partition\":");
	buf_append_u64(to, o->partition);
	buf_append_str(to, ",\"seq\":");
	buf_append_u64(to, o->seq);
	buf_append_slice(to, o->is_duplicate ? SLICE(",\"duplicate\":true") : SLICE(",\"duplicate\":false"));
	if (o->value) json_put_str(to, "val", o->value);
	if (!o->job) return;

	json_put_text(to, "outcome", json_get_slice(o->job, "outcome"));
	if (json_get_field(o->job, "state")) json_put_text(to, "state", json_get_slice(o->job, "state"));
	if (json_get_field(o->job, "replaced_seq"))
		json_put_u64(to, "replaced_seq", json_get_count(o->job, "replaced_seq"));
	if (json_get_flag(o->job, "earlier_leader")) json_put_bool(to, "earlier_leader", true);
}

void produce_single_answer(struct web_call *c)
{
	const struct produce *p = c->state;
	struct buf answer = { 0 };
	json_begin(&answer);
	outcome_print(&answer, p->outcomes);
	json_end_object(&answer);
	web_reply_text(c, p->outcomes->status, buf_slice(&answer));
	buf_deinit(&answer);
}

/* Adds the message header `name` from a parameter, which may be NULL, or else from a header of the request. */
static bool request_field_add(
	struct web_call *c, struct buf *block, const char *name, const char *param, const char *header)
{
	struct slice value = param && web_has(c, param) ? slice_of_str(web_text(c, param)) : web_header(c, header);
	if (!value.p || message_header_add(block, slice_of_str(name), value)) return true;
	web_fail(c, 400, "the %s must not be empty, have control characters, or begin or end with a blank",
		param ? param : header);
	return false;
}

/* Returns false if it has ended the call. */
static bool request_own_headers_add(struct produce *p, struct buf *block, bool is_batch)
{
	struct web_call *c = p->call;
	p->batch.needs_priorities |= web_has(c, "priority");
	for (const struct own_header *h = own_headers; h->name; h++)
		if (!(is_batch && h->is_for_one_only) && !request_field_add(c, block, h->name, h->field, h->name))
			return false;

	const struct slice delay = header_get(buf_slice(block), SLICE(DELAY_HEADER));
	const char *problem = is_batch ? message_timing_problem(buf_slice(block)) : NULL;
	if (delay.p && !value_parse_duration(delay, &(uint64_t) { 0 }))
		problem = "the delay must be a duration such as 90s or 2d";
	if (problem) web_fail(c, 400, "%s", problem);
	return !problem;
}

/* Appends the request's headers that the station names, in its spelling: conditions compare names exactly. The setting was
 * checked, unless it comes from a backup or another region. */
static void kept_headers_print(struct buf *block, struct web_call *c)
{
	struct partitions station = { 0 };
	const struct station *s =
		partitions_look_up(&station, c, web_text(c, "station")) ? partitions_station(&station, c, 0) : NULL;
	struct slice rest = slice_of_str(s ? station_listed_config(s)->stages.http_headers : ""), kept, name, value;
	while (value_next_item(&rest, &kept)) {
		if (header_name_steers(kept) || (block->n && header_get(buf_slice(block), kept).p)) continue;
		for (struct slice lines = http_header_lines(c->exchange); request_header_next(&lines, &name, &value);)
			if (slice_eq_nocase(name, kept) && !header_may_be_secret(name, value))
				(void)message_header_add(block, kept, value);
	}
	partitions_deinit(&station);
}

static bool message_overrides(struct slice own, struct slice name)
{
	const struct own_header *h = own_header_find(name);
	if (own.n == 0) return false;
	if (!h) return header_get(own, name).p != NULL;
	if (!h->is_timing) return header_get_in_any_case(own, name).p != NULL;
	return header_get_in_any_case(own, SLICE(DELAY_HEADER)).p ||
	       header_get_in_any_case(own, SLICE(DELIVER_AT_HEADER)).p;
}

/* Gives each message those headers and the block `shared`, unless it has its own. Returns false if it has ended the call. */
static bool produce_keep_headers(struct produce *p, struct slice shared)
{
	struct buf kept = { 0 }, block = { 0 };
	struct slice name, value;
	buf_append_slice(&kept, shared);
	kept_headers_print(&kept, p->call);
	const bool fits = kept.n * p->batch.count <= WEB_BATCH_BYTES_MAX;
	for (size_t i = 0; fits && kept.n && i < p->batch.count; i++) {
		const struct slice own = web_batch_slice(&p->batch, p->batch.items[i].header);
		buf_clear(&block);
		buf_append_slice(&block, own);
		for (size_t at = 0; header_next(buf_slice(&kept), &at, &name, &value);)
			if (!message_overrides(own, name)) (void)header_append(&block, name, value);
		p->batch.items[i].header = web_batch_keep(&p->batch, buf_slice(&block));
	}
	if (!fits) web_fail(p->call, 413, "nothing was stored: the kept headers of so many messages are too large");
	buf_deinit(&kept);
	buf_deinit(&block);
	return fits;
}

void rest_message_produce(struct web_call *c)
{
	struct produce *p = produce_new(c);
	struct buf header = { 0 };
	if (request_field_add(c, &header, "Nats-Msg-Id", "id", "Idempotency-Key") &&
		request_own_headers_add(p, &header, false) && message_headers_of_request(c, &header) &&
		message_fits(c, header.n + c->body.n)) {
		struct batch_item item = { .partition = web_number(c, "partition") };
		item.payload = web_batch_keep(&p->batch, c->body);
		item.header = web_batch_keep(&p->batch, buf_slice(&header));
		item.subject = web_batch_keep(&p->batch, slice_of_str(web_text(c, "subject")));
		web_batch_add(&p->batch, &item);
		if (produce_keep_headers(p, SLICE_NULL)) produce_start(p, produce_single_answer);
	}
	buf_deinit(&header);
}

static void batch_answer(struct web_call *c)
{
	const struct produce *p = c->state;
	const struct produce_outcome *failure = produce_first_failure(p);
	struct buf answer = { 0 };
	json_begin(&answer);
	if (failure) outcome_print(&answer, failure);
	json_put_u64(&answer, "stored", p->batch.count - p->failed_count);
	json_put_u64(&answer, "failed", p->failed_count);
	json_begin_array(&answer, "results");
	for (size_t i = 0; i < p->batch.count; i++) {
		json_begin_object(&answer, NULL);
		outcome_print(&answer, &p->outcomes[i]);
		json_end_object(&answer);
	}
	json_end_array(&answer);
	json_end_object(&answer);
	web_reply_text(c, failure ? failure->status : 200, buf_slice(&answer));
	buf_deinit(&answer);
}

/* Returns true, and ends the call, if the request has a header that describes a single message. */
static bool batch_refuses_headers(struct web_call *c)
{
	const struct slice prefix = SLICE("Thebes-Header-");
	struct slice name, value;
	for (struct slice lines = http_header_lines(c->exchange); request_header_next(&lines, &name, &value);) {
		const struct own_header *own = own_header_find(name);
		const char *member = NULL;
		if (slice_eq_nocase(name, SLICE("Idempotency-Key"))) member = "id";
		if (own && own->is_for_one_only) member = own->field;
		if (slice_eq_nocase(slice_first(name, prefix.n), prefix)) member = "headers";
		if (!member) continue;
		web_fail(c, 400,
			"nothing was stored: the header %.*s is for a single message; in a batch, give each of the "
			"\"messages\" the member \"%s\"",
			SLICE_FMT(slice_first(name, 100)), member);
		return true;
	}
	return false;
}

void rest_messages_produce(struct web_call *c)
{
	if (batch_refuses_headers(c)) return;
	struct produce *p = produce_new(c);
	struct buf shared = { 0 };
	if (request_own_headers_add(p, &shared, true) &&
		produce_parse(p, strcmp(web_text(c, "format"), "lines") == 0 ? BATCH_LINES : BATCH_MESSAGES) &&
		produce_keep_headers(p, buf_slice(&shared)))
		produce_start(p, batch_answer);
	buf_deinit(&shared);
}
