/* SPDX-License-Identifier: Apache-2.0 */
/* A link takes the calls of its ports in turn, opens its kind when it needs to, and passes the results on. */
#include <stdlib.h>

#include "connector_internal.h"
#include "driver.h"
#include "thebes/json.h"
#include "thebes/api_secret_marks.h"

enum { REASON_BYTES_MAX = 600, WARNINGS_MAX = 100, SAMPLES_BYTES_MAX = 1024 * 1024 };

static const struct link_ops *link_ops_of(const struct link *l)
{
	return l->definition.kind->driver ? &process_link_ops : l->definition.kind->link;
}

bool connector_kind_can_measure(const struct connector_kind *kind)
{
	return kind->driver ? kind->driver->measure != NULL : kind->link->measure != NULL;
}

bool connector_kind_can_answer(const struct connector_kind *kind) { return kind && kind->link && kind->link->ask; }

static void link_count(struct link *l, enum counter counter, uint64_t n) { diag_add(l->parts->net->diag, counter, n); }

void link_schedule(struct link *l)
{
	if (!list_is_linked(&l->step.link)) io_defer(l->io, &l->step);
}

/* Secrets are hidden before the text is cut, so that no part of one remains. */
static void link_vprint(const struct link *l, struct buf *to, const char *format, va_list args)
{
	struct buf text = { 0 };
	buf_vprintf(&text, format, args);
	definition_print_safely(to, &l->definition, buf_slice(&text));
	if (to->n > REASON_BYTES_MAX) {
		to->n = REASON_BYTES_MAX;
		while (to->n > 0 && (to->p[to->n] & 0xc0) == 0x80) to->n--;
	}
	buf_deinit(&text);
}

void link_print(const struct link *l, struct buf *to, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	link_vprint(l, to, format, args);
	va_end(args);
}

/* ---- the end of a call ---- */

static struct flow_port *link_end_call(struct link *l)
{
	ASSERT(l->caller);
	struct flow_port *port = l->caller->port;
	l->caller = NULL;
	l->done_count = 0;
	if (!list_is_empty(&l->waiting)) link_schedule(l);
	return port;
}

void link_close(struct link *l)
{
	if (l->is_open) link_ops_of(l)->close(l);
	l->is_open = false;
	l->state = NULL;
	l->orphaned_count = l->unsynced_count;
}

void link_test_end(struct link *l, const char *failure)
{
	if (l->is_test_over) return;
	l->is_test_over = true;
	buf_clear(&l->failure);
	buf_append_str(&l->failure, failure);
	link_schedule(l);
}

void link_passed(struct link *l)
{
	if (l->is_probe || l->is_call)
		flow_port_done(link_end_call(l));
	else
		link_test_end(l, "");
}

/* A flow cannot continue between two outputs of one input. The key of an output ends with its number. */
static bool port_can_end_at(const struct connector_port *p, size_t count)
{
	return count == p->count || slice_eq(slice_from(p->msgs[count].key, p->msgs[count].key.n - 2), SLICE(":0"));
}

/* If a part of a write is done, the flow gets the failure when it calls again for the rest. */
static void link_refuse_call(struct link *l, enum flow_trouble trouble)
{
	const struct connector_port *p = l->caller;
	size_t count = p->done_count + l->done_count;
	while (count > 0 && !port_can_end_at(p, count)) count--;
	struct flow_port *port = link_end_call(l);
	port->trouble = trouble;
	if (count)
		flow_port_done_until(port, count);
	else
		flow_port_wait(port, "%s", buf_str(&l->failure));
}

void link_fail(struct link *l, const char *format, ...)
{
	struct buf reason = {};
	va_list args;
	va_start(args, format);
	buf_vprintf(&reason, format, args);
	va_end(args);
	link_fail_as(l, FLOW_TROUBLE_CONNECTOR, buf_slice(&reason));
	buf_deinit(&reason);
}

void link_fail_as(struct link *l, enum flow_trouble trouble, struct slice reason)
{
	struct buf why = { 0 };
	link_print(l, &why, "%.*s", SLICE_FMT(reason));
	if (why.n == 0) buf_append_str(&why, "it has failed without a reason");
	link_close(l);
	if (l->test) {
		link_test_end(l, buf_str(&why));
		buf_deinit(&why);
		return;
	}
	buf_deinit(&l->failure);
	l->failure = why;
	if (!l->caller) return;
	link_count(l, COUNTER_connector_failures, !l->is_probe);
	link_count(l, COUNTER_connector_messages_sent, l->done_count);
	link_refuse_call(l, trouble);
}

void link_stall(struct link *l, struct slice reason)
{
	buf_clear(&l->failure);
	link_print(l, &l->failure, "%.*s", SLICE_FMT(reason));
	if (l->failure.n == 0) buf_append_str(&l->failure, "it waits without a reason");
	link_count(l, COUNTER_connector_messages_sent, l->done_count);
	link_refuse_call(l, FLOW_TROUBLE_CONNECTOR);
}

struct flow_port *link_first_port(const struct link *l)
{
	ASSERT(!list_is_empty(&l->ports));
	return CONTAINER_OF(l->ports.next, struct connector_port, link_by_link)->port;
}

void link_log(struct link *l, const char *format, ...)
{
	struct buf line = { 0 };
	va_list args;
	va_start(args, format);
	link_vprint(l, &line, format, args);
	va_end(args);
	if (l->test)
		worker_log_add(&l->test->log, io_wall_ns(l->io), buf_slice(&line));
	else if (!l->is_probe)
		flow_port_log(link_first_port(l), buf_slice(&line));
	buf_deinit(&line);
}

bool link_add_warning(struct link *l, struct slice text)
{
	struct buf line = { 0 };
	if (!l->test) return false;
	link_print(l, &line, "%.*s", SLICE_FMT(text));
	if (json_array_size(l->test->warnings) < WARNINGS_MAX)
		(void)json_array_append_new(l->test->warnings, json_string(buf_str(&line)));
	buf_deinit(&line);
	return true;
}

bool link_add_sample(struct link *l, struct slice payload)
{
	if (!l->test) return false;
	l->sample_bytes += payload.n;
	if (l->test->samples && payload.n && l->sample_bytes <= SAMPLES_BYTES_MAX)
		(void)json_array_append_new(l->test->samples, json_stringn((const char *)payload.p, payload.n));
	return true;
}

void link_missed(struct link *l, uint64_t count, const char *format, ...)
{
	struct buf reason = { 0 };
	va_list args;
	ASSERT(l->role == CONNECTOR_SOURCE && !l->is_probe);
	va_start(args, format);
	link_vprint(l, &reason, format, args);
	va_end(args);
	flow_source_missed(link_first_port(l), count, buf_slice(&reason), !l->has_missed);
	l->has_missed = true;
	buf_deinit(&reason);
}

void link_set_lag(struct link *l, struct source_lag lag)
{
	if (l->role == CONNECTOR_SOURCE) flow_source_set_lag(link_first_port(l), lag);
}

void link_reject(struct link *l, size_t index, const char *format, ...)
{
	struct buf reason = { 0 };
	va_list args;
	ASSERT(l->caller && l->caller->done_count + index < l->caller->count);
	va_start(args, format);
	link_vprint(l, &reason, format, args);
	va_end(args);
	link_count(l, COUNTER_connector_messages_rejected, 1);
	flow_port_fail(l->caller->port, l->caller->done_count + index, buf_slice(&reason));
	buf_deinit(&reason);
}

void link_written(struct link *l, size_t count)
{
	struct connector_port *p = l->caller;
	ASSERT(p && count > 0 && p->done_count + count <= p->count);
	link_count(l, COUNTER_connector_messages_sent, count);
	p->done_count += count;
	bool can_end = port_can_end_at(p, p->done_count);
	if (!can_end) list_push_front(&l->waiting, &p->link_by_waiting);
	struct flow_port *port = link_end_call(l);
	if (can_end) flow_port_done_until(port, p->done_count);
}

enum link_emitted link_emit_oversize(struct link *l, struct slice header)
{
	struct buf text = { 0 };
	if (l->batch.count) return LINK_FULL;
	bool is_skipped = source_oversize_print(&text, &l->definition, header, l->batch.msg_bytes_max);
	if (is_skipped)
		link_missed(l, 1, "%s", buf_str(&text));
	else
		link_fail(l, "%s", buf_str(&text));
	buf_deinit(&text);
	return is_skipped ? LINK_TAKEN : LINK_FAILED;
}

enum link_emitted link_emit(struct link *l, struct slice header, struct slice payload)
{
	enum source_batch_verdict verdict = source_batch_add(&l->batch, header, payload);
	if (verdict == BATCH_OVERSIZE) return link_emit_oversize(l, header);
	return verdict == BATCH_ADDED ? LINK_TAKEN : LINK_FULL;
}

bool link_batch_pass(struct link *l, struct slice msgs, struct slice position)
{
	struct flow_msg parsed[FLOW_SOURCE_MSGS_MAX];
	ptrdiff_t count = source_batch_parse(msgs, l->batch.msg_bytes_max, parsed);
	size_t bytes = 0;
	for (ptrdiff_t i = 0; i < count; i++) bytes += parsed[i].header.n + parsed[i].payload.n;
	if (count < 0 || (count > 1 && bytes > l->batch.bytes_max) || position.n > FLOW_POSITION_BYTES_MAX)
		return false;
	buf_clear(&l->position);
	buf_append_slice(&l->position, position);
	buf_clear(&l->failure);
	l->unsynced_count++;
	link_count(l, COUNTER_connector_messages_read, (uint64_t)count);
	flow_source_batch(link_end_call(l), parsed, (size_t)count, position);
	return true;
}

void link_batch_done(struct link *l, struct slice position)
{
	bool is_valid = link_batch_pass(l, buf_slice(&l->batch.msgs), position);
	ASSERT(is_valid);
}

bool link_note_recovery(struct link *l)
{
	struct buf position = { 0 };
	if (l->failure.n == 0) return false;
	buf_append_slice(&position, buf_slice(&l->position));
	l->orphaned_count = l->unsynced_count + 1; /* the kind has not read this batch */
	link_batch_done(l, buf_slice(&position));
	buf_deinit(&position);
	return true;
}

/* ---- the start of a call ---- */

static void link_forget_definition(struct link *l)
{
	link_close(l);
	link_tls_release(l);
	definition_deinit(&l->definition);
	buf_clear(&l->fields);
	l->revision = 0;
	l->closed_until_ns = 0;
}

/* Reads the connector, if it has changed. Returns false with `why` set if it cannot be used. */
static bool link_load(struct link *l, struct buf *why)
{
	const struct object *connector =
		object_find(l->parts->catalogue, SLICE(CONNECTOR_KIND), buf_slice(&l->account), buf_slice(&l->name));
	if (connector && connector->revision == l->revision) return true;
	link_forget_definition(l);
	if (!connector) {
		buf_append_str(why, "it does not exist");
		return false;
	}
	if (missing_secrets_print(why, connector)) return false;
	json_t *fields = connector_fields_load(connector);
	if (definition_parse(&l->definition, fields, l->role, buf_slice(&l->resource), why)) {
		if (l->is_computed) definition_set_computed(&l->definition);
		if (l->is_probe) l->definition.role = CONNECTOR_TEST;
		l->revision = connector->revision;
		(void)json_dump_append(&l->fields, fields, JSON_COMPACT);
	}
	json_decref(fields);
	return l->revision != 0;
}

/* The connector may have become one of another kind since the flow computed the resources of the next call. */
static bool link_check_rules(const struct link *l, struct buf *why)
{
	if ((l->is_probe && !connector_kind_can_measure(l->definition.kind)) ||
		(l->is_call && !connector_kind_can_answer(l->definition.kind)))
		buf_append_str(why, "its settings have changed");
	if ((l->is_probe || (l->test && l->flow.n)) && l->definition.kind->driver &&
		workers_are_full(l->parts->workers))
		buf_append_str(why, "a probe does not displace the worker of another account");
	if (l->role != CONNECTOR_SINK || l->test) return why->n == 0;
	const struct flow_port *port = CONTAINER_OF(l->waiting.next, struct connector_port, link_by_waiting)->port;
	const struct connector_kind *kind = l->definition.kind;
	if ((port->is_computed && port->compute_resource != kind->compute) ||
		(port->computed_option.n && port->compute_option != connector_kind_rule(kind, port->computed_option)))
		buf_append_str(why, "its settings have changed");
	return why->n == 0;
}

/* Returns false if the call must wait for something that schedules the link again. A reason in `why` refuses the call. */
static bool link_prepare(struct link *l, struct buf *why)
{
	const size_t msg_bytes_max = size_min(connector_msg_bytes_max(l->parts->conf), l->account_payload_bytes_max);
	if (l->failure.n && msg_bytes_max != l->batch.msg_bytes_max)
		link_close(l); /* it may have stalled at the limit */
	if (!link_load(l, why) || !link_check_rules(l, why) || l->is_open) return true;
	if (io_now_ns(l->io) < l->closed_until_ns) {
		buf_append_slice(why, buf_slice(&l->failure));
		return true;
	}
	/* A source continues only behind a durable position, because it may confirm that one to its origin. */
	if (l->unsynced_count) return false;
	if (l->definition.kind->link && l->definition.scheme->has_tls && !link_tls_get(l, why)) return false;
	if (why->n) return true;
	l->is_open = true;
	l->has_missed = false;
	l->batch.msg_bytes_max = msg_bytes_max;
	link_ops_of(l)->open(l);
	return true;
}

static void link_start_call(struct link *l)
{
	l->caller = CONTAINER_OF(list_pop_front(&l->waiting), struct connector_port, link_by_waiting);
	if (l->is_call) {
		link_ops_of(l)->ask(l);
		return;
	}
	if (l->role == CONNECTOR_SINK) {
		link_ops_of(l)->write(
			l, l->caller->msgs + l->caller->done_count, l->caller->count - l->caller->done_count);
		return;
	}
	if (l->is_probe) {
		link_ops_of(l)->measure(l);
		return;
	}
	source_batch_clear(&l->batch);
	l->batch.bytes_max = l->caller->bytes_max;
	link_ops_of(l)->read(l);
}

static void link_finish_test(struct link *l)
{
	struct connector_test *t = l->test;
	struct buf failure = l->failure;
	l->failure = (struct buf) { 0 };
	link_free(l);
	t->link = NULL;
	t->done(t, failure.n ? buf_str(&failure) : NULL);
	buf_deinit(&failure);
}

/* The call in progress starts again with the new settings, except for the part that is done. */
static void link_restart(struct link *l)
{
	l->is_stale = false;
	link_close(l);
	if (l->caller && l->role == CONNECTOR_SOURCE) {
		list_push_front(&l->waiting, &l->caller->link_by_waiting);
		l->caller = NULL;
	} else if (l->caller) {
		link_fail(l, "its settings have changed");
	}
}

static void link_step(struct io_task *task)
{
	struct link *l = CONTAINER_OF(task, struct link, step);
	struct buf why = { 0 };
	if (l->is_test_over) {
		link_finish_test(l);
		return;
	}
	if (l->is_stale) link_restart(l);
	if (l->test ? l->is_open : l->caller || list_is_empty(&l->waiting)) return;
	if (!link_prepare(l, &why)) return;
	if (l->test && why.n) {
		link_test_end(l, buf_str(&why));
	} else if (l->test) {
		link_ops_of(l)->test(l);
	} else if (why.n) {
		buf_clear(&l->failure);
		buf_append_slice(&l->failure, buf_slice(&why));
		l->caller = CONTAINER_OF(list_pop_front(&l->waiting), struct connector_port, link_by_waiting);
		link_refuse_call(l, FLOW_TROUBLE_CONNECTOR);
	} else {
		link_start_call(l);
	}
	buf_deinit(&why);
}

void link_note_synced(struct link *l)
{
	ASSERT(l->unsynced_count > 0);
	l->unsynced_count--;
	if (l->orphaned_count == 0 && link_ops_of(l)->synced)
		link_ops_of(l)->synced(l);
	else if (l->orphaned_count > 0 && --l->orphaned_count == 0)
		link_schedule(l);
}

/* ---- the link ---- */

struct link *link_new(struct connectors *all, enum connector_role role, struct slice account, struct slice name,
	struct slice resource)
{
	struct link *l = NEW(struct link);
	*l = (struct link) {
		.all = all, .parts = &all->parts, .io = all->parts.net->io, .role = role, .step.run = link_step
	};
	l->account_payload_bytes_max = SIZE_MAX;
	list_init(&l->waiting);
	list_init(&l->ports);
	arena_init(&l->definition.texts, 0);
	buf_append_slice(&l->account, account);
	buf_append_slice(&l->name, name);
	buf_append_slice(&l->resource, resource);
	list_push_back(&all->links, &l->link_by_all);
	return l;
}

void link_free(struct link *l)
{
	struct buf *owned[] = { &l->account, &l->flow, &l->name, &l->resource, &l->fields, &l->position, &l->batch.msgs,
		&l->failure, &l->inspection, &l->recopies };
	ASSERT(list_is_empty(&l->ports) && list_is_empty(&l->waiting));
	link_forget_definition(l);
	list_remove_if_linked(&l->step.link);
	io_timer_stop(l->io, &l->test_timer);
	list_remove(&l->link_by_all);
	for (size_t i = 0; i < COUNT_OF(owned); i++) buf_deinit(owned[i]);
	mem_free(l);
}
