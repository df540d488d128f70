/* SPDX-License-Identifier: Apache-2.0 */
/* The put-backs in the catalogue. No stream waits for them: the object precedes the rows of all later streams, so while a
 * node lacks the object of its label, all its streams are older than the put-back.
 *
 *   kind `put_back`, name: the label's hash in hex      {"next_group":17,"skip":-1} */
#include "thebes/put_back.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "thebes/js_reply.h"

#define PUT_BACK_KIND "put_back"
#define PUT_BACK_ACCOUNT SLICE("$SYS")
#define PUT_BACK_RETRY_NS SECONDS(1)
enum { PUT_BACK_NAME_BYTES = 17 };

object_check_fn put_back_check;
bool put_back_check(struct slice name, const json_t *fields, struct js_error *e)
{
	(void)name;
	return (json_is_integer(json_object_get(fields, "next_group")) &&
		       skip_count_is_valid(json_integer_value(json_object_get(fields, "skip")))) ||
	       js_error_set(e, JS_OBJECT_INVALID, "a put-back has next_group and skip");
}

uint64_t put_back_label_of(const struct conf *conf)
{
	const struct slice text = slice_of_str(conf->jetstream.restored);
	return text.n ? hash_bytes(text.p, text.n, 0) | 1 : 0;
}

static struct slice put_back_name(char out[PUT_BACK_NAME_BYTES], uint64_t label)
{
	(void)snprintf(out, PUT_BACK_NAME_BYTES, "%016llx", (unsigned long long)label);
	return slice_of_str(out);
}

static struct put_back put_back_of(const struct object *o)
{
	char name[PUT_BACK_NAME_BYTES];
	(void)snprintf(name, sizeof name, "%.*s", SLICE_FMT(o->name));
	json_t *fields = json_loadb((const char *)o->json.p, o->json.n, 0, NULL);
	const int64_t count = json_integer_value(json_object_get(fields, "skip"));
	const struct put_back found = { .label = strtoull(name, NULL, 16),
		.skip_count = skip_count_is_valid(count) ? count : SKIP_BY_AGE,
		.next_group = json_get_count(fields, "next_group") };
	json_decref(fields);
	return found;
}

static struct put_back put_backs_newest(const struct put_backs *p)
{
	size_t count;
	const struct object **all = objects_list(p->catalogue, SLICE(PUT_BACK_KIND), PUT_BACK_ACCOUNT, &count),
			    *newest = NULL;
	for (size_t i = 0; i < count; i++)
		if (!newest || all[i]->revision > newest->revision) newest = all[i];
	mem_free(all);
	return newest ? put_back_of(newest) : (struct put_back) { 0 };
}

static void put_backs_refresh(struct put_backs *p)
{
	char name[PUT_BACK_NAME_BYTES];
	p->is_stored = !p->own.label || object_find(p->catalogue, SLICE(PUT_BACK_KIND), PUT_BACK_ACCOUNT,
						put_back_name(name, p->own.label));
	stations_set_put_back(p->stations, p->is_stored ? put_backs_newest(p) : p->own);
}

static void put_backs_on_object(struct object_watch *w, const struct object *before, const struct object *after)
{
	(void)before;
	(void)after;
	put_backs_refresh(CONTAINER_OF(w, struct put_backs, watch));
}

static void put_backs_log(const struct put_backs *p, const char *label)
{
	struct diag *diag = p->stations->diag;
	if (catalogue_next_group(p->catalogue) == CATALOGUE_GROUP + 1 &&
		!raft_group_find(p->stations->groups, CATALOGUE_GROUP))
		return; /* a new node of a cluster */
	if (p->is_stored)
		diag_line(diag, p->stations->put_back.label == p->own.label ? DIAG_INFO : DIAG_WARN,
			"JetStream: this store has run with jetstream.restored \"%s\" before, so no stream skips "
			"sequences "
			"for it again. If the store was put back since, restart with a new label",
			label);
	else
		diag_line(diag, DIAG_INFO,
			"JetStream: jetstream.restored \"%s\" is new: the streams that exist skip sequences once",
			label);
}

void put_backs_init(
	struct put_backs *p, const struct conf *conf, struct stations *stations, struct catalogue *catalogue)
{
	*p = (struct put_backs) { .stations = stations,
		.catalogue = catalogue,
		.own = { put_back_label_of(conf), conf->jetstream.restored_skip, UINT64_MAX },
		.watch = { .kind = PUT_BACK_KIND, .changed = put_backs_on_object } };
	object_watch(catalogue, &p->watch);
	put_backs_refresh(p);
	if (p->own.label) put_backs_log(p, conf->jetstream.restored);
}

/* A refusal completes in the turn of its proposal, and a leader that is handing over still counts as one. Without a
 * delay, that turn would never end. */
static void put_back_stored(struct object_req *r)
{
	struct put_backs *p = CONTAINER_OF(r, struct put_backs, req);
	const bool is_refused = r->result != OK && r->result != ERR_UNKNOWN_OUTCOME;
	p->is_storing = false;
	if (is_refused) p->retry_at_ns = io_now_ns(p->stations->io) + PUT_BACK_RETRY_NS;
}

static void put_back_store(struct put_backs *p)
{
	char name[PUT_BACK_NAME_BYTES];
	struct buf json = { 0 };
	buf_printf(&json, "{\"next_group\":%llu,\"skip\":%lld}", (unsigned long long)catalogue_next_group(p->catalogue),
		(long long)p->own.skip_count);
	const struct object_change change = { .kind = SLICE(PUT_BACK_KIND),
		.account = PUT_BACK_ACCOUNT,
		.name = put_back_name(name, p->own.label),
		.json = buf_slice(&json) };
	p->is_storing = true;
	p->req.done = put_back_stored;
	object_put(p->catalogue, &change, &p->req);
	buf_deinit(&json);
}

void put_backs_turn_end(struct put_backs *p)
{
	if (!p->is_stored && !p->is_storing && catalogue_is_leader(p->catalogue) &&
		io_now_ns(p->stations->io) >= p->retry_at_ns)
		put_back_store(p);
}
