thebes_module(query SOURCES plan.c part.c query.c partitions.c rows.c DEPS base schema diag wire expr aggregate stream stations
	PRIVATE_DEPS PkgConfig::JANSSON)
