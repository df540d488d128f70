# io_uv.h is for main.c, the CLI and tests; all other modules use io.h.
thebes_module(io SOURCES io.c inquiry.c fair_steps.c uv_loop.c uv_load.c uv_net.c uv_buffers.c uv_offload.c uv_socket.c uv_threads.c uv_child.c uv_child_memory.c uv_disk.c uv_access.c uv_work.c DEPS base PRIVATE_DEPS PkgConfig::UV Threads::Threads)
