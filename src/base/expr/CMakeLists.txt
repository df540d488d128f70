# The rules of time zones are part of the program (zones.c).
find_path(THEBES_ZONE_DIR tzdata.zi PATHS /usr/share/zoneinfo REQUIRED NO_CMAKE_FIND_ROOT_PATH)
set(zone_table ${CMAKE_CURRENT_BINARY_DIR}/zone_table.c)
# The files of a newer package may be older than the table. The folder's time changes with each of them.
add_custom_command(OUTPUT ${zone_table}
	COMMAND ${CMAKE_COMMAND} -DFOLDER=${THEBES_ZONE_DIR} -DOUTPUT=${zone_table} -P ${CMAKE_SOURCE_DIR}/cmake/embed_zones.cmake
	DEPENDS ${THEBES_ZONE_DIR} ${THEBES_ZONE_DIR}/tzdata.zi ${CMAKE_SOURCE_DIR}/cmake/embed_zones.cmake
	COMMENT "Embedding the time zones"
	VERBATIM)

thebes_module(expr SOURCES lex.c parse.c input.c eval.c like.c number.c doubles.c casts.c functions.c edit.c exports.c lookup.c times.c zones.c patterns.c
	intervals.c builders.c hashes.c ${zone_table} APART ${zone_table} DEPS base schema wire PRIVATE_DEPS PkgConfig::OPENSSL m)
