/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes consume`: writes messages of a station to standard output, as a member of a consumer group. A message is
 * acknowledged once it is written.
 *
 * Each partition has at most one open pull request. Its batch grows while standard output is fast, because other
 * members cannot get messages that were pulled and not yet written. When the run ends for any reason (Ctrl-C, a
 * closed pipe, an error), such messages are released at once, which uses up no attempt.
 *
 * A serial run fetches no message in advance: it asks one partition after the other for a single message. It cannot
 * wait for a message on several partitions and withdraw the other requests, because a cluster drops a delivery that is
 * on its way by then. So it waits with probes: requests for one byte, which end with a status when a message is ready.
 * It also waits so for a partition that is at its max_ack_pending.
 *
 * A partition without a leader is left out while another one has a leader, and is joined again when it answers.
 *
 * A station by name counts as a single partition here, because the server's dispatcher does all that, and also finds added
 * partitions. Only a run that ends must name the partitions that are down or full, and so asks them itself then. */
#include "messages/supervisor.h"

#include <signal.h>

#include "thebes/consumer_pull.h"
#include "thebes/setting_table.h"
#include "thebes/stale_acks.h"
#include "thebes/station.h"

enum { BATCH_MAX = 256, ACKS_MAX = 1000, FAST_MS = 100, SLOW_MS = 1000 };
#define EXPIRES SECONDS(4) /* of a pull request that waits; short, because a leader that crashes loses its requests */
#define LEADER_CHECK SECONDS(2)
#define OVERDUE (EXPIRES + SECONDS(1))

void consume_fail(struct consume_run *t, const char *fmt, ...)
{
	struct buf text = { 0 };
	va_list ap;
	va_start(ap, fmt);
	buf_vprintf(&text, fmt, ap);
	va_end(ap);
	if (!t->has_failed && !t->is_leaving) (void)cli_fail(t->o, "%s", buf_str(&text));
	t->has_failed = true;
	buf_deinit(&text);
}

bool consume_is_stopped(const struct consume_run *t) { return t->work ? work_has_ended(t) : stop_signal() != 0; }

static bool exec_holds_messages(const struct consume_run *t) { return !t->work && !list_is_empty(&t->supervisor.held); }

static bool consume_waits_for_commands(const struct consume_run *t) { return t->work || t->exec.is_running; }

static const char *consume_label(const struct consume_run *t)
{
	return t->is_temporary ? t->group.station.label : t->group.label;
}

static void rejoin_request(struct consume_run *t, enum rejoin why, const char *reason)
{
	if (why <= t->rejoin) return;
	t->rejoin = why;
	(void)snprintf(t->rejoin_reason, sizeof t->rejoin_reason, "%s", reason);
}

static void on_connection_lost(struct consume_run *t, const char *reason)
{
	if (consume_may_reconnect(t) && !t->conn->is_denied)
		rejoin_request(t, REJOIN_CONNECT, reason);
	else
		consume_fail(t, "%s: %s", consume_label(t), reason);
}

/* ---- inboxes ---- */

/* Subscribes to a new inbox, whose name contains the subscription's id. The server drops pull requests to an earlier
 * inbox, because it has no subscriber. */
static uint64_t inbox_subscribe(struct consume_run *t)
{
	char pattern[INBOX_SUBJECT_BYTES];
	(void)snprintf(pattern, sizeof pattern, "%s.%llu.*", t->conn->inbox, (unsigned long long)t->conn->sid_next);
	return nats_conn_subscribe(t->conn, slice_of_str(pattern), SLICE_NULL);
}

static struct slice inbox_subject(
	const struct consume_run *t, char text[INBOX_SUBJECT_BYTES], uint64_t sid, uint64_t number)
{
	int n = snprintf(text, INBOX_SUBJECT_BYTES, "%s.%llu.%llu", t->conn->inbox, (unsigned long long)sid,
		(unsigned long long)number);
	return slice_of(text, (size_t)n);
}

static bool config_has_keys(json_t *config)
{
	return config_metadata(config, GROUP_ORDERED_BY_KEY) ||
	       config_metadata(config, setting_find("per_key")->metadata);
}

/* Starts without open pull requests and acknowledgements. */
static void inboxes_open(struct consume_run *t)
{
	/* A pull by name gives up on a partition that reads past the jobs of a busy key for over a second. */
	const bool could_end_early =
		!t->own.follow && config_has_keys(json_object_get(consume_first_info(t), "config"));
	const bool is_by_name = !could_end_early && consume_can_pull_by_name(t);
	t->sources = is_by_name ? &t->whole : t->parts;
	t->source_count = is_by_name ? 1 : t->count;
	for (unsigned i = 0; i < t->count; i++) t->parts[i].full_ns = 0;
	/* A returned message has used up a delivery, so -n must not fetch a surplus if deliveries are limited. */
	t->is_serial = *t->own.exec || (t->own.count && t->source_count > 1 &&
					       json_get_number(consume_first_info(t), "config.max_deliver") > 0);
	t->is_serial |= t->command && t->source_count > 1; /* the free slots can be offered to one partition only */
	for (unsigned i = 0; i < t->source_count; i++) {
		struct partition *p = &t->sources[i];
		*p = (struct partition) { .sid = inbox_subscribe(t),
			.batch = 1,
			.batch_max = t->is_serial && !t->command ? 1 : BATCH_MAX,
			.resume_seq = p->resume_seq,
			.resume_ns = p->resume_ns,
			.has_gap = p->has_gap,
			.is_dry = p->leader != PARTITION_UP,
			.leader = p->leader };
	}
	t->ack_sid = inbox_subscribe(t);
	nats_conn_forget_error(t->conn);
	t->waiting = t->acks_sent = t->acks_confirmed = t->ping_ns = 0;
}

/* ---- partitions without a leader ---- */

/* The answers come to the inboxes of the partitions, so the others are read meanwhile. Joining replaces temporary consumers,
 * so it waits for the end of a command. */
static void leaders_check(struct consume_run *t)
{
	for (unsigned i = 0; i < t->count; i++) {
		struct partition *p = &t->parts[i];
		if (p->leader == PARTITION_BACK && !exec_holds_messages(t)) rejoin_request(t, REJOIN_TO_CHECK, "");
		if (p->leader != PARTITION_DOWN || clock_ns() - p->asked_ns < LEADER_CHECK) continue;
		struct buf subject = { 0 };
		char inbox[INBOX_SUBJECT_BYTES];
		buf_printf(&subject, "$JS.API.STREAM.INFO.%s", t->group.parts[i].stream);
		nats_conn_publish(
			t->conn, buf_slice(&subject), inbox_subject(t, inbox, p->sid, 0), SLICE_NULL, SLICE_NULL);
		buf_deinit(&subject);
		p->asked_ns = clock_ns();
	}
}

static void on_leader_answer(struct consume_run *t, unsigned part, struct slice payload)
{
	json_t *answer = js_json_load_reply(payload);
	if (json_is_object(answer) && !answer_is_outage(answer)) t->parts[part].leader = PARTITION_BACK;
	if (json_get_field(answer, "state")) {
		(void)json_object_clear(t->group.parts[part].stream_info);
		(void)json_object_update(t->group.parts[part].stream_info, answer);
	}
	json_decref(answer);
}

/* ---- pulls ---- */

static bool pulls_by_name(const struct consume_run *t) { return t->sources == &t->whole; }

static bool waits_with_probes(const struct consume_run *t) { return t->is_serial && t->source_count > 1; }

static void pull_open(struct consume_run *t, unsigned index, bool waits)
{
	struct partition *p = &t->sources[index];
	const bool ends_if_full = pulls_by_name(t) || (waits_with_probes(t) && t->conn->info.thebes.n);
	const struct group_partition *consumer = &t->group.parts[index];
	struct buf subject = { 0 };
	char body[96], inbox[INBOX_SUBJECT_BYTES];
	uint64_t batch = u64_min(t->work ? work_free_slots(t) : p->batch, p->batch_max);
	if (t->own.count) batch = u64_min(batch, t->own.count - t->taken_count); /* a surplus is returned with a NAK */
	int n = waits ? snprintf(body, sizeof body, "{\"batch\":%llu,\"expires\":%llu%s}", (unsigned long long)batch,
				(unsigned long long)EXPIRES, waits_with_probes(t) ? ",\"max_bytes\":1" : "")
		      : snprintf(body, sizeof body, "{\"batch\":%llu,\"no_wait\":true%s}", (unsigned long long)batch,
				ends_if_full ? ",\"thebes_end_if_full\":true" : "");
	const struct slice stream = pulls_by_name(t) ? consume_station_stream(t) : slice_of_str(consumer->stream);
	buf_printf(&subject, "$JS.API.CONSUMER.MSG.NEXT.%.*s.%s", SLICE_FMT(stream),
		json_get_text(consumer->info, "name"));
	p->pull = ++t->pulls;
	nats_conn_publish(t->conn, buf_slice(&subject), inbox_subject(t, inbox, p->sid, p->pull), SLICE_NULL,
		slice_of(body, (size_t)n));
	buf_deinit(&subject);
	p->left = batch;
	p->opened_ns = clock_ns();
	p->first_ns = 0;
	p->is_waiting = waits;
	t->waiting += batch;
}

/* Ends a pull request and adapts the size of the next batch: larger after a fast one, smaller after a slow one. */
static void pull_close(struct consume_run *t, struct partition *p)
{
	consume_write(t);
	uint64_t took_ns = p->first_ns ? clock_ns() - p->first_ns : 0;
	if (p->left == 0 && took_ns < MILLIS(FAST_MS)) p->batch = u64_min(2 * p->batch, BATCH_MAX);
	if (took_ns > MILLIS(SLOW_MS)) p->batch = u64_max(p->batch / 2, 1);
	t->waiting -= p->left;
	p->left = 0;
	p->pull = 0;
	if (p->awaits_rate) p->awaits_rate = p->is_dry = false;
}

static bool has_enough(const struct consume_run *t) { return t->own.count && t->taken_count >= t->own.count; }

/* Asks the next partition that may have a message. Returns false if all are dry. */
static bool pull_next(struct consume_run *t)
{
	for (unsigned i = 0; i < t->source_count; i++)
		if (t->sources[i].pull && !t->sources[i].is_waiting) return true;
	for (unsigned i = 0; i < t->source_count; i++) {
		unsigned index = (t->next_part + i) % t->source_count;
		if (t->sources[index].is_dry || t->sources[index].pull) continue;
		t->next_part = index + 1;
		pull_open(t, index, false);
		return true;
	}
	return false;
}

/* Without --follow, a run waits for the acks of other members until the timeout. */
static bool partition_may_get_room(const struct consume_run *t, const struct partition *p)
{
	return p->full_ns && clock_ns() - p->full_ns < t->o->timeout_ns;
}

/* Opens pull requests where needed. Returns false if there is nothing left to wait for. */
static bool pull_all(struct consume_run *t)
{
	bool any = false;
	if (t->exec.is_running || (t->work && work_free_slots(t) == 0)) return true;
	if (has_enough(t)) return false;
	if (exec_holds_messages(t)) return true;
	any = t->is_serial && pull_next(t);
	for (unsigned i = 0; i < t->source_count; i++) {
		struct partition *p = &t->sources[i];
		if (p->leader != PARTITION_UP) continue;
		const bool waits = t->own.follow || p->awaits_rate || partition_may_get_room(t, p);
		bool wanted = !p->pull && (t->is_serial ? waits && p->is_dry : waits || !p->is_dry);
		if (wanted && t->acks_sent - t->acks_confirmed < ACKS_MAX) pull_open(t, i, waits);
		any = any || p->pull || wanted;
	}
	return any;
}

/* Returns true if the server should have replied by now. */
static bool pull_is_late(const struct consume_run *t)
{
	for (unsigned i = 0; i < t->source_count; i++) {
		const struct partition *p = &t->sources[i];
		uint64_t wait_ns_max = t->o->timeout_ns + (p->is_waiting ? OVERDUE : 0);
		if (p->pull && nats_conn_waited_ns(t->conn, u64_max(p->opened_ns, p->first_ns)) > wait_ns_max)
			return true;
	}
	return false;
}

static bool pull_is_overdue(const struct partition *p, uint64_t at_ns)
{
	return p->pull && p->is_waiting && p->opened_ns + OVERDUE < at_ns;
}

/* The end of an overdue request may be behind other messages that are not read yet. A PONG follows all of them. */
static void pulls_ping_if_overdue(struct consume_run *t)
{
	uint64_t now = clock_ns();
	for (unsigned i = 0; i < t->source_count && !t->ping_ns; i++) {
		if (!pull_is_overdue(&t->sources[i], now)) continue;
		t->ping_ns = now;
		nats_conn_ping(t->conn);
	}
}

/* Closes the requests that the server has lost, so that they are sent again. */
static void on_pong(struct consume_run *t)
{
	for (unsigned i = 0; i < t->source_count; i++)
		if (pull_is_overdue(&t->sources[i], t->ping_ns)) pull_close(t, &t->sources[i]);
	t->ping_ns = 0;
}

/* ---- received messages ---- */

/* Returns false for a status that means the same as from one partition. */
static bool on_status_by_name(struct consume_run *t, unsigned status, struct slice text)
{
	struct partition *p = &t->whole;
	if (status == 503 || slice_has_prefix(text, SLICE("Consumer Deleted"))) {
		rejoin_request(t, REJOIN_TO_CHECK, ""); /* the station may only have lost its name */
		return true;
	}
	if (p->is_waiting || (status != 408 && !slice_has_prefix(text, SLICE("Exceeded MaxAckPending")))) return false;
	if (p->first_ns) return true;
	p->is_dry = true;
	t->avoids_name = !t->own.follow;
	if (t->avoids_name) rejoin_request(t, REJOIN_TO_CHECK, "");
	return true;
}

/* The acks of a batch may free a key. With a rate, only 404 means that no message is left. */
static void on_no_more_messages(const struct consume_run *t, struct partition *p, unsigned status)
{
	json_t *config = json_object_get(t->group.parts[p - t->sources].info, "config");
	if (!p->is_waiting) p->full_ns = 0;
	if (status == 408 && config_metadata(config, setting_find("rate")->metadata))
		p->is_dry = p->awaits_rate = !p->is_waiting && !p->first_ns;
	else
		p->is_dry = !p->first_ns || !config_has_keys(config);
}

static void on_status(struct consume_run *t, struct partition *p, const struct wire_op *op, unsigned status)
{
	char inbox[INBOX_SUBJECT_BYTES];
	struct slice text = SLICE_NULL;
	(void)header_status(op->header, &text);
	bool is_current = p->pull && slice_eq(op->subject, inbox_subject(t, inbox, p->sid, p->pull));
	if (status == 100 || !is_current) return; /* a heartbeat, or the status of an earlier pull request */
	pull_close(t, p);
	if (pulls_by_name(t) && on_status_by_name(t, status, text)) return;
	if (status == 404 || status == 408) {
		on_no_more_messages(t, p, status);
	} else if (status == 503 || slice_has_prefix(text, SLICE("Consumer Deleted"))) {
		rejoin_request(t, REJOIN_IF_CHANGED, "the server sends no more messages: see the server's log");
	} else if (slice_has_prefix(text, SLICE("Server Shutdown"))) {
		on_connection_lost(t, "the server shuts down");
	} else if (waits_with_probes(t) && slice_has_prefix(text, SLICE("Message Size Exceeds MaxBytes"))) {
		p->is_dry = false;
	} else if (waits_with_probes(t) && slice_has_prefix(text, SLICE("Exceeded MaxAckPending"))) {
		p->is_dry = true;
		if (!p->full_ns) p->full_ns = clock_ns();
	} else if (p->batch_max > 1 && slice_has_prefix(text, SLICE("Exceeded MaxRequestBatch"))) {
		p->batch_max = 1;
	} else if (t->work && !slice_has_prefix(text, SLICE("Leadership Change"))) {
		char reason[WHY_BYTES];
		(void)snprintf(
			reason, sizeof reason, "the server sends no jobs: %.*s", SLICE_FMT(slice_first(text, 200)));
		rejoin_request(t, REJOIN_IF_CHANGED, reason);
	} else if (!slice_has_prefix(text, SLICE("Leadership Change"))) {
		consume_fail(t, "%s: the server sends no more messages: %.*s", consume_label(t),
			SLICE_FMT(slice_first(text, 200)));
	}
}

void consume_reply(struct consume_run *t, struct slice reply, const char *verb)
{
	if (reply.n) nats_conn_publish(t->conn, reply, SLICE_NULL, SLICE_NULL, slice_of_str(verb));
}

void consume_return(struct consume_run *t, struct slice reply)
{
	consume_reply(t, reply, t->command || t->conn->info.thebes.n ? ACK_RETURN : "-NAK");
}

void consume_request(
	struct consume_run *t, struct slice reply, struct slice header, struct slice payload, uint64_t number)
{
	char inbox[INBOX_SUBJECT_BYTES];
	nats_conn_publish(t->conn, reply, inbox_subject(t, inbox, t->ack_sid, number), header, payload);
}

static void on_ack_reply(struct consume_run *t, const struct wire_op *op, unsigned status)
{
	const uint8_t *dot = memrchr(op->subject.p, '.', op->subject.n);
	uint64_t number;
	if (!dot || slice_to_u64(slice_from(op->subject, (size_t)(dot - op->subject.p) + 1), &number) != OK) return;
	if (t->command) {
		if (t->work) work_on_reply(t, number, op->header);
		return;
	}
	t->acks_confirmed += number;
	t->ack_progress_ns = clock_ns();
	if (status && !answer_is_of_stale_ack(op->header))
		rejoin_request(t, REJOIN_IF_CHANGED,
			"an acknowledgement was refused: check with `thebes station info` whether the station is in "
			"doubt");
}

/* Prints a message or holds it for the command. Returns false if the run does not take it. */
static bool message_take(struct consume_run *t, unsigned part, const struct wire_op *op, const struct delivery *d)
{
	if (t->command) return t->work && work_hold(t, part, op);
	if (t->has_failed || t->is_leaving || t->is_unread || has_enough(t)) return false;
	if (!*t->own.exec) return consume_print(t, part, op, d);
	if (stop_signal()) return false;
	held_set(held_new(t), t, part, op);
	return true;
}

/* Counts a message for the open pull request. */
static void pull_count(struct consume_run *t, struct partition *p, const struct delivery *d)
{
	if (p->left == 0) return; /* from an earlier pull request */
	if (!p->first_ns) p->first_ns = clock_ns() - t->conn->transfer_ns;
	p->full_ns = 0;
	p->left--;
	t->waiting--;
	/* some servers send no status after fewer messages than requested */
	if (p->left == 0 || (!p->is_waiting && d->pending == 0 && !pulls_by_name(t))) pull_close(t, p);
}

static void on_message(struct consume_run *t, const struct wire_op *op)
{
	uint64_t sid;
	struct delivery d;
	unsigned status = op->header.n ? header_status(op->header, NULL) : 0;
	if (slice_to_u64(op->sid, &sid) != OK) return;
	if (sid == t->ack_sid) {
		on_ack_reply(t, op, status);
		return;
	}
	(void)delivery_parse(&d, op->reply);
	for (unsigned i = 0; status && i < t->source_count; i++)
		if (t->sources[i].sid == sid) on_status(t, &t->sources[i], op, status);
	if (status) return;
	for (unsigned i = 0; i < t->count; i++) {
		struct partition *p = pulls_by_name(t) ? &t->whole : &t->parts[i];
		/* the message of a pull request from before a reset has another sid */
		if ((p->sid != sid || pulls_by_name(t)) && !slice_eq_str(d.stream, t->group.parts[i].stream)) continue;
		if (p->leader != PARTITION_UP && op->reply.n == 0) {
			on_leader_answer(t, i, op->payload);
		} else if (message_take(t, i, op, &d)) {
			if (p->sid == sid) pull_count(t, p, &d);
		} else {
			if (t->work && p->sid == sid) pull_count(t, p, &d);
			consume_return(t, op->reply); /* so that another member gets it before the ack wait ends */
		}
		return;
	}
	if (!pulls_by_name(t) || op->reply.n == 0) return;
	consume_reply(t, op->reply, ACK_RETURN);
	struct buf station = { 0 };
	unsigned number;
	station_name_external(&station, d.stream, &number);
	buf_deinit(&station);
	t->delivering_count = (unsigned)u64_max(t->delivering_count, number);
	rejoin_request(t, REJOIN_TO_CHECK, "");
}

/* Also handles the messages that have arrived behind it, whose output and acknowledgements then form a batch. */
static void on_messages(struct consume_run *t, struct wire_op *op)
{
	const bool prints = !t->command && !*t->own.exec;
	on_message(t, op);
	while (prints && t->rejoin == REJOIN_NO && nats_conn_next_arrived(t->conn, op)) on_message(t, op);
	consume_write(t);
	consume_send_acks(t);
}

/* ---- the run ---- */

/* Withdraws all pull requests, and handles the messages that are on their way. With `awaits_acks` it also waits for the
 * confirmation of every acknowledgement. Returns false if the connection is broken, or after the timeout. */
static bool consume_drain(struct consume_run *t, bool awaits_acks)
{
	const uint64_t since_ns = clock_ns();
	struct wire_op op;
	bool ponged, is_drained = false;
	for (unsigned i = 0; i < t->source_count; i++) nats_conn_unsubscribe(t->conn, t->sources[i].sid);
	nats_conn_ping(t->conn);
	while (!is_drained || (awaits_acks && t->acks_confirmed < t->acks_sent)) {
		enum nats_next r = nats_conn_next_or_pong(t->conn, MILLIS(CONSUME_POLL_MS), &op, &ponged);
		if (r == NATS_BROKEN) return false;
		if (r == NATS_MSG) on_messages(t, &op);
		is_drained = is_drained || (ponged && !t->ping_ns);
		if (ponged) t->ping_ns = 0;
		if (r == NATS_TIMEOUT && !ponged && nats_conn_waited_ns(t->conn, since_ns) >= t->o->timeout_ns) {
			(void)snprintf(
				t->conn->why, sizeof t->conn->why, "timeout: no reply from the server (--timeout)");
			return false;
		}
	}
	return true;
}

/* Continues after a reset or a lost connection. The server answers the requests of consume_rejoin after it has applied
 * earlier acknowledgements, so their confirmations are no longer needed. */
static bool consume_resume(struct consume_run *t)
{
	if (t->rejoin != REJOIN_CONNECT && !consume_drain(t, false)) on_connection_lost(t, t->conn->why);
	t->acks_sent = t->acks_confirmed = 0;
	if (t->has_failed || t->is_unread || !consume_rejoin(t)) return false;
	if (t->ack_sid) nats_conn_unsubscribe(t->conn, t->ack_sid);
	inboxes_open(t);
	if (t->work) work_on_rejoin(t);
	return true;
}

/* A server that cannot read the next message from a tier keeps the pull request, and sends no status. */
static void on_pull_late(struct consume_run *t)
{
	const struct station_found *station = &t->group.station;
	struct buf reason = { 0 };
	buf_append_str(&reason, "timeout: no reply to a pull request (--timeout)");
	if (json_get_field(infos_first_led(station->infos), "tier"))
		buf_printf(&reason, "; its tier may not answer: see `thebes station info %s`", station->word);
	if (t->count > 1 && !t->own.follow)
		rejoin_request(t, REJOIN_IF_CHANGED, buf_str(&reason)); /* the request may be lost with its leader */
	else
		on_connection_lost(t, buf_str(&reason));
	buf_deinit(&reason);
}

static void on_idle(struct consume_run *t, bool waits)
{
	if (pull_is_late(t)) on_pull_late(t);
	if (t->acks_sent != t->acks_confirmed && nats_conn_waited_ns(t->conn, t->ack_progress_ns) > t->o->timeout_ns)
		rejoin_request(t, REJOIN_TO_CHECK, "");
	if (consume_waits_for_commands(t))
		supervisor_wait(t, true, CONSUME_POLL_MS);
	else if (!*t->own.exec)
		t->is_unread = waits && t->own.follow && output_is_unread();
}

/* Runs until all requested messages are finished and acknowledged, or something ends it. */
static void consume_loop(struct consume_run *t)
{
	struct wire_op op;
	for (;;) {
		if (t->rejoin != REJOIN_NO && !consume_resume(t)) return;
		if (*t->own.exec) exec_advance(t, !has_enough(t) && !stop_signal());
		if (t->work) work_advance(t, true);
		if (t->has_failed || t->is_unread || (!t->exec.is_running && consume_is_stopped(t))) return;
		leaders_check(t);
		if (t->rejoin != REJOIN_NO) continue;
		bool waits = pull_all(t);
		if (!waits && t->acks_sent == t->acks_confirmed) return;
		bool ponged;
		pulls_ping_if_overdue(t);
		const uint64_t wait_ns = consume_waits_for_commands(t) ? 0 : MILLIS(CONSUME_POLL_MS);
		switch (nats_conn_next_or_pong(t->conn, wait_ns, &op, &ponged)) {
		case NATS_MSG: on_messages(t, &op); break;
		case NATS_TIMEOUT:
			if (ponged) on_pong(t);
			if (!ponged || !t->work) on_idle(t, waits); /* further messages may be buffered behind a PONG */
			break;
		case NATS_BROKEN: on_connection_lost(t, t->conn->why); break;
		}
	}
}

/* Returns all messages that still arrive, then waits until the server has received that and confirmed every
 * acknowledgement, or until the timeout. After a timeout, unconfirmed messages are delivered again after ack_wait. */
static void consume_finish(struct consume_run *t)
{
	t->is_leaving = true;
	if (t->rejoin == REJOIN_CONNECT) return;
	bool awaits_acks = !t->conn->is_denied; /* a forbidden acknowledgement is never confirmed */
	if (consume_drain(t, awaits_acks) && !nats_conn_flush(t->conn)) return; /* also waits for the last NAK */
}

/* A run that has got its -n messages is complete. They are acknowledged, so a script must not discard them. */
static int consume_report_lack(const struct consume_run *t)
{
	json_t *lack = consume_lack_new(t);
	int code = cli_warn_partial(t->o, lack);
	json_decref(lack);
	if (has_enough(t)) return EXIT_DONE;
	for (unsigned i = 0; i < t->count; i++) {
		if (!t->parts[i].full_ns) continue;
		struct buf place = { 0 };
		partial_print_stream(&place, t->group.parts[i].stream);
		code = cli_fail(t->o,
			"%s has more messages, but the group is at its max_ack_pending there: see `thebes group info "
			"%s`",
			buf_str(&place), t->group.words);
		buf_deinit(&place);
	}
	return code;
}

/* Returns the exit code of a run that no signal has stopped. */
static int consume_report(const struct consume_run *t)
{
	const struct consumer_group *g = &t->group;
	const int code = consume_report_lack(t);
	size_t failed = json_object_size(t->exec.failed);
	if (failed && t->is_temporary)
		return cli_fail(t->o, "the command failed for %zu of the messages of %s", failed, g->station.label);
	if (failed)
		return cli_fail(t->o,
			"the command failed for %zu of the messages, which %s has not acknowledged: see `thebes "
			"group info %s`; --follow waits for retries",
			failed, g->label, g->words);
	if (t->taken_count || t->o->json || code != EXIT_DONE) return code;
	if (t->is_temporary)
		(void)fprintf(stderr, "nothing to consume from that position on (--follow waits for new messages)\n");
	else
		(void)fprintf(stderr,
			"nothing to consume for group %s at the moment (--follow waits for new messages)\n",
			t->own.group);
	return EXIT_DONE;
}

/* A worker that has drained after a signal has succeeded. */
static int consume_run_worker(struct consume_run *t)
{
	inboxes_open(t);
	if (work_open(t)) consume_loop(t);
	work_close(t);
	const bool has_failed = t->has_failed;
	consume_finish(t);
	return has_failed ? EXIT_FAILED : EXIT_DONE;
}

static int consume_run(struct consume_run *t)
{
	stop_catch_signals();
	bool is_joined = consume_join(t);
	if (is_joined && t->command) return consume_run_worker(t);
	if (is_joined) {
		inboxes_open(t);
		if (!*t->own.exec || exec_open(t)) consume_loop(t);
		if (*t->own.exec) exec_close(t);
	}
	bool has_failed = t->has_failed;
	int stopped_by = t->is_unread ? SIGPIPE : stop_signal();
	if (is_joined && (t->waiting || t->is_serial || has_failed || stopped_by)) consume_finish(t);
	consume_leave(t);
	if (has_failed) return EXIT_FAILED;
	return stopped_by ? EXIT_SIGNAL + stopped_by : consume_report(t);
}

static const char *consume_options_problem(const struct options *o, const struct consume_options *own)
{
	if (option_is_given(o, "exec") && !own->exec[strspn(own->exec, " \t\n")])
		return "--exec wants a command; an empty one would acknowledge every message";
	if (*own->exec && own->no_ack)
		return "--exec acknowledges a message when its command succeeds, so omit --no-ack";
	if (*own->exec && (option_flag(o, "raw") || option_flag(o, "null")))
		return "--exec gives each payload to the command unchanged, so omit --raw and --null";
	return NULL;
}

int cli_consume(struct nats_conn *conn, const struct options *o)
{
	const struct consume_options own = {
		.group = option_text(o, "group"),
		.exec = option_text(o, "exec"),
		.where = option_text(o, "where"),
		.count = option_number(o, "count"),
		.is_group_given = option_is_given(o, "group"),
		.follow = option_flag(o, "follow"),
		.no_reconnect = option_flag(o, "no-reconnect"),
		.no_ack = option_flag(o, "no-ack"),
	};
	const char *problem = consume_options_problem(o, &own);
	if (problem) return cli_usage_error(o, "%s", problem);
	return where_option_check(conn, o) ? consume_main(conn, o, own, NULL) : EXIT_USAGE;
}

int consume_main(
	struct nats_conn *conn, const struct options *o, struct consume_options own, const char *const *command)
{
	struct consume_run t = { .conn = conn, .o = o, .own = own, .command = command };
	if (!consumer_group_check_name(o, "--group: ", own.group)) return EXIT_USAGE;
	list_init(&t.supervisor.held);
	t.is_temporary = (position_is_given(o) || *own.where) && !own.is_group_given;
	int code = consumer_group_init(&t.group, conn, o, STATION_FIND_TO_READ_PART) ? EXIT_DONE : EXIT_FAILED;
	t.began_ns = reply_now_ns(infos_first_led(t.group.station.infos));
	if (code == EXIT_DONE && !position_parse(&t.position, o, t.began_ns)) code = EXIT_USAGE;
	if (code == EXIT_DONE) {
		consumer_group_set_name(&t.group, own.group);
		t.count = t.group.station.count;
		t.parts = mem_zalloc(t.count * sizeof *t.parts);
		for (unsigned i = 0; i < t.count; i++)
			if (json_get_flag(t.group.parts[i].stream_info, "no_leader"))
				t.parts[i].leader = PARTITION_DOWN;
		code = consume_run(&t);
	}
	if (code == EXIT_DONE && t.group.station.missing)
		code = cli_fail(o, "%s was read without its missing partition %u", t.group.station.label,
			t.group.station.missing);
	json_decref(t.exec.failed);
	mem_free(t.parts);
	buf_deinit(&t.line);
	printer_deinit(&t.printer);
	consumer_group_deinit(&t.group);
	return code;
}
