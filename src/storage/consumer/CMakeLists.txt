thebes_module(consumer
	SOURCES config.c config_priority.c consumer.c consumers.c create.c local.c owned.c settings.c
		sourcing.c
		state/ahead.c state/backup.c state/capture.c state/copy.c state/gap.c state/job_problems.c
		state/job_state.c state/leadership.c state/message.c state/offline.c state/pending.c
		state/seq_set.c state/state.c state/status.c state/trash.c
		state/capture_blocks.c state/delta.c state/parts.c state/view.c
		delivery/ack.c delivery/ack_lookup.c delivery/confirm.c delivery/deliver.c delivery/new_msgs.c
		delivery/completions.c delivery/double_ack.c delivery/leases.c delivery/state_log.c
		delivery/num_pending.c delivery/pause.c delivery/priority_groups.c delivery/pull.c
		delivery/pull_request.c delivery/push.c delivery/reader.c delivery/send.c delivery/spans.c
		delivery/stale_acks.c delivery/where.c
		scheduling/cancel.c scheduling/key_backlog.c scheduling/key_prefetch.c scheduling/lanes.c
		scheduling/memory_share.c scheduling/order.c scheduling/per_key.c scheduling/priorities.c
		scheduling/rate.c scheduling/redelivery.c scheduling/retry.c scheduling/retry_turns.c
		scheduling/full_disk.c scheduling/retry_now.c scheduling/seen_keys.c
		retention/coverage.c retention/nak_reason.c
		retention/failures.c retention/interest.c retention/interest_sweep.c retention/parked.c
		retention/queue_groups.c retention/stream_events.c retention/sweep_range.c retention/work_queue.c
	DEPS base io diag wire expr tracing auth router event raft stream
	PRIVATE_DEPS PkgConfig::JANSSON)
