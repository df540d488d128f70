thebes_test(unit_history_timeline SOURCES test_timeline.c MODULES history LIBS PkgConfig::JANSSON)
thebes_test(unit_history_series SOURCES test_series.c MODULES history PRIVATE_OF history LIBS PkgConfig::JANSSON)
