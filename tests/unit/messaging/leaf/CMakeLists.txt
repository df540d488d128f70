thebes_test(unit_leaf_protocol SOURCES test_protocol.c MODULES leaf PRIVATE_OF leaf)
thebes_test(unit_leaf_queues SOURCES test_queues.c MODULES leaf)
