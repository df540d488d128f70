foreach(part values input delivery command_line text_table)
	thebes_test(unit_cli_${part} SOURCES test_${part}.c MODULES cli PRIVATE_OF cli LIBS PkgConfig::JANSSON)
endforeach()
