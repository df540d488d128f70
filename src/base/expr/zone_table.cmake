# Makes the rules of time zones part of the program (zone_table.h).
find_path(THEBES_ZONE_DIR tzdata.zi PATHS /usr/share/zoneinfo REQUIRED NO_CMAKE_FIND_ROOT_PATH)
# The files of a newer package may be older than the build. The folder's time changes with each of them.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${THEBES_ZONE_DIR} ${THEBES_ZONE_DIR}/tzdata.zi)

file(STRINGS ${THEBES_ZONE_DIR}/tzdata.zi release REGEX "^# version " LIMIT_COUNT 1)
string(REGEX MATCH "[0-9]+[a-z]+" release "${release}")

# The lines are `Z NAME …` for a zone, and `L ZONE NAME` for another name of one. Debian 13 has no files for old names.
file(STRINGS ${THEBES_ZONE_DIR}/tzdata.zi lines REGEX "^[ZL] ")
list(TRANSFORM lines REPLACE "^Z ([^ ]+).*" "L \\1 \\1")
foreach(line IN LISTS lines)
	string(REGEX MATCH "^L ([^ ]+) ([^ ]+)" line "${line}")
	if(EXISTS ${THEBES_ZONE_DIR}/${CMAKE_MATCH_1})
		string(TOLOWER ${CMAKE_MATCH_2} name)
		embedded_slice(bytes ${THEBES_ZONE_DIR}/${CMAKE_MATCH_1})
		list(APPEND rows "{ \"${name}\", ${bytes} },\n") # a quote sorts before each character of a name
	endif()
endforeach()

list(SORT rows)
list(JOIN rows "" rows)
thebes_embed_table(expr zone_table "#include \"zone_table.h\"
${arrays}const struct zone_file zone_table[] = {\n${rows}};
const size_t zone_table_count = COUNT_OF(zone_table);
const char zone_table_release[] = \"${release}\";\n" ${THEBES_ZONE_DIR})
