/* SPDX-License-Identifier: Apache-2.0 */
/* Attaches, detaches and activates: writes the attachment into the configurations of streams, and answers when each of
 * them has it in its own log. From then on no leader of these streams can store a message under the old one.
 *
 *   write the rows, some in each entry ─> all nodes have applied them ─> each stream's leader confirms ─> answer
 *
 * A request that ends half-way is completed by repeating it. */
#include "schemas.h"

#include <jansson.h>

#include "thebes/api_cluster.h"
#include "thebes/local.h"
#include "thebes/api_handlers.h"
#include "thebes/station_index.h"

#define CONFIRM_WAIT_NS SECONDS(8) /* since the last confirmation: longer than an election */
#define ASK_AGAIN_NS SECONDS(2)    /* the answer to an earlier question still counts */
#define CONFIRM_POLL_NS MILLIS(100)
enum { ENTRY_STREAMS_MAX = 32, ENTRY_CONFIG_BYTES = 32 * 1024 }; /* bound the time to encode and apply an entry */
enum { ASKED_MAX = 32 };

struct rollout_stream {
	struct rollout *rollout; /* borrowed */
	char *name;              /* owned */
	struct local_call question;
	struct reply_to reply; /* while the question is pending */
	uint64_t ask_at_ns;
	bool needs_advisory, is_confirmed;
};

struct rollout {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct stream_schema wanted;    /* the name is empty for a detach */
	bool activates;                 /* each stream keeps its mode */
	struct rollout_stream *streams; /* owned */
	size_t stream_count;
	size_t written, confirmed; /* so many at the beginning of `streams` */
	uint64_t index;            /* of the catalogue, after the last entry */
	uint64_t until_ns;
	int64_t began_ns; /* on the wall clock: the same for all streams, which then share what their readers compile */
	struct buf fields; /* of the answer */
	struct local_client client;
	struct io_timer timer;
};

static struct rollout *rollout_of(const struct api_request *r)
{
	return CONTAINER_OF(r->extension, struct rollout, extension);
}

static void rollout_free(struct api_extension *x)
{
	struct rollout *o = CONTAINER_OF(x, struct rollout, extension);
	local_close(&o->client);
	io_timer_stop(o->request->api->io, &o->timer);
	for (size_t i = 0; i < o->stream_count; i++) mem_free(o->streams[i].name);
	mem_free(o->streams);
	buf_deinit(&o->fields);
	mem_free(o);
}

static struct station *rollout_station(const struct rollout *o, size_t i)
{
	const struct api_request *r = o->request;
	return stations_find(r->api->stations, r->account->name, slice_of_str(o->streams[i].name));
}

/* ---- confirmations ---- */

static void rollout_answer(struct rollout *o)
{
	struct buf b = o->fields;
	o->fields = (struct buf) { 0 };
	json_put_bool(&b, "success", true);
	json_put_u64(&b, "stream_count", o->stream_count);
	if (o->wanted.name[0]) {
		json_put_str(&b, "name", o->wanted.name);
		json_put_u64(&b, "version", o->wanted.version);
		json_put_u64(&b, "active_version", o->wanted.version);
	}
	if (o->wanted.name[0] && !o->activates) json_put_str(&b, "mode", stream_schema_mode_names[o->wanted.mode]);
	api_answer(o->request, &b);
}

static void rollout_on_answer(struct local_call *q, enum err result, const struct local_msg *answer)
{
	static const struct slice success =
		SLICE("{\"type\":\"io.nats.jetstream.api.v1.stream_update_response\",\"config\":");
	struct rollout_stream *stream = CONTAINER_OF(q, struct rollout_stream, question);
	struct rollout *o = stream->rollout;
	struct io *io = o->request->api->io;
	if (result != OK || !slice_has_prefix(answer->payload, success)) {
		stream->ask_at_ns = io_now_ns(io) + CONFIRM_POLL_NS;
		return;
	}
	stream->is_confirmed = true;
	o->until_ns = io_now_ns(io) + CONFIRM_WAIT_NS;
	io_timer_start(io, &o->timer, 0);
}

/* The question is the end of a request to update the stream: its leader answers when it has applied the
 * configuration that the catalogue had at this index, or a later one. */
static void rollout_ask(struct rollout *o, size_t i)
{
	struct rollout_stream *stream = &o->streams[i];
	if (!local_call_is_pending(&stream->question)) {
		stream->rollout = o;
		stream->question = (struct local_call) { .done = rollout_on_answer, .timeout_ns = CONFIRM_WAIT_NS };
		stream->reply = local_expect(&o->client, &stream->question);
	}
	struct api_request *question =
		api_request_new(o->request->home, &(struct msg) { .reply = stream->reply.subject });
	question->audience = stream->reply.audience;
	mem_free(question->audited);
	question->audited = NULL;
	struct slice names;
	question->row = api_row_find(question->api->table, SLICE("STREAM.UPDATE.stream"), &names);
	question->type = question->row->type;
	question->stream = mem_strdup(stream->name);
	question->has_changed = stream->needs_advisory;
	question->catalogue_index = o->index;
	stream->needs_advisory = false;
	stream->ask_at_ns = io_now_ns(question->api->io) + ASK_AGAIN_NS;
	api_answer_change(question);
}

static void rollout_confirm(struct io_timer *t)
{
	struct rollout *o = CONTAINER_OF(t, struct rollout, timer);
	struct api_request *r = o->request;
	uint64_t now_ns = io_now_ns(r->api->io);
	while (o->confirmed < o->stream_count &&
		(o->streams[o->confirmed].is_confirmed || !rollout_station(o, o->confirmed))) /* or deleted meanwhile */
		o->confirmed++;
	if (r->api->closing || !map_get(&r->api->by_account, r->account->name)) {
		api_drop(r);
	} else if (o->confirmed == o->stream_count) {
		rollout_answer(o);
	} else if (now_ns >= o->until_ns) {
		api_refuse(r, JS_SCHEMA_UNCONFIRMED, o->streams[o->confirmed].name);
	} else {
		io_timer_start(r->api->io, t, CONFIRM_POLL_NS);
		for (size_t i = o->confirmed; i < o->stream_count && i < o->confirmed + ASKED_MAX; i++)
			if (!o->streams[i].is_confirmed && now_ns >= o->streams[i].ask_at_ns) rollout_ask(o, i);
	}
}

static void rollout_confirm_begin(struct api_request *r)
{
	struct rollout *o = rollout_of(r);
	local_open_as_server(&o->client, r->api->stations->locals, r->account);
	o->until_ns = io_now_ns(r->api->io) + CONFIRM_WAIT_NS;
	o->timer.fire = rollout_confirm;
	io_timer_start(r->api->io, &o->timer, 0);
}

/* ---- writing ---- */

static void rollout_write(struct rollout *o, uint32_t activate);

static void rollout_written(struct catalogue_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, catalogue_req);
	if (q->result == OK)
		rollout_write(rollout_of(r), 0);
	else
		api_schema_refuse_err(r, q->result);
}

/* Fills `configs` for the next streams that need a change. Returns false with the request's error set. */
static bool rollout_next_configs(struct rollout *o, struct stream_config *configs, size_t *count)
{
	size_t bytes = 0;
	for (; o->written < o->stream_count && *count < ENTRY_STREAMS_MAX && bytes < ENTRY_CONFIG_BYTES; o->written++) {
		struct api_request *r = o->request;
		const struct station *s = rollout_station(o, o->written);
		const struct catalogue_stream *row =
			catalogue_find(r->api->catalogue, r->account->name, slice_of_str(o->streams[o->written].name));
		if (!s || !row) continue;
		struct stream_schema wanted = o->wanted;
		if (o->activates) wanted.mode = api_attachment(s)->mode;
		if (stream_schema_equal(api_attachment(s), &wanted)) continue;
		struct stream_config *config = &configs[(*count)++];
		stream_config_copy(config, stream_catalogue_config(station_stream(s)));
		if (!stations_attach_schema(
			    r->api->stations, r->account->name, config, &wanted, o->began_ns, &r->error))
			return false;
		o->streams[o->written].needs_advisory = true;
		bytes += row->config.n;
	}
	return true;
}

static void rollout_write(struct rollout *o, uint32_t activate)
{
	struct api_request *r = o->request;
	struct stream_config *configs = mem_zalloc(ENTRY_STREAMS_MAX * sizeof *configs);
	struct catalogue_schema_change change = { .account = r->account->name,
		.name = slice_of_str(o->wanted.name),
		.activate = activate,
		.configs = configs };
	if (r->api->closing) {
		api_drop(r);
	} else if (!rollout_next_configs(o, configs, &change.config_count)) {
		api_fail(r);
	} else if (activate || change.config_count) {
		r->catalogue_req = (struct catalogue_req) { .done = rollout_written };
		catalogue_schema_change(r->api->catalogue, &change, &r->catalogue_req);
	} else {
		o->index = catalogue_index(r->api->catalogue);
		list_remove_if_linked(&r->link_by_change); /* later changes need not wait for the confirmations */
		api_after_spread(r, rollout_confirm_begin);
	}
	for (size_t i = 0; i < change.config_count; i++) stream_config_deinit(&configs[i]);
	mem_free(configs);
}

/* Takes the array. A restore writes the configuration of its stream at its end, and would undo the change. */
static void rollout_start(struct rollout *o, struct station **stations, size_t count)
{
	const char *restoring = NULL;
	o->streams = mem_zalloc((count + 1) * sizeof *o->streams);
	o->stream_count = count;
	o->began_ns = io_wall_ns(o->request->api->io);
	for (size_t i = 0; i < count; i++) {
		o->streams[i].name = api_text(station_stream_name(stations[i]));
		if (station_is_restoring(stations[i]) ||
			stream_catalogue_config(station_stream(stations[i]))->is_restoring)
			restoring = o->streams[i].name;
	}
	mem_free(stations);
	if (restoring) {
		(void)js_error_set(&o->request->error, JS_UNAVAILABLE, "stream %s is being restored", restoring);
		api_fail(o->request);
		return;
	}
	rollout_write(o, o->activates ? (uint32_t)o->wanted.version : 0);
}

/* Replaces the extension of the request, to which `name` may belong. */
static struct rollout *rollout_new(struct api_request *r, struct slice name, uint32_t version)
{
	struct rollout *o = NEW(struct rollout);
	*o = (struct rollout) { .extension.free = rollout_free, .request = r, .wanted.version = version };
	ASSERT(name.n <= STREAM_SCHEMA_NAME_MAX);
	if (name.n) memcpy(o->wanted.name, name.p, name.n);
	if (r->extension) r->extension->free(r->extension);
	r->extension = &o->extension;
	return o;
}

/* ---- requests ---- */

void api_schema_roll_out(struct api_request *r, const char *name, uint32_t version, struct buf *fields)
{
	struct rollout *o = rollout_new(r, slice_of_str(name), version);
	size_t count;
	o->activates = true;
	o->fields = *fields;
	struct station **attached = api_attached_stations(r, o->wanted.name, &count);
	rollout_start(o, attached, count);
}

/* Appends the partitions of the request's station to `found`, of struct station *. */
static void rollout_find_partitions(const struct api_request *r, struct buf *found)
{
	struct buf prefix = { 0 };
	buf_printf(&prefix, "%s$", r->stream);
	const struct sorted_array named = stations_named(r->api->stations, r->account->name, buf_slice(&prefix));
	for (size_t i = 0; i < named.count; i++) {
		const struct station *s = named.items[i];
		uint64_t partition;
		if (slice_to_u64(slice_from(station_stream_name(s), prefix.n), &partition) != OK) continue;
		if (partition > 0 && partition <= STATION_PARTITIONS_MAX && !station_is_restoring(s))
			buf_append(found, &s, sizeof(struct station *));
	}
	buf_deinit(&prefix);
}

/* The subject names a stream, or else a station with partitions. */
static void rollout_start_for_station(struct rollout *o)
{
	struct api_request *r = o->request;
	struct buf found = { 0 };
	struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	if (s)
		buf_append(&found, &s, sizeof(struct station *));
	else
		rollout_find_partitions(r, &found);
	if (found.n)
		rollout_start(o, (struct station **)(void *)found.p, found.n / sizeof(struct station *));
	else
		api_refuse(r, JS_STREAM_NOT_FOUND, NULL);
}

void api_schema_attach(struct api_request *r)
{
	struct slice name = SLICE_NULL, mode_name = SLICE("enforce");
	const struct js_param params[] = { { "schema", JS_TEXT, &name }, { "mode", JS_TEXT, &mode_name } };
	enum stream_schema_mode mode;
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	const char *problem = api_schema_name_problem(name);
	const struct catalogue_schema *schema = catalogue_schema_find(r->api->catalogue, r->account->name, name);
	if (problem) {
		api_refuse(r, JS_SCHEMA_NAME, problem);
	} else if (!stream_schema_mode_parse(mode_name, &mode)) {
		api_refuse(r, JS_BAD_REQUEST, "mode must be enforce, dead-letter or observe");
	} else if (!schema) {
		(void)js_error_set(&r->error, JS_SCHEMA_NOT_FOUND, "%.*s", SLICE_FMT(name));
		api_fail(r);
	} else {
		struct rollout *o = rollout_new(r, name, schema->active);
		o->wanted.mode = mode;
		rollout_start_for_station(o);
	}
	json_decref(root);
}

void api_schema_detach(struct api_request *r) { rollout_start_for_station(rollout_new(r, SLICE_NULL, 0)); }
