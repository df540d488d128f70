# The conns of net on the simulated network: the test controls time, windows and resets.
thebes_test(unit_net_conn SOURCES test_conn.c MODULES net LIBS thebes_sim)
# The same with TLS; the peer is OpenSSL.
thebes_test(unit_net_tls SOURCES test_tls.c MODULES net LIBS thebes_sim PkgConfig::OPENSSL PRIVATE_OF net)
target_compile_definitions(unit_net_tls PRIVATE CERTS="${CMAKE_SOURCE_DIR}/tests/wire/certs")
thebes_test(unit_net_outbound SOURCES test_outbound.c MODULES net)
thebes_test(unit_net_peer_hosts SOURCES test_peer_hosts.c MODULES net)
thebes_test(unit_net_proxy_header SOURCES test_proxy_header.c MODULES net)
thebes_test(unit_net_fair_queue SOURCES test_fair_queue.c MODULES net)
# Real sockets and threads, with a load that the test invents.
thebes_test(unit_net_auto_threads SOURCES test_auto_threads.c MODULES net PRIVATE_OF net)
# A real socket on a real thread.
thebes_test(unit_net_conn_on_thread SOURCES test_conn_on_thread.c MODULES net)
