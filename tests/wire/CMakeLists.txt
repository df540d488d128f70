# Runs the same transcripts against our server and, if installed, against nats-server. Both must give the same replies.
file(GLOB TRANSCRIPTS CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/transcripts/*.txt)
# Python and nats-server are looked up when a test runs: the quickstart configures the build without them.
set(RUN python3 ${CMAKE_CURRENT_SOURCE_DIR}/run.py)
add_dependencies(unit_tests thebes)
thebes_timed_test(wire_thebes ${RUN} --server $<TARGET_FILE:thebes> ${TRANSCRIPTS})
thebes_timed_test(wire_process python3 -W ignore ${CMAKE_CURRENT_SOURCE_DIR}/process_test.py)
thebes_timed_test(wire_tls python3 -W ignore ${CMAKE_CURRENT_SOURCE_DIR}/tls_test.py)
set_tests_properties(wire_thebes wire_process wire_tls PROPERTIES TIMEOUT 900 LABELS transcripts)
set_tests_properties(wire_process wire_tls PROPERTIES ENVIRONMENT THEBES=$<TARGET_FILE:thebes>)

thebes_timed_test(wire_nats_server ${RUN} --server /usr/sbin/nats-server ${TRANSCRIPTS})
set_tests_properties(wire_nats_server PROPERTIES TIMEOUT 900 SKIP_RETURN_CODE 77)
