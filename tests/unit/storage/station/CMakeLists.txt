thebes_test(unit_station_names SOURCES test_names.c MODULES station)
# Uses the log of tests/sim, which can delay writes.
thebes_test(unit_station_ack SOURCES test_ack.c $<TARGET_OBJECTS:thebes_mem_log> LIBS thebes_sim PkgConfig::RAFT -Wl,--wrap=apply_committed
	MODULES station PRIVATE_OF raft)
target_sources(unit_station_ack PRIVATE $<TARGET_OBJECTS:thebes_bug_names>)
thebes_test(unit_station_origins SOURCES test_origins.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim)
thebes_test(unit_station_calendar SOURCES test_calendar.c MODULES station PRIVATE_OF station)
thebes_test(unit_station_refused_batches SOURCES test_refused_batches.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c
	LIBS thebes_node_sim -Wl,--wrap=group_propose,--wrap=tracer_add)
