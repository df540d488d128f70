# One test per source file of wire; json_fields is tested through connect and info.
foreach(part error parse encode header subject subject_index subject_transform connect info json_writer json_verbatim)
	thebes_test(unit_wire_${part} SOURCES test_${part}.c MODULES wire)
endforeach()
