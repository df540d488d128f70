/* SPDX-License-Identifier: Apache-2.0 */
/* The requests about stations and groups in cluster_sim. A client takes one station after the other through its life, and
 * repeats each request until it succeeds. Whatever the failed attempts have left, the answer must then show the whole
 * effect. The station has retention ack and one group, so a reset that left it without the group for a moment would
 * lose its messages. */
#include "sim/cluster/cluster_world.h"

enum { STATION_PEER = 40, PARTITIONS = 3 };
enum station_check { CHECK_NONE, CHECK_STORED, CHECK_GROUP, CHECK_GONE };

static const struct station_step {
	const char *request; /* after `$JS.API.THEBES.`; NULL: a message to the partition `members` */
	const char *members;
	enum station_check check;
	uint64_t partition_count; /* that have the group */
} steps[] = {
	{ "STATION.CREATE", ",\"partitions\":2,\"config\":{\"retention\":\"interest\",\"num_replicas\":3}", CHECK_NONE,
		0 },
	{ "GROUP.CREATE", ",\"group\":\"g\"", CHECK_GROUP, 2 },
	{ NULL, "1", CHECK_STORED, 0 },
	{ NULL, "2", CHECK_STORED, 0 },
	{ "GROUP.RESET", ",\"group\":\"g\",\"start\":{\"deliver_policy\":\"all\"}", CHECK_GROUP, 2 },
	{ "STATION.GROW", ",\"partitions\":3", CHECK_NONE, 0 },
	{ "GROUP.UPDATE", ",\"group\":\"g\",\"changes\":{\"max_deliver\":7}", CHECK_GROUP, PARTITIONS },
	{ NULL, "3", CHECK_STORED, 0 },
	{ "STATION.UPDATE", ",\"changes\":{\"max_msgs\":1000}", CHECK_NONE, 0 },
	{ "GROUP.RESET", ",\"group\":\"g\",\"start\":{\"deliver_policy\":\"by_start_sequence\",\"opt_start_seq\":1}",
		CHECK_GROUP, PARTITIONS },
	{ "GROUP.INFO", ",\"group\":\"g\"", CHECK_GROUP, PARTITIONS },
	{ "STATION.DELETE", "", CHECK_NONE, 0 },
	{ "STATION.INFO", "", CHECK_GONE, 0 },
};

struct station_world {
	struct world *world;
	struct peer peer;
	unsigned round, step;
	uint64_t stored_count;
	bool is_asking;
	bool may_return; /* a creation without a clear answer may still be on its way */
	char last[200];  /* the beginning of the last answer */
};

static bool answer_has(struct slice answer, const char *text) { return memmem(answer.p, answer.n, text, strlen(text)); }

static uint64_t answer_count(struct slice answer, const char *text)
{
	uint64_t count = 0;
	for (size_t at = 0; at < answer.n; at++) count += slice_has_prefix(slice_from(answer, at), slice_of_str(text));
	return count;
}

static void station_check_group(struct station_world *sw, const struct station_step *step, struct slice answer)
{
	uint64_t lag = 0, missing = 1;
	bool good = json_number(answer, "lag", &lag) && json_number(answer, "missing_partitions", &missing);
	if (!good || missing || answer_count(answer, "\"delivered_seq\"") != step->partition_count)
		world_violated(sw->world, "STATIONS: %s has left the group incomplete: %s", step->request, sw->last);
	else if (lag < sw->stored_count)
		world_violated(sw->world, "STATIONS: %s has lost messages: %s", step->request, sw->last);
}

static void station_step_done(struct station_world *sw, const struct station_step *step, struct slice answer)
{
	if (step->check == CHECK_STORED) sw->stored_count++;
	if (step->check == CHECK_GROUP) station_check_group(sw, step, answer);
	if (step->check == CHECK_GONE && !answer_has(answer, "\"error\"") && !sw->may_return)
		world_violated(sw->world, "STATIONS: a deleted station has partitions: %s", sw->last);
	sim_count(sw->world->sim, "station request done");
	if (++sw->step < COUNT_OF(steps)) return;
	sw->round++;
	sw->step = 0;
	sw->stored_count = 0;
	sw->may_return = false;
}

static void station_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct station_world *sw = c->a;
	const struct station_step *step = &steps[sw->step];
	struct slice answer = op && op->payload.n ? op->payload : SLICE("\"error\": no answer");
	sw->is_asking = false;
	(void)snprintf(sw->last, sizeof sw->last, "%.*s", SLICE_FMT(answer));
	world_trace(sw->world, "station step %u: %s", sw->step, sw->last);
	bool is_gone = answer_has(answer, "\"err_code\":15603") && sw->step >= COUNT_OF(steps) - 2;
	if (is_gone || !answer_has(answer, "\"error\"")) {
		station_step_done(sw, step, answer);
		return;
	}
	sw->may_return |= step->request && answer_has(slice_of_str(step->members), "\"partitions\"");
	sim_count(sw->world->sim, "station request repeated");
}

struct station_world *station_world_new(struct world *w)
{
	struct station_world *sw = NEW(struct station_world);
	sw->world = w;
	peer_init(&sw->peer, w->sim, STATION_PEER, NULL);
	return sw;
}

void station_world_step(struct station_world *sw)
{
	struct world *w = sw->world;
	struct buf subject = { 0 }, body = { 0 };
	client_step(w, &sw->peer);
	if (sw->is_asking || !sw->peer.has_greeted || (w->is_ending && sw->step == 0) || !sim_chance(w->sim, PPM / 10))
		return;
	const struct station_step *step = &steps[sw->step];
	if (step->request)
		buf_printf(&subject, "$JS.API.THEBES.%s", step->request);
	else
		buf_printf(&subject, "s%u$%s.final", sw->round, step->members);
	buf_printf(
		&body, "{\"station\":\"s%u\",\"timeout\":2000000000%s}", sw->round, step->request ? step->members : "");
	sw->is_asking = true;
	peer_call(&sw->peer, buf_slice(&subject), SLICE_NULL, buf_slice(&body), SECONDS(6), station_on_answer, 0)->a =
		sw;
	buf_deinit(&subject);
	buf_deinit(&body);
}

bool station_world_lacks(struct world *w, struct buf *what)
{
	const struct station_world *sw = w->stations;
	if (sw->step > 0 || sw->is_asking) buf_printf(what, "STUCK: step %u of a station: %s", sw->step, sw->last);
	return what->n > 0;
}
