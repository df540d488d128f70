/* SPDX-License-Identifier: Apache-2.0 */
/* The worker of a connector: enters the sandbox, and turns the server's frames into the operations of a driver. */
#include "child.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "definition.h"
#include "thebes/connector.h"
#include "thebes/js_json.h"

enum { PEM_FILE_COUNT = 3, FILES_MAX = 256, MEMORY_MIB = 1024, IDLE_MS = 1000 };

struct child_call {
	struct list link;
	uint8_t type;
	struct buf body;
};

static uint64_t child_now_ms(void)
{
	struct timespec now;
	(void)clock_gettime(CLOCK_MONOTONIC, &now);
	return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / NS_PER_MS;
}

/* ---- frames from the server ---- */

static void *child_read_frames(void *arg)
{
	struct driver_child *c = arg;
	for (;;) {
		struct child_call *call = NEW(struct child_call);
		if (!worker_child_read(&call->type, &call->body)) _exit(0);
		child_lock(&c->mutex);
		if (call->type == CONNECTOR_ADDRESSES) {
			c->addresses = call->body;
			c->has_addresses = true;
			(void)pthread_cond_signal(&c->answered);
			mem_free(call);
		} else {
			list_push_back(&c->calls, &call->link);
			(void)eventfd_write(c->calls_fd, 1);
		}
		child_unlock(&c->mutex);
	}
}

/* Returns NULL if no call arrives within `ms`. */
static struct child_call *child_next_call(struct driver_child *c, int ms)
{
	eventfd_t ignored;
	if (ms) (void)poll(&(struct pollfd) { .fd = c->calls_fd, .events = POLLIN }, 1, ms);
	child_lock(&c->mutex);
	struct list *first = list_pop_front(&c->calls);
	if (first && list_is_empty(&c->calls)) (void)eventfd_read(c->calls_fd, &ignored);
	child_unlock(&c->mutex);
	return first ? CONTAINER_OF(first, struct child_call, link) : NULL;
}

/* ---- operations ---- */

static bool child_write(struct driver_child *c, struct slice body)
{
	ARRAY(struct flow_msg) msgs = {};
	while (body.n) {
		struct flow_msg m = { 0 };
		uint32_t is_tombstone = 0, is_resent = 0, may_be_stale = 0, is_needed = 0;
		bool is_valid = frame_take_text(&body, &m.header) && frame_take_text(&body, &m.payload) &&
				frame_take_text(&body, &m.subject) && frame_take_text(&body, &m.key) &&
				frame_take_text(&body, &m.resource) && frame_take_text(&body, &m.option) &&
				frame_take_text(&body, &m.hints) && frame_take_text(&body, &m.skips) &&
				frame_take_number(&body, &is_tombstone) && frame_take_number(&body, &is_resent) &&
				frame_take_number(&body, &may_be_stale) && frame_take_number(&body, &is_needed) &&
				frame_take_number(&body, &m.epoch);
		ASSERT(is_valid);
		m.is_tombstone = is_tombstone;
		m.is_resent = is_resent;
		m.may_be_stale = may_be_stale;
		m.is_needed = is_needed;
		array_push(&msgs, m);
	}
	bool is_done = c->definition.kind->driver->write(&c->driver, msgs.items, msgs.count);
	if (is_done)
		worker_child_write(c->worker, c->stall.n ? CONNECTOR_STALLED : CONNECTOR_WRITTEN, buf_slice(&c->stall));
	buf_clear(&c->stall);
	array_deinit(&msgs);
	return is_done;
}

/* Without `seek`, a position only records that the source has begun. */
static struct slice child_stored_position(const struct driver_child *c)
{
	const struct connector_kind *kind = c->definition.kind;
	if (kind->driver->seek) return buf_slice(&c->position);
	return kind->describe && !c->has_begun ? SLICE("begun") : SLICE_NULL;
}

static bool child_read(struct driver_child *c)
{
	const struct driver_ops *ops = c->definition.kind->driver;
	struct buf body = { 0 };
	source_batch_clear(&c->batch);
	c->has_moved = false;
	buf_clear(&c->stall);
	if (!ops->read(&c->driver) || c->has_oversize) return false;
	if (c->batch.count == 0 && !c->has_moved) {
		c->is_reading = c->stall.n == 0;
		if (c->stall.n) worker_child_write(c->worker, CONNECTOR_STALLED, buf_slice(&c->stall));
		return true;
	}
	ASSERT(c->has_moved || !ops->seek);
	frame_put_text(&c->unsynced, buf_slice(&c->position));
	frame_put_text(&body, child_stored_position(c));
	c->has_begun = true;
	buf_append_slice(&body, buf_slice(&c->batch.msgs));
	worker_child_write(c->worker, CONNECTOR_BATCH, buf_slice(&body));
	buf_deinit(&body);
	c->is_reading = false;
	return true;
}

static bool child_confirm(struct driver_child *c)
{
	const struct driver_ops *ops = c->definition.kind->driver;
	struct slice left = buf_slice(&c->unsynced), position;
	bool has_batch = frame_take_text(&left, &position);
	ASSERT(has_batch);
	bool is_done = !ops->synced || ops->synced(&c->driver, position);
	buf_consume(&c->unsynced, c->unsynced.n - left.n);
	return is_done;
}

static bool child_handle(struct driver_child *c, struct child_call *call)
{
	bool is_done = true;
	if (call->type == CONNECTOR_WRITE) {
		is_done = child_write(c, buf_slice(&call->body));
	} else if (call->type == CONNECTOR_SYNCED) {
		is_done = child_confirm(c);
	} else if (call->type == CONNECTOR_MEASURE) {
		is_done = c->definition.kind->driver->measure(&c->driver, buf_slice(&call->body));
		if (is_done) worker_child_write(c->worker, CONNECTOR_MEASURED, SLICE_NULL);
	} else {
		ASSERT(call->type == CONNECTOR_READ && call->body.n == sizeof(uint32_t));
		c->batch.bytes_max = le32_get(call->body.p);
		c->is_reading = true;
	}
	buf_deinit(&call->body);
	mem_free(call);
	return is_done;
}

/* Returns when an operation has failed. */
static void child_serve(struct driver_child *c)
{
	const struct driver_ops *ops = c->definition.kind->driver;
	for (uint64_t alive_ms = child_now_ms();;) {
		struct child_call *call = child_next_call(c, c->is_reading ? 0 : IDLE_MS);
		if (call                ? !child_handle(c, call)
			: c->is_reading ? !child_read(c)
					: ops->idle && !ops->idle(&c->driver))
			return;
		driver_forget_failure(&c->driver); /* such as that of a first address */
		if (child_now_ms() - alive_ms < IDLE_MS) continue;
		worker_child_write(c->worker, CONNECTOR_ALIVE, SLICE_NULL);
		alive_ms = child_now_ms();
	}
}

/* ---- the start ---- */

/* The sandbox cannot make files, so these exist before it. Libraries refuse a key that others may read. */
static void pem_files_open(struct worker_child *worker, int files[PEM_FILE_COUNT])
{
	for (size_t i = 0; i < PEM_FILE_COUNT; i++) {
		files[i] = memfd_create("pem", MFD_CLOEXEC);
		if (files[i] < 0 || fchmod(files[i], S_IRUSR | S_IWUSR) != 0)
			worker_child_unfit(worker, "a file for certificates cannot be made: %s", strerror(errno));
	}
}

static const char *pem_file_fill(struct driver_child *c, int file, const char *text)
{
	char path[32];
	if (!*text) return NULL;
	if (write(file, text, strlen(text)) != (ssize_t)strlen(text))
		worker_child_unfit(c->worker, "a file for certificates cannot be written: %s", strerror(errno));
	(void)snprintf(path, sizeof path, "/proc/self/fd/%d", file);
	return arena_strndup(&c->definition.texts, path, strlen(path));
}

/* The text is empty except in a test. */
static bool child_inspect(struct driver_child *c, struct slice text, struct slice position)
{
	const struct driver_ops *ops = c->definition.kind->driver;
	uint32_t side, is_unordered, is_release;
	struct slice table;
	if (text.n == 0 || !ops->inspect) return true;
	const bool is_valid = frame_take_number(&text, &side) && frame_take_number(&text, &is_unordered) &&
			      frame_take_number(&text, &is_release) && frame_take_text(&text, &table);
	ASSERT(is_valid);
	driver_forget_failure(&c->driver);
	if (is_release)
		return ops->release ? ops->release(&c->driver, position)
				    : driver_fail(&c->driver, "the connector has another kind now");
	return ops->inspect(
		&c->driver, &(struct driver_inspection) { (enum connector_role)side, is_unordered, table, text });
}

static bool child_open(struct driver_child *c, struct slice body, const int files[PEM_FILE_COUNT])
{
	enum { FIELDS, RESOURCE, ACCOUNT, FLOW, ID, POSITION, INSPECTION, RECOPIES, TEXT_COUNT };
	struct connector_definition *definition = &c->definition;
	struct driver *d = &c->driver;
	struct slice texts[TEXT_COUNT];
	uint32_t role, is_computed, msg_bytes_max, has_distinct_keys;
	bool is_valid = frame_take_number(&body, &role) && frame_take_number(&body, &is_computed) &&
			frame_take_number(&body, &msg_bytes_max) && frame_take_number(&body, &has_distinct_keys);
	for (size_t i = 0; i < TEXT_COUNT; i++) is_valid = is_valid && frame_take_text(&body, &texts[i]);
	ASSERT(is_valid);
	json_t *fields = js_json_load_reply(texts[FIELDS]);
	is_valid = definition_parse(definition, fields, role, texts[RESOURCE], &c->failure);
	json_decref(fields);
	ASSERT(is_valid);
	if (is_computed) definition_set_computed(definition);
	const struct driver_ops *ops = definition->kind->driver;
	*d = (struct driver) { .state = mem_zalloc(ops->state_bytes + 1),
		.definition = definition,
		.account = arena_strndup(&definition->texts, texts[ACCOUNT].p, texts[ACCOUNT].n),
		.flow = arena_strndup(&definition->texts, texts[FLOW].p, texts[FLOW].n),
		.id = arena_strndup(&definition->texts, texts[ID].p, texts[ID].n),
		.ca_file = pem_file_fill(c, files[0], definition->tls_ca),
		.cert_file = pem_file_fill(c, files[1], definition->tls_cert),
		.key_file = pem_file_fill(c, files[2], definition->tls_key),
		.msg_bytes_max = msg_bytes_max,
		.has_distinct_keys = has_distinct_keys,
		.recopies = texts[RECOPIES].n ? js_json_load_reply(texts[RECOPIES]) : NULL };
	c->batch.msg_bytes_max = msg_bytes_max;
	return ops->open(d) && child_inspect(c, texts[INSPECTION], texts[POSITION]) &&
	       (role != CONNECTOR_SOURCE || !ops->seek || ops->seek(d, texts[POSITION]));
}

/* The arguments are those of process_link_open; kind and name are only for `ps`. */
int connector_worker_main(struct worker_child *worker, int argc, char **argv)
{
	int files[PEM_FILE_COUNT];
	struct buf body = { 0 };
	pthread_t reader;
	uint8_t type;
	ASSERT(argc == 3);
	pem_files_open(worker, files);
	worker_confine(worker, &(struct worker_sandbox) { .memory_bytes = MEMORY_MIB * MIB,
				       .files_max = FILES_MAX,
				       .has_threads = true,
				       .has_network = true,
				       .may_lack_landlock = strcmp(argv[0], "landlock") != 0 });
	if (!worker_child_read(&type, &body)) _exit(0);
	ASSERT(type == CONNECTOR_OPEN);
	struct driver_child c = { .worker = worker,
		.calls_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK),
		.resolve_mutex = PTHREAD_MUTEX_INITIALIZER,
		.mutex = PTHREAD_MUTEX_INITIALIZER,
		.answered = PTHREAD_COND_INITIALIZER };
	list_init(&c.calls);
	if (c.calls_fd < 0 || pthread_create(&reader, NULL, child_read_frames, &c) != 0)
		worker_child_unfit(worker, "its worker cannot start a thread");
	if (child_open(&c, buf_slice(&body), files)) {
		worker_child_write(worker, CONNECTOR_OPENED, SLICE_NULL);
		driver_forget_failure(&c.driver);
		child_serve(&c);
	}
	child_lock(&c.mutex);
	body.n = 0;
	buf_append_byte(&body, c.trouble == FLOW_TROUBLE_STEP ? FLOW_TROUBLE_CONNECTOR : c.trouble);
	buf_append_slice(&body, buf_slice(&c.failure));
	worker_child_write(worker, CONNECTOR_FAILED, buf_slice(&body));
	_exit(1); /* other threads still use `c` */
}
