/* SPDX-License-Identifier: Apache-2.0 */
/* Collects the messages of an atomic batch until its commit. A lost message leaves a gap in the batch's
 * sequences, which ends the batch.
 *
 * The schema checks each message when it arrives, because a worker may have to do that. All other stages run at the
 * commit (atomic_commit.c). */
#include "publishing_internal.h"
#include "thebes/advisory.h"

enum { ATOMIC_MSGS_DEFAULT = 1000 };

/* What the headers of a message say about its batch. */
struct batch_headers {
	struct slice id;
	uint64_t seq;
	enum { COMMIT_NONE, COMMIT_WITH_MESSAGE, COMMIT_EMPTY, COMMIT_INVALID } commit;
};

static uint64_t atomic_msgs_max(const struct station *s)
{
	int64_t set = s->stations->limits.batches.msgs_max;
	return set > 0 ? u64_min((uint64_t)set, STREAM_ENTRY_MSGS_MAX) : ATOMIC_MSGS_DEFAULT;
}

static void atomic_batch_advise(const struct atomic_batch *b, struct account *account, const char *reason)
{
	const struct station *s = b->open.station;
	struct advisory a;
	if (!advisory_begin(&a, s->stations->io, account, "advisory.v1.stream_batch_abandoned",
		    "ADVISORY.STREAM.BATCH_ABANDONED.%.*s", SLICE_FMT(station_stream_name(s))))
		return;
	if (account != s->account) advisory_text(&a, "account", s->account->name);
	advisory_text(&a, "stream", station_stream_name(s));
	advisory_text(&a, "batch", open_batch_id(&b->open));
	advisory_text(&a, "reason", slice_of_str(reason));
	advisory_send(&a);
}

void atomic_batch_end(struct atomic_batch *b, const char *reason)
{
	struct station *s = b->open.station;
	open_batch_unlist(&b->open);
	mem_quota_release(&s->store_account->memory, b->charged);
	if (reason) diag_count(s->stations->diag, COUNTER_atomic_batches_abandoned);
	if (reason) atomic_batch_advise(b, s->account, reason);
	if (reason && s->account != s->stations->auth->system)
		atomic_batch_advise(b, s->stations->auth->system, reason);
	for (size_t i = 0; i < b->count; i++) mem_free(b->msgs[i]);
	mem_free(b->msgs);
	mem_free(b->refusal);
	mem_free(b);
}

/* ---- checks ---- */

static bool batch_headers_parse(
	const struct station *s, const struct msg *m, struct batch_headers *out, struct js_error *e)
{
	const struct stream_config *c = stream_config(s->stream);
	struct slice commit = header_get(m->header, SLICE("Nats-Batch-Commit"));
	*out = (struct batch_headers) { .id = header_get(m->header, SLICE("Nats-Batch-Id")) };
	if (commit.p)
		out->commit = slice_eq(commit, SLICE("1"))     ? COMMIT_WITH_MESSAGE
			      : slice_eq(commit, SLICE("eob")) ? COMMIT_EMPTY
							       : COMMIT_INVALID;
	if (c->frozen_settings) return js_error_set(e, JS_REGION_READ_ONLY, NULL);
	if (c->sealed) return js_error_set(e, JS_STREAM_SEALED, NULL);
	if (c->max_msg_size >= 0 && m->header.n + m->payload.n > (uint64_t)c->max_msg_size)
		return js_error_set(e, JS_MESSAGE_TOO_LARGE, NULL);
	if (out->id.n > BATCH_ID_BYTES_MAX) return js_error_set(e, JS_ATOMIC_ID, NULL);
	return slice_to_u64(header_get(m->header, SLICE("Nats-Batch-Sequence")), &out->seq) == OK ||
	       js_error_set(e, JS_ATOMIC_SEQUENCE_MISSING, NULL);
}

static bool batch_headers_fit(const struct station *s, const struct batch_headers *headers, struct js_error *e)
{
	return headers->seq <= atomic_msgs_max(s) + (headers->commit == COMMIT_EMPTY) ||
	       js_error_set(e, JS_ATOMIC_TOO_LARGE, "%llu", (unsigned long long)atomic_msgs_max(s));
}

/* Returns the batch of the message, a new one for its first message. NULL: *e is set. */
static struct atomic_batch *atomic_batch_get(struct station *s, const struct batch_headers *headers, struct js_error *e)
{
	struct open_batch *open = open_batch_find(s, BATCH_ATOMIC, headers->id);
	if (open) return CONTAINER_OF(open, struct atomic_batch, open);
	if (headers->seq != 1) {
		if (batch_headers_fit(s, headers, e)) (void)js_error_set(e, JS_ATOMIC_INCOMPLETE, NULL);
		return NULL;
	}
	if (!open_batch_has_room(s, BATCH_ATOMIC)) {
		(void)js_error_set(e, JS_ATOMIC_TOO_MANY, NULL);
		return NULL;
	}
	struct atomic_batch *b = NEW(struct atomic_batch);
	open_batch_list(&b->open, s, BATCH_ATOMIC, headers->id);
	return b;
}

static uint64_t staged_bytes(const struct msg *m)
{
	return m->subject.n + m->header.n + m->payload.n + (m->lineage ? m->lineage->n : 0);
}

/* Returns false if the message ends the batch. *reason is then that of the advisory, if there is one. */
static bool atomic_batch_takes(const struct atomic_batch *b, const struct batch_headers *headers,
	struct prepared_msg *p, const char **reason, struct js_error *e)
{
	const struct station *s = b->open.station;
	uint64_t bytes_max = stream_entry_bytes_max(s->stream, b->count + 1);
	if (headers->commit == COMMIT_INVALID) return js_error_set(e, JS_ATOMIC_COMMIT, NULL);
	*reason = "unsupported";
	if (!batch_meets_api_level(p)) return js_error_set(e, JS_REQUIRED_API_LEVEL, NULL);
	*reason = "incomplete";
	if (headers->seq != b->count + 1 || (headers->commit == COMMIT_EMPTY && b->count == 0))
		return js_error_set(e, JS_ATOMIC_INCOMPLETE, NULL);
	*reason = "large";
	if (!batch_headers_fit(s, headers, e)) return false;
	if (headers->commit != COMMIT_EMPTY && b->bytes + staged_bytes(&p->msg) > bytes_max)
		return js_error_set(e, JS_ATOMIC_TOO_LARGE, "more than %llu bytes", (unsigned long long)bytes_max);
	*reason = NULL;
	return true;
}

static bool schema_is_unchanged(const struct atomic_batch *b, struct js_error *e)
{
	return b->schema_generation == station_schema_generation(b->open.station) ||
	       js_error_set(e, JS_SCHEMA_UNAVAILABLE, "the schema has changed during the batch: send it again");
}

/* Returns false if the message has to wait. A violation is reported at the commit, because earlier messages need not
 * have a reply subject. It makes no dead letter: the publisher still has the whole batch. */
static bool atomic_batch_check_schema(struct atomic_batch *b, const struct msg *m)
{
	struct station *s = b->open.station;
	struct admission a = { .stage = STAGE_schema };
	struct js_error e;
	if (b->refusal) return true;
	enum admit_verdict verdict = stage_schema(s, m, &a, &e);
	if (verdict == ADMIT_WAIT) return false;
	station_schema_count(s, &a);
	if (b->count == 0) b->schema_generation = station_schema_generation(s);
	if (verdict != ADMIT_PASS) station_count_verdict(s, &a, ADMIT_REJECT);
	if (verdict != ADMIT_PASS || !schema_is_unchanged(b, &e)) b->refusal = mem_dup(&e, sizeof e);
	return true;
}

/* ---- messages ---- */

static struct slice staged_copy(uint8_t **at, struct slice from)
{
	struct slice copy = slice_of(*at, from.n);
	if (from.n) memcpy(*at, from.p, from.n);
	*at += from.n;
	return copy;
}

static bool atomic_batch_stage(struct atomic_batch *b, const struct msg *m, struct js_error *e)
{
	struct station *s = b->open.station;
	size_t bytes = sizeof(struct staged_msg) + staged_bytes(m);
	if (!mem_quota_charge(&s->store_account->memory, bytes))
		return js_error_set(e, JS_INSUFFICIENT_RESOURCES, NULL);
	struct staged_msg *staged = mem_alloc(bytes);
	uint8_t *at = staged->text;
	staged->msg = (struct msg) { .account = s->account, .lineage = &staged->lineage };
	staged->msg.subject = staged_copy(&at, m->subject);
	staged->msg.header = staged_copy(&at, m->header);
	staged->msg.payload = staged_copy(&at, m->payload);
	staged->lineage = staged_copy(&at, m->lineage ? *m->lineage : SLICE_NULL);
	if (b->count == b->cap) {
		b->cap = b->cap ? 2 * b->cap : 8;
		b->msgs = mem_realloc(b->msgs, b->cap * sizeof(struct staged_msg *));
	}
	b->msgs[b->count++] = staged;
	b->bytes += staged_bytes(m);
	b->charged += bytes;
	return true;
}

/* Ends the batch, unless the commit has to wait; it returns false then. */
static bool atomic_batch_finish(struct atomic_batch *b, const struct batch_headers *headers, struct reply_to to)
{
	struct station *s = b->open.station;
	struct js_error e = { 0 };
	enum err result = ERR_INVALID;
	if (b->refusal)
		e = *b->refusal;
	else if (schema_is_unchanged(b, &e))
		result = atomic_commit(b, to, headers->commit == COMMIT_EMPTY, &e);
	b->awaits_commit = result == ERR_BUSY;
	if (b->awaits_commit) return false;
	atomic_batch_end(b, NULL);
	diag_count(s->stations->diag, result == OK ? COUNTER_atomic_batches_committed : COUNTER_atomic_batches_refused);
	if (result == ERR_INVALID)
		station_reject(s, to, &e);
	else if (result != OK)
		station_reply_failure(s, to, result, true);
	return true;
}

/* Returns false if the message has to wait. */
static bool atomic_batch_add(
	struct atomic_batch *b, const struct batch_headers *headers, struct prepared_msg *p, struct reply_to to)
{
	struct station *s = b->open.station;
	struct js_error e;
	const char *reason = NULL;
	bool is_taken = atomic_batch_takes(b, headers, p, &reason, &e);
	if (is_taken && headers->commit != COMMIT_EMPTY) {
		if (!atomic_batch_check_schema(b, &p->msg)) return false;
		is_taken = atomic_batch_stage(b, &p->msg, &e);
	}
	if (!is_taken) {
		atomic_batch_end(b, reason);
		station_reject(s, to, &e);
		return true;
	}
	if (headers->commit != COMMIT_NONE) return atomic_batch_finish(b, headers, to);
	station_reply(s, to, SLICE_NULL);
	return true;
}

bool atomic_batch_accept(struct station *s, const struct msg *m, struct reply_to to)
{
	struct batch_headers headers;
	struct prepared_msg p;
	struct js_error e;
	struct atomic_batch *b = batch_headers_parse(s, m, &headers, &e) ? atomic_batch_get(s, &headers, &e) : NULL;
	if (!b) {
		station_reject(s, to, &e);
		return true;
	}
	/* A commit that has waited comes again. If the backlog has refused it, any other message meets a gap. */
	if (b->awaits_commit && station_is_releasing(s) && headers.commit != COMMIT_NONE &&
		headers.seq == b->count + (headers.commit == COMMIT_EMPTY))
		return atomic_batch_finish(b, &headers, to);
	if (b->awaits_commit) headers.seq = 0;
	prepared_msg_init(&p, s, m);
	bool is_decided = atomic_batch_add(b, &headers, &p, to);
	prepared_msg_deinit(&p);
	return is_decided;
}
