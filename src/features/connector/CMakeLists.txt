include(drivers/sources.cmake)
thebes_module(connector
	SOURCES connectors.c definition.c frames.c headers.c message.c link.c ports.c tls.c process.c child.c child_services.c webhook_sink.c webhook_call.c webhook_url.c
		redis/redis.c redis/redis_position.c redis/redis_sink.c redis/redis_source.c redis/redis_streams.c redis/resp.c s3/store.c s3/store_read_set.c s3/store_sink.c s3/store_source.c
		${DRIVER_SOURCES}
		requests.c
	DEPS base schema io diag conf wire expr net http s3 auth local catalogue stations worker flow api
	PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::OPENSSL ${CMAKE_DL_LIBS})
