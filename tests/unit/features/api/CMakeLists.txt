thebes_test(unit_api_permits SOURCES test_permits.c MODULES api LIBS thebes_sim)
