/* SPDX-License-Identifier: Apache-2.0 */
/* Local groups. Every replica renames them while it applies records. misses.c counts their missed messages. */
#include "thebes/consumer_local.h"

#include "delivery/lifecycle.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "thebes/js_reply.h"
#include "thebes/stream/frozen.h"

#define CLOSED_NS SECONDS(10)
#define DISPLACED_SUFFIX "-local"
enum { DISPLACED_PREFIX_BYTES_MAX = 230 };

bool consumer_is_local(const struct consumer *c) { return c && c->config.is_local; }

struct local_totals consumers_local_totals(const struct consumers *consumers)
{
	struct local_totals totals = { .count = consumers->local_count };
	if (totals.count == 0) return totals;
	LIST_EACH (node, &consumers->by_id)
		totals.missed += CONTAINER_OF(node, struct consumer, link_by_id)->applied.missed.count;
	return totals;
}

/* ---- creation ---- */

bool local_name_is_free(const struct consumers *consumers, struct slice name)
{
	const struct dead_letters *d = consumers->dead_letters;
	return !d || dead_letters_count(d, &(struct dead_letter_filter) { .group = name }) ==
			     dead_letters_local_count(d, name);
}

static bool frozen_stream_is_queue(const struct stream_config *s)
{
	struct stream_config thawed;
	if (!stream_config_parse(&thawed, slice_of_str(s->frozen_settings), &(struct js_error) { 0 })) return false;
	const bool is_queue = thawed.retention == STREAM_WORKQUEUE;
	stream_config_deinit(&thawed);
	return is_queue;
}

/* A work queue takes no reader either, which would remove the messages that it reads after a promotion. */
bool local_config_adapt(struct consumer_config *config, const struct consumers *consumers, const struct consumer *old,
	bool is_of_pump, struct js_error *e)
{
	const struct stream *s = consumers->stream;
	const struct stream_config *now = stream_config(s);
	const bool is_of_source = consumer_serves_source(config);
	config->is_local = consumer_is_local(old);
	if (config->is_local) return !(is_of_pump || is_of_source) || js_error_set(e, JS_CONSUMER_NAME_EXISTS, NULL);
	if (!now->frozen_settings) return true;
	if (!is_of_source && frozen_stream_is_queue(now)) return js_error_set(e, JS_REGION_READ_ONLY, NULL);
	if (!consumer_config_is_copied(config)) return true;
	if (old || is_of_pump || is_of_source || now->frozen_saves || !stream_catalogue_config(s)->frozen_settings)
		return js_error_set(e, JS_REGION_READ_ONLY, NULL);
	if (io_now_ns(consumers->io) < consumers->closed_to_local_until_ns)
		return js_error_set(e, JS_UNAVAILABLE, NULL);
	if (consumers->local_count >= LOCAL_GROUPS_MAX) return js_error_set(e, JS_CONSUMERS_MAX, NULL);
	config->is_local = true;
	return local_name_is_free(consumers, slice_of_str(config->name)) ||
	       js_error_set(e, JS_CONSUMER_CREATE, "the other region has dead letters of a group with this name");
}

bool local_config_check(const struct consumer_config *config, struct js_error *e)
{
	struct buf text = { 0 };
	if (config->is_local) consumer_config_print(&text, config);
	const bool fits = text.n <= LOCAL_GROUP_CONFIG_BYTES_MAX;
	buf_deinit(&text);
	return fits || js_error_set(e, JS_CONSUMER_CREATE, "the settings of a local group have at most %d KiB",
			       LOCAL_GROUP_CONFIG_BYTES_MAX / 1024);
}

/* ---- a name that the origin takes ---- */

static void displaced_name_print(struct buf *b, const struct consumers *consumers, struct slice name)
{
	size_t prefix = size_min(name.n, DISPLACED_PREFIX_BYTES_MAX);
	while (prefix > 0 && prefix < name.n && (name.p[prefix] & 0xc0) == 0x80)
		prefix--; /* not inside a character of UTF-8 */
	for (unsigned number = 1;; number++) {
		buf_clear(b);
		buf_printf(b, "%.*s" DISPLACED_SUFFIX, SLICE_FMT(slice_first(name, prefix)));
		if (number > 1) buf_append_u64(b, number);
		const struct dead_letter_filter letters = { .group = buf_slice(b) };
		if (!consumers_find(consumers, buf_slice(b)) &&
			dead_letters_count(consumers->dead_letters, &letters) == 0)
			return;
	}
}

static void local_rename(struct consumer *c, struct slice name)
{
	struct consumer_config config;
	ASSERT(c->config.is_local && !consumers_find(c->set, name));
	if (c->set->leading)
		diag_line(c->set->diag, DIAG_WARN,
			"local group %s of stream %s is now named %.*s, because the other region has a group of that "
			"name: give its members the new name",
			c->config.name, stream_config(c->set->stream)->name, SLICE_FMT(name));
	consumer_config_copy(&config, &c->config);
	mem_free(config.name);
	config.name = consumer_text(name);
	if (config.durable) {
		mem_free(config.durable);
		config.durable = consumer_text(name);
	}
	consumer_push_end(c);
	consumer_end_requests(c, CONSUMER_FROZEN_STATUS);
	buf_clear(&c->ack_prefix);
	consumer_set_config(c, &config);
	consumer_mark_changed(c);
}

void locals_vacate(void *arg, struct slice name)
{
	struct consumers *consumers = arg;
	struct consumer *c = consumers_find(consumers, name);
	struct buf next = { 0 };
	if (!consumer_is_local(c)) c = NULL;
	if (!consumers->dead_letters || (!c && dead_letters_local_count(consumers->dead_letters, name) == 0)) return;
	displaced_name_print(&next, consumers, name);
	dead_letters_rename_local(consumers->dead_letters, name, buf_slice(&next));
	if (c) local_rename(c, buf_slice(&next));
	if (c && consumers->leading) {
		consumer_push_begin(c);
		consumer_reschedule(c);
		consumer_restart_idle_timer(c);
	}
	ASSERT(!consumer_is_local(consumers_find(consumers, name)));
	buf_deinit(&next);
}

/* ---- a stream that is copied again ---- */

void consumer_local_print(struct buf *b, const struct consumer *c, uint64_t common)
{
	struct consumer_config borrowed = consumer_config_in_effect(c);
	struct buf config = { 0 };
	ASSERT(c->config.is_local);
	borrowed.is_local = false; /* consumers_restore_backup adds it */
	consumer_config_print_stored(&config, &borrowed);
	json_put_text(b, "name", c->name);
	json_put_text(b, "config", buf_slice(&config));
	json_put_i64(b, "created_ns", c->created_ns);
	json_put_u64(b, "deliveries", c->leader.sent_cseq);
	json_put_u64(b, "position", u64_min(c->applied.floor_sseq, common));
	json_put_u64(b, "missed", c->applied.missed.count);
	json_put_u64(b, "dead_letters", dead_letters_local_count(c->set->dead_letters, c->name));
	buf_deinit(&config);
}

void consumers_close_to_local(struct consumers *consumers)
{
	consumers->closed_to_local_until_ns = io_now_ns(consumers->io) + CLOSED_NS;
}

static void local_restored(struct stream_req *r) { mem_free(r); }

enum err consumers_restore_local(struct consumers *consumers, json_t *saved)
{
	struct consumer_backup b = { .config = mem_strdup(json_get_text(saved, "config")),
		.created_ns = json_get_number(saved, "created_ns"),
		.is_local = true,
		.missed.count = json_get_count(saved, "missed") + json_get_count(saved, "dead_letters") };
	b.delivered_cseq = b.floor_cseq = json_get_count(saved, "deliveries");
	b.delivered_sseq = b.floor_sseq = json_get_count(saved, "position");
	struct stream_req *r = NEW(struct stream_req);
	r->done = local_restored;
	const enum err e = *b.config ? consumers_restore_backup(consumers, &b, r) : ERR_INVALID;
	if (e != OK) mem_free(r);
	consumer_backup_deinit(&b);
	return e;
}
