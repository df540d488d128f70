thebes_test(unit_aggregate SOURCES test_aggregate.c MODULES aggregate)
