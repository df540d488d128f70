thebes_module(schema
	SOURCES schema.c error.c utf8.c
	DEPS base)
