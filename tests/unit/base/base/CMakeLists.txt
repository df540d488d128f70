# One test per source file of base.
foreach(part array assert err mem slice list heap map sorted_array sorted_map crc units text secrets inbox_tokens json backoff varint error_text)
	thebes_test(unit_base_${part} SOURCES test_${part}.c MODULES base)
endforeach()
