thebes_module(conf
	SOURCES conf.c conf_lex.c conf_parse.c conf_table.c conf_custom.c conf_auth.c conf_share.c conf_domains.c conf_trust.c conf_ocsp.c conf_check.c conf_cluster.c conf_encryption.c conf_websocket.c conf_mqtt.c conf_leaf.c conf_guards.c conf_gateway.c conf_oidc.c conf_roles.c conf_streaming.c conf_flags.c conf_reload.c conf_effective.c conf_print.c
	DEPS base jwt cipher wire share expr PRIVATE_DEPS PkgConfig::OPENSSL)

# docs/reference/config.md and conf/thebes.conf are generated from conf.def; the unit test conf_print fails if they are outdated.
add_executable(thebes_conf_generate generate.c)
target_link_libraries(thebes_conf_generate PRIVATE thebes_conf thebes_warnings)
add_custom_target(generate
	COMMAND thebes_conf_generate docs > ${CMAKE_SOURCE_DIR}/docs/reference/config.md
	COMMAND ${CMAKE_COMMAND} -E make_directory ${CMAKE_SOURCE_DIR}/conf
	COMMAND thebes_conf_generate example > ${CMAKE_SOURCE_DIR}/conf/thebes.conf
	VERBATIM)
