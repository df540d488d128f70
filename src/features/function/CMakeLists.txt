add_custom_command(OUTPUT runners.c
	COMMAND ${CMAKE_COMMAND} -DOUTPUT=${CMAKE_CURRENT_BINARY_DIR}/runners.c -P ${CMAKE_CURRENT_SOURCE_DIR}/runners/embed.cmake
	DEPENDS runners/embed.cmake runners/runner.py runners/runner.cjs
	COMMENT "Embedding the runners of functions"
	VERBATIM)
thebes_module(function
	SOURCES code.c frames.c functions.c pool.c process.c runtime.c step.c text.c ${CMAKE_CURRENT_BINARY_DIR}/runners.c
		requests/change.c requests/read.c requests/trial.c
	DEPS base io diag conf wire local catalogue worker task flow api
	PRIVATE_DEPS PkgConfig::JANSSON
	APART ${CMAKE_CURRENT_BINARY_DIR}/runners.c)
