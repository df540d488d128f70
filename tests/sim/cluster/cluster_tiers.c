/* SPDX-License-Identifier: Apache-2.0 */
/* The tier of cluster_sim. A client fills the stream T, which keeps its newest messages and few of them on the disks, and
 * reads and securely deletes single ones. The stream TX gets some objects, and is then deleted. The checks:
 *
 *   at any time   no key is written twice; every object of the newest manifest exists; another cluster's objects stay;
 *                 a get returns the right message, and "not found" only for one that may be removed
 *   in the end    every replica reads what retention has to keep; the bucket has only the objects of T's manifest, and no
 *                 securely deleted message
 *
 * With one seed in three, the client also gives the tier encryption keys, changes and removes them. */
#include "sim/cluster/cluster_bucket.h"

#include "format.h"
#include "thebes/cipher_text.h"
#include "thebes/json.h"
#include "thebes/tier.h"

#define REQUEST_NS SECONDS(4)
#define FOREIGN_KEY SLICE("t/00000000000000000000000000000000/9-1/0/00000000000000000001-00000000000000000009-1-1")
enum { TIER_SEQS_MAX = 20000, KEPT_MSGS = 2500, BURST = 4, PAYLOAD_BYTES = 24, LOCAL_BYTES = 16384, PEER_INDEX = 170 };
enum { KEY_COUNT = 4 };
enum erasure_state { NOT_ERASED, MAY_BE_ERASED, IS_ERASED };

struct tier_world {
	struct bucket bucket;
	struct peer client;
	uint64_t acked, sent;       /* sequences of T */
	unsigned publishes, others; /* in flight */
	uint8_t erasure[TIER_SEQS_MAX + BURST + 1];
	uint64_t newest_index; /* that any replica of T has applied */
	uint64_t tx_deletion_ns, heal_ns;
	bool is_tx_deleted, is_audited;
	struct buf written; /* the last key */
};

static struct slice payload_of(uint64_t seq, uint8_t out[PAYLOAD_BYTES])
{
	for (unsigned i = 0; i < PAYLOAD_BYTES; i += 8) le64_put(out + i, hash_bytes(&seq, sizeof seq, i));
	return slice_of(out, PAYLOAD_BYTES);
}

static void payload_check(struct world *w, uint64_t seq, struct slice payload)
{
	uint8_t bytes[PAYLOAD_BYTES];
	if (!slice_eq(payload, payload_of(seq, bytes)))
		world_violated(w, "TIER WRONG: sequence %llu", (unsigned long long)seq);
}

/* ---- the manifest and the bucket ---- */

/* Returns NULL unless a replica has every entry that was ever applied. */
static struct stream *newest_replica(struct tier_world *tw)
{
	struct world *w = tw->bucket.world;
	struct stream *newest = NULL;
	for (unsigned i = 0; i < w->machine_count; i++) {
		struct stream *s = replica_of(&w->machines[i], "T");
		struct group_status g;
		if (!s) continue;
		group_status(stream_group(s), &g);
		if (g.applied < tw->newest_index) continue;
		tw->newest_index = g.applied;
		newest = s;
	}
	return newest;
}

static bool any_node_stops(const struct world *w)
{
	for (unsigned i = 0; i < w->machine_count; i++)
		if (sim_node_software(w->machines[i].sim) && !machine_node(&w->machines[i])) return true;
	return false;
}

static void manifest_check(struct tier_world *tw)
{
	const struct stream *s = newest_replica(tw);
	struct buf keys = { 0 };
	if (!bucket_find(&tw->bucket, FOREIGN_KEY))
		world_violated(tw->bucket.world, "TIER FOREIGN: its object is deleted");
	if (!s || any_node_stops(tw->bucket.world)) return; /* that node's manifest may be newer */
	manifest_print_keys(&keys, s);
	for (struct slice rest = buf_slice(&keys); rest.n;) {
		struct slice key = http_split(&rest, '\n');
		if (!bucket_find(&tw->bucket, key))
			world_violated(tw->bucket.world, "TIER MISSING: %.*s", SLICE_FMT(key));
	}
	buf_deinit(&keys);
}

struct bucket *tier_world_bucket(struct tier_world *tw) { return &tw->bucket; }

struct machine *tier_leader(struct world *w)
{
	for (unsigned i = 0; i < w->machine_count; i++) {
		const struct stream *s = replica_of(&w->machines[i], "T");
		if (s && stream_is_leader(s)) return &w->machines[i];
	}
	return NULL;
}

/* The followers get the next record of the leader, which learns nothing more from them. */
static void leader_becomes_deaf(struct tier_world *tw)
{
	struct world *w = tw->bucket.world;
	const struct machine *leader = tier_leader(w);
	if (!leader || tw->heal_ns || sim_now_ns(w->sim) < w->calm_until_ns) return;
	for (unsigned i = 0; i < w->machine_count; i++)
		if (&w->machines[i] != leader) sim_net_cut(w->sim, w->machines[i].sim, leader->sim, SIM_CUT_STALL);
	tw->heal_ns = sim_now_ns(w->sim) + SECONDS(4);
	sim_count(w->sim, "tier: commit without an outcome");
}

static void bucket_on_request(struct bucket *b, struct slice method, struct slice key)
{
	struct tier_world *tw = CONTAINER_OF(b, struct tier_world, bucket);
	bool is_verification = slice_eq(method, SLICE("GET")) && key.n && slice_eq(key, buf_slice(&tw->written));
	if (slice_eq(method, SLICE("DELETE"))) {
		manifest_check(tw);
		sim_count(b->world->sim, "tier: object deleted");
	}
	if (is_verification && b->is_faulty && sim_chance(b->world->sim, PPM / 30)) leader_becomes_deaf(tw);
	if (is_verification || slice_eq(method, SLICE("PUT"))) buf_clear(&tw->written);
	if (!slice_eq(method, SLICE("PUT"))) return;
	buf_append_slice(&tw->written, key);
	sim_count(b->world->sim, "tier: object written");
}

/* ---- the client ---- */

static uint64_t answer_code(const struct wire_op *op)
{
	uint64_t code = 0;
	return !op || op->payload.n == 0 ? UINT64_MAX : json_number(op->payload, "err_code", &code) ? code : 0;
}

static void client_on_pub_ack(struct peer_call *call, const struct wire_op *op)
{
	struct tier_world *tw = call->a;
	tw->publishes--;
	if (answer_code(op) == 0) tw->acked = u64_max(tw->acked, call->n);
}

static struct peer_call *client_call(struct tier_world *tw, const char *subject, struct slice header, struct slice body,
	void (*on)(struct peer_call *c, const struct wire_op *op))
{
	struct peer_call *call = peer_call(&tw->client, slice_of_str(subject), header, body, REQUEST_NS, on, 0);
	call->a = tw;
	return call;
}

/* The headers give each message the sequence that its payload is made of. */
static void client_publish_burst(struct tier_world *tw)
{
	uint64_t last = tw->bucket.world->is_ending ? tw->sent : tw->acked + BURST;
	for (uint64_t seq = tw->acked + 1; seq <= last; seq++, tw->publishes++) {
		struct buf header = { 0 };
		uint8_t bytes[PAYLOAD_BYTES];
		buf_printf(&header, "NATS/1.0\r\nNats-Msg-Id: %llu\r\nNats-Expected-Last-Sequence: %llu\r\n\r\n",
			(unsigned long long)seq, (unsigned long long)seq - 1);
		client_call(tw, seq % 3 ? "T.a" : "T.b", buf_slice(&header), payload_of(seq, bytes), client_on_pub_ack)
			->n = seq;
		tw->sent = u64_max(tw->sent, seq);
		buf_deinit(&header);
	}
}

/* The number KEY_COUNT stands for no key. */
static json_t *key_fields_new(uint64_t number)
{
	return json_pack(
		"{s:o}", "encryption_key", number < KEY_COUNT ? json_sprintf("%032u", (unsigned)number) : json_null());
}

static void key_fields_add_stretched(json_t *fields)
{
	struct cipher_key secret;
	struct buf text = { 0 };
	tier_secret_derive(
		json_slice(json_object_get(fields, "encryption_key")), cipher_rounds_for_new_keys(), &secret);
	base64_encode(&text, slice_of(secret.bytes, sizeof secret.bytes));
	(void)json_object_set_new(fields, "known_keys", json_string(buf_str(&text)));
	buf_deinit(&text);
}

static void client_on_key_changed(struct peer_call *call, const struct wire_op *op)
{
	struct tier_world *tw = call->a;
	tw->others--;
	if (answer_code(op) == 0) sim_count(tw->bucket.world->sim, "tier: key changed");
}

static void client_change_key(struct tier_world *tw)
{
	json_t *fields = key_fields_new(sim_below(tw->bucket.world->sim, KEY_COUNT + 1));
	json_t *root = json_pack("{s:o}", "fields", fields);
	struct buf body = { 0 };
	json_field_set(fields, "url", json_string("s3://lake/t"));
	json_field_set(
		fields, "endpoint", json_sprintf("http://%s:%d", sim_node_host(tw->bucket.machine), BUCKET_PORT));
	(void)json_dump_append(&body, root, JSON_COMPACT);
	(void)client_call(
		tw, "$JS.API.THEBES.OBJECT.PUT.tier.cold", SLICE_NULL, buf_slice(&body), client_on_key_changed);
	tw->others++;
	buf_deinit(&body);
	json_decref(root);
}

static bool seq_may_be_removed(const struct tier_world *tw, uint64_t seq)
{
	return tw->erasure[seq] != NOT_ERASED || seq + KEPT_MSGS <= tw->sent;
}

static void client_on_get(struct peer_call *call, const struct wire_op *op)
{
	struct tier_world *tw = call->a;
	struct buf payload = { 0 };
	tw->others--;
	if (answer_code(op) == (uint64_t)js_error_code(JS_NO_MESSAGE) && !seq_may_be_removed(tw, call->n))
		world_violated(tw->bucket.world, "TIER LOST: sequence %llu is not found", (unsigned long long)call->n);
	if (answer_code(op) != 0) return;
	(void)base64_read(json_text(op->payload, "data"), &payload);
	payload_check(tw->bucket.world, call->n, buf_slice(&payload));
	sim_count(tw->bucket.world->sim, "tier: message read");
	buf_deinit(&payload);
}

static void client_on_erased(struct peer_call *call, const struct wire_op *op)
{
	struct tier_world *tw = call->a;
	tw->others--;
	if (answer_code(op) != 0) return;
	tw->erasure[call->n] = IS_ERASED;
	sim_count(tw->bucket.world->sim, "tier: message erased");
}

static void client_on_tx_deleted(struct peer_call *call, const struct wire_op *op)
{
	struct tier_world *tw = call->a;
	tw->others--;
	tw->is_tx_deleted |= answer_code(op) == 0 || answer_code(op) == (uint64_t)js_error_code(JS_STREAM_NOT_FOUND);
}

static void client_ask_about_one(struct tier_world *tw)
{
	struct sim *s = tw->bucket.world->sim;
	uint64_t seq = tw->acked - sim_below(s, u64_min(tw->acked, sim_chance(s, PPM / 3) ? 100 : KEPT_MSGS));
	bool erases = sim_chance(s, PPM / 8);
	struct buf body = { 0 };
	buf_printf(&body, "{\"seq\":%llu}", (unsigned long long)seq);
	if (erases && tw->erasure[seq] == NOT_ERASED) tw->erasure[seq] = MAY_BE_ERASED;
	client_call(tw, erases ? "$JS.API.STREAM.MSG.DELETE.T" : "$JS.API.STREAM.MSG.GET.T", SLICE_NULL,
		buf_slice(&body), erases ? client_on_erased : client_on_get)
		->n = seq;
	tw->others++;
	buf_deinit(&body);
}

/* ---- the world ---- */

static void tier_stream_create(struct world *w, const char *name)
{
	struct buf subject = { 0 }, body = { 0 };
	buf_printf(&subject, "$JS.API.STREAM.CREATE.%s", name);
	buf_printf(&body,
		"{\"name\":\"%s\",\"subjects\":[\"%s.*\"],\"num_replicas\":3,\"max_msgs\":%d,\"duplicate_window\":"
		"3600000000000,"
		"\"metadata\":{\"thebes.tier\":\"cold\",\"thebes.tier.local_max_age\":\"4s\",\"thebes.tier.local_max_"
		"bytes\":\"%d\"}}",
		name, name, KEPT_MSGS, LOCAL_BYTES);
	world_request(w, buf_str(&subject), buf_str(&body), "config");
	buf_deinit(&subject);
	buf_deinit(&body);
}

struct tier_world *tier_world_new(struct world *w)
{
	struct tier_world *tw = NEW(struct tier_world);
	struct buf body = { 0 };
	bucket_open(&tw->bucket, w);
	tw->bucket.on_request = bucket_on_request;
	bucket_put(&tw->bucket, FOREIGN_KEY, SLICE("of another cluster"));
	buf_printf(&body, "{\"fields\":{\"url\":\"s3://lake/t\",\"endpoint\":\"http://%s:%d\"}}",
		sim_node_host(tw->bucket.machine), BUCKET_PORT);
	world_request(w, "$JS.API.THEBES.OBJECT.PUT.tier.cold", buf_str(&body), "success");
	buf_deinit(&body);
	tier_stream_create(w, "T");
	tier_stream_create(w, "TX");
	world_request(w, "TX.a", "soon deleted", "seq");
	peer_init(&tw->client, w->sim, PEER_INDEX, NULL);
	tw->tx_deletion_ns = sim_now_ns(w->sim) + sim_below(w->sim, SECONDS(30));
	return tw;
}

void tier_world_step(struct tier_world *tw)
{
	struct world *w = tw->bucket.world;
	uint64_t now = sim_now_ns(w->sim);
	if (tw->is_audited) return;
	tw->bucket.is_faulty = !w->is_ending;
	if (sim_chance(w->sim, PPM / 2000)) tw->bucket.down_until_ns = now + sim_below(w->sim, SECONDS(10));
	if (tw->heal_ns && now >= tw->heal_ns) {
		sim_net_heal(w->sim);
		tw->heal_ns = 0;
	}
	if (sim_chance(w->sim, PPM / 20))
		manifest_check(tw);
	else
		(void)newest_replica(tw);
	client_step(w, &tw->client);
	if (!tw->client.has_greeted) return;
	if (tw->publishes == 0 && tw->acked < TIER_SEQS_MAX) client_publish_burst(tw);
	if (tw->others < 8 && tw->acked && !w->is_ending && sim_chance(w->sim, PPM / 8)) client_ask_about_one(tw);
	bool has_keys = !w->bug && sim_seed(w->sim) % 3 == 1;
	if (has_keys && tw->others < 8 && !w->is_ending && sim_chance(w->sim, PPM / 200)) client_change_key(tw);
	if (tw->others < 8 && !tw->is_tx_deleted && now >= tw->tx_deletion_ns) {
		(void)client_call(tw, "$JS.API.STREAM.DELETE.TX", SLICE_NULL, SLICE_NULL, client_on_tx_deleted);
		tw->others++;
		tw->tx_deletion_ns = now + SECONDS(1);
	}
}

/* ---- the end ---- */

static bool tier_lacks_rest(struct world *w, struct buf *what)
{
	struct tier_world *tw = w->tier;
	const struct stream *s = newest_replica(tw);
	struct stream_state state = { 0 };
	if (s) stream_state(s, &state);
	if (tw->acked < tw->sent || tw->others || !tw->is_tx_deleted || tw->bucket.pending_count || !s)
		buf_append_str(what, "TIER STUCK: requests are not answered");
	else if (state.msgs > KEPT_MSGS)
		buf_printf(what, "TIER STUCK: retention has left %llu messages", (unsigned long long)state.msgs);
	else if (state.bytes - stream_released_bytes(s) > LOCAL_BYTES)
		buf_append_str(what, "TIER STUCK: messages stay on the disks");
	return what->n > 0;
}

static bool bucket_has_message(const struct bucket *b, uint64_t seq)
{
	uint8_t bytes[PAYLOAD_BYTES];
	(void)payload_of(seq, bytes);
	for (size_t i = 0; i < b->count; i++) /* the middle, which compression leaves as it is */
		if (memmem(b->objects[i].bytes.p, b->objects[i].bytes.n, bytes + 4, PAYLOAD_BYTES - 8)) return true;
	return false;
}

/* Opens the object of the sequence with each key. Objects are so small that they have one part. */
static bool bucket_has_encrypted_message(const struct bucket *b, const struct stream *s, uint64_t seq)
{
	const struct tier_object *o = stream_tier_object_from(s, seq);
	struct tier_cipher cipher = { 0 };
	struct tier_state state;
	uint8_t bytes[PAYLOAD_BYTES];
	bool is_found = false;
	if (!o || o->first > seq) return false;
	stream_tier_state(s, &state);
	buf_append_slice(&cipher.path, slice_from(state.folder, strlen("lake/")));
	tier_name_print(&cipher.path, o);
	const struct bucket_object *stored = bucket_find(b, buf_slice(&cipher.path));
	struct tier_row *row = stored ? tier_head_parse(buf_slice(&stored->bytes), o) : NULL;
	struct tier_part *part = NULL;
	for (uint64_t number = 0; row && row->is_encrypted && !part; number++) {
		ASSERT(number < KEY_COUNT);
		json_t *fields = key_fields_new(number);
		key_fields_add_stretched(fields);
		(void)tier_keys_parse(&cipher.keys, fields);
		part = tier_part_decode(row, slice_from(buf_slice(&stored->bytes), row->offset), &cipher);
		tier_keys_deinit(&cipher.keys);
		json_decref(fields);
	}
	if (part) {
		is_found = memmem(part->body.p, part->body.n, payload_of(seq, bytes).p, PAYLOAD_BYTES) != NULL;
		tier_part_unref(part);
	}
	mem_free(row);
	tier_cipher_deinit(&cipher);
	return is_found;
}

static bool tier_lacks_order(struct world *w, struct buf *what)
{
	struct tier_world *tw = w->tier;
	if (tier_lacks_rest(w, what)) return true;
	const struct stream *s = newest_replica(tw);
	const struct tier_object *first = stream_tier_object_from(s, 1);
	struct tier_state state;
	stream_tier_state(s, &state);
	if (tw->bucket.count > state.object_count + 1 || (first && stream_next_stored(s, 1) > first->last))
		buf_printf(what, "TIER LEAKED: the bucket has %zu objects, the manifest %llu", tw->bucket.count - 1,
			(unsigned long long)state.object_count);
	else if (state.kept_count || state.retired_count > TIER_RETIRED_MAX / 2)
		buf_append_str(what, "TIER LEAKED: T reports objects that it has not deleted");
	for (uint64_t seq = 1; seq <= tw->acked && !what->n; seq++)
		if (tw->erasure[seq] == IS_ERASED &&
			(bucket_has_message(&tw->bucket, seq) || bucket_has_encrypted_message(&tw->bucket, s, seq)))
			buf_printf(what, "TIER NOT ERASED: sequence %llu", (unsigned long long)seq);
	for (unsigned i = 0; i < w->machine_count && !what->n; i++) {
		const struct stream *other = replica_of(&w->machines[i], "T");
		if (other && stream_hash(other) != stream_hash(s)) buf_printf(what, "DIVERGED: T on n%u", i);
	}
	return what->n > 0;
}

static void tier_audit_replica(struct tier_world *tw, struct machine *m, struct stream *s)
{
	struct world *w = tw->bucket.world;
	for (uint64_t seq = 1; seq <= tw->acked && !w->violation[0];) {
		struct stream_read read = { .from = seq, .max_msgs = 256, .max_bytes = MIB };
		bool is_live = stream_is_live(s, seq);
		if (is_live ? !replica_read(m, s, &read) : !seq_may_be_removed(tw, seq)) {
			world_violated(w, "TIER LOST: n%u cannot read sequence %llu", sim_node_index(m->sim),
				(unsigned long long)seq);
			return;
		}
		for (uint32_t i = 0; i < read.count && read.msgs[i].seq == seq; i++)
			payload_check(w, seq++, read.msgs[i].payload);
		seq += !is_live;
		stream_read_release(&read);
	}
}

/* A new leader deletes failed uploads at once; the present one would wait for those that arrive late. */
void tier_world_audit(struct tier_world *tw)
{
	struct world *w = tw->bucket.world;
	world_await(w, true, tier_lacks_rest);
	world_request(w, "$JS.API.STREAM.LEADER.STEPDOWN.T", "", "success");
	world_await(w, true, tier_lacks_order);
	manifest_check(tw);
	for (unsigned i = 0; i < w->machine_count; i++) {
		struct stream *s = replica_of(&w->machines[i], "T");
		if (s) tier_audit_replica(tw, &w->machines[i], s);
	}
	tw->is_audited = true;
}
