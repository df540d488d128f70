thebes_module(aggregate SOURCES compile.c select.c sum.c accumulator.c row.c result.c table.c DEPS base schema wire expr)
