/* SPDX-License-Identifier: Apache-2.0 */
/* Makes the mirror hold the same messages as the old stream. A mirror copies no deletion, and its own limits may then
 * remove messages that the old stream keeps. */
#include "move/move.h"

#define QUIET_NS MILLIS(2500) /* two heartbeats of the origin */
#define EXPIRY_NS SECONDS(3)  /* the two sides remove an expired message at different times */
#define LIST_IDLE_NS SECONDS(60)
#define COPY_AGAIN "remove the mirror with `thebes station rm --exact`, so that it is copied again"
enum { LIST_BATCH = 1024 };

static uint64_t state_number(json_t *info, const char *key)
{
	return (uint64_t)json_get_number(json_get_field(info, "state"), key);
}

/* Sets *message (owned) to the message of one side with this sequence, or to the first one from there on; NULL: there is
 * none. */
static bool message_get(struct move *m, const char *api, uint64_t seq, bool is_exact, json_t **message)
{
	json_t *body = json_pack("{s:I,s:s*}", "seq", (json_int_t)seq, "next_by_subj", is_exact ? NULL : ">");
	*message = move_request(m, api, body, API_MSG_NOT_FOUND, "STREAM.MSG.GET.%s", m->name);
	return *message || m->failure.code == API_MSG_NOT_FOUND;
}

/* ---- catching up ---- */

/* nats-server lacks the member up_to_date. */
static bool mirror_is_idle(json_t *info)
{
	long long active = json_get_number(info, "mirror.active");
	return !json_get_field(info, "mirror.error") && json_get_number(info, "mirror.lag") == 0 && active >= 0 &&
	       (uint64_t)active < QUIET_NS && !json_is_false(json_get_field(info, "mirror.up_to_date"));
}

/* The mirror of a work queue has the only copy of its messages, so it must not be removed. */
static bool mirror_fail_stalled(const struct move *m)
{
	json_t *mirror = json_get_field(m->here, "mirror");
	const char *why = json_get_text(mirror, "error.description");
	bool is_spoilt = reply_is_error(mirror, JS_MIRROR_DIVERGED) || reply_is_error(mirror, JS_STORE_FAILED);
	if (reply_is_error(mirror, JS_CONSUMERS_MAX)) return move_fail(m, CONSUMERS_MAX_ADVICE);
	return move_fail(m, "its mirror does not advance: %s%s", *why ? why : "no message arrives",
		is_spoilt && !move_retains(m, "workqueue") ? ". If it is full or has diverged, " COPY_AGAIN : "");
}

/* Returns true if the mirror has an error that waiting does not end: any but a silent or absent origin. */
static bool mirror_is_refused(json_t *info)
{
	json_t *mirror = json_get_field(info, "mirror");
	return json_get_field(mirror, "error") && !reply_is_error(mirror, JS_MIRROR_SETUP) &&
	       !reply_is_error(mirror, JS_UNAVAILABLE);
}

bool move_await_copying(struct move *m)
{
	const uint64_t began_ns = clock_ns(), first = state_number(m->old, "first_seq");
	const uint64_t before = u64_max(state_number(m->here, "last_seq"), first ? first - 1 : 0);
	for (;; cluster_pause(m->conn)) {
		if (!move_read(m)) return false;
		if (!m->here) return move_fail(m, "its mirror was removed");
		bool advances = !json_get_field(m->here, "mirror.error") && state_number(m->here, "last_seq") > before;
		if (advances || mirror_is_idle(m->here)) return true;
		if (clock_ns() - began_ns > QUIET_NS + (mirror_is_refused(m->here) ? 0 : move_stall_timeout_ns(m)))
			return mirror_fail_stalled(m);
	}
}

bool move_catch_up(struct move *m)
{
	if (!move_read(m)) return false;
	const uint64_t goal = state_number(m->old, "last_seq");
	uint64_t reached = 0, advanced_ns = clock_ns();
	for (;;) {
		uint64_t last = state_number(m->here, "last_seq");
		if (!m->here) return move_fail(m, "its mirror was removed");
		if (reply_is_error(json_get_field(m->here, "mirror"), JS_MIRROR_DIVERGED))
			return mirror_fail_stalled(m);
		if (last >= goal) return true;
		if (last != reached) advanced_ns = clock_ns();
		reached = last;
		if (clock_ns() - advanced_ns > QUIET_NS && mirror_is_idle(m->here)) { /* the rest may be deleted */
			json_t *next;
			if (!message_get(m, m->old_api, last + 1, false, &next)) return false;
			if (!move_succeeded(next)) return true;
		}
		if (clock_ns() - advanced_ns > move_stall_timeout_ns(m) + QUIET_NS)
			return move_read(m) && mirror_fail_stalled(m);
		cluster_pause(m->conn);
		if (!move_read_here(m)) return false;
	}
}

/* ---- the sequences of one side, from a temporary consumer, or else one by one ---- */

struct seq_list {
	const char *api;  /* borrowed */
	json_t *consumer; /* owned: its information */
	uint64_t seqs[LIST_BATCH];
	size_t count, at;
	uint64_t pending;
	uint64_t last;  /* that was returned */
	bool uses_gets; /* the stream's limits allow no consumer, or have ended it */
};

static void seq_list_open(struct seq_list *l, struct move *m, const char *api)
{
	const long long limit_ns = json_get_number(m->config, "consumer_limits.inactive_threshold");
	const uint64_t idle_ns = limit_ns > 0 ? u64_min((uint64_t)limit_ns, LIST_IDLE_NS) : LIST_IDLE_NS;
	json_t *body = json_pack("{s:s,s:{s:s,s:b,s:b,s:I}}", "stream_name", m->name, "config", "ack_policy", "none",
		"headers_only", true, "mem_storage", true, "inactive_threshold", (json_int_t)idle_ns);
	l->api = api;
	l->consumer = api_try(m->conn, m->o, body, &m->failure, "%s.CONSUMER.CREATE.%s", api, m->name);
	l->pending = (uint64_t)json_get_number(l->consumer, "num_pending");
	l->uses_gets = !l->consumer;
}

static void seq_list_close(struct seq_list *l, struct move *m)
{
	if (!l->consumer) return;
	json_decref(api_try(m->conn, m->o, NULL, &m->failure, "%s.CONSUMER.DELETE.%s.%s", l->api, m->name,
		json_get_text(l->consumer, "name")));
	json_decref(l->consumer);
}

static bool seq_list_fill(struct seq_list *l, struct move *m)
{
	struct buf subject = { 0 }, inbox = { 0 }, body = { 0 };
	struct wire_op op;
	struct delivery d;
	const long long batch_max = json_get_number(l->consumer, "config.max_batch");
	const uint64_t wanted =
		u64_min(u64_min(l->pending, LIST_BATCH), batch_max > 0 ? (uint64_t)batch_max : LIST_BATCH);
	bool good = true;
	buf_printf(&subject, "%s.CONSUMER.MSG.NEXT.%s.%s", l->api, m->name, json_get_text(l->consumer, "name"));
	buf_printf(&inbox, "%s.list.%llu", m->conn->inbox, (unsigned long long)++m->conn->request_next);
	buf_printf(&body, "{\"batch\":%llu,\"no_wait\":true}", (unsigned long long)wanted);
	uint64_t sid = nats_conn_subscribe(m->conn, buf_slice(&inbox), SLICE_NULL);
	nats_conn_publish(m->conn, buf_slice(&subject), buf_slice(&inbox), SLICE_NULL, buf_slice(&body));
	for (l->count = l->at = 0; good && l->count < wanted && l->pending;) {
		good = nats_conn_await(m->conn, m->o->timeout_ns, &op) == NATS_MSG;
		if (good && delivery_parse(&d, op.reply)) {
			l->seqs[l->count++] = d.seq;
			l->pending = d.pending;
		} else if (good && slice_eq(op.subject, buf_slice(&inbox))) {
			unsigned status = op.header.n ? header_status(op.header, NULL) : 0;
			good = status == 404 || status == 408;
			if (l->count == 0) l->pending = 0; /* the rest has expired */
			break;
		}
	}
	nats_conn_unsubscribe(m->conn, sid);
	buf_deinit(&subject);
	buf_deinit(&inbox);
	buf_deinit(&body);
	return good;
}

/* Sets *seq to the next sequence; UINT64_MAX behind the last one. */
static bool seq_list_next(struct seq_list *l, struct move *m, uint64_t *seq)
{
	if (!l->uses_gets && l->at == l->count && l->pending) l->uses_gets = !seq_list_fill(l, m);
	if (l->uses_gets) {
		json_t *message;
		if (!message_get(m, l->api, l->last + 1, false, &message)) return false;
		*seq = message ? (uint64_t)json_get_number(message, "message.seq") : UINT64_MAX;
		json_decref(message);
	} else {
		*seq = l->at < l->count ? l->seqs[l->at++] : UINT64_MAX;
	}
	l->last = *seq;
	return true;
}

/* ---- differences; each is confirmed by a get, because a list may have lost a delivery ---- */

static bool surplus_delete(struct move *m, uint64_t seq)
{
	json_t *message;
	if (!message_get(m, m->old_api, seq, true, &message)) return false;
	if (move_succeeded(message)) return true;
	json_t *body = json_pack("{s:I,s:b}", "seq", (json_int_t)seq, "no_erase", true);
	json_t *here = move_request(m, MOVE_API_HERE, json_pack("{s:I}", "seq", (json_int_t)seq), API_MSG_NOT_FOUND,
		"STREAM.MSG.GET.%s", m->name);
	if (move_succeeded(here))
		return move_succeeded(move_request(m, MOVE_API_HERE, body, 0, "STREAM.MSG.DELETE.%s", m->name));
	json_decref(body);
	return m->failure.code == API_MSG_NOT_FOUND;
}

/* Fails unless the message has expired. */
static bool missing_check(struct move *m, uint64_t seq)
{
	const int64_t max_age_ns = json_get_number(m->config, "max_age");
	for (uint64_t until_ns = clock_ns() + EXPIRY_NS; clock_ns() < until_ns; cluster_pause(m->conn)) {
		json_t *message;
		if (!message_get(m, m->old_api, seq, true, &message)) return false;
		int64_t age_ns = reply_now_ns(NULL) - json_get_time_ns(message, "message.time");
		if (!move_succeeded(message) || (max_age_ns > 0 && age_ns >= max_age_ns)) return true;
	}
	return move_fail(m, "its mirror lacks message %llu, probably because of a limit of the stream: " COPY_AGAIN,
		(unsigned long long)seq);
}

static bool messages_compare(struct move *m, uint64_t last)
{
	struct seq_list old = { 0 }, here = { 0 };
	uint64_t theirs = 0, ours = 0;
	bool good = true;
	seq_list_open(&old, m, m->old_api);
	seq_list_open(&here, m, MOVE_API_HERE);
	while (good && u64_min(theirs, ours) <= last) {
		if (theirs == ours)
			good = seq_list_next(&old, m, &theirs) && seq_list_next(&here, m, &ours);
		else if (ours < theirs)
			good = surplus_delete(m, ours) && seq_list_next(&here, m, &ours);
		else
			good = missing_check(m, theirs) && seq_list_next(&old, m, &theirs);
	}
	seq_list_close(&old, m);
	seq_list_close(&here, m);
	return good;
}

static bool stream_has_holes(json_t *info)
{
	uint64_t count = state_number(info, "messages");
	return count && count != state_number(info, "last_seq") + 1 - state_number(info, "first_seq");
}

bool move_reconcile(struct move *m)
{
	if (move_retains(m, "workqueue")) return true; /* copying takes the messages out of the old one */
	if (!move_read(m)) return false;
	if (!m->here) return move_fail(m, "its mirror was removed");

	uint64_t first = state_number(m->old, "first_seq"), last = state_number(m->here, "last_seq");
	if (state_number(m->old, "messages") == 0) first = state_number(m->old, "last_seq") + 1;
	first = u64_min(first, last + 1);
	bool has_surplus = state_number(m->here, "messages") && state_number(m->here, "first_seq") < first;
	if (has_surplus && !move_succeeded(move_request(m, MOVE_API_HERE, json_pack("{s:I}", "seq", (json_int_t)first),
				   0, "STREAM.PURGE.%s", m->name)))
		return false;
	if (!move_read(m)) return false;
	if (stream_has_holes(m->old) || stream_has_holes(m->here)) return messages_compare(m, last);
	uint64_t kept_from = state_number(m->here, "messages") ? state_number(m->here, "first_seq") : last + 1;
	return kept_from <= u64_max(first, 1) || missing_check(m, kept_from - 1);
}
