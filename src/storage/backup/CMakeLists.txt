# The formats of backups: nats-server's archive of a stream, and the files of `thebes backup`. Pure functions; the requests are in src/frontends/jetstream/backup.
thebes_module(backup
	SOURCES archive.c archive_check.c archive_tar.c archive_consumer.c archive_dead_letters.c s2.c highway_hash.c format.c key.c
	DEPS base cipher wire stream consumer
	PRIVATE_DEPS PkgConfig::OPENSSL PkgConfig::JANSSON PkgConfig::LZ4)
