thebes_module(event SOURCES advisory.c DEPS base io wire auth router)
