/* SPDX-License-Identifier: Apache-2.0 */
/* kafka — the driver for Apache Kafka, on librdkafka. kafka.c connects, kafka_offsets.c finds where to read,
 * kafka_source.c reads, kafka_sink.c writes. */
#ifndef THEBES_CONNECTOR_KAFKA_H
#define THEBES_CONNECTOR_KAFKA_H

#include <librdkafka/rdkafka.h>

#include "support.h"

/* clang-format off */
#define RDKAFKA_FUNCTIONS(X)                                                                                           \
	X(rd_kafka_conf_new) X(rd_kafka_conf_set) X(rd_kafka_conf_set_opaque) X(rd_kafka_conf_set_connect_cb)          \
	X(rd_kafka_conf_set_error_cb) X(rd_kafka_conf_set_log_cb) X(rd_kafka_conf_set_dr_msg_cb) X(rd_kafka_new)       \
	X(rd_kafka_poll) X(rd_kafka_err2str) X(rd_kafka_last_error) X(rd_kafka_topic_new) X(rd_kafka_metadata)         \
	X(rd_kafka_metadata_destroy) X(rd_kafka_clusterid) X(rd_kafka_mem_free) X(rd_kafka_offsets_for_times)          \
	X(rd_kafka_queue_new) X(rd_kafka_consume_start_queue) X(rd_kafka_consume_stop) X(rd_kafka_consume_queue)       \
	X(rd_kafka_message_destroy) X(rd_kafka_message_errstr) X(rd_kafka_message_headers)                             \
	X(rd_kafka_message_timestamp) X(rd_kafka_header_get_all) X(rd_kafka_headers_new) X(rd_kafka_header_add)        \
	X(rd_kafka_headers_destroy) X(rd_kafka_producev) X(rd_kafka_flush) X(rd_kafka_commit)                          \
	X(rd_kafka_topic_partition_list_new) X(rd_kafka_topic_partition_list_add)                                      \
	X(rd_kafka_topic_partition_list_destroy) X(rd_kafka_conf_set_offset_commit_cb) X(rd_kafka_version)             \
	X(rd_kafka_queue_length) X(rd_kafka_queue_destroy) X(rd_kafka_topic_destroy) X(rd_kafka_destroy_flags)         \
	X(rd_kafka_get_watermark_offsets)
/* clang-format on */
struct rdkafka {
	RDKAFKA_FUNCTIONS(LIBRARY_POINTER)
};

enum { KAFKA_PARTITIONS_MAX = 2000, KAFKA_DELIVERY_S = 30 };

/* The last record that was read from a partition. A topic that is created again has the same offsets, but another record. */
struct kafka_fingerprint {
	int64_t end; /* its offset + 1; 0: there is no fingerprint */
	uint32_t digest;
};
/* For each partition, the offset of the next record. */
struct kafka_position {
	uint32_t cluster; /* a checksum of the cluster's id */
	size_t count;
	int64_t offsets[KAFKA_PARTITIONS_MAX];
	struct kafka_fingerprint fingerprints[KAFKA_PARTITIONS_MAX];
};

/* How far the library reads ahead. It takes these only when it connects. */
struct kafka_pace {
	uint32_t fetch_bytes; /* of one answer of a broker, before decompression */
	uint32_t queued_count;
};
/* What a source has seen in the last second. */
struct kafka_load {
	uint64_t record_count, value_bytes, head_bytes; /* head: key and headers */
	uint64_t queued_count_max;
	bool has_starved;      /* the library's queue was empty */
	uint64_t behind_count; /* records that could have been fetched; 0 until the second is over */
};

struct kafka_partition {
	int64_t first, end; /* as last reported by its leader */
	bool is_at_end;
};

struct kafka {
	struct rdkafka lib;
	rd_kafka_t *client;      /* NULL while a source is disconnected */
	rd_kafka_topic_t *topic; /* NULL without a topic, as in a sink whose topics are computed */
	char problem[512];       /* the library's last report about a connection */
	bool has_problem;        /* there was a report since a source last reached all leaders */
	bool is_refused;         /* by a broker, or its certificate by us: trying longer will not help */

	/* a sink */
	rd_kafka_resp_err_t *results; /* owned: of the messages that it is writing */
	bool has_written;
	struct buf topics;   /* the cluster's, each between two line ends; only for computed topics */
	uint64_t list_at_ms; /* the earliest time for a new list */

	/* a source */
	rd_kafka_queue_t *queue;
	rd_kafka_message_t *held; /* owned: did not fit into the last batch */
	struct kafka_position position, synced;
	struct kafka_partition partitions[KAFKA_PARTITIONS_MAX];
	size_t partition_count; /* of those that exist, which may be fewer than the position has */
	bool has_moved, needs_commit;
	bool needs_reconnect, expects_gap;
	struct kafka_pace pace;
	struct kafka_load load;
	uint64_t refresh_at_ms, tick_at_ms, rest_at_ms;
};

must_check bool kafka_connect(struct driver *d);
/* Asks a broker about the driver's topic, or about all topics. The caller destroys *answer. */
must_check bool kafka_ask_metadata(struct driver *d, bool is_of_all, const struct rd_kafka_metadata **answer);
/* Fails with the library's error and its last report. */
bool kafka_fail(struct driver *d, const char *what, rd_kafka_resp_err_t error);
/* Asks a broker for the topic's number of partitions. */
must_check bool kafka_count_partitions(struct driver *d, size_t *count);
/* Asks the leaders of `count` partitions, under the addresses that they advertise, for the offset that
 * RD_KAFKA_OFFSET_BEGINNING or RD_KAFKA_OFFSET_END stands for. `offsets` may be NULL. */
must_check bool kafka_ask_leaders(struct driver *d, size_t count, int64_t which, int64_t *offsets);

/* ---- kafka_offsets.c ---- */

/* Takes the stored position. */
must_check bool kafka_offsets_load(struct driver *d, struct slice position);
/* Compares the position with the partitions, reports the gaps, and moves it behind them. */
must_check bool kafka_offsets_check(struct driver *d, bool is_from_end);
/* Reports that a partition has other records than those that were read, and moves the position to its beginning. */
void kafka_offsets_rewind(struct driver *d, size_t partition, const char *finding);
/* Adds the offsets from `next` up to `end`, if there are any. Neither is negative. */
static inline int64_t kafka_lag_add(int64_t lag, int64_t next, int64_t end)
{
	return end <= next ? lag : (int64_t)u64_min((uint64_t)lag + (uint64_t)(end - next), INT64_MAX);
}
bool kafka_measure(struct driver *d, struct slice position);

/* ---- kafka_source.c and kafka_sink.c ---- */

bool kafka_seek(struct driver *d, struct slice position);
bool kafka_read(struct driver *d);
bool kafka_synced(struct driver *d, struct slice position);
void kafka_source_idle(struct driver *d);
bool kafka_write(struct driver *d, const struct flow_msg *msgs, size_t count);
void kafka_on_delivery(rd_kafka_t *client, const rd_kafka_message_t *record, void *context);

/* ---- kafka_record.c: no library and no I/O ---- */

void kafka_position_encode(struct buf *to, const struct kafka_position *position);
must_check bool kafka_position_decode(struct kafka_position *position, struct slice bytes);
extern const struct kafka_pace kafka_first_pace;
/* Returns true if it has changed the pace. */
bool kafka_pace_adjust(struct kafka_pace *pace, const struct kafka_load *load);
/* Adds the headers that carry a record's key. */
void kafka_key_to_header(struct buf *block, struct slice key);
/* Returns the key for a message's record; `p` is NULL if it has none. It may point into `scratch`. */
struct slice kafka_key_of_header(struct slice block, struct buf *scratch);
/* Returns true for the headers that stand for a record's own fields. A sink does not copy them. */
bool kafka_header_is_field(struct slice name);

#endif
