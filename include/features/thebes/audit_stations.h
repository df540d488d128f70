/* SPDX-License-Identifier: Apache-2.0 */
/* audit_stations — reads from this node's replica of the audit log who has set up the partitions of stations. */
#ifndef THEBES_AUDIT_STATIONS_H
#define THEBES_AUDIT_STATIONS_H

#include "thebes/audit.h"

/* The texts are borrowed until the catalogue changes, and keep the escapes of JSON. */
struct audit_station_entry {
	uint64_t id;
	int64_t time_ns;
	struct slice user, action, station;
	unsigned partition;
	struct slice details; /* followed by the rest of the entry; empty: none */
	bool is_by_management;
};
typedef void audit_station_fn(void *arg, const struct audit_station_entry *entry);

/* Visits the entries in no order. Returns the time from which no entry of a management user has been dropped. */
int64_t audit_each_station_setup(
	const struct catalogue *catalogue, struct slice account, audit_station_fn *each, void *arg);

#endif
