/* SPDX-License-Identifier: Apache-2.0 */
/* A consumer in a backup of its stream: its configuration, and its pending and given up messages. Only applied records
 * count, as for the messages: an ack in flight may still remove its message, or become a dead letter. */
#include "state/missed.h"
#include "state/parts.h"

#include <jansson.h>
#include <stdlib.h>

#include "thebes/auth_creator.h"
#include "thebes/auth_principal.h"
#include "thebes/consumer_owned.h"
#include "thebes/json.h"
#include "thebes/json_writer.h"

#define PARTS_KEY "thebes_parts" /* beside `state`: the positions that hold with the parts */
enum { PRINTED_ROW_BYTES_MIN = 32 };
/* A restore keeps the consumers that are printed whole in memory until the last message. */
enum { TOTAL_ROWS_MAX = 1000 * 1000, TOTAL_BYTES_MAX = 128 * 1024 * 1024, TOTAL_EXEMPT_ROWS = 8 };

/* A message that was never delivered (order.c) has the time 0. */
static void print_pending(struct buf *b, const struct consumer *c)
{
	bool any = false;
	LIST_EACH (node, &c->pending.by_seq) {
		const struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		if (!consumer_has_applied(c, p->sseq)) continue;
		if (!any) json_begin_object(b, "pending");
		json_key_u64(b, p->sseq);
		json_begin(b);
		json_put_u64(b, "Sequence", u64_max(p->cseq, 1));
		json_put_i64(b, "Timestamp", p->count ? p->time_ns : 0);
		if (p->phase) json_put_u64(b, "thebes_phase", p->phase);
		if (p->phase == DELIVERY_FAILED) json_put_i64(b, "thebes_due", p->due_ns);
		if (p->reason_n) json_put_text(b, "thebes_reason", pending_last_error(p));
		json_end_object(b);
		any = true;
	}
	if (any) json_end_object(b);
}

/* Prints the number of redeliveries. Messages that reached max_deliver appear only here. */
static void print_redelivered(struct buf *b, const struct consumer *c)
{
	bool any = false;
	LIST_EACH (node, &c->pending.by_seq) {
		const struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		if (!consumer_has_applied(c, p->sseq) || p->count <= 1) continue;
		if (!any) json_begin_object(b, "redelivered");
		json_key_u64(b, p->sseq);
		json_put_u64(b, NULL, p->count - 1);
		any = true;
	}
	for (uint64_t seq = 0; (seq = seq_set_next(&c->applied.given_up, seq + 1)) != 0;) {
		if (!any) json_begin_object(b, "redelivered");
		json_key_u64(b, seq);
		json_put_i64(b, NULL, c->config.max_deliver);
		any = true;
	}
	if (any) json_end_object(b);
}

static void print_ahead(struct buf *b, const struct ahead *ahead)
{
	struct buf bytes = { 0 }, text = { 0 };
	if (!ahead_encode(ahead, &bytes, &(uint64_t) { 0 }, SIZE_MAX)) return;
	base64_encode(&text, buf_slice(&bytes));
	json_put_text(b, "thebes_ahead", buf_slice(&text));
	buf_deinit(&bytes);
	buf_deinit(&text);
}

/* Prints the positions, at most `last_sseq`. */
static void print_positions(struct buf *b, const struct consumer *c, uint64_t last_sseq)
{
	const uint64_t delivered_sseq = u64_min(c->applied.delivered_sseq, last_sseq);
	uint64_t cseq, sseq;
	consumer_ack_floor(c, &cseq, &sseq);
	if (c->config.annotation) sseq = u64_min(sseq, c->applied.ended_sseq); /* as in consumer_copy_encode */

	json_begin_object(b, "delivered");
	json_put_u64(b, "consumer_seq", c->applied.delivered_cseq);
	json_put_u64(b, "stream_seq", delivered_sseq);
	json_end_object(b);
	json_begin_object(b, "ack_floor");
	json_put_u64(b, "consumer_seq", u64_min(cseq, c->applied.delivered_cseq));
	json_put_u64(b, "stream_seq", u64_min(sseq, delivered_sseq));
	json_end_object(b);
}

/* Leaves the object open. */
static void print_settings(struct buf *b, const struct consumer *c)
{
	const struct consumer_config config = consumer_config_in_effect(c);
	json_begin(b);
	json_key(b, "config");
	consumer_config_print(b, &config);
	if (c->config.owner) json_put_str(b, "thebes_owner", c->config.owner);
	if (c->config.creator) json_put_str(b, CREATOR_KEY, c->config.creator);
	if (c->config.coverage) json_put_str(b, COVERAGE_KEY, c->config.coverage);
	if (c->config.is_local) json_put_bool(b, LOCAL_KEY, true);
	if (c->config.is_checked) json_put_bool(b, CHECKED_KEY, true);
	if (c->config.is_local || c->applied.missed.count) missed_put_json(b, &c->applied.missed);
}

void consumer_backup_print(struct buf *b, const struct consumer *c)
{
	print_settings(b, c);
	json_begin_object(b, "state");
	print_positions(b, c, UINT64_MAX);
	print_pending(b, c);
	print_redelivered(b, c);
	print_ahead(b, &c->applied.ahead);
	json_end_object(b);
	json_end_object(b);
}

bool consumer_backup_print_whole(
	struct buf *b, const struct consumer *c, size_t bytes_max, struct consumer_backup_total *total)
{
	const uint64_t rows = c->pending.map.count + c->applied.given_up.count, before = b->n;
	const bool is_total_full = total->rows + rows > TOTAL_ROWS_MAX || total->bytes > TOTAL_BYTES_MAX;
	if (is_total_full && rows > TOTAL_EXEMPT_ROWS) return false;
	if (rows * PRINTED_ROW_BYTES_MIN + consumer_pending_text_bytes(c) / 2 > bytes_max) return false;
	if (rows > 1 && diag_fault(c->set->diag, FAULT_small_groups_in_parts)) return false;

	consumer_backup_print(b, c);
	if (b->n - before > bytes_max) {
		b->n = before;
		return false;
	}
	total->rows += rows;
	total->bytes += b->n - before;
	return true;
}

void consumer_backup_print_head(struct buf *b, const struct consumer *c)
{
	const struct ahead ahead = ahead_head_of(&c->applied.ahead);
	print_settings(b, c);
	json_begin_object(b, "state");
	print_positions(b, c, consumer_finished_seq(c));
	json_end_object(b);

	json_begin_object(b, PARTS_KEY);
	print_positions(b, c, UINT64_MAX);
	print_ahead(b, &ahead);
	json_end_object(b);
	json_end_object(b);
}

/* ---- reading ---- */

void consumer_backup_deinit(struct consumer_backup *b)
{
	mem_free(b->config);
	mem_free(b->msgs);
	buf_deinit(&b->reasons);
	if (b->ahead) ahead_deinit(b->ahead);
	mem_free(b->ahead);
	*b = (struct consumer_backup) { 0 };
}

bool consumer_backup_set_config(struct consumer_backup *b, struct slice name, struct slice json,
	const struct stream_config *s, struct js_error *e)
{
	struct buf text = { 0 };
	struct create_request w;
	json_begin(&text);
	json_key(&text, "config");
	buf_append_slice(&text, json);
	json_end_object(&text);
	bool good = create_request_parse(&w, buf_slice(&text), e);
	buf_clear(&text);
	if (good) {
		mem_free(w.config.name);
		w.config.name = mem_zalloc(name.n + 1);
		memcpy(w.config.name, name.p, name.n);
		if (w.config.num_replicas > s->num_replicas) w.config.num_replicas = s->num_replicas;
		good = consumer_config_check(&w.config, s, e);
		consumer_config_print(&text, &w.config);
		mem_free(b->config);
		b->config = mem_strdup(buf_str(&text));
		consumer_config_deinit(&w.config);
		mem_free(w.stream_name);
	}
	buf_deinit(&text);
	return good;
}

/* Frees `config`. */
static void backup_replace_config(struct consumer_backup *b, struct consumer_config *config)
{
	struct buf text = { 0 };
	consumer_config_print_stored(&text, config);
	mem_free(b->config);
	b->config = mem_strdup(buf_str(&text));
	consumer_config_deinit(config);
	buf_deinit(&text);
}

void consumer_backup_set_owner(struct consumer_backup *b, struct slice owner)
{
	struct consumer_config config;
	if (!consumer_config_parse_stored(&config, slice_of_str(b->config))) return;
	mem_free(config.owner);
	config.owner = config.deliver_subject && owner.n ? consumer_text(owner) : NULL;
	backup_replace_config(b, &config);
}

void consumer_backup_set_creator(struct consumer_backup *b, struct slice creator)
{
	struct consumer_config config;
	if (!consumer_config_parse_stored(&config, slice_of_str(b->config))) return;
	mem_free(config.creator);
	config.creator =
		config.durable && creator.n && creator.n <= PRINCIPAL_BYTES_MAX ? consumer_text(creator) : NULL;
	backup_replace_config(b, &config);
}

static void consumer_backup_set_checked(struct consumer_backup *b)
{
	struct consumer_config config;
	if (!consumer_config_parse_stored(&config, slice_of_str(b->config))) return;
	config.is_checked = true;
	backup_replace_config(b, &config);
}

static void consumer_backup_set_coverage(struct consumer_backup *b, struct slice coverage)
{
	struct buf text = { 0 };
	if (coverage.n == 0 || coverage.n > COVERAGE_BYTES_MAX) return;
	buf_append(&text, b->config, strlen(b->config) - 1); /* without the closing brace */
	json_put_text(&text, COVERAGE_KEY, coverage);
	json_end_object(&text);
	mem_free(b->config);
	b->config = mem_strdup(buf_str(&text));
	buf_deinit(&text);
}

void consumer_backup_add(struct consumer_backup *b, const struct consumer_backup_msg *m)
{
	if (b->msg_count == b->msg_cap) {
		b->msg_cap = b->msg_cap ? b->msg_cap * 2 : 16;
		b->msgs = mem_realloc(b->msgs, b->msg_cap * sizeof *b->msgs);
	}
	b->msgs[b->msg_count++] = *m;
}

static int by_sseq(const void *a, const void *b)
{
	uint64_t x = ((const struct consumer_backup_msg *)a)->sseq, y = ((const struct consumer_backup_msg *)b)->sseq;
	return x < y ? -1 : x > y;
}

void consumer_backup_finish(struct consumer_backup *b)
{
	size_t n = 0;
	if (b->msg_count) qsort(b->msgs, b->msg_count, sizeof *b->msgs, by_sseq);
	for (size_t i = 0; i < b->msg_count; i++) {
		struct consumer_backup_msg *last = n ? &b->msgs[n - 1] : NULL, m = b->msgs[i];
		if (last && last->sseq == m.sseq) {
			if (m.cseq && !last->cseq) { /* the entry of the pending message has its failure */
				m.redelivered = last->redelivered > m.redelivered ? last->redelivered : m.redelivered;
				*last = m;
			}
			last->cseq = u64_max(last->cseq, m.cseq);
			last->time_ns = last->time_ns > m.time_ns ? last->time_ns : m.time_ns;
			last->redelivered = last->redelivered > m.redelivered ? last->redelivered : m.redelivered;
		} else {
			b->msgs[n++] = m;
		}
	}
	b->msg_count = n;
}

static bool parse_pair(const json_t *state, const char *key, uint64_t *cseq, uint64_t *sseq)
{
	const json_t *pair = js_json_get(state, key);
	return pair && js_json_u64(js_json_get(pair, "consumer_seq"), cseq) &&
	       js_json_u64(js_json_get(pair, "stream_seq"), sseq);
}

void consumer_backup_set_note(struct consumer_backup *b, struct consumer_backup_msg *m, struct pending_note note)
{
	const struct slice reason = dead_reason_cut(note.reason);
	m->phase = note.phase;
	m->due_ns = note.phase == DELIVERY_FAILED && note.due_ns > 0 ? note.due_ns : 0;
	m->reason_at = b->reasons.n;
	m->reason_n = reason.n;
	buf_append_slice(&b->reasons, reason);
}

static struct pending_note parse_note(const json_t *value)
{
	const json_int_t phase = json_integer_value(js_json_get(value, "thebes_phase"));
	return (struct pending_note) { json_integer_value(js_json_get(value, "thebes_due")),
		phase > 0 && phase < DELIVERY_PHASE_COUNT ? (enum pending_phase)phase : DELIVERY_RUNNING,
		json_slice(js_json_get(value, "thebes_reason")), 0 };
}

/* Adds the members of `pending` or `redelivered`, whose keys are sequences. */
static bool parse_msgs(struct consumer_backup *b, json_t *object, bool is_pending)
{
	const char *key;
	json_t *value;
	uint64_t time = 0, redelivered = 0;
	json_object_foreach(object, key, value)
	{
		struct consumer_backup_msg m = { 0 };
		if (slice_to_u64(slice_of_str(key), &m.sseq) != OK || m.sseq == 0) return false;
		if (is_pending) {
			if (!js_json_u64(js_json_get(value, "Sequence"), &m.cseq) || m.cseq == 0) return false;
			if (!js_json_u64(js_json_get(value, "Timestamp"), &time) || time > INT64_MAX) return false;
			m.time_ns = (int64_t)time;
			consumer_backup_set_note(b, &m, parse_note(value));
		} else {
			if (!js_json_u64(value, &redelivered)) return false;
			m.redelivered = (uint32_t)u64_min(redelivered, INT32_MAX);
		}
		consumer_backup_add(b, &m);
	}
	return true;
}

static bool parse_ahead(struct consumer_backup *b, const json_t *text)
{
	struct buf bytes = { 0 };
	if (!text) return true;
	if (!b->ahead) b->ahead = NEW(struct ahead);
	const bool is_valid =
		base64_decode(&bytes, json_slice(text)) && ahead_decode(b->ahead, buf_slice(&bytes)) == OK;
	buf_deinit(&bytes);
	return is_valid;
}

bool consumer_backup_parse(struct consumer_backup *b, struct slice name, struct slice json,
	const struct stream_config *s, struct js_error *e)
{
	json_t *root = js_json_load(json, e);
	if (!root) return false;
	json_t *config = js_json_get(root, "config"), *parts = js_json_get(root, PARTS_KEY);
	json_t *state = parts ? parts : js_json_get(root, "state");
	b->has_parts = parts != NULL;
	char *text = json_is_object(config) ? json_dumps(config, JSON_COMPACT) : NULL;
	bool good = text && parse_pair(state, "delivered", &b->delivered_cseq, &b->delivered_sseq) &&
		    parse_pair(state, "ack_floor", &b->floor_cseq, &b->floor_sseq) &&
		    parse_msgs(b, js_json_get(state, "pending"), true) &&
		    parse_msgs(b, js_json_get(state, "redelivered"), false) &&
		    parse_ahead(b, js_json_get(state, "thebes_ahead"));
	if (!good) (void)js_error_set(e, JS_INVALID_JSON, "no configuration or state");
	good = good && consumer_backup_set_config(b, name, slice_of_str(text), s, e);
	struct slice owner = slice_of_str(json_string_value(js_json_get(root, "thebes_owner")));
	if (good && owner.n) consumer_backup_set_owner(b, owner);
	const struct slice creator = json_slice(js_json_get(root, CREATOR_KEY));
	if (good && creator.n) consumer_backup_set_creator(b, creator);
	if (good && json_is_true(js_json_get(root, CHECKED_KEY))) consumer_backup_set_checked(b);
	if (good) consumer_backup_set_coverage(b, json_slice(js_json_get(root, COVERAGE_KEY)));
	b->is_local = json_is_true(js_json_get(root, LOCAL_KEY));
	missed_parse_json(&b->missed, root);
	consumer_backup_finish(b);
	free(text);
	json_decref(root);
	return good;
}
