/* SPDX-License-Identifier: Apache-2.0 */
/* Requests of Thebes to recover from damage.
 *
 * THEBES.STREAM.SURVEY.<stream> reports the loss that an operator would accept: the number and sequences of messages
 * that cannot be read, the messages that may be delivered again, and the number that is kept. Nothing changes.
 *
 * THEBES.STREAM.RECOVER.<stream> accepts the loss (S7, S24) and returns the stream to service. Body:
 * {"accept_loss":true}. The answer has the same fields and the next sequence.
 *
 * A stream with several replicas has no leader while all are damaged. For such a stream the node of the client surveys
 * the replicas, and passes the request to the one from which the stream can continue (operator.h).
 *
 * THEBES.CATALOGUE.INFO and .RECOVER do the same for the catalogue. It belongs to all accounts, so they are answered
 * only for the system account, or if a single account has JetStream. */
#include "jetstream_internal.h"

#include <jansson.h>

#include "thebes/api_cluster.h"

#define NOT_DAMAGED "nothing of it is damaged"
#define NOT_IN_DOUBT "it is not in doubt"

static void recover_failed(struct api_request *r, enum err e)
{
	switch (e) {
	case ERR_UNSUPPORTED:
		api_refuse(r, JS_STORE_FAILED,
			"the positions of its messages are lost: restore the store from a backup, or delete the "
			"stream");
		return;
	case ERR_INVALID: /* S11: nothing is lost, but an entry cannot be applied */
		api_refuse(r, JS_STORE_FAILED,
			"nothing of it is lost: it stopped before an entry that this server cannot apply, see the "
			"server log");
		return;
	case ERR_NO_SPACE:
		/* Until level 11: the REST API of 0.7.0 searches this text. */
		api_refuse_for(r, JS_STORE_FAILED, CAUSE_NO_SPACE,
			"the disk is too full to copy the undamaged messages: free space, then try again");
		return;
	case ERR_BUSY:
		api_refuse(r, JS_STORE_FAILED,
			"a recovery is in progress, or has failed and needs a restart of the server: see the server "
			"log");
		return;
	case ERR_CORRUPT:
		api_refuse(r, JS_STORE_FAILED,
			"the recovery failed, see the server log; the damage remains, and you can try again");
		return;
	case ERR_ACCESS:
	case ERR_FILES:
	case ERR_NO_MEMORY:
		(void)js_error_set(&r->error, JS_STORE_FAILED,
			"a file cannot be opened (%s). That is no loss, so nothing was changed: `thebes doctor` names "
			"the file",
			err_text(e));
		api_fail(r);
		return;
	default: api_refuse_err(r, e); return;
	}
}

/* Returns true if there is a doubt and the body accepts the loss. Else the request is answered. */
static bool may_recover(struct api_request *r, const char *doubt)
{
	bool accepts = false;
	const struct js_param params[] = { { "accept_loss", JS_BOOL, &accepts } };
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return false;
	json_decref(root);
	if (!doubt) api_refuse(r, JS_BAD_REQUEST, NOT_IN_DOUBT);
	if (doubt && !accepts) api_refuse(r, JS_BAD_REQUEST, "accept_loss must be true");
	return doubt && accepts;
}

/* ---- survey of the loss ---- */

enum { RANGES_SHOWN = 1000 };

void api_survey_print(struct buf *b, const struct stream_survey *v, uint64_t next_seq)
{
	if (next_seq) json_put_u64(b, "next_seq", next_seq);
	json_put_u64(b, "lost", v->lost);
	json_begin_array(b, "lost_ranges");
	for (uint32_t i = 0; i < v->range_count && i < RANGES_SHOWN; i++) {
		json_begin_object(b, NULL);
		json_put_u64(b, "first", v->ranges[i].first);
		json_put_u64(b, "last", v->ranges[i].last);
		json_end_object(b);
	}
	json_end_array(b);
	if (v->is_end_unknown) json_put_u64(b, "unknown_after", v->known_to);
	if (v->again) {
		json_begin_object(b, "again");
		json_put_u64(b, "messages", v->again);
		json_put_u64(b, "first", v->again_first);
		json_put_u64(b, "last", v->again_last);
		json_end_object(b);
	}
	json_put_u64(b, "kept", v->kept);
	if (v->has_lost_records) json_put_bool(b, "deletions_lost", true);
}

/* "2 messages (sequences 160, 300 to 310)" */
static void print_lost_messages(struct buf *b, const struct stream_survey *v)
{
	enum { RANGES_NAMED = 5 };
	buf_printf(b, "%llu message%s", (unsigned long long)v->lost, v->lost == 1 ? "" : "s");
	for (uint32_t i = 0; i < v->range_count && i < RANGES_NAMED; i++) {
		const struct stream_range *r = &v->ranges[i];
		buf_printf(b, "%s%llu",
			i              ? ", "
			: v->lost == 1 ? " (sequence "
				       : " (sequences ",
			(unsigned long long)r->first);
		if (r->last > r->first) buf_printf(b, " to %llu", (unsigned long long)r->last);
	}
	if (v->range_count > RANGES_NAMED) buf_append_str(b, ", …");
	if (v->range_count) buf_append_byte(b, ')');
}

static void log_loss(const struct api_request *r)
{
	const struct stream_survey *v = &r->survey;
	struct buf text = { 0 };
	print_lost_messages(&text, v);
	if (v->is_end_unknown)
		buf_printf(&text, ", and an unknown number after sequence %llu", (unsigned long long)v->known_to);
	if (v->again)
		buf_printf(&text,
			"; up to %llu messages of sequences %llu to %llu may be delivered again after their ack",
			(unsigned long long)v->again, (unsigned long long)v->again_first,
			(unsigned long long)v->again_last);
	diag_line(r->api->diag, DIAG_WARN, "stream %s: an operator accepts the loss of %s", r->stream, buf_str(&text));
	buf_deinit(&text);
}

static void survey_done(struct stream_survey *v)
{
	struct api_request *r = CONTAINER_OF(v, struct api_request, survey);
	if (v->result != OK) {
		recover_failed(r, v->result);
		return;
	}
	struct buf b = { 0 };
	json_put_bool(&b, "success", true);
	api_survey_print(&b, v, 0);
	api_answer(r, &b);
}

/* ---- accepting the loss ---- */

static void recovered(struct stream_accept_loss *a)
{
	struct api_request *r = CONTAINER_OF(a, struct api_request, accept);
	if (a->result != OK) {
		recover_failed(r, a->result);
		return;
	}
	diag_line(r->api->diag, DIAG_WARN, "stream %s is in service again; its next message gets sequence %llu",
		r->stream, (unsigned long long)a->next_seq);
	api_wait(r);
}

/* The survey is complete: logs the loss and accepts it. */
static void loss_known(struct stream_survey *v)
{
	struct api_request *r = CONTAINER_OF(v, struct api_request, survey);
	struct station *s = v->result == OK ? api_station(r) : NULL;
	if (v->result != OK) recover_failed(r, v->result);
	if (!s) return;
	log_loss(r);
	r->is_recovery = true;
	r->accept = (struct stream_accept_loss) { .done = recovered };
	enum err e = stream_accept_loss(station_stream(s), &r->accept);
	if (e != OK) recover_failed(r, e);
}

/* ---- a stream with several replicas ---- */

#define SURVEY_PAUSE_NS MILLIS(100)
#define PENDING_NS SECONDS(75) /* longer than the delay between two repairs */

struct replica_recovery {
	struct api_extension extension;
	struct api_request *request; /* owns this */
	struct stream_recovery stream;
	struct io_timer timer;
	uint64_t until_ns;
	bool is_report;
};

static void replica_recovery_free(struct api_extension *x)
{
	struct replica_recovery *c = CONTAINER_OF(x, struct replica_recovery, extension);
	io_timer_stop(c->request->api->io, &c->timer);
	mem_free(c);
}

/* Sets r->survey and the next sequence from the loss and this node's replica. Returns false if the request is answered. */
static bool replica_loss_take(struct replica_recovery *c, bool is_recovered)
{
	struct api_request *r = c->request;
	const struct group_loss *loss = &c->stream.loss;
	struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	struct stream_state state;
	if (!s || station_group(s) != c->stream.group) {
		api_refuse(r, JS_STREAM_NOT_FOUND, NULL);
		return false;
	}
	stream_state(station_stream(s), &state);
	uint64_t stored = state.msgs + (loss->last_seq - u64_min(loss->last_seq, state.last_seq));
	stream_survey_deinit(&r->survey);
	r->survey = (struct stream_survey) { .lost = loss->count,
		.ranges = mem_alloc(GROUP_LOSS_RANGES_MAX * sizeof *r->survey.ranges),
		.range_count = loss->range_count,
		.kept = is_recovered ? state.msgs : stored - u64_min(stored, loss->count) };
	for (unsigned i = 0; i < loss->range_count; i++)
		r->survey.ranges[i] = (struct stream_range) { loss->ranges[i].first, loss->ranges[i].last };
	r->accept.next_seq = state.last_seq + 1;
	return true;
}

static void replica_recovered(struct operator_req *q, enum err e, struct buf *text)
{
	struct replica_recovery *c = CONTAINER_OF(q, struct replica_recovery, stream.req);
	struct api_request *r = c->request;
	(void)text;
	if (e == OK && !replica_loss_take(c, true)) return;
	r->is_recovery = true;
	r->accept.result = e;
	recovered(&r->accept);
}

static void replica_loss_known(struct replica_recovery *c)
{
	struct api_request *r = c->request;
	if (!replica_loss_take(c, false)) return;
	if (c->is_report) {
		survey_done(&r->survey);
		return;
	}
	if (!may_recover(r, "its replicas are damaged")) return;
	enum err e = operator_recover_stream(r->api->membership, &c->stream);
	if (e == OK) {
		c->stream.req.done = replica_recovered;
		log_loss(r);
	} else if (e == ERR_BUSY && io_now_ns(r->api->io) < c->until_ns) { /* the replica is writing */
		io_timer_start(r->api->io, &c->timer, SURVEY_PAUSE_NS);
	} else {
		recover_failed(r, e);
	}
}

static void replicas_surveyed(struct operator_req *q, enum err e, struct buf *text)
{
	struct replica_recovery *c = CONTAINER_OF(q, struct replica_recovery, stream.req);
	struct api_request *r = c->request;
	const uint64_t now = io_now_ns(r->api->io);
	const enum stream_verdict verdict = e == OK ? c->stream.verdict : STREAM_VERDICT_PENDING;
	if (e == ERR_TIMEOUT) buf_append_str(text, "a node does not answer: see `thebes cluster status`");
	if (verdict == STREAM_VERDICT_WORKING) c->until_ns = now + PENDING_NS;
	if (r->api->closing)
		api_drop(r);
	else if (e != OK && e != ERR_TIMEOUT && e != ERR_INVALID)
		api_refuse_err(r, e);
	else if (e == ERR_INVALID || (verdict == STREAM_VERDICT_PENDING && now > c->until_ns))
		api_refuse(r, JS_STORE_FAILED, buf_str(text));
	else if (verdict == STREAM_VERDICT_IN_SERVICE && text->n)
		api_refuse_for(r, JS_BAD_REQUEST, CAUSE_REPLICA_DAMAGED, buf_str(text));
	else if (verdict == STREAM_VERDICT_IN_SERVICE)
		api_refuse(r, JS_BAD_REQUEST, c->is_report ? NOT_DAMAGED : NOT_IN_DOUBT);
	else if (verdict == STREAM_VERDICT_ELSEWHERE)
		api_pass_to_node(r, c->stream.node);
	else if (verdict == STREAM_VERDICT_RECOVERABLE)
		replica_loss_known(c);
	else
		io_timer_start(r->api->io, &c->timer, SURVEY_PAUSE_NS);
}

static void replicas_survey(struct io_timer *t)
{
	struct replica_recovery *c = CONTAINER_OF(t, struct replica_recovery, timer);
	struct api_request *r = c->request;
	if (r->api->closing)
		api_drop(r);
	else if (!stations_find(r->api->stations, r->account->name, slice_of_str(r->stream)))
		api_refuse(r, JS_STREAM_NOT_FOUND, NULL);
	else
		operator_survey_stream(r->api->membership, &c->stream);
}

/* Returns false if the stream has one replica, or if its sole voter is here and in doubt. */
static bool replica_recovery_start(struct api_request *r, bool is_report)
{
	struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	uint64_t group = api_replicated_group(r->home, slice_of_str(r->stream));
	if (!s || !group || stream_doubt(station_stream(s))) return false;
	struct replica_recovery *c = NEW(struct replica_recovery);
	*c = (struct replica_recovery) { .extension.free = replica_recovery_free,
		.request = r,
		.stream = { .req.done = replicas_surveyed, .group = group },
		.timer.fire = replicas_survey,
		.until_ns = io_now_ns(r->api->io) + PENDING_NS,
		.is_report = is_report };
	r->extension = &c->extension;
	replicas_survey(&c->timer);
	return true;
}

/* ---- the requests about a stream ---- */

void api_stream_survey(struct api_request *r)
{
	if (replica_recovery_start(r, true)) return;
	struct station *s = api_station(r);
	if (!s) return;
	if (!stream_doubt(station_stream(s))) {
		api_refuse(r, JS_BAD_REQUEST, NOT_DAMAGED);
		return;
	}
	r->survey = (struct stream_survey) { .done = survey_done };
	enum err e = stream_survey(station_stream(s), &r->survey);
	if (e != OK) recover_failed(r, e);
}

void api_stream_recover(struct api_request *r)
{
	if (replica_recovery_start(r, false)) return;
	struct station *s = api_station(r);
	if (!s || !may_recover(r, stream_doubt(station_stream(s)))) return;
	r->survey = (struct stream_survey) { .done = loss_known };
	enum err e = stream_survey(station_stream(s), &r->survey);
	if (e != OK) recover_failed(r, e);
}

/* ---- the catalogue ---- */

static bool may_manage_catalogue(struct api_request *r)
{
	unsigned n = 0;
	LIST_EACH (node, &r->api->accounts) n += CONTAINER_OF(node, struct api_account, link)->is_enabled;
	if (n == 1 || r->account->is_system) return true;
	api_refuse(r, JS_BAD_REQUEST,
		"the catalogue belongs to all accounts: on a server with several JetStream accounts, this request "
		"needs a user of the system account");
	return false;
}

void api_catalogue_info(struct api_request *r)
{
	if (!may_manage_catalogue(r)) return;
	struct buf b = { 0 };
	const char *doubt = catalogue_doubt(r->api->catalogue);
	json_put_bool(&b, "success", true);
	if (doubt) {
		json_begin_object(&b, "doubt");
		if (catalogue_is_stopped(r->api->catalogue)) json_put_bool(&b, "stopped", true);
		json_put_str(&b, "reason", doubt);
		json_end_object(&b);
	}
	api_answer(r, &b);
}

static void catalogue_recovered(struct group_accept_loss *a)
{
	struct api_request *r = CONTAINER_OF(a, struct api_request, catalogue);
	if (a->result != OK) {
		recover_failed(r, a->result);
		return;
	}
	diag_line(r->api->diag, DIAG_WARN,
		"api: the catalogue is in service again without its damaged entries, as requested; streams that were "
		"found again are served after the next start");
	struct buf b = { 0 };
	json_put_bool(&b, "success", true);
	api_answer(r, &b);
}

void api_catalogue_recover(struct api_request *r)
{
	const char *doubt = catalogue_doubt(r->api->catalogue);
	if (!may_manage_catalogue(r) || !may_recover(r, doubt)) return;
	diag_line(r->api->diag, DIAG_WARN, "api: an operator accepts the loss of damaged entries of the catalogue: %s",
		doubt);
	r->catalogue = (struct group_accept_loss) { .done = catalogue_recovered };
	enum err e = catalogue_accept_loss(r->api->catalogue, &r->catalogue);
	if (e != OK) recover_failed(r, e);
}
