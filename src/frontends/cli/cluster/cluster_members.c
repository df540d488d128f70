/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes cluster remove` and `thebes cluster init`. Both ask again until the cluster has done its work. */
#include "command.h"

#include <stdio.h>

#define PAUSE_NS MILLIS(200)
enum { FAILURES_MAX = 10, POLLS_PER_LINE = 50, FOUNDING_POLLS_MAX = 150 };
enum { REMOVAL_BLOCKED_POLLS_MAX = 50 }; /* a node that restarts blocks a stream for some seconds */
enum { ERROR_UNAVAILABLE = 10008 };

json_t *cluster_request(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body)
{
	struct api_failure failure = { 0 };
	json_t *answer = NULL;
	for (unsigned i = 0; !answer && i < FAILURES_MAX; i++) {
		if (i) cluster_pause(conn);
		answer = api_try(conn, o, json_incref(body), &failure, "%s", subject);
		if (!answer && failure.code != ERROR_UNAVAILABLE && failure.code != API_NO_REPLY) break;
	}
	json_decref(body);
	if (!answer) (void)cli_fail(o, "%s", failure.text);
	return answer;
}

/* Answers the server's PINGs meanwhile. A late reply is dropped, and the next request notices a broken connection. */
void cluster_pause(struct nats_conn *conn)
{
	struct wire_op op;
	(void)nats_conn_next(conn, PAUSE_NS, &op);
}

static void removal_progress_print(const struct options *o, json_t *answer)
{
	const char *stream = json_get_text(answer, "waits_for");
	const long long remaining = json_get_number(answer, "remaining");
	if (o->json) return;
	if (json_get_number(answer, "blocked"))
		output_line("replicas that still have to move: %lld, among them that of %s", remaining,
			json_get_text(answer, "blocked_because"));
	else
		output_line("replicas that still have to move: %lld%s%s", remaining,
			*stream ? ", among them that of stream " : "", stream);
	(void)fflush(stdout);
}

/* Takes the answer. */
static int removal_end(const struct options *o, json_t *answer)
{
	const long long remaining = json_get_number(answer, "remaining");
	int code = EXIT_DONE;
	if (o->json) (void)output_json(answer);
	if (remaining)
		code = cli_fail(o,
			"replicas of node %s that cannot move: %lld, among them that of %s. The removal continues when "
			"that has ended; run the command again to wait for it",
			o->args[0], remaining, json_get_text(answer, "blocked_because"));
	else if (!o->json)
		(void)printf("node %s is removed, and no stream needs it: stop it, and delete its store\n", o->args[0]);
	json_decref(answer);
	return code;
}

int cli_cluster_remove(struct nats_conn *conn, const struct options *o)
{
	const char *node = o->args[0];
	if (!cli_can_confirm(o)) return cli_usage_error(o, "add -y to remove node %s without a question", node);
	if (!cli_confirm(o, "remove node %s from the cluster?", node)) return EXIT_FAILED;
	for (unsigned polls = 1, blocked_polls = 0;; polls++) {
		json_t *answer = cluster_request(conn, o, "SERVER.REMOVE", json_pack("{s:s}", "peer", node));
		if (!answer) return EXIT_FAILED;
		const long long remaining = json_get_number(answer, "remaining");
		blocked_polls = remaining == json_get_number(answer, "blocked") ? blocked_polls + 1 : 0;
		if (remaining == 0 || blocked_polls == REMOVAL_BLOCKED_POLLS_MAX) return removal_end(o, answer);
		if (polls % POLLS_PER_LINE == 0) removal_progress_print(o, answer);
		json_decref(answer);
		cluster_pause(conn);
	}
}

static int founding_await(struct nats_conn *conn, const struct options *o)
{
	for (unsigned polls = 0; polls < FOUNDING_POLLS_MAX; polls++) {
		json_t *answer = cluster_request(conn, o, "THEBES.CLUSTER.INFO", NULL);
		if (!answer) return EXIT_FAILED;
		bool is_done = *json_get_text(answer, "cluster.leader") != '\0';
		if (is_done && o->json)
			(void)output_json(json_get_field(answer, "cluster"));
		else if (is_done)
			(void)printf("cluster %s is founded; the other nodes join when they start\n",
				json_get_text(answer, "cluster.name"));
		json_decref(answer);
		if (is_done) return EXIT_DONE;
		cluster_pause(conn);
	}
	return cli_fail(o, "the cluster has no leader yet: see the logs of its nodes");
}

int cli_cluster_init(struct nats_conn *conn, const struct options *o)
{
	if (!cli_can_confirm(o)) return cli_usage_error(o, "add -y to found the cluster without a question");
	if (!cli_confirm(o, "a node that belongs to an earlier cluster cannot join the new one. Found a new cluster?"))
		return EXIT_FAILED;
	json_t *answer = api_request(conn, o, "THEBES.CLUSTER.INIT", NULL, 0, NULL);
	if (!answer) return EXIT_FAILED;
	json_decref(answer);
	return founding_await(conn, o);
}
