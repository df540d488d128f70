/* SPDX-License-Identifier: Apache-2.0 */
/* The options of cluster_sim. Each selects a scenario, and how often its seeds must reach certain events. */
#include "sim/cluster/cluster_world.h"
#include "sim/sim_batch.h"

static const struct batch_floor floors[] = {
	{ "PubAck", 500 },
	{ "duplicate recognised", 0.5 },
	{ "publish without an answer", 5 },
	{ "message delivered again", 1 },
	{ "dead letters resent", 1 },
	{ "dead letter: max_deliver", 1 },
	{ "dead letter: refused", 1 },
	{ "dead letter: schema", 1 },
	{ "dead letter: expired", 1 },
	{ "dead letter copied", 10 },
	{ "dead letter with a recorded copy", 1 },
	{ "fault: crash", 1 },
	{ "fault: power loss on all", 0.1 },
	{ "fault: orderly stop", 0.5 },
	{ "fault: node isolated", 0.5 },
	{ "fault: disk full", 0.1 },
	{ "fault: disk replaced", 0.1 },
	{ "fault: disk restored", 0.1 },
	{ "fault: file damaged", 0.1 },
	{ "node with an install", 0.2 },
	{ "node with a scrub", 0.5 },
	{ "vacant replica", 0.5 },
	{ "replica read", 3 },
	{ "read answered", 200 },
	{ "page read", 20 },
	{ "link bridged", 0.2 },
	{ "pull ended after the loss of its leader", 0.5 },
	{ "slow link", 0.2 },
	{ "segment sealed", 200 },
	{ "segment rewritten", 100 },
	{ "segment dropped", 150 },
	{ "segment with more sequences than bytes", 100 },
	{ "age: stream above 2^32", 0.5 },
	{ "age: pause of months", 0.3 },
	{ "age: survivor of 100,000", 5 },
	{ "age: dead letter", 2 },
	{ "age: delayed message", 1 },
	{ "age: message read back", 50 },
};

static bool option_variant(struct batch *b, const char *name, uint64_t value)
{
	static const struct batch_floor schema_floors[] = { { "schema changed", 5 }, { "schema deleted", 0.5 },
		{ "checked message stored", 10 }, { "message rejected by its schema", 20 }, { "user changed", 5 },
		{ "object changed", 10 }, { "object changed meanwhile", 2 }, { "origin answered", 20 },
		{ "origin refused", 20 }, { "single firing", 20 }, { "repeated firing", 5 }, { "batch committed", 10 },
		{ "incremental backup", 1 }, { "restore complete", 1 }, { "queue restored", 0.5 },
		{ "station request done", 10 }, { "station request repeated", 0.5 } };
	if (strcmp(name, "--scenario") == 0 && value <= SCENARIO_BALANCE_FAULTS) { /* alone, by its number */
		b->variant = (unsigned)value;
		b->floor_count = 0;
		return true;
	}
	if (strcmp(name, "--balance") == 0 && (value == 1 || value == 2)) { /* 2: under random faults */
		static const struct batch_floor balance_floors[] = { { "node drained", 1 }, { "vacant replica", 3 } };
		b->variant = value == 1 ? SCENARIO_BALANCE : SCENARIO_BALANCE_FAULTS;
		b->floors = balance_floors;
		b->floor_count = COUNT_OF(balance_floors);
		return true;
	}
	if (strcmp(name, "--tier") == 0 && value == 1) {
		static const struct batch_floor tier_floors[] = { { "tier: object written", 20 },
			{ "tier: object deleted", 10 }, { "tier: message read", 50 }, { "tier: message erased", 5 },
			{ "tier: commit without an outcome", 0.3 }, { "bucket: request refused", 5 },
			{ "bucket: answer lost", 3 }, { "bucket: answer damaged", 1 } };
		b->variant = SCENARIO_TIER;
		b->floors = tier_floors;
		b->floor_count = COUNT_OF(tier_floors);
		return true;
	}
	if (strcmp(name, "--regions") == 0 && value == 1) {
		static const struct batch_floor region_floors[] = { { "message in a region", 1000 },
			{ "repeat in a region", 50 }, { "planned switch", 1.9 }, { "refusal of a local group", 20 },
			{ "saved stream", 1.5 }, { "region put back", 1 }, { "fault: crash", 1 } };
		b->variant = SCENARIO_REGIONS;
		b->floors = region_floors;
		b->floor_count = COUNT_OF(region_floors);
		return true;
	}
	if (strcmp(name, "--large-groups") == 0 && value == 1) {
		static const struct batch_floor large_floors[] = { { "large group: retry compared", 50 },
			{ "large group: retry restored", 10 }, { "planned switch", 1 } };
		b->variant = SCENARIO_LARGE_GROUPS;
		b->floors = large_floors;
		b->floor_count = COUNT_OF(large_floors);
		return true;
	}
	if (strcmp(name, "--pump") == 0 && value == 1) {
		static const struct batch_floor pump_floors[] = { { "output of the pump", 200 },
			{ "object of the pump changed", 1 }, { "output of a flow", 200 }, { "flow changed", 3 },
			{ "input of an aggregate", 200 }, { "input refused by an aggregate", 10 },
			{ "mirrored message", 100 }, { "node put back", 1 }, { "alert about lag", 1 } };
		b->variant = SCENARIO_PUMP;
		b->floors = pump_floors;
		b->floor_count = COUNT_OF(pump_floors);
		return true;
	}
	if (strcmp(name, "--restores") == 0 && (value == 1 || value == 2)) { /* 2: of regions */
		static const struct batch_floor restore_floors[] = { { "node put back", 1 }, { "region put back", 1 } };
		b->variant = value == 1 ? SCENARIO_RESTORES : SCENARIO_REGION_RESTORES;
		b->floors = &restore_floors[value - 1];
		b->floor_count = 1;
		return true;
	}
	if (strcmp(name, "--by-name") == 0 && value == 1) {
		static const struct batch_floor name_floors[] = { { "by name: PubAck", 200 },
			{ "by name: job repeated", 10 }, { "by name: job doubled by a growth", 3 } };
		b->variant = SCENARIO_BY_NAME;
		b->floors = name_floors;
		b->floor_count = COUNT_OF(name_floors);
		return true;
	}
	if (strcmp(name, "--dispatcher") == 0 && value == 1) {
		static const struct batch_floor dispatcher_floors[] = { { "dispatcher: job done", 500 },
			{ "dispatcher: silent partition", 1 }, { "dispatcher: late job returned", 0.5 },
			{ "dispatcher: no messages", 5 } };
		b->variant = SCENARIO_DISPATCHER;
		b->floors = dispatcher_floors;
		b->floor_count = COUNT_OF(dispatcher_floors);
		return true;
	}
	if (strcmp(name, "--absences") == 0 && value == 1) {
		static const struct batch_floor absence_floors[] = { { "absence: segments kept", 1 },
			{ "absence: crash in an install", 0.5 }, { "absence: other history", 1 } };
		b->variant = SCENARIO_ABSENCES;
		b->floors = absence_floors;
		b->floor_count = COUNT_OF(absence_floors);
		return true;
	}
	if (strcmp(name, "--recurring") == 0 && value == 1) {
		static const struct batch_floor recurring_floors[] = { { "recurring firing", 50 },
			{ "recurring job changed", 3 }, { "firing in an added partition", 1 },
			{ "crash in a firing", 0.5 } };
		b->variant = SCENARIO_RECURRING;
		b->floors = recurring_floors;
		b->floor_count = COUNT_OF(recurring_floors);
		return true;
	}
	if (strcmp(name, "--retries") == 0 && value == 1) {
		static const struct batch_floor retry_floors[] = { { "retry: nak confirmed", 10 },
			{ "retry: message parked", 5 }, { "lease: history", 4 } };
		b->variant = SCENARIO_RETRIES;
		b->floors = retry_floors;
		b->floor_count = COUNT_OF(retry_floors);
		return true;
	}
	if (strcmp(name, "--priorities") == 0 && value == 1) {
		static const struct batch_floor priority_floors[] = { { "priorities: order compared", 1000 },
			{ "priorities: count with jobs ahead", 20 }, { "priorities: count with a hot key", 20 },
			{ "priorities: job resent", 20 }, { "priorities: paced job", 4 },
			{ "priorities: crash between two parts", 0.3 } };
		b->variant = SCENARIO_PRIORITIES;
		b->floors = priority_floors;
		b->floor_count = COUNT_OF(priority_floors);
		return true;
	}
	if (strcmp(name, "--results") == 0 && value == 1) {
		static const struct batch_floor result_floors[] = { { "results: stored", 100 },
			{ "results: job cancelled", 5 }, { "results: id reused", 10 },
			{ "results: ack of a dead job", 10 } };
		b->variant = SCENARIO_RESULTS;
		b->floors = result_floors;
		b->floor_count = COUNT_OF(result_floors);
		return true;
	}
	if (strcmp(name, "--job-ids") == 0 && value == 1) {
		static const struct batch_floor id_floors[] = { { "ids: stored", 100 }, { "ids: refused", 100 },
			{ "ids: cancelled", 1 }, { "ids: resent", 5 }, { "ids: resend refused", 5 } };
		b->variant = SCENARIO_JOB_IDS;
		b->floors = id_floors;
		b->floor_count = COUNT_OF(id_floors);
		return true;
	}
	if (strcmp(name, "--cancel") == 0 && value == 1) {
		static const struct batch_floor cancel_floors[] = { { "cancel: in time", 30 },
			{ "cancel: after a delivery", 5 }, { "cancel: id used again", 20 } };
		b->variant = SCENARIO_CANCEL;
		b->floors = cancel_floors;
		b->floor_count = COUNT_OF(cancel_floors);
		return true;
	}
	if (strcmp(name, "--tombstones") == 0 && value == 1) {
		static const struct batch_floor tombstone_floors[] = { { "tombstones: key deleted", 10 },
			{ "tombstones: message resent", 2 } };
		b->variant = SCENARIO_TOMBSTONES;
		b->floors = tombstone_floors;
		b->floor_count = COUNT_OF(tombstone_floors);
		return true;
	}
	if (strcmp(name, "--histories") == 0 && value == 1) {
		static const struct batch_floor history_floors[] = { { "history: set aside", 0.5 } };
		b->variant = SCENARIO_HISTORIES;
		b->floors = history_floors;
		b->floor_count = COUNT_OF(history_floors);
		return true;
	}
	if (strcmp(name, "--mqtt") == 0 && value == 1) {
		static const struct batch_floor mqtt_floors[] = { { "mqtt: message acknowledged", 300 },
			{ "mqtt: session resumed", 10 }, { "mqtt: PUBLISH resent", 10 }, { "mqtt: PUBREL resent", 2 },
			{ "mqtt: repeat with QoS 2 recognised", 2 }, { "mqtt: retained message read", 50 },
			{ "mqtt: leader with a compaction", 2 }, { "mqtt: will received", 20 },
			{ "mqtt: shared message received", 300 } };
		b->variant = SCENARIO_MQTT;
		b->floors = mqtt_floors;
		b->floor_count = COUNT_OF(mqtt_floors);
		return true;
	}
	if (strcmp(name, "--early") == 0 && value == 1) {
		static const struct batch_floor early_floors[] = { { "early: PubAck", 2000 },
			{ "early: node that replied early", 5 }, { "early: node at the limit", 0.5 },
			{ "early: own write read", 50 }, { "early: leader or replica moved", 3 },
			{ "early: message lost in a crash", 5 }, { "fault: orderly stop", 0.5 },
			{ "output of a flow", 200 } };
		b->variant = SCENARIO_EARLY;
		b->floors = early_floors;
		b->floor_count = COUNT_OF(early_floors);
		return true;
	}
	if (strcmp(name, "--schemas") != 0 || value != 1) return false;
	b->variant = SCENARIO_SCHEMAS;
	b->floors = schema_floors;
	b->floor_count = COUNT_OF(schema_floors);
	return true;
}

static bool option_take(struct batch *b, const char *name, uint64_t value)
{
	if (strcmp(name, "--age") == 0 && value <= AGE_HEAVY) {
		b->age = (unsigned)value;
	} else if (strcmp(name, "--shape") == 0 && value >= SHAPE_DENSE && value <= SHAPE_JOBS) {
		b->variant = SCENARIO_DENSE + (unsigned)value - SHAPE_DENSE;
	} else {
		return option_variant(b, name, value);
	}
	b->floor_count = 0;
	return true;
}

void batch_set_options(struct batch *b)
{
	b->floors = floors;
	b->floor_count = COUNT_OF(floors);
	b->age = AGE_USUAL;
	b->option = option_take;
}
