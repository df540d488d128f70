cmake_minimum_required(VERSION 3.25)
project(thebes LANGUAGES C)
set(THEBES_VERSION 0.3.0) # a release has no suffix; the target `generate` copies it to the Helm chart

set(CMAKE_C_STANDARD 11)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS ON)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)

option(THEBES_SANITIZE "AddressSanitizer and UndefinedBehaviorSanitizer" OFF)
option(THEBES_TSAN "ThreadSanitizer" OFF)
option(THEBES_FUZZ "libFuzzer targets (clang only)" OFF)
option(THEBES_TESTS "Build the tests" ON)
option(THEBES_NEXT_LEVEL "Also build thebes-next-level, a binary of the next format level, to try upgrades" ${THEBES_SANITIZE})

include(cmake/modules.cmake)

if(THEBES_TESTS)
	add_compile_definitions(THEBES_PLANTED_BUGS) # include/base/thebes/fault.def
endif()

find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)
pkg_check_modules(UV REQUIRED IMPORTED_TARGET libuv)
pkg_check_modules(OPENSSL REQUIRED IMPORTED_TARGET libssl libcrypto)
pkg_check_modules(RAFT REQUIRED IMPORTED_TARGET raft)
if(NOT RAFT_VERSION MATCHES "^0\\.15\\.") # docs/internals/RAFT.md has the reasons
	message(FATAL_ERROR "Thebes builds only with libraft 0.15, as in Debian 12, and this system has ${RAFT_VERSION}: use the tarball or the "
		"container image, which both run here (docs/start/installing.md).")
endif()
pkg_check_modules(LMDB REQUIRED IMPORTED_TARGET lmdb)
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson)
pkg_check_modules(SODIUM REQUIRED IMPORTED_TARGET libsodium)
pkg_check_modules(LZ4 REQUIRED IMPORTED_TARGET liblz4)
pkg_check_modules(ZLIB REQUIRED IMPORTED_TARGET zlib)
pkg_check_modules(PCRE2 REQUIRED IMPORTED_TARGET libpcre2-8)
pkg_check_modules(YAML REQUIRED IMPORTED_TARGET yaml-0.1)
pkg_check_modules(CRYPT REQUIRED IMPORTED_TARGET libcrypt)
find_library(CMOCKA_LIBRARY cmocka REQUIRED)

# A module may depend only on those before it (docs/internals/ARCHITECTURE.md).
thebes_layer(base base jwt schema io cipher diag wire share expr conf worker aggregate net http s3 tracing)
thebes_layer(messaging router auth event local routes leaf gateway callout oidc client websocket)
thebes_layer(storage log raft peer relay stream consumer backup catalogue station membership)
thebes_layer(features api proxy stations audit registry tier task flow mirror region accounts function connector alert tag apply query journey history admin)
thebes_layer(frontends stan mqtt jetstream monitor web memphis cli)
list(APPEND THEBES_INCLUDES ${CMAKE_SOURCE_DIR}/include/node)
add_subdirectory(src/node)

if(EXISTS ${CMAKE_SOURCE_DIR}/src/main.c)
	add_executable(thebes src/main.c src/main_fatal.c src/main_notify.c src/main_signal.c)
	target_link_libraries(thebes PRIVATE thebes_node thebes_cli thebes_warnings)
	set_target_properties(thebes PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
	include(cmake/packaging.cmake)
endif()

if(THEBES_NEXT_LEVEL)
	get_target_property(main_sources thebes SOURCES)
	add_executable(thebes-next-level ${main_sources} src/storage/log/format_level.c)
	target_compile_definitions(thebes-next-level PRIVATE THEBES_LEVELS_AHEAD=1)
	target_link_libraries(thebes-next-level PRIVATE thebes_node thebes_cli thebes_warnings)
	set_target_properties(thebes-next-level PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
endif()

if(THEBES_TESTS)
	enable_testing()
	add_subdirectory(tests)
endif()
