thebes_module(task SOURCES tasks.c pump.c pump_record.c origin_writer.c old_keys.c bucket_lookup.c
	DEPS base io diag wire auth local stream consumer catalogue station membership stations PRIVATE_DEPS PkgConfig::JANSSON)
