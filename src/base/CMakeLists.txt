thebes_module(base SOURCES assert.c err.c mem.c extent.c slice.c heap.c map.c crc.c units.c ip_range.c)
