thebes_module(log
	SOURCES log.c log_group.c record.c pack.c pack_entries.c pack_jobs.c bottleneck.c identity.c format_level.c encode.c entry_locations.c admission.c read.c missing.c dead_damage.c loss.c install.c kept_segments.c disk_watch.c file_watch.c space_trend.c store_file.c other_history.c obstacle.c
		journal/journal.c journal/block.c journal/slot_summary.c journal/ring.c journal/zero.c journal/journal_read.c
		journal/journal_capacity.c journal/journal_write.c journal/group_commit.c journal/block_cache.c journal/place.c
		checkpoint/checkpoints.c checkpoint/examine.c checkpoint/capture_spool.c checkpoint/checkpoint.c checkpoint/compact.c checkpoint/rewrite.c
		checkpoint/repair.c checkpoint/deferral.c checkpoint/relocation.c checkpoint/secure_erase.c checkpoint/abandoned_data.c checkpoint/unlink_queue.c
		segments/segment.c segments/segment_read.c segments/segment_record.c segments/segment_part.c segments/segment_write.c segments/segment_intact.c segments/segment_verify.c segments/segment_survey.c segments/segment_shrink.c
		pacer/pacer.c pacer/delays.c
		scrub/scrub.c scrub/scrub_files.c scrub/scrub_journal.c scrub/scrub_segments.c scrub/scrub_findings.c scrub/findings.c
		state/state_batch.c state/state_copy.c state/state_fill.c state/state_space.c state/state_lmdb.c state/state_lmdb_check.c
		state/state_lmdb_child.c state/state_repair.c state/state_spool.c state/batch_file.c
		encryption/keys.c encryption/files.c encryption/values.c encryption/convert.c
		recovery/recover.c recovery/recover_slots.c recovery/recover_state.c recovery/recover_installs.c
		recovery/create_store.c recovery/raise.c recovery/replay.c recovery/replay_entries.c recovery/partial.c
		recovery/recover_place.c recovery/orphans.c recovery/check.c recovery/check_index.c recovery/disprove.c
	DEPS base io cipher diag
	PRIVATE_DEPS PkgConfig::LMDB PkgConfig::ZSTD
	APART bottleneck.c format_level.c loss.c record.c pack.c pack_entries.c state/state_batch.c state/state_spool.c
		state/state_lmdb.c state/state_lmdb_check.c state/state_lmdb_child.c)

# For tests: maps every commit. The object takes precedence over that of the module.
add_library(thebes_mapped_commits OBJECT EXCLUDE_FROM_ALL state/state_lmdb.c)
target_compile_definitions(thebes_mapped_commits PRIVATE THEBES_HEAP_COMMIT_BYTES_MAX=0)
target_include_directories(thebes_mapped_commits PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(thebes_mapped_commits PRIVATE thebes_log PkgConfig::LMDB thebes_warnings)
