# Warnings and sanitizers for all targets, and functions that define modules and tests.
add_library(thebes_warnings INTERFACE)
target_compile_options(thebes_warnings INTERFACE
	-Wall -Wextra -Wconversion -Wno-sign-conversion -Wshadow -Wvla -Wmissing-prototypes -Wstrict-prototypes -Wpointer-arith -Wcast-qual
	-Wwrite-strings -Wundef $<$<BOOL:${THEBES_WERROR}>:-Werror> -fno-strict-aliasing -fno-common -pipe)
if(THEBES_UNITY)
	# A local name may equal a name of another file. The builds by file check this warning.
	target_compile_options(thebes_warnings INTERFACE -Wno-shadow)
endif()
if(THEBES_PLANTED_BUGS)
	add_compile_definitions(THEBES_PLANTED_BUGS)
endif()
if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|amd64")
	# SSE4.2 (2008) for CRC-32C. No newer instructions are needed.
	target_compile_options(thebes_warnings INTERFACE -msse4.2)
	# gcc clears a struct above 80 bytes with `rep stos`, which takes 25 ns to start on some processors; memset takes 5.
	target_compile_options(thebes_warnings INTERFACE "$<$<AND:$<C_COMPILER_ID:GNU>,$<CONFIG:Release>>:-mstringop-strategy=libcall>")
endif()
target_compile_definitions(thebes_warnings INTERFACE _GNU_SOURCE THEBES_VERSION="${THEBES_VERSION}")
if(CMAKE_C_COMPILER_ID STREQUAL "GNU")
	# With CMake's default flags for LTO the linker uses a single core.
	set(CMAKE_C_COMPILE_OPTIONS_IPO -flto=auto -fno-fat-lto-objects)
endif()
if(THEBES_SANITIZE)
	add_compile_options(-fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer)
	add_link_options(-fsanitize=address,undefined)
	# The sanitizers' tables need 600,000 relocations, which would take a third of the time of a command.
	add_link_options(-no-pie "$<$<C_COMPILER_ID:GNU>:-static-libasan;-static-libubsan>")
endif()
if(THEBES_TSAN)
	add_compile_options(-fsanitize=thread -fno-omit-frame-pointer)
	add_link_options(-fsanitize=thread)
endif()
if(THEBES_FUZZ)
	add_compile_options(-fsanitize=fuzzer-no-link,address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer)
	add_link_options(-fsanitize=address,undefined)
endif()

# thebes_layer(name module ...)
# Adds the modules in src/NAME. Their include path has the public headers of this layer and of the earlier ones, and no others.
macro(thebes_layer name)
	list(APPEND THEBES_INCLUDES ${CMAKE_SOURCE_DIR}/include/${name})
	foreach(module ${ARGN})
		add_subdirectory(src/${name}/${module})
	endforeach()
endmacro()

# thebes_module(name SOURCES a.c b.c [DEPS module ...] [PRIVATE_DEPS target ...] [APART a.c ...] [HOT a.c ...])
# Defines a module: a static library with a private include path.
#   DEPS: modules whose public headers it includes. PRIVATE_DEPS: libraries that only this module may use.
#   APART: sources that remain objects of their own with THEBES_UNITY, because they are generated, or because some
#   program replaces them, wraps their functions, or links them without the rest of the module.
#   HOT: its sources on the path of a message, if the module is not in THEBES_HOT_MODULES.
function(thebes_module name)
	cmake_parse_arguments(MODULE "" "" "SOURCES;DEPS;PRIVATE_DEPS;APART;HOT" ${ARGN})
	add_library(thebes_${name} STATIC ${MODULE_SOURCES})
	set_target_properties(thebes_${name} PROPERTIES UNITY_BUILD ${THEBES_UNITY} UNITY_BUILD_BATCH_SIZE 0)
	set_source_files_properties(${MODULE_APART} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
	if(NOT name IN_LIST THEBES_HOT_MODULES)
		target_compile_options(thebes_${name} PRIVATE ${THEBES_COLD_FLAGS})
	endif()
	if(THEBES_COLD_FLAGS)
		set_source_files_properties(${MODULE_HOT} PROPERTIES COMPILE_OPTIONS -O2)
	endif()
	target_include_directories(thebes_${name} PUBLIC ${THEBES_INCLUDES} PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
	target_link_libraries(thebes_${name} PRIVATE thebes_warnings)
	foreach(dep ${MODULE_DEPS})
		if(NOT TARGET thebes_${dep})
			message(FATAL_ERROR "The module ${name} depends on ${dep}, which does not come before it in CMakeLists.txt.")
		endif()
		target_link_libraries(thebes_${name} PUBLIC thebes_${dep})
	endforeach()
	target_link_libraries(thebes_${name} PRIVATE ${MODULE_PRIVATE_DEPS})
endfunction()

# thebes_timed_test(name command ...): defines a test of ctest whose processor time is recorded.
function(thebes_timed_test name)
	add_test(NAME ${name} COMMAND ${CMAKE_SOURCE_DIR}/tests/timed ${name} ${ARGN})
endfunction()

# thebes_test(name SOURCES a.c [MODULES module ...] [LIBS target ...] [PRIVATE_OF module] [TIMEOUT s] [LABELS l])
# Defines an executable and a test of ctest.
#   PRIVATE_OF: the test may include private headers of this module.
function(thebes_test name)
	cmake_parse_arguments(TEST "" "TIMEOUT" "SOURCES;MODULES;LIBS;PRIVATE_OF;LABELS;ARGS" ${ARGN})
	add_executable(${name} ${TEST_SOURCES})
	if(TARGET unit_tests)
		add_dependencies(unit_tests ${name})
	endif()
	foreach(module ${TEST_MODULES})
		target_link_libraries(${name} PRIVATE thebes_${module})
	endforeach()
	foreach(module ${TEST_PRIVATE_OF})
		target_include_directories(${name} PRIVATE $<TARGET_PROPERTY:thebes_${module},SOURCE_DIR>)
	endforeach()
	target_include_directories(${name} PRIVATE ${THEBES_INCLUDES} ${CMAKE_SOURCE_DIR}/tests)
	target_link_libraries(${name} PRIVATE ${TEST_LIBS} ${CMOCKA_LIBRARY} thebes_warnings)
	thebes_timed_test(${name} ${CMAKE_CROSSCOMPILING_EMULATOR} $<TARGET_FILE:${name}> ${TEST_ARGS})
	if(NOT TEST_TIMEOUT)
		set(TEST_TIMEOUT 900) # ends a test that hangs, not one on a slow machine
	endif()
	if(THEBES_TSAN OR CMAKE_CROSSCOMPILING)
		# Tests run many times slower. With ThreadSanitizer each process sets up its shadow memory, and qemu visits each page that LMDB maps.
		math(EXPR TEST_TIMEOUT "20 * ${TEST_TIMEOUT}")
	endif()
	set_tests_properties(${name} PROPERTIES TIMEOUT ${TEST_TIMEOUT} SKIP_RETURN_CODE 77)
	cmake_path(GET CMAKE_CURRENT_SOURCE_DIR FILENAME folder) # scripts/test --changed selects tests by it
	set_tests_properties(${name} PROPERTIES LABELS "${folder};${TEST_LABELS}")
endfunction()

# thebes_costly(test ...): the default run leaves these tests out, and CI has them only if their module, or one that it depends on, has changed.
function(thebes_costly)
	cmake_path(GET CMAKE_CURRENT_SOURCE_DIR FILENAME folder)
	set_property(TEST ${ARGN} APPEND PROPERTY LABELS costly-${folder})
endfunction()
