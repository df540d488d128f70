# Installs everything but the binary. Runs in `cmake --install` and in cpack, with SOURCE and GENERATED set (cmake/packaging.cmake).
# Paths are inserted here and not earlier, because `cmake --install --prefix DIR` decides on them.

cmake_policy(VERSION 3.25)

set(PREFIX ${CMAKE_INSTALL_PREFIX})
set(FINAL_PREFIX ${PREFIX}) # the one that the files name
if(IS_TARBALL)
	set(FINAL_PREFIX /usr/local)
endif()
set(THEBES_BIN_DIR ${FINAL_PREFIX}/bin)
set(THEBES_DOC_DIR ${FINAL_PREFIX}/share/doc/thebes)
set(DOC_DIR ${PREFIX}/share/doc/thebes)
if(FINAL_PREFIX MATCHES "^/usr(/local)?/?$")
	set(THEBES_CONF_DIR /etc/thebes)
	set(THEBES_STATE_DIR /var/lib/thebes)
else() # a directory of a user
	set(THEBES_CONF_DIR ${PREFIX}/etc/thebes)
	set(THEBES_STATE_DIR ${PREFIX}/var/lib/thebes)
endif()
if(PREFIX MATCHES "^/usr/?$") # the places that Debian uses for its packages
	set(UNIT_DIR /lib/systemd/system)
	set(ZSH_DIR /usr/share/zsh/vendor-completions)
else()
	set(UNIT_DIR ${PREFIX}/lib/systemd/system)
	set(ZSH_DIR ${PREFIX}/share/zsh/site-functions)
endif()

set(COMPLETED ${GENERATED}/completed)

# Installs a file under a new name, with @VARIABLES@ replaced. GZIP compresses it.
function(install_as from directory name)
	configure_file(${from} ${COMPLETED}/${name} @ONLY)
	if("GZIP" IN_LIST ARGN)
		execute_process(COMMAND gzip -9nf ${COMPLETED}/${name} COMMAND_ERROR_IS_FATAL ANY)
		string(APPEND name .gz)
	endif()
	file(INSTALL DESTINATION ${directory} TYPE FILE FILES ${COMPLETED}/${name})
	set(CMAKE_INSTALL_MANIFEST_FILES ${CMAKE_INSTALL_MANIFEST_FILES} PARENT_SCOPE)
endfunction()

if(IS_TARBALL) # unpacking must not replace a configuration
	install_as(${GENERATED}/thebes.conf ${DOC_DIR} thebes.conf)
elseif(EXISTS $ENV{DESTDIR}${THEBES_CONF_DIR}/thebes.conf)
	message(STATUS "Kept: $ENV{DESTDIR}${THEBES_CONF_DIR}/thebes.conf")
else()
	install_as(${GENERATED}/thebes.conf ${THEBES_CONF_DIR} thebes.conf)
endif()
install_as(${SOURCE}/packaging/thebes.service.in ${UNIT_DIR} thebes.service)
install_as(${GENERATED}/thebes.1 ${PREFIX}/share/man/man1 thebes.1 GZIP)
install_as(${GENERATED}/thebes.conf.5 ${PREFIX}/share/man/man5 thebes.conf.5 GZIP)
install_as(${GENERATED}/thebes.bash ${PREFIX}/share/bash-completion/completions thebes)
install_as(${GENERATED}/thebes.zsh ${ZSH_DIR} _thebes)
install_as(${GENERATED}/thebes.fish ${PREFIX}/share/fish/vendor_completions.d thebes.fish)
if(NOT IS_TARBALL)
	install_as(${SOURCE}/packaging/debian/copyright ${DOC_DIR} copyright)
	install_as(${GENERATED}/changelog ${DOC_DIR} changelog GZIP)
endif()
file(INSTALL DESTINATION ${DOC_DIR}/monitoring TYPE FILE
	FILES ${SOURCE}/monitoring/grafana-dashboard.json ${SOURCE}/monitoring/prometheus-rules.yaml)
file(INSTALL DESTINATION ${DOC_DIR}/images TYPE FILE FILES ${SOURCE}/docs/images/console.png)

# The documents for users and operators. Links to the developers' documents, which are not installed, become plain text.
file(GLOB_RECURSE documents RELATIVE ${SOURCE}/docs ${SOURCE}/docs/*.md)
list(FILTER documents EXCLUDE REGEX "^internals/")
foreach(document ${documents})
	cmake_path(GET document PARENT_PATH folder)
	string(REGEX REPLACE ".+" "[.][.]/" to_docs "${folder}")
	file(READ ${SOURCE}/docs/${document} text)
	string(REPLACE "](../../CHANGELOG.md" "](../CHANGELOG.md" text "${text}")
	string(REGEX REPLACE "\\[([^]]*)\\]\\(${to_docs}(\\.\\./|internals/)[^)]*\\)" "\\1" text "${text}")
	file(WRITE ${COMPLETED}/${document} "${text}")
	file(INSTALL DESTINATION ${DOC_DIR}/${folder} TYPE FILE FILES ${COMPLETED}/${document})
endforeach()
file(READ ${SOURCE}/CHANGELOG.md text)
string(REPLACE "](docs/" "](" text "${text}")
file(WRITE ${COMPLETED}/CHANGELOG.md "${text}")
file(INSTALL DESTINATION ${DOC_DIR} TYPE FILE FILES ${COMPLETED}/CHANGELOG.md)
file(REMOVE_RECURSE ${COMPLETED})
