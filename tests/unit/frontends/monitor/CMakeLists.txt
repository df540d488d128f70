thebes_test(unit_monitor_report SOURCES test_report.c MODULES monitor LIBS PkgConfig::JANSSON PRIVATE_OF monitor)
thebes_test(unit_monitor_texts SOURCES test_texts.c MODULES monitor LIBS PkgConfig::JANSSON PRIVATE_OF monitor)
thebes_test(unit_monitor_links SOURCES test_links.c MODULES monitor PRIVATE_OF monitor)
