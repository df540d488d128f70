# Defines PkgConfig::RAFT, which must be libraft 0.15 (docs/internals/raft.md has the reasons). Where the system has another version,
# scripts/quickstart unpacks Debian 12's static library into build/libraft.
# The library is always linked statically, so that the Debian package also installs on systems without that version.
set(THEBES_LIBRAFT_DIR ${CMAKE_SOURCE_DIR}/build/libraft CACHE PATH "The unpacked package libraft-dev of Debian 12, used if it exists")

file(GLOB THEBES_UNPACKED_LIBRAFT ${THEBES_LIBRAFT_DIR}/usr/lib/${CMAKE_LIBRARY_ARCHITECTURE}/libraft.a)
if(THEBES_UNPACKED_LIBRAFT)
	add_library(PkgConfig::RAFT INTERFACE IMPORTED)
	target_include_directories(PkgConfig::RAFT INTERFACE ${THEBES_LIBRAFT_DIR}/usr/include)
	target_link_libraries(PkgConfig::RAFT INTERFACE ${THEBES_UNPACKED_LIBRAFT})
	return()
endif()

pkg_check_modules(RAFT IMPORTED_TARGET raft)
if(NOT RAFT_VERSION MATCHES "^0\\.15\\.")
	message(FATAL_ERROR "Thebes needs libraft 0.15, which this system lacks. Run scripts/quickstart: it unpacks that version under build/ "
		"(docs/start/installing.md).")
endif()
find_library(THEBES_LIBRAFT_ARCHIVE libraft.a HINTS ${RAFT_LIBRARY_DIRS} REQUIRED)
set_target_properties(PkgConfig::RAFT PROPERTIES INTERFACE_LINK_LIBRARIES ${THEBES_LIBRAFT_ARCHIVE})
