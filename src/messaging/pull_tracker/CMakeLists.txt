thebes_module(pull_tracker SOURCES pull_tracker.c DEPS base io wire router auth PRIVATE_DEPS PkgConfig::JANSSON)
