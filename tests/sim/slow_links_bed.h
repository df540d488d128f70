/* SPDX-License-Identifier: Apache-2.0 */
/* slow_links_bed — whole nodes with slow links between them or a given use of memory, and clients that reach them at full speed. */
#ifndef THEBES_TESTS_SIM_SLOW_LINKS_BED_H
#define THEBES_TESTS_SIM_SLOW_LINKS_BED_H

#include "sim/node/node_peer.h"
#include "thebes/node.h"

enum { BED_NODES_MAX = 18, BED_CLIENTS_MAX = 40 };

struct bed_node {
	struct node node;
	struct sim_node *machine;
	struct conf_report report;
	struct node_host host;
	struct io_timer nudge;
	struct buf conf, log;
	const char *bug;
	bool has_stopped;
	uint64_t resident_bytes, heap_bytes; /* what it measures, of a limit of 1 GiB */
};

struct bed {
	struct sim *sim;
	struct bed_node nodes[BED_NODES_MAX];
	struct peer clients[BED_CLIENTS_MAX];
	unsigned node_count, client_count;
	const char *bug;   /* planted in the nodes that boot from now on; nullptr: none */
	struct buf answer; /* of the last bed_request */
	bool has_answer;
};

int bed_setup(void **state);
int bed_teardown(void **state);

/* Boots the next node: n0 at 10.0.0.1, n1 at 10.0.0.2, and so on. */
void bed_boot(struct bed *b, const char *conf_format, ...) printf_like(2, 3);
void bed_stop(struct bed *b, unsigned node);    /* begins a shutdown */
void bed_restart(struct bed *b, unsigned node); /* after it has ended */
struct peer *bed_connect(struct bed *b, unsigned node);
/* Limits each connection between two nodes, in each direction. 0 removes the limit. Clears the logs. */
void bed_limit_links(struct bed *b, uint64_t bytes_per_s);
void bed_run_for(struct bed *b, uint64_t ns);
/* Returns the payload of the answer; empty if there is none. Valid until the next call. */
struct slice bed_request(struct bed *b, struct peer *client, const char *subject, const char *payload);
/* Creates a stream with three replicas and its name as the subject, and makes n0 its leader. */
void bed_add_stream(struct bed *b, struct peer *client, const char *name);
uint64_t bed_counter_sum(const struct bed *b, enum counter counter);
bool bed_is_ready(struct bed *b, unsigned node); /* and none of its streams is catching up */
bool bed_has_logged(struct bed *b, const char *text);

#endif
