# Writes the files of the time zone database as C, sorted by their names in lower case (src/base/expr/zone_table.h):
#   cmake -DFOLDER=/usr/share/zoneinfo -DOUTPUT=file.c -P embed_zones.cmake
file(STRINGS ${FOLDER}/tzdata.zi release REGEX "^# version " LIMIT_COUNT 1)
string(REGEX MATCH "[0-9]+[a-z]+" release "${release}")
file(WRITE ${OUTPUT}.new "#include \"zone_table.h\"\nconst char zone_table_release[] = \"${release}\";\n")

# The lines are `Z NAME …` for a zone, and `L ZONE NAME` for another name of one. Debian 13 has no files for old names.
file(STRINGS ${FOLDER}/tzdata.zi lines REGEX "^[ZL] ")
set(rows)
foreach(line IN LISTS lines)
	string(REGEX MATCH "^(.) ([^ ]+) ([^ ]+)" line "${line}")
	set(zone ${CMAKE_MATCH_2})
	set(name ${CMAKE_MATCH_3})
	string(MD5 id ${zone})
	if(NOT EXISTS ${FOLDER}/${zone})
		continue()
	elseif(CMAKE_MATCH_1 STREQUAL Z)
		set(name ${zone})
		file(READ ${FOLDER}/${zone} digits HEX)
		string(REGEX REPLACE "(..)" "\\\\x\\1" escaped "${digits}")
		file(APPEND ${OUTPUT}.new "static const uint8_t zone_${id}[] = \"${escaped}\";\n")
	endif()
	string(TOLOWER ${name} name)
	list(APPEND rows "{ \"${name}\", { zone_${id}, sizeof zone_${id} - 1 } },\n") # a quote sorts before each character of a name
endforeach()

list(SORT rows)
list(LENGTH rows count)
list(JOIN rows "" rows)
file(APPEND ${OUTPUT}.new "const struct zone_file zone_table[] = {\n${rows}};\nconst size_t zone_table_count = ${count};\n")
file(RENAME ${OUTPUT}.new ${OUTPUT})
