thebes_module(router
	SOURCES router.c preview.c topic.c trie.c cache.c watch.c object_routes.c
	DEPS base diag wire)
