thebes_module(schema
	SOURCES schema.c error.c pair_set.c case_fold.c
		json/json_parse.c json/json_value.c json/json_decimal.c json/json_print.c json/json_hints.c
		jsonschema/keyword.c jsonschema/compile.c jsonschema/rules.c jsonschema/graph.c jsonschema/uri.c
		jsonschema/regex.c jsonschema/regex_translate.c
		jsonschema/validate.c jsonschema/check_value.c jsonschema/check_container.c jsonschema/compatible.c
		jsonschema/usefulness.c jsonschema/bundle.c jsonschema/bundle_print.c
		avro/avro.c avro/avro_compile.c avro/avro_binary.c avro/avro_json.c avro/avro_json_print.c avro/avro_compatible.c
	DEPS base
	PRIVATE_DEPS PkgConfig::PCRE2)
foreach(part lex parse options imports link check descriptor validate decode compat meaning bundle print)
	target_sources(thebes_schema PRIVATE protobuf/proto_${part}.c)
endforeach()
target_sources(thebes_schema PRIVATE protobuf/protobuf.c)
foreach(part tree lex parse parse_schema values schema schema_check validate merge compat)
	target_sources(thebes_schema PRIVATE graphql/gql_${part}.c)
endforeach()
target_sources(thebes_schema PRIVATE graphql/graphql.c)
