thebes_module(station SOURCES stations.c limits.c pipeline.c status.c growth.c early_acks.c admit.c preview.c publish.c backpressure.c subjects.c keys.c overwrites.c priorities.c partitions.c by_name.c creator_marker.c partition_count.c names.c listing.c usage.c remote_sizes.c replicas.c advisories.c spans.c trace.c
	schema_cache.c schema_history.c schema_stage.c schema_backlog.c dead_letters.c dead_letter_copies.c
	schema_texts.c object_stores.c removal_markers.c hidden_streams.c origins.c origin_request.c setbacks.c memory.c job_ids.c job_if_exists.c
	schedules/checks.c schedules/replacing.c schedules/firing.c schedules/firing_early.c schedules/pattern.c
	schedules/recurring_definition.c schedules/recurring_firing.c schedules/recurring_table.c
	batches.c atomic_batch.c atomic_commit.c fast_batch.c fast_batch_reply.c counters.c counter_number.c
	DEPS base schema io diag wire expr net tracing auth quota router event local raft peer relay stream consumer catalogue
	PRIVATE_DEPS PkgConfig::JANSSON)
