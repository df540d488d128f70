thebes_test(unit_schema_protobuf SOURCES test_protobuf.c MODULES schema)
