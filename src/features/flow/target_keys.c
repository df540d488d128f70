/* SPDX-License-Identifier: Apache-2.0 */
/* A filter between tables deletes the keys that it leaves out, whoever has written them. Only the leader of a partition
 * has its number of messages, so they are asked in turn, until one is not empty. The server asks in its own name,
 * because a writer of the station may lack the permission. */
#include "target_keys.h"

#include "thebes/js_json.h"

#define TARGET_KEYS_WAIT_NS SECONDS(3) /* for all partitions */

enum target_keys_state : uint8_t { TARGET_KEYS_UNKNOWN, TARGET_KEYS_NONE, TARGET_KEYS_SOME };

struct target_keys {
	struct io *io;         /* borrowed */
	struct io_timer *done; /* borrowed */
	struct local_client server;
	struct local_call call;
	struct buf streams;
	struct slice unasked; /* of `streams` */
	uint64_t deadline_ns;
	enum target_keys_state state;
};

static void target_keys_on_info(struct local_call *call, enum err result, const struct local_msg *answer);

static void target_keys_finish(struct target_keys *t, enum target_keys_state state)
{
	t->state = state;
	io_timer_start(t->io, t->done, 0);
}

static void target_keys_ask_next(struct target_keys *t)
{
	struct slice stream;
	if (!flow_names_next(&t->unasked, &stream)) {
		target_keys_finish(t, TARGET_KEYS_NONE);
		return;
	}

	const uint64_t now_ns = io_now_ns(t->io);
	struct buf subject = {};
	buf_printf(&subject, "$JS.API.STREAM.INFO.%.*s", SLICE_FMT(stream));
	t->call = (struct local_call) { .done = target_keys_on_info, .timeout_ns = t->deadline_ns - now_ns };
	if (now_ns >= t->deadline_ns ||
		local_request(&t->server, &t->call, &(struct local_msg) { .subject = buf_slice(&subject) }) != OK)
		target_keys_finish(t, TARGET_KEYS_UNKNOWN);
	buf_deinit(&subject);
}

static void target_keys_on_info(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct target_keys *t = CONTAINER_OF(call, struct target_keys, call);
	json_auto_t *info = result == OK ? js_json_load_reply(answer->payload) : nullptr;
	if (!json_get_field(info, "state.messages"))
		target_keys_finish(t, TARGET_KEYS_UNKNOWN);
	else if (json_get_number(info, "state.messages"))
		target_keys_finish(t, TARGET_KEYS_SOME);
	else
		target_keys_ask_next(t);
}

struct target_keys *target_keys_new(
	const struct flows *flows, struct account *account, struct slice station, struct io_timer *done)
{
	struct io *io = flows->stations->io;
	struct target_keys *t = NEW(struct target_keys);
	*t = (struct target_keys) { .io = io, .done = done, .deadline_ns = io_now_ns(io) + TARGET_KEYS_WAIT_NS };
	local_open_as_server(&t->server, flows->stations->locals, account);
	flow_source_print(&t->streams, flows->stations, account->name, station);
	t->unasked = buf_slice(&t->streams);
	target_keys_ask_next(t);
	return t;
}

void target_keys_print_effect(struct buf *effect, const struct target_keys *t, struct slice station)
{
	if (t->state == TARGET_KEYS_NONE) return;
	buf_printf(effect,
		"%sdeletes the keys of station %.*s that the filter leaves out%s, unless the flow has --as-log",
		effect->n ? "; " : "", SLICE_FMT(station),
		t->state == TARGET_KEYS_UNKNOWN ? " (if it has any: no leader answers)" : "");
}

void target_keys_free(struct target_keys *t)
{
	if (!t) return;
	local_close(&t->server);
	buf_deinit(&t->streams);
	mem_free(t);
}
