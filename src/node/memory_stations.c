/* SPDX-License-Identifier: Apache-2.0 */
/* Purges the partitions of stations in memory at a start. Their sequences continue, so an ack that a consumer sends
 * after its reconnect cannot remove a new message. Also deletes the ordered consumers of NATS clients. */
#include "memory_stations.h"

#include "thebes/consumer_ordered.h"

struct start_purge {
	struct stream_req req;
	struct jetstream *jetstream; /* borrowed */
	struct buf name;             /* of the station */
	unsigned partition;
};

bool memory_station_keeps_groups(const struct jetstream *js, struct slice stream_name)
{
	struct buf name = { 0 };
	unsigned partition = 0;
	if (js->serves_sdks) station_name_external(&name, stream_name, &partition);
	buf_deinit(&name);
	return partition > 0;
}

static void start_purge_done(struct stream_req *r)
{
	struct start_purge *purge = CONTAINER_OF(r, struct start_purge, req);
	if (r->result != OK && r->result != ERR_UNKNOWN_OUTCOME && r->result != ERR_CLOSED)
		diag_line(purge->jetstream->diag, DIAG_WARN,
			"partition %u of station %s is in memory, but keeps its messages from before the start (%s)",
			purge->partition, buf_str(&purge->name), err_text(r->result));
	purge->jetstream->resets_in_flight--;
	buf_deinit(&purge->name);
	mem_free(purge);
}

static bool start_purge_begin(void *arg, struct station *s)
{
	struct jetstream *js = arg;
	struct stream *stream = station_stream(s);
	if (station_listed_config(s)->storage != STREAM_MEMORY || station_listed_config(s)->is_restoring ||
		!memory_station_keeps_groups(js, station_stream_name(s)) || stream_doubt(stream))
		return true;
	struct start_purge *purge = NEW(struct start_purge);
	*purge = (struct start_purge) { .req.done = start_purge_done, .jetstream = js };
	station_name_external(&purge->name, station_stream_name(s), &purge->partition);
	js->resets_in_flight++;
	stream_forget_duplicates(stream); /* producers may send the lost messages again */
	stream_purge(stream, SLICE_NULL, 0, 0, &purge->req);
	station_mark_dirty(s);
	return true;
}

/* ---- ordered consumers: a client expects that a restart has freed the name, and may create it with another start ---- */

struct start_deletion {
	struct consumer_req req;
	struct jetstream *jetstream; /* borrowed */
	struct station *station;     /* borrowed until the deletion is proposed */
};

/* A consumer whose deletion has failed ends by its inactive_threshold. */
static void start_deletion_done(struct consumer_req *r)
{
	struct start_deletion *deletion = CONTAINER_OF(r, struct start_deletion, req);
	deletion->jetstream->resets_in_flight--;
	mem_free(deletion);
}

static bool start_deletion_begin(void *pattern, struct consumer *c)
{
	if (!consumer_is_disposable(c)) return true;
	struct start_deletion *deletion = mem_dup(pattern, sizeof *deletion);
	deletion->jetstream->resets_in_flight++;
	consumers_delete(station_consumers(deletion->station), consumer_name(c), &deletion->req);
	station_mark_dirty(deletion->station);
	return true;
}

static bool start_deletions_begin(void *js, struct station *s)
{
	struct start_deletion pattern = { .req.done = start_deletion_done, .jetstream = js, .station = s };
	if (station_consumers(s) && stream_is_leader(station_stream(s)) && !stream_doubt(station_stream(s)))
		consumers_each(station_consumers(s), start_deletion_begin, &pattern);
	return true;
}

void memory_stations_purge(struct jetstream *js)
{
	js->are_stations_purged = true;
	stations_each(&js->stations, SLICE_NULL, start_deletions_begin, js);
	stations_each(&js->stations, SLICE_NULL, start_purge_begin, js);
}
