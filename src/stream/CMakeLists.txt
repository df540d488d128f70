thebes_module(stream
	SOURCES js_error.c js_json.c js_fields.c stream_config.c config_subjects.c config_stages.c config_schema.c dirty_set.c seq_index.c subjects.c ghash.c ghash_avx2.c ghash_avx512.c fingerprint.c dedup.c dedup_block.c dedup_table.c dedup_index.c dedup_inflight.c duplicates.c erasures.c compress.c expiries.c expire.c machine.c capture.c stream.c propose.c inflight.c secure_erase.c limits.c accept_loss.c survey.c chunk.c read.c count.c subject_scan.c time_search.c sweep.c sync.c purge.c restore.c interest.c subject_limits.c last_by_subject.c
		js_json_large.c js_settings.c
		sorted_map.c dead_letters.c dead_letters_apply.c dead_letters_capture.c dead_letters_propose.c
	DEPS base io diag wire log raft
	PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::LZ4 PkgConfig::OPENSSL)
