# The format of backups, which is that of nats-server. Pure functions; the requests are in src/api/backup.
thebes_module(backup
	SOURCES archive.c archive_tar.c archive_consumer.c archive_dead_letters.c s2.c highway_hash.c
	DEPS base stream consumer
	PRIVATE_DEPS PkgConfig::OPENSSL)
