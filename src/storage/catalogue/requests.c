/* SPDX-License-Identifier: Apache-2.0 */
/* Requests to change the catalogue: each is proposed as a command with one record, and completes when it is applied. */
#include "catalogue_internal.h"

#include <jansson.h>

#include "thebes/catalogue_notes.h"
#include "thebes/js_json.h"

static void call_end(struct catalogue_call *c)
{
	list_remove_if_linked(&c->link);
	struct catalogue_req *req = c->req;
	req->result = c->result;
	mem_free(c);
	req->done(req);
}

static void catalogue_proposal_done(struct proposal *p)
{
	struct catalogue_call *c = CONTAINER_OF(p, struct catalogue_call, proposal);
	ASSERT(list_is_linked(&c->link)); /* else its group id could have been assigned again */
	if (p->result != OK) c->result = p->result;
	call_end(c);
}

static void refused_task(struct io_task *t) { call_end(CONTAINER_OF(t, struct catalogue_call, task)); }

void catalogue_propose_batch(struct catalogue *catalogue, struct buf *body, enum log_admission what,
	struct catalogue_req *req, enum err refused)
{
	struct catalogue_call *c = NEW(struct catalogue_call);
	ASSERT(req->done);
	if (refused == OK && catalogue_doubt(catalogue)) refused = ERR_DOUBT; /* permanent, so not ERR_NOT_LEADER */
	if (refused == OK && !catalogue->group) refused = ERR_NOT_LEADER;
	*c = (struct catalogue_call) { .catalogue = catalogue, .req = req, .result = refused };
	if (refused == OK) {
		batch_end(body, 0);
		c->proposal.done = catalogue_proposal_done;
		list_push_back(&catalogue->requests, &c->link);
		c->result = group_propose(catalogue->group, &c->proposal, body, what);
		if (c->result == OK) return;
	}
	buf_deinit(body);
	c->task = (struct io_task) { .run = refused_task };
	io_defer(catalogue->io, &c->task);
}

static void catalogue_propose(struct catalogue *catalogue, enum catalogue_record_kind kind, struct slice row,
	enum log_admission what, struct catalogue_req *req, enum err refused)
{
	struct buf body = { 0 };
	struct record r = { .kind = (uint8_t)kind, .time_ns = io_wall_ns(catalogue->io), .payload = row };
	batch_begin(&body);
	batch_add(&body, &r);
	catalogue_propose_batch(catalogue, &body, what, req, refused);
}

static uint64_t next_group_id(const struct catalogue *catalogue)
{
	uint64_t id = catalogue->next_group;
	LIST_EACH (node, &catalogue->requests) {
		const struct catalogue_call *c = CONTAINER_OF(node, struct catalogue_call, link);
		if (c->req->group >= id) id = c->req->group + 1;
	}
	return id;
}

/* Returns false if the log has no space for the group of a new stream: its row would keep the name without a stream.
 * Counts every request in flight, and groups of existing rows that may still wait for space. */
static bool has_space_for_stream(const struct catalogue *catalogue)
{
	uint64_t count = 1 + catalogue->rows.count + 1; /* the catalogue's group, and the new one */
	LIST_EACH (node, &catalogue->requests) count++;
	return log_can_hold_groups(catalogue->groups->log, count);
}

static void row_propose(struct catalogue *catalogue, enum catalogue_record_kind kind,
	const struct catalogue_stream *row, enum log_admission what, struct catalogue_req *req, enum err refused)
{
	struct buf bytes = { 0 };
	catalogue_row_encode(&bytes, row);
	catalogue_propose(catalogue, kind, buf_slice(&bytes), what, req, refused);
	buf_deinit(&bytes);
}

/* An applied revision is at most the index of its entry, so the new one is higher. A stream that was in a cluster
 * keeps its revisions on a single node. */
void catalogue_config_encode(struct buf *json, const struct catalogue *catalogue, const struct stream_config *config,
	const struct catalogue_stream *old)
{
	struct stream_config borrowed = *config;
	borrowed.revision = catalogue->is_replicated || (old && old->placement.members) ? catalogue->index + 1 : 0;
	stream_config_encode(json, &borrowed);
}

void catalogue_stream_create(
	struct catalogue *catalogue, struct slice account, const struct stream_config *config, struct catalogue_req *r)
{
	struct buf json = { 0 };
	struct slice name = slice_of_str(config->name);
	enum err refused = has_space_for_stream(catalogue) ? OK : ERR_FULL;
	if (catalogue_find(catalogue, account, name)) refused = ERR_EXISTS;
	r->group = next_group_id(catalogue);
	catalogue_config_encode(&json, catalogue, config, NULL);
	struct catalogue_stream row = { r->group, io_wall_ns(catalogue->io), account, name, buf_slice(&json),
		{ .members = r->members } };
	for (unsigned i = 0; i < catalogue->members.count; i++) {
		if (!(r->members >> i & 1)) continue;
		ASSERT(row.placement.first_count < CATALOGUE_REPLICAS_MAX);
		row.placement.first[row.placement.first_count++] = catalogue->members.at[i].id;
	}
	row_propose(catalogue, CATALOGUE_SET, &row, LOG_ADMIT_GROWS, r, refused);
	buf_deinit(&json);
}

bool catalogue_row_is_changing(const struct catalogue *catalogue, uint64_t group)
{
	LIST_EACH (node, &catalogue->requests)
		if (catalogue->is_replicated && CONTAINER_OF(node, struct catalogue_call, link)->req->group == group)
			return true;
	return false;
}

static size_t container_bytes(const json_t *value)
{
	return json_is_array(value) || json_is_object(value) ? json_dumpb(value, nullptr, 0, JSON_COMPACT) : 0;
}

/* Returns the size of the parts of a configuration that have any length, such as its subjects and the user's metadata.
 * All other settings together take a few kilobytes at most. */
static size_t config_variable_bytes(struct slice config)
{
	constexpr size_t SETTING_BYTES_MAX = 64;
	json_t *root = js_json_load_reply(config), *metadata = json_object_get(root, "metadata"), *value;
	const char *key;
	size_t bytes = 0;

	json_object_foreach(root, key, value) bytes += value == metadata ? 0 : container_bytes(value);
	json_object_foreach(metadata, key, value)
	{
		const bool is_setting = slice_has_prefix(slice_of_str(key), SLICE("thebes."));
		const size_t value_bytes = json_string_length(value);
		if (!is_setting || value_bytes > SETTING_BYTES_MAX) bytes += strlen(key) + value_bytes;
	}
	json_decref(root);
	return bytes;
}

/* Most settings can free space, at once or by permitting a purge, and an update only replaces a row. So a full disk
 * refuses just those updates that could use up its reserve (S16): more replicas, and a large row that grows. */
static bool update_needs_space(const struct catalogue_stream *old, const struct catalogue_stream *next)
{
	constexpr size_t SMALL_CONFIG_BYTES = 4 * KIB;
	const int replicas = __builtin_popcount(catalogue_placed_on(&old->placement));
	if (__builtin_popcount(next->placement.members) > replicas) return true;

	const size_t bytes = config_variable_bytes(next->config);
	return bytes > SMALL_CONFIG_BYTES && bytes > config_variable_bytes(old->config);
}

void catalogue_stream_update(
	struct catalogue *catalogue, struct slice account, const struct stream_config *config, struct catalogue_req *r)
{
	struct buf json = { 0 };
	struct slice name = slice_of_str(config->name);
	const struct catalogue_stream *old = catalogue_find(catalogue, account, name);
	r->group = old ? old->group : 0;
	catalogue_config_encode(&json, catalogue, config, old);
	struct catalogue_stream row = { r->group, 0, account, name, buf_slice(&json), { .members = r->members } };
	enum err refused = old ? OK : ERR_NOT_FOUND;
	if (old && catalogue_row_is_changing(catalogue, old->group)) refused = ERR_BUSY;
	const enum log_admission what = old && !update_needs_space(old, &row) ? LOG_ADMIT_FREES : LOG_ADMIT_GROWS;
	row_propose(catalogue, CATALOGUE_UPDATE, &row, what, r, refused);
	buf_deinit(&json);
}

void catalogue_stream_reset(
	struct catalogue *catalogue, struct slice account, struct slice name, struct catalogue_req *r)
{
	uint8_t old_group[8];
	const struct catalogue_stream *old = catalogue_find(catalogue, account, name);
	le64_put(old_group, old ? old->group : 0);
	r->group = next_group_id(catalogue);
	struct catalogue_stream row = { r->group, io_wall_ns(catalogue->io), account, name,
		slice_of(old_group, sizeof old_group), { 0 } };
	row_propose(catalogue, CATALOGUE_RESET, &row, LOG_ADMIT_GROWS, r, old ? OK : ERR_NOT_FOUND);
}

void catalogue_stream_delete(
	struct catalogue *catalogue, struct slice account, struct slice name, struct catalogue_req *r)
{
	const struct catalogue_stream *old = catalogue_find(catalogue, account, name);
	r->group = old ? old->group : 0;
	struct catalogue_stream row = { .group = r->group, .account = account, .name = name };
	row_propose(catalogue, CATALOGUE_DELETE, &row, LOG_ADMIT_DELETES, r, old ? OK : ERR_NOT_FOUND);
}

void catalogue_stream_delete_noted(struct catalogue *catalogue, const struct catalogue_stream *row,
	const struct object_change *note, struct catalogue_req *r)
{
	const int64_t now_ns = io_wall_ns(catalogue->io);
	struct buf body = { 0 }, bytes = { 0 };
	r->group = row->group;
	batch_begin(&body);
	object_row_encode(&bytes, &(struct object) { .kind = note->kind,
					  .account = note->account,
					  .name = note->name,
					  .json = note->json,
					  .revision = OBJECT_ANY_REVISION });
	if (object_row_decode(buf_slice(&bytes), &(struct object) { 0 }) == OK) /* else the names are too long */
		batch_add(
			&body, &(struct record) {
				       .kind = CATALOGUE_OBJECT_PUT, .time_ns = now_ns, .payload = buf_slice(&bytes) });
	buf_clear(&bytes);
	catalogue_row_encode(
		&bytes, &(struct catalogue_stream) { .group = row->group, .account = row->account, .name = row->name });
	batch_add(
		&body, &(struct record) { .kind = CATALOGUE_DELETE, .time_ns = now_ns, .payload = buf_slice(&bytes) });
	buf_deinit(&bytes);
	catalogue_propose_batch(catalogue, &body, LOG_ADMIT_DELETES, r, OK);
}

void catalogue_member_set(
	struct catalogue *catalogue, unsigned number, const struct catalogue_member *member, struct catalogue_req *r)
{
	ASSERT(number <= catalogue->members.count && number < CATALOGUE_MEMBERS_MAX);
	struct buf bytes = { 0 };
	r->group = 0;
	catalogue_member_encode(&bytes, number, member);
	catalogue_propose(catalogue, CATALOGUE_MEMBER, buf_slice(&bytes), LOG_ADMIT_FREES, r, OK);
	buf_deinit(&bytes);
}

void catalogue_leave(struct catalogue *catalogue, uint64_t self, struct catalogue_req *r)
{
	ASSERT(catalogue->is_replicated);
	r->group = 0;
	row_propose(catalogue, CATALOGUE_LEAVE, &(struct catalogue_stream) { .group = self }, LOG_ADMIT_GROWS, r, OK);
}
