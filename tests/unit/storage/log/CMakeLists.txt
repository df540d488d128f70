# One test per source file of log.
thebes_test(unit_log_record SOURCES test_record.c MODULES log)
thebes_test(unit_log_segment SOURCES test_segment.c MODULES log PRIVATE_OF log)
thebes_test(unit_log_segment_damage SOURCES test_segment_damage.c MODULES log PRIVATE_OF log)
thebes_test(unit_log_state_batch SOURCES test_state_batch.c MODULES log)
thebes_test(unit_log_state_lmdb SOURCES test_state_lmdb.c MODULES log PRIVATE_OF log)
thebes_test(unit_log_state_damage SOURCES test_state_damage.c MODULES log PRIVATE_OF log)
thebes_test(unit_log_state_child SOURCES test_state_child.c MODULES log PRIVATE_OF log)
foreach(part log identity block meta entry_locations start place ring torn vanished state_copy directories journal checkpoint compact read install check erase shrink)
	thebes_test(unit_log_${part} SOURCES test_${part}.c MODULES log io PRIVATE_OF log)
endforeach()
# With THEBES_TEST_FULL every byte of a whole store, some of them with a child process each.
thebes_test(unit_log_damage SOURCES test_damage.c MODULES log io PRIVATE_OF log TIMEOUT 7200)
thebes_test(unit_log_space_trend SOURCES test_space_trend.c MODULES log)
