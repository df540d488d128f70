# The production side of struct io: real sockets on 127.0.0.1, real files in a directory of /tmp, real threads.
foreach(part io uv_loop uv_spin uv_net uv_buffers uv_threads uv_disk uv_work)
	thebes_test(unit_io_${part} SOURCES test_${part}.c MODULES io base PRIVATE_OF io LIBS PkgConfig::UV Threads::Threads)
endforeach()
if(NOT CMAKE_CROSSCOMPILING) # under qemu, a program cannot start itself again
	thebes_test(unit_io_uv_child SOURCES test_uv_child.c MODULES io base)
endif()
# The same server and clients as tests/sim/test_sim_echo.c.
thebes_test(unit_io_echo SOURCES test_echo.c ${CMAKE_SOURCE_DIR}/tests/sim/echo_server.c MODULES io base)
# In the simulator.
thebes_test(unit_io_fair_steps SOURCES test_fair_steps.c MODULES io LIBS thebes_sim)
thebes_test(unit_io_inquiry SOURCES test_inquiry.c MODULES io LIBS thebes_sim)
