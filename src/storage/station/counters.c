/* SPDX-License-Identifier: Apache-2.0 */
/* Counters: the leader turns an increment into a message with the new value before the stages see it. The
 * last message of a subject is the whole state of its counter, so replicas and later leaders need nothing else.
 *
 *   the value before:  earlier in the same write ─> in flight ─> in memory ─> on disk (the message waits in the backlog) */
#include <stdlib.h>

#include "counter_number.h"
#include "publishing_internal.h"
#include "thebes/json.h"

#define INCREMENT SLICE("Nats-Incr")
#define SOURCES SLICE("Nats-Counter-Sources")

/* A message with a counter's value that is read from disk. */
struct loaded_value {
	struct list link; /* in counter_loader.wanted until it is read */
	uint64_t seq;
	enum err result; /* ERR_AGAIN: not read yet */
	struct buf header, payload;
	struct buf subject, whole_header; /* these and `payload` also of a job, for station_load_message */
	struct provenance provenance;
};

/* Exists while the first message of the backlog waits for values. */
struct counter_loader {
	struct station *station; /* borrowed: its owner */
	struct map values;       /* of struct loaded_value (owned), by sequence */
	struct list wanted;      /* the first one is being read */
	struct stream_read read;
};

/* ---- reading from disk ---- */

static struct slice loaded_value_key(const void *item)
{
	return map_key_u64(&((const struct loaded_value *)item)->seq);
}

static struct provenance provenance_of(const struct stream_msg *m)
{
	const struct lineage lineage = lineage_decode(m->lineage);
	return (struct provenance) { lineage.kind, lineage.stream_id, lineage.seq, m->time_ns };
}

static void loader_read_first(struct counter_loader *l);

static void loader_read_done(struct stream_read *r)
{
	struct counter_loader *l = CONTAINER_OF(r, struct counter_loader, read);
	struct loaded_value *v = CONTAINER_OF(list_pop_front(&l->wanted), struct loaded_value, link);
	v->result = r->result;
	if (r->result == OK) {
		const struct stream_config *c = stream_config(l->station->stream);
		buf_append_slice(&v->header, header_get(r->msgs[0].header, SOURCES));
		if (c->allow_msg_counter || stream_config_has_job_ids(c)) {
			buf_append_slice(&v->subject, r->msgs[0].subject);
			buf_append_slice(&v->whole_header, r->msgs[0].header);
			buf_append_slice(&v->payload, r->msgs[0].payload);
		}
		v->provenance = provenance_of(&r->msgs[0]);
	}
	stream_read_release(r);
	if (v->result == ERR_CLOSED) { /* the stream cancels all reads: none may start */
		for (struct list *node; (node = list_pop_front(&l->wanted)) != NULL;)
			CONTAINER_OF(node, struct loaded_value, link)->result = ERR_CLOSED;
	}
	if (list_is_empty(&l->wanted))
		station_backlog_resume(l->station);
	else
		loader_read_first(l);
}

static struct stream_read read_of_value(uint64_t seq)
{
	return (struct stream_read) { .done = loader_read_done, .from = seq, .is_exact = true, .max_msgs = 1 };
}

static void loader_read_first(struct counter_loader *l)
{
	l->read = read_of_value(CONTAINER_OF(l->wanted.next, struct loaded_value, link)->seq);
	stream_read_start(l->station->stream, &l->read);
}

static void loader_add(struct station *s, uint64_t seq)
{
	if (!s->counter_loader) {
		s->counter_loader = NEW(struct counter_loader);
		s->counter_loader->station = s;
		map_init(&s->counter_loader->values, 0, loaded_value_key);
		list_init(&s->counter_loader->wanted);
	}
	struct counter_loader *l = s->counter_loader;
	struct loaded_value *v = NEW(struct loaded_value);
	bool is_idle = list_is_empty(&l->wanted);
	*v = (struct loaded_value) { .seq = seq, .result = ERR_AGAIN };
	(void)map_put(&l->values, v);
	list_push_back(&l->wanted, &v->link);
	if (is_idle) loader_read_first(l);
}

static const struct loaded_value *loader_find(const struct station *s, uint64_t seq)
{
	return s->counter_loader ? map_get(&s->counter_loader->values, map_key_u64(&seq)) : NULL;
}

enum err station_load_provenance(struct station *s, uint64_t seq, struct provenance *out)
{
	const struct loaded_value *v = loader_find(s, seq);
	if (v) {
		*out = v->provenance;
		return v->result;
	}
	struct stream_read r = read_of_value(seq);
	if (stream_read_now(s->stream, &r) != OK) {
		loader_add(s, seq);
		return ERR_AGAIN;
	}
	*out = provenance_of(&r.msgs[0]);
	stream_read_release(&r);
	return OK;
}

enum err station_load_message(
	struct station *s, uint64_t seq, void (*take)(void *arg, const struct stream_msg *m), void *arg)
{
	const struct loaded_value *v = loader_find(s, seq);
	if (v && v->result != OK) return v->result;
	if (v && v->subject.n == 0) return ERR_NOT_FOUND; /* it was read under another retention */
	if (v) {
		take(arg, &(struct stream_msg) { .seq = seq,
				  .time_ns = v->provenance.time_ns,
				  .subject = buf_slice(&v->subject),
				  .header = buf_slice(&v->whole_header),
				  .payload = buf_slice(&v->payload) });
		return OK;
	}

	struct stream_read r = read_of_value(seq);
	if (stream_read_now(s->stream, &r) != OK) {
		loader_add(s, seq);
		return ERR_AGAIN;
	}
	take(arg, &r.msgs[0]);
	stream_read_release(&r);
	return OK;
}

bool counters_are_loading(const struct station *s)
{
	return s->counter_loader && !list_is_empty(&s->counter_loader->wanted);
}

void counters_forget_loaded(struct station *s)
{
	struct counter_loader *l = s->counter_loader;
	struct loaded_value *v;
	if (!l) return;
	if (!list_is_empty(&l->wanted)) stream_read_cancel(&l->read);
	for (size_t i = 0; (v = map_next(&l->values, &i)) != NULL;) {
		buf_deinit(&v->header);
		buf_deinit(&v->payload);
		buf_deinit(&v->subject);
		buf_deinit(&v->whole_header);
		mem_free(v);
	}
	map_deinit(&l->values);
	mem_free(l);
	s->counter_loader = NULL;
}

/* ---- the value before ---- */

struct counter_state {
	json_t *body;    /* owned; NULL: the counter is new */
	json_t *sources; /* owned: {stream: {subject: value}}; NULL: none */
	struct counter_number value;
};

static enum admit_verdict counter_refuse(struct js_error *e, enum js_error_id id)
{
	(void)js_error_set(e, id, NULL);
	return ADMIT_REJECT;
}

static json_t *counter_json_load(struct slice text)
{
	return text.n ? json_loadb((const char *)text.p, text.n, 0, NULL) : NULL;
}

/* A missing value is 0. */
static bool counter_json_number(const json_t *v, struct counter_number *out)
{
	*out = (struct counter_number) { 0 };
	return !v || counter_number_parse(json_slice(v), out);
}

static enum admit_verdict state_parse(
	struct counter_state *out, struct slice sources, struct slice payload, struct js_error *e)
{
	out->body = counter_json_load(payload);
	out->sources = counter_json_load(sources);
	bool is_valid = json_is_object(out->body) && (sources.n == 0 || json_is_object(out->sources)) &&
			counter_json_number(json_object_get(out->body, "val"), &out->value);
	return is_valid ? ADMIT_PASS : counter_refuse(e, JS_COUNTER_BROKEN);
}

static enum admit_verdict state_read(struct station *s, uint64_t seq, struct counter_state *out, struct js_error *e)
{
	const struct loaded_value *v = loader_find(s, seq);
	if (v && v->result == OK) return state_parse(out, buf_slice(&v->header), buf_slice(&v->payload), e);
	if (v && v->result == ERR_AGAIN) return ADMIT_WAIT;
	if (v) return counter_refuse(e, v->result == ERR_CORRUPT ? JS_COUNTER_BROKEN : JS_UNAVAILABLE);
	struct stream_read r = read_of_value(seq);
	if (stream_read_now(s->stream, &r) != OK) {
		diag_count(s->stations->diag, COUNTER_increment_disk_reads);
		loader_add(s, seq);
		return ADMIT_WAIT;
	}
	enum admit_verdict verdict = state_parse(out, header_get(r.msgs[0].header, SOURCES), r.msgs[0].payload, e);
	stream_read_release(&r);
	return verdict;
}

static enum admit_verdict state_find(
	struct station *s, struct slice subject, struct counter_state *out, struct js_error *e)
{
	struct slice header, payload;
	enum err inflight = stream_inflight_last_msg(s->stream, subject, &header, &payload);
	if (inflight == OK && diag_fault(s->stations->diag, FAULT_bug_counter_in_flight_unseen)) return ADMIT_PASS;
	if (inflight == OK) return state_parse(out, header_get(header, SOURCES), payload, e);
	if (inflight == ERR_AGAIN) return ADMIT_WAIT;
	if (!stream_last_is_known(s->stream, subject)) {
		stream_find_last(s->stream, subject, NULL);
		return ADMIT_WAIT;
	}
	uint64_t seq = stream_inflight_subject(s->stream, subject, NULL);
	return seq ? state_read(s, seq, out, e) : ADMIT_PASS;
}

/* ---- the new message ---- */

static enum js_error_id increment_check(const struct msg *m, bool is_copy, struct counter_number *increment)
{
	struct slice text = header_get(m->header, INCREMENT), key, value;
	if (text.n == 0) return JS_COUNTER_INCREMENT_MISSING;
	if (!counter_number_parse(text, increment)) return JS_COUNTER_INCREMENT_INVALID;
	if (is_copy) return JS_OK;
	if (m->payload.n) return JS_COUNTER_PAYLOAD;
	for (size_t at = 0; header_next(m->header, &at, &key, &value);)
		if (value.n && (slice_has_prefix(key, SLICE("Nats-Expected-")) || slice_eq(key, SLICE("Nats-Rollup"))))
			return JS_COUNTER_INCREMENT_INVALID;
	return subject_is_literal(m->subject) ? JS_OK : JS_COUNTER_INCREMENT_INVALID;
}

/* Returns the field of a Nats-Stream-Source with this number, from 0; empty if there is none. */
static struct slice source_field(struct slice mark, unsigned number)
{
	ptrdiff_t space = slice_find(mark, ' ');
	for (; number && space >= 0; number--, space = slice_find(mark, ' '))
		mark = slice_from(mark, (size_t)space + 1);
	if (number) return SLICE_NULL;
	return space < 0 ? mark : slice_first(mark, (size_t)space);
}

/* A source may have missed messages, so its increment is the difference to the last value that came from it. Appends
 * that to `increment`, and enters the new value into the sources. Returns false if a value is invalid. */
static bool state_add_source(struct counter_state *state, const struct msg *m, struct buf *increment)
{
	struct slice mark = header_get(m->header, SLICE("Nats-Stream-Source"));
	struct slice origin = source_field(mark, 0), subject = source_field(mark, 4);
	struct counter_number now, before;
	if (subject.n == 0) subject = m->subject;
	if (origin.n == 0) return false;
	if (!state->sources) state->sources = json_object();
	if (!json_object_getn(state->sources, (const char *)origin.p, origin.n))
		(void)json_object_setn_new(state->sources, (const char *)origin.p, origin.n, json_object());
	json_t *values = json_object_getn(state->sources, (const char *)origin.p, origin.n);
	json_t *body = counter_json_load(m->payload), *value = json_object_get(body, "val");
	bool is_valid = value && counter_json_number(value, &now) &&
			counter_json_number(json_object_getn(values, (const char *)subject.p, subject.n), &before);
	if (is_valid) {
		before.is_negative = !before.is_negative;
		counter_number_add(increment, now, before);
		is_valid = json_object_setn(values, (const char *)subject.p, subject.n, value) == 0;
	}
	json_decref(body);
	return is_valid;
}

/* Only the server writes the sources. `increment` replaces that of the header unless it is empty. */
static void counted_header_print(struct buf *out, struct slice header, struct slice increment, const json_t *sources)
{
	struct slice key, value;
	header_start(out, 0, NULL);
	for (size_t at = 0; header_next(header, &at, &key, &value);)
		if (!slice_eq(key, SOURCES))
			(void)header_append(out, key, increment.n && slice_eq(key, INCREMENT) ? increment : value);
	if (json_object_size(sources) == 0) return;
	char *text = json_dumps(sources, JSON_COMPACT | JSON_SORT_KEYS);
	ASSERT(text != NULL);
	(void)header_append(out, SOURCES, slice_of_str(text));
	free(text);
}

#define VALUE_BEFORE "{\"val\":\""
#define VALUE_AFTER "\"}"

static struct slice counted_value(struct slice payload)
{
	const size_t before = sizeof VALUE_BEFORE - 1, after = sizeof VALUE_AFTER - 1;
	ASSERT(payload.n > before + after);
	return slice_of(payload.p + before, payload.n - before - after);
}

static enum js_error_id counter_compute(
	struct prepared_msg *p, struct counter_state *state, struct counter_number increment, bool is_copy)
{
	struct buf difference = { 0 }, header = { 0 };
	struct counter_number sum;
	enum js_error_id id = JS_COUNTER_BROKEN;
	if (!is_copy || (state_add_source(state, &p->msg, &difference) &&
				counter_number_parse(buf_slice(&difference), &increment))) {
		buf_append_str(&p->payload, VALUE_BEFORE);
		counter_number_add(&p->payload, state->value, increment);
		buf_append_str(&p->payload, VALUE_AFTER);
		id = counter_number_parse(counted_value(buf_slice(&p->payload)), &sum) ? JS_OK
										       : JS_COUNTER_INCREMENT_INVALID;
	}
	if (id == JS_OK) {
		counted_header_print(&header, p->msg.header, buf_slice(&difference), state->sources);
		prepared_msg_set_header(p, &header);
		p->msg.payload = buf_slice(&p->payload);
		p->msg.preview = NULL;
	}
	buf_deinit(&difference);
	return id;
}

enum admit_verdict counter_apply(
	struct station *s, struct prepared_msg *p, const struct msg *earlier, bool is_copy, struct js_error *e)
{
	struct counter_number increment;
	struct counter_state state = { 0 };
	ASSERT(stream_config(s->stream)->allow_msg_counter && p->payload.n == 0);
	if (stream_config(s->stream)->frozen_settings) return counter_refuse(e, JS_REGION_READ_ONLY);
	if (stream_config(s->stream)->sealed) return counter_refuse(e, JS_STREAM_SEALED);
	enum js_error_id id = increment_check(&p->msg, is_copy, &increment);
	if (id != JS_OK) return counter_refuse(e, id);
	enum admit_verdict verdict =
		earlier ? state_parse(&state, header_get(earlier->header, SOURCES), earlier->payload, e)
			: state_find(s, p->msg.subject, &state, e);
	if (verdict == ADMIT_PASS) id = counter_compute(p, &state, increment, is_copy);
	json_decref(state.body);
	json_decref(state.sources);
	return id == JS_OK ? verdict : counter_refuse(e, id);
}

void counter_ack_print(struct buf *b, struct slice payload)
{
	buf_printf(b, ",\"val\":\"%.*s\"", SLICE_FMT(counted_value(payload)));
}
