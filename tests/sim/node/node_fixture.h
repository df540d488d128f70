/* SPDX-License-Identifier: Apache-2.0 */
/* node_fixture — the whole node in the simulator and one client that sends requests, for short tests. Any unexpected
 * event fails the test. */
#ifndef THEBES_TESTS_SIM_NODE_FIXTURE_H
#define THEBES_TESTS_SIM_NODE_FIXTURE_H

#include "check.h"
#include "sim/node/node_world.h"

enum { BED_GOT_MAX = 64 };

struct bed_got {
	uint64_t seq, count, at_ns;
	unsigned status; /* of a message without a reply */
	char line[100];  /* its status line */
	char reply[200];
	char subject[40];
};
struct bed {
	struct world w;
	struct peer p;
	struct buf answer;
	bool is_answered;
	struct bed_got got[BED_GOT_MAX];
	unsigned got_count, wanted;
	bool is_pull_over;
};
void bed_open(struct bed *b);
void bed_open_with_slots(struct bed *b, unsigned count); /* of the journal; bed_open has four */
void bed_close(struct bed *b);                           /* stops the node in an orderly way, which frees everything */
void bed_restart(struct bed *b);
void bed_kill(struct bed *b); /* stops the node and boots it again */
/* The two halves of bed_restart. */
void bed_stop(struct bed *b);
void bed_boot(struct bed *b);
/* Returns the only reply, borrowed until the next request. An empty message with a status returns the status. Fails if
 * no reply arrives within four seconds. */
const char *bed_ask(struct bed *b, const char *subject, const char *payload);
/* Fails unless the reply contains `want`. */
void bed_ask_for(struct bed *b, const char *subject, const char *payload, const char *want);
/* Creates stream S on s.>, with `,"key":…` as additional configuration, and its durable consumer C (NULL: none). */
void bed_make(struct bed *b, const char *stream, const char *consumer);
void bed_publish(struct bed *b, const char *subject);
/* Pulls from a consumer of S and collects messages and statuses in b->got, until a final status or `wanted` messages
 * arrive. */
void bed_pull(struct bed *b, const char *consumer, const char *body, unsigned wanted);
/* The same with another subject: an ack that requests more messages. */
void bed_pull_by(struct bed *b, const char *subject, const char *body, unsigned wanted);
uint64_t bed_number(struct bed *b, const char *subject, const char *key);

#endif
