# Makes files part of the program, with #embed.

# thebes_embed(module source): adds a source that has #embed lines to the module.
# ccache does not see these lines, and would return the old content. So the source is compiled without it.
function(thebes_embed module source)
	cmake_path(GET source STEM name)
	add_library(thebes_${name} OBJECT ${source})
	set_target_properties(thebes_${name} PROPERTIES C_COMPILER_LAUNCHER "")
	target_include_directories(thebes_${name} PRIVATE $<TARGET_PROPERTY:thebes_${module},INCLUDE_DIRECTORIES>)
	target_link_libraries(thebes_${name} PRIVATE thebes_warnings)
	target_sources(thebes_${module} PRIVATE $<TARGET_OBJECTS:thebes_${name}>)
endfunction()

# embedded_slice(out path): sets `out` to the initialiser of a struct slice with the file's bytes. Appends their
# definition to the variable `arrays`, unless it is there.
function(embedded_slice out path)
	string(MD5 id ${path})
	string(SUBSTRING ${id} 0 16 id)
	if(NOT arrays MATCHES ${id})
		set(arrays "${arrays}static const uint8_t file_${id}[] = {\n#embed \"${path}\"\n};\n" PARENT_SCOPE)
	endif()
	set(${out} "{ file_${id}, sizeof file_${id} }" PARENT_SCOPE)
endfunction()

# thebes_embed_table(module name code dependency...): adds the generated source NAME.c to the module.
function(thebes_embed_table module name code)
	set(source ${CMAKE_CURRENT_BINARY_DIR}/${name}.c)
	file(CONFIGURE OUTPUT ${source} CONTENT "@code@" @ONLY)
	set_source_files_properties(${source} PROPERTIES OBJECT_DEPENDS "${ARGN}")
	thebes_embed(${module} ${source})
endfunction()
