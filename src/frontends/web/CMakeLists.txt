thebes_module(web
	SOURCES port.c routes.c call.c admission.c input.c api.c reply.c errors.c schemas.c setting_schemas.c openapi.c
		guard.c headers.c credentials.c login.c token.c session.c revocations.c sign_in.c
	HOT messages/follow.c messages/message.c messages/reader.c
	DEPS base schema io diag conf wire net http auth quota oidc local station stations api region accounts alert apply query jetstream monitor
	PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::OPENSSL m)
add_subdirectory(messages)
add_subdirectory(manage)
add_subdirectory(stores)

# web_embed(table folder gzip pattern...): makes the matching files of the folder and its subfolders part of the program.
function(web_embed table folder gzip)
	list(TRANSFORM ARGN PREPEND ${folder}/ OUTPUT_VARIABLE patterns)
	file(GLOB_RECURSE names CONFIGURE_DEPENDS RELATIVE ${folder} ${patterns})
	list(FILTER names EXCLUDE REGEX "\\.config\\.js$|node_modules/")
	foreach(name ${names})
		embedded_slice(content ${folder}/${name})
		set(compressed "{}")
		if(gzip AND NOT name MATCHES "\\.(png|woff2)$")
			set(path ${CMAKE_CURRENT_BINARY_DIR}/${table}/${name}.gz)
			add_custom_command(OUTPUT ${path} COMMAND ${gzip} -9 -n < ${folder}/${name} > ${path}
				DEPENDS ${folder}/${name} VERBATIM)
			list(APPEND compressed_paths ${path})
			embedded_slice(compressed ${path})
		endif()
		string(APPEND rows "{ \"${name}\", ${content}, ${compressed} },\n")
	endforeach()
	thebes_embed_table(web ${table} "#include \"thebes/http.h\"
${arrays}extern const struct http_file ${table}[];
const struct http_file ${table}[] = {\n${rows}{} };\n" ${compressed_paths})
endfunction()

find_program(GZIP gzip REQUIRED)
web_embed(web_console_files ${CMAKE_SOURCE_DIR}/console ${GZIP} *.html *.js *.css *.svg *.png *.ico *.woff2)
web_embed(web_schema_files ${CMAKE_CURRENT_SOURCE_DIR}/schemas "" *.json)
