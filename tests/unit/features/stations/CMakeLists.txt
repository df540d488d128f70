thebes_test(unit_station_requests SOURCES test_operations.c MODULES stations LIBS PkgConfig::JANSSON)
thebes_test(unit_station_runner SOURCES test_runner.c MODULES stations LIBS thebes_sim PkgConfig::JANSSON)
thebes_test(unit_station_lists SOURCES test_lists.c MODULES stations LIBS PkgConfig::JANSSON)
