# Flows of a simulated node. `cluster_sim --pump 1` has them under faults.
set(flow_bed flow_bed.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c)
thebes_test(unit_flow SOURCES test_flow.c ${flow_bed} LIBS thebes_node_sim)
thebes_test(unit_flow_windows SOURCES test_windows.c ${flow_bed} LIBS thebes_node_sim)
thebes_test(unit_flow_ports SOURCES test_ports.c ${flow_bed} LIBS thebes_node_sim)
thebes_test(unit_flow_sources SOURCES test_sources.c ${flow_bed} LIBS thebes_node_sim)
