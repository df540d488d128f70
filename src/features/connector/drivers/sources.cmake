# The drivers need only the headers of their libraries; a worker loads the library itself.
set(DRIVER_SOURCES support.c tls_peer.c kafka.c kafka_offsets.c kafka_record.c kafka_sink.c kafka_source.c pgoutput.c postgres.c postgres_row.c postgres_row_times.c postgres_sink.c postgres_source.c
	mqtt.c mqtt_filters.c mqtt_packet.c mqtt_sink.c mqtt_source.c publisher.c peer_socket.c rabbit.c rabbit_frames.c rabbit_message.c rabbit_sink.c rabbit_source.c)
list(APPEND DRIVER_SOURCES postgres_partitions.c postgres_row_sql.c postgres_sink_errors.c postgres_sink_progress.c postgres_sink_send.c postgres_sink_tables.c
	postgres_sink_verdict.c postgres_copies.c postgres_stamp.c postgres_definition.c postgres_describe.c postgres_old_rows.c postgres_rounding.c postgres_sink_review.c)
list(TRANSFORM DRIVER_SOURCES PREPEND drivers/)
list(APPEND DRIVER_SOURCES drivers/postgres_catch_up.c drivers/postgres_lag.c drivers/postgres_position.c
	drivers/postgres_publication.c drivers/postgres_recopy.c drivers/postgres_sink_recopy.c drivers/postgres_slot.c
	drivers/postgres_snapshot.c drivers/postgres_snapshot_table.c)
list(APPEND DRIVER_SOURCES drivers/pgoutput_identity.c drivers/postgres_inspect.c drivers/postgres_inspect_sink.c
	drivers/postgres_inspect_source.c drivers/postgres_reselect.c drivers/postgres_rewrites.c drivers/postgres_sink_sequences.c drivers/postgres_status.c)
