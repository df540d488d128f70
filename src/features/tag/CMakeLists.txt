thebes_module(tag
	SOURCES tags.c requests.c
	DEPS base io wire auth stream catalogue station task api
	PRIVATE_DEPS PkgConfig::JANSSON)
