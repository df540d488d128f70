# Uses the in-memory log of tests/sim. The test examines rows directly, so it compiles the module's source.
thebes_test(unit_catalogue SOURCES test_catalogue.c $<TARGET_OBJECTS:thebes_mem_log> LIBS thebes_sim MODULES catalogue PRIVATE_OF catalogue)
thebes_test(unit_catalogue_schemas SOURCES test_schemas.c MODULES catalogue PRIVATE_OF catalogue)
thebes_test(unit_catalogue_objects SOURCES test_objects.c $<TARGET_OBJECTS:thebes_mem_log> LIBS thebes_sim MODULES catalogue PRIVATE_OF catalogue)
