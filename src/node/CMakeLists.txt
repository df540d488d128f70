thebes_module(node SOURCES node.c services.c jetstream.c memory_stations.c accounts.c users.c object_kinds.c task_kinds.c poison.c shutdown.c malloc_trim.c reload.c settings.c files.c identity.c log_sink.c memory_limit.c
	DEPS base io diag conf net auth cluster client http monitor log raft peer relay membership stream consumer station catalogue local task alert api memphis)
