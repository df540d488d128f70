thebes_module(pull_ledger SOURCES pull_ledger.c DEPS base io wire router auth PRIVATE_DEPS PkgConfig::JANSSON)
