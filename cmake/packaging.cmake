# Installation (cmake --install), the Debian package and the tarball (cpack). packaging/install.cmake completes the files that contain paths.

add_executable(thebes_generate EXCLUDE_FROM_ALL
	packaging/generate/main.c packaging/generate/roff.c packaging/generate/man_commands.c packaging/generate/man_settings.c
	src/frontends/cli/completion.c packaging/generate/functions.c packaging/generate/reference.c packaging/generate/routes.c src/frontends/cli/command_table.c
	packaging/generate/station_settings.c packaging/generate/chart.c src/frontends/cli/option_table.c src/storage/stream/config/setting_table.c)
target_include_directories(thebes_generate PRIVATE ${THEBES_INCLUDES} src/frontends/cli src/base/conf src/frontends/web)
target_link_libraries(thebes_generate PRIVATE thebes_conf thebes_wire thebes_http PkgConfig::JANSSON thebes_warnings)

# Man pages, completion and the configuration file, all from the tables of the program.
set(THEBES_GENERATED)
foreach(file thebes.1 thebes.conf.5 thebes.conf thebes.bash thebes.zsh thebes.fish)
	add_custom_command(OUTPUT ${CMAKE_BINARY_DIR}/packaging/${file}
		COMMAND ${CMAKE_COMMAND} -E make_directory ${CMAKE_BINARY_DIR}/packaging
		COMMAND thebes_generate ${file} > ${CMAKE_BINARY_DIR}/packaging/${file}
		DEPENDS thebes_generate VERBATIM)
	list(APPEND THEBES_GENERATED ${CMAKE_BINARY_DIR}/packaging/${file})
endforeach()
add_custom_target(thebes_packaging ALL DEPENDS ${THEBES_GENERATED})

# The reference pages are checked in. `generate` writes them, and a test for each fails if it is outdated.
foreach(page commands metrics errors routes settings limits)
	set(print $<TARGET_FILE:thebes_generate> ${page}.md)
	if(page STREQUAL limits)
		set(print ${CMAKE_SOURCE_DIR}/scripts/generate-limits)
	endif()
	set(run ${CMAKE_SOURCE_DIR}/packaging/generate/page)
	add_custom_target(generate_${page} COMMAND ${run} write ${CMAKE_SOURCE_DIR}/docs/reference/${page}.md ${print} VERBATIM)
	add_dependencies(generate_${page} thebes_generate)
	add_dependencies(generate generate_${page})
	add_test(NAME reference_${page} COMMAND ${run} check ${CMAKE_SOURCE_DIR}/docs/reference/${page}.md ${print})
endforeach()

# So are the settings for the console's forms.
set(rows ${CMAKE_SOURCE_DIR}/console/lib/setting-rows.js $<TARGET_FILE:thebes_generate> setting-rows.js)
add_custom_target(generate_setting_rows COMMAND ${run} write ${rows} VERBATIM)
add_dependencies(generate_setting_rows thebes_generate)
add_dependencies(generate generate_setting_rows)
add_test(NAME reference_setting_rows COMMAND ${run} check ${rows})

# So are the settings whose change does not make the Helm chart replace its pods.
set(keys ${CMAKE_SOURCE_DIR}/helm/thebes/templates/_reloadable.tpl $<TARGET_FILE:thebes_generate> _reloadable.tpl)
add_custom_target(generate_reloadable COMMAND ${run} write ${keys} VERBATIM)
add_dependencies(generate_reloadable thebes_generate)
add_dependencies(generate generate_reloadable)
add_test(NAME reference_reloadable COMMAND ${run} check ${keys})

# So is the version of the Helm chart, which is also the tag of its image, and that of the libraries.
add_custom_target(generate_versions VERBATIM
	COMMAND sed -i -E "s/^(version|appVersion): .*/\\1: ${THEBES_VERSION}/" ${CMAKE_SOURCE_DIR}/helm/thebes/Chart.yaml
	COMMAND sed -i -E "s/^version = .*/version = \"${THEBES_VERSION}\"/" ${CMAKE_SOURCE_DIR}/libraries/python/pyproject.toml
	COMMAND sed -i -E "s/^(.\"version\": ).*/\\1\"${THEBES_VERSION}\",/" ${CMAKE_SOURCE_DIR}/libraries/javascript/package.json
	COMMAND sed -i -E "1,9s/(\"version\": ).*/\\1\"${THEBES_VERSION}\",/" ${CMAKE_SOURCE_DIR}/libraries/javascript/package-lock.json)
add_dependencies(generate generate_versions)

install(TARGETS thebes RUNTIME DESTINATION bin)
install(CODE "set(SOURCE \"${CMAKE_SOURCE_DIR}\")\nset(GENERATED \"${CMAKE_BINARY_DIR}/packaging\")")
install(SCRIPT packaging/install.cmake)

set(CPACK_GENERATOR DEB)
include(cmake/tarball.cmake)
set(CPACK_PACKAGE_NAME thebes)
# For dpkg 0.3.0~dev precedes 0.3.0, and 0.3.0-dev would follow it.
string(REPLACE - ~ CPACK_PACKAGE_VERSION ${THEBES_VERSION})
set(CPACK_PACKAGE_DIRECTORY ${CMAKE_BINARY_DIR})
set(CPACK_PACKAGING_INSTALL_PREFIX /usr)
set(CPACK_INSTALL_PREFIX /usr)
set(CPACK_SET_DESTDIR ON) # for files outside of the prefix
set(CPACK_STRIP_FILES ON)
set(CPACK_INSTALL_DEFAULT_DIRECTORY_PERMISSIONS
	OWNER_READ OWNER_WRITE OWNER_EXECUTE GROUP_READ GROUP_EXECUTE WORLD_READ WORLD_EXECUTE)
set(THEBES_MAINTAINER "Thebes maintainers <maintainers@thebes.invalid>" CACHE STRING "Maintainer of the Debian package: NAME <MAIL>")
set(CPACK_DEBIAN_PACKAGE_MAINTAINER ${THEBES_MAINTAINER})
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SECTION net)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_PACKAGE_DEPENDS "adduser, tzdata")
set(CPACK_DEBIAN_PACKAGE_RECOMMENDS "ca-certificates, python3, nodejs") # for the targets of alerts, and for functions
set(CPACK_DEBIAN_PACKAGE_SUGGESTS "librdkafka1, libpq5, librabbitmq4") # for connectors
set(CPACK_DEBIAN_PACKAGE_DESCRIPTION "clustered, NATS-compatible message broker
Thebes has Raft replication, persistent streams and work queues. By default it
syncs each message to disk before it acknowledges it. NATS and JetStream
clients work unchanged. The package contains the server, which runs as a
systemd service, and the command-line client.")
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)
set(CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA
	${CMAKE_SOURCE_DIR}/packaging/debian/conffiles ${CMAKE_SOURCE_DIR}/packaging/debian/postinst
	${CMAKE_SOURCE_DIR}/packaging/debian/prerm ${CMAKE_SOURCE_DIR}/packaging/debian/postrm)
configure_file(packaging/debian/changelog.in packaging/changelog @ONLY)
include(CPack)
