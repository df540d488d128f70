thebes_module(net SOURCES net.c conn.c linger.c chunk.c tls.c websocket.c listener.c dial.c outbound.c DEPS base io diag PRIVATE_DEPS PkgConfig::OPENSSL)
