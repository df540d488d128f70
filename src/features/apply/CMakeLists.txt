thebes_module(apply
	SOURCES apply.c parse.c json_text.c fields.c plan.c losses.c export.c stations.c queues.c groups.c schedules.c sources.c versions.c objects.c owners.c flows.c users.c quotas.c
	DEPS base auth station stations flow connector tier alert tag
	PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::YAML)
