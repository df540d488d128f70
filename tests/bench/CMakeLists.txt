# The load generator uses no module of the server, so it measures all servers in the same way.
add_executable(loadgen loadgen/main.c loadgen/hist.c loadgen/link.c loadgen/frames.c loadgen/core.c loadgen/stream.c loadgen/deliver.c loadgen/process.c loadgen/disk.c loadgen/payload.c)
target_link_libraries(loadgen PRIVATE thebes_warnings)
add_subdirectory(street)
# Compares the log with a minimal journal.
add_executable(bench_log bench_log.c)
target_link_libraries(bench_log PRIVATE thebes_log thebes_io thebes_warnings)
# Measures JSON Schema and Avro, with ordinary and with hostile input.
add_executable(bench_schema bench_schema.c ../unit/base/schema/hostile.c)
target_include_directories(bench_schema PRIVATE ${CMAKE_SOURCE_DIR}/tests)
target_link_libraries(bench_schema PRIVATE thebes_schema thebes_warnings)
# The memory of a terabyte in a tier.
add_executable(bench_tier bench_tier.c)
target_include_directories(bench_tier PRIVATE ${CMAKE_SOURCE_DIR}/src/storage/stream ${CMAKE_SOURCE_DIR}/src/features/tier)
target_link_libraries(bench_tier PRIVATE thebes_tier thebes_warnings)
