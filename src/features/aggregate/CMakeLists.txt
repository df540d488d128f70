thebes_module(aggregate SOURCES compile.c select.c sum.c wide.c accumulator.c distinct.c row.c windows.c result.c table.c DEPS base schema wire expr
	PRIVATE_DEPS m)
