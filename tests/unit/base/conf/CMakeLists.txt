# One test per source file of conf, the table of malformed files, and a comparison with an installed nats-server.
foreach(part lex parse table custom auth cluster check flags reload print digest malformed)
	thebes_test(unit_conf_${part} SOURCES test_${part}.c MODULES conf base PRIVATE_OF conf)
endforeach()
target_compile_definitions(unit_conf_print PRIVATE SOURCE_DIR="${CMAKE_SOURCE_DIR}")

# Debian's version (2.9.10), which gave the expected results of this test.
thebes_test(unit_conf_peer SOURCES test_peer.c MODULES conf base PRIVATE_OF conf LABELS peer)
target_compile_definitions(unit_conf_peer PRIVATE NATS_SERVER="/usr/sbin/nats-server")
