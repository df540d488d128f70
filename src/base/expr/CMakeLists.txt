thebes_module(expr SOURCES lex.c parse.c input.c eval.c like.c number.c doubles.c casts.c functions.c edit.c exports.c lookup.c times.c zones.c patterns.c
	intervals.c builders.c hashes.c reads.c DEPS base schema wire PRIVATE_DEPS PkgConfig::OPENSSL m)
include(zone_table.cmake)
