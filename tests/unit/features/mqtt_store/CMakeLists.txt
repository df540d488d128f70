# Whole nodes and their MQTT clients in virtual time.
add_library(thebes_mqtt_fixture OBJECT mqtt_fixture.c mqtt_device.c ${CMAKE_SOURCE_DIR}/tests/sim/sim_state.c)
target_link_libraries(thebes_mqtt_fixture PUBLIC thebes_sim thebes_node PRIVATE thebes_warnings)
thebes_test(unit_mqtt_station_writer SOURCES test_station_writer.c LIBS thebes_mqtt_fixture)
thebes_test(unit_mqtt_queue SOURCES test_queue.c LIBS thebes_mqtt_fixture)
thebes_test(unit_mqtt_sessions SOURCES test_sessions.c LIBS thebes_mqtt_fixture)
thebes_test(unit_mqtt_admin SOURCES test_admin.c LIBS thebes_mqtt_fixture)
