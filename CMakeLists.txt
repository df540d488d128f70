cmake_minimum_required(VERSION 4.4)
project(thebes LANGUAGES C)
set(THEBES_VERSION 0.8.0-dev) # a release has no suffix; the target `generate` copies it to the chart and the libraries

set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS ON)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)

option(THEBES_SANITIZE "AddressSanitizer and UndefinedBehaviorSanitizer" OFF)
option(THEBES_TSAN "ThreadSanitizer" OFF)
option(THEBES_FUZZ "libFuzzer targets (clang only)" OFF)
option(THEBES_TESTS "Build the tests by default, and let the program enable planted bugs" ON)
option(THEBES_PLANTED_BUGS "Compile the planted bugs, which the simulators need (include/base/thebes/fault.def)" ON)
option(THEBES_UNITY "Compile each module as one unit, which takes less time" OFF)
option(THEBES_WERROR "Warnings are errors" ON)
set(THEBES_COLD_FLAGS "" CACHE STRING "Further flags for the modules that are not in THEBES_HOT_MODULES")

# The modules on the path of a message (docs/internals/ARCHITECTURE.md).
set(THEBES_HOT_MODULES base io cipher diag wire net router quota pull_tracker client routes log raft peer relay stream consumer station)

include(cmake/modules.cmake)
include(cmake/embed.cmake)

find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)
pkg_check_modules(UV REQUIRED IMPORTED_TARGET libuv)
pkg_check_modules(OPENSSL REQUIRED IMPORTED_TARGET libssl libcrypto)
include(cmake/libraft.cmake)
pkg_check_modules(LMDB REQUIRED IMPORTED_TARGET lmdb)
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson)
pkg_check_modules(SODIUM REQUIRED IMPORTED_TARGET libsodium)
pkg_check_modules(LZ4 REQUIRED IMPORTED_TARGET liblz4)
pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
pkg_check_modules(ZLIB REQUIRED IMPORTED_TARGET zlib)
pkg_check_modules(PCRE2 REQUIRED IMPORTED_TARGET libpcre2-8)
pkg_check_modules(YAML REQUIRED IMPORTED_TARGET yaml-0.1)
pkg_check_modules(CRYPT REQUIRED IMPORTED_TARGET libcrypt)
find_library(CMOCKA_LIBRARY cmocka REQUIRED)

# A module may depend only on those before it (docs/internals/ARCHITECTURE.md).
thebes_layer(base base jwt schema io cipher diag wire share expr conf worker net http s3 tracing)
thebes_layer(messaging router auth pull_tracker quota event local routes leaf gateway callout oidc client websocket)
thebes_layer(storage log raft peer relay stream consumer backup catalogue station membership)
thebes_layer(features api proxy stations audit registry tier task aggregate flow mirror region mqtt_store accounts function connector alert tag apply query journey history admin)
thebes_layer(frontends stan mqtt jetstream monitor web memphis cli)
list(APPEND THEBES_INCLUDES ${CMAKE_SOURCE_DIR}/include/node)
add_subdirectory(src/node)

set(main_sources main.c main_fatal.c main_login.c main_notify.c main_reload.c main_signal.c)
list(TRANSFORM main_sources PREPEND src/main/)
add_executable(thebes ${main_sources})
target_link_libraries(thebes PRIVATE thebes_node thebes_cli thebes_warnings)
include(cmake/packaging.cmake)

# A program of the next format level, for the tests of upgrades.
add_executable(thebes-next-level EXCLUDE_FROM_ALL ${main_sources} src/storage/log/format_level.c)
target_compile_definitions(thebes-next-level PRIVATE THEBES_LEVELS_AHEAD=1)
target_link_libraries(thebes-next-level PRIVATE thebes_node thebes_cli thebes_warnings)

# A program whose new streams begin above 2^32, for the tests of age. tests/e2e/support/harness.py has the same number.
add_executable(thebes-high-sequences EXCLUDE_FROM_ALL ${main_sources} src/storage/stream/first_seq.c)
target_compile_definitions(thebes-high-sequences PRIVATE THEBES_FIRST_SEQ=5000000001)
target_link_libraries(thebes-high-sequences PRIVATE thebes_node thebes_cli thebes_warnings)

# A program that makes every commit of the state store through a writable map, which otherwise only large ones use.
add_executable(thebes-mapped-commits EXCLUDE_FROM_ALL ${main_sources} $<TARGET_OBJECTS:thebes_mapped_commits>)
target_link_libraries(thebes-mapped-commits PRIVATE thebes_node thebes_cli thebes_warnings)

enable_testing()
if(THEBES_TESTS)
	add_subdirectory(tests)
elseif(THEBES_PLANTED_BUGS)
	add_subdirectory(tests EXCLUDE_FROM_ALL)
endif()
