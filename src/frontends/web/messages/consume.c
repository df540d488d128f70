/* SPDX-License-Identifier: Apache-2.0 */
/* A long poll. It never has more messages delivered than it returns, because each delivery counts against max_deliver. So it
 * has one pull at a time, which a dispatcher serves if there are several partitions (docs/internals/dispatcher.md).
 *
 *   pull ──messages, or the time is over──> answer
 *    ^ └─refused─> ask each partition about the group: create it, or learn its limits ─┐
 *    └─────────────────────────────────────────────────────────────────────────────────┘ */
#include "messages/consume.h"

#include "expiry.h"
#include "thebes/consumer_pull.h"
#include "thebes/station_inbox.h"
#include "thebes/station_messages.h"
#include "thebes/station_requests.h"
#include "thebes/auth_requests.h"

enum {
	CONSUME_MSGS = 10,
	CONSUME_BYTES = 4 * 1024 * 1024, /* of an answer, and one message more */
	PULL_WAIT_S = 4,                 /* short, because a leader that crashes loses its pulls */
	LEADER_WAIT_S = 3,               /* if the other partitions have nothing */
	PAUSE_MS = 20,
	REFUSALS_MAX = 5,
};

struct consume_part {
	unsigned index;
	bool has_created;  /* the group, on this partition alone */
	bool was_left_out; /* so it may lack a group that the others have */
};

static void consume_deinit(void *state)
{
	struct consume *k = state;
	acks_deinit(&k->acks);
	web_messages_deinit(&k->messages);
	web_decoder_close(&k->decoder);
	partitions_deinit(&k->station);
	json_decref(k->creation);
	json_decref(k->lack);
	buf_deinit(&k->group);
	buf_deinit(&k->consumer);
	mem_free(k->parts);
}

struct consume *consume_new(struct web_call *c)
{
	struct consume *k = web_state(c, sizeof *k, consume_deinit);
	k->call = c;
	k->lack = json_object();
	return k;
}

static uint64_t consume_time_left_ns(const struct consume *k)
{
	return k->until_ns - u64_min(k->until_ns, io_now_ns(k->call->parts->io));
}

/* ---- the end ---- */

/* Returns the messages of a client that has left, so that another member gets them before the ack wait ends. */
static void consume_give_back(struct consume *k)
{
	for (size_t i = 0; i < k->acks.count; i++)
		(void)local_publish(
			&k->call->client, &(struct local_msg) { .subject = buf_slice(&k->acks.items[i].subject),
						  .payload = SLICE(ACK_RETURN) });
	web_fail(k->call, 400, "the client has left");
}

/* A pull that waits is withdrawn at once. One that does not wait may have messages on their way, so it ends first. */
static void consume_on_leave(struct web_call *c)
{
	struct consume *k = c->state;
	if (!k->is_pull_waiting && local_sub_is_active(&k->sub)) return;
	local_unsubscribe(&k->sub);
	consume_give_back(k);
}

static void consume_hand_over(struct web_call *c)
{
	struct consume *k = c->state;
	c->on_leave = NULL;
	buf_append_str(&k->acks.payload, "+ACK");
	if (k->acks_at_once)
		acks_send(&k->acks, c, k->then);
	else
		k->then(c);
}

/* Returns true if the partition has no leader, and marks the answer then. */
static bool part_note_lack(struct consume *k, struct consume_part *p)
{
	if (k->part_count == 1 || !partitions_lack_leader(&k->station, k->call, p->index)) return false;
	partial_mark(k->lack, partitions_stream(&k->station, p->index));
	p->was_left_out = true;
	return true;
}

static bool consume_note_lack(struct consume *k)
{
	bool has_lack = false;
	for (unsigned i = 0; i < k->part_count; i++) has_lack |= part_note_lack(k, &k->parts[i]);
	return has_lack;
}

static void consume_finish(struct consume *k)
{
	(void)consume_note_lack(k);
	if (k->decodes) (void)web_decoder_open(&k->decoder, k->call, partitions_stream(&k->station, k->parts[0].index));
	web_decoder_add_all(&k->decoder, &k->messages);
	web_decoder_run(&k->decoder, k->call, CONSUME_BYTES, consume_hand_over);
}

/* ---- pulls ---- */

static void consume_on_msg(struct local_sub *s, const struct local_msg *delivered)
{
	struct consume *k = CONTAINER_OF(s, struct consume, sub);
	struct web_message *m = array_add(&k->messages);
	struct delivery d;
	struct buf station = { 0 };
	unsigned number = k->parts[0].index + 1;
	(void)delivery_parse(&d, delivered->reply);
	if (k->part_count > 1) station_name_external(&station, d.stream, &number);
	buf_deinit(&station);
	m->partition = partitions_number(&k->station, number - 1);
	m->seq = d.seq;
	m->time_ns = d.time_ns;
	m->size = delivered->payload.n;
	buf_append_slice(&m->subject, delivered->subject);
	buf_append_slice(&m->header, delivered->header);
	buf_append_slice(&m->payload, delivered->payload);
	handle_print(&m->place, number - 1, delivered->reply);
	buf_append_slice(acks_add(&k->acks), delivered->reply);
}

static uint64_t limited(uint64_t value, uint64_t limit) { return limit ? u64_min(value, limit) : value; }

/* Returns false, and ends the call, unless the user may pull from all partitions. */
static bool consume_check_pulls(struct consume *k)
{
	struct buf subject = { 0 };
	bool is_allowed = true;
	for (unsigned i = 0; is_allowed && i < k->part_count; i++) {
		buf_clear(&subject);
		buf_printf(&subject, "$JS.API.CONSUMER.MSG.NEXT.%s.%s",
			partitions_stream(&k->station, k->parts[i].index), buf_str(&k->consumer));
		is_allowed = local_may_publish(&k->call->client, buf_slice(&subject));
	}
	if (!is_allowed)
		web_fail_local(k->call, subject_is_literal(buf_slice(&subject)) ? ERR_DENIED : ERR_INVALID,
			buf_slice(&subject));
	buf_deinit(&subject);
	return is_allowed;
}

static void consume_pull(struct web_call *c)
{
	struct consume *k = c->state;
	(void)json_object_clear(k->lack);
	if (consume_note_lack(k)) k->until_ns = u64_max(k->until_ns, k->started_ns + SECONDS(LEADER_WAIT_S));
	if (!consume_check_pulls(k)) return;
	const struct local_pull pull = { .stream = slice_of_str(partitions_stream(&k->station, k->parts[0].index)),
		.consumer = buf_slice(&k->consumer),
		.partition_count = k->part_count > 1 ? k->station.count : 0,
		.msgs_max = (uint32_t)limited(k->msgs_max, k->allowed.msgs),
		.bytes_max = limited(CONSUME_BYTES + web_payload_bytes_max(c), k->allowed.bytes),
		.wait_ns = limited(u64_min(consume_time_left_ns(k), SECONDS(PULL_WAIT_S)), k->allowed.wait_ns),
		.ends_early = true,
		.ends_if_full = true };
	k->is_pull_waiting = pull.wait_ns > 0;
	const enum err e = local_pull(&c->client, &k->sub, &pull);
	if (e != OK) web_fail_local(c, e, pull.stream);
}

/* The pause keeps a pull that ends at once, for whatever reason, from becoming a busy loop. */
static void consume_continue(struct consume *k)
{
	if (k->messages.count == 0 && consume_note_lack(k))
		k->until_ns = u64_max(k->until_ns, k->started_ns + SECONDS(LEADER_WAIT_S));
	if (k->messages.count == 0 && consume_time_left_ns(k) > 0)
		web_after(k->call, MILLIS(PAUSE_MS), consume_pull);
	else if (k->messages.count == 0 && json_get_flag(k->lack, "partial"))
		partitions_fail_lack(k->call, k->lack); /* an empty list would claim that there is no message */
	else if (k->messages.count || !web_fail_expired(k->call))
		consume_finish(k);
}

/* ---- a pull that has failed ---- */

static void inspection_continue(struct consume *k);

static void group_created(struct web_call *c, json_t *answer, size_t is_alone)
{
	struct consume *k = c->state;
	bool exists = reply_is_error(answer, JS_GROUP_EXISTS) || reply_is_error(answer, JS_GROUP_OTHER_START);
	if (!exists && web_fail_answer(c, answer)) return;
	web_warn_of_group(c, answer);
	k->inspection = INSPECTION_CREATED;
	k->at = is_alone ? k->at + 1 : k->part_count;
	inspection_continue(k);
}

/* While a partition has no leader, the others get the group one by one, and a later request completes it. That would skip
 * messages if the group starts with new ones, so such a group needs all partitions. */
static void group_create(struct consume *k)
{
	struct consume_part *p = &k->parts[k->at];
	const bool is_alone = !json_get_field(k->creation, "start") && consume_note_lack(k);
	const char *station = is_alone ? partitions_stream(&k->station, p->index) : web_text(k->call, "station");
	json_t *body = json_pack("{s:s,s:s,s:b}", "station", station, "group", buf_str(&k->group), "as_worker", true);
	if (k->creation) (void)json_object_update(body, k->creation);
	p->has_created = true;
	k->has_created |= !is_alone;
	k->call->timeout_ns = WEB_TIMEOUT_NS;
	k->call->repeat_for_ns = 0;
	web_api_try(k->call, group_created, is_alone, body, "THEBES.GROUP.CREATE");
}

static void limit_lower(uint64_t *limit, json_t *info, const char *path)
{
	const uint64_t value = (uint64_t)json_get_number(info, path);
	if (value) *limit = limited(value, *limit);
}

static void consumer_known(struct web_call *c, json_t *info, size_t tag)
{
	struct consume *k = c->state;
	const struct consume_part *p = &k->parts[k->at];
	long long status = json_get_number(info, "error.code");
	(void)tag;
	limit_lower(&k->allowed.msgs, info, "config.max_batch");
	limit_lower(&k->allowed.bytes, info, "config.max_bytes");
	limit_lower(&k->allowed.wait_ns, info, "config.max_expires");
	if (reply_is_error(info, JS_CONSUMER_NOT_FOUND) && !p->has_created && (!k->has_created || p->was_left_out)) {
		group_create(k);
		return;
	}
	if (status == 503 || status == 504) {
		partial_mark(k->lack, partitions_stream(&k->station, p->index));
		if (k->inspection == INSPECTION_NOTHING) k->inspection = INSPECTION_OUTAGE;
	} else if (web_fail_answer(c, info)) {
		return;
	}
	if (json_get_field(info, "config.deliver_subject")) {
		web_fail(c, 409, "%s is a push consumer, which cannot be polled", buf_str(&k->group));
	} else if (json_get_field(info, "config") &&
		   slice_has_prefix(
			   buf_slice(&k->group), SLICE(INBOX_NAME_PREFIX))) { /* a flow names its groups alike */
		web_fail(c, 409, "the group %s belongs to a flow, so clients cannot read from it", buf_str(&k->group));
	} else {
		k->at++;
		inspection_continue(k);
	}
}

static void consumer_ask(struct consume *k, web_outcome_fn *then)
{
	k->call->timeout_ns = SECONDS(3);
	k->call->repeat_for_ns = SECONDS(3);
	web_api_try(k->call, then, 0, NULL, "CONSUMER.INFO.%s.%s",
		partitions_stream(&k->station, k->parts[k->at].index), buf_str(&k->consumer));
}

static void inspection_continue(struct consume *k)
{
	while (k->at < k->part_count && part_note_lack(k, &k->parts[k->at])) k->at++;
	if (k->at < k->part_count)
		consumer_ask(k, consumer_known);
	else if (k->inspection == INSPECTION_CREATED)
		consume_pull(k->call);
	else if (k->inspection == INSPECTION_OUTAGE)
		consume_continue(k);
	else if (++k->refusal_count <= REFUSALS_MAX)
		web_after(k->call, MILLIS(PAUSE_MS) << k->refusal_count, consume_pull);
	else
		web_fail(k->call, 409,
			"%s refuses pulls: too many are waiting, it has priority groups, or this region is read-only",
			buf_str(&k->group));
}

/* A group that existed during this request is not created again: somebody has removed it. */
static void consume_on_pull_end(struct local_sub *s, enum err why)
{
	struct consume *k = CONTAINER_OF(s, struct consume, sub);
	if (web_has_ended(k->call)) {
		consume_give_back(k);
	} else if (why == OK) {
		k->refusal_count = 0;
		k->has_created |= k->part_count > 1;
		consume_continue(k);
	} else if (k->messages.count) {
		consume_finish(k);
	} else if (why == ERR_DENIED) {
		web_fail(k->call, 403, "the user has lost permission to read the station");
	} else {
		k->has_created |= why == ERR_REFUSED;
		k->inspection = INSPECTION_NOTHING;
		k->at = 0;
		inspection_continue(k);
	}
}

/* ---- the start ---- */

static void consume_use_internal_name(struct consume *k)
{
	struct js_error e;
	buf_clear(&k->consumer);
	station_name_internal(&k->consumer, buf_slice(&k->group), 0);
	if (!station_name_problem(buf_slice(&k->group))) {
		consume_pull(k->call);
		return;
	}
	(void)js_error_set(&e, JS_GROUP_NAME, "%.150s", buf_str(&k->group));
	web_fail_js(k->call, &e);
}

static void exact_name_known(struct web_call *c, json_t *info, size_t tag)
{
	(void)tag;
	if (reply_is_error(info, JS_CONSUMER_NOT_FOUND) || json_get_number(info, "error.code") == 403)
		consume_use_internal_name(c->state);
	else if (!web_fail_answer(c, info))
		consume_pull(c);
}

static bool consume_find_parts(struct consume *k)
{
	struct buf suffix = { 0 };
	unsigned first, count;
	buf_append_byte(&suffix, '.');
	station_name_internal(&suffix, buf_slice(&k->group), 0);
	const struct partition_use use = {
		.verb = "read", .prefix = "$JS.API.CONSUMER.MSG.NEXT.", .suffix = buf_str(&suffix)
	};
	bool is_found = partitions_find(&k->station, k->call, web_text(k->call, "station"), use) &&
			partitions_select(&k->station, k->call, k->partition, &first, &count);
	buf_deinit(&suffix);
	if (!is_found) return false;
	k->parts = mem_zalloc(count * sizeof *k->parts);
	for (unsigned index = first; index < first + count; index++)
		if (count == 1 || partitions_station(&k->station, k->call, index))
			k->parts[k->part_count++] = (struct consume_part) { .index = index };
	return true;
}

/* Names the group, because the gateway's differs from the one in its request. */
static void consume_refuse_acks(struct consume *k, struct slice subject)
{
	if (!web_fail_missing_right(k->call, subject))
		web_fail(k->call, 403, "the user is not allowed to acknowledge for group %s", buf_str(&k->group));
}

/* Returns false, and ends the call, if the user may not acknowledge on one of the partitions. */
static bool consume_check_acks(struct consume *k)
{
	struct buf subject = { 0 };
	bool is_allowed = true;
	for (unsigned i = 0; is_allowed && i < k->part_count; i++) {
		buf_clear(&subject);
		buf_printf(&subject, "$JS.ACK.%s.", partitions_stream(&k->station, k->parts[i].index));
		station_name_internal(&subject, buf_slice(&k->group), 0);
		buf_append_str(&subject, ".1.1.1.1.1");
		is_allowed = local_may_publish(&k->call->client, buf_slice(&subject));
	}
	if (!is_allowed) consume_refuse_acks(k, buf_slice(&subject));
	buf_deinit(&subject);
	return is_allowed;
}

/* No connection shows that a REST worker is alive, so its leases are not renewed. A job that waited behind another one in
 * an answer would use up its ack wait, and run twice. */
static uint64_t consume_default_msgs(struct consume *k)
{
	const struct station *s = partitions_station(&k->station, k->call, k->parts[0].index);
	const struct stream_config *config = s && station_stream(s) ? stream_config(station_stream(s)) : nullptr;
	return config && config->stages.needs_group && !k->acks_at_once ? 1 : CONSUME_MSGS;
}

/* NATS clients may give a consumer a name that a group cannot have, such as `Billing`. */
void consume_start(struct consume *k, web_handler_fn *then)
{
	const char *group = buf_str(&k->group);
	if (!consume_find_parts(k)) return;
	if (k->msgs_max == 0) k->msgs_max = consume_default_msgs(k);
	k->then = then;
	k->call->on_leave = consume_on_leave;
	k->started_ns = io_now_ns(k->call->parts->io);
	k->until_ns = k->started_ns + web_wait_within_login(k->call, k->wait_ns);
	k->sub = (struct local_sub) { .on_msg = consume_on_msg, .on_end = consume_on_pull_end };
	while (k->at + 1 < k->part_count && part_note_lack(k, &k->parts[k->at])) k->at++;
	if (k->needs_ack_right && !station_name_problem(slice_of_str(group)) && !consume_check_acks(k)) return;
	buf_append_str(&k->consumer, group);
	bool is_plain_name =
		!station_name_problem(slice_of_str(group)) && !strpbrk(group, "ABCDEFGHIJKLMNOPQRSTUVWXYZ");
	if (is_plain_name || !name_is_token(group) || strstr(group, GUARD_SUFFIX))
		consume_use_internal_name(k);
	else
		consumer_ask(k, exact_name_known);
}

/* ---- the route ---- */

static void consume_answer(struct web_call *c)
{
	const struct consume *k = c->state;
	struct buf answer = { 0 };
	json_begin(&answer);
	json_begin_array(&answer, "messages");
	for (size_t i = 0; i < k->messages.count; i++) {
		const struct web_message *m = &k->messages.items[i];
		struct delivery d;
		(void)delivery_parse(&d, buf_slice(&k->acks.items[i].subject));
		json_begin_object(&answer, NULL);
		web_message_print(&answer, m, SIZE_MAX);
		web_decoder_print(&k->decoder, i, &answer);
		json_put_text(&answer, "handle", buf_slice(&m->place));
		json_put_u64(&answer, "deliveries", d.count);
		json_put_u64(&answer, "pending", d.pending);
		if (k->acks_at_once) json_put_bool(&answer, "acknowledged", k->acks.items[i].status == 200);
		json_end_object(&answer);
	}
	json_end_array(&answer);
	partitions_print_lack(&answer, k->lack);
	json_end_object(&answer);
	web_reply_text(c, 200, buf_slice(&answer));
	buf_deinit(&answer);
}

void rest_messages_consume(struct web_call *c)
{
	struct consume *k = consume_new(c);
	buf_append_str(&k->group, web_text(c, "group"));
	k->partition = (uint64_t)json_get_number(c->json, "partition");
	k->msgs_max = json_get_count(c->json, "limit");
	k->wait_ns = member_duration_ns(c, "wait", CONSUME_WAIT_NS_MAX);
	k->acks_at_once = json_get_flag(c->json, "ack");
	k->decodes = json_get_flag(c->json, "decode");
	if (json_field_is(c->json, "start", "new"))
		k->creation = json_pack("{s:{s:s}}", "start", "deliver_policy", "new");
	if (!web_has_ended(c)) consume_start(k, consume_answer);
}
