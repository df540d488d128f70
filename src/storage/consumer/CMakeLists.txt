thebes_module(consumer
	SOURCES apply.c change.c config.c config_priority.c consumer.c consumers.c claims.c create.c events.c gap.c
		leadership.c local.c misses.c offline.c owned.c restore.c settings.c sourcing.c stream_events.c trash.c
		state/ahead.c state/backup.c state/capture.c state/capture_blocks.c state/copy.c state/delta.c
		state/parts.c state/pending.c state/pending_map.c state/pending_status.c state/proposals.c state/records.c
		state/seq_set.c state/state.c state/missed.c state/view.c
		delivery/ack.c delivery/ack_lookup.c delivery/ack_owner.c delivery/ack_parse.c delivery/completions.c
		delivery/confirm.c
		delivery/deliver.c delivery/double_ack.c delivery/leases.c delivery/new_msgs.c delivery/num_pending.c
		delivery/outbox.c delivery/pause.c delivery/pending_log.c delivery/priority_groups.c delivery/pull.c delivery/pull_request.c
		delivery/push.c delivery/reader.c delivery/send.c delivery/spans.c delivery/stale_acks.c
		delivery/state_log.c delivery/state_record.c delivery/where.c
		scheduling/cancel.c scheduling/full_disk.c scheduling/key_backlog.c scheduling/key_prefetch.c
		scheduling/key_runs.c scheduling/lanes.c scheduling/memory_share.c scheduling/order.c scheduling/per_key.c
		scheduling/priorities.c scheduling/rate.c scheduling/redelivery.c scheduling/retry.c
		scheduling/retry_now.c scheduling/retry_turns.c scheduling/seen_keys.c
		retention/coverage.c retention/failures.c retention/interest.c retention/interest_sweep.c
		retention/nak_reason.c retention/needs.c retention/parked.c retention/queue_groups.c
		retention/sweep_range.c retention/tombstone_readers.c retention/work_queue.c
		status/job_problems.c status/job_progress.c status/job_state.c status/message.c status/status.c
	DEPS base io diag wire expr tracing auth router event raft stream
	PRIVATE_DEPS PkgConfig::JANSSON)
