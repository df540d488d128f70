thebes_test(unit_leaf_protocol SOURCES test_protocol.c MODULES leaf auth io PRIVATE_OF leaf)
thebes_test(unit_leaf_announce SOURCES test_announce.c MODULES leaf auth io PRIVATE_OF leaf)
thebes_test(unit_leaf_queues SOURCES test_queues.c MODULES leaf)
