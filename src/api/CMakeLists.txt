thebes_module(api
	SOURCES api.c acks.c cluster.c gather.c lists.c streams.c messages.c recover.c consumers.c snapshot.c restore.c removals.c archive.c archive_tar.c archive_consumer.c s2.c highway_hash.c
		schemas.c schema_add.c schema_rollout.c inbox.c registry.c users.c rights.c partitions.c
		dead_letters.c dead_letter_copy.c dead_letter_reports.c archive_dead_letters.c restore_checks.c restore_dead_letters.c restore_unfinished.c upgrade.c operator.c replica_get.c
	DEPS base schema io diag wire auth router raft stream consumer station catalogue relay membership
	PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::OPENSSL)
