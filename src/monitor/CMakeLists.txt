thebes_module(monitor SOURCES metrics.c report.c varz.c routez.c healthz.c problems.c pages.c
	DEPS base io diag conf net http log auth cluster stream consumer catalogue station membership client api
	PRIVATE_DEPS PkgConfig::JANSSON)
