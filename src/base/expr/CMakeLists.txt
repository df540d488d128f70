thebes_module(expr SOURCES lex.c parse.c input.c eval.c like.c number.c functions.c edit.c exports.c lookup.c times.c patterns.c hashes.c DEPS base schema wire
	PRIVATE_DEPS PkgConfig::OPENSSL)
