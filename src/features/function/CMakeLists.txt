thebes_module(function
	SOURCES code.c frames.c functions.c pool.c process.c runtime.c step.c text.c
		requests/change.c requests/read.c requests/trial.c
	DEPS base io diag conf wire local catalogue worker task flow api
	PRIVATE_DEPS PkgConfig::JANSSON)
thebes_embed(function runners.c)
