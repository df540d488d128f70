/* SPDX-License-Identifier: Apache-2.0 */
/* The link of a kind with a driver: the server's side of frames.h. It trusts nothing that the worker sends. */
#include "driver.h"
#include "link.h"

enum { FRAME_SPARE_BYTES = 64 * 1024, WRITE_BYTES_MAX = 4 * 1024 * 1024, LOOKUP_HOST_BYTES = 254 };

struct process {
	struct link *link; /* borrowed */
	struct worker worker;
	bool is_opened;
	bool is_stalled;    /* since its last batch */
	uint8_t call;       /* the type of the frame whose answer is awaited; 0: none */
	struct buf request; /* its body, until the driver is open */
	size_t write_count;
	struct buf rejected; /* a flag for each message of the write */
	struct net_lookup *lookup;
	char host[LOOKUP_HOST_BYTES];
};

static struct process *process_of(struct worker *w) { return CONTAINER_OF(w, struct process, worker); }

static void process_flush(struct process *p)
{
	if (p->is_opened && p->call) worker_send(&p->worker, p->call, buf_slice(&p->request));
	if (p->is_opened) buf_deinit(&p->request);
}

/* ---- addresses ---- */

static void process_lookup_done(void *arg, enum err e, const struct io_addr *addrs, unsigned count)
{
	struct process *p = arg;
	struct buf why = { 0 }, allowed = { 0 }, body = { 0 };
	p->lookup = NULL;
	for (unsigned i = 0; e == OK && i < count; i++)
		if (net_is_allowed(&p->link->parts->net->outbound, addrs[i].host))
			frame_put_text(&allowed, slice_of_str(addrs[i].host));
	if (allowed.n == 0)
		buf_printf(&why, "%s: %s", p->host,
			e == OK ? "the server's setting outbound_allow does not allow this address" : err_text(e));
	frame_put_text(&body, buf_slice(&why));
	buf_append_slice(&body, buf_slice(&allowed));
	worker_send(&p->worker, CONNECTOR_ADDRESSES, buf_slice(&body));
	buf_deinit(&why);
	buf_deinit(&allowed);
	buf_deinit(&body);
}

static bool process_resolve(struct process *p, struct slice body)
{
	uint32_t port;
	if (p->lookup || !frame_take_number(&body, &port) || port > UINT16_MAX || body.n == 0 ||
		body.n >= sizeof p->host || slice_find(body, 0) >= 0)
		return false;
	memcpy(p->host, body.p, body.n);
	p->host[body.n] = '\0';
	p->lookup = net_lookup(p->link->parts->net, p->host, (uint16_t)port, process_lookup_done, p);
	return true;
}

/* ---- frames from the worker ---- */

static bool process_take_rejection(struct process *p, struct slice body)
{
	uint32_t index;
	if (p->call != CONNECTOR_WRITE || !frame_take_number(&body, &index) || index >= p->write_count) return false;
	if (!p->rejected.p[index]) link_reject(p->link, index, "%.*s", SLICE_FMT(body));
	p->rejected.p[index] = true;
	return true;
}

static bool process_take_progress(struct process *p, struct slice body)
{
	uint32_t count;
	if (p->call != CONNECTOR_WRITE || !frame_take_number(&body, &count) || count > p->write_count) return false;
	p->link->done_count = size_max(p->link->done_count, count);
	return true;
}

static bool process_take_gap(struct process *p, struct slice body)
{
	if (p->link->definition.role != CONNECTOR_SOURCE || body.n < sizeof(uint64_t)) return false;
	link_missed(p->link, le64_get(body.p), "%.*s", SLICE_FMT(slice_from(body, sizeof(uint64_t))));
	return true;
}

static bool process_take_lag(struct process *p, struct slice body)
{
	int64_t metrics[3];
	if (body.n != sizeof metrics) return false;
	for (size_t i = 0; i < COUNT_OF(metrics); i++) metrics[i] = (int64_t)le64_get(body.p + i * sizeof *metrics);
	link_set_lag(p->link, (struct source_lag) { metrics[0], metrics[1], metrics[2] });
	return true;
}

/* Returns false for a frame that is malformed or out of turn. */
static bool process_take(struct process *p, uint8_t type, struct slice body)
{
	struct slice position;
	uint8_t call = p->call;
	switch (type) {
	case CONNECTOR_ALIVE:
		/* The worker goes on reading, so its batch must wait for the flow's next call. */
		if (call == CONNECTOR_READ && p->is_opened && !p->is_stalled && link_note_recovery(p->link))
			worker_hold(&p->worker, true);
		return true;
	case CONNECTOR_RESOLVE: return process_resolve(p, body);
	case CONNECTOR_LOG: link_log(p->link, "%.*s", SLICE_FMT(body)); return true;
	case CONNECTOR_WARNING: return link_add_warning(p->link, body);
	case CONNECTOR_SAMPLE: return link_add_sample(p->link, body);
	case CONNECTOR_FAILED:
		if (body.n == 0 || body.p[0] >= FLOW_TROUBLE_COUNT) return false;
		link_fail_as(p->link, body.p[0], slice_from(body, 1));
		return true;
	case CONNECTOR_REJECTED: return process_take_rejection(p, body);
	case CONNECTOR_DONE_UNTIL: return process_take_progress(p, body);
	case CONNECTOR_MISSED: return process_take_gap(p, body);
	case CONNECTOR_LAG: return process_take_lag(p, body);
	case CONNECTOR_MEASURED:
		p->call = 0;
		if (call == CONNECTOR_MEASURE) link_passed(p->link);
		return call == CONNECTOR_MEASURE;
	case CONNECTOR_OPENED:
		if (p->is_opened) return false;
		p->is_opened = true;
		if (p->link->test) link_passed(p->link);
		process_flush(p);
		return true;
	case CONNECTOR_WRITTEN:
		p->call = 0;
		if (call == CONNECTOR_WRITE) link_written(p->link, p->write_count);
		return call == CONNECTOR_WRITE;
	case CONNECTOR_STALLED:
		if (call != CONNECTOR_WRITE && call != CONNECTOR_READ) return false;
		p->call = 0;
		p->is_stalled = true;
		link_stall(p->link, body);
		return true;
	case CONNECTOR_BATCH:
		p->call = 0;
		p->is_stalled = false;
		return call == CONNECTOR_READ && frame_take_text(&body, &position) &&
		       link_batch_pass(p->link, body, position);
	default: return false;
	}
}

static void process_on_frame(struct worker *w, uint8_t type, struct slice body)
{
	struct process *p = process_of(w);
	/* The library's threads send the other frames, also while the driver hangs. */
	if (type != CONNECTOR_LOG && type != CONNECTOR_RESOLVE && type != CONNECTOR_LAG)
		(void)worker_set_deadline(w, SECONDS(DRIVER_CALL_S));
	if (!process_take(p, type, body)) link_fail(p->link, "its worker has sent an invalid frame of type %u", type);
}

static void process_on_ready(struct worker *w)
{
	const struct link *l = process_of(w)->link;
	const struct slice texts[] = { buf_slice(&l->fields), buf_slice(&l->resource), buf_slice(&l->account),
		buf_slice(&l->flow), slice_of_str(l->id), buf_slice(&l->position), buf_slice(&l->inspection),
		buf_slice(&l->recopies) };
	struct buf body = { 0 };
	buf_append_le32(&body, l->definition.role);
	buf_append_le32(&body, l->definition.is_computed);
	buf_append_le32(&body, (uint32_t)size_min(l->batch.msg_bytes_max, UINT32_MAX));
	buf_append_le32(&body, l->has_distinct_keys);
	for (size_t i = 0; i < COUNT_OF(texts); i++) frame_put_text(&body, texts[i]);
	worker_send(w, CONNECTOR_OPEN, buf_slice(&body));
	(void)worker_set_deadline(w, SECONDS(DRIVER_CALL_S));
	buf_deinit(&body);
}

static void process_on_end(struct worker *w, enum worker_end how, const char *why)
{
	struct link *l = process_of(w)->link;
	if (how == WORKER_TIMED_OUT)
		link_fail(l, "no answer within %d seconds", DRIVER_CALL_S);
	else
		link_fail(l, "%s", why);
}

static void process_on_line(struct worker *w, struct slice line)
{
	link_log(process_of(w)->link, "%.*s", SLICE_FMT(line));
}

/* ---- the link ---- */

static void process_link_open(struct link *l)
{
	static const struct worker_ops ops = { process_on_ready, process_on_frame, process_on_end, NULL,
		process_on_line };
	const char *const args[] = { l->parts->conf->require_landlock ? "landlock" : "any", l->definition.kind->name,
		buf_str(&l->name) };
	struct process *p = l->state = NEW(struct process);
	*p = (struct process) { .link = l,
		.worker = { .ops = &ops,
			.all = l->parts->workers,
			.account = buf_slice(&l->account),
			.frame_bytes_max = l->batch.msg_bytes_max + FRAME_SPARE_BYTES } };
	worker_start(&p->worker, "connector", args, COUNT_OF(args));
}

static void process_link_close(struct link *l)
{
	struct process *p = l->state;
	worker_stop(&p->worker);
	if (p->lookup) net_lookup_cancel(p->lookup);
	buf_deinit(&p->request);
	buf_deinit(&p->rejected);
	mem_free(p);
}

static void process_link_test(struct link *l) { (void)l; /* the driver's `open` and `inspect` are the test */ }

static void process_link_write(struct link *l, const struct flow_msg *msgs, size_t count)
{
	struct process *p = l->state;
	buf_clear(&p->rejected);
	for (p->write_count = 0; p->write_count < count && p->request.n < WRITE_BYTES_MAX; p->write_count++) {
		const struct flow_msg *m = &msgs[p->write_count];
		const struct slice parts[] = { m->header, m->payload, m->subject, m->key, m->resource, m->option,
			m->hints, m->skips };
		for (size_t i = 0; i < COUNT_OF(parts); i++) frame_put_text(&p->request, parts[i]);
		buf_append_le32(&p->request, m->is_tombstone);
		buf_append_le32(&p->request, m->is_resent);
		buf_append_le32(&p->request, m->may_be_stale);
		buf_append_le32(&p->request, m->is_needed);
		buf_append_le32(&p->request, m->epoch);
		buf_append_byte(&p->rejected, false);
	}
	p->call = CONNECTOR_WRITE;
	process_flush(p);
}

static void process_link_read(struct link *l)
{
	struct process *p = l->state;
	if (p->call == CONNECTOR_READ) {
		worker_hold(&p->worker, false);
		return;
	}
	buf_append_le32(
		&p->request, (uint32_t)size_min(size_min(l->batch.bytes_max, l->batch.msg_bytes_max), UINT32_MAX));
	p->call = CONNECTOR_READ;
	process_flush(p);
}

static void process_link_synced(struct link *l)
{
	struct process *p = l->state;
	worker_send(&p->worker, CONNECTOR_SYNCED, SLICE_NULL);
}

static void process_link_measure(struct link *l)
{
	struct process *p = l->state;
	buf_append_slice(&p->request, buf_slice(&l->position));
	p->call = CONNECTOR_MEASURE;
	process_flush(p);
}

const struct link_ops process_link_ops = { process_link_open, process_link_close, process_link_test, process_link_write,
	process_link_read, process_link_synced, process_link_measure, NULL };
