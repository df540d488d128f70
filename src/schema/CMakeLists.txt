thebes_module(schema
	SOURCES schema.c error.c utf8.c
	DEPS base)
foreach(part lex parse options imports link check descriptor validate compat)
	target_sources(thebes_schema PRIVATE protobuf/proto_${part}.c)
endforeach()
target_sources(thebes_schema PRIVATE protobuf/protobuf.c)
