thebes_module(base SOURCES array.c assert.c err.c mem.c slice.c heap.c map.c sorted_array.c sorted_map.c crc.c units.c values.c text.c time_zone.c utf8.c ip_range.c
	secrets.c inbox_tokens.c header_names.c fair.c lifo.c json.c backoff.c error_text.c
	PRIVATE_DEPS PkgConfig::JANSSON)
# With -Og, gcc 14 cannot inline what xxHash 0.8.3 marks as always_inline.
set_property(TARGET thebes_base APPEND PROPERTY COMPILE_DEFINITIONS $<$<CONFIG:Debug>:XXH_NO_INLINE_HINTS=1>)
