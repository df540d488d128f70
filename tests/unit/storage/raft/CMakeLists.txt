# Directed tests of the guards and rules, and one test per source file of raft; the log is the stand-in of the simulations.
add_library(thebes_raft_fixture STATIC fixture.c $<TARGET_OBJECTS:thebes_mem_log> ${CMAKE_SOURCE_DIR}/tests/sim/raft/raft_chain.c)
target_include_directories(thebes_raft_fixture PUBLIC ${CMAKE_SOURCE_DIR}/src/storage/raft ${CMAKE_SOURCE_DIR}/tests)
target_link_libraries(thebes_raft_fixture PUBLIC thebes_raft thebes_sim PkgConfig::RAFT PRIVATE thebes_warnings)
thebes_test(unit_raft_guard SOURCES test_guard.c $<TARGET_OBJECTS:thebes_bug_names> LIBS thebes_raft_fixture)
foreach(part frame members forged member propose groups catchup confirm early history)
	thebes_test(unit_raft_${part} SOURCES test_${part}.c LIBS thebes_raft_fixture)
endforeach()
