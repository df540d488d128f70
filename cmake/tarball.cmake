# The tarball, whose executable contains its libraries and needs only glibc (docs/start/installing.md). That executable is linked when cpack runs.

# Makes an imported library static for the targets with the property THEBES_PORTABLE.
function(portable_library target)
	set(items)
	foreach(name ${ARGN})
		find_library(${name}_ARCHIVE NAMES lib${name}.a lib${name}_a.a)
		if(NOT ${name}_ARCHIVE)
			set(missing_archives ${missing_archives} lib${name}.a PARENT_SCOPE)
			return()
		endif()
		list(APPEND items "$<$<BOOL:$<TARGET_PROPERTY:THEBES_PORTABLE>>:${${name}_ARCHIVE}>")
	endforeach()
	get_target_property(shared ${target} INTERFACE_LINK_LIBRARIES)
	foreach(item ${shared})
		list(APPEND items "$<$<NOT:$<BOOL:$<TARGET_PROPERTY:THEBES_PORTABLE>>>:${item}>")
	endforeach()
	set_target_properties(${target} PROPERTIES INTERFACE_LINK_LIBRARIES "${items}")
endfunction()

# The list of licences takes libraft's from the installed package.
if(THEBES_SANITIZE OR THEBES_TSAN OR THEBES_FUZZ OR THEBES_UNPACKED_LIBRAFT)
	return()
endif()

# A new library also needs a row in packaging/libraries.txt.
set(missing_archives)
portable_library(PkgConfig::UV uv)
portable_library(PkgConfig::OPENSSL ssl crypto)
portable_library(PkgConfig::LMDB lmdb)
portable_library(PkgConfig::JANSSON jansson)
portable_library(PkgConfig::SODIUM sodium)
portable_library(PkgConfig::LZ4 lz4)
portable_library(PkgConfig::ZSTD zstd)
portable_library(PkgConfig::ZLIB z)
portable_library(PkgConfig::PCRE2 pcre2-8)
portable_library(PkgConfig::YAML yaml)
portable_library(PkgConfig::CRYPT crypt)
if(missing_archives)
	message(STATUS "cpack will make no tarball, because these static libraries are missing: ${missing_archives}")
	return()
endif()

get_target_property(main_sources thebes SOURCES)
add_executable(thebes_portable EXCLUDE_FROM_ALL ${main_sources} packaging/tarball/bcrypt.c)
target_link_libraries(thebes_portable PRIVATE thebes_node thebes_cli PkgConfig::CRYPT thebes_warnings)
target_link_options(thebes_portable PRIVATE LINKER:-Map=${CMAKE_BINARY_DIR}/portable/thebes.map)
set_target_properties(thebes_portable PROPERTIES THEBES_PORTABLE ON OUTPUT_NAME thebes RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/portable)

install(CODE "
	set(SOURCE \"${CMAKE_SOURCE_DIR}\")
	set(GENERATED \"${CMAKE_BINARY_DIR}/packaging\")
	set(EXECUTABLE \"${CMAKE_BINARY_DIR}/portable/thebes\")
	set(OBJDUMP \"${CMAKE_OBJDUMP}\")
	set(IS_TARBALL ON)
	execute_process(COMMAND \"${CMAKE_COMMAND}\" --build \"${CMAKE_BINARY_DIR}\" --target thebes_portable thebes_packaging COMMAND_ERROR_IS_FATAL ANY)
	include(\"${CMAKE_SOURCE_DIR}/packaging/install.cmake\")
	include(\"${CMAKE_SOURCE_DIR}/packaging/tarball/licences.cmake\")"
	COMPONENT tarball EXCLUDE_FROM_ALL)
install(TARGETS thebes_portable RUNTIME DESTINATION bin COMPONENT tarball EXCLUDE_FROM_ALL)

list(APPEND CPACK_GENERATOR TGZ)
configure_file(packaging/tarball/cpack.cmake.in packaging/cpack.cmake @ONLY)
set(CPACK_PROJECT_CONFIG_FILE ${CMAKE_BINARY_DIR}/packaging/cpack.cmake)
