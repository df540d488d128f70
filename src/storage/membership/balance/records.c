/* SPDX-License-Identifier: Apache-2.0 */
/* records — an object of the catalogue for each member that has tags, is drained or is absent. A new leader of the catalogue
 * needs the tags of nodes that are down: without them it would put a tenant's streams on the machines of others.
 *
 *   kind `node`, name: the member's number
 *   {"name":"n4","tags":["zone:a"],"drained":true,"absent":false,"unique_tag":"zone:"} */
#include "balance_internal.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#define RECORD_KIND "node"
#define RECORD_ACCOUNT SLICE("$SYS")
#define WRITE_AGAIN_NS SECONDS(5)
enum { RECORD_NAME_BYTES = 12 };

object_check_fn node_record_check;
bool node_record_check(struct slice name, const json_t *fields, struct js_error *e)
{
	(void)name;
	return (json_is_string(json_object_get(fields, "name")) && json_is_array(json_object_get(fields, "tags"))) ||
	       js_error_set(e, JS_OBJECT_INVALID, "a node has a name and tags");
}

static struct slice record_name(char out[RECORD_NAME_BYTES], unsigned number)
{
	(void)snprintf(out, RECORD_NAME_BYTES, "%u", number);
	return slice_of_str(out);
}

/* Returns the stored fields, owned by the caller, or NULL. */
static json_t *record_load(const struct membership *m, unsigned number)
{
	char name[RECORD_NAME_BYTES];
	const struct object *o =
		object_find(m->catalogue, SLICE(RECORD_KIND), RECORD_ACCOUNT, record_name(name, number));
	return o ? json_loadb((const char *)o->json.p, o->json.n, 0, NULL) : NULL;
}

static json_t *member_name_new(const struct catalogue_member *member)
{
	json_t *name = json_string(member->name);
	return name ? name : json_string(""); /* it is not UTF-8 */
}

/* ---- reading ---- */

static void record_changed(struct object_watch *w, const struct object *before, const struct object *after)
{
	(void)before;
	(void)after;
	CONTAINER_OF(w, struct balance, watch)->are_records_stale = true;
}

void records_open(struct membership *m)
{
	m->balance->watch = (struct object_watch) { .kind = RECORD_KIND, .changed = record_changed };
	m->balance->are_records_stale = true;
	object_watch(m->catalogue, &m->balance->watch);
}

/* A record is void when its member is removed, or another node has taken the number. */
static void record_read(struct membership *m, unsigned number)
{
	struct balance *b = m->balance;
	const struct catalogue_member *member = &catalogue_members(m->catalogue)->at[number];
	json_t *record = record_load(m, number), *tags = json_object_get(record, "tags"),
	       *name = member_name_new(member);
	buf_clear(&b->members[number].stored_tags);
	if (!member->is_removed && json_equal(name, json_object_get(record, "name"))) {
		if (json_is_true(json_object_get(record, "drained"))) b->drained |= node_bit((int)number);
		if (json_is_true(json_object_get(record, "absent"))) b->absent |= node_bit((int)number);
		const char *unique_tag = json_string_value(json_object_get(record, "unique_tag"));
		if (unique_tag && !b->stored_unique_tag.n) buf_append_str(&b->stored_unique_tag, unique_tag);
		for (size_t i = 0; i < json_array_size(tags); i++) {
			const char *tag = json_string_value(json_array_get(tags, i));
			if (tag) buf_append(&b->members[number].stored_tags, tag, strlen(tag) + 1);
		}
	}
	json_decref(name);
	json_decref(record);
}

void records_read(struct membership *m)
{
	struct balance *b = m->balance;
	if (!b->are_records_stale) return;
	b->are_records_stale = false;
	b->drained = b->absent = 0;
	buf_clear(&b->stored_unique_tag);
	for (unsigned i = 0; i < catalogue_members(m->catalogue)->count; i++) record_read(m, i);
	round_soon(m);
	membership_step_soon(m);
}

/* ---- writing ---- */

/* Returns the prefix that spreads the voters, owned by the caller, or NULL. A leader without the setting keeps the stored
 * one: else leaders would undo each other's choice while the setting is rolled out. */
static json_t *record_unique_tag(const struct membership *m)
{
	struct slice tag = slice_of_str(m->conf->jetstream.unique_tag);
	if (!tag.n) tag = buf_slice(&m->balance->stored_unique_tag);
	if (!tag.n) return NULL;
	return json_stringn((const char *)tag.p, tag.n);
}

/* Returns the fields that the record should have, owned by the caller; NULL if the member needs none. */
static json_t *record_make(const struct membership *m, unsigned number, bool is_drained)
{
	const struct catalogue_member *member = &catalogue_members(m->catalogue)->at[number];
	struct node_profile profile;
	struct slice list = member_profile(m, number, &profile) ? profile.tags
								: buf_slice(&m->balance->members[number].stored_tags);
	bool is_absent = member_state(m, number) == PLAN_ABSENT;
	if (member->is_removed || (!list.n && !is_drained && !is_absent)) return NULL;
	json_t *tags = json_array();
	for (struct slice tag; tags_next(&list, &tag);)
		(void)json_array_append_new(tags, json_stringn((const char *)tag.p, tag.n));
	return json_pack("{s:o,s:o,s:b,s:b,s:o*}", "name", member_name_new(member), "tags", tags, "drained", is_drained,
		"absent", is_absent, "unique_tag", record_unique_tag(m));
}

bool record_write(struct membership *m, unsigned number, bool is_drained, struct object_req *r)
{
	char name[RECORD_NAME_BYTES];
	json_t *old = record_load(m, number), *next = record_make(m, number, is_drained);
	bool changes = (old || next) && !json_equal(old, next);
	char *text = changes && next ? json_dumps(next, JSON_COMPACT) : NULL;
	const struct object_change change = { .kind = SLICE(RECORD_KIND),
		.account = RECORD_ACCOUNT,
		.name = record_name(name, number),
		.json = slice_of_str(text),
		.expected_revision = OBJECT_ANY_REVISION };
	ASSERT(!m->balance->is_writing_record); /* each write begins with the result of the one before */
	m->balance->is_writing_record = changes;
	if (changes) (next ? object_put : object_delete)(m->catalogue, &change, r);
	free(text);
	json_decref(old);
	json_decref(next);
	return changes;
}

static void record_written(struct object_req *r)
{
	struct balance *b = CONTAINER_OF(r, struct balance, record_req);
	b->is_writing_record = false;
	if (r->result != OK) b->record_at_ns = b->stepped_ns + WRITE_AGAIN_NS;
}

static void absence_log(const struct membership *m, unsigned number)
{
	const char *name = catalogue_members(m->catalogue)->at[number].name;
	bool is_absent = member_state(m, number) == PLAN_ABSENT;
	if (is_absent && !nodes_have(m->balance->absent, (int)number))
		diag_line(m->diag, DIAG_WARN,
			"JetStream: node %s has been down for longer than healing.rebuild_after: its replicas are "
			"rebuilt "
			"on other nodes. If it is lost for good, run `thebes cluster remove %s`",
			name, name);
}

void records_step(struct membership *m)
{
	struct balance *b = m->balance;
	if (b->is_writing_record || io_now_ns(m->io) < b->record_at_ns) return;
	if (b->record_req.result == ERR_INVALID && !b->has_logged_record_error) {
		diag_line(m->diag, DIAG_WARN, "JetStream: the server_tags of a node are too long for the catalogue");
		b->has_logged_record_error = true;
	}
	b->record_req.done = record_written;
	for (unsigned i = 0; i < catalogue_members(m->catalogue)->count; i++) {
		if (!record_write(m, i, nodes_have(b->drained, (int)i), &b->record_req)) continue;
		absence_log(m, i);
		return;
	}
}
