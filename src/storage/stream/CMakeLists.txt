thebes_module(stream
	SOURCES config/js_cause.c config/js_error.c config/js_json.c config/js_fields.c config/stream_config.c config/config_subjects.c config/config_stages.c config/config_schema.c dirty_set.c seq_index.c subjects.c subject_table.c dedup/fingerprint.c dedup/dedup.c dedup/dedup_block.c dedup/dedup_table.c dedup/dedup_index.c dedup/dedup_inflight.c dedup/duplicates.c erasures.c compress.c expiries.c expire.c machine.c capture.c state_tables.c stream.c kept.c loss_json.c propose.c packing.c inflight.c secure_erase.c limits.c accept_loss.c survey.c chunk.c read.c read_plan.c read_ahead.c count.c subject_scan.c time_search.c clock.c clock_review.c sweep.c sync.c purge.c restore.c interest.c subject_limits.c last_by_subject.c view.c hold.c
		config/declared_time.c config/js_json_large.c config/js_reply.c config/js_settings.c config/setting_table.c config/config_sources.c config/config_publishing.c config/config_replicas.c epoch_list.c epochs.c first_seq.c origin_table.c origins.c former_sources.c frozen.c removal_log.c schedules.c tier/manifest.c tier/tiered.c tier/tiered_rebuild.c
		skip_list.c skips.c erasure_history.c lost_ranges.c snapshot_summary.c prefix_index.c subject_search.c selection.c candidate.c cancel.c memory.c
		subject_order.c tombstones.c
		job_table.c job_ids.c job_ids_leader.c
		dead_letters/dead_letters.c dead_letters/dead_letters_apply.c dead_letters/dead_letters_capture.c dead_letters/dead_letters_propose.c
		dead_letters/dead_letters_purge.c
		finished.c finished_evict.c finished_record.c finished_table.c job_waiters.c
	DEPS base io diag wire log raft
	PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::LZ4 PkgConfig::OPENSSL
	APART first_seq.c)
