thebes_module(history SOURCES file.c
	timeline.c timeline_merge.c
	series/track.c series/recording.c series/table.c series/records.c series/store.c series/sum.c series/request.c
	DEPS base io diag conf wire auth log catalogue station api stations audit PRIVATE_DEPS PkgConfig::JANSSON)
