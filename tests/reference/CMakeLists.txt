# The program through which the comparisons with reference libraries call the module schema.
add_executable(schema_probe schema_probe.c)
target_link_libraries(schema_probe PRIVATE thebes_schema thebes_warnings)
