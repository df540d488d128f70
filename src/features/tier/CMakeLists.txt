thebes_module(tier SOURCES tiers.c definition.c format.c keys.c store.c cache.c mover.c upload.c cleaner.c disposal.c
		ownership.c remains.c removals.c folders.c bucket_test.c
		requests.c
	DEPS base cipher io diag conf net http s3 log raft stream catalogue station api
	PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::LZ4)
