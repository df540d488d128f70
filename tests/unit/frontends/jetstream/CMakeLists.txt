# These tests use a client connection to a simulated node.
thebes_test(unit_api SOURCES test_requests.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim)
thebes_test(unit_api_starts SOURCES test_starts.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim
	-Wl,--wrap=consumers_in_order)
thebes_test(unit_api_lists SOURCES test_lists.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim
	-Wl,--wrap=stream_state,--wrap=subject_overlaps)
thebes_test(unit_api_reads SOURCES test_reads.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim
	-Wl,--wrap=stream_read_start,--wrap=log_read,--wrap=log_read_seq)
thebes_test(unit_api_read_costs SOURCES test_read_costs.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c
	LIBS thebes_node_sim -Wl,--wrap=io_file_read)
thebes_test(unit_api_schemas SOURCES test_schemas.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim
	-Wl,--wrap=stream_catalogue_config,--wrap=schema_compile)
thebes_test(unit_api_table SOURCES test_table.c MODULES node PRIVATE_OF relay)
thebes_test(unit_api_objects SOURCES test_objects.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim)
