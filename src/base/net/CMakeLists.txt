thebes_module(net
	SOURCES net.c admission.c auto_threads.c reclaim.c conn.c congestion.c deadline.c linger.c chunk.c tls.c tls_context.c
		tls_trust.c tls_chain.c tls_ticket.c tls_queue.c tls_recheck.c revocations.c ocsp.c staple.c tls_system.c websocket.c
		websocket_deflate.c crl_file.c link_sample.c listener.c dial.c outbound.c peer_hosts.c fair_queue.c send_window.c
		proxy_header.c
	DEPS base io diag
	PRIVATE_DEPS PkgConfig::OPENSSL PkgConfig::ZLIB)
