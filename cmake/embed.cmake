# Writes a table of struct http_file as C:
#   cmake -DNAME=table -DFOLDER=folder -DFILES=a,b/c -DOUTPUT=file.c [-DGZIP=program] -P embed.cmake
string(REPLACE "," ";" files "${FILES}")

function(slice_of path out)
	file(READ ${path} digits HEX)
	string(LENGTH "${digits}" count)
	math(EXPR bytes "${count} / 2")
	string(REGEX REPLACE "(..)" "\\\\x\\1" escaped "${digits}")
	set(${out} "{ (const uint8_t *)\"${escaped}\", ${bytes} }" PARENT_SCOPE)
endfunction()

file(WRITE ${OUTPUT}.new "#include \"thebes/http.h\"\nextern const struct http_file ${NAME}[];\nconst struct http_file ${NAME}[] = {\n")
foreach(name ${files})
	slice_of(${FOLDER}/${name} content)
	set(compressed "{ 0 }")
	if(GZIP AND NOT name MATCHES "\\.(png|woff2)$")
		execute_process(COMMAND ${GZIP} -9 -n INPUT_FILE ${FOLDER}/${name} OUTPUT_FILE ${OUTPUT}.gz COMMAND_ERROR_IS_FATAL ANY)
		slice_of(${OUTPUT}.gz compressed)
	endif()
	file(APPEND ${OUTPUT}.new "{ \"${name}\", ${content}, ${compressed} },\n")
endforeach()
file(APPEND ${OUTPUT}.new "{ 0 } };\n")
file(RENAME ${OUTPUT}.new ${OUTPUT})
