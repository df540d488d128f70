thebes_module(consumer
	SOURCES config.c config_priority.c seq_set.c consumers.c create.c state.c stream_events.c consumer.c pending.c trash.c capture.c backup.c copy.c local.c leadership.c deliver.c redelivery.c reader.c send.c confirm.c pull.c pull_request.c push.c sourcing.c owned.c pause.c priority.c settings.c priorities.c ahead.c lanes.c rate.c cancel.c order.c per_key.c key_backlog.c where.c num_pending.c new_msgs.c ack.c ack_lookup.c stale_acks.c interest.c interest_sweep.c sweep_range.c queue_groups.c work_queue.c failures.c retry.c parked.c message.c job_state.c job_problems.c spans.c gap.c status.c offline.c
	DEPS base io diag wire expr tracing auth router event raft stream
	PRIVATE_DEPS PkgConfig::JANSSON)
